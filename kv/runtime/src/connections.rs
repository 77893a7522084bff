//! Connections to a process: how many there may be, and which of them go when there are too many.
//!
//! Each connection has a seat. When all are taken, whoever comes next gets the seat of the connection that has been idle for the
//! longest time; if none is idle, he is sent away. A connection that does not begin to speak HTTP/2 in time goes, too; what
//! has spoken once is asked by HTTP/2's pings whether it is still there.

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

/// Pause after a connection could not be accepted.
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
/// Longest wait for a connection that was told to end.
const END_MAX: Duration = Duration::from_secs(1);
/// A connection of HTTP/2 says so within this, or goes.
const GREETING_MAX: Duration = Duration::from_secs(5);
/// Wait between looks at a greeting that has not come whole.
const GREETING_PAUSE: Duration = Duration::from_millis(20);
/// First words of a client (RFC 9113, section 3.4).
const GREETING: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
/// Connections that have greeted and wait for the server.
const GREETED: usize = 16;
/// Complaints about too many connections come so often at the most.
const COMPLAIN_EVERY: Duration = Duration::from_secs(30);

/// All seats.
pub struct Seats {
    max: usize,
    taken: Mutex<Taken>,
    freed: Notify,
}

#[derive(Default)]
struct Taken {
    seats: BTreeMap<u64, Arc<Seat>>,
    next: u64,
    complained: Option<Instant>,
}

/// The seat of one connection, for those who serve its requests.
pub struct Seat {
    /// Where its ends are.
    pub ends: TcpConnectInfo,
    requests: AtomicUsize,
    idle_since: Mutex<Instant>,
    /// Taken when the connection has been told to end.
    end: Mutex<Option<oneshot::Sender<()>>>,
}

/// A request that is under way on a connection.
pub struct Busy(Arc<Seat>);

impl Seat {
    /// A request has come: the connection is not idle while the result lives.
    pub fn begin(self: &Arc<Seat>) -> Busy {
        self.requests.fetch_add(1, Ordering::SeqCst);
        Busy(self.clone())
    }

    fn is_idle(&self) -> bool {
        self.requests.load(Ordering::SeqCst) == 0
    }

    /// Tells the connection to end; `false` if it was told before.
    fn end(&self) -> bool {
        lock(&self.end).take().is_some()
    }
}

impl Drop for Busy {
    fn drop(&mut self) {
        *lock(&self.0.idle_since) = Instant::now();
        self.0.requests.fetch_sub(1, Ordering::SeqCst);
    }
}

impl Seats {
    /// Seats for `max` connections.
    pub fn new(max: usize) -> Arc<Seats> {
        Arc::new(Seats { max, taken: Mutex::default(), freed: Notify::new() })
    }

    /// Connections that are open.
    pub fn taken(&self) -> usize {
        lock(&self.taken).seats.len()
    }

    /// The next connection that gets a seat. Whatever goes wrong with one is no reason to stop.
    pub async fn accept(self: &Arc<Seats>, listener: &TcpListener) -> (Connection, SocketAddr) {
        loop {
            match listener.accept().await {
                Ok((socket, from)) => match self.seat(socket).await {
                    Some(connection) => return (connection, from),
                    None => self.complain(&format!("all {} connections are in use", self.max)),
                },
                Err(error) if error.kind() == io::ErrorKind::ConnectionAborted => {}
                Err(error) => {
                    self.complain(&format!("a connection cannot be accepted: {error}"));
                    tokio::time::sleep(ACCEPT_PAUSE).await;
                }
            }
        }
    }

    async fn seat(self: &Arc<Seats>, socket: TcpStream) -> Option<Connection> {
        // Each step of latency costs more than a packet; an error means that the peer has gone.
        drop(socket.set_nodelay(true));
        loop {
            if let Some((number, seat, end)) = self.take(&socket) {
                let place = Place { seats: self.clone(), number };
                return Some(Connection { socket, end, has_ended: false, seat, place });
            }
            if !self.make_room() || tokio::time::timeout(END_MAX, self.freed.notified()).await.is_err() {
                return None;
            }
        }
    }

