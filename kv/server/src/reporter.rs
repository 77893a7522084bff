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
    /// The store's progress counters and its backup of the scheduler's state, which are persisted and sent in
    /// reports to the scheduler. It is `None` once the store has closed its databases.
    guard: Mutex<Option<RestoreGuard>>,
    board: Arc<Board>,
    raftdb: Arc<DatabaseTimes>,
    /// The number of fsyncs that the Raft log database had done when the store last incremented its
    /// *generation*, a progress counter that it reports to the scheduler. Comparing this with the current
    /// number shows whether the store has written since then, and must increment the generation again.
    ///
    /// The mutex also keeps the reports in order. If a lower generation arrived after a higher one, the
    /// scheduler would conclude that the store was restored from an old copy.
    syncs: tokio::sync::Mutex<u64>,
    tombstones: RwLock<BTreeSet<u64>>,
}

impl Reporter {
    /// Creates a reporter. It reads the store's identity from `board`, and the number of fsyncs from
    /// `raftdb`.
    pub fn new(guard: RestoreGuard, board: Arc<Board>, raftdb: Arc<DatabaseTimes>) -> Reporter {
        let tombstones = RwLock::new(guard.tombstone_stores().iter().copied().collect());
        Reporter { guard: Mutex::new(Some(guard)), board, raftdb, syncs: 0.into(), tombstones }
    }

    /// Calls `act` with the store's `RestoreGuard`, the persistent state that detects a restore from an old
    /// copy. `act` may block on the disk. Returns `None` if the databases are closed or if `act` fails. A
    /// failure also stops the store.
    fn with<T>(&self, act: impl FnOnce(&mut RestoreGuard) -> kv::raftstore::Result<T>) -> Option<T> {
        let result = tokio::task::block_in_place(|| {
            self.guard.lock().unwrap_or_else(PoisonError::into_inner).as_mut().map(act)
        });
        result?.map_err(|error| self.board.fail(error.to_string())).ok()
    }

    /// Makes all earlier copies of the store's data directory recognizable as outdated. To do so, increments
    /// two persistent counters: `run`, which counts starts and stops, and `generation`, which also grows
    /// while the store writes. See [`RestoreGuard::checkpoint`].
    ///
    /// # Errors
    /// The store has stopped.
    pub fn checkpoint(&self) -> pd::Result<()> {
        self.with(RestoreGuard::checkpoint).ok_or_else(stopped)
    }

    /// Releases the databases. If `is_sound` is set (the store has not failed), it first increments two
    /// counters on disk that only ever grow. A copy of the data directory that was made while the store ran
    /// then has lower values, and is recognized as outdated.
    ///
    /// # Errors
    /// The engine failed to write the counters.
    pub fn close(&self, is_sound: bool) -> kv::raftstore::Result<()> {
        let guard = self.guard.lock().unwrap_or_else(PoisonError::into_inner).take();
        guard.filter(|_| is_sound).map_or(Ok(()), |mut guard| guard.checkpoint())
    }

    /// Sends the scheduler a report, which detects whether the store or the scheduler was restored from an
    /// old copy of its data. The report carries the store's generation, a counter that grows as the store
    /// writes. The response contains a backup of the scheduler's state, which this method persists.
    ///
    /// `is_starting` marks a report that is sent during start-up. Such a report does not increment the
    /// generation.
    ///
    /// # Errors
    /// The request to the scheduler fails. Also returns [`pd::Error::Refused`] if the response has made the
    /// store stop.
    pub async fn report(&self, pd: &mut Pd, is_starting: bool) -> pd::Result<()> {
        let mut syncs = self.syncs.lock().await;
        let (store, peers) = (self.board.identity().store, self.board.peer_summary());
        let prepared = self.with(|guard| {
            if let Some(region) = &peers.with_highest_id {
                guard.observe(region);
            }
            if !is_starting && self.raftdb.syncs.count() != *syncs {
                guard.advance()?;
                *syncs = self.raftdb.syncs.count();
            }
            Ok(())
        });
        prepared.ok_or_else(stopped)?;
        for with_decisions in [false, true] {
            let report = self.with(|guard| Ok(guard.report(&store, is_starting, with_decisions)));
            match pd.report(report.ok_or_else(stopped)?).await? {
                Some(response) if response.needs_decisions => {}
                Some(response) => return self.on_response(&response, peers.count > 0),
                None => return Ok(()),
            }
        }
        Err(pd::Error::NotYet(
            "the scheduler's state is older than this store's backup of it, and the scheduler has not \
             caught up from that backup yet"
                .to_owned(),
        ))
    }

    fn on_response(&self, response: &ReportResponse, has_replicas: bool) -> pd::Result<()> {
        let tombstones = self.with(|guard| {
            guard.on_response(response)?;
            Ok(guard.tombstone_stores().iter().copied().collect())
        });
        *self.tombstones.write().unwrap_or_else(PoisonError::into_inner) = tombstones.ok_or_else(stopped)?;
        if response.is_tombstone && has_replicas {
            self.board.fail(format!(
                "store {} was declared lost or has left the cluster, so its replicas are obsolete. Start a new store \
                 with an empty directory",
                self.board.identity().store.id
            ));
            return Err(stopped());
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
        self.with(|guard| Ok(guard.observe(region))).unwrap_or(u64::MAX)
    }

    /// Checks that the new region and peer ids of `split` are unused. Each must be above `seen_before`, the
    /// highest id that the store had seen when it requested them. See [`RestoreGuard::admit_split`].
    ///
    /// # Errors
    /// The reason why the split must not be proposed.
    pub fn admit_split(&self, split: &Split, seen_before: u64) -> Result<(), String> {
        let admitted = self.with(|guard| match guard.admit_split(split, seen_before) {
            Err(kv::raftstore::Error::Invalid(why)) => Ok(Err(why)),
            other => other.map(Ok),
        });
        admitted.unwrap_or_else(|| Err(stopped().to_string()))
    }
}

/// Passes the raftstore's events on to the store's status record (`Board`), and stops the store permanently
/// if it has lost Raft log entries.
impl Observer for Reporter {
    fn on_event(&self, event: StoreEvent) {
        self.board.on_event(event);
    }

    fn on_peer(&self, status: PeerStatus) {
        self.board.on_peer(status);
    }

    fn on_entries_lost(&self, evidence: &str) {
        if let Some(reason) = self.with(|guard| guard.mark_outdated(evidence)) {
            self.board.fail(reason);
        }
    }
}

fn stopped() -> pd::Error {
    pd::Error::Refused("the store has stopped".to_owned())
}
