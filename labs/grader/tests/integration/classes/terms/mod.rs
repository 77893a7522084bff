//! Generates whole terms on every platform. After each step of the instructor, every cell of an import file
//! must equal that of the [`model`], or be empty with an entry under "Needs action".

mod files;
mod git;
mod histories;
mod model;
mod routes;

use grader::class::actions::{Action, Problem};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use crate::classes::stub::Platform::{self, Brightspace, Canvas, Classroom50, Moodle, Plain};
use crate::classes::stub::{PLATFORMS, Term};
use model::{Attempt, Model, PARTS, STUDENTS};

const NAMES: [&str; STUDENTS] = ["Sam Lee", "Sam Lee", "Ann Ames", "Bo Li"];
const TARGETS: [&str; PARTS] = ["2ab", "2ac", "2c-raft"];

#[derive(Clone, Copy, Debug)]
enum Step {
    /// Lets this many thirds of a day pass.
    Wait(u32),
    Submit {
        student: usize,
        part: usize,
        points: u32,
    },
    DropOrEnrol {
        student: usize,
    },
    Extend {
        student: usize,
        part: usize,
        days: u32,
        is_on_platform: bool,
    },
    MoveDeadline {
        part: usize,
        days: u32,
    },
    Override {
        student: usize,
        part: usize,
        points: u32,
    },
    /// Grades a new download with the current roster.
    Download {
        part: usize,
    },
    /// Grades one of the earlier downloads again.
    Regrade(usize),
    /// Corrects the tests of the part of an earlier download, and grades only that download again.
    Correct(usize),
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let points = select(&[0, 50, 100, 100][..]);
    // Changes interact only if they concern one student, so the first student gets the most.
    let student = select(&[0, 0, 0, 1, 2, 3][..]);
    let step = (0..33, student, 0..PARTS, points, 1..=4u32);
    let step = step.prop_map(|(kind, student, part, points, days)| match kind {
        0..5 => Step::Wait(days),
        5..16 => Step::Submit { student, part, points },
        16..18 => Step::DropOrEnrol { student },
        18..22 => Step::Extend { student, part, days, is_on_platform: kind > 18 },
        22 => Step::MoveDeadline { part, days },
        23..25 => Step::Override { student, part, points },
        25 => Step::Regrade(student * PARTS + part),
        26 => Step::Correct(student * PARTS + part),
        _ => Step::Download { part },
    });
    proptest::collection::vec(step, 0..70)
}

/// A term in progress.
struct Run {
    platform: Platform,
    term: Term,
    model: Model,
    /// The time of each step so far, in thirds of a day.
    clock: Vec<u32>,
    is_enrolled: [bool; STUDENTS],
    /// The students in the last roster, in its order.
    roster: Vec<usize>,
    /// Whether any roster has listed the student.
    was_listed: [bool; STUDENTS],
    /// The part and the folder of each download.
    downloads: Vec<(usize, String)>,
    /// The folders of the downloads that have not been graded since a correction.
    outdated: Vec<String>,
    /// The rows of `submissions.csv`.
    times: String,
}

impl Run {
    fn new(platform: Platform, free_days: u32, has_namesake: bool) -> Run {
        Run {
            platform,
            term: Term::new(""),
            model: Model {
                free_days,
                due: [1, 2, 2],
                has_clones: platform == Classroom50,
                ..Model::default()
            },
            clock: vec![5],
            is_enrolled: [true, has_namesake, true, true],
            roster: Vec::new(),
            was_listed: [false; STUDENTS],
            downloads: Vec::new(),
            outdated: Vec::new(),
            times: String::new(),
        }
    }

    fn step(&self) -> usize {
        self.clock.len() - 1
    }

    /// Returns whether `step` has changed anything that the grader reads.
    fn apply(&mut self, step: Step) -> bool {
        self.clock.push(
            self.clock[self.step()] + if let Step::Wait(thirds_of_day) = step { thirds_of_day } else { 0 },
        );
        let (number, day, model) = (self.step(), self.clock[self.step()] / 3, &mut self.model);
        match step {
            Step::Submit { student, part, points } if self.is_enrolled[student] => {
                let attempt =
                    Attempt { step: number, day, points, is_graded: false, is_marked_on_time: false };
                model.work[student][part].attempts.push(attempt);
                return false;
            }
            Step::DropOrEnrol { student } => {
                self.is_enrolled[student] ^= true;
                return false;
            }
            Step::Extend { student, part, days, is_on_platform: true }
                if matches!(self.platform, Canvas | Moodle) =>
            {
                let extension = &mut model.work[student][part].platform_extension;
                *extension = model.due[part].max(*extension) + days;
                return false;
            }
            Step::Extend { student, part, days, .. } if self.was_listed[student] => {
                model.work[student][part].extension = model.due[part] + days;
            }
            Step::MoveDeadline { part, days } => model.due[part] += days,
            Step::Override { student, part, points } if self.was_listed[student] => {
                model.work[student][part].overridden = Some(points);
            }
            Step::Download { part } => self.download(part, day),
            Step::Regrade(n) | Step::Correct(n) if !self.downloads.is_empty() => {
                let (part, folder) = &self.downloads[n % self.downloads.len()];
                if matches!(step, Step::Correct(_)) {
                    model.corrections[*part] += 1;
                    self.term.correct_tests(TARGETS[*part]);
                    let part_downloads = self.downloads.iter().filter(|(other, _)| other == part);
                    self.outdated.extend(part_downloads.map(|(_, folder)| folder.clone()));
                }
                self.outdated.retain(|other| other != folder);
                self.term.record(TARGETS[*part], folder);
            }
            _ => return false,
        }
        !self.downloads.is_empty()
    }

