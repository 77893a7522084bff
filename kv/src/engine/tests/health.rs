//! Tests that the health check reports damaged files and failed background threads, even if no write follows.

use std::io::{Seek, SeekFrom, Write};
use std::sync::mpsc;
use std::time::Duration;

use super::super::{Cf, Engine, Error, FjallEngine, FjallOptions, WriteBatch};

/// The pause between two checks while a test waits for the engine to fail. After `CHECKS_MAX` checks, which take
/// half a minute, the test times out.
const PAUSE: Duration = Duration::from_millis(5);
const CHECKS_MAX: u32 = 6000;

/// Renames the directories into which the engine at `path` writes its tables, so that flushes fail.
fn break_table_directories(path: &std::path::Path) {
    let keyspaces = path.join("data/db/keyspaces");
    for keyspace in std::fs::read_dir(keyspaces).unwrap() {
        let tables = keyspace.unwrap().path().join("tables");
        std::fs::rename(&tables, tables.with_extension("gone")).unwrap();
    }
}

/// Overwrites some bytes inside every table file. Returns the number of damaged files.
fn damage_tables(path: &std::path::Path) -> usize {
    let keyspaces = std::fs::read_dir(path.join("data/db/keyspaces")).unwrap();
    let tables = keyspaces.flat_map(|keyspace| {
        std::fs::read_dir(keyspace.unwrap().path().join("tables")).into_iter().flatten()
    });
    let mut damaged = 0;
    for table in tables.map(|table| table.unwrap().path()) {
        let mut file = std::fs::OpenOptions::new().write(true).open(&table).unwrap();
        file.seek(SeekFrom::Start(file.metadata().unwrap().len() / 3)).unwrap();
        file.write_all(&[0xa5; 64]).unwrap();
        damaged += 1;
    }
    damaged
}

#[test]
fn corruption_found_by_a_read_fails_the_engine() {
    let root = super::directory();
    let path = root.path().join("kv");
    let options = FjallOptions { memtable_bytes: 1 << 10, cache_bytes: 0, ..FjallOptions::default() };
    let engine = FjallEngine::open_with(&path, &Cf::ALL, &options).unwrap();
    // The second write seals the memtable that holds the first, which is then flushed to a table.
    for key in ["a", "b"] {
        let mut batch = WriteBatch::new();
        batch.put(Cf::Default, key, vec![7; 64 << 10]);
        engine.write(batch).unwrap();
    }
    let keyspace = engine.keyspace_of(Cf::Default);
    let (_quiet, pause) = mpsc::channel::<()>();
    let is_written = (0..CHECKS_MAX).any(|_| {
        assert!(pause.recv_timeout(PAUSE).is_err());
        keyspace.sealed_memtable_count() == 0
    });
    assert!(is_written && damage_tables(&path) > 0);
    let error = engine.snapshot().get(Cf::Default, b"a").expect_err("nobody notices the damage");
    assert!(matches!(error, Error::Corrupt { .. }), "{error}");
    assert!(engine.check_health().is_err_and(|why| why.to_string().contains("corrupt")));
}

#[test]
fn health_check_detects_a_background_failure_without_a_write() {
    let root = super::directory();
    let path = root.path().join("kv");
    let options = FjallOptions { memtable_bytes: 1 << 10, ..FjallOptions::default() };
    let engine = FjallEngine::open_with(&path, &Cf::ALL, &options).unwrap();
    engine.check_health().unwrap();
    break_table_directories(&path);
    let mut batch = WriteBatch::new();
    batch.put(Cf::Default, "k".to_owned(), vec![7; 4 << 10]);
    engine.write(batch).unwrap();
    // Nothing is sent on this channel. Receiving with a timeout only serves as a pause.
    let (_quiet, pause) = mpsc::channel::<()>();
    let failure = (0..CHECKS_MAX).find_map(|_| {
        assert!(pause.recv_timeout(PAUSE).is_err());
        engine.check_health().err()
    });
    let error = failure.expect("nobody hears that the engine has failed");
    assert!(error.to_string().contains("flush or compaction failed"), "{error}");
    assert!(
        engine.check_health().is_err_and(|again| again.to_string().contains("flush or compaction failed"))
    );
    assert!(matches!(engine.sync(), Err(Error::Poisoned)));
}
