//! Checks the status that peers report: one leader per term (R1), and terms and indexes never decrease (R6,
//! R7).

use ::kv::raftstore::StoreId;
use ::kv::raftstore::context::PeerStatus;
use ::raft::Role;
use raft_tests::check::rules::{COMMIT_MONOTONIC, RESTART, TERM_MONOTONIC};

use super::super::words;
use super::super::world::World;
use super::super::{Verdict, ensure};
use super::election;

/// Checks the status that a peer of `store` reports.
pub fn check_peer_status(world: &mut World, store: StoreId, shown: &PeerStatus) -> Verdict {
    let (region_id, status) = (shown.region.id, shown.raft);
    let view = world.store(store);
    let told = |what: &str| format!("Region {region_id}, {}; {what}", words::status(&shown.region, &status));
    // No run reaches such values, and they would overflow in the other checks.
    let is_possible = status.last.index.max(status.commit).max(status.term) < u64::MAX / 2;
    ensure(is_possible, &COMMIT_MONOTONIC, store, || told("an index or term is impossibly large"))?;
    match view.peer_statuses.insert(region_id, status).filter(|last| last.id == status.id) {
        Some(last) => {
            ensure(status.term >= last.term, &TERM_MONOTONIC, store, || {
                told(&format!("its term was previously {}", last.term))
            })?;
            let grows = status.commit >= last.commit && status.applied >= last.applied;
            ensure(grows, &COMMIT_MONOTONIC, store, || {
                told(&format!(
                    "its applied index is {}, but it had previously reached commit index {} and applied index {}",
                    status.applied, last.commit, last.applied
                ))
            })?;
        }
        None => {
            let disk = view.raft.get(&region_id).map(|group| group.hard_state()).unwrap_or_default();
            let kept = status.term > disk.term || (status.term == disk.term && status.vote == disk.vote);
            // Casting a vote may be the peer's first action after it starts.
            ensure(kept || disk.vote == 0 && status.term == disk.term, &RESTART, store, || {
                let vote = words::store_of(&shown.region, disk.vote);
                told(&format!(
                    "at its start, its disk held term {} and a vote for store {vote} (0 means no vote)",
                    disk.term
                ))
            })?;
        }
    }
    ensure(status.commit <= status.last.index, &COMMIT_MONOTONIC, store, || {
        told("its commit index is beyond its last entry")
    })?;
    if status.role == Role::Leader {
        election::check_leader(world, store, region_id, status.term)
    } else {
        Ok(())
    }
}
