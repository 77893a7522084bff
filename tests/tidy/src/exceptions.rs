//! The files that are deliberately exempt from a check, with the reason for each.

/// The exemptions, each with the name of the check, the file and the reason.
pub const ALL: &[(&str, &str, &str)] = &[
    (
        "cycles",
        "scheduler/src/loads.rs",
        "`RegionInfo` is defined in a file with holes, so it cannot move below `Loads`",
    ),
    ("cycles", "raft/tests/env/safety.rs", "it takes only the `Result` alias from its parent"),
];

/// Returns whether `path` is exempt from the check named `what`.
pub fn is_excepted(what: &str, path: &str) -> bool {
    ALL.iter().any(|(from, file, _)| *from == what && *file == path)
}
