//! Implements the gRPC service `tikvpb.Tikv`. A macro generates its methods from a table of request types.
//!
//! The service has two layers. A store serves the outer one, `checked::Tikv`, which rejects requests that set
//! unsupported fields ([`rpc::fields`]). It passes all other requests to the inner one, `Tikv`, which
//! executes them.

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use kv::service::KvService;
use proto::kvrpcpb::*;
use proto::raft_serverpb::{Done, RaftMessage, SnapshotChunk};
use proto::tikvpb::batch_commands_request::request::Cmd as Command;
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;
use proto::tikvpb::{
    BatchCommandsRequest, BatchCommandsResponse, CoprocessorRejection, KeyRejection, TextRejection,
};
use rpc::checked::tikv_server as checked;
use rpc::fields::Checked;
use rpc::tikvpb::tikv_server::Tikv;
use tonic::{Request, Response, Status, Streaming};

use super::Service;
use super::answer::{answer, answer_batch_get, status};
use super::chunks::{AcceptsChunks, ChunkedBody, Listing};
use super::commands::{Commands, Outcome, outcome, rejection};
use super::streams::RaftStreams;

type Reply<T> = Result<Response<T>, Status>;
type Batches = BoxStream<'static, Result<BatchCommandsResponse, Status>>;

impl Service {
    /// Serves a request for pessimistic locks. If another transaction holds a lock on one of the keys, waits
    /// a limited time for its release.
    async fn lock(&self, request: PessimisticLockRequest) -> Reply<PessimisticLockResponse> {
        let way = self.ways.by_keys(&request);
        let attempt =
            || answer(self, way, "KvPessimisticLock", request.clone(), KvService::kv_pessimistic_lock);
        self.lock_waits.run(&request, attempt).await
    }

    /// Serves a `BatchCommands` stream.
    fn batches(&self, request: Request<Streaming<Checked<BatchCommandsRequest>>>) -> Response<Batches> {
        let chunks = AcceptsChunks::of(&request);
        let commands = Commands::new(self.clone(), request);
        if chunks.is_none() {
            return Response::new(commands.boxed());
        }
        let mut response = Response::new(stream::empty().boxed());
        response.extensions_mut().insert(ChunkedBody::new(commands.into_chunks()));
        response
    }

    /// Serves a prewrite. If the request asks for one-phase commit and that is possible, also commits the
    /// transaction.
    async fn prewrite(&self, request: PrewriteRequest) -> Reply<FullPrewriteResponse> {
        let (way, start_ts) = (self.ways.by_keys(&request), request.start_version);
        let response = answer(self, way, "KvPrewrite", request, KvService::kv_prewrite_or_commit).await?;
        if response.get_ref().one_pc_commit_ts > 0 {
            self.one_phase_commits.add(1);
            self.lock_waits.wake(start_ts);
        }
        Ok(response)
    }

    async fn split(&self, request: SplitRegionRequest) -> Reply<SplitRegionResponse> {
        let standalone = || Status::failed_precondition("a standalone store has no regions to split");
        let control = self.control.as_ref().ok_or_else(standalone)?;
        Ok(Response::new(control.split_region(request).await?))
    }

    fn streams(&self) -> Result<&RaftStreams, Status> {
        let standalone = || {
            Status::failed_precondition(
                "this store runs standalone, and accepts no Raft messages or snapshots",
            )
        };
        self.streams.as_deref().ok_or_else(standalone)
    }
}

/// Returns the error response for a command in a `BatchCommands` stream that TinyKV does not implement.
/// `method` is the name of the equivalent unary RPC, and `answer` builds the command's response from the
/// error message.
fn unsupported(method: &str, answer: impl FnOnce(String) -> Answer) -> Outcome {
    let status = rpc::unsupported::status(&format!("/tikvpb.Tikv/{method}"));
    Outcome { answer: Some(answer(status.message().to_owned())), status: Some(status), charge: None }
}

/// Passes `request` to `serve`, or rejects it if it sets a protobuf field that TinyKV does not support. A
/// large response is sent in chunks.
async fn if_accepted<Q, A: kv::service::Response + Listing, F: Future<Output = Reply<A>>>(
    request: Request<Checked<Q>>,
    serve: impl FnOnce(Q) -> F,
) -> Reply<A> {
    let chunks = AcceptsChunks::of(&request);
    let Checked { message, mut rejections } = request.into_inner();
    let response = match rejections.pop() {
        Some((_, why)) => A::of_invalid(why).map(Response::new).map_err(|error| status(&error)),
        None => serve(message).await,
    };
    match chunks {
        Some(chunks) => chunks.split(response?),
        None => response,
    }
}

