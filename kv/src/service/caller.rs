//! Tracks the client that waits for a response: accounts for the response's memory, and cancels the request
//! if the client disconnects.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use super::budget::{MemoryBudget, Reservation};
use super::latches::{CommandId, Latches};
use crate::engine::{self, Cf, Iter};
use crate::storage::{Error, Reader, Result};

/// Number of scanned pairs or key lookups between two checks for cancellation.
const CANCEL_CHECK_INTERVAL: usize = 4096;

/// A handle for the client that waits for the response to one request. Dropping it cancels the request: a
/// write that is still waiting for its latches leaves the queue without effect. A write that holds its
/// latches continues, because it may already be in the Raft log.
pub struct CancelGuard(Arc<RequestState>);

pub(super) struct RequestState {
    latches: Latches,
    response: Arc<Reservation>,
    phase: Mutex<Phase>,
}

#[derive(Clone, Copy)]
enum Phase {
    /// The initial state: the request is being handled, but has not asked for latches, the in-memory locks
    /// that a write takes on its keys.
    Running,
    /// The request holds latches or is waiting for them, under this id.
    Queued(CommandId),
    /// The request is cancelled, because its [`CancelGuard`] was dropped.
    Cancelled,
}

impl CancelGuard {
    pub(super) fn new(latches: Latches, response_budget: &MemoryBudget) -> CancelGuard {
        let response = Arc::new(response_budget.new_reservation());
        CancelGuard(Arc::new(RequestState { latches, response, phase: Mutex::new(Phase::Running) }))
    }

    /// Returns the response's reservation from the store's memory budget. Keep it until the last byte of the
    /// response has been freed.
    pub fn response_reservation(&self) -> Arc<Reservation> {
        self.0.response.clone()
    }

    /// Cancels the request. Returns `true` if it was waiting for its latches, and so has had no effect.
    pub fn cancel(&self) -> bool {
        let phase = std::mem::replace(&mut *self.0.phase(), Phase::Cancelled);
        matches!(phase, Phase::Queued(id) if self.0.latches.cancel(id))
    }

    pub(super) fn state(&self) -> Arc<RequestState> {
        self.0.clone()
    }
}

impl Drop for CancelGuard {
    fn drop(&mut self) {
        self.cancel();
    }
}

impl RequestState {
    pub(super) fn response_reservation(&self) -> Arc<Reservation> {
        self.response.clone()
    }

    /// Returns whether the request is cancelled, because its [`CancelGuard`] was dropped.
    pub(super) fn is_cancelled(&self) -> bool {
        matches!(*self.phase(), Phase::Cancelled)
    }

    /// Records that the request has entered the latch queue, where it has the id `id`. If the client has
    /// already cancelled the request, removes it from that queue.
    pub(super) fn on_queued(&self, id: CommandId) {
        let phase = &mut *self.phase();
        match phase {
            Phase::Cancelled => _ = self.latches.cancel(id),
            Phase::Running | Phase::Queued(_) => *phase = Phase::Queued(id),
        }
    }

    fn phase(&self) -> MutexGuard<'_, Phase> {
        self.phase.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the error with which a cancelled request ends. No client receives it.
pub(super) fn cancelled_error() -> Error {
    Error::Undetermined("the client cancelled the request".to_owned())
}

/// Wraps `reader` so that its reads stop once the client, `state`, cancels the request. Without this, a
/// cancelled scan could run for long: the size limits of a response do not count the pairs that a scan skips.
pub(super) fn cancellable(reader: Box<dyn Reader>, state: Option<Arc<RequestState>>) -> Box<dyn Reader> {
    match state {
        Some(state) => Box::new(CancellableReader { reader, state, lookups: AtomicUsize::new(0) }),
        None => reader,
    }
}

struct CancellableReader {
    reader: Box<dyn Reader>,
    state: Arc<RequestState>,
    lookups: AtomicUsize,
}

impl Reader for CancellableReader {
    fn get_cf(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        let lookups = self.lookups.fetch_add(1, Ordering::Relaxed) + 1;
        if lookups.is_multiple_of(CANCEL_CHECK_INTERVAL) && self.state.is_cancelled() {
            return Err(cancelled_error());
        }
        self.reader.get_cf(cf, key)
    }

    fn scan_cf(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<Iter<'_>> {
        // One request may open many short iterators, none of which reaches its own check.
        if self.state.is_cancelled() {
            return Err(cancelled_error());
        }
        let pairs = self.reader.scan_cf(cf, start, end)?;
        Ok(Box::new(CancellableIter { pairs, state: &self.state, pair_count: 0 }))
    }

    fn term(&self) -> u64 {
        self.reader.term()
    }
}

struct CancellableIter<'a> {
    pairs: Iter<'a>,
    state: &'a RequestState,
    pair_count: usize,
}

impl CancellableIter<'_> {
    fn should_continue(&mut self) -> bool {
        self.pair_count += 1;
        !self.pair_count.is_multiple_of(CANCEL_CHECK_INTERVAL) || !self.state.is_cancelled()
    }
}

impl Iterator for CancellableIter<'_> {
    type Item = engine::Result<(Bytes, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.should_continue() { self.pairs.next() } else { None }
    }
}

impl DoubleEndedIterator for CancellableIter<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.should_continue() { self.pairs.next_back() } else { None }
    }
}
