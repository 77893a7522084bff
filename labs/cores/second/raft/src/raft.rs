//! One peer: what it knows, and what it answers. Each handler takes a message and returns those that it causes; they get their
//! sender and their term in one place.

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
    /// Its log.
    pub log: RaftLog<S>,
    config: Config,
    term: Term,
    vote: PeerId,
    role: Role,
    /// Who leads `term`; may be ourselves.
    leader: PeerId,
    group: Group,
    /// Membership changes up to here are in `group`.
    changed: Index,
    clock: Clock,

    // Tables. Each belongs to one role, and is empty in the others.
    /// Who has said what to our candidacy.
    ballots: BTreeMap<PeerId, bool>,
    /// What we, the leader, know of the others.
    followers: BTreeMap<PeerId, Follower>,
    /// Reads that wait for us to be confirmed as the leader.
    reads: Vec<Read>,
    /// Reads that we have numbered as a leader.
    numbered: u64,
    /// To whom we hand over.
    heir: PeerId,
    /// No membership change is in the log behind this index.
    last_change: Index,

    // On their way out.
    mail: Vec<Message>,
    served: Vec<ReadState>,
}

/// What a peer counts in ticks.
#[derive(Clone, Debug, Default, Hash)]
struct Clock {
    /// Since there was a reason to wait; for a leader, since it counted who hears it.
    quiet: Ticks,
    /// For so long a peer waits.
    patience: Ticks,
    /// Since a leader's last heartbeats.
    beat: Ticks,
    /// Since any leader was heard.
    heard: Ticks,
}

impl<S: Storage> Raft<S> {
    /// Starts a peer from what is on disk, as a follower.
    ///
    /// # Errors
    /// `InvalidConfig`, `CorruptState` if what is on disk contradicts itself, or what the storage reports.
    pub fn new(config: &Config, storage: S) -> Result<Raft<S>> {
        config.validate()?;
        let found = storage.initial_state()?;
        let log = RaftLog::read(storage, found.hard_state.commit, config.applied)?;
        if log.last().term > found.hard_state.term {
            return Err(Error::CorruptState(format!("the log is ahead of term {}", found.hard_state.term)));
        }
        // Whoever voted or heard a leader before it stopped may still owe something.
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
    /// `ProposalDropped`, `ConfChangePending` or `TooMuchUncommitted` for a refused proposal, `Malformed` for a message that no
    /// correct peer can have sent. Other messages from peers never fail: what cannot be used is dropped, as the network might
    /// have done. `Storage` if the log cannot be read.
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

    /// What is wrong with a message whatever we know.
    fn vet(&self, message: &Message) -> Result<()> {
        let kind = message.msg_type();
        let follows = |(at, entry): (usize, &Entry)| entry.index == message.index + 1 + at as u64;
        let wrong = if message.from == NONE || message.to != self.config.id {
            "it is not from a peer to us"
        } else if message.from == self.config.id && kind != MsgTransferLeader {
            "it is our own"
        } else if message.term == 0
            && matches!(kind, MsgAppend | MsgHeartbeat | MsgSnapshot | MsgRequestVote | MsgRequestPreVote)
        {
            "nobody asks for anything in term 0"
        } else if kind == MsgAppend && !message.entries.iter().enumerate().all(follows) {
            "its entries do not follow each other"
        } else if kind == MsgSnapshot
            && message.snapshot.as_ref().is_none_or(|snapshot| snapshot.metadata.is_none())
        {
            "it brings no snapshot"
        } else {
            return Ok(());
        };
        Err(Error::Malformed(kind.as_str_name(), wrong))
    }

    /// First the terms, then the table.
    fn on_message(&mut self, message: Message) -> Vec<Message> {
        let kind = message.msg_type();
        match kind {
            MsgRequestVote | MsgRequestPreVote if self.owes_a_leader(&message) => return Vec::new(),
            // These speak of a term that nobody has entered.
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
                // That somebody asks is no reason to wait for it.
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

    /// Somebody is behind. Whoever asks something is told the term by a refusal; whoever answers has been overtaken.
    fn correct(&self, message: &Message) -> Vec<Message> {
        let kind = match message.msg_type() {
            MsgAppend | MsgSnapshot => MsgAppendResponse,
            MsgHeartbeat => MsgHeartbeatResponse,
            MsgRequestVote => MsgRequestVoteResponse,
            _ => return Vec::new(),
        };
        vec![Message { reject: true, index: message.index, ..letter(message.from, kind) }]
    }

    /// Every change of role goes through here, and leaves the tables empty.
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

    /// Seals messages: they are from us and of our term, unless they say otherwise.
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

    /// Takes the messages made so far. They may go out once everything before them is durable.
    pub fn take_messages(&mut self) -> Vec<Message> {
        std::mem::take(&mut self.mail)
    }

    /// Hands out committed entries, each once, as many as `Config::max_ready_bytes` and what is left of
    /// `Config::max_unapplied_bytes` allow.
    pub fn next_committed_entries(&mut self) -> Vec<Entry> {
        self.log.give(self.config.max_ready_bytes, self.config.max_unapplied_bytes)
    }

    /// Takes the reads that may be served.
    pub(crate) fn take_served(&mut self) -> Vec<ReadState> {
        std::mem::take(&mut self.served)
    }

    /// Would any of the three above hand out something?
    pub(crate) fn has_output(&self) -> bool {
        !self.mail.is_empty() || !self.served.is_empty() || self.log.has_more(self.config.max_unapplied_bytes)
    }

    /// The group as of the last applied change.
    pub(crate) fn conf_state(&self) -> ConfState {
        self.group.store()
    }

    /// What must be on disk before the next message goes out.
    pub fn hard_state(&self) -> HardState {
        HardState { term: self.term, vote: self.vote, commit: self.log.committed() }
    }

    /// Leader and role.
    pub fn soft_state(&self) -> SoftState {
        SoftState { leader_id: self.leader, role: self.role }
    }

    /// This peer at this moment.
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

    /// What the leader knows of `peer`; `None` if this is no leader, or `peer` no member.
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

/// A message to be filled in.
fn letter(to: PeerId, kind: MessageType) -> Message {
    Message { to, msg_type: kind as i32, ..Message::default() }
}
