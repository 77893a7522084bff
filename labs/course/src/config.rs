//! The instructor's choices, read from `course.toml`: the graded parts, their weights, and the tests that are
//! dropped or added.
//!
//! Student trees and the grader read the same file, so both apply the same choices. The comments in
//! `course.toml`, at the root of the repository, document each key.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use serde::{Deserialize, Serialize};

use crate::added_tests::{self, AddedTest};
use crate::manifest::{Course, Part};
use crate::test_names;

/// The path of the instructor's course configuration file, relative to the root of the repository.
pub const FILE: &str = "course.toml";

/// The tests of Raft's extensions. `dropped_tests` may name them, although trees of the open level list them
/// only if the student takes the optional exercise.
pub const EXTENSION_TESTS: &[&str] = &[
    "2aa::heartbeat_context_comes_back",
    "2aa::heartbeats_carry_their_context",
    "2aa::late_pre_candidate_is_told",
    "2aa::new_leader_has_its_full_time",
    "2aa::pre_candidate_follows_the_leader",
    "2aa::pre_votes_come_once_a_timeout",
    "2ab::any_answer_keeps_a_leader",
    "2ab::read_is_confirmed_by_heartbeats",
    "2ac::confirmed_read_is_handed_out_once",
    "2b::confirmed_reads_are_served",
    "2c-raft::follower_that_waits_for_a_snapshot_is_alive",
    "3a::order_to_campaign_ends_the_lease",
];

/// The contents of `course.toml`. The default grades every part and every test.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
#[serde(default, deny_unknown_fields)]
pub struct CourseConfig {
    /// Graded parts or groups of parts, such as `2aa` or `2a`. `None` selects all parts.
    pub parts: Option<Vec<String>>,
    /// Tests that are not run, such as `2aa::one_vote_per_term`.
    pub dropped_tests: Vec<String>,
    /// The number of gradebook points that each part is worth, by part id. The default is the sum of its
    /// tests' points.
    pub weights: BTreeMap<String, f64>,
    /// Address of the git repository from which `make update` fetches corrections.
    pub upstream: Option<String>,
    /// The tests that the instructor has added.
    #[serde(rename = "test", skip_serializing_if = "Vec::is_empty")]
    pub added_tests: Vec<AddedTest>,
    /// The parts and functions whose solutions may be in the files that students get.
    pub public_solutions: Vec<String>,
}

/// Parses the text of `course.toml`, without checking its names against the course.
fn deserialize(text: &str) -> Result<CourseConfig> {
    match toml::from_str(text) {
        Err(error) if error.message().contains("`require_current_tests`") => bail!(
            "the key `require_current_tests` no longer exists, because every tree is graded with the current tests: \
             delete its line"
        ),
        parsed => Ok(parsed?),
    }
}

/// Returns the text of `course.toml` in the folder `root`, which is empty if the file does not exist.
fn read(root: &Path) -> Result<String> {
    let bytes = match std::fs::read(root.join(FILE)) {
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Vec::new(),
        read => read.with_context(|| format!("cannot read {FILE}"))?,
    };
    String::from_utf8(bytes).ok().with_context(|| format!("{FILE} is not UTF-8: save it with that encoding"))
}

/// Returns the added tests that `course.toml` in the folder `root` lists, whether or not the tree has their files.
///
/// # Errors
/// The file is invalid.
pub fn added_tests(root: &Path) -> Result<Vec<AddedTest>> {
    let parse = |text: &str| {
        let tests = deserialize(text)?.added_tests;
        added_tests::check(&tests).map(|()| tests)
    };
    parse(&read(root)?).with_context(|| format!("in {FILE}"))
}

/// Returns the paths of the holes and helpers whose solutions `course.toml` in the folder `root` declares to be public.
pub fn public_solutions<'a>(root: &Path, course: &'a Course) -> Result<BTreeSet<&'a str>> {
    let config = deserialize(&read(root)?).with_context(|| format!("in {FILE}"))?;
    let mut paths = BTreeSet::new();
    for name in &config.public_solutions {
        paths.extend(
            solutions_named(course, name).with_context(|| format!("in `public_solutions` of {FILE}"))?,
        );
    }
    Ok(paths)
}

