//! A cluster in virtual time. One seed decides a whole run, including its faults.
//!
//! | module | contents | imports |
//! |---|---|---|
//! | `world` | stores, the network and the scheduler | |
//! | `faults` | fault injection | `world` |
//! | `workloads` | clients and administrators | `world` |
//! | `recording` | regions and transactions in traces and event logs | `world`, `workloads` |
//! | [`scenarios`] | plans from seeds, and the checks of a whole run | `world`, `workloads` |
//! | `scripted` | runs that a test function controls | `world`, `workloads`, `scenarios` |
//! | `rebuilds` | a separate simulation of a forced recovery and a rebuilt scheduler | `world` |
//!
//! This file has the state of a run and its event loop. Each of the modules adds the methods that handle its
//! events. The entry point is [`scenarios::profile::StoreTest`], which is a
//! [`Simulation`](harness::simulation::Simulation).

pub(crate) mod faults;
mod read_modes;
#[cfg(test)]
mod rebuilds;
mod recording;
pub mod scenarios;
#[cfg(feature = "scripted")]
pub mod scripted;
mod workloads;
pub(crate) mod world;

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};

use harness::budget::Messages;
use harness::links::LinkConditions;
use harness::plan::{Clock, TICK_US};
use harness::queue::Queue;
use harness::record::Recorder;
use harness::rng::{self, Noise};
use harness::simulation::{Place, Wrong};
use kv::raftstore::context::PeerStatus;
use proto::metapb::Region;
use raft::Role;
use verdict::{Cost, Layers, Operation, Plan};

use self::faults::bootstrap::Cut;
use self::faults::restores::Restores;
use self::faults::strays::Strays;
use self::recording::Recording;
use self::scenarios::checks::acts::Phases;
use self::workloads::client::Clients;
use self::workloads::txn_client::TxnClients;
use self::world::event::{Event, TxnClientEvent};
use self::world::net::Net;
use self::world::scheduler::Scheduler;
use self::world::seam::{IoHooks, Shared};
use self::world::store::{Store, first_region};
use self::world::transfer::Transfer;
use crate::check::Checker;

/// The state of one simulated run.
struct World<'a> {
    /// The plan of the run: its settings, and the faults and requests that are scheduled for it.
    plan: &'a Plan,
    /// The kinds of checks that are enabled.
    layers: Layers,
    /// The source of all random delays and losses.
    noise: Noise,
    /// The virtual time, in microseconds.
    now: u64,
    /// The scheduled events.
    queue: Queue<Event>,
    /// The network and its messages in flight.
    net: Net,
    /// A sample of old messages that may be delivered again.
    old_messages: Strays,
    /// The snapshot transfers, by number; `None` once a transfer has ended.
    transfers: Vec<Option<Transfer>>,
    /// The number of steps, such as the delivery of a chunk, that all snapshot transfers have taken so far.
    /// An increase counts as progress of the cluster.
    transfer_step_count: u64,
    /// The stores, by position: store `id` is at index `id - 1`.
    stores: Vec<Store>,
    /// The initial state of the first region. Without a scheduler, it is the only region.
    region: Region,
    /// The scheduler, in runs in which regions split and move.
    scheduler: Option<Scheduler>,
    /// The state needed to simulate lost or restored data directories. It holds the backups, and the
    /// `RestoreGuard` with which each store notices that it has lost data. `None` if this run injects no such
    /// fault.
    restores: Option<Restores>,
    /// The number of times that a peer has been started or destroyed so far.
    peer_start_and_destroy_count: u64,
    /// The state shared with the stores' I/O hooks, including the checker.
    shared: Arc<Mutex<Shared>>,
    /// The clients of the raw (non-transactional) key-value API.
    clients: Clients,
    /// The transaction clients.
    txn_clients: TxnClients,
    /// The run's current phase, such as fault injection or recovery, and the state needed to advance it.
    phases: Phases,
    /// The number of messages sent in the current second of virtual time, for detecting message storms.
    messages: Messages,
    /// Digest of all events so far.
    hash: u64,
    /// Counters of the work done in this run, such as the number of events handled. They appear in the
    /// printed summary of test results.
    cost: Cost,
    /// The recorder of events, if this run is repeated to produce an event log for a failure report.
    recorder: Option<Box<Recorder>>,
    /// The state needed to describe regions and transactions. It stays empty unless `recorder` is set.
    recording: Recording,
    /// The store whose code is currently running, and the call that it is in. A panic report names both.
    current_call: Place,
    /// Whether the simulation slows down the stores' pollers and workers with random delays. It becomes
    /// `false` when the run's fault injection phase ends.
    has_slow_threads: bool,
    /// The number of disk operations of each store at the time when the faults ended.
    disk_op_counts: Vec<u64>,
    /// The point at which every store's first bootstrap is interrupted by a power loss, if any.
    bootstrap_cut: Option<Cut>,
}

