//! "Needs action" for all assignments, as the Markdown of the summary of the staff's job.

use maud::{Html, html};

use crate::class::actions::{Action, Problem};
use crate::class::scores::Scores;
use crate::text::plain;

/// The maximum number of entries for one assignment. GitHub shows no summary above 1 MiB.
const ENTRIES_MAX: usize = 100;

/// Renders the entries. Each list is one line of HTML, in which Markdown has no meaning. The links start in the job's
/// folder `class`.
pub fn render(scores: &Scores) -> String {
    let mut page = "## Needs action\n\n".to_owned();
    for sheet in &scores.targets {
        let mut actions = Vec::from_iter(&sheet.actions);
        actions.sort();
        let changes = Vec::from_iter(
            sheet.actions.iter().filter(|action| action.problem == Problem::Changed && action.code.is_some()),
        );
        let list = html! {
            ul {
                @for action in actions.iter().take(ENTRIES_MAX) {
                    @let (file, section) = action.problem.rules();
                    @let id = action.student.and_then(|n| scores.rows.get(n)).map(|row| row.student.shown_id());
                    li {
                        a href={ "../docs/src/" (file) "#" (section) } { (action.problem.title()) } ": "
                        strong { (plain(&action.who)) } " " (plain(id.unwrap_or_default())) ": " (plain(&action.what))
                        (render_codes([*action]))
                    }
                }
                @if actions.len() > ENTRIES_MAX { li { "The class page has " (actions.len() - ENTRIES_MAX) " more." } }
                @if changes.len() > 1 { li { "To acknowledge all changes:" (render_codes(changes)) } }
                @if !sheet.similar.is_empty() { li { "The class page lists possible copies." } }
                @else if actions.is_empty() { li { "Nothing needs action." } }
            }
        };
        page += &format!("### {}\n\n{}\n\n", sheet.target, list.into_string());
    }
    page
}

/// Renders the codes with which the instructor can acknowledge `actions` in one row.
pub(super) fn render_codes<'a>(actions: impl IntoIterator<Item = &'a Action>) -> Html {
    let codes = Vec::from_iter(actions.into_iter().filter_map(|action| action.code.as_deref()));
    html! { @if !codes.is_empty() { " " code { (codes.join(" ")) } } }
}
