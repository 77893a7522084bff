//! Writes the log entries of a `Ready`, and reads entries from the cache or from raftdb.

use std::ops::Bound;

use proto::eraftpb::Entry;
use raft::StorageError;

use super::{InvokeContext, PeerStorage, RoundWrites, failed};
use crate::engine::{AFTER_DAMAGE, Cf};
use crate::raftstore::meta::{keys, states};

impl PeerStorage {
    /// Appends entries to the Raft log. Nothing is written to disk yet. The changes are collected in
    /// `writes`, the *round's writes*: write batches that are shared by all peers that are polled together.
    ///
    /// The entries are consecutive, and replace the existing log from their first index on. Does nothing if
    /// `entries` is empty. Otherwise:
    ///
    /// - `ctx` describes a log that ends with the last new entry, in both index and term.
    /// - Raft can read the new entries back without a disk read.
    /// - Once `writes` are on disk, raftdb holds the new entries, and no entry after them. Entries are stored with
    ///   a checksum ([`states::encode_entry`]), in the column family `Cf::Raft`.
    ///
    /// `ctx` holds the peer's state including the unwritten changes, so it says where the existing log ends.
    /// The log on disk may be outdated, because a snapshot in the same `Ready` may just have replaced it.
    pub fn append(&mut self, ctx: &mut InvokeContext, entries: &[Entry], writes: &mut RoundWrites) {
        let Some(last) = entries.last() else { return };
        for entry in entries {
            let key = keys::raft_log_key(ctx.region_id, entry.index);
            writes.raft.put(Cf::Raft, key, states::encode_entry(entry));
        }
        for index in last.index + 1..=ctx.raft_state.last_index {
            writes.raft.delete(Cf::Raft, keys::raft_log_key(ctx.region_id, index));
        }
        ctx.raft_state.last_index = last.index;
        ctx.last_term = last.term;
        // The cache is updated before the write. That is safe, because a failed write stops the store.
        self.cache.append(entries);
    }

    /// Returns the entries `low..high`, up to `max_bytes` of data, but at least one if `low < high`. Entries
    /// that are not in the cache are read from raftdb.
    ///
    /// # Errors
    /// `Compacted` if `low` is at or below the truncated index, `Unavailable` if the range extends past the
    /// end of the log, and `Failed` if the engine fails or an entry is missing or corrupt.
    pub(super) fn load_entries(&self, low: u64, high: u64, max_bytes: u64) -> raft::Result<Vec<Entry>> {
        if low <= self.truncated_index() {
            return Err(StorageError::Compacted.into());
        }
        if high > self.raft_state.last_index + 1 {
            return Err(StorageError::Unavailable.into());
        }
        let cached_from = self.cache.first_index().unwrap_or(high).clamp(low, high.max(low));
        let mut entries = self.read_log(low, cached_from, max_bytes)?;
        let all_read = entries.len() as u64 == cached_from - low;
        if all_read {
            // This is a loop because a closure here would double the rebuild time after each edit of
            // `append`.
            let mut bytes = 0;
            for entry in (cached_from..high).map_while(|index| self.cache.get(index)) {
                bytes += entry.data.len().max(1) as u64;
                if bytes > max_bytes && !entries.is_empty() {
                    break;
                }
                entries.push(entry.clone());
            }
            entries.truncate(raft::limit_bytes(&entries, max_bytes));
        }
        Ok(entries)
    }

    /// Returns the term of the entry at `index`, which may be the truncated index.
    ///
    /// # Errors
    /// `Compacted` below the truncated index, `Unavailable` after the last entry, and `Failed` if the entry
    /// cannot be read.
    pub(super) fn load_term(&self, index: u64) -> raft::Result<u64> {
        if index == self.truncated_index() {
            return Ok(self.truncated_term());
        }
        if index < self.truncated_index() {
            return Err(StorageError::Compacted.into());
        }
        if index > self.raft_state.last_index {
            return Err(StorageError::Unavailable.into());
        }
        if index == self.raft_state.last_index {
            return Ok(self.last_term);
        }
        if let Some(entry) = self.cache.get(index) {
            return Ok(entry.term);
        }
        let entry = states::load_entry(&*self.engines.raft, self.region_id(), index).map_err(failed)?;
        Ok(entry.ok_or_else(|| self.missing(index))?.term)
    }

    /// Reads the entries `low..high` from raftdb, up to `max_bytes` of data, but at least one if
    /// `low < high`.
    fn read_log(&self, low: u64, high: u64, max_bytes: u64) -> raft::Result<Vec<Entry>> {
        if low >= high {
            return Ok(Vec::new());
        }
        let region_id = self.region_id();
        let (lower, upper) = (keys::raft_log_key(region_id, low), keys::raft_log_key(region_id, high));
        let (lower, upper) = (Bound::Included(&lower[..]), Bound::Excluded(&upper[..]));
        let mut pairs = self.engines.raft.range(Cf::Raft, lower, upper).map_err(failed)?;
        let (mut entries, mut bytes) = (Vec::new(), 0);
        for index in low..high {
            let Some(pair) = pairs.next() else { return Err(self.missing(index)) };
            let (key, value) = pair.map_err(failed)?;
            if key != keys::raft_log_key(region_id, index) {
                return Err(self.missing(index));
            }
            let entry = states::decode_entry(region_id, index, value).map_err(failed)?;
            bytes += entry.data.len().max(1) as u64;
            if bytes > max_bytes && !entries.is_empty() {
                break;
            }
            entries.push(entry);
        }
        Ok(entries)
    }

    fn missing(&self, index: u64) -> raft::Error {
        failed(format!("{}: entry {index} is missing from the log; {AFTER_DAMAGE}", self.tag))
    }
}
