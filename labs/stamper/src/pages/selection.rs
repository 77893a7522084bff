//! Leaves lines out of an excerpt, so that a page shows only the statements that it discusses.
//!
//! A selection is a list such as `"let a" to "a.run()", "Ok(a)"`. Each text must occur in exactly one line of the item,
//! and selects the statement that starts there. `to` also selects everything between two statements. The blocks around
//! a selected statement and the comment above it stay, and `// ...` replaces each run of other lines.
//!
//! Statements are recognised by their indentation, so the code must be formatted by rustfmt.

use std::ops::Range;

use anyhow::{Context, Result, bail};

/// Returns the lines of `item` that `selection` asks for.
pub(super) fn select(item: &str, selection: &str) -> Result<String> {
    let lines = Vec::from_iter(item.lines());
    let mut is_selected = vec![false; lines.len()];
    let list = selection.strip_prefix('"').and_then(|rest| rest.strip_suffix('"'));
    for part in list.context(r#"write the selection as `"a" to "b", "c"`"#)?.split(r#"", ""#) {
        let (first, last) = part.split_once(r#"" to ""#).unwrap_or((part, part));
        let (start, last_start) = (only_line_with(&lines, first)?, only_line_with(&lines, last)?);
        if last_start < start {
            bail!("`{last}` comes before `{first}`: swap them");
        }
        let comment = lines[..start].iter().rev().take_while(|line| line.trim_start().starts_with("//"));
        is_selected[start - comment.count()..statement(&lines, last_start).end].fill(true);
    }
    let mut code = String::new();
    let is_shown = with_enclosing_blocks(&lines, &is_selected);
    for run in Vec::from_iter(lines.into_iter().zip(is_shown)).chunk_by(|a, b| a.1 == b.1) {
        if run[0].1 {
            code.extend(run.iter().flat_map(|(line, _)| [*line, "\n"]));
        } else if let Some((line, _)) = run.iter().find(|(line, _)| !line.is_empty()) {
            code.extend([indent_of(line), "// ...\n"]);
        }
    }
    Ok(code)
}

/// Returns the leading spaces of `text`.
pub(super) fn indent_of(text: &str) -> &str {
    &text[..text.len() - text.trim_start_matches(' ').len()]
}

fn only_line_with(lines: &[&str], text: &str) -> Result<usize> {
    match Vec::from_iter((0..lines.len()).filter(|n| lines[*n].contains(text)))[..] {
        [n] => Ok(n),
        ref found => bail!("`{text}` is in {} lines of the item: select a text that is in one", found.len()),
    }
}

/// Returns the lines of the statement that begins at the line `start`.
fn statement(lines: &[&str], start: usize) -> Range<usize> {
    let depth = indent_of(lines[start]).len();
    let mut end = start + 1;
    for (n, line) in lines.iter().enumerate().skip(end).filter(|(_, line)| !line.is_empty()) {
        let indent = indent_of(line).len();
        if indent < depth || indent == depth && !continues_statement(line) {
            break;
        }
        end = n + 1;
    }
    start..end
}

/// Returns whether `line` belongs to an earlier line with the same indentation, as `} else {` does.
fn continues_statement(line: &str) -> bool {
    line.trim_start().starts_with(['}', ')', ']', '{'])
}

/// Adds the head and the closing lines of each statement that contains a selected line.
fn with_enclosing_blocks(lines: &[&str], is_selected: &[bool]) -> Vec<bool> {
    let mut is_shown = is_selected.to_vec();
    for start in (0..lines.len()).filter(|n| !lines[*n].is_empty() && !continues_statement(lines[*n])) {
        let block = statement(lines, start);
        if is_selected[block.clone()].contains(&true) {
            let head_end = block.clone().find(|n| lines[*n].ends_with('{')).unwrap_or(start);
            for n in block {
                is_shown[n] |= n <= head_end
                    || continues_statement(lines[n]) && indent_of(lines[n]) == indent_of(lines[start]);
            }
        }
    }
    is_shown
}

#[cfg(test)]
mod tests {
    use super::*;

    const ITEM: &str = "\
fn f(
    a: u8,
) {
    one();

    // The reason.
    two(
        a,
    );
    if a > 0 {
        three();
    } else {
        four();
        five();
    }
}
";

    #[test]
    fn a_statement_is_shown_whole_with_its_comment_and_the_signature() {
        let expected = "fn f(\n    a: u8,\n) {\n    // ...\n    // The reason.\n    two(\n        a,\n    );\n    // ...\n}\n";
        assert_eq!(select(ITEM, r#""two""#).unwrap(), expected);
        assert_eq!(select(ITEM, r#""one" to "if a""#).unwrap(), ITEM);
    }

    #[test]
    fn the_blocks_around_a_statement_stay() {
        let expected = "fn f(\n    a: u8,\n) {\n    one();\n    // ...\n    if a > 0 {\n        // ...\n    } else {\n        \
                        // ...\n        five();\n    }\n}\n";
        assert_eq!(select(ITEM, r#""one", "five""#).unwrap(), expected);
    }

    #[test]
    fn a_text_must_name_one_line() {
        for (selection, problem) in [
            (r#""six""#, "is in 0 lines"),
            (r#""();""#, "is in 4 lines"),
            (r#""two" to "one""#, "swap them"),
            ("one", "write the selection as"),
        ] {
            assert!(select(ITEM, selection).unwrap_err().to_string().contains(problem), "{selection}");
        }
    }
}
