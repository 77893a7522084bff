//! Generates a `#[test]` function for each graded test, so that `cargo test`, nextest and editors find it. The
//! functions call the package `tests/graded`.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::Result;

use super::tree::{Content, Files};
use crate::config::CourseConfig;
use crate::manifest::{Course, Part};
use crate::test_names;

/// The generated file of a student tree that has a `#[test]` function for each graded test.
pub const CARGO_TESTS: &str = "tests/graded/tests/graded.rs";

/// Adds [`CARGO_TESTS`] to `files`, with the tests of those `parts` that the course grades.
pub fn add(
    root: &Path,
    config: &CourseConfig,
    course: &Course,
    parts: &[&Part],
    files: &mut Files,
) -> Result<()> {
    if !files.contains_key(Path::new("tests/graded/Cargo.toml")) {
        return Ok(());
    }
    let mut text = String::from("//! The graded tests, for `cargo test`. This file is generated.\n");
    for part in parts.iter().filter(|part| config.is_graded(course, part)) {
        let mut names = test_names::of_part(root, part)?;
        names.retain(|name| !config.dropped_tests.contains(&format!("{}::{name}", part.id)));
        write!(text, "\nmod {} {{\n    use graded_tests::run;\n", part.target().replace('-', "_"))?;
        for name in names {
            write!(
                text,
                "\n    #[test]\n    fn {name}() {{\n        run({:?}, {name:?});\n    }}\n",
                part.id
            )?;
        }
        text.push_str("}\n");
    }
    files.insert(CARGO_TESTS.into(), Content::new(text));
    Ok(())
}
