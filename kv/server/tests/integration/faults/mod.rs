//! Crosses faults of one store with features of the cluster, on real processes. In every cell of that table,
//! the healthy majority serves, the health reports are true, and no acknowledged write is lost.
//!
//! `CELLS=all` runs the whole table, as `make faults` does. `CELLS=hung,frozen/backup` runs the cells whose
//! names contain one of these texts.

mod cluster;
mod fault;
mod feature;
mod writer;

use std::thread;
use std::time::{Duration, Instant};

use crate::support::wait::TIMEOUT;
use cluster::FAULTY;
use fault::Fault;
use feature::Feature;
use writer::Writer;

/// The cells that run without `CELLS`. They need no privileges.
const DEFAULT_CELLS: &str = "hung/hibernation,frozen/backup,expired/hibernation";
/// The time after a fault within which all regions must serve, and the health reports must show the fault.
/// The default cells share the machine with other tests, and get [`TIMEOUT`] instead.
const RECOVERY_MAX: Duration = Duration::from_secs(30);

/// The outcome of one cell.
enum Outcome {
    /// All regions served this long after the fault.
    Passed(Duration),
    Skipped,
    Failed(String),
}

#[test]
fn the_majority_serves_and_health_is_true_under_each_fault() {
    let (selection, limit) = match std::env::var("CELLS") {
        Ok(selection) => (selection, RECOVERY_MAX),
        Err(_) => (DEFAULT_CELLS.to_owned(), TIMEOUT),
    };
    let line = |head: &str, cells: &[String]| {
        format!("{head:14}{}\n", cells.iter().map(|cell| format!("{cell:>14}")).collect::<String>())
    };
    let mut table = line("", &Feature::ALL.map(|feature| feature.name().to_owned()));
    let (mut selected, mut failures) = (0, Vec::new());
    for fault in Fault::ALL {
        let row = Feature::ALL.map(|feature| {
            let name = format!("{}/{}", fault.name(), feature.name());
            if !selection.split(',').any(|text| text == "all" || name.contains(text)) {
                return "-".to_owned();
            }
            selected += 1;
            println!("running {name}");
            match run_isolated(fault, feature, limit) {
                Outcome::Passed(time) => format!("{:.1} s", time.as_secs_f64()),
                Outcome::Skipped => "skipped".to_owned(),
                Outcome::Failed(why) => {
                    failures.push(format!("{name}: {why}"));
                    "FAILED".to_owned()
                }
            }
        });
        table += &line(fault.name(), &row);
    }
    println!("\nThe time from the fault until every region served a new client:\n{table}");
    assert!(selected > 0, "{selection:?} selects no cell: the names are FAULT/FEATURE, as in the table");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

/// Runs a cell on a thread of its own, so that a failure does not end the table.
fn run_isolated(fault: Fault, feature: Feature, limit: Duration) -> Outcome {
    thread::spawn(move || run(fault, feature, limit)).join().unwrap_or_else(|panic| {
        Outcome::Failed(panic.downcast_ref::<String>().cloned().unwrap_or_else(|| "see above".to_owned()))
    })
}

fn run(fault: Fault, feature: Feature, limit: Duration) -> Outcome {
    let mut cluster = match fault.new_cluster() {
        Ok(cluster) => cluster,
        Err(why) => {
            launcher::skip(why);
            return Outcome::Skipped;
        }
    };
    cluster.start();
    // A write would wake the regions.
    let writer = (feature != Feature::Hibernation).then(|| Writer::start(&cluster));
    feature.prepare(&mut cluster);

    fault.inject(&mut cluster);
    let injected = Instant::now();
    feature.start(&mut cluster);
    within(injected + limit, "every region serves", || cluster.write_to_every_region());
    let recovery = injected.elapsed();
    within(injected + limit, "the health reports are true", || fault.check_health(&mut cluster));
    feature.finish(&mut cluster);

    fault.repair(&mut cluster);
    cluster.wait_until_healthy();
    cluster.acknowledged.extend(writer.map(Writer::stop).unwrap_or_default());
    // Only a leader serves reads, so each replica in question must lead once.
    for store_id in [1, FAULTY].into_iter().chain(cluster.new_store_id) {
        cluster.transfer_leaders_to(store_id);
        cluster.check_acknowledged();
    }
    Outcome::Passed(recovery)
}

/// Calls `attempt` until it succeeds, which must be before `deadline`.
fn within(deadline: Instant, what: &str, attempt: impl FnMut() -> Result<(), String>) {
    let left = deadline.saturating_duration_since(Instant::now());
    let result = launcher::retry(left, Duration::from_millis(250), attempt);
    result.unwrap_or_else(|why| panic!("timed out waiting until {what}: {why}"));
    assert!(Instant::now() <= deadline, "{what} only {:?} after the deadline", deadline.elapsed());
}
