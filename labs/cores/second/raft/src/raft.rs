//! The state of a Raft peer, and message dispatch. Each handler takes a message and returns the messages to
//! send. `post` fills in their sender and term.

mod change;
mod election;
mod follower;
mod group;
mod leader;
mod listener;
mod read;

use std::collections::BTreeMap;

use proto::eraftpb::{ConfState, Entry, HardState, Message, MessageType, MessageType::*};

use crate::config::Config;
use crate::error::{Error, Result};
use crate::log::RaftLog;
use crate::ready::{ReadState, SoftState};
use crate::status::{ProgressState, ProgressStatus, Role, Status};
use crate::storage::Storage;
use crate::types::{Index, NONE, PeerId, Term, Ticks};
use follower::Follower;
use group::Group;
use read::Read;

/// One peer of a Raft group.
#[derive(Clone, Debug, Hash)]
pub struct Raft<S: Storage> {
    /// The peer's log.
    pub log: RaftLog<S>,
    config: Config,
    term: Term,
    vote: PeerId,
    role: Role,
    /// The leader of `term`, which may be this peer.
    leader: PeerId,
    group: Group,
    /// The log index up to which this peer has applied membership changes. The member list in the field
    /// `group` reflects the log up to this index.
    changed: Index,
    clock: Clock,

    // Tables. Each belongs to one role, and is empty in the others.
    /// The responses to this peer's campaign, by voter.
    ballots: BTreeMap<PeerId, bool>,
    /// The leader's replication progress for each other member.
    followers: BTreeMap<PeerId, Follower>,
    /// Reads that wait for a quorum to confirm this peer's leadership.
    reads: Vec<Read>,
    /// The last sequence number that this peer has assigned as leader. Each read gets a number, and so does
    /// each broadcast of heartbeats that renews the leader's lease. Followers echo it, so the leader knows
    /// what they confirm.
    numbered: u64,
    /// The target of the leader transfer in progress.
    heir: PeerId,
    /// An upper bound on the index of the last membership change in the log.
    last_change: Index,

    // Output that waits for the caller.
    mail: Vec<Message>,
    served: Vec<ReadState>,
}

/// A peer's timers, in ticks.
#[derive(Clone, Debug, Default, Hash)]
struct Clock {
    /// Ticks since the election timer was reset. On a leader, ticks since the last quorum check.
    quiet: Ticks,
    /// The randomized election timeout.
    patience: Ticks,
    /// Ticks since the leader last sent heartbeats.
    beat: Ticks,
    /// Ticks since the last message from any leader.
    heard: Ticks,
}

impl<S: Storage> Raft<S> {
    /// Creates a follower from the persisted state in `storage`.
    ///
    /// # Errors
    /// `InvalidConfig`, `CorruptState` if the persisted state is inconsistent, or an error from the storage.
    pub fn new(config: &Config, storage: S) -> Result<Raft<S>> {
        config.validate()?;
        let found = storage.initial_state()?;
        let log = RaftLog::read(storage, found.hard_state.commit, config.applied)?;
        if log.last().term > found.hard_state.term {
            return Err(Error::CorruptState(format!(
                "the last log entry has a higher term than the persisted current term {}",
                found.hard_state.term
            )));
        }
        // A peer that voted or heard from a leader before it stopped may still have to respect a lease.
        let heard =
            if config.check_quorum && !config.is_new && found.hard_state.term > 0 { 0 } else { u32::MAX };
        let mut raft = Raft {
            log,
            config: config.clone(),
            term: found.hard_state.term,
            vote: found.hard_state.vote,
            role: Role::Follower,
            leader: NONE,
            group: Group::read(&found.conf_state),
            changed: config.applied,
            clock: Clock { heard: Ticks(heard), ..Clock::default() },
            ballots: BTreeMap::new(),
            followers: BTreeMap::new(),
            reads: Vec::new(),
            numbered: 0,
            heir: NONE,
            last_change: 0,
            mail: Vec::new(),
            served: Vec::new(),
        };
        raft.become_role(raft.term, Role::Follower, NONE);
        Ok(raft)
    }

