//! Tests of MVCC reads: a key's value at a timestamp, and a transaction's outcome on a key.

use std::collections::BTreeMap;

use bytes::Bytes;
use harness::rng::Rng;
use kv::txn::mvcc::Kind;
use kv::txn::time::at_ms;

use super::describe::show_ts;
use super::mvcc_rows::{MvccRows, Row, lock, long, long_value, rollback, write};
use crate::unit::p1::bench::show;
use crate::unit::p1::describe::Describe;
use crate::unit::p1::table_reader::ReadFault;
use crate::unit::{Check, Promise, ensure, story};

/// > The value of a key at a timestamp `ts` is determined by the newest `Put` or `Delete` record whose commit
/// > timestamp is at most `ts`.
///
/// > `Lock` and `Rollback` records do not change the value, so they must not hide an older version.
const VALUE_AT_TS: Promise = Promise::new(
    "4a-mvcc.md#reading",
    "a key's value at a timestamp is the one written by the newest transaction that committed at or before \
     that timestamp",
    "a transaction would see writes that were committed after it began, or miss what was committed before it \
     began",
);

/// Returns a history of the key `k` with every kind of record.
fn sample_history() -> Vec<Row> {
    vec![
        write("k", 12, 10, Kind::Put, "one"),
        write("k", 22, 20, Kind::Put, &long('t')),
        long_value("k", 20, &long('t')),
        write("k", 32, 30, Kind::Delete, ""),
        write("k", 42, 40, Kind::Put, "four"),
        rollback("k", 50),
        write("k", 62, 60, Kind::Lock, ""),
        lock("k", 70, Kind::Put, "seven"),
        long_value("k", 70, &long('u')),
    ]
}

/// Tests that a read returns the version that was current at its timestamp, for a key that has every kind of
/// MVCC record.
pub fn value_by_the_table() -> Check {
    let mvcc_rows = MvccRows::of(&sample_history());
    let long_value = long('t');
    let table = [
        (11, None, "nothing was committed yet"),
        (12, Some("one"), "the put was committed at exactly this timestamp"),
        (21, Some("one"), "the next transaction had started but not committed"),
        (22, Some(long_value.as_str()), "the value is long, and stored under the start timestamp"),
        (32, None, "the key was deleted"),
        (41, None, "the key is still deleted"),
        (42, Some("four"), "the key was written again"),
        (50, Some("four"), "a rolled-back transaction changes nothing"),
        (62, Some("four"), "a transaction that only locked the key changes nothing"),
        (u64::MAX, Some("four"), "the current lock does not affect the value"),
    ];
    for (ts, expected, reason) in table {
        let found = mvcc_rows.read(|reader| reader.get_value(b"k", ts));
        let is_correct = found.as_ref().is_ok_and(|found| found.as_deref() == expected.map(str::as_bytes));
        ensure!(
            VALUE_AT_TS,
            is_correct,
            "k at timestamp {}: {reason}; it should be {}, but is {}",
            show_ts(ts),
            expected.map_or("nothing".to_owned(), |value| show(value.as_bytes())),
            found.map_or_else(
                |error| format!("an error: {error}"),
                |found| found.map_or("nothing".to_owned(), |value| show(&value))
            )
        );
    }
    let mut rows = vec![write("k", 2, 1, Kind::Put, ""), write("l", 2, 1, Kind::Put, "old")];
    rows.extend((10..300).map(|start_ts| rollback("l", start_ts)));
    // A pessimistic transaction may lock a key that was written after the transaction started.
    rows.extend([write("m", 6, 5, Kind::Put, "new"), write("m", 8, 3, Kind::Lock, "")]);
    let mvcc_rows = MvccRows::of(&rows);
    for (key, expected, reason) in [
        ("k", "", "the value is empty"),
        ("l", "old", "290 later writes were rolled back"),
        ("m", "new", "a transaction that started before the write only locked the key afterwards"),
    ] {
        let found = mvcc_rows.read(|reader| reader.get_value(key.as_bytes(), 1000));
        ensure!(
            VALUE_AT_TS,
            found == Ok(Some(expected.into())),
            "{key}: {reason}; it should be {expected:?}, but is read as {}",
            found.describe()
        );
    }
    Ok(())
}

