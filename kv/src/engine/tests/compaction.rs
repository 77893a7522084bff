//! Tests that the compactor frees the disk space of deleted and overwritten data, and never changes what a
//! read returns.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Bound::Unbounded;
use std::path::Path;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use bytes::Bytes;
use fjall::AbstractTree as _;

use super::super::{
    Cf, CompactionPolicy, CompactionReport, Compactor, Engine, FjallEngine, FjallOptions, Read, WriteBatch,
};

const KEYS: u64 = 256;
const VALUE_BYTES: usize = 8 << 10;
const DATA_BYTES: u64 = KEYS * VALUE_BYTES as u64;

type Model = BTreeMap<Bytes, Bytes>;

fn open(path: &Path) -> FjallEngine {
    let options = FjallOptions { memtable_bytes: 256 << 10, ..FjallOptions::default() };
    FjallEngine::open_with(path, &Cf::ALL, &options).unwrap()
}

/// Sets the key `number` to a value that is filled with `byte`, or deletes the key if `byte` is `None`. Makes
/// the same change in `model`, which holds the expected contents.
fn set(engine: &FjallEngine, model: &mut Model, number: u64, byte: Option<u8>) {
    let (key, mut batch) = (Bytes::from(format!("{number:05}")), WriteBatch::new());
    if let Some(byte) = byte {
        batch.put(Cf::Default, key.clone(), vec![byte; VALUE_BYTES]);
        model.insert(key, vec![byte; VALUE_BYTES].into());
    } else {
        model.remove(&key);
        batch.delete(Cf::Default, key);
    }
    engine.write(batch).unwrap();
}

fn filled(path: &Path) -> (FjallEngine, Model) {
    let (engine, mut model) = (open(path), Model::new());
    (0..KEYS).for_each(|number| set(&engine, &mut model, number, Some(1)));
    super::flush_in_background(&engine, Cf::Default);
    (engine, model)
}

fn assert_holds(data: &dyn Read, model: &Model) {
    let found: Model = data.range(Cf::Default, Unbounded, Unbounded).unwrap().map(Result::unwrap).collect();
    assert_eq!(Vec::from_iter(found.keys()), Vec::from_iter(model.keys()));
    assert!(found == *model, "a value differs");
    for number in 0..KEYS {
        let key = format!("{number:05}");
        assert!(
            data.get(Cf::Default, key.as_bytes()).unwrap().as_ref() == model.get(key.as_bytes()),
            "{key}"
        );
    }
}

/// Returns the total size in bytes of the table files in the engine's directory. This includes obsolete files
/// that the database no longer uses but has not deleted yet.
fn table_bytes(engine: &FjallEngine) -> u64 {
    let files = std::fs::read_dir(engine.keyspace_of(Cf::Default).path().join("tables")).unwrap();
    files.filter_map(|file| file.ok()?.metadata().ok()).map(|file| file.len()).sum()
}

/// Runs the compactor until it has nothing left to do, and returns the statistics of its last run.
fn finish(compactor: &mut Compactor, policy: CompactionPolicy) -> CompactionReport {
    let state = RefCell::new((compactor, CompactionReport::default()));
    super::wait_until("the compactor has finished", || {
        let (compactor, report) = &mut *state.borrow_mut();
        *report = compactor.run_pass(policy, &|| true).unwrap();
        !report.is_pending
    });
    state.into_inner().1
}

#[test]
fn deleted_data_frees_its_space_also_after_a_restart() {
    for restarts in [false, true] {
        let root = super::directory();
        let (mut engine, mut model) = filled(root.path());
        (1..KEYS).for_each(|number| set(&engine, &mut model, number, None));
        if restarts {
            drop(engine);
            engine = open(root.path());
        }
        assert!(table_bytes(&engine) >= DATA_BYTES);
        finish(&mut Compactor::new(engine.clone()), CompactionPolicy::default());
        assert!(table_bytes(&engine) < DATA_BYTES / 6, "{} bytes", table_bytes(&engine));
        assert_holds(&engine, &model);
        drop(engine);
        assert_holds(&open(root.path()), &model);
    }
}

