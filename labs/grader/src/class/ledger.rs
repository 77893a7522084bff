//! Reads and writes `class.toml` in the grader's output folder. The file holds the class roster, and records
//! who made each submission. If a student submitted several times, it also records in which order.
//!
//! This information is kept out of `grades.csv`, so that the columns and signatures of that file stay
//! compatible with earlier releases.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use serde::{Deserialize, Serialize};

use super::download_times::DownloadVersion;
use super::enrolment::{Enrolment, History};
use super::timelines::Timelines;
use crate::files;
use crate::files::put;
use crate::results::store::{ResultStore, VERSION, VERSION_FILE, check_version};
use crate::similarity::winnowing::SimilarPair;
use crate::sources::download::names::{shorten, split_copy_number};
use crate::sources::download::worksheet::{Grant, Grants, Worksheet};
use crate::sources::download::{Details, Download, Origin, Platform, SUPERSEDED, Submission};
use crate::sources::roster::Roster;
use crate::sources::time::Time;
use crate::submission::test_version::TestVersion;
use crate::text::plain;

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
    /// The number of runs in format 1, in which a later run stood for a later submission.
    ordered_runs: u32,
    /// The assignment that `grade-all` graded last, such as `project2aa`.
    pub latest: String,
    /// The course that `COURSE` has last named. Formats 1 to 6 had none.
    pub(super) course: Option<PathBuf>,
    /// The path from the output folder to the pages of the course's book.
    pub(super) book: String,
    /// The key of each assignment that has secret seeds. Formats 1 to 6 had none.
    pub(super) keys: BTreeMap<String, KeyRecord>,
    /// The time at which each assignment first had points after its deadline. Formats 1 to 7 had none.
    pub(super) first_graded: BTreeMap<String, Time>,
    /// The roster that the instructor supplied most recently.
    pub roster: Option<Roster>,
    /// The submission records of each graded assignment, by its name, such as `project2aa`.
    pub targets: BTreeMap<String, Target>,
    /// The details of the submissions, by assignment and name. Format 1 had none.
    pub(super) details: BTreeMap<String, BTreeMap<String, Details>>,
    /// The roster that an assignment was graded with, if a later roster has other teams.
    pub(super) former_teams: BTreeMap<String, Roster>,
    /// The students of all rosters. Formats 1 and 2 had only the last roster.
    pub(super) enrolment: Enrolment,
    /// The times that formats 1 to 3 took from the downloads' files, by assignment and path.
    downloads: BTreeMap<String, BTreeMap<String, Time>>,
    /// The versions of each download, by assignment and path. Formats 1 to 3 had none.
    pub(super) versions: BTreeMap<String, BTreeMap<String, Vec<DownloadVersion>>>,
    /// The tests that `grade-all` last ran, by assignment. Formats 1 to 3 had none.
    pub(super) graded_tests: BTreeMap<String, TestVersion>,
    /// The tests that the course had at the last command, by assignment.
    pub(super) current_tests: BTreeMap<String, TestVersion>,
    /// The collected repositories. They are too long to be saved after each submission.
    #[serde(skip)]
    pub(crate) timelines: Timelines,
    /// The extensions from Moodle's worksheets, by assignment.
    grants: BTreeMap<String, Grants>,
    /// Whether the roster was replaced after the file was read.
    #[serde(skip)]
    pub(super) has_new_roster: bool,
}

/// A key, without its secret.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct KeyRecord {
    pub id: String,
    /// The path of its file, which is absolute or starts in the output folder.
    pub file: PathBuf,
}

/// The records of all submissions for one assignment, such as `project2aa`.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Target {
    /// The files and folders of the bulk download that the last `grade-all` run did not grade, each with the
    /// reason.
    pub skipped: Vec<(String, String)>,
    /// Pairs of similar submissions.
    pub similar: Vec<SimilarPair>,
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
    /// The reason why the graded files may not be all of the student's work. Usually empty.
    pub remark: String,
    /// Who made the submission, and a number that orders it among the other submissions of the same students.
    pub origin: Origin,
}

impl Record {
    fn new(run: u32, source: &str, origin: Origin) -> Record {
        Record { run, source: source.to_owned(), has_code: true, error: None, remark: String::new(), origin }
    }

