//! Transfers snapshots between stores, each on its own connection.
//!
//! The sender streams the Raft message, then the snapshot file in chunks. The receiver verifies the whole
//! file before it delivers the message. The [`SnapManager`] limits the number of concurrent transfers.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use kv::raftstore::peer_message::PeerMessage;
use kv::snap::{SnapKey, SnapManager, SnapSender};
use proto::eraftpb::Snapshot;
use proto::raft_serverpb::{RaftMessage, SnapshotChunk};
use raft::SnapshotStatus;
use rpc::tikvpb::tikv_client::TikvClient;
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tokio::sync::mpsc::error::SendTimeoutError;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use super::connection;
use super::inbox::refusal;
use super::shared::{Shared, peer_of, store_of};
use crate::metrics::Metrics;

/// The number of chunks of a snapshot file that the sender reads ahead of the network. Because of this bound,
/// reading the file slows down when HTTP/2 flow control blocks the connection.
const CHUNKS_AHEAD: usize = 2;
/// The receiver's timeout for the next chunk.
const CHUNK_TIMEOUT: Duration = Duration::from_secs(30);
/// The sender's timeout for the receiver to accept a chunk, and to verify the whole file. The receiver's disk
/// may hang while its connection stays alive.
const ACCEPT_TIMEOUT: Duration = Duration::from_secs(60);

/// Sends a snapshot message with its file, and reports the outcome to the raftstore.
pub(super) async fn send(shared: Arc<Shared>, message: RaftMessage) {
    let peer = (message.region_id, peer_of(&message));
    let status = match try_send(&shared, &message).await {
        Ok(()) => {
            shared.failures.on_snapshot_sent(peer);
            shared.metrics.snapshots_sent.add(1);
            SnapshotStatus::Finish
        }
        Err(reason) => {
            log::warn!(
                "cannot send a snapshot of region {} to store {}: {reason}",
                message.region_id,
                store_of(&message)
            );
            shared.metrics.snapshots_failed.add(1);
            // Back off, because Raft reacts to the failure at once with another snapshot of the whole region.
            tokio::time::sleep(shared.failures.on_snapshot_failed(peer)).await;
            SnapshotStatus::Failure
        }
    };
    shared.report_snapshot(&message, status);
}

async fn try_send(shared: &Shared, message: &RaftMessage) -> Result<(), String> {
    let store = shared.store.get().ok_or("this store has not started yet")?;
    let key = SnapKey::of(snapshot_of(message).ok_or("the Raft message contains no snapshot")?)
        .map_err(|error| error.to_string())?;
    let file = store.snapshots.open_for_sending(&key).map_err(|error| error.to_string())?;
    let store_id = store_of(message);
    let channel = connection::connect(&shared.resolver, store_id)
        .await
        .inspect_err(|_| shared.resolver.mark_stale(store_id))?;
    let (chunks, receiver) = mpsc::channel(CHUNKS_AHEAD);
    let first = SnapshotChunk { message: Some(message.clone()), data: Bytes::new() };
    let reader_task = tokio::task::spawn_blocking({
        let (chunk_bytes, metrics) = (shared.config.chunk_bytes, shared.metrics.clone());
        let send_chunk =
            move |chunk| match Handle::current().block_on(chunks.send_timeout(chunk, ACCEPT_TIMEOUT)) {
                Ok(()) => Ok(true),
                Err(SendTimeoutError::Closed(_)) => Ok(false),
                Err(SendTimeoutError::Timeout(_)) => Err(timeout_error()),
            };
        move || read_chunks(file, first, chunk_bytes, &send_chunk, &metrics)
    });
    let mut client = TikvClient::new(channel).max_encoding_message_size(shared.config.message_bytes_max);
    let chunks =
        rpc::streams::stream_of(shared.cluster_id, shared.safe_point.get(), ReceiverStream::new(receiver));
    let sent = client.snapshot(chunks);
    tokio::pin!(sent, reader_task);
    let (sent, read) = tokio::select! {
        // If the receiver aborts, the stream is dropped, which also stops the reader.
        sent = &mut sent => (sent, reader_task.await),
        read = &mut reader_task => {
            (tokio::time::timeout(ACCEPT_TIMEOUT, sent).await.map_err(|_| timeout_error())?, read)
        }
    };
    let read = read.map_err(|error| error.to_string())?;
    sent.map_err(|status| status.message().to_owned())?;
    read
}

