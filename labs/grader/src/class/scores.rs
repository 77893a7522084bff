//! Chooses which submission determines each student's grade for each assignment, and computes the points of
//! each part.

use std::collections::BTreeSet;

use anyhow::Context;
use labs::config::CourseConfig;
use labs::manifest::Course;

use super::ledger::{Ledger, Record, Target};
use super::owners::{self, Assignment, Owners};
use crate::formats::result::Report;
use crate::gradebook::{Gradebook, Standing};
use crate::report::actions::{failure, reviews};
#[doc(hidden)]
pub use crate::report::actions_of;
use crate::report::similar::Alike;
use crate::report::{Action, Entry, Problem};
use crate::roster::Student;

/// The gradebook of a class.
pub struct Scores {
    /// The graded parts in course order, each with its weight.
    pub parts: Vec<(String, f64)>,
    /// One row per student.
    pub rows: Vec<Row>,
    /// For each graded assignment, its submissions and the issues that need the instructor's attention.
    pub targets: Vec<Sheet>,
}

/// The points of one student.
pub struct Row {
    /// The name and ids of the student whose points this row holds.
    pub student: Student,
    /// This student's weighted points for each graded part, in the order of [`Scores::parts`]. An element is
    /// `None` if the points for that part are not known.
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
    /// The problems that the instructor should look at.
    pub actions: Vec<Action>,
    /// The files and folders of the last bulk download that were not graded, each with the reason.
    pub skipped: Vec<(String, String)>,
    /// Pairs of similar submissions from different teams.
    pub similar: Vec<Alike>,
}

/// The result of choosing which submission determines one student's grade for one assignment.
#[derive(Clone, Copy)]
enum Choice {
    /// One of the student's submissions counts for the grade. The first value is its index in the
    /// assignment's list of submissions. The second says which run of the command `grader grade-all` first
    /// saw it.
    Entry(usize, u32),
    Missing,
    /// The student has submitted, or may have, but the grader cannot tell which submission should determine
    /// the grade.
    Undecided,
}

/// Formats points with at most two decimals; unknown points are empty.
pub fn number(value: Option<f64>) -> String {
    // Adding zero turns a negative zero, which is the sum of no parts, into a positive one.
    value.map_or(String::new(), |value| (round(value) + 0.0).to_string())
}

fn round(value: f64) -> f64 {
    (value * 100.0).round() / 100.0
}

impl Scores {
    /// Computes each student's weighted points from the per-submission results in `book`.
    pub fn compute(book: &Gradebook, ledger: &Ledger, course: &Course, config: &CourseConfig) -> Scores {
        let (students, assignments) = owners::assign(ledger);
        let row =
            |student: &Student| Row { student: student.clone(), values: Vec::new(), remarks: Vec::new() };
        let mut scores =
            Scores { parts: Vec::new(), rows: students.iter().map(row).collect(), targets: Vec::new() };
        let mut outcomes = Vec::new();
        for ((name, target), assignment) in ledger.targets.iter().zip(&assignments) {
            let mut sheet = Sheet::load(book, name, target, assignment, &students);
            let parts = config.target(course, name).map(|(_, parts)| parts).unwrap_or_default();
            let mut choices = Vec::new();
            for (n, row) in scores.rows.iter_mut().enumerate() {
                let (choice, remark) = sheet.choose(n, &students, target, assignment);
                if !remark.is_empty() && !parts.is_empty() {
                    row.remarks.push(format!("{}: {remark}", name.trim_start_matches("project")));
                }
                sheet.counted.push(if let Choice::Entry(entry, _) = choice { Some(entry) } else { None });
                choices.push(choice);
            }
            sheet.add_problems(target, assignment);
            scores.targets.push(sheet);
            outcomes.push((parts, choices));
        }
        for part in config.graded_parts(course) {
            let covers = |at: &usize| outcomes[*at].0.iter().any(|covered| covered.id == part.id);
            let covering: Vec<usize> = (0..outcomes.len()).filter(covers).collect();
            if covering.is_empty() {
                continue;
            }
            scores.parts.push((part.id.clone(), config.weight(part)));
            for (n, row) in scores.rows.iter_mut().enumerate() {
                let choices = covering.iter().map(|at| (&scores.targets[*at], outcomes[*at].1[n]));
                let share = latest_share(choices.collect(), &part.id, &mut row.remarks);
                row.values.push(share.map(|share| round(share * config.weight(part))));
            }
        }
        scores
    }
}

