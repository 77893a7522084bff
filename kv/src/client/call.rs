//! Requests that go to the leader of one region.

use proto::errorpb;
use proto::kvrpcpb::*;
use proto::tikvpb::{batch_commands_request as requests, batch_commands_response as responses};

use crate::service::KvService;
use crate::storage::Callback;

/// A request to the leader of a region.
pub trait Call: prost::Message + Clone + 'static {
    /// What comes back.
    type Answer: prost::Message + Default + 'static;

    /// Where the network delivers it.
    const PATH: &'static str;
    /// Whether it changes nothing, so that it may be repeated.
    const IS_READ: bool;
    /// Whether a second time leaves the same as the first, and is answered in the same way.
    const MAY_REPEAT: bool;

    /// Says which region is meant.
    fn set_context(&mut self, context: Context);

    /// This request as one of many that share a stream. Itself, if it has a stream of its own: the protocol has no place for it, or it asks
    /// for so much that others would have to wait for their answers.
    ///
    /// # Errors
    /// The request.
    fn into_command(self) -> Result<requests::request::Cmd, Self>;

    /// The answer to one of many; `None` if it is that to another kind of request.
    fn from_command(answer: responses::response::Cmd) -> Option<Self::Answer>;

    /// Has a store serve it.
    fn serve(self, service: &KvService, answer: Callback<Self::Answer>);

    /// Why this was not the right place for it, if it was not.
    fn take_region_error(answer: &mut Self::Answer) -> Option<errorpb::Error>;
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
    ($($request:ident $answer:ident $method:ident $name:literal $is_read:literal $may_repeat:literal $($cmd:ident)?;)*) => {$(
        impl Call for $request {
            type Answer = $answer;
            const PATH: &'static str = concat!("/tikvpb.Tikv/", $name);
            const IS_READ: bool = $is_read;
            const MAY_REPEAT: bool = $may_repeat;

            fn set_context(&mut self, context: Context) {
                self.context = Some(context);
            }

            fn into_command(self) -> Result<requests::request::Cmd, Self> {
                as_command!(self $($cmd)?)
            }

            fn from_command(answer: responses::response::Cmd) -> Option<$answer> {
                match answer {
                    $(responses::response::Cmd::$cmd(answer) => Some(answer),)?
                    _ => None,
                }
            }

            fn serve(self, service: &KvService, answer: Callback<$answer>) {
                service.$method(self, answer);
            }

            fn take_region_error(answer: &mut $answer) -> Option<errorpb::Error> {
                answer.region_error.take()
            }
        }
    )*};
}

// Request, answer, method; name on the wire; changes nothing; may be repeated; name on a stream with others.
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
    ResolveLockRequest ResolveLockResponse kv_resolve_lock "KvResolveLock" false true ResolveLock;
}
