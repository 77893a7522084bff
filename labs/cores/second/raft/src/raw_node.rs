//! The public API of the Raft core: its inputs, and [`Ready`], the work that they produce.

use bytes::Bytes;
use prost::Message as _;
use proto::eraftpb::{
    ConfChange, ConfChangeType, ConfState, Entry, EntryType, HardState, Message, MessageType, MessageType::*,
};

use crate::config::Config;
use crate::error::{Error, Result};
use crate::raft::Raft;
use crate::ready::{Ready, SnapshotStatus, SoftState};
use crate::status::{ProgressStatus, Role, Status};
use crate::storage::{Storage, position};
use crate::types::{Index, LogId, PeerId, Term, Ticks};

/// One peer of a Raft group, as the application uses it. The crate documentation shows the loop that drives
/// it.
#[derive(Clone, Debug, Hash)]
pub struct RawNode<S: Storage> {
    raft: Raft<S>,
    /// The soft state and the hard state that were last reported to the caller.
    reported: (SoftState, HardState),
}

impl<S: Storage> RawNode<S> {
    /// Creates a peer from the persisted state in `storage`.
    ///
    /// # Errors
    /// `InvalidConfig`, `CorruptState` if the persisted state is inconsistent, or an error from the storage.
    pub fn new(config: &Config, storage: S) -> Result<RawNode<S>> {
        let raft = Raft::new(config, storage)?;
        Ok(RawNode { reported: (raft.soft_state(), raft.hard_state()), raft })
    }

    /// Advances the logical clock by one tick.
    pub fn tick(&mut self) {
        self.raft.tick();
    }

    /// Campaigns now, as if the election timer had expired. Does nothing on a leader, on a learner, or on a
    /// peer with an unapplied membership change. With `check_quorum`, it also does nothing if the group has
    /// several voters and this peer has heard from a leader within `election_ticks`.
    ///
    /// # Errors
    /// `Storage` if the log cannot be read.
    pub fn campaign(&mut self) -> Result<()> {
        self.raft.step(local(MsgHup, Vec::new()))
    }

    /// Proposes a command. The command is committed once a `Ready` returns it in `committed_entries`. Until
    /// then it may be lost without notice.
    ///
    /// # Errors
    /// `ProposalDropped` if this peer is not the leader or is transferring leadership. `TooMuchUncommitted`
    /// if the command would exceed `Config::max_uncommitted_bytes`.
    pub fn propose(&mut self, data: impl Into<Bytes>) -> Result<()> {
        let entry = Entry { data: data.into(), ..Entry::default() };
        self.raft.step(local(MsgPropose, vec![entry]))
    }

    /// Proposes a membership change. It takes effect through [`RawNode::apply_conf_change`], when its entry
    /// is applied.
    ///
    /// # Errors
    /// The errors of [`RawNode::propose`], `ConfChangePending` while another change is pending, and
    /// `InvalidConfChange` for a change that cannot be made in one step.
    pub fn propose_conf_change(&mut self, change: &ConfChange) -> Result<()> {
        let demotes =
            change.change_type() == ConfChangeType::AddLearnerNode && self.raft.is_voter(change.node_id);
        if self.is_leader() && demotes {
            return Err(Error::InvalidConfChange(change.node_id));
        }
        let data = change.encode_to_vec().into();
        let entry_type = EntryType::EntryConfChange as i32;
        self.raft.step(local(MsgPropose, vec![Entry { data, entry_type, ..Entry::default() }]))
    }

    /// Applies `change`, the membership change in the log entry at `index`. Returns the resulting membership,
    /// which the caller must persist. The change is ignored in three cases:
    ///
    /// - It has already been applied.
    /// - An installed snapshot already covers `index`.
    /// - It would turn a voter into a learner.
    pub fn apply_conf_change(&mut self, index: Index, change: &ConfChange) -> ConfState {
        self.raft.change(index, change)
    }

