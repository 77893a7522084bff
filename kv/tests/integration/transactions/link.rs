//! A client's link to a store that responds at once.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use kv::client::{Call, Link, RpcError};
use kv::codec::encode_key;
use kv::engine::MemEngine;
use kv::service::{KvService, TimestampOracle};
use kv::storage::StandaloneStorage;

/// A timestamp oracle that counts from 1. Its physical time stays 0, so no lock expires.
#[derive(Default)]
struct CountingOracle(AtomicU64);

impl CountingOracle {
    fn next(&self) -> u64 {
        self.0.fetch_add(1, Ordering::Relaxed) + 1
    }
}

impl TimestampOracle for CountingOracle {
    fn timestamp(&self, done: Box<dyn FnOnce(Option<u64>) + Send>) {
        done(Some(self.next()));
    }
}

/// A link to an in-memory store. Clones reach the same store. The client believes that each first byte of a
/// key has a region of its own.
#[derive(Clone)]
pub struct LocalLink {
    service: KvService,
    oracle: Arc<CountingOracle>,
    /// The number of requests that the client may send at once.
    pub concurrency: usize,
    /// The client's waits so far: its backoffs, and its round trips with the number of requests in each.
    pub waits: Vec<String>,
    /// The first bytes of the keys whose next requests fail without an effect. Each entry fails one request.
    pub failing: Vec<u8>,
    /// The gRPC method whose requests all fail without an effect.
    pub failing_method: &'static str,
}

impl LocalLink {
    /// Returns a link to a new, empty store.
    pub fn new() -> LocalLink {
        let (storage, oracle) =
            (StandaloneStorage::new(Arc::new(MemEngine::new())), Arc::new(CountingOracle::default()));
        let service = KvService::new(Arc::new(storage)).with_oracle(oracle.clone());
        LocalLink {
            service,
            oracle,
            concurrency: 16,
            waits: Vec::new(),
            failing: Vec::new(),
            failing_method: "",
        }
    }

    /// Executes `request` on the store.
    pub fn serve<C: Call>(&self, request: C) -> C::Answer {
        let (sender, response) = mpsc::channel();
        request.serve(&self.service, Box::new(move |result| sender.send(result).unwrap()));
        response.try_recv().unwrap().unwrap()
    }
}

impl Link for LocalLink {
    async fn timestamp(&mut self) -> Result<u64, RpcError> {
        self.waits.push("timestamp".to_owned());
        Ok(self.oracle.next())
    }

    async fn region_end(&mut self, key: &[u8]) -> Result<Bytes, RpcError> {
        // A scan from the empty key sees the whole store as one region.
        Ok(if (1..b'z').contains(&key[0]) { encode_key(&[key[0] + 1]).into() } else { Bytes::new() })
    }

    async fn send<C: Call>(&mut self, key: &[u8], request: C) -> Result<C::Answer, RpcError> {
        self.send_all(vec![(Bytes::copy_from_slice(key), request)]).await.remove(0)
    }

    async fn send_all<C: Call>(&mut self, calls: Vec<(Bytes, C)>) -> Vec<Result<C::Answer, RpcError>> {
        assert!(calls.len() <= self.concurrency);
        self.waits.push(format!("{} {}", calls.len(), C::PATH.trim_start_matches("/tikvpb.Tikv/Kv")));
        let send = |(key, request): (Bytes, C)| {
            if let Some(position) = self.failing.iter().position(|first| *first == key[0]) {
                self.failing.remove(position);
            } else if C::PATH != self.failing_method {
                return Ok(self.serve(request));
            }
            Err(RpcError { may_have_effect: false, is_refused: false, why: "not the leader".to_owned() })
        };
        calls.into_iter().map(send).collect()
    }

    fn concurrency(&self) -> usize {
        self.concurrency
    }

    fn now_ms(&self) -> u64 {
        0
    }

    async fn rest(&mut self, attempts: u32) -> bool {
        self.waits.push("backoff".to_owned());
        attempts < 3
    }
}

/// Runs a future that never waits.
pub fn run<T>(future: impl Future<Output = T>) -> T {
    let Poll::Ready(output) = pin!(future).poll(&mut Context::from_waker(Waker::noop())) else {
        panic!("the store responds at once");
    };
    output
}
