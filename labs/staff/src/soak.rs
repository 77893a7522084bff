//! Soak tests: long, resumable series of simulated runs of the reference solution.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use course::manifest::Course;
use labs::grade::build::{self, Build, Effort};
use labs::grade::run::Runner;
use labs::grade::worker::Program;
use labs::grade::{self, Options, Status};
use labs::report::explain;
use progress::{Progress, time_left};
use serde::{Deserialize, Serialize};
use verdict::{TestInfo, TestKind};

/// The name prefix of ungraded simulations, which cover features outside the course. They set their own
/// number of seeds.
const UNGRADED_PREFIX: &str = "soak";
/// The number of seeds that each graded simulation runs in one round, which is one pass over all simulations.
const SEEDS_PER_ROUND: u64 = 200;

/// The saved progress of a soak test.
#[derive(Debug, Default, Serialize, Deserialize)]
struct State {
    /// A hash of the test executable that this soak test has been running. If the executable changes, the
    /// saved progress is discarded and `runs` restarts from 0.
    build: String,
    /// The number of runs that have passed.
    runs: u64,
    /// The number of the current round. The soak test runs in rounds, and each round runs every simulation.
    /// The number also serves as the base from which the round's random seeds are derived.
    round: u64,
    /// The number of simulations that have finished in the current round.
    done: usize,
}

/// Soak-tests the reference solution with all simulations of `suite`, graded or not. The parameter `runs` is
/// the number of passing runs to reach. The count is saved on disk, so a later invocation continues from it
/// if the test executable is unchanged.
///
/// If `test` is set, only the simulations whose names contain it are run, and they have a count of their own.
pub fn soak(root: &Path, suite: &str, runs: u64, test: Option<&str>) -> Result<u8> {
    let course = Course::load(root)?;
    ensure!(
        course.suites().contains(&suite),
        "there is no suite `{suite}`: the test suites are {}",
        course.suites().join(", ")
    );
    let worker = match build::build(root, suite, Effort::Soak)? {
        Build::Done { worker, .. } => worker,
        Build::Broken(_) => bail!("the reference solution does not compile"),
    };
    let digest = blake3::hash(&std::fs::read(&worker)?).to_hex().to_string();
    let file = root.join(format!("target/soak-{suite}-{}.json", test.unwrap_or("all")));
    let saved = std::fs::read(&file).ok().and_then(|text| serde_json::from_slice::<State>(&text).ok());
    let fresh = State { build: digest.clone(), runs: 0, round: 1, done: 0 };
    let mut state = saved.filter(|state| state.build == digest).unwrap_or(fresh);
    let started = (std::time::Instant::now(), state.runs);
    // The virtual time that this call has simulated, in ticks of 10 ms.
    let mut ticks = 0;
    let program = grade::program(worker);
    let simulations = simulations(&course, suite, &program, test.unwrap_or_default())?;
    ensure!(
        !simulations.is_empty(),
        "no simulation of `{suite}` has a name that contains the value of the make variable TEST. Leave \
         TEST out to run them all"
    );
    let progress = Progress::new("soak", runs);
    progress.update(state.runs, "");
    while state.runs < runs {
        let info = &simulations[state.done];
        let seeds = (!info.name.starts_with(UNGRADED_PREFIX)).then_some(SEEDS_PER_ROUND);
        let options = Options { seeds, base_seed: state.round, ..Options::bare() };
        let result = Runner::new(program.clone(), &course, &options, &|_, _, _| {}).test(info)?;
        if result.status != Status::Passed {
            progress.finish();
            anstream::println!("{}", explain::failure(&result, &options));
            return Ok(1);
        }
        state.runs += result.cost.runs;
        state.done = (state.done + 1) % simulations.len();
        state.round += u64::from(state.done == 0);
        std::fs::write(&file, serde_json::to_vec(&state)?)
            .context("cannot save the progress of the soak test")?;
        ticks += result.cost.ticks;
        let (elapsed, done) = (started.0.elapsed(), state.runs - started.1);
        let rate = done as f64 / elapsed.as_secs_f64();
        let speed = ticks as f64 / 100.0 / elapsed.as_secs_f64() / Options::default().jobs as f64;
        let estimate = time_left(elapsed, done, runs.saturating_sub(state.runs));
        progress.update(
            state.runs,
            format!("{rate:.0} runs/s, {speed:.0} simulated seconds per second and core{estimate}"),
        );
    }
    progress.finish();
    println!("soak: {} simulation runs of this build, none failed", state.runs);
    Ok(0)
}

/// Returns the simulations of `suite` whose names contain `wanted`.
fn simulations(course: &Course, suite: &str, program: &Program, wanted: &str) -> Result<Vec<TestInfo>> {
    let options = Options::bare();
    let runner = Runner::new(program.clone(), course, &options, &|_, _, _| {});
    let parts = course.parts.iter().filter(|part| part.suite == suite).map(|part| part.id.as_str());
    let mut tests =
        parts.chain([UNGRADED_PREFIX]).map(|part| runner.list(part)).collect::<Result<Vec<_>>>()?.concat();
    tests.retain(|test| test.kind == TestKind::Simulation && test.name.contains(wanted));
    Ok(tests)
}