fn abort(why: String) -> KeyRejection {
    KeyRejection { error: Some(KeyError { abort: why, ..KeyError::default() }) }
}

/// Expands to the call that serves one gRPC request. The macro's last argument selects the handler:
///
/// - `as "name" by pool` calls the [`KvService`] method that is given as the third argument. `"name"` labels
///   the request in the metrics. `pool` is the method of `ReadPools` that chooses the threads for the call.
/// - `as "name" by size` does the same for a batch get. Its threads are chosen by its number of keys and the
///   size of its response.
/// - `with handler` calls the method `handler` of [`Service`] instead.
macro_rules! serve {
    ($service:ident, $request:ident, $method:ident, as $name:literal by size) => {
        answer_batch_get($service, $name, $request, KvService::$method)
    };
    ($service:ident, $request:ident, $method:ident, as $name:literal by $way:ident) => {
        answer($service, $service.ways.$way(&$request), $name, $request, KvService::$method)
    };
    ($service:ident, $request:ident, $method:ident, with $own:ident) => {
        $service.$own($request)
    };
}

/// Defines one RPC method for each row of its input. A row may end with the name of the enum variant that
/// carries the request on a `BatchCommands` stream.
macro_rules! requests {
    ($($method:ident($request:ident) -> $answer:ident [$($how:tt)*] $($cmd:ident)?;)*) => {
        impl Service {
            /// Serves one request of a `BatchCommands` stream like a unary call. If the request sets an
            /// unsupported field, `rejected` holds the error message, and the request is rejected with it
            /// instead of being executed.
            pub(super) async fn command(&self, command: Command, rejected: Option<String>) -> Outcome {
                match command {
                    $($(Command::$cmd(request) => match rejected {
                        Some(why) => rejection(Status::invalid_argument(why), Answer::$cmd),
                        None => outcome(Tikv::$method(self, Request::new(*request)).await, Answer::$cmd),
                    },)?)*
                    Command::Prewrite(request) => match rejected {
                        Some(why) => rejection(Status::invalid_argument(why), Answer::Prewrite),
                        None => outcome(self.prewrite(*request).await, Answer::Prewrite),
                    },
                    Command::Import(_) => unsupported("KvImport", |error| Answer::Import(TextRejection { error })),
                    Command::Gc(_) => unsupported("KvGC", |why| Answer::Gc(abort(why))),
                    Command::Coprocessor(_) => unsupported("Coprocessor", |other_error| {
                        Answer::Coprocessor(CoprocessorRejection { other_error })
                    }),
                    Command::CheckSecondaryLocks(_) => {
                        unsupported("KvCheckSecondaryLocks", |why| Answer::CheckSecondaryLocks(abort(why)))
                    }
                    Command::RawCoprocessor(_) => {
                        unsupported("RawCoprocessor", |error| Answer::RawCoprocessor(TextRejection { error }))
                    }
                    Command::FlashbackToVersion(_) => unsupported("KvFlashbackToVersion", |error| {
                        Answer::FlashbackToVersion(TextRejection { error })
                    }),
                    Command::PrepareFlashbackToVersion(_) => unsupported("KvPrepareFlashbackToVersion", |error| {
                        Answer::PrepareFlashbackToVersion(TextRejection { error })
                    }),
                }
            }
        }

        #[tonic::async_trait]
        impl Tikv for Service {
            $(async fn $method(&self, request: Request<$request>) -> Reply<$answer> {
                let (service, request) = (self, request.into_inner());
                serve!(service, request, $method, $($how)*).await
            })*

            /// Serves a prewrite without trying one-phase commit, because `PrewriteResponse` has no field for
            /// a commit timestamp.
            async fn kv_prewrite(&self, request: Request<PrewriteRequest>) -> Reply<PrewriteResponse> {
                let request = request.into_inner();
                answer(self, self.ways.by_keys(&request), "KvPrewrite", request, KvService::kv_prewrite).await
            }

            async fn split_region(&self, request: Request<SplitRegionRequest>) -> Reply<SplitRegionResponse> {
                self.split(request.into_inner()).await
            }

            type BatchCommandsStream = Commands;

            async fn batch_commands(&self, request: Request<Streaming<BatchCommandsRequest>>) -> Reply<Commands> {
                Ok(Response::new(Commands::unchecked(self.clone(), request)))
            }

            async fn raft(&self, request: Request<Streaming<RaftMessage>>) -> Reply<Done> {
                self.streams()?.raft(request).await
            }

            async fn snapshot(&self, request: Request<Streaming<SnapshotChunk>>) -> Reply<Done> {
                self.streams()?.snapshot(request).await
            }
        }

        #[tonic::async_trait]
        impl checked::Tikv for Service {
            $(async fn $method(&self, request: Request<Checked<$request>>) -> Reply<$answer> {
                if_accepted(request, |message| Tikv::$method(self, Request::new(message))).await
            })*

            async fn kv_prewrite(&self, request: Request<Checked<PrewriteRequest>>) -> Reply<FullPrewriteResponse> {
                if_accepted(request, |message| self.prewrite(message)).await
            }

            async fn split_region(&self, request: Request<Checked<SplitRegionRequest>>) -> Reply<SplitRegionResponse> {
                let Checked { message, mut rejections } = request.into_inner();
                match rejections.pop() {
                    Some((_, why)) => Err(Status::invalid_argument(why)),
                    None => self.split(message).await,
                }
            }

            type BatchCommandsStream = Batches;

            async fn batch_commands(&self, request: Request<Streaming<Checked<BatchCommandsRequest>>>) -> Reply<Batches> {
                Ok(self.batches(request))
            }

            async fn raft(&self, request: Request<Streaming<RaftMessage>>) -> Reply<Done> {
                Tikv::raft(self, request).await
            }

            async fn snapshot(&self, request: Request<Streaming<SnapshotChunk>>) -> Reply<Done> {
                Tikv::snapshot(self, request).await
            }
        }
    };
}