    /// Returns whether this submission is later than `other` by the rule of format 1, in which the order of
    /// runs decides unless the platform gives an order. The gradebook applies it only to runs of that format.
    pub(crate) fn is_later_than(&self, other: &Record) -> bool {
        let [first, second] = [&self.origin, &other.origin];
        let is_comparable =
            first.platform == second.platform && first.position.is_some() && second.position.is_some();
        let is_copy = || {
            let [first, second] = [first, second].map(|origin| {
                origin.submitters.first().map(|submitter| split_copy_number(&submitter.label).0)
            });
            first == second
        };
        if is_comparable && (first.platform != Platform::Plain || (self.run == other.run && is_copy())) {
            first.position > second.position
        } else {
            self.run > other.run
        }
    }
}

impl Ledger {
    /// Reads `class.toml` from the output folder `out`, if that file exists. It holds the roster, and records
    /// who made each submission.
    ///
    /// `results` holds the grades in the same folder. It may include submissions that an older grader did
    /// not record in `class.toml`. Each of those gets a default record.
    ///
    /// # Errors
    /// The file is damaged, a newer grader wrote it, or a new output folder has a file that would be
    /// overwritten.
    pub fn open(out: &Path, results: &ResultStore) -> Result<Ledger> {
        check_version(out)?;
        let file = out.join(FILE);
        let mut ledger = Ledger::default();
        if files::exists(&file)? {
            let damaged =
                || format!("cannot read {}: restore it, or delete it and grade again", file.display());
            let table: toml::Table =
                std::fs::read_to_string(&file).with_context(damaged)?.parse().with_context(damaged)?;
            table.get("version").and_then(toml::Value::as_integer).with_context(damaged)?;
            ledger = table.try_into().with_context(damaged)?;
            let all_students = ledger.enrolment.everyone();
            for Roster { students } in
                ledger.roster.iter().chain(ledger.former_teams.values()).chain([&all_students])
            {
                ensure!(students.iter().flat_map(|s| &s.partners).all(|n| *n < students.len()), damaged());
            }
        } else if results.grades().next().is_none() {
            check_nothing_is_overwritten(out)?;
        }
        if ledger.version < 2 {
            ledger.ordered_runs = ledger.runs;
        }
        for grade in results.grades() {
            let records = &mut ledger.targets.entry(grade.target.clone()).or_default().submissions;
            let name = &grade.submission;
            records.entry(name.clone()).or_insert_with(|| Record::new(0, "", Origin::plain(name)));
            if ledger.latest.is_empty() {
                ledger.latest.clone_from(&grade.target);
            }
        }
        if ledger.version < 3 {
            ledger.estimate_download_times(out);
        }
        for (target, sources) in &ledger.downloads {
            for source in sources.keys() {
                let versions = ledger.versions.entry(target.clone()).or_default();
                versions.entry(source.clone()).or_insert_with(|| vec![DownloadVersion::default()]);
            }
        }
        for (target, Target { submissions, .. }) in &ledger.targets {
            let students = |name: &str| {
                submissions.get(name).map(|record| record.origin.submitters.clone()).unwrap_or_default()
            };
            ledger.timelines.load(out, target, students)?;
            let roster = ledger.former_teams.get(target).or(ledger.roster.as_ref());
            ledger.timelines.complete_format_4(target, roster, results);
        }
        if ledger.version < 8 {
            ledger.remember_term(results, None);
        }
        ledger.version = VERSION;
        Ok(ledger)
    }

    /// Dates the downloads of formats 1 and 2: by the archive if it still exists, and at the latest by the
    /// last result in the output folder `out`.
    fn estimate_download_times(&mut self, out: &Path) {
        let graded = Time::of_file(&out.join("grades.csv"));
        for (name, target) in &self.targets {
            for Record { source, .. } in target.submissions.values() {
                let archive = Some(Path::new(source)).filter(|path| path.is_file()).and_then(Time::of_file);
                let time = graded.into_iter().chain(archive).min_by_key(|time| time.seconds());
                self.downloads
                    .entry(name.clone())
                    .or_default()
                    .extend(time.map(|time| (source.clone(), time)));
            }
        }
    }

    /// Returns the students of all rosters, or `None` if there is no roster.
    pub(super) fn history(&self) -> Option<History> {
        let mut enrolment = self.enrolment.clone();
        enrolment.update(self.roster.as_ref()?);
        Some(enrolment.history())
    }

