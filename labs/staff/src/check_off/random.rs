//! The random choices of a check-off, which depend only on its seed.

use std::fmt::Debug;
use std::hash::{BuildHasher as _, RandomState};

/// Returns a seed from the operating system's randomness.
pub fn secret_seed() -> u64 {
    RandomState::new().hash_one(())
}

/// Returns a random number for the choice with the name `choice`.
pub fn draw(seed: u64, choice: impl Debug) -> u64 {
    let hash = blake3::hash(format!("{seed} {choice:?}").as_bytes());
    hash.as_bytes()[..8].iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}

/// Returns `items` in a random order.
pub fn shuffled<T>(seed: u64, items: impl IntoIterator<Item = T>) -> Vec<T> {
    let mut items = Vec::from_iter(items.into_iter().enumerate());
    items.sort_by_cached_key(|(position, _)| draw(seed, position));
    items.into_iter().map(|(_, item)| item).collect()
}
