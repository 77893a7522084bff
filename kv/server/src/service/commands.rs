//! The `BatchCommands` stream, which carries many requests. The official Go client sends all its requests
//! this way.
//!
//! For most requests, a separate gRPC call costs more than executing them. On a stream, one message carries
//! all requests that have accumulated, and one message carries all responses that are ready.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream, FuturesUnordered};
use futures_util::{StreamExt, TryStreamExt};
use kv::service::{MemoryBudget, Reservation};
use proto::errorpb;
use proto::tikvpb::batch_commands_request::Request as Command;
use proto::tikvpb::batch_commands_response::{Response as BatchedResponse, response::Cmd};
use proto::tikvpb::{BatchCommandsRequest, BatchCommandsResponse, Refusal};
use rpc::fields::{Decoded, ExtraFields};
use tokio_stream::Stream;
use tonic::{Code, Request, Response, Status};

use super::Service;
use super::chunks::encode_batch;
use super::gate::{InFlightGuard, RequestTracker};
use super::request_memory::reserve_decoded;
use super::response_memory::with_reservations;

/// The size in bytes at which a `BatchCommands` message of responses is full. The store adds responses to the
/// message until their memory use reaches this size, and then sends it.
const BATCH_BYTES_MAX: u64 = 1 << 20;

/// A lower bound for the limit on requests per `BatchCommands` message. A store accepts 128 requests in one
/// message even if `requests_per_connection_max` is lower, because the official TiKV clients do not know that
/// option.
const BATCH_LIMIT_MIN: usize = 128;

/// The server side of a `BatchCommands` stream. It reads the client's requests, runs them concurrently, and
/// yields their responses in the order in which they complete.
pub struct Commands {
    service: Service,
    messages: BoxStream<'static, Result<Decoded<BatchCommandsRequest>, Status>>,
    /// The memory that is reserved for the request message that is being received.
    receive_reservation: Option<Arc<Reservation>>,
    request_budget: Option<MemoryBudget>,
    tracker: Option<RequestTracker>,
    stopping: BoxFuture<'static, ()>,
    /// Whether the stream has stopped reading requests.
    is_input_closed: bool,
    /// The error, if any, that made the store stop reading requests from the client's stream. The client gets
    /// this error after the responses to all requests that had already started.
    input_error: Option<Status>,
    in_flight: FuturesUnordered<BoxFuture<'static, Completed>>,
    /// One pair of guards for each response that is being sent. One guard keeps the response's memory
    /// reserved. The other keeps its request counted as in flight.
    response_guards: Vec<ResponseGuards>,
}

struct Completed {
    id: u64,
    response: BatchedResponse,
    guards: ResponseGuards,
}

/// Two guards that are kept until a response is sent: one reserves the response's memory, and the other
/// counts its request as in flight.
type ResponseGuards = (Option<Arc<Reservation>>, Option<Arc<InFlightGuard>>);

impl Commands {
    /// Creates the response stream for the requests that arrive on `request`.
    pub(super) fn new(
        service: Service,
        mut request: Request<
            impl Stream<Item = Result<Decoded<BatchCommandsRequest>, Status>> + Send + 'static,
        >,
    ) -> Commands {
        let stopping = service.commands.stopping.clone();
        let extensions = request.extensions_mut();
        Commands {
            receive_reservation: extensions.remove(),
            request_budget: extensions.remove(),
            tracker: extensions.remove(),
            messages: request.into_inner().boxed(),
            service,
            stopping: Box::pin(async move { stopping.wait().await }),
            is_input_closed: false,
            input_error: None,
            in_flight: FuturesUnordered::new(),
            response_guards: Vec::new(),
        }
    }

    /// Converts this stream of responses into a stream of encoded chunks. The memory for a batch of responses
    /// stays reserved until its last chunk has been sent.
    pub(super) fn into_chunks(mut self) -> impl Stream<Item = Result<Bytes, Status>> + Send {
        let batches = stream::poll_fn(move |context| {
            let batch = ready!(self.poll_next_unpin(context));
            let reservations: Arc<[_]> =
                self.response_guards.iter_mut().filter_map(|(reservation, _)| reservation.take()).collect();
            let guards = move |chunk| Ok::<_, Status>(with_reservations(chunk, reservations.clone()));
            Poll::Ready(
                batch.map(|batch| encode_batch(batch?).map(|chunks| stream::iter(chunks.map(guards)))),
            )
        });
        batches.try_flatten()
    }

    /// Starts the requests that have arrived, until the limit on requests in flight is reached.
    fn start_received_requests(&mut self, context: &mut Context<'_>) -> Result<(), Status> {
        self.is_input_closed = self.is_input_closed || self.stopping.as_mut().poll(context).is_ready();
        while !self.is_input_closed && self.in_flight.len() < self.service.commands.requests_max {
            match self.messages.poll_next_unpin(context) {
                Poll::Ready(Some(message)) => self.start_batch(message?)?,
                Poll::Ready(None) => self.is_input_closed = true,
                Poll::Pending => break,
            }
        }
        Ok(())
    }