/// > The records of other keys must never affect the result, even if those keys are adjacent or share a
/// > prefix.
const IGNORES_OTHER_KEYS: Promise = Promise::new(
    "4a-mvcc.md#reading",
    "records of other keys are ignored, even if they are adjacent",
    "a key that was never written would have its neighbour's value",
);

/// Keys that sort before those of [`neighbours`], after them, or share their prefix.
const UNWRITTEN_KEYS: [&[u8]; 4] = [b"k", b"a key of more", b"", b"m"];

fn neighbours() -> MvccRows {
    let rows: Vec<Row> = ["j", "k\u{0}", "kk", "l", "a key of more than eight bytes"]
        .iter()
        .map(|key| write(key, 12, 10, Kind::Put, "other"))
        .collect();
    MvccRows::of(&rows)
}

/// The test reads unwritten keys next to written ones.
pub fn neighbours_do_not_count() -> Check {
    let mvcc_rows = neighbours();
    for key in UNWRITTEN_KEYS {
        let value = mvcc_rows.read(|reader| reader.get_value(key, 20));
        ensure!(
            IGNORES_OTHER_KEYS,
            value == Ok(None),
            "{} was never written, but is read as {}",
            show(key),
            value.describe()
        );
    }
    Ok(())
}

fn records_of_neighbours_do_not_count() -> Check {
    let mvcc_rows = neighbours();
    for key in UNWRITTEN_KEYS {
        let newest = mvcc_rows.read(|reader| reader.most_recent_write(key));
        ensure!(
            IGNORES_OTHER_KEYS,
            newest == Ok(None),
            "{} was never written, but most_recent_write returns {}",
            show(key),
            newest.describe()
        );
        let current = mvcc_rows.read(|reader| reader.current_write(key, 10));
        ensure!(
            IGNORES_OTHER_KEYS,
            current == Ok(None),
            "{} was never written, but current_write returns {}",
            show(key),
            current.describe()
        );
    }
    Ok(())
}

/// > `most_recent_write` returns the write record with the highest timestamp, whatever its kind.
const MOST_RECENT_WRITE: Promise = Promise::new(
    "4a-mvcc.md#records",
    "the most recent write record of a key is the one with the highest timestamp, of any kind",
    "a transaction would overwrite a write committed after it started, or continue after it was rolled back",
);

/// Checks that `most_recent_write` returns a key's newest write record, whether it is a put, a deletion, a
/// lock or a rollback.
pub fn most_recent_write_is_the_newest() -> Check {
    for (rows, expected) in [
        (vec![], None),
        (vec![write("k", 12, 10, Kind::Put, "x")], Some((12, 10))),
        (vec![write("k", 12, 10, Kind::Put, "x"), write("k", 32, 5, Kind::Delete, "")], Some((32, 5))),
        (vec![write("k", 12, 10, Kind::Put, "x"), rollback("k", 20)], Some((20, 20))),
        (vec![write("k", 12, 10, Kind::Put, "x"), write("k", 22, 20, Kind::Lock, "")], Some((22, 20))),
    ] {
        let mvcc_rows = MvccRows::of(&rows);
        let found = mvcc_rows.read(|reader| reader.most_recent_write(b"k"));
        let is_correct = found
            .as_ref()
            .is_ok_and(|found| found.as_ref().map(|(ts, write)| (*ts, write.start_ts)) == expected);
        ensure!(
            MOST_RECENT_WRITE,
            is_correct,
            "most_recent_write should return {}, but returns {}",
            expected
                .map(|(ts, start_ts)| format!("the record of transaction {start_ts} at timestamp {ts}"))
                .describe(),
            found.describe()
        );
    }
    records_of_neighbours_do_not_count()
}

