//! Decides whether the code in a hunt's copy still does harm.

use std::cell::LazyCell;
use std::path::Path;

use anyhow::{Context, Result, bail};
use course::manifest::Part;
use verdict::{Failure, Finding, Layers, Plan, Run, TestKind, Trace};

use super::catalog::{Hunt, outcome_checks};
use super::copy::{self, State};
use super::runs::{self, Simulator};
use crate::grade::Selection;
use crate::grade::build::CompileErrors;
use crate::report::text::say;

/// The number of timings of the saved run that a fix must pass, and the number of new seeds.
const RUNS: u64 = 100;
/// All checks, except the one that repeats each run.
const ALL_CHECKS: Layers = Layers { determinism: false, ..Layers::ALL };

/// The result of checking a copy.
#[derive(Debug)]
pub enum Outcome {
    /// The copy does not compile.
    Broken(CompileErrors),
    /// The saved run shows the harm.
    Harm(Finding, Trace),
    /// The saved run passes, but another one shows harm. That one is now the saved run.
    Hidden(Finding, Trace),
    /// No run shows harm, but one breaks a rule that protects against it.
    Unsafe(Finding, Trace),
    /// All runs pass.
    Solved,
}

/// Builds and checks `copy`, the copy of the tree at `root` for `hunt`, and updates its state. `part` is the hunt's.
pub fn check(root: &Path, copy: &Path, hunt: &Hunt, part: &Part) -> Result<Outcome> {
    let mut state = State::load(copy).with_context(|| format!("{} is not a hunt's copy", copy.display()))?;
    copy::configure_cargo(root, copy)?;
    let simulator = match Simulator::build(copy, &Selection::simulations(copy, &part.suite).unoptimised())? {
        Ok(simulator) => simulator,
        Err(errors) => return Ok(Outcome::Broken(errors)),
    };
    let search = Search { root, hunt, part, simulator, outcomes: outcome_checks(&part.suite) };
    let saved = state.run.take().map_or_else(|| search.first_run(), Ok)?;
    let (outcome, run) = match search.failure(&saved, search.outcomes)? {
        Some((finding, trace)) => (Outcome::Harm(finding, trace), saved),
        None => {
            if let Some(file) = state.changed_simulator_file(copy)? {
                bail!(
                    "a fix cannot be checked, because the simulator has changed. In the copy, run `git restore {}`",
                    file.display()
                );
            }
            search.check_fix(saved)?
        }
    };
    state.run = Some(run);
    state.is_solved |= matches!(outcome, Outcome::Solved);
    state.save(copy)?;
    Ok(outcome)
}

struct Search<'a> {
    root: &'a Path,
    hunt: &'a Hunt,
    part: &'a Part,
    simulator: Simulator,
    outcomes: Layers,
}

impl Search<'_> {
    /// Finds a short run that shows the harm. A student's solution may need another timing than ours.
    fn first_run(&self) -> Result<Plan> {
        let known = self.hunt.known_run(self.root)?;
        if self.failure(&known, self.outcomes)?.is_some() {
            return Ok(known);
        }
        say("Looking for a run in which your solution shows the harm.");
        let failure = self.simulator.search(&self.runs(&known, 4 * RUNS, self.outcomes), &|_| true)?;
        let run = failure.map(|failure| self.simulator.shrink(failure, self.outcomes)).transpose()?.flatten();
        run.context("no run shows the harm. If you have edited the copy, add RESTART=1; otherwise choose another hunt")
    }

    /// Checks code that passes the `saved` run. Returns the outcome, and the run to save.
    fn check_fix(&self, saved: Plan) -> Result<(Outcome, Plan)> {
        say(format!("The saved run passes. Trying {RUNS} other timings of it, and {RUNS} new seeds."));
        let selection = Selection::of_parts(self.root, &self.part.suite, &[self.part], &[TestKind::Unit]);
        let original = LazyCell::new(|| Simulator::build(self.root, &selection).ok()?.ok());
        // A run that also fails in the student's own tree has nothing to do with the hunt.
        let is_new = |failure: &Failure| {
            let replay =
                original.as_ref().zip(failure.plan.as_ref()).map(|(own, plan)| own.replay(plan, ALL_CHECKS));
            let Some(Ok((Some(own), _))) = replay else { return true };
            say(format!("  skipped a run that your own tree fails too: {}", own.findings[0].title));
            false
        };
        let Some(violation) = self.simulator.search(&self.runs(&saved, RUNS, ALL_CHECKS), &is_new)? else {
            return Ok((Outcome::Solved, saved));
        };
        say("A run fails. Looking for a short one that shows harm.");
        let harm = self.simulator.search(&self.runs(&saved, RUNS, self.outcomes), &is_new);
        // Without the other checks, a run may go on until its process dies.
        let harm = harm.unwrap_or_default();
        let layers = if harm.is_some() { self.outcomes } else { ALL_CHECKS };
        let run =
            self.simulator.shrink(harm.unwrap_or(violation), layers)?.context("the failure has no run")?;
        let (finding, trace) =
            self.failure(&run, layers)?.context("a failing run passes when it is replayed")?;
        Ok(if layers == ALL_CHECKS {
            (Outcome::Unsafe(finding, trace), saved)
        } else {
            (Outcome::Hidden(finding, trace), run)
        })
    }

    /// Returns `count` other timings of `plan`, alternating with `count` seeds of the hunt's simulations.
    fn runs(&self, plan: &Plan, count: u64, layers: Layers) -> Vec<Run> {
        let tests = (1..=count).zip(self.hunt.tests.iter().cycle());
        tests
            .flat_map(|(nth, test)| [runs::timing(plan, nth, layers), runs::seed(test, nth, layers)])
            .collect()
    }

    fn failure(&self, plan: &Plan, layers: Layers) -> Result<Option<(Finding, Trace)>> {
        let (failure, trace) = self.simulator.replay(plan, layers)?;
        Ok(failure.and_then(|failure| failure.findings.into_iter().next()).map(|finding| (finding, trace)))
    }
}
