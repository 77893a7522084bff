//! Runs the real scheduler logic on a simulated disk. This scheduler handles messages, persists its changes
//! and can restart.
//!
//! The logic includes code that students write. The simulation therefore calls it only through
//! [`Tested`](crate::witness::Tested), a wrapper that records the result of each call. To verify a result,
//! the grader repeats the run without the student's code and takes the results from that recording. The
//! repeated run executes nothing from this module.

use std::collections::BTreeMap;

use bytes::Bytes;
use kv::raftstore::command::{Cut, Split};
use kv::txn::time::LOGICAL_BITS;
use proto::metapb::{Region, Store};
use proto::pdpb::StoreStats;
use proto::recoverypb::{ReportRequest, ReportResponse};
use scheduler::Cluster;
use scheduler::cluster::ClusterConfig;
use scheduler::placement::Options;
use scheduler::regions::RegionInfo;
use scheduler::tso::AHEAD_MS;
use verdict::RegionKnobs;

use super::scheduler_msg::SchedulerMsg;

/// The first id for regions and peers. It is above all store ids, so no number in an event log is ambiguous.
const FIRST_ID: u64 = 1_000;
/// The disk capacity that each store reports to the scheduler, in bytes.
const DISK: u64 = 1 << 30;
/// The milliseconds after which the simulated administrator confirms the stores that a rebuild waits for, if
/// they are a minority. That is safe because these runs never declare a store lost.
const CONFIRM_AFTER_MS: u64 = 1_000;
/// Scheduler options with very short timeouts, so that it acts within a simulated run.
const SHORT_TIMEOUT_OPTIONS: Options = Options {
    is_manual: false,
    repairs: true,
    balances_regions: true,
    balances_leaders: true,
    disconnected_ms: 500,
    down_ms: 1_500,
    operator_ms: 2_000,
    balance_ms: 50,
    moves_max: 4,
    repairs_max: 16,
    transfers_max: 32,
    warm_up_ms: 300,
};

/// Returns the scheduler's options in a run with the settings `knobs`.
pub fn options(knobs: &RegionKnobs) -> Options {
    Options { is_manual: !knobs.places, ..SHORT_TIMEOUT_OPTIONS }
}

/// The scheduler's persisted key-value pairs.
type PersistedPairs = BTreeMap<Vec<u8>, Vec<u8>>;

/// A simulated scheduler: the real scheduler's decision logic (`Cluster`), and a simulated disk on which it
/// persists its state.
pub struct Core {
    cluster: Cluster,
    disk: PersistedPairs,
    /// A backup of the scheduler's disk, if one was taken.
    backup: Option<PersistedPairs>,
    /// The time at which the scheduler last started from a backup or from an empty disk, in milliseconds.
    restored_ms: Option<u64>,
    /// The options with which the scheduler starts and restarts.
    options: Options,
    /// The interval between a store's heartbeats, in milliseconds.
    heartbeat_ms: u64,
    /// An upper bound on how far the scheduler's timestamps are ahead of its clock, in milliseconds. The
    /// bound grows with each restart, because a restarted scheduler skips some timestamps to avoid issuing
    /// one twice.
    timestamp_lead_ms: u64,
    /// The offset that the simulation adds to the scheduler's clock, in milliseconds.
    ///
    /// After a restart, the scheduler issues timestamps that are ahead of its clock. The simulation raises
    /// this offset so that the clock catches up. The offset never exceeds `timestamp_lead_ms`, the total time
    /// that restarts have skipped.
    clock_offset_ms: u64,
}

impl Core {
    /// Creates the scheduler of a new cluster, and registers the stores `1..=stores` with it.
    pub fn new(stores: u64, knobs: &RegionKnobs) -> Core {
        let mut cluster = Cluster::new(ClusterConfig { cluster_id: 42, replicas: knobs.replicas as usize });
        (1..FIRST_ID).for_each(|_| _ = cluster.alloc_id());
        let options = options(knobs);
        cluster.set_options(options);
        let disk = PersistedPairs::new();
        let mut core = Core {
            cluster,
            disk,
            backup: None,
            restored_ms: None,
            options,
            heartbeat_ms: knobs.heartbeat_ms,
            timestamp_lead_ms: 0,
            clock_offset_ms: 0,
        };
        for id in 1..=stores {
            let store = Store { id, address: format!("n{id}"), ..Store::default() };
            core.cluster.put_store(store, 0, 1).expect("the store has a new id and a unique address");
            core.save();
        }
        core
    }

    /// Writes the pending changes to the disk.
    fn save(&mut self) {
        for change in self.cluster.take_changes() {
            match change.value {
                Some(value) => self.disk.insert(change.key, value),
                None => self.disk.remove(&change.key),
            };
        }
    }

