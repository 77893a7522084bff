//! Turns the benchmark's results into a bar chart of the throughput, with one panel for each operation.

use chart::{Bar, Chart};
use clap::ValueEnum;

use crate::load::Sample;
use crate::report::{Report, median};

/// Returns a chart with one bar for each operation, number of clients and system in `report`.
pub fn throughput(report: &Report) -> Chart {
    let bars = report.samples.iter().map(|((case, system), samples)| Bar {
        panel: case.operation.to_possible_value().map(|name| name.get_name().into()).unwrap_or_default(),
        group: if case.clients == 1 { "1 client".into() } else { format!("{} clients", case.clients) },
        // The table's name for TinyKV would mean nothing in a chart that is shown on its own.
        series: system.name().replace("ours", "TinyKV"),
        value: median(samples.iter().map(Sample::ops_per_second).collect()),
    });
    Chart { title: "Operations per second (more is better)".into(), bars: bars.collect() }
}
