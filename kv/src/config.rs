//! The raftstore's options. The defaults suit a small cluster on one machine.
//!
//! An option's name declares its unit (`_bytes`, `_ms`, `_ticks`), and its doc comment is its entry in
//! `docs/src/configuration.md`.

use serde::{Deserialize, Serialize};

use crate::snap::SnapLimits;

/// How reads are served.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ReadMode {
    /// Every read is an entry of the Raft log: the plainest way, and the one that the course starts from.
    Log,
    /// The leader asks a quorum whether it still leads (§6.4 of Ongaro's thesis), then reads locally.
    #[default]
    Index,
    /// The leader reads locally while its lease lasts, and asks a quorum otherwise.
    Lease,
}

/// The raftstore's options. A tick is `raft_base_tick_ms` long.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct RaftStoreConfig {
    /// The length of a tick, in milliseconds. Every option that ends in `_ticks` counts these.
    pub raft_base_tick_ms: u64,
    /// The ticks without a message from the leader after which a follower starts an election. Each timeout is
    /// random, between this value and twice this value.
    pub raft_election_timeout_ticks: u32,
    /// The ticks between a leader's heartbeats. It must be less than the election timeout.
    pub raft_heartbeat_ticks: u32,
    /// The maximum size of the entries in one append message. A single larger entry is still sent.
    pub raft_message_bytes_max: u64,
    /// The maximum number of unacknowledged append messages to one follower.
    pub raft_inflight_messages_max: usize,
    /// The maximum size of the unacknowledged entries sent to one follower.
    pub raft_inflight_bytes_max: u64,
    /// The maximum size of a leader's uncommitted entries. Further writes are rejected with `ServerIsBusy`.
    pub raft_uncommitted_bytes_max: u64,
    /// The maximum size of a region's committed entries that are queued to be applied. Further entries wait
    /// in the Raft log until the queue has room. If this limit is 1 MiB or less, they may not be queued until
    /// the next Raft tick.
    pub raft_unapplied_bytes_max: u64,
    /// The maximum size of one write. A larger write is rejected with `RaftEntryTooLarge`, and the client
    /// must split it.
    pub raft_entry_bytes_max: u64,
    /// The ticks between two checks of whether a Raft log should be compacted.
    pub raft_log_gc_ticks: u32,
    /// The leader compacts its Raft log when more than this many entries in the log have been replicated to
    /// all peers.
    pub raft_log_gc_threshold: u64,
    /// The leader compacts the first half of the log when it holds this many applied entries, even if a
    /// follower then needs a snapshot.
    pub raft_log_gc_count_limit: u64,
    /// The total size of the applied entries in a Raft log at which the leader discards the older half of the
    /// log. It does so even if a follower then needs a snapshot.
    pub raft_log_gc_bytes_limit: u64,
    /// The ticks without a write after which the leader compacts the whole log. It waits twelve times as long
    /// if a follower would then need a snapshot. With 0, an idle region keeps its log.
    pub raft_log_idle_ticks: u32,
    /// The size at which a Raft log is compacted even if the receiver of a snapshot still needs the entries
    /// after that snapshot. Choose more than a region writes while the largest snapshot is generated, sent
    /// and installed.
    pub raft_log_bytes_max: u64,
    /// The approximate size of the batches in which applied writes and range deletions go to the database.
    pub apply_batch_bytes_max: usize,
    /// The memory for recent log entries, shared by all regions. Older entries are read from disk.
    pub entry_cache_bytes_max: u64,
    /// The size of keys and values above which a region is split. 0 disables automatic splits.
    pub region_bytes_max: u64,
    /// The approximate size of the regions that an automatic split creates. It must not exceed
    /// `region_bytes_max`.
    pub region_split_bytes: u64,
    /// The ticks between two checks of whether a region has grown enough to be measured for a split.
    pub split_check_ticks: u32,
    /// The ticks between two consistency checks of a region, which read all of its data on every replica.
    /// Checks are less frequent if `consistency_check_bytes_per_second` requires it. With 0, this store
    /// starts no checks.
    pub consistency_check_ticks: u32,
    /// The average rate at which a store reads for consistency checks, over all of its regions. 0 means
    /// unlimited.
    pub consistency_check_bytes_per_second: u64,
    /// The ticks for which a leader waits to confirm that a membership change or a leader transfer is safe. A
    /// membership change is safe if a quorum will be alive after it. A transfer is safe if its target can
    /// take over. Without confirmation in time, the leader rejects the request. 0 disables the check.
    pub change_peer_probe_ticks: u32,
    /// The idle ticks after which a region hibernates, and stops its ticks and Raft heartbeats. With 0, no
    /// region that has a replica on this store hibernates.
    pub hibernate_ticks: u32,
    /// The ticks without a leader after which a peer asks the scheduler whether it is still a member.
    /// Hibernating leaders ask at the same interval.
    pub leader_missing_ticks: u32,
    /// The ticks without a message from a peer after which the leader reports it to the scheduler as down.
    pub peer_down_ticks: u32,
    /// The ticks between two scans for obsolete snapshot files.
    pub snap_gc_ticks: u32,
    /// The time after which an unused snapshot file is deleted, in milliseconds.
    pub snap_keep_ms: u64,
    /// The maximum number of snapshots that a store sends at a time.
    pub snap_sending_max: usize,
    /// The maximum number of snapshots that a store receives at a time.
    pub snap_receiving_max: usize,
    /// The maximum total size of a store's snapshot files. Beyond it, the store neither generates nor accepts
    /// snapshots. A single larger snapshot is still allowed.
    pub snap_bytes_max: u64,
    /// The interval between checks for disk space that a compaction can free, in milliseconds. With 0, the
    /// store compacts only on request, and as a side effect of writes. This option and
    /// `compaction_garbage_percent` also apply to a standalone store.
    pub compaction_check_ms: u64,
    /// A table file of the database is compacted when at least this percentage of its data is deleted or
    /// overwritten. A lower value frees more disk space, but rewrites more live data.
    pub compaction_garbage_percent: u64,
    /// The ticks between a store's heartbeats to the scheduler. The interval must stay well below the
    /// scheduler's `--store-dead-after`.
    pub store_heartbeat_ticks: u32,
    /// The ticks between the heartbeats that a region's leader sends to the scheduler.
    pub region_heartbeat_ticks: u32,
    /// The protocol for linearizable reads. With `"log"`, every read is a Raft entry. With `"index"`, the
    /// leader confirms its leadership with a quorum and then reads locally. With `"lease"`, it skips that
    /// confirmation while its lease is valid, which assumes that clock rates differ by at most 10 %, and that
    /// no hypervisor stops a clock.
    pub read_mode: ReadMode,
    /// The maximum number of messages that one FSM handles in a round of its poller.
    pub messages_per_round: usize,
    /// The maximum number of FSMs that a poller handles in one round.
    pub batch_size_max: usize,
    /// The maximum number of messages with data in a peer's mailbox. Further commands are rejected with
    /// `ServerIsBusy`. The limit for other messages is twice this value.
    pub mailbox_capacity: usize,
    /// The maximum size of the data in a peer's mailbox. Further commands are rejected with `ServerIsBusy`,
    /// and further entries are dropped and later resent. Heartbeats, votes and responses are exempt.
    pub mailbox_bytes_max: u64,
    /// The maximum size of the data that all peers together handle in one round. The rest waits for the next
    /// round.
    pub raft_round_bytes_max: u64,
    /// The maximum size of the entries that one region applies before other regions get their turn.
    pub apply_round_bytes_max: u64,
    /// The free disk space, in bytes, below which the store rejects writes. With less than half of this
    /// amount free, a follower accepts no entries either. 0 disables the check. This field cannot be set in
    /// the configuration file: the server copies its option `reserve_bytes` here.
    #[serde(skip)]
    pub disk_reserve_bytes: u64,
    /// The number of threads that run the Raft state machines and write their logs.
    pub store_pool_size: usize,
    /// The number of threads that apply committed entries.
    pub apply_pool_size: usize,
    /// The seed of the random election timeouts. Each peer mixes in its own id.
    pub seed: u64,
}

