//! Implements the gRPC service `tikvpb.Tikv`. A macro generates its methods from a table of request types.
//!
//! A request arrives either as a unary call or on a `BatchCommands` stream. In both cases, the store rejects
//! it if it sets an unsupported field ([`rpc::fields`]), and otherwise runs the handler that its row names.

use std::borrow::Cow;
use std::sync::Arc;

use futures_util::StreamExt;
use futures_util::stream::{self, BoxStream};
use kv::service::{KvService, LockHints};
use proto::kvrpcpb::*;
use proto::raft_serverpb::{Done, RaftMessage, SnapshotChunk};
use proto::tikvpb::batch_commands_request::request::Cmd as Command;
use proto::tikvpb::batch_commands_response::response::Cmd as BatchedResponse;
use proto::tikvpb::{
    BatchCommandsRequest, BatchCommandsResponse, CoprocessorRejection, KeyRejection, TextRejection,
};
use rpc::Caller;
use rpc::fields::{Decoded, ExtraFields};
use rpc::served::tikv_server::Tikv;
use tonic::{Request, Response, Status, Streaming};

use super::Service;
use super::chunks::{AcceptsChunks, ChunkableResponse, ChunkedBody};
use super::commands::{Commands, Outcome, outcome, rejection};
use super::execute::{Reply, execute, execute_batch_get, status};
use super::request_memory::reserve_decoded;
use super::streams::RaftStreams;

pub(super) type Batches = BoxStream<'static, Result<BatchCommandsResponse, Status>>;

/// Passes the table of RPC methods to the macro `$define`. The braces in a row say how the request is served:
///
/// - `{ metric: NAME, pool: POOL }` calls the [`KvService`] method of the same name. `NAME` labels the
///   request in the metrics, and `POOL` is the method of `ReadPools` that chooses its threads. The pool
///   `batch_get` depends on the size of the response too.
/// - `{ handler: METHOD }` calls that method of [`Service`].
///
/// `batched VARIANT` names the enum variant that carries the request on a `BatchCommands` stream.
/// `KvPrewrite` and `SplitRegion` are not in the table, because their responses need special treatment.
macro_rules! with_methods {
    ($define:ident) => {
        $define! {
            raw_get(RawGetRequest) -> RawGetResponse { metric: "RawGet", pool: inline } batched RawGet;
            raw_put(RawPutRequest) -> RawPutResponse { metric: "RawPut", pool: inline } batched RawPut;
            raw_delete(RawDeleteRequest) -> RawDeleteResponse
                { metric: "RawDelete", pool: inline } batched RawDelete;
            raw_scan(RawScanRequest) -> RawScanResponse { handler: scan_raw_range } batched RawScan;
            raw_batch_get(RawBatchGetRequest) -> RawBatchGetResponse
                { metric: "RawBatchGet", pool: batch_get } batched RawBatchGet;
            raw_batch_put(RawBatchPutRequest) -> RawBatchPutResponse
                { metric: "RawBatchPut", pool: inline } batched RawBatchPut;
            raw_batch_delete(RawBatchDeleteRequest) -> RawBatchDeleteResponse
                { metric: "RawBatchDelete", pool: inline } batched RawBatchDelete;
            raw_batch_scan(RawBatchScanRequest) -> RawBatchScanResponse
                { handler: scan_raw_ranges } batched RawBatchScan;
            raw_delete_range(RawDeleteRangeRequest) -> RawDeleteRangeResponse
                { handler: delete_raw_range } batched RawDeleteRange;
            raw_compare_and_swap(RawCasRequest) -> RawCasResponse { metric: "RawCompareAndSwap", pool: inline };
            kv_get(GetRequest) -> GetResponse { metric: "KvGet", pool: inline } batched Get;
            kv_batch_get(BatchGetRequest) -> BatchGetResponse
                { metric: "KvBatchGet", pool: batch_get } batched BatchGet;
            kv_scan(ScanRequest) -> ScanResponse { metric: "KvScan", pool: scan } batched Scan;
            kv_commit(CommitRequest) -> CommitResponse { metric: "KvCommit", pool: by_key_count } batched Commit;
            kv_batch_rollback(BatchRollbackRequest) -> BatchRollbackResponse
                { metric: "KvBatchRollback", pool: by_key_count } batched BatchRollback;
            kv_pessimistic_lock(PessimisticLockRequest) -> PessimisticLockResponse
                { handler: pessimistic_lock } batched PessimisticLock;
            kv_pessimistic_rollback(PessimisticRollbackRequest) -> PessimisticRollbackResponse
                { metric: "KvPessimisticRollback", pool: by_key_count } batched PessimisticRollback;
            kv_check_txn_status(CheckTxnStatusRequest) -> CheckTxnStatusResponse
                { metric: "KvCheckTxnStatus", pool: inline } batched CheckTxnStatus;
            kv_resolve_lock(ResolveLockRequest) -> ResolveLockResponse
                { handler: resolve_lock } batched ResolveLock;
            kv_scan_lock(ScanLockRequest) -> ScanLockResponse { metric: "KvScanLock", pool: scan } batched ScanLock;
            kv_txn_heart_beat(TxnHeartBeatRequest) -> TxnHeartBeatResponse
                { metric: "KvTxnHeartBeat", pool: inline } batched TxnHeartBeat;
            kv_cleanup(CleanupRequest) -> CleanupResponse { metric: "KvCleanup", pool: inline } batched Cleanup;
            kv_delete_range(DeleteRangeRequest) -> DeleteRangeResponse
                { handler: delete_txn_range } batched DeleteRange;
            unsafe_destroy_range(UnsafeDestroyRangeRequest) -> UnsafeDestroyRangeResponse
                { handler: destroy_range };
        }
    };
}

