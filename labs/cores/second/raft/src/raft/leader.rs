//! The leader: appending, replicating and committing entries (paper §5.3, §5.4.2).

use proto::eraftpb::{Entry, EntryType, Message, MessageType::*};

use super::progress::{Follower, Mode};
use super::{Raft, new_message};
use crate::error::{Error, Result};
use crate::status::Role;
use crate::storage::{Storage, data_bytes, position};
use crate::types::{LogId, NONE, PeerId, Ticks};

impl<S: Storage> Raft<S> {
    /// Becomes the leader after winning an election.
    pub(super) fn become_leader(&mut self) -> Vec<Message> {
        self.become_role(self.term, Role::Leader, self.config.id);
        let last = self.log.last().index;
        self.last_change = last;
        self.followers = self
            .group
            .others(self.config.id)
            .into_iter()
            .map(|peer| (peer, Follower::new(last + 1)))
            .collect();
        self.append(vec![Entry::default()])
    }

    pub(super) fn tick_leader(&mut self) -> Vec<Message> {
        self.clock.heartbeat_elapsed.0 += 1;
        let mut messages = Vec::new();
        if self.clock.heartbeat_elapsed.0 >= self.config.heartbeat_ticks {
            self.clock.heartbeat_elapsed = Ticks(0);
            messages = self.heartbeats();
        }
        if self.clock.election_elapsed.0 >= self.config.election_ticks {
            self.clock.election_elapsed = Ticks(0);
            self.transferee = NONE;
            if self.config.check_quorum {
                messages.extend(self.check_quorum());
            }
        }
        messages
    }

    /// Steps down unless a majority of the voters has responded since the last check.
    pub(super) fn check_quorum(&mut self) -> Vec<Message> {
        let is_alive =
            |peer| peer == self.config.id || self.followers.get(&peer).is_some_and(|follower| follower.alive);
        if self.role == Role::Leader && !self.group.has_majority(is_alive) {
            self.become_role(self.term, Role::Follower, NONE);
        }
        self.followers.values_mut().for_each(|follower| follower.alive = false);
        Vec::new()
    }

    pub(super) fn heartbeats(&mut self) -> Vec<Message> {
        let context = self.context();
        let heartbeat = |(&peer, follower): (&PeerId, &Follower)| Message {
            // The follower's entries after its matched index may differ from the leader's.
            commit: self.log.committed().min(follower.matched),
            context: context.clone(),
            ..new_message(peer, MsgHeartbeat)
        };
        self.followers.iter().map(heartbeat).collect()
    }

    pub(super) fn on_proposal(&mut self, entries: Vec<Entry>) -> Result<Vec<Message>> {
        let accepts = self.role == Role::Leader && self.transferee == NONE && self.group.has(self.config.id);
        if !accepts || entries.is_empty() {
            return Err(Error::ProposalDropped);
        }
        let uncommitted_bytes = self.log.uncommitted_bytes();
        if uncommitted_bytes > 0
            && uncommitted_bytes.saturating_add(data_bytes(&entries)) > self.config.max_uncommitted_bytes
        {
            return Err(Error::TooMuchUncommitted(uncommitted_bytes));
        }
        let is_change = |entry: &Entry| entry.entry_type() == EntryType::EntryConfChange;
        if let Some(at) = entries.iter().position(is_change) {
            if self.last_change > self.log.applied() || entries[at + 1..].iter().any(is_change) {
                return Err(Error::ConfChangePending(self.last_change));
            }
            self.last_change = self.log.last().index + 1 + at as u64;
        }
        Ok(self.append(entries))
    }

    /// Appends `entries` to the leader's log, and returns the messages that replicate them to the followers.
    fn append(&mut self, mut entries: Vec<Entry>) -> Vec<Message> {
        for (entry, index) in entries.iter_mut().zip(self.log.last().index + 1..) {
            (entry.index, entry.term) = (index, self.term);
        }
        self.log.extend(entries);
        self.advance_commit();
        self.broadcast_appends(false)
    }

