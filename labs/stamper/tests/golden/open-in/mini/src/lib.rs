//! A tiny crate for the open level.
//!
//! | file | what |
//! |---|---|
//! | `pile.rs`, `sorting.rs` | piles |
//! | `sorting.rs` | order |
//! | `shop.rs` | a shop |

mod pile;
mod shop;
mod sorting;

pub use pile::Pile;
pub use shop::Shop;
pub use sorting::{Order, ascending};
