//! The job summary for GitHub Actions: Markdown in which all text from students is escaped.

use std::fmt::Write as _;

use maud::{Html, html};

use crate::results::report::{Report, Status, Test, cut};

/// Maximum size of a job summary. GitHub does not display a larger one.
const BYTES_MAX: usize = 1 << 20;
/// The number of bytes that are kept free for the closing lines of the GitHub job summary, so that they fit
/// within its size limit.
const RESERVED_BYTES: usize = 4 << 10;

/// Renders the result as at most 1 MiB of Markdown. Explanations that do not fit are omitted, and their
/// number is stated.
pub(crate) fn render(report: &Report) -> String {
    let mut page = format!("## {}: {}/{} points\n\n", code_span(&report.target), report.points, report.max);
    if let Some(note) = report.conditions() {
        let _ = writeln!(page, "{note}\n");
    }
    if !report.notes.is_empty() {
        let _ = writeln!(page, "{}\n", preformatted_block(&report.remarks()));
    }
    if !report.errors.is_empty() {
        let _ = writeln!(
            page,
            "No tests were run. Fix the following problem and submit again.\n\n{}",
            preformatted_block(&report.refusal())
        );
        return page;
    }
    page.push_str("| | test | points | |\n|---|---|---:|---|\n");
    for test in &report.tests {
        let _ = writeln!(
            page,
            "| {} | {} | {}/{} | {} |",
            status_icon(test.status),
            code_span(&test.name),
            test.points,
            test.max,
            code_span(&test.reason())
        );
    }
    let failed: Vec<&Test> =
        report.tests.iter().filter(|test| test.failure.is_some() || test.died.is_some()).collect();
    for (n, test) in failed.iter().enumerate() {
        let body = Html::from_already_escaped(preformatted_block(&test.explanation(report.base)));
        let section = html! { "\n" details { summary { code { (test.name) } } "\n\n" (body) "\n\n" } "\n" };
        let section = section.into_string();
        if page.len() + section.len() > BYTES_MAX - RESERVED_BYTES {
            let _ = writeln!(page, "\n{} more tests did not fit on this page.", failed.len() - n);
            break;
        }
        page.push_str(&section);
    }
    page
}

fn status_icon(status: Status) -> &'static str {
    match status {
        Status::Passed => "✅",
        Status::Failed => "❌",
        Status::Crashed => "💥",
        Status::NotImplemented => "⬜",
    }
}

/// Renders `text` as a single-line code span, replacing the characters that would end the span or a table
/// cell.
fn code_span(text: &str) -> String {
    let text = cut(text.trim(), 300).replace('\n', " ").replace('`', "'").replace('|', "¦");
    if text.is_empty() { text } else { format!("`{text}`") }
}

/// Renders preformatted text. Markdown has no meaning inside a `<pre>` element.
pub(crate) fn preformatted_block(text: &str) -> String {
    html! { pre { (text.trim_end()) } }.into_string()
}
