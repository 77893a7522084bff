//! Finds the source code that a page shows below a link: the definition of `append` for `log.rs#append`, and the
//! whole file for a link without a name.

use std::ops::Range;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};
use course::syntax::is_rust;
use course::{links, tree};

use super::selection::{indent_of, select};
use crate::Stamper;
use crate::generated::ExcerptRequest;
use crate::settings::Settings;

/// A part of a source file.
pub(super) struct Excerpt {
    file: PathBuf,
    /// The bytes of the whole item, even if `code` leaves lines out.
    range: Range<usize>,
    code: String,
}

impl Excerpt {
    /// Finds the code that the last link of `request`, a line of `page`, points to. `read` returns a file's text.
    pub fn find(
        page: &Path,
        request: ExcerptRequest<'_>,
        read: impl Fn(&Path) -> Result<String>,
    ) -> Result<Excerpt> {
        let link = links::links(request.caption).pop().context(
            "an `<!-- excerpt -->` comment has no link on its line: add a link to the code to show",
        )?;
        let (path, name) = link.split();
        let file = links::resolve(page, path);
        let source = read(&file)?;
        let range = name.map_or(Ok(0..source.len()), |name| item_range(&source, name))?;
        let item = &source[range.clone()];
        let code =
            request.selection.map_or_else(|| Ok(item.to_owned()), |selection| select(item, selection))?;
        Ok(Excerpt { file, range, code })
    }

    /// Returns the code as a Markdown block.
    pub fn code_block(&self) -> String {
        let indent = indent_of(&self.code);
        let lines = Vec::from_iter(self.code.lines().map(|line| line.strip_prefix(indent).unwrap_or(line)));
        let fence = if self.code.contains("```") { "````" } else { "```" };
        format!(
            "{fence}{}\n{}\n{fence}\n",
            if is_rust(&self.file) { "rust" } else { "text" },
            lines.join("\n")
        )
    }

    /// Fails if students get `page`, and the code overlaps a function that they must write or a helper that their
    /// tree lacks. Their page would then discuss code that it cannot show.
    pub fn reject_solutions(&self, root: &Path, page: &Path) -> Result<()> {
        if tree::left_out(page, &Settings::load(root)?.leave_out) {
            return Ok(());
        }
        let stamper = Stamper::new(root)?.with_holes_of_both_levels()?;
        let (course, crates) = (stamper.course(), stamper.crates());
        let Some(module) = crates.module_of(&self.file) else { return Ok(()) };
        for part in &course.parts {
            let holes = part.holes.iter().map(|hole| &hole.path);
            let paths = holes.chain(part.drops.iter().map(|dropped| &dropped.path));
            for path in paths.filter(|path| path.starts_with(&module)) {
                let place = crates.locate(path)?;
                let overlaps = place.item.start < self.range.end && self.range.start < place.item.end;
                ensure!(
                    !(overlaps && place.file == self.file),
                    "students get this page, and `{path}` is part of the solution: remove the excerpt, or add \
                     the page to `leave_out` in labs/stamp.toml"
                );
            }
        }
        Ok(())
    }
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
    let remaining_source = [&source[..start], &source[end..]].concat();
    ensure!(
        links::definition_line(&remaining_source, name).is_none(),
        "{name} is ambiguous in the linked file: write `Type::name`"
    );
    Ok(start..end)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::pages::{complete_for_students, refresh};

    fn expand_link(page: &str, target: &str, is_stamped: bool) -> Result<String> {
        let (root, page) =
            (Path::new(env!("CARGO_MANIFEST_DIR")).join("../.."), Path::new("docs/src").join(page));
        let text = format!("[code](../../{target}) <!-- excerpt -->\n");
        let read = |file: &Path| course::read_text(root.join(file));
        if is_stamped { complete_for_students(&page, &text, &read) } else { refresh(&root, &page, &text) }
    }

    #[test]
    fn an_excerpt_ends_at_the_closing_line_of_its_item() {
        let method = "    fn new(\n        a: u8,\n    ) {\n        if a {\n        }\n    }\n";
        let source = format!("struct A;\nimpl A {{\n{method}}}\nimpl B {{\n    fn new() {{}}\n}}\n");
        let item = |name: &str| item_range(&source, name).map(|range| source[range].to_owned());
        assert_eq!(item("A").unwrap(), "struct A;\n");
        assert_eq!(item("A::new").unwrap(), method);
        assert_eq!(item("B::new").unwrap(), "    fn new() {}\n");
        assert!(item("new").unwrap_err().to_string().contains("ambiguous"));
    }

    #[test]
    fn an_excerpt_of_a_missing_item_fails_except_in_a_student_tree() {
        let target = "raft/src/election.rs#missing";
        assert!(expand_link("welcome.md", target, false).is_err());
        assert!(!expand_link("welcome.md", target, true).unwrap().contains("```"));
    }

    #[test]
    fn solutions_appear_only_on_pages_that_students_do_not_get() {
        let hole = "raft/src/election.rs#campaign";
        let shown = expand_link("walkthrough-raft.md", hole, false).unwrap();
        assert!(shown.contains("```rust\n") && shown.contains("fn campaign("), "{shown}");
        for target in [hole, "raft/src/election.rs"] {
            let error = format!("{:#}", expand_link("welcome.md", target, false).unwrap_err());
            assert!(error.contains("is part of the solution"), "{error}");
        }
        assert!(expand_link("welcome.md", "raft/src/quorum.rs#VoteResult", false).is_ok());
    }
}
