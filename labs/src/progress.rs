//! `make progress`: the last result of each part and task, remembered in `.progress.json`.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result};
use course::config::{self, CourseConfig};
use course::handout::Mark;
use course::manifest::{Course, Part};
use course::syntax::Crates;
use course::tasks::{self, Tasks};
use serde::{Deserialize, Serialize};

use crate::grade::untouched::is_untouched;
use crate::grade::{Graded, Status, TestResult, hash_student_sources};
use crate::report::causes;
use crate::report::text::{count, say};
use crate::submission::Note;

/// The file that stores the last result of each part. It is only a cache: if it cannot be read, the parts
/// count as not run.
const FILE: &str = ".progress.json";

/// The last result of one part.
#[derive(Default, Deserialize, Serialize)]
struct LastResult {
    points: u32,
    /// The reason why this course part counts as 0 points, if there is one. The part still has the
    /// obfuscated reference solution (it is sealed), the student's code does not compile, or the grader would
    /// refuse the submission.
    problem: Option<String>,
    /// A hash of the source code of the crates that students edit, taken when the result was recorded.
    sources: String,
    /// The last result of each task that has run, by its number.
    tasks: BTreeMap<usize, TaskResult>,
    /// The number of tasks that the part had then. If an update changes it, `tasks` no longer applies.
    task_count: usize,
}

/// The result of running all tests of one task.
#[derive(Deserialize, Serialize)]
struct TaskResult {
    points: u32,
    has_passed: bool,
}

impl LastResult {
    fn task_points(&self) -> u32 {
        self.tasks.values().map(|task| task.points).sum()
    }

    /// Adds the results of `tasks`, which ran on the code with the hash `sources`.
    fn add(&mut self, tasks: BTreeMap<usize, TaskResult>, sources: &str) {
        // A part keeps its points when an update renumbers its tasks, whose results are then dropped.
        let part_points = if self.points > self.task_points() { self.points } else { 0 };
        if part_points == 0 && self.tasks.keys().all(|number| tasks.contains_key(number)) {
            self.sources = sources.to_owned();
        }
        self.tasks.extend(tasks);
        self.points = self.task_points().max(part_points);
    }

    fn has_passed(&self, task: usize) -> bool {
        self.tasks.get(&task).is_some_and(|task| task.has_passed)
    }
}

fn load(root: &Path) -> BTreeMap<String, LastResult> {
    let bytes = std::fs::read(root.join(FILE)).unwrap_or_default();
    let mut results: BTreeMap<String, LastResult> = serde_json::from_slice(&bytes).unwrap_or_default();
    for (_, last) in results.iter_mut().filter(|(id, last)| last.task_count != task_count(id)) {
        last.tasks.clear();
    }
    results
}

/// Returns whether the last runs of `part` in the tree at `root` passed all of its tests.
pub(crate) fn has_finished(root: &Path, part: &Part) -> bool {
    let has_passed_all = |last: &LastResult| (1..=last.task_count.max(1)).all(|task| last.has_passed(task));
    let last = load(root).remove(&part.id).filter(|last| last.problem.is_none());
    last.is_some_and(|last| last.points >= part.points || has_passed_all(&last))
}

fn task_count(part: &str) -> usize {
    Tasks::listed(part).map_or(0, |tasks| tasks.numbered().count())
}

/// Returns each test that the course grades in `part` by its name, with its result if it is in `graded`.
fn tests_of<'a>(
    root: &Path,
    course: &Course,
    part: &Part,
    graded: &'a Graded,
) -> Result<BTreeMap<String, Option<&'a TestResult>>> {
    let dropped = CourseConfig::load(root, course)?.dropped_tests;
    let names = config::test_names(root, part)?.into_iter().map(|name| format!("{}::{name}", part.id));
    let with_result = |name: String| (name.clone(), graded.tests.iter().find(|test| test.info.name == name));
    Ok(names.filter(|name| !dropped.contains(name)).map(with_result).collect())
}

fn has_too_few_seeds(test: &TestResult) -> bool {
    test.status == Status::Passed && test.seeds < test.info.seeds
}

