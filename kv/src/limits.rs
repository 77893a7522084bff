//! A list of all of a store's limits in bytes, with the purpose of each and their total.
//!
//! Everything that a client, a peer or a slow disk can cause to grow has a limit in bytes, not only a limit
//! on the number of items.

use std::fmt::Write as _;

use crate::config::RaftStoreConfig;
use crate::engine::{Cf, FjallOptions};

/// The scope to which a limit applies.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Per {
    /// The limit bounds a use of memory, and applies once to the whole store rather than to each region.
    Store,
    /// The scope of a memory limit that applies to each region separately. A store with `n` regions may use
    /// `n` times that much memory.
    Region,
    /// The scope of a memory limit on the communication with one other store. Such a limit applies separately
    /// to each store that shares a region with this one.
    OtherStore,
    /// The scope of a size limit on a single message or log entry. Such a limit is not added to the store's
    /// total memory use. The messages and entries are already counted in the limits of the queues that hold
    /// them.
    Piece,
    /// The scope of a disk space limit that applies to each region separately. A store with `n` regions may
    /// use `n` times that much space.
    DiskOfRegion,
    /// The scope of a disk space limit that applies once to the whole store, however many regions it has.
    Disk,
}

impl Per {
    fn label(self) -> &'static str {
        match self {
            Per::Store => "memory of the store",
            Per::Region => "memory for each region",
            Per::OtherStore => "memory for each other store",
            Per::Piece => "one item",
            Per::DiskOfRegion => "disk for each region",
            Per::Disk => "disk of the store",
        }
    }
}

/// One limit in bytes, with its name, scope and description.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Limit {
    /// The name of the configuration option that sets this memory or disk limit, such as
    /// `entry_cache_bytes_max`.
    pub name: &'static str,
    /// The configured maximum of memory or disk space, in bytes.
    pub bytes: u64,
    /// How many bytes of memory or disk space the store may use beyond the configured maximum. An overshoot
    /// is possible because a log entry or message is never split to fit.
    pub over: u64,
    /// The scope to which the limit applies, such as the whole store, each region or one message.
    pub per: Per,
    /// A human-readable description of the data that takes up the memory or disk space, such as "recent
    /// entries of all logs".
    pub what: &'static str,
}

/// A list of the limits on a store's use of memory and disk space, such as the sizes of its caches and
/// queues.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Limits(Vec<Limit>);

impl Limits {
    /// Returns the limits of a raftstore with this configuration, and of its engines.
    pub fn of(config: &RaftStoreConfig) -> Limits {
        let (entry, message) = (config.raft_entry_bytes_max, config.raft_message_bytes_max);
        let entry_and_message = entry.saturating_add(message);
        let mut limits = Limits::default();
        limits.add("raft_entry_bytes_max", entry, Per::Piece, "one log entry");
        limits.add("raft_message_bytes_max", message, Per::Piece, "the entries of one append message");
        limits.add_over(
            "raft_uncommitted_bytes_max",
            (config.raft_uncommitted_bytes_max, 0),
            Per::Region,
            "a leader's uncommitted entries",
        );
        limits.add_over(
            "raft_unapplied_bytes_max",
            (config.raft_unapplied_bytes_max, entry),
            Per::Region,
            "committed entries that are queued for the apply FSM",
        );
        limits.add(
            "raft_inflight_bytes_max",
            config.raft_inflight_bytes_max,
            Per::Piece,
            "entries in flight to one follower, in the sender's queue or the receiver's mailbox",
        );
        limits.add_over(
            "mailbox_bytes_max",
            (config.mailbox_bytes_max, 0),
            Per::Region,
            "commands and entries in a peer's mailbox",
        );
        limits.add_log_processing_limits(config, entry_and_message);
        limits.add_engines();
        limits.add_disk(config);
        limits
    }

    /// Adds the memory limits for processing Raft log entries to this list of a store's limits. They cover
    /// the entries that are written to the log in one batch, the entries that are applied in one batch, and
    /// the entry cache.
    ///
    /// `entry_and_message` is the maximum size of one message in bytes. It determines how far a batch can
    /// overshoot its limit.
    fn add_log_processing_limits(&mut self, config: &RaftStoreConfig, entry_and_message: u64) {
        let entry = config.raft_entry_bytes_max;
        self.add_over(
            "raft_round_bytes_max",
            (config.raft_round_bytes_max, 2 * entry_and_message),
            Per::Store,
            "entries that are written to the logs in one round",
        );
        self.add_over(
            "apply_round_bytes_max",
            (config.apply_round_bytes_max, entry),
            Per::Store,
            "entries that one region applies in one round",
        );
        self.add_over(
            "apply_batch_bytes_max",
            (config.apply_batch_bytes_max as u64, entry),
            Per::Store,
            "applied writes in one database batch",
        );
        self.add(
            "entry_cache_bytes_max",
            config.entry_cache_bytes_max,
            Per::Store,
            "recent entries of all logs",
        );
    }

