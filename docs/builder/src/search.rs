//! Builds the book's search index. It finds functions by their bare names, and omits hints and answers,
//! because results quote the text around each match.
//!
//! mdBook indexes all the text that it renders. So the book is rendered twice: first without the hints, for
//! the index, and then in full.

use std::collections::BTreeMap;
use std::fs;
use std::path::Path;

use anyhow::{Context, Result};
use mdbook_driver::MDBook;

/// The folder of the pages "Nearly the answer". Student trees of the open level do not have it.
const HINTS: &str = "hints";

/// Renders the book whose `book.toml` is in `root`. Its search index omits the pages in [`HINTS`] and all
/// folded text.
pub fn render_book(root: &Path) -> Result<()> {
    let mut searchable = MDBook::load(root)?;
    searchable.book.for_each_chapter_mut(|chapter| {
        let is_hint = chapter.path.as_ref().is_some_and(|path| path.starts_with(HINTS));
        chapter.content =
            if is_hint { String::new() } else { with_bare_names(&without_folded_text(&chapter.content)) };
    });
    searchable.build().context("mdBook failed")?;
    let index_file = searchable.build_dir_for("html").join("searchindex.js");
    let index = fs::read(&index_file).context("mdBook wrote no search index")?;

    let mut full = MDBook::load(root)?;
    // This index would be overwritten, so save the time of filling it. The empty path matches every page.
    let indexing_disabled = BTreeMap::from([("", BTreeMap::from([("enable", false)]))]);
    full.config.set("output.html.search.chapter", indexing_disabled)?;
    full.build().context("mdBook failed")?;
    fs::write(&index_file, index).with_context(|| format!("cannot write {}", index_file.display()))
}

/// Returns `markdown` without the lines of its `<details>` elements, which hold hints and answers.
fn without_folded_text(markdown: &str) -> String {
    let mut depth = 0_usize;
    let is_visible = |line: &&str| {
        depth += usize::from(line.trim_start().starts_with("<details"));
        let is_folded = depth > 0;
        depth = depth.saturating_sub(line.matches("</details>").count());
        !is_folded
    };
    markdown.split_inclusive('\n').filter(is_visible).collect()
}

/// Returns `markdown` with the bare names after each code span that has paths, as in "`Raft::tick` (tick)".
/// The search splits words only at spaces and hyphens, and matches only the start of a word.
fn with_bare_names(markdown: &str) -> String {
    let mut text = String::new();
    for line in markdown.split_inclusive('\n') {
        for (n, segment) in line.split_inclusive('`').enumerate() {
            text.push_str(segment);
            // A changed heading would get another anchor than it has in the full book.
            if n % 2 == 1 && segment.ends_with('`') && !line.starts_with('#') {
                let path_tails = segment.split("::").skip(1);
                let names = path_tails
                    .filter_map(|tail| tail.split(|c: char| !c.is_alphanumeric() && c != '_').next());
                text.extend(names.filter(|name| !name.is_empty()).flat_map(|name| [" (", name, ")"]));
            }
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Renders `pages` with the real `book.toml`. Returns the search index and the page with the whole book.
    fn render(pages: &[(&str, &str)]) -> (String, String) {
        let dir = tempfile::tempdir().unwrap();
        let root = dir.path().join("book-src");
        fs::create_dir_all(root.join("src").join(HINTS)).unwrap();
        fs::write(root.join("book.toml"), include_str!("../../book.toml")).unwrap();
        fs::write(root.join("book.css"), "").unwrap();
        let summary: Vec<_> = pages.iter().map(|(name, _)| format!("- [Page]({name})")).collect();
        fs::write(root.join("src/SUMMARY.md"), summary.join("\n")).unwrap();
        for (name, text) in pages {
            fs::write(root.join("src").join(name), text).unwrap();
        }
        render_book(&root).unwrap();
        let read = |name| fs::read_to_string(dir.path().join("book").join(name)).unwrap();
        (read("searchindex.js"), read("print.html"))
    }

    #[test]
    fn hints_and_answers_are_in_the_book_but_not_in_its_search() {
        let chapter = "# Votes\n\nbefore\n\n<details><summary>Hint 1</summary>\n\n\
                       <details><summary>More</summary>\n\nnested\n</details>\n\nfolded\n</details>\n\nafterwards\n";
        let (index, book) = render(&[("votes.md", chapter), ("hints/votes.md", "# Votes\n\nspoiler\n")]);
        for word in ["before", "afterwards"] {
            assert!(index.contains(word), "{word}");
        }
        for word in ["nested", "folded", "spoiler"] {
            assert!(book.contains(word) && !index.contains(word), "{word}");
        }
    }

    #[test]
    fn a_function_is_indexed_by_its_path_and_by_its_bare_name() {
        let (index, book) = render(&[("a.md", "# `Raft::step`\n\nSee [`Raft::tick_election`](a.md).\n")]);
        assert!(index.contains("Raft::tick_election (tick_election)"));
        assert!(index.contains("\"a.html#raftstep\""));
        assert!(!book.contains("(tick_election)"));
    }

    #[test]
    fn a_book_without_hint_pages_gets_a_search_index() {
        assert!(render(&[("votes.md", "# Votes\n\nquorum\n")]).0.contains("quorum"));
    }
}
