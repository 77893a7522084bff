//! A fixture that runs the storage under test on a simulated engine, which records accesses and injects
//! faults.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, mpsc};
use std::thread;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kv::engine::{Cf, Engine, Iter, Read, Result as EngineResult, Snapshot, WriteBatch};
use kv::storage::{Modify, Reader, Result as StorageResult, Storage};
use proto::kvrpcpb::Context;

pub use super::describe::show;
use super::describe::{Describe, describe_modifies, join_truncated};
use super::reader::{self, Witnessed};
use super::storage;
use crate::disk::{Disk, Gate, Image, OpenGate, Passage, SimEngine};
use crate::unit::{Check, Promise, ensure, story};
use crate::witness::{Evidence, call};

/// All data, by column family and key.
pub type Table = BTreeMap<(Cf, Vec<u8>), Vec<u8>>;

/// A fault to inject into the storage's engine.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Fault {
    /// No fault.
    #[default]
    None,
    /// The next write fails.
    Write,
    /// The next sync fails.
    Sync,
}

/// A hook that runs when a sync begins.
type ConcurrentWrite = Box<dyn FnOnce() + Send>;

/// The storage under test, with its simulated engine.
pub struct Bench {
    /// The storage under test.
    pub storage: Arc<dyn Storage>,
    engine: Arc<SimEngine>,
    gate: Arc<FaultInjector>,
    open_counts: Arc<OpenCounts>,
    concurrent_write: Arc<Mutex<Option<ConcurrentWrite>>>,
}

/// Counters of the engine snapshots and iterators that the storage has open, and of the key-value pairs that
/// it has read.
#[derive(Default)]
struct OpenCounts {
    snapshots: AtomicUsize,
    iterators: AtomicUsize,
    pairs_read: AtomicUsize,
}

/// An engine hook that injects the requested fault and records every written batch.
#[derive(Default)]
struct FaultInjector {
    fault: Mutex<Fault>,
    batches: Mutex<Vec<WriteBatch>>,
}

/// > Passes `callback` a reader for the current state, before this function returns.
///
/// > Makes all changes in `modifies` durable, and passes `callback` the result before this function returns.
const CALL_SUCCEEDS: Promise = Promise::new(
    "kv::storage::standalone::StandaloneStorage::async_snapshot, \
     kv::storage::standalone::StandaloneStorage::async_write",
    "on a healthy disk, a valid call succeeds, and invokes its callback exactly once before it returns",
    "the client would wait forever, or receive a second response",
);

/// > When a reader is dropped, its snapshot and its iterators must be released too. The storage itself keeps
/// > none open between calls.
const NO_OPEN_READERS: Promise = Promise::new(
    "1-standalone.md#reader",
    "a snapshot or an iterator is open only while its reader exists",
    "a snapshot keeps every older version of every key on the disk, for as long as it is open",
);

impl Bench {
    /// Creates a test fixture that holds an empty `StandaloneStorage` on a simulated disk.
    pub fn new() -> Bench {
        Bench::on(Disk::default())
    }

    /// Creates a test fixture that holds a `StandaloneStorage`, opened on the simulated `disk` with its
    /// existing data.
    pub fn on(disk: Disk) -> Bench {
        let gate = Arc::new(FaultInjector::default());
        let engine = Arc::new(SimEngine::open(disk, gate.clone()));
        let open = Arc::new(OpenCounts::default());
        let concurrent = Arc::new(Mutex::new(None));
        let counting = CountingEngine {
            engine: engine.clone(),
            open_counts: open.clone(),
            concurrent_write: concurrent.clone(),
        };
        Bench {
            storage: storage::open(Arc::new(counting)),
            engine,
            gate,
            open_counts: open,
            concurrent_write: concurrent,
        }
    }

    /// Returns a storage that already holds `pairs`.
    pub fn holding(pairs: &[(Cf, &str, &str)]) -> Bench {
        Bench::with(&table_of(pairs))
    }

