//! The `Raft` struct: the state of one peer, its timers, its role changes, and message dispatch.

use std::collections::BTreeMap;

use proto::eraftpb::{ConfState, Entry, HardState, Message, MessageType};
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::config::Config;
use crate::error::{Error, Result};
use crate::lease::Promise;
use crate::log::RaftLog;
use crate::membership::Membership;
use crate::outbox::Outbox;
use crate::progress::Progress;
use crate::ready::{ReadState, SoftState};
use crate::role::{Candidate, Follower, Leader, RoleState};
use crate::status::{ProgressStatus, Role, Status};
use crate::storage::Storage;
use crate::types::{Index, NONE, PeerId, Term, Ticks};

/// One peer of a Raft group.
///
/// Invariants ([`Raft::check`]):
/// 1. A leader or candidate is a voter, unless it is a leader that is about to apply its own removal.
/// 2. A leader or candidate (but not a pre-candidate) has voted for itself.
/// 3. A leader tracks the replication progress of each member and of no other peer. Its own progress shows
///    its whole log as matched.
#[derive(Clone, Debug, Hash)]
pub struct Raft<S: Storage> {
    pub(crate) config: Config,

    // ---- persisted in the hard state, with the log's commit index ----
    /// Current term. Never decreases.
    pub(crate) term: Term,
    /// The candidate that this peer voted for in `term`, or [`NONE`].
    pub(crate) vote: PeerId,
    /// The log, including the entries that are not persisted yet.
    pub log: RaftLog<S>,

    // ---- persisted by the caller, who gets it from `apply_conf_change` and from snapshots ----
    /// The voters and learners as of the last applied index.
    pub(crate) membership: Membership,
    /// The log index of the last applied membership change, which keeps a change from being applied twice. At
    /// startup it is set to the applied index.
    pub(crate) conf_index: Index,

    // ---- volatile ----
    pub(crate) role: RoleState,
    /// Ticks since the election timer restarted. On a leader, ticks since the last quorum check or the start
    /// of a leader transfer.
    pub(crate) election_elapsed: Ticks,
    /// Ticks since a leader's last heartbeat.
    pub(crate) heartbeat_elapsed: Ticks,
    /// The number of ticks after which a follower campaigns. It is drawn at random for each term.
    pub(crate) election_timeout: Ticks,
    /// This peer's promise not to vote soon after contact with a leader. It outlasts changes of term and
    /// role.
    pub(crate) promise: Promise,
    pub(crate) outbox: Outbox,
    /// Linearizable reads whose read index is confirmed, and that the next `Ready` returns to the caller.
    pub(crate) read_states: Vec<ReadState>,
}

impl<S: Storage> Raft<S> {
    /// Creates a peer from the persisted state in `storage`. The peer starts as a follower.
    ///
    /// # Errors
    /// `InvalidConfig`, `CorruptState` if the persisted state is inconsistent, or an error from the storage.
    pub fn new(config: &Config, storage: S) -> Result<Raft<S>> {
        config.validate()?;
        let state = storage.initial_state()?;
        let mut log = RaftLog::new(storage)?;
        log.check_hard_state(&state.hard_state)?;
        log.max_unapplied_bytes = config.max_unapplied_bytes;
        log.commit_to(state.hard_state.commit);
        if config.applied > log.committed {
            let reason =
                format!("the applied index {} is beyond the commit index {}", config.applied, log.committed);
            return Err(Error::InvalidConfig(reason));
        }
        log.applied_to(config.applied);
        let mut raft = Raft {
            config: config.clone(),
            term: state.hard_state.term,
            vote: state.hard_state.vote,
            log,
            membership: Membership::from_conf_state(&state.conf_state),
            conf_index: config.applied,
            role: RoleState::default(),
            election_elapsed: Ticks(0),
            heartbeat_elapsed: Ticks(0),
            election_timeout: Ticks(0),
            promise: Promise::none(),
            outbox: Outbox::default(),
            read_states: Vec::new(),
        };
        raft.become_follower(raft.term, NONE);
        if raft.config.check_quorum && raft.term > 0 && !raft.config.is_new {
            // This peer may have responded to a leader just before it stopped, and that leader's lease
            // depends on it.
            raft.promise = Promise::just_given();
        }
        raft.check();
        Ok(raft)
    }

