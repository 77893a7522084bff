//! The file system interface for snapshot files. It is a trait, so that simulations can lose and truncate
//! files.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, Cursor, Read, Write};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::watchdog::watch;

/// The number of bytes after which a growing file is synced.
const SYNC_INTERVAL_BYTES: usize = 2 << 20;

/// A directory of files, each of which is written once and sequentially.
///
/// A power loss may undo:
/// - data that was appended to a file after its last [`SnapFile::sync`],
/// - the creation of a file that was never renamed,
/// - a deletion.
///
/// It never undoes a completed rename of a file that was synced before.
pub trait SnapFiles: Send + Sync {
    /// Creates an empty file, which replaces any existing file with that name.
    ///
    /// # Errors
    /// Fails on an I/O error, as do all methods of this trait.
    fn create(&self, name: &str) -> io::Result<Box<dyn SnapFile>>;

    /// Opens a file for reading from its start. The reader keeps working if the file is replaced or deleted.
    fn open(&self, name: &str) -> io::Result<Box<dyn Read + Send>>;

    /// Renames a file atomically and durably, replacing any file that is named `to`.
    fn rename(&self, from: &str, to: &str) -> io::Result<()>;

    /// Deletes a file. Succeeds if the file does not exist.
    fn delete(&self, name: &str) -> io::Result<()>;

    /// Returns the name and the size in bytes of each file, sorted by name.
    fn list(&self) -> io::Result<Vec<(String, u64)>>;

    /// Returns the free bytes on the disk, or `u64::MAX` if its space is unlimited.
    fn free_bytes(&self) -> io::Result<u64> {
        Ok(u64::MAX)
    }
}

/// A file that is being written.
pub trait SnapFile: Send {
    /// Appends `data` to the file.
    ///
    /// # Errors
    /// Fails on an I/O error, after which the file may contain a part of `data`.
    fn append(&mut self, data: &[u8]) -> io::Result<()>;

    /// Makes all appended data durable (fsync).
    ///
    /// # Errors
    /// Fails on an I/O error, after which the contents of the file are unknown.
    fn sync(&mut self) -> io::Result<()>;
}

/// Snapshot files in a directory of the real file system.
#[derive(Debug)]
pub struct RealFiles {
    dir: PathBuf,
}

impl RealFiles {
    /// Opens the directory `dir`, and creates it if it does not exist.
    ///
    /// # Errors
    /// Fails if the directory cannot be created or read.
    pub fn open(dir: impl Into<PathBuf>) -> io::Result<RealFiles> {
        let dir = dir.into();
        if !integrity::exists(&dir)? {
            fs::create_dir_all(&dir)?;
        }
        // Fail here, where the error can name the directory.
        fs::read_dir(&dir).map_err(|error| integrity::name_denied_file(&dir, error))?;
        Ok(RealFiles { dir })
    }
}

impl SnapFiles for RealFiles {
    fn create(&self, name: &str) -> io::Result<Box<dyn SnapFile>> {
        let _watched = watch();
        Ok(Box::new(PacedFile { file: File::create(self.dir.join(name))?, unsynced_bytes: 0 }))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn Read + Send>> {
        let _watched = watch();
        Ok(Box::new(io::BufReader::new(WatchedFile(File::open(self.dir.join(name))?))))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let _watched = watch();
        fs::rename(self.dir.join(from), self.dir.join(to))?;
        // The rename is durable only after the directory itself has been fsynced.
        File::open(&self.dir)?.sync_all()
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        let _watched = watch();
        match fs::remove_file(self.dir.join(name)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
            result => result,
        }
    }

    fn list(&self) -> io::Result<Vec<(String, u64)>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.dir)? {
            let entry = entry?;
            let meta = entry.metadata()?;
            if let (true, Ok(name)) = (meta.is_file(), entry.file_name().into_string()) {
                files.push((name, meta.len()));
            }
        }
        files.sort();
        Ok(files)
    }

    fn free_bytes(&self) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(&self.dir)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }
}

impl SnapFile for File {
    fn append(&mut self, data: &[u8]) -> io::Result<()> {
        let _watched = watch();
        self.write_all(data)
    }

    fn sync(&mut self) -> io::Result<()> {
        let _watched = watch();
        self.sync_all()
    }
}

/// A file that is synced while it grows. One fsync of a whole snapshot could occupy a slow disk for so long
/// that the [watchdog](crate::watchdog) takes it for a hang. This way, each [`SYNC_INTERVAL_BYTES`] count as
/// progress.
struct PacedFile {
    file: File,
    unsynced_bytes: usize,
}

