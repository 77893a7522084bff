//! Handles links to items and pages that are removed from student trees. In doc comments such links are
//! errors, because rustdoc would warn about them. In Markdown pages they are removed.

use std::path::Path;

use anyhow::{Result, bail};
use course::edit::Edit;
use course::tree::left_out;
use syn::spanned::Spanned;
use syn::visit::Visit;

/// Fails if a doc comment in `text` links to one of the `dropped` items, which student trees do not contain.
/// `removals` lists the edits that remove code from `text`. Doc comments in that removed code are not
/// checked.
pub(crate) fn check_docs(file: &Path, text: &str, removals: &[Edit], dropped: &[&str]) -> Result<()> {
    let mut docs = Docs(Vec::new());
    docs.visit_file(&syn::parse_file(text)?);
    for (at, line) in docs.0 {
        if removals.iter().any(|edit| edit.range.contains(&at)) {
            continue;
        }
        for link in links(&line) {
            if let Some(path) = dropped.iter().find(|path| may_refer_to(&link, path)) {
                let number = text[..at].lines().count().max(1);
                bail!(
                    "{}:{number}: a doc comment links to `{link}`, but the link would break in the starter \
                     code, because its target `{path}` is removed there. Delete the link, or keep the target \
                     by deleting its [[drop]] entry in labs/parts",
                    file.display()
                );
            }
        }
    }
    Ok(())
}

/// A syntax visitor that collects each doc comment line with its position.
struct Docs(Vec<(usize, String)>);

impl<'ast> Visit<'ast> for Docs {
    fn visit_attribute(&mut self, attribute: &'ast syn::Attribute) {
        if let syn::Meta::NameValue(pair) = &attribute.meta
            && pair.path.is_ident("doc")
            && let syn::Expr::Lit(literal) = &pair.value
            && let syn::Lit::Str(line) = &literal.lit
        {
            self.0.push((attribute.span().byte_range().start, line.value()));
        }
    }
}

/// Returns the targets of the links in a line of Markdown: `[target]` or `[text](target)`.
pub(super) fn links(line: &str) -> Vec<String> {
    let mut found = Vec::new();
    let mut rest = line;
    while let Some(open) = rest.find('[') {
        let Some(close) = rest[open..].find(']').map(|at| open + at) else { break };
        let text = rest[open + 1..close].trim_matches('`').to_string();
        rest = &rest[close + 1..];
        match rest.strip_prefix('(').and_then(|inside| inside.split_once(')')) {
            Some((target, after)) => {
                found.push(target.trim_matches('`').to_string());
                rest = after;
            }
            None => found.push(text),
        }
    }
    found
}

/// Returns whether a doc link may refer to the item at `path`. The last segments of both must be equal, and
/// the link's preceding segment, if any, must not name a different type or module.
pub(super) fn may_refer_to(link: &str, path: &str) -> bool {
    let link = link.trim_end_matches("()");
    let (mut link, mut path) = (link.rsplit("::"), path.rsplit("::"));
    if link.next() != path.next() {
        return false;
    }
    match link.next() {
        None | Some("Self" | "self" | "super" | "crate") => true,
        qualifier => qualifier == path.next(),
    }
}

/// Replaces the links to pages in `leave_out` with their plain text. A paragraph that consists only of such a
/// link is removed, and so is the link's line in the book's table of contents, whose nested lines then move up.
pub(crate) fn unlink(file: &Path, text: &str, leave_out: &[String]) -> String {
    let is_summary = file.ends_with("SUMMARY.md");
    let mut result = String::with_capacity(text.len());
    let mut lines = text.split_inclusive('\n').peekable();
    let mut has_lost_parent = false;
    while let Some(line) = lines.next() {
        let is_nested = line.starts_with("  - ");
        has_lost_parent &= is_nested;
        let mut line = if has_lost_parent { line.trim_start() } else { line }.to_string();
        for link in links(&line).iter().filter(|link| links_to_omitted_page(file, link, leave_out)) {
            if is_summary {
                has_lost_parent |= !is_nested;
                line.clear();
                break;
            }
            let Some(end) = line.find(&format!("]({link})")) else { continue };
            let Some(start) = line[..end].rfind('[') else { continue };
            let after = end + link.len() + 3;
            let is_blank = |next: &&str| next.trim().is_empty();
            let is_paragraph = result.ends_with("\n\n") && lines.peek().is_none_or(is_blank);
            if is_paragraph && start == 0 && line[after..].trim().is_empty() {
                line.clear();
                lines.next();
                break;
            }
            line = format!("{}{}{}", &line[..start], &line[start + 1..end], &line[after..]);
        }
        result.push_str(&line);
    }
    if is_summary { without_empty_sections(&result) } else { result }
}

