//! The follower's side of replication: appends (§5.3), heartbeats and snapshots (§7).
//!
//! Each handler makes its checks and reads before it changes anything, so an error leaves the peer as it was.

use proto::eraftpb::{Message, MessageType};

use super::{Raft, malformed};
use crate::error::Result;
use crate::log::id_of;
use crate::members::Members;
use crate::status::Role;
use crate::storage::{Storage, position};
use crate::types::{Index, LogId, PeerId, Ticks};

impl<S: Storage> Raft<S> {
    /// Handles an append, a heartbeat or a snapshot of the current term or a higher one.
    pub(super) fn on_leader_message(&mut self, message: Message) -> Result<()> {
        if self.role() == Role::Leader && message.term == self.term {
            // A term cannot have a second leader.
            return Ok(());
        }
        match message.msg_type() {
            MessageType::MsgAppend => self.on_append(message),
            MessageType::MsgSnapshot => self.on_snapshot(message),
            _ => self.on_heartbeat(message),
        }
    }

    /// Follows the sender of `message`, and restarts the election timer.
    fn follow(&mut self, message: &Message) {
        self.become_follower(message.term, message.from);
        self.elapsed = Ticks(0);
    }

    fn on_heartbeat(&mut self, heartbeat: Message) -> Result<()> {
        if heartbeat.commit > self.log.last().index {
            return Err(malformed(&heartbeat, "it commits an entry that this peer does not have"));
        }
        self.follow(&heartbeat);
        self.log.commit_to(heartbeat.commit);
        let response = Message { context: heartbeat.context, ..Message::default() };
        self.send(heartbeat.from, MessageType::MsgHeartbeatResponse, response);
        Ok(())
    }

    fn on_append(&mut self, append: Message) -> Result<()> {
        if !is_log_excerpt(&append) {
            return Err(malformed(&append, "its indexes and terms cannot be part of the sender's log"));
        }
        if !self.log.matches(LogId { term: append.log_term, index: append.index })? {
            self.follow(&append);
            self.reject_append(&append);
            return Ok(());
        }
        // Skip the entries that the log already has, so that a delayed append cannot shorten it.
        let mut known = 0;
        while known < append.entries.len() && self.log.matches(id_of(&append.entries[known]))? {
            known += 1;
        }
        if append.entries.get(known).is_some_and(|entry| entry.index <= self.log.commit()) {
            return Err(malformed(&append, "it conflicts with a committed entry"));
        }
        self.follow(&append);
        let end = append.index + append.entries.len() as u64;
        for entry in append.entries.into_iter().skip(known) {
            self.log.append(entry);
        }
        self.log.commit_to(append.commit.min(end));
        self.acknowledge(append.from, end);
        Ok(())
    }

    /// Rejects an append whose preceding entry this log lacks. As in the paper, the leader is to go back by
    /// one entry.
    fn reject_append(&mut self, append: &Message) {
        let reject_hint = append.index.saturating_sub(1);
        let log_term = self.log.term(reject_hint).unwrap_or(0);
        let rejection =
            Message { reject: true, index: append.index, reject_hint, log_term, ..Message::default() };
        self.send(append.from, MessageType::MsgAppendResponse, rejection);
    }

    fn on_snapshot(&mut self, mut message: Message) -> Result<()> {
        let snapshot = message.snapshot.take().unwrap_or_default();
        let last = position(&snapshot);
        let Some(metadata) = snapshot.metadata.as_ref().filter(|_| last.term <= message.term) else {
            return Err(malformed(&message, "its snapshot is missing, or is from a later term"));
        };
        let members = Members::new(&metadata.conf_state.clone().unwrap_or_default());
        if last.index > self.log.commit() && members.all().any(|member| member == self.id()) {
            if self.log.matches(last)? {
                // Keep the later entries: this peer may have acknowledged them.
                self.log.commit_to(last.index);
            } else {
                self.log.restore(snapshot);
                self.members = members;
            }
        }
        self.follow(&message);
        self.acknowledge(message.from, self.log.commit());
        Ok(())
    }

    /// Tells the leader that this log matches its own up to `index`.
    fn acknowledge(&mut self, leader: PeerId, index: Index) {
        self.send(leader, MessageType::MsgAppendResponse, Message { index, ..Message::default() });
    }
}

/// Returns whether the indexes in `append` are consecutive, and its terms neither decrease nor exceed the
/// sender's.
fn is_log_excerpt(append: &Message) -> bool {
    let mut previous = LogId { term: append.log_term, index: append.index };
    for entry in &append.entries {
        if previous.index.checked_add(1) != Some(entry.index) || entry.term < previous.term {
            return false;
        }
        previous = id_of(entry);
    }
    previous.term <= append.term
}
