//! Tests the gRPC behaviour that clients and stores rely on, over loopback.

use std::path::Path;
use std::time::Duration;

use proto::metapb::{Cluster, Peer, Region, RegionEpoch, Store};
use proto::pdpb::*;
use rpc::pdpb::pd_client::PdClient;
use scheduler_server::server::{self, Options, Running, State};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tonic::Code;
use tonic::transport::Channel;

/// The time after which a store counts as dead. It is longer than any test.
const DEAD_AFTER: Duration = Duration::from_secs(3600);

struct Client {
    pd: PdClient<Channel>,
    header: Option<RequestHeader>,
}

async fn start(path: &Path, replicas: usize) -> (Running, Client) {
    let addr = "127.0.0.1:0".to_owned();
    let options = Options {
        addr,
        advertise_addr: None,
        state: State::Directory(path.to_owned()),
        replicas,
        store_dead_after: DEAD_AFTER,
        security: Default::default(),
        rebuild: None,
        placement: scheduler_server::server::placement::Options::default(),
    };
    let running = server::start(options).await.unwrap();
    let mut pd = PdClient::connect(format!("http://{}", running.addr)).await.unwrap();
    let members = pd.get_members(GetMembersRequest { header: None }).await.unwrap().into_inner();
    assert_eq!(members.leader.unwrap().client_urls, [format!("http://{}", running.addr)]);
    let cluster_id = members.header.unwrap().cluster_id;
    (running, Client { pd, header: Some(RequestHeader { cluster_id }) })
}

impl Client {
    async fn timestamp(&mut self, count: u32) -> u64 {
        let request = TsoRequest { header: self.header, count };
        let mut responses = self.pd.tso(tokio_stream::once(request)).await.unwrap().into_inner();
        let response = responses.message().await.unwrap().unwrap();
        assert_eq!(response.count, count);
        let timestamp = response.timestamp.unwrap();
        ((timestamp.physical as u64) << 18) + timestamp.logical as u64
    }

    async fn register(&mut self, address: &str) -> u64 {
        let id = self.pd.alloc_id(AllocIdRequest { header: self.header }).await.unwrap().into_inner().id;
        let store = Store { id, address: address.to_owned(), ..Store::default() };
        let response =
            self.pd.put_store(PutStoreRequest { header: self.header, store: Some(store) }).await.unwrap();
        assert_eq!(response.into_inner().header.unwrap().error, None);
        id
    }

    async fn region(&mut self, key: &str) -> GetRegionResponse {
        let request = GetRegionRequest { header: self.header, region_key: key.to_owned().into() };
        self.pd.get_region(request).await.unwrap().into_inner()
    }