/// Returns the paths that `name` stands for. It names a part, a group of parts, or the end of one function's path.
fn solutions_named<'a>(course: &'a Course, name: &str) -> Result<Vec<&'a str>> {
    let paths = |part: &'a Part| {
        part.holes.iter().map(|hole| &*hole.path).chain(part.drops.iter().map(|dropped| &*dropped.path))
    };
    if let Ok((_, parts)) = course.target(name) {
        return Ok(parts.into_iter().flat_map(paths).collect());
    }
    let is_named = |path: &&str| *path == name || path.ends_with(&format!("::{name}"));
    let found = Vec::from_iter(course.parts.iter().flat_map(paths).filter(is_named));
    ensure!(
        !found.is_empty(),
        "`{name}` is neither a part nor a function that students write: name one as in `2aa` or `Raft::campaign`"
    );
    ensure!(found.len() == 1, "`{name}` is ambiguous: write one of {}", found.join(", "));
    Ok(found)
}

/// Returns the names of the tests of `part` in the tree at `root`, with the added ones and without the part's id.
pub fn test_names(root: &Path, part: &Part) -> Result<Vec<String>> {
    let added = added_tests(root)?.into_iter().filter(|test| test.part == part.id && test.is_in(root));
    let mut names = test_names::of_part(root, part)?;
    let raft_config = std::fs::read_to_string(root.join("raft/src/config.rs")).unwrap_or_default();
    if raft_config.contains("const EXTENSIONS: bool = false;") {
        names.retain(|name| !EXTENSION_TESTS.contains(&format!("{}::{name}", part.id).as_str()));
    }
    Ok(names.into_iter().chain(added.map(|test| test.name_in_part())).collect())
}

/// Reads the course at `root` as it is graded there: the points of each part include those of the added tests that
/// the tree has.
///
/// # Errors
/// `course.toml` or the description of a part is invalid.
pub fn graded_course(root: &Path) -> Result<Course> {
    let mut course = Course::load(root)?;
    added_tests::add_points(&mut course, &added_tests(root)?, root);
    Ok(course)
}

impl CourseConfig {
    /// Reads the course configuration from `course.toml` in the folder `root`. Returns the default
    /// configuration if that file does not exist.
    ///
    /// # Errors
    /// The file is not valid TOML, names an unknown part, or has a negative weight.
    pub fn load(root: &Path, course: &Course) -> Result<CourseConfig> {
        CourseConfig::parse(&read(root)?, course).with_context(|| format!("in {FILE}"))
    }

    fn parse(text: &str, course: &Course) -> Result<CourseConfig> {
        let config = deserialize(text)?;
        for name in config.parts.iter().flatten() {
            course.target(name)?;
        }
        ensure!(config.graded_parts(course).next().is_some(), "`parts` is empty: list at least one part");
        for (id, weight) in &config.weights {
            let part = course.part(id).context("in `weights`")?;
            ensure!(
                config.is_graded(course, part),
                "part {id} has a weight but is not listed in `parts`: add it there, or remove its weight"
            );
            ensure!(weight.is_finite() && *weight >= 0.0, "the weight of {id} is {weight}: use 0 or more");
        }
        for test in &config.dropped_tests {
            let (id, _) = test.split_once("::").with_context(|| {
                format!(
                    "the dropped test `{test}` has no part id in front of its name: write it as in \
                     `2aa::{test}`"
                )
            })?;
            course.part(id).context("in `dropped_tests`")?;
            ensure!(
                !added_tests::is_added(test),
                "`{test}` is an added test: to drop it, remove its `[[test]]` table"
            );
        }
        added_tests::check(&config.added_tests)?;
        for AddedTest { name, part, .. } in &config.added_tests {
            ensure!(
                config.is_graded(course, course.part(part)?),
                "the test `{name}` belongs to part {part}, which is not listed in `parts`: add the part there, or \
                 remove the test"
            );
        }
        Ok(config)
    }

    /// Checks, without a build, that the course at `root` has each dropped test.
    pub fn check_dropped_tests(&self, root: &Path, course: &Course) -> Result<()> {
        for part in course.parts.iter().filter(|_| !self.dropped_tests.is_empty()) {
            let names = test_names::of_part(root, part)?;
            self.check_dropped_among(
                part,
                &Vec::from_iter(names.iter().map(|name| format!("{}::{name}", part.id))),
            )?;
        }
        Ok(())
    }

