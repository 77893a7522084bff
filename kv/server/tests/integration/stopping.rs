//! Sends SIGTERM to leaders under load, and checks that every write gets a definite response.
//!
//! `STOPS=n` sets the number of stops. Each time, the leader is stopped, and restarted after the other stores
//! have made progress.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use client::{Client, Options};
use scheduler_server::server as scheduler;
use tools::local::LocalCluster;

use crate::support;
use crate::support::killing::variable;
use crate::support::wait::TIMEOUT;
use crate::support::wait::{leader_at, until};

/// The number of clients that write continuously.
const WRITERS: u64 = 16;
/// The number of writes that must be acknowledged after the test has stopped one leader and before it stops
/// the next.
const PROGRESS: u64 = 200;

#[derive(Default)]
struct Shared {
    done: AtomicBool,
    written: AtomicU64,
    /// The time at which a write was last acknowledged, in microseconds since the test began.
    last_ack_micros: AtomicU64,
    longest_gap: AtomicU64,
}

/// Writes to this client's own keys until the test ends. Returns the number of writes.
async fn write(id: u64, scheduler: String, shared: Arc<Shared>, started_at: Instant) -> u64 {
    let mut client = client(&scheduler).await;
    let mut number = 0;
    while !shared.done.load(Ordering::SeqCst) {
        // Any error fails the test, because a graceful shutdown must leave no outcome unknown.
        client.put("", format!("w{id:02}").as_bytes(), number.to_string().as_bytes()).await.unwrap();
        number += 1;
        let now = started_at.elapsed().as_micros() as u64;
        let last_ack_micros = shared.last_ack_micros.fetch_max(now, Ordering::SeqCst);
        shared.longest_gap.fetch_max(now.saturating_sub(last_ack_micros), Ordering::SeqCst);
        shared.written.fetch_add(1, Ordering::SeqCst);
    }
    number
}

/// Returns a client that reports unknown outcomes as errors, and retries all other failures.
async fn client(scheduler: &str) -> Client {
    let options = Options { timeout: TIMEOUT, ..Options::default() };
    Client::connect(scheduler, options).await.unwrap()
}

async fn wait_for_progress(shared: &Shared) {
    let target = shared.written.load(Ordering::SeqCst) + PROGRESS;
    until("more writes are acknowledged", async || shared.written.load(Ordering::SeqCst) >= target).await;
}

/// Returns the index of the leader's store, according to the scheduler.
async fn leader(client: &mut Client, cluster: &LocalCluster) -> usize {
    let leader = leader_at(client.pd(), b"").await;
    let store = client.pd().store(leader.store_id).await.unwrap();
    cluster.index_of(&store.address).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn graceful_leader_shutdown_leaves_no_write_outcome_unknown() {
    let stops = variable("STOPS", 8);
    let dir = tempfile::tempdir().unwrap();
    let scheduler = scheduler::start(support::scheduler_options(dir.path(), 3)).await.unwrap();
    let mut cluster = support::start_stores(scheduler.addr, dir.path(), 3, &[]);
    let (shared, started_at) = (Arc::new(Shared::default()), Instant::now());
    let address = scheduler.addr.to_string();
    let writers: Vec<_> =
        (0..WRITERS).map(|id| tokio::spawn(write(id, address.clone(), shared.clone(), started_at))).collect();
    let mut observer = client(&address).await;
    for stop in 0..stops {
        wait_for_progress(&shared).await;
        let leader = leader(&mut observer, &cluster).await;
        shared.longest_gap.store(0, Ordering::SeqCst);
        let signalled_at = Instant::now();
        let status = tokio::task::block_in_place(|| cluster.stop_store(leader)).unwrap();
        let stop_time = signalled_at.elapsed();
        assert!(status.success(), "{status}");
        wait_for_progress(&shared).await;
        let longest_gap = Duration::from_micros(shared.longest_gap.load(Ordering::SeqCst));
        println!(
            "stop {stop}: store {} ended after {stop_time:?}, at most {longest_gap:?} without an answer",
            leader + 1
        );
        tokio::task::block_in_place(|| cluster.start_store(leader)).unwrap();
    }
    shared.done.store(true, Ordering::SeqCst);
    for (id, writer) in writers.into_iter().enumerate() {
        let count: u64 = writer.await.unwrap();
        let value = observer.get("", format!("w{id:02}").as_bytes()).await.unwrap();
        assert_eq!(
            value,
            count.checked_sub(1).map(|last_ack_micros| last_ack_micros.to_string().into()),
            "writer {id}"
        );
    }
    scheduler.stop().await.unwrap();
}
