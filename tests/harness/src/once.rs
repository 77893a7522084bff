//! Runs a test exactly once, for a debugger or to locate a hang. Grading instead repeats a simulated run that
//! fails, to record its events.

use verdict::{Failure, Run};

use crate::judge::{self, Verdict};
use crate::suite::{Body, Suites, Test};
use crate::{basics, exact, panics};

/// Runs `test` with the plan of `run`, or else with its first seed. `explain` describes a unit test's panic.
pub(crate) fn run(
    suites: &Suites,
    test: &Test,
    run: &Run,
    explain: fn(&Test, &panics::Panic) -> Failure,
) -> Verdict {
    let failed =
        |failure| Verdict::Failed(Box::new(basics::find_failing_basic_step(suites, test, failure, explain)));
    match (&test.body, &run.plan) {
        (Body::Exact(body) | Body::Long(body) | Body::Real(body), _) => {
            match panics::catch(|| exact::run(&test.full_name(), test.about, *body)) {
                Ok(Ok(_)) => Verdict::Passed,
                Ok(Err(failure)) => failed(*failure),
                Err(panic) => match panic.not_implemented() {
                    Some(text) => Verdict::NotImplemented(text.to_owned()),
                    None if panic.is_interruption() => Verdict::Failed(Box::new(explain(test, &panic))),
                    None => failed(explain(test, &panic)),
                },
            }
        }
        (Body::Simulation(simulation, _), Some(plan)) => judge::run_once(*simulation, plan, run.layers),
        (Body::Simulation(simulation, _), None) => {
            let plan = simulation.draw_plan(nth_seed(run.base_seed, run.first));
            judge::run_once(*simulation, &plan, run.layers)
        }
        (Body::Search(search), Some(plan)) => judge::run_once(search.simulation(), plan, run.layers),
        (Body::Search(search), None) => search.run(run.base_seed, run.layers).0,
    }
}

/// Returns the seed of run number `nth`. With the default base seed 1, that is `nth` itself.
pub(crate) fn nth_seed(base_seed: u64, nth: u64) -> u64 {
    nth.wrapping_add(base_seed.wrapping_sub(1) << 32)
}