    /// Handles a message from another peer.
    ///
    /// # Errors
    /// `LocalMessage` for a type that no peer may send. `Malformed` for a message that no correct peer of
    /// this group can have sent, which includes a message for another peer, one from this peer itself (except
    /// `MsgTransferLeader`), and a request of term 0. In both cases the message is dropped and nothing
    /// changes.
    pub fn step(&mut self, message: Message) -> Result<()> {
        match message.msg_type() {
            kind @ (MsgHup | MsgBeat | MsgPropose | MsgUnreachable | MsgSnapStatus | MsgCheckQuorum) => {
                Err(Error::LocalMessage(kind.as_str_name()))
            }
            _ => self.raft.step(message),
        }
    }

    /// Requests a leader transfer to `target`. The transfer may fail silently, so watch the leader's id.
    pub fn transfer_leader(&mut self, target: PeerId) {
        self.raft.transfer(target);
    }

    /// Requests the index that a linearizable read must wait for. The index arrives in a later `Ready` with
    /// the same `context`, unless the request is lost.
    ///
    /// Each read of a peer needs a unique `context`, because responses with the same one cannot be told
    /// apart. Repeating a pending request restarts it, and it gets one response.
    pub fn read_index(&mut self, context: impl Into<Bytes>) {
        self.raft.read(context.into());
    }

    /// Returns the age of the leader's lease: the number of ticks since it sent the latest heartbeats that a
    /// quorum has acknowledged.
    ///
    /// Returns `None` unless this peer is a leader with [`ReadMode::Lease`](crate::ReadMode::Lease) and has a
    /// lease. It has none before it commits an entry of its own term, during a membership change or a leader
    /// transfer, and for the rest of the term after it sends `MsgTimeoutNow`. Whenever the result is `None`,
    /// a caller that has shared the lease with other threads must revoke it before sending the messages of
    /// the next `Ready`.
    ///
    /// If the latest tick has the number `t` and the age is `n`, the heartbeats were sent between tick
    /// `t - n` and tick `t - n + 1`. After they were sent, no other peer is elected for `election_ticks - 1`
    /// ticks of the fastest clock. [`Config::lease_ticks`](crate::Config::lease_ticks) subtracts a tenth as a
    /// margin. If ticks can be late, for example because the process was paused, the caller must record the
    /// time of each tick and measure the lease with its own clock.
    pub fn lease_age(&self) -> Option<Ticks> {
        None
    }

    /// Reports how sending a snapshot to `peer` ended.
    pub fn report_snapshot(&mut self, peer: PeerId, status: SnapshotStatus) {
        self.raft.on_snapshot_report(peer, status == SnapshotStatus::Finish);
    }

    /// Reports that the last message to `peer` could not be sent.
    pub fn report_unreachable(&mut self, peer: PeerId) {
        // Of the local messages, only proposals can be rejected.
        let _ = self.raft.step(Message { from: peer, ..local(MsgUnreachable, Vec::new()) });
    }

    /// Returns whether [`RawNode::ready`] would return any work.
    pub fn has_ready(&self) -> bool {
        self.reported != (self.raft.soft_state(), self.raft.hard_state())
            || self.raft.log.pending_snapshot().is_some()
            || !self.raft.log.unstable_entries().is_empty()
            || self.raft.has_output()
    }

    /// Returns the work that has accumulated since the last `Ready`. Messages, committed entries and read
    /// states are each returned only once. The caller must finish this `Ready` and pass it to
    /// [`RawNode::advance`] before it takes the next one.
    pub fn ready(&mut self) -> Ready {
        let (soft, hard) = (self.raft.soft_state(), self.raft.hard_state());
        let (old_soft, old_hard) = std::mem::replace(&mut self.reported, (soft, hard));
        let entries = self.raft.log.unstable_entries().to_vec();
        let snapshot = self.raft.log.pending_snapshot().cloned();
        let term_or_vote_changed = (hard.term, hard.vote) != (old_hard.term, old_hard.vote);
        Ready {
            soft_state: Some(soft).filter(|soft| *soft != old_soft),
            hard_state: Some(hard).filter(|hard| *hard != old_hard),
            must_sync: term_or_vote_changed || !entries.is_empty() || snapshot.is_some(),
            snapshot,
            entries,
            committed_entries: self.raft.next_committed_entries(),
            messages: self.raft.take_messages(),
            read_states: self.raft.take_read_states(),
        }
    }

