//! End-to-end tests with the names and meaning of TinyKV's project 1 tests. Requests go through the handlers
//! and storage to the engine.

use bytes::Bytes;
use kv::engine::Cf;
use kv::service::KvService;
use proto::kvrpcpb::{
    KvPair, RawDeleteRequest, RawDeleteResponse, RawGetRequest, RawGetResponse, RawPutRequest,
    RawPutResponse, RawScanRequest, RawScanResponse,
};

use super::bench::{Bench, Table, describe_table, once, show, table_of};
use super::describe::Describe;
use super::reading::SNAPSHOT_READ;
use crate::unit::{Check, Promise, ensure, story};

/// A client's view of a standalone store. Column families are given by name.
struct Server {
    bench: Bench,
    service: KvService,
}

/// > A get returns the value that was last put, or `not_found` if the key was deleted or never written.
///
/// > A put or a delete changes its own key and no other.
///
/// > A scan returns the first `limit` key-value pairs in a range of one column family, and reads no more than
/// > those.
const VALID_SUCCEEDS: Promise = Promise::new(
    "1-standalone.md#all-together, 1-standalone.md#scan",
    "a valid request succeeds",
    "the client would give up, although nothing is wrong",
);

impl Server {
    fn with_pairs(pairs: &[(Cf, &str, &str)]) -> Server {
        let bench = Bench::holding(pairs);
        let service = KvService::new(bench.storage.clone());
        Server { bench, service }
    }

    fn get(&self, cf: &str, key: &str) -> Check<RawGetResponse> {
        let request = RawGetRequest { key: bytes(key), cf: cf.to_owned(), ..RawGetRequest::default() };
        story::note(format!("RawGet {cf}/{key}"));
        let response = once(|callback| self.service.raw_get(request, callback))?;
        let response = response.map_err(|error| {
            VALID_SUCCEEDS.broken(format!("RawGet {cf}/{key} fails: {}", error.describe()))
        })?;
        let is_ok = response.error.is_empty() && response.region_error.is_none();
        ensure!(VALID_SUCCEEDS, is_ok, "RawGet {cf}/{key} returns {}", response.describe());
        Ok(response)
    }

    fn put(&self, cf: &str, key: &str, value: &str) -> Check {
        let (key_of, value_of) = (bytes(key), bytes(value));
        let request =
            RawPutRequest { key: key_of, value: value_of, cf: cf.to_owned(), ..RawPutRequest::default() };
        story::note(format!("RawPut {cf}/{key}={value}"));
        let response = once(|callback| self.service.raw_put(request, callback))?;
        let is_ok = response.as_ref().is_ok_and(|response| *response == RawPutResponse::default());
        ensure!(VALID_SUCCEEDS, is_ok, "RawPut {cf}/{key}={value} returns {}", response.describe());
        Ok(())
    }

    fn delete(&self, cf: &str, key: &str) -> Check {
        let request = RawDeleteRequest { key: bytes(key), cf: cf.to_owned(), ..RawDeleteRequest::default() };
        story::note(format!("RawDelete {cf}/{key}"));
        let response = once(|callback| self.service.raw_delete(request, callback))?;
        let is_ok = response.as_ref().is_ok_and(|response| *response == RawDeleteResponse::default());
        ensure!(VALID_SUCCEEDS, is_ok, "RawDelete {cf}/{key} returns {}", response.describe());
        Ok(())
    }

    /// Runs a raw scan, and returns its keys and values.
    fn scan(&self, cf: &str, start: &str, limit: u32) -> Check<Vec<(String, String)>> {
        let request =
            RawScanRequest { start_key: bytes(start), limit, cf: cf.to_owned(), ..RawScanRequest::default() };
        story::note(format!("RawScan {cf}/{start}, {limit} pairs"));
        let response = once(|callback| self.service.raw_scan(request, callback))?;
        let response: RawScanResponse = response.map_err(|error| {
            VALID_SUCCEEDS.broken(format!("RawScan {cf}/{start} fails: {}", error.describe()))
        })?;
        ensure!(
            VALID_SUCCEEDS,
            response.region_error.is_none(),
            "RawScan {cf}/{start} returns {}",
            response.describe()
        );
        Ok(response.kvs.iter().map(|KvPair { key, value, .. }| (show(key), show(value))).collect())
    }
}

fn bytes(text: &str) -> Bytes {
    Bytes::copy_from_slice(text.as_bytes())
}

fn owned_pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
}

