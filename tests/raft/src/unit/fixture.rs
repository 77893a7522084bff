//! Test fixture: one Raft peer with its disk, and the code that handles its `Ready`s as a correct application
//! would. After each event, that code persists and fsyncs each `Ready`, sends its messages, applies its
//! committed entries and calls `advance`.

mod basics;

use bytes::Bytes;
use harness::evidence;
use harness::panics;
use prost::Message as _;
use proto::eraftpb::MessageType::{MsgHeartbeat, MsgHeartbeatResponse};
use proto::eraftpb::{ConfChange, ConfState, Entry, EntryType, HardState, Message, MessageType};
use raft::{
    Config, Index, LogId, PeerId, ProgressStatus, ReadMode, ReadState, Ready, Result, Role, Status, Term,
};

use super::logged::{self, LoggedCall};
use super::model_follower::ModelFollower;
use super::msg::{self, at};
use super::{Check, Promise, Scoped, ensure, story};
use crate::check::timeout_ticks_max;
use crate::core::{Core, CoreApi};
use crate::disk::{Disk, chain};

/// Default election timeout of peers in unit tests, in ticks. Equal to the default of `Config`.
pub const ELECTION: u32 = 10;
/// The longest election timeout that a test waits for, in ticks.
#[cfg(any(feature = "part-2aa", feature = "part-2ab"))]
pub(super) const TIMEOUT_MAX: u32 = timeout_ticks_max(ELECTION);
/// Default heartbeat interval of peers in unit tests, in ticks.
pub const HEARTBEAT: u32 = 3;
/// The limit that stops endless loops in unit tests. A test fails if a peer returns this many `Ready`s in a
/// row, or exchanges this many rounds of messages with its followers. No correct peer reaches it.
const ITERATIONS_MAX: usize = 5_000;

/// > Creates a peer from the persisted state in `storage`.
///
/// > A peer that is about to join a group starts with a membership that lacks it, or with an empty one.
const STARTS_FROM_STORAGE: Scoped = Promise::new(
    "raft::raft::Raft::new, 2a-election.md#start",
    "a peer starts from the state in its storage",
    "a store that restarts could not recover its peers",
)
.needed();
/// > `has_ready()` returns true if any field of the next `Ready` would have content, and false otherwise.
///
/// > Every message, new entry and committed entry is returned to the caller once, in order, and without gaps.
const BECOMES_IDLE: Scoped = Promise::new(
    "2a-rawnode.md#ready, 2a-rawnode.md#invariants-to-keep-in-mind",
    "after an event, has_ready() becomes false once all of the event's output has been returned",
    "the store would spin on this peer forever",
)
.needed();
/// > An idle group should exchange only heartbeats and their responses.
const EXCHANGE_TERMINATES: Scoped = Promise::new(
    "§5.3, 2a-replication.md#flow-control",
    "on a network that delivers everything, an exchange of messages terminates",
    "peers that keep responding to each other saturate the network",
)
.needed();
/// > A follower or candidate campaigns when its election timer expires, and immediately on the local message
/// > `MsgHup`. To campaign, a peer enters the next term, votes for itself, and sends a vote request to every
/// > other voter.
const CAMPAIGNS: Scoped = Promise::new(
    "§5.2, 2a-election.md#campaign",
    "a peer that is told to campaign raises its term by one and becomes candidate, or leader if it is alone",
    "without candidates there is never a leader",
)
.needed();
/// > It wins with a majority of all voters, not merely of those that responded.
const MAJORITY_ELECTS: Scoped = Promise::new(
    "§5.2, 2a-election.md#campaign",
    "a candidate becomes leader once a majority, itself included, has granted its vote",
    "the group would have no leader",
)
.needed();
/// > A follower that receives nothing from a leader for its election timeout campaigns.
///
/// > The tests wait for up to `4 * election_ticks`.
const TIMES_OUT: Scoped = Promise::new(
    "§5.2, 2a-election.md#timers",
    "a peer that receives no messages campaigns within 4 * election_ticks ticks",
    "a group whose leader has failed would be unavailable for too long",
)
.needed();

