//! Removes the passages that `untrue` in `labs/levels/open.toml` lists.

/// Removes the paragraph that begins with `start` from `page`, or the whole section if that paragraph is a
/// heading. Returns `None` if no paragraph matches.
pub fn without_passage(page: &str, start: &str) -> Option<String> {
    if start.starts_with("///") {
        return without_doc_paragraph(page, start);
    }
    let at = if page.starts_with(start) { 0 } else { page.find(&format!("\n{start}"))? + 1 };
    let level = start.find(' ').filter(|&level| level > 0 && start[..level].chars().all(|c| c == '#'));
    let rest = &page[at..];
    let length = match level {
        None if start.starts_with("//!") => rest.find("\n//!\n").map(|end| end + 5),
        None => rest.find("\n\n").map(|end| end + 2),
        Some(level) => (1..=level)
            .filter_map(|level| rest[1..].find(&format!("\n{} ", "#".repeat(level))))
            .min()
            .map(|end| end + 2),
    };
    let remaining = format!("{}{}", &page[..at], &rest[length.unwrap_or(rest.len())..]);
    Some(format!("{}\n", remaining.trim_end()))
}

/// Removes a paragraph of an item's doc comment, together with the empty comment line before it.
fn without_doc_paragraph(source: &str, start: &str) -> Option<String> {
    let mut lines: Vec<&str> = source.split_inclusive('\n').collect();
    let first = lines.iter().position(|line| line.trim_start().starts_with(start))?;
    let length = lines[first..].iter().take_while(|line| line.trim_start().starts_with("/// ")).count();
    let is_empty = |n: &usize| lines[*n].trim() == "///";
    lines.drain(first.checked_sub(1).filter(is_empty).unwrap_or(first)..first + length);
    Some(lines.concat())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_section_or_paragraph_is_removed_by_its_first_words() {
        let page = "# A\n\nOne.\n\nTwo\ntwo.\n\n## B\n\nB.\n\n### C\n\n## D\n";
        assert_eq!(without_passage(page, "Two").unwrap(), "# A\n\nOne.\n\n## B\n\nB.\n\n### C\n\n## D\n");
        assert_eq!(without_passage(page, "## B").unwrap(), "# A\n\nOne.\n\nTwo\ntwo.\n\n## D\n");
        assert_eq!(
            without_passage(page, "## D").unwrap(),
            "# A\n\nOne.\n\nTwo\ntwo.\n\n## B\n\nB.\n\n### C\n"
        );
        assert_eq!(without_passage(page, "Three"), None);
        assert_eq!(
            without_passage("//! A\n//!\n//! B\n//!\n//! C\n", "//! B").unwrap(),
            "//! A\n//!\n//! C\n"
        );
        assert_eq!(
            without_passage("  /// A\n  ///\n  /// B\n  /// b\n  fn f", "/// B").unwrap(),
            "  /// A\n  fn f"
        );
    }
}
