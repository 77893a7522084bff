//! Checks that the pages, headings, files and functions that the documentation refers to exist.

use crate::exceptions::is_excepted;
use crate::links;
use crate::tree::{File, Tree, assert_no_problems};

/// The folder that contains the chapters of the course book.
const HANDOUTS: &str = "docs/src";

#[test]
fn every_local_markdown_link_resolves() {
    let tree = Tree::read();
    assert_no_problems(tree.markdown().filter(|file| !is_excepted("links", &file.path)).flat_map(|file| {
        let local = links::links(&file.text).into_iter().filter(|link| !link.is_external());
        let broken = local.filter_map(|link| Some((link.line, broken_link_reason(&tree, file, &link)?)));
        broken.map(|(line, reason)| format!("{}:{line}: {reason}", file.path)).collect::<Vec<_>>()
    }));
}

fn broken_link_reason(tree: &Tree, file: &File, link: &links::Link) -> Option<String> {
    let (path, fragment) = link.split();
    let target = if path.is_empty() {
        file.path.clone()
    } else {
        links::resolve(&file.path, path).display().to_string()
    };
    let Some(text) = tree.text(&target) else {
        let exists = tree.root.join(&target).exists();
        return (!exists).then(|| format!("the link target {target} does not exist"));
    };
    let fragment = fragment?;
    let found = if target.ends_with(".md") {
        headings(text).iter().any(|heading| heading == fragment)
            || text.contains(&format!("<a id=\"{fragment}\">"))
    } else {
        links::definition_line(text, fragment).is_some()
    };
    (!found).then(|| format!("{target} has no anchor {fragment}"))
}

/// Tests that every section of the book that a graded test cites, such as `2a-election.md#votes`, exists.
#[test]
fn graded_tests_cite_only_existing_book_sections() {
    let tree = Tree::read();
    assert_no_problems(tree.files.iter().filter(|file| may_cite_sections(&file.path)).flat_map(|file| {
        let named = sections(&file.text);
        let missing = named.into_iter().filter(|(_, page, section)| {
            let text = tree.text(&format!("{HANDOUTS}/{page}"));
            !text.is_some_and(|text| {
                section.is_empty() || headings(text).iter().any(|heading| heading == section)
            })
        });
        missing
            .map(|(line, page, section)| {
                format!("{}:{line}: the section {page}#{section} does not exist", file.path)
            })
            .collect::<Vec<_>>()
    }));
}

fn may_cite_sections(path: &str) -> bool {
    let suites = ["tests/harness/src/", "tests/raft/src/", "tests/cluster/src/", "tests/client/src/"];
    suites.iter().any(|dir| path.starts_with(dir)) && path.ends_with(".rs") || path.starts_with("labs/parts/")
}

/// Returns the line, page and section of every `page.md#section` in the strings of a source file. A reference
/// may be part of a list, such as `"§5.2, page.md#section"`.
fn sections(text: &str) -> Vec<(usize, &str, &str)> {
    let mut found = Vec::new();
    for (number, line) in text.lines().enumerate() {
        for named in line.split('"').skip(1).step_by(2).flat_map(|quoted| quoted.split(", ")) {
            let (page, section) = named.split_once('#').unwrap_or((named, ""));
            let is_name = |c: char| c.is_ascii_alphanumeric() || c == '-';
            if page.strip_suffix(".md").is_some_and(|stem| !stem.is_empty() && stem.chars().all(is_name)) {
                found.push((number + 1, page, section));
            }
        }
    }
    found
}

/// Returns the ids that mdBook gives to the headings of `markdown`, without the numbers that it appends to
/// duplicates.
fn headings(markdown: &str) -> Vec<String> {
    let mut fenced = false;
    let mut ids = Vec::new();
    for line in markdown.lines() {
        if line.trim_start().starts_with("```") {
            fenced = !fenced;
        }
        let text = line.trim_start_matches('#');
        let level = line.len() - text.len();
        if !fenced && (1..=6).contains(&level) && text.starts_with(' ') {
            ids.push(slug(text));
        }
    }
    ids
}

/// Returns the anchor that mdBook generates for a heading with this text.
fn slug(text: &str) -> String {
    let keep = |c: char| match c {
        c if c.is_alphanumeric() || c == '_' || c == '-' => Some(c),
        c if c.is_whitespace() => Some('-'),
        _ => None,
    };
    text.trim().to_lowercase().chars().filter_map(keep).collect()
}
