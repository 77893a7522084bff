//! Small file operations that several commands share.

use std::path::{Path, PathBuf};

use anyhow::{Context, Result};

/// Returns the text of `file`.
///
/// # Errors
/// The file cannot be read, or is not UTF-8. The error names it.
pub fn read_text(file: impl AsRef<Path>) -> Result<String> {
    let file = file.as_ref();
    std::fs::read_to_string(file).with_context(|| format!("cannot read {}", file.display()))
}

/// Returns whether the name of `file` starts with a dot, as the files do that desktops and editors leave behind.
pub(crate) fn is_hidden(file: &Path) -> bool {
    file.file_name().is_some_and(|name| name.as_encoded_bytes().starts_with(b"."))
}

/// Changes the working directory to the top folder of the enclosing tree, and returns that folder.
///
/// # Errors
/// The working directory is not in a tree of the course.
pub fn enter_root() -> Result<PathBuf> {
    let current_dir = std::env::current_dir()?;
    let root = current_dir.ancestors().find(|folder| folder.join("labs/parts").is_dir());
    let root = root.context("run this command inside a TinyKV tree: no parent folder has labs/parts")?;
    std::env::set_current_dir(root)?;
    Ok(root.into())
}
