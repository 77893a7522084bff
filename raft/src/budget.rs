//! Size accounting for a range of the log, such as the uncommitted or the unapplied entries.

use std::collections::VecDeque;

use proto::eraftpb::Entry;

use crate::storage::data_bytes;
use crate::types::Index;

/// The data size of a contiguous range of entries. Entries are added at the end and removed from the front.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Held {
    /// The log entries whose sizes add up to `bytes`, in log order. One element stands for a group of
    /// consecutive entries, and holds the group's last log index and its size in bytes. A group is only ever
    /// removed as a whole.
    entries: VecDeque<(Index, u64)>,
    bytes: u64,
}

impl Held {
    /// Returns the total data size in bytes. An entry without data counts as one byte.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Adds a group of consecutive log entries to the tracked range of the log. `last` is the index of the
    /// group's last entry, and `bytes` is the size of the group's data. The group's size stays counted in
    /// full until all of its entries have been removed from the range.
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

    /// Removes the log entries up to and including `index` from the tracked range of the log, so that their
    /// bytes no longer count towards its size.
    pub fn free_to(&mut self, index: Index) {
        while let Some(&(first, bytes)) = self.entries.front()
            && first <= index
        {
            self.entries.pop_front();
            self.bytes -= bytes;
        }
    }
}
