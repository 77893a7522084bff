//! Runs one instance of the client under test.
//!
//! The tests interact with the client only by starting an [`Operation`] and by delivering a [`Reply`]. Both
//! return the [`Progress`] that the client has made. That result is recorded during grading, so that a
//! process without the student's code can repeat the test ([`harness::evidence`]).

use std::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::future::poll_fn;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, Wake, Waker};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{FutureExt, LocalBoxFuture};
use harness::answer::Answer;
use harness::{answers, evidence};
use percolator::{Client, Cluster, Error, Request, Response, Route, RpcError, Transaction, Transport};
use proto::kvrpcpb::*;
use proto::metapb::{Peer, Region};

/// The maximum number of times that the client is polled for one event. A future that keeps waking itself
/// would otherwise stop virtual time.
const POLLS_MAX: u32 = 10_000;

/// A call of the client's public interface.
#[derive(Clone, Debug)]
pub enum Operation {
    Begin,
    Get(Bytes),
    Scan {
        start: Bytes,
        end: Bytes,
        limit: usize,
    },
    /// A `put`, or a `delete` if the value is `None`.
    Write(Bytes, Option<Bytes>),
    Commit,
}

/// The result of an [`Operation`].
#[derive(Clone, Debug, PartialEq)]
pub enum Outcome {
    Began(u64),
    Value(Option<Bytes>),
    Pairs(Vec<(Bytes, Bytes)>),
    Written,
    Committed(Option<u64>),
    Failed(Error),
}

/// A call of the client to its [`Cluster`].
#[derive(Clone, Debug)]
pub enum Call {
    Timestamp,
    Locate(Bytes),
    Send(Box<Route>, Box<Request>),
    Sleep { micros: u64 },
}

/// The result of a [`Call`].
#[derive(Clone, Debug)]
pub enum Reply {
    Timestamp(u64),
    Route(Route),
    Response(Box<Response>),
    Slept,
    Failed(RpcError),
}

/// The client's reaction to one event.
pub struct Progress {
    /// The calls that the client has started. A process numbers its calls from 0.
    pub calls: Vec<Call>,
    /// The result of the running operation, if it has returned.
    pub outcome: Option<Outcome>,
}

/// The marker type that Rust's orphan rule requires for implementations of [`Answer`].
enum ClientMarker {}

answers! { ClientMarker, messages:
    Peer Region GetRequest ScanRequest PrewriteRequest CommitRequest BatchRollbackRequest
    CheckTxnStatusRequest ResolveLockRequest
}

answers! { ClientMarker, structs: Route { region leader } Progress { calls outcome } }

answers! { ClientMarker, enums:
    Error { 0 Conflict 1 Unavailable 2 Unknown }
    Outcome { 0 Began(ts) 1 Value(value) 2 Pairs(pairs) 3 Written 4 Committed(ts) 5 Failed(error) }
    Call { 0 Timestamp 1 Locate(key) 2 Send(route request) 3 Sleep { micros } }
    Request {
        0 Get(request) 1 Scan(request) 2 Prewrite(request) 3 Commit(request) 4 BatchRollback(request)
        5 CheckTxnStatus(request) 6 ResolveLock(request)
    }
}

/// The client's transport. It collects the calls, and holds each reply until the client takes it.
#[derive(Default)]
struct Mailbox {
    now: Cell<Duration>,
    new_calls: RefCell<Vec<Call>>,
    call_count: Cell<u64>,
    replies: RefCell<BTreeMap<u64, Reply>>,
    wakers: RefCell<BTreeMap<u64, Waker>>,
}

impl Mailbox {
    /// Makes `call`, and converts a successful reply with `extract`.
    async fn call<T>(&self, call: Call, extract: fn(Reply) -> Option<T>) -> Result<T, RpcError> {
        let number = self.call_count.replace(self.call_count.get() + 1);
        self.new_calls.borrow_mut().push(call);
        let reply = poll_fn(|context| match self.replies.borrow_mut().remove(&number) {
            Some(reply) => Poll::Ready(reply),
            None => {
                self.wakers.borrow_mut().insert(number, context.waker().clone());
                Poll::Pending
            }
        });
        match reply.await {
            Reply::Failed(error) => Err(error),
            reply => Ok(extract(reply).expect("the reply has the type that belongs to its call")),
        }
    }
}

