//! The production engine: one fjall database, with a fjall keyspace for each column family.
//!
//! fjall alone does not keep the durability contract while its background thread runs. This module adds two
//! rules:
//!
//! - No fjall snapshot is taken during a commit: see `EngineInner::commit`.
//! - No memtable is flushed before the journal is synced up to its last batch: see `EngineInner::seal`.
//!
//! fjall also frees disk space only as a side effect of later writes. The [`Compactor`] frees it without
//! them. Both use fjall's hidden API; the module `backpressure` lists the duties that come with it.

mod arena;
mod backpressure;
mod compactor;
mod files;
mod garbage;
mod merges;
mod table_files;
mod versions;

pub use compactor::{CompactionPolicy, CompactionReport, Compactor};

use std::io::{self, ErrorKind};
use std::iter;
use std::ops::Bound;
use std::panic;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard, OnceLock, PoisonError, RwLock};

use bytes::Bytes;
use fjall::config::PartitioningPolicy;
use fjall::{Database, Keyspace, KeyspaceCreateOptions, PersistMode, Readable, SeqNo};
use integrity::{AcceptedLoss, Commits, LostWrites, SyncMark};

use self::arena::Arena;
use self::backpressure::ENTRY_OVERHEAD_BYTES;
use self::table_files::PinnedTables;
use self::versions::First;
use super::directory::{self, Directory};
use super::{
    Cf, Engine, Error, Iter, KEY_BYTES_MAX, Op, Read, Result, Snapshot, WriteBatch, check_key, is_empty_range,
};
use crate::watchdog::{Watched, watch};

/// An on-disk engine backed by the LSM-tree library fjall. Clones share the database. It is closed, and its
/// directory unlocked, when the last clone and the last snapshot are dropped.
#[derive(Clone)]
pub struct FjallEngine(Arc<EngineInner>);

/// Tuning options of a [`FjallEngine`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FjallOptions {
    /// Number of background threads for flushes and compactions; at least 1.
    ///
    /// Keep it at 1 if the data must survive a power loss. With several threads, one can flush a memtable to
    /// disk before the journal has been synced for those writes. After a power loss, a write batch could then
    /// survive only in part, or survive although an earlier batch is lost.
    pub worker_threads: usize,
    /// Size of the block cache, in bytes.
    pub cache_bytes: u64,
    /// Size in bytes at which a column family's memtable is sealed for flushing. At most three times this
    /// much, plus one batch, is waiting to be flushed. Beyond that, writers stall.
    pub memtable_bytes: u64,
    /// Maximum number of table files that are kept open for reads.
    pub open_files: usize,
}

impl Default for FjallOptions {
    fn default() -> FjallOptions {
        // The sizes are modest, because deleting a large range fills the cache and all memtables at once.
        FjallOptions { worker_threads: 1, cache_bytes: 16 << 20, memtable_bytes: 16 << 20, open_files: 400 }
    }
}

/// An open database. Fields are dropped in declaration order, so the directory lock is released last.
struct EngineInner {
    // Use the keyspaces only through `EngineInner`: a keyspace that outlives its database accepts writes and
    // silently loses them.
    keyspaces: Keyspaces,
    pinned_tables: [Mutex<PinnedTables>; Cf::ALL.len()],
    /// A snapshot from just before the write batch that is being committed, if there is one. Readers use it
    /// so that they never see half of that batch. This `RwLock` is never held during I/O.
    before_commit: RwLock<Option<fjall::Snapshot>>,
    db: Database,
    /// The error of the first write, sync or read that failed. Once it is set, all calls fail (the engine is
    /// fail-stop). fjall's own poison flag does not cover all failures.
    failure: OnceLock<String>,
    /// The size at which a memtable is sealed, from [`FjallOptions`].
    memtable_bytes: u64,
    arenas: [Mutex<Arena>; Cf::ALL.len()],
    /// One lock per column family, taken in the order of [`Cf::ALL`]. A writer holds the locks of its batch's
    /// column families from its backpressure check (`throttle`) to the end of the commit.
    cf_locks: [Mutex<()>; Cf::ALL.len()],
    /// A lock that allows only one commit at a time, as fjall's own journal lock does.
    ///
    /// During a commit, readers use a snapshot from just before it, so that they never see a half-written
    /// batch. There is only one slot for that snapshot, the field `before_commit`. Without this lock, a
    /// second commit could overwrite the slot.
    commit_lock: Mutex<()>,
    /// The commits so far, which `sync_mark` records once they are synced.
    commits: Mutex<Commits>,
    /// The record of how far the journal is synced. Its lock also serializes syncs, so that each sync sees the
    /// failure of the previous one.
    sync_mark: Mutex<SyncMark>,
    directory: Directory,
}

