//! Repairs a scheduler whose state was lost or restored from an old copy, using reports that the stores send.
//!
//! A scheduler cannot tell from its own state whether that state is the newest. So every store keeps a backup
//! of the values that must never be rolled back, and reports it with its heartbeats:
//!
//! | in the store's backup | what the scheduler does with it |
//! |---|---|
//! | [`Limits`]: upper bounds on allocated ids and timestamps, and the GC safe point | It raises its own values to at least these. |
//! | [`Decisions`]: the list of stores, their tombstones, and the options | It adopts every tombstone, and the rest if the copy is newer than its own state. |
//!
//! Revisions alone cannot say which copy is newer. A forced recovery may continue from a survivor whose copy
//! is old, so the stores that were declared lost can hold higher revisions of an abandoned history. Tombstones
//! are never revoked, so copies are ordered by their tombstones first, and only then by their revisions.
//!
//! After a start, the scheduler allocates and decides nothing until enough stores have reported
//! ([`Cluster::check_ready`]). If its state turns out to be outdated, it waits for all of them, as in a
//! rebuild. Regions need no backup, because their leaders send heartbeats.
//!
//! The reports also reveal outdated stores. Each store has a *generation*, a counter on its disk that only
//! increases, and the scheduler remembers the highest value. A store that reports a lower one was restored
//! from an old copy.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use proto::metapb::Store;
use proto::recoverypb::{Decisions, KeyFormat, Limits, ReportRequest, ReportResponse, StoredPair};

use super::{Cluster, is_tombstone};
use crate::change::{self, Change};
use crate::error::{Error, Result};
use crate::ids::BLOCK;
use crate::tso::{AHEAD_MS, LOGICAL_MAX};

/// The milliseconds for which a scheduler that has just started waits for all stores to report the ids and
/// timestamps in use. After that, reports from a majority are enough for it to allocate new ones.
const WAIT_FOR_ALL_MS: u64 = 1000;
/// The milliseconds for which a scheduler that has just started waits for a majority of stores to report the
/// ids and timestamps in use. After that, one store is enough, which allows the recovery of a cluster that
/// has lost most of its stores.
const WAIT_FOR_MAJORITY_MS: u64 = 10_000;
/// The highest id or counter that the scheduler accepts from a store. No real counter reaches it, and it
/// leaves room for further increments without overflow.
const COUNTER_MAX: u64 = 1 << 53;
/// The highest time that the scheduler accepts from a store, in milliseconds since 1970. It lies in the year
/// 2248, which leaves ample room before timestamps overflow in the year 3084.
const TIME_MS_MAX: u64 = 1 << 43;

/// What the scheduler tracks about the stores' periodic reports, from which it detects whether its own state
/// or a store's directory is an old copy.
#[derive(Debug, Default)]
pub(super) struct Reports {
    /// The version number of the backup that the stores keep of the scheduler's state. The backup includes
    /// the list of stores and the options. The scheduler increases this number whenever the contents of the
    /// backup change, and persists it.
    pub(super) revision: u64,
    /// The highest revision of any copy that this process has seen. A store keeps its copy unless it is sent a
    /// higher revision, so the scheduler continues above this one.
    highest_revision: u64,
    /// The highest generation that each store has reported, by store id. The map is persisted.
    ///
    /// A generation is a counter on the store's disk that only increases. A store that reports less than the
    /// value here must therefore have been restored from an old copy. The value is 0 for a store that has
    /// not reported since the scheduler's state was upgraded from format 1.
    pub(super) generations: BTreeMap<u64, u64>,
    /// The ids of the stores from which this scheduler process has received a report. Each report names the
    /// highest ids and timestamps that its store has seen, so that the scheduler does not allocate them
    /// again.
    pub(super) reported: BTreeSet<u64>,
    /// Whether enough stores have told the scheduler, since its start, how high the ids and timestamps
    /// allocated earlier can be. While this is false, the scheduler's state may be outdated. It therefore
    /// allocates no ids or timestamps, and does not change stores or options.
    pub(super) is_ready: bool,
    /// The highest bound on timestamps that this process has sent to a store, in milliseconds.
    highest_time_limit_ms: u64,
    /// The revision and the bound on timestamps of the state that this process has loaded.
    pub(super) loaded: (u64, u64),
}

