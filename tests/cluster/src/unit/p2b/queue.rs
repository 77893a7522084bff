//! Tests of the methods with which a snapshot or a stopping peer empties the queue of pending proposals.

use std::sync::mpsc::channel;

use kv::raftstore::msg::{Callback, Proposal};
use kv::raftstore::proposals::PendingProposals;

use crate::unit::{Check, Promise, ensure};
use crate::witness::call;

/// > Removes and returns the proposals up to `index`
///
/// > Removes and returns all proposals
const TAKES_PROPOSALS: Promise = Promise::new(
    "kv::raftstore::proposals::PendingProposals::take_covered, \
     kv::raftstore::proposals::PendingProposals::take_all",
    "`take_covered` removes exactly the proposals up to its index, and `take_all` removes the rest",
    "a client would wait forever for an entry that a snapshot has replaced",
);

/// The index and term of each pending proposal. The leader was deposed and then elected again.
const PROPOSALS: [(u64, u64); 4] = [(7, 6), (9, 6), (8, 8), (9, 8)];

/// Checks `take_covered` with an index before, among and after the pending proposals, and then `take_all`.
pub(super) fn commands_can_be_taken_out() -> Check {
    for index in 6..=10 {
        let taken = call(|| taken_positions(index));
        let (covered, rest) = (0..PROPOSALS.len()).partition(|n| PROPOSALS[*n].0 <= index);
        let expected: [Vec<usize>; 2] = [covered, rest];
        ensure!(
            TAKES_PROPOSALS,
            taken == expected,
            "the commands with (index, term) {PROPOSALS:?} are pending; take_covered({index}) and then \
             take_all() return the list positions {taken:?} instead of {expected:?}"
        );
    }
    Ok(())
}

/// Returns the positions in `PROPOSALS` of the proposals that `take_covered(index)` and then `take_all`
/// return.
fn taken_positions(index: u64) -> [Vec<usize>; 2] {
    let (sender, receiver) = channel();
    let mut pending = PendingProposals::default();
    for (n, (index, term)) in PROPOSALS.into_iter().enumerate() {
        let sender = sender.clone();
        pending.push(Proposal { index, term, callback: Callback::new(move |_| _ = sender.send(n)) });
    }
    [pending.take_covered(index), pending.take_all()].map(|callbacks| {
        drop(callbacks);
        let mut positions: Vec<usize> = receiver.try_iter().collect();
        positions.sort_unstable();
        positions
    })
}
