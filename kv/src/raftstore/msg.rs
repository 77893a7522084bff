//! The messages that the peer, apply and store FSMs receive.
//!
//! | message | from → to | may be lost |
//! |---|---|---|
//! | [`PeerMsg::RaftMessage`] | network → peer (or store, if there is no such peer) | yes |
//! | [`PeerMsg::RaftCommand`] | storage → peer | no: its callback is always called |
//! | [`PeerMsg::Tick`] | driver → every peer | yes |
//! | [`PeerMsg::ApplyRes`] | apply → peer | no |
//! | [`PeerMsg::SignificantMsg`] | transport → peer | no |
//! | [`PeerMsg::CasualMsg`] | workers, the store's owner → peer | yes |
//! | [`ApplyMsg`] | peer → apply | no |
//! | [`PeerMsg::Born`] | store → peer | no |
//! | [`StoreMsg`] | network, driver, peers → store | only raft messages and ticks |

use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use bytes::Bytes;
use proto::eraftpb::{Entry, Snapshot};
use proto::metapb;
use proto::raft_cmdpb::RaftCmdResponse;
use proto::raft_serverpb::RaftApplyState;
use raft::SnapshotStatus;

use super::command::{ChangePeer, Command};
use super::peer_message::{ENTRY_OVERHEAD_BYTES, PeerMessage};
use super::{RegionId, StoreId};
use crate::engine;

/// The result of a command, as it is passed to the command's callback.
#[derive(Clone)]
pub struct CmdResult {
    /// The response for the client.
    pub response: RaftCmdResponse,
    /// For a `Snap` command, a view of the data as of the applied index at which the command was executed.
    pub snapshot: Option<RegionSnapshot>,
}

/// A consistent, read-only view of one region's data.
#[derive(Clone)]
pub struct RegionSnapshot {
    /// An engine snapshot of the whole store. Readers must stay within the range of `region`.
    pub snapshot: engine::Snapshot,
    /// The region's key range and epoch at the moment when the engine snapshot for this read was taken.
    pub region: Arc<metapb::Region>,
    /// Term in which the read was served.
    pub term: u64,
    /// The region's applied index when the view was taken.
    pub applied_index: u64,
}

/// Delivers the response to one command. It runs exactly once, because [`Callback::invoke`] consumes it.
///
/// A callback that is dropped without being invoked delivers [`Dropped`], which callers treat as *outcome
/// unknown*. That is correct when this peer cannot know the outcome ([`Callback::outcome_unknown`]), for
/// example because the store is stopping or a snapshot replaced the command's entry. Dropping a callback for
/// any other reason is a bug.
pub struct Callback(Option<Answer>);

type Answer = Box<dyn FnOnce(std::result::Result<CmdResult, Dropped>) + Send>;

/// The error that a caller gets when its callback was dropped: the command may or may not have taken effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Dropped;

impl Callback {
    /// Creates a callback that passes the result to `on_result`.
    pub fn new(on_result: impl FnOnce(std::result::Result<CmdResult, Dropped>) + Send + 'static) -> Callback {
        Callback(Some(Box::new(on_result)))
    }

    /// Creates a callback that discards the result, for commands that the store itself proposes.
    pub fn none() -> Callback {
        Callback(None)
    }

    /// Delivers `result` to the caller that is waiting for the command.
    pub fn invoke(mut self, result: CmdResult) {
        if let Some(on_result) = self.0.take() {
            on_result(Ok(result));
        }
    }

    /// Reports that it is unknown whether the command took effect. The caller receives [`Dropped`].
    pub fn outcome_unknown(self) {
        drop(self);
    }

    /// Delivers `response` to the caller, without a view of the region's data.
    pub fn respond(self, response: RaftCmdResponse) {
        self.invoke(CmdResult { response, snapshot: None });
    }
}

impl Drop for Callback {
    fn drop(&mut self) {
        if let Some(on_result) = self.0.take() {
            on_result(Err(Dropped));
        }
    }
}

impl std::fmt::Debug for Callback {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(if self.0.is_some() { "Callback" } else { "Callback(none)" })
    }
}

/// A command that is sent to a peer, together with the callback for its response.
#[derive(Debug)]
pub struct RaftCommand {
    /// The command to execute.
    pub command: Command,
    /// If not 0, the command is rejected with `StaleCommand` unless it is proposed in exactly this term. A
    /// write that depends on an earlier read sets this to the term of that read.
    pub guard_term: u64,
    /// The callback that receives the response.
    pub callback: Callback,
}

