//! Pure functions that compute the result of an election, and the index that a majority has stored.

use std::collections::{BTreeMap, BTreeSet};

use crate::types::{Index, PeerId};

/// The state of an election.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum VoteResult {
    /// The outcome depends on votes that are still missing.
    Pending,
    /// A majority has granted its vote.
    Won,
    /// Enough voters have rejected the candidate to make a majority impossible.
    Lost,
}

/// Returns the size of a majority of `voters` peers. Any two sets of this size share a member (paper §5.2).
/// It is 1 of 1, 2 of 2 or 3, and 3 of 4 or 5.
pub fn majority(voters: usize) -> usize {
    voters / 2 + 1
}

/// Returns the state of an election among `voters`. `votes` maps each peer that has responded to whether it
/// granted its vote. Responses from non-voters are ignored.
pub fn vote_result(voters: &BTreeSet<PeerId>, votes: &BTreeMap<PeerId, bool>) -> VoteResult {
    let count = |granted| voters.iter().filter(|&voter| votes.get(voter) == Some(&granted)).count();
    let needed = majority(voters.len());
    if count(true) >= needed {
        VoteResult::Won
    } else if voters.len() - count(false) < needed {
        VoteResult::Lost
    } else {
        VoteResult::Pending
    }
}

/// Returns the highest index that a majority has stored, or 0 if there are no voters. `matched` has the last
/// stored index of each voter, and may be reordered.
pub fn committed_index(matched: &mut [Index]) -> Index {
    if matched.is_empty() {
        return 0;
    }
    // In descending order, the index at position `majority - 1` is stored by that voter and all before it.
    matched.sort_unstable_by(|a, b| b.cmp(a));
    matched[majority(matched.len()) - 1]
}
