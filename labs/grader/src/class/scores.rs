//! Computes the gradebook of a class from its results and the instructor's policy.

use std::collections::{BTreeMap, BTreeSet, HashMap};

use anyhow::Result;
use course::config::CourseConfig;
use course::manifest::Course;

use super::attempts::{Attempt, download_times};
pub(crate) use super::cells::number;
use super::cells::{Cell, Column, StudentContext, Target};
use super::choice::{Choice, Submissions};
use super::copies;
use super::ledger::Ledger;
use super::owners::{self, Assignment};
use super::policy::{DEADLINES, EXTENSIONS, Extension, Policy, SETTINGS};
use super::schedule::Exceptions;
use crate::class::actions::{Action, Problem, entry_code};
use crate::class::entry::Entry;
use crate::results::store::ResultStore;
use crate::similarity::winnowing::SimilarPair;
use crate::sources::download::names::Site;
use crate::sources::roster::Student;
use crate::submission::test_version::TestVersion;

/// The gradebook of a class.
pub struct Scores {
    /// The graded parts in course order, each with its weight.
    pub parts: Vec<(String, f64)>,
    /// One row per student.
    pub rows: Vec<Row>,
    /// For each graded assignment, its submissions and the issues that need the instructor's attention.
    pub targets: Vec<Sheet>,
    /// The path from the output folder to the pages of the course's book.
    pub book: String,
    /// The addresses of the repositories whose failed fetch has an entry in a cell, which may be settled.
    pub not_fetched: BTreeSet<String>,
}

/// The points of one student.
pub struct Row {
    /// The name and ids of the student whose points this row holds.
    pub student: Student,
    /// This student's weighted points for each graded part after penalties and overrides, in the order of
    /// [`Scores::parts`]. An element is `None` if the points for that part are not known, and 0 if the
    /// student is excused from it.
    pub values: Vec<Option<f64>>,
    /// Notes for the instructor that explain why a grade is zero or missing, or that it comes from a
    /// partner's submission.
    pub remarks: Vec<String>,
}

impl Row {
    /// Returns the student's total points over all graded parts of the course. Returns `None` if the points
    /// for any part are unknown.
    pub fn total(&self) -> Option<f64> {
        self.values.iter().copied().sum()
    }
}

/// All submissions of a class for one assignment. A student may have submitted several times, so this also
/// records which submission counts for each student.
pub struct Sheet {
    /// The name of the assignment, such as `project2aa`.
    pub target: String,
    /// All submissions that contain code, including superseded ones.
    pub entries: Vec<Entry>,
    /// The path of each submission's result file, relative to the output folder. The order is that of the
    /// submissions in the field `entries`.
    pub files: Vec<String>,
    /// The submission that counts for each student's grade, or `None` if there is none. The students are in
    /// the order of [`Scores::rows`]. Each value is an index into this sheet's list of submissions,
    /// `entries`.
    pub counted: Vec<Option<usize>>,
    /// The result of each student whose cells for this assignment are filled, in percent of their weights.
    pub percents: Vec<f64>,
    /// The names of the submissions and commits that count for no student.
    pub superseded: BTreeSet<String>,
    /// The problems that the instructor should look at.
    pub actions: Vec<Action>,
    /// The files and folders of the last bulk download that were not graded, each with the reason.
    pub skipped: Vec<(String, String)>,
    /// The matches with the reference solution, and the pairs of similar submissions from different teams.
    pub similar: Vec<SimilarPair>,
}

/// The gradebook with the details that only its files need.
pub(crate) struct Class {
    pub scores: Scores,
    /// The graded parts, in the order of [`Scores::parts`].
    pub columns: Vec<Column>,
    /// The cells of each row.
    pub cells: Vec<Vec<Cell>>,
    /// For each assignment and each of its entries, the platform that takes feedback and the path that it
    /// expects.
    pub uploads: Vec<Vec<Option<(Site, String)>>>,
    /// The assignment that was graded last.
    pub latest: String,
}

