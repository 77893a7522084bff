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
use crate::support::raw_codec::{never_end, stall};
use crate::support::wait::TIMEOUT;
use crate::support::wait::until;
use crate::support::{ANY_PORT, channel, standalone};

/// The HTTP/2 connection preface, followed by an empty SETTINGS frame.
const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

async fn in_time<T>(what: &str, step: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, step).await.unwrap_or_else(|_| panic!("it never happens that {what}"))
}

async fn client(addr: &str) -> TikvClient<Channel> {
    TikvClient::new(channel(addr).await).max_decoding_message_size(usize::MAX)
}

fn put(key: &str, bytes: usize) -> RawPutRequest {
    RawPutRequest { key: key.to_owned().into(), value: vec![7; bytes].into(), ..RawPutRequest::default() }
}

#[tokio::test(flavor = "multi_thread")]
async fn idle_connections_take_no_descriptor_that_is_needed() {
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
        let mut client = in_time("a connection is accepted", client(&addr)).await;
        let write = client.raw_put(put(&format!("k{number}"), 7 << 20));
        let written = in_time("a write is answered", write).await.unwrap().into_inner();
        assert_eq!(written, RawPutResponse::default());
        let read = RawGetRequest { key: format!("k{number}").into(), ..RawGetRequest::default() };
        let found = in_time("a read is answered", client.raw_get(read)).await.unwrap().into_inner();
        assert_eq!(found.value.len(), 7 << 20);
    }
    server.check_running().unwrap();
    drop((alive, silent));
}

#[tokio::test(flavor = "multi_thread")]
async fn those_who_fall_silent_are_let_go() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = standalone(dir.path());
    config.server.request_timeout_ms = 100;
    let running = server::server::start(config).await.unwrap();
    let (addr, status_addr) = (running.addr, running.status_addr.unwrap());
    // Three clients: one sends nothing, one vanishes after the preface, and one stalls in mid-request.
    let ends = async |words: &[u8]| {
        let mut socket = TcpStream::connect(addr).await.unwrap();
        socket.write_all(words).await.unwrap();
        // A read error also means that the server has closed the connection.
        drop(socket.read_to_end(&mut Vec::new()).await);
    };
    let channel = channel(&addr).await;
    let stalled = async {
        let refused = stall(channel, "/tikvpb.Tikv/RawPut").await;
        assert_eq!(refused.code(), Code::DeadlineExceeded, "{refused}");
    };
    tokio::join!(
        in_time("a silent connection ends", ends(b"")),
        in_time("half a greeting ends", ends(&HTTP2_PREFACE[..10])),
        in_time("a connection that answers no ping ends", ends(HTTP2_PREFACE)),
        in_time("half a request ends", stalled),
    );
    // The status page allows few connections, and evicts idle ones for new clients.
    let idle: Vec<_> = (0..100).map(|_| TcpStream::connect(status_addr)).collect();
    let mut open = Vec::new();
    for socket in idle {
        open.push(socket.await.unwrap());
    }
    assert_eq!(in_time("the page is served", support::http(status_addr, "/healthz")).await.0, 200);
    running.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn requests_that_come_and_never_end_take_so_much_memory_together() {
    let dir = tempfile::tempdir().unwrap();
    let mut config = standalone(dir.path());
    config.server.requests_bytes_max = 40 << 20;
    let running = server::server::start(config).await.unwrap();
    let addr = running.addr.to_string();
    let long = Bytes::from(put("k", 9 << 20).encode_to_vec());
    let (told, mut refused) = tokio::sync::mpsc::unbounded_channel();
    let mut clients = tokio::task::JoinSet::new();
    for _ in 0..10 {
        let (told, long) = (told.clone(), long.clone());
        let channel = channel(&addr).await;
        clients.spawn(async move { told.send(never_end(channel, "/tikvpb.Tikv/RawPut", long).await) });
    }
    // Four of these requests fit into the memory limit, and hold their memory until they time out.
    for _ in 0..6 {
        let refused = in_time("one is refused", refused.recv()).await.unwrap();
        assert_eq!(refused.code(), Code::ResourceExhausted, "{refused}");
    }
    let mut other = client(&addr).await;
    in_time("others are served", other.raw_put(put("k", 1 << 20))).await.unwrap();
    clients.shutdown().await;
    until("there is room again", async || other.raw_put(put("k", 20 << 20)).await.is_ok()).await;
    running.stop().await.unwrap();
}

/// A storage whose scans block until the test releases them.
#[derive(Clone, Default)]
struct Slow(Arc<(Mutex<Progress>, Condvar)>);

#[derive(Default)]
struct Progress {
    scanning: usize,
    may_end: bool,
}

impl Storage for Slow {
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

impl Reader for Slow {
    fn get_cf(&self, _: Cf, _: &[u8]) -> Result<Option<Bytes>> {
        Ok(None)
    }

    fn scan_cf(&self, _: Cf, _: &[u8], _: &[u8]) -> Result<Iter<'_>> {
        let mut progress = self.0.0.lock().unwrap();
        progress.scanning += 1;
        while !progress.may_end {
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
async fn scans_leave_the_threads_that_carry_connections_free() {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build().unwrap();
    let slow = Slow::default();
    let storage = slow.clone();
    let addr = runtime.spawn(async move {
        let read_pools = support::read_pools(Arc::new(storage));
        let service = Service::new(read_pools, None, None, Arc::default(), TIMEOUT, support::no_streams());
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
    until("all scans read at once", async || slow.0.0.lock().unwrap().scanning >= 8).await;
    // The connection of another store would be served like this one.
    let mut other = in_time("a connection is served", client(&addr)).await;
    in_time("a request is answered", other.raw_put(put("k", 1))).await.unwrap();
    slow.0.0.lock().unwrap().may_end = true;
    slow.0.1.notify_all();
    for scan in scans {
        in_time("a scan ends", scan).await.unwrap();
    }
    runtime.shutdown_background();
}
