//! Tests the recovery runbooks: causes the failure that each one covers, then runs its commands exactly as
//! written.

use client::pd::Pd;
use launcher::Etcd;
use rustix::process::Signal;

use crate::support::http;
use crate::support::site::{Site, until};

/// Starts a cluster of three stores, with 26 keys in three regions.
fn start_filled_cluster() -> Site {
    let site = Site::start(3, "");
    site.put_letters("1");
    site.ctl("region split --raw h q");
    site
}

/// Returns a new id and a new timestamp.
fn allocate(site: &Site) -> (u64, u64) {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let attempt = || async {
        let mut pd = Pd::connect(site.address(2379)).await?;
        client::pd::Result::Ok((pd.alloc_id().await?, pd.timestamp().await?))
    };
    until("the scheduler allocates", || runtime.block_on(attempt()).map_err(|error| error.to_string()))
}

/// Checks that a recovered cluster works: its next id and timestamp are greater than `before`, a split at
/// `split_key` succeeds, and all keys are present. Returns a new id and a new timestamp.
fn expect_continuation(site: &Site, before: (u64, u64), split_key: &str) -> (u64, u64) {
    let after = allocate(site);
    assert!(after.0 > before.0 && after.1 > before.1, "{after:?} follows {before:?}");
    site.ctl(&format!("region split --raw {split_key}"));
    site.expect_letters("1");
    allocate(site)
}

/// Waits until `tinykv-ctl status` finds the cluster unavailable because of `problem`. Checks that the
/// scheduler's page shows the same problem, and that its metrics have the line `metric`.
fn expect_problem(site: &Site, problem: &str, metric: &str) {
    until(problem, || {
        let status = site.run("tinykv-ctl status").unwrap_or_else(|output| output);
        if status.contains("cluster: unavailable") && status.contains(problem) { Ok(()) } else { Err(status) }
    });
    let runtime = tokio::runtime::Runtime::new().unwrap();
    for (path, expected) in [("/", problem), ("/metrics", metric)] {
        let (_, text) = runtime.block_on(http(site.address(2379).parse().unwrap(), path));
        assert!(text.contains(expected), "{text}");
    }
}

/// Returns the cluster's id, from the directory of store 1, which must be stopped.
fn cluster_id(site: &Site) -> String {
    let inspected = site.ctl("inspect data/store1");
    inspected.split("cluster ").nth(1).unwrap().chars().take_while(char::is_ascii_digit).collect()
}

/// Waits until store 3 has no replicas, and the scheduler no longer lists it.
fn expect_store_3_replaced(site: &Site) {
    site.expect_replicas(3, &[3]);
    until("store 3 is gone", || {
        let stores = site.json("stores")?;
        if stores.iter().any(|store| store["store"] == 3) { Err(format!("{stores:?}")) } else { Ok(()) }
    });
}

#[test]
fn a_lost_store_is_replaced() {
    let mut site = start_filled_cluster();
    site.kill("store3");
    site.run("rm -r data/store3").unwrap();
    site.follow("recover-store.md", "Replace the store");
    expect_store_3_replaced(&site);
    site.expect_letters("1");
}

#[test]
fn a_store_with_a_new_disk_rejoins_at_its_old_address() {
    let mut site = start_filled_cluster();
    site.kill("store3");
    site.run("rm -r data/store3").unwrap();
    site.follow("recover-store.md", "Replace the disk");
    site.put_letters("2");
    expect_store_3_replaced(&site);
    // The new store is needed for a majority now.
    site.kill("store1");
    site.expect_letters("2");
}

#[test]
fn a_lost_scheduler_is_rebuilt() {
    let mut site = start_filled_cluster();
    site.ctl("config balance-leader off");
    site.sync_scheduler_state_to_store();
    site.ctl("region split --raw c");
    let before = allocate(&site);
    site.kill("scheduler");
    site.run("rm -r data/scheduler").unwrap();
    // A service manager restarts the scheduler, which creates a new cluster.
    site.start_scheduler("");
    site.expect_log("store1", "--rebuild");
    expect_problem(&site, "rejects the stores [1, 2, 3]", "tinykv_scheduler_foreign_stores 3");
    site.kill("scheduler");
    site.follow("recover-scheduler.md", "Rebuild into a directory");
    let before = expect_continuation(&site, before, "l");

    // Everything is down, and the stores wait for a scheduler.
    site.kill_scripts();
    (1..=3).for_each(|n| site.kill(&format!("store{n}")));
    site.run("rm -r data/scheduler").unwrap();
    let cluster_id = cluster_id(&site);
    // A starting store exits when it finds the scheduler of another cluster, which still shows the store.
    site.start_scheduler("");
    site.spawn_store(1);
    site.expect_failure("store1", "--rebuild");
    expect_problem(&site, &format!("--rebuild {cluster_id}"), "tinykv_scheduler_foreign_stores 1");
    site.kill("scheduler");
    site.run("rm store2.log").unwrap();
    (1..=3).for_each(|n| site.spawn_store(n));
    site.expect_log("store2", &format!("of cluster {cluster_id}"));
    site.start_scheduler(&format!("--rebuild {cluster_id}"));
    expect_continuation(&site, before, "t");
    assert_eq!(site.json("config balance-leader").unwrap()[0]["value"], 0);
}

