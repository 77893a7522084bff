//! Generates and runs the simulated tests. Each run starts from a random seed. The seed yields a *plan*,
//! which lists the run's settings, faults and client requests. The simulation then executes the plan and
//! checks the cluster's behavior.
//!
//! | file | purpose |
//! |---|---|
//! | `profile.rs` | defines which faults and features each test may use |
//! | `draw.rs`, `swarm.rs`, `modes.rs` | generate a random plan from a seed |
//! | `many.rs`, `transactions.rs` | add region changes and transactions to a plan |
//! | `script.rs` | builds plans with a fixed sequence of faults |
//! | `extra.rs`, `leases.rs`, `load.rs`, `harsh.rs` | build plans for features outside the course |
//! | `reading.rs` | chooses the sections of the book that a failure report recommends |
//! | `play.rs`, `checks/` | execute a plan and check the run |

pub(super) mod checks;
mod draw;
mod extra;
mod harsh;
mod leases;
mod load;
pub(crate) mod many;
mod modes;
mod play;
pub mod profile;
mod reading;
pub(crate) mod script;
mod swarm;
mod transactions;
