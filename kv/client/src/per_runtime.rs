//! Connections that belong to one Tokio runtime.
//!
//! A connection's tasks run on the runtime that has opened it. If another runtime used that connection, its
//! requests would hang while the first one is idle, and fail once the first one has shut down.

use std::sync::{Mutex, PoisonError};

use tokio::runtime::{Handle, Id};
use tokio::sync::oneshot;

/// A separate `T` for each runtime.
#[derive(Default)]
pub(crate) struct PerRuntime<T>(Mutex<Vec<Entry<T>>>);

struct Entry<T> {
    runtime_id: Id,
    /// A channel to a task of the runtime, which closes when the runtime shuts down.
    alive: oneshot::Sender<()>,
    value: T,
}

impl<T: Default> PerRuntime<T> {
    /// Calls `operation` with the value of the current runtime, under a lock.
    pub(crate) fn with<R>(&self, operation: impl FnOnce(&mut T) -> R) -> R {
        let (runtime, mut entries) =
            (Handle::current(), self.0.lock().unwrap_or_else(PoisonError::into_inner));
        entries.retain(|entry| !entry.alive.is_closed());
        let index = entries.iter().position(|entry| entry.runtime_id == runtime.id()).unwrap_or_else(|| {
            let (alive, dropped) = oneshot::channel();
            runtime.spawn(dropped);
            entries.push(Entry { runtime_id: runtime.id(), alive, value: T::default() });
            entries.len() - 1
        });
        operation(&mut entries[index].value)
    }
}
