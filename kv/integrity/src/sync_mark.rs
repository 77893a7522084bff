//! The file `synced`, which says how far a database's journal has reached the disk.

use std::fmt;
use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

use fjall::Keyspace;

use crate::paths::exists;
use crate::unflushed::{Commits, Unflushed};

pub(crate) const FILE: &str = "synced";

/// A sequence number `n` in a file: the journal is synced up to its first batch whose number is at least `n`.
///
/// It is written after an fsync of the journal, and needs none itself, because an older value is true too. For the
/// same reason, a failure to write it is ignored, so that a database still works on a full disk.
#[non_exhaustive]
pub struct SyncMark {
    file: Option<File>,
    /// The number in the file, if the last write has succeeded.
    written: Option<u64>,
    unflushed: Unflushed,
}

/// The error for a mark that another program has changed, as `cp` does when it restores a copy of the database.
#[derive(Debug)]
#[non_exhaustive]
pub struct Overwritten;

impl fmt::Display for Overwritten {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("another program has overwritten the files of the open database")
    }
}

impl std::error::Error for Overwritten {}

impl SyncMark {
    /// Starts the mark of the new database in the directory `db`.
    ///
    /// # Errors
    /// An existing mark cannot be replaced.
    pub fn create(db: &Path) -> io::Result<SyncMark> {
        SyncMark::open(db, 0, Unflushed::open(db, &[], &[]))
    }

    pub(crate) fn open(db: &Path, seqno: u64, unflushed: Unflushed) -> io::Result<SyncMark> {
        let path = db.join(FILE);
        // The old file may belong to root, after `sudo tinykv-ctl inspect`. Its value must not return after a power
        // failure, because fjall may use the numbers above `seqno` again.
        if exists(&path)? {
            fs::remove_file(&path).and_then(|()| File::open(db)?.sync_all())?;
        }
        let mut mark = SyncMark { file: File::create_new(path).ok(), written: None, unflushed };
        mark.write(seqno);
        _ = mark.file.as_ref().map(File::sync_all);
        Ok(mark)
    }

    /// Records that the commits `synced` are on the disk, and which of them the database's `keyspaces` still need.
    ///
    /// # Errors
    /// As [`SyncMark::check`].
    pub fn advance<'a>(
        &mut self,
        synced: &Commits,
        keyspaces: impl IntoIterator<Item = &'a Keyspace>,
    ) -> Result<(), Overwritten> {
        self.check()?;
        self.write(synced.last_seqnos.start);
        self.unflushed.write(synced, keyspaces);
        Ok(())
    }

    /// Checks that the file still has the last value that was written.
    ///
    /// # Errors
    /// It has another value.
    pub fn check(&self) -> Result<(), Overwritten> {
        let (Some(file), Some(written), mut found) = (&self.file, self.written, [0; 16]) else {
            return Ok(());
        };
        if file.read_at(&mut found, 0).is_ok() && found != encode(written) {
            Err(Overwritten)
        } else {
            Ok(())
        }
    }

    fn write(&mut self, seqno: u64) {
        if let Some(file) = self.file.as_ref().filter(|_| Some(seqno) > self.written) {
            self.written = file.write_all_at(&encode(seqno), 0).is_ok().then_some(seqno);
        }
    }
}

/// Returns the mark of the database in `db`, unless it is missing or invalid. Releases before 0.6.0 wrote none.
pub(crate) fn read(db: &Path) -> io::Result<Option<u64>> {
    let path = db.join(FILE);
    Ok(if exists(&path)? { decode(&fs::read(path)?) } else { None })
}

/// Returns `seqno`, followed by its complement as a checksum.
fn encode(seqno: u64) -> [u8; 16] {
    (u128::from(!seqno) << 64 | u128::from(seqno)).to_le_bytes()
}

fn decode(bytes: &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.first_chunk()?)).filter(|seqno| bytes == encode(*seqno))
}
