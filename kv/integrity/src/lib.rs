//! Checks the files of a fjall database before it is opened.
//!
//! fjall takes most damage for the remains of a crash, and deletes it: the rest of a *journal* (its write-ahead log)
//! after a record that it cannot parse, or a whole keyspace that lacks one file. The journal alone cannot show the
//! difference, because a power failure also leaves holes in its unsynced tail. The [`SyncMark`] says where that tail
//! begins, and which older journals are still needed.

mod journal;
mod loss;
mod paths;
mod sync_mark;
mod unflushed;

use std::fmt;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

use journal::{Journal, seqnos_of};
pub use loss::{AcceptedLoss, accept_loss};
pub use paths::{UNMOUNTED, exists, name_denied_file};
use paths::{check_names, list_journals, unexpected};
pub use sync_mark::{Overwritten, SyncMark};
pub use unflushed::Commits;
use unflushed::{Requirement, Unflushed};

/// The cause of an error of [`check`] if batches that were synced are missing from the journals, or damaged.
#[derive(Debug)]
pub struct LostWrites(String);

impl LostWrites {
    /// Returns whether this is the cause of `error`.
    pub fn is_cause_of(error: &io::Error) -> bool {
        error.get_ref().is_some_and(|cause| cause.is::<LostWrites>())
    }
}

impl fmt::Display for LostWrites {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str(&self.0)
    }
}

impl std::error::Error for LostWrites {}

/// Checks the closed database in the directory `db`, and removes the torn tail of its journal. The caller must
/// hold the directory's lock.
///
/// # Errors
/// [`ErrorKind::InvalidData`] if a file is missing or damaged, and [`ErrorKind::InvalidInput`] if another program's
/// file is in the way. The database is then left as it is.
pub fn check(db: &Path) -> io::Result<(SyncMark, Commits)> {
    check_keyspaces(db)?;
    let journals = Journal::read_all(db)?;
    let (active, sealed) = journals.split_last().ok_or_else(|| lost("its journal is missing"))?;
    // fjall fills and syncs a journal before it starts the next one.
    if let Some(journal) = sealed.iter().find(|journal| journal.has_tail() || journal.seqnos.is_empty()) {
        return Err(damaged(journal));
    }
    let (id, seqnos) = (active.id, seqnos_of(&journals));
    // A power failure may bring back a deleted journal without its successor.
    let last_of_previous = sealed.last().filter(|journal| journal.id + 1 == id).and_then(Journal::last_seqno);
    let synced = match sync_mark::read(db) {
        // The file may belong to root, after `sudo tinykv-ctl inspect`. Without a tail, it is not needed.
        Err(error) if error.kind() == ErrorKind::PermissionDenied && !active.has_tail() => None,
        synced => synced?,
    };
    if active.is_damaged(synced) {
        return Err(damaged(active));
    }
    let (used_journal, mut requirements) = unflushed::read(db)?;
    requirements.retain(Requirement::needs_batches);
    let is_gone = id < used_journal || (id == used_journal && active.last_seqno().is_none());
    if is_gone
        || active.last_seqno().or(last_of_previous).zip(synced).is_some_and(|(last, synced)| last < synced)
    {
        return Err(lost(&format!("its newest journal was deleted, or the end of {id}.jnl")));
    }
    let missing_batches = |requirement: &Requirement| requirement.missing_batches(&seqnos);
    if let Some(count @ 1..) = requirements.iter().map(missing_batches).max() {
        return Err(lost(&format!(
            "an older journal, a file that ends in .jnl, was deleted or shortened (missing write batches: {count})"
        )));
    }
    let file = File::options().write(true).open(&active.path)?;
    // fjall rejects a tail in which only the middle of a value is missing.
    if active.has_tail() && synced.is_some() {
        file.set_len(active.intact_bytes() as u64)?;
    }
    file.sync_all()?;
    // fjall requires this empty file, which copies often leave out.
    File::options().append(true).create(true).open(db.join("lock"))?;
    let commits = Commits::of_journals(&seqnos, active.seqnos.len());
    let mark = SyncMark::open(db, commits.last_seqnos.start, Unflushed::open(db, &requirements, &seqnos))?;
    Ok((mark, commits))
}

/// Returns whether the database in `db` has a journal that was written to. A half-created database has none.
///
/// # Errors
/// As [`check`], if the journals cannot be listed or read.
pub fn has_writes(db: &Path) -> io::Result<bool> {
    let journals = if exists(db)? { list_journals(db)? } else { Vec::new() };
    match journals.last() {
        Some((0, path)) => {
            Journal::read(0, path.clone()).map(|first| !first.seqnos.is_empty() || first.has_tail())
        }
        newest => Ok(newest.is_some()),
    }
}

/// Checks for the files without which fjall would take the database or a keyspace for a new one, and for foreign
/// files that it would delete or take for damage.
fn check_keyspaces(db: &Path) -> io::Result<()> {
    let require = |file: &Path| match exists(&db.join(file))? {
        true => Ok(()),
        false => Err(corrupt(format!("the database's file {} is missing", file.display()))),
    };
    let is_number = |name: &str| name.parse::<u64>().is_ok();
    require(Path::new("version"))?;
    // This keyspace lists the others.
    require(Path::new("keyspaces/0/current"))?;
    for entry in fs::read_dir(db.join("keyspaces"))? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            continue;
        }
        if !entry.file_name().to_str().is_some_and(is_number) {
            return Err(unexpected(&entry.path()));
        }
        require(&Path::new("keyspaces").join(entry.file_name()).join("current"))?;
        // fjall takes every name that starts with `v` for an old list of tables.
        check_names(&entry.path(), |name| name.strip_prefix('v').is_none_or(is_number))?;
        let tables = entry.path().join("tables");
        if exists(&tables)? {
            check_names(&tables, |name| is_number(name) || name == ".DS_Store" || name.starts_with("._"))?;
        }
    }
    Ok(())
}

fn damaged(journal: &Journal) -> io::Error {
    let message = format!(
        "the database's journal {}.jnl is damaged near byte {} (if this directory was copied in several \
         passes, the file may be left from an earlier one: repeat the last pass with `rsync -aS --delete \
         --checksum`)",
        journal.id,
        journal.intact_bytes()
    );
    io::Error::new(ErrorKind::InvalidData, LostWrites(message))
}

fn lost(cause: &str) -> io::Error {
    let message = format!("it has lost writes, because {cause}, or it was copied from a running server");
    io::Error::new(ErrorKind::InvalidData, LostWrites(message))
}

fn corrupt(message: String) -> io::Error {
    io::Error::new(ErrorKind::InvalidData, message)
}
