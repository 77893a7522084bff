//! The life cycle of a simulated store: it starts, receives input, runs its pollers and workers, and crashes.

use std::sync::Arc;

use harness::links::Report;
use harness::panics;
use harness::plan::TICK_US;
use harness::rng::{self, Stream};
use harness::rule::Violation;
use harness::simulation::{Place, Wrong};
use kv::batch::Address;
use kv::clock::{ManualClock, Micros};
use kv::raftstore::context::{PeerStatus, StoreEvent};
use kv::raftstore::peer_message::PeerMessage;
use kv::raftstore::system::OpenRound;
use proto::eraftpb::MessageType;
use proto::raft_serverpb::RaftMessage;
use raft::{Role, SnapshotStatus};

use super::event::{Duty, End, Event};
use super::laws;
use super::machine::Machine;
use super::net::{self, InFlight};
use super::process::{Mode, StoreProcess, config};
use super::seam::Effect;
use super::story::LoggedEvent;
use crate::sim::{World, read_modes};
use crate::witness::Evidence;

/// The maximum delay that is injected before an iteration of a slow apply poller, in microseconds.
const SLOW_APPLY_US_MAX: u64 = 30_000;
/// The maximum scheduling delay of a poller after the faults have ended, in microseconds.
const FAULT_FREE_POLL_US: u64 = 100;
/// The maximum scheduling delay of a worker after the faults have ended, in microseconds.
const FAULT_FREE_TASK_US: u64 = 5_000;
/// The maximum delay before the transport reports a message's outcome, in microseconds.
const REPORT_US: u64 = 3_000;