impl Default for RaftStoreConfig {
    fn default() -> RaftStoreConfig {
        RaftStoreConfig {
            raft_base_tick_ms: 100,
            raft_election_timeout_ticks: 10,
            raft_heartbeat_ticks: 2,
            raft_message_bytes_max: 1 << 20,
            raft_inflight_messages_max: 256,
            raft_inflight_bytes_max: 16 << 20,
            raft_uncommitted_bytes_max: 64 << 20,
            raft_unapplied_bytes_max: 32 << 20,
            raft_entry_bytes_max: 8 << 20,
            raft_log_gc_ticks: 50,
            raft_log_gc_threshold: 50,
            raft_log_gc_count_limit: 100_000,
            raft_log_gc_bytes_limit: 64 << 20,
            raft_log_idle_ticks: 100,
            raft_log_bytes_max: 1 << 30,
            apply_batch_bytes_max: 1 << 20,
            entry_cache_bytes_max: 64 << 20,
            region_bytes_max: 144 << 20,
            region_split_bytes: 96 << 20,
            split_check_ticks: 100,
            consistency_check_ticks: 3000,
            consistency_check_bytes_per_second: 1 << 20,
            change_peer_probe_ticks: 20,
            hibernate_ticks: 20,
            leader_missing_ticks: 3000,
            peer_down_ticks: 300,
            snap_gc_ticks: 600,
            snap_keep_ms: 60_000,
            snap_sending_max: 16,
            snap_receiving_max: 16,
            snap_bytes_max: 100 << 30,
            compaction_check_ms: 10_000,
            compaction_garbage_percent: 50,
            store_heartbeat_ticks: 20,
            region_heartbeat_ticks: 100,
            read_mode: ReadMode::default(),
            messages_per_round: 256,
            batch_size_max: 256,
            mailbox_capacity: 4096,
            mailbox_bytes_max: 32 << 20,
            raft_round_bytes_max: 8 << 20,
            apply_round_bytes_max: 4 << 20,
            disk_reserve_bytes: 0,
            store_pool_size: 1,
            apply_pool_size: 1,
            seed: 0,
        }
    }
}

