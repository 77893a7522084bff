//! Sends Raft messages and snapshots to other stores.
//!
//! ```text
//!  raft threads ── send ──▶ queue of a lane of the target store ──▶ its connection ──▶ stream `Raft` of the other store
//!               (never waits)    (bounded in bytes)              (a task)                │
//!                                                                                       ▼
//!               unreachable, snapshot status ◀── reports ────────────┘          mailbox of the peer
//! ```
//!
//! All regions share two connections to each other store, called lanes. One carries appends, and the other
//! carries all other messages, so that heartbeats and votes never queue behind megabytes of entries. Raft
//! needs no ordering between the two. Each snapshot is sent with its file on a separate connection.
//!
//! A message that cannot be sent is dropped, since Raft retries where necessary. Dropped appends are reported
//! to the leader. Each stream names its cluster and its protocol version ([`ClusterGate`]).

mod cluster;
mod connection;
mod inbox;
mod lease_gate;
mod queue;
mod reach;
mod shared;
mod snapshot;

pub use cluster::ClusterGate;
pub use inbox::{RaftInbox, refusal};
pub(crate) use lease_gate::{LeaseGate, withhold_lease};
pub use shared::TransportConfig;
pub use snapshot::receive as receive_snapshot;

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, OnceLock, PoisonError, mpsc};
use std::time::Duration;

use kv::raftstore::context::Transport;
use kv::service::SafePoint;
use kv::snap::SnapManager;
use proto::eraftpb::MessageType;
use proto::raft_serverpb::RaftMessage;
use tokio::runtime::{Builder, Handle, Runtime};

use crate::metrics::Metrics;
use crate::periodic::Periodic;
use crate::resolver::Resolver;
use reach::FailureTracker;
use shared::{AttachedStore, Lane, Shared, store_of};

/// The gRPC transport to all other stores.
pub struct ServerTransport {
    shared: Arc<Shared>,
    queues: Mutex<BTreeMap<(u64, Lane), queue::Sender>>,
    lanes: LaneThread,
}

/// A single-threaded Tokio runtime that writes to all Raft connections to other stores, so that Raft messages
/// do not queue behind client requests.
///
/// A single thread also saves CPU time. In a work-stealing runtime, waking one thread wakes a second one.
/// With one or two clients, those extra wake-ups took an eighth of a read's CPU time.
struct LaneThread {
    runtime: Option<Runtime>,
    /// A thread that waits for an empty task on the runtime, so that the store notices if the runtime blocks.
    _probe: Periodic,
}

/// The interval between the probes of a [`LaneThread`].
const PROBE_INTERVAL: Duration = Duration::from_secs(3);

impl LaneThread {
    fn start() -> io::Result<LaneThread> {
        let runtime =
            Builder::new_multi_thread().worker_threads(1).thread_name("transport").enable_all().build()?;
        let handle = runtime.handle().clone();
        let probe = Periodic::start("transport-probe", PROBE_INTERVAL, move || {
            let (sender, dropped) = mpsc::channel::<()>();
            handle.spawn(async move { drop(sender) });
            _ = dropped.recv();
            ControlFlow::Continue(())
        })?;
        Ok(LaneThread { runtime: Some(runtime), _probe: probe })
    }

    fn spawn(&self, lane: impl Future<Output = ()> + Send + 'static) {
        self.runtime.as_ref().expect("the runtime exists until the transport is dropped").spawn(lane);
    }
}

impl Drop for LaneThread {
    fn drop(&mut self) {
        if let Some(runtime) = self.runtime.take() {
            // The caller may be an async task, which must not block.
            runtime.shutdown_background();
        }
    }
}

/// The capacity of the queue for messages other than appends, in bytes.
pub(crate) const URGENT_BYTES_MAX: usize = 4 << 20;

impl ServerTransport {
    /// Creates the transport of a store in the cluster `cluster_id`. Snapshots are sent on the current
    /// runtime, and all other messages on a dedicated thread.
    ///
    /// # Errors
    /// The thread cannot be spawned.
    pub fn new(
        cluster_id: u64,
        config: TransportConfig,
        resolver: Resolver,
        safe_point: SafePoint,
        metrics: Arc<Metrics>,
    ) -> io::Result<ServerTransport> {
        let runtime = Handle::current();
        let (failures, store, vote_delay_ms) = (FailureTracker::default(), OnceLock::new(), OnceLock::new());
        let shared = Shared {
            cluster_id,
            config,
            resolver,
            safe_point,
            metrics,
            failures,
            store,
            vote_delay_ms,
            runtime,
        };
        Ok(ServerTransport {
            shared: Arc::new(shared),
            queues: Mutex::default(),
            lanes: LaneThread::start()?,
        })
    }

    /// Sets the vote delay that this store announces when it opens a Raft stream to another store.
    ///
    /// The vote delay, `delay_ms`, is the time in milliseconds for which a follower refuses to vote after it
    /// hears from its leader. Leaders need it to know that their leases are safe. If a store announces none,
    /// its heartbeat responses do not extend leases.
    pub(crate) fn with_vote_delay(self, delay_ms: u64) -> ServerTransport {
        self.shared.vote_delay_ms.get_or_init(|| delay_ms);
        self
    }

    /// Sets the inbox that receives failure reports, and the source of snapshot files. The raftstore starts
    /// after its transport, and failures before this call are not reported to it.
    pub fn attach(&self, inbox: Arc<dyn RaftInbox>, snapshots: SnapManager) {
        let is_first = self.shared.store.set(AttachedStore { inbox, snapshots }).is_ok();
        assert!(is_first, "a transport can be attached to only one store");
    }

    fn queue_to(&self, store_id: u64, lane: Lane) -> queue::Sender {
        let mut queues = self.queues.lock().unwrap_or_else(PoisonError::into_inner);
        let start = || {
            let (sender, receiver) = queue::channel(match lane {
                Lane::Bulk => self.shared.config.queue_bytes_max,
                Lane::Urgent => URGENT_BYTES_MAX,
            });
            self.lanes.spawn(connection::run(self.shared.clone(), store_id, receiver));
            sender
        };
        queues.entry((store_id, lane)).or_insert_with(start).clone()
    }
}

impl Transport for ServerTransport {
    fn send(&self, message: RaftMessage) {
        let metrics = &self.shared.metrics;
        if is_snapshot(&message) {
            self.shared.runtime.spawn(snapshot::send(self.shared.clone(), message));
            return;
        }
        match self.queue_to(store_of(&message), Lane::of(&message)).send(message) {
            Ok(()) => metrics.raft_sent.add(1),
            Err(dropped) => self.shared.on_message_dropped(&dropped),
        }
    }
}

fn is_snapshot(message: &RaftMessage) -> bool {
    message.message.as_ref().is_some_and(|message| message.msg_type() == MessageType::MsgSnapshot)
}
