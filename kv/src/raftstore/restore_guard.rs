//! Protects the cluster from data directories that were restored from old copies.
//!
//! Raft relies on every store to remember its votes and the entries that it has acknowledged. A store that
//! was restored from an old copy can help elect a leader that lacks committed writes, so it must not run at
//! all.
//!
//! To detect an old copy, each store keeps two counters:
//!
//! - The *run* counter increases at each start and stop. It is written to both of the store's databases.
//! - The *generation* counter increases while the store writes. The store periodically sends it to the
//!   scheduler, in a message called a *report*.
//!
//! The scheduler's directory can be an old copy too, so each store keeps a backup of its essential state. The
//! scheduler sends that state in its response to a report. It has two parts:
//!
//! - The *limits* are upper bounds on the ids and timestamps that the scheduler has handed out.
//! - The *decisions* are facts such as which stores have left the cluster.
//!
//! | what was restored | how it is detected |
//! |---|---|
//! | one of the two databases | the databases disagree on the run counter |
//! | the whole store | the scheduler has seen a higher generation counter |
//! | the whole store, from after its last report | a leader's heartbeat commits an entry that the store lacks |
//! | the scheduler | the store sends its backup of the limits and decisions back with its reports |
//!
//! # Starting a store
//! 1. [`RestoreGuard::open`] compares the two databases.
//! 2. The store sends a report, so that an outdated scheduler recovers what it has lost. Then the store
//!    registers with the scheduler.
//! 3. The store sends a second report, and the scheduler checks its generation counter.
//! 4. [`RestoreGuard::checkpoint`] increments both counters, and a third report informs the scheduler. From
//!    then on, every copy that was made before this start is outdated. Only now does the raftstore start.

use std::ops::Bound;

use bytes::Bytes;
use prost::Message;
use proto::metapb::{Region, Store};
use proto::recoverypb::{Decisions, Limits, ReportRequest, ReportResponse, StoreProgress};

use super::bootstrap::{FORMAT_VERSION, check_store_ident};
use super::command::Split;
use super::error::{Error, Result};
use super::meta::{keys, states};
use super::{RAFT_INIT_LOG_INDEX, StoreId};
use crate::engine::{Cf, Engine, Engines, WriteBatch};

/// Advice for the administrator of a store that was restored from an old copy. It is appended to every error
/// about such a store.
pub const AFTER_RESTORE: &str = "A store that has lost acknowledged writes must not rejoin the cluster. \
    Either put the newest copy of its data directory back, or leave it stopped and start a new store with an \
    empty directory";

/// The highest id that a scheduler may allocate.
pub const ID_MAX: u64 = 1 << 52;

/// Detects that a store or the scheduler was restored from an old copy of its data. It persists three things:
///
/// - The *run* counter counts the store's starts and stops. If the store's two databases disagree on it, one
///   of them is an old copy.
/// - The *generation* counter grows as the store writes. If the scheduler has seen a higher value, the store
///   is an old copy.
/// - A backup of the scheduler's state. If the backup is newer than the scheduler's own state, the scheduler
///   is an old copy.
pub struct RestoreGuard {
    engines: Engines,
    cluster_id: u64,
    progress: StoreProgress,
    limits: Limits,
    decisions: Decisions,
}

impl RestoreGuard {
    /// Loads a bootstrapped store's counters for detecting restored copies, and checks that neither raftdb
    /// nor kvdb is an older copy than the other. Writes nothing.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if one database is an older copy than the other, or if the store has been marked as
    /// restored from an old copy. Also fails if the storage engine fails.
    pub fn open(engines: &Engines) -> Result<RestoreGuard> {
        let ident = check_store_ident(engines)?;
        let ident = ident.ok_or_else(|| Error::Corrupt("the store has not been bootstrapped".to_owned()))?;
        let mut guard = RestoreGuard {
            engines: engines.clone(),
            cluster_id: ident.cluster_id,
            progress: load(&*engines.raft, &keys::store_progress_key())?,
            limits: load(&*engines.raft, &keys::scheduler_limits_key())?,
            decisions: load(&*engines.raft, &keys::scheduler_decisions_key())?,
        };
        if !guard.progress.outdated.is_empty() {
            return Err(Error::Corrupt(guard.progress.outdated));
        }
        guard.check_ages()?;
        for state in states::load_region_states(&*engines.kv)? {
            guard.observe(&state.region.unwrap_or_default());
        }
        Ok(guard)
    }