impl<'a> World<'a> {
    /// Returns the initial state of a run with the settings, faults and requests in `plan`.
    fn new(plan: &'a Plan, layers: Layers) -> World<'a> {
        let noise = Noise(plan.noise);
        let nodes = plan.knobs.nodes;
        let checker = if read_modes::uses_leases(plan.knobs.store.read_mode) {
            Checker::with_lease_reads()
        } else {
            Checker::new()
        };
        let regions = &plan.knobs.store.extra.regions;
        let scheduler = (regions.replicas > 0).then(|| Scheduler::new(nodes, regions));
        let first = scheduler.as_ref().map(|scheduler| scheduler.regions()[0].region.clone());
        let shared = Shared::new(nodes, noise, plan.knobs.slow_disk_ppm, checker);
        shared.lock().expect("the lock is new").checks_membership = scheduler.is_some();
        World {
            plan,
            layers,
            noise,
            now: 0,
            queue: Queue::default(),
            net: Net::new(noise, LinkConditions::of(&plan.knobs), plan.knobs.store.extra.held_bytes_max > 0),
            old_messages: Strays::default(),
            transfers: Vec::new(),
            transfer_step_count: 0,
            stores: Vec::new(),
            region: first.unwrap_or_else(|| first_region(nodes)),
            scheduler,
            restores: Restores::for_plan(plan),
            peer_start_and_destroy_count: 0,
            shared,
            clients: Clients::new(plan),
            txn_clients: TxnClients::new(plan),
            phases: Phases::new(&plan.knobs),
            messages: Messages::default(),
            hash: rng::fold(0, nodes),
            cost: Cost { runs: 1, ..Cost::default() },
            recorder: None,
            recording: Recording::default(),
            current_call: Place::default(),
            has_slow_threads: true,
            disk_op_counts: Vec::new(),
            bootstrap_cut: None,
        }
    }

    /// Runs the simulation, with all its scheduled faults and requests, until it ends.
    ///
    /// # Errors
    /// The rule violation or panic that ended the run.
    fn run(&mut self) -> Result<(), Wrong> {
        let result = self.run_event_loop();
        self.cost.messages = self.net.sent_count;
        self.cost.ticks = self.now / TICK_US;
        (self.cost.writes, self.cost.syncs) = {
            let shared = self.lock_shared();
            (shared.writes, shared.sync_count)
        };
        let commits: BTreeMap<u64, u64> =
            self.all_peer_statuses().map(|peer| (peer.region.id, peer.raft.commit)).collect();
        self.cost.committed = commits.values().sum();
        result
    }

    fn run_event_loop(&mut self) -> Result<(), Wrong> {
        self.start_all()?;
        self.queue.push(self.plan.knobs.chaos_ms * 1_000, Event::Watch);
        self.run_to_end()
    }

    /// Starts the stores, and schedules the faults and requests of the plan.
    fn start_all(&mut self) -> Result<(), Wrong> {
        for id in 1..=self.plan.knobs.nodes {
            self.add_store(id);
        }
        for i in 0..self.stores.len() {
            self.start(i)?;
        }
        for (index, fault) in self.plan.faults.iter().enumerate() {
            self.queue.push(fault.at_us, Event::Fault { index });
        }
        for client in 0..self.clients.all.len() {
            self.queue.push(1, Event::Ask { client });
        }
        self.schedule_operations_and_demands();
        Ok(())
    }

    fn run_to_end(&mut self) -> Result<(), Wrong> {
        while !self.phases.is_over() {
            let Some((at, event)) = self.queue.pop() else { break };
            self.now = at;
            self.handle_event(event)?;
        }
        Ok(())
    }

    /// Counts `event` towards the limit of the run, and handles it.
    fn handle_event(&mut self, event: Event) -> Result<(), Wrong> {
        self.cost.events += 1;
        self.check_event_limit()?;
        self.dispatch(event)
    }

    /// Fills the event queue at the start of a run. Queues the admin operations and liveness checks that the
    /// run's plan lists. Also starts the recurring activities: transaction clients, region heartbeats and
    /// memory checks.
    fn schedule_operations_and_demands(&mut self) {
        for (index, operation) in self.plan.operations.iter().enumerate() {
            if !matches!(operation.what, Operation::Client(_) | Operation::Txn(_)) {
                self.queue.push(operation.at_us, Event::Operation { index });
            }
        }
        for txn_client in 0..self.txn_clients.all.len() {
            self.queue.push(1, Event::TxnClient { txn_client, what: TxnClientEvent::Next });
        }
        for store in (0..self.stores.len()).filter(|_| self.scheduler.is_some()) {
            self.queue.push(1, Event::Heartbeat { store });
        }
        let extra_knobs = &self.plan.knobs.store.extra;
        for (index, demand) in extra_knobs.demands.iter().enumerate() {
            self.queue.push(demand.at_us, Event::Demand { index });
        }
        if extra_knobs.held_bytes_max > 0 {
            self.queue.push(1, Event::Weigh);
        }
    }

    fn add_store(&mut self, id: u64) {
        let store = self.stores.len();
        let Clock { tick_us, first_us } = Clock::of(id, &self.plan.knobs, self.noise);
        let disks = self.initial_disks(id);
        let percent = self.plan.knobs.store.extra.clock_percent.get(store);
        let clock_us = percent.map_or(tick_us, |percent| TICK_US * percent / 100);
        self.stores.push(Store { id, disks: Some(disks), tick_us, clock_us, ..Store::default() });
        self.queue.push(first_us, Event::Tick { store });
    }

    /// Handles `event`, or defers it if its store is paused.
    fn dispatch(&mut self, event: Event) -> Result<(), Wrong> {
        if let Some(i) = self.paused_receiver(event) {
            self.stores[i].backlog.push(event);
            return Ok(());
        }
        match event {
            Event::Tick { store } => self.on_tick(store),
            Event::Work { store, life: incarnation, duty } => self.on_work(store, incarnation, duty),
            Event::Deliver { slot } => self.on_deliver(slot),
            Event::Piece { transfer } => self.on_snapshot_chunk(transfer),
            Event::Report { store, life: incarnation, region, peer, what: report } => {
                self.on_transport_report(store, incarnation, (region, peer), report)
            }
            Event::Ask { client } => self.on_client_ready(client),
            Event::Arrive { attempt } => self.on_request_arrived(attempt),
            Event::Answer { attempt } => self.on_client_response(attempt),
            Event::TxnClient { txn_client, what: client_event } => {
                self.on_txn_client_event(txn_client, client_event)
            }
            Event::Timeout { client, request } => {
                self.on_timeout(client, request);
                Ok(())
            }
            Event::Fault { index } => self.on_fault(index),
            Event::End(fault_end) => self.on_fault_end(fault_end),
            Event::Finish { store, life: incarnation, round } => {
                self.finish_paused_round(store, incarnation, round)
            }
            Event::Operation { index } => self.on_operation(index),
            Event::Demand { index } => self.check_liveness_demand(index),
            Event::Weigh => self.check_memory_usage(),
            Event::SchedulerMsg { slot } => self.on_scheduler_msg(slot),
            Event::Heartbeat { store } => self.on_heartbeat(store),
            Event::Watch => self.on_phase_check(),
        }
    }

    /// Returns the index of the store that would handle `event`, if that store is paused. The caller then
    /// postpones the event until the store resumes. Returns `None` for ticks, because a paused process misses
    /// its ticks.
    fn paused_receiver(&self, event: Event) -> Option<usize> {
        let store = match event {
            Event::Deliver { slot } => self.net.endpoints(slot).1,
            Event::Piece { transfer } => self.transfers[transfer].as_ref()?.to(),
            Event::Work { store, .. } | Event::Report { store, .. } | Event::Finish { store, .. } => store,
            Event::Arrive { attempt } => self.clients.store_of(attempt),
            Event::TxnClient { what: TxnClientEvent::Arrive { slot }, .. } => self.txn_clients.store_of(slot),
            Event::SchedulerMsg { slot } => self.scheduler.as_ref()?.receiver(slot)?,
            _ => return None,
        };
        self.stores.get(store).is_some_and(|store| store.pause_count > 0).then_some(store)
    }

    /// Handles the events that were deferred while store `i` was paused.
    fn handle_backlog(&mut self, i: usize) -> Result<(), Wrong> {
        for event in std::mem::take(&mut self.stores[i].backlog) {
            self.dispatch(event)?;
        }
        Ok(())
    }

    /// Locks the state shared with the stores' I/O hooks.
    fn lock_shared(&self) -> MutexGuard<'_, Shared> {
        self.shared.lock().expect("no code under test runs under this lock")
    }

