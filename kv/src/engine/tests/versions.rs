//! Tests the iterator over the versions of one key, whose first pair [`FjallEngine`] finds with a seek.

use std::io::{Seek, SeekFrom, Write};
use std::ops::Bound::{Excluded, Included};

use fjall::AbstractTree as _;

use super::super::{Cf, Engine, FjallEngine, MemEngine, WriteBatch};

fn key(name: u8, version: u64) -> Vec<u8> {
    [&[name][..], &version.to_be_bytes()].concat()
}

fn flush(engine: &FjallEngine) {
    engine.keyspace_of(Cf::Write).tree.flush_active_memtable(0).unwrap();
}

#[test]
fn every_range_of_versions_reads_like_the_memory_engine_from_both_ends() {
    let root = super::directory();
    let (engine, model) = (FjallEngine::open(root.path(), &Cf::ALL).unwrap(), MemEngine::new());
    // Two tables and the memtable. Over all keys, each of them holds a put, a deletion or nothing.
    for layer in 0..3 {
        let mut batch = WriteBatch::new();
        for number in 0..27u8 {
            let key = key(number / 4, u64::from(number % 4));
            match number / 3u8.pow(layer) % 3 {
                0 => batch.put(Cf::Write, key, layer.to_string()),
                1 => batch.delete(Cf::Write, key),
                _ => {}
            }
        }
        flush(&engine);
        model.write(batch.clone()).unwrap();
        engine.write(batch).unwrap();
    }
    let snapshots = [engine.snapshot(), model.snapshot()];
    let ranges = (0..8).flat_map(|name| (0..25).map(move |n| (key(name, n / 5), key(name, n % 5))));
    for (start, end) in ranges {
        // Each bit chooses the end from which one pair is taken.
        for direction_bits in 0..32 {
            let [found, expected] = snapshots.each_ref().map(|snapshot| {
                let mut pairs = snapshot.range(Cf::Write, Included(&start), Excluded(&end)).unwrap();
                let take =
                    |bit| if direction_bits >> bit & 1 == 0 { pairs.next() } else { pairs.next_back() };
                (0..5).map(take).map(|pair| pair.map(Result::unwrap)).collect::<Vec<_>>()
            });
            assert_eq!(found, expected, "{start:?} to {end:?}, ends {direction_bits:05b}");
        }
    }
}

#[test]
fn a_read_does_not_step_over_the_tombstones_after_its_key() {
    let root = super::directory();
    let engine = FjallEngine::open(root.path(), &Cf::ALL).unwrap();
    let mut batch = WriteBatch::new();
    (0..10_000).for_each(|version| batch.delete(Cf::Write, key(2, version)));
    engine.write(batch).unwrap();
    flush(&engine);
    // A read that went on through the tombstones would fail at the damaged block.
    let version = engine.keyspace_of(Cf::Write).tree.current_version();
    let table = version.iter_tables().next().unwrap();
    let mut file = std::fs::File::options().write(true).open(&*table.path).unwrap();
    file.seek(SeekFrom::Start(table.metadata.file_size / 3)).unwrap();
    file.write_all(&[0xa5; 64]).unwrap();
    let snapshot = engine.snapshot();
    let read = |name| snapshot.range(Cf::Write, Included(&key(name, 0)), Excluded(&key(name, u64::MAX)));
    assert!(read(1).unwrap().next().is_none());
    assert!(read(2).unwrap().next().unwrap().is_err(), "the damage is not among the tombstones");
}

#[test]
fn a_snapshot_keeps_its_version_while_the_data_moves_to_tables_and_is_replaced() {
    let root = super::directory();
    let engine = FjallEngine::open(root.path(), &Cf::ALL).unwrap();
    let put = |value: &'static str| {
        let mut batch = WriteBatch::new();
        batch.put(Cf::Write, key(1, 5), value);
        engine.write(batch).unwrap();
    };
    put("old");
    let snapshot = engine.snapshot();
    let read = || {
        let mut pairs = snapshot.range(Cf::Write, Included(&key(1, 0)), Excluded(&key(1, 9))).unwrap();
        pairs.next().map(|pair| pair.unwrap().1)
    };
    assert_eq!(read(), Some("old".into()), "in the active memtable");
    engine.keyspace_of(Cf::Write).tree.rotate_memtable();
    assert_eq!(read(), Some("old".into()), "in a sealed memtable");
    put("new");
    flush(&engine);
    assert_eq!(read(), Some("old".into()), "in a table with a newer value");
}
