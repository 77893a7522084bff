//! The JUnit XML format, which GitLab, Jenkins and most other CI systems read.

use maud::{Html, html};

use crate::results::report::{Report, Status, Test};

const HEAD: Html = Html::from_already_escaped_const("<?xml version=\"1.0\" encoding=\"UTF-8\"?>\n");
const LINE_END: Html = Html::from_already_escaped_const("\n");

/// Renders the result as XML, with one test suite for each part. A violated requirement is a `failure`, a
/// crash is an `error`, and a test of unimplemented code is `skipped`.
pub(super) fn render(report: &Report) -> String {
    let mut suites = report.tests.chunk_by(|previous, next| previous.part() == next.part());
    let properties = html! {
        @if let Some((level, note)) = report.sandbox_level().zip(report.conditions()) {
            properties { property name="sandbox" value=(level) {} property name="conditions" value=(note) {} }
        }
    };
    let page = html! {
        (HEAD)
        testsuites name=(report.target) {
            (LINE_END)
            // GitLab shows no properties.
            @if !report.caveat().is_empty() {
                testsuite name="conditions" tests="1" failures="0" errors="0" skipped="1" {
                    testcase classname="conditions" name=(report.caveat()) { skipped {} }
                }
                (LINE_END)
            }
            @if !report.errors.is_empty() {
                testsuite name="build" tests="1" failures="0" errors="1" skipped="0" {
                    (properties)
                    testcase classname="build" name="build" {
                        error type="build" message="no tests were run" { (report.refusal()) }
                    }
                }
                (LINE_END)
            }
            @while let Some(tests) = suites.next() { (render_suite(tests, report.base, &properties)) }
        }
        (LINE_END)
    };
    page.into_string()
}

fn render_suite(tests: &[Test], base: u64, properties: &Html) -> Html {
    let count = |status: Status| tests.iter().filter(|test| test.status == status).count();
    let name = tests.first().map_or("", Test::part);
    html! {
        testsuite name=(name) tests=(tests.len()) failures=(count(Status::Failed)) errors=(count(Status::Crashed))
            skipped=(count(Status::NotImplemented)) {
            (properties)
            (LINE_END)
            @for test in tests {
                testcase classname=(name) name=(test.short()) {
                    properties { property name="points" value=(format!("{}/{}", test.points, test.max)) {} }
                    (render_outcome(test, base))
                }
                (LINE_END)
            }
        }
        (LINE_END)
    }
}

fn render_outcome(test: &Test, base: u64) -> Html {
    let finding = test.failure.as_ref().and_then(|failure| failure.findings.first());
    let rule = finding.map_or("crashed", |finding| &finding.rule);
    html! {
        @match test.status {
            Status::Passed => {}
            Status::Failed => { failure type=(rule) message=(test.reason()) { (test.explanation(base)) } }
            Status::Crashed => { error type=(rule) message=(test.reason()) { (test.explanation(base)) } }
            Status::NotImplemented => { skipped message=(test.reason()) {} }
        }
    }
}
