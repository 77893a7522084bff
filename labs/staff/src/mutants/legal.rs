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
pub const FOLDER: &str = "labs/mutants";

/// The contents of `labs/mutants/<part>.toml`: the mutants and the code that one part's tests are not
/// expected to catch or reach.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct List {
    /// Mutants that must pass all tests, because they behave like the reference solution or are another
    /// correct implementation.
    #[serde(default, rename = "mutant")]
    pub mutants: Vec<Legal>,
    /// Lines whose mutants must be caught by the tests of a later part instead of this one.
    #[serde(default)]
    pub later: Vec<Later>,
    /// Code that no graded test reaches.
    #[serde(default)]
    pub unreached: Vec<Unreached>,
}

/// One or more mutants that are also correct implementations.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Legal {
    /// The path of the mutated function, such as `raft::log::RaftLog::term`.
    pub path: String,
    /// The original code that the mutants replace. It must occur exactly once in the function's body.
    pub find: String,
    /// The code that replaces `find`, with one element for each mutant.
    pub replace: Vec<String>,
    /// The reason why the mutants behave like the reference solution, or are correct although they behave
    /// differently.
    pub why: String,
}

/// Lines in a function that students write in one part, but that only a later part tests.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Later {
    /// The path of the function.
    pub path: String,
    #[serde(default)]
    find: String,
    /// The id of the later course part whose tests must catch the mutants that this entry describes.
    pub part: String,
}

/// Code that no graded test of its part reaches.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Unreached {
    /// The path of the function.
    pub path: String,
    /// The beginning of the first source line of the statement, match arm or closure that no test reaches.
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
    /// Returns whether the mutated body `changed` differs from the reference's `body` only within the lines
    /// that this entry of `labs/mutants` names.
    ///
    /// # Errors
    /// Fails if the entry is stale, because the code has changed.
    pub fn covers(&self, body: &str, changed: &str) -> Result<bool> {
        if self.find.is_empty() {
            return Ok(true);
        }
        let around = bare(&replace(body, &self.find, "\0")?);
        let (before, after) = around.split_once('\0').context(
            "internal error: the placeholder that replaced the `find` text is missing from the function \
             body (a NUL character was inserted there to locate that text)",
        )?;
        let rest = bare(changed);
        Ok(rest.strip_prefix(before).is_some_and(|rest| rest.ends_with(after)))
    }
}

/// Returns `text` without whitespace.
pub fn bare(text: &str) -> String {
    text.split_whitespace().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_part_answers_for_its_lines_and_no_others() {
        let later = |find: &str| Later { path: String::new(), find: find.into(), part: String::new() };
        let body = "{ a(); if b && c() { d(); } }";
        let of_c = later("&& c()");
        for (changed, is_covered) in [
            ("{ a(); if b { d(); } }", true),
            ("{ a(); if b || c() { d(); } }", true),
            ("{ a(); if c() { d(); } }", false),
            ("{ if b && c() { d(); } }", false),
            ("{ a(); if b && c() { } }", false),
        ] {
            assert_eq!(of_c.covers(body, changed).unwrap(), is_covered, "{changed}");
            assert!(later("").covers(body, changed).unwrap());
        }
        assert!(later("e()").covers(body, body).is_err());
    }
}