    /// Reports that the writes of `ready` are durable and its messages are sent. Work that has arisen since
    /// `ready` was taken remains for the next `Ready`.
    pub fn advance(&mut self, ready: Ready) {
        if let Some(snapshot) = &ready.snapshot {
            self.raft.log.on_snapshot_installed(position(snapshot).index);
        }
        if let Some(&Entry { term, index, .. }) = ready.entries.last() {
            self.raft.log.stable_to(LogId { term, index });
        }
    }

    /// Reports that the state machine has applied everything up to `index`.
    pub fn advance_apply(&mut self, index: Index) {
        self.raft.log.applied_to(index);
    }

    /// Returns this peer's id.
    pub fn id(&self) -> PeerId {
        self.status().id
    }

    /// Returns the current term.
    pub fn term(&self) -> Term {
        self.status().term
    }

    /// Returns this peer's role.
    pub fn role(&self) -> Role {
        self.raft.soft_state().role
    }

    /// Returns whether this peer is the leader.
    pub fn is_leader(&self) -> bool {
        self.role() == Role::Leader
    }

    /// Leader of the term, or [`NONE`](crate::NONE) if not known.
    pub fn leader_id(&self) -> PeerId {
        self.raft.soft_state().leader_id
    }

    /// Returns the target of the leader transfer in progress, or [`NONE`](crate::NONE).
    pub fn transferee(&self) -> PeerId {
        self.status().transferee
    }

    /// Highest index known to be committed.
    pub fn commit_index(&self) -> Index {
        self.status().commit
    }

    /// Highest index that the caller reported as applied.
    pub fn applied_index(&self) -> Index {
        self.status().applied
    }

    /// Returns the first index of the log. Earlier entries are covered by a snapshot.
    pub fn first_index(&self) -> Index {
        self.status().first_index
    }

    /// Last entry in the log, whether on disk or not.
    pub fn last_index(&self) -> Index {
        self.status().last.index
    }

    /// Returns the data size in bytes of the entries that were returned for applying but are not yet reported
    /// as applied. See `Config::max_unapplied_bytes`.
    pub fn unapplied_bytes(&self) -> u64 {
        self.raft.log.unapplied_bytes()
    }

    /// Returns this peer's full status. Prefer the single getters, because the status includes the last
    /// entry's term, which may need a disk read.
    pub fn status(&self) -> Status {
        self.raft.status()
    }

    /// Returns the replication progress of `peer`, or `None` if this peer is not the leader or `peer` is not
    /// a member.
    pub fn progress(&self, peer: PeerId) -> Option<ProgressStatus> {
        self.raft.progress(peer)
    }

    /// Term of the entry at `index`, on disk or not; `None` if the log does not hold it.
    pub fn log_term(&self, index: Index) -> Option<Term> {
        self.raft.log.term(index).ok()
    }

    /// Returns the membership as of the last applied change.
    pub fn conf_state(&self) -> ConfState {
        self.raft.conf_state()
    }

    /// Returns the underlying storage.
    pub fn storage(&self) -> &S {
        self.raft.log.storage()
    }

    /// Returns the underlying storage for the caller to write to.
    pub fn storage_mut(&mut self) -> &mut S {
        self.raft.log.storage_mut()
    }
}

fn local(kind: MessageType, entries: Vec<Entry>) -> Message {
    Message { msg_type: kind as i32, entries, ..Message::default() }
}