/// > `current_write` returns the write record that contains the transaction's start timestamp. It need not be
/// > the newest record
///
/// > Do not confuse it with a record whose commit timestamp equals this start timestamp
const CURRENT_WRITE: Promise = Promise::new(
    "4a-mvcc.md#records",
    "a transaction's outcome on a key is given by the write record with its start timestamp, however many \
     newer records there are",
    "a committed transaction would look uncommitted, and would be rolled back",
);

/// Tests `current_write`, which looks up a key's commit or rollback record by the start timestamp of a
/// transaction. It must find the record even if other transactions have written newer ones. It must find
/// nothing for a start timestamp that has no record.
pub fn current_write_by_the_table() -> Check {
    let hours_later = at_ms(10_000_000);
    let mvcc_rows = MvccRows::of(&[
        write("k", hours_later, 7, Kind::Put, "slow"),
        write("k", 25, 10, Kind::Put, "x"),
        write("k", 35, 30, Kind::Put, "y"),
        rollback("k", 40),
        rollback("k", 1),
        write("k", 95, 90, Kind::Delete, ""),
    ]);
    for (start_ts, expected) in [
        (7, Some((hours_later, Kind::Put))),
        (10, Some((25, Kind::Put))),
        (30, Some((35, Kind::Put))),
        (40, Some((40, Kind::Rollback))),
        (90, Some((95, Kind::Delete))),
        (1, Some((1, Kind::Rollback))),
        (25, None),
        (35, None),
        (5, None),
        (95, None),
        (100, None),
    ] {
        let found = mvcc_rows.read(|reader| reader.current_write(b"k", start_ts));
        let is_correct =
            found.as_ref().is_ok_and(|found| found.as_ref().map(|(ts, write)| (*ts, write.kind)) == expected);
        ensure!(
            CURRENT_WRITE,
            is_correct,
            "current_write for transaction {start_ts} should return {}, but returns {}",
            expected.map(|(ts, kind)| format!("a {kind:?} record at timestamp {}", show_ts(ts))).describe(),
            found.describe()
        );
    }
    record_lookups_stop_early()
}

/// > It must seek directly to the newest record that can matter, and read no more records than it needs.
const READS_LAZILY: Promise = Promise::new(
    "4a-mvcc.md#reading",
    "write records are read starting at the newest one that can matter, and no further than necessary",
    "a key that is written often would be slower to read with every write",
);

/// > `most_recent_write` and `current_write` must stop scanning a key's write records as soon as the result
/// > is certain. This also holds if the result is that the key has no matching record.
const STOPS_EARLY: Promise = Promise::new(
    "4a-mvcc.md#records",
    "`most_recent_write` and `current_write` stop reading as soon as the result is certain, even if there \
     is no matching record",
    "a key that is written often would be slower to commit with every write",
);

/// The number of records that a lookup may read beyond those it needs, to allow for implementations that read
/// ahead.
const SLACK: usize = 2;

fn many_versions() -> MvccRows {
    MvccRows::of(&Vec::from_iter((1..1000).map(|n| write("k", 10 * n + 5, 10 * n, Kind::Put, "x"))))
}

/// Tests that a lookup in a key with about a thousand versions reads only the records that it needs.
pub fn reads_what_it_needs() -> Check {
    let (_, pairs_read) = many_versions().read_in(ReadFault::None, |reader| reader.get_value(b"k", 5000));
    ensure!(
        READS_LAZILY,
        pairs_read <= 1 + SLACK,
        "to find the version at timestamp 5000, the lookup read {pairs_read} of 999 versions, which is too \
         many"
    );
    Ok(())
}

