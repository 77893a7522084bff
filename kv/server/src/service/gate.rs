//! Middleware that counts requests in flight, and enforces a deadline for receiving and serving each one.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use runtime::connections::{ConnectionSlot, RequestGuard};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::NamedService;

/// The gRPC paths of the long-lived streams from other stores.
const STREAMS: [&str; 2] = ["/tikvpb.Tikv/Raft", "/tikvpb.Tikv/Snapshot"];

/// The gRPC path of the long-lived request streams from clients.
const COMMANDS: &str = "/tikvpb.Tikv/BatchCommands";

/// Returns whether `request` opens a client's `BatchCommands` stream.
pub(super) fn is_command_stream<B>(request: &http::Request<B>) -> bool {
    request.uri().path() == COMMANDS
}

/// Returns whether `request` opens a Raft or snapshot stream from another store.
pub(super) fn is_stream<B>(request: &http::Request<B>) -> bool {
    STREAMS.contains(&request.uri().path())
}

/// Counts the client requests that have started and finished. Streams from other stores are not counted.
#[derive(Debug, Default)]
pub struct Work {
    begun: AtomicU64,
    ended: AtomicU64,
}

impl Work {
    /// Returns the number of requests that have started so far.
    pub fn begun(&self) -> u64 {
        self.begun.load(Ordering::SeqCst)
    }

    /// Returns whether any request is in flight.
    pub fn is_open(&self) -> bool {
        // Read `ended` first, so that a request that starts between the two reads cannot make the store look
        // idle.
        let ended = self.ended.load(Ordering::SeqCst);
        self.begun() != ended
    }

    fn begin(self: &Arc<Work>) -> Request {
        self.begun.fetch_add(1, Ordering::SeqCst);
        Request(self.clone())
    }
}

/// A guard for a request in flight. Dropping it counts the request as finished, even if its client
/// disconnected.
struct Request(Arc<Work>);

impl Drop for Request {
    fn drop(&mut self) {
        self.0.ended.fetch_add(1, Ordering::SeqCst);
    }
}

/// A handle with which a `BatchCommands` stream adds each request that it receives to the server's count of
/// in-flight requests.
#[derive(Clone)]
pub(super) struct Counting {
    work: Arc<Work>,
    seat: Option<Arc<ConnectionSlot>>,
}

/// A guard that marks a batch of requests as in flight, and their connection as busy.
pub(super) struct Open {
    _busy: Option<RequestGuard>,
    _request: Request,
}

impl Counting {
    /// Counts a `BatchCommands` message that has just arrived as in flight, and its connection as busy, until
    /// the returned guard is dropped.
    pub(super) fn begin(&self) -> Open {
        Open { _busy: self.seat.as_ref().map(ConnectionSlot::begin_request), _request: self.work.begin() }
    }
}

/// Middleware that abandons a request unless it is received and served within `timeout`. Otherwise, a client
/// that stalls in mid-request would hold its resources forever. Streams from other stores have no deadline.
#[derive(Clone)]
pub struct Gate<S> {
    inner: S,
    work: Arc<Work>,
    timeout: Duration,
}

impl<S> Gate<S> {
    /// Wraps the gRPC service `inner` in middleware that abandons a request if it takes longer than
    /// `timeout`. The middleware also counts the requests in flight in `work`.
    pub fn new(inner: S, work: Arc<Work>, timeout: Duration) -> Gate<S> {
        Gate { inner, work, timeout }
    }
}

impl<S: NamedService> NamedService for Gate<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<http::Request<Body>> for Gate<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = Infallible>,
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = Infallible;
    type Future = BoxFuture<http::Response<Body>, Infallible>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let seat = request.extensions().get::<Arc<ConnectionSlot>>().cloned();
        let busy = seat.as_ref().map(ConnectionSlot::begin_request);
        let is_stream = is_stream(&request);
        if is_command_stream(&request) {
            request.extensions_mut().insert(Counting { work: self.work.clone(), seat: seat.clone() });
        }
        if let Some(seat) = seat.filter(|_| is_stream) {
            // Attach the sender's address, which is logged if the stream is rejected.
            request.extensions_mut().insert(seat.ends.clone());
        }
        let open = (!is_stream).then(|| self.work.begin());
        let uri = request.uri().clone();
        let (answer, timeout) = (self.inner.call(request), self.timeout);
        Box::pin(async move {
            let answer = if is_stream {
                answer.await
            } else {
                tokio::time::timeout(timeout, answer).await.unwrap_or_else(|_| Ok(too_late(timeout)))
            };
            drop((busy, open));
            answer.map(|response| rpc::unsupported::explain(uri.path(), response))
        })
    }
}

fn too_late(timeout: Duration) -> http::Response<Body> {
    let why = format!("the request was not received and served within {} ms", timeout.as_millis());
    Status::deadline_exceeded(why + ": a write may or may not take effect").into_http()
}
