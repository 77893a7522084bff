//! The memory limits of the service.

use crate::service::{AnswerLimits, LatchLimits};

/// How much a store keeps for its clients.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServiceLimits {
    /// How large one answer may be.
    pub answer: AnswerLimits,
    /// All answers that are under way, in bytes of memory for their pairs.
    pub answers_bytes_max: u64,
    /// A longer write is refused, in bytes of keys and values.
    pub write_bytes_max: u64,
    /// Writes that have not been answered.
    pub writes: LatchLimits,
}

impl Default for ServiceLimits {
    fn default() -> ServiceLimits {
        ServiceLimits {
            answer: AnswerLimits { bytes_max: 8 << 20, pairs_max: 32_768 },
            answers_bytes_max: 64 << 20,
            write_bytes_max: 8 << 20,
            writes: LatchLimits { waiting_max: 4096, bytes_max: 64 << 20 },
        }
    }
}
