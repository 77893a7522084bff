//! Tests Raft messages between two stores over real gRPC, with a slow mock in place of the raftstore.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Condvar, Mutex};
use std::time::Instant;

use bytes::Bytes;
use client::pd::Pd;
use kv::raftstore::context::Transport;
use kv::raftstore::peer_message::{PeerContent, PeerMessage};
use kv::snap::{MemFiles, SnapLimits, SnapManager};
use kv::storage::{Callback, KeyRange, Modify, Reader, Storage};
use prost::Message as _;
use proto::eraftpb::{Entry, Message, MessageType, Snapshot, SnapshotMetadata};
use proto::kvrpcpb::Context;
use proto::metapb::{Peer, Region, RegionEpoch, Store};
use proto::raft_serverpb::{RaftMessage, RaftSnapshotData, SnapshotChunk, SnapshotMeta, StoreIdent};
use raft::SnapshotStatus;
use rpc::served::tikv_server::TikvServer;
use rpc::tikvpb::tikv_client::TikvClient;
use scheduler_server::server as scheduler;
use server::config::ServerConfig;
use server::metrics::Metrics;
use server::resolver::Resolver;
use server::service::{RaftStreams, Service};
use server::stopping;
use server::transport::{RaftInbox, ServerTransport};
use tempfile::TempDir;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::TcpListenerStream;
use tonic::Code;

use crate::support;
use crate::support::ANY_PORT;
use crate::support::raw_codec::stream_of;
use crate::support::wait::TIMEOUT;
use crate::support::wait::until;

const MIB: usize = 1 << 20;

/// The id of a region whose mailbox is always full.
const FULL_REGION_ID: u64 = 99;

/// A mock raftstore. Delivering an append blocks the caller until the test sets `is_open`.
#[derive(Default)]
struct Inbox {
    is_open: Mutex<bool>,
    opened: Condvar,
    /// The number of received messages of each type.
    received: Mutex<BTreeMap<i32, usize>>,
    /// The number of messages that were rejected because they were for [`FULL_REGION_ID`], the region whose
    /// mailbox is always full.
    rejected: AtomicUsize,
    unreachable: AtomicUsize,
    snapshots: Mutex<Vec<SnapshotStatus>>,
}

impl Inbox {
    fn open(&self) {
        *self.is_open.lock().unwrap() = true;
        self.opened.notify_all();
    }

    fn received(&self, kind: MessageType) -> usize {
        self.received.lock().unwrap().get(&(kind as i32)).copied().unwrap_or_default()
    }
}

impl RaftInbox for Inbox {
    fn deliver(&self, message: Box<PeerMessage>) -> Result<(), Box<PeerMessage>> {
        if message.region_id == FULL_REGION_ID {
            self.rejected.fetch_add(1, Ordering::SeqCst);
            return Err(message);
        }
        let PeerContent::Raft(Message { msg_type: kind, .. }) = message.content else { return Ok(()) };
        *self.received.lock().unwrap().entry(kind).or_default() += 1;
        if kind == MessageType::MsgAppend as i32 {
            tokio::task::block_in_place(|| {
                let is_open = self.is_open.lock().unwrap();
                drop(self.opened.wait_while(is_open, |is_open| !*is_open).unwrap());
            });
        }
        Ok(())
    }

    fn report_unreachable(&self, _: u64, _: u64) {
        self.unreachable.fetch_add(1, Ordering::SeqCst);
    }

    fn report_store_unreachable(&self, _: u64) {}

    fn report_snapshot(&self, _: u64, _: u64, status: SnapshotStatus) {
        self.snapshots.lock().unwrap().push(status);
    }
}

/// A placeholder storage, since these tests read and write no data.
struct NoStorage;

impl Storage for NoStorage {
    fn writable_range(&self, _: &Context) -> kv::storage::Result<KeyRange> {
        Ok(KeyRange::default())
    }

    fn async_snapshot(&self, _: &Context, _: Callback<Box<dyn Reader>>) {}

    fn async_write(&self, _: &Context, _: u64, _: Vec<Modify>, _: Callback<()>) {}
}

/// A sending store and a receiving store.
struct Pair {
    _dir: TempDir,
    scheduler: Option<scheduler::Running>,
    transport: ServerTransport,
    metrics: Arc<Metrics>,
    sender: Arc<Inbox>,
    receiver: Arc<Inbox>,
    receiving: SnapManager,
    addr: String,
    cluster_id: u64,
    to: u64,
    _stop: stopping::Stop,
}

impl Drop for Pair {
    /// Unblocks pending deliveries, which would keep the runtime of a failed test from shutting down.
    fn drop(&mut self) {
        self.receiver.open();
    }
}

