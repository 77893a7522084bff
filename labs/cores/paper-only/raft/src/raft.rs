//! The `Raft` struct: the state of one peer, its timers, its role changes, and message dispatch.

mod election;
mod follower;
mod leader;

use std::collections::BTreeMap;

use proto::eraftpb::{ConfState, Entry, HardState, Message, MessageType};

use crate::config::Config;
use crate::error::{Error, Result};
use crate::log::RaftLog;
use crate::members::Members;
use crate::progress::Progress;
use crate::ready::SoftState;
use crate::status::{ProgressStatus, Role, Status};
use crate::storage::{RaftState, Storage};
use crate::types::{NONE, PeerId, Term, Ticks};

/// One peer of a Raft group.
#[derive(Clone, Debug, Hash)]
pub struct Raft<S: Storage> {
    /// The log, including the entries that are not persisted yet.
    pub log: RaftLog<S>,
    config: Config,
    members: Members,
    term: Term,
    /// The candidate that got this peer's vote in `term`, or `NONE`.
    vote: PeerId,
    state: State,
    /// The heartbeat timer of a leader, and the election timer of any other peer.
    elapsed: Ticks,
    outbox: Vec<Message>,
}

/// A role, with the data that lasts only as long as that role.
#[derive(Clone, Debug, Hash)]
enum State {
    /// `leader` is `NONE` until the leader of the term is known.
    Follower { leader: PeerId },
    /// `votes` says for each voter that has responded whether it granted its vote.
    Candidate { votes: BTreeMap<PeerId, bool> },
    /// `progress` has a record for each member, including the leader.
    Leader { progress: BTreeMap<PeerId, Progress> },
}

impl<S: Storage> Raft<S> {
    /// Creates a peer from the persisted state in `storage`. The peer starts as a follower.
    ///
    /// # Errors
    /// `InvalidConfig`, `CorruptState` if the persisted state is inconsistent, or an error from the storage.
    pub fn new(config: &Config, storage: S) -> Result<Raft<S>> {
        config.validate()?;
        let RaftState { hard_state, conf_state } = storage.initial_state()?;
        let HardState { term, vote, commit } = hard_state;
        let log = RaftLog::new(storage, commit, config.applied)?;
        if log.last().term > term {
            return Err(Error::CorruptState(format!(
                "the log ends at {}, but the term is {term}",
                log.last()
            )));
        }
        Ok(Raft {
            log,
            config: config.clone(),
            members: Members::new(&conf_state),
            term,
            vote,
            state: State::Follower { leader: NONE },
            elapsed: Ticks(0),
            outbox: Vec::new(),
        })
    }

    /// Advances the logical clock by one tick.
    pub fn tick(&mut self) {
        self.elapsed.0 = self.elapsed.0.saturating_add(1);
        if self.role() == Role::Leader {
            if self.elapsed.0 >= self.config.heartbeat_ticks {
                self.elapsed = Ticks(0);
                self.send_heartbeats();
            }
        } else if self.elapsed.0 >= self.election_timeout() {
            self.campaign();
        }
    }

    /// Handles one message: from another peer, or a local one (`MsgHup`, `MsgBeat`, `MsgPropose`, ...).
    ///
    /// # Errors
    /// - `ProposalDropped`, `ConfChangePending` or `TooMuchUncommitted` for a rejected proposal.
    /// - `Malformed` for a message that no correct peer could have sent. Other unusable messages are dropped
    ///   without an error.
    /// - `Storage` if the log cannot be read.
    pub fn step(&mut self, message: Message) -> Result<()> {
        match message.msg_type() {
            MessageType::MsgHup => self.campaign(),
            MessageType::MsgBeat => self.send_heartbeats(),
            MessageType::MsgPropose => self.propose(message.entries)?,
            MessageType::MsgSnapStatus => self.on_snapshot_reported(message.from, !message.reject),
            MessageType::MsgUnreachable | MessageType::MsgCheckQuorum => {}
            _ => self.step_remote(message)?,
        }
        Ok(())
    }

    /// Takes the messages from the outbox. The caller may send them once the current state is durable.
    pub fn take_messages(&mut self) -> Vec<Message> {
        std::mem::take(&mut self.outbox)
    }