/// > Every peer returns each committed entry once, in log order
const APPLIES: Scoped = Promise::new(
    "2a-replication.md#commit",
    "a peer commits entries, and returns them for applying",
    "the state machine would stall, and the log could never be compacted",
)
.needed();

/// The Raft extensions that a unit test enables, out of those that a real store uses. Each variant also
/// enables the extensions of the variants before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Mode {
    /// Basic Raft, without check-quorum, lease reads or pre-vote. Most tests use this mode.
    Plain,
    /// Enables `Config::check_quorum`.
    CheckQuorum,
    /// Enables `Config::check_quorum` and `ReadMode::Lease`.
    Leases,
    /// Enables `Config::check_quorum`, `ReadMode::Lease` and `Config::pre_vote`.
    PreVote,
}

impl Mode {
    /// All modes, ordered so that each enables one more Raft extension than the previous one.
    pub const ALL: [Mode; 4] = [Mode::Plain, Mode::CheckQuorum, Mode::Leases, Mode::PreVote];
}

/// Builder for a peer's initial state. `Setup::bare(1, 3)` is peer 1 of the group {1, 2, 3}, at its first
/// start.
#[derive(Clone, Debug)]
pub struct Setup {
    api: CoreApi,
    members: ConfState,
    snapshot_id: LogId,
    log: Vec<Term>,
    hard_state: HardState,
    /// The peer's configuration, which tests may modify.
    pub config: Config,
}

impl Setup {
    fn new(api: CoreApi, id: PeerId, voters: u64) -> Setup {
        let config = Config { heartbeat_ticks: HEARTBEAT, election_ticks: ELECTION, ..Config::new(id) };
        let members = ConfState { voters: (1..=voters).collect(), learners: Vec::new() };
        Setup {
            api,
            members,
            snapshot_id: at(0, 0),
            log: Vec::new(),
            hard_state: HardState::default(),
            config,
        }
    }

    /// Returns the default test setup for peer `id` in a group whose voters have the ids `1..=voters`. The
    /// test will call `Raft` directly, without `RawNode`, as the tests of parts 2aa and 2ab do.
    pub fn bare(id: PeerId, voters: u64) -> Setup {
        Setup::new(CoreApi::Bare, id, voters)
    }

    /// Returns the default test setup for peer `id` in a group whose voters have the ids `1..=voters`. The
    /// test will call the peer through `RawNode`.
    pub fn raw(id: PeerId, voters: u64) -> Setup {
        Setup::new(CoreApi::Raw, id, voters)
    }

    /// Sets the group's voters, in place of the default ids from 1 to the group's size.
    pub fn voters(mut self, voters: &[PeerId]) -> Setup {
        self.members.voters = voters.to_vec();
        self
    }

    /// Sets the group's learners.
    pub fn learners(mut self, learners: &[PeerId]) -> Setup {
        self.members.learners = learners.to_vec();
        self
    }

    /// Turns the optional Raft features check-quorum, lease reads and pre-vote on or off for the test peer,
    /// as `mode` selects. With check-quorum, the peer counts as new, so that it may campaign at once.
    pub fn mode(mut self, mode: Mode) -> Setup {
        self.config.check_quorum = mode >= Mode::CheckQuorum;
        self.config.is_new = self.config.check_quorum;
        self.config.read_mode = if mode >= Mode::Leases { ReadMode::Lease } else { ReadMode::Quorum };
        self.config.pre_vote = mode >= Mode::PreVote;
        self
    }

    /// Sets the persisted term, vote and commit index.
    pub fn hard(mut self, term: Term, vote: PeerId, commit: Index) -> Setup {
        self.hard_state = HardState { term, vote, commit };
        self
    }

    /// Sets the persisted log to entries with the given terms, starting right after the snapshot. Raises the
    /// persisted term to at least the last entry's term.
    pub fn log(mut self, terms: &[Term]) -> Setup {
        self.log = terms.to_vec();
        self.hard_state.term = self.hard_state.term.max(terms.last().copied().unwrap_or(0));
        self
    }

