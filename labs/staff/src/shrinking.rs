//! Checks that shrinking a failing simulation run never yields a plan that correct code fails.
//!
//! A student's next grading replays the shrunk plan before anything else. If the reference solution failed
//! that plan, the student would keep failing the test after fixing the bug.

use std::path::Path;
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use labs::grade::Options;
use labs::parallel;
use stamper::Stamper;
use verdict::{Plan, TestKind};

use crate::grading::{cause, judge, say};
use crate::matrix;
use crate::scope::Scope;
use crate::switchable::{Kind, SwitchableBuild};

/// The folder in which the plans that the reference solution fails are saved.
const FOLDER: &str = "target/shrinking";
/// The number of seeds with which a planted bug must fail for its failing run to be shrunk.
const SEEDS: u64 = 8;
/// The maximum number of a part's planted bugs whose runs are shrunk.
const BUGS_MAX: usize = 5;
/// The CPU time after which a simulation is assumed to be in an endless loop.
const TIME_LIMIT: Duration = Duration::from_secs(30);

/// Takes planted bugs that, according to the kill matrix, a simulation catches. Shrinks the first failing run of each
/// as a student's grading does, and returns the number of shrunk plans that the reference solution fails.
pub(crate) fn check(root: &Path, scope: &Scope) -> Result<usize> {
    let (stamper, seeds) = (Stamper::new(root)?.with_holes_of_both_levels()?, scope.seeds.unwrap_or(SEEDS));
    let parts = scope.parts(stamper.course())?;
    let switchable = SwitchableBuild::open_for(root, &stamper, &parts)?;
    let find_and_shrink = Options {
        kinds: vec![TestKind::Simulation],
        seeds: Some(seeds),
        limit: Some(TIME_LIMIT),
        stop_early: true,
        save: false,
        jobs: 1,
        ..Options::default()
    };
    let mut bugs = Vec::new();
    for part in parts {
        let mut caught = matrix::caught_by_simulations(root, &part.id)?;
        caught.retain(|id| scope.selects(id));
        let caught_bugs = switchable.of(Kind::Bug).filter(|bug| caught.contains(&bug.id));
        bugs.extend(caught_bugs.step_by(caught.len().div_ceil(BUGS_MAX).max(1)));
    }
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
    Ok(failed)
}

/// Saves the shrunk `plan` of the planted bug `bug_id`, and returns the file's path relative to `root`.
fn save_shrunk_plan(root: &Path, bug_id: &str, plan: &Plan) -> Result<String> {
    let file = format!("{FOLDER}/{bug_id}.json");
    std::fs::create_dir_all(root.join(FOLDER)).with_context(|| format!("cannot create {FOLDER}"))?;
    std::fs::write(root.join(&file), serde_json::to_vec_pretty(plan)?)
        .with_context(|| format!("cannot write {file}"))?;
    Ok(file)
}
