//! Tests of the scan handler's bounds, limits and directions. The handler reads from a fixed in-memory table
//! instead of a real storage.

use bytes::Bytes;
use kv::engine::Cf;
use kv::service::raw;
use proto::kvrpcpb::{RawScanRequest, RawScanResponse};

use super::bench::{Table, show};
use super::describe::Describe;
use super::table_reader::TableReader;
use crate::unit::{Check, Promise, ensure, story};
use crate::witness::call;

/// Returns a reader whose default column family holds the keys `a` to `f`. The other column families hold
/// keys that sort between those, such as `bb`.
fn sample_reader() -> TableReader {
    let key = |cf, key: &[u8]| ((cf, key.to_vec()), key.to_ascii_uppercase());
    let default = [b"a", b"b", b"c", b"d", b"e", b"f"].map(|letter| key(Cf::Default, letter));
    let others = [key(Cf::Lock, b"bb"), key(Cf::Write, b"cc"), key(Cf::Raft, b"dd")];
    TableReader::of(default.into_iter().chain(others).collect::<Table>())
}

fn request(start: &str, end: &str, limit: u32) -> RawScanRequest {
    let (start_key, end_key) =
        (Bytes::copy_from_slice(start.as_bytes()), Bytes::copy_from_slice(end.as_bytes()));
    RawScanRequest { start_key, end_key, limit, ..RawScanRequest::default() }
}

fn scan(promise: &Promise, reader: &TableReader, request: &RawScanRequest) -> Check<RawScanResponse> {
    let direction = if request.reverse { "backwards" } else { "forwards" };
    let (start, end) = (show(&request.start_key), show(&request.end_key));
    story::note(format!("raw_scan {direction} from {start} to {end}, limit {}", request.limit));
    call(|| raw::raw_scan(reader, request))
        .map_err(|error| promise.broken(format!("the scan fails: {}", error.describe())))
}

/// Runs the scan `request` on the keys `a` to `f`, and checks the returned keys and their values. Each letter
/// of `expected` is one key, so `"abc"` stands for three keys.
fn check_scan(promise: &Promise, request: &RawScanRequest, expected: &str) -> Check {
    let response = scan(promise, &sample_reader(), request)?;
    let keys: Vec<String> = response.kvs.iter().map(|pair| show(&pair.key)).collect();
    let (start, end) = (show(&request.start_key), show(&request.end_key));
    ensure!(
        promise,
        keys.concat() == expected && keys.len() == expected.len(),
        "of the keys a to f, the scan from {start} to {end} with limit {} should return {expected:?} but \
         returned {}",
        request.limit,
        keys.describe()
    );
    let values =
        response.kvs.iter().all(|pair| pair.value == pair.key.to_ascii_uppercase() && pair.error.is_none());
    ensure!(
        promise,
        values,
        "each value should be its key in capitals; the scan returned {}",
        response.describe()
    );
    Ok(())
}

/// > The range runs from `start_key` (inclusive) to `end_key` (exclusive), and an empty key means that there
/// > is no bound.
const BOUNDS: Promise = Promise::new(
    "1-standalone.md#scan",
    "a scan runs from its start key (inclusive) to its end key (exclusive); an empty key means no bound",
    "clients read a range region by region, so a wrong bound duplicates or skips the key at a region \
     boundary",
);

/// Tests that a scan begins at its start key, whether that key exists, lies between keys, or lies after all
/// keys.
pub fn scan_starts_at_its_start_key() -> Check {
    for (start, expected) in
        [("", "abcdef"), ("a", "abcdef"), ("c", "cdef"), ("cc", "def"), ("f", "f"), ("g", "")]
    {
        check_scan(&BOUNDS, &request(start, "", 100), expected)?;
    }
    Ok(())
}

/// Tests that a scan ends before its end key, whether that key exists, lies between keys, or lies at or
/// before the start key.
pub fn scan_ends_before_its_end_key() -> Check {
    let cases = [
        ("", "d", "abc"),
        ("b", "d", "bc"),
        ("b", "dd", "bcd"),
        ("b", "z", "bcdef"),
        ("b", "bb", "b"),
        ("b", "b", ""),
        ("d", "b", ""),
    ];
    for (start, end, expected) in cases {
        check_scan(&BOUNDS, &request(start, end, 100), expected)?;
    }
    Ok(())
}

/// > A scan returns the first `limit` key-value pairs in a range of one column family, and reads no more than
/// > those.
const LIMIT: Promise = Promise::new(
    "1-standalone.md#scan",
    "a scan returns `limit` pairs if that many exist, and reads no more than it returns",
    "a scan of ten keys would read the whole database",
);

