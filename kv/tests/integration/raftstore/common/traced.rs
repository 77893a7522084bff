//! Engines that log their writes and fsyncs, and can be made to fail.

use std::ops::Bound;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use kv::engine::{self, Cf, Engine, Iter, MemEngine, Read, Snapshot, WriteBatch};

/// An ordered log of operations, each with the id of the store that performed it.
#[derive(Clone, Default)]
pub struct Log(Arc<Mutex<Vec<(u64, &'static str)>>>);

impl Log {
    pub fn add(&self, store: u64, operation: &'static str) {
        self.0.lock().unwrap().push((store, operation));
    }

    /// Takes the operations that `store` has performed since the last call.
    pub fn take(&self, store: u64) -> Vec<&'static str> {
        let mut all = self.0.lock().unwrap();
        let taken =
            all.iter().filter(|(store_id, _)| *store_id == store).map(|(_, operation)| *operation).collect();
        all.retain(|(store_id, _)| *store_id != store);
        taken
    }
}

/// An in-memory storage engine that adds an event to a shared log for each write and each fsync. The test
/// chooses the labels of these two kinds of event.
pub struct Traced {
    engine: MemEngine,
    store: u64,
    names: (&'static str, &'static str),
    log: Log,
    /// When set, the next fsync and all later operations fail.
    pub fails: Arc<AtomicBool>,
}

impl Traced {
    pub fn new(store: u64, names: (&'static str, &'static str), log: &Log) -> Traced {
        Traced { engine: MemEngine::new(), store, names, log: log.clone(), fails: Arc::default() }
    }
}

impl Read for Traced {
    fn get(&self, cf: Cf, key: &[u8]) -> engine::Result<Option<Bytes>> {
        self.engine.get(cf, key)
    }

    fn range(&self, cf: Cf, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> engine::Result<Iter<'_>> {
        self.engine.range(cf, lower, upper)
    }
}

impl Engine for Traced {
    fn write(&self, batch: WriteBatch) -> engine::Result<()> {
        self.log.add(self.store, self.names.0);
        self.engine.write(batch)
    }

    fn sync(&self) -> engine::Result<()> {
        if self.fails.load(Ordering::SeqCst) {
            return Err(engine::Error::Poisoned);
        }
        self.log.add(self.store, self.names.1);
        self.engine.sync()
    }

    fn snapshot(&self) -> Snapshot {
        self.engine.snapshot()
    }
}
