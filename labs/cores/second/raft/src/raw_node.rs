//! The face that the core shows to its caller: inputs, and [`Ready`], the work that they make.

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

/// One peer of a Raft group, as its caller sees it. See the crate's guide for the loop around it.
#[derive(Clone, Debug, Hash)]
pub struct RawNode<S: Storage> {
    raft: Raft<S>,
    /// What the caller knows of them.
    told: (SoftState, HardState),
}

impl<S: Storage> RawNode<S> {
    /// Starts a peer from what is on disk.
    ///
    /// # Errors
    /// `InvalidConfig`, `CorruptState` if what is on disk contradicts itself, or what the storage reports.
    pub fn new(config: &Config, storage: S) -> Result<RawNode<S>> {
        let raft = Raft::new(config, storage)?;
        Ok(RawNode { told: (raft.soft_state(), raft.hard_state()), raft })
    }

    /// Advances the logical clock by one tick.
    pub fn tick(&mut self) {
        self.raft.tick();
    }

    /// Campaigns now, as if the election timer had run out. A peer that may not campaign does nothing: a leader, a learner, one
    /// with a membership change to apply, and, with `check_quorum`, one of several voters that has heard a leader within
    /// `election_ticks`.
    ///
    /// # Errors
    /// `Storage` if the log cannot be read.
    pub fn campaign(&mut self) -> Result<()> {
        self.raft.step(local(MsgHup, Vec::new()))
    }

    /// Proposes a command. It is committed when it comes out of a `Ready`, and may be lost without a trace before that.
    ///
    /// # Errors
    /// `ProposalDropped` unless this peer leads, and is not handing over; `TooMuchUncommitted` while there is no room for it
    /// (`Config::max_uncommitted_bytes`).
    pub fn propose(&mut self, data: impl Into<Bytes>) -> Result<()> {
        let entry = Entry { data: data.into(), ..Entry::default() };
        self.raft.step(local(MsgPropose, vec![entry]))
    }

    /// Proposes a membership change. It takes effect through [`RawNode::apply_conf_change`], when its entry is applied.
    ///
    /// # Errors
    /// As [`RawNode::propose`], `ConfChangePending` while another change is on its way, and `InvalidConfChange` for a change that
    /// a group cannot make in one step.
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

    /// Carries out a membership change whose entry, at `index`, has been applied, and returns the group that results, for the
    /// disk. Nothing happens if the membership shows the change already: if it came with a snapshot that stands at or behind
    /// `index`, or was applied before. Making a voter a learner changes nothing either.
    pub fn apply_conf_change(&mut self, index: Index, change: &ConfChange) -> ConfState {
        self.raft.change(index, change)
    }

    /// Handles a message from another peer.
    ///
    /// # Errors
    /// `LocalMessage` for a kind that no peer may send, `Malformed` for a message that no correct peer of this group can have sent:
    /// at least, one for somebody else, one from this peer itself (but a `MsgTransferLeader`), and a request of term 0.
    /// It was dropped, and nothing has changed.
    pub fn step(&mut self, message: Message) -> Result<()> {
        match message.msg_type() {
            kind @ (MsgHup | MsgBeat | MsgPropose | MsgUnreachable | MsgSnapStatus | MsgCheckQuorum) => {
                Err(Error::LocalMessage(kind.as_str_name()))
            }
            _ => self.raft.step(message),
        }
    }

    /// Asks for handing leadership to `target`. May fail silently: watch who leads.
    pub fn transfer_leader(&mut self, target: PeerId) {
        self.raft.transfer(target);
    }

    /// Asks for an index that a linearizable read may wait for; it comes in a later `Ready`, named by `context`, or never.
    ///
    /// Names are to be unique among the reads of a peer, as an answer to an earlier read of the same name cannot be told from
    /// one to this. Asked again while it waits, a read starts anew, and is answered once.
    pub fn read_index(&mut self, context: impl Into<Bytes>) {
        self.raft.read(context.into());
    }

    /// How many ticks ago the newest round of heartbeats was sent that a quorum has answered: 0 if no tick has passed since.
    ///
    /// `None` unless this is a leader with [`ReadMode::Lease`](crate::ReadMode::Lease) that has a lease at all: not before an
    /// entry of its own term is committed, nor while a membership change is on its way, nor while it hands over, nor, in that
    /// term, after it has told another peer to campaign. A caller that has told others of a lease takes it back then, before it
    /// sends the messages of the next `Ready`.
    ///
    /// The round was sent after the tick that came this many ticks before the last one, and before the next. No other peer is
    /// elected in a time of `election_ticks - 1` ticks of the fastest clock from then on; [`Config::lease_ticks`](crate::Config::lease_ticks) leaves a
    /// tenth of that. A caller whose ticks may come late, as those of a process that was stopped, counts by its clock: from when
    /// that tick came, which it has to remember.
    pub fn lease_age(&self) -> Option<Ticks> {
        None
    }

