//! The one owner of a leader's lease: how long it lasts by the clock, and who may read under it.
//!
//! Raft says in ticks how old the promise of a quorum is ([`raft::RawNode::lease_age`]). Here that becomes time, and here the
//! delegate is published under which others read on their own threads ([`crate::raftstore::local_reader`]), and taken back.
//!
//! # How long it lasts
//! A peer that has heard a heartbeat elects nobody for `n - 1` of its ticks, where `n` is the election timeout: the first of the
//! `n` ticks that it waits for may come at once. Its ticks may be up to a tenth faster than our clock. So the lease ends
//! `(n - 1) · base · 9/10` after the heartbeat was sent, and never later.
//!
//! When it was sent is known from the tick before: what counts is when that tick came by the clock, not how many have come since.
//! Ticks that are late, bunched or missing, as those of a process that was stopped, make the lease end earlier, and never later.
//! A driver must not deliver ticks faster than a tenth above its clock, and above all must not make up for ticks that it has
//! missed: others count on it.

use std::collections::VecDeque;

use raft::Ticks;

use crate::clock::Micros;
use crate::config::RaftStoreConfig;
use crate::raftstore::RegionId;
use crate::raftstore::context::StoreContext;
use crate::raftstore::meta::store_meta::ReadDelegate;

/// What a peer knows about its lease, if it leads. It alone publishes read delegates, and takes them back; apart from it, they
/// only go when the region itself changes or goes ([`crate::raftstore::meta::store_meta::StoreMeta`]).
#[derive(Debug)]
pub struct Lease {
    /// When the last ticks came, the newest last. Before the first tick, when this peer began.
    ticks: VecDeque<Micros>,
    /// Raft trusts promises that are younger than this.
    max_age: usize,
    /// How long a promise lasts.
    length_micros: u64,
    /// Whether a delegate may be in the store's metadata.
    is_published: bool,
}

impl Lease {
    /// Of a peer that begins now.
    pub fn new(config: &RaftStoreConfig, now: Micros) -> Lease {
        let max_age = config.lease_ticks() as usize;
        let length_micros = config.lease_micros();
        let mut lease = Lease { ticks: VecDeque::new(), max_age, length_micros, is_published: false };
        lease.on_tick(now);
        lease
    }

    /// A base tick. To be told before Raft is: what Raft sends because of it is sent later.
    pub fn on_tick(&mut self, now: Micros) {
        self.ticks.push_back(now);
        if self.ticks.len() > self.max_age {
            self.ticks.pop_front();
        }
    }

    /// Until when nobody else can lead, if the promise of a quorum is so old; perhaps that is over. `None` if there is no promise,
    /// or Raft itself does not trust one of this age.
    pub fn until(&self, age: Option<Ticks>) -> Option<Micros> {
        let sent_after = self.ticks.iter().rev().nth(age?.0 as usize)?;
        Some(Micros(sent_after.0.saturating_add(self.length_micros)))
    }

    /// Whether Raft trusts a promise of this age, as few ticks have passed, and the clock says that it is over. What Raft says
    /// about reads is not to be trusted then.
    pub fn is_overrun(&self, age: Option<Ticks>, now: Micros) -> bool {
        self.until(age).is_some_and(|until| until <= now)
    }

    /// Lets others read on their own threads.
    pub fn publish(&mut self, ctx: &StoreContext, delegate: ReadDelegate) {
        self.is_published = true;
        ctx.lock_meta().set_reader(delegate);
    }

    /// Takes the delegate back if there is no promise any more. To be called before anything is sent: what ends a promise is a
    /// message that this peer sends.
    pub fn revoke_unless_promised(&mut self, ctx: &StoreContext, region_id: RegionId, age: Option<Ticks>) {
        if self.until(age).is_none() {
            self.revoke(ctx, region_id);
        }
    }

    /// Takes the delegate back: nobody finds it any more when this returns.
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

