//! The state of a consistency check, in which replicas compare checksums of their data. Each replica compares
//! its own checksum with the majority's, and the leader collects all checksums to find that majority.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::metapb::{Peer, Region};

/// This replica's latest checksum, and the latest checksum on which a majority of the voters agreed. Either
/// may arrive first. Not persisted.
#[derive(Debug, Default)]
pub struct Checksums {
    own: Option<(u64, Bytes)>,
    expected: Option<(u64, Bytes)>,
    /// The lowest index whose checksums may be compared. Earlier checksums describe data that a snapshot has
    /// replaced.
    valid_from: u64,
}

/// The result of comparing this replica's checksum with the majority's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Compared {
    /// No comparison is possible, because this replica's checksum and the majority's are not both available
    /// for the same index.
    Nothing,
    /// This replica's checksum equals the majority's.
    Equal,
    /// This replica's checksum differs from the majority's.
    Different {
        /// The log index as of which both checksums were computed.
        index: u64,
    },
}

impl Checksums {
    /// Records this replica's own checksum at `index`, and compares it with the majority's if that is known.
    pub fn set_own(&mut self, index: u64, hash: Bytes) -> Compared {
        self.own = Some((index, hash));
        self.compare()
    }

    /// Records the checksum at `index` on which a majority of the voters agrees.
    pub fn set_expected(&mut self, index: u64, hash: Bytes) -> Compared {
        self.expected = Some((index, hash));
        self.compare()
    }

    /// Invalidates this replica's data checksums for log indexes below `index`. Consistency checks will not
    /// compare them with those of other replicas. This includes checksums that are still being computed.
    pub fn discard_before(&mut self, index: u64) {
        self.valid_from = index;
    }

    fn compare(&self) -> Compared {
        match (&self.own, &self.expected) {
            (Some((local_index, local)), Some((index, expected)))
                if local_index == index && *local_index >= self.valid_from =>
            {
                if local == expected {
                    Compared::Equal
                } else {
                    Compared::Different { index: *index }
                }
            }
            _ => Compared::Nothing,
        }
    }
}

/// The checksums that the replicas have reported to the leader in one consistency check. Not persisted.
#[derive(Debug)]
pub struct CheckRound {
    /// The Raft term in which the leader started this consistency check of the replicas' data.
    pub(in crate::raftstore) term: u64,
    /// Index of the log entry that started the check, at which each replica computes its checksum.
    pub(in crate::raftstore) index: u64,
    /// The time until which the leader waits for the replicas' checksums, in ticks of its clock. It is `None`
    /// once this consistency check has ended.
    pub(in crate::raftstore) deadline: Option<u64>,
    /// Whether the leader has proposed the log entry that announces the checksum on which a majority agrees.
    pub(in crate::raftstore) has_result_entry: bool,
    /// The checksum that each replica has reported, by Raft id. It is empty if the replica skipped the check.
    reports: BTreeMap<u64, Bytes>,
}

/// The result of comparing the checksums that the replicas have reported in one consistency check
/// ([`CheckRound`]): the majority's checksum, and whether any differ or are missing.
#[derive(Debug, PartialEq, Eq)]
pub struct Tally {
    /// The checksum that more than half of all voters reported, if there is one.
    pub majority: Option<Bytes>,
    /// Whether any two members, learners included, reported different checksums.
    pub has_mismatch: bool,
    /// Whether every member of the region has responded to the consistency check.
    pub has_all_reports: bool,
}

impl CheckRound {
    /// Creates the leader's record of one consistency check, in which it collects the replicas' checksums.
    /// `index` is the log entry that started the check. The leader waits until `deadline`, a time in ticks of
    /// its clock.
    pub fn new(term: u64, index: u64, deadline: u64) -> CheckRound {
        CheckRound {
            term,
            index,
            deadline: Some(deadline),
            has_result_entry: false,
            reports: BTreeMap::new(),
        }
    }

    /// Records the checksum that replica `peer_id` has reported. An empty `hash` means that it skipped the
    /// check.
    pub fn record(&mut self, peer_id: u64, hash: Bytes) {
        self.reports.insert(peer_id, hash);
    }

