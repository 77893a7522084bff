//! Checks and completes the pages of the reference tree for the book's builder.

use std::path::Path;

use anyhow::Result;

use super::refresh;
use crate::generated::{without_blocks, without_markers};
use crate::passages;

/// Number of columns of a code block that are visible without scrolling.
const BLOCK_COLUMNS: usize = 86;
/// The one page that may name commits. The others describe only the current version.
const RELEASES_PAGE: &str = "upgrading.md";

/// Checks the `text` of the reference tree's `page`. Returns it at the default level, with current generated text.
pub fn complete_for_book(root: &Path, page: &Path, text: &str, problems: &mut Vec<String>) -> Result<String> {
    let authored_text = without_blocks(text)?;
    let hashes = commit_hashes(text).filter(|_| !page.ends_with(RELEASES_PAGE));
    let found = hashes.chain(too_wide_lines(text, &authored_text));
    problems.extend(found.map(|problem| format!("{}:{problem}", page.display())));
    Ok(without_markers(&refresh(root, page, &passages::select(&authored_text, true)?)?))
}

/// Returns a message for each word of `text` that looks like an abbreviated commit hash.
fn commit_hashes(text: &str) -> impl Iterator<Item = String> {
    let is_hash = |word: &&str| {
        let letters = word.matches(|c| matches!(c, 'a'..='f')).count();
        let digits = word.matches(|c: char| c.is_ascii_digit()).count();
        (7..=12).contains(&word.len()) && letters > 0 && digits > 0 && letters + digits == word.len()
    };
    (1..).zip(text.lines()).flat_map(move |(number, line)| {
        line.split(|c: char| !c.is_alphanumeric() && c != '#').filter(is_hash).map(move |hash| {
            format!("{number}: {hash} looks like a commit hash: name the release as {RELEASES_PAGE} does")
        })
    })
}

/// Returns a message for each line of a code block that is too wide for the page. Blocks marked `report`,
/// which quote terminal output, are exempt because they are rewrapped. So are the lines of excerpts, which the
/// `authored_text` lacks, because they have a smaller font.
fn too_wide_lines(text: &str, authored_text: &str) -> impl Iterator<Item = String> {
    let (mut is_block, mut is_report) = (false, false);
    text.lines().enumerate().filter_map(move |(number, line)| {
        if let Some(kind) = line.trim_start().strip_prefix("```") {
            (is_block, is_report) = (!is_block, kind.ends_with("report"));
        }
        let columns = line.chars().count();
        (is_block && !is_report && columns > BLOCK_COLUMNS && authored_text.contains(line)).then(|| {
            format!(
                "{}: a line in a code block has {columns} columns, but the limit is {BLOCK_COLUMNS}: wrap it",
                number + 1
            )
        })
    })
}
