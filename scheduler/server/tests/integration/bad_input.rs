//! Checks that no single request can disable a cluster. These tests run the real scheduler program.
//!
//! `TINYKV_PROGRAMS=dir` tests the scheduler of another build, such as that of an earlier release.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use launcher::Process;
use prost::Message;
use proto::metapb::{Peer, Region, RegionEpoch, Store};
use proto::pdpb::*;
use rpc::controlpb::placement_client::PlacementClient;
use rpc::controlpb::{ListOptionsRequest, SetOptionRequest};
use rpc::pdpb::pd_client::PdClient;
use scheduler::cluster::{Cluster, ClusterConfig};
use scheduler_server::disk::Disk;
use scheduler_server::durable::Durable;
use tempfile::TempDir;
use tonic::transport::Channel;

const CLUSTER: u64 = 7;
const HEADER: Option<RequestHeader> = Some(RequestHeader { cluster_id: CLUSTER });

struct Scheduler {
    process: Process,
    _dir: TempDir,
    addr: String,
    pd: PdClient<Channel>,
}

impl Scheduler {
    /// Starts the scheduler program on a new cluster state that `prepare` has modified. The state is stored
    /// in the format of the first releases.
    async fn start(prepare: impl FnOnce(&mut Cluster)) -> Scheduler {
        let dir = tempfile::tempdir().unwrap();
        let mut cluster = Cluster::new(ClusterConfig { cluster_id: CLUSTER, replicas: 1 });
        prepare(&mut cluster);
        Disk::open(&dir.path().join("state")).unwrap().write(cluster.take_changes()).unwrap();
        let other =
            std::env::var_os("TINYKV_PROGRAMS").map(|dir| Path::new(&dir).join("tinyscheduler-server"));
        let mut command =
            Command::new(other.unwrap_or(PathBuf::from(env!("CARGO_BIN_EXE_tinyscheduler-server"))));
        command.args(["--addr", "127.0.0.1:0", "--replicas", "1", "--path"]).arg(dir.path().join("state"));
        command.env("TINYKV_ALLOWED_HOSTS", "pd.example.org");
        let mut process = Process::spawn(&mut command, &dir.path().join("log")).unwrap();
        let addr = process.wait_for_line("scheduler listens on ").unwrap();
        let pd = PdClient::connect(format!("http://{addr}")).await.unwrap();
        Scheduler { process, _dir: dir, addr, pd }
    }

    /// Sends an HTTP/1.1 request, and returns the status code.
    fn http(&self, request_line: &str, headers: &str, body: &[u8]) -> String {
        let mut socket = TcpStream::connect(&self.addr).unwrap();
        let length = body.len();
        let head = format!("{request_line} HTTP/1.1\r\n{headers}\r\ncontent-length: {length}\r\n\r\n");
        socket.write_all(&[head.as_bytes(), body].concat()).unwrap();
        let mut status = [0; 12];
        socket.read_exact(&mut status).unwrap();
        String::from_utf8_lossy(&status[9..]).into_owned()
    }

    async fn timestamps(&mut self, count: u32) -> Result<Timestamp, tonic::Status> {
        let mut responses =
            self.pd.tso(tokio_stream::once(TsoRequest { header: HEADER, count })).await?.into_inner();
        Ok(responses.message().await?.unwrap().timestamp.unwrap())
    }

    async fn move_safe_point(&mut self, safe_point: u64) -> UpdateGcSafePointResponse {
        self.pd
            .update_gc_safe_point(UpdateGcSafePointRequest { header: HEADER, safe_point })
            .await
            .unwrap()
            .into_inner()
    }

    /// Sends a heartbeat for `region` from its first peer, and returns whether the scheduler accepts it.
    async fn heartbeat(&mut self, region: Region, approximate_size: u64) -> bool {
        let (leader, region) = (Some(region.peers[0]), Some(region));
        let request =
            RegionHeartbeatRequest { header: HEADER, region, leader, approximate_size, ..Default::default() };
        let mut responses = self.pd.region_heartbeat(tokio_stream::once(request)).await.unwrap().into_inner();
        responses.message().await.unwrap().unwrap().header.unwrap().error.is_none()
    }
}

fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_millis() as u64
}

fn number(timestamp: Timestamp) -> u64 {
    ((timestamp.physical as u64) << 18) + timestamp.logical as u64
}

