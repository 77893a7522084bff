//! A worker whose tests hang in different ways, for the tests of the watchdog.

use std::hint::black_box;
use std::process::ExitCode;
use std::sync::Mutex;
use std::time::Duration;

use harness::exact::Check;
use harness::suite::{Suites, exact};
use harness::{evidence, story};

static SUITES: Suites = Suites {
    program: "hanging",
    parts: &[],
    tests: &[&[
        exact("t", "spin", 1, "", "", || calls(&[pause, spin])),
        exact("t", "deadlock", 1, "", "", || calls(&[pause, deadlock])),
        exact("t", "poll", 1, "", "", || calls(&[pause, poll])),
        exact("t", "slow", 1, "", "", || calls(&[pause as fn(); 20])),
    ]],
    limit_ms: 0,
};

fn main() -> ExitCode {
    harness::worker::main(&SUITES)
}

fn calls(functions: &[fn()]) -> Check {
    for (n, function) in functions.iter().enumerate() {
        story::note(format!("call {n}"));
        evidence::record_or_replay(function, |(), _| {}, |_| None);
    }
    Ok(())
}

fn pause() {
    std::thread::sleep(Duration::from_millis(100));
}

#[inline(never)]
fn spin() {
    while black_box(true) {
        // A nested call is no progress of the outer one.
        evidence::record_or_replay(|| (), |(), _| {}, |_| None);
    }
}

#[inline(never)]
fn deadlock() {
    let lock = Mutex::new(());
    black_box((&lock.lock(), &lock.lock()));
}

#[inline(never)]
fn poll() {
    while black_box(true) {
        std::thread::sleep(Duration::from_millis(20));
    }
}
