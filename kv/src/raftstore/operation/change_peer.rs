//! Membership changes: a peer comes, goes, or gets to vote; one at a time.
//!
//! # Propose
//! An entry of its own kind, which Raft knows as a membership change and lets through one at a time
//! ([`Peer::propose_change_peer`]). The command is inside it.
//!
//! # Apply
//! The region gets its new members and the next `conf_ver` ([`Apply::exec_change_peer`]). A peer that finds itself removed applies
//! nothing behind that entry.
//!
//! # After apply
//! Now Raft counts the new members ([`Peer::on_ready_change_peer`]). A peer that was added does not exist yet: the leader's heartbeats
//! make its store create it ([`super::create`]), and a snapshot follows. One that was removed ends ([`super::destroy`]).

use std::sync::Arc;

use proto::eraftpb::{ConfChange, ConfChangeType};
use proto::metapb::{self, Region};
use proto::raft_cmdpb::{AdminCmdType, AdminResponse, ChangePeerResponse};

use crate::raftstore::apply::{Apply, ApplyContext};
use crate::raftstore::cmd_resp;
use crate::raftstore::command::{ChangePeer, Command};
use crate::raftstore::context::StoreContext;
use crate::raftstore::error::{Error, Result};
use crate::raftstore::meta::region::{find_peer, find_peer_by_id};
use crate::raftstore::msg::{Callback, ExecResult, Proposal};
use crate::raftstore::peer::Peer;

/// `region` after `change`: with its new members, and the next `conf_ver`. Whether a peer votes is told by the kind of the change, and not
/// by the role that it comes with. All replicas have the members in the same order, as a split gives out ids by it.
///
/// # Errors
/// As [`check_change`].
pub fn changed_region(region: &Region, change: ChangePeer) -> Result<Region> {
    check_change(region, change)?;
    let ChangePeer { change_type, mut peer } = change;
    peer.role = i32::from(change_type == ConfChangeType::AddLearnerNode);
    let mut changed = region.clone();
    let place = changed.peers.iter().position(|known| known.id == peer.id);
    match place {
        Some(place) if change_type == ConfChangeType::RemoveNode => {
            changed.peers.remove(place);
        }
        // A learner gets to vote.
        Some(place) => changed.peers[place] = peer,
        None => changed.peers.push(peer),
    }
    changed.region_epoch.get_or_insert_default().conf_ver += 1;
    Ok(changed)
}

/// Checks that `change` is one that `region` can make. An id belongs to one peer on one store for ever, and a store has at most one peer
/// of a region.
///
/// # Errors
/// `Invalid` for what is so already, or cannot be: a member that is to be added as what it is, a voter that is to become a learner, a
/// second peer on a store, an id that a member on another store has; a stranger, or the last voter, that is to go.
pub fn check_change(region: &Region, change: ChangePeer) -> Result<()> {
    use ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
    let ChangePeer { change_type, peer } = change;
    let is_other_voter = |other: &metapb::Peer| other.id != peer.id && !other.is_learner();
    let why = match (change_type, find_peer_by_id(region, peer.id)) {
        (_, Some(known)) if known.store_id != peer.store_id => "this id is of a peer on another store",
        (RemoveNode, None) => "there is no such peer",
        (RemoveNode, Some(_)) if !region.peers.iter().any(is_other_voter) => "it is the last voter",
        (AddNode, Some(known)) if !known.is_learner() => "it is there already",
        (AddLearnerNode, Some(known)) if known.is_learner() => "it is there already",
        (AddLearnerNode, Some(_)) => "a voter leaves before it comes back as a learner",
        (AddNode | AddLearnerNode, None) if find_peer(region, peer.store_id).is_some() => {
            "another peer is on that store"
        }
        _ => return Ok(()),
    };
    let (id, store) = (peer.id, peer.store_id);
    Err(Error::Invalid(format!("peer {id} on store {store}: {why} in region {}", region.id)))
}

impl Peer {
    /// Proposes a membership change. Its callback is called exactly once: now, if the region cannot change like that
    /// ([`check_change`]), would not go on afterwards (`check_goes_on`), or if Raft refuses (`proposal_refused`); otherwise when the
    /// entry's fate is known.
    ///
    /// Raft has to know the change by its entry: that is a `ConfChange`, with the kind of the change and the Raft id of the peer, and
    /// with the encoded command in its `context`.
    pub fn propose_change_peer(&mut self, command: &Command, change: ChangePeer, callback: Callback) {
        if let Err(refusal) = self.check_goes_on(change) {
            return self.refuse(callback, &refusal);
        }
        let entry = ConfChange {
            change_type: change.change_type.into(),
            node_id: change.peer.id,
            context: command.encode().into(),
        };
        if let Err(error) = self.raft_group.propose_conf_change(&entry) {
            let refusal = self.proposal_refused(error);
            return self.refuse(callback, &refusal);
        }
        let (index, term) = (self.raft_group.last_index(), self.raft_group.term());
        self.apply_proposals.push(Proposal { index, term, callback });
    }

