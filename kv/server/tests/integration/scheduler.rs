//! Tests stores with their scheduler: when the scheduler learns of leaders, and which process may use a store
//! id.

use std::process::Command;
use std::time::{Duration, UNIX_EPOCH};

use client::Client;
use client::pd::Pd;
use launcher::Etcd;
use scheduler_server::server::{self as scheduler, Running, State};
use server::config::Config;

use crate::support::cluster::Cluster;
use crate::support::wait::{poll, until};
use crate::support::{ANY_PORT, assert_contains};

/// A duration that never elapses during a test.
const NEVER: Duration = Duration::from_secs(24 * 3600);

/// Turns off periodic heartbeats, so that only events trigger them.
fn disable_periodic_heartbeats(config: &mut Config) {
    config.raftstore.store_heartbeat_ticks = u32::MAX / 1000;
    config.raftstore.region_heartbeat_ticks = u32::MAX / 1000;
}

/// Restarts the scheduler of a cluster of `stores` stores. `store_dead_after` is its new setting for the time
/// without a heartbeat after which a store may register at another address.
async fn restart_scheduler(cluster: &mut Cluster, stores: usize, store_dead_after: Duration) {
    cluster.stop_scheduler().await;
    cluster.store_dead_after = store_dead_after;
    cluster.start_scheduler(stores).await;
}

async fn known_leader(cluster: &Cluster) -> u64 {
    let leader = async || {
        let mut pd = Pd::connect(&cluster.scheduler_addr()).await.unwrap();
        pd.region_at(b"").await.unwrap().leader
    };
    poll("the scheduler hears of a leader", leader).await.store_id
}