    /// Advances the logical clock by one tick.
    pub fn tick(&mut self) {
        self.promise.tick();
        if let Some(leader) = self.role.leader_mut() {
            leader.lease.tick();
            self.tick_heartbeat();
            self.tick_leadership();
        } else {
            self.tick_election();
        }
        self.check();
    }

    /// Advances the election timer of a peer that is not the leader. When the election timeout expires,
    /// restarts the timer and campaigns as on `MsgHup`, so pre-vote and check-quorum apply (paper §5.2). A
    /// peer that cannot be elected only counts the ticks.
    fn tick_election(&mut self) {
        self.election_elapsed.0 += 1;
        if self.election_elapsed >= self.election_timeout && self.is_promotable() {
            self.election_elapsed = Ticks(0);
            if let Err(error) = self.hup() {
                log::error!("peer {} cannot start an election: {error}", self.config.id);
            }
        }
    }

    /// Advances the leader's heartbeat timer. Sends heartbeats every `heartbeat_ticks`, which keeps the
    /// followers from campaigning. Leaves `election_elapsed` alone, which times the leader's quorum check.
    fn tick_heartbeat(&mut self) {
        self.heartbeat_elapsed.0 += 1;
        if self.heartbeat_elapsed.0 >= self.config.heartbeat_ticks {
            self.heartbeat_elapsed = Ticks(0);
            self.bcast_heartbeat();
        }
    }