/// The error for an invalid configuration. It lists every invalid option, and how to fix it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.join("\n"))]
pub struct InvalidConfig(pub Vec<String>);

/// Upper bound on the configurable size of a log entry, in bytes. An entry is sent in one message and copied
/// several times.
const ENTRY_BYTES_LIMIT: u64 = 256 << 20;
/// Upper bound on the election timeout, in milliseconds.
const ELECTION_MS_LIMIT: u64 = 3600 * 1000;
/// Upper bound on the size of a thread pool. More threads bring no benefit.
const POOL_SIZE_LIMIT: usize = 64;

impl RaftStoreConfig {
    /// Returns the limits for the snapshot manager that these options define.
    pub fn snap_limits(&self) -> SnapLimits {
        SnapLimits {
            sending_max: self.snap_sending_max,
            receiving_max: self.snap_receiving_max,
            bytes_max: self.snap_bytes_max,
            free_bytes_min: self.disk_reserve_bytes / 2,
        }
    }

    /// Validates each option, and the options' consistency with each other.
    ///
    /// # Errors
    /// [`InvalidConfig`], which lists every invalid option.
    pub fn validate(&self) -> Result<(), InvalidConfig> {
        let mut problems = self.zero_option_errors();
        problems.extend(self.election_problem());
        if self.raft_entry_bytes_max > ENTRY_BYTES_LIMIT {
            problems.push(format!(
                "raft_entry_bytes_max exceeds the limit of {ENTRY_BYTES_LIMIT} bytes: lower it"
            ));
        }
        problems.extend(self.too_small_size_errors());
        if !(1..=100).contains(&self.compaction_garbage_percent) {
            let percent = self.compaction_garbage_percent;
            problems.push(format!("compaction_garbage_percent is {percent}: it must be between 1 and 100"));
        }
        if self.raft_log_gc_count_limit < self.raft_log_gc_threshold {
            problems.push(format!(
                "raft_log_gc_count_limit is {}, below raft_log_gc_threshold ({}), so logs would be truncated \
                 even for followers that keep up: raise raft_log_gc_count_limit",
                self.raft_log_gc_count_limit, self.raft_log_gc_threshold
            ));
        }
        if self.region_bytes_max > 0 && self.region_split_bytes > self.region_bytes_max {
            problems.push(format!(
                "region_split_bytes is {}, more than region_bytes_max ({}), so a region that is too large \
                 could not be split: lower region_split_bytes",
                self.region_split_bytes, self.region_bytes_max
            ));
        }
        if self.raft_log_bytes_max < self.raft_log_gc_bytes_limit {
            problems.push(format!(
                "raft_log_bytes_max is {}, below raft_log_gc_bytes_limit ({}): raise raft_log_bytes_max. \
                 Otherwise a leader would delete log entries that a follower needs after the snapshot that \
                 it is receiving",
                self.raft_log_bytes_max, self.raft_log_gc_bytes_limit
            ));
        }
        for (name, size) in
            [("store_pool_size", self.store_pool_size), ("apply_pool_size", self.apply_pool_size)]
        {
            if size > POOL_SIZE_LIMIT {
                problems.push(format!("{name} is {size}, but the limit is {POOL_SIZE_LIMIT} threads"));
            }
        }
        if problems.is_empty() { Ok(()) } else { Err(InvalidConfig(problems)) }
    }

