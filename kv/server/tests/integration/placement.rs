//! Tests that the scheduler moves regions of a real cluster when a store joins, is decommissioned, or fails
//! permanently.

use std::time::{Duration, Instant};

use bytes::Bytes;
use client::pd::{Pd, RegionInfo};
use proto::metapb::StoreState;
use scheduler_server::server::placement;
use tools::regions::Regions;

use crate::support;
use crate::support::cluster::Cluster;
use crate::support::wait::TIMEOUT;

/// The number of regions in the cluster.
const REGIONS: usize = 8;

async fn until(pd: &mut Pd, description: &str, condition: impl Fn(&[RegionInfo]) -> bool) {
    let (started_at, mut regions) = (Instant::now(), Regions::new(pd.clone(), TIMEOUT));
    loop {
        let infos = regions.list().await.unwrap();
        if condition(&infos) {
            return;
        }
        if started_at.elapsed() >= TIMEOUT {
            panic!("it never happens that {description}: {infos:#?}, {:#?}", pd.operators().await.unwrap());
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

fn has_peer_on(store_id: u64) -> impl Fn(&&RegionInfo) -> bool {
    move |info| info.region.peers.iter().any(|peer| peer.store_id == store_id)
}

/// Returns whether every region has exactly three peers, all of them voters and none on the store `store_id`.
fn is_drained(infos: &[RegionInfo], store_id: u64) -> bool {
    let is_fully_replicated = |info: &RegionInfo| {
        info.region.peers.len() == 3 && info.region.peers.iter().all(|peer| !peer.is_learner())
    };
    infos.iter().all(is_fully_replicated) && !infos.iter().any(|info| has_peer_on(store_id)(&info))
}

#[tokio::test(flavor = "multi_thread")]
async fn replicas_are_rebalanced_when_stores_join_are_decommissioned_or_fail() {
    let frequent_heartbeats =
        |config: &mut server::config::Config| config.raftstore.region_heartbeat_ticks = 5;
    let mut cluster = Cluster::start_with(3, frequent_heartbeats).await;
    let mut client = cluster.client().await;
    let mut regions = Regions::new(client.pd().clone(), TIMEOUT);
    let keys: Vec<Bytes> = (1..REGIONS).map(|n| format!("n{n}").into()).collect();
    regions.split(&keys).await.unwrap();
    for n in 0..REGIONS {
        client.put("", format!("n{n}").as_bytes(), b"1").await.unwrap();
    }

    // Turn on automatic scheduling.
    cluster.placement = placement::Options { down_ms: 5000, ..placement::Options::default() };
    cluster.stop_scheduler().await;
    cluster.start_scheduler(3).await;
    cluster.start_store_with(3, frequent_heartbeats).await;
    let id = |index: usize| cluster.stores[index].as_ref().unwrap().board.identity().store.id;
    let (first, second, new_store) = (id(0), id(1), id(3));
    let fair_share = 3 * REGIONS / 4;
    until(client.pd(), "the newcomer has its share", |infos| {
        infos.iter().filter(has_peer_on(new_store)).count() == fair_share
    })
    .await;
    until(client.pd(), "leaders are spread", |infos| {
        let leader_count = |store_id: u64| {
            infos.iter().filter(|info| info.leader.is_some_and(|peer| peer.store_id == store_id)).count()
        };
        [first, second, new_store].into_iter().all(|store_id| leader_count(store_id) >= 1)
    })
    .await;

    client.pd().set_leaving(first, true).await.unwrap();
    until(client.pd(), "the first store has nothing", |infos| is_drained(infos, first)).await;
    let is_tombstone = async || client.pd().store(first).await.unwrap().state() == StoreState::Tombstone;
    support::wait::until("the first store is a tombstone", is_tombstone).await;
    let error = client.pd().set_leaving(second, true).await.unwrap_err();
    assert!(error.to_string().contains("Start another store first"), "{error}");

    cluster.start_store_with(4, frequent_heartbeats).await;
    cluster.stop_store(1).await;
    until(client.pd(), "what the dead store had is elsewhere", |infos| is_drained(infos, second)).await;
    for n in 0..REGIONS {
        assert_eq!(client.get("", format!("n{n}").as_bytes()).await.unwrap().as_deref(), Some(&b"1"[..]));
    }
    cluster.stop().await;
}
