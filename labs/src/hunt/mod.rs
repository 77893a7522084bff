//! `make hunt`: the student finds a bug that is planted in given code, starting from the harm that it does.
//!
//! | module | what it does |
//! |---|---|
//! | `catalog` | reads the hunts in `labs/hunts` |
//! | `copy` | copies the student's tree, plants the bug, and keeps the hunt's state |
//! | `runs` | builds the copy and runs simulations |
//! | `check` | decides whether the harm is gone |
//! | `report` | prints the harm, the hints and the explanation |

mod catalog;
mod check;
mod copy;
mod report;
mod runs;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
pub use catalog::{Difficulty, Edit, Hunt};
pub use check::{Outcome, check};
use copy::State;
pub use copy::files as files_of_copy;

use course::handout::Mark;
use course::manifest::Course;

use crate::grade::Options;
use crate::progress;
use crate::report::text::say;

/// Prints the hunts, from the first part to the last, and the command that starts the next one.
pub fn list(root: &Path, course: &Course) -> Result<()> {
    let mut hunts = Hunt::all(root)?;
    hunts.sort_by_key(|hunt| (course.part(&hunt.part).map(|part| part.order).ok(), hunt.difficulty));
    let mut next = None;
    for hunt in &hunts {
        let status = match (State::load(&root.join(copy::folder(&hunt.name))), obstacle(root, course, hunt)) {
            (Some(state), _) if state.is_solved => "solved".to_owned(),
            (None, Some(obstacle)) => obstacle,
            (state, _) => {
                next = next.or(Some(&hunt.name));
                if state.is_some() { "started" } else { "ready" }.to_owned()
            }
        };
        let difficulty = format!("{:?}", hunt.difficulty).to_lowercase();
        say(format!("{:18}{:10}{difficulty:8}{status}", hunt.name, hunt.part));
    }
    say("Hunts are practice, and give no points: see docs/src/hunts.md.");
    next.into_iter().for_each(|name| say(format!("Next: make hunt HUNT={name}")));
    Ok(())
}

/// Starts or resumes the hunt `name`, and prints its result. Returns 0 if it is solved, 1 if it is not, and 2 if
/// its copy does not compile.
pub fn run(root: &Path, course: &Course, name: &str, restart: bool) -> Result<u8> {
    let (hunt, folder) = (find(root, name)?, copy::folder(name));
    if restart || State::load(&root.join(&folder)).is_none() {
        if let Some(obstacle) = obstacle(root, course, &hunt) {
            bail!("the hunt {name} {obstacle}");
        }
        copy::create(root, &hunt)?;
        say(format!("Copied your code to {}, and planted a bug there.", folder.display()));
    }
    let outcome = check(root, &root.join(folder), &hunt, course.part(&hunt.part)?)?;
    let status = match outcome {
        Outcome::Solved => 0,
        Outcome::Harm(..) | Outcome::Hidden(..) | Outcome::Unsafe(..) | Outcome::Unchecked(_) => 1,
        Outcome::Broken(_) => 2,
    };
    say(report::report(&hunt, outcome)?.trim_end());
    Ok(status)
}

/// Prints the first `count` hints of the hunt `name`.
pub fn print_hints(root: &Path, name: &str, count: usize) -> Result<()> {
    say(report::hints(&find(root, name)?, count).trim_end());
    Ok(())
}

/// Returns the folder of the copy for the hunt `name`, and the options that select its saved run.
pub fn saved_run(root: &Path, course: &Course, name: &str) -> Result<(PathBuf, Options)> {
    let (hunt, copy) = (find(root, name)?, root.join(copy::folder(name)));
    let plan = State::load(&copy).and_then(|state| state.run);
    ensure!(plan.is_some(), "start the hunt first: make hunt HUNT={name}");
    copy::configure_cargo(root, &copy)?;
    let layers = catalog::outcome_checks(&course.part(&hunt.part)?.suite);
    Ok((copy, Options { plan, plan_path: Some(copy::folder(name)), layers, ..Options::bare() }))
}

fn find(root: &Path, name: &str) -> Result<Hunt> {
    let hunts = Hunt::all(root)?.into_iter();
    let nearest = hunts.min_by_key(|hunt| strsim::damerau_levenshtein(&hunt.name, name));
    let nearest = nearest.context("this course has no hunts")?;
    ensure!(
        nearest.name == name,
        "there is no hunt `{name}`. Did you mean `make hunt HUNT={}`?",
        nearest.name
    );
    Ok(nearest)
}

/// Returns the reason why `hunt` cannot be started in the tree at `root`, as the predicate of a sentence.
fn obstacle(root: &Path, course: &Course, hunt: &Hunt) -> Option<String> {
    let part = course.part(&hunt.part).ok()?;
    let is_unfinished = Mark::of_tree(root).open.contains(&part.id) && !progress::has_finished(root, part);
    is_unfinished.then(|| format!("needs full points in `make {}`", part.target()))
}
