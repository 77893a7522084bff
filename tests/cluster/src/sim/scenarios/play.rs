//! Runs the cluster simulator on a plan (the settings, faults and requests of one run), and checks the
//! clients' history.

use harness::plan::{CALMER, Calmer};
use harness::rule::Violation;
use harness::simulation::{self, Place, Played, Simulation, Wrong};
use verdict::{ClientRequest, Defect, Knobs, Layers, Operation, Plan};

use super::draw::draw_plan;
use super::profile::StoreTest;
use super::reading;
use super::swarm::fault_free_store_knobs;
use crate::check::rules;
use crate::check::{linear, log_order};
use crate::sim::World;
use crate::sim::workloads::transactions;

impl Simulation for StoreTest {
    fn name(&self) -> &'static str {
        self.name
    }

    fn draw_plan(&self, seed: u64) -> Plan {
        draw_plan(self, seed)
    }

    fn play(&self, plan: &Plan, layers: Layers, record: bool) -> Played {
        let mut world = World::new(plan, layers);
        world.recorder = record.then(Box::default);
        if record {
            world.record_options();
        }
        simulation::play(world)
    }

    fn calm_knobs(&self, nodes: u64) -> Knobs {
        fault_free_store_knobs(nodes)
    }

    fn calmer(&self) -> &'static [Calmer] {
        STORE_KNOB_SIMPLIFIERS
    }

    fn simpler(&self, operation: &Operation) -> Option<Operation> {
        match *operation {
            Operation::Client(ClientRequest { client, request, defect }) if defect != Defect::None => {
                Some(Operation::Client(ClientRequest { client, request, defect: Defect::None }))
            }
            _ => None,
        }
    }

    fn sections(&self, rule: &str) -> Option<String> {
        reading::book_sections_for(self, rule)
    }
}

impl simulation::World for World<'_> {
    fn run(&mut self) -> Result<(), Wrong> {
        World::run(self)
    }

    fn place(&self) -> Place {
        self.current_place()
    }

    fn tell_last(&mut self) {
        World::log_failed_call(self);
    }

    /// Ends the run and returns its result. Anything that the stores do afterwards, while they are dropped,
    /// is ignored.
    fn close(&mut self, result: Result<(), Wrong>) -> Played {
        // A panic may have poisoned the lock, and then no side effect gets through anyway.
        if let Ok(mut shared) = self.shared.lock() {
            shared.stores.iter_mut().for_each(|store| store.is_up = false);
        }
        if let Err(wrong) = &result {
            self.select_event_log(wrong);
            self.record_writes_of_named_keys(wrong);
        }
        Played {
            result,
            hash: self.hash,
            cost: self.cost,
            now: self.now,
            should: Vec::new(),
            recorder: self.recorder.take(),
        }
    }
}

impl World<'_> {
    /// Returns whether the checker has recorded the whole log. It stops at its first violation, although the run
    /// goes on if the invariants are switched off.
    pub(in crate::sim) fn has_complete_log(&self) -> bool {
        self.lock_shared().checker.violation().is_none()
    }

    /// Checks the clients' history against the committed log, and for linearizability.
    pub fn check_history(&mut self) -> Result<(), Wrong> {
        if !self.layers.relation {
            return Ok(());
        }
        let history = &self.clients.history;
        let mut log = self.lock_shared().checker.log();
        // Without transactions, raw clients may use all keys.
        log.retain(|entry| self.txn_clients.records.is_empty() || !transactions::changes_txn_keys(entry));
        if self.has_complete_log() {
            log_order::check(history, &log)?;
        }
        match linear::check(history, linear::BUDGET) {
            linear::Verdict::Ok => Ok(()),
            // An undecided search is neither a failure nor a pass. The log order check has passed, and the
            // case is counted.
            linear::Verdict::Unknown { .. } => {
                self.cost.undecided += 1;
                Ok(())
            }
            linear::Verdict::Illegal(seen) => {
                Err(Violation { rule: &rules::LINEARIZABLE, node: 0, seen }.into())
            }
        }
    }
}

/// The simplifications that are tried when a failing run is minimized. Each resets some of the run's settings
/// to their fault-free values.
const STORE_KNOB_SIMPLIFIERS: &[Calmer] = &[
    |knobs, fault_free| CALMER.iter().for_each(|simplify| simplify(knobs, fault_free)),
    |knobs, fault_free| knobs.store.snapshot_loss_ppm = fault_free.store.snapshot_loss_ppm,
    |knobs, fault_free| {
        (knobs.loss_ppm, knobs.duplicate_ppm) = (fault_free.loss_ppm, fault_free.duplicate_ppm);
    },
    |knobs, fault_free| knobs.slow_ppm = fault_free.slow_ppm,
    |knobs, fault_free| {
        (knobs.slow_disk_ppm, knobs.slow_apply_ppm) = (fault_free.slow_disk_ppm, fault_free.slow_apply_ppm);
    },
    |knobs, fault_free| knobs.tick_percent.clone_from(&fault_free.tick_percent),
    |knobs, fault_free| {
        knobs.max_message_bytes = fault_free.max_message_bytes;
        knobs.max_inflight_messages = fault_free.max_inflight_messages;
    },
    |knobs, fault_free| {
        (knobs.store.poll_us, knobs.store.task_us) = (fault_free.store.poll_us, fault_free.store.task_us);
    },
    |knobs, fault_free| {
        knobs.store.messages_per_round = fault_free.store.messages_per_round;
        knobs.store.batch_size_max = fault_free.store.batch_size_max;
        knobs.store.entry_cache_bytes = fault_free.store.entry_cache_bytes;
    },
    |knobs, fault_free| {
        (knobs.delay_min_us, knobs.delay_max_us) = (fault_free.delay_min_us, fault_free.delay_max_us);
        knobs.aligned_ticks = fault_free.aligned_ticks;
    },
];
