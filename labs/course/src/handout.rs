//! The *handout*: a packed copy of a student tree in the state in which the student received it.
//!
//! Every generated student tree contains such a copy of itself. The copy shows which files the student has
//! changed, even after a newer release of the course. It also lets the student build locally what the grader
//! would build.

use std::io::{Cursor, Read as _, Write as _};
use std::path::Path;

use anyhow::{Context, Result, ensure};
use serde::Deserialize;
use zip::write::SimpleFileOptions;
use zip::{ZipArchive, ZipWriter};

use crate::tree::{self, Content, Files};

/// The path, in a student tree, of the zip archive that holds the tree's original files.
pub const FILE: &str = "labs/handout.zip";
/// The newest format version of `labs/stamped.toml` ([`Mark`]) and of `labs/handout.zip` that this program
/// can read.
pub const FORMAT: u32 = 1;
/// Maximum unpacked size, in bytes, of the archive with a student tree's original files: about ten times the
/// actual size.
const BYTES_MAX: u64 = 64 << 20;

/// The contents of `labs/stamped.toml`, a file in the starter code that students receive. It records the
/// course release and the options with which that code was generated.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Mark {
    /// The version number of the starter code's format. It is 0 for a tree without `labs/handout.zip`.
    pub format: u32,
    /// The course release that the tree was generated from: a git commit, or a hash of the files if the
    /// course is not a git repository.
    pub release: Option<String>,
    /// The difficulty level of the starter code: `guided` (students fill in function bodies) or `open` (they
    /// also design the internals). A tree that records none is guided.
    pub level: Option<String>,
    /// The ids of the parts that the student writes.
    pub open: Vec<String>,
    /// Whether the solutions of all solved parts are obfuscated, so that students do not read them by
    /// accident.
    pub sealed: bool,
}

impl Mark {
    /// Parses the contents of `labs/stamped.toml`. Returns `None` if they are invalid.
    pub fn parse(bytes: &[u8]) -> Option<Mark> {
        toml::from_slice(bytes).ok()
    }

    /// Reads how the tree at `root` was handed out. The course's own tree has no open part.
    pub fn of_tree(root: &Path) -> Mark {
        std::fs::read(root.join(tree::MARK)).ok().and_then(|bytes| Mark::parse(&bytes)).unwrap_or_default()
    }

    /// Returns whether the tree is of the open level, at which students get only the interfaces and design
    /// the rest.
    pub fn is_open_level(&self) -> bool {
        self.level.as_deref() == Some("open")
    }
}

/// Returns the files of a student tree, plus `labs/handout.zip`, an archive of their original state.
///
/// # Errors
/// A file name is not UTF-8.
pub fn add_to(mut files: Files) -> Result<Files> {
    files.insert(FILE.into(), Content::new(pack(&files)?));
    Ok(files)
}

/// Packs the `files` of a student tree into a zip archive. The book and all other Markdown files are left
/// out, because a build does not need them.
///
/// # Errors
/// A file name is not UTF-8.
pub fn pack(files: &Files) -> Result<Vec<u8>> {
    let is_book = |file: &Path| {
        file.starts_with("docs/src") || file.extension().is_some_and(|extension| extension == "md")
    };
    let mut files = files.clone();
    files.retain(|file, _| !is_book(file));
    zip(&files)
}

/// Writes `files` as a zip archive. The same files always give the same bytes.
///
/// # Errors
/// A file name is not UTF-8.
pub fn zip(files: &Files) -> Result<Vec<u8>> {
    let mut archive = ZipWriter::new(Cursor::new(Vec::new()));
    for (file, content) in files {
        let name = file
            .to_str()
            .with_context(|| format!("the name {} is not UTF-8: rename the file", file.display()))?;
        let mode = if content.executable { 0o755 } else { 0o644 };
        archive.start_file(name, SimpleFileOptions::default().unix_permissions(mode))?;
        archive.write_all(&content.bytes)?;
    }
    Ok(archive.finish()?.into_inner())
}

/// Unpacks `labs/handout.zip`, the archive of a student tree's original files, into memory.
///
/// # Errors
/// The archive is damaged or too large, or a name leads out of the tree.
pub fn unpack(bytes: &[u8]) -> Result<Files> {
    let mut archive = ZipArchive::new(Cursor::new(bytes))?;
    let (mut files, mut bytes_left) = (Files::new(), BYTES_MAX);
    for index in 0..archive.len() {
        let entry = archive.by_index(index)?;
        if entry.is_dir() {
            continue;
        }
        let name = entry
            .enclosed_name()
            .context("cannot unpack the zip archive: a path in it leads outside the destination folder")?;
        let executable = entry.unix_mode().is_some_and(|mode| mode & 0o111 != 0);
        let mut bytes = Vec::new();
        bytes_left -= entry.take(bytes_left).read_to_end(&mut bytes)? as u64;
        ensure!(bytes_left > 0, "the archive unpacks to more than {} MiB", BYTES_MAX >> 20);
        files.insert(name, Content { bytes, executable });
    }
    Ok(files)
}
