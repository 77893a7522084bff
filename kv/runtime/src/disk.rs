//! The layout and the format version of a store's directory, and its disk space.

use std::ffi::OsStr;
use std::fs::{self, DirEntry, File};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, PermissionsExt};
use std::path::Path;

use anyhow::{Context, Result, ensure};
pub use integrity::exists;
use rustix::fs::Mode;

/// Directory of the engine that holds users' data.
pub const KV_DIR: &str = "kv";
/// Directory of the engine that holds Raft logs.
pub const RAFT_DIR: &str = "raft";
/// Directory of snapshot files.
pub const SNAP_DIR: &str = "snap";

/// The name of the text file that says whether a data directory belongs to a standalone store or to a store
/// of a cluster. The file ends with the directory's format version.
pub const PURPOSE_FILE: &str = "purpose";
/// The format version of a store's data directory as a whole. It rises whenever anything in the directory
/// gets a new format. Programs check it before they open a database, because opening already changes files.
pub const DIRECTORY_FORMAT: u32 = 2;

/// Rejects the directory of a store if a newer release wrote it. A directory of format 1 may have no
/// [`PURPOSE_FILE`], and is accepted.
///
/// # Errors
/// The version in [`PURPOSE_FILE`] is above [`DIRECTORY_FORMAT`], or that file cannot be read.
pub fn check_format(path: &Path) -> Result<()> {
    check_access(path)?;
    let file = path.join(PURPOSE_FILE);
    if !exists(&file)? {
        return Ok(());
    }
    let bytes = fs::read(&file).with_context(|| format!("cannot read {}", file.display()))?;
    let text = String::from_utf8_lossy(&bytes);
    let format = text.split_whitespace().last().and_then(|version| version.parse().ok()).unwrap_or(1u32);
    ensure!(
        format <= DIRECTORY_FORMAT,
        "{} has format {format}, and this program knows formats up to {DIRECTORY_FORMAT}: use a newer \
         release",
        path.display()
    );
    Ok(())
}

/// Checks that this user may enter the data directory `path`, if it exists.
///
/// # Errors
/// The permission is denied. Other errors are left to the operations that follow.
pub fn check_access(path: &Path) -> Result<()> {
    match fs::read_dir(path) {
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => {
            Err(integrity::name_denied_file(path, error)).context("cannot open the data directory")
        }
        _ => Ok(()),
    }
}

/// Makes the files and directories that this process creates accessible only to their owner.
pub fn create_files_privately() {
    rustix::process::umask(Mode::RWXG | Mode::RWXO);
}

/// Takes all permissions for the directory `path` from other users, and leaves those of its group. Does
/// nothing to a directory that is missing, may not be changed, or is shared like `/tmp`.
pub fn deny_other_users(path: &Path) {
    let Ok(metadata) = fs::metadata(path) else { return };
    let (mode, sticky, others) = (metadata.mode(), 0o1000, 0o007);
    if metadata.is_dir() && mode & sticky == 0 && mode & others != 0 {
        _ = fs::set_permissions(path, fs::Permissions::from_mode(mode & !others));
    }
}

/// Atomically and durably replaces the file `name` in `dir`, by way of the file `temporary` in `dir`.
///
/// # Errors
/// A write, the rename or an fsync fails.
pub fn replace_file(dir: &Path, name: &str, temporary: &str, contents: impl AsRef<[u8]>) -> io::Result<()> {
    let mut file = File::create(dir.join(temporary))?;
    file.write_all(contents.as_ref())?;
    file.sync_all()?;
    fs::rename(dir.join(temporary), dir.join(name))?;
    File::open(dir)?.sync_all()
}

/// Returns the total and the available bytes of the file system that holds `path`.
///
/// # Errors
/// The file system cannot be queried.
pub fn capacity(path: &Path) -> io::Result<(u64, u64)> {
    let stat = rustix::fs::statvfs(path)?;
    Ok((stat.f_blocks.saturating_mul(stat.f_frsize), stat.f_bavail.saturating_mul(stat.f_frsize)))
}

/// Returns whether a directory entry called `name` is hidden or belongs to the system, as `.DS_Store` and
/// `lost+found` do. A directory with only such entries counts as empty.
pub fn is_system_entry(name: &OsStr) -> bool {
    name.as_encoded_bytes().starts_with(b".")
        || ["lost+found", "Thumbs.db", "desktop.ini"].iter().any(|known| name == *known)
}

/// Returns the disk space used by the files under `dir`, in bytes. Skips files that are unreadable or get
/// deleted.
pub fn used(dir: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(dir) else { return 0 };
    let size = |entry: DirEntry| match entry.metadata() {
        Ok(meta) if meta.is_dir() => used(&entry.path()),
        // Count allocated blocks, because a sparse file is longer than the space it uses.
        Ok(meta) => meta.blocks() * 512,
        Err(_) => 0,
    };
    entries.flatten().map(size).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn disk_usage_excludes_holes_in_sparse_files() {
        let dir = tempfile::tempdir().unwrap();
        fs::create_dir(dir.path().join("below")).unwrap();
        let file = fs::File::create(dir.path().join("below/holes")).unwrap();
        file.set_len(64 << 20).unwrap();
        let full = dir.path().join("below/full");
        fs::write(&full, vec![7; 1 << 20]).unwrap();
        fs::File::open(&full).unwrap().sync_all().unwrap();
        let bytes = used(dir.path());
        assert!(bytes > 0 && bytes < 64 << 20, "{bytes}");
    }
}
