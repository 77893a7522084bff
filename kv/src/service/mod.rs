//! The key-value service: validates and executes client requests, independently of the network layer.
//!
//! | file | contents |
//! |---|---|
//! | `raw.rs`, `raw_batch.rs` | raw requests, as pure functions that use a reader or return a list of changes |
//! | `txn.rs` | transactional requests, which run the pure functions in [`crate::txn`] |
//! | `txn_requests.rs` | the keys and the validation of each transactional write |
//! | `one_phase.rs`, `committing.rs` | one-phase commit, and the reads that wait for it |
//! | `lock_hints.rs` | reading past the locks of transactions whose outcome the client knows |
//! | `garbage.rs` | the GC safe point, and deletion of old versions |
//! | `check.rs` | validation of request fields |
//! | `write.rs` | admission checks for writes, and the latches that each write needs |
//! | `pieces.rs`, `delete_range.rs`, `lock_batches.rs` | changing or deleting a key range in batches |
//! | `latches.rs` | latches, which make a read followed by a write atomic |
//! | `read_then_write.rs` | the snapshot and the write of a command that holds latches |
//! | `bounded.rs`, `budget.rs` | size limits for each response, and for all responses together |
//! | `limits.rs` | the memory limits for requests and responses |
//! | `caller.rs` | cancellation of a request whose client disconnects |
//! | `message.rs` | conversion of errors into response fields |
//! | `mod.rs` | [`KvService`], which combines these parts |
//!
//! The service never blocks: every response is delivered through a callback, on the thread that completes the
//! request. All memory that a client can make the store use has a limit in bytes ([`ServiceLimits`]). A
//! request that would exceed a limit is rejected before its data is kept.

mod bounded;
mod budget;
mod caller;
pub mod check;
mod committing;
mod delete_range;
mod garbage;
mod latches;
mod limits;
mod lock_batches;
mod lock_hints;
mod message;
mod one_phase;
mod pieces;
pub mod raw;
pub mod raw_batch;
mod read_then_write;
mod txn;
mod txn_requests;
mod write;

pub use bounded::{BoundedReader, Projection, ResponseLimits, ResponseMeter};
pub use budget::{MemoryBudget, Reservation};
pub use caller::CancelGuard;
pub use garbage::SafePoint;
pub use latches::{CommandId, LatchGuard, LatchLimits, LatchSet, LatchTableFull, Latches};
pub use limits::ServiceLimits;
pub use lock_hints::LockHints;
pub use message::{Request, Response, TxnResponse, into_response};
pub use one_phase::TimestampOracle;
pub use txn_requests::finished_txns;

use std::sync::Arc;

use proto::kvrpcpb::{
    Context, RawBatchDeleteRequest, RawBatchDeleteResponse, RawBatchGetRequest, RawBatchGetResponse,
    RawBatchPutRequest, RawBatchPutResponse, RawBatchScanRequest, RawBatchScanResponse, RawCasRequest,
    RawCasResponse, RawDeleteRangeRequest, RawDeleteRangeResponse, RawDeleteRequest, RawDeleteResponse,
    RawGetRequest, RawGetResponse, RawPutRequest, RawPutResponse, RawScanRequest, RawScanResponse,
};

use crate::engine::Cf;
use crate::storage::{Callback, Modify, Reader, Result, Storage};
use bounded::busy;
use caller::{RequestState, cancellable, cancelled_error};
use committing::CommittingKeys;
use delete_range::deletions;
use pieces::{BatchLimits, RangeTask};
use read_then_write::read_then_write;
use write::Admitted;

/// The service that handles raw and transactional client requests. All connections of a server share it, and
/// clones share the latches.
///
/// A callback receives `Ok` whenever the response message can express the outcome: region errors are in
/// `region_error`, and the error for an invalid request is in `error`. Otherwise the callback receives one of
/// these errors:
///
/// - [`crate::storage::Error::Invalid`], which becomes the gRPC status `InvalidArgument`.
/// - [`crate::storage::Error::TooLarge`], which becomes `OutOfRange`.
/// - [`crate::storage::Error::Undetermined`]: whether the request took effect is unknown.
/// - [`crate::storage::Error::Engine`]: the store is about to stop, and whether a write took effect is
///   unknown.
#[derive(Clone)]
pub struct KvService {
    storage: Arc<dyn Storage>,
    limits: ServiceLimits,
    latches: Latches,
    response_budget: MemoryBudget,
    safe_point: SafePoint,
    committing: CommittingKeys,
    oracle: Option<Arc<dyn TimestampOracle>>,
    request_state: Option<Arc<RequestState>>,
    lock_hints: Option<Arc<LockHints>>,
}

