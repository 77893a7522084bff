//! The split check, which finds regions that have grown too large and requests their split.
//!
//! The leader periodically asks a worker to scan the region, if enough data has been written or deleted since
//! the last scan ([`Peer::on_split_check_tick`]). The worker computes the size and the split keys. The leader
//! then asks the scheduler for the ids of the new regions and peers. The split arrives later as an ordinary
//! admin command ([`super::split`]).
//!
//! The scan also runs if automatic splits are off, because the scheduler balances regions by their sizes.

use bytes::Bytes;

use crate::raftstore::context::StoreContext;
use crate::raftstore::msg::SizeFound;
use crate::raftstore::peer::Peer;
use crate::raftstore::task::SnapshotTask;
use crate::raftstore::ticker::PeerTick;

/// The minimum number of bytes written to a region that triggers a new scan of its size, if automatic splits
/// are off.
const RESCAN_BYTES_MIN: u64 = 8 << 20;

impl Peer {
    /// Schedules a scan of the region's size, if this peer is the leader and enough data has been written or
    /// deleted since the last scan.
    pub fn on_split_check_tick(&mut self, ctx: &StoreContext) {
        self.ticker.schedule(PeerTick::SplitCheck, &ctx.config);
        // A scan would slow a running bulk deletion down, and its result would be out of date at once.
        let is_deleting = self.size.take_bulk_deletion();
        let start = if is_deleting { Peer::start_growth_check } else { Peer::start_size_check };
        if self.is_leader() && !self.is_splitting() && !start(self, ctx) {
            // Repeat the request if the region is too large: the previous request or its split may have been
            // lost.
            self.ask_for_split(ctx);
        }
    }

    /// Schedules a scan of the region's size if one is due, and returns `true` in that case.
    pub(super) fn start_size_check(&mut self, ctx: &StoreContext) -> bool {
        // Deletions are counted when they are proposed, and a scan sees them only after they are applied.
        let (applied, last) = (self.get_store().applied_index(), self.raft_group.last_index());
        let is_rescan_due = ctx.placement.shows_sizes() && self.size.take_rescan(self.term(), applied, last);
        if is_rescan_due || (self.size.may_have_shrunk() && applied == last) {
            self.start_size_scan(ctx, 0)
        } else {
            self.start_growth_check(ctx)
        }
    }

    /// Like [`Peer::start_size_check`], but ignores deletions.
    fn start_growth_check(&mut self, ctx: &StoreContext) -> bool {
        let threshold = match ctx.config.region_bytes_max {
            0 => RESCAN_BYTES_MIN.max(self.size.bytes() / 4),
            limit => self.size.growth_threshold(limit),
        };
        self.start_size_scan(ctx, threshold)
    }

    /// Schedules a scan if the size is unknown, or if `threshold` bytes were written since the last scan.
    fn start_size_scan(&mut self, ctx: &StoreContext, threshold: u64) -> bool {
        if !self.size.maybe_begin_scan(threshold) {
            return false;
        }
        let (bytes_max, split_bytes) = match ctx.config.region_bytes_max {
            0 => (u64::MAX, u64::MAX),
            limit => (limit, ctx.config.region_split_bytes),
        };
        let (region, snapshot) = (self.region().clone(), ctx.engines.kv.snapshot());
        let task = SnapshotTask::MeasureRegion { region, snapshot, bytes_max, split_bytes };
        if ctx.schedulers.snapshot.schedule(task).is_err() {
            log::debug!("{} skips measuring its region's size, because the store is stopping", self.tag());
        }
        true
    }

    /// Records the result of a split check, and requests a split if the region is too large. `found` is
    /// `None` if the scan failed.
    pub fn on_split_check_result(&mut self, ctx: &StoreContext, found: Option<SizeFound>) {
        let version = self.region().region_epoch.unwrap_or_default().version;
        self.size.finish_scan(found.filter(|found| found.version == version));
        if self.is_leader() && !self.split_keys().is_empty() {
            log::info!(
                "leader {} finds that its region holds {} bytes, and requests a split into {} regions",
                self.tag(),
                self.size.bytes(),
                self.split_keys().len() + 1
            );
        }
        self.ask_for_split(ctx);
    }

    /// Returns the keys at which to split this region. Empty unless a split check has found the region too
    /// large.
    pub(super) fn split_keys(&self) -> &[Bytes] {
        self.size.split_keys(self.region().region_epoch.unwrap_or_default().version)
    }

    fn ask_for_split(&self, ctx: &StoreContext) {
        let (keys, limit) = (self.split_keys(), ctx.config.region_bytes_max);
        // A region of two parts lacks split keys only if one key's versions fill it. The store reports that.
        let two_parts = ctx.config.region_split_bytes.saturating_mul(2);
        let is_far_too_large = limit > 0 && self.size.measured_above(limit.max(two_parts)).is_some();
        if self.is_leader() && (!keys.is_empty() || is_far_too_large) {
            ctx.placement.ask_split(self.region().clone(), self.peer(), keys.to_vec());
        }
    }
}
