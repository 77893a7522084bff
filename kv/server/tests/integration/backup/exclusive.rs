//! Tests that a restore and other clients never use a cluster at the same time.

use kv::client::Transaction;
use rpc::conditions::RESTORE_MARKER;
use rustix::process::Signal;
use tools::regions::Regions;

use super::pairs;
use super::processes::Cluster;
use crate::support::assert_contains;
use crate::support::wait::{TIMEOUT, poll};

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
