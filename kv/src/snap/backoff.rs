//! Exponential backoff between attempts to generate and send a region's snapshot.

/// Exponential backoff with jitter, counted in ticks. It keeps a region from continuously generating
/// snapshots for a follower that never receives them.
///
/// The first snapshot is allowed immediately, and the second one `first` ticks later. Each further delay
/// doubles, up to `max`. The backoff resets if no snapshot is requested for another full delay.
///
/// Jitter shortens each delay by up to half. When a store comes back, all its regions need snapshots at once,
/// and the limit on concurrent transfers rejects most of them. They must not all retry at the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Backoff {
    region_id: u64,
    first: u32,
    max: u32,
    /// The number of the region's requests to generate a snapshot that have been allowed so far.
    attempts: u64,
    /// The current backoff delay between two snapshots, in ticks and without jitter. It is 0 after the
    /// backoff has been reset.
    wait: u32,
    /// The number of ticks until the region may generate its next Raft snapshot.
    left: u32,
    /// The number of ticks for which the region has been free to generate a snapshot, but has not asked to.
    /// When this reaches `wait`, the delay between snapshots is reset to 0.
    idle_ticks: u32,
}

/// 2^64 divided by the golden ratio. Its multiples are evenly distributed modulo 2^64, which gives
/// deterministic jitter.
const GOLDEN: u64 = 0x9e37_79b9_7f4a_7c15;

impl Backoff {
    /// Creates the backoff for a region, with delays that grow from `first` to `max` ticks.
    pub fn new(region_id: u64, first: u32, max: u32) -> Backoff {
        Backoff { region_id, first, max, attempts: 0, wait: 0, left: 0, idle_ticks: 0 }
    }

    /// Returns whether the region may generate a snapshot now. If so, starts a backoff delay during which
    /// further calls return `false`.
    pub fn try_start_attempt(&mut self) -> bool {
        if self.left > 0 {
            return false;
        }
        self.attempts += 1;
        self.wait = self.wait.saturating_mul(2).clamp(self.first, self.max);
        (self.left, self.idle_ticks) = (self.wait - self.jitter(self.wait / 2), 0);
        true
    }

    /// Returns the jitter: a pseudo-random fraction of `ticks` that differs by region and by attempt.
    fn jitter(&self, ticks: u32) -> u32 {
        let fraction = self.region_id.wrapping_mul(self.attempts).wrapping_mul(GOLDEN) >> 32;
        u32::try_from((u64::from(ticks) * fraction) >> 32).expect("a fraction of a u32 fits into a u32")
    }

    /// Counts one tick towards the delay before the region may generate its next snapshot. Resets the delay
    /// if the region has not asked for a snapshot for long enough.
    pub fn tick(&mut self) {
        if self.left > 0 {
            self.left -= 1;
            return;
        }
        self.idle_ticks = self.idle_ticks.saturating_add(1);
        if self.idle_ticks >= self.wait {
            self.wait = 0;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Advances `backoff` by `ticks` ticks, and requests a snapshot before each tick. Returns the numbers of
    /// the ticks, counted from 0, at which the request was allowed.
    fn attempts(backoff: &mut Backoff, ticks: u32) -> Vec<u32> {
        let attempts = (0..ticks).filter(|_| {
            let attempts = backoff.try_start_attempt();
            backoff.tick();
            attempts
        });
        attempts.collect()
    }

    #[test]
    fn backoff_grows_with_repeated_attempts_and_resets_when_idle() {
        // Region 0 has no jitter.
        let mut backoff = Backoff::new(0, 10, 40);
        assert_eq!(attempts(&mut backoff, 160), [0, 10, 30, 70, 110, 150]);
        (0..30 + 40).for_each(|_| backoff.tick());
        assert_eq!(attempts(&mut backoff, 11), [0, 10], "as at first");
    }

    #[test]
    fn jitter_spreads_the_retries_of_different_regions() {
        let mut collisions = 0;
        for (first, second) in (1..100).map(|id| (4 * id, 4 * id + 4)) {
            let [first, second] = [first, second].map(|id| attempts(&mut Backoff::new(id, 20, 320), 2_000));
            assert!(
                first.windows(2).skip(5).all(|pair| (160..=320).contains(&(pair[1] - pair[0]))),
                "{first:?}"
            );
            collisions += first.iter().skip(1).filter(|tick| second.contains(tick)).count();
        }
        assert!(collisions < 100, "of some thousand waits, {collisions} ended together");
    }
}
