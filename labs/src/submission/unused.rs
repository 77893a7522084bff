//! Finds other versions of a student's files that the build does not use. A web upload leaves such copies, as
//! `election (1).rs` or inside `handin.zip`.

use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::path::Path;

use course::handout;
use course::syntax::is_rust;
use course::tree::Files;

use super::sources::Sources;
use super::{Effect, Note, Rules};

/// The start of the note about such a copy.
pub const MESSAGE: &str = "This file is not graded, but looks like another version of";
/// The folder of a course tree in which the instructor hands out notes and released solutions.
pub const DOCS: &str = "docs";
/// The archive that `make handin` writes into the top folder of a student's tree.
pub const HANDIN: &str = "handin.zip";

/// A copy has at least this percentage of the original's distinct lines, and at least [`SHARED_LINES_MIN`] of them.
const SHARED_PERCENT_MIN: usize = 50;
const SHARED_LINES_MIN: usize = 5;
/// The maximum number of unused files that are compared.
const COMPARED_MAX: usize = 200;

/// Returns a note for each student's file below `roots` of which `submitted` has another version that is not among the
/// `graded` files. A version that was `handed_out` does not count, nor does one with more unwritten functions.
pub(super) fn notes(
    rules: &Rules,
    submitted: &Sources,
    [graded, handed_out]: [&Files; 2],
    roots: &BTreeSet<&Path>,
) -> Vec<Note> {
    let is_unused = |file: &Path| {
        is_rust(file)
            && !file.starts_with(DOCS)
            && !graded.contains_key(file)
            && !handed_out.contains_key(file)
    };
    let mut unused = Vec::from_iter(submitted.iter().filter(|(file, _)| is_unused(file)));
    if unused.is_empty() {
        return Vec::new();
    }
    let known =
        HashSet::<&[u8]>::from_iter(graded.values().chain(handed_out.values()).map(|file| &*file.bytes));
    unused.retain(|(_, bytes)| !known.contains(bytes));
    let originals = graded
        .iter()
        .filter(|(file, _)| rules.is_students(file) && roots.iter().any(|root| file.starts_with(root)));
    let originals = Vec::from_iter(originals.map(|(file, content)| (file, distinct_lines(&content.bytes))));
    let mut notes = BTreeMap::new();
    for (copy, bytes) in unused.into_iter().take(COMPARED_MAX) {
        let lines = distinct_lines(bytes);
        let original = originals.iter().find(|(_, original)| {
            let shared = original.intersection(&lines).count();
            shared >= SHARED_LINES_MIN && shared * 100 >= original.len() * SHARED_PERCENT_MIN
        });
        if let Some((file, _)) =
            original.filter(|(file, _)| unwritten(bytes) <= unwritten(&graded[*file].bytes))
        {
            let message =
                format!("{MESSAGE} {}. Keep the right version there, and delete this one.", file.display());
            notes.entry(file).or_insert_with(|| Note::new(Effect::Ignored, copy, None, message));
        }
    }
    notes.into_values().collect()
}

/// Adds the files of the [`HANDIN`] archive at `root` that have fewer unwritten functions than those of `sources`. In a
/// student's own tree, the other differences are only newer edits.
pub(crate) fn add_finished_files_of_handin(root: &Path, sources: &mut Sources) -> anyhow::Result<()> {
    let archive = std::fs::read(root.join(HANDIN)).ok().and_then(|bytes| handout::unpack(&bytes).ok());
    for (file, content) in archive.into_iter().flatten() {
        if is_rust(&file)
            && sources.get(&file).is_some_and(|graded| unwritten(&content.bytes) < unwritten(graded))
        {
            sources.add(&Path::new(HANDIN).join(file), &mut &*content.bytes)?;
        }
    }
    Ok(())
}

fn unwritten(source: &[u8]) -> usize {
    String::from_utf8_lossy(source).matches("todo!(").count()
}

/// Returns the distinct lines of a text without their indentation. Very short lines such as `}` are left out,
/// because they occur in every text.
pub fn distinct_lines(text: &[u8]) -> BTreeSet<&[u8]> {
    text.split(|byte| *byte == b'\n').map(<[u8]>::trim_ascii).filter(|line| line.len() > 7).collect()
}
