//! Tests that the last screen of a run is enough to act on.

use std::sync::LazyLock;

use verdict::{Failure, FailureKind, Finding, Strength, TestInfo, TestKind};

use super::*;
use crate::grade::build::{CompileError, CompileErrors};
use crate::grade::{Missing, Status};

const FIRST_FAILED_TEST: &str = "2aa::candidate_keeps_its_own_vote";

static COURSE: LazyLock<Course> = LazyLock::new(|| Course::load(root()).unwrap());

fn root() -> &'static Path {
    Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/.."))
}

fn result(name: &str, status: Status) -> TestResult {
    let (about, handout) = ("its description".into(), "2a-election.md#campaign".into());
    let info = TestInfo {
        name: name.into(),
        points: 1,
        about,
        handout,
        kind: TestKind::Unit,
        seeds: 0,
        limit_ms: 0,
    };
    TestResult { status, ..TestResult::new(&info) }
}

/// Returns a failed test in which `filler` lengthens each text, and is each of the `events`.
fn failed(name: &str, filler: &str, events: usize) -> TestResult {
    let finding = Finding {
        rule: name.into(),
        title: String::new(),
        strength: Strength::Contract,
        layer: "exact".into(),
        section: "§5.2".into(),
        promised: format!("PROMISE of {name} {filler}"),
        seen: format!("OBSERVED {filler} EXPECTED"),
        why: format!("harm {filler}"),
        node: 0,
    };
    let event_log = (1..=events).map(|n| format!("event {n} {filler}")).collect();
    let failure = Failure { story: event_log, ..Failure::new(FailureKind::Broken, finding) };
    TestResult { failure: Some(failure), ..result(name, Status::Failed) }
}

/// Returns what 24 rows of 80 columns show after `output` and the last lines of make and the shell. The width of
/// a character is computed independently of the code under test.
fn last_screen(output: &str) -> String {
    let output = anstream::adapter::strip_str(output).to_string() + "\nmake: *** Error 1\n~/tinykv\n$";
    let mut rows = Vec::new();
    for line in output.lines() {
        let (mut row, mut used) = (String::new(), 0);
        for c in line.chars() {
            let width = if "键值🦀".contains(c) { 2 } else { 1 };
            if used + width > 80 {
                rows.push(std::mem::take(&mut row));
                used = 0;
            }
            row.push(c);
            used += width;
        }
        rows.push(row);
    }
    rows[rows.len().saturating_sub(24)..].join("\n")
}

/// Returns the last screen of `make course` with `tests`, if `notes` lines follow the reports.
fn run(tests: Vec<TestResult>, is_full_run: bool, notes: usize) -> String {
    let graded = Graded { tests, whole: is_full_run, ..Graded::new("course") };
    finish(&graded, &explain::other_failures(&graded, &Options::bare(), Some(&COURSE), &[]), notes)
}

/// Returns the last screen of a run that has printed `reports`, and then `notes` more lines.
fn finish(graded: &Graded, reports: &str, notes: usize) -> String {
    let before = format!("{reports}\n{}", "a note\n".repeat(notes));
    let space = Space { width: 80, above: rows(&before, 80), below: 0 };
    let parts = Vec::from_iter(&COURSE.parts);
    last_screen(&(before + &text(root(), &COURSE, &parts, graded, &Options::bare(), space).unwrap()))
}

fn assert_shows_first_failure(screen: &str) {
    let replay = "make project2aa TEST=candidate_keeps_its_own_vote";
    let section = "docs/src/2a-election.md#campaign";
    for text in
        ["PROMISE of 2aa::cand", "OBSERVED", "EXPECTED", section, "Raft::campaign", replay, "TEST=task4"]
    {
        assert!(screen.contains(text), "no `{text}` in:\n{screen}");
    }
    assert!(
        screen.contains(&format!("{FIRST_FAILED_TEST}  ")) && screen.contains("course: 0/0 points"),
        "{screen}"
    );
}

