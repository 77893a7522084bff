//! Generates the table of the functions that students write in a course part, for the section *What you
//! write* of that part's chapter.
//!
//! The chapter's source contains only a placeholder, so the table cannot get out of sync with the list of
//! functions in `labs/parts`. The placeholder is replaced when a student tree is generated, and when the book
//! is built.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::manifest::{Hole, Part};
use crate::syntax::Crates;
use crate::tasks::{self, Tasks};

/// Returns the HTML comment that serves as a placeholder in a book chapter. It is later replaced with a table
/// of the functions that students must write in `part`.
pub fn mark(part: &str) -> String {
    format!("<!-- generated: holes {part} -->")
}

/// Returns a Markdown table of the functions that students write in `part` (its holes). Each row links to the
/// function and to the section that explains it, and quotes the first sentence of its doc comment. A
/// part with [tasks](Tasks) gets a heading, a table and a test command for each task.
///
/// # Errors
/// A hole is missing from the sources below `root`, or has no doc comment. Students need that comment,
/// because it specifies the function.
pub fn table(root: &Path, crates: &Crates, part: &Part) -> Result<String> {
    let mut text = String::new();
    for (number, task) in Tasks::of(part)?.numbered() {
        let find = |name: &String| part.holes.iter().find(|hole| hole.name() == name);
        let table = table_of(root, crates, part, task.functions.iter().filter_map(find))?;
        let (title, target, filter) = (&task.title, part.target(), tasks::filter(number));
        let command = format!("make {target} TEST={filter}");
        let _ = write!(text, "### Task {number}: {title}\n\n{table}\nTest it with `{command}`.\n\n");
    }
    if text.is_empty() { table_of(root, crates, part, part.holes.iter()) } else { Ok(text) }
}

fn table_of<'a>(
    root: &Path,
    crates: &Crates,
    part: &Part,
    holes: impl Iterator<Item = &'a Hole>,
) -> Result<String> {
    let mut table = String::from("| function | section | what it is for |\n|---|---|---|\n");
    for hole in holes {
        let place = crates.locate(&hole.path)?;
        let source = crate::files::read_text(root.join(&place.file))?;
        let mut summary = first_doc_sentence(source.get(place.item).context(
            "cannot list the functions that students write: one was located past the end of its file",
        )?);
        if let Some(of) = place.of_trait.filter(|_| summary.is_empty()) {
            summary = format!("See the documentation of `{of}`.");
        }
        ensure!(
            !summary.is_empty(),
            "the function `{}`, which students write, has no doc comment: add one, because it is the \
             students' specification",
            hole.path
        );
        let name = hole.name();
        let section = if hole.handout.is_empty() { &part.handout } else { &hole.handout };
        let topic = section.rsplit('#').next().unwrap_or_default().replace('-', " ");
        let inert = if hole.stub.is_some() {
            " *(Starts as a stub that does nothing, instead of a `todo!()`.)*"
        } else {
            ""
        };
        let file = place.file.display();
        let _ =
            writeln!(table, "| [`{name}`](../../{file}#{name}) | [{topic}]({section}) | {summary}{inert} |");
    }
    Ok(table)
}

/// Returns the first sentence of the doc comment at the start of the source text `item`.
fn first_doc_sentence(item: &str) -> String {
    let doc = item.lines().map_while(|line| line.trim().strip_prefix("///")).map(str::trim);
    let first: Vec<&str> = doc.take_while(|line| !line.is_empty()).collect();
    let text = first.join(" ").replace("[`", "`").replace("`]", "`").replace('|', "\\|");
    match text.split_once(". ") {
        Some((sentence, _)) => format!("{sentence}."),
        None => text,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_contract_begins_with_its_first_sentence() {
        let item =
            "/// Adds [`Book`]s, if there is\n    /// room. Or not.\n    ///\n    /// More.\n    fn add() {}";
        assert_eq!(first_doc_sentence(item), "Adds `Book`s, if there is room.");
        assert_eq!(first_doc_sentence("fn add() {}"), "");
    }

    #[test]
    fn a_hole_is_named_with_its_type() {
        let hole = |path: &str| Hole { path: path.into(), handout: String::new(), stub: None };
        assert_eq!(hole("raft::election::Raft::campaign").name(), "Raft::campaign");
        assert_eq!(hole("raft::quorum::vote_result").name(), "vote_result");
    }
}
