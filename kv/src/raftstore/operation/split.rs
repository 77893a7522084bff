//! Splitting a region into several regions with adjacent key ranges.
//!
//! # Propose
//! The leader appends the split to the log of the original region ([`Peer::propose_split`]). The entry
//! contains the ids of the new regions and peers, which the scheduler has allocated, so every replica
//! computes the same result.
//!
//! # Apply
//! The original region shrinks, and each new region gets its range, its members and an empty log
//! ([`Apply::exec_split`]). All of this is one write batch, which is synced before the peer FSM or the client
//! is notified. No user data is moved.
//!
//! # After apply
//! The *store map* (the store's index of region ranges) changes atomically, and the store creates the new
//! peers ([`Peer::on_ready_split`], then [`super::create`]). Each new region is a separate Raft group and
//! elects its own leader.
//!
//! # Why lease reads stay safe
//! A new region may elect a leader on another store while the original leader has not applied the split, and
//! still serves reads for the whole range under its lease. To prevent stale reads, the leader stops other
//! threads from reading under its lease between proposing the split and applying it. The reads that it serves
//! itself wait until everything that is committed has been applied, which includes such a split.

use std::iter;
use std::sync::Arc;

use proto::metapb::{self, Region};
use proto::raft_cmdpb::{AdminCmdType, AdminResponse, BatchSplitResponse};
use proto::raft_serverpb::{PeerState, RegionLocalState};

use crate::config::RaftStoreConfig;
use crate::engine::{self, Cf};
use crate::raftstore::apply::{Apply, ApplyContext};
use crate::raftstore::cmd_resp;
use crate::raftstore::command::{Command, Cut, Split};
use crate::raftstore::context::StoreContext;
use crate::raftstore::error::{Error, Result};
use crate::raftstore::meta::region::{check_key_in_region_exclusive, find_peer, ranges_overlap};
use crate::raftstore::meta::{keys, states};
use crate::raftstore::msg::{Birth, Callback, ExecResult, StoreMsg};
use crate::raftstore::peer::Peer;
use crate::raftstore::peer_storage::write_initial_apply_state;
use crate::raftstore::task::RegionTask;

/// Returns the regions that result from applying `split` to `region`, in key order.
///
/// Together they cover exactly the range of `region`. One of them keeps the id and the peers of `region` (see
/// [`Split`]). Each of the others takes its ids from a [`Cut`], and has its peers on the same stores and in
/// the same roles as `region`.
///
/// All resulting regions have the same epoch: `conf_ver` is unchanged, and `version` increases by the number
/// of new regions.
///
/// # Errors
/// The errors of [`check_split`].
pub fn split_region(region: &Region, split: &Split) -> Result<Vec<Region>> {
    check_split(region, split)?;
    let mut epoch = region.region_epoch.unwrap_or_default();
    epoch.version += split.cuts.len() as u64;
    let keys = split.cuts.iter().map(|cut| &cut.key);
    let bounds = iter::once(&region.start_key).chain(keys.clone()).zip(keys.chain([&region.end_key]));
    // The owner of each range, in key order. `None` is the original region.
    let mut owners: Vec<Option<&Cut>> = split.cuts.iter().map(Some).collect();
    owners.insert(if split.right_derive { owners.len() } else { 0 }, None);
    let on_same_store = |(peer, id): (&metapb::Peer, &u64)| metapb::Peer { id: *id, ..*peer };
    let parts = bounds.zip(owners).map(|((start_key, end_key), owner)| Region {
        id: owner.map_or(region.id, |cut| cut.region_id),
        start_key: start_key.clone(),
        end_key: end_key.clone(),
        region_epoch: Some(epoch),
        peers: match owner {
            None => region.peers.clone(),
            Some(cut) => region.peers.iter().zip(&cut.peer_ids).map(on_same_store).collect(),
        },
    });
    Ok(parts.collect())
}

/// Checks that `split` is valid for `region`.
///
/// # Errors
/// - `KeyNotInRegion` if a split key is outside the region or would produce an empty range.
/// - `Invalid` if a new region would not have the same number of peers as `region`.
pub fn check_split(region: &Region, split: &Split) -> Result<()> {
    for cut in &split.cuts {
        check_key_in_region_exclusive(&cut.key, region)?;
        let (ids, peers) = (cut.peer_ids.len(), region.peers.len());
        if ids != peers {
            let problem =
                format!("the split has {ids} new peer ids, but region {} has {peers} peers", region.id);
            return Err(Error::Invalid(problem));
        }
    }
    Ok(())
}

impl Peer {
    /// Proposes a split as a normal log entry, or rejects it.
    ///
    /// `callback` is called exactly once. If the split is invalid or cannot be proposed, the callback gets
    /// the error immediately and nothing is appended to the log. Otherwise it is called when the outcome of
    /// the entry is known.
    pub fn propose_split(
        &mut self,
        config: &RaftStoreConfig,
        command: &Command,
        split: &Split,
        callback: Callback,
    ) {
        match check_split(self.region(), split) {
            Ok(()) => self.propose_normal(config, command, callback),
            Err(rejection) => self.refuse(callback, &rejection),
        }
    }

