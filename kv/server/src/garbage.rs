//! Runs garbage collection (GC), which deletes MVCC versions that no transaction can read any more.
//!
//! Stores learn of a new GC safe point at different times, so a store may still serve transactions that are
//! older than the newest one. Deletion therefore stays one safe point behind. `kv/src/service/garbage.rs`
//! explains why that is safe. This module schedules the work:
//!
//! | store | when | task |
//! |---|---|---|
//! | the leader of the first region | once per `version_life_ms` | resolves the locks of old transactions, and advances the safe point |
//! | every store | at least ten times as often | fetches the safe point, and rejects older transactions |
//! | every store | after it learns of a new safe point | collects garbage up to the previous safe point, in the regions that it leads |
//!
//! The three tasks run concurrently, because deleting can take long and must not delay fetching the safe point.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use client::pd::Pd;
use kv::client::resolve_locks;
use kv::service::KvService;
use kv::txn::time;
use proto::recoverypb::KeyFormat;
use tokio::sync::{oneshot, watch};

use crate::internal_client;
use crate::service::View;
use crate::status::Board;
use crate::stopping::Stopping;

/// The maximum interval between two requests for the safe point.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(10);

/// The garbage collector of one store.
pub struct Collector {
    /// The scheduler, which keeps the safe point.
    pub pd: Pd,
    /// The store's shared status record. The collector reads from it which regions this store leads.
    pub board: Arc<Board>,
    /// The service that deletes old versions.
    pub service: KvService,
    /// How long an overwritten version is kept, in milliseconds. The collector enforces this by moving the
    /// safe point, the timestamp before which old versions may be deleted, to this long ago. With 0, this
    /// store never moves the safe point.
    pub life_ms: u64,
}

/// The state of a region at the last GC pass, used to skip regions that have no garbage.
#[derive(Clone, Copy, Default)]
struct RegionGcState {
    /// The region's applied index at the last GC pass.
    applied_index: u64,
    /// An upper bound on the time of the region's last write: all its writes were applied before this
    /// timestamp. Once garbage has been collected up to this timestamp, the region can be skipped until it is
    /// written again.
    written_before: u64,
    /// Whether the region has no garbage left. This holds until its next write.
    is_clean: bool,
}

impl Collector {
    /// Collects garbage until `stopping` fires.
    pub async fn run(self, stopping: Stopping) {
        tokio::select! {
            () = stopping.wait() => {}
            () = self.collect() => {}
        }
    }

    async fn collect(&self) {
        let (sender, safe_points) = watch::channel(0);
        let service = self.service.clone();
        tokio::join!(
            poll_safe_point(self.pd.clone(), self.poll_interval(), |safe_point| {
                service.set_safe_point(safe_point);
                sender.send_if_modified(|known| std::mem::replace(known, safe_point) != safe_point);
            }),
            self.advance_safe_point_loop(),
            self.gc_loop(safe_points),
        );
    }

    /// Returns the interval at which this store fetches the GC safe point from the scheduler.
    fn poll_interval(&self) -> Duration {
        match self.life_ms {
            0 => POLL_INTERVAL_MAX,
            life_ms => POLL_INTERVAL_MAX.min(Duration::from_millis(life_ms.div_ceil(10))),
        }
    }

    async fn gc_loop(&self, mut safe_points: watch::Receiver<u64>) {
        let (mut previous_safe_point, mut regions) = (0, BTreeMap::new());
        while safe_points.changed().await.is_ok() {
            let safe_point = *safe_points.borrow_and_update();
            self.gc_regions(&mut regions, previous_safe_point).await;
            previous_safe_point = safe_point;
        }
    }

    async fn advance_safe_point_loop(&self) {
        loop {
            tokio::time::sleep(self.poll_interval()).await;
            if self.life_ms > 0 && self.leads_the_first_region() {
                self.advance_safe_point().await;
            }
        }
    }

    /// Returns whether this store leads the first region, which makes it the store that advances the safe
    /// point.
    fn leads_the_first_region(&self) -> bool {
        self.board.leaders().iter().any(|peer| peer.region.start_key.is_empty())
    }

