//! Tests the shrinker, which simplifies a failing simulation run by removing faults, requests and stores. A
//! simplified run must never be one that even the reference solution fails.

use std::sync::Mutex;

use cluster_tests::suite::SUITES;
use harness::panics::Panic;
use harness::plan::Calmer;
use harness::rng;
use harness::shrink::shrink;
use harness::simulation::{Place, Played, Simulation, Wrong};
use harness::suite::{Body, SOAK};
use verdict::{Knobs, Layers, Operation, Plan};

/// The number of simulation events that the shrinker may spend on minimizing one run.
const EVENTS_MAX: u64 = 150_000;

/// A simulation that pretends to fail, for testing the shrinker.
///
/// The shrinker simplifies a simulation run only for as long as the run keeps failing. This wrapper runs the
/// correct reference solution, so it reports fake failures to keep the shrinker going. A real failure means
/// that the shrinker has produced an unfair run. The wrapper collects those in `failures`.
struct FakeFailingSimulation {
    simulation: &'static dyn Simulation,
    original: Plan,
    failures: Mutex<Vec<String>>,
}

impl Simulation for FakeFailingSimulation {
    fn name(&self) -> &'static str {
        self.simulation.name()
    }

    fn draw_plan(&self, seed: u64) -> Plan {
        self.simulation.draw_plan(seed)
    }

    fn play(&self, plan: &Plan, layers: Layers, record: bool) -> Played {
        // Most of the shrinker's first candidates only shorten the run. Skip those that cut out little, so
        // that the budget also reaches the candidates without faults or requests.
        let (length, original_length) = (plan.knobs.chaos_ms, self.original.knobs.chaos_ms);
        if length > original_length / 2 + 1 && length < original_length {
            return Played {
                result: Ok(()),
                hash: 0,
                cost: verdict::Cost::default(),
                now: 0,
                should: Vec::new(),
                recorder: None,
            };
        }
        let played = self.simulation.play(plan, layers, record);
        if let Err(wrong) = &played.result {
            let (nodes, faults, operations) = (plan.knobs.nodes, plan.faults.len(), plan.operations.len());
            let failure =
                format!("{} with {nodes} stores, {faults} faults and {operations} operations", wrong.rule());
            self.failures.lock().unwrap().push(failure);
        }
        // The plan keeps its length at first, so that the removed stores and requests matter.
        let has_same_length = length == original_length;
        let fails = has_same_length
            && (plan.operations.len() == self.original.operations.len()
                || rng::mix(played.hash).is_multiple_of(2));
        let fake_failure =
            Wrong::Panicked(Panic { place: "test".into(), ..Panic::default() }, Place::default());
        // Charge each run the same, so that the number of candidates does not depend on the plan's size.
        let cost = verdict::Cost { events: EVENTS_MAX / 30, ..played.cost };
        Played { result: if fails { Err(fake_failure) } else { Ok(()) }, cost, ..played }
    }

    fn calm_knobs(&self, nodes: u64) -> Knobs {
        self.simulation.calm_knobs(nodes)
    }

    fn calmer(&self) -> &'static [Calmer] {
        self.simulation.calmer()
    }

    fn has_schedules(&self) -> bool {
        false
    }

    fn simpler(&self, operation: &Operation) -> Option<Operation> {
        self.simulation.simpler(operation)
    }
}

#[test]
#[ignore = "runs every graded test: `make test-full ONLY=suites`"]
fn the_reference_passes_every_candidate_of_the_shrinker() {
    for test in SUITES.all().filter(|test| test.part != SOAK) {
        let Body::Simulation(simulation, _) = test.body else { continue };
        // The largest cluster has the most stores to lose.
        let original =
            (0..4).map(|seed| simulation.draw_plan(seed)).max_by_key(|plan| plan.knobs.nodes).unwrap();
        let failing = FakeFailingSimulation { simulation, original, failures: Mutex::default() };
        shrink(&failing, &failing.original, "panic at test", Layers::ALL, EVENTS_MAX);
        let failures = failing.failures.into_inner().unwrap();
        assert!(failures.is_empty(), "{}: correct code fails {failures:#?}", test.full_name());
    }
}
