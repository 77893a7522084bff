//! Tests of writes: atomicity, order, durability before the acknowledgement, and errors when the disk fails.

use bytes::Bytes;
use kv::engine::{Cf, KEY_BYTES_MAX};
use kv::storage::{Error, Modify};

use super::bench::{Bench, Fault, Table, changed, delete, describe_table, put, table_of};
use super::describe::Describe;
use super::shapes::{Shape, shapes};
use crate::unit::{Check, Promise, ensure, story};

/// > put all changes into one batch
///
/// > An acknowledged write survives a power failure. An unacknowledged write may survive or be lost, but only
/// > as a whole.
const ATOMIC: Promise = Promise::new(
    "1-standalone.md#write, 1-standalone.md#invariants-to-keep-in-mind",
    "a write is atomic across all column families: no reader sees, and no power loss leaves, only some of \
     its changes",
    "a transaction's lock could exist without its value",
);

fn check_all_or_nothing(states: &[Table], before: &Table, after: &Table, observer: &str) -> Check {
    for state in states {
        ensure!(
            ATOMIC,
            state == before || state == after,
            "a write must be all or nothing. The data before it is {}, and after it {}, but {observer} {}",
            describe_table(before),
            describe_table(after),
            describe_table(state)
        );
    }
    Ok(())
}

/// Tests that a write to three column families is atomic. A concurrent reader must see all of its changes or
/// none, and a power loss before the sync must leave all of them or none.
pub fn batch_is_whole() -> Check {
    let stored = [(Cf::Default, "a", "1"), (Cf::Lock, "a", "1"), (Cf::Write, "b", "1")];
    let changes = || {
        vec![
            put(Cf::Default, "a", "2"),
            delete(Cf::Lock, "a"),
            put(Cf::Write, "c", "2"),
            put(Cf::Default, "d", "2"),
        ]
    };
    let after = table_of(&[
        (Cf::Default, "a", "2"),
        (Cf::Default, "d", "2"),
        (Cf::Write, "b", "1"),
        (Cf::Write, "c", "2"),
    ]);
    let bench = Bench::holding(&stored);
    let before = bench.table();
    bench.write_ok(changes())?;
    check_all_or_nothing(&bench.seen_after_batches(&before), &before, &after, "a concurrent reader saw")?;

    let bench = Bench::holding(&stored);
    bench.fail(Fault::Sync);
    bench.write(changes())?.err();
    story::note("the power fails".to_owned());
    check_all_or_nothing(&bench.after_power_cuts(), &before, &after, "a power loss left")?;
    shapes().iter().try_for_each(check_batch_is_atomic)
}

/// Checks that readers see either all or none of the changes in the test case `shape`.
fn check_batch_is_atomic(shape: &Shape) -> Check {
    let Shape { name, held, changes } = shape;
    let after = changed(held.clone(), changes);
    let bench = Bench::with(held);
    bench.write_ok(changes.clone())?;
    let observer = format!("for {name}, a concurrent reader saw");
    check_all_or_nothing(&bench.seen_after_batches(held), held, &after, &observer)
}

/// > To perform a write, put all changes into one batch in their original order, write the batch to the
/// > engine, sync, and only then return.
const APPLIES_ALL: Promise = Promise::new(
    "1-standalone.md#write",
    "a write applies every one of its changes",
    "the client was told that all changes were written",
);

pub fn every_change_of_a_batch_is_made() -> Check {
    let bench = Bench::holding(&[(Cf::Default, "x", "1"), (Cf::Lock, "x", "1"), (Cf::Write, "x", "1")]);
    let mut changes: Vec<Modify> = Cf::DATA
        .into_iter()
        .flat_map(|cf| (0..20).map(move |n| put(cf, &n.to_string(), cf.name())))
        .collect();
    changes.extend(Cf::DATA.map(|cf| delete(cf, "x")));
    bench.write_ok(changes)?;
    let expected: Table = Cf::DATA
        .into_iter()
        .flat_map(|cf| {
            (0..20).map(move |n| ((cf, n.to_string().into_bytes()), cf.name().as_bytes().to_vec()))
        })
        .collect();
    let table = bench.table();
    ensure!(
        APPLIES_ALL,
        table == expected,
        "after a batch of 63 changes, the data is {}",
        describe_table(&table)
    );
    Ok(())
}

/// > To perform a write, put all changes into one batch in their original order, write the batch to the
/// > engine, sync, and only then return.
const APPLIES_IN_ORDER: Promise = Promise::new(
    "1-standalone.md#write",
    "the changes of a write are applied in order, so the last change to a key wins",
    "a key that was removed would come back",
);

