//! The handlers of simulation events.

use bytes::Bytes;
use harness::links::{MOST_PEERS, Report, across};
use harness::rng::Stream;
use proto::eraftpb::{ConfChange, ConfChangeType, ConfState, MessageType};
use raft::{Role, SnapshotStatus};
use verdict::{Fault, Operation, Step};

use super::World;
use super::event::{Event, FaultEnd};
use super::net::InFlight;
use super::node::{self, ScheduledCrash};
use super::stop::Stop;
use super::story::LoggedEvent;
use crate::core::{CoreApi, Input};
use crate::host::Host;

/// Maximum number of times that a simulated client retries a rejected request.
const RETRIES: u32 = 8;
/// Maximum delay before a simulated client retries, in microseconds.
const RETRY_US: u64 = 60_000;
/// Maximum delay, in microseconds, until a removed peer is destroyed even if it has not learned of its
/// removal.
const DESTROY_US: u64 = 1_000_000;

impl World<'_> {
    /// Ticks peer `i` if it is running, and schedules its next tick in any case.
    pub fn on_tick(&mut self, i: usize) -> Result<(), Stop> {
        if self.nodes[i].is_destroyed {
            return Ok(());
        }
        self.queue.push(self.now + self.nodes[i].tick_us, Event::Tick { node: i });
        if !self.nodes[i].is_up() || self.nodes[i].pause_count > 0 {
            return Ok(());
        }
        self.nodes[i].draws.ticks += 1;
        if self.plan.knobs.compact_entries > 0 {
            let (id, counter) = (self.nodes[i].id, self.nodes[i].draws.ticks / 4);
            let is_unavailable =
                self.has_slow_disks_and_applies && self.noise.below(Stream::Busy, id, counter, 4) == 0;
            self.set_snapshot_unavailable(i, is_unavailable);
        }
        self.tick(i)
    }

    /// Ticks the running peer `i` once.
    pub fn tick(&mut self, i: usize) -> Result<(), Stop> {
        self.record_step(Step::Tick { node: self.nodes[i].id, times: 1 });
        self.handle_input(i, Input::Tick, LoggedEvent::Tick)
    }

    /// Passes `input` to the running peer `i`, records it as the event `event`, and handles the peer's
    /// `Ready`s.
    fn handle_input(&mut self, i: usize, input: Input<'_>, event: LoggedEvent<'_>) -> Result<(), Stop> {
        self.run_at_peer(i, |world| {
            let before = world.status_if_recording(i);
            let _ = world.call_core(i, input)?;
            world.log_input(i, event, before);
            world.handle_readys(i)
        })
    }

    /// Sets whether the storage of peer `i` reports its snapshot as temporarily unavailable.
    pub fn set_snapshot_unavailable(&mut self, i: usize, is_unavailable: bool) {
        let node = &mut self.nodes[i];
        let Some(host) = &mut node.host else { return };
        if host.disk().snapshot_busy != is_unavailable {
            host.disk_mut().snapshot_busy = is_unavailable;
            let node = node.id;
            self.record_step(Step::Busy { node, busy: is_unavailable });
        }
    }

    /// Delivers an in-flight message, or drops it if its receiver is down or the link is cut. `slot` is the
    /// message's position in the simulated network's storage.
    pub fn on_deliver(&mut self, slot: usize) -> Result<(), Stop> {
        let in_flight = self.net.take(slot);
        let to = in_flight.message.to;
        let i = to as usize - 1;
        let is_up = self.nodes.get(i).is_some_and(|node| node.is_up());
        if !is_up || self.net.links.is_cut(in_flight.from, to) {
            self.log_event(i, LoggedEvent::Lose { number: in_flight.number, to });
            self.report_lost_message(&in_flight);
            return Ok(());
        }
        if in_flight.message.msg_type() == MessageType::MsgSnapshot {
            self.schedule_report(&in_flight, Report::SnapshotArrived);
        }
        self.deliver(i, &in_flight)
    }

    /// Delivers a message to the running peer `i`.
    pub fn deliver(&mut self, i: usize, in_flight: &InFlight) -> Result<(), Stop> {
        let message = &in_flight.message;
        self.record_step(super::schedule::deliver(in_flight.from, message));
        self.current_call.message_number = in_flight.number;
        self.handle_input(i, Input::Step(message), LoggedEvent::Receive { number: in_flight.number, message })
    }

    /// Completes a delayed fsync at peer `i`, and resumes the `Ready` that waited for it. `incarnation` is
    /// the number of times that the peer had started when the fsync began. If it has restarted since, nothing
    /// happens.
    pub fn on_disk_done(&mut self, i: usize, incarnation: u64) -> Result<(), Stop> {
        if self.nodes[i].incarnation != incarnation {
            return Ok(());
        }
        let Some(ready) = self.nodes[i].unsynced_ready.take() else { return Ok(()) };
        self.record_step(Step::Synced { node: self.nodes[i].id });
        self.run_at_peer(i, |world| {
            world.finish_ready(i, *ready)?;
            world.hash_event(i, 4, 0);
            world.handle_readys(i)
        })
    }

    /// Applies the committed entries that peer `i` has held back to simulate a slow state machine.
    /// `incarnation` is the peer's start count when the delay began. If the peer has restarted since, nothing
    /// happens.
    pub fn on_apply_done(&mut self, i: usize, incarnation: u64) -> Result<(), Stop> {
        if self.nodes[i].incarnation != incarnation || !self.nodes[i].apply_busy {
            return Ok(());
        }
        self.record_step(Step::Applied { node: self.nodes[i].id });
        self.run_at_peer(i, |world| {
            world.apply_queued(i)?;
            world.handle_readys(i)
        })
    }

    /// Tells peer `i` what happened to a message that it sent to peer `to`: the receiver was unreachable, or
    /// a snapshot arrived or was lost.
    ///
    /// `incarnation` is the number of times that peer `i` had started when it sent the message. The report is
    /// dropped if the peer has crashed or restarted since.
    pub fn on_transport_report(
        &mut self,
        i: usize,
        incarnation: u64,
        to: u64,
        report: Report,
    ) -> Result<(), Stop> {
        if self.nodes[i].incarnation != incarnation || !self.nodes[i].is_up() {
            return Ok(());
        }
        self.record_step(Step::Report { node: self.nodes[i].id, to, what: report as u8 });
        let input = match report {
            Report::Unreachable => Input::ReportUnreachable(to),
            Report::SnapshotArrived => Input::ReportSnapshot(to, SnapshotStatus::Finish),
            Report::SnapshotLost => Input::ReportSnapshot(to, SnapshotStatus::Failure),
        };
        self.handle_input(i, input, LoggedEvent::Report { to, what: report })
    }

    /// Starts the fault at position `index` in the run's list of faults.
    pub fn on_fault(&mut self, index: usize) -> Result<(), Stop> {
        if self.phases.is_healed() {
            return Ok(());
        }
        let fault = self.plan.faults[index].what;
        self.log_event(usize::MAX, LoggedEvent::Fault(&fault));
        let count = self.nodes.len();
        let at = |node: u64| (node as usize).checked_sub(1).filter(|i| *i < count);
        match fault {
            Fault::Store(_) => Ok(()),
            Fault::Crash { node, down_ms } => match at(node) {
                Some(i) if self.nodes[i].is_up() => self.crash(i, down_ms),
                _ => Ok(()),
            },
            Fault::CrashAtSeam { node, calls, down_ms } => {
                if let Some(i) = at(node).filter(|i| self.nodes[*i].is_up()) {
                    self.nodes[i].scheduled_crash =
                        Some(ScheduledCrash { io_calls_left: calls, down_ms, surviving_writes: None });
                }
                Ok(())
            }
            Fault::CrashLeader { down_ms } => self.leader().map_or(Ok(()), |i| self.crash(i, down_ms)),
            Fault::Pause { node, for_ms } => {
                if let Some(i) = at(node) {
                    self.nodes[i].pause_count += 1;
                    self.schedule_fault_end(for_ms, FaultEnd::Pause { node: i });
                }
                Ok(())
            }
            Fault::Campaign { node } => match at(node) {
                Some(i) if self.nodes[i].is_up() && self.nodes[i].pause_count == 0 => self.campaign(i),
                _ => Ok(()),
            },
            Fault::Partition { for_ms, .. }
            | Fault::CutOneWay { for_ms, .. }
            | Fault::IsolateLeader { for_ms } => {
                self.net.links.cut(index, self.links_cut_by(&fault));
                self.schedule_fault_end(for_ms, FaultEnd::Cut { index });
                Ok(())
            }
        }
    }

    /// Tells the running peer `i` to campaign.
    pub fn campaign(&mut self, i: usize) -> Result<(), Stop> {
        self.record_step(Step::Campaign { node: self.nodes[i].id });
        self.handle_input(i, Input::Campaign, LoggedEvent::Campaign)
    }

    /// Returns the links that `fault` cuts, as (sender, receiver).
    fn links_cut_by(&self, fault: &Fault) -> Vec<(u64, u64)> {
        let all_ids = 1..MOST_PEERS as u64;
        match *fault {
            Fault::CutOneWay { from, to, .. } => vec![(from, to)],
            Fault::IsolateLeader { .. } => {
                self.leader().map_or(Vec::new(), |i| across(all_ids, |peer| peer == i as u64 + 1))
            }
            Fault::Partition { side, .. } => across(all_ids, |peer| side >> (peer - 1) & 1 == 1),
            _ => Vec::new(),
        }
    }

    /// Ends the fault `fault_end`: restarts a crashed peer, resumes a paused one, or restores cut links.
    pub fn on_fault_end(&mut self, fault_end: FaultEnd) -> Result<(), Stop> {
        match fault_end {
            FaultEnd::Crash { node, incarnation } if self.nodes[node].incarnation == incarnation => {
                self.start(node)
            }
            FaultEnd::Crash { .. } => Ok(()),
            FaultEnd::Pause { node } => {
                let paused = self.nodes[node].pause_count;
                self.nodes[node].pause_count = paused.saturating_sub(1);
                if paused != 1 {
                    return Ok(());
                }
                self.log_event(node, LoggedEvent::Resume);
                self.handle_backlog(node)
            }
            FaultEnd::Cut { index } => {
                if self.net.links.mend(index) {
                    self.log_event(usize::MAX, LoggedEvent::Mended(&self.plan.faults[index].what));
                }
                Ok(())
            }
        }
    }

    /// Runs the client operation at position `index` in the run's list of operations. `attempt` is 0 for the
    /// first try.
    pub fn on_operation(&mut self, index: usize, attempt: u32) -> Result<(), Stop> {
        if self.phases.is_healed() {
            return Ok(());
        }
        let operation = self.plan.operations[index].what;
        let Some(i) = self.choose_target_peer(&operation, index, attempt) else {
            return self.retry_operation_later(index, attempt);
        };
        match operation {
            Operation::Propose { count } => {
                if self.propose(i, count)? == 0 {
                    return self.retry_operation_later(index, attempt);
                }
                Ok(())
            }
            Operation::ProposeTo { .. } => self.propose(i, 1).map(|_| ()),
            Operation::Transfer { to } => self.transfer_leader(i, to),
            // A plan numbers new peers as if every addition succeeded, so use the next free id instead.
            Operation::AddNode { node } => {
                let node = node.min(self.nodes.len() as u64 + 1);
                self.propose_conf_change(i, node, self.choose_add_type(i, node))
            }
            Operation::RemoveNode { node } => self.propose_conf_change(i, node, ConfChangeType::RemoveNode),
            Operation::ReadIndex if self.test.face == CoreApi::Raw => self.read_index(i, index as u64),
            Operation::ReadIndex | Operation::Client(_) | Operation::Region(_) | Operation::Txn(_) => Ok(()),
        }
    }

    fn retry_operation_later(&mut self, index: usize, attempt: u32) -> Result<(), Stop> {
        if attempt < RETRIES {
            let wait = 1 + self.noise.below(Stream::Client, index as u64, 2 * u64::from(attempt), RETRY_US);
            self.queue.push(self.now + wait, Event::Operation { index, attempt: attempt + 1 });
        }
        Ok(())
    }

    /// Chooses the peer to which a client sends `operation`: usually the newest leader, but sometimes a
    /// deposed one that still acts as leader. The operation's position in the run, `index`, and its retry
    /// count, `attempt`, seed the random choice.
    fn choose_target_peer(&self, operation: &Operation, index: usize, attempt: u32) -> Option<usize> {
        let is_reachable = |i: &usize| self.nodes[*i].is_up() && self.nodes[*i].pause_count == 0;
        if let Operation::ProposeTo { node } = operation {
            return (*node as usize).checked_sub(1).filter(|i| *i < self.nodes.len()).filter(is_reachable);
        }
        let leaders: Vec<usize> =
            (0..self.nodes.len()).filter(|i| is_reachable(i) && self.nodes[*i].is_leader()).collect();
        // Lease reads are most likely to go wrong on a deposed leader.
        let is_lease_read = self.plan.knobs.lease_reads && matches!(operation, Operation::ReadIndex);
        let one_in = if is_lease_read { 1 } else { 4 };
        let draw = self.noise.below(Stream::Client, index as u64, 2 * u64::from(attempt) + 1, one_in);
        if draw == 0 && !leaders.is_empty() {
            let random_draw = self.noise.below(
                Stream::Client,
                index as u64 + (1 << 32),
                u64::from(attempt),
                leaders.len() as u64,
            );
            return Some(leaders[random_draw as usize]);
        }
        self.leader().filter(is_reachable)
    }

    /// Proposes `count` commands to peer `i` in a row, and only then handles its `Ready`s. Returns the number
    /// of commands that the peer accepted.
    pub fn propose(&mut self, i: usize, count: u64) -> Result<u64, Stop> {
        self.record_step(Step::Propose { node: self.nodes[i].id, count });
        let mut accepted_count = 0;
        self.run_at_peer(i, |world| {
            for _ in 0..count {
                let number = world.clients.new_command();
                let before = world.status_if_recording(i);
                let result = world.call_core(i, Input::Propose(&node::encode_command(number)))?;
                let status = world.nodes[i].status().expect("the peer is running");
                let accepted = result.is_ok() && status.role == Role::Leader;
                if accepted {
                    world.clients.record_accepted(number, status.id, status.last);
                    accepted_count += 1;
                }
                world.log_input(i, LoggedEvent::Propose { number, accepted }, before);
            }
            world.handle_readys(i)
        })?;
        Ok(accepted_count)
    }

    /// Asks peer `i` to transfer leadership to peer `to`.
    pub fn transfer_leader(&mut self, i: usize, to: u64) -> Result<(), Stop> {
        self.record_step(Step::Transfer { node: self.nodes[i].id, to });
        self.handle_input(i, Input::TransferLeader(to), LoggedEvent::Transfer { to })
    }

    /// Asks peer `i` to confirm the read that `number` identifies.
    pub fn read_index(&mut self, i: usize, number: u64) -> Result<(), Stop> {
        let context = Bytes::copy_from_slice(&number.to_be_bytes());
        self.run_at_peer(i, |world| {
            let _ = world.call_core(i, Input::ReadIndex(&context))?;
            world.handle_readys(i)
        })
    }

    /// Chooses whether a membership change adds `peer` as a learner or as a voter. A new peer becomes a
    /// learner with probability one half. A peer that is already a learner is promoted to voter.
    fn choose_add_type(&self, i: usize, peer: u64) -> ConfChangeType {
        let is_learner =
            self.nodes[i].host.as_ref().is_some_and(|host| host.conf_state().learners.contains(&peer));
        if !is_learner && self.noise.below(Stream::Client, peer + (1 << 33), 0, 2) == 0 {
            ConfChangeType::AddLearnerNode
        } else {
            ConfChangeType::AddNode
        }
    }

    /// Asks peer `i` to propose a membership change of type `kind` for `peer`. A request to remove one of
    /// only two voters is ignored: if the leader were removed, the other voter might never learn that it is
    /// now alone.
    pub fn propose_conf_change(&mut self, i: usize, peer: u64, kind: ConfChangeType) -> Result<(), Stop> {
        let (add, learner) = (kind != ConfChangeType::RemoveNode, kind == ConfChangeType::AddLearnerNode);
        let Some(ConfState { voters, learners }) = self.nodes[i].host.as_ref().map(Host::conf_state) else {
            return Ok(());
        };
        let (is_voter, is_learner) = (voters.contains(&peer), learners.contains(&peer));
        let next = self.nodes.len() as u64 + 1;
        let nothing_to_do = if add { is_voter } else { !is_voter && !is_learner };
        if nothing_to_do
            || (!add && is_voter && voters.len() <= 2)
            || (add && peer != next && !self.is_alive(peer))
        {
            return Ok(());
        }
        if add && peer == next {
            self.add_node(peer);
            self.start(peer as usize - 1)?;
        }
        self.record_step(Step::Change { node: self.nodes[i].id, peer, add, learner });
        let change = ConfChange { change_type: kind as i32, node_id: peer, context: Bytes::new() };
        self.run_at_peer(i, |world| {
            world.clients.conf_change_count += 1;
            let before = world.status_if_recording(i);
            let accepted = world.call_core(i, Input::ProposeConfChange(&change))?.is_ok();
            world.log_input(i, LoggedEvent::Change { peer, add, accepted }, before);
            world.handle_readys(i)
        })
    }

    fn is_alive(&self, peer: u64) -> bool {
        self.nodes.get(peer as usize - 1).is_some_and(|node| !node.is_destroyed && !node.is_destroy_scheduled)
    }

    /// Handles a membership change that peer `i` has applied, by scheduling the destruction of each removed
    /// peer. The delay is random, and at most `DESTROY_US` microseconds. If the removed peer is `i` itself,
    /// it already knows of its removal, so the limit is only a quarter of that.
    pub fn on_conf_change_applied(&mut self, i: usize) {
        let conf_state = self.nodes[i].host.as_ref().map_or(ConfState::default(), Host::conf_state);
        let members = [conf_state.voters, conf_state.learners].concat();
        self.phases.record_members(self.nodes[i].status().map_or(0, |status| status.applied), &members);
        for other in 0..self.nodes.len() {
            let id = self.nodes[other].id;
            let is_removed = self.phases.was_member(id)
                && !members.contains(&id)
                && self.phases.is_newest_membership(&members);
            if !is_removed || (self.nodes[other].is_destroy_scheduled && other != i) {
                continue;
            }
            self.nodes[other].is_destroy_scheduled = true;
            let delay_max_us = if other == i { DESTROY_US / 4 } else { DESTROY_US };
            let wait = 1 + self.noise.below(Stream::Fuse, id, other as u64, delay_max_us);
            self.queue.push(self.now + wait, Event::Destroy { node: other });
        }
    }

    /// Destroys the removed peer `i` and its disk.
    pub fn on_destroy(&mut self, i: usize) -> Result<(), Stop> {
        if !self.nodes[i].is_destroyed {
            self.record_step(Step::Destroy { node: self.nodes[i].id });
            self.crash_keeping_writes(i, 0);
            self.nodes[i].is_destroyed = true;
            self.log_event(i, LoggedEvent::Destroyed);
        }
        Ok(())
    }
}