impl Transport for Mailbox {
    fn timestamp(&self) -> LocalBoxFuture<'_, Result<u64, RpcError>> {
        let extract = |reply| if let Reply::Timestamp(ts) = reply { Some(ts) } else { None };
        self.call(Call::Timestamp, extract).boxed_local()
    }

    fn locate(&self, key: Bytes) -> LocalBoxFuture<'_, Result<Route, RpcError>> {
        let extract = |reply| if let Reply::Route(route) = reply { Some(route) } else { None };
        self.call(Call::Locate(key), extract).boxed_local()
    }

    fn send(&self, route: Route, request: Request) -> LocalBoxFuture<'_, Result<Response, RpcError>> {
        let extract = |reply| if let Reply::Response(response) = reply { Some(*response) } else { None };
        self.call(Call::Send(route.into(), request.into()), extract).boxed_local()
    }

    fn sleep(&self, duration: Duration) -> LocalBoxFuture<'_, ()> {
        let micros = duration.as_nanos().div_ceil(1_000).try_into().unwrap_or(u64::MAX);
        self.call(Call::Sleep { micros }, Some).map(drop).boxed_local()
    }

    fn now(&self) -> Duration {
        self.now.get()
    }
}

/// The objects of the code under test.
#[derive(Default)]
struct ClientState {
    client: Option<Client>,
    transaction: Option<Transaction>,
}

impl ClientState {
    async fn perform(&mut self, cluster: Cluster, operation: Operation) -> Result<Outcome, Error> {
        let Some(mut txn) = self.transaction.take().filter(|_| !matches!(operation, Operation::Begin)) else {
            let txn = self.client.get_or_insert_with(|| Client::new(cluster)).begin().await?;
            return Ok(Outcome::Began(self.transaction.insert(txn).start_ts()));
        };
        let outcome = match operation {
            Operation::Begin => unreachable!("`Begin` has returned above"),
            Operation::Get(key) => Outcome::Value(txn.get(key).await?),
            Operation::Scan { start, end, limit } => Outcome::Pairs(txn.scan(start, end, limit).await?),
            Operation::Write(key, Some(value)) => {
                txn.put(key, value);
                Outcome::Written
            }
            Operation::Write(key, None) => {
                txn.delete(key);
                Outcome::Written
            }
            Operation::Commit => return txn.commit().await.map(Outcome::Committed),
        };
        self.transaction = Some(txn);
        Ok(outcome)
    }
}

/// A waker that notes that the client must be polled again.
struct WakeFlag(AtomicBool);

impl Wake for WakeFlag {
    fn wake(self: Arc<Self>) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// One instance of the client under test, which runs one operation at a time. Dropping it is a crash.
#[derive(Default)]
pub struct Process {
    mailbox: Rc<Mailbox>,
    /// The objects under test, while no operation is running.
    idle_state: ClientState,
    running_operation: Option<LocalBoxFuture<'static, (ClientState, Outcome)>>,
}

impl Process {
    /// Starts `operation` when the client's clock reads `now`. A failed operation and a commit end the
    /// transaction, so the next operation must be `Begin`.
    pub fn start(&mut self, now: Duration, operation: Operation) -> Progress {
        self.run(now, |process| {
            let (mut objects, cluster) =
                (std::mem::take(&mut process.idle_state), Cluster::new(process.mailbox.clone()));
            process.running_operation = Some(Box::pin(async move {
                let outcome = objects.perform(cluster, operation).await.unwrap_or_else(Outcome::Failed);
                (objects, outcome)
            }));
        })
    }

    /// Delivers the `reply` to the call with this `number` when the client's clock reads `now`.
    pub fn deliver(&mut self, now: Duration, number: u64, reply: Reply) -> Progress {
        self.run(now, |process| {
            process.mailbox.replies.borrow_mut().insert(number, reply);
            let waker = process.mailbox.wakers.borrow_mut().remove(&number);
            waker.into_iter().for_each(Waker::wake);
        })
    }

    /// Applies `event`, and polls the running operation until it returns or has to wait.
    fn run(&mut self, now: Duration, event: impl FnOnce(&mut Process)) -> Progress {
        let run = || {
            self.mailbox.now.set(now);
            event(self);
            let outcome = self.poll();
            Progress { calls: self.mailbox.new_calls.take(), outcome }
        };
        evidence::record_or_replay(run, Answer::<ClientMarker>::write, Answer::<ClientMarker>::read)
    }

    fn poll(&mut self) -> Option<Outcome> {
        let flag = Arc::new(WakeFlag(AtomicBool::new(true)));
        let waker = Waker::from(flag.clone());
        for _ in (0..POLLS_MAX).take_while(|_| flag.0.swap(false, Ordering::Relaxed)) {
            let polled = self.running_operation.as_mut()?.poll_unpin(&mut Context::from_waker(&waker));
            if let Poll::Ready((objects, outcome)) = polled {
                (self.idle_state, self.running_operation) = (objects, None);
                return Some(outcome);
            }
        }
        None
    }
}