impl FjallEngine {
    /// Opens the engine at `path` with the column families `cfs`, and creates it if it does not exist.
    ///
    /// # Errors
    /// [`Error::Locked`], [`Error::Foreign`] (also for an engine with other column families),
    /// [`Error::NewerFormat`], [`Error::Corrupt`], [`Error::Full`], or an I/O error. No data is changed on an
    /// error.
    pub fn open(path: impl AsRef<Path>, cfs: &[Cf]) -> Result<FjallEngine> {
        FjallEngine::open_with(path, cfs, &FjallOptions::default())
    }

    /// Opens or creates an engine like [`FjallEngine::open`], with the given options.
    ///
    /// # Errors
    /// The same as [`FjallEngine::open`].
    pub fn open_with(path: impl AsRef<Path>, cfs: &[Cf], options: &FjallOptions) -> Result<FjallEngine> {
        let path = path.as_ref();
        let create_db = |db: &Path| create_database(path, db, cfs, options);
        let (directory, created) = Directory::open_or_create(path, cfs, create_db)?;
        if let Some(database) = created {
            return Ok(FjallEngine(Arc::new(EngineInner::new(directory, database, options))));
        }
        let open = |directory: Directory, threads: usize| -> Result<EngineInner> {
            let database = open_database(path, &directory.db(), cfs, options, threads)?;
            Ok(EngineInner::new(directory, database, options))
        };
        // fjall's thread starts merging as soon as the database is open, whether or not there is space.
        let directory = if files::may_lack_merge_space(&directory.db()) {
            let idle = open(directory, 0)?;
            idle.prepare_start()?;
            idle.close()
        } else {
            directory
        };
        Ok(FjallEngine(Arc::new(open(directory, options.worker_threads.max(1))?)))
    }

    /// Lets the closed engine at `path` open without the synced writes that it has lost. Returns `None` if it has
    /// lost no write.
    ///
    /// # Errors
    /// As [`FjallEngine::open`], if the engine is in use or has other damage.
    pub fn accept_loss(path: &Path, cfs: &[Cf]) -> Result<Option<AcceptedLoss>> {
        let create_db = |db: &Path| create_database(path, db, cfs, &FjallOptions::default()).map(drop);
        let (directory, _) = Directory::open_or_create(path, cfs, create_db)?;
        integrity::accept_loss(&directory.db(), path).map_err(|error| convert_check_error(path, error))
    }
}

impl EngineInner {
    fn new(directory: Directory, opened: Opened, options: &FjallOptions) -> EngineInner {
        let (db, keyspaces, sync_mark, commits) = opened;
        // An empty database reopens at sequence number 0. While a snapshot with that number is open, fjall
        // miscalculates the oldest open snapshot and discards versions that other snapshots need.
        db.supervisor.snapshot_tracker.publish(db.supervisor.seqno.next());
        EngineInner {
            keyspaces,
            pinned_tables: Default::default(),
            before_commit: RwLock::default(),
            db,
            failure: OnceLock::new(),
            memtable_bytes: options.memtable_bytes,
            arenas: Default::default(),
            cf_locks: Default::default(),
            commit_lock: Mutex::default(),
            commits: Mutex::new(commits),
            sync_mark: Mutex::new(sync_mark),
            directory,
        }
    }

    /// Closes the database, and keeps its directory locked.
    fn close(self) -> Directory {
        self.directory
    }
}

type Keyspaces = [Option<Keyspace>; Cf::ALL.len()];
type Opened = (Database, Keyspaces, SyncMark, Commits);

/// Creates a database and its keyspaces at `db`. `path` is the engine's directory, for error messages.
///
/// The database is returned open, because reopening it would make fsyncs slower. fjall preallocates 64 MiB
/// only for a new journal. After a reopen, the journal file grows with each write, and each fsync then costs
/// an extra file system transaction.
fn create_database(path: &Path, db: &Path, cfs: &[Cf], options: &FjallOptions) -> Result<Opened> {
    let opened = builder(db, options, options.worker_threads.max(1)).open();
    let database = opened.map_err(|error| convert_error(path, error))?;
    let keyspaces = open_keyspaces(path, &database, cfs, options)?;
    let sync_mark = SyncMark::create(db).map_err(|error| convert_io_error(path, error))?;
    Ok((database, keyspaces, sync_mark, Commits::default()))
}

