//! The store's counters and histograms, for Prometheus and for the status page. All are plain atomics.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kv::engine::CompactionReport;
use runtime::metrics::{Labels, Scrape};

/// A monotonically increasing counter.
#[derive(Debug, Default)]
pub struct Counter(AtomicU64);

impl Counter {
    /// Adds `n`.
    pub fn add(&self, n: u64) {
        self.0.fetch_add(n, Ordering::Relaxed);
    }

    /// Returns the current value.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::Relaxed)
    }
}

/// The upper bounds of a histogram's buckets, in microseconds. One more bucket has no bound.
const BUCKETS: [u64; 16] = [
    50, 100, 200, 400, 800, 1_600, 3_200, 6_400, 12_500, 25_000, 50_000, 100_000, 250_000, 500_000,
    1_000_000, 5_000_000,
];

/// A latency histogram.
#[derive(Debug, Default)]
pub struct Histogram {
    buckets: [Counter; BUCKETS.len() + 1],
    micros: Counter,
}

impl Histogram {
    /// Records one latency.
    pub fn observe(&self, duration: Duration) {
        let micros = duration.as_micros() as u64;
        self.buckets[BUCKETS.partition_point(|end| *end < micros)].add(1);
        self.micros.add(micros);
    }

    /// Returns the number of observations.
    pub fn count(&self) -> u64 {
        self.buckets.iter().map(Counter::get).sum()
    }

    /// Returns the upper bound of the bucket that contains the quantile `q`, or `None` without observations.
    pub fn quantile(&self, q: f64) -> Option<Duration> {
        let rank = (self.count() as f64 * q).ceil() as u64;
        let mut cumulative = 0;
        let upper_bounds = BUCKETS.iter().copied().chain([u64::MAX]);
        let quantile_bucket = self.buckets.iter().zip(upper_bounds).find(|(bucket, _)| {
            cumulative += bucket.get();
            cumulative >= rank
        });
        quantile_bucket.filter(|_| rank > 0).map(|(_, end)| Duration::from_micros(end))
    }

    fn add_to(&self, scrape: &mut Scrape, name: &str, help: &str, labels: Labels<'_>) {
        let bounds = BUCKETS.iter().map(|micros| *micros as f64 / 1e6).chain([f64::INFINITY]);
        let buckets: Vec<_> = bounds.zip(self.buckets.iter().map(Counter::get)).collect();
        scrape.histogram(name, help, labels, &buckets, self.micros.get() as f64 / 1e6);
    }
}

/// The metrics of one RPC method.
#[derive(Debug)]
pub struct Requests {
    /// Name of the RPC.
    pub name: &'static str,
    /// The latency of responses, including errors.
    pub took: Histogram,
    /// Responses with a region error, after which the client retries or contacts another store.
    pub region_errors: Counter,
    /// Requests that were rejected as invalid or too large.
    pub invalid: Counter,
    /// The number of responses with an error, not counting region errors and rejections of invalid or
    /// oversized requests.
    pub errors: Counter,
}

/// The disk latencies of one database.
#[derive(Debug, Default)]
pub struct DatabaseTimes {
    /// The latency of writing a batch.
    pub writes: Histogram,
    /// The latency of an fsync.
    pub syncs: Histogram,
}

/// The metrics of one database's compactions.
#[derive(Debug, Default)]
pub(crate) struct CompactionMetrics {
    steps: Counter,
    deleted_bytes: Counter,
    rewritten_bytes: Counter,
    garbage_bytes: AtomicU64,
    missing_bytes: AtomicU64,
}

impl CompactionMetrics {
    /// Adds the outcome of a compaction pass to the metrics. Returns how many bytes of free disk space the
    /// previous pass lacked, so that the caller can tell whether a shortage is new.
    pub(crate) fn record(&self, report: &CompactionReport) -> u64 {
        self.steps.add(report.steps);
        self.deleted_bytes.add(report.deleted_bytes);
        self.rewritten_bytes.add(report.rewritten_bytes);
        self.garbage_bytes.store(report.garbage_bytes, Ordering::Relaxed);
        self.missing_bytes.swap(report.missing_bytes, Ordering::Relaxed)
    }

