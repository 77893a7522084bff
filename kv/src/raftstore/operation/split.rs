//! Splitting a region.
//!
//! # Propose
//! An entry of the old region, with ids for everything new, which come from the scheduler ([`Peer::propose_split`]). It is
//! entered by the leader; every replica does the same with it.
//!
//! # Apply
//! In one batch, which is synced before anybody hears of it: the old region shrinks, and each new one gets its range, its members and
//! the state of an empty log ([`Apply::exec_split`]). No data is touched: it lies where it was.
//!
//! # After apply
//! The store learns who holds which keys now, in one step, and brings the new peers to life ([`Peer::on_ready_split`], and then
//! [`super::create`]). They are a Raft group of their own, with a leader of its own.
//!
//! # Why a lease of the old region does no harm
//! The new region may get a leader on another store, while the old one's leader has not applied the split yet and still serves reads
//! of all keys under its lease. So that lease is not renewed from the proposal on until it is applied. A new group needs an election
//! timeout for its first leader, except on the store that leads the old region, and by then the lease is over.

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

/// The parts of `region` after `split`, in the order of their keys. One keeps the id and the peers of `region`; each of the others is the
/// region of its cut, with a peer beside each of the old ones, of the same role. The version of all rises by the number of new regions.
///
/// # Errors
/// As [`check_split`].
pub fn split_region(region: &Region, split: &Split) -> Result<Vec<Region>> {
    check_split(region, split)?;
    let mut epoch = region.region_epoch.unwrap_or_default();
    epoch.version += split.cuts.len() as u64;
    let keys = split.cuts.iter().map(|cut| &cut.key);
    let bounds = iter::once(&region.start_key).chain(keys.clone()).zip(keys.chain([&region.end_key]));
    // Whose part is whose: `None` is the old region's.
    let mut owners: Vec<Option<&Cut>> = split.cuts.iter().map(Some).collect();
    owners.insert(if split.right_derive { owners.len() } else { 0 }, None);
    let beside = |(peer, id): (&metapb::Peer, &u64)| metapb::Peer { id: *id, ..*peer };
    let parts = bounds.zip(owners).map(|((start_key, end_key), owner)| Region {
        id: owner.map_or(region.id, |cut| cut.region_id),
        start_key: start_key.clone(),
        end_key: end_key.clone(),
        region_epoch: Some(epoch),
        peers: match owner {
            None => region.peers.clone(),
            Some(cut) => region.peers.iter().zip(&cut.peer_ids).map(beside).collect(),
        },
    });
    Ok(parts.collect())
}

/// Checks that `split` is one that `region` can make.
///
/// # Errors
/// `KeyNotInRegion` for a key outside, or at the start, as nothing would be left before it; `Invalid` if a new region would have more
/// or fewer peers than the old one.
pub fn check_split(region: &Region, split: &Split) -> Result<()> {
    for cut in &split.cuts {
        check_key_in_region_exclusive(&cut.key, region)?;
        let (ids, peers) = (cut.peer_ids.len(), region.peers.len());
        if ids != peers {
            let what = format!("{ids} new ids for the {peers} peers of region {}", region.id);
            return Err(Error::Invalid(what));
        }
    }
    Ok(())
}

impl Peer {
    /// Proposes to split the region, as an entry like any other (`propose_normal`). Its callback is called exactly once: now, if the
    /// region cannot be split like that, and then nothing enters the log; otherwise when the entry's fate is known.
    pub fn propose_split(
        &mut self,
        config: &RaftStoreConfig,
        command: &Command,
        split: &Split,
        callback: Callback,
    ) {
        match check_split(self.region(), split) {
            Ok(()) => self.propose_normal(config, command, callback),
            Err(refusal) => self.refuse(callback, &refusal),
        }
    }

    /// Whether this peer, as leader, has proposed a split that may be committed and is not applied here.
    pub fn is_splitting(&self) -> bool {
        self.size.is_splitting(self.get_store().applied_index())
    }

    /// The region is split into `parts`, on disk; those that were `born` have a new peer here. From now on, in one step, everybody on
    /// this store knows who holds which keys: the old region and those that were born (`StoreMeta::split_region`). Then this peer has
    /// the region that it has now (`set_region`), and does not know how large that is; and the new peers are brought to life
    /// (`bring_to_life`). What the other parts have left here is cleared away (`clear_ranges`).
    pub fn on_ready_split(&mut self, ctx: &StoreContext, parts: &[Arc<Region>], born: &[u64]) {
        let own_id = self.region_id();
        let is_here = |part: &Arc<Region>| part.id == own_id || born.contains(&part.id);
        let (here, elsewhere): (Vec<_>, Vec<_>) = parts.iter().cloned().partition(is_here);
        self.clear_ranges(&elsewhere);
        ctx.lock_meta().split_region(&here);
        let (own, new): (Vec<_>, Vec<_>) = here.into_iter().partition(|part| part.id == own_id);
        own.into_iter().for_each(|region| self.set_region(ctx, region));
        self.size.forget();
        self.bring_to_life(ctx, new);
    }

