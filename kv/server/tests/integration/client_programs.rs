//! Tests what async programs do to the client: they spawn, cancel, suspend, wait, change runtimes, and exit.

#[allow(dead_code)]
#[path = "../../../client/examples/job_queue.rs"]
mod job_queue;

use std::future::poll_fn;
use std::pin::Pin;
use std::task::Poll;
use std::time::{Duration, Instant};

use client::pd::Pd;
use client::{Client, TransactError};
use futures_util::future::join_all;
use kv::client::scan_locks;
use kv::txn::time::physical_ms;
use proto::kvrpcpb::LockInfo;
use scheduler::cluster::ClusterConfig;
use scheduler_server::disk::Disk;
use scheduler_server::durable::Durable;
use tokio::io::AsyncWriteExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::runtime::{Builder, Runtime};
use tokio::sync::Barrier;
use tokio::time::{sleep, timeout};

use crate::client_library::three_regions;
use crate::support::cluster::Cluster;
use crate::support::proxy::Proxy;
use crate::support::wait::{TIMEOUT, client_options, poll, until};
use crate::support::{ANY_PORT, free_address, http};

/// The TTL of the locks that a test lets age, in milliseconds.
const TTL_MS: u64 = 1_000;
/// A time that no test outlasts, in milliseconds.
const FOREVER_MS: u64 = 1_800_000;

/// Returns the lock on `key`, if there is one.
async fn lock_on(client: &mut Client, key: &'static str) -> Option<LockInfo> {
    let (locks, _) = scan_locks(client, &key.into(), u64::MAX).await.unwrap();
    locks.into_iter().find(|lock| lock.key == key)
}

