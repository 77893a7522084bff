//! Tests what our client reports when the first attempt of a one-phase commit gets no response.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::{Poll, Waker};

use super::txn::{all_records, service};
use super::*;
use crate::client::{self, Call, Link, RpcError, Transaction};
use crate::codec::encode_key;
use crate::engine::{Engine, WriteBatch};
use crate::service::TimestampOracle;

/// A timestamp oracle that issues the timestamps 1, 2, 3 and so on.
#[derive(Default)]
struct CountingOracle(AtomicU64);

impl CountingOracle {
    fn next(&self) -> u64 {
        self.0.fetch_add(1, Ordering::SeqCst) + 1
    }
}

impl TimestampOracle for CountingOracle {
    fn timestamp(&self, done: Box<dyn FnOnce(Option<u64>) + Send>) {
        done(Some(self.next()));
    }
}

/// The fault that the test injects when the transaction client sends its first one-phase commit request.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    /// The store executes the request, but the response is lost.
    ResponseLost,
    /// The network delays the commit request. It reaches the store only after the client's commit call has
    /// returned.
    Delayed,
}

/// The event that happens in the cluster right after the client's first request has failed.
#[derive(Clone, Copy, Debug, PartialEq)]
enum NextEvent {
    Nothing,
    /// The test splits the region, so that the keys of the committing transaction end up in different
    /// regions.
    Split,
    /// The test advances the GC safe point past the transaction that the client is committing. Garbage
    /// collection then deletes that transaction's records.
    Collected,
}

struct FlakyLink {
    service: KvService,
    engine: MemEngine,
    oracle: Arc<CountingOracle>,
    script: Option<(Fault, NextEvent)>,
    delayed: Option<Box<dyn FnOnce() + Send>>,
    is_split: bool,
}

impl FlakyLink {
    fn collect_garbage(&self) {
        self.service.set_safe_point(self.oracle.next());
        let mut batch = WriteBatch::default();
        all_records(&self.engine).into_iter().for_each(|(cf, key, _)| batch.delete(cf, key));
        self.engine.write(batch).unwrap();
    }
}

impl Link for FlakyLink {
    async fn timestamp(&mut self) -> std::result::Result<u64, RpcError> {
        Ok(self.oracle.next())
    }

    async fn region_end(&mut self, key: &[u8]) -> std::result::Result<Bytes, RpcError> {
        let boundary = encode_key(b"m");
        Ok(if self.is_split && key < &boundary[..] { boundary.into() } else { Bytes::new() })
    }

    async fn send<C: Call>(&mut self, _: &[u8], call: C) -> std::result::Result<C::Answer, RpcError> {
        let (service, (done, response)) = (self.service.clone(), callback_slot());
        let serve = move || call.serve(&service, done);
        let Some((fault, next_event)) = self.script.take() else {
            serve();
            return Ok(take_result(&response).unwrap());
        };
        match fault {
            Fault::ResponseLost => serve(),
            Fault::Delayed => self.delayed = Some(Box::new(serve)),
        }
        self.is_split = next_event == NextEvent::Split;
        if next_event == NextEvent::Collected {
            self.collect_garbage();
        }
        Err(RpcError { may_have_effect: true, is_refused: false, why: format!("{fault:?}") })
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
fn client_reports_the_true_outcome_after_a_failed_one_phase_request() {
    for (fault, next_event, reported, values) in [
        (Fault::ResponseLost, NextEvent::Nothing, "committed at 2", 2),
        (Fault::ResponseLost, NextEvent::Split, "committed at 2", 2),
        (Fault::ResponseLost, NextEvent::Collected, "unknown", 0),
        (Fault::Delayed, NextEvent::Nothing, "committed at 2", 2),
        (Fault::Delayed, NextEvent::Split, "conflict", 0),
    ] {
        let ((service, engine), oracle) = (service(), Arc::new(CountingOracle::default()));
        let service = service.with_oracle(oracle.clone());
        let script = Some((fault, next_event));
        let mut link = FlakyLink { service, engine, oracle, script, delayed: None, is_split: false };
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
        assert_eq!((&outcome[..], found), (reported, values), "{fault:?}, then {next_event:?}");
    }
}
