//! Kills and freezes store processes under load, and checks the clients' histories.
//!
//! `make kill9` kills a hundred times (see `support/killing.rs`). The cluster must keep responding, and at
//! the end:
//!
//! - The history of all raw clients must be linearizable: no acknowledged write is lost, no write is applied
//!   twice, and no read is stale.
//! - With `GONE=1`, one of five stores never returns. All 100 regions must regain three replicas, and the
//!   history must still be linearizable.
//! - With `TXN=1`, transfers must keep the total of all accounts constant in every snapshot. Every
//!   acknowledged transfer must be present, and no lock may remain.

#![allow(clippy::unwrap_used, clippy::disallowed_methods)]

#[path = "integration/support/mod.rs"]
mod support;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use client::pd::RegionInfo;
use client::{Client, Error};
use cluster_tests::check::history::{Answer, Call, DataKey, History, Operation, Outcome};
use cluster_tests::check::linear::{self, Verdict};
use kv::client::{Transaction, resolve_locks};
use kv::codec::encode_key;
use scheduler_server::server::placement::Options as Placement;
use support::Rng;
use support::killing::{self, KillTest, Shared, variable, wait_for};
use support::wait::TIMEOUT;
use tools::bank::Bank;
use tools::regions::Regions;

/// The number of concurrent clients.
const CLIENTS: u64 = 4;
/// The number of keys that all clients work on at a time. They switch to new keys after each kill of a store.
const KEYS: u64 = 6;
/// The maximum number of search steps that the linearizability checker spends on one key before it gives up.
const BUDGET: u64 = 10_000_000;

#[tokio::test(flavor = "multi_thread")]
async fn killed_stores_lose_no_acknowledged_write() {
    let mut test = KillTest::start(|round, rng| key(round, rng.below(KEYS)).key).await;
    let started_at = Instant::now();
    let mut clients = Vec::new();
    for id in 0..CLIENTS {
        clients.push(tokio::spawn(run_client(id, test.client().await, test.shared.clone(), started_at)));
    }
    clients.push(tokio::spawn(run_after_failovers(test.scheduler(), test.shared.clone(), started_at)));
    let kills = test.kill(120).await;
    let mut operations = Vec::new();
    for client in clients {
        operations.extend(client.await.unwrap());
    }
    operations.extend(read_everything(&mut test.client().await, kills, started_at).await);
    let unknown = operations.iter().filter(|operation| operation.outcome == Outcome::Unknown).count();
    let count = operations.len();
    let verdict = linear::check(&History::new(operations), BUDGET);
    println!("{count} operations, {unknown} of unknown outcome: {verdict:?}");
    assert_eq!(verdict, Verdict::Ok);
    test.stop().await;
}

