//! The conformance suite for engines: one test case for each guarantee that the `engine` module documents,
//! such as atomicity and durability. It runs against any engine that has a [`Rig`], a fixture that opens the
//! engine and injects faults. A case panics if a guarantee is violated.
//!
//! If a rig cannot inject a fault, such as a restart of an in-memory engine or a power loss on a real disk,
//! its method returns `false`, and the case ends early.
//!
//! An engine with background threads should also run the suite with memtables of a few kilobytes, so that
//! flushes and compactions finish while the cases write and read.

use std::assert_matches;
use std::ops::Bound::{self, Excluded, Included, Unbounded};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;

use bytes::Bytes;

use super::{Cf, Engine, Error, KEY_BYTES_MAX, Read, WriteBatch};

/// A test fixture that provides an empty engine with all column families, and injects faults into it.
pub trait Rig {
    /// Returns the currently running engine.
    fn engine(&self) -> Arc<dyn Engine>;

    /// Simulates a process crash and reopens the engine. Returns `false` if this fixture cannot do that.
    fn kill(&mut self) -> bool {
        false
    }

    /// Simulates a power loss and reopens the engine. Returns `false` if this fixture cannot do that.
    fn cut_power(&mut self) -> bool {
        false
    }

    /// Makes the next write fail. Returns `false` if this fixture cannot do that.
    fn break_writes(&mut self) -> bool {
        false
    }

    /// Makes the next sync fail. Returns `false` if this fixture cannot do that.
    fn break_syncs(&mut self) -> bool {
        false
    }
}

/// A conformance test case, which panics on failure.
pub type Case = fn(&mut dyn Rig);

/// All test cases, with their names. Each needs a fixture with a new, empty engine.
#[rustfmt::skip]
pub const CASES: &[(&str, Case)] = &[
    ("a_batch_is_visible_at_once_and_everywhere", a_batch_is_visible_at_once_and_everywhere),
    ("column_families_are_separate", column_families_are_separate),
    ("the_last_change_of_a_key_wins", the_last_change_of_a_key_wins),
    ("empty_batches_and_deletes_of_nothing_do_nothing", empty_batches_and_deletes_of_nothing_do_nothing),
    ("empty_values_are_values", empty_values_are_values),
    ("bad_keys_are_refused_and_do_no_harm", bad_keys_are_refused_and_do_no_harm),
    ("keys_are_ordered_as_bytes", keys_are_ordered_as_bytes),
    ("ranges_keep_their_bounds", ranges_keep_their_bounds),
    ("ranges_run_both_ways_and_from_both_ends", ranges_run_both_ways_and_from_both_ends),
    ("ranges_that_hold_nothing_are_empty", ranges_that_hold_nothing_are_empty),
    ("range_bounds_may_be_longer_than_any_key", range_bounds_may_be_longer_than_any_key),
    ("an_iterator_sees_one_moment", an_iterator_sees_one_moment),
    ("snapshots_stand_still", snapshots_stand_still),
    ("old_snapshots_survive_many_overwrites", old_snapshots_survive_many_overwrites),
    ("concurrent_snapshots_see_whole_batches", concurrent_snapshots_see_whole_batches),
    ("concurrent_ranges_see_whole_batches", concurrent_ranges_see_whole_batches),
    ("concurrent_point_reads_see_whole_batches", concurrent_point_reads_see_whole_batches),
    ("what_is_written_survives_the_process", what_is_written_survives_the_process),
    ("what_is_synced_survives_a_power_cut", what_is_synced_survives_a_power_cut),
    ("a_power_cut_takes_a_suffix_of_whole_batches", a_power_cut_takes_a_suffix_of_whole_batches),
    ("after_a_failed_write_nothing_works", after_a_failed_write_nothing_works),
    ("after_a_failed_sync_nothing_works", after_a_failed_sync_nothing_works),
];

fn put(engine: &dyn Engine, cf: Cf, pairs: &[(&str, &str)]) {
    let mut batch = WriteBatch::new();
    for (key, value) in pairs {
        batch.put(cf, Bytes::copy_from_slice(key.as_bytes()), Bytes::copy_from_slice(value.as_bytes()));
    }
    engine.write(batch).expect("a healthy engine accepts a write batch");
}

