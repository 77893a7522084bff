//! Repairs a scheduler whose state was lost or restored from an old copy, using reports that the stores send.
//!
//! A scheduler cannot tell from its own state whether that state is the newest. So every store keeps a backup
//! of the values that must never be rolled back, and reports it with its heartbeats:
//!
//! | in the store's backup | what the scheduler does with it |
//! |---|---|
//! | [`Limits`]: upper bounds on allocated ids and timestamps, and the GC safe point | It raises its own values to at least these. |
//! | [`Decisions`]: the list of stores, their tombstones, and the options | It adopts them if their revision is higher than its own. |
//!
//! After a start, the scheduler allocates and decides nothing until enough stores have reported
//! ([`Cluster::check_informed`]). Regions need no backup, because their leaders send heartbeats.
//!
//! The reports also reveal outdated stores. Each store has a *generation*, a counter on its disk that only
//! increases, and the scheduler remembers the highest value. A store that reports a lower one was restored
//! from an old copy.

use std::collections::{BTreeMap, BTreeSet};

use prost::Message;
use proto::metapb::Store;
use proto::recoverypb::{Decisions, KeyFormat, Limits, ReportRequest, ReportResponse, StoredPair};

use super::{Cluster, ClusterConfig, is_tombstone};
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
    /// The highest generation that each store has reported, by store id. The map is persisted.
    ///
    /// A generation is a counter on the store's disk that only increases. A store that reports less than the
    /// value here must therefore have been restored from an old copy. The value is 0 for a store of an older
    /// release that sends no generation.
    pub(super) generations: BTreeMap<u64, u64>,
    /// The ids of the stores from which this scheduler process has received a report. Each report names the
    /// highest ids and timestamps that its store has seen, so that the scheduler does not allocate them
    /// again.
    heard: BTreeSet<u64>,
    /// Whether enough stores have told the scheduler, since its start, how high the ids and timestamps
    /// allocated earlier can be. While this is false, the scheduler's state may be outdated. It therefore
    /// allocates no ids or timestamps, and does not change stores or options.
    pub(super) are_enough: bool,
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
    /// Creates an empty state for an existing cluster whose scheduler state was lost. The stores' reports
    /// then fill it.
    pub fn rebuilt(config: ClusterConfig) -> Cluster {
        let mut cluster = Cluster::new(config);
        cluster.mark_bootstrapped();
        cluster
    }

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
    pub fn check_informed(&mut self, now_ms: u64) -> std::result::Result<(), Uninformed> {
        if self.reports.are_enough || !self.is_bootstrapped() {
            return Ok(());
        }
        let expected = self.stores(false).map(|store| store.id);
        let expected = expected.filter(|id| self.reports.generations.contains_key(id));
        let (heard, missing): (Vec<u64>, Vec<u64>) = expected.partition(|id| self.reports.heard.contains(id));
        let has_all = missing.is_empty() && !self.stores.is_empty();
        let has_majority = heard.len() > missing.len() && now_ms >= WAIT_FOR_ALL_MS;
        let has_one = !self.reports.heard.is_empty() && now_ms >= WAIT_FOR_MAJORITY_MS;
        if !(has_all || has_majority || has_one) {
            return Err(Uninformed { heard: heard.len(), missing });
        }
        if !(has_all || has_majority) {
            log::warn!(
                "the scheduler continues although stores {missing:?} have not reported which ids are in use. \
                 If the scheduler was restored from an old backup, it may allocate ids that those stores \
                 already use"
            );
        }
        self.reports.are_enough = true;
        // A copy of the state from before this start is then recognised as outdated.
        if !self.reports.generations.is_empty() {
            self.raise_revision();
        }
        Ok(())
    }

    /// Records that the store `store_id` has contacted the scheduler. A scheduler that has just started waits
    /// for each store to report which ids and timestamps are in use. A store of an older release never sends
    /// that report, so this call counts such a store as having reported.
    pub fn on_contact(&mut self, store_id: u64) {
        if self.reports.generations.get(&store_id) == Some(&0) {
            self.reports.heard.insert(store_id);
        }
    }

    /// Updates the scheduler's state from a store's periodic report. Stores keep a backup of the scheduler's
    /// most important state, so a report can repair a scheduler that is outdated. The caller then builds the
    /// response with [`Cluster::respond_to`].
    ///
    /// A report may carry only the revision number of the backup, without its contents. If that revision is
    /// newer than the scheduler's, this function changes nothing and returns `false`. The store must then
    /// send the report again, with the contents. `now_ms` is the scheduler's monotonic time in milliseconds.
    ///
    /// # Errors
    /// [`Error::Invalid`] for a report of another cluster, or with impossible contents.
    pub fn learn_from(&mut self, report: &ReportRequest, now_ms: u64) -> Result<bool> {
        let store_id = self.check_report(report)?;
        match &report.decisions {
            // The cluster has given up this store's history, including its copy of the decisions.
            _ if self.stores.get(&store_id).is_some_and(is_tombstone) => {}
            Some(decisions) if decisions.revision > self.reports.revision => {
                self.adopt(decisions, store_id)?
            }
            None if report.revision > self.reports.revision => return Ok(false),
            _ => {}
        }
        self.ids.skip_to(report.highest_id.max(store_id) + 1, &mut self.changes);
        // The limits in later reports come from this scheduler, and following them would chase its own
        // margin.
        if self.reports.heard.insert(store_id) {
            let limits = report.limits.unwrap_or_default();
            self.ids.skip_to(limits.id, &mut self.changes);
            self.clock.advance(limits.time_ms, now_ms);
            self.update_gc_safe_point(limits.gc_safe_point);
        }
        Ok(true)
    }

    /// Checks that a report is from this cluster and that its values are in range. Returns the id of the
    /// reporting store.
    fn check_report(&self, report: &ReportRequest) -> Result<u64> {
        let (own, theirs) = (self.config.cluster_id, report.cluster_id);
        let store_id = report.store.as_ref().map_or(0, |store| store.id);
        if own != theirs {
            return Err(Error::Invalid(format!(
                "store {store_id} belongs to cluster {theirs}, and this scheduler serves cluster {own}. If the \
                 scheduler's state was lost, start the scheduler with --rebuild {theirs}"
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

    /// Replaces the scheduler's list of stores, options and key format with the newer backup that the store
    /// `store_id` has sent. Two things are never rolled back: a store that is a tombstone stays one, and no
    /// store's generation decreases. A generation is the counter that detects a store restored from an old
    /// copy.
    fn adopt(&mut self, decisions: &Decisions, store_id: u64) -> Result<()> {
        let pairs = decisions.pairs.iter().map(|pair| (pair.key.to_vec(), pair.value.to_vec()));
        let newer = Cluster::load(pairs).ok().flatten().filter(|newer| newer.config.replicas > 0);
        let newer = newer.filter(|newer| newer.config.cluster_id == self.config.cluster_id);
        let newer = newer.ok_or_else(|| {
            Error::Invalid(format!("the copy of the scheduler's state on store {store_id} cannot be read"))
        })?;
        log::warn!(
            "the scheduler's state is outdated or was lost: store {store_id} has a copy of it at revision \
             {}, and the scheduler had only revision {}. The scheduler continues from the store's copy \
             (every store keeps a backup of the scheduler's state, and a higher revision is newer)",
            decisions.revision,
            self.reports.revision
        );
        self.config = newer.config;
        self.save_config();
        for store in newer.stores.into_values() {
            self.ids.skip_to(store.id.min(COUNTER_MAX) + 1, &mut self.changes);
            if !self.stores.get(&store.id).is_some_and(is_tombstone) {
                self.save_store(store);
            }
        }
        for (store_id, generation) in newer.reports.generations {
            self.raise_generation(store_id, generation);
        }
        let unset = self.tuned.keys().filter(|name| !newer.tuned.contains_key(*name));
        self.changes.extend(unset.map(|name| Change::delete(change::named(change::OPTION, name))));
        self.tuned = newer.tuned;
        self.changes.extend(self.tuned_changes());
        self.set_options(self.defaults);
        self.claim_key_format(newer.key_format, true);
        if newer.was_bootstrapped {
            self.mark_bootstrapped();
        }
        // The revision does not rise while more stores are awaited, because the next copy may be newer still.
        self.reports.revision = decisions.revision + u64::from(self.reports.are_enough);
        self.changes.push(Change::put_number(change::REVISION, self.reports.revision));
        Ok(())
    }

    /// Builds the response to a store's periodic report. Each store keeps a backup of the scheduler's state,
    /// and sends it in the report. The response brings that backup up to date. `time_ms` is the scheduler's
    /// time, from [`Cluster::time_ms`].
    ///
    /// The scheduler's own state must be current, so two calls must succeed first:
    ///
    /// 1. [`Cluster::learn_from`], which takes in the contents of this report.
    /// 2. [`Cluster::check_informed`], which confirms that enough stores have reported.
    pub fn respond_to(&mut self, report: &ReportRequest, time_ms: u64) -> ReportResponse {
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
        self.revise_if_decided();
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
    /// options. Does nothing if no store keeps a backup.
    pub(super) fn revise_if_decided(&mut self) {
        let mut since = self.changes.iter().rev().take_while(|change| change.key != change::REVISION);
        if !self.reports.generations.is_empty() && since.any(Change::is_copied_to_stores) {
            self.raise_revision();
        }
    }

    fn raise_revision(&mut self) {
        self.reports.revision += 1;
        self.changes.push(Change::put_number(change::REVISION, self.reports.revision));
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
        all.extend(self.tuned_changes());
        let pair = |change: Change| StoredPair {
            key: change.key.into(),
            value: change.value.unwrap_or_default().into(),
        };
        let tombstones = self.stores.values().filter(|store| is_tombstone(store));
        Decisions {
            revision: self.reports.revision,
            pairs: all.into_iter().map(pair).collect(),
            tombstone_stores: tombstones.map(|store| store.id).collect(),
        }
    }

    fn tuned_changes(&self) -> Vec<Change> {
        let put =
            |(name, value): (&String, &u64)| Change::put_number(&change::named(change::OPTION, name), *value);
        self.tuned.iter().map(put).collect()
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
    pub fn check_in_use(&mut self, highest_id: u64, highest_epoch: u64) -> Result<()> {
        let (highest, most) = (highest_id.max(highest_epoch), self.ids.next() + 1000 * BLOCK);
        if highest > most {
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
