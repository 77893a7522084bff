//! Marks the generated blocks of a Markdown page, so that they can be removed and generated again.

use anyhow::{Context, Result, ensure};

const BEGIN: &str = "<!-- begin generated: do not edit, make pages rewrites this -->";
const END: &str = "<!-- end generated -->";

/// Returns an empty line, and then `text` between markers.
pub(crate) fn block(text: &str) -> String {
    format!("\n{BEGIN}\n{}\n{END}\n", text.trim_matches('\n'))
}

/// Inserts a block below each line of `page` for which `generate` returns a text.
pub(crate) fn insert_blocks(page: &str, generate: impl Fn(&str) -> Result<Option<String>>) -> Result<String> {
    let mut output = String::new();
    for line in page.lines() {
        output.extend([line, "\n"]);
        output.extend(generate(line).with_context(|| line.to_owned())?.as_deref().map(block));
    }
    Ok(output)
}

/// Returns `page` as its author wrote it, without the generated blocks.
///
/// # Errors
/// A block lacks one of its two markers, so its text cannot be told from the author's.
pub fn without_blocks(page: &str) -> Result<String> {
    let mut text = String::new();
    let mut lines = page.lines().zip(1..);
    while let Some((line, number)) = lines.next() {
        if !is_marker(line) {
            text.extend([line, "\n"]);
            continue;
        }
        ensure!(
            line.trim() == BEGIN,
            "line {number}: no generated block ends here: restore its line `{BEGIN}`"
        );
        let is_closed = lines.find(|(line, _)| is_marker(line)).is_some_and(|(line, _)| line.trim() == END);
        ensure!(is_closed, "line {number}: the generated block does not end: restore its line `{END}`");
        if text.ends_with("\n\n") {
            text.pop();
        }
    }
    Ok(text)
}

/// Returns `page` with the text of its generated blocks, but without their markers and the comments that request
/// them.
pub fn without_markers(page: &str) -> String {
    let all_lines = Vec::from_iter(page.lines());
    let without_met_request = |(n, line)| match excerpt_request(line) {
        Some(excerpt) if all_lines.get(n + 2) == Some(&BEGIN) => excerpt.caption,
        _ => line,
    };
    let mut text = String::new();
    let mut lines =
        page.lines().enumerate().map(without_met_request).filter(|line| !is_marker(line)).peekable();
    while let Some(line) = lines.next() {
        if request(line).is_some() {
            lines.next_if(|next| next.is_empty());
        } else {
            text.extend([line, "\n"]);
        }
    }
    text
}

/// Returns `WHAT` if `line` is `<!-- generated: WHAT -->`.
pub(crate) fn request(line: &str) -> Option<&str> {
    line.trim().strip_prefix("<!-- generated: ")?.strip_suffix(" -->")
}

/// A line that ends with `<!-- excerpt -->` or `<!-- excerpt: SELECTION -->`.
#[derive(Clone, Copy)]
pub(crate) struct ExcerptRequest<'a> {
    /// The line without the comment.
    pub caption: &'a str,
    pub selection: Option<&'a str>,
}

/// Returns the request for an excerpt with which `line` ends, if there is one.
pub(crate) fn excerpt_request(line: &str) -> Option<ExcerptRequest<'_>> {
    let (caption, rest) = line.trim_end().strip_suffix(" -->")?.rsplit_once("<!-- excerpt")?;
    let selection = if rest.is_empty() { None } else { Some(rest.strip_prefix(": ")?) };
    Some(ExcerptRequest { caption: caption.trim_end(), selection })
}

fn is_marker(line: &str) -> bool {
    [BEGIN, END].contains(&line.trim())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removing_the_blocks_restores_the_authors_text() {
        let page = format!("A\n\n<!-- generated: rules -->\n{}\nB\n", block("## R"));
        for saved in [page.clone(), page.replace('\n', "\r\n")] {
            assert_eq!(without_blocks(&saved).unwrap(), "A\n\n<!-- generated: rules -->\n\nB\n");
        }
        assert_eq!(without_markers(&page), "A\n\n## R\n\nB\n");
    }

    #[test]
    fn a_request_for_an_excerpt_is_removed_only_above_its_code() {
        for request in ["[f](f.rs) <!-- excerpt -->\n", "[f](f.rs) <!-- excerpt: \"a\" -->\n"] {
            assert_eq!(without_markers(request), request);
            assert_eq!(without_markers(&format!("{request}{}", block("a"))), "[f](f.rs)\n\na\n");
        }
    }

    #[test]
    fn a_block_that_lacks_a_marker_is_an_error() {
        let page = format!("{0}\nThe author's text.\n{0}", block("code"));
        for (marker_index, _) in page.lines().enumerate().filter(|(_, line)| is_marker(line)) {
            let mut lines = Vec::from_iter(page.lines());
            lines.remove(marker_index);
            assert!(without_blocks(&lines.join("\n")).is_err(), "{lines:?}");
        }
    }
}
