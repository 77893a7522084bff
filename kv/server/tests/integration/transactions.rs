//! Transactions on a real cluster: over several regions, while these split and lose their leaders.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use client::{Client, Options};
use kv::client::{Error, Link, Transaction};
use kv::codec::encode_key;
use proto::kvrpcpb::PessimisticRollbackRequest;
use tools::bank::Bank;
use tools::regions::Regions;

use crate::support;
use crate::support::Rng;
use crate::support::cluster::Cluster;
use crate::support::one_store::{commit, read};
use crate::support::wait::{TIMEOUT, until};

const BANK: Bank = Bank { accounts: 40, balance: 100 };

#[tokio::test(flavor = "multi_thread")]
async fn transaction_becomes_visible_atomically() {
    let cluster = Cluster::start(1).await;
    let (mut first_client, mut second_client) = (cluster.client().await, cluster.client().await);
    let mut early_txn = Transaction::begin(&mut second_client).await.unwrap();
    let mut txn = Transaction::begin(&mut first_client).await.unwrap();
    let long_value = vec![b'x'; 5000];
    txn.put("a", "1");
    txn.put("b", long_value.clone());
    assert_eq!(txn.get(b"a").await.unwrap(), Some("1".into()), "it sees its own writes");
    assert_eq!(early_txn.get(b"a").await.unwrap(), None, "nobody else does");
    txn.commit().await.unwrap().commit_secondaries(&mut first_client).await;
    assert_eq!(early_txn.get(b"b").await.unwrap(), None, "nor do those who began before");
    early_txn.put("a", "2");
    assert!(matches!(early_txn.commit().await, Err(Error::Conflict(_))), "the first to commit wins");

    let mut late_txn = Transaction::begin(&mut second_client).await.unwrap();
    assert_eq!(late_txn.get(b"b").await.unwrap(), Some(long_value.into()));
    late_txn.delete("a");
    late_txn.put("c", "3");
    let keys = late_txn.scan(b"", b"", 10).await.unwrap().into_iter().map(|(key, _)| key);
    assert_eq!(keys.collect::<Vec<_>>(), ["b", "c"]);
    late_txn.commit().await.unwrap();

    let mut huge_txn = Transaction::begin(&mut first_client).await.unwrap();
    huge_txn.put("d", vec![7; 9 << 20]);
    let result = huge_txn.commit().await;
    assert!(
        matches!(result, Err(Error::Refused(_))),
        "no entry holds it, however often it is tried: {result:?}"
    );
    cluster.stop().await;
}

