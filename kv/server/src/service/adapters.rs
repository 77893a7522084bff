//! Implements the two other generated interfaces of the service `tikvpb.Tikv`, for programs that embed
//! [`Service`] in a server of their own. They differ only in how a request is wrapped, and delegate to the
//! implementation in `tikv.rs`.

use futures_util::TryStreamExt;
use proto::kvrpcpb::*;
use proto::raft_serverpb::{Done, RaftMessage, SnapshotChunk};
use proto::tikvpb::BatchCommandsRequest;
use rpc::checked::tikv_server as checked;
use rpc::fields::{Checked, Decoded};
use rpc::served::tikv_server as served;
use rpc::tikvpb::tikv_server as plain;
use tonic::{Request, Response, Streaming};

use super::Service;
use super::commands::Commands;
use super::tikv::{Batches, Reply, with_methods};

fn without_extra_fields<T>(message: T) -> Decoded<T> {
    Checked { message, rejections: Vec::new() }.into()
}

macro_rules! define_adapters {
    ($($method:ident($request:ident) -> $response:ident $how:tt $(batched $variant:ident)?;)*) => {
        #[tonic::async_trait]
        impl plain::Tikv for Service {
            $(async fn $method(&self, request: Request<$request>) -> Reply<$response> {
                served::Tikv::$method(self, request.map(without_extra_fields)).await
            })*

            async fn kv_prewrite(&self, request: Request<PrewriteRequest>) -> Reply<PrewriteResponse> {
                // This response has no field for a commit timestamp, so decline one-phase commit.
                let two_phase = |request: PrewriteRequest| {
                    let use_async_commit = request.use_async_commit && !request.try_one_pc;
                    without_extra_fields(PrewriteRequest { try_one_pc: false, use_async_commit, ..request })
                };
                Ok(served::Tikv::kv_prewrite(self, request.map(two_phase)).await?.map(PrewriteResponse::from))
            }

            async fn split_region(&self, request: Request<SplitRegionRequest>) -> Reply<SplitRegionResponse> {
                served::Tikv::split_region(self, request.map(without_extra_fields)).await
            }

            type BatchCommandsStream = Commands;

            async fn batch_commands(&self, request: Request<Streaming<BatchCommandsRequest>>) -> Reply<Commands> {
                let request = request.map(|batches| batches.map_ok(without_extra_fields));
                Ok(Response::new(Commands::new(self.clone(), request)))
            }

            async fn raft(&self, request: Request<Streaming<RaftMessage>>) -> Reply<Done> {
                served::Tikv::raft(self, request).await
            }

            async fn snapshot(&self, request: Request<Streaming<SnapshotChunk>>) -> Reply<Done> {
                served::Tikv::snapshot(self, request).await
            }
        }

        #[tonic::async_trait]
        impl checked::Tikv for Service {
            $(async fn $method(&self, request: Request<Checked<$request>>) -> Reply<$response> {
                served::Tikv::$method(self, request.map(Decoded::from)).await
            })*

            async fn kv_prewrite(&self, request: Request<Checked<PrewriteRequest>>) -> Reply<FullPrewriteResponse> {
                served::Tikv::kv_prewrite(self, request.map(Decoded::from)).await
            }

            async fn split_region(&self, request: Request<Checked<SplitRegionRequest>>) -> Reply<SplitRegionResponse> {
                served::Tikv::split_region(self, request.map(Decoded::from)).await
            }

            type BatchCommandsStream = Batches;

            async fn batch_commands(&self, request: Request<Streaming<Checked<BatchCommandsRequest>>>) -> Reply<Batches> {
                Ok(self.serve_batches(request.map(|batches| batches.map_ok(Decoded::from))))
            }

            async fn raft(&self, request: Request<Streaming<RaftMessage>>) -> Reply<Done> {
                served::Tikv::raft(self, request).await
            }

            async fn snapshot(&self, request: Request<Streaming<SnapshotChunk>>) -> Reply<Done> {
                served::Tikv::snapshot(self, request).await
            }
        }
    };
}

with_methods!(define_adapters);
