//! The work that [`RawNode::ready`](crate::RawNode::ready) returns to the caller.

use bytes::Bytes;
use proto::eraftpb::{Entry, HardState, Message, Snapshot};

use crate::status::Role;
use crate::types::{Index, PeerId};

/// Work for the caller, in this order:
///
/// 1. Install `snapshot`, append `entries`, and store `hard_state`. Sync if `must_sync` is set.
/// 2. Send `messages`.
/// 3. Apply `committed_entries`, now or later on another thread. Serve each of `read_states` once its index
///    is applied.
/// 4. Call [`advance`](crate::RawNode::advance), and call [`advance_apply`](crate::RawNode::advance_apply) as
///    entries are applied.
///
/// Sending before the sync is unsafe. If a crash undoes a vote or an acknowledgement that was already sent,
/// the group can elect two leaders or lose a committed entry.
///
/// As an exception, a leader may send its appends in parallel with its own disk write (thesis §10.2.1). This
/// needs three conditions. The leader's term and vote are already durable. None of `entries` is committed
/// yet. The caller finishes the write before it passes the next message to `step`.
#[derive(Clone, Debug, Default)]
pub struct Ready {
    /// Leader and role, if either changed since the last `Ready`. Not persisted.
    pub soft_state: Option<SoftState>,
    /// The term, vote and commit index, if any of them changed since the last `Ready`. The caller persists
    /// them.
    pub hard_state: Option<HardState>,
    /// A snapshot that replaces the log and the state machine. The caller persists it before `entries`.
    pub snapshot: Option<Snapshot>,
    /// The entries to persist. They replace any stored entries from the index of the first one on.
    pub entries: Vec<Entry>,
    /// Whether the writes must be synced before `messages` are sent. It is set for a new term, vote, entry or
    /// snapshot, but not for a change of only the commit index.
    pub must_sync: bool,
    /// All pending messages to other peers, to be sent after the writes.
    pub messages: Vec<Message>,
    /// The entries to apply, each returned once and in order. Some may also be in `entries`, so persist those
    /// first.
    pub committed_entries: Vec<Entry>,
    /// Reads that may be served once the state machine has applied their index.
    pub read_states: Vec<ReadState>,
}

/// The part of a peer's state that the caller may want to observe, but does not persist.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct SoftState {
    /// Leader of the current term; [`NONE`](crate::NONE) if not known.
    pub leader_id: PeerId,
    /// This peer's role.
    pub role: Role,
}

/// A linearizable read for which the leader has confirmed its leadership, with the index that must be applied
/// before the read is served (thesis §6.4).
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct ReadState {
    /// The read index. The read may be served once the state machine has applied it.
    pub index: Index,
    /// The context that was passed to [`RawNode::read_index`](crate::RawNode::read_index).
    pub context: Bytes,
}

/// The outcome of sending a snapshot, for [`RawNode::report_snapshot`](crate::RawNode::report_snapshot).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SnapshotStatus {
    /// The snapshot was delivered.
    Finish,
    /// The snapshot was not delivered. The leader will send another one.
    Failure,
}
