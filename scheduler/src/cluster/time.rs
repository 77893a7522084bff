//! Allocates timestamps and advances the GC safe point. Requests for either are checked against limits.
//! Otherwise, one client could push the timestamps or the safe point far into the future, and so break the
//! transactions of all clients.

use proto::pdpb::Timestamp;

use super::Cluster;
use crate::change::{self, Change};
use crate::error::{Error, Result};
use crate::tso::LOGICAL_MAX;

/// The maximum number of timestamps in one request while the scheduler is throttling. Each timestamp contains
/// a time in milliseconds, and very heavy allocation pushes that time ahead of the real clock. The scheduler
/// throttles while the lead exceeds `LEAD_MS_MAX`.
const SMALL_BATCH: u32 = 256;
/// The furthest that timestamps may run ahead of the clock, in milliseconds, before the scheduler rejects
/// requests for many timestamps at once.
const LEAD_MS_MAX: u64 = 60_000;
/// The maximum TTL, in milliseconds, of a hold: a request to keep the GC safe point from advancing. A program
/// that needs more time renews its hold.
const HOLD_MS_MAX: u64 = 24 * 3_600_000;
/// The maximum number of holds, which are requests to keep the GC safe point from advancing, at one time.
const HOLDS_MAX: usize = 1000;
/// The maximum length in bytes of the name of a hold, which is a request to keep the GC safe point from
/// advancing.
const HOLD_NAME_BYTES_MAX: usize = 256;

/// A request to keep the safe point at or below a timestamp.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Hold {
    pub(super) safe_point: u64,
    /// The time at which this request to delay garbage collection expires, in milliseconds on the clock of
    /// [`Cluster::time_ms`].
    pub(super) until_ms: u64,
}

impl Cluster {
    /// Returns the cluster's time in milliseconds since 1970; see [`crate::clock`]. `system_ms` is the system
    /// clock, and `now_ms` is the scheduler's monotonic time in milliseconds.
    pub fn time_ms(&mut self, system_ms: u64, now_ms: u64) -> u64 {
        self.clock.advance(system_ms, now_ms)
    }

    /// Allocates `count` timestamps; see [`Tso::allocate`](crate::tso::Tso::allocate).
    ///
    /// # Errors
    /// [`Error::Invalid`] for an impossible count.
    pub fn timestamp(&mut self, count: u32, now_ms: u64) -> Result<Timestamp> {
        self.tso.allocate(count, now_ms, &mut self.changes)
    }

    /// Allocates `count` timestamps for a client. `time_ms` comes from [`Cluster::time_ms`].
    ///
    /// # Errors
    /// [`Error::Invalid`] if `count` is out of range. Also if `count` is large while the time in the
    /// allocated timestamps is already far ahead of the clock.
    ///
    /// The second rule protects running transactions. A flood of large requests pushes timestamps into the
    /// future. The garbage collection safe point follows the timestamps, so versions that those transactions
    /// still need could be deleted.
    pub fn client_timestamp(&mut self, count: u32, time_ms: u64) -> Result<Timestamp> {
        if count > SMALL_BATCH && self.tso.physical() > time_ms + LEAD_MS_MAX {
            return Err(Error::Invalid(format!(
                "cannot allocate {count} timestamps at once: the scheduler is throttling large requests. Ask \
                 for at most {SMALL_BATCH}, or retry later. Clients have used more than the {LOGICAL_MAX} \
                 timestamps that exist per millisecond, so timestamps are far ahead of the clock"
            )));
        }
        self.timestamp(count, time_ms)
    }

    /// Returns the garbage collection safe point, which is a timestamp. Stores may delete an old version of a
    /// key if only reads at timestamps before the safe point could see it.
    pub fn gc_safe_point(&self) -> u64 {
        self.gc_safe_point
    }

    /// Moves the safe point forward to `safe_point` without any check, and returns where it is now. Requests
    /// of clients go through [`Cluster::advance_gc_safe_point`].
    pub fn update_gc_safe_point(&mut self, safe_point: u64) -> u64 {
        if safe_point > self.gc_safe_point {
            self.gc_safe_point = safe_point;
            self.changes.push(Change::put_number(change::GC, safe_point));
        }
        self.gc_safe_point
    }

    /// Advances the GC safe point to `safe_point`, or as far as the holds on it allow. Returns the resulting
    /// safe point.
    ///
    /// # Errors
    /// [`Error::Invalid`] if `safe_point` is in the future, because stores would then reject every new
    /// transaction.
    pub fn advance_gc_safe_point(&mut self, safe_point: u64, time_ms: u64) -> Result<u64> {
        let now = self.timestamp(1, time_ms)?;
        let now = now.physical as u64 * LOGICAL_MAX + now.logical as u64;
        if safe_point > now {
            return Err(Error::Invalid(format!(
                "the GC safe point {safe_point} is in the future: the current timestamp is {now}. Use a timestamp \
                 that the scheduler has allocated"
            )));
        }
        self.drop_expired_holds(time_ms);
        let allowed = self.holds.values().map(|hold| hold.safe_point).fold(safe_point, u64::min);
        Ok(self.update_gc_safe_point(allowed))
    }

    /// Keeps the safe point at or below `safe_point` for the next `ttl_ms` milliseconds. This replaces an
    /// earlier hold of the same name. A TTL of 0 releases the hold.
    ///
    /// # Errors
    /// [`Error::Invalid`] if the safe point has passed `safe_point` already, or a limit is exceeded.
    pub fn hold_gc_safe_point(
        &mut self,
        name: &str,
        safe_point: u64,
        ttl_ms: u64,
        time_ms: u64,
    ) -> Result<()> {
        self.drop_expired_holds(time_ms);
        if ttl_ms == 0 {
            self.release_hold(name);
            return Ok(());
        }
        let invalid = |reason: String| Err(Error::Invalid(reason));
        if name.is_empty() || name.len() > HOLD_NAME_BYTES_MAX {
            return invalid(format!(
                "the name of a hold on the GC safe point (a request to delay garbage collection) must have \
                 1 to {HOLD_NAME_BYTES_MAX} bytes"
            ));
        }
        if ttl_ms > HOLD_MS_MAX {
            return invalid(format!(
                "the TTL of a hold on the GC safe point (a request to delay garbage collection) is {ttl_ms} \
                 ms, but the limit is {HOLD_MS_MAX} ms: renew a shorter hold instead"
            ));
        }
        if safe_point < self.gc_safe_point {
            let current = self.gc_safe_point;
            return invalid(format!(
                "cannot hold back garbage collection: the GC safe point is at {current} and has passed \
                 {safe_point} already"
            ));
        }
        if self.holds.len() >= HOLDS_MAX && !self.holds.contains_key(name) {
            return invalid(format!(
                "the limit of {HOLDS_MAX} holds on the GC safe point is reached (a hold is a request to \
                 delay garbage collection): release one, or wait until one expires"
            ));
        }
        let until_ms = time_ms + ttl_ms;
        self.holds.insert(name.to_owned(), Hold { safe_point, until_ms });
        self.changes.push(Change::put_numbers(&change::named(change::HOLD, name), [safe_point, until_ms]));
        Ok(())
    }

    fn drop_expired_holds(&mut self, time_ms: u64) {
        let expired = self.holds.iter().filter(|(_, hold)| hold.until_ms <= time_ms);
        for name in expired.map(|(name, _)| name.clone()).collect::<Vec<String>>() {
            self.release_hold(&name);
        }
    }

    fn release_hold(&mut self, name: &str) {
        if self.holds.remove(name).is_some() {
            self.changes.push(Change::delete(change::named(change::HOLD, name)));
        }
    }
}
