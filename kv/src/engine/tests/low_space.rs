//! Tests that neither the compactor nor a lack of disk space can stall the engine, or make it fill the disk.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Bound::Unbounded;
use std::path::Path;
use std::sync::mpsc;
use std::thread;

use bytes::Bytes;
use fjall::AbstractTree as _;

use super::super::{Cf, CompactionPolicy, Compactor, Engine, FjallEngine, FjallOptions, Read, WriteBatch};
use super::resources::{child_directory, run_on_small_disk};

const KEYS: u64 = 2048;
const VALUE_BYTES: usize = 1 << 10;
const DATA_BYTES: u64 = KEYS * VALUE_BYTES as u64;
const MEMTABLE_BYTES: u64 = 64 << 10;
/// The number of level-0 runs at which fjall starts to delay commits.
const STALL_RUNS: usize = 20;

/// An engine, its compactor, and the data that it must hold.
struct Fixture {
    engine: FjallEngine,
    compactor: Compactor,
    model: BTreeMap<Bytes, Bytes>,
}

impl Fixture {
    fn open(path: &Path, model: BTreeMap<Bytes, Bytes>) -> Fixture {
        let options = FjallOptions { memtable_bytes: MEMTABLE_BYTES, ..FjallOptions::default() };
        let engine = FjallEngine::open_with(path, &Cf::ALL, &options).unwrap();
        Fixture { compactor: Compactor::new(engine.clone()), engine, model }
    }

    /// Returns an engine with all keys in its last level. A merge of level 0 has to rewrite all of them.
    fn filled(path: &Path) -> Fixture {
        let mut fixture = Fixture::open(path, BTreeMap::new());
        (0..KEYS).step_by(32).for_each(|first| fixture.write(first..first + 32, Some(1)));
        fixture.wait_until_idle();
        fixture
    }

    fn reopen(self, path: &Path) -> Fixture {
        let Fixture { engine, compactor, model } = self;
        drop((engine, compactor));
        Fixture::open(path, model)
    }

    /// Fills the values of `keys` with `byte` in one batch, or deletes the keys if `byte` is `None`.
    fn write(&mut self, keys: impl IntoIterator<Item = u64>, byte: Option<u8>) {
        let mut batch = WriteBatch::new();
        for key in keys.into_iter().map(|number| Bytes::from(format!("{number:05}"))) {
            if let Some(value) = byte.map(|byte| Bytes::from(vec![byte; VALUE_BYTES])) {
                batch.put(Cf::Default, key.clone(), value.clone());
                self.model.insert(key, value);
            } else {
                self.model.remove(&key);
                batch.delete(Cf::Default, key);
            }
        }
        self.engine.write(batch).unwrap();
        self.assert_not_stalled();
    }

    /// Runs a pass in which the compactor may spend `spare_bytes` of disk space.
    fn run_compaction_pass(&mut self, spare_bytes: u64, is_forced: bool, should_continue: &dyn Fn() -> bool) {
        let free_bytes = free_bytes(self.engine.keyspace_of(Cf::Default).path());
        let free_bytes_min = if spare_bytes == 0 { u64::MAX } else { free_bytes.saturating_sub(spare_bytes) };
        let policy =
            CompactionPolicy { garbage_percent: 10, free_bytes_min, is_forced, ..Default::default() };
        self.compactor.run_pass(policy, should_continue).unwrap();
        self.assert_not_stalled();
    }

    /// Adds a level-0 run that spans all keys, without notifying fjall's thread.
    fn add_run(&self) {
        let keyspace = self.engine.keyspace_of(Cf::Default);
        for key in ["0", "9"] {
            keyspace.tree.remove(key, self.engine.database().supervisor.seqno.next());
        }
        keyspace.tree.flush_active_memtable(0).unwrap();
    }

    fn wait_until_idle(&self) {
        let db = self.engine.database();
        let keyspace = self.engine.keyspace_of(Cf::Lock);
        // fjall's thread works in order, so it is idle after a flush that is requested last.
        let is_idle = || db.outstanding_flushes() + db.active_compactions() == 0;
        super::wait_until("fjall's thread is idle", || is_idle() || self.engine.check_health().is_err());
        keyspace.remove("last").unwrap();
        keyspace.rotate_memtable().unwrap();
        super::wait_until("the last flush has ended", || {
            self.engine.check_health().unwrap();
            keyspace.sealed_memtable_count() == 0 && is_idle()
        });
    }