#[tokio::test(flavor = "multi_thread")]
async fn restarted_scheduler_gets_heartbeats_immediately() {
    let mut cluster = Cluster::start_with(3, disable_periodic_heartbeats).await;
    known_leader(&cluster).await;
    for _ in 0..3 {
        restart_scheduler(&mut cluster, 3, Duration::ZERO).await;
        // A slow machine may have caused an election, so this need not be the same leader.
        known_leader(&cluster).await;
    }
    cluster.client().await.put("", b"k", b"v").await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn new_leader_is_reported_to_the_scheduler_immediately() {
    let mut cluster = Cluster::start_with(3, disable_periodic_heartbeats).await;
    let old_leader = known_leader(&cluster).await;
    let index = cluster
        .stores
        .iter()
        .position(|store| store.as_ref().unwrap().board.identity().store.id == old_leader)
        .unwrap();
    cluster.stop_store(index).await;
    until("the scheduler hears of the next leader", async || known_leader(&cluster).await != old_leader)
        .await;
    cluster.stop().await;
}

/// Starts a cluster of one store, stops the store, copies its directory, and restarts it. Returns the
/// cluster, and a configuration that runs a store on the copy.
async fn start_cluster_and_copy_store() -> (Cluster, Config) {
    let mut cluster = Cluster::start(1).await;
    cluster.client().await.put("", b"k", b"v").await.unwrap();
    cluster.stop_store(0).await;
    let mut config = cluster.config(0);
    config.server.path = cluster.path(9);
    let status = Command::new("cp").arg("-R").args([&cluster.path(0), &config.server.path]).status();
    assert!(status.unwrap().success());
    cluster.start_store(0).await;
    (cluster, config)
}

#[tokio::test(flavor = "multi_thread")]
async fn copy_of_a_running_store_fails_to_start_with_an_explanation() {
    let (mut cluster, config) = start_cluster_and_copy_store().await;
    restart_scheduler(&mut cluster, 1, NEVER).await;
    let original = cluster.stores[0].as_ref().unwrap().addr.to_string();
    let error = format!("{:#}", server::server::start(config).await.err().unwrap());
    assert_contains(&error, &[&original, "cannot run at", "copy", "remove it"]);
    let mut client = cluster.client().await;
    assert_eq!(client.get("", b"k").await.unwrap().as_deref(), Some(&b"v"[..]));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn store_exits_when_its_id_is_registered_at_another_address() {
    let (mut cluster, config) = start_cluster_and_copy_store().await;
    // The scheduler waits for no store here, so another process can register under the original's id.
    let mut pd = client::pd::Pd::connect(&config.server.scheduler).await.unwrap();
    let store = cluster.stores[0].as_ref().unwrap().board.identity().store;
    let other_address = "127.0.0.1:1".to_owned();
    pd.put_store(proto::metapb::Store { address: other_address.clone(), ..store }).await.unwrap();
    let mut original = cluster.stores[0].take().unwrap();
    let error = format!("{:#}", original.failed().await.unwrap_err());
    assert_contains(&error, &[&other_address, &original.addr.to_string(), "is now registered at"]);
    assert_contains(&error, &["If the other process keeps running, leave this one stopped"]);
    // The copy was made before the original's last start.
    let error = format!("{:#}", server::server::start(config).await.err().unwrap());
    assert!(error.contains("is an old copy"), "{error}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn stopped_store_restarts_at_its_old_address_immediately() {
    let mut cluster = Cluster::start(1).await;
    restart_scheduler(&mut cluster, 1, NEVER).await;
    let mut config = cluster.config(0);
    config.server.addr = cluster.stores[0].as_ref().unwrap().addr.to_string();
    cluster.stop_store(0).await;
    let start = async || server::server::start(config.clone()).await.ok();
    cluster.stores[0] = Some(poll("its address is free again", start).await);
    cluster.client().await.put("", b"k", b"v").await.unwrap();
    cluster.stop().await;
}

/// Starts one of several schedulers that elect a leader through `etcd`.
async fn candidate(etcd: &Etcd) -> Running {
    let options = scheduler::Options {
        addr: ANY_PORT.to_owned(),
        advertise_addr: None,
        state: State::Etcd(vec![etcd.url.clone()]),
        replicas: 1,
        store_dead_after: NEVER,
        security: Default::default(),
        rebuild: None,
        placement: scheduler::placement::Options::default(),
    };
    scheduler::start(options).await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn stores_and_clients_follow_a_scheduler_failover() {
    if !Etcd::is_installed_or_skip() {
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let etcd = Etcd::start(dir.path()).unwrap();
    let mut schedulers = vec![candidate(&etcd).await, candidate(&etcd).await, candidate(&etcd).await];
    // The third scheduler is discovered through the other two.
    let addresses = format!("{},{}", schedulers[0].addr, schedulers[1].addr);
    let mut config = Config::default();
    config.server.addr = ANY_PORT.to_owned();
    config.server.status_addr = ANY_PORT.to_owned();
    config.server.path = dir.path().join("store");
    config.server.scheduler = addresses.clone();
    config.server.reserve_bytes = 0;
    let store = server::server::start(config).await.unwrap();
    let mut client = Client::connect(&addresses, crate::support::wait::client_options()).await.unwrap();
    client.put("", b"k", b"v").await.unwrap();
    let mut last = client.pd().timestamp().await.unwrap();
    while schedulers.len() > 1 {
        let leader = client.pd().leader();
        let index = schedulers.iter().position(|scheduler| scheduler.addr.to_string() == leader).unwrap();
        schedulers.remove(index).stop().await.unwrap();
        until("the next scheduler hears of the region's leader", async || {
            client.pd().region_at(b"").await.is_ok_and(|info| info.leader.is_some())
        })
        .await;
        assert_ne!(client.pd().leader(), leader);
        let next = client.pd().timestamp().await.unwrap();
        assert!(next > last, "{next} after {last}");
        assert_not_ahead(next);
        last = next;
    }
    assert_eq!(client.get("", b"k").await.unwrap().as_deref(), Some(&b"v"[..]));
    store.stop().await.unwrap();
    schedulers.remove(0).stop().await.unwrap();
}

/// Checks that `ts` is not ahead of the system clock, which would shorten the TTL of every lock.
fn assert_not_ahead(ts: u64) {
    let (ts_ms, now_ms) = (kv::txn::time::physical_ms(ts), UNIX_EPOCH.elapsed().unwrap().as_millis() as u64);
    // Each restart may skip one millisecond.
    assert!(ts_ms <= now_ms + 5, "the timestamp is {} ms ahead", ts_ms - now_ms);
}

#[tokio::test(flavor = "multi_thread")]
async fn timestamps_do_not_jump_after_a_graceful_restart() {
    let mut cluster = Cluster::start(3).await;
    let (mut pd, mut last) = (cluster.client().await.pd().clone(), 0);
    for _ in 0..3 {
        let ts = poll("a timestamp", async || pd.timestamp().await.ok()).await;
        assert!(std::mem::replace(&mut last, ts) < ts);
        assert_not_ahead(ts);
        restart_scheduler(&mut cluster, 3, Duration::ZERO).await;
    }
    cluster.stop().await;
}
