//! The class page: an HTML report on one assignment for the instructor. It opens from disk, loads nothing and runs no
//! scripts.
//!
//! | file | section of the page |
//! |---|---|
//! | `needs_action` | the problems that need action |
//! | `students` | each student's cells and remarks |
//! | `overview` | the outcomes of all submissions, the median and a histogram |
//! | `heat` | the outcome of each test for each submission |
//! | [`causes`] | the causes of failures, and how many submissions have each |
//! | `similar_pairs` | pairs of similar submissions |
//!
//! `page.css` has the styles. The template escapes all text, because results contain the output of student code.

pub mod causes;
mod heat;
mod links;
mod needs_action;
mod overview;
mod similar_pairs;
mod students;

use std::collections::HashMap;

use maud::{DOCTYPE, Html, html};

use crate::class::entry::{Entry, OUTDATED};
use crate::class::scores::{Scores, Sheet};
use crate::results::store::TABLES;
use links::href;

const CSS: &str = include_str!("page.css");

/// The content security policy, with which the browser stops the page from loading resources or running
/// scripts.
pub(crate) const POLICY: &str =
    "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'";

/// Renders the page of the assignment in `sheet`. The statistics leave out the superseded submissions, which are only
/// listed. `feedback` has the path of each student's page, and `cell` returns the text for the index of a row and that of
/// a part.
pub fn render(
    scores: &Scores,
    sheet: &Sheet,
    feedback: &[Option<String>],
    cell: &dyn Fn(usize, usize) -> String,
) -> String {
    // A submission links to the feedback of its only student, or else to its result file.
    let mut files: HashMap<&str, &String> =
        sheet.entries.iter().map(|entry| &*entry.name).zip(&sheet.files).collect();
    let pages = sheet.counted.iter().zip(feedback).filter_map(|(counted, page)| counted.zip(page.as_ref()));
    let has_one_student =
        |entry: usize| sheet.counted.iter().filter(|other| **other == Some(entry)).count() == 1;
    let pages = pages.filter(|(entry, _)| has_one_student(*entry));
    files.extend(pages.map(|(entry, page)| (&*sheet.entries[entry].name, page)));
    let file = |name: &str| files.get(name).map_or(String::new(), |file| (*file).clone());
    let copies =
        sheet.entries.iter().map(|entry| Entry { name: entry.name.clone(), graded: entry.graded.clone() });
    let (unused, entries): (Vec<_>, Vec<_>) =
        copies.partition(|entry| sheet.superseded.contains(&entry.name));
    let causes = causes::causes(&entries);
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta http-equiv="Content-Security-Policy" content=(POLICY);
                title { (sheet.target) ": " (entries.len()) " submissions" }
                style { (Html::from_already_escaped_const(CSS)) }
            }
            body {
                header { h1 { (sheet.target) } }
                main {
                    (render_links(scores, sheet))
                    (needs_action::render(scores, sheet, &entries))
                    (students::render(scores, sheet, feedback, cell))
                    (render_superseded(&unused, &file))
                    section { h2 { "Submissions" } (overview::render(&entries, &sheet.percents)) }
                    (heat::table(&entries, &causes, &file))
                    (causes::render(&causes, entries.len()))
                    (similar_pairs::render(sheet))
                }
            }
        }
    };
    page.into_string()
}

/// Returns the file name of the HTML report for the assignment `target`.
pub(super) fn page_of(target: &str) -> String {
    format!("{}.html", target.replace('/', "_"))
}

/// Renders the links to the HTML reports of all graded assignments, and to the CSV files.
fn render_links(scores: &Scores, current: &Sheet) -> Html {
    html! {
        nav {
            @for sheet in &scores.targets {
                @if sheet.target == current.target { strong { (sheet.target) } }
                @else { a href=(href(&page_of(&sheet.target))) { (sheet.target) } }
            }
            @for file in TABLES { a href=(file) { (file) } }
        }
    }
}

/// Lists the graded submissions and commits that count for no student. `file` returns the path of a result file.
fn render_superseded(unused: &[Entry], file: &dyn Fn(&str) -> String) -> Html {
    html! {
        @if !unused.is_empty() {
            details.skipped {
                summary { "Graded submissions that do not count (" (unused.len()) ")" }
                dl { @for Entry { name, graded } in unused {
                    dt { (name) }
                    dd { @match graded {
                        Ok((grade, _)) => a href=(href(&file(name))) { (grade.points) "/" (grade.max) },
                        // `grade-all` does not repeat a commit that no longer counts, so the advice is left out.
                        Err(why) if why.starts_with(OUTDATED) => (OUTDATED),
                        Err(why) => (why),
                    } }
                } }
            }
        }
    }
}
