//! The checker's ghost state: the cluster-wide history, which no single store knows.

use std::collections::{BTreeMap, BTreeSet};

use kv::raftstore::{RAFT_INIT_LOG_INDEX, RAFT_INIT_LOG_TERM};
use proto::metapb::{Region, RegionEpoch};
use proto::raft_cmdpb::RaftCmdRequest;
use raft::{Index, Term};

use super::lineage::{AdminOutcome, is_same_region, sorted_peers};
use super::model::{Digest, Model};
use super::observe::{CommandId, Micros};

/// A committed entry, meaning one that some store has applied.
#[derive(Clone, Debug)]
pub struct Committed {
    /// The id of the entry's region.
    pub region_id: u64,
    /// The entry's log index.
    pub index: Index,
    /// The entry's term.
    pub term: Term,
    /// A hash of the region's log up to and including this entry, if known.
    pub chain: Option<u64>,
    /// A hash of the region's key-value data after this entry is applied.
    pub digest: Digest,
    /// The time at which the first store applied the entry.
    pub at: Micros,
    /// The Raft term that the first peer to apply this entry was in at that moment. The entry was committed
    /// in this term or an earlier one.
    pub commit_term: Term,
    /// The entry's command, or `None` if it has none or cannot be decoded.
    pub request: Option<RaftCmdRequest>,
    /// Whether the entry's command takes effect.
    pub is_effective: bool,
    /// Whether `is_effective` is only an assumption about a decision of the store (see [`super::decisions`]).
    pub is_assumed: bool,
}

/// The cluster-wide history of one region: its committed entries, data, metadata, leaders and votes.
#[derive(Debug, Default)]
pub struct RegionHistory {
    /// The log index just before the first entry that the checker tracks for this region.
    pub base_index: Index,
    /// The term of the entry at `base`, the index just before the first entry that the checker tracks.
    pub base_term: Term,
    /// The region and the index of the split that has created this region, if one has.
    pub origin: Option<(u64, Index)>,
    /// A hash of the region's initial key-value data. A region created by a split inherits that data from its
    /// parent.
    base_digest: Digest,
    /// The region's committed log entries, in order. The first has the log index `base + 1`, where `base` is
    /// the index at which the checker's record of this region starts.
    log: Vec<Committed>,
    /// The checker's reference copy of the region's data, built by applying the committed entries.
    pub model: Model,
    /// Each version of the region's metadata, with the index from which it applies.
    region_versions: Vec<(Index, Region)>,
    /// The hash of the log up to each entry seen so far, by the entry's index and term. Used to check Log
    /// Matching.
    prefix_digests: BTreeMap<(Index, Term), u64>,
    /// The store that was seen to lead in each term.
    leaders: BTreeMap<Term, u64>,
    /// Maps a voter and a term to the candidate for which the voter has sent a vote in that term.
    votes: BTreeMap<(u64, Term), u64>,
    /// The region's metadata as seen in each epoch, keyed by the epoch's `conf_ver` and `version`.
    epochs: BTreeMap<(u64, u64), Region>,
    /// The highest log index whose effects a successful response has shown to a client. Later reads must not
    /// return older data.
    pub max_observed_index: Index,
}

/// The initial value of the hash that is chained over a region's log entries: the hash before the first
/// entry.
const BASE_CHAIN: u64 = 0x5163_c4b8_0e4f_13d7;

impl RegionHistory {
    /// Returns the history of an empty region whose log starts after `base`.
    pub fn new(base: Index, base_term: Term, region: Region) -> RegionHistory {
        let mut group = RegionHistory {
            base_index: base,
            base_term,
            max_observed_index: base,
            ..RegionHistory::default()
        };
        group.record_epoch(&region);
        group.region_versions.push((base, region));
        group
    }

    /// Returns the region's metadata as of the last committed entry.
    pub fn region(&self) -> &Region {
        &self.region_versions.last().expect("a region's history starts with its initial metadata").1
    }

    /// Returns the region's metadata from before its last membership change, if there was one.
    pub fn region_before_last_conf_change(&self) -> Option<&Region> {
        let now = sorted_peers(self.region());
        self.region_versions.iter().rev().map(|(_, region)| region).find(|region| sorted_peers(region) != now)
    }

    /// Returns whether `region` is this region's metadata as of `index` or of a later index.
    pub fn has_region_since(&self, index: Index, region: &Region) -> bool {
        self.regions_within(index, Index::MAX).any(|known| is_same_region(known, region))
    }

