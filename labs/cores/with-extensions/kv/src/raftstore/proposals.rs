//! The queue of proposals that wait for their entries to be applied. It ensures that each gets exactly one
//! response.
//!
//! A proposal records the index and term at which the leader appended its command. Another leader may
//! overwrite that entry. The outcome is known once an entry at that index, or an earlier entry with a later
//! term, is applied:
//!
//! | what is applied | a proposal at the same index | a proposal at a higher index |
//! |---|---|---|
//! | an entry of the proposal's term | gets the entry's result | keeps waiting |
//! | an entry of a later term | was overwritten: `StaleCommand` | was overwritten: `StaleCommand` |
//! | a snapshot that replaces the log | has an unknown outcome | keeps waiting |

use std::collections::BTreeMap;

use raft::LogId;

use super::msg::{Callback, Proposal};

/// The pending proposals of one peer, in the order in which they were proposed.
#[derive(Debug, Default)]
pub struct PendingProposals {
    /// The callbacks by term and then index, which is the order in which a peer proposes.
    waiting: BTreeMap<LogId, Callback>,
}

/// The callbacks of the pending proposals whose outcome becomes known when one log entry is applied.
#[derive(Debug, Default)]
pub struct Resolved {
    /// The callback of the proposal that became the log entry which was just applied, if this peer has one.
    pub found: Option<Callback>,
    /// The callbacks whose entries were overwritten. Their commands will never take effect.
    pub stale: Vec<Callback>,
}

impl PendingProposals {
    /// Adds a command that has just been proposed.
    pub fn push(&mut self, proposal: Proposal) {
        self.waiting.insert(LogId { term: proposal.term, index: proposal.index }, proposal.callback);
    }

    /// Resolves the proposals for the entry at `index` and `term`, which is being applied. Removes and
    /// returns the proposal for this entry, and all proposals of earlier terms, which this entry proves to be
    /// overwritten. Each callback is returned only once. Proposals that may still be applied stay in the
    /// queue.
    pub fn resolve(&mut self, index: u64, term: u64) -> Resolved {
        let found = self.waiting.remove(&LogId { term, index });
        let mut stale = Vec::new();
        while let Some(oldest) = self.waiting.first_entry().filter(|oldest| oldest.key().term < term) {
            stale.push(oldest.remove());
        }
        Resolved { found, stale }
    }

    /// Removes and returns the proposals up to `index`, after a snapshot has replaced the log up to there.
    /// Whether their commands took effect is unknown.
    pub fn take_covered(&mut self, index: u64) -> Vec<Callback> {
        self.waiting.extract_if(.., |id, _| id.index <= index).map(|(_, callback)| callback).collect()
    }

    /// Removes and returns all proposals, for a peer that is stopping.
    pub fn take_all(&mut self) -> Vec<Callback> {
        std::mem::take(&mut self.waiting).into_values().collect()
    }

    /// Returns the number of pending proposals.
    pub fn len(&self) -> usize {
        self.waiting.len()
    }

    /// Returns whether there are no pending proposals.
    pub fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }
}
