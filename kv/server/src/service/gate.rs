//! Middleware that counts requests in flight, and enforces a deadline for receiving and serving each one.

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
pub struct InFlightRequests {
    started: AtomicU64,
    ended: AtomicU64,
}

impl InFlightRequests {
    /// Returns the number of requests that have started so far.
    pub fn started(&self) -> u64 {
        self.started.load(Ordering::SeqCst)
    }

    /// Returns whether any request is in flight.
    pub fn any_in_flight(&self) -> bool {
        // Read `ended` first, so that a request that starts between the two reads cannot make the store look
        // idle.
        let ended = self.ended.load(Ordering::SeqCst);
        self.started() != ended
    }

    fn begin(self: &Arc<InFlightRequests>) -> Request {
        self.started.fetch_add(1, Ordering::SeqCst);
        Request(self.clone())
    }
}

/// A guard for a request in flight. Dropping it counts the request as finished, even if its client
/// disconnected.
struct Request(Arc<InFlightRequests>);

impl Drop for Request {
    fn drop(&mut self) {
        self.0.ended.fetch_add(1, Ordering::SeqCst);
    }
}

/// A handle with which a `BatchCommands` stream adds each request that it receives to the server's count of
/// in-flight requests.
#[derive(Clone)]
pub(super) struct RequestTracker {
    in_flight: Arc<InFlightRequests>,
    slot: Option<Arc<ConnectionSlot>>,
}

/// A guard that marks a batch of requests as in flight, and their connection as busy.
pub(super) struct InFlightGuard {
    _busy: Option<RequestGuard>,
    _request: Request,
}

impl RequestTracker {
    /// Counts a `BatchCommands` message that has just arrived as in flight, and its connection as busy, until
    /// the returned guard is dropped.
    pub(super) fn begin(&self) -> InFlightGuard {
        InFlightGuard {
            _busy: self.slot.as_ref().map(ConnectionSlot::begin_request),
            _request: self.in_flight.begin(),
        }
    }
}

/// Middleware that abandons a request unless it is received and served within `timeout`. Otherwise, a client
/// that stalls in mid-request would hold its resources forever. Streams from other stores have no deadline.
#[derive(Clone)]
pub struct TimeoutLayer<S> {
    inner: S,
    in_flight: Arc<InFlightRequests>,
    timeout: Duration,
}

impl<S> TimeoutLayer<S> {
    /// Wraps the gRPC service `inner` in middleware that abandons a request if it takes longer than
    /// `timeout`. The middleware also counts the requests in flight in `in_flight`.
    pub fn new(inner: S, in_flight: Arc<InFlightRequests>, timeout: Duration) -> TimeoutLayer<S> {
        TimeoutLayer { inner, in_flight, timeout }
    }
}

impl<S: NamedService> NamedService for TimeoutLayer<S> {
    const NAME: &'static str = S::NAME;
}

impl<S> Service<http::Request<Body>> for TimeoutLayer<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = !>,
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = !;
    type Future = BoxFuture<http::Response<Body>, !>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), !>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let slot = request.extensions().get::<Arc<ConnectionSlot>>().cloned();
        let request_guard = slot.as_ref().map(ConnectionSlot::begin_request);
        let is_stream = is_stream(&request);
        if is_command_stream(&request) {
            request
                .extensions_mut()
                .insert(RequestTracker { in_flight: self.in_flight.clone(), slot: slot.clone() });
        }
        if let Some(slot) = slot.filter(|_| is_stream) {
            // Attach the sender's address, which is logged if the stream is rejected.
            request.extensions_mut().insert(slot.ends.clone());
        }
        let guard = (!is_stream).then(|| self.in_flight.begin());
        let uri = request.uri().clone();
        let (response, timeout) = (self.inner.call(request), self.timeout);
        Box::pin(async move {
            let response = if is_stream {
                response.await
            } else {
                tokio::time::timeout(timeout, response)
                    .await
                    .unwrap_or_else(|_| Ok(deadline_exceeded(timeout)))
            };
            drop((request_guard, guard));
            response.map(|response| rpc::unsupported::explain(uri.path(), response))
        })
    }
}

fn deadline_exceeded(timeout: Duration) -> http::Response<Body> {
    let message = format!("the request was not received and served within {} ms", timeout.as_millis());
    Status::deadline_exceeded(message + ": a write may or may not take effect").into_http()
}
