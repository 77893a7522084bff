//! Lets a database open without the writes that it has lost.

use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use crate::journal::{Journal, read_without_padding};
use crate::{LostWrites, SyncMark, check, exists, sync_mark, unflushed};

/// The result of [`accept_loss`].
#[derive(Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct AcceptedLoss {
    /// The folder with a copy of the journals as they were.
    pub copy: PathBuf,
    /// The number of intact batches that followed a damaged one in its journal.
    pub dropped_batches: usize,
}

/// Lets the closed database in `db` open without the writes that it has lost, and cuts each journal at its first
/// damaged batch. First copies the files that this can change into a new folder in `copies`. Returns `None` if no
/// write was lost. The caller must hold the directory's lock.
///
/// # Errors
/// The errors of [`check`], except for [`LostWrites`]. The database is unchanged if the copy fails.
pub fn accept_loss(db: &Path, copies: &Path) -> io::Result<Option<AcceptedLoss>> {
    match check(db) {
        Err(error) if LostWrites::is_cause_of(&error) => {}
        checked => return checked.map(|_| None),
    }
    let (journals, (_, requirements)) = (Journal::read_all(db)?, unflushed::read(db)?);
    let marks = [sync_mark::FILE, unflushed::FILE].map(|name| db.join(name));
    let copy = keep_copy(journals.iter().map(|journal| &journal.path).chain(&marks), copies)?;
    for (position, journal) in journals.iter().enumerate() {
        // fjall replays a flushed put if a merge has removed it with its deletion, and that deletion may now be lost.
        let kept = journal
            .filter(|keyspace, seqno| !requirements.iter().any(|of| of.has_flushed(keyspace, seqno)))?;
        // Only the newest journal may be empty.
        if kept.is_empty() && position + 1 < journals.len() {
            fs::remove_file(&journal.path)?;
        } else {
            let temporary = db.join("journal.tmp");
            write_sparse(&temporary, &kept, kept.len() as u64)
                .and_then(|()| fs::rename(temporary, &journal.path))?;
        }
    }
    File::open(db)?.sync_all()?;
    if journals.is_empty() {
        File::create_new(db.join("1.jnl"))?;
    }
    if exists(&db.join(unflushed::FILE))? {
        fs::remove_file(db.join(unflushed::FILE))?;
    }
    SyncMark::create(db)?;
    let dropped_batches = journals.iter().map(Journal::count_later_batches).sum();
    check(db).map(|_| Some(AcceptedLoss { copy, dropped_batches }))
}

/// Durably copies those of `files` that exist into a new folder in `parent`, and returns that folder.
fn keep_copy<'a>(files: impl Iterator<Item = &'a PathBuf>, parent: &Path) -> io::Result<PathBuf> {
    let mut folder = PathBuf::new();
    for number in 1u64.. {
        folder = parent.join(format!("before-loss-{number}"));
        if !exists(&folder)? {
            break;
        }
    }
    fs::create_dir(&folder)?;
    let copy = || {
        for file in files {
            if let (Some(name), true) = (file.file_name(), exists(file)?) {
                write_sparse(&folder.join(name), &read_without_padding(file)?, fs::metadata(file)?.len())?;
            }
        }
        [&folder, parent].into_iter().try_for_each(|directory| File::open(directory)?.sync_all())
    };
    // Half a copy would only take space on a disk that may be full.
    copy().inspect_err(|_| _ = fs::remove_dir_all(&folder))?;
    Ok(folder)
}

/// Durably writes a file of `length` bytes that starts with `bytes`. The zeros after them take no space.
fn write_sparse(path: &Path, bytes: &[u8], length: u64) -> io::Result<()> {
    let mut file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path)?;
    file.write_all(bytes)?;
    file.set_len(length)?;
    file.sync_all()
}
