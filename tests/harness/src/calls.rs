//! Numbers the calls into the code under test, so that another thread can see whether one of them returns.

use std::cell::Cell;
use std::sync::atomic::{AtomicU64, Ordering};

/// The message of the panic that replaces a call which would not return.
pub(crate) const INTERRUPTED: &str = "the call was interrupted, because it would not return";

/// The number of times that a call has begun or ended. It is odd during a call, and then is the call's
/// number.
static CALL_TRANSITIONS: AtomicU64 = AtomicU64::new(0);
/// The number of the call that panics instead of running, or 0.
static INTERRUPT_AT: AtomicU64 = AtomicU64::new(0);

thread_local! {
    /// Whether this thread's next call is numbered. A call that is nested in another is not.
    static IS_COUNTING: Cell<bool> = const { Cell::new(false) };
}

/// Starts numbering the calls of this thread. The call with the number `interrupt_at` will panic instead of
/// running. Only one thread of a process may do this.
pub(crate) fn start_counting(interrupt_at: Option<u64>) {
    INTERRUPT_AT.store(interrupt_at.unwrap_or(0), Ordering::Relaxed);
    IS_COUNTING.set(true);
}

/// Returns the number of the call that is in progress, which is odd, or an even number between two calls.
pub(crate) fn current_call_number() -> u64 {
    CALL_TRANSITIONS.load(Ordering::Relaxed)
}

/// A guard that is held during a call.
pub(crate) struct CallGuard {
    is_counted: bool,
}

impl CallGuard {
    pub(crate) fn begin() -> CallGuard {
        let is_counted = IS_COUNTING.replace(false);
        if is_counted {
            let number = CALL_TRANSITIONS.load(Ordering::Relaxed) + 1;
            assert!(number != INTERRUPT_AT.load(Ordering::Relaxed), "{INTERRUPTED}");
            CALL_TRANSITIONS.store(number, Ordering::Relaxed);
        }
        CallGuard { is_counted }
    }
}

impl Drop for CallGuard {
    fn drop(&mut self) {
        if self.is_counted {
            CALL_TRANSITIONS.store(CALL_TRANSITIONS.load(Ordering::Relaxed) + 1, Ordering::Relaxed);
            IS_COUNTING.set(true);
        }
    }
}