    /// Starts the peer from an applied snapshot whose last entry is `base`.
    pub fn compacted(mut self, base: LogId) -> Setup {
        self.snapshot_id = base;
        self.hard_state.term = self.hard_state.term.max(base.term);
        self.hard_state.commit = self.hard_state.commit.max(base.index);
        self.config.applied = self.config.applied.max(base.index);
        self
    }

    /// Sets the applied index, and raises the commit index to at least `index`.
    pub fn applied(mut self, index: Index) -> Setup {
        self.config.applied = index;
        self.hard_state.commit = self.hard_state.commit.max(index);
        self
    }

    /// Sets the seed for the election timeouts.
    pub fn seed(mut self, seed: u64) -> Setup {
        self.config.seed = seed;
        self
    }

    /// Starts the peer.
    pub fn start(self) -> Check<Peer> {
        let mut peer = self.start_with_pending_work()?;
        peer.handle_readys()?;
        Ok(peer)
    }

    /// Starts the peer, but handles no `Ready`.
    pub(super) fn start_with_pending_work(self) -> Check<Peer> {
        let mut disk = Disk::with_conf_state(self.members.clone());
        if self.snapshot_id.index > 0 {
            disk.install_snapshot(msg::snapshot_of(self.snapshot_id, &self.members));
        }
        disk.append(&msg::entries(self.snapshot_id.index + 1, &self.log));
        disk.set_hard_state(self.hard_state);
        let applied = self.config.applied;
        if applied > self.snapshot_id.index {
            disk.set_applied(at(applied, disk.view().term(applied).unwrap_or(0)), 0, None);
        }
        disk.sync();
        let log: Vec<LogId> =
            (self.snapshot_id.index + 1..).zip(&self.log).map(|(i, &term)| at(i, term)).collect();
        let hard_state = self.hard_state;
        let (id, log, members) =
            (self.config.id, msg::describe_log(&log), msg::describe_members(&self.members));
        let state = format!(
            "term {}, vote {}, commit {}, log {log}",
            hard_state.term, hard_state.vote, hard_state.commit
        );
        story::note_start(id, format!("peer {id} of {members} starts: {state}"));
        let default = Setup::new(self.api, id, 0).seed(self.config.seed).config;
        story::note_options(&format!("peer {id}"), &self.config, &default);
        Peer::open(self.api, self.config, disk)
    }

    /// Starts the peer and makes it leader of the next term. Discards the messages that it sent meanwhile.
    pub fn leader(self) -> Check<Peer> {
        let mut peer = self.start()?;
        peer.win_election()?;
        peer.take_messages();
        Ok(peer)
    }
}

/// A Raft peer under test, with its disk and the code that persists, sends and applies its `Ready`s.
pub struct Peer {
    /// The Raft implementation under test. Public for tests that handle its `Ready`s themselves.
    pub core: Core,
    /// The entries that were applied to the state machine, in order.
    pub applied: Vec<Entry>,
    /// Reads that were confirmed, in order.
    pub reads: Vec<ReadState>,
    /// The result of the last delivered message, campaign or proposal.
    pub answer: Result<()>,
    pub(super) api: CoreApi,
    config: Config,
    outbox: Vec<Message>,
}

impl Peer {
    fn open(api: CoreApi, config: Config, disk: Disk) -> Check<Peer> {
        let core = match Core::start(api, &config, disk) {
            Ok(core) => core,
            Err(error) => return Err(STARTS_FROM_STORAGE.broken(format!("start failed: {error}"))),
        };
        let (applied, reads, outbox) = (Vec::new(), Vec::new(), Vec::new());
        Ok(Peer { core, applied, reads, answer: Ok(()), api, config, outbox })
    }

    /// Returns the peer's id.
    pub fn id(&self) -> PeerId {
        self.config.id
    }

    /// Returns the status that the peer reports.
    pub fn status(&self) -> Status {
        self.core.status()
    }

    /// Returns the peer's role.
    pub fn role(&self) -> Role {
        self.status().role
    }

    /// Returns the peer's term.
    pub fn term(&self) -> Term {
        self.status().term
    }

