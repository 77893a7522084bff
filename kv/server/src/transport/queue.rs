//! The queue of messages for one other store, bounded in bytes.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::task::{Context, Poll};

use proto::raft_serverpb::RaftMessage;
use tokio::sync::mpsc;

/// The estimated overhead of a message, in bytes: its envelope and its slot in the queue.
const MESSAGE_BYTES: usize = 512;
/// The estimated overhead of a log entry, in bytes.
const ENTRY_BYTES: usize = 64;

/// Estimates the size of a message in the queue and on the wire. An exact count would cost as much as
/// encoding.
fn bytes_of(message: &RaftMessage) -> usize {
    let Some(inner) = &message.message else { return MESSAGE_BYTES };
    let entries = inner.entries.iter().map(|entry| ENTRY_BYTES + entry.data.len());
    MESSAGE_BYTES + inner.context.len() + entries.sum::<usize>()
}

/// The sending side of the queue. Cheap to clone.
#[derive(Clone)]
pub(super) struct Sender {
    queue: mpsc::UnboundedSender<RaftMessage>,
    waiting: Arc<AtomicUsize>,
    bytes_max: usize,
}

/// The receiving side of the queue.
pub(super) struct Receiver {
    queue: mpsc::UnboundedReceiver<RaftMessage>,
    waiting: Arc<AtomicUsize>,
}

/// Creates a queue for about `bytes_max` bytes. An empty queue accepts one message of any size.
pub(super) fn channel(bytes_max: usize) -> (Sender, Receiver) {
    let (sender, receiver) = mpsc::unbounded_channel();
    let waiting = Arc::new(AtomicUsize::new(0));
    (Sender { queue: sender, waiting: waiting.clone(), bytes_max }, Receiver { queue: receiver, waiting })
}

impl Sender {
    /// Enqueues a message. Returns it as the error if the queue is full or the receiver was dropped.
    pub(super) fn send(&self, message: RaftMessage) -> Result<(), Box<RaftMessage>> {
        let bytes = bytes_of(&message);
        let queued_bytes = self.waiting.fetch_add(bytes, Ordering::SeqCst);
        if queued_bytes > 0 && queued_bytes + bytes > self.bytes_max {
            self.waiting.fetch_sub(bytes, Ordering::SeqCst);
            return Err(Box::new(message));
        }
        self.queue.send(message).map_err(|unsent| Box::new(unsent.0))
    }
}

impl Receiver {
    /// Waits for the next message. Returns `None` after all senders have been dropped.
    pub(super) async fn recv(&mut self) -> Option<RaftMessage> {
        let message = self.queue.recv().await;
        message.inspect(|message| self.on_dequeued(message))
    }

    /// Polls for the next message. Yields `None` after all senders have been dropped.
    pub(super) fn poll_recv(&mut self, context: &mut Context<'_>) -> Poll<Option<RaftMessage>> {
        let polled = self.queue.poll_recv(context);
        polled.map(|message| message.inspect(|message| self.on_dequeued(message)))
    }

    /// Removes and returns all queued messages.
    pub(super) fn take_all(&mut self) -> Vec<RaftMessage> {
        let mut messages = Vec::new();
        while let Ok(message) = self.queue.try_recv() {
            self.on_dequeued(&message);
            messages.push(message);
        }
        messages
    }

    /// Returns whether all senders have been dropped.
    pub(super) fn is_closed(&self) -> bool {
        self.queue.is_closed()
    }

    fn on_dequeued(&self, message: &RaftMessage) {
        self.waiting.fetch_sub(bytes_of(message), Ordering::SeqCst);
    }
}

#[cfg(test)]
mod tests {
    use proto::eraftpb::{Entry, Message};

    use super::*;

    fn message(bytes: usize) -> RaftMessage {
        let entry = Entry { data: vec![0; bytes].into(), ..Entry::default() };
        let inner = Message { entries: vec![entry], ..Message::default() };
        RaftMessage { message: Some(inner), ..RaftMessage::default() }
    }

    #[test]
    fn message_queue_is_bounded_in_bytes() {
        let (sender, mut receiver) = channel(10_000);
        // An empty queue accepts an oversized message, which could otherwise never be sent.
        sender.send(message(20_000)).unwrap();
        assert!(sender.send(message(1)).is_err());
        assert_eq!(receiver.take_all().len(), 1);
        let sent = (0..100).take_while(|_| sender.send(message(1000)).is_ok()).count();
        assert_eq!(sent, 10_000 / (1000 + MESSAGE_BYTES + ENTRY_BYTES));
        assert_eq!(receiver.take_all().len(), sent);
        assert!(sender.send(message(9000)).is_ok());
    }
}
