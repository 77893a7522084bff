//! Tests the result formats against golden files and against the rules of the platforms that read them.
//!
//! `UPDATE_GOLDEN=1 cargo test -p grader --test integration formats::` rewrites `tests/golden`. Review the diff before you
//! commit it.

use std::path::PathBuf;

use clap::ValueEnum as _;
use grader::output::platforms::Format;
use serde_json::{Value, json};

fn golden(name: &str) -> PathBuf {
    PathBuf::from(env!("CARGO_MANIFEST_DIR")).join("tests/golden").join(name)
}

fn result() -> Value {
    serde_json::from_str(&std::fs::read_to_string(golden("result.json")).unwrap()).unwrap()
}

/// Returns the result of a submission that does not compile.
fn compile_error_result() -> Value {
    let error = json!({ "at": "raft/src/log.rs:7", "message": "no, really: 100%, no", "rendered": "error: no\n --> <b>\n" });
    let mut result = result();
    let changes =
        json!({ "points": 0, "status": 2, "build": "broken", "errors": [error], "tests": [], "parts": [] });
    result.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
    result
}

/// Returns the environment variable `name` as the Classroom 50 runner sets it for an autograder.
fn environment(name: &str) -> Option<String> {
    let values = [
        ("CLASSROOM", "databases"),
        ("ASSIGNMENT", "project2a"),
        ("ASSIGNMENT_TYPE", "individual"),
        ("OWNER", "alice"),
        ("SUBMISSION_TAG", "submit/2026-11-20T10-00-00Z-a1b2c3d"),
        ("COMMIT_URL", "https://example.org/commit"),
        ("RELEASE_URL", "https://example.org/release"),
    ];
    values.iter().find(|(variable, _)| *variable == name).map(|(_, value)| (*value).to_owned())
}

fn render(format: Format, result: &Value) -> String {
    format.render(&result.to_string(), &environment).unwrap()
}

#[test]
fn every_result_format_matches_its_golden_file() {
    let files = ["gradescope.json", "classroom50.json", "summary.md", "annotations.txt", "junit.xml"];
    for (format, file) in Format::value_variants().iter().zip(files) {
        let text = render(*format, &result());
        if std::env::var_os("UPDATE_GOLDEN").is_some() {
            std::fs::write(golden(file), &text).unwrap();
        }
        assert_eq!(text, std::fs::read_to_string(golden(file)).unwrap(), "{file}");
    }
}

#[test]
fn every_format_names_the_sandbox_level_and_warns_of_a_weak_one_and_of_public_seeds() {
    for (format, mut result) in
        Format::value_variants().iter().flat_map(|f| [(*f, result()), (*f, compile_error_result())])
    {
        (result["sandbox"], result["base"]) = ("seccomp".into(), 1.into());
        let weak_output = render(format, &result);
        (result["sandbox"], result["base"], result["jailed"]) = ("landlock-6".into(), 7.into(), true.into());
        let strong_output = render(format, &result);
        assert!(
            weak_output.contains("level: seccomp.") && strong_output.contains("level: landlock-6."),
            "{weak_output}{strong_output}"
        );
        for warning in ["lacked Landlock", "same seeds"] {
            assert!(
                weak_output.contains(warning) && !strong_output.contains(warning),
                "{weak_output}{strong_output}"
            );
        }
        // Gradescope shows students only its output, and GitLab only the test cases.
        let visible = match format {
            Format::Gradescope => serde_json::from_str::<Value>(&weak_output).unwrap()["output"].to_string(),
            Format::Junit => {
                weak_output.split("<testcase").nth(1).unwrap().split('>').next().unwrap().to_owned()
            }
            _ => weak_output,
        };
        assert!(visible.contains("not a grade"), "{visible}");
        result["sandbox"] = "\n::error::forged level".into();
        assert!(!render(format, &result).contains("forged level"));
    }
}

#[test]
fn no_format_quotes_a_hidden_test() {
    let mut result = result();
    let failed =
        result["tests"].as_array_mut().unwrap().iter_mut().find(|test| test["failure"].is_object()).unwrap();
    failed["failure"]["findings"][0]["seen"] = "assertion failed: secret".into();
    failed["failure"]["story"] = json!(["line 7: secret"]);
    let visible = result.to_string();
    let name = result["tests"].as_array().unwrap().iter().find(|test| test["failure"].is_object()).unwrap();
    let hidden = visible.replace(name["name"].as_str().unwrap(), "2aa::hidden::own");
    for format in Format::value_variants() {
        let [visible, hidden] =
            [&visible, &hidden].map(|result| format.render(result, &environment).unwrap());
        assert!(visible.contains("secret") && !hidden.contains("secret"), "{hidden}");
    }
}

