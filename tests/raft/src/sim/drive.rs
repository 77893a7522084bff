//! Drives one simulated peer: starts it, passes it input, handles its `Ready`s and crashes it.

use harness::links::Report;
use harness::rng::{self, Stream};
use proto::eraftpb::{EntryType, Message, MessageType};
use raft::{Config, ReadMode, Ready};
use verdict::Step;

use super::World;
use super::event::{Event, FaultEnd};
use super::net::InFlight;
use super::schedule::count_down;
use super::stop::Stop;
use crate::core::{CoreApi, Input};
use crate::disk::message_digest;
use crate::host::{CallResult, Host};

/// Maximum delay of a slow sync or a slow apply, in microseconds.
const SLOW_DELAY_US_MAX: u64 = 30_000;
/// Maximum delay until the transport tells a sender the outcome of a message, in microseconds.
const REPORT_US: u64 = 3_000;

impl World<'_> {
    /// Starts peer `i` from its disk.
    pub fn start(&mut self, i: usize) -> Result<(), Stop> {
        if self.nodes[i].is_up() || self.nodes[i].is_destroyed {
            return Ok(());
        }
        let Some(disk) = self.nodes[i].disk.take() else { return Ok(()) };
        let (id, incarnation) = (self.nodes[i].id, self.nodes[i].incarnation + 1);
        let knobs = &self.plan.knobs;
        let config = Config {
            election_ticks: knobs.election_ticks,
            heartbeat_ticks: knobs.heartbeat_ticks,
            seed: self.noise.draw(Stream::Timeout, id, incarnation),
            max_message_bytes: knobs.max_message_bytes,
            max_inflight_messages: knobs.max_inflight_messages as usize,
            max_ready_bytes: knobs.max_ready_bytes,
            pre_vote: knobs.pre_vote,
            check_quorum: knobs.check_quorum,
            // A real store enables both check-quorum and lazy commit.
            lazy_commit: knobs.check_quorum,
            read_mode: if knobs.lease_reads { ReadMode::Lease } else { ReadMode::Quorum },
            ..Config::new(id)
        };
        if self.recorder.is_some() {
            let default = Config { seed: config.seed, ..Config::new(id) };
            harness::story::note_options("all peers", &config, &default);
        }
        self.nodes[i].incarnation = incarnation;
        self.record_step(Step::Start { node: id });
        self.set_current_call(i, "new", None);
        let host = Host::boot(id, self.test.face, &config, disk, &mut self.checker)?;
        self.nodes[i].host = Some(host);
        self.log_event(i, super::story::LoggedEvent::Start);
        self.hash_event(i, 1, incarnation);
        self.run_at_peer(i, |world| world.handle_readys(i))
    }

    /// Crashes peer `i`, and restarts it `down_ms` milliseconds later.
    pub fn crash(&mut self, i: usize, down_ms: u64) -> Result<(), Stop> {
        let keep = self.draw_surviving_writes(i);
        self.record_step(Step::Crash { node: self.nodes[i].id, keep });
        self.crash_keeping_writes(i, keep as usize);
        self.schedule_fault_end(down_ms, FaultEnd::Crash { node: i, incarnation: self.nodes[i].incarnation });
        Ok(())
    }

    /// Crashes peer `i` in the middle of an event, because it has reached the I/O call at which it was set to
    /// crash.
    pub fn crash_at_io(&mut self, i: usize) -> Result<(), Stop> {
        let Some(crash) = self.nodes[i].scheduled_crash else { return Ok(()) };
        let keep = crash.surviving_writes.unwrap_or_else(|| self.draw_surviving_writes(i));
        self.record_step_before(Step::CrashAtSeam {
            node: self.nodes[i].id,
            calls: self.current_call.io_call_count,
            keep,
        });
        self.current_call.node = 0;
        self.crash_keeping_writes(i, keep as usize);
        self.schedule_fault_end(
            crash.down_ms,
            FaultEnd::Crash { node: i, incarnation: self.nodes[i].incarnation },
        );
        Ok(())
    }

    fn draw_surviving_writes(&self, i: usize) -> u64 {
        let node = &self.nodes[i];
        let unsynced = node.host.as_ref().map_or(0, |host| host.disk().unsynced() as u64);
        self.noise.below(Stream::Keep, node.id, node.incarnation, unsynced + 1)
    }

    /// Crashes peer `i`. The first `keep` of its unsynced writes survive.
    pub fn crash_keeping_writes(&mut self, i: usize, keep: usize) {
        let Some(host) = self.nodes[i].host.take() else { return };
        let lost = host.disk().unsynced().saturating_sub(keep);
        let node = &mut self.nodes[i];
        node.disk = Some(host.crash(keep));
        node.scheduled_crash = None;
        node.unsynced_ready = None;
        node.unapplied_entries.clear();
        node.apply_busy = false;
        for event in std::mem::take(&mut node.backlog) {
            // Messages queued at a paused process are lost with it. Their senders are notified as for any
            // other loss.
            if let Event::Deliver { slot } = event {
                let in_flight = self.net.take(slot);
                self.report_lost_message(&in_flight);
            }
        }
        self.log_event(i, super::story::LoggedEvent::Crash { lost });
        self.hash_event(i, 2, keep as u64);
    }

    /// Passes one input to the Raft core of peer `i`, and returns the result of that call.
    pub fn call_core(&mut self, i: usize, input: Input<'_>) -> Result<CallResult, Stop> {
        let (name, kind) = input_name_and_code(&input);
        let message = match input {
            Input::Step(message) => Some(message),
            _ => None,
        };
        self.set_current_call(i, name, message);
        let node = &mut self.nodes[i];
        let host = node.host.as_mut().expect("only a running peer is given input");
        let result = host.call(input, &mut self.checker)?;
        self.hash_event(i, kind, 0);
        Ok(result)
    }

    /// Handles the pending `Ready`s of peer `i`.
    pub fn handle_readys(&mut self, i: usize) -> Result<(), Stop> {
        for round in 0.. {
            if self.nodes[i].unsynced_ready.is_some() || !self.nodes[i].is_up() {
                return Ok(());
            }
            self.set_current_call(i, "ready", None);
            let host = self.nodes[i].host.as_mut().expect("checked above");
            let Some(ready) = host.take_ready(&mut self.checker)? else { return Ok(()) };
            self.count_ready(i, round, &ready)?;
            self.clients.read_count += ready.read_states.len() as u64;
            if ready.snapshot.is_some() {
                // A store finishes what it applies before it installs a snapshot over it.
                self.apply_queued(i)?;
            }
            self.crash_point(i)?;
            self.host(i).write(&ready);
            self.log_event(i, super::story::LoggedEvent::Write(&ready));
            if let Some(delay) = self.disk_delay(i) {
                let incarnation = self.nodes[i].incarnation;
                self.queue.push(self.now + delay, Event::DiskDone { node: i, incarnation });
                self.record_step_before(Step::SlowDisk {
                    node: self.nodes[i].id,
                    after: self.current_call.ready_count - 1,
                });
                self.nodes[i].unsynced_ready = Some(Box::new(ready));
                return Ok(());
            }
            self.finish_ready(i, ready)?;
        }
        Ok(())
    }

    /// Finishes a `Ready` whose writes peer `i` has issued: syncs the disk if required, sends the messages,
    /// applies the committed entries and calls `advance`.
    pub fn finish_ready(&mut self, i: usize, mut ready: Ready) -> Result<(), Stop> {
        self.crash_point(i)?;
        if ready.must_sync {
            self.host(i).sync();
            self.log_event(i, super::story::LoggedEvent::Sync);
        }
        let mut messages = std::mem::take(&mut ready.messages);
        let calls = self.nodes[i].scheduled_crash.map_or(usize::MAX, |crash| crash.io_calls_left as usize);
        let crashes = calls < messages.len();
        messages.truncate(calls);
        let host = self.nodes[i].host.as_mut().expect("a running peer");
        host.send(&messages, &mut self.checker)?;
        if let Some(crash) = &mut self.nodes[i].scheduled_crash {
            crash.io_calls_left -= messages.len() as u64;
        }
        self.current_call.io_call_count += messages.len() as u64;
        for message in messages {
            self.send(i, message)?;
        }
        if crashes {
            return Err(Stop::Died);
        }
        self.apply_and_advance(i, ready)
    }

    /// Applies the committed entries of `ready` at peer `i`, and calls `advance`. To simulate a slow state
    /// machine, it sometimes delays applying until after `advance`, which is also legal.
    fn apply_and_advance(&mut self, i: usize, ready: Ready) -> Result<(), Stop> {
        let node = &mut self.nodes[i];
        node.unapplied_entries.extend_from_slice(&ready.committed_entries);
        if !node.apply_busy && !node.unapplied_entries.is_empty() {
            match self.apply_delay(i) {
                None => self.apply_queued(i)?,
                Some(delay) => {
                    let node = &mut self.nodes[i];
                    node.apply_busy = true;
                    let (id, incarnation) = (node.id, node.incarnation);
                    self.queue.push(self.now + delay, Event::ApplyDone { node: i, incarnation });
                    self.record_step_before(Step::SlowApply {
                        node: id,
                        after: self.current_call.apply_count - 1,
                    });
                }
            }
        }
        self.set_current_call(i, "advance", None);
        let host = self.nodes[i].host.as_mut().expect("a running peer");
        host.advance(ready, &mut self.checker)?;
        Ok(())
    }

    /// Applies all committed entries that are queued at peer `i`.
    pub fn apply_queued(&mut self, i: usize) -> Result<(), Stop> {
        self.nodes[i].apply_busy = false;
        let entries = std::mem::take(&mut self.nodes[i].unapplied_entries);
        if entries.is_empty() {
            return Ok(());
        }
        self.crash_point(i)?;
        let id = self.nodes[i].id;
        for entry in &entries {
            let applied = self.clients.record_applied(id, entry);
            // Entries that were on the disks at the start do not come from any client.
            if self.layers.liveness && self.plan.knobs.start_logs.is_empty() {
                applied?;
            }
        }
        self.log_event(i, super::story::LoggedEvent::Apply(&entries));
        self.set_current_call(i, "advance_apply", None);
        let host = self.nodes[i].host.as_mut().expect("a running peer");
        host.apply(&entries, &mut self.checker)?;
        if entries.iter().any(|entry| entry.entry_type() == EntryType::EntryConfChange) {
            // A store syncs after it applies a membership change, so that it never restarts with an outdated
            // membership.
            self.host(i).sync();
            self.on_conf_change_applied(i);
        }
        self.hash_event(i, 3, entries.len() as u64);
        self.compact(i)
    }

    fn compact(&mut self, i: usize) -> Result<(), Stop> {
        let knobs = &self.plan.knobs;
        if knobs.compact_entries == 0 {
            return Ok(());
        }
        let disk = self.nodes[i].host.as_ref().expect("a running peer").disk();
        let (base, applied) = (disk.view().base.index, disk.view().applied.index);
        if applied < base + knobs.compact_entries {
            return Ok(());
        }
        self.compact_to(i, applied.saturating_sub(knobs.compact_keep))
    }

    /// Compacts the log of peer `i` up to its applied index.
    pub fn compact_applied(&mut self, i: usize) -> Result<(), Stop> {
        let applied = self.host(i).disk().view().applied.index;
        self.run_at_peer(i, |world| world.compact_to(i, applied))
    }

    fn compact_to(&mut self, i: usize, index: u64) -> Result<(), Stop> {
        if index <= self.host(i).disk().view().base.index {
            return Ok(());
        }
        self.crash_point(i)?;
        let host = self.nodes[i].host.as_mut().expect("a running peer");
        host.compact(index, &mut self.checker)?;
        self.log_event(i, super::story::LoggedEvent::Compact { index });
        Ok(())
    }

    /// Marks an I/O call of peer `i` as a point at which it can crash. If a crash is scheduled, counts down
    /// the calls that are left, and returns `Stop::Died` once there are none.
    fn crash_point(&mut self, i: usize) -> Result<(), Stop> {
        self.current_call.io_call_count += 1;
        let Some(crash) = &mut self.nodes[i].scheduled_crash else { return Ok(()) };
        if crash.io_calls_left == 0 {
            self.current_call.io_call_count -= 1;
            return Err(Stop::Died);
        }
        crash.io_calls_left -= 1;
        Ok(())
    }

    fn host(&mut self, i: usize) -> &mut Host {
        self.nodes[i].host.as_mut().expect("a running peer")
    }

    fn send(&mut self, i: usize, message: Message) -> Result<(), Stop> {
        self.net.sent_count += 1;
        self.cost.copies += message.entries.len() as u64;
        self.count_message(&message)?;
        self.hash = rng::fold(self.hash, message_digest(&message));
        let number = self.net.sent_count;
        self.log_event(i, super::story::LoggedEvent::Send { number, message: &message });
        let is_known_node = (1..=self.nodes.len() as u64).contains(&message.to);
        let in_flight =
            InFlight { message, number, from: self.nodes[i].id, incarnation: self.nodes[i].incarnation };
        if !self.plan.schedule.is_empty() {
            self.net.hold_for_replay(in_flight);
            return Ok(());
        }
        let lost =
            if is_known_node { self.net.send(self.now, in_flight, &mut self.queue) } else { Some(in_flight) };
        if let Some(in_flight) = lost {
            self.log_event(i, super::story::LoggedEvent::Lose { number, to: in_flight.message.to });
            self.report_lost_message(&in_flight);
        }
        Ok(())
    }

    /// Reports a lost message to its sender: always for a snapshot, and sometimes for other messages.
    pub fn report_lost_message(&mut self, in_flight: &InFlight) {
        let snapshot = in_flight.message.msg_type() == MessageType::MsgSnapshot;
        let report = if snapshot { Report::SnapshotLost } else { Report::Unreachable };
        let is_reported =
            snapshot || self.noise.below(Stream::Report, in_flight.from, in_flight.number, 4) == 0;
        if is_reported {
            self.schedule_report(in_flight, report);
        }
    }

    /// Schedules an event that tells the sender of the message `in_flight` its outcome, `report`. Does nothing
    /// in tests that drive `Raft` directly, because only `RawNode` has methods to receive such a report.
    pub fn schedule_report(&mut self, in_flight: &InFlight, report: Report) {
        if self.test.face == CoreApi::Bare {
            return;
        }
        let node = in_flight.from as usize - 1;
        let delay = 1 + self.noise.below(Stream::Report, in_flight.from + 100, in_flight.number, REPORT_US);
        let event = Event::Report {
            node,
            incarnation: in_flight.incarnation,
            to: in_flight.message.to,
            what: report,
        };
        self.queue.push(self.now + delay, event);
    }

    fn disk_delay(&mut self, i: usize) -> Option<u64> {
        self.current_call.ready_count += 1;
        if !self.plan.schedule.is_empty() {
            return count_down(&mut self.nodes[i].slow_disk_after);
        }
        let node = &mut self.nodes[i];
        node.draws.disk += 1;
        let (id, counter) = (node.id, node.draws.disk);
        let is_slow = self.has_slow_disks_and_applies
            && self.noise.chance(Stream::Disk, id, counter * 2, self.plan.knobs.slow_disk_ppm);
        is_slow.then(|| 1 + self.noise.below(Stream::Disk, id, counter * 2 + 1, SLOW_DELAY_US_MAX))
    }

    fn apply_delay(&mut self, i: usize) -> Option<u64> {
        self.current_call.apply_count += 1;
        if !self.plan.schedule.is_empty() {
            return count_down(&mut self.nodes[i].slow_apply_after);
        }
        let node = &mut self.nodes[i];
        node.draws.apply += 1;
        let (id, counter) = (node.id, node.draws.apply);
        let is_slow = self.has_slow_disks_and_applies
            && self.noise.chance(Stream::Apply, id, counter * 2, self.plan.knobs.slow_apply_ppm);
        is_slow.then(|| 1 + self.noise.below(Stream::Apply, id, counter * 2 + 1, SLOW_DELAY_US_MAX))
    }

    fn set_current_call(&mut self, i: usize, call: &'static str, message: Option<&Message>) {
        self.current_call.node = self.nodes[i].id;
        self.current_call.call = call;
        if self.recorder.is_some() {
            self.current_call.message = message.map(|message| Box::new(message.clone()));
        }
    }
}

/// Returns an input's name for failure reports, and the number that represents it in the digest of the run's
/// events.
fn input_name_and_code(input: &Input<'_>) -> (&'static str, u64) {
    match input {
        Input::Start => ("new", 10),
        Input::Tick => ("tick", 11),
        Input::Step(_) => ("step", 12),
        Input::Campaign => ("campaign", 13),
        Input::Propose(_) => ("propose", 14),
        Input::ProposeConfChange(_) => ("propose_conf_change", 15),
        Input::ApplyConfChange(..) => ("apply_conf_change", 16),
        Input::TransferLeader(_) => ("transfer_leader", 17),
        Input::ReadIndex(_) => ("read_index", 18),
        Input::ReportSnapshot(..) => ("report_snapshot", 19),
        Input::ReportUnreachable(_) => ("report_unreachable", 20),
        Input::Ready => ("ready", 21),
        Input::Advance => ("advance", 22),
        Input::AdvanceApply(_) => ("advance_apply", 23),
    }
}
