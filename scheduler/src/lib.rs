//! The scheduler's core, which corresponds to TiKV's placement driver (PD). It tracks stores and regions,
//! allocates ids and timestamps, and decides which replicas move.
//!
//! The core has no I/O, threads or clock. The crate `tinyscheduler-server` supplies those, and handles every
//! request in three steps:
//!
//! ```text
//! let answer = cluster.alloc_id();                // 1. ask the core
//! disk.write_and_sync(cluster.take_changes())?;   // 2. persist its decisions
//! reply(answer)                                   // 3. only then respond
//! ```
//!
//! A crash between steps 2 and 3 at worst wastes some ids or timestamps. Responding before step 2 could
//! allocate the same id or timestamp twice. If step 2 fails, the core may be ahead of the disk, so the server
//! must discard it and send no more responses.
//!
//! | module | purpose |
//! |---|---|
//! | [`cluster`] | the entry point: store registration, bootstrap, heartbeats, decommissioning and recovery |
//! | [`regions`] | regions by key range, and the check that rejects stale heartbeats |
//! | [`ids`] | allocation of unique ids |
//! | [`liveness`] | the time of each store's last heartbeat; detection of copied stores |
//! | [`health`] | the health of stores, regions and the cluster, for monitoring |
//! | [`tso`], [`clock`] | the timestamp oracle (TSO), whose timestamps strictly increase |
//! | [`placement`], [`operator`] | starting operators, and advancing them step by step |
//! | [`view`], [`running`] | the inputs of placement decisions: the state of the cluster, and the running operators |
//! | [`replicas`], [`balance`], [`scatter`] | the replica checker, the balancers and scattering, which create operators |
//! | [`space`] | whether a region fits on a store, and what must leave a store that is short of disk space |
//! | [`options`] | the options of placement |
//! | [`loads`], [`plans`] | each store's load now, and after the running operators finish |
//! | [`change`] | the persistent state as keys and values |
//!
//! With several schedulers, only the leader has a core. A new leader loads the state again.
//!
//! **Not implemented:** store labels, hot-region scheduling, and bootstrapping with more than one region.

pub mod balance;
pub mod change;
pub mod clock;
pub mod cluster;
pub mod error;
pub mod health;
pub mod ids;
pub mod liveness;
pub mod loads;
pub mod operator;
pub mod options;
pub mod placement;
pub mod plans;
pub mod regions;
pub mod replicas;
pub mod running;
pub mod scatter;
pub mod space;
pub mod tso;
pub mod view;

pub use change::Change;
pub use cluster::Cluster;
pub use error::{Error, Result};
