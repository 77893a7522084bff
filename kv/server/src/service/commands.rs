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
use kv::service::Charge;
use proto::errorpb;
use proto::tikvpb::batch_commands_request::Request as Command;
use proto::tikvpb::batch_commands_response::{Response as Answer, response::Cmd};
use proto::tikvpb::{BatchCommandsRequest, BatchCommandsResponse, Refusal};
use rpc::fields::{Decoded, ExtraFields};
use tokio_stream::Stream;
use tonic::{Code, Request, Response, Status};

use super::Service;
use super::chunks::encode_batch;
use super::gate::{Counting, Open};
use super::response_memory::hold;

/// The size in bytes at which a `BatchCommands` message of responses is full. The store adds responses to the
/// message until their memory use reaches this size, and then sends it.
const TOGETHER_BYTES: u64 = 1 << 20;

/// A lower bound for the limit on requests per `BatchCommands` message. A store accepts 128 requests in one
/// message even if `requests_per_connection_max` is lower, because the official TiKV clients do not know that
/// option.
const TOGETHER_MAX: usize = 128;

/// The server side of a `BatchCommands` stream. It reads the client's requests, runs them concurrently, and
/// yields their responses in the order in which they complete.
pub struct Commands {
    service: Service,
    messages: BoxStream<'static, Result<Decoded<BatchCommandsRequest>, Status>>,
    /// The memory that is reserved for the request message that is being received.
    coming: Option<Arc<Charge>>,
    counting: Option<Counting>,
    stopping: BoxFuture<'static, ()>,
    /// Whether the stream has stopped reading requests.
    is_over: bool,
    /// The error, if any, that made the store stop reading requests from the client's stream. The client gets
    /// this error after the responses to all requests that had already started.
    broken: Option<Status>,
    under_way: FuturesUnordered<BoxFuture<'static, Answered>>,
    /// One pair of guards for each response that is being sent. One guard keeps the response's memory
    /// reserved. The other keeps its request counted as in flight.
    leaving: Vec<Reservations>,
}

struct Answered {
    id: u64,
    answer: Answer,
    held: Reservations,
}

/// Two guards that are kept until a response is sent: one reserves the response's memory, and the other
/// counts its request as in flight.
type Reservations = (Option<Arc<Charge>>, Option<Arc<Open>>);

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
            coming: extensions.remove(),
            counting: extensions.remove(),
            messages: request.into_inner().boxed(),
            service,
            stopping: Box::pin(async move { stopping.wait().await }),
            is_over: false,
            broken: None,
            under_way: FuturesUnordered::new(),
            leaving: Vec::new(),
        }
    }

    /// Converts this stream of responses into a stream of encoded chunks. The memory for a batch of responses
    /// stays reserved until its last chunk has been sent.
    pub(super) fn into_chunks(mut self) -> impl Stream<Item = Result<Bytes, Status>> + Send {
        let batches = stream::poll_fn(move |context| {
            let batch = ready!(self.poll_next_unpin(context));
            let charges: Arc<[_]> = self.leaving.iter_mut().filter_map(|(charge, _)| charge.take()).collect();
            let held = move |chunk| Ok::<_, Status>(hold(chunk, charges.clone()));
            Poll::Ready(batch.map(|batch| encode_batch(batch?).map(|chunks| stream::iter(chunks.map(held)))))
        });
        batches.try_flatten()
    }

    /// Starts the requests that have arrived, until the limit on requests in flight is reached.
    fn take_messages(&mut self, context: &mut Context<'_>) -> Result<(), Status> {
        self.is_over = self.is_over || self.stopping.as_mut().poll(context).is_ready();
        while !self.is_over && self.under_way.len() < self.service.commands.requests_max {
            match self.messages.poll_next_unpin(context) {
                Poll::Ready(Some(message)) => self.begin(message?)?,
                Poll::Ready(None) => self.is_over = true,
                Poll::Pending => break,
            }
        }
        Ok(())
    }

    fn begin(&mut self, batch: Decoded<BatchCommandsRequest>) -> Result<(), Status> {
        let Decoded { message, mut extra_fields, .. } = batch;
        if let Some(coming) = &self.coming {
            coming.clear();
        }
        let (requests, max) = (message.requests, self.service.commands.requests_max.max(TOGETHER_MAX));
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
        let open = self.counting.as_ref().map(|counting| Arc::new(counting.begin()));
        for (index, (id, command)) in message.request_ids.into_iter().zip(requests).enumerate() {
            let (service, extra) = (self.service.clone(), extra_fields.remove(&index).unwrap_or_default());
            self.under_way.push(Box::pin(answer(service, id, command, extra, open.clone())));
        }
        Ok(())
    }
}

async fn answer(
    service: Service,
    id: u64,
    command: Command,
    extra: ExtraFields,
    open: Option<Arc<Open>>,
) -> Answered {
    let Outcome { answer: cmd, status, charge } = match command.cmd {
        Some(command) => service.serve_command(command, extra).await,
        None => {
            Status::unimplemented("this kind of request is not supported on a BatchCommands stream").into()
        }
    };
    let refusal =
        status.map(|status| Refusal { code: status.code().into(), message: status.message().to_owned() });
    Answered { id, answer: Answer { cmd, refusal }, held: (charge, open) }
}

/// The result of one request on a `BatchCommands` stream.
pub(super) struct Outcome {
    /// The response, if there is one. TiKV's official clients treat a missing response as a network failure,
    /// and retry.
    pub answer: Option<Cmd>,
    /// The gRPC error status of this request, if it failed with one. A request that is sent as its own gRPC
    /// call returns this status directly. In a batch, the status is sent as data, which only TinyKV's own
    /// client reads.
    pub status: Option<Status>,
    /// The memory that is reserved for the response.
    pub charge: Option<Arc<Charge>>,
}

impl From<Status> for Outcome {
    fn from(status: Status) -> Outcome {
        Outcome { answer: None, status: Some(status), charge: None }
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
            let charge = response.extensions_mut().remove();
            Outcome { answer: Some(wrap(response.into_inner())), status: None, charge }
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
    let answer = A::of_invalid(message.clone()).unwrap_or_else(|_| {
        let raft_entry_too_large = Some(errorpb::RaftEntryTooLarge::default());
        A::of_region_error(errorpb::Error { message, raft_entry_too_large, ..errorpb::Error::default() })
    });
    Outcome { answer: Some(wrap(answer)), status: Some(status), charge: None }
}

impl Stream for Commands {
    type Item = Result<BatchCommandsResponse, Status>;

    /// Returns the next batch of responses. The previous batch has been encoded by then, so this first drops
    /// the guards that kept its memory reserved and its requests counted as in flight.
    fn poll_next(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<Option<Self::Item>> {
        let this = self.get_mut();
        this.leaving.clear();
        if let Err(status) = this.take_messages(context) {
            (this.is_over, this.broken) = (true, Some(status));
        }
        let (mut message, mut bytes) = (BatchCommandsResponse::default(), 0);
        while bytes < TOGETHER_BYTES
            && let Poll::Ready(Some(answered)) = this.under_way.poll_next_unpin(context)
        {
            bytes += answered.held.0.as_ref().map_or(0, |charge| charge.bytes());
            message.request_ids.push(answered.id);
            message.responses.push(answered.answer);
            this.leaving.push(answered.held);
        }
        if !message.responses.is_empty() {
            Poll::Ready(Some(Ok(message)))
        } else if this.is_over && this.under_way.is_empty() {
            Poll::Ready(this.broken.take().map(Err))
        } else {
            Poll::Pending
        }
    }
}
