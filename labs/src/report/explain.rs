//! Explains a failed test: the requirement, the observed behaviour, why it matters, what to read, and how to
//! reproduce the failure.

use verdict::{Finding, Strength, TestKind};

pub use super::essentials::reading_list;
use course::manifest::Course;

use super::summary::{self, Space, heading, report_heading, write_event};
use super::text::{BAD, NARROWEST, Page, count, paint, rows, sanitize, short, wrap};
use super::{causes, essentials};
use crate::grade::build::CompileErrors;
use crate::grade::{Graded, Options, Size, TestResult};

/// The rows that are left for the lines after the compile errors, such as the score.
const ROWS_AFTER_ERRORS: usize = 2;
/// Number of reasons for failure that are explained in full. Further failed tests are only listed by name.
const FULL_REPORTS_MAX: usize = 4;

/// Returns the explanations of all failures in `graded`, or an empty string if there are none. The most basic
/// failure comes first, and tests that failed for the same reason share one explanation.
pub fn failures(graded: &Graded, options: &Options) -> String {
    other_failures(graded, options, None, &[])
}

/// Returns the failure among `tests` that the student should fix first, and its explanation. Returns `None` if
/// there is none, or if a function has to be written before.
pub(super) fn first_failure<'a>(
    tests: &'a [TestResult],
    options: &Options,
    course: Option<&Course>,
) -> Option<(&'a TestResult, String)> {
    causes::first(tests).filter(|test| test.has_failed())?;
    let group = causes::group_by_reason(tests).into_iter().next()?;
    let others = same_cause_line(&group[1..], options.width);
    Some((group[0], format!("\n{}{others}", report(group[0], options, course))))
}

/// Does what [`failures`] does, but only refers to the explanations of the tests in `printed`.
pub(crate) fn other_failures(
    graded: &Graded,
    options: &Options,
    course: Option<&Course>,
    printed: &[String],
) -> String {
    let groups = causes::group_by_reason(&graded.tests);
    let (explained, listed) = groups.split_at(groups.len().min(FULL_REPORTS_MAX));
    let mut page = Page::new(options.width);
    for group in explained {
        let (first, mut others) = (group[0], group[1..].to_vec());
        page.line("");
        if printed.contains(&first.info.name) {
            page.line(&heading(first, "its report is above"));
            // That report has named the unit tests.
            others.retain(|test| test.info.kind != TestKind::Unit);
        } else {
            page.text += &report(first, options, course);
        }
        page.text += &same_cause_line(&others, options.width);
    }
    if !listed.is_empty() {
        let unexplained = Vec::from_iter(listed.iter().flatten().map(|result| short(&result.info.name)));
        let tests = count(unexplained.len(), "more test", "more tests");
        page.line(&format!("\n{tests} failed too; add TEST=name to see the report of one:"));
        page.hanging(4, 0, &unexplained.join(", "));
    }
    page.text
}

/// Returns one line that counts `tests`, and names as many as fit. Returns an empty string if there are none.
fn same_cause_line(tests: &[&TestResult], width: usize) -> String {
    let names = Vec::from_iter(tests.iter().map(|test| short(&test.info.name)));
    let line = |shown: usize| {
        let rest = (shown < names.len()).then_some("…");
        let listed = Vec::from_iter(names[..shown].iter().copied().chain(rest)).join(", ");
        let mut page = Page::new(width);
        page.item("same cause", &format!("{}: {listed}", count(names.len(), "more test", "more tests")));
        page.text
    };
    let single_line = (1..=names.len()).rev().map(line).find(|text| text.lines().count() == 1);
    single_line.unwrap_or_else(|| if names.is_empty() { String::new() } else { line(1) })
}

/// Returns the explanation of one failed test.
pub fn failure(result: &TestResult, options: &Options) -> String {
    report(result, options, None)
}

/// Does what [`failure`] does. If `course` is given, also names the student's functions to look at.
pub(crate) fn report(result: &TestResult, options: &Options, course: Option<&Course>) -> String {
    let mut page = Page::new(options.width);
    page.line(&report_heading(result));
    essentials::of(result, course).iter().for_each(|(label, text)| page.item(label, text));
    if let Some(failure) = &result.failure {
        // A unit test may fail in the same way as the basic step that it depends on.
        let is_new = |other: &&Finding| {
            result.info.kind != TestKind::Unit || !causes::is_same(other, &failure.findings[0])
        };
        for other in failure.findings.iter().skip(1).filter(is_new) {
            let label = if other.strength == Strength::Should { "perhaps" } else { "also" };
            let section = if other.section.is_empty() { &result.info.handout } else { &other.section };
            page.item(label, &format!("{} ({section}): {}", other.title, other.seen));
        }
        if !failure.story.is_empty() {
            page.item("story", "events before the failure, oldest first");
            failure.story.iter().for_each(|event| write_event(&mut page, event));
        }
    }
    let (label, stubs) = essentials::stubs(result);
    page.item(label, &stubs);
    write_failing_run(&mut page, result);
    write_replay_commands(&mut page, result, options);
    page.text
}

