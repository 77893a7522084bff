//! The connection to one other store: opened when there is something to send, opened again after a break.

use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use proto::raft_serverpb::RaftMessage;
use rpc::tikvpb::tikv_client::TikvClient;
use tokio_stream::Stream;
use tonic::transport::{Channel, Endpoint};

use super::queue::Receiver;
use super::shared::Shared;
use crate::resolver::Resolver;

/// Longest wait for a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(1);
/// A silent connection is asked whether it is still alive so often, …
const KEEP_ALIVE_INTERVAL: Duration = Duration::from_secs(5);
/// … and given up if it does not answer for so long.
const KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(3);
/// First wait after a failure.
const RECONNECT_MIN: Duration = Duration::from_millis(20);

/// Why a connection ended.
type Broken = String;

/// Sends what arrives in `queue` to `store_id`, until the transport is dropped.
pub(super) async fn run(shared: Arc<Shared>, store_id: u64, mut queue: Receiver) {
    let mut wait = RECONNECT_MIN;
    while let Some(first) = queue.recv().await {
        let began = Instant::now();
        let target = connect(&shared.resolver, store_id).await;
        let broken = match target {
            Ok(channel) => {
                let (back, broken) = stream(&shared, store_id, channel, first, queue).await;
                queue = back;
                if queue.is_closed() {
                    return;
                }
                broken
            }
            Err(broken) => {
                shared.lose(&first);
                broken
            }
        };
        // Not after every connection: a store that accepts and then refuses would be called all the time.
        if began.elapsed() > shared.config.reconnect_max {
            wait = RECONNECT_MIN;
        }
        shared.reach.on_broken(store_id, &broken);
        shared.metrics.raft_breaks.add(1);
        // It may have moved.
        shared.resolver.doubt(store_id);
        if let Some(store) = shared.store.get() {
            store.inbox.report_store_unreachable(store_id);
        }
        tokio::time::sleep(wait).await;
        wait = (wait * 2).min(shared.config.reconnect_max);
        // What piled up meanwhile is old news.
        queue.take_all().iter().for_each(|old| shared.lose(old));
    }
}

/// A connection to `store_id`, wherever it is now.
pub(super) async fn connect(resolver: &Resolver, store_id: u64) -> Result<Channel, Broken> {
    let address = resolver.resolve(store_id).await;
    let address = address.map_err(|error| format!("its address is not known: {error}"))?;
    let endpoint = Endpoint::from_shared(format!("http://{address}")).map_err(|error| error.to_string())?;
    let endpoint = endpoint
        .connect_timeout(CONNECT_TIMEOUT)
        .http2_keep_alive_interval(KEEP_ALIVE_INTERVAL)
        .keep_alive_timeout(KEEP_ALIVE_TIMEOUT)
        .keep_alive_while_idle(true);
    endpoint.connect().await.map_err(|error| format!("{address}: {error}"))
}

/// Sends `first` and what follows in `queue` for as long as the connection lasts, or the transport. Returns the queue.
async fn stream(
    shared: &Shared,
    store_id: u64,
    channel: Channel,
    first: RaftMessage,
    queue: Receiver,
) -> (Receiver, Broken) {
    let source = Arc::new(Mutex::new(Source { first: Some(first), queue: Some(queue) }));
    let mut client = TikvClient::new(channel).max_encoding_message_size(shared.config.message_bytes_max);
    let messages = rpc::streams::stream_of(shared.cluster_id, Outgoing(source.clone()));
    let sending = client.raft(messages);
    tokio::pin!(sending);
    let ended = match tokio::time::timeout(shared.config.reconnect_max, &mut sending).await {
        Ok(ended) => ended,
        // It is no store that accepts and then refuses.
        Err(_) => {
            shared.reach.on_reached(store_id);
            sending.await
        }
    };
    let broken = why(ended);
    let queue = lock(&source).queue.take();
    (queue.expect("nobody else takes it"), broken)
}

/// What a connection sends, taken from the queue by the task that writes to the socket: each further task in between would
/// cost a message a change of threads. Flow control of HTTP/2 reaches back to here, too: a connection that may not send takes
/// nothing, and the queue fills up.
struct Outgoing(Arc<Mutex<Source>>);

struct Source {
    first: Option<RaftMessage>,
    /// Taken away when the connection has ended, as whoever writes to the socket may live a little longer.
    queue: Option<Receiver>,
}

impl Stream for Outgoing {
    type Item = RaftMessage;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<RaftMessage>> {
        let mut source = lock(&self.0);
        match (source.first.take(), &mut source.queue) {
            (Some(first), _) => Poll::Ready(Some(first)),
            (None, Some(queue)) => queue.poll_recv(context),
            (None, None) => Poll::Ready(None),
        }
    }
}

fn lock(source: &Mutex<Source>) -> MutexGuard<'_, Source> {
    source.lock().unwrap_or_else(PoisonError::into_inner)
}

fn why<T>(ended: Result<T, tonic::Status>) -> Broken {
    ended.err().map_or_else(|| "it closed the stream".to_owned(), |status| status.message().to_owned())
}
