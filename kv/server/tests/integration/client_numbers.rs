//! Tests on real servers that no timestamp or lock TTL from a client can block a key or garbage collection
//! forever.

use std::fmt::Debug;

use bytes::Bytes;
use client::Client;
use kv::client::Transaction;
use kv::codec::{encode_key, encode_version};
use kv::txn::mvcc::{Kind, Lock, Write};
use kv::txn::time::at_ms;
use proto::kvrpcpb::*;
use proto::recoverypb::KeyFormat;
use rpc::tikvpb::tikv_client::TikvClient;

use crate::support;
use crate::support::cluster::Cluster;
use crate::support::one_store::{commit, read};
use crate::support::wait::until;

const HOUR_MS: u64 = 3_600_000;
const KEY: Bytes = Bytes::from_static(b"k");

#[track_caller]
fn assert_rejected(response: impl Debug, reason: &str) {
    let response = format!("{response:?}");
    assert!(response.contains(reason), "not rejected with {reason:?}: {response}");
}

fn prewrite(context: Option<Context>, start_version: u64, lock_ttl: u64) -> PrewriteRequest {
    let mutations = vec![Mutation { op: Op::Put.into(), key: KEY, value: "v".into() }];
    PrewriteRequest { context, mutations, primary_lock: KEY, start_version, lock_ttl, ..Default::default() }
}

