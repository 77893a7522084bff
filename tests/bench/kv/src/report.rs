//! Computes the medians of the benchmark's measurements, and prints them as a table and as ratios of TinyKV's
//! throughput to etcd's.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use clap::ValueEnum;

use crate::load::{Case, Operation, Sample};

/// Threads that use less CPU time per operation than this, in microseconds, are not printed.
const PRINTED_MICROS_MIN: f64 = 0.1;

/// The databases and configurations whose performance this benchmark compares.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum System {
    /// TinyKV with three stores and default settings. A majority confirms each read.
    Ours,
    /// TinyKV with three stores and `read_mode = "lease"`, so that leaders serve reads alone. The raw put
    /// benchmark is skipped, because it reads nothing.
    OursLease,
    /// Three members of etcd.
    Etcd,
}

impl System {
    /// Returns the system's name in the table of results.
    pub fn name(self) -> &'static str {
        match self {
            System::Ours => "ours",
            System::OursLease => "ours-lease",
            System::Etcd => "etcd",
        }
    }

    /// Returns whether `operation` is measured on this system.
    pub fn runs(self, operation: Operation) -> bool {
        self != System::OursLease || operation != Operation::Put
    }
}

/// The results of all turns of the benchmark. A turn runs the benchmark cases on a newly started cluster.
#[derive(Default)]
pub struct Report {
    /// The measurements of each benchmark case on each system, one sample for each repetition of the
    /// benchmark.
    pub samples: BTreeMap<(Case, System), Vec<Sample>>,
    /// The disk's raw rate of fsyncs per second, measured before each cluster is started.
    pub disk: Vec<f64>,
}

impl Report {
    /// Prints the table of results and, if both TinyKV and etcd ran, the ratios of their throughputs.
    pub fn print(&self) {
        let (lowest, highest) = extremes(self.disk.iter().copied());
        println!(
            "raw disk: {:.0} fdatasync/s (median; {lowest:.0} to {highest:.0})",
            median(self.disk.clone())
        );
        println!();
        println!(
            "{:12} {:10} {:>9} {:>9} {:>9} {:>9} {:>9} {:>9} {:>9}",
            "case", "system", "ops/s", "p50 ms", "p99 ms", "cpu us/op", "bytes/op", "syncs/op", "aborts %"
        );
        for ((case, system), samples) in &self.samples {
            let column = |value: &dyn Fn(&Sample) -> f64| median(samples.iter().map(value).collect());
            let syncs = samples
                .iter()
                .map(|sample| Some(sample.per_op(sample.flushes? as f64)))
                .collect::<Option<Vec<_>>>();
            println!(
                "{:12} {:10} {:9.0} {:9.2} {:9.2} {:9.1} {:9.0} {:>9} {:9.2}",
                case.to_string(),
                system.name(),
                column(&Sample::ops_per_second),
                column(&|sample| sample.latency_ms(0.5)),
                column(&|sample| sample.latency_ms(0.99)),
                column(&|sample| sample.per_op(sample.cpu_time.as_secs_f64() * 1e6)),
                column(&|sample| sample.per_op(sample.written_bytes as f64)),
                syncs.map_or("-".into(), |syncs| format!("{:.3}", median(syncs))),
                column(&|sample| sample.per_op(sample.aborted as f64 * 100.0)),
            );
        }
        println!();
        for (system, label) in [(System::Ours, "ratio"), (System::OursLease, "ratio-lease")] {
            for (case, ratio) in self.ratios(system) {
                println!("{label} {case} {ratio:.2}");
            }
        }
        for (case, _) in self.ratios(System::Ours) {
            let rates = |system| self.samples[&(case, system)].iter().map(Sample::ops_per_second);
            let ratios = rates(System::Ours).zip(rates(System::Etcd)).map(|(tinykv, etcd)| tinykv / etcd);
            let (lowest, highest) = extremes(ratios);
            println!("spread {case} {lowest:.2} to {highest:.2}");
        }
    }

    /// Prints the CPU time per operation of each server thread in the last repetition of the benchmark. Each
    /// server has a column, the busiest first.
    pub fn print_threads(&self) {
        println!("{:12} {:10} {:16} {:>9}", "case", "system", "thread", "cpu us/op");
        for ((case, system), samples) in &self.samples {
            let Some(sample) = samples.last() else { continue };
            let mut servers: Vec<_> = sample.thread_times.iter().collect();
            servers.sort_by_key(|threads| Reverse(threads.values().sum::<Duration>()));
            let names: BTreeSet<_> = servers.iter().flat_map(|threads| threads.keys()).collect();
            for name in names {
                let time =
                    |threads: &&BTreeMap<String, Duration>| threads.get(name).copied().unwrap_or_default();
                let times: Vec<_> =
                    servers.iter().map(|threads| sample.per_op(time(threads).as_secs_f64() * 1e6)).collect();
                if times.iter().any(|micros| *micros >= PRINTED_MICROS_MIN) {
                    let columns: String = times.iter().map(|micros| format!(" {micros:9.1}")).collect();
                    println!("{:12} {:10} {name:16}{columns}", case.to_string(), system.name());
                }
            }
        }
        println!();
    }

    /// Returns the ratio of the throughput of `tinykv` to etcd's, for each case that both ran.
    fn ratios(&self, tinykv: System) -> Vec<(Case, f64)> {
        let rate = |case, system| {
            let samples = self.samples.get(&(case, system))?;
            Some(median(samples.iter().map(Sample::ops_per_second).collect()))
        };
        let cases = self.samples.keys().filter(|(_, system)| *system == tinykv).map(|(case, _)| *case);
        cases.filter_map(|case| Some((case, rate(case, tinykv)? / rate(case, System::Etcd)?))).collect()
    }
}

/// Returns the lowest and the highest of some positive `values`.
fn extremes(values: impl Iterator<Item = f64>) -> (f64, f64) {
    values.fold((f64::INFINITY, 0.0), |(lowest, highest), value| (lowest.min(value), highest.max(value)))
}

/// Returns the median. For an even count, that is the mean of the two middle values.
pub fn median(mut values: Vec<f64>) -> f64 {
    values.sort_unstable_by(f64::total_cmp);
    let middle = values.len() / 2;
    match values.len() {
        0 => f64::NAN,
        length if length % 2 == 1 => values[middle],
        _ => f64::midpoint(values[middle - 1], values[middle]),
    }
}
