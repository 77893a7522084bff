//! Tests of the get, put and delete handlers without a storage: column families, empty values and key
//! lengths.

use bytes::Bytes;
use kv::engine::{Cf, KEY_BYTES_MAX};
use kv::service::raw;
use kv::storage::Modify;
use proto::kvrpcpb::{RawDeleteRequest, RawGetRequest, RawGetResponse, RawPutRequest, RawScanRequest};

use super::bench::{Table, describe_table, show, table_of};
use super::describe::{Describe, describe_error};
use super::table_reader::{ReadFault, TableReader, elsewhere};
use crate::unit::{Check, Promise, ensure, story};
use crate::witness::call;

/// > A column family is a separate key space within an engine. The same key can have a different value in
/// > each one.
///
/// > TiKV's official client sends an empty name when it means the column family `default`.
const USES_NAMED_CF: Promise = Promise::new(
    "1-standalone.md#concepts, 1-standalone.md#get",
    "a request uses the column family that it names, and an empty name means the default one",
    "a lock would be read as a value, and a value be overwritten by a lock",
);

/// > The column family is `default`, `lock` or `write`.
///
/// > A key has 1 to 65,535 bytes.
///
/// > Keys and values are arbitrary bytes, and are stored unchanged.
const VALID_SUCCEEDS: Promise = Promise::new(
    "1-standalone.md#refusals, 1-standalone.md#put-and-delete",
    "a valid request succeeds, whatever bytes its key and its value have",
    "the client would give up, although nothing is wrong",
);

/// Returns a reader with the same key in three column families, each with a different value.
fn sample_reader() -> TableReader {
    TableReader::holding(&[(Cf::Default, "k", "d"), (Cf::Lock, "k", "l"), (Cf::Write, "k", "w")])
}

const CF_NAMES: [(&str, Cf, &str); 4] = [
    ("default", Cf::Default, "d"),
    ("lock", Cf::Lock, "l"),
    ("write", Cf::Write, "w"),
    ("", Cf::Default, "d"),
];

fn get(reader: &TableReader, cf: &str, key: &[u8]) -> Check<RawGetResponse> {
    let request =
        RawGetRequest { key: Bytes::copy_from_slice(key), cf: cf.to_owned(), ..RawGetRequest::default() };
    story::note(format!("raw_get of {} in {cf:?}", show(key)));
    call(|| raw::raw_get(reader, &request))
        .map_err(|error| VALID_SUCCEEDS.broken(format!("raw_get fails: {}", error.describe())))
}

