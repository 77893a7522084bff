//! The notes beside a grade: advice on conventions, and what the grader rejects, replaces or ignores in a
//! submission.

use std::path::Path;

use course::manifest::{ALLOW_UNUSED, Hole, Part};
use course::syntax::Crates;

use super::text::{BAD, FAINT, Page, paint, say, width, wrap};
use crate::grade::Graded;
use crate::grade::untouched::is_untouched;
use crate::submission::Note;

/// Names the written functions of `parts` in the tree at `root` that still have [`ALLOW_UNUSED`].
pub fn print_hidden_warnings(root: &Path, parts: &[&Part]) {
    let Ok(crates) = Crates::find(root) else { return };
    let place = |part: &Part, hole: &Hole| {
        let place = crates.locate(&hole.path).ok().filter(|_| !is_untouched(&crates, part, hole))?;
        let text = course::read_text(root.join(&place.file)).ok()?;
        let at = place.item.start + text.get(place.item)?.find(ALLOW_UNUSED)?;
        Some(format!("{}:{}", place.file.display(), text[..at].matches('\n').count() + 1))
    };
    let places =
        Vec::from_iter(parts.iter().flat_map(|part| part.holes.iter().filter_map(|hole| place(part, hole))));
    if !places.is_empty() {
        let advice = "`#[allow(unused)]` hides the compiler's warnings about functions that you have written. Delete it at";
        wrap(&format!("{advice} {}.", places.join(", ")), width()).iter().for_each(say);
    }
}

/// Returns the advice of the passed tests, wrapped to `width` columns, or an empty string if there is none.
pub fn advice(graded: &Graded, width: usize) -> String {
    let mut page = Page::new(width);
    let mut shown = Vec::new();
    for finding in graded.tests.iter().flat_map(|test| &test.advice) {
        if shown.contains(&&finding.promised) {
            continue;
        }
        if shown.is_empty() {
            page.line("\nAdvice, which costs no points:");
        }
        shown.push(&finding.promised);
        let section = finding.section.split(", ").find(|place| place.contains(".md"));
        let section = section.unwrap_or(&finding.section);
        page.hanging(2, 2, &format!("- By convention, {} ({section}).", finding.promised));
        page.hanging(4, 0, &format!("{} saw: {}", finding.rule, finding.seen));
    }
    page.text
}

/// Prints each note about a submission with its kind, such as rejected or ignored, and its source location.
/// Prints nothing if there are no notes.
pub fn print(notes: &[Note]) {
    if notes.is_empty() {
        return;
    }
    let mut page = Page::new(width());
    page.line("\nSubmission rules (docs/src/submitting.md):");
    for note in notes {
        let style = if note.is_rejection() { BAD } else { FAINT };
        page.line(format!("  {}  {}", paint(style, note.effect), note.at).trim_end());
        page.hanging(4, 0, &note.message);
    }
    say(page.text);
}

/// Prints the notes after a student's own test run, followed by a warning if the grader would reject the
/// tree.
pub fn print_at_home(notes: &[Note]) {
    print(notes);
    if notes.iter().any(Note::is_rejection) {
        say(paint(BAD, "The grader would reject this tree and give it 0 points."));
    }
}
