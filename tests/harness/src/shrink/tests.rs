//! Tests of the shrinker, using a toy simulation that fails whenever peers 7 and 40 both campaign.

use std::sync::atomic::{AtomicU64, Ordering};

use verdict::{Cost, Knobs};

use super::*;
use crate::panics::Panic;
use crate::plan::Calmer;
use crate::simulation::Place;

/// Number of events in each run of the fake simulation on which this file tests the shrinking of failing
/// runs.
const EVENTS: u64 = 900;
const CAUSAL_FAULTS: [Fault; 2] = [Fault::Campaign { node: 7 }, Fault::Campaign { node: 40 }];

#[derive(Default)]
struct ToySimulation {
    runs: AtomicU64,
}

impl Simulation for ToySimulation {
    fn name(&self) -> &'static str {
        "t::toy"
    }

    fn draw_plan(&self, noise: u64) -> Plan {
        let faults = (1..=64).map(|node| Timed { at_us: 0, what: Fault::Campaign { node } }).collect();
        let (test, knobs) = (self.name().to_owned(), self.calm_knobs(3));
        Plan { version: 1, test, noise, knobs, faults, operations: Vec::new(), schedule: Vec::new() }
    }

    fn play(&self, plan: &Plan, _: Layers, _: bool) -> Played {
        self.runs.fetch_add(1, Ordering::Relaxed);
        let fails = CAUSAL_FAULTS.iter().all(|causal| plan.faults.iter().any(|fault| fault.what == *causal));
        let cause = Wrong::Panicked(Panic { place: "toy".into(), ..Panic::default() }, Place::default());
        let (result, cost) =
            (if fails { Err(cause) } else { Ok(()) }, Cost { events: EVENTS, ..Cost::default() });
        Played { result, hash: 0, cost, now: 0, should: Vec::new(), recorder: None }
    }

    fn calm_knobs(&self, nodes: u64) -> Knobs {
        let knobs = r#"{"nodes":0,"chaos_ms":1,"election_ticks":10,"heartbeat_ticks":1,"max_message_bytes":0,
            "max_inflight_messages":1,"max_ready_bytes":0,"aligned_ticks":false,"tick_percent":[],"delay_min_us":0,"delay_max_us":0,
            "slow_ppm":0,"loss_ppm":0,"duplicate_ppm":0,"slow_disk_ppm":0,"slow_apply_ppm":0,"compact_entries":0,"compact_keep":0}"#;
        Knobs { nodes, ..serde_json::from_str(knobs).unwrap() }
    }

    fn calmer(&self) -> &'static [Calmer] {
        &[]
    }

    fn simpler(&self, _: &Operation) -> Option<Operation> {
        None
    }
}

/// Shrinks a failing run of the toy simulation, allowing enough simulated events for `runs` runs. Returns the
/// result and the actual number of runs.
fn shrink_with_budget(runs: u64) -> (Shrunk, u64) {
    let simulation = ToySimulation::default();
    let shrunk = shrink(
        &simulation,
        &simulation.draw_plan(1),
        "panic at toy",
        Layers::ALL,
        runs * (SET_UP_EVENTS + EVENTS),
    );
    (shrunk, simulation.runs.into_inner())
}

#[test]
fn shrinking_with_enough_budget_keeps_only_the_faults_that_cause_the_failure() {
    let (Shrunk { plan, is_cut_short }, _) = shrink_with_budget(1_000);
    assert_eq!(plan.faults.iter().map(|fault| fault.what).collect::<Vec<_>>(), CAUSAL_FAULTS);
    assert!(!is_cut_short);
}

#[test]
fn shrinking_stops_at_its_event_budget_and_reports_it() {
    let (Shrunk { plan, is_cut_short }, runs) = shrink_with_budget(25);
    assert!(is_cut_short && (3..64).contains(&plan.faults.len()), "{} faults", plan.faults.len());
    // The last candidate is tried with all noise seeds, and the best plan is run once more to find its end
    // time.
    assert!((25..=25 + NOISE_SEEDS).contains(&runs), "{runs} runs");
}
