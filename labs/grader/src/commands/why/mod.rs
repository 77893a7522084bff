//! `grader why`: finds the student's functions that make a test fail.
//!
//! A test often fails because of a bug in an earlier part. The submission is therefore rebuilt with both the
//! student's body and the reference body in every function that students write (see `swap`), and the test
//! runs with some functions switched to the reference. Bisection finds a minimal set of functions that must
//! be switched for the test to pass.
//!
//! This needs the reference solution, so it works only in the course's own tree.

mod swap;

use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use course::manifest::Part;
use labs::grade::build::Build;
use labs::grade::run::Runner;
use labs::grade::{self, Options, Selection, Status};
use labs::report::text::say;

use crate::results::report::Report;
use crate::submission::grader::Grader;
use swap::Swap;

/// The maximum number of attempts to build a submission for `grader why`. That command locates a bug by
/// inserting functions of the reference solution into the student's code. Some of them may not compile there,
/// so each attempt omits those that failed in the previous one.
const BUILDS: usize = 8;

/// Locates the bug that makes `test` fail. Prints the student's functions that must be replaced with their
/// reference versions to make the test pass. The reference solution is read from the course at `root`. If
/// `test` is `None`, the first failed test in `report` is used.
///
/// Returns the exit status: 0 if such functions were found, and 1 if the test still fails after all functions
/// are replaced.
///
/// # Errors
/// The grader itself fails, or the test did not fail.
pub fn why(
    root: &Path,
    grader: &Grader,
    submission: &Path,
    report: &Report,
    test: Option<&str>,
) -> Result<u8> {
    ensure!(
        root.join("labs/stamp.toml").is_file(),
        "this tree has no reference solution: run `grader why` in the course's own tree"
    );
    let failed = report.tests.iter().filter(|test| test.failure.is_some() || test.died.is_some());
    let is_requested = |name: &str| {
        test.is_none_or(|requested| name == requested || name.ends_with(&format!("::{requested}")))
    };
    let test = failed
        .into_iter()
        .find(|test| is_requested(&test.name))
        .context("the result file contains no matching failed test: check the test's name")?;
    let course = &grader.course;
    let part = course.part(test.part())?;
    ensure!(
        !part.is_optional(),
        "students design part {} themselves, so their functions cannot be replaced with those of the \
         reference solution: read the test's report instead",
        part.id
    );
    let (swap, worker) = build_switchable(root, grader, submission, part)?;
    let options = Options {
        base_seed: report.base,
        starter: grader.options().starter.clone(),
        jobs: grader.options().jobs,
        ..Options::bare()
    };
    let mut passes = |replaced: &[usize]| -> Result<bool> {
        let mut program = grade::program(worker.clone()).by(&options.starter);
        program.env.push((swap::VARIABLE.into(), swap::encode_selection(replaced)));
        let runner = Runner::new(program, course, &options, &|_, _, _| {});
        let infos = runner.list(&part.id)?;
        let info = infos
            .iter()
            .find(|info| info.name == test.name)
            .context("the failed test no longer exists in the course: grade the submission again")?;
        Ok(runner.test(info)?.status == Status::Passed)
    };
    ensure!(
        !passes(&[])?,
        "{} passes now, although the result file says that it failed: check that the result belongs to this \
         submission",
        test.name
    );
    let replaceable = swap.replaceable_functions();
    if !passes(&replaceable)? {
        let (name, replaceable_count, total_count) =
            (&test.name, swap.replaceable_functions().len(), swap.functions.len());
        say(format!(
            "{name} still fails with the reference versions of {replaceable_count} of the {total_count} \
             functions that students write: check the student's other changes, such as types and helpers"
        ));
        return Ok(1);
    }
    let replaced = minimal_passing_subset(replaceable, &mut passes)?;
    say(format!("{} fails, but passes with the reference version of:", test.name));
    for function in replaced.iter().map(|n| &swap.functions[*n]) {
        let (part, _) = course.hole(function).context(
            "cannot tell which part of the course the faulty function belongs to: labs/parts does not list \
             it as a function that students write",
        )?;
        say(format!("  {function}   ({}, {})", part.id, course.handout_of(function)));
    }
    Ok(0)
}

/// Builds the tests of `part` against a modified copy of the submission. In that copy, each function that the
/// student wrote also contains the reference solution's code. An environment variable selects at run time
/// which of the two versions runs.
fn build_switchable(root: &Path, grader: &Grader, submission: &Path, part: &Part) -> Result<(Swap, PathBuf)> {
    let mut swap = Swap::new(root, &grader.lay_out(submission)?, &grader.course, part)?;
    for _ in 0..BUILDS {
        // Each attempt starts from the submission as it was handed in.
        let tree = &grader.lay_out(submission)?;
        swap.write(tree)?;
        match Selection::of_parts(tree, &part.suite, &[part], &Options::default().kinds)
            .build(tree, &grader.options().builder)?
        {
            Build::Done { worker, .. } => return Ok((swap, worker)),
            Build::Broken(errors) => {
                let locations = errors.errors.iter().map(|error| error.at.as_str());
                ensure!(
                    swap.drop_uncompilable(locations),
                    "the submission does not compile: its result file lists the errors"
                );
            }
        }
    }
    bail!(
        "cannot find the faulty function: the grader replaces the student's functions with the reference \
         solution to find it, but the result does not compile. The student has changed too much of the \
         surrounding code"
    )
}

/// Returns a minimal subset of `candidates` for which `passes` is true: removing any element makes it false.
/// Assumes that `candidates` passes, and that every superset of a passing set passes.
fn minimal_passing_subset(
    mut candidates: Vec<usize>,
    passes: &mut dyn FnMut(&[usize]) -> Result<bool>,
) -> Result<Vec<usize>> {
    let mut needed = Vec::new();
    // Invariant: the union of `needed` and `candidates` passes.
    while !candidates.is_empty() && !passes(&needed)? {
        let (mut failing_len, mut passing_len) = (0, candidates.len());
        while passing_len - failing_len > 1 {
            let middle = usize::midpoint(failing_len, passing_len);
            let subset = [&needed, &candidates[..middle]].concat();
            *(if passes(&subset)? { &mut passing_len } else { &mut failing_len }) = middle;
        }
        needed.extend(candidates.get(failing_len));
        candidates.truncate(failing_len);
    }
    needed.sort_unstable();
    Ok(needed)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn minimal_passing_subset_keeps_exactly_the_needed_items() {
        for needed in [vec![0], vec![41], vec![3, 77], vec![0, 40, 99]] {
            let mut runs = 0;
            let mut passes = |subset: &[usize]| {
                runs += 1;
                Ok(needed.iter().all(|n| subset.contains(n)))
            };
            assert_eq!(minimal_passing_subset((0..100).collect(), &mut passes).unwrap(), needed);
            assert!(runs < 10 * needed.len(), "{runs} runs for {needed:?}");
        }
    }
}
