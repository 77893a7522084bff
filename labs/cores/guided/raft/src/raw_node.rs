//! [`RawNode`], the public interface of the Raft core. It accepts inputs, and returns the resulting work as a
//! [`Ready`].

use bytes::Bytes;
use prost::Message as _;
use proto::eraftpb::{ConfChange, ConfState, Entry, EntryType, HardState, Message, MessageType};

use crate::config::Config;
use crate::error::{Error, Result};
use crate::raft::{Raft, is_local, message_to};
use crate::ready::{Ready, SnapshotStatus, SoftState};
use crate::status::{ProgressStatus, Role, Status};
use crate::storage::{Storage, position};
use crate::types::{Index, LogId, PeerId, Term, Ticks};

/// One peer of a Raft group, as the application uses it. The crate documentation shows the loop that drives
/// it.
#[derive(Clone, Debug, Hash)]
pub struct RawNode<S: Storage> {
    raft: Raft<S>,
    /// The peer's role and known leader, as last reported to the application in a `Ready`. A later `Ready`
    /// includes them only if they have changed. The next field does the same for the term, vote and commit
    /// index.
    soft_state: SoftState,
    hard_state: HardState,
}

impl<S: Storage> RawNode<S> {
    /// Creates a peer from the persisted state in `storage`.
    ///
    /// # Errors
    /// `InvalidConfig`, `CorruptState` if the persisted state is inconsistent, or an error from the storage.
    pub fn new(config: &Config, storage: S) -> Result<RawNode<S>> {
        let raft = Raft::new(config, storage)?;
        Ok(RawNode { soft_state: raft.soft_state(), hard_state: raft.hard_state(), raft })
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
        self.raft.step(message_to(0, MessageType::MsgHup))
    }

    /// Proposes a command. The command is committed once a `Ready` returns it in `committed_entries`. Until
    /// then it may be lost without notice.
    ///
    /// # Errors
    /// `ProposalDropped` if this peer is not the leader, or is transferring its leadership.
    /// `TooMuchUncommitted` if the command would exceed `Config::max_uncommitted_bytes`.
    pub fn propose(&mut self, data: impl Into<Bytes>) -> Result<()> {
        let entry = Entry { data: data.into(), ..Entry::default() };
        self.raft.step(Message { entries: vec![entry], ..message_to(0, MessageType::MsgPropose) })
    }

    /// Proposes a membership change. It takes effect through [`RawNode::apply_conf_change`], when its entry
    /// is applied.
    ///
    /// # Errors
    /// The errors of [`RawNode::propose`], `ConfChangePending` while another change is pending, and
    /// `InvalidConfChange` for a change that cannot be made in one step.
    pub fn propose_conf_change(&mut self, change: &ConfChange) -> Result<()> {
        if self.is_leader() {
            self.raft.check_conf_change(change)?;
        }
        let entry = Entry {
            entry_type: EntryType::EntryConfChange as i32,
            data: change.encode_to_vec().into(),
            ..Entry::default()
        };
        self.raft.step(Message { entries: vec![entry], ..message_to(0, MessageType::MsgPropose) })
    }

    /// Applies the membership change in the entry at `index`, and returns the resulting membership for the
    /// caller to persist. Changes nothing if that entry was already applied or is covered by a snapshot, or
    /// if the change would turn a voter into a learner.
    pub fn apply_conf_change(&mut self, index: Index, change: &ConfChange) -> ConfState {
        self.raft.on_conf_change_applied(index, change)
    }

    /// Handles a message from another peer.
    ///
    /// # Errors
    /// The message is dropped and nothing changes if an error is returned.
    ///
    /// - `LocalMessage` for a message type that only the application may use.
    /// - `Malformed` for a message that no correct peer of this group could have sent. This includes a
    ///   message for another peer, a message from this peer itself (except `MsgTransferLeader`), and a
    ///   request with term 0.
    pub fn step(&mut self, message: Message) -> Result<()> {
        if is_local(message.msg_type()) {
            return Err(Error::LocalMessage(message.msg_type().as_str_name()));
        }
        self.raft.step(message)
    }

    /// Requests a leader transfer to `target`. It may fail silently, so check later which peer is the leader.
    pub fn transfer_leader(&mut self, target: PeerId) {
        let message = Message { from: target, ..message_to(0, MessageType::MsgTransferLeader) };
        self.raft.handle_transfer_leader(message);
    }

    /// Requests a read index: a linearizable read is safe once that index is applied. The index is returned
    /// with `context` in a later `Ready`, unless the request is lost.
    ///
    /// Each read of a peer should have a unique `context`, because responses with the same context cannot be
    /// told apart. Repeating a pending request restarts it, and produces one response.
    ///
    /// Only a core with [`Config::EXTENSIONS`] has to respond.
    pub fn read_index(&mut self, context: impl Into<Bytes>) {
        self.raft.read_index(context.into());
    }

    /// Returns the age of the leader's lease: the number of ticks since it sent the latest heartbeats that a
    /// quorum has acknowledged. The age is 0 if there has been no tick since.
    ///
    /// Returns `None` unless this peer is a leader with [`ReadMode::Lease`](crate::ReadMode::Lease) and has a
    /// lease. It has none before it commits an entry of its own term, during a membership change or a leader
    /// transfer, and for the rest of the term after it sends `MsgTimeoutNow`. A caller that has shared the
    /// lease with other threads must then revoke it, before it sends the messages of the next `Ready`.
    ///
    /// Number the ticks, and let `t` be the latest. An age of `n` means that the heartbeats were sent between
    /// ticks `t - n` and `t - n + 1`. After they were sent, no other peer is elected for `election_ticks - 1`
    /// ticks of the fastest clock. [`Config::lease_ticks`](crate::Config::lease_ticks) subtracts a tenth from
    /// that as a margin. If ticks can be late, for example because the process was paused, the caller must
    /// record the time of each tick and measure the lease with its own clock.
    pub fn lease_age(&self) -> Option<Ticks> {
        self.raft.lease_age()
    }