    /// Returns whether this peer has proposed a split that it has not applied yet. The split may already be
    /// committed.
    pub fn is_splitting(&self) -> bool {
        self.size.is_splitting(self.get_store().applied_index())
    }

    /// Updates the state in memory after the apply FSM has persisted a split.
    ///
    /// `parts` are all regions that result from the split. `born` holds the ids of those new regions that get
    /// a peer on this store through the split.
    ///
    /// The *store map* is the store's index from key ranges to regions, in `StoreMeta`. After this call:
    /// - The store map assigns each key to the right region: this peer's region, a region in `born`, or none.
    ///   The map changes atomically, so other threads never see a half-finished split.
    /// - This peer has its smaller region. The peer FSM notices that, and measures the region again.
    /// - The store starts a peer for each region in `born`.
    /// - The data of the new regions that are not in `born` is deleted. The deletion must never erase a
    ///   snapshot, which another peer may install in such a range as soon as the store map releases it.
    pub fn on_ready_split(&mut self, ctx: &StoreContext, parts: &[Arc<Region>], born: &[u64]) {
        let parent_id = self.region_id();
        let is_local = |part: &Arc<Region>| part.id == parent_id || born.contains(&part.id);
        let (local, remote): (Vec<_>, Vec<_>) = parts.iter().cloned().partition(is_local);
        self.clear_ranges(&remote);
        ctx.lock_meta().split_region(&local);
        let (parent, new): (Vec<_>, Vec<_>) = local.into_iter().partition(|part| part.id == parent_id);
        parent.into_iter().for_each(|region| self.set_region(ctx, region));
        self.bring_to_life(ctx, new);
    }

    /// Schedules the deletion of this store's data in the key ranges of `regions`.
    ///
    /// These regions have just been split off this peer's region. The split gave them no peer on this store,
    /// so nothing owns their data here. The deletion cannot erase a snapshot that is installed there later,
    /// because one worker runs both tasks in order.
    fn clear_ranges(&self, regions: &[Arc<Region>]) {
        for region in regions {
            let (start_key, end_key) = (region.start_key.clone(), region.end_key.clone());
            self.get_store().schedule(RegionTask::Destroy { region_id: region.id, start_key, end_key });
        }
    }

    /// Asks the store FSM to start the peers of the newly created `regions`. If this peer is the leader, they
    /// campaign immediately.
    fn bring_to_life(&self, ctx: &StoreContext, regions: Vec<Arc<Region>>) {
        let campaigns = self.is_leader();
        let split_peers = regions.into_iter().map(|region| Birth { region, campaigns }).collect();
        if ctx.mailboxes.force_send_store(StoreMsg::Births(split_peers)).is_err() {
            log::debug!(
                "{} skips starting the peers of the regions that its split created, because the store is \
                 stopping",
                self.tag()
            );
        }
    }
}

impl Apply {
    /// Applies a committed split to the region.
    ///
    /// One of the resulting regions keeps the original id, and becomes this apply FSM's region. Each new
    /// region that gets a peer on this store has a region state (`Normal`) and the apply state of an empty
    /// log. The peer FSM then receives all resulting regions, and the ids of the new ones that get a peer
    /// here. Returns a `BatchSplit` response that lists all resulting regions in key order.
    ///
    /// If this store applies the split late, a new region may already have a newer peer or a tombstone here.
    /// The split must not create a peer for such a region or change its stored states, because a removed peer
    /// must never come back.
    ///
    /// # Crash
    /// All states are written in one atomic batch with the applied index. The batch is synced before the peer
    /// FSM is notified, because the new peers then vote and acknowledge entries, and a crash must not leave
    /// their Raft state without a region. Replaying the original region's log would not be enough: a snapshot
    /// may replace that log first.
    ///
    /// # Errors
    /// - The errors of [`split_region`]. Nothing changes in that case. All replicas have the same region at
    ///   this index, so they all reject the entry.
    /// - Errors of the storage engine. They stop the store.
    pub fn exec_split(&mut self, ctx: &mut ApplyContext, split: &Split) -> Result<AdminResponse> {
        let parts = split_region(self.region(), split)?;
        let mut created_ids = Vec::new();
        for part in parts.iter().filter(|part| part.id != self.region_id()) {
            if self.may_be_born(ctx, part)? {
                let state = RegionLocalState {
                    state: PeerState::Normal.into(),
                    region: Some(part.clone()),
                    ..RegionLocalState::default()
                };
                ctx.batch.put_msg(Cf::Raft, keys::region_state_key(part.id), &state);
                write_initial_apply_state(&mut ctx.batch, part.id);
                created_ids.push(part.id);
            }
        }
        let shared: Vec<Arc<Region>> = parts.iter().cloned().map(Arc::new).collect();
        if let Some(parent) = shared.iter().find(|part| part.id == self.region_id()) {
            self.set_region(ctx, Arc::clone(parent));
        }
        self.push_exec_result(ExecResult::Split { parts: shared, born: created_ids });
        let splits = Some(BatchSplitResponse { regions: parts });
        Ok(AdminResponse { splits, ..cmd_resp::empty_admin(AdminCmdType::BatchSplit) })
    }

