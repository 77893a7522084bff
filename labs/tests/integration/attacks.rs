//! Tests how the grading process (the supervisor) handles student code that misbehaves in the child process
//! that runs the tests (the worker).
//!
//! The worker is `examples/hostile.rs`. Each of its tests misbehaves in the way that its name describes.

use labs::grade::{Options, Silent, Status, TestResult, program, run_part};

use crate::common::{course, hostile};

fn run(test: &str, change: impl FnOnce(&mut Options)) -> TestResult {
    // With a sandbox, a death that is not attributed to the code gives no result.
    let mut options = Options { test: Some(test.into()), sandbox: Some("limits".into()), ..Options::bare() };
    change(&mut options);
    let course = course();
    let results = run_part(&course.parts[0], program(hostile()), &course, &options, &Silent);
    let (all, mut results) = results.expect("the supervisor has no trouble of its own");
    assert_eq!((all, results.len()), (18, 1));
    results.remove(0)
}

/// Runs the fake test named `test`, and asserts that it crashes and scores 0 points. The reported cause of
/// the crash must contain the text `reason`.
fn assert_crashes(test: &str, reason: &str) {
    let result = run(test, |_| {});
    assert_eq!((result.status, result.points), (Status::Crashed, 0), "{result:?}");
    let crash_reason = result.died.clone().unwrap_or_default();
    assert!(crash_reason.contains(reason), "{crash_reason:?} does not say {reason:?}: {}", result.printed);
}

#[test]
fn a_well_behaved_test_passes_with_full_points() {
    let result = run("passes", |_| {});
    assert_eq!((result.status, result.points), (Status::Passed, 10));
}

#[test]
fn an_early_exit_with_status_zero_counts_as_a_crash() {
    assert_crashes("exit", "exited early with status 0");
}

#[test]
fn an_abort_is_reported_with_its_signal() {
    assert_crashes("abort", "aborted (signal 6)");
}

#[test]
fn a_stack_overflow_is_reported_as_the_cause_of_a_crash() {
    assert_crashes("overflow", "stack overflow");
}

#[test]
fn a_panic_in_drop_is_reported_as_the_cause_of_a_crash() {
    assert_crashes("drop", "a panic in `Drop`?");
}

#[test]
fn an_endless_loop_is_stopped() {
    // On a busy machine, the wall clock stops it first, which gives a result only without a sandbox.
    let result = run("loop", |options| options.sandbox = None);
    assert!(result.points == 0 && result.died.unwrap().contains("did not finish within"));
}

#[test]
fn a_sleeping_test_is_stopped_by_the_wall_clock_limit() {
    assert_crashes("sleep", "did not finish within 8 s: it is blocked");
}

#[test]
fn a_test_that_floods_stdout_is_stopped_at_the_output_limit() {
    assert_crashes("flood", "printed more than 16 MiB");
}

#[test]
fn a_fake_result_printed_on_stdout_is_not_accepted() {
    let result = run("forge", |_| {});
    assert_eq!(result.status, Status::Crashed);
    assert!(result.printed.contains("project: 10/10 points"));
    assert_crashes("forge", "exited early with status 0");
}

#[test]
fn an_unauthenticated_result_record_is_rejected_as_forged() {
    assert_crashes("scribble", "code other than the test harness wrote to the result channel");
}

#[test]
fn an_unimplemented_function_is_not_reported_as_a_crash() {
    let result = run("open", |_| {});
    assert_eq!(result.status, Status::NotImplemented);
    let missing = result.missing.expect("the hole is named");
    assert_eq!((missing.path.as_str(), missing.handout.as_str()), ("mini::open", "t.md#open"));
}

#[test]
fn runs_of_all_seed_shards_add_up_and_the_first_seed_has_a_trace_hash() {
    let result = run("seeds", |_| {});
    assert_eq!((result.status, result.cost.runs, result.seeds), (Status::Passed, 64, 64));
    assert_eq!(result.hash.as_deref(), Some("0123456789abcdef"));
    assert_eq!(run("seeds", |o| o.seeds = Some(1000)).cost.runs, 1000);
    assert_eq!(run("seeds", |o| o.seed = Some(7)).cost.runs, 1);
}

#[test]
fn a_hang_reports_the_seed_that_was_running() {
    let result = run("hang", |options| options.sandbox = None);
    assert_eq!((result.status, result.seed), (Status::Crashed, Some(2)));
}

#[test]
fn a_failing_run_is_saved_shrunk_and_replayed_first_next_time() {
    let folder = tempfile::tempdir().expect("a folder for the test");
    let save_failures = |options: &mut Options| {
        options.save = true;
        options.failures = folder.path().join("failures");
        options.shrink_events = 1;
    };
    let first_run = run("rare", save_failures);
    assert_eq!(
        (first_run.status, first_run.seed, first_run.smaller, first_run.saved),
        (Status::Failed, Some(17), true, false)
    );
    let failure = first_run.failure.expect("it failed");
    assert_eq!((failure.passed_before, failure.plan.expect("it has a plan").faults.len()), (17, 0));
    let file = folder.path().join("failures/t-rare.json");
    assert_eq!(first_run.plan_file, Some(file.clone()));
    let second_run = run("rare", save_failures);
    assert_eq!((second_run.status, second_run.saved), (Status::Failed, true));

    // A saved plan from another version of the checks must not fail the test.
    std::fs::write(&file, "{}").expect("the file can be written");
    assert!(!run("rare", save_failures).saved);
}

#[test]
fn a_run_that_differs_from_process_to_process_is_not_deterministic() {
    let result = run("moody", |_| {});
    let failure = result.failure.expect("it differs");
    assert_eq!((result.status, result.points), (Status::Failed, 0));
    assert_eq!(failure.kind, verdict::FailureKind::NotDeterministic);
}

#[test]
fn a_pass_that_fails_verification_revokes_all_points_of_the_part() {
    let verifiers = || [(course().parts[0].suite.clone(), program(hostile()))].into();
    assert_eq!(run("passes", |options| options.judges = verifiers()).status, Status::Passed);
    let unverified = run("unjudged", |options| options.judges = verifiers());
    assert_eq!(
        (unverified.status, unverified.failure.is_none()),
        (Status::Crashed, true),
        "nobody is accused"
    );
    assert_eq!(run("lies", |_| {}).status, Status::Passed, "nobody has looked");
    // The filter selects only the two tests that are checked here.
    let options = Options { judges: verifiers(), test: Some("es".to_owned()), ..Options::bare() };
    let course = course();
    let (_, results) = run_part(&course.parts[0], program(hostile()), &course, &options, &Silent)
        .expect("the supervisor has no trouble of its own");
    assert_eq!(results.iter().map(|result| result.points).collect::<Vec<_>>(), [0, 0]);
    let forged = results.iter().find(|result| result.info.name == "t::lies").expect("it is there");
    let observed = &forged.failure.as_ref().expect("it is found out").findings[0].seen;
    assert!(observed.contains("a separate process verified"), "{observed}");
}
