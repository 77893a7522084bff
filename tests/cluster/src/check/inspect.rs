//! Read access to the checker's state, from which a recorded run describes regions and transactions.

use std::collections::BTreeMap;
use std::sync::Arc;

use ::kv::raftstore::StoreId;
use ::raft::Index;
use proto::raft_serverpb::RegionLocalState;

use super::Checker;
use super::ghost::CommandOutcome;
use super::log_order::{Applied, changes_of};
use super::observe::{CommandId, stamped};

impl Checker {
    /// Returns the applied entries after the indexes in `last_seen`, each with the id of its command, and
    /// advances those indexes. `last_seen` maps region ids to log indexes.
    pub(crate) fn entries_after(
        &self,
        last_seen: &mut BTreeMap<u64, Index>,
    ) -> Vec<(Option<CommandId>, Applied)> {
        let mut entries = Vec::new();
        for (region_id, group) in &self.world.history.regions {
            let from = last_seen.insert(*region_id, group.commit()).unwrap_or(group.base_index);
            let new = (from + 1..=group.commit()).filter_map(|index| group.committed_entry(index));
            entries.extend(new.map(|entry| (entry.request.as_ref().and_then(stamped), changes_of(entry))));
        }
        entries
    }

    /// Returns the region states in the kvdb of `store`, each with its region id and its applied index.
    pub(crate) fn region_states(&self, store: StoreId) -> Vec<(u64, Index, Arc<RegionLocalState>)> {
        let states = self.world.stores.get(&store).into_iter().flat_map(|store| &store.kv.states);
        states
            .filter_map(|(id, states)| Some((*id, states.applied_index(), states.region.clone()?)))
            .collect()
    }

    /// Describes whether the committed log has removed the peer `peer_id` from its region.
    pub(crate) fn describe_removal(&self, region_id: u64, peer_id: u64) -> String {
        let membership = self.world.history.regions.get(&region_id).map(|group| {
            let is_member =
                |index: &Index| group.region_at(*index).peers.iter().any(|peer| peer.id == peer_id);
            ((group.base_index..=group.commit()).rfind(is_member), group.commit())
        });
        match membership {
            Some((Some(last), commit)) if last < commit => format!("entry {} has removed it", last + 1),
            Some((Some(_), _)) => "no applied entry has removed it".to_owned(),
            _ => "no applied entry has made it a member".to_owned(),
        }
    }

    /// Describes the outcome of the command `id`, or returns `None` if it has none yet.
    pub(crate) fn describe_outcome(&self, id: CommandId) -> Option<String> {
        Some(match self.world.history.commands.get(&id)?.outcome.as_ref()? {
            CommandOutcome::Done => "succeeds".to_owned(),
            CommandOutcome::Refused(error) => format!("is rejected with {error}"),
            CommandOutcome::Open => "fails with another error, such as Invalid, or is abandoned".to_owned(),
        })
    }
}
