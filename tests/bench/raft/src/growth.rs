//! Measures how the cost per entry grows with the log's length, the cluster's size and a follower's lag.

use chart::{Bar, Chart};

use crate::cluster::{Cluster, Node};
use crate::measure::{Contender, ENTRY_BYTES, Job, cpu_seconds, median, sample, with};

/// The number of entries proposed per batch while measuring the cost by log length, cluster size and follower
/// lag.
const BATCH: usize = 64;

/// The number of measurements for each data point. Their median is reported.
const ROUNDS: usize = 5;

/// The log lengths, in entries, at which the cost of appending further entries is measured.
const LENGTHS: [u64; 5] = [0, 1_000, 10_000, 100_000, 300_000];

/// The cluster sizes, in nodes, at which the cost per entry is measured.
const SIZES: [u64; 3] = [3, 5, 7];

/// The follower lags that are measured, as numbers of missed entries.
const LAGS: [u64; 4] = [100, 1_000, 10_000, 100_000];

/// One panel of the benchmark's chart. It shows how each Raft library's time per log entry depends on one
/// parameter, such as the length of the log.
pub struct Panel {
    /// The panel's title.
    pub title: &'static str,
    /// The name of the varied parameter, such as `entries in the log`.
    pub axis: &'static str,
    /// The labels of this chart's measuring points, such as `1k` for a log of 1,000 entries. There is one
    /// label for each value of the parameter that the benchmark varies.
    pub names: Vec<String>,
    /// Each Raft library's nanoseconds per entry at each value of the varied parameter.
    pub lines: Vec<(Contender, Vec<f64>)>,
}

/// Measures how each Raft library's time per log entry grows with log length, cluster size and follower lag.
pub fn measure() -> Vec<Panel> {
    vec![
        panel("Cost per entry, by log length", "entries in the log", &LENGTHS, |contender, length| {
            with(contender, LogLength { length })
        }),
        panel("Cost per entry, by cluster size", "nodes", &SIZES, |contender, size| {
            1e9 / sample(contender, size, BATCH, 20_000).entries_per_second()
        }),
        panel("Catch-up cost per entry, by entries missed", "entries missed", &LAGS, |contender, lag| {
            with(contender, Lag { lag })
        }),
    ]
}

fn panel(
    title: &'static str,
    axis: &'static str,
    values: &[u64],
    cost: impl Fn(Contender, u64) -> f64,
) -> Panel {
    let mut lines: Vec<(Contender, Vec<f64>)> =
        Contender::ALL.map(|contender| (contender, Vec::new())).into();
    for &value in values {
        let mut samples = [const { Vec::new() }; 3];
        for _ in 0..ROUNDS {
            for (contender, samples) in Contender::ALL.into_iter().zip(&mut samples) {
                samples.push(cost(contender, value));
            }
        }
        for ((_, line), samples) in lines.iter_mut().zip(&samples) {
            line.push(median(samples, |&ns| ns));
        }
    }
    Panel { title, axis, names: values.iter().map(|&value| name(value)).collect(), lines }
}

fn name(value: u64) -> String {
    if value >= 1_000 { format!("{}k", value / 1_000) } else { value.to_string() }
}

/// Prints the numbers behind the chart's `panels` as text.
pub fn print(panels: &[Panel]) {
    for panel in panels {
        println!("Benchmark \"{}\": CPU time in nanoseconds, with batches of {BATCH} entries", panel.title);
        print!("  {:<22}", panel.axis);
        panel.names.iter().for_each(|name| print!("{name:>9}"));
        println!();
        for (contender, line) in &panel.lines {
            print!("  {:<22}", contender.name());
            line.iter().for_each(|ns| print!("{ns:>9.0}"));
            println!();
        }
        println!();
    }
}

/// Returns a bar chart of `panels`.
pub fn chart(panels: &[Panel]) -> Chart {
    let mut bars = Vec::new();
    for panel in panels {
        for (contender, line) in &panel.lines {
            bars.extend(panel.names.iter().zip(line).map(|(name, &value)| Bar {
                panel: panel.title.into(),
                group: name.clone(),
                series: contender.name().into(),
                value,
            }));
        }
    }
    Chart { title: "CPU time in nanoseconds (less is better)".into(), bars }
}

/// A benchmark that measures how the CPU time per newly appended entry depends on the length of the Raft log.
/// `length` is the number of entries that the log holds beforehand.
struct LogLength {
    length: u64,
}

impl Job for LogLength {
    type Output = f64;

    fn run<N: Node>(&self, tuning: N::Tuning) -> f64 {
        let command = [7; ENTRY_BYTES];
        let mut cluster = Cluster::<N>::new(3, tuning);
        for _ in 0..self.length.div_ceil(BATCH as u64) {
            cluster.commit(&command, BATCH);
        }
        let batches = 150;
        let start = cpu_seconds();
        for _ in 0..batches {
            cluster.commit(&command, BATCH);
        }
        (cpu_seconds() - start) * 1e9 / (batches * BATCH) as f64
    }
}

/// Measures the cost per entry for a lagging follower to catch up.
struct Lag {
    lag: u64,
}

impl Job for Lag {
    type Output = f64;

    fn run<N: Node>(&self, tuning: N::Tuning) -> f64 {
        let command = [7; ENTRY_BYTES];
        let mut cluster = Cluster::<N>::new(3, tuning);
        cluster.commit(&command, BATCH);
        cluster.cut_off(Some(3));
        let batches = self.lag.div_ceil(BATCH as u64);
        for _ in 0..batches {
            cluster.commit(&command, BATCH);
        }
        cluster.cut_off(None);
        let missed = batches * BATCH as u64;
        let start = cpu_seconds();
        cluster.catch_up(BATCH as u64 + missed);
        (cpu_seconds() - start) * 1e9 / missed as f64
    }
}