#[test]
fn scattered_garbage_is_compacted_once_there_is_enough_of_it() {
    let root = super::directory();
    let (engine, mut model) = filled(root.path());
    let mut compactor = Compactor::new(engine.clone());
    (0..KEYS).step_by(8).for_each(|number| set(&engine, &mut model, number, None));
    let seqno_before = engine.database().seqno();
    let report = finish(&mut compactor, CompactionPolicy::default());
    assert!((1..DATA_BYTES / 3).contains(&report.garbage_bytes), "{report:?}");
    assert!(
        engine.database().seqno() < seqno_before + 4 && table_bytes(&engine) >= DATA_BYTES,
        "it has compacted"
    );

    (0..KEYS).filter(|number| number % 4 != 1).for_each(|number| set(&engine, &mut model, number, None));
    finish(&mut compactor, CompactionPolicy::default());
    assert!(table_bytes(&engine) < DATA_BYTES / 2, "{} bytes", table_bytes(&engine));
    assert_holds(&engine, &model);
}

#[test]
fn without_free_space_only_ranges_without_live_data_are_compacted() {
    let root = super::directory();
    let (engine, mut model) = filled(root.path());
    let is_deleted = |number: &u64| *number < KEYS / 2 || !number.is_multiple_of(4);
    (0..KEYS).filter(is_deleted).for_each(|number| set(&engine, &mut model, number, None));
    let mut compactor = Compactor::new(engine.clone());
    let report = finish(&mut compactor, CompactionPolicy { free_bytes_min: u64::MAX, ..Default::default() });
    assert!(report.missing_bytes > 0, "{report:?}");
    assert!((DATA_BYTES / 2..DATA_BYTES * 3 / 4).contains(&table_bytes(&engine)), "{}", table_bytes(&engine));
    assert_eq!(finish(&mut compactor, CompactionPolicy::default()).missing_bytes, 0);
    assert!(table_bytes(&engine) < DATA_BYTES / 3, "{} bytes", table_bytes(&engine));
    assert_holds(&engine, &model);
}

#[test]
fn a_snapshot_keeps_its_tables_until_it_is_dropped() {
    let root = super::directory();
    let (engine, mut model) = filled(root.path());
    let (snapshot, old) = (engine.snapshot(), model.clone());
    (0..KEYS).for_each(|number| set(&engine, &mut model, number, None));
    let mut compactor = Compactor::new(engine.clone());
    finish(&mut compactor, CompactionPolicy::default());
    assert_holds(&*snapshot, &old);
    drop(snapshot);
    finish(&mut compactor, CompactionPolicy::default());
    assert!(table_bytes(&engine) < DATA_BYTES / 6, "{} bytes", table_bytes(&engine));
}

#[test]
fn a_tombstone_is_kept_while_it_hides_a_value_in_another_table() {
    let root = super::directory();
    let engine = FjallEngine::open(root.path(), &Cf::ALL).unwrap();
    let (keyspace, mut model) = (engine.keyspace_of(Cf::Default), Model::new());
    (0..KEYS).for_each(|number| set(&engine, &mut model, number, Some(1)));
    super::flush_in_background(&engine, Cf::Default);
    // The second table is garbage, except for the tombstone of key 120.
    (100..150).for_each(|number| set(&engine, &mut model, number, (number != 120).then_some(2)));
    super::flush_in_background(&engine, Cf::Default);
    (99..150).filter(|number| *number != 120).for_each(|number| set(&engine, &mut model, number, None));
    let policy = CompactionPolicy { is_forced: true, ..CompactionPolicy::default() };
    let mut compactor = Compactor::new(engine.clone());
    finish(&mut compactor, policy);
    assert!(keyspace.tree.disk_space() < DATA_BYTES * 9 / 8, "the second table is still there");
    assert_holds(&engine, &model);
}

