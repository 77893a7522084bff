//! The three phases of a Raft group's simulation run: faults, convergence without faults, and a final crash
//! of the leader. See [`harness::progress_timeout`].

use harness::plan::TICK_US;
use harness::progress_timeout::{self, DOWN_MS, GRACE_US, ProgressTimeout, WATCH_US};
use harness::rng::Stream;
use harness::rule::{Rule, Violation};
use raft::Status;
use verdict::Knobs;

use super::World;
use super::calm::Calm;
use super::event::Event;
use super::laws;
use super::node::Fuse;
use super::stop::Stop;
use super::story::What;
use crate::check::role_name;

/// Number of election timeouts for which a leader that all peers follow must stay leader once the faults have
/// ended.
const WATCHED: u64 = 10;

/// The phase that a simulation run is in, from fault injection to the final crash of the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// First phase: faults are injected.
    Chaos,
    /// Second phase: the faults have ended, and the group must converge.
    Settle,
    /// The phase in which an election test checks that leadership is stable once the faults have ended.
    ///
    /// Peer `leader` must remain the leader of `term` until the virtual time `until`. `sent` is the number of
    /// messages that the group sent before this phase.
    Watched { until: u64, term: u64, leader: u64, sent: u64 },
    /// The phase that checks that the group works again after the faults. A client proposes one new command,
    /// and every member must apply it. `command` identifies that command by its sequence number, and is
    /// `None` until a leader has accepted it.
    Serve { command: Option<u64> },
    /// The phase that runs three checks, one after another, on the fault-free group:
    ///
    /// 1. The leader confirms a read.
    /// 2. The idle group sends few messages.
    /// 3. A leader transfer completes.
    ///
    /// The field says which of the three is running.
    Calm(Calm),
    /// The run's last phase, which tests failover: the simulation crashes the leader, restarts it, and waits
    /// for the group to converge. `leader` is its position in the list of nodes. `life` is the number of
    /// times that it had started before the crash, which tells whether it has restarted yet.
    Fall { leader: usize, life: u64 },
    /// The run has finished.
    Over,
}

/// The state that moves a simulation run through its phases: faults, convergence without faults, and a final
/// crash of the leader.
pub struct Acts {
    stage: Stage,
    /// Whether the simulation has already triggered the leader crash with which every run ends.
    fell: bool,
    /// Earliest virtual time, in microseconds, at which the simulation checks whether the group has
    /// converged. It is a grace period after the end of the faults.
    settles_at: u64,
    progress_timeout: ProgressTimeout<Progress>,
    /// The membership as of the highest index that any peer has applied.
    members: Vec<u64>,
    members_at: u64,
    /// Every peer that was ever a member.
    ever: Vec<u64>,
    election_us: u64,
}

/// A measurement of how far a Raft group has got, for detecting that it is stuck. It holds the leader's term,
/// and sums of the peers' applied, commit, match and next indexes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Progress {
    applied: u64,
    committed: u64,
    term: u64,
    matched: u64,
    /// The sum of the leader's next indexes for its followers. A decrease counts as progress, because the
    /// leader may need many rejected appends to find where a follower's log matches its own.
    next: u64,
}

impl progress_timeout::Progress for Progress {
    fn grew_since(&self, before: &Progress) -> bool {
        let replicates = self.matched > before.matched || self.next < before.next;
        self.applied > before.applied
            || self.committed > before.committed
            || (self.term == before.term && replicates)
    }

    /// Returns the best progress that the group has reached in either this measurement or the earlier one,
    /// `before`.
    ///
    /// For the applied, commit and match indexes, higher is better. For the next indexes, lower is better,
    /// because a leader lowers them while it looks for the point where a follower's log matches. A new leader
    /// resets the match and next indexes, so their earlier values are ignored if the term has changed.
    fn best(&self, before: &Progress) -> Progress {
        let applied = self.applied.max(before.applied);
        let committed = self.committed.max(before.committed);
        if self.term != before.term {
            return Progress { applied, committed, ..*self };
        }
        let (matched, next) = (self.matched.max(before.matched), self.next.min(before.next));
        Progress { applied, committed, matched, next, term: self.term }
    }
}

impl Acts {
    /// Creates the tracker of a simulation run's phases. It starts in the first phase, in which faults are
    /// injected.
    pub fn new(knobs: &Knobs) -> Acts {
        let members: Vec<u64> = (1..=knobs.nodes).collect();
        let election_us = u64::from(knobs.election_ticks) * TICK_US;
        Acts {
            stage: Stage::Chaos,
            fell: false,
            settles_at: 0,
            progress_timeout: ProgressTimeout::new(election_us, Progress::default()),
            ever: members.clone(),
            members,
            members_at: 0,
            election_us,
        }
    }

