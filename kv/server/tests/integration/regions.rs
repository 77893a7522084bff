//! Splits, moves and leader transfers on a real cluster, while a client reads and writes.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use kv::codec::encode_key;
use proto::kvrpcpb::{Context, RawGetRequest, SplitRegionRequest};
use proto::pdpb::RegionHeartbeatRequest;
use tokio::net::{TcpListener, TcpStream};
use tonic::Code;
use tools::regions::{Error, Regions};

use crate::support::cluster::Cluster;
use crate::support::wait::TIMEOUT;

async fn regions(cluster: &Cluster) -> Regions {
    Regions::new(cluster.client().await.pd().clone(), TIMEOUT)
}

/// Waits until the scheduler's list of regions, which lags behind the leaders, satisfies `condition`.
async fn until(
    regions: &mut Regions,
    description: &str,
    condition: impl Fn(&[client::pd::RegionInfo]) -> bool,
) {
    let started_at = Instant::now();
    while !condition(&regions.list().await.unwrap()) {
        assert!(started_at.elapsed() < TIMEOUT, "it never happens that {description}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn regions_are_split_and_moved_while_a_client_uses_them() {
    let mut cluster = Cluster::start(3).await;
    cluster.start_store(3).await;
    let (mut client, mut regions) = (cluster.client().await, regions(&cluster).await);
    for n in 0..100 {
        client.put("", format!("n{n:03}").as_bytes(), b"1").await.unwrap();
    }
    let first = regions.list().await.unwrap().remove(0).region;
    let parts = regions.split(&["n050".into()]).await.unwrap();
    assert_eq!(parts.len(), 2);
    // The client's region cache still holds the old region.
    client.put("", b"n000", b"2").await.unwrap();
    client.put("", b"n099", b"2").await.unwrap();
    assert_eq!(client.scan("", b"n", b"o", 1000).await.unwrap().len(), 100);
    until(&mut regions, "both halves have leaders", |infos| {
        infos.len() == 2 && infos.iter().all(|info| info.leader.is_some())
    })
    .await;

    let moved_region = parts.iter().find(|part| part.id != first.id).unwrap().id;
    let new_store = cluster.stores[3].as_ref().unwrap().board.identity().store.id;
    regions.add_peer(moved_region, new_store, false).await.unwrap();
    regions.transfer_leader(moved_region, new_store).await.unwrap();
    let old_store = first.peers[0].store_id;
    regions.remove_peer(moved_region, old_store).await.unwrap();
    let peers = client.pd().clone().region(moved_region).await.unwrap().region.peers;
    assert!(
        peers.len() == 3 && peers.iter().all(|peer| peer.store_id != old_store),
        "the scheduler knows {peers:?}"
    );
    client.put("", b"n001", b"3").await.unwrap();
    assert_eq!(client.scan("", b"n", b"o", 1000).await.unwrap().len(), 100);
    let error = regions.remove_peer(moved_region, old_store).await.unwrap_err();
    assert!(matches!(error, Error::Refused(_)), "{error}");
    cluster.stop().await;
}

/// Acts as a proxy that forwards one client's requests to `store` and drops all responses. Disconnects once
/// the scheduler, queried through `regions`, reports that the region has split.
async fn drop_responses(relay: TcpListener, store: SocketAddr, mut regions: Regions) {
    let (mut client, _) = relay.accept().await.unwrap();
    let (mut responses, mut requests) = TcpStream::connect(store).await.unwrap().into_split();
    let mut sink = tokio::io::sink();
    tokio::select! {
        _ = tokio::io::copy(&mut client, &mut requests) => {}
        _ = tokio::io::copy(&mut responses, &mut sink) => {}
        () = until(&mut regions, "the region is split", |infos| infos.len() == 2) => {}
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn split_succeeds_although_its_response_is_lost() {
    let relay = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let advertised = relay.local_addr().unwrap().to_string();
    let cluster =
        Cluster::start_with(1, |config| config.server.advertise_addr = Some(advertised.clone())).await;
    let store = cluster.stores[0].as_ref().unwrap().addr;
    tokio::spawn(drop_responses(relay, store, regions(&cluster).await));
    // A raw key would make the store check for existing data, through the relay.
    let key = encode_key(b"m");
    let parts = regions(&cluster).await.split(&[key.clone().into()]).await.unwrap();
    assert_eq!(parts.iter().map(|part| &part.start_key[..]).collect::<Vec<_>>(), [&b""[..], &key]);
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_split_requests_are_rejected() {
    let cluster = Cluster::start(1).await;
    cluster.client().await.put("", b"k", b"1").await.unwrap();
    let (mut client, context) = cluster.connect(0).await;
    let split = |context: Context, keys: &[&'static str]| SplitRegionRequest {
        context: Some(context),
        split_keys: keys.iter().map(|key| (*key).into()).collect(),
        is_raw_kv: true,
        ..SplitRegionRequest::default()
    };
    for (keys, is_raw_kv) in [(&[][..], true), (&["m", ""], true), (&[""], false)] {
        let request = SplitRegionRequest { is_raw_kv, ..split(context, keys) };
        let status = client.split_region(request).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument, "{status}");
    }
    let unknown_region = Context { region_id: 999, ..context };
    let response = client.split_region(split(unknown_region, &["m"])).await.unwrap().into_inner();
    assert!(response.region_error.unwrap().region_not_found.is_some());

    // The split keys are unsorted and contain a duplicate.
    let response = client.split_region(split(context, &["m", "d", "m"])).await.unwrap().into_inner();
    assert_eq!(response.regions.len(), 3, "{response:?}");
    let stale_split = client.split_region(split(context, &["x"])).await.unwrap().into_inner();
    assert!(stale_split.region_error.unwrap().epoch_not_match.is_some());
    let stale = RawGetRequest { context: Some(context), key: "k".into(), ..RawGetRequest::default() };
    let error = client.raw_get(stale).await.unwrap().into_inner().region_error.unwrap();
    assert_eq!(error.epoch_not_match.unwrap().current_regions.len(), 3, "all that the old region has become");
    cluster.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_split_gets_a_region_error_if_only_the_scheduler_knows_the_new_epoch() {
    let cluster = Cluster::start(1).await;
    let mut client = cluster.client().await;
    client.put("", b"k", b"1").await.unwrap();
    let (mut store, context) = cluster.connect(0).await;
    let mut region = client.pd().region(context.region_id).await.unwrap().region;
    region.region_epoch.as_mut().unwrap().version += 1;
    let heartbeat = RegionHeartbeatRequest {
        region: Some(region.clone()),
        leader: context.peer,
        term: 100,
        ..Default::default()
    };
    client.pd().open_heartbeats().await.unwrap().exchange(vec![heartbeat]).await.unwrap();

    let request = SplitRegionRequest { context: Some(context), split_key: "m".into(), ..Default::default() };
    let error = store.split_region(request).await.unwrap().into_inner().region_error.unwrap();
    assert_eq!(error.epoch_not_match.unwrap().current_regions, [region]);
    cluster.stop().await;
}
