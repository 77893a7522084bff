//! Reads `labs/mutants/<part>.toml`, the exceptions to mutation testing. Its main entries are mutants whose
//! change leaves the code correct. Each comes with a reason, and must pass all tests.
//!
//! ```toml
//! [[mutant]]
//! path = "raft::progress::Progress::maybe_update"
//! find = "index <= self.matched"                  # occurs once in the body, ignoring whitespace
//! replace = ["index < self.matched"]              # one or more mutants with the same reason
//! why = "an index that is already matched is set to the same value"
//!
//! [[later]]                                       # lines whose mutants a later part must kill
//! path = "raft::raft::Raft::become_leader"
//! find = "pending_conf_index: last,"              # leave this out for the whole function
//! part = "3a"
//!
//! [[unreached]]                                   # code that no graded test of the part reaches
//! path = "raft::follower::Raft::follow"
//! find = "log::error!("
//! why = "a term cannot have two leaders"
//! ```

use std::path::Path;

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::switchable::replace;

/// The folder with one TOML file per part, which lists the mutants that the part's tests are not expected to
/// catch.
pub(crate) const FOLDER: &str = "labs/mutants";

/// The contents of `labs/mutants/<part>.toml`: the mutants and the code that one part's tests are not
/// expected to catch or reach.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct List {
    /// Mutants that must pass all tests, because they behave like the reference solution or are another
    /// correct implementation.
    #[serde(default, rename = "mutant")]
    pub mutants: Vec<Legal>,
    /// The source lines that students write in this course part, but that only a later part tests. That later
    /// part's tests must catch any mutation of these lines.
    #[serde(default)]
    pub later: Vec<Later>,
    /// Code that no graded test reaches.
    #[serde(default)]
    pub unreached: Vec<Unreached>,
}

/// An exception to mutation testing: small generated changes to a function (mutants) that happen to leave it
/// correct. The tests must pass with these changes instead of catching them.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Legal {
    /// The path of the mutated function, such as `raft::log::RaftLog::term`.
    pub path: String,
    /// The original code that the mutants replace. It must occur exactly once in the function's body.
    pub find: String,
    /// The code that replaces `find`, with one element for each mutant.
    pub replace: Vec<String>,
    /// The reason why the code changes in `replace` are not bugs. Either they do not affect behaviour, or the
    /// new behaviour is also correct.
    pub why: String,
}

/// Source lines whose testing is deferred. Students write them in one course part, but only the tests of a
/// later part check them.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Later {
    /// The path of the function.
    pub path: String,
    #[serde(default)]
    pub(super) find: String,
    /// The id of the course part whose tests must catch mutations of these lines. It comes after the part in
    /// which students write the lines.
    pub part: String,
}

/// A known gap in test coverage: code that students write in a course part, but that none of that part's
/// graded tests runs.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Unreached {
    /// The Rust path of the function that contains the untested code, such as `raft::log::RaftLog::term`.
    pub path: String,
    /// The text that locates the untested statement, match arm or closure in its function. It must be the
    /// beginning of that code's first line.
    pub find: String,
    /// The reason why the code exists although no test reaches it.
    pub why: String,
}

impl List {
    /// Reads `labs/mutants/<part>.toml`, the exemptions from mutation testing for `part`. Returns an empty
    /// list if there is no such file.
    pub fn read(root: &Path, part: &str) -> Result<List> {
        let file = root.join(FOLDER).join(format!("{part}.toml"));
        match std::fs::read_to_string(&file) {
            Ok(text) => toml::from_str(&text).with_context(|| format!("in {}", file.display())),
            Err(_) => Ok(List::default()),
        }
    }
}

impl Later {
    /// Returns whether a mutation changes only the lines that `self.find` quotes. `body` is the original
    /// function body, and `changed` is the mutated body.
    ///
    /// # Errors
    /// Fails if `self.find` no longer matches `body`, because the code has changed.
    pub(crate) fn covers(&self, body: &str, changed: &str) -> Result<bool> {
        if self.find.is_empty() {
            return Ok(true);
        }
        let marked_body = bare(&replace(body, &self.find, "\0")?);
        let (before, after) = marked_body.split_once('\0').context(
            "internal error in lab-staff: cannot locate the lines that a [[later]] entry in labs/mutants \
             quotes from a function",
        )?;
        let rest = bare(changed);
        Ok(rest.strip_prefix(before).is_some_and(|rest| rest.ends_with(after)))
    }
}

/// Returns `text` without whitespace.
pub(crate) fn bare(text: &str) -> String {
    text.split_whitespace().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_deferral_to_a_later_part_covers_only_mutations_of_its_quoted_lines() {
        let later = |find: &str| Later { path: String::new(), find: find.into(), part: String::new() };
        let body = "{ a(); if b && c() { d(); } }";
        let deferral = later("&& c()");
        for (changed, is_covered) in [
            ("{ a(); if b { d(); } }", true),
            ("{ a(); if b || c() { d(); } }", true),
            ("{ a(); if c() { d(); } }", false),
            ("{ if b && c() { d(); } }", false),
            ("{ a(); if b && c() { } }", false),
        ] {
            assert_eq!(deferral.covers(body, changed).unwrap(), is_covered, "{changed}");
            assert!(later("").covers(body, changed).unwrap());
        }
        assert!(later("e()").covers(body, body).is_err());
    }
}
