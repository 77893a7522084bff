//! The heat map of test outcomes: one row per submission, best first, and one column per test.

use maud::{Html, html};

use super::causes::{self, Cause};
use super::links::{cause_id, href, row_id};
use crate::class::entry::{Entry, percent};
use crate::results::report::{Status, Test};

/// The column of one test in the heat map.
struct Column<'a> {
    test: &'a Test,
    /// Number of submissions that passed the test.
    passed_count: usize,
}

/// Renders the heat map of test outcomes. `file` returns the path of a submission's result file, to link to
/// it.
pub(super) fn table(entries: &[Entry], causes: &[Cause], file: &dyn Fn(&str) -> String) -> Html {
    let mut rows: Vec<&Entry> = entries.iter().filter(|entry| entry.grade().is_some()).collect();
    rows.sort_by_key(|entry| std::cmp::Reverse(entry.grade().map(|(grade, _)| grade.points)));
    let columns = columns(&rows);
    html! {
        section.tests {
            h2 { "Tests" }
            p.legend {
                span.cell.passed { "·" } " passed " span.cell.failed { "×" } " failed " span.cell.crashed { "!" } " crashed "
                span.cell.open { "–" } " not implemented. Hover over a cell for details, or click it to see \
                     the cause."
            }
            div.scroll tabindex="0" {
                table.heat {
                    thead {
                        tr {
                            th.name { "submission" } th.sum { "points" }
                            @for Column { test, .. } in &columns {
                                th.test class=[begins_part(&columns, test).then_some("first")] { span title=(test.about) { (test.name) } }
                            }
                        }
                        tr.passed {
                            th.name { "% that passed" } th.sum {}
                            @for Column { passed_count: passed, test } in &columns {
                                @let share = percent(*passed as u32, rows.len() as u32);
                                td style=(format!("--share: {share}%")) title=(format!("{}: {share} %", test.name)) { (share) }
                            }
                        }
                    }
                    tbody { @for entry in &rows { (render_row(entry, &file(&entry.name), &columns, causes)) } }
                }
            }
        }
    }
}

fn render_row(entry: &Entry, file: &str, columns: &[Column<'_>], causes: &[Cause]) -> Html {
    let Some((grade, report)) = entry.grade() else { return html! {} };
    html! {
        tr id=(row_id(&entry.name)) {
            th.name { a href=(href(file)) { (entry.name) } }
            td.sum { (grade.points) }
            @if report.tests.is_empty() {
                td.none colspan=(columns.len().max(1)) { (report.errors.first().map_or("no tests were run", |error| &error.message)) }
            }
            @else {
                @for column in columns {
                    @let test = report.tests.iter().find(|test| test.name == column.test.name);
                    td { @if let Some(test) = test { (render_cell(test, causes)) } }
                }
            }
        }
    }
}

fn render_cell(test: &Test, causes: &[Cause]) -> Html {
    let (class, symbol) = match test.status {
        Status::Passed => return html! { span.cell.passed title=(test.name) { "·" } },
        Status::Failed => ("cell failed", "×"),
        Status::Crashed => ("cell crashed", "!"),
        Status::NotImplemented => ("cell open", "–"),
    };
    let key = causes::key(test);
    let cause = causes.iter().position(|cause| Some(&cause.key) == key.as_ref());
    let tooltip = format!("{}: {}", test.name, test.reason_for_instructor());
    html! { a class=(class) title=(tooltip) href=[cause.map(|n| format!("#{}", cause_id(n)))] { (symbol) } }
}

/// Returns the columns of the class report's heat map, a grid that shows which submission passed which test.
/// There is one column per test. The order is taken from the submission with the most test results.
fn columns<'a>(rows: &[&'a Entry]) -> Vec<Column<'a>> {
    let reports = || rows.iter().filter_map(|entry| entry.grade()).map(|(_, report)| report);
    let longest_report = reports().max_by_key(|report| report.tests.len());
    let passed = |name: &str| {
        let is_passed = |test: &Test| test.name == name && test.status == Status::Passed;
        reports().filter(|report| report.tests.iter().any(is_passed)).count()
    };
    let tests = longest_report.map_or(&[][..], |report| &report.tests);
    tests.iter().map(|test| Column { test, passed_count: passed(&test.name) }).collect()
}

/// Returns whether `test` is the first test of its course part among the heat map's `columns`.
fn begins_part(columns: &[Column<'_>], test: &Test) -> bool {
    columns
        .iter()
        .find(|column| column.test.part() == test.part())
        .is_some_and(|first| first.test.name == test.name)
}
