//! The cluster's health and the progress of garbage collection, for monitoring. See [`crate::health`].

use std::ops::Range;

use bytes::Bytes;
use proto::metapb::{Peer, Region};
use proto::recoverypb::Replica;

use super::Cluster;
use crate::health::{Assessor, GcHold, GcStatus, Health, Staleness, StoreHealth, assess_staleness};
use crate::tso::LOGICAL_MAX;
use crate::view::View;

impl Cluster {
    /// Records the time of a heartbeat that [`Cluster::region_heartbeat`] has just accepted. The leader sends
    /// the next one within `interval_ms` milliseconds; 0 means the default interval.
    pub fn record_region_heartbeat(&mut self, region_id: u64, interval_ms: u64, now_ms: u64) {
        if let Some(info) = self.regions.get(region_id) {
            self.evidence.on_region_heartbeat(info, interval_ms, now_ms);
        }
    }

    /// Records that the scheduler itself was stalled during `period_ms`, so that no store is blamed for the
    /// silence.
    pub fn record_stall(&mut self, period_ms: Range<u64>) {
        self.evidence.on_stall(period_ms);
    }

    /// Records the ids of all peers on the store `store_id` that a consistency check has halted.
    pub fn record_halted_peers(&mut self, store_id: u64, peer_ids: Vec<u64>) {
        self.evidence.halted_peers.insert(store_id, peer_ids);
    }

    /// Returns the key ranges that have no working leader, whether or not the scheduler knows their regions.
    /// The ranges are in key order, and an empty end means unbounded. The arguments are as in
    /// [`Cluster::health`].
    ///
    /// Stores wake their replicas in these ranges, because a hibernating follower starts no election by
    /// itself.
    pub fn leaderless_ranges(&self, now_ms: u64, timeout_ms: u64) -> Vec<(Bytes, Bytes)> {
        self.assessor(now_ms, timeout_ms).leaderless_ranges()
    }

    /// Returns the voter of `region` that a client should try first while no leader is known: the one whose store has
    /// reported last. Returns `None` if none has reported since the scheduler started.
    pub fn guess_leader(&self, region: &Region) -> Option<Peer> {
        let voters = region.peers.iter().filter(|peer| !peer.is_learner());
        let reported =
            voters.filter_map(|peer| Some((self.liveness.last_heartbeat_ms(peer.store_id)?, *peer)));
        reported.max_by_key(|(reported_ms, _)| *reported_ms).map(|(_, peer)| peer)
    }

    /// Assesses the health of all stores and regions. A heartbeat that is missing for `timeout_ms`
    /// milliseconds counts as a failure. `now_ms` is the scheduler's monotonic time, as in
    /// [`Cluster::put_store`].
    pub fn health(&self, now_ms: u64, timeout_ms: u64) -> Health {
        self.assessor(now_ms, timeout_ms).health()
    }

    /// Works like [`Cluster::health`], but assesses only the stores.
    pub fn store_health(&self, now_ms: u64, timeout_ms: u64) -> Vec<StoreHealth> {
        self.assessor(now_ms, timeout_ms).stores()
    }

    /// Estimates how stale a surviving `replica` is, after its region has lost the stores `lost`.
    pub fn staleness(&self, replica: &Replica, lost: &[u64]) -> Staleness {
        assess_staleness(&self.regions, &self.evidence, replica, lost)
    }

    /// Returns the GC safe point, and the requests (holds) that keep it from advancing. `time_ms` comes from
    /// [`Cluster::time_ms`].
    pub fn gc_status(&self, time_ms: u64) -> GcStatus {
        let age_ms = |ts: u64| if ts == 0 { 0 } else { time_ms.saturating_sub(ts / LOGICAL_MAX) };
        let holds =
            self.holds.iter().filter(|(_, hold)| hold.until_ms > time_ms).map(|(name, hold)| GcHold {
                name: name.clone(),
                safe_point: hold.safe_point,
                age_ms: age_ms(hold.safe_point),
                expires_in_ms: hold.until_ms - time_ms,
            });
        let mut holds: Vec<GcHold> = holds.collect();
        holds.sort_by_key(|hold| hold.safe_point);
        GcStatus { safe_point: self.gc_safe_point, age_ms: age_ms(self.gc_safe_point), holds }
    }

    fn assessor(&self, now_ms: u64, timeout_ms: u64) -> Assessor<'_> {
        let Cluster { config, stores, stats, liveness, regions, options, evidence, .. } = self;
        let view = View { stores, stats, liveness, regions, replicas: config.replicas, options, now_ms };
        let (is_bootstrapped, rebuild) = (self.is_bootstrapped(), self.rebuild_status());
        Assessor { view, evidence, is_bootstrapped, rebuild, timeout_ms }
    }
}
