//! Piles of cards.

use std::collections::VecDeque;
use std::fmt;

/// Cards on each other.
pub struct Pile<T> {
    cards: VecDeque<T>,
}

impl<T: Ord> Pile<T> {
    /// Puts a card on it, as `Pile::sort` wants it.
    #[allow(unused)] // Delete this line when you write the function.
    pub fn push(&mut self, card: T) {
        todo!("1: mini::pile::Pile::push")
    }
}

impl<T> fmt::Display for Pile<T> {
    #[allow(unused)] // Delete this line when you write the function.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        todo!("1: mini::pile::Pile::fmt")
    }
}
