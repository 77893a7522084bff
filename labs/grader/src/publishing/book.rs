//! Builds the book that students receive. It is built from their tree, so it cannot show a solution that they
//! do not have.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use anyhow::{Context, Result, ensure};
use course::tree::{self, Files};
use labs::report::text::say;

/// The folder of the built book in a student tree.
pub const FOLDER: &str = "book";

/// Adds the built book to the student tree `files`, which comes from the course at `root`. If the book cannot
/// be built, prints the cause and leaves it out, because a correction to the code must still reach the
/// students.
pub fn add_book_to(root: &Path, files: &mut Files) {
    say("Building the students' book. The first time, this compiles mdBook, which takes a few minutes.");
    match build(root, files) {
        Ok(book) => {
            files.extend(book.into_iter().map(|(file, content)| (Path::new(FOLDER).join(file), content)))
        }
        Err(error) => anstream::eprintln!(
            "grader: warning: the students' book was not built: {error:#}. Fix the cause, and run \
             `make publish`."
        ),
    }
}

fn build(root: &Path, files: &Files) -> Result<Files> {
    let temp_dir = tempfile::tempdir()?;
    tree::write(files, temp_dir.path(), false)?;
    let output = Command::new(compile_builder(root)?)
        .current_dir(&temp_dir)
        .output()
        .context("cannot run the book's builder")?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr).trim_end());
    tree::files(&temp_dir.path().join("target/book"), &[])
}

/// Compiles the book's builder in the course at `root`, and returns the path of the program.
fn compile_builder(root: &Path) -> Result<PathBuf> {
    let mut cargo = Command::new("sh");
    cargo.args(["labs/cargo", "build", "--profile=quick", "-p", "book", "--bin", "book"]);
    cargo.arg("--message-format=json-render-diagnostics").current_dir(root).stderr(Stdio::inherit());
    let output = cargo.output().context("cannot run cargo")?;
    let messages = serde_json::Deserializer::from_slice(&output.stdout).into_iter::<serde_json::Value>();
    let programs = messages
        .map_while(Result::ok)
        .filter_map(|message| message["executable"].as_str().map(PathBuf::from));
    programs.last().filter(|_| output.status.success()).context("its builder does not compile")
}
