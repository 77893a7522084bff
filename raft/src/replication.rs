//! The leader's side of replication: appending and sending entries, handling responses, and heartbeats (paper
//! §5.3, §5.4.2).

use bytes::Bytes;
use proto::eraftpb::{Entry, EntryType, Message, MessageType};

use crate::error::{Error, Result, StorageError};
use crate::progress::Progress;
use crate::quorum;
use crate::raft::{Raft, message_to};
use crate::role::RoleState;
use crate::status::ProgressState;
use crate::storage::{Storage, data_bytes};
use crate::types::{Index, LogId, NONE, PeerId};

impl<S: Storage> Raft<S> {
    /// Appends proposed entries to the log, and schedules them to be sent to all other members
    /// (`send_later`) with the next messages.
    ///
    /// # Errors
    /// Nothing is appended if an error is returned.
    ///
    /// - `ProposalDropped` if this peer is not the leader. From part 3A on, also if it is no longer a member,
    ///   or is transferring its leadership.
    /// - From part 3A on, `ConfChangePending` for a membership change while another one is pending. Proposals
    ///   without a membership change skip that check.
    pub(crate) fn handle_propose(&mut self, entries: Vec<Entry>) -> Result<()> {
        let accepts =
            self.is_leader() && self.transferee() == NONE && self.membership.contains(self.config.id);
        if !accepts {
            return Err(Error::ProposalDropped);
        }
        if entries.iter().any(|entry| entry.entry_type() == EntryType::EntryConfChange) {
            self.admit_conf_change(&entries)?;
        }
        self.append_entries(entries);
        self.send_later();
        Ok(())
    }

    /// Schedules the new entries to be sent when the caller next takes the messages, so that proposals are
    /// batched.
    fn send_later(&mut self) {
        if let Some(leader) = self.role.leader_mut() {
            leader.unsent = true;
        }
    }

    /// Sends the newly proposed entries to the other members, if any were deferred for batching.
    pub(crate) fn send_proposed(&mut self) {
        let unsent = self.role.leader_mut().is_some_and(|leader| std::mem::take(&mut leader.unsent));
        if unsent {
            for peer in self.other_members() {
                while self.maybe_send_append(peer, false) {}
            }
        }
    }

    /// Appends `entries` to the leader's log, giving them consecutive indexes and the current term. The
    /// leader's own copy counts towards the quorum, so in a group of one they are committed immediately.
    pub(crate) fn append_entries(&mut self, mut entries: Vec<Entry>) {
        let mut index = self.log.last_index();
        for entry in &mut entries {
            index += 1;
            entry.index = index;
            entry.term = self.term;
        }
        self.log.append(entries);
        let id = self.config.id;
        if let Some(leader_progress) = self.role.leader_mut().and_then(|leader| leader.progress.get_mut(&id))
        {
            leader_progress.maybe_update(index);
        }
        // No follower has the entries yet, so only a group of one already has a majority.
        if self.membership.quorum() == 1 {
            self.maybe_commit();
        }
    }

    /// Advances the commit index to the last entry that a majority has stored, if that entry is from the
    /// current term (paper §5.4.2). Returns whether the commit index changed.
    pub(crate) fn maybe_commit(&mut self) -> bool {
        let index = self.quorum_index();
        self.log.maybe_commit(index, self.term)
    }

    /// Returns the last index that a quorum is known to have stored.
    fn quorum_index(&self) -> Index {
        let Some(leader) = self.role.leader() else { return 0 };
        let voters = self.membership.voters().iter();
        let mut matched: Vec<Index> =
            voters.map(|voter| leader.progress.get(voter).map_or(0, |progress| progress.matched)).collect();
        quorum::committed_index(&mut matched)
    }

    /// Sends an append to every other member that is not paused. The append has the entries that the member
    /// lacks, or only the commit index if it lacks none.
    pub(crate) fn bcast_append(&mut self) {
        for peer in self.other_members() {
            self.send_append(peer);
        }
    }

    /// Announces a new commit index to all other members, unless `lazy_commit` leaves that to the next append
    /// or heartbeat. A committed membership change is always announced immediately, because a removed peer
    /// gets no later messages.
    fn bcast_commit(&mut self) {
        let pending = self.role.leader().map_or(0, |leader| leader.pending_conf_index);
        let changes_members = (self.log.applied + 1..=self.log.committed).contains(&pending);
        if !self.config.lazy_commit || changes_members {
            self.bcast_append();
        }
    }

