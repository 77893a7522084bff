//! Tests the check that compares the data of a region's replicas, on real processes. A leader with corrupt
//! data must halt, and an administrator must be able to bring halted replicas back.

use kv::engine::{Cf, Engine, FjallEngine, WriteBatch};
use kv::raftstore::operation::halt::set_corruption_mark;

use crate::support::processes::Processes;
use crate::support::site::{Site, until};
use crate::support::{assert_contains, http};

const FREQUENT_CHECKS: &str =
    "consistency_check_ticks = 10\nconsistency_check_bytes_per_second = 100_000_000\npeer_down_ticks = 30";
const HALTED: &str = "is halted, because its data failed a consistency check";

/// Starts a cluster with one test key, and waits until all three stores have applied the write of that key.
/// `raftstore` is the text of the `[raftstore]` section of their configuration.
async fn start(raftstore: &str) -> Processes {
    let processes = Processes::start(raftstore).await;
    let applied = |index: usize| processes.cluster.stores()[index].applied_index_sum().unwrap_or(0);
    let committed =
        processes.cluster.stores().iter().filter_map(|store| store.metric_sum("tinykv_raft_commit").ok());
    let committed = committed.max().unwrap();
    processes.until("all stores have the data", |_| (0..3).all(|index| applied(index) >= committed));
    processes
}

/// Kills a store and opens its kvdb.
fn open_kvdb(processes: &mut Processes, store_id: usize) -> FjallEngine {
    processes.kill(store_id);
    FjallEngine::open(processes.cluster.stores()[store_id - 1].path.join("kv"), &Cf::ALL).unwrap()
}

