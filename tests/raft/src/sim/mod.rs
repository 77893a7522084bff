//! The deterministic simulation of a Raft group. One seed determines a whole run under faults, in virtual
//! time.
//!
//! | file | contents |
//! |---|---|
//! | `profile.rs`, `swarm.rs` | the features that each test exercises, and how a seed becomes a plan |
//! | `event.rs`, `actions.rs`, `stop.rs` | the events, their handlers, and the reasons why an event stops early |
//! | `node.rs`, `drive.rs` | one simulated peer: its input, `Ready`s, disk and crashes |
//! | `net.rs` | in-flight messages |
//! | `client.rs` | client commands and their outcomes |
//! | `acts.rs`, `calm.rs`, `laws.rs`, `budget.rs` | the three phases, and the requirements once faults have ended |
//! | `schedule.rs` | runs with an explicit schedule of steps |
//! | `scripted.rs` | runs that a test function controls |
//! | `play.rs`, `story.rs` | the harness interface and the event log |
//!
//! This file has the state of a run and its event loop. Everything that is independent of Raft (randomness,
//! time, links, verdicts and shrinking) is in `harness`. The entry point is [`SimTest`], which implements
//! [`Simulation`](harness::simulation::Simulation).

mod actions;
mod acts;
mod budget;
mod calm;
mod client;
mod drive;
mod event;
pub(crate) mod laws;
mod net;
mod node;
mod play;
mod profile;
pub(crate) mod schedule;
#[cfg(feature = "scripted")]
pub mod scripted;
mod stop;
mod story;
mod swarm;

pub use profile::{PROFILES, Profile, SimTest};

use harness::links::LinkConditions;
use harness::plan::{Clock, TICK_US};
use harness::queue::Queue;
use harness::record::Recorder;
use harness::rng::{self, Noise};
use raft::{Role, Status};
use verdict::{Cost, Layers, Plan, Step};

use self::acts::Phases;
use self::budget::Budget;
use self::client::Clients;
use self::event::{Event, FaultEnd};
use self::net::Net;
use self::node::Node;
use self::stop::{CurrentCall, Stop};
use crate::check::{Checker, Setup, Violation};
use crate::disk::Disk;

/// The state of one simulation run.
struct World<'a> {
    /// Test that the run belongs to.
    test: &'a SimTest,
    /// The parameters, faults and client operations that determine the run.
    plan: &'a Plan,
    /// The kinds of checks that are enabled in this run, such as invariants or liveness.
    layers: Layers,
    /// The seeded source of the run's random delays, losses and other decisions.
    noise: Noise,
    /// The current virtual time, in microseconds.
    now: u64,
    /// The future events.
    queue: Queue<Event>,
    /// The network and its in-flight messages.
    net: Net,
    /// Peers, by position: peer `id` is at `id - 1`.
    nodes: Vec<Node>,
    /// The checker, which verifies every call to a peer.
    checker: Checker,
    /// The client commands and their outcomes.
    clients: Clients,
    /// The state that moves the run through its phases: faults, convergence and a final crash of the leader.
    phases: Phases,
    /// The counters for the run's resource limits.
    budget: Budget,
    /// A running hash of the ticks, message deliveries and other events that this run has simulated so far.
    /// Comparing it shows whether two runs were identical.
    hash: u64,
    /// The run's resource usage, which is shown with the student's grade.
    cost: Cost,
    /// The event recorder, in runs that produce an event log or a trace.
    recorder: Option<Box<Recorder>>,
    /// The call to a peer that is in progress, for the report of a panic.
    current_call: CurrentCall,
    /// Whether syncs and applies are randomly delayed, at the rates in the run's parameters. If false, they
    /// are never slow.
    has_slow_disks_and_applies: bool,
}

