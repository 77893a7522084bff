//! Limits the number of open connections, and evicts idle ones.
//!
//! Each connection occupies a slot. If all slots are taken, a new connection evicts the one
//! that has been idle longest. If none is idle, the new connection is closed. A connection that does not send
//! the HTTP/2 preface in time is closed too. After the preface, HTTP/2 pings detect dead clients.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Notify, mpsc, oneshot};
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::server::{Connected, TcpConnectInfo};

/// The pause after `accept` has failed.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// How long a new connection waits at most for an evicted idle connection to close and free its slot, when
/// the connection limit is reached.
const EVICTION_TIMEOUT: Duration = Duration::from_secs(1);
/// The time within which a client must send the HTTP/2 preface.
const PREFACE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long the server pauses before it checks again whether a client has sent the whole HTTP/2 connection
/// preface (the fixed bytes that start a connection).
const PREFACE_POLL_INTERVAL: Duration = Duration::from_millis(20);
/// The HTTP/2 connection preface, which a client sends first (RFC 9113, section 3.4).
pub(crate) const HTTP2_PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// The maximum number of connections that have sent the HTTP/2 preface and are queued for the server to take.
const ACCEPT_QUEUE_LEN: usize = 16;
/// The minimum interval between warnings about connections that could not be accepted.
const WARNING_INTERVAL: Duration = Duration::from_secs(30);

/// The connection limit of one listener: a fixed number of slots, of which each open connection
/// occupies one.
pub struct ConnectionLimit {
    max: usize,
    table: Mutex<SlotTable>,
    slot_freed: Notify,
}

#[derive(Default)]
struct SlotTable {
    slots: BTreeMap<u64, Arc<ConnectionSlot>>,
    next_id: u64,
    last_warning: Option<Instant>,
}

/// The slot that one connection occupies within a listener's connection limit. Request handlers use it to
/// mark the connection as busy, so that it is not evicted as idle.
pub struct ConnectionSlot {
    /// The local and remote addresses of the connection.
    pub ends: TcpConnectInfo,
    requests: AtomicUsize,
    idle_since: Mutex<Instant>,
    /// Dropping this sender evicts the connection. It is `None` after the eviction.
    eviction: Mutex<Option<oneshot::Sender<()>>>,
}

/// A guard that marks a connection as busy while one of its requests is in flight. A busy connection is not
/// evicted as idle. Dropping the guard ends the mark.
pub struct RequestGuard(Arc<ConnectionSlot>);

impl ConnectionSlot {
    /// Marks the connection as busy until the returned guard is dropped.
    pub fn begin_request(self: &Arc<ConnectionSlot>) -> RequestGuard {
        self.requests.fetch_add(1, Ordering::SeqCst);
        RequestGuard(self.clone())
    }

    fn is_idle(&self) -> bool {
        self.requests.load(Ordering::SeqCst) == 0
    }

    /// Tells the connection to close, which frees its place among the server's open connections. Returns
    /// `false` if it was already told to close.
    fn evict(&self) -> bool {
        lock(&self.eviction).take().is_some()
    }
}

impl Drop for RequestGuard {
    fn drop(&mut self) {
        *lock(&self.0.idle_since) = Instant::now();
        self.0.requests.fetch_sub(1, Ordering::SeqCst);
    }
}

impl ConnectionLimit {
    /// Creates slots for at most `max` connections.
    pub fn new(max: usize) -> Arc<ConnectionLimit> {
        Arc::new(ConnectionLimit { max, table: Mutex::default(), slot_freed: Notify::new() })
    }

    /// Returns the number of open connections.
    pub fn open_connections(&self) -> usize {
        lock(&self.table).slots.len()
    }

