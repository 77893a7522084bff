//! Checks for stored files and replaces them, so that a fault of the disk loses no data.

use std::io::ErrorKind::{NotADirectory, NotFound};
use std::path::Path;

use anyhow::{Context, Result, ensure};

/// Returns whether `path` exists. Fails if that is unknown, or if the path leads through a link without a
/// target, as to a volume that is not mounted.
///
/// `Path::exists` is false for every error, so a passing fault would make the grader start again with nothing, and
/// overwrite what it has.
pub fn exists(path: &Path) -> Result<bool> {
    let unknown = || format!("cannot access {}", path.display());
    let is_found = |result: std::io::Result<std::fs::Metadata>| match result {
        Ok(_) => Ok(true),
        Err(error) if [NotFound, NotADirectory].contains(&error.kind()) => Ok(false),
        Err(error) => Err(error).with_context(unknown),
    };
    if is_found(path.metadata())? {
        return Ok(true);
    }
    ensure!(
        !is_found(path.symlink_metadata())?,
        "{} is a link whose target is missing: restore that",
        path.display()
    );
    path.parent().map(exists).transpose()?;
    Ok(false)
}

/// Writes a file atomically, so that a reader sees either the old or the complete new contents.
///
/// # Errors
/// The file cannot be written.
pub fn put(file: &Path, text: &str) -> Result<()> {
    let unwritable = || format!("cannot write {}", file.display());
    // Write to a device directly, because a rename would replace it.
    if exists(file)? && !file.metadata().with_context(unwritable)?.is_file() {
        return std::fs::write(file, text).with_context(unwritable);
    }
    let mut temp_path = file.as_os_str().to_owned();
    temp_path.push(".fresh");
    std::fs::write(&temp_path, text).and_then(|()| std::fs::rename(&temp_path, file)).with_context(unwritable)
}

/// Deletes `file`, if it exists.
pub fn remove(file: &Path) -> Result<()> {
    match std::fs::remove_file(file) {
        Err(error) if error.kind() == NotFound => Ok(()),
        result => result.with_context(|| format!("cannot delete {}", file.display())),
    }
}
