//! Marks the generated blocks of a Markdown page, so that they can be removed and generated again.

use anyhow::{Result, bail, ensure};

const BEGIN: &str = "<!-- begin generated";
const END: &str = "<!-- end generated -->";
const EXCERPT: &str = " <!-- excerpt -->";

/// The kind of a generated block.
#[derive(Clone, Copy)]
pub(crate) enum Block {
    Text,
    /// The heading of a task. The author's headings are one level deeper from here to the [`Block::TaskEnd`].
    TaskStart,
    TaskEnd,
}

impl Block {
    fn marker(self) -> &'static str {
        match self {
            Block::Text => "<!-- begin generated text -->",
            Block::TaskStart => "<!-- begin generated task heading -->",
            Block::TaskEnd => "<!-- begin generated task command -->",
        }
    }

    /// Returns an empty line, and then `text` between markers.
    pub(crate) fn with(self, text: &str) -> String {
        format!("\n{}\n{}\n{END}\n", self.marker(), text.trim_matches('\n'))
    }
}

/// Returns `page` as its author wrote it, without the generated blocks.
///
/// # Errors
/// A block lacks one of its two markers, so its text cannot be told from the author's.
pub fn without_blocks(page: &str) -> Result<String> {
    let (mut text, mut is_in_task) = (String::new(), false);
    let mut lines = page.lines().zip(1..);
    while let Some((line, number)) = lines.next() {
        if !is_marker(line) {
            let is_deeper = is_in_task && line.starts_with("###");
            text.extend([&line[usize::from(is_deeper)..], "\n"]);
            continue;
        }
        match line.trim() {
            END => bail!("line {number}: `{END}` ends no block: restore the line that begins it"),
            marker if marker == Block::TaskStart.marker() => is_in_task = true,
            marker if marker == Block::TaskEnd.marker() => is_in_task = false,
            _ => {}
        }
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
    let page = page.replace(&format!("{EXCERPT}\n\n{BEGIN}"), &format!("\n\n{BEGIN}"));
    let mut text = String::new();
    let mut lines = page.lines().filter(|line| !is_marker(line)).peekable();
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

/// Returns the rest of `line` if it ends with the request for an excerpt.
pub(crate) fn excerpt_caption(line: &str) -> Option<&str> {
    line.trim_end().strip_suffix(EXCERPT)
}

fn is_marker(line: &str) -> bool {
    line.trim().starts_with(BEGIN) || line.trim() == END
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn removing_the_blocks_restores_the_authors_text() {
        let (start, end) = (Block::TaskStart.with("## Task 1"), Block::TaskEnd.with("Run it."));
        let page = format!("# A\n{start}\n### B\n\n#### C\n{end}\n## D\n\n### E\n");
        for saved in [page.clone(), page.replace('\n', "\r\n")] {
            assert_eq!(without_blocks(&saved).unwrap(), "# A\n\n## B\n\n### C\n\n## D\n\n### E\n");
        }
        assert_eq!(
            without_markers(&page),
            "# A\n\n## Task 1\n\n### B\n\n#### C\n\nRun it.\n\n## D\n\n### E\n"
        );
    }

    #[test]
    fn a_block_that_lacks_a_marker_is_an_error() {
        let page = format!("{0}\nThe author's text.\n{0}", Block::Text.with("code"));
        for (lost, _) in page.lines().enumerate().filter(|(_, line)| is_marker(line)) {
            let mut lines = Vec::from_iter(page.lines());
            lines.remove(lost);
            assert!(without_blocks(&lines.join("\n")).is_err(), "{lines:?}");
        }
    }
}
