//! Skips tests that lack a program or a privilege.

use std::fmt::Display;
use std::io::Write;

/// Returns whether the environment variable `CI` is set, which forbids skipping tests.
pub fn is_ci() -> bool {
    std::env::var_os("CI").is_some()
}

/// Prints that the current test is skipped, and `reason`. The test must then return by itself.
///
/// # Panics
/// If the environment variable `CI` is set ([`is_ci`]), because CI must run every test.
#[track_caller]
pub fn skip(reason: impl Display) {
    assert!(!is_ci(), "this test must not be skipped while CI is set: {reason}");
    // The test runner would capture `eprintln!`. A single write keeps other output out of the line.
    let _ = std::io::stderr().write_all(format!("SKIPPED: {reason}\n").as_bytes());
}
