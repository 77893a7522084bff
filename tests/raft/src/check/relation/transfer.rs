//! Checks of leader transfer.

use proto::eraftpb::MessageType;
use raft::{NONE, PeerId, Role};

use super::super::rules;
use super::{RuleSettings, Transition, Verdict};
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
    let ensure = |holds: bool, seen: &str| {
        settings.ensure(holds, &rules::TRANSFER, case.id, || {
            case.describe_failure(&format!("The leader transfer to {target} {seen}"))
        })
    };
    ensure(post.role == Role::Leader, "is in progress on a peer that is not the leader")?;
    ensure(target != case.id, "has the leader itself as its target")?;
    let voters = case.view.group.voters;
    settings.ensure(voters.contains(target), &rules::TRANSFER, case.id, || {
        case.describe_failure(&format!(
            "The target {target} of the leader transfer is not among the voters {voters}"
        ))
    })?;
    let proposed =
        matches!(case.input, Input::Propose(_) | Input::ProposeConfChange(_)) && pre.transferee == target;
    ensure(!proposed || case.is_rejected, "is in progress, but a proposal was accepted")?;
    let ticks = if pre.transferee == target { case.view.timers.since_transfer_start } else { 0 };
    let limit = 2 * settings.election_ticks + 2;
    ensure(
        ticks <= limit,
        &format!("has been going on for {ticks} ticks; an election timeout is {}", settings.election_ticks),
    )
}

/// Checks that a leader's transfer target changes only for a valid reason: a transfer request, a timeout, or
/// a target that was removed or is unreachable.
fn check_transferee_change(settings: &RuleSettings, case: &Transition<'_>) -> Verdict {
    let (before, after) = (case.pre.transferee, case.post.transferee);
    let voters = case.view.group.voters;
    if let Some(requested) = requested_transferee(case) {
        let expected = match requested {
            requested if requested == case.id => NONE,
            requested if voters.contains(requested) => requested,
            _ => before,
        };
        return settings.ensure(after == expected, &rules::TRANSFER, case.id, || {
            case.describe_failure(&format!(
                "The transfer target was {before} (0: none). After a request to transfer to {requested}, it is \
                 {after} instead of {expected}; the voters are {voters}"
            ))
        });
    }
    let ends = after == NONE
        && match case.input {
            Input::Tick => 2 * case.view.timers.since_transfer_start >= settings.election_ticks,
            Input::ApplyConfChange(..) => !voters.contains(before),
            // A leader may abort a transfer to an unreachable peer.
            Input::ReportUnreachable(peer) => peer == before,
            _ => false,
        };
    settings.ensure(before == after || ends, &rules::TRANSFER, case.id, || {
        case.describe_failure(&format!(
            "The transfer target changed from {before} (0: none) to {after} without a reason"
        ))
    })
}

/// Returns the requested transfer target, if the call is a transfer request.
fn requested_transferee(case: &Transition<'_>) -> Option<PeerId> {
    match case.input {
        Input::TransferLeader(target) => Some(target),
        Input::Step(message) if message.msg_type() == MessageType::MsgTransferLeader => {
            (message.term == case.pre.term).then_some(message.from)
        }
        _ => None,
    }
}
