//! Checks that a peer's Raft core has the same voters and learners as its region (rule S24).

use ::kv::raftstore::StoreId;
use ::kv::raftstore::context::PeerStatus;
use proto::eraftpb::ConfState;

use super::super::rules::SAME_MEMBERS;
use super::super::words::{describe_members, describe_membership};
use super::super::{Verdict, ensure};

/// Compares `membership`, the voters and learners of a peer's Raft core, with the region in its `status`. The
/// order of the members does not matter.
pub fn check_membership(store: StoreId, status: &PeerStatus, membership: &ConfState) -> Verdict {
    let (members, ConfState { voters, learners }) = (&status.region.peers, membership);
    let agrees = members.len() == voters.len() + learners.len()
        && members.iter().all(|peer| if peer.is_learner() { learners } else { voters }.contains(&peer.id));
    ensure(agrees || may_differ(status, membership), &SAME_MEMBERS, store, || {
        format!(
            "Peer {} of region {} on store {store} has applied up to entry {}. Its region has conf_ver {} and \
             the members {}, but its Raft core has the {}",
            status.peer.id,
            status.region.id,
            status.apply_state.applied_index,
            status.region.region_epoch.unwrap_or_default().conf_ver,
            describe_members(&status.region),
            describe_membership(membership)
        )
    })
}

/// Returns whether a correct peer's region and Raft core may have different members at this moment:
///
/// - Raft adopts a snapshot's members as soon as it accepts the snapshot. The region follows only when the
///   installation begins, and a newer snapshot may arrive during the installation.
/// - An uninitialized peer does not know its region's members.
/// - A peer that has applied its own removal is about to be destroyed, so it need not update both.
fn may_differ(status: &PeerStatus, membership: &ConfState) -> bool {
    let id = status.peer.id;
    let has_snapshot = status.applying_snapshot
        || status.raft.first_index > status.apply_state.applied_index.saturating_add(1);
    let is_in_region = status.region.peers.iter().any(|peer| peer.id == id);
    let is_in_raft = membership.voters.contains(&id) || membership.learners.contains(&id);
    has_snapshot || !is_in_region || !is_in_raft
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use proto::metapb::{Peer, Region};
    use proto::raft_serverpb::RaftApplyState;

    use super::*;

    /// Returns the status of peer 11, which has applied entry 9 and compacted its log up to that entry.
    fn status(peers: &[Peer]) -> PeerStatus {
        PeerStatus {
            region: Arc::new(Region { id: 1, peers: peers.to_vec(), ..Region::default() }),
            peer: Peer::voter(11, 1),
            raft: raft::Status { first_index: 10, ..raft::Status::default() },
            apply_state: RaftApplyState { applied_index: 9, ..RaftApplyState::default() },
            applying_snapshot: false,
            pending: Vec::new(),
            down: Vec::new(),
            approximate_bytes: 0,
        }
    }

    fn passes(status: &PeerStatus, voters: &[u64], learners: &[u64]) -> bool {
        check_membership(1, status, &ConfState { voters: voters.to_vec(), learners: learners.to_vec() })
            .is_ok()
    }

    #[test]
    fn members_and_roles_must_agree_in_any_order() {
        let status = status(&[Peer::voter(11, 1), Peer::voter(12, 2), Peer::learner(13, 3)]);
        assert!(passes(&status, &[12, 11], &[13]));
        assert!(!passes(&status, &[11, 12, 13], &[]), "a learner votes");
        assert!(!passes(&status, &[11], &[13]), "a voter is missing");
        assert!(!passes(&status, &[11, 12, 14], &[13]), "a removed peer votes");
    }

    #[test]
    fn members_may_differ_during_snapshots_creation_and_removal() {
        let members = status(&[Peer::voter(11, 1), Peer::voter(12, 2)]);
        let accepted = raft::Status { first_index: 11, ..members.raft };
        assert!(passes(&PeerStatus { raft: accepted, ..members.clone() }, &[11, 13], &[]));
        assert!(passes(&PeerStatus { applying_snapshot: true, ..members.clone() }, &[11, 13], &[]));
        assert!(passes(&status(&[]), &[11, 12], &[]), "the peer is uninitialized");
        assert!(passes(&members, &[12], &[]), "only Raft has removed the peer");
        assert!(passes(&status(&[Peer::voter(12, 2)]), &[11, 12], &[]), "only the region has removed it");
    }
}
