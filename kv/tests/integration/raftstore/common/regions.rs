//! Helpers for test clusters with several regions: finding leaders, and sending admin commands.

use kv::raftstore::command::{AdminCommand, ChangePeer, Command, CommandBody, Cut, Split};
use kv::raftstore::context::{Commands, StoreEvent};
use kv::raftstore::meta::states;
use kv::raftstore::msg::{Callback, RaftCommand};
use kv::storage::{Modify, Storage};
use proto::eraftpb::ConfChangeType;
use proto::errorpb;
use proto::kvrpcpb::Context;
use proto::metapb::{Peer, Region};
use proto::raft_cmdpb::{AdminResponse, RaftRequestHeader};
use proto::raft_serverpb::PeerState;
use raft::Role;

use super::{Cluster, Slot, put, slot};

/// Returns whether `error` is temporary, so that the request should be retried.
pub fn is_retryable(error: &errorpb::Error) -> bool {
    error.server_is_busy.is_some()
        || error.not_leader.is_some()
        || error.epoch_not_match.is_some()
        || error.region_not_found.is_some()
        || error.stale_command.is_some()
}

/// The result of an admin command: its response, or a region error.
pub type AdminResult = Result<AdminResponse, Box<errorpb::Error>>;

impl Cluster {
    /// Returns the id of the store that leads the region, ignoring partitioned stores. If several peers
    /// consider themselves the leader, the one with the highest term counts.
    pub fn leader_of(&self, region_id: u64) -> Option<u64> {
        let leads = |id: &&u64| {
            let status = self.status_of(**id, region_id);
            !self.partitioned.contains(id) && status.is_some_and(|peer| peer.raft.role == Role::Leader)
        };
        let term = |id: &&u64| self.status_of(**id, region_id).map(|peer| peer.raft.term);
        self.nodes.keys().filter(leads).max_by_key(term).copied()
    }

    /// Waits for a leader of the region, and returns its store.
    pub fn elect_in(&mut self, region_id: u64) -> u64 {
        self.until("a leader", |cluster| cluster.leader_of(region_id).is_some());
        self.leader_of(region_id).unwrap()
    }

    /// Returns the region's metadata as its leader knows it.
    pub fn region(&mut self, region_id: u64) -> Region {
        let leader = self.elect_in(region_id);
        Region::clone(&self.status_of(leader, region_id).unwrap().region)
    }

    /// Sends an admin command to store `id`, with the epoch of `region`.
    pub fn admin_at(&self, id: u64, region: &Region, admin: AdminCommand) -> Slot<AdminResult> {
        let peer = region.peers.iter().find(|peer| peer.store_id == id).copied();
        let header = RaftRequestHeader {
            region_id: region.id,
            peer: peer.or(Some(Peer::voter(99, id))),
            region_epoch: region.region_epoch,
            ..RaftRequestHeader::default()
        };
        let command = Command::new(header, CommandBody::Admin(admin)).unwrap();
        let (slot, fill_slot) = slot();
        let callback = Callback::new(move |result: Result<kv::raftstore::msg::CmdResult, _>| {
            fill_slot(match result {
                // The store has stopped or the peer was destroyed. Return a temporary error, so that the
                // caller retries.
                Err(_) => Err(Box::new(errorpb::Error {
                    server_is_busy: Some(errorpb::ServerIsBusy::default()),
                    ..errorpb::Error::default()
                })),
                Ok(result) => match result.response.header.and_then(|header| header.error) {
                    Some(error) => Err(Box::new(error)),
                    None => Ok(result.response.admin_response.unwrap_or_default()),
                },
            });
        });
        let store = self.nodes[&id].store.as_ref().unwrap();
        store.router().send_command(RaftCommand { command, guard_term: 0, callback });
        slot
    }

    /// Sends an admin command to the region's current leader, and waits for the result.
    pub fn admin(&mut self, region_id: u64, admin: AdminCommand) -> AdminResult {
        let region = self.region(region_id);
        let leader = self.leader_of(region_id).unwrap();
        let slot = self.admin_at(leader, &region, admin);
        self.wait_for("the command is answered", &slot)
    }

    /// Makes a membership change, and retries while the leader returns temporary errors.
    pub fn must_change(&mut self, region_id: u64, change_type: ConfChangeType, peer: Peer) {
        for _ in 0..100 {
            let peers = self.region(region_id).peers;
            let is_member = peers.iter().any(|other| (other.id, other.role) == (peer.id, peer.role));
            if is_member != (change_type == ConfChangeType::RemoveNode) {
                return;
            }
            match self.admin(region_id, AdminCommand::ChangePeer(ChangePeer { change_type, peer })) {
                Ok(_) => return,
                Err(error) if is_retryable(&error) => self.tick(),
                Err(error) => panic!("{change_type:?} {peer:?}: {error:?}"),
            }
        }
        panic!("never: {change_type:?} {peer:?}");
    }

    /// Splits a region at `key`. The new region gets the id `new_id`, and each of its peers gets
    /// `10 * new_id` plus its store's id. If `right_derive` is set, the right half keeps the original region
    /// id, and otherwise the left half does.
    pub fn split(&mut self, region_id: u64, key: &str, new_id: u64, right_derive: bool) -> AdminResult {
        let region = self.region(region_id);
        let peer_ids = region.peers.iter().map(|peer| new_id * 10 + peer.store_id).collect();
        let cut = Cut { key: key.to_owned().into(), region_id: new_id, peer_ids };
        self.admin(region_id, AdminCommand::Split(Split { cuts: vec![cut], right_derive }))
    }

    /// Returns a request context with the epoch of `region`, addressed to its peer on store `id`.
    pub fn context_of(&self, id: u64, region: &Region) -> Context {
        Context {
            region_id: region.id,
            region_epoch: region.region_epoch,
            peer: region.peers.iter().find(|peer| peer.store_id == id).copied(),
            term: 0,
        }
    }

    /// Writes a key through the region's leader, and asserts that the write succeeds.
    pub fn must_put_in(&mut self, region_id: u64, key: &str, value: &str) {
        let region = self.region(region_id);
        let leader = self.leader_of(region_id).unwrap();
        let (slot, callback) = slot::<kv::storage::Result<()>>();
        let writes: Vec<Modify> = vec![put(key, value)];
        self.storage(leader).async_write(&self.context_of(leader, &region), 0, writes, Box::new(callback));
        self.wait_for("the write is answered", &slot).unwrap();
    }

    /// Returns the peer state and the metadata that store `id` has persisted for a region.
    pub fn state_on_disk(&self, id: u64, region_id: u64) -> Option<(PeerState, Region)> {
        let state = states::load_region_state(&*self.nodes[&id].engines.kv, region_id).unwrap()?;
        Some((state.state(), state.region.unwrap()))
    }

    /// Returns whether store `id` has reported an event for which `predicate` returns `true`.
    pub fn has_event(&self, id: u64, predicate: impl Fn(&StoreEvent) -> bool) -> bool {
        self.nodes[&id].observer.events.lock().unwrap().iter().any(predicate)
    }
}
