//! Tests that a range deletion leaves the snapshot of a backup whole.

use std::time::Duration;

use kv::client::Link;
use kv::codec::encode_key;
use proto::kvrpcpb::DeleteRangeRequest;

use super::processes::Cluster;
use super::{pairs, wait_for_chunks};
use crate::support::wait::poll;

/// Deletes the keys from `start` to `end` in the region of `start`.
async fn delete_range(cluster: &mut Cluster, start: &'static str, end: &'static str) {
    let request = DeleteRangeRequest { start_key: start.into(), end_key: end.into(), ..Default::default() };
    let (client, key) = (&mut cluster.client, encode_key(start.as_bytes()));
    assert_eq!(poll("a deletion", async || client.send(&key, request.clone()).await.ok()).await.error, "");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_has_the_keys_that_are_deleted_while_it_runs() {
    let (mut source, mut target) = (Cluster::start(1, "").await, Cluster::start(1, "").await);
    let (before, deleted, after) = (pairs("a", 5, 300), pairs("b", 1100, 10), pairs("z", 5, 300));
    let all = [&before[..], &deleted, &after].concat();
    source.split(&encode_key(b"m")).await;
    source.commit(&all).await;
    let dir = tempfile::tempdir().unwrap();
    let backup = source.ctl("backup", dir.path(), &["--rate-limit", "1"]);
    wait_for_chunks(dir.path(), 0).await;
    drop(backup);

    delete_range(&mut source, "b", "").await;
    assert!(source.txn_pairs().await == [before, after].concat());
    assert_eq!(source.ctl("backup", dir.path(), &[]).succeeds().0["raw_writes"], "none");
    target.ctl("restore", dir.path(), &[]).succeeds();
    assert!(target.txn_pairs().await == all);

    // Without a backup, the values are deleted at once.
    delete_range(&mut source, "a", "b").await;
    source.client = source.client.clone().with_caller(rpc::Caller::Store);
    assert_eq!(source.raw_pairs("default", b"a", b"b").await, []);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_backup_is_not_resumed_once_its_hold_has_ended() {
    let mut source = Cluster::start(1, "").await;
    source.commit(&pairs("a", 5, 300)).await;
    let dir = tempfile::tempdir().unwrap();
    let backup = source.ctl("backup", dir.path(), &["--rate-limit", "1"]);
    let name = format!("backup-{}", wait_for_chunks(dir.path(), 0).await["snapshot_ts"]);
    drop(backup);
    source.client.pd().hold_safe_point(&name, 0, Duration::ZERO).await.unwrap();
    delete_range(&mut source, "a", "b").await;
    for _ in 0..2 {
        source.ctl("backup", dir.path(), &[]).fails_with("Delete its directory and start a new backup");
    }
}
