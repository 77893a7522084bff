//! Counts the ticks that a peer skips while its store has many regions awake
//! (`operation/slow_ticks.rs`).

use crate::config::RaftStoreConfig;

/// The largest factor by which Raft's clock is slowed.
const STRIDE_MAX: u32 = 3;

/// Decides which ticks a steady peer receives. Not persisted.
#[derive(Debug)]
pub(crate) struct TickRate {
    /// A steady peer receives one in this many ticks.
    stride: u32,
    /// The number of ticks after which a follower's next heartbeat is overdue, even from a slowed leader.
    overdue_ticks: u64,
    /// The number of ticks skipped since the peer last received one.
    skipped: u32,
    /// The number of skipped ticks that the peer's timers have not counted yet.
    uncounted: u32,
    /// The number of further ticks that the peer receives even if it is steady.
    required: u32,
}

impl TickRate {
    /// Chooses the stride so that slowed heartbeats come within three fifths of the election timeout. They
    /// then renew the lease in time, and also satisfy a follower that runs at the full rate.
    pub(crate) fn new(config: &RaftStoreConfig) -> TickRate {
        let heartbeat_ticks = config.raft_heartbeat_ticks.max(1);
        let max_safe_stride = config.raft_election_timeout_ticks.saturating_mul(3) / 5 / heartbeat_ticks;
        let stride = if config.hibernate_ticks == 0 { 1 } else { max_safe_stride.clamp(1, STRIDE_MAX) };
        let overdue_ticks = u64::from(stride) * (u64::from(heartbeat_ticks) + 1);
        TickRate { stride, overdue_ticks, skipped: 0, uncounted: 0, required: 0 }
    }

    /// Returns whether a heartbeat is overdue at a follower whose timers have counted `silent_ticks` since
    /// its leader's last message.
    pub(crate) fn is_overdue(&self, silent_ticks: u64) -> bool {
        silent_ticks + u64::from(self.uncounted) >= self.overdue_ticks
    }

    /// Skips a tick of a steady peer and returns `true`, unless the peer must receive this one.
    pub(crate) fn try_skip(&mut self) -> bool {
        let should_skip = self.required == 0 && self.skipped + 1 < self.stride;
        self.skipped += u32::from(should_skip);
        self.uncounted += u32::from(should_skip);
        should_skip
    }

    /// Records that the peer has received a tick.
    pub(crate) fn on_tick(&mut self) {
        self.skipped = 0;
        self.required = self.required.saturating_sub(1);
    }

    /// Makes the peer receive each of the next `ticks` ticks.
    pub(crate) fn require(&mut self, ticks: u32) {
        self.required = ticks;
    }

    /// Returns the number of ticks skipped since the last call.
    pub(crate) fn take_uncounted(&mut self) -> u32 {
        std::mem::take(&mut self.uncounted)
    }
}
