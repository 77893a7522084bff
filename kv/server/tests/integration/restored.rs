//! Tests the real programs on directories that are lost, restored from a copy, or used for the wrong purpose.

use crate::support;
use crate::support::site::{Site, until};

#[test]
fn a_restored_scheduler_repeats_no_id_and_keeps_later_decisions() {
    let mut site = Site::start(3, "--manual");
    site.put_letters("1");
    site.kill("scheduler");
    site.run("cp -R data/scheduler copy").unwrap();
    site.start_scheduler("--manual");
    site.ctl("config moves-max 9");
    site.sync_scheduler_state_to_store();
    site.ctl("region split --raw f");
    site.kill("scheduler");
    site.run("rm -r data/scheduler; mv copy data/scheduler").unwrap();
    site.start_scheduler("--manual");
    site.ctl("region split --raw p");
    site.expect_letters("1");
    let regions = site.json("region list").unwrap();
    let ids: std::collections::BTreeSet<u64> =
        regions.iter().map(|region| region["region"].as_u64().unwrap()).collect();
    assert_eq!(ids.len(), 3, "{regions:?}");
    assert_eq!(site.json("config moves-max").unwrap()[0]["value"], 9);
    assert!(site.log("scheduler").contains("the scheduler's state is outdated"));
}

/// Tests that a store does not start after one of its databases was deleted or replaced. In the test, only
/// stores 1 and 2 have a committed write. If store 2 started without it, stores 2 and 3 could elect a leader
/// that lacks the write.
#[test]
fn a_store_that_has_lost_writes_refuses_to_start() {
    let mut site = Site::start(3, "--manual");
    site.ctl("put before 1");
    site.kill("store2");
    site.run("cp -R data/store2 old").unwrap();
    site.start_store(2);
    site.kill("store3");
    site.ctl("put x 1");
    site.kill("store1");
    site.kill("store2");
    site.run("cp -R data/store2 newest").unwrap();
    site.start_store(3);
    let damages = [
        ("rm -r kv", "store2/kv is missing: mount its disk"),
        ("rm -r raft/*", "store2/raft is missing: mount its disk"),
        ("rm -r kv/* raft/*", "store2/kv is missing: mount its disk"),
        ("rm -r kv purpose", "but kvdb is empty"),
        ("rm -r raft purpose", "but raftdb is empty"),
        ("rm -r kv; cp -R ../../old/kv .", "kvdb is an older copy than raftdb"),
        ("rm -r raft; cp -R ../../old/raft .", "raftdb is an older copy than kvdb"),
        ("rm -r kv; cp -R ../store1/kv .", "kvdb to store 1"),
        ("rm -r kv raft; cp -R ../../old/kv ../../old/raft .", "this directory is an old copy"),
    ];
    for (damage, reason) in damages {
        site.run(&format!("cd data/store2; {damage}")).unwrap();
        // Twice, because the first attempt must not make the directory look right.
        for _ in 0..2 {
            site.spawn_store(2);
            site.expect_exit("store2", if reason.contains("mount its disk") { 1 } else { 2 }, reason);
        }
        site.run("rm -r data/store2; cp -R newest data/store2").unwrap();
    }
    site.start_store(2);
    assert_eq!(site.ctl("get x"), "1\n");
}

/// Tests that a Raft leader's heartbeat exposes a store that was restored from an old copy, and that the
/// store then stops.
///
/// Normally the scheduler detects such a store. Here it cannot, because the test keeps the scheduler down
/// while it makes the copy and writes more data.
#[test]
fn a_leader_stops_a_store_whose_copy_the_scheduler_cannot_recognise() {
    let mut site = Site::start(3, "--manual");
    site.ctl("put before 1");
    let region = site.json("region list").unwrap()[0]["region"].clone();
    site.ctl(&format!("region transfer {region} 1"));
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let client = client::Client::connect(site.address(2379), Default::default());
    let mut client = runtime.block_on(client).unwrap();
    runtime.block_on(client.get("default", b"before")).unwrap();
    site.kill("scheduler");
    site.run_while_frozen("store2", "cp -R data/store2 old");
    runtime.block_on(client.put("default", b"x", b"1")).unwrap();
    let applied = |port| {
        let (_, text) = runtime.block_on(support::http(site.address(port).parse().unwrap(), "/metrics"));
        text.lines()
            .find(|line| line.starts_with("tinykv_raft_applied"))
            .unwrap()
            .rsplit(' ')
            .next()
            .map(str::to_owned)
    };
    until("store 2 has the write", || {
        if applied(20181) == applied(20182) { Ok(()) } else { Err(String::new()) }
    });
    runtime.block_on(client.put("default", b"y", b"1")).unwrap();
    site.kill("store2");
    site.run("rm -r data/store2; mv old data/store2").unwrap();
    site.start_scheduler("--manual");
    for _ in 0..2 {
        site.spawn_store(2);
        site.expect_failure("store2", "had acknowledged entry");
    }
    assert_eq!(site.ctl("get x"), "1\n");
}

#[test]
fn data_directory_of_another_kind_of_server_is_rejected() {
    let mut site = Site::start(1, "");
    site.ctl("put x 1");
    site.kill("store1");
    site.kill("scheduler");
    site.spawn("alone", "tinykv-server --standalone --addr 127.0.0.1:20164 --status-addr= --path data/alone");
    site.expect_log("alone", "listens");
    site.kill("alone");
    let standalone = "tinykv-server --standalone --addr 127.0.0.1:20164 --status-addr=";
    let replica = "tinykv-server --scheduler 127.0.0.1:2379 --addr 127.0.0.1:20164 --status-addr=";
    let scheduler = "tinyscheduler-server --addr 127.0.0.1:20164";
    let listing = |site: &Site| site.run("find data -type f | sort").unwrap();
    let before = listing(&site);
    for (program, path, reason) in [
        (standalone, "store1", "belongs to a store of a cluster"),
        (standalone, "store1/kv", "is one of a store's two databases"),
        (standalone, "scheduler", "belongs to a scheduler"),
        (replica, "alone", "belongs to a standalone store"),
        (replica, "scheduler", "belongs to a scheduler"),
        (scheduler, "store1", "belongs to a store"),
        (scheduler, "store1/raft", "belongs to a store"),
        (scheduler, "alone", "belongs to a store"),
    ] {
        site.spawn("wrong", &format!("{program} --path data/{path}"));
        site.expect_failure("wrong", reason);
        assert_eq!(listing(&site), before, "{program} in {path}");
    }
    // Only kvdb itself tells what it is.
    site.run("mkdir data/moved; cp -R data/store1/kv data/moved").unwrap();
    site.spawn("wrong", &format!("{standalone} --path data/moved"));
    site.expect_failure("wrong", "belongs to a store of a cluster");
}
