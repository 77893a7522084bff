//! Mutants that no test may fail: `labs/mutants/<part>.toml`, each with its reason.
//!
//! ```toml
//! [[mutant]]
//! path = "raft::progress::Progress::maybe_update"
//! find = "index <= self.matched"                  # as for planted bugs: stands in the body once, layout does not matter
//! replace = ["index < self.matched"]              # one or more, for one reason
//! why = "an index that is matched already is set again, to what it is"
//!
//! [[later]]                                       # lines that a hole has for a later part, which answers for their mutants
//! path = "raft::raft::Raft::become_leader"
//! find = "pending_conf_index: last,"              # without it, the whole function
//! part = "3a"
//!
//! [[unreached]]                                   # code that no graded run of the part enters
//! path = "raft::follower::Raft::follow"
//! find = "log::error!("
//! why = "two leaders of one term cannot be"
//! ```

use std::path::Path;

use anyhow::{Context, Result};
use serde::Deserialize;

use super::mutant::Mutant;
use crate::planted;
use crate::zoo::replace;
use labs::stamp::Stamper;

/// Where the lists are.
pub const FOLDER: &str = "labs/mutants";

/// One list.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct List {
    /// Mutants that are equivalent or legal.
    #[serde(default, rename = "mutant")]
    pub mutants: Vec<Legal>,
    /// Lines for other parts.
    #[serde(default)]
    pub later: Vec<Later>,
    /// Places that no run enters.
    #[serde(default)]
    pub unreached: Vec<Unreached>,
}

/// A mutant that is right, too.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Legal {
    /// The function.
    pub path: String,
    find: String,
    replace: Vec<String>,
    /// Why nobody can tell it from the reference, or may not.
    pub why: String,
}

/// Lines of a function that its own part passes over.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Later {
    /// The function.
    pub path: String,
    #[serde(default)]
    find: String,
    /// The part that is about them.
    pub part: String,
}

/// Code that no run of its part enters.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Unreached {
    /// The function.
    pub path: String,
    /// How the code begins.
    pub find: String,
    /// Why it is there.
    pub why: String,
}

impl List {
    /// The list of a part; empty if it has none.
    pub fn read(root: &Path, part: &str) -> Result<List> {
        let file = root.join(FOLDER).join(format!("{part}.toml"));
        match std::fs::read_to_string(&file) {
            Ok(text) => toml::from_str(&text).with_context(|| format!("in {}", file.display())),
            Err(_) => Ok(List::default()),
        }
    }
}

impl Legal {
    /// Those of `mutants` that are meant.
    ///
    /// # Errors
    /// The entry is stale: the code has changed, or nobody makes this mutant any more.
    pub fn find<'a>(&self, stamper: &Stamper, mutants: &'a [Mutant]) -> Result<Vec<&'a Mutant>> {
        let body = planted::body(stamper, &self.path)?;
        let find = |with: &String| {
            let meant = bare(&replace(&body, &self.find, with)?);
            let same = |mutant: &&Mutant| mutant.path == self.path && bare(&mutant.body) == meant;
            mutants.iter().find(same).with_context(|| format!("no mutant has `{with}` for `{}`", self.find))
        };
        self.replace.iter().map(find).collect()
    }
}

impl Later {
    /// Whether these lines, of the reference's `body`, are all that differs in `changed`.
    ///
    /// # Errors
    /// The entry is stale: the code has changed.
    pub fn covers(&self, body: &str, changed: &str) -> Result<bool> {
        if self.find.is_empty() {
            return Ok(true);
        }
        let around = bare(&replace(body, &self.find, "\0")?);
        let (before, after) = around.split_once('\0').context("a body holds no zero")?;
        let rest = bare(changed);
        Ok(rest.strip_prefix(before).is_some_and(|rest| rest.ends_with(after)))
    }
}

/// A mutant as an entry of a list, but for the reason.
pub fn entry(mutant: &Mutant) -> String {
    let Mutant { path, find, replace, operator, .. } = mutant;
    format!(
        "# {operator}\n[[mutant]]\npath = \"{path}\"\nfind = '''\n{find}'''\nreplace = ['''\n{replace}''']\nwhy = \"\"\n"
    )
}

/// A text without its layout.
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
