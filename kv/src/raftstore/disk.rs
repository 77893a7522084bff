//! Tracks the free disk space of this store, and of the stores that hold the other peers.
//!
//! A write that fails on a full disk stops the store, so a store avoids filling its disk. There are two
//! thresholds of free space. Each Raft message reports its sender's level (`disk_usage` in kvproto's
//! `RaftMessage`):
//!
//! | usage | free bytes | behavior of the store |
//! |---|---|---|
//! | `Normal` | at least `disk_reserve_bytes` | no restrictions |
//! | `AlmostFull` | less than `disk_reserve_bytes` | as a leader, rejects writes except deletions, generates no snapshots and transfers leadership to a peer with free space; keeps working as a follower |
//! | `AlreadyFull` | less than half of `disk_reserve_bytes` | rejects deletions too; drops entries and snapshots from leaders, as if they were lost; still responds to heartbeats and votes |
//!
//! Receiving or generating a snapshot never takes the free space below the lower threshold.
//!
//! The space between the thresholds is for entries that were proposed before the leader learned of
//! `AlmostFull`, and for deletions. The space below the lower threshold is for applying committed entries,
//! and for the engines' own files.
//!
//! An engine's next merge may need more space than that. The upper threshold is then raised to cover it (see
//! [`reserve_with_merges`]). The lower threshold stays, so that data can still be deleted.
//!
//! A leader accepts writes only while a majority has free space ([`super::peer::Peer`] checks [`PeerDiskUsages`]).
//! So full disks on a minority do not block the region: those peers lag, and catch up when they have space
//! again. If a majority has full disks, writes are rejected with an error, and everything else keeps working.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicI32, AtomicU64, Ordering};

use proto::disk_usage::DiskUsage;

use crate::engine::Engines;
use crate::snap::SnapFiles;

/// How often the free disk space is measured: once for every `disk_reserve_bytes / CHECKS_PER_RESERVE` bytes
/// that the store writes.
const CHECKS_PER_RESERVE: u64 = 32;

/// Classifies a disk with `free_bytes` left as `Normal`, `AlmostFull` or `AlreadyFull`. `reserve_bytes` is
/// the space that the store tries to keep free. `merge_bytes` is the free space that the storage engines need
/// for their next compactions of data files.
pub fn usage_with_merges(free_bytes: u64, reserve_bytes: u64, merge_bytes: u64) -> DiskUsage {
    if free_bytes < reserve_bytes / 2 {
        DiskUsage::AlreadyFull
    } else if free_bytes < reserve_with_merges(reserve_bytes, merge_bytes) {
        DiskUsage::AlmostFull
    } else {
        DiskUsage::Normal
    }
}

/// Returns how many bytes of disk space a store keeps free. With less free space, it rejects new data.
///
/// `reserve_bytes` is the configured reserve. `merge_bytes` is the space that the storage engines need for
/// their next LSM compactions. Compactions may use up to half of the reserve. If they need more, the result
/// grows by the excess, to `reserve_bytes / 2 + merge_bytes`.
///
/// Returns 0 if `reserve_bytes` is 0, which disables the check.
pub fn reserve_with_merges(reserve_bytes: u64, merge_bytes: u64) -> u64 {
    if reserve_bytes == 0 { 0 } else { reserve_bytes.max(merge_bytes.saturating_add(reserve_bytes / 2)) }
}

/// The monitor of the free space on the disk that holds a store's databases and snapshot files.
pub struct Disk {
    /// The store's directory of snapshot files, which is used here only to ask the file system for its free
    /// space. With `None`, the space is treated as unlimited.
    files: Option<Arc<dyn SnapFiles>>,
    /// The store's storage engines. They are asked how much disk space their next LSM compactions need, so
    /// that this space can be kept free.
    engines: Option<Engines>,
    reserve_bytes: u64,
    usage: AtomicI32,
    /// Bytes written since the free space was last measured.
    bytes_since_check: AtomicU64,
}

impl Default for Disk {
    /// Returns a monitor for a disk with unlimited space.
    fn default() -> Disk {
        Disk {
            files: None,
            engines: None,
            reserve_bytes: 0,
            usage: AtomicI32::new(DiskUsage::Normal.into()),
            bytes_since_check: AtomicU64::new(0),
        }
    }
}

