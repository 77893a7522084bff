//! Checks of when a peer may campaign and when it must.

use raft::{Role, Status};

use super::super::rules;
use super::{Case, Judge, Verdict};
use crate::check::view::CLEAN;
use crate::core::Input;

/// Checks the rules for starting an election on `case`, which is one call to a peer with its state before and
/// after.
///
/// A peer must not campaign while it has a committed membership change to apply. If the application calls
/// `campaign()`, the peer must campaign unless it has a valid reason not to.
pub fn judge(judge: &Judge, case: &Case<'_>) -> Verdict {
    let change = case.view.change_to_apply();
    judge.ensure(change.is_none() || !begins(case.pre, case.post), &rules::KNOWS_GROUP, case.id, || {
        let index = change.unwrap_or_default();
        case.tell(&format!(
            "The peer campaigned before it applied the committed membership change at index {index}"
        ))
    })?;
    let asked = matches!(case.input, Input::Campaign) && case.pre.role != Role::Leader;
    let stands = begins(case.pre, case.post) || case.post.role == Role::PreCandidate;
    judge.ensure(!asked || stands || may_decline(judge, case), &rules::CAMPAIGNS, case.id, || {
        case.tell("The peer was told to campaign and did not, although nothing prevents it")
    })
}

/// Returns whether the peer started a campaign, by becoming a candidate in a new term or by requesting
/// pre-votes.
fn begins(pre: &Status, post: &Status) -> bool {
    match post.role {
        Role::Candidate | Role::Leader => post.term > pre.term,
        Role::PreCandidate => pre.role != Role::PreCandidate,
        Role::Follower => false,
    }
}

/// Returns whether the peer may ignore a request to campaign. It may in any of these cases:
///
/// - check-quorum is enabled, so the peer may be waiting for a leader's lease to expire;
/// - it is not a voter;
/// - it has a `Ready` in progress, or a snapshot or entries to persist;
/// - it has a committed membership change to apply.
fn may_decline(judge: &Judge, case: &Case<'_>) -> bool {
    let view = case.view;
    let busy = view.handed.is_out || view.handed.snapshot.is_some() || view.handed.dirty.1 != CLEAN;
    judge.check_quorum || !view.group.voters.has(case.id) || busy || view.change_to_apply().is_some()
}
