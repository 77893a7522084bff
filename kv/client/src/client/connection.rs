//! A connection to one store. It sends a request either as a unary RPC, or on the `BatchCommands` stream that
//! many requests share.
//!
//! The stream is much cheaper for both sides. It batches without adding delay: the requests that queue up
//! while the connection is busy are sent in one message, and the responses that are ready come back in one.

use std::collections::BTreeMap;
use std::pin::Pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::{Context, Poll, ready};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::FutureExt;
use futures_util::future::{BoxFuture, Shared};
use kv::client::Failure;
use proto::tikvpb::batch_commands_request::{Request as Command, request::Cmd};
use proto::tikvpb::batch_commands_response::Response as BatchedResponse;
use proto::tikvpb::{BatchCommandsRequest, BatchCommandsResponse};
use rpc::Caller;
use rpc::tikvpb::tikv_client::TikvClient;
use runtime::tls::Security;
use tokio::sync::{mpsc, oneshot};
use tokio::task::JoinSet;
use tokio_stream::Stream;
use tonic::client::Grpc;
use tonic::codegen::http::uri::PathAndQuery;
use tonic::transport::Channel;
use tonic::{Code, Status, Streaming};

use super::message::{Body, BytesCodec, Request, Response};
use super::status::{classify, classify_stream_end, is_excluded_by_goaway};
use crate::cause::describe;
use crate::keepalive::Keepalive;

/// Maximum size of a response, in bytes.
const RESPONSE_BYTES_MAX: usize = 256 << 20;
/// Maximum number of requests in one `BatchCommands` message.
const BATCH_REQUESTS_MAX: usize = 128;
/// The time without a response after which a connection may have been closed unnoticed. Its tasks do not run
/// while their runtime is paused, as it is between two calls of `block_on`.
const IDLE_AFTER: Duration = Duration::from_millis(100);

/// A connection to a store.
pub(super) struct Connection {
    grpc: Grpc<Channel>,
    caller: Caller,
    commands: mpsc::UnboundedSender<QueuedRequest>,
    in_flight: InFlight,
    /// Whether the store closes the `BatchCommands` stream gracefully. It completes when that stream has ended.
    ends_gracefully: Shared<BoxFuture<'static, bool>>,
}

/// A queued request and the channel for its response. If the channel is dropped without a response, the store
/// has not processed the request.
struct QueuedRequest {
    command: Cmd,
    response: ResponseSender,
}

type ResponseSender = oneshot::Sender<Result<BatchedResponse, Failure>>;

impl Connection {
    /// Connects to the store at `address`.
    ///
    /// # Errors
    /// Returns an error if the address is invalid or the connection fails. No request has been sent in that
    /// case.
    pub(super) async fn connect(
        address: &str,
        security: &Security,
        keepalive: Keepalive,
        caller: Caller,
    ) -> Result<Connection, Failure> {
        let endpoint = security.endpoint(address).map_err(|error| Failure::Rejected(error.to_string()))?;
        let endpoint = keepalive.configure(endpoint).tcp_nodelay(true);
        let channel =
            security.connect(endpoint).await.map_err(|error| Failure::NoEffect(error.to_string()))?;
        let (commands, queue) = mpsc::unbounded_channel();
        let in_flight = InFlight::default();
        let request_stream = RequestStream { queue, batch: Vec::new(), in_flight: in_flight.clone() };
        let mut client = TikvClient::new(channel.clone()).max_decoding_message_size(RESPONSE_BYTES_MAX);
        let responses =
            tokio::time::timeout(keepalive.timeout, client.batch_commands(caller.request(request_stream)))
                .await;
        let responses =
            responses.unwrap_or_else(|_| Err(Status::unavailable("opening the request stream timed out")));
        let responses = responses.map_err(|status| Failure::NoEffect(describe(&status)))?;
        let receiver = tokio::spawn(in_flight.clone().receive_responses(responses.into_inner()));
        Ok(Connection {
            grpc: Grpc::new(channel).max_decoding_message_size(RESPONSE_BYTES_MAX),
            caller,
            commands,
            in_flight,
            ends_gracefully: receiver.map(Result::unwrap_or_default).boxed().shared(),
        })
    }

    /// Returns whether no recent response shows that the connection is open.
    pub(super) fn is_idle(&self) -> bool {
        self.in_flight.lock().last_response.is_none_or(|time| time.elapsed() >= IDLE_AFTER)
    }

    /// Sends `request` to the store, and waits at most `timeout` for the response.
    pub(super) async fn send(&self, request: Request, timeout: Duration) -> Result<Response, Failure> {
        let response = async {
            match request.body {
                Body::Batched(command) => self.send_batched(command).await,
                Body::Unary(path, message) => Box::pin(self.send_unary(path, message, timeout)).await,
            }
        };
        let result = tokio::time::timeout(timeout, response).await;
        result.unwrap_or_else(|_| Err(Failure::Unknown("the request timed out".to_owned())))
    }