requests! {
    raw_get(RawGetRequest) -> RawGetResponse [as "RawGet" by few] RawGet;
    raw_put(RawPutRequest) -> RawPutResponse [as "RawPut" by few] RawPut;
    raw_delete(RawDeleteRequest) -> RawDeleteResponse [as "RawDelete" by few] RawDelete;
    raw_scan(RawScanRequest) -> RawScanResponse [as "RawScan" by scan] RawScan;
    raw_batch_get(RawBatchGetRequest) -> RawBatchGetResponse [as "RawBatchGet" by size] RawBatchGet;
    raw_batch_put(RawBatchPutRequest) -> RawBatchPutResponse [as "RawBatchPut" by few] RawBatchPut;
    raw_batch_delete(RawBatchDeleteRequest) -> RawBatchDeleteResponse [as "RawBatchDelete" by few] RawBatchDelete;
    raw_batch_scan(RawBatchScanRequest) -> RawBatchScanResponse [as "RawBatchScan" by scan] RawBatchScan;
    raw_delete_range(RawDeleteRangeRequest) -> RawDeleteRangeResponse [with delete_raw_range] RawDeleteRange;
    raw_compare_and_swap(RawCasRequest) -> RawCasResponse [as "RawCompareAndSwap" by few];
    kv_get(GetRequest) -> GetResponse [as "KvGet" by few] Get;
    kv_batch_get(BatchGetRequest) -> BatchGetResponse [as "KvBatchGet" by size] BatchGet;
    kv_scan(ScanRequest) -> ScanResponse [as "KvScan" by scan] Scan;
    kv_commit(CommitRequest) -> CommitResponse [as "KvCommit" by by_keys] Commit;
    kv_batch_rollback(BatchRollbackRequest) -> BatchRollbackResponse [as "KvBatchRollback" by by_keys] BatchRollback;
    kv_pessimistic_lock(PessimisticLockRequest) -> PessimisticLockResponse [with lock] PessimisticLock;
    kv_pessimistic_rollback(PessimisticRollbackRequest) -> PessimisticRollbackResponse
        [as "KvPessimisticRollback" by by_keys] PessimisticRollback;
    kv_check_txn_status(CheckTxnStatusRequest) -> CheckTxnStatusResponse [as "KvCheckTxnStatus" by few] CheckTxnStatus;
    kv_resolve_lock(ResolveLockRequest) -> ResolveLockResponse [as "KvResolveLock" by by_keys] ResolveLock;
    kv_scan_lock(ScanLockRequest) -> ScanLockResponse [as "KvScanLock" by scan] ScanLock;
    kv_txn_heart_beat(TxnHeartBeatRequest) -> TxnHeartBeatResponse [as "KvTxnHeartBeat" by few] TxnHeartBeat;
    kv_cleanup(CleanupRequest) -> CleanupResponse [as "KvCleanup" by few] Cleanup;
    kv_delete_range(DeleteRangeRequest) -> DeleteRangeResponse [as "KvDeleteRange" by pieces] DeleteRange;
    unsafe_destroy_range(UnsafeDestroyRangeRequest) -> UnsafeDestroyRangeResponse [with destroy_range];
}
