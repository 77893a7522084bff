//! Tests three schedulers on etcd. The leader is repeatedly killed with SIGKILL while clients request ids and
//! timestamps. Another test stops etcd for a while.
//!
//! | variable | meaning |
//! |---|---|
//! | `KILLS` | the number of times that the leader is killed |
//! | `ANSWER_MS` | the time within which the next leader must respond |
//! | `AWAY_MS` | the time that etcd stays down after the last leader has stepped down |

#![allow(clippy::unwrap_used)]

mod support;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

use launcher::TIMEOUT;
use proto::metapb::Store;
use proto::pdpb::*;
use rpc::controlpb::placement_client::PlacementClient;
use rpc::controlpb::{ListOptionsRequest, SetOptionRequest};
use scheduler::Change;
use scheduler::change::Pair;
use scheduler_server::durable::Durable;
use scheduler_server::etcd::{Etcd, LeaderStorage};
use scheduler_server::leadership::Lease;
use support::{Leader, Schedulers, connect};
use tokio::runtime::Handle;
use tonic::{Code, Status};

/// The number of concurrent clients.
const CLIENTS: usize = 4;
/// The number of responses that the clients must receive before the test kills the next scheduler leader.
const RESPONSES_PER_KILL: u64 = 200;
/// The number of timestamps in one request.
const TIMESTAMPS_PER_REQUEST: u32 = 7;

/// A range of ids or timestamps that a client received, with the times of the request and the response.
#[derive(Clone, Copy, Debug)]
struct Allocation {
    requested_at: Instant,
    received_at: Instant,
    first: u64,
    last: u64,
}

#[derive(Default)]
struct Shared {
    done: AtomicBool,
    /// The number of times that the test has killed the leading scheduler so far.
    round: AtomicU64,
    /// The value of `round` for the latest successful request. `round` counts how often the test has killed
    /// the leading scheduler. When the two are equal, a request has succeeded since the last kill.
    last_served_round: AtomicU64,
    /// How many times any of the test's clients has obtained both an id and a batch of timestamps from the
    /// schedulers.
    count: AtomicU64,
}

/// Requests ids and timestamps until the test stops it, and returns all that it received.
async fn take(addresses: Vec<String>, shared: Arc<Shared>) -> (Vec<Allocation>, Vec<Allocation>) {
    let (mut ids, mut timestamps) = (Vec::new(), Vec::new());
    while !shared.done.load(Ordering::SeqCst) {
        let Ok(mut leader) = Leader::find(&addresses).await else {
            tokio::time::sleep(Duration::from_millis(20)).await;
            continue;
        };
        while !shared.done.load(Ordering::SeqCst) {
            let round = shared.round.load(Ordering::SeqCst);
            let (Ok(id), Ok(timestamp)) = (id(&mut leader).await, timestamp(&mut leader).await) else {
                break;
            };
            ids.push(id);
            timestamps.push(timestamp);
            shared.last_served_round.fetch_max(round, Ordering::SeqCst);
            shared.count.fetch_add(1, Ordering::SeqCst);
        }
    }
    (ids, timestamps)
}

async fn id(leader: &mut Leader) -> Result<Allocation, Status> {
    let requested_at = Instant::now();
    let id = leader.pd.alloc_id(AllocIdRequest { header: leader.header }).await?.into_inner().id;
    Ok(Allocation { requested_at, received_at: Instant::now(), first: id, last: id })
}

async fn timestamp(leader: &mut Leader) -> Result<Allocation, Status> {
    let (requested_at, request) =
        (Instant::now(), TsoRequest { header: leader.header, count: TIMESTAMPS_PER_REQUEST });
    let mut responses = leader.pd.tso(tokio_stream::once(request)).await?.into_inner();
    let response = responses.message().await?.ok_or_else(|| Status::unavailable("the stream has ended"))?;
    let timestamp = response.timestamp.unwrap();
    let last = ((timestamp.physical as u64) << 18) + timestamp.logical as u64;
    Ok(Allocation {
        requested_at,
        received_at: Instant::now(),
        first: last + 1 - u64::from(TIMESTAMPS_PER_REQUEST),
        last,
    })
}

/// Checks the ids or timestamps that the test's clients received from the schedulers. No value may occur
/// twice. If one request completed before another was sent, the later request must have received greater
/// values.
fn check_order(mut allocations: Vec<Allocation>) {
    allocations.sort_by_key(|allocation| allocation.first);
    for pair in allocations.windows(2) {
        assert!(pair[0].last < pair[1].first, "given twice: {pair:?}");
    }
    // Going from the greatest value down, no greater value may have been received before this one was
    // requested.
    let mut earliest = None::<Allocation>;
    for allocation in allocations.iter().rev() {
        if let Some(greater) = earliest {
            assert!(
                greater.received_at >= allocation.requested_at,
                "back from {greater:?} to {allocation:?}"
            );
        }
        if earliest.is_none_or(|greater| allocation.received_at < greater.received_at) {
            earliest = Some(*allocation);
        }
    }
}

