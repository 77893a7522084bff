//! The router, which maps the address of each FSM to its mailbox.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::fsm::{Address, Fsm};
use super::mailbox::{BasicMailbox, Capacity, SendError};
use super::ready::{Ready, ReadyList};
use crate::sync::{Mutex, RwLock, lock};

/// Delivers messages to the mailboxes of FSMs, and queues the FSMs that they wake for a polling thread.
/// Clones share the same router.
///
/// FSMs usually hold a router while the router holds them. [`Router::shutdown`] breaks this reference cycle,
/// and a batch system calls it when it ends, with or without threads.
pub struct Router<N: Fsm, C: Fsm>(Arc<Shared<N, C>>);

struct Shared<N: Fsm, C: Fsm> {
    normals: RwLock<Normals<N>>,
    /// The addresses of the FSMs that receive the next tick: all except those that are known to hibernate.
    /// One set serves all of the FSMs' timers, because an FSM that is awake needs every tick.
    awake: Mutex<BTreeSet<u64>>,
    control: BasicMailbox<C>,
    ready: ReadyList<N, C>,
}

struct Normals<N: Fsm> {
    mailboxes: BTreeMap<u64, BasicMailbox<N>>,
    open: bool,
}

impl<N: Fsm, C: Fsm> Clone for Router<N, C> {
    fn clone(&self) -> Router<N, C> {
        Router(self.0.clone())
    }
}

impl<N: Fsm, C: Fsm> Router<N, C> {
    /// Creates a router that has only the control FSM.
    pub(crate) fn new(control: Box<C>, control_capacity: Capacity) -> Router<N, C> {
        let control = BasicMailbox::new(Address::Control, control, control_capacity);
        let normals = RwLock::new(Normals { mailboxes: BTreeMap::new(), open: true });
        Router(Arc::new(Shared { normals, awake: Mutex::default(), control, ready: ReadyList::new() }))
    }

    /// Registers `fsm` under `address`. If another FSM had that address, it is closed as by
    /// [`Router::close`]. After [`Router::shutdown`], `fsm` is dropped instead.
    pub fn register(&self, address: u64, fsm: Box<N>, capacity: Capacity) {
        self.insert_mailbox(BasicMailbox::new(Address::Normal(address), fsm, capacity));
    }

    /// Registers an FSM like [`Router::register`], and guarantees that `first` is the first message that it
    /// receives, even with concurrent senders.
    pub fn register_with(&self, address: u64, fsm: Box<N>, capacity: Capacity, first: N::Message) {
        let mailbox = BasicMailbox::new(Address::Normal(address), fsm, capacity);
        let idle = mailbox.force_send(first).ok().flatten();
        self.insert_mailbox(mailbox.clone());
        self.wake(&mailbox, idle);
    }

    fn insert_mailbox(&self, mailbox: BasicMailbox<N>) {
        let Address::Normal(address) = mailbox.address() else {
            unreachable!("the control FSM cannot be registered as a normal FSM")
        };
        let mut normals = self.0.normals.write().expect("the lock is not poisoned");
        let unreachable =
            if normals.open { normals.mailboxes.insert(address, mailbox) } else { Some(mailbox) };
        drop(normals);
        lock(&self.0.awake).insert(address);
        if let Some(mailbox) = unreachable {
            mailbox.close();
        }
    }

    /// Unregisters `address`. Its FSM is dropped immediately if it is idle, and otherwise after it has
    /// handled its queued messages.
    pub fn close(&self, address: u64) {
        let mut normals = self.0.normals.write().expect("the lock is not poisoned");
        let mailbox = normals.mailboxes.remove(&address);
        drop(normals);
        if let Some(mailbox) = mailbox {
            mailbox.close();
        }
    }

    /// Sends a message to a normal FSM.
    ///
    /// # Errors
    /// Returns the message if the mailbox is full or does not exist. The sender may then redirect it, for
    /// example to the control FSM.
    pub fn send(&self, address: u64, message: N::Message) -> Result<(), SendError<N::Message>> {
        let Some(mailbox) = self.mailbox(address) else { return Err(SendError::Disconnected(message)) };
        let idle = mailbox.send(message)?;
        self.wake(&mailbox, idle);
        Ok(())
    }

    /// Sends a message to a normal FSM even if its mailbox is full.
    ///
    /// # Errors
    /// Gives the message back if there is no such FSM.
    pub fn force_send(&self, address: u64, message: N::Message) -> Result<(), SendError<N::Message>> {
        let Some(mailbox) = self.mailbox(address) else { return Err(SendError::Disconnected(message)) };
        let idle = mailbox.force_send(message)?;
        self.wake(&mailbox, idle);
        Ok(())
    }

    /// Queues a message for a normal FSM without waking it. The FSM receives the message when it is next
    /// polled for another reason, so this suits only messages that are not urgent.
    ///
    /// # Errors
    /// Gives the message back if there is no such FSM.
    pub fn send_without_waking(
        &self,
        address: u64,
        message: N::Message,
    ) -> Result<(), SendError<N::Message>> {
        match self.mailbox(address) {
            Some(mailbox) => mailbox.push_without_waking(message),
            None => Err(SendError::Disconnected(message)),
        }
    }

