//! Renders code blocks marked `report`, which quote terminal output such as a failure report. Instead of
//! fixed 80-column lines, each paragraph wraps to the screen's width with a hanging indent, as on a terminal.

use maud::{Html, html};

const OPEN: &str = "```text,report\n";
const CLOSE: &str = "\n```\n";
/// The indentation, in columns, from which a line of terminal output in the book is treated as the wrapped
/// continuation of the line above it.
const HANGING_INDENT: usize = 14;

/// Returns the Markdown `text` with each code block that is marked `report` converted to HTML paragraphs.
pub fn reports_to_html(text: &str) -> String {
    let mut output = String::new();
    let mut rest = text;
    while let Some((before, after)) = rest.split_once(OPEN) {
        let (report, after) = after.split_once(CLOSE).unwrap_or((after, ""));
        let lines = html! {
            @for (hanging_indent, paragraph) in paragraphs(report) {
                p style={ "--hang: " (hanging_indent) "ch" } { (paragraph) } "\n"
            }
        };
        output.push_str(
            &html! { (Html::from_already_escaped(before.to_owned())) div.report { "\n" (lines) } "\n" }
                .into_string(),
        );
        rest = after;
    }
    output.push_str(rest);
    output
}

/// Splits quoted terminal output into paragraphs, each with the width of its hanging indent.
fn paragraphs(report: &str) -> Vec<(usize, String)> {
    let mut paragraphs: Vec<(usize, String)> = Vec::new();
    for line in report.lines() {
        let words = line.trim_start();
        let indent = line.len() - words.len();
        match paragraphs.last_mut() {
            Some((hanging_indent, paragraph)) if indent >= HANGING_INDENT => {
                *hanging_indent = indent;
                paragraph.push(' ');
                paragraph.push_str(words);
            }
            _ => paragraphs.push((HANGING_INDENT, line.to_owned())),
        }
    }
    paragraphs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn wrapped_report_lines_are_joined_into_paragraphs() {
        let text = "a\n\n```text,report\n✘ t\n  seen        1 < 2\n              and 3\n   4 ms  n1   sends\n                 it\n```\nb\n";
        let expected = "a\n\n<div class=\"report\">\n<p style=\"--hang: 14ch\">✘ t</p>\n\
                        <p style=\"--hang: 14ch\">  seen        1 &lt; 2 and 3</p>\n\
                        <p style=\"--hang: 17ch\">   4 ms  n1   sends it</p>\n</div>\nb\n";
        assert_eq!(reports_to_html(text), expected);
    }
}