    /// Has the data of these regions deleted. Their keys hold data of the old region, which a snapshot will not expect. The worker does
    /// one after the other.
    fn clear_ranges(&self, regions: &[Arc<Region>]) {
        for region in regions {
            let (start_key, end_key) = (region.start_key.clone(), region.end_key.clone());
            self.get_store().schedule(RegionTask::Destroy { region_id: region.id, start_key, end_key });
        }
    }

    /// Has the store start the peers of these regions, which were just born. Where this peer leads, they should lead, too.
    fn bring_to_life(&self, ctx: &StoreContext, regions: Vec<Arc<Region>>) {
        let campaigns = self.is_leader();
        let births = regions.into_iter().map(|region| Birth { region, campaigns }).collect();
        if ctx.mailboxes.force_send_store(StoreMsg::Births(births)).is_err() {
            log::debug!("{} is split while the store stops", self.tag());
        }
    }
}

impl Apply {
    /// Splits the region: what is left of it is its region from now on (`set_region`); each new one gets a region state, *Normal*, and the
    /// apply state of an empty log (`write_initial_apply_state`). The peer follows that up. The answer tells all parts.
    ///
    /// A new region may have a later peer on this store already, which was added after the split and came here faster; or had one that
    /// is gone again. Then it is not born here (`may_be_born`), and its states stay as they are: a peer that was told to end must not
    /// come back.
    ///
    /// # Crash
    /// All of it is in one batch with the applied index. It is synced before the peer hears of it: the new peers vote, and acknowledge
    /// entries, which must not end up as a log without a region. The log of the old region would tell of the split again, but a
    /// snapshot may take its place before it does.
    ///
    /// # Errors
    /// As [`split_region`], and then nothing changes: on no replica, as all have the same region here. The engine's.
    pub fn exec_split(&mut self, ctx: &mut ApplyContext, split: &Split) -> Result<AdminResponse> {
        let parts = split_region(self.region(), split)?;
        let mut born = Vec::new();
        for part in parts.iter().filter(|part| part.id != self.region_id()) {
            if self.may_be_born(ctx, part)? {
                let state = RegionLocalState {
                    state: PeerState::Normal.into(),
                    region: Some(part.clone()),
                    ..RegionLocalState::default()
                };
                ctx.batch.put_msg(Cf::Raft, keys::region_state_key(part.id), &state);
                write_initial_apply_state(&mut ctx.batch, part.id);
                born.push(part.id);
            }
        }
        let shared: Vec<Arc<Region>> = parts.iter().cloned().map(Arc::new).collect();
        if let Some(own) = shared.iter().find(|part| part.id == self.region_id()) {
            self.set_region(ctx, Arc::clone(own));
        }
        self.follow_up(ExecResult::Split { parts: shared, born });
        let splits = Some(BatchSplitResponse { regions: parts });
        Ok(AdminResponse { splits, ..cmd_resp::empty_admin(AdminCmdType::BatchSplit) })
    }

    /// Whether the peer that `region` has on this store by a split may come into being.
    fn may_be_born(&self, ctx: &ApplyContext, region: &Region) -> Result<bool> {
        let store = &ctx.store;
        let Some(own) = find_peer(region, store.store_id) else { return Ok(false) };
        // In this order: a peer that ends leaves its tombstone before it is forgotten.
        let may = store.lock_meta().newcomers.begin_birth(region.id, own.id);
        let stored = states::load_region_state(&*store.engines.kv, region.id)?;
        if let Some(other) = stored.as_ref().and_then(|stored| stored.region.as_ref()) {
            check_same_region(region, other)?;
        }
        Ok(may && stored.is_none())
    }
}

/// Checks that `stored`, which has the id of a new `part`, is a later state of that part. Otherwise the id was
/// allocated twice, and every store would take the part for one that lives elsewhere and delete its data.
///
/// # Errors
/// An error of the engine, because those stop the store before the entry counts as applied.
fn check_same_region(part: &Region, stored: &Region) -> Result<()> {
    if ranges_overlap(part, stored) {
        return Ok(());
    }
    let what = "a split creates it again for other keys. The scheduler has allocated its id twice".to_owned();
    Err(engine::Error::Corrupt { place: format!("region {}", part.id), what }.into())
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
    fn the_old_region_is_the_first_part_or_the_last() {
        let part = |id: u64, range: &str| (id, range.to_owned(), vec![id * 10 + 1, id * 10 + 2]);
        assert_eq!(parts(&["m"], false), [part(1, "b-m"), part(2, "m-y")]);
        assert_eq!(parts(&["m"], true), [part(2, "b-m"), part(1, "m-y")]);
        assert_eq!(parts(&["d", "m"], false), [part(1, "b-d"), part(2, "d-m"), part(3, "m-y")]);
        assert_eq!(parts(&["d", "m"], true), [part(2, "b-d"), part(3, "d-m"), part(1, "m-y")]);
    }

    #[test]
    fn no_part_may_be_empty_and_each_peer_has_an_id() {
        for key in ["a", "b", "y", "z"] {
            let refused = split_region(&region(), &split(&["m", key], false)).unwrap_err();
            assert!(matches!(refused, Error::KeyNotInRegion { .. }), "{key}: {refused}");
        }
        let mut short = split(&["m"], false);
        short.cuts[0].peer_ids.pop();
        assert!(matches!(split_region(&region(), &short), Err(Error::Invalid(_))));
    }
}
