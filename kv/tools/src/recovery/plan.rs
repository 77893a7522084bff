//! Chooses the next step of a forced recovery for each region that has lost its quorum. The step depends on
//! the region's most advanced surviving replica:
//!
//! | state of that replica | next step |
//! |---|---|
//! | It has log entries that it has not applied. | Commit those entries. |
//! | Its whole key range now belongs to newer regions. | Destroy the region. |
//! | It missed a split, so part of its key range belongs to newer regions. | Split that part off, so that a later step destroys it. |
//! | It is a learner. | Promote it to a voter. |
//! | None of the above applies. | Remove one lost voter from the region. |
//!
//! Regions split and never merge. So if two regions overlap, the one with the narrower key range is newer.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use kv::raftstore::command::ChangePeer;
use kv::raftstore::meta::region::ranges_overlap;
use proto::eraftpb::ConfChangeType;
use proto::metapb::{Peer, Region};
use proto::recoverypb::{Replica, ReplicaState};

/// The input from which a forced recovery is planned: the ids of the surviving stores, and their replicas by
/// region.
pub(super) struct Survey {
    stores: BTreeSet<u64>,
    by_region: BTreeMap<u64, Vec<Replica>>,
}

/// The next step of a forced recovery for a region that has lost its quorum, and the replica that must take
/// it.
#[derive(Debug, PartialEq)]
pub(super) struct Repair {
    /// The region's remaining replica with the most up-to-date log. Replicas are compared by last term, then
    /// by last index, and then by applied index.
    pub(super) replica: Replica,
    /// The Raft term to use for this recovery step. It is one more than the highest term among the region's
    /// replicas on the stores that are still running.
    pub(super) term: u64,
    pub(super) step: Step,
}

/// One recovery action for a region without a quorum. The module's documentation says when each is chosen.
#[derive(Debug, PartialEq)]
pub(super) enum Step {
    /// The forced recovery skips the region in this round, because the replica that it would repair is still
    /// installing a snapshot.
    Wait,
    Commit,
    Destroy(Vec<Replica>),
    Split {
        key: Bytes,
        right_derive: bool,
    },
    Change(ChangePeer),
}

/// A key range without any replica.
#[derive(Debug, PartialEq)]
pub(super) struct Gap {
    /// The key range, as a region in which only the start and end keys are set.
    pub(super) range: Region,
    /// The id of a store on which an empty region can be created to cover this gap, a key range that has lost
    /// all its replicas. The store has no replica that overlaps the range.
    pub(super) free_store: Option<u64>,
    /// The highest epoch `version` among the regions that still have a replica. The recovery replaces this
    /// lost key range with a new, empty region, and gives it a higher version than this. Clients then prefer
    /// the new region to any outdated region that overlaps it.
    pub(super) version: u64,
}

impl Survey {
    pub(super) fn new(stores: BTreeSet<u64>, replicas: Vec<Replica>) -> Survey {
        let mut by_region: BTreeMap<u64, Vec<Replica>> = BTreeMap::new();
        for replica in replicas.into_iter().filter(|replica| replica.peer.is_some()) {
            by_region.entry(region_of(&replica).id).or_default().push(replica);
        }
        Survey { stores, by_region }
    }

    /// Returns the metadata of each region, taken from its surviving replica with the highest epoch.
    fn regions(&self) -> Vec<&Region> {
        let epoch = |region: &&Region| region.region_epoch.map(|epoch| epoch.version + epoch.conf_ver);
        let groups = self.by_region.values();
        groups
            .filter_map(|replicas| replicas.iter().filter(has_data).map(region_of).max_by_key(epoch))
            .collect()
    }

    /// Returns the ids of the stores that some region lists as a member, but that are not among the running
    /// stores which take part in the recovery.
    pub(super) fn missing_stores(&self) -> BTreeSet<u64> {
        let members = self.regions().into_iter().flat_map(|region| &region.peers);
        members.map(|peer| peer.store_id).filter(|id| !self.stores.contains(id)).collect()
    }

    /// Returns whether the peer `member` can vote in an election. That includes a peer that its surviving
    /// store has not created yet, because the store creates it when a vote request arrives.
    fn can_vote(&self, region_id: u64, member: &Peer) -> bool {
        let is_removed_or_unusable = |replica: &Replica| {
            let local_peer = replica.peer.unwrap_or_default();
            local_peer.store_id == member.store_id
                && (local_peer.id > member.id || (local_peer.id == member.id && !has_data(&replica)))
        };
        self.stores.contains(&member.store_id)
            && !self.by_region[&region_id].iter().any(is_removed_or_unusable)
    }

