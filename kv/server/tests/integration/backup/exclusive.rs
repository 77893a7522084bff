//! Tests that a restore and other clients never use a cluster at the same time.

use std::time::{Duration, Instant};

use kv::client::Transaction;
use rpc::Caller;
use rpc::conditions::RESTORE_MARKER;
use rustix::process::Signal;
use tools::regions::Regions;

use super::pairs;
use super::processes::Cluster;
use crate::support::site::{Site, until};
use crate::support::wait::{TIMEOUT, poll};
use crate::support::{assert_contains, http};

async fn expect_rejections(cluster: &mut Cluster) {
    let client = &mut cluster.client;
    let errors = [
        client.get("", b"a00000").await.unwrap_err().to_string(),
        client.put("", b"zz00009", b"mine").await.unwrap_err().to_string(),
        client.scan("", b"zz", b"", 10).await.unwrap_err().to_string(),
        Transaction::begin(client).await.unwrap().get(b"a").await.unwrap_err().to_string(),
    ];
    errors.iter().for_each(|error| assert_contains(error, &["restore is running or was interrupted"]));
}

#[tokio::test(flavor = "multi_thread")]
async fn clients_are_rejected_until_a_restore_is_abandoned_and_the_restore_afterwards() {
    let mut source = Cluster::start(1, "").await;
    source.put_raw("default", &[pairs("a", 10, 1000), pairs("zz", 10, 1000)].concat()).await;
    let dir = tempfile::tempdir().unwrap();
    source.ctl("backup", dir.path(), &[]).succeeds();
    drop(source);

    // The keys `zz…` are led by a store that has no replica of the marker.
    let mut target = Cluster::start(1, "").await;
    target.add_store();
    target.split(&kv::codec::encode_key(b"z")).await;
    let region_id = target.client.pd().region_at(b"zz").await.unwrap().region.id;
    let mut regions = Regions::new(target.client.pd().clone(), TIMEOUT);
    regions.add_peer(region_id, target.store_id(1).await, false).await.unwrap();
    regions.transfer_leader(region_id, target.store_id(1).await).await.unwrap();

    // The only chunk takes ten seconds, and its first batch is written at the end.
    let restore = target.ctl("restore", dir.path(), &["--rate-limit", "2000"]);
    poll("the start of the restore", async || {
        target.marker().await.filter(|marker| marker["is_starting"] != true)
    })
    .await;
    restore.signal(Signal::STOP);
    expect_rejections(&mut target).await;
    target.restart_scheduler().await;
    target.reconfigure("reserve_bytes = 0");
    expect_rejections(&mut target).await;

    target.client.delete("", RESTORE_MARKER.as_bytes()).await.unwrap();
    target.client.put("", b"zz00009", b"mine").await.unwrap();
    restore.signal(Signal::CONT);
    restore.fails_with("abandoned");
    assert_eq!(target.client.get("", b"zz00009").await.unwrap().unwrap(), "mine");
    target.ctl("restore", dir.path(), &[]).fails_with("already has data");
}

#[test]
fn a_store_that_waits_for_the_others_after_an_interrupted_restore_is_quiet() {
    let mut site = Site::start(3, "");
    site.ctl(&format!("put {RESTORE_MARKER} interrupted"));
    until("store 1 knows of the restore", || site.run("ls data/store1/restoring"));
    (1..=3).for_each(|n| site.kill(&format!("store{n}")));
    site.start_store(1);
    let gets = || {
        let metrics = tokio::runtime::Runtime::new().unwrap();
        let (_, metrics) = metrics.block_on(http(site.address(20181).parse().unwrap(), "/metrics"));
        let count = metrics
            .lines()
            .find_map(|line| line.strip_prefix("tinykv_request_seconds_count{rpc=\"RawGet\"} "));
        count.unwrap().parse::<f64>().unwrap()
    };
    // A slow machine only lowers the rate.
    let started = Instant::now();
    std::thread::sleep(Duration::from_secs(5));
    let (gets, seconds) = (gets(), started.elapsed().as_secs_f64());
    assert!(gets <= 3.0 * seconds, "the store has sent itself {gets} requests in {seconds} s");
    site.start_store(2);
    until("the restore is reported", || {
        let output = site.run("tinykv-ctl get a").unwrap_err();
        if output.contains("restore is running or was interrupted") { Ok(()) } else { Err(output) }
    });
    site.ctl(&format!("delete {RESTORE_MARKER}"));
    site.ctl("put a 1");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_restore_that_is_killed_after_each_chunk_leaves_each_key_absent_or_restored() {
    let mut source = Cluster::start(1, "").await;
    let (txn, raw) = (pairs("txn", 6, 1000), pairs("raw", 4, 1000));
    source.commit(&txn).await;
    source.put_raw("default", &raw).await;
    let dir = tempfile::tempdir().unwrap();
    source.ctl("backup", dir.path(), &["--chunk-bytes", "2000"]).succeeds();
    drop(source);

    let mut target = Cluster::start(1, "").await;
    // An administrator who abandons the restore sees what this client sees.
    target.client = target.client.clone().with_caller(Caller::Store);
    let mut chunks = Some(0);
    while let Some(finished) = chunks {
        let restore = target.ctl("restore", dir.path(), &["--rate-limit", "10000"]);
        chunks = poll("another chunk", async || match target.marker().await {
            Some(marker) => marker["chunks"].as_u64().filter(|chunks| *chunks > finished).map(Some),
            None => (target.raw_pairs("default", b"raw", b"rax").await == raw).then_some(None),
        })
        .await;
        drop(restore);
        assert!(target.txn_pairs().await.iter().all(|pair| txn.contains(pair)), "after {chunks:?} chunks");
        assert!(target.raw_pairs("default", b"raw", b"rax").await.iter().all(|pair| raw.contains(pair)));
    }
    assert!(target.txn_pairs().await == txn);
}