/// The error of a scheduler that has just started and cannot allocate or decide anything yet, because too few
/// stores have reported the ids and timestamps in use.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "the scheduler has just started, and waits for the stores to report the ids and timestamps in use: \
     {heard} have reported, and the stores {missing:?} have not. Start those stores"
)]
pub struct Uninformed {
    /// The number of stores that have reported to the scheduler since it started. A report says how high the
    /// ids and timestamps allocated earlier can be, so that the scheduler does not allocate them again.
    pub heard: usize,
    /// The ids of the registered stores that have not yet told the newly started scheduler which ids and
    /// timestamps are already in use.
    pub missing: Vec<u64>,
}

impl Cluster {
    pub(super) fn mark_bootstrapped(&mut self) {
        if !std::mem::replace(&mut self.was_bootstrapped, true) {
            self.changes.push(Change::put_number(change::BOOTSTRAPPED, 1));
        }
    }

    /// Checks that enough stores have reported the ids and timestamps in use, so that the scheduler can
    /// safely allocate new ones and make decisions. Once this check has passed in a bootstrapped cluster, it
    /// always passes. `now_ms` is the time since the scheduler started.
    ///
    /// # Errors
    /// Too few stores have reported. The error lists the missing ones.
    pub fn check_ready(&mut self, now_ms: u64) -> std::result::Result<(), Uninformed> {
        if self.reports.is_ready || !self.is_bootstrapped() {
            return Ok(());
        }
        match self.rebuild_status() {
            None => self.check_reports_after_restart(now_ms)?,
            Some(_) if self.can_finish_rebuild(now_ms) => {}
            Some(status) => return Err(Uninformed { heard: status.reported.len(), missing: status.awaited }),
        }
        self.reports.is_ready = true;
        if self.rebuild.take().is_some() {
            // The revision must exceed 1, because that value of `BOOTSTRAPPED` has its own meaning.
            self.reports.highest_revision = self.reports.highest_revision.max(1);
            self.changes.push(Change::put_number(change::BOOTSTRAPPED, self.next_revision()));
            self.raise_revision();
            log::info!("the scheduler has rebuilt its state, and serves again");
        } else if !self.reports.generations.is_empty() {
            // A copy of the state from before this start is then recognised as outdated.
            self.raise_revision();
        }
        Ok(())
    }

    /// Checks that enough stores have reported to a scheduler that has no reason to doubt its state.
    fn check_reports_after_restart(&self, now_ms: u64) -> std::result::Result<(), Uninformed> {
        let expected = self.stores(false).map(|store| store.id);
        let expected = expected.filter(|id| self.reports.generations.contains_key(id));
        let (reported, missing): (Vec<u64>, Vec<u64>) =
            expected.partition(|id| self.reports.reported.contains(id));
        let has_all = missing.is_empty() && !self.stores.is_empty();
        let has_majority = reported.len() > missing.len() && now_ms >= WAIT_FOR_ALL_MS;
        if has_all || has_majority {
            return Ok(());
        }
        if now_ms < WAIT_FOR_MAJORITY_MS || self.reports.reported.iter().all(|id| self.is_tombstone(*id)) {
            return Err(Uninformed { heard: reported.len(), missing });
        }
        log::warn!(
            "the scheduler continues although stores {missing:?} have not reported which ids are in use. If the \
             scheduler was restored from an old backup, it may allocate ids that those stores already use"
        );
        Ok(())
    }

    /// Updates the scheduler's state from a store's periodic report. Stores keep a backup of the scheduler's
    /// most important state, so a report can repair a scheduler that is outdated. The caller then builds the
    /// response with [`Cluster::report_response`].
    ///
    /// A report may carry only the revision number of the backup, without its contents. If the scheduler has
    /// not seen that copy, this function changes nothing and returns `false`. The store must then send the
    /// report again, with the contents. `now_ms` is the scheduler's monotonic time in milliseconds.
    ///
    /// # Errors
    /// [`Error::Invalid`] for a report of another cluster, or with impossible contents.
    pub fn on_report(&mut self, report: &ReportRequest, now_ms: u64) -> Result<bool> {
        let store_id = self.check_report(report, now_ms)?;
        // A copy with a low revision may still hold a tombstone, and a store may restart on another directory.
        let is_first = report.is_starting || !self.reports.reported.contains(&store_id);
        match &report.decisions {
            Some(decisions) if decisions.revision > 0 => self.merge(decisions, store_id)?,
            None if report.revision > self.reports.revision || (is_first && report.revision > 0) => {
                return Ok(false);
            }
            _ => {}
        }
        if let Some(rebuild) = &mut self.rebuild {
            rebuild.running_stores.extend((!report.is_starting).then_some(store_id));
            // A store sends no heartbeats until its report is accepted.
            self.evidence.on_store_heartbeat(store_id, now_ms);
        }
        self.ids.skip_to(report.highest_id.max(store_id) + 1, &mut self.changes);
        // The limits in later reports come from this scheduler, and following them would chase its own
        // margin.
        if self.reports.reported.insert(store_id) {
            let limits = report.limits.unwrap_or_default();
            self.ids.skip_to(limits.id, &mut self.changes);
            // A limit from before the loaded revision says nothing new, because each revision is saved with a bound
            // on all timestamps that the earlier limits cover. Following it would undo `prepare_stop`.
            let (loaded_revision, loaded_ms) = self.reports.loaded;
            if report.revision >= loaded_revision || limits.time_ms > loaded_ms + AHEAD_MS {
                self.clock.advance(limits.time_ms, now_ms);
            }
            self.update_gc_safe_point(limits.gc_safe_point);
        }
        Ok(true)
    }

