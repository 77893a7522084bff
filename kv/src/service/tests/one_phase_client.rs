//! Tests what our client reports when the first attempt of a one-phase commit gets no response.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Poll, Waker};

use super::txn::{everything, service};
use super::*;
use crate::client::{self, Call, Link, RpcError, Transaction};
use crate::codec::encode_key;
use crate::engine::{Engine, WriteBatch};
use crate::service::TimestampOracle;

/// A timestamp oracle that issues the timestamps 1, 2, 3 and so on.
#[derive(Default)]
struct Counter(AtomicU64);

impl Counter {
    fn next(&self) -> u64 {
        self.0.fetch_add(1, Ordering::SeqCst) + 1
    }
}

impl TimestampOracle for Counter {
    fn timestamp(&self, done: Box<dyn FnOnce(Option<u64>) + Send>) {
        done(Some(self.next()));
    }
}

/// The fault that the test injects when the transaction client sends its first one-phase commit request.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fate {
    /// The store executes the request, but the response is lost.
    ResponseLost,
    /// The network delays the commit request. It reaches the store only after the client's commit call has
    /// returned.
    Delayed,
    /// The store does not support one-phase commit, and rejects the request.
    Rejected,
}

/// The event that happens in the cluster right after the client's first request has failed.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Then {
    Nothing,
    /// The test splits the region, so that the keys of the committing transaction end up in different
    /// regions.
    Split,
    /// The test advances the GC safe point past the transaction that the client is committing. Garbage
    /// collection then deletes that transaction's records.
    Collected,
}

struct Flaky {
    service: KvService,
    engine: MemEngine,
    oracle: Arc<Counter>,
    script: Option<(Fate, Then)>,
    delayed: Option<Box<dyn FnOnce() + Send>>,
    is_split: bool,
}

impl Flaky {
    fn collect_garbage(&self) {
        self.service.set_safe_point(self.oracle.next());
        let mut batch = WriteBatch::default();
        everything(&self.engine).into_iter().for_each(|(cf, key, _)| batch.delete(cf, key));
        self.engine.write(batch).unwrap();
    }
}

impl Link for Flaky {
    async fn timestamp(&mut self) -> std::result::Result<u64, RpcError> {
        Ok(self.oracle.next())
    }

    async fn region_end(&mut self, key: &[u8]) -> std::result::Result<Bytes, RpcError> {
        let boundary = encode_key(b"m");
        Ok(if self.is_split && key < &boundary[..] { boundary.into() } else { Bytes::new() })
    }

    async fn send<C: Call>(&mut self, _: &[u8], call: C) -> std::result::Result<C::Answer, RpcError> {
        let (service, (done, response)) = (self.service.clone(), answer());
        let serve = move || call.serve(&service, done);
        let Some((fate, then)) = self.script.take() else {
            serve();
            return Ok(taken(&response).unwrap());
        };
        match fate {
            Fate::ResponseLost => serve(),
            Fate::Delayed => self.delayed = Some(Box::new(serve)),
            Fate::Rejected => {}
        }
        self.is_split = then == Then::Split;
        if then == Then::Collected {
            self.collect_garbage();
        }
        let is_refused = fate == Fate::Rejected;
        Err(RpcError { may_have_effect: !is_refused, is_refused, why: format!("{fate:?}") })
    }

    fn now_ms(&self) -> u64 {
        0
    }

    async fn rest(&mut self, attempts: u32) -> bool {
        attempts < 3
    }

    fn offers_one_phase_commit(&self) -> bool {
        true
    }
}

/// Runs `future` without an async runtime, by polling it once, and returns its output. Panics if it is not
/// ready. One poll is enough in these tests, because the fake network responds immediately.
fn run<T>(future: impl Future<Output = T>) -> T {
    match pin!(future).poll(&mut std::task::Context::from_waker(Waker::noop())) {
        Poll::Ready(value) => value,
        Poll::Pending => panic!("the link responds at once"),
    }
}

#[test]
fn the_client_reports_what_has_happened() {
    for (fate, then, reported, values) in [
        (Fate::ResponseLost, Then::Nothing, "committed at 2", 2),
        (Fate::ResponseLost, Then::Split, "committed at 2", 2),
        (Fate::ResponseLost, Then::Collected, "unknown", 0),
        (Fate::Delayed, Then::Nothing, "committed at 2", 2),
        (Fate::Delayed, Then::Split, "conflict", 0),
        (Fate::Rejected, Then::Nothing, "committed at 2", 2),
    ] {
        let ((service, engine), oracle) = (service(), Arc::new(Counter::default()));
        let service = service.with_oracle(oracle.clone());
        let script = Some((fate, then));
        let mut link = Flaky { service, engine, oracle, script, delayed: None, is_split: false };
        let mut txn = run(Transaction::begin(&mut link)).unwrap();
        txn.put("a", "1");
        txn.put("z", "1");
        let outcome = match run(txn.commit()) {
            Ok(committed) => format!("committed at {}", committed.commit_ts),
            Err(client::Error::Conflict(_)) => "conflict".to_owned(),
            Err(client::Error::Unknown(_)) => "unknown".to_owned(),
            Err(error) => error.to_string(),
        };
        link.delayed.take().into_iter().for_each(|serve| serve());
        let found = run(run(Transaction::begin(&mut link)).unwrap().get_all(&["a".into(), "z".into()]));
        let found = found.unwrap().into_iter().flatten().count();
        assert_eq!((&outcome[..], found), (reported, values), "{fate:?}, then {then:?}");
    }
}