    /// Adds the metrics to `scrape`, labelled with the name of the `database`.
    pub(crate) fn add_to(&self, scrape: &mut Scrape, database: &str) {
        let labels = &[("database", database)];
        for (name, help, counter) in [
            ("tinykv_compactions_total", "Key ranges that were compacted to free space.", &self.steps),
            (
                "tinykv_compaction_deleted_bytes_total",
                "Table files deleted by compactions.",
                &self.deleted_bytes,
            ),
            (
                "tinykv_compaction_rewritten_bytes_total",
                "Live data rewritten by compactions.",
                &self.rewritten_bytes,
            ),
        ] {
            scrape.counter(name, help, labels, counter.get() as f64);
        }
        for (name, help, gauge) in [
            (
                "tinykv_garbage_bytes",
                "Estimated deleted or overwritten data in table files.",
                &self.garbage_bytes,
            ),
            (
                "tinykv_compaction_missing_bytes",
                "Free space that a postponed compaction lacks.",
                &self.missing_bytes,
            ),
        ] {
            scrape.gauge(name, help, labels, gauge.load(Ordering::Relaxed) as f64);
        }
    }
}

/// The disk latencies of a store's two databases.
#[derive(Debug, Default)]
pub struct Databases {
    /// The latencies of raftdb, which holds the Raft logs. A client's write waits for its fsync.
    pub raft: Arc<DatabaseTimes>,
    /// The latencies of kvdb, to which committed entries are applied.
    pub kv: Arc<DatabaseTimes>,
}

/// The names of the RPC methods for which the store keeps request metrics.
const KINDS: [&str; 24] = [
    "RawGet",
    "RawPut",
    "RawDelete",
    "RawScan",
    "RawBatchGet",
    "RawBatchPut",
    "RawBatchDelete",
    "RawDeleteRange",
    "RawCompareAndSwap",
    "KvGet",
    "KvBatchGet",
    "KvScan",
    "KvPrewrite",
    "KvCommit",
    "KvBatchRollback",
    "KvCheckTxnStatus",
    "KvResolveLock",
    "KvScanLock",
    "KvTxnHeartBeat",
    "KvCleanup",
    "KvPessimisticLock",
    "KvPessimisticRollback",
    "KvDeleteRange",
    "RawBatchScan",
];

/// All counters and histograms of a store.
#[derive(Debug)]
pub struct Metrics {
    /// Requests, by kind.
    pub requests: [Requests; KINDS.len()],
    /// Raft messages handed to a connection.
    pub raft_sent: Counter,
    /// Raft messages that arrived.
    pub raft_received: Counter,
    /// Raft messages that were dropped because their store could not be reached, or was too slow.
    pub raft_dropped: Counter,
    /// Connections to other stores that broke or could not be opened.
    pub raft_breaks: Counter,
    /// Snapshots sent.
    pub snapshots_sent: Counter,
    /// Snapshots that could not be sent.
    pub snapshots_failed: Counter,
    /// Snapshots that were received completely.
    pub snapshots_received: Counter,
    /// Snapshot bytes sent.
    pub snapshot_bytes_sent: Counter,
    /// Snapshot bytes received.
    pub snapshot_bytes_received: Counter,
    /// The disk latencies of the databases.
    pub databases: Databases,
    /// The counters of transaction conflicts.
    pub txn: TxnCounters,
}

/// Counters of the locks and write conflicts that transactions have met.
#[derive(Debug, Default)]
pub struct TxnCounters {
    /// The number of times that a request found a key locked by a transaction other than its own.
    pub locked: Counter,
    /// Keys with a write conflict: another transaction committed them after this one started.
    pub conflicts: Counter,
    /// Transactions that were rolled back because their lock's TTL expired.
    pub expired: Counter,
    /// Successful `ResolveLock` requests.
    pub resolved: Counter,
}

impl Default for Metrics {
    fn default() -> Metrics {
        let requests = KINDS.map(|name| Requests {
            name,
            took: Histogram::default(),
            region_errors: Counter::default(),
            invalid: Counter::default(),
            errors: Counter::default(),
        });
        Metrics {
            requests,
            raft_sent: Counter::default(),
            raft_received: Counter::default(),
            raft_dropped: Counter::default(),
            raft_breaks: Counter::default(),
            snapshots_sent: Counter::default(),
            snapshots_failed: Counter::default(),
            snapshots_received: Counter::default(),
            snapshot_bytes_sent: Counter::default(),
            snapshot_bytes_received: Counter::default(),
            databases: Databases::default(),
            txn: TxnCounters::default(),
        }
    }
}

impl Metrics {
    /// Returns the metrics of the RPC method `name`. Panics if the method is unknown.
    pub fn of(&self, name: &str) -> &Requests {
        let found = self.requests.iter().find(|requests| requests.name == name);
        found.expect("every RPC method is in the list of metric labels")
    }

    /// Returns the counters and histograms in Prometheus' text format.
    pub fn text(&self) -> String {
        self.scrape().encode()
    }

