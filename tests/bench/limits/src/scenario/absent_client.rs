//! Clients vanish in mid-request without closing their connections, as after a power loss or a network
//! failure.
//!
//! Such a connection looks open forever unless the store pings it. The store must detect the dead clients and
//! release what they held: file descriptors, unread responses, and slots for incoming snapshots. The scenario
//! simulates them with a Tokio runtime that is no longer polled.

use std::sync::mpsc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use bytes::Bytes;
use client::pd::Pd;
use launcher::usage::open_descriptors;
use prost::Message;
use proto::eraftpb::{self, Snapshot, SnapshotMetadata};
use proto::kvrpcpb::RawScanRequest;
use proto::metapb::{Peer, Region};
use proto::raft_serverpb::{RaftMessage, RaftSnapshotData, SnapshotChunk};
use rpc::streams::stream_of;
use tokio_stream::wrappers::ReceiverStream;

use crate::bench::{Bench, Cluster};
use crate::direct::DirectClient;
use crate::load;
use crate::paced::{OpenLoopClients, PROBES};
use crate::table::Rows;

/// The number of clients in each of two groups that stop responding without closing their connections. The
/// clients in one group are idle. Those in the other group leave a response unread.
const CLIENTS: usize = 40;
/// The number of snapshot transfers that are started and then abandoned. It equals a store's default limit on
/// incoming snapshots.
const SNAPSHOTS: u64 = 16;
/// The number of key-value pairs in each scan response. The scenario's clients request these scans and then
/// go silent, without reading the responses.
const PAIRS: u64 = 80;
const VALUE_BYTES: usize = 50_000;
const PREFIX: &str = "unread/";

/// The time within which the store must release the resources of the vanished clients, in seconds.
const RELEASE_SECONDS_MAX: f64 = 60.0;
/// The number of file descriptors that the store may hold above its initial count once it has closed the dead
/// connections. The margin is needed because its storage engine opens and closes files.
const DESCRIPTOR_SLACK: usize = 20;
/// The maximum time to wait for the store to release the resources of the vanished clients.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(90);
/// The interval between checks whether the store has released the resources of the vanished clients.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// How long a new snapshot transfer waits for the store to reject it. After that, it counts as accepted.
const REJECTION_WAIT: Duration = Duration::from_secs(1);
const TIMEOUT: Duration = Duration::from_secs(30);

pub async fn run(bench: &Bench, rows: &mut Rows) -> Result<()> {
    let mut cluster = bench.start_cluster()?;
    load::fill(&cluster, PREFIX, PAIRS, VALUE_BYTES).await?;
    cluster.wait_until_caught_up().await?;
    let leader = cluster.leader().await?;
    let mut pd = Pd::connect(&cluster.scheduler_address()).await?;
    let (cluster_id, region) = (pd.cluster_id(), pd.region_at(b"").await?.region);
    let target = Target {
        address: cluster.store(leader).addr.to_string(),
        store: leader as u64 + 1,
        cluster_id,
        region,
    };

    let probes = OpenLoopClients::start(&cluster, &PROBES).await?;
    let descriptors_before = open_descriptors(cluster.pid(leader)?)?;
    cluster.progress.step(format!("{} clients connect and then stop responding", 2 * CLIENTS));
    let stalled = StalledClients::start(target.clone())?;
    let descriptors_with_clients = open_descriptors(cluster.pid(leader)?)?;
    let held = descriptors_with_clients.saturating_sub(descriptors_before);
    rows.check(
        "the clients are connected",
        format!("the store holds {held} more file descriptors"),
        held >= CLIENTS,
    );

    let (freed_after, accepted_after) =
        wait_until_freed(&cluster, leader, &target, descriptors_before).await?;
    let describe = |time: Option<Duration>| match time {
        Some(time) => format!("after {:.0} s", time.as_secs_f64()),
        None => format!("not within {} s", RELEASE_TIMEOUT.as_secs()),
    };
    let is_in_time =
        |time: Option<Duration>| time.is_some_and(|time| time.as_secs_f64() <= RELEASE_SECONDS_MAX);
    let now = open_descriptors(cluster.pid(leader)?)?;
    rows.check(
        format!("the vanished clients' file descriptors are released within {RELEASE_SECONDS_MAX} s"),
        format!(
            "{}; open descriptors: {descriptors_before} before, \
             {descriptors_with_clients} with the clients, {now} now",
            describe(freed_after)
        ),
        is_in_time(freed_after),
    );
    let requirement = format!("the store accepts a new snapshot within {RELEASE_SECONDS_MAX} s");
    if stalled.snapshots < SNAPSHOTS {
        rows.check(
            requirement,
            format!(
                "the store accepted only {} of the {SNAPSHOTS} snapshot transfers that were meant to stall",
                stalled.snapshots
            ),
            false,
        );
    } else {
        rows.check(requirement, describe(accepted_after), is_in_time(accepted_after));
    }
    let samples = probes.stop().await;
    samples.check_none_failed(rows, "other clients are served meanwhile", "requests");
    rows.check_no_violations("no store has stopped", &cluster.describe_exited_stores()?);
    Ok(())
}

