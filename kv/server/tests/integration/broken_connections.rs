//! Tests that the client reports a write's outcome as unknown if the connection ends after the write took
//! effect. The tests cover every HTTP/2 error code and every way of ending a connection.

use std::fs::File;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use client::pd::Pd;
use client::{Client, Error, Options};
use proto::metapb::Store;
use proto::pdpb::RegionHeartbeatRequest;
use scheduler_server::server as scheduler;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;

use crate::support;

/// The number of HTTP/2 error codes. RFC 9113, section 7, defines the codes 0 to 13.
const CODES: u32 = 14;

/// How the connection ends.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Disconnect {
    /// The socket is closed without any frame.
    Close,
    /// RST_STREAM with this code.
    Reset(u32),
    /// The server sends an HTTP/2 GOAWAY frame with this error code. The frame's last stream id tells the
    /// client that its request may have been processed.
    GoAway(u32),
    /// The server sends an HTTP/2 GOAWAY frame with this error code. The frame's last stream id falsely tells
    /// the client that none of its requests were processed.
    GoAwayFromAll(u32),
    /// The server begins a graceful shutdown, in which it accepts the request, and then closes the socket.
    KilledWhileStopping,
}

fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = (payload.len() as u32).to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// Acts as a fake store: reads one request, counts it in `effects`, and ends the connection as `end` says.
///
/// The client first opens a `BatchCommands` stream, over which it sends most requests. This function replies
/// to that stream with valid response headers, so that the client can use it.
async fn serve(mut socket: TcpStream, end: Disconnect, effects: &AtomicUsize) -> std::io::Result<()> {
    const DATA: u8 = 0;
    const HEADERS: u8 = 1;
    const RST_STREAM: u8 = 3;
    const SETTINGS: u8 = 4;
    const GOAWAY: u8 = 7;
    socket.read_exact(&mut [0; 24]).await?;
    socket.write_all(&frame(SETTINGS, 0, 0, &[])).await?;
    let mut is_open = false;
    let stream = loop {
        let mut head = [0; 9];
        socket.read_exact(&mut head).await?;
        let mut payload = vec![0; u32::from_be_bytes([0, head[0], head[1], head[2]]) as usize];
        socket.read_exact(&mut payload).await?;
        match (head[3], head[4] & 1) {
            (SETTINGS, 0) => socket.write_all(&frame(SETTINGS, 1, 0, &[])).await?,
            (HEADERS, _) if !is_open => {
                is_open = true;
                // HPACK: status 200, and the content type.
                let headers = [b"\x88\x0f\x10\x10", &b"application/grpc"[..]].concat();
                socket.write_all(&frame(HEADERS, 4, 1, &headers)).await?;
            }
            (DATA, _) if !payload.is_empty() => {
                break u32::from_be_bytes([head[5], head[6], head[7], head[8]]);
            }
            _ => {}
        }
    };
    effects.fetch_add(1, Ordering::SeqCst);
    let go_away = |last_stream_id: u32, code: u32| {
        frame(GOAWAY, 0, 0, &[last_stream_id.to_be_bytes(), code.to_be_bytes()].concat())
    };
    socket
        .write_all(&match end {
            Disconnect::Close => Vec::new(),
            Disconnect::Reset(code) => frame(RST_STREAM, 0, stream, &code.to_be_bytes()),
            Disconnect::GoAway(code) => go_away(stream, code),
            Disconnect::GoAwayFromAll(code) => go_away(0, code),
            Disconnect::KilledWhileStopping => {
                // HPACK: the trailer `grpc-status: 0`.
                [frame(HEADERS, 5, 1, b"\x00\x0bgrpc-status\x010"), go_away(stream, 0)].concat()
            }
        })
        .await?;
    socket.shutdown().await?;
    // Drain the socket, because closing it with unread data sends a TCP reset that could discard the last
    // frame.
    socket.read_to_end(&mut Vec::new()).await?;
    Ok(())
}

/// Registers a store at `address`, and makes it the leader of the first region.
async fn register(scheduler: &str, address: String) {
    let mut pd = Pd::connect(scheduler).await.unwrap();
    let id = pd.alloc_id().await.unwrap();
    pd.put_store(Store { id, address, ..Store::default() }).await.unwrap();
    let region = pd.region_at(b"").await.unwrap().region;
    let leader = Some(region.peers[0]);
    let heartbeat =
        RegionHeartbeatRequest { region: Some(region), leader, term: 6, ..RegionHeartbeatRequest::default() };
    pd.open_heartbeats().await.unwrap().exchange(vec![heartbeat]).await.unwrap();
}

