//! Membership changes: adding, promoting or removing one peer at a time.
//!
//! # Propose
//! The leader wraps the command in a conf change entry ([`Peer::propose_change_peer`]). Raft allows only one
//! such entry to be pending.
//!
//! # Apply
//! The region gets its new members and the next `conf_ver` ([`Apply::exec_change_peer`]). A peer that applies
//! its own removal applies no later entries.
//!
//! # After apply
//! Raft switches to the new members ([`Peer::on_ready_change_peer`]). An added peer does not exist yet: its
//! store creates it when the leader's first heartbeat arrives ([`super::create`]), and a snapshot follows. A
//! removed peer destroys itself ([`super::destroy`]).

use std::sync::Arc;

use proto::eraftpb::{ConfChange, ConfChangeType};
use proto::metapb::{self, Region};
use proto::raft_cmdpb::{AdminCmdType, AdminResponse, ChangePeerResponse};

use crate::raftstore::apply::{Apply, ApplyContext};
use crate::raftstore::cmd_resp;
use crate::raftstore::command::{ChangePeer, Command};
use crate::raftstore::context::StoreContext;
use crate::raftstore::error::{Error, Result};
use crate::raftstore::meta::region::{describe_peers, find_peer, find_peer_by_id};
use crate::raftstore::msg::{Callback, ExecResult, Proposal};
use crate::raftstore::peer::Peer;

/// Returns the region that results from applying `change` to `region`.
///
/// The result has the new members and the next `conf_ver`, and is otherwise unchanged. The type of the change
/// determines whether the peer is a voter or a learner; the role in `change.peer` is ignored. The order of
/// the peers must be the same on all replicas, because a split assigns the new peer ids by position.
///
/// # Errors
/// The errors of [`check_change`].
pub fn changed_region(region: &Region, change: ChangePeer) -> Result<Region> {
    check_change(region, change)?;
    let ChangePeer { change_type, mut peer } = change;
    peer.role = i32::from(change_type == ConfChangeType::AddLearnerNode);
    let mut changed = region.clone();
    let position = changed.peers.iter().position(|member| member.id == peer.id);
    match position {
        Some(position) if change_type == ConfChangeType::RemoveNode => {
            changed.peers.remove(position);
        }
        // A learner is promoted.
        Some(position) => changed.peers[position] = peer,
        None => changed.peers.push(peer),
    }
    changed.region_epoch.get_or_insert_default().conf_ver += 1;
    Ok(changed)
}

/// Checks that `change` is a valid membership change for `region`.
///
/// A valid change alters the membership, and preserves these rules:
/// - A peer id always refers to the same store.
/// - A store has at most one peer of the region.
/// - A voter is never demoted to a learner.
/// - The region has at least one voter.
///
/// # Errors
/// `Invalid` if the change would have no effect or would break one of the rules.
pub fn check_change(region: &Region, change: ChangePeer) -> Result<()> {
    use ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
    let ChangePeer { change_type, peer } = change;
    let is_other_voter = |other: &metapb::Peer| other.id != peer.id && !other.is_learner();
    let reason = match (change_type, find_peer_by_id(region, peer.id)) {
        (_, Some(member)) if member.store_id != peer.store_id => "the id belongs to a peer on another store",
        (RemoveNode, None) => "the peer is not a member",
        (RemoveNode, Some(_)) if !region.peers.iter().any(is_other_voter) => "the peer is the last voter",
        (AddNode, Some(member)) if !member.is_learner() => "the peer is already a member",
        (AddLearnerNode, Some(member)) if member.is_learner() => "the peer is already a member",
        (AddLearnerNode, Some(_)) => "a voter must be removed before it is added as a learner",
        (AddNode | AddLearnerNode, None) if find_peer(region, peer.store_id).is_some() => {
            "the store already has another peer of the region"
        }
        _ => return Ok(()),
    };
    let (id, store) = (peer.id, peer.store_id);
    Err(Error::Invalid(format!("cannot change peer {id} on store {store} in region {}: {reason}", region.id)))
}