/// Returns the results of those `tasks` whose `tests` have all run in full, or were cut short by a hang. If
/// `is_stopped` is set, the tests that have not run count as failed.
fn task_results(
    tasks: &Tasks,
    tests: &BTreeMap<String, Option<&TestResult>>,
    is_stopped: bool,
) -> BTreeMap<usize, TaskResult> {
    let result = |number| {
        let task_tests = tests.iter().filter(|(name, _)| tasks.of_test(name) == Some(number));
        let finished = Vec::from_iter(
            task_tests.clone().filter_map(|(_, test)| test.filter(|test| !has_too_few_seeds(test))),
        );
        let has_run_all = finished.len() == task_tests.count();
        let is_complete = has_run_all || is_stopped || finished.iter().any(|test| test.has_hung());
        let has_passed = has_run_all && finished.iter().all(|test| test.status == Status::Passed);
        let points = finished.iter().map(|test| test.points).sum();
        is_complete.then_some((number, TaskResult { points, has_passed }))
    };
    tasks.numbered().filter_map(|(number, _)| result(number)).collect()
}

/// The coverage of a run, and the student's next step.
#[derive(Default)]
pub(crate) struct RunSummary {
    /// The lines that end the run, of which there are at most two.
    pub lines: Vec<String>,
    /// The path of the unwritten function that the next step names.
    pub unwritten: Option<String>,
}

/// Summarizes a run of only some tests or seeds: what it covered of `parts`, and the next step. For a complete run,
/// returns only the next step.
pub(crate) fn run_summary(
    root: &Path,
    course: &Course,
    parts: &[&Part],
    graded: &Graded,
) -> Result<RunSummary> {
    let part_of = |test: &TestResult| parts.iter().copied().find(|part| part.target() == test.target());
    // A part is finished without its optional tests.
    let first = causes::first(&graded.tests).filter(|test| test.info.points > 0 || !graded.whole);
    let mut run_summary = match first.and_then(|test| Some((part_of(test)?, test))) {
        Some((part, test)) => next_step(root, course, part, graded, test)?,
        None => RunSummary::default(),
    };
    if graded.whole {
        return Ok(run_summary);
    }
    if graded.has_skipped_simulations {
        let line = "The simulations wait for the unit tests to pass. ALL=1 runs them anyway.";
        run_summary.lines.insert(0, line.to_owned());
        return Ok(run_summary);
    }
    let mut covered = Vec::from_iter(graded.tests.iter().filter_map(part_of));
    covered.dedup_by_key(|part| part.order);
    let (scope, test_count, next_action) = match covered[..] {
        [] => return Ok(run_summary),
        [part] => coverage(root, course, part, graded)?,
        _ => {
            let sizes = parts.iter().map(|part| Ok(tests_of(root, course, part, graded)?.len()));
            let target = &graded.target;
            (format!("{target}: "), sizes.sum::<Result<_>>()?, format!("run `make {target}`"))
        }
    };
    let seeds = if graded.tests.iter().any(has_too_few_seeds) { ", with fewer seeds" } else { "" };
    let (run_count, test_count) = (graded.tests.len(), count(test_count, "test", "tests"));
    let next = run_summary.lines.pop().unwrap_or(format!("Next: {next_action}."));
    Ok(RunSummary {
        lines: vec![format!("Partial run of {scope}{run_count} of {test_count}{seeds}."), next],
        ..run_summary
    })
}

/// Describes a run of some tests of `part`. Returns the names of the part and of the task that ran in full, the
/// number of tests in the part, and what to do if all tests of the run have passed.
fn coverage(root: &Path, course: &Course, part: &Part, graded: &Graded) -> Result<(String, usize, String)> {
    let (tasks, tests) = (Tasks::of(part)?, tests_of(root, course, part, graded)?);
    let mut run_tasks = graded.tests.iter().map(|test| tasks.of_test(&test.info.name));
    let task = run_tasks.next().flatten().filter(|first| run_tasks.all(|task| task == Some(*first)));
    let completed_task = task.filter(|number| task_results(&tasks, &tests, false).contains_key(number));
    let (target, last) = (part.target(), tasks.numbered().count());
    let scope = completed_task.map_or(String::new(), |number| format!("task {number} of {last}, "));
    let next = completed_task.map(|number| number + 1).or(task);
    let next_action = match tasks.numbered().find(|(number, _)| Some(*number) == next) {
        Some((number, task)) if completed_task.is_some() => {
            format!("task {number} ({}), then run `{}`", task.title, tasks::command(part, number))
        }
        Some((number, _)) => format!("run `{}`", tasks::command(part, number)),
        None => format!("run `make {target}`"),
    };
    Ok((format!("{target}: {scope}"), tests.len(), next_action))
}

