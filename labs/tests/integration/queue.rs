//! Tests the order in which the tests of several parts run and are reported, using the fake tests in
//! `examples/hostile.rs`.

use std::sync::Mutex;

use course::manifest::Part;
use labs::grade::{Options, TestInfo, TestResult, Watch, program, run_parts};

use crate::common::{course, hostile};

/// An observer of a grading run that records a description of each call to it, so that a test can check their
/// order.
#[derive(Default)]
struct Calls(Mutex<Vec<String>>);

impl Calls {
    fn add(&self, call: String) {
        self.0.lock().expect("no observer call panics").push(call);
    }
}

impl Watch for Calls {
    fn begin(&self, part: &Part, tests: &[TestInfo]) {
        self.add(format!("begin {} with {}", part.id, tests.len()));
    }

    fn done(&self, result: &TestResult) {
        self.add(result.info.name.clone());
    }

    fn unit_tests_done(&self, results: &[TestResult], _: &Options) {
        self.add(format!("{} unit tests done", results.len()));
    }
}

/// Grades the course parts `ids`, running only the tests whose names contain `filter`. Returns two
/// comma-separated lists: the calls that the grading run made to its observer, and the names of the tests in
/// the results.
fn run(ids: &[&str], filter: &str) -> (String, String) {
    let course = course();
    let parts: Vec<_> = ids.iter().map(|&id| Part { id: id.into(), ..course.parts[0].clone() }).collect();
    let programs: Vec<_> = parts.iter().map(|part| (part, program(hostile()))).collect();
    let (options, calls) = (Options { test: Some(filter.into()), ..Options::bare() }, Calls::default());
    let by_part = run_parts(&programs, &course, &options, &calls).expect("the supervisor works");
    let names: Vec<_> =
        by_part.into_iter().flat_map(|part| part.results).map(|test| test.info.name).collect();
    (calls.0.into_inner().expect("no observer call panics").join(", "), names.join(", "))
}

#[test]
fn the_unit_tests_of_all_parts_come_first_but_the_results_stay_in_test_order() {
    let (calls, results) = run(&["t", "u"], "se");
    assert_eq!(
        calls,
        "begin t with 1, t::passes, begin u with 1, u::passes, 2 unit tests done, \
         begin t with 1, t::seeds, begin u with 1, u::seeds"
    );
    assert_eq!(results, "t::passes, t::seeds, u::passes, u::seeds");
}

#[test]
fn the_start_of_a_single_part_is_announced_once() {
    assert_eq!(run(&["t"], "se").0, "begin t with 2, t::passes, 1 unit tests done, t::seeds");
}

#[test]
fn the_end_of_the_unit_tests_is_not_reported_if_no_slower_test_follows() {
    assert_eq!(run(&["t"], "passes").0, "begin t with 1, t::passes");
}
