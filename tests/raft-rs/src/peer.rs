//! The node of raft-rs, with the state that the adapter keeps beside it.

use course::{
    Config, Index, LogId, NONE, PeerId, ProgressStatus, Result, SoftState, Status, Storage, StorageError,
    Term,
};
use proto::eraftpb::{ConfState, Entry, HardState};
use raft_rs as rs;
use rand::{RngExt, SeedableRng};
use rand_chacha::ChaCha8Rng;

use crate::cached_storage::CachedStorage;
use crate::convert::*;

/// Returns a logger that discards everything.
pub fn logger() -> slog::Logger {
    slog::Logger::root(slog::Discard, slog::o!())
}

/// One peer of raft-rs.
///
/// Adaptation: the tests report writes to the field `Raft::log`, but in raft-rs that report can commit entries and
/// send messages. The whole peer therefore serves as the interface's `RaftLog`.
pub struct Peer<S: Storage> {
    pub(crate) node: rs::RawNode<CachedStorage<S>>,
    pub(crate) config: Config,
    /// The number of election timeouts drawn so far.
    pub(crate) timeout_count: u64,
    /// The number that raft-rs gave to the last `Ready`.
    pub(crate) ready_number: u64,
    pub(crate) returned: Returned,
}

/// The state that a peer has returned to its caller. raft-rs keeps its own record of it private, and a copy of the
/// peer needs it.
#[derive(Clone, Copy, Hash)]
pub struct Returned {
    pub soft_state: SoftState,
    pub hard_state: HardState,
    /// The last index that was returned for applying, as an entry or in a snapshot.
    pub index: Index,
}

impl<S: Storage> Peer<S> {
    pub(crate) fn new(config: &Config, disk: S) -> Result<Peer<S>> {
        config.validate()?;
        let store = CachedStorage { disk, snapshot: None, entries: Vec::new(), empty_up_to: None };
        let node = rs::RawNode::new(&config_to_rs(config), store, &logger()).map_err(error_from_rs)?;
        let returned = Returned {
            soft_state: soft_state_from_rs(&node.raft.soft_state()),
            hard_state: hard_state_from_rs(&node.raft.hard_state()),
            index: config.applied,
        };
        let mut peer = Peer { node, config: config.clone(), timeout_count: 0, ready_number: 0, returned };
        peer.seed_timeout();
        Ok(peer)
    }

    /// Replaces an election timeout that raft-rs has just drawn by one that depends only on `Config::seed`.
    ///
    /// Adaptation: raft-rs has no seed. It is configured to draw from a huge range, so a huge timeout is a new one.
    /// raft-rs still decides when to draw.
    fn seed_timeout(&mut self) {
        let (raft, ticks) = (&mut self.node.raft, self.config.election_ticks as usize);
        if raft.randomized_election_timeout() >= 2 * ticks {
            self.timeout_count += 1;
            let words =
                [self.config.seed, self.config.id, raft.term, self.timeout_count].map(u64::to_le_bytes);
            let mut rng = ChaCha8Rng::from_seed(std::array::from_fn(|i| words[i / 8][i % 8]));
            raft.set_randomized_election_timeout(rng.random_range(ticks..2 * ticks));
        }
    }

    /// Makes a call into raft-rs that may draw an election timeout.
    pub(crate) fn call<T>(&mut self, call: impl FnOnce(&mut rs::RawNode<CachedStorage<S>>) -> T) -> T {
        let result = call(&mut self.node);
        self.seed_timeout();
        result
    }

    /// Moves the new entries into the storage's cache, as `advance_append_async` does for a `Ready`.
    pub(crate) fn start_writing(&mut self) {
        let log = &mut self.node.raft.raft_log;
        let entries = entries_from_rs(log.unstable_entries().iter().cloned());
        if let Some(last) = entries.last() {
            log.store.start_writing(None, &entries);
            log.stable_entries(last.index, last.term);
        }
    }

    pub fn unstable_entries(&self) -> &[Entry] {
        &self.node.store().entries
    }

    pub fn stable_to(&mut self, id: LogId) {
        let store = self.node.mut_store();
        if store.cached(id.index).is_some_and(|entry| entry.term == id.term) {
            store.entries.retain(|entry| entry.index > id.index);
        }
        self.node.raft.on_persist_entries(id.index, id.term);
    }

    /// Adaptation: the interface ignores an old index, on which raft-rs panics.
    pub fn applied_to(&mut self, index: Index) {
        if index > self.node.raft.raft_log.applied {
            self.node.advance_apply_to(index);
        }
    }

    /// raft-rs returns term 0 for an index outside the log, where the interface has two errors.
    pub fn term(&self, index: Index) -> Result<Term> {
        let log = &self.node.raft.raft_log;
        match index {
            _ if index + 1 < log.first_index() => Err(StorageError::Compacted.into()),
            _ if index > log.last_index() => Err(StorageError::Unavailable.into()),
            _ => log.term(index).map_err(error_from_rs),
        }
    }

    pub fn storage(&self) -> &S {
        &self.node.store().disk
    }

    pub fn storage_mut(&mut self) -> &mut S {
        &mut self.node.mut_store().disk
    }

    pub(crate) fn status(&self) -> Status {
        let raft = &self.node.raft;
        let log = &raft.raft_log;
        Status {
            id: raft.id,
            term: raft.term,
            vote: raft.vote,
            role: role_from_rs(raft.state),
            leader_id: raft.leader_id,
            commit: log.committed,
            applied: log.applied,
            first_index: log.first_index(),
            last: LogId { term: log.last_term(), index: log.last_index() },
            transferee: raft.lead_transferee.unwrap_or(NONE),
        }
    }

    pub(crate) fn progress(&self, peer: PeerId) -> Option<ProgressStatus> {
        let raft = &self.node.raft;
        let progress = raft.prs().get(peer).filter(|_| raft.state == rs::StateRole::Leader)?;
        let state = progress_from_rs(progress.state);
        Some(ProgressStatus {
            matched: progress.matched,
            next: progress.next_idx,
            state,
            paused: progress.is_paused(),
        })
    }

    pub(crate) fn conf_state(&self) -> ConfState {
        let mut members = conf_state_from_rs(self.node.raft.prs().conf().to_conf_state());
        members.voters.sort_unstable();
        members.learners.sort_unstable();
        members
    }
}
