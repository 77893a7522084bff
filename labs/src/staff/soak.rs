//! Random runs of the reference for as long as it takes: resumable, counted for each build.

use std::io::{IsTerminal, Write};
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};
use verdict::TestKind;

use crate::grade::build::{self, Build, Effort};
use crate::grade::{self, Options, Silent, Status, run_part};
use crate::manifest::{Course, Part};
use crate::report::explain;

/// Part of a suite that no student is graded on: what lies beyond the course, with as many seeds as it takes to see all of it.
const BEYOND: &str = "soak";
/// Seeds of each simulation in one round.
const ROUND: u64 = 200;

/// How far this build has come.
#[derive(Debug, Default, Serialize, Deserialize)]
struct State {
    /// Digest of the worker: another build starts again.
    build: String,
    /// Runs that passed.
    runs: u64,
    /// The next round; its base seed.
    round: u64,
}

/// Runs of the parts that `suite` judges, and of what lies beyond the course, until `runs` of this build have passed, over all calls.
/// With a `test`, only of the simulations that are called so; these are counted apart.
pub fn soak(root: &Path, suite: &str, runs: u64, test: Option<&str>) -> Result<u8> {
    let course = Course::load(root)?;
    ensure!(course.suites().contains(&suite), "there is no suite `{suite}`: {}", course.suites().join(", "));
    let worker = match build::build_until(root, suite, Effort::Soak, &|| false)? {
        Build::Done { worker, .. } => worker,
        Build::Broken(_) => bail!("the reference does not compile"),
    };
    let digest = blake3::hash(&std::fs::read(&worker)?).to_hex().to_string();
    let file = root.join(format!("target/soak-{suite}-{}.json", test.unwrap_or("all")));
    let known = std::fs::read(&file).ok().and_then(|text| serde_json::from_slice::<State>(&text).ok());
    let fresh = State { build: digest.clone(), runs: 0, round: 1 };
    let mut state = known.filter(|state| state.build == digest).unwrap_or(fresh);
    let started = (std::time::Instant::now(), state.runs);
    // Virtual time of this call, in ticks of 10 ms.
    let mut ticks = 0;
    let mut parts: Vec<Part> = course.parts.iter().filter(|part| part.suite == suite).cloned().collect();
    let beyond = parts.first().map(|part| Part { id: BEYOND.to_owned(), ..part.clone() });
    parts.extend(beyond);
    while state.runs < runs {
        for part in &parts {
            let seeds = (part.id != BEYOND).then_some(ROUND);
            let (kinds, test) = (vec![TestKind::Simulation], test.map(str::to_owned));
            let options = Options { kinds, seeds, test, base_seed: state.round, ..Options::bare() };
            let (_, results) = run_part(part, grade::program(worker.clone()), &course, &options, &Silent)?;
            if results.is_empty() {
                continue;
            }
            if let Some(failed) = results.iter().find(|result| result.status != Status::Passed) {
                anstream::println!("\n{}", explain::failure(failed, &options));
                return Ok(1);
            }
            state.runs += results.iter().map(|result| result.cost.runs).sum::<u64>();
            ticks += results.iter().map(|result| result.cost.ticks).sum::<u64>();
            tell(state.runs, runs, state.runs - started.1, ticks, started.0.elapsed().as_secs_f64())?;
        }
        ensure!(state.runs > 0, "no simulation of `{suite}` is called so: leave TEST out to run them all");
        state.round += 1;
        std::fs::write(&file, serde_json::to_vec(&state)?)
            .context("cannot write how far the soak has come")?;
    }
    println!("soak: {} runs of this build, none failed", state.runs);
    Ok(0)
}

/// Tells how far it has come: `done` of `all` runs, `lately` of them in so many seconds of this call.
fn tell(done: u64, all: u64, lately: u64, ticks: u64, seconds: f64) -> Result<()> {
    let rate = lately as f64 / seconds;
    let speed = ticks as f64 / 100.0 / seconds / Options::default().jobs as f64;
    let left = all.saturating_sub(done) as f64 / rate / 60.0;
    let end = if std::io::stdout().is_terminal() { "\r" } else { "\n" };
    print!(
        "  {done} of {all} runs, {rate:.0} a second, {speed:.0} virtual seconds a second and core, {left:.0} min to go   {end}"
    );
    std::io::stdout().flush().context("cannot tell how far it has come")
}
