//! Disk space comes back after data is deleted, without further writes.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use client::Client;
use kv::client::Transaction;
use launcher::SmallDisk;
use proto::kvrpcpb::{RawDeleteRequest, RawPutRequest};
use rpc::tikvpb::tikv_client::TikvClient;
use runtime::disk::{capacity, used};
use server::config::Config;
use tools::regions::Regions;

use crate::support;
use crate::support::cluster::Cluster;
use crate::support::one_store::commit;
use crate::support::wait::{TIMEOUT, client_options, until};

const KEYS: usize = 10;
const VALUE_BYTES: usize = 1 << 20;
const DATA_BYTES: u64 = (KEYS * VALUE_BYTES) as u64;

fn speed_up_compaction(config: &mut Config) {
    config.raftstore.compaction_check_ms = 200;
    config.server.version_life_ms = 0;
    (config.raftstore.raft_log_gc_ticks, config.raftstore.raft_log_idle_ticks) = (2, 4);
}

async fn fill(client: &mut Client) {
    for key in 0..KEYS {
        client.put("", format!("k{key}").as_bytes(), &vec![7; VALUE_BYTES]).await.unwrap();
    }
}

async fn wait_until_shrunk(path: &Path) {
    until("the directory is small", async || used(path) < DATA_BYTES / 4).await;
}

/// Runs `tinykv-ctl` with `args`, and returns its output or its error message.
fn ctl(args: &[&str]) -> Result<String, String> {
    let run = || Command::new(env!("CARGO_BIN_EXE_tinykv-ctl")).args(args).output().unwrap();
    let (output, text) = (tokio::task::block_in_place(run), |bytes| String::from_utf8(bytes).unwrap());
    if output.status.success() { Ok(text(output.stdout)) } else { Err(text(output.stderr)) }
}

