//! Closed-loop writers that record every outcome. They never retry a write whose outcome is unknown.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use client::{Client, Options};
use tokio::task::JoinSet;

use crate::bench::Cluster;
use crate::load::value;

/// The outcomes of the writes that the writers have sent.
#[derive(Clone, Debug, Default)]
pub struct WriteOutcomes {
    /// The time of each acknowledgement of a write, relative to the start of the writers.
    pub ack_times: Vec<Duration>,
    /// The number of writes that ended with an error.
    pub failures: usize,
}

/// A set of running closed-loop writers.
pub struct Writers {
    started_at: Instant,
    stop: Arc<AtomicBool>,
    outcomes: Arc<Mutex<WriteOutcomes>>,
    writers: JoinSet<()>,
}

impl Writers {
    /// Starts `count` writers. Each writes new keys with values of `bytes` bytes.
    pub async fn start(cluster: &Cluster, count: usize, bytes: usize, options: Options) -> Result<Writers> {
        let mut clients = Vec::with_capacity(count);
        for _ in 0..count {
            clients.push(cluster.client(options).await?);
        }
        let (started_at, stop, outcomes) = (Instant::now(), Arc::default(), Arc::default());
        let mut running = Writers { started_at, stop, outcomes, writers: JoinSet::new() };
        for (number, client) in clients.into_iter().enumerate() {
            let (stop, outcomes) = (running.stop.clone(), running.outcomes.clone());
            running.writers.spawn(run_writer(client, number, bytes, started_at, stop, outcomes));
        }
        Ok(running)
    }

    /// Returns the time since this group of writing clients was started.
    pub fn now(&self) -> Duration {
        self.started_at.elapsed()
    }

    /// Stops the writers after their current writes, and returns all outcomes.
    pub async fn stop(self) -> WriteOutcomes {
        self.stop.store(true, Ordering::SeqCst);
        self.writers.join_all().await;
        std::mem::take(&mut *self.outcomes.lock().expect("writers do not panic"))
    }
}

async fn run_writer(
    mut client: Client,
    number: usize,
    bytes: usize,
    started_at: Instant,
    stop: Arc<AtomicBool>,
    outcomes: Arc<Mutex<WriteOutcomes>>,
) {
    for iteration in 0_u64.. {
        if stop.load(Ordering::SeqCst) {
            return;
        }
        let (key, seed) =
            (Bytes::from(format!("writer/{number:03}/{iteration:09}")), seed(number, iteration));
        let outcome = client.put("", &key, &value(seed, bytes)).await;
        let mut outcomes = outcomes.lock().expect("writers do not panic");
        match outcome {
            Ok(()) => outcomes.ack_times.push(started_at.elapsed()),
            Err(_) => outcomes.failures += 1,
        }
    }
}

fn seed(number: usize, iteration: u64) -> u64 {
    (number as u64 + 1) << 32 | iteration
}
