//! The instructor's HTML report on a class for one assignment: its submissions, the gradebook, and links to
//! the reports for other assignments.

use std::collections::{BTreeSet, HashMap};

use maud::{Markup, html};

use super::scores::{Scores, Sheet, number};
use super::tables;
use crate::report::actions::actions;
use crate::report::entry::row_id;
use crate::report::heat::href;
use crate::report::{Entry, render_page};

/// Renders the instructor's HTML report for the assignment in `sheet`, with the gradebook of the class.
pub fn render_class(scores: &Scores, sheet: &Sheet) -> String {
    render_with_cells(scores, sheet, &BTreeSet::new(), &|row, part| number(scores.rows[row].values[part]))
}

/// Does what [`render_class`] does. The statistics leave out the `unused_commits`, which are only listed. `cell`
/// returns the text for the index of a row and that of a part.
pub(super) fn render_with_cells(
    scores: &Scores,
    sheet: &Sheet,
    unused_commits: &BTreeSet<String>,
    cell: &dyn Fn(usize, usize) -> String,
) -> String {
    let files: HashMap<&str, &String> =
        sheet.entries.iter().map(|entry| &*entry.name).zip(&sheet.files).collect();
    let file = |name: &str| files.get(name).map_or(String::new(), |file| (*file).clone());
    let copies =
        sheet.entries.iter().map(|entry| Entry { name: entry.name.clone(), graded: entry.graded.clone() });
    let (unused, entries): (Vec<_>, Vec<_>) = copies.partition(|entry| unused_commits.contains(&entry.name));
    let top = html! {
        (render_links(scores, sheet)) (actions(&sheet.actions)) (render_gradebook(scores, sheet, cell))
        @if !unused.is_empty() {
            details.skipped {
                summary { "Graded commits that do not count (" (unused.len()) ")" }
                dl { @for Entry { name, graded } in &unused {
                    dt { (name) }
                    dd { @match graded {
                        Ok((grade, _)) => a href=(href(&file(name))) { (grade.points) "/" (grade.max) },
                        Err(why) => (why),
                    } }
                } }
            }
        }
    };
    render_page(&sheet.target, &entries, &sheet.similar, &top, &file)
}

/// Returns the file name of the HTML report for the assignment `target`.
pub fn page_of(target: &str) -> String {
    format!("{}.html", target.replace('/', "_"))
}

/// Renders the links to the HTML reports of all graded assignments, and to the CSV files.
fn render_links(scores: &Scores, current: &Sheet) -> Markup {
    html! {
        nav {
            @for sheet in &scores.targets {
                @if sheet.target == current.target { strong { (sheet.target) } }
                @else { a href=(href(&page_of(&sheet.target))) { (sheet.target) } }
            }
            @for file in tables::FILES { a href=(file) { (file) } }
        }
    }
}

/// Renders the gradebook as an HTML table, with links to each student's result for the assignment in `sheet`.
fn render_gradebook(scores: &Scores, sheet: &Sheet, cell: &dyn Fn(usize, usize) -> String) -> Markup {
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
                            tr {
                                th { (row.student.title()) " " span.faint { (row.student.id) } }
                                @for part in 0..row.values.len() { td.sum { (cell(n, part)) } }
                                td.sum { strong { (number(row.total())) } }
                                td { @if let Some(entry) = counted { (render_result_link(sheet, *entry)) } }
                                td.faint { (row.remarks.join("; ")) }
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

fn render_result_link(sheet: &Sheet, index: usize) -> Markup {
    let entry = &sheet.entries[index];
    html! {
        @if entry.grade().is_some() {
            a href=(href(&sheet.files[index])) { (entry.name) } " "
            a.faint href=(format!("#{}", row_id(&entry.name))) { "tests" }
        } @else { (entry.name) }
    }
}
