//! A tiny crate for the open level.
//!
//! | file | what |
//! |---|---|
//! | `pile.rs` | piles |
//! | `shop.rs` | a shop |

mod pile;
mod shop;

pub use pile::Pile;
pub use shop::Shop;
