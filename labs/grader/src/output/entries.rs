//! "Needs action" for all assignments, as the Markdown of the summary of the staff's job.

use std::path::Path;

use anyhow::Result;
use maud::html;

use crate::class::scores::Scores;
use crate::files::put;
use crate::text::plain;

/// The maximum number of entries for one assignment. GitHub shows no summary above 1 MiB.
const ENTRIES_MAX: usize = 100;

/// Writes the entries to `file`. Each list is one line of HTML, in which Markdown has no meaning. The links start in the
/// job's folder `class`.
///
/// # Errors
/// The file cannot be written.
pub fn write(file: &Path, scores: &Scores) -> Result<()> {
    let mut page = "## Needs action\n\n".to_owned();
    for sheet in &scores.targets {
        let mut actions = Vec::from_iter(&sheet.actions);
        actions.sort();
        let list = html! {
            ul {
                @for action in actions.iter().take(ENTRIES_MAX) {
                    @let (file, section) = action.problem.rules();
                    @let id = action.student.and_then(|n| scores.rows.get(n)).map(|row| row.student.shown_id());
                    li {
                        a href={ "../docs/src/" (file) "#" (section) } { (action.problem.title()) } ": "
                        strong { (plain(&action.who)) } " " (plain(id.unwrap_or_default())) ": " (plain(&action.what))
                    }
                }
                @if actions.len() > ENTRIES_MAX { li { "The class page has " (actions.len() - ENTRIES_MAX) " more." } }
                @if !sheet.similar.is_empty() { li { "The class page lists possible copies." } }
                @else if actions.is_empty() { li { "Nothing needs action." } }
            }
        };
        page += &format!("### {}\n\n{}\n\n", sheet.target, list.into_string());
    }
    put(file, &page)
}
