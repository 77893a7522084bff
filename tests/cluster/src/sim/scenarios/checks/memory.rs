//! Checks that a simulated store does not accumulate too many bytes besides its user data. The check adds up
//! outgoing messages, mailboxes, the Raft log and snapshot files. It compares the sum with a limit from the
//! run's settings.
//!
//! Sizes come from the lengths of messages and entries, not from the allocator, so they are deterministic.
//!
//! Committed entries that are still waiting in the log to be handed to the apply FSM are not counted. Only
//! the store's minimum of free disk space (`disk_reserve_bytes`) limits that backlog.

use std::collections::BTreeMap;

use harness::rule::Violation;
use harness::simulation::Wrong;
use kv::engine::Cf;
use kv::raftstore::meta::{keys, states};

use crate::sim::World;
use crate::sim::world::event::Event;
use crate::sim::world::laws;
use crate::witness::answer;

/// The interval between measurements of the stores' memory and disk usage, in microseconds.
const MEASURE_INTERVAL_US: u64 = 20_000;

/// The memory and disk space that a store uses for messages, its log and snapshot files, in bytes by
/// category.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct MemoryUsage {
    /// Bytes in the mailboxes of the store's peers.
    pub mailboxes: u64,
    /// Bytes of sent messages that are still in flight.
    pub in_flight: u64,
    /// Bytes of entries that the store does not know to be committed.
    pub uncommitted: u64,
    /// Bytes of entries that were sent to the apply FSM and are not yet applied.
    pub unapplied: u64,
    /// Bytes of applied entries that are still in the log.
    pub log: u64,
    /// Bytes of snapshot files.
    pub files: u64,
}

impl MemoryUsage {
    fn bytes_by_purpose(self) -> [(&'static str, u64); 6] {
        [
            ("mailboxes", self.mailboxes),
            ("messages in flight", self.in_flight),
            ("uncommitted entries", self.uncommitted),
            ("unapplied entries", self.unapplied),
            ("applied log entries", self.log),
            ("snapshot files", self.files),
        ]
    }

    /// Returns the total bytes that the store holds in outgoing messages, mailboxes, its Raft log and
    /// snapshot files.
    pub fn total_bytes(self) -> u64 {
        self.bytes_by_purpose().iter().map(|(_, bytes)| bytes).sum()
    }

    /// Formats the bytes used for each purpose (mailboxes, messages in flight, snapshot files and so on) as a
    /// comma-separated list, largest first.
    pub fn describe(self) -> String {
        let mut parts = self.bytes_by_purpose();
        parts.sort_by_key(|(_, bytes)| std::cmp::Reverse(*bytes));
        parts.map(|(name, bytes)| format!("{name} {bytes}")).join(", ")
    }
}

impl World<'_> {
    /// Measures the bytes that each store holds in messages, its log and snapshot files, and fails the run if
    /// a store exceeds the run's limit.
    pub fn check_memory_usage(&mut self) -> Result<(), Wrong> {
        self.queue.push(self.now + MEASURE_INTERVAL_US, Event::Weigh);
        let bytes_max = self.plan.knobs.store.extra.held_bytes_max;
        for i in 0..self.stores.len() {
            let usage = self.memory_usage(i);
            if usage.total_bytes() > bytes_max && self.layers.invariants {
                let node = i as u64 + 1;
                let seen = format!(
                    "n{node} holds {} bytes in messages, logs and snapshot files, but the limit is \
                     {bytes_max} bytes: {}",
                    usage.total_bytes(),
                    usage.describe()
                );
                return Err(Violation { rule: &laws::HOLDS_LITTLE, node, seen }.into());
            }
        }
        Ok(())
    }

    /// Returns the bytes that store `i` now holds in messages, its log and snapshot files.
    pub fn memory_usage(&mut self, i: usize) -> MemoryUsage {
        let store = &mut self.stores[i];
        let mut usage = MemoryUsage {
            in_flight: self.net.bytes_from(i),
            files: answer(|| store.snapshot_dir.bytes()),
            ..MemoryUsage::default()
        };
        let Some(machine) = &mut store.machine else { return usage };
        (usage.mailboxes, usage.unapplied) = machine.call(|process| process.router.waiting_bytes());
        let (image, kv) = (machine.raft.image(), machine.kv.image());
        let log_positions = |region: u64| {
            let applied = states::load_apply_state(&kv, region).ok().flatten();
            let state = states::load_raft_state(&image, region).ok().flatten();
            let commit = state.and_then(|state| state.hard_state).map_or(0, |hard_state| hard_state.commit);
            (applied.map_or(0, |state| state.applied_index), commit)
        };
        let mut positions_by_region: BTreeMap<u64, (u64, u64)> = BTreeMap::new();
        for (key, value) in image.pairs(Cf::Raft) {
            let Some((region, index)) = keys::decode_raft_log_key(key) else { continue };
            let (applied, commit) =
                *positions_by_region.entry(region).or_insert_with(|| log_positions(region));
            let part = match index {
                index if index <= applied => &mut usage.log,
                index if index <= commit => continue,
                _ => &mut usage.uncommitted,
            };
            *part += value.len() as u64;
        }
        usage
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn memory_description_lists_the_largest_consumer_first() {
        let usage = MemoryUsage { log: 3, unapplied: 9, ..MemoryUsage::default() };
        assert_eq!(usage.total_bytes(), 12);
        assert!(usage.describe().starts_with("unapplied entries 9, applied log entries 3"), "{usage:?}");
    }
}
