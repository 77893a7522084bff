//! Sends requests directly to one store, without retries, so that the store's own responses are measured.

use std::time::Duration;

use anyhow::Result;
use bytes::Bytes;
use proto::kvrpcpb::*;
use proto::tikvpb::batch_commands_request::{self, request::Cmd};
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;
use proto::tikvpb::{BatchCommandsRequest, BatchCommandsResponse};
use proto::{errorpb, metapb};
use rpc::tikvpb::tikv_client::TikvClient;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::{Channel, Endpoint};
use tonic::{Request, Status, Streaming};

/// Longest wait for a connection.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(2);
/// The maximum response size. It is large, so that the store's limit is measured and not the client's.
const RESPONSE_BYTES_MAX: usize = 2 << 30;

/// Why a request failed.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// A region error, such as a different leader or an overloaded store. The request had no effect.
    #[error("{}: {}", region_error_kind(.0), .0.message)]
    Region(Box<errorpb::Error>),
    /// The store rejected the request with this error message, rather than with a region error.
    #[error("rejected: {0}")]
    Rejected(String),
    /// A gRPC error: a timeout, a broken connection, or a response that is too large.
    #[error("{:?}: {}", .0.code(), .0.message())]
    Status(#[from] Status),
}

/// Returns the protocol's name for the kind of a region error, if it is one that the scenarios distinguish.
fn region_error_kind(error: &errorpb::Error) -> &'static str {
    match error {
        errorpb::Error { disk_full: Some(_), .. } => "DiskFull",
        errorpb::Error { server_is_busy: Some(_), .. } => "ServerIsBusy",
        errorpb::Error { not_leader: Some(_), .. } => "NotLeader",
        _ => "region error",
    }
}

impl Failure {
    /// Returns whether the store reported a full disk or overload.
    pub fn is_full_or_busy(&self) -> bool {
        matches!(self, Failure::Region(error) if error.disk_full.is_some() || error.server_is_busy.is_some())
    }
}

/// A connection to one store, with the region and peer to which its requests are addressed. Cheap to clone.
#[derive(Clone)]
pub struct DirectClient {
    tikv: TikvClient<Channel>,
    context: Context,
}

