//! What an operator can set, with units in the names. Defaults suit a small cluster on one machine.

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
    /// Length of a tick, in milliseconds.
    pub raft_base_tick_ms: u64,
    /// Ticks without a word from the leader before a follower campaigns; each wait is drawn between this and twice this.
    pub raft_election_timeout_ticks: u32,
    /// Ticks between a leader's heartbeats.
    pub raft_heartbeat_ticks: u32,
    /// Longest append message, in bytes; one entry always fits.
    pub raft_message_bytes_max: u64,
    /// Appends to one follower that may be under way.
    pub raft_inflight_messages_max: usize,
    /// The same in bytes of their entries.
    pub raft_inflight_bytes_max: u64,
    /// Bytes of entries that a leader takes before they are committed; further commands are refused.
    pub raft_uncommitted_bytes_max: u64,
    /// Bytes of committed entries that wait to be applied; further ones wait in the log. With a MiB or less, they may wait for a tick.
    pub raft_unapplied_bytes_max: u64,
    /// A larger command is refused, in bytes.
    pub raft_entry_bytes_max: u64,
    /// Ticks between two looks at the length of the log.
    pub raft_log_gc_ticks: u32,
    /// Compact once all followers have so many entries more than the first.
    pub raft_log_gc_threshold: u64,
    /// Compact the first half of the log when it holds so many applied entries, even if a follower still needs them.
    pub raft_log_gc_count_limit: u64,
    /// The same by size, in bytes.
    pub raft_log_gc_bytes_limit: u64,
    /// A log that is longer is cut whoever needs it, in bytes: also under a snapshot that is on its way, and that the log behind it is
    /// kept for until then. Long enough for what is written while the largest snapshot travels and is installed.
    pub raft_log_bytes_max: u64,
    /// Applied entries are written in batches of about so many bytes of keys and values, and so are the deletions of a range.
    pub apply_batch_bytes_max: usize,
    /// Entries kept in memory for all regions together, in bytes.
    pub entry_cache_bytes_max: u64,
    /// A region with more data than this is split, in bytes of keys and values; 0: never.
    pub region_bytes_max: u64,
    /// Into parts of about so many bytes.
    pub region_split_bytes: u64,
    /// Ticks between two looks at whether a region is worth measuring.
    pub split_check_ticks: u32,
    /// Ticks between two consistency checks of a region, which read all of its data on every replica; 0: this
    /// store starts none. Checks are less frequent if `consistency_check_bytes_per_second` requires it.
    pub consistency_check_ticks: u32,
    /// Average number of bytes per second that a store reads for consistency checks, over all of its regions;
    /// 0: unlimited.
    pub consistency_check_bytes_per_second: u64,
    /// Ticks for which a leader waits for proof that a quorum will be alive after a membership change, before
    /// it rejects the change; 0: changes are proposed without that proof.
    pub change_peer_probe_ticks: u32,
    /// A region that was idle for so many ticks sleeps, and costs nothing until it is needed; 0: never. After a leader's store has died,
    /// the first request to such a region waits for an election.
    pub hibernate_ticks: u32,
    /// A peer without a leader for so many ticks asks the scheduler whether it is still a member.
    pub leader_missing_ticks: u32,
    /// A leader tells the scheduler of a member that has been silent for so many ticks.
    pub peer_down_ticks: u32,
    /// Ticks between two looks at left-over snapshot files.
    pub snap_gc_ticks: u32,
    /// A snapshot file that nobody came for is deleted after so many milliseconds.
    pub snap_keep_ms: u64,
    /// Snapshots that may be sent at once.
    pub snap_sending_max: usize,
    /// Snapshots that may be received at once.
    pub snap_receiving_max: usize,
    /// All snapshot files together, in bytes.
    pub snap_bytes_max: u64,
    /// Ticks between heartbeats of a store to the scheduler.
    pub store_heartbeat_ticks: u32,
    /// Ticks between heartbeats of a region to the scheduler.
    pub region_heartbeat_ticks: u32,
    /// How reads are served.
    pub read_mode: ReadMode,
    /// Messages that an FSM handles in one round.
    pub messages_per_round: usize,
    /// FSMs that a poller handles in one round.
    pub batch_size_max: usize,
    /// Messages with data that may wait at one peer before commands are refused; of others, twice as many.
    pub mailbox_capacity: usize,
    /// Bytes of data that may wait at one peer before commands are refused.
    pub mailbox_bytes_max: u64,
    /// Bytes of data that all peers of a round take together; the rest waits for the next round.
    pub raft_round_bytes_max: u64,
    /// Bytes that one region applies in a round before others have their turn.
    pub apply_round_bytes_max: u64,
    /// Writes are refused while the disk has less room than this, in bytes, and entries of a leader below half of it; 0: never.
    /// Not an option by itself: it is the server's `reserve_bytes`.
    #[serde(skip)]
    pub disk_reserve_bytes: u64,
    /// Threads for the Raft side.
    pub store_pool_size: usize,
    /// Threads for the apply side.
    pub apply_pool_size: usize,
    /// Seed of the election timeouts; each peer mixes in its own id.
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
            raft_log_bytes_max: 1 << 30,
            apply_batch_bytes_max: 1 << 20,
            entry_cache_bytes_max: 64 << 20,
            region_bytes_max: 144 << 20,
            region_split_bytes: 96 << 20,
            split_check_ticks: 100,
            consistency_check_ticks: 3000,
            consistency_check_bytes_per_second: 1 << 20,
            change_peer_probe_ticks: 20,
            hibernate_ticks: 0,
            leader_missing_ticks: 3000,
            peer_down_ticks: 300,
            snap_gc_ticks: 600,
            snap_keep_ms: 4 * 3600 * 1000,
            snap_sending_max: 16,
            snap_receiving_max: 16,
            snap_bytes_max: 100 << 30,
            store_heartbeat_ticks: 20,
            region_heartbeat_ticks: 100,
            read_mode: ReadMode::Index,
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

