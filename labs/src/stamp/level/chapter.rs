//! Adapts the pages of the book to the open level, at which students get only the interfaces and design the
//! rest.

/// The heading of the section that lists the functions that students write in a part.
const WHAT_YOU_WRITE_HEADING: &str = "## What you write";

/// Returns `page`, a chapter of the book, without its hints. The text of its section *What you write* is
/// replaced with the argument `section_text`.
pub fn open_level_chapter(page: &str, section_text: &str) -> String {
    let mut lines = page.split_inclusive('\n').peekable();
    let mut result = String::with_capacity(page.len());
    while let Some(line) = lines.next() {
        if line.starts_with("<details><summary>Hint") {
            while lines.next().is_some_and(|skipped| skipped.trim() != "</details>") {}
            // The blank line before the first hint is enough.
            if result.ends_with("\n\n") {
                lines.next_if(|next| next.trim().is_empty());
            }
            continue;
        }
        result.push_str(line);
        if line.trim_end() == WHAT_YOU_WRITE_HEADING {
            while lines.next_if(|skipped| !skipped.starts_with("## ")).is_some() {}
            result.push_str(&format!("\n{}\n\n", section_text.trim()));
        }
    }
    result
}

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

    #[test]
    fn an_open_level_chapter_loses_its_hints_and_keeps_its_predictions() {
        let page = "# A\n\n## What you write\n\nThis.\n\n## Timers\n\nText.\n\n<details><summary><b>Predict.</b> Q?</summary>\n\nA.\n\
                    </details>\n\n<details><summary>Hint 1: a question</summary>\n\nH.\n</details>\n\
                    <details><summary>Hint 2: a pointer</summary>\n\nH.\n</details>\n\n## Next\n";
        let expected = "# A\n\n## What you write\n\nAll.\n\n## Timers\n\nText.\n\n<details><summary><b>Predict.</b> Q?</summary>\n\n\
                        A.\n</details>\n\n## Next\n";
        assert_eq!(open_level_chapter(page, "All."), expected);
    }
}