    /// 1000: a heartbeat leaves, and its sender is cut off. A voter that has heard it at once, and whose next tick came at once,
    /// may vote at 1400 by a clock like ours.
    #[test]
    fn a_lease_ends_before_the_first_voter_is_free() {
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
    fn a_peer_that_has_just_begun_counts_from_its_beginning() {
        let mut lease = lease(10, at(1000));
        assert_eq!(until(&lease, 0), Some(at(1810)));
        assert_eq!(until(&lease, 1), None, "nothing was sent so long ago");
        lease.on_tick(at(1050));
        assert_eq!((until(&lease, 0), until(&lease, 1)), (Some(at(1860)), Some(at(1810))));
    }

    #[test]
    fn ticks_that_come_late_or_together_do_not_make_a_lease_longer() {
        let mut lease = lease(10, at(0));
        (1..=20).for_each(|tick| lease.on_tick(at(tick * 100)));
        assert!(!lease.is_overrun(Some(Ticks(0)), at(2809)));
        assert!(lease.is_overrun(Some(Ticks(0)), at(2810)), "the process stood still");
        for age in 1..8 {
            lease.on_tick(at(5000));
            assert_eq!(until(&lease, age), Some(at(2810)), "the promise is from before the pause");
            assert!(lease.is_overrun(Some(Ticks(age)), at(5000)));
        }
        assert!(!lease.is_overrun(Some(Ticks(8)), at(5000)), "Raft does not trust it either");
        assert!(!lease.is_overrun(Some(Ticks(0)), at(5000)), "a promise from after the pause");
    }

    #[derive(Debug, Clone)]
    struct Story {
        election_ticks: u32,
        /// Milliseconds between the leader's ticks.
        gaps: Vec<u64>,
        /// Ticks since the heartbeat.
        age: usize,
        /// Microseconds between the tick and the heartbeat, in thousandths of what there is.
        sent: u64,
        /// Microseconds that the heartbeat needed.
        under_way: u64,
        /// Microseconds until the voter's next tick, and how much longer than they may be all others are.
        first: u64,
        longer: Vec<u64>,
    }

    fn story() -> impl Strategy<Value = Story> {
        (3..30u32).prop_flat_map(|election_ticks| {
            let gap = prop_oneof![4 => 90..110u64, 1 => Just(0), 1 => 0..2000u64];
            let longer = prop_oneof![3 => Just(0), 1 => 0..20_000u64];
            (
                prop::collection::vec(gap, 0..40),
                0..election_ticks as usize,
                0..=1000u64,
                prop_oneof![Just(0), 0..50_000u64],
                prop_oneof![Just(0), 0..100_000u64],
                prop::collection::vec(longer, election_ticks as usize - 1),
            )
                .prop_map(move |(gaps, age, sent, under_way, first, longer)| Story {
                    election_ticks,
                    gaps,
                    age,
                    sent,
                    under_way,
                    first,
                    longer,
                })
        })
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 2000, failure_persistence: None, ..ProptestConfig::default() })]

        /// Whenever the leader's ticks come, and whatever the phase of a voter's.
        #[test]
        fn no_voter_is_free_before_the_lease_ends(story in story()) {
            let mut now = at(1000);
            let mut lease = lease(story.election_ticks, now);
            let mut ticks = vec![now];
            for gap in &story.gaps {
                now = now.plus_millis(*gap);
                lease.on_tick(now);
                ticks.push(now);
            }
            let max_age = (story.election_ticks as usize - 1) * 9 / 10;
            let until = until(&lease, u32::try_from(story.age).unwrap());
            prop_assert_eq!(until.is_some(), story.age < ticks.len().min(max_age));
            if let Some(until) = until {
                let before = ticks.len() - 1 - story.age;
                let next = ticks.get(before + 1).map_or(100_000, |next| next.since(ticks[before]));
                let sent = Micros(ticks[before].0 + next * story.sent / 1000);
                let fastest = 90_000 * u64::from(story.election_ticks - 1);
                prop_assert!(until.0 <= sent.0 + fastest);
                let heard = sent.0 + story.under_way;
                let votes = heard + story.first + fastest + story.longer.iter().sum::<u64>();
                prop_assert!(until.0 <= votes);
            }
        }
    }
}
