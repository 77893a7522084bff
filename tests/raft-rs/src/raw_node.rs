//! The interface of the parts from 2ac on, and of the store.

use bytes::Bytes;
use course::{
    Config, Error, Index, LogId, NONE, PeerId, ProgressStatus, ReadState, Ready, Result, Role,
    SnapshotStatus, Status, Storage, Term, Ticks,
};
use proto::eraftpb::{ConfChange, ConfState, Message, MessageType};
use raft_rs as rs;

use crate::convert::*;
use crate::peer::Peer;

/// The course's `RawNode`, which calls the `RawNode` of raft-rs.
#[derive(Clone, Debug, Hash)]
pub struct RawNode<S: Storage> {
    peer: Peer<S>,
}

impl<S: Storage> RawNode<S> {
    pub fn new(config: &Config, storage: S) -> Result<RawNode<S>> {
        Ok(RawNode { peer: Peer::new(config, storage)? })
    }

    /// Returns whether a snapshot has been returned in a `Ready`, but not yet reported as applied.
    ///
    /// Adaptation: raft-rs panics if it campaigns during that time, so inputs that start a campaign are dropped.
    fn is_installing(&self) -> bool {
        self.applied_index() + 1 < self.first_index()
    }

    pub fn tick(&mut self) {
        if !self.is_installing() {
            self.peer.call(|node| node.tick());
        }
    }

    pub fn campaign(&mut self) -> Result<()> {
        if self.is_installing() {
            return Ok(());
        }
        self.peer.call(|node| node.campaign()).map_err(error_from_rs)
    }

    pub fn propose(&mut self, data: impl Into<Bytes>) -> Result<()> {
        self.peer.call(|node| node.propose(Vec::new(), data.into().into())).map_err(error_from_rs)
    }

    /// Adaptation: raft-rs turns a second change into an empty entry and returns `Ok`. Like TiKV, this
    /// method checks for a pending change first.
    pub fn propose_conf_change(&mut self, change: &ConfChange) -> Result<()> {
        if self.is_leader() && self.peer.node.raft.has_pending_conf() {
            return Err(Error::ConfChangePending(self.peer.node.raft.pending_conf_index));
        }
        self.peer
            .call(|node| node.propose_conf_change(Vec::new(), change_to_rs(change)))
            .map_err(error_from_rs)
    }

    /// Adaptation: raft-rs does not know the index, so the caller skips a change that a snapshot covers, as TiKV
    /// does. The interface has no place for the error of raft-rs, which refuses to remove the last voter.
    pub fn apply_conf_change(&mut self, index: Index, change: &ConfChange) -> ConfState {
        if index >= self.first_index() && index > self.applied_index() {
            let _ = self.peer.call(|node| node.apply_conf_change(&change_to_rs(change)));
        }
        self.conf_state()
    }

    pub fn step(&mut self, message: Message) -> Result<()> {
        if message.msg_type() == MessageType::MsgTimeoutNow && self.is_installing() {
            return Ok(());
        }
        let message = message_to_rs(message)?;
        self.peer.call(|node| node.step(message)).map_err(error_from_rs)
    }

    pub fn transfer_leader(&mut self, target: PeerId) {
        self.peer.call(|node| node.transfer_leader(target));
    }

    pub fn read_index(&mut self, context: impl Into<Bytes>) {
        self.peer.call(|node| node.read_index(context.into().into()));
    }

    /// Returns `None`, because raft-rs keeps no lease.
    pub fn lease_age(&self) -> Option<Ticks> {
        None
    }

    pub fn report_snapshot(&mut self, peer: PeerId, status: SnapshotStatus) {
        let status = match status {
            SnapshotStatus::Finish => rs::SnapshotStatus::Finish,
            SnapshotStatus::Failure => rs::SnapshotStatus::Failure,
        };
        self.peer.call(|node| node.report_snapshot(peer, status));
    }