impl SnapFile for PacedFile {
    fn append(&mut self, data: &[u8]) -> io::Result<()> {
        for chunk in data.chunks(SYNC_INTERVAL_BYTES) {
            self.file.append(chunk)?;
            self.unsynced_bytes += chunk.len();
            if self.unsynced_bytes >= SYNC_INTERVAL_BYTES {
                self.sync()?;
            }
        }
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        self.unsynced_bytes = 0;
        self.file.sync()
    }
}

/// A file whose reads the [watchdog](crate::watchdog) sees.
struct WatchedFile(File);

impl Read for WatchedFile {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let _watched = watch();
        self.0.read(buffer)
    }
}

/// Snapshot files that are kept in memory, for tests. They are lost when the process exits.
#[derive(Clone, Debug, Default)]
pub struct MemFiles {
    files: Arc<Mutex<BTreeMap<String, Contents>>>,
    free_bytes: Arc<Mutex<Option<u64>>>,
}

type Contents = Arc<Mutex<Vec<u8>>>;

impl MemFiles {
    /// Returns the contents of a file, or `None` if it does not exist.
    pub fn contents(&self, name: &str) -> Option<Vec<u8>> {
        self.files().get(name).map(|file| lock(file).clone())
    }

    /// Overwrites the contents of a file, so that tests can simulate corruption.
    pub fn set_contents(&self, name: &str, contents: Vec<u8>) {
        self.files().insert(name.to_owned(), Arc::new(Mutex::new(contents)));
    }

    fn files(&self) -> MutexGuard<'_, BTreeMap<String, Contents>> {
        lock(&self.files)
    }

    /// Sets the free space that the simulated disk reports. `None` means unlimited.
    pub fn set_free_bytes(&self, bytes: Option<u64>) {
        *lock(&self.free_bytes) = bytes;
    }
}

impl SnapFiles for MemFiles {
    fn create(&self, name: &str) -> io::Result<Box<dyn SnapFile>> {
        let file = Arc::default();
        self.files().insert(name.to_owned(), Arc::clone(&file));
        Ok(Box::new(MemFile(file)))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn Read + Send>> {
        let contents = self.contents(name).ok_or(io::ErrorKind::NotFound)?;
        Ok(Box::new(Cursor::new(contents)))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        let mut files = self.files();
        let file = files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        files.insert(to.to_owned(), file);
        Ok(())
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        self.files().remove(name);
        Ok(())
    }

    fn list(&self) -> io::Result<Vec<(String, u64)>> {
        Ok(self.files().iter().map(|(name, file)| (name.clone(), lock(file).len() as u64)).collect())
    }

    fn free_bytes(&self) -> io::Result<u64> {
        Ok(lock(&self.free_bytes).unwrap_or(u64::MAX))
    }
}

struct MemFile(Contents);

impl SnapFile for MemFile {
    fn append(&mut self, data: &[u8]) -> io::Result<()> {
        lock(&self.0).extend_from_slice(data);
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Locks `mutex`, even if a panic has poisoned it. The mutexes here guard only in-memory files and the map of
/// their names, and a panic cannot leave either in an invalid state.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Checks the behavior that all implementations of `SnapFiles` must have.
    fn check(files: &dyn SnapFiles) {
        let read = |name: &str| {
            let mut text = String::new();
            files.open(name).and_then(|mut file| file.read_to_string(&mut text)).map(|_| text)
        };
        let mut file = files.create("b.tmp").unwrap();
        file.append(b"one ").unwrap();
        file.append(b"two").unwrap();
        file.sync().unwrap();
        drop(file);
        files.create("a").unwrap().append(b"old").unwrap();
        let mut old = files.open("a").unwrap();
        assert_eq!(files.list().unwrap(), [("a".to_owned(), 3), ("b.tmp".to_owned(), 7)]);
        files.rename("b.tmp", "a").unwrap();
        assert_eq!(files.list().unwrap(), [("a".to_owned(), 7)]);
        assert_eq!(read("a").unwrap(), "one two");
        let mut text = String::new();
        old.read_to_string(&mut text).unwrap();
        assert_eq!(text, "old", "an open reader stays with its file");
        files.create("a").unwrap();
        assert_eq!(read("a").unwrap(), "", "a new file is empty");
        files.delete("a").unwrap();
        files.delete("a").unwrap();
        assert_eq!(read("a").unwrap_err().kind(), io::ErrorKind::NotFound);
        assert!(files.rename("a", "b").is_err());
    }

    #[test]
    fn real_files_satisfy_the_snap_files_contract() {
        let dir = tempfile::tempdir().unwrap();
        check(&RealFiles::open(dir.path().join("snap")).unwrap());
    }

    #[test]
    fn mem_files_satisfy_the_snap_files_contract() {
        check(&MemFiles::default());
    }
}
