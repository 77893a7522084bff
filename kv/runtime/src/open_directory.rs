//! Notices that a running server has lost its files.
//!
//! Writes to an open file succeed even after the file was deleted or replaced. Without this check, a server would
//! acknowledge data that its next start cannot find.

use std::fmt;
use std::fs::{self, File, Metadata};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use anyhow::{Context, Result, ensure};

/// The text in every error of [`OpenDirectory::check`].
pub const LOST: &str = "was deleted, replaced or unmounted";

/// The error of [`OpenDirectory::check`]. It needs an administrator.
#[derive(Debug)]
#[non_exhaustive]
pub struct LostFile(PathBuf);

impl fmt::Display for LostFile {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            formatter,
            "{} {LOST}: mount its disk again, or see \"Troubleshooting\" in the book",
            self.0.display()
        )
    }
}

impl std::error::Error for LostFile {}

/// A directory that a server uses.
#[non_exhaustive]
pub struct OpenDirectory {
    /// The directory, and those of its files that the server never replaces.
    fixed: Vec<OpenFile>,
    database: Option<Mutex<DatabaseFiles>>,
}

impl OpenDirectory {
    /// Opens the directory `path`, or a single file.
    ///
    /// # Errors
    /// The directory cannot be opened.
    pub fn open(path: PathBuf) -> Result<OpenDirectory> {
        Ok(OpenDirectory { fixed: vec![OpenFile::open(path)?], database: None })
    }

    /// Opens the directory of the fjall database at `path`. Its journal and its lists of tables are checked too.
    ///
    /// # Errors
    /// The directory cannot be opened.
    pub fn of_database(path: &Path) -> Result<OpenDirectory> {
        let fixed = ["keyspaces", "version", "lock"].map(|name| OpenFile::open(path.join(name)));
        let fixed = fixed.into_iter().collect::<Result<_>>()?;
        let mut keyspaces = Vec::new();
        for entry in fs::read_dir(path.join("keyspaces"))? {
            let entry = entry?;
            if !entry.file_type()?.is_file() {
                keyspaces.push((entry.path(), 0));
            }
        }
        let mut files = DatabaseFiles { path: path.to_owned(), journal: None, journal_bytes: 0, keyspaces };
        files.check()?;
        Ok(OpenDirectory { fixed, database: Some(Mutex::new(files)) })
    }

    /// Checks that the paths still lead to the files that the server uses. An error that may pass, such as a denied
    /// permission, shows no loss, and is ignored.
    ///
    /// # Errors
    /// [`LostFile`].
    pub fn check(&self) -> Result<()> {
        self.fixed.iter().try_for_each(OpenFile::check)?;
        self.database
            .iter()
            .try_for_each(|files| files.lock().unwrap_or_else(PoisonError::into_inner).check())
    }
}

/// A file or directory. While it is open, no other can get its inode number.
struct OpenFile {
    path: PathBuf,
    file: File,
}

impl OpenFile {
    fn open(path: PathBuf) -> Result<OpenFile> {
        let file = File::open(&path).with_context(|| format!("cannot open {}", path.display()))?;
        Ok(OpenFile { path, file })
    }

    fn check(&self) -> Result<()> {
        let identity = |metadata: Metadata| (metadata.dev(), metadata.ino());
        let is_same =
            fs::metadata(&self.path).and_then(|now| Ok(identity(now) == identity(self.file.metadata()?)));
        ensure!(is_same.unwrap_or_else(|error| !is_missing(&error)), LostFile(self.path.clone()));
        Ok(())
    }
}

/// The files that fjall itself replaces, always with one of a higher number.
struct DatabaseFiles {
    path: PathBuf,
    /// The newest journal, with its number.
    journal: Option<(u64, OpenFile)>,
    /// The length of that journal, which only another program reduces.
    journal_bytes: u64,
    /// The directory of each keyspace, with the number of its *version*, the file that lists its tables.
    keyspaces: Vec<(PathBuf, u64)>,
}

impl DatabaseFiles {
    fn check(&mut self) -> Result<()> {
        self.check_journal()?;
        for (keyspace, highest) in &mut self.keyspaces {
            let current = keyspace.join("current");
            let read =
                || fs::read(&current).map(|bytes| bytes.first_chunk().copied().map(u64::from_le_bytes));
            match read() {
                Ok(Some(number)) if number >= *highest => *highest = number,
                Err(error) if !is_missing(&error) => continue,
                _ => return Err(LostFile(current).into()),
            }
            let version = keyspace.join(format!("v{highest}"));
            let is_deleted = fs::metadata(&version).is_err_and(|error| is_missing(&error));
            // fjall may have moved on to the next version meanwhile.
            ensure!(!is_deleted || !read().is_ok_and(|number| number == Some(*highest)), LostFile(version));
        }
        Ok(())
    }

    fn check_journal(&mut self) -> Result<()> {
        if let Some((_, journal)) = &self.journal
            && let Ok(metadata) = journal.file.metadata()
        {
            ensure!(metadata.len() >= self.journal_bytes, LostFile(journal.path.clone()));
            self.journal_bytes = metadata.len();
        }
        // fjall deletes a journal only after it has created the next one, which the later listing then has.
        let checked = self.journal.iter().try_for_each(|(_, journal)| journal.check());
        let Ok(entries) = fs::read_dir(&self.path) else { return Ok(()) };
        let number =
            |entry: fs::DirEntry| entry.file_name().to_str()?.strip_suffix(".jnl")?.parse::<u64>().ok();
        match entries.flatten().filter_map(number).max() {
            Some(newest) if self.journal.as_ref().is_none_or(|(current_id, _)| newest > *current_id) => {
                if let Ok(journal) = OpenFile::open(self.path.join(format!("{newest}.jnl"))) {
                    self.journal_bytes = journal.file.metadata().map_or(0, |metadata| metadata.len());
                    self.journal = Some((newest, journal));
                }
                Ok(())
            }
            _ => checked,
        }
    }
}

fn is_missing(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory | ErrorKind::StaleNetworkFileHandle)
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn only_a_lost_or_older_file_is_an_error() {
        for (script, is_lost) in [
            ("touch 6.jnl; rm 5.jnl", false),
            (r"cd keyspaces/1; mv v2 v3; printf '\3\0\0\0\0\0\0\0' >current", false),
            ("chmod 700 . *; touch *", false),
            // Like a denied permission, a loop of links is an error that says nothing about the file.
            ("mv keyspaces away; ln -s keyspaces keyspaces", false),
            ("cp 5.jnl copy; mv copy 5.jnl", true),
            (": >5.jnl", true),
            ("mv 5.jnl 4.jnl", true),
            (r"cd keyspaces/1; touch v1; printf '\1\0\0\0\0\0\0\0' >current", true),
            ("rm keyspaces/1/current", true),
            ("rm keyspaces/1/v2", true),
            ("rm version", true),
            ("rm lock", true),
        ] {
            let dir = tempfile::tempdir().unwrap();
            let sh = |script| Command::new("sh").args(["-ec", script]).current_dir(&dir).status().unwrap();
            let create = r"mkdir -p keyspaces/1; touch version lock keyspaces/1/v2; echo batch >5.jnl
                printf '\2\0\0\0\0\0\0\0' >keyspaces/1/current";
            assert!(sh(create).success());
            let directory = OpenDirectory::of_database(dir.path()).unwrap();
            assert!(sh(script).success());
            assert_eq!(
                directory.check().err().map(|error| error.is::<LostFile>()),
                is_lost.then_some(true),
                "{script}"
            );
        }
    }
}
