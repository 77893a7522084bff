//! The sections "Needs action" and "Waiting" of the class page.

use std::collections::BTreeSet;

use maud::{Html, html};

use super::links::{href, row_id, student_id};
use crate::class::actions::Action;
use crate::class::entry::Entry;
use crate::class::scores::{Scores, Sheet};
use crate::output::entries::render_codes;

/// Renders the entries of `sheet`, grouped by kind. It also mentions those of the `shown` submissions whose results are
/// not fit for a grade.
pub fn render(scores: &Scores, sheet: &Sheet, shown: &[Entry]) -> Html {
    let mut actions: Vec<&Action> = sheet.actions.iter().collect();
    actions.sort();
    let (actions, waiting): (Vec<_>, Vec<_>) = actions.into_iter().partition(|action| action.needs_action());
    let reports = shown.iter().filter_map(Entry::grade).map(|(_, report)| report);
    let caveats =
        BTreeSet::from_iter(reports.map(|report| report.caveat()).filter(|caveat| !caveat.is_empty()));
    let is_empty = actions.is_empty() && caveats.is_empty();
    html! {
        section.actions.without[!is_empty] {
            h2 { "Needs action" }
            @if is_empty { p.fine { "Nothing needs action." } }
            @for caveat in caveats { p { strong { (caveat) } } }
            @for group in actions.chunk_by(|one, other| one.problem == other.problem) {
                h3 { (group[0].problem.title()) " (" (group.len()) ")" }
                (render_group(group, scores, shown))
            }
        }
        @if !waiting.is_empty() { section.actions { h2 { "Waiting" } (render_group(&waiting, scores, shown)) } }
    }
}

/// Renders entries of one kind.
fn render_group(group: &[&Action], scores: &Scores, shown: &[Entry]) -> Html {
    let (page, section) = group[0].problem.rules();
    html! {
        dl { @for action in group {
            dt { (render_subject(action, scores, shown)) }
            dd { (action.what) (render_codes([*action])) " " a.faint href={ (href(&format!("{}/{page}", scores.book))) "#" (section) } { "rules" } }
        } }
        @if group.iter().filter(|action| action.code.is_some()).count() > 1 {
            p.faint { "To acknowledge all of these:" (render_codes(group.iter().copied())) }
        }
    }
}

/// Renders the name in an entry, with the student's id and a link to the student's or the submission's row.
fn render_subject(action: &Action, scores: &Scores, shown: &[Entry]) -> Html {
    let row = action.student.and_then(|n| Some((n, &scores.rows.get(n)?.student)));
    html! {
        @if let Some((n, student)) = row {
            a href=(format!("#{}", student_id(n))) { (action.who) }
            @if action.who != student.title() { " " (student.title()) }
            " " (student.shown_id())
        } @else if shown.iter().any(|entry| entry.name == action.who && entry.grade().is_some()) {
            a href=(format!("#{}", row_id(&action.who))) { (action.who) }
        } @else { (action.who) }
    }
}
