//! Logs from figures 7 and 8 of the Raft paper, as initial states for the tests that explore event orders.

use raft::Term;

use super::world::Start;

const LEADER: &[Term] = &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6];
const A: &[Term] = &[1, 1, 1, 4, 4, 5, 5, 6, 6];
const B: &[Term] = &[1, 1, 1, 4];
const C: &[Term] = &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 6];
const D: &[Term] = &[1, 1, 1, 4, 4, 5, 5, 6, 6, 6, 7, 7];
const E: &[Term] = &[1, 1, 1, 4, 4, 4, 4];
const F: &[Term] = &[1, 1, 1, 2, 2, 2, 3, 3, 3, 3, 3];

/// Initial states for the tests that explore event orders. All but one combine the leader's log in figure 7
/// of the Raft paper with two of its followers' logs. The other is from figure 8.
pub const STARTS: [Start; 7] = [
    Start::Logs { term: 7, logs: &[LEADER, A, B] },
    Start::Logs { term: 7, logs: &[LEADER, C, A] },
    Start::Logs { term: 7, logs: &[LEADER, D, B] },
    Start::Logs { term: 7, logs: &[LEADER, E, A] },
    Start::Logs { term: 7, logs: &[LEADER, F, A] },
    Start::Logs { term: 7, logs: &[LEADER, E, F] },
    FIGURE_8,
];

/// The logs of figure 8 of the Raft paper with three peers, between steps (b) and (c). Peer 1 is about to
/// lead again and to copy its entry of term 2 to peer 2, while peer 3 holds an entry of term 3 at the same
/// index.
pub const FIGURE_8: Start = Start::Logs { term: 3, logs: &[&[1, 2], &[1], &[1, 3]] };