/// Opens the existing database at `db` with `threads` background threads. `path` is the engine's directory,
/// for error messages.
fn open_database(
    path: &Path,
    db: &Path,
    cfs: &[Cf],
    options: &FjallOptions,
    threads: usize,
) -> Result<Opened> {
    let corrupt = |problem: String| Error::Corrupt { place: path.display().to_string(), what: problem };
    let (mut sync_mark, mut commits) =
        integrity::check(db).map_err(|error| convert_check_error(path, error))?;
    // fjall reports most corruption as an error, but panics on some.
    let opened = panic::catch_unwind(|| builder(db, options, threads).open());
    let opened = opened
        .map_err(|_| corrupt("the database's journal or one of its files cannot be read".to_owned()))?;
    let database = opened.map_err(|error| convert_error(path, error))?;
    // If the database's files are missing, fjall treats it as new, and would start empty.
    if let Some(missing_cf) = cfs.iter().find(|cf| !database.keyspace_exists(cf.name())) {
        return Err(corrupt(format!("the column family {} is missing", missing_cf.name())));
    }
    let keyspaces = open_keyspaces(path, &database, cfs, options)?;
    commits.record_recovery(keyspaces.iter().flatten());
    sync_mark.advance(&commits, keyspaces.iter().flatten()).map_err(|error| corrupt(error.to_string()))?;
    Ok((database, keyspaces, sync_mark, commits))
}

/// Converts an error of [`integrity::check`] into an engine error for the directory `path`.
fn convert_check_error(path: &Path, error: io::Error) -> Error {
    if error.kind() != ErrorKind::InvalidData {
        return convert_io_error(path, error);
    }
    let remedy = match LostWrites::is_cause_of(&error) {
        true => {
            " (a standalone store starts without those writes after `tinykv-ctl accept-loss` on its directory)"
        }
        false => "",
    };
    Error::Corrupt { place: path.display().to_string(), what: format!("{error}{remedy}") }
}

/// Maximum total size of a database's journals, in bytes. A journal is deleted once all of its data is
/// flushed. With fjall's default, a rarely written column family, such as `raft` in the data engine, would
/// retain 512 MiB of journals, which take disk space and are replayed at every start.
const JOURNALS_TOTAL_BYTES_MAX: u64 = 128 << 20;

fn builder(db: &Path, options: &FjallOptions, threads: usize) -> fjall::DatabaseBuilder<Database> {
    Database::builder(db)
        .worker_threads_unchecked(threads)
        .cache_size(options.cache_bytes)
        .max_journaling_size(JOURNALS_TOTAL_BYTES_MAX)
        .max_cached_files(Some(options.open_files.max(1)))
}

/// Opens the keyspaces for `cfs`, and creates those that are missing. `path` is the engine's directory, for
/// error messages.
fn open_keyspaces(path: &Path, database: &Database, cfs: &[Cf], options: &FjallOptions) -> Result<Keyspaces> {
    // Merges build partitioned Bloom filters as they go: see the module `table_files`.
    let settings = || {
        KeyspaceCreateOptions::default()
            .max_memtable_size(options.memtable_bytes)
            .filter_block_partitioning_policy(PartitioningPolicy::new([false, true]))
    };
    let mut keyspaces = Keyspaces::default();
    for &cf in cfs {
        let opened = database.keyspace(cf.name(), settings);
        keyspaces[cf as usize] = Some(opened.map_err(|error| convert_error(path, error))?);
    }
    Ok(keyspaces)
}

impl Read for FjallEngine {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        // Read through a snapshot. A plain get could see one key of a batch that is still being written,
        // while the next get misses another.
        self.current_snapshot().get(cf, key)
    }

    fn range(&self, cf: Cf, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> Result<Iter<'_>> {
        self.current_snapshot().pairs(cf, lower, upper)
    }
}

