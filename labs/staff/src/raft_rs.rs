//! Grades TiKV's crate `raft` (raft-rs) through the adapter in `tests/raft-rs`, and compares the tests that it
//! loses with the list of their reasons.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use course::manifest::Course;
use course::tree::{self, Content, Files};
use labs::grade::build::{self, Build};
use labs::grade::{self, Options, Silent, Status, run_part};
use labs::report::explain;
use serde::Deserialize;

use crate::grading::say;
use crate::scope::Scope;

const LOSSES: &str = "tests/raft-rs/losses.toml";
/// The label of the copy of the course in which the adapter replaces our core.
const LABEL: &str = "raft-rs";
/// The number of seeds for each simulation of the store.
const STORE_SEEDS: u64 = 2;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Losses {
    loss: Vec<Loss>,
}

/// The tests that raft-rs loses for one reason.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Loss {
    cause: Cause,
    reason: String,
    tests: Vec<String>,
}

/// The only causes for which raft-rs may lose points.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
enum Cause {
    Bug,
    MissingExtension,
}

/// Returns the number of tests whose result differs from the list.
pub(crate) fn check(root: &Path, scope: &Scope) -> Result<usize> {
    let course = Course::load(root)?;
    let parts = scope.parts(&course)?;
    let losses: Losses =
        toml::from_str(&course::read_text(root.join(LOSSES))?).with_context(|| format!("in {LOSSES}"))?;
    let listed: BTreeMap<&str, &Loss> = losses
        .loss
        .iter()
        .flat_map(|loss| loss.tests.iter().map(move |test| (test.as_str(), loss)))
        .collect();
    for test in listed.keys() {
        course.part(part_of(test)).with_context(|| format!("{LOSSES} lists the test {test}"))?;
    }
    let copy = write_copy(root, &course)?;
    let (mut workers, mut problems) = (BTreeMap::new(), 0);
    for part in parts {
        if !workers.contains_key(&part.suite) {
            workers.insert(&part.suite, build_suite(root, &copy, &part.suite)?);
        }
        let options = Options {
            seeds: scope.seeds.or((part.suite != "raft").then_some(STORE_SEEDS)),
            ..Options::bare()
        };
        let program = grade::program(workers[&part.suite].clone());
        let (_, results) = run_part(part, program, &course, &options, &Silent)?;
        let mut unmatched =
            BTreeSet::from_iter(listed.keys().copied().filter(|test| part_of(test) == part.id));
        for result in results.iter().filter(|result| result.status != Status::Passed) {
            let name = result.info.name.as_str();
            if unmatched.remove(name) {
                say('·', name, &format!("{:?}: {}", listed[name].cause, listed[name].reason));
            } else {
                problems += 1;
                say('✘', name, &format!("is lost: correct the test, or add the reason to {LOSSES}"));
                anstream::println!("{}", explain::failure(result, &options));
            }
        }
        for name in &unmatched {
            say('✘', name, &format!("passes or does not exist: remove it from {LOSSES}"));
        }
        problems += unmatched.len();
        let points: u32 = results.iter().map(|result| result.points).sum();
        let with_advice = results.iter().filter(|result| !result.advice.is_empty()).count();
        println!(
            "raft-rs, part {}: {points}/{} points; tests with advice: {with_advice}",
            part.id, part.points
        );
    }
    Ok(problems)
}

fn part_of(test: &str) -> &str {
    test.split("::").next().unwrap_or_default()
}

fn build_suite(root: &Path, copy: &Path, suite: &str) -> Result<PathBuf> {
    match build::build_copy(root, copy, suite, LABEL, build::Effort::Usual)? {
        Build::Done { worker, .. } => Ok(worker),
        Build::Broken(errors) => {
            let errors = Vec::from_iter(errors.errors.iter().map(|error| error.rendered.as_str()));
            bail!("the tests do not compile with raft-rs: update tests/raft-rs/src.\n{}", errors.join("\n"))
        }
    }
}

/// Writes a copy of the course in which the dependency `raft` is the adapter, and returns its folder.
fn write_copy(root: &Path, course: &Course) -> Result<PathBuf> {
    let mut files = tree::of_course(root, &[])?;
    tree::relabel(&mut files, LABEL)?;
    edit(&mut files, Path::new("Cargo.toml"), use_adapter)?;
    let adapter_lock = course::read_text(root.join("tests/raft-rs/Cargo.lock"))?;
    edit(&mut files, Path::new("Cargo.lock"), |lock| Ok(merge_locks(lock, &adapter_lock)))?;
    for suite in course.suites() {
        edit(&mut files, &build::suite_manifest(suite), |text| build::rename_worker(text, suite, LABEL))?;
    }
    let copy = root.join("target").join(LABEL);
    tree::write(&files, &copy, true)?;
    Ok(copy)
}

fn edit(files: &mut Files, name: &Path, change: impl FnOnce(&str) -> Result<String>) -> Result<()> {
    let content = files.get_mut(name).with_context(|| format!("the course has no {}", name.display()))?;
    *content = Content::new(change(std::str::from_utf8(&content.bytes)?)?);
    Ok(())
}

/// Makes the adapter the dependency `raft` in the workspace's `manifest`, and optimises it like other graded code.
fn use_adapter(manifest: &str) -> Result<String> {
    let raft_dependency = "raft = { path = \"raft\", package = \"tinykv-raft\"";
    ensure!(
        manifest.contains(raft_dependency),
        "Cargo.toml has no line that starts with `{raft_dependency}`"
    );
    let mut manifest =
        manifest.replace(raft_dependency, "raft = { path = \"tests/raft-rs\", package = \"raft-rs-adapter\"");
    for package in ["raft", "raft-proto", "raft-rs-adapter"] {
        manifest += &format!("\n[workspace.metadata.simulations.{package}]\nopt-level = 2\n");
    }
    Ok(manifest)
}

/// Returns the workspace's `lock` file with the further third-party packages of the adapter's, so that cargo keeps
/// the versions of both.
fn merge_locks(lock: &str, adapter_lock: &str) -> String {
    const HEADER: &str = "[[package]]\n";
    let mut merged = lock.to_owned();
    for package in adapter_lock.split(HEADER).filter(|package| package.contains("\nsource = ")) {
        let name_and_version: String = package.split_inclusive('\n').take(2).collect();
        if !lock.contains(&format!("{HEADER}{name_and_version}")) {
            merged += &format!("\n{HEADER}{package}");
        }
    }
    merged
}