    /// Compares the checksums that the current members of `region` have reported.
    pub fn tally(&self, region: &Region) -> Tally {
        let voters = || region.peers.iter().filter(|peer| !peer.is_learner());
        let votes = |hash: &Bytes| voters().filter(|voter| self.hash_of(voter) == Some(hash)).count();
        let hashes: Vec<&Bytes> = region.peers.iter().filter_map(|peer| self.hash_of(peer)).collect();
        Tally {
            majority: hashes.iter().copied().find(|hash| votes(hash) > voters().count() / 2).cloned(),
            has_mismatch: hashes.windows(2).any(|pair| pair[0] != pair[1]),
            has_all_reports: region.peers.iter().all(|peer| self.reports.contains_key(&peer.id)),
        }
    }

    /// Returns whether every member of `region` has reported a checksum, rather than skipped the check.
    pub(in crate::raftstore) fn has_all_checksums(&self, region: &Region) -> bool {
        region.peers.iter().all(|peer| self.hash_of(peer).is_some())
    }

    /// Formats the checksum of each member of `region` for the log.
    pub fn describe(&self, region: &Region) -> String {
        let describe = |peer: &Peer| {
            let role = if peer.is_learner() { " (learner)" } else { "" };
            match self.hash_of(peer) {
                Some(hash) => format!("store {}{role} has checksum {hash:x}", peer.store_id),
                None => format!("store {}{role} reported no checksum", peer.store_id),
            }
        };
        region.peers.iter().map(describe).collect::<Vec<_>>().join(", ")
    }

    fn hash_of(&self, peer: &Peer) -> Option<&Bytes> {
        self.reports.get(&peer.id).filter(|hash| !hash.is_empty())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn local_and_expected_checksums_are_compared_in_either_arrival_order() {
        let mut checksums = Checksums::default();
        assert_eq!(checksums.set_expected(7, "a".into()), Compared::Nothing);
        assert_eq!(checksums.set_own(6, "b".into()), Compared::Nothing);
        assert_eq!(checksums.set_own(7, "a".into()), Compared::Equal);
        assert_eq!(checksums.set_own(9, "b".into()), Compared::Nothing);
        assert_eq!(checksums.set_expected(9, "a".into()), Compared::Different { index: 9 });
    }

    #[test]
    fn a_checksum_of_data_that_a_snapshot_replaced_is_not_compared() {
        let mut checksums = Checksums::default();
        checksums.discard_before(8);
        checksums.set_own(7, "a".into());
        assert_eq!(checksums.set_expected(7, "b".into()), Compared::Nothing);
    }

    /// Returns the result of comparing the checksums of a region with one member per character of `voters`
    /// and `learners`. The character is the member's checksum, except that `-` means that it skipped the
    /// check, and `?` that it has not reported.
    fn tally(voters: &str, learners: &str) -> Tally {
        let (mut round, mut region) = (CheckRound::new(1, 1, 1), Region::default());
        for (id, report) in (1..).zip(voters.chars().chain(learners.chars())) {
            let is_voter = id <= voters.len() as u64;
            region.peers.push(if is_voter { Peer::voter(id, id) } else { Peer::learner(id, id) });
            if report != '?' {
                round.record(id, report.to_string().replace('-', "").into());
            }
        }
        round.tally(&region)
    }

    #[test]
    fn only_more_than_half_of_all_voters_are_a_majority() {
        for (voters, learners) in [("baa", ""), ("a?a", "b"), ("a", "bb"), ("bcaaa", "")] {
            let tally = tally(voters, learners);
            assert_eq!((tally.majority, tally.has_mismatch), (Some("a".into()), true), "{voters} {learners}");
        }
        for (voters, learners) in [("ab", "a"), ("abc", ""), ("ab?", "aa"), ("aabb", ""), ("aab??", "")] {
            let tally = tally(voters, learners);
            assert_eq!((tally.majority, tally.has_mismatch), (None, true), "{voters} {learners}");
        }
        assert_eq!(tally("a--", ""), Tally { majority: None, has_mismatch: false, has_all_reports: true });
    }
}
