//! A simulated disk: an engine that distinguishes durable writes from unsynced ones.
//!
//! A written batch is visible immediately, and stays in the unsynced *tail* until the next sync. A power loss
//! keeps a prefix of the tail, like a journal that ends at its first bad record. A process crash keeps the
//! whole tail.
//!
//! Every write and sync first consults a [`Gate`], which can count it, fail it, or discard it because the
//! store has crashed in the middle of its work. A crashed store still sees its own later writes, but they
//! never reach the disk.

use std::collections::{BTreeMap, VecDeque};
use std::ops::Bound;
use std::sync::{Arc, Mutex, MutexGuard};

use bytes::Bytes;
use kv::engine::{
    Cf, Engine, Error, Iter, Op, Read, Result, Snapshot, WriteBatch, check_key, is_empty_range,
};

/// The contents of one database, by column family. Cloning is cheap, because each family is copied on write.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Image([Arc<Family>; Cf::ALL.len()]);

type Family = BTreeMap<Bytes, Bytes>;

impl Image {
    /// Returns all pairs of one column family, in key order.
    pub fn pairs(&self, cf: Cf) -> impl Iterator<Item = (&Bytes, &Bytes)> {
        self.0[cf as usize].iter()
    }

    /// Applies the puts and deletes in `batch` to this in-memory copy of a database.
    pub fn write(&mut self, batch: &WriteBatch) {
        for op in batch.ops() {
            match op {
                Op::Put { cf, key, value } => {
                    Arc::make_mut(&mut self.0[*cf as usize]).insert(key.clone(), value.clone());
                }
                Op::Delete { cf, key } => {
                    Arc::make_mut(&mut self.0[*cf as usize]).remove(key);
                }
            }
        }
    }
}

impl Read for Image {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        check_key(key)?;
        Ok(self.0[cf as usize].get(key).cloned())
    }

    fn range(&self, cf: Cf, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> Result<Iter<'_>> {
        Ok(RangeIter::boxed(self.0[cf as usize].clone(), lower, upper))
    }
}

/// A double-ended iterator over a snapshot of a key range. It prefetches key-value pairs in batches that
/// double in size, because each batch needs a costly seek.
struct RangeIter {
    cf_data: Arc<Family>,
    /// The lower bound of the part of the key range that the iterator has not fetched yet.
    lower: Bound<Bytes>,
    upper: Bound<Bytes>,
    /// The key-value pairs that the iterator has prefetched from the start of its key range and not yet
    /// returned, in key order.
    prefetched: VecDeque<Pair>,
    /// The number of pairs to fetch next.
    prefetch_count: usize,
}

type Pair = (Bytes, Bytes);

/// The maximum number of pairs fetched at once.
const FETCH_PAIRS_MAX: usize = 256;

impl RangeIter {
    fn boxed(family: Arc<Family>, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> Iter<'static> {
        let to_owned = |bound: Bound<&[u8]>| bound.map(Bytes::copy_from_slice);
        let (lower, upper) = (to_owned(lower), to_owned(upper));
        Box::new(RangeIter { cf_data: family, lower, upper, prefetched: VecDeque::new(), prefetch_count: 1 })
    }

    fn remaining_range(&self) -> Option<std::collections::btree_map::Range<'_, Bytes, Bytes>> {
        fn borrowed(bound: &Bound<Bytes>) -> Bound<&[u8]> {
            bound.as_ref().map(|key| &key[..])
        }
        let (lower, upper) = (borrowed(&self.lower), borrowed(&self.upper));
        // `BTreeMap::range` panics if the bounds are reversed.
        let empty = is_empty_range(lower, upper);
        (!empty).then(|| self.cf_data.range::<[u8], _>((lower, upper)))
    }

    fn prefetch(&mut self) {
        let pairs = self.remaining_range().into_iter().flatten().take(self.prefetch_count);
        let pairs: VecDeque<Pair> = pairs.map(|(key, value)| (key.clone(), value.clone())).collect();
        if let Some((key, _)) = pairs.back() {
            self.lower = Bound::Excluded(key.clone());
        }
        self.prefetched = pairs;
        self.prefetch_count = (2 * self.prefetch_count).min(FETCH_PAIRS_MAX);
    }
}