/// Options that cannot work. Lists all of them, each with what to do about it.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}", .0.join("\n"))]
pub struct InvalidConfig(pub Vec<String>);

/// Largest entry that a store takes, in bytes: it travels in one message, and is copied several times on its way.
const ENTRY_BYTES_LIMIT: u64 = 256 << 20;
/// Longest election timeout, in milliseconds.
const ELECTION_MS_LIMIT: u64 = 3600 * 1000;
/// More threads than this have never helped.
const POOL_SIZE_LIMIT: usize = 64;

impl RaftStoreConfig {
    /// How much may go on with snapshots at once.
    pub fn snap_limits(&self) -> SnapLimits {
        SnapLimits {
            sending_max: self.snap_sending_max,
            receiving_max: self.snap_receiving_max,
            bytes_max: self.snap_bytes_max,
            free_bytes_min: self.disk_reserve_bytes / 2,
        }
    }

    /// Checks that the options make sense, each alone and together.
    ///
    /// # Errors
    /// [`InvalidConfig`] names every option that does not.
    pub fn validate(&self) -> Result<(), InvalidConfig> {
        let mut problems = self.zeros();
        problems.extend(self.election_problem());
        if self.raft_entry_bytes_max > ENTRY_BYTES_LIMIT {
            problems.push(format!("raft_entry_bytes_max is more than {ENTRY_BYTES_LIMIT}: lower it"));
        }
        problems.extend(self.misfits());
        if self.raft_log_gc_count_limit < self.raft_log_gc_threshold {
            problems.push(format!(
                "raft_log_gc_count_limit is {}, below raft_log_gc_threshold ({}), so every log would be cut off under \
                 followers that keep up: raise it",
                self.raft_log_gc_count_limit, self.raft_log_gc_threshold
            ));
        }
        if self.region_bytes_max > 0 && self.region_split_bytes > self.region_bytes_max {
            problems.push(format!(
                "region_split_bytes is {}, more than region_bytes_max ({}), so a region that is too large could not be cut: lower it",
                self.region_split_bytes, self.region_bytes_max
            ));
        }
        if self.raft_log_bytes_max < self.raft_log_gc_bytes_limit {
            problems.push(format!(
                "raft_log_bytes_max is {}, below raft_log_gc_bytes_limit ({}), so no log would be kept behind a snapshot: raise it",
                self.raft_log_bytes_max, self.raft_log_gc_bytes_limit
            ));
        }
        for (name, size) in
            [("store_pool_size", self.store_pool_size), ("apply_pool_size", self.apply_pool_size)]
        {
            if size > POOL_SIZE_LIMIT {
                problems.push(format!("{name} is {size}: {POOL_SIZE_LIMIT} threads are the most"));
            }
        }
        if problems.is_empty() { Ok(()) } else { Err(InvalidConfig(problems)) }
    }

    /// Complaints about limits in bytes into which a single entry does not fit, with the message around it.
    fn misfits(&self) -> Vec<String> {
        let (entry, message) = (self.raft_entry_bytes_max, self.raft_message_bytes_max);
        if entry > ENTRY_BYTES_LIMIT {
            return Vec::new();
        }
        let limits = [
            ("mailbox_bytes_max", self.mailbox_bytes_max, entry.saturating_add(message)),
            ("raft_round_bytes_max", self.raft_round_bytes_max, entry),
            ("raft_uncommitted_bytes_max", self.raft_uncommitted_bytes_max, entry),
        ];
        let misfits = limits.into_iter().filter(|(_, limit, least)| *limit > 0 && limit < least);
        misfits
            .map(|(name, limit, least)| {
                format!(
                    "{name} is {limit}, too little for one entry of raft_entry_bytes_max ({entry}): make it at least {least}, or \
                     lower raft_entry_bytes_max"
                )
            })
            .collect()
    }

