//! Generates the tables of the functions that students write in a course part, and the headings and commands
//! of its [tasks](Tasks).

use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use course::manifest::{Course, Hole, Part};
use course::syntax::Crates;
use course::tasks::{self, Task, Tasks};

use crate::generated;

/// The start of the comments that request the generated text of a task.
const TASK_REQUEST: &str = "<!-- generated: task ";

/// The tree whose chapters are generated.
pub(crate) struct Tree<'a> {
    /// The top folder of the reference tree, which has the doc comments.
    pub root: &'a Path,
    pub crates: &'a Crates,
    /// The parts, with the functions that they have in this tree.
    pub parts: &'a [&'a Part],
    pub is_open_level: bool,
}

/// Returns the HTML comment that serves as a placeholder in a book chapter. It is later replaced with a table
/// of the functions that students must write in `part`.
pub fn mark(part: &str) -> String {
    format!("<!-- generated: holes {part} -->")
}

/// Completes `page` if it has the [`mark`] of `part`, which becomes a list of the tasks. Each task becomes one
/// section that starts with its functions and ends with its command. If the part has no tasks, or the page
/// does not have their sections in order, the mark becomes a table of its functions.
///
/// # Errors
/// A hole is missing from the sources below `root`, or has no doc comment.
pub fn expand(root: &Path, crates: &Crates, part: &Part, page: &str) -> Result<String> {
    if !page.contains(&mark(&part.id)) {
        return Ok(page.to_owned());
    }
    let course = Course::load(root)?;
    let tree = Tree { root, crates, parts: &Vec::from_iter(&course.parts), is_open_level: false };
    Ok(generated::without_markers(&insert_tasks(&tree, part, &generated::without_blocks(page)?)?))
}

/// Does the work of [`expand`] for a page without generated blocks, and marks the text that it adds.
pub(crate) fn insert_tasks(tree: &Tree<'_>, part: &Part, page: &str) -> Result<String> {
    let (tasks, mark) = (Tasks::of(part)?, mark(&part.id));
    let divided = match tasks.numbered().next() {
        None => None,
        Some(_) if page.contains(TASK_REQUEST) => Some(page.to_owned()),
        Some(_) => divide_into_tasks(page, &mark, &tasks),
    };
    let Some(page) = divided else {
        let generate = |line: &str| (line.trim() == mark).then(|| table(tree, part)).transpose();
        return generated::insert_blocks(&without_tasks(page), generate);
    };
    generated::insert_blocks(&page, |line| {
        for (number, task) in tasks.numbered() {
            if line.trim() == task_request(number, "functions") {
                return table_of_task(tree, part, task);
            }
            if line.trim() == task_request(number, "command") {
                let later = task.later.as_ref().map_or(String::new(), |later| format!(" {later}"));
                return Ok(Some(format!("**Run** `{}`.{later}", tasks::command(part, number))));
            }
        }
        (line.trim() == mark).then(|| overview(tree, part, &tasks, &page)).transpose()
    })
}

fn task_request(number: usize, kind: &str) -> String {
    format!("{TASK_REQUEST}{number} {kind} -->")
}

/// Adds the headings and requests of `tasks` to a `page` that has none yet. Returns `None` unless their sections
/// follow the `mark` in order.
fn divide_into_tasks(page: &str, mark: &str, tasks: &Tasks) -> Option<String> {
    let (before, after) = page.split_once(mark)?;
    let mut sections = after.split("\n## ");
    let mut text = format!("{before}{mark}{}", sections.next()?);
    for (number, task) in tasks.numbered() {
        let _ = write!(text, "\n## Task {number}: {}\n\n{}\n", task.title, task_request(number, "functions"));
        for listed in &task.sections {
            let section = sections.next().filter(|section| anchor(section) == *listed)?;
            let _ = write!(text, "\n### {}", section.replace("\n###", "\n####"));
        }
        let _ = write!(text, "\n{}\n", task_request(number, "command"));
    }
    Some(sections.fold(text, |text, section| text + "\n## " + section))
}

/// Removes the headings of the tasks, for a part that has none. Their sections move one level up.
fn without_tasks(page: &str) -> String {
    let mut sections = page.split("\n## ");
    let first = sections.next().unwrap_or_default().to_owned();
    sections.fold(first, |text, section| match section.split_once('\n') {
        Some((_, body)) if body.contains(TASK_REQUEST) => text + &body.replace("\n###", "\n##"),
        _ => text + "\n## " + section,
    })
}

