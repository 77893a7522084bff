//! The queue of proposals that wait for their entries to be applied. It ensures that each gets exactly one
//! response.
//!
//! A proposal records the index and term at which the leader appended its command. Another leader may
//! overwrite that entry. The outcome is known once an entry at that index, or an earlier entry with a later
//! term, is applied:
//!
//! | what is applied | a proposal at the same index | a proposal at a higher index |
//! |---|---|---|
//! | an entry of an earlier term | keeps waiting | keeps waiting |
//! | an entry of the proposal's term | gets the entry's result | keeps waiting |
//! | an entry of a later term | was overwritten: `StaleCommand` | was overwritten: `StaleCommand` |
//! | a snapshot that replaces the log | has an unknown outcome | keeps waiting |

use std::collections::VecDeque;

use super::msg::{Callback, Proposal};

/// The pending proposals of one peer, in the order in which they were proposed.
///
/// Invariant: terms never decrease, and indexes increase within a term.
#[derive(Debug, Default)]
pub struct PendingProposals {
    waiting: VecDeque<Proposal>,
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
        if let Some(last) = self.waiting.back() {
            assert!(
                (last.term, last.index) < (proposal.term, proposal.index),
                "proposals must be recorded in order, but {}@{} follows {}@{} (index@term); \
                 `propose_normal`, `propose_change_peer` and `propose_split` must record the index and term \
                 of the entry that they have appended",
                proposal.index,
                proposal.term,
                last.index,
                last.term
            );
        }
        self.waiting.push_back(proposal);
    }

    /// Resolves the proposals for the entry at `index` and `term`, which is being applied. Removes and
    /// returns the proposal for this entry, and all proposals of earlier terms, which this entry proves to be
    /// overwritten. Each callback is returned only once. Proposals that may still be applied stay in the
    /// queue.
    pub fn resolve(&mut self, index: u64, term: u64) -> Resolved {
        let mut resolved = Resolved::default();
        // Terms never decrease along a log, so no entry of an earlier term can follow this one.
        while let Some(overwritten) = self.waiting.pop_front_if(|head| head.term < term) {
            resolved.stale.push(overwritten.callback);
        }
        let found = self.waiting.pop_front_if(|head| (head.term, head.index) == (term, index));
        resolved.found = found.map(|proposal| proposal.callback);
        if let Some(next) = self.waiting.front() {
            assert!(
                (next.term, next.index) > (term, index),
                "entry {index}@{term} skipped proposal {next:?}"
            );
        }
        resolved
    }

    /// Removes and returns the proposals up to `index`, after a snapshot has replaced the log up to there.
    /// Whether their commands took effect is unknown.
    pub fn take_covered(&mut self, index: u64) -> Vec<Callback> {
        let covered = |proposal: &Proposal| proposal.index <= index;
        let (covered, waiting) = std::mem::take(&mut self.waiting).into_iter().partition(covered);
        self.waiting = waiting;
        Vec::from(covered).into_iter().map(|proposal: Proposal| proposal.callback).collect()
    }

    /// Removes and returns all proposals, for a peer that is stopping.
    pub fn take_all(&mut self) -> Vec<Callback> {
        self.waiting.drain(..).map(|proposal| proposal.callback).collect()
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raftstore::cmd_resp;
    use std::sync::{Arc, Mutex};

    /// A queue of named proposals. It records the name of each finished callback, and whether it got a
    /// response or was dropped.
    #[derive(Default)]
    struct Fixture {
        pending: PendingProposals,
        finished: Arc<Mutex<Vec<(&'static str, bool)>>>,
    }

    impl Fixture {
        fn with(proposals: &[(&'static str, u64, u64)]) -> Fixture {
            let mut fixture = Fixture::default();
            for &(name, index, term) in proposals {
                let finished = fixture.finished.clone();
                let callback =
                    Callback::new(move |result| finished.lock().unwrap().push((name, result.is_ok())));
                fixture.pending.push(Proposal { index, term, callback });
            }
            fixture
        }

        /// Resolves the pending proposals as if the entry at `index` and `term` were applied. Returns two
        /// lists of proposal names: the proposal that became this entry, and the proposals that were
        /// overwritten.
        fn apply(&mut self, index: u64, term: u64) -> (Vec<&'static str>, Vec<&'static str>) {
            let resolved = self.pending.resolve(index, term);
            let found = self.respond_to_all(resolved.found.into_iter().collect());
            (found, self.respond_to_all(resolved.stale))
        }

        fn respond_to_all(&self, callbacks: Vec<Callback>) -> Vec<&'static str> {
            self.finished.lock().unwrap().clear();
            callbacks.into_iter().for_each(|callback| callback.respond(cmd_resp::new_response(vec![], 0)));
            self.finished.lock().unwrap().drain(..).map(|(name, _)| name).collect()
        }
    }

    #[test]
    fn entry_resolves_the_proposal_with_its_index_and_term() {
        let mut fixture = Fixture::with(&[("a", 6, 6), ("b", 8, 6)]);
        assert_eq!(fixture.apply(6, 6), (vec!["a"], vec![]));
        assert_eq!(fixture.apply(7, 6), (vec![], vec![]), "somebody else's");
        assert_eq!(fixture.apply(8, 6), (vec!["b"], vec![]));
        assert!(fixture.pending.is_empty());
    }

    #[test]
    fn entry_of_a_later_term_makes_earlier_proposals_stale() {
        let mut fixture = Fixture::with(&[("a", 6, 6), ("b", 7, 6), ("c", 9, 8)]);
        assert_eq!(fixture.apply(6, 7), (vec![], vec!["a", "b"]));
        assert_eq!(fixture.pending.len(), 1);
        assert_eq!(fixture.apply(9, 8), (vec!["c"], vec![]));
    }

    #[test]
    fn entry_of_an_earlier_term_resolves_no_proposal() {
        // This peer proposed in term 6, but an entry of term 5 is applied first.
        let mut fixture = Fixture::with(&[("a", 9, 6)]);
        assert_eq!(fixture.apply(7, 5), (vec![], vec![]));
        assert_eq!(fixture.apply(8, 7), (vec![], vec!["a"]));
    }

    #[test]
    fn entry_of_a_reelected_leader_resolves_its_proposal_and_makes_older_ones_stale() {
        let mut fixture = Fixture::with(&[("old", 9, 6), ("new", 8, 8)]);
        assert_eq!(fixture.apply(7, 6), (vec![], vec![]));
        assert_eq!(fixture.apply(8, 8), (vec!["new"], vec!["old"]));
    }

    #[test]
    fn snapshot_removes_the_proposals_that_it_covers() {
        let mut fixture = Fixture::with(&[("a", 6, 6), ("b", 9, 6), ("c", 8, 8)]);
        let covered = fixture.pending.take_covered(8);
        assert_eq!(fixture.respond_to_all(covered), ["a", "c"]);
        assert_eq!(fixture.pending.len(), 1);
    }

    #[test]
    #[should_panic(expected = "must be recorded in order")]
    fn out_of_order_proposal_panics() {
        Fixture::with(&[("a", 6, 6), ("b", 6, 6)]);
    }
}