    /// Accepts connections until one fits within the connection limit, and returns that one. Errors are
    /// logged, and the listener keeps accepting.
    pub async fn accept(self: &Arc<ConnectionLimit>, listener: &TcpListener) -> (Connection, SocketAddr) {
        loop {
            match listener.accept().await {
                Ok((socket, from)) => match self.admit(socket).await {
                    Some(connection) => return (connection, from),
                    None => self.warn_throttled(&format!("all {} connections are in use", self.max)),
                },
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    self.warn_throttled(&format!("cannot accept a connection: {error}"));
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    async fn admit(self: &Arc<ConnectionLimit>, socket: TcpStream) -> Option<Connection> {
        // Disable Nagle's algorithm: latency matters more than packets. An error means that the client has
        // disconnected.
        drop(socket.set_nodelay(true));
        loop {
            if let Some((id, slot, eviction)) = self.take_slot(&socket) {
                let slot_guard = SlotGuard { limit: self.clone(), id };
                return Some(Connection { socket, eviction, is_evicted: false, slot, slot_guard });
            }
            if !self.evict_idlest()
                || tokio::time::timeout(EVICTION_TIMEOUT, self.slot_freed.notified()).await.is_err()
            {
                return None;
            }
        }
    }

    fn take_slot(&self, socket: &TcpStream) -> Option<(u64, Arc<ConnectionSlot>, oneshot::Receiver<()>)> {
        let mut table = lock(&self.table);
        if table.slots.len() >= self.max {
            return None;
        }
        let (sender, receiver) = oneshot::channel();
        let slot = Arc::new(ConnectionSlot {
            ends: socket.connect_info(),
            requests: AtomicUsize::new(0),
            idle_since: Mutex::new(Instant::now()),
            eviction: Mutex::new(Some(sender)),
        });
        let id = table.next_id;
        table.next_id += 1;
        table.slots.insert(id, slot.clone());
        Some((id, slot, receiver))
    }

    /// Evicts the connection that has been idle longest. Returns `false` if no connection is idle.
    fn evict_idlest(&self) -> bool {
        let table = lock(&self.table);
        let idle = table.slots.values().filter(|slot| slot.is_idle());
        let mut idle: Vec<&Arc<ConnectionSlot>> = idle.collect();
        idle.sort_by_key(|slot| *lock(&slot.idle_since));
        // Connections that were evicted earlier are about to close, but other new connections may take their
        // slots.
        let has_evicted = idle.iter().any(|slot| slot.evict());
        has_evicted || !idle.is_empty()
    }

    fn warn_throttled(&self, message: &str) {
        let mut table = lock(&self.table);
        if table.last_warning.is_none_or(|last| last.elapsed() >= WARNING_INTERVAL) {
            table.last_warning = Some(Instant::now());
            log::warn!("{message}");
        }
    }
}

/// An accepted TCP connection, which counts against its listener's connection limit until it is dropped.
pub struct Connection {
    socket: TcpStream,
    eviction: oneshot::Receiver<()>,
    is_evicted: bool,
    slot: Arc<ConnectionSlot>,
    // Declared after the socket, so that the slot is freed only after the descriptor is closed.
    #[expect(dead_code, reason = "the field frees the connection's slot when it is dropped")]
    slot_guard: SlotGuard,
}

struct SlotGuard {
    limit: Arc<ConnectionLimit>,
    id: u64,
}

impl Drop for SlotGuard {
    fn drop(&mut self) {
        lock(&self.limit.table).slots.remove(&self.id);
        self.limit.slot_freed.notify_one();
    }
}

impl Connection {
    /// Copies received bytes into `buffer` without consuming them. Waits until there is at least one.
    pub(crate) async fn peek(&self, buffer: &mut [u8]) -> io::Result<usize> {
        self.socket.peek(buffer).await
    }

    /// Waits for the HTTP/2 preface, or for other data that the server will reject. Returns `false` if the
    /// connection times out, closes or is evicted first.
    async fn wait_for_preface(&mut self) -> bool {
        let mut found = [0; HTTP2_PREFACE.len()];
        let (socket, eviction) = (&self.socket, &mut self.eviction);
        let preface = async {
            loop {
                match socket.peek(&mut found).await {
                    Ok(length) if length > 0 && HTTP2_PREFACE.starts_with(&found[..length]) => {
                        if length == HTTP2_PREFACE.len() {
                            return true;
                        }
                    }
                    // Other data is passed on to the server, which rejects it. A closed connection needs no
                    // response.
                    Ok(length) => return length > 0,
                    Err(_) => return false,
                }
                tokio::time::sleep(PREFACE_POLL_INTERVAL).await;
            }
        };
        tokio::select! {
            has_preface = tokio::time::timeout(PREFACE_TIMEOUT, preface) => has_preface.unwrap_or(false),
            _ = eviction => false,
        }
    }
}

/// Returns a stream of the connections to `listener` whose clients have sent the HTTP/2 preface or other
/// data. Accepts connections until the stream is dropped.
///
/// `open` prepares each connection, for example by a TLS handshake. It runs on a task of its own, and gets the
/// connection and its remote address. The stream yields its result, or skips the connection if that is `None`.
pub(crate) fn incoming<T, F>(
    listener: TcpListener,
    limit: Arc<ConnectionLimit>,
    open: impl Fn(Connection, SocketAddr) -> F + Clone + Send + 'static,
) -> ReceiverStream<io::Result<T>>
where
    T: Send + 'static,
    F: Future<Output = Option<T>> + Send,
{
    let (sender, receiver) = mpsc::channel(ACCEPT_QUEUE_LEN);
    tokio::spawn(async move {
        loop {
            let (mut connection, from) = tokio::select! {
                accepted = limit.accept(&listener) => accepted,
                () = sender.closed() => return,
            };
            let (sender, open) = (sender.clone(), open.clone());
            tokio::spawn(async move {
                if connection.wait_for_preface().await
                    && let Some(connection) = open(connection, from).await
                {
                    // Sending fails only if the server is shutting down.
                    drop(sender.send(Ok(connection)).await);
                }
            });
        }
    });
    ReceiverStream::new(receiver)
}

impl Connected for Connection {
    type ConnectInfo = Arc<ConnectionSlot>;

    fn connect_info(&self) -> Arc<ConnectionSlot> {
        self.slot.clone()
    }
}

impl AsyncRead for Connection {
    /// Reads from the socket. Reports end of file instead if the server has decided to close this connection,
    /// for example to make room for a new one.
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.is_evicted = self.is_evicted || Pin::new(&mut self.eviction).poll(context).is_ready();
        if self.is_evicted {
            return Poll::Ready(Ok(()));
        }
        Pin::new(&mut self.socket).poll_read(context, buffer)
    }
}

impl AsyncWrite for Connection {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.socket).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.socket).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.socket.is_write_vectored()
    }
}

fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
