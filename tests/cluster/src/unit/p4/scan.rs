//! Tests of scans of a range at a timestamp.

use bytes::Bytes;
use kv::txn::Error;
use kv::txn::mvcc::{Direction, Kind, Scanner};

use super::mvcc_rows::{MvccRows, Row, TTL_MS, lock, long, long_value, no_version, rollback, write};
use crate::unit::p1::bench::show;
use crate::unit::p1::describe::Describe;
use crate::unit::p1::table_reader::ReadFault;
use crate::unit::{Check, Promise, ensure};

/// The result of a scan: each key with its value, or with the start timestamp of the lock that blocks it.
type ScanItems = Vec<(String, std::result::Result<String, u64>)>;

/// Formats the result of a scan, as in `[a=1, b locked by transaction 20]`.
fn describe_found(found: &ScanItems) -> String {
    let pairs = found.iter().map(|(key, value)| match value {
        Ok(value) => format!("{key}={value}"),
        Err(start_ts) => format!("{key} locked by transaction {start_ts}"),
    });
    format!("[{}]", pairs.collect::<Vec<_>>().join(", "))
}

fn scan(
    promise: &Promise,
    mvcc_rows: &MvccRows,
    (start, end): (&str, &str),
    direction: Direction,
    ts: u64,
) -> Check<ScanItems> {
    let action = format!("scan {direction:?} {start:?}..{end:?} at timestamp {ts}");
    let failed = |error: Error| promise.broken(format!("{action} fails: {}", error.describe()));
    let pairs = mvcc_rows.read_as(&action, |reader| {
        let scanner = Scanner::new(reader, (start.as_bytes(), end.as_bytes()), direction, ts);
        scanner.map(pairs_of)
    });
    let mut found = ScanItems::new();
    for pair in pairs.map_err(failed)? {
        found.push(match pair {
            Ok((key, value)) => (show(&key), Ok(show(&value))),
            Err(Error::Key(error)) => {
                let lock = error.locked.unwrap_or_default();
                let lock_fields = (&*lock.primary_lock, lock.lock_ttl);
                ensure!(
                    REPORTS_LOCKS,
                    lock_fields == (b"a", TTL_MS),
                    "{action} reports a lock with the wrong primary key or TTL: {}",
                    lock.describe()
                );
                (show(&lock.key), Err(lock.lock_version))
            }
            Err(error) => return Err(failed(error)),
        });
    }
    Ok(found)
}

/// Collects a scanner's items up to the first storage error, and at most 100 in case it never ends.
pub(super) fn pairs_of(scanner: Scanner<'_>) -> Vec<kv::txn::Result<(Bytes, Bytes)>> {
    let mut pairs = Vec::new();
    for pair in scanner.take(100) {
        pairs.push(pair);
        if let Some(Err(Error::Storage(_))) = pairs.last() {
            break;
        }
    }
    pairs
}

/// Scans `range` in the MVCC data `mvcc_rows` at the timestamp `ts`. Checks that a forward scan returns the
/// `expected` pairs, and that a backward scan returns them in reverse order.
fn check_scan(
    promise: &Promise,
    mvcc_rows: &MvccRows,
    range: (&str, &str),
    ts: u64,
    expected: &[(&str, &str)],
) -> Check {
    let mut expected: ScanItems =
        expected.iter().map(|(key, value)| ((*key).to_owned(), Ok(show(value.as_bytes())))).collect();
    for direction in [Direction::Forward, Direction::Backward] {
        let found = scan(promise, mvcc_rows, range, direction, ts)?;
        ensure!(
            promise,
            found == expected,
            "a scan ({direction:?}) of {:?}..{:?} at timestamp {ts} should return {}, but returns {}",
            range.0,
            range.1,
            describe_found(&expected),
            describe_found(&found)
        );
        expected.reverse();
    }
    Ok(())
}

/// > A scan returns, in key order, every key of its range that has a value at the scan's timestamp, together
/// > with that value.
///
/// > In a backward scan the keys come in descending order
const SNAPSHOT: Promise = Promise::new(
    "4c-recovery.md#scan",
    "a scan returns, in order, each key of the range that had a value at the scan's timestamp, with that \
     value",
    "a scan would disagree with gets of the same keys",
);

fn sample_rows() -> Vec<Row> {
    vec![
        write("a", 12, 10, Kind::Put, "a1"),
        write("a", 22, 20, Kind::Put, &long('a')),
        long_value("a", 20, &long('a')),
        write("a", 32, 30, Kind::Put, "a3"),
        write("b", 22, 20, Kind::Put, "b2"),
        write("b\u{0}", 12, 10, Kind::Put, "b0"),
        write("c", 12, 10, Kind::Put, "c1"),
        write("d-more-than-eight", 12, 10, Kind::Put, "d1"),
    ]
}