    /// Returns the next committed entries to apply, each only once. Their size is limited by
    /// `Config::max_ready_bytes` and by the remainder of `Config::max_unapplied_bytes`.
    pub fn next_committed_entries(&mut self) -> Vec<Entry> {
        self.log.take_committed(self.config.max_ready_bytes, self.config.max_unapplied_bytes)
    }

    /// Returns the state that the caller must persist: the term, the vote and the commit index.
    pub fn hard_state(&self) -> HardState {
        HardState { term: self.term, vote: self.vote, commit: self.log.commit() }
    }

    /// Returns the current leader and this peer's role.
    pub fn soft_state(&self) -> SoftState {
        let (role, leader_id) = match self.state {
            State::Follower { leader } => (Role::Follower, leader),
            State::Candidate { .. } => (Role::Candidate, NONE),
            State::Leader { .. } => (Role::Leader, self.id()),
        };
        SoftState { leader_id, role }
    }

    /// Returns a summary of this peer's current state.
    pub fn status(&self) -> Status {
        let SoftState { leader_id, role } = self.soft_state();
        Status {
            id: self.id(),
            term: self.term,
            vote: self.vote,
            role,
            leader_id,
            commit: self.log.commit(),
            applied: self.log.applied(),
            first_index: self.log.first_index(),
            last: self.log.last(),
            transferee: NONE,
        }
    }

    /// Returns the replication progress of `peer`, or `None` if this peer is not the leader or `peer` is not
    /// a member.
    pub fn progress(&self, peer: PeerId) -> Option<ProgressStatus> {
        self.progress_of(peer).map(|progress| progress.status(&self.config))
    }
}

impl<S: Storage> Raft<S> {
    pub(crate) fn id(&self) -> PeerId {
        self.config.id
    }

    pub(crate) fn role(&self) -> Role {
        self.soft_state().role
    }

    pub(crate) fn conf_state(&self) -> ConfState {
        self.members.conf_state()
    }

    /// Returns whether there are messages to send or committed entries to apply.
    pub(crate) fn has_output(&self) -> bool {
        !self.outbox.is_empty() || self.log.has_committed(self.config.max_unapplied_bytes)
    }

    /// Applies the rules for terms (§5.1) to a message from another peer, and dispatches it.
    fn step_remote(&mut self, message: Message) -> Result<()> {
        use MessageType::*;
        let kind = message.msg_type();
        if message.term < self.term {
            match kind {
                MsgRequestVote => self.reject(message.from, MsgRequestVoteResponse),
                MsgAppend | MsgHeartbeat | MsgSnapshot => self.reject(message.from, MsgAppendResponse),
                _ => {}
            }
            return Ok(());
        }
        if matches!(kind, MsgAppend | MsgHeartbeat | MsgSnapshot) {
            return self.on_leader_message(message);
        }
        if message.term > self.term {
            self.become_follower(message.term, NONE);
        }
        match kind {
            MsgRequestVote => self.on_vote_request(&message),
            MsgRequestVoteResponse => self.count_vote(message.from, !message.reject),
            MsgAppendResponse => self.on_append_response(&message)?,
            MsgHeartbeatResponse => self.on_heartbeat_response(message.from),
            // Leader transfer and the extensions are not implemented.
            _ => {}
        }
        Ok(())
    }

    /// Becomes a follower in `term`. The election timer keeps running, unless this peer was the leader.
    fn become_follower(&mut self, term: Term, leader: PeerId) {
        if term > self.term {
            self.term = term;
            self.vote = NONE;
        }
        if self.role() == Role::Leader {
            self.elapsed = Ticks(0);
        }
        self.state = State::Follower { leader };
    }

    /// Queues a message of type `kind` for `to`. `body` has the fields that are specific to that type.
    fn send(&mut self, to: PeerId, kind: MessageType, body: Message) {
        self.outbox.push(Message { msg_type: kind.into(), to, from: self.id(), term: self.term, ..body });
    }

    /// Queues a rejection that carries nothing but the current term.
    fn reject(&mut self, to: PeerId, kind: MessageType) {
        self.send(to, kind, Message { reject: true, ..Message::default() });
    }
}

/// Returns the error for a `message` that no correct peer could have sent.
pub(crate) fn malformed(message: &Message, problem: &'static str) -> Error {
    Error::Malformed(message.msg_type().as_str_name(), problem)
}