    /// Returns whether the split that is being applied may create this store's peer of the new `region`. It
    /// may not if the store already has a different peer of that region. It also may not if the region has a
    /// state on disk, such as a tombstone.
    ///
    /// The right peer may already exist without data, because a Raft message for it arrived before the split.
    /// This function then reserves that peer for the split, so that it cannot be destroyed before it is
    /// initialized.
    fn may_be_born(&self, ctx: &ApplyContext, region: &Region) -> Result<bool> {
        let store = &ctx.store;
        let Some(local_peer) = find_peer(region, store.store_id) else { return Ok(false) };
        // The order of these two checks matters: a peer that is being destroyed writes its tombstone before
        // it is removed from `newcomers`.
        let is_reserved = store.lock_meta().newcomers.try_begin_split(region.id, local_peer.id);
        let stored = states::load_region_state(&*store.engines.kv, region.id)?;
        if let Some(other) = stored.as_ref().and_then(|stored| stored.region.as_ref()) {
            check_same_region(region, other)?;
        }
        Ok(is_reserved && stored.is_none())
    }
}

/// Checks that the scheduler has not given the same id to two different regions.
///
/// A split is about to create the region `part`, but the disk already holds the region `stored` with the same
/// id. That is fine if `stored` is a later state of the same region. Their key ranges then overlap.
///
/// If they are different regions, the split must not go on. Every store would assume that `part` exists
/// already, create no peer for it, and delete the data in its range. That data would be lost.
///
/// # Errors
/// Fails if the ranges do not overlap. The failure is reported as an engine error, because that kind of error
/// stops the store before the entry counts as applied.
fn check_same_region(part: &Region, stored: &Region) -> Result<()> {
    if ranges_overlap(part, stored) {
        return Ok(());
    }
    let problem =
        "a split would create this region again with another key range. The scheduler has allocated the \
         region's id twice"
            .to_owned();
    Err(engine::Error::Corrupt { place: format!("region {}", part.id), what: problem }.into())
}

#[cfg(test)]
mod tests {
    use super::*;
    use proto::metapb::RegionEpoch;

    fn region() -> Region {
        Region {
            id: 1,
            start_key: "b".into(),
            end_key: "y".into(),
            region_epoch: Some(RegionEpoch { conf_ver: 3, version: 5 }),
            peers: vec![metapb::Peer::voter(11, 1), metapb::Peer::learner(12, 2)],
        }
    }

    fn split(keys: &[&'static str], right_derive: bool) -> Split {
        let cut = |(n, key): (usize, &&'static str)| {
            let region_id = 2 + n as u64;
            Cut { key: (*key).into(), region_id, peer_ids: vec![region_id * 10 + 1, region_id * 10 + 2] }
        };
        Split { cuts: keys.iter().enumerate().map(cut).collect(), right_derive }
    }

    fn parts(keys: &[&'static str], right_derive: bool) -> Vec<(u64, String, Vec<u64>)> {
        let parts = split_region(&region(), &split(keys, right_derive)).unwrap();
        let version = 5 + keys.len() as u64;
        for part in &parts {
            assert_eq!(part.region_epoch, Some(RegionEpoch { conf_ver: 3, version }));
            assert!(!part.peers[0].is_learner() && part.peers[1].is_learner(), "{part:?}");
            assert_eq!([part.peers[0].store_id, part.peers[1].store_id], [1, 2]);
        }
        let range = |part: &Region| {
            [&part.start_key, &part.end_key].map(|key| String::from_utf8(key.to_vec()).unwrap()).join("-")
        };
        let ids = |part: &Region| part.peers.iter().map(|peer| peer.id).collect();
        parts.iter().map(|part| (part.id, range(part), ids(part))).collect()
    }

    #[test]
    fn right_derive_selects_which_part_keeps_the_region_id() {
        let part = |id: u64, range: &str| (id, range.to_owned(), vec![id * 10 + 1, id * 10 + 2]);
        assert_eq!(parts(&["m"], false), [part(1, "b-m"), part(2, "m-y")]);
        assert_eq!(parts(&["m"], true), [part(2, "b-m"), part(1, "m-y")]);
        assert_eq!(parts(&["d", "m"], false), [part(1, "b-d"), part(2, "d-m"), part(3, "m-y")]);
        assert_eq!(parts(&["d", "m"], true), [part(2, "b-d"), part(3, "d-m"), part(1, "m-y")]);
    }

    #[test]
    fn split_with_an_empty_part_or_missing_peer_ids_is_rejected() {
        for key in ["a", "b", "y", "z"] {
            let error = split_region(&region(), &split(&["m", key], false)).unwrap_err();
            assert!(matches!(error, Error::KeyNotInRegion { .. }), "{key}: {error}");
        }
        let mut missing_peer_id = split(&["m"], false);
        missing_peer_id.cuts[0].peer_ids.pop();
        assert!(matches!(split_region(&region(), &missing_peer_id), Err(Error::Invalid(_))));
    }
}