impl Peer {
    /// Proposes a membership change to Raft, or rejects it.
    ///
    /// The entry must be a `ConfChange`, so that Raft recognizes it as a membership change. It carries the
    /// type of the change, the peer's id, and the encoded `command` as its `context`.
    ///
    /// `callback` is called exactly once. If the change is invalid, would make the region unavailable at the
    /// moment, or is rejected by Raft, the callback gets the error immediately and nothing is appended to the
    /// log. Otherwise it is called when the outcome of the entry is known.
    pub fn propose_change_peer(&mut self, command: &Command, change: ChangePeer, callback: Callback) {
        if let Err(rejection) = self.check_goes_on(change) {
            return self.refuse(callback, &rejection);
        }
        let entry = ConfChange {
            change_type: change.change_type.into(),
            node_id: change.peer.id,
            context: command.encode().into(),
        };
        if let Err(error) = self.raft_group.propose_conf_change(&entry) {
            let rejection = self.proposal_refused(error);
            return self.refuse(callback, &rejection);
        }
        let (index, term) = (self.raft_group.last_index(), self.raft_group.term());
        self.apply_proposals.push(Proposal { index, term, callback });
    }

    /// Checks that the membership change `change` is valid, and that the region would stay available after
    /// it. May start a leader transfer.
    ///
    /// # Errors
    /// Returns the errors of [`changed_region`] for an invalid change. Returns `ServerIsBusy` in three cases:
    ///
    /// - The change promotes a learner that lags far behind.
    /// - So many of the new voters need a snapshot that the others are not a majority. This check is skipped
    ///   if the region has a single voter now.
    /// - The change removes this leader, and leaves only one voter. This function then starts a leader
    ///   transfer to that voter.
    ///
    /// The last case prevents a deadlock. The leader could be gone before the other voter learns that the
    /// removal is committed. That voter would then wait forever for the removed leader's vote.
    fn check_goes_on(&mut self, change: ChangePeer) -> Result<()> {
        let changed = changed_region(self.region(), change)?;
        let voters: Vec<u64> =
            changed.peers.iter().filter(|peer| !peer.is_learner()).map(|peer| peer.id).collect();
        if change.change_type == ConfChangeType::RemoveNode
            && change.peer.id == self.peer_id()
            && let [transferee] = voters[..]
        {
            self.raft_group.transfer_leader(transferee);
            return Err(Error::ServerIsBusy(format!(
                "the leader cannot remove itself yet, and is first transferring leadership to peer \
                 {transferee}: retry at the new leader"
            )));
        }
        let is_promoted = change.change_type == ConfChangeType::AddNode
            && find_peer_by_id(self.region(), change.peer.id).is_some_and(metapb::Peer::is_learner);
        let peer_matched = self.raft_group.progress(change.peer.id).map_or(0, |progress| progress.matched);
        if is_promoted && self.catching_up.is_far_behind(peer_matched) {
            return Err(Error::ServerIsBusy(format!(
                "peer {} is too far behind to become a voter, and would delay commits: retry when it has \
                 caught up",
                change.peer.id
            )));
        }
        let is_sole_voter = self.raft_group.conf_state().voters.len() == 1;
        let matched = |id: &u64| self.raft_group.progress(*id).map_or(0, |progress| progress.matched);
        let truncated = self.get_store().truncated_index();
        let up_to_date = voters.iter().filter(|id| matched(id) >= truncated).count();
        if is_sole_voter || up_to_date > voters.len() / 2 {
            return Ok(());
        }
        Err(Error::ServerIsBusy(format!(
            "only {up_to_date} of {} voters would be up to date after the membership change, which is not a \
             majority: retry when the others have caught up",
            voters.len()
        )))
    }

    /// Updates the state in memory after the apply FSM has persisted a membership change. `index` is the
    /// index of its entry, and `region` is the result of the change.
    ///
    /// Afterwards:
    /// - Raft uses the new members for elections and commits.
    /// - This peer and the rest of the store see `region`.
    /// - This peer no longer redirects clients to a removed peer.
    /// - If this peer was removed, it will destroy itself once it has sent its remaining messages.
    pub fn on_ready_change_peer(
        &mut self,
        ctx: &StoreContext,
        index: u64,
        change: ChangePeer,
        region: Arc<Region>,
    ) {
        let ChangePeer { change_type, peer } = change;
        let for_raft =
            ConfChange { change_type: change_type.into(), node_id: peer.id, ..ConfChange::default() };
        self.raft_group.apply_conf_change(index, &for_raft);
        log::info!("{} now has these members: {}", self.tag(), describe_peers(&region));
        self.set_region(ctx, region);
        if change_type == ConfChangeType::RemoveNode {
            // Current members are looked up in the region. Only the cache could still redirect a client to
            // the removed peer.
            self.peer_cache.remove(peer.id);
            if peer.id == self.peer_id() {
                self.mark_pending_remove();
            }
        }
    }
}

