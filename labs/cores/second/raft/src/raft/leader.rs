//! The leader: appending, replicating and committing entries (paper §5.3, §5.4.2).

use proto::eraftpb::{Entry, EntryType, Message, MessageType::*};

use super::follower::{Follower, Mode};
use super::{Raft, letter};
use crate::error::{Error, Result};
use crate::status::Role;
use crate::storage::{Storage, data_bytes, position};
use crate::types::{LogId, NONE, PeerId, Ticks};

impl<S: Storage> Raft<S> {
    /// Becomes the leader after winning an election.
    pub(super) fn lead(&mut self) -> Vec<Message> {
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
        self.clock.beat.0 += 1;
        let mut mail = Vec::new();
        if self.clock.beat.0 >= self.config.heartbeat_ticks {
            self.clock.beat = Ticks(0);
            mail = self.heartbeats();
        }
        if self.clock.quiet.0 >= self.config.election_ticks {
            self.clock.quiet = Ticks(0);
            self.heir = NONE;
            if self.config.check_quorum {
                mail.extend(self.count_listeners());
            }
        }
        mail
    }

    /// Steps down unless a majority of the voters has responded since the last check.
    pub(super) fn count_listeners(&mut self) -> Vec<Message> {
        let is_alive =
            |peer| peer == self.config.id || self.followers.get(&peer).is_some_and(|follower| follower.alive);
        if self.role == Role::Leader && !self.group.most(is_alive) {
            self.become_role(self.term, Role::Follower, NONE);
        }
        self.followers.values_mut().for_each(|follower| follower.alive = false);
        Vec::new()
    }

    pub(super) fn heartbeats(&mut self) -> Vec<Message> {
        let context = self.context();
        let heartbeat = |(&peer, follower): (&PeerId, &Follower)| Message {
            // The follower's entries after its matched index may differ from the leader's.
            commit: self.log.committed().min(follower.held),
            context: context.clone(),
            ..letter(peer, MsgHeartbeat)
        };
        self.followers.iter().map(heartbeat).collect()
    }

    pub(super) fn on_proposal(&mut self, entries: Vec<Entry>) -> Result<Vec<Message>> {
        let accepts = self.role == Role::Leader && self.heir == NONE && self.group.has(self.config.id);
        if !accepts || entries.is_empty() {
            return Err(Error::ProposalDropped);
        }
        let open = self.log.uncommitted_bytes();
        if open > 0 && open.saturating_add(data_bytes(&entries)) > self.config.max_uncommitted_bytes {
            return Err(Error::TooMuchUncommitted(open));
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
        self.log.put(entries);
        self.count_copies();
        self.feed_all(false)
    }

    /// Raises the commit index to the highest entry that a majority of the voters has stored, if that entry
    /// is of the current term (§5.4.2). Returns whether the commit index rose.
    pub(super) fn count_copies(&mut self) -> bool {
        let last = self.log.last().index;
        let held = |peer| match self.followers.get(&peer) {
            Some(follower) => follower.held,
            None if peer == self.config.id => last,
            None => 0,
        };
        let reached = self.group.reached(held);
        let rises =
            reached > self.log.committed() && self.log.holds(LogId { term: self.term, index: reached });
        if rises {
            self.log.commit(reached);
        }
        rises
    }

    pub(super) fn feed_all(&mut self, insist: bool) -> Vec<Message> {
        let peers: Vec<PeerId> = self.followers.keys().copied().collect();
        peers.into_iter().flat_map(|peer| self.feed(peer, insist)).collect()
    }

    /// Returns the messages that send the follower `to` its missing entries, as far as flow control allows.
    /// If no entries are missing, returns an empty append if the follower lacks the latest commit index or
    /// `insist` is set.
    pub(super) fn feed(&mut self, to: PeerId, mut insist: bool) -> Vec<Message> {
        let mut mail = Vec::new();
        let committed = self.log.committed();
        while let Some(follower) =
            self.followers.get_mut(&to).filter(|follower| !follower.must_wait(&self.config))
        {
            let before = follower.next - 1;
            let entries = self.log.from(follower.next, self.config.max_message_bytes);
            let (Ok(log_term), Some(entries)) = (self.log.term(before), entries) else {
                mail.extend(self.send_snapshot(to));
                break;
            };
            let has_news = follower.told < committed && !self.config.lazy_commit;
            if entries.is_empty() && !has_news && !insist {
                break;
            }
            insist = false;
            follower.told = committed;
            follower.sent(before + entries.len() as u64, data_bytes(&entries));
            let append = letter(to, MsgAppend);
            mail.push(Message { index: before, log_term, entries, commit: committed, ..append });
        }
        mail
    }

    fn send_snapshot(&mut self, to: PeerId) -> Option<Message> {
        let follower = self.followers.get_mut(&to).filter(|follower| follower.alive)?;
        // If no snapshot is ready yet, the follower's next response triggers a retry.
        let snapshot = self.log.storage().snapshot().ok()?;
        follower.mode = Mode::Install(position(&snapshot).index);
        Some(Message { snapshot: Some(snapshot), ..letter(to, MsgSnapshot) })
    }

    pub(super) fn on_append_answer(&mut self, answer: &Message) -> Vec<Message> {
        let Some(follower) = self.followers.get_mut(&answer.from) else { return Vec::new() };
        follower.alive = true;
        if answer.reject {
            let is_news = follower.refused(answer.index, answer.reject_hint);
            return if is_news { self.feed(answer.from, true) } else { Vec::new() };
        }
        follower.accepted(answer.index.min(self.log.last().index));
        let mut mail = if self.count_copies() { self.feed_all(false) } else { self.feed(answer.from, false) };
        if self.heir == answer.from {
            mail.extend(self.call_heir());
        }
        mail
    }

    pub(super) fn on_heartbeat_answer(&mut self, answer: &Message) -> Vec<Message> {
        let Some(follower) = self.followers.get_mut(&answer.from) else { return Vec::new() };
        follower.alive = true;
        follower.nudge(&self.config);
        let lacks = follower.held < self.log.last().index;
        let mut mail = self.feed(answer.from, lacks);
        mail.extend(self.on_confirmation(answer));
        mail
    }

    pub(super) fn on_unreachable(&mut self, peer: PeerId) -> Vec<Message> {
        if let Some(follower) = self.followers.get_mut(&peer).filter(|follower| follower.mode == Mode::Stream)
        {
            follower.ask(0);
        }
        Vec::new()
    }

    /// Handles the application's report that a snapshot reached a follower or was lost. The leader resumes
    /// probing that follower's log after its next response.
    pub(crate) fn on_snapshot_report(&mut self, peer: PeerId, arrived: bool) -> Vec<Message> {
        if let Some(follower) = self.followers.get_mut(&peer)
            && let Mode::Install(at) = follower.mode
        {
            follower.ask(if arrived { at + 1 } else { 0 });
            follower.mode = Mode::Ask(true);
        }
        Vec::new()
    }
}
