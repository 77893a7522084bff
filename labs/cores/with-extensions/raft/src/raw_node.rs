//! [`RawNode`], the public interface of the Raft core. It accepts inputs, and returns the resulting work as a
//! [`Ready`].

use bytes::Bytes;
use proto::eraftpb::{ConfChange, ConfState, Entry, HardState, Message, MessageType};

use crate::config::Config;
use crate::error::{Error, Result};
use crate::message::{Class, classify, malformed};
use crate::raft::Raft;
use crate::ready::{Ready, SnapshotStatus, SoftState};
use crate::status::{ProgressStatus, Role, Status};
use crate::storage::Storage;
use crate::types::{Index, NONE, PeerId, Term, Ticks};

/// One peer of a Raft group, as the application uses it. The crate documentation shows the loop that drives
/// it.
#[derive(Clone, Debug, Hash)]
pub struct RawNode<S: Storage> {
    raft: Raft<S>,
    /// The hard state as of the last `Ready`.
    reported_hard: HardState,
    /// The soft state as of the last `Ready`.
    reported_soft: SoftState,
}

impl<S: Storage> RawNode<S> {
    /// Creates a peer from the persisted state in `storage`.
    ///
    /// # Errors
    /// `InvalidConfig`, `CorruptState` if the persisted state is inconsistent, or an error from the storage.
    pub fn new(config: &Config, storage: S) -> Result<RawNode<S>> {
        let raft = Raft::new(config, storage)?;
        Ok(RawNode { reported_hard: raft.hard_state(), reported_soft: raft.soft_state(), raft })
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
        self.raft.campaign();
        Ok(())
    }

    /// Proposes a command. The command is committed once a `Ready` returns it in `committed_entries`. Until
    /// then it may be lost without notice.
    ///
    /// # Errors
    /// `ProposalDropped` if this peer is not the leader, or is transferring its leadership.
    /// `TooMuchUncommitted` if the command would exceed `Config::max_uncommitted_bytes`.
    pub fn propose(&mut self, data: impl Into<Bytes>) -> Result<()> {
        self.raft.propose(vec![Entry { data: data.into(), ..Entry::default() }])
    }

    /// Proposes a membership change. It takes effect through [`RawNode::apply_conf_change`], when its entry
    /// is applied.
    ///
    /// # Errors
    /// The errors of [`RawNode::propose`], `ConfChangePending` while another change is pending, and
    /// `InvalidConfChange` for a change that cannot be made in one step.
    pub fn propose_conf_change(&mut self, change: &ConfChange) -> Result<()> {
        todo!("2ac: raft::raw_node::RawNode::propose_conf_change")
    }

    /// Applies the membership change in the entry at `index`, and returns the resulting membership for the
    /// caller to persist. Changes nothing if that entry was already applied or is covered by a snapshot, or
    /// if the change would turn a voter into a learner.
    pub fn apply_conf_change(&mut self, index: Index, change: &ConfChange) -> ConfState {
        todo!("2ac: raft::raw_node::RawNode::apply_conf_change")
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
        if classify(&message)? == Class::Local {
            return Err(Error::LocalMessage(message.msg_type().as_str_name()));
        }
        if message.to != self.id() {
            return Err(malformed(&message, "it is addressed to another peer"));
        }
        let is_own = message.from == self.id() && message.msg_type() != MessageType::MsgTransferLeader;
        if is_own || message.from == NONE {
            return Err(malformed(&message, "its sender is not another peer"));
        }
        self.raft.step(message)
    }

    /// Requests a leader transfer to `target`. It may fail silently, so check later which peer is the leader.
    pub fn transfer_leader(&mut self, target: PeerId) {
        todo!("2ac: raft::raw_node::RawNode::transfer_leader")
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
        // The hint is not needed: the next heartbeat response of `peer` uncovers any loss.
        log::trace!("peer {} cannot reach peer {peer}", self.id());
    }

    /// Returns whether [`RawNode::ready`] would return any work.
    pub fn has_ready(&self) -> bool {
        self.raft.hard_state() != self.reported_hard
            || self.raft.soft_state() != self.reported_soft
            || self.raft.log.has_writes()
            || self.raft.has_output()
    }

    /// Returns the work that has accumulated since the last `Ready`, which may be none. Messages, committed
    /// entries and read states are each returned only once. The caller must finish this `Ready` and pass it
    /// to [`RawNode::advance`] before it takes the next one.
    pub fn ready(&mut self) -> Ready {
        let (hard, soft) = (self.raft.hard_state(), self.raft.soft_state());
        let old_hard = std::mem::replace(&mut self.reported_hard, hard);
        let old_soft = std::mem::replace(&mut self.reported_soft, soft);
        let (snapshot, entries) = self.raft.log.take_writes();
        let has_promised = (hard.term, hard.vote) != (old_hard.term, old_hard.vote);
        Ready {
            soft_state: (soft != old_soft).then_some(soft),
            hard_state: (hard != old_hard).then_some(hard),
            must_sync: has_promised || snapshot.is_some() || !entries.is_empty(),
            snapshot,
            entries,
            messages: self.raft.take_messages(),
            committed_entries: self.raft.next_committed_entries(),
            read_states: self.raft.take_reads(),
        }
    }

    /// Reports that the writes of `ready` are durable and its messages are sent. Work that has arisen since
    /// `ready` was taken remains for the next `Ready`.
    pub fn advance(&mut self, ready: Ready) {
        // The log remembers what it has offered, so the caller may have emptied the fields of `ready`.
        drop(ready);
        self.raft.log.finish_writes();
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
        self.raft.hard_state().term
    }

    /// Returns this peer's role.
    pub fn role(&self) -> Role {
        self.raft.soft_state().role
    }

    /// Returns whether this peer is the leader.
    pub fn is_leader(&self) -> bool {
        self.raft.is_leader()
    }

    /// Returns the leader of the current term, or [`NONE`](crate::NONE) if it is not known.
    pub fn leader_id(&self) -> PeerId {
        self.raft.soft_state().leader_id
    }

    /// Returns the target of the leader transfer in progress, or [`NONE`](crate::NONE).
    pub fn transferee(&self) -> PeerId {
        // There are no leader transfers before part 3A.
        NONE
    }

    /// Returns the highest index known to be committed.
    pub fn commit_index(&self) -> Index {
        self.raft.log.commit()
    }

    /// Returns the highest index that the caller has reported as applied.
    pub fn applied_index(&self) -> Index {
        self.raft.log.applied()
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