    /// Returns whether the simulation run is complete, which means that the faults and all checks that follow
    /// them have finished.
    pub fn is_over(&self) -> bool {
        self.stage == Stage::Over
    }

    /// Returns whether the fault phase has ended.
    pub fn healed(&self) -> bool {
        self.stage != Stage::Chaos
    }

    /// Records the members, including learners, according to a peer that has applied up to `index`.
    pub fn note_members(&mut self, index: u64, members: &[u64]) {
        if index > self.members_at {
            self.members_at = index;
            self.members = members.to_vec();
            self.ever.extend(members);
        }
    }

    /// Whether the peer was ever a member.
    pub fn was_member(&self, id: u64) -> bool {
        self.ever.contains(&id)
    }

    /// Returns whether `members` is the newest membership that any peer has applied.
    pub fn is_newest(&self, members: &[u64]) -> bool {
        self.members == members
    }

    /// Restarts, at the time `now`, the timer that fails a run whose group makes no progress. Checks that
    /// have their own deadline call this to keep it from expiring.
    pub fn be_patient(&mut self, now: u64) {
        self.progress_timeout.since = now;
    }

    /// Returns the newest membership that any peer has applied, including learners.
    pub fn members(&self) -> &[u64] {
        &self.members
    }

    /// Length of an election timeout, in virtual microseconds.
    pub fn election_us(&self) -> u64 {
        self.election_us
    }
}

