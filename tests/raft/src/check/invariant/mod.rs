//! Invariants of the whole group over time, with one file per invariant.
//!
//! | file | rules |
//! |---|---|
//! | `one_leader` | R1 Election Safety |
//! | `leader_completeness` | R4 Leader Completeness |
//! | `committed` | R5 State Machine Safety, R12 committed means durable on a majority |
//! | `restart` | R6 and R8: the state that a restart must recover |
//! | `durable` | R9, R10, R11: state is durable before messages that depend on it are sent |
//! | `one_vote` | R14 one vote per term, restarts included |
//! | `conf_change` | R23 one membership change at a time |
//! | `read` | R41 reads are fresh |
//! | `random_timer` | R43 election timeouts are random |
//!
//! R3, Log Matching, is checked on the entries of each `Ready`, because only there are a log's contents
//! visible.

pub mod committed;
pub mod conf_change;
pub mod durable;
pub mod leader_completeness;
pub mod one_leader;
pub mod one_vote;
pub mod random_timer;
pub mod read;
pub mod restart;

use raft::{Role, Status};

use super::ghost::GroupHistory;
use super::view::PeerView;
use super::{RuleSettings, Verdict};

/// Checks the invariants of the whole Raft group, such as one leader per term, after a call to peer `id`. The
/// call itself has already been checked as a legal step of that peer.
///
/// `pre` is the peer's status before the call, and `view.now` is its status afterwards. `history` is the
/// checker's history of the group. `settings` holds the checker's settings.
pub fn check_invariants(
    settings: &RuleSettings,
    history: &mut GroupHistory,
    view: &PeerView,
    id: u64,
    pre: &Status,
) -> Verdict {
    let post = &view.now;
    if post.role == Role::Leader && (pre.role, pre.term) != (post.role, post.term) {
        one_leader::check_one_leader_per_term(settings, history, view, id)?;
        leader_completeness::check_leader_completeness(settings, history, view, id)?;
    }
    if post.commit > pre.commit {
        committed::check_commit_advance(settings, history, view, id)
    } else {
        Ok(())
    }
}
