//! Tests a scheduler whose disk fails. The same requests are run once for every n, with the n-th disk write
//! failing. The scheduler must send no response after the failure, and must repeat no id or timestamp after a
//! restart.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use anyhow::{Result, bail};
use proto::metapb::{Peer, Region, Store};
use proto::pdpb::*;
use rpc::pdpb::pd_client::PdClient;
use rpc::pdpb::pd_server::{Pd, PdServer};
use scheduler::Change;
use scheduler::change::Pair;
use scheduler::cluster::ClusterConfig;
use scheduler_server::disk::Disk;
use scheduler_server::durable::{Durable, load};
use scheduler_server::leadership::Leadership;
use scheduler_server::service::Service;
use tokio::net::TcpListener;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinHandle;
use tokio_stream::StreamExt;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::TcpIncoming;
use tonic::transport::{Channel, Server};
use tonic::{Request, Status};

const CONFIG: ClusterConfig = ClusterConfig { cluster_id: 7, replicas: 1 };
/// How much of a failed write reaches the disk anyway.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Persisted {
    Nothing,
    Everything,
}

/// A disk that fails exactly one write. The first `successful_writes` writes succeed, and the next one fails.
/// Later writes succeed again, so that the test can detect a scheduler that wrongly keeps writing after a
/// failure.
struct FaultyDisk {
    disk: Disk,
    successful_writes: u64,
    persisted: Persisted,
    has_failed: Arc<AtomicBool>,
    /// Announces the start of each write.
    writes: watch::Sender<()>,
}

impl Durable for FaultyDisk {
    fn read(&mut self) -> Result<Vec<Pair>> {
        self.disk.read()
    }

    fn write(&mut self, changes: Vec<Change>) -> Result<()> {
        if changes.is_empty() {
            return Ok(());
        }
        assert!(!self.has_failed.load(Ordering::SeqCst), "a write after one that failed: {changes:?}");
        self.writes.send_replace(());
        if self.successful_writes > 0 {
            self.successful_writes -= 1;
            return self.disk.write(changes);
        }
        self.has_failed.store(true, Ordering::SeqCst);
        if self.persisted == Persisted::Everything {
            self.disk.write(changes)?;
        }
        bail!("the disk is gone")
    }
}

/// The scheduler's gRPC service under test, with a client for it. The real server shuts down after a disk
/// failure, which closes all streams. This one keeps running, so the test can check that the service itself
/// closes its streams.
struct TestServer {
    pd: PdClient<Channel>,
    service: Service,
    leadership: Arc<Leadership>,
    has_failed: Arc<AtomicBool>,
    writes: watch::Receiver<()>,
    stop: tokio::sync::oneshot::Sender<()>,
    server: JoinHandle<()>,
}

async fn serve(path: &Path, successful_writes: u64, persisted: Persisted) -> TestServer {
    let mut disk = Disk::open(path).unwrap();
    let cluster = load(&mut disk, CONFIG).unwrap();
    let has_failed = Arc::new(AtomicBool::new(false));
    let (announce, writes) = watch::channel(());
    let disk =
        FaultyDisk { disk, successful_writes, persisted, has_failed: has_failed.clone(), writes: announce };
    let service = Service::new(Default::default(), "here".to_owned(), Duration::ZERO);
    let leadership = service.lead_alone(cluster, Box::new(disk));
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let addr = listener.local_addr().unwrap();
    let (stop, stopped) = tokio::sync::oneshot::channel();
    let server = Server::builder().add_service(PdServer::new(service.clone()));
    let server = server.serve_with_incoming_shutdown(TcpIncoming::from(listener), async {
        drop(stopped.await);
    });
    let server = tokio::spawn(async move { server.await.unwrap() });
    let pd = PdClient::connect(format!("http://{addr}")).await.unwrap();
    TestServer { pd, service, leadership, has_failed, writes, stop, server }
}

const HEADER: Option<RequestHeader> = Some(RequestHeader { cluster_id: CONFIG.cluster_id });

/// The highest id and the highest timestamp that the test has received from the scheduler so far. They are
/// kept across restarts of the scheduler, to check that no value is allocated twice.
#[derive(Debug, Default)]
struct HighestSeen {
    id: u64,
    version: u64,
}

