//! Requests that go to the leader of one region.

use bytes::{Buf, BufMut};
use prost::encoding::{DecodeContext, WireType};
use prost::{DecodeError, Message};
use proto::errorpb;
use proto::kvrpcpb::*;
use proto::tikvpb::{batch_commands_request as requests, batch_commands_response as responses};

use crate::service::KvService;
use crate::storage::Callback;

/// A request to the leader of a region.
pub trait Call: Message + Clone + 'static {
    /// The response type for this request.
    type Answer: Message + Default + 'static;

    /// The gRPC method path of this request.
    const PATH: &'static str;
    /// Whether the request is read-only, so that a failed attempt cannot have changed any data.
    const IS_READ: bool;
    /// Whether an immediate repetition of the request has no further effect. A repeated raw write can still
    /// undo another client's write.
    const MAY_REPEAT: bool;

    /// Sets the context, which addresses the request to a region and peer.
    fn set_context(&mut self, context: Context);

    /// Converts the request into a command for the shared `BatchCommands` stream.
    ///
    /// # Errors
    /// Returns the request itself if it must be sent as a separate RPC, either because `BatchCommands` does
    /// not support it, or because it can be large enough to delay other responses.
    fn into_command(self) -> Result<requests::request::Cmd, Self>;

    /// Extracts this request's response from a `BatchCommands` response. Returns `None` if that is a response
    /// of another type.
    fn from_command(response: responses::response::Cmd) -> Option<Self::Answer>;

    /// Calls the method of `service` that handles this request, in the same process and without gRPC. The
    /// callback `response` receives the response.
    fn serve(self, service: &KvService, response: Callback<Self::Answer>);

    /// Removes and returns the region error of a response, if it has one.
    fn take_region_error(response: &mut Self::Answer) -> Option<errorpb::Error>;
}

macro_rules! as_command {
    ($request:ident) => {
        Err($request)
    };
    ($request:ident $cmd:ident) => {
        Ok(requests::request::Cmd::$cmd(Box::new($request)))
    };
}

macro_rules! calls {
    ($($request:ident $response:ident $method:ident $name:literal $is_read:literal $may_repeat:literal $($cmd:ident)?;)*) => {$(
        impl Call for $request {
            type Answer = $response;
            const PATH: &'static str = concat!("/tikvpb.Tikv/", $name);
            const IS_READ: bool = $is_read;
            const MAY_REPEAT: bool = $may_repeat;

            fn set_context(&mut self, context: Context) {
                self.context = Some(context);
            }

            fn into_command(self) -> Result<requests::request::Cmd, Self> {
                as_command!(self $($cmd)?)
            }

            fn from_command(response: responses::response::Cmd) -> Option<$response> {
                match response {
                    $(responses::response::Cmd::$cmd(response) => Some($response::from(response)),)?
                    _ => None,
                }
            }

            fn serve(self, service: &KvService, response: Callback<$response>) {
                service.$method(self, response);
            }

            fn take_region_error(response: &mut $response) -> Option<errorpb::Error> {
                response.region_error.take()
            }
        }
    )*};
}

// Columns: request, response, service method, gRPC method, `IS_READ`, `MAY_REPEAT`, and the variant in
// `BatchCommands`, if any.
calls! {
    RawGetRequest RawGetResponse raw_get "RawGet" true true RawGet;
    RawPutRequest RawPutResponse raw_put "RawPut" false true RawPut;
    RawBatchPutRequest RawBatchPutResponse raw_batch_put "RawBatchPut" false true;
    RawDeleteRequest RawDeleteResponse raw_delete "RawDelete" false true RawDelete;
    RawScanRequest RawScanResponse raw_scan "RawScan" true true;
    RawCasRequest RawCasResponse raw_compare_and_swap "RawCompareAndSwap" false false;
    GetRequest GetResponse kv_get "KvGet" true true Get;
    BatchGetRequest BatchGetResponse kv_batch_get "KvBatchGet" true true BatchGet;
    ScanRequest ScanResponse kv_scan "KvScan" true true;
    ScanLockRequest ScanLockResponse kv_scan_lock "KvScanLock" true true;
    PrewriteRequest PrewriteResponse kv_prewrite "KvPrewrite" false true Prewrite;
    CommitRequest CommitResponse kv_commit "KvCommit" false true Commit;
    BatchRollbackRequest BatchRollbackResponse kv_batch_rollback "KvBatchRollback" false true BatchRollback;
    CheckTxnStatusRequest CheckTxnStatusResponse kv_check_txn_status "KvCheckTxnStatus" false true CheckTxnStatus;
    TxnHeartBeatRequest TxnHeartBeatResponse kv_txn_heart_beat "KvTxnHeartBeat" false true;
    PessimisticLockRequest PessimisticLockResponse kv_pessimistic_lock "KvPessimisticLock" false true;
    PessimisticRollbackRequest PessimisticRollbackResponse kv_pessimistic_rollback "KVPessimisticRollback" false true;
    DeleteRangeRequest DeleteRangeResponse kv_delete_range "KvDeleteRange" false true;
    ResolveLockRequest ResolveLockResponse kv_resolve_lock "KvResolveLock" false true ResolveLock;
}

/// A prewrite whose response tells whether the store has committed the transaction in one phase. On the wire,
/// it is an ordinary `PrewriteRequest`.
#[derive(Clone)]
pub(super) struct PrewriteOrCommit(pub PrewriteRequest);

impl Call for PrewriteOrCommit {
    type Answer = FullPrewriteResponse;
    const PATH: &'static str = PrewriteRequest::PATH;
    const IS_READ: bool = false;
    const MAY_REPEAT: bool = true;

    fn set_context(&mut self, context: Context) {
        self.0.set_context(context);
    }

    fn into_command(self) -> Result<requests::request::Cmd, Self> {
        self.0.into_command().map_err(PrewriteOrCommit)
    }

    fn from_command(response: responses::response::Cmd) -> Option<FullPrewriteResponse> {
        if let responses::response::Cmd::Prewrite(response) = response { Some(response) } else { None }
    }

    fn serve(self, service: &KvService, response: Callback<FullPrewriteResponse>) {
        service.kv_prewrite_or_commit(self.0, response);
    }

    fn take_region_error(response: &mut FullPrewriteResponse) -> Option<errorpb::Error> {
        response.region_error.take()
    }
}

impl Message for PrewriteOrCommit {
    fn encode_raw(&self, buf: &mut impl BufMut) {
        self.0.encode_raw(buf);
    }

    fn merge_field(
        &mut self,
        number: u32,
        wire_type: WireType,
        buf: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        self.0.merge_field(number, wire_type, buf, context)
    }

    fn encoded_len(&self) -> usize {
        self.0.encoded_len()
    }

    fn clear(&mut self) {
        self.0.clear();
    }
}