/// The number of regions in the test that loses a store.
const REGIONS: u64 = 100;
/// The time without heartbeats after which the scheduler replaces a store's replicas, in milliseconds.
const STORE_DOWN_MS: u64 = 5000;

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_never_comes_back_is_replaced() {
    let placement =
        Placement { down_ms: STORE_DOWN_MS, disconnected_ms: STORE_DOWN_MS / 2, ..Placement::default() };
    let mut test = KillTest::start_without_region_moves(placement).await;
    let mut regions = Regions::new(test.client().await.pd().clone(), TIMEOUT);
    // One region for the keys of each round.
    let split_keys: Vec<Bytes> = (1..REGIONS).map(|round| key(round, 0).key).collect();
    regions.split(&split_keys).await.unwrap();
    let started_at = Instant::now();
    let mut clients = Vec::new();
    for id in 0..CLIENTS {
        clients.push(tokio::spawn(run_client(id, test.client().await, test.shared.clone(), started_at)));
    }
    wait_for(&test.shared, 200).await;
    let (killed_store, killed_at) = (test.kill_store_permanently().await, Instant::now());
    loop {
        let infos = regions.list().await.unwrap();
        assert_eq!(infos.len() as u64, REGIONS);
        let is_fully_replicated = |info: &RegionInfo| {
            let peers = &info.region.peers;
            info.leader.is_some_and(|leader| leader.store_id != killed_store)
                && peers.len() == 3
                && peers.iter().all(|peer| peer.store_id != killed_store && !peer.is_learner())
        };
        let unrepaired = infos.iter().filter(|info| !is_fully_replicated(info)).count();
        if unrepaired == 0 {
            break;
        }
        assert!(killed_at.elapsed() < TIMEOUT, "{unrepaired} regions are not whole");
        test.shared.round.store(killed_at.elapsed().as_millis() as u64 / 50 % REGIONS, Ordering::SeqCst);
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
    let repair_time = killed_at.elapsed();
    wait_for(&test.shared, 200).await;
    test.shared.done.store(true, Ordering::SeqCst);
    let mut operations = Vec::new();
    for client in clients {
        operations.extend(client.await.unwrap());
    }
    operations.extend(read_everything(&mut test.client().await, REGIONS - 1, started_at).await);
    let count = operations.len();
    let verdict = linear::check(&History::new(operations), BUDGET);
    println!(
        "{REGIONS} regions have all replicas again after {repair_time:?}; {count} operations: {verdict:?}"
    );
    assert_eq!(verdict, Verdict::Ok);
    let repair_ms_max = variable("REPAIR_MS", TIMEOUT.as_millis() as u64);
    assert!(
        repair_time.as_millis() as u64 <= repair_ms_max,
        "{repair_time:?}, and {repair_ms_max} ms are the most"
    );
    test.stop().await;
}

const BANK: Bank = Bank { accounts: 50, balance: 100 };

#[tokio::test(flavor = "multi_thread")]
async fn killed_stores_neither_make_nor_lose_money() {
    let mut test = KillTest::start(|_, rng| encode_key(&Bank::key(rng.below(BANK.accounts))).into()).await;
    let mut client = test.client().await;
    BANK.create_accounts(&mut client).await.unwrap();
    let mut transfer_tasks = Vec::new();
    for id in 0..CLIENTS {
        transfer_tasks.push(tokio::spawn(run_transfers(id, test.client().await, test.shared.clone())));
    }
    let auditor = tokio::spawn(audit(test.client().await, test.shared.clone()));
    test.kill(30).await;
    let audits = auditor.await.unwrap();
    let mut committed = 0;
    for (id, task) in transfer_tasks.into_iter().enumerate() {
        let (acknowledged, attempted) = task.await.unwrap();
        let mut txn = Transaction::begin(&mut client).await.unwrap();
        let receipt = txn.get(&receipt(id as u64)).await.unwrap().unwrap();
        let receipt: u64 = std::str::from_utf8(&receipt).unwrap().parse().unwrap();
        assert!((acknowledged..=attempted).contains(&receipt), "{receipt} of {acknowledged} to {attempted}");
        committed += receipt;
    }
    let balances = BANK.balances(&mut client).await.unwrap();
    assert_eq!(balances.iter().sum::<u64>(), BANK.sum(), "{balances:?}");
    // All clients have ended, so nobody keeps a lock alive.
    let now = client.pd().timestamp().await.unwrap();
    while resolve_locks(&mut client, now).await.unwrap() < now {}
    assert_eq!(client.scan("lock", b"", b"", 10).await.unwrap(), [], "locks are left");
    println!("the last of the receipts come to {committed}; {audits} audits");
    test.stop().await;
}

/// Returns the key under which the client with the id `client_id` stores the sequence number of its last
/// money transfer.
fn receipt(client_id: u64) -> Bytes {
    format!("receipt-{client_id}").into()
}

/// Runs the client `id`, which transfers money between random accounts until the test ends, and numbers its
/// transfers from 1. Returns the numbers of the last acknowledged transfer and of the last attempted one.
async fn run_transfers(id: u64, mut client: Client, shared: Arc<Shared>) -> (u64, u64) {
    let (mut rng, mut acknowledged, mut attempted) = (Rng(id), 0, 0);
    while !shared.done.load(Ordering::SeqCst) {
        attempted += 1;
        let (from, to) = (rng.below(BANK.accounts), rng.below(BANK.accounts));
        let receipt = (receipt(id), attempted.to_string().into());
        match Bank::transfer(&mut client, (from, to), rng.below(50), Some(receipt)).await {
            Ok(_) => {
                acknowledged = attempted;
                shared.completed.fetch_add(1, Ordering::SeqCst);
            }
            Err(kv::client::Error::Refused(reason)) => panic!("a transfer was refused: {reason}"),
            Err(_) => {}
        }
    }
    (acknowledged, attempted)
}

/// Checks the total of all accounts in a snapshot, repeatedly until the test ends. Returns the number of
/// checks.
async fn audit(mut client: Client, shared: Arc<Shared>) -> u64 {
    let mut audits = 0;
    while !shared.done.load(Ordering::SeqCst) {
        if let Ok(balances) = BANK.balances(&mut client).await {
            assert_eq!(balances.iter().sum::<u64>(), BANK.sum(), "{balances:?}");
            audits += 1;
        }
    }
    audits
}

/// Runs one client, which performs random operations until it is told to stop. It switches to new keys after
/// each kill of a store. Returns the history of its operations.
async fn run_client(id: u64, mut client: Client, shared: Arc<Shared>, started_at: Instant) -> Vec<Operation> {
    let (mut rng, mut operations) = (Rng(100 + id), Vec::new());
    let mut last_read: Option<Bytes> = None;
    while !shared.done.load(Ordering::SeqCst) {
        let key = key(shared.round.load(Ordering::SeqCst), rng.below(KEYS));
        // No value is written twice, so every read tells which write it saw.
        let value = Bytes::from(format!("{id}.{}", operations.len()));
        let call = match rng.below(10) {
            0..4 => Call::Get { key },
            4..7 => Call::Put { key, value },
            7 => Call::Delete { key },
            _ => Call::Cas { key, expected: last_read.clone(), value },
        };
        let operation = execute(id, &mut client, call, started_at).await;
        if let Outcome::Ok(response) = &operation.outcome {
            shared.completed.fetch_add(1, Ordering::SeqCst);
            last_read = match response {
                Answer::Value(value) => value.clone(),
                _ => last_read,
            };
        }
        operations.push(operation);
    }
    operations
}

/// Runs a new client after each freeze, which replaces every value by compare-and-swap at the new leader while the
/// other clients still wait for the frozen one. If they repeat a write, a replaced value comes back.
async fn run_after_failovers(scheduler: String, shared: Arc<Shared>, started_at: Instant) -> Vec<Operation> {
    let (id, mut operations) = (CLIENTS + 1, Vec::new());
    while !shared.done.load(Ordering::SeqCst) {
        tokio::time::sleep(Duration::from_millis(10)).await;
        if !shared.has_failed_over.swap(false, Ordering::SeqCst) {
            continue;
        }
        let (mut client, round) = (killing::client(&scheduler).await, shared.round.load(Ordering::SeqCst));
        for key in (0..KEYS).map(|number| key(round, number)) {
            let read = execute(id, &mut client, Call::Get { key: key.clone() }, started_at).await;
            if let Outcome::Ok(Answer::Value(expected)) = read.outcome.clone() {
                let replace = Call::Cas { key, expected, value: format!("{id}.{}", operations.len()).into() };
                operations.extend([read, execute(id, &mut client, replace, started_at).await]);
            }
        }
    }
    operations
}

/// Runs `call` as the client `id`, and returns its entry for the history. Times are measured from `started_at`.
async fn execute(id: u64, client: &mut Client, call: Call, started_at: Instant) -> Operation {
    let invoked = started_at.elapsed().as_micros() as u64;
    let result = match &call {
        Call::Get { key } => client.get("", &key.key).await.map(Answer::Value),
        Call::Put { key, value } => client.put("", &key.key, value).await.map(|()| Answer::Done),
        Call::Delete { key } => client.delete("", &key.key).await.map(|()| Answer::Done),
        Call::Cas { key, expected, value } => client
            .compare_and_swap("", &key.key, expected.as_deref(), value)
            .await
            .map(|(done, previous)| Answer::Swapped { done, previous }),
        Call::Scan(range) => panic!("no client scans {range:?}"),
    };
    let outcome = match result {
        Ok(result) => Outcome::Ok(result),
        Err(Error::Timeout { .. }) => Outcome::Failed,
        Err(Error::Unknown(_)) => Outcome::Unknown,
        Err(Error::Refused(reason)) => panic!("{call:?} was refused: {reason}"),
    };
    Operation { client: id, call, invoked, returned: started_at.elapsed().as_micros() as u64, outcome }
}

/// Reads every key that the clients may have used, after they have stopped, and returns these reads for the
/// history. They reveal a lost final write. The clients switch to new keys after each store kill, so the
/// number of `kills` determines the keys. Times are measured from `started_at`.
async fn read_everything(client: &mut Client, kills: u64, started_at: Instant) -> Vec<Operation> {
    let mut operations = Vec::new();
    for (round, number) in (0..=kills).flat_map(|round| (0..KEYS).map(move |number| (round, number))) {
        let read = execute(CLIENTS, client, Call::Get { key: key(round, number) }, started_at).await;
        assert!(matches!(read.outcome, Outcome::Ok(_)), "{read:?}");
        operations.push(read);
    }
    operations
}

fn key(round: u64, number: u64) -> DataKey {
    DataKey::new(format!("r{round:03}-{number}"))
}
