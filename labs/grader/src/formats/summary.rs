//! The page of a job on GitHub: Markdown, in which nothing that a student wrote has a meaning.

use std::fmt::Write as _;

use maud::{PreEscaped, html};

use super::result::{Report, Status, Test, cut};

/// GitHub shows no page of more than a mebibyte.
const BYTES_MAX: usize = 1 << 20;
/// What the last lines need.
const RESERVE: usize = 4 << 10;

/// The result as Markdown. It has at most a mebibyte: explanations that do not fit are left out, and counted.
pub fn render(report: &Report) -> String {
    let mut page = format!("## {}: {}/{} points\n\n", code(&report.target), report.points, report.max);
    if !report.notes.is_empty() {
        let _ = writeln!(page, "{}\n", block(&report.remarks()));
    }
    if !report.errors.is_empty() {
        let _ = writeln!(
            page,
            "Nothing was run: correct this, and hand in again.\n\n{}",
            block(&report.refusal())
        );
        return page;
    }
    if !report.caveat().is_empty() {
        let _ = writeln!(page, "{}\n", report.caveat());
    }
    page.push_str("| | test | points | |\n|---|---|---:|---|\n");
    for test in &report.tests {
        let _ = writeln!(
            page,
            "| {} | {} | {}/{} | {} |",
            mark(test.status),
            code(&test.name),
            test.points,
            test.max,
            code(&test.reason())
        );
    }
    let failed: Vec<&Test> =
        report.tests.iter().filter(|test| test.failure.is_some() || test.died.is_some()).collect();
    for (n, test) in failed.iter().enumerate() {
        let body = PreEscaped(block(&test.explanation(report.base)));
        let more = html! { "\n" details { summary { code { (test.name) } } "\n\n" (body) "\n\n" } "\n" };
        let more = more.into_string();
        if page.len() + more.len() > BYTES_MAX - RESERVE {
            let _ = writeln!(page, "\n{} more did not fit on this page.", failed.len() - n);
            break;
        }
        page.push_str(&more);
    }
    page
}

fn mark(status: Status) -> &'static str {
    match status {
        Status::Passed => "✅",
        Status::Failed => "❌",
        Status::Crashed => "💥",
        Status::NotImplemented => "⬜",
    }
}

/// Text between other text, as code on one line: nothing in there has a meaning but what ends it, or a cell of a table.
fn code(text: &str) -> String {
    let text = cut(text.trim(), 300).replace('\n', " ").replace('`', "'").replace('|', "¦");
    if text.is_empty() { text } else { format!("`{text}`") }
}

/// Renders preformatted text. Markdown has no meaning inside a `<pre>` element.
fn block(text: &str) -> String {
    html! { pre { (text.trim_end()) } }.into_string()
}