fn record_lookups_stop_early() -> Check {
    let all = many_versions();
    let (_, pairs_read) = all.read_in(ReadFault::None, |reader| reader.most_recent_write(b"k"));
    ensure!(
        STOPS_EARLY,
        pairs_read <= 1 + SLACK,
        "to find the newest of 999 versions, the lookup read {pairs_read} of them, which is too many"
    );
    let (_, pairs_read) = all.read_in(ReadFault::None, |reader| reader.current_write(b"k", 9980));
    ensure!(
        STOPS_EARLY,
        pairs_read <= 2 + SLACK,
        "to find the second newest of 999 records, the lookup read {pairs_read} of them, which is too many"
    );
    let (found, pairs_read) = all.read_in(ReadFault::None, |reader| reader.current_write(b"k", 9987));
    let found_none = found == Ok(None);
    ensure!(
        STOPS_EARLY,
        found_none && pairs_read <= 2 + SLACK,
        "to find out that no transaction started at timestamp 9987, the lookup read {pairs_read} records; \
         it should read at most {} and find nothing, and returned {}",
        2 + SLACK,
        found.describe()
    );
    Ok(())
}

/// > The value of a key at a timestamp `ts` is determined by the newest `Put` or `Delete` record whose commit
/// > timestamp is at most `ts`.
///
/// > `Lock` and `Rollback` records do not change the value, so they must not hide an older version.
const ANY_HISTORY: Promise = Promise::new(
    "4a-mvcc.md#reading",
    "for any history, a read at a timestamp sees exactly what was committed up to it",
    "a transaction would not read a consistent snapshot",
);

pub fn any_history_is_read_as_it_was() -> Check {
    let mut rng = Rng::new(0x4a, 1);
    for _ in 0..60 {
        let keys = ["k", "k\u{0}", "ka", "l", "long-key", "long-key-of-more"];
        let mut history: BTreeMap<(&str, u64), Option<String>> = BTreeMap::new();
        let mut rows = Vec::new();
        for start_ts in (10..200).step_by(10) {
            let (key, commit_ts) = (rng.pick(&keys), start_ts + rng.range(1, 9));
            match rng.below(6) {
                0 => rows.push(rollback(key, start_ts)),
                1 => rows.push(write(key, commit_ts, start_ts, Kind::Lock, "")),
                2 => {
                    rows.push(write(key, commit_ts, start_ts, Kind::Delete, ""));
                    history.insert((key, commit_ts), None);
                }
                _ => {
                    let letter = rng.pick(&['p', 'q', 'r']);
                    let value = if rng.one_in(3) { long(letter) } else { letter.to_string() };
                    rows.push(write(key, commit_ts, start_ts, Kind::Put, &value));
                    if value.len() > 1 {
                        rows.push(long_value(key, start_ts, &value));
                    }
                    history.insert((key, commit_ts), Some(value));
                }
            }
        }
        let mvcc_rows = MvccRows::of(&rows);
        for (key, ts) in (0..40).map(|_| (rng.pick(&keys), rng.range(1, 220))) {
            let expected =
                history.range((key, 0)..=(key, ts)).next_back().and_then(|(_, value)| value.clone());
            let found = mvcc_rows.read(|reader| reader.get_value(key.as_bytes(), ts));
            let is_correct = found == Ok(expected.clone().map(Bytes::from));
            if !is_correct {
                mvcc_rows.of_key(key).begin_case();
                let is_correct_alone =
                    mvcc_rows.of_key(key).read(|reader| reader.get_value(key.as_bytes(), ts))
                        == Ok(expected.clone().map(Bytes::from));
                ensure!(
                    ANY_HISTORY,
                    !is_correct_alone,
                    "{} at timestamp {ts} is read as {}, but correctly once all other keys are removed: does the \
                     scan stop after this key's last record?",
                    show(key.as_bytes()),
                    found.describe()
                );
                story::note(
                    "the read is also wrong without the other keys, whose records are not shown".to_owned(),
                );
            }
            ensure!(
                ANY_HISTORY,
                is_correct,
                "{} at timestamp {ts} should be {}, but is read as {}",
                show(key.as_bytes()),
                expected.map(|value| show(value.as_bytes())).describe(),
                found.describe()
            );
        }
    }
    Ok(())
}
