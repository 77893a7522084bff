//! A tiny crate for the stamper's tests: é, so that bytes and characters differ.

pub mod shelf;

use shelf::Shelf;

/// How many books fit. See [`Shelf::free`].
#[allow(unused)] // Delete this line when you write the function.
pub fn capacity(shelf: &Shelf) -> usize {
    todo!("2: mini::capacity")
}

/// Not a hole; calls nothing.
pub fn doubled(n: usize) -> usize { 2 * n }