    /// Checks that a report is from this cluster and that its values are in range. Returns the id of the
    /// reporting store.
    fn check_report(&mut self, report: &ReportRequest, now_ms: u64) -> Result<u64> {
        let (cluster_id, reported_cluster_id) = (self.config.cluster_id, report.cluster_id);
        let store_id = report.store.as_ref().map_or(0, |store| store.id);
        if cluster_id != reported_cluster_id {
            self.evidence.on_foreign_report(reported_cluster_id, store_id, now_ms);
            return Err(Error::Invalid(format!(
                "store {store_id} belongs to cluster {reported_cluster_id}, and this scheduler serves cluster \
                 {cluster_id}. If the scheduler's state was lost, start the scheduler with \
                 --rebuild {reported_cluster_id}"
            )));
        }
        let limits = report.limits.unwrap_or_default();
        let revision = report.decisions.as_ref().map_or(report.revision, |decisions| decisions.revision);
        let counters = [store_id, report.generation, report.highest_id, revision, limits.id];
        let is_possible = counters.iter().all(|counter| *counter <= COUNTER_MAX)
            && limits.time_ms <= TIME_MS_MAX
            && limits.gc_safe_point / LOGICAL_MAX <= limits.time_ms;
        if store_id == 0 || !is_possible {
            return Err(Error::Invalid(format!(
                "the report of store {store_id} is invalid: its store id is 0, or an id, a timestamp or \
                 a counter is out of range"
            )));
        }
        Ok(store_id)
    }

    /// Merges the copy of the scheduler's state that the store `store_id` has sent. Two things are never rolled
    /// back: a store that is a tombstone stays one, and no store's generation decreases.
    fn merge(&mut self, decisions: &Decisions, store_id: u64) -> Result<()> {
        let pairs = decisions.pairs.iter().map(|pair| (pair.key.to_vec(), pair.value.to_vec()));
        let copy = Cluster::load(pairs).ok().flatten().filter(|copy| copy.config.replicas > 0);
        let copy = copy.filter(|copy| copy.config.cluster_id == self.config.cluster_id);
        let copy = copy.ok_or_else(|| {
            Error::Invalid(format!("the copy of the scheduler's state on store {store_id} cannot be read"))
        })?;
        let (local_tombstones, copy_tombstones) = (self.tombstones(), copy.tombstones());
        let new_tombstones: Vec<u64> = copy_tombstones.difference(&local_tombstones).copied().collect();
        let is_newer = match (copy_tombstones.is_superset(&local_tombstones), new_tombstones.is_empty()) {
            (true, true) => decisions.revision > self.reports.revision,
            (true, false) => true,
            (false, true) => false,
            // Each history has tombstones that the other lacks.
            (false, false) => !local_tombstones.contains(&store_id),
        };
        let is_outdated = is_newer || !new_tombstones.is_empty();
        let is_stale_at_high_revision =
            !copy_tombstones.is_superset(&local_tombstones) && decisions.revision >= self.reports.revision;
        self.reports.highest_revision =
            self.reports.highest_revision.max(self.reports.revision).max(decisions.revision);
        if is_outdated {
            log::warn!(
                "the scheduler's state is outdated or was lost: store {store_id} has a copy of it at revision {} \
                 with the tombstones {copy_tombstones:?}, and the scheduler had revision {} with the \
                 tombstones {local_tombstones:?}",
                decisions.revision,
                self.reports.revision
            );
            if copy.was_bootstrapped {
                self.mark_bootstrapped();
            }
            self.start_rebuild();
        }
        if is_outdated || self.rebuild.is_some() {
            self.merge_stores(&copy, is_newer);
            self.forget_regions_on(&new_tombstones);
        }
        if is_newer {
            self.adopt_settings(copy);
        }
        if self.reports.is_ready && (is_outdated || is_stale_at_high_revision) {
            self.raise_revision();
        } else if is_newer {
            // The next copy may be newer still, and is compared with this one.
            self.set_revision(decisions.revision);
        }
        Ok(())
    }

