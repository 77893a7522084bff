//! The commands with which an administrator examines a cluster: `status`, `locks`, and those of pd-ctl.

use std::process::Command;
use std::time::Duration;

use client::Client;
use kv::client::{Call, Link};
use kv::codec::encode_key;
use proto::kvrpcpb::{CommitRequest, Mutation, PrewriteRequest};
use serde_json::Value;
use tokio::task::block_in_place;

use crate::support;
use crate::support::cluster::Cluster;
use crate::support::site::{self, Site};
use crate::support::wait::{TIMEOUT, ctl_timeout, until};

/// Runs `tinykv-ctl` with the words of `args`, and returns its exit status and all of its output.
fn ctl(scheduler: &str, args: &str) -> (i32, String) {
    let mut command = Command::new(env!("CARGO_BIN_EXE_tinykv-ctl"));
    command.args(["-u", scheduler, "--timeout", &ctl_timeout()]).args(args.split(' '));
    let output = block_in_place(|| command.output()).unwrap();
    (output.status.code().unwrap(), String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
}

/// Repeats a command until it exits with `status` and prints all of `texts`. Returns its output.
fn wait_for(scheduler: &str, args: &str, status: i32, texts: &[&str]) -> String {
    let attempt = || match ctl(scheduler, args) {
        (actual_status, output)
            if actual_status == status && texts.iter().all(|text| output.contains(text)) =>
        {
            Ok(output)
        }
        other => Err(other),
    };
    let outcome = block_in_place(|| launcher::retry(TIMEOUT, Duration::from_millis(200), attempt));
    outcome.unwrap_or_else(|(actual_status, output)| {
        panic!("`{args}` lacks {texts:?}, or exits with {actual_status}:\n{output}")
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn status_command_and_status_pages_report_an_outage() {
    let mut cluster = Cluster::start(3).await;
    let scheduler = cluster.scheduler_addr();
    assert_eq!(ctl(&scheduler, "region split --txn melon").0, 0);
    wait_for(&scheduler, "health", 0, &["cluster: healthy", "2: 0 unavailable, 0 under-replicated"]);

    cluster.stop_store(2).await;
    wait_for(
        &scheduler,
        "status",
        1,
        &["cluster: degraded", "is down: no heartbeat", r#""" .. txn "melon""#],
    );
    wait_for(&scheduler, "stores", 0, &["   down, heard "]);

    cluster.stop_store(1).await;
    let status = wait_for(&scheduler, "status --json --limit 1", 3, &["no-quorum"]);
    let status: Value = serde_json::from_str(&status).unwrap();
    assert_eq!(status["unhealthy_regions"].as_array().unwrap().len(), 1);
    let listed = wait_for(&scheduler, "region list --unhealthy", 0, &["no-quorum", "   down"]);
    assert!(!listed.contains("   leader"), "{listed}");
    let page = support::http(scheduler.parse().unwrap(), "/").await.1;
    assert!(page.contains("Some keys are unavailable") && page.contains("<code>melon</code>"), "{page}");
    let store = cluster.stores[0].as_ref().unwrap().status_addr.unwrap();
    let is_reported = async || support::http(store, "/").await.1.contains("knows no leader: 2 of 2");
    until("the store's page shows the problem", is_reported).await;

    cluster.stop().await;
    wait_for(&scheduler, "status --json", 2, &[r#""state":"unknown""#]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_commands_of_pd_ctl_work_and_ids_are_not_mistaken_for_keys() {
    let cluster = Cluster::start(1).await;
    let scheduler = cluster.scheduler_addr();
    assert_eq!(ctl(&scheduler, "region split --raw m").0, 0);
    let right_region: Value = serde_json::from_str(&ctl(&scheduler, "region key x --json").1).unwrap();
    let id = &right_region["region"];
    for (args, status, text) in [
        (format!("region show --id {id}"), 0, r#""m" .. """#.to_owned()),
        (format!("region --id {id}"), 0, r#""m" .. """#.to_owned()),
        (format!("region show {id}"), 0, format!("`tinykv-ctl region show --id {id}`")),
    ] {
        wait_for(&scheduler, &args, status, &[&text]);
    }
    assert!(!ctl(&scheduler, "region show --raw 4").1.contains("hint"));
    for (args, status, text) in [
        ("region --id 99999", 2, "99999"),
        ("store", 0, "store 1 "),
        ("store 1", 0, "store 1 "),
        ("store 9", 2, "there is no store 9"),
        ("store delete 1", 2, "store 1"),
        ("store cancel-delete 1", 0, "stays"),
        ("config set max-store-down-time 1h", 0, ""),
        ("config show replace-after-ms", 0, " 3600000 "),
        ("config show", 0, "moves-max"),
        ("operator show", 0, ""),
        ("member", 0, "leader"),
    ] {
        let (actual_status, output) = ctl(&scheduler, args);
        assert!(
            actual_status == status && output.contains(text),
            "`{args}` exits with {actual_status}: {output}"
        );
    }
    cluster.stop().await;
}

async fn send<C: Call>(client: &mut Client, key: &str, request: C) -> C::Answer {
    for attempts in 0.. {
        match Link::send(client, &encode_key(key.as_bytes()), request.clone()).await {
            Ok(response) => return response,
            Err(error) => assert!(client.rest(attempts).await, "{}", error.why),
        }
    }
    unreachable!()
}

/// Prewrites `keys` in a new transaction whose primary is the first key, and returns its start timestamp.
async fn prewrite(client: &mut Client, keys: &[&'static str], lock_ttl: u64) -> u64 {
    let start_version = client.pd().timestamp().await.unwrap();
    for key in keys {
        let mutations = vec![Mutation { key: (*key).into(), value: "v".into(), ..Mutation::default() }];
        let request = PrewriteRequest {
            mutations,
            primary_lock: keys[0].into(),
            start_version,
            lock_ttl,
            ..Default::default()
        };
        assert_eq!(send(client, key, request).await.errors, []);
    }
    start_version
}

/// Commits one key of a transaction, and returns whether that succeeded.
async fn commit(client: &mut Client, key: &'static str, start_version: u64) -> bool {
    let commit_version = client.pd().timestamp().await.unwrap();
    let request =
        CommitRequest { keys: vec![key.into()], start_version, commit_version, ..Default::default() };
    send(client, key, request).await.error.is_none()
}

#[tokio::test(flavor = "multi_thread")]
async fn locks_are_listed_and_only_force_rolls_back_a_live_transaction() {
    const LONG_MS: u64 = 600_000;
    let cluster = Cluster::start(1).await;
    let (scheduler, mut client) = (cluster.scheduler_addr(), cluster.client().await);
    assert_eq!(ctl(&scheduler, "region split --txn m").0, 0);
    let committed = prewrite(&mut client, &["a", "w"], LONG_MS).await;
    assert!(commit(&mut client, "a", committed).await);
    prewrite(&mut client, &["b", "x"], 0).await;
    let live_txn = prewrite(&mut client, &["c", "y"], LONG_MS).await;
    let forced = prewrite(&mut client, &["d", "z"], LONG_MS).await;
    let list = |args: &str| {
        let locks = ctl(&scheduler, &format!("locks list --json{args}")).1;
        let locks = locks.lines().map(|line| serde_json::from_str::<Value>(line).unwrap());
        let describe = |lock: Value| format!("{} {}", lock["key"], lock["state"]).replace('"', "");
        locks.map(describe).collect::<Vec<_>>().join(", ")
    };
    for _ in 0..2 {
        assert_eq!(list(""), "b expired, c live, d live, w committed, x expired, y live, z live");
    }
    assert_eq!(list(" d x"), "d live, w committed");
    assert!(ctl(&scheduler, "locks list --limit 6").1.contains("more than 6 locks"));

    assert_eq!(ctl(&scheduler, "locks resolve --json"), (1, "{\"live\":4,\"resolved\":3}\n".to_owned()));
    assert_eq!(ctl(&scheduler, "locks resolve --force").0, 2, "--force needs a transaction");
    assert_eq!(ctl(&scheduler, &format!("locks resolve --force --start-ts {forced}")).0, 0);
    assert_eq!(list(""), "c live, y live");
    assert!(commit(&mut client, "c", live_txn).await && !commit(&mut client, "d", forced).await);
    let mut reader = kv::client::Transaction::begin(&mut client).await.unwrap();
    let keys = reader.scan(b"", b"", 10).await.unwrap().into_iter().map(|(key, _)| key);
    assert_eq!(keys.collect::<Vec<_>>(), ["a", "c", "w", "y"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn status_names_the_transaction_that_holds_the_safe_point_back() {
    let mut cluster = Cluster::start_with(1, |config| config.server.version_life_ms = 0).await;
    let start_ts = prewrite(&mut cluster.client().await, &["a"], 600_000).await;
    // GC starts only now, so that it cannot pass the transaction before its prewrite.
    cluster.stop_store(0).await;
    cluster.start_store_with(0, |config| config.server.version_life_ms = 1000).await;
    wait_for(&cluster.scheduler_addr(), "status", 0, &[&format!("held back by \"transaction {start_ts}\"")]);
    cluster.stop().await;
}

#[test]
fn an_interrupted_restore_is_shown_until_it_is_completed() {
    let mut site = Site::start(1, "");
    let backup = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/golden/backup-1");
    site.spawn(
        "restore",
        &format!("tinykv-ctl --timeout {} restore '{backup}' --rate-limit 1", ctl_timeout()),
    );
    site.ctl(&format!("get {}", tools::backup::RESTORE_MARKER));
    site.kill("restore");
    // The scheduler keeps no record of the restore, and learns of it again after a restart.
    site.kill("scheduler");
    site.start_scheduler("");
    let problem = "run the same `tinykv-ctl restore` again";
    site::until("status shows the restore", || {
        let status = site.status();
        let is_shown = status["state"] == "unavailable" && status["problems"].to_string().contains(problem);
        if is_shown { Ok(()) } else { Err(status.to_string()) }
    });
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let fetch = |port, path| runtime.block_on(support::http(site.address(port).parse().unwrap(), path)).1;
    for port in [2379, 20181] {
        support::assert_contains(&fetch(port, "/"), &[problem]);
    }
    support::assert_contains(&fetch(2379, "/metrics"), &["tinykv_scheduler_restore_unfinished 1"]);
    site.ctl(&format!("restore '{backup}'"));
    site.ctl("status");
}
