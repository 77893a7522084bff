//! Checks that every requirement of a graded test is documented where students can read it.
//!
//! `labs/promises/<part>.toml` has one line for each test of the part. The line quotes the sentence that
//! states the requirement, exactly except for white space:
//!
//! ```toml
//! majority_wins = "A candidate wins with a majority of the voters"      # in the section that the test names
//! idle = { at = "raft::raw_node::RawNode::has_ready", says = "…" }      # in the doc comment of that item
//! ```
//!
//! A hint cannot be quoted, because a student who does not open the hints must still know what is required.

use std::collections::BTreeMap;

use crate::docs::{HANDOUTS, slug};
use crate::links;
use crate::tree::{Tree, complain};

/// The folders and files that contain the lists of graded tests.
const SUITES: [&str; 3] = ["tests/raft/src/suite/", "tests/cluster/src/suite/", "tests/client/src/suite.rs"];
const PROMISES: &str = "labs/promises/";

/// A graded test, as parsed from the source file that lists the tests of its course part.
#[derive(Debug, PartialEq, Eq)]
struct Test<'a> {
    part: &'a str,
    name: &'a str,
    /// The section that explains the test, as in `2a-election.md#votes`.
    handout: &'a str,
}

#[test]
fn every_test_rests_on_a_sentence() {
    let tree = Tree::read();
    let suites = tree.files.iter().filter(|file| SUITES.iter().any(|dir| file.path.starts_with(dir)));
    let mut parts: BTreeMap<&str, Vec<Test<'_>>> = BTreeMap::new();
    for test in suites.flat_map(|file| listed(&file.text)) {
        parts.entry(test.part).or_default().push(test);
    }
    // Tests that belong to no part run only in soak tests, and are not graded.
    parts.retain(|part, _| tree.text(&format!("labs/parts/{part}.toml")).is_some());
    assert!(
        parts.len() >= 8,
        "found the test lists of only {} parts of the course, which is too few",
        parts.len()
    );
    complain(parts.iter().flat_map(|(part, tests)| complaints(&tree, part, tests)));
}

fn complaints(tree: &Tree, part: &str, tests: &[Test<'_>]) -> Vec<String> {
    let path = format!("{PROMISES}{part}.toml");
    let lines: toml::Table = match tree.text(&path).unwrap_or_default().parse() {
        Ok(lines) => lines,
        Err(error) => return vec![format!("{path}: {error}")],
    };
    let extra = lines.keys().filter(|name| !tests.iter().any(|test| test.name == *name));
    let mut found: Vec<String> =
        extra.map(|name| format!("{path}: part {part} has no test `{name}`: remove that line")).collect();
    for test in tests {
        let wrong = match lines.get(test.name) {
            None => Some(format!(
                "has no quotation: quote the sentence of {HANDOUTS}/{} that states its requirement",
                test.handout
            )),
            Some(line) => unkept(tree, test, line),
        };
        found.extend(wrong.map(|wrong| format!("{path}: `{}` {wrong}", test.name)));
    }
    found
}

/// Checks that students can read what the graded test `test` requires. `line` is the test's entry in
/// `labs/promises`. It quotes the sentence that states the requirement, from the course book or from a doc
/// comment. Returns an error message if that book section or doc comment does not contain the sentence.
fn unkept(tree: &Tree, test: &Test<'_>, line: &toml::Value) -> Option<String> {
    let (place, text, says) = match line {
        toml::Value::String(says) => {
            let (page, section) = test.handout.split_once('#')?;
            let text = tree.text(&format!("{HANDOUTS}/{page}")).map(|text| section_of(text, section));
            (format!("{HANDOUTS}/{}", test.handout), text, says.as_str())
        }
        line => {
            let field = |name: &str| line.get(name).and_then(toml::Value::as_str);
            let (Some(at), Some(says)) = (field("at"), field("says")) else {
                return Some(
                    "is neither a quotation nor `{ at = \"path of an item\", says = \"…\" }`".to_owned(),
                );
            };
            (format!("the doc comment of {at}"), doc_of(tree, at), says)
        }
    };
    let Some(text) = text else { return Some(format!("quotes {place}, which does not exist")) };
    let is_there = says.len() > 10 && plain(&text).contains(&plain(says));
    (!is_there).then(|| {
        format!(
            "quotes \"{says}\", which {place} does not contain: update the quotation, or add the sentence \
             there"
        )
    })
}

/// Parses the source file that lists the graded tests of one course part. Each test is on one line, as in
/// `exact(PART, "name", 2, SECTION, …)`.
fn listed(source: &str) -> Vec<Test<'_>> {
    let constant = |line| str::strip_prefix(line, "const ")?.strip_suffix("\";")?.split_once(": &str = \"");
    let constants: BTreeMap<&str, &str> = source.lines().filter_map(constant).collect();
    let test = |line| {
        let (name, rest) = str::split_once(line, "(PART, \"")?.1.split_once('"')?;
        let handout = rest.split(", ").nth(2)?;
        let quoted = handout.strip_prefix('"').and_then(|handout| handout.strip_suffix('"'));
        let handout = quoted.or_else(|| constants.get(handout).copied())?;
        Some(Test { part: constants.get("PART")?, name, handout })
    };
    source.lines().filter_map(test).collect()
}