impl Disk {
    /// Creates a monitor for the disk that holds `files`. The disk is `AlmostFull` when fewer than
    /// `reserve_bytes` are free. A reserve of 0 disables the monitor.
    pub fn new(files: Arc<dyn SnapFiles>, reserve_bytes: u64) -> Disk {
        let disk = Disk { files: Some(files), reserve_bytes, ..Disk::default() };
        disk.refresh_usage();
        disk
    }

    /// Makes this monitor also keep enough disk space free for `engines` to merge their table files (LSM
    /// compaction).
    #[must_use]
    pub fn with_engines(self, engines: Engines) -> Disk {
        let disk = Disk { engines: Some(engines), ..self };
        disk.refresh_usage();
        disk
    }

    /// Returns whether the disk was `Normal`, `AlmostFull` or `AlreadyFull` at the latest measurement.
    pub fn usage(&self) -> DiskUsage {
        DiskUsage::try_from(self.usage.load(Ordering::Relaxed)).unwrap_or_default()
    }

    /// Returns whether there is enough free space to accept writes from clients.
    pub fn has_room(&self) -> bool {
        self.usage() == DiskUsage::Normal
    }

    /// Returns whether the disk is so full that the store must drop entries and snapshots from leaders.
    pub fn is_full(&self) -> bool {
        self.usage() == DiskUsage::AlreadyFull
    }

    /// Returns the number of bytes that the store tries to keep free.
    pub fn reserve_bytes(&self) -> u64 {
        self.reserve_bytes
    }

    /// Records that `bytes` bytes were written, and measures the free space again once enough bytes have been
    /// written since the last measurement. With periodic measurements alone, a fast writer could fill the
    /// disk between two of them.
    pub fn on_written(&self, bytes: u64) {
        let bytes_since_check =
            self.bytes_since_check.fetch_add(bytes, Ordering::Relaxed).saturating_add(bytes);
        if bytes_since_check >= self.reserve_bytes / CHECKS_PER_RESERVE {
            self.refresh_usage();
        }
    }

    /// Asks the file system for its free space, and records whether the disk is `Normal`, `AlmostFull` or
    /// `AlreadyFull`. If the file system returns an error, the disk counts as `Normal`.
    pub fn refresh_usage(&self) {
        let Some(files) = self.files.as_ref().filter(|_| self.reserve_bytes > 0) else { return };
        self.bytes_since_check.store(0, Ordering::Relaxed);
        let merge_bytes =
            self.engines.as_ref().map_or(0, |engines| engines.raft.merge_bytes() + engines.kv.merge_bytes());
        let usage_of = |free| usage_with_merges(free, self.reserve_bytes, merge_bytes);
        let usage = files.free_bytes().map_or(DiskUsage::Normal, usage_of);
        let previous = self.usage.swap(usage.into(), Ordering::Relaxed);
        if previous != i32::from(usage) {
            let reserve = reserve_with_merges(self.reserve_bytes, merge_bytes);
            log::warn!("disk usage changed to {usage:?}; the store tries to keep {reserve} bytes free");
        }
    }
}

/// The disk usage that the other peers of a region have reported in their messages. Not persisted.
#[derive(Debug, Default)]
pub struct PeerDiskUsages(BTreeMap<u64, UsageReport>);

/// The latest disk usage that one peer has reported.
#[derive(Clone, Copy, Debug)]
struct UsageReport {
    usage: DiskUsage,
    /// The time at which the other peer's report of its disk usage arrived, in ticks of the local peer's
    /// clock.
    at: u64,
}

impl PeerDiskUsages {
    /// Records the disk usage that `peer_id` reported in a Raft message. `now` is the time of arrival, in
    /// ticks of the local peer's clock.
    pub fn record_usage(&mut self, peer_id: u64, usage: DiskUsage, now: u64) {
        self.0.insert(peer_id, UsageReport { usage, at: now });
    }

    /// Returns whether `peer_id` last reported that its disk is almost full or full.
    pub fn is_almost_full(&self, peer_id: u64) -> bool {
        self.0.get(&peer_id).is_some_and(|report| report.usage != DiskUsage::Normal)
    }