    /// Returns the region's metadata as of `index`.
    pub fn region_at(&self, index: Index) -> &Region {
        let count = self.region_versions.partition_point(|&(since, _)| since <= index);
        &self.region_versions[count.saturating_sub(1)].1
    }

    /// Returns every version of the region's metadata that was current at some log index in `from..=to`.
    pub fn regions_within(&self, from: Index, to: Index) -> impl Iterator<Item = &Region> {
        let first = self.region_versions.partition_point(|&(since, _)| since <= from).saturating_sub(1);
        self.region_versions[first..]
            .iter()
            .take_while(move |&&(since, _)| since <= to.max(from))
            .map(|(_, region)| region)
    }

    /// Records that the region's metadata is `region` from `index` on.
    pub fn set_region(&mut self, index: Index, region: Region) {
        self.region_versions.push((index, region));
    }

    /// Updates the checker's record of this region for the membership change or split at log index `index`.
    /// `outcome` holds the region's new metadata, and the regions that a split creates. Returns a new record
    /// for each created region, with its share of the data.
    pub fn apply_admin_command(&mut self, index: Index, outcome: AdminOutcome) -> Vec<RegionHistory> {
        let AdminOutcome { region, new_regions } = outcome;
        let origin = Some((region.id, index));
        self.set_region(index, region);
        let start = |part: Region| {
            let model = self.model.split_off(index, &part, RAFT_INIT_LOG_INDEX);
            let empty = RegionHistory::new(RAFT_INIT_LOG_INDEX, RAFT_INIT_LOG_TERM, part);
            RegionHistory { origin, base_digest: model.digest(), model, ..empty }
        };
        new_regions.into_iter().map(start).collect()
    }

    /// Replaces the data with `model`, the data that the region starts with. [`RegionHistory::replay`] must
    /// follow.
    pub fn set_initial_data(&mut self, model: Model) {
        (self.base_digest, self.model) = (model.digest(), model);
    }

    /// Applies the entries after the index `last_kept` to the model again. `parts` lists the regions that
    /// were split off, each with the index of its split. Returns the id and the initial data of those after
    /// `last_kept`.
    pub fn replay(&mut self, last_kept: Index, parts: &[(Index, Region)]) -> Vec<(u64, Model)> {
        self.model.rewind(last_kept);
        let mut initial_data = Vec::new();
        for index in last_kept + 1..=self.commit() {
            let region = self.region_at(index - 1).clone();
            let entry = &mut self.log[(index - self.base_index - 1) as usize];
            if let Some(request) = entry.request.as_ref().filter(|_| entry.is_effective) {
                self.model.apply(index, request, &region);
            }
            for (_, part) in parts.iter().filter(|&&(at, _)| at == index) {
                initial_data.push((part.id, self.model.split_off(index, part, RAFT_INIT_LOG_INDEX)));
            }
            entry.digest = self.model.digest();
        }
        initial_data
    }

    /// Returns the highest committed index.
    pub fn commit(&self) -> Index {
        self.base_index + self.log.len() as Index
    }

    /// Returns all committed entries.
    pub fn log(&self) -> &[Committed] {
        &self.log
    }

    /// Returns the committed entry at `index`.
    pub fn committed_entry(&self, index: Index) -> Option<&Committed> {
        self.log.get(index.checked_sub(self.base_index + 1)? as usize)
    }

    /// Returns the committed entry at `index`, in order to change the decision on it.
    pub fn committed_entry_mut(&mut self, index: Index) -> Option<&mut Committed> {
        self.log.get_mut(index.checked_sub(self.base_index + 1)? as usize)
    }

    /// Returns the term of the committed entry at `index`. This also works for `self.base`, the index just
    /// before the first entry that the checker tracks.
    pub fn term(&self, index: Index) -> Option<Term> {
        if index == self.base_index {
            Some(self.base_term)
        } else {
            self.committed_entry(index).map(|entry| entry.term)
        }
    }

    /// Returns the hash of the region's data after the entry at `index` is applied.
    pub fn digest_at(&self, index: Index) -> Option<Digest> {
        if index == self.base_index {
            Some(self.base_digest)
        } else {
            self.committed_entry(index).map(|entry| entry.digest)
        }
    }

    /// Returns the highest index that was committed in a term before `term`.
    pub fn commit_before_term(&self, term: Term) -> Index {
        let later_count = self.log.iter().rev().take_while(|entry| entry.commit_term >= term).count();
        self.commit() - later_count as Index
    }

