//! Small sets and tables of peers, cheap to copy and to compare.

use proto::eraftpb::ConfState;

/// Peers in a simulation have ids below this.
pub const PEERS_MAX: usize = 16;

/// A set of peers, as bits.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct PeerSet(u32);

impl PeerSet {
    /// Returns the set of the given ids.
    pub fn from_ids(ids: &[u64]) -> PeerSet {
        ids.iter().fold(PeerSet::default(), |set, &id| set.with(id))
    }

    /// Returns this set with `id` added.
    #[must_use]
    pub fn with(self, id: u64) -> PeerSet {
        PeerSet(self.0 | PeerSet::bit(id))
    }

    /// Returns this set with `id` removed.
    #[must_use]
    pub fn without(self, id: u64) -> PeerSet {
        PeerSet(self.0 & !PeerSet::bit(id))
    }

    /// Returns the union of the two sets.
    #[must_use]
    pub fn union(self, other: PeerSet) -> PeerSet {
        PeerSet(self.0 | other.0)
    }

    /// Returns the intersection of the two sets.
    #[must_use]
    pub fn intersection(self, other: PeerSet) -> PeerSet {
        PeerSet(self.0 & other.0)
    }

    /// Whether `id` is in the set.
    pub fn contains(self, id: u64) -> bool {
        self.0 & PeerSet::bit(id) != 0
    }

    /// Returns the number of peers in the set.
    pub fn count(self) -> u32 {
        self.0.count_ones()
    }

    /// Returns whether the set is empty.
    pub fn is_empty(self) -> bool {
        self.0 == 0
    }

    /// Whether `part` holds a majority of this set.
    pub fn has_majority(self, part: PeerSet) -> bool {
        self.intersection(part).count() * 2 > self.count()
    }

    /// Returns the ids in ascending order.
    pub fn iter(self) -> impl Iterator<Item = u64> {
        (0..PEERS_MAX as u64).filter(move |&id| self.contains(id))
    }

    fn bit(id: u64) -> u32 {
        if id < PEERS_MAX as u64 { 1 << id } else { 0 }
    }
}

impl std::fmt::Display for PeerSet {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.iter()).finish()
    }
}

/// The membership of a Raft group, as the set of its voters and the set of its learners.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct Group {
    /// The peers that count towards elections and commits.
    pub voters: PeerSet,
    /// The peers that receive the log but do not count towards a quorum.
    pub learners: PeerSet,
}

impl Group {
    /// The group that `state` describes.
    pub fn from_conf_state(state: &ConfState) -> Group {
        Group { voters: PeerSet::from_ids(&state.voters), learners: PeerSet::from_ids(&state.learners) }
    }

    /// Returns the voters and learners together.
    pub fn members(self) -> PeerSet {
        self.voters.union(self.learners)
    }
}

/// A table with one `u64` value per peer.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash)]
pub struct PerPeer([u64; PEERS_MAX]);

impl PerPeer {
    /// Returns peer `id`'s entry in this per-peer table, or 0 if it has none. Depending on the table, the
    /// entry is a log index, a term or a tick count.
    pub fn get(&self, id: u64) -> u64 {
        self.0.get(id as usize).copied().unwrap_or(0)
    }

    /// Raises peer `id`'s entry in this per-peer table to `value`. A higher entry stays as it is. The checker
    /// uses this to track a maximum, such as the highest index that each follower has acknowledged.
    pub fn raise_to(&mut self, id: u64, value: u64) {
        if let Some(number) = self.0.get_mut(id as usize) {
            *number = (*number).max(value);
        }
    }

    /// Adds 1 to the counter of every peer. The checker uses this to count the ticks since a leader last sent
    /// each peer a message.
    pub fn increment_all(&mut self) {
        self.0.iter_mut().for_each(|number| *number += 1);
    }

    /// Resets the counter of peer `id` to 0. The checker does this to a follower's tick count when the leader
    /// sends it a message.
    pub fn clear(&mut self, id: u64) {
        if let Some(number) = self.0.get_mut(id as usize) {
            *number = 0;
        }
    }

    /// Returns the peers in `candidates` whose value is at least `value`.
    pub fn peers_with_at_least(&self, value: u64, candidates: PeerSet) -> PeerSet {
        candidates.iter().filter(|&id| self.get(id) >= value).fold(PeerSet::default(), PeerSet::with)
    }
}
