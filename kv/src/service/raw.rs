//! The handlers of the raw get, put, delete and scan requests.
//!
//! Each handler is a pure function. A read handler takes a reader, and a write handler returns the changes to
//! make. They never wait, and they work the same with or without Raft.

use proto::kvrpcpb::{
    KvPair, RawDeleteRequest, RawGetRequest, RawGetResponse, RawPutRequest, RawScanRequest, RawScanResponse,
};

use super::check::{check_key, check_limit, check_scan_key, check_ttl, column_family};
use crate::storage::{Modify, Reader, Result};

/// Returns the value of one key. If the key does not exist, the response has `not_found` set and no value. A
/// key with an empty value exists.
///
/// # Errors
/// [`crate::storage::Error::Invalid`] for an unknown column family, or for a key that is empty or too long.
/// Errors from the reader are returned unchanged.
pub fn raw_get(reader: &dyn Reader, request: &RawGetRequest) -> Result<RawGetResponse> {
    let cf = column_family(&request.cf)?;
    check_key(&request.key)?;
    Ok(match reader.get_cf(cf, &request.key)? {
        Some(value) => RawGetResponse { value, ..RawGetResponse::default() },
        None => RawGetResponse { not_found: true, ..RawGetResponse::default() },
    })
}

/// Returns the change that sets one key, whether or not it exists.
///
/// # Errors
/// The validation errors of [`raw_get`]. A request with a TTL is also rejected ([`check_ttl`]).
pub fn raw_put(request: &RawPutRequest) -> Result<Vec<Modify>> {
    let cf = column_family(&request.cf)?;
    check_key(&request.key)?;
    check_ttl(request.ttl)?;
    Ok(vec![Modify::Put { cf, key: request.key.clone(), value: request.value.clone() }])
}

/// Returns the change that deletes one key. Deleting a missing key is not an error.
///
/// # Errors
/// The validation errors of [`raw_get`].
pub fn raw_delete(request: &RawDeleteRequest) -> Result<Vec<Modify>> {
    let cf = column_family(&request.cf)?;
    check_key(&request.key)?;
    Ok(vec![Modify::Delete { cf, key: request.key.clone() }])
}

/// Returns the first `limit` pairs of a range, and reads no more than those from `reader`.
///
/// | | from | to | order |
/// |---|---|---|---|
/// | forward | `start_key`, inclusive | `end_key`, exclusive | ascending |
/// | `reverse` | `start_key`, exclusive | `end_key`, inclusive | descending |
///
/// An empty key means no bound. If `key_only` is set, the response omits the values.
///
/// # Errors
/// The errors of [`raw_get`], except that both keys may be empty ([`check_scan_key`]). A limit that is 0 or
/// too large is also rejected ([`check_limit`]).
pub fn raw_scan(reader: &dyn Reader, request: &RawScanRequest) -> Result<RawScanResponse> {
    let cf = column_family(&request.cf)?;
    check_scan_key(&request.start_key)?;
    check_scan_key(&request.end_key)?;
    let limit = check_limit(request.limit)?;
    let mut kvs = Vec::new();
    let mut take = |pair: crate::engine::Result<_>| -> Result<()> {
        let (key, value) = pair?;
        let value = if request.key_only { bytes::Bytes::new() } else { value };
        kvs.push(KvPair { key, value, error: None });
        Ok(())
    };
    if request.reverse {
        // A reverse scan names its upper bound first, but the reader takes the lower bound first.
        let pairs = reader.scan_cf(cf, &request.end_key, &request.start_key)?;
        pairs.rev().take(limit).try_for_each(&mut take)?;
    } else {
        let pairs = reader.scan_cf(cf, &request.start_key, &request.end_key)?;
        pairs.take(limit).try_for_each(&mut take)?;
    }
    Ok(RawScanResponse { kvs, ..RawScanResponse::default() })
}