    /// Returns whether garbage collection may run, which requires the scheduler to confirm that the cluster
    /// is not restricted to raw requests. In a raw cluster, a pair that looks like an old MVCC version
    /// belongs to a raw client and must not be deleted.
    async fn may_collect(&self) -> bool {
        let format = self.pd.clone().claim_key_format(KeyFormat::Undecided, false).await;
        format.is_ok_and(|format| format != KeyFormat::Raw)
    }

    /// Advances the cluster's garbage collection safe point to the current time minus `life_ms`, the
    /// retention time of old versions. Locks that are older than the new safe point are resolved first.
    ///
    /// The safe point moves only in steps of at least `life_ms`. If the step would be smaller, this does
    /// nothing.
    async fn advance_safe_point(&self) {
        let mut pd = self.pd.clone();
        // Another store may have moved it a moment ago.
        let Ok(safe_point) = pd.gc_safe_point().await else { return };
        let Ok(now) = pd.timestamp().await else { return };
        let target_ts = time::at_ms(time::physical_ms(now).saturating_sub(self.life_ms));
        if time::physical_ms(target_ts) < time::physical_ms(safe_point).saturating_add(self.life_ms)
            || !self.may_collect().await
        {
            return;
        }
        let mut client = internal_client::new(self.pd.clone());
        let advanced = match resolve_locks(&mut client, target_ts).await {
            Ok(resolved_ts) => {
                if resolved_ts < target_ts {
                    // The hold makes the live transaction visible in `tinykv-ctl status`. GC does not depend
                    // on it.
                    drop(
                        pd.hold_safe_point(
                            &format!("transaction {}", resolved_ts + 1),
                            resolved_ts,
                            2 * self.poll_interval(),
                        )
                        .await,
                    );
                }
                pd.update_gc_safe_point(resolved_ts).await.map_err(|error| error.to_string())
            }
            Err(error) => Err(error.to_string()),
        };
        match advanced {
            Ok(safe_point) => {
                log::debug!("advanced the GC safe point to {safe_point}")
            }
            Err(error) => log::info!("cannot advance the GC safe point, will retry: {error}"),
        }
    }

    /// Deletes the versions that no transaction after `safe_point` can read, in the regions that this store
    /// leads. `gc_states` holds each region's state from the previous pass, by region id, so that regions
    /// without new garbage are skipped.
    async fn gc_regions(&self, gc_states: &mut BTreeMap<u64, RegionGcState>, safe_point: u64) {
        let Ok(now) = self.pd.clone().timestamp().await else { return };
        let service = View::Transactional.of(&self.service);
        let leaders = self.board.leaders();
        gc_states
            .retain(|region_id, _| leaders.binary_search_by_key(region_id, |peer| peer.region.id).is_ok());
        for peer in leaders.into_iter().filter(|_| safe_point > 0) {
            let applied = peer.apply_state.applied_index;
            let state = gc_states.entry(peer.region.id).or_default();
            if state.applied_index != applied {
                *state = RegionGcState { applied_index: applied, written_before: now, is_clean: false };
            }
            if !state.is_clean && self.may_collect().await {
                let (sender, receiver) = oneshot::channel();
                service.collect_garbage(&peer, safe_point, Box::new(|result| drop(sender.send(result))));
                // A failed pass is retried at the next safe point.
                state.is_clean = matches!(receiver.await, Ok(Ok(()))) && safe_point >= state.written_before;
            }
        }
    }
}

/// Fetches the GC safe point from the scheduler at intervals of `interval`, and passes it to the callback
/// `on_safe_point`.
async fn poll_safe_point(mut pd: Pd, interval: Duration, on_safe_point: impl Fn(u64)) {
    loop {
        tokio::time::sleep(interval).await;
        // If the scheduler is unavailable, the next iteration retries.
        if let Ok(safe_point) = pd.gc_safe_point().await {
            on_safe_point(safe_point);
        }
    }
}
