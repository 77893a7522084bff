//! The course's table of contents: `labs/parts/*.toml`, one file for each part.
//!
//! ```toml
//! id = "2aa"                        # names the part in targets, tests and stamped bodies
//! title = "leader election"
//! handout = "2a.md"                 # chapter, under docs/src
//! points = 90                       # sum of its tests' points
//! order = 10                        # parts are built in this order
//! suite = "raft"                    # tested by the package raft-tests; the default
//! # share = true                    # partial credit for the fraction of a simulation's seeds that pass
//!
//! # Given files. The grader uses the course's version of each, plus what a student has added to it.
//! restore = ["raft/src/types.rs"]
//!
//! # A function whose body the student writes. Its doc comment is the exercise.
//! [[hole]]
//! path = "raft::election::Raft::campaign"
//! handout = "2a.md#campaign"        # section that explains it; the part's handout if left out
//! # stub = "Ok(())"                 # placeholder instead of `todo!`, if an earlier part calls the function
//!
//! # A helper, field or module that would give a solution away: it is removed, with its comment or file.
//! [[drop]]
//! path = "raft::election::Raft::count_votes"
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, bail, ensure};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::files::is_hidden;
use crate::read_text;

/// The ids of the parts that the target `course` leaves out.
const OPTIONAL: [&str; 1] = ["5"];

/// The line before each unwritten function that has parameters. It is not in the body, because `make update` would then
/// conflict with every function that a student has written.
pub const ALLOW_UNUSED: &str = "#[allow(unused)] // Delete this line when you write the function.";

/// The course manifest: all parts, in the order in which students implement them.
#[derive(Clone, Debug)]
pub struct Course {
    /// The parts, in course order.
    pub parts: Vec<Part>,
}

/// One part of the course.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Part {
    /// Short name, as in `2aa`.
    pub id: String,
    /// A short title, such as "leader election".
    pub title: String,
    /// The chapter that teaches the part, as a file name under `docs/src`.
    pub handout: String,
    /// The sum of the points of the part's tests.
    pub points: u32,
    /// The part's position in the course. Students implement the parts in ascending order.
    pub order: u32,
    /// The suite that tests the part: the package `<suite>-tests`, with the program `<suite>-worker`.
    #[serde(default = "raft_suite")]
    pub suite: String,
    /// Whether a simulation earns partial credit for the fraction of its seeds that pass. Otherwise all seeds
    /// must pass.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub share: bool,
    /// Functions whose bodies the student writes.
    #[serde(default, rename = "hole", skip_serializing_if = "Vec::is_empty")]
    pub holes: Vec<Hole>,
    /// Helpers of the reference solution that are removed from student trees.
    #[serde(default, rename = "drop", skip_serializing_if = "Vec::is_empty")]
    pub drops: Vec<Dropped>,
    /// The source files that the course provides complete. Before grading, the grader restores them: it
    /// undoes a student's edits to their code, but keeps new items that the student added, such as functions.
    #[serde(default)]
    pub restore: Vec<String>,
}

/// A function whose body the student writes.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Hole {
    /// Item path, as in `raft::election::Raft::campaign`.
    pub path: String,
    /// The section of the book that explains the function. If empty, the part's chapter is used.
    #[serde(default)]
    pub handout: String,
    /// A placeholder body to use instead of `todo!`, for a function that the tests of earlier parts call.
    pub stub: Option<String>,
    /// For a hole that only the open level has, the holes of the guided level whose requirements it must meet.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub replaces: Vec<String>,
}

/// A helper of the reference solution that is removed from student trees.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Dropped {
    /// Item path, as in `raft::election::Raft::count_votes`.
    pub path: String,
}

fn raft_suite() -> String {
    "raft".into()
}

impl Part {
    /// Returns the names of the test suites that `parts` use, without duplicates, in order of first use.
    pub fn suites<'a>(parts: &[&'a Part]) -> Vec<&'a str> {
        let mut suites = Vec::new();
        for part in parts {
            if !suites.contains(&part.suite.as_str()) {
                suites.push(part.suite.as_str());
            }
        }
        suites
    }

    /// Returns whether the part is graded only on request, and not as a part of the target `course`.
    pub fn is_optional(&self) -> bool {
        OPTIONAL.contains(&self.id.as_str())
    }

    /// Returns the name of the make target that grades this part.
    pub fn target(&self) -> String {
        format!("project{}", self.id)
    }

    /// Returns the panic message for a function that the student has not written yet: the part's id, followed
    /// by the function's `path`. The starter code passes this message to `todo!`.
    pub fn label(&self, path: &str) -> String {
        format!("{}: {path}", self.id)
    }
}

