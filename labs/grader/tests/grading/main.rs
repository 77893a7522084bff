//! End-to-end tests of the grader on generated submissions. `make test-full` runs them.

#![allow(clippy::unwrap_used, clippy::disallowed_methods)]

mod accidents;
mod additions;
mod attacks;
mod blame;
mod class;
mod debugging;
mod git_class;
mod isolation;
mod ordinary;
mod publishing;
mod shell;
mod term;
mod update;

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use course::manifest::Course;
use course::tree;
use grader::submission::sandbox;
use stamper::{Open, Stamper};

/// The source folders that a submission contains.
const SOURCES: [&str; 3] = ["raft/src", "kv/src", "scheduler/src"];

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").canonicalize().unwrap()
}

/// Returns whether this kernel has Landlock. If it has not, reports a skip with `skip_message`.
fn can_grade(skip_message: &str) -> bool {
    sandbox::check().inspect_err(|error| launcher::skip(format!("{skip_message}: {error:#}"))).is_ok()
}

/// Writes a student tree in which all parts are solved to `folder`.
fn solve(folder: &Path) {
    let parts = Course::load(&root()).unwrap().parts.iter().map(|part| part.id.clone()).collect();
    Stamper::new(&root()).unwrap().stamp(&Open::AllBut(parts), folder, false).unwrap();
}

/// Creates `submission` from the source files of `tree`, by linking to them.
fn create_submission(tree: &Path, submission: &Path) {
    for source in SOURCES {
        for name in tree::names(&tree.join(source), &[]).unwrap() {
            let link = submission.join(source).join(&name);
            fs::create_dir_all(link.parent().unwrap()).unwrap();
            fs::hard_link(tree.join(source).join(name), link).unwrap();
        }
    }
}

/// Writes `text` to `file`, after deleting any existing file at that path. The files of a test submission are
/// hard links to a shared copy of the solution, so writing in place would modify that copy too.
fn write(file: &Path, text: &str) {
    fs::create_dir_all(file.parent().unwrap()).unwrap();
    let _ = fs::remove_file(file);
    fs::write(file, text).unwrap();
}

/// Returns a command line that runs the grader's subcommand `command` with this repository as the course.
fn grader(command: &str) -> Command {
    let mut grader = Command::new(env!("CARGO_BIN_EXE_grader"));
    grader.arg(command).arg("--course").arg(root());
    grader
}

/// Reads a number from the environment variable `name`, or returns `default`.
fn number(name: &str, default: usize) -> usize {
    std::env::var(name).map_or(default, |value| value.parse().expect("a number"))
}
