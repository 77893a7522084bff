//! A connection to one other store. It is opened when there is a message to send, and reopened after a
//! failure.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use kv::service::SafePoint;
use proto::raft_serverpb::RaftMessage;
use rpc::tikvpb::tikv_client::TikvClient;
use tokio_stream::Stream;
use tonic::transport::Channel;

use super::queue::Receiver;
use super::shared::Shared;
use crate::resolver::Resolver;

/// The timeout for establishing a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// The interval between keep-alive pings on an idle connection.
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// The time after which a connection is closed if a keep-alive ping gets no response.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// The initial backoff before reconnecting.
const RECONNECT_MIN: Duration = Duration::from_millis(20);

/// Why a connection ended.
type DisconnectReason = String;

/// Sends the Raft messages in `queue` to the store `store_id` until the transport is dropped. Reconnects with
/// a backoff whenever the connection fails.
pub(super) async fn run(shared: Arc<Shared>, store_id: u64, mut queue: Receiver) {
    let mut wait = RECONNECT_MIN;
    while let Some(first) = queue.recv().await {
        let started_at = Instant::now();
        let target = connect(&shared.resolver, store_id).await;
        let broken = match target {
            Ok(channel) => {
                let (returned_queue, broken) = stream(&shared, store_id, channel, first, queue).await;
                queue = returned_queue;
                if queue.is_closed() {
                    return;
                }
                broken
            }
            Err(broken) => {
                shared.on_message_dropped(&first);
                broken
            }
        };
        // Reset the backoff only after a long-lived connection. Otherwise, a store that accepts connections
        // and then rejects the stream would be retried constantly.
        if started_at.elapsed() > shared.config.reconnect_max {
            wait = RECONNECT_MIN;
        }
        shared.failures.on_connection_failed(store_id, &broken);
        shared.metrics.raft_breaks.add(1);
        // The store may have a new address.
        shared.resolver.mark_stale(store_id);
        if let Some(store) = shared.store.get() {
            store.inbox.report_store_unreachable(store_id);
        }
        tokio::time::sleep(wait).await;
        wait = (wait * 2).min(shared.config.reconnect_max);
        // Drop the messages that were queued during the backoff, because they are stale.
        queue.take_all().iter().for_each(|message| shared.on_message_dropped(message));
    }
}

/// Resolves the current address of `store_id`, and connects to it.
pub(super) async fn connect(resolver: &Resolver, store_id: u64) -> Result<Channel, DisconnectReason> {
    let address = resolver.resolve(store_id).await;
    let address = address.map_err(|error| format!("cannot resolve the store's address: {error}"))?;
    let endpoint = resolver.security().endpoint(&address).map_err(|error| error.to_string())?;
    let endpoint = endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true);
    resolver.security().connect(endpoint).await.map_err(|error| format!("{address}: {error}"))
}

/// Sends `first` and then the messages in `queue`, until the connection fails or the transport is dropped.
/// Returns the queue, and the reason why the stream ended.
async fn stream(
    shared: &Shared,
    store_id: u64,
    channel: Channel,
    first: RaftMessage,
    queue: Receiver,
) -> (Receiver, DisconnectReason) {
    let source = Arc::new(Mutex::new(Source { first: Some(first), queue: Some(queue) }));
    let mut client = TikvClient::new(channel).max_encoding_message_size(shared.config.message_bytes_max);
    // A stream's metadata cannot change, so each new safe point needs a new stream.
    let broken = loop {
        let announced = shared.safe_point.get();
        let outgoing = Outgoing { source: source.clone(), safe_point: shared.safe_point.clone(), announced };
        let mut messages = rpc::streams::stream_of(shared.cluster_id, announced, outgoing);
        if let Some(delay_ms) = shared.vote_delay_ms.get() {
            messages.metadata_mut().insert(rpc::streams::VOTE_DELAY_MS, (*delay_ms).into());
        }
        let call = client.raft(messages);
        tokio::pin!(call);
        let result = match tokio::time::timeout(shared.config.reconnect_max, &mut call).await {
            Ok(result) => result,
            // The stream has stayed open for a while, so the other store has accepted it.
            Err(_) => {
                shared.failures.on_store_reachable(store_id);
                call.await
            }
        };
        if result.is_err() || lock(&source).first.is_none() || shared.safe_point.get() == announced {
            break disconnect_reason(result);
        }
        shared.failures.on_store_reachable(store_id);
    };
    let queue = lock(&source).queue.take();
    (queue.expect("the message queue is still there, because no other task takes it"), broken)
}

/// The stream of outgoing messages. The task that writes to the socket polls the queue directly, since an
/// intermediate task would cost a thread switch per message. This also provides backpressure: while HTTP/2
/// flow control blocks the connection, no message is taken, and the queue fills up.
struct Outgoing {
    source: Arc<Mutex<Source>>,
    safe_point: SafePoint,
    /// The safe point in the stream's metadata. The stream ends before a message that may depend on a later one.
    announced: u64,
}

struct Source {
    first: Option<RaftMessage>,
    /// The queue of outgoing messages. It is taken out of this field when the connection ends, because the
    /// task that writes to the socket may outlive the connection briefly.
    queue: Option<Receiver>,
}

impl Stream for Outgoing {
    type Item = RaftMessage;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<RaftMessage>> {
        let mut source = lock(&self.source);
        let message = match (source.first.take(), &mut source.queue) {
            (Some(first), _) => Some(first),
            (None, Some(queue)) => ready!(queue.poll_recv(context)),
            (None, None) => None,
        };
        if self.safe_point.get() == self.announced {
            return Poll::Ready(message);
        }
        source.first = message;
        Poll::Ready(None)
    }
}

fn lock(source: &Mutex<Source>) -> MutexGuard<'_, Source> {
    source.lock().unwrap_or_else(PoisonError::into_inner)
}

fn disconnect_reason<T>(result: Result<T, tonic::Status>) -> DisconnectReason {
    result
        .err()
        .map_or_else(|| "the other store closed the stream".to_owned(), |status| status.message().to_owned())
}
