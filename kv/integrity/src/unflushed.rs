//! The file `unflushed`, which says which batches are only in the journals, and not yet in tables.
//!
//! fjall deletes a journal without notice once its writes are in tables, so a list of the journals could be outdated
//! after a crash. The file therefore holds a [`Requirement`] for each keyspace, which lapses at the keyspace's next
//! flush. A requirement never becomes false, so the file needs no fsync, and a failure to write it is ignored.
//!
//! fjall never deletes its newest journal, so the file also names the newest one that has a synced batch. That covers the
//! time after a flush, until the requirements are written again.
//!
//! ```text
//! file          FORMAT, the id of that journal (not in format 1), a requirement for each keyspace, XXH3 of the previous numbers
//! requirement   keyspace, version, first sequence number, end sequence number, batches
//! ```
//!
//! Each number has 8 bytes, and is little-endian.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use fjall::{AbstractTree as _, Keyspace};
use xxhash_rust::xxh3::xxh3_64;

use crate::journal::first_seqno;
use crate::paths::list_journals;

pub(crate) const FILE: &str = "unflushed";
const FORMAT: u64 = 2;

/// The position of a batch in the journals.
#[derive(Clone, Copy)]
struct Position {
    /// At most the batch's sequence number, and above those of all earlier batches.
    seqno: u64,
    /// The number of earlier batches, from the oldest journal that the database had when it was opened.
    index: u64,
}

impl Position {
    /// Returns the position of the first batch among `seqnos` whose number is at least `seqno`.
    fn of(seqno: u64, seqnos: &[u64]) -> Position {
        Position { seqno, index: seqnos.iter().take_while(|earlier| **earlier < seqno).count() as u64 }
    }
}

/// The batches that have been committed to an open database.
#[derive(Clone, Default)]
pub struct Commits {
    /// A range that contains the last batch's sequence number, and no other batch's.
    pub(crate) last_seqnos: Range<u64>,
    count: u64,
    /// The first batch of the journal that was active when the database was opened.
    recovered_from: Option<Position>,
    /// The id and the first batch of each keyspace's newest memtable, by the keyspace's id.
    memtables: BTreeMap<u64, (u64, Position)>,
}

impl Commits {
    /// Starts with the batches `seqnos` of all journals, of which the active one has the last `active_count`.
    pub(crate) fn of_journals(seqnos: &[u64], active_count: usize) -> Commits {
        let active = &seqnos[seqnos.len() - active_count..];
        Commits {
            last_seqnos: active.last().map_or(0, |last| *last)..seqnos.last().map_or(0, |last| last + 1),
            count: seqnos.len() as u64,
            recovered_from: active.first().map(|first| Position::of(*first, seqnos)),
            memtables: BTreeMap::new(),
        }
    }

    /// Records the memtables that fjall has filled from the active journal. Call it before the first commit.
    pub fn record_recovery<'a>(&mut self, keyspaces: impl IntoIterator<Item = &'a Keyspace>) {
        if let Some(first) = self.recovered_from {
            self.record_memtables(first, keyspaces);
        }
    }

    /// Records a batch that has written to `keyspaces`. `seqnos` runs from the database's next sequence number before
    /// the commit to that after it. No other commit may have run meanwhile.
    pub fn record<'a>(&mut self, seqnos: Range<u64>, keyspaces: impl IntoIterator<Item = &'a Keyspace>) {
        self.record_memtables(Position { seqno: seqnos.start, index: self.count }, keyspaces);
        (self.last_seqnos, self.count) = (seqnos, self.count + 1);
    }

    fn record_memtables<'a>(&mut self, batch: Position, keyspaces: impl IntoIterator<Item = &'a Keyspace>) {
        for keyspace in keyspaces {
            let memtable = keyspace.tree.active_memtable();
            let is_known = self.memtables.get(&keyspace.id()).is_some_and(|(id, _)| *id == memtable.id());
            if !is_known && !memtable.is_empty() {
                self.memtables.insert(keyspace.id(), (memtable.id(), batch));
            }
        }
    }
}

/// As long as a keyspace has this `version`, which is the number of its list of tables, the journals hold `batches`
/// batches whose sequence numbers are in `seqnos`. The first has a write that the keyspace's tables lack, and fjall
/// deletes journals only in order. In any version, the keyspace has flushed all batches before `seqnos`.
pub(crate) struct Requirement {
    keyspace: u64,
    version: u64,
    seqnos: Range<u64>,
    batches: u64,
}

impl Requirement {
    pub(crate) fn needs_batches(&self) -> bool {
        self.batches > 0
    }

    /// Returns whether this says that `keyspace` has flushed the batch `seqno`.
    pub(crate) fn has_flushed(&self, keyspace: u64, seqno: u64) -> bool {
        self.keyspace == keyspace && seqno < self.seqnos.start
    }

    /// Returns the number of required batches that are not among `seqnos`.
    pub(crate) fn missing_batches(&self, seqnos: &[u64]) -> u64 {
        self.batches.saturating_sub(seqnos.iter().filter(|seqno| self.seqnos.contains(seqno)).count() as u64)
    }
}