/// Waits until `count` reaches `goal`.
async fn until(count: &AtomicU64, goal: u64) {
    let started = Instant::now();
    while count.load(Ordering::SeqCst) < goal {
        assert!(started.elapsed() < TIMEOUT, "nobody answers");
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
}

fn variable(name: &str, default: u64) -> u64 {
    std::env::var(name).map_or(default, |value| value.parse().unwrap())
}

#[tokio::test(flavor = "multi_thread")]
async fn leader_failover_repeats_no_id_or_timestamp() {
    if !launcher::Etcd::is_installed_or_skip() {
        return;
    }
    let mut schedulers = Schedulers::start().await;
    let shared = Arc::new(Shared::default());
    let clients: Vec<_> =
        (0..CLIENTS).map(|_| tokio::spawn(take(schedulers.addresses.clone(), shared.clone()))).collect();
    let (kills, failover_ms_max) = (variable("KILLS", 2), variable("ANSWER_MS", TIMEOUT.as_millis() as u64));
    let mut slowest = Duration::ZERO;
    for kill in 1..=kills {
        until(&shared.count, shared.count.load(Ordering::SeqCst) + RESPONSES_PER_KILL).await;
        let victim = schedulers.leader().await;
        schedulers.kill_scheduler(victim);
        shared.round.store(kill, Ordering::SeqCst);
        let started = Instant::now();
        until(&shared.last_served_round, kill).await;
        slowest = slowest.max(started.elapsed());
        schedulers.start_scheduler(victim);
    }
    shared.done.store(true, Ordering::SeqCst);
    let (mut ids, mut timestamps) = (Vec::new(), Vec::new());
    for client in clients {
        let (client_ids, client_timestamps) = client.await.unwrap();
        ids.extend(client_ids);
        timestamps.extend(client_timestamps);
    }
    println!("{kills} kills, slowest answer after {slowest:?}; {} ids and timestamps", ids.len());
    check_order(ids);
    check_order(timestamps);
    assert!(
        slowest.as_millis() as u64 <= failover_ms_max,
        "{slowest:?}, and {failover_ms_max} ms are the most"
    );
}

/// Sets the run-time option `moves-max`, whose value must survive a change of leader.
async fn set_moves(address: &str, value: u64) {
    let mut placement = PlacementClient::connect(format!("http://{address}")).await.unwrap();
    let request = SetOptionRequest { name: "moves-max".to_owned(), value: Some(value) };
    placement.set_option(request).await.unwrap();
}

async fn moves(address: &str) -> u64 {
    let mut placement = PlacementClient::connect(format!("http://{address}")).await.unwrap();
    let settings = placement.list_options(ListOptionsRequest {}).await.unwrap().into_inner().settings;
    settings.into_iter().find(|setting| setting.name == "moves-max").unwrap().value
}

/// Repeats a request until it is rejected with a message that contains `expected_text`.
async fn until_rejected(expected_text: &str, send_request: impl AsyncFn() -> Status) {
    let started = Instant::now();
    loop {
        let error = send_request().await;
        assert_eq!(error.code(), Code::Unavailable, "{error}");
        if error.message().contains(expected_text) {
            return;
        }
        assert!(started.elapsed() < TIMEOUT, "{expected_text:?} is not in: {error}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_are_rejected_while_etcd_is_down_and_served_after_it_returns() {
    if !launcher::Etcd::is_installed_or_skip() {
        return;
    }
    let mut schedulers = Schedulers::start().await;
    let mut leader = Leader::find(&schedulers.addresses).await.unwrap();
    let (before, header) = (timestamp(&mut leader).await.unwrap(), leader.header);
    let store = Store { id: id(&mut leader).await.unwrap().last, address: "a:1".into(), ..Store::default() };
    leader.pd.put_store(PutStoreRequest { header, store: Some(store.clone()) }).await.unwrap();
    set_moves(&leader.address, 9).await;
    // Standby schedulers report the leader, and reject all other requests.
    for address in schedulers.addresses.iter().filter(|address| **address != leader.address) {
        until_rejected(&leader.address, async || {
            let error = connect(address).alloc_id(AllocIdRequest { header }).await.unwrap_err();
            assert!(error.message().contains("not leader"), "{error}");
            error
        })
        .await;
    }

    // An open stream must receive the error.
    let (sender, requests) = tokio::sync::mpsc::channel(1);
    let requests = tokio_stream::wrappers::ReceiverStream::new(requests);
    let mut open = connect(&leader.address).tso(requests).await.unwrap().into_inner();
    schedulers.etcd.members.clear();
    let ended = tokio::time::timeout(TIMEOUT, open.message()).await.unwrap();
    assert_eq!(ended.unwrap_err().code(), Code::Unavailable);
    drop(sender);
    for address in &schedulers.addresses {
        until_rejected("etcd", async || {
            connect(address).get_members(GetMembersRequest { header: None }).await.unwrap_err()
        })
        .await;
    }
    tokio::time::sleep(Duration::from_millis(variable("AWAY_MS", 0))).await;

    schedulers.etcd.restart().unwrap();
    let index = schedulers.leader().await;
    let mut leader = Leader::find(&schedulers.addresses[index..=index]).await.unwrap();
    assert_eq!(leader.header, header, "it is the same cluster");
    check_order(vec![before, timestamp(&mut leader).await.unwrap()]);
    let known = leader.pd.get_store(GetStoreRequest { header, store_id: store.id }).await.unwrap();
    assert_eq!(known.into_inner().store.map(|known| known.address), Some(store.address));
    assert_eq!(moves(&leader.address).await, 9);
}

/// Writes `value` to a fixed key of the scheduler's state in etcd, as a leading scheduler would. Returns the
/// whole stored state afterwards.
///
/// The pair identifies the leader that the test imitates. `revision` is the etcd revision at which that
/// leader was elected, and `writes` is the number of writes that it has made since.
async fn write(etcd: &Etcd, (revision, writes): (i64, i64), value: &str) -> anyhow::Result<Vec<Pair>> {
    let (etcd, runtime, value) = (etcd.clone(), Handle::current(), value.as_bytes().to_vec());
    let written = tokio::task::spawn_blocking(move || {
        let mut storage = LeaderStorage { etcd, revision, writes, lease: Lease::until(None), runtime };
        storage.write(vec![Change { key: b"gc".to_vec(), value: Some(value) }])?;
        storage.read()
    });
    written.await.unwrap()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_write_of_a_deposed_leader_changes_nothing() {
    if !launcher::Etcd::is_installed_or_skip() {
        return;
    }
    let mut schedulers = Schedulers::start().await;
    (0..3).for_each(|index| schedulers.kill_scheduler(index));
    let etcd = Etcd::new(std::slice::from_ref(&schedulers.etcd.url), &Default::default()).unwrap();
    let (first, second) = (etcd.grant(3600).await.unwrap(), etcd.grant(3600).await.unwrap());
    let started = Instant::now();
    let deposed = loop {
        if let Some(revision) = etcd.campaign("a:1", first).await.unwrap() {
            break revision;
        }
        assert!(started.elapsed() < TIMEOUT, "the leader that was killed is never missed");
        tokio::time::sleep(Duration::from_millis(20)).await;
    };
    write(&etcd, (deposed, 0), "of the first").await.unwrap();
    write(&etcd, (deposed, 0), "repeated, as the answer got lost").await.unwrap();
    let pairs = write(&etcd, (deposed, 1), "newer").await.unwrap();
    write(&etcd, (deposed, 0), "the first copy, late").await.unwrap_err();
    assert_eq!(pairs.iter().find(|(key, _)| key == b"gc").unwrap().1, b"newer");
    assert_eq!(etcd.campaign("b:1", second).await.unwrap(), None, "there is a leader");
    etcd.revoke(first).await.unwrap();
    let revision = etcd.campaign("b:1", second).await.unwrap().unwrap();
    let error = write(&etcd, (deposed, 2), "late").await.unwrap_err();
    assert!(error.to_string().contains("no longer the leader"), "{error}");
    let pairs = write(&etcd, (revision, 0), "of the second").await.unwrap();
    let found = pairs.iter().find(|(key, _)| key == b"gc").unwrap();
    assert_eq!(found.1, b"of the second");
}

/// To a leader whose clock was stopped, its lease looks valid although etcd has deleted its key.
#[tokio::test(flavor = "multi_thread")]
async fn a_deposed_leader_allocates_no_timestamp_while_its_lease_lasts() {
    if !launcher::Etcd::is_installed_or_skip() {
        return;
    }
    use rpc::etcdserverpb::{DeleteRangeRequest, RequestOp, TxnRequest, kv_client::KvClient, request_op};
    let schedulers = Schedulers::start().await;
    let mut leader = Leader::find(&schedulers.addresses).await.unwrap();
    let (requests, queue) = tokio::sync::mpsc::unbounded_channel();
    let request = TsoRequest { header: leader.header, count: 1 };
    let stream = tokio_stream::wrappers::UnboundedReceiverStream::new(queue);
    let mut responses = leader.pd.tso(stream).await.unwrap().into_inner();
    requests.send(request).unwrap();
    responses.message().await.unwrap().unwrap();

    let delete = DeleteRangeRequest { key: "tinykv/leader".into(), ..Default::default() };
    let success = vec![RequestOp { request: Some(request_op::Request::RequestDeleteRange(delete)) }];
    let mut etcd = KvClient::connect(schedulers.etcd.url.clone()).await.unwrap();
    etcd.txn(TxnRequest { compare: Vec::new(), success }).await.unwrap();
    _ = requests.send(request);
    assert_eq!(responses.message().await.unwrap_err().code(), Code::Unavailable);
}
