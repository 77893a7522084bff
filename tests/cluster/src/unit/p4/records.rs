//! Tests of where locks, values and write records are stored, and of reading them back.

use kv::txn::mvcc::{Kind, Lock, Write};

use super::mvcc_rows::{MvccRows, TTL_MS, lock, long, long_value, no_lock, no_version, write};
use crate::unit::p1::describe::{Describe, describe_error};
use crate::unit::p1::table_reader::{ReadFault, elsewhere};
use crate::unit::{Check, Promise, ensure};

/// > It is stored in the column family `lock` under the encoded key, without a timestamp. A key therefore has
/// > at most one lock, and writing a new lock replaces the old one. Looking up the lock of a key must never
/// > return the lock of another key.
const LOCK_LAYOUT: Promise = Promise::new(
    "4a-mvcc.md#locks",
    "a key has at most one lock, which is stored in the column family `lock` under the encoded key",
    "a second transaction would not see that the key is about to be written",
);

fn sample_lock(ts: u64) -> Lock {
    Lock { primary: "a".into(), ts, ttl_ms: TTL_MS, kind: Kind::Put, short_value: Some("x".into()) }
}

/// Writes a lock, and checks that it is found under its key and no other.
pub fn locks_are_found_again() -> Check {
    for key in ["a", "a key that is longer than eight bytes", "\u{0}"] {
        let ((), mvcc_rows) = MvccRows::of(&[])
            .after(&format!("put_lock of {key:?}"), 5, |txn| txn.put_lock(key.as_bytes(), &sample_lock(5)));
        mvcc_rows.check(&LOCK_LAYOUT, &format!("{key:?} was locked"), &[lock(key, 5, Kind::Put, "x")])?;
        let found = mvcc_rows.read(|reader| reader.get_lock(key.as_bytes()));
        ensure!(
            LOCK_LAYOUT,
            found == Ok(Some(sample_lock(5))),
            "{key:?} was locked, but the lock is read as {}",
            found.describe()
        );
        let other = format!("{key}b");
        let found = mvcc_rows.read(|reader| reader.get_lock(other.as_bytes()));
        ensure!(
            LOCK_LAYOUT,
            found == Ok(None),
            "{other:?} has no lock, but the lookup returns {}",
            found.describe()
        );
    }
    Ok(())
}

pub fn a_key_has_one_lock() -> Check {
    let mvcc_rows = MvccRows::of(&[lock("a", 5, Kind::Delete, ""), lock("b", 5, Kind::Put, "x")]);
    let ((), after) =
        mvcc_rows.after("put_lock of a for transaction 7", 7, |txn| txn.put_lock(b"a", &sample_lock(7)));
    let rows = [lock("a", 7, Kind::Put, "x"), lock("b", 5, Kind::Put, "x")];
    after.check(&LOCK_LAYOUT, "the key a was locked again", &rows)?;
    let ((), after) = mvcc_rows.after("delete_lock of a", 5, |txn| txn.delete_lock(b"a"));
    after.check(&LOCK_LAYOUT, "the lock on the key a was removed", &[lock("b", 5, Kind::Put, "x")])
}

/// > A value is stored in the column family `default`, under the encoded key and the start timestamp of its
/// > transaction.
///
/// > Deleting a value removes only the version that this transaction wrote.
const VALUE_LAYOUT: Promise = Promise::new(
    "4a-mvcc.md#values",
    "a value is stored in the column family `default`, under the encoded key and its transaction's start \
     timestamp",
    "two versions would overwrite each other, or the value could not be found from the write record's \
     start timestamp",
);

/// Tests that `put_value` stores a value under the key and the transaction's start timestamp, and that
/// `delete_value` removes it again. Values of other keys and other transactions must stay unchanged.
pub fn values_stand_at_the_start() -> Check {
    let others = [long_value("a", 3, &long('x')), long_value("b", 5, &long('y'))];
    let ((), after) = MvccRows::of(&others)
        .after("put_value of a for transaction 5", 5, |txn| txn.put_value(b"a", long('z').into()));
    let [x, y] = others.clone();
    after.check(
        &VALUE_LAYOUT,
        "transaction 5 has put a value for the key a",
        &[x, y, long_value("a", 5, &long('z'))],
    )?;
    let ((), after) = after.after("delete_value of a for transaction 5", 5, |txn| txn.delete_value(b"a"));
    after.check(&VALUE_LAYOUT, "transaction 5 has deleted its value again", &others)
}