/// The test's end of a bidirectional gRPC stream, on which it requests timestamps from the scheduler.
struct Timestamps {
    requests: mpsc::Sender<TsoRequest>,
    responses: tonic::Streaming<TsoResponse>,
}

impl Timestamps {
    async fn open(pd: &mut PdClient<Channel>) -> Result<Timestamps, Status> {
        let (requests, receiver) = mpsc::channel(1);
        let responses = pd.tso(ReceiverStream::new(receiver)).await?.into_inner();
        Ok(Timestamps { requests, responses })
    }

    async fn request_and_check(&mut self, count: u32, highest: &mut HighestSeen) -> Result<(), Status> {
        // A stream that has ended accepts no request. The response reports the reason.
        let _ = self.requests.send(TsoRequest { header: HEADER, count }).await;
        check_timestamp(self.responses.message().await?, highest)
    }
}

fn check_timestamp(response: Option<TsoResponse>, highest: &mut HighestSeen) -> Result<(), Status> {
    let response = response.ok_or_else(|| Status::unavailable("the stream has ended"))?;
    let (count, timestamp) = (u64::from(response.count), response.timestamp.unwrap());
    let version = ((timestamp.physical as u64) << 18) + timestamp.logical as u64;
    assert!(version - count >= highest.version, "{version} less {count} after {highest:?}");
    highest.version = version;
    Ok(())
}

async fn id(pd: &mut PdClient<Channel>, highest: &mut HighestSeen) -> Result<u64, Status> {
    let id = pd.alloc_id(AllocIdRequest { header: HEADER }).await?.into_inner().id;
    check_id(id, highest);
    Ok(id)
}

fn check_id(id: u64, highest: &mut HighestSeen) {
    assert!(id > highest.id, "id {id} after {highest:?}");
    highest.id = id;
}

/// Sends the scheduler a series of requests that make it write to its disk many times. Stops at the first
/// rejected request, and returns its error.
///
/// - `round` is the number of times that the scheduler has been restarted.
/// - `highest` holds the highest id and timestamp received so far. New ones must be higher.
async fn run(served: &mut TestServer, round: u64, highest: &mut HighestSeen) -> Result<(), Status> {
    let TestServer { pd, service, writes, .. } = served;
    let store_id = id(pd, highest).await?;
    let mut timestamps = Timestamps::open(pd).await?;
    timestamps.request_and_check(10, highest).await?;
    let store = Store { id: store_id, address: format!("a:{round}"), ..Store::default() };
    pd.put_store(PutStoreRequest { header: HEADER, store: Some(store) }).await?;
    let request = GetRegionRequest { header: HEADER, region_key: "k".into() };
    let region = pd.get_region(request).await?.into_inner().region.unwrap();
    // No response waits for a heartbeat's write, so the scheduler could merge it with the next one.
    writes.mark_unchanged();
    heartbeat(pd, region).await?;
    writes.changed().await.unwrap();
    timestamps.request_and_check(10, highest).await?;
    let safe_point = 100 + round;
    pd.update_gc_safe_point(UpdateGcSafePointRequest { header: HEADER, safe_point }).await?;
    // Use up a block of ids and the reserved time.
    for _ in 0..1000 {
        let response = service.alloc_id(Request::new(AllocIdRequest { header: HEADER })).await?;
        check_id(response.into_inner().id, highest);
    }
    let requests = (0..3100).map(|_| TsoRequest { header: HEADER, count: (1 << 18) - 1 });
    let mut responses = pd.tso(tokio_stream::iter(requests)).await?.into_inner();
    for _ in 0..3100 {
        check_timestamp(responses.message().await?, highest)?;
    }
    Ok(())
}

/// Sends a heartbeat from the region's first peer. It raises the region's `conf_ver`, so that the scheduler
/// has a change to persist.
async fn heartbeat(pd: &mut PdClient<Channel>, mut region: Region) -> Result<(), Status> {
    if let Some(epoch) = &mut region.region_epoch {
        epoch.conf_ver += 1;
    }
    let leader: Option<Peer> = region.peers.first().copied();
    let heartbeat = RegionHeartbeatRequest {
        header: HEADER,
        region: Some(region),
        leader,
        term: 6,
        ..RegionHeartbeatRequest::default()
    };
    let mut responses = pd.region_heartbeat(tokio_stream::once(heartbeat)).await?.into_inner();
    let response = responses.message().await?.ok_or_else(|| Status::unavailable("the stream has ended"))?;
    assert_eq!(response.header.unwrap().error, None);
    Ok(())
}

