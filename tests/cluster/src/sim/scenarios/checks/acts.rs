//! Drives a cluster through the three phases of a run (see [`harness::progress_timeout`]): faults, recovery,
//! and a final leader crash.

use std::collections::BTreeMap;

use harness::plan::TICK_US;
use harness::progress_timeout::{self, DOWN_MS, GRACE_US, ProgressTimeout, WATCH_US};
use harness::rng::Stream;
use harness::rule::{Rule, Violation};
use harness::simulation::Wrong;
use kv::raftstore::context::PeerStatus;
use raft::Role;
use verdict::{Knobs, Request};

use super::settled::describe;
use crate::sim::World;
use crate::sim::world::event::{Duty, Event};
use crate::sim::world::laws;
use crate::sim::world::scheduler_core::Core;
use crate::sim::world::store::Store;
use crate::sim::world::story::LoggedEvent;

/// The number of entries by which a log may exceed its compaction thresholds at the end of a run, to allow
/// for entries appended since the store last checked them.
const SPARE_ENTRIES: u64 = 40;

/// The interval, in microseconds, between the client scans that wake hibernating regions while the cluster
/// converges. It is long enough for the effects of one scan to settle.
const WAKE_US: u64 = 50 * WATCH_US;

/// The current stage of a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The first stage of a run, in which faults are injected.
    Chaos,
    /// The faults have ended, or the crashed leader has restarted, and the run waits for the cluster to
    /// converge.
    Converge,
    /// The cluster has converged and must serve requests: clients read every key, and each client writes
    /// once.
    Serve,
    /// The run's final fault: the leader loses power and restarts. `leader` is the index of its store, and
    /// `incarnation` is how often that store had been started before this crash.
    Failover { leader: usize, incarnation: u64 },
    /// The last stage before a run ends, in which it waits for the stores to compact their logs.
    AwaitCompaction,
    /// The run has ended.
    Finished,
}

/// The progress of a simulated run through its stages. A run injects faults, waits for the cluster to
/// converge, and tests it with reads and writes. It then crashes the leader, repeats the wait and the test,
/// and finally waits for log compaction.
pub struct Phases {
    current: Phase,
    /// Whether the run's final fault has been triggered. That fault is a power loss of the leader, after the
    /// cluster has recovered from all other faults.
    has_crashed_leader: bool,
    /// The earliest virtual time at which the cluster may count as having converged after the faults.
    converges_at_us: u64,
    /// The simulated time at which the current test of the recovered cluster began, in microseconds. In this
    /// test, the clients read every key, and each client writes once.
    ///
    /// A run does this test twice, with a leader crash in between. The value is `u64::MAX` before the first
    /// test, and again from that crash until the second test.
    pub serving_since_us: u64,
    progress_timeout: ProgressTimeout<Progress>,
    /// The latest reason why the cluster has not converged, and how often that reason has changed. A rising
    /// count shows that the cluster is still making progress. Only runs with several regions use this field.
    not_converged: (String, u64),
    /// The truncated index of each peer, by peer id. Removed peers stay in the map, so that the sum of these
    /// indexes, which measures progress, never decreases.
    truncated_indexes: BTreeMap<u64, u64>,
}

/// Counters that measure the cluster's progress. An increase in any of them counts as progress.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
struct Progress {
    applied: u64,
    committed: u64,
    truncated: u64,
    finished_requests: u64,
    other_activity: u64,
}

impl progress_timeout::Progress for Progress {
    fn grew_since(&self, before: &Progress) -> bool {
        self.best(before) != *before
    }

    fn best(&self, before: &Progress) -> Progress {
        Progress {
            applied: self.applied.max(before.applied),
            committed: self.committed.max(before.committed),
            truncated: self.truncated.max(before.truncated),
            finished_requests: self.finished_requests.max(before.finished_requests),
            other_activity: self.other_activity.max(before.other_activity),
        }
    }
}

