//! The scheduler's clock, which supplies the physical part of timestamps.
//!
//! It follows the system clock, but never stops or goes back with it. Lock expiry and garbage collection
//! measure time in timestamps, so both would stall for as long as the timestamps stood still.

/// The speed of the scheduler's time while it is ahead of the system clock, as a percentage of the monotonic
/// clock's speed. Running slower lets the system clock catch up.
const SLEW_PERCENT: u64 = 99;

/// A clock that combines the system clock with a monotonic one. All times are in milliseconds.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Clock {
    /// The base time of this clock, in milliseconds since 1970. The clock's current time is this base plus
    /// `SLEW_PERCENT` percent of the time that has passed since the base was set. The base is set again
    /// whenever the clock has to jump forward, for example to catch up with the system clock.
    reached_ms: u64,
    /// The reading of the operating system's monotonic clock, in milliseconds, when this clock last jumped
    /// forward. This clock advances by measuring the time that has passed since that reading.
    monotonic_ms: u64,
}

impl Clock {
    /// Returns this clock's time in milliseconds since 1970, after setting it forward to `at_least_ms` if it
    /// is behind that. The result never decreases. `monotonic_ms` is the current reading of the monotonic
    /// clock, by which this clock advances on its own.
    pub fn advance(&mut self, at_least_ms: u64, monotonic_ms: u64) -> u64 {
        let elapsed_ms = monotonic_ms.saturating_sub(self.monotonic_ms);
        let extrapolated_ms = self.reached_ms + elapsed_ms * SLEW_PERCENT / 100;
        if at_least_ms > extrapolated_ms {
            *self = Clock { reached_ms: at_least_ms, monotonic_ms };
        }
        at_least_ms.max(extrapolated_ms)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    #[test]
    fn time_keeps_advancing_after_the_system_clock_steps_back() {
        let mut clock = Clock::default();
        assert_eq!(clock.advance(10 * HOUR, 0), 10 * HOUR);
        let times: Vec<u64> = (1..=3000).map(|ms| clock.advance(9 * HOUR + ms, ms)).collect();
        assert!(times.is_sorted());
        assert_eq!(times.last(), Some(&(10 * HOUR + 2970)));
    }

    #[test]
    fn the_system_clock_catches_up_and_is_followed_again() {
        let mut clock = Clock::default();
        clock.advance(HOUR + 3000, 0);
        assert!(clock.advance(HOUR + 200_000, 200_000) > HOUR + 200_000);
        assert_eq!(clock.advance(HOUR + 300_000, 300_000), HOUR + 300_000);
        assert_eq!(clock.advance(2 * HOUR, 300_001), 2 * HOUR);
    }
}
