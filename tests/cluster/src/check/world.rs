//! The state that the checker keeps about a run.

use std::collections::BTreeMap;

use ::kv::raftstore::StoreId;
use ::raft::{Index, Term};

use super::ghost::ClusterHistory;
use super::mirror::kv::{RegionStates, ShadowKvdb};
use super::mirror::raft::{Change, RegionLog};
use super::observe::{Db, Micros, SnapshotFile};

/// The checker's view of the cluster and of each store.
#[derive(Debug, Default)]
pub struct World {
    /// The current simulated time.
    pub now: Micros,
    /// The cluster-wide history, which no single store knows.
    pub history: ClusterHistory,
    /// The view of each store, by store id.
    pub stores: BTreeMap<StoreId, StoreView>,
    /// Whether leaders may serve reads locally under a lease. If so, a read must reflect only the entries
    /// whose effects a client may already have seen. Otherwise, it must reflect every entry that any store
    /// has applied.
    pub lease_reads: bool,
}

impl World {
    /// Returns the view of store `id`, and creates an empty one if the store is new.
    pub fn store(&mut self, id: StoreId) -> &mut StoreView {
        self.stores.entry(id).or_default()
    }

    /// Marks store `id` as stopped, and the outcome of its pending commands as unknown.
    pub fn mark_stopped(&mut self, id: StoreId) {
        self.store(id).is_running = false;
        self.history.dropped_callbacks.retain(|_, (store, _)| *store != id);
        let open = |command: &&mut super::ghost::Command| command.store == id && command.outcome.is_none();
        for command in self.history.commands.values_mut().filter(open) {
            command.outcome = Some(super::ghost::CommandOutcome::Open);
        }
    }
}

/// The checker's view of one store.
#[derive(Debug, Default)]
pub struct StoreView {
    /// Whether the store is running.
    pub is_running: bool,
    /// The database on which a write or sync has failed since the store started, if any.
    pub failed_db: Option<Db>,
    /// The contents of raftdb, by region id.
    pub raft: BTreeMap<u64, RegionLog>,
    /// The contents of raftdb that would survive a power loss, by region id.
    pub durable_raft: BTreeMap<u64, RegionLog>,
    unsynced_raft_writes: Vec<BTreeMap<u64, Change>>,
    /// The contents of kvdb.
    pub kv: ShadowKvdb,
    /// The metadata records in kvdb, such as apply states and region states, that would survive a power loss,
    /// by region id.
    pub durable_kv: BTreeMap<u64, RegionStates>,
    /// The highest index that each region has been seen to apply since the store started. The applied index in
    /// kvdb may be lower.
    highest_applied: BTreeMap<u64, Index>,
    /// The number of open readers of each snapshot file.
    pub open_files: BTreeMap<SnapshotFile, u32>,
    /// The time at which each region last began to install a snapshot.
    pub snapshot_install_times: BTreeMap<u64, Micros>,
    /// The time at which the store last stopped waiting for a region's proposed commands to commit, by region
    /// id. A store does so when the region has had no leader for a long time. The outcome of those commands
    /// is then unknown.
    pub proposals_abandoned_at: BTreeMap<u64, Micros>,
    /// The last status that each peer reported since the store started, by region id.
    pub peer_statuses: BTreeMap<u64, ::raft::Status>,
}

impl StoreView {
    /// Returns the checker's model of a store that has just started. `raft` and `kv` are the contents of the
    /// store's two databases, all of which count as durable.
    pub fn started(raft: BTreeMap<u64, RegionLog>, kv: ShadowKvdb) -> StoreView {
        StoreView {
            is_running: true,
            durable_raft: raft.clone(),
            durable_kv: kv.states.clone(),
            raft,
            kv,
            ..StoreView::default()
        }
    }

    /// Records one write batch to the store's Raft database that is not yet synced, and so could be lost in a
    /// power failure. `changes` maps each region id to the batch's changes to that region's Raft log and Raft
    /// state.
    pub fn record_unsynced(&mut self, changes: BTreeMap<u64, Change>) {
        self.unsynced_raft_writes.push(changes);
    }

    /// Marks everything written to `db` as durable.
    pub fn sync(&mut self, db: Db) {
        match db {
            Db::Kv => self.durable_kv.clone_from(&self.kv.states),
            Db::Raft => {
                for changes in self.unsynced_raft_writes.drain(..) {
                    for (region_id, change) in changes {
                        self.durable_raft.entry(region_id).or_default().apply(&change);
                    }
                }
            }
        }
    }

    /// Returns the metadata records that the store's kvdb holds for a region, such as its apply state and
    /// region state.
    pub fn region_states(&self, region_id: u64) -> RegionStates {
        self.kv.states.get(&region_id).cloned().unwrap_or_default()
    }

    /// Records that the store has applied the log of a region up to `index`, whatever its kvdb says.
    pub fn record_applied(&mut self, region_id: u64, index: Index) {
        let highest = self.highest_applied.entry(region_id).or_default();
        *highest = index.max(*highest);
    }

    /// Returns the index up to which the store is known to have applied the log of a region.
    pub fn applied_index(&self, region_id: u64) -> Index {
        let recorded = self.kv.states.get(&region_id).map_or(0, RegionStates::applied_index);
        recorded.max(self.highest_applied.get(&region_id).copied().unwrap_or(0))
    }

    /// Returns whether the entry at `index`, or a snapshot that covers it, would survive a power loss. A
    /// `term` of `None` matches any term.
    pub fn holds_durably(&self, region_id: u64, index: Index, term: Option<Term>) -> bool {
        let truncated = self.durable_kv.get(&region_id).map_or(0, |states| states.truncated_id().index);
        let stored = self.durable_raft.get(&region_id).and_then(|group| group.term(index));
        index <= truncated || stored.is_some_and(|stored| term.is_none_or(|term| term == stored))
    }

    /// Describes what a power loss would leave at `index` of a region's log.
    pub fn describe_durable(&self, region_id: u64, index: Index) -> String {
        let group = self.durable_raft.get(&region_id);
        match group.and_then(|group| group.term(index)) {
            Some(term) => format!("the durable log has an entry of term {term} at that index"),
            None => format!("the durable log ends at index {}", group.map_or(0, RegionLog::last_index)),
        }
    }
}
