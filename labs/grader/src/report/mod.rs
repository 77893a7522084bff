//! The class page: an HTML file for instructors that opens from disk, loads nothing and runs no scripts.
//!
//! | file | what it shows |
//! |---|---|
//! | `actions` | the problems that need action |
//! | [`heat`] | the outcome of each test for each submission |
//! | [`causes`] | the causes of failures, and how many submissions have each |
//! | [`similar`] | pairs of similar submissions |
//!
//! The template escapes all text, because results contain the output of student code.

pub(crate) mod actions;
pub mod causes;
pub(crate) mod entry;
pub mod heat;
pub mod similar;

use maud::{DOCTYPE, Markup, PreEscaped, html};

use crate::gradebook::{Standing, file_of};
pub use actions::{Action, Problem, actions_of};
use causes::Cause;
pub use entry::Entry;
use entry::{cause_id, row_id};
use similar::{Alike, Source};

const CSS: &str = include_str!("page.css");

/// The content security policy, with which the browser stops the page from loading resources or running
/// scripts.
pub(crate) const POLICY: &str =
    "default-src 'none'; style-src 'unsafe-inline'; base-uri 'none'; form-action 'none'";

/// Number of bars in the histogram of points.
const HISTOGRAM_BARS: u32 = 10;

/// Renders an HTML report on the graded submissions `entries`, without the gradebook table. `similar_pairs`
/// lists the pairs of similar submissions. The output is deterministic.
pub fn render(entries: &[Entry], similar_pairs: &[Alike]) -> String {
    let target = entries.iter().find_map(Entry::grade).map_or("results", |(grade, _)| &grade.target);
    render_page(target, entries, similar_pairs, &actions::actions(&actions_of(entries)), &file_of)
}

/// Renders the HTML report on the submissions of a class, with the markup `top` at its start. `file` returns
/// the path of a submission's result file.
pub(crate) fn render_page(
    target: &str,
    entries: &[Entry],
    similar_pairs: &[Alike],
    top: &Markup,
    file: &dyn Fn(&str) -> String,
) -> String {
    let causes = causes::causes(entries);
    let page = html! {
        (DOCTYPE)
        html lang="en" {
            head {
                meta charset="utf-8";
                meta name="viewport" content="width=device-width, initial-scale=1";
                meta http-equiv="Content-Security-Policy" content=(POLICY);
                title { (target) ": " (entries.len()) " submissions" }
                style { (PreEscaped(CSS)) }
            }
            body {
                header { h1 { (target) } }
                main {
                    (top)
                    section { h2 { "Submissions" } (render_overview(entries)) }
                    (heat::table(entries, &causes, file))
                    (render_failure_causes(&causes, entries.len()))
                    (render_similar_pairs(similar_pairs))
                }
            }
        }
    };
    page.into_string()
}

/// Renders the overview section of the instructor's HTML report on a class. It shows the number of
/// submissions with each outcome, and a histogram of their points.
fn render_overview(entries: &[Entry]) -> Markup {
    let mut shares: Vec<u32> = entries.iter().filter_map(Entry::percent).collect();
    shares.sort_unstable();
    let median = shares.get(shares.len() / 2).copied().unwrap_or(0);
    let count = |status: Standing| {
        entries.iter().filter_map(Entry::grade).filter(|(grade, _)| grade.status == status).count()
    };
    let tiles = [
        (entries.len(), "submissions", ""),
        (count(Standing::Full), "full points", "good"),
        (count(Standing::Partial), "points missing", "mild"),
        (count(Standing::Broken), "do not compile", "bad"),
        (count(Standing::Refused), "rejected", "bad"),
        (entries.len() - shares.len(), "not graded", "bad"),
    ];
    let bars: Vec<usize> = (0..=HISTOGRAM_BARS)
        .map(|n| shares.iter().filter(|share| **share * HISTOGRAM_BARS / 100 == n).count())
        .collect();
    let highest = bars.iter().max().copied().unwrap_or(0).max(1);
    html! {
        ul.tiles {
            @for (n, (count, what, style)) in tiles.iter().enumerate() {
                @if n < 2 || *count > 0 { li class=(style) { strong { (count) } " " (what) } }
            }
            li { strong { (median) " %" } " median score" }
        }
        figure.points {
            ol {
                @for (n, count) in bars.iter().enumerate() {
                    li style=(format!("--share: {}%", count * 100 / highest)) {
                        span.count { @if *count > 0 { (count) } }
                        span.bar {}
                        span.from { (n as u32 * 100 / HISTOGRAM_BARS) }
                    }
                }
            }
            figcaption { "The histogram shows how many submissions earned each percentage of the points. \
                 The last bar counts those with full points." }
        }
    }
}

/// Renders the report's section on the causes of test failures, most frequent first. `submission_count` is
/// the total number of submissions.
fn render_failure_causes(causes: &[Cause], submission_count: usize) -> Markup {
    html! {
        section {
            h2 { "What went wrong" }
            @if causes.is_empty() { p.fine { "Nothing went wrong: every submission has full points." } }
            @for (n, cause) in causes.iter().enumerate() {
                details.cause id=(cause_id(n)) {
                    summary {
                        span.share style=(format!("--share: {}%", cause.by.len() * 100 / submission_count.max(1))) { (cause.by.len()) }
                        span.title { (cause.title) }
                        @if !cause.section.is_empty() { span.faint { (cause.section) } }
                    }
                    dl {
                        @if !cause.promised.is_empty() { dt { "promised" } dd { (cause.promised) } }
                        @for (seen, count) in cause.most_seen() { dt { "seen " (count) "×" } dd { (seen) } }
                        @if !cause.tests.is_empty() {
                            dt { "tests" }
                            dd { @for test in &cause.tests { code { (test) } " " } }
                        }
                        dt { "who" }
                        dd { @for name in &cause.by { a href=(format!("#{}", row_id(name))) { (name) } " " } }
                    }
                }
            }
        }
    }
}

/// Renders the pairs of similar submissions.
fn render_similar_pairs(similar_pairs: &[Alike]) -> Markup {
    let solved_trees = similar::matched_with(similar_pairs, Source::SolvedTree);
    let similar_pairs =
        Vec::from_iter(similar_pairs.iter().filter(|pair| pair.source() != Source::SolvedTree));
    html! {
        section {
            h2 { "Similar submissions" }
            p.faint {
                "Each submission is compared with the reference solution and with the others, without its \
                 names, numbers and comments. Between submissions, the course's code and code that many \
                 students share are ignored. "
                "Independent solutions can look alike: use this list to decide what to review, not as proof \
                 of plagiarism."
            }
            @if !solved_trees.is_empty() {
                p {
                    strong { "Handed out solved. " }
                    "These trees were generated with the reference solution of a graded part, as by "
                    code { "make lab" } ". Check that they came from you: "
                    (Vec::from_iter(solved_trees).join(", "))
                }
            }
            @if similar_pairs.is_empty() { p.fine { "No submissions are similar." } }
            @else {
                table.alike {
                    thead { tr { th { "share" } th { "who" } th { "longest match" } } }
                    tbody {
                        @for Alike { names: [one, other], percent, places: [here, there] } in similar_pairs {
                            tr {
                                td { span.share style=(format!("--share: {percent}%")) { (percent) " %" } }
                                td { (one) br; (other) }
                                td { code { (here) } br; code { (there) } }
                            }
                        }
                    }
                }
            }
        }
    }
}