impl Apply {
    /// Applies a committed membership change to the region.
    ///
    /// The new region becomes durable together with the applied index. The peer FSM then receives the change,
    /// the new region and the index of this entry. Returns a `ChangePeer` response that contains the new
    /// region. The applied index does not include this entry yet, and Raft ignores a change with an old index.
    ///
    /// # Errors
    /// The errors of [`changed_region`]. Nothing changes in that case. All replicas have the same region at
    /// this index, so they all reject the entry.
    pub fn exec_change_peer(&mut self, ctx: &mut ApplyContext, change: ChangePeer) -> Result<AdminResponse> {
        let region = Arc::new(changed_region(self.region(), change)?);
        self.set_region(ctx, Arc::clone(&region));
        // The applied index does not include the current entry yet.
        let index = self.applied_index() + 1;
        let response = ChangePeerResponse { region: Some(Region::clone(&region)) };
        self.push_exec_result(ExecResult::ChangePeer { index, change, region });
        let change_peer = Some(response);
        Ok(AdminResponse { change_peer, ..cmd_resp::empty_admin(AdminCmdType::ChangePeer) })
    }
}

#[cfg(test)]
mod tests {
    use proto::metapb::{Peer, RegionEpoch};

    use super::{ChangePeer, ConfChangeType, Region, changed_region};

    fn region(peers: &[Peer]) -> Region {
        let region_epoch = Some(RegionEpoch { conf_ver: 3, version: 5 });
        Region { id: 1, region_epoch, peers: peers.to_vec(), ..Region::default() }
    }

    fn change(before: &[Peer], change_type: ConfChangeType, peer: Peer) -> Option<Vec<Peer>> {
        let changed = changed_region(&region(before), ChangePeer { change_type, peer }).ok()?;
        assert_eq!(changed.region_epoch, Some(RegionEpoch { conf_ver: 4, version: 5 }));
        Some(changed.peers)
    }

    #[test]
    fn peers_can_be_added_removed_and_promoted() {
        use ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
        let (a, b, c) = (Peer::voter(10, 1), Peer::voter(20, 2), Peer::learner(30, 3));
        assert_eq!(change(&[a], AddNode, b), Some(vec![a, b]));
        assert_eq!(change(&[a, b], AddLearnerNode, Peer::voter(30, 3)), Some(vec![a, b, c]));
        assert_eq!(change(&[a, c, b], AddNode, c), Some(vec![a, Peer::voter(30, 3), b]), "in its place");
        assert_eq!(change(&[a, b, c], RemoveNode, a), Some(vec![b, c]));
        assert_eq!(change(&[a, b, c], RemoveNode, c), Some(vec![a, b]));
    }

    #[test]
    fn invalid_membership_changes_are_rejected() {
        use ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
        let (a, b, c) = (Peer::voter(10, 1), Peer::voter(20, 2), Peer::learner(30, 3));
        assert_eq!(change(&[a, b], AddNode, b), None, "twice");
        assert_eq!(change(&[a, c], AddLearnerNode, c), None, "twice");
        assert_eq!(change(&[a, b], AddLearnerNode, b), None, "a voter becomes no learner");
        assert_eq!(change(&[a, b], AddNode, Peer::voter(21, 2)), None, "one peer on a store");
        assert_eq!(change(&[a, b], AddNode, Peer::voter(20, 4)), None, "one store for a peer");
        assert_eq!(change(&[a, b], RemoveNode, c), None, "a stranger");
        assert_eq!(change(&[a, b], RemoveNode, Peer::voter(20, 4)), None, "a stranger");
        assert_eq!(change(&[a, c], RemoveNode, a), None, "a learner cannot go on alone");
    }
}
