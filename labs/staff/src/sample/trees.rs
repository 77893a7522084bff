//! The short checks of student trees. Each function returns the number of problems that it has printed.

use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, Result};
use labs::grade::build::Effort;
use labs::grade::{self, Options, TestKind};
use labs::manifest::{Course, Part};
use labs::stamp::{Level, Open, Stamper};

use super::TreeKind;
use crate::levels;
use crate::selftest::{Examined, build_suites, examine_with, say};
use crate::switchable::SwitchableBuild;

impl TreeKind {
    fn stamper(self, root: &Path) -> Result<Stamper> {
        let stamper = self.level.stamper(root)?.in_one_place("stamped");
        Ok(if self.sealed { stamper.sealed() } else { stamper })
    }
}

/// Returns the options for a short grading. It leaves out the searches, which cannot be shortened.
pub(super) fn options_with_seeds(seeds: u64) -> Options {
    Options { seeds: Some(seeds), kinds: vec![TestKind::Unit, TestKind::Simulation], ..Options::bare() }
}

fn tree_folder(root: &Path) -> PathBuf {
    root.join("target/stamped/tree")
}

/// Type-checks each suite with the features of each part, and with only its simulations.
pub(super) fn check_features(root: &Path) -> Result<usize> {
    let (course, mut problems) = (Course::load(root)?, 0);
    for suite in course.suites() {
        let manifest = labs::read_text(root.join(labs::manifest::suite_manifest(suite)))?;
        let parts = course.parts.iter().map(|part| format!("part-{}", part.id));
        for feature in
            parts.chain(["simulations".into()]).filter(|name| manifest.contains(&format!("\n{name} = [")))
        {
            let arguments =
                ["-p", &format!("{suite}-tests"), "--no-default-features", "--features", &feature];
            problems += type_check(root, root, &arguments, &format!("{suite}-tests, {feature}"))?;
        }
    }
    Ok(problems)
}

/// Type-checks the tree that starts at each part, and the tree in which all parts are solved. The first one
/// is also checked with its servers.
pub(super) fn check_all(root: &Path, kind: TreeKind) -> Result<usize> {
    let (stamper, out, mut problems) = (kind.stamper(root)?, tree_folder(root), 0);
    let ids: Vec<String> = stamper.course().parts.iter().map(|part| part.id.clone()).collect();
    for solved in 0..=ids.len() {
        let name = ids.get(solved).map_or("all solved".into(), |id| format!("from {id}"));
        stamper.stamp(&Open::AllBut(ids[..solved].to_vec()), &out, true)?;
        problems += type_check(root, &out, &["--workspace"], &name)?;
        if solved == 0 {
            let programs = ["--workspace", "--manifest-path", "labs/programs/Cargo.toml"];
            problems += type_check(root, &out, &programs, &format!("{name}, servers"))?;
        }
    }
    Ok(problems)
}

/// Runs `cargo check` in `tree`, with the target folder of `root`. Any output, such as a warning, is a
/// problem.
fn type_check(root: &Path, tree: &Path, arguments: &[&str], name: &str) -> Result<usize> {
    let target = grade::build::target_folder(root);
    let mut cargo = Command::new("cargo");
    cargo
        .args(["check", "--quiet", "--locked", "--profile=quick", "--target-dir"])
        .arg(target)
        .args(arguments);
    let output =
        cargo.env_remove("CARGO_INCREMENTAL").current_dir(tree).output().context("cannot run cargo")?;
    let is_clean = output.status.success() && output.stderr.is_empty();
    say(if is_clean { '✔' } else { '✘' }, name, &String::from_utf8_lossy(&output.stderr));
    Ok(usize::from(!is_clean))
}

/// Grades the switchable build with the holes open from each part on.
pub(super) fn grade_checkpoints(root: &Path) -> Result<usize> {
    let (stamper, out, mut problems) = (Stamper::new(root)?.in_one_place("stamped"), tree_folder(root), 0);
    let switchable = SwitchableBuild::open(root, &stamper)?;
    for first in &stamper.course().parts {
        // The tree is not built. It shows which functions are untouched, as a student's would.
        stamper.stamp(&Open::From(first.id.clone()), &out, true)?;
        let tree =
            Examined { root, stamper: &stamper, out: &out, name: &format!("from {}", first.id), seeds: None };
        let program = |part: &Part| switchable.unimplemented_from(first, part);
        problems +=
            examine_with(&tree, program, &[], options_with_seeds(1), |part| Some(part.order < first.order))?;
    }
    Ok(problems)
}

/// Builds and grades the tree that starts at the part `from`, or the tree with the whole reference solution.
pub(super) fn build_and_grade(root: &Path, from: Option<&str>, kind: TreeKind) -> Result<usize> {
    let (stamper, out) = (kind.stamper(root)?, tree_folder(root));
    let first = from.map(|id| stamper.course().part(id)).transpose()?;
    let is_solved = |part: &Part| first.is_none_or(|first| part.order < first.order);
    if first.is_none() && kind.level == Level::Open {
        stamper.stamp(&Open::AllBut(Vec::new()), &out, true)?;
        levels::restore_reference_files(root, &Stamper::new(root)?, &out)?;
    } else {
        let solved = stamper.course().parts.iter().filter(|part| is_solved(part));
        stamper.stamp(&Open::AllBut(solved.map(|part| part.id.clone()).collect()), &out, true)?;
    }
    let name = from.unwrap_or("all solved");
    grade_unoptimised(root, &stamper, name, |part| Some(is_solved(part)))
}

/// Builds and grades the alternative solution `name` of `labs/cores`.
pub(super) fn grade_core(root: &Path, name: &str) -> Result<usize> {
    let (stamper, tested) = levels::write_core_tree(root, name, &tree_folder(root))?;
    grade_unoptimised(root, &stamper, name, |part| tested.contains(&part.id).then_some(true))
}

/// Builds the tree that `stamper` has written, and grades it with one seed. `is_solved` returns `None` for the
/// parts that are skipped.
fn grade_unoptimised(
    root: &Path,
    stamper: &Stamper,
    name: &str,
    is_solved: impl Fn(&Part) -> Option<bool>,
) -> Result<usize> {
    let out = &tree_folder(root);
    let (workers, warnings) = build_suites(root, stamper, out, Effort::Quick)?;
    let program = |part: &Part| grade::program(workers[&part.suite].clone());
    let tree = Examined { root, stamper, out, name, seeds: None };
    examine_with(&tree, program, &warnings, options_with_seeds(1), is_solved)
}
