//! Derives the health of stores, regions and the cluster from their heartbeats.

use std::collections::BTreeMap;

use bytes::Bytes;
use proto::disk_usage::DiskUsage;
use proto::metapb::{Peer, Store, StoreState};

use super::evidence::Evidence;
use super::report::{Health, RebuildStatus, RegionHealth, StoreHealth};
use super::state::{ClusterState, Fault, RegionState, StoreCondition};
use crate::regions::RegionInfo;
use crate::view::View;

/// The inputs from which the cluster's health is computed at one moment.
pub(crate) struct Assessor<'a> {
    pub(crate) view: View<'a>,
    pub(crate) evidence: &'a Evidence,
    pub(crate) is_bootstrapped: bool,
    pub(crate) rebuild: Option<RebuildStatus>,
    /// The milliseconds after which a missing heartbeat counts as a failure.
    pub(crate) timeout_ms: u64,
}

/// The condition of each store that is not a tombstone, by id.
type Conditions = BTreeMap<u64, StoreCondition>;

impl Assessor<'_> {
    /// Assesses the whole cluster, in time proportional to the number of regions.
    pub(crate) fn health(&self) -> Health {
        let stores = self.stores();
        let conditions: Conditions = stores.iter().map(|store| (store.id, store.condition)).collect();
        let (mut unhealthy, mut leaders) = (Vec::new(), BTreeMap::new());
        for info in self.view.regions.scan(b"", b"", usize::MAX) {
            let has_leader = self.has_leader(info, &conditions);
            let problem = self.region(info, has_leader, &conditions);
            let has_quorum = problem.as_ref().is_none_or(|problem| problem.state != RegionState::NoQuorum);
            if let Some(leader) = info.leader.filter(|_| has_leader && has_quorum) {
                *leaders.entry(leader.store_id).or_default() += 1;
            }
            unhealthy.extend(problem);
        }
        unhealthy.sort_by_key(|region| region.state);
        let (gaps, has_unreported_range) = self.gaps();
        let mut health = Health {
            state: ClusterState::Healthy,
            replicas: self.view.replicas,
            is_bootstrapped: self.is_bootstrapped,
            stores,
            regions: self.view.regions.len(),
            leaders,
            unhealthy,
            gaps,
            rebuild: self.rebuild.clone(),
            foreign_stores: self.foreign_stores(),
        };
        health.state = overall(&health, has_unreported_range);
        health
    }

    /// Returns the key ranges outside the regions that have a working leader, in key order.
    pub(crate) fn leaderless_ranges(&self) -> Vec<(Bytes, Bytes)> {
        if self.is_starting() {
            return Vec::new();
        }
        let conditions: Conditions = self.stores().iter().map(|store| (store.id, store.condition)).collect();
        let regions = self.view.regions.scan(b"", b"", usize::MAX);
        let (mut ranges, mut start) = (Vec::new(), &Bytes::new());
        for RegionInfo { region, .. } in regions.filter(|info| self.has_leader(info, &conditions)) {
            if *start < region.start_key {
                ranges.push((start.clone(), region.start_key.clone()));
            }
            if region.end_key.is_empty() {
                return ranges;
            }
            start = &region.end_key;
        }
        ranges.push((start.clone(), Bytes::new()));
        ranges
    }

    /// Returns the stores of other clusters that have reported recently, by cluster id. A starting store exits
    /// after one rejection, so a scheduler without a cluster of its own does not forget any.
    fn foreign_stores(&self) -> BTreeMap<u64, Vec<u64>> {
        let mut by_cluster: BTreeMap<u64, Vec<u64>> = BTreeMap::new();
        for (&(cluster_id, store_id), at_ms) in &self.evidence.foreign_stores {
            if !self.is_bootstrapped || !self.has_timed_out(*at_ms) {
                by_cluster.entry(cluster_id).or_default().push(store_id);
            }
        }
        by_cluster
    }

    /// Assesses all stores except tombstones.
    pub(crate) fn stores(&self) -> Vec<StoreHealth> {
        let stores = self.view.stores.values().filter(|store| store.state() != StoreState::Tombstone);
        stores.map(|store| self.store(store)).collect()
    }

    fn store(&self, store: &Store) -> StoreHealth {
        let last_heartbeat_ms = self.evidence.stores.get(&store.id).copied();
        let stats = self.view.stats.get(&store.id).cloned().unwrap_or_default();
        let condition = if last_heartbeat_ms.is_none_or(|at_ms| self.has_timed_out(at_ms)) {
            if self.is_starting() { StoreCondition::Unknown } else { StoreCondition::Down }
        } else if stats.is_stopping {
            StoreCondition::Stopping
        } else if stats.disk_usage() != DiskUsage::Normal {
            StoreCondition::Full
        } else if !self.view.has_free_space(store.id) {
            StoreCondition::LowSpace
        } else {
            StoreCondition::Up
        };
        StoreHealth {
            id: store.id,
            address: store.address.clone(),
            condition,
            is_leaving: store.state() == StoreState::Offline,
            silent_ms: self.view.now_ms.saturating_sub(last_heartbeat_ms.unwrap_or_default()),
            disk_bytes: stats.capacity,
            free_bytes: stats.available,
            reserve_bytes: stats.reserve_bytes,
        }
    }

    /// Returns whether the region's leader is on a running store, and is not overdue with its heartbeat. A
    /// leader that has lost its quorum steps down, and then sends no more heartbeats.
    fn has_leader(&self, info: &RegionInfo, conditions: &Conditions) -> bool {
        let store = info.leader.and_then(|leader| conditions.get(&leader.store_id));
        let evidence = self.evidence.regions.get(&info.region.id);
        store.is_some_and(|condition| *condition != StoreCondition::Down)
            && evidence.is_some_and(|evidence| !self.has_timed_out(evidence.due_ms))
    }

    /// Returns what is wrong with a region, or `None` if it is healthy. `has_leader` is whether its leader is on
    /// a running store and sends heartbeats on time. `conditions` holds the condition of each store.
    fn region(&self, info: &RegionInfo, has_leader: bool, conditions: &Conditions) -> Option<RegionHealth> {
        let voters = info.region.peers.iter().filter(|peer| !peer.is_learner());
        let fault = |peer: &Peer| Some((*peer, self.fault(info, peer, conditions)?));
        let faults: Vec<(Peer, Fault)> = voters.clone().filter_map(fault).collect();
        let voters = voters.count();
        let working = voters - faults.len();
        let full = faults.iter().filter(|(_, fault)| *fault == Fault::Full).count();
        let state = if 2 * (working + full) <= voters {
            RegionState::NoQuorum
        } else if !has_leader {
            if self.is_starting() { RegionState::Unknown } else { RegionState::NoLeader }
        } else if 2 * working <= voters {
            RegionState::OutOfSpace
        } else if working < self.view.replicas {
            RegionState::UnderReplicated
        } else {
            return None;
        };
        Some(RegionHealth { id: info.region.id, state, faults })
    }

    fn fault(&self, info: &RegionInfo, peer: &Peer, conditions: &Conditions) -> Option<Fault> {
        let is_lagging = || {
            let mut pending =
                self.evidence.regions.get(&info.region.id).into_iter().flat_map(|region| &region.pending);
            pending.any(|(id, since_ms)| *id == peer.id && self.has_timed_out(*since_ms))
        };
        match conditions.get(&peer.store_id) {
            // A rebuilt scheduler learns of the stores only when they report.
            None if self.is_starting() && !self.view.stores.contains_key(&peer.store_id) => None,
            None | Some(StoreCondition::Down | StoreCondition::Stopping) => Some(Fault::Down),
            _ if self.evidence.is_halted(peer) => Some(Fault::Halted),
            _ if info.down.contains(&peer.id) => Some(Fault::Unresponsive),
            Some(StoreCondition::Full) => Some(Fault::Full),
            _ => is_lagging().then_some(Fault::Lagging),
        }
    }

    /// Returns the gaps in the key space: the ranges that no region known to the scheduler covers. Gaps left
    /// by a recent split are ignored.
    ///
    /// The result has one of two forms:
    ///
    /// - Normally, it is the list of gaps and `false`.
    /// - Shortly after the scheduler starts, a gap may only mean that a region has not sent its first
    ///   heartbeat. The list is then empty, and the boolean says whether there are any gaps.
    fn gaps(&self) -> (Vec<(Bytes, Bytes)>, bool) {
        let has_just_split = |info: &RegionInfo| {
            self.evidence
                .regions
                .get(&info.region.id)
                .is_some_and(|region| !self.has_timed_out(region.version_ms))
        };
        let mut gaps = Vec::new();
        let mut before: Option<&RegionInfo> = None;
        for after in self.view.regions.scan(b"", b"", usize::MAX).map(Some).chain([None]) {
            let start = before.map(|info| info.region.end_key.clone()).unwrap_or_default();
            let end = after.map(|info| info.region.start_key.clone()).unwrap_or_default();
            let is_gap = start != end || (before.is_none() && after.is_none());
            // After a split, a lookup in the gap still finds the region that was split.
            let is_split = || {
                self.view.regions.at(&start).is_some() && before.into_iter().chain(after).any(has_just_split)
            };
            if is_gap && !is_split() {
                gaps.push((start, end));
            }
            before = after;
        }
        if self.is_starting() { (Vec::new(), !gaps.is_empty()) } else { (gaps, false) }
    }

    /// Returns whether the scheduler or the cluster started so recently that a missing heartbeat does not
    /// indicate a failure yet.
    fn is_starting(&self) -> bool {
        !self.is_bootstrapped || !self.has_timed_out(self.evidence.since_ms)
    }

    /// Returns whether the timeout has passed since `since_ms`, either before or after the scheduler's own
    /// stall.
    fn has_timed_out(&self, since_ms: u64) -> bool {
        let stall = &self.evidence.stall_ms;
        stall.start.saturating_sub(since_ms) >= self.timeout_ms
            || self.view.now_ms.saturating_sub(since_ms.max(stall.end)) >= self.timeout_ms
    }
}

/// Returns the overall health of the cluster. A store or region that has not sent its first heartbeat yet may
/// be fine or may be down. The result is then *unknown*, because *degraded* would claim that all data is
/// still available.
fn overall(health: &Health, has_unreported_range: bool) -> ClusterState {
    let conditions = || health.stores.iter().map(|store| store.condition);
    let has_lost_state = !health.is_bootstrapped && !health.foreign_stores.is_empty();
    if health.unavailable_regions() > 0 || has_lost_state || health.rebuild.is_some() {
        ClusterState::Unavailable
    } else if has_unreported_range
        || health.count_regions(|state| state == RegionState::Unknown) > 0
        || conditions().any(|condition| condition == StoreCondition::Unknown)
    {
        ClusterState::Unknown
    } else if !health.unhealthy.is_empty()
        || !health.foreign_stores.is_empty()
        || conditions().any(|condition| condition != StoreCondition::Up)
    {
        ClusterState::Degraded
    } else {
        ClusterState::Healthy
    }
}
