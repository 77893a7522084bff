//! The three phases of a Raft group's simulation run: faults, convergence without faults, and a final crash
//! of the leader. See [`harness::progress_timeout`].

use harness::plan::TICK_US;
use harness::progress_timeout::{self, DOWN_MS, GRACE_US, ProgressTimeout, WATCH_US};
use harness::rng::Stream;
use harness::rule::{Rule, Violation};
use raft::Status;
use verdict::Knobs;

use super::World;
use super::calm::FaultFreeCheck;
use super::event::Event;
use super::laws;
use super::node::ScheduledCrash;
use super::stop::Stop;
use super::story::LoggedEvent;
use crate::check::role_name;

/// Number of election timeouts for which a leader that all peers follow must stay leader once the faults have
/// ended.
const STABLE_LEADER_TIMEOUTS: u64 = 10;

/// The phase that a simulation run is in, from fault injection to the final crash of the leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// First phase: faults are injected.
    Chaos,
    /// Second phase: the faults have ended, and the group must converge.
    Converge,
    /// The phase in which an election test checks that leadership is stable once the faults have ended.
    ///
    /// Peer `leader` must remain the leader of `term` until the virtual time `until`. `sent` is the number of
    /// messages that the group sent before this phase.
    StableLeader { until: u64, term: u64, leader: u64, sent: u64 },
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
    Calm(FaultFreeCheck),
    /// The run's last phase, which tests failover: the simulation crashes the leader, restarts it, and waits
    /// for the group to converge. `leader` is its position in the list of nodes. `incarnation` is the number
    /// of times that it had started before the crash, which tells whether it has restarted yet.
    Failover { leader: usize, incarnation: u64 },
    /// The run has finished.
    Finished,
}

/// The state that moves a simulation run through its phases: faults, convergence without faults, and a final
/// crash of the leader.
pub struct Phases {
    current: Phase,
    /// Whether the simulation has already triggered the leader crash with which every run ends.
    has_crashed_leader: bool,
    /// Earliest virtual time, in microseconds, at which the simulation checks whether the group has
    /// converged. It is a grace period after the end of the faults.
    converges_at_us: u64,
    progress_timeout: ProgressTimeout<Progress>,
    /// The membership as of the highest index that any peer has applied.
    members: Vec<u64>,
    members_index: u64,
    /// Every peer that was ever a member.
    all_time_members: Vec<u64>,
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

impl Phases {
    /// Creates the tracker of a simulation run's phases. It starts in the first phase, in which faults are
    /// injected.
    pub fn new(knobs: &Knobs) -> Phases {
        let members: Vec<u64> = (1..=knobs.nodes).collect();
        let election_us = u64::from(knobs.election_ticks) * TICK_US;
        Phases {
            current: Phase::Chaos,
            has_crashed_leader: false,
            converges_at_us: 0,
            progress_timeout: ProgressTimeout::new(election_us, Progress::default()),
            all_time_members: members.clone(),
            members,
            members_index: 0,
            election_us,
        }
    }

    /// Returns whether the simulation run is complete, which means that the faults and all checks that follow
    /// them have finished.
    pub fn is_over(&self) -> bool {
        self.current == Phase::Finished
    }

    /// Returns whether the fault phase has ended.
    pub fn is_healed(&self) -> bool {
        self.current != Phase::Chaos
    }

    /// Records the members, including learners, according to a peer that has applied up to `index`.
    pub fn record_members(&mut self, index: u64, members: &[u64]) {
        if index > self.members_index {
            self.members_index = index;
            self.members = members.to_vec();
            self.all_time_members.extend(members);
        }
    }

    /// Whether the peer was ever a member.
    pub fn was_member(&self, id: u64) -> bool {
        self.all_time_members.contains(&id)
    }

    /// Returns whether `members` is the newest membership that any peer has applied.
    pub fn is_newest_membership(&self, members: &[u64]) -> bool {
        self.members == members
    }

