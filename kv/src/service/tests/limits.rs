//! Tests the service's limits on the resources that a client's requests can use.

use std::sync::Arc;

use bytes::Bytes;
use proptest::prelude::*;
use proto::errorpb;
use proto::kvrpcpb::{
    RawBatchDeleteRequest, RawBatchGetRequest, RawBatchPutRequest, RawCasRequest, RawDeleteRangeRequest,
    RawPutRequest, RawScanRequest, RawScanResponse,
};

use super::{ManualStorage, callback_slot, swap, take_result};
use crate::engine::{Cf, Engine, MemEngine, WriteBatch};
use crate::service::{KvService, LatchLimits, ResponseLimits, ServiceLimits};
use crate::storage::{Error, Result, StandaloneStorage};

const LIMITS: ServiceLimits = ServiceLimits {
    answer: ResponseLimits { bytes_max: 1000, pairs_max: 50 },
    answers_bytes_max: 100_000,
    write_bytes_max: 500,
    writes: LatchLimits { waiting_max: 3, bytes_max: 2000 },
};

fn key(n: usize) -> Bytes {
    format!("{n:04}").into()
}

/// Creates a service with one key for each element of `values`, which is the size of that key's value in
/// bytes.
fn service_with_values(values: &[usize], limits: ServiceLimits) -> KvService {
    let engine = MemEngine::new();
    let mut batch = WriteBatch::new();
    for (n, bytes) in values.iter().enumerate() {
        batch.put(Cf::Default, key(n), vec![b'v'; *bytes]);
    }
    engine.write(batch).unwrap();
    KvService::with_limits(Arc::new(StandaloneStorage::new(Arc::new(engine))), limits)
}

fn scan(service: &KvService, request: RawScanRequest) -> Result<RawScanResponse> {
    let (callback, slot) = callback_slot();
    service.raw_scan(request, callback);
    take_result(&slot)
}

/// Returns the number of key-value pairs that fit into one response, according to `error`. The error must be
/// the rejection of a scan that was too large. Its text gives the number as "ask for N or fewer".
fn suggested_limit(error: &Error) -> u32 {
    let Error::TooLarge(reason) = error else { panic!("{error:?}") };
    reason.split_once("ask for ").unwrap().1.split(' ').next().unwrap().parse().unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 200, failure_persistence: None, ..ProptestConfig::default() })]

    /// A scan returns either a complete response or an error, in both directions, with and without values.
    /// The error says how many key-value pairs to ask for instead. That number is the largest that fits into
    /// a response, so a client that follows the advice can read everything.
    #[test]
    fn scan_returns_a_complete_response_or_the_limit_that_fits(
        values in prop::collection::vec(0usize..400, 0..80),
        limit in 1u32..100,
        reverse: bool,
        key_only: bool,
    ) {
        let service = service_with_values(&values, LIMITS);
        let request = RawScanRequest { limit, reverse, key_only, ..RawScanRequest::default() };
        let mut sizes: Vec<usize> = values.iter().map(|bytes| 4 + if key_only { 0 } else { *bytes }).collect();
        if reverse {
            sizes.reverse();
        }
        sizes.truncate(limit as usize);
        let fits = |pairs: usize| pairs <= 1 || pairs <= 50 && sizes[..pairs].iter().sum::<usize>() <= 1000;
        match scan(&service, request.clone()) {
            Ok(response) => {
                prop_assert!(fits(sizes.len()), "too large an answer");
                let pair_sizes: Vec<usize> =
                    response.kvs.iter().map(|pair| pair.key.len() + pair.value.len()).collect();
                prop_assert_eq!(pair_sizes, sizes);
            }
            Err(error) => {
                let pairs = suggested_limit(&error);
                prop_assert!(!fits(sizes.len()) && fits(pairs as usize) && !fits(pairs as usize + 1));
                let retried = scan(&service, RawScanRequest { limit: pairs, ..request }).unwrap();
                prop_assert_eq!(retried.kvs.len(), pairs as usize);
            }
        }
        prop_assert_eq!(service.response_budget().used(), 0, "an answer that is gone still counts");
    }
}

#[test]
fn single_pair_is_returned_even_above_the_response_limit() {
    let service = service_with_values(&[5000, 5000], LIMITS);
    let response = scan(&service, RawScanRequest { limit: 1, ..RawScanRequest::default() }).unwrap();
    assert_eq!(response.kvs[0].value.len(), 5000);
    let error = scan(&service, RawScanRequest { limit: 2, ..RawScanRequest::default() }).unwrap_err();
    assert_eq!(suggested_limit(&error), 1);
}

