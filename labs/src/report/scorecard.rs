//! The scorecard: one entry for each test, printed as the tests finish. On a student's terminal, the tests of
//! a topic share one line unless they fail.
//!
//! The lines keep the order of the tests, so that grading the same code twice prints the same text to
//! standard output. Everything that depends on timing goes to standard error.

use std::io::{IsTerminal, Write};
use std::sync::{Arc, Mutex, Weak};
use std::time::{Duration, Instant};

use verdict::{TestInfo, TestKind};

use super::summary::{self, Space};
pub use super::text::short;
use course::manifest::{Course, Part};

use super::text::{
    BAD, FAINT, GOOD, Page, STRONG, columns, count, paint, rows, say, say_on_stderr, width, wrap,
};
use super::topics::Topics;
use super::{explain, screen};
use crate::grade::{Graded, Missing, Options, Status, TestResult, Watch};
use crate::parallel::lock;

/// The time without output after which a new progress line is printed, if the output is not an interactive
/// terminal.
const PROGRESS_LINE_INTERVAL: Duration = Duration::from_secs(8);
/// The interval at which the progress line is redrawn on a terminal.
const REDRAW_INTERVAL: Duration = Duration::from_millis(250);
/// How long a test failure may remain unreported. Results are printed in test order, so a result waits for
/// all earlier tests. If a failure has waited this long, a short notice about it is printed ahead of its
/// turn.
const FAILURE_NOTICE_DELAY_MAX: Duration = Duration::from_millis(500);
/// How long slow tests may hold back the first report.
const REPORT_DELAY_MAX: Duration = Duration::from_secs(5);
/// The rows that an early report leaves for the lines of the tests that are still running.
const EARLY_ROWS_BELOW: usize = 4;
/// Minimum number of free columns for printing a test's description on the same line as its name.
const DESCRIPTION_COLUMNS_MIN: usize = 36;

/// Prints one line with the result of each test, and shows a progress line while tests are running.
pub struct Scorecard(Arc<Mutex<State>>);

struct State {
    width: usize,
    name_width: usize,
    /// Set if the tests of a topic share one line.
    topics: Option<Topics>,
    is_first_part: bool,
    is_live: bool,
    /// Whether a progress line is currently displayed below the scorecard.
    is_progress_shown: bool,
    /// When a line about the running tests was last printed. If the output is not a terminal, another
    /// progress line is printed once `PROGRESS_LINE_INTERVAL` has passed since then.
    last_progress_at: Instant,
    /// The running tests, each with its number of finished seeds and its total number of seeds.
    running: Vec<(String, u64, u64)>,
    /// The failed tests whose results cannot be printed yet, because earlier tests are still running. Each
    /// entry is the test's name and the time at which it finished.
    deferred_failures: Vec<(String, Instant)>,
    /// The names of the failed tests whose reports were printed before the run had ended.
    explained_tests: Vec<String>,
    /// Set in a student's own run, until a report has been printed.
    first_report: Option<FirstReport>,
    /// Set if the reports name the student's functions.
    course: Option<Course>,
}

/// The failures that wait for the first report of a run.
struct FirstReport {
    options: Options,
    failures: Vec<TestResult>,
    first_failed_at: Option<Instant>,
}

impl Scorecard {
    /// Creates a scorecard that prints to this process's terminal.
    pub fn new() -> Scorecard {
        let state = Arc::new(Mutex::new(State {
            width: width(),
            name_width: 0,
            topics: None,
            is_first_part: true,
            is_live: screen::is_live(),
            is_progress_shown: false,
            last_progress_at: Instant::now(),
            running: Vec::new(),
            deferred_failures: Vec::new(),
            explained_tests: Vec::new(),
            first_report: None,
            course: None,
        }));
        let weak = Arc::downgrade(&state);
        std::thread::spawn(move || refresh_progress_periodically(&weak));
        Scorecard(state)
    }

    /// Creates the scorecard of a student's own run. It lists every test only if standard output is not a
    /// terminal, if the environment sets `VERBOSE`, or if `options` select particular tests or runs.
    pub fn for_student(options: &Options) -> Scorecard {
        let is_verbose = std::env::var_os("VERBOSE").is_some_and(|value| !value.is_empty() && value != "0");
        let is_selective = options.test.is_some() || options.seed.is_some() || options.plan.is_some();
        let scorecard = Scorecard::new();
        lock(&scorecard.0).first_report =
            Some(FirstReport { options: options.clone(), failures: Vec::new(), first_failed_at: None });
        if std::io::stdout().is_terminal() && !is_verbose && !is_selective {
            lock(&scorecard.0).topics = Some(Topics::default());
        }
        scorecard
    }

    /// Makes each report name the functions of `course` in which the student should look for the bug.
    #[must_use]
    pub fn naming_functions(self, course: &Course) -> Scorecard {
        lock(&self.0).course = Some(course.clone());
        self
    }

