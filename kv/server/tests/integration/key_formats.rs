//! Tests on real servers that raw requests and transactions do not damage each other's data.

use std::fmt::Debug;
use std::process::Command;

use bytes::Bytes;
use client::Client;
use kv::client::Transaction;
use kv::codec::{decode_key, encode_key, encode_version};
use kv::txn::mvcc::Write;
use proto::kvrpcpb::*;
use proto::raft_cmdpb::{AdminCmdType, AdminRequest, RaftCmdRequest, RaftRequestHeader, SplitRequest};
use proto::recoverypb::KeyFormat;
use rpc::controlpb::control_client::ControlClient;
use rpc::tikvpb::tikv_client::TikvClient;
use server::config::Config;
use tools::regions::{self, Regions};

use crate::support;
use crate::support::cluster::Cluster;
use crate::support::one_store::{commit, read};
use crate::support::wait::{TIMEOUT, until};

/// A value that is too long to be inlined in a transaction's write record, so that it is stored in the column
/// family `default`.
const LONG_VALUE: &[u8] = &[b'x'; 1000];

#[track_caller]
fn assert_rejected(outcome: impl Debug, format: &str) {
    let outcome = format!("{outcome:?}");
    assert!(outcome.contains(&format!("key format is {format}")), "not rejected as {format}: {outcome}");
}

async fn split(client: &mut Client, key: &[u8]) -> Result<(), regions::Error> {
    Regions::new(client.pd().clone(), TIMEOUT).split(&[Bytes::copy_from_slice(key)]).await.map(drop)
}

async fn boundaries(client: &mut Client) -> Vec<Bytes> {
    let regions = Regions::new(client.pd().clone(), TIMEOUT).list().await.unwrap();
    regions.into_iter().skip(1).map(|info| info.region.start_key).collect()
}

async fn scan(client: &mut Client) -> Vec<Bytes> {
    let pairs = Transaction::begin(client).await.unwrap().scan(b"", b"", usize::MAX).await.unwrap();
    pairs.into_iter().map(|(key, _)| key).collect()
}

async fn delete_all(cluster: &Cluster, cf: &str) -> RawDeleteRangeResponse {
    let (mut store, context) = cluster.direct(b"a").await;
    let request = RawDeleteRangeRequest { context, cf: cf.to_owned(), ..Default::default() };
    store.raw_delete_range(request).await.unwrap().into_inner()
}