#[tokio::test(flavor = "multi_thread")]
async fn deletions_free_both_databases_across_a_restart() {
    let mut cluster = Cluster::start_with(1, |config| config.raftstore.compaction_check_ms = 0).await;
    let mut client = cluster.client().await;
    fill(&mut client).await;
    for key in 1..KEYS {
        client.delete("", format!("k{key}").as_bytes()).await.unwrap();
    }
    cluster.stop_store(0).await;
    assert!(used(&cluster.path(0)) > 2 * DATA_BYTES);
    cluster.start_store_with(0, speed_up_compaction).await;
    wait_until_shrunk(&cluster.path(0)).await;
    let mut client = cluster.client().await;
    assert_eq!(client.get("", b"k0").await.unwrap().unwrap().len(), VALUE_BYTES);
    assert_eq!(client.get("", b"k1").await.unwrap(), None);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn garbage_collection_frees_the_space_of_old_versions() {
    let mut cluster = Cluster::start_with(1, speed_up_compaction).await;
    let mut client = cluster.client().await;
    for _ in 0..KEYS {
        commit(&mut client, "key", &vec![7; VALUE_BYTES]).await.unwrap();
    }
    let mut txn = Transaction::begin(&mut client).await.unwrap();
    txn.delete("key");
    txn.commit().await.unwrap();
    // Garbage collection starts only now, so that it cannot overtake a slow transaction.
    cluster.stop_store(0).await;
    let with_gc = |config: &mut Config| {
        speed_up_compaction(config);
        config.server.version_life_ms = 1000;
    };
    cluster.start_store_with(0, with_gc).await;
    wait_until_shrunk(&cluster.path(0)).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_removed_replica_frees_its_space() {
    let cluster = Cluster::start_with(2, |config| {
        speed_up_compaction(config);
        // Only the store that loses its replica needs to compact.
        config.raftstore.compaction_check_ms = if config.server.path.ends_with("store1") { 200 } else { 0 };
    })
    .await;
    let mut client = cluster.client().await;
    fill(&mut client).await;
    let id_of = |index: usize| cluster.stores[index].as_ref().unwrap().board.identity().store.id;
    let region_id = client.pd().region_at(b"").await.unwrap().region.id;
    let mut regions = Regions::new(client.pd().clone(), TIMEOUT);
    regions.transfer_leader(region_id, id_of(0)).await.unwrap();
    until("the replica is removed", async || regions.remove_peer(region_id, id_of(1)).await.is_ok()).await;
    wait_until_shrunk(&cluster.path(1)).await;
    let error = ctl(&["--scheduler", &cluster.scheduler_addr(), "compact", "99"]).unwrap_err();
    assert!(error.contains("no store 99"), "{error}");
    let output = ctl(&["--scheduler", &cluster.scheduler_addr(), "compact", &id_of(1).to_string()]).unwrap();
    assert!(
        output.starts_with(&format!("store {} at ", id_of(1))) && output.lines().count() == 1,
        "{output}"
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standalone_store_below_its_reserve_deletes_and_compacts_on_request() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = support::standalone(dir.path());
    config.raftstore.compaction_check_ms = 0;
    let put = |key: usize| RawPutRequest {
        key: format!("k{key}").into(),
        value: vec![7; VALUE_BYTES].into(),
        ..RawPutRequest::default()
    };
    let store = server::server::start(config.clone()).await.unwrap();
    let mut tikv = TikvClient::connect(format!("http://{}", store.addr)).await.unwrap();
    for key in 0..KEYS {
        assert_eq!(tikv.raw_put(put(key)).await.unwrap().into_inner().region_error, None);
    }
    drop(tikv);
    store.stop().await.unwrap();

    // The free space is now between the reserve and half of it.
    config.server.reserve_bytes = capacity(dir.path()).unwrap().1 / 2 * 3;
    let store = server::server::start(config).await.unwrap();
    let mut tikv = TikvClient::connect(format!("http://{}", store.addr)).await.unwrap();
    assert!(tikv.raw_put(put(0)).await.unwrap().into_inner().region_error.unwrap().disk_full.is_some());
    for key in 0..KEYS {
        let delete = RawDeleteRequest { key: put(key).key, ..RawDeleteRequest::default() };
        assert_eq!(tikv.raw_delete(delete).await.unwrap().into_inner().region_error, None);
    }
    assert!(used(dir.path()) > DATA_BYTES);
    let output = ctl(&["--json", "compact", "--addr", &store.addr.to_string()]).unwrap();
    let output: serde_json::Value = serde_json::from_str(&output).unwrap();
    assert!(output["bytes_before"].as_u64().unwrap() > DATA_BYTES, "{output}");
    wait_until_shrunk(dir.path()).await;
    drop(tikv);
    store.stop().await.unwrap();
}

/// The store has 120 MB of data, and another file leaves too little space to merge it.
#[tokio::test(flavor = "multi_thread")]
async fn a_store_on_a_nearly_full_disk_keeps_deleting_and_restarts() {
    const KEYS: u64 = 1200;
    const RESERVE_BYTES: u64 = 128 << 20;
    let dir = tempfile::tempdir().unwrap();
    let (path, config) = (dir.path().join("store1"), dir.path().join("store.toml"));
    let disk = SmallDisk::mount(&path, 1024).map_err(|error| launcher::skip(format!("{error:#}")));
    let Ok(disk) = disk else { return };
    let free_bytes = || capacity(&path).unwrap().1;
    // `used` misses a file that is being deleted, and a tmpfs cannot shrink until that file's space is free.
    let used_mib = || capacity(&path).map(|(total, free)| (total - free) >> 20).unwrap();
    let leave_free = |mib: u64| disk.resize(used_mib() + mib).unwrap();
    let raftstore = "compaction_check_ms = 100\nraft_log_gc_ticks = 2\nraft_log_idle_ticks = 4";
    std::fs::write(&config, format!("[server]\nreserve_bytes = {RESERVE_BYTES}\n[raftstore]\n{raftstore}\n"))
        .unwrap();
    let scheduler = scheduler_server::server::start(support::scheduler_options(dir.path(), 1)).await.unwrap();
    let flags = ["--config", config.to_str().unwrap()];
    let mut cluster = support::start_stores(scheduler.addr, dir.path(), 1, &flags);
    let mut client = Client::connect(&cluster.scheduler, client_options()).await.unwrap();
    let key = |number: u64| format!("k{number:04}").into_bytes();
    for number in 0..KEYS {
        client.put("", &key(number), &vec![7; 100_000]).await.unwrap();
    }
    until("the Raft log is deleted", async || used_mib() < 150).await;

    leave_free(100);
    // Every seventh key goes at once. Then two more go between passes.
    let is_early = |number: &u64| number.is_multiple_of(7);
    let (early, late): (Vec<u64>, Vec<u64>) = (0..KEYS).partition(is_early);
    for number in early {
        client.delete("", &key(number)).await.unwrap();
    }
    for pair in late.iter().zip(late.iter().rev()).take(60) {
        client.delete("", &key(*pair.0)).await.unwrap();
        client.delete("", &key(*pair.1)).await.unwrap();
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    until("deletions have their space", async || free_bytes() >= RESERVE_BYTES / 2).await;
    assert!(tokio::task::block_in_place(|| cluster.stop_store(0)).unwrap().success());

    leave_free(80);
    tokio::task::block_in_place(|| cluster.start_store(0)).unwrap();
    client.delete("", &key(late[60])).await.unwrap();
    assert_eq!(client.get("", &key(late[61])).await.unwrap().unwrap().len(), 100_000);
    assert!(tokio::task::block_in_place(|| cluster.stop_store(0)).unwrap().success());
}