    /// For how many ticks a leader trusts what a quorum has promised (`ReadMode::Lease`): Raft's own bound.
    pub fn lease_ticks(&self) -> u32 {
        let election_ticks = self.raft_election_timeout_ticks;
        raft::Config { election_ticks, ..raft::Config::new(1) }.lease_ticks()
    }

    /// For how long, in microseconds from the sending of a heartbeat: an election timeout less one tick, as nobody knows when a
    /// voter's next tick comes, and less a tenth, for clocks that are faster than ours.
    pub fn lease_micros(&self) -> u64 {
        let ticks = u64::from(self.raft_election_timeout_ticks.saturating_sub(1));
        ticks.saturating_mul(self.raft_base_tick_ms).saturating_mul(900)
    }

    /// A complaint about an election timeout that is too short, or endless.
    fn election_problem(&self) -> Option<String> {
        let (election, heartbeat) = (self.raft_election_timeout_ticks, self.raft_heartbeat_ticks);
        let election_ms = self.raft_base_tick_ms.saturating_mul(election.into());
        if election_ms > ELECTION_MS_LIMIT {
            return Some(format!(
                "an election timeout of {election} ticks (raft_election_timeout_ticks) of {} ms (raft_base_tick_ms) is more than an \
                 hour, for which a region would be without a leader: lower them",
                self.raft_base_tick_ms
            ));
        }
        if election <= heartbeat {
            return Some(format!(
                "raft_election_timeout_ticks is {election}, and must be more than raft_heartbeat_ticks ({heartbeat}), or \
                 followers campaign against a live leader: make it at least {}",
                heartbeat.saturating_mul(5).max(2)
            ));
        }
        // A tick more than the heartbeats need: that is for their answers, and for ticks that come late.
        let enough = u64::from(heartbeat).saturating_add(1).saturating_mul(10).div_ceil(9) + 1;
        (self.read_mode == ReadMode::Lease && u64::from(election) < enough).then(|| {
            format!(
                "raft_election_timeout_ticks is {election}, which leaves leases of {} ticks, and heartbeats renew them every \
                 raft_heartbeat_ticks ({heartbeat}) at best: make it at least {enough}, or set read_mode to \"index\"",
                self.lease_ticks()
            )
        })
    }

