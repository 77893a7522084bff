//! The section "Needs action" of the class page.

use maud::{Markup, html};

use crate::class::actions::Action;

/// Renders the report's "Needs action" section as HTML. It lists `actions`, the issues that the instructor
/// must handle, grouped by kind.
pub fn render(actions: &[Action]) -> Markup {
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
