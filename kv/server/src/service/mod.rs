//! The gRPC service `tikvpb.Tikv`, which serves clients and other stores.
//!
//! | file | purpose |
//! |---|---|
//! | `admission.rs` | checks a request against a restore, the key format and the bounds |
//! | `bounds.rs` | the bounds on timestamps and lock TTLs |
//! | `views.rs` | how raw requests and transactions skip each other's records |
//! | `execute.rs` | runs one request and builds its response; request metrics and timeouts |
//! | `request_memory.rs` | limits the memory of requests |
//! | `response_memory.rs` | counts the memory of a response until its last byte is sent |
//! | `frames.rs` | intercepts body frames for those two files |
//! | `chunks.rs` | encodes large responses in chunks |
//! | `commands.rs` | the `BatchCommands` stream |
//! | `lock_waits.rs` | waiting for locks, and deadlock detection |
//! | `oracle.rs` | the timestamps of one-phase commits |
//! | `ranges.rs` | deletes ranges of transactional keys |
//! | `raw_ranges.rs` | keeps raw scans and range deletions away from the values of transactions |
//! | `raw_writes.rs` | counts the writes that a backup's snapshot does not cover |
//! | `rollbacks.rs` | checks a rollback of a whole region against the primary key |
//! | `streams.rs` | Raft messages and snapshots from other stores |
//! | `off_thread.rs` | moves reads and responses off the raftstore's threads |
//! | `read_pools.rs` | chooses the threads for each kind of request |
//! | `gate.rs` | counts requests in flight, and abandons stalled ones |
//! | `tikv.rs` | the table of RPC methods |
//! | `mod.rs` | the state that all requests share |
//!
//! An error is returned in the response if kvproto has a field for it. Other errors become a gRPC status:
//!
//! - `InvalidArgument`: the request is invalid.
//! - `OutOfRange`: the request or its response is too large.
//! - `ResourceExhausted`: the store lacks the memory for the request, and has not executed it.
//! - `DeadlineExceeded`: the request timed out. A write may or may not take effect.
//! - `Unavailable`: the store is shutting down.

mod admission;
mod bounds;
mod chunks;
mod commands;
mod execute;
mod frames;
mod gate;
mod lock_waits;
mod off_thread;
mod oracle;
mod ranges;
mod raw_ranges;
mod raw_writes;
mod read_pools;
mod request_memory;
mod response_memory;
mod rollbacks;
mod streams;
mod tikv;
mod views;

pub use commands::Commands;
pub use gate::{InFlightRequests, TimeoutLayer};
pub use off_thread::{LongReads, OffThread};
pub use read_pools::ReadPools;
pub use request_memory::RequestMemoryLayer;
pub use response_memory::ResponseMemoryLayer;
pub use streams::RaftStreams;

pub(crate) use admission::Admission;
pub(crate) use oracle::SchedulerOracle;
pub(crate) use raw_writes::RawWrites;
pub(crate) use views::View;

use std::sync::Arc;
use std::time::Duration;

use kv::service::LockHints;
use rpc::Caller;

use self::lock_waits::LockWaits;
use crate::control::Control;
use crate::metrics::{Counter, Metrics};
use crate::stopping::Stopping;

/// The implementation of the gRPC service `Tikv`. It serves clients and, in a cluster, other stores. Cheap to
/// clone.
#[derive(Clone)]
pub struct Service {
    pools: Arc<ReadPools>,
    streams: Option<Arc<RaftStreams>>,
    control: Option<Arc<Control>>,
    metrics: Arc<Metrics>,
    timeout: Duration,
    commands: CommandStreams,
    admission: Option<Arc<Admission>>,
    lock_waits: Arc<LockWaits>,
    one_phase_commits: Arc<Counter>,
    /// The lock hints of a request. Only the clone that serves that request has them.
    lock_hints: Option<Arc<LockHints>>,
    /// The sender of a request, in the clone that serves it.
    caller: Caller,
}

/// The settings of all `BatchCommands` streams.
#[derive(Clone, Debug)]
pub struct CommandStreams {
    /// The maximum number of requests in one `BatchCommands` message. A stream that has this many requests in
    /// flight reads no further message.
    pub requests_max: usize,
    /// The shutdown signal. After it, a stream responds to the requests that it has read, and closes.
    pub stopping: Stopping,
}

impl Service {
    /// Creates a service that abandons a request after `timeout`. `streams` receives Raft messages and
    /// snapshots from other stores, and `control` executes region splits. A standalone store passes `None`
    /// for both, and then rejects those calls. `commands` configures the `BatchCommands` streams.
    pub fn new(
        pools: ReadPools,
        streams: Option<Arc<RaftStreams>>,
        control: Option<Arc<Control>>,
        metrics: Arc<Metrics>,
        timeout: Duration,
        commands: CommandStreams,
    ) -> Service {
        let lock_waits = Arc::new(LockWaits::new(control.as_ref().map(|control| control.pd())));
        let pools = Arc::new(pools);
        Service {
            pools,
            streams,
            control,
            metrics,
            timeout,
            commands,
            admission: None,
            lock_waits,
            one_phase_commits: Arc::default(),
            lock_hints: None,
            caller: Caller::Client,
        }
    }

    /// Returns this service, changed so that every request must pass the checks in `admission` before it is
    /// executed.
    pub(crate) fn with_admission(self, admission: Admission) -> Service {
        Service { admission: Some(Arc::new(admission)), ..self }
    }

    /// Returns this service, changed so that it counts its one-phase commits in `counter`.
    pub(crate) fn with_commit_counter(self, counter: Arc<Counter>) -> Service {
        Service { one_phase_commits: counter, ..self }
    }
}
