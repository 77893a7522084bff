//! Checks each call to a Raft peer against the rules of Raft. It compares the peer's state before and after
//! the call, and decides whether that step was legal. Together, these checks form an executable specification
//! of Raft.
//!
//! The first illegal step is reported where it happens, which is usually long before anything else goes
//! wrong.

pub mod advice;
mod campaign;
mod case;
mod commit;
pub mod leading;
mod log;
pub mod messages;
pub mod ready;
mod role;
mod snapshot;
mod term;
pub mod timer;
mod transfer;
mod vote;

use proto::eraftpb::{ConfChange, ConfChangeType, MessageType};
use raft::{NONE, Role};

use super::observe::Change;
use super::peers::Group;
use super::view::CLEAN;
use super::{Judge, Verdict, describe_status, rules};
use crate::core::Input;
use case::{conflict, holds};

pub use case::{Case, proved};

/// Checks one state transition of a peer against the rules of the Raft protocol. `case` holds the input, such
/// as a tick or a message, and the peer's state before and after it.
pub fn judge(judge: &Judge, case: &Case<'_>) -> Verdict {
    if case.pre == case.post && case.change == Change::None && !must_act(case.input) {
        return Ok(());
    }
    term::judge(judge, case)?;
    stale(judge, case)?;
    vote::judge(judge, case)?;
    role::judge(judge, case)?;
    campaign::judge(judge, case)?;
    leading::knows_members(judge, case)?;
    log::judge(judge, case)?;
    snapshot::judge(judge, case)?;
    commit::judge(judge, case)?;
    transfer::judge(judge, case)?;
    conf_change(judge, case)?;
    proposal(judge, case)
}

/// Returns whether Raft may require a peer to react to this input. If so, a peer that ignores the input may
/// be wrong, so the checker also examines a call that changed nothing.
fn must_act(input: Input<'_>) -> bool {
    match input {
        Input::Step(message) => {
            matches!(
                message.msg_type(),
                MessageType::MsgAppend
                    | MessageType::MsgAppendResponse
                    | MessageType::MsgSnapshot
                    | MessageType::MsgTransferLeader
            )
        }
        // A tick can make a leader transfer exceed its timeout.
        Input::Tick => true,
        Input::Campaign
        | Input::TransferLeader(_)
        | Input::Propose(_)
        | Input::ProposeConfChange(_)
        | Input::ApplyConfChange(..)
        | Input::AdvanceApply(_) => true,
        _ => false,
    }
}

fn stale(judge: &Judge, case: &Case<'_>) -> Verdict {
    let stale = case.message().is_some_and(|message| message.term != 0 && message.term < case.pre.term);
    let holds = !stale || (case.pre == case.post && case.change == Change::None);
    judge.ensure(holds, &rules::STALE_IGNORED, case.id, || {
        case.tell("A message of an older term changed the peer's state")
    })
}

fn conf_change(judge: &Judge, case: &Case<'_>) -> Verdict {
    let Input::ApplyConfChange(index, change) = case.input else { return Ok(()) };
    let (before, after) = (case.pre_group, case.view.group);
    // If a snapshot arrived after the entry was returned for applying, its membership already includes this
    // change.
    let is_overtaken = index < case.pre.first_index;
    let holds = if is_overtaken { after == before } else { is_result(before, change, after) };
    judge.ensure(holds, &rules::ONE_CONF_CHANGE, case.id, || {
        case.tell(&format!(
            "The membership changed in a way that this call does not allow. The voters were {} and the \
             learners {}; now they are {} and {}",
            before.voters, before.learners, after.voters, after.learners
        ))
    })
}

/// Returns whether applying `change` to the membership `before` may give `after`.
fn is_result(before: Group, change: &ConfChange, after: Group) -> bool {
    let peer = change.node_id;
    let Group { voters, learners } = before;
    if peer == 0 {
        return after == before;
    }
    match change.change_type() {
        ConfChangeType::AddNode => {
            after == Group { voters: voters.with(peer), learners: learners.without(peer) }
        }
        ConfChangeType::RemoveNode => {
            after == Group { voters: voters.without(peer), learners: learners.without(peer) }
        }
        ConfChangeType::AddLearnerNode => {
            let demoted = Group { voters: voters.without(peer), learners: learners.with(peer) };
            // The handout does not specify whether this demotes a voter, so both outcomes are legal.
            after == demoted || (voters.has(peer) && after == before)
        }
    }
}

fn proposal(judge: &Judge, case: &Case<'_>) -> Verdict {
    if !matches!(case.input, Input::Propose(_) | Input::ProposeConfChange(_)) {
        return Ok(());
    }
    if case.refused {
        let untouched = case.pre == case.post && case.change == Change::None;
        judge.ensure(untouched, &rules::PROPOSAL, case.id, || {
            case.tell("A rejected proposal changed the peer's state")
        })?;
        return judge.ensure(!must_accept(case), &rules::PROPOSAL, case.id, || {
            case.tell("A leader rejected a proposal, although no leader transfer is in progress")
        });
    }
    let appended = case.post.last.index > case.pre.last.index;
    judge.ensure(appended, &rules::PROPOSAL, case.id, || {
        case.tell("The proposal returned Ok, but nothing was appended to the log")
    })
}

/// Returns whether the peer has no legal reason to reject the proposal.
fn must_accept(case: &Case<'_>) -> bool {
    let (pre, view) = (case.pre, case.view);
    let serves = pre.role == Role::Leader && pre.transferee == NONE && view.group.voters.has(case.id);
    let Input::ProposeConfChange(change) = case.input else { return serves };
    // Entries that no `Ready` has returned yet may contain another change. A new leader may also wait until
    // an entry of its own term is applied.
    let known = view.handed.dirty.1 == CLEAN && case.core.log_term(pre.applied) == Some(pre.term);
    let pending = view.conf_changes.iter().any(|&index| index > pre.applied);
    let demotes =
        change.change_type() == ConfChangeType::AddLearnerNode && view.group.voters.has(change.node_id);
    serves && known && !pending && !demotes
}