    /// Restarts, at the time `now`, the timer that fails a run whose group makes no progress. Checks that
    /// have their own deadline call this to keep it from expiring.
    pub fn restart_progress_timeout(&mut self, now: u64) {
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
    pub fn on_phase_check(&mut self) -> Result<(), Stop> {
        self.queue.push(self.now + WATCH_US, Event::Watch);
        match self.phases.current {
            Phase::Chaos => {
                self.heal()?;
                self.phases.converges_at_us = self.now + GRACE_US;
                self.enter_phase(Phase::Converge);
            }
            Phase::Converge if self.now >= self.phases.converges_at_us && self.has_converged() => {
                self.on_converged()
            }
            Phase::StableLeader { until, term, leader, sent } => {
                self.check_stable_leader(until, term, leader)?;
                if self.now >= until {
                    self.record_idle_traffic(
                        self.net.sent_count - sent,
                        STABLE_LEADER_TIMEOUTS * self.phases.election_us,
                    );
                }
            }
            Phase::Serve { command } => self.drive_final_command(command)?,
            Phase::Calm(check) => self.drive_fault_free_check(check)?,
            Phase::Failover { leader, incarnation } => self.drive_failover(leader, incarnation)?,
            Phase::Converge | Phase::Finished => {}
        }
        if self.phases.is_over() {
            self.checker.end_of_run()?;
            return if self.layers.liveness { self.check_end() } else { Ok(()) };
        }
        self.check_progress()
    }

    /// Ends all faults: every peer runs at normal speed, and every message arrives.
    fn heal(&mut self) -> Result<(), Stop> {
        self.log_event(usize::MAX, LoggedEvent::Heal);
        self.net.links.heal();
        self.has_slow_disks_and_applies = false;
        for i in 0..self.nodes.len() {
            self.nodes[i].scheduled_crash = None;
            self.nodes[i].tick_us = TICK_US;
            self.set_snapshot_unavailable(i, false);
            if self.nodes[i].pause_count > 0 {
                self.nodes[i].pause_count = 0;
                self.handle_backlog(i)?;
            }
            self.start(i)?;
        }
        Ok(())
    }

    /// Moves the simulation run on to its next check after the faults have ended.
    ///
    /// `check` selects one of three checks: that reads are confirmed, that an idle group sends few messages,
    /// or that a leader transfer succeeds. `None` selects the run's final check, which crashes the leader.
    pub fn begin_next_check(&mut self, check: Option<FaultFreeCheck>) -> Result<(), Stop> {
        if let Some(check) = check {
            self.enter_phase(Phase::Calm(check));
            return Ok(());
        }
        let Some(leader) = self.leader() else { return Ok(()) };
        self.begin_failover(leader)
    }

    fn enter_phase(&mut self, stage: Phase) {
        self.phases.current = stage;
        let progress = self.progress();
        self.phases.progress_timeout.renew(self.now, progress);
    }

    /// Starts the phase that follows once the group has converged after the faults. In tests with proposals,
    /// the group must then apply a new command. In election tests, it must keep its leader for a while.
    fn on_converged(&mut self) {
        if !self.test.profile.proposals {
            let Some(status) = self.leader().and_then(|i| self.nodes[i].status()) else { return };
            let until = self.now + STABLE_LEADER_TIMEOUTS * self.phases.election_us;
            let sent = self.net.sent_count;
            return self.enter_phase(Phase::StableLeader {
                until,
                term: status.term,
                leader: status.id,
                sent,
            });
        }
        self.enter_phase(Phase::Serve { command: None });
    }

    /// Checks that leadership is stable while the network is fault-free. Every running member must still be
    /// in `term` and follow peer `leader`. The check ends at the virtual time `until`.
    fn check_stable_leader(&mut self, until: u64, term: u64, leader: u64) -> Result<(), Stop> {
        for status in self.member_statuses() {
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
            self.phases.progress_timeout.since = self.now;
            return Ok(());
        }
        if self.phases.has_crashed_leader {
            self.phases.current = Phase::Finished;
            return Ok(());
        }
        self.begin_failover(leader as usize - 1)
    }

    /// Advances the phase in which every member must apply one new command. `command` is that command's
    /// number, or `None` if no leader has accepted it yet. Proposes again if the proposal was rejected or
    /// lost.
    fn drive_final_command(&mut self, command: Option<u64>) -> Result<(), Stop> {
        let is_applied = command.is_some_and(|number| self.clients.is_applied(number));
        if is_applied && self.has_converged() {
            if self.phases.has_crashed_leader {
                self.phases.current = Phase::Finished;
                return Ok(());
            }
            return self.begin_fault_free_checks();
        }
        if is_applied || !self.has_converged() {
            return Ok(());
        }
        // No command was accepted yet, or the accepted one was lost in a late change of leader.
        let Some(leader) = self.leader() else { return Ok(()) };
        let number = self.clients.next_number();
        let is_accepted = self.propose(leader, 1)? == 1;
        self.phases.current = Phase::Serve { command: is_accepted.then_some(number) };
        Ok(())
    }

    /// Starts the run's last phase, which tests failover. Sets the leader, given by its position in the list
    /// of nodes, to crash at one of its next ten I/O calls. In tests with proposals, it then proposes two
    /// commands, so that the crash can interrupt them.
    fn begin_failover(&mut self, leader: usize) -> Result<(), Stop> {
        self.phases.has_crashed_leader = true;
        let incarnation = self.nodes[leader].incarnation;
        let calls = self.noise.below(Stream::Fuse, 0, 0, 10);
        self.nodes[leader].scheduled_crash =
            Some(ScheduledCrash { io_calls_left: calls, down_ms: DOWN_MS, surviving_writes: None });
        if self.test.profile.proposals {
            self.propose(leader, 2)?;
        }
        self.enter_phase(Phase::Failover { leader, incarnation });
        Ok(())
    }

    /// Drives the run's final check, in which the leader crashes and restarts. The check ends once all
    /// members agree on a leader again.
    ///
    /// When the check began, the simulation arranged for the leader to crash at one of its next few I/O
    /// calls. If that crash has not happened yet, this function crashes the leader now. `incarnation` is the
    /// leader's number of starts when the check began. A higher number now means that the leader has already
    /// crashed and restarted.
    fn drive_failover(&mut self, leader: usize, incarnation: u64) -> Result<(), Stop> {
        if self.nodes[leader].incarnation == incarnation && self.nodes[leader].is_up() {
            self.crash(leader, DOWN_MS)?;
        }
        let is_up_or_destroyed = self.nodes[leader].is_up() || self.nodes[leader].is_destroyed;
        if is_up_or_destroyed && self.has_converged() {
            let next =
                if self.test.profile.proposals { Phase::Serve { command: None } } else { Phase::Converge };
            self.enter_phase(next);
        }
        Ok(())
    }

    /// Returns the Raft status of each peer that is currently a member of the simulated group and is running.
    fn member_statuses(&self) -> impl Iterator<Item = Status> + '_ {
        let live_members =
            self.nodes.iter().filter(|node| self.phases.members.contains(&node.id) && !node.is_destroyed);
        live_members.filter_map(|node| node.status())
    }

