//! Tests the printed test results, the explanations of failures and the JSON result, using the fake tests in
//! `examples/hostile.rs`.

use std::collections::BTreeSet;
use std::path::PathBuf;

use course::manifest::Course;
use labs::grade::build::{CompileError, CompileErrors};
use labs::grade::{Graded, Options, Silent, program, run_part};
use labs::report::{costs, explain, json, scorecard};
use labs::submission::{Effect, Note};
use serde_json::{Map, Value};
use verdict::Cost;

use crate::common::{course, hostile};

fn graded(test: &str) -> (Graded, Options) {
    graded_in(&course(), test)
}

/// Returns a course that gives partial credit for the fraction of seeds that pass.
fn partial_credit_course() -> Course {
    let mut course = course();
    course.parts[0].share = true;
    course
}

fn graded_in(course: &Course, test: &str) -> (Graded, Options) {
    let folder = tempfile::tempdir().expect("a folder for the test");
    let options = Options {
        test: Some(test.into()),
        failures: folder.path().join("failures"),
        save: true,
        shrink_events: 1,
        ..Options::bare()
    };
    let (_, mut tests) = run_part(&course.parts[0], program(hostile()), course, &options, &Silent)
        .expect("the supervisor has no trouble of its own");
    for test in &mut tests {
        test.plan_file = test.plan_file.take().map(|_| PathBuf::from("failures/t-rare.json"));
    }
    let mut graded = Graded { whole: false, ..Graded::new("projectt") };
    graded.add(tests);
    (graded, options)
}

/// Returns `text` without colour codes.
fn plain(text: &str) -> String {
    anstream::adapter::strip_str(text).to_string()
}

fn line(test: &str) -> String {
    plain(&scorecard::line(&graded(test).0.tests[0], 6, 108))
}

#[test]
fn the_scorecard_has_one_line_for_each_test() {
    assert_eq!(line("passes"), "  ✔ passes  10/10  what passes does\n");
    assert_eq!(line("seeds"), "  ✔ seeds   10/10  what seeds does  64 runs  0123456789abcdef\n");
    assert_eq!(line("exit"), "  ✘ exit     0/10  what exit does\n");
    assert_eq!(line("open"), "  · open     0/10  not implemented yet: mini::open, see t.md#open\n");
}

#[test]
fn advice_is_shown_and_costs_no_points() {
    let (advised_run, options) = graded("departs");
    assert_eq!((advised_run.points, advised_run.status()), (10, 0));
    let text = scorecard::Scorecard::new().failures(&advised_run, &options);
    assert!(text.starts_with("\nAdvice, which costs no points:\n  - By convention, "), "{text}");
    assert!(text.contains(&advised_run.tests[0].advice[0].seen) && !text.contains('✘'), "{text}");
    let result: Value = serde_json::from_str(&json::render(&advised_run, &options)).expect("it is JSON");
    assert!(result["tests"][0]["failure"].is_null() && result["tests"][0]["advice"].is_array(), "{result}");
    assert_eq!(labs::report::notes::advice(&graded("passes").0, 80), "");
}

#[test]
fn the_total_line_and_the_exit_status_reflect_the_points() {
    let (full, _) = graded("passes");
    assert_eq!((scorecard::total(&full).as_str(), full.status()), ("projectt: 10/10 points", 0));
    let (crashed, _) = graded("exit");
    assert_eq!((scorecard::total(&crashed).as_str(), crashed.status()), ("projectt: 0/10 points", 1));
    let partly_sealed = Graded { max: 25, sealed: vec![("s".into(), 15)], ..full };
    let expected = "projectt: 10/25 points; no points for the parts that were given solved: s";
    assert_eq!((scorecard::total(&partly_sealed).as_str(), partly_sealed.status()), (expected, 1));
}

#[test]
fn an_unimplemented_function_gets_no_failure_report() {
    let (graded, options) = graded("open");
    assert_eq!(explain::failures(&graded, &options), "");
}

#[test]
fn a_failure_report_shows_the_requirement_and_replay_commands() {
    let (graded, options) = graded("rare");
    assert_eq!(
        plain(&explain::failures(&graded, &options)),
        "
✘ t::rare  10 points
  promised    A term has at most one leader.
  seen        Peers 1 and 2 both lead term 3.
  risk        Both would commit different entries at the same index.
  read        §5.2, docs/src/t.md#tests
  rule        R1 one leader per term (invariant)
  story       events before the failure, oldest first
    0.010 s  n1  becomes leader of term 3
    0.020 s  n2  becomes leader of term 3
  run         seed 17, after 17 seeds passed
  size        3 peers, 0 faults, 20 events (shrunk from: 3 peers, 1 fault)
  replay      make projectt PLAN=failures/t-rare.json
  original    make projectt TEST=rare SEED=17
  after a fix make fixcheck PLAN=failures/t-rare.json
  picture     make projectt PLAN=failures/t-rare.json TRACE=1
"
    );
}