fn get(read: &dyn Read, cf: Cf, key: &str) -> Option<String> {
    let value = read.get(cf, key.as_bytes()).expect("a healthy engine can be read");
    value.map(|value| text(&value))
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).expect("the test cases write only UTF-8 text")
}

fn keys(read: &dyn Read, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> Vec<String> {
    let pairs = read.range(Cf::Default, lower, upper).expect("a healthy engine can be read");
    pairs.map(|pair| text(&pair.expect("a healthy engine can be read").0)).collect()
}

fn all_keys(read: &dyn Read) -> Vec<String> {
    keys(read, Unbounded, Unbounded)
}

fn a_batch_is_visible_at_once_and_everywhere(rig: &mut dyn Rig) {
    let engine = rig.engine();
    let mut batch = WriteBatch::new();
    for cf in Cf::ALL {
        batch.put(cf, "key", cf.name());
    }
    engine.write(batch).expect("a healthy engine accepts a write batch");
    for cf in Cf::ALL {
        assert_eq!(get(&*engine, cf, "key").as_deref(), Some(cf.name()));
    }
    thread::scope(|scope| {
        scope.spawn(|| assert_eq!(get(&*engine, Cf::Write, "key").as_deref(), Some("write")));
    });
}

fn column_families_are_separate(rig: &mut dyn Rig) {
    let engine = rig.engine();
    put(&*engine, Cf::Lock, &[("a", "1")]);
    put(&*engine, Cf::Write, &[("a", "2")]);
    assert_eq!(get(&*engine, Cf::Default, "a"), None);
    let mut batch = WriteBatch::new();
    batch.delete(Cf::Lock, "a");
    engine.write(batch).expect("a healthy engine accepts a write batch");
    assert_eq!(get(&*engine, Cf::Lock, "a"), None);
    assert_eq!(get(&*engine, Cf::Write, "a").as_deref(), Some("2"));
    assert!(all_keys(&*engine).is_empty());
}

fn the_last_change_of_a_key_wins(rig: &mut dyn Rig) {
    let engine = rig.engine();
    let mut batch = WriteBatch::new();
    batch.put(Cf::Default, "twice", "1");
    batch.put(Cf::Default, "twice", "2");
    batch.put(Cf::Default, "gone", "1");
    batch.delete(Cf::Default, "gone");
    batch.delete(Cf::Default, "back");
    batch.put(Cf::Default, "back", "1");
    engine.write(batch).expect("a healthy engine accepts a write batch");
    assert_eq!(get(&*engine, Cf::Default, "twice").as_deref(), Some("2"));
    assert_eq!(all_keys(&*engine), ["back", "twice"]);
}

fn empty_batches_and_deletes_of_nothing_do_nothing(rig: &mut dyn Rig) {
    let engine = rig.engine();
    engine.write(WriteBatch::new()).expect("an empty batch is accepted");
    let mut batch = WriteBatch::new();
    batch.delete(Cf::Default, "nothing");
    engine.write(batch).expect("deleting a missing key succeeds");
    engine.sync().expect("a healthy engine can sync");
    assert!(all_keys(&*engine).is_empty());
}

fn empty_values_are_values(rig: &mut dyn Rig) {
    let engine = rig.engine();
    put(&*engine, Cf::Default, &[("empty", "")]);
    assert_eq!(get(&*engine, Cf::Default, "empty").as_deref(), Some(""));
    assert_eq!(all_keys(&*engine), ["empty"]);
}

fn bad_keys_are_refused_and_do_no_harm(rig: &mut dyn Rig) {
    let engine = rig.engine();
    let longest = Bytes::from(vec![7; KEY_BYTES_MAX]);
    let too_long = Bytes::from(vec![7; KEY_BYTES_MAX + 1]);
    for invalid_key in [Bytes::new(), too_long] {
        let mut batch = WriteBatch::new();
        batch.put(Cf::Default, "good", "1");
        batch.put(Cf::Default, invalid_key.clone(), "1");
        assert_matches!(engine.write(batch), Err(Error::InvalidKey { bytes }) if bytes == invalid_key.len());
        let mut batch = WriteBatch::new();
        batch.delete(Cf::Default, invalid_key.clone());
        assert_matches!(engine.write(batch), Err(Error::InvalidKey { .. }));
        assert_matches!(engine.get(Cf::Default, &invalid_key), Err(Error::InvalidKey { .. }));
        assert_eq!(get(&*engine, Cf::Default, "good"), None, "a rejected batch was partly written");
    }
    let mut batch = WriteBatch::new();
    batch.put(Cf::Default, longest.clone(), "1");
    engine.write(batch).expect("a key of the maximum length is accepted");
    engine.sync().expect("the engine still works after it rejected a key");
    let value = engine.get(Cf::Default, &longest).expect("a healthy engine can be read");
    assert_eq!(value.as_deref(), Some("1".as_bytes()));
}

fn keys_are_ordered_as_bytes(rig: &mut dyn Rig) {
    let engine = rig.engine();
    let written: [&[u8]; 6] = [&[0], &[0, 0], &[0, 1], &[1], &[127, 255], &[255, 255]];
    for key in written.iter().rev() {
        let mut batch = WriteBatch::new();
        batch.put(Cf::Default, Bytes::copy_from_slice(key), Bytes::copy_from_slice(key));
        engine.write(batch).expect("a healthy engine accepts a write batch");
    }
    let pairs = engine.range(Cf::Default, Unbounded, Unbounded).expect("a healthy engine can be read");
    let pairs: Vec<(Bytes, Bytes)> = pairs.map(|pair| pair.expect("a healthy engine can be read")).collect();
    let expected: Vec<(Bytes, Bytes)> =
        written.iter().map(|key| (Bytes::copy_from_slice(key), Bytes::copy_from_slice(key))).collect();
    assert_eq!(pairs, expected);
}

fn ranges_keep_their_bounds(rig: &mut dyn Rig) {
    let engine = rig.engine();
    put(&*engine, Cf::Default, &[("a", "1"), ("b", "2"), ("c", "3"), ("d", "4")]);
    put(&*engine, Cf::Lock, &[("bb", "of another family")]);
    let check = |lower: Bound<&[u8]>, upper: Bound<&[u8]>, expected: &[&str]| {
        assert_eq!(keys(&*engine, lower, upper), expected, "{lower:?} to {upper:?}");
    };
    check(Unbounded, Unbounded, &["a", "b", "c", "d"]);
    check(Included(b"b"), Unbounded, &["b", "c", "d"]);
    check(Excluded(b"b"), Unbounded, &["c", "d"]);
    check(Unbounded, Included(b"c"), &["a", "b", "c"]);
    check(Unbounded, Excluded(b"c"), &["a", "b"]);
    check(Included(b"b"), Included(b"b"), &["b"]);
    check(Excluded(b"a"), Excluded(b"d"), &["b", "c"]);
    check(Included(b"aa"), Excluded(b"cc"), &["b", "c"]);
    check(Included(b""), Unbounded, &["a", "b", "c", "d"]);
}

fn ranges_run_both_ways_and_from_both_ends(rig: &mut dyn Rig) {
    let engine = rig.engine();
    put(&*engine, Cf::Default, &[("a", "1"), ("b", "2"), ("c", "3"), ("d", "4")]);
    let range =
        || engine.range(Cf::Default, Included(b"a"), Excluded(b"d")).expect("a healthy engine can be read");
    let key = |pair: super::Result<(Bytes, Bytes)>| text(&pair.expect("a healthy engine can be read").0);
    assert_eq!(range().rev().map(key).collect::<Vec<_>>(), ["c", "b", "a"]);
    let mut both_ends = range();
    assert_eq!(both_ends.next().map(key).as_deref(), Some("a"));
    assert_eq!(both_ends.next_back().map(key).as_deref(), Some("c"));
    assert_eq!(both_ends.next().map(key).as_deref(), Some("b"));
    assert!(both_ends.next().is_none() && both_ends.next_back().is_none());
}

fn ranges_that_hold_nothing_are_empty(rig: &mut dyn Rig) {
    let engine = rig.engine();
    put(&*engine, Cf::Default, &[("a", "1"), ("b", "2"), ("c", "3")]);
    assert!(keys(&*engine, Included(b"c"), Excluded(b"a")).is_empty());
    assert!(keys(&*engine, Included(b"b"), Excluded(b"b")).is_empty());
    assert!(keys(&*engine, Excluded(b"b"), Excluded(b"b")).is_empty());
    assert!(keys(&*engine, Excluded(b"b"), Included(b"b")).is_empty());
    assert!(keys(&*engine, Included(b"x"), Unbounded).is_empty());
    assert!(keys(&*engine, Unbounded, Excluded(b"a")).is_empty());
}

fn range_bounds_may_be_longer_than_any_key(rig: &mut dyn Rig) {
    let engine = rig.engine();
    let longest = "b".repeat(KEY_BYTES_MAX);
    put(&*engine, Cf::Default, &[("a", "1"), (&longest, "2"), ("c", "3")]);
    let too_long = vec![b'b'; KEY_BYTES_MAX + 1];
    for bound in [Included(&too_long[..]), Excluded(&too_long[..])] {
        assert_eq!(keys(&*engine, bound, Unbounded), ["c"]);
        assert_eq!(keys(&*engine, Unbounded, bound), ["a", &longest]);
    }
}

fn an_iterator_sees_one_moment(rig: &mut dyn Rig) {
    let engine = rig.engine();
    put(&*engine, Cf::Default, &[("a", "1"), ("c", "1")]);
    let mut pairs = engine.range(Cf::Default, Unbounded, Unbounded).expect("a healthy engine can be read");
    let first = pairs.next().expect("two keys were written").expect("a healthy engine can be read");
    assert_eq!(first, ("a".into(), "1".into()));
    put(&*engine, Cf::Default, &[("b", "2"), ("c", "2"), ("d", "2")]);
    let rest: Vec<_> = pairs.map(|pair| pair.expect("a healthy engine can be read")).collect();
    assert_eq!(rest, [("c".into(), "1".into())]);
    assert_eq!(all_keys(&*engine), ["a", "b", "c", "d"]);
}

fn snapshots_stand_still(rig: &mut dyn Rig) {
    let engine = rig.engine();
    put(&*engine, Cf::Default, &[("a", "1"), ("b", "1")]);
    let before = engine.snapshot();
    let mut batch = WriteBatch::new();
    batch.put(Cf::Default, "a", "2");
    batch.delete(Cf::Default, "b");
    batch.put(Cf::Lock, "c", "2");
    engine.write(batch).expect("a healthy engine accepts a write batch");
    let after = engine.snapshot();
    put(&*engine, Cf::Default, &[("a", "3")]);
    engine.sync().expect("a healthy engine can sync");

    assert_eq!(get(&*before, Cf::Default, "a").as_deref(), Some("1"));
    assert_eq!(get(&*before, Cf::Lock, "c"), None);
    assert_eq!(all_keys(&*before), ["a", "b"]);
    assert_eq!(get(&*after, Cf::Default, "a").as_deref(), Some("2"));
    assert_eq!(get(&*after, Cf::Lock, "c").as_deref(), Some("2"));
    assert_eq!(all_keys(&*after), ["a"]);
    assert_eq!(get(&*engine, Cf::Default, "a").as_deref(), Some("3"));
}

/// Number of concurrent writer threads. Each repeatedly overwrites all of its own keys in one batch.
const WRITERS: usize = 2;
const ROUNDS: usize = 40;
/// Number of keys that each writer sets in each column family, in one batch. The batch must be so large that
/// a background flush can finish while the engine applies it.
const KEYS: usize = 200;

fn key_of(writer: usize, index: usize) -> String {
    format!("{writer}/{index:03}")
}

/// Writes one batch that sets every key of the test writer `writer` to the iteration number `round`. The
/// batch lists the keys in order, one column family after another, starting with [`Cf::Default`] and ending
/// with [`Cf::Write`].
fn write_round(engine: &dyn Engine, writer: usize, round: usize) {
    let mut batch = WriteBatch::new();
    for cf in Cf::DATA {
        (0..KEYS).for_each(|index| batch.put(cf, key_of(writer, index), round.to_string()));
    }
    engine.write(batch).expect("a healthy engine accepts a write batch");
}

/// Reads the first and then the last of the keys that writer thread number `writer` overwrites in each of its
/// write batches. Returns, for each of the two keys, the number of the batch that wrote the value.
fn first_and_last_round(read: &dyn Read, writer: usize) -> [usize; 2] {
    [(Cf::Default, 0), (Cf::Write, KEYS - 1)].map(|(cf, index)| {
        let value = get(read, cf, &key_of(writer, index))
            .expect("every key exists, because the first write batch set all of them");
        value.parse().expect("each value is the number of the batch that wrote it")
    })
}

/// Scans the keys of `writer` in `cf`, checks that they all come from the same write batch, and returns that
/// batch's iteration number.
fn scanned_round(read: &dyn Read, cf: Cf, writer: usize) -> usize {
    let (first, last) = (key_of(writer, 0), key_of(writer, KEYS - 1));
    let pairs = read.range(cf, Included(first.as_bytes()), Included(last.as_bytes()));
    let pairs = pairs.expect("a healthy engine can be read");
    let mut rounds: Vec<Bytes> = pairs.map(|pair| pair.expect("a healthy engine can be read").1).collect();
    assert_eq!(rounds.len(), KEYS, "a scan omitted or repeated keys");
    rounds.dedup();
    assert_eq!(
        rounds.len(),
        1,
        "a scan saw part of a batch: it returned values from the batches numbered {rounds:?}"
    );
    text(&rounds[0]).parse().expect("each value is the number of the batch that wrote it")
}

/// Calls `read` repeatedly while writer threads overwrite their keys in numbered batches. Each writer has one
/// reader thread. `read` receives the writer's number, and returns the number of the batch that it saw. That
/// batch must not be older than one that was already acknowledged or seen.
fn read_during_writes(rig: &dyn Rig, read: fn(&dyn Engine, usize) -> usize) {
    let engine = &*rig.engine();
    let visible = &[const { AtomicUsize::new(0) }; WRITERS];
    (0..WRITERS).for_each(|writer| write_round(engine, writer, 0));
    thread::scope(|scope| {
        for (writer, visible) in visible.iter().enumerate() {
            let writer_thread = scope.spawn(move || {
                for round in 1..=ROUNDS {
                    write_round(engine, writer, round);
                    visible.fetch_max(round, Ordering::SeqCst);
                }
            });
            scope.spawn(move || {
                let mut is_last_read = false;
                while !is_last_read {
                    is_last_read = writer_thread.is_finished();
                    let expected = visible.load(Ordering::SeqCst);
                    let seen = read(engine, writer);
                    assert!(
                        seen >= expected,
                        "a read returned the data of write batch {seen}, although the later batch {expected} \
                         was already visible"
                    );
                    visible.fetch_max(seen, Ordering::SeqCst);
                    thread::yield_now();
                }
            });
        }
    });
}

fn old_snapshots_survive_many_overwrites(rig: &mut dyn Rig) {
    let engine = rig.engine();
    let empty = engine.snapshot();
    let mut snapshots = Vec::new();
    for round in 0..ROUNDS {
        write_round(&*engine, 0, round);
        if round % 8 == 0 {
            snapshots.push((round, engine.snapshot()));
        }
    }
    assert!(all_keys(&*empty).is_empty());
    for (round, snapshot) in snapshots {
        assert_eq!(first_and_last_round(&*snapshot, 0), [round; 2]);
        assert_eq!(scanned_round(&*snapshot, Cf::Lock, 0), round);
    }
}

fn concurrent_snapshots_see_whole_batches(rig: &mut dyn Rig) {
    read_during_writes(rig, |engine, writer| {
        let snapshot = engine.snapshot();
        let [first, last] = first_and_last_round(&*snapshot, writer);
        assert_eq!(first, last, "a snapshot saw part of a batch");
        assert_eq!(
            scanned_round(&*snapshot, Cf::Lock, writer),
            first,
            "a second read of the same snapshot returned the data of another write batch"
        );
        first
    });
}

fn concurrent_ranges_see_whole_batches(rig: &mut dyn Rig) {
    read_during_writes(rig, |engine, writer| {
        let rounds = Cf::DATA.map(|cf| scanned_round(engine, cf, writer));
        assert!(
            rounds.is_sorted(),
            "a later scan returned older data than an earlier one: the scans saw the write batches numbered \
             {rounds:?}"
        );
        rounds[2]
    });
}

fn concurrent_point_reads_see_whole_batches(rig: &mut dyn Rig) {
    read_during_writes(rig, |engine, writer| {
        let [first, last] = first_and_last_round(engine, writer);
        assert!(
            last >= first,
            "a write batch was only partly visible: a reader saw batch {first} in the first key, and then \
             the older batch {last} in the last key"
        );
        last
    });
}

fn what_is_written_survives_the_process(rig: &mut dyn Rig) {
    let written: Vec<String> = (0..50).map(|n| format!("{n:02}")).collect();
    for key in &written {
        put(&*rig.engine(), Cf::Default, &[(key, "1")]);
    }
    for _ in 0..2 {
        if rig.kill() {
            assert_eq!(all_keys(&*rig.engine()), written);
        }
    }
}

fn what_is_synced_survives_a_power_cut(rig: &mut dyn Rig) {
    put(&*rig.engine(), Cf::Default, &[("a", "1"), ("b", "1")]);
    put(&*rig.engine(), Cf::Lock, &[("a", "2")]);
    rig.engine().sync().expect("a healthy engine can sync");
    for _ in 0..2 {
        if rig.cut_power() {
            assert_eq!(all_keys(&*rig.engine()), ["a", "b"]);
            assert_eq!(get(&*rig.engine(), Cf::Lock, "a").as_deref(), Some("2"));
        }
    }
}

fn a_power_cut_takes_a_suffix_of_whole_batches(rig: &mut dyn Rig) {
    let count = |rig: &dyn Rig, cf: Cf| {
        let engine = rig.engine();
        let pairs = engine.range(cf, Unbounded, Unbounded).expect("a healthy engine can be read");
        pairs.map(|pair| text(&pair.expect("a healthy engine can be read").0)).collect::<Vec<_>>()
    };
    let mut synced_count = 0;
    for round in 1..=10_usize {
        let (sync_at, last) = (round * 10 - 5, round * 10);
        let first = count(rig, Cf::Default).len();
        for n in first..last {
            let mut batch = WriteBatch::new();
            batch.put(Cf::Default, format!("{n:03}"), "1");
            batch.put(Cf::Write, format!("{n:03}"), "1");
            rig.engine().write(batch).expect("a healthy engine accepts a write batch");
            if n + 1 == sync_at {
                rig.engine().sync().expect("a healthy engine can sync");
                synced_count = sync_at;
            }
        }
        if !rig.cut_power() {
            return;
        }
        let surviving = count(rig, Cf::Default);
        assert_eq!(surviving, count(rig, Cf::Write), "only part of a batch survived the crash");
        let prefix: Vec<String> = (0..surviving.len()).map(|n| format!("{n:03}")).collect();
        assert_eq!(surviving, prefix, "a batch was lost in the crash, although a later batch survived");
        assert!(
            surviving.len() >= synced_count,
            "{synced_count} batches were synced, but only {} survived the crash",
            surviving.len()
        );
    }
}

fn check_stopped(engine: &dyn Engine) {
    let mut batch = WriteBatch::new();
    batch.put(Cf::Default, "later", "1");
    assert!(engine.write(batch).is_err(), "a write succeeded after the engine had failed");
    assert!(engine.sync().is_err(), "a sync succeeded after the engine had failed");
    assert!(engine.get(Cf::Default, b"a").is_err(), "a read succeeded after the engine had failed");
    assert!(
        engine.snapshot().get(Cf::Default, b"a").is_err(),
        "a snapshot read succeeded after the engine had failed"
    );
    assert!(
        engine.range(Cf::Default, Unbounded, Unbounded).is_err(),
        "a scan succeeded after the engine had failed"
    );
}

fn after_a_failed_write_nothing_works(rig: &mut dyn Rig) {
    let engine = rig.engine();
    put(&*engine, Cf::Default, &[("a", "1")]);
    if !rig.break_writes() {
        return;
    }
    let mut batch = WriteBatch::new();
    batch.put(Cf::Default, "b", "1");
    assert!(engine.write(batch).is_err());
    check_stopped(&*engine);
}

fn after_a_failed_sync_nothing_works(rig: &mut dyn Rig) {
    let engine = rig.engine();
    put(&*engine, Cf::Default, &[("a", "1")]);
    if !rig.break_syncs() {
        return;
    }
    assert!(engine.sync().is_err());
    check_stopped(&*engine);
}
