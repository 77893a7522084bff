//! Tests how the grading process (the supervisor) handles student code that misbehaves in the child process
//! that runs the tests (the worker).
//!
//! The worker is `examples/hostile.rs`. Each of its tests misbehaves in the way that its name describes.

use labs::grade::{Options, Silent, Status, TestResult, program, run_part};

use crate::common::{course, hostile};

fn run(test: &str, change: impl FnOnce(&mut Options)) -> TestResult {
    let mut options = Options { test: Some(test.into()), ..Options::bare() };
    change(&mut options);
    let course = course();
    let results = run_part(&course.parts[0], program(hostile()), &course, &options, &Silent);
    let (all, mut results) = results.expect("the supervisor has no trouble of its own");
    assert_eq!((all, results.len()), (18, 1));
    results.remove(0)
}

/// Runs the fake test named `test`, and asserts that it crashes and scores 0 points. The reported cause of
/// the crash must contain the text `how`.
fn dies(test: &str, how: &str) {
    let result = run(test, |_| {});
    assert_eq!((result.status, result.points), (Status::Crashed, 0), "{result:?}");
    let died = result.died.clone().unwrap_or_default();
    assert!(died.contains(how), "{died:?} does not say {how:?}: {}", result.printed);
}

#[test]
fn an_honest_test_passes() {
    let result = run("passes", |_| {});
    assert_eq!((result.status, result.points), (Status::Passed, 10));
}

#[test]
fn exit_zero_is_no_verdict() {
    dies("exit", "exited early with status 0");
}

#[test]
fn an_abort_is_named() {
    dies("abort", "aborted (signal 6)");
}

#[test]
fn a_stack_overflow_is_named() {
    dies("overflow", "stack overflow");
}

#[test]
fn a_panic_in_drop_is_named() {
    dies("drop", "a panic in `Drop`?");
}

#[test]
fn an_endless_loop_is_stopped() {
    dies("loop", "did not finish within");
}

#[test]
fn a_sleeper_is_stopped_by_the_clock() {
    dies("sleep", "did not finish within 8 s: it is blocked");
}

#[test]
fn ten_gigabytes_of_output_are_cut_short() {
    dies("flood", "printed more than 16 MiB");
}

#[test]
fn a_verdict_on_stdout_is_only_text() {
    let result = run("forge", |_| {});
    assert_eq!(result.status, Status::Crashed);
    assert!(result.printed.contains("project: 10/10 points"));
    dies("forge", "exited early with status 0");
}

#[test]
fn a_record_without_the_key_is_forged() {
    dies("scribble", "code other than the test harness wrote to the result channel");
}

#[test]
fn an_open_hole_is_no_crash() {
    let result = run("open", |_| {});
    assert_eq!(result.status, Status::NotImplemented);
    let missing = result.missing.expect("the hole is named");
    assert_eq!((missing.path.as_str(), missing.handout.as_str()), ("mini::open", "t.md#open"));
}

#[test]
fn shards_add_up_and_the_first_seed_has_a_hash() {
    let result = run("seeds", |_| {});
    assert_eq!((result.status, result.cost.runs, result.seeds), (Status::Passed, 64, 64));
    assert_eq!(result.hash.as_deref(), Some("0123456789abcdef"));
    assert_eq!(run("seeds", |o| o.seeds = Some(1000)).cost.runs, 1000);
    assert_eq!(run("seeds", |o| o.seed = Some(7)).cost.runs, 1);
}

#[test]
fn the_seed_in_flight_is_named() {
    let result = run("hang", |_| {});
    assert_eq!((result.status, result.seed), (Status::Crashed, Some(2)));
}

#[test]
fn a_failing_seed_is_saved_made_smaller_and_run_first_later() {
    let folder = tempfile::tempdir().expect("a folder for the test");
    let keep = |options: &mut Options| {
        options.save = true;
        options.failures = folder.path().join("failures");
        options.shrink_events = 1;
    };
    let found = run("rare", keep);
    assert_eq!(
        (found.status, found.seed, found.smaller, found.saved),
        (Status::Failed, Some(17), true, false)
    );
    let failure = found.failure.expect("it failed");
    assert_eq!((failure.passed_before, failure.plan.expect("it has a plan").faults.len()), (17, 0));
    let file = folder.path().join("failures/t-rare.json");
    assert_eq!(found.plan_file, Some(file.clone()));
    let again = run("rare", keep);
    assert_eq!((again.status, again.saved), (Status::Failed, true));

    // A saved plan from another version of the checks must not fail the test.
    std::fs::write(&file, "{}").expect("the file can be written");
    assert!(!run("rare", keep).saved);
}

#[test]
fn a_run_that_differs_from_process_to_process_is_not_deterministic() {
    let result = run("moody", |_| {});
    let failure = result.failure.expect("it differs");
    assert_eq!((result.status, result.points), (Status::Failed, 0));
    assert_eq!(failure.kind, verdict::FailureKind::NotDeterministic);
}

#[test]
fn a_verdict_that_its_answers_do_not_bear_is_worth_nothing_and_spoils_the_others() {
    let judges = || [(course().parts[0].suite.clone(), program(hostile()))].into();
    assert_eq!(run("passes", |options| options.judges = judges()).status, Status::Passed);
    let unjudged = run("unjudged", |options| options.judges = judges());
    assert_eq!((unjudged.status, unjudged.failure.is_none()), (Status::Crashed, true), "nobody is accused");
    assert_eq!(run("lies", |_| {}).status, Status::Passed, "nobody has looked");
    // The filter selects only the two tests that are checked here.
    let options = Options { judges: judges(), test: Some("es".to_owned()), ..Options::bare() };
    let course = course();
    let (_, results) = run_part(&course.parts[0], program(hostile()), &course, &options, &Silent)
        .expect("the supervisor has no trouble of its own");
    assert_eq!(results.iter().map(|result| result.points).collect::<Vec<_>>(), [0, 0]);
    let liar = results.iter().find(|result| result.info.name == "t::lies").expect("it is there");
    let seen = &liar.failure.as_ref().expect("it is found out").findings[0].seen;
    assert!(seen.contains("a separate process verified"), "{seen}");
}
