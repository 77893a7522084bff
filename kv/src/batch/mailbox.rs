//! The mailbox of an FSM: its messages, and the FSM itself while it is idle.

use std::collections::VecDeque;
use std::sync::Arc;

use super::fsm::{Address, Fsm, FsmState};
use crate::sync::{Mutex, lock};

/// The reason why a message could not be added to a mailbox. The error contains the message.
#[derive(Debug, thiserror::Error)]
pub enum SendError<T> {
    /// The mailbox is full. The sender should retry later, or tell its client to retry.
    #[error("the mailbox is full")]
    Full(T),
    /// The mailbox does not exist or has been closed.
    #[error("cannot deliver the message: the receiving state machine has stopped or does not exist")]
    Disconnected(T),
}

impl<T> SendError<T> {
    /// Returns the message that could not be sent.
    pub fn into_inner(self) -> T {
        match self {
            SendError::Full(message) | SendError::Disconnected(message) => message,
        }
    }
}

/// The limits above which a mailbox rejects messages (backpressure).
///
/// Control messages, such as heartbeats, have a higher limit, so that bulk data cannot crowd them out.
/// Otherwise a follower with a mailbox full of data would miss its leader's heartbeats and start an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capacity {
    /// The limit on the number of queued messages. Once this many are queued, the mailbox rejects messages
    /// that carry data. It still accepts control messages until twice as many are queued. A control message
    /// is one for which [`Fsm::bytes_of`] returns 0.
    pub messages: usize,
    /// Maximum payload bytes in the queue. If the queue holds no payload, one message of any size is
    /// accepted.
    pub bytes: u64,
}

/// The message queue of an FSM, which also holds the FSM while it is idle. Clones share the same mailbox.
///
/// One lock guards both the queue and the FSM. So adding a message and finding the FSM idle is atomic, and so
/// is finding the queue empty and storing the FSM. No wake-up can be lost in between. (TiKV uses a lock-free
/// queue and an atomic state, and must check the queue again after each release.) Messages and FSMs are never
/// dropped under the lock, because their destructors may send messages.
pub(crate) struct BasicMailbox<F: Fsm> {
    address: Address,
    capacity: Capacity,
    contents: Arc<Mutex<Contents<F>>>,
}

struct Contents<F: Fsm> {
    queue: VecDeque<F::Message>,
    /// Total payload bytes of the messages in `queue`.
    bytes: u64,
    fsm: FsmState<F>,
    open: bool,
}

impl<F: Fsm> Contents<F> {
    fn push(&mut self, message: F::Message, bytes: u64) {
        self.queue.push_back(message);
        self.bytes += bytes;
    }

    /// Returns whether `capacity` allows another message with `bytes` bytes of payload.
    fn has_capacity(&self, capacity: Capacity, bytes: u64) -> bool {
        if bytes == 0 {
            return self.queue.len() < capacity.messages.saturating_mul(2);
        }
        let fits = self.bytes == 0 || self.bytes.saturating_add(bytes) <= capacity.bytes;
        fits && self.queue.len() < capacity.messages
    }

    fn take_all(&mut self) -> VecDeque<F::Message> {
        self.bytes = 0;
        std::mem::take(&mut self.queue)
    }
}

impl<F: Fsm> Clone for BasicMailbox<F> {
    fn clone(&self) -> BasicMailbox<F> {
        BasicMailbox { address: self.address, capacity: self.capacity, contents: self.contents.clone() }
    }
}

impl<F: Fsm> BasicMailbox<F> {
    /// Creates an empty mailbox for `fsm`. The mailbox holds the FSM until a message wakes it.
    pub(crate) fn new(address: Address, fsm: Box<F>, capacity: Capacity) -> BasicMailbox<F> {
        let contents = Contents { queue: VecDeque::new(), bytes: 0, fsm: FsmState::Idle(fsm), open: true };
        BasicMailbox { address, capacity, contents: Arc::new(Mutex::new(contents)) }
    }

    /// Returns the address of the mailbox's FSM.
    pub(crate) fn address(&self) -> Address {
        self.address
    }

    /// Returns whether `other` is a clone of this mailbox, as opposed to another mailbox with the same
    /// address.
    pub(crate) fn is_same(&self, other: &BasicMailbox<F>) -> bool {
        Arc::ptr_eq(&self.contents, &other.contents)
    }

    /// Adds a message unless the mailbox is full. If the message wakes the idle FSM, returns that FSM, which
    /// the caller must then queue for a poller. A message for which [`Fsm::can_wait`] is true does not wake
    /// it.
    pub(crate) fn send(&self, message: F::Message) -> Result<Option<Box<F>>, SendError<F::Message>> {
        self.add(message, Some(self.capacity))
    }

    /// Adds a message like [`BasicMailbox::send`], even if the mailbox is full. The message counts towards
    /// the capacity for later messages.
    pub(crate) fn force_send(&self, message: F::Message) -> Result<Option<Box<F>>, SendError<F::Message>> {
        self.add(message, None)
    }