impl Hole {
    /// Returns whether this function must meet a requirement that the doc comment of the function `path` states.
    pub fn implements(&self, path: &str) -> bool {
        self.path == path || self.replaces.iter().any(|replaced| replaced == path)
    }

    /// Returns the function's short name, preceded by its type if it has one, as in `Raft::campaign`.
    pub fn name(&self) -> &str {
        let modules = self.path.split("::").take_while(|name| !name.starts_with(char::is_uppercase));
        let owner: usize = modules.map(|name| name.len() + 2).sum();
        self.path.get(owner..).unwrap_or_else(|| self.path.rsplit("::").next().unwrap_or_default())
    }
}

impl Course {
    /// Reads `labs/parts/*.toml` below `root`.
    pub fn load(root: &Path) -> Result<Course> {
        Course::new(read_folder(&root.join("labs/parts"))?)
    }

    /// Creates a course from `parts`, and checks that they are consistent.
    pub fn new(mut parts: Vec<Part>) -> Result<Course> {
        parts.sort_by_key(|part| part.order);
        ensure!(
            !parts.is_empty(),
            "the folder labs/parts contains no .toml file that describes a part of the course"
        );
        for pair in parts.windows(2) {
            ensure!(
                pair[0].order != pair[1].order && pair[0].id != pair[1].id,
                "parts `{}` and `{}` have the same id or order in labs/parts: give each part a unique `id` \
                 and `order`",
                pair[0].id,
                pair[1].id
            );
        }
        let mut listed = BTreeMap::new();
        for part in &parts {
            let paths = part.holes.iter().map(|h| &h.path).chain(part.drops.iter().map(|d| &d.path));
            for path in paths {
                if let Some(earlier_part) = listed.insert(path.as_str(), &part.id) {
                    bail!(
                        "in labs/parts, the item `{path}` is listed twice, in part {earlier_part} and in part {}: \
                         list it only in the part in which students write it",
                        part.id
                    );
                }
            }
        }
        Ok(Course { parts })
    }

    /// Returns the part with this id.
    pub fn part(&self, id: &str) -> Result<&Part> {
        self.parts
            .iter()
            .find(|part| part.id == id)
            .with_context(|| format!("there is no part `{id}`: the parts are {}", join_ids(&self.parts)))
    }

    /// Returns the names of the course's test suites, in the order in which the parts first use them.
    pub fn suites(&self) -> Vec<&str> {
        Part::suites(&self.parts.iter().collect::<Vec<_>>())
    }

    /// Returns the names of the crates in which students write code.
    pub fn student_crates(&self) -> BTreeSet<&str> {
        let holes = self.parts.iter().flat_map(|part| &part.holes);
        holes.map(|hole| hole.path.split("::").next().unwrap_or_default()).collect()
    }

    /// Returns the entry in `labs/parts` for the function at `path`, and the part that it belongs to. Returns
    /// `None` if students do not write that function.
    pub fn hole(&self, path: &str) -> Option<(&Part, &Hole)> {
        self.parts.iter().find_map(|part| Some((part, part.holes.iter().find(|hole| hole.path == path)?)))
    }

    /// Returns the section of the book that explains the function at `path`, or an empty string if students
    /// do not write that function.
    pub fn handout_of(&self, path: &str) -> String {
        match self.hole(path) {
            Some((part, hole)) if hole.handout.is_empty() => part.handout.clone(),
            Some((_, hole)) => hole.handout.clone(),
            None => String::new(),
        }
    }