impl Phases {
    /// Creates the state that tracks how far a simulated run has got. A run begins by injecting faults, and
    /// later checks that the cluster recovers. `knobs` holds the run's settings, which determine how long the
    /// cluster may go without progress.
    pub fn new(knobs: &Knobs) -> Phases {
        // Retries, such as resending a snapshot, take longer on a store with long ticks.
        let slowest = knobs.tick_percent.iter().copied().max().unwrap_or(100).max(100);
        let tick_us = TICK_US * slowest / 100;
        Phases {
            current: Phase::Chaos,
            has_crashed_leader: false,
            converges_at_us: 0,
            serving_since_us: u64::MAX,
            progress_timeout: ProgressTimeout::new(
                u64::from(knobs.election_ticks) * tick_us,
                Progress::default(),
            ),
            not_converged: Default::default(),
            truncated_indexes: BTreeMap::new(),
        }
    }

    /// Returns whether the run has ended.
    pub fn is_over(&self) -> bool {
        self.current == Phase::Finished
    }

    /// Returns whether the run may end at any moment, so that no new operation should start.
    pub fn is_closing(&self) -> bool {
        self.current == Phase::AwaitCompaction
    }

    /// Returns whether the faults have ended.
    pub fn is_healed(&self) -> bool {
        self.current != Phase::Chaos
    }
}

