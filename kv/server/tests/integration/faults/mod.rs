//! Crosses faults of one process with features of the cluster, on real processes. In every cell of that
//! table, the healthy majority serves, the health reports are true, no healthy process is blamed, and no
//! acknowledged write is lost.
//!
//! `CELLS=all` runs the whole table, as `make test-full` does. `CELLS=hung,frozen/backup` runs the cells whose
//! names contain one of these texts.

mod cluster;
mod fault;
mod feature;
mod writer;

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::thread;
use std::time::{Duration, Instant};

use crate::support::wait::TIMEOUT;
use cluster::{FAULTY, PREFIXES, SCHEDULER};
use fault::Fault;
use feature::Feature;
use writer::Writer;

/// The cells that run without `CELLS`. They need no privileges.
const DEFAULT_CELLS: &str =
    "hung/hibernation,frozen/backup,expired/hibernation,one-way/hibernation,hung-scheduler/move";
/// The time after a fault within which all regions must serve, and the health reports must show the fault.
/// The default cells share the machine with other tests, and get [`TIMEOUT`] instead.
const RECOVERY_MAX: Duration = Duration::from_secs(30);
/// The duration of a fault of the scheduler. It exceeds the time after which a silent store counts as down.
const SCHEDULER_OUTAGE: Duration = Duration::from_secs(15);
/// The number of cells that run at once. A cell mostly waits.
const CONCURRENT_CELLS: usize = 3;

/// The outcome of one cell.
enum Outcome {
    /// All regions served this long after the fault.
    Passed(Duration),
    Skipped,
    Failed(String),
}

#[test]
fn majority_serves_and_health_reports_are_accurate_under_each_fault() {
    let (selection, limit) = match std::env::var("CELLS") {
        Ok(selection) => (selection, RECOVERY_MAX),
        Err(_) => (DEFAULT_CELLS.to_owned(), TIMEOUT),
    };
    let line = |head: &str, cells: &[String]| {
        format!("{head:18}{}\n", cells.iter().map(|cell| format!("{cell:>14}")).collect::<String>())
    };
    let mut table = line("", &Feature::ALL.map(|feature| feature.name().to_owned()));
    let (mut outcomes, mut failures) = (run_cells(&selection, limit), Vec::new());
    let selected = outcomes.len();
    for fault in Fault::ALL {
        let row = Feature::ALL.map(|feature| {
            let name = cell_name(fault, feature);
            let Some(outcome) = outcomes.remove(&name) else { return "-".to_owned() };
            match outcome {
                Outcome::Passed(time) => format!("{:.1} s", time.as_secs_f64()),
                Outcome::Skipped => "skipped".to_owned(),
                Outcome::Failed(reason) => {
                    failures.push(format!("{name}: {reason}"));
                    "FAILED".to_owned()
                }
            }
        });
        table += &line(fault.name(), &row);
    }
    println!("\nThe time from the fault until every region served:\n{table}");
    assert!(selected > 0, "{selection:?} selects no cell: the names are FAULT/FEATURE, as in the table");
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

fn cell_name(fault: Fault, feature: Feature) -> String {
    format!("{}/{}", fault.name(), feature.name())
}

/// Runs the cells of `selection`, and returns their outcomes by name.
fn run_cells(selection: &str, limit: Duration) -> BTreeMap<String, Outcome> {
    let cells = Fault::ALL.into_iter().flat_map(|fault| Feature::ALL.map(|feature| (fault, feature)));
    let cells = Mutex::new(cells.filter(|&(fault, feature)| {
        let needs_scheduler = matches!(feature, Feature::Compaction | Feature::Rebuild);
        !(needs_scheduler && fault.victim() == SCHEDULER)
            && selection.split(',').any(|text| text == "all" || cell_name(fault, feature).contains(text))
    }));
    let run_worker = || {
        let outcomes = std::iter::from_fn(|| cells.lock().unwrap().next()).map(|(fault, feature)| {
            println!("running {}", cell_name(fault, feature));
            (cell_name(fault, feature), run_isolated(fault, feature, limit))
        });
        outcomes.collect::<Vec<_>>()
    };
    thread::scope(|scope| {
        let workers = [(); CONCURRENT_CELLS].map(|()| scope.spawn(run_worker));
        workers.into_iter().flat_map(|worker| worker.join().unwrap()).collect()
    })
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
        Err(reason) => {
            launcher::skip(reason);
            return Outcome::Skipped;
        }
    };
    // The time to recover is then measured to within a sixth of its limit.
    cluster.probe_timeout = limit / 6;
    cluster.start();
    // A write would wake the regions.
    let writer = (feature != Feature::Hibernation).then(|| Writer::start(&cluster));
    // A new client needs the scheduler.
    let mut old_client = (cluster.victim == SCHEDULER).then(|| writer::connect(&cluster, limit));
    feature.prepare(&mut cluster);

    fault.inject(&mut cluster);
    let injected = Instant::now();
    feature.start(&mut cluster);
    retry_until(injected + limit, "every region serves", || match &mut old_client {
        Some(put) => PREFIXES.into_iter().try_for_each(put),
        None => cluster.write_to_every_region(),
    });
    let recovery = injected.elapsed();
    let deadline = injected + limit + fault.detection_time();
    retry_until(deadline, "the health reports are true", || fault.check_health(&mut cluster));
    if let Some(put) = old_client {
        thread::sleep(SCHEDULER_OUTAGE.saturating_sub(injected.elapsed()));
        retry_until(Instant::now() + limit, "the health reports are still true", || {
            fault.check_health(&mut cluster)
        });
        PREFIXES.into_iter().try_for_each(put).unwrap();
        fault.repair(&mut cluster);
        feature.finish(&mut cluster);
    } else {
        feature.finish(&mut cluster);
        fault.repair(&mut cluster);
    }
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
fn retry_until(deadline: Instant, description: &str, attempt: impl FnMut() -> Result<(), String>) {
    let time_left = deadline.saturating_duration_since(Instant::now());
    let result = launcher::retry(time_left, Duration::from_millis(250), attempt);
    result.unwrap_or_else(|reason| panic!("timed out waiting until {description}: {reason}"));
    assert!(Instant::now() <= deadline, "{description} only {:?} after the deadline", deadline.elapsed());
}

/// No client wakes the followers here, and the leaders step down only when their keep-alive pings fail.
#[test]
fn scheduler_alone_triggers_elections_in_hibernating_regions() {
    let mut cluster = match Fault::OneWay.new_cluster() {
        Ok(cluster) => cluster,
        Err(reason) => return launcher::skip(reason),
    };
    cluster.start();
    Feature::Hibernation.prepare(&mut cluster);
    Fault::OneWay.inject(&mut cluster);
    let injected = Instant::now();
    retry_until(injected + TIMEOUT, "the healthy stores lead all regions", || {
        let status = cluster.status();
        let leaders: u64 = (0..2).filter_map(|index| status["stores"][index]["leads"].as_u64()).sum();
        if leaders == PREFIXES.len() as u64 { Ok(()) } else { Err(status.to_string()) }
    });
    println!("Without any client, a one-way fault moved all leaders in {:.1?}.", injected.elapsed());
}