    /// Sends peer `to` the entries that it lacks, or only the commit index if it lacks none. Does nothing if
    /// the peer is paused.
    pub(crate) fn send_append(&mut self, to: PeerId) {
        self.maybe_send_append(to, true);
    }

    /// Sends peer `to` an append with the entries from its `next` on, as many as fit into one message. The
    /// append also carries the index and term of the preceding entry, and the commit index. An append without
    /// entries is sent only if `allow_empty` is true.
    ///
    /// Returns whether an append was sent. None is sent if the peer is paused (see [`Progress`]), is not a
    /// member, or its entries cannot be read. From part 2C on, sends a snapshot instead if the peer's next
    /// entry has been compacted.
    fn maybe_send_append(&mut self, to: PeerId, allow_empty: bool) -> bool {
        let RoleState::Leader(leader) = &mut self.role else { return false };
        let Some(progress) = leader.progress.get_mut(&to).filter(|progress| !progress.is_paused()) else {
            return false;
        };
        let prev = progress.next - 1;
        let entries = self.log.entries_from(progress.next, self.config.max_message_bytes);
        let (log_term, entries) = match (self.log.term(prev), entries) {
            (Ok(log_term), Ok(entries)) => (log_term, entries),
            (Err(Error::Storage(StorageError::Compacted)), _)
            | (_, Err(Error::Storage(StorageError::Compacted))) => {
                self.send_snapshot(to);
                return false;
            }
            (Err(error), _) | (_, Err(error)) => {
                log::error!("cannot send entries to peer {to}: {error}");
                return false;
            }
        };
        if entries.is_empty() && !allow_empty {
            return false;
        }
        let (last, bytes) = (prev + entries.len() as u64, data_bytes(&entries));
        let mut append = message_to(to, MessageType::MsgAppend);
        append.from = self.config.id;
        append.term = self.term;
        append.index = prev;
        append.log_term = log_term;
        append.commit = self.log.committed;
        append.entries = entries;
        self.outbox.push(append);
        progress.on_sent(last, bytes);
        true
    }

    /// Handles a follower's response to an append or a snapshot.
    ///
    /// - An acknowledgement means that the follower's log matches up to `index`. Afterwards everything that
    ///   the commit rule allows is committed, and the followers learn of a new commit index (`bcast_commit`).
    ///   This follower has been sent all entries that it lacks, unless it is paused.
    /// - A rejection means that the follower lacks the entry before the appended ones. The leader goes back
    ///   no further than the hint requires, and retries.
    ///
    /// Any response from a member shows that it is active, which quorum checks and snapshots depend on.
    /// Responses may be duplicated, delayed and reordered. Stale responses change nothing else, and responses
    /// from non-members nothing at all. From part 3A on, the follower may be the target of a leader transfer
    /// that has now caught up (`maybe_finish_transfer`).
    pub(crate) fn handle_append_response(&mut self, answer: &Message) {
        let Some(was_paused) = self.on_response_from(answer.from) else { return };
        if answer.reject {
            // Skip all entries whose term is higher than the follower's term at the hint. They cannot match.
            let hint = self.log.last_agreeable(answer.reject_hint, answer.log_term).index;
            self.on_rejected(answer.from, answer.index, hint);
            return;
        }
        if !self.on_accepted(answer.from, answer.index) {
            return;
        }
        if self.maybe_commit() {
            self.bcast_commit();
        } else if was_paused {
            // The follower missed any commit index that was announced while it was paused.
            self.send_append(answer.from);
        }
        while self.maybe_send_append(answer.from, false) {}
        if self.transferee() == answer.from {
            self.maybe_finish_transfer();
        }
    }

    /// Marks `peer` as active for the next quorum check, and returns whether flow control has paused appends
    /// to it. Returns `None` if this peer is not the leader or `peer` is not a member.
    fn on_response_from(&mut self, peer: PeerId) -> Option<bool> {
        let progress = self.role.leader_mut()?.progress.get_mut(&peer)?;
        progress.recent_active = true;
        Some(progress.is_paused())
    }