/// Returns the line that says what to write or fix in the task of `first`, the test of `part` to pass first.
fn next_step(
    root: &Path,
    course: &Course,
    part: &Part,
    graded: &Graded,
    first: &TestResult,
) -> Result<RunSummary> {
    let tasks = Tasks::of(part)?;
    let task = tasks.of_test(&first.info.name);
    let mut not_passed = Vec::from_iter(graded.tests.iter().filter(|test| test.target() == part.target()));
    not_passed.retain(|test| test.status != Status::Passed && (test.info.points > 0 || !graded.whole));
    not_passed.retain(|test| tasks.of_test(&test.info.name) == task);
    let (crates, mut holes) = (Crates::find(root).ok(), tasks.holes(part));
    holes.retain(|hole| {
        task.is_some()
            && tasks.of_hole(hole) == task
            && crates.as_ref().is_some_and(|crates| is_untouched(crates, part, hole))
    });
    let reached_hole = not_passed.iter().find_map(|test| Some(&test.missing.as_ref()?.path));
    // A test may have stopped in an earlier task or part.
    let is_earlier =
        |path: &&String| part.holes.iter().all(|hole| hole.path != **path || tasks.of_hole(hole) < task);
    let unwritten = reached_hole.filter(is_earlier).or(holes.first().map(|hole| &hole.path)).or(reached_hole);
    // An unwritten stub makes tests fail, whereas a `todo!` only stops them.
    let has_bug = first.has_failed() && holes.iter().all(|hole| hole.stub.is_none());
    let unwritten = unwritten.filter(|_| !has_bug);
    // At the open level, a task has more work than its holes, and may have no holes at all.
    let open_task =
        tasks.numbered().find(|(number, _)| Some(*number) == task && Mark::of_tree(root).is_open_level());
    let fix = open_task.map_or("fix the first failure".to_owned(), |(number, task)| {
        format!("finish task {number} ({}), starting with the first failure", task.title)
    });
    let next_action = unwritten.map_or(fix, |path| {
        match course.hole(path).filter(|(hole_part, _)| hole_part.order > part.order) {
            Some((later_part, _)) => {
                format!("avoid the call of {path}, which you write only in part {}", later_part.id)
            }
            None => {
                let place = crates.as_ref().and_then(|crates| crates.line_of(path).ok());
                let task = open_task.map(|(number, task)| format!("for task {number} ({}), ", task.title));
                format!(
                    "{}write {path}{}",
                    task.unwrap_or_default(),
                    place.map(|(file, line)| format!(" ({}:{line})", file.display())).unwrap_or_default()
                )
            }
        }
    });
    let command = task.map_or(format!("make {}", part.target()), |number| tasks::command(part, number));
    Ok(RunSummary {
        lines: vec![format!("Next: {next_action}, then run `{command}`.")],
        unwritten: unwritten.cloned(),
    })
}

/// Saves the results of `parts` for `make progress`. Of a run of only some tests or seeds, it saves the tasks
/// that ran in full.
///
/// # Errors
/// The file cannot be written.
pub fn record(root: &Path, course: &Course, parts: &[&Part], graded: &Graded) -> Result<()> {
    let (mut results, mut changed) = (load(root), Vec::new());
    for part in parts {
        let (all_tasks, tests) = (Tasks::of(part)?, tests_of(root, course, part, graded)?);
        // A failed unit test stops the simulations of its part, whose earlier points then no longer count.
        let is_stopped =
            graded.has_skipped_simulations && tests.values().flatten().any(|test| test.has_failed());
        let mut tasks = task_results(&all_tasks, &tests, is_stopped);
        let has_run = |number| {
            tests.iter().any(|(name, test)| test.is_some() && all_tasks.of_test(name) == Some(number))
        };
        tasks.retain(|number, _| has_run(*number) || !graded.is_filtered);
        changed.extend((graded.whole || !tasks.is_empty()).then_some((part, tasks)));
    }
    if changed.is_empty() {
        return Ok(());
    }
    let sources = hash_student_sources(root, course)?;
    for (part, tasks) in changed {
        let tests = graded.tests.iter().filter(|test| test.target() == part.target());
        let problem = if graded.sealed.iter().any(|(id, _)| *id == part.id) {
            Some("sealed")
        } else if graded.broken.is_some() {
            Some("does not compile")
        } else {
            graded.notes.iter().any(Note::is_rejection).then_some("the grader would reject the tree")
        };
        let last = results.entry(part.id.clone()).or_default();
        if graded.whole {
            let points = tests.map(|test| test.points).sum();
            *last = LastResult { points, sources: sources.clone(), tasks, ..LastResult::default() };
        } else {
            last.add(tasks, &sources);
        }
        last.task_count = task_count(&part.id);
        last.problem = problem.map(Into::into);
        if problem.is_some() {
            last.points = 0;
        }
    }
    std::fs::write(root.join(FILE), serde_json::to_vec_pretty(&results)?)
        .with_context(|| format!("cannot write {FILE}"))
}

