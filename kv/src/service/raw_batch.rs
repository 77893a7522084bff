//! Raw batch requests, range deletion and compare-and-swap. As in [`super::raw`], each is a pure function.

use proto::kvrpcpb::{
    KvPair, RawBatchDeleteRequest, RawBatchGetRequest, RawBatchGetResponse, RawBatchPutRequest,
    RawBatchScanRequest, RawBatchScanResponse, RawCasRequest, RawCasResponse, RawDeleteRangeRequest,
    RawScanRequest,
};

use super::check::{check_key, check_scan_key, column_family};
use super::raw::raw_scan;
use crate::storage::{Modify, Reader, Result};

/// Reads several keys from one snapshot. Keys that do not exist are omitted from the response.
///
/// # Errors
/// The same as [`super::raw::raw_get`], for each key. The other functions in this module validate their input
/// in the same way.
pub fn raw_batch_get(reader: &dyn Reader, request: &RawBatchGetRequest) -> Result<RawBatchGetResponse> {
    let cf = column_family(&request.cf)?;
    request.keys.iter().try_for_each(|key| check_key(key))?;
    let mut pairs = Vec::new();
    for key in &request.keys {
        if let Some(value) = reader.get_cf(cf, key)? {
            pairs.push(KvPair { key: key.clone(), value, error: None });
        }
    }
    Ok(RawBatchGetResponse { pairs, ..RawBatchGetResponse::default() })
}

/// Scans several ranges of one snapshot, and returns the first `each_limit` pairs of each. A range without an
/// end key ends where the next one starts.
pub fn raw_batch_scan(reader: &dyn Reader, request: &RawBatchScanRequest) -> Result<RawBatchScanResponse> {
    let mut kvs = Vec::new();
    for (index, range) in request.ranges.iter().enumerate() {
        let next = request.ranges.get(index + 1).filter(|_| range.end_key.is_empty());
        let scan = RawScanRequest {
            context: None,
            start_key: range.start_key.clone(),
            end_key: next.map_or(&range.end_key, |next| &next.start_key).clone(),
            limit: request.each_limit,
            key_only: request.key_only,
            cf: request.cf.clone(),
            reverse: request.reverse,
        };
        kvs.extend(raw_scan(reader, &scan)?.kvs);
    }
    Ok(RawBatchScanResponse { kvs, ..RawBatchScanResponse::default() })
}

/// Returns the changes that write several pairs. If a key occurs twice, its last value wins.
pub fn raw_batch_put(request: &RawBatchPutRequest) -> Result<Vec<Modify>> {
    let cf = column_family(&request.cf)?;
    request.pairs.iter().try_for_each(|pair| check_key(&pair.key))?;
    let put = |pair: &KvPair| Modify::Put { cf, key: pair.key.clone(), value: pair.value.clone() };
    Ok(request.pairs.iter().map(put).collect())
}

/// Returns the changes that delete several keys.
pub fn raw_batch_delete(request: &RawBatchDeleteRequest) -> Result<Vec<Modify>> {
    let cf = column_family(&request.cf)?;
    request.keys.iter().try_for_each(|key| check_key(key))?;
    Ok(request.keys.iter().map(|key| Modify::Delete { cf, key: key.clone() }).collect())
}

/// Returns the change that deletes all keys from `start_key` (inclusive) to `end_key` (exclusive). An empty
/// bound means the region's bound. If `start_key` is not before `end_key`, there is nothing to delete.
pub fn raw_delete_range(request: &RawDeleteRangeRequest) -> Result<Vec<Modify>> {
    let cf = column_family(&request.cf)?;
    check_scan_key(&request.start_key)?;
    check_scan_key(&request.end_key)?;
    if !request.end_key.is_empty() && request.start_key >= request.end_key {
        return Ok(Vec::new());
    }
    Ok(vec![Modify::DeleteRange { cf, start: request.start_key.clone(), end: request.end_key.clone() }])
}

/// Compares a key's value with the one that the client expects (or its absence, with `previous_not_exist`),
/// and returns the write of the new value if they match. The response reports whether they matched, and the
/// previous value. To make the swap atomic, the caller must ensure that the key does not change between this
/// read and the write.
pub fn raw_compare_and_swap(
    reader: &dyn Reader,
    request: &RawCasRequest,
) -> Result<(RawCasResponse, Vec<Modify>)> {
    let cf = column_family(&request.cf)?;
    check_key(&request.key)?;
    let found = reader.get_cf(cf, &request.key)?;
    let expected = (!request.previous_not_exist).then_some(&request.previous_value);
    let succeed = found.as_ref() == expected;
    let modifies = if succeed {
        vec![Modify::Put { cf, key: request.key.clone(), value: request.value.clone() }]
    } else {
        Vec::new()
    };
    let response = RawCasResponse {
        succeed,
        previous_not_exist: found.is_none(),
        previous_value: found.unwrap_or_default(),
        ..RawCasResponse::default()
    };
    Ok((response, modifies))
}