    /// Returns an error message for each size option, such as `mailbox_bytes_max`, that is too small to let a
    /// log entry of the largest allowed size (`raft_entry_bytes_max`) through.
    fn too_small_size_errors(&self) -> Vec<String> {
        let (entry, message) = (self.raft_entry_bytes_max, self.raft_message_bytes_max);
        if entry > ENTRY_BYTES_LIMIT {
            return Vec::new();
        }
        let limits = [
            ("mailbox_bytes_max", self.mailbox_bytes_max, entry.saturating_add(message)),
            ("raft_round_bytes_max", self.raft_round_bytes_max, entry),
            ("raft_uncommitted_bytes_max", self.raft_uncommitted_bytes_max, entry),
        ];
        let too_small = limits.into_iter().filter(|(_, limit, min)| *limit > 0 && limit < min);
        too_small
            .map(|(name, limit, min)| {
                format!(
                    "{name} is {limit}, too small for one entry of the largest allowed size \
                     (raft_entry_bytes_max is {entry}): set it to at least {min}, or lower \
                     raft_entry_bytes_max"
                )
            })
            .collect()
    }

    /// Returns the length of the leader lease (`ReadMode::Lease`) in ticks. The Raft library derives it from
    /// the election timeout, and subtracts a margin for clock drift.
    pub fn lease_ticks(&self) -> u32 {
        let election_ticks = self.raft_election_timeout_ticks;
        raft::Config { election_ticks, ..raft::Config::new(1) }.lease_ticks()
    }

    /// Returns the length of the leader lease in microseconds, counted from when a heartbeat is sent. After a
    /// heartbeat, followers grant no votes for [`RaftStoreConfig::vote_delay_ms`]. The lease lasts 90 % of
    /// that time, to allow for clock drift.
    pub fn lease_micros(&self) -> u64 {
        self.vote_delay_ms().saturating_mul(900)
    }

    /// Returns the time in milliseconds for which this store's peers are certain to grant no vote after a
    /// message from a leader. It is the election timeout minus one tick, because the first tick may come
    /// right after the message. The leases of leaders on other stores rely on this delay.
    pub fn vote_delay_ms(&self) -> u64 {
        u64::from(self.raft_election_timeout_ticks.saturating_sub(1)).saturating_mul(self.raft_base_tick_ms)
    }

    /// Returns whether the election timeout is long enough for a lease to last from one heartbeat to the
    /// next.
    pub fn allows_lease(&self) -> bool {
        u64::from(self.raft_election_timeout_ticks) >= self.election_ticks_for_lease()
    }

    /// Returns the shortest election timeout that allows lease reads, in ticks.
    fn election_ticks_for_lease(&self) -> u64 {
        // Allow one tick more than the heartbeats need, for their responses and for late ticks.
        ((u64::from(self.raft_heartbeat_ticks) + 1) * 10).div_ceil(9) + 1
    }

