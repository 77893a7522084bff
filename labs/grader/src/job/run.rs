//! The steps of one run: collect, grade, return feedback, rehearse the next deadline, and summarize.

use std::collections::{BTreeSet, VecDeque};
use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context, Result, ensure};
use course::config::{self, CourseConfig};
use course::manifest::Course;

use super::machine::{Machine, Progress};
use super::repositories;
use super::settings::{GRADES, REPOSITORIES, ROSTER, STATE, Settings, announce};
use super::staff::{self, Conflict, Staff};
use super::state::State;
use super::summary::{self, Problem};
use crate::class::actions::{self, Action};
use crate::class::ledger::Ledger;
use crate::class::{self, calendar};
use crate::commands::{gradebook, return_feedback::return_feedback};
use crate::files;
use crate::output::entries;
use crate::results::store::{ResultStore, TABLES};
use crate::sources::collection::{self, Addresses, Collection, Fetcher, Recorded, Status};
use crate::sources::table;

/// The number of seconds after which an unchanged problem is retried. Hourly runs then retry it at the same hour.
const RETRY_SECONDS: i64 = 23 * 3600 + 1800;
const NOT_SAVED: &str = "the results cannot be pushed to the staff's repository";

/// The end of a run.
pub enum Outcome {
    /// The run has pulled another version of the course than the one that this grader was built from.
    CourseHasChanged,
    /// The run has done what it could.
    Finished {
        /// The run is successful if there are none.
        problems: Vec<Problem>,
        /// The text of `class/README.md`. It is empty if the run had nothing to do.
        summary: String,
    },
}

struct Run<'a> {
    settings: &'a Settings,
    machine: &'a dyn Machine,
    staff: Staff,
    state: State,
    problems: Vec<Problem>,
    /// The open entries about single repositories.
    entries: Vec<Action>,
    /// The start of the run, in seconds since 1970.
    now: i64,
    /// Whether the run has pulled commits after it read the instructor's files.
    is_outdated: bool,
    /// Whether the server has all commits of this clone, as far as the last push shows.
    is_saved: bool,
}

/// Does one run of the job.
///
/// # Errors
/// The staff's repository cannot be used, or another run has saved its results first.
pub fn run(settings: &Settings, machine: &dyn Machine) -> Result<Outcome> {
    let root = &settings.root;
    let course_version = staff::course_version(root)?;
    let staff = Staff::lock(root, settings.branch.clone())?;
    if !settings.is_on_ci {
        staff.check_is_private()?;
    }
    if staff.stage()? {
        // The collection may be incomplete or damaged, and the run reports that later.
        let _ = collection::compact(&root.join(REPOSITORIES));
        staff.commit("Keep the work of an interrupted run")?;
    }
    // Without the server, the run still collects into this clone. Its next push reports the error.
    let old_tip = staff.server_tip().filter(|_| !settings.is_on_ci);
    let pulled = staff.pull();
    if staff::course_version(root)? != course_version {
        return Ok(Outcome::CourseHasChanged);
    }
    ensure!(
        files::exists(&root.join(GRADES))?,
        "there is no folder {GRADES}: run `make init-class`, and commit"
    );
    let (state, now) = (State::read(&root.join(STATE))?, settings.remote.now().unix_seconds());
    let mut run = Run {
        settings,
        machine,
        staff,
        state,
        problems: Vec::new(),
        entries: Vec::new(),
        now,
        is_outdated: false,
        is_saved: true,
    };
    if let Some(conflict) = pulled.err().filter(anyhow::Error::is::<Conflict>) {
        run.report(&conflict.to_string(), "");
    }
    if old_tip.is_some_and(|tip| run.staff.has_removed_commits(&tip)) {
        let title =
            "a forced push had removed commits, and this run restores them: undo a change with a new commit";
        run.report(title, "");
    }
    let summary = run.work(&course_version)?;
    Ok(Outcome::Finished { problems: run.problems, summary })
}

