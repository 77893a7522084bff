//! Classifies gRPC errors by whether the failed request may have taken effect.

use std::error::Error as _;

use kv::client::Failure;
use tonic::{Code, Status};

use crate::cause::describe;

/// How far a failed request is known to have got on its way to the store.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Reached {
    /// No connection was established, so nothing was sent.
    Nothing,
    /// The connection broke or timed out, so the request may or may not have arrived.
    Wire,
    /// The store received the request and returned this status.
    Connection,
}

/// Determines from a failed request's gRPC `status` how far the request got on its way to the store. A
/// transport error has a source error, whereas a status that the store sent has none.
fn how_far_request_got(status: &Status) -> Reached {
    let mut cause = status.source();
    if cause.is_none() {
        return Reached::Connection;
    }
    while let Some(error) = cause {
        if error.is::<tonic::ConnectError>() {
            return Reached::Nothing;
        }
        cause = error.source();
    }
    Reached::Wire
}

/// Classifies a failed request. Its outcome is unknown unless the error proves that it had no effect.
///
/// | what happened | gRPC status code | result |
/// |---|---|---|
/// | no connection was established | any | no effect; retry |
/// | the connection broke or timed out | any | unknown |
/// | the store responded | `InvalidArgument`, `Unimplemented`, `OutOfRange` | rejected before it was executed |
/// | the store responded | `ResourceExhausted` | for a read: no effect; retry |
/// | the store responded | any other | unknown |
///
/// The code proves nothing after a broken connection, because tonic then makes it up from the HTTP/2 error.
/// For example, a GOAWAY frame can become `ResourceExhausted`.
pub(super) fn classify(status: &Status, is_read: bool) -> Failure {
    let why = describe(status);
    match (how_far_request_got(status), status.code()) {
        (Reached::Nothing, _) => Failure::NoEffect(why),
        (Reached::Wire, _) => Failure::Unknown(why),
        // tonic returns `OutOfRange` for an oversized message. For a write, that can only be the request,
        // because its response is short.
        (Reached::Connection, Code::InvalidArgument | Code::Unimplemented | Code::OutOfRange) => {
            Failure::Rejected(why)
        }
        (Reached::Connection, Code::ResourceExhausted) if is_read => Failure::NoEffect(why),
        (
            Reached::Connection,
            Code::Ok
            | Code::Cancelled
            | Code::Unknown
            | Code::DeadlineExceeded
            | Code::NotFound
            | Code::AlreadyExists
            | Code::PermissionDenied
            | Code::ResourceExhausted
            | Code::FailedPrecondition
            | Code::Aborted
            | Code::Internal
            | Code::Unavailable
            | Code::DataLoss
            | Code::Unauthenticated,
        ) => Failure::Unknown(why),
    }
}

#[cfg(test)]
mod tests {
    use proto::kvrpcpb::RawPutRequest;
    use rpc::tikvpb::tikv_client::TikvClient;
    use tonic::transport::Endpoint;

    use super::*;

    const CODES: i32 = 17;

    fn is_proven(failure: &Failure) -> bool {
        matches!(failure, Failure::NoEffect(_) | Failure::Rejected(_))
    }

    #[test]
    fn a_store_proves_by_three_codes_that_a_write_did_nothing() {
        let proven = |is_read| {
            let codes = (0..CODES).map(Code::from_i32);
            let proven = codes.filter(|code| is_proven(&classify(&Status::new(*code, "told"), is_read)));
            proven.collect::<Vec<_>>()
        };
        assert_eq!(proven(false), [Code::InvalidArgument, Code::OutOfRange, Code::Unimplemented]);
        let of_reads =
            [Code::InvalidArgument, Code::ResourceExhausted, Code::OutOfRange, Code::Unimplemented];
        assert_eq!(proven(true), of_reads);
    }

    #[test]
    fn a_broken_connection_proves_nothing_whatever_its_code() {
        for code in (0..CODES).map(Code::from_i32) {
            let mut status = Status::new(code, "broken");
            status.set_source(std::sync::Arc::new(std::io::Error::other("the wire")));
            assert!(matches!(classify(&status, false), Failure::Unknown(_)), "{code:?}");
        }
    }

    #[tokio::test]
    async fn without_a_connection_nothing_was_sent() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        drop(listener);
        let channel = Endpoint::from_shared(address).unwrap().connect_lazy();
        let refused = TikvClient::new(channel).raw_put(RawPutRequest::default()).await.unwrap_err();
        assert!(matches!(classify(&refused, false), Failure::NoEffect(_)), "{refused:?}");
    }
}
