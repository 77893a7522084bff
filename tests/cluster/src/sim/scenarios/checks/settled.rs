//! Checks, region by region, whether a fault-free cluster has converged, and reports what prevents it.

use std::collections::BTreeMap;

use harness::rule::{Rule, Violation};
use harness::simulation::Wrong;
use kv::engine::Cf;
use kv::raftstore::context::PeerStatus;
use kv::raftstore::meta::region::{check_key_in_region, is_same_region};
use kv::raftstore::meta::states;
use proto::metapb::Region;
use raft::{Index, Role};
use raft_tests::check::role_name;

use crate::check::words::describe_region;
use crate::sim::World;
use crate::sim::world::laws;
use crate::sim::world::story::region_prefix;

/// The number of entries by which a peer may lag and still count as caught up, in a region that proposes
/// entries continuously.
const SPARE_ENTRIES: u64 = 8;

/// The reason why a cluster has not converged.
#[derive(Debug)]
pub enum NotConverged {
    /// This region has no leader.
    NoLeader(u64),
    /// The cluster has not converged because a peer does not recognize its region's current leader. The
    /// fields are the peer's status and the id of the leader's store.
    Strays(Box<PeerStatus>, u64),
    /// This peer lags behind its leader, or has different region metadata.
    Lags(Box<PeerStatus>),
    /// A region (first field) has a member on a store (second field), but that peer does not exist.
    Missing(u64, u64),
    /// The cluster has not converged because this peer was removed from its region, but its store has not
    /// destroyed it yet.
    Removed(Box<PeerStatus>),
    /// These regions do not cover every key exactly once.
    Gap(Vec<Region>),
    /// The cluster has not converged because the scheduler's record of this region is missing or out of date.
    Unknown(Box<Region>),
}

impl World<'_> {
    /// Returns why the cluster has not converged, or `None` if it has. It has converged when every peer
    /// follows its leader and has applied its whole log, the regions cover all keys, and the scheduler knows
    /// every region.
    pub fn why_not_converged(&self) -> Option<NotConverged> {
        let mut regions: BTreeMap<u64, Vec<PeerStatus>> = BTreeMap::from([(self.region.id, Vec::new())]);
        for peer in self.all_peer_statuses() {
            regions.entry(peer.region.id).or_default().push(peer);
        }
        let (mut found_regions, mut lagging) = (Vec::new(), None);
        // Periodic consistency checks keep proposing entries, so the regions are never all idle at once.
        let checks_consistency = self.plan.knobs.store.extra.limits.contains_key("consistency_check_ticks");
        let spare = if checks_consistency { SPARE_ENTRIES } else { 0 };
        for (region_id, peers) in regions {
            let leader_peers = peers.iter().filter(|peer| peer.raft.role == Role::Leader);
            let Some(leader) = leader_peers.max_by_key(|peer| peer.raft.term) else {
                return Some(NotConverged::NoLeader(region_id));
            };
            if let Some(not_converged) = find_disagreement(leader, &peers) {
                return Some(not_converged);
            }
            // Logs keep growing a little, so report a lagging peer only if nothing else is wrong.
            lagging = lagging.or_else(|| find_lagging_peer(leader, &peers, spare));
            found_regions.push(Region::clone(&leader.region));
        }
        found_regions.sort_by(|a, b| a.start_key.cmp(&b.start_key));
        let end_keys = std::iter::once(&[][..]).chain(found_regions.iter().map(|region| &region.end_key[..]));
        let starts = found_regions.iter().map(|region| &region.start_key[..]).chain([&[][..]]);
        if !end_keys.eq(starts) {
            return Some(NotConverged::Gap(found_regions));
        }
        let Some(scheduler) = &self.scheduler else { return lagging };
        let scheduler_regions = scheduler.regions();
        let is_known = |region: &Region| {
            scheduler_regions.iter().any(|info| info.region == *region && info.leader.is_some())
        };
        let unknown = found_regions.into_iter().find(|region| !is_known(region));
        unknown.map(|region| NotConverged::Unknown(region.into())).or(lagging)
    }

    /// Returns a sentence with the facts about the peer at fault that [`describe`] leaves out, if they
    /// matter.
    pub(super) fn describe_outlier(&self, not_converged: &NotConverged) -> String {
        match not_converged {
            NotConverged::Strays(peer, _) => {
                format!(
                    ". The leader that n{} knows is peer {} (0 means none)",
                    peer.peer.store_id, peer.raft.leader_id
                )
            }
            NotConverged::Lags(peer) => {
                let leader = self
                    .leaders()
                    .get(&peer.region.id)
                    .and_then(|(_, i)| self.peer_status(*i, peer.region.id));
                let leader = leader.filter(|leader| !is_same_region(&peer.region, &leader.region));
                leader.map_or(String::new(), |leader| {
                    let [peer_region, leader_region] =
                        [&peer.region, &leader.region].map(|region| describe_region(region));
                    format!(". The peer has {peer_region}, but its leader has {leader_region}")
                })
            }
            _ => String::new(),
        }
    }

    /// Checks that replicas with the same applied index hold the same data.
    pub fn check_replicas(&self) -> Result<(), Wrong> {
        let mut first_replica: BTreeMap<(u64, u64), usize> = BTreeMap::new();
        for i in 0..self.stores.len() {
            let Some(machine) = &self.stores[i].machine else { continue };
            for peer in self.peer_statuses(i).iter().filter(|peer| !peer.applying_snapshot) {
                // Read the index from kvdb, because a peer learns its applied index only after it is written.
                let state = states::load_apply_state(&machine.kv.image(), peer.region.id).ok().flatten();
                let applied = state.unwrap_or_default().applied_index;
                if let Some(other) = first_replica.insert((peer.region.id, applied), i) {
                    self.check_same_data(&peer.region, applied, other, i)?;
                }
            }
        }
        Ok(())
    }

    fn check_same_data(
        &self,
        region: &Region,
        applied: Index,
        first: usize,
        second: usize,
    ) -> Result<(), Wrong> {
        let image = |i: usize| self.stores[i].machine.as_ref().map(|machine| machine.kv.image());
        let (Some(left), Some(right)) = (image(first), image(second)) else { return Ok(()) };
        for cf in Cf::DATA {
            let [mut left, mut right] = [&left, &right].map(|image| {
                image.pairs(cf).filter(move |(key, _)| check_key_in_region(key, region).is_ok())
            });
            loop {
                let (left, right) = (left.next(), right.next());
                if left.is_none() && right.is_none() {
                    break;
                }
                if left != right {
                    let seen = format!(
                        "n{} and n{} have both applied {applied} entries of region {}, but their data \
                         differs in {}: the first has {left:?}, and the second has {right:?}",
                        first + 1,
                        second + 1,
                        region.id,
                        cf.name()
                    );
                    return Err(Violation { rule: &laws::EQUAL, node: 0, seen }.into());
                }
            }
        }
        Ok(())
    }
}

