//! Piles of cards.

use std::collections::VecDeque;
use std::fmt;

use crate::sorting::{self, Order};

/// Cards on each other.
///
/// They are kept in the order of [`Pile::sort`].
pub struct Pile<T> {
    cards: VecDeque<T>,
    // How they lie.
    order: Order,
}

impl<T: Ord> Pile<T> {
    /// Puts a card on it, as [`Pile::sort`] wants it.
    pub fn push(&mut self, card: T) {
        self.cards.push_back(card);
        self.sort();
    }

    /// Nobody else needs this.
    pub fn sort(&mut self) {
        sorting::ascending(self.cards.make_contiguous());
        self.order = Order::Ascending;
    }
}

impl<T> fmt::Display for Pile<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} cards", self.cards.len())
    }
}
