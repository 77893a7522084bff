//! Keeps a stopped store usable by its own user after another user's command has opened its databases, as with
//! `sudo tinykv-ctl inspect`. Opening a database creates files.

use std::fs;
use std::io;
use std::os::unix::fs::{MetadataExt, lchown};
use std::path::Path;

use anyhow::{Context, Result};
use runtime::disk::{KV_DIR, RAFT_DIR, is_system_entry};

/// Runs `command` on the store at `path`. Then gives this user's files in each database to that database's owner, even
/// if the command has failed.
pub(crate) fn keeping_owner<T>(path: &Path, command: impl FnOnce(&Path) -> Result<T>) -> Result<T> {
    let (result, user) = (command(path), rustix::process::geteuid().as_raw());
    // Each of these folders may be a link to another disk. `give` follows no link, so that none gives away other files.
    let restored = [KV_DIR, RAFT_DIR].map(|name| path.join(name)).iter().try_for_each(|database| {
        let db = database.join("data/db");
        let Some(owner) = fs::metadata(&db).ok().filter(|owner| owner.uid() != user) else { return Ok(()) };
        give(&db, user, &owner).and_then(|()| give(database, user, &owner)).with_context(|| {
            format!("cannot give the new files in {} to its owner: use `chown -R`", database.display())
        })
    });
    result.and_then(|value| restored.map(|()| value))
}

/// Gives the files of `user` below `dir` to the user and group of `owner`.
fn give(dir: &Path, user: u32, owner: &fs::Metadata) -> io::Result<()> {
    for entry in fs::read_dir(dir)? {
        let (path, metadata) = entry.and_then(|entry| Ok((entry.path(), entry.metadata()?)))?;
        if is_system_entry(path.file_name().unwrap_or_default()) {
            continue;
        }
        if metadata.uid() == user {
            lchown(&path, Some(owner.uid()), Some(owner.gid()))?;
        }
        if metadata.is_dir() {
            give(&path, user, owner)?;
        }
    }
    Ok(())
}
