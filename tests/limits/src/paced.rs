//! Clients that send by the clock. A request counts from the moment it was due, so that a store that stops for a second
//! spoils all requests of that second, as it does in life, and not only the one that was under way.

use std::sync::Arc;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use anyhow::Result;
use client::{Client, Options};
use tokio::task::JoinSet;

use crate::bench::Cluster;
use crate::figures::{milliseconds, quantile};
use crate::load::{key, value};

/// What such clients do.
#[derive(Clone, Copy)]
pub struct Pace {
    /// How many of them there are.
    pub clients: u64,
    /// Each sends so often.
    pub every: Duration,
    /// Write, or read.
    pub is_put: bool,
    /// Where their keys are.
    pub prefix: &'static str,
    /// How many keys.
    pub keys: u64,
    /// Length of a value.
    pub value_bytes: usize,
}

/// Small requests that tell how others fare.
pub const PROBES: [Pace; 2] = [probe(true), probe(false)];
/// Where the keys of [`PROBES`] are, …
pub const PROBE_PREFIX: &str = "probe/";
/// … and how many.
pub const PROBE_KEYS: u64 = 1000;

/// What was due when the clients were stopped is sent for so long.
const FINISH: Duration = Duration::from_secs(30);

const fn probe(is_put: bool) -> Pace {
    Pace {
        clients: 1,
        every: Duration::from_millis(10),
        is_put,
        prefix: PROBE_PREFIX,
        keys: PROBE_KEYS,
        value_bytes: 64,
    }
}

/// One request.
#[derive(Clone, Copy, Debug)]
pub struct Sample {
    /// When it was due, counted from the beginning.
    pub due: Duration,
    /// From then to its answer.
    pub took: Duration,
    /// Whether it was answered with success.
    pub is_ok: bool,
    /// Bytes of its value.
    pub bytes: usize,
}

/// Running clients.
pub struct Paced {
    began: Instant,
    stop_micros: Arc<AtomicU64>,
    samples: Arc<Mutex<Vec<Sample>>>,
    clients: JoinSet<()>,
}

impl Paced {
    /// Starts them.
    pub async fn start(cluster: &Cluster, paces: &[Pace]) -> Result<Paced> {
        let mut clients = Vec::new();
        for pace in paces {
            for number in 0..pace.clients {
                clients.push((cluster.client(Options::default()).await?, *pace, number));
            }
        }
        let began = Instant::now();
        let (stop_micros, samples) = (Arc::new(AtomicU64::new(u64::MAX)), Arc::default());
        let mut paced = Paced { began, stop_micros, samples, clients: JoinSet::new() };
        for (client, pace, number) in clients {
            let (stop_micros, samples) = (paced.stop_micros.clone(), paced.samples.clone());
            paced.clients.spawn(work(client, pace, number, began, stop_micros, samples));
        }
        Ok(paced)
    }

    /// Time since the beginning.
    pub fn now(&self) -> Duration {
        self.began.elapsed()
    }

    /// Ends them: what was due by now is still sent for half a minute, and has failed after that. Returns all requests.
    pub async fn stop(self) -> Samples {
        self.stop_micros.store(self.now().as_micros() as u64, Ordering::SeqCst);
        self.clients.join_all().await;
        let samples = std::mem::take(&mut *self.samples.lock().expect("clients do not panic"));
        Samples(samples)
    }
}

async fn work(
    mut client: Client,
    pace: Pace,
    number: u64,
    began: Instant,
    stop_micros: Arc<AtomicU64>,
    samples: Arc<Mutex<Vec<Sample>>>,
) {
    for turn in 0_u64.. {
        let due = pace.every * turn as u32;
        if let Some(wait) = due.checked_sub(began.elapsed()) {
            tokio::time::sleep(wait).await;
        }
        let stop = Duration::from_micros(stop_micros.load(Ordering::SeqCst));
        if due >= stop {
            return;
        }
        let is_too_late = began.elapsed().saturating_sub(stop) > FINISH;
        // A prime step visits all keys, and no two neighbours in a row.
        let key = key(pace.prefix, (turn * pace.clients + number).wrapping_mul(7919) % pace.keys);
        let is_ok = if is_too_late {
            false
        } else if pace.is_put {
            client.put("", &key, &value(turn, pace.value_bytes)).await.is_ok()
        } else {
            client.get("", &key).await.is_ok()
        };
        let bytes = if pace.is_put { pace.value_bytes } else { 0 };
        let sample = Sample { due, took: began.elapsed() - due, is_ok, bytes };
        samples.lock().expect("clients do not panic").push(sample);
    }
}

/// Requests of such clients.
pub struct Samples(Vec<Sample>);

impl Samples {
    /// Those that were due in this time.
    pub fn between(&self, from: Duration, to: Duration) -> Samples {
        Samples(self.0.iter().copied().filter(|sample| (from..to).contains(&sample.due)).collect())
    }

    /// How many there are.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// How many failed.
    pub fn failed(&self) -> usize {
        self.0.iter().filter(|sample| !sample.is_ok).count()
    }

    /// Under this stay 99 of 100, in milliseconds; failures took as long as they took.
    pub fn p99_ms(&self) -> f64 {
        milliseconds(quantile(self.0.iter().map(|sample| sample.took).collect(), 0.99))
    }

    /// Bytes that were written.
    pub fn written(&self) -> u64 {
        self.0.iter().filter(|sample| sample.is_ok).map(|sample| sample.bytes as u64).sum()
    }
}
