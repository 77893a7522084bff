//! Part 2b, the replicated store.

pub mod answers;
pub mod apply;
pub mod batch;
mod by_quorum;
pub(in crate::unit) mod errors;
pub mod log;
pub mod modes;
pub mod propose;
mod queue;
pub mod read;
pub mod ready;
pub mod refusals;
pub mod restart;
pub mod save;
mod unreadable;
pub mod whole;
pub mod write;