    /// Returns the peer's commit index.
    pub fn commit(&self) -> Index {
        let status = self.status();
        Peer::depends_on_commit_of(status.role);
        status.commit
    }

    /// Returns the index and term of each persisted entry.
    pub fn log(&self) -> Vec<LogId> {
        self.disk_entries().iter().map(|entry| at(entry.index, entry.term)).collect()
    }

    /// Returns the persisted entries.
    pub fn disk_entries(&self) -> Vec<Entry> {
        self.core.storage().durable().entries.clone()
    }

    /// Returns the persisted term, vote and commit index.
    pub fn disk_state(&self) -> HardState {
        self.core.storage().durable().hard_state
    }

    /// Returns the replication progress of `peer`, if this peer is the leader.
    pub fn progress(&self, peer: PeerId) -> Option<ProgressStatus> {
        self.core.progress(peer)
    }

    /// Formats the peer's state as one line, for failure reports.
    pub fn describe(&self) -> String {
        let Status { id, term, vote, role, leader_id, commit, last, transferee, .. } = self.status();
        let transfer = if transferee == 0 { String::new() } else { format!(", transferee {transferee}") };
        format!(
            "peer {id} is {role:?} in term {term}, vote {vote}, leader {leader_id}, commit {commit}, last \
             entry {}@{}{transfer}",
            last.index, last.term
        )
    }