    /// Returns an error message if the election timeout is too short or too long.
    fn election_problem(&self) -> Option<String> {
        let (election, heartbeat) = (self.raft_election_timeout_ticks, self.raft_heartbeat_ticks);
        let election_ms = self.raft_base_tick_ms.saturating_mul(election.into());
        if election_ms > ELECTION_MS_LIMIT {
            return Some(format!(
                "the election timeout is more than an hour: {election} ticks (raft_election_timeout_ticks) \
                 of {} ms each (raft_base_tick_ms). A region could be without a leader for that long, so \
                 lower one of the two options",
                self.raft_base_tick_ms
            ));
        }
        if election <= heartbeat {
            return Some(format!(
                "raft_election_timeout_ticks is {election}, and must be more than raft_heartbeat_ticks \
                 ({heartbeat}), or followers start elections while the leader is alive. To fix the election \
                 timeout, set it to at least {}",
                heartbeat.saturating_mul(5).max(2)
            ));
        }
        let required_ticks = self.election_ticks_for_lease();
        (self.read_mode == ReadMode::Lease && !self.allows_lease()).then(|| {
            format!(
                "raft_election_timeout_ticks is {election}: set it to at least {required_ticks}, or set \
                 read_mode to \"index\". With the current value, a leader's lease lasts {} ticks, and \
                 expires before the next heartbeat renews it (raft_heartbeat_ticks is {heartbeat})",
                self.lease_ticks()
            )
        })
    }

