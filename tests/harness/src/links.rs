//! The simulated network links between peers. They can delay, lose, duplicate and reorder messages, and can
//! be cut to form a partition.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;

use verdict::Knobs;

use crate::rng::{Noise, Stream};

/// Maximum number of peers in a run, including those that are added later.
pub const MOST_PEERS: usize = 16;
/// Maximum delay, in microseconds, of a message that the simulated network picks to be unusually slow.
const SLOW_DELAY_MAX_US: u64 = 400_000;
/// The number of messages in flight from which the network is congested.
const CONGESTED: usize = 128;

/// The network's current delays and fault rates.
#[derive(Clone, Copy, Debug)]
pub struct LinkConditions {
    /// Minimum delay of a message, in microseconds.
    pub delay_min_us: u64,
    /// Maximum delay of a message in microseconds, unless the network picks it to be unusually slow.
    pub delay_max_us: u64,
    /// Probability, per million, that a message gets an unusually long delay. See [`Knobs`].
    pub slow_ppm: u32,
    /// Probability, per million, that a message is lost. See [`Knobs`].
    pub loss_ppm: u32,
    /// The probability that the network delivers a message twice, in parts per million. It comes from the
    /// run's settings ([`Knobs`]).
    pub duplicate_ppm: u32,
}

impl LinkConditions {
    /// Returns the message delays and fault rates from `knobs`, the parameters of a run.
    pub fn of(knobs: &Knobs) -> LinkConditions {
        LinkConditions {
            delay_min_us: knobs.delay_min_us,
            delay_max_us: knobs.delay_max_us.max(knobs.delay_min_us),
            slow_ppm: knobs.slow_ppm,
            loss_ppm: knobs.loss_ppm,
            duplicate_ppm: knobs.duplicate_ppm,
        }
    }

    /// Returns these conditions without faults and without unusually long delays.
    fn without_faults(self) -> LinkConditions {
        LinkConditions {
            delay_min_us: self.delay_min_us.min(1_000),
            delay_max_us: self.delay_max_us.min(4_500),
            slow_ppm: 0,
            loss_ppm: 0,
            duplicate_ppm: 0,
        }
    }
}

/// What the simulated network does with one message: lose it, or deliver it after a delay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    /// The message is lost.
    Lost,
    /// The message is delivered.
    Arrives {
        /// Delay of the delivery, in microseconds.
        after_us: u64,
        /// Delay of a duplicate in microseconds, if the message is duplicated.
        copy_after_us: Option<u64>,
    },
}

/// The transport's report to a sender on the outcome of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Report {
    /// The receiver could not be reached.
    Unreachable,
    /// A snapshot arrived.
    SnapshotArrived,
    /// The Raft snapshot that the sender was transferring did not reach the receiving peer.
    SnapshotLost,
}

/// All links between the peers of a run.
pub struct Links {
    noise: Noise,
    /// The current network conditions.
    conditions: LinkConditions,
    /// Number of messages sent on each link. The random delay or loss of a link's next message is derived
    /// from this number.
    sent_counts: Vec<u64>,
    /// For each one-way link between two peers, the number of injected faults that currently block it. A link
    /// delivers messages only while its count is 0. `link(from, to)` gives the index.
    cut_counts: Vec<u32>,
    /// The links that each fault currently blocks, by the position of the fault in the plan.
    links_by_fault: BTreeMap<usize, Vec<(u64, u64)>>,
    /// The digests of the messages sent since the network became congested.
    sent_while_congested: BTreeSet<u64>,
}

impl Links {
    /// Creates the links with the given network conditions.
    pub fn new(noise: Noise, conditions: LinkConditions) -> Links {
        let link_count = MOST_PEERS * MOST_PEERS;
        Links {
            noise,
            conditions,
            sent_counts: vec![0; link_count],
            cut_counts: vec![0; link_count],
            links_by_fault: BTreeMap::new(),
            sent_while_congested: BTreeSet::new(),
        }
    }

    /// Decides whether the next message from peer `from` to peer `to` is lost, how long it is delayed, and
    /// whether it is duplicated.
    ///
    /// A network partition may begin while the message is in flight. When the message arrives, the caller
    /// must therefore check that the link is still connected.
    pub fn fate(&mut self, from: u64, to: u64) -> Fate {
        let link = link_index(from, to);
        self.sent_counts[link] += 1;
        let counter = self.sent_counts[link];
        if self.cut_counts[link] > 0
            || self.noise.chance(Stream::Fate, link as u64, counter * 3, self.conditions.loss_ppm)
        {
            return Fate::Lost;
        }
        let is_duplicated =
            self.noise.chance(Stream::Fate, link as u64, counter * 3 + 1, self.conditions.duplicate_ppm);
        let copy_after_us = is_duplicated.then(|| self.draw_delay_us(Stream::Copy, link, counter));
        Fate::Arrives { after_us: self.draw_delay_us(Stream::Delay, link, counter), copy_after_us }
    }

