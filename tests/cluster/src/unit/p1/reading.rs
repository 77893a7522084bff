//! Tests of readers: a consistent snapshot, no leaked resources, and lazy scans.

use harness::exact::measure;
use kv::engine::Cf;
use kv::storage::Reader;
use verdict::{Cost, Rate};

use super::bench::{Bench, delete, put, show};
use super::describe::Describe;
use crate::unit::{Check, Promise, ensure, story};

/// > holds a snapshot of the engine, which shows all column families at one point in time. All of its reads
/// > use that snapshot.
///
/// > A scan returns the data as it was when the scan began, regardless of later writes.
pub(super) const SNAPSHOT_READ: Promise = Promise::new(
    "1-standalone.md#reader, 1-standalone.md#all-together",
    "a reader sees a snapshot from the moment it was opened, whatever is written afterwards",
    "a request that reads two keys would see half of another client's write, and act on a state that never \
     existed",
);

fn get(reader: &dyn Reader, cf: Cf, key: &str) -> Check<Option<String>> {
    let value = reader.get_cf(cf, key.as_bytes());
    let value = value.map_err(|error| READS_STORED_DATA.broken(format!("reading {key} fails: {error}")))?;
    Ok(value.map(|value| show(&value)))
}

fn keys(reader: &dyn Reader, cf: Cf) -> Check<Vec<String>> {
    let failed = |error: String| READS_STORED_DATA.broken(format!("a scan fails: {error}"));
    let pairs = reader.scan_cf(cf, b"", b"").map_err(|error| failed(error.to_string()))?;
    pairs.map(|pair| pair.map(|(key, _)| show(&key)).map_err(|error| failed(error.to_string()))).collect()
}

pub fn reader_is_one_moment() -> Check {
    let bench = Bench::holding(&[(Cf::Default, "a", "1"), (Cf::Default, "b", "1"), (Cf::Lock, "a", "1")]);
    let reader = bench.reader()?;
    let first = get(&*reader, Cf::Default, "a")?;
    bench.write_ok(vec![
        put(Cf::Default, "a", "2"),
        put(Cf::Lock, "a", "2"),
        delete(Cf::Default, "b"),
        put(Cf::Default, "c", "2"),
    ])?;
    let seen = [
        first,
        get(&*reader, Cf::Default, "a")?,
        get(&*reader, Cf::Lock, "a")?,
        get(&*reader, Cf::Default, "b")?,
    ];
    let one = Some("1".to_owned());
    ensure!(
        SNAPSHOT_READ,
        seen.iter().all(|value| *value == one) && get(&*reader, Cf::Default, "c")?.is_none(),
        "all values were 1 when the reader was opened, and were changed afterwards; the reader saw {}, and \
         {} for the new key c",
        seen.describe(),
        get(&*reader, Cf::Default, "c")?.describe()
    );
    let scanned = keys(&*reader, Cf::Default)?;
    ensure!(
        SNAPSHOT_READ,
        scanned == ["a", "b"],
        "the keys were a and b when the reader was opened, but its scan returns {}",
        scanned.describe()
    );
    Ok(())
}

/// > Returns the value of `key` in the column family `cf`, or `None` if the key does not exist.
///
/// > Returns an iterator over the pairs from `start` (inclusive) to `end` (exclusive), limited to the
/// > reader's region. An empty bound means the region's bound. Use `.rev()` to scan backwards.
const READS_STORED_DATA: Promise = Promise::new(
    "kv::storage::Reader",
    "a reader reads the requested column family; a scan runs from its start (inclusive) to its end \
     (exclusive), and an empty bound means no bound",
    "every request that uses the reader would read the wrong data",
);

pub fn reader_brings_what_is_asked_for() -> Check {
    let stored = [(Cf::Default, "b", "d"), (Cf::Lock, "b", "l"), (Cf::Write, "b", "w"), (Cf::Raft, "b", "r")];
    let extra = ["a", "c", "e"].map(|key| (Cf::Default, key, "d"));
    let bench = Bench::holding(&[&stored[..], &extra].concat());
    let reader = bench.reader()?;
    for (cf, key, value) in stored {
        let found = get(&*reader, cf, key)?;
        ensure!(
            READS_STORED_DATA,
            found.as_deref() == Some(value),
            "b is {value} in {}, but is read as {}",
            cf.name(),
            found.describe()
        );
        let missing = get(&*reader, cf, "bb")?;
        ensure!(
            READS_STORED_DATA,
            missing.is_none(),
            "bb does not exist in {}, but is read as {}",
            cf.name(),
            missing.describe()
        );
    }
    let ranges = [
        ("", "", "abce"),
        ("b", "", "bce"),
        ("bb", "", "ce"),
        ("", "c", "ab"),
        ("b", "e", "bc"),
        ("b", "b", ""),
        ("c", "a", ""),
    ];
    for (start, end, expected) in ranges {
        let failed = |error: String| {
            READS_STORED_DATA.broken(format!("a scan from {start:?} to {end:?} fails: {error}"))
        };
        for backwards in [false, true] {
            let pairs = reader.scan_cf(Cf::Default, start.as_bytes(), end.as_bytes());
            let pairs = pairs.map_err(|error| failed(error.to_string()))?;
            let keys =
                |pair: kv::engine::Result<(bytes::Bytes, bytes::Bytes)>| pair.map(|(key, _)| show(&key));
            let found: Result<Vec<String>, _> =
                if backwards { pairs.rev().map(keys).collect() } else { pairs.map(keys).collect() };
            let mut found = found.map_err(|error| failed(error.to_string()))?;
            if backwards {
                found.reverse();
            }
            ensure!(
                READS_STORED_DATA,
                found.concat() == expected,
                "of the keys a, b, c and e, a scan from {start:?} to {end:?} should return {expected:?}, \
                 but returns {}",
                found.describe()
            );
        }
    }
    Ok(())
}