/// Tests a batch get with few keys but large values. The store first tries it on a Tokio worker thread, finds
/// the response too large, and must repeat it on a blocking thread.
#[tokio::test(flavor = "multi_thread")]
async fn a_batch_get_of_a_few_large_values_returns_them_all() {
    let cluster = Cluster::start(1).await;
    let (mut client, value) = (cluster.client().await, vec![7; 200 << 10]);
    for key in ["a", "b", "c"] {
        support::one_store::commit(&mut client, key, &value).await.unwrap();
    }
    let (mut store, context) = cluster.direct(b"a").await;
    let (keys, version) = (vec!["a".into(), "b".into(), "c".into()], client.pd().timestamp().await.unwrap());
    let request = proto::kvrpcpb::BatchGetRequest { context, keys, version };
    let pairs = store.kv_batch_get(request).await.unwrap().into_inner().pairs;
    assert_eq!(pairs.iter().filter(|pair| pair.value == value).count(), 3);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn only_a_transaction_inside_one_region_commits_in_one_phase() {
    let cluster = Cluster::start(1).await;
    let mut client = cluster.client().await;
    let mut regions = Regions::new(client.pd().clone(), TIMEOUT);
    regions.split(&[encode_key(b"m").into()]).await.unwrap();
    let status_addr = cluster.stores[0].as_ref().unwrap().status_addr.unwrap();
    // The first transaction finds that its cached region has split.
    for (keys, is_allowed, total) in [(["a", "z"], true, 0), (["b", "c"], true, 1), (["d", "e"], false, 1)] {
        let mut txn = Transaction::begin(&mut client).await.unwrap();
        txn.set_one_phase_commit(is_allowed);
        keys.into_iter().for_each(|key| txn.put(key, "value"));
        txn.commit().await.unwrap().commit_secondaries(&mut client).await;
        let mut reader = Transaction::begin(&mut client).await.unwrap();
        assert_eq!(reader.get_all(&keys.map(Into::into)).await.unwrap(), vec![Some("value".into()); 2]);
        let (_, metrics) = support::http(status_addr, "/metrics").await;
        assert!(metrics.contains(&format!("\ntinykv_txn_one_phase_total {total}\n")), "{keys:?}: {metrics}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn concurrent_bank_transfers_preserve_the_total_balance() {
    let mut cluster = Cluster::start(3).await;
    let mut client = cluster.client().await;
    BANK.create_accounts(&mut client).await.unwrap();
    let stop = Arc::new(AtomicBool::new(false));
    let mut transfer_tasks = Vec::new();
    for seed in 0..4 {
        let (mut client, stop) = (cluster.client().await, stop.clone());
        transfer_tasks.push(tokio::spawn(async move {
            let (mut rng, mut transfers) = (Rng(seed), 0);
            while !stop.load(Ordering::Relaxed) {
                let (from, to) = (rng.below(BANK.accounts), rng.below(BANK.accounts));
                // A failed transfer may still have committed. Either way, the total is the same.
                transfers += Bank::transfer(&mut client, (from, to), rng.below(50), None).await.unwrap_or(0);
            }
            transfers
        }));
    }
    let mut regions = Regions::new(client.pd().clone(), TIMEOUT);
    for account in [10, 30, 20] {
        check(&mut client).await;
        regions.split(&[encode_key(&Bank::key(account)).into()]).await.unwrap();
    }
    check(&mut client).await;
    for index in 0..3 {
        cluster.stop_store(index).await;
        check(&mut client).await;
        cluster.start_store(index).await;
        check(&mut client).await;
    }
    stop.store(true, Ordering::Relaxed);
    for task in transfer_tasks {
        assert!(task.await.unwrap() > 0, "nobody has moved any money");
    }
    check(&mut client).await;
    cluster.stop().await;
}

async fn check(client: &mut Client) {
    let balances = BANK.balances(client).await.unwrap();
    assert_eq!(balances.len() as u64, BANK.accounts, "every account is there once");
    assert_eq!(balances.iter().sum::<u64>(), BANK.sum(), "{balances:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn gc_removes_old_versions_and_rejects_old_transactions() {
    let mut cluster = Cluster::start(1).await;
    let (mut client, mut other_client) = (cluster.client().await, cluster.client().await);
    let mut regions = Regions::new(client.pd().clone(), TIMEOUT);
    regions.split(&[encode_key(b"b").into()]).await.unwrap();
    let mut early_txn = Transaction::begin(&mut other_client).await.unwrap();
    for round in 0..20 {
        let mut txn = Transaction::begin(&mut client).await.unwrap();
        txn.put("a", format!("{round}"));
        txn.put("b", vec![round; 1000]);
        txn.put("c", "");
        txn.commit().await.unwrap().commit_secondaries(&mut client).await;
    }
    // This transaction commits only its primary key, as if its client had crashed. Garbage collection must
    // first resolve the remaining locks, so that none of its writes is lost.
    let mut abandoned = Transaction::begin(&mut client).await.unwrap();
    ["a", "b", "c"].into_iter().for_each(|key| abandoned.put(key, "last"));
    abandoned.commit().await.unwrap();

    cluster.stop_store(0).await;
    let is_collected = async |client: &mut Client| {
        let mut count = async |cf| client.scan(cf, b"", b"", 100).await.unwrap().len();
        (count("write").await, count("default").await, count("lock").await) == (3, 0, 0)
    };
    let mut client = cluster.collect_garbage(is_collected).await;
    // A store that has just started may not know the safe point yet.
    let is_too_old = |error| matches!(error, Error::Refused(reason) if reason.contains("too old"));
    until("the old transaction is rejected", async || early_txn.get(b"a").await.is_err_and(is_too_old)).await;
    let mut late_txn = Transaction::begin(&mut client).await.unwrap();
    for key in [b"a", b"b", b"c"] {
        assert_eq!(late_txn.get(key).await.unwrap(), Some("last".into()));
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn pessimistic_increments_wait_for_each_other_and_never_conflict() {
    let cluster = Cluster::start(1).await;
    let mut tasks = tokio::task::JoinSet::new();
    for _ in 0..4 {
        let mut client = cluster.client().await;
        tasks.spawn(async move {
            for _ in 0..10 {
                let mut txn = Transaction::begin(&mut client).await.unwrap();
                txn.set_lock_ttl(600_000);
                let count = txn.get_for_update(b"counter").await.unwrap().unwrap_or_default();
                txn.put("counter", [&count[..], b"1"].concat());
                txn.commit().await.unwrap();
            }
        });
    }
    tasks.join_all().await;
    let count = Transaction::begin(&mut cluster.client().await).await.unwrap().get(b"counter").await.unwrap();
    assert_eq!(count.unwrap().len(), 40);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deadlock_across_stores_aborts_one_transaction_before_any_lock_expires() {
    let cluster = Cluster::start(3).await;
    let (mut first_client, mut second_client) = (cluster.client().await, cluster.client().await);
    let mut regions = Regions::new(first_client.pd().clone(), TIMEOUT);
    regions.split(&[encode_key(b"m").into()]).await.unwrap();
    for (key, peer) in [(b"a", 0), (b"z", 1)] {
        let region = regions.at(&encode_key(key)).await.unwrap().region;
        regions.transfer_leader(region.id, region.peers[peer].store_id).await.unwrap();
    }
    let both_locked = tokio::sync::Barrier::new(2);
    let lock_both = async |client: &mut Client, first: &'static str, second: &'static str| {
        let mut txn = Transaction::begin(client).await.unwrap();
        txn.set_lock_ttl(600_000);
        txn.get_for_update(first.as_bytes()).await.unwrap();
        both_locked.wait().await;
        if let Err(error) = txn.get_for_update(second.as_bytes()).await {
            txn.rollback().await;
            return error.to_string();
        }
        txn.put(second, first);
        txn.commit().await.map_or_else(|error| error.to_string(), |_| "committed".to_owned())
    };
    let mut outcomes: [String; 2] =
        tokio::join!(lock_both(&mut first_client, "a", "z"), lock_both(&mut second_client, "z", "a")).into();
    outcomes.sort();
    assert!(outcomes[0] == "committed" && outcomes[1].contains("deadlock"), "{outcomes:?}");
    cluster.stop().await;
}

/// Each transaction locks one key, and writes the other's key without locking it. So at least one of the
/// waits is that of a prewrite.
#[tokio::test(flavor = "multi_thread")]
async fn a_deadlock_with_a_commit_is_detected_before_any_lock_expires() {
    let cluster = Cluster::start(1).await;
    let mut first_client = cluster.client().await;
    let (mut second_client, both_locked) = (first_client.clone(), tokio::sync::Barrier::new(2));
    let lock_both =
        async |client: &mut Client, first_key: &'static str, second_key: &'static str, locks_both: bool| {
            let mut txn = Transaction::begin(client).await?;
            txn.set_lock_ttl(600_000);
            txn.get_for_update(first_key.as_bytes()).await?;
            both_locked.wait().await;
            if locks_both && let Err(error) = txn.get_for_update(second_key.as_bytes()).await {
                txn.rollback().await;
                return Err(error);
            }
            txn.put(second_key, first_key);
            txn.commit().await.map(drop)
        };
    for locks_both in [false, true] {
        let outcomes: [_; 2] = tokio::join!(
            lock_both(&mut first_client, "a", "z", false),
            lock_both(&mut second_client, "z", "a", locks_both)
        )
        .into();
        let is_victim =
            |outcome: &_| matches!(outcome, Err(Error::Conflict(reason)) if reason.contains("deadlock"));
        // If both commit, the older one may give up by itself before the detector is asked.
        assert!(outcomes.iter().any(is_victim) || !locks_both, "{outcomes:?}");
        let has_ended = |outcome: &Result<(), Error>| matches!(outcome, Ok(()) | Err(Error::Conflict(_)));
        assert!(outcomes.iter().all(has_ended), "{outcomes:?}");
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_expired_pessimistic_lock_is_removed_with_a_short_attempt_timeout() {
    let cluster = Cluster::start(1).await;
    let mut crashed = cluster.client().await;
    let mut abandoned = Transaction::begin(&mut crashed).await.unwrap();
    abandoned.set_lock_ttl(1);
    abandoned.get_for_update(b"k").await.unwrap();
    let options =
        Options { timeout: TIMEOUT, attempt_timeout: Duration::from_millis(500), ..Options::default() };
    let mut client = Client::connect(&cluster.scheduler_addr(), options).await.unwrap();
    assert_eq!(Transaction::begin(&mut client).await.unwrap().get_for_update(b"k").await, Ok(None));
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_covers_the_keys_that_were_only_locked() {
    let cluster = Cluster::start(1).await;
    let (mut client, mut other_client) = (cluster.client().await, cluster.client().await);
    let mut txn = Transaction::begin(&mut client).await.unwrap();
    txn.set_lock_ttl(600_000);
    txn.get_for_update(b"written").await.unwrap();
    txn.get_for_update(b"only locked").await.unwrap();
    txn.put("written", "first");
    txn.commit().await.unwrap().commit_secondaries(&mut other_client).await;
    assert_eq!(other_client.scan("lock", b"", b"", 10).await.unwrap(), [], "the commit releases all locks");

    // This time, the lock on the key that is only read is removed, as if it had expired.
    let mut txn = Transaction::begin(&mut client).await.unwrap();
    txn.set_lock_ttl(600_000);
    txn.get_for_update(b"written").await.unwrap();
    txn.get_for_update(b"only locked").await.unwrap();
    txn.put("written", "depends on an outdated read");
    let release = PessimisticRollbackRequest {
        start_version: txn.start_ts(),
        for_update_ts: u64::MAX,
        keys: vec!["only locked".into()],
        ..Default::default()
    };
    assert_eq!(other_client.send(&encode_key(b"only locked"), release).await.unwrap().errors, []);
    commit(&mut other_client, "only locked", b"changed").await.unwrap();
    let outcome = txn.commit().await;
    assert!(
        matches!(&outcome, Err(Error::Conflict(reason)) if reason.contains("lost its lock")),
        "{outcome:?}"
    );
    assert_eq!(read(&mut other_client, "written").await.unwrap(), b"first");
    cluster.stop().await;
}
