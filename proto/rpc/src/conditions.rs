//! The parts of the service `controlpb.Conditions` that stores, schedulers and tools share.

use std::collections::BTreeMap;

use crate::controlpb::Mismatch;

/// The raw key that marks a restore as unfinished. It exists in the column family `default` of the target
/// cluster until the restore is complete.
pub const RESTORE_MARKER: &str = "tinykv-ctl/unfinished-restore";

/// The reason why a store rejects the requests of a restore if there is no [`RESTORE_MARKER`].
pub const NO_RESTORE: &str = "this restore was abandoned, or another `tinykv-ctl restore` has finished it";

/// Returns the problem of a cluster that holds [`RESTORE_MARKER`], and its remedy.
pub fn unfinished_restore() -> String {
    format!(
        "A restore is running or was interrupted, so the cluster holds only part of the backup, and serves \
         no other client. If it has stopped, run the same `tinykv-ctl restore` again, with release 0.8.0 or later. \
         To abandon it and keep the partial data, run `tinykv-ctl delete {RESTORE_MARKER}`."
    )
}

/// The regions whose replicas disagree, with no majority to say which one is wrong.
///
/// Each store and the scheduler have a copy in memory, and merge their copies at each store heartbeat. So
/// neither a restart nor a new leader hides a mismatch.
#[derive(Debug, Default)]
#[non_exhaustive]
pub struct Mismatches {
    /// [`Mismatch::changes`], by region id.
    changes: BTreeMap<u64, u64>,
}

impl Mismatches {
    /// Records whether the replicas of a region agree now.
    pub fn record(&mut self, region_id: u64, do_agree: bool) {
        let changes = self.changes.get(&region_id).copied().unwrap_or_default();
        if changes.is_multiple_of(2) != do_agree {
            self.changes.insert(region_id, changes.saturating_add(1));
        }
    }

    /// Adopts the entries of another copy that are newer.
    pub fn merge(&mut self, others: impl IntoIterator<Item = Mismatch>) {
        for Mismatch { region_id, changes } in others {
            let known = self.changes.entry(region_id).or_default();
            *known = changes.max(*known);
        }
    }

    /// Returns all entries, for [`Mismatches::merge`].
    pub fn entries(&self) -> Vec<Mismatch> {
        self.changes.iter().map(|(&region_id, &changes)| Mismatch { region_id, changes }).collect()
    }

    /// Returns the ids of the regions whose replicas disagree now.
    pub fn region_ids(&self) -> Vec<u64> {
        self.changes.iter().filter(|(_, changes)| !changes.is_multiple_of(2)).map(|(id, _)| *id).collect()
    }
}
