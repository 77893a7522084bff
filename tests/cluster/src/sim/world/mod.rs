//! The simulated environment: stores, the network and the scheduler.
//!
//! | file | contents |
//! |---|---|
//! | `event.rs` | the events of a run |
//! | `store.rs`, `machine.rs`, `process.rs` | a store across restarts, its open disks, and the code under test |
//! | `work.rs` | how a store starts, takes input, does its work and crashes |
//! | `limits.rs` | the limits in a store's configuration that a plan can set |
//! | `seam.rs`, `side_effect.rs`, `reply.rs` | a store's side effects, and their form in the evidence |
//! | `net.rs`, `transfer.rs` | Raft messages and snapshots in flight |
//! | `scheduler.rs`, `scheduler_core.rs`, `scheduler_msg.rs` | the scheduler's network, its core and its messages |
//! | `oracle.rs` | a store's requests for commit timestamps |
//! | `laws.rs` | the rules on liveness and resources that a run can violate |
//! | `story.rs` | the event log of a report |

pub mod event;
pub mod laws;
pub(super) mod limits;
mod machine;
pub(super) mod net;
mod oracle;
pub(super) mod process;
pub(super) mod reply;
pub(super) mod scheduler;
pub(super) mod scheduler_core;
pub(super) mod scheduler_msg;
pub(super) mod seam;
mod side_effect;
pub(super) mod store;
pub(crate) mod story;
pub(super) mod transfer;
mod work;
