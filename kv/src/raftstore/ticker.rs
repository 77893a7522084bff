//! Timers for the periodic jobs of an FSM. They count *base ticks*, which the store sends every
//! `raft_base_tick_ms` milliseconds.
//!
//! Each timer fires once after it is scheduled, and the job's handler schedules it again if needed. So an
//! idle region costs one addition per base tick, and a job never runs twice in one tick, however often it is
//! scheduled.

use crate::config::RaftStoreConfig;

/// A periodic job of a peer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum PeerTick {
    /// Advance Raft's logical clock, which drives elections and heartbeats.
    Raft,
    /// Check whether the log should be compacted.
    RaftLogGc,
    /// Check whether the region should be split.
    SplitCheck,
    /// Request a consistency check, which compares the replicas' checksums.
    ConsistencyCheck,
}

/// A periodic job of the store FSM.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum StoreTick {
    /// Delete stale snapshot files.
    SnapGc,
    /// Run the periodic check in which hibernating peers ask the scheduler whether they are still members of
    /// their regions.
    Sleepers,
}

/// An enum of periodic jobs that a [`Ticker`] can schedule.
pub trait Job: Copy {
    /// The number of variants in the enum that implements this trait. Each variant is one kind of periodic
    /// job.
    const COUNT: usize;
    /// Returns the position of this periodic job among the variants of its enum, from 0 to `Self::COUNT - 1`.
    fn number(self) -> usize;
    /// Returns how long after being scheduled this periodic job is due, in ticks of `raft_base_tick_ms`
    /// milliseconds.
    fn interval(self, config: &RaftStoreConfig) -> u64;
}

impl Job for PeerTick {
    const COUNT: usize = 4;

    fn number(self) -> usize {
        self as usize
    }

    fn interval(self, config: &RaftStoreConfig) -> u64 {
        match self {
            PeerTick::Raft => 1,
            PeerTick::RaftLogGc => u64::from(config.raft_log_gc_ticks),
            PeerTick::SplitCheck => u64::from(config.split_check_ticks),
            PeerTick::ConsistencyCheck => u64::from(config.consistency_check_ticks),
        }
    }
}

impl Job for StoreTick {
    const COUNT: usize = 2;

    fn number(self) -> usize {
        self as usize
    }

    fn interval(self, config: &RaftStoreConfig) -> u64 {
        match self {
            StoreTick::SnapGc => u64::from(config.snap_gc_ticks),
            StoreTick::Sleepers => u64::from(config.leader_missing_ticks),
        }
    }
}

/// The tick counter and the timers of one FSM.
#[derive(Debug)]
pub struct Ticker<J> {
    /// The current logical time: the number of ticks since the ticker was created. The store sends a tick
    /// every `raft_base_tick_ms` milliseconds.
    now: u64,
    /// For each kind of periodic job, the tick count at which it runs next, or `None` if it is not scheduled.
    due: Vec<Option<u64>>,
    jobs: std::marker::PhantomData<J>,
}

impl<J: Job> Default for Ticker<J> {
    fn default() -> Ticker<J> {
        Ticker { now: 0, due: vec![None; J::COUNT], jobs: std::marker::PhantomData }
    }
}

impl<J: Job> Ticker<J> {
    /// Advances the logical clock by one tick, which stands for `raft_base_tick_ms` milliseconds.
    pub fn tick_clock(&mut self) {
        self.now += 1;
    }

    /// Returns the FSM's logical time: the number of ticks since the ticker was created.
    pub fn now(&self) -> u64 {
        self.now
    }

    /// Schedules `job` to be due after its interval. Does nothing if it is already scheduled.
    pub fn schedule(&mut self, job: J, config: &RaftStoreConfig) {
        let due = &mut self.due[job.number()];
        if due.is_none() {
            *due = Some(self.now + job.interval(config).max(1));
        }
    }

    /// Returns whether `job` is due, and unschedules it if so.
    pub fn is_on_tick(&mut self, job: J) -> bool {
        let due = &mut self.due[job.number()];
        if due.is_some_and(|due_tick| due_tick <= self.now) {
            *due = None;
            return true;
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn config() -> RaftStoreConfig {
        RaftStoreConfig { raft_log_gc_ticks: 3, ..RaftStoreConfig::default() }
    }

    fn due_per_tick(ticker: &mut Ticker<PeerTick>, ticks: usize) -> Vec<bool> {
        let tick = |_| {
            ticker.tick_clock();
            ticker.is_on_tick(PeerTick::RaftLogGc)
        };
        (0..ticks).map(tick).collect()
    }

    #[test]
    fn unscheduled_job_is_never_due() {
        assert_eq!(due_per_tick(&mut Ticker::default(), 4), [false; 4]);
    }

    #[test]
    fn a_job_is_due_once_after_its_interval() {
        let mut ticker = Ticker::default();
        ticker.schedule(PeerTick::RaftLogGc, &config());
        assert_eq!(due_per_tick(&mut ticker, 5), [false, false, true, false, false]);
    }

    #[test]
    fn rescheduling_a_job_neither_duplicates_nor_delays_it() {
        let mut ticker = Ticker::default();
        ticker.schedule(PeerTick::RaftLogGc, &config());
        assert_eq!(due_per_tick(&mut ticker, 2), [false, false]);
        ticker.schedule(PeerTick::RaftLogGc, &config());
        assert_eq!(due_per_tick(&mut ticker, 2), [true, false]);
    }

    #[test]
    fn overdue_job_stays_due_until_it_is_checked() {
        let mut ticker = Ticker::default();
        ticker.schedule(PeerTick::Raft, &config());
        ticker.tick_clock();
        ticker.tick_clock();
        assert!(ticker.is_on_tick(PeerTick::Raft));
        assert!(!ticker.is_on_tick(PeerTick::Raft));
    }
}
