//! `results/results.json` for Gradescope.
//!
//! All output uses Gradescope's `text` format, which is displayed literally. The formats `html`, `md` and
//! `ansi` would interpret markup from student code. Standard output is hidden from students.

use serde_json::{Value, json};

use crate::results::report::{Report, Status, Test};

/// Renders the result for Gradescope.
pub(super) fn render(report: &Report) -> String {
    let mut output = format!("{}: {}/{} points", report.target, report.points, report.max);
    if !report.caveat().is_empty() {
        output += &format!("\n{}", report.caveat());
    }
    if !report.errors.is_empty() {
        output += &format!(
            "\nNo tests were run. Fix the following problem and submit again.\n\n{}",
            report.refusal()
        );
    }
    if !report.notes.is_empty() {
        output += &format!("\n\n{}", report.remarks());
    }
    let mut result = json!({
        // This score overrides the sum of the tests. Without it, a result without tests would have no score.
        "score": report.points,
        "output": output,
        "output_format": "text",
        "test_output_format": "text",
        "test_name_format": "text",
        "stdout_visibility": "hidden",
        "tests": report.tests.iter().map(|one| test_entry(one, report.base)).collect::<Vec<_>>(),
        "extra_data": { "target": report.target, "base": report.base },
    });
    if let Some(note) = report.conditions() {
        result["extra_data"]["sandbox"] = report.sandbox_level().into();
        result["extra_data"]["conditions"] = note.into();
    }
    format!("{result:#}\n")
}

fn test_entry(test: &Test, base: u64) -> Value {
    let passed = test.status == Status::Passed;
    json!({
        "name": test.name,
        "score": test.points,
        "max_score": test.max,
        "status": if passed { "passed" } else { "failed" },
        "output": if passed { test.about.clone() } else { format!("{}\n\n{}", test.about, test.explanation(base)) },
        "tags": [test.part()],
    })
}