impl KvService {
    /// Creates a service on top of `storage`, with the default limits.
    pub fn new(storage: Arc<dyn Storage>) -> KvService {
        KvService::with_limits(storage, ServiceLimits::default())
    }

    /// Creates a service on top of `storage`, with the given limits.
    pub fn with_limits(storage: Arc<dyn Storage>, limits: ServiceLimits) -> KvService {
        let latches = Latches::new(limits.writes);
        let response_budget = MemoryBudget::new(limits.answers_bytes_max);
        let (safe_point, committing) = (SafePoint::default(), CommittingKeys::default());
        KvService {
            storage,
            limits,
            latches,
            response_budget,
            safe_point,
            committing,
            oracle: None,
            request_state: None,
            lock_hints: None,
        }
    }

    /// Returns a service that shares this one's latches and its memory budget for responses, but accesses the
    /// data through `storage`. Both storages must hold the same data.
    pub fn with_storage(&self, storage: Arc<dyn Storage>) -> KvService {
        KvService { storage, ..self.clone() }
    }

    /// Returns a service like this one, except that it rejects a response with more than `bytes_max` bytes of
    /// keys and values. It cannot raise the limit.
    pub fn with_response_bytes_max(&self, bytes_max: u64) -> KvService {
        let mut service = self.clone();
        service.limits.answer.bytes_max = bytes_max.min(self.limits.answer.bytes_max);
        service
    }

    /// Returns the storage that this service reads and writes.
    pub fn storage(&self) -> Arc<dyn Storage> {
        self.storage.clone()
    }

    /// Creates the cancellation handle for one request. Pass it to [`KvService::with_cancel_guard`].
    pub fn cancel_guard(&self) -> CancelGuard {
        CancelGuard::new(self.latches.clone(), &self.response_budget)
    }

    /// Returns a clone of the service for handling one request. The request is
    /// cancelled if `guard` is dropped, and the memory of its response counts against the store's limit
    /// until then.
    ///
    /// Requests on a service that was not obtained from this function are never cancelled. Their responses
    /// count against the limit only until the response callback returns.
    pub fn with_cancel_guard(&self, guard: &CancelGuard) -> KvService {
        KvService { request_state: Some(guard.state()), ..self.clone() }
    }

    /// Returns this service, changed so that its transactional reads pass the locks that `lock_hints` lists.
    pub fn with_lock_hints(self, lock_hints: Option<Arc<LockHints>>) -> KvService {
        KvService { lock_hints, ..self }
    }

    /// Returns the memory budget that all responses in flight share.
    pub fn response_budget(&self) -> &MemoryBudget {
        &self.response_budget
    }

    /// Returns the latch table that this service's writes use.
    pub fn latches(&self) -> &Latches {
        &self.latches
    }

    /// Reads one raw key. See [`raw::raw_get`].
    pub fn raw_get(&self, request: RawGetRequest, respond: Callback<RawGetResponse>) {
        self.read(request, Projection::Pairs, raw::raw_get, respond);
    }

    /// Scans a range of raw keys. See [`raw::raw_scan`].
    pub fn raw_scan(&self, request: RawScanRequest, respond: Callback<RawScanResponse>) {
        let projection = if request.key_only { Projection::Keys } else { Projection::Pairs };
        // A backup scans the locks to find unfinished commits, and one-phase commits have none.
        let blocking = if request.cf == Cf::Lock.name() { self.committing.all() } else { Vec::new() };
        self.after_one_phase_commits(&request.context(), blocking, respond, move |service, respond| {
            service.read(request, projection, raw::raw_scan, respond);
        });
    }

    /// Reads several raw keys. See [`raw_batch::raw_batch_get`].
    pub fn raw_batch_get(&self, request: RawBatchGetRequest, respond: Callback<RawBatchGetResponse>) {
        match self.limits.answer.check_keys(request.keys.len()) {
            Ok(()) => self.read(request, Projection::Pairs, raw_batch::raw_batch_get, respond),
            Err(error) => respond(Err(error)),
        }
    }

