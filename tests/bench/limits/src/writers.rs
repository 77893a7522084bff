//! Closed-loop writers that record every outcome. They never retry a write whose outcome is unknown.

use std::collections::BTreeMap;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Result;
use bytes::Bytes;
use client::{Client, Error, Options};
use tokio::task::JoinSet;

use crate::bench::Cluster;
use crate::load::value;

/// The record of the writes that a scenario's writing clients have sent: which were acknowledged, rejected or
/// failed, and which have an unknown outcome.
#[derive(Clone, Debug, Default)]
pub struct WriteOutcomes {
    /// The time of each acknowledgement of a write, relative to the start of the writers.
    pub ack_times: Vec<Duration>,
    /// The last acknowledged write of each writing client, indexed by the client's number. It consists of the
    /// key and the seed from which the value was generated.
    pub last_acknowledged: BTreeMap<usize, (Bytes, u64)>,
    /// The errors of writes whose outcome is unknown.
    pub unknown_errors: Vec<String>,
    /// The errors of writes that were rejected and had no effect.
    pub rejected_errors: Vec<String>,
    /// The last errors of writes that failed on every attempt and had no effect.
    pub failed_errors: Vec<String>,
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
        let options = Options { repeat_unknown: false, ..options };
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

    /// Returns the number of writes that were acknowledged so far, and the number that ended with an error.
    pub fn counts(&self) -> (usize, usize) {
        let outcomes = self.outcomes.lock().expect("writers do not panic");
        (
            outcomes.ack_times.len(),
            outcomes.unknown_errors.len() + outcomes.rejected_errors.len() + outcomes.failed_errors.len(),
        )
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
            Ok(()) => {
                outcomes.ack_times.push(started_at.elapsed());
                outcomes.last_acknowledged.insert(number, (key, seed));
            }
            Err(Error::Unknown(reason)) => outcomes.unknown_errors.push(reason),
            Err(Error::Refused(reason)) => outcomes.rejected_errors.push(reason),
            Err(error @ Error::Timeout { .. }) => outcomes.failed_errors.push(error.to_string()),
        }
    }
}

fn seed(number: usize, iteration: u64) -> u64 {
    (number as u64 + 1) << 32 | iteration
}

impl WriteOutcomes {
    /// Checks that no writer's last acknowledged write was lost, by reading each such key through `client`.
    /// `bytes` is the size of the written values. Returns a comma-separated list of the keys whose value is
    /// missing or wrong. The string is empty if nothing was lost.
    pub async fn find_lost_writes(&self, client: &mut Client, bytes: usize) -> Result<String> {
        let mut lost = Vec::new();
        for (number, (key, seed)) in &self.last_acknowledged {
            if client.get("", key).await? != Some(value(*seed, bytes)) {
                lost.push(format!("writer {number}: {}", key.escape_ascii()));
            }
        }
        Ok(lost.join(", "))
    }
}

/// Returns the most frequent of `reasons`, and its count. Reasons that differ only in numbers count as equal.
pub fn most_frequent(reasons: &[String]) -> Option<(String, usize)> {
    let mut counts: BTreeMap<String, usize> = BTreeMap::new();
    for reason in reasons {
        let pattern: String = reason.chars().map(|c| if c.is_ascii_digit() { '#' } else { c }).collect();
        *counts.entry(pattern).or_default() += 1;
    }
    let (pattern, count) = counts.into_iter().max_by_key(|(_, count)| *count)?;
    let matches_pattern = |reason: &&String| {
        reason.chars().map(|c| if c.is_ascii_digit() { '#' } else { c }).eq(pattern.chars())
    };
    Some((reasons.iter().find(matches_pattern)?.clone(), count))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn errors_that_differ_only_in_numbers_are_grouped() {
        let reasons =
            ["store 1 is busy", "no leader", "store 22 is busy", "store 3 is busy"].map(str::to_owned);
        assert_eq!(most_frequent(&reasons), Some(("store 1 is busy".to_owned(), 2)));
        assert_eq!(most_frequent(&[]), None);
    }
}
