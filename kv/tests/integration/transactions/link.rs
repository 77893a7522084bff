//! A client's link to a store that responds at once.

use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, mpsc};
use std::task::{Context, Poll, Waker};

use bytes::Bytes;
use kv::client::{Call, Link, Lost};
use kv::engine::MemEngine;
use kv::service::{KvService, TimestampOracle};
use kv::storage::StandaloneStorage;

/// A timestamp oracle that counts from 1. Its physical time stays 0, so no lock expires.
#[derive(Default)]
struct Counter(AtomicU64);

impl Counter {
    fn next(&self) -> u64 {
        self.0.fetch_add(1, Ordering::Relaxed) + 1
    }
}

impl TimestampOracle for Counter {
    fn timestamp(&self, done: Box<dyn FnOnce(Option<u64>) + Send>) {
        done(Some(self.next()));
    }
}

/// A link to an in-memory store. Clones reach the same store.
#[derive(Clone)]
pub struct LocalLink {
    service: KvService,
    oracle: Arc<Counter>,
}

impl LocalLink {
    /// Returns a link to a new, empty store.
    pub fn new() -> LocalLink {
        let (storage, oracle) =
            (StandaloneStorage::new(Arc::new(MemEngine::new())), Arc::new(Counter::default()));
        LocalLink { service: KvService::new(Arc::new(storage)).with_oracle(oracle.clone()), oracle }
    }

    /// Executes `request` on the store.
    pub fn serve<C: Call>(&self, request: C) -> C::Answer {
        let (sender, response) = mpsc::channel();
        request.serve(&self.service, Box::new(move |result| sender.send(result).unwrap()));
        response.try_recv().unwrap().unwrap()
    }
}

impl Link for LocalLink {
    async fn timestamp(&mut self) -> Result<u64, Lost> {
        Ok(self.oracle.next())
    }

    async fn region_end(&mut self, _: &[u8]) -> Result<Bytes, Lost> {
        Ok(Bytes::new())
    }

    async fn send<C: Call>(&mut self, _: &[u8], request: C) -> Result<C::Answer, Lost> {
        Ok(self.serve(request))
    }

    fn now_ms(&self) -> u64 {
        0
    }

    async fn rest(&mut self, attempts: u32) -> bool {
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