/// A message for a peer FSM.
#[derive(Debug)]
pub enum PeerMsg {
    /// A message from a peer of the same region on another store.
    RaftMessage(Box<PeerMessage>),
    /// A command from a client, or from the store itself.
    RaftCommand(Box<RaftCommand>),
    /// A timer message: one base tick (`raft_base_tick_ms`) has passed.
    Tick,
    /// A progress report from the region's apply FSM.
    ApplyRes(Box<ApplyRes>),
    /// A delivery report from the transport, which must not be dropped.
    SignificantMsg(SignificantMsg),
    /// A notification that can be dropped without harm.
    CasualMsg(CasualMsg),
    /// A notice to an uninitialized peer that a split has just created its region on this store. It carries
    /// that region's key range and members. The peer exists already because a Raft message for it arrived
    /// before this store applied the split.
    Born(Arc<metapb::Region>),
    /// The message that tells a newly created peer FSM to start its timers. It is always the first that the
    /// FSM receives.
    Start,
    /// An empty message that causes the FSM to be polled.
    Noop,
}

impl PeerMsg {
    /// Returns the approximate size of the message's payload in bytes, or 0 for a control message such as a
    /// tick.
    pub fn bytes(&self) -> u64 {
        match self {
            PeerMsg::RaftMessage(message) => message.bytes(),
            PeerMsg::RaftCommand(command) => command.command.body.bytes(),
            PeerMsg::Tick
            | PeerMsg::ApplyRes(_)
            | PeerMsg::SignificantMsg(_)
            | PeerMsg::CasualMsg(_)
            | PeerMsg::Born(_)
            | PeerMsg::Start
            | PeerMsg::Noop => 0,
        }
    }
}

/// The transport's report on a message that a peer sent. Reports are never dropped, because Raft would
/// otherwise misjudge a follower's state or wait forever for a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SignificantMsg {
    /// A snapshot transfer has succeeded or failed.
    SnapshotStatus {
        /// Raft id of the receiver.
        to_peer_id: u64,
        /// Whether the transfer succeeded.
        status: SnapshotStatus,
    },
    /// The transport could not deliver a Raft message from this peer to another peer of the region.
    Unreachable {
        /// Raft id of the receiver.
        to_peer_id: u64,
    },
}

/// The result of a split check, in which a worker scans a region's data to measure it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SizeFound {
    /// The `version` of the region's epoch at the time of the scan. The result does not apply to later
    /// versions, which have a different range.
    pub version: u64,
    /// Total size of the region's keys and values, in bytes.
    pub bytes: u64,
    /// The keys at which to split the region. Empty unless the region is too large.
    pub split_keys: Vec<Bytes>,
}

/// A notification for a peer from a worker, the store FSM or the server. It can be dropped without harm.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CasualMsg {
    /// The generation of the snapshot that this peer requested has succeeded or failed.
    SnapshotGenerated,
    /// The region worker has finished or abandoned the installation of this peer's snapshot.
    SnapshotApplied,
    /// The store is about to stop. If this peer is the leader, it should transfer leadership.
    HandOver,
    /// The peer should start an election now, because no other peer is likely to become the leader.
    Campaign,
    /// A periodic timer event for a hibernating peer. Without waking up, the peer asks the scheduler whether
    /// it is still a member of its region.
    HibernationCheck,
    /// The region's size and split keys from a scan of its data, or `None` if the scan failed.
    SizeFound(Option<SizeFound>),
    /// The checksum of the region's data was computed.
    HashComputed {
        /// The log index as of which the checksum was computed.
        index: u64,
        /// The checksum of the region's data. Empty if the store skipped the computation to stay within its
        /// rate limit for consistency checks.
        hash: Bytes,
    },
    /// The scheduler reports that this peer is no longer a member of its region.
    Gone {
        /// Raft id of the removed peer.
        peer_id: u64,
        /// The region epoch from the scheduler's member list, which does not include this peer. The peer
        /// compares it with its own epoch, to ignore a notice from before it joined the region.
        since: metapb::RegionEpoch,
    },
}

/// A message for the store FSM.
#[derive(Debug)]
pub enum StoreMsg {
    /// A Raft message for a region that has no peer on this store. The store FSM may create the peer, or tell
    /// the sender that it was removed from the region.
    RaftMessage(Box<PeerMessage>),
    /// A timer message: one base tick (`raft_base_tick_ms`) has passed.
    Tick,
    /// A request to start the peers of regions that a split has created. Their state is already on disk.
    Births(Vec<Birth>),
    /// Another store is unreachable. The store FSM forwards this to the peers at a limited rate.
    StoreUnreachable {
        /// Id of the unreachable store.
        store_id: StoreId,
    },
    /// The first message that the store FSM receives.
    Start {
        /// The id and address of this store.
        store: metapb::Store,
    },
}

impl StoreMsg {
    /// Returns the approximate size of the message's payload in bytes, or 0 for a control message such as a
    /// tick.
    pub fn bytes(&self) -> u64 {
        match self {
            StoreMsg::RaftMessage(message) => message.bytes(),
            StoreMsg::Tick
            | StoreMsg::Births(_)
            | StoreMsg::StoreUnreachable { .. }
            | StoreMsg::Start { .. } => 0,
        }
    }
}