    /// Scans several ranges of raw keys. See [`raw_batch::raw_batch_scan`].
    pub fn raw_batch_scan(&self, request: RawBatchScanRequest, respond: Callback<RawBatchScanResponse>) {
        let projection = if request.key_only { Projection::Keys } else { Projection::Pairs };
        match self.limits.answer.check_keys(request.ranges.len()) {
            Ok(()) => self.read(request, projection, raw_batch::raw_batch_scan, respond),
            Err(error) => respond(Err(error)),
        }
    }

    /// Writes one raw key. See [`raw::raw_put`].
    pub fn raw_put(&self, request: RawPutRequest, respond: Callback<RawPutResponse>) {
        self.write(&request, raw::raw_put, respond);
    }

    /// Deletes one raw key. See [`raw::raw_delete`].
    pub fn raw_delete(&self, request: RawDeleteRequest, respond: Callback<RawDeleteResponse>) {
        self.write(&request, raw::raw_delete, respond);
    }

    /// Writes several raw keys. See [`raw_batch::raw_batch_put`].
    pub fn raw_batch_put(&self, request: RawBatchPutRequest, respond: Callback<RawBatchPutResponse>) {
        self.write(&request, raw_batch::raw_batch_put, respond);
    }

    /// Deletes several raw keys. See [`raw_batch::raw_batch_delete`].
    pub fn raw_batch_delete(
        &self,
        request: RawBatchDeleteRequest,
        respond: Callback<RawBatchDeleteResponse>,
    ) {
        self.write(&request, raw_batch::raw_batch_delete, respond);
    }

    /// Deletes a range of raw keys. See [`raw_batch::raw_delete_range`]. A large range is deleted in batches,
    /// so the deletion is not atomic: after any error, including a region error, part of the range may
    /// already be deleted.
    pub fn raw_delete_range(
        &self,
        request: RawDeleteRangeRequest,
        respond: Callback<RawDeleteRangeResponse>,
    ) {
        let context = request.context();
        let admitted = raw_batch::raw_delete_range(&request)
            .and_then(|modifies| write::admit(&*self.storage, &self.limits, &context, modifies));
        let admitted = match admitted {
            Ok(Some(admitted)) => admitted,
            Ok(None) => return respond(Ok(RawDeleteRangeResponse::default())),
            Err(error) => return respond(into_response(Err(error))),
        };
        let (storage, request_state) = (self.storage.clone(), self.request_state.clone());
        let max = BatchLimits::within(self.limits.write_bytes_max);
        self.acquire_latches(admitted, respond, move |modifies, latches, respond| {
            let Some(Modify::DeleteRange { cf, start, end }) = modifies.into_iter().next() else {
                unreachable!("raw_delete_range returns one DeleteRange, and admission keeps it");
            };
            let next_batch = deletions(cf, start, end, max);
            let (latches, done, should_continue) =
                (Some(latches), empty_response(respond), is_still_awaited(request_state));
            RangeTask { storage, context, next_batch, latches, done, should_continue }.run();
        });
    }

    /// Atomically compares and swaps a raw key. See [`raw_batch::raw_compare_and_swap`].
    ///
    /// No other write can come between the read and the write. On this store, the request holds the key's
    /// latch from before the read until the write completes. Another store could write the key only by
    /// becoming the leader. That would change the Raft term, and the swap fails if the term has changed since
    /// the read.
    pub fn raw_compare_and_swap(&self, request: RawCasRequest, respond: Callback<RawCasResponse>) {
        let admitted = match write::admit_swap(&*self.storage, &self.limits, &request) {
            Ok(admitted) => admitted,
            Err(error) => return respond(into_response(Err(error))),
        };
        let (storage, meter) = (self.storage.clone(), self.meter(Projection::Pairs));
        self.acquire_latches(admitted, respond, move |_, latches, respond| {
            let context = request.context();
            let compute_write = move |reader: Box<dyn Reader>| {
                raw_batch::raw_compare_and_swap(&BoundedReader::new(reader, meter), &request)
            };
            read_then_write(storage, context, latches, compute_write, respond);
        });
    }