#[test]
fn write_during_a_compaction_step_is_not_replaced_by_the_old_value() {
    let root = super::directory();
    let engine = FjallEngine::open(root.path(), &Cf::ALL).unwrap();
    let (keyspace, mut model) = (engine.keyspace_of(Cf::Default), Model::new());
    (0..KEYS).for_each(|number| set(&engine, &mut model, number, Some(1)));
    super::flush_in_background(&engine, Cf::Default);
    (2..KEYS).for_each(|number| set(&engine, &mut model, number, None));
    let model = RefCell::new(model);
    // The memtable is empty after the compactor has flushed it, and before the compactor reads the tables.
    let write_meanwhile = || {
        if keyspace.tree.active_memtable().is_empty() {
            set(&engine, &mut model.borrow_mut(), 0, Some(2));
        }
        true
    };
    let policy = CompactionPolicy { is_forced: true, ..CompactionPolicy::default() };
    let mut compactor = Compactor::new(engine.clone());
    super::wait_until("fjall's thread is idle", || engine.database().compactions_completed() > 0);
    assert!(compactor.run_pass(policy, &write_meanwhile).unwrap().rewritten_bytes > 0);
    assert_holds(&engine, &model.into_inner());
}

#[test]
fn a_write_waits_for_only_a_small_part_of_a_rewritten_range() {
    let root = super::directory();
    let engine = FjallEngine::open(root.path(), &Cf::ALL).unwrap();
    let (keyspace, mut model) = (engine.keyspace_of(Cf::Default), Model::new());
    (0..1800).for_each(|number| set(&engine, &mut model, number, Some(1)));
    super::flush_in_background(&engine, Cf::Default);
    (600..1800).for_each(|number| set(&engine, &mut model, number, None));
    // Each time that the compactor has rewritten more, this deletes a key that it has yet to reach.
    let state = RefCell::new((model, 0));
    let write_meanwhile = || {
        let (model, writes) = &mut *state.borrow_mut();
        if keyspace.tree.active_memtable().size() > (*writes + 1) * 900_000 {
            *writes += 1;
            set(&engine, model, 600 - *writes, None);
        }
        true
    };
    let policy = CompactionPolicy { is_forced: true, ..CompactionPolicy::default() };
    super::wait_until("fjall's thread is idle", || engine.database().compactions_completed() > 0);
    let report = Compactor::new(engine.clone()).run_pass(policy, &write_meanwhile).unwrap();
    let (model, writes) = state.into_inner();
    assert!(report.rewritten_bytes > 4 << 20 && writes >= 4, "{writes} writes during {report:?}");
    assert_holds(&engine, &model);
}

#[test]
fn the_journals_of_an_idle_database_are_deleted() {
    let root = super::directory();
    let engine = FjallEngine::open(root.path(), &Cf::ALL).unwrap();
    for cf in Cf::ALL {
        let mut batch = WriteBatch::new();
        batch.put(cf, "large", vec![7; 3 << 20]);
        // The padding is written to this key.
        batch.put(cf, vec![0], "kept");
        engine.write(batch).unwrap();
    }
    finish(&mut Compactor::new(engine.clone()), CompactionPolicy::default());
    super::wait_until("the first journal is deleted", || !super::journals(root.path())[0].ends_with("0.jnl"));
    drop(engine);
    let engine = open(root.path());
    for cf in Cf::ALL {
        assert_eq!(engine.range(cf, Unbounded, Unbounded).unwrap().count(), 2);
        assert_eq!(engine.get(cf, &[0]).unwrap().unwrap(), "kept");
    }
}

#[test]
fn the_journal_of_a_database_with_one_slow_client_is_not_padded() {
    let root = super::directory();
    let engine = FjallEngine::open(root.path(), &Cf::ALL).unwrap();
    let put = |bytes: usize| {
        let mut batch = WriteBatch::new();
        batch.put(Cf::Default, "key", vec![7; bytes]);
        engine.write(batch).unwrap();
    };
    put(9 << 20);
    let mut compactor = Compactor::new(engine.clone());
    for _ in 0..3 {
        // Fifty small puts a second, in the ten seconds between two passes.
        (0..500).for_each(|_| put(128));
        compactor.run_pass(CompactionPolicy::default(), &|| true).unwrap();
    }
    let journals = super::journals(root.path());
    assert!(journals[0].ends_with("0.jnl") && super::written_length(&journals[0]) < 10 << 20, "{journals:?}");
}

