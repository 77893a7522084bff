//! Skips tests that lack a program or a privilege.

use std::fmt::Display;
use std::io::Write;

/// Returns whether the environment variable `CI` is set, which forbids skipping tests.
pub fn is_ci() -> bool {
    std::env::var_os("CI").is_some()
}

/// Reports that the current test is skipped. The caller then returns.
///
/// # Panics
/// If [`is_ci`].
#[track_caller]
pub fn skip(why: impl Display) {
    assert!(!is_ci(), "this test must not be skipped while CI is set: {why}");
    // The test runner would capture `eprintln!`.
    let _ = writeln!(std::io::stderr(), "SKIPPED: {why}");
}