/// Writes which simulation run failed, and how much smaller it became when it was minimized.
fn write_failing_run(page: &mut Page, result: &TestResult) {
    let Some(failure) = &result.failure else { return };
    if result.saved {
        page.item("run", "replayed from a failure that an earlier run saved; it still fails");
    } else if let Some(seed) = result.seed {
        let passed = match failure.passed_before {
            0 => "the first seed tried".into(),
            n => format!("after {} passed", count(n as usize, "seed", "seeds")),
        };
        page.item("run", &format!("seed {seed}, {passed}"));
    }
    if let Some(passed) = result.passed {
        page.item(
            "points",
            &format!(
                "partial credit, because {passed} of {} passed",
                count(result.seeds as usize, "seed", "seeds")
            ),
        );
    }
    let size = |size: Size| {
        if size.steps > 0 {
            return format!("{} peers, {}", size.nodes, count(size.steps, "step", "steps"));
        }
        let faults = count(size.faults, "fault", "faults");
        // A plan lists only scripted operations. Its clients may send requests all the time.
        if size.operations == 0 {
            return format!("{} peers, {faults}", size.nodes);
        }
        let operations = count(size.operations, "operation", "operations");
        format!("{} peers, {faults}, {operations}", size.nodes)
    };
    if let (Some(original_size), Some(plan)) = (result.found, &failure.plan) {
        let current_size = Size::of(plan);
        let events = count(failure.events as usize, "event", "events");
        let mut description = format!("{}, {events}", size(current_size));
        if result.smaller && current_size != original_size {
            description.push_str(&format!(" (shrunk from: {})", size(original_size)));
        }
        if result.cut_short {
            description.push_str("; shrinking stopped at its limit, so a smaller failing run may exist");
        }
        page.item("size", &description);
    }
}

/// Writes the commands that reproduce the failure.
fn write_replay_commands(page: &mut Page, result: &TestResult, options: &Options) {
    let plan = options.plan_path.as_ref().or(result.plan_file.as_ref());
    let seed = result.replay_seed(options);
    page.command("replay", &result.replay(options));
    if let Some(plan) = plan {
        if let Some(seed) = &seed {
            page.command("original", seed);
        }
        // A run whose steps are all fixed would not change with another noise seed.
        page.command(
            "after a fix",
            &match result.info.kind {
                TestKind::Search => result.again(),
                _ => format!("make fixcheck PLAN={}", plan.display()),
            },
        );
    }
    if result.has_hung() {
        // Other parts may have a test of the same name.
        let debug = result.replay(options).replacen(&result.target(), "debug", 1);
        let part = result.info.name.split("::").next().unwrap_or_default();
        return page.command("debug", &debug.replacen("TEST=", &format!("TEST={part}::"), 1));
    }
    match &result.trace_file {
        Some(file) => page.item("picture", &format!("{} (open it in a browser)", file.display())),
        None if plan.is_some() || seed.is_some() => {
            page.command("picture", &format!("{} TRACE=1", result.replay(options)));
        }
        None if options.trace => page.item(
            "picture",
            "none, because a unit test has no simulated time or network to draw. The report shows all that \
             the test has recorded, including what your code printed",
        ),
        None => {}
    }
}

/// Returns the text that is printed instead of the test results when the code does not compile, wrapped to
/// `width` columns. `is_student_crate` is `true` if the errors are in a crate that students edit, and `false`
/// if they are in the tests. If the text does not fit on a screen, it ends with the start of the first error.
pub fn compile_errors(errors: &CompileErrors, is_student_crate: bool, width: usize) -> String {
    let n = count(errors.errors.len(), "error", "errors");
    let head = if is_student_crate {
        format!(
            "`{}` does not compile ({n}): fix the compile error first, nothing was graded.",
            errors.crate_name
        )
    } else {
        format!(
            "The tests do not compile against your code ({n} in `{}`): a public item was removed or its \
             signature changed. Restore it as it was given; nothing was graded.",
            errors.crate_name
        )
    };
    let mut page = Page::new(width);
    for error in errors.errors.iter().take(8) {
        page.line(&format!("{}\n", sanitize(error.rendered.trim_end())));
    }
    if errors.errors.len() > 8 {
        page.line(&format!("… and {} more\n", errors.errors.len() - 8));
    }
    let end = String::from_iter(wrap(&head, width).iter().map(|line| paint(BAD, line) + "\n"));
    let (above, below) = (rows(&page.text, NARROWEST), rows(&end, NARROWEST).len() + ROWS_AFTER_ERRORS);
    page.text + &summary::of_compile_errors(errors, &Space { width: NARROWEST, above, below }) + &end
}
