//! The limits on the memory that a store's key-value service uses for client requests and responses.

use crate::service::{LatchLimits, ResponseLimits};

/// Limits on the memory that a store uses for client requests and responses.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ServiceLimits {
    /// Limits on the size of one response.
    pub answer: ResponseLimits,
    /// Maximum memory, in bytes, for the keys and values in all responses that are being built or sent.
    pub answers_bytes_max: u64,
    /// Maximum size of the keys and values of one write, in bytes. A larger write is rejected.
    pub write_bytes_max: u64,
    /// Limits on the number and total size of writes in progress.
    pub writes: LatchLimits,
}

impl Default for ServiceLimits {
    fn default() -> ServiceLimits {
        ServiceLimits {
            answer: ResponseLimits { bytes_max: 64 << 20, pairs_max: 1 << 20 },
            answers_bytes_max: 64 << 20,
            write_bytes_max: 8 << 20,
            writes: LatchLimits { waiting_max: 4096, bytes_max: 64 << 20 },
        }
    }
}
