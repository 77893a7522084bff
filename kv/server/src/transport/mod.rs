//! Messages between stores.
//!
//! ```text
//!  raft threads ── send ──▶ queue of a lane of the target store ──▶ its connection ──▶ stream `Raft` of the other store
//!               (never waits)    (bounded in bytes)              (a task)                │
//!                                                                                       ▼
//!               unreachable, snapshot status ◀── reports ────────────┘          mailbox of the peer
//! ```
//!
//! Two lanes, each a connection, carry the messages of all regions to another store: entries in one, everything else in the
//! other, so that heartbeats and votes never wait behind megabytes. Raft asks for no order between the two. A snapshot takes its
//! file along on a connection of its own. What cannot be sent is dropped, and lost entries are reported: Raft repeats what
//! matters. Each stream says of which cluster it is ([`ClusterGate`]).

mod cluster;
mod connection;
mod queue;
mod reach;
mod snapshot;

pub use cluster::ClusterGate;
#[doc(hidden)]
pub use rpc::streams::stream_of;
pub use snapshot::receive as receive_snapshot;

use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex, OnceLock, PoisonError};
use std::time::{Duration, Instant};

use kv::raftstore::context::Transport;
use kv::raftstore::peer_message::{NoPeerMessage, PeerMessage};
use kv::snap::SnapManager;
use proto::eraftpb::MessageType;
use proto::raft_serverpb::RaftMessage;
use raft::SnapshotStatus;
use tokio::runtime::{Builder, Handle, Runtime};
use tonic::Status;

use crate::config::ServerConfig;
use crate::metrics::Metrics;
use crate::resolver::Resolver;
use reach::Reach;

/// The raftstore as the network sees it.
pub trait RaftInbox: Send + Sync {
    /// Hands over a message from another store. Gives it back if there is no room for it now.
    fn deliver(&self, message: Box<PeerMessage>) -> Result<(), Box<PeerMessage>>;
    /// A message to this peer could not be delivered.
    fn report_unreachable(&self, region_id: u64, to_peer_id: u64);
    /// A store cannot be reached at all; told once for each attempt.
    fn report_store_unreachable(&self, store_id: u64);
    /// How sending a snapshot to this peer ended.
    fn report_snapshot(&self, region_id: u64, to_peer_id: u64, status: SnapshotStatus);
}

/// Options of the transport.
#[derive(Clone, Debug)]
pub struct TransportConfig {
    /// Entries that may wait for one store, in bytes.
    pub queue_bytes_max: usize,
    /// Longest wait between attempts to connect.
    pub reconnect_max: Duration,
    /// Length of a piece of a snapshot.
    pub chunk_bytes: usize,
    /// Longest message.
    pub message_bytes_max: usize,
}

impl From<&ServerConfig> for TransportConfig {
    fn from(config: &ServerConfig) -> TransportConfig {
        TransportConfig {
            queue_bytes_max: config.raft_queue_bytes_max,
            reconnect_max: Duration::from_millis(config.reconnect_ms_max),
            chunk_bytes: config.snapshot_chunk_bytes,
            message_bytes_max: config.request_bytes_max,
        }
    }
}

/// The way to all other stores.
pub struct ServerTransport {
    shared: Arc<Shared>,
    queues: Mutex<BTreeMap<(u64, Lane), queue::Sender>>,
    lanes: LaneThread,
}

/// The thread that writes to all lanes. Messages between stores do not wait there behind the requests of clients. And who wakes one
/// of several threads that share their work wakes a second one, to look whether there is more: with a client or two, that was an
/// eighth of what a read cost the processor.
struct LaneThread(Option<Runtime>);

impl LaneThread {
    fn start() -> io::Result<LaneThread> {
        let thread =
            Builder::new_multi_thread().worker_threads(1).thread_name("transport").enable_all().build();
        Ok(LaneThread(Some(thread?)))
    }

    fn spawn(&self, lane: impl Future<Output = ()> + Send + 'static) {
        self.0.as_ref().expect("it is there until it is dropped").spawn(lane);
    }
}