    pub fn report_unreachable(&mut self, peer: PeerId) {
        self.peer.call(|node| node.report_unreachable(peer));
    }

    pub fn has_ready(&self) -> bool {
        self.peer.node.has_ready()
    }

    pub fn ready(&mut self) -> Ready {
        let Peer { node, ready_number, returned, .. } = &mut self.peer;
        let mut rs_ready = node.ready();
        let messages = rs_ready.take_messages().into_iter().chain(rs_ready.take_persisted_messages());
        let read = |read: rs::ReadState| ReadState { index: read.index, context: read.request_ctx.into() };
        let ready = Ready {
            soft_state: rs_ready.ss().map(soft_state_from_rs),
            hard_state: rs_ready.hs().map(hard_state_from_rs),
            snapshot: (!rs_ready.snapshot().is_empty())
                .then(|| snapshot_from_rs(rs_ready.snapshot().clone())),
            entries: entries_from_rs(rs_ready.take_entries()),
            must_sync: rs_ready.must_sync(),
            messages: messages.map(message_from_rs).collect(),
            committed_entries: entries_from_rs(rs_ready.take_committed_entries()),
            read_states: rs_ready.take_read_states().into_iter().map(read).collect(),
        };
        let metadata = ready.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref());
        let snapshot = metadata.map(|metadata| LogId { term: metadata.term, index: metadata.index });
        let last = ready.committed_entries.last().map(|last| last.index).or(snapshot.map(|id| id.index));
        returned.soft_state = ready.soft_state.unwrap_or(returned.soft_state);
        returned.hard_state = ready.hard_state.unwrap_or(returned.hard_state);
        returned.index = last.unwrap_or(returned.index);
        *ready_number = rs_ready.number();
        node.mut_store().start_writing(snapshot, &ready.entries);
        node.advance_append_async(rs_ready);
        ready
    }

    pub fn advance(&mut self, _: Ready) {
        let store = self.peer.node.mut_store();
        (store.snapshot, store.entries) = (None, Vec::new());
        self.peer.node.on_persist_ready(self.peer.ready_number);
    }

    pub fn advance_apply(&mut self, index: Index) {
        self.peer.applied_to(index);
    }

    pub fn id(&self) -> PeerId {
        self.peer.node.raft.id
    }

    pub fn term(&self) -> Term {
        self.peer.node.raft.term
    }

    pub fn role(&self) -> Role {
        role_from_rs(self.peer.node.raft.state)
    }

    pub fn is_leader(&self) -> bool {
        self.role() == Role::Leader
    }

    pub fn leader_id(&self) -> PeerId {
        self.peer.node.raft.leader_id
    }

    pub fn transferee(&self) -> PeerId {
        self.peer.node.raft.lead_transferee.unwrap_or(NONE)
    }

    pub fn commit_index(&self) -> Index {
        self.peer.node.raft.raft_log.committed
    }

    pub fn applied_index(&self) -> Index {
        self.peer.node.raft.raft_log.applied
    }

    pub fn first_index(&self) -> Index {
        self.peer.node.raft.raft_log.first_index()
    }

    pub fn last_index(&self) -> Index {
        self.peer.node.raft.raft_log.last_index()
    }

    /// Returns 0, because raft-rs does not count these bytes.
    pub fn unapplied_bytes(&self) -> u64 {
        0
    }

    pub fn status(&self) -> Status {
        self.peer.status()
    }

    pub fn progress(&self, peer: PeerId) -> Option<ProgressStatus> {
        self.peer.progress(peer)
    }

    pub fn log_term(&self, index: Index) -> Option<Term> {
        self.peer.term(index).ok()
    }

    pub fn conf_state(&self) -> ConfState {
        self.peer.conf_state()
    }

    pub fn storage(&self) -> &S {
        self.peer.storage()
    }

    pub fn storage_mut(&mut self) -> &mut S {
        self.peer.storage_mut()
    }
}