    fn tombstones(&self) -> BTreeSet<u64> {
        self.stores.values().filter(|store| is_tombstone(store)).map(|store| store.id).collect()
    }

    /// Adds the stores, tombstones and generations of `copy`. If it `is_newer`, its addresses and states also
    /// replace those of known stores.
    fn merge_stores(&mut self, copy: &Cluster, is_newer: bool) {
        for store in copy.stores.values() {
            self.ids.skip_to(store.id.min(COUNTER_MAX) + 1, &mut self.changes);
            let replaces = is_newer || is_tombstone(store) || !self.stores.contains_key(&store.id);
            if replaces && !self.is_tombstone(store.id) {
                self.save_store(store.clone());
            }
        }
        for (store_id, generation) in &copy.reports.generations {
            self.raise_generation(*store_id, *generation);
        }
    }

    /// Replaces the number of replicas, the options and the key format with those of `copy`.
    fn adopt_settings(&mut self, copy: Cluster) {
        self.config = copy.config;
        self.save_config();
        let unset = self.overrides.keys().filter(|name| !copy.overrides.contains_key(*name));
        self.changes.extend(unset.map(|name| Change::delete(change::named(change::OPTION, name))));
        self.overrides = copy.overrides;
        self.changes.extend(self.override_changes());
        self.set_options(self.defaults);
        self.claim_key_format(copy.key_format, true);
    }

    /// Builds the response to a store's periodic report. Each store keeps a backup of the scheduler's state,
    /// and sends it in the report. The response brings that backup up to date. `time_ms` is the scheduler's
    /// time, from [`Cluster::time_ms`].
    ///
    /// The scheduler's own state must be current, so two calls must succeed first:
    ///
    /// 1. [`Cluster::on_report`], which takes in the contents of this report.
    /// 2. [`Cluster::check_ready`], which confirms that enough stores have reported.
    pub fn report_response(&mut self, report: &ReportRequest, time_ms: u64) -> ReportResponse {
        let store = report.store.clone().unwrap_or_default();
        // A rebuilt scheduler does not know the stores if none of them had a copy of the decisions.
        let is_unknown = !self.stores.contains_key(&store.id) && self.others_at_address(&store).is_empty();
        if !report.is_starting && is_unknown && self.check_store(&store).is_ok() {
            self.save_store(store.clone());
        }
        let known = self.stores.get(&store.id);
        let is_tombstone = known.is_some_and(is_tombstone);
        // A process at another address is a copy or has moved, and `put_store` decides which.
        let is_registered = known.is_some_and(|known| known.address == store.address);
        let highest = self.reports.generations.get(&store.id).copied().unwrap_or_default();
        let outdated_by = (is_registered && report.generation < highest).then_some(highest);
        // Other stores get a copy of the generation once per start: it changes too often to send every value.
        if is_registered && self.raise_generation(store.id, report.generation) && report.is_starting {
            self.raise_revision();
        }
        let limits = Limits {
            id: self.ids.next() + BLOCK,
            time_ms: time_ms.max(self.tso.physical()) + AHEAD_MS,
            gc_safe_point: self.gc_safe_point,
        };
        self.raise_revision_if_changed();
        self.reports.highest_time_limit_ms = self.reports.highest_time_limit_ms.max(limits.time_ms);
        let decisions = (report.revision < self.reports.revision).then(|| self.decisions());
        ReportResponse { needs_decisions: false, limits: Some(limits), decisions, outdated_by, is_tombstone }
    }

    /// Records a store's `generation`, the counter that rises while the store writes, if it is higher than
    /// the known one or if none is known. Returns whether it was recorded.
    pub(super) fn raise_generation(&mut self, store_id: u64, generation: u64) -> bool {
        let is_new = self.reports.generations.get(&store_id).is_none_or(|known| *known < generation);
        if is_new {
            self.reports.generations.insert(store_id, generation);
            self.changes.push(Change::put_number(&change::key_of(change::GENERATION, store_id), generation));
        }
        is_new
    }

