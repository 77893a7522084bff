//! The keys that an engine accepts.

use crate::engine::{Error, Result};

/// Maximum length of a key in an engine, in bytes.
pub const KEY_BYTES_MAX: usize = 65_535;

/// Checks that a key is 1 to [`KEY_BYTES_MAX`] bytes long.
///
/// # Errors
/// [`Error::InvalidKey`] if the key is empty or too long.
pub fn check_key(key: &[u8]) -> Result<()> {
    match key.len() {
        1..=KEY_BYTES_MAX => Ok(()),
        bytes => Err(Error::InvalidKey { bytes }),
    }
}