fn snap_manager() -> SnapManager {
    let limits = SnapLimits { sending_max: 1, receiving_max: 1, bytes_max: 1 << 40, free_bytes_min: 0 };
    SnapManager::open(Arc::new(MemFiles::default()), limits, &BTreeSet::new()).unwrap()
}

fn serve(listener: tokio::net::TcpListener, streams: RaftStreams) {
    let (read_pools, streams) = (support::read_pools(Arc::new(NoStorage)), Some(Arc::new(streams)));
    let service =
        Service::new(read_pools, streams, None, Arc::default(), TIMEOUT, support::unused_command_streams());
    let service = TikvServer::new(service).max_decoding_message_size(usize::MAX);
    let server = tonic::transport::Server::builder().add_service(service);
    tokio::spawn(server.serve_with_incoming(TcpListenerStream::new(listener)));
}

impl Pair {
    async fn start(change: impl FnOnce(&mut ServerConfig)) -> Pair {
        let dir = tempfile::tempdir().unwrap();
        let scheduler = scheduler::start(support::scheduler_options(dir.path(), 3)).await.unwrap();
        let listener = tokio::net::TcpListener::bind(ANY_PORT).await.unwrap();
        let addr = listener.local_addr().unwrap().to_string();
        let mut pd = Pd::connect(&scheduler.addr.to_string()).await.unwrap();
        let to = pd.alloc_id().await.unwrap();
        pd.put_store(Store { id: to, address: addr.clone(), ..Store::default() }).await.unwrap();

        let (sender, receiver) = (Arc::new(Inbox::default()), Arc::new(Inbox::default()));
        let (stop, stopping) = stopping::channel();
        let receiving = snap_manager();
        let ident = StoreIdent { cluster_id: pd.cluster_id(), store_id: to };
        let streams = RaftStreams::new(
            ident,
            receiver.clone(),
            receiving.clone(),
            Default::default(),
            Arc::default(),
            stopping,
        );
        serve(listener, streams);

        let mut config = ServerConfig::default();
        change(&mut config);
        let metrics = Arc::new(Metrics::default());
        let cluster_id = pd.cluster_id();
        let transport = ServerTransport::new(
            cluster_id,
            (&config).into(),
            Resolver::new(pd.clone()),
            Default::default(),
            metrics.clone(),
        )
        .unwrap();
        transport.attach(sender.clone(), snap_manager());
        Pair {
            _dir: dir,
            scheduler: Some(scheduler),
            transport,
            metrics,
            sender,
            receiver,
            receiving,
            addr,
            cluster_id,
            to,
            _stop: stop,
        }
    }

    fn message(&self, kind: MessageType, bytes: usize) -> RaftMessage {
        let entry = Entry { data: vec![7; bytes].into(), ..Entry::default() };
        let entries = if bytes > 0 { vec![entry] } else { Vec::new() };
        let message = Message { msg_type: kind as i32, entries, ..Message::default() };
        RaftMessage {
            region_id: 1,
            from_peer: Some(Peer::voter(11, 1000)),
            to_peer: Some(Peer::voter(12, self.to)),
            region_epoch: Some(RegionEpoch::default()),
            message: Some(message),
            ..RaftMessage::default()
        }
    }

