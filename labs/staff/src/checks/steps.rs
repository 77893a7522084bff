//! The steps of `make test` and `make ci`. No step uses the current date or a random seed, so the same commit is
//! checked in the same way on any day.

use super::runner::Step;

/// The folder of the programs that the step `build` of `make ci` writes. `labs/run` would build them again, because
/// a single package has fewer features enabled.
pub(super) const DEBUG_DIR: &str = "\"$(sh labs/cargo-dirs target)\"/debug";
/// The folder of the unoptimised programs.
const QUICK_DIR: &str = "\"$(sh labs/cargo-dirs target)\"/quick";

/// Cargo's options for the tests of the core packages. Optimising these tests would take longer than running them.
pub(super) const CORE_PACKAGES: &str =
    "--profile quick -p tinykv-raft -p tinykv-kv -p tinykv-scheduler -p tinykv-percolator";
/// Cargo's options that exclude the core packages, except the scheduler.
pub(super) const OTHER_PACKAGES: &str =
    "--workspace --exclude tinykv-raft --exclude tinykv-kv --exclude tinykv-percolator";
/// Cargo's options that select the packages whose tests `make ci` runs.
pub(super) const TESTED_PACKAGES: &str = "--workspace --exclude tinykv-raft --exclude tinykv-kv --exclude tinykv-percolator --exclude tinykv-scheduler";

/// Returns the first step of `make test`, which the others need.
pub fn builds() -> Vec<Step> {
    vec![Step::new("build", format!("sh labs/cargo test --no-run {CORE_PACKAGES} --lib --test integration"))]
}

/// Returns the step of `make test` that runs the tests of the core packages.
pub(crate) fn workspace_tests() -> Vec<Step> {
    let command =
        format!("cargo test --no-fail-fast {CORE_PACKAGES} --lib --test integration -- --skip sick_stores::");
    vec![Step::new("tests", command)]
}

/// Returns the steps of `make test` that run concurrently with the workspace's tests.
pub(crate) fn course_checks() -> Vec<Step> {
    vec![at_low_priority("pages", &format!("{QUICK_DIR}/lab-staff pages --check"))]
}

/// Returns the first step of `make ci`, which the others need.
pub(super) fn ci_builds() -> Vec<Step> {
    vec![Step::new(
        "build",
        format!("sh labs/cargo build --profile test {TESTED_PACKAGES} --bins --tests --examples"),
    )]
}

/// Returns the steps of `make ci` that run the optimised tests.
pub(super) fn ci_workspace_checks() -> Vec<Step> {
    vec![
        Step::new("format", "cargo fmt --all --check"),
        Step::new(
            "slow-tests",
            format!("cargo test --no-fail-fast {TESTED_PACKAGES} -- --skip faults:: --skip io_errors::"),
        ),
        Step::new("instructor", "sh labs/staff/main-paths instructor"),
    ]
}

/// Returns the other steps of `make ci`.
pub(super) fn ci_course_checks() -> Vec<Step> {
    // Unlike `-D warnings`, this also denies cargo's own warnings, such as that of an unused dependency.
    let clippy =
        "env CARGO_BUILD_WARNINGS=deny sh labs/cargo clippy --profile test --workspace --all-targets";
    vec![
        at_low_priority("doc-tests", &format!("cargo test {CORE_PACKAGES} --doc")),
        at_low_priority("book", &format!("{DEBUG_DIR}/book")),
        at_low_priority("guide", &format!("{DEBUG_DIR}/examples/guide --dry-run")),
        at_low_priority("manifests", &format!("{DEBUG_DIR}/lab-staff check")),
        at_low_priority("clippy", clippy),
        Step::new("student", "sh labs/staff/main-paths student"),
    ]
}

/// Returns a step that yields the CPU to the concurrent tests. A step that grades must not be one, because a graded
/// test has a limit on its elapsed time.
fn at_low_priority(name: &str, command: &str) -> Step {
    Step::new(name, format!("nice {command}"))
}
