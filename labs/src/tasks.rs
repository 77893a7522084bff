//! The numbered tasks into which `labs/tasks.toml` divides the larger parts. `TEST=task2` runs the tests of a
//! part's second task.

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::manifest::{Hole, Part};

/// A few functions of a part, and the tests that can pass once these and the earlier tasks' are written.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Task {
    part: String,
    pub(crate) title: String,
    /// The [short names](Hole::name) of the functions.
    pub(crate) functions: Vec<String>,
    /// The names of the tests. The last task of a part lists none, and has all the remaining ones.
    #[serde(default)]
    tests: Vec<String>,
}

#[derive(Deserialize)]
struct File {
    task: Vec<Task>,
}

/// The tasks of one part, in order. Most parts have none.
#[derive(Clone, Debug)]
pub struct Tasks(Vec<Task>);

impl Tasks {
    /// Returns the tasks of `part`. It has none unless they consist of exactly its functions, which is not so
    /// where students design the internals themselves (the open level).
    ///
    /// # Errors
    /// `labs/tasks.toml` is malformed.
    pub fn of(part: &Part) -> Result<Tasks> {
        let mut tasks = all()?;
        tasks.retain(|task| task.part == part.id);
        let mut listed = Vec::from_iter(tasks.iter().flat_map(|task| &task.functions).map(String::as_str));
        let mut holes = Vec::from_iter(part.holes.iter().map(Hole::name));
        listed.sort_unstable();
        holes.sort_unstable();
        Ok(Tasks(if listed == holes { tasks } else { Vec::new() }))
    }

    /// Returns each task with its number, which counts from 1.
    pub fn numbered(&self) -> impl Iterator<Item = (usize, &Task)> {
        (1..).zip(&self.0)
    }

    /// Returns the number of the task in which students write `hole`.
    pub fn of_hole(&self, hole: &Hole) -> Option<usize> {
        let has_hole = |task: &Task| task.functions.iter().any(|name| name == hole.name());
        self.numbered().find(|(_, task)| has_hole(task)).map(|(number, _)| number)
    }

    /// Returns the number of the task that has the test `name`, which may start with its part, as in `2b::`.
    pub fn of_test(&self, name: &str) -> Option<usize> {
        let name = name.split_once("::").map_or(name, |(_, short)| short);
        let listed = self.numbered().find(|(_, task)| task.tests.iter().any(|test| test == name));
        listed.or(self.numbered().last()).map(|(number, _)| number)
    }
}

/// Returns the value of `TEST` that selects the task with this number.
pub(crate) fn filter(number: usize) -> String {
    format!("task{number}")
}

fn all() -> Result<Vec<Task>> {
    Ok(toml::from_str::<File>(include_str!("../tasks.toml")).context("in labs/tasks.toml")?.task)
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::manifest::Course;
    use crate::test_names;

    #[test]
    fn the_tasks_divide_the_functions_and_tests_of_their_parts() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let course = Course::load(&root).unwrap();
        for task in all().unwrap() {
            let (part, title) = (course.part(&task.part).unwrap(), &task.title);
            let tasks = Tasks::of(part).unwrap();
            let (number, _) = tasks
                .numbered()
                .find(|(_, other)| other.title == *title)
                .unwrap_or_else(|| panic!("the tasks of {} must list each of its functions once", part.id));
            let mut selected = test_names::of_part(&root, part).unwrap();
            selected.retain(|test| tasks.of_test(test) == Some(number));
            assert!(!selected.is_empty(), "the task `{title}` has no tests");
            if number < tasks.0.len() {
                assert_eq!(task.tests, selected, "`{title}` must list its own tests, in the suite's order");
            } else {
                assert_eq!(task.tests, [""; 0], "`{title}` is a last task");
            }
        }
    }
}
