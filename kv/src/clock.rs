//! The clock interface. A store never reads the system clock directly, so that the simulation can control
//! time.

use std::sync::atomic::{AtomicU64, Ordering};

/// A point in time on a store's monotonic clock, in microseconds since an arbitrary origin. Values from
/// different stores are not comparable.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Micros(pub u64);

impl Micros {
    /// Returns the time `millis` milliseconds after this one.
    pub fn plus_millis(self, millis: u64) -> Micros {
        Micros(self.0.saturating_add(millis.saturating_mul(1000)))
    }

    /// Returns the microseconds elapsed since `earlier`, or 0 if `earlier` is the later time.
    pub fn since(self, earlier: Micros) -> u64 {
        self.0.saturating_sub(earlier.0)
    }
}

/// A store's monotonic clock, supplied by the server or the simulation. It is used for leases and heartbeat
/// times, and to detect that the store is overloaded. Elections count ticks instead.
pub trait Clock: Send + Sync {
    /// Returns the current time, which never decreases.
    fn now(&self) -> Micros;
}

/// A clock that advances only when it is set explicitly. The simulation and tests use it.
#[derive(Debug, Default)]
pub struct ManualClock(AtomicU64);

impl ManualClock {
    /// Moves the clock to `now`. Moving it back has no effect.
    pub fn set(&self, now: Micros) {
        self.0.fetch_max(now.0, Ordering::Relaxed);
    }
}

impl Clock for ManualClock {
    fn now(&self) -> Micros {
        Micros(self.0.load(Ordering::Relaxed))
    }
}
