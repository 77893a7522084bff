//! Leader leases: the time during which no other leader can be elected (thesis §6.4.1).
//!
//! A peer that hears from a leader *promises* not to vote for `election_ticks` of its own clock, even if it
//! sees higher terms. Once a quorum has received a heartbeat, the leader therefore has a *lease*. A promise
//! ends only when it expires, or through a leader transfer.

use std::collections::{BTreeMap, BTreeSet};

use crate::types::{PeerId, Ticks};

/// The promise on which leader leases depend: after hearing from a leader, a peer grants no vote until an
/// election timeout has passed. The promise is not persisted, so a restarted peer behaves as if it had just
/// heard from a leader.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub struct Promise {
    /// Ticks since this peer last heard from a leader of any term.
    since_heard: Ticks,
}

impl Promise {
    /// Returns the state of a peer that has not heard from a leader recently, and so may vote.
    pub fn none() -> Promise {
        Promise { since_heard: Ticks(u32::MAX) }
    }

    /// Returns the state of a peer that has just heard from a leader. Such a peer must not vote until an
    /// election timeout has passed.
    pub fn just_given() -> Promise {
        Promise { since_heard: Ticks(0) }
    }

    /// Counts one tick since this peer last heard from a leader.
    pub fn tick(&mut self) {
        self.since_heard.0 = self.since_heard.0.saturating_add(1);
    }

    /// Returns whether this peer must still withhold its vote, because it has heard from a leader within
    /// `election_ticks`. The leader's message arrived between two ticks, so the wait lasts between
    /// `election_ticks - 1` and `election_ticks` tick intervals.
    pub fn holds(&self, election_ticks: u32) -> bool {
        self.since_heard.0 < election_ticks
    }
}

/// A leader's lease. It starts when the latest heartbeats that a quorum has acknowledged were *sent*. The
/// time at which the responses arrived is irrelevant.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Lease {
    /// Ticks since this peer became the leader.
    now: Ticks,
    /// For each peer, the send time of the latest heartbeat that it has acknowledged.
    confirmed: BTreeMap<PeerId, Ticks>,
    /// Whether the lease is given up for the rest of the term. A peer that was sent `MsgTimeoutNow` may
    /// campaign at any later time.
    over: bool,
}

impl Lease {
    /// Advances the lease's clock by one tick.
    pub fn tick(&mut self) {
        self.now.0 += 1;
    }

    /// Returns the timestamp to put into a heartbeat that is sent now, in ticks since this peer became the
    /// leader. The follower echoes it in its response.
    pub fn stamp(&self) -> u32 {
        self.now.0
    }

    /// Records that `peer` has acknowledged the heartbeat with timestamp `stamp`. Ignores a timestamp in the
    /// future.
    pub fn confirm(&mut self, peer: PeerId, stamp: u32) {
        if stamp <= self.now.0 {
            let newest = self.confirmed.entry(peer).or_default();
            *newest = Ticks(stamp).max(*newest);
        }
    }

    /// Gives up the lease for the rest of the term.
    pub fn give_up(&mut self) {
        self.over = true;
    }

    /// Returns the age of the lease in ticks. It counts from the sending of the latest heartbeats that a
    /// majority of `voters` has acknowledged. The leader, `id`, always counts as having acknowledged. Returns
    /// `None` if there are no such heartbeats, or if the lease was given up.
    pub fn age(&self, id: PeerId, voters: &BTreeSet<PeerId>) -> Option<Ticks> {
        // Add 1 to each timestamp, so that 0 can mean no response.
        let confirmed_at = |&voter: &PeerId| {
            let stamp = if voter == id { Some(&self.now) } else { self.confirmed.get(&voter) };
            stamp.map_or(0, |stamp| u64::from(stamp.0) + 1)
        };
        let stamps = || voters.iter().map(confirmed_at);
        let has_majority = |stamp: &u64| stamps().filter(|other| other >= stamp).count() > voters.len() / 2;
        let newest = stamps().filter(has_majority).max()?;
        let age = (u64::from(self.now.0) + 1).checked_sub(newest)?;
        (newest > 0 && !self.over).then_some(Ticks(u32::try_from(age).ok()?))
    }
}
