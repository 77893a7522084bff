//! Tests that the raw handlers reject invalid requests.

use bytes::Bytes;
use kv::engine::{Cf, KEY_BYTES_MAX};
use kv::service::raw;
use kv::storage::{Error, Result};
use proto::kvrpcpb::{RawDeleteRequest, RawGetRequest, RawPutRequest, RawScanRequest};

use super::bench::show;
use super::describe::Describe;
use super::table_reader::TableReader;
use crate::unit::{Check, Promise, ensure, story};
use crate::witness::call;

fn sample_reader() -> TableReader {
    TableReader::holding(&[(Cf::Default, "a", "1"), (Cf::Default, "b", "2"), (Cf::Raft, "secret", "state")])
}

/// Checks that a handler rejected its request as invalid.
fn check_rejected<T: Describe>(promise: &Promise, what: &str, answer: Result<T>) -> Check {
    story::note(format!("{what} returns {}", answer.describe()));
    ensure!(promise, matches!(answer, Err(Error::Invalid(_))), "{what} returns {}", answer.describe());
    Ok(())
}

/// > The column family is `default`, `lock` or `write`.
///
/// > For an invalid request, your handler only has to return `Error::Invalid`, as these functions do.
const FAMILY: Promise = Promise::new(
    "1-standalone.md#refusals",
    "a request for a column family other than default, lock and write is rejected as invalid",
    "a client could read and overwrite the store's internal data, or its data would end up in another \
     column family",
);

/// Tests that requests for unknown column families and for the store's internal `raft` family are rejected.
pub fn wrong_families_are_refused() -> Check {
    let reader = sample_reader();
    let key = || Bytes::from_static(b"secret");
    for name in ["raft", "Default", "defaults", "LOCK", "0"] {
        let cf = || name.to_owned();
        let get = RawGetRequest { key: key(), cf: cf(), ..RawGetRequest::default() };
        check_rejected(&FAMILY, &format!("raw_get in {name:?}"), call(|| raw::raw_get(&reader, &get)))?;
        let put = RawPutRequest { key: key(), cf: cf(), ..RawPutRequest::default() };
        check_rejected(&FAMILY, &format!("raw_put in {name:?}"), call(|| raw::raw_put(&put)))?;
        let delete = RawDeleteRequest { key: key(), cf: cf(), ..RawDeleteRequest::default() };
        check_rejected(&FAMILY, &format!("raw_delete in {name:?}"), call(|| raw::raw_delete(&delete)))?;
        let scan = RawScanRequest { limit: 1, cf: cf(), ..RawScanRequest::default() };
        check_rejected(&FAMILY, &format!("raw_scan in {name:?}"), call(|| raw::raw_scan(&reader, &scan)))?;
    }
    Ok(())
}

/// > A key has 1 to 65,535 bytes. The bounds of a scan may also be empty.
///
/// > For an invalid request, your handler only has to return `Error::Invalid`, as these functions do.
const KEY: Promise = Promise::new(
    "1-standalone.md#refusals",
    "a key that is empty or longer than 65535 bytes is rejected as invalid; a scan may leave its bounds empty",
    "the engine would fail on a key that it cannot store, and stop the whole store",
);