/// Returns the fraction of the points of `part` that a student has earned, or `None` if it is unknown.
///
/// Several assignments can include the same part, such as `2a` and `2aa`. `choices` holds the student's
/// submission for each of them, and the one that arrived last is used. Notes for the instructor are added to
/// `remarks`.
fn latest_share(choices: Vec<(&Sheet, Choice)>, part: &str, remarks: &mut Vec<String>) -> Option<f64> {
    let mut submitted = Vec::new();
    for (sheet, choice) in choices {
        match choice {
            Choice::Entry(entry, run) => submitted.push((run, sheet, &sheet.entries[entry])),
            Choice::Missing => {}
            Choice::Undecided => return None,
        }
    }
    let Some((_, sheet, entry)) = submitted.iter().max_by_key(|(run, ..)| *run) else { return Some(0.0) };
    let counted = share(entry, part);
    if submitted.iter().any(|(.., other)| share(other, part) != counted) {
        remarks.push(format!("{part}: the later result from {} is used for the grade", sheet.target));
    }
    if counted.is_none() && entry.grade().is_some() {
        remarks.push(format!("{part}: the submission's result does not include this part; grade it again"));
    }
    counted
}

fn share(entry: &Entry, part: &str) -> Option<f64> {
    let (grade, report) = entry.grade()?;
    match report.parts.iter().find(|points| points.part == part) {
        Some(points) => Some(f64::from(points.points) / f64::from(points.max.max(1))),
        None => matches!(grade.status, Standing::Broken | Standing::Refused).then_some(0.0),
    }
}

/// Returns the id and the points of each part in which a submission earned points, for comparing two
/// submissions. Returns `None` if the submission has no result.
fn points(entry: &Entry) -> Option<Vec<(&str, u32)>> {
    let earned = entry.grade()?.1.parts.iter().filter(|part| part.points > 0);
    Some(earned.map(|part| (part.part.as_str(), part.points)).collect())
}

impl Sheet {
    fn load(
        book: &Gradebook,
        name: &str,
        target: &Target,
        owners: &Assignment<'_>,
        students: &[Student],
    ) -> Sheet {
        let (mut entries, mut files) = (Vec::new(), Vec::new());
        for (submission, record) in target.submissions.iter().filter(|(_, record)| record.has_code) {
            let grade = book.grade_for(submission, name);
            let read = || {
                let grade = grade.context("this submission is not graded yet: run `grade-all` again")?;
                anyhow::Ok((grade.clone(), Report::read(&book.result(grade)?)?))
            };
            let graded =
                record.error.clone().map_or_else(|| read().map_err(|error| format!("{error:#}")), Err);
            entries.push(Entry { name: submission.clone(), graded });
            files.push(grade.map(|grade| book.file(grade)).unwrap_or_default());
        }
        let team = |name: &String| -> BTreeSet<usize> {
            let own = owners.get(name.as_str()).into_iter().flat_map(|owners| &owners.students);
            own.flat_map(|n| students[*n].partners.iter().chain([n])).copied().collect()
        };
        let mut similar = target.similar.clone();
        similar.retain(|pair| team(&pair.names[0]).is_disjoint(&team(&pair.names[1])));
        let (target, skipped) = (name.to_owned(), target.skipped.clone());
        Sheet { target, entries, files, counted: Vec::new(), actions: Vec::new(), skipped, similar }
    }

