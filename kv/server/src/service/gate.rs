//! What every request passes on its way in and out: it is counted, and has a time in which it must have come and been answered.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Context, Poll};
use std::time::Duration;

use runtime::connections::{Busy, Seat};
use tonic::Status;
use tonic::body::Body;
use tonic::codegen::{BoxFuture, Service, http};
use tonic::server::NamedService;

/// Paths of the streams of other stores, which last as long as there is something to say.
const STREAMS: [&str; 2] = ["/tikvpb.Tikv/Raft", "/tikvpb.Tikv/Snapshot"];

/// Path of streams of clients, which last as long as the client.
const COMMANDS: &str = "/tikvpb.Tikv/BatchCommands";

/// Whether this opens a stream of a client.
pub(super) fn is_command_stream<B>(request: &http::Request<B>) -> bool {
    request.uri().path() == COMMANDS
}

/// Whether this opens the stream of another store.
pub(super) fn is_stream<B>(request: &http::Request<B>) -> bool {
    STREAMS.contains(&request.uri().path())
}

/// The requests of clients, streams of other stores not among them.
#[derive(Debug, Default)]
pub struct Work {
    begun: AtomicU64,
    ended: AtomicU64,
}

impl Work {
    /// Requests so far.
    pub fn begun(&self) -> u64 {
        self.begun.load(Ordering::SeqCst)
    }

    /// Whether a request is under way.
    pub fn is_open(&self) -> bool {
        // In this order: what ends in between makes it look idle, what begins in between does not.
        let ended = self.ended.load(Ordering::SeqCst);
        self.begun() != ended
    }

    fn begin(self: &Arc<Work>) -> Request {
        self.begun.fetch_add(1, Ordering::SeqCst);
        Request(self.clone())
    }
}

/// A request under way. One whose client has gone ends, too.
struct Request(Arc<Work>);

impl Drop for Request {
    fn drop(&mut self) {
        self.0.ended.fetch_add(1, Ordering::SeqCst);
    }
}

/// Where requests count that come on a stream of clients.
#[derive(Clone)]
pub(super) struct Counting {
    work: Arc<Work>,
    seat: Option<Arc<Seat>>,
}

/// Requests under way, and a connection that is not idle.
pub(super) struct Open {
    _busy: Option<Busy>,
    _request: Request,
}

impl Counting {
    /// A message has come.
    pub(super) fn begin(&self) -> Open {
        Open { _busy: self.seat.as_ref().map(Seat::begin), _request: self.work.begin() }
    }
}

/// A service behind a gate. A request that has not come whole and been answered after `timeout` is given up: a client that stops
/// in the middle of one would hold its place for ever. Streams of other stores have no such end.
#[derive(Clone)]
pub struct Gate<S> {
    inner: S,
    work: Arc<Work>,
    timeout: Duration,
}

impl<S> Gate<S> {
    /// Puts `inner` behind a gate that counts in `work`.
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
        let seat = request.extensions().get::<Arc<Seat>>().cloned();
        let busy = seat.as_ref().map(Seat::begin);
        let is_stream = is_stream(&request);
        if is_command_stream(&request) {
            request.extensions_mut().insert(Counting { work: self.work.clone(), seat: seat.clone() });
        }
        if let Some(seat) = seat.filter(|_| is_stream) {
            // Who sends it is told when it is refused.
            request.extensions_mut().insert(seat.ends.clone());
        }
        let open = (!is_stream).then(|| self.work.begin());
        let (answer, timeout) = (self.inner.call(request), self.timeout);
        Box::pin(async move {
            let answer = if is_stream {
                answer.await
            } else {
                tokio::time::timeout(timeout, answer).await.unwrap_or_else(|_| Ok(too_late(timeout)))
            };
            drop((busy, open));
            answer
        })
    }
}

fn too_late(timeout: Duration) -> http::Response<Body> {
    let why = format!("the request did not come and was not answered within {} ms", timeout.as_millis());
    Status::deadline_exceeded(why + ": whether a write takes effect is unknown").into_http()
}
