//! Drives one simulated peer: starts it, passes it input, handles its `Ready`s and crashes it.

use harness::links::Report;
use harness::rng::{self, Stream};
use proto::eraftpb::{EntryType, Message, MessageType};
use raft::{Config, ReadMode, Ready};
use verdict::Step;

use super::World;
use super::event::{End, Event};
use super::net::{Flying, digest};
use super::schedule::count_down;
use super::stop::Stop;
use crate::core::{CoreApi, Input};
use crate::host::{CallResult, Host};

/// Maximum delay of a slow sync or a slow apply, in microseconds.
const SLOW_MOST_US: u64 = 30_000;
/// Maximum delay until the transport tells a sender the outcome of a message, in microseconds.
const REPORT_US: u64 = 3_000;

impl World<'_> {
    /// Starts peer `i` from its disk.
    pub fn start(&mut self, i: usize) -> Result<(), Stop> {
        if self.nodes[i].is_up() || self.nodes[i].gone {
            return Ok(());
        }
        let Some(disk) = self.nodes[i].disk.take() else { return Ok(()) };
        let (id, life) = (self.nodes[i].id, self.nodes[i].life + 1);
        let knobs = &self.plan.knobs;
        let config = Config {
            election_ticks: knobs.election_ticks,
            heartbeat_ticks: knobs.heartbeat_ticks,
            seed: self.noise.draw(Stream::Timeout, id, life),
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
        self.nodes[i].life = life;
        self.took(Step::Start { node: id });
        self.doing(i, "new", None);
        let host = Host::boot(id, self.test.face, &config, disk, &mut self.checker)?;
        self.nodes[i].host = Some(host);
        self.told(i, super::story::What::Start);
        self.fold_event(i, 1, life);
        self.at(i, |world| world.drive(i))
    }

    /// Crashes peer `i`, and restarts it `down_ms` milliseconds later.
    pub fn crash(&mut self, i: usize, down_ms: u64) -> Result<(), Stop> {
        let keep = self.draw_keep(i);
        self.took(Step::Crash { node: self.nodes[i].id, keep });
        self.crash_keeping(i, keep as usize);
        self.end_of(down_ms, End::Crash { node: i, life: self.nodes[i].life });
        Ok(())
    }

    /// Crashes peer `i` in the middle of an event, because it has reached the I/O call at which it was set to
    /// crash.
    pub fn die(&mut self, i: usize) -> Result<(), Stop> {
        let Some(fuse) = self.nodes[i].fuse else { return Ok(()) };
        let keep = fuse.keep.unwrap_or_else(|| self.draw_keep(i));
        self.took_before(Step::CrashAtSeam { node: self.nodes[i].id, calls: self.doing.seams, keep });
        self.doing.node = 0;
        self.crash_keeping(i, keep as usize);
        self.end_of(fuse.down_ms, End::Crash { node: i, life: self.nodes[i].life });
        Ok(())
    }

    fn draw_keep(&self, i: usize) -> u64 {
        let node = &self.nodes[i];
        let unsynced = node.host.as_ref().map_or(0, |host| host.disk().unsynced() as u64);
        self.noise.below(Stream::Keep, node.id, node.life, unsynced + 1)
    }

    /// Crashes peer `i`. The first `keep` of its unsynced writes survive.
    pub fn crash_keeping(&mut self, i: usize, keep: usize) {
        let Some(host) = self.nodes[i].host.take() else { return };
        let lost = host.disk().unsynced().saturating_sub(keep);
        let node = &mut self.nodes[i];
        node.disk = Some(host.crash(keep));
        node.fuse = None;
        node.ready = None;
        node.applying.clear();
        node.apply_busy = false;
        for event in std::mem::take(&mut node.backlog) {
            // Messages queued at a paused process are lost with it. Their senders are notified as for any
            // other loss.
            if let Event::Deliver { slot } = event {
                let flying = self.net.take(slot);
                self.lost(&flying);
            }
        }
        self.told(i, super::story::What::Crash { lost });
        self.fold_event(i, 2, keep as u64);
    }

    /// Passes one input to the Raft core of peer `i`, and returns the result of that call.
    pub fn input(&mut self, i: usize, input: Input<'_>) -> Result<CallResult, Stop> {
        let (name, kind) = name_of(&input);
        let message = match input {
            Input::Step(message) => Some(message),
            _ => None,
        };
        self.doing(i, name, message);
        let node = &mut self.nodes[i];
        let host = node.host.as_mut().expect("only a running peer is given input");
        let result = host.call(input, &mut self.checker)?;
        self.fold_event(i, kind, 0);
        Ok(result)
    }

    /// Handles the pending `Ready`s of peer `i`.
    pub fn drive(&mut self, i: usize) -> Result<(), Stop> {
        for round in 0.. {
            if self.nodes[i].ready.is_some() || !self.nodes[i].is_up() {
                return Ok(());
            }
            self.doing(i, "ready", None);
            let host = self.nodes[i].host.as_mut().expect("checked above");
            let Some(ready) = host.take_ready(&mut self.checker)? else { return Ok(()) };
            self.spend_ready(i, round, &ready)?;
            self.clients.reads += ready.read_states.len() as u64;
            if ready.snapshot.is_some() {
                // A store finishes what it applies before it installs a snapshot over it.
                self.apply_waiting(i)?;
            }
            self.seam(i)?;
            self.host(i).write(&ready);
            self.told(i, super::story::What::Write(&ready));
            if let Some(delay) = self.disk_delay(i) {
                let life = self.nodes[i].life;
                self.queue.push(self.now + delay, Event::DiskDone { node: i, life });
                self.took_before(Step::SlowDisk { node: self.nodes[i].id, after: self.doing.readies - 1 });
                self.nodes[i].ready = Some(Box::new(ready));
                return Ok(());
            }
            self.finish(i, ready)?;
        }
        Ok(())
    }

    /// Finishes a `Ready` whose writes peer `i` has issued: syncs the disk if required, sends the messages,
    /// applies the committed entries and calls `advance`.
    pub fn finish(&mut self, i: usize, mut ready: Ready) -> Result<(), Stop> {
        self.seam(i)?;
        if ready.must_sync {
            self.host(i).sync();
            self.told(i, super::story::What::Sync);
        }
        let mut messages = std::mem::take(&mut ready.messages);
        let calls = self.nodes[i].fuse.map_or(usize::MAX, |fuse| fuse.calls as usize);
        let dies = calls < messages.len();
        messages.truncate(calls);
        let host = self.nodes[i].host.as_mut().expect("a running peer");
        host.send(&messages, &mut self.checker)?;
        if let Some(fuse) = &mut self.nodes[i].fuse {
            fuse.calls -= messages.len() as u64;
        }
        self.doing.seams += messages.len() as u64;
        for message in messages {
            self.send(i, message)?;
        }
        if dies {
            return Err(Stop::Died);
        }
        self.apply_and_advance(i, ready)
    }

    /// Applies the committed entries of `ready` at peer `i`, and calls `advance`. To simulate a slow state
    /// machine, it sometimes delays applying until after `advance`, which is also legal.
    fn apply_and_advance(&mut self, i: usize, ready: Ready) -> Result<(), Stop> {
        let node = &mut self.nodes[i];
        node.applying.extend_from_slice(&ready.committed_entries);
        if !node.apply_busy && !node.applying.is_empty() {
            match self.apply_delay(i) {
                None => self.apply_waiting(i)?,
                Some(delay) => {
                    let node = &mut self.nodes[i];
                    node.apply_busy = true;
                    let (id, life) = (node.id, node.life);
                    self.queue.push(self.now + delay, Event::ApplyDone { node: i, life });
                    self.took_before(Step::SlowApply { node: id, after: self.doing.applies - 1 });
                }
            }
        }
        self.doing(i, "advance", None);
        let host = self.nodes[i].host.as_mut().expect("a running peer");
        host.advance(ready, &mut self.checker)?;
        Ok(())
    }

    /// Applies all committed entries that are queued at peer `i`.
    pub fn apply_waiting(&mut self, i: usize) -> Result<(), Stop> {
        self.nodes[i].apply_busy = false;
        let entries = std::mem::take(&mut self.nodes[i].applying);
        if entries.is_empty() {
            return Ok(());
        }
        self.seam(i)?;
        let id = self.nodes[i].id;
        for entry in &entries {
            let applied = self.clients.applied(id, entry);
            // Entries that were on the disks at the start do not come from any client.
            if self.layers.liveness && self.plan.knobs.start_logs.is_empty() {
                applied?;
            }
        }
        self.told(i, super::story::What::Apply(&entries));
        self.doing(i, "advance_apply", None);
        let host = self.nodes[i].host.as_mut().expect("a running peer");
        host.apply(&entries, &mut self.checker)?;
        if entries.iter().any(|entry| entry.entry_type() == EntryType::EntryConfChange) {
            // A store syncs after it applies a membership change, so that it never restarts with an outdated
            // membership.
            self.host(i).sync();
            self.on_membership(i);
        }
        self.fold_event(i, 3, entries.len() as u64);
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
        self.at(i, |world| world.compact_to(i, applied))
    }

    fn compact_to(&mut self, i: usize, index: u64) -> Result<(), Stop> {
        if index <= self.host(i).disk().view().base.index {
            return Ok(());
        }
        self.seam(i)?;
        let host = self.nodes[i].host.as_mut().expect("a running peer");
        host.compact(index, &mut self.checker)?;
        self.told(i, super::story::What::Compact { index });
        Ok(())
    }

    /// Marks an I/O call of peer `i` as a point at which it can crash. If a crash is scheduled, counts down
    /// the calls that are left, and returns `Stop::Died` once there are none.
    fn seam(&mut self, i: usize) -> Result<(), Stop> {
        self.doing.seams += 1;
        let Some(fuse) = &mut self.nodes[i].fuse else { return Ok(()) };
        if fuse.calls == 0 {
            self.doing.seams -= 1;
            return Err(Stop::Died);
        }
        fuse.calls -= 1;
        Ok(())
    }

    fn host(&mut self, i: usize) -> &mut Host {
        self.nodes[i].host.as_mut().expect("a running peer")
    }

    fn send(&mut self, i: usize, message: Message) -> Result<(), Stop> {
        self.net.count += 1;
        self.cost.copies += message.entries.len() as u64;
        self.spend_message(&message)?;
        self.hash = rng::fold(self.hash, digest(&message));
        let number = self.net.count;
        self.told(i, super::story::What::Send { number, message: &message });
        let known = (1..=self.nodes.len() as u64).contains(&message.to);
        let flying = Flying { message, number, from: self.nodes[i].id, life: self.nodes[i].life };
        if !self.plan.schedule.is_empty() {
            self.net.keep(flying);
            return Ok(());
        }
        let lost = if known { self.net.send(self.now, flying, &mut self.queue) } else { Some(flying) };
        if let Some(flying) = lost {
            self.told(i, super::story::What::Lose { number, to: flying.message.to });
            self.lost(&flying);
        }
        Ok(())
    }

    /// Reports a lost message to its sender: always for a snapshot, and sometimes for other messages.
    pub fn lost(&mut self, flying: &Flying) {
        let snapshot = flying.message.msg_type() == MessageType::MsgSnapshot;
        let what = if snapshot { Report::SnapshotLost } else { Report::Unreachable };
        let noticed = snapshot || self.noise.below(Stream::Report, flying.from, flying.number, 4) == 0;
        if noticed {
            self.report(flying, what);
        }
    }

    /// Schedules an event that tells the sender of the message `flying` its outcome, `what`. Does nothing in
    /// tests that drive `Raft` directly, because only `RawNode` has methods to receive such a report.
    pub fn report(&mut self, flying: &Flying, what: Report) {
        if self.test.face == CoreApi::Bare {
            return;
        }
        let node = flying.from as usize - 1;
        let delay = 1 + self.noise.below(Stream::Report, flying.from + 100, flying.number, REPORT_US);
        let event = Event::Report { node, life: flying.life, to: flying.message.to, what };
        self.queue.push(self.now + delay, event);
    }

    fn disk_delay(&mut self, i: usize) -> Option<u64> {
        self.doing.readies += 1;
        if !self.plan.schedule.is_empty() {
            return count_down(&mut self.nodes[i].slow_disk_after);
        }
        let node = &mut self.nodes[i];
        node.draws.disk += 1;
        let (id, counter) = (node.id, node.draws.disk);
        let slow = self.slow_machines
            && self.noise.chance(Stream::Disk, id, counter * 2, self.plan.knobs.slow_disk_ppm);
        slow.then(|| 1 + self.noise.below(Stream::Disk, id, counter * 2 + 1, SLOW_MOST_US))
    }

    fn apply_delay(&mut self, i: usize) -> Option<u64> {
        self.doing.applies += 1;
        if !self.plan.schedule.is_empty() {
            return count_down(&mut self.nodes[i].slow_apply_after);
        }
        let node = &mut self.nodes[i];
        node.draws.apply += 1;
        let (id, counter) = (node.id, node.draws.apply);
        let slow = self.slow_machines
            && self.noise.chance(Stream::Apply, id, counter * 2, self.plan.knobs.slow_apply_ppm);
        slow.then(|| 1 + self.noise.below(Stream::Apply, id, counter * 2 + 1, SLOW_MOST_US))
    }

    fn doing(&mut self, i: usize, call: &'static str, message: Option<&Message>) {
        self.doing.node = self.nodes[i].id;
        self.doing.call = call;
        if self.recorder.is_some() {
            self.doing.message = message.map(|message| Box::new(message.clone()));
        }
    }
}

/// Returns an input's name for failure reports, and the number that represents it in the digest of the run's
/// events.
fn name_of(input: &Input<'_>) -> (&'static str, u64) {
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
