//! Checks of leader transfer.

use raft::{NONE, Role};

use super::super::rules;
use super::{RuleSettings, Transition, Verdict};
use crate::check::observe::requested_transferee;
use crate::core::Input;

/// Checks the start, progress and end of a leader transfer.
pub fn check_transfer(settings: &RuleSettings, case: &Transition<'_>) -> Verdict {
    let (pre, post) = (case.pre, case.post);
    let target = post.transferee;
    if pre.role == Role::Leader && post.role == Role::Leader && pre.term == post.term {
        check_transferee_change(settings, case)?;
    }
    if target == NONE {
        return Ok(());
    }
    let ensure = |condition: bool, seen: &str| {
        settings.ensure(condition, &rules::TRANSFER, case.id, || {
            case.describe_failure(&format!("The leader transfer to {target} {seen}"))
        })
    };
    ensure(post.role == Role::Leader, "is in progress on a peer that is not the leader")?;
    ensure(target != case.id, "has the leader itself as its target")?;
    let voters = case.view.group.voters;
    settings.ensure(
        pre.transferee == target || voters.contains(target),
        &rules::TRANSFER,
        case.id,
        || {
            case.describe_failure(&format!(
                "The target {target} of the leader transfer is not among the voters {voters}"
            ))
        },
    )?;
    let proposed =
        matches!(case.input, Input::Propose(_) | Input::ProposeConfChange(_)) && pre.transferee == target;
    // Once the target has caught up and can be told to campaign, rejecting proposals is only a convention.
    let may_accept = case.view.leader_record.caught_up.contains(target);
    ensure(!proposed || case.is_rejected || may_accept, "is in progress, but a proposal was accepted")?;
    let ticks = if pre.transferee == target { case.view.timers.since_transfer_start } else { 0 };
    let limit = 2 * settings.election_ticks + 2;
    ensure(
        ticks <= limit,
        &format!("has been going on for {ticks} ticks; an election timeout is {}", settings.election_ticks),
    )
}

/// Checks that a leader starts a requested transfer unless another one is in progress, and starts no other.
///
/// A transfer may fail, so the leader may abort it on a tick, a further request, a membership change or a
/// report that the target is unreachable. It must outlast the proposals and responses of a busy group.
fn check_transferee_change(settings: &RuleSettings, case: &Transition<'_>) -> Verdict {
    let (before, after) = (case.pre.transferee, case.post.transferee);
    let voters = case.view.group.voters;
    if after == NONE && may_finish_transfer(case) {
        return Ok(());
    }
    if let Some(requested) = requested_transferee(case.input, case.pre.term) {
        let started = if requested != case.id && voters.contains(requested) { requested } else { NONE };
        let is_legal = after == started || (before != NONE && after == before);
        return settings.ensure(is_legal, &rules::TRANSFER, case.id, || {
            case.describe_failure(&format!(
                "The transfer target was {before} (0: none). After a request to transfer to {requested}, it is \
                 {after} instead of {started}; the voters are {voters}"
            ))
        });
    }
    let may_end = match case.input {
        Input::Tick | Input::ApplyConfChange(..) => true,
        Input::ReportUnreachable(peer) => peer == before,
        _ => false,
    };
    settings.ensure(before == after || (after == NONE && may_end), &rules::TRANSFER, case.id, || {
        case.describe_failure(&format!(
            "The transfer target changed from {before} (0: none) to {after} without a reason"
        ))
    })
}

/// Returns whether the leader may send `MsgTimeoutNow` in this call, after which it need not keep waiting.
pub fn may_finish_transfer(case: &Transition<'_>) -> bool {
    let target = requested_transferee(case.input, case.pre.term).unwrap_or(case.pre.transferee);
    case.view.is_caught_up(target, case.post)
}
