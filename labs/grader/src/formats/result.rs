//! Our own result, read again: of `docs/src/result.schema.json`, what others are told.

use std::fmt::Write as _;

use anyhow::{Context, Result};
use labs::report::json;
use serde::Deserialize;
use serde_json::Value;

/// Longest text of a result that is passed on, in characters; the result itself has the rest.
const TEXT_MAX: usize = 4_000;
/// Lines of a story that are passed on: the last ones.
const STORY_MAX: usize = 30;

/// A result.
#[derive(Clone, Debug, Deserialize)]
pub struct Report {
    /// What was graded, as in `project2aa`.
    pub target: String,
    /// Points reached.
    pub points: u32,
    /// Points that there are.
    pub max: u32,
    /// Exit status of the grader.
    pub status: u8,
    /// Did all tests run?
    pub whole: bool,
    /// All seeds derive from it.
    pub base: u64,
    /// Why nothing was run.
    #[serde(default)]
    pub errors: Vec<CompileError>,
    /// The tests, in order.
    pub tests: Vec<Test>,
    /// Points of each part that was run or is sealed. Empty if nothing was run.
    #[serde(default)]
    pub parts: Vec<PartPoints>,
    /// The release that the student's tree was stamped from, if it is known.
    pub release: Option<String>,
    /// The changes that the grader did not use.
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

/// A remark about a submission that did not prevent grading.
#[derive(Clone, Debug, Deserialize)]
pub struct Note {
    /// `rejected`, `replaced`, `ignored`, `assumed`, or `review` for something that the instructor should
    /// look at.
    pub effect: String,
    /// File and line; empty if the note concerns the whole submission.
    pub at: String,
    /// What was found, and what to do.
    pub message: String,
}

/// What the compiler, or the grader, refused.
#[derive(Clone, Debug, Deserialize)]
pub struct CompileError {
    /// File and line; empty if it has no place.
    pub at: String,
    /// First line.
    pub message: String,
    /// All of it.
    pub rendered: String,
}

/// One test.
#[derive(Clone, Debug, Deserialize)]
pub struct Test {
    /// Part and name, as in `2aa::one_vote_per_term`.
    pub name: String,
    /// What it shows.
    pub about: String,
    /// Section that explains it.
    pub handout: String,
    /// How it ended.
    pub status: Status,
    /// Points reached.
    pub points: u32,
    /// Points that there are.
    pub max: u32,
    /// Seeds that it was to run.
    pub seeds: u64,
    /// Seeds that passed, if points are given for their share.
    pub passed: Option<u64>,
    /// Why it failed.
    pub failure: Option<Failure>,
    /// How the process ended, if it did not report.
    pub died: Option<String>,
    /// The hole that was called.
    pub missing: Option<Missing>,
    /// Seed of the failing run.
    pub seed: Option<u64>,
}

/// How a test ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub enum Status {
    /// Full points.
    Passed,
    /// A promise was broken.
    Failed,
    /// The process died, or was stopped.
    Crashed,
    /// A hole was called.
    NotImplemented,
}

/// A hole that was called.
#[derive(Clone, Debug, Deserialize)]
pub struct Missing {
    /// Its path.
    pub path: String,
}

/// Why a test failed.
#[derive(Clone, Debug, Deserialize)]
pub struct Failure {
    /// What was broken, the cause first.
    pub findings: Vec<Finding>,
    /// The last events that matter, oldest first.
    pub story: Vec<String>,
}

/// A broken promise.
#[derive(Clone, Debug, Deserialize)]
pub struct Finding {
    /// Name of the rule; for exact tests that of the test.
    pub rule: String,
    /// The rule in a few words.
    pub title: String,
    /// Where to read.
    pub section: String,
    /// What was promised.
    pub promised: String,
    /// What was seen instead.
    pub seen: String,
    /// What goes wrong later.
    pub why: String,
}

/// Adds the two fields that format 2 requires. Format 1 did not record the base seed, so the default is assumed.
fn upgrade_format_1(result: &mut Value) {
    let status = if result["build"] == "broken" { 2 } else { u8::from(result["points"] != result["max"]) };
    result["status"] = status.into();
    result["base"] = 1.into();
}

impl Report {
    /// Reads a result. Nothing in it can steer a terminal, turn text around or be endless any more.
    ///
    /// # Errors
    /// A text that is no result of ours.
    pub fn read(json: &str) -> Result<Report> {
        let mut value: Value = serde_json::from_str(json).context("this is no result: it is not JSON")?;
        if json::version(&value)? == 1 {
            upgrade_format_1(&mut value);
        }
        tame(&mut value);
        serde_json::from_value(value).context("this is no whole result")
    }