    /// Reports whether the snapshot for `peer` was delivered.
    pub fn report_snapshot(&mut self, peer: PeerId, status: SnapshotStatus) {
        self.raft.on_snapshot_status(peer, status == SnapshotStatus::Failure);
    }

    /// Reports that the last message to `peer` could not be sent. This is only a hint, which lets a leader
    /// resend sooner.
    pub fn report_unreachable(&mut self, peer: PeerId) {
        self.raft.on_unreachable(peer);
    }

    /// Returns whether [`RawNode::ready`] would return any work.
    pub fn has_ready(&self) -> bool {
        let log = &self.raft.log;
        self.raft.has_output()
            || self.raft.soft_state() != self.soft_state
            || self.raft.hard_state() != self.hard_state
            || log.unstable_snapshot().is_some()
            || !log.unstable_entries().is_empty()
            || log.has_next_committed()
    }

    /// Returns the work that has accumulated since the last `Ready`, which may be none. Messages, committed
    /// entries and read states are each returned only once. The caller must finish this `Ready` and pass it
    /// to [`RawNode::advance`] before it takes the next one.
    pub fn ready(&mut self) -> Ready {
        let (soft, hard) = (self.raft.soft_state(), self.raft.hard_state());
        let old_soft = std::mem::replace(&mut self.soft_state, soft);
        let old_hard = std::mem::replace(&mut self.hard_state, hard);
        let snapshot = self.raft.log.unstable_snapshot().cloned();
        let entries = self.raft.log.unstable_entries().to_vec();
        let must_sync = (hard.term, hard.vote) != (old_hard.term, old_hard.vote)
            || snapshot.is_some()
            || !entries.is_empty();
        Ready {
            soft_state: (soft != old_soft).then_some(soft),
            hard_state: (hard != old_hard).then_some(hard),
            snapshot,
            entries,
            must_sync,
            messages: self.raft.take_messages(),
            committed_entries: self.raft.next_committed_entries(),
            read_states: self.raft.take_read_states(),
        }
    }

    /// Reports that the writes of `ready` are durable and its messages are sent. Work that has arisen since
    /// `ready` was taken remains for the next `Ready`.
    pub fn advance(&mut self, ready: Ready) {
        if let Some(snapshot) = &ready.snapshot {
            self.raft.log.stable_snapshot_to(position(snapshot).index);
        }
        if let Some(last) = ready.entries.last() {
            self.raft.log.stable_to(LogId { term: last.term, index: last.index });
        }
    }

    /// Reports that the state machine has applied everything up to `index`. An index at or below the applied
    /// index changes nothing.
    pub fn advance_apply(&mut self, index: Index) {
        self.raft.log.applied_to(index);
    }

    /// Returns this peer's id.
    pub fn id(&self) -> PeerId {
        self.raft.id()
    }

    /// Returns the current term.
    pub fn term(&self) -> Term {
        self.raft.term
    }

    /// Returns this peer's role.
    pub fn role(&self) -> Role {
        self.raft.role()
    }

    /// Returns whether this peer is the leader.
    pub fn is_leader(&self) -> bool {
        self.role() == Role::Leader
    }

    /// Returns the leader of the current term, or [`NONE`](crate::NONE) if it is not known.
    pub fn leader_id(&self) -> PeerId {
        self.raft.leader_id()
    }

    /// Returns the target of the leader transfer in progress, or [`NONE`](crate::NONE).
    pub fn transferee(&self) -> PeerId {
        self.raft.transferee()
    }

    /// Returns the highest index known to be committed.
    pub fn commit_index(&self) -> Index {
        self.raft.log.committed
    }

    /// Returns the highest index that the caller has reported as applied.
    pub fn applied_index(&self) -> Index {
        self.raft.log.applied
    }

    /// Returns the first index of the log. Earlier entries have been compacted.
    pub fn first_index(&self) -> Index {
        self.raft.log.first_index()
    }

    /// Returns the last index of the log, including entries that are not persisted yet.
    pub fn last_index(&self) -> Index {
        self.raft.log.last_index()
    }

    /// Returns the data size of the entries that were returned for applying but are not yet reported as
    /// applied. See `Config::max_unapplied_bytes`.
    pub fn unapplied_bytes(&self) -> u64 {
        self.raft.log.unapplied_bytes()
    }

    /// Returns a summary of this peer's state. This may read the last entry's term from disk, so prefer the
    /// individual getters if you need only one value.
    pub fn status(&self) -> Status {
        self.raft.status()
    }

    /// Returns the replication progress of `peer`, or `None` if this peer is not the leader or `peer` is not
    /// a member.
    pub fn progress(&self, peer: PeerId) -> Option<ProgressStatus> {
        self.raft.progress(peer)
    }

    /// Returns the term of the entry at `index`, persisted or not, or `None` if the log does not have it.
    pub fn log_term(&self, index: Index) -> Option<Term> {
        self.raft.log.term(index).ok()
    }

    /// Returns the membership as of the last applied change or accepted snapshot. The ids are sorted.
    pub fn conf_state(&self) -> ConfState {
        self.raft.conf_state()
    }

    /// Returns the underlying storage.
    pub fn storage(&self) -> &S {
        self.raft.log.storage()
    }

    /// Returns the underlying storage, so that the caller can write to it.
    pub fn storage_mut(&mut self) -> &mut S {
        self.raft.log.storage_mut()
    }
}