    fn download(&mut self, part: usize, day: u32) {
        // Folders and repositories outlast the enrolment.
        let keeps_files = matches!(self.platform, Plain | Classroom50);
        let mut students = Vec::from_iter(0..STUDENTS);
        students.retain(|n| self.is_enrolled[*n] || keeps_files && self.was_listed[*n]);
        students.retain(|n| !self.model.work[*n][part].attempts.is_empty());
        if students.is_empty() || !self.is_enrolled.contains(&true) {
            return;
        }
        self.roster =
            (0..STUDENTS).map(|n| (n + self.step()) % STUDENTS).filter(|n| self.is_enrolled[*n]).collect();
        for student in &self.roster {
            self.was_listed[*student] = true;
            let work = &mut self.model.work[*student][part];
            work.downloaded_extension = if self.platform == Moodle { work.platform_extension } else { 0 };
        }
        for student in &students {
            let work = &mut self.model.work[*student][part];
            let due = self.model.due[part].max(work.platform_extension);
            let latest = work.attempts.last_mut().unwrap();
            // A plain file has only the time of the first folder that contains it.
            if self.platform == Plain && !latest.is_graded {
                latest.day = day;
            }
            (latest.is_graded, latest.is_marked_on_time) =
                (true, self.platform == Canvas && latest.day <= due);
        }
        self.model.downloaded[part] = Some(day);
        let folder = self.write_download(part, &students);
        self.term.record(TARGETS[part], &folder);
        self.downloads.push((part, folder));
    }

    /// Returns whether the grader may leave a decision about `student` to the instructor: for namesakes
    /// without ids, a late resubmission, a return to earlier files, or an extension that the deadline has
    /// passed.
    fn may_need_review(&self, student: usize) -> bool {
        let is_unclear = |part: usize| {
            let attempts = &self.model.work[student][part].attempts;
            let is_return = |n: usize| attempts[..n - 1].iter().any(|old| old.points == attempts[n].points);
            (1..self.model.due[part]).contains(&self.model.work[student][part].extension)
                || (1..attempts.len()).any(|n| {
                    attempts[n].is_graded
                        && (self.model.late_days(student, part, &attempts[n]) > 0 || is_return(n))
                })
        };
        self.platform == Brightspace && self.was_listed[0] && self.was_listed[1] || (0..PARTS).any(is_unclear)
    }

    fn check(&self) -> Result<(), TestCaseError> {
        self.write_policy();
        let scores = self.term.rewrite().map_err(|error| TestCaseError::fail(format!("{error:#}")))?;
        let cells = self.term.exported_cells();
        prop_assert_eq!(cells.split(", ").count(), self.roster.len());
        for (student, row) in self.roster.iter().copied().zip(cells.split(", ")) {
            let parts = Vec::from_iter((0..PARTS).filter(|part| self.model.downloaded[*part].is_some()));
            prop_assert_eq!(row.split(' ').count(), parts.len());
            for ((part, cell), sheet) in parts.into_iter().zip(row.split(' ')).zip(&scores.targets) {
                let expected = self.model.cells(student)[part];
                let mut entries = sheet.actions.iter().filter(|action| action.who == NAMES[student]);
                let is_correct = if cell == "?" {
                    let is_outdated = |action: &Action| action.what.contains("older tests");
                    let mut actions = scores.targets.iter().flat_map(|sheet| &sheet.actions);
                    !self.outdated.is_empty() && (actions.any(is_outdated) || entries.clone().count() > 0)
                        || entries.count() > 0 && (expected.points.is_none() || self.may_need_review(student))
                } else {
                    expected.points.is_some_and(|points| cell == points.to_string())
                        && (!expected.is_lowered || entries.any(|entry| entry.problem == Problem::Review))
                };
                prop_assert!(
                    is_correct,
                    "step {}: student {student} has {cell} in part {part}, not {expected:?}:\n{}",
                    self.step(),
                    self.term.read("out/gradebook.csv")
                );
            }
        }
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 120,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        ..ProptestConfig::default()
    })]

    #[test]
    fn grades_stay_correct_or_empty_through_a_random_semester(
        platform in select([&PLATFORMS[..], &[Canvas, Canvas, Moodle]].concat()),
        free_days in 0..4u32,
        has_namesake: bool,
        steps in steps(),
    ) {
        let mut run = Run::new(platform, free_days, has_namesake);
        for step in steps.into_iter().chain((0..PARTS).map(|part| Step::Download { part })) {
            if run.apply(step) {
                run.check()?;
            }
        }
    }
}
