//! The table of students on the class page, with their cells and remarks.

use maud::{Html, html};

use super::links::{href, row_id, student_id};
use crate::class::scores::{Scores, Sheet, number};

/// Renders the gradebook as an HTML table, with links to each student's `feedback` and result for the assignment in
/// `sheet`.
pub fn render(
    scores: &Scores,
    sheet: &Sheet,
    feedback: &[Option<String>],
    cell: &dyn Fn(usize, usize) -> String,
) -> Html {
    html! {
        section {
            h2 { "Students" }
            div.scroll tabindex="0" {
                table.students {
                    thead { tr {
                        th { "student" }
                        @for (part, weight) in &scores.parts {
                            th.sum { (part) " / " (number(Some(*weight))) }
                        }
                        th.sum { "total" } th { "result for " (sheet.target) } th { "remarks" }
                    } }
                    tbody {
                        @for (n, (row, counted)) in scores.rows.iter().zip(&sheet.counted).enumerate() {
                            tr id=(student_id(n)) {
                                th {
                                    @if let Some(page) = &feedback[n] { a href=(href(page)) { (row.student.title()) } }
                                    @else { (row.student.title()) }
                                    " " span.faint { (row.student.shown_id()) }
                                }
                                @for part in 0..row.values.len() { td.sum { (cell(n, part)) } }
                                td.sum { strong { (number(row.total())) } }
                                td { @if let Some(entry) = counted { (render_result_link(sheet, *entry)) } }
                                td.faint.remarks { (row.remarks.join("; ")) }
                            }
                        }
                    }
                }
            }
            @if !sheet.skipped.is_empty() {
                details.skipped {
                    summary { "Skipped entries of the last download (" (sheet.skipped.len()) ")" }
                    dl { @for (name, why) in &sheet.skipped { dt { (name) } dd { (why) } } }
                }
            }
        }
    }
}

fn render_result_link(sheet: &Sheet, index: usize) -> Html {
    let entry = &sheet.entries[index];
    html! {
        (entry.name)
        @if entry.grade().is_some() {
            " " a.faint href=(format!("#{}", row_id(&entry.name))) { "tests" }
            " " a.faint href=(href(&sheet.files[index])) { "JSON" }
        }
    }
}