/// Returns the id of the newest journal that is known to have a synced batch, and the requirements of the database in
/// `db`. One that has lapsed needs no batches. They are 0 and empty if the file is missing or invalid.
pub(crate) fn read(db: &Path) -> io::Result<(u64, Vec<Requirement>)> {
    let bytes = match fs::read(db.join(FILE)) {
        // The file may belong to root, after `sudo tinykv-ctl inspect`.
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::PermissionDenied) => Vec::new(),
        bytes => bytes?,
    };
    let numbers: Vec<u64> = bytes.as_chunks().0.iter().copied().map(u64::from_le_bytes).collect();
    let (journal, fields) = match numbers.split_last().filter(|(_, body)| encode(body) == bytes) {
        Some((_, [FORMAT, journal, fields @ ..])) => (*journal, fields),
        Some((_, [1, fields @ ..])) => (0, fields),
        _ => return Ok((0, Vec::new())),
    };
    let mut requirements = Vec::new();
    for &[keyspace, version, first, end, batches] in fields.as_chunks().0 {
        let current = match fs::read(db.join(format!("keyspaces/{keyspace}/current"))) {
            // The database's owner reports a missing keyspace.
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            current => current?,
        };
        let batches = if current.starts_with(&version.to_le_bytes()) { batches } else { 0 };
        requirements.push(Requirement { keyspace, version, seqnos: first..end, batches });
    }
    Ok((journal, requirements))
}

/// The open file.
pub(crate) struct Unflushed {
    db: PathBuf,
    file: Option<File>,
    /// The id of the newest journal that is known to have a synced batch.
    used_journal: u64,
    /// The sum of the keyspaces' versions at the last write, which each flush raises.
    versions: Option<u64>,
    /// The version and the first batch of each keyspace's last requirement, by the keyspace's id.
    required: BTreeMap<u64, (u64, Position)>,
}

impl Unflushed {
    /// Continues with `requirements`, which the batches `seqnos` meet.
    pub(crate) fn open(db: &Path, requirements: &[Requirement], seqnos: &[u64]) -> Unflushed {
        let path = db.join(FILE);
        let open = || File::options().write(true).create(true).truncate(false).open(&path);
        let file = open().or_else(|error| match error.kind() {
            ErrorKind::PermissionDenied => fs::remove_file(&path).and_then(|()| open()),
            _ => Err(error),
        });
        let entry = |old: &Requirement| (old.keyspace, (old.version, Position::of(old.seqnos.start, seqnos)));
        let required = requirements.iter().map(entry).collect();
        Unflushed { db: db.to_owned(), file: file.ok(), used_journal: 0, versions: None, required }
    }

    /// Writes the requirements of all `keyspaces` of the database. `synced` are its commits that are on the disk.
    pub(crate) fn write<'a>(&mut self, synced: &Commits, keyspaces: impl IntoIterator<Item = &'a Keyspace>) {
        let (mut fields, mut versions) = (Vec::new(), 0);
        for keyspace in keyspaces {
            // The version is read first: a memtable that is still active afterwards is not part of it.
            let (id, version) = (keyspace.id(), keyspace.tree.current_version().id());
            versions += version;
            let unchanged = self.required.remove(&id).filter(|(required_at, _)| *required_at == version);
            let active = synced.memtables.get(&id).copied();
            let active = active.filter(|(memtable, _)| *memtable == keyspace.tree.active_memtable().id());
            // A sealed memtable has earlier batches. Its flush will end this version.
            let (is_flushing, end) = (keyspace.tree.sealed_memtable_count() > 0, synced.last_seqnos.end);
            fields.extend(match unchanged.or(active.filter(|_| !is_flushing)) {
                Some((_, first)) => {
                    self.required.insert(id, (version, first));
                    [id, version, first.seqno, end, synced.count - first.index]
                }
                None if is_flushing => [id, version, 0, 0, 0],
                None => [id, version, end, end, 0],
            });
        }
        // Listing the journals would slow every sync. The next one is deleted only after a flush, so none is missed.
        let has_flushed = self.versions.replace(versions) != Some(versions);
        if has_flushed || self.db.join(format!("{}.jnl", self.used_journal + 1)).try_exists().unwrap_or(true)
        {
            self.find_used_journal(synced.last_seqnos.end);
        }
        let bytes = encode(&[&[FORMAT, self.used_journal][..], &fields].concat());
        _ = self.file.as_ref().map(|file| file.write_all_at(&bytes, 0));
    }

    /// Looks for a newer journal whose first batch has a sequence number below `synced_end`.
    fn find_used_journal(&mut self, synced_end: u64) {
        let journals = list_journals(&self.db).unwrap_or_default().into_iter();
        let mut newer = journals.filter(|(id, _)| *id > self.used_journal);
        let used = newer.rfind(|(_, path)| first_seqno(path).is_some_and(|seqno| seqno < synced_end));
        self.used_journal = used.map_or(self.used_journal, |(id, _)| id);
    }
}

/// Returns `numbers`, followed by their checksum.
fn encode(numbers: &[u64]) -> Vec<u8> {
    let mut bytes: Vec<u8> = numbers.iter().flat_map(|number| number.to_le_bytes()).collect();
    bytes.extend(xxh3_64(&bytes).to_le_bytes());
    bytes
}