impl DirectClient {
    /// A new connection to the store `store_id` at `address`.
    pub async fn connect(address: &str, region: &metapb::Region, store_id: u64) -> Result<DirectClient> {
        let endpoint = Endpoint::from_shared(format!("http://{address}"))?;
        let channel = endpoint.connect_timeout(CONNECT_TIMEOUT).tcp_nodelay(true).connect().await?;
        let tikv = TikvClient::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX);
        let context = Context {
            region_id: region.id,
            region_epoch: region.region_epoch,
            peer: region.peers.iter().copied().find(|peer| peer.store_id == store_id),
            ..Context::default()
        };
        Ok(DirectClient { tikv, context })
    }

    /// Returns the context that a request to this peer must carry.
    pub fn context(&self) -> Option<Context> {
        Some(self.context)
    }

    /// Sets `key`, and waits at most `timeout` for the response.
    pub async fn put(&mut self, key: Bytes, value: Bytes, timeout: Duration) -> Result<(), Failure> {
        let request = RawPutRequest { context: self.context(), key, value, ..Default::default() };
        let response = self.tikv.raw_put(with_timeout(request, timeout)).await?.into_inner();
        to_result(response.region_error, response.error)
    }

    /// The value of `key`; empty if there is none.
    pub async fn get(&mut self, key: Bytes, timeout: Duration) -> Result<Bytes, Failure> {
        let request = RawGetRequest { context: self.context(), key, ..Default::default() };
        let response = self.tikv.raw_get(with_timeout(request, timeout)).await?.into_inner();
        to_result(response.region_error, response.error)?;
        Ok(response.value)
    }

    /// Sets many keys at once.
    pub async fn batch_put(&mut self, pairs: Vec<KvPair>, timeout: Duration) -> Result<(), Failure> {
        let request = RawBatchPutRequest { context: self.context(), pairs, ..Default::default() };
        let response = self.tikv.raw_batch_put(with_timeout(request, timeout)).await?.into_inner();
        to_result(response.region_error, response.error)
    }

    /// Reads many keys in one request.
    pub async fn batch_get(&mut self, keys: Vec<Bytes>, timeout: Duration) -> Result<Vec<KvPair>, Failure> {
        let request = RawBatchGetRequest { context: self.context(), keys, ..Default::default() };
        let response = self.tikv.raw_batch_get(with_timeout(request, timeout)).await?.into_inner();
        to_result(response.region_error, String::new())?;
        Ok(response.pairs)
    }

    /// Runs the raw scan `request`, and returns the key-value pairs that it finds.
    pub async fn scan(&mut self, request: RawScanRequest, timeout: Duration) -> Result<Vec<KvPair>, Failure> {
        let request = RawScanRequest { context: self.context(), ..request };
        let response = self.tikv.raw_scan(with_timeout(request, timeout)).await?.into_inner();
        to_result(response.region_error, String::new())?;
        Ok(response.kvs)
    }

    /// Opens a `BatchCommands` stream, on which the official Go client sends its requests.
    pub async fn open_batch_stream(&mut self) -> Result<CommandStream, Failure> {
        let (requests, receiver) = mpsc::channel(1);
        let responses = self.tikv.batch_commands(ReceiverStream::new(receiver)).await?.into_inner();
        Ok(CommandStream { requests, responses, context: self.context })
    }

    /// Removes all keys of `start..end`.
    pub async fn delete_range(&mut self, start: Bytes, end: Bytes, timeout: Duration) -> Result<(), Failure> {
        let request = RawDeleteRangeRequest {
            context: self.context(),
            start_key: start,
            end_key: end,
            ..Default::default()
        };
        let response = self.tikv.raw_delete_range(with_timeout(request, timeout)).await?.into_inner();
        to_result(response.region_error, response.error)
    }
}

/// A `BatchCommands` stream to one store, which carries one request at a time.
pub struct CommandStream {
    requests: mpsc::Sender<BatchCommandsRequest>,
    responses: Streaming<BatchCommandsResponse>,
    context: Context,
}

impl CommandStream {
    /// Runs the raw scan `request` over this stream, and returns the key-value pairs that it finds.
    pub async fn scan(&mut self, request: RawScanRequest, timeout: Duration) -> Result<Vec<KvPair>, Failure> {
        let cmd = Some(Cmd::RawScan(Box::new(RawScanRequest { context: Some(self.context), ..request })));
        let batch = BatchCommandsRequest {
            requests: vec![batch_commands_request::Request { cmd }],
            request_ids: vec![1],
        };
        let closed = || Status::unavailable("the store closed the BatchCommands stream during the scan");
        self.requests.send(batch).await.map_err(|_| closed())?;
        let received = tokio::time::timeout(timeout, self.responses.message()).await;
        let batch = received.map_err(|_| Status::deadline_exceeded("the scan has timed out"))??;
        let response = batch.and_then(|mut batch| batch.responses.pop()).ok_or_else(closed)?;
        match (response.refusal, response.cmd) {
            (Some(rejection), _) => Err(Status::new(rejection.code.into(), rejection.message).into()),
            (None, Some(Answer::RawScan(scan_response))) => {
                to_result(scan_response.region_error, String::new()).map(|()| scan_response.kvs)
            }
            (None, _) => Err(Status::internal("the response to a scan has the wrong type").into()),
        }
    }
}

fn with_timeout<T>(request: T, timeout: Duration) -> Request<T> {
    let mut request = Request::new(request);
    request.set_timeout(timeout);
    request
}

fn to_result(region_error: Option<errorpb::Error>, error: String) -> Result<(), Failure> {
    match region_error {
        Some(error) => Err(Failure::Region(Box::new(error))),
        None if error.is_empty() => Ok(()),
        None => Err(Failure::Rejected(error)),
    }
}