    /// Records the extensions in `worksheet` for each assignment whose submissions it lists.
    pub(super) fn add_worksheet(&mut self, worksheet: &Worksheet) {
        for (target, Target { submissions, .. }) in &self.targets {
            let is_listed = |(name, record): (&String, &Record)| {
                let time = self.details(target, name).and_then(|details| details.last_time.or(details.time));
                time.is_some() && time == worksheet.time_of(&record.origin)
                    || *target == self.latest && worksheet.has_participant(&record.origin)
            };
            if submissions.iter().any(is_listed) {
                worksheet.update(self.grants.entry(target.clone()).or_default());
            }
        }
    }

    pub(super) fn grants(&self, target: &str) -> impl Iterator<Item = &Grant> {
        self.grants.get(target).into_iter().flat_map(Grants::values)
    }

    /// Returns the path of each download for `target`.
    pub(super) fn downloads(&self, target: &str) -> impl Iterator<Item = &String> {
        self.versions.get(target).into_iter().flat_map(BTreeMap::keys)
    }

    pub(super) fn versions(&self, target: &str, source: &str) -> &[DownloadVersion] {
        self.versions.get(target).and_then(|by_source| by_source.get(source)).map_or(&[], Vec::as_slice)
    }

    /// Returns the time by which an earlier release has dated the download `source`.
    pub(super) fn estimated_download_time(&self, target: &str, source: &str) -> Option<Time> {
        self.downloads.get(target)?.get(source).copied()
    }

    /// Records the points of the results in `results` that the changed files of `download` will replace.
    pub(super) fn remember_replaced_points(
        &mut self,
        target: &str,
        download: &Download,
        results: &ResultStore,
    ) -> Result<()> {
        for (name, old) in self.details.get_mut(target).into_iter().flatten() {
            let is_changed = download.details.get(name).is_some_and(|new| new.content != old.content);
            let grade = results.grade_for(name, target).filter(|_| is_changed);
            let report = grade.map(|grade| results.report(grade)).transpose()?.and_then(Result::ok);
            for part in report.into_iter().flat_map(|report| report.parts) {
                let max_points = old.replaced_points.entry(part.part).or_default();
                *max_points = part.points.max(*max_points);
            }
        }
        Ok(())
    }

    /// Gives the assignment that was graded last the teams of a roster that has just been supplied.
    pub(super) fn use_new_teams(&mut self) {
        if self.has_new_roster {
            self.former_teams.remove(&self.latest);
        }
    }

    pub(super) fn former_teams(&self, target: &str) -> Option<&Roster> {
        self.former_teams.get(target)
    }

    pub(super) fn details(&self, target: &str, name: &str) -> Option<&Details> {
        self.details.get(target)?.get(name)
    }

    pub(super) fn is_ordered_by_run(&self, record: &Record) -> bool {
        record.run <= self.ordered_runs
    }

    /// Returns `download` with the names under which its submissions are stored for `target`. A submission
    /// gets a suffix if other files from another folder have its name, so that neither result replaces the
    /// other.
    pub(crate) fn with_stored_names(&self, target: &str, download: &Download) -> Download {
        download
            .renamed(|submission, details| self.stored_name(target, &download.source, submission, details))
    }

    /// Returns the name under which to store `submission`, a submission of the download at `source`.
    fn stored_name(&self, target: &str, source: &str, submission: &Submission, new: &Details) -> String {
        let record = |name: &str| self.targets.get(target)?.submissions.get(name);
        let Some(existing) = record(&submission.name) else { return submission.name.clone() };
        if let Some(name) = self.earlier_name(target, &submission.name, new) {
            return name.clone();
        }
        // A record of format 1 has no details, so only its path identifies it.
        let is_same_in_format_1 =
            self.details(target, &submission.name).is_none() && is_same_download(&existing.source, source);
        let both_have_code = existing.has_code && submission.path.is_some();
        if is_same_in_format_1 || !both_have_code {
            return submission.name.clone();
        }
        let folder = new.sources.first().and_then(|path| Path::new(path).file_name()).unwrap_or_default();
        let suffixed = shorten(&plain(&format!("{}~{}", submission.name, folder.to_string_lossy())));
        match record(&suffixed) {
            None => suffixed,
            Some(_) => shorten(&format!("{suffixed}~{}", new.content)),
        }
    }