pub fn scan_brings_the_snapshot() -> Check {
    let (mvcc_rows, a) = (MvccRows::of(&sample_rows()), long('a'));
    let d = ("d-more-than-eight", "d1");
    check_scan(&SNAPSHOT, &mvcc_rows, ("", ""), 11, &[])?;
    check_scan(&SNAPSHOT, &mvcc_rows, ("", ""), 12, &[("a", "a1"), ("b\\x00", "b0"), ("c", "c1"), d])?;
    let all = [("a", a.as_str()), ("b", "b2"), ("b\\x00", "b0"), ("c", "c1"), d];
    check_scan(&SNAPSHOT, &mvcc_rows, ("", ""), 31, &all)?;
    check_scan(&SNAPSHOT, &mvcc_rows, ("a", "c"), 31, &all[..3])?;
    check_scan(&SNAPSHOT, &mvcc_rows, ("b", "b\u{0}"), 31, &all[1..2])?;
    check_scan(&SNAPSHOT, &mvcc_rows, ("aa", "d-more-than-eight"), 31, &all[1..4])?;
    check_scan(&SNAPSHOT, &mvcc_rows, ("c", "c"), 31, &[])?;
    check_long_history()
}

/// Scans a key with many write records at each point of its history. The visible record then has any number
/// of newer and older records around it, and rollback and lock records lie between the versions.
fn check_long_history() -> Check {
    let rows = MvccRows::of(&[
        write("a", 12, 10, Kind::Put, "a1"),
        write("a", 22, 20, Kind::Put, "a2"),
        rollback("a", 30),
        write("a", 42, 40, Kind::Put, "a4"),
        write("a", 52, 50, Kind::Lock, ""),
        rollback("a", 60),
        write("a", 72, 70, Kind::Delete, ""),
        write("a", 82, 80, Kind::Put, "a8"),
        write("b", 12, 10, Kind::Put, "b1"),
    ]);
    let other = ("b", "b1");
    for (ts, value) in [(15, "a1"), (25, "a2"), (35, "a2"), (45, "a4"), (55, "a4"), (65, "a4"), (85, "a8")] {
        check_scan(&SNAPSHOT, &rows, ("", ""), ts, &[("a", value), other])?;
    }
    check_scan(&SNAPSHOT, &rows, ("", ""), 75, &[other])
}

/// > It skips keys that were deleted or not yet written at that timestamp. There may be very many of those in
/// > a row.
///
/// > `Lock` and `Rollback` records do not change the value, so they must not hide an older version.
const SKIPS_ABSENT: Promise = Promise::new(
    "4c-recovery.md#scan, 4a-mvcc.md#reading",
    "a scan skips keys that have no value at its timestamp, because they were deleted or not yet written",
    "a client would see keys that do not exist, or stop before the end of its range",
);

pub fn scan_leaves_out_what_has_no_value() -> Check {
    let rows = [
        write("a", 12, 10, Kind::Delete, ""),
        write("b", 12, 10, Kind::Put, "b1"),
        rollback("b", 20),
        write("c", 12, 10, Kind::Put, "c1"),
        write("c", 22, 20, Kind::Delete, ""),
        rollback("d", 15),
        write("e", 12, 10, Kind::Put, "e1"),
        write("e", 22, 20, Kind::Lock, ""),
        write("f", 42, 40, Kind::Put, "f4"),
        write("g", 12, 10, Kind::Put, ""),
    ];
    let mvcc_rows = MvccRows::of(&rows);
    check_scan(&SKIPS_ABSENT, &mvcc_rows, ("", ""), 30, &[("b", "b1"), ("e", "e1"), ("g", "")])?;
    check_scan(&SKIPS_ABSENT, &mvcc_rows, ("", ""), 21, &[("b", "b1"), ("c", "c1"), ("e", "e1"), ("g", "")])?;
    // Scan across 50,000 deleted keys.
    let removed = (0..50_000).map(|n| write(&format!("k{n}"), 12, 10, Kind::Delete, ""));
    let rows: Vec<Row> = removed.chain([write("l", 12, 10, Kind::Put, "x")]).collect();
    check_scan(&SKIPS_ABSENT, &MvccRows::of(&rows), ("", ""), 30, &[("l", "x")])
}

/// > A lock blocks a scan under the same conditions as a read of one key, even if the key has no write record
/// > yet. For a blocked key, the scan yields an error that describes the lock, instead of a value. It then
/// > continues with the next key.
const REPORTS_LOCKS: Promise = Promise::new(
    "4c-recovery.md#scan",
    "a locked key appears in its position as an error that describes the lock, and the scan continues \
     after it",
    "a scan would show half of a transaction that is being committed, or end at the first lock that it meets",
);