impl World<'_> {
    /// Runs periodically to advance the simulation through its phases, such as injecting faults and waiting
    /// for the group to converge. Starts the next phase if the current one is complete.
    pub fn on_watch(&mut self) -> Result<(), Stop> {
        self.queue.push(self.now + WATCH_US, Event::Watch);
        match self.acts.stage {
            Stage::Chaos => {
                self.heal()?;
                self.acts.settles_at = self.now + GRACE_US;
                self.enter(Stage::Settle);
            }
            Stage::Settle if self.now >= self.acts.settles_at && self.agrees() => self.settled(),
            Stage::Watched { until, term, leader, sent } => {
                self.watch_leader(until, term, leader)?;
                if self.now >= until {
                    self.check_quiet(self.net.count - sent, WATCHED * self.acts.election_us)?;
                }
            }
            Stage::Serve { command } => self.serve(command)?,
            Stage::Calm(calm) => self.calm(calm)?,
            Stage::Fall { leader, life } => self.fall(leader, life)?,
            Stage::Settle | Stage::Over => {}
        }
        if self.acts.is_over() {
            self.checker.end_of_run()?;
            return if self.layers.liveness { self.check_end() } else { Ok(()) };
        }
        self.check_progress()
    }

    /// Ends all faults: every peer runs at normal speed, and every message arrives.
    fn heal(&mut self) -> Result<(), Stop> {
        self.told(usize::MAX, What::Heal);
        self.net.links.heal();
        self.slow_machines = false;
        for i in 0..self.nodes.len() {
            self.nodes[i].fuse = None;
            self.nodes[i].tick_us = TICK_US;
            self.set_busy(i, false);
            if self.nodes[i].paused > 0 {
                self.nodes[i].paused = 0;
                self.catch_up(i)?;
            }
            self.start(i)?;
        }
        Ok(())
    }

    /// Moves the simulation run on to its next check after the faults have ended.
    ///
    /// `calm` selects one of three checks: that reads are confirmed, that an idle group sends few messages,
    /// or that a leader transfer succeeds. `None` selects the run's final check, which crashes the leader.
    pub fn ask(&mut self, calm: Option<Calm>) -> Result<(), Stop> {
        if let Some(calm) = calm {
            self.enter(Stage::Calm(calm));
            return Ok(());
        }
        let Some(leader) = self.leader() else { return Ok(()) };
        self.begin_fall(leader)
    }

    fn enter(&mut self, stage: Stage) {
        self.acts.stage = stage;
        let progress = self.progress();
        self.acts.progress_timeout.renew(self.now, progress);
    }

    /// Starts the phase that follows once the group has converged after the faults. In tests with proposals,
    /// the group must then apply a new command. In election tests, it must keep its leader for a while.
    fn settled(&mut self) {
        if !self.test.profile.proposals {
            let Some(status) = self.leader().and_then(|i| self.nodes[i].status()) else { return };
            let until = self.now + WATCHED * self.acts.election_us;
            let sent = self.net.count;
            return self.enter(Stage::Watched { until, term: status.term, leader: status.id, sent });
        }
        self.enter(Stage::Serve { command: None });
    }

    /// Checks that leadership is stable while the network is fault-free. Every running member must still be
    /// in `term` and follow peer `leader`. The check ends at the virtual time `until`.
    fn watch_leader(&mut self, until: u64, term: u64, leader: u64) -> Result<(), Stop> {
        for status in self.members() {
            if self.layers.liveness && (status.term != term || status.leader_id != leader) {
                let seen = format!(
                    "all peers followed n{leader} in term {term} and every message arrived, but now n{} is {} of term {}, following {}",
                    status.id,
                    role_name(status.role),
                    status.term,
                    name_of_peer(status.leader_id)
                );
                return Err(Violation { rule: &laws::L1, node: status.id, seen }.into());
            }
        }
        if self.now < until {
            self.acts.progress_timeout.since = self.now;
            return Ok(());
        }
        if self.acts.fell {
            self.acts.stage = Stage::Over;
            return Ok(());
        }
        self.begin_fall(leader as usize - 1)
    }

    /// Advances the phase in which every member must apply one new command. `command` is that command's
    /// number, or `None` if no leader has accepted it yet. Proposes again if the proposal was rejected or
    /// lost.
    fn serve(&mut self, command: Option<u64>) -> Result<(), Stop> {
        let served = command.is_some_and(|number| self.clients.is_applied(number));
        if served && self.agrees() {
            if self.acts.fell {
                self.acts.stage = Stage::Over;
                return Ok(());
            }
            return self.enter_calm();
        }
        if served || !self.agrees() {
            return Ok(());
        }
        // No command was accepted yet, or the accepted one was lost in a late change of leader.
        let Some(leader) = self.leader() else { return Ok(()) };
        let number = self.clients.next_number();
        let taken = self.propose(leader, 1)? == 1;
        self.acts.stage = Stage::Serve { command: taken.then_some(number) };
        Ok(())
    }

    /// Starts the run's last phase, which tests failover. Sets the leader, given by its position in the list
    /// of nodes, to crash at one of its next ten I/O calls. In tests with proposals, it then proposes two
    /// commands, so that the crash can interrupt them.
    fn begin_fall(&mut self, leader: usize) -> Result<(), Stop> {
        self.acts.fell = true;
        let life = self.nodes[leader].life;
        let calls = self.noise.below(Stream::Fuse, 0, 0, 10);
        self.nodes[leader].fuse = Some(Fuse { calls, down_ms: DOWN_MS, keep: None });
        if self.test.profile.proposals {
            self.propose(leader, 2)?;
        }
        self.enter(Stage::Fall { leader, life });
        Ok(())
    }

    /// Drives the run's final check, in which the leader crashes and restarts. The check ends once all
    /// members agree on a leader again.
    ///
    /// When the check began, the simulation arranged for the leader to crash at one of its next few I/O
    /// calls. If that crash has not happened yet, this function crashes the leader now. `life` is the
    /// leader's number of starts when the check began. A higher number now means that the leader has already
    /// crashed and restarted.
    fn fall(&mut self, leader: usize, life: u64) -> Result<(), Stop> {
        if self.nodes[leader].life == life && self.nodes[leader].is_up() {
            self.crash(leader, DOWN_MS)?;
        }
        let back = self.nodes[leader].is_up() || self.nodes[leader].gone;
        if back && self.agrees() {
            let next =
                if self.test.profile.proposals { Stage::Serve { command: None } } else { Stage::Settle };
            self.enter(next);
        }
        Ok(())
    }

    /// Returns the Raft status of each peer that is currently a member of the simulated group and is running.
    fn members(&self) -> impl Iterator<Item = Status> + '_ {
        let here = self.nodes.iter().filter(|node| self.acts.members.contains(&node.id) && !node.gone);
        here.filter_map(|node| node.status())
    }

    /// Returns whether all members follow one leader and, in tests with proposals, have applied its whole
    /// log.
    fn agrees(&self) -> bool {
        let Some(leader) = self.leader() else { return false };
        let Some(leader) = self.nodes[leader].status() else { return false };
        let all_up = self.acts.members.iter().all(|id| self.nodes[*id as usize - 1].is_up());
        let log = self.test.profile.proposals;
        all_up
            && self.acts.members.contains(&leader.id)
            && self.members().all(|peer| {
                let follows = peer.term == leader.term && peer.leader_id == leader.id;
                let same = peer.last == leader.last
                    && peer.commit == leader.last.index
                    && peer.applied == peer.commit;
                follows && (same || !log)
            })
    }

    fn progress(&self) -> Progress {
        let mut progress = Progress::default();
        for status in self.members() {
            progress.applied += status.applied;
            progress.committed += status.commit;
        }
        let leader = self.leader().and_then(|i| self.nodes[i].host.as_ref());
        if let Some(host) = leader.filter(|_| self.test.profile.proposals) {
            progress.term = host.status().term;
            let known = self.acts.members.iter().filter_map(|id| host.core().progress(*id));
            for peer in known {
                progress.matched += peer.matched;
                progress.next += peer.next;
            }
        }
        progress
    }

    /// Fails the run if the group has made no progress for too long.
    fn check_progress(&mut self) -> Result<(), Stop> {
        let progress = self.progress();
        if !self.acts.progress_timeout.is_over(self.now, progress) {
            return Ok(());
        }
        if !self.layers.liveness {
            self.acts.stage = Stage::Over;
            return Ok(());
        }
        let (rule, node, seen) = self.why_stuck();
        Err(Violation { rule, node, seen }.into())
    }

    /// Diagnoses a group that makes no progress. Returns the violated rule, the peer at fault and the failure
    /// text.
    fn why_stuck(&self) -> (&'static Rule, u64, String) {
        let ms = self.acts.progress_timeout.most_ms();
        let state = self.members().map(|peer| describe(&peer)).collect::<Vec<_>>().join("; ");
        let Some(leader) = self.leader().and_then(|i| self.nodes[i].status()) else {
            let seen = format!(
                "no leader for {ms} virtual ms, though all peers run and every message arrives: {state}"
            );
            return (&laws::L1, 0, seen);
        };
        let stray = self.members().find(|peer| peer.term != leader.term || peer.leader_id != leader.id);
        if let Some(peer) = stray {
            let seen = format!(
                "n{} does not follow the leader n{} after {ms} virtual ms: {state}",
                peer.id, leader.id
            );
            return (&laws::L1, peer.id, seen);
        }
        if leader.last.term < leader.term && self.members().all(|peer| peer.last >= leader.last) {
            let seen = format!(
                "n{} leads term {}, but its log holds no entry of that term after {ms} virtual ms: {state}",
                leader.id, leader.term
            );
            return (&laws::L2, leader.id, seen);
        }
        if let Some(peer) = self.members().find(|peer| peer.last != leader.last) {
            let seen = format!(
                "the log of n{} does not catch up with that of the leader n{} in {ms} virtual ms: {state}",
                peer.id, leader.id
            );
            return (&laws::L3, peer.id, seen);
        }
        if leader.commit < leader.last.index {
            let seen = format!(
                "all peers hold the same log, but n{} does not commit it within {ms} virtual ms: {state}",
                leader.id
            );
            return (&laws::L2, leader.id, seen);
        }
        if let Some(peer) =
            self.members().find(|peer| peer.commit < leader.commit || peer.applied < peer.commit)
        {
            let seen =
                format!("n{} does not learn what is committed within {ms} virtual ms: {state}", peer.id);
            return (&laws::L3, peer.id, seen);
        }
        let seen = format!("the leader n{} accepts no proposal for {ms} virtual ms: {state}", leader.id);
        (&laws::L4, leader.id, seen)
    }

    /// Runs two checks at the end of a simulation in which clients proposed commands:
    ///
    /// - No log has more entries than expected, which is one per accepted proposal and one empty entry per
    ///   term.
    /// - Every command that a leader accepted was either committed or overwritten by a later leader.
    fn check_end(&self) -> Result<(), Stop> {
        if self.test.profile.proposals {
            self.check_log_growth()?;
            self.clients.check_fates()?;
        }
        Ok(())
    }
}

fn name_of_peer(id: u64) -> String {
    if id == 0 { "nobody".to_owned() } else { format!("n{id}") }
}

fn describe(peer: &Status) -> String {
    format!(
        "n{} {} of term {} following {}, log ends {}@{}, commit {}, applied {}",
        peer.id,
        role_name(peer.role),
        peer.term,
        name_of_peer(peer.leader_id),
        peer.last.index,
        peer.last.term,
        peer.commit,
        peer.applied
    )
}
