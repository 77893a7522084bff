//! `lab check`: verifies that the function lists in `labs/parts` match the source, and that generating a
//! student tree changes only the functions that students write.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};

use anyhow::Result;
use course::manifest::{ALLOW_UNUSED, Part};
use course::syntax::{Crates, is_rust};
use course::tree::{self, MARK};
use course::{edit, handout};
use progress::Progress;
use stamper::{CARGO_PARTS, CARGO_TESTS, Open, Stamper};

use super::{matrix, planted, switchable, text};

/// Checks that the course's data files still match the source code that they refer to. These files list the
/// functions that students write, planted bugs, and alternative correct solutions.
///
/// Also checks that starter code can be generated for a student who begins at any course part, and that its
/// text is true and complete.
pub fn check(root: &Path) -> Result<u8> {
    let progress = Progress::new("checking", 0);
    let (stamper, both_levels) = (Stamper::new(root)?, Stamper::new(root)?.with_holes_of_both_levels()?);
    progress.detail("the planted bugs and variants");
    let mut problems = switchable::complaints(root, &both_levels)?;
    problems.extend(matrix::complaints(root, &both_levels)?);
    problems.extend(unlisted_files(root, &both_levels)?);
    for part in &stamper.course().parts {
        progress.detail(format!("the student tree of part {}", part.id));
        problems.extend(round_trip(root, &stamper, &Open::From(part.id.clone()))?);
    }
    progress.detail("the text that students read");
    // This also makes the stamper resolve every item that the open level lists.
    problems.extend(text::complaints(root)?);
    progress.finish();
    for problem in &problems {
        println!("  ✘ {problem}");
    }
    let parts = &stamper.course().parts;
    let holes: usize = parts.iter().map(|part| part.holes.len()).sum();
    let injections = switchable::injections(root, &stamper)?.len() - holes;
    println!(
        "check: {} parts, {holes} functions for students to write, {injections} planted bugs and correct \
         variants: {} problems found",
        parts.len(),
        problems.len()
    );
    Ok(u8::from(!problems.is_empty()))
}

/// Reports source files that `labs/parts` does not account for. Each file must either contain a function that
/// students write, or be in a `restore` list, which makes the grader use the course's version. A submission
/// could change any other file, and with it the code that the tests rely on.
fn unlisted_files(root: &Path, stamper: &Stamper) -> Result<Vec<String>> {
    let mut listed = BTreeSet::new();
    for part in &stamper.course().parts {
        listed.extend(part.restore.iter().map(PathBuf::from));
        for hole in &part.holes {
            listed.insert(stamper.crates().locate(&hole.path)?.file);
        }
    }
    let out = root.join("target/stamped/check");
    stamper.stamp(&Open::AllBut(Vec::new()), &out, true)?;
    let (files, student_crates) = (tree::files(&out, &[])?.into_keys(), stamper.student_crates());
    let unlisted = files.filter(|file| student_crates.module_of(file).is_some() && !listed.contains(file));
    Ok(unlisted
        .map(|file| {
            format!(
                "{} has no hole (a function that students write), and no part lists it as a \
                 provided file: add it to `restore` of a part in labs/parts",
                file.display()
            )
        })
        .collect())
}

/// Generates a student tree, puts the reference solution back into its unsolved functions, and reports files
/// that then differ from the reference.
pub(crate) fn round_trip(root: &Path, stamper: &Stamper, open: &Open) -> Result<Vec<String>> {
    let out = root.join("target/stamped/check");
    stamper.stamp(open, &out, true)?;
    let parts = stamper.open_parts(open)?;
    let mut stamped = tree::files(&out, &[])?;
    let filled = fill_in_solution(stamper, &parts, &out)?;
    for (file, text) in filled {
        let lines = text.split_inclusive('\n').filter(|line| line.trim() != ALLOW_UNUSED);
        stamped.insert(file, tree::Content::new(String::from_iter(lines)));
    }
    let mut problems = Vec::new();
    for (file, content) in &stamped {
        let is_rewritten = file.ends_with("Cargo.toml")
            || file.ends_with("Cargo.lock")
            || [MARK, handout::FILE, CARGO_TESTS, CARGO_PARTS].map(Path::new).contains(&file.as_path())
            || file.extension().is_some_and(|e| e == "md")
            || root.join("labs/overlay").join(file).exists();
        if is_rewritten {
            continue;
        }
        let expected = match is_rust(file) && stamper.crates().module_of(file).is_some() {
            true => expected_file(stamper, &parts, file)?.into_bytes(),
            false => std::fs::read(root.join(file)).unwrap_or_default(),
        };
        if expected != content.bytes {
            problems.push(format!(
                "in the generated student tree, {} differs from the reference solution outside the \
                 functions that students write (unsolved parts: {open:?})",
                file.display()
            ));
        }
    }
    Ok(problems)
}

/// Fills the reference solution into the starter code in the folder `out`, as a perfect student would. Solves
/// the functions of the course parts `parts`, and returns the new text of each changed file.
fn fill_in_solution(stamper: &Stamper, parts: &[&Part], out: &Path) -> Result<BTreeMap<PathBuf, String>> {
    let paths = parts.iter().flat_map(|part| &part.holes).map(|hole| &hole.path);
    let bodies = paths.map(|path| Ok((path.clone(), stamper.crates().body(path)?)));
    planted::hand_written(out, &Crates::find(out)?, &bodies.collect::<Result<_>>()?)
}

/// Returns a file of the reference solution without the helpers and tests that are removed from student
/// trees.
fn expected_file(stamper: &Stamper, parts: &[&Part], file: &Path) -> Result<String> {
    let text = stamper.read(file)?;
    let mut removals = Vec::new();
    for dropped in parts.iter().flat_map(|part| &part.drops) {
        let place = stamper.crates().locate(&dropped.path)?;
        if place.file == file {
            removals.push(edit::Edit::removal(&text, place.item));
        }
    }
    let text = edit::ignore_doc_tests(&edit::apply_formatted(&text, &removals)?);
    Ok(if text.contains("#[cfg(test)]") { edit::without_tests(&text)?.0 } else { text })
}