impl Class {
    /// Computes the gradebook. Fails if `policy` names a student who does not exist, or contradicts itself.
    pub(super) fn compute(
        results: &ResultStore,
        ledger: &Ledger,
        course: &Course,
        config: &CourseConfig,
        policy: &Policy,
    ) -> Result<Class> {
        ledger.check_term(policy, course)?;
        let (mut students, targets) = assign_owners(results, ledger, policy)?;
        let exceptions = Exceptions::new(policy, ledger, &students)?;
        // Dropped students get no row.
        students.truncate(ledger.roster.as_ref().map_or(usize::MAX, |roster| roster.students.len()));
        let (mut targets, mut notes): (Vec<Submissions<'_>>, Vec<Vec<Action>>) = targets.into_iter().unzip();
        for ((name, submissions), notes) in ledger.targets.keys().zip(&mut targets).zip(&mut notes) {
            notes.extend(discard_outdated(ledger, name, config, submissions));
        }
        let mut columns = graded_columns(ledger, course, config, policy);
        let named_targets = || ledger.targets.keys().zip(&targets);
        let times: Vec<_> = named_targets()
            .map(|(name, submissions)| download_times(ledger, name, &submissions.attempts, policy))
            .collect();
        let cells_of = |student: usize| {
            let targets = named_targets().enumerate().map(|(n, (name, submissions))| Target {
                name,
                submissions,
                download_times: &times[n],
            });
            let context =
                StudentContext { student, course, exceptions: &exceptions, targets: targets.collect() };
            let mut cells = context.cells(&columns, &|_| u32::MAX);
            context.report_trades(&columns, &mut cells);
            let cells = cells.into_iter().zip(&columns);
            cells.filter(|(_, column)| !column.targets.is_empty()).map(|(cell, _)| cell).collect()
        };
        let mut cells: Vec<Vec<Cell>> = (0..students.len()).map(cells_of).collect();
        let choices = take_choices(&mut cells, &targets, policy);
        columns.retain(|column| !column.targets.is_empty());
        let row = |(student, cells): (Student, &Vec<Cell>)| Row {
            student,
            values: cells.iter().map(|cell| cell.final_points).collect(),
            remarks: Vec::new(),
        };
        let rows = students.into_iter().zip(&cells).map(row).collect();
        let parts = columns.iter().map(|column| (column.part.clone(), column.weight)).collect();
        let not_fetched = cells.iter().flatten().flat_map(|cell| cell.not_fetched.clone()).collect();
        let mut class = Class {
            scores: Scores { parts, rows, targets: Vec::new(), book: ledger.book.clone(), not_fetched },
            columns,
            cells,
            uploads: Vec::new(),
            latest: ledger.latest.clone(),
        };
        for (((name, submissions), choices), notes) in
            ledger.targets.keys().zip(targets).zip(&choices).zip(notes)
        {
            let with_code = submissions.attempts.iter().filter(|attempt| attempt.record.has_code);
            class.uploads.push(with_code.map(|attempt| attempt.details?.feedback.clone()).collect());
            let problems = submissions.problems(choices, &|student| class.is_decided(student));
            let mut sheet = Sheet::new(results, ledger, name, submissions, choices);
            sheet.actions.extend(problems.into_iter().chain(notes));
            if *name == ledger.latest {
                sheet.actions.extend(class.file_notes(ledger, &exceptions));
            }
            class.add_sheet(sheet, choices);
        }
        class.explain_cells();
        class.report_caveats();
        class.report_missing_deadlines(policy);
        Ok(class)
    }

    /// Returns whether the instructor has dropped `student`, or no cell of the assignment that is being added needs a
    /// decision.
    fn is_decided(&self, student: usize) -> bool {
        let target = self.scores.targets.len();
        let cells = self.columns.iter().zip(self.cells.get(student).into_iter().flatten());
        cells.filter(|(column, _)| column.targets.contains(&target)).all(|(_, cell)| cell.needs_no_decision())
    }

    /// Gives a code to each entry that the instructor may acknowledge, and removes the acknowledged ones. An entry that
    /// may explain an empty cell stays.
    pub(super) fn apply_acknowledgements(&mut self, policy: &Policy) {
        let Scores { rows, targets, .. } = &mut self.scores;
        for (n, Sheet { target, actions, .. }) in targets.iter_mut().enumerate() {
            let is_filled = |student: usize| {
                let mut cells = self.columns.iter().zip(self.cells.get(student).into_iter().flatten());
                cells.all(|(column, cell)| !column.targets.contains(&n) || cell.final_points.is_some())
            };
            for action in actions.iter_mut().filter(|action| action.student.is_none_or(is_filled)) {
                use Problem::{Changed, Copy, NotGraded, Unmatched, Waiting};
                if ![NotGraded, Unmatched, Changed, Copy, Waiting].contains(&action.problem) {
                    let id = action.student.and_then(|student| Some(rows.get(student)?.student.shown_id()));
                    action.code = Some(entry_code(&(&target, &action.who, id, &action.what)));
                }
            }
            actions.retain(|action| !policy.acknowledges(action));
        }
    }

    /// Returns the entries about the roster and the instructor's other files.
    fn file_notes(&self, ledger: &Ledger, exceptions: &Exceptions<'_>) -> Vec<Action> {
        let is_anonymous = |Row { student, .. }: &Row| {
            !student.moodle_id.is_empty()
                && [&student.id, &student.login, &student.email].iter().all(|text| text.is_empty())
        };
        let description = "Moodle cannot import students without an id, a username or an email address: \
                    reveal the identities, download the grading worksheet again, and pass it as the roster";
        let anonymous =
            self.scores.rows.iter().any(is_anonymous).then(|| review("moodle.csv", description.to_owned()));
        let leftover = |location| {
            review(
                "the roster",
                format!("{location}: the student is no longer in the roster: remove or correct the row"),
            )
        };
        let successors = ledger.history().map(|history| history.successors).unwrap_or_default();
        let may_be_enrolled = |student| successors.get(&student).is_none_or(|rows| !rows.is_empty());
        let leftovers = exceptions.take_rows_of_dropped(self.scores.rows.len(), may_be_enrolled);
        let mistakes = exceptions.policy.extensions.iter().filter_map(Extension::mistake);
        let unused = exceptions.policy.unused(|target| ledger.targets.contains_key(target));
        // On git, each part is graded after its deadline.
        let is_git = ledger.timelines.last_graded(&ledger.latest).is_some();
        let unused = unused.into_iter().map(|(file, text, is_early)| match is_early && is_git {
            true => Action::new(Problem::Waiting, file, text, None),
            false => review(file, text),
        });
        let rows = mistakes.map(|text| review(EXTENSIONS, text)).chain(unused);
        leftovers.into_iter().map(leftover).chain(anonymous).chain(rows).collect()
    }

    /// Adds an assignment, with the remarks and actions that the students' `choices` call for.
    fn add_sheet(&mut self, mut sheet: Sheet, choices: &[Choice]) {
        let target = self.scores.targets.len();
        for (n, ((row, cells), choice)) in
            self.scores.rows.iter_mut().zip(&self.cells).zip(choices).enumerate()
        {
            let mut target_cells =
                self.columns.iter().zip(cells).filter(|(column, _)| column.targets.contains(&target));
            let due = target_cells.clone().filter(|(_, cell)| !cell.is_excused);
            let weight: f64 = due.clone().map(|(column, _)| column.weight).sum();
            let points: Option<f64> = due.map(|(_, cell)| cell.final_points).sum();
            sheet.percents.extend(points.filter(|_| weight > 0.0).map(|points| points * 100.0 / weight));
            if !choice.remark.is_empty() && target_cells.any(|(_, cell)| !cell.needs_no_decision()) {
                row.remarks.push(format!(
                    "{}: {}",
                    sheet.target.trim_start_matches("project"),
                    choice.remark
                ));
                let action =
                    |problem| Action::new(problem, row.student.title(), choice.remark.clone(), Some(n));
                sheet.actions.extend(choice.problem.map(action));
            }
        }
        self.scores.targets.push(sheet);
    }

    /// Adds an entry for each part that `deadlines.csv` lacks, if that file has rows.
    fn report_missing_deadlines(&mut self, policy: &Policy) {
        let lacks_row = |part: &str| !policy.deadlines.iter().any(|row| row.scope.includes_part(part));
        for Column { part, targets, .. } in &self.columns {
            let entry = format!(
                "{part} has no deadline, so late work costs nothing: add a row, with 0% if you intend that"
            );
            for target in targets.iter().filter(|_| !policy.deadlines.is_empty() && lacks_row(part)) {
                self.scores.targets[*target].actions.push(review(DEADLINES, entry.clone()));
            }
        }
    }

    /// Adds one entry for each caveat of each part.
    fn report_caveats(&mut self) {
        for (n, column) in self.columns.iter().enumerate() {
            let mut students = BTreeMap::<_, Vec<String>>::new();
            for (row, cells) in self.scores.rows.iter().zip(&self.cells) {
                for (caveat, names) in cells[n].caveats.iter().filter(|_| cells[n].final_points.is_some()) {
                    let target = cells[n].target.unwrap_or(column.targets[0]);
                    students
                        .entry((target, *caveat))
                        .or_default()
                        .push(format!("{} ({names})", row.student.title()));
                }
            }
            for ((target, caveat), students) in students {
                let entry = review(&format!("part {}", column.part), caveat.entry(&students.join("; ")));
                self.scores.targets[target].actions.push(entry);
            }
        }
    }

    /// Adds the remarks and actions that concern single cells.
    fn explain_cells(&mut self) {
        for (student, (row, cells)) in self.scores.rows.iter_mut().zip(&self.cells).enumerate() {
            for (column, cell) in self.columns.iter().zip(cells) {
                let labelled = |text: &String| format!("{}: {text}", column.part);
                row.remarks
                    .extend(cell.remarks.iter().map(|(_, text)| text).chain(&cell.adjustment).map(labelled));
                let problems = cell.remarks.iter().filter_map(|(problem, text)| Some(((*problem)?, text)));
                for (problem, text) in problems.chain(cell.note.iter().map(|text| (Problem::Review, text))) {
                    let action = Action::new(problem, row.student.title(), labelled(text), Some(student));
                    for n in column
                        .targets
                        .iter()
                        .filter(|n| cell.target.is_none_or(|cell_target| cell_target == **n))
                    {
                        self.scores.targets[*n].actions.push(action.clone());
                    }
                }
            }
        }
    }
}

/// Returns each student's choice in each of the assignments `targets`, which combines those of the student's `cells`.
/// They differ only if other commits count for the parts of one assignment.
fn take_choices(cells: &mut [Vec<Cell>], targets: &[Submissions<'_>], policy: &Policy) -> Vec<Vec<Choice>> {
    let mut choices: Vec<Vec<Choice>> = targets.iter().map(|_| Vec::new()).collect();
    for (student, cells) in cells.iter_mut().enumerate() {
        let mut choice_by_target = HashMap::<usize, Choice>::new();
        for (target, choice) in cells.iter_mut().rev().flat_map(|cell| std::mem::take(&mut cell.choices)) {
            match (
                choice_by_target.get_mut(&target).map(|later| &mut later.counted_submissions),
                &choice.counted_submissions,
            ) {
                (Some(None), _) => {}
                (Some(Some(counted)), Some(more_counted)) => counted.extend(more_counted),
                (None, _) | (_, None) => _ = choice_by_target.insert(target, choice),
            }
        }
        for (target, submissions) in targets.iter().enumerate() {
            // The course may no longer have the assignment's parts.
            let without_cell = || submissions.choose(student, &submissions.shared_with(student), policy);
            choices[target].push(choice_by_target.remove(&target).unwrap_or_else(without_cell));
        }
    }
    choices
}

/// Discards the results for `target` that the course's tests may no longer give. Returns an entry if the tests have
/// changed since all of them, in a way that may concern only other parts.
fn discard_outdated(
    ledger: &Ledger,
    target: &str,
    config: &CourseConfig,
    submissions: &mut Submissions<'_>,
) -> Option<Action> {
    let (graded, current) = (ledger.graded_tests.get(target), ledger.current_tests.get(target));
    submissions.discard_outdated(|grade, report| {
        let result_version = TestVersion::in_digest(&grade.digest);
        result_version.as_ref() != graded
            || result_version
                .zip(current)
                .is_some_and(|(result_version, current)| result_version.selection != current.selection)
            || report.tests.iter().any(|test| config.dropped_tests.contains(&test.name))
    });
    let description = "the tests or the given code have changed since this assignment was graded, and its \
                cells hold the results of the older tests: run `grade-all` on each of its downloads again";
    let has_changed = current.is_some_and(|current_version| {
        graded.is_none_or(|graded_version| {
            graded_version.selection == current_version.selection
                && graded_version.code != current_version.code
        })
    });
    has_changed.then(|| review("the course", description.to_owned()))
}

fn review(subject: &str, description: String) -> Action {
    Action::new(Problem::Review, subject, description, None)
}

/// Returns the graded parts that have submissions or a deadline.
fn graded_columns(ledger: &Ledger, course: &Course, config: &CourseConfig, policy: &Policy) -> Vec<Column> {
    let parts = |name: &String| config.target(course, name).map(|(_, parts)| parts).unwrap_or_default();
    let targets: Vec<_> = ledger.targets.keys().map(parts).collect();
    let columns = config.graded_parts(course).map(|part| Column {
        part: part.id.clone(),
        weight: config.weight(part),
        targets: (0..targets.len()).filter(|n| targets[*n].iter().any(|other| other.id == part.id)).collect(),
    });
    let is_due = |part: &str| policy.deadlines.iter().any(|deadline| deadline.scope.includes_part(part));
    columns.filter(|column| !column.targets.is_empty() || is_due(&column.part)).collect()
}

/// The submissions for an assignment, and the notes for the instructor that concern all of them.
type Matched<'a> = (Submissions<'a>, Vec<Action>);

/// Returns all students, the dropped ones last, and the submissions of each assignment with their owners.
fn assign_owners<'a>(
    results: &ResultStore,
    ledger: &'a Ledger,
    policy: &'a Policy,
) -> Result<(Vec<Student>, Vec<Matched<'a>>)> {
    let attempts =
        Vec::from_iter(ledger.targets.keys().map(|target| Attempt::attempts_for(ledger, target, policy)));
    let Some(history) = ledger.history() else {
        let (students, assignments) = owners::match_by_submitters(&attempts, policy)?;
        let targets = attempts.into_iter().zip(assignments);
        let targets = targets.map(|(attempts, assignment)| {
            Submissions::new(results, attempts, assignment, students.clone(), policy)
        });
        let targets = targets.map(|submissions| Ok((submissions?, Vec::new()))).collect::<Result<_>>()?;
        return Ok((students, targets));
    };
    let (roster, mut targets) = (&history.everyone, Vec::new());
    for (target, attempts) in ledger.targets.keys().zip(attempts) {
        let mut notes = Vec::new();
        let former = ledger.former_teams(target).map(|former| roster.with_teams_of(former).students);
        let students = former.clone().unwrap_or_else(|| roster.students.clone());
        let assignment = owners::match_by_roster(&students, &history, &attempts, policy)?;
        let is_same = |now: Assignment| now == assignment;
        // The collections say who had a repository.
        if former.is_some()
            && !attempts.iter().all(Attempt::is_collected)
            && !owners::match_by_roster(&roster.students, &history, &attempts, policy).is_ok_and(is_same)
        {
            let description = "this assignment keeps the teams of the roster that it was graded with: to \
                        change them, run `grade-all` for it with the roster";
            notes.push(review("the roster", description.to_owned()));
        }
        let has_shared = |student: &Student| !student.team.is_empty() && !student.partners.is_empty();
        let is_old = |attempt: &Attempt<'_>| attempt.details.is_none();
        if policy.teams.is_none() && students.iter().any(has_shared) && attempts.iter().any(is_old) {
            let description = format!(
                "students with the same team or group share their points: confirm this with `teams = true` \
                 in {SETTINGS}, or write `teams = false`"
            );
            notes.push(review("the roster", description));
        }
        targets.push((Submissions::new(results, attempts, assignment, students, policy)?, notes));
    }
    Ok((history.everyone.students, targets))
}