/// Tests that the raw handlers reject empty and oversized keys.
pub fn wrong_keys_are_refused() -> Check {
    let reader = sample_reader();
    let too_long = Bytes::from(vec![b'k'; KEY_BYTES_MAX + 1]);
    for key in [Bytes::new(), too_long.clone()] {
        let named = |handler: &str| format!("{handler} of {}", show(&key));
        let get = RawGetRequest { key: key.clone(), ..RawGetRequest::default() };
        check_rejected(&KEY, &named("raw_get"), call(|| raw::raw_get(&reader, &get)))?;
        let put = RawPutRequest { key: key.clone(), ..RawPutRequest::default() };
        check_rejected(&KEY, &named("raw_put"), call(|| raw::raw_put(&put)))?;
        let delete = RawDeleteRequest { key: key.clone(), ..RawDeleteRequest::default() };
        check_rejected(&KEY, &named("raw_delete"), call(|| raw::raw_delete(&delete)))?;
    }
    let longest = too_long.slice(1..);
    for reverse in [false, true] {
        let plain = || RawScanRequest { limit: 1, reverse, ..RawScanRequest::default() };
        let from = RawScanRequest { start_key: too_long.clone(), ..plain() };
        let how = if reverse { "backwards" } else { "forwards" };
        let answer = call(|| raw::raw_scan(&reader, &from));
        check_rejected(&KEY, &format!("raw_scan {how} from an over-long key"), answer)?;
        let to = RawScanRequest { end_key: too_long.clone(), ..plain() };
        check_rejected(
            &KEY,
            &format!("raw_scan {how} up to an over-long key"),
            call(|| raw::raw_scan(&reader, &to)),
        )?;
        let most = RawScanRequest { start_key: longest.clone(), end_key: longest.clone(), ..plain() };
        let answer = call(|| raw::raw_scan(&reader, &most));
        ensure!(KEY, answer.is_ok(), "raw_scan {how} between the longest keys returns {}", answer.describe());
    }
    let open = call(|| raw::raw_scan(&reader, &RawScanRequest { limit: 10, ..RawScanRequest::default() }));
    let both = open.as_ref().is_ok_and(|answer| answer.kvs.len() == 2);
    ensure!(KEY, both, "an unbounded scan over two keys returns {}", open.describe());
    Ok(())
}

/// > The limit of a scan is between 1 and 10,240.
///
/// > Each handler validates the fields that it uses before it reads or returns anything.
///
/// > For an invalid request, your handler only has to return `Error::Invalid`, as these functions do.
const LIMIT: Promise = Promise::new(
    "1-standalone.md#refusals",
    "a scan with a limit of 0 or above 10240 is rejected as invalid before it reads anything",
    "a limit of 0 is a mistake that would look like the end of the data, and a huge limit would exhaust \
     memory",
);

/// Tests that a scan limit of 0 or above 10240 is rejected, and that the maximum itself is accepted.
pub fn wrong_limits_are_refused() -> Check {
    let reader = sample_reader();
    for (reverse, key_only) in [(false, false), (true, false), (false, true), (true, true)] {
        let how = format!("reverse {reverse}, key_only {key_only}");
        let scan = |limit| {
            call(|| {
                raw::raw_scan(
                    &reader,
                    &RawScanRequest { limit, reverse, key_only, ..RawScanRequest::default() },
                )
            })
        };
        let before = reader.taken();
        for limit in [0, 10_241, u32::MAX] {
            check_rejected(&LIMIT, &format!("raw_scan with limit {limit} ({how})"), scan(limit))?;
        }
        let read = reader.taken() - before;
        ensure!(LIMIT, read == 0, "three scans were rejected ({how}), but still read {read} pairs");
        let most = scan(10_240);
        let both = most.as_ref().is_ok_and(|answer| answer.kvs.len() == 2);
        ensure!(LIMIT, both, "raw_scan with limit 10240 of two keys ({how}) returns {}", most.describe());
    }
    Ok(())
}

/// > A put has no TTL (time to live), because raw keys do not expire in this store.
///
/// > For an invalid request, your handler only has to return `Error::Invalid`, as these functions do.
const TTL: Promise = Promise::new(
    "1-standalone.md#refusals",
    "a put with a TTL is rejected as invalid, because this store never expires values",
    "the client would rely on the value expiring",
);

/// Tests that a put with a TTL is rejected, and that one without a TTL is not.
pub fn time_to_live_is_refused() -> Check {
    let put = |ttl| RawPutRequest { key: Bytes::from_static(b"k"), ttl, ..RawPutRequest::default() };
    for ttl in [1, 3_600, u64::MAX] {
        check_rejected(&TTL, &format!("raw_put with ttl {ttl}"), call(|| raw::raw_put(&put(ttl))))?;
    }
    let plain = call(|| raw::raw_put(&put(0)));
    ensure!(TTL, plain.is_ok(), "raw_put with ttl 0, which means none, returns {}", plain.describe());
    Ok(())
}
