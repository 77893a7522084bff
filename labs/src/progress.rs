//! `make progress`: the last complete result of each part, remembered in `.progress.json`.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result};
use serde::{Deserialize, Serialize};

use crate::config::CourseConfig;
use crate::grade::{Graded, hash_student_sources};
use crate::manifest::{Course, Part};
use crate::report::text::say;
use crate::submission::Note;

/// The file that stores the last result of each part. It is only a cache: if it cannot be read, the parts
/// count as not run.
const FILE: &str = ".progress.json";
/// The place of that file in earlier releases, where `cargo clean` deletes it.
const OLD_FILE: &str = "target/progress.json";

/// The last result of one part.
#[derive(Deserialize, Serialize)]
struct LastResult {
    points: u32,
    /// The reason why this course part counts as 0 points, if there is one. The part still has the
    /// obfuscated reference solution (it is sealed), the student's code does not compile, or the grader would
    /// refuse the submission.
    problem: Option<String>,
    /// A hash of the source code of the crates that students edit, taken when the result was recorded.
    sources: String,
}

fn load(root: &Path) -> BTreeMap<String, LastResult> {
    let bytes =
        std::fs::read(root.join(FILE)).or_else(|_| std::fs::read(root.join(OLD_FILE))).unwrap_or_default();
    serde_json::from_slice(&bytes).unwrap_or_default()
}

/// Saves the results of `parts` for `make progress`. A run of only some tests or seeds is not saved.
///
/// # Errors
/// The file cannot be written.
pub fn record(root: &Path, course: &Course, parts: &[&Part], graded: &Graded) -> Result<()> {
    if !graded.whole {
        return Ok(());
    }
    let (mut results, sources) = (load(root), hash_student_sources(root, course)?);
    for part in parts {
        let tests = graded.tests.iter().filter(|test| test.target() == part.target());
        let problem = if graded.sealed.iter().any(|(id, _)| *id == part.id) {
            Some("sealed")
        } else if graded.broken.is_some() {
            Some("does not compile")
        } else {
            graded.notes.iter().any(Note::is_rejection).then_some("the grader would reject the tree")
        };
        let points = if problem.is_some() { 0 } else { tests.map(|test| test.points).sum() };
        results.insert(
            part.id.clone(),
            LastResult { points, problem: problem.map(Into::into), sources: sources.clone() },
        );
    }
    std::fs::write(root.join(FILE), serde_json::to_vec_pretty(&results)?)
        .with_context(|| format!("cannot write {FILE}"))
}

/// Prints the last result of each graded part.
///
/// # Errors
/// The tree cannot be read.
pub fn show(root: &Path) -> Result<()> {
    let course = Course::load(root)?;
    let (config, results, sources) =
        (CourseConfig::load(root, &course)?, load(root), hash_student_sources(root, &course)?);
    let (mut points, mut max, mut weighted, mut weights) = (0, 0, 0.0, 0.0);
    for part in config.graded_parts(&course) {
        let last = results.get(&part.id);
        let remarks = match last {
            None => vec!["not run yet"],
            Some(last) => {
                let edited = (last.sources != sources).then_some("code changed since this run");
                last.problem.as_deref().into_iter().chain(edited).collect()
            }
        };
        let earned = last.map_or(0, |last| last.points);
        let score = format!("{}/{}", last.map_or("-".to_owned(), |_| earned.to_string()), part.points);
        say(format!("{:16}{score:>9}  {:43}  {}", part.target(), part.title, remarks.join("; ")).trim_end());
        if !part.is_optional() {
            (points, max) = (points + earned, max + part.points);
        } else if config.parts.is_none() && !config.weights.contains_key(&part.id) {
            // The instructor has not chosen this part.
            continue;
        }
        weights += config.weight(part);
        weighted += config.weight(part) * f64::from(earned) / f64::from(part.points.max(1));
    }
    say(format!("{:16}{:>9}", "total", format!("{points}/{max}")));
    if !config.weights.is_empty() {
        say(format!(
            "With the weights of this course, that is {weighted:.2} of {weights} points in the gradebook."
        ));
    }
    Ok(())
}