    /// Advances the logical clock by one tick.
    pub fn tick(&mut self) {
        self.clock.heard.0 = self.clock.heard.0.saturating_add(1);
        self.clock.quiet.0 = self.clock.quiet.0.saturating_add(1);
        let mail = if self.role == Role::Leader {
            self.tick_leader()
        } else if self.clock.quiet >= self.clock.patience {
            self.stand(false)
        } else {
            Vec::new()
        };
        self.post(mail);
    }

    /// Handles one message: from another peer, or a local one (`MsgHup`, `MsgBeat`, `MsgPropose`, ...).
    ///
    /// # Errors
    /// `ProposalDropped`, `ConfChangePending` or `TooMuchUncommitted` for a rejected proposal, `Malformed`
    /// for a message that no correct peer can have sent, and `Storage` if the log cannot be read. Other
    /// unusable messages from peers are dropped without an error, as the network might have done.
    pub fn step(&mut self, message: Message) -> Result<()> {
        let mail = match message.msg_type() {
            MsgHup => self.stand(false),
            MsgBeat => self.heartbeats(),
            MsgPropose => self.on_proposal(message.entries)?,
            MsgUnreachable => self.on_unreachable(message.from),
            MsgSnapStatus => self.on_snapshot_report(message.from, !message.reject),
            MsgCheckQuorum => self.count_listeners(),
            _ => {
                self.vet(&message)?;
                self.on_message(message)
            }
        };
        self.post(mail);
        Ok(())
    }

    /// Rejects a message that is malformed regardless of this peer's state.
    fn vet(&self, message: &Message) -> Result<()> {
        let kind = message.msg_type();
        let follows = |(at, entry): (usize, &Entry)| entry.index == message.index + 1 + at as u64;
        let wrong = if message.from == NONE || message.to != self.config.id {
            "the message has no sender, or is addressed to another peer"
        } else if message.from == self.config.id && kind != MsgTransferLeader {
            "the message names this peer as its sender"
        } else if message.term == 0
            && matches!(kind, MsgAppend | MsgHeartbeat | MsgSnapshot | MsgRequestVote | MsgRequestPreVote)
        {
            "the request has term 0, but terms start at 1"
        } else if kind == MsgAppend && !message.entries.iter().enumerate().all(follows) {
            "the entries of the append do not have consecutive indexes after its `index`"
        } else if kind == MsgSnapshot
            && message.snapshot.as_ref().is_none_or(|snapshot| snapshot.metadata.is_none())
        {
            "the snapshot message lacks the snapshot or its metadata"
        } else {
            return Ok(());
        };
        Err(Error::Malformed(kind.as_str_name(), wrong))
    }

    /// Compares the term of `message` with this peer's and handles a stale or newer term, then dispatches the
    /// message by type.
    fn on_message(&mut self, message: Message) -> Vec<Message> {
        let kind = message.msg_type();
        match kind {
            MsgRequestVote | MsgRequestPreVote if self.owes_a_leader(&message) => return Vec::new(),
            // Pre-vote messages carry a term that has not started yet.
            MsgRequestPreVote => return self.on_question(&message),
            MsgRequestPreVoteResponse if !message.reject => return self.on_opinion(&message),
            _ => {}
        }
        if message.term < self.term {
            return self.correct(&message);
        }
        if message.term > self.term {
            let from_leader = matches!(kind, MsgAppend | MsgHeartbeat | MsgSnapshot);
            let (was, quiet) = (self.role, self.clock.quiet);
            self.become_role(message.term, Role::Follower, if from_leader { message.from } else { NONE });
            if was != Role::Leader && !from_leader {
                // A vote request alone does not reset the election timer.
                self.clock.quiet = quiet;
            }
        }
        match kind {
            MsgAppend | MsgHeartbeat | MsgSnapshot => self.on_leader(message),
            MsgAppendResponse => self.on_append_answer(&message),
            MsgHeartbeatResponse => self.on_heartbeat_answer(&message),
            MsgRequestVote => self.on_vote_request(&message),
            MsgRequestVoteResponse => self.on_vote(&message),
            MsgRequestPreVoteResponse => self.on_opinion(&message),
            MsgTransferLeader => self.on_wish(message.from),
            MsgTimeoutNow => self.stand(true),
            MsgReadIndex => self.on_read(&message),
            MsgReadIndexResp => self.on_read_answer(message),
            _ => Vec::new(),
        }
    }