    /// Raises the commit index to the highest entry that a majority of the voters has stored, if that entry
    /// is of the current term (§5.4.2). Returns whether the commit index rose.
    pub(super) fn advance_commit(&mut self) -> bool {
        let last = self.log.last().index;
        let matched = |peer| match self.followers.get(&peer) {
            Some(follower) => follower.matched,
            None if peer == self.config.id => last,
            None => 0,
        };
        let quorum_index = self.group.quorum_index(matched);
        let advances = quorum_index > self.log.committed()
            && self.log.contains(LogId { term: self.term, index: quorum_index });
        if advances {
            self.log.commit(quorum_index);
        }
        advances
    }

    pub(super) fn broadcast_appends(&mut self, allow_empty: bool) -> Vec<Message> {
        let peers: Vec<PeerId> = self.followers.keys().copied().collect();
        peers.into_iter().flat_map(|peer| self.send_appends(peer, allow_empty)).collect()
    }

    /// Returns the messages that send the follower `to` its missing entries, as far as flow control allows.
    /// If no entries are missing, returns an empty append if the follower lacks the latest commit index or
    /// `allow_empty` is set.
    pub(super) fn send_appends(&mut self, to: PeerId, mut allow_empty: bool) -> Vec<Message> {
        let mut messages = Vec::new();
        let committed = self.log.committed();
        while let Some(follower) =
            self.followers.get_mut(&to).filter(|follower| !follower.is_paused(&self.config))
        {
            let prev_index = follower.next - 1;
            let entries = self.log.entries_from(follower.next, self.config.max_message_bytes);
            let (Ok(log_term), Some(entries)) = (self.log.term(prev_index), entries) else {
                messages.extend(self.send_snapshot(to));
                break;
            };
            let has_new_commit = follower.sent_commit < committed && !self.config.lazy_commit;
            if entries.is_empty() && !has_new_commit && !allow_empty {
                break;
            }
            allow_empty = false;
            follower.sent_commit = committed;
            follower.on_sent(prev_index + entries.len() as u64, data_bytes(&entries));
            let append = new_message(to, MsgAppend);
            messages.push(Message { index: prev_index, log_term, entries, commit: committed, ..append });
        }
        messages
    }

    fn send_snapshot(&mut self, to: PeerId) -> Option<Message> {
        let follower = self.followers.get_mut(&to).filter(|follower| follower.alive)?;
        // If no snapshot is ready yet, the follower's next response triggers a retry.
        let snapshot = self.log.storage().snapshot().ok()?;
        follower.mode = Mode::Snapshot(position(&snapshot).index);
        Some(Message { snapshot: Some(snapshot), ..new_message(to, MsgSnapshot) })
    }

    pub(super) fn on_append_response(&mut self, response: &Message) -> Vec<Message> {
        let Some(follower) = self.followers.get_mut(&response.from) else { return Vec::new() };
        follower.alive = true;
        if response.reject {
            let is_current = follower.on_rejected(response.index, response.reject_hint);
            return if is_current { self.send_appends(response.from, true) } else { Vec::new() };
        }
        follower.on_accepted(response.index.min(self.log.last().index));
        let mut messages = if self.advance_commit() {
            self.broadcast_appends(false)
        } else {
            self.send_appends(response.from, false)
        };
        if self.transferee == response.from {
            messages.extend(self.maybe_send_timeout_now());
        }
        messages
    }

    pub(super) fn on_heartbeat_response(&mut self, response: &Message) -> Vec<Message> {
        let Some(follower) = self.followers.get_mut(&response.from) else { return Vec::new() };
        follower.alive = true;
        follower.allow_one_append(&self.config);
        let is_behind = follower.matched < self.log.last().index;
        let mut messages = self.send_appends(response.from, is_behind);
        messages.extend(self.on_confirmation(response));
        messages
    }

    pub(super) fn on_unreachable(&mut self, peer: PeerId) -> Vec<Message> {
        if let Some(follower) =
            self.followers.get_mut(&peer).filter(|follower| follower.mode == Mode::Replicate)
        {
            follower.become_probe(0);
        }
        Vec::new()
    }

    /// Handles the application's report that a snapshot reached a follower or was lost. The leader resumes
    /// probing that follower's log after its next response.
    pub(crate) fn on_snapshot_report(&mut self, peer: PeerId, arrived: bool) -> Vec<Message> {
        if let Some(follower) = self.followers.get_mut(&peer)
            && let Mode::Snapshot(at) = follower.mode
        {
            follower.become_probe(if arrived { at + 1 } else { 0 });
            follower.mode = Mode::Probe(true);
        }
        Vec::new()
    }
}
