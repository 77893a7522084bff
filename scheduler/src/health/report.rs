//! The result of a health assessment.

use std::collections::BTreeMap;
use std::fmt;

use bytes::Bytes;
use proto::metapb::Peer;

use super::state::{ClusterState, Fault, RegionState, StoreCondition};

/// The health of the stores and regions at one moment.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct Health {
    /// The health of the cluster as a whole, such as healthy, degraded or unavailable.
    pub state: ClusterState,
    /// The number of voters that each region should have.
    pub replicas: usize,
    /// Whether the first region has been created.
    pub is_bootstrapped: bool,
    /// All stores except tombstones, in the order of their ids.
    pub stores: Vec<StoreHealth>,
    /// The number of known regions.
    pub regions: usize,
    /// The number of working leaders on each store that has any, by store id. A leader is working if its
    /// store runs, its heartbeat is not overdue, and its region has a quorum.
    pub leaders: BTreeMap<u64, usize>,
    /// The regions that are not healthy: the worst first, and otherwise in key order.
    pub unhealthy: Vec<RegionHealth>,
    /// The key ranges that no known region covers. An empty end key means no upper bound.
    pub gaps: Vec<(Bytes, Bytes)>,
    /// What the scheduler waits for, if it is rebuilding its state.
    pub rebuild: Option<RebuildStatus>,
    /// The ids of the stores that the scheduler rejects because they belong to another cluster, by the id of
    /// that cluster. A scheduler that has lost its state rejects all stores in this way.
    pub foreign_stores: BTreeMap<u64, Vec<u64>>,
}

/// What an unfinished rebuild waits for. Its `Display` tells the administrator what to do.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RebuildStatus {
    /// The ids of the stores that have reported, except tombstones.
    pub reported: Vec<u64>,
    /// The ids of the stores that must still report, or be confirmed as missing.
    pub awaited: Vec<u64>,
}

impl fmt::Display for RebuildStatus {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let RebuildStatus { reported, awaited } = self;
        write!(f, "the scheduler is rebuilding its state, and ")?;
        if reported.is_empty() {
            return write!(f, "no store has reported yet. Start the stores");
        }
        if awaited.is_empty() {
            return write!(
                f,
                "waits for other stores than {reported:?}. If there are none, run `tinykv-ctl confirm-missing`"
            );
        }
        let ids: Vec<String> = awaited.iter().map(u64::to_string).collect();
        write!(
            f,
            "waits for the stores {awaited:?}. Start them. If you cannot, make sure that none of the stores \
             {reported:?} was ever declared lost, and run `tinykv-ctl confirm-missing {}`",
            ids.join(",")
        )
    }
}

/// The health of one store.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct StoreHealth {
    /// The store's id.
    pub id: u64,
    /// The store's address for clients.
    pub address: String,
    /// The store's condition, such as up, full or down, as the scheduler concludes it from the store's
    /// heartbeats.
    pub condition: StoreCondition,
    /// Whether the store is being decommissioned.
    pub is_leaving: bool,
    /// The milliseconds since the store's last heartbeat, or since the scheduler started if there was none.
    pub silent_ms: u64,
    /// The size of the store's file system in bytes, or 0 before its first heartbeat.
    pub disk_bytes: u64,
    /// The free space on the store's file system in bytes.
    pub free_bytes: u64,
    /// The free space below which the store is full, in bytes.
    pub reserve_bytes: u64,
}

/// A region that is not healthy.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct RegionHealth {
    /// The region's id.
    pub id: u64,
    /// What is wrong with the region.
    pub state: RegionState,
    /// The voters that are not working, each with the reason.
    pub faults: Vec<(Peer, Fault)>,
}

/// The progress of garbage collection (GC).
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GcStatus {
    /// The GC safe point, or 0 if it has never advanced.
    pub safe_point: u64,
    /// The age of the safe point in milliseconds, or 0 if it has never advanced.
    pub age_ms: u64,
    /// The requests (holds) that keep the GC safe point from advancing, the oldest first.
    pub holds: Vec<GcHold>,
}

/// A request to keep the GC safe point at or below a timestamp.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GcHold {
    /// The name of the program that is delaying garbage collection, such as a backup or a transaction.
    pub name: String,
    /// The timestamp that the safe point must not pass.
    pub safe_point: u64,
    /// The age of the timestamp `safe_point`, in milliseconds.
    pub age_ms: u64,
    /// The remaining time, in milliseconds, for which the program delays garbage collection. The program can
    /// extend it by renewing its request.
    pub expires_in_ms: u64,
}

impl Health {
    /// Returns the number of regions that have a working leader.
    pub fn regions_led(&self) -> usize {
        self.leaders.values().sum()
    }

    /// Returns the number of regions that have a working leader on the store `store_id`. A leader is working
    /// if its store is running, its heartbeat is not overdue, and its region has a quorum.
    pub fn leaders_on(&self, store_id: u64) -> usize {
        self.leaders.get(&store_id).copied().unwrap_or_default()
    }

    /// Returns the number of unhealthy regions whose state satisfies `matches`.
    pub fn count_regions(&self, matches: impl Fn(RegionState) -> bool) -> usize {
        self.unhealthy.iter().filter(|region| matches(region.state)).count()
    }

    /// Returns the number of regions that cannot serve writes. Each key range that no known region covers
    /// counts as one region.
    pub fn unavailable_regions(&self) -> usize {
        self.count_regions(RegionState::is_unavailable) + self.gaps.len()
    }

    /// Returns the number of regions that serve with too few working voters.
    pub fn under_replicated_regions(&self) -> usize {
        self.count_regions(|state| state == RegionState::UnderReplicated)
    }

    /// Returns the number of voters that are down or do not respond to their leader. The count covers all
    /// unhealthy regions.
    pub fn down_peers(&self) -> usize {
        self.count_faults(|fault| matches!(fault, Fault::Down | Fault::Unresponsive | Fault::Halted))
    }

    /// Returns the number of voters, across all unhealthy regions, that are running but need a snapshot to
    /// catch up.
    pub fn lagging_peers(&self) -> usize {
        self.count_faults(|fault| fault == Fault::Lagging)
    }

    /// Returns the voters that a consistency check has halted, each with its region's id.
    pub fn halted_peers(&self) -> impl Iterator<Item = (u64, Peer)> {
        self.unhealthy.iter().flat_map(|region| {
            let halted = region.faults.iter().filter(|(_, fault)| *fault == Fault::Halted);
            halted.map(|(peer, _)| (region.id, *peer))
        })
    }

    fn count_faults(&self, matches: impl Fn(Fault) -> bool) -> usize {
        self.unhealthy.iter().flat_map(|region| &region.faults).filter(|(_, fault)| matches(*fault)).count()
    }
}