/// Starts a scheduler and a fake store. Returns the scheduler, the number of requests that the store has read, and
/// the setting for how it ends its connections.
async fn start(dir: &Path) -> (scheduler::Running, Arc<AtomicUsize>, watch::Sender<Disconnect>) {
    let scheduler = scheduler::start(support::scheduler_options(dir, 1)).await.unwrap();
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    register(&scheduler.addr.to_string(), listener.local_addr().unwrap().to_string()).await;

    let effects = Arc::new(AtomicUsize::new(0));
    let (set_disconnect, end) = watch::channel(Disconnect::Close);
    let effect_count = effects.clone();
    tokio::spawn(async move {
        loop {
            let (socket, _) = listener.accept().await.unwrap();
            let (end, effect_count) = (*end.borrow(), effect_count.clone());
            // An error means that the client disconnected first.
            tokio::spawn(async move { serve(socket, end, &effect_count).await });
        }
    });
    (scheduler, effects, set_disconnect)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unknown_outcome_has_an_exit_status_of_its_own() {
    let dir = tempfile::tempdir().unwrap();
    let (scheduler, _, _) = start(dir.path()).await;
    let script = dir.path().join("script");
    std::fs::write(&script, "begin\nput k v\ncommit\n").unwrap();
    let commands = [
        ("put k v", 4),
        ("delete k", 4),
        ("cas k v", 4),
        ("txn", 4),
        ("region split --raw m", 4),
        ("get k", 2),
    ];
    for (command, status) in commands {
        let mut ctl = Command::new(env!("CARGO_BIN_EXE_tinykv-ctl"));
        ctl.args(["--scheduler", &scheduler.addr.to_string(), "--timeout", "1"]).args(command.split(' '));
        // With such a short timeout, a slow machine may send nothing.
        support::wait::until(command, async || {
            let output =
                tokio::task::block_in_place(|| ctl.stdin(File::open(&script).unwrap()).output()).unwrap();
            let message = String::from_utf8(output.stderr).unwrap();
            let mentions = message.matches("unknown").count();
            assert!(
                [(Some(4), 1), (Some(2), 0)].contains(&(output.status.code(), mentions)),
                "{command}: {message}"
            );
            output.status.code() == Some(status)
        })
        .await;
    }
    scheduler.stop().await.unwrap();
}

#[tokio::test(flavor = "multi_thread")]
async fn connection_loss_after_a_write_reports_an_unknown_outcome() {
    let dir = tempfile::tempdir().unwrap();
    let (scheduler, effects, set_disconnect) = start(dir.path()).await;
    // A long timeout ensures that the reported error is the closed connection, even on a slow machine.
    let options = crate::support::wait::client_options();
    let codes = (0..CODES).flat_map(|code| {
        [Disconnect::Reset(code), Disconnect::GoAway(code), Disconnect::GoAwayFromAll(code)]
    });
    for (number, end) in [Disconnect::Close].into_iter().chain(codes).enumerate() {
        set_disconnect.send_replace(end);
        let mut client = Client::connect(&scheduler.addr.to_string(), options).await.unwrap();
        let result = client.put("", b"k", b"v").await;
        assert_eq!(effects.load(Ordering::SeqCst), number + 1, "{end:?}");
        assert!(matches!(result, Err(Error::Unknown(_))), "{end:?}: {result:?}");
        // A compare-and-swap is never retried, whatever the options say: the retry would see the first
        // attempt's effect.
        let options = Options { repeat_unknown: true, ..options };
        let mut client = Client::connect(&scheduler.addr.to_string(), options).await.unwrap();
        let result = client.compare_and_swap("", b"k", None, b"v").await;
        assert!(matches!(result, Err(Error::Unknown(_))), "{end:?}: {result:?}");
        effects.fetch_sub(1, Ordering::SeqCst);
    }
    set_disconnect.send_replace(Disconnect::KilledWhileStopping);
    let mut client = Client::connect(&scheduler.addr.to_string(), options).await.unwrap();
    let result = client.compare_and_swap("", b"k", None, b"v").await;
    assert!(matches!(result, Err(Error::Unknown(_))), "{result:?}");
    scheduler.stop().await.unwrap();
}