    fn assert_not_stalled(&self) {
        let runs = self.engine.keyspace_of(Cf::Default).tree.l0_run_count();
        assert!(runs < STALL_RUNS, "level 0 has {runs} runs");
    }

    fn assert_holds_model(&self) {
        let pairs = self.engine.range(Cf::Default, Unbounded, Unbounded).unwrap().map(Result::unwrap);
        assert!(pairs.eq(self.model.clone()), "a scan differs from the model");
        for key in (0..KEYS).map(|number| format!("{number:05}")) {
            let value = self.engine.get(Cf::Default, key.as_bytes()).unwrap();
            assert!(value.as_ref() == self.model.get(key.as_bytes()), "key {key} differs from the model");
        }
    }
}

fn free_bytes(path: &Path) -> u64 {
    let stat = rustix::fs::statvfs(path).unwrap();
    stat.f_bavail * stat.f_frsize
}

/// Resizes a file next to `path`, so that `bytes` of the disk are free.
fn leave_free(path: &Path, bytes: u64) {
    let ballast = path.with_file_name("ballast");
    std::fs::write(&ballast, []).unwrap();
    std::fs::write(&ballast, vec![1; usize::try_from(free_bytes(path) - bytes).unwrap()]).unwrap();
}

/// Runs `test` on a thread that is abandoned if it hangs.
fn without_hanging(test: impl FnOnce() + Send + 'static) {
    let (done, result) = mpsc::channel();
    let run = move || {
        test();
        done.send(()).unwrap();
    };
    thread::Builder::new().spawn(run).unwrap();
    result.recv_timeout(super::TIMEOUT).expect("the test has failed, or hangs");
}

#[test]
fn level_0_never_stalls_under_random_compactions_writes_and_free_space() {
    for seed in 0..6u64 {
        without_hanging(move || {
            let mut state = seed;
            let mut random_below = |bound: u64| {
                state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
                (state >> 33) % bound
            };
            let root = super::directory();
            let mut fixture = Fixture::filled(root.path());
            fixture.write((0..KEYS).filter(|key| key % 7 == 0 || *key < KEYS / 4), None);
            fixture.wait_until_idle();
            (0..3).for_each(|_| fixture.add_run());
            for round in 0..60 {
                // Small writes at both ends make each flushed table overlap all others.
                fixture.write([random_below(KEYS / 4), KEYS - 1 - random_below(KEYS / 4)], None);
                // The first three seeds keep one amount of space, and only delete.
                let spare_bytes = [0, DATA_BYTES / 8, DATA_BYTES / 2, u64::MAX];
                let spare_bytes = spare_bytes[if seed < 3 { seed } else { random_below(4) } as usize];
                match if seed < 3 { 0 } else { random_below(8) } {
                    1 => fixture.write((0..random_below(100)).map(|_| random_below(KEYS)), Some(round)),
                    2 => fixture.write((random_below(KEYS)..KEYS).take(300), None),
                    3 => fixture = fixture.reopen(root.path()),
                    4 => fixture.run_compaction_pass(spare_bytes, true, &|| false),
                    _ => fixture.run_compaction_pass(spare_bytes, random_below(2) == 0, &|| true),
                }
            }
            fixture.assert_holds_model();
        });
    }
}

#[test]
fn interrupted_compaction_passes_keep_level_0_runs_bounded() {
    without_hanging(|| {
        let root = super::directory();
        let mut fixture = Fixture::filled(root.path());
        fixture.write(0..KEYS / 2, None);
        let engine = fixture.engine.clone();
        for round in 0..30 {
            fixture.write([round, KEYS - 1 - round], None);
            // The pass gives up right after its flush, as it does when fjall's thread has started a merge.
            let has_not_flushed = || !engine.keyspace_of(Cf::Default).tree.active_memtable().is_empty();
            fixture.run_compaction_pass(u64::MAX, true, &has_not_flushed);
        }
        fixture.assert_holds_model();
    });
}

#[test]
fn compaction_pass_runs_due_merges_only_after_writes_end() {
    let root = super::directory();
    let mut fixture = Fixture::filled(root.path());
    let runs = |fixture: &Fixture| fixture.engine.keyspace_of(Cf::Default).tree.l0_run_count();
    fixture.run_compaction_pass(u64::MAX, false, &|| true);
    (0..4).for_each(|_| fixture.add_run());
    fixture.run_compaction_pass(u64::MAX, false, &|| true);
    assert!(runs(&fixture) >= 4);
    fixture.run_compaction_pass(u64::MAX, false, &|| true);
    assert_eq!(runs(&fixture), 0);
}

