//! Generates terms of a class on git. After each step of the instructor, every cell must be the one that the true times
//! of the pushes give, or be empty for a reason, with an entry under "Needs action".

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use crate::classes::changes::term;
use crate::classes::git::at;
use crate::classes::stub::{Term, corrected};

const STUDENTS: [&str; 2] = ["ann", "bo"];
/// The first hour after the deadline, counted from the start of the term.
const DUE: i64 = 6 * 24;

#[derive(Clone, Copy, Debug)]
enum Step {
    Wait {
        hours: i64,
    },
    Push {
        student: usize,
        points: u32,
    },
    /// Pushes a solution that is dated at the start of the term.
    Backdate {
        student: usize,
    },
    /// Deletes the history, and pushes a new one.
    Rewrite {
        student: usize,
        points: u32,
    },
    Extend {
        student: usize,
        days: i64,
    },
    CorrectTests,
    Collect,
    Grade,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = (0..20, 0..STUDENTS.len(), select(&[0, 50, 50, 90, 100][..]), 1..4i64);
    let step = step.prop_map(|(kind, student, points, number)| match kind {
        0..5 => Step::Wait { hours: number * 9 },
        5..11 => Step::Push { student, points },
        11 => Step::Backdate { student },
        12 => Step::Rewrite { student, points },
        13 => Step::Extend { student, days: number },
        14 => Step::CorrectTests,
        15..18 => Step::Collect,
        _ => Step::Grade,
    });
    proptest::collection::vec(step, 10..30)
}

/// What one student has done.
#[derive(Clone, Default)]
struct Work {
    /// The hour and the points of each honest commit that a collection has seen or may see.
    commits: Vec<(i64, u32)>,
    /// The number of `commits` that have been collected.
    collected: usize,
    /// The number of `commits` at each rewriting of the history.
    rewritten: Vec<usize>,
    has_backdated: bool,
}

struct Run {
    term: Term,
    hour: i64,
    free_days: i64,
    extensions: [i64; STUDENTS.len()],
    corrections: u32,
    work: [Work; STUDENTS.len()],
    collected_at: i64,
    /// The values of `work`, `collected_at` and `corrections` at the last grading.
    graded: Option<([Work; STUDENTS.len()], i64, u32)>,
    /// Whether an extension has changed since the last grading.
    is_extended: bool,
}

impl Run {
    /// Returns whether `step` has changed anything that the gradebook reads.
    fn apply(&mut self, step: Step) -> bool {
        self.hour += if let Step::Wait { hours } = step { hours } else { 1 };
        let (term, now) = (&self.term, at(self.hour));
        match step {
            Step::Wait { .. } => {}
            Step::Push { student, points } | Step::Rewrite { student, points } => {
                let work = &mut self.work[student];
                if matches!(step, Step::Rewrite { .. }) {
                    term.git(STUDENTS[student], &["update-ref", "-d", "refs/heads/main"], "");
                    work.commits.truncate(work.collected);
                    work.rewritten.push(work.collected);
                }
                term.push(STUDENTS[student], now, points);
                work.commits.push((self.hour, points));
            }
            // Only a collection after the deadline contradicts the date.
            Step::Backdate { student } if self.collected_at >= DUE => {
                term.push(STUDENTS[student], at(0), 100);
                self.work[student].has_backdated = true;
            }
            Step::Backdate { .. } => {}
            Step::Extend { student, days } if !self.work[student].has_backdated => {
                (self.extensions[student], self.is_extended) = (days, true);
                let rows =
                    STUDENTS.iter().zip(self.extensions).map(|(login, days)| format!("\n{login},2aa,{days}"));
                term.put("out/extensions.csv", format!("student,part,days{}", String::from_iter(rows)));
                return self.graded.is_some();
            }
            Step::Extend { .. } => {}
            Step::CorrectTests => {
                self.corrections += 1;
                term.correct_tests("2aa");
            }
            Step::Collect => {
                term.collect(now);
                self.collected_at = self.hour;
                self.work.iter_mut().for_each(|work| work.collected = work.commits.len());
            }
            Step::Grade => {
                term.grade_commits("2aa");
                (self.graded, self.is_extended) =
                    (Some((self.work.clone(), self.collected_at, self.corrections)), false);
                return true;
            }
        }
        false
    }

    fn check(&self) -> Result<(), TestCaseError> {
        let (cells, (work, collected_at, corrections)) = (self.term.cells(), self.graded.as_ref().unwrap());
        for (student, (cell, work)) in cells.split(", ").zip(work).enumerate() {
            let late_days = |hour: i64| ((hour - DUE).div_euclid(24) + 1 - self.extensions[student]).max(0);
            let commits = &work.commits[..work.collected];
            let is_last_of_day = |n: &usize| {
                work.rewritten.contains(&(n + 1))
                    || commits.get(n + 1).is_none_or(|next| late_days(next.0) > late_days(commits[*n].0))
            };
            let value = |(hour, points): (i64, u32)| {
                i64::from(corrected(points, *corrections))
                    * (10 - (late_days(hour) - self.free_days).clamp(0, 10))
                    / 10
            };
            let expected =
                (0..commits.len()).filter(is_last_of_day).map(|n| value(commits[n])).max().unwrap();
            let has_time = late_days(*collected_at) <= if expected == 0 { self.free_days } else { 0 };
            let is_correct = match cell {
                "?" => has_time && expected < 100 || work.has_backdated || self.is_extended,
                // A backdated commit may be on time after all, if an extension covers the collection that saw it.
                "100" if work.has_backdated && self.extensions[student] > 0 => true,
                _ => cell == expected.to_string() && (expected == 100 || !has_time),
            };
            prop_assert!(
                is_correct,
                "student {student} has {cell}, not {expected}:\n{}",
                self.term.read("out/gradebook.csv")
            );
        }
        Ok(())
    }
}

proptest! {
    #![proptest_config(ProptestConfig {
        cases: 24,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        max_shrink_iters: 100,
        ..ProptestConfig::default()
    })]

    #[test]
    fn grades_stay_correct_or_empty_through_a_random_semester_on_git(free_days in 0..3u32, steps in steps()) {
        let mut run = Run {
            term: term(&format!("login\n{}", STUDENTS.join("\n")), free_days),
            hour: DUE - 48,
            free_days: free_days.into(),
            extensions: Default::default(),
            corrections: 0,
            work: Default::default(),
            collected_at: 0,
            graded: None,
            is_extended: false,
        };
        let start = (0..STUDENTS.len()).map(|student| Step::Push { student, points: 0 }).chain([Step::Collect]);
        for step in start.chain(steps).chain([Step::Collect, Step::Grade]) {
            if run.apply(step) {
                run.check()?;
            }
        }
    }
}
