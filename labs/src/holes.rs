//! Generates the tables of the functions that students write in a course part, and the headings and commands
//! of its [tasks](Tasks).
//!
//! The chapter's source contains only a placeholder, so it cannot get out of sync with `labs/parts` and
//! `labs/tasks.toml`. The chapter is completed when a student tree is generated, and when the book is built.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context, Result, ensure};

use crate::manifest::{Hole, Part};
use crate::syntax::Crates;
use crate::tasks::{self, Task, Tasks};

/// Returns the HTML comment that serves as a placeholder in a book chapter. It is later replaced with a table
/// of the functions that students must write in `part`.
pub fn mark(part: &str) -> String {
    format!("<!-- generated: holes {part} -->")
}

/// Completes `page` if it has the [`mark`] of `part`. Each task becomes one section that ends with its
/// command, and each of its subsections lists its functions before its questions. If the part has no tasks,
/// or the page does not have their sections in order, the mark becomes a [`table`].
///
/// # Errors
/// Those of [`table`].
pub fn expand(root: &Path, crates: &Crates, part: &Part, page: &str) -> Result<String> {
    let Some((before, after)) = page.split_once(&mark(&part.id)) else { return Ok(page.to_owned()) };
    let tasks = Tasks::of(part)?;
    let mut sections = after.split("\n## ");
    let rest = sections.next().unwrap_or_default();
    let anchors = Vec::from_iter(tasks.numbered().flat_map(|(_, task)| task.sections.clone()));
    if anchors.is_empty() || !sections.clone().take(anchors.len()).map(anchor).eq(anchors) {
        return Ok(format!("{before}{}{after}", table(root, crates, part)?.trim_end()));
    }
    let mut text = format!("{before}Work in order.{rest}");
    for (number, task) in tasks.numbered() {
        let _ = write!(text, "\n## Task {number}: {}\n", task.title);
        for section in sections.by_ref().take(task.sections.len()) {
            let handout = format!("{}#{}", part.handout, anchor(section));
            let mut functions = String::new();
            for hole in holes_of(part, task).filter(|hole| hole.handout == handout) {
                let (link, summary) = describe(root, crates, hole)?;
                let _ = writeln!(functions, "| {link} | {summary} |");
            }
            if !functions.is_empty() {
                functions.insert_str(0, "\n| you write | purpose |\n|---|---|\n");
            }
            if let Some(names) = task.candidates.get(&anchor(section)) {
                let _ = write!(functions, "\nAlso involved: `{}`.\n", names.join("`, `"));
            }
            text += &subsection(section, &functions);
        }
        let is_elsewhere =
            |hole: &&Hole| !task.sections.iter().any(|own| hole.handout.ends_with(&format!("#{own}")));
        let mut others = holes_of(part, task).filter(is_elsewhere).peekable();
        if others.peek().is_some() {
            let _ =
                write!(text, "\nFrom other sections, write:\n\n{}", table_of(root, crates, part, others)?);
        }
        let _ = write!(text, "\n**Run** `{}`.\n", tasks::command(part, number));
    }
    Ok(sections.fold(text, |text, section| text + "\n## " + section))
}

/// Returns the anchor of `section`, whose first line is its title.
fn anchor(section: &str) -> String {
    section.lines().next().unwrap_or_default().to_lowercase().replace(' ', "-")
}

/// Returns `section` one level deeper, with the text `functions` before the questions and hints at its end.
fn subsection(section: &str, functions: &str) -> String {
    let mut text = format!("\n### {}", section.replace("\n###", "\n####"));
    let last = text.rfind("\n###").unwrap_or_default();
    let at = text[last..].find("\n\n<details>").map_or(text.len(), |at| last + at + 1);
    text.insert_str(at, functions);
    text
}

fn holes_of<'a>(part: &'a Part, task: &'a Task) -> impl Iterator<Item = &'a Hole> {
    task.functions.iter().filter_map(|name| part.holes.iter().find(|hole| hole.name() == name))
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
        let table = table_of(root, crates, part, holes_of(part, task))?;
        let (title, command) = (&task.title, tasks::command(part, number));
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
        let (link, summary) = describe(root, crates, hole)?;
        let section = if hole.handout.is_empty() { &part.handout } else { &hole.handout };
        let topic = section.rsplit('#').next().unwrap_or_default().replace('-', " ");
        let _ = writeln!(table, "| {link} | [{topic}]({section}) | {summary} |");
    }
    Ok(table)
}

/// Returns a Markdown link to the function `hole`, and a summary of it.
fn describe(root: &Path, crates: &Crates, hole: &Hole) -> Result<(String, String)> {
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
    if hole.stub.is_some() {
        summary += " *(Starts as a stub that does nothing, instead of a `todo!()`.)*";
    }
    let (name, file) = (hole.name(), place.file.display());
    Ok((format!("[`{name}`](../../{file}#{name})"), summary))
}

/// Returns the first sentence of the doc comment at the start of the source text `item`.
fn first_doc_sentence(item: &str) -> String {
    let doc = item.lines().map_while(|line| line.trim().strip_prefix("///")).map(str::trim);
    let first: Vec<&str> = doc.take_while(|line| !line.is_empty()).collect();
    let text = first.join(" ").replace("[`", "`").replace("`]", "`").replace('|', "\\|");
    match text.split_once(". ") {
        Some((sentence, _)) => format!("{sentence}."),
        // A colon introduces a list, which the table leaves out.
        None => text.strip_suffix(':').map_or(text.clone(), |sentence| format!("{sentence}.")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::manifest::Course;

    #[test]
    fn each_task_is_one_section_with_its_functions_and_its_command() {
        let root = &Path::new(env!("CARGO_MANIFEST_DIR")).join("..");
        let crates = Crates::find(root).unwrap();
        for part in &Course::load(root).unwrap().parts {
            let page = crate::read_text(root.join("docs/src").join(&part.handout)).unwrap();
            let page = expand(root, &crates, part, &page).unwrap();
            let mut sections = page.split("\n## ").filter(|section| section.starts_with("Task "));
            for (number, task) in Tasks::of(part).unwrap().numbered() {
                let command = tasks::command(part, number);
                let section = sections.next().unwrap_or_default();
                assert!(
                    section.ends_with(&format!("`{command}`.\n")),
                    "{command}: sections are out of order"
                );
                for name in &task.functions {
                    assert!(section.contains(&format!("| [`{name}`]")), "{command}: no section has {name}");
                }
            }
        }
    }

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
