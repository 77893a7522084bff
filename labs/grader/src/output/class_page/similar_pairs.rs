//! The section "Similar submissions" of the class page.

use maud::{Html, html};

use crate::class::copies::is_reviewed;
use crate::class::scores::Sheet;
use crate::similarity::winnowing::{self, SimilarPair, Source};

/// Renders the pairs of similar submissions.
pub fn render(Sheet { similar, actions, .. }: &Sheet) -> Html {
    let solved_trees = winnowing::matched_with(similar, Source::SolvedTree);
    let similar_pairs = Vec::from_iter(similar.iter().filter(|pair| pair.source() != Source::SolvedTree));
    html! {
        section #similar {
            h2 { "Similar submissions" }
            p.faint {
                "Each submission is compared with all solutions of the course and with the others, without its \
                 names, numbers and comments. Between submissions, the course's code and short passages that \
                 many students share are ignored. "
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
                        @for pair @ SimilarPair { names: [one, other], percent, places: [here, there] } in similar_pairs {
                            tr {
                                td { span.share style=(format!("--share: {percent}%")) { (percent) " %" } }
                                td { (one) br; (other) @if is_reviewed(pair, actions) { br; span.faint { "reviewed" } } }
                                td { code { (here) } br; code { (there) } }
                            }
                        }
                    }
                }
            }
        }
    }
}