/// Covers limits below, at and above the number of pairs, the maximum limit, and large values.
pub fn scan_stops_at_its_limit() -> Check {
    let small = sample_reader();
    for (limit, expected) in [(1, 1), (2, 2), (5, 5), (6, 6), (7, 6), (10_240, 6)] {
        check_limit(&small, 6, (limit, expected))?;
    }
    let key = |n: u32| ((Cf::Default, format!("k{n:05}").into_bytes()), b"v".to_vec());
    let large = TableReader::of((0..10_250).map(key).collect::<Table>());
    for limit in [1_000, 1_024, 4_096, 10_239, 10_240] {
        check_limit(&large, 10_250, (limit, limit as usize))?;
    }
    let long = |n: u32| ((Cf::Default, format!("k{n:05}").into_bytes()), vec![b'v'; 1 << 20]);
    check_limit(&TableReader::of((0..7).map(long).collect::<Table>()), 7, (100, 7))
}

/// Checks that a scan of `reader` with `limit` reads and returns exactly `expected` pairs, in both
/// directions, with and without values. `stored` is the number of pairs in `reader`, for the failure message.
fn check_limit(reader: &TableReader, stored: usize, (limit, expected): (u32, usize)) -> Check {
    for (reverse, key_only) in [(false, false), (true, false), (false, true), (true, true)] {
        let before = reader.taken();
        let response = scan(&LIMIT, reader, &RawScanRequest { reverse, key_only, ..request("", "", limit) })?;
        let (returned, read) = (response.kvs.len(), reader.taken() - before);
        ensure!(
            LIMIT,
            returned == expected && read == expected,
            "a scan over {stored} pairs with limit {limit} should return {expected} pairs; it returned \
             {returned} and read {read} (reverse {reverse}, key_only {key_only})"
        );
    }
    Ok(())
}

/// > A reverse scan runs from high keys to low keys, so its bounds swap roles. `start_key` is the upper bound
/// > (exclusive), and `end_key` is the lower bound (inclusive).
const BACKWARDS: Promise = Promise::new(
    "1-standalone.md#scan",
    "a reverse scan runs down from its start key (exclusive) to its end key (inclusive); an empty key \
     means no bound",
    "clients also read a range backwards region by region, so a wrong bound duplicates or skips the key at \
     a region boundary",
);

pub fn scan_backwards() -> Check {
    let cases = [
        ("", "", 100, "fedcba"),
        ("", "", 2, "fe"),
        ("d", "", 100, "cba"),
        ("dd", "", 100, "dcba"),
        ("d", "", 1, "c"),
        ("d", "b", 100, "cb"),
        ("d", "bb", 100, "c"),
        ("z", "e", 100, "fe"),
        ("b", "b", 100, ""),
        ("b", "d", 100, ""),
        ("a", "", 100, ""),
    ];
    for (start, end, limit, expected) in cases {
        check_scan(&BACKWARDS, &RawScanRequest { reverse: true, ..request(start, end, limit) }, expected)?;
    }
    Ok(())
}

/// > If `key_only` is set, the values are omitted.
const KEY_ONLY: Promise = Promise::new(
    "1-standalone.md#scan",
    "with key_only, a scan returns the same keys without their values",
    "a client that counts keys would be sent all the data",
);

pub fn scan_without_values() -> Check {
    let cases = [
        (false, request("b", "", 2), "bc"),
        (false, request("b", "e", 100), "bcd"),
        (true, request("", "", 2), "fe"),
        (true, request("e", "b", 100), "dcb"),
    ];
    for (reverse, base, expected) in cases {
        let response =
            scan(&KEY_ONLY, &sample_reader(), &RawScanRequest { reverse, key_only: true, ..base })?;
        let keys: String = response.kvs.iter().map(|pair| show(&pair.key)).collect();
        let has_no_values = response.kvs.iter().all(|pair| pair.value.is_empty());
        ensure!(
            KEY_ONLY,
            keys == expected && has_no_values,
            "the scan should return only {expected:?}, but returned {}",
            response.describe()
        );
    }
    Ok(())
}

/// > A scan returns the first `limit` key-value pairs in a range of one column family, and reads no more than
/// > those.
const STAYS_IN_CF: Promise = Promise::new(
    "1-standalone.md#scan",
    "a scan stays in its column family",
    "locks would be returned as data",
);

pub fn scan_stays_in_its_family() -> Check {
    for (name, expected) in [("lock", "bb"), ("write", "cc")] {
        for reverse in [false, true] {
            let request = RawScanRequest { cf: name.to_owned(), reverse, ..request("", "", 100) };
            let response = scan(&STAYS_IN_CF, &sample_reader(), &request)?;
            let keys: Vec<String> = response.kvs.iter().map(|pair| show(&pair.key)).collect();
            ensure!(
                STAYS_IN_CF,
                keys == [expected],
                "the column family {name} holds only {expected}, but the scan returned {}",
                keys.describe()
            );
        }
    }
    Ok(())
}
