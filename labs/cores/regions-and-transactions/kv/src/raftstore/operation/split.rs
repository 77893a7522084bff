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

use proto::metapb::Region;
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
    let split_keys = || split.cuts.iter().map(|cut| cut.key.clone());
    let starts = iter::once(region.start_key.clone()).chain(split_keys());
    let ends = split_keys().chain([region.end_key.clone()]);
    let mut parts: Vec<Region> = starts
        .zip(ends)
        .map(|(start_key, end_key)| Region {
            start_key,
            end_key,
            region_epoch: Some(epoch),
            ..region.clone()
        })
        .collect();
    let first_new = usize::from(!split.right_derive);
    for (part, cut) in parts[first_new..].iter_mut().zip(&split.cuts) {
        part.id = cut.region_id;
        for (peer, id) in part.peers.iter_mut().zip(&cut.peer_ids) {
            peer.id = *id;
        }
    }
    Ok(parts)
}

/// Checks that `split` is valid for `region`.
///
/// # Errors
/// - `KeyNotInRegion` if a split key is outside the region or would produce an empty range.
/// - `Invalid` if a new region would not have the same number of peers as `region`, or would have its id.
pub fn check_split(region: &Region, split: &Split) -> Result<()> {
    // `Command` has already checked that the keys ascend strictly.
    for Cut { key, region_id, peer_ids } in &split.cuts {
        check_key_in_region_exclusive(key, region)?;
        if peer_ids.len() != region.peers.len() {
            return Err(Error::Invalid(format!(
                "cannot split region {}: the new region {region_id} has {} peer ids, but needs {}",
                region.id,
                peer_ids.len(),
                region.peers.len()
            )));
        }
        if *region_id == region.id {
            return Err(Error::Invalid(format!(
                "cannot split region {region_id}: a new region has the same id"
            )));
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
            Err(error) => self.refuse(callback, &error),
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
        let id = self.region_id();
        let own = parts.iter().find(|part| part.id == id).expect("one region of a split keeps the id");
        let (mut local, unowned): (Vec<_>, Vec<_>) =
            parts.iter().cloned().partition(|part| part.id == id || born.contains(&part.id));
        // Queue the deletions while the store map still keeps snapshots out of these ranges.
        self.clear_ranges(&unowned);
        ctx.lock_meta().split_region(&local);
        self.set_region(ctx, Arc::clone(own));
        local.retain(|part| part.id != id);
        self.bring_to_life(ctx, local);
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
        let births = regions.into_iter().map(|region| Birth { region, campaigns }).collect();
        if ctx.mailboxes.force_send_store(StoreMsg::Births(births)).is_err() {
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
    /// - Errors of the storage engine, including those of `may_be_born`. They stop the store.
    pub fn exec_split(&mut self, ctx: &mut ApplyContext, split: &Split) -> Result<AdminResponse> {
        let regions = split_region(self.region(), split)?;
        let parts: Vec<_> = regions.iter().cloned().map(Arc::new).collect();
        let mut born = Vec::new();
        // An error in this loop stops the store, which then discards the incomplete batch.
        for part in &parts {
            if part.id == self.region_id() {
                self.set_region(ctx, Arc::clone(part));
            } else if self.may_be_born(ctx, part)? {
                let state = RegionLocalState {
                    state: PeerState::Normal.into(),
                    region: Some(Region::clone(part)),
                    ..RegionLocalState::default()
                };
                ctx.batch.put_msg(Cf::Raft, keys::region_state_key(part.id), &state);
                write_initial_apply_state(&mut ctx.batch, part.id);
                born.push(part.id);
            }
        }
        self.push_exec_result(ExecResult::Split { parts, born });
        let splits = Some(BatchSplitResponse { regions });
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
        let Some(own) = find_peer(region, store.store_id) else { return Ok(false) };
        // The order of these two checks matters: a peer that is being destroyed writes its tombstone before
        // it is removed from `newcomers`.
        let may = store.lock_meta().newcomers.try_begin_split(region.id, own.id);
        let stored = states::load_region_state(&*store.engines.kv, region.id)?;
        if let Some(other) = stored.as_ref().and_then(|stored| stored.region.as_ref()) {
            check_same_region(region, other)?;
        }
        Ok(may && stored.is_none())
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
    let what =
        "a split would create this region again with another key range. The scheduler has allocated the \
         region's id twice"
            .to_owned();
    Err(engine::Error::Corrupt { place: format!("region {}", part.id), what }.into())
}
