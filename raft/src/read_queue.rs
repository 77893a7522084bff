//! The reads that wait for a quorum to confirm the leader's leadership (thesis §6.4).

use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;

use crate::types::{Index, PeerId};

/// A read request that waits on the leader until a majority has confirmed that this peer is still the leader.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct PendingRead {
    /// The peer that requested the read: the leader itself, or a follower that forwarded it.
    pub from: PeerId,
    /// The requester's identifier for the read, unique among its reads.
    pub context: Bytes,
    /// The commit index when the read arrived. The read must see all entries up to it.
    pub index: Index,
    /// The read's sequence number, which the leader assigns and sends in heartbeats. It is unique on this
    /// leader. The field `context` cannot serve this purpose: each requesting peer chooses that value itself,
    /// so two peers may choose the same.
    round: u64,
    /// The peers that have confirmed the leadership since the read arrived.
    acks: BTreeSet<PeerId>,
}

/// The pending reads, in order of arrival.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct ReadQueue {
    reads: VecDeque<PendingRead>,
    /// The sequence number of the most recent read. Heartbeats carry it, so that their responses confirm that
    /// read.
    rounds: u64,
}

impl ReadQueue {
    /// Queues a read that must see all log entries up to `index`. `from` is the peer that requested the read,
    /// and `context` is the identifier that this peer gave it.
    ///
    /// If a read with the same `from` and `context` is already queued, the new read replaces it. The peer
    /// would take the response to the old read for the response to the new one, and could then read stale
    /// data.
    pub fn push(&mut self, from: PeerId, context: Bytes, index: Index) {
        self.reads.retain(|read| (read.from, &read.context) != (from, &context));
        // Use a new round number, because confirmations of an earlier read do not count for this one.
        self.rounds += 1;
        self.reads.push_back(PendingRead { from, context, index, round: self.rounds, acks: BTreeSet::new() });
    }

    /// Returns the sequence number of the most recent pending read, encoded for a heartbeat. A quorum of
    /// responses to that heartbeat confirms all pending reads.
    pub fn last_round(&self) -> Option<Bytes> {
        self.reads.back().map(|read| Bytes::copy_from_slice(&read.round.to_be_bytes()))
    }

    /// Records that `peer` has responded to a heartbeat that carried the sequence number `round` of a pending
    /// read. Ignores an unknown number.
    pub fn ack(&mut self, peer: PeerId, round: &[u8]) {
        if let Some(read) = self.reads.iter_mut().find(|read| read.round.to_be_bytes() == *round) {
            read.acks.insert(peer);
        }
    }

    /// Removes and returns the confirmed reads. `is_quorum` decides whether a set of peers forms a quorum
    /// together with the leader. Confirming a read also confirms all earlier ones.
    pub fn take_confirmed(&mut self, is_quorum: impl Fn(&BTreeSet<PeerId>) -> bool) -> Vec<PendingRead> {
        let confirmed = self.reads.iter().rposition(|read| is_quorum(&read.acks));
        confirmed.map_or(Vec::new(), |last| self.reads.drain(..=last).collect())
    }
}