impl Iterator for RangeIter {
    type Item = Result<Pair>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.prefetched.is_empty() {
            self.prefetch();
        }
        self.prefetched.pop_front().map(Ok)
    }
}

impl DoubleEndedIterator for RangeIter {
    fn next_back(&mut self) -> Option<Self::Item> {
        let last = self.remaining_range().and_then(|mut rest| rest.next_back());
        let Some((key, value)) = last.map(|(key, value)| (key.clone(), value.clone())) else {
            return self.prefetched.pop_back().map(Ok);
        };
        self.upper = Bound::Excluded(key.clone());
        Some(Ok((key, value)))
    }
}

/// The outcome that the simulation chooses for one I/O operation of a store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Passage {
    /// The operation succeeds.
    Open,
    /// The store has crashed, so the operation has no effect.
    Shut,
    /// The operation returns an error.
    Fails,
}

/// Hooks that observe a store's disk operations and inject faults into them.
pub trait Gate: Send + Sync {
    /// Returns whether the disk has space for `batch`. Even an overwrite or a deletion consumes space, as it
    /// would in a write-ahead log.
    fn has_room(&self, _batch: &WriteBatch) -> bool {
        true
    }
    /// Decides whether the store's next disk write succeeds, returns an error, or is dropped because the
    /// store has crashed. The simulated disk calls this before each write.
    fn before_write(&self) -> Passage;
    /// Observes a successful write.
    fn on_write(&self, batch: &WriteBatch);
    /// Decides the outcome of a sync that is about to begin with `unsynced` batches outstanding.
    fn before_sync(&self, unsynced: usize) -> Passage;
    /// Notifies the test that the store has successfully fsynced this simulated disk.
    fn on_sync(&self);
    /// Notifies the test that a write or an fsync on the store's simulated disk has returned an error.
    fn on_failure(&self);
}

/// The stored state of one database, which outlives the store's process.
#[derive(Clone, Default)]
pub struct Disk {
    /// The contents that survive a power loss.
    pub(crate) synced: Image,
    /// The batches written since the last sync, oldest first.
    pub(crate) unsynced_batches: Vec<WriteBatch>,
}

impl Disk {
    /// Returns the number of unsynced batches.
    pub fn unsynced(&self) -> usize {
        self.unsynced_batches.len()
    }

    /// Simulates a power loss in which only the first `keep` unsynced batches survive.
    pub fn lose_power(&mut self, keep: usize) {
        self.unsynced_batches.truncate(keep);
        self.sync();
    }

    /// Returns the contents that a restarted process would find, including the unsynced batches.
    pub fn image(&self) -> Image {
        let mut image = self.synced.clone();
        self.unsynced_batches.iter().for_each(|batch| image.write(batch));
        image
    }

    fn sync(&mut self) {
        for batch in self.unsynced_batches.drain(..) {
            self.synced.write(&batch);
        }
    }
}

/// An engine on a [`Disk`].
pub struct SimEngine {
    state: Mutex<State>,
    gate: Arc<dyn Gate>,
}

struct State {
    disk: Disk,
    /// The key-value pairs that a read of this simulated database returns, including writes that have not
    /// been fsynced yet.
    visible_image: Image,
    /// Whether an earlier write or sync has failed.
    poisoned: bool,
}

impl SimEngine {
    /// Opens an engine on `disk`.
    pub fn open(disk: Disk, gate: Arc<dyn Gate>) -> SimEngine {
        let live = disk.image();
        SimEngine { state: Mutex::new(State { disk, visible_image: live, poisoned: false }), gate }
    }

    /// Returns a copy of the disk, including its unsynced batches.
    pub fn disk(&self) -> Disk {
        self.lock().disk.clone()
    }

