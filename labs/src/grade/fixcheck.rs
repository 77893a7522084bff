//! Checks that a bug is fixed, by replaying the saved faults and client operations of a failing simulation
//! with different random message delays and losses.
//!
//! A rare bug needs many replays to show. To measure how many, the worker that failed is kept with its plan.

use std::ops::Range;
use std::sync::Mutex;

use anyhow::{Context, Result};
use course::manifest::{Course, Part};
use verdict::Plan;

use super::run::{Runner, failing_worker_path};
use super::worker::Program;
use super::{Options, Status, TestResult};
use crate::parallel::{self, lock};

/// The number of replays that the code with the bug must fail. If the bug is still there, as many replays
/// then all pass with a probability of about e⁻¹⁰.
const FAILURES: u64 = 10;
/// The smallest and the largest number of replays.
const RUNS: Range<u64> = 300..5_000;
/// The number of replays between two counts of the failures.
const BATCH: usize = 50;

/// How often the code that had a bug fails the replays of its saved run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Rarity {
    /// The number of replays that failed.
    pub failed: u64,
    /// The number of replays.
    pub runs: u64,
}

impl Rarity {
    /// Replays `plan` with the worker that first failed it, until the failure has recurred often enough.
    /// `current` is the worker with the student's present code. Returns `None` if the earlier one is gone.
    pub fn measure(
        course: &Course,
        current: &Program,
        part: &Part,
        plan: &Plan,
        options: &Options,
    ) -> Option<Rarity> {
        let path = Some(failing_worker_path(&current.path, plan)).filter(|path| path.exists())?;
        let failing = Program { path, ..current.clone() };
        let mut rarity = Rarity { failed: 0, runs: 0 };
        // Replay 0 is the saved run itself.
        for first in (1..RUNS.end).step_by(BATCH) {
            let replays = first..first + BATCH as u64;
            rarity.failed += replay(course, failing.clone(), part, plan, replays, options).ok()?.0;
            rarity.runs += BATCH as u64;
            if rarity.is_conclusive() {
                break;
            }
        }
        Some(rarity)
    }

    /// Returns whether the replays show the bug so often that passing them is evidence of a fix.
    pub fn is_conclusive(&self) -> bool {
        self.failed >= FAILURES
    }

    /// Returns the number of replays that check a fix, given the `rarity` of the bug if it is known.
    pub fn runs_needed(rarity: Option<Rarity>) -> u64 {
        match rarity {
            Some(Rarity { failed: 0, .. }) => RUNS.start,
            Some(Rarity { runs, .. }) => runs.max(RUNS.start),
            None => 1_000,
        }
    }
}

/// Replays `plan`, a saved simulation run, `runs` times. The first replay uses the saved seed for message
/// delays and losses, and each other replay uses a new one. Returns the number of replays that failed, and
/// the result of the first that failed.
pub fn fixcheck(
    course: &Course,
    program: Program,
    part: &Part,
    plan: &Plan,
    runs: u64,
    options: &Options,
) -> Result<(u64, Option<TestResult>)> {
    replay(course, program, part, plan, 0..runs, options)
}

/// Does what [`fixcheck`] does, for the replays with the given numbers.
fn replay(
    course: &Course,
    program: Program,
    part: &Part,
    plan: &Plan,
    replays: Range<u64>,
    options: &Options,
) -> Result<(u64, Option<TestResult>)> {
    let runner = Runner::new(program, course, options, &|_, _, _| {});
    let tests = runner.list(&part.id)?;
    let info = tests.iter().find(|info| info.name == plan.test);
    let info = info
        .with_context(|| format!("the saved run is for the test `{}`, which no longer exists", plan.test))?;
    let failures = Mutex::new((0, None::<(u64, TestResult)>));
    parallel::map(replays, options.jobs, |n| {
        let result = runner.replay(info, &retimed(plan, n))?;
        if result.status != Status::Passed {
            let mut failures = lock(&failures);
            failures.0 += 1;
            if failures.1.as_ref().is_none_or(|(first, _)| n < *first) {
                failures.1 = Some((n, result));
            }
        }
        Ok(())
    })?;
    let (failed, first) = failures.into_inner().unwrap_or_else(|e| e.into_inner());
    Ok((failed, first.map(|(_, result)| result)))
}

/// Returns `plan` with its `nth` choice of message delays and losses. Choice 0 is the plan's own.
pub(crate) fn retimed(plan: &Plan, nth: u64) -> Plan {
    // The factor is odd, so all noise seeds differ.
    let noise = plan.noise.wrapping_add(nth.wrapping_mul(0x9e37_79b9_7f4a_7c15));
    // A recorded schedule fixes the order of events, so the noise seed would have no effect.
    let schedule = if nth == 0 { plan.schedule.clone() } else { Vec::new() };
    Plan { noise, schedule, ..plan.clone() }
}
