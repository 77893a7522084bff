//! The peer under test. Every call passes the checker, and a test decides when each `Ready` is handled.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use proto::eraftpb::MessageType::{MsgAppendResponse, MsgRequestVote, MsgRequestVoteResponse};
use proto::eraftpb::{Entry, Message};
use raft::{Config, Index, LogId, NONE, PeerId, Ready, Role, Status, Term};
use verdict::Layers;

use crate::check::{self, Checker, Violation, describe_status};
use crate::core::{Core, CoreApi, Input};
use crate::disk::Disk;
use crate::host::{CallResult, Host};
use crate::unit::fixture::is_empty;
use crate::unit::{Check, Fail, Promise, Scoped, ensure, kinds, logged, msg, story};

/// The id of the peer under test.
pub const ID: PeerId = 1;
/// The most `Ready`s that one event may cause. No correct peer reaches it with logs as short as these.
const READYS_MAX: usize = 200;

/// > `has_ready()` returns true if any field of the next `Ready` would have content, and false otherwise.
const HAS_READY: Scoped = Promise::new(
    "2a-rawnode.md#ready",
    "has_ready() is true if and only if the next Ready has content",
    "the caller would miss work, or loop forever",
)
.needed();
/// > Every peer returns each committed entry once, in log order, and at most `max_ready_bytes` at a time,
/// > even if the state machine has not finished the earlier ones.
const APPLIES: Scoped = Promise::new(
    "2a-replication.md#commit",
    "a peer returns every committed entry, even while applying lags",
    "the state machine would stall",
)
.needed();
/// > When the caller reports them as persisted, they leave the tail. Entries that were appended in the
/// > meantime stay in it.
const WRITES_ONCE: Scoped = Promise::new(
    "2a-replication.md#log",
    "entries leave the in-memory tail when they are reported as persisted, and not before",
    "an acknowledged entry would never reach the disk, or entries would be written again and again",
)
.needed();
/// > The `applied` index is the one that the caller last passed to `advance_apply`.
const APPLIED: Scoped = Promise::new(
    "2a-rawnode.md#advance",
    "advance does not change the applied index",
    "the peer would count a membership change as applied too early",
)
.needed();
/// > It is never returned for applying before it has been returned for writing, although both can happen in
/// > the same `Ready`.
const PERSIST_BEFORE_APPLY: Scoped = Promise::new(
    "2a-rawnode.md#advance",
    "an entry is returned for writing no later than for applying",
    "after a crash, the state machine would be ahead of the log",
)
.needed();
/// > The hard state and the soft state have not changed since the start.
///
/// > Nothing is returned for writing, because the log is already on disk.
const FIRST_READY_ONLY_COMMITTED: Scoped = Promise::new(
    "2a-rawnode.md#restart",
    "the first Ready after a start contains only committed entries",
    "the caller would persist and report changes that did not happen",
)
.needed();
/// > It rejects local message types with an error, and changes nothing.
const REJECTS_LOCAL_MESSAGES: Scoped = Promise::new(
    "2a-rawnode.md#step",
    "RawNode::step rejects local message types in every role, whatever their term",
    "a remote peer could make this one campaign or send heartbeats",
)
.owned_by("2ac::local_messages_are_refused");

/// > A peer grants at most one vote per term, first come, first served (§5.2).
///
/// > A vote holds for the whole term, even if the candidate gives up.
const ONE_VOTE: Scoped = Promise::new(
    "2a-election.md#votes",
    "a peer keeps its vote for the whole term, and grants it to no other candidate",
    "the term could have two leaders",
)
.needed();

/// Converts a violated rule of the checker into the failure of a unit test.
fn violation_to_failure(violation: Violation) -> Fail {
    let Violation { rule, seen, .. } = violation;
    let promised = format!("{} (rule {})", rule.promised, rule.id);
    Fail { promised, seen, section: rule.section, why: rule.why.to_owned() }
}

/// The peer under test, with its host and its checker.
#[derive(Clone)]
pub struct Driver {
    host: Host,
    checker: Checker,
    pub api: CoreApi,
    pub config: Config,
    /// Whether the state machine has stopped applying entries.
    is_apply_stopped: bool,
    /// Whether no call has been made since the peer last had no `Ready`.
    pub is_settled: bool,
    /// The `Ready` that was taken, but is not written or advanced yet.
    outstanding_ready: Option<Ready>,
    /// The last index that was returned for applying, or installed from a snapshot.
    returned_commit_index: Index,
    /// The messages that were sent and that the test has not taken yet.
    pub sent: Vec<Message>,
    /// The number of confirmed reads that the peer has returned.
    pub read_count: usize,
    /// The highest index that the peer has acknowledged in each term.
    pub acknowledged: BTreeMap<Term, Index>,
    /// The terms in which the peer has requested votes.
    pub campaign_terms: BTreeSet<Term>,
}

