//! A memory budget in bytes that all requests of a store share.
//!
//! A request adds bytes to its [`Reservation`] before it keeps data, and must drop the data if the budget is
//! exhausted. Requests never wait for the budget, because a waiting request would itself hold memory.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

/// A limit on the total number of bytes in use. Clones share the same budget.
#[derive(Clone, Debug)]
pub struct MemoryBudget(Arc<BudgetState>);

#[derive(Debug)]
struct BudgetState {
    used: AtomicU64,
    max: u64,
}

/// A reservation of bytes from a [`MemoryBudget`], for example for one response. Dropping it releases the
/// bytes.
#[derive(Debug)]
pub struct Reservation {
    budget: MemoryBudget,
    bytes: AtomicU64,
}

impl MemoryBudget {
    /// Creates an unused budget of `bytes_max` bytes.
    pub fn new(bytes_max: u64) -> MemoryBudget {
        MemoryBudget(Arc::new(BudgetState { used: AtomicU64::new(0), max: bytes_max }))
    }

    /// Returns a new reservation of 0 bytes from this budget, which can then grow.
    pub fn new_reservation(&self) -> Reservation {
        Reservation { budget: self.clone(), bytes: AtomicU64::new(0) }
    }

    /// Returns the number of bytes that are currently reserved from the budget.
    pub fn used(&self) -> u64 {
        self.0.used.load(Ordering::Relaxed)
    }

    /// Returns the size of the budget, in bytes.
    pub fn bytes_max(&self) -> u64 {
        self.0.max
    }
}

impl Reservation {
    /// Reserves `bytes` more bytes. Returns `false` and reserves nothing if that would exceed the budget.
    pub fn grow(&self, bytes: u64) -> bool {
        let account = &self.budget.0;
        let add_if_fits = |used: u64| used.checked_add(bytes).filter(|used| *used <= account.max);
        let taken = account.used.try_update(Ordering::Relaxed, Ordering::Relaxed, add_if_fits).is_ok();
        if taken {
            self.bytes.fetch_add(bytes, Ordering::Relaxed);
        }
        taken
    }

    /// Returns the number of bytes that this reservation holds.
    pub fn bytes(&self) -> u64 {
        self.bytes.load(Ordering::Relaxed)
    }

    /// Returns the size of the whole budget, in bytes.
    pub fn budget_bytes(&self) -> u64 {
        self.budget.bytes_max()
    }

    /// Releases all the memory that this `Reservation` has reserved from its shared memory budget, so that
    /// other requests can use it.
    pub fn clear(&self) {
        self.budget.0.used.fetch_sub(self.bytes.swap(0, Ordering::Relaxed), Ordering::Relaxed);
    }
}

impl Drop for Reservation {
    fn drop(&mut self) {
        self.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reservation_is_limited_by_the_budget_and_released_on_drop() {
        let budget = MemoryBudget::new(10);
        let (a, b) = (budget.new_reservation(), budget.new_reservation());
        assert!(a.grow(6) && b.grow(4) && !b.grow(1), "{budget:?}");
        assert_eq!((a.bytes(), b.bytes(), budget.used()), (6, 4, 10));
        assert!(!a.grow(u64::MAX), "no overflow");
        drop(a);
        assert_eq!(budget.used(), 4);
        assert!(b.grow(6));
        b.clear();
        assert_eq!((b.bytes(), budget.used()), (0, 0));
        drop(b);
        assert_eq!(budget.used(), 0, "a cleared charge must not be released twice");
    }
}