impl<'a> World<'a> {
    /// Creates the initial state of a simulation run of `test`. `plan` holds the run's parameters, faults and
    /// client operations, and `layers` selects the kinds of checks that are enabled.
    fn new(test: &'a SimTest, plan: &'a Plan, layers: Layers) -> World<'a> {
        let noise = Noise(plan.noise);
        let voters: Vec<u64> = (1..=plan.knobs.nodes).collect();
        World {
            test,
            plan,
            layers,
            noise,
            now: 0,
            queue: Queue::default(),
            net: Net::new(noise, LinkConditions::of(&plan.knobs)),
            nodes: Vec::new(),
            checker: Checker::new(
                Setup {
                    voters,
                    election_ticks: plan.knobs.election_ticks,
                    heartbeat_ticks: plan.knobs.heartbeat_ticks,
                    check_quorum: plan.knobs.check_quorum,
                },
                layers,
            ),
            clients: Clients::default(),
            phases: Phases::new(&plan.knobs),
            budget: Budget::default(),
            hash: rng::fold(0, plan.knobs.nodes),
            cost: Cost { runs: 1, ..Cost::default() },
            recorder: None,
            current_call: CurrentCall::default(),
            has_slow_disks_and_applies: true,
        }
    }

    /// Runs the simulation to its end, or until a rule is violated.
    fn run(&mut self) -> Result<(), Violation> {
        let result =
            if self.plan.schedule.is_empty() { self.run_event_loop() } else { self.replay_schedule() };
        self.cost.messages = self.net.sent_count;
        self.cost.ticks = self.now / TICK_US;
        self.cost.committed = self.clients.committed_count();
        match result {
            Ok(()) => Ok(()),
            Err(Stop::Broken(violation)) => Err(*violation),
            Err(Stop::Died) => unreachable!("a simulated crash is handled by the event that triggers it"),
        }
    }

    fn run_event_loop(&mut self) -> Result<(), Stop> {
        self.start_all()?;
        self.schedule_plan();
        self.run_to_end()
    }

    fn start_all(&mut self) -> Result<(), Stop> {
        for id in 1..=self.plan.knobs.nodes {
            self.add_node(id);
        }
        for i in 0..self.nodes.len() {
            self.start(i)?;
        }
        Ok(())
    }

    fn run_to_end(&mut self) -> Result<(), Stop> {
        while !self.phases.is_over() {
            let Some((at, event)) = self.queue.pop() else { break };
            self.now = at;
            self.handle_event(event)?;
        }
        Ok(())
    }

    /// Counts `event` towards the limit of the run, and handles it.
    fn handle_event(&mut self, event: Event) -> Result<(), Stop> {
        self.cost.events += 1;
        self.check_budget()?;
        self.dispatch(event)
    }

    /// Adds the run's faults and client operations to the event queue, and the event that ends the faults.
    fn schedule_plan(&mut self) {
        for (index, fault) in self.plan.faults.iter().enumerate() {
            self.queue.push(fault.at_us, Event::Fault { index });
        }
        for (index, operation) in self.plan.operations.iter().enumerate() {
            self.queue.push(operation.at_us, Event::Operation { index, attempt: 0 });
        }
        self.queue.push(self.plan.knobs.chaos_ms * 1_000, Event::Watch);
    }

    /// Creates the process for peer `id` and schedules its ticks, without starting it. Peers must be added in
    /// id order.
    fn add_node(&mut self, id: u64) {
        let node = self.nodes.len();
        assert_eq!(id, node as u64 + 1, "peers are numbered in the order in which they are added");
        let voters: Vec<u64> = (1..=self.plan.knobs.nodes).collect();
        let Clock { tick_us, first_us } = Clock::of(id, &self.plan.knobs, self.noise);
        let disk = match self.plan.knobs.start_logs.get(node) {
            Some(terms) => Disk::with_log(&voters, self.plan.knobs.start_term, terms),
            None => Disk::new(&voters),
        };
        self.nodes.push(Node { id, disk: Some(disk), tick_us, ..Node::default() });
        if self.plan.schedule.is_empty() {
            self.queue.push(self.now - self.now % TICK_US + first_us, Event::Tick { node });
        }
    }

    fn dispatch(&mut self, event: Event) -> Result<(), Stop> {
        if let Some(i) = self.paused_receiver(event) {
            self.nodes[i].backlog.push(event);
            return Ok(());
        }
        match event {
            Event::Tick { node } => self.on_tick(node),
            Event::Deliver { slot } => self.on_deliver(slot),
            Event::DiskDone { node, incarnation } => self.on_disk_done(node, incarnation),
            Event::ApplyDone { node, incarnation } => self.on_apply_done(node, incarnation),
            Event::Report { node, incarnation, to, what } => {
                self.on_transport_report(node, incarnation, to, what)
            }
            Event::Fault { index } => self.on_fault(index),
            Event::End { what } => self.on_fault_end(what),
            Event::Operation { index, attempt } => self.on_operation(index, attempt),
            Event::Watch => self.on_phase_check(),
            Event::Destroy { node } => self.on_destroy(node),
        }
    }

    /// Returns the position in `nodes` of the peer that `event` is for, if that peer is paused and the event
    /// must wait until it resumes. Returns `None` for a tick, because a paused process misses its ticks.
    fn paused_receiver(&self, event: Event) -> Option<usize> {
        let node = match event {
            Event::Deliver { slot } => self.net.receiver(slot) as usize - 1,
            Event::DiskDone { node, .. } | Event::ApplyDone { node, .. } | Event::Report { node, .. } => node,
            _ => return None,
        };
        self.nodes.get(node).is_some_and(|node| node.pause_count > 0).then_some(node)
    }

    /// Handles the events that were queued at peer `i` while it was paused.
    fn handle_backlog(&mut self, i: usize) -> Result<(), Stop> {
        for event in std::mem::take(&mut self.nodes[i].backlog) {
            self.dispatch(event)?;
        }
        Ok(())
    }

    /// Runs the closure `action`, which makes calls to peer `i`. If `action` stops early because the peer has
    /// reached an injected crash point, this crashes the peer.
    fn run_at_peer(
        &mut self,
        i: usize,
        action: impl FnOnce(&mut Self) -> Result<(), Stop>,
    ) -> Result<(), Stop> {
        self.current_call.io_call_count = 0;
        match action(self) {
            Err(Stop::Died) => self.crash_at_io(i),
            Err(stop) => Err(stop),
            Ok(()) => {
                self.current_call.node = 0;
                Ok(())
            }
        }
    }

    /// Adds an event at peer `i`, and the peer's resulting status, to the hash by which two runs are
    /// compared. `kind` is a numeric code for the event's type, and `detail` is any number that distinguishes
    /// it further.
    fn hash_event(&mut self, i: usize, kind: u64, detail: u64) {
        let mut hash = rng::fold(self.hash, self.now);
        hash = rng::fold(hash, kind << 32 | i as u64);
        hash = rng::fold(hash, detail);
        if let Some(status) = self.nodes[i].status() {
            hash = hash_status(hash, &status);
        }
        self.hash = hash;
        if let Some(recorder) = &mut self.recorder {
            recorder.mark(hash);
            recorder.collect_output(self.now, self.nodes[i].id);
        }
    }

    /// Records a tick, delivery or other step if the run is being recorded, so that the run can be replayed
    /// step by step.
    fn record_step(&mut self, step: Step) {
        (self.current_call.ready_count, self.current_call.apply_count) = (0, 0);
        if let Some(recorder) = &mut self.recorder {
            recorder.record_step(step);
        }
    }

    /// Inserts `step` into the run's recording, ahead of the step that is currently executing. This is for
    /// causes that a replay must set up in advance. For example, a disk stall must be set up before the step
    /// whose write it delays.
    fn record_step_before(&mut self, step: Step) {
        if let Some(recorder) = &mut self.recorder {
            recorder.record_step_before(step);
        }
    }

    /// Returns the position of the peer with the highest term among those whose role is leader, including
    /// paused ones.
    fn leader(&self) -> Option<usize> {
        let leaders = self.nodes.iter().enumerate().filter(|(_, node)| node.is_leader());
        leaders.max_by_key(|(_, node)| node.status().map_or(0, |status| status.term)).map(|(i, _)| i)
    }

    /// Schedules the end of a crash, pause or link cut in `for_ms` milliseconds.
    fn schedule_fault_end(&mut self, for_ms: u64, fault_end: FaultEnd) {
        self.queue.push(self.now + for_ms * 1_000, Event::End { what: fault_end });
    }
}

fn hash_status(hash: u64, status: &Status) -> u64 {
    let role = match status.role {
        Role::Follower => 1,
        Role::PreCandidate => 2,
        Role::Candidate => 3,
        Role::Leader => 4,
    };
    let parts = [
        status.term << 3 | role,
        status.vote << 32 | status.leader_id,
        status.commit,
        status.applied,
        status.first_index,
        status.last.index,
        status.last.term << 16 | status.transferee,
    ];
    parts.into_iter().fold(hash, rng::fold)
}
