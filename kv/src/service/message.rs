//! Traits that all request and response messages implement, and the conversion of errors into responses.

use proto::errorpb;
use proto::kvrpcpb::*;

use crate::storage::{Error, Result};
use crate::txn;

/// A request for one region.
pub trait Request: Send + 'static {
    /// Returns the request's context: the target region, and the epoch and peer that the client has cached
    /// for it.
    fn context(&self) -> Context;
}

/// A response to a [`Request`].
pub trait Response: Default + Send + 'static {
    /// Builds a response with a region error, which tells the client to retry, possibly on another region or
    /// store.
    fn of_region_error(error: errorpb::Error) -> Self;

    /// Builds a response that tells the client that its request is invalid.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the message has no error field. The server then returns the gRPC status
    /// `InvalidArgument`.
    fn of_invalid(reason: String) -> Result<Self>;
}

/// Converts the result of a request into a response, moving an error into the response's error fields where
/// possible.
///
/// # Errors
/// Returns the original error if the response has no field for it.
pub fn into_response<R: Response>(result: Result<R>) -> Result<R> {
    match result {
        Err(Error::Region(error)) => Ok(R::of_region_error(*error)),
        Err(Error::Invalid(reason)) => R::of_invalid(reason),
        result => result,
    }
}

/// A response to a transactional request.
pub trait TxnResponse: Response {
    /// Builds a response that carries a key error, such as a lock or a write conflict.
    fn of_key_error(error: KeyError) -> Self;
}

/// Converts the result of a transaction command into a response, moving a key error into the response.
///
/// # Errors
/// Returns a storage error unchanged.
pub fn into_txn_response<R: TxnResponse>(result: txn::Result<R>) -> Result<R> {
    match result {
        Ok(response) => Ok(response),
        Err(txn::Error::Key(error)) => Ok(R::of_key_error(*error)),
        Err(txn::Error::Storage(error)) => Err(error),
    }
}

macro_rules! requests {
    ($($name:ident)*) => {$(
        impl Request for $name {
            fn context(&self) -> Context {
                self.context.clone().unwrap_or_default()
            }
        }
    )*};
}

macro_rules! responses {
    (with error: $($name:ident)*) => {$(
        impl Response for $name {
            fn of_region_error(error: errorpb::Error) -> $name {
                $name { region_error: Some(error), ..$name::default() }
            }

            fn of_invalid(why: String) -> Result<$name> {
                Ok($name { error: why, ..$name::default() })
            }
        }
    )*};
    (without error: $($name:ident)*) => {$(
        impl Response for $name {
            fn of_region_error(error: errorpb::Error) -> $name {
                $name { region_error: Some(error), ..$name::default() }
            }

            fn of_invalid(why: String) -> Result<$name> {
                Err(Error::Invalid(why))
            }
        }
    )*};
}

/// Implements [`Response`] and [`TxnResponse`] for transactional response types, so that a `KeyError` can be
/// turned into a response.
///
/// Each entry has the form `Type { field: wrap }`:
///
/// - `Type` is the response type.
/// - `field` is the field of the response that receives the error.
/// - `wrap` is a function that converts the `KeyError` to the type of that field, such as a list of errors.
///
/// An entry may have a second `field: wrap`, which also puts the error into the response's key-value pairs.
macro_rules! txn_responses {
    ($($name:ident { $field:ident: $wrap:path $(, $pairs:ident: $as_pair:path)? })*) => {$(
        impl Response for $name {
            fn of_region_error(error: errorpb::Error) -> $name {
                $name { region_error: Some(error), ..$name::default() }
            }

            fn of_invalid(why: String) -> Result<$name> {
                Ok($name::of_key_error(KeyError { abort: why, ..KeyError::default() }))
            }
        }

        impl TxnResponse for $name {
            fn of_key_error(error: KeyError) -> $name {
                $name { $($pairs: $as_pair(&error),)? $field: $wrap(error), ..$name::default() }
            }
        }
    )*};
}

requests! {
    RawGetRequest RawPutRequest RawDeleteRequest RawScanRequest RawBatchGetRequest RawBatchPutRequest
    RawBatchDeleteRequest RawDeleteRangeRequest RawCasRequest RawBatchScanRequest
    GetRequest BatchGetRequest ScanRequest PrewriteRequest CommitRequest BatchRollbackRequest CheckTxnStatusRequest
    ResolveLockRequest ScanLockRequest TxnHeartBeatRequest CleanupRequest DeleteRangeRequest
    PessimisticLockRequest PessimisticRollbackRequest
}
responses! { with error:
    RawGetResponse RawPutResponse RawDeleteResponse RawBatchPutResponse RawBatchDeleteResponse
    RawDeleteRangeResponse RawCasResponse DeleteRangeResponse UnsafeDestroyRangeResponse
}
responses! { without error: RawScanResponse RawBatchGetResponse RawBatchScanResponse }

/// Returns a list with one empty key-value pair that carries `error`. TiKV's official clients look for errors
/// only in the pairs of a response, and would otherwise treat the response as an empty result.
fn as_pair(error: &KeyError) -> Vec<KvPair> {
    vec![KvPair { error: Some(Box::new(error.clone())), ..KvPair::default() }]
}

fn as_list(error: KeyError) -> Vec<KeyError> {
    vec![error]
}

txn_responses! {
    GetResponse { error: Some }
    BatchGetResponse { error: Some, pairs: as_pair }
    ScanResponse { error: Some, pairs: as_pair }
    PrewriteResponse { errors: as_list }
    FullPrewriteResponse { errors: as_list }
    PessimisticLockResponse { errors: as_list }
    PessimisticRollbackResponse { errors: as_list }
    CommitResponse { error: Some }
    BatchRollbackResponse { error: Some }
    CheckTxnStatusResponse { error: Some }
    ResolveLockResponse { error: Some }
    ScanLockResponse { error: Some }
    TxnHeartBeatResponse { error: Some }
    CleanupResponse { error: Some }
}