pub fn changes_are_made_in_order() -> Check {
    let bench = Bench::holding(&[(Cf::Default, "gone", "1"), (Cf::Default, "back", "1")]);
    bench.write_ok(vec![
        put(Cf::Default, "twice", "1"),
        put(Cf::Default, "twice", "2"),
        put(Cf::Default, "gone", "2"),
        delete(Cf::Default, "gone"),
        delete(Cf::Default, "back"),
        put(Cf::Default, "back", "2"),
    ])?;
    let expected = table_of(&[(Cf::Default, "back", "2"), (Cf::Default, "twice", "2")]);
    let table = bench.table();
    ensure!(APPLIES_IN_ORDER, table == expected, "the data is {}", describe_table(&table));
    Ok(())
}

/// > To perform a write, put all changes into one batch in their original order, write the batch to the
/// > engine, sync, and only then return.
///
/// > An acknowledged write survives a power failure.
const DURABLE: Promise = Promise::new(
    "1-standalone.md#write, 1-standalone.md#invariants-to-keep-in-mind",
    "an acknowledged write survives a power loss",
    "the client would lose a write that it was told is durable",
);

/// Tests that a write survives a power loss right after its acknowledgement, for every kind of batch and with
/// a concurrent writer.
pub fn answered_means_durable() -> Check {
    for Shape { name, held, changes } in shapes() {
        let bench = Bench::with(&held);
        let expected = changed(held, &changes);
        bench.write_ok(changes)?;
        story::note("the power fails right after the acknowledgement".to_owned());
        for recovered in bench.after_power_cuts() {
            ensure!(
                DURABLE,
                recovered == expected,
                "{name}, and the write is acknowledged; the data should be {}, but a power loss leaves {}",
                describe_table(&expected),
                describe_table(&recovered)
            );
        }
    }
    let mut bench = Bench::new();
    for n in 0..3 {
        let key = n.to_string();
        bench.write_ok(vec![put(Cf::Default, &key, "1"), put(Cf::Write, &key, "1")])?;
        let expected = bench.table();
        story::note("the power fails right after the acknowledgement".to_owned());
        for recovered in bench.after_power_cuts() {
            ensure!(
                DURABLE,
                recovered == expected,
                "{} writes were acknowledged, and a power loss leaves {}",
                n + 1,
                describe_table(&recovered)
            );
        }
        let mut disk = bench.disk();
        disk.lose_power(0);
        bench = Bench::on(disk);
    }
    concurrent_writes_are_durable()
}

/// Tests that a write is durable when it is acknowledged, even if it started while the engine was syncing
/// another write. Two of the test cases delete the same data twice. The second delete then has nothing left
/// to change, but must still not be acknowledged before the deletion is durable.
fn concurrent_writes_are_durable() -> Check {
    let all = || Modify::DeleteRange { cf: Cf::Default, start: Bytes::new(), end: Bytes::new() };
    let cases = [
        (put(Cf::Default, "b", "2"), put(Cf::Default, "c", "2")),
        (delete(Cf::Default, "a"), delete(Cf::Default, "a")),
        (all(), all()),
    ];
    for (first, second) in cases {
        let bench = Bench::holding(&[(Cf::Default, "a", "1")]);
        for recovered in bench.write_two(vec![first], vec![second.clone()])? {
            ensure!(
                DURABLE,
                changed(recovered.clone(), std::slice::from_ref(&second)) == recovered,
                "the second of two writes was acknowledged while the first was syncing; a power loss leaves {}",
                describe_table(&recovered)
            );
        }
    }
    Ok(())
}

/// > If any of these calls fails, return its error.
///
/// > every other error of the engine becomes `Error::Engine`.
const FAILURE: Promise = Promise::new(
    "1-standalone.md#write",
    "a write that the engine fails to write or sync returns an engine error",
    "the client would be told that its data is durable when it is not",
);

/// > If the engine fails to read, the reader returns the error.
const READ_FAILURE: Promise = Promise::new(
    "1-standalone.md#reader",
    "a read that the engine fails returns an error",
    "a failed disk would look like missing data",
);