#[test]
fn the_first_failure_fits_on_the_screen_whatever_its_texts_contain() {
    for filler in ["word ", "x", "line\n", "\n", "键值", "🦀 ", "§ ⇒ ", "\ttab", "\x1b[1mbold"] {
        for times in [20, 500] {
            let first = failed(FIRST_FAILED_TEST, &filler.repeat(times), 5);
            assert_shows_first_failure(&run(vec![first, failed("2ab::later", "", 30)], true, 0));
        }
    }
}

#[test]
fn a_report_is_on_the_screen_exactly_once_whatever_follows_it() {
    for (events, notes) in [0, 40].into_iter().flat_map(|events| (0..20).map(move |notes| (events, notes))) {
        let screen = run(vec![failed(FIRST_FAILED_TEST, "", events)], true, notes);
        assert_shows_first_failure(&screen);
        assert_eq!(screen.matches("PROMISE").count(), 1, "{screen}");
    }
    assert!(!run(vec![failed(FIRST_FAILED_TEST, "", 2)], true, 0).contains("in short"));
}

#[test]
fn a_failure_summary_repeats_the_last_events_if_the_report_scrolled_away() {
    let screen = run(vec![failed(FIRST_FAILED_TEST, "", 40)], true, 30);
    assert!(screen.contains("event 39") && screen.contains("event 40"), "{screen}");
}

#[test]
fn a_partial_run_of_many_parts_has_one_next_step() {
    let passed = COURSE.parts.iter().map(|part| result(&format!("{}::other", part.id), Status::Passed));
    let screen = run(passed.chain([failed(FIRST_FAILED_TEST, &"word ".repeat(500), 9)]).collect(), false, 0);
    assert_shows_first_failure(&screen);
    assert_eq!((screen.matches("Partial run").count(), screen.matches("Next:").count()), (1, 1), "{screen}");
}

#[test]
fn a_crash_summary_shows_the_test_description_and_book_section() {
    let printed = format!("{}\n", "键值".repeat(200)).repeat(9);
    let crash_reason = Some("overflowed its stack".into());
    let screen = run(
        vec![TestResult { printed, died: crash_reason, ..result(FIRST_FAILED_TEST, Status::Crashed) }],
        true,
        0,
    );
    for text in [
        FIRST_FAILED_TEST,
        "its description",
        "overflowed its stack",
        "#campaign",
        "Raft::campaign",
        "replay",
    ] {
        assert!(screen.contains(text), "no `{text}` in:\n{screen}");
    }
}

#[test]
fn an_unwritten_function_comes_before_the_failures_of_later_tasks() {
    let missing = Some(Missing { path: "raft::raft::Raft::reset".into(), handout: String::new() });
    let unwritten = TestResult { missing, ..result("2aa::starts_as_follower", Status::NotImplemented) };
    let screen = run(vec![failed(FIRST_FAILED_TEST, "", 40), unwritten], true, 0);
    for text in ["Raft::reset is not implemented yet", "2a-election.md#start", "TEST=starts_as_follower"] {
        assert!(screen.contains(text), "no `{text}` in:\n{screen}");
    }
}

#[test]
fn the_first_compile_error_is_on_the_screen() {
    for (errors, lines) in [(1, 3), (1, 60), (5, 3), (20, 60)] {
        let error = |n| CompileError {
            at: format!("raft/src/log.rs:{n}"),
            message: format!("mistake {n}."),
            rendered: format!("error: mistake {n}.\n --> raft/src/log.rs:{n}\n")
                + &"键值 | code\n".repeat(lines),
        };
        let errors = CompileErrors { crate_name: "raft".into(), errors: (1..=errors).map(error).collect() };
        let report = explain::compile_errors(&errors, false, 108);
        let graded = Graded { broken: Some(errors), ..Graded::new("course") };
        for screen in [last_screen(&report), finish(&graded, &report, 0), finish(&graded, &report, 30)] {
            assert_eq!(screen.matches("error: mistake 1.\n --> raft/src/log.rs:1\n").count(), 1, "{screen}");
        }
    }
}
