//! Defines the commands (steps) that `make test`, `make ci` and `make test-full` run. No step uses the
//! current date, so the same commit is checked in the same way on any day.

use std::path::Path;

use anyhow::Result;
use labs::manifest::Course;

use super::runner::Step;
use crate::{levels, matrix};

/// The shell command that builds and runs `lab-staff`, the command-line tool for the course's maintainers.
const STAFF: &str = "sh labs/run --profile=quick staff lab-staff";

/// The folder of the programs that the step `build` of `make ci` writes. `labs/run` would build them again, because
/// a single package has fewer features enabled.
const DEBUG_DIR: &str = "\"$(sh labs/cargo-dirs target)\"/debug";
/// The folder of the unoptimised programs.
const QUICK_DIR: &str = "\"$(sh labs/cargo-dirs target)\"/quick";

/// Cargo's options for the tests of the core packages. Optimising these tests would take longer than running them.
/// With `harness` and `testkit`, the libraries have the same features as in the suites, and are built only once.
const CORE_PACKAGES: &str = "--profile quick -p tinykv-raft -p tinykv-kv -p tinykv-scheduler -p tinykv-percolator \
                    -p harness --features tinykv-kv/testkit";
/// Cargo's options that exclude the core packages, except the scheduler.
const OTHER_PACKAGES: &str =
    "--workspace --exclude tinykv-raft --exclude tinykv-kv --exclude tinykv-percolator";

/// Returns the first steps of `make test`. They run in order, and the first failure ends the run.
pub fn builds() -> Vec<Step> {
    // Cargo enables the features of dev-dependencies only if it also builds a test.
    let suites = "-p raft-tests -p cluster-tests -p client-tests --bins --test placement";
    vec![
        Step::new("build", format!("sh labs/cargo test --no-run {CORE_PACKAGES} --lib --test integration")),
        Step::new("build-suites", format!("sh labs/cargo build {CORE_PACKAGES} {suites}")),
    ]
}

/// Returns the step of `make test` that runs the tests of the core packages.
pub(crate) fn workspace_tests() -> Vec<Step> {
    let command =
        format!("cargo test --no-fail-fast {CORE_PACKAGES} --lib --test integration -- --skip sick_stores::");
    vec![Step::new("tests", command)]
}

/// Returns the steps of `make test` that run concurrently with the workspace's tests.
pub(crate) fn course_checks() -> Vec<Step> {
    vec![
        at_low_priority("pages", &format!("{QUICK_DIR}/lab-staff pages --check")),
        Step::new("course-sample", format!("{QUICK_DIR}/lab-staff sample few-seeds {QUICK_DIR}")),
    ]
}

/// Returns the first step of `make ci`, which the others need.
pub(super) fn ci_builds() -> Vec<Step> {
    let targets = "--exclude tinykv-scheduler --bins --tests --examples";
    vec![Step::new("build", format!("sh labs/cargo build --profile test {OTHER_PACKAGES} {targets}"))]
}

/// Returns the steps of `make ci` that run the optimised tests.
pub(super) fn ci_workspace_checks() -> Vec<Step> {
    vec![
        Step::new("format", "cargo fmt --all --check"),
        Step::new(
            "slow-tests",
            format!("cargo test --no-fail-fast {OTHER_PACKAGES} --exclude tinykv-scheduler"),
        ),
        Step::new("placement", format!("cargo test {OTHER_PACKAGES} --test placement")),
        Step::new("course", format!("{DEBUG_DIR}/lab-staff sample course {DEBUG_DIR}")),
    ]
}

/// Returns the other steps of `make ci`.
pub(super) fn ci_course_checks() -> Vec<Step> {
    // This reuses the build of `make test`, which is incremental. `student-tree` replaces that build, so it is last.
    let test_core = format!("env -u CARGO_INCREMENTAL cargo test {CORE_PACKAGES}");
    let clippy = "sh labs/cargo clippy --profile test --workspace --all-targets -- -D warnings";
    // With an example, the libraries have the same features as for clippy, and are checked only once. `--bins` would
    // also select the programs that have `doc = false`.
    let doc = "env RUSTDOCFLAGS='-D warnings' sh labs/cargo doc --profile test --workspace --no-deps --lib \
               --example hostile --bin 'tiny*' --bin book --bin limits";
    vec![
        at_low_priority("sick-stores", &format!("{test_core} --test integration sick_stores::")),
        at_low_priority("doc-tests", &format!("{test_core} --doc")),
        at_low_priority("book", &format!("{DEBUG_DIR}/book --phone")),
        at_low_priority("guide", &format!("{DEBUG_DIR}/examples/guide --dry-run")),
        at_low_priority("manifests", &format!("{DEBUG_DIR}/lab-staff check")),
        at_low_priority("clippy", clippy),
        at_low_priority("doc", doc),
        at_low_priority("features", &format!("{DEBUG_DIR}/lab-staff sample features")),
        // This tree has solved, obfuscated and open parts in the Raft and the cluster suite.
        Step::new("student-tree", format!("{DEBUG_DIR}/lab-staff sample tree 3a --sealed")),
    ]
}

