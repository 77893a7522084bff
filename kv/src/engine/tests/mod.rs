//! Tests of the storage engines: the conformance suite, a comparison of the two engines, and the on-disk
//! engine's directory and failure handling.

mod backpressure;
mod compaction;
mod conform;
mod crash;
mod directory;
mod health;
mod journal;
mod loss;
mod low_space;
mod mirror;
mod resources;
mod snapshots;
mod versions;

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use fjall::AbstractTree as _;

use super::{Cf, FjallEngine};

/// The limit of every wait. It equals `launcher::TIMEOUT`, but a dependency on that crate would add it to the
/// students' builds.
pub(crate) const TIMEOUT: Duration = Duration::from_secs(120);

/// Polls `condition` until it holds. Panics after at least [`TIMEOUT`].
fn wait_until(description: &str, condition: impl Fn() -> bool) {
    for _ in 0..TIMEOUT.as_millis() {
        if condition() {
            return;
        }
        #[expect(clippy::disallowed_methods, reason = "fjall does not signal its background work")]
        std::thread::sleep(Duration::from_millis(1));
    }
    panic!("timed out waiting until {description}");
}

/// Flushes the memtable of `cf` and compacts its tables into the last level, unless the memtable is empty.
fn flush_and_compact(engine: &FjallEngine, cf: Cf) {
    let keyspace = engine.keyspace_of(cf);
    if keyspace.rotate_memtable().unwrap() {
        keyspace.tree.flush(&keyspace.tree.get_flush_lock(), 0).unwrap();
        keyspace.major_compact().unwrap();
    }
}

/// Seals the memtable of `cf`, and waits until fjall's thread has flushed it. Panics if that thread fails.
fn flush_in_background(engine: &FjallEngine, cf: Cf) {
    let (db, keyspace) = (engine.database(), engine.keyspace_of(cf));
    keyspace.rotate_memtable().unwrap();
    wait_until("the memtable is flushed", || {
        db.persist(fjall::PersistMode::Buffer).expect("fjall's thread has failed");
        db.outstanding_flushes() + keyspace.sealed_memtable_count() == 0
    });
}

/// Creates a temporary directory for one test. These tests fsync thousands of times, and none of them needs real
/// durability, so it is in memory if that file system is writable and has space for all of them at once.
fn directory() -> tempfile::TempDir {
    const FREE_BYTES_MIN: u64 = 2 << 30;
    let has_space = |directory: &tempfile::TempDir| {
        rustix::fs::statvfs(directory.path())
            .is_ok_and(|disk| disk.f_bavail * disk.f_frsize >= FREE_BYTES_MIN)
    };
    tempfile::tempdir_in("/dev/shm").ok().filter(has_space).unwrap_or_else(|| tempfile::tempdir().unwrap())
}

/// Copies the directory `from` in its current state, which is what an open engine leaves when its process is
/// killed.
fn copy_directory(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let to = to.join(entry.file_name());
        if entry.file_type().unwrap().is_dir() {
            copy_directory(&entry.path(), &to);
        } else {
            copy_file(&entry.path(), &to);
        }
    }
}

/// Copies a file without writing its trailing zeros, because fjall preallocates 64 MiB for each journal.
fn copy_file(from: &Path, to: &Path) {
    let length = written_length(from);
    let mut data = vec![0; usize::try_from(length).unwrap()];
    std::io::Read::read_exact(&mut fs::File::open(from).unwrap(), &mut data).unwrap();
    fs::write(to, data).unwrap();
    let file_length = fs::metadata(from).unwrap().len();
    fs::File::options().write(true).open(to).unwrap().set_len(file_length).unwrap();
}

/// Returns the length of a file up to and including its last nonzero byte.
fn written_length(path: &Path) -> u64 {
    use std::io::{Read, Seek, SeekFrom};
    const CHUNK_BYTES: u64 = 1 << 20;
    let mut file = fs::File::open(path).unwrap();
    let (mut offset, mut found) = (0, 0);
    let mut chunk = Vec::new();
    loop {
        chunk.clear();
        file.seek(SeekFrom::Start(offset)).unwrap();
        if file.by_ref().take(CHUNK_BYTES).read_to_end(&mut chunk).unwrap() == 0 {
            return found;
        }
        match chunk.iter().rposition(|byte| *byte != 0) {
            Some(last) => found = offset + last as u64 + 1,
            // The tests write less than `CHUNK_BYTES` bytes at a time, so a chunk of only zeros is past the
            // written data.
            None => return found,
        }
        offset += CHUNK_BYTES;
    }
}

/// Returns the paths of the journals of the engine at `path`, sorted by name.
fn journals(path: &Path) -> Vec<PathBuf> {
    let mut found: Vec<PathBuf> = fs::read_dir(path.join("data/db"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.extension().is_some_and(|extension| extension == "jnl"))
        .collect();
    found.sort();
    found
}