    /// Returns whether all members follow one leader and, in tests with proposals, have applied its whole
    /// log.
    fn has_converged(&self) -> bool {
        let Some(leader) = self.leader() else { return false };
        let Some(leader) = self.nodes[leader].status() else { return false };
        let all_up = self.phases.members.iter().all(|id| self.nodes[*id as usize - 1].is_up());
        let log = self.test.profile.proposals;
        all_up
            && self.phases.members.contains(&leader.id)
            && self.member_statuses().all(|peer| {
                let follows = peer.term == leader.term && peer.leader_id == leader.id;
                let has_same_log = peer.last == leader.last
                    && peer.commit == leader.last.index
                    && peer.applied == peer.commit;
                follows && (has_same_log || !log)
            })
    }

    fn progress(&self) -> Progress {
        let mut progress = Progress::default();
        for status in self.member_statuses() {
            progress.applied += status.applied;
            progress.committed += status.commit;
        }
        let leader = self.leader().and_then(|i| self.nodes[i].host.as_ref());
        if let Some(host) = leader.filter(|_| self.test.profile.proposals) {
            progress.term = host.status().term;
            let progresses = self.phases.members.iter().filter_map(|id| host.core().progress(*id));
            for peer in progresses {
                progress.matched += peer.matched;
                progress.next += peer.next;
            }
        }
        progress
    }

    /// Fails the run if the group has made no progress for too long.
    fn check_progress(&mut self) -> Result<(), Stop> {
        let progress = self.progress();
        if !self.phases.progress_timeout.is_over(self.now, progress) {
            return Ok(());
        }
        if !self.layers.liveness {
            self.phases.current = Phase::Finished;
            return Ok(());
        }
        let (rule, node, seen) = self.diagnose_stall();
        Err(Violation { rule, node, seen }.into())
    }

    /// Diagnoses a group that makes no progress. Returns the violated rule, the peer at fault and the failure
    /// text.
    fn diagnose_stall(&self) -> (&'static Rule, u64, String) {
        let ms = self.phases.progress_timeout.most_ms();
        let state = self.member_statuses().map(|peer| describe(&peer)).collect::<Vec<_>>().join("; ");
        let Some(leader) = self.leader().and_then(|i| self.nodes[i].status()) else {
            let seen = format!(
                "no leader for {ms} virtual ms, though all peers run and every message arrives: {state}"
            );
            return (&laws::L1, 0, seen);
        };
        let non_follower =
            self.member_statuses().find(|peer| peer.term != leader.term || peer.leader_id != leader.id);
        if let Some(peer) = non_follower {
            let seen = format!(
                "n{} does not follow the leader n{} after {ms} virtual ms: {state}",
                peer.id, leader.id
            );
            return (&laws::L1, peer.id, seen);
        }
        if leader.last.term < leader.term && self.member_statuses().all(|peer| peer.last >= leader.last) {
            let seen = format!(
                "n{} leads term {}, but its log holds no entry of that term after {ms} virtual ms: {state}",
                leader.id, leader.term
            );
            return (&laws::L2, leader.id, seen);
        }
        if let Some(peer) = self.member_statuses().find(|peer| peer.last != leader.last) {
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
            self.member_statuses().find(|peer| peer.commit < leader.commit || peer.applied < peer.commit)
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
            self.clients.check_command_outcomes()?;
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
