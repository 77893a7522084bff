//! Streams of requests, each of which is answered in its turn.

use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use runtime::connections::{Busy, Seat};
use tokio_stream::wrappers::ReceiverStream;
use tokio_stream::{Stream, StreamExt};
use tonic::{Request, Response, Status, Streaming};

use super::{Service, stops};
use crate::leadership::Decided;

/// Answers to a stream that may wait for a slow client, or until they are safe.
const STREAM_BUFFER: usize = 64;
/// A client that takes no answer for so long loses its stream.
const STREAM_TIMEOUT: Duration = Duration::from_secs(10);

pub(super) type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

impl Service {
    /// Answers each request of a stream in order, and asks for the next one meanwhile: one write makes many safe. The first refusal ends
    /// it, and so does the end of the leadership at any moment: nothing leaves after that but the reason.
    pub(super) fn stream<Q, A>(
        &self,
        requests: Request<Streaming<Q>>,
        decide: impl Fn(&Service, Q) -> Result<Decided<Result<A, Status>>, Status> + Send + Sync + 'static,
    ) -> Result<Response<Answers<A>>, Status>
    where
        Q: Send + 'static,
        A: Send + 'static,
    {
        let leadership = self.leadership()?;
        let (answers, receiver) = tokio::sync::mpsc::channel(STREAM_BUFFER);
        let service = self.clone();
        let busy = requests.extensions().get::<Arc<Busy>>().cloned();
        let mut requests = requests.into_inner();
        tokio::spawn(async move {
            let last = answers.clone();
            let reply = async move {
                while let Some(Ok(request)) = requests.next().await {
                    let decided = decide(&service, request);
                    let is_last = decided.is_err();
                    if answers.send_timeout(decided, STREAM_TIMEOUT).await.is_err() || is_last {
                        return;
                    }
                }
            };
            tokio::select! {
                // A client that has not taken the answers before learns from those.
                why = leadership.ended() => drop(last.try_send(Err(stops(why)))),
                () = reply => {}
            }
            drop(busy);
        });
        let settled = ReceiverStream::new(receiver)
            .then(async |decided: Result<Decided<_>, Status>| decided?.settle().await.map_err(stops)?);
        Ok(Response::new(Box::pin(settled)))
    }
}

/// Lets the connection of a request count as busy until that is answered; `Service::stream` sees to it that a stream is no
/// answer before its end.
pub fn take_seat(mut request: Request<()>) -> Result<Request<()>, Status> {
    let busy = request.extensions().get::<Arc<Seat>>().map(Seat::begin);
    if let Some(busy) = busy {
        request.extensions_mut().insert(Arc::new(busy));
    }
    Ok(request)
}