impl Engine for FjallEngine {
    fn write(&self, batch: WriteBatch) -> Result<()> {
        let _watched = watch();
        batch.check_keys()?;
        self.0.check_usable()?;
        if batch.is_empty() {
            return Ok(());
        }
        let mut written = self.0.db.batch().durability(Some(PersistMode::Buffer));
        let mut cf_bytes = [0; Cf::ALL.len()];
        // Copy the keys and values. A `Bytes` may be a slice of a larger buffer, such as the block that a key
        // was read from, and would keep that buffer in memory until the memtable is flushed.
        for op in batch.ops() {
            let mut arena = self.0.arenas[op.cf() as usize].lock().unwrap_or_else(PoisonError::into_inner);
            let bytes = match op {
                Op::Put { cf, key, value } => {
                    written.insert(self.0.keyspace(*cf)?, arena.copy(key), arena.copy(value));
                    key.len() + value.len()
                }
                Op::Delete { cf, key } => {
                    written.remove(self.0.keyspace(*cf)?, arena.copy(key));
                    key.len()
                }
            };
            cf_bytes[op.cf() as usize] += bytes as u64 + ENTRY_OVERHEAD_BYTES;
        }
        // The copies replace the batch, which must not occupy memory while this writer waits.
        drop(batch);
        let mut cf_guards = [const { None }; Cf::ALL.len()];
        for cf in Cf::ALL.into_iter().filter(|cf| cf_bytes[*cf as usize] > 0) {
            cf_guards[cf as usize] = Some(self.0.cf_locks[cf as usize].lock().map_err(|_| Error::Poisoned)?);
            self.0.throttle(self.0.keyspace(cf)?, cf_bytes[cf as usize])?;
        }
        let keyspaces = self.0.column_families().filter(|(cf, _)| cf_bytes[*cf as usize] > 0);
        self.0.commit(written, keyspaces.map(|(_, keyspace)| keyspace))
    }

    fn sync(&self) -> Result<()> {
        self.0.sync()
    }

    fn snapshot(&self) -> Snapshot {
        Arc::new(self.current_snapshot())
    }

    /// Checks that the engine has not failed. fjall reports a failure of its background thread only to
    /// callers that write. So this function calls fjall's `persist`, which counts as a write, in a mode that
    /// adds no data.
    fn check_health(&self) -> Result<()> {
        // A running sync holds the lock, and checks the mark itself.
        if let Ok(Err(error)) = self.0.sync_mark.try_lock().map(|mark| mark.check()) {
            return Err(Error::Corrupt {
                place: self.0.directory.path().display().to_string(),
                what: error.to_string(),
            });
        }
        if let Some(reason) = self.0.failure.get() {
            return Err(Error::Other(reason.clone()));
        }
        self.0.check_tables_exist()?;
        self.0.poison_if_failed(self.0.db.persist(PersistMode::Buffer))
    }

    /// Estimates the free disk space, in bytes, that upcoming merges of table files need. fjall merges one
    /// column family at a time, so the result is the maximum over the column families, not the sum.
    fn merge_bytes(&self) -> u64 {
        let keyspaces = self.0.keyspaces.iter().flatten();
        keyspaces
            .map(|keyspace| merges::largest_merge_bytes(keyspace, self.0.memtable_bytes))
            .max()
            .unwrap_or(0)
    }
}

impl FjallEngine {
    /// Returns the fjall keyspace of a column family, for tests.
    #[cfg(test)]
    pub(super) fn keyspace_of(&self, cf: Cf) -> &Keyspace {
        self.0.keyspace(cf).expect("the test names an existing column family")
    }

    /// Returns the underlying fjall database, so that tests can control the timing of commits and flushes.
    #[cfg(test)]
    pub(super) fn database(&self) -> &Database {
        &self.0.db
    }

    fn current_snapshot(&self) -> FjallSnapshot {
        // The guard keeps a commit from starting until the snapshot is taken.
        let before_commit = self.0.before_commit.read().unwrap_or_else(PoisonError::into_inner);
        let snapshot = before_commit.clone().unwrap_or_else(|| self.0.db.snapshot());
        FjallSnapshot { snapshot, inner: self.0.clone() }
    }
}