/// Returns a list of the `tasks`, which links to their headings on the `page`. An instructor may have edited those.
/// At the guided level, it also has their files and the size of the reference solution.
fn overview(tree: &Tree<'_>, part: &Part, tasks: &Tasks, page: &str) -> Result<String> {
    let (crates, helpers) = (tree.crates, &part.drops);
    let mut text = String::from(if tree.is_open_level {
        "For each task, read its sections, write what it lists, and run its tests.\n"
    } else {
        "For each task, read its sections, write its functions in the order of its table, and run its tests.\n\n\
         | task | files | lines in our solution |\n|---|---|--:|"
    });
    for (number, task) in tasks.numbered() {
        let section =
            page.split("\n## ").find(|section| section.contains(&task_request(number, "functions")));
        let (title, target) = (&task.title, section.map(anchor).unwrap_or_default());
        if tree.is_open_level {
            let _ = write!(text, "\n- [Task {number}: {title}](#{target})");
            continue;
        }
        let (mut files, mut code) = (Vec::new(), String::new());
        for hole in holes_of(part, task) {
            let file = crates.locate(&hole.path)?.file;
            // Several folders have a file of the same name.
            let name = file.strip_prefix(file.ancestors().nth(2).unwrap_or(Path::new("")))?;
            let link = format!(
                "[`{}`](../../{})",
                name.strip_prefix("src").unwrap_or(name).display(),
                file.display()
            );
            if !files.contains(&link) {
                files.push(link);
            }
            code += crates.body(&hole.path)?.trim_matches(['{', '}']);
        }
        // Students also write the equivalent of the helpers that their tree lacks.
        for helper in helpers {
            if code.contains(&format!("{}(", helper.path.rsplit("::").next().unwrap_or_default())) {
                code += &crates.body(&helper.path)?;
            }
        }
        let lines = code.lines().map(str::trim).filter(|line| !line.is_empty() && !line.starts_with("//"));
        let (files, lines) = (files.join(", "), lines.count().next_multiple_of(5));
        let _ = write!(text, "\n| [{number}: {title}](#{target}) | {files} | about {lines} |");
    }
    Ok(text)
}

/// Returns the anchor of `section`, whose first line is its title.
fn anchor(section: &str) -> String {
    let title = section.lines().next().unwrap_or_default().trim().to_lowercase().replace(' ', "-");
    title.replace(|c: char| !c.is_alphanumeric() && !"-_".contains(c), "")
}

fn holes_of<'a>(part: &'a Part, task: &'a Task) -> impl Iterator<Item = &'a Hole> {
    task.functions.iter().filter_map(|name| part.holes.iter().find(|hole| hole.name() == name))
}

/// Returns a Markdown table of the functions that students write in `part` (its holes). Each row links to the
/// function and to the section that explains it, and quotes the first sentence of its doc comment. A
/// part with [tasks](Tasks) gets a heading, a table and a test command for each task.
fn table(tree: &Tree<'_>, part: &Part) -> Result<String> {
    let mut text = String::new();
    for (number, task) in Tasks::of(part)?.numbered() {
        let table = table_of_task(tree, part, task)?.unwrap_or_default();
        let (title, command) = (&task.title, tasks::command(part, number));
        let _ = write!(text, "### Task {number}: {title}\n\n{table}\nTest it with `{command}`.\n\n");
    }
    if text.is_empty() { table_of(tree, part, part.holes.iter()) } else { Ok(text) }
}

/// Returns the table of the functions that students write in `task`, and of the earlier ones that it revisits.
/// Returns `None` for a task that only extends the student's own design.
fn table_of_task(tree: &Tree<'_>, part: &Part, task: &Task) -> Result<Option<String>> {
    if task.functions.is_empty() {
        return Ok(None);
    }
    let is_accessor = |hole: &&Hole| task.accessors.contains(&hole.path);
    let (accessors, others): (Vec<_>, Vec<_>) = holes_of(part, task).partition(is_accessor);
    let mut table = table_of(tree, part, others.into_iter())?;
    if !accessors.is_empty() {
        let links = accessors.into_iter().map(|hole| Ok(describe(tree, hole)?.0));
        let links = links.collect::<Result<Vec<_>>>()?.join(", ");
        let _ =
            writeln!(table, "| {links} | | Each only returns a value that you keep, or passes a call on. |");
    }
    for earlier in tree.parts.iter().filter(|earlier| earlier.suite == part.suite) {
        for hole in earlier.holes.iter().filter(|hole| task.revisits.iter().any(|name| name == hole.name())) {
            let (link, id) = (describe(tree, hole)?.0, &earlier.id);
            let _ = writeln!(
                table,
                "| {link} | from {id} | **Check it again:** this task tests more of its contract. |"
            );
        }
    }
    Ok(Some(table))
}

