//! Tests idle connections, the connection limit, and requests that never arrive completely.

use std::process::Command;
use std::sync::{Arc, Condvar, Mutex};

use bytes::Bytes;
use kv::engine::{Cf, Iter};
use kv::storage::{Callback, KeyRange, Modify, Reader, Result, Storage};
use launcher::Process;
use prost::Message;
use proto::kvrpcpb::*;
use rpc::tikvpb::tikv_client::TikvClient;
use server::service::Service;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tonic::Code;
use tonic::transport::Channel;

use crate::support;
use crate::support::raw_codec::{send_without_closing, stall};
use crate::support::wait::TIMEOUT;
use crate::support::wait::until;
use crate::support::{ANY_PORT, channel, standalone};

/// The HTTP/2 connection preface, followed by an empty SETTINGS frame.
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

async fn expect_in_time<T>(description: &str, step: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, step)
        .await
        .unwrap_or_else(|_| panic!("it never happens that {description}"))
}

async fn client(addr: &str) -> TikvClient<Channel> {
    TikvClient::new(channel(addr).await).max_decoding_message_size(usize::MAX)
}

fn put(key: &str, bytes: usize) -> RawPutRequest {
    RawPutRequest { key: key.to_owned().into(), value: vec![7; bytes].into(), ..RawPutRequest::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_do_not_exhaust_file_descriptors() {
    let dir = tempfile::tempdir().unwrap();
    // Lower both the soft and the hard limit, so that the store cannot raise its limit.
    let mut command = Command::new("sh");
    command
        .args(["-c", "ulimit -n 256 && exec \"$0\" \"$@\"", env!("CARGO_BIN_EXE_tinykv-server")])
        .args(["--standalone", "--addr", ANY_PORT, "--status-addr", "", "--path"])
        .arg(dir.path().join("store"));
    let mut server = Process::spawn(&mut command, &dir.path().join("log")).unwrap();
    let addr = server.wait_for_line("store listens on ").unwrap();
    // These connections respond to keep-alive pings.
    let mut alive = Vec::new();
    for _ in 0..260 {
        alive.push(client(&addr).await);
    }
    // These connections have not sent anything yet.
    let mut silent = Vec::new();
    for _ in 0..20 {
        silent.push(TcpStream::connect(&addr).await.unwrap());
    }
    // An active client is still served, and its writes make the engine open files.
    for number in 0..14 {
        let mut client = expect_in_time("a connection is accepted", client(&addr)).await;
        let write = client.raw_put(put(&format!("k{number}"), 7 << 20));
        let written = expect_in_time("a write is answered", write).await.unwrap().into_inner();
        assert_eq!(written, RawPutResponse::default());
        let read = RawGetRequest { key: format!("k{number}").into(), ..RawGetRequest::default() };
        let response = expect_in_time("a read is answered", client.raw_get(read)).await.unwrap().into_inner();
        assert_eq!(response.value.len(), 7 << 20);
    }
    server.check_running().unwrap();
    drop((alive, silent));
}

#[tokio::test(flavor = "multi_thread")]
async fn unresponsive_clients_are_disconnected() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = standalone(dir.path());
    config.server.request_timeout_ms = 100;
    let running = server::server::start(config).await.unwrap();
    let (addr, status_addr) = (running.addr, running.status_addr.unwrap());
    // Three clients: one sends nothing, one vanishes after the preface, and one stalls in mid-request.
    let send_until_closed = async |bytes: &[u8]| {
        let mut socket = TcpStream::connect(addr).await.unwrap();
        socket.write_all(bytes).await.unwrap();
        // A read error also means that the server has closed the connection.
        drop(socket.read_to_end(&mut Vec::new()).await);
    };
    let channel = channel(&addr).await;
    let stalled = async {
        let status = stall(channel, "/tikvpb.Tikv/RawPut").await;
        assert_eq!(status.code(), Code::DeadlineExceeded, "{status}");
    };
    tokio::join!(
        expect_in_time("a silent connection ends", send_until_closed(b"")),
        expect_in_time("half a greeting ends", send_until_closed(&HTTP2_PREFACE[..10])),
        expect_in_time("a connection that answers no ping ends", send_until_closed(HTTP2_PREFACE)),
        expect_in_time("half a request ends", stalled),
    );
    // The status page allows few connections, and evicts idle ones for new clients.
    let idle: Vec<_> = (0..100).map(|_| TcpStream::connect(status_addr)).collect();
    let mut open = Vec::new();
    for socket in idle {
        open.push(socket.await.unwrap());
    }
    assert_eq!(expect_in_time("the page is served", support::http(status_addr, "/healthz")).await.0, 200);
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn unfinished_requests_share_one_memory_limit() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = standalone(dir.path());
    config.server.requests_bytes_max = 40 << 20;
    let running = server::server::start(config).await.unwrap();
    let addr = running.addr.to_string();
    let large_request = Bytes::from(put("k", 9 << 20).encode_to_vec());
    let (sender, mut rejections) = tokio::sync::mpsc::unbounded_channel();
    let mut clients = tokio::task::JoinSet::new();
    for _ in 0..10 {
        let (sender, large_request) = (sender.clone(), large_request.clone());
        let channel = channel(&addr).await;
        clients.spawn(async move {
            sender.send(send_without_closing(channel, "/tikvpb.Tikv/RawPut", large_request).await)
        });
    }
    // Four of these requests fit into the memory limit, and hold their memory until they time out.
    for _ in 0..6 {
        let status = expect_in_time("one is refused", rejections.recv()).await.unwrap();
        assert_eq!(status.code(), Code::ResourceExhausted, "{status}");
    }
    let mut other_client = client(&addr).await;
    expect_in_time("others are served", other_client.raw_put(put("k", 1 << 20))).await.unwrap();
    clients.shutdown().await;
    until("there is room again", async || other_client.raw_put(put("k", 20 << 20)).await.is_ok()).await;
    running.stop().await.unwrap();
}

/// A storage whose scans block until the test releases them.
#[derive(Clone, Default)]
struct BlockingStorage(Arc<(Mutex<Progress>, Condvar)>);

#[derive(Default)]
struct Progress {
    scanning: usize,
    is_released: bool,
}

impl Storage for BlockingStorage {
    fn writable_range(&self, _: &Context) -> Result<KeyRange> {
        Ok(KeyRange::default())
    }

    fn async_snapshot(&self, _: &Context, callback: Callback<Box<dyn Reader>>) {
        callback(Ok(Box::new(self.clone())));
    }

    fn async_write(&self, _: &Context, _: u64, _: Vec<Modify>, callback: Callback<()>) {
        callback(Ok(()));
    }
}

impl Reader for BlockingStorage {
    fn get_cf(&self, _: Cf, _: &[u8]) -> Result<Option<Bytes>> {
        Ok(None)
    }

    fn scan_cf(&self, _: Cf, _: &[u8], _: &[u8]) -> Result<Iter<'_>> {
        let mut progress = self.0.0.lock().unwrap();
        progress.scanning += 1;
        while !progress.is_released {
            progress = self.0.1.wait(progress).unwrap();
        }
        Ok(Box::new(std::iter::empty()))
    }

    fn term(&self) -> u64 {
        0
    }
}

