//! Lets a database open without the writes that it has lost.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};

use crate::journal::Journal;
use crate::paths::list_journals;
use crate::{LostWrites, SyncMark, check, exists, sync_mark, unflushed};

/// Lets the closed database in `db` open without the writes that it has lost, and cuts each journal at its first
/// damaged batch. First copies the files that this can change into a new folder in `copies`. Returns that folder, or
/// `None` if no write was lost. The caller must hold the directory's lock.
///
/// # Errors
/// The errors of [`check`], except for [`LostWrites`]. The database is unchanged if the copy fails.
pub fn accept_loss(db: &Path, copies: &Path) -> io::Result<Option<PathBuf>> {
    match check(db) {
        Err(error) if LostWrites::is_cause_of(&error) => {}
        checked => return checked.map(|_| None),
    }
    let journals = list_journals(db)?;
    let marks = [sync_mark::FILE, unflushed::FILE].map(|name| db.join(name));
    let copy = keep_copy(journals.iter().map(|(_, path)| path).chain(&marks), copies)?;
    for (position, (id, path)) in journals.iter().enumerate() {
        match Journal::read(*id, path)?.intact_bytes {
            // Only the newest journal may be empty.
            0 if position + 1 < journals.len() => fs::remove_file(path)?,
            intact_bytes => {
                let file = File::options().write(true).open(path)?;
                file.set_len(intact_bytes as u64).and_then(|()| file.sync_all())?;
            }
        }
    }
    if journals.is_empty() {
        File::create_new(db.join("1.jnl"))?;
    }
    if exists(&db.join(unflushed::FILE))? {
        fs::remove_file(db.join(unflushed::FILE))?;
    }
    SyncMark::create(db)?;
    check(db).map(|_| Some(copy))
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
                fs::copy(file, folder.join(name))?;
                File::open(folder.join(name))?.sync_all()?;
            }
        }
        [&folder, parent].into_iter().try_for_each(|directory| File::open(directory)?.sync_all())
    };
    // Half a copy would only take space on a disk that may be full.
    copy().inspect_err(|_| _ = fs::remove_dir_all(&folder))?;
    Ok(folder)
}
