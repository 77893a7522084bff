//! Selects the tests that a command line asks for.

use crate::arguments::Arguments;
use crate::part::Part;

/// A selected test.
pub struct Test {
    /// Its name for `lab`.
    pub name: &'static str,
    /// Its name for cargo, as in `project2c_raft::name`.
    pub path: String,
    /// Whether it is listed, but does not run.
    pub is_ignored: bool,
}

/// The selected tests of one part.
pub struct Selected {
    pub part: &'static Part,
    pub tests: Vec<Test>,
    /// Whether the student has edited a function of the part.
    pub is_begun: bool,
    /// Whether the student has edited all of them.
    pub is_written: bool,
}

impl Selected {
    /// Returns the names of the tests that run.
    pub fn names(&self) -> Vec<&'static str> {
        self.tests.iter().filter(|test| !test.is_ignored).map(|test| test.name).collect()
    }

    /// Returns the value of `TEST` that selects [`Selected::names`], or `None` if they are the part's required tests.
    pub fn filter(&self) -> Option<String> {
        let required =
            self.part.tests.iter().filter(|(_, is_optional, _)| !is_optional).map(|(name, ..)| *name);
        let names = self.names();
        (!required.eq(names.iter().copied())).then(|| names.join(","))
    }
}

/// Returns the tests of `parts` that `arguments` select. The tests of an optional exercise, and of an optional part
/// that is not begun, are ignored unless no other test is selected.
pub fn select(parts: impl Iterator<Item = &'static Part>, arguments: &Arguments) -> Vec<Selected> {
    let mut all: Vec<Selected> = Vec::new();
    for part in parts {
        let test = |&(name, is_ignored, task): &(&'static str, bool, Option<usize>)| {
            let path = format!("project{}::{}", part.id.replace('-', "_"), name.replace("::", "_"));
            // The other names are those of `make` and the reports.
            let mut names = vec![path.clone(), format!("project{}::{name}", part.id), name.to_owned()];
            names.extend(task.map(|task| format!("project{}::task{task}", part.id)));
            arguments.selects(&names).then_some(Test { name, path, is_ignored })
        };
        let mut tests = Vec::from_iter(part.tests.iter().filter_map(test));
        if tests.is_empty() {
            continue;
        }
        let unwritten = part.count_unwritten();
        let is_begun = unwritten < part.holes.len();
        tests.iter_mut().for_each(|test| test.is_ignored |= part.is_optional && !is_begun);
        all.push(Selected { part, tests, is_begun, is_written: unwritten == 0 });
    }
    let has_required = all.iter().any(|selected| !selected.names().is_empty());
    if arguments.has("--ignored") {
        // nextest skips the tests that `--list --ignored` prints.
        let is_kept = has_required || !arguments.has("--list");
        all.iter_mut().for_each(|selected| selected.tests.retain(|test| test.is_ignored && is_kept));
        all.retain(|selected| !selected.tests.is_empty());
    }
    if !has_required || arguments.has("--ignored") || arguments.has("--include-ignored") {
        all.iter_mut().flat_map(|selected| &mut selected.tests).for_each(|test| test.is_ignored = false);
    }
    all
}

/// Returns the name of the part, task or graded test that is most similar to `filter`.
pub fn nearest_name<'a>(parts: impl Iterator<Item = &'a Part>, filter: &str) -> Option<String> {
    let names = parts.flat_map(|part| {
        let tasks =
            part.tests.iter().filter_map(|(.., task)| Some(format!("project{}::task{}", part.id, (*task)?)));
        part.tests
            .iter()
            .map(|(name, ..)| (*name).to_owned())
            .chain([format!("project{}", part.id)])
            .chain(tasks)
    });
    let typed = [filter, filter.rsplit("::").next().unwrap_or(filter)];
    names.min_by_key(|name| typed.map(|typed| strsim::damerau_levenshtein(name, typed)).into_iter().min())
}