impl EngineInner {
    /// Commits `batch`, which writes to `keyspaces`, and hides it from readers until all of it is in the memtables.
    ///
    /// fjall alone does not guarantee this. Its snapshots show all writes up to a global sequence number. A
    /// background flush or compaction can advance that number while the batch is still being inserted. A
    /// snapshot from that moment would show half of the batch.
    ///
    /// So this function takes a snapshot before the commit, and all readers use it until the commit ends.
    fn commit<'a>(
        &self,
        batch: fjall::OwnedWriteBatch,
        keyspaces: impl IntoIterator<Item = &'a Keyspace>,
    ) -> Result<()> {
        // After a panic in a commit, readers keep the snapshot from before it and writes fail.
        let _commit = self.commit_lock.lock().map_err(|_| Error::Poisoned)?;
        self.check_usable()?;
        let before_commit = || self.before_commit.write().unwrap_or_else(PoisonError::into_inner);
        *before_commit() = Some(self.db.snapshot());
        let seqno = self.db.supervisor.seqno.get();
        let committed = self.poison_if_failed(batch.commit());
        if committed.is_ok() {
            self.commits().record(seqno..self.db.supervisor.seqno.get(), keyspaces);
        }
        // Dropping a snapshot can run fjall's garbage collection, so it happens after the lock is released.
        let snapshot = before_commit().take();
        drop(snapshot);
        committed
    }

    /// Fsyncs the journal, and then checks that no concurrent fsync by fjall's background thread has failed.
    ///
    /// The second step is needed because the operating system reports a write error to one fsync only, and
    /// the next fsync succeeds. fjall checks for earlier failures before it takes the journal's lock, so it
    /// misses an fsync that fails while this call waits for that lock.
    fn sync(&self) -> Result<()> {
        let _watched = watch();
        let mut sync_mark = self.sync_mark.lock().map_err(|_| Error::Poisoned)?;
        self.check_usable()?;
        let commits = self.commits().clone();
        // SyncData is enough: it also covers a file's new length, and leaves out only its times.
        self.poison_if_failed(self.db.persist(PersistMode::SyncData))?;
        // The background thread syncs too. This call writes nothing, and fails if that thread has failed.
        self.poison_if_failed(self.db.persist(PersistMode::Buffer))?;
        let advanced = sync_mark.advance(&commits, self.keyspaces.iter().flatten());
        self.poison_if_failed(advanced.map_err(|error| io::Error::other(error).into()))
    }

    fn commits(&self) -> MutexGuard<'_, Commits> {
        self.commits.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the sequence number below which no snapshot reads a replaced entry or table.
    fn gc_watermark(&self) -> SeqNo {
        self.db.supervisor.snapshot_tracker.get_seqno_safe_to_gc()
    }

    fn check_usable(&self) -> Result<()> {
        if self.failure.get().is_some() { Err(Error::Poisoned) } else { Ok(()) }
    }

    fn poison_if_failed<T>(&self, result: fjall::Result<T>) -> Result<T> {
        result.map_err(|error| {
            let error = match error {
                // A background thread of fjall failed first.
                fjall::Error::Poisoned if self.failure.get().is_none() => Error::Other(format!(
                    "{}: a background flush or compaction failed; see the log for the cause",
                    self.directory.path().display()
                )),
                error => self.convert_error(error),
            };
            // Only the first failure is recorded.
            let _ = self.failure.set(error.to_string());
            error
        })
    }

    fn keyspace(&self, cf: Cf) -> Result<&Keyspace> {
        let missing = || Error::Other(format!("this engine has no column family {}", cf.name()));
        self.keyspaces[cf as usize].as_ref().ok_or_else(missing)
    }

    fn convert_error(&self, error: fjall::Error) -> Error {
        convert_error(self.directory.path(), error)
    }
}

/// A snapshot of the engine. It keeps the database open.
struct FjallSnapshot {
    // Declared before `inner`, so that the snapshot is dropped while the database is still open.
    snapshot: fjall::Snapshot,
    inner: Arc<EngineInner>,
}

impl FjallSnapshot {
    fn pairs(&self, cf: Cf, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> Result<Iter<'static>> {
        self.inner.check_usable()?;
        let keyspace = self.inner.keyspace(cf)?;
        // fjall panics on a bound that is longer than any key. No key lies between such a bound and its
        // prefix.
        let lower = prefix_if_too_long(lower).map_or(lower, Bound::Excluded);
        let upper = prefix_if_too_long(upper).map_or(upper, Bound::Included);
        if is_empty_range(lower, upper) {
            return Ok(Box::new(iter::empty()));
        }
        let inner = self.inner.clone();
        let pairs = Watched(self.snapshot.range::<&[u8], _>(keyspace, (lower, upper)));
        Ok(Box::new(pairs.map(move |pair| match pair.into_inner() {
            Ok((key, value)) => Ok((key.into(), value.into())),
            Err(error) => inner.poison_if_failed(Err(error)),
        })))
    }