    /// Complaints about options that are 0 and must not be.
    fn zeros(&self) -> Vec<String> {
        let positive = [
            ("raft_base_tick_ms", self.raft_base_tick_ms, "time would stand still"),
            ("raft_heartbeat_ticks", self.raft_heartbeat_ticks.into(), "a leader would flood its followers"),
            ("snap_sending_max", self.snap_sending_max as u64, "a follower that lags would never catch up"),
            ("snap_receiving_max", self.snap_receiving_max as u64, "a peer that lags would never catch up"),
            ("snap_bytes_max", self.snap_bytes_max, "no snapshot would have room"),
            ("raft_message_bytes_max", self.raft_message_bytes_max, "every entry would travel alone"),
            (
                "raft_inflight_messages_max",
                self.raft_inflight_messages_max as u64,
                "nothing would ever be sent",
            ),
            ("raft_inflight_bytes_max", self.raft_inflight_bytes_max, "nothing would ever be sent"),
            ("raft_uncommitted_bytes_max", self.raft_uncommitted_bytes_max, "writes would go one by one"),
            ("raft_unapplied_bytes_max", self.raft_unapplied_bytes_max, "nothing would ever be applied"),
            ("raft_entry_bytes_max", self.raft_entry_bytes_max, "every write would be refused"),
            ("raft_log_gc_ticks", self.raft_log_gc_ticks.into(), "the log would be looked at all the time"),
            ("raft_log_gc_threshold", self.raft_log_gc_threshold, "every follower would need snapshots"),
            ("raft_log_gc_bytes_limit", self.raft_log_gc_bytes_limit, "every log would be cut off at once"),
            ("apply_batch_bytes_max", self.apply_batch_bytes_max as u64, "each entry would be written alone"),
            ("region_split_bytes", self.region_split_bytes, "a region would be cut at each of its keys"),
            ("split_check_ticks", self.split_check_ticks.into(), "regions would be looked at all the time"),
            ("leader_missing_ticks", self.leader_missing_ticks.into(), "the scheduler would be flooded"),
            ("peer_down_ticks", self.peer_down_ticks.into(), "every follower would be down"),
            ("snap_gc_ticks", self.snap_gc_ticks.into(), "snapshot files would be looked at all the time"),
            ("snap_keep_ms", self.snap_keep_ms, "snapshots would be deleted before they are sent"),
            ("store_heartbeat_ticks", self.store_heartbeat_ticks.into(), "the scheduler would be flooded"),
            ("region_heartbeat_ticks", self.region_heartbeat_ticks.into(), "the scheduler would be flooded"),
            ("messages_per_round", self.messages_per_round as u64, "no message would ever be handled"),
            ("batch_size_max", self.batch_size_max as u64, "no region would ever be served"),
            ("mailbox_capacity", self.mailbox_capacity as u64, "every request would be refused"),
            ("mailbox_bytes_max", self.mailbox_bytes_max, "every request would wait for the one before"),
            (
                "raft_round_bytes_max",
                self.raft_round_bytes_max,
                "every message would have a round of its own",
            ),
            (
                "apply_round_bytes_max",
                self.apply_round_bytes_max,
                "every message would have a round of its own",
            ),
            ("store_pool_size", self.store_pool_size as u64, "no region would ever be served"),
            ("apply_pool_size", self.apply_pool_size as u64, "nothing would ever be applied"),
        ];
        let zeros = positive.iter().filter(|(_, value, _)| *value == 0);
        zeros.map(|(name, _, why)| format!("{name} is 0, and {why}: make it at least 1")).collect()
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
    fn the_defaults_are_fine() {
        assert_eq!(problems(|_| {}), Vec::<String>::new());
    }

    #[test]
    fn impossible_ticks_are_refused() {
        let told = problems(|config| config.raft_election_timeout_ticks = 2);
        assert!(told[0].contains("more than raft_heartbeat_ticks (2)"), "{told:?}");
        assert!(told[0].contains("at least 10"), "{told:?}");
        assert_eq!(problems(|config| config.raft_base_tick_ms = 0).len(), 1);
        assert_eq!(problems(|config| config.raft_heartbeat_ticks = 0).len(), 1);
        assert_eq!(problems(|config| config.raft_election_timeout_ticks = 0).len(), 1);
        for endless in [
            problems(|config| config.raft_election_timeout_ticks = u32::MAX),
            problems(|config| config.raft_base_tick_ms = u64::MAX),
        ] {
            assert!(endless.len() == 1 && endless[0].contains("more than an hour"), "{endless:?}");
        }
    }

    /// Told here with what to do about it, and by Raft, when a peer begins, of just the same.
    #[test]
    fn ticks_that_leave_nothing_of_a_lease_are_refused() {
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
                let told = ticks(ReadMode::Lease);
                let raft = raft::Config {
                    election_ticks: election,
                    heartbeat_ticks: heartbeat,
                    check_quorum: true,
                    read_mode: raft::ReadMode::Lease,
                    ..raft::Config::new(1)
                };
                assert_eq!(told.is_empty(), raft.validate().is_ok(), "{election} {heartbeat} {told:?}");
            }
        }
        let told = problems(|config| {
            (config.raft_election_timeout_ticks, config.read_mode) = (4, ReadMode::Lease);
        });
        assert!(told[0].contains("leases of 2 ticks"), "{told:?}");
        assert!(told[0].contains("at least 5, or set read_mode to \"index\""), "{told:?}");
        let enough = |election| {
            problems(|config| {
                (config.raft_election_timeout_ticks, config.read_mode) = (election, ReadMode::Lease)
            })
        };
        assert_eq!(enough(5), Vec::<String>::new());
    }

    #[test]
    fn an_entry_fits_into_every_limit() {
        for change in [
            (|config| config.mailbox_bytes_max = 8 << 20) as fn(&mut RaftStoreConfig),
            |config| config.raft_round_bytes_max = 4 << 20,
            |config| config.raft_entry_bytes_max = 10 << 20,
        ] {
            let told = problems(change);
            assert!(told.len() == 1 && told[0].contains("too little for one entry"), "{told:?}");
        }
    }

    #[test]
    fn all_problems_are_told_at_once() {
        let told = problems(|config| {
            config.raft_inflight_messages_max = 0;
            config.mailbox_capacity = 0;
            config.store_pool_size = 1000;
            config.raft_log_gc_count_limit = 1;
            config.raft_entry_bytes_max = u64::MAX;
            config.raft_log_bytes_max = config.raft_log_gc_bytes_limit - 1;
        });
        assert_eq!(told.len(), 6, "{told:?}");
    }
}