#[tokio::test(flavor = "multi_thread")]
async fn a_web_page_can_neither_change_nor_read_anything() {
    let scheduler = Scheduler::start(|_| {}).await;
    let change = SetOptionRequest { name: "moves-max".to_owned(), value: Some(77) };
    let body = [&[0, 0, 0, 0, change.encoded_len() as u8], &change.encode_to_vec()[..]].concat();
    for kind in ["text/plain", "application/grpc", "application/x-www-form-urlencoded"] {
        let headers = format!("host: {}\r\ncontent-type: {kind}", scheduler.addr);
        assert_eq!(scheduler.http("POST /controlpb.Placement/SetOption", &headers, &body), "415", "{kind}");
    }
    let mut placement = PlacementClient::connect(format!("http://{}", scheduler.addr)).await.unwrap();
    let settings = placement.list_options(ListOptionsRequest {}).await.unwrap().into_inner().settings;
    assert!(settings.iter().all(|setting| setting.value != 77));
    for page in ["GET /", "GET /metrics", "GET /healthz"] {
        for (host, status) in
            [(scheduler.addr.as_str(), "200"), ("pd.example.org", "200"), ("other.example", "403")]
        {
            assert_eq!(scheduler.http(page, &format!("host: {host}"), b""), status, "{page} at {host}");
        }
    }
    placement.set_option(change).await.unwrap();
    assert!(
        scheduler.process.output().contains("administrative change from 127.0.0.1:"),
        "{}",
        scheduler.process.output()
    );
    assert!(scheduler.process.output().contains("set the option moves-max to 77"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_safe_point_cannot_move_into_the_future() {
    let mut scheduler = Scheduler::start(|_| {}).await;
    let now = number(scheduler.timestamps(1).await.unwrap());
    for future in [u64::MAX, now + (3_600_000 << 18)] {
        let response = scheduler.move_safe_point(future).await;
        assert_eq!(response.new_safe_point, 0);
        assert!(response.header.unwrap().error.unwrap().message.contains("is in the future"));
    }
    assert_eq!(scheduler.move_safe_point(now).await.new_safe_point, now);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stored_safe_point_in_the_future_is_repaired() {
    let mut before = 0;
    let mut scheduler = Scheduler::start(|cluster| {
        before = number(cluster.timestamp(1, now_ms()).unwrap());
        cluster.update_gc_safe_point(u64::MAX);
    })
    .await;
    let safe_point = scheduler.move_safe_point(0).await.new_safe_point;
    assert!(before < safe_point && safe_point < number(scheduler.timestamps(1).await.unwrap()));
}

/// Tests that timestamps keep advancing after the system clock was set back by an hour. The test simulates
/// that by storing a time that is an hour ahead.
#[tokio::test(flavor = "multi_thread")]
async fn timestamps_advance_after_the_clock_has_stepped_back() {
    let mut scheduler = Scheduler::start(|cluster| _ = cluster.timestamp(1, now_ms() + 3_600_000)).await;
    let first = scheduler.timestamps(1).await.unwrap();
    tokio::time::sleep(Duration::from_millis(300)).await;
    assert!(scheduler.timestamps(1).await.unwrap().physical >= first.physical + 290);
    // The warning gives about 3,600 seconds, less the time that the start has taken.
    assert_eq!(
        scheduler.process.output().matches("the system clock is 3").count(),
        1,
        "{}",
        scheduler.process.output()
    );
}

#[tokio::test(flavor = "multi_thread")]
async fn impossible_ids_and_epochs_are_rejected_and_huge_sizes_tolerated() {
    let mut scheduler = Scheduler::start(|_| {}).await;
    let id = scheduler.pd.alloc_id(AllocIdRequest { header: HEADER }).await.unwrap().into_inner().id;
    for (id, is_accepted) in [(u64::MAX, false), (id, true)] {
        let store = Some(Store { id, address: format!("store{id}:1"), ..Store::default() });
        let response = scheduler.pd.put_store(PutStoreRequest { header: HEADER, store }).await.unwrap();
        assert_eq!(response.into_inner().header.unwrap().error.is_none(), is_accepted, "store {id}");
    }
    let region = |id: u64, start: &'static str, end: &'static str, version| Region {
        id,
        start_key: start.into(),
        end_key: end.into(),
        region_epoch: Some(RegionEpoch { conf_ver: 1, version }),
        peers: vec![Peer::voter(id + 1, 1)],
    };
    assert!(!scheduler.heartbeat(region(2, "", "", 1 << 60), 0).await);
    assert!(!scheduler.heartbeat(region(1 << 60, "", "", 2), 0).await);
    assert!(scheduler.heartbeat(region(2, "", "m", 2), u64::MAX).await);
    assert!(scheduler.heartbeat(region(4, "m", "", 2), u64::MAX).await);
}