/// Waits until heartbeats have raised the TTL of the lock on `key` to `ttl_ms`.
async fn wait_for_ttl(client: &mut Client, key: &'static str, ttl_ms: u64) {
    let is_extended = async || lock_on(client, key).await.is_some_and(|lock| lock.lock_ttl >= ttl_ms);
    until("heartbeats extend the lock", is_extended).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_job_queue_completes_a_job() {
    let ((cluster, _), listener) = (three_regions().await, TcpListener::bind(ANY_PORT).await.unwrap());
    let (scheduler, addr) = (cluster.scheduler_addr(), listener.local_addr().unwrap());
    tokio::spawn(async move { job_queue::run(&scheduler, listener).await.unwrap() });
    let mut socket = TcpStream::connect(addr).await.unwrap();
    socket.write_all(b"POST /jobs/first HTTP/1.1\r\ncontent-length: 5\r\n\r\nhello").await.unwrap();
    until("the job is done", async || http(addr, "/jobs/first").await == (200, "HELLO".to_owned())).await;
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_pessimistic_lock_lasts_as_long_as_its_transaction() {
    let (cluster, mut client) = three_regions().await;
    let (mut owner, mut contender) = (client.begin().await.unwrap(), client.begin().await.unwrap());
    owner.set_lock_ttl(TTL_MS);
    owner.get_for_update("job").await.unwrap();
    let first_ttl_ms = lock_on(&mut client, "job").await.unwrap().lock_ttl;
    wait_for_ttl(&mut client, "job", first_ttl_ms + 2 * TTL_MS).await;
    // The rival comes only when a late heartbeat can do no harm.
    owner.set_lock_ttl(FOREVER_MS);
    wait_for_ttl(&mut client, "job", FOREVER_MS).await;
    let lock_result = timeout(Duration::from_millis(TTL_MS), contender.get_for_update("job")).await;
    assert!(lock_result.is_err(), "the rival has taken the lock");
    owner.put("job", "done");
    owner.commit().await.unwrap();
    assert_eq!(contender.get_for_update("job").await.unwrap().unwrap(), "done");
    cluster.stop().await;
}

/// A restart of the scheduler moves the timestamps ahead of the client's clock.
#[tokio::test(flavor = "multi_thread")]
async fn a_live_lock_survives_restarts_of_the_scheduler() {
    // Garbage collection would remove the lock, which this test's large jump expires for a moment.
    let mut cluster = Cluster::start_with(1, |config| config.server.version_life_ms = 0).await;
    let mut client = cluster.client().await;
    let mut owner = client.begin().await.unwrap();
    owner.get_for_update("job").await.unwrap();
    let lock = lock_on(&mut client, "job").await.unwrap();
    // An ordinary restart skips up to three seconds, and the next heartbeat comes within one more.
    assert!(lock.lock_ttl > 4_000, "a TTL of {} ms does not outlast a restart", lock.lock_ttl);

    cluster.stop_scheduler().await;
    let mut state = scheduler::cluster::Cluster::new(ClusterConfig { cluster_id: 1, replicas: 1 });
    state.take_changes();
    state.timestamp(1, physical_ms(lock.lock_version) + FOREVER_MS).unwrap();
    let mut disk = poll("the directory is free", async || Disk::open(&cluster.scheduler_path()).ok()).await;
    disk.write(state.take_changes()).unwrap();
    drop(disk);
    cluster.start_scheduler(1).await;
    wait_for_ttl(&mut client, "job", FOREVER_MS).await;
    owner.commit().await.unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_slow_commit_keeps_its_primary_lock_alive() {
    let (cluster, mut client) = three_regions().await;
    let (mut blocker, mut txn) = (client.begin().await.unwrap(), client.begin().await.unwrap());
    blocker.set_lock_ttl(FOREVER_MS);
    blocker.get_for_update("z").await.unwrap();
    ["a", "z"].into_iter().for_each(|key| txn.put(key, "value"));
    txn.set_lock_ttl(TTL_MS);
    let commit = tokio::spawn(txn.commit());
    let first_ttl_ms = poll("the primary is locked", async || lock_on(&mut client, "a").await).await.lock_ttl;
    wait_for_ttl(&mut client, "a", first_ttl_ms + 2 * TTL_MS).await;
    blocker.rollback().await;
    commit.await.unwrap().unwrap();
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn waiting_requests_share_one_connection_also_after_a_restart() {
    let proxy = Proxy::start(None).await;
    let behind_proxy = |config: &mut server::config::Config| proxy.configure(config);
    let mut cluster = Cluster::start_with(1, behind_proxy).await;
    let client = cluster.client().await;
    for _ in 0..2 {
        let (mut clients, accepted_before, started_at) =
            (vec![client.clone(); 40], proxy.accepted(), Instant::now());
        assert!(
            join_all(clients.iter_mut().map(|client| client.get("", b"k"))).await.iter().all(Result::is_ok)
        );
        // On a slow machine, attempts to connect may time out, but each takes at least half a second.
        let (opened, timeouts_max) =
            (proxy.accepted() - accepted_before, started_at.elapsed().as_millis() as usize / 500);
        assert!((1..=2 + timeouts_max).contains(&opened), "{opened} connections");
        cluster.stop_store(0).await;
        cluster.start_store_with(0, behind_proxy).await;
    }
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_conflict_is_retried_in_whatever_error_the_closure_wraps_it() {
    let ((cluster, client), barrier) = (three_regions().await, Barrier::new(2));
    let lock_both = async |first: &str, second: &str| {
        let mut runs = 0;
        let locked = client.transact(async |txn| {
            runs += 1;
            txn.get_for_update(first).await?;
            if runs == 1 {
                barrier.wait().await;
            }
            Ok(txn.get_for_update(second).await.map_err(|error| format!("cannot lock: {error}"))?)
        });
        locked.await.unwrap();
        runs
    };
    let (forward, backward) = tokio::join!(lock_both("a", "z"), lock_both("z", "a"));
    assert!(forward + backward > 2, "there was no deadlock");
    cluster.stop().await;
}

#[test]
fn client_works_on_another_runtime_while_its_first_is_idle_or_dropped() {
    let servers = Runtime::new().unwrap();
    let (cluster, _) = servers.block_on(three_regions());
    let [first, second, third] =
        [(); 3].map(|()| Builder::new_current_thread().enable_all().build().unwrap());
    let client = first.block_on(cluster.client());
    let lock = |runtime: &Runtime, key: &str| {
        let locked = async {
            let mut txn = client.begin().await.unwrap();
            txn.set_lock_ttl(TTL_MS);
            txn.get_for_update(key).await.unwrap();
            txn
        };
        runtime.block_on(async { timeout(TIMEOUT, locked).await.unwrap() })
    };
    let _abandoned = [lock(&first, "a"), lock(&second, "z")];
    // This is what an exit does. The locks expire.
    drop((first, second));
    third.block_on(lock(&third, "a").commit()).unwrap();
    servers.block_on(cluster.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn transaction_handle_that_outlives_its_closure_commits_nothing() {
    let (cluster, client) = three_regions().await;
    let leaked = client.in_transaction(|mut txn| async move {
        txn.put("a", "value");
        Ok(txn)
    });
    assert!(matches!(leaked.await, Err(TransactError::Aborted(_))));
    assert_eq!(client.begin().await.unwrap().get("a").await.unwrap(), None);
    cluster.stop().await;
}

/// Polls `future` until it finishes, or has to wait for the `waits`-th time.
async fn poll_until_wait<T>(mut waits: u8, mut future: Pin<&mut impl Future<Output = T>>) -> Option<T> {
    let polling = poll_fn(|context| {
        waits -= 1;
        let polled = future.as_mut().poll(context).map(Some);
        if polled.is_pending() && waits == 0 { Poll::Ready(None) } else { polled }
    });
    polling.await
}

#[tokio::test(flavor = "multi_thread")]
async fn scheduler_leader_search_continues_while_its_first_caller_is_suspended() {
    let mut cluster = Cluster::start(1).await;
    let mut pd = Pd::connect(&format!("{},{}", cluster.scheduler_addr(), free_address())).await.unwrap();
    cluster.stop_scheduler().await;
    // After a failure, the next request searches first.
    pd.stores().await.unwrap_err();
    cluster.start_scheduler(1).await;
    let mut first = pd.clone();
    let mut suspended = Box::pin(first.stores());
    poll_until_wait(1, suspended.as_mut()).await;
    until("another request finishes", async || pd.stores().await.is_ok()).await;
    cluster.stop().await;
}

/// Together, the responses are larger than the HTTP/2 flow-control window of a connection.
#[tokio::test(flavor = "multi_thread")]
async fn responses_that_are_not_polled_do_not_block_their_connection() {
    let (cluster, mut client) = three_regions().await;
    client.put("", b"large", &vec![7; 3 << 20]).await.unwrap();
    let mut clients = vec![client.clone(); 4];
    let mut scans = Box::pin(join_all(clients.iter_mut().map(|client| client.scan("", b"large", b"", 1))));
    poll_until_wait(1, scans.as_mut()).await;
    for _ in 0..10 {
        sleep(Duration::from_millis(50)).await;
        // Unlike other requests, this one is not retried on a new connection.
        client.compare_and_swap("", b"lock", None, b"v").await.unwrap();
    }
    drop(scans);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_commit_that_is_cancelled_at_any_await_leaves_no_lock() {
    let ((cluster, mut client), keys) = (three_regions().await, ["a", "c", "z"]);
    for is_pessimistic in [false, true] {
        for waits in 1.. {
            let mut txn = client.begin().await.unwrap();
            txn.set_lock_ttl(600_000);
            if is_pessimistic {
                txn.get_for_update("c").await.unwrap();
            }
            keys.iter().for_each(|key| txn.put(key, [waits]));
            let finished = poll_until_wait(waits, Box::pin(txn.commit()).as_mut()).await;
            // A request in flight gets the time to take effect.
            sleep(Duration::from_millis(50)).await;
            client.wait_for_cleanup().await;
            assert_eq!(client.scan("lock", b"", b"", 9).await.unwrap(), [], "wait {waits}");
            let values = client.begin().await.unwrap().get_all(&keys).await.unwrap();
            assert!(values.iter().all(|value| *value == values[0]), "wait {waits}: {values:?}");
            if finished.transpose().unwrap().is_some() {
                break;
            }
        }
    }
    cluster.stop().await;
}

/// Appends `byte` to the values of all `keys`.
async fn append(client: &Client, keys: &[&str], byte: u8, (locks, one_phase): (bool, bool)) {
    let appended = client.in_transaction(|mut txn| async move {
        txn.set_lock_ttl(300);
        txn.set_one_phase_commit(one_phase);
        for key in keys {
            let value = if locks { txn.get_for_update(key).await? } else { txn.get(key).await? };
            txn.put(key, [&value.unwrap_or_default()[..], &[byte]].concat());
        }
        Ok(())
    });
    appended.await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_transaction_that_stops_at_any_await_blocks_no_other_key_and_takes_effect_at_most_once() {
    let (cluster, mut client) = three_regions().await;
    for (keys, mode) in [
        (["a1", "c1", "z1"], (false, false)),
        (["a2", "c2", "z2"], (true, false)),
        (["a3", "a4", "a5"], (false, true)),
        (["a6", "a7", "a8"], (true, true)),
    ] {
        let mut before = Vec::new();
        for waits in 1.. {
            // A new client also waits for its regions and connections.
            let client = Client::new(client.pd().clone(), client_options());
            let mut suspended = Box::pin(append(&client, &keys, waits, mode));
            let has_finished = poll_until_wait(waits, suspended.as_mut()).await.is_some();
            let other = timeout(TIMEOUT, append(&client, &["other"], 0, mode)).await;
            assert!(other.is_ok(), "{mode:?}, wait {waits}: a request for another key hangs");
            drop(suspended);
            // A request in flight gets the time to take effect. The next writer then gets past the locks.
            sleep(Duration::from_millis(20)).await;
            append(&client, &keys, 0, mode).await;
            let values = client.begin().await.unwrap().get_all(&keys).await.unwrap();
            assert!(values.iter().all(|value| *value == values[0]), "{mode:?}, wait {waits}: {values:?}");
            let value = values[0].clone().unwrap();
            let added = value.strip_prefix(&before[..]).expect("no earlier update is lost");
            assert!(
                added == [waits, 0] || (added == [0] && !has_finished),
                "{mode:?}, wait {waits}: {added:?}"
            );
            before = value.to_vec();
            if has_finished {
                assert!(waits > 5, "the transaction has waited only {waits} times");
                break;
            }
        }
    }
    cluster.stop().await;
}
