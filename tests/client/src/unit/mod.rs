//! The unit tests. Each runs many short cases, and reports the first one that fails.

pub mod budgets;
pub mod commits;
pub mod faults;
mod fixture;
pub mod locks;
pub mod reads;