    fn read<Q: Request, A: Response>(
        &self,
        request: Q,
        projection: Projection,
        handler: fn(&dyn Reader, &Q) -> Result<A>,
        respond: Callback<A>,
    ) {
        let meter = self.meter(projection);
        self.read_snapshot(&request.context(), respond, move |reader| {
            let reader = BoundedReader::new(reader, meter);
            let result = handler(&reader, &request)?;
            reader.check_limits()?;
            Ok(result)
        });
    }

    /// Serves a read request: takes a snapshot of the region in `context`, calls `read` to compute the
    /// response from it, and passes the result to `respond`. Skips `read` if the request has been cancelled
    /// by then.
    fn read_snapshot<A: Response>(
        &self,
        context: &Context,
        respond: Callback<A>,
        read: impl FnOnce(Box<dyn Reader>) -> Result<A> + Send + 'static,
    ) {
        let request_state = self.request_state.clone();
        let callback = move |reader: Result<Box<dyn Reader>>| {
            if request_state.as_ref().is_some_and(|request_state| request_state.is_cancelled()) {
                return respond(Err(cancelled_error()));
            }
            let result = reader.and_then(|reader| read(cancellable(reader, request_state)));
            respond(into_response(result));
        };
        self.storage.async_snapshot(context, Box::new(callback));
    }

    fn write<Q: Request, A: Response>(
        &self,
        request: &Q,
        handler: fn(&Q) -> Result<Vec<Modify>>,
        respond: Callback<A>,
    ) {
        let context = request.context();
        let admitted = handler(request)
            .and_then(|modifies| write::admit(&*self.storage, &self.limits, &context, modifies));
        let admitted = match admitted {
            Ok(Some(admitted)) => admitted,
            Ok(None) => return respond(Ok(A::default())),
            Err(error) => return respond(into_response(Err(error))),
        };
        let storage = self.storage.clone();
        self.acquire_latches(admitted, respond, move |modifies, latches, respond| {
            let done = empty_response(respond);
            let callback = move |result: Result<()>| {
                drop(latches);
                done(result);
            };
            storage.async_write(&context, 0, modifies, Box::new(callback));
        });
    }

    /// Waits in the background until a validated write has the latches of its keys, and then calls `run`.
    ///
    /// `admitted` holds the write's changes and names the latches that it needs. `respond` is the callback
    /// that sends the response. `run` receives the changes, the guard that holds the latches, and `respond`.
    ///
    /// If the latch table is full, responds with `ServerIsBusy` instead.
    fn acquire_latches<A: Response>(
        &self,
        admitted: Admitted,
        respond: Callback<A>,
        run: impl FnOnce(Vec<Modify>, LatchGuard, Callback<A>) + Send + 'static,
    ) {
        let Admitted { latch_set, bytes, modifies } = admitted;
        let queued = self.latches.acquire(latch_set, bytes, move |latches| match latches {
            Ok(latches) => run(modifies, latches, respond),
            Err(LatchTableFull) => respond(into_response(Err(busy(
                "too many writes, or too many bytes, are waiting for latches",
            )))),
        });
        if let (Some(id), Some(request_state)) = (queued, &self.request_state) {
            request_state.on_queued(id);
        }
    }

    /// Creates a `ResponseMeter`, which counts the size of one response against the size limits and the
    /// store's memory budget. `projection` says whether the response includes keys and values, or only keys.
    fn meter(&self, projection: Projection) -> ResponseMeter {
        let reservation = self.request_state.as_ref().map_or_else(
            || Arc::new(self.response_budget.new_reservation()),
            |request_state| request_state.response_reservation(),
        );
        ResponseMeter::new(self.limits.answer, projection, reservation)
    }
}

/// Returns a callback that sends an empty response on success, and the error otherwise.
fn empty_response<A: Response>(respond: Callback<A>) -> Callback<()> {
    Box::new(move |result| respond(into_response(result.map(|()| A::default()))))
}

/// Returns a function that reports whether the client is still waiting for the response.
fn is_still_awaited(request_state: Option<Arc<RequestState>>) -> Box<dyn Fn() -> bool + Send> {
    Box::new(move || !request_state.as_ref().is_some_and(|request_state| request_state.is_cancelled()))
}

#[cfg(test)]
mod tests;
