//! The layout of the scheduler's timestamps: physical time in milliseconds in the high bits, and a logical
//! counter that orders timestamps within one millisecond in the low bits.

/// Number of low bits of a timestamp that hold the logical counter.
pub const LOGICAL_BITS: u32 = 18;

/// Returns the physical part of a timestamp, in milliseconds.
pub fn physical_ms(ts: u64) -> u64 {
    ts >> LOGICAL_BITS
}

/// Returns the smallest timestamp whose physical part is `physical_ms`.
pub fn at_ms(physical_ms: u64) -> u64 {
    physical_ms << LOGICAL_BITS
}
