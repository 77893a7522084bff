//! Tests a standalone store over real gRPC: valid requests, and the errors for invalid ones.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kv::storage::{Callback, KeyRange, Modify, Reader, Storage};
use proto::kvrpcpb::*;
use proto::raft_serverpb::RaftMessage;
use rpc::tikvpb::tikv_client::TikvClient;
use server::metrics::Metrics;
use server::service::Service;
use tonic::transport::Channel;
use tonic::{Code, Request};

use crate::support;
use crate::support::wait::TIMEOUT;
use crate::support::{channel, http, standalone};

async fn connect(running: &server::server::Running) -> TikvClient<Channel> {
    TikvClient::connect(format!("http://{}", running.addr)).await.unwrap()
}

fn put(key: &str, value: &str) -> RawPutRequest {
    RawPutRequest { key: key.to_owned().into(), value: value.to_owned().into(), ..RawPutRequest::default() }
}

fn get(key: &str) -> RawGetRequest {
    RawGetRequest { key: key.to_owned().into(), ..RawGetRequest::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn acknowledged_writes_survive_a_restart() {
    let dir = tempfile::tempdir().unwrap();
    for round in 0..3 {
        let running = server::server::start(standalone(dir.path())).await.unwrap();
        let mut client = connect(&running).await;
        for earlier_round in 0..round {
            let response = client.raw_get(get(&format!("k{earlier_round}"))).await.unwrap().into_inner();
            assert_eq!(response.value, format!("v{earlier_round}"));
        }
        let response = client.raw_put(put(&format!("k{round}"), &format!("v{round}"))).await.unwrap();
        assert_eq!(response.into_inner(), RawPutResponse::default());
        drop(client);
        running.stop().await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn raw_api_supports_column_families_scans_and_compare_and_swap() {
    let dir = tempfile::tempdir().unwrap();
    let running = server::server::start(standalone(dir.path())).await.unwrap();
    let mut client = connect(&running).await;
    for (cf, value) in [("", "d"), ("lock", "l"), ("write", "w")] {
        client.raw_put(RawPutRequest { cf: cf.to_owned(), ..put("k", value) }).await.unwrap();
    }
    for (cf, value) in [("default", "d"), ("lock", "l"), ("write", "w")] {
        let response =
            client.raw_get(RawGetRequest { cf: cf.to_owned(), ..get("k") }).await.unwrap().into_inner();
        assert_eq!((response.value, response.not_found), (value.to_owned().into(), false));
    }
    assert!(client.raw_get(get("none")).await.unwrap().into_inner().not_found);
    for key in ["a", "b", "c", "d"] {
        client.raw_put(put(key, key)).await.unwrap();
    }
    let scan =
        RawScanRequest { start_key: "b".into(), end_key: "d".into(), limit: 10, ..RawScanRequest::default() };
    let keys = |response: RawScanResponse| response.kvs.into_iter().map(|pair| pair.key).collect::<Vec<_>>();
    assert_eq!(keys(client.raw_scan(scan.clone()).await.unwrap().into_inner()), ["b", "c"]);
    let reverse_scan = RawScanRequest { start_key: "d".into(), end_key: "b".into(), reverse: true, ..scan };
    assert_eq!(keys(client.raw_scan(reverse_scan).await.unwrap().into_inner()), ["c", "b"]);
    let swap = RawCasRequest {
        key: "a".into(),
        previous_value: "a".into(),
        value: "A".into(),
        ..RawCasRequest::default()
    };
    assert!(client.raw_compare_and_swap(swap.clone()).await.unwrap().into_inner().succeed);
    let second_swap = client.raw_compare_and_swap(swap).await.unwrap().into_inner();
    assert_eq!((second_swap.succeed, second_swap.previous_value), (false, "A".into()));
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn invalid_requests_return_errors_and_change_nothing() {
    let dir = tempfile::tempdir().unwrap();
    let running = server::server::start(standalone(dir.path())).await.unwrap();
    let mut client = connect(&running).await;
    let error = client.raw_put(put("", "v")).await.unwrap().into_inner().error;
    assert_eq!(error, "the key is empty");
    let error = client.raw_put(put(&"k".repeat(65_536), "v")).await.unwrap().into_inner().error;
    assert!(error.contains("65536 bytes"), "{error}");
    let unknown = RawPutRequest { cf: "raft".to_owned(), ..put("k", "v") };
    let error = client.raw_put(unknown).await.unwrap().into_inner().error;
    assert!(error.contains("choose default, lock or write"), "{error}");
    let error = client.raw_put(RawPutRequest { ttl: 5, ..put("k", "v") }).await.unwrap().into_inner().error;
    assert!(error.contains("time to live"), "{error}");
    for limit in [0, 10_241, u32::MAX] {
        let status =
            client.raw_scan(RawScanRequest { limit, ..RawScanRequest::default() }).await.unwrap_err();
        assert_eq!(status.code(), Code::InvalidArgument);
        assert!(status.message().contains("between 1 and 10240"), "{}", status.message());
    }
    let scan = RawScanRequest { limit: 10, ..RawScanRequest::default() };
    assert_eq!(client.raw_scan(scan).await.unwrap().into_inner().kvs, []);
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn standalone_store_rejects_raft_streams() {
    let dir = tempfile::tempdir().unwrap();
    let running = server::server::start(standalone(dir.path())).await.unwrap();
    let mut client = connect(&running).await;
    let status = client.raft(tokio_stream::once(RaftMessage::default())).await.unwrap_err();
    assert_eq!(status.code(), Code::FailedPrecondition);
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn oversized_requests_are_rejected_before_they_are_read() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = standalone(dir.path());
    config.raftstore.raft_entry_bytes_max = 1 << 10;
    config.raftstore.raft_message_bytes_max = 1 << 10;
    config.server.snapshot_chunk_bytes = 1 << 10;
    config.server.request_bytes_max = 1 << 17;
    let running = server::server::start(config).await.unwrap();
    let mut client = connect(&running).await;
    client.raw_put(put("fits", &"v".repeat(100_000))).await.unwrap();
    let status = client.raw_put(put("k", &"v".repeat(200_000))).await.unwrap_err();
    assert_eq!(status.code(), Code::OutOfRange, "{}", status.message());
    assert!(client.raw_get(get("k")).await.unwrap().into_inner().not_found);
    running.stop().await.unwrap();
}

/// A storage that never responds, like a region that has lost its quorum.
#[derive(Default)]
struct UnresponsiveStorage(Mutex<Vec<Callback<Box<dyn Reader>>>>);

impl Storage for UnresponsiveStorage {
    fn async_snapshot(&self, _: &Context, callback: Callback<Box<dyn Reader>>) {
        self.0.lock().unwrap().push(callback);
    }

    // Dropping the callback also completes the request.
    fn async_write(&self, _: &Context, _: u64, _: Vec<Modify>, _: Callback<()>) {}

    fn writable_range(&self, _: &Context) -> kv::storage::Result<KeyRange> {
        Ok(KeyRange::default())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_fail_when_the_storage_never_responds() {
    let read_pools = support::read_pools(Arc::new(UnresponsiveStorage::default()));
    let metrics = Arc::new(Metrics::default());
    let timeout = Duration::from_millis(200);
    let service =
        Service::new(read_pools, None, None, metrics.clone(), timeout, support::unused_command_streams());
    let mut client = TikvClient::new(channel(support::serve(service).await).await);
    let status = client.raw_get(get("k")).await.unwrap_err();
    assert_eq!(status.code(), Code::DeadlineExceeded);
    assert_eq!(metrics.of("RawGet").errors.get(), 1);
    let status = client.raw_put(put("k", "v")).await.unwrap_err();
    assert_eq!(status.code(), Code::Unavailable);
    assert!(status.message().contains("may or may not"), "{}", status.message());
    // The client's deadline is shorter than the server's timeout.
    let mut request = Request::new(get("k"));
    request.set_timeout(Duration::from_millis(20));
    let status = client.raw_get(request).await.unwrap_err();
    assert!(matches!(status.code(), Code::Cancelled | Code::DeadlineExceeded), "{status}");
}

#[tokio::test(flavor = "multi_thread")]
async fn store_keeps_serving_after_random_bytes_on_its_port() {
    use tokio::io::{AsyncReadExt, AsyncWriteExt};
    let dir = tempfile::tempdir().unwrap();
    let running = server::server::start(standalone(dir.path())).await.unwrap();
    let garbage: Vec<u8> = (0..4096u32).map(|n| (n.wrapping_mul(2_654_435_761) >> 24) as u8).collect();
    for preface in [&b""[..], b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"] {
        let mut socket = tokio::net::TcpStream::connect(running.addr).await.unwrap();
        socket.write_all(preface).await.unwrap();
        // The server may close the connection during this write.
        drop(socket.write_all(&garbage).await);
        drop(socket.shutdown().await);
        drop(socket.read_to_end(&mut Vec::new()).await);
    }
    connect(&running).await.raw_put(put("k", "v")).await.unwrap();
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn status_pages_report_served_requests() {
    let dir = tempfile::tempdir().unwrap();
    let running = server::server::start(standalone(dir.path())).await.unwrap();
    connect(&running).await.raw_put(put("k", "v")).await.unwrap();
    let addr = running.status_addr.unwrap();
    let (status, body) = http(addr, "/metrics").await;
    assert_eq!(status, 200);
    for expected in [
        "tinykv_request_seconds_count{rpc=\"RawPut\"} 1",
        "tinykv_database_write_seconds_count{database=\"kv\"} 1",
        "tinykv_serving 1",
        "tinykv_disk_free_bytes ",
        "tinykv_used_bytes{part=\"kv\"} ",
        "tinykv_build_info{version=",
        "process_start_time_seconds ",
    ] {
        assert!(body.lines().any(|line| line.starts_with(expected)), "{expected} is not in\n{body}");
    }
    assert_eq!(http(addr, "/healthz").await, (200, "serving\n".to_owned()));
    let (status, body) = http(addr, "/").await;
    assert_eq!(status, 200);
    assert!(body.contains("RawPut") && body.ends_with("</html>"), "{body}");
    assert_eq!(http(addr, "/none").await.0, 404);
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn directory_or_address_in_use_is_rejected_with_advice() {
    let (dir, other) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let running = server::server::start(standalone(dir.path())).await.unwrap();
    let error = format!("{:#}", server::server::start(standalone(dir.path())).await.err().unwrap());
    assert!(error.contains("in use by another process"), "{error}");
    let mut config = standalone(other.path());
    config.server.addr = running.addr.to_string();
    let error = format!("{:#}", server::server::start(config).await.err().unwrap());
    assert!(error.contains("choose another addr"), "{error}");
    running.stop().await.unwrap();
}

/// Asks for a pessimistic lock on `key` for the transaction `start_ts`, and returns the errors.
async fn lock(mut client: TikvClient<Channel>, start_ts: u64, key: &'static str) -> Vec<KeyError> {
    let request = PessimisticLockRequest {
        mutations: vec![KeyToLock { key: key.into(), ..KeyToLock::default() }],
        primary_lock: key.into(),
        start_version: start_ts,
        for_update_ts: start_ts,
        lock_ttl: 600_000,
        ..PessimisticLockRequest::default()
    };
    client.kv_pessimistic_lock(request).await.unwrap().into_inner().errors
}

#[tokio::test(flavor = "multi_thread")]
async fn a_deadlock_is_detected_without_a_scheduler() {
    let dir = tempfile::tempdir().unwrap();
    let running = server::server::start(standalone(dir.path())).await.unwrap();
    let client = connect(&running).await;
    assert_eq!(lock(client.clone(), 10, "a").await, []);
    assert_eq!(lock(client.clone(), 20, "b").await, []);
    // A transaction retries after each wait that times out. After a deadlock, it releases its own lock.
    let lock_second_key = async |start_ts, held_key: &'static str, requested_key| loop {
        let error = lock(client.clone(), start_ts, requested_key).await.pop()?;
        if let Some(deadlock) = error.deadlock {
            let release = PessimisticRollbackRequest {
                start_version: start_ts,
                for_update_ts: start_ts,
                keys: vec![held_key.into()],
                ..PessimisticRollbackRequest::default()
            };
            assert_eq!(client.clone().kv_pessimistic_rollback(release).await.unwrap().get_ref().errors, []);
            return Some((deadlock.lock_ts, deadlock.lock_key));
        }
        assert!(error.locked.is_some(), "{error:?}");
    };
    let both = async { tokio::join!(lock_second_key(10, "a", "b"), lock_second_key(20, "b", "a")) };
    let outcomes = tokio::time::timeout(TIMEOUT, both).await.expect("the deadlock is not detected");
    let allowed_outcomes = [(Some((20, "b".into())), None), (None, Some((10, "a".into())))];
    assert!(allowed_outcomes.contains(&outcomes), "{outcomes:?}");
    drop(client);
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn a_request_with_too_many_items_is_rejected_before_it_is_decoded() {
    let dir = tempfile::tempdir().unwrap();
    let running = server::server::start(standalone(dir.path())).await.unwrap();
    let field = |number: u32, value: &[u8]| {
        let mut encoded = Vec::new();
        prost::encoding::bytes::encode(number, &value.to_vec(), &mut encoded);
        encoded
    };
    let (count, empty) = ((1 << 20) + 1, |number| field(number, b""));
    let (items, numbers) = (|number| empty(number).repeat(count), vec![1; count]);
    for (method, request) in [
        ("RawBatchPut", items(2)),
        ("RawBatchPut", field(2, &empty(1)).repeat(count / 16)),
        ("RawBatchScan", items(2)),
        ("KvCommit", items(3)),
        ("KvResolveLock", items(4)),
        ("KvPrewrite", field(7, &numbers)),
        ("KvGet", field(1, &field(13, &numbers))),
        ("SplitRegion", items(3)),
        ("BatchCommands", items(1)),
        ("BatchCommands", field(2, &numbers)),
        ("BatchCommands", field(1, &field(18, &empty(2).repeat(count / 2)).repeat(2))),
    ] {
        // The malformed end would fail a request that is decoded.
        let request = [request, vec![0xff]].concat();
        let response =
            support::raw_codec::call(channel(running.addr).await, &format!("/tikvpb.Tikv/{method}"), request)
                .await;
        let status = response.unwrap_err();
        assert!(
            status.code() == Code::OutOfRange && status.message().contains("1048576"),
            "{method}: {status}"
        );
    }
    running.stop().await.unwrap();
}
