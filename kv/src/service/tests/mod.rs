//! Tests how the service connects handlers, latches and storage, with a storage that responds when the test
//! tells it to. The tests that grade part 1 of the course (`tests/cluster/src/unit/p1`) cover the handlers'
//! responses.

mod batches;
mod bounds;
mod latches;
mod limits;
mod one_phase;
mod one_phase_client;
mod pessimistic;
mod range_deletion;
mod txn;

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use proto::errorpb;
use proto::kvrpcpb::{
    Context, RawBatchPutRequest, RawCasRequest, RawCasResponse, RawDeleteRangeRequest, RawPutRequest,
    RawScanRequest,
};

use super::KvService;
use crate::engine::{Cf, MemEngine, Read};
use crate::storage::{Callback, Error, KeyRange, Modify, Reader, Result, StandaloneStorage, Storage};

/// A standalone storage that queues each call until the test serves it or makes it fail.
#[derive(Clone)]
struct ManualStorage {
    storage: Arc<StandaloneStorage>,
    waiting: Arc<Mutex<VecDeque<Call>>>,
    term: u64,
    /// If set, the storage hands out unconfirmed snapshots of this term.
    unconfirmed_term: Option<u64>,
    /// If set, the error with which writes are rejected before they wait for latches.
    write_rejection: Arc<Mutex<Option<Error>>>,
}

enum Call {
    Snapshot(Callback<Box<dyn Reader>>),
    Write(u64, Vec<Modify>, Callback<()>),
}

struct ReaderWithTerm(Box<dyn Reader>, u64);

impl Reader for ReaderWithTerm {
    fn get_cf(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        self.0.get_cf(cf, key)
    }

    fn scan_cf(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<crate::engine::Iter<'_>> {
        self.0.scan_cf(cf, start, end)
    }

    fn term(&self) -> u64 {
        self.1
    }
}

impl Storage for ManualStorage {
    fn async_snapshot(&self, _: &Context, callback: Callback<Box<dyn Reader>>) {
        self.waiting.lock().unwrap().push_back(Call::Snapshot(callback));
    }

    fn unconfirmed_snapshot(&self, _: &Context) -> Option<Box<dyn Reader>> {
        Some(Box::new(ReaderWithTerm(Box::new(self.storage.reader()), self.unconfirmed_term?)))
    }

    fn async_write(&self, _: &Context, guard_term: u64, modifies: Vec<Modify>, callback: Callback<()>) {
        self.waiting.lock().unwrap().push_back(Call::Write(guard_term, modifies, callback));
    }

    fn writable_range(&self, _: &Context) -> Result<KeyRange> {
        self.write_rejection.lock().unwrap().clone().map_or_else(|| Ok(KeyRange::default()), Err)
    }
}

impl ManualStorage {
    fn new(term: u64) -> (ManualStorage, MemEngine) {
        let engine = MemEngine::new();
        let storage = Arc::new(StandaloneStorage::new(Arc::new(engine.clone())));
        let (waiting, write_rejection) = Default::default();
        (ManualStorage { storage, waiting, term, unconfirmed_term: None, write_rejection }, engine)
    }

    /// Completes the oldest snapshot or write request that this mock storage is holding back. For a write,
    /// asserts that the service made it conditional on the Raft term `guard_term`.
    fn serve(&self, guard_term: u64) {
        let call = self.waiting.lock().unwrap().pop_front().expect("a call waits");
        match call {
            Call::Snapshot(callback) => {
                callback(Ok(Box::new(ReaderWithTerm(Box::new(self.storage.reader()), self.term))))
            }
            Call::Write(guard, modifies, callback) => {
                assert_eq!(guard, guard_term, "guard of a write");
                callback(self.storage.write(modifies));
            }
        }
    }

    fn fail(&self, error: Error) {
        let call = self.waiting.lock().unwrap().pop_front().expect("a call waits");
        match call {
            Call::Snapshot(callback) => callback(Err(error)),
            Call::Write(_, _, callback) => callback(Err(error)),
        }
    }

    fn waiting(&self) -> usize {
        self.waiting.lock().unwrap().len()
    }
}

fn swap(from: Option<&'static str>, to: &'static str) -> RawCasRequest {
    RawCasRequest {
        key: Bytes::from_static(b"k"),
        value: Bytes::from_static(to.as_bytes()),
        previous_not_exist: from.is_none(),
        previous_value: Bytes::from_static(from.unwrap_or_default().as_bytes()),
        ..RawCasRequest::default()
    }
}

/// A cell that receives the result of a request.
type Slot<T> = Arc<Mutex<Option<Result<T>>>>;

/// Returns a callback, and the slot in which it stores its result.
fn callback_slot<T: Send + 'static>() -> (Callback<T>, Slot<T>) {
    let slot = Arc::new(Mutex::new(None));
    let shared_slot = slot.clone();
    (
        Box::new(move |result| {
            assert!(shared_slot.lock().unwrap().replace(result).is_none(), "a second answer")
        }),
        slot,
    )
}

fn take_result<T>(slot: &Slot<T>) -> Result<T> {
    slot.lock().unwrap().take().expect("there is an answer")
}

