//! Identifies the tests that gave a result, so that the gradebook does not mix results of different tests.

use std::path::Path;

use anyhow::Result;
use course::config::{self, CourseConfig};
use course::manifest::Part;
use course::tree;
use serde::{Deserialize, Serialize};

/// The text that precedes the version at the end of a result's digest.
const MARKER: &str = "-tests-";

/// The version of the tests of one assignment.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TestVersion {
    /// A hash of the instructor's choices for the assignment's parts: dropped tests, added tests and partial credit.
    pub selection: String,
    /// A hash of the suites and the given code. A change to them may concern only other parts.
    pub code: String,
}

impl TestVersion {
    /// Returns the version of the tests of `parts` in the course at `root`. `all_parts` are the parts of the
    /// course.
    pub fn of(
        root: &Path,
        config: &CourseConfig,
        parts: &[&Part],
        all_parts: &[Part],
    ) -> Result<TestVersion> {
        let (mut selection, mut code) = (blake3::Hasher::new(), blake3::Hasher::new());
        let added = config::added_tests(root)?;
        for part in parts {
            let mut dropped = config.dropped_tests.clone();
            dropped.retain(|name| name.starts_with(&format!("{}::", part.id)));
            dropped.sort();
            selection.update(format!("{dropped:?} {} {}", part.share, part.points).as_bytes());
            for test in added.iter().filter(|test| test.part == part.id) {
                selection.update(format!("{} {}", test.name, test.points).as_bytes());
                hash_code(&mut selection, &root.join(test.file()));
            }
        }
        let last = parts.iter().map(|part| part.order).max();
        let earlier = all_parts.iter().filter(|part| Some(part.order) <= last);
        let mut files = Vec::from_iter(earlier.flat_map(|part| &part.restore).map(|file| root.join(file)));
        // Every suite uses the harness, and the cluster's uses Raft's checkers.
        for package in ["harness", "raft"].into_iter().chain(Part::suites(parts)) {
            let folder = root.join("tests").join(package).join("src");
            files.extend(tree::names(&folder, &[])?.iter().map(|name| folder.join(name)));
        }
        let files = files.iter().filter(|file| file.extension().is_some_and(|end| end == "rs"));
        files.for_each(|file| hash_code(&mut code, file));
        let [selection, code] = [selection, code].map(|hasher| hasher.finalize().to_hex()[..8].to_owned());
        Ok(TestVersion { selection, code })
    }

    /// Returns `digest` with this version at its end.
    pub fn append_to(&self, digest: &str) -> String {
        format!("{digest}{MARKER}{}-{}", self.selection, self.code)
    }

    /// Returns the version at the end of a result's `digest`. Releases before 0.5.0 recorded none.
    pub fn in_digest(digest: &str) -> Option<TestVersion> {
        let (selection, code) = digest.split_once(MARKER)?.1.split_once('-')?;
        Some(TestVersion { selection: selection.to_owned(), code: code.to_owned() })
    }
}

/// Hashes the Rust source `file` without its lines of comments, whose correction changes no result. A tree need not
/// have the file.
fn hash_code(hasher: &mut blake3::Hasher, file: &Path) {
    let text = std::fs::read_to_string(file).unwrap_or_default();
    for line in text.lines().map(str::trim).filter(|line| !line.starts_with("//")) {
        hasher.update(line.as_bytes());
    }
}
