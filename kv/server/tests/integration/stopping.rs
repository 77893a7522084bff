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
    last: AtomicU64,
    longest: AtomicU64,
}

/// Writes to this client's own keys until the test ends. Returns the number of writes.
async fn write(id: u64, scheduler: String, shared: Arc<Shared>, began: Instant) -> u64 {
    let mut client = client(&scheduler).await;
    let mut number = 0;
    while !shared.done.load(Ordering::SeqCst) {
        // Any error fails the test, because a graceful shutdown must leave no outcome unknown.
        client.put("", format!("w{id:02}").as_bytes(), number.to_string().as_bytes()).await.unwrap();
        number += 1;
        let now = began.elapsed().as_micros() as u64;
        let last = shared.last.fetch_max(now, Ordering::SeqCst);
        shared.longest.fetch_max(now.saturating_sub(last), Ordering::SeqCst);
        shared.written.fetch_add(1, Ordering::SeqCst);
    }
    number
}

/// Returns a client that reports unknown outcomes as errors, and retries all other failures.
async fn client(scheduler: &str) -> Client {
    let options = Options { repeat_unknown: false, timeout: TIMEOUT, attempt_timeout: TIMEOUT };
    Client::connect(scheduler, options).await.unwrap()
}

async fn progress(shared: &Shared) {
    let goal = shared.written.load(Ordering::SeqCst) + PROGRESS;
    until("more writes are acknowledged", async || shared.written.load(Ordering::SeqCst) >= goal).await;
}

/// Returns the index of the leader's store, according to the scheduler.
async fn leader(client: &mut Client, cluster: &LocalCluster) -> usize {
    let leader = leader_at(client.pd(), b"").await;
    let store = client.pd().store(leader.store_id).await.unwrap();
    cluster.index_of(&store.address).unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_leader_that_is_told_to_stop_leaves_no_write_in_doubt() {
    let stops = variable("STOPS", 8);
    let dir = tempfile::tempdir().unwrap();
    let scheduler = scheduler::start(support::scheduler_options(dir.path(), 3)).await.unwrap();
    let mut cluster = support::start_stores(scheduler.addr, dir.path(), 3, &[]);
    let (shared, began) = (Arc::new(Shared::default()), Instant::now());
    let address = scheduler.addr.to_string();
    let writers: Vec<_> =
        (0..WRITERS).map(|id| tokio::spawn(write(id, address.clone(), shared.clone(), began))).collect();
    let mut observer = client(&address).await;
    for stop in 0..stops {
        progress(&shared).await;
        let leader = leader(&mut observer, &cluster).await;
        shared.longest.store(0, Ordering::SeqCst);
        let told = Instant::now();
        let status = tokio::task::block_in_place(|| cluster.stop_store(leader)).unwrap();
        let took = told.elapsed();
        assert!(status.success(), "{status}");
        progress(&shared).await;
        let longest = Duration::from_micros(shared.longest.load(Ordering::SeqCst));
        println!(
            "stop {stop}: store {} ended after {took:?}, at most {longest:?} without an answer",
            leader + 1
        );
        tokio::task::block_in_place(|| cluster.start_store(leader)).unwrap();
    }
    shared.done.store(true, Ordering::SeqCst);
    for (id, writer) in writers.into_iter().enumerate() {
        let count: u64 = writer.await.unwrap();
        let found = observer.get("", format!("w{id:02}").as_bytes()).await.unwrap();
        assert_eq!(found, count.checked_sub(1).map(|last| last.to_string().into()), "writer {id}");
    }
    scheduler.stop().await.unwrap();
}
