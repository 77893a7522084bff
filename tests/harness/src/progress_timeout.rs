//! The timeout that fails a simulated group that makes no progress after its faults have ended, and the
//! timings of a run's phases, which all simulations share.
//!
//! A run has three phases:
//!
//! 1. Faults are injected.
//! 2. The faults end, and the group must converge.
//! 3. The leader crashes just as the clients go idle, and the group must serve again.
//!
//! Once the faults have ended, the group must make *progress*. It fails only if nothing advances for
//! `ELECTIONS` election timeouts. A fixed deadline for convergence would sooner or later fail a correct
//! implementation that has several split votes in a row.

/// Number of election timeouts without progress after which a run fails once its faults have ended.
///
/// A correct group can be delayed by split votes. With five peers that tick in lockstep, two of them draw the
/// same shortest timeout with a probability below 1/4, and such a tie costs at most two timeouts. A correct
/// implementation therefore fails with a probability of at most 4⁻²⁵.
const ELECTIONS: u64 = 50;
/// Minimum time after the faults end before a group counts as converged, in microseconds. Right after the
/// faults, a leader can look stable although it is not: some followers may not have heard from it for a
/// while, and could start an election before its next message arrives.
pub const GRACE_US: u64 = 500_000;
/// Interval at which the simulation inspects the group to decide whether the run's next phase can start, in
/// virtual microseconds.
pub const WATCH_US: u64 = 10_000;
/// How long the leader stays down after it is crashed in the last phase of a run, in virtual milliseconds.
pub const DOWN_MS: u64 = 250;

/// A set of progress counters. An increase of any counter counts as progress.
pub trait Progress: Copy {
    /// Returns whether any counter is higher than in `previous`.
    fn grew_since(&self, previous: &Self) -> bool;
    /// Combines the current progress counters `self` with `previous`, the furthest progress seen earlier.
    /// Returns the furthest progress seen so far, which for most counters is the higher of the two values.
    fn best(&self, previous: &Self) -> Self;
}

/// A timeout that restarts whenever there is progress.
pub struct ProgressTimeout<P> {
    /// Virtual time of the last progress, in microseconds.
    pub since: u64,
    best_progress: P,
    timeout_us: u64,
}

impl<P: Progress> ProgressTimeout<P> {
    /// Creates the timeout at virtual time 0, for a group whose election timeout is `election_us`
    /// microseconds. `now` holds the group's initial progress counters.
    pub fn new(election_us: u64, now: P) -> ProgressTimeout<P> {
        ProgressTimeout { since: 0, best_progress: now, timeout_us: ELECTIONS * election_us }
    }

    /// Restarts this timeout, which fails a simulated group that makes no progress. It is called when a new
    /// phase of the run begins.
    ///
    /// `now_us` is the virtual time. `now` holds the group's progress counters, such as its commit indexes.
    /// From here on, only an improvement on these values counts as progress.
    pub fn renew(&mut self, now_us: u64, now: P) {
        (self.since, self.best_progress) = (now_us, now);
    }

    /// Returns whether the group has gone too long without progress at the virtual time `now_us`. `now` holds
    /// its current progress counters, and the timeout restarts if they have grown.
    pub fn is_over(&mut self, now_us: u64, now: P) -> bool {
        if now.grew_since(&self.best_progress) {
            self.since = now_us;
        }
        self.best_progress = now.best(&self.best_progress);
        now_us - self.since >= self.timeout_us
    }

    /// Returns the maximum time without progress, in virtual milliseconds.
    pub fn most_ms(&self) -> u64 {
        self.timeout_us / 1_000
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    impl Progress for u64 {
        fn grew_since(&self, previous: &u64) -> bool {
            self > previous
        }

        fn best(&self, previous: &u64) -> u64 {
            *self.max(previous)
        }
    }

    #[test]
    fn timeout_is_renewed_only_by_a_new_progress_maximum() {
        let mut progress_timeout = ProgressTimeout::new(10, 5);
        assert!(!progress_timeout.is_over(499, 5));
        assert!(!progress_timeout.is_over(499, 6));
        assert!(!progress_timeout.is_over(998, 4));
        assert!(progress_timeout.is_over(999, 6));
        progress_timeout.renew(1_000, 0);
        assert!(!progress_timeout.is_over(1_499, 0));
        assert!(progress_timeout.is_over(1_500, 0));
    }
}
