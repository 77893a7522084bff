//! Tests that a rolling upgrade under load loses no acknowledged write, and that every restarted store
//! catches up.
//!
//! `UPGRADE_FROM=dir` names the directory with the binaries of the last release; `make upgrades` sets it.
//! Without it, the cluster runs the current build both before and after, so the test is a rolling restart.

use std::collections::BTreeMap;
use std::io::Write;
use std::path::{Path, PathBuf};

use crate::site::{Site, until};
use crate::support::{http, program};

/// A store configuration that keeps Raft logs so short that a store that was down needs a snapshot.
const SHORT_LOGS: &str = "raft_log_gc_ticks = 5\nraft_log_gc_threshold = 5\nraft_log_gc_count_limit = 10\n";
/// The key prefix of each client. The prefixes are far apart, so that both sides of a split get writes.
const CLIENTS: [&str; 2] = ["a", "x"];

/// Starts the clients, which write keys with the `tinykv-ctl` in the folder `programs`. Each logs the keys of
/// its acknowledged writes.
fn start_load(site: &mut Site, programs: &Path) {
    let ctl = programs.join("tinykv-ctl");
    for prefix in CLIENTS {
        let put = format!("'{}' put $key $key 2>/dev/null", ctl.display());
        let script =
            format!("for ((n = 100000; ; n++)); do key={prefix}$n; {put} && echo $key; sleep 0.05; done");
        site.spawn(prefix, &script);
    }
}

/// Waits until each client has had 30 more writes acknowledged. The stores in this test keep fewer than 30
/// entries in their Raft logs. A store that is down during the wait therefore needs a snapshot to catch up.
fn expect_progress(site: &Site) {
    let count = |prefix| site.log(prefix).lines().count();
    for (prefix, before) in CLIENTS.map(|prefix| (prefix, count(prefix))) {
        until("writes are acknowledged", || match count(prefix) - before {
            30.. => Ok(()),
            new => Err(format!("{new} writes of client {prefix}")),
        });
    }
}

/// Fetches the Prometheus metrics of store `n`, and returns the value of `metric` for each set of labels.
fn samples(site: &Site, n: u16, metric: &str) -> Result<BTreeMap<String, u64>, String> {
    let text = http(site.address(20180 + n), "/metrics")?;
    let samples = text.lines().filter_map(|line| line.strip_prefix(metric)?.rsplit_once(' '));
    Ok(samples.map(|(labels, value)| (labels.to_owned(), value.parse().unwrap())).collect())
}

/// Stops store `n` gracefully, lets it miss some writes, and restarts it with the binaries in the folder
/// `programs`. Waits until it has applied everything that the other stores had applied by then.
fn restart(site: &mut Site, n: u16, programs: &Path) {
    site.stop(&format!("store{n}"));
    expect_progress(site);
    site.set_programs(programs);
    site.start_store(n);
    let others = (1..=3).filter(|other| *other != n);
    let goals: Vec<_> =
        others.flat_map(|other| samples(site, other, "tinykv_raft_applied").unwrap()).collect();
    assert!(!goals.is_empty());
    until(&format!("store {n} has caught up"), || {
        let applied = samples(site, n, "tinykv_raft_applied")?;
        let has_caught_up = goals.iter().all(|(region, goal)| applied.get(region) >= Some(goal));
        if has_caught_up { Ok(()) } else { Err(format!("it has applied {applied:?} of {goals:?}")) }
    });
}

#[test]
fn a_cluster_is_upgraded_one_process_at_a_time() {
    let new = program("tinykv-server").with_file_name("");
    let old = std::env::var_os("UPGRADE_FROM").map_or_else(|| new.clone(), PathBuf::from);
    let mut site = Site::new();
    let mut config = std::fs::File::options().append(true).open(site.path("store.toml")).unwrap();
    config.write_all(SHORT_LOGS.as_bytes()).unwrap();
    site.set_programs(&old);
    site.start_scheduler("--replicas 3");
    (1..=3).for_each(|n| site.spawn_store(n));
    site.ctl("put a a");
    site.ctl("region split --raw m");
    start_load(&mut site, &old);
    expect_progress(&site);

    // Store 1 gets its snapshot from an old leader, and the old store 3 gets one from an upgraded leader.
    for (n, programs) in [(1, &new), (2, &new), (3, &old)] {
        restart(&mut site, n, programs);
        let snapshots = samples(&site, n, "tinykv_snapshots_received_total").unwrap();
        assert!(
            snapshots[""] > 0,
            "store {n} has caught up without a snapshot, so snapshots were not tested"
        );
    }
    restart(&mut site, 3, &new);
    site.stop("scheduler");
    site.start_scheduler("--replicas 3");
    site.ctl("config balance-leader off");
    site.ctl("region split --raw a100100");
    expect_progress(&site);

    CLIENTS.into_iter().for_each(|prefix| site.kill(prefix));
    let acknowledged = CLIENTS.map(|prefix| site.log(prefix)).concat();
    // Reads go to the leader, so each store leads all regions in turn.
    for store in site.json("stores").unwrap() {
        for region in site.json("region list").unwrap() {
            site.ctl(&format!("region transfer {} {}", region["region"], store["store"]));
        }
        let found =
            CLIENTS.map(|prefix| site.ctl(&format!("scan {prefix} {prefix}z --limit 10240"))).concat();
        let lost: Vec<_> =
            acknowledged.lines().filter(|key| !found.contains(&format!("{key}\t{key}\n"))).collect();
        assert!(lost.is_empty(), "store {} has lost {lost:?}", store["store"]);
    }
    println!("all {} acknowledged writes are on all three stores", acknowledged.lines().count());
}
