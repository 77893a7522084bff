//! Allocation of ids. Stores, regions and peers share one counter, so no two of them have the same id.

use crate::change::{self, Change};

/// The number of ids that are reserved at once, with one write to disk. A restart skips at most this many
/// ids.
pub(crate) const BLOCK: u64 = 1000;

/// Allocates the ids 1, 2, 3, and so on, and never repeats one, even after a restart.
///
/// Ids are reserved in blocks, and only the end of the reserved range (`saved`) is persisted. The next id
/// (`next`) never exceeds that end. After a restart, every id below it counts as used.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IdAllocator {
    /// The next id to allocate. It is not persisted.
    next: u64,
    /// The exclusive upper bound of the reserved ids. It is persisted under the key `ids`.
    saved: u64,
}

impl IdAllocator {
    /// Creates an allocator that continues at the persisted bound `saved`, which is 0 for a new cluster.
    pub fn new(saved: u64) -> IdAllocator {
        let saved = saved.max(1);
        IdAllocator { next: saved, saved }
    }

    /// Allocates an id. If no reserved id is left, adds a write that reserves more to `changes`. The id is
    /// unique across restarts, provided that `changes` are persisted before it is used.
    pub fn allocate(&mut self, changes: &mut Vec<Change>) -> u64 {
        if self.next == self.saved {
            self.saved += BLOCK;
            changes.push(Change::put_number(change::IDS, self.saved));
        }
        let id = self.next;
        self.next += 1;
        id
    }

    /// Returns the id that would be allocated next.
    pub fn next(&self) -> u64 {
        self.next
    }

    /// Skips all ids below `first`, so that they are never allocated. This holds across restarts once
    /// `changes` are persisted.
    pub fn skip_to(&mut self, first: u64, changes: &mut Vec<Change>) {
        self.next = self.next.max(first);
        if self.next > self.saved {
            self.saved = self.next;
            changes.push(Change::put_number(change::IDS, self.saved));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ids_start_at_one_and_never_repeat() {
        let mut ids = IdAllocator::new(0);
        let mut changes = Vec::new();
        let allocated: Vec<u64> = (0..2500).map(|_| ids.allocate(&mut changes)).collect();
        assert_eq!(allocated, (1..=2500).collect::<Vec<u64>>());
        assert_eq!(changes.len(), 3, "one write for each block");
    }

    #[test]
    fn restart_at_any_point_repeats_no_id() {
        for allocated_before in [1, 2, 999, 1000, 1001] {
            let mut ids = IdAllocator::new(0);
            let mut changes = Vec::new();
            let highest = (0..allocated_before).map(|_| ids.allocate(&mut changes)).max().unwrap();
            let last = changes.last().unwrap();
            let saved = change::number(&last.key, last.value.as_ref().unwrap()).unwrap();
            assert!(IdAllocator::new(saved).allocate(&mut changes) > highest);
        }
    }
}
