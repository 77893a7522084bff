//! Checks that shrinking a failing simulation run never yields a plan that correct code fails.
//!
//! A student's next grading replays the shrunk plan before anything else. If the reference solution failed
//! that plan, the student would keep failing the test after fixing the bug.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use verdict::{Plan, TestKind};

use super::selftest::{cause, judge, say, time_limit};
use super::switchable::{Injection, Kind, SwitchableBuild};
use labs::grade::Options;
use labs::parallel;
use labs::stamp::Stamper;

/// The folder in which the plans that the reference solution fails are saved.
const FOLDER: &str = "target/shrinking";

/// Runs `seeds` seeds of each simulation with each planted bug of `part`, or of every part, whose id contains
/// `only`. Shrinks the first failing run as a student's grading does, and checks that the reference solution
/// passes the shrunk plan. Returns the exit status.
pub fn check(root: &Path, only: &str, part: Option<&str>, seeds: u64) -> Result<u8> {
    check_bugs(root, &|id| id.contains(only), part, seeds)
}

/// Does the work of [`check`] for the bugs whose ids `is_wanted` accepts.
pub(crate) fn check_bugs(
    root: &Path,
    is_wanted: &dyn Fn(&str) -> bool,
    part: Option<&str>,
    seeds: u64,
) -> Result<u8> {
    let stamper = Stamper::new(root)?;
    let wanted = part.map(|id| stamper.course().part(id)).transpose()?;
    let switchable = SwitchableBuild::open(root, &stamper)?;
    let find_and_shrink = Options {
        kinds: vec![TestKind::Simulation],
        seeds: Some(seeds),
        limit: Some(time_limit(TestKind::Simulation)),
        stop_early: true,
        save: false,
        jobs: 1,
        ..Options::default()
    };
    let is_chosen = |bug: &&Injection| is_wanted(&bug.id) && wanted.is_none_or(|part| part.id == bug.part);
    let bugs: Vec<&Injection> = switchable.of(Kind::Bug).filter(is_chosen).collect();
    // The result for a bug is whether the reference solution passes its plan, if there is a plan.
    let passed = parallel::map(bugs.into_iter(), Options::bare().jobs, |bug| {
        let part = stamper.course().part(&bug.part)?;
        let caught = judge(&stamper, part, switchable.with(bug, part), &find_and_shrink)?.first;
        // There is no plan if every seed passes, or if the bug kills the test process.
        let Some(plan) = caught.and_then(|result| result.failure?.plan) else { return Ok(None) };
        let replay = Options { plan: Some(plan.clone()), ..Options::bare() };
        let Some(result) = judge(&stamper, part, switchable.reference(part), &replay)?.first else {
            say('✔', &bug.id, &plan.test);
            return Ok(Some(true));
        };
        let command = format!("make project{} PLAN={}", part.id, save_shrunk_plan(root, &bug.id, &plan)?);
        say('✘', &bug.id, &format!("the reference solution fails ({}): {command}", cause(&result)));
        Ok(Some(false))
    })?;
    let count = |outcome| passed.iter().filter(|passed| **passed == outcome).count();
    let (failed, skipped) = (count(Some(false)), count(None));
    let replayed = passed.len() - skipped;
    println!(
        "shrinking: the reference solution passes {}/{replayed} shrunk plans; {skipped} bugs left no plan in \
         {seeds} seeds",
        replayed - failed
    );
    ensure!(replayed > 0, "no plan was checked: select bugs that a simulation catches, or use more seeds");
    Ok(u8::from(failed > 0))
}

/// Saves the shrunk `plan` of the planted bug `bug_id`, and returns the file's path relative to `root`.
fn save_shrunk_plan(root: &Path, bug_id: &str, plan: &Plan) -> Result<String> {
    let file = format!("{FOLDER}/{bug_id}.json");
    std::fs::create_dir_all(root.join(FOLDER)).with_context(|| format!("cannot create {FOLDER}"))?;
    std::fs::write(root.join(&file), serde_json::to_vec_pretty(plan)?)
        .with_context(|| format!("cannot write {file}"))?;
    Ok(file)
}
