//! An engine's directory on disk: its layout, its lock file, and its format version.
//!
//! ```text
//! <path>/lock          locked by the process that has the engine open
//! <path>/data/format   the format version and the column families
//! <path>/data/db/      the database
//! <path>/making        an empty marker that exists while `data` is being created
//! ```
//!
//! If the process crashes while it creates `data`, the marker `making` remains, and the next start creates
//! `data` from scratch. The marker is durably removed before `data` is used, and counts only beside a database
//! without writes. So data that was in use is never discarded, and a partly created engine is never opened.

use std::fs::{self, File, TryLockError};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use integrity::exists;

use super::{Cf, Error, Result};

/// The format version of the directory. Opening a directory with a newer version fails.
const FORMAT: u32 = 1;
/// First line of the format file.
const MAGIC: &str = "tinykv engine";

const LOCK: &str = "lock";
const DATA: &str = "data";
const CREATION_MARKER: &str = "making";
const FORMAT_FILE: &str = "format";
const DB: &str = "db";

/// An engine directory that this process has locked exclusively. Dropping the value unlocks it.
#[derive(Debug)]
pub(super) struct Directory {
    path: PathBuf,
    /// The lock file. The operating system releases the lock if the process dies.
    lock: File,
}

impl Drop for Directory {
    fn drop(&mut self) {
        // Closing the file is not enough: a child process that was just forked shares the descriptor until it
        // calls exec. If unlocking fails, closing is the only option left.
        let _ = self.lock.unlock();
    }
}

impl Directory {
    /// Locks the directory at `path` for an engine with the column families `cfs`, and returns the locked
    /// directory. If the directory holds no database yet, calls `create_db` with the path at which to create
    /// one. The second return value is the database that `create_db` created, or `None` if one already
    /// existed.
    ///
    /// # Errors
    /// [`Error::Foreign`], [`Error::Locked`], [`Error::NewerFormat`], [`Error::Corrupt`], or a file system
    /// error.
    pub(super) fn open_or_create<T>(
        path: &Path,
        cfs: &[Cf],
        create_db: impl FnOnce(&Path) -> Result<T>,
    ) -> Result<(Directory, Option<T>)> {
        if !exists(path)? {
            fs::create_dir_all(path).map_err(|error| convert_io_error(path, error))?;
        }
        check_no_foreign_files(path)?;
        let directory = Directory { path: path.to_owned(), lock: lock(path)? };
        let has_writes =
            || integrity::has_writes(&directory.db()).map_err(|error| convert_io_error(path, error));
        let is_half_created = exists(&path.join(CREATION_MARKER))? && !has_writes()?;
        let data = path.join(DATA);
        if is_half_created && exists(&data)? {
            fs::remove_dir_all(&data).map_err(|error| convert_io_error(&data, error))?;
        }
        if !exists(&data)? {
            let created = create(path, cfs, create_db)?;
            return Ok((directory, Some(created)));
        }
        directory.check_format(cfs)?;
        Ok((directory, None))
    }

    /// Returns the path of the engine's top-level directory.
    pub(super) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the path of the database inside the directory.
    pub(super) fn db(&self) -> PathBuf {
        self.path.join(DATA).join(DB)
    }

    fn check_format(&self, cfs: &[Cf]) -> Result<()> {
        let file = self.path.join(DATA).join(FORMAT_FILE);
        let corrupt =
            |problem: &str| Error::Corrupt { place: file.display().to_string(), what: problem.to_owned() };
        let foreign = |problem: String| Error::Foreign { path: self.path.clone(), what: problem };
        let text = match fs::read(&file) {
            Ok(bytes) => String::from_utf8(bytes).map_err(|_| corrupt("the file is not valid UTF-8"))?,
            Err(error) if error.kind() == ErrorKind::NotFound && !exists(&self.db())? => {
                let problem = "it holds no database: mount its disk, or remove it to start without data";
                return Err(convert_io_error(
                    &self.path.join(DATA),
                    io::Error::new(integrity::UNMOUNTED, problem),
                ));
            }
            Err(error) if error.kind() == ErrorKind::NotFound => return Err(corrupt("the file is missing")),
            Err(error) => return Err(convert_io_error(&file, error)),
        };
        let mut lines = text.lines();
        if lines.next() != Some(MAGIC) {
            return Err(corrupt("the file's first line is not the expected header"));
        }
        let format = lines.next().and_then(|line| line.strip_prefix("format ")?.parse().ok());
        let found: u32 = format.ok_or_else(|| corrupt("the file has no format version"))?;
        if found > FORMAT {
            return Err(Error::NewerFormat { path: self.path.clone(), found, known: FORMAT });
        }
        match lines.next() {
            Some(line) if line == cfs_line(cfs) => Ok(()),
            Some(line) if line.starts_with("holds ") => {
                Err(foreign(format!("it {line}, not {}", cf_names(cfs))))
            }
            _ => Err(corrupt("the file lists no column families")),
        }
    }
}

