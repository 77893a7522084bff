//! MVCC garbage collection in the service: rejects transactions that are too old, and deletes old versions.
//!
//! The *safe point* is a timestamp that the scheduler stores. Transactions that started at or before it are
//! rejected, so the versions that only they could read are garbage.
//!
//! A store cannot delete that garbage right away, for two reasons:
//!
//! - Stores learn a new safe point at different times. Another store may still serve the old transactions.
//! - The old transactions may have left locks. To resolve such a lock, a client must read the records of the
//!   transaction's primary key, so those records must still exist.
//!
//! Deletion therefore lags one safe point behind. In this example, the garbage of safe point 100 is deleted
//! only after the old locks have been resolved and the safe point has moved to 200:
//!
//! ```text
//!   safe point      100                         200                         300
//!                    │                           │                           │
//!   stores reject    └ start_ts ≤ 100            └ start_ts ≤ 200            └ start_ts ≤ 300
//!   one store                resolves locks ≤ 200 ┘      resolves locks ≤ 300 ┘
//!   stores remove                                └ the garbage of 100        └ the garbage of 200
//! ```
//!
//! A store fetches the safe point before it starts serving, and periodically afterwards
//! (`kv/server/src/garbage.rs`). It also learns it from each store that sends it Raft messages, before it handles
//! them. So a store that is cut off from the scheduler still knows of a safe point before it applies any deletion that
//! this safe point has allowed.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use bytes::Bytes;
use proto::kvrpcpb::Context;

use super::KvService;
use super::pieces::{NextBatch, RangeBatch, RangeTask};
use crate::raftstore::context::PeerStatus;
use crate::storage::{Callback, Error, Result};
use crate::txn::commands::{GarbageMax, collect_garbage};
use crate::txn::mvcc::MvccReader;

/// Limits on one batch of garbage collection: the write records examined (`looks`), the deletions
/// (`removals`), and the size of the deletions in bytes. A batch must be quick, because other requests queue
/// behind it.
const GC_BATCH_LIMITS: GarbageMax = GarbageMax { looks: 16_384, removals: 1_024, bytes: 4 << 20 };

/// The latest GC safe point that this store has learned, or 0 if there is none yet. Clones share the value.
#[derive(Clone, Debug, Default)]
pub struct SafePoint(Arc<AtomicU64>);

impl SafePoint {
    /// Returns the safe point.
    pub fn get(&self) -> u64 {
        self.0.load(Ordering::SeqCst)
    }

    /// Advances the safe point to `safe_point`; a lower value is ignored.
    pub fn advance(&self, safe_point: u64) {
        self.0.fetch_max(safe_point, Ordering::SeqCst);
    }

    /// Checks that a transaction's start timestamp `ts` is after the safe point.
    ///
    /// # Errors
    /// [`Error::Invalid`] if `ts` is at or before the safe point.
    pub fn check(&self, ts: u64) -> Result<()> {
        let safe_point = self.get();
        if ts > safe_point || safe_point == 0 {
            return Ok(());
        }
        Err(Error::Invalid(format!(
            "start timestamp {ts} is too old: the GC safe point is {safe_point}. Start a new transaction"
        )))
    }

    /// Checks that garbage collection cannot have deleted any version that a read at `ts` needs. A read
    /// exactly at the GC safe point is allowed, because the versions that are visible at that timestamp are
    /// kept.
    ///
    /// # Errors
    /// [`Error::Invalid`] if `ts` is before the safe point.
    pub fn check_read(&self, ts: u64) -> Result<()> {
        if ts == self.get() { Ok(()) } else { self.check(ts) }
    }
}

impl KvService {
    /// Advances the GC safe point to the scheduler's `safe_point`; a lower value is ignored. Transactions
    /// that started at or before the safe point are rejected.
    pub fn set_safe_point(&self, safe_point: u64) {
        self.safe_point.advance(safe_point);
    }

    /// Returns this service with a GC safe point that other parts of the store share.
    pub fn with_safe_point(self, safe_point: SafePoint) -> KvService {
        KvService { safe_point, ..self }
    }

    /// Garbage-collects one region: deletes the versions that no transaction started after `safe_point` can
    /// read. `leader` is the status of the region's leader, which is on this store.
    ///
    /// `safe_point` must be the GC safe point that the scheduler had before its current one. Some stores may
    /// not know the current one yet, and may still serve transactions that are older than it.
    ///
    /// This function takes no latches, because concurrent transactions write only newer versions.
    pub fn collect_garbage(&self, leader: &PeerStatus, safe_point: u64, done: Callback<()>) {
        let context = Context {
            region_id: leader.region.id,
            region_epoch: leader.region.region_epoch,
            peer: Some(leader.peer),
            term: 0,
        };
        let mut start = Bytes::new();
        let next_batch: NextBatch = Box::new(move |reader| {
            let (modifies, next) =
                collect_garbage(MvccReader::new(reader), &start, safe_point, GC_BATCH_LIMITS)?;
            let is_last = next.is_none();
            start = next.unwrap_or_default();
            Ok(RangeBatch { modifies, is_last })
        });
        RangeTask {
            storage: self.storage.clone(),
            context,
            next_batch,
            latches: None,
            done,
            should_continue: Box::new(|| true),
        }
        .run();
    }
}