#[test]
fn concurrent_swaps_of_one_key_are_serialized_and_one_fails() {
    let (storage, engine) = ManualStorage::new(7);
    let service = KvService::new(Arc::new(storage.clone()));
    let ((first, first_slot), (second, second_slot)) = (callback_slot(), callback_slot());
    service.raw_compare_and_swap(swap(None, "1"), first);
    service.raw_compare_and_swap(swap(None, "2"), second);
    assert_eq!(storage.waiting(), 1, "the second swap must not read before the first has written");
    storage.serve(7);
    assert_eq!(storage.waiting(), 1);
    assert!(first_slot.lock().unwrap().is_none(), "the answer came before the write");
    storage.serve(7);
    assert!(take_result(&first_slot).unwrap().succeed);
    storage.serve(7);
    let response: RawCasResponse = take_result(&second_slot).unwrap();
    assert!(!response.succeed && !response.previous_not_exist);
    assert_eq!(response.previous_value, "1");
    assert_eq!(engine.get(Cf::Default, b"k").unwrap().as_deref(), Some("1".as_bytes()));
    assert_eq!(storage.waiting(), 0);
    assert!(service.latches().is_empty());
}

#[test]
fn writes_wait_only_for_a_swap_of_the_same_key() {
    let (storage, _engine) = ManualStorage::new(7);
    let service = KvService::new(Arc::new(storage.clone()));
    service.raw_compare_and_swap(swap(None, "1"), callback_slot().0);
    let put = |key: &'static str| RawPutRequest { key: key.into(), ..RawPutRequest::default() };
    service.raw_put(put("k"), callback_slot().0);
    service.raw_delete_range(RawDeleteRangeRequest::default(), callback_slot().0);
    assert_eq!(storage.waiting(), 1, "a write passed a swap of the same key");
    service.raw_put(RawPutRequest { cf: "lock".to_owned(), ..put("k") }, callback_slot().0);
    assert_eq!(storage.waiting(), 2, "a write waits for a swap in another column family");
    storage.serve(7);
    storage.serve(0);
    storage.serve(7);
    // Serve the put, then the range deletion, which reads the existing keys and deletes them in the term of
    // that read.
    storage.serve(0);
    storage.serve(7);
    storage.serve(7);
    assert!(service.latches().is_empty());
}

#[test]
fn storage_failure_releases_the_latch_and_is_returned() {
    let (storage, _engine) = ManualStorage::new(7);
    let service = KvService::new(Arc::new(storage.clone()));
    let region =
        || Error::Region(Box::new(errorpb::Error { message: "elsewhere".to_owned(), ..Default::default() }));
    for serve_first in [false, true] {
        let (callback, slot) = callback_slot();
        service.raw_compare_and_swap(swap(None, "1"), callback);
        if serve_first {
            storage.serve(7);
        }
        storage.fail(region());
        assert_eq!(take_result(&slot).unwrap().region_error.unwrap().message, "elsewhere");
        assert!(service.latches().is_empty());
    }
    let (callback, slot) = callback_slot();
    service.raw_put(RawPutRequest { key: "k".into(), ..RawPutRequest::default() }, callback);
    storage.fail(Error::Engine("the disk is gone".to_owned()));
    assert!(matches!(take_result(&slot), Err(Error::Engine(_))));
    assert!(service.latches().is_empty());
}

#[test]
fn invalid_request_is_reported_in_the_error_field_if_the_response_has_one() {
    let (storage, _engine) = ManualStorage::new(0);
    let service = KvService::new(Arc::new(storage.clone()));
    let (callback, slot) = callback_slot();
    service.raw_put(RawPutRequest::default(), callback);
    assert_eq!(take_result(&slot).unwrap().error, "the key is empty");
    let (callback, slot) = callback_slot();
    service.raw_compare_and_swap(RawCasRequest { cf: "raft".to_owned(), ..swap(None, "1") }, callback);
    assert!(take_result(&slot).unwrap().error.contains("choose default, lock or write"));
    assert_eq!(storage.waiting(), 0, "a wrong write went further than here");
    let (callback, slot) = callback_slot();
    service.raw_scan(RawScanRequest::default(), callback);
    storage.serve(0);
    assert!(matches!(take_result(&slot), Err(Error::Invalid(_))));
    let (callback, slot) = callback_slot();
    service.raw_batch_put(RawBatchPutRequest::default(), callback);
    assert_eq!(take_result(&slot).unwrap().error, "", "a batch of nothing is done at once");
    assert!(service.latches().is_empty());
}

/// Starts `request` on a storage in term 5 that hands out unconfirmed snapshots of `unconfirmed_term`.
fn swap_unconfirmed(request: RawCasRequest, unconfirmed_term: u64) -> (ManualStorage, Slot<RawCasResponse>) {
    let storage = ManualStorage { unconfirmed_term: Some(unconfirmed_term), ..ManualStorage::new(5).0 };
    let (respond, response) = callback_slot();
    KvService::new(Arc::new(storage.clone())).raw_compare_and_swap(request, respond);
    (storage, response)
}

#[test]
fn a_write_is_the_only_confirmation_of_its_snapshot() {
    let (storage, response) = swap_unconfirmed(swap(None, "new"), 5);
    storage.serve(5);
    assert_eq!(storage.waiting(), 0);
    assert!(response.lock().unwrap().take().unwrap().unwrap().succeed);
}

#[test]
fn a_command_without_a_write_responds_only_if_its_term_is_confirmed() {
    for (term, is_stale) in [(5, false), (4, true)] {
        let (storage, response) = swap_unconfirmed(swap(Some("other"), "new"), term);
        assert!(response.lock().unwrap().is_none(), "the snapshot may be stale");
        storage.serve(0);
        let response = response.lock().unwrap().take().unwrap().unwrap();
        assert_eq!(response.region_error.is_some_and(|error| error.stale_command.is_some()), is_stale);
        assert!(!response.succeed);
    }
}
