//! How a peer handles the appends, heartbeats and snapshots of the current leader.

use proto::eraftpb::{Message, MessageType, Snapshot};

use super::Raft;
use crate::members::Members;
use crate::message::{addressed, log_position};
use crate::storage::{Storage, position};
use crate::types::{Index, LogId, PeerId, Ticks};

impl<S: Storage> Raft<S> {
    /// Follows the sender of `message`, which leads the current term, and handles the message.
    pub(super) fn on_leader_message(&mut self, message: Message) {
        let leader = message.from;
        self.become_follower(leader);
        self.election_elapsed = Ticks(0);
        self.loyalty_left = Ticks(self.config.election_ticks);
        match message.msg_type() {
            MessageType::MsgAppend => self.on_append(message),
            MessageType::MsgSnapshot => {
                self.on_snapshot(message.snapshot.unwrap_or_default());
                self.acknowledge(leader, self.log.commit());
            }
            _ => {
                self.log.commit_to(message.commit);
                let response = addressed(MessageType::MsgHeartbeatResponse, leader);
                self.send(Message { context: message.context, ..response });
            }
        }
    }

    fn on_append(&mut self, append: Message) {
        let base = log_position(&append);
        if self.log.agrees_with(base) {
            let end = base.index + append.entries.len() as u64;
            self.log.merge(append.entries);
            self.log.commit_to(append.commit.min(end));
            return self.acknowledge(append.from, end.max(self.log.commit()));
        }
        // The leader has no term above that of the base up to there, so entries of later terms cannot match.
        let hint = self.log.last_within(LogId { index: base.index.min(self.log.last_index()), ..base });
        self.send(Message {
            reject: true,
            index: base.index,
            reject_hint: hint,
            log_term: self.log.term(hint).unwrap_or(0),
            ..addressed(MessageType::MsgAppendResponse, append.from)
        });
    }

    /// Installs `snapshot` only if it is new, lists this peer, and cannot be replaced by entries in the log.
    fn on_snapshot(&mut self, snapshot: Snapshot) {
        let last = position(&snapshot);
        let conf_state = snapshot.metadata.as_ref().and_then(|meta| meta.conf_state.clone());
        let members = Members::new(&conf_state.unwrap_or_default());
        if last.index <= self.log.commit() || !members.contains(self.config.id) {
            return;
        }
        if self.log.agrees_with(last) {
            self.log.commit_to(last.index);
        } else {
            self.members = members;
            self.log.restore(snapshot);
        }
    }

    fn acknowledge(&mut self, leader: PeerId, index: Index) {
        self.send(Message { index, ..addressed(MessageType::MsgAppendResponse, leader) });
    }
}