    /// Runs the leader's periodic checks every `election_ticks`: aborts an unfinished leader transfer, and
    /// checks the quorum.
    fn tick_leadership(&mut self) {
        self.election_elapsed.0 += 1;
        if self.election_elapsed.0 < self.config.election_ticks {
            return;
        }
        self.election_elapsed = Ticks(0);
        if self.transferee() != NONE {
            self.abort_leader_transfer();
        }
        if self.config.check_quorum {
            self.check_quorum();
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
        let handled = if is_local(message.msg_type()) {
            self.step_local(message)
        } else {
            self.step_from_peer(message)
        };
        self.check();
        handled
    }

    fn step_from_peer(&mut self, message: Message) -> Result<()> {
        self.check_message(&message)?;
        if self.admit(&message) {
            self.step_peer(message);
        }
        Ok(())
    }

    /// Dispatches a local message to its handler.
    fn step_local(&mut self, message: Message) -> Result<()> {
        match message.msg_type() {
            MessageType::MsgHup => return self.hup(),
            MessageType::MsgBeat => self.bcast_heartbeat(),
            MessageType::MsgPropose => return self.propose(message.entries),
            MessageType::MsgUnreachable => self.on_unreachable(message.from),
            MessageType::MsgSnapStatus => self.on_snapshot_status(message.from, message.reject),
            MessageType::MsgCheckQuorum => self.check_quorum(),
            kind => unreachable!("{kind:?} is not a local message type"),
        }
        Ok(())
    }

    /// Dispatches a message from another peer to its handler, after the term check.
    fn step_peer(&mut self, message: Message) {
        use MessageType::*;
        match message.msg_type() {
            MsgRequestVote | MsgRequestPreVote => self.handle_vote_request(&message),
            MsgRequestVoteResponse | MsgRequestPreVoteResponse => self.handle_vote_response(&message),
            MsgHeartbeat if self.hear(message.from) => self.handle_heartbeat(&message),
            MsgAppend if self.hear(message.from) => self.handle_append(message),
            MsgSnapshot if self.hear(message.from) => self.handle_snapshot(message),
            MsgHeartbeat | MsgAppend | MsgSnapshot => {}
            MsgHeartbeatResponse => {
                self.handle_heartbeat_response(&message);
                self.on_heartbeat_context(&message);
            }
            MsgAppendResponse => self.handle_append_response(&message),
            MsgTransferLeader => self.handle_transfer_leader(message),
            MsgTimeoutNow => self.handle_timeout_now(&message),
            MsgReadIndex => self.handle_read_index(message),
            MsgReadIndexResp => self.handle_read_index_response(message),
            MsgHup | MsgBeat | MsgPropose | MsgUnreachable | MsgSnapStatus | MsgCheckQuorum => {
                unreachable!("local messages are dispatched before this point")
            }
        }
    }

    /// Follows `leader`, which has sent an append, a heartbeat or another leader-only message in the current
    /// term. Also records the contact, so that this peer can ignore vote requests for one election timeout.
    /// Returns false if this peer is itself the leader.
    fn hear(&mut self, leader: PeerId) -> bool {
        let follows = self.follow(leader);
        if follows {
            self.promise = Promise::just_given();
        }
        follows
    }

    /// Compares the message's term with this peer's, adopts a higher one, and returns whether the message
    /// should be handled (paper §5.1). Pre-vote requests and granted pre-votes carry a future term, which is
    /// not adopted.
    fn admit(&mut self, message: &Message) -> bool {
        use MessageType::*;
        let kind = message.msg_type();
        let is_vote_request = matches!(kind, MsgRequestVote | MsgRequestPreVote) && message.term >= self.term;
        if is_vote_request && self.keeps_promise(message) {
            return false;
        }
        if message.term > self.term {
            let keeps_term =
                kind == MsgRequestPreVote || (kind == MsgRequestPreVoteResponse && !message.reject);
            if !keeps_term {
                self.on_higher_term(message);
            }
            return true;
        }
        if message.term < self.term {
            self.on_stale_message(message);
            return false;
        }
        true
    }

    /// Adopts the higher term of `message`, and becomes a follower. If only leaders send this type of
    /// message, the sender is the new leader. Otherwise the leader is unknown, and a deposed leader restarts
    /// its election timer. We recommend that any other peer keeps its timer running.
    fn on_higher_term(&mut self, message: &Message) {
        if is_from_leader(message.msg_type()) {
            self.become_follower(message.term, message.from);
            return;
        }
        let elapsed = self.election_elapsed;
        let was_leader = self.is_leader();
        self.become_follower(message.term, NONE);
        if !was_leader {
            // Only a granted vote restarts the timer, so a losing candidate cannot block elections.
            self.election_elapsed = elapsed;
        }
    }

    /// Handles a message from an older term, without changing any state. A request gets a rejection, so that
    /// its sender learns the current term. The requests are appends, heartbeats, snapshots, vote requests and
    /// pre-vote requests, even if `pre_vote` is off. A vote or pre-vote request is rejected with its own type
    /// of response, and a leader's message with `MsgAppendResponse`. Any other message is dropped.
    fn on_stale_message(&mut self, message: &Message) {
        use MessageType::*;
        let kind = match message.msg_type() {
            MsgAppend | MsgHeartbeat | MsgSnapshot => MsgAppendResponse,
            MsgRequestVote => MsgRequestVoteResponse,
            MsgRequestPreVote => MsgRequestPreVoteResponse,
            _ => return,
        };
        let mut response = message_to(message.from, kind);
        response.reject = true;
        response.index = message.index;
        self.send(response);
    }

    /// Becomes a follower of `leader` in `term`, which is the current term or a higher one. `leader` is
    /// [`NONE`] if it is not known yet.
    pub(crate) fn become_follower(&mut self, term: Term, leader: PeerId) {
        self.reset(term);
        self.role = RoleState::Follower(Follower { leader_id: leader });
    }

    /// Enters the next term as a candidate that has voted for itself (paper §5.2).
    pub(crate) fn become_candidate(&mut self) {
        assert!(!self.is_leader(), "a leader cannot become a candidate");
        self.reset(self.term + 1);
        self.vote = self.config.id;
        self.role = RoleState::Candidate(Candidate::default());
    }

    /// Becomes a pre-candidate, which asks whether it could win an election. The term and the vote do not
    /// change (thesis §9.6).
    pub(crate) fn become_pre_candidate(&mut self) {
        assert!(!self.is_leader(), "a leader cannot become a candidate");
        self.role = RoleState::Candidate(Candidate { votes: BTreeMap::new(), pre_vote: true });
    }

    /// Becomes the leader of the current term, with no knowledge of the followers' logs. Appends an empty
    /// entry and sends it to all other members. That entry announces the new leader, and committing it
    /// commits all entries of earlier terms (paper §5.4.2, §8). The entry matters from part 2ab on.
    ///
    /// The leader's timers start from zero. From part 3A on, it accepts no membership change until it has
    /// applied the log that it inherited, which may contain one.
    pub(crate) fn become_leader(&mut self) {
        assert_eq!(self.role(), Role::Candidate, "only a candidate can become leader");
        self.reset(self.term);
        let last = self.log.last_index();
        let max_inflight = self.config.inflight_max();
        let progress = self.membership.peers().map(|peer| (peer, Progress::new(last + 1, max_inflight)));
        self.role = RoleState::Leader(Leader {
            progress: progress.collect(),
            // The log may contain an unapplied membership change, so treat all of it as pending.
            pending_conf_index: last,
            ..Leader::default()
        });
        self.append_entries(vec![Entry::default()]);
        self.bcast_append();
    }

    /// Enters `term`, and clears the vote if the term is new. Restarts the timers, and draws an election
    /// timeout.
    fn reset(&mut self, term: Term) {
        assert!(term >= self.term, "the term must not decrease from {} to {term}", self.term);
        if term > self.term {
            self.term = term;
            self.vote = NONE;
        }
        self.election_elapsed = Ticks(0);
        self.heartbeat_elapsed = Ticks(0);
        self.election_timeout = self.draw_election_timeout();
    }

    /// Returns a random election timeout in `election_ticks..2 * election_ticks`. It varies with the peer and
    /// the term, so that split votes are rare (paper §5.2), but is reproducible from the seed.
    fn draw_election_timeout(&self) -> Ticks {
        let seed = self.config.seed ^ self.config.id.rotate_left(48) ^ self.term.rotate_left(16);
        let ticks = self.config.election_ticks;
        Ticks(ChaCha8Rng::seed_from_u64(seed).random_range(ticks..2 * ticks))
    }

    /// Returns whether this peer can be elected: it is a voter, and has no snapshot waiting to be installed.
    pub(crate) fn is_promotable(&self) -> bool {
        self.membership.is_voter(self.config.id) && self.log.unstable_snapshot().is_none()
    }

    /// Returns this peer's id.
    pub(crate) fn id(&self) -> PeerId {
        self.config.id
    }

    /// Returns this peer's role.
    pub fn role(&self) -> Role {
        self.role.role()
    }

    /// Returns whether this peer is the leader.
    pub(crate) fn is_leader(&self) -> bool {
        self.role.leader().is_some()
    }

    /// Returns the leader of the current term, or [`NONE`] if it is not known.
    pub fn leader_id(&self) -> PeerId {
        if self.is_leader() { self.config.id } else { self.role.followed() }
    }

    /// Returns the target of the leader transfer in progress, or [`NONE`].
    pub(crate) fn transferee(&self) -> PeerId {
        self.role.leader().map_or(NONE, |leader| leader.transferee)
    }

    /// Puts a message into the outbox, with this peer's id and term filled in.
    pub(crate) fn send(&mut self, mut message: Message) {
        if message.msg_type() == MessageType::MsgTimeoutNow
            && let Some(leader) = self.role.leader_mut()
        {
            leader.lease.give_up();
        }
        message.from = self.config.id;
        message.term = self.term;
        if matches!(message.msg_type(), MessageType::MsgRequestVote | MessageType::MsgRequestVoteResponse) {
            self.tell_commit(&mut message);
        }
        self.outbox.push(message);
    }

    /// Takes the messages from the outbox. The caller may send them once the current state is durable.
    pub fn take_messages(&mut self) -> Vec<Message> {
        self.send_proposed();
        self.outbox.take()
    }

    /// Returns the next committed entries to apply, each only once. Their size is limited by
    /// `Config::max_ready_bytes` and by the remainder of `Config::max_unapplied_bytes`.
    pub fn next_committed_entries(&mut self) -> Vec<Entry> {
        let remaining_bytes = self.config.max_unapplied_bytes.saturating_sub(self.log.unapplied_bytes());
        if remaining_bytes == 0 {
            return Vec::new();
        }
        let entries = self.log.next_committed_entries(self.config.max_ready_bytes.min(remaining_bytes));
        self.log.on_handed_out(&entries);
        entries
    }

    /// Takes the linearizable reads whose read index has been confirmed so far.
    pub fn take_read_states(&mut self) -> Vec<ReadState> {
        std::mem::take(&mut self.read_states)
    }

    /// Returns whether there are messages or confirmed reads for the caller to take.
    pub fn has_output(&self) -> bool {
        let unsent = self.role.leader().is_some_and(|leader| leader.unsent);
        unsent || !self.outbox.is_empty() || !self.read_states.is_empty()
    }

    /// Returns the membership as of the last applied change.
    pub fn conf_state(&self) -> ConfState {
        self.membership.to_conf_state()
    }

    /// Returns the state that the caller must persist: the term, the vote and the commit index.
    pub fn hard_state(&self) -> HardState {
        HardState { term: self.term, vote: self.vote, commit: self.log.committed }
    }

    /// Returns the current leader and this peer's role.
    pub fn soft_state(&self) -> SoftState {
        SoftState { leader_id: self.leader_id(), role: self.role() }
    }

    /// Returns a summary of this peer's current state.
    pub fn status(&self) -> Status {
        Status {
            id: self.config.id,
            term: self.term,
            vote: self.vote,
            role: self.role(),
            leader_id: self.leader_id(),
            commit: self.log.committed,
            applied: self.log.applied,
            first_index: self.log.first_index(),
            last: self.log.last_id(),
            transferee: self.transferee(),
        }
    }

    /// Returns the replication progress of `peer`, or `None` if this peer is not the leader or `peer` is not
    /// a member.
    pub fn progress(&self, peer: PeerId) -> Option<ProgressStatus> {
        Some(self.role.leader()?.progress.get(&peer)?.status())
    }

    /// Asserts the invariants of [`Raft`], of the log, and of each progress. Does nothing in release builds.
    pub fn check(&self) {
        // A release build omits the assertions below, but would still run the loop over the followers.
        if !cfg!(debug_assertions) {
            return;
        }
        self.log.check();
        let id = self.config.id;
        match &self.role {
            RoleState::Follower(_) => {}
            RoleState::Candidate(candidate) => {
                debug_assert!(
                    candidate.pre_vote || self.vote == id,
                    "invariant 2 of Raft is violated: a candidate voted for peer {} instead of itself",
                    self.vote
                );
            }
            RoleState::Leader(leader) => {
                debug_assert!(
                    self.vote == id,
                    "invariant 2 of Raft is violated: a leader voted for peer {} instead of itself",
                    self.vote
                );
                debug_assert!(
                    leader.progress.keys().all(|&peer| self.membership.contains(peer)),
                    "invariant 3 of Raft is violated: the leader tracks the progress of a peer that is not a \
                     member"
                );
                leader.progress.values().for_each(Progress::check);
            }
        }
    }
}

/// Creates a message of type `kind` for peer `to`, with all other fields empty.
pub(crate) fn message_to(to: PeerId, kind: MessageType) -> Message {
    Message { to, msg_type: kind as i32, ..Message::default() }
}

/// Returns whether only leaders send messages of this type.
fn is_from_leader(kind: MessageType) -> bool {
    matches!(kind, MessageType::MsgAppend | MessageType::MsgHeartbeat | MessageType::MsgSnapshot)
}

/// Returns whether this message type is local: it comes from the caller, never from a peer, and has no term.
pub(crate) fn is_local(kind: MessageType) -> bool {
    use MessageType::*;
    matches!(kind, MsgHup | MsgBeat | MsgPropose | MsgUnreachable | MsgSnapStatus | MsgCheckQuorum)
}
