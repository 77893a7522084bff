//! Lists the files that are deliberately exempt from one of the repository's `tidy` checks, such as the check
//! for import cycles. Each exemption gives its reason.

/// The files that one of the repository's `tidy` checks must not complain about. Each tuple holds the name of
/// the check, the path of the file, and the reason.
pub const ALL: &[(&str, &str, &str)] = &[
    ("cycles", "raft/tests/integration/env/safety.rs", "it takes only the `Result` alias from its parent"),
    ("leftovers", "labs/grader/tests/grading/debugging.rs", "it tests how students' debug output is shown"),
    ("leftovers", "labs/grader/tests/grading/ordinary.toml", "it tests that debug output costs no points"),
    ("paths", "kv/src/engine/tests/mod.rs", "it checks that the memory file system is writable and large"),
];

/// Returns whether `path` is exempt from the check named `check`.
pub fn is_excepted(check: &str, path: &str) -> bool {
    ALL.iter().any(|(excepted_check, file, _)| *excepted_check == check && *file == path)
}
