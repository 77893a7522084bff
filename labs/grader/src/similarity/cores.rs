//! Recognises a copy of one of the other solutions that the course's repository has, in `labs/cores`.
//!
//! Such a solution consists of whole files and a patch. Only the token sequences that the reference solution and the
//! starter code lack are compared, because the contracts make all solutions share some.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result};
use course::tree::{self, Content, Files};
use serde::Deserialize;

use super::reference::sequences;
use super::winnowing::{self, Prints};

const FOLDER: &str = "labs/cores";
/// The percentage of a part's sequences that a copy of it has, and their least number. Independent solutions of short
/// functions share over half.
const PART_MIN: (usize, usize) = (75, 40);
/// The same for the shorter of a submission and the whole solution.
const WHOLE_MIN: (usize, usize) = (60, 200);

#[derive(Deserialize)]
struct Manifest {
    parts: Vec<String>,
}

/// The token sequences of one solution.
pub struct Core {
    /// Its folder in the course.
    pub name: String,
    /// Those in the top folders of the graded parts.
    all: Prints,
    folders: BTreeSet<PathBuf>,
    /// Those that its patch puts into the holes of each graded part.
    parts: Vec<Prints>,
}

impl Core {
    /// Reads the solutions in the course at `root` that solve any of `parts`, each of which is given with the files of its
    /// reference solution. `given` has the sequences that are not compared.
    pub fn read_all(root: &Path, parts: &[(&String, &Files)], given: &Prints) -> Result<Vec<Core>> {
        let mut cores = Vec::new();
        for folder in std::fs::read_dir(root.join(FOLDER)).into_iter().flatten().flatten() {
            let Ok(manifest) = course::read_text(folder.path().join("core.toml")) else { continue };
            let name = format!("{FOLDER}/{}", folder.file_name().display());
            let manifest: Manifest = toml::from_str(&manifest).with_context(|| format!("in {name}"))?;
            let parts = Vec::from_iter(parts.iter().filter(|(id, _)| manifest.parts.contains(id)));
            if parts.is_empty() {
                continue;
            }
            let files = parts.iter().flat_map(|(_, files)| files.keys());
            let folders =
                BTreeSet::from_iter(files.filter_map(|file| Some(PathBuf::from(file.iter().next()?))));
            let patch = course::read_text(folder.path().join("solution.patch")).unwrap_or_default();
            let (mut all, mut by_part) =
                (sequences(&tree::files(&folder.path(), &[])?), vec![Prints::new(); parts.len()]);
            for (hunk, added) in hunks(&patch) {
                for ((id, _), prints) in parts.iter().zip(&mut by_part) {
                    if [format!("todo!(\"{id}:"), format!("// {id}: yours")]
                        .iter()
                        .any(|hole| hunk.contains(hole))
                    {
                        prints.extend(added.clone());
                    }
                }
                all.extend(added);
            }
            for prints in by_part.iter_mut().chain([&mut all]) {
                prints.retain(|hash, (file, _)| !given.contains_key(hash) && is_in(&folders, file));
            }
            cores.push(Core { name, all, folders, parts: by_part });
        }
        Ok(cores)
    }

    /// Compares the sequences of a submission, except the given ones, with the solution. If it is a copy, returns their
    /// similarity in percent, and the location of the longest shared passage in both.
    pub fn find_in(&self, submitted: &Prints) -> Option<(usize, [String; 2])> {
        let size = submitted.values().filter(|(file, _)| is_in(&self.folders, file)).count();
        let parts = self.parts.iter().map(|part| (part, part.len(), PART_MIN));
        let candidates = parts.chain([(&self.all, self.all.len().min(size), WHOLE_MIN)]);
        let matches = candidates.filter_map(|(prints, size, (percent_min, shared_min))| {
            let shared = prints.keys().filter(|hash| submitted.contains_key(hash)).count();
            let percent = (shared * 100 / size.max(1)).min(100);
            (shared >= shared_min && percent >= percent_min)
                .then(|| (percent, winnowing::longest_shared_passage(submitted, prints, &|_| true)))
        });
        matches.max()
    }
}

fn is_in(folders: &BTreeSet<PathBuf>, file: &Path) -> bool {
    folders.iter().any(|folder| file.starts_with(folder))
}

/// Returns the text of each hunk of `patch`, with the sequences from its first to its last added line.
fn hunks(patch: &str) -> impl Iterator<Item = (&str, Prints)> {
    let files = patch.split("\n+++ b/").skip(1).filter_map(|section| section.split_once('\n'));
    files.flat_map(|(file, section)| {
        let hunks = section.split("\ndiff --git ").take(1).flat_map(|hunks| hunks.split("\n@@ "));
        hunks.filter_map(move |hunk| {
            let start: usize = hunk.split_once(" +")?.1.split([',', ' ']).next()?.parse().ok()?;
            let lines = Vec::from_iter(hunk.lines().skip(1).filter(|line| !line.starts_with(['-', '\\'])));
            let is_added = |line: &&str| line.starts_with('+');
            let (first, last) = (lines.iter().position(is_added)?, lines.iter().rposition(is_added)?);
            let code =
                Vec::from_iter(lines[first..=last].iter().map(|line| line.get(1..).unwrap_or_default()));
            // A hunk may close a block that it does not open, and no sequence has braces.
            let text = "\n".repeat(start + first - 1) + &code.join("\n").replace(['{', '}'], " ");
            Some((hunk, sequences(&Files::from([(file.into(), Content::new(text))]))))
        })
    })
}
