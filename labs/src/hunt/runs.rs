//! Builds a hunt's code, and searches simulated runs for one that fails.
//!
//! The build is not optimised. Optimising would take longer than all runs of a hunt together.

use std::path::Path;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use anyhow::{Result, bail};
use verdict::{Failure, Job, Layers, Plan, Record, Run, Trace};

use crate::grade::build::{Build, CompileErrors, touch_changed_crates};
use crate::grade::cargo_dirs::CargoDirs;
use crate::grade::worker::{self, Ending, Limits, Program};
use crate::grade::{self, Selection};
use crate::parallel;
use crate::report::text::say;

/// The base seed of a hunt's runs. It differs from that of the graded runs.
const BASE_SEED: u64 = 0x6875_6e74;
/// The number of runs between two lines of progress. A search ends only after a whole batch, so that its result
/// does not depend on the number of processes.
const BATCH: usize = 20;
/// The number of simulated events that shrinking a run may take.
const SHRINK_EVENTS: u64 = 300_000;
/// The time after which a process is assumed to loop forever.
const TIME_LIMIT: Duration = Duration::from_secs(60);
/// The time after which a search for harm skips a run.
const SKIPPED_AFTER: Duration = Duration::from_secs(15);

/// A test executable.
pub(super) struct Simulator(Program);

impl Simulator {
    /// Builds the tests of `selection` in the tree at `root`.
    pub(super) fn build(root: &Path, selection: &Selection) -> Result<Result<Simulator, CompileErrors>> {
        touch_changed_crates(root, &CargoDirs::of(root));
        Ok(match selection.build(root, &[])? {
            Build::Done { worker, .. } => Ok(Simulator(grade::program(worker).capturing_output())),
            Build::Broken(errors) => Err(errors),
        })
    }

    /// Returns the failure of the run `plan` under the checks `layers`, if it fails, and its trace.
    pub(super) fn replay(&self, plan: &Plan, layers: Layers) -> Result<(Option<Failure>, Trace)> {
        self.execute(&Job::Run(Run { trace: true, ..timing(plan, 0, layers) }), TIME_LIMIT)
    }

    /// Returns the first failure among `runs` that `counts` accepts.
    ///
    /// Without the invariants, a run goes on after a bug has struck, and may drown in messages. Such a run is skipped,
    /// unless most of its batch end that way.
    pub(super) fn search(&self, runs: &[Run], counts: &dyn Fn(&Failure) -> bool) -> Result<Option<Failure>> {
        for (nth, batch) in runs.chunks(BATCH).enumerate() {
            if nth > 0 {
                say(format!("  {} of {} runs done", nth * BATCH, runs.len()));
            }
            let skipped = AtomicUsize::new(0);
            let execute = |run: &Run| {
                let may_skip = !run.layers.invariants;
                match self.execute(&Job::Run(run.clone()), if may_skip { SKIPPED_AFTER } else { TIME_LIMIT })
                {
                    Err(_) if may_skip && skipped.fetch_add(1, Ordering::Relaxed) < BATCH / 2 => Ok(None),
                    outcome => Ok(outcome?.0),
                }
            };
            let failures = parallel::map(batch.iter(), grade::Options::default().jobs, execute)?;
            if let Some(failure) = failures.into_iter().flatten().find(counts) {
                return Ok(Some(failure));
            }
        }
        Ok(None)
    }

    /// Returns a short run that fails in the same way as `failure`, or its own run if a shorter one does not end.
    pub(super) fn shrink(&self, failure: Failure, layers: Layers) -> Option<Plan> {
        let plan = failure.plan?;
        let (test, rule) = (plan.test.clone(), failure.findings[0].rule.clone());
        let job = Job::Shrink { test, plan: plan.clone(), rule, events_max: SHRINK_EVENTS, layers };
        self.execute(&job, TIME_LIMIT).ok().and_then(|(failure, _)| failure?.plan).or(Some(plan))
    }

    fn execute(&self, job: &Job, time_limit: Duration) -> Result<(Option<Failure>, Trace)> {
        let (mut failure, mut trace, mut unwritten) = (None, Trace::default(), None);
        let outcome =
            worker::run(&self.0, job, Limits::lasting(time_limit), &|| false, |record| match record {
                Record::Failed(found) => failure = Some(*found),
                Record::Trace(found) => trace = *found,
                Record::NotImplemented(function) => unwritten = Some(function),
                _ => {}
            })?;
        match (outcome.ending, unwritten) {
            (Ending::Died(reason), _) => bail!("a simulated run {reason}\n{}", outcome.printed),
            (_, Some(function)) => bail!("a simulated run calls an unwritten function: {function}"),
            _ => Ok((failure, trace)),
        }
    }
}

/// Returns the run of `plan` with its `nth` timing. Timing 0 is that of the plan itself.
pub(super) fn timing(plan: &Plan, nth: u64, layers: Layers) -> Run {
    Run { plan: Some(grade::retimed(plan, nth)), ..seed(&plan.test, 0, layers) }
}

/// Returns the run of the simulation `test` with its `nth` seed.
pub(super) fn seed(test: &str, nth: u64, layers: Layers) -> Run {
    let (test, base_seed) = (test.to_owned(), BASE_SEED);
    Run {
        test,
        base_seed,
        first: nth,
        count: 1,
        plan: None,
        trace: false,
        audit: false,
        layers,
        evidence: false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_search_for_harm_skips_a_few_runs_that_die() {
        let simulator = Simulator(grade::program("/usr/bin/false".into()).capturing_output());
        let search = |count, layers| simulator.search(&vec![seed("2b::chaos", 0, layers); count], &|_| true);
        assert!(search(BATCH / 2, Layers::CLUSTER_OUTCOMES).unwrap().is_none());
        assert!(search(BATCH, Layers::CLUSTER_OUTCOMES).is_err());
        assert!(search(1, Layers::ALL).is_err());
    }
}