/// Waits until the store has freed the file descriptors and the slots for incoming snapshots that
/// unresponsive clients were holding. Returns two times: until the descriptors were closed, and until a slot
/// was free, so that the store accepted a new snapshot. A time is `None` if the wait timed out.
async fn wait_until_freed(
    cluster: &Cluster,
    leader: usize,
    target: &Target,
    descriptors_before: usize,
) -> Result<(Option<Duration>, Option<Duration>)> {
    cluster.progress.step("waiting for the store to drop the unresponsive clients");
    let (started_at, mut freed_after, mut accepted_after) = (Instant::now(), None, None);
    let mut snapshot_number = SNAPSHOTS;
    while (freed_after.is_none() || accepted_after.is_none()) && started_at.elapsed() < RELEASE_TIMEOUT {
        tokio::time::sleep(POLL_INTERVAL).await;
        let open = open_descriptors(cluster.pid(leader)?)?;
        cluster.progress.detail(format!(
            "{open} file descriptors are open; {descriptors_before} were open before the clients connected"
        ));
        if freed_after.is_none() && open <= descriptors_before + DESCRIPTOR_SLACK {
            freed_after = Some(started_at.elapsed());
        }
        if accepted_after.is_none() {
            snapshot_number += 1;
            let direct = DirectClient::connect(&target.address, &target.region, target.store).await?;
            if begin_snapshot(direct, target, snapshot_number).await {
                accepted_after = Some(started_at.elapsed());
            }
        }
    }
    Ok((freed_after, accepted_after))
}

/// The store that the clients connect to.
#[derive(Clone)]
struct Target {
    address: String,
    store: u64,
    cluster_id: u64,
    region: Region,
}

/// A set of test clients that have stopped responding but keep their connections open, as if their machine
/// had lost power. Dropping this value closes the connections.
struct StalledClients {
    /// The number of snapshots that the store accepted.
    snapshots: u64,
    // The thread ends when this is dropped, and takes its runtime along.
    _end: mpsc::Sender<()>,
}

impl StalledClients {
    /// Starts clients that connect, send requests and then go silent, as after a power loss. Their Tokio
    /// runtime stops running, so their connections stay open but never respond.
    fn start(target: Target) -> Result<StalledClients> {
        let ((ready, ready_receiver), (end, end_receiver)) = (mpsc::channel(), mpsc::channel());
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        std::thread::spawn(move || {
            let clients = runtime.block_on(start_clients(&target));
            drop(ready.send(clients.as_ref().map(|clients| clients.snapshots).map_err(ToString::to_string)));
            // Nothing is ever sent, so this blocks until the sender is dropped.
            let _ = end_receiver.recv();
            drop(clients);
        });
        let snapshots = ready_receiver
            .recv()
            .context("the clients' thread exited unexpectedly")?
            .map_err(anyhow::Error::msg)?;
        Ok(StalledClients { snapshots, _end: end })
    }
}