impl Driver {
    /// Starts the peer from `disk`, and with it a new event log.
    pub fn start(api: CoreApi, config: Config, disk: Disk) -> Check<Driver> {
        let image = disk.view();
        let (members, log) =
            (msg::describe_members(&image.conf_state), msg::describe_entries(&image.entries));
        story::forget();
        story::note_start(
            ID,
            format!("peer {ID} of {members} starts: term {}, log {log}", image.hard_state.term),
        );
        story::note_options("peer 1", &config, &Config { seed: config.seed, ..Config::new(ID) });
        let Config { election_ticks, heartbeat_ticks, check_quorum, .. } = config;
        let voters = image.conf_state.voters.clone();
        let setup = check::Setup { voters, election_ticks, heartbeat_ticks, check_quorum };
        // The invariants need the state of every peer, but only this one is real.
        let mut checker = Checker::new(setup, Layers { invariants: false, ..Layers::ALL });
        let host = Host::boot(ID, api, &config, disk, &mut checker).map_err(violation_to_failure)?;
        let (sent, reads, acknowledged, campaigns) = Default::default();
        let (lags, is_settled, taken, returned) = (false, true, None, 0);
        Ok(Driver {
            host,
            checker,
            api,
            config,
            is_apply_stopped: lags,
            is_settled,
            outstanding_ready: taken,
            returned_commit_index: returned,
            sent,
            read_count: reads,
            acknowledged,
            campaign_terms: campaigns,
        })
    }

    /// Runs `check` on a copy of the peer. If it passes, its events are removed from the event log.
    pub fn check_on_copy(&self, check: impl FnOnce(&mut Driver) -> Check) -> Check {
        story::branch(|| check(&mut self.clone()))
    }

    pub fn status(&self) -> Status {
        self.host.status()
    }

    pub fn core(&self) -> &Core {
        self.host.core()
    }

    pub fn disk_mut(&mut self) -> &mut Disk {
        self.host.disk_mut()
    }

    pub fn describe(&self) -> String {
        describe_status(&self.status())
    }

    /// Returns whether the peer has been the leader of `term`.
    pub fn has_led(&self, term: Term) -> bool {
        self.checker.leader_of(term) == Some(ID)
    }

    /// Takes the messages that the peer has sent since the last call.
    pub fn take_messages(&mut self) -> Vec<Message> {
        std::mem::take(&mut self.sent)
    }

    /// Makes one call, and logs it as "peer 1 `description`". Handles no `Ready`.
    pub fn call(&mut self, description: &str, input: Input<'_>) -> Check<CallResult> {
        story::note_at(ID, 0, format!("peer {ID} {description}"));
        self.call_unlogged(input)
    }

    fn call_unlogged(&mut self, input: Input<'_>) -> Check<CallResult> {
        let before = self.status();
        self.is_settled = false;
        let result = self.host.call(input, &mut self.checker).map_err(violation_to_failure)?;
        let after = self.status();
        logged::note_change(ID, &before, &after);
        if after.vote != before.vote {
            self.check_vote(before.term, before.vote)?;
        }
        Ok(result.inspect_err(|error| logged::note_error(ID, error)))
    }

    /// Checks that the peer, if it is still in `term`, has kept its `vote`. The checker counts this rule
    /// among the invariants, which are off.
    fn check_vote(&self, term: Term, vote: PeerId) -> Check {
        let now = self.status();
        let is_kept = vote == NONE || now.term != term || now.vote == vote;
        ensure!(ONE_VOTE, is_kept, "the vote of term {term} went to {vote}; now {}", self.describe());
        Ok(())
    }

    /// Delivers a message. Handles no `Ready`.
    pub fn step(&mut self, message: &Message) -> Check {
        if kinds::is_from_leader(message.msg_type()) {
            self.checker.assume_leader(message.term, message.from);
        }
        self.call(&format!("receives {}", msg::describe(message)), Input::Step(message)).map(drop)
    }