    /// Returns the contents that readers see now.
    pub fn image(&self) -> Image {
        self.lock().visible_image.clone()
    }

    /// Returns the contents that are certain to survive a power loss.
    pub fn safe_image(&self) -> Image {
        self.lock().disk.synced.clone()
    }

    /// Returns the number of unsynced batches.
    pub fn unsynced(&self) -> usize {
        self.lock().disk.unsynced()
    }

    fn lock_unless_poisoned(&self) -> Result<MutexGuard<'_, State>> {
        let state = self.lock();
        if state.poisoned { Err(Error::Poisoned) } else { Ok(state) }
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().expect("no code under test runs under this lock")
    }
}

impl Read for SimEngine {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        self.lock_unless_poisoned()?.visible_image.get(cf, key)
    }

    fn range(&self, cf: Cf, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> Result<Iter<'_>> {
        let family = self.lock_unless_poisoned()?.visible_image.0[cf as usize].clone();
        Ok(RangeIter::boxed(family, lower, upper))
    }
}

impl Engine for SimEngine {
    fn write(&self, batch: WriteBatch) -> Result<()> {
        let mut state = self.lock_unless_poisoned()?;
        check_keys(&batch)?;
        if batch.is_empty() {
            return Ok(());
        }
        if !self.gate.has_room(&batch) {
            return Err(poison(&mut state, &*self.gate, std::io::ErrorKind::StorageFull.into()));
        }
        match self.gate.before_write() {
            Passage::Open => {
                state.visible_image.write(&batch);
                self.gate.on_write(&batch);
                state.disk.unsynced_batches.push(batch);
                Ok(())
            }
            Passage::Shut => {
                state.visible_image.write(&batch);
                Ok(())
            }
            Passage::Fails => Err(poison(&mut state, &*self.gate, simulated_io_error())),
        }
    }

    fn sync(&self) -> Result<()> {
        let mut state = self.lock_unless_poisoned()?;
        match self.gate.before_sync(state.disk.unsynced_batches.len()) {
            Passage::Open => {
                state.disk.sync();
                self.gate.on_sync();
                Ok(())
            }
            Passage::Shut => Ok(()),
            Passage::Fails => Err(poison(&mut state, &*self.gate, simulated_io_error())),
        }
    }

    fn snapshot(&self) -> Snapshot {
        match self.lock_unless_poisoned() {
            Ok(state) => Arc::new(state.visible_image.clone()),
            Err(_) => Arc::new(FailedSnapshot),
        }
    }
}

/// The snapshot of a failed engine. Every read returns an error.
struct FailedSnapshot;

impl Read for FailedSnapshot {
    fn get(&self, _: Cf, _: &[u8]) -> Result<Option<Bytes>> {
        Err(Error::Poisoned)
    }

    fn range(&self, _: Cf, _: Bound<&[u8]>, _: Bound<&[u8]>) -> Result<Iter<'_>> {
        Err(Error::Poisoned)
    }
}

fn check_keys(batch: &WriteBatch) -> Result<()> {
    for op in batch.ops() {
        let (Op::Put { key, .. } | Op::Delete { key, .. }) = op;
        check_key(key)?;
    }
    Ok(())
}

fn poison(state: &mut State, gate: &dyn Gate, cause: std::io::Error) -> Error {
    state.poisoned = true;
    gate.on_failure();
    Error::Io(cause)
}

fn simulated_io_error() -> std::io::Error {
    std::io::Error::other("input/output error (simulated)")
}

/// A [`Gate`] that injects no faults: every disk operation succeeds.
pub struct OpenGate;

impl Gate for OpenGate {
    fn before_write(&self) -> Passage {
        Passage::Open
    }

    fn on_write(&self, _: &WriteBatch) {}

    fn before_sync(&self, _: usize) -> Passage {
        Passage::Open
    }

    fn on_sync(&self) {}

    fn on_failure(&self) {}
}

#[cfg(test)]
mod tests;
