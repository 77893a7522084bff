//! The store options under which student code is tested.

use kv::config::{RaftStoreConfig, ReadMode};

/// Returns the store configuration for testing student code. It is the default configuration, with these
/// features turned off unless a test enables them:
///
/// - Periodic consistency checks, which the course does not describe. If enabled, they have no rate limit.
/// - The check that peers are responsive before a membership change or a leader transfer, which the course
///   does not describe either.
/// - Hibernation and lease reads.
pub fn course_config() -> RaftStoreConfig {
    RaftStoreConfig {
        consistency_check_ticks: 0,
        consistency_check_bytes_per_second: 0,
        change_peer_probe_ticks: 0,
        hibernate_ticks: 0,
        read_mode: ReadMode::Index,
        // The course has one rule for log compaction, and its runs keep unused snapshot files to their end.
        raft_log_idle_ticks: 0,
        snap_keep_ms: 4 * 3600 * 1000,
        ..RaftStoreConfig::default()
    }
}
