//! Tests that an accident of the machine costs no points. A script in front of the worker causes the accidents.

use std::time::Duration;

use labs::grade::{Options, Silent, Status, TestResult, program, run_part};

use crate::common::{course, hostile};

/// Runs a test that passes, as the instructor's grader does. The shell command `accident` runs in each process whose
/// number matches the shell pattern `numbers`. The first lists the tests, and the others run and verify the test.
fn run(accident: &str, numbers: &str, change: impl FnOnce(&mut Options)) -> anyhow::Result<TestResult> {
    let (starts, course) = (tempfile::NamedTempFile::new()?, course());
    let script = format!(
        "echo >>'{0}'; case $(($(wc -l <'{0}'))) in {numbers}) {accident};; esac; exec \"$0\"",
        starts.path().display()
    );
    let worker = program(hostile()).by(&["/bin/sh".into(), "-c".into(), script]);
    let mut options = Options {
        test: Some("passes".into()),
        judges: [(course.parts[0].suite.clone(), worker.clone())].into(),
        sandbox: Some("limits".into()),
        ..Options::bare()
    };
    change(&mut options);
    Ok(run_part(&course.parts[0], worker, &course, &options, &Silent)?.1.remove(0))
}

#[test]
fn a_process_that_dies_once_is_repeated() {
    for accident in ["kill -KILL $$", "kill -TERM $$", "kill -ABRT $$", "exit 3"] {
        for (number, jobs) in [("1", 1), ("2", 1), ("2", 2), ("3", 2), ("4", 2)] {
            let result = run(accident, number, |options| options.jobs = jobs).expect(accident);
            assert_eq!(result.points, 10, "`{accident}` in process {number}: {result:?}");
        }
    }
}

#[test]
fn a_process_that_the_machine_holds_up_is_repeated() {
    let result = run("kill -STOP $$", "2", |options| options.limit = Some(Duration::from_millis(1))).unwrap();
    assert_eq!(result.points, 10, "{result:?}");
}

#[test]
fn an_accident_that_recurs_gives_the_grader_no_result_and_a_student_a_report() {
    for (accident, cause) in [
        ("kill -KILL $$", "was killed by signal 9"),
        ("exit 127", "status 127"),
        ("echo 'No space left on device (os error 28)'; exit 101", "No space left on device"),
    ] {
        let error = format!("{:#}", run(accident, "[2-9]", |_| {}).expect_err(accident));
        assert!(error.contains(cause) && error.contains("t::passes"), "{error}");
        let at_home = run(accident, "[2-9]", |options| options.sandbox = None).unwrap();
        assert_eq!(at_home.status, Status::Crashed);
    }
}

#[test]
fn the_time_limit_of_a_part_costs_no_points_unless_the_code_hangs_or_a_platform_stops_the_run() {
    let error = run(":", "0", |options| options.part_time = Some(Duration::ZERO)).unwrap_err();
    assert!(format!("{error:#}").contains("total time limit"), "{error:#}");
    let on_a_platform = run(":", "0", |options| {
        (options.part_time, options.deadline) = (Some(Duration::ZERO), Some(std::time::Instant::now()));
    });
    assert_eq!(on_a_platform.unwrap().status, Status::Crashed);
}
