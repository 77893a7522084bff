//! Reads and writes `class.toml` in the grader's output folder. The file holds the class roster, and records
//! who made each submission. If a student submitted several times, it also records in which order.
//!
//! This information is kept out of `grades.csv`, so that the columns and signatures of that file stay
//! compatible with earlier releases.

use std::collections::BTreeMap;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use crate::download::names::split_copy;
use crate::download::{Download, Origin, Platform};
use crate::formats::put;
use crate::gradebook::{Gradebook, VERSION, VERSION_FILE, check_version};
use crate::report::similar::Alike;
use crate::roster::Roster;

/// The name of `class.toml`, a file in the grader's output folder. The file stores the roster, the origin of
/// each submission, and the version of the folder's format.
pub const FILE: &str = VERSION_FILE;

/// The contents of `class.toml`: the roster, and the origin of each graded submission.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Ledger {
    version: i64,
    /// The number of `grade-all` runs so far.
    pub runs: u32,
    /// The assignment that `grade-all` graded last, such as `project2aa`.
    pub latest: String,
    /// The roster that the instructor supplied most recently.
    pub roster: Option<Roster>,
    /// The submission records of each graded assignment, by its name, such as `project2aa`.
    pub targets: BTreeMap<String, Target>,
}

/// The records of all submissions for one assignment, such as `project2aa`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Target {
    /// The files and folders of the bulk download that the last `grade-all` run did not grade, each with the
    /// reason.
    pub skipped: Vec<(String, String)>,
    /// Pairs of similar submissions.
    pub similar: Vec<Alike>,
    /// The submissions, by their names in `grades.csv`.
    pub submissions: BTreeMap<String, Record>,
}

/// The facts about a submission that its test result does not contain, such as who submitted it and when it
/// arrived.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Record {
    /// The number of the `grade-all` run that first saw this version of the submission.
    pub run: u32,
    /// The path of the bulk download that most recently contained the submission.
    pub source: String,
    /// Whether the submission contains any file other than documents such as PDF reports.
    pub has_code: bool,
    /// The reason why the last `grade-all` run produced no result for this submission, if it produced none.
    pub error: Option<String>,
    /// A warning for the instructor about how this submission's files were chosen, for example that a newer
    /// upload was not used. Usually empty.
    pub remark: String,
    /// Who made the submission, and a number that orders it among the other submissions of the same students.
    pub origin: Origin,
}

impl Record {
    fn new(run: u32, source: &str, origin: Origin) -> Record {
        Record { run, source: source.to_owned(), has_code: true, error: None, remark: String::new(), origin }
    }

    /// Returns whether this submission is known to be later than `other`.
    pub fn is_later_than(&self, other: &Record) -> bool {
        let [one, two] = [&self.origin, &other.origin];
        let is_comparable = one.platform == two.platform && one.position.is_some() && two.position.is_some();
        let is_copy = || {
            let [one, two] =
                [one, two].map(|origin| origin.submitters.first().map(|by| split_copy(&by.label).0));
            one == two
        };
        if is_comparable && (one.platform != Platform::Plain || (self.run == other.run && is_copy())) {
            one.position > two.position
        } else {
            self.run > other.run
        }
    }
}

impl Ledger {
    /// Reads `class.toml` from the output folder `out`, if that file exists. It holds the roster, and records
    /// who made each submission.
    ///
    /// `book` holds the grades in the same folder. It may include submissions that an older grader did not
    /// record in `class.toml`. Each of those gets a default record.
    ///
    /// # Errors
    /// The file is damaged, or a newer grader wrote it.
    pub fn open(out: &Path, book: &Gradebook) -> Result<Ledger> {
        check_version(out)?;
        let file = out.join(FILE);
        let mut ledger = Ledger::default();
        if file.exists() {
            let damaged =
                || format!("cannot read {}: restore it, or delete it and grade again", file.display());
            let table: toml::Table =
                std::fs::read_to_string(&file).with_context(damaged)?.parse().with_context(damaged)?;
            table.get("version").and_then(toml::Value::as_integer).with_context(damaged)?;
            ledger = table.try_into().with_context(damaged)?;
            let students = ledger.roster.as_ref().map_or(&[][..], |roster| &roster.students);
            ensure!(students.iter().flat_map(|s| &s.partners).all(|n| *n < students.len()), damaged());
        }
        ledger.version = VERSION;
        for grade in book.grades() {
            let records = &mut ledger.targets.entry(grade.target.clone()).or_default().submissions;
            let name = &grade.submission;
            records.entry(name.clone()).or_insert_with(|| Record::new(0, "", Origin::plain(name)));
            if ledger.latest.is_empty() {
                ledger.latest.clone_from(&grade.target);
            }
        }
        Ok(ledger)
    }

    /// Replaces the list of students that is kept in `class.toml` with `roster`. Does nothing if `roster` is
    /// `None`. Students keep the ids that the old list had for them, so that their earlier submissions still
    /// match.
    pub fn update_roster(&mut self, roster: Option<Roster>) {
        let Some(mut roster) = roster else { return };
        roster.inherit(&self.roster.take().unwrap_or_default());
        self.roster = Some(roster);
    }

    /// Records the start of a `grade-all` run for the assignment `target`. `download` holds the submissions
    /// that the instructor downloaded for this run. Adds a record for each one that is new.
    pub fn begin(&mut self, target: &str, download: &Download) {
        self.runs += 1;
        self.latest = target.to_owned();
        let Target { skipped, submissions, .. } = self.targets.entry(target.to_owned()).or_default();
        skipped.clone_from(&download.skipped);
        for found in &download.submissions {
            let new = || Record {
                has_code: false,
                ..Record::new(self.runs, &download.source, found.origin.clone())
            };
            let record = submissions.entry(found.name.clone()).or_insert_with(new);
            // A report that arrives later under the same name does not replace the code.
            record.has_code |= found.path.is_some();
            record.origin = found.origin.clone();
            record.remark.clone_from(&found.remark);
        }
    }

    /// Records how the current `grade-all` run handled the submission `name`, which came from the bulk
    /// download at the path `source`. `outcome` is `Ok(true)` if it was graded, `Ok(false)` if its stored
    /// result was still current, and otherwise the reason why grading failed.
    pub fn finish(&mut self, name: &str, source: &str, outcome: Result<bool, String>) {
        let target = self.targets.get_mut(&self.latest);
        let Some(record) = target.and_then(|target| target.submissions.get_mut(name)) else { return };
        // Other contents from another download are a new attempt, even though the name is the same.
        if outcome != Ok(false) && record.source != source {
            record.run = self.runs;
        }
        (record.source, record.error) = (source.to_owned(), outcome.err());
    }

    /// Writes these records to `class.toml` in the folder `out`.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn save(&self, out: &Path) -> Result<()> {
        put(&out.join(FILE), &toml::to_string(self)?)
    }
}
