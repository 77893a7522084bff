//! Sorting.

/// An order.
pub enum Order {
    /// The lowest first.
    Ascending,
}

/// Sorts.
pub fn ascending<T: Ord>(cards: &mut [T]) {
    cards.sort();
}
