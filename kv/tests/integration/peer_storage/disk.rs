//! A simulated disk that counts its calls, fails at a chosen call, and loses unsynced data in a power loss.

use std::collections::BTreeMap;
use std::io::{self, Cursor};
use std::ops::Bound;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use kv::engine::{Cf, Engine, Engines, Error, Iter, MemEngine, Read, Result, Snapshot, WriteBatch};
use kv::snap::{SnapFile, SnapFiles};

/// A countdown of the operations that may still modify the simulated disk. Once it reaches 0, all further
/// modifications fail.
#[derive(Debug)]
pub struct FailureCountdown(AtomicUsize);

impl FailureCountdown {
    pub fn new(calls: usize) -> Arc<FailureCountdown> {
        Arc::new(FailureCountdown(AtomicUsize::new(calls)))
    }

    /// Counts one operation that modifies the simulated disk. Returns `false` if the allowed number of
    /// operations is used up, in which case the operation must fail.
    fn consume_call(&self) -> bool {
        let left = |calls: usize| calls.checked_sub(1);
        self.0.try_update(Ordering::Relaxed, Ordering::Relaxed, left).is_ok()
    }

    /// Counts one file operation like [`FailureCountdown::consume_call`], and returns an I/O error if it must
    /// fail.
    fn consume_io_call(&self) -> io::Result<()> {
        if self.consume_call() { Ok(()) } else { Err(io::Error::other("the disk is gone")) }
    }

    /// Lets the next `calls` operations that modify the simulated disk succeed, and makes all later ones
    /// fail.
    pub fn fail_after(&self, calls: usize) {
        self.0.store(calls, Ordering::Relaxed);
    }

    pub fn calls_left(&self) -> usize {
        self.0.load(Ordering::Relaxed)
    }
}

/// A simulated database that keeps the list of its write batches. The oldest batches are synced, and the
/// others can be lost in a power loss.
pub struct Db {
    countdown: Arc<FailureCountdown>,
    reads: AtomicUsize,
    on_write: Mutex<Option<OnWrite>>,
    engine: MemEngine,
    log: Mutex<Log>,
}

type OnWrite = Box<dyn FnMut(&WriteBatch) + Send>;

#[derive(Clone, Default)]
struct Log {
    batches: Vec<WriteBatch>,
    synced: usize,
}

impl Db {
    fn with(countdown: &Arc<FailureCountdown>, batches: Vec<WriteBatch>) -> Db {
        let engine = MemEngine::new();
        for batch in &batches {
            engine.write(batch.clone()).unwrap();
        }
        let synced = batches.len();
        let log = Mutex::new(Log { batches, synced });
        Db {
            countdown: countdown.clone(),
            reads: AtomicUsize::new(0),
            on_write: Mutex::default(),
            engine,
            log,
        }
    }

    /// Returns the database after a power loss in which the first `kept` unsynced batches survive.
    fn after_power_loss(&self, kept: usize, countdown: &Arc<FailureCountdown>) -> Db {
        let log = self.log.lock().unwrap();
        Db::with(countdown, log.batches[..log.synced + kept].to_vec())
    }

    /// Calls `hook` with each batch that is written.
    pub fn on_write(&self, hook: impl FnMut(&WriteBatch) + Send + 'static) {
        *self.on_write.lock().unwrap() = Some(Box::new(hook));
    }

    /// Returns the number of reads from the database.
    pub fn reads(&self) -> usize {
        self.reads.load(Ordering::Relaxed)
    }

    /// Returns the number of keys in `cf`.
    pub fn range_count(&self, cf: Cf) -> usize {
        self.range(cf, Bound::Unbounded, Bound::Unbounded).unwrap().count()
    }

    fn unsynced(&self) -> usize {
        let log = self.log.lock().unwrap();
        log.batches.len() - log.synced
    }
}

impl Read for Db {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        self.engine.get(cf, key)
    }

    fn range(&self, cf: Cf, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> Result<Iter<'_>> {
        self.reads.fetch_add(1, Ordering::Relaxed);
        self.engine.range(cf, lower, upper)
    }
}

impl Engine for Db {
    fn write(&self, batch: WriteBatch) -> Result<()> {
        if batch.is_empty() {
            return Ok(());
        }
        if !self.countdown.consume_call() {
            return Err(Error::Poisoned);
        }
        if let Some(hook) = &mut *self.on_write.lock().unwrap() {
            hook(&batch);
        }
        self.log.lock().unwrap().batches.push(batch.clone());
        self.engine.write(batch)
    }

    fn sync(&self) -> Result<()> {
        if !self.countdown.consume_call() {
            return Err(Error::Poisoned);
        }
        let mut log = self.log.lock().unwrap();
        log.synced = log.batches.len();
        Ok(())
    }

    fn snapshot(&self) -> Snapshot {
        self.engine.snapshot()
    }
}

#[derive(Clone, Default)]
struct Contents {
    bytes: Vec<u8>,
    synced: usize,
    /// Whether the file's directory entry survives a power loss.
    durable: bool,
}

/// Simulated snapshot files, which lose unsynced data in a power loss.
#[derive(Clone)]
pub struct Files {
    countdown: Arc<FailureCountdown>,
    files: Arc<Mutex<BTreeMap<String, Arc<Mutex<Contents>>>>>,
    open_hook: Arc<Mutex<Option<Hook>>>,
}

type Hook = Box<dyn FnOnce() + Send>;

