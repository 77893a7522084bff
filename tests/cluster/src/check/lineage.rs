//! Finds out what a store has made of a membership change or a split, and whether that result is safe.
//!
//! The checker does not compute the result. A store may reject such a command, order the peers, assign the ids
//! and raise the epoch as it likes, provided that the result is safe and the same on all replicas.

use std::collections::BTreeSet;

use proto::eraftpb::ConfChangeType;
use proto::metapb::{Peer, Region};
use proto::raft_cmdpb::{AdminCmdType, ChangePeerRequest, RaftCmdRequest, SplitRequest};

use super::model::contains_key;

/// A region after a command, and the regions that were split off from it.
#[derive(Clone, Debug, PartialEq)]
pub struct AdminOutcome {
    /// The region that the command was applied to.
    pub region: Region,
    /// The regions that the command split off.
    pub new_regions: Vec<Region>,
}

/// A command that changes a region's metadata.
#[derive(Clone, Copy, Debug)]
pub enum RegionCommand<'a> {
    /// A membership change.
    ChangePeer(&'a ChangePeerRequest),
    /// A split, with one element for each split key.
    Split(&'a [SplitRequest]),
}

impl<'a> RegionCommand<'a> {
    /// Returns the membership change or split in `request`, if it has one.
    pub fn of(request: &'a RaftCmdRequest) -> Option<RegionCommand<'a>> {
        let admin = request.admin_request.as_ref()?;
        Some(match admin.cmd_type() {
            AdminCmdType::ChangePeer => RegionCommand::ChangePeer(admin.change_peer.as_ref()?),
            AdminCmdType::Split => RegionCommand::Split(std::slice::from_ref(admin.split.as_ref()?)),
            AdminCmdType::BatchSplit => RegionCommand::Split(&admin.splits.as_ref()?.requests),
            _ => return None,
        })
    }

    /// Returns the result that a store has given this command, or `None` if it has rejected it. `written` holds
    /// the region states of the store's batch that no earlier entry explains, in the order of the batch.
    pub fn find_outcome(self, before: &Region, written: &[&Region]) -> Option<AdminOutcome> {
        let first_of = |id: u64| written.iter().find(|region| region.id == id).map(|&region| region.clone());
        let next = first_of(before.id);
        match self {
            RegionCommand::ChangePeer(_) => {
                let region = next.filter(|next| has_same_range(next, before))?;
                Some(AdminOutcome { region, new_regions: Vec::new() })
            }
            RegionCommand::Split(cuts) => {
                let new_regions = Vec::from_iter(cuts.iter().filter_map(|cut| first_of(cut.new_region_id)));
                let shrunk = next.filter(|next| !has_same_range(next, before));
                // Other new regions belong to another split in the same batch.
                let lacks_new_regions = shrunk.is_some() && written.iter().all(|other| other.id == before.id);
                (!new_regions.is_empty() || lacks_new_regions)
                    .then(|| AdminOutcome { region: shrunk.unwrap_or_else(|| before.clone()), new_regions })
            }
        }
    }

    /// Returns why `outcome` is not a safe result of this command, or `None` if it is.
    pub fn find_fault(self, before: &Region, outcome: &AdminOutcome) -> Option<&'static str> {
        let after = &outcome.region;
        let parts = Vec::from_iter(std::iter::once(after).chain(&outcome.new_regions));
        let (old, new) = (before.region_epoch.unwrap_or_default(), after.region_epoch.unwrap_or_default());
        let changed_id = match self {
            RegionCommand::ChangePeer(change) => change.peer.map(|peer| peer.id),
            RegionCommand::Split(_) => None,
        };
        let others = |region: &Region| {
            Vec::from_iter(sorted_peers(region).into_iter().filter(|peer| Some(peer.id) != changed_id))
        };
        let stores = |region: &Region| BTreeSet::from_iter(region.peers.iter().map(|peer| peer.store_id));
        let ids = |region: &Region| BTreeSet::from_iter(region.peers.iter().map(|peer| peer.id));
        let has_duplicate = |part: &&Region| stores(part).len().min(ids(part).len()) < part.peers.len();
        let faults = [
            (
                !divide_range(&parts, before),
                "The ranges must divide the old range into nonempty parts, or keys have two regions or none",
            ),
            (
                parts.iter().any(has_duplicate),
                "A peer or a store is listed twice, so a removal would leave it in the list",
            ),
            (
                parts.iter().any(|part| part.peers.iter().all(Peer::is_learner)),
                "A region without a voter can never elect a leader",
            ),
            (
                others(after) != others(before),
                "A peer that the command does not name has changed, so Raft counts other members than these",
            ),
            (
                outcome.new_regions.iter().any(|part| stores(part) != stores(before)),
                "A new region needs its peers on the stores that hold its data",
            ),
            (
                new.version < old.version || new.conf_ver < old.conf_ver,
                "The epoch has decreased, so the scheduler rejects the region's heartbeats as outdated",
            ),
            (
                !has_same_range(after, before) && new.version == old.version,
                "The range has changed without a higher `version`, so clients keep using the old range",
            ),
            (
                sorted_peers(after) != sorted_peers(before) && new.conf_ver == old.conf_ver,
                "The members have changed without a higher `conf_ver`, so a removed peer is never destroyed",
            ),
        ];
        faults.into_iter().find(|&(is_fault, _)| is_fault).map(|(_, reason)| reason)
    }

    /// Returns whether `region` is as this command requests, so that reporting success is true.
    pub fn is_fulfilled_by(self, region: &Region) -> bool {
        match self {
            RegionCommand::ChangePeer(change) => {
                let id = change.peer.map(|peer| peer.id);
                let member = region.peers.iter().find(|peer| Some(peer.id) == id);
                match change.change_type() {
                    ConfChangeType::AddNode => member.is_some_and(|peer| !peer.is_learner()),
                    ConfChangeType::AddLearnerNode => member.is_some(),
                    ConfChangeType::RemoveNode => member.is_none(),
                }
            }
            RegionCommand::Split(cuts) => cuts
                .iter()
                .all(|cut| cut.split_key == region.start_key || !contains_key(region, &cut.split_key)),
        }
    }
}

/// Returns whether two regions are equal, except for the order of their peers.
pub fn is_same_region(a: &Region, b: &Region) -> bool {
    (a.id, a.region_epoch) == (b.id, b.region_epoch)
        && has_same_range(a, b)
        && sorted_peers(a) == sorted_peers(b)
}

/// Returns the peers of `region`, ordered by id.
pub fn sorted_peers(region: &Region) -> Vec<Peer> {
    let mut peers = region.peers.clone();
    peers.sort_unstable_by_key(|peer| peer.id);
    peers
}

fn has_same_range(a: &Region, b: &Region) -> bool {
    (&a.start_key, &a.end_key) == (&b.start_key, &b.end_key)
}

/// Returns whether each key of `parent` is in exactly one of `parts`, and they hold no other keys.
fn divide_range(parts: &[&Region], parent: &Region) -> bool {
    let mut parts = parts.to_vec();
    parts.sort_by_key(|part| &part.start_key);
    let starts = parts.iter().map(|part| &part.start_key).chain([&parent.end_key]);
    let ends = std::iter::once(&parent.start_key).chain(parts.iter().map(|part| &part.end_key));
    starts.eq(ends)
        && parts.is_sorted_by(|a, b| a.start_key < b.start_key)
        && parts.iter().all(|part| contains_key(part, &part.start_key))
}
