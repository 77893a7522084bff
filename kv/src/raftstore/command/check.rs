//! The checks that data commands and admin commands share: of their arguments, and of the epoch.

use crate::engine::KEY_BYTES_MAX;
use crate::raftstore::error::{Error, Result};

/// The parts of a region epoch that must match for a command to take effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct EpochParts {
    /// Whether `version` must match. It increases when the region's range changes.
    pub version: bool,
    /// Whether `conf_ver` must match. It increases when the region's membership changes.
    pub conf_ver: bool,
}

impl EpochParts {
    /// The command does not depend on the epoch.
    pub const NONE: EpochParts = EpochParts { version: false, conf_ver: false };
    /// The epoch check for a Raft command that depends only on the region's key range. The epoch's `version`,
    /// which counts range changes, must match. Membership changes are ignored.
    pub const RANGE: EpochParts = EpochParts { version: true, conf_ver: false };
    /// The command depends only on the region's membership (`conf_ver`).
    pub const MEMBERS: EpochParts = EpochParts { version: false, conf_ver: true };
    /// The command depends on both the range and the membership.
    pub const BOTH: EpochParts = EpochParts { version: true, conf_ver: true };
}

/// Checks that the storage engine accepts the length of `key`. An invalid key would fail its whole write
/// batch.
pub(super) fn check_key(key: &[u8]) -> Result<()> {
    match key.len() {
        1..=KEY_BYTES_MAX => Ok(()),
        bytes => {
            Err(invalid(&format!("invalid key of {bytes} bytes: keys are 1 to {KEY_BYTES_MAX} bytes long")))
        }
    }
}

pub(super) fn missing() -> Error {
    invalid("the request lacks the arguments that its cmd_type requires")
}

pub(super) fn invalid(reason: &str) -> Error {
    Error::Invalid(reason.to_owned())
}