/// > A write record is stored in the column family `write`, under the encoded key and a timestamp that the
/// > caller chooses.
const WRITE_LAYOUT: Promise = Promise::new(
    "4a-mvcc.md#writes",
    "a write record is stored in the column family `write`, under the encoded key and the given timestamp",
    "readers look a write record up by its commit timestamp; under any other timestamp, they would see the \
     write too early, too late, or never",
);

pub fn writes_stand_at_their_timestamp() -> Check {
    let before = [write("a", 4, 3, Kind::Put, "x")];
    let record = Write { kind: Kind::Delete, start_ts: 5, short_value: None };
    let ((), after) = MvccRows::of(&before)
        .after("put_write of a at timestamp 9", 5, |txn| txn.put_write(b"a", 9, &record));
    let [x] = before;
    after.check(
        &WRITE_LAYOUT,
        "transaction 5 has deleted the key a, with commit timestamp 9",
        &[x, write("a", 9, 5, Kind::Delete, "")],
    )
}

/// > Throughout part 4, pass every error of the underlying storage on to the caller.
const RETURNS_ERRORS: Promise = Promise::new(
    "4a-mvcc.md#locks",
    "an error from the reader is returned to the caller",
    "a key that is in another region, or on a damaged disk, would look like one that was never written",
);

/// > Malformed data is an error too:
///
/// > A lock or a write record cannot be decoded.
///
/// > A write record refers to a value in `default` that does not exist.
///
/// > A key in `write` is not an encoded key followed by a timestamp.
const MALFORMED: Promise = Promise::new(
    "4a-mvcc.md#locks",
    "a record that cannot be decoded, a missing long value and an invalid key in `write` are errors",
    "damaged data would look like a key that was never written",
);

/// Injects region errors and corrupt records, and checks that every read reports them.
pub fn errors_are_passed_on() -> Check {
    let mvcc_rows = MvccRows::of(&[lock("a", 9, Kind::Put, "x"), write("a", 4, 3, Kind::Put, "x")]);
    let (found, _) = mvcc_rows.read_in(ReadFault::Region, |reader| {
        [
            reader.get_lock(b"a").err(),
            reader.get_value(b"a", 5).err(),
            reader.most_recent_write(b"a").err(),
            reader.current_write(b"a", 3).err(),
        ]
    });
    let are_returned = found.iter().all(|error| *error == Some(elsewhere()));
    ensure!(
        RETURNS_ERRORS,
        are_returned,
        "the reader returns a region error, but the results of get_lock, get_value, most_recent_write and \
         current_write are: {}",
        found.iter().map(|error| describe_error(error.as_ref())).collect::<Vec<_>>().join("; ")
    );
    let (found, _) = mvcc_rows.read_in(ReadFault::Corrupt(0), |reader| reader.get_value(b"a", 5));
    ensure!(
        RETURNS_ERRORS,
        found.is_err(),
        "a write record is corrupt, but the value is read as {}",
        found.describe()
    );
    let (found, _) = mvcc_rows.read_in(ReadFault::Corrupt(0), |reader| reader.most_recent_write(b"a"));
    ensure!(
        RETURNS_ERRORS,
        found.is_err(),
        "a write record is corrupt, but most_recent_write returns {}",
        found.describe()
    );
    let (found, _) = mvcc_rows.read_in(ReadFault::Corrupt(0), |reader| reader.current_write(b"a", 3));
    ensure!(
        RETURNS_ERRORS,
        found.is_err(),
        "a write record is corrupt, but current_write for transaction 3 returns {}",
        found.describe()
    );
    let found = MvccRows::of(&[no_lock("a")]).read(|reader| reader.get_lock(b"a"));
    ensure!(MALFORMED, found.is_err(), "the lock cannot be decoded, but is read as {}", found.describe());
    let found = MvccRows::of(&[no_version("a", 4)]).read(|reader| reader.get_value(b"a", 5));
    ensure!(
        MALFORMED,
        found.is_err(),
        "a key among the write records is not a valid MVCC key, so reading the key a should fail, but it is \
         read as {}",
        found.describe()
    );
    let mvcc_rows = MvccRows::of(&[write("a", 4, 3, Kind::Put, &long('x'))]);
    let found = mvcc_rows.read(|reader| reader.get_value(b"a", 5));
    ensure!(
        MALFORMED,
        found.is_err(),
        "the long value of the key a is missing, but it is read as {}",
        found.describe()
    );
    Ok(())
}
