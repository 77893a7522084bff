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
        let (began, stop, account) = (Instant::now(), Arc::default(), Arc::default());
        let mut running = Writers { started_at: began, stop, outcomes: account, writers: JoinSet::new() };
        for (number, client) in clients.into_iter().enumerate() {
            let (stop, account) = (running.stop.clone(), running.outcomes.clone());
            running.writers.spawn(run_writer(client, number, bytes, began, stop, account));
        }
        Ok(running)
    }

    /// Returns the time since this group of writing clients was started.
    pub fn now(&self) -> Duration {
        self.started_at.elapsed()
    }

    /// Returns the number of writes that were acknowledged so far, and the number that ended with an error.
    pub fn counts(&self) -> (usize, usize) {
        let account = self.outcomes.lock().expect("writers do not panic");
        (
            account.ack_times.len(),
            account.unknown_errors.len() + account.rejected_errors.len() + account.failed_errors.len(),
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
    began: Instant,
    stop: Arc<AtomicBool>,
    account: Arc<Mutex<WriteOutcomes>>,
) {
    for turn in 0_u64.. {
        if stop.load(Ordering::SeqCst) {
            return;
        }
        let (key, seed) = (Bytes::from(format!("writer/{number:03}/{turn:09}")), seed(number, turn));
        let outcome = client.put("", &key, &value(seed, bytes)).await;
        let mut account = account.lock().expect("writers do not panic");
        match outcome {
            Ok(()) => {
                account.ack_times.push(began.elapsed());
                account.last_acknowledged.insert(number, (key, seed));
            }
            Err(Error::Unknown(why)) => account.unknown_errors.push(why),
            Err(Error::Refused(why)) => account.rejected_errors.push(why),
            Err(error @ Error::Timeout { .. }) => account.failed_errors.push(error.to_string()),
        }
    }
}

fn seed(number: usize, turn: u64) -> u64 {
    (number as u64 + 1) << 32 | turn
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
        let same: String = reason.chars().map(|c| if c.is_ascii_digit() { '#' } else { c }).collect();
        *counts.entry(same).or_default() += 1;
    }
    let (same, count) = counts.into_iter().max_by_key(|(_, count)| *count)?;
    let is_same =
        |reason: &&String| reason.chars().map(|c| if c.is_ascii_digit() { '#' } else { c }).eq(same.chars());
    Some((reasons.iter().find(is_same)?.clone(), count))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reasons_that_differ_in_figures_are_one() {
        let reasons =
            ["store 1 is busy", "no leader", "store 22 is busy", "store 3 is busy"].map(str::to_owned);
        assert_eq!(most_frequent(&reasons), Some(("store 1 is busy".to_owned(), 2)));
        assert_eq!(most_frequent(&[]), None);
    }
}
