//! End-to-end tests of the worker process that runs graded tests. They send it jobs and read its results over
//! the socketpair that is its standard input, as `lab grade` does.

use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::{Child, Command, Stdio};

use verdict::channel::{Channel, Key};
use verdict::{Job, Layers, Record, Run};

fn start(job: &Job) -> (Child, Channel<UnixStream>) {
    let (parent_socket, child_socket) = UnixStream::pair().expect("a socketpair");
    let mut command = Command::new(env!("CARGO_BIN_EXE_raft-worker"));
    let child = command.stdin(Stdio::from(OwnedFd::from(child_socket))).spawn().expect("the worker starts");
    let mut channel = Channel::open(parent_socket, Key::new([7; 32])).expect("the worker listens");
    channel.send(job).expect("the worker listens");
    (child, channel)
}

fn run_job(job: &Job) -> Vec<Record> {
    let (mut child, mut channel) = start(job);
    let mut records = Vec::new();
    loop {
        match channel.receive().expect("an authentic record") {
            Record::End => break,
            record => records.push(record),
        }
    }
    assert!(child.wait().expect("the worker ends").success());
    records
}

fn run(test: &str, first: u64, count: u64) -> Run {
    let test = test.to_owned();
    Run {
        test,
        base_seed: 1,
        first,
        count,
        plan: None,
        trace: false,
        audit: false,
        layers: Layers::ALL,
        evidence: false,
    }
}

#[test]
fn worker_lists_the_tests_of_a_part() {
    let records = run_job(&Job::List { part: "2ab".to_owned() });
    let [Record::Tests(tests)] = records.as_slice() else { panic!("{records:?}") };
    assert!(tests.iter().all(|test| test.name.starts_with("2ab::")) && tests.len() > 10);
}

#[test]
fn worker_reports_each_seed_before_running_it() {
    let records = run_job(&Job::Run(run("2ac::ready_of_three", 5, 3)));
    let seeds: Vec<u64> = records
        .iter()
        .filter_map(|record| match record {
            Record::Seed(seed) => Some(*seed),
            _ => None,
        })
        .collect();
    assert_eq!(seeds, [5, 6, 7]);
    assert!(matches!(records.last(), Some(Record::Passed { cost }) if cost.runs == 3), "{records:?}");
}

#[test]
fn two_processes_have_the_same_trace_hash() {
    let hash = || {
        let records = run_job(&Job::Run(run("2ab::replication_of_three", 0, 1)));
        records.into_iter().find_map(|record| match record {
            Record::TraceHash { hash, .. } => Some(hash),
            _ => None,
        })
    };
    let first_hash = hash();
    assert!(first_hash.is_some() && first_hash == hash());
}

#[test]
fn worker_sends_a_trace_on_request() {
    let records = run_job(&Job::Run(Run { trace: true, ..run("2aa::elections_of_three", 1, 1) }));
    assert!(records.iter().any(|record| matches!(record, Record::Trace(trace) if trace.events.len() > 50)));
}

#[test]
fn worker_reports_a_passing_unit_test() {
    let records = run_job(&Job::Run(run("2aa::starts_as_follower", 0, 1)));
    assert!(matches!(records.last(), Some(Record::Passed { .. })), "{records:?}");
}

/// Runs a graded test twice, each time in a new child process, as the grader does to verify a result. The
/// first process records the values that the code under test returns. `tamper` may then tamper with that
/// recording. The second process uses the recording in place of the code. Returns the result messages of both
/// processes.
fn run_and_verify(run: &Run, tamper: impl FnOnce(&mut Vec<u8>)) -> (Vec<Record>, Vec<Record>) {
    let run = Run { evidence: true, ..run.clone() };
    let mut first = run_job(&Job::Run(run.clone()));
    let Some(Record::Evidence(mut evidence)) = first.pop() else { panic!("no evidence: {first:?}") };
    tamper(&mut evidence.0);
    println!("{}: {evidence:?}", run.test);
    (first, run_job(&Job::Judge { run, evidence }))
}

#[test]
fn run_is_verified_from_recorded_return_values_alone() {
    for test in
        ["2aa::starts_as_follower", "2ab::replication_of_three", "2ac::ready_of_three", "2ac::ready_walks"]
    {
        let run = run(test, 0, 1);
        let (first, verified) = run_and_verify(&run, |_| {});
        assert_eq!(format!("{first:?}"), format!("{verified:?}"), "{test}");
        assert!(matches!(verified.last(), Some(Record::Passed { .. })), "{verified:?}");
        for tamper in [Vec::clear, |evidence: &mut Vec<u8>| evidence.truncate(evidence.len() / 2)] {
            let (_, verified) = run_and_verify(&run, tamper);
            assert!(!verified.iter().any(|record| matches!(record, Record::Passed { .. })), "{verified:?}");
        }
    }
}