    /// Returns the explanations of the failures in `graded`, like [`explain::failures`], but without those
    /// that this scorecard has already printed.
    pub fn failures(&self, graded: &Graded, options: &Options) -> String {
        let mut state = lock(&self.0);
        state.first_report = None;
        super::notes::advice(graded, options.width)
            + &explain::other_failures(graded, options, state.course.as_ref(), &state.explained_tests)
    }

    fn with_state(&self, print: impl FnOnce(&mut State)) {
        let mut state = lock(&self.0);
        state.clear();
        print(&mut state);
        state.last_progress_at = Instant::now();
        let _ = std::io::stdout().flush();
    }
}

impl Default for Scorecard {
    fn default() -> Scorecard {
        Scorecard::new()
    }
}

/// Updates the progress line periodically, until the printer of test results that owns `state` is dropped.
fn refresh_progress_periodically(state: &Weak<Mutex<State>>) {
    while let Some(state) = state.upgrade() {
        lock(&state).print_progress();
        drop(state);
        std::thread::sleep(REDRAW_INTERVAL);
    }
}

impl State {
    fn clear(&mut self) {
        if std::mem::take(&mut self.is_progress_shown) {
            eprint!("\r\x1b[K");
        }
    }

    /// Returns the first failure among `tests` with its report, for a run that goes on. On a terminal, a long
    /// report ends with its summary, so that the student can act on it without scrolling.
    fn early_report<'a>(
        &self,
        tests: &'a [TestResult],
        options: &Options,
    ) -> Option<(&'a TestResult, String)> {
        let (first, mut report) = explain::first_failure(tests, options, self.course.as_ref())?;
        if std::io::stdout().is_terminal() {
            let space =
                Space { width: self.width, above: rows(&report, self.width), below: EARLY_ROWS_BELOW };
            report += &summary::of_failure(first, options, self.course.as_ref(), &space);
        }
        Some((first, report))
    }

    /// Explains the most basic failure so far, if slow tests have held its report back for too long.
    fn print_overdue_report(&mut self) {
        let is_overdue =
            |first: &mut FirstReport| first.first_failed_at.is_some_and(|at| at.elapsed() > REPORT_DELAY_MAX);
        let Some(first) = self.first_report.take_if(is_overdue) else { return };
        let Some((_, report)) = self.early_report(&first.failures, &first.options) else { return };
        self.clear();
        let note = paint(FAINT, "This is an early report. Other tests are still running.");
        say_on_stderr(&format!("{report}\n{note}"));
    }

    fn print_progress(&mut self) {
        if !self.running.is_empty() {
            self.print_overdue_report();
        }
        while self
            .deferred_failures
            .first()
            .is_some_and(|(_, since)| since.elapsed() > FAILURE_NOTICE_DELAY_MAX)
        {
            self.clear();
            say_on_stderr(&format!(
                "  … the test {} has failed; its report follows once the tests listed before it finish",
                self.deferred_failures.remove(0).0
            ));
        }
        let Some((test, done, total)) = self.running.last() else { return };
        let seeds = if *total > 0 { format!("  {done} of {total}") } else { String::new() };
        let line = format!("  … {}{seeds}", short(test));
        if self.is_live {
            eprint!("\r\x1b[K{line}");
            self.is_progress_shown = true;
        } else if self.last_progress_at.elapsed() > PROGRESS_LINE_INTERVAL {
            eprintln!("{line}");
            self.last_progress_at = Instant::now();
        }
    }
}

impl Watch for Scorecard {
    fn begin(&self, part: &Part, tests: &[TestInfo]) {
        self.with_state(|state| {
            if tests.is_empty() {
                return;
            }
            let names = tests.iter().map(|test| columns(short(&test.name)));
            state.name_width = names.max().unwrap_or(0);
            if let Some(topics) = &mut state.topics {
                *topics = Topics::of(tests);
            }
            if !std::mem::take(&mut state.is_first_part) {
                say("");
            }
            say(format!("{}\n", part_heading(part, tests, state.width)));
        });
    }

    fn progress(&self, test: &str, done: u64, total: u64) {
        let running = &mut lock(&self.0).running;
        running.retain(|(name, ..)| name != test);
        running.push((test.into(), done, total));
    }

    fn arrived(&self, result: &TestResult) {
        let mut state = lock(&self.0);
        state.running.retain(|(name, ..)| *name != result.info.name);
        if result.has_failed() {
            state.deferred_failures.push((result.info.name.clone(), Instant::now()));
            if let Some(first) = &mut state.first_report {
                first.first_failed_at.get_or_insert_with(Instant::now);
                first.failures.push(result.clone());
            }
        }
    }

    fn done(&self, result: &TestResult) {
        self.with_state(|state| {
            state.running.retain(|(name, ..)| *name != result.info.name);
            state.deferred_failures.retain(|(name, _)| *name != result.info.name);
            if state.topics.is_none() || result.has_failed() {
                say(line(result, state.name_width, state.width).trim_end());
            }
            if let Some(lines) = state.topics.as_mut().map(|topics| topics.add(result, state.width)) {
                lines.iter().for_each(say);
            }
        });
    }