    fn has_quorum(&self, region: &Region) -> bool {
        let voters = || region.peers.iter().filter(|peer| !peer.is_learner());
        let candidates =
            self.by_region[&region.id].iter().filter(has_data).filter_map(|replica| replica.peer);
        let has_candidate =
            candidates.into_iter().any(|candidate| voters().any(|voter| voter.id == candidate.id));
        has_candidate && 2 * voters().filter(|peer| self.can_vote(region.id, peer)).count() > voters().count()
    }

    /// Returns the next step for every region without a quorum.
    pub(super) fn repairs(&self) -> Vec<Repair> {
        let regions = self.regions();
        let repair = |region: &&Region| {
            let replicas = &self.by_region[&region.id];
            let progress =
                |replica: &&Replica| (replica.last_term, replica.last_index, replica.applied_index);
            let replica = replicas.iter().filter(has_data).max_by_key(progress)?;
            let term = replicas.iter().map(|replica| replica.term).max()? + 1;
            Some(Repair { replica: replica.clone(), term, step: self.next_step(replica, &regions) })
        };
        regions.iter().filter(|region| !self.has_quorum(region)).filter_map(repair).collect()
    }

    fn next_step(&self, replica: &Replica, regions: &[&Region]) -> Step {
        let (region, local_peer) = (region_of(replica), replica.peer.unwrap_or_default());
        if replica.state() == ReplicaState::InstallingSnapshot {
            return Step::Wait;
        }
        if replica.applied_index < replica.last_index {
            return Step::Commit;
        }
        // Equal ranges arise only from the split below, whose new region has the higher id.
        let is_newer = |other: &&&Region| {
            other.id != region.id
                && contains(region, other)
                && (!contains(other, region) || other.id < region.id)
        };
        let uncovered = uncovered_ranges(region, regions.iter().filter(is_newer).copied());
        match uncovered.first() {
            None => {
                return Step::Destroy(self.by_region[&region.id].iter().filter(has_data).cloned().collect());
            }
            // The region keeps its id for the first range that no newer region holds.
            Some(kept) if kept.start_key != region.start_key => {
                return Step::Split { key: kept.start_key.clone(), right_derive: true };
            }
            Some(kept) if kept.end_key != region.end_key => {
                return Step::Split { key: kept.end_key.clone(), right_derive: false };
            }
            Some(_) => {}
        }
        if local_peer.is_learner() {
            let peer = Peer::voter(local_peer.id, local_peer.store_id);
            return Step::Change(ChangePeer { change_type: ConfChangeType::AddNode, peer });
        }
        let lost = region.peers.iter().find(|peer| !peer.is_learner() && !self.can_vote(region.id, peer));
        let remove =
            |peer: &Peer| Step::Change(ChangePeer { change_type: ConfChangeType::RemoveNode, peer: *peer });
        lost.map_or(Step::Wait, remove)
    }

    /// Returns the key ranges without any replica.
    pub(super) fn gaps(&self) -> Vec<Gap> {
        let regions = self.regions();
        let versions = regions.iter().map(|region| region.region_epoch.unwrap_or_default().version);
        let version = versions.max().unwrap_or_default();
        let gap = |range: Region| {
            let replicas = self.by_region.values().flatten();
            let overlapping = replicas.filter(|replica| {
                replica.state() != ReplicaState::Destroyed && ranges_overlap(region_of(replica), &range)
            });
            let used_ids: BTreeSet<u64> =
                overlapping.filter_map(|replica| Some(replica.peer?.store_id)).collect();
            Gap { free_store: self.stores.difference(&used_ids).next().copied(), range, version }
        };
        uncovered_ranges(&Region::default(), regions.into_iter()).into_iter().map(gap).collect()
    }
}

fn has_data(replica: &&Replica) -> bool {
    matches!(replica.state(), ReplicaState::Usable | ReplicaState::InstallingSnapshot)
}

/// Returns the replica's region.
pub(super) fn region_of(replica: &Replica) -> &Region {
    static EMPTY_REGION: std::sync::LazyLock<Region> = std::sync::LazyLock::new(Region::default);
    replica.region.as_ref().unwrap_or(&EMPTY_REGION)
}

/// Returns whether every key of `inner` is in `outer`.
pub(super) fn contains(outer: &Region, inner: &Region) -> bool {
    let ends_within =
        outer.end_key.is_empty() || (!inner.end_key.is_empty() && inner.end_key <= outer.end_key);
    outer.start_key <= inner.start_key && ends_within
}

