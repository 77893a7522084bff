//! The task queue of a background worker. Both kinds of worker use it: those that run on their own thread,
//! and those that a simulation runs on the caller's thread.

use std::collections::VecDeque;

use super::{Queue, Stopped};
use crate::sync::{Condvar, Mutex, lock};

/// A thread-safe FIFO queue of tasks, which can be closed.
pub(super) struct Tasks<T> {
    state: Mutex<State<T>>,
    arrived: Condvar,
}

struct State<T> {
    waiting: VecDeque<T>,
    open: bool,
}

impl<T> Tasks<T> {
    /// Creates an empty queue.
    pub(super) fn new() -> Tasks<T> {
        Tasks { state: Mutex::new(State { waiting: VecDeque::new(), open: true }), arrived: Condvar::new() }
    }

    /// Returns the number of queued tasks.
    pub(super) fn len(&self) -> usize {
        lock(&self.state).waiting.len()
    }

    /// Removes and returns up to `max` of the oldest tasks, without blocking.
    pub(super) fn take(&self, max: usize) -> Vec<T> {
        lock(&self.state).take(max)
    }

    /// Blocks until a task is queued, then removes and returns up to `max` of the oldest tasks. Returns no
    /// tasks once the queue is closed.
    pub(super) fn wait(&self, max: usize) -> Vec<T> {
        let mut state = lock(&self.state);
        while state.open && state.waiting.is_empty() {
            state = self.arrived.wait(state).expect("the lock is not poisoned");
        }
        state.take(max)
    }

    /// Closes the queue and drops the queued tasks. They are dropped outside the lock, because their
    /// destructors may schedule tasks.
    pub(super) fn close(&self) {
        let mut state = lock(&self.state);
        state.open = false;
        let dropped = std::mem::take(&mut state.waiting);
        drop(state);
        self.arrived.notify_all();
        drop(dropped);
    }
}

impl<T> State<T> {
    fn take(&mut self, max: usize) -> Vec<T> {
        let count = max.min(self.waiting.len());
        self.waiting.drain(..count).collect()
    }
}

impl<T: Send> Queue<T> for Tasks<T> {
    fn push(&self, task: T) -> Result<(), Stopped<T>> {
        let mut state = lock(&self.state);
        if !state.open {
            return Err(Stopped(task));
        }
        state.waiting.push_back(task);
        drop(state);
        self.arrived.notify_one();
        Ok(())
    }
}
