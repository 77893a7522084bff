//! The leader's work: proposals, responses, the commit index, heartbeats and the quorum check.

use std::collections::{BTreeMap, VecDeque};

use proto::eraftpb::{Entry, Message, MessageType};

use super::reads::{Beacon, PendingRead};
use super::{Duty, Raft};
use crate::config::ReadMode;
use crate::error::{Error, Result};
use crate::feed::Feed;
use crate::message::addressed;
use crate::progress::Progress;
use crate::storage::Storage;
use crate::types::{Index, NONE, PeerId, Ticks};

/// The state that lasts as long as one leadership.
#[derive(Clone, Debug, Default, Hash)]
pub(super) struct Reign {
    /// All members except the leader.
    pub followers: BTreeMap<PeerId, Progress>,
    /// The index of the empty entry with which this term began.
    pub first_own: Index,
    /// The unconfirmed reads, oldest first.
    pub reads: VecDeque<PendingRead>,
    /// The number of the latest read.
    pub read_round: u64,
    /// The ticks since the election. It wraps around.
    clock: Ticks,
    heartbeat_elapsed: Ticks,
}

impl<S: Storage> Raft<S> {
    pub(super) fn become_leader(&mut self) {
        let first_own = self.log.last_index() + 1;
        let others = self.members.all().filter(|id| *id != self.config.id);
        let followers = others.map(|id| (id, Progress::new(first_own))).collect();
        self.duty = Duty::Lead(Reign { followers, first_own, ..Reign::default() });
        self.election_elapsed = Ticks(0);
        self.replicate(vec![Entry::default()]);
    }

    pub(super) fn tick_leader(&mut self) {
        if self.election_elapsed.0 >= self.config.election_ticks {
            self.election_elapsed = Ticks(0);
            if self.config.check_quorum {
                self.check_quorum();
            }
        }
        let Duty::Lead(reign) = &mut self.duty else { return };
        reign.clock.0 = reign.clock.0.wrapping_add(1);
        for age in reign.followers.values_mut().filter_map(|follower| follower.heartbeat_age.as_mut()) {
            age.0 = age.0.saturating_add(1);
        }
        reign.heartbeat_elapsed.0 += 1;
        if reign.heartbeat_elapsed.0 >= self.config.heartbeat_ticks {
            reign.heartbeat_elapsed = Ticks(0);
            self.send_heartbeats();
        }
    }

    /// Steps down unless a majority has responded since the previous check.
    pub(super) fn check_quorum(&mut self) {
        let Duty::Lead(reign) = &mut self.duty else { return };
        let is_backed = self.members.majority(|id| reign.followers.get(&id).is_none_or(|f| f.is_active));
        reign.followers.values_mut().for_each(|follower| follower.is_active = false);
        if !is_backed {
            self.become_follower(NONE);
        }
    }

    pub(super) fn send_heartbeats(&mut self) {
        let Duty::Lead(reign) = &self.duty else { return };
        let sent_at = (self.config.read_mode == ReadMode::Lease).then_some(reign.clock);
        let context = Beacon { sent_at, read_round: reign.reads.back().map(|read| read.round) }.encode();
        for (&to, follower) in &reign.followers {
            self.outbox.push(Message {
                from: self.config.id,
                term: self.term,
                commit: follower.matched.min(self.log.commit()),
                context: context.clone(),
                ..addressed(MessageType::MsgHeartbeat, to)
            });
        }
    }

    /// Appends `entries` to the log and sends them, or fails with `ProposalDropped`.
    pub(crate) fn propose(&mut self, entries: Vec<Entry>) -> Result<()> {
        if !self.is_leader() || entries.is_empty() {
            return Err(Error::ProposalDropped);
        }
        self.replicate(entries);
        Ok(())
    }

    fn replicate(&mut self, entries: Vec<Entry>) {
        for entry in entries {
            self.log.put(Entry { term: self.term, index: self.log.last_index() + 1, ..entry });
        }
        self.advance_commit();
        self.pump_all();
    }

    pub(super) fn on_append_response(&mut self, response: &Message) {
        let Some(mut feed) = self.feed(response.from) else { return };
        feed.progress.is_active = true;
        if response.reject {
            return feed.on_rejection(response);
        }
        feed.progress.acknowledge(response.index);
        if self.advance_commit() {
            self.pump_all();
        } else if let Some(mut feed) = self.feed(response.from) {
            feed.pump();
        }
    }

    pub(super) fn on_heartbeat_response(&mut self, response: &Message) {
        let Duty::Lead(reign) = &mut self.duty else { return };
        let Some(follower) = reign.followers.get_mut(&response.from) else { return };
        follower.is_active = true;
        let beacon = Beacon::decode(&response.context);
        if let Some(round) = beacon.read_round.filter(|round| *round <= reign.read_round) {
            follower.read_round = follower.read_round.max(round);
        }
        if let Some(sent_at) = beacon.sent_at {
            let age = Ticks(reign.clock.0.wrapping_sub(sent_at.0));
            follower.heartbeat_age = Some(follower.heartbeat_age.map_or(age, |known| known.min(age)));
        }
        self.confirm_reads();
        if let Some(mut feed) = self.feed(response.from) {
            feed.nudge();
        }
    }

    /// Records the outcome of the snapshot transfer to `peer`.
    pub(crate) fn on_snapshot_status(&mut self, peer: PeerId, has_failed: bool) {
        if let Some(feed) = self.feed(peer) {
            feed.progress.end_snapshot(has_failed);
        }
    }

    /// Commits what a majority has, if that includes an entry of this term. Returns whether that is news.
    fn advance_commit(&mut self) -> bool {
        let Duty::Lead(reign) = &self.duty else { return false };
        let matched = |id| reign.followers.get(&id).map_or(self.log.last_index(), |f| f.matched);
        let stored = self.members.reached_by_majority(matched).unwrap_or(0);
        let advances = stored >= reign.first_own && stored > self.log.commit();
        if advances {
            self.log.commit_to(stored);
        }
        advances
    }

    fn pump_all(&mut self) {
        let Raft { duty: Duty::Lead(reign), config, term, log, outbox, .. } = self else { return };
        for (&to, progress) in &mut reign.followers {
            Feed { config, term: *term, log, outbox, to, progress }.pump();
        }
    }

    /// Returns the feed to `to`, if this peer leads and `to` is one of its followers.
    fn feed(&mut self, to: PeerId) -> Option<Feed<'_, S>> {
        let Raft { duty: Duty::Lead(reign), config, term, log, outbox, .. } = self else { return None };
        Some(Feed { config, term: *term, log, outbox, to, progress: reign.followers.get_mut(&to)? })
    }
}