#[test]
fn a_course_can_give_partial_credit_for_passed_seeds() {
    let (graded, options) = graded_in(&partial_credit_course(), "rare");
    let test = &graded.tests[0];
    assert_eq!((test.passed, test.points, test.info.points), (Some(63), 9, 10), "it is failing, but rarely");
    assert_eq!(graded.status(), 1);
    assert!(
        plain(&explain::failures(&graded, &options))
            .contains("points      partial credit, because 63 of 64 seeds passed\n")
    );
}

#[test]
fn a_crash_report_includes_the_output_of_the_process() {
    let (graded, options) = graded("forge");
    let text = plain(&explain::failures(&graded, &options));
    assert!(text.contains("seen        The test's process exited early with status 0."), "{text}");
    assert!(text.contains("│ project: 10/10 points"), "{text}");
    assert!(text.contains("replay      make projectt TEST=forge\n"), "{text}");
}

#[test]
fn the_json_result_matches_the_scorecard() {
    let (graded, options) = graded("rare");
    let value: Value = serde_json::from_str(&json::render(&graded, &options)).expect("it is JSON");
    assert_eq!(value["schema"], "tinykv/result/2");
    assert_eq!((&value["status"], &value["base"], &value["audit"]), (&1.into(), &1.into(), &false.into()));
    assert_eq!(value["parts"], serde_json::json!([{ "part": "t", "points": 0, "max": 10 }]));
    assert_eq!(
        (&value["target"], &value["points"], &value["max"]),
        (&"projectt".into(), &0.into(), &10.into())
    );
    assert_eq!((&value["build"], &value["whole"]), (&"done".into(), &false.into()));
    let test = &value["tests"][0];
    assert_eq!((&test["name"], &test["kind"]), (&"t::rare".into(), &"simulation".into()));
    assert_eq!((&test["status"], &test["seed"]), (&"failed".into(), &17.into()));
    assert_eq!(test["failure"]["findings"][0]["rule"], "R1");
    assert_eq!(test["plan"], "failures/t-rare.json");
    assert!(test.get("died").is_none());
}

fn each_object(value: &mut Value, visit: &mut dyn FnMut(&mut Map<String, Value>)) {
    match value {
        Value::Object(fields) => {
            visit(fields);
            fields.values_mut().for_each(|value| each_object(value, visit));
        }
        Value::Array(values) => values.iter_mut().for_each(|value| each_object(value, visit)),
        _ => {}
    }
}

#[test]
fn a_failing_run_is_loaded_from_a_json_result_or_its_own_file() {
    let (mut graded, options) = graded("exit");
    graded.add(self::graded("rare").0.tests);
    let plan =
        graded.tests[1].failure.as_mut().and_then(|failure| failure.plan.as_mut()).expect("it has one");
    // This number has more digits than a float can represent.
    plan.noise = u64::MAX - 1;
    let plan = plan.clone();
    let (saved, result) =
        (serde_json::to_string(&plan).expect("it is JSON"), json::render(&graded, &options));
    for (file, test) in [(&saved, None), (&result, None), (&result, Some("rare"))] {
        assert_eq!(json::plan(file.as_bytes(), test).expect("it is there"), plan);
    }
    assert!(json::plan(result.as_bytes(), Some("exit")).is_err());
}

#[test]
fn the_schema_describes_every_field_and_no_other() {
    let text = include_str!("../../../docs/src/result.schema.json");
    let mut schema: Value = serde_json::from_str(text).expect("it is JSON");
    let (mut described, mut found) = (BTreeSet::new(), BTreeSet::new());
    each_object(&mut schema, &mut |fields| {
        let Some(properties) = fields.get("properties").and_then(Value::as_object) else { return };
        described.extend(properties.keys().cloned());
        // The published schema allows new fields. Forbid them here, so that an undocumented field fails the
        // test.
        fields.insert("additionalProperties".into(), false.into());
    });
    let schema = jsonschema::validator_for(&schema).expect("it is a schema");
    for test in ["passes", "departs", "seeds", "exit", "open", "rare", "does not compile"] {
        let (mut graded, options) = graded_in(&partial_credit_course(), test);
        graded.broken = (test == "does not compile").then(broken);
        graded.sealed = vec![("s".into(), 15)];
        graded.tests.iter_mut().for_each(|test| test.cost = with_rates());
        graded.notes = vec![Note::general(Effect::Ignored, "a note")];
        graded.release = Some("50af263".into());
        let options = Options { seeds: Some(64), sandbox: Some("landlock-6".into()), ..options };
        let mut result = serde_json::from_str(&json::render(&graded, &options)).expect("it is JSON");
        let violations =
            schema.iter_errors(&result).map(|error| format!("{}: {error}", error.instance_path()));
        assert_eq!(violations.collect::<Vec<_>>(), Vec::<String>::new(), "{test}");
        each_object(&mut result, &mut |fields| found.extend(fields.keys().cloned()));
    }
    let unused: Vec<_> = described.difference(&found).collect();
    assert!(unused.is_empty(), "no result has {unused:?}");
}