/// Converts a file system error into an engine error that includes `path`.
pub(super) fn convert_io_error(path: &Path, error: io::Error) -> Error {
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Error::Full(path.to_owned()),
        kind => {
            let error = integrity::name_denied_file(path, error);
            Error::Io(io::Error::new(kind, format!("{}: {error}", path.display())))
        }
    }
}

/// Refuses to create an engine among unrelated files. Hidden files, such as `.DS_Store`, do not count.
fn check_no_foreign_files(path: &Path) -> Result<()> {
    if exists(&path.join(DATA).join(FORMAT_FILE))? {
        return Ok(());
    }
    for entry in fs::read_dir(path).map_err(|error| convert_io_error(path, error))? {
        let name = entry.map_err(|error| convert_io_error(path, error))?.file_name();
        let is_hidden = name.as_encoded_bytes().starts_with(b".");
        if !is_hidden && ![LOCK, DATA, CREATION_MARKER, "lost+found"].iter().any(|known| name == *known) {
            let problem = format!("it holds {}", name.display());
            return Err(Error::Foreign { path: path.to_owned(), what: problem });
        }
    }
    Ok(())
}

fn lock(path: &Path) -> Result<File> {
    let file = path.join(LOCK);
    let lock = File::options().create(true).truncate(false).write(true).open(&file);
    let lock = lock.map_err(|error| convert_io_error(&file, error))?;
    match lock.try_lock() {
        Ok(()) => Ok(lock),
        Err(TryLockError::WouldBlock) => Err(Error::Locked(path.to_owned())),
        Err(TryLockError::Error(error)) => Err(convert_io_error(&file, error)),
    }
}

fn create<T>(path: &Path, cfs: &[Cf], create_db: impl FnOnce(&Path) -> Result<T>) -> Result<T> {
    log::info!("creating a new, empty database in {}", std::path::absolute(path)?.display());
    let (marker, data) = (path.join(CREATION_MARKER), path.join(DATA));
    File::create(&marker).map_err(|error| convert_io_error(&marker, error))?;
    sync_directory(path)?;
    fs::create_dir(&data).map_err(|error| convert_io_error(&data, error))?;
    let created = create_db(&data.join(DB))?;
    let file = data.join(FORMAT_FILE);
    let text = format!("{MAGIC}\nformat {FORMAT}\n{}\n", cfs_line(cfs));
    let written = fs::write(&file, text).and_then(|()| File::open(&file)?.sync_all());
    written.map_err(|error| convert_io_error(&file, error))?;
    // Persist all files first, and only then remove the marker, which declares the engine complete.
    sync_directory(&data)?;
    sync_directory(path)?;
    fs::remove_file(&marker).map_err(|error| convert_io_error(&marker, error))?;
    sync_directory(path)?;
    Ok(created)
}

fn sync_directory(path: &Path) -> Result<()> {
    File::open(path).and_then(|directory| directory.sync_all()).map_err(|error| convert_io_error(path, error))
}

fn cfs_line(cfs: &[Cf]) -> String {
    format!("holds {}", cf_names(cfs))
}

fn cf_names(cfs: &[Cf]) -> String {
    let names: Vec<&str> = Cf::ALL.iter().filter(|cf| cfs.contains(cf)).map(|cf| cf.name()).collect();
    names.join(" ")
}