    async fn heartbeat(&mut self, region: Region, leader: Peer, term: u64) -> RegionHeartbeatResponse {
        let request = RegionHeartbeatRequest {
            header: self.header,
            region: Some(region),
            leader: Some(leader),
            term,
            ..RegionHeartbeatRequest::default()
        };
        let mut responses = self.pd.region_heartbeat(tokio_stream::once(request)).await.unwrap().into_inner();
        responses.message().await.unwrap().unwrap()
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn three_stores_get_the_same_first_region_and_its_leader_is_found() {
    let dir = tempfile::tempdir().unwrap();
    let (running, mut client) = start(dir.path(), 3).await;
    client.register("127.0.0.1:1").await;
    let early = client.region("k").await;
    let error = early.header.unwrap().error.unwrap();
    assert_eq!(error.r#type(), ErrorType::NotBootstrapped);
    assert_eq!(error.message, "the cluster is not ready: 1 of 3 stores have registered");
    client.register("127.0.0.1:2").await;
    client.register("127.0.0.1:3").await;
    let region = client.region("k").await.region.unwrap();
    assert_eq!(region.peers.len(), 3);
    let response = client.heartbeat(region.clone(), region.peers[2], 6).await;
    assert_eq!((response.region_id, response.header.unwrap().error), (region.id, None));
    assert_eq!(client.region("k").await.leader, Some(region.peers[2]));
    let stale = client.heartbeat(region.clone(), region.peers[0], 5).await;
    assert!(stale.header.unwrap().error.unwrap().message.contains("stale"));
    let scan = ScanRegionsRequest { header: client.header, limit: 0, ..ScanRegionsRequest::default() };
    let found = client.pd.scan_regions(scan).await.unwrap().into_inner();
    assert_eq!((found.region_metas.len(), found.leaders.len(), found.regions.len()), (1, 1, 1));
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn split_gets_distinct_ids_for_new_regions_and_peers() {
    let dir = tempfile::tempdir().unwrap();
    let (running, mut client) = start(dir.path(), 2).await;
    client.register("127.0.0.1:1").await;
    client.register("127.0.0.1:2").await;
    let (header, region) = (client.header, client.region("k").await.region.unwrap());
    let mut ask_split = async |region: Region, split_count| {
        let request = AskBatchSplitRequest { header, region: Some(region), split_count };
        client.pd.ask_batch_split(request).await.unwrap().into_inner()
    };
    let ids = ask_split(region.clone(), 3).await.ids;
    let mut all_ids: Vec<u64> =
        ids.iter().flat_map(|id| id.new_peer_ids.iter().copied().chain([id.new_region_id])).collect();
    all_ids.extend(region.peers.iter().map(|peer| peer.id).chain([region.id]));
    assert_eq!(all_ids.len(), 3 * 3 + 3);
    all_ids.sort_unstable();
    all_ids.dedup();
    assert_eq!(all_ids.len(), 3 * 3 + 3, "none is given twice");
    for (region, count) in
        [(region.clone(), 0), (region.clone(), 1_000_000), (Region { id: 999, ..region.clone() }, 1)]
    {
        let response = ask_split(region, count).await;
        assert!(response.header.unwrap().error.is_some() && response.ids.is_empty());
    }
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_for_another_cluster_are_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let (running, mut client) = start(dir.path(), 1).await;
    for header in [None, Some(RequestHeader { cluster_id: 1 })] {
        let error = client.pd.alloc_id(AllocIdRequest { header }).await.unwrap_err();
        assert_eq!(error.code(), Code::FailedPrecondition);
        let mut responses =
            client.pd.tso(tokio_stream::once(TsoRequest { header, count: 1 })).await.unwrap().into_inner();
        assert_eq!(responses.message().await.unwrap_err().code(), Code::FailedPrecondition);
    }
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn request_for_zero_timestamps_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let (running, mut client) = start(dir.path(), 1).await;
    let result = client.pd.tso(tokio_stream::once(TsoRequest { header: client.header, count: 0 })).await;
    let result = result.unwrap().into_inner().message().await.unwrap_err();
    assert_eq!(result.code(), Code::InvalidArgument);
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn scatter_region_starts_an_operator_that_get_operator_reports() {
    let dir = tempfile::tempdir().unwrap();
    let (running, mut client) = start(dir.path(), 1).await;
    client.register("127.0.0.1:1").await;
    let (header, region) = (client.header, client.region("k").await.region.unwrap());
    let (region_id, leader) = (region.id, region.peers[0]);
    let scatter = ScatterRegionRequest { header, region_id, ..ScatterRegionRequest::default() };
    let early = client.pd.scatter_region(scatter.clone()).await.unwrap().into_inner();
    let message = early.header.unwrap().error.unwrap().message;
    assert!(message.contains("retry later"), "nobody leads it yet: {message}");
    let epoch = Some(RegionEpoch { conf_ver: 1, version: 2 });
    let left = Region { id: 77, end_key: "m".into(), region_epoch: epoch, ..region.clone() };
    let region = Region { start_key: "m".into(), region_epoch: epoch, ..region };
    client.heartbeat(left, leader, 6).await;
    client.heartbeat(region.clone(), leader, 6).await;
    let not_found = client.pd.get_operator(GetOperatorRequest { header, region_id }).await.unwrap_err();
    assert_eq!(not_found.code(), Code::NotFound);

    let empty_store = client.register("127.0.0.1:2").await;
    let started = client.pd.scatter_region(scatter).await.unwrap().into_inner();
    assert_eq!(started.header.unwrap().error, None);
    let operator = client.pd.get_operator(GetOperatorRequest { header, region_id }).await.unwrap();
    let operator = operator.into_inner();
    assert_eq!((operator.status(), &operator.kind[..]), (OperatorStatus::Running, &b"scatter"[..]));
    let response = client.heartbeat(region, leader, 6).await;
    assert_eq!(response.change_peer.unwrap().peer.unwrap().store_id, empty_store);
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn changed_replica_count_survives_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    let (running, mut client) = start(dir.path(), 1).await;
    client.register("127.0.0.1:1").await;
    client.register("127.0.0.1:2").await;
    let header = client.header;
    let put = |max_peer_count| {
        let cluster = Some(Cluster { id: 0, max_peer_count });
        PutClusterConfigRequest { header, cluster }
    };
    let rejected = client.pd.put_cluster_config(put(3)).await.unwrap().into_inner();
    assert!(rejected.header.unwrap().error.unwrap().message.contains("start more stores"));
    let changed = client.pd.put_cluster_config(put(2)).await.unwrap().into_inner();
    assert_eq!(changed.header.unwrap().error, None);
    running.stop().await.unwrap();
    let (running, mut client) = start(dir.path(), 1).await;
    let known = client.pd.get_cluster_config(GetClusterConfigRequest { header }).await.unwrap();
    assert_eq!(known.into_inner().cluster.unwrap().max_peer_count, 2);
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn batch_scan_returns_the_regions_of_several_ranges() {
    let dir = tempfile::tempdir().unwrap();
    let (running, mut client) = start(dir.path(), 1).await;
    client.register("127.0.0.1:1").await;
    let whole = client.region("").await.region.unwrap();
    let left = Region {
        id: 77,
        end_key: "m".into(),
        region_epoch: Some(RegionEpoch { conf_ver: 1, version: 2 }),
        ..whole.clone()
    };
    client.heartbeat(left, whole.peers[0], 6).await;
    let range = |start: &str, end: &str| KeyRange {
        start_key: start.to_owned().into(),
        end_key: end.to_owned().into(),
    };
    let mut scan = async |contain_all_key_range| {
        let (header, ranges) = (client.header, vec![range("a", "b"), range("c", "z")]);
        let request = BatchScanRegionsRequest { header, ranges, limit: 0, contain_all_key_range };
        client.pd.batch_scan_regions(request).await.unwrap().into_inner()
    };
    let found = scan(false).await;
    assert_eq!(found.regions.iter().map(|entry| entry.region.as_ref().unwrap().id).collect::<Vec<_>>(), [77]);
    let error = scan(true).await.header.unwrap().error.unwrap();
    assert_eq!(error.r#type(), ErrorType::RegionsNotContainAllKeyRange);
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn restarts_repeat_no_id_and_no_timestamp() {
    let dir = tempfile::tempdir().unwrap();
    let (mut ids, mut last, mut cluster) = (Vec::new(), 0, None);
    for round in 0..4 {
        let (running, mut client) = start(dir.path(), 1).await;
        assert_eq!(*cluster.get_or_insert(client.header), client.header, "the cluster id is for ever");
        for count in [1, 1000, 5] {
            let version = client.timestamp(count).await;
            assert!(version - u64::from(count) >= last, "round {round}: {version} after {last}");
            last = version;
        }
        ids.push(client.register(&format!("127.0.0.1:{}", 10 + round)).await);
        assert_eq!(client.region("").await.region.unwrap().peers.len(), 1);
        drop(client);
        running.stop().await.unwrap();
    }
    let mut distinct = ids.clone();
    distinct.sort_unstable();
    distinct.dedup();
    assert_eq!(distinct.len(), ids.len(), "{ids:?}");
}

#[tokio::test(flavor = "multi_thread")]
async fn interrupted_first_start_is_redone_and_later_starts_keep_the_cluster() {
    let dir = tempfile::tempdir().unwrap();
    // Imitate a database whose creation was interrupted: it has lock files and a journal, but no version
    // file.
    for leftover in ["making", "lock", "0.jnl"] {
        std::fs::write(dir.path().join(leftover), "").unwrap();
    }
    let (running, client) = start(dir.path(), 3).await;
    running.stop().await.unwrap();
    let (running, restarted_client) = start(dir.path(), 3).await;
    assert_eq!(restarted_client.header, client.header, "another cluster");
    running.stop().await.unwrap();
}

/// Returns the HTTP response to a browser's request for `path`.
async fn browse(addr: std::net::SocketAddr, path: &str) -> String {
    let mut stream = tokio::net::TcpStream::connect(addr).await.unwrap();
    let request = format!("GET {path} HTTP/1.1\r\nhost: scheduler\r\nconnection: close\r\n\r\n");
    stream.write_all(request.as_bytes()).await.unwrap();
    let mut response = String::new();
    stream.read_to_string(&mut response).await.unwrap();
    response
}

#[tokio::test(flavor = "multi_thread")]
async fn status_page_and_metrics_are_served_on_the_grpc_address() {
    let dir = tempfile::tempdir().unwrap();
    let (running, mut client) = start(dir.path(), 2).await;
    client.register("127.0.0.1:1").await;
    assert!(browse(running.addr, "/").await.contains("waiting for stores"));
    client.register("127.0.0.1:<2>").await;
    let region = client.region("k").await.region.unwrap();
    client.heartbeat(region.clone(), region.peers[1], 6).await;
    let page = browse(running.addr, "/").await;
    assert!(page.starts_with("HTTP/1.1 200"), "{page}");
    assert!(page.contains("127.0.0.1:&lt;2&gt;") && page.contains("The cluster is healthy"), "{page}");
    let metrics = browse(running.addr, "/metrics").await;
    let leader = region.peers[1].store_id;
    for line in [
        "tinykv_scheduler_regions 1".to_owned(),
        "tinykv_scheduler_regions_led 1".to_owned(),
        format!("tinykv_scheduler_store_leaders{{store=\"{leader}\"}} 1"),
    ] {
        assert!(metrics.lines().any(|found| found == line), "{line} is missing in\n{metrics}");
    }
    assert!(browse(running.addr, "/healthz").await.ends_with("serving\n"));
    assert!(browse(running.addr, "/nothing").await.starts_with("HTTP/1.1 404"));
    running.stop().await.unwrap();
}