fn check_failure(fault: Fault) -> Check {
    let bench = Bench::holding(&[(Cf::Default, "a", "1")]);
    bench.write_ok(vec![put(Cf::Default, "a", "2")])?;
    bench.fail(fault);
    let result = bench.write(vec![put(Cf::Default, "a", "3")])?;
    let is_reported = matches!(result, Err(Error::Engine(_)));
    ensure!(
        FAILURE,
        is_reported,
        "the engine's next {fault:?} operation was made to fail, so the write should return an engine error, \
         but it returned {}",
        result.describe()
    );
    bench.fail(Fault::None);
    let later = bench.write(vec![put(Cf::Default, "a", "4")])?;
    ensure!(
        FAILURE,
        later.is_err(),
        "the engine has failed permanently, and the next write returned {}",
        later.describe()
    );
    // The error may come from opening the reader, from opening the scan, or from the scan's first step.
    let Ok(reader) = bench.try_reader()? else { return Ok(()) };
    let read = reader.get_cf(Cf::Default, b"a");
    ensure!(
        READ_FAILURE,
        read.is_err(),
        "the engine has failed permanently, and a read returned {}",
        read.describe()
    );
    let first = reader.scan_cf(Cf::Default, b"", b"").and_then(|mut pairs| Ok(pairs.next().transpose()?));
    ensure!(
        READ_FAILURE,
        first.is_err(),
        "the engine has failed permanently, and a scan returned {}",
        first.describe()
    );
    Ok(())
}

pub fn failed_write_is_told() -> Check {
    check_failure(Fault::Write)
}

pub fn failed_sync_is_told() -> Check {
    check_failure(Fault::Sync)
}

/// > The engine rejects a batch that has an invalid key, and changes nothing. That error becomes
/// > `Error::Invalid`
const BAD_KEY: Promise = Promise::new(
    "1-standalone.md#write",
    "a write that contains an invalid key is rejected entirely, and the storage keeps working",
    "one wrong request would stop the store, or leave half of a write",
);

/// Tests that the storage itself, without the handlers' checks, rejects a batch with an empty or oversized
/// key and changes nothing.
pub fn bad_keys_change_nothing() -> Check {
    let bench = Bench::holding(&[(Cf::Default, "a", "1")]);
    let before = bench.table();
    for key in [Bytes::new(), Bytes::from(vec![b'k'; KEY_BYTES_MAX + 1])] {
        for bad in [
            Modify::Put { cf: Cf::Default, key: key.clone(), value: Bytes::new() },
            Modify::Delete { cf: Cf::Lock, key: key.clone() },
        ] {
            let result = bench.write(vec![put(Cf::Default, "a", "2"), bad, put(Cf::Write, "b", "2")])?;
            ensure!(
                BAD_KEY,
                matches!(result, Err(Error::Invalid(_))),
                "the write returned {}",
                result.describe()
            );
            let table = bench.table();
            ensure!(
                BAD_KEY,
                table == before,
                "a rejected write must change nothing, but the data is now {}",
                describe_table(&table)
            );
        }
    }
    bench.write_ok(vec![put(Cf::Default, "a", "2")])
}

/// > Removes all keys of `start..end`. Removes from `start` to the end of the region if `end` is empty.
///
/// > To delete a range, add a deletion for each of its keys, including the keys that earlier changes of the
/// > same write put.
const DELETES_RANGE: Promise = Promise::new(
    "1-standalone.md#write, kv::modify::Modify",
    "a range deletion removes the keys from its start (inclusive) to its end (exclusive; empty means no \
     bound) in its column family, in order with the other changes",
    "data outside the range would vanish, or data inside would stay",
);

/// Covers ranges with and without bounds.
pub fn ranges_are_removed() -> Check {
    let stored = [
        (Cf::Default, "a", "1"),
        (Cf::Default, "b", "1"),
        (Cf::Default, "c", "1"),
        (Cf::Default, "d", "1"),
        (Cf::Lock, "b", "1"),
    ];
    let range = |start: &'static str, end: &'static str| Modify::DeleteRange {
        cf: Cf::Default,
        start: Bytes::from_static(start.as_bytes()),
        end: Bytes::from_static(end.as_bytes()),
    };
    let cases = [
        (vec![range("b", "d")], vec![stored[0], stored[3], stored[4]]),
        (vec![range("bb", "")], vec![stored[0], stored[1], stored[4]]),
        (vec![range("", "c")], vec![stored[2], stored[3], stored[4]]),
        (vec![range("", "")], vec![stored[4]]),
        (vec![range("x", "y")], stored.to_vec()),
        (
            vec![put(Cf::Default, "bb", "2"), range("b", "d"), put(Cf::Default, "c", "2")],
            vec![stored[0], (Cf::Default, "c", "2"), stored[3], stored[4]],
        ),
    ];
    for (changes, remaining) in cases {
        let bench = Bench::holding(&stored);
        bench.write_ok(changes)?;
        let table = bench.table();
        ensure!(
            DELETES_RANGE,
            table == table_of(&remaining),
            "the data should be {}, but is {}",
            describe_table(&table_of(&remaining)),
            describe_table(&table)
        );
    }
    Ok(())
}
