//! The files with which a course begins, for each platform.
//!
//! ```text
//!   students/         what students get, with what makes GitHub or GitLab grade each push
//!   grader/           what grades on a server: the course without its solutions, and this program
//!   gradescope.zip    the same for Gradescope
//!   course.key        for `--key`; goes to nobody
//! ```
//!
//! What stands beside the course's own files is in `labs/grader/platforms`.

use std::io::{Cursor, Write as _};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use labs::report::text::say;
use labs::stamp::tree::{self, Files};
use labs::stamp::{Level, Open};
use zip::ZipWriter;
use zip::write::SimpleFileOptions;

use crate::key::Key;
use crate::seals::Seals;

/// Begins a course in the new folder `out`: of the one at `root`, of which `part` is graded first.
///
/// # Errors
/// A tree without solutions, a part that does not exist, or a folder that is not empty.
pub fn init(root: &Path, part: &str, level: Level, out: &Path) -> Result<()> {
    let platforms = root.join("labs/grader/platforms");
    ensure!(platforms.is_dir(), "{} is not the course's own tree", root.display());
    let stamper = level.stamper(root)?;
    let (_, first) = stamper.course().target("course")?;
    let first = first.first().context("a course has parts")?.id.clone();
    stamper.course().target(part)?;
    stamper.stamp(&Open::From(first.clone()), &out.join("students"), false)?;
    add(&platforms.join("students"), part, &out.join("students"))?;
    let stamper = level
        .stamper(root)?
        .with("labs/grader/", &["labs/grader/examples/", "labs/grader/platforms/", "labs/grader/tests/"]);
    stamper.stamp(&Open::From(first), &out.join("grader"), false)?;
    Seals::of(&stamper)?.write(&out.join("grader"))?;
    let grader = add(&platforms.join("grader"), part, &out.join("grader"))?;
    let archive = out.join("gradescope.zip");
    std::fs::write(&archive, pack(&grader)?)
        .with_context(|| format!("cannot write {}", archive.display()))?;
    Key::make(&out.join("course.key"))?;
    say(format!("{} is ready: docs/src/grading.md says how to go on", out.display()));
    Ok(())
}

/// Adds the files of a platform to a tree, and returns all that is there now. Scripts can be started.
fn add(platform: &Path, part: &str, tree: &Path) -> Result<Files> {
    let mut files = tree::files(tree, &[])?;
    tree::overlay(platform, part, &mut files)?;
    for content in files.values_mut().filter(|content| content.bytes.starts_with(b"#!")) {
        content.executable = true;
    }
    tree::write(&files, tree, true)?;
    Ok(files)
}

/// The files as a zip, with no folder around them.
fn pack(files: &Files) -> Result<Vec<u8>> {
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    for (file, content) in files {
        let mode = if content.executable { 0o755 } else { 0o644 };
        let name = file.to_str().with_context(|| format!("{} is no text", file.display()))?;
        archive.start_file(name, SimpleFileOptions::default().unix_permissions(mode))?;
        archive.write_all(&content.bytes)?;
    }
    Ok(archive.finish()?.into_inner())
}
