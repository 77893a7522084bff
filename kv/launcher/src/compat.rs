//! The names that earlier releases gave to renamed methods.

use anyhow::Result;

use crate::usage::MemoryGrowth;

#[doc(hidden)]
impl MemoryGrowth {
    pub fn begin(pid: u32) -> Result<MemoryGrowth> {
        MemoryGrowth::start(pid)
    }

    pub fn again(&self) -> Result<()> {
        self.reset_peak()
    }
}
