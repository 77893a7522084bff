//! Creates and formats the timestamps of transactions, which hold the physical time in milliseconds above a
//! logical counter.

/// The number of low bits of a timestamp that hold the logical counter.
const LOGICAL_BITS: u32 = 18;

/// Returns the smallest timestamp whose physical part is `physical_ms`.
pub fn at_ms(physical_ms: u64) -> u64 {
    physical_ms << LOGICAL_BITS
}

/// Formats a timestamp as its physical part in milliseconds, a dot, and its logical counter, as in `412.0`.
pub fn timestamp(ts: u64) -> String {
    match ts {
        0 => "0".to_owned(),
        u64::MAX => "u64::MAX".to_owned(),
        _ => format!("{}.{}", ts >> LOGICAL_BITS, ts % at_ms(1)),
    }
}

/// Rewrites each timestamp in `text`, a message or a value of the transaction workload, with [`timestamp`].
/// Every number from the first millisecond's timestamp on counts as a timestamp: the other numbers in such
/// texts, such as log indexes and account balances, are far smaller.
pub fn shorten_timestamps(text: &str) -> String {
    let mut shortened = String::new();
    for segment in text.split_inclusive(|letter: char| !letter.is_ascii_digit()) {
        let digits = segment.trim_end_matches(|letter: char| !letter.is_ascii_digit());
        match digits.parse() {
            Ok(ts) if ts >= at_ms(1) => shortened.extend([&timestamp(ts), &segment[digits.len()..]]),
            _ => shortened.push_str(segment),
        }
    }
    shortened
}