/// Tests that no output format contains terminal escapes or bidirectional control characters.
#[test]
fn no_format_contains_terminal_escapes_or_bidi_controls() {
    for format in Format::value_variants() {
        let text = render(*format, &result());
        let is_control_character = |c: char| (c.is_control() && c != '\n') || c == '\u{202e}';
        assert!(!text.contains(is_control_character), "{format:?}: {text:?}");
        assert!(!text.contains("\\u001b") && !text.contains("\\u0007"), "{format:?}: {text}");
    }
}

#[test]
fn invalid_result_json_is_rejected_with_its_cause() {
    for (text, expected) in [
        ("", "not valid JSON"),
        ("{}", "schema"),
        (r#"{"schema": "tinykv/result/2"}"#, "incomplete or malformed"),
    ] {
        let error = Format::Gradescope.render(text, &environment).unwrap_err();
        assert!(format!("{error:#}").contains(expected), "{error:#}");
    }
}

#[test]
fn example_results_match_the_json_schema() {
    let schema = serde_json::from_str(include_str!("../../../../docs/src/result.schema.json")).unwrap();
    assert_matches_schema(&schema, &result());
    assert_matches_schema(&schema, &compile_error_result());
}

fn assert_matches_schema(schema: &Value, value: &Value) {
    let schema = jsonschema::validator_for(schema).unwrap();
    let errors = schema.iter_errors(value).map(|error| format!("{}: {error}", error.instance_path()));
    assert_eq!(errors.collect::<Vec<_>>(), Vec::<String>::new());
}

/// Tests that the Gradescope result uses only the fields and values in Gradescope's autograder specification.
/// Gradescope would not show others.
#[test]
fn gradescope_output_uses_only_specified_fields() {
    let format = json!({ "enum": ["text", "html", "simple_format", "md", "ansi"] });
    let visibility = json!({ "enum": ["hidden", "after_due_date", "after_published", "visible"] });
    let number = json!({ "type": "number", "minimum": 0 });
    let text = json!({ "type": "string" });
    let test = json!({
        "type": "object",
        "additionalProperties": false,
        "required": ["score"],
        "properties": {
            "score": number, "max_score": number, "status": { "enum": ["passed", "failed"] }, "name": text, "name_format": format,
            "number": text, "output": text, "output_format": format, "tags": { "type": "array", "items": text },
            "visibility": visibility, "extra_data": { "type": "object" },
        },
    });
    let schema = json!({
        "type": "object",
        "additionalProperties": false,
        "required": ["score", "tests"],
        "properties": {
            "score": number, "execution_time": number, "output": text, "output_format": format, "test_output_format": format,
            "test_name_format": format, "visibility": visibility, "stdout_visibility": visibility, "extra_data": { "type": "object" },
            "tests": { "type": "array", "items": test }, "leaderboard": { "type": "array" },
        },
    });
    for result in [result(), compile_error_result()] {
        let value: Value = serde_json::from_str(&render(Format::Gradescope, &result)).unwrap();
        assert_matches_schema(&schema, &value);
        // Any other output format would interpret markup in text from students.
        assert!(
            ["output_format", "test_output_format", "test_name_format"]
                .iter()
                .all(|name| value[name] == "text")
        );
        assert_eq!(value["stdout_visibility"], "hidden");
        assert_eq!(value["score"], result["points"]);
    }
}

#[test]
fn a_note_that_asks_for_action_is_shown_however_many_changes_were_replaced() {
    let mut notes =
        vec![json!({ "effect": "replaced", "at": "raft/src/log.rs:7", "message": "x".repeat(300) }); 50];
    notes.push(json!({ "effect": "review", "at": "", "message": "Update your tree." }));
    let mut result = compile_error_result();
    result["notes"] = notes.into();
    for format in [Format::Gradescope, Format::Classroom50, Format::Summary] {
        assert!(render(format, &result).contains("Update your tree."));
    }
}

/// Tests that the Classroom 50 runner would accept the result. Each assertion mirrors one of the runner's
/// checks.
#[test]
fn classroom50_output_passes_the_runners_validation() {
    let fields = "schema classroom assignment assignment_type owner submission commit release review datetime score \
                  max-score tests";
    for mut result in [result(), compile_error_result()] {
        result["sandbox"] = "seccomp".into();
        result["notes"] = json!([{ "effect": "ignored", "at": "", "message": "a note" }]);
        let value: Value = serde_json::from_str(&render(Format::Classroom50, &result)).unwrap();
        assert!(
            value.as_object().unwrap().keys().all(|key| fields.split(' ').any(|field| field == key)),
            "{value:#}"
        );
        assert!(value["tests"].to_string().contains("a note"));
        let is_text = |name: &str| value[name].as_str().is_some_and(|text| !text.is_empty());
        let is_score =
            |value: &Value| value["score"].as_u64().unwrap() <= value["max-score"].as_u64().unwrap();
        assert_eq!(value["schema"], "classroom50/result/v1");
        assert_eq!((&value["classroom"], &value["assignment"]), (&json!("databases"), &json!("project2a")));
        assert!(["individual", "group"].iter().any(|kind| value["assignment_type"] == *kind));
        assert!(value["submission"].as_str().unwrap().starts_with("submit/"));
        assert!(["owner", "commit", "release", "review"].iter().all(|name| is_text(name)), "{value:#}");
        assert_eq!(value["datetime"], "2026-11-20T10:00:00Z");
        assert!(is_score(&value));
        let tests = value["tests"].as_array().unwrap();
        assert!(!tests.is_empty());
        for test in tests {
            assert!(test["test-name"].as_str().is_some_and(|name| !name.is_empty()));
            assert!(test["passed"].is_boolean() && is_score(test), "{test:#}");
        }
    }
    let error = Format::Classroom50.render(&result().to_string(), &|_| None).unwrap_err();
    assert!(error.to_string().contains("SUBMISSION_TAG"), "{error}");
}

/// Tests that text from students cannot inject commands into the grader's output for GitHub Actions
/// (`Format::Annotations`). Each output line must be one well-formed `::error` command.
///
/// GitHub's runner executes a line that starts with `::`, even after white space. It also executes anything
/// after `##[` in any line.
#[test]
fn student_text_cannot_inject_github_workflow_commands() {
    let mut many_failures = result();
    let failed = many_failures["tests"][1].clone();
    many_failures["tests"].as_array_mut().unwrap().extend(vec![failed; 20]);
    for result in [result(), compile_error_result(), many_failures] {
        let text = render(Format::Annotations, &result);
        assert!((1..=10).contains(&text.lines().count()), "GitHub shows 10 of a step: {text}");
        for line in text.lines() {
            let (properties, message) = line.strip_prefix("::error").unwrap().split_once("::").unwrap();
            assert!(!message.contains('\r'), "{line}");
            for property in properties.trim().split(',').filter(|property| !property.is_empty()) {
                let (name, value) = property.split_once('=').unwrap();
                assert!(["file", "line", "title"].contains(&name) && !value.contains(':'), "{line}");
            }
        }
    }
    let output = render(Format::Annotations, &compile_error_result());
    assert_eq!(
        output,
        "::error file=raft/src/log.rs,line=7,title=the submission cannot be graded::no, really: 100%25, no\n"
    );
}

#[test]
fn summary_escapes_student_markup_and_fits_the_size_limit() {
    let page = render(Format::Summary, &result());
    let is_allowed_tag = |tag: &str| {
        ["details>", "/details>", "summary>", "/summary>", "code>", "/code>", "pre>", "/pre>"]
            .iter()
            .any(|allowed| tag.starts_with(allowed))
    };
    // Markup has no effect in a line of preformatted text, so skip those lines.
    let outside_code_blocks =
        page.lines().filter(|line| !line.starts_with('|')).collect::<Vec<_>>().join("\n");
    assert!(outside_code_blocks.split('<').skip(1).all(is_allowed_tag), "{outside_code_blocks}");
    for row in page.lines().filter(|line| line.starts_with("| ") && line.contains("::")) {
        assert_eq!((row.matches('|').count(), row.matches('`').count() % 2), (5, 0), "{row}");
    }
    let mut huge = result();
    let failed = huge["tests"][1].clone();
    let event_log: Vec<String> = (0..30).map(|_| "&".repeat(900)).collect();
    let mut long_failure = failed.clone();
    long_failure["failure"]["story"] = json!(event_log);
    huge["tests"].as_array_mut().unwrap().extend(vec![long_failure; 200]);
    let page = render(Format::Summary, &huge);
    assert!(page.len() <= 1 << 20, "{} bytes", page.len());
    assert!(page.contains("did not fit"), "the rest is counted");
}

#[test]
fn junit_output_is_valid_xml_with_consistent_totals() {
    for (result, suites) in [(result(), vec!["2aa", "2ab"]), (compile_error_result(), vec!["build"])] {
        let text = render(Format::Junit, &result);
        let xml = roxmltree::Document::parse(&text).unwrap();
        let elements_named =
            |name: &'static str| xml.descendants().filter(move |node| node.has_tag_name(name));
        let names: Vec<&str> =
            elements_named("testsuite").map(|suite| suite.attribute("name").unwrap()).collect();
        assert_eq!(names, suites);
        for suite in elements_named("testsuite") {
            for (total, tag) in
                [("tests", "testcase"), ("failures", "failure"), ("errors", "error"), ("skipped", "skipped")]
            {
                let count = suite.descendants().filter(|node| node.has_tag_name(tag)).count();
                assert_eq!(suite.attribute(total).unwrap(), count.to_string(), "{total}: {text}");
            }
        }
    }
}