impl Sheet {
    fn new(
        results: &ResultStore,
        ledger: &Ledger,
        name: &str,
        submissions: Submissions<'_>,
        choices: &[Choice],
    ) -> Sheet {
        let target = &ledger.targets[name];
        let superseded = submissions.superseded(choices);
        let has_code = |n: &usize| submissions.attempts[*n].record.has_code;
        let shown_attempts: Vec<usize> = (0..submissions.attempts.len()).filter(has_code).collect();
        let position = |choice: &Choice| {
            shown_attempts.binary_search(choice.counted_submissions.as_ref()?.first()?).ok()
        };
        let file = |n: &usize| {
            results.grade_for(submissions.attempts[*n].name, name).map(|grade| results.file(grade))
        };
        let (similar, actions) = copies::find(name, target, &submissions);
        let (files, counted) = (
            shown_attempts.iter().map(|n| file(n).unwrap_or_default()).collect(),
            choices.iter().map(position).collect(),
        );
        let entries = submissions.entries.into_iter().zip(&submissions.attempts);
        let entries =
            entries.filter_map(|(entry, attempt)| attempt.record.has_code.then_some(entry)).collect();
        Sheet {
            target: name.to_owned(),
            entries,
            files,
            counted,
            percents: Vec::new(),
            superseded,
            actions,
            skipped: target.skipped.clone(),
            similar,
        }
    }
}
