//! The keys that an engine accepts.

use crate::engine::{Error, Result};

/// Longest key that an engine takes, in bytes.
pub const KEY_BYTES_MAX: usize = 65_535;

/// Checks the length of a key.
///
/// # Errors
/// [`Error::InvalidKey`].
pub fn check_key(key: &[u8]) -> Result<()> {
    match key.len() {
        1..=KEY_BYTES_MAX => Ok(()),
        bytes => Err(Error::InvalidKey { bytes }),
    }
}
