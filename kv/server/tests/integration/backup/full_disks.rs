//! A cluster whose disks are too full to resolve a lock can be backed up.

use bytes::Bytes;
use kv::client::{Call, Link};
use kv::codec::encode_key;
use proto::kvrpcpb::{CommitRequest, Mutation, Op, PrewriteRequest};

use super::processes::Cluster;
use super::{key_counts, pairs, wait_for_chunks};
use crate::support::wait::poll;

/// A reserve of which no disk has half.
const HUGE_RESERVE: &str = "reserve_bytes = '1000TiB'";
const SLOW_FLAGS: [&str; 4] = ["--chunk-bytes", "1", "--rate-limit", "2000"];

async fn send<C: Call>(cluster: &mut Cluster, request: C) -> C::Answer {
    poll("a response", async || cluster.client.send(&encode_key(b"a"), request.clone()).await.ok()).await
}

/// Prewrites `writes` with a short TTL, where `None` deletes. Returns the request that commits the primary
/// key, which is the first.
async fn prewrite(cluster: &mut Cluster, writes: &[(&'static str, Option<&Bytes>)]) -> CommitRequest {
    let mutations = writes.iter().map(|(key, value)| Mutation {
        op: if value.is_some() { Op::Put } else { Op::Del }.into(),
        key: (*key).into(),
        value: value.cloned().unwrap_or_default(),
    });
    let (primary, start_version) = (Bytes::from(writes[0].0), cluster.client.pd().timestamp().await.unwrap());
    let request = PrewriteRequest {
        mutations: mutations.collect(),
        primary_lock: primary.clone(),
        start_version,
        lock_ttl: 1,
        ..PrewriteRequest::default()
    };
    assert_eq!(send(cluster, request).await.errors, []);
    let commit_version = cluster.client.pd().timestamp().await.unwrap();
    CommitRequest { keys: vec![primary], start_version, commit_version, ..CommitRequest::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn backup_of_a_full_disk_reads_past_abandoned_locks_even_after_a_resume() {
    let (mut source, mut target) = (Cluster::start(1, "").await, Cluster::start(1, "").await);
    let (short, long) = (Bytes::from("short"), Bytes::from(vec![7; 1000]));
    source.commit(&pairs("k", 5, 1000)).await;
    source.commit(&[("l".into(), short.clone())]).await;
    let committed = [
        ("a", Some(&short)),
        ("k00001", None),
        ("k00002", Some(&short)),
        ("k00003-new", Some(&long)),
        ("z", Some(&long)),
    ];
    let commit = prewrite(&mut source, &committed).await;
    assert_eq!(send(&mut source, commit).await.error, None);
    prewrite(&mut source, &[("k00000", Some(&short)), ("k00004", None), ("l", None), ("y", Some(&long))])
        .await;
    source.reconfigure(HUGE_RESERVE);

    let dir = tempfile::tempdir().unwrap();
    let interrupted = source.ctl("backup", dir.path(), &SLOW_FLAGS);
    wait_for_chunks(dir.path(), 2).await;
    drop(interrupted);
    assert_eq!(key_counts(&source.ctl("backup", dir.path(), &[]).succeeds().0), (8, 0));
    assert_eq!(source.raw_pairs("lock", b"", b"").await.len(), 8);
    target.ctl("restore", dir.path(), &[]).succeeds();
    source.reconfigure("reserve_bytes = 0");
    assert_eq!(target.txn_pairs().await, source.txn_pairs().await);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_resumed_backup_fails_if_a_skipped_lock_has_committed() {
    let mut source = Cluster::start(1, "").await;
    let value = Bytes::from("new");
    // The backup reads "a" first, and then waits for the rate limit.
    source.commit(&[vec![("a".into(), "old".into())], pairs("k", 20, 10_000)].concat()).await;
    let late_commit = prewrite(&mut source, &[("a", Some(&value)), ("z", Some(&value))]).await;
    source.reconfigure(HUGE_RESERVE);
    let dir = tempfile::tempdir().unwrap();
    let interrupted = source.ctl("backup", dir.path(), &SLOW_FLAGS);
    wait_for_chunks(dir.path(), 1).await;
    drop(interrupted);
    source.reconfigure("reserve_bytes = 0");
    assert_eq!(send(&mut source, late_commit).await.error, None);
    source.ctl("backup", dir.path(), &[]).fails_with("may have committed since");
}
