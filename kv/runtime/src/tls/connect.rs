//! Opens gRPC channels, with or without TLS.

use std::io;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use anyhow::{Result, anyhow, ensure};
use hyper_util::rt::TokioIo;
use tokio::io::{AsyncBufReadExt, AsyncRead, AsyncWrite, AsyncWriteExt, ReadBuf};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;
use tonic::codegen::BoxFuture;
use tonic::transport::{Channel, Endpoint, Uri};
use tower::util::BoxService;

use super::credentials::{Credentials, server_name};
use super::{Security, explain};
use crate::connections::HTTP2_PREFACE;

/// The default timeout for opening a TCP connection. It applies unless the caller has set a connect timeout
/// on the endpoint.
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

type Connector = BoxService<Uri, TokioIo<VerifiedStream>, io::Error>;

impl Security {
    /// Returns the endpoint of the server at `url`, which is `host:port` with an optional scheme. Set its
    /// timeouts, and pass it to [`Security::connect`] or [`Security::connect_lazy`].
    ///
    /// # Errors
    /// The address is malformed, or its scheme contradicts these settings.
    pub fn endpoint(&self, url: &str) -> Result<Endpoint> {
        // etcd may listen on a Unix domain socket.
        if !self.is_tls() && url.starts_with("unix://") {
            return Ok(Endpoint::from_shared(url.to_owned())?);
        }
        let address = self.address_of(url)?;
        // The system's resolver would take a number for an IP address.
        let is_bare_port = address.trim_matches([':', '/']).bytes().all(|byte| byte.is_ascii_digit());
        ensure!(!is_bare_port, "{url:?} has no host: write the address as host:port, such as 127.0.0.1:2379");
        let uri = |scheme| {
            let uri = format!("{scheme}://{address}").parse::<Uri>();
            uri.map_err(|error| anyhow!("{url:?} is not a valid address ({error}): write it as host:port"))
        };
        // Only the requests carry `https`. In the endpoint's URI it would turn on tonic's own TLS, in
        // programs that are built with it.
        Ok(Endpoint::from(uri("http")?).origin(uri(self.scheme())?))
    }

    /// Connects to `endpoint`. With TLS, the handshake gets additional time: twice the endpoint's connect
    /// timeout.
    ///
    /// # Errors
    /// The server is unreachable, or the handshake fails. The error's message is the root cause, so callers
    /// need not print a chain of causes.
    pub async fn connect(&self, endpoint: Endpoint) -> Result<Channel> {
        // tonic's own message is only "transport error".
        self.connect_boxed(endpoint).await.map_err(|error| anyhow!("{}", anyhow!(error).root_cause()))
    }

    /// Boxes the future, so that the HTTP/2 client is not compiled again in each crate that awaits it.
    fn connect_boxed(&self, endpoint: Endpoint) -> BoxFuture<Channel, tonic::transport::Error> {
        let Some(credentials) = &self.0 else { return Box::pin(async move { endpoint.connect().await }) };
        let (endpoint, connector) = with_tls(endpoint, credentials.clone());
        Box::pin(async move { endpoint.connect_with_connector(connector).await })
    }

    /// Returns a channel to `endpoint` that connects on first use, and reconnects after a failure.
    pub fn connect_lazy(&self, endpoint: Endpoint) -> Channel {
        let Some(credentials) = &self.0 else { return endpoint.connect_lazy() };
        let (endpoint, connector) = with_tls(endpoint, credentials.clone());
        endpoint.connect_with_connector_lazy(connector)
    }
}

/// Returns `endpoint` and a TLS connector for it. The connector enforces its own timeouts for connecting and
/// for the handshake, so the endpoint's connect timeout is raised above their sum.
fn with_tls(endpoint: Endpoint, credentials: Arc<Credentials>) -> (Endpoint, Connector) {
    let limit = endpoint.get_connect_timeout().unwrap_or(CONNECT_TIMEOUT);
    let connector = tower::service_fn(move |uri| open(credentials.clone(), uri, limit));
    (endpoint.connect_timeout(4 * limit), BoxService::new(connector))
}

async fn open(
    credentials: Arc<Credentials>,
    uri: Uri,
    limit: Duration,
) -> io::Result<TokioIo<VerifiedStream>> {
    let timed_out = |step: &str| io::Error::new(io::ErrorKind::TimedOut, format!("{step} timed out"));
    let name = server_name(uri.host().unwrap_or_default()).map_err(io::Error::other)?;
    let host = name.to_str().into_owned();
    let socket = timeout(limit, TcpStream::connect((host, uri.port_u16().unwrap_or(443)))).await;
    let socket = socket.map_err(|_| timed_out("connecting"))??;
    socket.set_nodelay(true)?;
    let handshake = async {
        let connector = TlsConnector::from(credentials.current().await.client);
        VerifiedStream::new(connector.connect(name, socket).await?).await
    };
    let stream = timeout(2 * limit, handshake).await.map_err(|_| timed_out("the TLS handshake"))?;
    stream.map(TokioIo::new).map_err(|error| io::Error::other(explain::describe_client_error(&error)))
}

/// A TLS stream whose server has accepted the client's certificate.
///
/// In TLS 1.3, the client's handshake ends before the server has checked that certificate. A rejection would
/// look like a broken connection, and the outcome of the first request would be unknown. This stream
/// therefore sends the HTTP/2 preface itself, and waits for the first byte of the server's response.
struct VerifiedStream {
    stream: TlsStream<TcpStream>,
    /// The number of bytes that this stream must still discard from the HTTP/2 client's output. The client
    /// begins by writing the HTTP/2 preface, a fixed greeting. This stream has already sent that greeting to
    /// test the connection, and must not send it twice.
    preface_left: usize,
}

impl VerifiedStream {
    async fn new(mut stream: TlsStream<TcpStream>) -> io::Result<VerifiedStream> {
        let sent = async { stream.write_all(HTTP2_PREFACE).await.and(stream.flush().await) }.await;
        // If sending has failed, the server's alert is the better explanation.
        if stream.fill_buf().await?.is_empty() {
            return Err(io::ErrorKind::UnexpectedEof.into());
        }
        sent.map(|()| VerifiedStream { stream, preface_left: HTTP2_PREFACE.len() })
    }
}

impl AsyncRead for VerifiedStream {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_read(context, buffer)
    }
}

impl AsyncWrite for VerifiedStream {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        if self.preface_left == 0 {
            return Pin::new(&mut self.stream).poll_write(context, bytes);
        }
        let discarded = self.preface_left.min(bytes.len());
        self.preface_left -= discarded;
        Poll::Ready(Ok(discarded))
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(context)
    }
}
