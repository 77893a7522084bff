//! Tests that expired locks and collected versions cause an error, and never a wrong result.

use bytes::Bytes;
use client::Client;
use kv::client::{Call, Link};
use kv::codec::encode_key;
use launcher::Signal;
use proto::kvrpcpb::*;
use rpc::tikvpb::tikv_client::TikvClient;
use tokio::task::block_in_place;
use tools::regions::Regions;

use crate::support::cluster::Cluster;
use crate::support::one_store::{commit, read};
use crate::support::preload::Preload;
use crate::support::site::Site;
use crate::support::wait::{TIMEOUT, client_options, poll, until};
use crate::support::{assert_contains, channel};

async fn send<C: Call>(client: &mut Client, key: &str, request: C) -> C::Answer {
    poll("a response", async || client.send(&encode_key(key.as_bytes()), request.clone()).await.ok()).await
}

/// Requests a pessimistic lock that has expired at once, and returns the errors.
async fn lock(
    client: &mut Client,
    start_version: u64,
    primary: &'static str,
    key: &'static str,
) -> Vec<KeyError> {
    let request = PessimisticLockRequest {
        mutations: vec![KeyToLock { key: key.into(), assertion: 0 }],
        primary_lock: primary.into(),
        start_version,
        for_update_ts: client.pd().timestamp().await.unwrap(),
        lock_ttl: 1,
        ..Default::default()
    };
    send(client, key, request).await.errors
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_cannot_take_a_lock_again_that_it_has_lost() {
    let cluster = Cluster::start(1).await;
    let mut client = cluster.client().await;
    // In the second case, the request for the primary key is still on its way.
    for (primary, key) in [("counter", "counter"), ("delayed", "other")] {
        let start_ts = client.pd().timestamp().await.unwrap();
        assert_eq!(lock(&mut client, start_ts, primary, key).await, []);
        commit(&mut client, key, b"1").await.unwrap();
        let errors = lock(&mut client, start_ts, primary, primary).await;
        assert!(errors.iter().any(|error| !error.retryable.is_empty()), "{primary}: {errors:?}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_rollback_of_a_whole_region_does_not_undo_a_part_of_a_committed_transaction() {
    let cluster = Cluster::start(1).await;
    let mut client = cluster.client().await;
    Regions::new(client.pd().clone(), TIMEOUT).split(&[encode_key(b"m").into()]).await.unwrap();
    let start_version = client.pd().timestamp().await.unwrap();
    assert_eq!(lock(&mut client, start_version, "former primary", "stale").await, []);
    for key in ["a", "z"] {
        let mutations = vec![Mutation { key: key.into(), value: "new".into(), ..Default::default() }];
        let prewrite = PrewriteRequest {
            mutations,
            primary_lock: "a".into(),
            start_version,
            lock_ttl: 600_000,
            ..Default::default()
        };
        assert_eq!(send(&mut client, key, prewrite).await.errors, []);
    }
    let commit_version = client.pd().timestamp().await.unwrap();
    let commit = CommitRequest { start_version, commit_version, keys: vec!["a".into()], context: None };
    assert_eq!(send(&mut client, "a", commit).await.error, None);
    // TiKV's Rust crate sends this after it has met the stale lock, and has checked the former primary key.
    let rollback = ResolveLockRequest { start_version, ..Default::default() };
    assert_eq!(send(&mut client, "stale", rollback).await.error, None);
    assert_eq!(client.scan("lock", b"", b"", 10).await.unwrap(), []);
    assert_eq!(
        (read(&mut client, "z").await.unwrap(), read(&mut client, "stale").await),
        (b"new".into(), None)
    );
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_is_cut_off_from_the_scheduler_rejects_transactions_that_are_too_old() {
    let mut site = Site::new();
    let network = match Preload::network(&site.path("network")) {
        Ok(network) => network,
        Err(reason) => return launcher::skip(&reason),
    };
    std::fs::write(site.path("store.toml"), "[server]\nreserve_bytes = 0\nversion_life_ms = 0").unwrap();
    site.start_scheduler("--manual");
    for n in 1..=3 {
        site.spawn_store_with(n, &if n == 3 { network.variables() } else { String::new() }, "");
        site.expect_stores(n.into());
    }
    let mut client = Client::connect(site.address(2379), client_options()).await.unwrap();
    commit(&mut client, "key", b"old").await.unwrap();
    let version = client.pd().timestamp().await.unwrap();
    commit(&mut client, "key", b"new").await.unwrap();
    let region = client.pd().region_at(b"").await.unwrap().region;
    block_in_place(|| site.ctl(&format!("region transfer {} 1", region.id)));
    site.expect_log("store3", "listens on");

    network.cut(site.address(2379));
    std::fs::write(site.path("store.toml"), "[server]\nreserve_bytes = 0\nversion_life_ms = 200").unwrap();
    // As a leader that the scheduler does not know, store 3 would keep the others from collecting.
    site.signal("store3", Signal::STOP);
    for n in [1, 2] {
        site.kill(&format!("store{n}"));
        site.start_store(n);
    }
    until("the old version is collected", async || {
        _ = block_in_place(|| site.run(&format!("tinykv-ctl region transfer {} 1", region.id)));
        client.scan("write", b"", b"", 10).await.unwrap().len() == 1
    })
    .await;
    site.signal("store3", Signal::CONT);

    let peer = region.peers.iter().find(|peer| peer.store_id == 3).copied();
    let context = Some(Context { region_id: region.id, region_epoch: region.region_epoch, peer, term: 0 });
    let mut store = TikvClient::new(channel(site.address(20163)).await);
    let response = poll("store 3 leads", async || {
        // The command cannot see its success, because the new leader does not reach the scheduler.
        _ = block_in_place(|| site.run(&format!("tinykv-ctl --timeout 1 region transfer {} 3", region.id)));
        let response = store.kv_get(GetRequest { context, key: Bytes::from("key"), version }).await.ok()?;
        Some(response.into_inner()).filter(|response| response.region_error.is_none())
    });
    assert_contains(&format!("{:?}", response.await), &["too old"]);
}
