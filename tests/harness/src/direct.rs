//! Runs unit tests or the seeds of one simulation directly, without `lab grade`, to debug a failure or to
//! find a seed that shows it.

use verdict::{Failure, Layers};

use crate::judge::{self, Verdict};
use crate::panics;
use crate::record::event_line;
use crate::suite::{Body, Suites, Test};
use crate::{convention, exact, story};

/// Number of event log lines printed for a panic.
const PANIC_LINES: usize = 10;

/// Runs the simulation `test` with `count` seeds, starting at seed `first`, and prints the rule violation of
/// each seed that fails. If `count` is 1, also prints the failure's event log. Also prints every event whose
/// text contains one of `words`.
///
/// If `test` names a unit test or a part of the course, runs the matching unit tests instead. Returns the
/// number of failures, or `None` if there is no such test.
pub fn run(suites: &Suites, test: &str, first: u64, count: u64, words: &[String]) -> Option<u64> {
    let unit_tests = suites.all().filter(|candidate| candidate.part == test || candidate.full_name() == test);
    let unit_tests: Vec<&Test> = unit_tests
        .filter(|candidate| matches!(candidate.body, Body::Exact(_) | Body::Long(_) | Body::Real(_)))
        .collect();
    if !unit_tests.is_empty() {
        return Some(unit_tests.into_iter().filter(|candidate| !run_unit_test(candidate)).count() as u64);
    }
    let Body::Simulation(simulation, _) = suites.find(test)?.body else { return None };
    let mut failed = 0;
    for seed in first..first + count {
        let plan = simulation.draw_plan(seed);
        let outcome = judge::run(simulation, &plan, Layers::ALL, false, !words.is_empty());
        for event in outcome.trace.iter().flat_map(|trace| &trace.events) {
            let line = event_line(event);
            if words.iter().any(|word| line.contains(word)) {
                println!("{line}");
            }
        }
        match outcome.verdict {
            Verdict::Passed => {}
            Verdict::NotImplemented(text) => println!("seed {seed}: not implemented: {text}"),
            Verdict::Failed(failure) => {
                failed += 1;
                print!("seed {seed}: ");
                print_failure(&failure, count == 1);
            }
        }
    }
    println!("{test}: {failed} of {count} seeds failed");
    Some(failed)
}

/// Runs a unit test and returns whether it passed. Prints its event log if it fails.
fn run_unit_test(test: &Test) -> bool {
    let (Body::Exact(body) | Body::Long(body) | Body::Real(body)) = test.body else { return true };
    let run = || panics::catch(|| exact::run(&test.full_name(), test.about, body));
    let (result, advice) = convention::with_advice(test, run);
    match result {
        Ok(Ok(_)) => {
            convention::print(advice);
            return true;
        }
        Ok(Err(failure)) => print_failure(&failure, true),
        Err(panic) => {
            println!("{}: {} at {}", test.full_name(), panic.message, panic.place);
            let (lines, _) = story::take_last(PANIC_LINES, &panic.message);
            lines.iter().for_each(|line| println!("  {line}"));
        }
    }
    false
}

pub(crate) fn print_failure(failure: &Failure, with_event_log: bool) {
    let finding = &failure.findings[0];
    println!("{}: {}", finding.rule, finding.seen);
    if with_event_log {
        failure.story.iter().for_each(|line| println!("  {line}"));
    }
}
