//! Checks the files of a fjall database before it is opened.
//!
//! fjall takes most damage for the remains of a crash, and deletes it: the rest of a *journal* (its write-ahead log)
//! after a record that it cannot parse, or a whole keyspace that lacks one file. The journal alone cannot show the
//! difference, because a power failure also leaves holes in its unsynced tail. The [`SyncMark`] says where that tail
//! begins.

mod journal;
mod sync_mark;

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use journal::Journal;
pub use sync_mark::{Overwritten, SyncMark};

/// Checks the closed database in the directory `db`, and removes the torn tail of its journal. The caller must
/// hold the directory's lock.
///
/// # Errors
/// [`ErrorKind::InvalidData`] if a file is missing or damaged. The database is then left as it is.
pub fn check(db: &Path) -> io::Result<SyncMark> {
    check_keyspaces(db)?;
    let mut journals = list_journals(db)?;
    let (id, path) = journals.pop().ok_or_else(|| corrupt("the database's journal is missing".to_owned()))?;
    let mut last_sealed = None;
    // fjall fills and syncs a journal before it starts the next one.
    for (id, path) in journals {
        let sealed = Journal::read(id, &path)?;
        if sealed.has_tail() || sealed.intact_bytes == 0 {
            return Err(damaged(id, &sealed));
        }
        last_sealed = sealed.last_seqno;
    }
    let (active, synced) = (Journal::read(id, &path)?, sync_mark::read(db));
    if active.is_damaged(synced) {
        return Err(damaged(id, &active));
    }
    if active.last_seqno.or(last_sealed).zip(synced).is_some_and(|(last, synced)| last < synced) {
        log::warn!(
            "the journal in {} ends before its last synced write, so writes are lost. Either it was copied \
             from a running server, or its end was deleted",
            db.display()
        );
    }
    let file = File::options().write(true).open(&path)?;
    // fjall rejects a tail in which only the middle of a value is missing.
    if active.has_tail() && synced.is_some() {
        file.set_len(active.intact_bytes as u64)?;
    }
    file.sync_all()?;
    // fjall requires this empty file, which copies often leave out.
    File::options().append(true).create(true).open(db.join("lock"))?;
    SyncMark::create(db, active.last_seqno.unwrap_or(0))
}

/// Returns whether the first journal of the database in `db` has lost all of its batches, although some were synced.
/// [`check`] only warns about that, as it does about any journal that is cut short.
pub fn is_emptied(db: &Path) -> bool {
    let is_empty = |journal: Journal| journal.intact_bytes == 0;
    sync_mark::read(db) > Some(0) && Journal::read(0, &db.join("0.jnl")).is_ok_and(is_empty)
}

/// Checks for the files without which fjall would take the database or a keyspace for a new one.
fn check_keyspaces(db: &Path) -> io::Result<()> {
    let require = |file: &Path| match db.join(file).try_exists()? {
        true => Ok(()),
        false => Err(corrupt(format!("the database's file {} is missing", file.display()))),
    };
    require(Path::new("version"))?;
    // This keyspace lists the others.
    require(Path::new("keyspaces/0/current"))?;
    for entry in fs::read_dir(db.join("keyspaces"))? {
        let entry = entry?;
        if entry.file_type()?.is_dir() {
            require(&Path::new("keyspaces").join(entry.file_name()).join("current"))?;
        }
    }
    Ok(())
}

/// Returns the ids and paths of the journals, oldest first.
///
/// Deletes the files such as `._0.jnl`, in which macOS keeps a journal's attributes in archives and on foreign file
/// systems. fjall would take them for damaged journals.
fn list_journals(db: &Path) -> io::Result<Vec<(u64, PathBuf)>> {
    let mut journals = Vec::new();
    for entry in fs::read_dir(db)? {
        let entry = entry?;
        match entry.file_name().to_string_lossy().strip_suffix(".jnl") {
            Some(stem) if stem.starts_with("._") => fs::remove_file(entry.path())?,
            Some(stem) => journals.extend(stem.parse().ok().map(|id| (id, entry.path()))),
            None => {}
        }
    }
    journals.sort();
    Ok(journals)
}

fn damaged(id: u64, journal: &Journal) -> io::Error {
    corrupt(format!("the database's journal {id}.jnl is damaged near byte {}", journal.intact_bytes))
}

fn corrupt(what: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, what)
}
