//! Runs the tests that a student has written, with a second cargo that compiles only the crates that have some.

use std::path::Path;

use crate::part::{command, root};
use crate::parts::CRATES;

/// Passes this program's arguments to the student's tests, and returns whether they have passed.
pub fn run() -> bool {
    let has_tests =
        |folder: &str| ["src", "tests"].iter().any(|name| has_test(&root().join(folder).join(name)));
    let packages = Vec::from_iter(CRATES.iter().filter(|(_, folder)| has_tests(folder)));
    if packages.is_empty() {
        return true;
    }
    let mut cargo = command(env!("CARGO"));
    cargo.args(["test", "--profile=quick", "--tests", "--no-fail-fast", "--features=graded-tests/all-parts"]);
    cargo.args(packages.iter().flat_map(|(package, _)| ["-p", package]));
    cargo.arg("--").args(std::env::args_os().skip(1)).status().expect("cargo can be started").success()
}

/// Returns whether a Rust file at or below `path` has an attribute such as `#[test]`, `#[rstest]` or `#[test_case]`.
fn has_test(path: &Path) -> bool {
    if let Ok(entries) = std::fs::read_dir(path) {
        return entries.flatten().any(|entry| has_test(&entry.path()));
    }
    let has_attribute = |text: String| ["test]", "#[test"].iter().any(|part| text.contains(part));
    path.extension().is_some_and(|extension| extension == "rs")
        && std::fs::read_to_string(path).is_ok_and(has_attribute)
}
