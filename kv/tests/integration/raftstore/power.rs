//! Cuts the power of one store at every call that modifies its disk, while a region is split and has a peer
//! added, removed and replaced. Whichever writes survive, the store must restart, and all stores must end
//! with the correct regions and data.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;

use kv::config::{RaftStoreConfig, ReadMode};
use kv::raftstore::meta::states::load_region_states;
use proto::eraftpb::ConfChangeType::{AddNode, RemoveNode};
use proto::metapb::{Peer, Region};
use proto::raft_serverpb::PeerState;

use crate::peer_storage::disk::Disk;
use crate::raftstore::common::regions::is_retryable;
use crate::raftstore::common::{Cluster, REGION, config, memory, put, slot, take};

/// A scenario in which one store of a cluster may lose power once.
struct Scenario {
    cluster: Cluster,
    /// The writes that were acknowledged.
    written: BTreeMap<String, String>,
}

impl Scenario {
    /// Creates a cluster in which one store will lose power. Stores 1 to 3 hold the cluster's only region,
    /// and store 4 is empty. Returns the test scenario and the disk of the failing store.
    ///
    /// - `victim` is the id of the store that loses power.
    /// - `calls` is the number of operations that modify its disk before the power fails.
    /// - `loss` chooses which writes survive among those that were not fsynced. It is an index into the
    ///   possible outcomes that `Disk::power_loss_outcomes` lists, and wraps around.
    fn begin(victim: u64, calls: usize, loss: usize) -> (Scenario, Rc<RefCell<Disk>>) {
        let disk = Rc::new(RefCell::new(Disk::new(usize::MAX)));
        let engines_of = |id: u64| match id {
            _ if id == victim => disk.borrow().engines(),
            _ => memory(),
        };
        // Keep the log short, so that a store that is offline for long needs a snapshot.
        let config = RaftStoreConfig { raft_log_gc_count_limit: 20, ..config(ReadMode::Index) };
        let mut cluster = Cluster::on(3, config, Arc::default(), engines_of);
        cluster.add_store_on(4, engines_of(4));
        disk.borrow().countdown.fail_after(calls);
        let shared_disk = disk.clone();
        cluster.restart_hook = Some(Box::new(move |id| {
            assert_eq!(id, victim, "only one store has lost its power");
            let mut disk = shared_disk.borrow_mut();
            let power_loss_outcomes = disk.power_loss_outcomes();
            let (raft, kv) = power_loss_outcomes[loss % power_loss_outcomes.len()];
            let after = disk.after_power_loss(raft, kv, usize::MAX);
            *disk = after;
            disk.engines()
        }));
        (Scenario { cluster, written: BTreeMap::new() }, disk)
    }

    /// Writes a key to the region that contains it, and retries until the write is acknowledged.
    fn write(&mut self, key: &str, value: &str) {
        for _ in 0..200 {
            let region = self.region_of(key);
            let leader = self.cluster.elect_in(region.id);
            let (result, callback) = slot();
            let context = self.cluster.context_of(leader, &region);
            let storage = self.cluster.storage(leader);
            kv::storage::Storage::async_write(
                &storage,
                &context,
                0,
                vec![put(key, value)],
                Box::new(callback),
            );
            self.cluster.until("the write is answered", |_| result.lock().unwrap().is_some());
            if take::<kv::storage::Result<()>>(&result).is_ok() {
                self.written.insert(key.to_owned(), value.to_owned());
                return;
            }
            self.cluster.tick();
        }
        panic!("{key} is never written");
    }

    /// Returns the region that contains `key`, as one of the leaders knows it.
    fn region_of(&mut self, key: &str) -> Region {
        let contains_key = |region: &Region| {
            let key = key.as_bytes();
            region.start_key <= key && (region.end_key.is_empty() || region.end_key > key)
        };
        let found = std::cell::Cell::new(0);
        self.cluster.until("a region holds the key", |cluster| {
            let region_id = [REGION, 2].into_iter().find(|id| {
                let leader = cluster.leader_of(*id);
                leader.is_some_and(|leader| contains_key(&cluster.status_of(leader, *id).unwrap().region))
            });
            found.set(region_id.unwrap_or(0));
            region_id.is_some()
        });
        self.cluster.region(found.get())
    }

    fn split(&mut self) {
        for _ in 0..200 {
            if self.cluster.leader_of(2).is_some() {
                return;
            }
            if let Err(error) = self.cluster.split(REGION, "m", 2, false) {
                // The split may already have been applied, with its response lost in a store that crashed.
                assert!(is_retryable(&error) || error.key_not_in_region.is_some(), "{error:?}");
            }
            self.cluster.ticks(5);
        }
        panic!("it is never split");
    }

