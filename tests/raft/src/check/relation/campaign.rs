//! Checks of when a peer may campaign and when it must.

use raft::{Role, Status};

use super::super::rules;
use super::{RuleSettings, Transition, Verdict};
use crate::check::view::CLEAN;
use crate::core::Input;

/// Checks the rules for starting an election on `case`, which is one call to a peer with its state before and
/// after.
///
/// A peer must not campaign while it has a committed membership change to apply. If the application calls
/// `campaign()`, the peer must campaign unless it has a valid reason not to.
pub fn check_campaign(settings: &RuleSettings, case: &Transition<'_>) -> Verdict {
    let change = case.view.unapplied_conf_change();
    settings.ensure(
        change.is_none() || !started_campaign(case.pre, case.post),
        &rules::KNOWS_GROUP,
        case.id,
        || {
            let index = change.unwrap_or_default();
            case.describe_failure(&format!(
                "The peer campaigned before it applied the committed membership change at index {index}"
            ))
        },
    )?;
    let is_requested = matches!(case.input, Input::Campaign) && case.pre.role != Role::Leader;
    let is_campaigning = started_campaign(case.pre, case.post) || case.post.role == Role::PreCandidate;
    settings.ensure(
        !is_requested || is_campaigning || may_ignore_hup(settings, case),
        &rules::CAMPAIGNS,
        case.id,
        || case.describe_failure("The peer was told to campaign and did not, although nothing prevents it"),
    )
}

/// Returns whether the peer started a campaign, by becoming a candidate in a new term or by requesting
/// pre-votes.
fn started_campaign(pre: &Status, post: &Status) -> bool {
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
fn may_ignore_hup(settings: &RuleSettings, case: &Transition<'_>) -> bool {
    let view = case.view;
    let has_pending_ready = view.ready_record.is_outstanding
        || view.ready_record.snapshot.is_some()
        || view.ready_record.unstable_from.1 != CLEAN;
    settings.check_quorum
        || !view.group.voters.contains(case.id)
        || has_pending_ready
        || view.unapplied_conf_change().is_some()
}