    /// Returns the core for one call that appears in the event log. No `Ready` is handled after it.
    pub(super) fn call(&mut self) -> LoggedCall<'_> {
        LoggedCall { id: self.id(), core: &mut self.core }
    }

    /// Delivers a message to the peer and handles the resulting `Ready`s. Stores the result of `step` in
    /// `answer`.
    pub fn receive(&mut self, message: Message) -> Check {
        let is_heartbeat = matches!(message.msg_type(), MsgHeartbeat | MsgHeartbeatResponse);
        let before = self.status();
        Peer::depends_on_steps_of(&before, &message);
        let sent_before = self.outbox.len();
        self.answer = self.call().step(message);
        self.handle_readys()?;
        let only_responds = self.outbox[sent_before..].iter().all(|sent| msg::is(sent, MsgHeartbeatResponse));
        if is_heartbeat && only_responds && self.status() == before {
            story::was_idle();
        }
        Ok(())
    }

    /// Delivers a message on which the peer may legally panic: one that correct peers never send, or one that
    /// arrives while the disk fails. Returns `true` if the peer did not panic. Does not handle the resulting
    /// `Ready`s.
    pub fn receive_allowing_panic(&mut self, message: Message) -> bool {
        let line =
            format!("peer {} receives {} (a panic is allowed here)", self.id(), msg::describe(&message));
        story::note_at(self.id(), message.from, line);
        allow_panic(|| self.answer = self.core.step(message)).is_some()
    }

    /// Ticks the peer `ticks` times, and handles its `Ready`s after each tick.
    pub fn tick(&mut self, ticks: u32) -> Check {
        for _ in 0..ticks {
            Peer::depends_on_timer_of(self.role());
            self.call().tick();
            self.handle_readys()?;
        }
        Ok(())
    }

    /// Ticks the peer until it campaigns, and returns the number of ticks.
    pub fn tick_until_campaign(&mut self) -> Check<u32> {
        let term = self.term();
        for ticks in 1..=timeout_ticks_max(self.config.election_ticks) {
            self.tick(1)?;
            if self.term() > term {
                return Ok(ticks);
            }
        }
        Err(TIMES_OUT.broken(format!(
            "{} ticks passed without any message, but peer {} is still in term {term}",
            timeout_ticks_max(self.config.election_ticks),
            self.id()
        )))
    }

    /// Makes the peer campaign now. Fails unless it becomes candidate or leader of the next term.
    pub fn campaign(&mut self) -> Check {
        let before = self.status();
        Peer::depends_on_campaign();
        self.answer = self.call().campaign();
        self.handle_readys()?;
        let now = self.status();
        let has_campaigned =
            matches!(now.role, Role::Candidate | Role::Leader) && now.term == before.term + 1;
        ensure!(
            CAMPAIGNS,
            has_campaigned,
            "the peer was told to campaign in term {}; now {}",
            before.term,
            self.describe()
        );
        Ok(())
    }

    /// Makes the peer campaign, and grants it votes until it is the leader.
    pub fn win_election(&mut self) -> Check {
        self.campaign()?;
        let term = self.term();
        let others: Vec<PeerId> = self.others();
        for &other in &others {
            if self.role() != Role::Leader {
                self.receive(msg::grant(other, self.id(), term))?;
            }
        }
        let won = self.role() == Role::Leader && self.term() == term;
        ensure!(
            MAJORITY_ELECTS,
            won,
            "peers {others:?} granted their votes for term {term}, but the candidate did not become its \
             leader; state now: {}",
            self.describe()
        );
        Ok(())
    }

    /// Returns the ids of all voters except this peer, according to this peer's current membership.
    pub fn others(&self) -> Vec<PeerId> {
        self.core.conf_state().voters.into_iter().filter(|&peer| peer != self.id()).collect()
    }

    /// Proposes an entry and handles the resulting `Ready`s. Stores the result of the proposal in `answer`.
    pub fn propose(&mut self, data: &str) -> Check {
        self.answer = self.call().propose(Bytes::copy_from_slice(data.as_bytes()));
        self.handle_readys()
    }

    /// Proposes a membership change and handles the resulting `Ready`s. Stores the result of the proposal in
    /// `answer`.
    pub fn propose_conf_change(&mut self, change: &ConfChange) -> Check {
        self.answer = self.call().propose_conf_change(change);
        self.handle_readys()
    }

    /// Takes the messages that the peer has sent since the last call.
    pub fn take_messages(&mut self) -> Vec<Message> {
        std::mem::take(&mut self.outbox)
    }

    /// Takes the messages sent since the last call, and returns those of type `kind`.
    pub fn take_messages_of_type(&mut self, kind: MessageType) -> Vec<Message> {
        self.take_messages().into_iter().filter(|message| msg::is(message, kind)).collect()
    }

    /// Compacts the log up to `index`. Fails unless that entry is applied.
    pub fn compact(&mut self, index: Index) -> Check {
        let applied = self.core.storage().view().applied.index;
        ensure!(
            APPLIES,
            applied >= index,
            "the entries up to index {index} should be applied by now, but they were returned for applying only \
             up to {applied}; state now: {}",
            self.describe()
        );
        story::note(format!("the log of peer {} is compacted up to {index}", self.id()));
        self.core.storage_mut().compact(index);
        self.core.storage_mut().sync();
        Ok(())
    }

    /// Crashes the peer and restarts it from its disk. The state machine keeps its applied index.
    pub fn restart(self) -> Check<Peer> {
        let Peer { core, config, api, .. } = self;
        let mut disk = core.storage().clone();
        disk.crash(0);
        let applied = disk.view().applied.index;
        story::note(format!("peer {} crashes and restarts from its disk", config.id));
        let mut peer = Peer::open(api, Config { applied, is_new: false, ..config }, disk)?;
        peer.handle_readys()?;
        Ok(peer)
    }

    /// Exchanges messages with `models`, minimal correct followers, until the peer sends nothing more.
    /// Messages to other peers are dropped.
    pub fn exchange_with(&mut self, models: &mut [ModelFollower]) -> Check {
        for _ in 0..ITERATIONS_MAX {
            let sent = self.take_messages();
            if sent.is_empty() {
                return Ok(());
            }
            for message in sent {
                let Some(model) = models.iter_mut().find(|model| model.id == message.to) else { continue };
                if let Some(response) = model.answer(&message)? {
                    self.receive(response)?;
                }
            }
        }
        Err(EXCHANGE_TERMINATES.broken(format!(
            "peer {} and its followers still exchange messages after {ITERATIONS_MAX} rounds",
            self.id()
        )))
    }

    /// Exchanges messages with the followers `models` like [`Peer::exchange_with`], now and after each tick
    /// of the next `intervals` heartbeat intervals.
    pub fn exchange_for(&mut self, intervals: u32, models: &mut [ModelFollower]) -> Check {
        self.exchange_with(models)?;
        for _ in 0..intervals * self.config.heartbeat_ticks {
            self.tick(1)?;
            self.exchange_with(models)?;
        }
        Ok(())
    }

    /// Lets heartbeat intervals pass until the followers `models` have the leader's last entry, at most two for each
    /// entry. A test whose subject is not the speed of replication uses this.
    #[cfg(feature = "part-2ab")]
    pub(super) fn catch_up(&mut self, models: &mut [ModelFollower]) -> Check {
        let last = self.status().last;
        for _ in 0..2 * last.index {
            if models.iter().all(|model| model.last() == last) {
                break;
            }
            self.exchange_for(1, models)?;
        }
        Ok(())
    }

    /// Persists, sends and applies one `Ready` after another until the peer has no work left.
    pub fn handle_readys(&mut self) -> Check {
        for _ in 0..ITERATIONS_MAX {
            if !self.core.has_ready() {
                return Ok(());
            }
            let ready = self.core.ready();
            logged::note_ready(self.id(), &ready);
            let is_idle = is_empty(&ready);
            self.persist_ready(&ready);
            self.outbox.extend(ready.messages.iter().cloned());
            self.reads.extend(ready.read_states.iter().cloned());
            let applied = self.apply_ready(&ready);
            self.core.advance(ready);
            if applied > 0 {
                self.core.advance_apply(applied);
            }
            // Without `RawNode`, only an empty `Ready` shows that no work is left.
            if is_idle && self.api == CoreApi::Bare {
                return Ok(());
            }
        }
        Err(BECOMES_IDLE
            .broken(format!("peer {} still has a Ready after {ITERATIONS_MAX} Readys in a row", self.id())))
    }

    /// Persists and fsyncs the snapshot, entries and hard state of `ready`.
    pub fn persist_ready(&mut self, ready: &Ready) {
        let disk = self.core.storage_mut();
        if let Some(snapshot) = &ready.snapshot {
            disk.install_snapshot(snapshot.clone());
        }
        disk.append(&ready.entries);
        if let Some(hard_state) = ready.hard_state {
            disk.set_hard_state(hard_state);
        }
        disk.sync();
    }

    /// Applies the committed entries of `ready`. Returns the last index that was applied or installed from a
    /// snapshot, or 0 if there was none.
    pub fn apply_ready(&mut self, ready: &Ready) -> Index {
        let installed = ready.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.as_ref());
        let mut last = installed.map_or(0, |meta| meta.index);
        for entry in &ready.committed_entries {
            let conf_state = (entry.entry_type() == EntryType::EntryConfChange).then(|| {
                let change = ConfChange::decode(entry.data.clone()).unwrap_or_default();
                self.call().apply_conf_change(entry.index, &change)
            });
            let digest = chain(self.core.storage().view().digest, entry);
            self.core.storage_mut().set_applied(at(entry.index, entry.term), digest, conf_state);
            last = entry.index;
            self.applied.push(entry.clone());
        }
        self.core.storage_mut().sync();
        last
    }
}

/// Runs `steps`, in which the code under test may panic, and returns `None` if it does. A function that is not
/// written yet, a hang and a panic of the test itself still end the test.
pub(super) fn allow_panic<T>(steps: impl FnOnce() -> T) -> Option<T> {
    let panic = match panics::catch(steps) {
        Ok(result) => return Some(result),
        Err(panic) => panic,
    };
    // In a replay, the harness raises the recorded panics.
    let is_harness_panic = panic.is_ours() && evidence::mode() != evidence::Mode::Read;
    assert!(
        !is_harness_panic && panic.not_implemented().is_none() && !panic.is_interruption(),
        "{}",
        panic.message
    );
    None
}

/// Returns whether a `Ready` contains no work.
pub fn is_empty(ready: &Ready) -> bool {
    let nothing_to_write = ready.hard_state.is_none() && ready.snapshot.is_none() && ready.entries.is_empty();
    let nothing_to_do = ready.messages.is_empty() && ready.committed_entries.is_empty();
    nothing_to_write && nothing_to_do && ready.soft_state.is_none() && ready.read_states.is_empty()
}