    fn check_ages(&self) -> Result<()> {
        let kv_run = load::<StoreProgress>(&*self.engines.kv, &keys::store_progress_key())?.run;
        let raft_run = self.progress.run;
        let age_mismatch = |older: &str, newer: &str, evidence: String| {
            Err(Error::Corrupt(format!(
                "{older} is an older copy than {newer}, the store's other database: {evidence}. \
                 {AFTER_RESTORE}"
            )))
        };
        if kv_run > raft_run {
            return age_mismatch(
                "raftdb",
                "kvdb",
                format!(
                    "the counter of the store's starts and stops is {raft_run} in raftdb, but {kv_run} in \
                     kvdb"
                ),
            );
        }
        if kv_run < self.progress.kv_run_min {
            return age_mismatch(
                "kvdb",
                "raftdb",
                format!(
                    "the counter of the store's starts and stops is {kv_run} in kvdb, but {raft_run} in \
                     raftdb"
                ),
            );
        }
        // Within one run, an older kvdb catches up from the logs, unless it lacks a whole region.
        let mut next = self.next_raft_region(0)?;
        while let Some(region_id) = next {
            let raft_state = states::load_raft_state(&*self.engines.raft, region_id)?.unwrap_or_default();
            let has_entries = raft_state.last_index > RAFT_INIT_LOG_INDEX;
            if has_entries && states::load_region_state(&*self.engines.kv, region_id)?.is_none() {
                return age_mismatch(
                    "kvdb",
                    "raftdb",
                    format!(
                        "only raftdb has state for region {region_id}, and kvdb has no record of that region"
                    ),
                );
            }
            next = self.next_raft_region(region_id)?;
        }
        Ok(())
    }

    /// Returns the lowest region id above `after` that has a key in raftdb.
    fn next_raft_region(&self, after: u64) -> Result<Option<u64>> {
        let (start, end) = (keys::region_raft_range(after).end, keys::region_state_range().start);
        let mut pairs = self.engines.raft.range(Cf::Raft, Bound::Excluded(&start), Bound::Excluded(&end))?;
        Ok(pairs.next().transpose()?.and_then(|(key, _)| keys::decode_region_raft_key(&key)))
    }

    /// Increments two counters on disk, so that a later restore from an earlier copy can be detected. Also
    /// upgrades an older data format.
    ///
    /// 1. The *run* counter is incremented in both databases. If only one of them is restored later, their
    ///    counters disagree.
    /// 2. The *generation* counter is incremented, and the store later reports it to the scheduler. If the
    ///    whole store is restored, its counter is lower than the one that the scheduler has seen.
    ///
    /// # Crash
    /// There are three fsynced writes: to raftdb, to kvdb, and to raftdb again. Between the first and the
    /// last, kvdb may hold either the old or the new run counter.
    ///
    /// # Errors
    /// Fails if the storage engine fails.
    pub fn checkpoint(&mut self) -> Result<()> {
        self.progress.run += 1;
        save_progress(&*self.engines.raft, &self.progress)?;
        save_progress(
            &*self.engines.kv,
            &StoreProgress { run: self.progress.run, ..StoreProgress::default() },
        )?;
        self.progress.kv_run_min = self.progress.run;
        self.advance()
    }

    /// Durably increments the generation counter, which the scheduler tracks to recognize an older copy of
    /// this store. A running store calls this before it reports to the scheduler, if it has written to raftdb
    /// since its previous report.
    ///
    /// # Errors
    /// Fails if the storage engine fails.
    pub fn advance(&mut self) -> Result<()> {
        self.progress.generation += 1;
        save_progress(&*self.engines.raft, &self.progress)
    }

    /// Builds the report that `store` periodically sends to the scheduler. The report reveals whether the
    /// store or the scheduler was restored from an old copy. It contains:
    ///
    /// - The store's generation, a counter that grows as the store writes.
    /// - The highest id that the store has seen.
    /// - The store's backup of the limits up to which the scheduler has allocated ids and timestamps.
    /// - If `with_decisions` is set, the store's backup of the scheduler's decisions, such as which stores
    ///   have left the cluster.
    pub fn report(&self, store: &Store, is_starting: bool, with_decisions: bool) -> ReportRequest {
        ReportRequest {
            cluster_id: self.cluster_id,
            store: Some(store.clone()),
            generation: self.progress.generation,
            is_starting,
            highest_id: self.progress.highest_id,
            limits: Some(self.limits),
            revision: self.decisions.revision,
            decisions: with_decisions.then(|| self.decisions.clone()),
        }
    }

