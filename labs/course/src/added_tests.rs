//! The tests that an instructor adds to the course.
//!
//! Each is a scenario in a file of [`FOLDER`], and has a `[[test]]` table in `course.toml`. Student trees have
//! the tables of hidden tests, but not their files. Before a build, `write_index` lists the tests that the
//! tree has in a Rust file, which the suite's worker includes.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use crate::manifest::Course;
use crate::read_text;

/// The folder of the added tests. No release of the course has a file in it.
pub const FOLDER: &str = "tests/added";

/// The parts whose code a scenario can reach.
const PARTS: [&str; 8] = ["2aa", "2ab", "2ac", "2b", "2c-raft", "2c-store", "3a", "3b"];
/// The maximum points of one test.
const POINTS_MAX: u32 = 1_000;
/// The number of seeds with which a test runs by default.
const SEEDS: u64 = 20;

/// A `[[test]]` table of `course.toml`.
#[derive(Clone, Debug, PartialEq, Eq, Deserialize, Serialize)]
#[serde(deny_unknown_fields)]
#[non_exhaustive]
pub struct AddedTest {
    /// The name of the test's file, without `.rs`.
    pub name: String,
    /// The id of the test's part.
    pub part: String,
    /// The points that the test adds to its part.
    pub points: u32,
    /// Whether students do not get the test's file.
    #[serde(default)]
    pub hidden: bool,
}

impl AddedTest {
    /// Returns the path of the test's file, relative to the root of the tree.
    pub fn file(&self) -> PathBuf {
        Path::new(FOLDER).join(format!("{}.rs", self.name))
    }

    /// Returns the test's name within its part, such as `hidden::stale_leader`.
    pub fn name_in_part(&self) -> String {
        format!("{}::{}", if self.hidden { "hidden" } else { "added" }, self.name)
    }

    /// Returns whether the tree at `root` has the test's file.
    pub fn is_in(&self, root: &Path) -> bool {
        root.join(self.file()).is_file()
    }

    /// Returns the test's description, which is the `//!` comment of its file in the tree at `root`.
    ///
    /// # Errors
    /// The file cannot be read, or lacks the comment or the function `run`.
    pub fn description(&self, root: &Path) -> Result<String> {
        let (source, file) = (read_text(root.join(self.file()))?, self.file());
        let comment =
            source.trim_start_matches('\u{feff}').lines().filter_map(|line| line.strip_prefix("//!"));
        let description = Vec::from_iter(comment.flat_map(str::split_whitespace)).join(" ");
        ensure!(
            !description.is_empty(),
            "{} has no description: start it with a `//!` comment that says what the test checks",
            file.display()
        );
        ensure!(
            source.contains("pub fn run()") && !source.lines().any(|line| line.trim() == "#[test]"),
            "{} must define its test as `pub fn run()`, without `#[test]`",
            file.display()
        );
        Ok(description)
    }
}

/// Returns whether the test with the full name `test` is an added one, visible or hidden.
pub fn is_added(test: &str) -> bool {
    test.contains("::added::") || is_hidden(test)
}

/// Returns whether the test with the full name `test` is a hidden one.
pub fn is_hidden(test: &str) -> bool {
    test.contains("::hidden::")
}

/// Checks the `[[test]]` tables of a course, without looking at their files.
pub fn check(tests: &[AddedTest]) -> Result<()> {
    let mut names = BTreeSet::new();
    for AddedTest { name, part, points, .. } in tests {
        ensure!(
            name.starts_with(|c: char| c.is_ascii_lowercase())
                && name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_'),
            "{name:?} cannot name a test: write the name of its file in {FOLDER} without `.rs`, in lowercase \
             letters, digits and underscores"
        );
        ensure!(names.insert(name), "the test `{name}` is listed twice: remove one `[[test]]` table");
        ensure!(
            PARTS.contains(&part.as_str()),
            "the test `{name}` cannot belong to part `{part}`: choose one of {}",
            PARTS.join(", ")
        );
        ensure!(
            (1..=POINTS_MAX).contains(points),
            "the test `{name}` has {points} points: use 1 to {POINTS_MAX}"
        );
    }
    Ok(())
}

/// Adds the points of the `tests` that the tree at `root` has to their parts in `course`.
pub fn add_points(course: &mut Course, tests: &[AddedTest], root: &Path) {
    for part in &mut course.parts {
        let part_tests = tests.iter().filter(|test| test.part == part.id && test.is_in(root));
        part.points += part_tests.map(|test| test.points).sum::<u32>();
    }
}

/// Writes the file through which the worker of `suite` in the tree at `root` gets `tests`.
pub fn write_index(root: &Path, suite: &str, tests: &[AddedTest]) -> Result<()> {
    // The worker itself stands in for the crate `scenarios`, so that a test reads like one of a student.
    let mut index = format!(
        "#[allow(unused_extern_crates)]\nextern crate self as scenarios;\npub use {suite}_tests::added::scenarios::*;\n"
    );
    let mut list = String::new();
    for (n, test) in tests.iter().enumerate() {
        let (part, name, description) = (&test.part, test.name_in_part(), test.description(root)?);
        // The path is absolute, because `target` may be a link to another disk.
        let file = std::path::absolute(root.join(test.file()))?;
        writeln!(index, "#[allow(rust_2018_idioms, unused)]\n#[path = {file:?}]\nmod test_{n};")?;
        writeln!(
            list,
            "    harness::suite::simulated({part:?}, {name:?}, {}, \"writing-tests.md#failures\", {description:?}, \
             &raft_tests::added::Scenario::new(\"{part}::{name}\", test_{n}::run), {SEEDS}),",
            test.points
        )?;
    }
    writeln!(index, "static ADDED: &[harness::suite::Test] = &[\n{list}];")?;
    let (folder, name) = (root.join("target/added-tests"), format!("{suite}.rs"));
    // Cargo would rebuild the worker after each write.
    if read_text(folder.join(&name)).is_ok_and(|old| old == index) {
        return Ok(());
    }
    let written = std::fs::create_dir_all(&folder).and_then(|()| std::fs::write(folder.join(&name), index));
    written.with_context(|| format!("cannot write to {}", folder.display()))
}