#[test]
fn replaced_tables_are_deleted_by_maintenance_and_not_under_the_lock_of_reads() {
    let root = super::directory();
    let (engine, mut model) = filled(root.path());
    let keyspace = engine.keyspace_of(Cf::Default);
    let tables: Vec<_> =
        keyspace.tree.current_version().iter_tables().map(|table| table.path.clone()).collect();
    engine.maintain_table_files().unwrap();
    keyspace.major_compact().unwrap();
    engine.maintain_table_files().unwrap();
    // fjall forgets old versions when it seals a memtable.
    super::wait_until("fjall has forgotten the old tables", || {
        keyspace.remove("absent").unwrap();
        super::flush_in_background(&engine, Cf::Default);
        keyspace.tree.version_free_list_len() <= 1
    });
    assert!(tables.iter().all(|path| path.exists()), "fjall has deleted a table");
    engine.maintain_table_files().unwrap();
    assert!(!tables.iter().any(|path| path.exists()), "a replaced table remains");
    // The compactor sees the space that it frees at once.
    (0..KEYS).for_each(|number| set(&engine, &mut model, number, None));
    finish(&mut Compactor::new(engine.clone()), CompactionPolicy::default());
    assert!(table_bytes(&engine) < DATA_BYTES / 6, "{} bytes", table_bytes(&engine));
}

#[test]
fn a_merge_writes_partitioned_filters_that_admit_every_key() {
    let root = super::directory();
    let engine = FjallEngine::open(root.path(), &Cf::ALL).unwrap();
    let keyspace = engine.keyspace_of(Cf::Default);
    let key = |number: u64| format!("{number:05}");
    // The first table moves to the last level, and the next four are merged into it.
    for table in 0..5 {
        let mut batch = WriteBatch::new();
        (table..12_000).step_by(5).for_each(|number| batch.put(Cf::Default, key(number), ""));
        engine.write(batch).unwrap();
        super::flush_in_background(&engine, Cf::Default);
        super::wait_until("fjall has merged", || engine.database().compactions_completed() as u64 > table);
    }
    let version = keyspace.tree.current_version();
    assert!(version.iter_tables().all(|table| table.regions.filter_tli.is_some()));
    assert!((0..12_000).all(|number| engine.get(Cf::Default, key(number).as_bytes()).unwrap().is_some()));
}

#[test]
fn concurrent_writes_and_restarts_neither_lose_nor_resurrect_keys() {
    let root = super::directory();
    let (mut model, mut random, mut steps) = (Model::new(), 1u64, 0);
    let policy = CompactionPolicy { garbage_percent: 10, is_forced: true, ..CompactionPolicy::default() };
    // The compactor gives way to fjall's thread, whose merges may remove a round's garbage first. The number
    // of steps therefore depends on timing, and the test continues until it has seen enough of them.
    for round in 0..u8::MAX {
        let (engine, is_done) = (open(root.path()), AtomicBool::new(false));
        assert_holds(&engine, &model);
        let mut compactor = Compactor::new(engine.clone());
        thread::scope(|scope| {
            let compacting = scope.spawn(|| {
                let mut steps = 0;
                while !is_done.load(Ordering::Relaxed) {
                    steps += compactor.run_pass(policy, &|| true).unwrap().steps;
                }
                steps
            });
            // Each run of writes covers a short range, so that tables overlap in many ways.
            for _ in 0..12 {
                random =
                    random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                let (first, stride) = ((random >> 33) % KEYS, (random >> 20) as usize % 2 + 1);
                let byte = (random >> 50 & 1 == 0).then_some(round);
                (first..KEYS.min(first + 64))
                    .step_by(stride)
                    .for_each(|key| set(&engine, &mut model, key, byte));
            }
            is_done.store(true, Ordering::Relaxed);
            steps += compacting.join().unwrap();
        });
        steps += compactor.run_pass(policy, &|| true).unwrap().steps;
        assert_holds(&engine, &model);
        if round >= 5 && steps >= 3 {
            break;
        }
    }
    assert!(steps > 0, "nothing was compacted");
}