    /// Checks that each dropped test of `part` has one of the full `names`.
    pub fn check_dropped_among(&self, part: &Part, names: &[String]) -> Result<()> {
        let prefix = format!("{}::", part.id);
        for name in self.dropped_tests.iter().filter(|name| name.starts_with(&prefix)) {
            ensure!(
                names.contains(name) || EXTENSION_TESTS.contains(&name.as_str()),
                "{FILE} drops `{name}`, but there is no such test: `make {}` lists the names",
                part.target()
            );
        }
        Ok(())
    }

    /// Returns whether this course grades `part`.
    pub fn is_graded(&self, course: &Course, part: &Part) -> bool {
        let names_part =
            |name: &String| course.target(name).is_ok_and(|(_, parts)| parts.iter().any(|p| p.id == part.id));
        self.parts.as_ref().is_none_or(|names| names.iter().any(names_part))
    }

    /// Returns the graded parts, in course order.
    pub fn graded_parts<'a>(&self, course: &'a Course) -> impl Iterator<Item = &'a Part> {
        course.parts.iter().filter(move |part| self.is_graded(course, part))
    }

    /// Returns the full name of an assignment such as `2aa`, `project2a` or `course`, and its parts. Unlike
    /// [`Course::target`], it leaves out the parts that the instructor does not grade.
    ///
    /// # Errors
    /// The target does not exist, or none of its parts is graded.
    pub fn target<'a>(&self, course: &'a Course, name: &str) -> Result<(String, Vec<&'a Part>)> {
        let (name, mut parts) = course.target(name)?;
        parts.retain(|part| self.is_graded(course, part));
        let graded: Vec<&str> = self.graded_parts(course).map(|part| part.id.as_str()).collect();
        ensure!(
            !parts.is_empty(),
            "{name} is not part of this course: {FILE} selects {} for grading",
            graded.join(", ")
        );
        Ok((name, parts))
    }

    /// Returns the number of gradebook points that `part` is worth.
    pub fn weight(&self, part: &Part) -> f64 {
        self.weights.get(&part.id).copied().unwrap_or(f64::from(part.points))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn course() -> Course {
        Course::load(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")).unwrap()
    }

    #[test]
    fn parts_and_weights_are_selected() {
        let course = course();
        let config = CourseConfig::parse("\u{feff}parts = ['2a', '3a']\r\n[weights]\r\n2aa = 12.5", &course);
        let config = config.unwrap();
        let (_, parts) = config.target(&course, "course").unwrap();
        let weights: Vec<_> = parts.iter().map(|part| (part.id.as_str(), config.weight(part))).collect();
        assert_eq!(weights, [("2aa", 12.5), ("2ab", 120.0), ("2ac", 40.0), ("3a", 60.0)]);
        let error = config.target(&course, "2b").unwrap_err().to_string();
        assert!(error.contains("selects 2aa, 2ab, 2ac, 3a"), "{error}");
    }

    #[test]
    fn invalid_course_config_is_rejected_with_its_cause() {
        for (text, expected) in [
            ("parts = ['6']", "no target `6`"),
            ("parts = []", "`parts` is empty"),
            ("weigths = {}", "unknown field `weigths`"),
            ("require_current_tests = true", "current tests: delete its line"),
            ("[weights]\n2aa = -1", "use 0 or more"),
            ("parts = ['1']\n[weights]\n2aa = 1", "not listed in `parts`"),
            ("dropped_tests = ['one_vote']", "2aa::one_vote"),
            ("dropped_tests = ['2aa::added::a']", "remove its `[[test]]` table"),
            ("test = [{ name = '../a', part = '2aa', points = 1 }]", "cannot name a test"),
            ("test = [{ name = 'a', part = '2a', points = 1 }]", "choose one of 2aa, 2ab"),
            ("test = [{ name = 'a', part = '2aa', points = 0 }]", "use 1 to 1000"),
            ("test = [{ name = 'a', part = '2aa', points = 1, hiden = true }]", "unknown field `hiden`"),
            ("parts = ['1']\ntest = [{ name = 'a', part = '2aa', points = 1 }]", "not listed in `parts`"),
        ] {
            let error = format!("{:#}", CourseConfig::parse(text, &course()).unwrap_err());
            assert!(error.contains(expected), "{text}: {error}");
        }
    }
}