fn small_regions(config: &mut Config) {
    config.raftstore.region_bytes_max = 12_000;
    config.raftstore.region_split_bytes = 8_000;
    config.raftstore.split_check_ticks = 2;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raw_split_rejects_transactions_until_the_administrator_overrides_the_format() {
    let cluster = Cluster::start(3).await;
    let ctl = |args: &str| {
        let mut command = Command::new(env!("CARGO_BIN_EXE_tinykv-ctl"));
        command.args(args.split(' ')).env("TINYKV_SCHEDULER", cluster.scheduler_addr());
        let output = tokio::task::block_in_place(|| command.output().unwrap());
        assert!(output.status.success(), "{args}: {output:?}");
        String::from_utf8(output.stdout).unwrap()
    };
    let mut client = cluster.client().await;
    ctl("put hello world");
    assert_eq!(read(&mut client, "hello").await, None);
    ctl("region split --raw m");
    assert_rejected(commit(&mut client, "a", b"1").await, "raw");
    assert_rejected(Transaction::begin(&mut client).await.unwrap().scan(b"", b"", 9).await, "raw");
    assert_eq!(ctl("key-format"), "raw\n");
    ctl("--cf lock put z 1");

    assert_eq!(ctl("key-format transactional --json"), "{\"key_format\":\"transactional\"}\n");
    commit(&mut client, "a", b"1").await.unwrap();
    commit(&mut client, "z", b"2").await.unwrap();
    assert_eq!(scan(&mut client).await, ["a", "z"]);
    until("the override reaches the store", async || client.put("lock", b"z", b"1").await.is_err()).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_rejects_every_raw_write_that_would_damage_it() {
    let cluster = Cluster::start(1).await;
    let mut client = cluster.client().await;
    commit(&mut client, "a", LONG_VALUE).await.unwrap();
    let (_, record) = client.scan("write", b"", b"", 1).await.unwrap().remove(0);
    let value_key = Bytes::from(encode_version(b"a", Write::decode(record).unwrap().start_ts));
    let (mut store, context) = cluster.direct(b"a").await;
    let lock_key = Bytes::from(encode_key(b"a"));
    for (cf, key) in [("", &value_key), ("write", &value_key), ("lock", &lock_key), ("lock", &"k".into())] {
        assert_rejected(client.put(cf, key, b"raw").await, "transactional");
        assert_rejected(client.delete(cf, key).await, "transactional");
        assert_rejected(client.compare_and_swap(cf, key, Some(LONG_VALUE), b"raw").await, "transactional");
        let keys = vec!["harmless".into(), key.clone()];
        let pairs = keys.iter().cloned().map(|key| KvPair { key, ..Default::default() }).collect();
        let put = RawBatchPutRequest { context, pairs, cf: cf.to_owned() };
        assert_rejected(store.raw_batch_put(put).await.unwrap().into_inner().error, "transactional");
        let delete = RawBatchDeleteRequest { context, keys, cf: cf.to_owned() };
        assert_rejected(store.raw_batch_delete(delete).await.unwrap().into_inner().error, "transactional");
    }
    assert_rejected(delete_all(&cluster, "lock").await.error, "transactional");
    assert_rejected(delete_all(&cluster, "write").await.error, "transactional");

    client.put("", b"hello", b"world").await.unwrap();
    assert_eq!(delete_all(&cluster, "").await, RawDeleteRangeResponse::default());
    assert_eq!(client.get("", b"hello").await.unwrap(), None);
    assert_eq!(read(&mut client, "a").await.unwrap(), LONG_VALUE);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_scans_skip_the_values_of_transactions() {
    let mut cluster = Cluster::start(1).await;
    let mut client = cluster.client().await;
    for key in ["a", "c", "e"] {
        commit(&mut client, key, LONG_VALUE).await.unwrap();
    }
    for key in [b"b", b"d"] {
        client.put("", key, b"raw").await.unwrap();
    }
    let keys = |pairs: Vec<KvPair>| Vec::from_iter(pairs.into_iter().map(|pair| pair.key));
    // The second round has the data of a release that stored no key format.
    for _ in 0..2 {
        let (mut store, context) = cluster.direct(b"a").await;
        for (reverse, expected) in [(false, ["b", "d"]), (true, ["d", "b"])] {
            let scan = RawScanRequest { context, limit: 2, reverse, ..Default::default() };
            assert_eq!(keys(store.raw_scan(scan).await.unwrap().into_inner().kvs), expected);
        }
        let scan = RawBatchScanRequest {
            context,
            ranges: vec![KeyRange::default()],
            each_limit: 9,
            ..Default::default()
        };
        assert_eq!(keys(store.raw_batch_scan(scan).await.unwrap().into_inner().kvs), ["b", "d"]);
        assert_eq!(client.scan("write", b"", b"", 9).await.unwrap().len(), 3);
        client = cluster.upgrade().await;
    }
    cluster.set_key_format(KeyFormat::Mixed).await;
    assert_eq!(client.scan("", b"", b"", 9).await.unwrap().len(), 5);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_raw_scan_leaves_the_key_format_to_the_data() {
    let mut cluster = Cluster::start(1).await;
    cluster.client().await.put("", &encode_version(b"a", 5), b"raw").await.unwrap();
    assert_eq!(cluster.upgrade().await.scan("", b"", b"", 9).await.unwrap().len(), 1);
    assert_eq!(cluster.key_format().await, KeyFormat::Undecided);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_rejects_splits_at_raw_keys() {
    let cluster = Cluster::start(1).await;
    let mut client = cluster.client().await;
    commit(&mut client, "a", b"1").await.unwrap();
    for key in [b"m".to_vec(), encode_version(b"a", 7)] {
        let outcome = split(&mut client, &key).await;
        assert!(matches!(outcome, Err(regions::Error::Refused(_))), "{outcome:?}");
        assert_rejected(outcome, "transactional");
    }
    let Context { region_id, region_epoch, peer, .. } = cluster.direct(b"a").await.1.unwrap();
    let request = SplitRequest {
        split_key: "m".into(),
        new_region_id: 900,
        new_peer_ids: vec![901],
        right_derive: true,
    };
    let admin =
        AdminRequest { cmd_type: AdminCmdType::Split.into(), split: Some(request), ..Default::default() };
    let header = RaftRequestHeader { region_id, region_epoch, peer, ..Default::default() };
    let command = RaftCmdRequest { header: Some(header), admin_request: Some(admin), ..Default::default() };
    let address = format!("http://{}", cluster.stores[0].as_ref().unwrap().addr);
    assert_rejected(ControlClient::connect(address).await.unwrap().command(command).await, "transactional");

    split(&mut client, &encode_key(b"m")).await.unwrap();
    assert_eq!(boundaries(&mut client).await, [encode_key(b"m")]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn neutral_and_invalid_requests_leave_the_key_format_undecided() {
    let cluster = Cluster::start(1).await;
    let mut client = cluster.client().await;
    client.put("", b"hello", b"world").await.unwrap();
    assert_eq!(client.get("lock", b"hello").await.unwrap(), None);
    assert_eq!(delete_all(&cluster, "").await, RawDeleteRangeResponse::default());
    assert_eq!(scan(&mut client).await, [""; 0]);
    split(&mut client, &encode_key(b"m")).await.unwrap();
    client.put("lock", b"", b"an empty key").await.unwrap_err();
    let in_two_regions = ["a".into(), "z".into()];
    Regions::new(client.pd().clone(), TIMEOUT).split(&in_two_regions).await.unwrap_err();
    assert_eq!(cluster.key_format().await, KeyFormat::Undecided);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_the_request_that_decides_the_key_format_needs_the_scheduler() {
    let mut cluster = Cluster::start(1).await;
    let (mut store, context) = cluster.direct(b"a").await;
    let mut put = async |cf: &str| {
        let request = RawPutRequest { context, key: "a".into(), cf: cf.to_owned(), ..Default::default() };
        store.raw_put(request).await.unwrap().into_inner()
    };
    cluster.stop_scheduler().await;
    assert_eq!(put("default").await, RawPutResponse::default());
    assert!(put("lock").await.region_error.is_some_and(|error| error.server_is_busy.is_some()));
    cluster.start_scheduler(1).await;
    until("the format is decided", async || put("lock").await == RawPutResponse::default()).await;
    cluster.stop_scheduler().await;
    assert_eq!(put("write").await, RawPutResponse::default());
    cluster.stop_store(0).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn exactly_one_of_two_concurrent_requests_decides_the_key_format() {
    let cluster = Cluster::start(3).await;
    let (mut raw, mut transactional) = (cluster.client().await, cluster.client().await);
    split(&mut raw, &encode_key(b"m")).await.unwrap();
    let mut regions = Regions::new(raw.pd().clone(), TIMEOUT);
    for (info, store) in regions.list().await.unwrap().iter().zip(1..) {
        regions.transfer_leader(info.region.id, info.region.peers[store].store_id).await.unwrap();
    }
    let (put, committed) = tokio::join!(raw.put("lock", b"a", b"1"), commit(&mut transactional, "z", b"1"));
    assert_ne!(put.is_ok(), committed.is_ok(), "{put:?} {committed:?}");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn automatic_splits_of_raw_data_keep_transactions_possible() {
    let cluster = Cluster::start_with(1, small_regions).await;
    let mut client = cluster.client().await;
    for n in 0..30 {
        client.put("", format!("k{n:02}").as_bytes(), LONG_VALUE).await.unwrap();
    }
    until("the data is split", async || boundaries(&mut client).await.len() >= 2).await;
    for boundary in boundaries(&mut client).await {
        assert!(decode_key(&boundary).is_some(), "{boundary:?} is not an encoded key");
    }
    commit(&mut client, "z", b"1").await.unwrap();
    assert_eq!(scan(&mut client).await, ["z"]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_keys_with_a_long_common_prefix_are_still_split() {
    let cluster = Cluster::start_with(1, small_regions).await;
    let mut client = cluster.client().await;
    for n in 0..16 {
        client.put("", format!("user:profile:{n:02}").as_bytes(), LONG_VALUE).await.unwrap();
    }
    let is_inside_prefix = |key: &Bytes| key.starts_with(b"user:profile:");
    until("the data is split", async || boundaries(&mut client).await.iter().any(is_inside_prefix)).await;
    assert_rejected(commit(&mut client, "a", b"1").await, "raw");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_cluster_treats_keys_that_look_transactional_as_raw_data() {
    let cluster = Cluster::start_with(1, |config| config.server.version_life_ms = 100).await;
    let mut client = cluster.client().await;
    let (key, garbage) = (encode_version(b"a", 5), Write::rollback(5).encode());
    client.put("", &key, b"1").await.unwrap();
    client.put("write", &key, &garbage).await.unwrap();
    assert_rejected(commit(&mut client, "a", b"1").await, "raw");
    // In a transactional cluster, the second of these safe points would have the record removed.
    for _ in 0..10 {
        let now = client.pd().timestamp().await.unwrap();
        client.pd().update_gc_safe_point(now).await.unwrap();
        tokio::time::sleep(std::time::Duration::from_millis(100)).await;
    }
    assert_eq!(client.get("write", &key).await.unwrap(), Some(garbage));
    assert_eq!(delete_all(&cluster, "").await, RawDeleteRangeResponse::default());
    assert_eq!(client.get("", &key).await.unwrap(), None);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn transactional_data_from_before_an_upgrade_is_protected() {
    let mut cluster = Cluster::start(1).await;
    let mut client = cluster.client().await;
    split(&mut client, &encode_key(b"m")).await.unwrap();
    commit(&mut client, "z", LONG_VALUE).await.unwrap();
    // The raw steps go to the first region, which is empty.
    let mut client = cluster.upgrade().await;
    assert_rejected(split(&mut client, b"c").await, "transactional");
    let mut client = cluster.upgrade().await;
    assert_rejected(client.put("write", b"c", b"1").await, "transactional");

    let mut client = cluster.upgrade().await;
    let (mut store, context) = cluster.direct(b"z").await;
    let request = RawDeleteRangeRequest { context, ..Default::default() };
    assert_eq!(
        store.raw_delete_range(request).await.unwrap().into_inner(),
        RawDeleteRangeResponse::default()
    );
    assert_eq!(read(&mut client, "z").await.unwrap(), LONG_VALUE);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_data_from_before_an_upgrade_is_protected() {
    let mut cluster = Cluster::start(1).await;
    cluster.client().await.put("write", b"k", b"1").await.unwrap();
    let mut client = cluster.upgrade().await;
    assert_rejected(commit(&mut client, "a", b"1").await, "raw");
    client.put("write", b"k", b"2").await.unwrap();
    cluster.stop().await;
}

/// Tests that a cluster with both raw and transactional data works after an upgrade.
///
/// The steps are:
///
/// 1. Write the raw key `hello` to each column family in `families`.
/// 2. Split the cluster at raw (unencoded) keys, and commit transactions on both sides of the splits.
/// 3. Simulate the upgrade. Erase the setting that says whether the cluster holds raw or transactional data,
///    which older releases lack, and restart the store.
/// 4. Check that scans, lock resolution and garbage collection work.
async fn heal(families: &[&str]) -> (Cluster, Client) {
    let mut cluster = Cluster::start(1).await;
    cluster.set_key_format(KeyFormat::Mixed).await;
    let mut client = cluster.client().await;
    for cf in families {
        client.put(cf, b"hello", b"world").await.unwrap();
    }
    split(&mut client, b"m").await.unwrap();
    split(&mut client, b"raw-key-with-a-long-name").await.unwrap();
    let keys = ["a", "m", "raw-key", "raw-key-a", "z"];
    for value in ["old", "new"] {
        let mut txn = Transaction::begin(&mut client).await.unwrap();
        keys.into_iter().for_each(|key| txn.put(key, value));
        // The secondary keys stay locked.
        txn.commit().await.unwrap();
    }

    cluster.stop_as_older_release().await;
    let records = keys.len() + usize::from(families.contains(&"write"));
    let count = async |client: &mut Client| client.scan("write", b"", b"", 99).await.unwrap().len();
    let mut client = cluster.collect_garbage(async |client| count(client).await == records).await;
    assert_eq!(scan(&mut client).await, keys);
    for cf in families {
        assert_eq!(client.get(cf, b"hello").await.unwrap().unwrap(), "world");
        client.put(cf, b"hello", b"again").await.unwrap();
    }
    commit(&mut client, "z", b"newer").await.unwrap();
    split(&mut client, b"t").await.unwrap();
    (cluster, client)
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_with_raw_region_boundaries_and_transactions_recovers() {
    let (cluster, mut client) = heal(&["default"]).await;
    assert_rejected(split(&mut client, &encode_version(b"z", 7)).await, "transactional");
    assert_rejected(client.delete("lock", &encode_key(b"z")).await, "transactional");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn cluster_with_raw_keys_among_transaction_records_recovers() {
    let (cluster, _) = heal(&["default", "lock", "write"]).await;
    assert_eq!(cluster.key_format().await, KeyFormat::Mixed);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_standalone_store_keeps_its_format_across_restarts() {
    for format in ["raw", "transactional"] {
        let dir = tempfile::tempdir().unwrap();
        for is_restart in [false, true] {
            let running = server::server::start(support::standalone(dir.path())).await.unwrap();
            let store = TikvClient::connect(format!("http://{}", running.addr)).await.unwrap();
            let write = async |is_raw: bool| {
                let key = Bytes::from("k");
                if is_raw {
                    let put = RawPutRequest { key, cf: "lock".to_owned(), ..Default::default() };
                    return store.clone().raw_put(put).await.unwrap().into_inner().error;
                }
                let mutations = vec![Mutation { key: key.clone(), ..Default::default() }];
                let prewrite =
                    PrewriteRequest { mutations, primary_lock: key, start_version: 5, ..Default::default() };
                let errors = store.clone().kv_prewrite(prewrite).await.unwrap().into_inner().errors;
                errors.into_iter().map(|error| error.abort).collect()
            };
            if !is_restart {
                assert_eq!(write(format == "raw").await, "");
            }
            assert_rejected(write(format != "raw").await, format);
            drop(store);
            running.stop().await.unwrap();
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_region_that_cannot_split_is_reported_until_its_remedy_has_run() {
    let cluster = Cluster::start_with(1, small_regions).await;
    let mut client = cluster.client().await;
    commit(&mut client, "a", b"1").await.unwrap();
    for n in 0..40 {
        client.put("", format!("user:profile:{n:02}").as_bytes(), LONG_VALUE).await.unwrap();
    }
    let health = support::wait::poll("the region is reported", async || {
        client.pd().health(0).await.ok().filter(|health| health.problems.concat().contains("cannot be split"))
    })
    .await;
    assert_eq!(health.state, "degraded");
    support::assert_contains(&health.problems[0], &["`tinykv-ctl key-format mixed`"]);
    let (_, page) = support::http(cluster.stores[0].as_ref().unwrap().status_addr.unwrap(), "/").await;
    support::assert_contains(&page, &["cannot be split"]);
    cluster.set_key_format(KeyFormat::Mixed).await;
    until("the cluster is healthy", async || client.pd().health(0).await.unwrap().state == "healthy").await;
    let is_inside_prefix = |key: &Bytes| key.starts_with(b"user:profile:");
    until("the data is split", async || boundaries(&mut client).await.iter().any(is_inside_prefix)).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_region_that_the_versions_of_one_key_fill_is_reported() {
    let cluster = Cluster::start_with(1, small_regions).await;
    let mut client = cluster.client().await;
    until("the region is reported", async || {
        commit(&mut client, "hot", &[7; 50_000]).await.unwrap();
        tokio::time::sleep(std::time::Duration::from_millis(50)).await;
        client.pd().health(0).await.unwrap().problems.concat().contains("the versions of one key fill it")
    })
    .await;
    cluster.stop().await;
}