    /// Records that the log of `peer` matches the leader's up to `index`. If that answers a probe, the peer
    /// moves to the Replicate state. Returns whether `index` was new information or ended the probing.
    fn on_accepted(&mut self, peer: PeerId, index: u64) -> bool {
        let Some(progress) = self.role.leader_mut().and_then(|leader| leader.progress.get_mut(&peer)) else {
            return false;
        };
        let has_advanced = progress.maybe_update(index);
        match progress.state {
            // The probe has found where the logs match. A response from before the probe, or from a peer that
            // did not accept its snapshot, does not show that.
            ProgressState::Probe if progress.matched == index && index + 1 >= progress.next => {
                progress.become_replicate();
                return true;
            }
            ProgressState::Snapshot if progress.matched >= progress.pending_snapshot => {
                progress.become_replicate()
            }
            ProgressState::Replicate => progress.free_inflight(index),
            ProgressState::Probe | ProgressState::Snapshot => {}
        }
        has_advanced
    }

    /// Handles a rejection by `peer` of the append that followed index `rejected`. The logs may match at or
    /// below `hint`. Unless the rejection is stale, the leader immediately probes from there.
    fn on_rejected(&mut self, peer: PeerId, rejected: u64, hint: u64) {
        let Some(progress) = self.role.leader_mut().and_then(|leader| leader.progress.get_mut(&peer)) else {
            return;
        };
        if progress.maybe_decrease(rejected, hint) {
            if progress.state == ProgressState::Replicate {
                progress.become_probe();
            }
            self.send_append(peer);
        }
    }

    /// Sends a heartbeat with the current `heartbeat_context` to every other member. Does nothing unless this
    /// peer is the leader.
    pub(crate) fn bcast_heartbeat(&mut self) {
        if !self.is_leader() {
            return;
        }
        let context = self.heartbeat_context();
        for peer in self.other_members() {
            self.send_heartbeat(peer, context.clone());
        }
    }

    /// Sends a heartbeat to peer `to`. Its commit index is capped at the peer's `matched`, because later
    /// entries in that peer's log may differ from the leader's. The commit index matters from part 2ab on.
    pub(crate) fn send_heartbeat(&mut self, to: PeerId, context: Bytes) {
        let Some(matched) = self.progress(to).map(|progress| progress.matched) else { return };
        let mut heartbeat = message_to(to, MessageType::MsgHeartbeat);
        heartbeat.commit = matched.min(self.log.committed);
        heartbeat.context = context;
        self.send(heartbeat);
    }

    /// Handles a follower's response to a heartbeat. The follower is alive but may have missed messages, so
    /// one more append is allowed even if it was paused. That append is sent unless the follower is known to
    /// have the whole log. The follower counts as active, even while it waits for a snapshot. A response from
    /// a non-member changes nothing.
    pub(crate) fn handle_heartbeat_response(&mut self, answer: &Message) {
        if self.on_response_from(answer.from).is_none() {
            return;
        }
        let last = self.log.last_index();
        let Some(progress) = self.role.leader_mut().and_then(|leader| leader.progress.get_mut(&answer.from))
        else {
            return;
        };
        progress.probe_sent = false;
        progress.free_oldest_inflight();
        if progress.matched < last {
            self.send_append(answer.from);
        }
    }

    /// Handles a report that a message to `peer` was lost. If the peer has unacknowledged appends in flight,
    /// the leader goes back to probing it.
    pub(crate) fn on_unreachable(&mut self, peer: PeerId) {
        let Some(progress) = self.role.leader_mut().and_then(|leader| leader.progress.get_mut(&peer)) else {
            return;
        };
        if progress.state == ProgressState::Replicate && progress.matched + 1 < progress.next {
            progress.become_probe();
        }
    }

    /// Returns all members except this peer.
    pub(crate) fn other_members(&self) -> Vec<PeerId> {
        self.membership.peers().filter(|&peer| peer != self.config.id).collect()
    }

    /// Returns whether `peer` is known to have the leader's whole log.
    pub(crate) fn is_caught_up(&self, peer: PeerId) -> bool {
        self.progress(peer).is_some_and(|progress| progress.matched == self.log.last_index())
    }

    /// Returns whether an entry of the current term is committed. Until then, a new leader's commit index may
    /// be lower than its predecessors'.
    pub(crate) fn has_committed_own_entry(&self) -> bool {
        self.log.matches(LogId { term: self.term, index: self.log.committed })
    }

    /// Starts to track the replication progress of the new member `peer`, unless it is already tracked.
    pub(crate) fn track(&mut self, peer: PeerId) {
        let next = self.log.last_index() + 1;
        let max_inflight = self.config.inflight_max();
        let Some(leader) = self.role.leader_mut() else { return };
        let progress = leader.progress.entry(peer).or_insert_with(|| Progress::new(next, max_inflight));
        // Mark it as active, or the next quorum check could depose the leader before the peer can respond.
        progress.recent_active = true;
    }
}