    /// Returns the name under which an earlier run has stored the submission `name`: that of a record with the
    /// same files, or else that of a record whose files have since been edited in place.
    fn earlier_name(&self, target: &str, name: &str, new: &Details) -> Option<&String> {
        let prefix = format!("{name}~");
        let records = self.targets.get(target)?.submissions.keys();
        let candidates: Vec<(&String, &Details)> = records
            .filter(|stored| *stored == name || stored.starts_with(&prefix))
            .filter_map(|stored| Some((stored, self.details(target, stored)?)))
            .filter(|(_, old)| old.name == name)
            .collect();
        let unchanged = candidates.iter().find(|(_, old)| old.content == new.content);
        let edited = candidates.iter().find(|(_, old)| is_edited_in_place(old, new));
        unchanged.or(edited).map(|(stored, _)| *stored)
    }

    /// Records the start of a `grade-all` run for the assignment `target`. `download` holds the submissions
    /// that the instructor downloaded for this run. Adds a record for each one that is new.
    pub(crate) fn begin(&mut self, target: &str, download: &Download) {
        self.runs += 1;
        self.latest = target.to_owned();
        self.use_new_teams();
        self.withdraw(target, download);
        let arrivals = self.start_versions(target, download);
        download.submissions.iter().for_each(|submission| self.update_details(target, submission, download));
        for (name, source, version) in arrivals {
            let details = self.details.get_mut(target).and_then(|by_name| by_name.get_mut(name));
            details.into_iter().for_each(|details| _ = details.versions.insert(source.clone(), version));
        }
        let Target { skipped, submissions, .. } = self.targets.entry(target.to_owned()).or_default();
        skipped.clone_from(&download.skipped);
        for submission in &download.submissions {
            let new = || Record {
                has_code: false,
                ..Record::new(self.runs, &download.source, submission.origin.clone())
            };
            let record = submissions.entry(submission.name.clone()).or_insert_with(new);
            // A report that arrives later under the same name does not replace the code.
            record.has_code |= submission.path.is_some();
            record.origin = submission.origin.clone();
            record.remark.clone_from(&submission.remark);
        }
        download.worksheets.iter().for_each(|worksheet| self.add_worksheet(worksheet));
    }

