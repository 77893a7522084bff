//! Reports the cost of a solution in machine-independent units, such as messages and writes.

use verdict::{Cost, Rate, TestKind};

use crate::grade::{Graded, Status};

/// The number of Raft ticks in one second of simulated time.
const TICKS_PER_SECOND: u64 = 100;
/// The line that follows the figures.
const YARDSTICK: &str = "to compare these costs with ours, see docs/src/reading-a-failure.md#costs";

/// Returns one line of text for each efficiency measure of the passed tests, such as messages per committed
/// entry.
pub fn costs(graded: &Graded) -> Vec<String> {
    let (mut total, mut with_commits) = (Cost::default(), Cost::default());
    for result in graded.tests.iter().filter(|result| result.status == Status::Passed) {
        total += &result.cost;
        if result.info.kind == TestKind::Simulation && result.cost.committed > 0 {
            with_commits += &result.cost;
        }
    }
    let idle_rate = Rate { spent: total.calm.spent * TICKS_PER_SECOND, ..total.calm };
    let lines = [
        cost_per_entry(&with_commits),
        format_rate(idle_rate)
            .map(|n| format!("an idle group exchanged {n} messages per follower and second")),
        format_rate(total.snapshots)
            .map(|n| format!("a follower that needed compacted entries was sent {n} snapshots on average")),
        format_rate(total.scanned)
            .map(|n| format!("a scan read {n} pairs from storage for each pair that it returned")),
    ];
    let mut lines = Vec::from_iter(lines.into_iter().flatten());
    lines.extend((!lines.is_empty()).then(|| YARDSTICK.to_owned()));
    lines
}

fn cost_per_entry(cost: &Cost) -> Option<String> {
    let counts = [
        (cost.messages, "messages"),
        (cost.copies, "copies sent to followers"),
        (cost.writes, "writes"),
        (cost.syncs, "syncs"),
    ];
    let describe = |(spent, unit_name)| {
        Some(format!("{} {unit_name}", format_rate(Rate { spent, units: cost.committed })?))
    };
    let parts: Vec<String> = counts.into_iter().filter_map(describe).collect();
    (!parts.is_empty())
        .then(|| format!("each committed entry cost {}, summed over all peers", parts.join(", ")))
}

/// Formats a measured ratio, such as snapshots sent per follower, with one decimal place. Returns `None` if
/// the ratio is below 0.1 or its denominator is 0.
fn format_rate(rate: Rate) -> Option<String> {
    let tenths = (rate.spent * 10).checked_div(rate.units).filter(|tenths| *tenths > 0)?;
    Some(format!("{}.{}", tenths / 10, tenths % 10))
}
