//! Computes when a leader's lease expires, and lets other threads serve reads until then.
//!
//! Raft has no clock. It only reports the lease's age in ticks since the last heartbeat that a quorum
//! acknowledged ([`raft::RawNode::lease_age`]). This module converts that age to an expiry time. It also
//! publishes and revokes the *read delegate*, a copy of the lease with which other threads serve reads
//! ([`crate::raftstore::local_reader`]).
//!
//! # Duration
//! The lease must expire before a follower can vote for another leader. Let `n` be the election timeout in
//! ticks, and `base` the tick interval.
//!
//! 1. After a heartbeat, a follower grants no vote for `n` ticks.
//! 2. The first of these ticks may come immediately, so only `n - 1` intervals are certain.
//! 3. The follower's ticks may be up to 10 % faster than the leader's clock.
//!
//! So the lease expires no later than `(n - 1) · base · 9/10` after the heartbeat was sent.
//!
//! The leader records the clock time of its recent ticks. As the heartbeat's send time, it uses the time of
//! the last tick before that heartbeat. So its later ticks cannot extend the lease, even if they are late,
//! bunched or missing, as in a paused process.
//!
//! Other stores' leases depend on this store's ticks. The code that drives the store must not tick more than
//! 10 % faster than its clock, and must never make up for missed ticks. It must also ensure that the lease
//! counts only followers whose election timeout is at least as long as the leader's. The server does that in
//! its transport.

use std::collections::VecDeque;

use raft::Ticks;

use crate::clock::Micros;
use crate::config::RaftStoreConfig;
use crate::raftstore::RegionId;
use crate::raftstore::context::StoreContext;
use crate::raftstore::meta::store_meta::ReadDelegate;

/// The state of a leader's lease.
///
/// This type publishes and revokes the *read delegate*, a copy of the lease with which other threads serve
/// reads. The only other code that removes a delegate is [`crate::raftstore::meta::store_meta::StoreMeta`],
/// when the region changes or is removed.
#[derive(Debug)]
pub struct Lease {
    /// The times of the most recent ticks, oldest first. The peer's start time counts as the first tick.
    ticks: VecDeque<Micros>,
    /// The age in ticks at which Raft stops trusting a lease.
    max_age: usize,
    /// The duration of the lease, in microseconds.
    length_micros: u64,
    /// Whether this peer may have published its lease in the store's metadata, where other threads use it to
    /// serve reads.
    is_published: bool,
    /// Whether reads are waiting for a round of heartbeats to renew the lease. This happens if the lease
    /// expired while the leader received no ticks, for example during hibernation.
    pub(crate) is_renewing: bool,
}

impl Lease {
    /// Creates the lease state of a peer that starts at `now`.
    pub fn new(config: &RaftStoreConfig, now: Micros) -> Lease {
        let max_age = config.lease_ticks() as usize;
        let length_micros = config.lease_micros();
        let mut lease =
            Lease { ticks: VecDeque::new(), max_age, length_micros, is_published: false, is_renewing: false };
        lease.on_tick(now);
        lease
    }

    /// Records that the peer's logical clock ticks at the time `now`. Must be called before Raft is ticked,
    /// so that the recorded time precedes all messages that the tick causes.
    pub fn on_tick(&mut self, now: Micros) {
        self.ticks.push_back(now);
        if self.ticks.len() > self.max_age {
            self.ticks.pop_front();
        }
    }

    /// Converts the age of the leader's lease, in Raft ticks, into the clock time at which the lease expires.
    /// That time may be in the past.
    ///
    /// Returns `None` if `age` is `None`, which means that the leader has no lease. Also returns `None` if
    /// the lease has expired even by Raft's own count of ticks.
    pub fn until(&self, age: Option<Ticks>) -> Option<Micros> {
        let sent_after = self.ticks.iter().rev().nth(age?.0 as usize)?;
        Some(Micros(sent_after.0.saturating_add(self.length_micros)))
    }

    /// Returns whether the leader's lease has expired by the clock at `now`, although Raft still considers it
    /// valid. `age` is the age of the lease in ticks.
    ///
    /// Raft measures time only in ticks, so it misses time that passes without them, as in a paused process.
    /// If the result is `true`, the peer must not serve a read on the strength of the lease.
    pub fn has_expired_by_clock(&self, age: Option<Ticks>, now: Micros) -> bool {
        self.until(age).is_some_and(|until| until <= now)
    }

    /// Publishes `delegate`, so that other threads can serve reads under the lease.
    pub fn publish(&mut self, ctx: &StoreContext, delegate: ReadDelegate) {
        self.is_published = true;
        ctx.lock_meta().set_reader(delegate);
    }

    /// Stops other threads from serving reads under the leader's lease, if that lease is no longer valid.
    /// `age` is the lease's age according to Raft, or `None` if Raft holds no lease.
    ///
    /// Must be called before the peer sends messages, because a message such as `MsgTimeoutNow` lets another
    /// peer become the leader at once.
    pub fn revoke_if_invalid(&mut self, ctx: &StoreContext, region_id: RegionId, age: Option<Ticks>) {
        if self.until(age).is_none() {
            self.revoke(ctx, region_id);
        }
    }