/// > A get returns the value that was last put, or `not_found` if the key was deleted or never written.
const GET: Promise = Promise::new(
    "1-standalone.md#all-together",
    "RawGet returns the key's value",
    "a store must return what was written to it",
);

/// Corresponds to TinyKV's `TestRawGet1`.
pub fn raw_get() -> Check {
    let server = Server::with_pairs(&[(Cf::Default, "99", "42")]);
    let response = server.get("default", "99")?;
    ensure!(
        GET,
        response.value == "42" && !response.not_found,
        "key 99 has the value 42, but the response is {}",
        response.describe()
    );
    Ok(())
}

/// > If the key does not exist, the response has `not_found` set and no value.
const NOT_FOUND: Promise = Promise::new(
    "kv::service::raw::raw_get",
    "a missing key is not an error: the response sets not_found and has no value",
    "a client could not tell a missing key from a failure, or from an empty value",
);

/// Corresponds to TinyKV's `TestRawGetNotFound1`.
pub fn raw_get_not_found() -> Check {
    for stored in [&[][..], &[(Cf::Default, "98", "1"), (Cf::Default, "999", "2")][..]] {
        let server = Server::with_pairs(stored);
        let response = server.get("default", "99")?;
        ensure!(
            NOT_FOUND,
            response.not_found && response.value.is_empty(),
            "key 99 does not exist, but the response is {}",
            response.describe()
        );
    }
    Ok(())
}

/// > Returns the change that sets one key, whether or not it exists.
///
/// > A put or a delete changes its own key and no other.
const PUT: Promise = Promise::new(
    "1-standalone.md#all-together, kv::service::raw::raw_put",
    "RawPut sets the key to the value, whether the key was there or not, and changes nothing else",
    "an acknowledged write would be missing",
);

fn check_table(promise: &Promise, server: &Server, expected: &Table) -> Check {
    let table = server.bench.table();
    ensure!(
        promise,
        table == *expected,
        "the engine should hold {}, but holds {}",
        describe_table(expected),
        describe_table(&table)
    );
    Ok(())
}

/// Corresponds to TinyKV's `TestRawPut1`.
pub fn raw_put() -> Check {
    let server = Server::with_pairs(&[(Cf::Default, "7", "old"), (Cf::Lock, "99", "other")]);
    server.put("default", "99", "42")?;
    server.put("default", "7", "new")?;
    let expected =
        table_of(&[(Cf::Default, "7", "new"), (Cf::Default, "99", "42"), (Cf::Lock, "99", "other")]);
    check_table(&PUT, &server, &expected)
}

/// > A get returns the value that was last put, or `not_found` if the key was deleted or never written.
const READ_YOUR_WRITE: Promise = Promise::new(
    "1-standalone.md#all-together",
    "a read that begins after a write was acknowledged sees that write",
    "a client would not find what it has just written",
);

/// Corresponds to TinyKV's `TestRawGetAfterRawPut1`.
pub fn raw_get_after_raw_put() -> Check {
    let server = Server::with_pairs(&[(Cf::Default, "99", "old"), (Cf::Write, "99", "w")]);
    for value in ["42", "43", "44"] {
        server.put("default", "99", value)?;
        let response = server.get("default", "99")?;
        ensure!(
            READ_YOUR_WRITE,
            response.value == value,
            "key 99 was set to {value}, but is read as {}",
            show(&response.value)
        );
    }
    let other = server.get("write", "99")?;
    ensure!(
        READ_YOUR_WRITE,
        other.value == "w",
        "key 99 was set to w in another column family, but is read as {}",
        show(&other.value)
    );
    Ok(())
}

/// Corresponds to TinyKV's `TestRawGetAfterRawDelete1`.
pub fn raw_get_after_raw_delete() -> Check {
    let server = Server::with_pairs(&[(Cf::Default, "99", "42"), (Cf::Lock, "99", "43")]);
    server.delete("default", "99")?;
    let response = server.get("default", "99")?;
    ensure!(
        READ_YOUR_WRITE,
        response.not_found,
        "key 99 was deleted, but the response is {}",
        response.describe()
    );
    let other = server.get("lock", "99")?;
    ensure!(
        READ_YOUR_WRITE,
        other.value == "43",
        "key 99 in another column family was not deleted, but the response is {}",
        other.describe()
    );
    Ok(())
}

/// > Deleting a missing key is not an error.
///
/// > A put or a delete changes its own key and no other.
const DELETE: Promise = Promise::new(
    "1-standalone.md#all-together, kv::service::raw::raw_delete",
    "RawDelete removes only the given key from its column family; a missing key is not an error",
    "other data would vanish, or deleted data would remain",
);

