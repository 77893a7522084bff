//! The checks that data commands and admin commands share: of their arguments, and of the epoch.

use crate::engine::KEY_BYTES_MAX;
use crate::raftstore::error::{Error, Result};

/// The half of an epoch that a command depends on.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochParts {
    /// The range of the region.
    pub version: bool,
    /// Its members.
    pub conf_ver: bool,
}

impl EpochParts {
    /// Neither.
    pub const NONE: EpochParts = EpochParts { version: false, conf_ver: false };
    /// The range.
    pub const RANGE: EpochParts = EpochParts { version: true, conf_ver: false };
    /// The members.
    pub const MEMBERS: EpochParts = EpochParts { version: false, conf_ver: true };
    /// Range and members.
    pub const BOTH: EpochParts = EpochParts { version: true, conf_ver: true };
}

/// An engine refuses other keys, and would refuse everything else in the same batch with them.
pub(super) fn check_key(key: &[u8]) -> Result<()> {
    match key.len() {
        1..=KEY_BYTES_MAX => Ok(()),
        bytes => Err(invalid(&format!("a key of {bytes} bytes: keys are 1 to {KEY_BYTES_MAX} bytes long"))),
    }
}

pub(super) fn missing() -> Error {
    invalid("the request has no arguments")
}

pub(super) fn invalid(why: &str) -> Error {
    Error::Invalid(why.to_owned())
}
