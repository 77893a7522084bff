//! Tests backpressure: writers that are faster than the disk wait, so memory stays bounded.

use std::assert_matches;
use std::path::Path;
use std::sync::mpsc;
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use fjall::AbstractTree as _;

use super::super::{Cf, Engine, Error, FjallEngine, FjallOptions, Result, WriteBatch};

const MEMTABLE_BYTES: u64 = 64 << 10;
const VALUE_BYTES: usize = 4 << 10;

fn open(path: &Path) -> FjallEngine {
    let options = FjallOptions { memtable_bytes: MEMTABLE_BYTES, ..FjallOptions::default() };
    FjallEngine::open_with(path, &Cf::ALL, &options).unwrap()
}

/// Writes 16 times the capacity of a memtable. Returns the peak size of the active memtable, and the peak
/// number of sealed memtables.
fn write_16_memtables(engine: &FjallEngine) -> Result<(u64, usize)> {
    let keyspace = engine.keyspace_of(Cf::Default);
    let mut peak = (0, 0);
    for n in 0..256 {
        let mut batch = WriteBatch::new();
        batch.put(Cf::Default, format!("{n:03}"), vec![7; VALUE_BYTES]);
        engine.write(batch)?;
        peak.0 = peak.0.max(keyspace.tree.active_memtable().size());
        peak.1 = peak.1.max(keyspace.sealed_memtable_count());
    }
    Ok(peak)
}

/// Simulates a stalled disk: blocks all flushes, and runs a writer thread until it stalls or finishes. Then
/// calls `while_blocked` and unblocks the flushes. Returns what the writer has measured: the peak size of the
/// active memtable, and the peak number of memtables that waited to be flushed.
fn write_with_flushes_blocked(engine: &FjallEngine, while_blocked: impl FnOnce()) -> Result<(u64, usize)> {
    let keyspace = engine.keyspace_of(Cf::Default);
    let flush_lock = keyspace.tree.get_flush_lock();
    thread::scope(|scope| {
        let writer = scope.spawn(|| write_16_memtables(engine));
        let is_stalled = || {
            keyspace.sealed_memtable_count() >= 1
                && keyspace.tree.active_memtable().size() >= MEMTABLE_BYTES * 7 / 8
        };
        while !writer.is_finished() && !is_stalled() {
            #[expect(clippy::disallowed_methods, reason = "the writer is in fjall, and tells nobody where")]
            thread::sleep(Duration::from_millis(1));
        }
        while_blocked();
        drop(flush_lock);
        writer.join().unwrap()
    })
}

#[test]
fn memory_is_bounded_however_slow_the_disk_is() {
    let root = super::directory();
    let engine = open(&root.path().join("kv"));
    let (active, waiting) = write_with_flushes_blocked(&engine, || ()).unwrap();
    assert!(active <= MEMTABLE_BYTES + 2 * VALUE_BYTES as u64, "a memtable of {active} bytes");
    assert!(waiting <= 3, "{waiting} memtables waited at once");
}

#[test]
fn a_writer_does_not_wait_for_other_background_work() {
    let root = super::directory();
    let engine = open(&root.path().join("kv"));
    let other = engine.keyspace_of(Cf::Lock);
    let flush_lock = other.tree.get_flush_lock();
    other.insert("k", "v").unwrap();
    other.rotate_memtable().unwrap();
    let (done, is_done) = mpsc::channel();
    let written = thread::scope(|scope| {
        scope.spawn(|| done.send(write_16_memtables(&engine)));
        let written = is_done.recv_timeout(super::TIMEOUT);
        drop(flush_lock);
        written
    });
    written.expect("it waits").unwrap();
    drop(engine);
    let engine = open(&root.path().join("kv"));
    assert_eq!(engine.keyspace_of(Cf::Default).len().unwrap(), 256);
}

#[test]
fn small_writes_count_with_their_memory_overhead() {
    let root = super::directory();
    let engine = open(&root.path().join("kv"));
    for n in 0..1000 {
        let mut batch = WriteBatch::new();
        batch.delete(Cf::Default, format!("{n:03}"));
        engine.write(batch).unwrap();
        let memtable_entries = engine.keyspace_of(Cf::Default).tree.active_memtable().len() as u64;
        assert!(memtable_entries * 200 <= MEMTABLE_BYTES, "{memtable_entries} deletions in one memtable");
    }
}

#[test]
fn a_write_does_not_pin_the_buffers_of_its_batch() {
    let root = super::directory();
    let engine = open(&root.path().join("kv"));
    let block = Bytes::from(vec![7; 4 << 10]);
    let mut batch = WriteBatch::new();
    batch.delete(Cf::Default, block.slice(..100));
    batch.put(Cf::Default, block.slice(..200), block.slice(200..300));
    engine.write(batch).unwrap();
    assert!(block.is_unique(), "a piece of the block is still in use");
}

#[test]
fn a_stalled_writer_gets_the_error_of_a_failed_flush() {
    let root = super::directory();
    let path = root.path().join("kv");
    let engine = open(&path);
    let break_table_directories = || {
        for keyspace in std::fs::read_dir(path.join("data/db/keyspaces")).unwrap() {
            let tables = keyspace.unwrap().path().join("tables");
            std::fs::rename(&tables, tables.with_extension("gone")).unwrap();
        }
    };
    let error = write_with_flushes_blocked(&engine, break_table_directories).unwrap_err();
    // Either the writer or fjall's background thread is the first to find that the directory is missing.
    assert_matches!(error, Error::Corrupt { .. } | Error::Other(_));
    assert_matches!(engine.sync(), Err(Error::Poisoned));
}
