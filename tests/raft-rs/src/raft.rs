//! The interface of parts 2aa and 2ab, which have no `Ready`.

use course::{Config, PeerId, ProgressStatus, Result, SoftState, Status, Storage};
use proto::eraftpb::{Entry, HardState, Message};

use crate::convert::*;
use crate::peer::Peer;

/// The course's `Raft`, which calls the `Raft` of raft-rs.
#[derive(Clone, Debug, Hash)]
pub struct Raft<S: Storage> {
    /// The whole peer, of which the tests use only the log.
    pub log: Peer<S>,
}

impl<S: Storage> Raft<S> {
    pub fn new(config: &Config, storage: S) -> Result<Raft<S>> {
        Ok(Raft { log: Peer::new(config, storage)? })
    }

    pub fn tick(&mut self) {
        self.log.call(|node| node.tick());
        self.log.start_writing();
    }

    pub fn step(&mut self, message: Message) -> Result<()> {
        let message = message_to_rs(message)?;
        let result = self.log.call(|node| node.raft.step(message));
        self.log.start_writing();
        result.map_err(error_from_rs)
    }

    pub fn take_messages(&mut self) -> Vec<Message> {
        self.log.node.raft.msgs.drain(..).map(message_from_rs).collect()
    }

    pub fn next_committed_entries(&mut self) -> Vec<Entry> {
        let Peer { node, config, returned, .. } = &mut self.log;
        let entries = node.raft.raft_log.next_entries_since(returned.index, Some(config.max_ready_bytes));
        let entries = entries_from_rs(entries.unwrap_or_default());
        returned.index = entries.last().map_or(returned.index, |last| last.index);
        entries
    }

    pub fn hard_state(&self) -> HardState {
        hard_state_from_rs(&self.log.node.raft.hard_state())
    }

    pub fn soft_state(&self) -> SoftState {
        soft_state_from_rs(&self.log.node.raft.soft_state())
    }

    pub fn status(&self) -> Status {
        self.log.status()
    }

    pub fn progress(&self, peer: PeerId) -> Option<ProgressStatus> {
        self.log.progress(peer)
    }
}
