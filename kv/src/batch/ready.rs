//! The ready list: the queue of FSMs that have work and wait for a poller.

use std::collections::VecDeque;

use super::fsm::Fsm;
use super::mailbox::BasicMailbox;
use crate::sync::{Condvar, Mutex, MutexGuard, lock};

/// An FSM that has been woken, together with its mailbox.
pub(crate) struct Ready<F: Fsm> {
    pub(crate) fsm: Box<F>,
    pub(crate) mailbox: BasicMailbox<F>,
}

impl<F: Fsm> Ready<F> {
    /// Drops the FSM and its queued messages, and closes its mailbox.
    pub(crate) fn discard(self) {
        self.mailbox.discard(self.fsm);
    }
}

/// A group of FSMs that have work to do: possibly the control FSM, and any number of others. A poller
/// receives FSMs in such groups, and also uses one to give back those that still have work.
pub(crate) struct ReadyFsms<N: Fsm, C: Fsm> {
    pub(crate) control: Option<Ready<C>>,
    pub(crate) normals: Vec<Ready<N>>,
}

/// The FSMs that wait for a poller, in the order of their arrival; the control FSM goes first.
pub(crate) struct ReadyList<N: Fsm, C: Fsm> {
    waiting: Mutex<Waiting<N, C>>,
    arrived: Condvar,
}

struct Waiting<N: Fsm, C: Fsm> {
    control: Option<Ready<C>>,
    normals: VecDeque<Ready<N>>,
    /// Number of pollers that are blocked until an FSM becomes ready. If it is 0, adding an FSM skips the
    /// system call that would wake one.
    blocked_pollers: usize,
    open: bool,
}

impl<N: Fsm, C: Fsm> ReadyList<N, C> {
    /// Creates an empty ready list.
    pub(crate) fn new() -> ReadyList<N, C> {
        let waiting = Waiting { control: None, normals: VecDeque::new(), blocked_pollers: 0, open: true };
        ReadyList { waiting: Mutex::new(waiting), arrived: Condvar::new() }
    }

    /// Adds a normal FSM at the end of the queue of FSMs that wait for a poller. After [`ReadyList::close`]
    /// it is discarded.
    pub(crate) fn push_normal(&self, ready: Ready<N>) {
        let mut waiting = lock(&self.waiting);
        if !waiting.open {
            drop(waiting);
            return ready.discard();
        }
        waiting.normals.push_back(ready);
        self.wake_one(waiting);
    }

    /// Queues the control FSM for a poller. After [`ReadyList::close`] it is discarded.
    pub(crate) fn push_control(&self, ready: Ready<C>) {
        let mut waiting = lock(&self.waiting);
        if !waiting.open {
            drop(waiting);
            return ready.discard();
        }
        assert!(
            waiting.control.is_none(),
            "the control FSM was scheduled twice: it is already waiting for a poller"
        );
        waiting.control = Some(ready);
        self.wake_one(waiting);
    }

    fn wake_one(&self, waiting: MutexGuard<'_, Waiting<N, C>>) {
        let has_blocked_poller = waiting.blocked_pollers > 0;
        drop(waiting);
        if has_blocked_poller {
            self.arrived.notify_one();
        }
    }

    /// Returns whether no FSM is waiting for a poller.
    pub(crate) fn is_empty(&self) -> bool {
        let waiting = lock(&self.waiting);
        waiting.control.is_none() && waiting.normals.is_empty()
    }

    /// Removes FSMs from the queue of FSMs that are ready to be polled, without blocking: the control FSM, if
    /// it is queued, and up to `max` others. Returns `None` once the queue has been closed for shutdown.
    pub(crate) fn take(&self, max: usize) -> Option<ReadyFsms<N, C>> {
        lock(&self.waiting).take(max)
    }

    /// Takes FSMs like [`ReadyList::take`], but blocks until an FSM is ready or the list is closed.
    pub(crate) fn wait(&self, max: usize) -> Option<ReadyFsms<N, C>> {
        let mut waiting = lock(&self.waiting);
        while waiting.open && waiting.control.is_none() && waiting.normals.is_empty() {
            waiting.blocked_pollers += 1;
            waiting = self.arrived.wait(waiting).expect("the lock is not poisoned");
            waiting.blocked_pollers -= 1;
        }
        waiting.take(max)
    }

    /// Closes the queue of FSMs that wait to be polled. Discards the queued FSMs, and wakes all blocked
    /// poller threads so that they exit.
    pub(crate) fn close(&self) {
        let mut waiting = lock(&self.waiting);
        waiting.open = false;
        let control = waiting.control.take();
        let normals = std::mem::take(&mut waiting.normals);
        drop(waiting);
        self.arrived.notify_all();
        control.into_iter().for_each(Ready::discard);
        normals.into_iter().for_each(Ready::discard);
    }
}

impl<N: Fsm, C: Fsm> Waiting<N, C> {
    fn take(&mut self, max: usize) -> Option<ReadyFsms<N, C>> {
        let count = max.min(self.normals.len());
        self.open.then(|| ReadyFsms {
            control: self.control.take(),
            normals: self.normals.drain(..count).collect(),
        })
    }
}
