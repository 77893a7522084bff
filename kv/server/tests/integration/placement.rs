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

async fn until(pd: &mut Pd, what: &str, is_so: impl Fn(&[RegionInfo]) -> bool) {
    let (began, mut regions) = (Instant::now(), Regions::new(pd.clone(), TIMEOUT));
    loop {
        let all = regions.list().await.unwrap();
        if is_so(&all) {
            return;
        }
        if began.elapsed() >= TIMEOUT {
            panic!("it never happens that {what}: {all:#?}, {:#?}", pd.operators().await.unwrap());
        }
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

fn on(store_id: u64) -> impl Fn(&&RegionInfo) -> bool {
    move |info| info.region.peers.iter().any(|peer| peer.store_id == store_id)
}

/// Returns whether every region has exactly three peers, all of them voters and none on the store `store_id`.
fn has_left(all: &[RegionInfo], store_id: u64) -> bool {
    let is_whole = |info: &RegionInfo| {
        info.region.peers.len() == 3 && info.region.peers.iter().all(|peer| !peer.is_learner())
    };
    all.iter().all(is_whole) && !all.iter().any(|info| on(store_id)(&info))
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_joins_one_leaves_and_one_dies_for_good() {
    let often = |config: &mut server::config::Config| config.raftstore.region_heartbeat_ticks = 5;
    let mut cluster = Cluster::start_with(3, often).await;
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
    cluster.start_store_with(3, often).await;
    let id = |place: usize| cluster.stores[place].as_ref().unwrap().board.identity().store.id;
    let (first, second, newcomer) = (id(0), id(1), id(3));
    let share = 3 * REGIONS / 4;
    until(client.pd(), "the newcomer has its share", |all| all.iter().filter(on(newcomer)).count() == share)
        .await;
    until(client.pd(), "leaders are spread", |all| {
        let led = |store_id: u64| {
            all.iter().filter(|info| info.leader.is_some_and(|peer| peer.store_id == store_id)).count()
        };
        [first, second, newcomer].into_iter().all(|store_id| led(store_id) >= 1)
    })
    .await;

    client.pd().set_leaving(first, true).await.unwrap();
    until(client.pd(), "the first store has nothing", |all| has_left(all, first)).await;
    let is_tombstone = async || client.pd().store(first).await.unwrap().state() == StoreState::Tombstone;
    support::wait::until("the first store is a tombstone", is_tombstone).await;
    let refused = client.pd().set_leaving(second, true).await.unwrap_err();
    assert!(refused.to_string().contains("Start another store first"), "{refused}");

    cluster.start_store_with(4, often).await;
    cluster.stop_store(1).await;
    until(client.pd(), "what the dead store had is elsewhere", |all| has_left(all, second)).await;
    for n in 0..REGIONS {
        assert_eq!(client.get("", format!("n{n}").as_bytes()).await.unwrap().as_deref(), Some(&b"1"[..]));
    }
    cluster.stop().await;
}
