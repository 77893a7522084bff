//! Tests of transactional reads of one key.

use kv::txn::commands;
use kv::txn::mvcc::Kind;
use proto::kvrpcpb::{LockInfo, Op};

use super::describe::show_ts;
use super::mvcc_rows::{MvccRows, TTL_MS, done, lock, refused, write};
use crate::unit::p1::describe::Describe;
use crate::unit::{Check, Promise, ensure};

/// > A read returns the value that the key had at the read's timestamp
const SNAPSHOT: Promise = Promise::new(
    "4b-commit.md#get",
    "a read sees the key as it was at its timestamp",
    "two reads of one transaction would see the data as of two different moments",
);

pub fn get_sees_its_snapshot() -> Check {
    let mvcc_rows =
        MvccRows::of(&[write("k", 12, 10, Kind::Put, "one"), write("k", 22, 20, Kind::Delete, "")]);
    for (ts, expected) in [(11, None), (12, Some("one")), (21, Some("one")), (22, None)] {
        let result = mvcc_rows.read(|reader| commands::get(reader, b"k", ts));
        let found = done(&SNAPSHOT, &format!("k is read at timestamp {ts}"), result)?;
        let is_correct = found.as_deref() == expected.map(str::as_bytes);
        ensure!(
            SNAPSHOT,
            is_correct,
            "k at timestamp {ts} should be {}, but is {}",
            expected.unwrap_or("nothing"),
            found.describe()
        );
    }
    let empty = MvccRows::of(&[write("k", 12, 10, Kind::Put, "")]);
    let found = done(&SNAPSHOT, "k is read", empty.read(|reader| commands::get(reader, b"k", 20)))?;
    ensure!(
        SNAPSHOT,
        found.as_deref() == Some(b""),
        "k has an empty value, but is read as {}",
        found.describe()
    );

    Ok(())
}

/// > If the lock's transaction started before the read's timestamp, it may already have a commit
/// > timestamp that is not later than the read's.
///
/// > In that case the read fails with an error that describes the lock.
const BLOCKED_BY_LOCK: Promise = Promise::new(
    "4b-commit.md#get",
    "a read is rejected while the key is locked by a transaction that started before the read's \
     timestamp, and the error describes the lock",
    "that transaction may still commit before the read's timestamp, so the read would miss its write",
);

/// > Two kinds of locks do not block a read: the lock of a transaction that started after the read's
/// > timestamp, and a lock of the kind `Lock`
const NOT_BLOCKED: Promise = Promise::new(
    "4b-commit.md#get",
    "a read is blocked neither by the lock of a later transaction, nor by a lock of the kind `Lock`",
    "readers would wait for transactions that cannot change what they read",
);

pub fn get_waits_for_earlier_locks() -> Check {
    let before = write("k", 12, 10, Kind::Put, "one");
    for (kind, value) in [(Kind::Put, "two"), (Kind::Delete, "")] {
        let mvcc_rows = MvccRows::of(&[before.clone(), lock("k", 20, kind, value)]);
        for ts in [21, u64::MAX] {
            let result = mvcc_rows.read(|reader| commands::get(reader, b"k", ts));
            let action =
                format!("the key k is locked by transaction 20, and is read at timestamp {}", show_ts(ts));
            let lock_info = refused(&BLOCKED_BY_LOCK, &action, result)?.locked;
            let expected = LockInfo {
                primary_lock: "a".into(),
                lock_version: 20,
                key: "k".into(),
                lock_ttl: TTL_MS,
                txn_size: 0,
                lock_type: if kind == Kind::Put { Op::Put } else { Op::Del }.into(),
            };
            ensure!(
                BLOCKED_BY_LOCK,
                lock_info.as_ref() == Some(&expected),
                "{action}; the error describes the lock as {}",
                lock_info.describe()
            );
        }
        let found = done(
            &NOT_BLOCKED,
            "k is read at timestamp 19",
            mvcc_rows.read(|reader| commands::get(reader, b"k", 19)),
        )?;
        ensure!(
            NOT_BLOCKED,
            found.as_deref() == Some(b"one"),
            "the lock is newer than timestamp 19, so k should be \"one\"; it is {}",
            found.describe()
        );
    }
    let result =
        MvccRows::of(&[lock("a", 20, Kind::Put, "x")]).read(|reader| commands::get(reader, b"a", 30));
    refused(&BLOCKED_BY_LOCK, "the key a is locked, and is its transaction's primary key", result)?;
    let mvcc_rows = MvccRows::of(&[before, lock("k", 20, Kind::Lock, "")]);
    let found = done(
        &NOT_BLOCKED,
        "k has a lock of kind Lock, which does not block reads",
        mvcc_rows.read(|reader| commands::get(reader, b"k", 30)),
    )?;
    ensure!(
        NOT_BLOCKED,
        found.as_deref() == Some(b"one"),
        "k has a lock of kind Lock and should be \"one\"; it is read as {}",
        found.describe()
    );
    Ok(())
}