    /// Increments the version number of the scheduler's backup if the contents of the backup have changed
    /// since the last increment. The backup is kept on the stores, and includes the list of stores and the
    /// options. Does nothing if no store keeps a backup, or during a rebuild, which makes no decisions.
    pub(super) fn raise_revision_if_changed(&mut self) {
        let mut recent_changes =
            self.changes.iter().rev().take_while(|change| change.key != change::REVISION);
        let is_copied = self.rebuild.is_none() && !self.reports.generations.is_empty();
        if is_copied && recent_changes.any(Change::is_copied_to_stores) {
            self.raise_revision();
        }
    }

    /// Gives up the time that is reserved for timestamps, so that the next scheduler need not skip it. A jump would
    /// make young locks expire. No response may be sent after this call.
    pub fn prepare_stop(&mut self) {
        // A scheduler that is not ready may hold an old copy, which a higher revision would hide.
        if self.reports.is_ready && self.rebuild.is_none() {
            self.set_revision(self.next_revision());
        }
        self.tso.release(self.reports.highest_time_limit_ms.saturating_sub(AHEAD_MS), &mut self.changes);
    }

    fn raise_revision(&mut self) {
        self.tso.reserve(self.reports.highest_time_limit_ms, &mut self.changes);
        self.set_revision(self.next_revision());
    }

    fn next_revision(&self) -> u64 {
        self.reports.revision.max(self.reports.highest_revision) + 1
    }

    fn set_revision(&mut self, revision: u64) {
        self.reports.revision = revision;
        self.changes.push(Change::put_number(change::REVISION, revision));
    }

    /// Returns the part of the scheduler's state that stores keep a backup of, such as the list of stores and
    /// the options. It has the form of the keys and values under which that state is persisted.
    fn decisions(&self) -> Decisions {
        let store =
            |store: &Store| Change::put(&change::key_of(change::STORE, store.id), store.encode_to_vec());
        let generation = |(id, generation): (&u64, &u64)| {
            Change::put_number(&change::key_of(change::GENERATION, *id), *generation)
        };
        let mut all =
            vec![self.config_change(), Change::put_number(change::KEY_FORMAT, self.key_format as u64)];
        all.extend(self.is_bootstrapped().then(|| Change::put_number(change::BOOTSTRAPPED, 1)));
        all.extend(self.stores.values().map(store));
        all.extend(self.reports.generations.iter().map(generation));
        all.extend(self.override_changes());
        let pair = |change: Change| StoredPair {
            key: change.key.into(),
            value: change.value.unwrap_or_default().into(),
        };
        Decisions {
            revision: self.reports.revision,
            pairs: all.into_iter().map(pair).collect(),
            tombstone_stores: self.tombstones().into_iter().collect(),
        }
    }

    fn override_changes(&self) -> Vec<Change> {
        let put =
            |(name, value): (&String, &u64)| Change::put_number(&change::named(change::OPTION, name), *value);
        self.overrides.iter().map(put).collect()
    }

    /// Sets the cluster's key format, which says whether it serves raw requests, transactions or both, to
    /// `wanted`. This takes effect only if the format is undecided or `overrides` is set. Returns the
    /// resulting format.
    pub fn claim_key_format(&mut self, wanted: KeyFormat, overrides: bool) -> KeyFormat {
        if wanted != self.key_format && (overrides || self.key_format == KeyFormat::Undecided) {
            self.key_format = wanted;
            self.changes.push(Change::put_number(change::KEY_FORMAT, wanted as u64));
        }
        self.key_format
    }

    /// Checks the highest id and the highest region epoch counter that a store claims are in use. Also
    /// ensures that ids up to `highest_id` are not allocated again.
    ///
    /// # Errors
    /// [`Error::Invalid`] if either value is far above the highest allocated id, and so cannot be real.
    /// Epochs can be compared with ids, because they grow no faster than ids are allocated.
    ///
    /// Accepting an epoch that is too high would be harmful: the scheduler would reject all later heartbeats
    /// of that region as stale.
    pub fn reserve_ids_in_use(&mut self, highest_id: u64, highest_epoch: u64) -> Result<()> {
        let (highest, limit) = (highest_id.max(highest_epoch), self.ids.next() + 1000 * BLOCK);
        if highest > limit {
            return Err(Error::Invalid(format!(
                "the id or epoch {highest} cannot be in use, because it is far above all allocated ids: the \
                 highest allocated id is {}",
                self.ids.next() - 1
            )));
        }
        if !self.reports.generations.is_empty() {
            self.ids.skip_to(highest_id + 1, &mut self.changes);
        }
        Ok(())
    }
}