    /// Handles a message of an older term. A request gets a rejection with the current term, and a response
    /// is dropped.
    fn correct(&self, message: &Message) -> Vec<Message> {
        let kind = match message.msg_type() {
            MsgAppend | MsgSnapshot => MsgAppendResponse,
            MsgHeartbeat => MsgHeartbeatResponse,
            MsgRequestVote => MsgRequestVoteResponse,
            _ => return Vec::new(),
        };
        vec![Message { reject: true, index: message.index, ..letter(message.from, kind) }]
    }

    /// Changes this peer's role, resets its election and heartbeat timers, and clears its vote tally,
    /// follower progress and pending reads. Every role change uses this function.
    fn become_role(&mut self, term: Term, role: Role, leader: PeerId) {
        if term > self.term {
            (self.term, self.vote) = (term, NONE);
        }
        (self.role, self.leader, self.heir) = (role, leader, NONE);
        self.ballots.clear();
        self.followers.clear();
        self.reads.clear();
        self.clock.quiet = Ticks(0);
        self.clock.beat = Ticks(0);
        self.clock.patience = self.patience();
    }

    /// Queues messages, and fills in this peer's id and term unless they are already set.
    fn post(&mut self, mail: Vec<Message>) {
        for mut message in mail {
            if message.from == NONE {
                message.from = self.config.id;
            }
            if message.term == 0 {
                message.term = self.term;
            }
            self.mail.push(message);
        }
    }

    /// Takes the queued outgoing messages. They may be sent once all earlier changes to the log and the hard
    /// state are durable.
    pub fn take_messages(&mut self) -> Vec<Message> {
        std::mem::take(&mut self.mail)
    }

    /// Returns the next committed entries to apply. Each entry is returned once. The batch is limited by
    /// `Config::max_ready_bytes`, and by the unused part of `Config::max_unapplied_bytes`.
    pub fn next_committed_entries(&mut self) -> Vec<Entry> {
        self.log.give(self.config.max_ready_bytes, self.config.max_unapplied_bytes)
    }

    /// Takes the reads whose read index has been confirmed, so that the caller can serve them.
    pub(crate) fn take_served(&mut self) -> Vec<ReadState> {
        std::mem::take(&mut self.served)
    }

    /// Returns whether any messages, committed entries or confirmed reads are ready to be taken.
    pub(crate) fn has_output(&self) -> bool {
        !self.mail.is_empty() || !self.served.is_empty() || self.log.has_more(self.config.max_unapplied_bytes)
    }

    /// Returns the membership as of the last applied change.
    pub(crate) fn conf_state(&self) -> ConfState {
        self.group.store()
    }

    /// Returns the state that must be persisted before the next message is sent.
    pub fn hard_state(&self) -> HardState {
        HardState { term: self.term, vote: self.vote, commit: self.log.committed() }
    }

    /// Returns the current leader and this peer's role.
    pub fn soft_state(&self) -> SoftState {
        SoftState { leader_id: self.leader, role: self.role }
    }

    /// Returns this peer's current status.
    pub fn status(&self) -> Status {
        Status {
            id: self.config.id,
            term: self.term,
            vote: self.vote,
            role: self.role,
            leader_id: self.leader,
            commit: self.log.committed(),
            applied: self.log.applied(),
            first_index: self.log.first_index(),
            last: self.log.last(),
            transferee: self.heir,
        }
    }

    /// Returns the replication progress of `peer`, or `None` if this peer is not the leader or `peer` is not
    /// a member.
    pub fn progress(&self, peer: PeerId) -> Option<ProgressStatus> {
        if peer == self.config.id && self.role == Role::Leader {
            let matched = self.log.last().index;
            return Some(ProgressStatus {
                matched,
                next: matched + 1,
                state: ProgressState::Replicate,
                paused: false,
            });
        }
        Some(self.followers.get(&peer)?.status(&self.config))
    }
}

/// Creates a message of type `kind` for `to`, with default values in the other fields.
fn letter(to: PeerId, kind: MessageType) -> Message {
    Message { to, msg_type: kind as i32, ..Message::default() }
}
