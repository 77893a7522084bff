//! Parses the grader's JSON result (`docs/src/result.schema.json`), keeping the fields that other formats
//! need.

use std::fmt::Write as _;

use anyhow::{Context, Result};
use course::added_tests::is_hidden;
use course::tasks::Tasks;
use labs::report::json;
use serde::Deserialize;
use serde_json::Value;

/// Maximum length of a text in a converted result, in characters. The JSON result keeps the full text.
const TEXT_MAX: usize = 4_000;
/// The maximum number of lines of a failed test's event log that are kept when a result is converted for a
/// grading platform. The last lines are kept.
const EVENT_LOG_LINES_MAX: usize = 30;

/// The grading result of one submission, parsed from JSON and with its texts sanitized for display.
#[derive(Clone, Debug, Deserialize)]
pub struct Report {
    /// The assignment that was graded, as in `project2aa`.
    pub target: String,
    /// Points earned.
    pub points: u32,
    /// Maximum points.
    pub max: u32,
    /// Exit status of the grader.
    pub status: u8,
    /// Whether all tests of the graded assignment ran.
    pub whole: bool,
    /// The seed from which the random seeds of all simulation runs were derived.
    pub base: u64,
    /// The level of the sandbox. Only the instructor's grader records one.
    sandbox: Option<String>,
    /// Whether the sandbox used Landlock.
    #[serde(default)]
    jailed: bool,
    /// The compile errors or rejection reasons, if no test ran.
    #[serde(default)]
    pub errors: Vec<CompileError>,
    /// The results of the tests, in test order.
    pub tests: Vec<Test>,
    /// The points for each part of the course that was tested. Empty if no test ran.
    ///
    /// A student can skip a part by using an obfuscated copy of its reference solution. Such a part is listed
    /// too, with zero points.
    #[serde(default)]
    pub parts: Vec<PartPoints>,
    /// The course release from which the student's copy was generated, if it is known.
    pub release: Option<String>,
    /// Remarks about the submission, such as changes by the student that the grader did not use.
    #[serde(default)]
    pub notes: Vec<Note>,
}

/// The points of one part.
#[derive(Clone, Debug, Deserialize)]
pub struct PartPoints {
    /// The part's id, such as `2aa`.
    pub part: String,
    /// Points earned.
    pub points: u32,
    /// Maximum points.
    pub max: u32,
}

/// A remark by the grader about a submission, for example that one of its files was ignored. The submission
/// was graded nonetheless.
#[derive(Clone, Debug, Deserialize)]
pub struct Note {
    /// The kind of remark: `rejected`, `replaced` (a change was undone), `ignored` (a file was not used),
    /// `assumed` (the grader guessed how to read the submission), or `review` (the instructor should look at
    /// it).
    pub effect: String,
    /// File and line; empty if the note concerns the whole submission.
    pub at: String,
    /// The text of the note: what the grader found in the submission, and what the reader should do about it.
    pub message: String,
}

/// A compile error, or a reason why the grader rejected the submission.
#[derive(Clone, Debug, Deserialize)]
pub struct CompileError {
    /// File and line; empty if the error has no source location.
    pub at: String,
    /// The first line of the compiler's error message.
    pub message: String,
    /// The compiler's complete error message.
    pub rendered: String,
}

/// The result of one test.
#[derive(Clone, Debug, Deserialize)]
pub struct Test {
    /// Part and name, as in `2aa::one_vote_per_term`.
    pub name: String,
    /// The test's description.
    pub about: String,
    /// The section of the book that explains the tested behaviour.
    pub handout: String,
    /// The outcome of the test.
    pub status: Status,
    /// Points earned.
    pub points: u32,
    /// Maximum points.
    pub max: u32,
    /// Number of seeds that were scheduled to run.
    pub seeds: u64,
    /// Number of seeds that passed, if the test earned partial credit for them.
    pub passed: Option<u64>,
    /// The details of the failure, if the test failed.
    pub failure: Option<Failure>,
    /// The reason why the test process ended, if it ended without reporting a result.
    pub died: Option<String>,
    /// The unimplemented function that the test called, if any.
    pub missing: Option<Missing>,
    /// Seed of the failing run.
    pub seed: Option<u64>,
}

/// The outcome of a test.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    /// The test passed and earns full points.
    Passed,
    /// The code violated a requirement that the test checks.
    Failed,
    /// The process died, or was stopped.
    Crashed,
    /// The test called a function that the student has not implemented yet.
    NotImplemented,
}