impl World<'_> {
    /// Checks periodically that the simulated cluster is making progress. Also moves the run on to its next
    /// stage when the current one is complete. For example, once the cluster has converged after the faults,
    /// the clients start to test it.
    pub fn on_phase_check(&mut self) -> Result<(), Wrong> {
        self.queue.push(self.now + WATCH_US, Event::Watch);
        match self.phases.current {
            Phase::Chaos => {
                self.heal()?;
                self.phases.converges_at_us = self.now + GRACE_US;
                self.enter_phase(Phase::Converge);
            }
            Phase::Converge => {
                if self.now >= self.phases.converges_at_us && self.has_converged() && self.are_clients_idle()
                {
                    self.queue_final_requests();
                    self.enter_phase(Phase::Serve);
                } else if self.scheduler.is_none()
                    && self.plan.knobs.store.extra.limits.contains_key("hibernate_ticks")
                {
                    self.wake_regions_by_scan();
                }
            }
            Phase::Serve => self.check_requests_served()?,
            Phase::Failover { leader, incarnation } => self.drive_failover(leader, incarnation),
            Phase::AwaitCompaction => {
                if self.is_cleaned_up() {
                    self.enter_phase(Phase::Finished);
                }
            }
            Phase::Finished => {}
        }
        if self.phases.is_over() {
            return self.check_end();
        }
        self.check_progress()
    }

    /// Ends all faults: every store runs at normal speed, and every message arrives.
    fn heal(&mut self) -> Result<(), Wrong> {
        self.log_event(usize::MAX, LoggedEvent::Heal);
        self.net.links.heal();
        self.has_slow_threads = false;
        let calls = {
            let mut shared = self.lock_shared();
            shared.heal();
            shared.stores.iter().map(|store| store.disk_op_count).collect()
        };
        self.disk_op_counts = calls;
        self.clients.drop_planned_requests();
        self.txn_clients.drop_planned_txns();
        self.scheduler.iter_mut().for_each(|scheduler| scheduler.call(Core::catch_up_clock));
        for i in 0..self.stores.len() {
            self.stores[i].tick_us = TICK_US;
            self.stores[i].hold_fault_count = 0;
            (self.stores[i].slow_write_us, self.stores[i].slow_apply_us) = (0, 0);
            self.release_held_messages(i);
            if self.stores[i].pause_count > 0 {
                self.stores[i].pause_count = 0;
                self.handle_backlog(i)?;
            }
            self.start(i)?;
        }
        Ok(())
    }

    fn enter_phase(&mut self, stage: Phase) {
        self.phases.current = stage;
        let progress = self.progress();
        self.phases.progress_timeout.renew(self.now, progress);
    }

    /// Makes a client scan all keys at regular intervals, while the clients are idle and the cluster has not
    /// converged. Without a scheduler, only a client wakes a hibernating region whose leader has failed.
    fn wake_regions_by_scan(&mut self) {
        let is_wake_due = self.now.is_multiple_of(WAKE_US);
        if is_wake_due && self.are_clients_idle() && !self.has_converged() {
            let keys = self.plan.knobs.store.keys;
            self.add_request(0, Request::Scan { from: 0, to: keys, limit: keys + 1, reverse: false });
        }
    }

    /// Returns whether no client has a request in flight.
    fn are_clients_idle(&self) -> bool {
        self.clients.are_idle() && self.txn_clients.are_idle()
    }

    /// Tests that the cluster serves requests again after the faults. Queues a get of every key and one scan
    /// over all keys, and then one put from each client.
    fn queue_final_requests(&mut self) {
        self.phases.serving_since_us = self.now;
        self.begin_final_read_txn();
        let (keys, clients) = (self.plan.knobs.store.keys, self.clients.all.len());
        for key in 0..keys {
            self.add_request(key as usize % clients, Request::Get { key });
        }
        self.add_request(0, Request::Scan { from: 0, to: keys, limit: keys + 1, reverse: false });
        for client in 0..clients {
            self.add_request(client, Request::Put { key: client as u64 % keys });
        }
    }

    /// Checks that the clients' requests succeed now that the faults have ended. Fails the run if a request
    /// has timed out.
    ///
    /// Once all requests have completed and the cluster has converged, the run moves on. The first time, it
    /// crashes the leader to test one more recovery. The second time, it waits for log compaction.
    fn check_requests_served(&mut self) -> Result<(), Wrong> {
        if let Some(request) = self.clients.timed_out_requests.first()
            && self.layers.liveness
        {
            let seen = format!(
                "no response after {} ms to {request}, although all stores are running and every message \
                 arrives",
                self.plan.knobs.store.timeout_ms
            );
            return Err(Violation { rule: &laws::ANSWERS, node: 0, seen }.into());
        }
        if self.are_clients_idle() && self.has_converged() {
            if self.phases.has_crashed_leader {
                self.enter_phase(Phase::AwaitCompaction);
            } else if let Some(leader) = self.leader() {
                self.begin_failover(leader);
            }
        }
        Ok(())
    }

    /// Starts the last fault of a simulated run, a power loss of the leader. Each client sends a put, and the
    /// leader's store is set to lose power while it handles them. `leader` is the index of that store.
    fn begin_failover(&mut self, leader: usize) {
        self.phases.has_crashed_leader = true;
        self.phases.serving_since_us = u64::MAX;
        let incarnation = self.stores[leader].incarnation;
        let calls = self.noise.below(Stream::Fuse, 0, 0, 16);
        self.schedule_power_loss(leader, calls, DOWN_MS);
        for client in 0..self.clients.all.len() {
            self.add_request(client, Request::Put { key: client as u64 % self.plan.knobs.store.keys });
        }
        self.enter_phase(Phase::Failover { leader, incarnation });
    }

    /// Waits for the leader to crash and restart, which is the last fault of a simulated run.
    ///
    /// The leader should lose power while it handles one put from each client. If it is still up when the
    /// puts have completed, or after 100 ms, this function crashes it.
    ///
    /// `leader` is the index of the leader's store. `incarnation` is how often that store had been started
    /// before the crash.
    fn drive_failover(&mut self, leader: usize, incarnation: u64) {
        if self.stores[leader].incarnation == incarnation && self.stores[leader].is_up() {
            if self.now > self.phases.progress_timeout.since + 100_000 || self.are_clients_idle() {
                self.crash_store(leader, true, DOWN_MS);
            }
            return;
        }
        if self.stores[leader].is_up() {
            self.phases.converges_at_us = self.now;
            self.enter_phase(Phase::Converge);
        }
    }

    /// Returns whether every peer follows its region's leader and has applied the leader's whole log.
    fn has_converged(&self) -> bool {
        self.why_not_converged().is_none()
    }

    /// Returns whether all logs are compacted and the data of removed regions is deleted.
    fn is_cleaned_up(&self) -> bool {
        let knobs = &self.plan.knobs;
        let entries_max = knobs.compact_entries.max(knobs.store.log_gc_count_limit) + SPARE_ENTRIES;
        // The data of removed regions is deleted in the background.
        let has_region_work = |store: &Store| {
            self.scheduler.is_some() && store.is_up() && store.is_work_scheduled[Duty::Region as usize]
        };
        if self.stores.iter().any(has_region_work) {
            return false;
        }
        knobs.store.log_gc_ticks == 0
            || (self.has_converged()
                && self.all_peer_statuses().all(|peer| {
                    self.is_exempt_from_compaction(&peer)
                        || peer.raft.last.index <= truncated_index(&peer) + entries_max
                }))
    }

    /// Returns whether `peer` is exempt from the check that all logs are compacted at the end of a run.
    ///
    /// Followers are exempt if regions split or change members during the run. In such a run, the leader may
    /// have started from a snapshot and have a short log. It then proposes no compaction, so its followers'
    /// logs stay long.
    fn is_exempt_from_compaction(&self, peer: &PeerStatus) -> bool {
        self.scheduler.is_some() && peer.raft.role != Role::Leader
    }

    fn progress(&mut self) -> Progress {
        let mut progress =
            Progress { finished_requests: self.clients.finished_count() as u64, ..Progress::default() };
        if self.scheduler.is_some() {
            // With many regions, logs grow on their own and disappear with their peers. Count a change in the
            // obstacle to convergence as progress instead.
            let log_starts: Vec<_> =
                self.all_peer_statuses().map(|peer| (peer.peer.id, truncated_index(&peer))).collect();
            self.phases.truncated_indexes.extend(log_starts);
            progress.truncated = self.phases.truncated_indexes.values().sum();
            progress.other_activity = self.phases.not_converged.1 + self.transfer_step_count;
            return progress;
        }
        for peer in self.all_peer_statuses() {
            progress.applied += peer.apply_state.applied_index;
            progress.committed += peer.raft.commit;
            progress.truncated += truncated_index(&peer);
        }
        progress.other_activity = self.transfers.len() as u64 + self.peer_start_and_destroy_count;
        progress
    }

    /// Fails the run if the cluster has made no progress for too long.
    fn check_progress(&mut self) -> Result<(), Wrong> {
        if self.scheduler.is_some() {
            let not_converged =
                self.why_not_converged().map_or(String::new(), |not_converged| not_converged.summary());
            if self.phases.not_converged.0 != not_converged {
                self.phases.not_converged = (not_converged, self.phases.not_converged.1 + 1);
            }
        }
        let progress = self.progress();
        if !self.phases.progress_timeout.is_over(self.now, progress) {
            return Ok(());
        }
        if !self.layers.liveness {
            self.phases.current = Phase::Finished;
            return self.check_end();
        }
        let (rule, node, seen) = self.diagnose_stall();
        Err(Violation { rule, node, seen }.into())
    }

    /// Returns the liveness rule that a stuck cluster violates, the store at fault, and a description.
    fn diagnose_stall(&self) -> (&'static Rule, u64, String) {
        let ms = self.phases.progress_timeout.most_ms();
        let state = self.all_peer_statuses().map(|peer| describe(&peer)).collect::<Vec<_>>().join("; ");
        let stall_text = format!(
            "for {ms} virtual ms, although all stores are running and every message arrives: {state}"
        );
        if let Some(not_converged) = self.why_not_converged() {
            let (rule, node, seen) = not_converged.explain();
            return (rule, node, format!("{seen} {stall_text}{}", self.describe_outlier(&not_converged)));
        }
        let leader_id = self.leader().map_or(0, |i| i as u64 + 1);
        if self.phases.current == Phase::AwaitCompaction {
            return (&laws::COMPACTS, leader_id, format!("the log is not compacted {stall_text}"));
        }
        let waiting = self.clients.describe_in_flight().join("; ");
        (&laws::ANSWERS, leader_id, format!("{waiting}: no response {stall_text}"))
    }

    /// Runs the checks that apply at the end of a run.
    fn check_end(&mut self) -> Result<(), Wrong> {
        self.close_history();
        {
            let mut shared = self.lock_shared();
            shared.checker.end_of_run();
            if let Some(violation) = shared.checker.violation().filter(|_| self.layers.invariants) {
                return Err(violation.clone().into());
            }
        }
        if self.layers.invariants {
            self.check_compacted_entries_deleted()?;
        }
        self.check_transactions()?;
        self.check_history()?;
        if self.layers.invariants || self.layers.relation {
            self.check_replicas()?;
        }
        Ok(())
    }
}

fn truncated_index(peer: &PeerStatus) -> u64 {
    peer.apply_state.truncated_state.as_ref().map_or(0, |state| state.index)
}
