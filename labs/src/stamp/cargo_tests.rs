//! Generates a `#[test]` function for each graded test, so that `cargo test`, nextest and editors find it.
//! The functions call the package `tests/graded`.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::Result;

use super::tree::{Content, Files};
use crate::added_tests;
use crate::config::{self, CourseConfig, EXTENSION_TESTS};
use crate::manifest::Part;

/// The generated file of a student tree that has a `#[test]` function for each graded test.
pub const CARGO_TESTS: &str = "tests/graded/tests/graded.rs";

/// Adds [`CARGO_TESTS`] to `files`, with the tests of `parts` that `config` does not drop. With
/// `is_open_level`, the tests of the optional exercise are marked as ignored.
pub fn add_cargo_tests(
    root: &Path,
    config: &CourseConfig,
    parts: &[&Part],
    is_open_level: bool,
    files: &mut Files,
) -> Result<()> {
    if !files.contains_key(Path::new("tests/graded/Cargo.toml")) {
        return Ok(());
    }
    let mut text = String::from("//! The graded tests, for `cargo test`. This file is generated.\n");
    for part in parts {
        write!(text, "\nmod {} {{\n    use graded_tests::run;\n", part.target().replace('-', "_"))?;
        for name in config::test_names(root, part)? {
            let full_name = format!("{}::{name}", part.id);
            if config.dropped_tests.contains(&full_name) || added_tests::is_hidden(&full_name) {
                continue;
            }
            text.push_str("\n    #[test]\n");
            if is_open_level && EXTENSION_TESTS.contains(&full_name.as_str()) {
                text.push_str("    #[ignore = \"optional exercise\"]\n");
            }
            let function = name.replace("::", "_");
            writeln!(text, "    fn {function}() {{\n        run({:?}, {name:?});\n    }}", part.id)?;
        }
        text.push_str("}\n");
    }
    files.insert(CARGO_TESTS.into(), Content::new(text));
    Ok(())
}