fn table_of<'a>(tree: &Tree<'_>, part: &Part, holes: impl Iterator<Item = &'a Hole>) -> Result<String> {
    let mut table = String::from("| function | section | what it is for |\n|---|---|---|\n");
    for hole in holes {
        let (link, summary) = describe(tree, hole)?;
        let section = if hole.handout.is_empty() { &part.handout } else { &hole.handout };
        let topic = section.rsplit('#').next().unwrap_or_default().replace('-', " ");
        let _ = writeln!(table, "| {link} | [{topic}]({section}) | {summary} |");
    }
    Ok(table)
}

/// Returns a Markdown link to the function `hole`, and a summary of it.
fn describe(tree: &Tree<'_>, hole: &Hole) -> Result<(String, String)> {
    let place = tree.crates.locate(&hole.path)?;
    let source = course::read_text(tree.root.join(&place.file))?;
    let mut summary = first_doc_sentence(source.get(place.item).context(
        "cannot list the functions that students write: one was located past the end of its file",
    )?);
    if let Some(trait_name) = place.of_trait.filter(|_| summary.is_empty()) {
        summary = format!("See the documentation of `{trait_name}`.");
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
    let mut text = first.join(" ").replace("[`", "`").replace("`]", "`").replace('|', "\\|");
    // A name in parentheses points to a helper, which the open level may lack.
    if let Some((before, rest)) = text.split_once(" (`")
        && let Some(after) = rest.split_once('`').and_then(|(_, after)| after.strip_prefix(')'))
    {
        text = format!("{before}{after}");
    }
    match text.split_once(". ") {
        Some((sentence, _)) => format!("{sentence}."),
        // A colon introduces a list, which the table leaves out.
        None => text.strip_suffix(':').map_or(text.clone(), |sentence| format!("{sentence}.")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_task_is_one_section_with_its_functions_and_its_command() {
        let root = &Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        let crates = Crates::find(root).unwrap();
        for part in &Course::load(root).unwrap().parts {
            let page = course::read_text(root.join("docs/src").join(&part.handout)).unwrap();
            let page = expand(root, &crates, part, &page).unwrap();
            let mut sections = page.split("\n## ").filter(|section| section.starts_with("Task "));
            for (number, task) in Tasks::of(part).unwrap().numbered() {
                let command = tasks::command(part, number);
                let section = sections.next().unwrap_or_default();
                assert!(
                    section.lines().last().is_some_and(|line| line.contains(&command)),
                    "{command}: sections are out of order"
                );
                assert!(page.contains(&format!("](#task-{number}-")), "{command}: not in the overview");
                assert!(
                    section.starts_with(&format!("Task {number}: {}", task.title)),
                    "{command}: another title"
                );
                let mut anchors = section.split("\n### ").map(anchor);
                assert!(
                    task.sections.iter().all(|listed| anchors.any(|found| found == *listed)),
                    "{command}"
                );
                for name in &task.functions {
                    assert!(section.contains(&format!("| [`{name}`]")), "{command}: no section has {name}");
                }
            }
        }
    }

    #[test]
    fn the_first_sentence_of_a_doc_comment_is_extracted() {
        let item =
            "/// Adds [`Book`]s, if there is\n    /// room. Or not.\n    ///\n    /// More.\n    fn add() {}";
        assert_eq!(first_doc_sentence(item), "Adds `Book`s, if there is room.");
        assert_eq!(first_doc_sentence("fn add() {}"), "");
    }

    #[test]
    fn a_hole_name_includes_the_owning_type() {
        let hole = |path: &str| Hole { path: path.into(), ..Hole::default() };
        assert_eq!(hole("raft::election::Raft::campaign").name(), "Raft::campaign");
        assert_eq!(hole("raft::quorum::vote_result").name(), "vote_result");
    }
}