fn timeout_error() -> String {
    format!("the other store has not responded for {} s", ACCEPT_TIMEOUT.as_secs())
}

/// Feeds a snapshot to the callback `send_chunk`, which sends it chunk by chunk. `send_chunk` first receives
/// the header chunk `first`. It then receives the contents of `file`, in chunks of at most `chunk_bytes`
/// bytes.
///
/// `send_chunk` returns `false` if the gRPC stream to the receiving store has closed. Reading then stops
/// without an error, because the caller learns the reason from the result of that gRPC call.
fn read_chunks(
    mut file: SnapSender,
    first: SnapshotChunk,
    chunk_bytes: usize,
    send_chunk: &dyn Fn(SnapshotChunk) -> Result<bool, String>,
    metrics: &Metrics,
) -> Result<(), String> {
    let mut next = Some(first);
    while let Some(chunk) = next {
        metrics.snapshot_bytes_sent.add(chunk.data.len() as u64);
        if !send_chunk(chunk)? {
            return Ok(());
        }
        let data = file.next_chunk(chunk_bytes).map_err(|error| error.to_string())?;
        next = data.map(|data| SnapshotChunk { message: None, data });
    }
    Ok(())
}

/// Receives a snapshot, and returns its message once the file is complete, verified and persisted. A failure
/// leaves no file behind.
///
/// # Errors
/// - `ResourceExhausted`: too many transfers are in progress, or the disk is full.
/// - `InvalidArgument`: the stream does not hold a valid snapshot.
/// - `DataLoss`: the file is truncated or corrupt.
/// - `DeadlineExceeded`: the sender has stalled.
pub async fn receive(
    snapshots: &SnapManager,
    store_id: u64,
    metrics: &Metrics,
    mut chunks: Streaming<SnapshotChunk>,
) -> Result<PeerMessage, Status> {
    let first = next(&mut chunks).await?;
    let message = first.and_then(|chunk| chunk.message);
    let message = message
        .ok_or_else(|| Status::invalid_argument("a snapshot stream must begin with its Raft message"))?;
    let message = PeerMessage::parse(message, store_id).map_err(|invalid| refusal(&invalid))?;
    let snapshot = message.snapshot().ok_or_else(|| {
        Status::invalid_argument("the Raft message that begins a snapshot stream must contain a snapshot")
    })?;
    let mut file = snapshots.begin_receiving(snapshot).map_err(|error| error_to_status(&error))?;
    while let Some(chunk) = next(&mut chunks).await? {
        tokio::task::block_in_place(|| file.append(&chunk.data)).map_err(|error| error_to_status(&error))?;
        metrics.snapshot_bytes_received.add(chunk.data.len() as u64);
    }
    tokio::task::block_in_place(|| file.finish()).map_err(|error| error_to_status(&error))?;
    Ok(message)
}

/// Waits for the next chunk of a snapshot. The wait has a timeout, because only a limited number of snapshot
/// transfers may run at once, and a stalled one would block another.
async fn next(chunks: &mut Streaming<SnapshotChunk>) -> Result<Option<SnapshotChunk>, Status> {
    let timed_out = |_| {
        Status::deadline_exceeded(format!("received no snapshot chunk for {} s", CHUNK_TIMEOUT.as_secs()))
    };
    tokio::time::timeout(CHUNK_TIMEOUT, chunks.message()).await.map_err(timed_out)?
}

fn snapshot_of(message: &RaftMessage) -> Option<&Snapshot> {
    message.message.as_ref()?.snapshot.as_ref()
}

fn error_to_status(error: &kv::snap::Error) -> Status {
    use kv::snap::Error;
    let reason = error.to_string();
    match error {
        Error::TooMany(_) | Error::Full { .. } | Error::NoSpace { .. } | Error::InUse(_) => {
            Status::resource_exhausted(reason)
        }
        Error::Malformed(_) => Status::invalid_argument(reason),
        Error::Corrupt { .. } => Status::data_loss(reason),
        _ => Status::internal(reason),
    }
}