    /// Handles the scheduler's response to the store's periodic report. The store keeps a backup of the
    /// scheduler's state, and updates it from the response. That state consists of the limits for allocated
    /// ids and timestamps, and of decisions such as which stores have left the cluster.
    ///
    /// # Errors
    /// [`Error::Corrupt`] if the response shows that this store's data was restored from an old copy. The
    /// store must then stop. Also fails if the storage engine fails.
    pub fn on_response(&mut self, response: &ReportResponse) -> Result<()> {
        if let Some(highest) = response.outdated_by {
            return Err(Error::Corrupt(format!(
                "this directory is an old copy: its generation, a counter that grows as the store writes, is \
                 {}, but the store has already reported generation {highest} to the scheduler. \
                 {AFTER_RESTORE}",
                self.progress.generation
            )));
        }
        let (old_limits, new_limits) = (self.limits, response.limits.unwrap_or_default());
        self.limits = Limits {
            id: old_limits.id.max(new_limits.id),
            time_ms: old_limits.time_ms.max(new_limits.time_ms),
            gc_safe_point: old_limits.gc_safe_point.max(new_limits.gc_safe_point),
        };
        let mut batch = WriteBatch::new();
        batch.put_msg(Cf::Raft, keys::scheduler_limits_key(), &self.limits);
        let newer =
            response.decisions.as_ref().filter(|new_limits| new_limits.revision > self.decisions.revision);
        if let Some(decisions) = newer {
            batch.put_msg(Cf::Raft, keys::scheduler_decisions_key(), decisions);
            self.decisions = decisions.clone();
        }
        self.engines.raft.write(batch)?;
        // The time alone needs no sync: it becomes durable with the first entry that could carry a timestamp.
        if newer.is_some() || old_limits != (Limits { time_ms: old_limits.time_ms, ..self.limits }) {
            self.engines.raft.sync()?;
        }
        Ok(())
    }

    /// Durably records that the store was restored from an old copy, so that it never starts again. Returns
    /// the error message to log, which includes `evidence`, a description of how the restore was detected.
    ///
    /// # Errors
    /// Fails if the storage engine fails.
    pub fn mark_outdated(&mut self, evidence: &str) -> Result<String> {
        self.progress.outdated = format!("this directory is an old copy: {evidence}. {AFTER_RESTORE}");
        save_progress(&*self.engines.raft, &self.progress)?;
        Ok(self.progress.outdated.clone())
    }

    /// Returns the stores that have left the cluster or were declared lost.
    pub fn tombstone_stores(&self) -> &[StoreId] {
        &self.decisions.tombstone_stores
    }

    /// Records that this store has seen the ids of `region` and of its peers. Returns the highest id that the
    /// store has seen so far.
    pub fn observe(&mut self, region: &Region) -> u64 {
        let ids = region.peers.iter().map(|peer| peer.id).chain([region.id]).filter(|id| *id <= ID_MAX);
        self.progress.highest_id = ids.fold(self.progress.highest_id, u64::max);
        self.progress.highest_id
    }

    /// Checks that the new ids in `split` are unused before it is proposed, and persists the highest of them.
    /// `seen_before` is the highest id that the store had seen when it requested these ids. The scheduler
    /// allocates ids in increasing order, so each must be above `seen_before`.
    ///
    /// # Errors
    /// [`Error::Invalid`] if an id is too low, which means that the scheduler's state is outdated. Also fails
    /// if the storage engine fails.
    pub fn admit_split(&mut self, split: &Split, seen_before: u64) -> Result<()> {
        let ids = || split.cuts.iter().flat_map(|cut| cut.peer_ids.iter().copied().chain([cut.region_id]));
        if let Some(id) = ids().find(|id| *id <= seen_before) {
            return Err(Error::Invalid(format!(
                "cannot split the region: the scheduler allocated the id {id}, but ids up to {seen_before} \
                 may be in use already. This means that the scheduler's state is outdated. This store's next \
                 heartbeat updates that state; retry the split afterwards"
            )));
        }
        self.progress.highest_id = ids().fold(self.progress.highest_id, u64::max);
        save_progress(&*self.engines.raft, &self.progress)
    }
}

fn load<M: Message + Default>(db: &dyn Engine, key: &Bytes) -> Result<M> {
    let value = db.get(Cf::Raft, key)?.unwrap_or_default();
    M::decode(value)
        .map_err(|error| Error::Corrupt(format!("the record under the key {key:?} is damaged: {error}")))
}

fn save_progress(db: &dyn Engine, progress: &StoreProgress) -> Result<()> {
    let mut batch = WriteBatch::new();
    batch.put_msg(Cf::Raft, keys::store_progress_key(), progress);
    batch.put(Cf::Raft, keys::format_version_key(), states::encode_format_version(FORMAT_VERSION));
    db.write(batch)?;
    Ok(db.sync()?)
}
