//! Tests a slow disk. Only the responses that depend on a write may wait for it.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use anyhow::Result;
use proto::metapb::{Region, Store};
use scheduler::change::Pair;
use scheduler::cluster::ClusterConfig;
use scheduler::regions::RegionInfo;
use scheduler::{Change, Cluster};
use scheduler_server::durable::Durable;
use scheduler_server::leadership::{DependsOn, Leadership, Lease};

/// A disk that completes a write only when the test allows it, and records the size of each write.
struct SlowDisk {
    allowed: Receiver<()>,
    written: Arc<Mutex<Vec<usize>>>,
}

impl Durable for SlowDisk {
    fn read(&mut self) -> Result<Vec<Pair>> {
        Ok(Vec::new())
    }

    fn write(&mut self, changes: Vec<Change>) -> Result<()> {
        self.allowed.recv()?;
        self.written.lock().unwrap().push(changes.len());
        Ok(())
    }
}

async fn decide_durably<T>(
    leadership: &Arc<Leadership>,
    depends_on: DependsOn,
    action: impl FnOnce(&mut Cluster) -> T,
) -> Result<T, String> {
    leadership.decide(depends_on, action)?.wait_durable().await
}

/// Starts a leading scheduler, without a gRPC server, on a disk whose writes block until the test allows
/// them. One store is registered, and no write is in progress. Returns:
///
/// 1. The scheduler.
/// 2. The cluster's first region.
/// 3. A channel on which each message allows one disk write to complete.
/// 4. A list with the number of changes in each completed write.
async fn start() -> (Arc<Leadership>, Region, Sender<()>, Arc<Mutex<Vec<usize>>>) {
    let cluster = Cluster::new(ClusterConfig { cluster_id: 7, replicas: 1 });
    let ((allow, allowed), written) = (channel(), Arc::new(Mutex::new(Vec::new())));
    let disk = SlowDisk { allowed, written: written.clone() };
    let leadership = Leadership::new(cluster, Box::new(disk), Lease::until(None));
    (0..2).for_each(|_| allow.send(()).unwrap());
    let region = decide_durably(&leadership, DependsOn::Decisions, |cluster| {
        let store = Store { id: cluster.alloc_id(), address: "a:1".to_owned(), ..Store::default() };
        cluster.put_store(store, 0, 1).unwrap();
        cluster.region_at(b"").unwrap().region.clone()
    });
    let region = region.await.unwrap();
    decide_durably(&leadership, DependsOn::Time, |cluster| cluster.timestamp(1, 5000))
        .await
        .unwrap()
        .unwrap();
    (leadership, region, allow, written)
}

#[tokio::test]
async fn only_responses_that_depend_on_a_write_wait_for_the_disk() {
    let (leadership, mut region, allow, _) = start().await;
    region.region_epoch.as_mut().unwrap().conf_ver += 1;
    let leader = region.peers.first().copied();
    let heartbeat = RegionInfo { region, leader, term: 6, ..RegionInfo::default() };
    // This change is queued, but the disk does not write it yet.
    decide_durably(&leadership, DependsOn::Decisions, |cluster| cluster.region_heartbeat(heartbeat))
        .await
        .unwrap()
        .unwrap();
    decide_durably(&leadership, DependsOn::Time, |cluster| cluster.timestamp(1, 5001))
        .await
        .unwrap()
        .unwrap();
    decide_durably(&leadership, DependsOn::Decisions, Cluster::alloc_id).await.unwrap();
    let known =
        decide_durably(&leadership, DependsOn::Decisions, |cluster| cluster.region_at(b"").unwrap().leader);
    assert_eq!(known.await.unwrap(), leader);
    // A decision waits, and so does any response that could reveal it. Timestamps do not wait.
    let moved = leadership.decide(DependsOn::Decisions, |cluster| cluster.update_gc_safe_point(50)).unwrap();
    let seen = leadership.decide(DependsOn::Decisions, |cluster| cluster.gc_safe_point()).unwrap();
    let responses = tokio::spawn(async { (moved.wait_durable().await, seen.wait_durable().await) });
    decide_durably(&leadership, DependsOn::Time, |cluster| cluster.timestamp(1, 5002))
        .await
        .unwrap()
        .unwrap();
    assert!(!responses.is_finished());
    (0..2).for_each(|_| allow.send(()).unwrap());
    assert_eq!(responses.await.unwrap(), (Ok(50), Ok(50)));
    leadership.close("the test is over").await;
}

#[tokio::test]
async fn changes_queued_during_a_slow_write_are_merged_into_one() {
    let (leadership, _, allow, written) = start().await;
    let decide = |safe_point| {
        leadership.decide(DependsOn::Decisions, |cluster| cluster.update_gc_safe_point(safe_point))
    };
    let waiting: Vec<_> = (1..=100).map(|safe_point| decide(safe_point).unwrap()).collect();
    // The first change may have been written on its own.
    (0..2).for_each(|_| allow.send(()).unwrap());
    for (decided, safe_point) in waiting.into_iter().zip(1..) {
        assert_eq!(decided.wait_durable().await, Ok(safe_point));
    }
    assert!(written.lock().unwrap()[2..].iter().all(|changes| *changes == 1), "one key, written once");
    drop(allow);
    leadership.close("the test is over").await;
}

#[tokio::test]
async fn expired_lease_ends_the_leadership_permanently() {
    let cluster = Cluster::new(ClusterConfig { cluster_id: 7, replicas: 1 });
    let ((allow, allowed), written) = (channel(), Arc::default());
    let lease = Lease::until(Some(Instant::now() + Duration::from_secs(3600)));
    let leadership = Leadership::new(cluster, Box::new(SlowDisk { allowed, written }), lease.clone());
    (0..9).for_each(|_| allow.send(()).unwrap());
    decide_durably(&leadership, DependsOn::Decisions, Cluster::alloc_id).await.unwrap();
    lease.renew(Instant::now());
    assert!(leadership.ended().await.contains("lease"));
    assert!(
        decide_durably(&leadership, DependsOn::Time, |cluster| cluster.timestamp(1, 5000)).await.is_err()
    );
    // Renewing an expired lease must not revive the leadership, because another leader may have started.
    lease.renew(Instant::now() + Duration::from_secs(3600));
    assert!(
        decide_durably(&leadership, DependsOn::Time, |cluster| cluster.timestamp(1, 5000)).await.is_err()
    );
    leadership.close("the test is over").await;
}