    fn take(&self, socket: &TcpStream) -> Option<(u64, Arc<Seat>, oneshot::Receiver<()>)> {
        let mut taken = lock(&self.taken);
        if taken.seats.len() >= self.max {
            return None;
        }
        let (sender, receiver) = oneshot::channel();
        let seat = Arc::new(Seat {
            ends: socket.connect_info(),
            requests: AtomicUsize::new(0),
            idle_since: Mutex::new(Instant::now()),
            end: Mutex::new(Some(sender)),
        });
        let number = taken.next;
        taken.next += 1;
        taken.seats.insert(number, seat.clone());
        Some((number, seat, receiver))
    }

    /// Tells the connection to end that has been idle for the longest time; `false` if none is idle.
    fn make_room(&self) -> bool {
        let taken = lock(&self.taken);
        let idle = taken.seats.values().filter(|seat| seat.is_idle());
        let mut idle: Vec<&Arc<Seat>> = idle.collect();
        idle.sort_by_key(|seat| *lock(&seat.idle_since));
        // Those that were told before are about to go, but others may be faster.
        let told = idle.iter().any(|seat| seat.end());
        told || !idle.is_empty()
    }

    fn complain(&self, what: &str) {
        let mut taken = lock(&self.taken);
        if taken.complained.is_none_or(|last| last.elapsed() >= COMPLAIN_EVERY) {
            taken.complained = Some(Instant::now());
            log::warn!("{what}");
        }
    }
}

/// An open connection in its seat.
pub struct Connection {
    socket: TcpStream,
    end: oneshot::Receiver<()>,
    has_ended: bool,
    seat: Arc<Seat>,
    // Dropped after the socket: the seat is free when the descriptor is.
    #[expect(dead_code, reason = "it is there to be dropped")]
    place: Place,
}

struct Place {
    seats: Arc<Seats>,
    number: u64,
}

impl Drop for Place {
    fn drop(&mut self) {
        lock(&self.seats.taken).seats.remove(&self.number);
        self.seats.freed.notify_one();
    }
}

impl Connection {
    /// Waits until the client has begun to speak HTTP/2; `false` if it does not, or is told to end before.
    async fn greets(&mut self) -> bool {
        let mut found = [0; GREETING.len()];
        let (socket, end) = (&self.socket, &mut self.end);
        let greeting = async {
            loop {
                match socket.peek(&mut found).await {
                    Ok(length) if length > 0 && GREETING.starts_with(&found[..length]) => {
                        if length == GREETING.len() {
                            return true;
                        }
                    }
                    // Whatever it is, the server knows what to say to it; an end or an error has nothing to be said to.
                    Ok(length) => return length > 0,
                    Err(_) => return false,
                }
                tokio::time::sleep(GREETING_PAUSE).await;
            }
        };
        tokio::select! {
            greeted = tokio::time::timeout(GREETING_MAX, greeting) => greeted.unwrap_or(false),
            _ = end => false,
        }
    }
}

/// Connections that speak HTTP/2, for as long as somebody takes them.
pub fn incoming(listener: TcpListener, seats: Arc<Seats>) -> ReceiverStream<io::Result<Connection>> {
    let (greeted, taken) = mpsc::channel(GREETED);
    tokio::spawn(async move {
        loop {
            let (mut connection, _) = tokio::select! {
                accepted = seats.accept(&listener) => accepted,
                () = greeted.closed() => return,
            };
            let greeted = greeted.clone();
            tokio::spawn(async move {
                if connection.greets().await {
                    // An error means that the server stops.
                    drop(greeted.send(Ok(connection)).await);
                }
            });
        }
    });
    ReceiverStream::new(taken)
}

impl Connected for Connection {
    type ConnectInfo = Arc<Seat>;

    fn connect_info(&self) -> Arc<Seat> {
        self.seat.clone()
    }
}

impl AsyncRead for Connection {
    /// As the socket says; its end once the connection has been told to end.
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        self.has_ended = self.has_ended || Pin::new(&mut self.end).poll(context).is_ready();
        if self.has_ended {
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