/// Tests that a scan reports a lock that blocks it, and continues with the next key. Some of the locked keys
/// have a committed value, and some have none. A lock that is newer than the scan's timestamp must not block
/// it.
pub fn scan_tells_of_locks() -> Check {
    let rows = [
        write("a", 12, 10, Kind::Put, "a1"),
        write("b", 12, 10, Kind::Put, "b1"),
        lock("b", 20, Kind::Put, "b2"),
        lock("c", 20, Kind::Delete, ""),
        write("d", 12, 10, Kind::Put, "d1"),
        lock("d", 50, Kind::Put, "d5"),
        write("e", 12, 10, Kind::Put, "e1"),
        lock("e", 20, Kind::Lock, ""),
        lock("f", 20, Kind::Put, "f2"),
    ];
    let mvcc_rows = MvccRows::of(&rows);
    let ok_pair = |key: &str, value: &str| (key.to_owned(), Ok(value.to_owned()));
    let locked = |key: &str| (key.to_owned(), Err(20));
    let mut expected: ScanItems = vec![
        ok_pair("a", "a1"),
        locked("b"),
        locked("c"),
        ok_pair("d", "d1"),
        ok_pair("e", "e1"),
        locked("f"),
    ];
    for direction in [Direction::Forward, Direction::Backward] {
        for ts in [21, 30] {
            let found = scan(&REPORTS_LOCKS, &mvcc_rows, ("", ""), direction, ts)?;
            ensure!(
                REPORTS_LOCKS,
                found == expected,
                "a scan ({direction:?}) at timestamp {ts} should return {}, but returns {}",
                describe_found(&expected),
                describe_found(&found)
            );
        }
        expected.reverse();
    }
    check_scan(
        &REPORTS_LOCKS,
        &mvcc_rows,
        ("", ""),
        19,
        &[("a", "a1"), ("b", "b1"), ("d", "d1"), ("e", "e1")],
    )
}

/// > A scan is lazy: it reads only as far as its caller asks.
const READS_LAZILY: Promise = Promise::new(
    "4c-recovery.md#scan",
    "a scan reads only as far as the caller consumes it",
    "a page of ten keys would cost as much as the whole database",
);

/// > If it meets a storage error or a malformed key, it returns that error, and the caller stops. It must not
/// > treat the error as the end of the range.
const RETURNS_ERRORS: Promise = Promise::new(
    "4c-recovery.md#scan",
    "a scan returns an error if it meets a storage error or a malformed key",
    "corrupt data would look like the end of the range",
);

/// Tests that a scan reads only as far as needed, and that it reports storage errors. Fetching the first
/// three of 300 keys must read only a few records. The test also scans over a corrupt block and over an
/// invalid MVCC key.
pub fn scan_reads_what_it_needs() -> Check {
    /// The number of records that a scan may read beyond those it needs, to allow for reading ahead in the
    /// lock and write column families.
    const SLACK: usize = 6;
    let names: Vec<String> = (0..300).map(|n| format!("k{n:03}")).collect();
    let mvcc_rows =
        MvccRows::of(&names.iter().map(|key| write(key, 12, 10, Kind::Put, "x")).collect::<Vec<Row>>());
    let scan_first = |fault: ReadFault, count: usize| {
        mvcc_rows.read_in(fault, |reader| {
            let scanner = Scanner::new(reader, (b"", b""), Direction::Forward, 20);
            scanner.map(|scanner| scanner.take(count).collect::<Vec<kv::txn::Result<(Bytes, Bytes)>>>())
        })
    };
    let (found, pairs_read) = scan_first(ReadFault::None, 3);
    let count = found.map_or(0, |found| found.len());
    ensure!(
        READS_LAZILY,
        count == 3 && pairs_read <= 3 + SLACK,
        "to return three of 300 keys, the scan read {pairs_read} records, and returned {count} pairs"
    );
    let (found, _) = scan_first(ReadFault::Corrupt(5), 20);
    let is_reported = found.as_ref().map_or(true, |found| found.iter().any(Result::is_err));
    ensure!(
        RETURNS_ERRORS,
        is_reported,
        "the sixth record is corrupt, so the scan should report an error, but it returns {} keys",
        found.map_or(0, |found| found.len())
    );
    let first = MvccRows::of(&[no_version("a", 4)])
        .read(|reader| Scanner::new(reader, (b"", b""), Direction::Forward, 20)?.next().transpose());
    ensure!(
        RETURNS_ERRORS,
        first.is_err(),
        "a key among the write records is not a valid MVCC key, but the scan returns {}",
        first.describe()
    );
    Ok(())
}
