//! Defines `Timed`, which pairs a simulated event, such as a fault or a request, with the virtual time at
//! which it happens.

use serde::{Deserialize, Serialize};

/// Something that happens at a moment of virtual time.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct Timed<T> {
    /// Virtual microseconds since the start.
    pub at_us: u64,
    /// The event.
    pub what: T,
}
