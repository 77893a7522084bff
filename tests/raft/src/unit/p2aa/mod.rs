//! Unit tests of part 2aa, leader election. They make no proposals and assert nothing about logs, because
//! students implement the log in the next part.

pub mod campaign;
pub mod group;
pub mod modes;
pub mod roles;
pub mod terms;
pub mod timers;
pub mod votes;