    /// Returns the versions of one key in `start..end`. It opens an iterator only if more than the first is read.
    fn versions(&self, start: &[u8], end: &[u8]) -> Result<Iter<'_>> {
        let _watched = watch();
        self.inner.check_usable()?;
        let tree = &self.inner.keyspace(Cf::Write)?.tree;
        let first = versions::seek(&self.inner.db, tree, self.snapshot.seqno(), start, end);
        let (key, value) = match self.inner.poison_if_lsm_failed(first)? {
            First::Pair(key, value) => (Bytes::from(key), Bytes::from(value)),
            First::None => return Ok(Box::new(iter::empty())),
            First::Unknown => return self.pairs(Cf::Write, Bound::Included(start), Bound::Excluded(end)),
        };
        let (after, end) = (key.clone(), end.to_vec());
        let rest = iter::once_with(move || {
            let rest = self.pairs(Cf::Write, Bound::Excluded(&after), Bound::Excluded(&end));
            rest.unwrap_or_else(|error| Box::new(iter::once(Err(error))))
        });
        Ok(Box::new(iter::once(Ok((key, value))).chain(rest.flatten())))
    }
}

/// Shortens a scan bound that is longer than any valid key, because fjall would panic on it. Returns its
/// first [`KEY_BYTES_MAX`] bytes, or `None` if `bound` is short enough already.
fn prefix_if_too_long(bound: Bound<&[u8]>) -> Option<&[u8]> {
    match bound {
        Bound::Included(key) | Bound::Excluded(key) if key.len() > KEY_BYTES_MAX => {
            Some(&key[..KEY_BYTES_MAX])
        }
        _ => None,
    }
}

impl Read for FjallSnapshot {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        let _watched = watch();
        check_key(key)?;
        self.inner.check_usable()?;
        let value = self.snapshot.get(self.inner.keyspace(cf)?, key);
        self.inner.poison_if_failed(value.map(|value| value.map(Bytes::from)))
    }

    fn range(&self, cf: Cf, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> Result<Iter<'_>> {
        match (cf, lower, upper) {
            (Cf::Write, Bound::Included(start), Bound::Excluded(end)) if versions::is_one_key(start, end) => {
                self.versions(start, end)
            }
            _ => self.pairs(cf, lower, upper),
        }
    }
}

/// Converts a fjall error into an engine error for the directory `path`.
fn convert_error(path: &Path, error: fjall::Error) -> Error {
    use fjall::Error as Fjall;
    let corrupt = |problem: String| Error::Corrupt { place: path.display().to_string(), what: problem };
    match error {
        Fjall::Io(error) => convert_io_error(path, error),
        Fjall::Storage(error) => convert_lsm_error(path, error),
        Fjall::Locked => Error::Locked(path.to_owned()),
        Fjall::Poisoned => Error::Poisoned,
        Fjall::JournalRecovery(problem) => {
            corrupt(format!("the database's journal cannot be read ({problem:?})"))
        }
        Fjall::InvalidVersion(found) => {
            corrupt(format!("the database has an unsupported format version ({found:?})"))
        }
        Fjall::Decompress(_) | Fjall::InvalidTrailer | Fjall::InvalidTag(_) | Fjall::Unrecoverable => {
            corrupt(format!("the database cannot be read ({error:?})"))
        }
        error => Error::Other(format!("{}: {error}", path.display())),
    }
}

fn convert_lsm_error(path: &Path, error: fjall::LsmError) -> Error {
    match error {
        fjall::LsmError::Io(error) => convert_io_error(path, error),
        error => Error::Corrupt {
            place: path.display().to_string(),
            what: format!("a file is damaged ({error:?})"),
        },
    }
}

fn convert_io_error(path: &Path, error: io::Error) -> Error {
    match error.kind() {
        // These errors mean that a file of the database was removed or truncated.
        ErrorKind::NotFound | ErrorKind::UnexpectedEof | ErrorKind::InvalidData => Error::Corrupt {
            place: path.display().to_string(),
            what: format!("a file is missing or too short ({error})"),
        },
        _ => directory::convert_io_error(path, error),
    }
}
