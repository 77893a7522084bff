//! Open-loop clients, which send at a fixed rate. Latency counts from the time at which a request was due, so
//! a stall of one second affects all requests of that second, not only the one in flight.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use client::{Client, Options};
use tokio::task::JoinSet;

use crate::bench::Cluster;
use crate::figures::{milliseconds, quantile};
use crate::load::{key, value};
use crate::table::Rows;

/// The workload of a group of open-loop clients.
#[derive(Clone, Copy)]
pub struct Pace {
    /// The number of clients.
    pub clients: u64,
    /// The interval between one client's requests.
    pub interval: Duration,
    /// Whether the clients write instead of read.
    pub is_put: bool,
    /// The prefix of the clients' keys.
    pub prefix: &'static str,
    /// The number of distinct keys.
    pub key_count: u64,
    /// The length of a value, in bytes.
    pub value_bytes: usize,
}

/// Two light workloads, one of small puts and one of small gets, whose latency shows how a scenario affects
/// other clients.
pub const PROBES: [Pace; 2] = [probe(true), probe(false)];
/// The key prefix of [`PROBES`], the background clients that measure latency during a scenario.
pub const PROBE_PREFIX: &str = "probe/";
/// The number of keys used by [`PROBES`], the background clients that measure latency during a scenario.
pub const PROBE_KEYS: u64 = 1000;

/// How long the fixed-rate clients may keep sending overdue requests after they are told to stop.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(30);

const fn probe(is_put: bool) -> Pace {
    Pace {
        clients: 1,
        interval: Duration::from_millis(10),
        is_put,
        prefix: PROBE_PREFIX,
        key_count: PROBE_KEYS,
        value_bytes: 64,
    }
}

/// The measurement of one request.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    /// The time at which the request was scheduled to be sent, counted from the start of the clients. Each
    /// client schedules its requests at a fixed rate.
    pub scheduled_at: Duration,
    /// The request's latency, measured from its scheduled send time (`due`) until the response.
    pub latency: Duration,
    /// Whether the request succeeded.
    pub is_ok: bool,
    /// The size of the request's value, in bytes.
    pub bytes: usize,
}

/// A set of running open-loop clients, which send requests at a fixed rate.
pub struct OpenLoopClients {
    started_at: Instant,
    stop_micros: Arc<AtomicU64>,
    clients: JoinSet<Vec<Sample>>,
}

impl OpenLoopClients {
    /// Starts a group of fixed-rate clients for each of the workloads `paces`.
    pub async fn start(cluster: &Cluster, paces: &[Pace]) -> Result<OpenLoopClients> {
        let mut clients = Vec::new();
        for pace in paces {
            for number in 0..pace.clients {
                clients.push((cluster.client(Options::default()).await?, *pace, number));
            }
        }
        let (started_at, stop_micros) = (Instant::now(), Arc::new(AtomicU64::new(u64::MAX)));
        let start =
            |(client, pace, number)| run_client(client, pace, number, started_at, stop_micros.clone());
        let clients = clients.into_iter().map(start).collect();
        Ok(OpenLoopClients { started_at, stop_micros, clients })
    }

    /// Returns the time since the clients started.
    pub fn now(&self) -> Duration {
        self.started_at.elapsed()
    }

    /// Stops the clients, and returns all samples. Requests that are already due get 30 more seconds, then
    /// fail.
    pub async fn stop(self) -> Samples {
        self.stop_micros.store(self.now().as_micros() as u64, Ordering::SeqCst);
        Samples(self.clients.join_all().await.concat())
    }
}

async fn run_client(
    mut client: Client,
    pace: Pace,
    number: u64,
    started_at: Instant,
    stop_micros: Arc<AtomicU64>,
) -> Vec<Sample> {
    let mut samples = Vec::new();
    for iteration in 0_u64.. {
        let due = pace.interval * iteration as u32;
        if let Some(wait) = due.checked_sub(started_at.elapsed()) {
            tokio::time::sleep(wait).await;
        }
        let stop = Duration::from_micros(stop_micros.load(Ordering::SeqCst));
        if due >= stop {
            break;
        }
        let is_too_late = started_at.elapsed().saturating_sub(stop) > DRAIN_TIMEOUT;
        // A prime step visits all keys, and no two neighbours in a row.
        let key = key(pace.prefix, (iteration * pace.clients + number).wrapping_mul(7919) % pace.key_count);
        let is_ok = if is_too_late {
            false
        } else if pace.is_put {
            client.put("", &key, &value(iteration, pace.value_bytes)).await.is_ok()
        } else {
            client.get("", &key).await.is_ok()
        };
        let bytes = if pace.is_put { pace.value_bytes } else { 0 };
        samples.push(Sample { scheduled_at: due, latency: started_at.elapsed() - due, is_ok, bytes });
    }
    samples
}

/// The samples of all requests of open-loop clients.
pub struct Samples(Vec<Sample>);

impl Samples {
    /// Returns the measurements of the requests that were scheduled to be sent at or after `from` and before
    /// `to`.
    pub fn between(&self, from: Duration, to: Duration) -> Samples {
        Samples(self.0.iter().copied().filter(|sample| (from..to).contains(&sample.scheduled_at)).collect())
    }

    /// Records a check of `requirement`, which holds if no request failed. `description` names the
    /// requests in the measurement.
    pub fn check_none_failed(&self, rows: &mut Rows, requirement: &str, description: &str) {
        let failed = self.0.iter().filter(|sample| !sample.is_ok).count();
        rows.check(requirement, format!("{failed} of {} {description} failed", self.0.len()), failed == 0);
    }

    /// Returns the 99th percentile of the latency in milliseconds, including failed requests.
    pub fn p99_ms(&self) -> f64 {
        milliseconds(quantile(self.0.iter().map(|sample| sample.latency).collect(), 0.99))
    }

    /// Returns how many bytes of values the clients have written. Failed requests do not count.
    pub fn bytes_written(&self) -> u64 {
        self.0.iter().filter(|sample| sample.is_ok).map(|sample| sample.bytes as u64).sum()
    }
}
