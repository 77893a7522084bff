//! Classifies gRPC errors by whether the failed request may have taken effect.

use std::error::Error as _;

use kv::client::Failure;
use tonic::{Code, Status};

use crate::cause::describe;

/// How far a failed request is known to have got on its way to the store.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Delivery {
    /// No connection was established, so nothing was sent.
    NotSent,
    /// The connection broke or timed out, so the request may or may not have arrived.
    Interrupted,
    /// The store received the request and returned this status.
    Responded,
}

/// Determines from a failed request's gRPC `status` how far the request got on its way to the store. A
/// transport error has a source error, whereas a status that the store sent has none.
fn delivery_of(status: &Status) -> Delivery {
    let mut cause = status.source();
    if cause.is_none() {
        return Delivery::Responded;
    }
    while let Some(error) = cause {
        if error.is::<tonic::ConnectError>() {
            return Delivery::NotSent;
        }
        cause = error.source();
    }
    Delivery::Interrupted
}

/// Classifies a failed request. Its outcome is unknown unless the error proves that it had no effect.
///
/// | what happened | gRPC status code | result |
/// |---|---|---|
/// | no connection was established | any | no effect; retry |
/// | the connection broke or timed out | any | unknown |
/// | the store responded | `InvalidArgument`, `Unimplemented`, `OutOfRange` | rejected before it was executed |
/// | the store responded | `ResourceExhausted` | not executed for lack of memory; retry |
/// | the store responded | any other | unknown |
///
/// The code proves nothing after a broken connection, because tonic then makes it up from the HTTP/2 error.
/// For example, a GOAWAY frame can become `ResourceExhausted`.
pub(super) fn classify(status: &Status) -> Failure {
    let reason = describe(status);
    match (delivery_of(status), status.code()) {
        (Delivery::NotSent, _) => Failure::NoEffect(reason),
        (Delivery::Interrupted, _) => Failure::Unknown(reason),
        // tonic returns `OutOfRange` for an oversized message. For a write, that can only be the request,
        // because its response is short.
        (Delivery::Responded, Code::InvalidArgument | Code::Unimplemented | Code::OutOfRange) => {
            Failure::Rejected(reason)
        }
        (Delivery::Responded, Code::ResourceExhausted) => Failure::NoEffect(reason),
        (
            Delivery::Responded,
            Code::Ok
            | Code::Cancelled
            | Code::Unknown
            | Code::DeadlineExceeded
            | Code::NotFound
            | Code::AlreadyExists
            | Code::PermissionDenied
            | Code::FailedPrecondition
            | Code::Aborted
            | Code::Internal
            | Code::Unavailable
            | Code::DataLoss
            | Code::Unauthenticated,
        ) => Failure::Unknown(reason),
    }
}

/// Returns whether a call has failed because the server is shutting its connection down, and says that it accepts only
/// earlier calls. A call that it has accepted fails with another error.
pub(super) fn is_excluded_by_goaway(status: &Status) -> bool {
    let mut causes = std::iter::successors(status.source(), |&cause| cause.source());
    let error = causes.find_map(|cause| cause.downcast_ref::<h2::Error>());
    error.is_some_and(|error| {
        error.is_go_away() && error.is_remote() && error.reason() == Some(h2::Reason::NO_ERROR)
    })
}

/// Classifies the requests without a response on a `BatchCommands` stream that has ended with `status`.
pub(super) fn classify_stream_end(status: &Status) -> Failure {
    match classify(status) {
        // A store that stops reading a stream first responds to every request that it has started.
        no_effect @ Failure::NoEffect(_) if delivery_of(status) == Delivery::Responded => no_effect,
        // The other codes may also describe a response that this client could not read.
        _ => Failure::Unknown(describe(status)),
    }
}

#[cfg(test)]
mod tests {
    use proto::kvrpcpb::RawPutRequest;
    use rpc::tikvpb::tikv_client::TikvClient;
    use tonic::transport::Endpoint;

    use super::*;

    const CODES: i32 = 17;

    fn had_no_effect(failure: &Failure) -> bool {
        matches!(failure, Failure::NoEffect(_) | Failure::Rejected(_))
    }

    #[test]
    fn only_four_status_codes_prove_that_a_request_had_no_effect() {
        let no_effect_codes = |classify: fn(&Status) -> Failure| {
            let codes = (0..CODES).map(Code::from_i32);
            Vec::from_iter(codes.filter(|code| had_no_effect(&classify(&Status::new(*code, "reason")))))
        };
        let codes = [Code::InvalidArgument, Code::ResourceExhausted, Code::OutOfRange, Code::Unimplemented];
        assert_eq!(no_effect_codes(classify), codes);
        assert_eq!(no_effect_codes(classify_stream_end), [Code::ResourceExhausted]);
    }

    #[test]
    fn broken_connection_has_an_unknown_outcome_for_every_status_code() {
        for code in (0..CODES).map(Code::from_i32) {
            let mut status = Status::new(code, "broken");
            status.set_source(std::sync::Arc::new(std::io::Error::other("the wire")));
            assert!(matches!(classify(&status), Failure::Unknown(_)), "{code:?}");
        }
    }

    #[tokio::test]
    async fn failure_to_connect_is_classified_as_no_effect() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        drop(listener);
        let channel = Endpoint::from_shared(address).unwrap().connect_lazy();
        let status = TikvClient::new(channel).raw_put(RawPutRequest::default()).await.unwrap_err();
        assert!(matches!(classify(&status), Failure::NoEffect(_)), "{status:?}");
    }
}
