//! Detects a student's changes to files outside the source folders that students work in. The grader ignores
//! such changes, so this module produces messages that tell the student.

use std::path::Path;

use course::handout;
use course::tree::MARK;

use super::sources::Sources;
use super::{Base, Effect, Note, Rules};

/// Files that cargo or rustup would obey if the student added them.
const BUILD_FILES: [&str; 5] =
    ["build.rs", "rust-toolchain", "rust-toolchain.toml", ".cargo/config", ".cargo/config.toml"];

/// The folder of the tests that students write for themselves. No graded build compiles it.
const STUDENT_TESTS: &str = "tests/scenarios/tests";

/// Returns a note for each changed or added file outside the students' source folders that the grader
/// ignores. Also returns whether the student's code may depend on one of these files to compile.
pub fn ignored_file_notes(rules: &Rules, base: &Base<'_>, submitted: &Sources) -> (Vec<Note>, bool) {
    let (mut notes, mut may_break_build) = (Vec::new(), false);
    for (file, bytes) in submitted.iter().filter(|(file, _)| !file.starts_with(STUDENT_TESTS)) {
        if rules.is_source(file) || file == Path::new(MARK) || file == Path::new(handout::FILE) {
            continue;
        }
        let is_above_crate = || file.iter().count() <= 3 && !rules.files().contains_key(file);
        let line = match base.files.get(file) {
            Some(original) if is_same(file, &original.bytes, bytes) => continue,
            Some(original) => first_difference(&original.bytes, bytes),
            None if BUILD_FILES.iter().any(|name| file.ends_with(name)) && is_above_crate() => 1,
            None => continue,
        };
        let affects_build = match file.to_str() {
            Some("Cargo.toml") => base.files.get(file).is_none_or(|original| {
                toml_settings(&original.bytes, &DEPENDENCIES) != toml_settings(bytes, &DEPENDENCIES)
            }),
            _ => file.ends_with("Cargo.toml") || file.ends_with("build.rs") || is_compiled(file),
        };
        let consequence = match affects_build {
            true if file.starts_with("tests") => {
                "The grader runs the course's tests, not your version of them."
            }
            true => "The grader uses the course's version, so your code must compile without this change.",
            false => "The grader does not use it, and changing this file costs no points.",
        };
        may_break_build |= affects_build;
        let message = format!("{}. {consequence}", base.describe_change("this file"));
        notes.push(Note::new(Effect::Ignored, file, Some(line), message));
    }
    (notes, may_break_build)
}

/// The tables of the workspace's `Cargo.toml` that define its dependencies. If a student has changed them,
/// the student's code may not compile with the course's `Cargo.toml`, which the grader uses.
const DEPENDENCIES: [&[&str]; 2] = [&["workspace", "dependencies"], &["patch"]];

fn is_compiled(file: &Path) -> bool {
    file.starts_with("proto") || file.starts_with("tests")
}

fn is_same(file: &Path, original: &[u8], submitted: &[u8]) -> bool {
    // The version and the members of the workspace depend on how a tree was stamped.
    let tables = [DEPENDENCIES[0], DEPENDENCIES[1], &["workspace", "lints"], &["profile"]];
    original == submitted
        || file == Path::new("Cargo.toml")
            && toml_settings(original, &tables) == toml_settings(submitted, &tables)
}

/// Parses `bytes` as TOML, and looks up one value for each entry of `tables`. An entry is a path of keys,
/// such as `["workspace", "dependencies"]`. A missing value is `None`.
fn toml_settings(bytes: &[u8], tables: &[&[&str]]) -> Vec<Option<toml::Value>> {
    let root = toml::from_slice::<toml::Table>(bytes).ok().map(toml::Value::Table);
    let lookup = |keys: &&[&str]| keys.iter().try_fold(root.as_ref()?, |value, key| value.get(key)).cloned();
    tables.iter().map(lookup).collect()
}

/// Returns the number of the first line that differs.
fn first_difference(left: &[u8], right: &[u8]) -> usize {
    let common = left.iter().zip(right).take_while(|(left, right)| left == right);
    common.filter(|(byte, _)| **byte == b'\n').count() + 1
}
