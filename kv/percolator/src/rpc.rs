//! The requests that a store accepts, and their responses.

use proto::kvrpcpb::*;

/// A request that [`Cluster::send`](crate::Cluster::send) accepts.
pub trait Rpc: Into<Request> {
    /// The type of the store's response.
    type Response: TryFrom<Response, Error = Response>;
}

macro_rules! rpcs {
    ($($name:ident($request:ident) -> $response:ident;)*) => {
        /// Any request to a store.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Request {$(
            #[doc = concat!("A [`", stringify!($request), "`].")]
            $name($request),
        )*}

        /// Any response from a store.
        #[derive(Clone, Debug, PartialEq)]
        pub enum Response {$(
            #[doc = concat!("A [`", stringify!($response), "`].")]
            $name($response),
        )*}

        $(
            impl Rpc for $request {
                type Response = $response;
            }

            impl From<$request> for Request {
                fn from(request: $request) -> Request {
                    Request::$name(request)
                }
            }

            impl TryFrom<Response> for $response {
                type Error = Response;

                fn try_from(response: Response) -> Result<$response, Response> {
                    if let Response::$name(response) = response { Ok(response) } else { Err(response) }
                }
            }
        )*
    };
}

rpcs! {
    Get(GetRequest) -> GetResponse;
    Scan(ScanRequest) -> ScanResponse;
    Prewrite(PrewriteRequest) -> PrewriteResponse;
    Commit(CommitRequest) -> CommitResponse;
    BatchRollback(BatchRollbackRequest) -> BatchRollbackResponse;
    CheckTxnStatus(CheckTxnStatusRequest) -> CheckTxnStatusResponse;
    ResolveLock(ResolveLockRequest) -> ResolveLockResponse;
}