/// Adds a key that no other replica has. Replaying the log does not remove it.
fn corrupt(kvdb: &FjallEngine) {
    let mut batch = WriteBatch::new();
    batch.put(Cf::Default, "stray", "wrong");
    kvdb.write(batch).unwrap();
    kvdb.sync().unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_corrupt_leader_halts_and_is_replaced() {
    let mut processes = start(&format!("{FREQUENT_CHECKS}\nhibernate_ticks = 3")).await;
    let region = processes.region_id;
    // While store 3 is down, the check has no majority, and the corrupt store can be made the leader. Store 3
    // goes first, because a check that it answered during store 1's absence would outvote store 1 later.
    processes.kill(3);
    corrupt(&open_kvdb(&mut processes, 1));
    processes.restart(1);
    processes.ctl("put other 1").unwrap();
    processes.ctl(&format!("region transfer {region} 1")).unwrap();
    processes.until("the tie is reported", |processes| {
        (1..=2).any(|id| processes.log(id).contains("no majority"))
    });
    assert!((1..=3).all(|id| !processes.log(id).contains(HALTED)));

    processes.restart(3);
    processes.until("store 1 halts", |processes| processes.log(1).contains(HALTED));
    processes.kill(1);
    assert!(processes.ctl("inspect store1").unwrap().contains("halted"), "the mark was reported too early");
    processes.restart(1);
    assert!(processes.ctl("get stray").unwrap_err().contains("there is no key"));
    processes.ctl("put other 2").unwrap();

    processes.ctl(&format!("region remove-peer {region} 1")).unwrap();
    processes.ctl(&format!("region add-peer {region} 1")).unwrap();
    processes.ctl(&format!("region transfer {region} 1")).unwrap();
    assert!(processes.ctl("get stray").unwrap_err().contains("there is no key"));
    assert_eq!(processes.ctl("get key").unwrap(), "right\n");
    assert!((2..=3).all(|id| !processes.log(id).contains(HALTED)));
}

/// Tests recovery from a consistency check that blamed the wrong replicas, as older versions could.
///
/// The leader's data is corrupt, but the two healthy followers are recorded as corrupt, so they take no part
/// in Raft. The command `tinykv-ctl unhalt` must put both back into service. A later check must then stop the
/// corrupt replica.
#[tokio::test(flavor = "multi_thread")]
async fn wrongly_marked_replicas_are_brought_back_and_outvote_the_corrupt_one() {
    let mut processes = start(FREQUENT_CHECKS).await;
    let region = processes.region_id;
    assert!(processes.ctl(&format!("unhalt store2 {region}")).unwrap_err().contains("in use"));
    for id in [2, 3] {
        set_corruption_mark(&open_kvdb(&mut processes, id), region, true).unwrap();
    }
    corrupt(&open_kvdb(&mut processes, 1));
    assert!(processes.ctl(&format!("unhalt store1 {region}")).unwrap_err().contains("no halted replica"));
    for id in [2, 3] {
        processes.ctl(&format!("unhalt store{id} {region}")).unwrap();
        processes.restart(id);
    }
    assert_eq!(processes.ctl("get key").unwrap(), "right\n");
    processes.restart(1);
    processes.until("store 1 halts", |processes| processes.log(1).contains(HALTED));
    assert!(processes.ctl("get stray").unwrap_err().contains("there is no key"));
    assert!((2..=3).all(|id| !processes.log(id).contains(HALTED)));
}

/// Starts three stores, and gives each the value of `values` for one key, without Raft. Returns the region's
/// id too.
fn start_with_values(values: [&'static str; 3]) -> (Site, u64) {
    let mut site = Site::start(3, "--manual");
    (1..=3).for_each(|n| site.expect_log(&format!("store{n}"), "store listens on"));
    site.ctl("put key right");
    (1..=3).for_each(|n| site.stop(&format!("store{n}")));
    site.run(&format!("cp store.toml rare-checks.toml; echo '{FREQUENT_CHECKS}' >>store.toml")).unwrap();
    for (n, value) in (1..).zip(values) {
        let (kvdb, mut batch) = (site.path(&format!("data/store{n}/kv")), WriteBatch::new());
        batch.put(Cf::Default, "stray", value);
        FjallEngine::open(kvdb, &Cf::ALL).unwrap().write(batch).unwrap();
        site.spawn_store(n);
    }
    let region_id = until("the region is listed", || site.json("region list"))[0]["region"].as_u64().unwrap();
    (site, region_id)
}

/// Waits until `status` fails with `problem`, and checks that the scheduler's metrics have the line `metric`.
fn expect_problem(site: &Site, problem: &str, metric: &str) {
    until(problem, || match site.run("tinykv-ctl status") {
        Err(status) if status.contains(problem) => Ok(()),
        Ok(status) | Err(status) => Err(status),
    });
    let metrics = http(site.address(2379).parse().unwrap(), "/metrics");
    assert_contains(&tokio::runtime::Runtime::new().unwrap().block_on(metrics).1, &[metric]);
}

#[test]
fn replicas_that_all_differ_are_reported_until_they_are_replaced() {
    let (mut site, region) = start_with_values(["a", "b", "c"]);
    let (problem, metric) = (format!("replicas of region {region} disagree"), "regions_inconsistent 1");
    expect_problem(&site, &problem, metric);
    // No periodic check finds the mismatch again, after every process has restarted.
    site.run("mv rare-checks.toml store.toml").unwrap();
    for n in 1..=3 {
        site.stop(&format!("store{n}"));
        site.start_store(n);
    }
    site.stop("scheduler");
    site.start_scheduler("--manual");
    expect_problem(&site, &problem, metric);
    site.ctl(&format!("region transfer {region} 1"));
    for store in [2, 3] {
        site.ctl(&format!("region remove-peer {region} {store}"));
        site.ctl(&format!("region add-peer {region} {store}"));
    }
    site.ctl("status");
}

#[test]
fn a_halted_replica_is_reported_with_the_command_that_replaces_it() {
    let (mut site, region) = start_with_values(["a", "a", "b"]);
    let command = format!("region remove-peer {region} 3");
    expect_problem(&site, &command, "peers_halted 1");
    ["store3", "scheduler"].into_iter().for_each(|name| site.kill(name));
    site.start_scheduler("");
    site.start_store(3);
    expect_problem(&site, "store 3 halted", "peers_halted 1");
    site.ctl(&command);
    site.ctl("status");
}