    fn run_workload(&mut self) {
        for key in ["a", "h", "p"] {
            self.write(key, "1");
        }
        self.split();
        self.write("b", "2");
        self.write("q", "2");
        self.cluster.must_change(2, AddNode, Peer::voter(24, 4));
        self.write("r", "3");
        self.cluster.must_change(2, RemoveNode, Peer::voter(21, 1));
        self.cluster.must_change(REGION, RemoveNode, Peer::voter(20, 2));
        self.cluster.must_change(REGION, AddNode, Peer::voter(55, 2));
        self.write("c", "4");
        self.write("s", "4");
    }

    /// Checks that each store holds exactly the data of its regions, and has the correct region metadata.
    fn check_final_state(mut self) {
        let placements = [(REGION, [1, 2, 3]), (2, [2, 3, 4])];
        let written = self.written.clone();
        let region_of = |key: &str| if key < "m" { REGION } else { 2 };
        self.cluster.until("everything is where it should be", |cluster| {
            written.iter().all(|(key, value)| {
                let (_, stores) = placements.iter().find(|(id, _)| *id == region_of(key)).unwrap();
                (1..=4).all(|id| {
                    let found = cluster.on_disk(id, key);
                    if stores.contains(&id) {
                        found.as_deref() == Some(value.as_bytes())
                    } else {
                        found.is_none()
                    }
                })
            })
        });
        for (id, node) in &self.cluster.nodes {
            let states = load_region_states(&*node.engines.kv).unwrap();
            let hosted_regions: Vec<u64> = states
                .iter()
                .filter(|state| state.state() == PeerState::Normal)
                .map(|state| state.region.as_ref().unwrap().id)
                .collect();
            let expected: Vec<u64> = placements
                .iter()
                .filter(|(_, stores)| stores.contains(id))
                .map(|(region, _)| *region)
                .collect();
            assert_eq!(hosted_regions, expected, "store {id}");
        }
        let replaced = self.cluster.region(REGION).peers.into_iter().find(|peer| peer.store_id == 2);
        assert_eq!(replaced, Some(Peer::voter(55, 2)));
    }
}

fn lose_power_at_every_call(victim: u64) {
    let (mut scenario, disk) = Scenario::begin(victim, usize::MAX, 0);
    scenario.run_workload();
    let calls = usize::MAX - disk.borrow().countdown.calls_left();
    scenario.check_final_state();
    assert!(calls > 10, "store {victim} has written {calls} times");
    for cut in 0..calls {
        // A prime multiplier cycles through all combinations of surviving unsynced batches.
        let (mut scenario, _) = Scenario::begin(victim, cut, cut * 7);
        scenario.run_workload();
        scenario.check_final_state();
    }
}

#[test]
fn store_with_split_and_removed_peers_survives_power_loss_at_any_call() {
    lose_power_at_every_call(1);
}

#[test]
fn store_with_a_replaced_peer_survives_power_loss_at_any_call() {
    lose_power_at_every_call(2);
}

#[test]
fn store_receiving_its_first_peer_survives_power_loss_at_any_call() {
    lose_power_at_every_call(4);
}

/// Checks that a store which loses power after a split catches up in both resulting regions. While it is
/// down, the other stores accept many more writes, so that they can compact the original region's log.
#[test]
fn store_that_is_down_after_a_split_catches_up_in_both_regions() {
    for victim in 1..=3 {
        let (mut scenario, disk) = Scenario::begin(victim, usize::MAX, 0);
        scenario.write("a", "1");
        scenario.split();
        scenario.write("q", "1");
        scenario.cluster.ticks(5);
        scenario.cluster.stop(victim);
        for n in 0..40 {
            scenario.write("b", &n.to_string());
        }
        scenario.cluster.ticks(40);
        // The only unsynced part of its Raft state is the commit index.
        let after = disk.borrow().after_power_loss(0, 0, usize::MAX);
        scenario.cluster.nodes.get_mut(&victim).unwrap().engines = after.engines();
        scenario.cluster.start(victim);
        scenario.cluster.until("it has caught up", |cluster| {
            cluster.on_disk(victim, "b").is_some_and(|value| value == "39")
                && cluster.on_disk(victim, "q").is_some()
        });
        assert!(!scenario.cluster.nodes[&victim].store.as_ref().unwrap().is_stopped());
    }
}
