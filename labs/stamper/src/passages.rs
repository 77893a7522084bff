//! Selects the passages of a Markdown page that apply to one level.
//!
//! ```text
//! <!-- open -->Only the open level has this text.<!-- /open -->
//! <!-- guided: Only the guided level has this text, which a Markdown viewer hides. -->
//! <!-- guided -->Only the guided level has this text.<!-- /guided -->
//! <!-- open: Only the open level has this text, which a Markdown viewer hides. -->
//! | <!-- guided row -->Only the guided level | has this row of a table. |
//! ```
//!
//! In Markdown, a comment at the start of a line ends a paragraph or a table. So a mark either follows other text
//! on its line, or has a line of its own between paragraphs. A mark at the start of a code span is ordinary text.

use anyhow::{Context, Result};

/// The marks that start and end a passage of each level.
const GUIDED: [(&str, &str); 2] = [("<!-- guided -->", "<!-- /guided -->"), ("<!-- guided:", "-->")];
const OPEN: [(&str, &str); 2] = [("<!-- open -->", "<!-- /open -->"), ("<!-- open:", "-->")];
const GUIDED_ROW: &str = "| <!-- guided row -->";

/// Returns `page` as the open level has it if `is_open_level`, and otherwise as the guided level has it.
///
/// # Errors
/// A passage has no closing mark.
pub fn select(page: &str, is_open_level: bool) -> Result<String> {
    let mut page = page.to_owned();
    for (marks, is_kept) in [(GUIDED, !is_open_level), (OPEN, is_open_level)] {
        page = marks.into_iter().try_fold(page, |page, marks| resolve(&page, marks, is_kept))?;
    }
    let select_row = |line: &str| match line.strip_prefix(GUIDED_ROW) {
        Some(cells) => (!is_open_level).then(|| format!("| {cells}")),
        None => Some(line.to_owned()),
    };
    Ok(page.split_inclusive('\n').filter_map(select_row).collect())
}

fn resolve(page: &str, (start, end): (&str, &str), is_kept: bool) -> Result<String> {
    let (mut text, mut rest) = (String::new(), page);
    while let Some((before, after)) = rest.split_once(start) {
        text.push_str(before);
        let backticks = text.lines().next_back().map_or(0, |line| line.matches('`').count());
        if before.ends_with('`') && backticks % 2 == 1 {
            text.push_str(start);
            rest = after;
            continue;
        }
        let (passage, after) = after.split_once(end).with_context(|| {
            let line = page[..page.len() - after.len()].lines().count();
            format!("line {line}: the passage that starts with `{start}` does not end: add `{end}`")
        })?;
        rest = after;
        if is_kept {
            // White space at the start of a passage is needed only after a word.
            let follows_word = text.ends_with(|c: char| !c.is_whitespace());
            text.push_str(if follows_word { passage.trim_end() } else { passage.trim() });
        } else if text.ends_with("\n\n") {
            rest = rest.trim_start();
        } else if text.ends_with('\n') {
            // The rest of the line moves up, unless it is empty.
            rest = rest.strip_prefix('\n').unwrap_or(rest.trim_start_matches(' '));
        } else if rest.starts_with([' ', '\n']) {
            text.truncate(text.trim_end_matches(' ').len());
        }
    }
    Ok(text + rest)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn select_at_both_levels(page: &str) -> [String; 2] {
        [false, true].map(|is_open_level| select(page, is_open_level).unwrap())
    }

    #[test]
    fn each_level_gets_its_own_passages() {
        assert_eq!(
            select_at_both_levels("A. <!-- guided -->B.<!-- /guided --> C.\n"),
            ["A. B. C.\n", "A. C.\n"]
        );
        assert_eq!(
            select_at_both_levels("A.\n<!-- guided -->B.<!-- /guided --> C.\n"),
            ["A.\nB. C.\n", "A.\nC.\n"]
        );
        assert_eq!(
            select_at_both_levels("A.\n\n<!-- guided -->\nB.\n<!-- /guided -->\n\nC.\n"),
            ["A.\n\nB.\n\nC.\n", "A.\n\nC.\n"]
        );
        assert_eq!(
            select_at_both_levels("- A\n<!-- guided -->\n- B\n<!-- /guided -->\n- C\n"),
            ["- A\n- B\n- C\n", "- A\n- C\n"]
        );
        assert_eq!(
            select_at_both_levels("It is <!-- guided -->given<!-- /guided --><!-- open: yours -->.\n"),
            ["It is given.\n", "It is yours.\n"]
        );
        assert_eq!(
            select_at_both_levels("A.<!-- guided --> B.<!-- /guided --><!-- open:\nC. -->\n"),
            ["A. B.\n", "A.\nC.\n"]
        );
        assert_eq!(select_at_both_levels("| <!-- guided row -->A |\n| B |\n"), ["| A |\n| B |\n", "| B |\n"]);
        assert_eq!(
            select_at_both_levels("Call <!-- guided -->`ours`<!-- /guided --><!-- open: yours -->."),
            ["Call `ours`.", "Call yours."]
        );
        assert_eq!(
            select_at_both_levels("It is <!-- open -->yours<!-- /open --><!-- guided: given -->.\n"),
            ["It is given.\n", "It is yours.\n"]
        );
        assert_eq!(select_at_both_levels("Write `<!-- guided -->`."), ["Write `<!-- guided -->`."; 2]);
    }

    #[test]
    fn a_passage_without_an_end_is_an_error() {
        let error = select("A.\nB <!-- guided -->\n", false).unwrap_err().to_string();
        assert!(error.starts_with("line 2: "), "{error}");
    }
}
