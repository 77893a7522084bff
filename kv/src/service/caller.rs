//! Tracks the client that waits for a response: accounts for the response's memory, and cancels the request
//! if the client disconnects.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;

use super::budget::{Budget, Charge};
use super::latches::{CommandId, Latches};
use crate::engine::{self, Cf, Iter};
use crate::storage::{Error, Reader, Result};

/// Number of scanned pairs or key lookups between two checks for cancellation.
const PAIRS_BETWEEN: usize = 4096;

/// A handle for the client that waits for the response to one request. Dropping it cancels the request: a
/// write that is still waiting for its latches leaves the queue without effect. A write that holds its
/// latches continues, because it may already be in the Raft log.
pub struct Caller(Arc<CallerState>);

pub(super) struct CallerState {
    latches: Latches,
    answer: Arc<Charge>,
    request: Mutex<Request>,
}

#[derive(Clone, Copy)]
enum Request {
    /// The initial state: the request is being handled, but has not asked for latches, the in-memory locks
    /// that a write takes on its keys.
    Running,
    /// The request holds latches or is waiting for them, under this id.
    Queued(CommandId),
    /// The request is cancelled, because its [`Caller`] was dropped.
    Forgotten,
}

impl Caller {
    pub(super) fn new(latches: Latches, answers: &Budget) -> Caller {
        let answer = Arc::new(answers.open());
        Caller(Arc::new(CallerState { latches, answer, request: Mutex::new(Request::Running) }))
    }

    /// Returns the response's reservation from the store's memory budget. Keep it until the last byte of the
    /// response has been freed.
    pub fn answer_charge(&self) -> Arc<Charge> {
        self.0.answer.clone()
    }

    pub(super) fn state(&self) -> Arc<CallerState> {
        self.0.clone()
    }
}

impl Drop for Caller {
    fn drop(&mut self) {
        let request = std::mem::replace(&mut *self.0.request(), Request::Forgotten);
        if let Request::Queued(id) = request {
            self.0.latches.give_up(id);
        }
    }
}

impl CallerState {
    pub(super) fn answer_charge(&self) -> Arc<Charge> {
        self.answer.clone()
    }

    /// Returns whether the request is cancelled, because its [`Caller`] was dropped.
    pub(super) fn is_gone(&self) -> bool {
        matches!(*self.request(), Request::Forgotten)
    }

    /// Records that the request has entered the latch queue, where it has the id `id`. If the client has
    /// already cancelled the request, removes it from that queue.
    pub(super) fn is_queued(&self, id: CommandId) {
        let request = &mut *self.request();
        match request {
            Request::Forgotten => self.latches.give_up(id),
            Request::Running | Request::Queued(_) => *request = Request::Queued(id),
        }
    }

    fn request(&self) -> MutexGuard<'_, Request> {
        self.request.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Returns the error with which a cancelled request ends. No client receives it.
pub(super) fn nobody_waits() -> Error {
    Error::Undetermined("the client cancelled the request".to_owned())
}

/// Wraps `reader` so that its reads stop once the client, `caller`, cancels the request. Without this, a
/// cancelled scan could run for long: the size limits of a response do not count the pairs that a scan skips.
pub(super) fn attended(reader: Box<dyn Reader>, caller: Option<Arc<CallerState>>) -> Box<dyn Reader> {
    match caller {
        Some(caller) => Box::new(Attended { reader, caller, looked_up: AtomicUsize::new(0) }),
        None => reader,
    }
}

struct Attended {
    reader: Box<dyn Reader>,
    caller: Arc<CallerState>,
    looked_up: AtomicUsize,
}

impl Reader for Attended {
    fn get_cf(&self, cf: Cf, key: &[u8]) -> Result<Option<Bytes>> {
        let looked_up = self.looked_up.fetch_add(1, Ordering::Relaxed) + 1;
        if looked_up.is_multiple_of(PAIRS_BETWEEN) && self.caller.is_gone() {
            return Err(nobody_waits());
        }
        self.reader.get_cf(cf, key)
    }

    fn scan_cf(&self, cf: Cf, start: &[u8], end: &[u8]) -> Result<Iter<'_>> {
        // One request may open many short iterators, none of which reaches its own check.
        if self.caller.is_gone() {
            return Err(nobody_waits());
        }
        let pairs = self.reader.scan_cf(cf, start, end)?;
        Ok(Box::new(WhileAwaited { pairs, caller: &self.caller, taken: 0 }))
    }

    fn term(&self) -> u64 {
        self.reader.term()
    }
}

struct WhileAwaited<'a> {
    pairs: Iter<'a>,
    caller: &'a CallerState,
    taken: usize,
}

impl WhileAwaited<'_> {
    fn goes_on(&mut self) -> bool {
        self.taken += 1;
        !self.taken.is_multiple_of(PAIRS_BETWEEN) || !self.caller.is_gone()
    }
}

impl Iterator for WhileAwaited<'_> {
    type Item = engine::Result<(Bytes, Bytes)>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.goes_on() { self.pairs.next() } else { None }
    }
}

impl DoubleEndedIterator for WhileAwaited<'_> {
    fn next_back(&mut self) -> Option<Self::Item> {
        if self.goes_on() { self.pairs.next_back() } else { None }
    }
}
