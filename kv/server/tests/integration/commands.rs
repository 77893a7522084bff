//! Tests the `BatchCommands` RPC, which carries many requests on one gRPC stream. The official Go client
//! sends its requests this way.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::path::Path;
use std::sync::{Arc, Mutex};

use kv::storage::{Callback, KeyRange, Modify, Reader, Storage};
use proto::kvrpcpb::*;
use proto::tikvpb::batch_commands_request::{Request, request::Cmd};
use proto::tikvpb::batch_commands_response::response::Cmd as Answer;
use proto::tikvpb::{BatchCommandsRequest, BatchCommandsResponse};
use rpc::tikvpb::tikv_client::TikvClient;
use server::server::Running;
use server::service::{CommandStreams, Service};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Code, Status, Streaming};

use crate::support;
use crate::support::standalone;
use crate::support::wait::TIMEOUT;
use crate::support::wait::until;

struct Stream {
    running: Running,
    requests: mpsc::Sender<BatchCommandsRequest>,
    responses: Streaming<BatchCommandsResponse>,
}

async fn open(addr: SocketAddr) -> (mpsc::Sender<BatchCommandsRequest>, Streaming<BatchCommandsResponse>) {
    let (requests, receiver) = mpsc::channel(16);
    let mut client = TikvClient::connect(format!("http://{addr}")).await.unwrap();
    let responses = client.batch_commands(ReceiverStream::new(receiver)).await.unwrap();
    (requests, responses.into_inner())
}

impl Stream {
    async fn open(dir: &Path) -> Stream {
        let running = server::server::start(standalone(dir)).await.unwrap();
        let (requests, responses) = open(running.addr).await;
        Stream { running, requests, responses }
    }

    async fn send(&self, requests: Vec<(u64, Option<Cmd>)>) {
        let (request_ids, commands): (_, Vec<_>) = requests.into_iter().unzip();
        let requests = commands.into_iter().map(|cmd| Request { cmd }).collect();
        self.requests.send(BatchCommandsRequest { requests, request_ids }).await.unwrap();
    }

    async fn next(&mut self) -> Result<Option<BatchCommandsResponse>, Status> {
        tokio::time::timeout(TIMEOUT, self.responses.message()).await.expect("no answer comes")
    }

    /// Returns the next `count` responses by request id, with the status code for each rejected request.
    async fn responses(&mut self, count: usize) -> BTreeMap<u64, Result<Answer, Code>> {
        let mut results = BTreeMap::new();
        while results.len() < count {
            let message = self.next().await.unwrap().expect("the stream ends early");
            assert_eq!(message.responses.len(), message.request_ids.len());
            for (id, response) in message.request_ids.into_iter().zip(message.responses) {
                let error_code = response.refusal.map(|rejection| Code::from_i32(rejection.code));
                let response =
                    error_code.map_or_else(|| Ok(response.cmd.expect("neither answered nor refused")), Err);
                assert!(results.insert(id, response).is_none(), "{id} is answered twice");
            }
        }
        results
    }
}

fn put(key: &str) -> Option<Cmd> {
    let (key, value) = (key.to_owned().into(), "v".into());
    Some(Cmd::RawPut(Box::new(RawPutRequest { key, value, ..RawPutRequest::default() })))
}

fn get(key: &str) -> Option<Cmd> {
    let key = key.to_owned().into();
    Some(Cmd::RawGet(Box::new(RawGetRequest { key, ..RawGetRequest::default() })))
}

