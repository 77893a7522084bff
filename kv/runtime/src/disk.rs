//! What a store has on its disk: directories, and room.

use std::fs::{self, DirEntry};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::Path;

/// Directory of the engine that holds users' data.
pub const KV_DIR: &str = "kv";
/// Directory of the engine that holds Raft logs.
pub const RAFT_DIR: &str = "raft";
/// Directory of snapshot files.
pub const SNAP_DIR: &str = "snap";

/// Bytes of the file system of `path`: all of them, and those that are free.
///
/// # Errors
/// The operating system's.
pub fn capacity(path: &Path) -> io::Result<(u64, u64)> {
    let stat = rustix::fs::statvfs(path)?;
    Ok((stat.f_blocks.saturating_mul(stat.f_frsize), stat.f_bavail.saturating_mul(stat.f_frsize)))
}

/// Bytes that the files in `dir` take. What cannot be read, or goes meanwhile, is left out.
pub fn used(dir: &Path) -> u64 {
    let Ok(entries) = fs::read_dir(dir) else { return 0 };
    let size = |entry: DirEntry| match entry.metadata() {
        Ok(meta) if meta.is_dir() => used(&entry.path()),
        // A file may be longer than what was written of it.
        Ok(meta) => meta.blocks() * 512,
        Err(_) => 0,
    };
    entries.filter_map(Result::ok).map(size).sum()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn holes_occupy_nothing() {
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