/// Test clients that have sent their requests to a store. The scenario next makes them stop responding, to
/// imitate a power loss. Their connections stay open for as long as this value exists.
struct StartedClients {
    snapshots: u64,
    _clients: Vec<DirectClient>,
}

async fn start_clients(target: &Target) -> Result<StartedClients> {
    let (mut clients, mut snapshots) = (Vec::new(), 0);
    for number in 0..SNAPSHOTS {
        let direct = DirectClient::connect(&target.address, &target.region, target.store).await?;
        snapshots += u64::from(begin_snapshot(direct.clone(), target, number).await);
        clients.push(direct);
    }
    for _ in 0..2 * CLIENTS {
        let mut direct = DirectClient::connect(&target.address, &target.region, target.store).await?;
        direct.get(Bytes::from_static(b"any"), TIMEOUT).await?;
        clients.push(direct);
    }
    // Half of the clients request four megabytes, and never read the response.
    for direct in clients.iter().rev().take(CLIENTS) {
        let (mut direct, request) = (direct.clone(), unread_scan_request());
        tokio::spawn(async move { direct.scan(request, TIMEOUT).await });
    }
    for _ in 0..10 {
        tokio::task::yield_now().await;
    }
    Ok(StartedClients { snapshots, _clients: clients })
}

fn unread_scan_request() -> RawScanRequest {
    let (start_key, end_key) = (Bytes::from_static(PREFIX.as_bytes()), load::prefix_end(PREFIX));
    RawScanRequest { start_key, end_key, limit: PAIRS as u32, ..Default::default() }
}

/// Opens a snapshot stream to the store, sends the first message, and then sends nothing more. Returns
/// whether the store accepted the stream. A background task keeps an accepted stream open, so it closes when
/// the caller's Tokio runtime shuts down.
async fn begin_snapshot(mut direct: DirectClient, target: &Target, number: u64) -> bool {
    let (chunks, receiver) = tokio::sync::mpsc::channel(1);
    let first = SnapshotChunk { message: Some(snapshot_message(target, number)), data: Bytes::new() };
    // The channel has capacity for one chunk.
    drop(chunks.try_send(first));
    let stream = stream_of(target.cluster_id, ReceiverStream::new(receiver));
    let call = tokio::spawn(async move { direct.tikv().snapshot(stream).await.is_ok() });
    tokio::time::sleep(REJECTION_WAIT).await;
    let is_accepted = !call.is_finished();
    // The stream stays open as long as this task holds its sender.
    tokio::spawn(async move {
        tokio::time::sleep(RELEASE_TIMEOUT).await;
        drop(chunks);
    });
    is_accepted
}

/// Builds the Raft message that precedes a snapshot file. It announces a large file, which is never sent.
fn snapshot_message(target: &Target, number: u64) -> RaftMessage {
    let peer = |is_target: bool| -> Option<Peer> {
        target.region.peers.iter().copied().find(|peer| (peer.store_id == target.store) == is_target)
    };
    let data = RaftSnapshotData {
        region: Some(target.region.clone()),
        file_size: 1 << 20,
        meta: Some(Default::default()),
        ..Default::default()
    };
    // The index is far ahead of the log, and differs for each snapshot.
    let metadata = SnapshotMetadata { index: 1_000_000_000 + number, term: 6, ..Default::default() };
    let snapshot = Snapshot { data: data.encode_to_vec().into(), metadata: Some(metadata) };
    let id = |is_target| peer(is_target).unwrap_or_default().id;
    let message = eraftpb::Message {
        msg_type: eraftpb::MessageType::MsgSnapshot.into(),
        from: id(false),
        to: id(true),
        term: 6,
        snapshot: Some(snapshot),
        ..Default::default()
    };
    RaftMessage {
        region_id: target.region.id,
        region_epoch: target.region.region_epoch,
        from_peer: peer(false),
        to_peer: peer(true),
        message: Some(message),
        ..Default::default()
    }
}