fn put(cf: &str, key: &[u8], value: &[u8]) -> Check<Vec<Modify>> {
    let (key, value) = (Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
    story::note(format!("raw_put of {}={} in {cf:?}", show(&key), show(&value)));
    let request = RawPutRequest { key, value, cf: cf.to_owned(), ..RawPutRequest::default() };
    call(|| raw::raw_put(&request))
        .map_err(|error| VALID_SUCCEEDS.broken(format!("raw_put fails: {}", error.describe())))
}

fn delete(cf: &str, key: &[u8]) -> Check<Vec<Modify>> {
    let key = Bytes::copy_from_slice(key);
    story::note(format!("raw_delete of {} in {cf:?}", show(&key)));
    let request = RawDeleteRequest { key, cf: cf.to_owned(), ..RawDeleteRequest::default() };
    call(|| raw::raw_delete(&request))
        .map_err(|error| VALID_SUCCEEDS.broken(format!("raw_delete fails: {}", error.describe())))
}

fn check_data_after(promise: &Promise, reader: &TableReader, modifies: &[Modify], expected: &Table) -> Check {
    let after = reader.after(modifies);
    ensure!(
        promise,
        after == *expected,
        "the data should be {} afterwards, but the handler's changes result in {}",
        describe_table(expected),
        describe_table(&after)
    );
    Ok(())
}

pub fn families_are_separate() -> Check {
    for (name, cf, value) in CF_NAMES {
        let reader = sample_reader();
        let found = get(&reader, name, b"k")?;
        ensure!(
            USES_NAMED_CF,
            found.value == value,
            "in the column family {name:?}, k is {value}, but the response is {}",
            found.describe()
        );
        let mut changed = reader.after(&[]);
        changed.insert((cf, b"k".to_vec()), b"new".to_vec());
        check_data_after(&USES_NAMED_CF, &reader, &put(name, b"k", b"new")?, &changed)?;
        changed.remove(&(cf, b"k".to_vec()));
        check_data_after(&USES_NAMED_CF, &reader, &delete(name, b"k")?, &changed)?;
    }
    Ok(())
}

/// > A key with an empty value exists.
const EMPTY_VALUE: Promise = Promise::new(
    "kv::service::raw::raw_get",
    "a key with an empty value exists",
    "a client that stores an empty value as a marker would never find it",
);

pub fn empty_value_is_a_value() -> Check {
    let reader = TableReader::holding(&[(Cf::Default, "empty", "")]);
    let found = get(&reader, "", b"empty")?;
    ensure!(
        EMPTY_VALUE,
        !found.not_found,
        "the key has an empty value, but the response is {}",
        found.describe()
    );
    let empty = TableReader::holding(&[]);
    check_data_after(&EMPTY_VALUE, &empty, &put("", b"k", b"")?, &table_of(&[(Cf::Default, "k", "")]))
}

/// > Keys and values are arbitrary bytes, and are stored unchanged.
///
/// > A key has 1 to 65,535 bytes.
const ANY_BYTES: Promise = Promise::new(
    "1-standalone.md#put-and-delete, 1-standalone.md#refusals",
    "keys of 1 to 65535 bytes and values may contain arbitrary bytes, and are stored unchanged",
    "the keys of transactions contain zeros and other non-text bytes",
);

/// The test uses zero bytes, 0xff bytes, invalid UTF-8, the two longest key lengths and a long value, in each
/// column family.
pub fn keys_and_values_are_any_bytes() -> Check {
    let (longest, long) = (vec![b'k'; KEY_BYTES_MAX], vec![b'v'; 5 << 20]);
    let short = [&b"\x00"[..], b"\xff\xff", b"a\x00b", b"\xc3\x28", &longest, &longest[1..]];
    let pairs = short.map(|key| (key, [key, b"\x00\xff"].concat()));
    for (key, value) in pairs.into_iter().chain([(&b"k"[..], long)]) {
        for (name, cf, _) in CF_NAMES {
            let expected: Table = [((cf, key.to_vec()), value.clone())].into();
            let empty = TableReader::holding(&[]);
            check_data_after(&ANY_BYTES, &empty, &put(name, key, &value)?, &expected)?;
            // A `dbg!` around the read would need seconds for the long value.
            let value = &value[..value.len().min(2 * KEY_BYTES_MAX)];
            let reader = TableReader::of([((cf, key.to_vec()), value.to_vec())].into());
            let found = get(&reader, name, key)?;
            ensure!(
                ANY_BYTES,
                found.value == value,
                "the key exists, but the response has {}",
                show(&found.value)
            );
            check_data_after(&ANY_BYTES, &reader, &delete(name, key)?, &Table::new())?;
        }
    }
    Ok(())
}

/// > If the storage reader returns an error, your handler must return that error unchanged.
///
/// > A scan that hits a corrupt block must return an error.
const RETURNS_ERROR: Promise = Promise::new(
    "1-standalone.md#get, 1-standalone.md#scan",
    "the handler returns the reader's error unchanged",
    "the client would mistake a request to the wrong store for a missing key",
);

/// The test injects a region error into gets and scans, and a corrupt block at each position of a scan in
/// both directions.
pub fn errors_of_the_reader_are_passed_on() -> Check {
    let reader = sample_reader().with_fault(ReadFault::Region);
    let request = RawGetRequest { key: Bytes::from_static(b"k"), ..RawGetRequest::default() };
    let result = call(|| raw::raw_get(&reader, &request)).err();
    ensure!(
        RETURNS_ERROR,
        result == Some(elsewhere()),
        "raw_get returns {}",
        describe_error(result.as_ref())
    );
    for (reverse, key_only) in [(false, false), (true, false), (false, true), (true, true)] {
        let request = RawScanRequest { limit: 5, reverse, key_only, ..RawScanRequest::default() };
        let options = format!("reverse {reverse}, key_only {key_only}");
        let result = call(|| raw::raw_scan(&reader, &request)).err();
        ensure!(
            RETURNS_ERROR,
            result == Some(elsewhere()),
            "raw_scan ({options}) returns {}",
            describe_error(result.as_ref())
        );
        for bad in 0..3 {
            let stored = [(Cf::Default, "a", "1"), (Cf::Default, "b", "2"), (Cf::Default, "c", "3")];
            let reader = TableReader::holding(&stored).with_fault(ReadFault::Corrupt(bad));
            let result = call(|| raw::raw_scan(&reader, &request));
            ensure!(
                RETURNS_ERROR,
                result.is_err(),
                "the pair at position {bad} (counting from 0) of three is corrupt, so raw_scan ({options}) \
                 should return an error, but it returns {}",
                result.describe()
            );
        }
    }
    Ok(())
}
