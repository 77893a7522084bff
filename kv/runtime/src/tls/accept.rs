//! Accepts connections, with or without TLS.
//!
//! A connection takes its slot in the [connection limit](crate::connections) before the handshake, and counts
//! as idle during it. Each handshake runs on its own task and has a deadline, so a stalled one delays no
//! other client.

use std::io;
use std::net::SocketAddr;
use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpListener;
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::transport::server::Connected;

use super::credentials::Credentials;
use super::{Security, explain};
use crate::connections::{self, Connection, ConnectionLimit, ConnectionSlot, HTTP2_PREFACE};

/// The timeout for setting up a TLS connection, counted from the client's first byte. Within it, the client
/// must complete the handshake and send its first application data.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// The minimum interval between a listener's log lines about rejected connections.
const LOG_INTERVAL: Duration = Duration::from_secs(30);
/// The first byte of every TLS connection: the record type of a handshake (RFC 8446, section 5.1).
const HANDSHAKE_RECORD: u8 = 22;

impl Security {
    /// Accepts connections on `listener` until the returned stream is dropped. The stream yields a connection
    /// once it has been admitted under the connection limit `limit`, has passed the handshake if TLS is on,
    /// and has begun to send data.
    pub fn incoming(
        &self,
        listener: TcpListener,
        limit: Arc<ConnectionLimit>,
    ) -> ReceiverStream<io::Result<Accepted>> {
        let (credentials, log) = (self.0.clone(), Arc::new(RejectionLog::default()));
        connections::incoming(listener, limit, move |connection, from| {
            let (credentials, log, slot) = (credentials.clone(), log.clone(), connection.connect_info());
            async move {
                let Some(credentials) = credentials else {
                    return Some(Accepted { stream: Box::new(connection), slot });
                };
                let handshake = handshake(&credentials, connection, |reason| log.record(from, reason));
                let stream = timeout(HANDSHAKE_TIMEOUT, handshake).await.ok().flatten()?;
                Some(Accepted { stream, slot })
            }
        })
    }
}

/// Performs the server's side of the handshake. If that fails, calls `on_rejected` with the reason, and tells
/// the client too.
async fn handshake(
    credentials: &Arc<Credentials>,
    mut connection: Connection,
    on_rejected: impl FnOnce(&str),
) -> Option<Box<dyn Stream>> {
    let mut start = [0; HTTP2_PREFACE.len()];
    connection.peek(&mut start).await.ok()?;
    if start[0] != HANDSHAKE_RECORD {
        on_rejected("the client does not use TLS: give it the CA certificate, a certificate and a key");
        match start == HTTP2_PREFACE {
            true => reject_plain_grpc(&mut connection).await,
            false => reject_plain_http(&mut connection).await,
        };
        return None;
    }
    let acceptor = TlsAcceptor::from(credentials.current().await.server);
    match acceptor.accept(connection).into_fallible().await {
        Ok(mut stream) => {
            let has_sent = !stream.fill_buf().await.ok()?.is_empty();
            has_sent.then(|| Box::new(stream) as Box<dyn Stream>)
        }
        Err((error, mut connection)) => {
            on_rejected(&explain::describe_server_error(&error));
            close(&mut connection).await;
            None
        }
    }
}

/// Rejects every gRPC request on a connection that does not use TLS. The error says that this server requires
/// TLS. The request bodies are not read.
async fn reject_plain_grpc(connection: &mut Connection) -> Option<()> {
    let message = format!(
        "{}this server requires TLS: configure the CA certificate, a certificate and a key (--cacert, --cert \
         and --key)",
        explain::PREFIX
    );
    let mut http2 = h2::server::Builder::new();
    let mut http2 = http2.max_concurrent_streams(16).handshake::<_, &[u8]>(connection).await.ok()?;
    loop {
        let (_, mut respond) = http2.accept().await?.ok()?;
        respond.send_response(Status::unauthenticated(&message).into_http(), true).ok()?;
    }
}

async fn reject_plain_http(connection: &mut Connection) -> Option<()> {
    let response = "HTTP/1.1 400 Bad Request\r\ncontent-type: text/plain\r\nconnection: close\r\n\r\n\
                    this server requires TLS: use https:// and a client certificate\n";
    connection.write_all(response.as_bytes()).await.ok()?;
    close(connection).await
}

/// Closes the connection of a rejected client gracefully: stops sending, and discards incoming data until the
/// client closes its side. Closing a socket with unread data would reset the connection, and the client could
/// lose the message that says why it was rejected.
async fn close(connection: &mut Connection) -> Option<()> {
    connection.shutdown().await.ok()?;
    tokio::io::copy(connection, &mut tokio::io::sink()).await.ok().map(drop)
}

/// The time of the last log line about a rejected connection, and the number of rejections since.
#[derive(Default)]
struct RejectionLog(Mutex<(Option<Instant>, u64)>);

impl RejectionLog {
    fn record(&self, from: SocketAddr, reason: &str) {
        let (logged, skipped) = &mut *self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if logged.is_some_and(|logged| logged.elapsed() < LOG_INTERVAL) {
            *skipped += 1;
            return;
        }
        *logged = Some(Instant::now());
        match std::mem::take(skipped) {
            0 => log::warn!("rejected a connection from {from}: {reason}"),
            count => {
                log::warn!(
                    "rejected a connection from {from} ({count} other rejections since the last log line): \
                     {reason}"
                )
            }
        }
    }
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// An accepted connection that is ready for requests. It is encrypted if TLS is on.
pub struct Accepted {
    stream: Box<dyn Stream>,
    slot: Arc<ConnectionSlot>,
}

impl Connected for Accepted {
    type ConnectInfo = Arc<ConnectionSlot>;

    fn connect_info(&self) -> Arc<ConnectionSlot> {
        self.slot.clone()
    }
}

impl AsyncRead for Accepted {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for Accepted {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffers: &[io::IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(context, buffers)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}
