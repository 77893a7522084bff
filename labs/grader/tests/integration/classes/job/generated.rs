//! Generates terms with one fault, and compares each with the same term without it.

use std::os::fd::AsFd as _;
use std::os::unix::net::UnixStream;

use labs::grade::worker::Program;
use labs::grade::{TestInfo, TestKind};
use proptest::prelude::*;
use proptest::sample::select;
use proptest::test_runner::RngSeed;
use verdict::channel::Channel;
use verdict::{Job, Record};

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

fn push_on(class: &Class, pushes: &[Push], day: i64) {
    for push in pushes.iter().filter(|push| push.day == day) {
        class.term.push(STUDENTS[push.student], noon(day - push.backdated_days), push.points);
    }
}

/// The variable that makes [`killed_test_processes_change_no_cell`] act as a test process.
const WORKER_VARIABLE: &str = "TINYKV_TEST_WORKER";

/// Acts as a test process whose one test passes.
fn serve_as_worker() {
    let socket = UnixStream::from(std::io::stdin().as_fd().try_clone_to_owned().unwrap());
    let mut channel = Channel::accept(socket).unwrap();
    let (name, about, handout) = ("2aa::test".into(), String::new(), String::new());
    let test =
        TestInfo { name, points: 90, about, handout, kind: TestKind::Unit, seeds: 0, limit_ms: 60_000 };
    let record = match channel.receive().unwrap() {
        Job::List { .. } => Record::Tests(vec![test]),
        _ => Record::Passed { cost: Default::default() },
    };
    [record, Record::End].iter().for_each(|record| channel.send(record).unwrap());
}

/// Returns a command for [`serve_as_worker`]. Its nth process gets SIGKILL if the nth of `kills` is set.
fn worker(class: &Class, kills: &[bool]) -> Program {
    class.term.put("kills", String::from_iter(kills.iter().map(|kill| format!("{kill}\n"))));
    let script = format!(
        "cd '{}'; echo >>starts; $(sed -n \"$(($(wc -l <starts)))p\" kills | grep . || echo false) && kill -KILL $$
         exec \"$0\" --ignored killed_test_processes_change_no_cell",
        class.term.path("").display()
    );
    let env = vec![(WORKER_VARIABLE.into(), "1".into())];
    Program { path: std::env::current_exe().unwrap(), args: Vec::new(), env }.by(&[
        "/bin/sh".into(),
        "-c".into(),
        script,
    ])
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
        push_on(&class, pushes, day);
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

fn config() -> ProptestConfig {
    ProptestConfig {
        cases: std::env::var("PROPTEST_CASES").map_or(3, |cases| cases.parse().unwrap()),
        rng_seed: RngSeed::Fixed(1),
        failure_persistence: None,
        max_shrink_iters: 0,
        ..ProptestConfig::default()
    }
}

/// Returns the name, the cell and the expected cell wherever `cells` differ from the `expected` ones, and whether the
/// `summary` has an entry for that cell.
fn differences<'a>(cells: &'a str, expected: &'a str, summary: &str) -> Vec<([&'a str; 3], bool)> {
    let mut differences = Vec::new();
    for ((name, cells), expected) in
        ["Ann", "Bo", "Cy"].into_iter().zip(cells.split(", ")).zip(expected.split(", "))
    {
        for ((cell, expected), target) in
            cells.split(' ').zip(expected.split(' ')).zip(["project2aa", "project2ab"])
        {
            let sections = summary.split("### ").filter(|section| section.starts_with(target));
            let mut entries = sections.flat_map(|section| section.split("<li>"));
            // An entry about a changed cell says nothing about the evidence.
            let has_entry = entries.any(|entry| entry.contains(name) && !entry.contains("#changed"));
            differences.extend((cell != expected).then_some(([name, cell, expected], has_entry)));
        }
    }
    differences
}

#[test]
#[ignore = "slow"]
fn killed_test_processes_change_no_cell() {
    if std::env::var_os(WORKER_VARIABLE).is_some() {
        return serve_as_worker();
    }
    let kills = proptest::collection::vec(proptest::bool::weighted(0.4), 1000);
    proptest!(config(), |(pushes in pushes(), kills in kills)| {
        let (undisturbed, disturbed) = (Class::new(true), Class::new(true));
        disturbed.worker.replace(Some(worker(&disturbed, &kills)));
        for day in DAYS {
            for class in [&undisturbed, &disturbed] {
                push_on(class, &pushes, day);
                class.run(hourly(day, 0));
            }
            let (cells, expected) = (disturbed.cells(), undisturbed.cells());
            let summary = disturbed.stored("class/README.md");
            for (difference @ [_, cell, _], has_entry) in differences(&cells, &expected, &summary) {
                prop_assert!(cell == "?" && has_entry, "{difference:?} on day {day}:\n{summary}");
            }
            prop_assert_eq!(cells.split(' ').count(), expected.split(' ').count());
        }
        prop_assert!(kills[..disturbed.term.read("starts").len()].contains(&true));
    });
}

#[test]
#[ignore = "slow"]
fn after_a_fault_each_cell_is_that_of_the_undisturbed_term_or_has_an_entry() {
    let circumstances = proptest::array::uniform12((any::<bool>(), DAYS, 1..4i64));
    proptest!(config(), |(pushes in pushes(), circumstances in circumstances)| {
        let (expected, _) = term(true, &pushes, Fault::NoRuns, 0..0);
        for (fault, (is_on_ci, day, length)) in FAULTS.into_iter().zip(circumstances) {
            let (cells, summary) = term(is_on_ci, &pushes, fault, day..day + length);
            for (difference, has_entry) in differences(&cells, &expected, &summary) {
                prop_assert!(has_entry, "{fault:?}: {difference:?}:\n{summary}");
            }
            prop_assert_eq!(cells.split(' ').count(), 6);
        }
    });
}
