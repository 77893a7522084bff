//! Decides whether the code in a hunt's copy still does harm.

use std::cell::{LazyCell, RefCell};
use std::path::Path;

use anyhow::{Context, Result, bail};
use course::manifest::Part;
use verdict::{Failure, Finding, Layers, Plan, Run, Trace};

use super::catalog::{Hunt, outcome_checks};
use super::copy::{self, State};
use super::runs::{self, Simulator};
use crate::grade::Selection;
use crate::grade::build::CompileErrors;
use crate::report::text::say;

/// The number of timings of the saved run that a fix must pass, and the number of new seeds.
const RUNS: u64 = 100;
/// The maximum number of those runs that may fail for another reason than the bug.
const SKIPPED_MAX: usize = 10;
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
    /// Too many runs fail even without the bug, so they say nothing about a fix. This is the first finding.
    Unchecked(Finding),
    /// All runs pass.
    Solved,
}

/// Builds and checks `copy`, the copy of the tree at `root` for `hunt`, and updates its state. `part` is the hunt's.
pub fn check(root: &Path, copy: &Path, hunt: &Hunt, part: &Part) -> Result<Outcome> {
    let mut state = State::load(copy).with_context(|| format!("{} is not a hunt's copy", copy.display()))?;
    copy::configure_cargo(root, copy)?;
    let simulator = match Simulator::build(copy, &simulations(copy, part))? {
        Ok(simulator) => simulator,
        Err(errors) => return Ok(Outcome::Broken(errors)),
    };
    let search = Search { root, copy, hunt, part, simulator, outcomes: outcome_checks(&part.suite) };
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

fn simulations(tree: &Path, part: &Part) -> Selection {
    Selection::simulations(tree, &part.suite).unoptimised()
}

struct Search<'a> {
    root: &'a Path,
    copy: &'a Path,
    hunt: &'a Hunt,
    part: &'a Part,
    simulator: Simulator,
    outcomes: Layers,
}

impl Search<'_> {
    /// Finds a short run that shows the harm. A student's solution may need another timing than ours.
    fn first_run(&self) -> Result<Plan> {
        let known = self.hunt.known_run(self.root)?;
        if self.simulator.search(&[runs::timing(&known, 0, self.outcomes)], &|_| true)?.is_some() {
            return Ok(known);
        }
        say("Looking for a run in which your solution shows the harm.");
        let failure = self.simulator.search(&self.runs(&known, 4 * RUNS, self.outcomes), &|_| true)?;
        let run = failure.and_then(|failure| self.simulator.shrink(failure, self.outcomes));
        run.context("no run shows the harm. If you have edited the copy, add RESTART=1; otherwise choose another hunt")
    }

    /// Checks code that passes the `saved` run. Returns the outcome, and the run to save.
    fn check_fix(&self, saved: Plan) -> Result<(Outcome, Plan)> {
        say(format!("The saved run passes. Trying {RUNS} other timings of it, and {RUNS} new seeds."));
        let build = |tree: &Path| Simulator::build(tree, &simulations(tree, self.part)).ok()?.ok();
        let original = LazyCell::new(|| build(&copy::write_original(self.root, self.copy).ok()?));
        let skipped = RefCell::new(Vec::new());
        // A run that also fails without the bug has nothing to do with the hunt.
        let is_new = |failure: &Failure| {
            let replay =
                original.as_ref().zip(failure.plan.as_ref()).map(|(own, plan)| own.replay(plan, ALL_CHECKS));
            let Some(Ok((Some(mut own), _))) = replay else { return true };
            say(format!(
                "  skipped a run that your code fails without the bug too: {}",
                own.findings[0].title
            ));
            skipped.borrow_mut().push(own.findings.swap_remove(0));
            false
        };
        let are_too_many = || skipped.borrow().len() > SKIPPED_MAX;
        let runs = self.runs(&saved, RUNS, ALL_CHECKS);
        let violation = self.simulator.search(&runs, &|failure| is_new(failure) || are_too_many())?;
        if are_too_many() {
            return Ok((Outcome::Unchecked(skipped.take().swap_remove(0)), saved));
        }
        let Some(violation) = violation else {
            say(format!("{} of {} runs passed.", runs.len() - skipped.take().len(), runs.len()));
            return Ok((Outcome::Solved, saved));
        };
        say("A run fails. Looking for a short one that shows harm.");
        let harm = self.simulator.search(&self.runs(&saved, RUNS, self.outcomes), &is_new);
        let harm = harm.unwrap_or_default();
        let layers = if harm.is_some() { self.outcomes } else { ALL_CHECKS };
        let run =
            self.simulator.shrink(harm.unwrap_or(violation), layers).context("the failure has no run")?;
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
