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
    answers: Streaming<BatchCommandsResponse>,
}

async fn open(addr: SocketAddr) -> (mpsc::Sender<BatchCommandsRequest>, Streaming<BatchCommandsResponse>) {
    let (requests, receiver) = mpsc::channel(16);
    let mut client = TikvClient::connect(format!("http://{addr}")).await.unwrap();
    let answers = client.batch_commands(ReceiverStream::new(receiver)).await.unwrap();
    (requests, answers.into_inner())
}

impl Stream {
    async fn open(dir: &Path) -> Stream {
        let running = server::server::start(standalone(dir)).await.unwrap();
        let (requests, answers) = open(running.addr).await;
        Stream { running, requests, answers }
    }

    async fn send(&self, requests: Vec<(u64, Option<Cmd>)>) {
        let (request_ids, commands): (_, Vec<_>) = requests.into_iter().unzip();
        let requests = commands.into_iter().map(|cmd| Request { cmd }).collect();
        self.requests.send(BatchCommandsRequest { requests, request_ids }).await.unwrap();
    }

    async fn next(&mut self) -> Result<Option<BatchCommandsResponse>, Status> {
        tokio::time::timeout(TIMEOUT, self.answers.message()).await.expect("no answer comes")
    }

    /// Returns the next `count` responses by request id, with the status code for each rejected request.
    async fn answers(&mut self, count: usize) -> BTreeMap<u64, Result<Answer, Code>> {
        let mut answered = BTreeMap::new();
        while answered.len() < count {
            let message = self.next().await.unwrap().expect("the stream ends early");
            assert_eq!(message.responses.len(), message.request_ids.len());
            for (id, answer) in message.request_ids.into_iter().zip(message.responses) {
                let refusal = answer.refusal.map(|refusal| Code::from_i32(refusal.code));
                let answer =
                    refusal.map_or_else(|| Ok(answer.cmd.expect("neither answered nor refused")), Err);
                assert!(answered.insert(id, answer).is_none(), "{id} is answered twice");
            }
        }
        answered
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
async fn each_request_is_answered_as_if_it_had_come_alone() {
    let dir = tempfile::tempdir().unwrap();
    let mut stream = Stream::open(dir.path()).await;
    stream.send((0..100).map(|id| (id, put(&format!("k{id}")))).collect()).await;
    let written = stream.answers(100).await;
    assert!(written.values().all(|answer| *answer == Ok(Answer::RawPut(RawPutResponse::default()))));

    let scan = Some(Cmd::RawScan(Box::default()));
    stream.send(vec![(7, get("k7")), (8, get("none")), (u64::MAX, scan), (9, None), (10, put(""))]).await;
    let mut answered = stream.answers(5).await;
    let mut of = |id| answered.remove(&id).unwrap();
    let Ok(Answer::RawGet(found)) = of(7) else { panic!("another kind of answer") };
    assert_eq!(found.value, "v");
    let Ok(Answer::RawGet(found)) = of(8) else { panic!("another kind of answer") };
    assert!(found.not_found);
    assert_eq!(of(u64::MAX), Err(Code::InvalidArgument), "a scan without a limit");
    assert_eq!(of(9), Err(Code::Unimplemented), "a request that this store does not know");
    let Ok(Answer::RawPut(refused)) = of(10) else { panic!("another kind of answer") };
    assert_eq!(refused.error, "the key is empty");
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
    stream.answers(1).await;
    let scan = Some(Cmd::RawScan(Box::new(RawScanRequest { limit: 40, ..RawScanRequest::default() })));
    stream.send(vec![(1, get("none")), (2, scan.clone()), (3, get("none")), (4, scan)]).await;
    let missing = Ok(Answer::RawGet(RawGetResponse { not_found: true, ..RawGetResponse::default() }));
    let all = Ok(Answer::RawScan(RawScanResponse { kvs: pairs, ..RawScanResponse::default() }));
    assert!(stream.answers(4).await.into_values().eq([missing.clone(), all.clone(), missing, all]));
    stream.running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_message_that_makes_no_sense_ends_the_stream() {
    let dir = tempfile::tempdir().unwrap();
    let mut stream = Stream::open(dir.path()).await;
    let nameless = BatchCommandsRequest { requests: vec![Request { cmd: get("k") }], request_ids: vec![] };
    stream.requests.send(nameless).await.unwrap();
    assert_eq!(stream.next().await.unwrap_err().code(), Code::InvalidArgument);
    stream.running.stop().await.unwrap();

    let mut stream = Stream::open(dir.path()).await;
    stream.send((0..100_000).map(|id| (id, None)).collect()).await;
    let refused = stream.next().await.unwrap_err();
    assert!(refused.message().contains("at most 1024 requests"), "{refused}");
    stream.running.stop().await.unwrap();
}

/// A storage whose writes complete only when the test releases them.
#[derive(Default)]
struct Late(Mutex<Vec<Callback<()>>>);

impl Storage for Late {
    fn async_snapshot(&self, _: &Context, _: Callback<Box<dyn Reader>>) {}

    fn async_write(&self, _: &Context, _: u64, _: Vec<Modify>, callback: Callback<()>) {
        self.0.lock().unwrap().push(callback);
    }

    fn writable_range(&self, _: &Context) -> kv::storage::Result<KeyRange> {
        Ok(KeyRange::default())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn what_is_under_way_when_the_store_stops_is_answered() {
    let (late, (stop, stopping)) = (Arc::new(Late::default()), server::stopping::channel());
    let commands = CommandStreams { requests_max: 8, stopping };
    let service =
        Service::new(support::read_pools(late.clone()), None, None, Arc::default(), TIMEOUT, commands);
    let (requests, mut answers) = open(support::serve(service).await).await;
    let request = |id: u64| BatchCommandsRequest {
        requests: vec![Request { cmd: put(&id.to_string()) }],
        request_ids: vec![id],
    };
    for id in 1..4 {
        requests.send(request(id)).await.unwrap();
        until("a write arrives", async || late.0.lock().unwrap().len() >= id as usize).await;
    }
    stop.stop();
    for id in 1..4 {
        let callback = late.0.lock().unwrap().remove(0);
        callback(Ok(()));
        let answer = tokio::time::timeout(TIMEOUT, answers.message()).await.unwrap().unwrap().unwrap();
        assert_eq!(answer.request_ids, [id]);
    }
    assert!(matches!(tokio::time::timeout(TIMEOUT, answers.message()).await.unwrap(), Ok(None)));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_stops_answers_what_it_has_and_ends_the_stream() {
    let dir = tempfile::tempdir().unwrap();
    let mut stream = Stream::open(dir.path()).await;
    stream.send(vec![(1, put("k"))]).await;
    assert!(stream.answers(1).await[&1].is_ok());
    let Stream { running, mut answers, requests } = stream;
    let stopped = tokio::spawn(running.stop());
    let end = tokio::time::timeout(TIMEOUT, answers.message()).await.expect("the stream never ends");
    assert!(matches!(end, Ok(None)), "{end:?}");
    tokio::time::timeout(TIMEOUT, stopped).await.expect("it never stops").unwrap().unwrap();
    drop(requests);
}