    /// Chooses the submission that determines the grade of the student with index `n`, and returns it with a
    /// remark for the gradebook.
    fn choose(
        &mut self,
        n: usize,
        students: &[Student],
        target: &Target,
        owners: &Assignment<'_>,
    ) -> (Choice, String) {
        let student = &students[n];
        let record = |entry: usize| &target.submissions[&self.entries[entry].name];
        let owners_of = |entry: usize| &owners[self.entries[entry].name.as_str()];
        let is_own = |entry: &usize| owners_of(*entry).students.contains(&n);
        let is_shared =
            |entry: &usize| student.partners.iter().any(|m| owners_of(*entry).students.contains(m));
        let team: Vec<usize> =
            (0..self.entries.len()).filter(|entry| is_own(entry) || is_shared(entry)).collect();
        let latest = latest(&team, record);
        let own: Vec<usize> = latest.iter().copied().filter(is_own).collect();
        let differ =
            |all: &[usize]| all.iter().any(|e| points(&self.entries[*e]) != points(&self.entries[all[0]]));
        let names =
            latest.iter().map(|entry| self.entries[*entry].name.as_str()).collect::<Vec<_>>().join(", ");
        let conflict =
            format!("the submissions {names} have different points, and it is unknown which is the latest");
        let candidates = if own.is_empty() { &latest } else { &own };
        let has = |is_meant: &dyn Fn(&Owners) -> bool| owners.values().any(is_meant);
        let is_candidate = |m: &usize| *m == n || student.partners.contains(m);
        let (choice, problem, remark) = match candidates.first() {
            None if has(&|owners| owners.candidates.iter().any(is_candidate)) => (
                Choice::Undecided,
                None,
                "a submission with an ambiguous name may belong to this student".to_owned(),
            ),
            None if has(&|owners| owners.students.contains(&n)) => (
                Choice::Missing,
                Some(Problem::Missing),
                "the submission contains no code: it is empty or has only documents".to_owned(),
            ),
            None => (Choice::Missing, Some(Problem::Missing), "no submission".to_owned()),
            Some(_) if differ(candidates) => (Choice::Undecided, Some(Problem::Conflict), conflict),
            Some(entry) => {
                let remarks = [
                    failure(&self.entries[*entry]).map(|(problem, _)| problem.title().to_lowercase()),
                    (!is_own(entry)).then(|| {
                        format!(
                            "the partner's submission {} is used for the grade",
                            self.entries[*entry].name
                        )
                    }),
                    differ(&latest).then_some(conflict),
                ];
                let remark = remarks.into_iter().flatten().collect::<Vec<_>>().join(", ");
                (
                    Choice::Entry(*entry, record(*entry).run),
                    differ(&latest).then_some(Problem::Conflict),
                    remark,
                )
            }
        };
        let action = |problem| Action { problem, who: student.title().to_owned(), what: remark.clone() };
        self.actions.extend(problem.map(action));
        (choice, remark)
    }

    /// Adds the problems of each submission, such as a compile error or an unknown submitter, to the
    /// instructor's to-do list. Compile errors, rejections and review notes of superseded attempts are left
    /// out.
    fn add_problems(&mut self, target: &Target, owners: &Assignment<'_>) {
        for (name, record) in &target.submissions {
            let (owners, at) =
                (&owners[name.as_str()], self.entries.iter().position(|entry| entry.name == *name));
            let mut problems: Vec<_> =
                owners.problems.iter().map(|why| (Problem::Unmatched, why.clone())).collect();
            if at.is_none() && owners.students.is_empty() {
                problems = vec![(
                    Problem::Missing,
                    "only a document and no code was submitted under this name".to_owned(),
                )];
            }
            let is_superseded = |n: &usize| self.counted[*n].is_some_and(|counted| Some(counted) != at);
            let matters = owners.students.is_empty() || !owners.students.iter().all(is_superseded);
            if let Some(entry) = at.map(|at| &self.entries[at]) {
                problems
                    .extend(failure(entry).filter(|(problem, _)| matters || *problem == Problem::NotGraded));
                problems.extend(reviews(entry).filter(|_| matters));
            }
            problems.extend((!record.remark.is_empty()).then(|| (Problem::Review, record.remark.clone())));
            self.actions.extend(problems.into_iter().map(|(problem, what)| Action {
                problem,
                who: name.clone(),
                what,
            }));
        }
    }
}

/// Returns the most recent of the submissions `entries`. Their order is only partly known, so there may be
/// several: each one that is not known to be older than another. If the information about their order is
/// contradictory, returns all of `entries`.
fn latest<'a>(entries: &[usize], record: impl Fn(usize) -> &'a Record) -> Vec<usize> {
    let is_latest = |entry: &usize| !entries.iter().any(|other| record(*other).is_later_than(record(*entry)));
    let latest: Vec<usize> = entries.iter().copied().filter(is_latest).collect();
    if latest.is_empty() { entries.to_vec() } else { latest }
}