#[test]
fn cost_lines_are_printed_only_for_measured_costs() {
    let (mut graded, _) = graded("seeds");
    assert!(costs::costs(&graded).is_empty());
    graded.tests[0].cost = Cost { committed: 20, messages: 155, copies: 42, ..Cost::default() };
    let expected =
        "each committed entry cost 7.7 messages, 2.1 copies sent to followers, summed over all peers";
    let yardstick = "to compare these costs with ours, see docs/src/reading-a-failure.md#costs";
    assert_eq!(costs::costs(&graded), [expected, yardstick]);
    graded.tests[0].cost = with_rates();
    let expected = [
        "an idle group exchanged 150.0 messages per follower and second",
        "a follower that needed compacted entries was sent 1.5 snapshots on average",
        "a scan read 1.5 pairs from storage for each pair that it returned",
        yardstick,
    ];
    assert_eq!(costs::costs(&graded), expected);
}

fn with_rates() -> Cost {
    let rate = verdict::Rate { spent: 3, units: 2 };
    Cost { calm: rate, snapshots: rate, scanned: rate, ..Cost::default() }
}

fn broken() -> CompileErrors {
    let error = CompileError {
        at: "raft/src/log.rs:7".into(),
        message: "no".into(),
        rendered: "\u{1b}[31merror\u{1b}[0m: no\n".into(),
    };
    CompileErrors { crate_name: "raft".into(), errors: vec![error] }
}

#[test]
fn a_json_result_omits_randomly_named_compiler_files() {
    let with_note = |note: &str| {
        let mut errors = broken();
        errors.errors[0].rendered += note;
        json::render(&Graded { broken: Some(errors), ..Graded::new("projectt") }, &Options::bare())
    };
    assert_eq!(
        with_note("  = note: the full name has been written to 'a.long-type-1014.txt'\n"),
        with_note("")
    );
    assert_ne!(with_note("  = note: another\n"), with_note(""));
}

#[test]
fn a_compile_error_gets_its_own_report_and_exit_status() {
    let errors = broken();
    let text = plain(&explain::compile_errors(&errors, true, 108));
    assert_eq!(
        text,
        "error: no\n\n`raft` does not compile (1 error): fix the compile error first, nothing was graded.\n"
    );
    let text = plain(&explain::compile_errors(&errors, false, 200));
    assert!(text.contains("a public item was removed or its signature changed"), "{text}");
    let (mut graded, options) = graded("passes");
    (graded.broken, graded.points) = (Some(errors), 0);
    assert_eq!(graded.status(), 2);
    let json = json::render(&graded, &options);
    assert!(json.contains("raft/src/log.rs:7") && json.contains("\"error: no\\n\""), "{json}");
}

#[test]
fn reports_fit_a_terminal_of_80_columns() {
    for test in ["passes", "seeds", "exit", "open", "rare", "forge"] {
        let (mut graded, options) = graded(test);
        let options = Options { width: 80, ..options };
        for test in &mut graded.tests {
            test.info.about =
                "what a test of a long name shows, in words that take more than half a line".into();
            for finding in test.failure.iter_mut().flat_map(|failure| &mut failure.findings) {
                finding.seen = finding.seen.repeat(4);
            }
            for line in test.failure.iter_mut().flat_map(|failure| &mut failure.story) {
                *line = format!("{line}, and {line}, and {line}, and {line}");
            }
        }
        let lines = graded.tests.iter().flat_map(|test| [6, 44].map(|name| scorecard::line(test, name, 80)));
        let text = plain(&lines.chain([explain::failures(&graded, &options)]).collect::<String>());
        // Commands are not wrapped, so that they can be copied. Neither are long words.
        for line in text.lines().filter(|line| !line.contains(" make ") && line.trim().contains(' ')) {
            assert!(line.chars().count() <= 80, "{line}");
        }
    }
}