    /// Why this is no grade; empty if it is one.
    pub fn caveat(&self) -> &'static str {
        match (self.status, self.whole) {
            (3, _) => {
                "A check has run into a bug of its own: this is no grade. Please tell those who run the course."
            }
            (_, false) => "Not all tests have run: this is no grade.",
            (_, true) => "",
        }
    }

    /// Returns the notes of the submission rules as text, one per line.
    pub fn remarks(&self) -> String {
        let line =
            |note: &Note| format!("{} {}", note.effect, note.at).trim_end().to_owned() + ": " + &note.message;
        cut(&self.notes.iter().map(line).collect::<Vec<_>>().join("\n"), TEXT_MAX)
    }

    /// What was wrong before anything ran, in words; empty if nothing was.
    pub fn refusal(&self) -> String {
        let texts: Vec<&str> = self.errors.iter().map(|error| error.rendered.trim_end()).collect();
        cut(&texts.join("\n\n"), TEXT_MAX)
    }
}

impl Test {
    /// Part of the test, as in `2aa`.
    pub fn part(&self) -> &str {
        self.name.split("::").next().unwrap_or_default()
    }

    /// Name without its part.
    pub fn short(&self) -> &str {
        self.name.split_once("::").map_or(&self.name, |(_, name)| name)
    }

    /// Why points are missing, in a line; empty if the test has passed.
    pub fn reason(&self) -> String {
        let finding = self.failure.as_ref().and_then(|failure| failure.findings.first());
        let reason = match (&self.missing, finding, &self.died) {
            _ if self.status == Status::Passed => String::new(),
            (Some(missing), ..) => format!("not implemented yet: {}", missing.path),
            (None, Some(finding), _) => finding.seen.clone(),
            (None, None, Some(how)) => format!("The test's process {how}."),
            (None, None, None) => "It failed without a word.".to_owned(),
        };
        reason.split_whitespace().collect::<Vec<_>>().join(" ")
    }

    /// Why points are missing, with what a student needs to go on; empty if the test has passed. `base`: that of the report.
    pub fn explanation(&self, base: u64) -> String {
        if self.status == Status::Passed {
            return String::new();
        }
        let mut text = String::new();
        let mut say = |label: &str, what: &str| {
            if !what.is_empty() {
                let _ = writeln!(text, "{label:9} {}", what.trim_end().replace('\n', "\n          "));
            }
        };
        let failure = self.failure.as_ref();
        match failure.and_then(|failure| failure.findings.first()) {
            Some(finding) => {
                say("promised", &finding.promised);
                say("seen", &finding.seen);
                say("why", &finding.why);
                say("read", if finding.section.is_empty() { &self.handout } else { &finding.section });
            }
            None => {
                say("seen", &self.reason());
                say("read", &self.handout);
            }
        }
        let story = failure.map_or(&[][..], |failure| &failure.story);
        say("story", &story[story.len().saturating_sub(STORY_MAX)..].join("\n"));
        let share = self.passed.map(|passed| format!("for the {passed} of {} seeds that pass", self.seeds));
        say("points", &share.unwrap_or_default());
        say("replay", &self.replay(base));
        cut(&text, TEXT_MAX)
    }

    /// The command that runs the failing run again, in a student's own tree.
    pub fn replay(&self, base: u64) -> String {
        let base = if base == 1 { String::new() } else { format!(" BASE={base}") };
        let seed = self.seed.map_or(String::new(), |seed| format!(" SEED={seed}{base}"));
        format!("make project{} TEST={}{seed}", self.part(), self.short())
    }
}

/// Tames every text.
fn tame(value: &mut Value) {
    match value {
        Value::String(text) => *text = plain(text),
        Value::Array(values) => values.iter_mut().for_each(tame),
        Value::Object(fields) => fields.values_mut().for_each(tame),
        Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}

/// A text without escapes, without control characters but for line ends, and without those that turn the text around them.
fn plain(text: &str) -> String {
    let is_fine = |c: &char| match c {
        '\n' => true,
        '\u{200b}'..='\u{200f}' | '\u{2028}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}' => false,
        c => !c.is_control(),
    };
    let text = anstream::adapter::strip_str(text).to_string().replace('\t', "    ");
    cut(&text.chars().filter(is_fine).collect::<String>(), TEXT_MAX)
}

/// The first characters of a text, with a mark if there were more.
pub fn cut(text: &str, most: usize) -> String {
    match text.char_indices().nth(most) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}