/// Prints the last result of each graded part, and the tasks of the unfinished ones.
///
/// # Errors
/// The tree cannot be read.
pub fn show(root: &Path) -> Result<()> {
    let course = config::graded_course(root)?;
    let (config, results, sources) =
        (CourseConfig::load(root, &course)?, load(root), hash_student_sources(root, &course)?);
    let (mut points, mut max, mut weighted, mut weights) = (0, 0, 0.0, 0.0);
    for part in config.graded_parts(&course) {
        let last = results.get(&part.id);
        let remarks = match last {
            None => vec!["not run yet"],
            Some(last) => {
                let edited = (last.sources != sources).then_some("code changed since this run");
                last.problem.as_deref().into_iter().chain(edited).collect()
            }
        };
        let earned = last.map_or(0, |last| last.points);
        let score = format!("{}/{}", last.map_or("-".to_owned(), |_| earned.to_string()), part.points);
        say(format!("{:16}{score:>9}  {:43}  {}", part.target(), part.title, remarks.join("; ")).trim_end());
        if let Some(last) = last {
            task_lines(part, last)?.iter().for_each(say);
        }
        if !part.is_optional() {
            (points, max) = (points + earned, max + part.points);
        } else if config.parts.is_none() && !config.weights.contains_key(&part.id) {
            // The instructor has not chosen this part.
            continue;
        }
        weights += config.weight(part);
        weighted += config.weight(part) * f64::from(earned) / f64::from(part.points.max(1));
    }
    say(format!("{:16}{:>9}", "total", format!("{points}/{max}")));
    if !config.weights.is_empty() {
        say(format!(
            "With the weights of this course, that is {weighted:.2} of {weights} points in the gradebook."
        ));
    }
    Ok(())
}

/// Returns a line for each task of `part`, unless none has run or all have passed.
fn task_lines(part: &Part, last: &LastResult) -> Result<Vec<String>> {
    let tasks = Tasks::of(part)?;
    if last.tasks.is_empty() || tasks.numbered().all(|(number, _)| last.has_passed(number)) {
        return Ok(Vec::new());
    }
    let lines = tasks.numbered().map(|(number, task)| {
        let result = last.tasks.get(&number);
        let state =
            result.map_or("not run yet", |task| if task.has_passed { "passed" } else { "not passed" });
        format!("  {:12}{state:>11}  {}", tasks::filter(number), task.title)
    });
    Ok(lines.collect())
}

#[cfg(test)]
mod tests {
    use stamper::{Open, Stamper};
    use verdict::{TestInfo, TestKind};

    use super::*;

