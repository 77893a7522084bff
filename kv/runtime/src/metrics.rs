//! Builds a `/metrics` response with the `prometheus` crate, and reports the metrics of the process.
//!
//! The servers count in plain atomics. They copy the current values into a [`Scrape`] only when `/metrics` is
//! fetched. Serving a client's read or write therefore never touches a Prometheus registry or label.

use std::fs;
use std::sync::OnceLock;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use prometheus::TextEncoder;
use prometheus::proto::{Bucket, Counter, Gauge, Histogram, LabelPair, Metric, MetricFamily, MetricType};
use rustix::time::{ClockId, clock_gettime};

use crate::descriptors;

pub use prometheus::TEXT_FORMAT as CONTENT_TYPE;

/// The names and values of a sample's labels.
pub type Labels<'a> = &'a [(&'a str, &'a str)];

/// The Prometheus samples of one response to `/metrics`. Samples with the same name form one metric, and
/// differ in their labels.
#[derive(Default)]
pub struct Scrape(Vec<MetricFamily>);

impl Scrape {
    /// Adds a sample of a counter.
    pub fn counter(&mut self, name: &str, help: &str, labels: Labels<'_>, value: f64) {
        let mut counter = Counter::default();
        counter.set_value(value);
        self.add(MetricType::COUNTER, name, help, labels).set_counter(counter);
    }

    /// Adds a sample of a gauge.
    pub fn gauge(&mut self, name: &str, help: &str, labels: Labels<'_>, value: f64) {
        let mut gauge = Gauge::default();
        gauge.set_value(value);
        self.add(MetricType::GAUGE, name, help, labels).set_gauge(gauge);
    }

    /// Adds a histogram whose observations add up to `sum`. Each bucket is an upper bound and a count, which
    /// is not cumulative. The bounds ascend, and the last one is infinite.
    pub fn histogram(
        &mut self,
        name: &str,
        help: &str,
        labels: Labels<'_>,
        buckets: &[(f64, u64)],
        sum: f64,
    ) {
        let (mut histogram, mut finite, mut total) = (Histogram::default(), Vec::new(), 0);
        for &(bound, count) in buckets {
            total += count;
            let mut bucket = Bucket::default();
            bucket.set_upper_bound(bound);
            bucket.set_cumulative_count(total);
            // The encoder derives the `+Inf` bucket from the total count.
            finite.extend(bound.is_finite().then_some(bucket));
        }
        histogram.set_bucket(finite);
        histogram.set_sample_count(total);
        histogram.set_sample_sum(sum);
        self.add(MetricType::HISTOGRAM, name, help, labels).set_histogram(histogram);
    }

    /// Adds the version and the resource usage of this process. Values that the system lacks are left out.
    pub fn process(&mut self, uptime: Duration) {
        let version = [("version", env!("CARGO_PKG_VERSION"))];
        self.gauge("tinykv_build_info", "Always 1. The label is the program's version.", &version, 1.0);
        let cpu = clock_gettime(ClockId::ProcessCPUTime);
        let cpu = cpu.tv_sec as f64 + cpu.tv_nsec as f64 / 1e9;
        self.counter("process_cpu_seconds_total", "User and system CPU time, in seconds.", &[], cpu);
        // Alerts count every change of the start time as a restart, so it is computed only once.
        static START_TIME: OnceLock<Duration> = OnceLock::new();
        let unix_time = || SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let started = START_TIME.get_or_init(|| unix_time().saturating_sub(uptime));
        let open = fs::read_dir("/proc/self/fd").ok().map(|files| files.count() as f64);
        for (name, help, value) in [
            ("process_start_time_seconds", "Start time, in seconds since 1970.", Some(started.as_secs_f64())),
            ("process_resident_memory_bytes", "Resident memory, in bytes. Only on Linux.", resident_bytes()),
            ("process_open_fds", "Open file descriptors. Only on Linux.", open),
            ("process_max_fds", "Limit on open file descriptors.", Some(descriptors::limit() as f64)),
        ] {
            value.into_iter().for_each(|value| self.gauge(name, help, &[], value));
        }
    }

    /// Encodes the samples in Prometheus' text format.
    pub fn encode(&self) -> String {
        TextEncoder::new().encode_to_string(&self.0).expect("every metric has a name and a sample")
    }

    fn add(&mut self, kind: MetricType, name: &str, help: &str, labels: Labels<'_>) -> &mut Metric {
        let index = self.0.iter().rposition(|family| family.name() == name).unwrap_or_else(|| {
            let mut family = MetricFamily::default();
            family.set_name(name.to_owned());
            family.set_help(help.to_owned());
            family.set_field_type(kind);
            self.0.push(family);
            self.0.len() - 1
        });
        let labels = labels.iter().map(|&(name, value)| {
            let mut pair = LabelPair::default();
            pair.set_name(name.to_owned());
            pair.set_value(value.to_owned());
            pair
        });
        self.0[index].mut_metric().push_mut(Metric::from_label(labels.collect()))
    }
}

/// Reads the resident set size, which Linux reports in KiB.
fn resident_bytes() -> Option<f64> {
    let status = fs::read_to_string("/proc/self/status").ok()?;
    let size = status.lines().find_map(|line| line.strip_prefix("VmRSS:"))?;
    size.split_whitespace().next()?.parse::<f64>().ok().map(|kibibytes| 1024.0 * kibibytes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_start_time_is_the_same_in_every_scrape() {
        let start_time = |uptime: u64| {
            let mut scrape = Scrape::default();
            scrape.process(Duration::from_secs(uptime));
            scrape.encode().lines().find(|line| line.starts_with("process_start_time")).unwrap().to_owned()
        };
        assert_eq!(start_time(5), start_time(7));
    }

    #[test]
    fn a_process_reports_its_resources() {
        let mut scrape = Scrape::default();
        scrape.process(Duration::from_secs(5));
        let text = scrape.encode();
        let value = |name: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
            line.and_then(|value| value.parse::<f64>().ok()).unwrap_or_else(|| panic!("no {name} in\n{text}"))
        };
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64();
        assert!((now - 3600.0..now).contains(&value("process_start_time_seconds")));
        assert!(value("process_cpu_seconds_total") > 0.0);
        assert!(value("process_max_fds") > 0.0);
        if cfg!(target_os = "linux") {
            assert!(value("process_resident_memory_bytes") > 1e5);
            assert!(value("process_open_fds") > 2.0);
        }
    }
}