    /// Proposes an entry of three bytes. Handles no `Ready`.
    pub fn propose(&mut self) -> Check<CallResult> {
        self.call("is asked to propose an entry", Input::Propose(&Bytes::from_static(b"put")))
    }

    /// Ticks the peer, and handles its `Ready`s after each tick.
    pub fn tick(&mut self, ticks: u32) -> Check {
        story::note_at(
            ID,
            0,
            format!(
                "peer {ID} ticks {}",
                if ticks == 1 { "once".to_owned() } else { format!("{ticks} times") }
            ),
        );
        for _ in 0..ticks {
            drop(self.call_unlogged(Input::Tick)?);
            self.handle_readys()?;
        }
        Ok(())
    }

    /// Takes the next `Ready`, if there is one. The next [`Driver::handle_readys`] writes and advances it.
    pub fn take_ready(&mut self) -> Check {
        story::note_at(ID, 0, format!("peer {ID} returns a Ready, which the caller is slow to write"));
        self.outstanding_ready = self.host.take_ready(&mut self.checker).map_err(violation_to_failure)?;
        Ok(())
    }

    /// Handles `Ready`s until the peer has none.
    pub fn handle_readys(&mut self) -> Check {
        if let Some(ready) = self.outstanding_ready.take() {
            story::note_at(ID, 0, format!("peer {ID} is told that the slow Ready is written"));
            self.handle_ready(ready)?;
        }
        for _ in 0..READYS_MAX {
            match self.host.take_ready(&mut self.checker).map_err(violation_to_failure)? {
                Some(ready) => self.handle_ready(ready)?,
                None => {
                    self.is_settled = true;
                    let (returned, commit) = (self.returned_commit_index, self.status().commit);
                    ensure!(
                        APPLIES,
                        returned >= commit,
                        "peer {ID} has committed index {commit}, but returned entries only up to {returned}"
                    );
                    return Ok(());
                }
            }
        }
        Err(HAS_READY.broken(format!("peer {ID} still has a Ready after {READYS_MAX} in a row")))
    }

    fn handle_ready(&mut self, ready: Ready) -> Check {
        logged::note_ready(ID, &ready);
        self.host.write(&ready);
        self.host.sync();
        self.check_committed(&ready.committed_entries)?;
        for message in &ready.messages {
            if msg::is(message, MsgAppendResponse) && !message.reject {
                let index = self.acknowledged.entry(message.term).or_default();
                *index = message.index.max(*index);
            } else if msg::is(message, MsgRequestVote) {
                self.campaign_terms.insert(message.term);
            } else if msg::is(message, MsgRequestVoteResponse) && !message.reject {
                self.check_vote(message.term, message.to)?;
            }
        }
        self.read_count += ready.read_states.len();
        self.sent.extend(ready.messages.iter().cloned());
        let installed = ready.snapshot.as_ref().map(|snapshot| crate::disk::snapshot_id(snapshot).index);
        let last = ready.committed_entries.last().map(|entry| entry.index);
        self.returned_commit_index = last.or(installed).unwrap_or(self.returned_commit_index);
        let committed = ready.committed_entries.clone();
        let written = ready.entries.last().map(|entry| msg::at(entry.index, entry.term));
        let before = self.status().applied;
        let advance = if self.is_apply_stopped { Host::advance_without_applying } else { Host::advance };
        advance(&mut self.host, ready, &mut self.checker).map_err(violation_to_failure)?;
        let after = self.status().applied;
        ensure!(
            APPLIED,
            installed.is_some() || after == before,
            "advance moved the applied index of peer {ID} from {before} to {after}"
        );
        // The entries after a newer snapshot must be written again.
        let has_snapshot = self.status().first_index > self.host.disk().view().base.index + 1;
        let is_in_log = |id: &LogId| !has_snapshot && self.core().log_term(id.index) == Some(id.term);
        if let Some(written) = written.filter(is_in_log) {
            let tail = self.core().unwritten();
            let has_left = tail.first().is_none_or(|first| first.index > written.index);
            ensure!(
                WRITES_ONCE,
                has_left,
                "entries up to index {} are persisted, but the tail of peer {ID} is {}",
                written.index,
                msg::describe_log(&tail)
            );
        }
        if !self.is_apply_stopped && !committed.is_empty() {
            self.host.apply(&committed, &mut self.checker).map_err(violation_to_failure)?;
            self.host.sync();
        }
        Ok(())
    }

