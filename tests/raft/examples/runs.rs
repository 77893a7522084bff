//! Runs many seeds of one simulation, whether or not it is graded, and prints those that fail.
//!
//! ```text
//! cargo run -p raft-tests --example runs -- soak::leases 0 100000
//! ```
//!
//! The arguments are the test's name, the first seed and the number of runs. Exits with status 1 if any run
//! failed.

use std::process::ExitCode;

use harness::judge::{self, Verdict};
use harness::suite::Body;
use raft_tests::suite::SUITES;
use verdict::Layers;

/// Number of failures after which the program stops.
const FAILURES_MAX: u64 = 20;

fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let [name, first, count] = args.as_slice() else { panic!("usage: runs <test> <first seed> <count>") };
    let number = |text: &str| text.parse::<u64>().expect("a number");
    let test =
        SUITES.find(name).expect("the first argument must be the full name of a test, such as soak::leases");
    let Body::Simulation(simulation, _) = test.body else {
        panic!("the test {name} is not a simulation, so it has no seeds to run")
    };
    let mut failures = 0;
    for seed in number(first)..number(first) + number(count) {
        let outcome = judge::run(simulation, &simulation.draw_plan(seed), Layers::ALL, false, false);
        if !matches!(outcome.verdict, Verdict::Passed) {
            failures += 1;
            println!("seed {seed}: {:#?}", outcome.verdict);
        }
        if seed % 1_000 == 999 {
            println!("{} runs, {failures} failed", seed + 1 - number(first));
        }
        if failures == FAILURES_MAX {
            break;
        }
    }
    println!("{failures} failed");
    if failures == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