    /// Starts a version of each folder or archive of `download` that is new, or has new files. Returns the name, the
    /// source and the version of each submission that has arrived after the first version.
    fn start_versions<'a>(
        &mut self,
        target: &str,
        download: &'a Download,
    ) -> Vec<(&'a String, &'a String, usize)> {
        let mut new_files = BTreeMap::<&String, Vec<&String>>::new();
        // Collected repositories have times of their own.
        for (name, new) in download.details.iter().filter(|_| download.timelines.is_empty()) {
            let old = self.details(target, name).filter(|old| old.content == new.content);
            for source in &new.sources {
                let is_new = !new.content.is_empty() && old.is_none_or(|old| !old.sources.contains(source));
                new_files.entry(source).or_default().extend(is_new.then_some(name));
            }
        }
        let mut arrivals = Vec::new();
        for (source, names) in new_files {
            let versions =
                self.versions.entry(target.to_owned()).or_default().entry(source.clone()).or_default();
            if versions.is_empty() {
                versions.push(DownloadVersion::default());
            } else if !names.is_empty() {
                arrivals.extend(names.into_iter().map(|name| (name, source, versions.len())));
                versions.push(DownloadVersion::default());
            }
        }
        arrivals
    }

    /// Marks the earlier submissions that `download` shows to be renamed, superseded, or not code at all.
    fn withdraw(&mut self, target: &str, download: &Download) {
        let Some(Target { submissions: records, .. }) = self.targets.get(target) else { return };
        let names = BTreeSet::from_iter(download.details.values().map(|details| &details.name));
        let new = || download.submissions.iter().filter(|submission| !records.contains_key(&submission.name));
        let mut by_content = BTreeMap::<&String, Vec<&Details>>::new();
        for details in new().filter_map(|submission| download.details.get(&submission.name)) {
            by_content.entry(&details.content).or_default().push(details);
        }
        let attachment = |origin: &Origin| origin.position.filter(|_| origin.platform == Platform::Canvas);
        let is_anonymous =
            |origin: &Origin| origin.submitters.iter().all(|submitter| submitter.name.is_empty());
        let non_anonymous =
            download.submissions.iter().filter(|submission| !is_anonymous(&submission.origin));
        let attachments: BTreeSet<u64> =
            non_anonymous.filter_map(|submission| attachment(&submission.origin)).collect();
        let skipped: BTreeMap<_, _> = download.skipped.iter().map(|(name, reason)| (name, reason)).collect();
        let details = self.details.entry(target.to_owned()).or_default();
        for (name, record) in records.iter().filter(|(name, _)| !download.details.contains_key(*name)) {
            let is_renamed = details.get(name).is_some_and(|old| {
                let is_same_attempt = |new: &&Details| {
                    old.time.zip(new.time).is_none_or(|(old, new)| old == new)
                        && (old.is_late, new.is_late) != (Some(false), Some(true))
                };
                old.sources.iter().eq([&download.source])
                    && record.has_code
                    && old.repository.is_none()
                    && !names.contains(&old.name)
                    && by_content
                        .get(&old.content)
                        .is_some_and(|candidates| candidates.iter().any(is_same_attempt))
            });
            let is_revealed = is_anonymous(&record.origin)
                && attachment(&record.origin).is_some_and(|id| attachments.contains(&id));
            // An earlier attempt with details can be ordered, and may have a smaller penalty.
            let is_skipped =
                skipped.get(name).is_some_and(|reason| *reason != SUPERSEDED || !details.contains_key(name));
            if is_renamed || is_revealed || is_skipped {
                details.entry(name.clone()).or_default().is_withdrawn = true;
            }
        }
    }

    fn update_details(&mut self, target: &str, submission: &Submission, download: &Download) {
        let mut new = download.details.get(&submission.name).cloned().unwrap_or_default();
        // Moodle's worksheet of another assignment has the same groups, and an old worksheet the same
        // students.
        let attempts = self.details.values().flat_map(|by_name| {
            by_name.range(new.name.clone()..).take_while(|(name, _)| name.starts_with(&new.name))
        });
        let mut stored_attempts = attempts.map(|(_, old)| old).filter(|old| old.name == new.name);
        if submission.origin.platform == Platform::Moodle
            && stored_attempts
                .any(|old| [old.time, old.last_time].contains(&new.time) && old.content != new.content)
        {
            new.time = None;
        }
        let details = self.details.entry(target.to_owned()).or_default();
        if let Some(old) = details.get(&submission.name) {
            if old.content == new.content {
                new.merge(old);
            } else if submission.path.is_none() {
                return;
            } else {
                new.earlier_times.extend(old.earlier_times.iter().chain(&old.time));
            }
            new.replaced_points.clone_from(&old.replaced_points);
        }
        details.insert(submission.name.clone(), new);
    }

    /// Records how the current `grade-all` run handled the submission `name`, which came from the bulk
    /// download at the path `source`. `outcome` is `Ok(true)` if it was graded, `Ok(false)` if its stored
    /// result was still current, and otherwise the reason why grading failed.
    pub fn finish(&mut self, name: &str, source: &str, outcome: Result<bool, String>) {
        let target = self.targets.get_mut(&self.latest);
        let Some(record) = target.and_then(|target| target.submissions.get_mut(name)) else { return };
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

/// Fails if the new output folder `out` has a file that the gradebook would replace.
fn check_nothing_is_overwritten(out: &Path) -> Result<()> {
    for file in crate::results::store::TABLES.into_iter().chain(["index.html"]).map(|name| out.join(name)) {
        ensure!(
            !files::exists(&file)?,
            "the grader would overwrite {}, but has no results in that folder: move the file, or choose another \
             output folder",
            file.display()
        );
    }
    Ok(())
}

/// Returns whether `new` is in the place of `old`, and no time shows that it was submitted separately.
fn is_edited_in_place(old: &Details, new: &Details) -> bool {
    let times_differ = old.time.zip(new.time).is_some_and(|(old, new)| old != new);
    old.sources == new.sources && !old.is_dated && !times_differ
}

/// Returns whether the download at `current` is the one that was at `recorded`. It may have been moved since.
fn is_same_download(recorded: &str, current: &str) -> bool {
    let (recorded, current) = (Path::new(recorded), Path::new(current));
    recorded == current
        || (matches!(files::exists(recorded), Ok(false)) && recorded.file_name() == current.file_name())
}
