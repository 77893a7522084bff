//! Repository checks that clippy and rustfmt do not cover: file sizes, module doc comments, leftover notes,
//! package layers, links and unused files. Each test lists all violations, and passes if there are none.
//! [`exceptions`] lists the deliberate exemptions with their reasons.

mod cycles;
mod docs;
mod exceptions;
mod given;
mod layers;
#[path = "../../../labs/course/src/links.rs"]
mod links;
mod logged_errors;
mod markdown;
mod packages;
mod security;
mod tree;

use exceptions::is_excepted;
use tree::{Tree, assert_no_problems};

/// The maximum number of lines in a file. A longer file almost certainly has more than one job. A shorter
/// file should never be split only because of its length.
const LINES_MAX: usize = 1000;

#[test]
fn source_files_are_short() {
    let tree = Tree::read();
    let long = tree.rust().filter(|file| !is_test(&file.path)).filter_map(|file| {
        let lines = file.text.lines().take_while(|line| !line.starts_with("#[cfg(test)]")).count();
        let is_allowed = lines <= LINES_MAX || is_excepted("sizes", &file.path);
        (!is_allowed).then(|| {
            format!(
                "{} has {lines} lines, but the limit is {LINES_MAX}: split it into files with one job each",
                file.path
            )
        })
    });
    assert_no_problems(long);
}

/// Returns whether `path` is a test scenario or a graded suite, whose length is not limited.
fn is_test(path: &str) -> bool {
    let graded = [
        "tests/raft/src/suite/",
        "tests/raft/src/unit/",
        "tests/cluster/src/suite/",
        "tests/cluster/src/unit/",
    ];
    path.contains("/tests/") || path.ends_with("tests.rs") || graded.iter().any(|dir| path.starts_with(dir))
}

#[test]
fn every_source_file_starts_with_a_module_comment() {
    let tree = Tree::read();
    let undocumented = tree.rust().filter(|file| {
        let head = file.text.strip_prefix("//! ").and_then(|rest| rest.lines().next());
        head.is_none_or(|head| head.len() < 8) && !is_excepted("heads", &file.path)
    });
    assert_no_problems(
        undocumented
            .map(|file| format!("{}: start with a `//!` line that says what the file is for", file.path)),
    );
}

#[test]
fn no_todo_comment_or_debug_code_is_committed() {
    // The words are concatenated here, so that the check does not flag this file.
    let notes = [concat!("TO", "DO"), concat!("FIX", "ME"), concat!("XX", "X")];
    let code = [concat!("db", "g!("), concat!("#[ig", "nore]")];
    let tree = Tree::read();
    assert_no_problems(tree.lines().filter_map(|(file, number, line)| {
        let comment = line.find("//").or_else(|| line.find('#')).or_else(|| line.find("<!--"));
        let remark = if file.path.ends_with(".md") { line } else { &line[comment.unwrap_or(line.len())..] };
        let note = notes.iter().find(|note| remark.contains(**note));
        let found = note.or_else(|| code.iter().find(|marker| line.contains(**marker)))?;
        (!is_excepted("leftovers", &file.path)).then(|| format!("{}:{number}: {found}", file.path))
    }));
}

#[test]
fn no_file_contains_a_machine_specific_path() {
    // The memory file system may be small or read-only, so temporary files belong in the folder that `TMPDIR` names.
    let machine_paths = [
        concat!("/ho", "me/"),
        concat!("/wo", "rk/"),
        concat!("/ro", "ot/"),
        concat!("/Us", "ers/"),
        concat!("/dev", "/shm"),
    ];
    let tree = Tree::read();
    assert_no_problems(tree.lines().filter_map(|(file, number, line)| {
        let found = machine_paths.iter().find(|prefix| line.contains(**prefix))?;
        (!is_excepted("paths", &file.path)).then(|| {
            format!("{}:{number}: the path {found}... is specific to one machine: remove it", file.path)
        })
    }));
}

#[test]
fn no_line_has_trailing_whitespace() {
    let tree = Tree::read();
    assert_no_problems(tree.lines().filter_map(|(file, number, line)| {
        let found = if line.ends_with([' ', '\t', '\r']) { "trailing white space" } else { return None };
        (!is_excepted("white space", &file.path)).then(|| format!("{}:{number}: {found}", file.path))
    }));
}

#[test]
fn every_golden_file_is_used_by_a_test() {
    let tree = Tree::read();
    assert_no_problems(tree.files.iter().filter(|file| file.path.contains("/golden/")).filter_map(|file| {
        let (package, rest) = file.path.split_once("/golden/")?;
        let package = package.split("/tests").next()?;
        // A test may name the file, or any folder that it lies in and that the test walks through.
        let parts: Vec<&str> = rest.split('/').collect();
        let folders = (1..parts.len()).map(|depth| format!("golden/{}", parts[..depth].join("/")));
        let stem = parts.last()?.split('.').next()?.to_owned();
        let names: Vec<String> = folders.chain([stem, "tests/golden\"".to_owned()]).collect();
        let in_package = |source: &&tree::File| source.path.starts_with(&format!("{package}/"));
        let refers_to_file =
            |source: &tree::File| names.iter().any(|name| source.text.contains(name.as_str()));
        let is_run = tree.rust().filter(in_package).any(refers_to_file);
        (!is_run).then(|| format!("{}: no test of {package} refers to this file or its folder", file.path))
    }));
}

#[test]
fn every_tidy_exception_names_an_existing_file() {
    let tree = Tree::read();
    let stale =
        exceptions::ALL.iter().filter(|(_, path, _)| !tree.files.iter().any(|file| file.path == *path));
    assert_no_problems(stale.map(|(check, path, _)| {
        format!("the exception from the check `{check}` names {path}, which no longer exists: remove it")
    }));
}
