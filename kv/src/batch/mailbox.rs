//! The mailbox of an FSM: its messages, and the FSM itself while it is idle.

use std::collections::VecDeque;
use std::sync::Arc;

use super::fsm::{Address, Fsm, FsmState};
use crate::sync::{Mutex, lock};

/// Why a message did not reach a mailbox. Gives it back.
#[derive(Debug, thiserror::Error)]
pub enum SendError<T> {
    /// There are too many messages before it: try again later, or let the client do so.
    #[error("the mailbox is full")]
    Full(T),
    /// There is no such FSM (any more).
    #[error("there is no such mailbox")]
    Disconnected(T),
}

impl<T> SendError<T> {
    /// The message.
    pub fn into_inner(self) -> T {
        match self {
            SendError::Full(message) | SendError::Disconnected(message) => message,
        }
    }
}

/// What may wait in a mailbox before its senders are sent away.
///
/// Bulk must not keep words out: an FSM that does not hear in time that its leader lives would do something about it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Capacity {
    /// Messages that hold data. A word ([`Fsm::bytes_of`] is 0) is taken while less than twice as many messages wait.
    pub messages: usize,
    /// Bytes of data. One message fits, however long, where no data waits.
    pub bytes: u64,
}

impl Capacity {
    /// For messages that are small, and of one size.
    pub const fn of_messages(messages: usize) -> Capacity {
        Capacity { messages, bytes: u64::MAX }
    }
}

/// The queue of an FSM, and the FSM while nobody polls it. Clones are the same mailbox.
///
/// One lock guards both. Adding a message and finding the FSM idle is therefore one step, as is seeing the queue empty and
/// laying the FSM down: no wake-up can fall between them. (TiKV has a lock-free queue and an atomic state, and must look
/// again after each release.) No message and no FSM is dropped under the lock: their destructors may send.
pub(crate) struct BasicMailbox<F: Fsm> {
    address: Address,
    capacity: Capacity,
    contents: Arc<Mutex<Contents<F>>>,
}

struct Contents<F: Fsm> {
    queue: VecDeque<F::Message>,
    /// What the messages in `queue` hold.
    bytes: u64,
    fsm: FsmState<F>,
    open: bool,
}

impl<F: Fsm> Contents<F> {
    fn push(&mut self, message: F::Message, bytes: u64) {
        self.queue.push_back(message);
        self.bytes += bytes;
    }

    /// Whether a message that holds so many bytes may come in.
    fn has_room(&self, capacity: Capacity, bytes: u64) -> bool {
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
    /// A mailbox with an idle FSM.
    pub(crate) fn new(address: Address, fsm: Box<F>, capacity: Capacity) -> BasicMailbox<F> {
        let contents = Contents { queue: VecDeque::new(), bytes: 0, fsm: FsmState::Idle(fsm), open: true };
        BasicMailbox { address, capacity, contents: Arc::new(Mutex::new(contents)) }
    }

    /// Whose it is.
    pub(crate) fn address(&self) -> Address {
        self.address
    }

    /// Whether both are the same mailbox, and not just two of the same address.
    pub(crate) fn is_same(&self, other: &BasicMailbox<F>) -> bool {
        Arc::ptr_eq(&self.contents, &other.contents)
    }

    /// Adds a message, unless the mailbox is full. Returns the FSM if it was idle, and the message cannot wait ([`Fsm::can_wait`]):
    /// the caller must put it on the ready list.
    pub(crate) fn send(&self, message: F::Message) -> Result<Option<Box<F>>, SendError<F::Message>> {
        self.add(message, Some(self.capacity))
    }

    /// Like [`BasicMailbox::send`], however full it is. What it holds counts for those that are sent later.
    pub(crate) fn force_send(&self, message: F::Message) -> Result<Option<Box<F>>, SendError<F::Message>> {
        self.add(message, None)
    }

    /// Whether the FSM lies here, and sleeps ([`Fsm::is_asleep`]).
    pub(crate) fn holds_sleeper(&self) -> bool {
        matches!(&lock(&self.contents).fsm, FsmState::Idle(fsm) if fsm.is_asleep())
    }

    /// Adds a message, however full it is, and wakes nobody: an idle FSM finds it when it is next polled for another reason.
    pub(crate) fn leave(&self, message: F::Message) -> Result<(), SendError<F::Message>> {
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
        if limit.is_some_and(|capacity| !contents.has_room(capacity, bytes)) {
            return Err(SendError::Full(message));
        }
        let can_wait = contents.fsm.can_wait(&message);
        contents.push(message, bytes);
        Ok(if can_wait { None } else { contents.fsm.notify() })
    }

    /// Moves up to `max` messages, oldest first, and no more once they hold `bytes_max` bytes. One is moved at least, if there is
    /// one.
    pub(crate) fn take_messages(&self, max: usize, bytes_max: u64, into: &mut Vec<F::Message>) {
        let mut contents = lock(&self.contents);
        let (mut count, mut bytes) = (0, 0);
        while count < max
            && (count == 0 || bytes < bytes_max)
            && let Some(message) = contents.queue.pop_front()
        {
            bytes += F::bytes_of(&message);
            count += 1;
            into.push(message);
        }
        contents.bytes -= bytes;
    }

    /// Puts messages back in front of the others, in the same order.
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

    /// Lays the FSM down, or gives it back if more than `seen` messages wait by now. In a closed mailbox nothing can wake
    /// it up any more: there it is dropped instead, with the messages that it would not take.
    pub(crate) fn release(&self, fsm: Box<F>, seen: usize) -> Option<Box<F>> {
        let mut contents = lock(&self.contents);
        if contents.queue.len() > seen {
            return Some(fsm);
        }
        if contents.open {
            contents.fsm = FsmState::Idle(fsm);
            return None;
        }
        contents.fsm = FsmState::Dropped;
        let refused = contents.take_all();
        drop(contents);
        drop((fsm, refused));
        None
    }

    /// Drops a stopped FSM and closes the mailbox, or gives the FSM back if messages wait: it must answer them.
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

    /// Takes no more messages. An idle FSM is dropped, with any message that it would not take; one that is notified still
    /// gets the messages that are here.
    pub(crate) fn close(&self) {
        let mut contents = lock(&self.contents);
        contents.open = false;
        if let Some(fsm) = contents.fsm.notify() {
            contents.fsm = FsmState::Dropped;
            let refused = contents.take_all();
            drop(contents);
            drop((fsm, refused));
        }
    }

    /// Whether it takes messages.
    pub(crate) fn is_open(&self) -> bool {
        lock(&self.contents).open
    }

    /// Bytes of data that wait in it.
    pub(crate) fn bytes(&self) -> u64 {
        lock(&self.contents).bytes
    }

    /// The end of a notified FSM at shutdown: drops it and all messages, and takes no more.
    pub(crate) fn discard(&self, fsm: Box<F>) {
        let mut contents = lock(&self.contents);
        contents.open = false;
        contents.fsm = FsmState::Dropped;
        let unread = contents.take_all();
        drop(contents);
        drop((fsm, unread));
    }
}