    /// Explains the most basic failure, so that the student can work on it while the slower tests run.
    fn unit_tests_done(&self, results: &[TestResult], options: &Options) {
        self.with_state(|state| {
            let Some((first, report)) = state.early_report(results, options) else { return };
            state.first_report = None;
            state.explained_tests.push(first.info.name.clone());
            say(report);
            say(paint(FAINT, "Start with this failure. The slower tests are running now."));
            screen::expect_progress();
        });
    }

    /// Explains the hang at once, because the final report has to wait for a build in the background.
    fn hung(&self, result: &TestResult, options: &Options) {
        self.with_state(|state| {
            state.running.clear();
            state.first_report = None;
            state.explained_tests.push(result.info.name.clone());
            say(format!("\n{}", explain::report(result, options, state.course.as_ref())));
            say(paint(FAINT, "The remaining tests were not run, because they may hang too."));
        });
    }

    fn shrinking(&self, done: usize, total: usize) {
        let mut state = lock(&self.0);
        state.clear();
        state.running.clear();
        // All tests have finished, and a shrunk run makes a better report.
        state.first_report = None;
        state
            .running
            .extend((done < total).then(|| ("shrinking failures".into(), done as u64, total as u64)));
    }
}

/// Returns the message for a test that called an unimplemented function.
pub(crate) fn not_implemented(missing: &Missing) -> String {
    let reference =
        if missing.handout.is_empty() { String::new() } else { format!(", see {}", missing.handout) };
    format!("not implemented yet: {}{reference}", missing.path)
}

/// Returns the last line of the scorecard, with the total points.
pub fn total(graded: &Graded) -> String {
    let total = format!("{}: {}/{} points", graded.target, graded.points, graded.max);
    let sealed: Vec<&str> = graded.sealed.iter().map(|(part, _)| part.as_str()).collect();
    if sealed.is_empty() {
        total
    } else {
        format!("{total}; no points for the parts that were given solved: {}", sealed.join(", "))
    }
}

fn part_heading(part: &Part, tests: &[TestInfo], width: usize) -> String {
    let points: u32 = tests.iter().map(|test| test.points).sum();
    let title = format!("{}: {}", part.target(), part.title);
    let size =
        format!("{}, {}", count(tests.len(), "test", "tests"), count(points as usize, "point", "points"));
    let gap = width.saturating_sub(columns(&title) + columns(&size)).max(2);
    format!("{}{:gap$}{}", paint(STRONG, title), "", paint(FAINT, size))
}

/// Formats the scorecard's entry for one test. If the description does not fit beside the name, it moves to
/// the next line. For a passed unit test it is then omitted, because the name says enough.
pub fn line(result: &TestResult, name_width: usize, width: usize) -> String {
    let (mark, style) = match result.status {
        Status::Passed => ('✔', GOOD),
        Status::Failed | Status::Crashed => ('✘', BAD),
        Status::NotImplemented => ('·', FAINT),
    };
    let points = format!("{}/{}", result.points, result.info.points);
    let name = short(&result.info.name);
    let description = match &result.missing {
        Some(missing) => not_implemented(missing),
        None => result.info.about.clone(),
    };
    let statistics = format_statistics(result);
    let indent = 4 + name_width + 9;
    let head = format!("  {} {name:name_width$}  {points:>5}", paint(style, mark));
    let mut page = Page::new(width);
    if indent + DESCRIPTION_COLUMNS_MIN > width {
        page.line(&head);
        if result.status != Status::Passed || !statistics.is_empty() {
            page.hanging(6, 0, &format!("{description}{statistics}"));
        }
        return page.text;
    }
    for (n, text) in wrap(&format!("{description}{statistics}"), width - indent).iter().enumerate() {
        let text = match text.strip_suffix(&statistics) {
            Some(description) if !statistics.is_empty() => {
                format!("{description}{}", paint(FAINT, &statistics))
            }
            _ => text.clone(),
        };
        match n {
            0 => page.line(&format!("{head}  {text}")),
            _ => page.line(&format!("{:indent$}{text}", "")),
        }
    }
    page.text
}

/// Returns the statistics that are printed next to a passed simulation or exhaustive search. They include the
/// number of runs, and a hash of the first run that shows whether two gradings behaved identically. Returns
/// an empty string for other tests.
fn format_statistics(result: &TestResult) -> String {
    if result.status != Status::Passed || result.info.kind == TestKind::Unit {
        return String::new();
    }
    let runs = match result.cost.runs {
        0 => String::new(),
        runs => format!("  {}", count(runs as usize, "run", "runs")),
    };
    let hash = result.hash.as_ref().map_or(String::new(), |hash| format!("  {hash}"));
    let undecided = match result.cost.undecided {
        0 => String::new(),
        histories => format!("  {} undecided", count(histories as usize, "history", "histories")),
    };
    format!("{runs}{undecided}{hash}")
}
