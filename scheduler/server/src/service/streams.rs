//! Serves the scheduler's bidirectional gRPC streams, such as the one for timestamps. Responses are sent in
//! the order of their requests.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use runtime::connections::{ConnectionSlot, RequestGuard};
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Response, Status, Streaming};

use super::{Service, stopping_status};
use crate::leadership::Decided;

/// The maximum number of responses that may wait to be sent on one gRPC stream. A response waits for two
/// things: the scheduler state that it depends on must be on disk, and the client must be ready to read it.
const STREAM_BUFFER: usize = 64;
/// The time after which a stream is closed if its client reads no response.
const STREAM_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) type ResponseStream<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl Service {
    /// Responds to the requests of a stream in order. It reads further requests while earlier responses wait
    /// for their changes to be persisted, so that one disk write can cover many requests. The stream ends
    /// with an error at the first rejected request, or as soon as this scheduler stops being the leader.
    pub(super) fn stream<Q, A>(
        &self,
        requests: Request<Streaming<Q>>,
        decide: impl Fn(&Service, Q) -> Result<Decided<Result<A, Status>>, Status> + Send + Sync + 'static,
    ) -> Result<Response<ResponseStream<A>>, Status>
    where
        Q: Send + 'static,
        A: Send + 'static,
    {
        let leadership = self.leadership()?;
        let (responses, receiver) = tokio::sync::mpsc::channel(STREAM_BUFFER);
        let service = self.clone();
        let busy = requests.extensions().get::<Arc<RequestGuard>>().cloned();
        let mut requests = requests.into_inner();
        tokio::spawn(async move {
            let error_sender = responses.clone();
            let reply = async move {
                while let Some(Ok(request)) = requests.next().await {
                    let decided = decide(&service, request);
                    let is_last = decided.is_err();
                    if responses.send_timeout(decided, STREAM_TIMEOUT).await.is_err() || is_last {
                        return;
                    }
                }
            };
            tokio::select! {
                // If the buffer is full, the responses in it report the same error.
                reason = leadership.ended() => drop(error_sender.try_send(Err(stopping_status(reason)))),
                () = reply => {}
            }
            drop(busy);
        });
        let durable_responses =
            ReceiverStream::new(receiver).then(async |decided: Result<Decided<_>, Status>| {
                decided?.wait_durable().await.map_err(stopping_status)?
            });
        Ok(Response::new(Box::pin(durable_responses)))
    }
}

/// Marks a request's connection as busy until the response is sent, so that the connection limit does not
/// evict it as idle. For a streaming request, `Service::stream` keeps it busy until the stream ends.
pub fn mark_connection_busy(mut request: Request<()>) -> Result<Request<()>, Status> {
    let busy = request.extensions().get::<Arc<ConnectionSlot>>().map(ConnectionSlot::begin_request);
    if let Some(busy) = busy {
        request.extensions_mut().insert(Arc::new(busy));
    }
    Ok(request)
}