/// Returns the ranges of `whole` that none of `parts` holds, in order. Every part lies within `whole`.
pub(super) fn uncovered_ranges<'a>(whole: &Region, parts: impl Iterator<Item = &'a Region>) -> Vec<Region> {
    let range = |start: &Bytes, end: &Bytes| Region {
        start_key: start.clone(),
        end_key: end.clone(),
        ..Region::default()
    };
    let mut parts: Vec<&Region> = parts.collect();
    parts.sort_by_key(|part| &part.start_key);
    let (mut gaps, mut next) = (Vec::new(), &whole.start_key);
    for part in parts {
        if part.start_key > *next {
            gaps.push(range(next, &part.start_key));
        }
        if part.end_key == whole.end_key {
            return gaps;
        }
        next = next.max(&part.end_key);
    }
    gaps.push(range(next, &whole.end_key));
    gaps
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Returns the replica on `store` of the region `id`, which has a voter on each of the stores `members`.
    /// Each peer's id is `10 * id` plus its store's id.
    fn replica(id: u64, (start, end): (&'static str, &'static str), members: &[u64], store: u64) -> Replica {
        let peers: Vec<Peer> = members.iter().map(|store| Peer::voter(10 * id + store, *store)).collect();
        let peer = peers.iter().find(|peer| peer.store_id == store).copied();
        let region = Region { id, start_key: start.into(), end_key: end.into(), peers, ..Region::default() };
        Replica {
            region: Some(region),
            peer,
            term: 6,
            last_term: 6,
            last_index: 9,
            applied_index: 9,
            state: 0,
        }
    }

    fn steps(stores: &[u64], replicas: Vec<Replica>) -> Vec<(u64, Step)> {
        let repairs = Survey::new(stores.iter().copied().collect(), replicas).repairs();
        repairs.into_iter().map(|repair| (repair.replica.peer.unwrap().id, repair.step)).collect()
    }

    fn remove(id: u64, store: u64) -> Step {
        Step::Change(ChangePeer { change_type: ConfChangeType::RemoveNode, peer: Peer::voter(id, store) })
    }

    const ALL: (&str, &str) = ("", "");

    #[test]
    fn a_region_with_a_quorum_is_left_alone_even_if_a_voter_has_no_data_yet() {
        assert_eq!(steps(&[1, 2], vec![replica(1, ALL, &[1, 2, 3], 1)]), []);
        let destroyed = Replica { state: ReplicaState::Destroyed.into(), ..replica(1, ALL, &[1, 2, 3], 2) };
        assert_eq!(steps(&[1, 2], vec![replica(1, ALL, &[1, 2, 3], 1), destroyed]), [(11, remove(12, 2))]);
    }

    #[test]
    fn the_log_with_the_highest_last_term_wins_over_a_longer_one() {
        let members = [1, 2, 3, 4, 5];
        let longer = Replica { last_index: 20, term: 9, ..replica(1, ALL, &members, 1) };
        let newer = Replica { last_term: 7, last_index: 12, ..replica(1, ALL, &members, 2) };
        let repairs = Survey::new([1, 2].into(), vec![longer, newer.clone()]).repairs();
        assert_eq!(repairs, [Repair { replica: newer, term: 10, step: Step::Commit }]);
    }

    #[test]
    fn a_replica_that_missed_a_split_gives_up_the_keys_of_the_newer_region() {
        let newer = || replica(2, ("f", "m"), &[1], 1);
        let stale = |id, range| replica(id, range, &[2, 3, 4], 2);
        let split = |key: &'static str, right_derive| Step::Split { key: key.into(), right_derive };
        assert_eq!(steps(&[1, 2], vec![newer(), stale(1, ALL)]), [(12, split("f", false))]);
        assert_eq!(steps(&[1, 2], vec![newer(), stale(3, ("f", ""))]), [(32, split("m", true))]);
        let covered = stale(4, ("f", "m"));
        assert_eq!(steps(&[1, 2], vec![newer(), covered.clone()]), [(42, Step::Destroy(vec![covered]))]);
    }

    #[test]
    fn ranges_without_a_replica_are_gaps() {
        let replicas = vec![replica(1, ("b", "f"), &[1], 1), replica(2, ("m", "p"), &[1], 1)];
        let gaps = Survey::new([1].into(), replicas).gaps();
        let ranges: Vec<_> =
            gaps.iter().map(|gap| (gap.range.start_key.clone(), gap.range.end_key.clone())).collect();
        assert_eq!(ranges, [("", "b"), ("f", "m"), ("p", "")].map(|(start, end)| (start.into(), end.into())));
    }
}
