//! Turns the result that a request's callback receives into a gRPC response, and records its metrics.

use std::time::Instant;

use kv::service::{KvService, into_response};
use kv::storage::{Callback, Error};
use proto::errorpb;
use proto::kvrpcpb::*;
use tokio::sync::oneshot;
use tonic::{Code, Response, Status};

use super::Service;
use super::admission::HasAccess;
use super::read_pools::{KeyCount, Pool};
use crate::key_format::Rejection;
use crate::metrics::TxnCounters;

pub(super) type Reply<T> = Result<Response<T>, Status>;

/// Serves one request, and records the outcome in the metrics of the RPC `name`. Checks that the request is
/// allowed, passes it to `start`, which is the `KvService` method that executes it, and waits for the result.
/// `pool` selects the threads on which the request runs.
///
/// The request is abandoned after the timeout of `service`. If the client has set a shorter deadline
/// (`grpc-timeout`), tonic drops this future at that deadline. In both cases, a write that still waits for
/// its latches is cancelled, but one that has got further may take effect. After the first timeout, the response
/// says which.
///
/// The memory of the response is reserved in the store's budget. The reservation is attached to the response
/// as a tonic extension, and [`super::response_memory`] holds it until the response has been sent.
pub(super) async fn execute<R: HasAccess, A: MeteredResponse>(
    service: &Service,
    pool: &Pool,
    name: &str,
    request: R,
    start: fn(&KvService, R, Callback<A>),
) -> Result<Response<A>, Status> {
    let (metrics, timeout) = (&service.metrics, service.timeout);
    let start_time = Instant::now();
    let (sender, receiver) = oneshot::channel();
    let (cancel_guard, releasing_txn) = (pool.kv.cancel_guard(), request.access().releasing_txn());
    let mut has_started = false;
    let execution = async {
        let access = request.access();
        if let Some(admission) = &service.admission
            && let Err(rejection) = admission.admit(service.caller, access).await
        {
            return Ok(into_response(Err(rejection.into())));
        }
        let kv = if access.is_transactional() { &pool.txn } else { &pool.kv };
        let permit = pool.acquire_permit().await;
        let callback = move |result| {
            drop(permit);
            // Sending fails only if the request was cancelled or has timed out.
            let _ = sender.send(result);
        };
        has_started = true;
        start(
            &kv.with_cancel_guard(&cancel_guard).with_lock_hints(service.lock_hints.clone()),
            request,
            Box::new(callback),
        );
        receiver.await
    };
    let result = match tokio::time::timeout(timeout, execution).await {
        Ok(Ok(Ok(response))) => Ok(response),
        // The metrics record only the repeated request.
        Ok(Ok(Err(error @ Error::TooLarge(_)))) if pool.is_small_batch_get => return Err(status(&error)),
        Ok(Ok(Err(error))) => Err(status(&error)),
        Ok(Err(_)) => {
            Err(Status::unavailable("the store is stopping: a write may or may not have taken effect"))
        }
        Err(_) if !has_started || cancel_guard.cancel() => {
            let reason =
                format!("the request has waited for {} ms, and was not executed", timeout.as_millis());
            into_response(Err(Rejection::Unavailable(reason).into())).map_err(|error| status(&error))
        }
        Err(_) => Err(Status::deadline_exceeded(format!(
            "the request timed out after {} ms: a write may or may not take effect",
            timeout.as_millis()
        ))),
    };
    if let Some(start_ts) = releasing_txn.filter(|_| !result.as_ref().is_ok_and(MeteredResponse::keeps_locks))
    {
        service.lock_waits.wake(start_ts);
    }
    let requests = metrics.of(name);
    requests.took.observe(start_time.elapsed());
    match &result {
        Ok(response) if response.region_error().is_some() => requests.region_errors.add(1),
        Ok(response) if !response.record_errors(&metrics.txn) => {}
        Err(status) if matches!(status.code(), Code::InvalidArgument | Code::OutOfRange) => {
            requests.invalid.add(1)
        }
        _ => requests.errors.add(1),
    }
    let mut response = Response::new(result?);
    let reservation = cancel_guard.response_reservation();
    if reservation.bytes() > 0 {
        response.extensions_mut().insert(reservation);
    }
    Ok(response)
}

/// Serves a batch get. A request with few keys is first tried on the current thread. If it has many keys, or
/// its response turns out to be large, it runs on a blocking thread.
pub(super) async fn execute_batch_get<R: HasAccess + KeyCount + Clone, A: MeteredResponse>(
    service: &Service,
    name: &str,
    request: R,
    start: fn(&KvService, R, Callback<A>),
) -> Result<Response<A>, Status> {
    if let Some(pool) = service.pools.small_batch_get(&request) {
        match execute(service, pool, name, request.clone(), start).await {
            Err(status) if status.code() == Code::OutOfRange => {}
            response => return response,
        }
    }
    execute(service, service.pools.scan(&request), name, request, start).await
}

