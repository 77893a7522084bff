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
use super::peers::{Group, PeerSet};
use super::view::CLEAN;
use super::{RuleSettings, Verdict, rules};
use crate::core::Input;
use case::{first_conflict_index, had_entry};

pub use case::{Transition, proven_match_index};

/// Checks one state transition of a peer against the rules of the Raft protocol. `case` holds the input, such
/// as a tick or a message, and the peer's state before and after it.
pub fn check_transition(settings: &RuleSettings, case: &Transition<'_>) -> Verdict {
    if case.pre == case.post && case.log_change == Change::None && !may_require_action(case.input) {
        return Ok(());
    }
    term::check_monotonic_state(settings, case)?;
    check_stale_message(settings, case)?;
    vote::check_vote(settings, case)?;
    role::check_role(settings, case)?;
    campaign::check_campaign(settings, case)?;
    log::check_log_change(settings, case)?;
    snapshot::check_snapshot_install(settings, case)?;
    commit::check_commit(settings, case)?;
    transfer::check_transfer(settings, case)?;
    check_conf_change(settings, case)?;
    check_proposal(settings, case)
}

/// Returns whether Raft may require a peer to react to this input. If so, a peer that ignores the input may
/// be wrong, so the checker also examines a call that changed nothing.
fn may_require_action(input: Input<'_>) -> bool {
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

fn check_stale_message(settings: &RuleSettings, case: &Transition<'_>) -> Verdict {
    let stale = case.message().is_some_and(|message| message.term != 0 && message.term < case.pre.term);
    let is_legal = !stale || (case.pre == case.post && case.log_change == Change::None);
    settings.ensure(is_legal, &rules::STALE_IGNORED, case.id, || {
        case.describe_failure("A message of an older term changed the peer's state")
    })
}

fn check_conf_change(settings: &RuleSettings, case: &Transition<'_>) -> Verdict {
    let Input::ApplyConfChange(index, change) = case.input else { return Ok(()) };
    let (before, after) = (case.pre_group, case.view.group);
    // If a snapshot arrived after the entry was returned for applying, its membership already includes this
    // change.
    let is_in_snapshot = index < case.pre.first_index;
    let is_legal =
        if is_in_snapshot { after == before } else { is_result_of_conf_change(before, change, after) };
    settings.ensure(is_legal, &rules::ONE_CONF_CHANGE, case.id, || {
        case.describe_failure(&format!(
            "The membership changed in a way that this call does not allow. The voters were {} and the \
             learners {}; now they are {} and {}",
            before.voters, before.learners, after.voters, after.learners
        ))
    })
}

/// Returns whether applying `change` to the membership `before` may give `after`.
fn is_result_of_conf_change(before: Group, change: &ConfChange, after: Group) -> bool {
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
            // A peer may refuse to remove the last voter.
            let is_rejected = voters == PeerSet::default().with(peer) && after == before;
            is_rejected || after == Group { voters: voters.without(peer), learners: learners.without(peer) }
        }
        ConfChangeType::AddLearnerNode => {
            let demoted = Group { voters: voters.without(peer), learners: learners.with(peer) };
            // The handout does not specify whether this demotes a voter, so both outcomes are legal.
            after == demoted || (voters.contains(peer) && after == before)
        }
    }
}

fn check_proposal(settings: &RuleSettings, case: &Transition<'_>) -> Verdict {
    if !matches!(case.input, Input::Propose(_) | Input::ProposeConfChange(_)) {
        return Ok(());
    }
    if case.is_rejected {
        let is_unchanged = case.pre == case.post && case.log_change == Change::None;
        settings.ensure(is_unchanged, &rules::PROPOSAL, case.id, || {
            case.describe_failure("A rejected proposal changed the peer's state")
        })?;
        return settings.ensure(!must_accept_proposal(case), &rules::PROPOSAL, case.id, || {
            case.describe_failure("A leader rejected a proposal, although no leader transfer is in progress")
        });
    }
    // Any other peer may have forwarded the proposal.
    let appended = case.pre.role != Role::Leader || case.post.last.index > case.pre.last.index;
    settings.ensure(appended, &rules::PROPOSAL, case.id, || {
        case.describe_failure("The proposal returned Ok, but nothing was appended to the log")
    })
}

/// Returns whether the peer has no legal reason to reject the proposal.
fn must_accept_proposal(case: &Transition<'_>) -> bool {
    let (pre, view) = (case.pre, case.view);
    let is_active_leader =
        pre.role == Role::Leader && pre.transferee == NONE && view.group.voters.contains(case.id);
    let Input::ProposeConfChange(change) = case.input else { return is_active_leader };
    // Entries that no `Ready` has returned yet may contain another change. A new leader may also wait until
    // an entry of its own term is applied.
    let has_applied_in_term =
        view.ready_record.unstable_from.1 == CLEAN && case.core.log_term(pre.applied) == Some(pre.term);
    let pending = view.conf_changes.iter().any(|&index| index > pre.applied);
    let demotes =
        change.change_type() == ConfChangeType::AddLearnerNode && view.group.voters.contains(change.node_id);
    is_active_leader && has_applied_in_term && !pending && !demotes
}
