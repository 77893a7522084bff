//! Removes references to deleted items and files from doc comments.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use crate::dead_links::{links, may_refer_to};

/// Removes references to deleted code from the doc comments in `text`, the source of `file`, and returns the
/// new source.
///
/// `removed_paths` lists the paths of the deleted items. Links to them become plain text, and a name that is
/// alone in parentheses is removed. `modules` lists the paths of the deleted files, without extensions. Their
/// names are removed from tables that list files.
pub fn remove_stale_references(
    file: &Path,
    text: &str,
    removed_paths: &[&str],
    modules: &BTreeSet<PathBuf>,
) -> String {
    let folder = file.parent().unwrap_or(file);
    let is_removed = |name: &str| modules.contains(&folder.join(name.trim_end_matches(".rs")));
    let mut result = String::with_capacity(text.len());
    for line in text.split_inclusive('\n') {
        let trimmed = line.trim_start();
        if !trimmed.starts_with("///") && !trimmed.starts_with("//!") {
            result.push_str(line);
        } else if let Some(row) = clean_table_row(line, &is_removed) {
            result.push_str(&row);
        } else {
            result.push_str(&clean_doc_line(line, removed_paths));
        }
    }
    result
}

/// Removes the names of deleted files from the first cell of a Markdown table row in a doc comment. Returns
/// an empty string if no file remains, and `None` if the line is not a row that lists files.
fn clean_table_row(line: &str, is_removed: &dyn Fn(&str) -> bool) -> Option<String> {
    let (head, rest) = line.split_once("| ")?;
    let (cell, rest) = rest.split_once(" |")?;
    let files: Vec<&str> = cell.split(", ").map(|name| name.trim_matches('`')).collect();
    if !files.iter().all(|name| name.ends_with(".rs")) {
        return None;
    }
    let remaining: Vec<String> =
        files.into_iter().filter(|name| !is_removed(name)).map(|name| format!("`{name}`")).collect();
    Some(if remaining.is_empty() {
        String::new()
    } else {
        format!("{head}| {} |{rest}", remaining.join(", "))
    })
}

fn clean_doc_line(line: &str, removed_paths: &[&str]) -> String {
    let mut line = line.to_owned();
    if line.contains(" (`") {
        for name in removed_paths.iter().filter_map(|path| path.rsplit("::").next()) {
            line = line.replace(&format!(" (`{name}`)"), "");
        }
    }
    for link in links(&line).iter().filter(|link| removed_paths.iter().any(|path| may_refer_to(link, path))) {
        line = line.replace(&format!("[`{link}`]"), &format!("`{link}`"));
        if let Some(end) = line.find(&format!("]({link})"))
            && let Some(start) = line[..end].rfind('[')
        {
            line = format!("{}{}{}", &line[..start], &line[start + 1..end], &line[end + link.len() + 3..]);
        }
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn doc_comments_lose_their_references_to_removed_items() {
        let text = "//! | `a.rs`, `b.rs` | x |\n//! | `a.rs` | y |\n/// See [`A::f`] and [g](A::f), [`B::f`] (`f`).\nfn h() {}\n";
        let modules = BTreeSet::from([PathBuf::from("src/a")]);
        let cleaned = remove_stale_references(Path::new("src/lib.rs"), text, &["x::A::f"], &modules);
        assert_eq!(cleaned, "//! | `b.rs` | x |\n/// See `A::f` and g, [`B::f`].\nfn h() {}\n");
    }
}
