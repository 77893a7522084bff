//! The scheduler's core: who is in the cluster, which region is where, ids and timestamps.
//!
//! Pure: values in, values out, no I/O, no thread, no clock. The shell around it is the package `tinyscheduler-server`, and
//! does for every request:
//!
//! ```text
//! let answer = cluster.alloc_id();                // 1. ask the core
//! disk.write_and_sync(cluster.take_changes())?;   // 2. make safe what it decided
//! reply(answer)                                   // 3. only then answer
//! ```
//!
//! A scheduler that stops between 2 and 3 has at worst given away an id or a stretch of time that nobody uses. One that
//! answered before 2 could give the same id, or the same timestamp, twice. If 2 fails, the core knows what the disk may not:
//! it must not be asked again, and nothing more may leave.
//!
//! | file | what it tells |
//! |---|---|
//! | [`cluster`] | the whole: registration of stores, the first region, heartbeats, stores that leave, recovery |
//! | [`regions`] | regions by key range, and which of two reports about one range is newer |
//! | [`ids`] | ids that are never given twice |
//! | [`liveness`] | who was heard when: a store may move, but not run twice |
//! | [`tso`], [`clock`] | timestamps that never go back or stand still |
//! | [`placement`], [`operator`] | where regions are to be, and how they get there, a step at a time |
//! | [`view`], [`running`] | the inputs of placement decisions: the state of the cluster, and the running operators |
//! | [`replicas`], [`balance`], [`scatter`] | who wants a region to move |
//! | [`options`] | how eagerly, and what of that operators can tune |
//! | [`loads`], [`plans`] | what each store bears, and will bear |
//! | [`change`] | what is kept on disk, as keys and values |
//!
//! Several schedulers may stand ready: only one of them has a core, and its state is read anew by the next one.
//!
//! **Left out:** labels, hot spots, more than one first region.

pub mod balance;
pub mod change;
pub mod clock;
pub mod cluster;
pub mod error;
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
pub mod tso;
pub mod view;

pub use change::Change;
pub use cluster::Cluster;
pub use error::{Error, Result};