    fn snapshot(&self, index: u64) -> RaftMessage {
        let region = Region { id: 1, ..Region::default() };
        let meta = Some(SnapshotMeta::default());
        let data = RaftSnapshotData { region: Some(region), file_size: 1 << 30, data: Vec::new(), meta };
        let metadata = SnapshotMetadata { index, term: 5, ..SnapshotMetadata::default() };
        let mut message = self.message(MessageType::MsgSnapshot, 0);
        let snapshot = Snapshot { data: data.encode_to_vec().into(), metadata: Some(metadata) };
        message.message.as_mut().unwrap().snapshot = Some(snapshot);
        message
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn heartbeats_and_votes_are_not_queued_behind_appends() {
    let pair = Pair::start(|_| {}).await;
    for _ in 0..16 {
        pair.transport.send(pair.message(MessageType::MsgAppend, MIB));
    }
    until("an append comes", async || pair.receiver.received(MessageType::MsgAppend) > 0).await;
    let urgent = [MessageType::MsgHeartbeat, MessageType::MsgRequestVote, MessageType::MsgTimeoutNow];
    for kind in urgent {
        pair.transport.send(pair.message(kind, 0));
    }
    for kind in urgent {
        until("what is urgent comes first", async || pair.receiver.received(kind) == 1).await;
    }
    assert_eq!(pair.receiver.received(MessageType::MsgAppend), 1);
    pair.receiver.open();
    until("the rest comes", async || pair.receiver.received(MessageType::MsgAppend) == 16).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn queued_appends_are_bounded_in_bytes_and_drop_reports_are_rate_limited() {
    let pair = Pair::start(|config| config.raft_queue_bytes_max = 4 * MIB).await;
    pair.transport.send(pair.message(MessageType::MsgAppend, MIB));
    until("an append comes", async || pair.receiver.received(MessageType::MsgAppend) > 0).await;
    let started_at = Instant::now();
    for _ in 0..1000 {
        pair.transport.send(pair.message(MessageType::MsgAppend, MIB));
    }
    let (elapsed, accepted) = (started_at.elapsed(), pair.metrics.raft_sent.get());
    // The bound covers the queue, and the buffers of HTTP/2 and the kernel.
    assert!(accepted < 64, "{accepted} MiB wait");
    assert_eq!(pair.metrics.raft_dropped.get(), 1001 - accepted);
    let reports = pair.sender.unreachable.load(Ordering::SeqCst) as u128;
    assert!(reports >= 1 && reports <= 1 + elapsed.as_millis() / 100, "{reports} reports in {elapsed:?}");
    pair.receiver.open();
    until("what was taken comes", async || pair.receiver.received(MessageType::MsgAppend) as u64 == accepted)
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_for_a_store_without_address_is_reported() {
    let pair = Pair::start(|_| {}).await;
    let mut message = pair.snapshot(7);
    message.to_peer = Some(Peer::voter(12, 999));
    pair.transport.send(message);
    until("its loss is told", async || *pair.sender.snapshots.lock().unwrap() == [SnapshotStatus::Failure])
        .await;
}

#[tokio::test(flavor = "multi_thread")]
async fn busy_receiver_rejects_a_snapshot_before_its_file_is_sent() {
    const CHUNKS: usize = 256;
    let pair = Pair::start(|_| {}).await;
    let mut client = TikvClient::connect(format!("http://{}", pair.addr)).await.unwrap();
    let first_chunk = |message| SnapshotChunk { message: Some(message), data: Bytes::new() };
    // One snapshot takes the only slot, and stalls in mid-transfer.
    let stalled_stream = tokio_stream::iter([first_chunk(pair.snapshot(7))]).chain(tokio_stream::pending());
    let mut other_client = client.clone();
    let stalled_task =
        tokio::spawn(async move { other_client.snapshot(stream_of(pair.cluster_id, stalled_stream)).await });
    until("the place is taken", async || pair.receiving.stats().receiving == 1).await;
    let sent = Arc::new(AtomicUsize::new(0));
    let sent_counter = sent.clone();
    let chunks = (0..CHUNKS).map(move |_| {
        sent_counter.fetch_add(1, Ordering::SeqCst);
        SnapshotChunk { message: None, data: vec![7; MIB].into() }
    });
    let file = tokio_stream::iter([first_chunk(pair.snapshot(8))]).chain(tokio_stream::iter(chunks));
    let rejected = client.snapshot(stream_of(pair.cluster_id, file)).await.unwrap_err();
    assert_eq!(rejected.code(), Code::ResourceExhausted, "{rejected}");
    let sent = sent.load(Ordering::SeqCst);
    assert!(sent < CHUNKS / 4, "{sent} of {CHUNKS} MiB were sent in vain");
    stalled_task.abort();
}

#[tokio::test(flavor = "multi_thread")]
async fn stores_reconnect_while_the_scheduler_is_down() {
    let mut pair = Pair::start(|_| {}).await;
    pair.transport.send(pair.message(MessageType::MsgHeartbeat, 0));
    until("a heartbeat comes", async || pair.receiver.received(MessageType::MsgHeartbeat) == 1).await;
    pair.scheduler.take().unwrap().stop().await.unwrap();
    // A malformed message makes the receiver close the stream, as its shutdown would.
    let malformed = RaftMessage { region_epoch: None, ..pair.message(MessageType::MsgHeartbeat, 0) };
    pair.transport.send(malformed);
    until("the connection breaks", async || pair.metrics.raft_breaks.get() > 0).await;
    until("heartbeats come again", async || {
        pair.transport.send(pair.message(MessageType::MsgHeartbeat, 0));
        pair.receiver.received(MessageType::MsgHeartbeat) > 1
    })
    .await;
}

/// Tests that messages for a region with a full mailbox are dropped, and do not block the stream that all
/// regions share.
#[tokio::test(flavor = "multi_thread")]
async fn full_region_mailbox_drops_messages_without_blocking_other_regions() {
    let pair = Pair::start(|_| {}).await;
    for _ in 0..100 {
        pair.transport
            .send(RaftMessage { region_id: FULL_REGION_ID, ..pair.message(MessageType::MsgHeartbeat, 0) });
    }
    pair.transport.send(pair.message(MessageType::MsgHeartbeat, 0));
    until("the other region's comes", async || pair.receiver.received(MessageType::MsgHeartbeat) == 1).await;
    assert_eq!(pair.receiver.rejected.load(Ordering::SeqCst), 100, "each is offered once");
}
