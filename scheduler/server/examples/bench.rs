//! `make bench-scheduler`: measures the scheduler's memory per region, and its rates of heartbeats and
//! timestamps.

use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use launcher::usage::resident_bytes;
use proto::metapb::{Peer, Region, RegionEpoch, Store};
use proto::pdpb::{GetMembersRequest, RequestHeader, TsoRequest};
use rpc::pdpb::pd_client::PdClient;
use scheduler::Cluster;
use scheduler::cluster::ClusterConfig;
use scheduler::regions::RegionInfo;
use scheduler_server::server::{self, Options, State, placement};
use tokio::sync::mpsc;
use tokio_stream::wrappers::UnboundedReceiverStream;

const STORES: u64 = 100;
/// The number of regions in the heartbeat benchmark.
const REGIONS: u64 = 100_000;
/// The number of heartbeats that each region sends.
const ROUNDS: u64 = 20;
/// The number of regions in the registration benchmark.
const REGISTERED_REGIONS: u64 = 1_000_000;
/// The number of timestamp requests in flight on the stream.
const REQUESTS_IN_FLIGHT: usize = 64;
/// The duration of the timestamp benchmark.
const TSO_DURATION: Duration = Duration::from_secs(3);

#[tokio::main]
async fn main() -> Result<()> {
    println!("Speed of the scheduler's logic, called directly on one core of this machine:");
    let before = resident_bytes(std::process::id());
    let started = Instant::now();
    let cluster = register(REGISTERED_REGIONS)?;
    println!("  {REGISTERED_REGIONS} regions register in {:.2} s", started.elapsed().as_secs_f64());
    if let (Ok(before), Ok(after)) = (before, resident_bytes(std::process::id())) {
        println!("  memory for each region: {} bytes", after.saturating_sub(before) / REGISTERED_REGIONS);
    }
    drop(cluster);
    let mut cluster = register(REGIONS)?;
    let started = Instant::now();
    for round in 0..ROUNDS {
        for number in 0..REGIONS {
            cluster.region_heartbeat(region(number))?;
            cluster.instruct(number + 2, round);
        }
    }
    let rate = (ROUNDS * REGIONS) as f64 / started.elapsed().as_secs_f64();
    println!("  {rate:.0} region heartbeats a second, with {REGIONS} regions");
    let rate = timestamps().await?;
    println!("Speed of the scheduler over gRPC, with the client on the same machine:");
    println!("  {rate:.0} timestamp responses a second, on one stream");
    Ok(())
}

/// Returns a cluster in which `regions` regions have sent a heartbeat.
fn register(regions: u64) -> Result<Cluster> {
    let mut cluster = Cluster::new(ClusterConfig { cluster_id: 1, replicas: 3 });
    for id in 1..=STORES {
        cluster.put_store(Store { id, address: format!("store{id}:1"), ..Store::default() }, 0, 1)?;
    }
    for number in 0..regions {
        cluster.region_heartbeat(region(number))?;
        // Discard the changes that a server would persist.
        cluster.take_changes();
    }
    Ok(cluster)
}

/// Returns the region with this `number`. It has its own key range and peers on three stores.
fn region(number: u64) -> RegionInfo {
    let key = |number: u64| format!("{number:012}").into();
    let id = number + 2;
    let peers: Vec<Peer> = (0..3).map(|i| Peer::voter(10 * id + i, 1 + (number + i) % STORES)).collect();
    let region = Region {
        id,
        start_key: key(number),
        end_key: key(number + 1),
        region_epoch: Some(RegionEpoch { conf_ver: 2, version: 2 }),
        peers,
    };
    RegionInfo { leader: Some(region.peers[0]), region, term: 6, bytes: 50 << 20, ..RegionInfo::default() }
}

async fn timestamps() -> Result<f64> {
    let dir = tempfile::tempdir()?;
    let running = server::start(Options {
        addr: "127.0.0.1:0".to_owned(),
        advertise_addr: None,
        state: State::Directory(dir.path().to_owned()),
        replicas: 1,
        store_dead_after: Duration::from_secs(10),
        security: Default::default(),
        rebuild: None,
        placement: placement::Options::default(),
    })
    .await?;
    let mut pd = PdClient::connect(format!("http://{}", running.addr)).await?;
    let members = pd.get_members(GetMembersRequest { header: None }).await?.into_inner();
    let cluster_id = members.header.context("the scheduler's member list has no header")?.cluster_id;
    let (sender, requests) = mpsc::unbounded_channel();
    let request = TsoRequest { header: Some(RequestHeader { cluster_id }), count: 1 };
    for _ in 0..REQUESTS_IN_FLIGHT {
        sender.send(request)?;
    }
    let mut responses = pd.tso(UnboundedReceiverStream::new(requests)).await?.into_inner();
    let (started, mut count) = (Instant::now(), 0u64);
    while started.elapsed() < TSO_DURATION {
        responses.message().await?.context("the scheduler closed the timestamp stream mid-benchmark")?;
        sender.send(request)?;
        count += 1;
    }
    let rate = count as f64 / started.elapsed().as_secs_f64();
    drop((sender, responses));
    running.stop().await?;
    Ok(rate)
}
