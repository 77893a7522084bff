//! The write batches that a polling thread collects from a batch of peers, and the in-memory states that take
//! effect once those writes are durable.

use std::sync::Arc;

use proto::metapb::Region;
use proto::raft_serverpb::{RaftApplyState, RaftLocalState};

use super::PeerStorage;
use crate::engine::{Cf, WriteBatch};
use crate::raftstore::RegionId;
use crate::raftstore::meta::keys;

/// The writes of all peers that a thread has polled together (one *round*).
#[derive(Debug, Default)]
pub struct RoundWrites {
    /// The batch for kvdb, with the states of peers that install a snapshot or are being destroyed. It must be
    /// fsynced if it is not empty.
    pub kv: WriteBatch,
    /// The batch for raftdb, with log entries and Raft states.
    pub raft: WriteBatch,
    /// Whether `raft` must be fsynced, because some peer's term, vote or log has changed.
    pub sync_raft: bool,
}

impl RoundWrites {
    /// Returns whether there is nothing to write to either of the store's databases, kvdb and raftdb.
    pub fn is_empty(&self) -> bool {
        self.kv.is_empty() && self.raft.is_empty()
    }
}

/// The Raft state and the apply state that one peer will have once the writes of its `Ready` are durable.
#[derive(Clone, Debug, PartialEq)]
pub struct InvokeContext {
    /// Id of the peer's region.
    pub region_id: RegionId,
    /// The new hard state and last log index.
    pub raft_state: RaftLocalState,
    /// The new apply state. It differs from the current one only if the `Ready` has a snapshot.
    pub apply_state: RaftApplyState,
    /// Term of the last log entry.
    pub last_term: u64,
    /// The region's metadata from the snapshot, if the `Ready` has one.
    pub snap_region: Option<Region>,
}

impl InvokeContext {
    /// Creates a working copy of the Raft state, apply state and last log term in `storage`. The peer changes
    /// this copy while it prepares the writes for a `Ready`. `storage` itself changes only once those writes
    /// are durable.
    pub fn new(storage: &PeerStorage) -> InvokeContext {
        InvokeContext {
            region_id: storage.region_id(),
            raft_state: storage.raft_state,
            apply_state: storage.apply_state,
            last_term: storage.last_term,
            snap_region: None,
        }
    }

    /// Adds the Raft state to the writes for raftdb.
    pub(super) fn save_raft_state_to(&self, raft: &mut WriteBatch) {
        raft.put_msg(Cf::Raft, keys::raft_state_key(self.region_id), &self.raft_state);
    }

    /// Adds a copy of the Raft state to the writes for kvdb when a snapshot is installed. If the store
    /// crashes before raftdb is written too, it recovers from this copy. The copy's last index and commit
    /// index are those of the snapshot, because later entries are written only to raftdb.
    pub(super) fn save_snapshot_raft_state_to(&self, kv: &mut WriteBatch) {
        let last_index = self.apply_state.applied_index;
        let mut hard_state = self.raft_state.hard_state.unwrap_or_default();
        // Later entries in the same `Ready` may already be committed, but they are written to raftdb, not to
        // kvdb.
        hard_state.commit = last_index;
        let copy = RaftLocalState { hard_state: Some(hard_state), last_index };
        kv.put_msg(Cf::Raft, keys::snapshot_raft_state_key(self.region_id), &copy);
    }

    /// Adds the apply state to the writes for kvdb.
    pub(super) fn save_apply_state_to(&self, kv: &mut WriteBatch) {
        kv.put_msg(Cf::Raft, keys::apply_state_key(self.region_id), &self.apply_state);
    }
}

/// A region's metadata before and after a received snapshot. The new metadata is already durable, and the
/// snapshot's data is being installed.
#[derive(Clone, Debug, PartialEq)]
pub struct ApplySnapResult {
    /// The region before the snapshot.
    pub prev_region: Arc<Region>,
    /// The region from the snapshot.
    pub region: Arc<Region>,
}