#[test]
fn a_scheduler_and_a_store_that_both_started_empty_are_recovered() {
    let mut site = start_filled_cluster();
    ["store3", "scheduler"].into_iter().for_each(|name| site.kill(name));
    site.run("rm -r data/scheduler data/store3").unwrap();
    for _ in 0..2 {
        site.start_scheduler("");
        site.spawn_store(3);
        site.expect_stores(1);
        expect_problem(&site, "rejects the stores [1, 2]", "tinykv_scheduler_foreign_stores 2");
        expect_problem(&site, "move their directories away", "tinykv_scheduler_foreign_stores 2");
        ["store3", "scheduler"].into_iter().for_each(|name| site.kill(name));
        site.follow("recover-scheduler.md", "A store has lost its disk too");
    }
    site.start_scheduler("--rebuild 127.0.0.1:20161");
    expect_problem(&site, "tinykv-ctl confirm-missing 3`", "tinykv_scheduler_rebuilding 1");
    site.follow("recover-scheduler.md", "Stores that are missing");
    site.follow("recover-store.md", "Replace the disk");
    expect_store_3_replaced(&site);
    site.expect_letters("1");
}

#[test]
fn scheduler_state_migrates_to_etcd_and_back() {
    if !Etcd::is_installed_or_skip() {
        return;
    }
    let mut site = start_filled_cluster();
    let etcd = Etcd::start(&site.path("")).unwrap();
    site.set_address(2479, etcd.url.trim_start_matches("http://"));
    let before = allocate(&site);
    site.kill("scheduler");
    site.follow("recover-scheduler.md", "Rebuild into etcd");
    let before = expect_continuation(&site, before, "l");
    site.kill_scripts();
    site.follow("recover-scheduler.md", "Rebuild into a directory");
    expect_continuation(&site, before, "t");
}

#[test]
fn lost_majority_is_recovered_and_its_stores_cannot_rejoin() {
    let mut site = start_filled_cluster();
    // Store 1 is needed for these writes, so it has them all.
    site.kill("store3");
    site.put_letters("2");
    assert!(site.run("tinykv-ctl recover --lost 2,3 --yes").unwrap_err().contains("store 2 is not lost"));
    site.kill("store2");
    assert!(site.run("tinykv-ctl recover --lost 2 --yes").unwrap_err().contains("stores [3] do not respond"));
    assert!(site.run("tinykv-ctl recover --lost 2,3,77 --yes").unwrap_err().contains("no store 77"));
    assert!(site.run("tinykv-ctl recover --lost 2,3").unwrap_err().contains("nothing has changed"));
    assert_eq!(site.json("stores").unwrap().len(), 3);
    site.run("mv data/store2 lost2; rm -r data/store3").unwrap();

    let output = site.follow("recover-majority.md", "Recover");
    assert!(
        output.contains("3 regions have no quorum") && output.contains("continues from store 1"),
        "{output}"
    );
    site.expect_letters("2");
    site.put_letters("3");
    site.expect_replicas(3, &[2, 3]);
    site.spawn(
        "lost2",
        "tinykv-server --addr 127.0.0.1:20165 --status-addr= --scheduler 127.0.0.1:2379 --path lost2",
    );
    site.expect_failure("lost2", "store 2 was removed from the cluster");
    site.kill("store1");
    site.expect_letters("3");
}

