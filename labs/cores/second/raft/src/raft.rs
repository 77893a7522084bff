//! The state of a Raft peer, and message dispatch. Each handler takes a message and returns the messages to
//! send. `enqueue` fills in their sender and term.

mod change;
mod election;
mod follower;
mod group;
mod leader;
mod progress;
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
use group::Group;
use progress::Follower;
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
    applied_change_index: Index,
    clock: Clock,

    // Tables. Each belongs to one role, and is empty in the others.
    /// The responses to this peer's campaign, by voter.
    votes: BTreeMap<PeerId, bool>,
    /// The leader's replication progress for each other member.
    followers: BTreeMap<PeerId, Follower>,
    /// Reads that wait for a quorum to confirm this peer's leadership.
    reads: Vec<Read>,
    /// The last sequence number that this peer has assigned as leader. Each read gets a number, and so does
    /// each broadcast of heartbeats that renews the leader's lease. Followers echo it, so the leader knows
    /// what they confirm.
    last_sequence_number: u64,
    /// The target of the leader transfer in progress.
    transferee: PeerId,
    /// An upper bound on the index of the last membership change in the log.
    last_change: Index,

    // Output that waits for the caller.
    messages: Vec<Message>,
    read_states: Vec<ReadState>,
}

/// A peer's timers, in ticks.
#[derive(Clone, Debug, Default, Hash)]
struct Clock {
    /// Ticks since the election timer was reset. On a leader, ticks since the last quorum check.
    election_elapsed: Ticks,
    /// The randomized election timeout.
    election_timeout: Ticks,
    /// Ticks since the leader last sent heartbeats.
    heartbeat_elapsed: Ticks,
    /// Ticks since the last message from any leader.
    since_leader_message: Ticks,
}

impl<S: Storage> Raft<S> {
    /// Creates a follower from the persisted state in `storage`.
    ///
    /// # Errors
    /// `InvalidConfig`, `CorruptState` if the persisted state is inconsistent, or an error from the storage.
    pub fn new(config: &Config, storage: S) -> Result<Raft<S>> {
        config.validate()?;
        let state = storage.initial_state()?;
        let log = RaftLog::load(storage, state.hard_state.commit, config.applied)?;
        if log.last().term > state.hard_state.term {
            return Err(Error::CorruptState(format!(
                "the last log entry has a higher term than the persisted current term {}",
                state.hard_state.term
            )));
        }
        // A peer that voted or heard from a leader before it stopped may still have to respect a lease.
        let since_leader_message =
            if config.check_quorum && !config.is_new && state.hard_state.term > 0 { 0 } else { u32::MAX };
        let mut raft = Raft {
            log,
            config: config.clone(),
            term: state.hard_state.term,
            vote: state.hard_state.vote,
            role: Role::Follower,
            leader: NONE,
            group: Group::from_conf_state(&state.conf_state),
            applied_change_index: config.applied,
            clock: Clock { since_leader_message: Ticks(since_leader_message), ..Clock::default() },
            votes: BTreeMap::new(),
            followers: BTreeMap::new(),
            reads: Vec::new(),
            last_sequence_number: 0,
            transferee: NONE,
            last_change: 0,
            messages: Vec::new(),
            read_states: Vec::new(),
        };
        raft.become_role(raft.term, Role::Follower, NONE);
        Ok(raft)
    }

    /// Advances the logical clock by one tick.
    pub fn tick(&mut self) {
        self.clock.since_leader_message.0 = self.clock.since_leader_message.0.saturating_add(1);
        self.clock.election_elapsed.0 = self.clock.election_elapsed.0.saturating_add(1);
        let messages = if self.role == Role::Leader {
            self.tick_leader()
        } else if self.clock.election_elapsed >= self.clock.election_timeout {
            self.campaign(false)
        } else {
            Vec::new()
        };
        self.enqueue(messages);
    }

    /// Handles one message: from another peer, or a local one (`MsgHup`, `MsgBeat`, `MsgPropose`, ...).
    ///
    /// # Errors
    /// `ProposalDropped`, `ConfChangePending` or `TooMuchUncommitted` for a rejected proposal, `Malformed`
    /// for a message that no correct peer can have sent, and `Storage` if the log cannot be read. Other
    /// unusable messages from peers are dropped without an error, as the network might have done.
    pub fn step(&mut self, message: Message) -> Result<()> {
        let messages = match message.msg_type() {
            MsgHup => self.campaign(false),
            MsgBeat => self.heartbeats(),
            MsgPropose => self.on_proposal(message.entries)?,
            MsgUnreachable => self.on_unreachable(message.from),
            MsgSnapStatus => self.on_snapshot_report(message.from, !message.reject),
            MsgCheckQuorum => self.check_quorum(),
            _ => {
                self.validate(&message)?;
                self.on_message(message)
            }
        };
        self.enqueue(messages);
        Ok(())
    }

