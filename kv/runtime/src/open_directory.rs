//! Notices that a running server has lost its directory.
//!
//! Writes to an open file succeed even after the file was deleted. Without this check, a server would
//! acknowledge data that its next start cannot find.

use std::fs::{self, File, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use anyhow::{Context, Result, ensure};

/// The text in every error of [`OpenDirectory::check`]. Such an error needs an administrator.
pub const LOST: &str = "was deleted, replaced or unmounted";

/// A directory that a server uses.
#[non_exhaustive]
pub struct OpenDirectory {
    path: PathBuf,
    /// While the directory is open, no other can get its inode number.
    file: File,
    /// The directory that must hold a journal, if this one is part of a database.
    journals: Option<PathBuf>,
}

impl OpenDirectory {
    /// Opens the directory `path`.
    ///
    /// # Errors
    /// The directory cannot be opened.
    pub fn open(path: PathBuf) -> Result<OpenDirectory> {
        let file = File::open(&path).with_context(|| format!("cannot open {}", path.display()))?;
        Ok(OpenDirectory { path, file, journals: None })
    }

    /// Opens the directory of the tables of the fjall database at `path`. Its journal is checked too.
    ///
    /// # Errors
    /// The directory cannot be opened.
    pub fn of_database(path: &Path) -> Result<OpenDirectory> {
        Ok(OpenDirectory { journals: Some(path.to_owned()), ..OpenDirectory::open(path.join("keyspaces"))? })
    }

    /// Checks that the path still leads to the directory that was opened.
    ///
    /// # Errors
    /// The directory or the journal is lost.
    pub fn check(&self) -> Result<()> {
        let identity = |metadata: Metadata| (metadata.dev(), metadata.ino());
        let lost = |what: &str, path: &Path| {
            format!(
                "{what} {} {LOST}: mount its disk again, or see \"Troubleshooting\" in the book",
                path.display()
            )
        };
        let is_same =
            fs::metadata(&self.path).and_then(|now| Ok(identity(now) == identity(self.file.metadata()?)));
        ensure!(
            is_same.with_context(|| lost("the directory", &self.path))?,
            lost("the directory", &self.path)
        );
        // Listing a directory also fails if the process is out of file descriptors, which loses no data.
        if let Some(path) = &self.journals
            && let Ok(entries) = fs::read_dir(path)
        {
            let has_journal = entries.flatten().any(|entry| entry.path().extension() == Some("jnl".as_ref()));
            ensure!(has_journal, lost("the journal in", path));
        }
        Ok(())
    }
}
