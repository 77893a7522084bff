//! The simulated scheduler: the real scheduler core, reached over a network that delays and loses messages.
//!
//! Leaders send it region heartbeats. Stores and clients query it, and retry if they get no response. After a
//! restart, it knows only what it has persisted.

use harness::rng::Stream;
use harness::simulation::Wrong;
use harness::slab::Slab;
use kv::raftstore::command::{AdminCommand, ChangePeer};
use proto::metapb::Region;
use raft::Role;
use scheduler::operator::Instruction;
use scheduler::regions::RegionInfo;
use verdict::RegionKnobs;

use super::event::Event;
use super::process::StoreProcess;
use super::scheduler_core::Core;
use super::scheduler_msg::{Process, SchedulerMsg};
use crate::sim::World;
use crate::witness::{Evidence, Tested, call};

/// The time after which a client retries a lost region lookup, in microseconds.
const LOST_LOOKUP_RETRY_US: u64 = 30_000;
/// The time after which a store's request for a commit timestamp times out, in microseconds.
const COMMIT_TS_TIMEOUT_US: u64 = 60_000;
/// The maximum delay of a scheduler message after the faults have ended, in microseconds.
const FAULT_FREE_DELAY_US_MAX: u64 = 2_000;

/// The scheduler core and its messages in flight.
pub struct Scheduler {
    /// The scheduler's logic, which includes code that students write. The `Tested` wrapper records the
    /// result of every call to it. The grader then repeats the run in a process that lacks the student's
    /// code, taking each result from that recording.
    core: Tested<Core>,
    /// The messages in flight to and from the scheduler.
    in_flight: Slab<SchedulerMsg>,
    /// The number of random numbers drawn so far for the delays and losses of scheduler messages.
    draw_count: u64,
}

impl Scheduler {
    /// Creates the scheduler of a new cluster with `stores` stores. The initial region has its replicas on
    /// the first few stores.
    pub fn new(stores: u64, knobs: &RegionKnobs) -> Scheduler {
        Scheduler {
            core: call(|| Tested::new(Core::new(stores, knobs))),
            in_flight: Slab::default(),
            draw_count: 0,
        }
    }

    /// Runs `action` on the scheduler's logic, which includes student code, and returns the result.
    ///
    /// During grading, the result is also recorded. The grader then repeats the run in a second process that
    /// lacks the student's code. There, this method skips `action` and returns the recorded result.
    pub fn call<T: Evidence>(&mut self, action: impl FnOnce(&mut Core) -> T) -> T {
        self.core.call_mut(action)
    }

    /// Returns all regions that the scheduler knows, in key order.
    pub fn regions(&self) -> Vec<RegionInfo> {
        self.core.call(Core::regions)
    }

    /// Returns the index of the store to which a scheduler message is addressed, or `None` if it is not
    /// addressed to a store. `slot` is the message's index in the table of messages in flight.
    pub fn receiver(&self, slot: usize) -> Option<usize> {
        match self.in_flight.get(slot) {
            SchedulerMsg::SplitIds { to, .. }
            | SchedulerMsg::Gone { to, .. }
            | SchedulerMsg::CommitTs { to, .. }
            | SchedulerMsg::Instruct { to, .. } => Some(to.store),
            _ => None,
        }
    }
}