    /// Rejects a message that is malformed regardless of this peer's state.
    fn validate(&self, message: &Message) -> Result<()> {
        let kind = message.msg_type();
        let follows = |(at, entry): (usize, &Entry)| entry.index == message.index + 1 + at as u64;
        let reason = if message.from == NONE || message.to != self.config.id {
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
        Err(Error::Malformed(kind.as_str_name(), reason))
    }

    /// Compares the term of `message` with this peer's and handles a stale or newer term, then dispatches the
    /// message by type.
    fn on_message(&mut self, message: Message) -> Vec<Message> {
        let kind = message.msg_type();
        match kind {
            MsgRequestVote | MsgRequestPreVote if self.is_ignored_for_active_leader(&message) => {
                return Vec::new();
            }
            // Pre-vote messages carry a term that has not started yet.
            MsgRequestPreVote => return self.on_pre_vote_request(&message),
            MsgRequestPreVoteResponse if !message.reject => return self.on_pre_vote_response(&message),
            _ => {}
        }
        if message.term < self.term {
            return self.reject_stale_term(&message);
        }
        if message.term > self.term {
            let from_leader = matches!(kind, MsgAppend | MsgHeartbeat | MsgSnapshot);
            let (old_role, election_elapsed) = (self.role, self.clock.election_elapsed);
            self.become_role(message.term, Role::Follower, if from_leader { message.from } else { NONE });
            if old_role != Role::Leader && !from_leader {
                // A vote request alone does not reset the election timer.
                self.clock.election_elapsed = election_elapsed;
            }
        }
        match kind {
            MsgAppend | MsgHeartbeat | MsgSnapshot => self.on_leader_message(message),
            MsgAppendResponse => self.on_append_response(&message),
            MsgHeartbeatResponse => self.on_heartbeat_response(&message),
            MsgRequestVote => self.on_vote_request(&message),
            MsgRequestVoteResponse => self.on_vote_response(&message),
            MsgRequestPreVoteResponse => self.on_pre_vote_response(&message),
            MsgTransferLeader => self.on_transfer_request(message.from),
            MsgTimeoutNow => self.campaign(true),
            MsgReadIndex => self.on_read(&message),
            MsgReadIndexResp => self.on_read_response(message),
            _ => Vec::new(),
        }
    }

    /// Handles a message of an older term. A request gets a rejection with the current term, and a response
    /// is dropped.
    fn reject_stale_term(&self, message: &Message) -> Vec<Message> {
        let kind = match message.msg_type() {
            MsgAppend | MsgSnapshot => MsgAppendResponse,
            MsgHeartbeat => MsgHeartbeatResponse,
            MsgRequestVote => MsgRequestVoteResponse,
            _ => return Vec::new(),
        };
        vec![Message { reject: true, index: message.index, ..new_message(message.from, kind) }]
    }

    /// Changes this peer's role, resets its election and heartbeat timers, and clears its vote tally,
    /// follower progress and pending reads. Every role change uses this function.
    fn become_role(&mut self, term: Term, role: Role, leader: PeerId) {
        if term > self.term {
            (self.term, self.vote) = (term, NONE);
        }
        (self.role, self.leader, self.transferee) = (role, leader, NONE);
        self.votes.clear();
        self.followers.clear();
        self.reads.clear();
        self.clock.election_elapsed = Ticks(0);
        self.clock.heartbeat_elapsed = Ticks(0);
        self.clock.election_timeout = self.random_election_timeout();
    }

    /// Queues messages, and fills in this peer's id and term unless they are already set.
    fn enqueue(&mut self, messages: Vec<Message>) {
        for mut message in messages {
            if message.from == NONE {
                message.from = self.config.id;
            }
            if message.term == 0 {
                message.term = self.term;
            }
            self.messages.push(message);
        }
    }

    /// Takes the queued outgoing messages. They may be sent once all earlier changes to the log and the hard
    /// state are durable.
    pub fn take_messages(&mut self) -> Vec<Message> {
        std::mem::take(&mut self.messages)
    }

    /// Returns the next committed entries to apply. Each entry is returned once. The batch is limited by
    /// `Config::max_ready_bytes`, and by the unused part of `Config::max_unapplied_bytes`.
    pub fn next_committed_entries(&mut self) -> Vec<Entry> {
        self.log.take_committed(self.config.max_ready_bytes, self.config.max_unapplied_bytes)
    }

    /// Takes the reads whose read index has been confirmed, so that the caller can serve them.
    pub(crate) fn take_read_states(&mut self) -> Vec<ReadState> {
        std::mem::take(&mut self.read_states)
    }

    /// Returns whether any messages, committed entries or confirmed reads are ready to be taken.
    pub(crate) fn has_output(&self) -> bool {
        !self.messages.is_empty()
            || !self.read_states.is_empty()
            || self.log.has_committed_to_take(self.config.max_unapplied_bytes)
    }

    /// Returns the membership as of the last applied change.
    pub(crate) fn conf_state(&self) -> ConfState {
        self.group.to_conf_state()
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
            transferee: self.transferee,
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
fn new_message(to: PeerId, kind: MessageType) -> Message {
    Message { to, msg_type: kind as i32, ..Message::default() }
}