/// Removes the headings that have no list of pages below them.
fn without_empty_sections(summary: &str) -> String {
    let mut sections = summary.split("\n# ");
    let head = sections.next().unwrap_or_default().to_owned();
    sections.fold(head, |text, section| match section.split_once('\n') {
        Some((_, rest)) if !rest.contains("- [") => text + rest.trim_start(),
        _ => text + "\n# " + section,
    })
}

/// Removes the rows of tables whose first cell links to a file in `leave_out`, and the tables that have no other rows.
pub(crate) fn without_rows(file: &Path, text: &str, leave_out: &[String]) -> String {
    let paragraphs = text.split_inclusive("\n\n").map(|paragraph| {
        let mut is_dead = false;
        let is_kept = |line: &&str| {
            let cell = line.strip_prefix('|').and_then(|cells| cells.split('|').next()).unwrap_or("no row");
            // A row whose first cell is empty continues the one above.
            if !cell.trim().is_empty() {
                is_dead =
                    links(cell).first().is_some_and(|link| links_to_omitted_page(file, link, leave_out));
            }
            !is_dead
        };
        let kept = String::from_iter(paragraph.split_inclusive('\n').filter(is_kept));
        let is_only_head = kept != paragraph && kept.trim_end().lines().count() <= 2;
        if is_only_head { String::new() } else { kept }
    });
    paragraphs.collect()
}

fn links_to_omitted_page(page: &Path, link: &str, leave_out: &[String]) -> bool {
    let link = link.split('#').next().unwrap_or_default();
    if link.is_empty() || link.contains("://") {
        return false;
    }
    left_out(&course::links::resolve(page, link), leave_out)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_doc_link_to_a_dropped_item_is_rejected() {
        let check =
            |text: &str| check_docs(Path::new("a.rs"), text, &[], &["raft::election::Raft::count_votes"]);
        assert!(check("/// See `count_votes`.\nfn a() {}\n").is_ok());
        assert!(check("/// See [`Log::count_votes`].\nfn a() {}\n").is_ok());
        for link in
            ["[`count_votes`]", "[`Raft::count_votes`]", "[it](Self::count_votes)", "[`count_votes()`]"]
        {
            let error = check(&format!("struct A;\nimpl A {{\n    /// See {link}.\n    fn a() {{}}\n}}\n"));
            let error = error.unwrap_err().to_string();
            assert!(error.starts_with("a.rs:3: a doc comment links to"), "{error}");
        }
    }

    #[test]
    fn the_rows_of_an_omitted_page_are_removed() {
        let without = |text: &str| without_rows(Path::new("a.md"), text, &["b.md".to_owned()]);
        let (head, dead, kept) =
            ("| a | b |\n|---|---|\n", "| [B](b.md) | 1 |\n| | 2 |\n", "| C | [B](b.md) |\n");
        assert_eq!(without(&format!("{head}{dead}{kept}")), format!("{head}{kept}"));
        assert_eq!(without(&format!("A.\n\n{head}{dead}\nZ.\n")), "A.\n\nZ.\n");
    }

    #[test]
    fn links_to_omitted_pages_become_plain_text() {
        let leave_out = ["docs/src/walk.md".to_string(), "tests/".into()];
        let page = |name: &str, text: &str| unlink(Path::new(name), text, &leave_out);
        assert_eq!(
            page("docs/src/a/b.md", "See [`x`](../walk.md#h), or [y](b.md).\n"),
            "See `x`, or [y](b.md).\n"
        );
        assert_eq!(page("docs/src/a.md", "[x](../../tests/a.rs) [y](../../tests/a.rs)"), "x y");
        assert_eq!(page("docs/src/a.md", "[y](https://walk.md)"), "[y](https://walk.md)");
        assert_eq!(page("docs/src/a.md", "One.\n\n[More](walk.md#h)\n\nTwo.\n"), "One.\n\nTwo.\n");
        assert_eq!(page("docs/src/a.md", "See\n[more](walk.md#h)\n\nTwo.\n"), "See\nmore\n\nTwo.\n");
        assert_eq!(
            page("docs/src/SUMMARY.md", "- [A](a.md)\n- [W](walk.md)\n\n# B\n\n- [W](walk.md)\n"),
            "- [A](a.md)\n"
        );
    }
}
