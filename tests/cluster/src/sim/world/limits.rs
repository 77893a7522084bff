//! Tables of store configuration limits, such as the mailbox capacity, with values that are low enough for a
//! short simulated run to reach them. To test another limit, add a row.

use kv::config::RaftStoreConfig;

/// One limit of [`RaftStoreConfig`].
pub struct Limit {
    /// The name of the configuration option.
    pub name: &'static str,
    /// The values from which a run picks at random, in the option's unit. A cluster can make progress with
    /// each of them.
    pub candidate_values: &'static [u64],
    setter: fn(&mut RaftStoreConfig, u64),
}

/// The store configuration options, such as `raft_log_gc_bytes_limit`, that the ungraded soak tests set at
/// random. Each entry lists the values to choose from. Graded tests mostly do not use this list: the options
/// that they vary have their own fields in a run's settings.
#[rustfmt::skip]
pub const LIMITS: &[Limit] = &[
    Limit { name: "raft_log_gc_bytes_limit", candidate_values: &[300, 2_000, 20_000], setter: |config, value| config.raft_log_gc_bytes_limit = value },
    Limit { name: "mailbox_capacity", candidate_values: &[8, 32, 256], setter: |config, value| config.mailbox_capacity = value as usize },
    Limit { name: "snap_sending_max", candidate_values: &[1, 2], setter: |config, value| config.snap_sending_max = value as usize },
    Limit { name: "snap_receiving_max", candidate_values: &[1, 2], setter: |config, value| config.snap_receiving_max = value as usize },
    Limit { name: "snap_bytes_max", candidate_values: &[64 << 10, 1 << 20], setter: |config, value| config.snap_bytes_max = value },
];

/// The store configuration limits that are measured in bytes. Their values are so low that a few writes of
/// some kilobytes reach them.
#[rustfmt::skip]
pub const BYTE_LIMITS: &[Limit] = &[
    Limit { name: "raft_uncommitted_bytes_max", candidate_values: &[4_000, 10_000], setter: |config, value| config.raft_uncommitted_bytes_max = value },
    Limit { name: "raft_unapplied_bytes_max", candidate_values: &[1, 200, 4_000], setter: |config, value| config.raft_unapplied_bytes_max = value },
    Limit { name: "raft_inflight_bytes_max", candidate_values: &[1, 200, 4_000], setter: |config, value| config.raft_inflight_bytes_max = value },
    Limit { name: "mailbox_bytes_max", candidate_values: &[8_000, 16_000], setter: |config, value| config.mailbox_bytes_max = value },
    Limit { name: "raft_round_bytes_max", candidate_values: &[4_000, 8_000], setter: |config, value| config.raft_round_bytes_max = value },
    Limit { name: "apply_round_bytes_max", candidate_values: &[1, 4_000], setter: |config, value| config.apply_round_bytes_max = value },
    Limit { name: "apply_batch_bytes_max", candidate_values: &[1, 4_000], setter: |config, value| config.apply_batch_bytes_max = value as usize },
];

/// Store configuration options that are never chosen at random, such as the maximum size of a log entry. A
/// test scenario that needs one of them sets it to a fixed value.
#[rustfmt::skip]
const SCENARIO_LIMITS: &[Limit] = &[
    Limit { name: "raft_entry_bytes_max", candidate_values: &[], setter: |config, value| config.raft_entry_bytes_max = value },
    Limit { name: "raft_log_bytes_max", candidate_values: &[], setter: |config, value| config.raft_log_bytes_max = value },
    Limit { name: "change_peer_probe_ticks", candidate_values: &[], setter: |config, value| config.change_peer_probe_ticks = value as u32 },
    Limit { name: "disk_reserve_bytes", candidate_values: &[], setter: |config, value| config.disk_reserve_bytes = value },
];

/// The limits that matter only when regions split and move.
#[rustfmt::skip]
const REGION_LIMITS: &[Limit] = &[
    Limit { name: "region_bytes_max", candidate_values: &[100, 300, 1_000], setter: |config, value| config.region_bytes_max = value },
    Limit { name: "region_split_bytes", candidate_values: &[50, 150, 500], setter: |config, value| config.region_split_bytes = value },
    Limit { name: "split_check_ticks", candidate_values: &[2, 5, 20], setter: |config, value| config.split_check_ticks = value as u32 },
    Limit { name: "consistency_check_ticks", candidate_values: &[5, 20, 40], setter: |config, value| config.consistency_check_ticks = value as u32 },
    Limit { name: "hibernate_ticks", candidate_values: &[5, 20], setter: |config, value| config.hibernate_ticks = value as u32 },
    Limit { name: "leader_missing_ticks", candidate_values: &[50, 100, 200], setter: |config, value| config.leader_missing_ticks = value as u32 },
];

/// Sets the limit `name` to `value`. Unknown names are ignored.
pub fn set_limit(config: &mut RaftStoreConfig, name: &str, value: u64) {
    if let Some(limit) = [LIMITS, BYTE_LIMITS, SCENARIO_LIMITS, REGION_LIMITS]
        .into_iter()
        .flatten()
        .find(|limit| limit.name == name)
    {
        (limit.setter)(config, value);
    }
}
