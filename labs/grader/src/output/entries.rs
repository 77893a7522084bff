//! The entries of all assignments, as the Markdown of the summary of the staff's job.

use maud::{Html, html};

use crate::class::actions::{Action, Problem};
use crate::class::scores::{Row, Sheet};
use crate::text::plain;

/// The maximum number of entries for one assignment. GitHub shows no summary above 1 MiB.
const ENTRIES_MAX: usize = 100;

/// The start of the text that [`render`] returns.
pub const HEADING: &str = "## Needs action\n\n";

/// Renders the entries of `sheets`, which have the gradebook's `rows`.
pub fn render(sheets: &[&Sheet], rows: &[Row]) -> String {
    let (mut open, mut waiting) = (HEADING.to_owned(), String::new());
    for sheet in sheets {
        let (actions, later): (Vec<_>, Vec<_>) =
            sheet.actions.iter().partition(|action| action.needs_action());
        open += &render_list(&sheet.target, actions, rows);
        if !later.is_empty() {
            waiting += &render_list(&sheet.target, later, rows);
        }
    }
    if waiting.is_empty() { open } else { format!("{open}## Waiting\n\n{waiting}") }
}

/// Renders `actions` under `title` as one line of HTML, in which Markdown has no meaning. The links start in the job's
/// folder `class`.
pub fn render_list(title: &str, mut actions: Vec<&Action>, rows: &[Row]) -> String {
    actions.sort();
    let is_change = |action: &&Action| action.problem == Problem::Changed && action.code.is_some();
    let changes = Vec::from_iter(actions.iter().copied().filter(is_change));
    let list = html! {
        ul {
            @for action in actions.iter().take(ENTRIES_MAX) {
                @let (file, section) = action.problem.rules();
                @let id = action.student.and_then(|n| rows.get(n)).map(|row| row.student.shown_id());
                li {
                    a href={ "../docs/src/" (file) "#" (section) } { (action.problem.title()) } ": "
                    strong { (plain(&action.who)) } " " (plain(id.unwrap_or_default())) ": " (plain(&action.what))
                    (render_codes([*action]))
                }
            }
            @if actions.len() > ENTRIES_MAX { li { "There are " (actions.len() - ENTRIES_MAX) " more: see the class page." } }
            @if changes.len() > 1 { li { "To acknowledge all changes:" (render_codes(changes)) } }
            @if actions.is_empty() { li { "Nothing needs action." } }
        }
    };
    format!("### {title}\n\n{}\n\n", list.into_string())
}

/// Renders the codes with which the instructor can acknowledge `actions` in one row.
pub(super) fn render_codes<'a>(actions: impl IntoIterator<Item = &'a Action>) -> Html {
    let codes = Vec::from_iter(actions.into_iter().filter_map(|action| action.code.as_deref()));
    html! { @if !codes.is_empty() { " " code { (codes.join(" ")) } } }
}
