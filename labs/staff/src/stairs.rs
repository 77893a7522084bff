//! Checks that the tasks of the Raft parts are stairs for any design: a task's tests need nothing from a
//! later task, and everything from their own.
//!
//! Each independent core in `labs/cores` is built with a [gate](GATE) around its public functions. For one task at
//! a time, the gate withholds the functions and the types of message that `labs/tasks.toml` lists for later tasks.
//!
//! A core with a list of [`changes`] also loses the behaviours of later tasks. A task must then fail
//! without each of its own, and each of the core's bugs must fail a unit test of its part.

mod changes;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use course::edit::{self, Edit};
use course::manifest::{Course, Hole, Part};
use course::syntax::Crates;
use course::tasks::Tasks;
use labs::grade::build::Effort;
use labs::grade::run::Runner;
use labs::grade::worker::Program;
use labs::grade::{self, Options, Status};
use labs::parallel;
use stamper::Level;
use verdict::{TestInfo, TestKind};

use crate::grading::{cause, options_with_seeds, say};
use crate::scope::Scope;
use crate::{levels, trees};
use changes::Change;

/// The source of the module that is added to each core.
const GATE: &str = include_str!("stairs/gate.rs");
/// The functions through which the tests read a log. A complete core appends an entry when it is elected, so they
/// are called in 2aa too.
const LOG_OUTPUT: [&str; 5] = [
    "RaftLog::term",
    "RaftLog::unstable_entries",
    "RaftLog::stable_to",
    "Raft::next_committed_entries",
    "RaftLog::applied_to",
];
/// The test that cannot pass with that entry while appends are withheld, because only the first leader has it.
const NEEDS_EQUAL_LOGS: &str = "2aa::leadership_changes_hands";

/// Prints the result of each task with each core, and returns the number of problems.
pub(crate) fn check(root: &Path, scope: &Scope) -> Result<usize> {
    let (out, mut checked, mut problems) = (&root.join(trees::FOLDER), 0, 0);
    for core in levels::cores(root)?.iter().filter(|name| scope.selects(name)) {
        let (_, solved) = levels::write_core_tree(root, core, out)?;
        if Level::of_tree(out) != Level::Open || solved.first().is_none_or(|id| id != "2aa") {
            continue;
        }
        let (course, changes) = (&Course::load(out)?, &changes::read(root, core)?);
        let parts = &Vec::from_iter(course.parts.iter().filter(|part| part.suite == "raft"));
        changes::insert(out, changes)?;
        add_gate(out, parts)?;
        let program = grade::program(trees::build(root, core, "raft", Effort::Quick)?.0);
        let gated = GatedCore { name: core, course, parts, changes, program };
        for part in parts.iter().filter(|part| solved.contains(&part.id) && scope.has_part(&part.id)) {
            for (number, _) in Tasks::of(part)?.numbered() {
                problems += gated.check_task(part, number)?;
                checked += 1;
            }
            let own = changes.iter().filter(|change| change.part == part.id);
            let missed = parallel::map(own, Options::bare().jobs, |change| gated.check_change(part, change))?;
            problems += missed.iter().sum::<usize>();
        }
    }
    ensure!(checked > 0, "no task was checked: correct the parts or `--only`");
    Ok(problems)
}

/// A core that is built with the gate.
struct GatedCore<'a> {
    name: &'a str,
    course: &'a Course,
    /// The Raft parts.
    parts: &'a [&'a Part],
    changes: &'a [Change],
    program: Program,
}