    /// Returns an error message for each option that is 0 but must be positive.
    fn zero_option_errors(&self) -> Vec<String> {
        let must_be_positive = [
            ("raft_base_tick_ms", self.raft_base_tick_ms, "ticks would have no duration"),
            ("raft_heartbeat_ticks", self.raft_heartbeat_ticks.into(), "heartbeats would be sent nonstop"),
            ("snap_sending_max", self.snap_sending_max as u64, "no snapshot could ever be sent"),
            ("snap_receiving_max", self.snap_receiving_max as u64, "no snapshot could be received"),
            ("snap_bytes_max", self.snap_bytes_max, "there would be no space for snapshot files"),
            (
                "raft_message_bytes_max",
                self.raft_message_bytes_max,
                "every entry would be sent in a separate message",
            ),
            (
                "raft_inflight_messages_max",
                self.raft_inflight_messages_max as u64,
                "no entries would ever be sent",
            ),
            ("raft_inflight_bytes_max", self.raft_inflight_bytes_max, "no entries would ever be sent"),
            ("raft_uncommitted_bytes_max", self.raft_uncommitted_bytes_max, "writes could not be batched"),
            ("raft_unapplied_bytes_max", self.raft_unapplied_bytes_max, "no entries would ever be applied"),
            ("raft_entry_bytes_max", self.raft_entry_bytes_max, "every write would be rejected"),
            ("raft_log_gc_ticks", self.raft_log_gc_ticks.into(), "log compaction would run constantly"),
            ("raft_log_gc_threshold", self.raft_log_gc_threshold, "every follower would need snapshots"),
            ("raft_log_gc_bytes_limit", self.raft_log_gc_bytes_limit, "logs would be truncated constantly"),
            (
                "apply_batch_bytes_max",
                self.apply_batch_bytes_max as u64,
                "each applied entry would need its own database write",
            ),
            ("region_split_bytes", self.region_split_bytes, "a region would be split at every key"),
            ("split_check_ticks", self.split_check_ticks.into(), "region size checks would run nonstop"),
            (
                "leader_missing_ticks",
                self.leader_missing_ticks.into(),
                "peers would flood the scheduler with membership queries",
            ),
            ("peer_down_ticks", self.peer_down_ticks.into(), "every follower would be reported as down"),
            ("snap_gc_ticks", self.snap_gc_ticks.into(), "snapshot cleanup would run constantly"),
            ("snap_keep_ms", self.snap_keep_ms, "snapshots would be deleted before they are sent"),
            ("store_heartbeat_ticks", self.store_heartbeat_ticks.into(), "heartbeats would never pause"),
            ("region_heartbeat_ticks", self.region_heartbeat_ticks.into(), "heartbeats would never pause"),
            ("messages_per_round", self.messages_per_round as u64, "no message would ever be handled"),
            ("batch_size_max", self.batch_size_max as u64, "no region would ever be served"),
            ("mailbox_capacity", self.mailbox_capacity as u64, "every request would be rejected"),
            ("mailbox_bytes_max", self.mailbox_bytes_max, "every request would wait for the previous one"),
            (
                "raft_round_bytes_max",
                self.raft_round_bytes_max,
                "every message with log entries would need its own write to the Raft log",
            ),
            (
                "apply_round_bytes_max",
                self.apply_round_bytes_max,
                "a region would yield to the other regions after every message that it applies",
            ),
            ("store_pool_size", self.store_pool_size as u64, "no thread would run Raft for the regions"),
            ("apply_pool_size", self.apply_pool_size as u64, "no entries would ever be applied"),
        ];
        let zeros = must_be_positive.iter().filter(|(_, value, _)| *value == 0);
        zeros
            .map(|(name, _, consequence)| format!("{name} is 0, so {consequence}: set it to at least 1"))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn problems(change: impl FnOnce(&mut RaftStoreConfig)) -> Vec<String> {
        let mut config = RaftStoreConfig::default();
        change(&mut config);
        config.validate().err().map_or_else(Vec::new, |InvalidConfig(problems)| problems)
    }

    #[test]
    fn default_config_is_valid() {
        assert_eq!(problems(|_| {}), Vec::<String>::new());
    }

    #[test]
    fn invalid_tick_settings_are_rejected() {
        let errors = problems(|config| config.raft_election_timeout_ticks = 2);
        assert!(errors[0].contains("more than raft_heartbeat_ticks (2)"), "{errors:?}");
        assert!(errors[0].contains("at least 10"), "{errors:?}");
        assert_eq!(problems(|config| config.raft_base_tick_ms = 0).len(), 1);
        assert_eq!(problems(|config| config.raft_heartbeat_ticks = 0).len(), 1);
        assert_eq!(problems(|config| config.raft_election_timeout_ticks = 0).len(), 1);
        for overflow_errors in [
            problems(|config| config.raft_election_timeout_ticks = u32::MAX),
            problems(|config| config.raft_base_tick_ms = u64::MAX),
        ] {
            assert!(
                overflow_errors.len() == 1 && overflow_errors[0].contains("more than an hour"),
                "{overflow_errors:?}"
            );
        }
    }

    /// With lease reads, some combinations of election timeout and heartbeat interval leave too short a
    /// lease, and the Raft library rejects them when a peer starts. `validate` must reject exactly those
    /// combinations, with a message that says what to change.
    #[test]
    fn tick_settings_that_leave_too_short_a_lease_are_rejected() {
        for heartbeat in 1..30 {
            for election in heartbeat + 1..60 {
                let ticks = |read_mode| {
                    problems(|config| {
                        (config.raft_election_timeout_ticks, config.raft_heartbeat_ticks) =
                            (election, heartbeat);
                        config.read_mode = read_mode;
                    })
                };
                assert_eq!(ticks(ReadMode::Index), Vec::<String>::new());
                let errors = ticks(ReadMode::Lease);
                let raft = raft::Config {
                    election_ticks: election,
                    heartbeat_ticks: heartbeat,
                    check_quorum: true,
                    read_mode: raft::ReadMode::Lease,
                    ..raft::Config::new(1)
                };
                assert_eq!(errors.is_empty(), raft.validate().is_ok(), "{election} {heartbeat} {errors:?}");
            }
        }
        let errors = problems(|config| {
            (config.raft_election_timeout_ticks, config.read_mode) = (4, ReadMode::Lease);
        });
        assert!(errors[0].contains("lease lasts 2 ticks"), "{errors:?}");
        assert!(errors[0].contains("at least 5, or set read_mode to \"index\""), "{errors:?}");
        let lease_errors = |election| {
            problems(|config| {
                (config.raft_election_timeout_ticks, config.read_mode) = (election, ReadMode::Lease)
            })
        };
        assert_eq!(lease_errors(5), Vec::<String>::new());
    }

    #[test]
    fn byte_limits_smaller_than_one_entry_are_rejected() {
        for change in [
            (|config| config.mailbox_bytes_max = 8 << 20) as fn(&mut RaftStoreConfig),
            |config| config.raft_round_bytes_max = 4 << 20,
            |config| config.raft_entry_bytes_max = 10 << 20,
        ] {
            let errors = problems(change);
            assert!(errors.len() == 1 && errors[0].contains("too small for one entry"), "{errors:?}");
        }
    }

    #[test]
    fn validation_reports_all_problems_at_once() {
        let errors = problems(|config| {
            config.raft_inflight_messages_max = 0;
            config.mailbox_capacity = 0;
            config.store_pool_size = 1000;
            config.raft_log_gc_count_limit = 1;
            config.raft_entry_bytes_max = u64::MAX;
            config.raft_log_bytes_max = config.raft_log_gc_bytes_limit - 1;
        });
        assert_eq!(errors.len(), 6, "{errors:?}");
    }
}