    /// Returns a storage that already holds `table`.
    pub fn with(table: &Table) -> Bench {
        let engine = SimEngine::open(Disk::default(), Arc::new(OpenGate));
        let mut batch = WriteBatch::new();
        for ((cf, key), value) in table {
            batch.put(*cf, Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        }
        engine.write(batch).expect("the test engine accepts the test's keys");
        engine.sync().expect("the test engine can sync");
        story::note(format!("the storage holds {}", describe_table(table)));
        Bench::on(engine.disk())
    }

    /// Submits `modifies` to the storage, and returns the result.
    pub fn write(&self, modifies: Vec<Modify>) -> Check<StorageResult<()>> {
        story::note(format!("write {}", describe_modifies(&modifies)));
        let result =
            once(|callback| self.storage.async_write(&Context::default(), 0, modifies, Box::new(callback)))?;
        story::note(format!("the write returns {}", result.describe()));
        Ok(result)
    }

    /// Submits `modifies` to the storage, and checks that the write succeeds.
    pub fn write_ok(&self, modifies: Vec<Modify>) -> Check {
        let changes = describe_modifies(&modifies);
        let result = self.write(modifies)?;
        ensure!(CALL_SUCCEEDS, result.is_ok(), "the valid write {changes} returned {}", result.describe());
        Ok(())
    }

    /// Runs two overlapping writes: `first` on this thread, and `second` on another thread once the engine
    /// begins to sync the first. Returns every version of the data that a power loss could leave right after
    /// the second write is acknowledged.
    pub fn write_two(&self, first: Vec<Modify>, second: Vec<Modify>) -> Check<Vec<Table>> {
        /// How long the first of two concurrent writes pauses in its sync to let the second one finish. The
        /// pause needs a limit, because a storage that serializes writes blocks the second write until the
        /// first ends.
        const WAIT_LIMIT: Duration = Duration::from_secs(1);
        let changes = describe_modifies(&second);
        story::note(format!("while the next write syncs, another thread writes {changes}"));
        let (storage, engine) = (self.storage.clone(), self.engine.clone());
        let (sender, receiver) = mpsc::channel();
        let other = move || {
            let callback = move |result: StorageResult<()>| {
                // The receiver is dropped if the test has failed.
                let _ = sender.send((result, engine.disk()));
            };
            storage.async_write(&Context::default(), 0, second, Box::new(callback));
        };
        *lock(&self.concurrent_write) = Some(Box::new(move || {
            let (writer, started_at) = (thread::spawn(other), Instant::now());
            while !writer.is_finished() && started_at.elapsed() < WAIT_LIMIT {
                thread::sleep(Duration::from_millis(1));
            }
        }));
        self.write_ok(first)?;
        // If no sync happened, the hook is still set. Drop it, so that the wait below ends immediately.
        drop(lock(&self.concurrent_write).take());
        let result = call(|| receiver.recv_timeout(10 * WAIT_LIMIT).ok());
        let succeeded = matches!(result, Some((Ok(()), _)));
        let description = result.as_ref().map(|(result, _)| result.describe());
        ensure!(
            CALL_SUCCEEDS,
            succeeded,
            "two threads wrote at the same time; the second write returned {}",
            description.describe()
        );
        Ok(result.map(|(_, disk)| tables_after_power_loss(&disk)).unwrap_or_default())
    }

    /// Opens a reader on the storage.
    pub fn reader(&self) -> Check<Box<dyn Reader>> {
        self.try_reader()?
            .map_err(|error| CALL_SUCCEEDS.broken(format!("opening a reader failed: {}", error.describe())))
    }

    /// Asks the storage for a reader, and returns the result.
    pub(super) fn try_reader(&self) -> Check<StorageResult<Box<dyn Reader>>> {
        story::note("open a reader".to_owned());
        Ok(once(|callback| reader::open(&*self.storage, callback))?.map(Witnessed::boxed))
    }

    /// Returns the engine's contents.
    pub fn table(&self) -> Table {
        table_from_image(&call(|| self.engine.image()))
    }

    /// Returns every version of the data that a power loss could leave now: one for each number of unsynced
    /// write batches that survive.
    pub fn after_power_cuts(&self) -> Vec<Table> {
        tables_after_power_loss(&self.disk())
    }

    /// Returns a copy of the current disk.
    pub fn disk(&self) -> Disk {
        call(|| self.engine.disk())
    }

    /// Makes the engine's next write or sync fail.
    pub fn fail(&self, fault: Fault) {
        story::note(format!("the injected disk fault is now: {fault:?}"));
        *lock(&self.gate.fault) = fault;
    }

    /// Replays the write batches that the storage has sent to the engine on top of the data `before`. Returns
    /// the data after each batch, which is what a concurrent reader could have seen.
    pub fn seen_after_batches(&self, before: &Table) -> Vec<Table> {
        let mut visible = before.clone();
        let batches = call(|| lock(&self.gate.batches).clone());
        let states = batches.iter().map(|batch| {
            batch.ops().iter().for_each(|op| match op {
                kv::engine::Op::Put { cf, key, value } => {
                    visible.insert((*cf, key.to_vec()), value.to_vec());
                }
                kv::engine::Op::Delete { cf, key } => {
                    visible.remove(&(*cf, key.to_vec()));
                }
            });
            visible.clone()
        });
        states.collect()
    }

    /// Returns the number of pairs read from the engine's iterators so far.
    pub fn pairs_read(&self) -> usize {
        call(|| self.open_counts.pairs_read.load(Ordering::SeqCst))
    }

    /// Checks that the storage has no engine snapshot or iterator open. `after` names the preceding action,
    /// for the failure message.
    pub fn check_closed(&self, after: &str) -> Check {
        let snapshots = call(|| self.open_counts.snapshots.load(Ordering::SeqCst));
        let iterators = call(|| self.open_counts.iterators.load(Ordering::SeqCst));
        ensure!(
            NO_OPEN_READERS,
            (snapshots, iterators) == (0, 0),
            "after {after}, {snapshots} snapshots and {iterators} iterators are still open, but all should \
             be released"
        );
        Ok(())
    }
}

impl Default for Bench {
    fn default() -> Bench {
        Bench::new()
    }
}

/// Calls a callback-based function, checks that it invokes the callback exactly once, and returns the result.
pub fn once<T: Evidence + Send + 'static>(start: impl FnOnce(Box<dyn FnOnce(T) + Send>)) -> Check<T> {
    let results = Arc::new(Mutex::new(Vec::new()));
    let collected = results.clone();
    let mut results: Vec<T> = call(|| {
        start(Box::new(move |result| lock(&collected).push(result)));
        std::mem::take(&mut *lock(&results))
    });
    ensure!(
        CALL_SUCCEEDS,
        results.len() == 1,
        "a call invoked its callback {} times instead of once",
        results.len()
    );
    Ok(results.pop().expect("the callback was invoked once"))
}

