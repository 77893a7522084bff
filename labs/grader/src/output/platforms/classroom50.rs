//! Writes a grading result as `result.json` for the grading platform Classroom 50, in its format
//! `classroom50/result/v1`.
//!
//! Classroom 50 sets environment variables that identify the submission. The grader copies their values into
//! the file, and Classroom 50 checks that they match.

use anyhow::{Context, Result, ensure};
use serde_json::{Value, json};

use crate::results::report::{Report, Status, Test};

/// Renders the result for Classroom 50.
///
/// # Errors
/// The environment variables that the Classroom 50 runner sets are missing or invalid.
pub(super) fn render(report: &Report, environment: &dyn Fn(&str) -> Option<String>) -> Result<String> {
    let get = |names: &[&str]| {
        let value = names.iter().filter_map(|name| environment(name)).find(|value| !value.is_empty());
        value.with_context(|| {
            format!(
                "the environment variable {} is not set: use this output format only in an autograder job of \
                 the Classroom 50 platform, which sets it",
                names[0]
            )
        })
    };
    let submission = get(&["SUBMISSION_TAG"])?;
    let mut tests: Vec<Value> = match report.errors.is_empty() {
        true => report.tests.iter().map(|test| test_entry(test, report.base)).collect(),
        false => vec![json!({
            "test-name": "build",
            "passed": false,
            "score": 0,
            "max-score": report.max,
            "output": report.refusal(),
        })],
    };
    // The schema allows no further field beside the tests, and the platform shows only their names and points.
    let remark = |name: String, output: String| json!({ "test-name": name, "passed": true, "score": 0, "max-score": 0, "output": output });
    tests.splice(..0, report.conditions().map(|conditions| remark(conditions, String::new())));
    tests.extend((!report.notes.is_empty()).then(|| remark("submission rules".to_owned(), report.remarks())));
    let result = json!({
        "schema": "classroom50/result/v1",
        "classroom": get(&["CLASSROOM"])?,
        "assignment": get(&["ASSIGNMENT"])?,
        "assignment_type": get(&["ASSIGNMENT_TYPE", "MODE"])?,
        "owner": get(&["OWNER", "USERNAME"])?,
        "datetime": time_from_tag(&submission)?,
        "submission": submission,
        "commit": get(&["COMMIT_URL"])?,
        "release": get(&["RELEASE_URL"])?,
        "review": get(&["REVIEW_URL", "COMMIT_URL"])?,
        "score": report.points,
        "max-score": report.max,
        "tests": tests,
    });
    Ok(format!("{result:#}\n"))
}

fn test_entry(test: &Test, base: u64) -> Value {
    json!({
        "test-name": test.name,
        "passed": test.status == Status::Passed,
        "score": test.points,
        "max-score": test.max,
        "output": test.explanation(base),
    })
}

/// Extracts the submission time from a tag such as `submit/2026-11-20T10-00-00Z-a1b2c3d`.
fn time_from_tag(tag: &str) -> Result<String> {
    let (date, time) = tag
        .strip_prefix("submit/")
        .and_then(|tag| tag.get(..20))
        .and_then(|time| time.split_once('T'))
        .with_context(|| format!("SUBMISSION_TAG is {tag:?}, which does not contain a submission time"))?;
    ensure!(time.ends_with('Z'), "SUBMISSION_TAG is {tag:?}, which does not contain a valid UTC time");
    Ok(format!("{date}T{}", time.replace('-', ":")))
}
