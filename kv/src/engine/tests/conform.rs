//! Runs the engine conformance tests on the in-memory engine and on the fjall engine.

use std::fs;
use std::panic::{self, AssertUnwindSafe};
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use super::super::conformance::{CASES, Rig};
use super::super::{
    Cf, Engine, FjallEngine, FjallOptions, Iter, MemEngine, Read, Result, Snapshot, WriteBatch,
};
use super::{copy_directory, flush_and_compact, journals, written_length};

/// Runs each conformance test on a new engine fixture from `rig`, and names all tests that fail.
fn run_all_cases<R: Rig>(rig: impl Fn() -> R) {
    let failed =
        CASES.iter().filter(|(_, case)| panic::catch_unwind(AssertUnwindSafe(|| case(&mut rig()))).is_err());
    let failed: Vec<&str> = failed.map(|(name, _)| *name).collect();
    assert!(failed.is_empty(), "these cases failed: {failed:?}");
}

struct MemoryRig(MemEngine);

impl Rig for MemoryRig {
    fn engine(&self) -> Arc<dyn Engine> {
        Arc::new(self.0.clone())
    }
}

#[test]
fn the_memory_engine_conforms() {
    run_all_cases(|| MemoryRig(MemEngine::new()));
}

/// The place where fjall keeps the data during a conformance test: memtables, table files, or both.
#[derive(Clone, Copy, PartialEq)]
enum Layout {
    /// The data stays in memtables of the default size, which no test fills.
    Memtables,
    /// The test runs the engine with small memtables, so that fjall's background thread flushes and compacts
    /// the written data while the test runs.
    Background,
    /// The test flushes and compacts the engine into its last level after every write, so that all reads come
    /// from table files and none from a memtable.
    Tables,
}

/// A test fixture that runs fjall in a temporary directory. A kill is simulated by reopening a copy of the
/// directory. A power loss also truncates the copy's journal at some point after the last sync. A directory
/// cannot be copied during a compaction, so if the data is in table files, a kill is simulated by a clean
/// restart. The `crash` module tests real crashes with table files.
struct DiskRig {
    root: tempfile::TempDir,
    engine: SyncTrackingEngine,
    restarts: u64,
}

/// An engine wrapper that records the length of the journal at the last sync.
#[derive(Clone)]
struct SyncTrackingEngine {
    path: PathBuf,
    layout: Layout,
    engine: Option<FjallEngine>,
    synced: Arc<AtomicU64>,
}

impl DiskRig {
    fn new(layout: Layout) -> DiskRig {
        let root = super::directory();
        let engine = SyncTrackingEngine::open(root.path().join("0"), layout);
        DiskRig { root, engine, restarts: 0 }
    }

    /// Copies the engine's directory, lets `change` modify the copy, and reopens the engine on the copy.
    fn reopen_from_copy(&mut self, change: impl FnOnce(&SyncTrackingEngine, PathBuf)) -> bool {
        self.restarts += 1;
        let next = self.root.path().join(self.restarts.to_string());
        copy_directory(&self.engine.path, &next);
        change(&self.engine, next.clone());
        self.engine.engine = None;
        self.engine = SyncTrackingEngine::open(next, self.engine.layout);
        true
    }
}

impl Rig for DiskRig {
    fn engine(&self) -> Arc<dyn Engine> {
        Arc::new(self.engine.clone())
    }

    fn kill(&mut self) -> bool {
        if self.engine.layout != Layout::Memtables {
            self.engine.engine = None;
        }
        self.reopen_from_copy(|_, _| {})
    }

    fn cut_power(&mut self) -> bool {
        if self.engine.layout != Layout::Memtables {
            return false;
        }
        let round = self.restarts;
        self.reopen_from_copy(|tracked, copy| {
            let journal = journals(&copy).pop().unwrap();
            let (synced, written) = (tracked.synced.load(Ordering::SeqCst), written_length(&journal));
            // Keep a different share of the unsynced tail each time, from none of it to all of it.
            let kept_bytes = synced + (written - synced) * (round % 4) / 3;
            fs::File::options().write(true).open(&journal).unwrap().set_len(kept_bytes).unwrap();
        })
    }
}

impl SyncTrackingEngine {
    fn open(path: PathBuf, layout: Layout) -> SyncTrackingEngine {
        let mut options = FjallOptions::default();
        if layout == Layout::Background {
            options.memtable_bytes = 1 << 10;
        }
        let engine = FjallEngine::open_with(&path, &Cf::ALL, &options).unwrap();
        let synced = written_length(&journals(&path).pop().unwrap());
        SyncTrackingEngine { path, layout, engine: Some(engine), synced: Arc::new(AtomicU64::new(synced)) }
    }

    fn inner(&self) -> &FjallEngine {
        self.engine.as_ref().unwrap()
    }
}

impl Read for SyncTrackingEngine {
    fn get(&self, cf: Cf, key: &[u8]) -> Result<Option<bytes::Bytes>> {
        self.inner().get(cf, key)
    }

    fn range(
        &self,
        cf: Cf,
        lower: std::ops::Bound<&[u8]>,
        upper: std::ops::Bound<&[u8]>,
    ) -> Result<Iter<'_>> {
        self.inner().range(cf, lower, upper)
    }
}

impl Engine for SyncTrackingEngine {
    fn write(&self, batch: WriteBatch) -> Result<()> {
        self.inner().write(batch)?;
        if self.layout == Layout::Tables {
            Cf::ALL.into_iter().for_each(|cf| flush_and_compact(self.inner(), cf));
        }
        Ok(())
    }

    fn sync(&self) -> Result<()> {
        self.inner().sync()?;
        self.synced.store(written_length(&journals(&self.path).pop().unwrap()), Ordering::SeqCst);
        Ok(())
    }

    fn snapshot(&self) -> Snapshot {
        self.inner().snapshot()
    }
}

#[test]
fn fjall_conforms() {
    run_all_cases(|| DiskRig::new(Layout::Memtables));
}

#[test]
fn fjall_conforms_during_flushes_and_compactions() {
    run_all_cases(|| DiskRig::new(Layout::Background));
}

#[test]
fn fjall_conforms_with_all_data_in_tables() {
    run_all_cases(|| DiskRig::new(Layout::Tables));
}
