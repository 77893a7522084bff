//! Sends the scheduler periodic reports of a store's progress, and stops the store if they reveal that its
//! directory was restored from an old copy.
//!
//! [`kv::raftstore::restore_guard`] explains the protocol. This module connects it to the scheduler's client.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError, RwLock};

use client::pd::{self, Pd};
use kv::raftstore::command::Split;
use kv::raftstore::context::{Observer, PeerStatus, StoreEvent};
use kv::raftstore::restore_guard::RestoreGuard;
use proto::metapb::Region;
use proto::recoverypb::ReportResponse;

use crate::metrics::DatabaseTimes;
use crate::status::Board;

/// Sends the scheduler periodic reports, which detect that this store or the scheduler was restored from an
/// old copy of its data. A report carries counters that only grow, so a restored side has lower values than
/// the other side remembers.
pub struct Reporter {
    /// The persistent state that reveals a restore from an old copy. It holds counters that grow as the store
    /// restarts and writes, and a backup of the scheduler's state. The store reports these to the scheduler.
    /// The field is `None` once the store has closed its databases.
    guard: Mutex<Option<RestoreGuard>>,
    board: Arc<Board>,
    raftdb: Arc<DatabaseTimes>,
    /// The Raft log database's fsync count at the time when the store last raised its *generation*. The
    /// generation is a counter that the store reports to the scheduler, and raises whenever it has written
    /// since the last report. A changed fsync count shows that it has written.
    ///
    /// The mutex also keeps the reports in order. If a lower generation arrived after a higher one, the
    /// scheduler would conclude that the store was restored from an old copy.
    syncs_at_last_generation: tokio::sync::Mutex<u64>,
    tombstones: RwLock<BTreeSet<u64>>,
}

impl Reporter {
    /// Creates the `Reporter`, which sends the scheduler the counters in `guard` so that a restore from an
    /// old copy is detected. `board` is the store's shared status record, which supplies the store's
    /// identity. `raftdb` supplies the Raft log's fsync count, which shows whether the store has written.
    pub fn new(guard: RestoreGuard, board: Arc<Board>, raftdb: Arc<DatabaseTimes>) -> Reporter {
        let tombstones = RwLock::new(guard.tombstone_stores().iter().copied().collect());
        Reporter {
            guard: Mutex::new(Some(guard)),
            board,
            raftdb,
            syncs_at_last_generation: 0.into(),
            tombstones,
        }
    }

    /// Calls `operation` with the store's `RestoreGuard`, the persistent state that detects a restore from an
    /// old copy. `operation` may block on the disk. Returns `None` if the databases are closed or if
    /// `operation` fails. A failure also stops the store.
    fn with_restore_guard<T>(
        &self,
        operation: impl FnOnce(&mut RestoreGuard) -> kv::raftstore::Result<T>,
    ) -> Option<T> {
        let result = tokio::task::block_in_place(|| {
            self.guard.lock().unwrap_or_else(PoisonError::into_inner).as_mut().map(operation)
        });
        result?.map_err(|error| self.board.fail(error.to_string())).ok()
    }

    /// Increments the store's restore-detection counters on disk. Every earlier copy of the data directory
    /// then has lower values, and is recognized as outdated if it is restored. [`RestoreGuard::checkpoint`]
    /// describes the two counters, `run` and `generation`.
    ///
    /// # Errors
    /// The store has stopped.
    pub fn checkpoint(&self) -> pd::Result<()> {
        self.with_restore_guard(RestoreGuard::checkpoint).ok_or_else(stopped_error)
    }

    /// Releases the databases at shutdown. `is_healthy` means that the store has not failed. In that case,
    /// this first increments the restore-detection counters `run` and `generation` on disk. A copy of the
    /// data directory that was made before the shutdown then has lower values, and is recognized as outdated.
    ///
    /// # Errors
    /// The engine failed to write the counters.
    pub fn close(&self, is_healthy: bool) -> kv::raftstore::Result<()> {
        let guard = self.guard.lock().unwrap_or_else(PoisonError::into_inner).take();
        guard.filter(|_| is_healthy).map_or(Ok(()), |mut guard| guard.checkpoint())
    }

