//! Turns the result that a request's callback receives into a gRPC response, and records its metrics.

use std::time::Instant;

use kv::service::{KvService, settle};
use kv::storage::{Callback, Error};
use proto::errorpb;
use proto::kvrpcpb::*;
use tokio::sync::oneshot;
use tonic::{Code, Response, Status};

use super::Service;
use super::admission::Admit;
use super::read_pools::{Keys, Way};
use crate::metrics::TxnCounters;

/// Serves one request, and records the outcome in the metrics of the RPC `name`. Checks that the request is
/// allowed, passes it to `start`, which is the `KvService` method that executes it, and waits for the result.
/// `way` selects the threads on which the request runs.
///
/// The request is abandoned after the timeout of `service`. If the client has set a shorter deadline
/// (`grpc-timeout`), tonic drops this future at that deadline. In both cases, a write that still waits for
/// its latches is cancelled, but one that has got further may take effect.
///
/// The memory of the response is reserved in the store's budget. The reservation is attached to the response
/// as a tonic extension, and [`super::response_memory`] holds it until the response has been sent.
pub(super) async fn answer<R: Admit, A: Answer>(
    service: &Service,
    way: &Way,
    name: &str,
    request: R,
    start: fn(&KvService, R, Callback<A>),
) -> Result<Response<A>, Status> {
    let (metrics, timeout) = (&service.metrics, service.timeout);
    let began = Instant::now();
    let (sender, receiver) = oneshot::channel();
    let (caller, finishing) = (way.kv.caller(), request.access().finishing());
    let answered = async {
        let access = request.access();
        if let Some(admission) = &service.admission
            && let Err(rejection) = admission.admit(access).await
        {
            return Ok(settle(Err(rejection.into())));
        }
        let kv = if access.is_transactional() { &way.txn } else { &way.kv };
        let place = way.enter().await;
        let callback = move |result| {
            drop(place);
            // Sending fails only if the request was cancelled or has timed out.
            let _ = sender.send(result);
        };
        start(
            &kv.for_caller(&caller).with_lock_hints(service.lock_hints.clone()),
            request,
            Box::new(callback),
        );
        receiver.await
    };
    let answer = match tokio::time::timeout(timeout, answered).await {
        Ok(Ok(Ok(answer))) => Ok(answer),
        // The metrics record only the repeated request.
        Ok(Ok(Err(error @ Error::TooLarge(_)))) if way.is_trial => return Err(status(&error)),
        Ok(Ok(Err(error))) => Err(status(&error)),
        Ok(Err(_)) => {
            Err(Status::unavailable("the store is stopping: a write may or may not have taken effect"))
        }
        Err(_) => Err(Status::deadline_exceeded(format!(
            "the request timed out after {} ms: a write may or may not take effect",
            timeout.as_millis()
        ))),
    };
    if let Some(start_ts) = finishing.filter(|_| !answer.as_ref().is_ok_and(Answer::keeps_locks)) {
        service.lock_waits.wake(start_ts);
    }
    let requests = metrics.of(name);
    requests.took.observe(began.elapsed());
    match &answer {
        Ok(answer) if answer.region_error().is_some() => requests.region_errors.add(1),
        Ok(answer) if !answer.is_refusal(&metrics.txn) => {}
        Err(status) if matches!(status.code(), Code::InvalidArgument | Code::OutOfRange) => {
            requests.invalid.add(1)
        }
        _ => requests.errors.add(1),
    }
    let mut response = Response::new(answer?);
    let charge = caller.answer_charge();
    if charge.bytes() > 0 {
        response.extensions_mut().insert(charge);
    }
    Ok(response)
}

/// Serves a batch get. A request with few keys is first tried on the current thread. If it has many keys, or
/// its response turns out to be large, it runs on a blocking thread.
pub(super) async fn answer_batch_get<R: Admit + Keys + Clone, A: Answer>(
    service: &Service,
    name: &str,
    request: R,
    start: fn(&KvService, R, Callback<A>),
) -> Result<Response<A>, Status> {
    if let Some(way) = service.ways.trial(&request) {
        match answer(service, way, name, request.clone(), start).await {
            Err(status) if status.code() == Code::OutOfRange => {}
            response => return response,
        }
    }
    answer(service, service.ways.scan(&request), name, request, start).await
}

