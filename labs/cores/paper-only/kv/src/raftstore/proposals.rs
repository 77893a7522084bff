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

use std::collections::VecDeque;

use super::msg::{Callback, Proposal};

/// The pending proposals of one peer, in the order in which they were proposed.
#[derive(Debug, Default)]
pub struct PendingProposals {
    /// Ordered by term, and by index within a term.
    queue: VecDeque<Proposal>,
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
        self.queue.push_back(proposal);
    }

    /// Resolves the proposals for the entry at `index` and `term`, which is being applied. Removes and
    /// returns the proposal for this entry, and all proposals of earlier terms, which this entry proves to be
    /// overwritten. Each callback is returned only once. Proposals that may still be applied stay in the
    /// queue.
    pub fn resolve(&mut self, index: u64, term: u64) -> Resolved {
        let mut resolved = Resolved::default();
        while let Some(proposal) = self.queue.pop_front_if(|next| next.term < term || next.index <= index) {
            if (proposal.index, proposal.term) == (index, term) {
                resolved.found = Some(proposal.callback);
            } else {
                resolved.stale.push(proposal.callback);
            }
        }
        resolved
    }

    /// Removes and returns the proposals up to `index`, after a snapshot has replaced the log up to there.
    /// Whether their commands took effect is unknown.
    pub fn take_covered(&mut self, index: u64) -> Vec<Callback> {
        // A later term may reuse lower indexes, so the covered proposals need not be at the front.
        let (covered, waiting): (VecDeque<_>, _) =
            self.queue.drain(..).partition(|proposal| proposal.index <= index);
        self.queue = waiting;
        covered.into_iter().map(|proposal| proposal.callback).collect()
    }

    /// Removes and returns all proposals, for a peer that is stopping.
    pub fn take_all(&mut self) -> Vec<Callback> {
        self.queue.drain(..).map(|proposal| proposal.callback).collect()
    }

    /// Returns the number of pending proposals.
    pub fn len(&self) -> usize {
        self.queue.len()
    }

    /// Returns whether there are no pending proposals.
    pub fn is_empty(&self) -> bool {
        self.queue.is_empty()
    }
}