    /// Sends the scheduler a report with the store's *generation*, a counter that grows as the store writes.
    /// The scheduler uses reports to detect that either side was restored from an old copy. Its response
    /// contains a backup of the scheduler's state, which this method persists.
    ///
    /// `is_starting` is set for a report during start-up. Such a report does not increment the generation.
    ///
    /// # Errors
    /// The request to the scheduler fails. Also returns [`pd::Error::Refused`] if the response shows that
    /// this store must not run, for example because it was declared lost. The store then stops.
    pub async fn report(&self, pd: &mut Pd, is_starting: bool) -> pd::Result<()> {
        let mut syncs = self.syncs_at_last_generation.lock().await;
        let (store, peers) = (self.board.identity().store, self.board.peer_summary());
        let prepared = self.with_restore_guard(|guard| {
            if let Some(region) = &peers.with_highest_id {
                guard.observe(region);
            }
            if !is_starting && self.raftdb.syncs.count() != *syncs {
                guard.advance()?;
                *syncs = self.raftdb.syncs.count();
            }
            Ok(())
        });
        prepared.ok_or_else(stopped_error)?;
        for with_decisions in [false, true] {
            let report =
                self.with_restore_guard(|guard| Ok(guard.report(&store, is_starting, with_decisions)));
            let response = pd.report(report.ok_or_else(stopped_error)?).await?;
            if !response.needs_decisions {
                return self.on_response(&response, peers.count > 0);
            }
        }
        Err(pd::Error::NotYet(
            "the scheduler has lost recent changes to its state. This store keeps a newer copy of that \
             state, and is waiting for the scheduler to recover the changes from it"
                .to_owned(),
        ))
    }

    fn on_response(&self, response: &ReportResponse, has_replicas: bool) -> pd::Result<()> {
        let tombstones = self.with_restore_guard(|guard| {
            guard.on_response(response)?;
            Ok(guard.tombstone_stores().iter().copied().collect())
        });
        *self.tombstones.write().unwrap_or_else(PoisonError::into_inner) =
            tombstones.ok_or_else(stopped_error)?;
        if response.is_tombstone && has_replicas {
            self.board.fail_permanently(format!(
                "store {} was declared lost or has left the cluster, so its replicas are obsolete. Start a new store \
                 with an empty directory",
                self.board.identity().store.id
            ));
            return Err(stopped_error());
        }
        Ok(())
    }

    /// Returns whether a store has left the cluster or was declared lost. Its messages must be ignored.
    pub fn is_tombstone(&self, store_id: u64) -> bool {
        self.tombstones.read().unwrap_or_else(PoisonError::into_inner).contains(&store_id)
    }

    /// Returns whether any store has left the cluster or was declared lost.
    pub fn knows_tombstones(&self) -> bool {
        !self.tombstones.read().unwrap_or_else(PoisonError::into_inner).is_empty()
    }

    /// Returns the highest region or peer id that the store has seen, including those of `region`.
    pub fn highest_id(&self, region: &Region) -> u64 {
        self.with_restore_guard(|guard| Ok(guard.observe(region))).unwrap_or(u64::MAX)
    }

    /// Checks that the new region and peer ids of `split` are unused. Each must be above `highest_seen_id`,
    /// the highest id that the store had seen when it requested them. See [`RestoreGuard::admit_split`].
    ///
    /// # Errors
    /// The reason why the split must not be proposed.
    pub fn admit_split(&self, split: &Split, highest_seen_id: u64) -> Result<(), String> {
        let admitted = self.with_restore_guard(|guard| match guard.admit_split(split, highest_seen_id) {
            Err(kv::raftstore::Error::Invalid(reason)) => Ok(Err(reason)),
            other => other.map(Ok),
        });
        admitted.unwrap_or_else(|| Err(stopped_error().to_string()))
    }
}

/// Lets the reporter observe the raftstore, so that it learns when the store has lost Raft log entries. That
/// means that the store's data is outdated, so the reporter stops the store permanently. All other events are
/// only forwarded to the store's status record, `Board`.
impl Observer for Reporter {
    fn on_event(&self, event: StoreEvent) {
        self.board.on_event(event);
    }

    fn on_peer(&self, status: PeerStatus) {
        self.board.on_peer(status);
    }

    fn on_peer_halted(&self, peer_id: u64) {
        self.board.on_peer_halted(peer_id);
    }

    fn on_replicas_compared(&self, region_id: u64, are_consistent: bool) {
        self.board.on_replicas_compared(region_id, are_consistent);
    }

    fn on_entries_lost(&self, evidence: &str) {
        if let Some(reason) = self.with_restore_guard(|guard| guard.mark_outdated(evidence)) {
            self.board.fail(reason);
        }
    }
}

fn stopped_error() -> pd::Error {
    pd::Error::Refused("the store has stopped".to_owned())
}
