//! Sends a leader's log to one follower.
//!
//! Two choices keep the traffic low. Entries join an append that still waits in the outbox, so proposals
//! between two `Ready`s share a message. And a leader that suspects a loss asks with an empty append, so it
//! sends entries again only after the follower has said that it lacks them.

use proto::eraftpb::{Entry, Message, MessageType};

use crate::config::Config;
use crate::log::RaftLog;
use crate::message::addressed;
use crate::progress::{Flow, Progress};
use crate::storage::{Storage, data_bytes, position};
use crate::types::{LogId, PeerId, Term};

/// The parts of a leader that are needed to serve the follower `to`.
pub(crate) struct Feed<'a, S: Storage> {
    pub config: &'a Config,
    pub term: Term,
    pub log: &'a RaftLog<S>,
    pub outbox: &'a mut Vec<Message>,
    pub to: PeerId,
    pub progress: &'a mut Progress,
}

impl<S: Storage> Feed<'_, S> {
    /// Sends as many entries as flow control allows, and the commit index if it is news.
    pub fn pump(&mut self) {
        while self.can_send_entries() {
            if !self.send_entries() {
                return;
            }
        }
        let is_behind = self.progress.told_commit < self.log.commit().min(self.progress.next - 1);
        if is_behind && !self.config.lazy_commit && matches!(self.progress.flow, Flow::Replicate(_)) {
            self.send_append(Vec::new());
        }
    }

    /// Restarts replication after a heartbeat response, in case an append or its response was lost.
    pub fn nudge(&mut self) {
        if self.progress.matched >= self.log.last_index() || self.progress.flow == Flow::Snapshot {
            return;
        }
        if self.progress.flow == Flow::ProbeHeld {
            self.progress.flow = Flow::ProbeDue;
        }
        if self.can_send_entries() {
            self.pump();
        } else if self.needs_snapshot() {
            self.send_snapshot();
        } else {
            self.send_append(Vec::new());
        }
    }

    /// Goes back to where the logs may match, and retries from there. A stale rejection changes nothing.
    pub fn on_rejection(&mut self, rejection: &Message) {
        if !self.progress.is_current_rejection(rejection.index, rejection.reject_hint) {
            return;
        }
        let mut shared = rejection.reject_hint.min(rejection.index - 1);
        if rejection.log_term > 0 {
            shared = self.log.last_within(LogId { term: rejection.log_term, index: shared });
        }
        self.progress.next = shared.max(self.progress.matched) + 1;
        self.progress.flow = Flow::ProbeDue;
        self.pump();
    }

    fn can_send_entries(&self) -> bool {
        self.progress.next <= self.log.last_index() && !self.progress.is_paused(self.config)
    }

    fn needs_snapshot(&self) -> bool {
        self.progress.next < self.log.first_index()
    }

    /// Sends the next entries, or a snapshot in their place. Returns whether entries were sent.
    fn send_entries(&mut self) -> bool {
        if self.needs_snapshot() {
            self.send_snapshot();
            return false;
        }
        match self.log.entries(self.progress.next, self.log.last_index(), self.config.max_message_bytes) {
            Ok(entries) => self.send_append(entries),
            Err(error) => {
                log::debug!("peer {} cannot read entries for {}: {error}", self.config.id, self.to);
                false
            }
        }
    }

    /// Sends `entries`, which start at `next`. Returns false if the entry before them is compacted.
    fn send_append(&mut self, entries: Vec<Entry>) -> bool {
        let index = self.progress.next - 1;
        let Ok(log_term) = self.log.term(index) else { return false };
        let (last, commit) = (index + entries.len() as u64, self.log.commit());
        self.progress.told_commit = commit.min(last);
        if let Flow::Replicate(window) = &mut self.progress.flow {
            self.progress.next = last + 1;
            let bytes = data_bytes(&entries);
            let queued = self.outbox.iter_mut().rfind(|queued| queued.to == self.to).filter(|queued| {
                queued.msg_type() == MessageType::MsgAppend
                    && queued.term == self.term
                    && !queued.entries.is_empty()
                    && queued.index + queued.entries.len() as u64 == index
            });
            if let Some(queued) = queued
                && window.try_extend(index, last, bytes, self.config.max_message_bytes)
            {
                queued.entries.extend(entries);
                queued.commit = commit;
                return true;
            }
            if !entries.is_empty() {
                window.push(last, bytes);
            }
        } else {
            self.progress.flow = Flow::ProbeSent;
        }
        self.send(Message { index, log_term, entries, commit, ..addressed(MessageType::MsgAppend, self.to) });
        true
    }

    fn send_snapshot(&mut self) {
        match self.log.snapshot() {
            Ok(snapshot) if position(&snapshot).index >= self.progress.next => {
                self.progress.next = position(&snapshot).index + 1;
                self.progress.flow = Flow::Snapshot;
                self.send(Message {
                    snapshot: Some(snapshot),
                    ..addressed(MessageType::MsgSnapshot, self.to)
                });
            }
            // There is no useful snapshot yet. The follower's next response causes another attempt.
            _ => self.progress.flow = Flow::ProbeHeld,
        }
    }

    fn send(&mut self, message: Message) {
        self.outbox.push(Message { from: self.config.id, term: self.term, ..message });
    }
}