    /// Returns the disk usage that `peer_id` last reported, or `None` if there is no recent report. A report
    /// is recent if its age at the time `now` is below `ticks`. Both are measured in ticks of the local
    /// peer's clock.
    pub fn recent_usage(&self, peer_id: u64, now: u64, ticks: u64) -> Option<DiskUsage> {
        self.0.get(&peer_id).filter(|report| now.saturating_sub(report.at) < ticks).map(|report| report.usage)
    }

    /// Returns whether `peer_id` has recently reported that its disk has enough free space. A report is
    /// recent if its age at the time `now` is below `ticks`. Both are measured in ticks of the local peer's
    /// clock.
    pub fn has_room(&self, peer_id: u64, now: u64, ticks: u64) -> bool {
        self.recent_usage(peer_id, now, ticks) == Some(DiskUsage::Normal)
    }

    /// Returns whether the peer `peer_id` has recently reported that its disk has space for more log entries.
    /// A nearly full disk still counts, because a follower drops entries only when it reports `AlreadyFull`.
    ///
    /// A report is recent if it is less than `ticks` ticks old. `now` is the current time, in ticks of the
    /// local peer's clock.
    pub fn accepts_entries(&self, peer_id: u64, now: u64, ticks: u64) -> bool {
        let report = self.0.get(&peer_id).filter(|report| now.saturating_sub(report.at) < ticks);
        report.is_some_and(|report| report.usage != DiskUsage::AlreadyFull)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::snap::MemFiles;

    #[test]
    fn usage_thresholds_are_the_reserve_and_half_of_it() {
        let files = Arc::new(MemFiles::default());
        let disk = Disk::new(files.clone(), 1000);
        let usages = [
            (0, DiskUsage::AlreadyFull),
            (1000, DiskUsage::Normal),
            (999, DiskUsage::AlmostFull),
            (500, DiskUsage::AlmostFull),
            (499, DiskUsage::AlreadyFull),
            (2000, DiskUsage::Normal),
        ];
        for (free, usage) in usages {
            files.set_free_bytes(Some(free));
            disk.refresh_usage();
            assert_eq!(disk.usage(), usage, "{free} bytes are free");
        }
        let without_reserve = Disk::new(files.clone(), 0);
        files.set_free_bytes(Some(1));
        without_reserve.refresh_usage();
        assert!(without_reserve.has_room(), "no reserve");
    }

    #[test]
    fn large_merge_raises_only_the_almost_full_threshold() {
        let cases = [
            (1000, 500, DiskUsage::Normal),
            (1299, 800, DiskUsage::AlmostFull),
            (1300, 800, DiskUsage::Normal),
            (500, 800, DiskUsage::AlmostFull),
            (499, 800, DiskUsage::AlreadyFull),
        ];
        for (free, merge, usage) in cases {
            assert_eq!(usage_with_merges(free, 1000, merge), usage, "{free} free, a merge of {merge}");
        }
        assert_eq!(usage_with_merges(1, 0, 800), DiskUsage::Normal, "no reserve");
    }

    #[test]
    fn usage_is_refreshed_after_a_fraction_of_the_reserve_is_written() {
        let files = Arc::new(MemFiles::default());
        files.set_free_bytes(Some(2000));
        let disk = Disk::new(files.clone(), 320);
        files.set_free_bytes(Some(1));
        disk.on_written(4);
        disk.on_written(5);
        assert!(disk.has_room());
        disk.on_written(1);
        assert!(disk.is_full());
        files.set_free_bytes(Some(2000));
        disk.on_written(9);
        assert!(disk.is_full(), "counted anew");
    }

    #[test]
    fn peer_has_free_space_only_while_its_report_is_recent_and_normal() {
        let mut usages = PeerDiskUsages::default();
        assert!(!usages.has_room(2, 0, 10) && !usages.is_almost_full(2), "it has not spoken");
        usages.record_usage(2, DiskUsage::Normal, 5);
        usages.record_usage(3, DiskUsage::AlmostFull, 5);
        assert!(usages.has_room(2, 14, 10) && !usages.has_room(2, 15, 10));
        assert!(!usages.has_room(3, 5, 10) && usages.is_almost_full(3));
        usages.record_usage(3, DiskUsage::Normal, 20);
        assert!(usages.has_room(3, 20, 10) && !usages.is_almost_full(3));
    }
}
