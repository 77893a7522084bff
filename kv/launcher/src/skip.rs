//! Skips tests that lack a program or a privilege.

use std::fmt::Display;
use std::io::Write;

/// Returns whether `TINYKV_NO_SKIPS` is set. The checks get this environment variable in place of `CI`, which would
/// change how cargo builds.
pub fn is_ci() -> bool {
    std::env::var_os("TINYKV_NO_SKIPS").is_some()
}

/// Prints that the current test is skipped, and `reason`. The test must then return by itself.
///
/// # Panics
/// In CI ([`is_ci`]), which must run every test.
#[track_caller]
pub fn skip(reason: impl Display) {
    assert!(!is_ci(), "this test must not be skipped in CI: {reason}");
    // The test runner would capture `eprintln!`. A single write keeps other output out of the line.
    let _ = std::io::stderr().write_all(format!("SKIPPED: {reason}\n").as_bytes());
}