/// Expands to the call that serves one request, as the braces in its row of the table say.
macro_rules! serve {
    ($service:ident, $request:ident, $method:ident, { metric: $name:literal, pool: batch_get }) => {
        execute_batch_get(&$service, $name, $request, KvService::$method)
    };
    ($service:ident, $request:ident, $method:ident, { metric: $name:literal, pool: $pool:ident }) => {
        execute(&$service, $service.pools.$pool(&$request), $name, $request, KvService::$method)
    };
    ($service:ident, $request:ident, $method:ident, { handler: $handler:ident }) => {
        $service.$handler($request)
    };
}

/// Defines the unary RPC methods, and the dispatch of requests on a `BatchCommands` stream.
macro_rules! define_service {
    ($($method:ident($request:ident) -> $response:ident $how:tt $(batched $variant:ident)?;)*) => {
        #[tonic::async_trait]
        impl Tikv for Service {
            $(async fn $method(&self, request: Request<Decoded<$request>>) -> Reply<$response> {
                self.serve_unary(request, |service, request| async move {
                    serve!(service, request, $method, $how).await
                }).await
            })*

            async fn kv_prewrite(&self, request: Request<Decoded<PrewriteRequest>>) -> Reply<FullPrewriteResponse> {
                self.serve_unary(request, |service, request| async move { service.prewrite(request).await }).await
            }

            async fn split_region(&self, request: Request<Decoded<SplitRegionRequest>>) -> Reply<SplitRegionResponse> {
                self.split(request.into_inner()).await
            }

            type BatchCommandsStream = Batches;

            async fn batch_commands(&self, request: Request<Streaming<Decoded<BatchCommandsRequest>>>) -> Reply<Batches> {
                Ok(self.serve_batches(request).await)
            }

            async fn raft(&self, request: Request<Streaming<RaftMessage>>) -> Reply<Done> {
                self.streams()?.raft(request).await
            }

            async fn snapshot(&self, request: Request<Streaming<SnapshotChunk>>) -> Reply<Done> {
                self.streams()?.snapshot(request).await
            }
        }

        impl Service {
            /// Serves one request of a `BatchCommands` stream like a unary call.
            pub(super) async fn serve_command(&self, command: Command, extra: ExtraFields) -> Outcome {
                let service = self.for_request(self.caller, extra);
                match command {
                    $($(Command::$variant(request) => match (service, *request) {
                        (Ok(service), request) => outcome(serve!(service, request, $method, $how).await, BatchedResponse::$variant),
                        (Err(reason), _) => {
                            rejection(Status::invalid_argument(reason), BatchedResponse::$variant)
                        }
                    },)?)*
                    Command::Prewrite(request) => match service {
                        Ok(service) => outcome(service.prewrite(*request).await, BatchedResponse::Prewrite),
                        Err(reason) => rejection(Status::invalid_argument(reason), BatchedResponse::Prewrite),
                    },
                    Command::Import(_) => unsupported("KvImport", |error| BatchedResponse::Import(TextRejection { error })),
                    Command::Gc(_) => unsupported("KvGC", |reason| BatchedResponse::Gc(abort(reason))),
                    Command::Coprocessor(_) => unsupported("Coprocessor", |other_error| {
                        BatchedResponse::Coprocessor(CoprocessorRejection { other_error })
                    }),
                    Command::CheckSecondaryLocks(_) => {
                        unsupported("KvCheckSecondaryLocks", |reason| {
                            BatchedResponse::CheckSecondaryLocks(abort(reason))
                        })
                    }
                    Command::RawCoprocessor(_) => {
                        unsupported("RawCoprocessor", |error| BatchedResponse::RawCoprocessor(TextRejection { error }))
                    }
                    Command::FlashbackToVersion(_) => unsupported("KvFlashbackToVersion", |error| {
                        BatchedResponse::FlashbackToVersion(TextRejection { error })
                    }),
                    Command::PrepareFlashbackToVersion(_) => unsupported("KvPrepareFlashbackToVersion", |error| {
                        BatchedResponse::PrepareFlashbackToVersion(TextRejection { error })
                    }),
                }
            }
        }
    };
}

