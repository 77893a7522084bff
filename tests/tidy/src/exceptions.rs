//! Deliberate exceptions: from which test, which file, and why.

/// Name of the test's subject, file, reason.
pub const ALL: &[(&str, &str, &str)] =
    &[("cycles", "raft/tests/golden.rs", "`env/safety.rs` takes only the `Result` alias from its parent")];

/// Whether `path` is excepted from the test of `what`.
pub fn is_excepted(what: &str, path: &str) -> bool {
    ALL.iter().any(|(from, file, _)| *from == what && *file == path)
}