/// Returns the reply to a request that the store rejects.
pub(super) fn reject<A: kv::service::Response>(rejection: Rejection) -> Reply<A> {
    into_response(Err(rejection.into())).map(Response::new).map_err(|error| status(&error))
}

/// Converts a request's error into a gRPC status. This is for errors that the response message has no field
/// to report.
pub(super) fn status(error: &Error) -> Status {
    match error {
        Error::Invalid(reason) => Status::invalid_argument(reason),
        // tonic uses the same code for a request that is too large.
        Error::TooLarge(reason) => Status::out_of_range(reason),
        Error::Engine(reason) => {
            Status::unavailable(format!("the store is stopping after a storage error: {reason}"))
        }
        Error::Region(error) => Status::unavailable(&error.message),
        Error::Undetermined(reason) => {
            Status::unavailable(format!("{reason}: a write may or may not take effect"))
        }
    }
}

/// A response that can be classified for the metrics.
pub(super) trait MeteredResponse: kv::service::Response {
    /// Returns the region error, after which the client retries or contacts another store.
    fn region_error(&self) -> Option<&errorpb::Error>;
    /// Returns whether the response reports an error other than a region error. Also adds the locks and write
    /// conflicts that it reports to the counters `txn`.
    fn record_errors(&self, txn: &TxnCounters) -> bool;
    /// Returns `true` if this response proves that its request released no lock, so that the requests which
    /// wait for a lock need not be woken.
    fn keeps_locks(&self) -> bool {
        false
    }
}

macro_rules! raw_responses {
    ($($response:ident $(, $error:ident)?;)*) => {$(
        impl MeteredResponse for $response {
            fn region_error(&self) -> Option<&errorpb::Error> {
                self.region_error.as_ref()
            }

            fn record_errors(&self, _txn: &TxnCounters) -> bool {
                $(if !self.$error.is_empty() { return true; })?
                false
            }
        }
    )*};
}

/// Implements `MeteredResponse` for the responses to transactional requests.
macro_rules! txn_responses {
    ($($response:ident, |$found:ident| $errors:expr;)*) => {$(
        impl MeteredResponse for $response {
            fn region_error(&self) -> Option<&errorpb::Error> {
                self.region_error.as_ref()
            }

            fn record_errors(&self, txn: &TxnCounters) -> bool {
                let $found = self;
                $errors.fold(false, |_, error| {
                    txn.locked.add(u64::from(error.locked.is_some()));
                    txn.conflicts.add(u64::from(error.conflict.is_some()));
                    true
                })
            }
        }
    )*};
}

raw_responses! {
    RawGetResponse, error;
    RawPutResponse, error;
    RawDeleteResponse, error;
    RawScanResponse;
    RawBatchGetResponse;
    RawBatchPutResponse, error;
    RawBatchDeleteResponse, error;
    RawDeleteRangeResponse, error;
    RawCasResponse, error;
    RawBatchScanResponse;
    DeleteRangeResponse, error;
}

txn_responses! {
    GetResponse, |response| response.error.iter();
    BatchGetResponse, |response| response.error.iter().chain(response.pairs.iter().filter_map(|pair| pair.error.as_deref()));
    ScanResponse, |response| response.error.iter().chain(response.pairs.iter().filter_map(|pair| pair.error.as_deref()));
    PrewriteResponse, |response| response.errors.iter();
    FullPrewriteResponse, |response| response.errors.iter();
    PessimisticLockResponse, |response| response.errors.iter();
    PessimisticRollbackResponse, |response| response.errors.iter();
    CommitResponse, |response| response.error.iter();
    BatchRollbackResponse, |response| response.error.iter();
    ScanLockResponse, |response| response.error.iter();
    TxnHeartBeatResponse, |response| response.error.iter();
    CleanupResponse, |response| response.error.iter();
}

impl MeteredResponse for CheckTxnStatusResponse {
    fn keeps_locks(&self) -> bool {
        self.action() == Action::NoAction
    }

    fn region_error(&self) -> Option<&errorpb::Error> {
        self.region_error.as_ref()
    }

    fn record_errors(&self, txn: &TxnCounters) -> bool {
        txn.expired.add(u64::from(matches!(
            self.action(),
            Action::TtlExpireRollback | Action::TtlExpirePessimisticRollback
        )));
        self.error.is_some()
    }
}

impl MeteredResponse for ResolveLockResponse {
    fn region_error(&self) -> Option<&errorpb::Error> {
        self.region_error.as_ref()
    }

    fn record_errors(&self, txn: &TxnCounters) -> bool {
        txn.resolved.add(u64::from(self.error.is_none() && self.region_error.is_none()));
        self.error.is_some()
    }
}
