//! What a failed request may have done.

use std::error::Error as _;

use kv::client::Failure;
use tonic::{Code, Status};

/// How far a request came that failed.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Reached {
    /// There was no connection: not a byte of it was sent.
    Nothing,
    /// The connection broke, or time was up: it may have arrived, or not.
    Wire,
    /// The store, whose words these are.
    Store,
}

/// Errors of a connection come from whatever broke it; a status that a store sent has no other cause.
fn reached(status: &Status) -> Reached {
    let mut cause = status.source();
    if cause.is_none() {
        return Reached::Store;
    }
    while let Some(error) = cause {
        if error.is::<tonic::ConnectError>() {
            return Reached::Nothing;
        }
        cause = error.source();
    }
    Reached::Wire
}

/// What a failed request may have done: unknown, unless the error proves that it did nothing.
///
/// | reached | code | verdict |
/// |---|---|---|
/// | nothing | any | no effect, try again |
/// | the wire | any: tonic makes them of HTTP/2's, and `ResourceExhausted` of any GOAWAY that says so | unknown |
/// | the store | `InvalidArgument`, `Unimplemented`, `OutOfRange` | refused: said before the request is looked into |
/// | the store | `ResourceExhausted` | no effect, if it was a read: try again |
/// | the store | any other | unknown |
pub(super) fn verdict(status: &Status, is_read: bool) -> Failure {
    let why = status.message().to_owned();
    match (reached(status), status.code()) {
        (Reached::Nothing, _) => Failure::NoEffect(why),
        (Reached::Wire, _) => Failure::Unknown(why),
        // `OutOfRange` is tonic's for a request that is too long; answers to writes are short.
        (Reached::Store, Code::InvalidArgument | Code::Unimplemented | Code::OutOfRange) => {
            Failure::Rejected(why)
        }
        (Reached::Store, Code::ResourceExhausted) if is_read => Failure::NoEffect(why),
        (
            Reached::Store,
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
            let proven = codes.filter(|code| is_proven(&verdict(&Status::new(*code, "told"), is_read)));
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
            assert!(matches!(verdict(&status, false), Failure::Unknown(_)), "{code:?}");
        }
    }

    #[tokio::test]
    async fn without_a_connection_nothing_was_sent() {
        let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        drop(listener);
        let channel = Endpoint::from_shared(address).unwrap().connect_lazy();
        let refused = TikvClient::new(channel).raw_put(RawPutRequest::default()).await.unwrap_err();
        assert!(matches!(verdict(&refused, false), Failure::NoEffect(_)), "{refused:?}");
    }
}
