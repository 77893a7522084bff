//! The sensible range of every numeric option, and the warnings about values outside it.
//!
//! The ranges are wide: they catch a forgotten unit or a few extra zeros, and are not tuning advice. Values
//! that cannot work at all are rejected by [`Config::validate`].

use runtime::advice::RecommendedRange;
use runtime::units::Unit;

use super::Config;

/// Each option with its lowest and highest sensible value.
const RANGES: &[(&str, &str, &str)] = &[
    ("request_bytes_max", "1MiB", "1GiB"),
    ("requests_bytes_max", "8MiB", "64GiB"),
    ("answer_bytes_max", "64KiB", "1GiB"),
    ("answers_bytes_max", "16MiB", "64GiB"),
    ("writes_bytes_max", "1MiB", "16GiB"),
    ("writes_waiting_max", "16", "1000000"),
    ("request_timeout_ms", "500ms", "10m"),
    ("requests_per_connection_max", "8", "100000"),
    ("connections_max", "32", "1000000"),
    ("raft_queue_bytes_max", "1MiB", "4GiB"),
    ("reconnect_ms_max", "100ms", "1m"),
    ("snapshot_chunk_bytes", "16KiB", "64MiB"),
    ("reserve_bytes", "16MiB", "1TiB"),
    ("version_life_ms", "10s", "30d"),
    ("shutdown_grace_ms", "500ms", "10m"),
    ("raft_base_tick_ms", "10ms", "5s"),
    ("raft_election_timeout_ticks", "5", "200"),
    ("raft_heartbeat_ticks", "1", "40"),
    ("raft_message_bytes_max", "16KiB", "64MiB"),
    ("raft_inflight_messages_max", "4", "16384"),
    ("raft_inflight_bytes_max", "256KiB", "1GiB"),
    ("raft_uncommitted_bytes_max", "1MiB", "4GiB"),
    ("raft_unapplied_bytes_max", "1MiB", "4GiB"),
    ("raft_entry_bytes_max", "64KiB", "256MiB"),
    ("raft_log_gc_ticks", "5", "3000"),
    ("raft_log_gc_threshold", "10", "100000"),
    ("raft_log_gc_count_limit", "1000", "100000000"),
    ("raft_log_gc_bytes_limit", "1MiB", "16GiB"),
    ("raft_log_idle_ticks", "10", "36000"),
    ("raft_log_bytes_max", "16MiB", "1TiB"),
    ("apply_batch_bytes_max", "16KiB", "256MiB"),
    ("entry_cache_bytes_max", "1MiB", "64GiB"),
    ("region_bytes_max", "1MiB", "16GiB"),
    ("region_split_bytes", "512KiB", "16GiB"),
    ("split_check_ticks", "5", "6000"),
    ("consistency_check_ticks", "100", "10000000"),
    ("consistency_check_bytes_per_second", "64KiB", "10GiB"),
    ("change_peer_probe_ticks", "5", "600"),
    ("hibernate_ticks", "10", "36000"),
    ("leader_missing_ticks", "100", "100000"),
    ("peer_down_ticks", "20", "18000"),
    ("snap_gc_ticks", "10", "36000"),
    ("snap_keep_ms", "1m", "7d"),
    ("snap_sending_max", "1", "256"),
    ("snap_receiving_max", "1", "256"),
    ("snap_bytes_max", "256MiB", "16TiB"),
    ("compaction_check_ms", "1s", "1h"),
    ("compaction_garbage_percent", "10", "90"),
    ("store_heartbeat_ticks", "2", "50"),
    ("region_heartbeat_ticks", "10", "3000"),
    ("messages_per_round", "16", "65536"),
    ("batch_size_max", "8", "16384"),
    ("mailbox_capacity", "128", "1000000"),
    ("mailbox_bytes_max", "1MiB", "4GiB"),
    ("raft_round_bytes_max", "256KiB", "1GiB"),
    ("apply_round_bytes_max", "64KiB", "1GiB"),
    ("store_pool_size", "1", "32"),
    ("apply_pool_size", "1", "32"),
];

/// The options for which 0 turns a feature or a limit off.
const ZERO_IS_OFF: [&str; 9] = [
    "reserve_bytes",
    "compaction_check_ms",
    "raft_log_idle_ticks",
    "version_life_ms",
    "region_bytes_max",
    "consistency_check_ticks",
    "consistency_check_bytes_per_second",
    "change_peer_probe_ticks",
    "hibernate_ticks",
];

impl Config {
    /// Returns the recommended range of the numeric configuration option named `key`, with its unit and
    /// default. A value outside that range causes a warning. Returns `None` if the option has no recommended
    /// range.
    pub fn recommended_range(key: &str) -> Option<RecommendedRange> {
        let (_, low, high) = RANGES.iter().find(|(name, ..)| *name == key)?;
        let (unit, default) = (Unit::of_option(key), Config::default().numeric_option(key)?);
        let range = unit.parse(low).ok()?..=unit.parse(high).ok()?;
        Some(RecommendedRange { unit, default, range, allows_zero: ZERO_IS_OFF.contains(&key) })
    }

    /// Returns a warning for each option whose value is outside its recommended range.
    pub fn warnings(&self) -> Vec<String> {
        let tick_ms = self.raftstore.raft_base_tick_ms;
        let warning = |key: &str| {
            let (recommended, value) = (Config::recommended_range(key)?, self.numeric_option(key)?);
            let warning = recommended.warning(key, value)?;
            let ticks = value.checked_div(tick_ms).filter(|ticks| recommended.range.contains(ticks));
            Some(match ticks.filter(|_| recommended.unit == Unit::Ticks) {
                Some(ticks) => format!("{warning}; it counts ticks, and {value} ms are {ticks} ticks"),
                None => warning,
            })
        };
        RANGES.iter().filter_map(|(key, ..)| warning(key)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_listed_key_is_an_option_with_a_valid_range() {
        for key in RANGES.iter().map(|(key, ..)| key).chain(&ZERO_IS_OFF) {
            assert!(
                Config::recommended_range(key).is_some_and(|recommended| !recommended.range.is_empty()),
                "{key}"
            );
        }
    }
}
