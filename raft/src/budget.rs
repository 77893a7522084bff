//! Size accounting for a range of the log, such as the uncommitted or the unapplied entries.

use std::collections::VecDeque;

use proto::eraftpb::Entry;

use crate::storage::data_bytes;
use crate::types::Index;

/// The data size of a contiguous range of entries. Entries are added at the end and removed from the front.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Held {
    /// The log entries that are being counted, in groups and in log order. Each element is a group's last log
    /// index and its size in bytes. A group is subtracted from the total as a whole.
    entries: VecDeque<(Index, u64)>,
    bytes: u64,
}

impl Held {
    /// Returns the total data size in bytes. An entry without data counts as one byte.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Adds a group of consecutive entries to the total. `last` is the log index of the group's last entry,
    /// and `bytes` is the group's data size. `free_to` subtracts the group only as a whole, once it reaches
    /// `last`.
    pub fn add(&mut self, last: Index, bytes: u64) {
        self.entries.push_back((last, bytes));
        self.bytes += bytes;
    }

    /// Adds the sizes of `entries` to the total. Each entry is recorded separately under its log index, which
    /// must be set, so that `free_to` can later subtract the entries up to any index.
    pub fn add_each(&mut self, entries: &[Entry]) {
        self.entries
            .extend(entries.iter().map(|entry| (entry.index, data_bytes(std::slice::from_ref(entry)))));
        self.bytes += data_bytes(entries);
    }

    /// Stops counting the entries up to and including `index`, and subtracts their size from the total.
    pub fn free_to(&mut self, index: Index) {
        while let Some(&(first, bytes)) = self.entries.front()
            && first <= index
        {
            self.entries.pop_front();
            self.bytes -= bytes;
        }
    }
}