    /// Reads the current value of every counter and histogram.
    pub(crate) fn scrape(&self) -> Scrape {
        let mut scrape = Scrape::default();
        for (name, help, counter) in [
            ("raft_messages_sent_total", "Raft messages queued for sending.", &self.raft_sent),
            ("raft_messages_received_total", "Raft messages received.", &self.raft_received),
            ("raft_messages_dropped_total", "Raft messages that this store dropped.", &self.raft_dropped),
            ("raft_connection_breaks_total", "Failed or broken Raft connections.", &self.raft_breaks),
            ("snapshots_sent_total", "Snapshots sent.", &self.snapshots_sent),
            ("snapshots_failed_total", "Snapshots that could not be sent.", &self.snapshots_failed),
            ("snapshots_received_total", "Snapshots received completely.", &self.snapshots_received),
            ("snapshot_sent_bytes_total", "Snapshot bytes sent.", &self.snapshot_bytes_sent),
            ("snapshot_received_bytes_total", "Snapshot bytes received.", &self.snapshot_bytes_received),
            ("txn_locked_total", "Keys found locked by another transaction.", &self.txn.locked),
            ("txn_conflicts_total", "Keys that had a write conflict.", &self.txn.conflicts),
            ("txn_expired_total", "Transactions rolled back because their TTL expired.", &self.txn.expired),
            ("txn_resolved_total", "Successful requests to resolve locks.", &self.txn.resolved),
        ] {
            scrape.counter(&format!("tinykv_{name}"), help, &[], counter.get() as f64);
        }
        for Requests { name: rpc, took, region_errors, invalid, errors } in &self.requests {
            for (kind, count) in [("region", region_errors), ("invalid", invalid), ("other", errors)] {
                let (help, labels) = ("Requests that returned an error.", [("rpc", *rpc), ("kind", kind)]);
                scrape.counter("tinykv_request_errors_total", help, &labels, count.get() as f64);
            }
            let help = "Time from a request to its response, including errors.";
            took.add_to(&mut scrape, "tinykv_request_seconds", help, &[("rpc", rpc)]);
        }
        for (database, times) in [("raft", &self.databases.raft), ("kv", &self.databases.kv)] {
            for (name, help, histogram) in [
                ("tinykv_database_write_seconds", "Time to write a batch to a database.", &times.writes),
                ("tinykv_database_sync_seconds", "Time to sync a database to disk.", &times.syncs),
            ] {
                histogram.add_to(&mut scrape, name, help, &[("database", database)]);
            }
        }
        scrape
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn histogram_quantile_is_the_upper_bound_of_its_bucket() {
        let histogram = Histogram::default();
        assert_eq!(histogram.quantile(0.5), None);
        for micros in [40, 90, 90, 90, 90, 90, 90, 90, 90, 7000] {
            histogram.observe(Duration::from_micros(micros));
        }
        assert_eq!(histogram.quantile(0.1), Some(Duration::from_micros(50)));
        assert_eq!(histogram.quantile(0.5), Some(Duration::from_micros(100)));
        assert_eq!(histogram.quantile(0.99), Some(Duration::from_micros(12_500)));
    }

    #[test]
    fn prometheus_text_reports_recorded_counters_and_histograms() {
        let metrics = Metrics::default();
        metrics.of("RawPut").took.observe(Duration::from_micros(300));
        metrics.of("RawPut").region_errors.add(2);
        metrics.raft_sent.add(5);
        metrics.databases.raft.syncs.observe(Duration::from_secs(6));
        metrics.databases.raft.syncs.observe(Duration::from_millis(2));
        let text = metrics.text();
        for line in [
            "tinykv_raft_messages_sent_total 5",
            "tinykv_request_errors_total{rpc=\"RawPut\",kind=\"region\"} 2",
            "tinykv_request_seconds_bucket{rpc=\"RawPut\",le=\"0.0002\"} 0",
            "tinykv_request_seconds_bucket{rpc=\"RawPut\",le=\"0.0004\"} 1",
            "tinykv_request_seconds_count{rpc=\"RawPut\"} 1",
            "tinykv_database_sync_seconds_bucket{database=\"raft\",le=\"0.0032\"} 1",
            "tinykv_database_sync_seconds_bucket{database=\"raft\",le=\"+Inf\"} 2",
            "tinykv_database_sync_seconds_sum{database=\"raft\"} 6.002",
        ] {
            assert!(text.lines().any(|found| found == line), "{line} is missing in\n{text}");
        }
    }
}