impl GatedCore<'_> {
    /// Runs the tests of one task, and returns the number of those that do not pass.
    fn check_task(&self, part: &Part, number: usize) -> Result<usize> {
        let options = options_with_seeds(1);
        let runner = self.runner(self.later(part, number)?, &options);
        let tests = tests_with_points(&runner, part, Some(number))?;
        let name = format!("{}: {} task {number}", self.name, part.id);
        ensure!(!tests.is_empty(), "{name} has no test with points");
        let mut failed = parallel::map(tests.iter(), options.jobs, |test| runner.test(test))?;
        failed.retain(|test| test.status != Status::Passed);
        failed.iter().for_each(|test| say('✘', &name, &format!("{} ({})", test.info.name, cause(test))));
        if failed.is_empty() {
            say('✔', &name, &format!("passing tests: {}", tests.len()));
        }
        Ok(failed.len())
    }

    /// Runs the unit tests of the task or the part of `change`, and returns 1 if none of them fails.
    fn check_change(&self, part: &Part, change: &Change) -> Result<usize> {
        let mut withheld = change.task.map_or(Ok(Vec::new()), |number| self.later(part, number))?;
        withheld.push(change.title.clone());
        let options = Options { kinds: vec![TestKind::Unit], ..Options::bare() };
        let runner = self.runner(withheld, &options);
        let name = match change.task {
            Some(number) => format!("{}: {} task {number} without", self.name, part.id),
            None => format!("{}: {} with the bug", self.name, part.id),
        };
        for test in tests_with_points(&runner, part, change.task)? {
            if runner.test(&test)?.has_failed() {
                say('✔', &name, &format!("\"{}\" fails {}", change.title, test.name));
                return Ok(0);
            }
        }
        say('✘', &name, &format!("\"{}\" fails no unit test", change.title));
        Ok(1)
    }

    /// Returns all that the tasks after the task `number` of `current` add, in the words of the gate.
    fn later(&self, current: &Part, number: usize) -> Result<Vec<String>> {
        let mut later = withheld(self.parts, current, number)?;
        for change in self.changes {
            let order = self.course.part(&change.part)?.order;
            if change.task.is_some_and(|task| (order, task) > (current.order, number)) {
                later.push(change.title.clone());
            }
        }
        Ok(later)
    }

    fn runner<'a>(&'a self, withheld: Vec<String>, options: &'a Options) -> Runner<'a> {
        let mut program = self.program.clone();
        program.env.push(("TINYKV_WITHHELD".into(), withheld.join("\n")));
        Runner::new(program, self.course, options, &|_, _, _| ())
    }
}

/// Returns the tests of one `task`, or of the whole `part`, that have points and a kind that `runner` runs.
fn tests_with_points(runner: &Runner<'_>, part: &Part, task: Option<usize>) -> Result<Vec<TestInfo>> {
    let (tasks, mut tests) = (Tasks::of(part)?, runner.list(&part.id)?);
    tests.retain(|test| test.points > 0 && runner.options.kinds.contains(&test.kind));
    tests.retain(|test| {
        test.name != NEEDS_EQUAL_LOGS && (task.is_none() || tasks.of_test(&test.name) == task)
    });
    Ok(tests)
}

/// Returns the functions and types of message that the tasks of `parts` add after the task `number` of `current`.
fn withheld(parts: &[&Part], current: &Part, number: usize) -> Result<Vec<String>> {
    let mut withheld = Vec::new();
    for part in parts {
        let tasks = Tasks::of(part)?;
        for (later, task) in tasks.numbered().filter(|(n, _)| (part.order, *n) > (current.order, number)) {
            let is_withheld = |hole: &&Hole| {
                tasks.of_hole(hole) == Some(later)
                    && !(current.id == "2aa" && LOG_OUTPUT.contains(&hole.name()))
            };
            withheld.extend(part.holes.iter().filter(is_withheld).map(|hole| part.label(&hole.path)));
            withheld.extend(task.receives.iter().map(|kind| format!("receive {kind}")));
            withheld.extend(task.sends.iter().map(|kind| format!("send {kind}")));
        }
    }
    Ok(withheld)
}

/// Makes each function of `parts` in the tree at `out` pass the gate.
fn add_gate(out: &Path, parts: &[&Part]) -> Result<()> {
    let (crates, mut edits) = (Crates::find(out)?, BTreeMap::<PathBuf, Vec<Edit>>::new());
    for (part, hole) in parts.iter().flat_map(|part| part.holes.iter().map(move |hole| (part, hole))) {
        let place = crates.locate(&hole.path)?;
        let (range, body) = (place.body.context("a hole is a function")?, crates.body(&hole.path)?);
        let body = match hole.name() {
            "Raft::step" => format!(
                "let Some(message) = call.receive(message, self.status().term) else {{ return Ok(()) }};\n\
                 let mut message = message;\n{body}"
            ),
            "Raft::take_messages" => format!("call.send({body})"),
            _ => body,
        };
        let text =
            format!("{{ let call = crate::gate::Call::enter({:?});\n{body} }}", part.label(&hole.path));
        edits.entry(place.file).or_default().push(Edit { range, text });
    }
    for (file, edits) in edits {
        std::fs::write(out.join(&file), edit::apply(&course::read_text(out.join(&file))?, &edits)?)?;
    }
    let lib = out.join("raft/src/lib.rs");
    Ok(std::fs::write(&lib, format!("{}\nmod gate {{\n{GATE}}}\n", course::read_text(&lib)?))?)
}