#[test]
fn a_writer_merges_level_0_if_fjall_has_no_merge_queued() {
    without_hanging(|| {
        let root = super::directory();
        let mut fixture = Fixture::filled(root.path());
        (0..30).for_each(|_| fixture.add_run());
        fixture.write([0], None);
        fixture.assert_holds_model();
    });
}

#[test]
fn deletions_continue_when_no_merge_fits_on_the_disk() {
    let Some(path) = child_directory() else {
        return run_on_small_disk("low_space::deletions_continue_when_no_merge_fits_on_the_disk", 8);
    };
    let mut fixture = Fixture::filled(&path);
    leave_free(&path, DATA_BYTES * 3 / 4);
    // The same keys are deleted again and again, so that many memtables fill up and no space is freed.
    for _ in 0..200 {
        fixture.write((0..KEYS).step_by(50), None);
    }
    fixture.wait_until_idle();
    fixture.assert_holds_model();
}

/// The disk fills up at another point in each round: in the journal, in a flush or in a merge.
#[test]
fn no_call_hangs_while_the_disk_fills_up() {
    let Some(path) = child_directory() else {
        return run_on_small_disk("low_space::no_call_hangs_while_the_disk_fills_up", 8);
    };
    without_hanging(move || {
        for round in 1..=24 {
            let Fixture { engine, mut compactor, .. } = Fixture::open(&path, BTreeMap::new());
            leave_free(&path, round * MEMTABLE_BYTES * 3 / 4);
            let policy = CompactionPolicy { free_bytes_min: 0, is_forced: true, ..Default::default() };
            let failed_write = (0..8 * KEYS).find(|number| {
                let mut batch = WriteBatch::new();
                batch.put(Cf::Default, format!("{:05}", number * 61 % KEYS), vec![1; VALUE_BYTES]);
                engine.write(batch).is_err()
                    || number % 100 == 99 && compactor.run_pass(policy, &|| true).is_err()
            });
            assert!(failed_write.is_some(), "round {round} has not filled the disk");
            drop((engine, compactor));
            std::fs::remove_dir_all(&path).unwrap();
        }
    });
}

#[test]
fn a_restart_starts_no_merge_that_fills_the_disk() {
    let Some(path) = child_directory() else {
        return run_on_small_disk("low_space::a_restart_starts_no_merge_that_fills_the_disk", 8);
    };
    let fixture = Fixture::filled(&path);
    (0..30).for_each(|_| fixture.add_run());
    leave_free(&path, DATA_BYTES * 3 / 4);
    let mut fixture = fixture.reopen(&path);
    fixture.wait_until_idle();
    fixture.write([0], None);
    fixture.assert_holds_model();
}

#[test]
fn the_padding_of_a_journal_is_freed_although_writes_continue() {
    const JOURNAL_BYTES: u64 = 64 << 20;
    const KEPT_BYTES: u64 = 4 << 20;
    let Some(path) = child_directory() else {
        return run_on_small_disk(
            "low_space::the_padding_of_a_journal_is_freed_although_writes_continue",
            96,
        );
    };
    let engine = FjallEngine::open(&path, &Cf::ALL).unwrap();
    let put = |bytes: usize| {
        let mut batch = WriteBatch::new();
        batch.put(Cf::Default, "key", vec![7; bytes]);
        engine.write(batch).unwrap();
    };
    (0..9).for_each(|_| put(1 << 20));
    put(1);
    super::flush_in_background(&engine, Cf::Default);
    leave_free(&path, JOURNAL_BYTES + KEPT_BYTES);
    let mut compactor = Compactor::new(engine.clone());
    let policy = CompactionPolicy { free_bytes_min: KEPT_BYTES, is_forced: true, ..Default::default() };
    // A write during the padding keeps the old journal alive.
    let write_meanwhile = || {
        put(1);
        true
    };
    compactor.run_pass(policy, &write_meanwhile).unwrap();
    super::wait_until("the journal is replaced", || super::journals(&path).len() == 2);
    // Other files have taken the rest of the space that the compactor may spend.
    let policy = CompactionPolicy { free_bytes_min: free_bytes(&path), ..policy };
    let compactor = RefCell::new(compactor);
    super::wait_until("the old journal is deleted", || {
        compactor.borrow_mut().run_pass(policy, &|| true).unwrap();
        free_bytes(&path) > JOURNAL_BYTES
    });
}