    /// Checks that the region can change like that, and goes on working afterwards.
    ///
    /// # Errors
    /// As [`changed_region`]. `ServerIsBusy` if a learner is to vote that is far behind; if no majority of the new members
    /// would have what the log does not hold any more; and if this peer is to leave one other voter alone, as it hands over to that
    /// one first: the other could not know that the change is committed, and nobody would be left to tell it.
    fn check_goes_on(&mut self, change: ChangePeer) -> Result<()> {
        let after = changed_region(self.region(), change)?;
        let voters: Vec<u64> =
            after.peers.iter().filter(|peer| !peer.is_learner()).map(|peer| peer.id).collect();
        if change.change_type == ConfChangeType::RemoveNode
            && change.peer.id == self.peer_id()
            && let [heir] = voters[..]
        {
            self.raft_group.transfer_leader(heir);
            return Err(Error::ServerIsBusy(format!(
                "peer {heir} is about to lead, and can remove this one then"
            )));
        }
        let is_promoted = change.change_type == ConfChangeType::AddNode
            && find_peer_by_id(self.region(), change.peer.id).is_some_and(metapb::Peer::is_learner);
        let held = self.raft_group.progress(change.peer.id).map_or(0, |progress| progress.matched);
        if is_promoted && self.catching_up.is_far_behind(held) {
            return Err(Error::ServerIsBusy(format!(
                "peer {} still lacks what others have had for a while: as a voter, it would hold them up",
                change.peer.id
            )));
        }
        let is_alone = self.raft_group.conf_state().voters.len() == 1;
        let matched = |id: &u64| self.raft_group.progress(*id).map_or(0, |progress| progress.matched);
        let truncated = self.get_store().truncated_index();
        let keep_up = voters.iter().filter(|id| matched(id) >= truncated).count();
        if is_alone || keep_up > voters.len() / 2 {
            return Ok(());
        }
        Err(Error::ServerIsBusy(format!(
            "only {keep_up} of {} voters would keep up: wait for them",
            voters.len()
        )))
    }

    /// The members have changed, on disk, by the entry at `index`: Raft counts the new ones from now on, and everybody on this store
    /// knows the new `region` (`set_region`). The `peer_cache` does not know any more where a removed peer was. If that was this very
    /// peer, its end begins (`begin_to_leave`).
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
        log::info!("{} now has the members {:?}", self.tag(), region.peers);
        self.set_region(ctx, region);
        if change_type == ConfChangeType::RemoveNode {
            // Members are found in the region. Nobody is to be sent to this one any more.
            self.peer_cache.remove(peer.id);
            if peer.id == self.peer_id() {
                self.begin_to_leave();
            }
        }
    }
}

impl Apply {
    /// Changes the members of the region (`set_region`), and has the peer follow that up, with the index of the entry at hand. The
    /// answer tells the region as it is now.
    ///
    /// # Errors
    /// As [`changed_region`], and then nothing changes: on no replica, as all have the same region here.
    pub fn exec_change_peer(&mut self, ctx: &mut ApplyContext, change: ChangePeer) -> Result<AdminResponse> {
        let region = Arc::new(changed_region(self.region(), change)?);
        self.set_region(ctx, Arc::clone(&region));
        // The entry at hand is the next one.
        let index = self.applied_index() + 1;
        let response = ChangePeerResponse { region: Some(Region::clone(&region)) };
        self.follow_up(ExecResult::ChangePeer { index, change, region });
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
    fn members_come_go_and_get_to_vote() {
        use ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
        let (a, b, c) = (Peer::voter(10, 1), Peer::voter(20, 2), Peer::learner(30, 3));
        assert_eq!(change(&[a], AddNode, b), Some(vec![a, b]));
        assert_eq!(change(&[a, b], AddLearnerNode, Peer::voter(30, 3)), Some(vec![a, b, c]));
        assert_eq!(change(&[a, c, b], AddNode, c), Some(vec![a, Peer::voter(30, 3), b]), "in its place");
        assert_eq!(change(&[a, b, c], RemoveNode, a), Some(vec![b, c]));
        assert_eq!(change(&[a, b, c], RemoveNode, c), Some(vec![a, b]));
    }

    #[test]
    fn what_cannot_be_changes_nothing() {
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
