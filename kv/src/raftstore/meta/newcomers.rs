//! Tracks uninitialized peers. A Raft message has created them, so they have no range, members or data yet.

use std::collections::{BTreeMap, VecDeque};

use crate::raftstore::RegionId;
use crate::raftstore::peer_message::PeerMessage;

/// The uninitialized peers of a store, and buffered vote requests for peers that do not exist yet.
///
/// A peer is uninitialized if a Raft message created it, so that it has no key range or data. It normally
/// gets them from its first snapshot. But it can also get them from a split:
///
/// 1. A region splits on the other stores, while this store lags behind.
/// 2. A message from the new region creates an uninitialized peer here.
/// 3. This store catches up from a snapshot taken before the split, and then applies the split.
///
/// The split must then initialize the existing peer, because a fresh one would forget that peer's vote. So
/// the apply FSM first marks the peer as needed by the split ([`UninitializedPeers::try_begin_split`]). A marked peer
/// cannot be destroyed ([`UninitializedPeers::try_begin_destroy`]).
#[derive(Debug, Default)]
pub struct UninitializedPeers {
    peers: BTreeMap<RegionId, UninitializedPeer>,
    /// Buffered vote requests, oldest first. The oldest is dropped when the buffer is full, because
    /// candidates retry.
    votes: VecDeque<Box<PeerMessage>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct UninitializedPeer {
    peer_id: u64,
    stage: Stage,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The peer is waiting for its first snapshot.
    Waits,
    /// A region split is initializing this peer with its key range, members and data. The peer must not be
    /// destroyed meanwhile.
    IsBorn,
    /// The uninitialized peer's life is ending: its destruction has begun, so a region split must not
    /// initialize it.
    Ends,
}

/// Maximum number of buffered vote requests. It is enough for all new regions of several concurrent splits.
const VOTES_MAX: usize = 256;

impl UninitializedPeers {
    /// Registers an uninitialized peer that a Raft message is creating.
    pub fn add(&mut self, region_id: RegionId, peer_id: u64) {
        self.peers.insert(region_id, UninitializedPeer { peer_id, stage: Stage::Waits });
    }

    /// Removes the region's peer from this list of uninitialized peers, because it has been initialized or
    /// destroyed.
    pub fn forget(&mut self, region_id: RegionId) {
        self.peers.remove(&region_id);
    }

    /// Returns whether the region has an uninitialized peer on this store.
    pub fn contains(&self, region_id: RegionId) -> bool {
        self.peers.contains_key(&region_id)
    }

    /// Reserves the uninitialized peer `peer_id` for a region split that is about to create the same peer, so
    /// that it is not destroyed meanwhile. Returns `false` if the split must skip the peer, because a newer
    /// peer of the region exists on this store or the peer is being destroyed.
    pub fn try_begin_split(&mut self, region_id: RegionId, peer_id: u64) -> bool {
        match self.peers.get_mut(&region_id) {
            None => true,
            Some(entry) if entry.peer_id == peer_id && entry.stage != Stage::Ends => {
                entry.stage = Stage::IsBorn;
                true
            }
            Some(_) => false,
        }
    }

    /// Returns whether a split is currently initializing this store's peer of the region.
    ///
    /// A Raft message can create an empty peer before this store has applied the split that creates the
    /// region. The split later gives that peer its key range and data. The result can be `true` before the
    /// peer itself has been notified.
    pub fn is_initialized_by_split(&self, region_id: RegionId) -> bool {
        self.peers.get(&region_id).is_some_and(|entry| entry.stage == Stage::IsBorn)
    }

    /// Marks the region's uninitialized peer as being destroyed. Returns `false` if the peer must be kept,
    /// because a region split is about to give it its range and data.
    pub fn try_begin_destroy(&mut self, region_id: RegionId) -> bool {
        let Some(entry) = self.peers.get_mut(&region_id) else { return true };
        if entry.stage == Stage::IsBorn {
            return false;
        }
        entry.stage = Stage::Ends;
        true
    }

    /// Buffers a vote request for a peer that a split will soon create on this store. If the request were
    /// dropped, the new region might have to wait for another election.
    pub fn buffer_vote(&mut self, message: Box<PeerMessage>) {
        if self.votes.len() == VOTES_MAX {
            self.votes.pop_front();
        }
        self.votes.push_back(message);
    }

    /// Removes and returns the buffered vote requests for a region.
    pub fn take_votes(&mut self, region_id: RegionId) -> Vec<Box<PeerMessage>> {
        let (taken, remaining) =
            std::mem::take(&mut self.votes).into_iter().partition(|message| message.region_id == region_id);
        self.votes = remaining;
        Vec::from(taken)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn split_and_destroy_of_an_uninitialized_peer_exclude_each_other() {
        let mut peers = UninitializedPeers::default();
        assert!(peers.try_begin_split(2, 20) && peers.try_begin_destroy(2), "nobody is here");
        peers.add(2, 20);
        assert!(!peers.try_begin_split(2, 21), "a later peer is here");
        assert!(peers.try_begin_split(2, 20));
        assert!(peers.is_initialized_by_split(2) && !peers.try_begin_destroy(2));
        peers.forget(2);
        peers.add(2, 22);
        assert!(peers.try_begin_destroy(2) && peers.try_begin_destroy(2));
        assert!(!peers.try_begin_split(2, 22));
    }
}