/// A new peer that a split has created and that the store FSM must start.
#[derive(Clone, Debug, PartialEq)]
pub struct Birth {
    /// The region that the split has created. The store must start its own peer of this region.
    pub region: Arc<metapb::Region>,
    /// Whether the peer should start an election at once. True if this store leads the region that was split.
    pub campaigns: bool,
}

/// The callback of a proposed command, which waits until the command's log entry is applied.
#[derive(Debug)]
pub struct Proposal {
    /// The log index at which the command was proposed.
    pub index: u64,
    /// The term in which the command was proposed. If the entry at `index` has another term, a later leader
    /// overwrote the command.
    pub term: u64,
    /// The callback that receives the response.
    pub callback: Callback,
}

/// A message for an apply FSM.
#[derive(Debug)]
pub enum ApplyMsg {
    /// Resets the apply FSM to the given state, for example after the peer has installed a snapshot.
    Registration(Box<Registration>),
    /// The callbacks of newly proposed commands. They arrive before the corresponding committed entries.
    Proposals(Vec<Proposal>),
    /// Committed entries to apply. The peer sends each entry once, in log order.
    Apply {
        /// The peer's Raft term when it sent the entries.
        term: u64,
        /// The committed entries, in log order.
        entries: Vec<Entry>,
    },
    /// A request to report the applied index immediately, because the peer is waiting for it to advance.
    Report,
    /// A request to give up on all pending proposals, because the region has had no leader for a long time.
    /// Their clients are told that the outcome is unknown.
    Abandon,
    /// A request to generate a snapshot of the region as of the current applied index.
    Snapshot(GenSnapTask),
    /// The peer is being destroyed or halted. The apply FSM completes its pending proposals, ignores further
    /// entries, and confirms with [`ApplyRes::Destroyed`].
    Destroy,
    /// An empty message that causes the FSM to be polled.
    Noop,
}

impl ApplyMsg {
    /// Returns the approximate size in bytes of the entries in the message, or 0 if it has no entries.
    pub fn bytes(&self) -> u64 {
        let ApplyMsg::Apply { entries, .. } = self else { return 0 };
        entries.iter().map(|entry| (ENTRY_OVERHEAD_BYTES + entry.data.len()) as u64).sum()
    }
}

/// The initial state of an apply FSM, which its peer provides.
#[derive(Clone, Debug, PartialEq)]
pub struct Registration {
    /// Raft id of the peer.
    pub peer_id: u64,
    /// The peer's region, as of the applied index.
    pub region: Arc<metapb::Region>,
    /// The applied index and the truncated state.
    pub apply_state: RaftApplyState,
    /// Term of the entry applied last.
    pub applied_term: u64,
    /// Raft term of the peer.
    pub term: u64,
}

/// A peer's request to its apply FSM to generate a snapshot of the region.
#[derive(Clone, Debug)]
pub struct GenSnapTask {
    /// Id of the region to take the snapshot of.
    pub region_id: RegionId,
    /// The channel for the generated snapshot. It is closed without a value if generation fails.
    pub notifier: SyncSender<Snapshot>,
}

/// A report from an apply FSM to its peer.
#[derive(Clone, Debug)]
pub enum ApplyRes {
    /// Entries were applied, and their changes were written to kvdb.
    Applied {
        /// The apply state after these entries.
        apply_state: RaftApplyState,
        /// Term of the entry applied last.
        applied_term: u64,
        /// The results of admin commands that the peer must act on, in log order.
        results: Vec<ExecResult>,
        /// Bytes that were written to kvdb since the apply FSM last reported its progress.
        written_bytes: u64,
    },
    /// The apply FSM has stopped, as requested by [`ApplyMsg::Destroy`].
    Destroyed,
}

/// The result of an applied admin command. The apply FSM sends it to the peer, which updates its own state.
#[derive(Clone, Debug, PartialEq)]
pub enum ExecResult {
    /// The log was compacted: entries up to the new truncated index may be deleted.
    CompactLog {
        /// Last index that may be deleted.
        truncated_index: u64,
        /// The first index of the log before this compaction.
        first_index: u64,
    },
    /// A membership change was applied.
    ChangePeer {
        /// Log index of the membership change.
        index: u64,
        /// The kind of change, and the peer that it affects.
        change: ChangePeer,
        /// The region's metadata after the membership change, with its new peer list and epoch.
        region: Arc<metapb::Region>,
    },
    /// The leader has announced the checksum on which a majority of the voters agrees.
    VerifyHash {
        /// The log index as of which the checksum was computed.
        index: u64,
        /// The checksum of the region's data on which a majority of the voters agrees.
        hash: Bytes,
    },
    /// The region was split into several regions.
    Split {
        /// All regions after the split, in key order. One of them keeps the id of the original region.
        parts: Vec<Arc<metapb::Region>>,
        /// The ids of the new regions for which the split has initialized a peer on this store. A new region
        /// is missing from this list if the store already has a newer peer of it. That peer gets its data
        /// from a snapshot instead.
        born: Vec<RegionId>,
    },
}
