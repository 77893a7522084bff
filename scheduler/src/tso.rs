//! The timestamp oracle (TSO). Its timestamps strictly increase over the whole life of a cluster.

use proto::pdpb::Timestamp;

use crate::change::{self, Change};
use crate::error::{Error, Result};

/// The number of logical values in one millisecond. A timestamp is encoded as `physical << 18 | logical`.
pub const LOGICAL_MAX: u64 = 1 << 18;
/// How far ahead of the current timestamp, in milliseconds, the persisted upper bound of timestamps is set.
/// Timestamps below that bound need no disk write. A crash skips at most this much time.
pub const AHEAD_MS: u64 = 3000;

/// Allocates timestamps, which consist of a physical time in milliseconds and a counter within that
/// millisecond.
///
/// Invariants:
/// 1. Every timestamp is greater than all earlier ones, whatever the system clock does.
/// 2. Every allocated physical time is less than the persisted `saved`, so a restart can safely continue from
///    there.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Tso {
    /// The physical time of the last timestamp. It is not persisted.
    physical: u64,
    /// The logical part of the last timestamp: the number of timestamps allocated in the millisecond
    /// `physical`. It is not persisted.
    logical: u64,
    /// An exclusive upper bound on the physical time of all allocated timestamps, in milliseconds. It is
    /// persisted under the key `tso`, so that a restarted scheduler continues above every earlier timestamp.
    saved: u64,
}

impl Tso {
    /// Creates an oracle that continues at the persisted bound `saved`, which is 0 for a new cluster.
    pub fn new(saved: u64) -> Tso {
        Tso { physical: saved, logical: 0, saved }
    }

    /// Returns the time part of the last allocated timestamp, in milliseconds. If none has been allocated
    /// since the scheduler started, returns the upper limit on timestamps that the previous run saved to
    /// disk.
    pub fn physical(&self) -> u64 {
        self.physical
    }

    /// Raises the persisted bound to at least `bound_ms`.
    pub(crate) fn reserve(&mut self, bound_ms: u64, changes: &mut Vec<Change>) {
        if bound_ms > self.saved {
            self.save(bound_ms, changes);
        }
    }

    /// Gives up the reserved time: sets the persisted bound just above the last timestamp, or to `at_least_ms`.
    pub(crate) fn release(&mut self, at_least_ms: u64, changes: &mut Vec<Change>) {
        self.save(at_least_ms.max(self.physical + 1), changes);
    }

    fn save(&mut self, bound_ms: u64, changes: &mut Vec<Change>) {
        self.saved = bound_ms;
        changes.push(Change::put_number(change::TSO, bound_ms));
    }

    /// Allocates `count` consecutive timestamps and returns the *last* one. They all have the same physical
    /// part. If the result's logical part is `n`, the caller may use the logical parts from `n - count + 1`
    /// to `n`. `now_ms` is the system time in milliseconds since 1970.
    ///
    /// # Errors
    /// [`Error::Invalid`] if `count` is 0 or does not fit into one millisecond.
    pub fn allocate(&mut self, count: u32, now_ms: u64, changes: &mut Vec<Change>) -> Result<Timestamp> {
        let count = u64::from(count);
        // Logical values lie in 1..LOGICAL_MAX, so a batch has at most LOGICAL_MAX - 1 timestamps.
        if count == 0 || count >= LOGICAL_MAX {
            return Err(Error::Invalid(format!(
                "cannot allocate {count} timestamps in one request: the count must be between 1 and {}",
                LOGICAL_MAX - 1
            )));
        }
        if now_ms > self.physical {
            (self.physical, self.logical) = (now_ms, 0);
        }
        if self.logical + count >= LOGICAL_MAX {
            // This millisecond's logical values are used up, so continue with the next one ahead of the
            // clock.
            (self.physical, self.logical) = (self.physical + 1, 0);
        }
        self.logical += count;
        if self.physical >= self.saved {
            self.save(self.physical + AHEAD_MS, changes);
        }
        debug_assert!(
            self.physical < self.saved,
            "the physical time of a timestamp ({} ms) must be below the persisted upper bound ({} ms)",
            self.physical,
            self.saved
        );
        Ok(Timestamp { physical: self.physical as i64, logical: self.logical as i64 })
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn version(timestamp: Timestamp) -> u64 {
        ((timestamp.physical as u64) << 18) + timestamp.logical as u64
    }

    fn saved(changes: &[Change]) -> u64 {
        changes.last().map_or(0, |last| change::number(&last.key, last.value.as_ref().unwrap()).unwrap())
    }

    #[test]
    fn timestamp_counts_out_of_range_are_rejected() {
        let mut tso = Tso::new(0);
        for count in [0, LOGICAL_MAX as u32, u32::MAX] {
            assert!(matches!(tso.allocate(count, 1, &mut Vec::new()), Err(Error::Invalid(_))));
        }
    }

    #[test]
    fn timestamp_bound_is_persisted_once_per_three_seconds() {
        let (mut tso, mut changes) = (Tso::new(0), Vec::new());
        for now in 1000..4000 {
            tso.allocate(1, now, &mut changes).unwrap();
        }
        assert_eq!(changes.len(), 1);
        tso.allocate(1, 4000, &mut changes).unwrap();
        assert_eq!(changes.len(), 2);
    }

    proptest! {
        #[test]
        fn timestamps_increase_across_clock_changes_and_restarts(
            steps in prop::collection::vec((1u32..LOGICAL_MAX as u32, 0u64..10_000, any::<bool>()), 1..60),
        ) {
            let (mut tso, mut changes, mut last) = (Tso::new(0), Vec::new(), 0);
            for (count, now, restarts) in steps {
                if restarts {
                    tso = Tso::new(saved(&changes));
                }
                let timestamp = tso.allocate(count, now, &mut changes).unwrap();
                let first = version(timestamp) - u64::from(count) + 1;
                prop_assert!(first > last, "{first} after {last}");
                prop_assert!((timestamp.logical as u64) < LOGICAL_MAX);
                last = version(timestamp);
            }
        }
    }
}
