//! Connects `cargo test` in a student tree to the test harness in `tests/graded`, which documents the design.

use std::fmt::Write as _;
use std::path::Path;

use anyhow::{Result, ensure};
use course::added_tests;
use course::config::{self, CourseConfig, EXTENSION_TESTS};
use course::manifest::{Course, Hole, Part, hole_body};
use course::syntax::Crates;
use course::tasks::{self, Tasks};
use course::tree::{Content, Files};

use crate::workspace::{HARNESS, read};

/// The generated file of a student tree that has a `#[test]` function for each graded test.
pub const CARGO_TESTS: &str = "tests/graded/tests/graded.rs";
/// The generated file of a student tree that describes its graded parts to the test harness.
pub const CARGO_PARTS: &str = "tests/graded/src/parts.rs";

const TESTS_HEAD: &str = "\
//! The graded tests, for the buttons of an editor. This file is generated.

fn main() -> std::process::ExitCode {
    graded_tests::run_graded(None)
}
";
const PARTS_HEAD: &str = "\
//! The parts of this tree that students write. This file is generated.

use crate::part::Part;
";

/// Adds the tests of `parts` that `config` does not drop to `files`, and a target that runs them to each of the
/// `student_crates`. With `is_open_level`, the tests of the optional exercise are marked as ignored.
pub fn add_cargo_tests(
    root: &Path,
    config: &CourseConfig,
    student_crates: &Crates,
    parts: &[&Part],
    is_open_level: bool,
    files: &mut Files,
) -> Result<()> {
    if !files.contains_key(Path::new(CARGO_PARTS)) {
        return Ok(());
    }
    let course = Course::load(root)?;
    let (mut functions, mut table) = (TESTS_HEAD.to_owned(), PARTS_HEAD.to_owned());
    let folder = |name| Some((format!("tinykv-{name}"), student_crates.folder(name)?.parent()?));
    let crates = Vec::from_iter(course.student_crates().into_iter().filter_map(folder));
    write!(table, "\n#[rustfmt::skip]\npub const CRATES: &[(&str, &str)] = &{crates:?};\n")?;
    table += "\n#[rustfmt::skip]\npub const PARTS: &[Part] = &[\n";
    for part in parts {
        write!(functions, "\nmod {} {{\n    use graded_tests::run;\n", part.target().replace('-', "_"))?;
        let (mut tests, tasks) = (Vec::new(), Tasks::of(part)?);
        for name in config::test_names(root, part)? {
            let full_name = format!("{}::{name}", part.id);
            if config.dropped_tests.contains(&full_name) || added_tests::is_hidden(&full_name) {
                continue;
            }
            functions.push_str("\n    #[test]\n");
            let is_optional = is_open_level && EXTENSION_TESTS.contains(&full_name.as_str());
            if is_optional {
                functions.push_str("    #[ignore = \"optional exercise\"]\n");
            }
            let function = name.replace("::", "_");
            writeln!(functions, "    fn {function}() {{\n        run({:?}, {name:?});\n    }}", part.id)?;
            let task = tasks.of_test(&name);
            tests.push((name, is_optional, task));
        }
        functions.push_str("}\n");
        let is_optional =
            part.is_optional() && config.parts.is_none() && !config.weights.contains_key(&part.id);
        table += &describe([part, course.part(&part.id)?], is_optional, &tests, student_crates)?;
    }
    files.insert(CARGO_TESTS.into(), Content::new(functions));
    files.insert(CARGO_PARTS.into(), Content::new(table + "];\n"));
    add_targets(student_crates, files)
}

/// Returns the lines that name the first function of `part`.
fn first_step(part: &Part, student_crates: &Crates) -> Result<String> {
    let (tasks, part_command) = (Tasks::of(part)?, format!("make {}", part.target()));
    let Some(&hole) = tasks.holes(part).first() else { return Ok(format!("Next: run `{part_command}`.")) };
    Ok(format!(
        "Next: write {}, then run `{}`.\n  code  {}\n  read  docs/src/{}",
        hole.path,
        tasks.of_hole(hole).map_or(part_command, |task| tasks::command(part, task)),
        student_crates.locate(&hole.path)?.file.display(),
        if hole.handout.is_empty() { &part.handout } else { &hole.handout }
    ))
}

/// Returns the entry of `part` in [`CARGO_PARTS`]. `guided` is the same part with all of its functions.
fn describe(
    [part, guided]: [&Part; 2],
    is_optional: bool,
    tests: &[(String, bool, Option<usize>)],
    student_crates: &Crates,
) -> Result<String> {
    let package = |hole: &Hole| Some(format!("tinykv-{}", hole.path.split_once("::")?.0));
    let mut packages = Vec::from_iter(guided.holes.iter().filter_map(package));
    packages.dedup();
    let first_step = first_step(part, student_crates)?;
    let mut text = format!(
        "    Part {{\n        id: {:?},\n        packages: &{packages:?},\n        is_optional: {is_optional},\n        \
         first_step: {first_step:?},\n        holes: &[\n",
        part.id
    );
    for hole in &part.holes {
        writeln!(
            text,
            "            {:?},",
            (student_crates.locate(&hole.path)?.file, hole_body(part, hole)?)
        )?;
    }
    text += "        ],\n        tests: &[\n";
    for test in tests {
        writeln!(text, "            {test:?},")?;
    }
    Ok(text + "        ],\n    },\n")
}

/// Adds the test targets that start the harness to its own manifest, and to those of the `student_crates`.
fn add_targets(student_crates: &Crates, files: &mut Files) -> Result<()> {
    let mut replace = |folder: &Path, old: &str, new: &str| {
        let file = folder.join("Cargo.toml");
        let text = read(files, &file)?;
        ensure!(text.contains(old), "{} has no line `{}`", file.display(), old.trim());
        files.insert(file, Content::new(text.replacen(old, new, 1)));
        Ok(())
    };
    let targets = "\nharness = false\nbench = false\n\n[[test]]\nname = \"graded\"\nharness = false\n";
    replace(Path::new(HARNESS), "\ntest = false\nbench = false\n", targets)?;
    for folder in student_crates.folders().filter_map(Path::parent) {
        let harness = "../".repeat(folder.iter().count()) + HARNESS;
        let sections = format!(
            "# The graded tests. Cargo orders targets by name, so your own tests run first.\n[[test]]\n\
             name = \"zz_graded\"\npath = \"{harness}/one_crate.rs\"\nharness = false\n\n\
             [dev-dependencies.graded-tests]\npath = \"{harness}\"\ndefault-features = false\n\n[lib]\n"
        );
        // Students add to the dependencies and to the end of the file, where `make update` would report a conflict.
        replace(folder, "[lib]\n", &sections)?;
    }
    Ok(())
}
