//! Checks of leader transfer.

use proto::eraftpb::MessageType;
use raft::{NONE, PeerId, Role};

use super::super::rules;
use super::{Case, Judge, Verdict};
use crate::core::Input;

/// Checks the start, progress and end of a leader transfer.
pub fn judge(judge: &Judge, case: &Case<'_>) -> Verdict {
    let (pre, post) = (case.pre, case.post);
    let target = post.transferee;
    if pre.role == Role::Leader && post.role == Role::Leader && pre.term == post.term {
        changes(judge, case)?;
    }
    if target == NONE {
        return Ok(());
    }
    let ensure = |holds: bool, seen: &str| {
        judge.ensure(holds, &rules::TRANSFER, case.id, || {
            case.tell(&format!("The leader transfer to {target} {seen}"))
        })
    };
    ensure(post.role == Role::Leader, "is in progress on a peer that is not the leader")?;
    ensure(target != case.id, "has the leader itself as its target")?;
    let voters = case.view.group.voters;
    judge.ensure(voters.has(target), &rules::TRANSFER, case.id, || {
        case.tell(&format!("The target {target} of the leader transfer is not among the voters {voters}"))
    })?;
    let proposed =
        matches!(case.input, Input::Propose(_) | Input::ProposeConfChange(_)) && pre.transferee == target;
    ensure(!proposed || case.refused, "is in progress, but a proposal was accepted")?;
    let ticks = if pre.transferee == target { case.view.timers.handing_over } else { 0 };
    let limit = 2 * judge.election_ticks + 2;
    ensure(
        ticks <= limit,
        &format!("has been going on for {ticks} ticks; an election timeout is {}", judge.election_ticks),
    )
}

/// Checks that a leader's transfer target changes only for a valid reason: a transfer request, a timeout, or
/// a target that was removed or is unreachable.
fn changes(judge: &Judge, case: &Case<'_>) -> Verdict {
    let (before, after) = (case.pre.transferee, case.post.transferee);
    let voters = case.view.group.voters;
    if let Some(wish) = wish(case) {
        let expected = match wish {
            wish if wish == case.id => NONE,
            wish if voters.has(wish) => wish,
            _ => before,
        };
        return judge.ensure(after == expected, &rules::TRANSFER, case.id, || {
            case.tell(&format!(
                "The transfer target was {before} (0: none). After a request to transfer to {wish}, it is \
                 {after} instead of {expected}; the voters are {voters}"
            ))
        });
    }
    let ends = after == NONE
        && match case.input {
            Input::Tick => 2 * case.view.timers.handing_over >= judge.election_ticks,
            Input::ApplyConfChange(..) => !voters.has(before),
            // A leader may abort a transfer to an unreachable peer.
            Input::ReportUnreachable(peer) => peer == before,
            _ => false,
        };
    judge.ensure(before == after || ends, &rules::TRANSFER, case.id, || {
        case.tell(&format!("The transfer target changed from {before} (0: none) to {after} without a reason"))
    })
}

/// Returns the requested transfer target, if the call is a transfer request.
fn wish(case: &Case<'_>) -> Option<PeerId> {
    match case.input {
        Input::TransferLeader(target) => Some(target),
        Input::Step(message) if message.msg_type() == MessageType::MsgTransferLeader => {
            (message.term == case.pre.term).then_some(message.from)
        }
        _ => None,
    }
}