/// > Passes `callback` a reader that sees every write acknowledged before this call.
///
/// > All of its reads use that snapshot.
const SEES_ACKNOWLEDGED: Promise = Promise::new(
    "kv::storage::Storage, 1-standalone.md#reader",
    "a reader sees exactly the writes that were acknowledged before it was opened",
    "a client would read a value that it knows to be overwritten: reads would not be linearizable",
);

pub fn reader_sees_all_that_was_answered() -> Check {
    let bench = Bench::new();
    let mut readers = Vec::new();
    for n in 0..5 {
        bench.write_ok(vec![put(Cf::Default, "n", &n.to_string()), put(Cf::Write, &n.to_string(), "x")])?;
        readers.push(bench.reader()?);
    }
    for (n, reader) in readers.iter().enumerate() {
        let value = get(&**reader, Cf::Default, "n")?;
        ensure!(
            SEES_ACKNOWLEDGED,
            value == Some(n.to_string()),
            "a reader was opened after the write of n={n} was acknowledged, but it reads n as {}",
            value.describe()
        );
        let count = keys(&**reader, Cf::Write)?.len();
        ensure!(SEES_ACKNOWLEDGED, count == n + 1, "after {} writes, a scan returns {count} keys", n + 1);
    }
    Ok(())
}

pub fn nothing_is_left_open() -> Check {
    let bench = Bench::holding(&[(Cf::Default, "a", "1"), (Cf::Default, "b", "1"), (Cf::Default, "c", "1")]);
    for round in 0..3 {
        bench.write_ok(vec![put(Cf::Default, "a", &round.to_string())])?;
        bench.check_closed("a write")?;
        let reader = bench.reader()?;
        get(&*reader, Cf::Default, "a")?;
        get(&*reader, Cf::Default, "missing")?;
        keys(&*reader, Cf::Default)?;
        // Abandon a scan midway.
        let scan = reader.scan_cf(Cf::Default, b"a", b"c");
        let first = scan.map(|mut pairs| pairs.next().is_some());
        ensure!(
            READS_STORED_DATA,
            matches!(first, Ok(true)),
            "the scan of a..c should return a pair, but returns {}",
            first.err().describe()
        );
        story::note("the reader is dropped".to_owned());
        drop(reader);
        bench.check_closed("dropping a reader")?;
    }
    Ok(())
}

/// > The iterator is lazy: if the caller takes ten pairs, only ten pairs are read.
const LAZY_SCAN: Promise = Promise::new(
    "1-standalone.md#reader",
    "a scan reads pairs lazily, only as the caller consumes them",
    "a scan of ten keys would read the whole database, and keep it in memory",
);

pub fn scan_reads_what_is_asked_for() -> Check {
    // Allow for a little read-ahead.
    const SLACK: usize = 8;
    let bench = Bench::new();
    let puts = (0..1000).map(|n| put(Cf::Default, &format!("{n:04}"), "1")).collect();
    bench.write_ok(puts)?;
    let reader = bench.reader()?;
    for backwards in [false, true] {
        let before = bench.pairs_read();
        let pairs = reader.scan_cf(Cf::Default, b"0100", b"0900");
        let mut pairs = pairs.map_err(|error| LAZY_SCAN.broken(format!("a scan fails: {error}")))?;
        let pairs_read =
            if backwards { pairs.by_ref().rev().take(3).count() } else { pairs.by_ref().take(3).count() };
        let read = bench.pairs_read() - before;
        measure(Cost { scanned: Rate { spent: read as u64, units: pairs_read as u64 }, ..Cost::default() });
        ensure!(
            LAZY_SCAN,
            pairs_read == 3 && read <= 3 + SLACK,
            "to return 3 of 800 pairs, the scan read {read} pairs from the engine, and returned {pairs_read}"
        );
    }
    Ok(())
}