impl World<'_> {
    /// Starts a store from its disks, if it is down.
    pub fn start(&mut self, i: usize) -> Result<(), Wrong> {
        if self.stores[i].is_up() || self.stores[i].is_lost || !self.check_no_data_lost(i) {
            return Ok(());
        }
        let store = &mut self.stores[i];
        let Some(disks) = store.disks.take() else { return Ok(()) };
        store.incarnation += 1;
        store.is_work_scheduled = [false; Duty::ALL.len()];
        let (id, incarnation, directory) = (store.id, store.incarnation, store.snapshot_dir.clone());
        {
            let mut shared = self.lock_shared();
            shared.begin_incarnation(i, incarnation);
            shared.checker.on_time(self.now);
            shared.checker.on_open(id, &disks.raft.image(), &disks.kv.image());
        }
        let io_hooks = self.io_hooks(i);
        let config = config(&self.plan.knobs, self.noise.draw(Stream::Timeout, id, incarnation));
        let mode = Mode {
            has_local_reads: self.plan.knobs.store.read_mode == read_modes::LOCAL_LEASE,
            has_scheduler: self.scheduler.is_some(),
        };
        let clock = Arc::new(ManualClock::default());
        clock.set(self.local_time(i));
        self.current_call.node = id;
        "starts".clone_into(&mut self.current_call.call);
        let started = Machine::start(disks, io_hooks.clone(), |engines| {
            let process = StoreProcess::start(id, engines, &directory, &io_hooks, (config, mode), clock)?;
            // A real store fetches the GC safe point before it serves requests.
            process.service.set_safe_point(self.txn_clients.safe_point.current);
            Ok(process)
        });
        let start_violation = |error| Violation {
            rule: &laws::STARTS,
            node: id,
            seen: format!("n{id} did not start: {error}"),
        };
        self.stores[i].machine = Some(started.map_err(start_violation)?);
        self.log_event(i, LoggedEvent::Start);
        self.after_store_call(i)?;
        self.hash_event(i, 1, incarnation);
        Ok(())
    }

    /// Runs `action` on store `i`, and processes its side effects. `call` describes the action for the event
    /// log.
    pub fn run_at_store(
        &mut self,
        i: usize,
        call: &'static str,
        action: impl FnOnce(&mut StoreProcess),
    ) -> Result<(), Wrong> {
        self.call_store(i, call, action).map(drop)
    }

    /// Runs `action` on store `i`, processes its side effects, and returns its result. Returns `None` if the
    /// store is down or crashes meanwhile.
    pub fn call_store<T: Evidence>(
        &mut self,
        i: usize,
        call: &'static str,
        action: impl FnOnce(&mut StoreProcess) -> T,
    ) -> Result<Option<T>, Wrong> {
        let Some(mut machine) = self.stores[i].machine.take() else { return Ok(None) };
        self.current_call.node = self.stores[i].id;
        call.clone_into(&mut self.current_call.call);
        let may_crash = {
            let mut shared = self.lock_shared();
            shared.checker.on_time(self.now);
            shared.begin_event(i)
        };
        let now = self.local_time(i);
        let invoke = || {
            machine.call(|process| {
                process.clock.set(now);
                action(process)
            })
        };
        // After a panic, the recording still shows the disks.
        let result = if may_crash || self.recorder.is_some() { panics::catch(invoke) } else { Ok(invoke()) };
        self.stores[i].machine = Some(machine);
        let result = match result {
            Err(panic) if !self.lock_shared().stores[i].has_crashed_mid_call => {
                return Err(Wrong::Panicked(panic, self.current_place()));
            }
            result => result.ok(),
        };
        self.after_store_call(i)?;
        Ok(result.filter(|_| self.stores[i].is_up()))
    }

    /// Returns the store whose code is running, and the step that it takes.
    pub fn current_place(&self) -> Place {
        Place { node: self.current_call.node, call: format!("the step that {}", self.current_call.call) }
    }

    /// Returns the time on the clock of store `i`, which may run faster or slower than virtual time.
    fn local_time(&self, i: usize) -> Micros {
        Micros(self.now * TICK_US / self.stores[i].clock_us)
    }

    /// Handles the consequences of a call into store `i`. First processes the store's output, such as the
    /// messages that it sent. If the store crashed or hit a fatal error during the call, takes it down.
    /// Otherwise, schedules its pending work.
    fn after_store_call(&mut self, i: usize) -> Result<(), Wrong> {
        let (effects, stall_us, has_crashed, fatal, failed) = {
            let mut shared = self.lock_shared();
            if let Some(violation) = shared.checker.violation().filter(|_| self.layers.invariants) {
                return Err(violation.clone().into());
            }
            let effects = std::mem::take(&mut shared.effects);
            let faults = &shared.stores[i];
            (
                effects,
                faults.stall_us,
                faults.has_crashed_mid_call,
                faults.fatal_error.clone(),
                faults.has_disk_failed,
            )
        };
        for (stall_us, effect) in effects {
            self.on_effect(i, stall_us, effect)?;
        }
        self.record_changes(i);
        if !has_crashed && self.layers.invariants {
            check_fail_stop(i, failed, fatal.as_deref())?;
        }
        if has_crashed || fatal.is_some() {
            if fatal.is_some() {
                self.stores[i].stopped_at = Some(self.now);
            }
            let down_ms = self.stores[i].down_ms;
            self.crash_store(i, has_crashed, down_ms);
            return Ok(());
        }
        if stall_us > 0 {
            self.stores[i].pause_count += 1;
            self.queue.push(self.now + stall_us, Event::End(End::Pause { store: i }));
        }
        self.schedule_store_work(i);
        Ok(())
    }

    fn on_effect(&mut self, i: usize, stall_us: u64, effect: Effect) -> Result<(), Wrong> {
        match effect {
            Effect::Send(message) => self.send(i, stall_us, *message)?,
            Effect::Answer { attempt, reply } => self.schedule_reply(attempt, stall_us, reply),
            Effect::Served { slot, answer, command } => {
                self.record_response(slot, command, &answer);
                self.schedule_txn_response(slot, stall_us, answer);
            }
            Effect::Event(event) => self.on_store_event(i, &event),
            Effect::Ask(message) => self.send_scheduler_msg(*message),
            Effect::Synced(db) => self.log_event(i, LoggedEvent::Sync(db)),
        }
        Ok(())
    }

    fn on_store_event(&mut self, i: usize, event: &StoreEvent) {
        self.log_event(i, LoggedEvent::Event(event));
        if let StoreEvent::RegionSplit { region_id, .. } = event {
            self.record_split(i, *region_id);
        }
        match event {
            // Send heartbeats at once, so that the scheduler does not serve the old region for long.
            StoreEvent::RegionSplit { .. } | StoreEvent::RoleChanged { role: Role::Leader, .. } => {
                self.send_region_heartbeats(i);
            }
            StoreEvent::PeerStarted { .. } | StoreEvent::PeerDestroyed { .. } => {
                self.peer_start_and_destroy_count += 1
            }
            _ => {}
        }
    }

    /// Schedules a work event for each poller and worker of store `i` that has work.
    fn schedule_store_work(&mut self, i: usize) {
        let Some(machine) = &mut self.stores[i].machine else { return };
        let waiting = machine.call(|process| process.store.has_jobs());
        for duty in Duty::ALL {
            let is_scheduled = &mut self.stores[i].is_work_scheduled[duty as usize];
            if !waiting[duty as usize] || std::mem::replace(is_scheduled, true) {
                continue;
            }
            let wait = self.draw_scheduling_delay(i, duty);
            let incarnation = self.stores[i].incarnation;
            self.queue.push(self.now + wait, Event::Work { store: i, life: incarnation, duty });
        }
    }

    /// Draws the scheduling delay of a poller or worker, in microseconds.
    fn draw_scheduling_delay(&mut self, i: usize, duty: Duty) -> u64 {
        let knobs = &self.plan.knobs;
        // Cap the delays once the faults end. A store that handles one message every two milliseconds would
        // never catch up, through no fault of the code under test.
        let (normal_us, fault_free_us) = match duty {
            Duty::Raft | Duty::Apply => (knobs.store.poll_us, FAULT_FREE_POLL_US),
            Duty::Snapshot | Duty::Region | Duty::RaftLogGc => (knobs.store.task_us, FAULT_FREE_TASK_US),
        };
        let delay_max_us = if self.has_slow_threads { normal_us } else { normal_us.min(fault_free_us) };
        let slow_ppm = if duty == Duty::Apply && self.has_slow_threads { knobs.slow_apply_ppm } else { 0 };
        if duty == Duty::Apply && self.stores[i].slow_apply_us > 0 {
            return self.stores[i].slow_apply_us;
        }
        if delay_max_us == 0 && slow_ppm == 0 {
            return 0;
        }
        let store = &mut self.stores[i];
        store.draw_count += 1;
        let (entity, counter) = (store.id << 8 | duty as u64, store.draw_count);
        if self.noise.chance(Stream::Apply, entity, 2 * counter, slow_ppm) {
            return 1 + self.noise.below(Stream::Apply, entity, 2 * counter + 1, SLOW_APPLY_US_MAX);
        }
        self.noise.below(Stream::Apply, entity, 2 * counter + 1, delay_max_us + 1)
    }

    /// Runs one iteration of a poller, or one task of a background worker, on store `i`. `duty` selects the
    /// poller or worker.
    ///
    /// `incarnation` is how often the store had been started when this work was scheduled. If the store has
    /// crashed since, nothing happens.
    pub fn on_work(&mut self, i: usize, incarnation: u64, duty: Duty) -> Result<(), Wrong> {
        if self.stores[i].incarnation != incarnation || !self.stores[i].is_up() {
            return Ok(());
        }
        self.stores[i].is_work_scheduled[duty as usize] = false;
        let before = self.statuses_if_recording(i);
        let (noise, draw) = (self.noise, self.stores[i].draw_count);
        let id = self.stores[i].id;
        let call = match duty {
            Duty::Raft => "runs a round of the Raft poller",
            Duty::Apply => "runs a round of the apply poller",
            Duty::Snapshot => "runs a task of the snapshot worker",
            Duty::Region => "runs a task of the region worker",
            Duty::RaftLogGc => "runs the tasks of the log GC worker",
        };
        let pause_us = self.draw_mid_round_pause(i, duty);
        let open_round = self.call_store(i, call, |process| {
            let round = process.run_thread(duty, |ready| choose_fsms(ready, noise, id, draw))?;
            if pause_us > 0 {
                return Some(round);
            }
            process.store.finish(round);
            None
        })?;
        if let Some(round) = open_round.flatten() {
            self.queue.push(self.now + pause_us, Event::Finish { store: i, life: incarnation, round });
        }
        self.log_thread_work(i, duty, before);
        self.hash_event(i, 2 + duty as u64, 0);
        self.count_poll_round(i)
    }

    /// Returns a random time, in microseconds, for which a poller is suspended in the middle of an iteration
    /// while other events happen. 0 means that the iteration runs without interruption.
    fn draw_mid_round_pause(&mut self, i: usize, duty: Duty) -> u64 {
        let extra_knobs = &self.plan.knobs.store.extra;
        let slow_us = if duty == Duty::Raft { self.stores[i].slow_write_us } else { 0 };
        if (extra_knobs.split_ppm == 0 && slow_us == 0) || !self.has_slow_threads {
            return 0;
        }
        if !matches!(duty, Duty::Raft | Duty::Apply) {
            return 0;
        }
        let store = &mut self.stores[i];
        store.draw_count += 1;
        let (entity, counter) = (store.id << 8 | duty as u64, 2 * store.draw_count);
        if slow_us > 0 {
            return slow_us / 2 + 1 + self.noise.below(Stream::Split, entity, counter, slow_us);
        }
        if !self.noise.chance(Stream::Split, entity, counter, extra_knobs.split_ppm) {
            return 0;
        }
        1 + self.noise.below(Stream::Split, entity, counter + 1, extra_knobs.split_us)
    }

    /// Finishes `round`, a poller iteration on store `i` that the simulation had paused before its disk
    /// writes.
    ///
    /// `incarnation` is how often the store had been started when the iteration began. If the store has crashed
    /// since, nothing happens.
    pub fn finish_paused_round(&mut self, i: usize, incarnation: u64, round: OpenRound) -> Result<(), Wrong> {
        if self.stores[i].incarnation != incarnation || !self.stores[i].is_up() {
            return Ok(());
        }
        let (duty, call) = match round {
            OpenRound::Raft(_) => (Duty::Raft, "finishes a round of a Raft poller"),
            OpenRound::Apply(_) => (Duty::Apply, "finishes a round of an apply poller"),
        };
        let before = self.statuses_if_recording(i);
        self.run_at_store(i, call, |process| process.store.finish(round))?;
        self.log_thread_work(i, duty, before);
        self.hash_event(i, 9, duty as u64);
        self.count_poll_round(i)
    }

    /// Ticks store `i` unless it is down or paused, and always schedules the next tick.
    pub fn on_tick(&mut self, i: usize) -> Result<(), Wrong> {
        self.queue.push(self.now + self.stores[i].tick_us, Event::Tick { store: i });
        if !self.stores[i].is_up() || self.stores[i].pause_count > 0 {
            return Ok(());
        }
        self.stores[i].busy_rounds = 0;
        self.run_at_store(i, "tick", |process| process.router.tick())
    }

    fn send(&mut self, i: usize, stall_us: u64, message: RaftMessage) -> Result<(), Wrong> {
        self.net.sent_count += 1;
        self.cost.copies += message.message.as_ref().map_or(0, |message| message.entries.len() as u64);
        self.count_message(i, &message)?;
        self.hash = rng::fold(self.hash, net::digest(&message));
        let number = self.net.sent_count;
        let to = message.to_peer.as_ref().map_or(0, |peer| peer.store_id);
        self.log_event(i, LoggedEvent::Send { number, message: &message });
        let is_known_store = (1..=self.stores.len() as u64).contains(&to);
        let position = if is_known_store { to as usize - 1 } else { 0 };
        let incarnation = self.stores[i].incarnation;
        let in_flight = InFlight { message, from: i, sender_incarnation: incarnation, to: position, number };
        self.redeliver_old_message(&in_flight);
        let lost = if is_known_store {
            self.net.send(self.now + stall_us, in_flight, &mut self.queue)
        } else {
            Some(in_flight)
        };
        if let Some(in_flight) = lost {
            self.log_event(i, LoggedEvent::Lose { number, to });
            self.report_lost_message(&in_flight);
        }
        Ok(())
    }

    /// Handles the arrival of a Raft message: delivers it, holds it back or drops it, depending on the
    /// current faults. `slot` is the message's index in the table of messages in flight.
    pub fn on_deliver(&mut self, slot: usize) -> Result<(), Wrong> {
        let (from, to) = self.net.endpoints(slot);
        if self.stores[from].hold_fault_count > 0 || self.stores[to].hold_fault_count > 0 {
            let holder = if self.stores[to].hold_fault_count > 0 { to } else { from };
            self.stores[holder].held_messages.push(slot);
            return Ok(());
        }
        let in_flight = self.net.take(slot);
        if !self.stores[to].is_up()
            || self.net.links.is_cut(from as u64, to as u64)
            || self.would_need_a_snapshot(&in_flight)
        {
            self.log_event(to, LoggedEvent::Lose { number: in_flight.number, to: to as u64 + 1 });
            self.report_lost_message(&in_flight);
            return Ok(());
        }
        if in_flight.has_snapshot() {
            return self.begin_transfer(in_flight);
        }
        self.deliver(in_flight)
    }

    /// Returns whether a message could make a correct leader ask for a snapshot, in a run that never compacts a log.
    /// Students write snapshots only in 2C, so such a run loses the message.
    ///
    /// The rejection of an append of an earlier term has no hint. If its receiver has been elected again, it may take
    /// that for a follower with an empty log.
    fn would_need_a_snapshot(&self, in_flight: &InFlight) -> bool {
        let RaftMessage { message: Some(message), region_epoch: Some(epoch), region_id, .. } =
            &in_flight.message
        else {
            return false;
        };
        let is_rejection = message.reject && message.msg_type() == MessageType::MsgAppendResponse;
        let has_no_hint = is_rejection && message.index > 0 && message.reject_hint == 0;
        let is_in_its_term =
            |peer: &PeerStatus| peer.region.id == *region_id && peer.raft.term == message.term;
        // A peer without an epoch is uninitialized, and does need a snapshot.
        has_no_hint
            && epoch.version > 0
            && self.plan.knobs.store.log_gc_ticks == 0
            && self.peer_statuses(in_flight.to).iter().any(is_in_its_term)
    }

    /// Passes a message to the router of a running store.
    pub fn deliver(&mut self, in_flight: InFlight) -> Result<(), Wrong> {
        let InFlight { message, to: i, number, .. } = in_flight;
        self.stores[i].busy_rounds = 0;
        self.log_event(i, LoggedEvent::Receive { number, message: &message });
        // A message for another store is dropped before it reaches the router.
        let Ok(message) = PeerMessage::parse(message, self.stores[i].id) else { return Ok(()) };
        self.run_at_store(i, "receives a Raft message", |process| process.router.send_raft_message(message))
    }

    /// Reports a lost message to its sender: always for a snapshot, and one time in four otherwise.
    pub fn report_lost_message(&mut self, in_flight: &InFlight) {
        let snapshot = in_flight.has_snapshot();
        let report = if snapshot { Report::SnapshotLost } else { Report::Unreachable };
        let from = in_flight.from as u64;
        if snapshot || self.noise.below(Stream::Report, from, in_flight.number, 4) == 0 {
            self.schedule_report(in_flight, report);
        }
    }

    /// Schedules the notification that tells the sender of a message whether the transport delivered it.
    pub fn schedule_report(&mut self, in_flight: &InFlight, report: Report) {
        let InFlight { ref message, from, sender_incarnation: incarnation, number, .. } = *in_flight;
        let delay = 1 + self.noise.below(Stream::Report, from as u64 + 100, number, REPORT_US);
        let peer = message.to_peer.as_ref().map_or(0, |peer| peer.id);
        let region = message.region_id;
        self.queue.push(
            self.now + delay,
            Event::Report { store: from, life: incarnation, region, peer, what: report },
        );
    }

    /// Tells store `i` what happened to a message that it sent to `peer` of `region`. For example, `report` may
    /// say that the peer was unreachable.
    ///
    /// `incarnation` is how often the store had been started when it sent the message. If the store has crashed
    /// since, nothing happens.
    pub fn on_transport_report(
        &mut self,
        i: usize,
        incarnation: u64,
        (region, peer): (u64, u64),
        report: Report,
    ) -> Result<(), Wrong> {
        if self.stores[i].incarnation != incarnation || !self.stores[i].is_up() {
            return Ok(());
        }
        self.log_event(i, LoggedEvent::Report { region, peer, what: report });
        self.run_at_store(i, "handles a transport report", |process| match report {
            Report::Unreachable => process.router.report_unreachable(region, peer),
            Report::SnapshotArrived => process.router.report_snapshot(region, peer, SnapshotStatus::Finish),
            Report::SnapshotLost => process.router.report_snapshot(region, peer, SnapshotStatus::Failure),
        })
    }

    /// Crashes store `i`, with a power loss if `loses_power` is set, and schedules its restart `down_ms`
    /// milliseconds later.
    pub fn crash_store(&mut self, i: usize, loses_power: bool, down_ms: u64) {
        let Some(machine) = self.stores[i].machine.take() else { return };
        let (id, incarnation) = (self.stores[i].id, self.stores[i].incarnation);
        {
            let mut shared = self.lock_shared();
            let faults = &mut shared.stores[i];
            faults.is_up = false;
            shared.checker.on_time(self.now);
            shared.checker.on_stop(id);
        }
        let failed = self.lock_shared().stores[i].has_disk_failed;
        let mut disks = machine.stop();
        let mut lost = [0, 0];
        if loses_power || failed {
            let keep = |entity, unsynced: usize| {
                self.noise.below(Stream::Keep, entity, incarnation, unsynced as u64 + 1) as usize
            };
            for (at, disk) in [&mut disks.raft, &mut disks.kv].into_iter().enumerate() {
                let unsynced = disk.unsynced();
                let keep = keep(id << 1 | at as u64, unsynced);
                disk.lose_power(keep);
                lost[at] = unsynced - keep;
            }
            let (noise, mut draws) = (self.noise, 0);
            self.stores[i].snapshot_dir.lose_power(|bound| {
                draws += 1;
                noise.below(Stream::Keep, 1_000 + id, incarnation << 16 | draws, bound)
            });
        }
        self.stores[i].disks = Some(disks);
        self.stores[i].pause_count = 0;
        self.drop_backlog(i);
        self.abort_transfers_of(i);
        self.break_connections(i, incarnation);
        self.log_event(i, LoggedEvent::Crash { power: loses_power || failed, raft: lost[0], kv: lost[1] });
        self.record_crash(i);
        self.hash_event(i, 8, (lost[0] << 16 | lost[1]) as u64);
        self.queue
            .push(self.now + down_ms.max(1) * 1_000, Event::End(End::Down { store: i, life: incarnation }));
    }

    /// Drops the events deferred for a paused store that has crashed. Senders are notified as for any other
    /// loss.
    fn drop_backlog(&mut self, i: usize) {
        for event in std::mem::take(&mut self.stores[i].backlog) {
            match event {
                Event::Deliver { slot } => {
                    let in_flight = self.net.take(slot);
                    self.report_lost_message(&in_flight);
                }
                Event::Arrive { .. } => self.queue.push(self.now, event),
                _ => {}
            }
        }
    }
}

/// Checks that a store has stopped if and only if its disk has failed.
fn check_fail_stop(i: usize, failed: bool, fatal: Option<&str>) -> Result<(), Wrong> {
    let node = i as u64 + 1;
    let (rule, seen) = match fatal {
        Some(reason) if !failed => {
            (&laws::GOES_ON, format!("n{node} stopped although its disks work: {reason}"))
        }
        None if failed => (&laws::STOPS, format!("n{node} kept running after its disk returned an error")),
        _ => return Ok(()),
    };
    Err(Violation { rule, node, seen }.into())
}

/// Chooses the state machines that a poller handles in one iteration: usually all that have pending messages,
/// and sometimes only one.
fn choose_fsms(ready: Vec<Address>, noise: rng::Noise, id: u64, draw: u64) -> Vec<Address> {
    if ready.len() < 2 || noise.below(Stream::Busy, id, draw, 4) > 0 {
        return ready;
    }
    let chosen = noise.below(Stream::Busy, id + 100, draw, ready.len() as u64) as usize;
    vec![ready[chosen]]
}
