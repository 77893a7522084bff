//! `make test`, `make ci` and `make test-full`.
//!
//! A *step* is a named shell command. `steps` has those of the first two targets, and [`list`] those of the third.
//! `runner` runs them, `causes` explains their failures, and `passed` records which steps of `make test-full` have
//! passed, so that an interrupted run can resume.

mod causes;
pub mod list;
mod passed;
mod position;
mod runner;
mod steps;
mod tally;

use std::path::Path;

use anyhow::{Result, ensure};

use crate::shard::Shard;
use passed::Passed;
use runner::{Outcome, Runner, Step, TimeLimits};

/// Options of `make test-full`.
#[derive(clap::Args)]
pub struct FullOptions {
    /// Run the small size of each check.
    #[arg(long)]
    quick: bool,
    /// Split the checks of `make test-full` into `n` shards and run only shard `i`, such as `2/4`. Shards 1
    /// to `n` together run every check once.
    #[arg(long, value_name = "I/N", default_value = "1/1")]
    shard: Shard,
    /// Run only the check of `make test-full` that has this name. If there is none, run the checks whose
    /// names contain this text.
    #[arg(long, value_name = "TEXT", default_value = "")]
    only: String,
    /// List the checks of `make test-full` and say which have passed, without running any.
    #[arg(long)]
    list: bool,
}

/// Runs `make test`, and returns the exit status.
pub fn test(root: &Path) -> Result<u8> {
    let status = run_tier(
        &Runner::new(root, "test")?,
        steps::builds(),
        steps::workspace_tests(),
        steps::course_checks(),
    )?;
    if status == 0 {
        println!(
            "`make ci` grades every part, and adds the tests of the servers, clients and course\n\
             tools, the lints and the book. See docs/src/testing.md."
        );
    }
    Ok(status)
}

/// Runs `make ci`, and returns the exit status.
pub fn ci(root: &Path) -> Result<u8> {
    run_tier(
        &Runner::new(root, "ci")?,
        steps::ci_builds(),
        steps::ci_workspace_checks(),
        steps::ci_course_checks(),
    )
}

/// Runs the steps `builds`, and then the steps `tests` and `concurrent` side by side.
fn run_tier(runner: &Runner, builds: Vec<Step>, tests: Vec<Step>, concurrent: Vec<Step>) -> Result<u8> {
    let mut outcomes = Vec::new();
    for step in builds {
        let outcome = runner.run(&step)?;
        let passed = outcome.passed;
        outcomes.push(outcome);
        if !passed {
            return Ok(runner.summarize(&outcomes));
        }
    }
    // The tests often wait for processes, and the other steps mostly compute.
    let run_all = |steps: Vec<Step>| steps.iter().map(|step| runner.run(step)).collect::<Result<Vec<_>>>();
    let (tests, others) = std::thread::scope(|scope| {
        let tests = scope.spawn(|| run_all(tests));
        let others = run_all(concurrent);
        (tests.join().expect("the thread that runs a step of the test run panicked"), others)
    });
    outcomes.extend(tests?.into_iter().chain(others?));
    Ok(runner.summarize(&outcomes))
}

/// Runs the steps of `make test-full` that have not yet passed in this tree, and returns the exit status.
pub fn test_full(root: &Path, options: &FullOptions) -> Result<u8> {
    let chosen = select_steps(list::steps(root, options.quick)?, options)?;
    let passed = Passed::open(root)?;
    if options.list {
        for step in &chosen {
            let state = if passed.contains(step) { "passed" } else { "to do" };
            println!("{:20} {state:7} {}", step.name, step.command);
        }
        return Ok(0);
    }
    let mut runner = Runner::new(root, "test-full")?;
    runner.limits = TimeLimits::of_hours(if options.quick { 1 } else { 5 });
    let status = runner.summarize(&run_pending_steps(&runner, &passed, &chosen)?);
    if options.quick {
        println!("These were the small sizes. Without QUICK=1, the checks run in full.");
    }
    Ok(status)
}

/// Returns the steps of `make test-full` that `options` select. Fails if there are none, so that a mistyped
/// filter does not look like a successful run.
fn select_steps(all: Vec<Step>, options: &FullOptions) -> Result<Vec<Step>> {
    let count = all.len();
    // The name `faults` must not also select `client-faults`.
    let is_name = all.iter().any(|step| step.name == options.only);
    let matches = |name: &str| if is_name { name == options.only } else { name.contains(&options.only) };
    let in_shard = all.into_iter().enumerate().filter(|(index, _)| options.shard.contains(*index));
    let chosen: Vec<Step> = in_shard.map(|(_, step)| step).filter(|step| matches(&step.name)).collect();
    ensure!(
        !chosen.is_empty(),
        "the make variables SHARD and ONLY select none of the {count} steps. `make test-full FLAGS=--list` \
         lists them"
    );
    Ok(chosen)
}

/// Runs each step that has not passed yet. A failed step does not stop the others. A step that has
/// skipped a test is not recorded.
fn run_pending_steps(runner: &Runner, passed: &Passed, steps: &[Step]) -> Result<Vec<Outcome>> {
    let (done, pending): (Vec<&Step>, Vec<&Step>) = steps.iter().partition(|step| passed.contains(step));
    println!(
        "skipping {} of {} test steps, which have passed in this unchanged tree",
        done.len(),
        steps.len()
    );
    let run = |step: &Step| {
        let outcome = runner.run(step)?;
        if outcome.passed && runner.tally(step).skipped.is_empty() {
            passed.insert(step)?;
        }
        Ok(outcome)
    };
    pending.into_iter().map(run).collect()
}

#[cfg(test)]
mod tests;
