//! The `Raft` struct: the state of one peer, its timers, its role changes, and message dispatch.

mod election;
mod follower;
mod leader;
mod reads;

use proto::eraftpb::{ConfState, Entry, HardState, Message, MessageType};

use self::election::Ballot;
use self::leader::Reign;
use crate::config::Config;
use crate::error::{Error, Result};
use crate::log::RaftLog;
use crate::members::Members;
use crate::message::{Class, addressed, classify, entry_id, is_log_segment, malformed};
use crate::ready::{ReadState, SoftState};
use crate::status::{ProgressState, ProgressStatus, Role, Status};
use crate::storage::{RaftState, Storage, position};
use crate::types::{NONE, PeerId, Term, Ticks};

/// One peer of a Raft group.
#[derive(Clone, Debug, Hash)]
pub struct Raft<S: Storage> {
    /// The log, including the entries that are not persisted yet.
    pub log: RaftLog<S>,
    config: Config,
    members: Members,
    term: Term,
    vote: PeerId,
    duty: Duty,
    /// The ticks since the election timer restarted. On a leader, the ticks since the last quorum check.
    election_elapsed: Ticks,
    /// The ticks for which check-quorum still binds this peer to the leader that it last heard from.
    loyalty_left: Ticks,
    outbox: Vec<Message>,
    /// The confirmed reads that no `Ready` has returned yet.
    confirmed_reads: Vec<ReadState>,
}