/// An unimplemented function that a test called.
#[derive(Clone, Debug, Deserialize)]
pub struct Missing {
    /// The function's item path.
    pub path: String,
    /// The section of the book that explains the function.
    #[serde(default)]
    pub handout: String,
}

/// The details of a failed test.
#[derive(Clone, Debug, Deserialize)]
pub struct Failure {
    /// The violated requirements, with the root cause first.
    pub findings: Vec<Finding>,
    /// The event log: the last relevant events before the failure, oldest first.
    pub story: Vec<String>,
}

/// A violated requirement.
#[derive(Clone, Debug, Deserialize)]
pub struct Finding {
    /// The id of the violated rule, or the test's name for a unit test.
    pub rule: String,
    /// The rule's short title.
    pub title: String,
    /// The sections of the book or the paper that explain the rule.
    pub section: String,
    /// The required behaviour.
    pub promised: String,
    /// The observed behaviour.
    pub seen: String,
    /// The consequences of violating the rule.
    pub why: String,
}

/// Upgrades a JSON result from format 1 to format 2 by adding the two fields that format 2 requires. Format 1
/// did not record the base seed, from which all other seeds are derived, so the default is assumed.
fn upgrade_format_1(result: &mut Value) {
    let status = if result["build"] == "broken" { 2 } else { u8::from(result["points"] != result["max"]) };
    result["status"] = status.into();
    result["base"] = 1.into();
}

impl Report {
    /// Parses a result and sanitizes its texts: removes terminal escapes and bidirectional control
    /// characters, and truncates long texts.
    ///
    /// # Errors
    /// `json` is not a valid result.
    pub fn read(json: &str) -> Result<Report> {
        let mut value: Value =
            serde_json::from_str(json).context("the file is not a grading result: it is not valid JSON")?;
        if json::version(&value)? == 1 {
            upgrade_format_1(&mut value);
        }
        sanitize_json(&mut value);
        let mut report: Report =
            serde_json::from_value(value).context("the grading result is incomplete or malformed")?;
        // In the order of the tasks, a part's first failure is where the student is stuck.
        for tests in report.tests.chunk_by_mut(|previous, next| previous.part() == next.part()) {
            let tasks = Tasks::listed(tests[0].part())?;
            tests.sort_by_cached_key(|test| tasks.of_test(&test.name));
        }
        Ok(report)
    }

    /// Returns the reasons why this result is not fit for a grade, in one line without markup. It is empty if there are none.
    /// Every output that shows the points shows this too.
    pub(crate) fn caveat(&self) -> String {
        let by_grader = self.sandbox_level().is_some();
        let reasons = [
            (
                self.status == 3,
                "a checker failed with an internal error, which the course staff should report",
            ),
            (!self.whole, "some tests were not run"),
            (by_grader && !self.jailed, "the sandbox lacked Landlock"),
            (by_grader && self.base == 1, "it used the same seeds as the students' own runs"),
        ];
        let reasons =
            Vec::from_iter(reasons.into_iter().filter_map(|(applies, reason)| applies.then_some(reason)));
        if reasons.is_empty() {
            String::new()
        } else {
            format!("This result is not a grade: {}.", reasons.join("; "))
        }
    }

    /// Returns the level of the sandbox, if the instructor's grader wrote this result.
    pub(crate) fn sandbox_level(&self) -> Option<&str> {
        // A result to convert may come from a student, and no format escapes the level.
        self.sandbox.as_deref().filter(|level| level.chars().all(|c| c.is_ascii_alphanumeric() || c == '-'))
    }

    /// Returns the [`Report::caveat`] and the level of the sandbox, unless both are absent.
    pub(crate) fn conditions(&self) -> Option<String> {
        let level = self.sandbox_level().map(|level| format!("Sandbox level: {level}.")).unwrap_or_default();
        Some(format!("{} {level}", self.caveat()).trim().to_owned()).filter(|text| !text.is_empty())
    }

    /// Returns the grader's remarks about the submission, such as ignored files, as text with one remark per
    /// line. Those about single changes come last, because a long text is cut.
    pub fn remarks(&self) -> String {
        let mut notes = Vec::from_iter(&self.notes);
        notes.sort_by_key(|note| matches!(&*note.effect, "replaced" | "ignored"));
        let line =
            |note: &Note| format!("{} {}", note.effect, note.at).trim_end().to_owned() + ": " + &note.message;
        cut(&notes.into_iter().map(line).collect::<Vec<_>>().join("\n"), TEXT_MAX)
    }

