//! Records each stage of a change to a region: the region state that the apply FSM writes to kvdb, the state
//! that the peer then holds in memory, and the response to the admin command.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use kv::raftstore::command::{AdminCommand, Split};
use proto::metapb::{Region, RegionEpoch};
use proto::raft_serverpb::{PeerState, RegionLocalState};
use verdict::{EventKind, PeerMetadata};

use crate::check::observe::CommandId;
use crate::check::words::{describe_members, describe_membership};
use crate::sim::World;
use crate::sim::world::story::{describe_admin, describe_bound, region_prefix};

/// The state of the regions as the recording last showed it.
#[derive(Default)]
pub struct RegionRecording {
    /// The region states in kvdb, by store index and region id.
    on_disk: BTreeMap<(usize, u64), Arc<RegionLocalState>>,
    /// The metadata of the running peers, by store index and region id.
    in_memory: BTreeMap<(usize, u64), PeerMetadata>,
    /// The admin commands that have no outcome yet: the store index, the region id and a description.
    commands: BTreeMap<CommandId, (usize, u64, String)>,
    /// The id and the version of each region that a store has tried to split by itself.
    automatic_splits: BTreeSet<(u64, u64)>,
}

impl RegionRecording {
    /// Forgets the peers of store `i`, so that the recording shows the metadata with which they restart.
    pub fn forget_peers(&mut self, i: usize) {
        self.in_memory.retain(|(store, _), _| *store != i);
    }
}

impl World<'_> {
    /// Notes that the next command, which goes to `region` on store `i`, is an admin command whose outcome
    /// must be recorded.
    pub fn record_admin_command(&mut self, i: usize, region: u64, description: String) {
        let id = self.lock_shared().command_count + 1;
        self.recording.regions.commands.insert(id, (i, region, description));
    }

    /// Notes that the peer of `region` on store `i` has handled a split. Its metadata is then recorded even
    /// if it has not changed, because that would be the bug.
    pub fn record_split(&mut self, i: usize, region: u64) {
        self.recording.regions.in_memory.remove(&(i, region));
    }

    /// Records that store `i` has found `region` too large, and now has the ids for its `split`. Retries are
    /// no admin events, because they would push the cause of their failure out of the event log.
    pub fn record_automatic_split(&mut self, i: usize, region: &Region, split: &Split) {
        if self.recorder.is_none() {
            return;
        }
        let text = format!("starts an automatic {}", describe_admin(&AdminCommand::Split(split.clone())));
        let at = self.record_event((i, region.id), EventKind::Client, region_prefix(region.id) + &text, true);
        let version = region.region_epoch.unwrap_or_default().version;
        if self.recording.regions.automatic_splits.insert((region.id, version)) {
            let regions = split.cuts.iter().map(|cut| cut.region_id).chain([region.id]);
            self.recording.admin_events.extend(at.map(|at| (at, regions.collect())));
        }
    }

    /// Records the changes to the regions of store `i` since the last call.
    pub(super) fn record_regions(&mut self, i: usize) {
        self.record_region_states(i);
        self.record_peer_metadata(i);
        for (id, (store, region, description)) in std::mem::take(&mut self.recording.regions.commands) {
            let outcome = self.lock_shared().checker.describe_outcome(id);
            if let Some(outcome) = outcome {
                let text = format!("the command {outcome}: {description}");
                self.record_admin_event((store, region), EventKind::Client, &text);
            } else {
                self.recording.regions.commands.insert(id, (store, region, description));
            }
        }
    }

    fn record_region_states(&mut self, i: usize) {
        let states = self.lock_shared().checker.region_states(self.stores[i].id);
        for (region_id, applied, state) in states {
            let old = self.recording.regions.on_disk.insert((i, region_id), state.clone());
            // The initial state was written by the bootstrap, before the run.
            let is_initial = old.is_none() && state.region.as_ref() == Some(&self.region);
            if is_initial || old.is_some_and(|old| (old.state, &old.region) == (state.state, &state.region)) {
                continue;
            }
            let region = state.region.clone().unwrap_or_default();
            let (range, members) = (describe_range_and_epoch(&region), describe_members(&region));
            let text = match state.state() {
                PeerState::Tombstone => format!("kvdb holds a tombstone: {range}"),
                PeerState::Applying => {
                    format!(
                        "kvdb holds the region of a snapshot at index {applied}: {range}, members {members}"
                    )
                }
                _ => format!("kvdb holds the region at applied index {applied}: {range}, members {members}"),
            };
            self.record_admin_event((i, region_id), EventKind::Apply, &text);
        }
    }

    fn record_peer_metadata(&mut self, i: usize) {
        let peers = self.peer_statuses(i);
        let exists = |region: u64| peers.iter().any(|peer| peer.region.id == region);
        self.recording.regions.in_memory.retain(|(store, region), _| *store != i || exists(*region));
        for status in &peers {
            let region = &status.region;
            let membership =
                self.lock_shared().stores[i].memberships.get(&region.id).cloned().unwrap_or_default();
            let metadata = PeerMetadata {
                peer: status.peer.id,
                region: describe_range_and_epoch(region),
                members: describe_members(region),
                raft: describe_membership(&membership),
            };
            let old = self.recording.regions.in_memory.insert((i, region.id), metadata.clone());
            if old.as_ref() != Some(&metadata) {
                let PeerMetadata { region: range, members, raft, .. } = &metadata;
                let text = format!("the peer holds in memory: {range}, members {members}; Raft has {raft}");
                self.record_admin_event((i, region.id), EventKind::Metadata(Box::new(metadata)), &text);
            }
        }
    }

    fn record_admin_event(&mut self, (i, region): (usize, u64), kind: EventKind, text: &str) {
        let at = self.record_event((i, region), kind, format!("{}{text}", region_prefix(region)), true);
        self.recording.admin_events.extend(at.map(|at| (at, vec![region])));
    }
}

/// Formats a region's range and epoch, as in `"a".."m", conf_ver 2, version 3`.
fn describe_range_and_epoch(region: &Region) -> String {
    if region.peers.is_empty() {
        return "uninitialized".to_owned();
    }
    let RegionEpoch { conf_ver, version } = region.region_epoch.unwrap_or_default();
    let (start, end) = (describe_bound(&region.start_key), describe_bound(&region.end_key));
    format!("{start}..{end}, conf_ver {conf_ver}, version {version}")
}
