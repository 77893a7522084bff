//! The regions that are too large, and cannot be split until an administrator acts.

use std::collections::BTreeMap;
use std::sync::{Mutex, PoisonError};

use kv::raftstore::context::PeerStatus;
use proto::metapb::Region;
use runtime::page::size;

/// The maximum number of regions that a store reports.
const REPORTED_MAX: usize = 100;

/// The regions whose last split was rejected, by id.
#[derive(Debug, Default)]
pub(crate) struct Unsplittable(Mutex<BTreeMap<u64, Rejected>>);

#[derive(Debug)]
struct Rejected {
    /// The version in the region's epoch, which a split raises.
    version: u64,
    bytes_max: u64,
    reason: String,
}

impl Unsplittable {
    /// Records that `region` exceeds `bytes_max`, and cannot be split for `reason`. Logs that the first time.
    pub(crate) fn insert(&self, region: &Region, bytes_max: u64, reason: &str) {
        let rejected = Rejected { version: version(region), bytes_max, reason: reason.to_owned() };
        if self.0.lock().unwrap_or_else(PoisonError::into_inner).insert(region.id, rejected).is_none() {
            log::warn!("region {} is too large and cannot be split: {reason}", region.id);
        }
    }

    /// Returns a sentence for each of the regions. Forgets one if its `peer` shows that it has been split, has
    /// shrunk, or has another leader.
    pub(crate) fn problems(&self, peer: impl Fn(u64) -> Option<PeerStatus>) -> Vec<String> {
        let mut problems = Vec::new();
        self.0.lock().unwrap_or_else(PoisonError::into_inner).retain(|id, rejected| {
            let leader = peer(*id).filter(|peer| peer.raft.role == raft::Role::Leader);
            let Some(leader) = leader.filter(|leader| version(&leader.region) == rejected.version) else {
                return false;
            };
            if leader.approximate_bytes <= rejected.bytes_max {
                return false;
            }
            let (bytes, reason) = (size(leader.approximate_bytes), &rejected.reason);
            problems.push(format!("Region {id} has grown to {bytes} and cannot be split: {reason}."));
            true
        });
        problems.truncate(REPORTED_MAX);
        problems
    }
}

fn version(region: &Region) -> u64 {
    region.region_epoch.unwrap_or_default().version
}