/// Checks that the scheduler rejects every kind of request.
async fn assert_rejects_everything(pd: &mut PdClient<Channel>) {
    let header = HEADER;
    let stats = Some(StoreStats { store_id: 1, ..StoreStats::default() });
    let region = || GetRegionRequest { header, region_key: "k".into() };
    let errors = [
        pd.get_members(GetMembersRequest { header }).await.err(),
        pd.alloc_id(AllocIdRequest { header }).await.err(),
        pd.is_bootstrapped(IsBootstrappedRequest { header }).await.err(),
        pd.get_region(region()).await.err(),
        pd.get_prev_region(region()).await.err(),
        pd.get_region_by_id(GetRegionByIdRequest { header, region_id: 1 }).await.err(),
        pd.scan_regions(ScanRegionsRequest { header, ..ScanRegionsRequest::default() }).await.err(),
        pd.get_store(GetStoreRequest { header, store_id: 1 }).await.err(),
        pd.get_all_stores(GetAllStoresRequest { header, ..GetAllStoresRequest::default() }).await.err(),
        pd.put_store(PutStoreRequest { header, store: Some(Store::default()) }).await.err(),
        pd.store_heartbeat(StoreHeartbeatRequest { header, stats }).await.err(),
        pd.get_gc_safe_point(GetGcSafePointRequest { header }).await.err(),
        pd.update_gc_safe_point(UpdateGcSafePointRequest { header, safe_point: 9 }).await.err(),
        pd.get_cluster_config(GetClusterConfigRequest { header }).await.err(),
        heartbeat(pd, Region::default()).await.err(),
    ];
    for (number, error) in errors.into_iter().enumerate() {
        let status = error.unwrap_or_else(|| panic!("question {number} is answered after a failed write"));
        assert!(!status.message().is_empty());
    }
    let tso_result = async {
        let mut timestamps = Timestamps::open(pd).await?;
        timestamps.request_and_check(1, &mut HighestSeen::default()).await
    };
    assert!(tso_result.await.is_err(), "a timestamp after a failed write");
}

/// Runs a series of requests on a scheduler whose disk fails after `successful_writes` writes, then restarts
/// the scheduler on a working disk and runs them again. `persisted` says whether the failed write reaches the
/// disk anyway. Returns whether a write failed.
async fn fail_at(successful_writes: u64, persisted: Persisted) -> bool {
    let dir = tempfile::tempdir().unwrap();
    let mut highest = HighestSeen::default();
    let mut served = serve(dir.path(), successful_writes, persisted).await;
    // Open two streams that send no request.
    let mut idle = Timestamps::open(&mut served.pd).await.unwrap();
    let (heartbeats, receiver) = mpsc::channel(1);
    let heartbeat_responses = served.pd.region_heartbeat(ReceiverStream::new(receiver)).await.unwrap();
    let outcome = run(&mut served, 0, &mut highest).await;
    let has_failed = served.has_failed.load(Ordering::SeqCst);
    assert_eq!(outcome.is_err(), has_failed, "write {successful_writes}: {outcome:?}");
    if has_failed {
        assert_rejects_everything(&mut served.pd).await;
        assert!(!matches!(idle.responses.message().await, Ok(Some(_))));
        assert!(!matches!(heartbeat_responses.into_inner().next().await, Some(Ok(_))));
        let reason = served.leadership.ended().await;
        assert!(reason.contains("the disk is gone"), "{reason}");
    } else {
        drop((idle, heartbeat_responses));
    }
    served.leadership.close("the test is over").await;
    drop((served.pd, served.service, served.stop, heartbeats));
    served.server.await.unwrap();

    let mut served = serve(dir.path(), u64::MAX, persisted).await;
    run(&mut served, 1, &mut highest).await.unwrap();
    has_failed
}

#[tokio::test(flavor = "multi_thread")]
async fn failed_write_stops_responses_and_a_restart_repeats_no_id_or_timestamp() {
    for persisted in [Persisted::Nothing, Persisted::Everything] {
        let mut successful_writes = 0;
        while fail_at(successful_writes, persisted).await {
            successful_writes += 1;
        }
        assert!(successful_writes >= 7, "the run has {successful_writes} writes only");
    }
}