/// Compares a region's running `peers` with its `leader`, and returns the first problem found: a peer is no
/// longer a member, a peer does not follow this leader, or a member has no running peer.
fn find_disagreement(leader: &PeerStatus, peers: &[PeerStatus]) -> Option<NotConverged> {
    for peer in peers {
        if leader.region.peers.iter().all(|member| member.id != peer.peer.id) {
            return Some(NotConverged::Removed(peer.clone().into()));
        }
        if peer.raft.term != leader.raft.term || peer.raft.leader_id != leader.raft.id {
            return Some(NotConverged::Strays(peer.clone().into(), leader.peer.store_id));
        }
    }
    let exists = |id: u64| peers.iter().any(|peer| peer.peer.id == id);
    let missing = leader.region.peers.iter().find(|member| !exists(member.id))?;
    Some(NotConverged::Missing(leader.region.id, missing.store_id))
}

/// Returns the first peer that lags behind `leader` by more than `spare` entries, is installing a snapshot,
/// or has different region metadata.
fn find_lagging_peer(leader: &PeerStatus, peers: &[PeerStatus], spare: u64) -> Option<NotConverged> {
    let last = leader.raft.last;
    let has_all = |peer: &&PeerStatus| {
        let is_equal = peer.raft.last == last && peer.raft.commit == last.index;
        (is_equal || spare > 0)
            && peer.apply_state.applied_index + spare >= last.index
            && !peer.applying_snapshot
            && is_same_region(&peer.region, &leader.region)
    };
    peers.iter().find(|peer| !has_all(peer)).map(|peer| NotConverged::Lags(peer.clone().into()))
}

impl NotConverged {
    /// Returns a short description of why the cluster has not converged yet, such as which peer lags and at
    /// which applied index. The caller compares successive descriptions: if they differ, the cluster is
    /// making progress.
    pub fn summary(&self) -> String {
        match self {
            NotConverged::Lags(peer) => {
                format!("{} {} {}", peer.region.id, peer.peer.id, peer.apply_state.applied_index)
            }
            other => other.explain().2,
        }
    }

    /// Explains why the cluster has not converged, for a failure report. Returns the liveness rule that is
    /// violated if the problem persists, the id of the store at fault, and a message for the user.
    pub fn explain(&self) -> (&'static Rule, u64, String) {
        match self {
            NotConverged::NoLeader(region) => (&laws::LEADER, 0, format!("region {region} has no leader")),
            NotConverged::Strays(peer, leader_id) => {
                let node = peer.peer.store_id;
                (
                    &laws::LEADER,
                    node,
                    format!("n{node} does not follow the leader n{leader_id} ({})", describe(peer)),
                )
            }
            NotConverged::Lags(peer) => {
                let node = peer.peer.store_id;
                (
                    &laws::CATCHES_UP,
                    node,
                    format!("n{node} does not catch up with its leader ({})", describe(peer)),
                )
            }
            NotConverged::Missing(region, node) => (
                &laws::CATCHES_UP,
                *node,
                format!("n{node} is a member of region {region} but has no peer for it"),
            ),
            NotConverged::Removed(peer) => {
                let (node, region) = (peer.peer.store_id, peer.region.id);
                let seen = format!(
                    "peer {} of region {region} on n{node} was removed but has not been destroyed",
                    peer.peer.id
                );
                (&laws::GOES, node, seen)
            }
            NotConverged::Gap(regions) => {
                let range = |region: &Region| format!("{:?}..{:?}", region.start_key, region.end_key);
                let ranges: Vec<String> = regions.iter().map(range).collect();
                (
                    &laws::COVERS,
                    0,
                    format!(
                        "the regions do not cover every key exactly once; their ranges are {}",
                        ranges.join(", ")
                    ),
                )
            }
            NotConverged::Unknown(region) => (
                &laws::KNOWN,
                0,
                format!("the scheduler does not have the current state of {}", describe_region(region)),
            ),
        }
    }
}

/// Formats a peer's role, term and log positions.
pub fn describe(peer: &PeerStatus) -> String {
    let raft = &peer.raft;
    let installing = if peer.applying_snapshot { ", installing a snapshot" } else { "" };
    format!(
        "{}n{} is {} of term {}, log {}..{}, commit {}, applied {}{installing}",
        region_prefix(peer.region.id),
        peer.peer.store_id,
        role_name(raft.role),
        raft.term,
        raft.first_index,
        raft.last.index,
        raft.commit,
        peer.apply_state.applied_index
    )
}
