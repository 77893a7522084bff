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
pub fn check_peer_status(world: &mut World, store: StoreId, reported: &PeerStatus) -> Verdict {
    let (region_id, status) = (reported.region.id, reported.raft);
    let view = world.store(store);
    let report = |problem: &str| {
        format!("Region {region_id}, {}; {problem}", words::status(&reported.region, &status))
    };
    // No run reaches such values, and they would overflow in the other checks.
    let is_possible = status.last.index.max(status.commit).max(status.term) < u64::MAX / 2;
    ensure(is_possible, &COMMIT_MONOTONIC, store, || report("an index or term is impossibly large"))?;
    match view.peer_statuses.insert(region_id, status).filter(|last| last.id == status.id) {
        Some(last) => {
            ensure(status.term >= last.term, &TERM_MONOTONIC, store, || {
                report(&format!("its term was previously {}", last.term))
            })?;
            let is_monotonic = status.commit >= last.commit && status.applied >= last.applied;
            ensure(is_monotonic, &COMMIT_MONOTONIC, store, || {
                report(&format!(
                    "its applied index is {}, but it had previously reached commit index {} and applied index {}",
                    status.applied, last.commit, last.applied
                ))
            })?;
        }
        None => {
            let disk = view.raft.get(&region_id).map(|group| group.hard_state()).unwrap_or_default();
            let keeps_state =
                status.term > disk.term || (status.term == disk.term && status.vote == disk.vote);
            // Casting a vote may be the peer's first action after it starts.
            ensure(keeps_state || disk.vote == 0 && status.term == disk.term, &RESTART, store, || {
                let vote = words::store_of(&reported.region, disk.vote);
                report(&format!(
                    "at its start, its disk held term {} and a vote for store {vote} (0 means no vote)",
                    disk.term
                ))
            })?;
        }
    }
    ensure(status.commit <= status.last.index, &COMMIT_MONOTONIC, store, || {
        report("its commit index is beyond its last entry")
    })?;
    if status.role == Role::Leader {
        election::check_leader(world, store, region_id, status.term)
    } else {
        Ok(())
    }
}
