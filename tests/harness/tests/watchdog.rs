//! Tests the watchdog in a real worker, `examples/hanging.rs`.

use std::os::fd::OwnedFd;
use std::os::unix::net::UnixStream;
use std::process::Command;

use verdict::channel::{Channel, Key};
use verdict::{Failure, Hang, Job, Layers, Record, Run, Watchdog};

/// Runs the worker's test `name`, and returns the failure that it reports.
fn run(name: &str, task: Watchdog) -> Option<Failure> {
    let test = std::env::current_exe().expect("a test has a path");
    let profile = test.ancestors().nth(5).expect("a test is in PROFILE/build/PACKAGE/HASH/out");
    let (supervisor_end, worker_end) = UnixStream::pair().expect("a socket pair");
    let mut worker = Command::new(profile.join("examples/hanging"));
    worker.env(Watchdog::VARIABLE, task.encode()).stdin(OwnedFd::from(worker_end));
    let mut worker = worker.spawn().expect("the example is built");
    let mut channel = Channel::open(supervisor_end, Key::new([0; 32])).expect("the worker accepts the key");
    let (test, layers) = (format!("t::{name}"), Layers::ALL);
    let run = Run {
        test,
        base_seed: 1,
        first: 0,
        count: 1,
        plan: None,
        trace: false,
        audit: false,
        layers,
        evidence: false,
    };
    channel.send(&Job::Run(run)).expect("the worker accepts the job");
    let mut failure = None;
    loop {
        match channel.receive().expect("the worker sends its last record") {
            Record::Failed(reported) => failure = Some(*reported),
            Record::End => break,
            _ => {}
        }
    }
    worker.wait().expect("the worker exits");
    failure
}

#[test]
fn hang_report_has_the_location_and_the_preceding_events() {
    for (name, is_blocked) in [("spin", false), ("deadlock", true), ("poll", true)] {
        let hang = run(name, Watchdog::Locate).as_ref().and_then(Hang::from_failure).unwrap();
        assert_eq!(hang.is_blocked, is_blocked, "{name}");
        assert!(hang.frames.iter().any(|frame| frame.ends_with(name)), "{name}: {:?}", hang.frames);
        assert_eq!(run(name, Watchdog::InterruptAt(hang.call)).unwrap().story, ["call 0", "call 1"]);
    }
}

#[test]
fn a_blocked_call_ends_the_worker() {
    assert!(run("deadlock", Watchdog::Limit).as_ref().and_then(Hang::from_failure).unwrap().is_blocked);
}

#[test]
fn many_slow_calls_are_not_reported_as_a_hang() {
    assert!(run("slow", Watchdog::Locate).is_none());
}