#[test]
fn recovery_plan_shows_the_survivors_staleness_and_user_keys() {
    for is_stale in [false, true] {
        let mut site = Site::start(3, "--manual");
        site.ctl("region split --txn m");
        for region in site.json("region list").unwrap() {
            site.ctl(&format!("region transfer {} 1", region["region"]));
        }
        if is_stale {
            site.kill("store1");
            site.ctl("region split --txn t");
        }
        ["store2", "store3"].into_iter().for_each(|name| site.kill(name));
        if is_stale {
            site.start_store(1);
        }
        let plan = site.ctl("recover --lost 2,3 --dry-run");
        assert!(plan.contains("[\"\", txn \"m\")"), "{plan}");
        assert_eq!(plan.contains("STALE: it lacks the writes of up to"), is_stale, "{plan}");
        assert_eq!(plan.contains("No acknowledged write is lost"), !is_stale, "{plan}");
    }
}

#[test]
fn a_rebuild_continues_without_a_store_that_is_confirmed_missing() {
    let mut site = start_filled_cluster();
    site.kill("store3");
    site.kill("scheduler");
    site.run("rm -r data/scheduler").unwrap();
    site.start_scheduler("--rebuild 127.0.0.1:20161");
    expect_problem(&site, "tinykv-ctl confirm-missing 3`", "tinykv_scheduler_rebuilding 1");
    assert!(site.run("tinykv-ctl confirm-missing").unwrap_err().contains("waits for the stores [3]"));
    assert!(site.run("tinykv-ctl confirm-missing 33").unwrap_err().contains("no store 33"));
    assert!(site.ctl("recover --lost 3 --dry-run").contains("no write is lost"));
    site.follow("recover-scheduler.md", "Stores that are missing");
    site.put_letters("2");
    site.start_store(3);
    site.kill("store1");
    site.expect_letters("2");
}

/// The stores 2 and 3 are lost together with the scheduler, and hold higher revisions and epochs than the
/// survivor. During a later rebuild, they report first, and form a majority of their own list of stores.
#[test]
fn lost_stores_cannot_rejoin_during_a_scheduler_rebuild() {
    let mut site = Site::start(3, "");
    site.put_letters("1");
    site.kill("store1");
    let rebuild = format!("--rebuild {}", cluster_id(&site));
    (1..=20).for_each(|moves| _ = site.ctl(&format!("config moves-max {moves}")));
    site.ctl("region split --raw h q");
    site.sync_scheduler_state_to_store();
    ["store2", "store3", "scheduler"].into_iter().for_each(|name| site.kill(name));
    site.run("rm -r data/scheduler").unwrap();
    site.spawn_store(1);
    site.start_scheduler(&rebuild);
    site.ctl("recover --lost 2,3 --yes");
    (4..=5).for_each(|n| site.start_store(n));
    site.expect_replicas(3, &[2, 3]);
    site.put_letters("2");

    site.kill("scheduler");
    site.run("rm -r data/scheduler").unwrap();
    let current_stores = ["store1", "store4", "store5"];
    current_stores.into_iter().for_each(|name| site.signal(name, Signal::STOP));
    (2..=3).for_each(|n| site.spawn_store(n));
    site.start_scheduler(&rebuild);
    for restarts in [false, true] {
        if restarts {
            site.kill("scheduler");
            site.start_scheduler("");
        }
        until("the lost stores have reported", || {
            site.json("stores").ok().filter(|stores| stores.len() == 3).ok_or_else(String::new)
        });
        let read = site.run("tinykv-ctl --timeout 5 get a");
        assert!(read.is_err(), "{read:?}");
        expect_problem(&site, "waits for the stores [1]", "tinykv_scheduler_rebuilding 1");
    }
    current_stores.into_iter().for_each(|name| site.signal(name, Signal::CONT));
    for name in ["store2", "store3"] {
        assert!(!site.wait_for_exit(name).0.success());
    }
    site.expect_letters("2");
    site.put_letters("3");
    assert_ne!(site.json("config moves-max").unwrap()[0]["value"], 20);
}

#[test]
fn the_most_advanced_survivor_wins_and_a_frozen_store_is_fenced() {
    let mut site = Site::start(5, "--manual");
    site.put_letters("1");
    site.kill("store1");
    site.kill("store5");
    site.ctl("region split --raw m");
    site.put_letters("2");
    site.signal("store3", Signal::STOP);
    site.kill("store4");
    site.start_store(1);
    site.run("tinykv-ctl recover --lost 3,4,5 --yes").unwrap();
    site.expect_letters("2");
    site.signal("store3", Signal::CONT);
    site.expect_failure("store3", "was declared lost");
    site.put_letters("3");
    site.expect_letters("3");
}