with_methods!(define_service);

impl Service {
    /// Passes a unary `request` to `serve`, unless it sets an unsupported field. A large response is sent in
    /// chunks.
    async fn serve_unary<
        'a,
        Q,
        A: kv::service::Response + ChunkableResponse,
        F: Future<Output = Reply<A>>,
    >(
        &'a self,
        request: Request<Decoded<Q>>,
        serve: impl FnOnce(Cow<'a, Service>, Q) -> F,
    ) -> Reply<A> {
        let (chunks, caller) = (AcceptsChunks::of(&request), Caller::of(&request));
        let _reservation = reserve_decoded(request.extensions().get(), request.get_ref().bytes)?;
        let Decoded { message, mut extra_fields, .. } = request.into_inner();
        let response = match self.for_request(caller, extra_fields.remove(&0).unwrap_or_default()) {
            Ok(service) => serve(service, message).await,
            Err(reason) => A::of_invalid(reason).map(Response::new).map_err(|error| status(&error)),
        };
        match chunks {
            Some(chunks) => chunks.split(response?),
            None => response,
        }
    }

    /// Serves a `BatchCommands` stream.
    async fn serve_batches(
        &self,
        request: Request<Streaming<Decoded<BatchCommandsRequest>>>,
    ) -> Response<Batches> {
        let (chunks, caller) = (AcceptsChunks::of(&request), Caller::of(&request));
        if caller == Caller::Restore
            && let Some(control) = &self.control
        {
            control.restore_gate.close().await;
        }
        let commands = Commands::new(Service { caller, ..self.clone() }, request);
        if chunks.is_none() {
            return Response::new(commands.boxed());
        }
        let mut response = Response::new(stream::empty().boxed());
        response.extensions_mut().insert(ChunkedBody::new(commands.into_chunks()));
        response
    }

    /// Returns the service that executes a request of `caller` with the fields `extra`, or the reason to reject it.
    fn for_request(&self, caller: Caller, extra: ExtraFields) -> Result<Cow<'_, Service>, String> {
        match (extra.rejection, extra.lock_hints) {
            (Some(reason), _) => Err(reason),
            (None, None) if caller == self.caller => Ok(Cow::Borrowed(self)),
            (None, hints) => {
                let hints =
                    hints.map(|hints| Arc::new(LockHints::new(hints.resolved_locks, hints.committed_locks)));
                Ok(Cow::Owned(Service { lock_hints: hints, caller, ..self.clone() }))
            }
        }
    }

    /// Serves a request for pessimistic locks. If another transaction holds a lock on one of the keys, waits
    /// a limited time for its release.
    async fn pessimistic_lock(&self, request: PessimisticLockRequest) -> Reply<PessimisticLockResponse> {
        let pool = self.pools.by_key_count(&request);
        let attempt =
            || execute(self, pool, "KvPessimisticLock", request.clone(), KvService::kv_pessimistic_lock);
        self.lock_waits.run(&request, attempt).await
    }

    /// Serves a prewrite. If the request asks for one-phase commit and that is possible, also commits the
    /// transaction.
    async fn prewrite(&self, request: PrewriteRequest) -> Reply<FullPrewriteResponse> {
        let (pool, start_ts) = (self.pools.by_key_count(&request), request.start_version);
        let mut response =
            execute(self, pool, "KvPrewrite", request, KvService::kv_prewrite_or_commit).await?;
        if response.get_ref().one_pc_commit_ts > 0 {
            self.one_phase_commits.add(1);
            self.lock_waits.wake(start_ts);
        }
        self.lock_waits.check_prewrite(start_ts, &mut response.get_mut().errors).await;
        Ok(response)
    }

    async fn split(&self, request: Decoded<SplitRegionRequest>) -> Reply<SplitRegionResponse> {
        if let Some(reason) = request.extra_fields.into_values().find_map(|extra| extra.rejection) {
            return Err(Status::invalid_argument(reason));
        }
        let standalone = || Status::failed_precondition("a standalone store has no regions to split");
        let control = self.control.as_ref().ok_or_else(standalone)?;
        Ok(Response::new(control.split_region(request.message).await?))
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
/// `method` is the name of the equivalent unary RPC, and `wrap` builds the command's response from the
/// error message.
fn unsupported(method: &str, wrap: impl FnOnce(String) -> BatchedResponse) -> Outcome {
    let status = rpc::unsupported::status(&format!("/tikvpb.Tikv/{method}"));
    Outcome { response: Some(wrap(status.message().to_owned())), status: Some(status), reservation: None }
}

fn abort(reason: String) -> KeyRejection {
    KeyRejection { error: Some(KeyError { abort: reason, ..KeyError::default() }) }
}