    async fn send_unary(
        &self,
        path: &'static str,
        message: Bytes,
        timeout: Duration,
    ) -> Result<Response, Failure> {
        // Either the connection takes the message, or a failure does, which then knows that nothing was sent.
        let unsent = Arc::new(Mutex::new(Some(message)));
        let take_message = move || unsent.lock().unwrap_or_else(PoisonError::into_inner).take();
        let body = tokio_stream::iter(std::iter::from_fn(take_message.clone()));
        let (mut grpc, mut request) = (self.grpc.clone(), self.caller.request(body));
        request.set_timeout(timeout);
        // A response that is not read would use up the connection's flow-control window, so a task reads it.
        // Dropping the set cancels the request.
        let mut task = JoinSet::new();
        task.spawn(async move {
            grpc.ready().await.map_err(|error| Status::from_error(error.into()))?;
            Ok(grpc
                .client_streaming(request, PathAndQuery::from_static(path), BytesCodec)
                .await?
                .into_inner())
        });
        let joined = task.join_next().await.expect("the set holds one task");
        let response = joined.unwrap_or_else(|error| Err(Status::unavailable(error.to_string())));
        let status = match response {
            Ok(response) => return Ok(Response::Unary(response)),
            Err(status) => status,
        };
        // Only a store that is known to stop gracefully is believed when it says that it has ignored the call.
        let is_ignored = async || is_excluded_by_goaway(&status) && self.ends_gracefully.clone().await;
        Err(match classify(&status) {
            Failure::Unknown(reason) if take_message().is_some() || is_ignored().await => {
                Failure::NoEffect(reason)
            }
            failure => failure,
        })
    }

    async fn send_batched(&self, command: Cmd) -> Result<Response, Failure> {
        let not_sent = || Failure::NoEffect("the connection to the store was closed".to_owned());
        let (response, receiver) = oneshot::channel();
        self.commands.send(QueuedRequest { command, response }).map_err(|_| not_sent())?;
        let response = receiver.await.map_err(|_| not_sent())??;
        if let Some(rejection) = response.refusal {
            let status = Status::new(Code::from_i32(rejection.code), rejection.message);
            return Err(classify(&status));
        }
        Ok(Response::Batched(response.cmd))
    }
}

/// The outgoing stream of `BatchCommands` messages. Each message batches the requests that are queued when
/// the connection is ready to send.
struct RequestStream {
    queue: mpsc::UnboundedReceiver<QueuedRequest>,
    batch: Vec<QueuedRequest>,
    in_flight: InFlight,
}

impl Stream for RequestStream {
    type Item = BatchCommandsRequest;

    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<BatchCommandsRequest>> {
        let this = self.get_mut();
        let batch = ready!(this.queue.poll_recv_many(context, &mut this.batch, BATCH_REQUESTS_MAX));
        let mut in_flight = this.in_flight.lock();
        if batch == 0 || in_flight.is_closed {
            // The connection was dropped, or the response stream has ended.
            return Poll::Ready(None);
        }
        let mut message = BatchCommandsRequest::default();
        for QueuedRequest { command, response } in this.batch.drain(..) {
            message.request_ids.push(in_flight.next_id);
            message.requests.push(Command { cmd: Some(command) });
            let id = in_flight.next_id;
            in_flight.senders.insert(id, response);
            in_flight.next_id += 1;
        }
        Poll::Ready(Some(message))
    }
}

/// The requests in flight: sent on the stream, and waiting for their responses.
#[derive(Clone, Default)]
struct InFlight(Arc<Mutex<InFlightState>>);

#[derive(Default)]
struct InFlightState {
    senders: BTreeMap<u64, ResponseSender>,
    next_id: u64,
    is_closed: bool,
    last_response: Option<Instant>,
}

impl InFlight {
    fn lock(&self) -> MutexGuard<'_, InFlightState> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Delivers responses to their callers until the stream ends. Requests that are still in flight then have
    /// an unknown outcome, unless the store closed the stream gracefully: in that case it has responded to
    /// every request that it processed, and the result is `true`.
    async fn receive_responses(self, mut responses: Streaming<BatchCommandsResponse>) -> bool {
        let error = loop {
            match responses.message().await {
                Ok(Some(message)) => self.deliver(message),
                // Without gRPC trailers, the stream was cut off rather than closed by the store.
                Ok(None) => match responses.trailers().await {
                    Ok(Some(_)) => break None,
                    _ => break Some(Failure::Unknown("the connection to the store was closed".to_owned())),
                },
                Err(status) => break Some(classify_stream_end(&status)),
            }
        };
        let mut in_flight = self.lock();
        in_flight.is_closed = true;
        let senders = std::mem::take(&mut in_flight.senders);
        drop(in_flight);
        let Some(failure) = error else { return true };
        for response in senders.into_values() {
            // Sending fails only if the caller has stopped waiting.
            let _ = response.send(Err(failure.clone()));
        }
        false
    }

    fn deliver(&self, message: BatchCommandsResponse) {
        let mut in_flight = self.lock();
        in_flight.last_response = Some(Instant::now());
        for (id, response) in message.request_ids.into_iter().zip(message.responses) {
            if let Some(sender) = in_flight.senders.remove(&id) {
                let _ = sender.send(Ok(response));
            }
        }
    }
}