/// Converts a request's error into a gRPC status. This is for errors that the response message has no field
/// to report.
pub(super) fn status(error: &Error) -> Status {
    match error {
        Error::Invalid(why) => Status::invalid_argument(why),
        // tonic uses the same code for a request that is too large.
        Error::TooLarge(why) => Status::out_of_range(why),
        Error::Engine(why) => {
            Status::unavailable(format!("the store is stopping after a storage error: {why}"))
        }
        Error::Region(error) => Status::unavailable(&error.message),
        Error::Undetermined(_) => Status::unavailable(error.to_string()),
    }
}

/// A response that can be classified for the metrics.
pub(super) trait Answer: kv::service::Response {
    /// Returns the region error, after which the client retries or contacts another store.
    fn region_error(&self) -> Option<&errorpb::Error>;
    /// Returns whether the response reports an error other than a region error. Also adds the locks and write
    /// conflicts that it reports to the counters `txn`.
    fn is_refusal(&self, txn: &TxnCounters) -> bool;
    /// Returns `true` if this response proves that its request released no lock, so that the requests which
    /// wait for a lock need not be woken.
    fn keeps_locks(&self) -> bool {
        false
    }
}

macro_rules! answers {
    ($($answer:ident $(, $error:ident)?;)*) => {$(
        impl Answer for $answer {
            fn region_error(&self) -> Option<&errorpb::Error> {
                self.region_error.as_ref()
            }

            fn is_refusal(&self, _txn: &TxnCounters) -> bool {
                $(if !self.$error.is_empty() { return true; })?
                false
            }
        }
    )*};
}

/// Implements `Answer` for the responses to transactional requests.
macro_rules! txn_answers {
    ($($answer:ident, |$found:ident| $errors:expr;)*) => {$(
        impl Answer for $answer {
            fn region_error(&self) -> Option<&errorpb::Error> {
                self.region_error.as_ref()
            }

            fn is_refusal(&self, txn: &TxnCounters) -> bool {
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

answers! {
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

txn_answers! {
    GetResponse, |answer| answer.error.iter();
    BatchGetResponse, |answer| answer.error.iter().chain(answer.pairs.iter().filter_map(|pair| pair.error.as_deref()));
    ScanResponse, |answer| answer.error.iter().chain(answer.pairs.iter().filter_map(|pair| pair.error.as_deref()));
    PrewriteResponse, |answer| answer.errors.iter();
    FullPrewriteResponse, |answer| answer.errors.iter();
    PessimisticLockResponse, |answer| answer.errors.iter();
    PessimisticRollbackResponse, |answer| answer.errors.iter();
    CommitResponse, |answer| answer.error.iter();
    BatchRollbackResponse, |answer| answer.error.iter();
    ScanLockResponse, |answer| answer.error.iter();
    TxnHeartBeatResponse, |answer| answer.error.iter();
    CleanupResponse, |answer| answer.error.iter();
}

impl Answer for CheckTxnStatusResponse {
    fn keeps_locks(&self) -> bool {
        self.action() == Action::NoAction
    }

    fn region_error(&self) -> Option<&errorpb::Error> {
        self.region_error.as_ref()
    }

    fn is_refusal(&self, txn: &TxnCounters) -> bool {
        txn.expired.add(u64::from(matches!(
            self.action(),
            Action::TtlExpireRollback | Action::TtlExpirePessimisticRollback
        )));
        self.error.is_some()
    }
}

impl Answer for ResolveLockResponse {
    fn region_error(&self) -> Option<&errorpb::Error> {
        self.region_error.as_ref()
    }

    fn is_refusal(&self, txn: &TxnCounters) -> bool {
        txn.resolved.add(u64::from(self.error.is_none() && self.region_error.is_none()));
        self.error.is_some()
    }
}