    fn root() -> &'static Path {
        Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
    }

    /// Returns a run in which each test of task `number` has passed and earned one point.
    fn run_of(part: &Part, number: usize) -> Graded {
        let mut names = config::test_names(root(), part).unwrap();
        names.retain(|name| Tasks::of(part).unwrap().of_test(name) == Some(number));
        let passed = |name| {
            let (name, (about, handout)) = (format!("{}::{name}", part.id), Default::default());
            let info =
                TestInfo { name, points: 1, about, handout, kind: TestKind::Unit, seeds: 0, limit_ms: 0 };
            TestResult { status: Status::Passed, points: 1, ..TestResult::new(&info) }
        };
        Graded { tests: names.iter().map(passed).collect(), ..Graded::default() }
    }

    #[test]
    fn a_partial_run_reports_its_coverage_and_the_next_step() {
        let course = Course::load(root()).unwrap();
        let part = course.part("2c-raft").unwrap();
        let check = |number, change: fn(&mut Graded), covered: &str, next: &str| {
            let mut graded = run_of(part, number);
            change(&mut graded);
            let lines = run_summary(root(), &course, &[part], &graded).unwrap().lines;
            assert!(lines[0].contains(covered) && lines[1].contains(next), "{lines:?}");
        };
        check(1, |_| (), "task 1 of 2", "TEST=task2`");
        check(2, |_| (), "task 2 of 2", "`make project2c-raft`");
        check(1, |run| run.tests[1].status = Status::Failed, "task 1 of 2", "TEST=task1`");
        check(1, |run| run.tests.truncate(1), ": 1 of ", "TEST=task1`");
        check(2, |run| run.tests[0].info.seeds = 9, "fewer seeds", "TEST=task2`");
    }

    #[test]
    fn a_complete_run_names_the_next_function_of_the_chapter() {
        let (stamper, tree) = (Stamper::new(root()).unwrap(), tempfile::tempdir().unwrap());
        stamper.stamp(&Open::From("2aa".into()), tree.path(), false).unwrap();
        let next = |id, statuses: [Status; 2]| {
            let part = stamper.course().part(id).unwrap();
            let tests = (1..).zip(statuses).flat_map(|(number, status)| {
                run_of(part, number).tests.into_iter().map(move |test| TestResult { status, ..test })
            });
            let graded = Graded { tests: tests.collect(), whole: true, ..Graded::default() };
            run_summary(tree.path(), stamper.course(), &[part], &graded).unwrap().lines.concat()
        };
        let source = course::read_text(tree.path().join("raft/src/raft.rs")).unwrap();
        let line = source.lines().position(|line| line.contains("fn draw_election_timeout")).unwrap() + 1;
        assert_eq!(
            next("2aa", [Status::NotImplemented, Status::Failed]),
            format!(
                "Next: write raft::raft::Raft::draw_election_timeout (raft/src/raft.rs:{line}), then run \
                 `make project2aa TEST=task1`."
            )
        );
        assert!(next("2aa", [Status::Passed, Status::NotImplemented]).contains("on_higher_term"));
        assert!(next("2aa", [Status::Failed, Status::NotImplemented]).contains("fix the first failure"));
        assert!(next("2ab", [Status::Passed, Status::Failed]).contains("is_up_to_date"), "a stub");
        assert_eq!(next("2aa", [Status::Passed; 2]), "");
    }

    #[test]
    fn a_failed_unit_test_withdraws_the_points_of_the_skipped_simulations() {
        let (stamper, tree) = (Stamper::new(root()).unwrap(), tempfile::tempdir().unwrap());
        stamper.stamp(&Open::From("2c-raft".into()), tree.path(), false).unwrap();
        let (course, part) = (stamper.course(), stamper.course().part("2c-raft").unwrap());
        let mut graded = run_of(part, 1);
        graded.tests.extend(run_of(part, 2).tests);
        record(tree.path(), course, &[part], &graded).unwrap();
        assert!(has_finished(tree.path(), part));

        graded.tests.pop();
        (graded.tests[0].status, graded.tests[0].points) = (Status::Failed, 0);
        graded.has_skipped_simulations = true;
        record(tree.path(), course, &[part], &graded).unwrap();
        let last = &load(tree.path())[&part.id];
        assert_eq!((last.points as usize, last.has_passed(2)), (graded.tests.len() - 1, false));
    }

    #[test]
    fn the_results_of_renumbered_tasks_are_dropped() {
        let tree = tempfile::tempdir().unwrap();
        let old = r#"{"2aa": {"points": 90, "sources": "", "task_count": 1,
            "tasks": {"1": {"points": 90, "has_passed": true}}}}"#;
        std::fs::write(tree.path().join(FILE), old).unwrap();
        let last = &load(tree.path())["2aa"];
        assert_eq!((last.points, last.tasks.len()), (90, 0));
    }

    #[test]
    fn task_points_add_up_without_losing_the_points_of_renumbered_tasks() {
        let task = |number, points| [(number, TaskResult { points, has_passed: true })].into();
        let mut last = LastResult::default();
        last.add(task(1, 9), "first");
        last.add(task(2, 7), "second");
        last.add(task(2, 5), "third");
        assert_eq!((last.points, last.sources.as_str()), (14, "first"));
        last = LastResult { points: 90, sources: "old".into(), ..LastResult::default() };
        last.add(task(1, 9), "new");
        assert_eq!((last.points, last.sources.as_str()), (90, "old"));
    }
}
