//! The checker's copy of a store's raftdb: the log and Raft state of each region.

use std::collections::BTreeMap;

use ::kv::engine::Read;
use ::kv::raftstore::meta::states;
use proto::eraftpb::{Entry, HardState};
use proto::raft_serverpb::RaftLocalState;
use raft::{Index, Term};

use super::super::keys::LocalKey;
use super::super::observe::Db;
use super::{Changes, decode_record};

/// One stored log entry.
#[derive(Clone, Debug)]
pub struct StoredEntry {
    /// The Raft log entry, as the store wrote it to its database.
    pub entry: Entry,
    /// The digest of the log up to and including this entry, if that whole prefix is known.
    pub prefix_digest: Option<u64>,
}

/// The log and Raft state of one region.
#[derive(Clone, Debug, Default)]
pub struct RegionLog {
    /// Hard state and last index.
    pub state: Option<RaftLocalState>,
    /// All of the region's entries in the store's Raft database, by log index. This may include leftovers
    /// above the last index that the Raft state records. Those are on disk, but no longer belong to the log.
    pub log: BTreeMap<Index, StoredEntry>,
}

impl RegionLog {
    /// Returns the term, vote and commit index, or zeros if there is no Raft state.
    pub fn hard_state(&self) -> HardState {
        self.state.as_ref().and_then(|state| state.hard_state).unwrap_or_default()
    }

    /// Returns the last index recorded in the Raft state, or 0.
    pub fn last_index(&self) -> Index {
        self.state.as_ref().map_or(0, |state| state.last_index)
    }

    /// Returns the term of the entry at `index`, if it is stored and not beyond the last index.
    pub fn term(&self, index: Index) -> Option<Term> {
        self.entry_at(index).map(|slot| slot.entry.term)
    }

    /// Returns the log entry at `index`, or `None` if the log has none there. A leftover entry on disk above
    /// the log's recorded last index does not count.
    pub fn entry_at(&self, index: Index) -> Option<&StoredEntry> {
        self.log.get(&index).filter(|_| index <= self.last_index())
    }

    /// Returns the entries of the log after `index`.
    pub fn entries_after(&self, index: Index) -> impl Iterator<Item = &Entry> {
        let stored = self.log.range(index + 1..).map(|(_, slot)| &slot.entry);
        stored.take_while(|entry| entry.index <= self.last_index())
    }

    /// Applies a batch's changes to this region.
    pub fn apply(&mut self, change: &Change) {
        for index in &change.deleted {
            self.log.remove(index);
        }
        for slot in &change.written {
            self.log.insert(slot.entry.index, slot.clone());
        }
        if let Some(state) = &change.state {
            self.state = *state;
        }
    }
}

/// The changes that a batch makes to one region's log and Raft state.
#[derive(Clone, Debug, Default)]
pub struct Change {
    /// The log entries that the write batch stores, in ascending order of index.
    pub written: Vec<StoredEntry>,
    /// The indexes of the log entries that the write batch deletes and does not write again, in ascending
    /// order.
    pub deleted: Vec<Index>,
    /// The change to the Raft state: `None` if it is unchanged, and `Some(None)` if it is deleted.
    pub state: Option<Option<RaftLocalState>>,
}

/// Returns the changes that a batch makes, by region id.
///
/// # Errors
/// A description of the record that could not be decoded.
pub fn changes_by_region(changes: &Changes) -> Result<BTreeMap<u64, Change>, String> {
    let mut found: BTreeMap<u64, Change> = BTreeMap::new();
    for (key, value) in changes.local.values() {
        match (*key, value) {
            (LocalKey::Log(region, index), Some(value)) => {
                let entry =
                    states::decode_entry(region, index, value.clone()).map_err(|error| error.to_string())?;
                found.entry(region).or_default().written.push(StoredEntry { entry, prefix_digest: None });
            }
            (LocalKey::Log(region, index), None) => found.entry(region).or_default().deleted.push(index),
            (LocalKey::RaftState(region), _) => {
                found.entry(region).or_default().state = Some(decode_record(value, "Raft state", region)?);
            }
            _ => {}
        }
    }
    Ok(found)
}

/// Reads the log and Raft state of every region in `db`.
///
/// # Errors
/// A description of the record that could not be read.
pub fn load(db: &dyn Read) -> Result<BTreeMap<u64, RegionLog>, String> {
    let mut groups: BTreeMap<u64, RegionLog> = BTreeMap::new();
    for (region, change) in changes_by_region(&Changes::load(Db::Raft, db)?)? {
        groups.entry(region).or_default().apply(&change);
    }
    Ok(groups)
}