    /// Appends the next committed entry.
    pub fn push(&mut self, entry: Committed) {
        assert_eq!(entry.index, self.commit() + 1);
        self.log.push(entry);
    }

    /// Returns the hash of the log up to the entry with this index and term, if a store was seen to hold that
    /// entry.
    pub fn prefix_digest(&self, index: Index, term: Term) -> Option<u64> {
        if index == self.base_index {
            return Some(BASE_CHAIN);
        }
        self.prefix_digests.get(&(index, term)).copied()
    }

    /// Records the hash of the log up to the entry with this index and term. Returns false if a different
    /// hash was recorded for that entry before, which violates Log Matching.
    pub fn record_prefix_digest(&mut self, index: Index, term: Term, chain: u64) -> bool {
        *self.prefix_digests.entry((index, term)).or_insert(chain) == chain
    }

    /// Records the leader of `term`. Returns the previously seen leader if it differs.
    pub fn record_leader(&mut self, term: Term, store: u64) -> Option<u64> {
        Some(*self.leaders.entry(term).or_insert(store)).filter(|&other| other != store)
    }

    /// Returns whether a leader of `term` has already been recorded.
    pub fn is_known_leader(&self, term: Term) -> bool {
        self.leaders.contains_key(&term)
    }

    /// Records a vote. Returns the candidate of the voter's earlier vote in `term` if it differs.
    pub fn record_vote(&mut self, voter: u64, term: Term, candidate: u64) -> Option<u64> {
        Some(*self.votes.entry((voter, term)).or_insert(candidate)).filter(|&other| other != candidate)
    }

    /// Records the region's metadata under its epoch. Returns the metadata previously seen with that epoch if
    /// it differs.
    pub fn record_epoch(&mut self, region: &Region) -> Option<Region> {
        let RegionEpoch { conf_ver, version } = region.region_epoch.unwrap_or_default();
        let mut region = region.clone();
        region.peers.sort_unstable_by_key(|peer| peer.id);
        let known = self.epochs.entry((conf_ver, version)).or_insert_with(|| region.clone());
        (*known != region).then(|| known.clone())
    }
}

/// A command that was submitted to a store.
#[derive(Clone, Debug)]
pub struct Command {
    /// The store that received the command.
    pub store: u64,
    /// The id of the command's region.
    pub region_id: u64,
    /// The time at which the store received the command.
    pub received_at: Micros,
    /// The oldest state that the command may read, as a log index. Returning data from before that index
    /// would be a stale read.
    pub min_read_index: Index,
    /// The term of the region's peer when the store received the command.
    pub term: Term,
    /// The last index of that peer's log at the same time.
    pub last_index: Index,
    /// Whether the command only reads.
    pub is_read_only: bool,
    /// The command itself.
    pub request: RaftCmdRequest,
    /// The command's outcome, or `None` while it is pending.
    pub outcome: Option<CommandOutcome>,
}

/// The outcome of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CommandOutcome {
    /// The command succeeded.
    Done,
    /// The command failed with the named error, which guarantees that it has no effect.
    Refused(String),
    /// The outcome is unknown: the command may or may not take effect.
    Open,
}

/// The checker's record of the whole cluster, which no single store knows: region histories, client commands
/// and removed peers.
#[derive(Debug, Default)]
pub struct ClusterHistory {
    /// The history of each region, by region id.
    pub regions: BTreeMap<u64, RegionHistory>,
    /// The region and log index at which each command took effect.
    pub applied_positions: BTreeMap<CommandId, (u64, Index)>,
    /// The region and log index of each write that a store may execute or reject.
    pub optional_positions: BTreeMap<CommandId, (u64, Index)>,
    /// Commands, by id.
    pub commands: BTreeMap<CommandId, Command>,
    /// Maps a store id and a region id to the id of that region's peer that was last removed from that store.
    /// Peer ids increase, so this is also the highest removed id.
    pub tombstones: BTreeMap<(u64, u64), u64>,
    /// The removed peers that have been fully destroyed: their store has written a tombstone, and has also
    /// deleted their apply state. The key is a store id and a region id. The value is the id of the latest
    /// such peer.
    pub destroyed_peers: BTreeMap<(u64, u64), u64>,
    /// The store, region and index of each entry that an append has left on disk after the end of the log. Only
    /// a unit test requires their deletion.
    pub leaked_entries: BTreeSet<(u64, u64, Index)>,
    /// The store and region of each command whose callback a running store dropped. Dropping a callback is
    /// legal only if the command's peer is then destroyed.
    pub dropped_callbacks: BTreeMap<CommandId, (u64, u64)>,
}