    /// Records that a message is sent while `in_flight` others are on their way, and returns whether the
    /// network may duplicate it. It may not if an equal message was sent since it became congested.
    ///
    /// A correct leader may send an append for each response. Every duplicate then starts an exchange of its
    /// own, and duplicating those again would make the traffic grow exponentially.
    pub fn allows_duplicate(&mut self, in_flight: usize, digest: impl FnOnce() -> u64) -> bool {
        if in_flight < CONGESTED {
            self.sent_while_congested.clear();
            return true;
        }
        self.sent_while_congested.insert(digest())
    }

    /// Returns whether the link from `from` to `to` is cut.
    pub fn is_cut(&self, from: u64, to: u64) -> bool {
        self.cut_counts[link_index(from, to)] > 0
    }

    /// Blocks `links`, given as pairs of sender and receiver, for the fault at position `fault` in the plan.
    /// Faults can overlap, and a link stays blocked until all of them have ended.
    pub fn cut(&mut self, fault: usize, links: Vec<(u64, u64)>) {
        links.iter().for_each(|&(from, to)| self.cut_counts[link_index(from, to)] += 1);
        self.links_by_fault.insert(fault, links);
    }

    /// Ends the fault at position `fault` in the plan. Returns `false` if it has ended already.
    pub fn mend(&mut self, fault: usize) -> bool {
        let Some(links) = self.links_by_fault.remove(&fault) else { return false };
        links.into_iter().for_each(|(from, to)| self.cut_counts[link_index(from, to)] -= 1);
        true
    }

    /// Restores every link, and makes the network fault-free.
    pub fn heal(&mut self) {
        self.cut_counts.fill(0);
        self.links_by_fault.clear();
        self.conditions = self.conditions.without_faults();
    }

    fn draw_delay_us(&self, stream: Stream, link: usize, counter: u64) -> u64 {
        let LinkConditions { delay_min_us, delay_max_us, slow_ppm, .. } = self.conditions;
        let normal_delay = delay_min_us
            + self.noise.below(stream, link as u64, counter * 2, delay_max_us - delay_min_us + 1);
        if slow_ppm == 0 || !self.noise.chance(Stream::Fate, link as u64, counter * 3 + 2, slow_ppm) {
            return normal_delay;
        }
        normal_delay + self.noise.below(stream, link as u64, counter * 2 + 1, SLOW_DELAY_MAX_US)
    }
}

/// Returns the links, in both directions, between the `peers` that satisfy `is_apart` and the other `peers`.
pub fn across(peers: Range<u64>, is_apart: impl Fn(u64) -> bool) -> Vec<(u64, u64)> {
    let links = peers.clone().flat_map(|from| peers.clone().map(move |to| (from, to)));
    links.filter(|(from, to)| is_apart(*from) != is_apart(*to)).collect()
}

fn link_index(from: u64, to: u64) -> usize {
    (from as usize % MOST_PEERS) * MOST_PEERS + to as usize % MOST_PEERS
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Without this limit, the legal variant `one-append-in-flight` causes a message storm in seeds 23 and 75
    /// of `2ab::replication_of_five`, and in seed 85 of `2b::chaos`.
    #[test]
    fn a_congested_network_does_not_duplicate_repeated_messages() {
        let conditions =
            LinkConditions { delay_min_us: 1, delay_max_us: 1, slow_ppm: 0, loss_ppm: 0, duplicate_ppm: 0 };
        let mut links = Links::new(Noise(0), conditions);
        for (in_flight, digest, is_allowed) in [
            (CONGESTED - 1, 7, true),
            (CONGESTED - 1, 7, true),
            (CONGESTED, 7, true),
            (CONGESTED, 8, true),
            (CONGESTED, 7, false),
            (CONGESTED - 1, 7, true),
            (CONGESTED, 8, true),
        ] {
            assert_eq!(links.allows_duplicate(in_flight, || digest), is_allowed, "{in_flight}, {digest}");
        }
    }
}