    /// Sends a message to the control FSM.
    ///
    /// # Errors
    /// Gives the message back if the mailbox is full or closed.
    pub fn send_control(&self, message: C::Message) -> Result<(), SendError<C::Message>> {
        let idle = self.0.control.send(message)?;
        self.wake_control(idle);
        Ok(())
    }

    /// Sends a message to the control FSM even if its mailbox is full.
    ///
    /// # Errors
    /// Gives the message back if the mailbox is closed.
    pub fn force_send_control(&self, message: C::Message) -> Result<(), SendError<C::Message>> {
        let idle = self.0.control.force_send(message)?;
        self.wake_control(idle);
        Ok(())
    }

    /// Sends a message to every normal FSM, in the order of their addresses, even where the mailbox is full.
    pub fn broadcast(&self, mut make_message: impl FnMut() -> N::Message) {
        for address in self.addresses() {
            // The send fails only if the FSM was removed in the meantime.
            _ = self.force_send(address, make_message());
        }
    }

    /// Sends a message like [`Router::broadcast`], but only to the FSMs that are awake. An FSM that is found
    /// hibernating ([`Fsm::is_asleep`]) is skipped until it receives another message. Must not be called
    /// concurrently.
    pub fn tick(&self, make_message: impl FnMut() -> N::Message) {
        self.tick_unless(|_| false, make_message);
    }

    /// Sends each awake FSM a tick from `make_message`, like [`Router::tick`], but skips an FSM that
    /// declines it ([`Fsm::try_skip_tick`]), or whose mailbox already holds `queued_max` ticks. `is_tick`
    /// says which of the queued messages are ticks.
    pub fn tick_bounded(
        &self,
        queued_max: usize,
        is_tick: impl Fn(&N::Message) -> bool,
        make_message: impl FnMut() -> N::Message,
    ) {
        let awake_fsms = lock(&self.0.awake).len();
        let is_skipped = |mailbox: &BasicMailbox<N>| {
            mailbox.try_skip_tick(awake_fsms) || mailbox.count(&is_tick) >= queued_max
        };
        self.tick_unless(is_skipped, make_message);
    }

    fn tick_unless(
        &self,
        is_skipped: impl Fn(&BasicMailbox<N>) -> bool,
        mut make_message: impl FnMut() -> N::Message,
    ) {
        // Take the set first and merge it back afterwards, so that an FSM that is woken in the meantime stays
        // in the set.
        let mut awake = std::mem::take(&mut *lock(&self.0.awake));
        awake.retain(|&address| {
            let Some(mailbox) = self.mailbox(address).filter(|mailbox| !mailbox.is_hibernating()) else {
                return false;
            };
            is_skipped(&mailbox)
                || mailbox.force_send(make_message()).map(|idle| self.wake(&mailbox, idle)).is_ok()
        });
        lock(&self.0.awake).append(&mut awake);
    }

    /// Returns the addresses of all registered FSMs except the control FSM, in ascending order.
    pub fn addresses(&self) -> Vec<u64> {
        let normals = self.0.normals.read().expect("the lock is not poisoned");
        normals.mailboxes.keys().copied().collect()
    }

    /// Returns the total payload bytes that are queued in the mailboxes of all FSMs except the control FSM.
    pub fn waiting_bytes(&self) -> u64 {
        let normals = self.0.normals.read().expect("the lock is not poisoned");
        normals.mailboxes.values().map(BasicMailbox::bytes).sum()
    }

    /// Shuts the batch system down. Closes all mailboxes, and drops the idle and the ready FSMs with their
    /// messages. Pollers exit after their current round.
    pub fn shutdown(&self) {
        let mut normals = self.0.normals.write().expect("the lock is not poisoned");
        normals.open = false;
        let mailboxes = std::mem::take(&mut normals.mailboxes);
        drop(normals);
        self.0.ready.close();
        self.0.control.close();
        mailboxes.values().for_each(BasicMailbox::close);
    }

    /// Returns the list of FSMs that wait for a poller.
    pub(crate) fn ready(&self) -> &ReadyList<N, C> {
        &self.0.ready
    }

    /// Unregisters the mailbox of a stopped FSM, unless a new FSM has been registered under its address.
    pub(crate) fn forget(&self, closed: &BasicMailbox<N>) {
        let Address::Normal(address) = closed.address() else { return };
        let mut normals = self.0.normals.write().expect("the lock is not poisoned");
        if normals.mailboxes.get(&address).is_some_and(|mailbox| mailbox.is_same(closed)) {
            normals.mailboxes.remove(&address);
        }
    }

    fn mailbox(&self, address: u64) -> Option<BasicMailbox<N>> {
        let normals = self.0.normals.read().expect("the lock is not poisoned");
        normals.mailboxes.get(&address).cloned()
    }

    fn wake(&self, mailbox: &BasicMailbox<N>, idle: Option<Box<N>>) {
        let Some(fsm) = idle else { return };
        if let (true, Address::Normal(address)) = (fsm.is_asleep(), mailbox.address()) {
            lock(&self.0.awake).insert(address);
        }
        self.0.ready.push_normal(Ready { fsm, mailbox: mailbox.clone() });
    }

    fn wake_control(&self, idle: Option<Box<C>>) {
        if let Some(fsm) = idle {
            self.0.ready.push_control(Ready { fsm, mailbox: self.0.control.clone() });
        }
    }
}
