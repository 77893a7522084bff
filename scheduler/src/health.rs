//! The health of the cluster. `tinykv-ctl status`, the status page and the metrics all show this one result.
//!
//! A store or region counts as working only if a recent heartbeat says so:
//!
//! | subject | is working if |
//! |---|---|
//! | a store | it has sent a heartbeat within the timeout, is not shutting down, and has free disk space |
//! | a replica | its store is working, it responds to its leader, and it is neither halted nor waiting for a snapshot |
//! | a region | its leader's heartbeat is not overdue, and it has the configured number of working voters |
//!
//! Normal operation is not reported as a problem:
//!
//! - Learners are ignored, because moving a replica always adds a temporary learner.
//! - After a split, some keys may briefly belong to no region that the scheduler knows. This is ignored until
//!   the timeout has passed.
//! - A new leader may not have heard from all its followers yet. This is also ignored until the timeout has
//!   passed.
//! - An idle region that hibernates still counts as working, because its leader keeps sending heartbeats to
//!   the scheduler.
//! - A scheduler that was itself stalled has missed heartbeats. Its timeouts start again when the stall ends.

mod assess;
mod evidence;
mod report;
mod staleness;
mod state;

pub(crate) use assess::Assessor;
pub(crate) use evidence::Evidence;
pub use report::{GcHold, GcStatus, Health, RebuildStatus, RegionHealth, StoreHealth};
pub use staleness::Staleness;
pub(crate) use staleness::assess as assess_staleness;
pub use state::{ClusterState, Fault, RegionState, StoreCondition};
