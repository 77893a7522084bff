//! The sections of the class page that concern students: the problems that need action, and the gradebook.

use maud::{Markup, html};

use super::heat::href;
use super::{page_of, row_id};
use crate::class::scores::{Scores, Sheet, number};

/// A kind of problem. The page lists them in this order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Problem {
    /// The grader produced no result.
    NotGraded,
    /// The grader rejected the submission.
    Rejected,
    /// The submission does not compile.
    DoesNotCompile,
    /// A student submitted no code.
    Missing,
    /// A submitter matches no student in the roster, or several.
    Unmatched,
    /// Several submissions of a student or team differ, and their order is unknown.
    Conflict,
    /// The grader found something that the instructor should look at.
    Review,
}

impl Problem {
    /// Returns the heading for this kind.
    pub fn title(self) -> &'static str {
        match self {
            Problem::NotGraded => "Not graded",
            Problem::Rejected => "Rejected",
            Problem::DoesNotCompile => "Does not compile",
            Problem::Missing => "Missing",
            Problem::Unmatched => "Unmatched",
            Problem::Conflict => "Conflicting submissions",
            Problem::Review => "To review",
        }
    }
}

/// A problem that the instructor should look at.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Action {
    /// The kind of problem.
    pub problem: Problem,
    /// The name of the submission or the student.
    pub who: String,
    /// The details.
    pub what: String,
}

/// Renders the problems, grouped by kind.
pub fn actions(actions: &[Action]) -> Markup {
    let mut actions: Vec<&Action> = actions.iter().collect();
    actions.sort();
    html! {
        section.actions.without[!actions.is_empty()] {
            h2 { "Needs action" }
            @if actions.is_empty() { p.fine { "Nothing needs action." } }
            @for group in actions.chunk_by(|one, other| one.problem == other.problem) {
                h3 { (group[0].problem.title()) " (" (group.len()) ")" }
                dl { @for action in group { dt { (action.who) } dd { (action.what) } } }
            }
        }
    }
}

/// Renders the links to the pages of all targets and to the CSV files.
pub fn links(scores: &Scores, current: &Sheet) -> Markup {
    html! {
        nav {
            @for sheet in &scores.targets {
                @if sheet.target == current.target { strong { (sheet.target) } }
                @else { a href=(href(&page_of(&sheet.target))) { (sheet.target) } }
            }
            @for file in ["gradebook.csv", "canvas.csv", "moodle.csv"] { a href=(file) { (file) } }
        }
    }
}

/// Renders the gradebook, with links to the results for the target of `sheet`.
pub fn students(scores: &Scores, sheet: &Sheet) -> Markup {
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
                        @for (row, counted) in scores.rows.iter().zip(&sheet.counted) {
                            tr {
                                th { (row.student.title()) " " span.faint { (row.student.id) } }
                                @for value in &row.values { td.sum { (number(*value)) } }
                                td.sum { strong { (number(row.total())) } }
                                td { @if let Some(entry) = counted { (result(sheet, *entry)) } }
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

fn result(sheet: &Sheet, at: usize) -> Markup {
    let entry = &sheet.entries[at];
    html! {
        @if entry.grade().is_some() {
            a href=(href(&sheet.files[at])) { (entry.name) } " "
            a.faint href=(format!("#{}", row_id(&entry.name))) { "tests" }
        } @else { (entry.name) }
    }
}
