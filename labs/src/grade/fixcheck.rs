//! Checks that a bug is fixed, by replaying the saved faults and client operations of a failing simulation
//! with different random message delays and losses.

use std::sync::Mutex;

use anyhow::{Context, Result};
use verdict::Plan;

use super::run::Runner;
use super::worker::Program;
use super::{Options, Status, TestResult};
use crate::manifest::{Course, Part};
use crate::parallel::{self, lock};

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
    let runner = Runner::new(program, course, options, &|_, _, _| {});
    let all = runner.list(&part.id)?;
    let info = all.iter().find(|info| info.name == plan.test);
    let info = info
        .with_context(|| format!("the saved run is for the test `{}`, which no longer exists", plan.test))?;
    let worst = Mutex::new((0, None::<(u64, TestResult)>));
    parallel::map(0..runs, options.jobs, |n| {
        // The factor is odd, so all noise seeds differ. The first is the plan's own.
        let noise = plan.noise.wrapping_add(n.wrapping_mul(0x9e37_79b9_7f4a_7c15));
        // A recorded schedule fixes the order of events. Drop it in the other runs, so that their noise
        // seeds take effect.
        let schedule = if n == 0 { plan.schedule.clone() } else { Vec::new() };
        let result = runner.replay(info, &Plan { noise, schedule, ..plan.clone() })?;
        if result.status != Status::Passed {
            let mut worst = lock(&worst);
            worst.0 += 1;
            if worst.1.as_ref().is_none_or(|(first, _)| n < *first) {
                worst.1 = Some((n, result));
            }
        }
        Ok(())
    })?;
    let (failed, first) = worst.into_inner().unwrap_or_else(|e| e.into_inner());
    Ok((failed, first.map(|(_, result)| result)))
}
