//! Finds out whether stored data exists. `Path::exists` is false for every error, so a passing fault would
//! make the grader start again with nothing, and overwrite what it has.

use std::io::ErrorKind::{NotADirectory, NotFound};
use std::path::Path;

use anyhow::{Context, Result, ensure};

/// Returns whether `path` exists. Fails if that is unknown, or if the path leads through a link without a
/// target, as to a volume that is not mounted.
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