    /// Checks the committed entries of a `Ready` that has just been written.
    fn check_committed(&self, entries: &[Entry]) -> Check {
        let Some(last) = entries.last() else { return Ok(()) };
        let is_written = self.host.disk().view().term(last.index) == Some(last.term);
        ensure!(
            PERSIST_BEFORE_APPLY,
            is_written || self.api == CoreApi::Bare,
            "peer {ID} returned {} for applying, but not for writing",
            msg::describe_entries(entries)
        );
        Ok(())
    }

    /// Checks that a settled peer has its whole log on disk, and withholds no work.
    pub fn check_persisted(&self) -> Check {
        let (last, disk) = (self.status().last, self.host.disk().view());
        if last.index == 0 {
            return Ok(());
        }
        let on_disk = msg::at(disk.last_index(), disk.term(disk.last_index()).unwrap_or(0));
        ensure!(
            WRITES_ONCE,
            on_disk == last,
            "the log of peer {ID} ends with {}, but its disk ends with {}, and it has nothing to persist",
            msg::describe_log(&[last]),
            msg::describe_log(&[on_disk])
        );
        if self.api == CoreApi::Raw {
            let ready = self.core().clone().ready();
            ensure!(
                HAS_READY,
                self.has_nothing_new(&ready),
                "has_ready() of peer {ID} is false, but ready() returns {ready:?}"
            );
        }
        Ok(())
    }

    /// Returns whether `ready` is empty, except for a soft state and for the hard state that is on disk
    /// already. The checker verifies that every change of the soft state is reported.
    fn has_nothing_new(&self, ready: &Ready) -> bool {
        let hard_state = ready.hard_state.filter(|state| *state != self.host.disk().view().hard_state);
        is_empty(&Ready { hard_state, soft_state: None, ..ready.clone() })
    }

    /// Stops the state machine, so that the applied index lags from now on.
    pub fn stop_applying(&mut self) {
        story::note(format!("the state machine of peer {ID} stops applying entries"));
        self.is_apply_stopped = true;
    }

    /// Compacts the log up to `index`, or up to the applied index if that is lower.
    pub fn compact(&mut self, index: Index) -> Check {
        let index = index.min(self.host.disk().view().applied.index);
        story::note(format!("the log of peer {ID} is compacted up to {index}"));
        self.host.compact(index, &mut self.checker).map_err(violation_to_failure)?;
        self.host.sync();
        Ok(())
    }

    /// Crashes the peer, which must be settled, and restarts it from its disk.
    pub fn restart(&mut self) -> Check {
        story::note(format!("peer {ID} crashes and restarts from its disk"));
        let (before, disk) = (self.status(), self.host.clone().crash(0));
        self.returned_commit_index = disk.view().applied.index;
        self.host =
            Host::boot(ID, self.api, &self.config, disk, &mut self.checker).map_err(violation_to_failure)?;
        self.check_vote(before.term, before.vote)?;
        if self.api == CoreApi::Raw && self.core().has_ready() {
            let rest = Ready { committed_entries: Vec::new(), ..self.core().clone().ready() };
            ensure!(
                FIRST_READY_ONLY_COMMITTED,
                self.has_nothing_new(&rest),
                "the first Ready of peer {ID} also contains {rest:?}"
            );
        }
        self.handle_readys()
    }

    /// Checks that `RawNode::step` rejects each local message type, with and without a term.
    pub fn rejects_local_types(&self) -> Check {
        let before = self.status();
        for kind in kinds::never_sent() {
            for (from, term) in [(ID, 0), (2, 0), (2, before.term), (2, before.term + 1)] {
                let message = msg::message(kind, from, ID, term);
                let mut core = self.core().clone();
                let result = core.step(message.clone());
                let is_rejected = result.is_err() && core.status() == before && !core.has_ready();
                ensure!(
                    REJECTS_LOCAL_MESSAGES,
                    is_rejected,
                    "step returned {result:?} for {}; before it, {}; after it, {}, and has_ready() is {}",
                    msg::describe(&message),
                    self.describe(),
                    describe_status(&core.status()),
                    core.has_ready()
                );
            }
        }
        Ok(())
    }

    pub fn is_leader(&self) -> bool {
        self.status().role == Role::Leader
    }

    /// Returns whether `peer` is a voter according to the peer under test.
    pub fn is_voter(&self, peer: PeerId) -> bool {
        self.core().conf_state().voters.contains(&peer)
    }
}