#[test]
fn batch_get_returns_a_complete_response_or_is_rejected() {
    let service = service_with_values(&[90; 60], LIMITS);
    let get = |keys: Vec<Bytes>| {
        let (callback, slot) = callback_slot();
        service.raw_batch_get(RawBatchGetRequest { keys, ..RawBatchGetRequest::default() }, callback);
        take_result(&slot)
    };
    assert_eq!(get((0..10).map(key).collect()).unwrap().pairs.len(), 10);
    assert_eq!(suggested_limit(&get((0..11).map(key).collect()).unwrap_err()), 10);
    assert_eq!(suggested_limit(&get(vec![key(0); 50]).unwrap_err()), 10, "one key, again and again");
    let absent = get((100..150).map(key).collect()).unwrap();
    assert_eq!(absent.pairs.len(), 0, "keys that are not there take no room in the answer");
    assert_eq!(
        suggested_limit(&get((100..151).map(key).collect()).unwrap_err()),
        50,
        "but each is looked for"
    );
    let empty = service_with_values(&[0; 60], LIMITS);
    let (callback, slot) = callback_slot();
    let keys = (0..51).map(key).collect();
    empty.raw_batch_get(RawBatchGetRequest { keys, ..RawBatchGetRequest::default() }, callback);
    assert_eq!(suggested_limit(&take_result(&slot).unwrap_err()), 50, "pairs take memory beside their bytes");
}

#[test]
fn a_response_does_not_keep_the_block_that_a_short_pair_was_read_from() {
    let block = Bytes::from(vec![b'k'; 100_000]);
    let (engine, mut batch) = (MemEngine::new(), WriteBatch::new());
    batch.put(Cf::Default, block.slice(..4), block.slice(4..10));
    engine.write(batch).unwrap();
    let service = KvService::with_limits(Arc::new(StandaloneStorage::new(Arc::new(engine))), LIMITS);
    let (callback, slot) = callback_slot();
    service.raw_batch_get(RawBatchGetRequest { keys: vec!["kkkk".into()], ..Default::default() }, callback);
    let mut pairs = take_result(&slot).unwrap().pairs;
    for key_only in [false, true] {
        pairs
            .extend(scan(&service, RawScanRequest { limit: 1, key_only, ..Default::default() }).unwrap().kvs);
    }
    drop(service);
    assert!(block.is_unique() && pairs.len() == 3, "{pairs:?}");
}

#[test]
fn total_response_memory_is_bounded_until_responses_are_dropped() {
    let service = service_with_values(&[900], ServiceLimits { answers_bytes_max: 5000, ..LIMITS });
    let request = RawScanRequest { limit: 1, ..RawScanRequest::default() };
    let mut reservations = Vec::new();
    let rejection = loop {
        let caller = service.cancel_guard();
        let response = scan(&service.with_cancel_guard(&caller), request.clone()).unwrap();
        if let Some(error) = response.region_error {
            break error;
        }
        assert!(caller.response_reservation().bytes() > 900);
        reservations.push(caller.response_reservation());
        assert!(reservations.len() < 6, "nothing is ever refused");
    };
    assert!(rejection.server_is_busy.is_some(), "{rejection:?}");
    assert!(!reservations.is_empty() && service.response_budget().used() <= 5000);
    reservations.pop();
    assert!(scan(&service, request).unwrap().region_error.is_none(), "what is gone has made room");
    reservations.clear();
    assert_eq!(service.response_budget().used(), 0);
}

#[test]
fn write_larger_than_a_raft_entry_is_rejected_before_it_is_queued() {
    let (storage, _engine) = ManualStorage::new(0);
    let service = KvService::with_limits(Arc::new(storage.clone()), LIMITS);
    let long_value = Bytes::from(vec![b'v'; 300]);
    let pair = |key: &'static str| proto::kvrpcpb::KvPair {
        key: key.into(),
        value: long_value.clone(),
        error: None,
    };
    let mut errors: Vec<Option<errorpb::Error>> = Vec::new();
    let (callback, slot) = callback_slot();
    service.raw_put(
        RawPutRequest { key: "k".into(), value: vec![b'v'; 500].into(), ..RawPutRequest::default() },
        callback,
    );
    errors.push(take_result(&slot).unwrap().region_error);
    let (callback, slot) = callback_slot();
    service.raw_batch_put(
        RawBatchPutRequest { pairs: vec![pair("a"), pair("b")], ..RawBatchPutRequest::default() },
        callback,
    );
    errors.push(take_result(&slot).unwrap().region_error);
    let (callback, slot) = callback_slot();
    service.raw_batch_delete(
        RawBatchDeleteRequest { keys: vec![long_value.clone(); 2], ..RawBatchDeleteRequest::default() },
        callback,
    );
    errors.push(take_result(&slot).unwrap().region_error);
    let (callback, slot) = callback_slot();
    service.raw_compare_and_swap(RawCasRequest { value: vec![b'v'; 500].into(), ..swap(None, "") }, callback);
    errors.push(take_result(&slot).unwrap().region_error);
    let (callback, slot) = callback_slot();
    service.raw_batch_delete(
        RawBatchDeleteRequest { keys: vec!["k".into(); 100], ..RawBatchDeleteRequest::default() },
        callback,
    );
    errors.push(take_result(&slot).unwrap().region_error);
    for error in errors {
        assert!(error.as_ref().is_some_and(|error| error.raft_entry_too_large.is_some()), "{error:?}");
    }
    assert_eq!(storage.waiting(), 0);
    assert!(service.latches().is_empty());
}

