//! Defines the commands (steps) that `make test` and `make test-full` run. No step uses the current date, so
//! the same commit is checked in the same way on any day.

use std::path::Path;

use anyhow::Result;
use labs::manifest::Course;

use super::runner::Step;
use crate::levels;

/// The shell command that builds and runs `lab-staff`, the command-line tool for the course's maintainers.
const STAFF: &str = "sh labs/run staff lab-staff";

/// Returns the first steps of `make test`. They run in order, and the first failure ends the run.
pub fn builds() -> Vec<Step> {
    vec![
        Step::new("format", "cargo fmt --all --check"),
        Step::new("clippy", "sh labs/cargo clippy --workspace --all-targets -- -D warnings"),
        Step::new("doc", "RUSTDOCFLAGS='-D warnings' sh labs/cargo doc --workspace --no-deps"),
        Step::new("build", "sh labs/cargo build --profile test --workspace --bins --tests --examples"),
    ]
}

/// Returns the step of `make test` that runs the unit, integration and compatibility tests.
pub fn workspace_tests() -> Vec<Step> {
    vec![Step::new("tests", "cargo test -q --workspace --no-fail-fast")]
}

/// Returns the steps of `make test` that run concurrently with the workspace's tests. They run at a low CPU
/// priority, so that they do not make those tests miss their deadlines.
pub fn course_checks() -> Vec<Step> {
    // `labs/run` would build these programs again, because a single package has fewer features enabled.
    let step =
        |name, command| Step::new(name, format!("nice \"${{CARGO_TARGET_DIR:-target}}\"/debug/{command}"));
    vec![
        step("manifests", "lab-staff check"),
        step("book", "book --phone"),
        step("course", "lab grade course"),
        step("project5", "lab grade project5"),
        // This tree has solved, obfuscated and open parts in the Raft and the cluster suite.
        step("student-tree", "lab-staff selftest parts 3a --sealed --seeds 2"),
    ]
}

/// Returns the steps of `make test-full`, with the quicker kinds first.
pub fn full(root: &Path) -> Result<Vec<Step>> {
    let parts: Vec<String> = Course::load(root)?.parts.into_iter().map(|part| part.id).collect();
    let make = |target: &str| Step::new(target, format!("make -s {target}"));
    let selftest = |name: String, arguments: &str| Step::new(name, format!("{STAFF} selftest {arguments}"));
    let mut steps = Vec::from(["holes", "judges", "bugs"].map(|name| selftest(name.into(), name)));
    steps.extend(["proof", "api", "upgrades", "grader-tests", "install-check", "compat"].map(make));
    for part in &parts {
        steps.push(selftest(format!("variants-{part}"), &format!("variants --part {part}")));
        steps.push(selftest(format!("shrinking-{part}"), &format!("shrinking --part {part}")));
    }
    // The last shard is the tree in which every part is solved.
    let checkpoints = parts.len() + 1;
    // Consecutive trees of one kind differ in a single part, so cargo reuses most of the previous build.
    for (kind, flags) in [("guided", ""), ("sealed", " --sealed --seeds 4")] {
        for (index, name) in parts.iter().map(String::as_str).chain(["solved"]).enumerate() {
            let arguments = format!("parts --shard {index}/{checkpoints}{flags}");
            steps.push(selftest(format!("{kind}-{name}"), &arguments));
        }
    }
    for name in parts.iter().chain(&levels::cores(root)?).map(String::as_str).chain([levels::REFERENCE]) {
        steps.push(selftest(format!("open-{name}"), &format!("open {name}")));
    }
    steps.extend(["guide", "submissions", "why", "attacks", "class"].map(make));
    steps.push(Step::new("kill-matrix", format!("{STAFF} bugs")));
    steps.push(Step::new("mutants", format!("{STAFF} mutants")));
    Ok(steps)
}
