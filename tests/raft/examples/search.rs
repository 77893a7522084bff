//! Explores orders of Raft events on the reference solution, by random walks and exhaustive search. Prints
//! the speed and any failures.
//!
//! Run it with `cargo run --release -p raft-tests --example search [walks] [base seed]
//! [part]`. `walks` is the number of random walks per test, and `base seed` seeds them. `part` limits the run
//! to one part of the course, such as `2ab`.

use std::time::Instant;

use harness::judge::Verdict;
use harness::suite::Search as _;
use raft_tests::search::SearchTest;
use verdict::Layers;

#[allow(clippy::disallowed_methods, reason = "this measures wall time")]
fn main() {
    let mut arguments = std::env::args().skip(1);
    let walks = arguments.next().and_then(|text| text.parse().ok());
    let base_seed = arguments.next().and_then(|text| text.parse().ok()).unwrap_or(1);
    let name_filter = arguments.next();
    let tests = [
        SearchTest::election("2aa"),
        SearchTest::replication("2ab"),
        SearchTest::ready("2ac"),
        SearchTest::snapshot("2c-raft"),
        SearchTest::membership("3a"),
    ];
    for mut test in tests
        .into_iter()
        .filter(|test| name_filter.as_deref().is_none_or(|name_filter| name_filter == test.name))
    {
        let modes = [("stories", 0, test.stories), ("walks", walks.unwrap_or(test.walks), &[] as &[_])];
        for (mode, walks, scenarios) in modes {
            test.walks = walks;
            test.stories = scenarios;
            let start = Instant::now();
            let (verdict, cost) = test.run(base_seed, Layers::ALL);
            match verdict {
                Verdict::Passed => {
                    let seconds = start.elapsed().as_secs_f64();
                    let speed = cost.events as f64 / seconds;
                    println!(
                        "{:8} {mode:8} {:>10} steps in {seconds:>6.2} s: {speed:>9.0} steps per second",
                        test.name, cost.events
                    );
                }
                Verdict::NotImplemented(text) => {
                    println!("test {}, mode {mode}: the code is not implemented: {text}", test.name);
                }
                Verdict::Failed(failure) => {
                    println!(
                        "test {} failed in mode {mode}: failure kind {:?}, seed {:?}",
                        test.name, failure.kind, failure.seed
                    );
                    failure.findings.iter().for_each(|finding| {
                        println!("  {} {}: {}", finding.rule, finding.title, finding.seen)
                    });
                    failure.story.iter().for_each(|line| println!("    {line}"));
                }
            }
        }
    }
}