impl World<'_> {
    /// Sends a message to or from the scheduler. Does nothing in a run without a scheduler.
    pub fn send_scheduler_msg(&mut self, message: SchedulerMsg) {
        let (knobs, noise) = (&self.plan.knobs.store.extra.regions, self.noise);
        let is_healed = self.phases.is_healed();
        let Some(scheduler) = &mut self.scheduler else { return };
        if let SchedulerMsg::AskCommitTs { from: to, request } = message {
            let slot = scheduler.in_flight.hold(SchedulerMsg::CommitTs { to, request, ts: None });
            self.queue.push(self.now + COMMIT_TS_TIMEOUT_US, Event::SchedulerMsg { slot });
        }
        scheduler.draw_count += 1;
        let draw = 2 * scheduler.draw_count;
        let delay_max_us =
            if is_healed { knobs.scheduler_us.min(FAULT_FREE_DELAY_US_MAX) } else { knobs.scheduler_us };
        let after_us = 1 + noise.below(Stream::Scheduler, 0, draw, delay_max_us + 1);
        if !is_healed && noise.chance(Stream::Scheduler, 0, draw + 1, knobs.scheduler_loss_ppm) {
            if let SchedulerMsg::Where { client, .. } | SchedulerMsg::There { client, .. } = message {
                self.queue.push(self.now + after_us + LOST_LOOKUP_RETRY_US, Event::Ask { client });
            }
            return;
        }
        let slot = scheduler.in_flight.hold(message);
        self.queue.push(self.now + after_us, Event::SchedulerMsg { slot });
    }

    /// Delivers a message from a store or client to the scheduler, or the other way round. `slot` is the
    /// message's index in `in_flight`, the table of such messages in flight.
    pub fn on_scheduler_msg(&mut self, slot: usize) -> Result<(), Wrong> {
        let Some(scheduler) = &mut self.scheduler else { return Ok(()) };
        match scheduler.in_flight.take(slot) {
            SchedulerMsg::SplitIds { to, region, leader, split } => {
                if self.is_running(to) {
                    self.record_automatic_split(to.store, &region, &split);
                }
                self.run_at_process(to, "handles the new ids for a split", |process| {
                    let rejection = process.router.split_region(
                        &region,
                        leader,
                        split,
                        kv::raftstore::msg::Callback::none(),
                    );
                    rejection.expect("the split keys are valid, because the store chose them itself");
                })
            }
            SchedulerMsg::Gone { to, region_id, peer_id, since } => {
                if self.is_running(to) {
                    self.record_removal_by_scheduler(to.store, (region_id, peer_id), since.conf_ver);
                }
                self.run_at_process(to, "handles the scheduler's notice that a peer was removed", |process| {
                    process.router.report_peer_removed(region_id, peer_id, since);
                })
            }
            SchedulerMsg::CommitTs { to, request, ts } => {
                self.run_at_process(to, "handles a commit timestamp", |process| {
                    process.oracle.respond(request, ts);
                })
            }
            SchedulerMsg::There { client, info } => {
                self.on_region_located(client, info);
                Ok(())
            }
            SchedulerMsg::Timestamp { txn_client, request_seq, ts } => {
                self.on_timestamp(txn_client, request_seq, ts)
            }
            SchedulerMsg::Found { txn_client, request_seq, info } => {
                self.on_txn_region_located(txn_client, request_seq, info)
            }
            SchedulerMsg::Instruct { to, region, leader, instruction } => {
                if self.stores[to.store].incarnation != to.life || self.phases.is_closing() {
                    return Ok(());
                }
                let admin = match instruction {
                    Instruction::ChangePeer(change_type, peer) => {
                        AdminCommand::ChangePeer(ChangePeer { change_type, peer })
                    }
                    Instruction::TransferLeader(to) => AdminCommand::TransferLeader { to },
                };
                self.send_admin_to_leader(&region, leader, admin)
            }
            other_request => {
                let reply = scheduler.call(|core| core.handle(other_request, self.now / 1_000));
                reply.into_iter().for_each(|reply| self.send_scheduler_msg(reply));
                Ok(())
            }
        }
    }

    fn is_running(&self, process: Process) -> bool {
        self.stores[process.store].incarnation == process.life && self.stores[process.store].is_up()
    }

    fn run_at_process(
        &mut self,
        to: Process,
        call: &'static str,
        action: impl FnOnce(&mut StoreProcess),
    ) -> Result<(), Wrong> {
        if self.is_running(to) { self.run_at_store(to.store, call, action) } else { Ok(()) }
    }

    /// Sends the periodic heartbeats of store `i`, and schedules the next ones.
    pub fn on_heartbeat(&mut self, i: usize) -> Result<(), Wrong> {
        let knobs = &self.plan.knobs.store.extra;
        self.queue.push(self.now + knobs.regions.heartbeat_ms * 1_000, Event::Heartbeat { store: i });
        self.send_report(i);
        let is_running = self.stores[i].is_up() && self.stores[i].pause_count == 0;
        let hibernates = knobs.limits.contains_key("hibernate_ticks");
        if is_running && (knobs.regions.places || hibernates) {
            self.send_scheduler_msg(SchedulerMsg::Alive { store_id: i as u64 + 1 });
        }
        self.send_region_heartbeats(i);
        if is_running && hibernates { self.wake_leaderless_peers(i) } else { Ok(()) }
    }

    /// Wakes the peers on store `i` whose regions have no working leader, according to the scheduler.
    fn wake_leaderless_peers(&mut self, i: usize) -> Result<(), Wrong> {
        let Some(scheduler) = &mut self.scheduler else { return Ok(()) };
        let leaderless = scheduler.call(|core| core.leaderless_ranges(self.now / 1_000));
        if leaderless.is_empty() {
            return Ok(());
        }
        let peers = self.peer_statuses(i);
        self.run_at_store(i, "wakes the peers that have no leader", |process| {
            peers.iter().for_each(|peer| process.router.wake_if_leaderless(&peer.region, &leaderless));
        })
    }

    /// Sends a region heartbeat for each leader on store `i`.
    pub fn send_region_heartbeats(&mut self, i: usize) {
        if self.scheduler.is_none() || self.stores[i].pause_count > 0 {
            return;
        }
        let from = Process { store: i, life: self.stores[i].incarnation };
        for peer in self.peer_statuses(i).into_iter().filter(|peer| peer.raft.role == Role::Leader) {
            let info = RegionInfo {
                region: Region::clone(&peer.region),
                leader: Some(peer.peer),
                term: peer.raft.term,
                pending: peer.pending,
                down: peer.down,
                bytes: peer.approximate_bytes,
            };
            self.send_scheduler_msg(SchedulerMsg::Heartbeat { from, info });
        }
    }
}