/// Tests that a server with only two worker threads still serves a new connection while the maximum number of
/// scans are blocked.
#[tokio::test(flavor = "multi_thread")]
async fn scans_do_not_block_the_network_threads() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let blocking_storage = BlockingStorage::default();
    let storage = blocking_storage.clone();
    let addr = runtime.spawn(async move {
        let read_pools = support::read_pools(Arc::new(storage));
        let service =
            Service::new(read_pools, None, None, Arc::default(), TIMEOUT, support::unused_command_streams());
        support::serve(service).await.to_string()
    });
    let addr = addr.await.unwrap();
    let scans: Vec<_> = (0..8)
        .map(|_| {
            let addr = addr.clone();
            tokio::spawn(async move {
                let scan = RawScanRequest { limit: 1, ..RawScanRequest::default() };
                client(&addr).await.raw_scan(scan).await.unwrap();
            })
        })
        .collect();
    until("all scans read at once", async || blocking_storage.0.0.lock().unwrap().scanning >= 8).await;
    // The connection of another store would be served like this one.
    let mut other_client = expect_in_time("a connection is served", client(&addr)).await;
    expect_in_time("a request is answered", other_client.raw_put(put("k", 1))).await.unwrap();
    blocking_storage.0.0.lock().unwrap().is_released = true;
    blocking_storage.0.1.notify_all();
    for scan in scans {
        expect_in_time("a scan ends", scan).await.unwrap();
    }
    runtime.shutdown_background();
}