    fn start_batch(&mut self, batch: Decoded<BatchCommandsRequest>) -> Result<(), Status> {
        let Decoded { message, mut extra_fields, bytes, .. } = batch;
        if let Some(receive_reservation) = &self.receive_reservation {
            receive_reservation.clear();
        }
        let (requests, max) = (message.requests, self.service.commands.requests_max.max(BATCH_LIMIT_MIN));
        if requests.len() != message.request_ids.len() {
            return Err(Status::invalid_argument(
                "a BatchCommands message must have as many request_ids as requests",
            ));
        }
        if requests.len() > max {
            return Err(Status::invalid_argument(format!(
                "a BatchCommands message may have at most {max} requests"
            )));
        }
        let reservation = reserve_decoded(self.request_budget.as_ref(), bytes)?.map(Arc::new);
        let in_flight_guard = self.tracker.as_ref().map(|tracker| Arc::new(tracker.begin()));
        for (index, (id, command)) in message.request_ids.into_iter().zip(requests).enumerate() {
            let (service, extra) = (self.service.clone(), extra_fields.remove(&index).unwrap_or_default());
            let served = serve_one(service, id, command, extra, in_flight_guard.clone(), reservation.clone());
            self.in_flight.push(Box::pin(served));
        }
        Ok(())
    }
}

async fn serve_one(
    service: Service,
    id: u64,
    command: Command,
    extra: ExtraFields,
    in_flight_guard: Option<Arc<InFlightGuard>>,
    _request_reservation: Option<Arc<Reservation>>,
) -> Completed {
    let Outcome { response: cmd, status, reservation } = match command.cmd {
        Some(command) => service.serve_command(command, extra).await,
        None => {
            Status::unimplemented("this kind of request is not supported on a BatchCommands stream").into()
        }
    };
    let rejection =
        status.map(|status| Refusal { code: status.code().into(), message: status.message().to_owned() });
    Completed {
        id,
        response: BatchedResponse { cmd, refusal: rejection },
        guards: (reservation, in_flight_guard),
    }
}

/// The result of one request on a `BatchCommands` stream.
pub(super) struct Outcome {
    /// The response, if there is one. TiKV's official clients treat a missing response as a network failure,
    /// and retry.
    pub response: Option<Cmd>,
    /// The gRPC error status of this request, if it failed with one. A request that is sent as its own gRPC
    /// call returns this status directly. In a batch, the status is sent as data, which only TinyKV's own
    /// client reads.
    pub status: Option<Status>,
    /// The memory that is reserved for the response.
    pub reservation: Option<Arc<Reservation>>,
}

impl From<Status> for Outcome {
    fn from(status: Status) -> Outcome {
        Outcome { response: None, status: Some(status), reservation: None }
    }
}

/// Converts the result of a unary RPC handler into the `Outcome` of one request in a `BatchCommands` stream.
/// `wrap` puts the response into the matching variant of the protobuf enum `Cmd`.
pub(super) fn outcome<A: kv::service::Response>(
    result: Result<Response<A>, Status>,
    wrap: fn(A) -> Cmd,
) -> Outcome {
    match result {
        Ok(mut response) => {
            let reservation = response.extensions_mut().remove();
            Outcome { response: Some(wrap(response.into_inner())), status: None, reservation }
        }
        Err(status) if matches!(status.code(), Code::InvalidArgument | Code::OutOfRange) => {
            rejection(status, wrap)
        }
        // The request may have taken effect, which an error in the response would deny.
        Err(status) => status.into(),
    }
}

/// Returns the `Outcome` for a request on a `BatchCommands` stream that was rejected as invalid with
/// `status`. The request had no effect, and a retry would fail in the same way. `wrap` puts the error
/// response into the matching variant of the protobuf enum `Cmd`.
pub(super) fn rejection<A: kv::service::Response>(status: Status, wrap: fn(A) -> Cmd) -> Outcome {
    let message = status.message().to_owned();
    // Raw scans have no error field. The Go client returns this one region error to its caller at once.
    let response = A::of_invalid(message.clone()).unwrap_or_else(|_| {
        let raft_entry_too_large = Some(errorpb::RaftEntryTooLarge::default());
        A::of_region_error(errorpb::Error { message, raft_entry_too_large, ..errorpb::Error::default() })
    });
    Outcome { response: Some(wrap(response)), status: Some(status), reservation: None }
}

impl Stream for Commands {
    type Item = Result<BatchCommandsResponse, Status>;

    /// Returns the next batch of responses. The previous batch has been encoded by then, so this first drops
    /// the guards that kept its memory reserved and its requests counted as in flight.
    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        this.response_guards.clear();
        if let Err(status) = this.start_received_requests(context) {
            (this.is_input_closed, this.input_error) = (true, Some(status));
        }
        let (mut message, mut bytes) = (BatchCommandsResponse::default(), 0);
        while bytes < BATCH_BYTES_MAX
            && let Poll::Ready(Some(completed)) = this.in_flight.poll_next_unpin(context)
        {
            bytes += completed.guards.0.as_ref().map_or(0, |reservation| reservation.bytes());
            message.request_ids.push(completed.id);
            message.responses.push(completed.response);
            this.response_guards.push(completed.guards);
        }
        if !message.responses.is_empty() {
            Poll::Ready(Some(Ok(message)))
        } else if this.is_input_closed && this.in_flight.is_empty() {
            Poll::Ready(this.input_error.take().map(Err))
        } else {
            Poll::Pending
        }
    }
}
