//! Lets tests call `Raft` directly, without `RawNode`. Parts 2aa and 2ab of the course need this, because
//! they are graded before students write `RawNode::ready`.
//!
//! The election tests of part 2aa must also run before students implement the log in part 2ab. This module
//! therefore calls the log's methods only if the peer's status shows that the log has entries.

use bytes::Bytes;
use prost::Message as _;
use proto::eraftpb::{ConfChange, ConfState, Entry, EntryType, HardState, Message, MessageType};
use raft::{
    Config, Index, LogId, PeerId, ProgressStatus, Raft, Ready, SnapshotStatus, SoftState, Status,
    Storage as _, Term,
};

use crate::disk::Disk;

/// A test wrapper that builds `Ready`s for a `Raft`, as `RawNode` would. It lets tests run before students
/// have implemented `RawNode`.
#[derive(Clone, Debug, Hash)]
pub struct Bare {
    raft: Raft<Disk>,
    /// The soft state (role and leader id) that a `Ready` last reported.
    soft_state: SoftState,
    /// The hard state (term, vote and commit index) that a `Ready` last reported.
    hard_state: HardState,
    /// The outgoing messages. They are taken from the core after each call, so that [`Bare::has_ready`] can
    /// see them.
    messages: Vec<Message>,
    /// Index of the last committed entry that a `Ready` has returned.
    returned_commit_index: Index,
}

impl Bare {
    pub(super) fn new(config: &Config, disk: Disk) -> raft::Result<Bare> {
        let installed = disk.view().base.index;
        let raft = Raft::new(config, disk)?;
        let (soft_state, hard_state) = (raft.soft_state(), raft.hard_state());
        let returned_index = config.applied.max(installed);
        Ok(Bare { raft, soft_state, hard_state, messages: Vec::new(), returned_commit_index: returned_index })
    }

    fn collect_messages(&mut self) {
        let mut messages = self.raft.take_messages();
        self.messages.append(&mut messages);
    }

    fn local_message(&self, kind: MessageType) -> Message {
        Message { msg_type: kind as i32, from: self.raft.status().id, ..Message::default() }
    }

    pub(super) fn tick(&mut self) {
        self.raft.tick();
        self.collect_messages();
    }

    pub(super) fn campaign(&mut self) -> raft::Result<()> {
        self.step(self.local_message(MessageType::MsgHup))
    }

    pub(super) fn step(&mut self, message: Message) -> raft::Result<()> {
        let result = self.raft.step(message);
        self.collect_messages();
        result
    }

    pub(super) fn propose(&mut self, data: impl Into<Bytes>) -> raft::Result<()> {
        let entry = Entry { data: data.into(), ..Entry::default() };
        self.step(Message { entries: vec![entry], ..self.local_message(MessageType::MsgPropose) })
    }

    pub(super) fn propose_conf_change(&mut self, change: &ConfChange) -> raft::Result<()> {
        let entry_type = EntryType::EntryConfChange as i32;
        let entry = Entry { entry_type, data: change.encode_to_vec().into(), ..Entry::default() };
        self.step(Message { entries: vec![entry], ..self.local_message(MessageType::MsgPropose) })
    }

    /// Does nothing. No test of a bare peer changes the membership, but a faulty peer can create such an entry.
    pub(super) fn apply_conf_change(&mut self, _: Index, _: &ConfChange) -> ConfState {
        self.conf_state()
    }

    pub(super) fn transfer_leader(&mut self, _: PeerId) {
        unreachable!("leader transfer is tested through RawNode")
    }

    pub(super) fn read_index(&mut self, _: impl Into<Bytes>) {
        unreachable!("reads are tested through RawNode")
    }

    /// Does nothing. No test of a bare peer needs a snapshot, but a faulty peer can send one.
    pub(super) fn report_snapshot(&mut self, _: PeerId, _: SnapshotStatus) {}

    pub(super) fn report_unreachable(&mut self, peer: PeerId) {
        let message = Message { from: peer, ..self.local_message(MessageType::MsgUnreachable) };
        // Local messages other than proposals cannot be rejected.
        let _ = self.step(message);
    }

    pub(super) fn lease_age(&self) -> Option<raft::Ticks> {
        None
    }

    pub(super) fn status(&self) -> Status {
        self.raft.status()
    }

    pub(super) fn progress(&self, peer: PeerId) -> Option<ProgressStatus> {
        self.raft.progress(peer)
    }

    pub(super) fn log_term(&self, index: Index) -> Option<Term> {
        self.raft.log.term(index).ok()
    }

    pub(super) fn conf_state(&self) -> ConfState {
        self.raft.log.storage().view().conf_state.as_ref().clone()
    }

    pub(super) fn storage(&self) -> &Disk {
        self.raft.log.storage()
    }

    pub(super) fn storage_mut(&mut self) -> &mut Disk {
        self.raft.log.storage_mut()
    }

    /// Returns the entries that are not on disk yet. If the log is empty, it calls no method of the log,
    /// because the election tests (part 2aa) run before students have implemented those methods.
    ///
    /// Entries that the log reports as unstable but that are already on disk are skipped. This can happen
    /// when a follower receives entries again. Only part 2ac tests whether they are needlessly rewritten.
    fn unstable_entries(&self, status: &Status) -> &[Entry] {
        if status.last.index == 0 {
            return &[];
        }
        let entries = self.raft.log.unstable_entries();
        let is_on_disk = |entry: &&Entry| self.storage().term(entry.index).ok() == Some(entry.term);
        &entries[entries.iter().take_while(is_on_disk).count()..]
    }

    pub(super) fn unpersisted_entries(&self) -> Vec<Entry> {
        self.raft.log.unstable_entries().to_vec()
    }

    pub(super) fn has_ready(&self) -> bool {
        let status = self.raft.status();
        !self.messages.is_empty()
            || self.raft.soft_state() != self.soft_state
            || self.raft.hard_state() != self.hard_state
            || status.commit > self.returned_commit_index
            || !self.unstable_entries(&status).is_empty()
    }

    pub(super) fn ready(&mut self) -> Ready {
        let status = self.raft.status();
        let (soft_state, hard_state) = (self.raft.soft_state(), self.raft.hard_state());
        let entries = self.unstable_entries(&status).to_vec();
        let vote_changed = (hard_state.term, hard_state.vote) != (self.hard_state.term, self.hard_state.vote);
        let ready = Ready {
            soft_state: (soft_state != self.soft_state).then_some(soft_state),
            hard_state: (hard_state != self.hard_state).then_some(hard_state),
            snapshot: None,
            must_sync: vote_changed || !entries.is_empty(),
            entries,
            committed_entries: self.committed_entries(&status),
            messages: std::mem::take(&mut self.messages),
            read_states: Vec::new(),
        };
        self.soft_state = soft_state;
        self.hard_state = hard_state;
        ready
    }

    fn committed_entries(&mut self, status: &Status) -> Vec<Entry> {
        if status.commit <= self.returned_commit_index {
            return Vec::new();
        }
        let entries = self.raft.next_committed_entries();
        self.returned_commit_index = entries.last().map_or(self.returned_commit_index, |last| last.index);
        entries
    }

    pub(super) fn advance(&mut self, ready: Ready) {
        if let Some(last) = ready.entries.last() {
            self.raft.log.stable_to(LogId { term: last.term, index: last.index });
        }
        self.collect_messages();
    }

    pub(super) fn advance_apply(&mut self, index: Index) {
        self.raft.log.applied_to(index);
    }
}