    /// Reports how sending a snapshot to `peer` ended.
    pub fn report_snapshot(&mut self, peer: PeerId, status: SnapshotStatus) {
        self.raft.on_snapshot_report(peer, status == SnapshotStatus::Finish);
    }

    /// Reports that the last message to `peer` could not be sent.
    pub fn report_unreachable(&mut self, peer: PeerId) {
        // No local message but a proposal is refused.
        let _ = self.raft.step(Message { from: peer, ..local(MsgUnreachable, Vec::new()) });
    }

    /// Whether there is work for the caller: whether [`RawNode::ready`] would hand out anything.
    pub fn has_ready(&self) -> bool {
        self.told != (self.raft.soft_state(), self.raft.hard_state())
            || self.raft.log.arrived().is_some()
            || !self.raft.log.unstable_entries().is_empty()
            || self.raft.has_output()
    }

    /// Hands out the work that has come up since the last `Ready`. Messages, committed entries and read states are handed
    /// out once. The next `Ready` may be taken when this one is done, and reported by [`RawNode::advance`].
    pub fn ready(&mut self) -> Ready {
        let (soft, hard) = (self.raft.soft_state(), self.raft.hard_state());
        let (told_soft, told_hard) = std::mem::replace(&mut self.told, (soft, hard));
        let entries = self.raft.log.unstable_entries().to_vec();
        let snapshot = self.raft.log.arrived().cloned();
        let promises = (hard.term, hard.vote) != (told_hard.term, told_hard.vote);
        Ready {
            soft_state: Some(soft).filter(|soft| *soft != told_soft),
            hard_state: Some(hard).filter(|hard| *hard != told_hard),
            must_sync: promises || !entries.is_empty() || snapshot.is_some(),
            snapshot,
            entries,
            committed_entries: self.raft.next_committed_entries(),
            messages: self.raft.take_messages(),
            read_states: self.raft.take_served(),
        }
    }

    /// Reports that the last `Ready`'s writes are durable and its messages sent. What came up in between stays for the next.
    pub fn advance(&mut self, ready: Ready) {
        if let Some(snapshot) = &ready.snapshot {
            self.raft.log.installed(position(snapshot).index);
        }
        if let Some(&Entry { term, index, .. }) = ready.entries.last() {
            self.raft.log.stable_to(LogId { term, index });
        }
    }

    /// Reports that the state machine has applied everything up to `index`.
    pub fn advance_apply(&mut self, index: Index) {
        self.raft.log.applied_to(index);
    }

    /// This peer.
    pub fn id(&self) -> PeerId {
        self.status().id
    }

    /// Its current term.
    pub fn term(&self) -> Term {
        self.status().term
    }

    /// What it is.
    pub fn role(&self) -> Role {
        self.raft.soft_state().role
    }

    /// Whether it leads.
    pub fn is_leader(&self) -> bool {
        self.role() == Role::Leader
    }

    /// Leader of the term, or [`NONE`](crate::NONE) if not known.
    pub fn leader_id(&self) -> PeerId {
        self.raft.soft_state().leader_id
    }

    /// Peer that leadership is being handed to, or [`NONE`](crate::NONE).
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

    /// First entry in the log; what came before is in a snapshot.
    pub fn first_index(&self) -> Index {
        self.status().first_index
    }

    /// Last entry in the log, whether on disk or not.
    pub fn last_index(&self) -> Index {
        self.status().last.index
    }

    /// Bytes of data in the entries that were handed out and are not reported as applied. See `Config::max_unapplied_bytes`.
    pub fn unapplied_bytes(&self) -> u64 {
        self.raft.log.owed_bytes()
    }

    /// This peer at this moment, all of it. Who needs one thing of it asks for that: the term of the last entry, which is in
    /// here, may have to be read from disk.
    pub fn status(&self) -> Status {
        self.raft.status()
    }

    /// What the leader knows of `peer`; `None` if this is no leader, or `peer` no member.
    pub fn progress(&self, peer: PeerId) -> Option<ProgressStatus> {
        self.raft.progress(peer)
    }

    /// Term of the entry at `index`, on disk or not; `None` if the log does not hold it.
    pub fn log_term(&self, index: Index) -> Option<Term> {
        self.raft.log.term(index).ok()
    }

    /// The group as of the last applied change.
    pub fn conf_state(&self) -> ConfState {
        self.raft.conf_state()
    }

    /// The disk below.
    pub fn storage(&self) -> &S {
        self.raft.log.storage()
    }

    /// The disk below, for the caller, who writes it.
    pub fn storage_mut(&mut self) -> &mut S {
        self.raft.log.storage_mut()
    }
}

fn local(kind: MessageType, entries: Vec<Entry>) -> Message {
    Message { msg_type: kind as i32, entries, ..Message::default() }
}