    /// Loads the scheduler's state from its disk. If the disk is empty, starts with an empty state that is to
    /// be rebuilt from the stores' reports.
    fn load(&mut self) {
        let loaded =
            Cluster::load(self.disk.clone()).expect("the scheduler can read the state that it wrote");
        self.cluster = loaded.unwrap_or_else(|| Cluster::rebuilt(self.cluster.config()));
        self.cluster.set_options(self.options);
    }

    /// Kills the scheduler between two messages, and starts it again.
    pub fn restart(&mut self) {
        self.save();
        self.load();
        self.timestamp_lead_ms += AHEAD_MS;
    }

    /// Stops the scheduler, copies its disk, and starts it again.
    pub fn take_backup(&mut self, now_ms: u64) {
        self.save();
        self.backup = Some(self.disk.clone());
        self.restore(now_ms);
    }

    /// Restarts the scheduler from the backup of its disk, if one was taken.
    pub fn restore(&mut self, now_ms: u64) {
        if let Some(copy) = self.backup.clone() {
            self.restart_from(copy, now_ms);
        }
    }

    /// Restarts the scheduler from an empty disk.
    pub fn rebuild(&mut self, now_ms: u64) {
        self.restart_from(PersistedPairs::new(), now_ms);
    }

    fn restart_from(&mut self, disk: PersistedPairs, now_ms: u64) {
        (self.disk, self.restored_ms) = (disk, Some(now_ms));
        self.load();
    }

    /// Moves the scheduler's clock forward to the time in its latest timestamps, so that locks can expire
    /// again.
    ///
    /// A restarted scheduler issues timestamps that are ahead of its clock, to avoid repeating one. The time
    /// in those timestamps does not advance until the clock has caught up. Lock TTLs are measured with
    /// timestamps, so no lock would expire during that wait.
    pub fn catch_up_clock(&mut self) {
        self.clock_offset_ms = self.timestamp_lead_ms;
    }

    /// Returns all known regions, in key order.
    pub fn regions(&self) -> Vec<RegionInfo> {
        self.cluster.scan_regions(b"", b"", usize::MAX).into_iter().flatten().cloned().collect()
    }

    /// Returns the key ranges whose leaders have missed two heartbeats.
    pub fn leaderless_ranges(&self, now_ms: u64) -> Vec<(Bytes, Bytes)> {
        self.cluster.leaderless_ranges(now_ms, 2 * self.heartbeat_ms)
    }

    /// Allocates an id.
    pub fn alloc_id(&mut self) -> u64 {
        self.cluster.alloc_id()
    }

    /// Handles a message and saves the changes. Returns the response, if there is one.
    pub fn handle(&mut self, message: SchedulerMsg, now_ms: u64) -> Option<SchedulerMsg> {
        let reply = self.respond_to(message, now_ms);
        self.save();
        reply
    }

    /// Returns the region that holds `key`, or the keys just below it if `below` is set.
    pub fn find_region(&self, key: &[u8], below: bool) -> Option<RegionInfo> {
        let at = self.cluster.region_at(key).ok()?;
        if below && at.region.start_key == key { self.cluster.region_before(key).ok() } else { Some(at) }
            .cloned()
    }