/// Tests a forced recovery from a replica that has missed splits. Store 1 is down while its region splits
/// into three, and the middle region moves to store 4. After stores 2 and 3 are lost, the middle range must
/// come from store 4, and the other keys from store 1.
#[test]
fn a_stale_survivor_keeps_only_the_keys_that_no_newer_region_has() {
    let mut site = Site::start(3, "--manual");
    site.start_store(4);
    let fourth = site.json("stores").unwrap()[3]["store"].clone();
    site.put_letters("1");
    // Store 1 is needed for this write, so it has all earlier ones.
    site.kill("store3");
    site.ctl("put a 1");
    site.start_store(3);
    site.kill("store1");
    site.ctl("region split --raw h q");
    let middle = site.json("region show h").unwrap()[0]["region"].clone();
    site.ctl(&format!("region remove-peer {middle} 1"));
    site.ctl(&format!("region add-peer {middle} {fourth} --learner"));
    site.ctl(&format!("region add-peer {middle} {fourth}"));
    site.ctl(&format!("region remove-peer {middle} 3"));
    site.put_letters("2");
    site.kill("store2");
    site.kill("store3");
    site.start_store(1);
    site.run("tinykv-ctl recover --lost 2,3 --yes").unwrap();
    let value = |key| if ('h'..'q').contains(&key) { 2 } else { 1 };
    assert_eq!(
        site.ctl("scan"),
        ('a'..='z').map(|key| format!("{key}\t{}\n", value(key))).collect::<String>()
    );
    site.put_letters("3");
}

#[test]
fn a_range_without_any_replica_starts_empty_while_the_scheduler_is_lost_too() {
    let mut site = Site::start(1, "--manual");
    site.start_store(2);
    let second = site.json("stores").unwrap()[1]["store"].clone();
    site.put_letters("1");
    site.ctl("region split --raw c");
    let moved_region = site.json("region show c").unwrap()[0]["region"].clone();
    site.ctl(&format!("region add-peer {moved_region} {second} --learner"));
    site.ctl(&format!("region add-peer {moved_region} {second}"));
    site.ctl(&format!("region transfer {moved_region} {second}"));
    site.ctl(&format!("region remove-peer {moved_region} 1"));
    site.expect_log("store1", "it was removed from the region");
    site.kill("store2");
    site.kill("scheduler");
    site.run("rm -r data/scheduler").unwrap();
    site.start_scheduler("--rebuild 127.0.0.1:20161");
    let output = site.ctl(&format!("recover --lost {second} --yes"));
    assert!(output.contains("ALL DATA in [\"c\", \"\") IS LOST"), "{output}");
    assert_eq!(site.ctl("scan"), "a\t1\nb\t1\n");
    site.put_letters("2");
    site.expect_letters("2");
}

#[test]
fn a_lost_cluster_is_restored_from_a_backup() {
    let mut site = start_filled_cluster();
    for day in ["monday", "tuesday"] {
        site.put_letters(day);
        site.follow_on(day, "backup.md", "Back up");
        site.follow_on(day, "backup.md", "Verify");
    }
    ["store1", "store2", "store3", "scheduler"].into_iter().for_each(|name| site.kill(name));
    site.run("rm -r data").unwrap();
    site.start_scheduler("--replicas 1");
    site.start_store(1);
    let new_scheduler = site.address(2379).to_owned();
    site.set_address(2479, &new_scheduler);
    site.follow_on("tuesday", "backup.md", "Restore");
    site.expect_letters("tuesday");
}

#[test]
fn a_standalone_store_is_restored_from_its_backup() {
    let (mut site, ctl) = (Site::new(), "--standalone 127.0.0.1:20161");
    let store = "tinykv-server --standalone --addr 127.0.0.1:20161 --status-addr= --path data/single";
    site.spawn("store", store);
    site.ctl(&format!("{ctl} put a 1"));
    let rejection = site.run(&format!("tinykv-ctl {ctl} backup backups/online")).unwrap_err();
    assert!(rejection.contains("backup.md#back-up-a-standalone-store"), "{rejection}");
    for day in ["monday", "tuesday"] {
        site.ctl(&format!("{ctl} put a {day}"));
        site.stop("store");
        site.follow("backup.md", "Back up a standalone store");
        site.spawn("store", store);
    }
    for _ in 0..3 {
        site.ctl(&format!("{ctl} put b later"));
        site.stop("store");
        site.run("rm -r data/single/kv/data/db/keyspaces").unwrap();
        site.follow("backup.md", "Restore a standalone store");
        site.spawn("store", store);
        assert_eq!(site.ctl(&format!("{ctl} scan")), "a\ttuesday\n");
    }
}
