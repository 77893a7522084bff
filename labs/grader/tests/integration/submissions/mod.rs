//! Tests of how the grader reads submissions and applies the submission rules. None of them runs a compiler.

#![allow(clippy::disallowed_methods)]

mod additions;
mod agreement;
mod archives;
mod code;
mod later_parts;
mod older_trees;
mod trees;

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use course::handout;
use course::tree::{self, Files};
use grader::submission::prepare::{Prepared, Preparer};
use labs::submission::Effect;
use stamper::{Open, Stamper};
use tempfile::TempDir;

pub static GRADER: LazyLock<Preparer> = LazyLock::new(|| Preparer::new(&root()).unwrap());

/// A student tree in which part 2aa is solved.
static SOLVED_2AA: LazyLock<Files> = LazyLock::new(|| stamp(&Stamper::new(&root()).unwrap(), "2ab"));

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap()
}

fn stamp(stamper: &Stamper, from: &str) -> Files {
    handout::add_to(stamper.files(&Open::From(from.into())).unwrap().0).unwrap()
}

fn on_disk(files: &Files) -> TempDir {
    let dir = tempfile::tempdir().unwrap();
    tree::write(files, dir.path(), false).unwrap();
    dir
}

fn text(files: &Files, file: impl AsRef<Path>) -> &str {
    std::str::from_utf8(&files[file.as_ref()].bytes).unwrap()
}

fn append(file: &Path, text: &str) {
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    fs::write(file, fs::read_to_string(file).unwrap_or_default() + "\n" + text + "\n").unwrap();
}

fn replace(tree: &TempDir, file: &str, old: &str, new: &str) {
    let file = tree.path().join(file);
    let text = fs::read_to_string(&file).unwrap();
    assert!(text.contains(old), "{} has no `{old}`", file.display());
    fs::write(file, text.replacen(old, new, 1)).unwrap();
}

/// Returns the grader's notes about a submission that are of the kind `effect`, each formatted as its
/// location followed by its message.
fn notes(prepared: &Prepared, effect: Effect) -> String {
    let notes = prepared.assembly.notes.iter().filter(|note| note.effect == effect);
    notes.map(|note| format!("{} {}\n", note.at, note.message)).collect()
}
