//! The leader's side of replication: proposals, appends (§5.3), the commit rule (§5.4.2) and snapshots (§7).

use proto::eraftpb::{Entry, Message, MessageType};

use super::{Raft, State, malformed};
use crate::error::{Error, Result, StorageError};
use crate::progress::Progress;
use crate::status::Role;
use crate::storage::{Storage, position};
use crate::types::{Index, PeerId, Ticks};

impl<S: Storage> Raft<S> {
    /// Takes over as the leader, and appends the no-op entry that commits the entries of earlier terms (§8).
    pub(super) fn become_leader(&mut self) {
        let next = self.log.last().index + 1;
        let progress = self.members.all().map(|member| (member, Progress::new(next))).collect();
        self.state = State::Leader { progress };
        self.elapsed = Ticks(0);
        self.append_own(vec![Entry::default()]);
    }

    pub(super) fn propose(&mut self, entries: Vec<Entry>) -> Result<()> {
        if self.role() != Role::Leader {
            return Err(Error::ProposalDropped);
        }
        self.append_own(entries);
        Ok(())
    }

    /// Appends `entries` in the current term, and sends them to the followers.
    fn append_own(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            self.log.append(Entry { term: self.term, index: self.log.last().index + 1, ..entry });
        }
        let last = self.log.last().index;
        self.update_progress(self.id(), |own| own.on_accepted(last));
        self.advance_commit();
        self.replicate_to_all();
    }

    /// Sends a heartbeat to each follower, if this peer is the leader.
    pub(super) fn send_heartbeats(&mut self) {
        for peer in self.followers() {
            let commit = self.matched(peer).min(self.log.commit());
            self.send(peer, MessageType::MsgHeartbeat, Message { commit, ..Message::default() });
        }
    }

    /// Sends an append to a follower that may lack entries. This repairs any loss of appends or responses.
    pub(super) fn on_heartbeat_response(&mut self, peer: PeerId) {
        let State::Leader { progress } = &mut self.state else { return };
        let Some(progress) = progress.get_mut(&peer) else { return };
        if progress.matched < self.log.last().index {
            progress.make_room(&self.config);
            if !progress.is_paused(&self.config) {
                self.send_append(peer);
            }
        }
    }

    pub(super) fn on_append_response(&mut self, response: &Message) -> Result<()> {
        let peer = response.from;
        let State::Leader { progress } = &mut self.state else { return Ok(()) };
        let Some(progress) = progress.get_mut(&peer) else { return Ok(()) };
        if response.reject {
            if progress.on_rejected(response.index, response.reject_hint) {
                self.replicate_to(peer);
            }
            return Ok(());
        }
        if response.index > self.log.last().index {
            return Err(malformed(response, "it acknowledges an entry that the leader does not have"));
        }
        progress.on_accepted(response.index);
        if self.advance_commit() {
            self.replicate_to_all();
        } else {
            self.replicate_to(peer);
        }
        Ok(())
    }

    pub(crate) fn on_snapshot_reported(&mut self, peer: PeerId, delivered: bool) {
        self.update_progress(peer, |progress| progress.on_snapshot_reported(delivered));
    }

    /// Commits the last entry that a majority has, if it is from the current term. Returns whether the commit
    /// index has changed.
    fn advance_commit(&mut self) -> bool {
        let mut matched: Vec<Index> = self.members.voters.iter().map(|voter| self.matched(*voter)).collect();
        matched.sort_unstable();
        let index = matched[matched.len() - self.members.quorum()];
        let commits = index > self.log.commit() && self.log.term(index) == Ok(self.term);
        if commits {
            self.log.commit_to(index);
        }
        commits
    }

    fn replicate_to_all(&mut self) {
        for peer in self.followers() {
            self.replicate_to(peer);
        }
    }

    /// Sends appends to `peer` for as long as there is news for it, and flow control allows.
    fn replicate_to(&mut self, peer: PeerId) {
        while let Some(progress) = self.progress_of(peer) {
            let lacks_entries = progress.next <= self.log.last().index;
            let lacks_commit = !self.config.lazy_commit && progress.commit_sent < self.log.commit();
            if !(lacks_entries || lacks_commit) || progress.is_paused(&self.config) || !self.send_append(peer)
            {
                return;
            }
        }
    }

    /// Sends `peer` one append, or a snapshot if its next entry is compacted. Returns whether it sent an
    /// append.
    fn send_append(&mut self, peer: PeerId) -> bool {
        let Some(progress) = self.progress_of(peer) else { return false };
        match self.append_from(progress.next) {
            Ok(append) => {
                self.update_progress(peer, |progress| {
                    progress.on_append_sent(&append.entries, append.commit)
                });
                self.send(peer, MessageType::MsgAppend, append);
                true
            }
            Err(Error::Storage(StorageError::Compacted)) => {
                self.send_snapshot(peer);
                false
            }
            // The log is unreadable for now. The next heartbeat response causes another attempt.
            Err(_) => false,
        }
    }

    /// Builds the body of an append whose entries start at `next`.
    fn append_from(&self, next: Index) -> Result<Message> {
        Ok(Message {
            index: next - 1,
            log_term: self.log.term(next - 1)?,
            entries: self.log.entries(next, self.log.last().index + 1, self.config.max_message_bytes)?,
            commit: self.log.commit(),
            ..Message::default()
        })
    }

    /// Sends `peer` a snapshot. If none is available yet, waits for the peer's next response.
    fn send_snapshot(&mut self, peer: PeerId) {
        let Ok(snapshot) = self.log.storage().snapshot() else {
            return self.update_progress(peer, Progress::wait);
        };
        self.update_progress(peer, |progress| progress.on_snapshot_sent(position(&snapshot).index));
        self.send(peer, MessageType::MsgSnapshot, Message { snapshot: Some(snapshot), ..Message::default() });
    }

    /// Returns the other members if this peer is the leader, and nobody otherwise.
    fn followers(&self) -> Vec<PeerId> {
        let State::Leader { progress } = &self.state else { return Vec::new() };
        progress.keys().copied().filter(|peer| *peer != self.id()).collect()
    }

    fn matched(&self, peer: PeerId) -> Index {
        self.progress_of(peer).map_or(0, |progress| progress.matched)
    }

    pub(super) fn progress_of(&self, peer: PeerId) -> Option<&Progress> {
        let State::Leader { progress } = &self.state else { return None };
        progress.get(&peer)
    }

    /// Applies `update` to the progress of `peer`, if this peer is the leader and `peer` is a member.
    fn update_progress(&mut self, peer: PeerId, update: impl FnOnce(&mut Progress)) {
        if let State::Leader { progress } = &mut self.state
            && let Some(progress) = progress.get_mut(&peer)
        {
            update(progress);
        }
    }
}