    /// Lets the simulated scheduler handle `message`, which comes from a store or a client, at the time
    /// `now_ms`. Returns the scheduler's response, if there is one.
    fn respond_to(&mut self, message: SchedulerMsg, now_ms: u64) -> Option<SchedulerMsg> {
        if !self.has_recovered(now_ms)
            && !matches!(message, SchedulerMsg::Where { .. } | SchedulerMsg::Find { .. })
        {
            return None;
        }
        match message {
            SchedulerMsg::Heartbeat { from: to, info } => {
                let (region, leader) = (info.region.clone(), info.leader?);
                // An error means that the heartbeat is stale: a newer one has already been accepted.
                self.cluster.region_heartbeat(info).ok()?;
                self.cluster.record_region_heartbeat(region.id, self.heartbeat_ms, now_ms);
                let instruction = self.cluster.instruct(region.id, now_ms)?;
                Some(SchedulerMsg::Instruct { to, region, leader, instruction })
            }
            SchedulerMsg::Alive { store_id } => {
                let stats = StoreStats { store_id, capacity: DISK, available: DISK, ..StoreStats::default() };
                let response = self.cluster.store_heartbeat(stats, now_ms);
                response.expect("all stores have registered");
                self.cluster.balance(now_ms);
                None
            }
            SchedulerMsg::AskSplit { from: to, region, leader, keys } => {
                let split = self.alloc_split_ids(&region, keys, false)?;
                Some(SchedulerMsg::SplitIds { to, region, leader, split })
            }
            SchedulerMsg::IsMember { from: to, region_id, peer } => {
                let known_region = &self.cluster.region(region_id).ok()?.region;
                let since = known_region.region_epoch.unwrap_or_default();
                let is_member = known_region.peers.iter().any(|member| member.id == peer.id);
                (!is_member).then_some(SchedulerMsg::Gone { to, region_id, peer_id: peer.id, since })
            }
            SchedulerMsg::Where { client, key, below } => {
                Some(SchedulerMsg::There { client, info: self.find_region(&key, below) })
            }
            SchedulerMsg::Now { txn_client, request_seq } => {
                Some(SchedulerMsg::Timestamp { txn_client, request_seq, ts: self.alloc_timestamp(now_ms)? })
            }
            SchedulerMsg::AskCommitTs { from: to, request } => {
                Some(SchedulerMsg::CommitTs { to, request, ts: Some(self.alloc_timestamp(now_ms)?) })
            }
            SchedulerMsg::Find { txn_client, request_seq, key } => {
                Some(SchedulerMsg::Found { txn_client, request_seq, info: self.find_region(&key, false) })
            }
            SchedulerMsg::SplitIds { .. }
            | SchedulerMsg::Gone { .. }
            | SchedulerMsg::There { .. }
            | SchedulerMsg::Instruct { .. }
            | SchedulerMsg::Timestamp { .. }
            | SchedulerMsg::CommitTs { .. }
            | SchedulerMsg::Found { .. } => None,
        }
    }

    fn alloc_timestamp(&mut self, now_ms: u64) -> Option<u64> {
        let time_ms = self.time_ms(now_ms);
        let timestamp = self.cluster.timestamp(1, time_ms).ok()?;
        Some(((timestamp.physical as u64) << LOGICAL_BITS) + timestamp.logical as u64)
    }

    /// Allocates ids for the new regions and peers of a split of `region` at `keys`, and returns the split
    /// command. If `right_derive` is set, the rightmost part keeps the region's id. Returns `None` if the
    /// scheduler rejects the split.
    pub fn alloc_split_ids(
        &mut self,
        region: &Region,
        keys: Vec<Bytes>,
        right_derive: bool,
    ) -> Option<Split> {
        let ids = self.cluster.ask_split(region, keys.len() as u32).ok()?;
        let cut = |(key, ids): (Bytes, proto::pdpb::SplitId)| Cut {
            key,
            region_id: ids.new_region_id,
            peer_ids: ids.new_peer_ids,
        };
        Some(Split { cuts: keys.into_iter().zip(ids).map(cut).collect(), right_derive })
    }

    /// Returns whether a scheduler that was restored from a backup or an empty disk has heard from enough
    /// stores to allocate ids and timestamps and to make decisions. Always true if it was never restored.
    pub fn has_recovered(&mut self, now_ms: u64) -> bool {
        let Some(age_ms) = self.restored_ms.map(|since_ms| now_ms - since_ms) else { return true };
        if let Some(status) = self.cluster.rebuild_status().filter(|_| age_ms >= CONFIRM_AFTER_MS)
            && status.reported.len() > status.awaited.len()
        {
            self.cluster.confirm_missing(&status.awaited).expect("the scheduler knows the awaited stores");
        }
        self.cluster.check_ready(age_ms).is_ok()
    }

    /// Returns the time that the scheduler puts into new timestamps, in milliseconds. Normally, this is the
    /// scheduler's clock.
    ///
    /// It can be later if the scheduler has restarted from a backup or an empty disk. Such a scheduler has
    /// forgotten which timestamps it issued. The stores tell it an upper bound on them, and it continues from
    /// that bound.
    fn time_ms(&mut self, now_ms: u64) -> u64 {
        let clock_ms = now_ms + self.clock_offset_ms;
        self.restored_ms.map_or(clock_ms, |since_ms| self.cluster.time_ms(clock_ms, now_ms - since_ms))
    }

    /// Handles a store's `report` of its state, from which the scheduler can detect that the store has lost
    /// data. Returns the response, or `None` while a restored scheduler is still waiting for other stores to
    /// report.
    pub fn on_report(&mut self, report: &ReportRequest, now_ms: u64) -> Option<ReportResponse> {
        let age_ms = now_ms - self.restored_ms.unwrap_or_default();
        let response = if !self.cluster.on_report(report, age_ms).expect("stores send valid reports") {
            Some(ReportResponse { needs_decisions: true, ..ReportResponse::default() })
        } else if self.has_recovered(now_ms) {
            let time_ms = self.time_ms(now_ms);
            Some(self.cluster.report_response(report, time_ms))
        } else {
            None
        };
        self.save();
        response
    }
}
