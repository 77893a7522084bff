//! The client of the timestamp oracle (TSO). All callers share one stream, and those that arrive while a
//! request is in flight are batched into the next request.

use std::sync::Arc;

use kv::txn::time::at_ms;
use proto::pdpb::{RequestHeader, TsoRequest};
use rpc::pdpb::pd_client::PdClient;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use tokio_stream::wrappers::ReceiverStream;
use tonic::Status;
use tonic::transport::Channel;

use super::leader::TIMEOUT;
use crate::per_runtime::PerRuntime;

/// Maximum number of timestamps in one request.
const BATCH_MAX: usize = 4096;

/// The channel on which a caller receives its timestamp, or the error that has ended the stream.
type TimestampSender = oneshot::Sender<Result<u64, Status>>;

/// A handle to the background task that owns the TSO stream. The task starts on first use, and clones share
/// it.
#[derive(Clone, Default)]
pub(super) struct Timestamps(Arc<PerRuntime<Option<mpsc::UnboundedSender<TimestampSender>>>>);

impl Timestamps {
    /// Gets a new timestamp, and opens the stream first if necessary.
    ///
    /// # Errors
    /// The stream fails, ends or times out before the timestamp arrives.
    pub async fn next(&self, client: PdClient<Channel>, header: RequestHeader) -> Result<u64, Status> {
        let receiver = self.enqueue(client, header);
        receiver.await.map_err(|_| closed())?
    }

    fn enqueue(
        &self,
        client: PdClient<Channel>,
        header: RequestHeader,
    ) -> oneshot::Receiver<Result<u64, Status>> {
        let (sender, receiver) = oneshot::channel();
        self.0.with(|queue| {
            queue.take_if(|queue| queue.is_closed());
            let queue = queue.get_or_insert_with(|| {
                let (queue, pending) = mpsc::unbounded_channel();
                tokio::spawn(run_stream(client, header, pending));
                queue
            });
            // If the stream has just broken, dropping the sender tells the caller.
            drop(queue.send(sender));
        });
        receiver
    }
}

/// Fetches timestamps from the scheduler for the callers that queue up in `pending`, until the gRPC stream to
/// the scheduler ends. Then fails the requests of all callers that still wait.
async fn run_stream(
    client: PdClient<Channel>,
    header: RequestHeader,
    mut pending: mpsc::UnboundedReceiver<TimestampSender>,
) {
    let mut waiting = Vec::new();
    let Err(status) = stream(client, header, &mut pending, &mut waiting).await else { return };
    // Close the queue before waking the callers, so that an immediate retry starts a new stream.
    pending.close();
    for sender in waiting.into_iter().chain(std::iter::from_fn(|| pending.try_recv().ok())) {
        drop(sender.send(Err(status.clone())));
    }
}

fn closed() -> Status {
    Status::unavailable("the timestamp stream to the scheduler was closed")
}

/// Requests timestamps in batches and delivers them, until the stream breaks or times out, or all handles are
/// dropped.
async fn stream(
    mut client: PdClient<Channel>,
    header: RequestHeader,
    pending: &mut mpsc::UnboundedReceiver<TimestampSender>,
    waiting: &mut Vec<TimestampSender>,
) -> Result<(), Status> {
    let (requests, receiver) = mpsc::channel(1);
    let timed_out = |_| Status::unavailable("the request for a timestamp timed out");
    if pending.recv_many(waiting, BATCH_MAX).await == 0 {
        return Ok(());
    }
    let first = TsoRequest { header: Some(header), count: waiting.len() as u32 };
    requests.send(first).await.map_err(|_| closed())?;
    let responses = timeout(TIMEOUT, client.tso(ReceiverStream::new(receiver))).await;
    let mut responses = responses.map_err(timed_out)??.into_inner();
    loop {
        let response = timeout(TIMEOUT, responses.message()).await.map_err(timed_out)??;
        let last = response.and_then(|response| response.timestamp).ok_or_else(closed)?;
        // The response carries the highest timestamp of the batch. The others directly precede it.
        let first = at_ms(last.physical as u64) + last.logical as u64 + 1 - waiting.len() as u64;
        for (ts, sender) in (first..).zip(waiting.drain(..)) {
            drop(sender.send(Ok(ts)));
        }
        if pending.recv_many(waiting, BATCH_MAX).await == 0 {
            return Ok(());
        }
        // If the stream has ended, reading the response reports why.
        let _ = requests.send(TsoRequest { header: Some(header), count: waiting.len() as u32 }).await;
    }
}

#[cfg(test)]
mod tests {
    use std::task::{Context, Wake, Waker};

    use super::*;

    /// A waker for testing that a failed timestamp request can be retried immediately. When the failure wakes
    /// it, it checks whether a retry would open a new stream to the scheduler. It sends the result on
    /// `opens_new_stream`.
    struct RetryingWaker {
        timestamps: Timestamps,
        opens_new_stream: mpsc::UnboundedSender<bool>,
    }

    impl Wake for RetryingWaker {
        fn wake(self: Arc<Self>) {
            let _ = self
                .opens_new_stream
                .send(self.timestamps.0.with(|queue| queue.clone()).is_none_or(|queue| queue.is_closed()));
        }
    }

    #[tokio::test]
    async fn retry_after_a_timestamp_stream_failure_opens_a_new_stream() {
        let timestamps = Timestamps::default();
        let (opens_new_stream, mut result) = mpsc::unbounded_channel();
        let waker = Waker::from(Arc::new(RetryingWaker { timestamps: timestamps.clone(), opens_new_stream }));
        // Nothing listens on port 1.
        let unreachable_client = PdClient::new(Channel::from_static("http://127.0.0.1:1").connect_lazy());
        let mut request = Box::pin(timestamps.next(unreachable_client, RequestHeader::default()));
        assert!(request.as_mut().poll(&mut Context::from_waker(&waker)).is_pending());
        assert_eq!(result.recv().await, Some(true));
    }
}