    /// Returns the text that explains why no test ran: the submission's compile errors, or the reasons why
    /// the grader rejected the submission. Returns an empty string if there are none.
    pub(crate) fn refusal(&self) -> String {
        let texts: Vec<&str> = self.errors.iter().map(|error| error.rendered.trim_end()).collect();
        cut(&texts.join("\n\n"), TEXT_MAX)
    }
}

impl Test {
    /// Returns the id of the test's part, as in `2aa`.
    pub fn part(&self) -> &str {
        self.name.split("::").next().unwrap_or_default()
    }

    /// Returns the test's name without the prefix that names its part.
    pub fn short(&self) -> &str {
        self.name.split_once("::").map_or(&self.name, |(_, name)| name)
    }

    /// Returns a one-line reason for the missing points, or an empty string if the test passed. That of a hidden
    /// test has no details, because they would quote its source.
    pub fn reason(&self) -> String {
        if is_hidden(&self.name) && matches!(self.status, Status::Failed | Status::Crashed) {
            return "A hidden test failed. Your instructor has the details.".to_owned();
        }
        self.reason_for_instructor()
    }

    /// Returns what [`Test::reason`] does, with the details of a hidden test.
    pub(crate) fn reason_for_instructor(&self) -> String {
        let finding = self.failure.as_ref().and_then(|failure| failure.findings.first());
        let reason = match (&self.missing, finding, &self.died) {
            _ if self.status == Status::Passed => String::new(),
            (Some(missing), ..) => format!("not implemented yet: {}", missing.path),
            (None, Some(finding), _) => finding.seen.clone(),
            (None, None, Some(exit_description)) => format!("The test's process {exit_description}."),
            (None, None, None) => "The test failed without a message.".to_owned(),
        };
        reason.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    /// Returns the text that tells the student why this test lost points, or an empty string if it passed.
    /// `base` is the seed from which the grading run derived the random seeds of all its tests.
    pub(crate) fn explanation(&self, base: u64) -> String {
        if self.status == Status::Passed {
            return String::new();
        }
        if is_hidden(&self.name) {
            return self.reason();
        }
        let mut text = String::new();
        let mut add_line = |label: &str, content: &str| {
            if !content.is_empty() {
                let _ = writeln!(text, "{label:9} {}", content.trim_end().replace('\n', "\n          "));
            }
        };
        let failure = self.failure.as_ref();
        match failure.and_then(|failure| failure.findings.first()) {
            Some(finding) => {
                add_line("promised", &finding.promised);
                add_line("seen", &finding.seen);
                add_line("risk", &finding.why);
                add_line("read", if finding.section.is_empty() { &self.handout } else { &finding.section });
            }
            None => {
                add_line("seen", &self.reason());
                add_line("read", &self.handout);
            }
        }
        let event_log = failure.map_or(&[][..], |failure| &failure.story);
        add_line("story", &event_log[event_log.len().saturating_sub(EVENT_LOG_LINES_MAX)..].join("\n"));
        let share = self
            .passed
            .map(|passed| format!("partial credit, because {passed} of {} seeds passed", self.seeds));
        add_line("points", &share.unwrap_or_default());
        add_line("replay", &self.replay(base));
        cut(&text, TEXT_MAX)
    }

    /// Returns the `make` command with which the student can reproduce this test's failure. `base` is the
    /// seed from which the grader derived the seeds of all simulation runs.
    pub(crate) fn replay(&self, base: u64) -> String {
        let base = if base == 1 { String::new() } else { format!(" BASE={base}") };
        let seed = self.seed.map_or(String::new(), |seed| format!(" SEED={seed}{base}"));
        format!("make project{} TEST={}{seed}", self.part(), self.short())
    }
}

/// Sanitizes every string in a JSON value.
fn sanitize_json(value: &mut Value) {
    match value {
        Value::String(text) => *text = strip_control_characters(text),
        Value::Array(values) => values.iter_mut().for_each(sanitize_json),
        Value::Object(fields) => fields.values_mut().for_each(sanitize_json),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// Returns `text` without escape sequences, bidirectional controls, and control characters other than line
/// breaks.
fn strip_control_characters(text: &str) -> String {
    let is_printable = |c: &char| match c {
        '\n' => true,
        '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}' => false,
        c => !c.is_control(),
    };
    let text = anstream::adapter::strip_str(text).to_string().replace('\t', "    ");
    cut(&text.chars().filter(is_printable).collect::<String>(), TEXT_MAX)
}

/// Truncates `text` to `max_chars` characters, and marks the truncation.
pub fn cut(text: &str, max_chars: usize) -> String {
    match text.char_indices().nth(max_chars) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