/// A role, with the state that ends with it.
#[derive(Clone, Debug, Hash)]
enum Duty {
    Follow { leader: PeerId },
    Campaign(Ballot),
    Lead(Reign),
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
        let log = RaftLog::open(storage, commit, config.applied)?;
        let last = log.last_id();
        if last.term > term {
            return Err(Error::CorruptState(format!(
                "the log ends with entry {last}, but the term is {term}"
            )));
        }
        // Before a restart, this peer may have answered a heartbeat on which a lease still rests.
        let may_have_promised = term > 0 && !config.is_new;
        Ok(Raft {
            log,
            config: config.clone(),
            members: Members::new(&conf_state),
            term,
            vote,
            duty: Duty::Follow { leader: NONE },
            election_elapsed: Ticks(0),
            loyalty_left: Ticks(if may_have_promised { config.election_ticks } else { 0 }),
            outbox: Vec::new(),
            confirmed_reads: Vec::new(),
        })
    }

    /// Advances the logical clock by one tick.
    pub fn tick(&mut self) {
        self.loyalty_left.0 = self.loyalty_left.0.saturating_sub(1);
        self.election_elapsed.0 = self.election_elapsed.0.saturating_add(1);
        if self.is_leader() {
            self.tick_leader();
        } else if self.election_elapsed >= self.election_timeout() {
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
        match classify(&message)? {
            Class::Local => return self.step_local(message),
            Class::Request if message.term == 0 => return Err(malformed(&message, "it has no term")),
            Class::Request if message.term < self.term => self.reject_stale(&message),
            Class::Response if message.term < self.term => {}
            Class::Request | Class::Response => {
                self.check_plausible(&message)?;
                self.step_remote(message);
            }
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
        let entries = self.log.peek_committed(self.config.max_ready_bytes, self.config.max_unapplied_bytes);
        self.log.hand_out(&entries);
        entries
    }

    /// Returns the state that the caller must persist: the term, the vote and the commit index.
    pub fn hard_state(&self) -> HardState {
        HardState { term: self.term, vote: self.vote, commit: self.log.commit() }
    }

    /// Returns the current leader and this peer's role.
    pub fn soft_state(&self) -> SoftState {
        let (role, leader_id) = match &self.duty {
            Duty::Follow { leader } => (Role::Follower, *leader),
            Duty::Campaign(ballot) if ballot.is_trial => (Role::PreCandidate, NONE),
            Duty::Campaign(_) => (Role::Candidate, NONE),
            Duty::Lead(_) => (Role::Leader, self.config.id),
        };
        SoftState { leader_id, role }
    }

    /// Returns a summary of this peer's current state.
    pub fn status(&self) -> Status {
        let SoftState { leader_id, role } = self.soft_state();
        Status {
            id: self.config.id,
            term: self.term,
            vote: self.vote,
            role,
            leader_id,
            commit: self.log.commit(),
            applied: self.log.applied(),
            first_index: self.log.first_index(),
            last: self.log.last_id(),
            transferee: NONE,
        }
    }

    /// Returns the replication progress of `peer`, or `None` if this peer is not the leader or `peer` is not
    /// a member.
    pub fn progress(&self, peer: PeerId) -> Option<ProgressStatus> {
        let Duty::Lead(reign) = &self.duty else { return None };
        if peer == self.config.id {
            let matched = self.log.last_index();
            return Some(ProgressStatus {
                matched,
                next: matched + 1,
                state: ProgressState::Replicate,
                paused: false,
            });
        }
        reign.followers.get(&peer).map(|follower| follower.status(&self.config))
    }
}

impl<S: Storage> Raft<S> {
    pub(crate) fn id(&self) -> PeerId {
        self.config.id
    }

    pub(crate) fn is_leader(&self) -> bool {
        matches!(self.duty, Duty::Lead(_))
    }

    pub(crate) fn conf_state(&self) -> ConfState {
        self.members.conf_state()
    }

    /// Returns whether there are messages, confirmed reads or committed entries to take.
    pub(crate) fn has_output(&self) -> bool {
        !self.outbox.is_empty()
            || !self.confirmed_reads.is_empty()
            || !self.log.peek_committed(0, self.config.max_unapplied_bytes).is_empty()
    }

    pub(crate) fn take_reads(&mut self) -> Vec<ReadState> {
        std::mem::take(&mut self.confirmed_reads)
    }

    fn step_local(&mut self, message: Message) -> Result<()> {
        match message.msg_type() {
            MessageType::MsgPropose => return self.propose(message.entries),
            MessageType::MsgHup => self.campaign(),
            MessageType::MsgBeat => self.send_heartbeats(),
            MessageType::MsgCheckQuorum => self.check_quorum(),
            MessageType::MsgSnapStatus => self.on_snapshot_status(message.from, message.reject),
            // `MsgUnreachable` is not needed: the next heartbeat response uncovers any loss.
            _ => {}
        }
        Ok(())
    }

    /// Tells the sender of a request from an earlier term which term it is.
    fn reject_stale(&mut self, request: &Message) {
        let kind = match request.msg_type() {
            MessageType::MsgRequestVote => MessageType::MsgRequestVoteResponse,
            MessageType::MsgRequestPreVote => MessageType::MsgRequestPreVoteResponse,
            _ => MessageType::MsgAppendResponse,
        };
        self.send(Message { reject: true, ..addressed(kind, request.from) });
    }

    /// Checks that a correct peer could have sent `message`, whose term is not stale.
    fn check_plausible(&self, message: &Message) -> Result<()> {
        use MessageType::*;
        let leads_that_term = self.is_leader() && message.term == self.term;
        let is_beyond_log = |index| index > self.log.last_index();
        let rewrites_history =
            |entry: &Entry| entry.index <= self.log.commit() && !self.log.agrees_with(entry_id(entry));
        let why = match message.msg_type() {
            MsgAppend | MsgHeartbeat | MsgSnapshot if leads_that_term => return Ok(()),
            MsgAppend if !is_log_segment(message) => "its indexes or terms are out of order",
            MsgAppend if message.entries.iter().any(rewrites_history) => "it replaces a committed entry",
            MsgHeartbeat if is_beyond_log(message.commit) => "it commits an entry that this peer lacks",
            MsgSnapshot if message.snapshot.as_ref().is_none_or(|s| position(s).term > message.term) => {
                "its snapshot is missing or from a later term"
            }
            MsgAppendResponse if leads_that_term && !message.reject && is_beyond_log(message.index) => {
                "it acknowledges an entry that was never sent"
            }
            MsgReadIndex | MsgReadIndexResp if message.entries.is_empty() => "it names no read",
            _ => return Ok(()),
        };
        Err(malformed(message, why))
    }

    /// Handles a plausible message of the current or a later term.
    fn step_remote(&mut self, mut message: Message) {
        use MessageType::*;
        let kind = message.msg_type();
        // A vote request with a context belongs to a leader transfer, which overrides the loyalty.
        if matches!(kind, MsgRequestVote | MsgRequestPreVote) && message.context.is_empty() && self.is_loyal()
        {
            return;
        }
        let is_planned_term =
            kind == MsgRequestPreVote || (kind == MsgRequestPreVoteResponse && !message.reject);
        if message.term > self.term && !is_planned_term {
            (self.term, self.vote) = (message.term, NONE);
            self.become_follower(NONE);
        }
        match kind {
            MsgAppend | MsgHeartbeat | MsgSnapshot if !self.is_leader() => self.on_leader_message(message),
            MsgAppendResponse => self.on_append_response(&message),
            MsgHeartbeatResponse => self.on_heartbeat_response(&message),
            MsgRequestVote => self.on_vote_request(&message),
            MsgRequestPreVote => self.on_pre_vote_request(&message),
            MsgRequestVoteResponse | MsgRequestPreVoteResponse => self.on_vote_response(&message),
            MsgReadIndex => self.admit_read(message.from, message.entries.swap_remove(0).data),
            MsgReadIndexResp if !message.reject => {
                let context = message.entries.swap_remove(0).data;
                self.confirmed_reads.push(ReadState { index: message.index, context });
            }
            _ => {}
        }
    }

    /// Becomes a follower in the current term. Only a leader that steps down restarts its election timer.
    fn become_follower(&mut self, leader: PeerId) {
        if self.is_leader() {
            self.election_elapsed = Ticks(0);
        }
        self.duty = Duty::Follow { leader };
    }

    fn send(&mut self, message: Message) {
        self.outbox.push(Message { from: self.config.id, term: self.term, ..message });
    }
}