/// Returns a step that yields the CPU to the concurrent tests. A step that grades must not be one, because a graded
/// test has a limit on its elapsed time.
fn at_low_priority(name: &str, command: &str) -> Step {
    Step::new(name, format!("nice {command}"))
}

/// Returns a step that runs the ignored integration tests whose names contain `filter`.
fn ignored_tests(name: &str, filter: &str) -> Step {
    Step::new(name, format!("cargo test {OTHER_PACKAGES} --test integration {filter} -- --ignored"))
}

/// Returns the step that lints and grades the adapter for raft-rs, which is outside the workspace.
fn raft_rs() -> Step {
    let adapter = "--manifest-path tests/raft-rs/Cargo.toml";
    let lint = format!("cargo fmt --check {adapter} && cargo clippy --locked {adapter} -- -D warnings");
    Step::new("raft-rs", format!("{lint} && {STAFF} sample raft-rs"))
}

/// Returns the steps of `make test-full`, with the quicker kinds first. The slowest take samples.
pub(crate) fn full(root: &Path) -> Result<Vec<Step>> {
    let parts: Vec<String> = Course::load(root)?.parts.into_iter().map(|part| part.id).collect();
    // The variables in `sample` narrow the target.
    let make =
        |target: &str, sample: &str| Step::new(target, format!("make -s {target} {sample}").trim_end());
    let staff = |name: &str, arguments: &str| Step::new(name, format!("{STAFF} {arguments}"));
    let open = |name: &str| staff(&format!("open-{name}"), &format!("selftest open {name}"));
    let part_step =
        |check: &str, part: &str| staff(&format!("{check}-{part}"), &format!("sample {check} {part}"));

    // CI grades with the students' base seed. A secret one is as large as this.
    let mut steps = vec![make("course", "BASE=4000000000"), make("check-macos", "")];
    steps.extend(["holes", "judges", "bugs", "hunts"].map(|name| staff(name, &format!("selftest {name}"))));
    steps.extend([
        staff("feedback", "feedback"),
        ignored_tests("scenarios", "planted::"),
        ignored_tests("git-histories", "classes::"),
        Step::new("check-off", "cargo test --profile quick -p staff --test check_off -- --ignored"),
        staff("checkpoints", "sample checkpoints"),
        raft_rs(),
        staff("guided-trees", "sample trees"),
        staff("sealed-trees", "sample trees --sealed"),
        staff("open-trees", "sample trees --level open"),
        staff("sealed-solved", "sample tree --sealed"),
        staff("open-2b", "sample tree 2b --level open"),
        staff("open-reference", "sample tree --level open"),
    ]);
    steps.extend(levels::cores(root)?.iter().map(|name| open(name)));
    steps.extend([
        // The other tests of the grader have steps of their own.
        make(
            "grader-tests",
            "FLAGS='additions:: debugging:: git_class:: isolation:: publishing:: term:: update::'",
        ),
        make("submissions", ""),
        make("proof", ""),
        make("upgrades", ""),
        make("compat", ""),
        make("faults", ""),
        make("sweep", ""),
        Step::new("limits", "make -s limits SCALE=0.1"),
        make("why", "BLAMED=4"),
        make("class", "CLASS=8 ALONE=2 TURNS=0"),
        make("attacks", "ATTACKS=sample,endless-loop,macro-bomb LEVELS=best"),
        // Landlock 1 confines the compiler by another mechanism than the later versions do.
        Step::new("attacks-1", "make -s attacks ATTACKS=sample LEVELS=1"),
        make("install-check", "QUICK=1"),
    ]);
    // In shards, one wrong command does not repeat all of the manual.
    steps.extend((1..=5).map(|i| Step::new(format!("guide-{i}"), format!("make -s guide SHARD={i}/5"))));
    for part in &parts {
        // A part without simulations has no plans to shrink.
        if !matrix::caught_by_simulations(root, part)?.is_empty() {
            steps.push(part_step("shrinking", part));
        }
        steps.push(part_step("variants", part));
    }
    steps.push(staff("mutants", "mutants --seeds 1 --legal-shard 1/8"));
    Ok(steps)
}
