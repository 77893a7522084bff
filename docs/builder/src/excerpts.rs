//! Inserts excerpts of source code into the book. The code is read when the book is built, so an excerpt
//! cannot go stale.
//!
//! To request an excerpt, end a Markdown line with a link to a source file and the comment
//! `<!-- excerpt -->`. For a link such as `log.rs#append`, the builder inserts the definition of `append`
//! below that line. For a link without `#name`, it inserts the whole file. A site such as GitHub hides the
//! comment and shows only the link.

use std::fmt::Write as _;
use std::fs;
use std::ops::Range;
use std::path::Path;

use anyhow::{Context, Result, ensure};
use labs::manifest::Course;
use labs::syntax::Crates;

use crate::links;

const MARK: &str = " <!-- excerpt -->";

/// Returns the Markdown `text` of a book page, with the linked source code inserted after each line that is
/// marked `<!-- excerpt -->`. `page` is the page's path relative to `docs/src`.
///
/// `is_stamped` means that the book is built from a student's copy of the course. Students may restructure
/// their code, so an excerpt that cannot be found is then omitted instead of being an error.
pub fn expand_excerpts(root: &Path, page: &Path, text: &str, is_stamped: bool) -> Result<String> {
    let mut done = String::new();
    for line in text.split_inclusive('\n') {
        let Some(caption) = line.trim_end().strip_suffix(MARK) else {
            done.push_str(line);
            continue;
        };
        let block = match code_block(root, page, caption, is_stamped) {
            Ok(block) => block,
            Err(_) if is_stamped => String::new(),
            Err(error) => return Err(error.context(format!("docs/src/{}: {caption}", page.display()))),
        };
        let _ = write!(done, "{caption}\n\n{block}");
    }
    Ok(done)
}

/// Returns a Markdown code block with the source code that the last link in the line `caption` points to.
///
/// Fails if the code would reveal a solution on a page that students get. That check is skipped if
/// `is_stamped` is set, which means that this is already a student's copy of the course.
fn code_block(root: &Path, page: &Path, caption: &str, is_stamped: bool) -> Result<String> {
    let link = links::links(caption)
        .pop()
        .context("an `<!-- excerpt -->` comment has no link on its line: add a link to the code to show")?;
    let (path, name) = link.split();
    let file = root.join("docs/src").join(page).with_file_name(path);
    let source = fs::read_to_string(&file).with_context(|| format!("cannot read {path}"))?;
    let range = match name {
        Some(name) => item_range(&source, name)?,
        None => 0..source.len(),
    };
    if !is_stamped && is_in_student_tree(root, page)? {
        reject_solutions(root, &file, &range)?;
    }
    let code = &source[range];
    let indent = indent_of(code);
    let lines: Vec<&str> = code.lines().map(|line| line.strip_prefix(indent).unwrap_or(line)).collect();
    let is_rust = file.extension().is_some_and(|extension| extension == "rs");
    let language = if is_rust { "rust,ignore" } else { "text" };
    Ok(format!("```{language}\n{}\n```\n", lines.join("\n")))
}

/// Returns the byte range of the lines that define `name`, without its doc comment. `source` must be
/// formatted by rustfmt, which closes an item at the indentation of its first line.
fn item_range(source: &str, name: &str) -> Result<Range<usize>> {
    let line = links::definition_line(source, name).with_context(|| {
        format!("cannot insert a code excerpt: the file in its link does not define {name}")
    })?;
    let start: usize = source.split_inclusive('\n').take(line - 1).map(str::len).sum();
    let indent = indent_of(&source[start..]);
    let mut end = start;
    for line in source[start..].split_inclusive('\n') {
        end += line.len();
        if indent_of(line) == indent && line.trim_end().ends_with(['}', ';']) {
            break;
        }
    }
    let others = [&source[..start], &source[end..]].concat();
    ensure!(
        links::definition_line(&others, name).is_none(),
        "{name} is ambiguous in the linked file: write `Type::name`"
    );
    Ok(start..end)
}

/// Returns the leading spaces of `text`.
fn indent_of(text: &str) -> &str {
    &text[..text.len() - text.trim_start_matches(' ').len()]
}

/// Returns whether students get the book page `page`. They do, unless the `leave_out` list in
/// `labs/stamp.toml` names it on a line of its own.
fn is_in_student_tree(root: &Path, page: &Path) -> Result<bool> {
    let settings = fs::read_to_string(root.join("labs/stamp.toml")).context("cannot read labs/stamp.toml")?;
    let entry = format!("\"docs/src/{}\",", page.display());
    Ok(!settings.lines().any(|line| line.trim() == entry))
}

/// Fails if the byte range `range` of `file` would show a solution: a function that students must write, or a
/// helper that is removed from their copy of the course.
fn reject_solutions(root: &Path, file: &Path, range: &Range<usize>) -> Result<()> {
    let (course, crates, file) = (Course::load(root)?, Crates::find(root)?, file.canonicalize()?);
    for part in &course.parts {
        let holes = part.holes.iter().map(|hole| &hole.path);
        for path in holes.chain(part.drops.iter().map(|dropped| &dropped.path)) {
            let place = crates.locate(path)?;
            let overlaps = place.item.start < range.end && range.start < place.item.end;
            let is_shown = overlaps && root.join(&place.file).canonicalize()? == file;
            ensure!(
                !is_shown,
                "students get this page, and `{path}` is part of the solution: remove the excerpt, or add \
                 the page to `leave_out` in labs/stamp.toml"
            );
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn expand_link(page: &str, target: &str, is_stamped: bool) -> Result<String> {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        expand_excerpts(&root, Path::new(page), &format!("[code](../../{target}){MARK}\n"), is_stamped)
    }

    #[test]
    fn an_item_ends_at_its_own_indentation() {
        let method = "    fn new(\n        a: u8,\n    ) {\n        if a {\n        }\n    }\n";
        let source = format!("struct A;\nimpl A {{\n{method}}}\nimpl B {{\n    fn new() {{}}\n}}\n");
        let item = |name: &str| item_range(&source, name).map(|range| source[range].to_owned());
        assert_eq!(item("A").unwrap(), "struct A;\n");
        assert_eq!(item("A::new").unwrap(), method);
        assert_eq!(item("B::new").unwrap(), "    fn new() {}\n");
        assert!(item("new").unwrap_err().to_string().contains("ambiguous"));
    }

    #[test]
    fn a_missing_item_fails_except_in_a_stamped_tree() {
        let target = "raft/src/election.rs#missing";
        assert!(expand_link("welcome.md", target, false).is_err());
        assert!(!expand_link("welcome.md", target, true).unwrap().contains("```"));
    }

    #[test]
    fn solutions_appear_only_on_pages_that_students_do_not_get() {
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../..");
        if !root.join("labs/stamp.toml").exists() {
            // A stamped tree has neither the list of pages nor the solutions.
            return;
        }
        let hole = "raft/src/election.rs#campaign";
        let shown = expand_link("walkthrough-raft.md", hole, false).unwrap();
        assert!(shown.contains("```rust,ignore\n") && shown.contains("fn campaign("), "{shown}");
        for target in [hole, "raft/src/election.rs"] {
            let error = format!("{:#}", expand_link("welcome.md", target, false).unwrap_err());
            assert!(error.contains("is part of the solution"), "{error}");
        }
        assert!(expand_link("welcome.md", "raft/src/quorum.rs#VoteResult", false).is_ok());
    }
}