/// Returns the text of one section of a page of the course book, without the hints that students must open to
/// see.
fn section_of(markdown: &str, section: &str) -> String {
    let (mut inside, mut hint) = (false, false);
    let mut text = String::new();
    for line in markdown.lines() {
        if line.starts_with("## ") {
            inside = slug(line.trim_start_matches('#')) == section;
        }
        hint |= line.starts_with("<details><summary>Hint");
        if inside && !hint {
            text.push_str(line);
            text.push('\n');
        }
        hint &= line != "</details>";
    }
    text
}

/// Returns the doc comment of the item at a path such as `raft::election::Raft::campaign`.
fn doc_of(tree: &Tree, path: &str) -> Option<String> {
    let names: Vec<&str> = path.split("::").collect();
    // Try the longest module path first. The remaining segments name the item.
    let (source, item) = (1..names.len()).rev().find_map(|modules| {
        let file = format!("{}/src/{}", names[0], names[1..modules].join("/"));
        let file = [format!("{file}.rs"), format!("{file}/mod.rs")];
        Some((file.iter().find_map(|file| tree.text(file))?, names[modules..].join("::")))
    })?;
    let line = links::definition(source, &item)?;
    let above: Vec<&str> = source.lines().take(line - 1).map(str::trim).collect();
    let doc = above.iter().rev().skip_while(|line| line.starts_with("#["));
    let mut doc: Vec<&str> = doc.map_while(|line| line.strip_prefix("///")).collect();
    doc.reverse();
    Some(doc.join("\n"))
}

/// Normalizes the white space in `text` to single spaces.
fn plain(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn tests_are_read_from_their_lists() {
    let source = "const PART: &str = \"2b\";\nconst LOG: &str = \"2b-store.md#log\";\n    exact(PART, \"a\", 2, LOG, \"it, too\", \
                  log::a),\n    real(PART, \"b\", 1, \"2b-store.md#b\", \"so\", b),\n    simulated(SOAK, \"c\", 0, LOG, \"x\", c),\n";
    let test = |name, handout| Test { part: "2b", name, handout };
    assert_eq!(listed(source), [test("a", "2b-store.md#log"), test("b", "2b-store.md#b")]);
}

#[test]
fn a_section_ends_at_the_next_one_and_has_no_hints() {
    let page = "## A b\nOne.\n### c\nTwo.\n<details><summary>Hint 1</summary>\nNo.\n</details>\nThree.\n## D\nFour.\n";
    assert_eq!(section_of(page, "a-b"), "## A b\nOne.\n### c\nTwo.\nThree.\n");
}
