//! The numbered tasks into which `labs/tasks.toml` divides the parts. `TEST=task2` runs the tests of a
//! part's second task.

use std::collections::BTreeMap;
use std::sync::LazyLock;

use anyhow::{Context, Result};
use serde::Deserialize;

use crate::manifest::{Hole, Part};

/// One behaviour of a part, with its functions, and the tests that can pass once it and the earlier tasks are written.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Task {
    part: String,
    /// The heading of its section in the chapter.
    pub title: String,
    /// The anchors of the chapter's consecutive sections that explain the task.
    pub sections: Vec<String>,
    /// The [short names](Hole::name) of the functions, each after those that it needs. The file lists those of
    /// `labs/parts` and of the open level's exchanges, and [`Tasks::of`] returns those of one tree.
    pub functions: Vec<String>,
    /// The paths of the functions that students write only at the open level.
    #[serde(default)]
    open_functions: Vec<String>,
    /// Further ones, which only return a value or pass a call on. They share one row of the task's table.
    #[serde(default)]
    pub accessors: Vec<String>,
    /// The types of Raft message that a core first has to handle in this task.
    #[serde(default)]
    pub receives: Vec<String>,
    /// The types of Raft message that a core first has to send in this task.
    #[serde(default)]
    pub sends: Vec<String>,
    /// The functions of earlier parts that the task may make students change: those with a planted bug that only the
    /// task's part catches, and first in this task. `lab check` compares them with the kill matrix.
    #[serde(default)]
    pub revisits: Vec<String>,
    /// The names of the tests. The last task of a part lists none, and has all the remaining ones.
    #[serde(default)]
    tests: Vec<String>,
    /// A sentence for the chapter that says what only later tests check about these functions.
    pub later: Option<String>,
    /// For a section, the functions of other sections whose bugs can also violate its requirements.
    #[serde(default)]
    pub candidates: BTreeMap<String, Vec<String>>,
}

impl Task {
    fn open_holes(&self, part: &Part) -> impl Iterator<Item = Hole> {
        let handout = format!("{}#{}", part.handout, self.sections.first().map_or("", String::as_str));
        let paths = self.open_functions.iter().chain(&self.accessors);
        paths.map(move |path| Hole { path: path.clone(), handout: handout.clone(), ..Hole::default() })
    }
}

#[derive(Deserialize)]
struct File {
    task: Vec<Task>,
}

/// The tasks of one part, in order.
#[derive(Clone, Debug)]
pub struct Tasks(Vec<Task>);

impl Tasks {
    /// Returns the tasks of `part`, with the functions that it has at its level. It has no tasks if one of its
    /// functions is in none.
    ///
    /// # Errors
    /// `labs/tasks.toml` is malformed.
    pub fn of(part: &Part) -> Result<Tasks> {
        let mut tasks = Tasks::listed(&part.id)?;
        for task in &mut tasks.0 {
            let open_holes = Vec::from_iter(task.open_holes(part));
            task.functions.extend(open_holes.iter().map(|hole| hole.name().to_owned()));
            task.functions.retain(|name| part.holes.iter().any(|hole| hole.name() == name));
        }
        let is_complete = part.holes.iter().all(|hole| tasks.of_hole(hole).is_some());
        Ok(if is_complete { tasks } else { Tasks(Vec::new()) })
    }

    /// Returns the holes that `part` has only at the open level.
    ///
    /// # Errors
    /// `labs/tasks.toml` is malformed.
    pub fn open_holes(part: &Part) -> Result<Vec<Hole>> {
        Ok(Tasks::listed(&part.id)?.0.iter().flat_map(|task| task.open_holes(part)).collect())
    }

    /// Returns the tasks of the part with this `id`, as the file lists them.
    pub fn listed(id: &str) -> Result<Tasks> {
        static FILE: LazyLock<Result<File, toml::de::Error>> =
            LazyLock::new(|| toml::from_str(include_str!("../../tasks.toml")));
        let file = FILE.as_ref().context("in labs/tasks.toml")?;
        Ok(Tasks(file.task.iter().filter(|task| task.part == id).cloned().collect()))
    }

    /// Returns each task with its number, which counts from 1.
    pub fn numbered(&self) -> impl Iterator<Item = (usize, &Task)> {
        (1..).zip(&self.0)
    }

    /// Returns the number of the task that this `value` of `TEST` selects.
    pub fn selected_by(&self, value: &str) -> Option<usize> {
        (1..=self.0.len()).find(|number| filter(*number) == value)
    }

    /// Returns the functions of `part` in the order in which its chapter lists them.
    pub fn holes<'a>(&self, part: &'a Part) -> Vec<&'a Hole> {
        let names = self.0.iter().flat_map(|task| &task.functions);
        let mut holes = Vec::from_iter(&part.holes);
        holes.sort_by_key(|hole| names.clone().position(|name| name == hole.name()));
        holes
    }

    /// Returns the names of the functions whose bugs can violate the requirements of the section `anchor` in the
    /// chapter of `part`. The section's own functions come first.
    pub fn functions_of_section<'a>(&'a self, part: &'a Part, anchor: &str) -> Vec<&'a str> {
        let handout = format!("{}#{anchor}", part.handout);
        // The behaviour of a section is not in the functions that only the open level has, but behind them.
        let is_open_only =
            |hole: &Hole| self.0.iter().any(|task| task.open_holes(part).any(|h| h.path == hole.path));
        let holes =
            self.holes(part).into_iter().filter(|hole| hole.handout == handout && !is_open_only(hole));
        let candidates = self.0.iter().filter_map(|task| task.candidates.get(anchor)).flatten();
        holes.map(Hole::name).chain(candidates.map(String::as_str)).collect()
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
pub fn filter(number: usize) -> String {
    format!("task{number}")
}

/// Returns the command that tests the task of `part` with this number.
pub fn command(part: &Part, number: usize) -> String {
    format!("make {} TEST={}", part.target(), filter(number))
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use super::*;
    use crate::manifest::Course;
    use crate::test_names;

    #[test]
    fn released_task_filters_still_select_their_tasks() {
        let project_2 = [("2aa", 4), ("2ab", 4), ("2ac", 2), ("2b", 5), ("2c-raft", 2), ("2c-store", 3)];
        let later = [("3a", 1), ("3b", 3), ("3c", 2), ("4a", 2), ("4b", 3), ("4c", 4)];
        for (part, count) in project_2.into_iter().chain(later) {
            let tasks = Tasks::listed(part).unwrap();
            assert!((1..=count).all(|number| tasks.selected_by(&filter(number)).is_some()), "{part}");
            assert_eq!(tasks.selected_by("task9"), None);
        }
    }

    #[test]
    fn tasks_partition_the_functions_and_tests_of_their_parts() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let course = Course::load(&root).unwrap();
        for task in course.parts.iter().flat_map(|part| Tasks::listed(&part.id).unwrap().0) {
            let (part, title) = (course.part(&task.part).unwrap(), &task.title);
            let tasks = Tasks::of(part).unwrap();
            let (number, of_guided_level) = tasks
                .numbered()
                .find(|(_, other)| other.title == *title)
                .unwrap_or_else(|| panic!("the tasks of {} must list all of its functions", part.id));
            assert!(of_guided_level.functions.len() <= 5, "`{title}` is too long for one sitting: split it");
            for (section, names) in &task.candidates {
                let is_hole = |name: &String| {
                    course.parts.iter().flat_map(|part| &part.holes).any(|hole| hole.name() == name)
                };
                assert!(task.sections.contains(section) && names.iter().all(is_hole), "`{title}`: {section}");
            }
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