    /// Appends to this list of limits the memory that the store's two databases may use for memtables and
    /// block caches.
    fn add_engines(&mut self) {
        let engine = FjallOptions::default();
        let memtables = engine.memtable_bytes.saturating_mul(Cf::ALL.len() as u64 + 1);
        self.add_over(
            "memtables",
            (memtables, memtables.saturating_mul(2)),
            Per::Store,
            "unflushed writes of both databases, and those being flushed; not configurable",
        );
        self.add(
            "block caches",
            2 * engine.cache_bytes,
            Per::Store,
            "cached blocks of both databases; not configurable",
        );
    }

    /// Adds the disk space limits for Raft logs and snapshot files.
    fn add_disk(&mut self, config: &RaftStoreConfig) {
        self.add(
            "raft_log_gc_bytes_limit",
            config.raft_log_gc_bytes_limit,
            Per::DiskOfRegion,
            "applied entries in a log",
        );
        self.add(
            "raft_log_bytes_max",
            config.raft_log_bytes_max,
            Per::DiskOfRegion,
            "applied entries that a log keeps for a snapshot in flight",
        );
        self.add("snap_bytes_max", config.snap_bytes_max, Per::Disk, "all snapshot files");
    }

    /// Records a limit named `name` of `bytes` bytes. `scope` is its scope, and `description` describes the
    /// data that it bounds. The limit is strict: not even one large entry or message exceeds it.
    pub fn add(&mut self, name: &'static str, bytes: u64, scope: Per, description: &'static str) {
        self.add_over(name, (bytes, 0), scope, description);
    }

    /// Records a limit like `add`, but one that is not strict: actual use can exceed `bytes` by up to
    /// `excess` bytes, because a log entry or message is never split to fit.
    pub fn add_over(
        &mut self,
        name: &'static str,
        (bytes, excess): (u64, u64),
        scope: Per,
        description: &'static str,
    ) {
        self.0.push(Limit { name, bytes, over: excess, per: scope, what: description });
    }

    /// Returns all limits, in the order in which they were added.
    pub fn all(&self) -> &[Limit] {
        &self.0
    }

    /// Returns the sum of the memory limits, in bytes, for a store that has `regions` regions and talks to
    /// `other_stores` other stores. The sum excludes code, threads, and requests that are still being
    /// received.
    pub fn total(&self, regions: u64, other_stores: u64) -> u64 {
        let multiplier = |per| match per {
            Per::Store => 1,
            Per::Region => regions,
            Per::OtherStore => other_stores,
            Per::Piece | Per::DiskOfRegion | Per::Disk => 0,
        };
        let parts = self
            .0
            .iter()
            .map(|limit| limit.bytes.saturating_add(limit.over).saturating_mul(multiplier(limit.per)));
        parts.fold(0, u64::saturating_add)
    }

    /// Formats the limits as a Markdown table.
    pub fn table(&self) -> String {
        let mut table = "| option | limit | applies to | what it bounds |\n|---|---|---|---|\n".to_owned();
        for Limit { name, bytes, over, per, what } in &self.0 {
            let over = if *over > 0 { format!(" + {}", human(*over)) } else { String::new() };
            let label = if name.contains('_') { format!("`{name}`") } else { (*name).to_owned() };
            // Writing to a string cannot fail.
            let _ = writeln!(table, "| {label} | {}{over} | {} | {what} |", human(*bytes), per.label());
        }
        table
    }
}

/// Formats a byte count in the largest unit (GiB, MiB, KiB or bytes) that divides it exactly.
pub fn human(bytes: u64) -> String {
    let units = [(30, "GiB"), (20, "MiB"), (10, "KiB")];
    let largest_unit = units.iter().find(|(shift, _)| bytes > 0 && bytes.is_multiple_of(1 << shift));
    largest_unit
        .map_or_else(|| format!("{bytes} bytes"), |(shift, unit)| format!("{} {unit}", bytes >> shift))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn total_multiplies_each_limit_by_its_scope() {
        let mut limits = Limits::default();
        limits.add("a", 1000, Per::Store, "");
        limits.add_over("b", (100, 1), Per::Region, "");
        limits.add("c", 10, Per::OtherStore, "");
        limits.add("d", 7, Per::Piece, "");
        limits.add("e", 7, Per::Disk, "");
        assert_eq!(limits.total(3, 2), 1000 + 303 + 20);
        limits.add("f", u64::MAX, Per::Region, "");
        assert_eq!(limits.total(3, 2), u64::MAX);
    }

    #[test]
    fn byte_sizes_are_formatted_in_whole_units() {
        assert_eq!(
            [human(0), human(1000), human(8 << 20), human(3 << 30)],
            ["0 bytes", "1000 bytes", "8 MiB", "3 GiB"]
        );
    }
}