    /// Removes the lease from the store's metadata. After this returns, no other thread can find it to serve
    /// a read.
    pub fn revoke(&mut self, ctx: &StoreContext, region_id: RegionId) {
        if std::mem::take(&mut self.is_published) {
            ctx.lock_meta().remove_reader(region_id);
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    fn lease(election_ticks: u32, now: Micros) -> Lease {
        let config = RaftStoreConfig {
            raft_election_timeout_ticks: election_ticks,
            raft_base_tick_ms: 100,
            ..RaftStoreConfig::default()
        };
        Lease::new(&config, now)
    }

    fn at(millis: u64) -> Micros {
        Micros(0).plus_millis(millis)
    }

    fn until(lease: &Lease, age: u32) -> Option<Micros> {
        lease.until(Some(Ticks(age)))
    }

    /// Checks that the lease expires before a follower may vote for another leader. The election timeout is 5
    /// ticks of 100 ms. The leader sends a heartbeat at 1000 ms, and is then partitioned. If a follower
    /// receives the heartbeat at once and ticks right afterwards, its fifth tick comes at 1400 ms, and it may
    /// vote from then on.
    #[test]
    fn lease_expires_before_a_follower_may_vote() {
        let mut lease = lease(5, at(0));
        (1..=10).for_each(|tick| lease.on_tick(at(tick * 100)));
        for age in 0..3 {
            assert_eq!(until(&lease, age), Some(at(1360)), "{age} ticks later");
            lease.on_tick(at(1100 + u64::from(age) * 100));
        }
        assert_eq!(until(&lease, 3), None, "Raft asks a quorum");
        assert_eq!(lease.until(None), None);
    }

    #[test]
    fn lease_of_a_new_peer_counts_from_its_start_time() {
        let mut lease = lease(10, at(1000));
        assert_eq!(until(&lease, 0), Some(at(1810)));
        assert_eq!(until(&lease, 1), None, "nothing was sent so long ago");
        lease.on_tick(at(1050));
        assert_eq!((until(&lease, 0), until(&lease, 1)), (Some(at(1860)), Some(at(1810))));
    }

    #[test]
    fn late_or_bunched_ticks_do_not_extend_a_lease() {
        let mut lease = lease(10, at(0));
        (1..=20).for_each(|tick| lease.on_tick(at(tick * 100)));
        assert!(!lease.has_expired_by_clock(Some(Ticks(0)), at(2809)));
        assert!(lease.has_expired_by_clock(Some(Ticks(0)), at(2810)), "the process stood still");
        for age in 1..8 {
            lease.on_tick(at(5000));
            assert_eq!(until(&lease, age), Some(at(2810)), "the promise is from before the pause");
            assert!(lease.has_expired_by_clock(Some(Ticks(age)), at(5000)));
        }
        assert!(!lease.has_expired_by_clock(Some(Ticks(8)), at(5000)), "Raft does not trust it either");
        assert!(!lease.has_expired_by_clock(Some(Ticks(0)), at(5000)), "a promise from after the pause");
    }

    #[derive(Debug, Clone)]
    struct Timing {
        election_ticks: u32,
        /// Milliseconds between the leader's ticks.
        gaps: Vec<u64>,
        /// Number of times that the leader has ticked since it sent the heartbeat on which its lease is
        /// based.
        age: usize,
        /// The time at which the leader sends the heartbeat, as a position between two of its ticks: 0 is the
        /// earlier tick, and 1000 is the later one.
        sent: u64,
        /// Network delay of the heartbeat, in microseconds.
        network_delay: u64,
        /// The time until a voter's first tick, in microseconds, measured from the arrival of the leader's
        /// heartbeat. The voter's election timeout starts to count down with that tick.
        first_tick_delay: u64,
        tick_delays: Vec<u64>,
    }

    fn timing() -> impl Strategy<Value = Timing> {
        (3..30u32).prop_flat_map(|election_ticks| {
            let gap = prop_oneof![4 => 90..110u64, 1 => Just(0), 1 => 0..2000u64];
            let tick_delays = prop_oneof![3 => Just(0), 1 => 0..20_000u64];
            (
                prop::collection::vec(gap, 0..40),
                0..election_ticks as usize,
                0..=1000u64,
                prop_oneof![Just(0), 0..50_000u64],
                prop_oneof![Just(0), 0..100_000u64],
                prop::collection::vec(tick_delays, election_ticks as usize - 1),
            )
                .prop_map(
                    move |(gaps, age, sent, network_delay, first_tick_delay, tick_delays)| Timing {
                        election_ticks,
                        gaps,
                        age,
                        sent,
                        network_delay,
                        first_tick_delay,
                        tick_delays,
                    },
                )
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2000, failure_persistence: None, ..ProptestConfig::default() })]

        /// The leader's lease expires before a follower that acknowledged its heartbeat can vote for another
        /// leader. This holds for any timing of the leader's ticks and of the follower's ticks.
        #[test]
        fn lease_expires_before_a_follower_may_vote_under_any_tick_timing(timing in timing()) {
            let mut now = at(1000);
            let mut lease = lease(timing.election_ticks, now);
            let mut ticks = vec![now];
            for gap in &timing.gaps {
                now = now.plus_millis(*gap);
                lease.on_tick(now);
                ticks.push(now);
            }
            let max_age = (timing.election_ticks as usize - 1) * 9 / 10;
            let until = until(&lease, u32::try_from(timing.age).unwrap());
            prop_assert_eq!(until.is_some(), timing.age < ticks.len().min(max_age));
            if let Some(until) = until {
                let before = ticks.len() - 1 - timing.age;
                let next = ticks.get(before + 1).map_or(100_000, |next| next.since(ticks[before]));
                let sent = Micros(ticks[before].0 + next * timing.sent / 1000);
                let shortest_timeout = 90_000 * u64::from(timing.election_ticks - 1);
                prop_assert!(until.0 <= sent.0 + shortest_timeout);
                let received_at = sent.0 + timing.network_delay;
                let may_vote_at = received_at
                    + timing.first_tick_delay
                    + shortest_timeout
                    + timing.tick_delays.iter().sum::<u64>();
                prop_assert!(until.0 <= may_vote_at);
            }
        }
    }
}
