//! Deliberate exceptions: from which test, which file, and why.

/// Name of the test's subject, file, reason.
pub const ALL: &[(&str, &str, &str)] = &[
    (
        "cycles",
        "scheduler/src/loads.rs",
        "`RegionInfo` is defined in a file with holes, so it cannot move below `Loads`",
    ),
    ("cycles", "raft/tests/env/safety.rs", "it takes only the `Result` alias from its parent"),
];

/// Whether `path` is excepted from the test of `what`.
pub fn is_excepted(what: &str, path: &str) -> bool {
    ALL.iter().any(|(from, file, _)| *from == what && *file == path)
}