    /// Returns the hooks that intercept the disk and network operations of store `i`. They are valid only
    /// until the store crashes or restarts.
    fn io_hooks(&self, i: usize) -> IoHooks {
        IoHooks::new(self.shared.clone(), i, self.stores[i].incarnation)
    }

    /// Returns the status of the peer of `region` on store `i`, if the store is running.
    fn peer_status(&self, i: usize, region: u64) -> Option<PeerStatus> {
        if !self.stores[i].is_up() {
            return None;
        }
        self.lock_shared().stores[i].peer_statuses.get(&region).cloned()
    }

    /// Returns the status of all peers on store `i`, in region order. Empty if the store is down.
    fn peer_statuses(&self, i: usize) -> Vec<PeerStatus> {
        if !self.stores[i].is_up() {
            return Vec::new();
        }
        self.lock_shared().stores[i].peer_statuses.values().cloned().collect()
    }

    /// Returns the sum of the applied indexes that the peers of store `i` have reported.
    fn applied_index_sum(&self, i: usize) -> u64 {
        self.lock_shared().stores[i].peer_statuses.values().map(|peer| peer.apply_state.applied_index).sum()
    }

    /// Returns the status of all peers on running stores.
    fn all_peer_statuses(&self) -> impl Iterator<Item = PeerStatus> + '_ {
        (0..self.stores.len()).flat_map(|i| self.peer_statuses(i))
    }

    /// Returns, for each region, the highest term that has a leader, and the index of that leader's store.
    /// Leaders on paused stores are included.
    fn leaders(&self) -> BTreeMap<u64, (u64, usize)> {
        let shared = self.lock_shared();
        let mut leaders = BTreeMap::new();
        for i in (0..self.stores.len()).filter(|i| self.stores[*i].is_up()) {
            for (region, peer) in &shared.stores[i].peer_statuses {
                let best = leaders.get(region).map_or(0, |(term, _)| *term);
                if peer.raft.role == Role::Leader && peer.raft.term >= best {
                    leaders.insert(*region, (peer.raft.term, i));
                }
            }
        }
        leaders
    }

    /// Returns the index of a store that is the leader of some region, or `None` if there is no leader. If
    /// several regions have leaders, the result rotates among them, moving to the next region every simulated
    /// millisecond.
    fn leader(&self) -> Option<usize> {
        let leaders = self.leaders();
        let rotation = (self.now / 1_000) as usize % leaders.len().max(1);
        leaders.values().nth(rotation).map(|(_, i)| *i)
    }

    /// Mixes an event at store `i`, and the resulting status of the store's peers, into the hash that
    /// identifies the run's execution. `kind` and `detail` are numbers that tell events apart in that hash.
    fn hash_event(&mut self, i: usize, kind: u64, detail: u64) {
        let mut hash = rng::fold(self.hash, self.now);
        hash = rng::fold(hash, kind << 32 | i as u64);
        hash = rng::fold(hash, detail);
        for status in self.lock_shared().stores[i].peer_statuses.values() {
            let raft = &status.raft;
            let role = match raft.role {
                Role::Follower => 1,
                Role::PreCandidate => 2,
                Role::Candidate => 3,
                Role::Leader => 4,
            };
            let parts = [
                raft.term << 3 | role,
                raft.vote << 32 | raft.leader_id,
                raft.commit,
                raft.applied,
                raft.first_index,
                raft.last.index << 16 | raft.last.term,
                status.apply_state.applied_index,
            ];
            hash = parts.into_iter().fold(hash, rng::fold);
        }
        self.hash = hash;
        if let Some(recorder) = &mut self.recorder {
            recorder.mark(hash);
            recorder.collect_output(self.now, self.stores[i].id);
        }
    }
}
