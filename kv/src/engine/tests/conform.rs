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

struct Memory(MemEngine);

impl Rig for Memory {
    fn engine(&self) -> Arc<dyn Engine> {
        Arc::new(self.0.clone())
    }
}

#[test]
fn the_memory_engine_conforms() {
    run_all_cases(|| Memory(MemEngine::new()));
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
struct OnDisk {
    root: tempfile::TempDir,
    engine: Watched,
    lives: u64,
}

/// An engine wrapper that records the length of the journal at the last sync.
#[derive(Clone)]
struct Watched {
    path: PathBuf,
    layout: Layout,
    engine: Option<FjallEngine>,
    synced: Arc<AtomicU64>,
}

impl OnDisk {
    fn new(layout: Layout) -> OnDisk {
        let root = super::directory();
        let engine = Watched::open(root.path().join("0"), layout);
        OnDisk { root, engine, lives: 0 }
    }

    /// Copies the engine's directory, lets `change` modify the copy, and reopens the engine on the copy.
    fn reopen_from_copy(&mut self, change: impl FnOnce(&Watched, PathBuf)) -> bool {
        self.lives += 1;
        let next = self.root.path().join(self.lives.to_string());
        copy_directory(&self.engine.path, &next);
        change(&self.engine, next.clone());
        self.engine.engine = None;
        self.engine = Watched::open(next, self.engine.layout);
        true
    }
}

impl Rig for OnDisk {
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
        let round = self.lives;
        self.reopen_from_copy(|watched, copy| {
            let journal = journals(&copy).pop().unwrap();
            let (synced, written) = (watched.synced.load(Ordering::SeqCst), written_length(&journal));
            // Keep a different share of the unsynced tail each time, from none of it to all of it.
            let keep = synced + (written - synced) * (round % 4) / 3;
            fs::File::options().write(true).open(&journal).unwrap().set_len(keep).unwrap();
        })
    }
}

impl Watched {
    fn open(path: PathBuf, layout: Layout) -> Watched {
        let mut options = FjallOptions::default();
        if layout == Layout::Background {
            options.memtable_bytes = 1 << 10;
        }
        let engine = FjallEngine::open_with(&path, &Cf::ALL, &options).unwrap();
        let synced = written_length(&journals(&path).pop().unwrap());
        Watched { path, layout, engine: Some(engine), synced: Arc::new(AtomicU64::new(synced)) }
    }

    fn inner(&self) -> &FjallEngine {
        self.engine.as_ref().unwrap()
    }
}

impl Read for Watched {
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

impl Engine for Watched {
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
    run_all_cases(|| OnDisk::new(Layout::Memtables));
}

#[test]
fn fjall_conforms_during_flushes_and_compactions() {
    run_all_cases(|| OnDisk::new(Layout::Background));
}

#[test]
fn fjall_conforms_with_all_data_in_tables() {
    run_all_cases(|| OnDisk::new(Layout::Tables));
}