/// Returns a change that sets `key` to `value` in the column family `cf`.
pub fn put(cf: Cf, key: &str, value: &str) -> Modify {
    let (key, value) = (Bytes::copy_from_slice(key.as_bytes()), Bytes::copy_from_slice(value.as_bytes()));
    Modify::Put { cf, key, value }
}

/// Returns a change that deletes `key` from the column family `cf`.
pub fn delete(cf: Cf, key: &str) -> Modify {
    Modify::Delete { cf, key: Bytes::copy_from_slice(key.as_bytes()) }
}

/// Returns a table with these pairs.
pub fn table_of(pairs: &[(Cf, &str, &str)]) -> Table {
    pairs.iter().map(|(cf, key, value)| ((*cf, key.as_bytes().to_vec()), value.as_bytes().to_vec())).collect()
}

/// Returns `table` with `modifies` applied.
pub fn changed(mut table: Table, modifies: &[Modify]) -> Table {
    for modify in modifies {
        match modify {
            Modify::Put { cf, key, value } => {
                table.insert((*cf, key.to_vec()), value.to_vec());
            }
            Modify::Delete { cf, key } => {
                table.remove(&(*cf, key.to_vec()));
            }
            Modify::DeleteRange { cf, start, end } => table.retain(|(row_cf, key), _| {
                row_cf != cf || key[..] < start[..] || (!end.is_empty() && key[..] >= end[..])
            }),
        }
    }
    table
}

/// Formats the key-value pairs in `table` as `cf/key=value`, for a test's failure message or event log.
pub fn describe_table(table: &Table) -> String {
    if table.is_empty() {
        return "nothing".to_owned();
    }
    let pair = |((cf, key), value): (&(Cf, Vec<u8>), &Vec<u8>)| {
        format!("{}/{}={}", cf.name(), show(key), show(value))
    };
    join_truncated(table.iter().map(pair), " ")
}

fn tables_after_power_loss(disk: &Disk) -> Vec<Table> {
    let table_after = |keep| {
        let mut disk = disk.clone();
        disk.lose_power(keep);
        table_from_image(&disk.image())
    };
    (0..=disk.unsynced()).map(table_after).collect()
}

