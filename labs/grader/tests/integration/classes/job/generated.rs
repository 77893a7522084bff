//! Generates terms with one fault, and compares each with the same term without it.

use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;

use super::{Class, DEADLINES, EXTENSIONS, ROSTER, hourly};
use crate::classes::git::noon;

const STUDENTS: [&str; 3] = ["ann", "bo", "cy"];
/// The days after which the job has work. It runs once after each.
const DAYS: std::ops::RangeInclusive<i64> = 6..=11;

#[derive(Clone, Copy, Debug)]
enum Fault {
    /// The platform starts no run.
    NoRuns,
    /// This folder of the students' server is gone.
    Outage(&'static str),
    BadFile(&'static str),
    WrongKey,
    RefusedPush,
    /// Another machine saves its results while the job grades.
    SecondRunner,
}

const FAULTS: [Fault; 12] = [
    Fault::NoRuns,
    Fault::Outage("server"),
    Fault::Outage("server/bo.git"),
    Fault::BadFile(ROSTER),
    Fault::BadFile("class/repository.txt"),
    Fault::BadFile(DEADLINES),
    Fault::BadFile(EXTENSIONS),
    Fault::BadFile("class/grades/policy.toml"),
    Fault::BadFile("course.toml"),
    Fault::WrongKey,
    Fault::RefusedPush,
    Fault::SecondRunner,
];

/// A commit that is pushed at the noon of `day`, and dated `backdated_days` earlier.
#[derive(Clone, Copy, Debug)]
struct Push {
    student: usize,
    day: i64,
    points: u32,
    backdated_days: i64,
}

fn pushes() -> impl Strategy<Value = Vec<Push>> {
    let push = (0..STUDENTS.len(), DAYS, select(&[30, 70, 100][..]), select(&[0, 0, 0, 1, 2][..]));
    let push =
        push.prop_map(|(student, day, points, backdated_days)| Push { student, day, points, backdated_days });
    proptest::collection::vec(push, 3..8)
}

/// Runs the job at `time` while `fault` lasts. Returns the problems, if the job has run.
fn run_with(class: &Class, fault: Fault, time: i64) -> Option<String> {
    match fault {
        Fault::NoRuns => None,
        Fault::Outage(folder) => {
            class.sh(&format!("mv {folder} away"));
            Some(class.run(time)).inspect(|_| _ = class.sh(&format!("mv away {folder}")))
        }
        Fault::BadFile(file) => {
            let good = class.stored(file);
            Some(class.edit(file, b"\xff").run(time)).inspect(|_| _ = class.edit(file, good))
        }
        Fault::WrongKey => {
            class.has_key.set(false);
            Some(class.run(time)).inspect(|_| class.has_key.set(true))
        }
        Fault::RefusedPush => {
            class.refuse_pushes(true);
            Some(class.run(time)).inspect(|_| class.refuse_pushes(false))
        }
        Fault::SecondRunner => {
            // The second runner has the commit before this run's collection or after it, and saves first.
            class.sh("rm -rf second second.git; git clone -q --bare staff.git second.git; git clone -q second.git second");
            class.run_in(&class.term.path("second"), time, None);
            class.meanwhile.set(Some("git -C second push -qf ../staff.git main"));
            Some(class.run(time))
        }
    }
}

/// Runs a term with `pushes`, in which the runs after the `days` have a fault. Returns the cells and the summary.
fn term(is_on_ci: bool, pushes: &[Push], fault: Fault, days: std::ops::Range<i64>) -> (String, String) {
    let class = Class::new(is_on_ci);
    class.succeed(noon(2));
    for day in DAYS {
        for push in pushes.iter().filter(|push| push.day == day) {
            class.term.push(STUDENTS[push.student], noon(day - push.backdated_days), push.points);
        }
        if days.contains(&day) {
            assert_ne!(
                run_with(&class, fault, hourly(day, 0)),
                Some(String::new()),
                "a green run on day {day}"
            );
        } else {
            class.succeed(hourly(day, 0));
        }
    }
    (class.succeed(hourly(12, 0)).cells(), class.stored("class/README.md"))
}

#[test]
#[ignore = "slow"]
fn after_a_fault_each_cell_is_that_of_the_undisturbed_term_or_has_an_entry() {
    let cases = std::env::var("PROPTEST_CASES").map_or(3, |cases| cases.parse().unwrap());
    let config = ProptestConfig {
        cases,
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        max_shrink_iters: 0,
        ..ProptestConfig::default()
    };
    let circumstances = proptest::array::uniform12((any::<bool>(), DAYS, 1..4i64));
    proptest!(config, |(pushes in pushes(), circumstances in circumstances)| {
        let (expected, _) = term(true, &pushes, Fault::NoRuns, 0..0);
        for (fault, (is_on_ci, day, length)) in FAULTS.into_iter().zip(circumstances) {
            let (cells, summary) = term(is_on_ci, &pushes, fault, day..day + length);
            for ((name, cells), expected) in ["Ann", "Bo", "Cy"].iter().zip(cells.split(", ")).zip(expected.split(", ")) {
                let sections = summary.split("### ").skip(1);
                for ((cell, expected), section) in cells.split(' ').zip(expected.split(' ')).zip(sections) {
                    // An entry about a changed cell says nothing about the evidence.
                    let has_entry = section.split("<li>").any(|entry| entry.contains(name) && !entry.contains("#changed"));
                    prop_assert!(cell == expected || has_entry, "{fault:?}: {name} has {cell}, not {expected}:\n{summary}");
                }
            }
            prop_assert_eq!(cells.split(' ').count(), 6);
        }
    });
}