#[tokio::test(flavor = "multi_thread")]
async fn batched_requests_get_independent_responses() {
    let dir = tempfile::tempdir().unwrap();
    let mut stream = Stream::open(dir.path()).await;
    stream.send((0..100).map(|id| (id, put(&format!("k{id}")))).collect()).await;
    let written = stream.responses(100).await;
    assert!(written.values().all(|result| *result == Ok(Answer::RawPut(RawPutResponse::default()))));

    let scan = Some(Cmd::RawScan(Box::default()));
    stream.send(vec![(7, get("k7")), (8, get("none")), (u64::MAX, scan), (9, None), (10, put(""))]).await;
    let mut results = stream.responses(5).await;
    let mut take_result = |id| results.remove(&id).unwrap();
    let Ok(Answer::RawGet(get_response)) = take_result(7) else { panic!("another kind of answer") };
    assert_eq!(get_response.value, "v");
    let Ok(Answer::RawGet(get_response)) = take_result(8) else { panic!("another kind of answer") };
    assert!(get_response.not_found);
    assert_eq!(take_result(u64::MAX), Err(Code::InvalidArgument), "a scan without a limit");
    assert_eq!(take_result(9), Err(Code::Unimplemented), "a request that this store does not know");
    let Ok(Answer::RawPut(put_response)) = take_result(10) else { panic!("another kind of answer") };
    assert_eq!(put_response.error, "the key is empty");
    stream.running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn large_responses_arrive_whole_between_small_ones() {
    let dir = tempfile::tempdir().unwrap();
    let mut stream = Stream::open(dir.path()).await;
    let pair = |n: u8| KvPair { key: vec![n].into(), value: vec![n; 40_000].into(), error: None };
    let pairs: Vec<KvPair> = (1..=40).map(pair).collect();
    let fill = RawBatchPutRequest { pairs: pairs.clone(), ..RawBatchPutRequest::default() };
    stream.send(vec![(0, Some(Cmd::RawBatchPut(Box::new(fill))))]).await;
    stream.responses(1).await;
    let scan = Some(Cmd::RawScan(Box::new(RawScanRequest { limit: 40, ..RawScanRequest::default() })));
    stream.send(vec![(1, get("none")), (2, scan.clone()), (3, get("none")), (4, scan)]).await;
    let missing = Ok(Answer::RawGet(RawGetResponse { not_found: true, ..RawGetResponse::default() }));
    let full_scan = Ok(Answer::RawScan(RawScanResponse { kvs: pairs, ..RawScanResponse::default() }));
    assert!(stream.responses(4).await.into_values().eq([
        missing.clone(),
        full_scan.clone(),
        missing,
        full_scan
    ]));
    stream.running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_batch_closes_the_stream() {
    let dir = tempfile::tempdir().unwrap();
    let mut stream = Stream::open(dir.path()).await;
    let without_ids = BatchCommandsRequest { requests: vec![Request { cmd: get("k") }], request_ids: vec![] };
    stream.requests.send(without_ids).await.unwrap();
    assert_eq!(stream.next().await.unwrap_err().code(), Code::InvalidArgument);
    stream.running.stop().await.unwrap();

    let mut stream = Stream::open(dir.path()).await;
    stream.send((0..10_000).map(|id| (id, None)).collect()).await;
    let status = stream.next().await.unwrap_err();
    assert!(status.message().contains("at most 1024 requests"), "{status}");
    stream.running.stop().await.unwrap();
}

/// A storage whose writes complete only when the test releases them.
#[derive(Default)]
struct DeferredStorage(Mutex<Vec<Callback<()>>>);

impl Storage for DeferredStorage {
    fn async_snapshot(&self, _: &Context, _: Callback<Box<dyn Reader>>) {}

    fn async_write(&self, _: &Context, _: u64, _: Vec<Modify>, callback: Callback<()>) {
        self.0.lock().unwrap().push(callback);
    }

    fn writable_range(&self, _: &Context) -> kv::storage::Result<KeyRange> {
        Ok(KeyRange::default())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn in_flight_requests_get_responses_during_shutdown() {
    let (storage, (stop, stopping)) = (Arc::new(DeferredStorage::default()), server::stopping::channel());
    let commands = CommandStreams { requests_max: 8, stopping };
    let service =
        Service::new(support::read_pools(storage.clone()), None, None, Arc::default(), TIMEOUT, commands);
    let (requests, mut responses) = open(support::serve(service).await).await;
    let request = |id: u64| BatchCommandsRequest {
        requests: vec![Request { cmd: put(&id.to_string()) }],
        request_ids: vec![id],
    };
    for id in 1..4 {
        requests.send(request(id)).await.unwrap();
        until("a write arrives", async || storage.0.lock().unwrap().len() >= id as usize).await;
    }
    stop.stop();
    for id in 1..4 {
        let callback = storage.0.lock().unwrap().remove(0);
        callback(Ok(()));
        let response = tokio::time::timeout(TIMEOUT, responses.message()).await.unwrap().unwrap().unwrap();
        assert_eq!(response.request_ids, [id]);
    }
    assert!(matches!(tokio::time::timeout(TIMEOUT, responses.message()).await.unwrap(), Ok(None)));
}

#[tokio::test(flavor = "multi_thread")]
async fn shutdown_closes_the_command_stream_after_its_responses() {
    let dir = tempfile::tempdir().unwrap();
    let mut stream = Stream::open(dir.path()).await;
    stream.send(vec![(1, put("k"))]).await;
    assert!(stream.responses(1).await[&1].is_ok());
    let Stream { running, mut responses, requests } = stream;
    let stopped = tokio::spawn(running.stop());
    let end = tokio::time::timeout(TIMEOUT, responses.message()).await.expect("the stream never ends");
    assert!(matches!(end, Ok(None)), "{end:?}");
    tokio::time::timeout(TIMEOUT, stopped).await.expect("it never stops").unwrap().unwrap();
    drop(requests);
}