#[test]
fn write_to_a_non_leader_is_rejected_before_it_is_queued() {
    let (storage, _engine) = ManualStorage::new(0);
    let service = KvService::new(Arc::new(storage.clone()));
    let put = || RawPutRequest { key: "k".into(), ..RawPutRequest::default() };
    // The write at the old leader never gets a response.
    service.raw_put(put(), callback_slot().0);
    let not_leader = errorpb::Error {
        message: "elsewhere".to_owned(),
        not_leader: Some(errorpb::NotLeader::default()),
        ..errorpb::Error::default()
    };
    *storage.write_rejection.lock().unwrap() = Some(Error::Region(Box::new(not_leader)));
    let (callback, slot) = callback_slot();
    service.raw_put(put(), callback);
    assert!(take_result(&slot).unwrap().region_error.unwrap().not_leader.is_some());
    let (callback, slot) = callback_slot();
    service.raw_compare_and_swap(swap(None, "1"), callback);
    assert!(take_result(&slot).unwrap().region_error.unwrap().not_leader.is_some());
    let (callback, slot) = callback_slot();
    service.raw_delete_range(RawDeleteRangeRequest::default(), callback);
    assert!(take_result(&slot).unwrap().region_error.unwrap().not_leader.is_some());
    assert_eq!((storage.waiting(), service.latches().len()), (1, 1));
}

#[test]
fn queued_writes_are_bounded_and_cancellation_frees_their_slots() {
    let (storage, engine) = ManualStorage::new(0);
    let service = KvService::with_limits(Arc::new(storage.clone()), LIMITS);
    let put = |value: &'static str| RawPutRequest {
        key: "k".into(),
        value: value.into(),
        ..RawPutRequest::default()
    };
    service.raw_put(put("first"), callback_slot().0);
    let callers = [service.cancel_guard(), service.cancel_guard(), service.cancel_guard()];
    for caller in &callers {
        service.with_cancel_guard(caller).raw_put(put("waits"), callback_slot().0);
    }
    let (callback, slot) = callback_slot();
    service.raw_put(put("refused"), callback);
    let error = take_result(&slot).unwrap().region_error.unwrap();
    assert!(error.server_is_busy.is_some(), "{error:?}");
    drop(callers);
    let (callback, slot) = callback_slot();
    service.raw_put(put("last"), callback);
    assert_eq!(service.latches().len(), 2, "those whose callers have gone still wait");
    storage.serve(0);
    storage.serve(0);
    take_result(&slot).unwrap();
    assert_eq!(storage.waiting(), 0);
    use crate::engine::Read;
    assert_eq!(engine.get(Cf::Default, b"k").unwrap().as_deref(), Some("last".as_bytes()));
    // The byte limit: writes to other keys do not wait for a latch, but still count against the memory limit.
    for n in 0..3 {
        let value = vec![b'v'; 450].into();
        service.raw_put(RawPutRequest { key: key(n), value, ..RawPutRequest::default() }, callback_slot().0);
    }
    let (callback, slot) = callback_slot();
    service.raw_put(
        RawPutRequest { key: key(3), value: vec![b'v'; 450].into(), ..RawPutRequest::default() },
        callback,
    );
    assert!(take_result(&slot).unwrap().region_error.unwrap().server_is_busy.is_some());
    assert_eq!(storage.waiting(), 3);
}

#[test]
fn started_write_completes_after_its_caller_cancels() {
    let (storage, engine) = ManualStorage::new(0);
    let service = KvService::new(Arc::new(storage.clone()));
    let caller = service.cancel_guard();
    service
        .with_cancel_guard(&caller)
        .raw_put(RawPutRequest { key: "k".into(), ..RawPutRequest::default() }, callback_slot().0);
    drop(caller);
    assert_eq!(service.latches().len(), 1);
    storage.serve(0);
    use crate::engine::Read;
    assert!(engine.get(Cf::Default, b"k").unwrap().is_some());
    assert!(service.latches().is_empty());
}