impl Run<'_> {
    /// Does the work that is due, and returns the summary.
    fn work(&mut self, course_version: &str) -> Result<String> {
        let key = self.machine.check().inspect_err(|error| self.report(&format!("{error:#}"), "")).ok();
        if let Ok(course) = Course::load(&self.settings.root) {
            self.state.schedule =
                calendar::collection_times(&self.path(GRADES), &course, &self.state.schedule);
        }
        let is_changed = self.settings.grades_all
            || self.state.parent.is_none()
            || self.state.parent != self.staff.parent()?;
        let is_due =
            self.state.collected.is_none_or(|last| !self.state.targets_between(last, self.now).is_empty());
        let hash =
            |secret: String| staff::hash(&self.settings.root, &String::from_iter(secret.split_whitespace()));
        let key = key.map(hash).transpose()?;
        let is_idle = key.as_ref().is_some_and(|key| State::is_idle(&self.path(STATE), key, self.now));
        if is_idle && !is_changed && self.settings.feedback.is_none() && self.problems.is_empty() {
            self.push()?;
            // The summary changes only if pushes have begun or ceased to fail.
            if self.is_saved != self.state.problems.iter().any(|title| title == NOT_SAVED) {
                announce("Nothing to do.");
                self.problems.clear();
                return Ok(String::new());
            }
        }
        if is_changed {
            self.state.collected = None;
            self.state.pending.extend(self.due_targets());
        }
        let course = self.check_files();
        let Some(key) = key else { return self.collect_without_grading(is_due) };
        self.accept_request(course.as_ref());
        if is_changed || is_due {
            self.collect(Recorded::All);
        } else if !self.state.problems.is_empty() || !self.status().failed.is_empty() {
            // The problem may hide a deadline, or be that a repository was missed.
            self.collect(Recorded::Changes);
        }
        // A server may refuse only new commits.
        if self.settings.is_on_ci && !(self.state.pending.is_empty() && self.state.incomplete.is_empty()) {
            self.state.parent = None;
        }
        self.save("Collect the class", None)?;
        if let Some((course, config)) = course.as_ref().filter(|_| self.keeps_results()) {
            self.grade(course, config)?;
            self.rehearse(course_version, course, config);
        }
        self.finish(Some(&key))
    }

    /// Ends a run that cannot grade. Another machine may be grading, so it saves only a collection that `is_due`.
    fn collect_without_grading(&mut self, is_due: bool) -> Result<String> {
        if is_due && self.machine.is_set_up() && self.collect(Recorded::All) {
            return self.finish(None);
        }
        self.staff.discard()?;
        self.push()?;
        Ok(summary::render(&State::default(), &self.problems, self.now, &[], (&[], "")))
    }

    /// Returns the course, if it and the instructor's files are fit for grading.
    fn check_files(&mut self) -> Option<(Course, CourseConfig)> {
        let check = || {
            let (course, out) = (config::graded_course(&self.settings.root)?, self.path(GRADES));
            let config = CourseConfig::load(&self.settings.root, &course)?;
            let roster = gradebook::read_roster(&self.path(ROSTER), &out)?;
            let mistakes = class::check_files(&out, roster, &course, &config)?;
            // From the first grades on, these are entries.
            let has_grades = files::exists(&out.join(TABLES[0]))?;
            anyhow::Ok((course, config, if has_grades { Vec::new() } else { mistakes }))
        };
        let checked = check();
        let (course, config, mistakes) =
            self.attempt("one of your files is invalid, so nothing is graded", checked)?;
        if !mistakes.is_empty() {
            self.report("one of your files has a row or a column without effect", &mistakes.join("\n"));
        }
        Some((course, config))
    }

    /// Adds the instructor's request for feedback to the state, if it names a part that is due.
    fn accept_request(&mut self, course: Option<&(Course, CourseConfig)>) {
        let Some(part) = &self.settings.feedback else { return };
        let target = course.context("ask again when your files are valid").and_then(|(course, config)| {
            let (target, _) = config.target(course, &part.to_lowercase())?;
            let is_graded = self.due_targets().contains(&target) || self.graded_targets()?.contains(&target);
            ensure!(
                is_graded,
                "{target} has no grades: name a part as deadlines.csv does, after its deadline"
            );
            Ok(target)
        });
        if let Some(target) = self.attempt("no feedback was returned", target) {
            self.state.feedback.insert(target, Default::default());
        }
    }

    /// Collects the class, and adds the targets that the collection may change to the pending ones. Returns whether it
    /// has recorded anything.
    fn collect(&mut self, recorded: Recorded) -> bool {
        announce("Collecting the repositories.");
        let addresses = read_pattern(&self.path("class/repository.txt"))
            .and_then(|pattern| Addresses::read(&self.path(ROSTER), pattern.as_deref()));
        let addresses =
            self.attempt("the addresses are invalid, so those of the last collection are used", addresses);
        let fetcher = Fetcher { folder: &self.path(REPOSITORIES), remote: &self.settings.remote };
        let collected = collection::collect_unattended(&fetcher, addresses.as_ref(), recorded);
        let Some(collected) = self.attempt("the collection has failed", collected) else { return false };
        if !collected.has_fetched && !collected.failures.is_empty() {
            let advice = "check the server, class/repository.txt, and CLASS_TOKEN or the credentials of git";
            let title = format!("{0} of {0} repositories cannot be fetched: {advice}", collected.total);
            self.report(&title, &collected.failures.join("\n"));
        }
        let since = self.state.collected.filter(|_| !collected.has_recovered).unwrap_or(i64::MIN);
        if collected.has_fetched {
            self.state.pending.extend(self.state.targets_between(since, self.now));
            if recorded == Recorded::All {
                self.state.collected = Some(self.now);
            }
        }
        collected.has_evidence
    }

    /// Grades the pending targets until the time is up, returns the requested feedback, and writes the gradebook.
    fn grade(&mut self, course: &Course, config: &CourseConfig) -> Result<()> {
        let mut targets = self.due_targets();
        let has_collection = Collection::open(&self.path(REPOSITORIES))
            .is_ok_and(|found| found.is_some_and(|found| !found.is_empty()));
        self.state.pending.append(&mut self.state.incomplete);
        targets.retain(|target| self.state.pending.contains(target) && config.target(course, target).is_ok());
        self.state.pending = targets.iter().cloned().collect();
        // A target without grades comes first. It is completed after earlier ones, which may use up free late days.
        let is_new = |target: &&String| !self.path("class/import").join(target).exists();
        let mut queue =
            VecDeque::from_iter(targets.iter().filter(is_new).chain(targets.iter().skip_while(is_new)));
        while let Some(target) = queue.pop_front() {
            if !has_collection || Instant::now() >= self.settings.stop_at || !self.keeps_results() {
                break;
            }
            announce(&format!("Grading {target}."));
            let progress = self.machine.grade(target, self.settings.stop_at);
            if self.attempt(&format!("{target} cannot be graded"), progress) == Some(Progress::Finished) {
                self.state.pending.remove(target);
                self.state.pending.extend(queue.front().copied().cloned());
                self.save(&format!("Grade {target}"), None)?;
            } else {
                queue.retain(|other| *other != target);
            }
        }
        // Feedback leaves only if the repository can record that.
        if self.state.pending.is_empty() && self.is_saved && !self.is_outdated {
            self.return_feedback(course, config);
        }
        let written = self.write_gradebook(course, config);
        self.attempt("the gradebook cannot be written", written);
        Ok(())
    }

    fn return_feedback(&mut self, course: &Course, config: &CourseConfig) {
        for (target, mut served) in std::mem::take(&mut self.state.feedback) {
            announce("Returning feedback.");
            let returned = Collection::open(&self.path(REPOSITORIES)).and_then(|collection| {
                let repositories = (&collection.context("nothing was collected")?, &self.settings.remote);
                return_feedback(repositories, &self.path(GRADES), &target, (course, config), &mut served)
            });
            let title = format!("the feedback for {target} has not reached all students");
            let is_done = self.attempt(&title, returned).is_some_and(|errors| {
                let entries = errors.iter().map(|error| repositories::without_feedback(&target, error));
                !self.report_entries(entries.collect(), |_| format!("{title}: see the entries"))
            });
            if !is_done {
                self.state.feedback.insert(target, served);
            }
        }
    }

    /// Writes the import files of each graded target and the entries, and reports submissions without a result.
    fn write_gradebook(&mut self, course: &Course, config: &CourseConfig) -> Result<()> {
        let (out, mut targets, mut scores) = (self.path(GRADES), self.graded_targets()?, None);
        targets
            .retain(|target| !self.state.pending.contains(target) && config.target(course, target).is_ok());
        if !targets.is_empty() {
            class::record_current_tests(&out, &self.settings.root, course, config)?;
        }
        let roster = self.path(ROSTER);
        for target in &targets {
            scores = Some(gradebook::rewrite(&out, Some(&roster), Some(target), course, config)?);
            let folder = self.path("class/import").join(target);
            std::fs::create_dir_all(&folder)?;
            TABLES[1..]
                .iter()
                .try_for_each(|name| std::fs::copy(out.join(name), folder.join(name)).map(drop))?;
        }
        let Some(scores) = scores else { return Ok(()) };
        let due = self.due_targets();
        // The entries of a pending target may disappear when it is graded.
        let sheets =
            Vec::from_iter(scores.targets.iter().filter(|sheet| !self.state.pending.contains(&sheet.target)));
        for sheet in
            sheets.iter().filter(|sheet| targets.contains(&sheet.target) && due.contains(&sheet.target))
        {
            if sheet.actions.iter().any(|action| action.problem == actions::Problem::NotGraded) {
                self.report(
                    &format!("{} has submissions without a result: see its entries", sheet.target),
                    "",
                );
                self.state.incomplete.insert(sheet.target.clone());
            }
        }
        self.report_not_fetched(&scores.not_fetched, repositories::not_fetched_in(&sheets));
        files::put(&self.path(STATE).join("entries.md"), &entries::render(&sheets, &scores.rows))
    }

    /// Reports the repositories that cannot be fetched. Cells have the entries for the addresses `in_cells`, of which
    /// `open` are not settled. The others get entries of their own.
    fn report_not_fetched(&mut self, in_cells: &BTreeSet<String>, open: Vec<&Action>) {
        let Status { failed, total, .. } = self.status();
        let advice = "create them, correct the roster, or settle their entries";
        let title = |count| format!("{count} of {total} repositories cannot be fetched: {advice}");
        if !open.is_empty() {
            self.report(&title(open.len()), &describe(open));
        }
        let others = failed.iter().filter(|(address, _)| !in_cells.contains(*address));
        self.report_entries(others.map(|(_, failure)| repositories::not_fetched(failure)).collect(), title);
    }

    /// Builds the tests for the next deadline, once for each version of the course.
    fn rehearse(&mut self, course_version: &str, course: &Course, config: &CourseConfig) {
        let passed = self.due_targets();
        let mut later = self.state.targets_between(self.now, i64::MAX).into_iter();
        let next = later.find(|target| !passed.contains(target) && config.target(course, target).is_ok());
        let Some(target) = next.filter(|_| Instant::now() < self.settings.stop_at && self.keeps_results())
        else {
            return;
        };
        let rehearsal = format!("{course_version} {target}");
        if self.state.rehearsed != rehearsal {
            announce(&format!("Building the tests of {target}."));
            let built = self.machine.rehearse(&target);
            if self.attempt(&format!("{target} could not be graded at its deadline"), built).is_some() {
                self.state.rehearsed = rehearsal;
            }
        }
    }

    /// Saves the problems and the summary, and returns that. `key` is the hash of the key, if the run has one.
    fn finish(&mut self, key: Option<&str>) -> Result<String> {
        let entries = course::read_text(self.path(STATE).join("entries.md")).unwrap_or_default();
        let status = self.status();
        if entries.is_empty() {
            self.report_not_fetched(&BTreeSet::new(), Vec::new());
        }
        let public = status.public.iter().map(|name| repositories::public(name)).collect();
        self.report_entries(public, |count| format!("{count} of {} repositories are public", status.total));
        let render = |run: &Run<'_>| {
            summary::render(&run.state, &run.problems, run.now, &status.trimmed, (&run.entries, &entries))
        };
        let titles = self.problems.iter().filter_map(|problem| problem.title.split(" (").next());
        let earlier = std::mem::replace(&mut self.state.problems, titles.map(str::to_owned).collect());
        let is_out_of_time = !self.state.pending.is_empty() && Instant::now() >= self.settings.stop_at;
        let is_stuck = !earlier.is_empty() && earlier == self.state.problems && !is_out_of_time;
        // A settled repository is retried too, because its work may change a cell.
        let retry = (is_stuck || !status.failed.is_empty()).then_some(self.now + RETRY_SECONDS);
        let until = self.state.next_collection(self.now).into_iter().chain(retry).min().unwrap_or(i64::MAX);
        files::put(&self.path("class/README.md"), &render(self))?;
        let key = key.filter(|_| is_stuck || !self.state.is_unfinished());
        self.save("Update the gradebook", key.map(|key| (until, key)))?;
        if self.is_saved {
            announce("The summary is in class/README.md.");
        }
        Ok(render(self))
    }

    /// Commits and pushes the folder `class`, if it has changed. `idle` has the time until which no run has work, and the
    /// hash of the key.
    fn save(&mut self, message: &str, idle: Option<(i64, &str)>) -> Result<()> {
        let folder = self.path(STATE);
        self.state.write(&folder, idle)?;
        if self.staff.stage()? || self.state.parent != self.staff.parent()? {
            self.state.parent = (!self.is_outdated).then_some(self.staff.head()?);
            self.state.write(&folder, idle)?;
            let log = self.settings.log.as_ref().map(std::fs::read).transpose()?;
            std::fs::write(folder.join("log.txt"), log.unwrap_or_default())?;
            self.staff.commit(message)?;
        }
        self.push()
    }

    /// Pushes the commits of this clone. A refusal is a problem, and does not end the run.
    fn push(&mut self) -> Result<()> {
        let head = self.staff.head()?;
        let pushed = self.staff.push();
        self.is_outdated |= self.staff.head()? != head;
        self.is_saved = pushed.is_ok();
        self.problems.retain(|problem| !problem.title.starts_with(NOT_SAVED));
        match pushed {
            Err(error) if error.is::<Conflict>() => return Err(error),
            // The summary cannot be saved, so the log must have the cause.
            Err(error) => self.report(&format!("{NOT_SAVED} ({error:#})"), ""),
            Ok(()) => {}
        }
        Ok(())
    }

    /// Returns whether further work would outlast this run. A platform discards the clone.
    fn keeps_results(&self) -> bool {
        self.is_saved || !self.settings.is_on_ci
    }

    fn status(&self) -> Status {
        Status::read(&self.path(REPOSITORIES))
    }

    /// Returns the targets whose deadlines have passed, in their order.
    fn due_targets(&self) -> Vec<String> {
        self.state.targets_between(i64::MIN, self.now)
    }

    fn graded_targets(&self) -> Result<Vec<String>> {
        let out = self.path(GRADES);
        Ok(Ledger::open(&out, &ResultStore::open(&out)?)?.targets.into_keys().collect())
    }

    /// Returns the value of `result`, or reports its error under `title`.
    fn attempt<T>(&mut self, title: &str, result: Result<T>) -> Option<T> {
        let root = format!("{}/", self.settings.root.display());
        result.inspect_err(|error| self.report(title, &format!("{error:#}").replace(&root, ""))).ok()
    }

    /// Lists those of `entries` that the instructor has not acknowledged, and returns whether there are any. They are a
    /// problem, whose `title` depends on their number.
    fn report_entries(&mut self, mut entries: Vec<Action>, title: impl Fn(usize) -> String) -> bool {
        if let Ok(course) = Course::load(&self.settings.root) {
            class::remove_acknowledged(&self.path(GRADES), &course, &mut entries);
        }
        let is_open = !entries.is_empty();
        if is_open {
            self.report(&title(entries.len()), &describe(&entries));
        }
        self.entries.extend(entries);
        is_open
    }

    fn report(&mut self, title: &str, details: &str) {
        self.problems.push(Problem { title: title.to_owned(), details: details.to_owned() });
    }

    fn path(&self, relative: &str) -> PathBuf {
        self.settings.root.join(relative)
    }
}

fn describe<'a>(entries: impl IntoIterator<Item = &'a Action>) -> String {
    Vec::from_iter(entries.into_iter().map(|entry| format!("{}: {}", entry.who, entry.what))).join("\n")
}

/// Returns the first line of `file` that is not a comment, if there is one.
fn read_pattern(file: &Path) -> Result<Option<String>> {
    let text = if files::exists(file)? { table::read(file) } else { Ok(String::new()) };
    let text = text.with_context(|| format!("in {}", file.display()))?;
    Ok(text.lines().map(str::trim).find(|line| !line.is_empty() && !line.starts_with('#')).map(str::to_owned))
}