impl Files {
    fn with(countdown: &Arc<FailureCountdown>, files: BTreeMap<String, Arc<Mutex<Contents>>>) -> Files {
        Files { countdown: countdown.clone(), files: Arc::new(Mutex::new(files)), open_hook: Arc::default() }
    }

    fn after_power_loss(&self, countdown: &Arc<FailureCountdown>) -> Files {
        let files = self.files.lock().unwrap();
        let kept = files.iter().filter_map(|(name, contents)| {
            let mut contents = contents.lock().unwrap().clone();
            contents.bytes.truncate(contents.synced);
            contents.durable.then(|| (name.clone(), Arc::new(Mutex::new(contents))))
        });
        Files::with(countdown, kept.collect())
    }

    pub fn names(&self) -> Vec<String> {
        self.files.lock().unwrap().keys().cloned().collect()
    }

    /// Calls `hook` when the next file is opened for reading.
    pub fn at_next_open(&self, hook: impl FnOnce() + Send + 'static) {
        *self.open_hook.lock().unwrap() = Some(Box::new(hook));
    }

    /// Modifies the contents of a file directly, to simulate corruption.
    pub fn damage(&self, name: &str, change: impl FnOnce(&mut Vec<u8>)) {
        let files = self.files.lock().unwrap();
        change(&mut files.get(name).expect("the file is there").lock().unwrap().bytes);
    }
}

impl SnapFiles for Files {
    fn create(&self, name: &str) -> io::Result<Box<dyn SnapFile>> {
        self.countdown.consume_io_call()?;
        let contents: Arc<Mutex<Contents>> = Arc::default();
        self.files.lock().unwrap().insert(name.to_owned(), contents.clone());
        Ok(Box::new(File { countdown: self.countdown.clone(), contents }))
    }

    fn open(&self, name: &str) -> io::Result<Box<dyn io::Read + Send>> {
        if let Some(hook) = self.open_hook.lock().unwrap().take() {
            hook();
        }
        let files = self.files.lock().unwrap();
        let contents = files.get(name).ok_or(io::ErrorKind::NotFound)?;
        Ok(Box::new(Cursor::new(contents.lock().unwrap().bytes.clone())))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.countdown.consume_io_call()?;
        let mut files = self.files.lock().unwrap();
        let contents = files.remove(from).ok_or(io::ErrorKind::NotFound)?;
        contents.lock().unwrap().durable = true;
        files.insert(to.to_owned(), contents);
        Ok(())
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        self.countdown.consume_io_call()?;
        self.files.lock().unwrap().remove(name);
        Ok(())
    }

    fn list(&self) -> io::Result<Vec<(String, u64)>> {
        let files = self.files.lock().unwrap();
        Ok(files.iter().map(|(name, file)| (name.clone(), file.lock().unwrap().bytes.len() as u64)).collect())
    }
}

struct File {
    countdown: Arc<FailureCountdown>,
    contents: Arc<Mutex<Contents>>,
}

impl SnapFile for File {
    fn append(&mut self, data: &[u8]) -> io::Result<()> {
        self.countdown.consume_io_call()?;
        self.contents.lock().unwrap().bytes.extend_from_slice(data);
        Ok(())
    }

    fn sync(&mut self) -> io::Result<()> {
        self.countdown.consume_io_call()?;
        let contents = &mut *self.contents.lock().unwrap();
        contents.synced = contents.bytes.len();
        Ok(())
    }
}

/// The simulated disk of one store: both databases and the snapshot files.
#[derive(Clone)]
pub struct Disk {
    pub countdown: Arc<FailureCountdown>,
    pub raft: Arc<Db>,
    pub kv: Arc<Db>,
    pub files: Files,
}

impl Disk {
    /// Creates an empty disk that fails after `calls` modifying calls.
    pub fn new(calls: usize) -> Disk {
        let countdown = FailureCountdown::new(calls);
        Disk {
            raft: Arc::new(Db::with(&countdown, Vec::new())),
            kv: Arc::new(Db::with(&countdown, Vec::new())),
            files: Files::with(&countdown, BTreeMap::new()),
            countdown,
        }
    }

    pub fn engines(&self) -> Engines {
        Engines { raft: self.raft.clone(), kv: self.kv.clone() }
    }

    /// Returns the state of this disk after a power loss. `raft` and `kv` are the numbers of write batches
    /// that survive without an fsync, in the Raft database and in the key-value database. The returned disk
    /// fails after `calls` more modifications.
    pub fn after_power_loss(&self, raft: usize, kv: usize, calls: usize) -> Disk {
        let countdown = FailureCountdown::new(calls);
        Disk {
            raft: Arc::new(self.raft.after_power_loss(raft, &countdown)),
            kv: Arc::new(self.kv.after_power_loss(kv, &countdown)),
            files: self.files.after_power_loss(&countdown),
            countdown,
        }
    }

    /// Returns all possible results of a power loss, as the numbers of unsynced batches that survive in
    /// raftdb and in kvdb.
    pub fn power_loss_outcomes(&self) -> Vec<(usize, usize)> {
        let (raft, kv) = (self.raft.unsynced(), self.kv.unsynced());
        (0..=raft).flat_map(|raft| (0..=kv).map(move |kv| (raft, kv))).collect()
    }

    /// Returns the disk after a process crash, in which all written data survives.
    pub fn after_kill(&self) -> Disk {
        self.after_power_loss(self.raft.unsynced(), self.kv.unsynced(), usize::MAX)
    }
}