    /// Looks up an assignment `name` such as `2aa`, `project2a` or `course`. Returns its full name, such as
    /// `project2aa`, and the parts that it consists of.
    ///
    /// A name that is not a part's id selects all parts whose ids start with it. `course` selects all parts
    /// that are not optional.
    pub fn target(&self, name: &str) -> Result<(String, Vec<&Part>)> {
        let id = name.strip_prefix("project").unwrap_or(name);
        if id == "course" {
            return Ok((id.into(), self.parts.iter().filter(|part| !part.is_optional()).collect()));
        }
        let parts: Vec<&Part> = match self.parts.iter().find(|part| part.id == id) {
            Some(part) => vec![part],
            None if id.is_empty() => vec![],
            None => self.parts.iter().filter(|part| part.id.starts_with(id)).collect(),
        };
        ensure!(!parts.is_empty(), "there is no target `{name}`: the parts are {}", join_ids(&self.parts));
        Ok((format!("project{id}"), parts))
    }
}

/// Parses the TOML files in `folder`, in the order of their names.
pub fn read_folder<T: DeserializeOwned>(folder: &Path) -> Result<Vec<T>> {
    let entries = std::fs::read_dir(folder).with_context(|| format!("cannot read {}", folder.display()))?;
    let mut files: Vec<_> = entries.map(|entry| Ok(entry?.path())).collect::<Result<_>>()?;
    files.retain(|file| file.extension().is_some_and(|e| e == "toml") && !is_hidden(file));
    files.sort();
    let parse =
        |file: &PathBuf| toml::from_str(&read_text(file)?).with_context(|| format!("in {}", file.display()));
    files.iter().map(parse).collect()
}

fn join_ids(parts: &[Part]) -> String {
    parts.iter().map(|part| part.id.as_str()).collect::<Vec<_>>().join(", ")
}

/// Returns the body, without braces, that a function has in the starter code. `hole` describes the function,
/// which students must write in the course part `part`.
///
/// The body is `todo!`, unless `hole` specifies dummy code (`stub`). Dummy code is marked with a comment,
/// because students would otherwise not notice that they must replace it.
pub fn hole_body(part: &Part, hole: &Hole) -> Result<String> {
    match &hole.stub {
        None => Ok(format!("todo!({:?})", part.label(&hole.path))),
        Some(stub) => {
            syn::parse_str::<syn::Block>(&format!("{{ {stub} }}")).with_context(|| {
                format!("the placeholder body (`stub`) of `{}` is not valid Rust: {stub}", hole.path)
            })?;
            Ok(format!("// {}: yours\n{}", part.id, stub.trim()))
        }
    }
}

/// Returns the path of a suite's Cargo manifest.
pub fn suite_manifest(suite: &str) -> PathBuf {
    format!("tests/{suite}/Cargo.toml").into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn part(id: &str, order: u32, holes: &[&str]) -> Part {
        let holes = holes.iter().map(|path| Hole { path: (*path).into(), ..Hole::default() });
        Part {
            id: id.into(),
            title: "title".into(),
            handout: "h.md".into(),
            points: 1,
            order,
            suite: raft_suite(),
            share: false,
            holes: holes.collect(),
            drops: vec![],
            restore: vec![],
        }
    }

    #[test]
    fn a_target_selects_one_part_or_a_group_of_parts() {
        let parts = [("2ab", 2), ("2aa", 1), ("3a", 3), ("5", 4)].map(|(id, order)| part(id, order, &[]));
        let course = Course::new(parts.into()).unwrap();
        let names = |target: &str| {
            let (name, parts) = course.target(target).unwrap();
            (name, parts.iter().map(|p| p.id.clone()).collect::<Vec<_>>())
        };
        assert_eq!(names("2aa"), ("project2aa".into(), vec!["2aa".into()]));
        assert_eq!(names("project2a"), ("project2a".into(), vec!["2aa".into(), "2ab".into()]));
        assert_eq!(names("course").1, ["2aa", "2ab", "3a"]);
        assert_eq!(names("project5").1, ["5"]);
        assert!(course.target("2b").is_err());
        assert!(course.target("project").is_err());
    }

    #[test]
    fn a_hole_listed_in_two_parts_is_rejected() {
        let result = Course::new(vec![part("2aa", 1, &["a::b"]), part("2ab", 2, &["a::b"])]);
        let error = result.unwrap_err().to_string();
        assert!(error.contains("`a::b` is listed twice, in part 2aa and in part 2ab"), "{error}");
    }
}