    /// Returns whether the FSM is idle and hibernating ([`Fsm::is_asleep`]).
    pub(crate) fn is_hibernating(&self) -> bool {
        matches!(&lock(&self.contents).fsm, FsmState::Idle(fsm) if fsm.is_asleep())
    }

    /// Returns whether the FSM is idle and declines a tick ([`Fsm::try_skip_tick`]).
    pub(crate) fn try_skip_tick(&self, awake_fsms: usize) -> bool {
        match &mut lock(&self.contents).fsm {
            FsmState::Idle(fsm) => fsm.try_skip_tick(awake_fsms),
            FsmState::Notified | FsmState::Dropped => false,
        }
    }

    /// Returns how many queued messages satisfy `is_counted`.
    pub(crate) fn count(&self, is_counted: impl Fn(&F::Message) -> bool) -> usize {
        lock(&self.contents).queue.iter().filter(|message| is_counted(message)).count()
    }

    /// Adds a message even if the mailbox is full, without waking the FSM. An idle FSM receives the message
    /// when a later message wakes it.
    pub(crate) fn push_without_waking(&self, message: F::Message) -> Result<(), SendError<F::Message>> {
        let bytes = F::bytes_of(&message);
        let mut contents = lock(&self.contents);
        if !contents.open {
            return Err(SendError::Disconnected(message));
        }
        contents.push(message, bytes);
        Ok(())
    }

    fn add(
        &self,
        message: F::Message,
        limit: Option<Capacity>,
    ) -> Result<Option<Box<F>>, SendError<F::Message>> {
        let bytes = F::bytes_of(&message);
        let mut contents = lock(&self.contents);
        if !contents.open {
            return Err(SendError::Disconnected(message));
        }
        if limit.is_some_and(|capacity| !contents.has_capacity(capacity, bytes)) {
            return Err(SendError::Full(message));
        }
        let can_wait = contents.fsm.can_wait(&message);
        contents.push(message, bytes);
        Ok(if can_wait { None } else { contents.fsm.notify() })
    }

    /// Moves up to `max` messages to `out`, oldest first, and stops once their payload reaches `bytes_max`.
    /// Moves at least one message unless the queue is empty.
    pub(crate) fn take_messages(&self, max: usize, bytes_max: u64, out: &mut Vec<F::Message>) {
        let mut contents = lock(&self.contents);
        let (mut count, mut bytes) = (0, 0);
        while count < max
            && (count == 0 || bytes < bytes_max)
            && let Some(message) = contents.queue.pop_front()
        {
            bytes += F::bytes_of(&message);
            count += 1;
            out.push(message);
        }
        contents.bytes -= bytes;
    }

    /// Returns unhandled messages to the front of the queue, in their original order.
    pub(crate) fn put_back(&self, messages: &mut Vec<F::Message>) {
        if messages.is_empty() {
            return;
        }
        let mut contents = lock(&self.contents);
        for message in messages.drain(..).rev() {
            contents.bytes += F::bytes_of(&message);
            contents.queue.push_front(message);
        }
    }

    /// Puts `fsm` back into its mailbox as idle after polling, and returns `None`. If a message is queued,
    /// returns the FSM instead, so that the caller polls it again.
    ///
    /// If the mailbox is closed, nothing could wake an idle FSM, so it is dropped.
    pub(crate) fn release(&self, fsm: Box<F>) -> Option<Box<F>> {
        let mut contents = lock(&self.contents);
        if !contents.queue.is_empty() {
            return Some(fsm);
        }
        if contents.open {
            contents.fsm = FsmState::Idle(fsm);
            return None;
        }
        contents.fsm = FsmState::Dropped;
        drop(contents);
        drop(fsm);
        None
    }

    /// Drops a stopped FSM and closes the mailbox. If messages are queued, returns the FSM instead, because
    /// it must handle them first.
    pub(crate) fn retire(&self, fsm: Box<F>) -> Option<Box<F>> {
        let mut contents = lock(&self.contents);
        if !contents.queue.is_empty() {
            return Some(fsm);
        }
        contents.open = false;
        contents.fsm = FsmState::Dropped;
        drop(contents);
        drop(fsm);
        None
    }

    /// Closes the mailbox, so that it rejects new messages. An idle FSM is dropped together with its queued
    /// messages. An FSM that has already been woken still receives them.
    pub(crate) fn close(&self) {
        let mut contents = lock(&self.contents);
        contents.open = false;
        if let Some(fsm) = contents.fsm.notify() {
            contents.fsm = FsmState::Dropped;
            let undelivered = contents.take_all();
            drop(contents);
            drop((fsm, undelivered));
        }
    }

    /// Returns the total payload bytes of the queued messages.
    pub(crate) fn bytes(&self) -> u64 {
        lock(&self.contents).bytes
    }

    /// Closes the mailbox at shutdown, and drops all queued messages together with `fsm`, which had been
    /// taken out of the mailbox to be polled.
    pub(crate) fn discard(&self, fsm: Box<F>) {
        let mut contents = lock(&self.contents);
        contents.open = false;
        contents.fsm = FsmState::Dropped;
        let unread = contents.take_all();
        drop(contents);
        drop((fsm, unread));
    }
}