impl Drop for LaneThread {
    fn drop(&mut self) {
        if let Some(thread) = self.0.take() {
            // Whoever drops it may not wait.
            thread.shutdown_background();
        }
    }
}

/// What is sent apart from each other.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Lane {
    /// Entries.
    Bulk,
    /// Everything else: small, and sometimes in a hurry.
    Urgent,
}

/// What may wait in the lane of small messages, in bytes.
pub(crate) const URGENT_BYTES_MAX: usize = 4 << 20;

impl Lane {
    fn of(message: &RaftMessage) -> Lane {
        match message.message.as_ref().map(|message| message.msg_type()) {
            Some(MessageType::MsgAppend) => Lane::Bulk,
            _ => Lane::Urgent,
        }
    }
}

/// What all connections use.
struct Shared {
    cluster_id: u64,
    config: TransportConfig,
    resolver: Resolver,
    metrics: Arc<Metrics>,
    reach: Reach,
    store: OnceLock<Attached>,
    runtime: Handle,
}

/// The store behind the transport.
struct Attached {
    inbox: Arc<dyn RaftInbox>,
    snapshots: SnapManager,
}

impl ServerTransport {
    /// A transport of a store of this cluster. Snapshots are sent by the current runtime, everything else by a thread of its own.
    ///
    /// # Errors
    /// A system that gives no thread.
    pub fn new(
        cluster_id: u64,
        config: TransportConfig,
        resolver: Resolver,
        metrics: Arc<Metrics>,
    ) -> io::Result<ServerTransport> {
        let runtime = Handle::current();
        let (reach, store) = (Reach::default(), OnceLock::new());
        let shared = Shared { cluster_id, config, resolver, metrics, reach, store, runtime };
        Ok(ServerTransport {
            shared: Arc::new(shared),
            queues: Mutex::default(),
            lanes: LaneThread::start()?,
        })
    }

    /// Says who is told about failures, and where snapshot files are. A store is started after its transport: what it sends
    /// in between can only fail silently.
    pub fn attach(&self, inbox: Arc<dyn RaftInbox>, snapshots: SnapManager) {
        let is_first = self.shared.store.set(Attached { inbox, snapshots }).is_ok();
        assert!(is_first, "a transport serves one store");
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
            Err(lost) => self.shared.lose(&lost),
        }
    }
}

impl Shared {
    /// A message will not arrive. Raft hears of lost entries, which it takes to be on their way; the rest it repeats anyway.
    fn lose(&self, lost: &RaftMessage) {
        self.metrics.raft_dropped.add(1);
        let peer = (lost.region_id, peer_of(lost));
        if Lane::of(lost) == Lane::Bulk
            && self.reach.is_to_be_reported(peer, Instant::now())
            && let Some(store) = self.store.get()
        {
            store.inbox.report_unreachable(peer.0, peer.1);
        }
    }

    fn report_snapshot(&self, sent: &RaftMessage, status: SnapshotStatus) {
        if let Some(store) = self.store.get() {
            store.inbox.report_snapshot(sent.region_id, peer_of(sent), status);
        }
    }
}

fn is_snapshot(message: &RaftMessage) -> bool {
    message.message.as_ref().is_some_and(|message| message.msg_type() == MessageType::MsgSnapshot)
}

fn store_of(message: &RaftMessage) -> u64 {
    message.to_peer.map_or(0, |peer| peer.store_id)
}

fn peer_of(message: &RaftMessage) -> u64 {
    message.to_peer.map_or(0, |peer| peer.id)
}

/// What a sender is told whose message is none for this store: `FailedPrecondition` if another store is meant, `InvalidArgument`
/// for what no store would send.
pub fn refusal(refused: &NoPeerMessage) -> Status {
    let why = refused.to_string();
    match refused {
        NoPeerMessage::OtherStore { .. } => Status::failed_precondition(why),
        NoPeerMessage::Incomplete(_) => Status::invalid_argument(why),
    }
}