fn table_from_image(image: &Image) -> Table {
    let pairs_of = |cf: Cf| image.pairs(cf).map(move |(key, value)| ((cf, key.to_vec()), value.to_vec()));
    Cf::ALL.into_iter().flat_map(pairs_of).collect()
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().expect("no code under test runs under this lock")
}

impl Gate for FaultInjector {
    fn before_write(&self) -> Passage {
        if *lock(&self.fault) == Fault::Write { Passage::Fails } else { Passage::Open }
    }

    fn on_write(&self, batch: &WriteBatch) {
        story::note(format!("the engine writes a batch of {} changes", batch.ops().len()));
        lock(&self.batches).push(batch.clone());
    }

    fn before_sync(&self, _unsynced: usize) -> Passage {
        if *lock(&self.fault) == Fault::Sync { Passage::Fails } else { Passage::Open }
    }

    fn on_sync(&self) {
        story::note("the engine syncs".to_owned());
    }

    fn on_failure(&self) {
        story::note("the disk fails".to_owned());
    }
}

/// The engine that the storage under test uses: a wrapper around the simulated engine that counts open
/// snapshots, open iterators and pairs read.
struct CountingEngine {
    engine: Arc<SimEngine>,
    open_counts: Arc<OpenCounts>,
    concurrent_write: Arc<Mutex<Option<ConcurrentWrite>>>,
}

/// An engine snapshot that counts as open until it is dropped, so that tests can detect leaks.
struct CountedSnapshot {
    snapshot: Snapshot,
    open_counts: Arc<OpenCounts>,
}

/// An engine iterator that counts as open until it is dropped, so that tests can detect leaks.
struct CountedIter<'a> {
    pairs: Iter<'a>,
    open_counts: Arc<OpenCounts>,
}

impl Read for CountingEngine {
    fn get(&self, cf: Cf, key: &[u8]) -> EngineResult<Option<Bytes>> {
        self.engine.get(cf, key)
    }

    fn range(&self, cf: Cf, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> EngineResult<Iter<'_>> {
        self.engine.range(cf, lower, upper).map(|pairs| CountedIter::boxed(pairs, &self.open_counts))
    }
}

impl Engine for CountingEngine {
    fn write(&self, batch: WriteBatch) -> EngineResult<()> {
        self.engine.write(batch)
    }

    fn sync(&self) -> EngineResult<()> {
        let concurrent = lock(&self.concurrent_write).take();
        if let Some(write) = concurrent {
            write();
        }
        self.engine.sync()
    }

    fn snapshot(&self) -> Snapshot {
        self.open_counts.snapshots.fetch_add(1, Ordering::SeqCst);
        Arc::new(CountedSnapshot { snapshot: self.engine.snapshot(), open_counts: self.open_counts.clone() })
    }
}

impl Read for CountedSnapshot {
    fn get(&self, cf: Cf, key: &[u8]) -> EngineResult<Option<Bytes>> {
        self.snapshot.get(cf, key)
    }

    fn range(&self, cf: Cf, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> EngineResult<Iter<'_>> {
        self.snapshot.range(cf, lower, upper).map(|pairs| CountedIter::boxed(pairs, &self.open_counts))
    }
}

impl Drop for CountedSnapshot {
    fn drop(&mut self) {
        self.open_counts.snapshots.fetch_sub(1, Ordering::SeqCst);
    }
}

impl<'a> CountedIter<'a> {
    fn boxed(pairs: Iter<'a>, open: &Arc<OpenCounts>) -> Iter<'a> {
        open.iterators.fetch_add(1, Ordering::SeqCst);
        Box::new(CountedIter { pairs, open_counts: open.clone() })
    }
}

impl Iterator for CountedIter<'_> {
    type Item = EngineResult<(Bytes, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        self.open_counts.pairs_read.fetch_add(1, Ordering::SeqCst);
        self.pairs.next()
    }
}

impl DoubleEndedIterator for CountedIter<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        self.open_counts.pairs_read.fetch_add(1, Ordering::SeqCst);
        self.pairs.next_back()
    }
}

impl Drop for CountedIter<'_> {
    fn drop(&mut self) {
        self.open_counts.iterators.fetch_sub(1, Ordering::SeqCst);
    }
}
