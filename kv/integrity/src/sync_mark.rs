//! The file `synced`, which says how far a database's journal has reached the disk.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;

const FILE: &str = "synced";

/// A sequence number `n` in a file: the journal is synced up to its first batch whose number is at least `n`.
///
/// It is written after an fsync of the journal, and needs none itself, because an older value is true too. For the
/// same reason, a failure to write it is ignored, so that a database still works on a full disk.
#[non_exhaustive]
pub struct SyncMark {
    file: Option<File>,
    /// The number in the file, if the last write has succeeded.
    written: Option<u64>,
}

impl SyncMark {
    /// Starts the mark of the database in the directory `db` at `seqno`, which is 0 for a new database.
    ///
    /// # Errors
    /// An existing mark cannot be replaced.
    pub fn create(db: &Path, seqno: u64) -> io::Result<SyncMark> {
        let file =
            match File::options().read(true).write(true).create(true).truncate(true).open(db.join(FILE)) {
                Err(error) if db.join(FILE).exists() => return Err(error),
                opened => opened.ok(),
            };
        // fjall may use the numbers above `seqno` again, so the old value must not return after a power failure.
        file.as_ref().map(File::sync_all).transpose()?;
        let mut mark = SyncMark { file, written: None };
        mark.advance(seqno)?;
        Ok(mark)
    }

    /// Records that a batch is synced. `seqno` is the database's next sequence number from just before its commit.
    ///
    /// # Errors
    /// Another program has overwritten the file, as `cp` does when it restores a copy of the database.
    pub fn advance(&mut self, seqno: u64) -> io::Result<()> {
        let Some(file) = &self.file else { return Ok(()) };
        let mut found = encode(0);
        if self.written.is_some() && file.read_at(&mut found, 0).is_ok() && decode(&found) != self.written {
            return Err(io::Error::other("another program has overwritten the files of the open database"));
        }
        if Some(seqno) > self.written {
            self.written = file.write_all_at(&encode(seqno), 0).is_ok().then_some(seqno);
        }
        Ok(())
    }
}

/// Returns the mark of the database in `db`, unless it is missing or invalid. Releases before 0.6.0 wrote none.
pub(crate) fn read(db: &Path) -> Option<u64> {
    decode(&fs::read(db.join(FILE)).ok()?)
}

/// Returns `seqno`, followed by its complement as a checksum.
fn encode(seqno: u64) -> [u8; 16] {
    (u128::from(!seqno) << 64 | u128::from(seqno)).to_le_bytes()
}

fn decode(bytes: &[u8]) -> Option<u64> {
    Some(u64::from_le_bytes(*bytes.first_chunk()?)).filter(|seqno| bytes == encode(*seqno))
}