/// Stores a lock with a raw write, which bypasses the checks of its timestamp and TTL. The cluster must allow
/// both raw and transactional requests (`KeyFormat::Mixed`).
async fn store_lock(client: &mut Client, key: &str, primary: &'static str, ts: u64, ttl_ms: u64) {
    let lock = Lock { primary: primary.into(), ts, ttl_ms, kind: Kind::Put, short_value: Some("v".into()) };
    client.put("lock", &encode_key(key.as_bytes()), &lock.encode()).await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_stores_a_future_timestamp() {
    let cluster = Cluster::start(1).await;
    let mut client = cluster.client().await;
    let (mut store, context) = cluster.direct(&KEY).await;
    let now = client.pd().timestamp().await.unwrap();
    for ts in [now + at_ms(HOUR_MS), u64::MAX - 1] {
        assert_rejected(store.kv_prewrite(prewrite(context, ts, 3000)).await, "in the future");
        let rollback = BatchRollbackRequest { context, start_version: ts, keys: vec![KEY] };
        assert_rejected(store.kv_batch_rollback(rollback).await, "in the future");
        let cleanup = CleanupRequest { context, key: KEY, start_version: ts, current_ts: 0 };
        assert_rejected(store.kv_cleanup(cleanup).await, "in the future");
        let check = CheckTxnStatusRequest { context, primary_key: KEY, lock_ts: ts, ..Default::default() };
        let check = CheckTxnStatusRequest { rollback_if_not_exist: true, ..check };
        assert_rejected(store.kv_check_txn_status(check).await, "in the future");
    }

    assert_eq!(store.kv_prewrite(prewrite(context, now, 0)).await.unwrap().into_inner().errors, []);
    for ts in [now + at_ms(HOUR_MS), u64::MAX - 1] {
        let request = CommitRequest { context, start_version: now, keys: vec![KEY], commit_version: ts };
        assert_rejected(store.kv_commit(request).await, "in the future");
        let whole_region =
            ResolveLockRequest { context, start_version: now, commit_version: ts, ..Default::default() };
        let by_key = ResolveLockRequest { keys: vec![KEY], ..whole_region.clone() };
        let txn_infos = vec![TxnInfo { txn: now, status: ts }];
        for resolve in [whole_region, by_key, ResolveLockRequest { context, txn_infos, ..Default::default() }]
        {
            assert_rejected(store.kv_resolve_lock(resolve).await, "in the future");
        }
    }
    commit(&mut client, "k", b"writable").await.unwrap();
    assert_eq!(read(&mut client, "k").await.unwrap(), b"writable");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn no_request_stores_an_excessive_ttl() {
    let cluster = Cluster::start(1).await;
    let mut client = cluster.client().await;
    let (mut store, context) = cluster.direct(&KEY).await;
    let now = client.pd().timestamp().await.unwrap();
    let heartbeat = |advise_lock_ttl| TxnHeartBeatRequest {
        context,
        primary_lock: KEY,
        start_version: now,
        advise_lock_ttl,
    };
    assert_eq!(store.kv_prewrite(prewrite(context, now, 3000)).await.unwrap().into_inner().errors, []);
    for ttl_ms in [3 * HOUR_MS, 1 << 50, u64::MAX] {
        assert_rejected(store.kv_prewrite(prewrite(context, now, ttl_ms)).await, "is too long");
        assert_rejected(store.kv_txn_heart_beat(heartbeat(ttl_ms)).await, "is too long");
    }
    assert_eq!(store.kv_txn_heart_beat(heartbeat(0)).await.unwrap().into_inner().lock_ttl, 3000);

    let mut txn = Transaction::begin(&mut client).await.unwrap();
    txn.set_lock_ttl(u64::MAX);
    txn.put("other", "v");
    assert_rejected(txn.commit().await, "is too long");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn timestamps_and_ttls_of_official_clients_are_accepted() {
    let cluster = Cluster::start(1).await;
    let (mut store, context) = cluster.direct(&KEY).await;
    // A transaction that has run for five hours, and asks for one more.
    let start_version = cluster.client().await.pd().timestamp().await.unwrap() - at_ms(5 * HOUR_MS);
    let locked = store.kv_prewrite(prewrite(context, start_version, 5 * HOUR_MS + 20_000)).await;
    assert_eq!(locked.unwrap().into_inner().errors, []);
    let heartbeat =
        TxnHeartBeatRequest { context, primary_lock: KEY, start_version, advise_lock_ttl: 6 * HOUR_MS };
    assert_eq!(store.kv_txn_heart_beat(heartbeat).await.unwrap().into_inner().lock_ttl, 6 * HOUR_MS);

    let get = GetRequest { context, key: KEY, version: u64::MAX };
    assert!(store.kv_get(get.clone()).await.unwrap().into_inner().error.unwrap().locked.is_some());
    let force = CheckTxnStatusRequest {
        context,
        primary_key: KEY,
        lock_ts: start_version,
        caller_start_ts: u64::MAX,
        current_ts: u64::MAX,
        rollback_if_not_exist: true,
        ..Default::default()
    };
    let status = store.kv_check_txn_status(force).await.unwrap().into_inner();
    assert_eq!(status.action(), Action::TtlExpireRollback);
    assert!(store.kv_get(get).await.unwrap().into_inner().not_found);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_commits_while_the_scheduler_is_down() {
    let mut cluster = Cluster::start(1).await;
    let mut client = cluster.client().await;
    let (mut store, context) = cluster.direct(&KEY).await;
    let start_version = client.pd().timestamp().await.unwrap();
    assert_eq!(
        store.kv_prewrite(prewrite(context, start_version, 3000)).await.unwrap().into_inner().errors,
        []
    );
    let mut commit_version = 0;
    until("two seconds have passed", async || {
        commit_version = client.pd().timestamp().await.unwrap();
        commit_version > start_version + at_ms(2000)
    })
    .await;
    cluster.stop_scheduler().await;
    let request = CommitRequest { context, start_version, keys: vec![KEY], commit_version };
    let future = CommitRequest { commit_version: commit_version + at_ms(HOUR_MS), ..request.clone() };
    assert_rejected(store.kv_commit(future).await, "cannot check a timestamp");
    assert_eq!(store.kv_commit(request).await.unwrap().into_inner(), CommitResponse::default());
    cluster.stop_store(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn extreme_timestamps_and_ttls_from_before_an_upgrade_do_not_block_gc() {
    let mut cluster = Cluster::start(1).await;
    cluster.set_key_format(KeyFormat::Mixed).await;
    let mut client = cluster.client().await;
    let now = client.pd().timestamp().await.unwrap();
    let future = now + at_ms(1000 * HOUR_MS);
    store_lock(&mut client, "endless", "endless", now - 1, u64::MAX).await;
    store_lock(&mut client, "no-primary", "missing", now - 2, 1000 * HOUR_MS).await;
    store_lock(&mut client, "future", "future", future, 3000).await;
    // A transaction whose primary key is committed in the future, and whose secondary key is still locked.
    let committed = Write { kind: Kind::Put, start_ts: now, short_value: Some("v".into()) };
    client.put("write", &encode_version(b"primary", future), &committed.encode()).await.unwrap();
    store_lock(&mut client, "secondary", "primary", now, 3000).await;

    cluster.stop_as_older_release().await;
    let mut client = cluster.collect_garbage(async |_| true).await;
    let locks = client.scan("lock", b"", b"", 10).await.unwrap();
    assert_eq!(locks.into_iter().map(|(key, _)| key).collect::<Vec<_>>(), [encode_key(b"future")]);
    assert!(client.get("write", &encode_version(b"secondary", future)).await.unwrap().is_some());
    commit(&mut client, "endless", b"writable").await.unwrap();

    // The repair that the book describes for keys with a future timestamp.
    cluster.set_key_format(KeyFormat::Mixed).await;
    client.delete("lock", &encode_key(b"future")).await.unwrap();
    client.delete("write", &encode_version(b"primary", future)).await.unwrap();
    cluster.set_key_format(KeyFormat::Transactional).await;
    commit(&mut client, "future", b"writable").await.unwrap();
    commit(&mut client, "primary", b"writable").await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standalone_store_bounds_ttls_and_accepts_any_timestamps() {
    let dir = tempfile::tempdir().unwrap();
    let running = server::server::start(support::standalone(dir.path())).await.unwrap();
    let mut store = TikvClient::connect(format!("http://{}", running.addr)).await.unwrap();
    assert_rejected(store.kv_prewrite(prewrite(None, 5, u64::MAX)).await, "is too long");
    assert_eq!(store.kv_prewrite(prewrite(None, 1 << 62, 3000)).await.unwrap().into_inner().errors, []);
    drop(store);
    running.stop().await.unwrap();
}