/// Corresponds to TinyKV's `TestRawDelete1`.
pub fn raw_delete() -> Check {
    let stored = [(Cf::Default, "99", "42"), (Cf::Default, "9", "1"), (Cf::Write, "99", "43")];
    let server = Server::with_pairs(&stored);
    server.delete("default", "99")?;
    server.delete("default", "nothing")?;
    check_table(&DELETE, &server, &table_of(&stored[1..]))
}

/// > A scan returns the first `limit` key-value pairs in a range of one column family, and reads no more than
/// > those.
///
/// > The range runs from `start_key` (inclusive) to `end_key` (exclusive), and an empty key means that there
/// > is no bound.
const SCAN: Promise = Promise::new(
    "1-standalone.md#scan",
    "RawScan returns the first pairs from its start key on, in key order, up to the limit",
    "clients read a range page by page, so a pair that one response omits or repeats is lost or processed \
     twice",
);

fn check_scan(server: &Server, cf: &str, start: &str, limit: u32, expected: &[(&str, &str)]) -> Check {
    let found = server.scan(cf, start, limit)?;
    let expected = owned_pairs(expected);
    let describe = |pairs: &[(String, String)]| {
        pairs.iter().map(|(key, value)| format!("{key}={value}")).collect::<Vec<_>>().join(", ")
    };
    ensure!(
        SCAN,
        found == expected,
        "the scan should return [{}], but returned [{}] ({cf}, from {start}, limit {limit})",
        describe(&expected),
        describe(&found)
    );
    Ok(())
}

const FIVE_PAIRS: [(Cf, &str, &str); 5] = [
    (Cf::Default, "1", "233"),
    (Cf::Default, "2", "234"),
    (Cf::Default, "3", "235"),
    (Cf::Default, "4", "236"),
    (Cf::Lock, "25", "other"),
];

/// Corresponds to TinyKV's `TestRawScan1`.
pub fn raw_scan() -> Check {
    let server = Server::with_pairs(&FIVE_PAIRS);
    check_scan(&server, "default", "1", 3, &[("1", "233"), ("2", "234"), ("3", "235")])?;
    check_scan(&server, "default", "2", 10, &[("2", "234"), ("3", "235"), ("4", "236")])?;
    check_scan(&server, "default", "5", 10, &[])?;
    check_scan(&server, "lock", "1", 10, &[("25", "other")])
}

/// Corresponds to TinyKV's `TestRawScanAfterRawPut1`.
pub fn raw_scan_after_raw_put() -> Check {
    let server = Server::with_pairs(&FIVE_PAIRS);
    server.put("default", "5", "237")?;
    server.put("default", "11", "new")?;
    server.put("default", "2", "changed")?;
    let expected = [("1", "233"), ("11", "new"), ("2", "changed"), ("3", "235"), ("4", "236"), ("5", "237")];
    check_scan(&server, "default", "1", 10, &expected)
}

/// The original TinyKV course, in Go, calls this test `TestRawScanAfterRawDelete1`.
pub fn raw_scan_after_raw_delete() -> Check {
    let server = Server::with_pairs(&FIVE_PAIRS);
    server.delete("default", "3")?;
    check_scan(&server, "default", "1", 10, &[("1", "233"), ("2", "234"), ("4", "236")])
}

/// The test deletes all keys but one while a scan is open. Corresponds to TinyKV's `TestIterWithRawDelete1`.
pub fn iter_with_raw_delete() -> Check {
    let server = Server::with_pairs(&FIVE_PAIRS);
    let reader = server.bench.reader()?;
    let scan = || {
        reader
            .scan_cf(Cf::Default, b"", b"")
            .map_err(|error| SNAPSHOT_READ.broken(format!("the operation fails: {error}")))
    };
    let mut before = scan()?;
    let first = before.next();
    for key in ["1", "2", "4"] {
        server.delete("default", key)?;
    }
    check_scan(&server, "default", "1", 10, &[("3", "235")])?;
    let mut seen = Vec::new();
    for pair in first.into_iter().chain(before).chain(scan()?) {
        let (key, _) = pair.map_err(|error| {
            SNAPSHOT_READ.broken(format!("a scan that began before the deletions fails: {error}"))
        })?;
        seen.push(show(&key));
    }
    ensure!(
        SNAPSHOT_READ,
        seen == ["1", "2", "3", "4", "1", "2", "3", "4"],
        "a reader that was opened before the deletions must see the keys 1, 2, 3, 4 in each of its two \
         scans, but together they returned {}",
        seen.describe()
    );
    Ok(())
}
