//! Checks of role changes and of `leader_id`.

use raft::{NONE, Role};

use super::super::rules;
use super::transfer::may_finish_transfer;
use super::{RuleSettings, Transition, Verdict};
use crate::check::peers::PeerSet;
use crate::core::Input;

/// Checks the peer's role and known leader after a call.
pub fn check_role(settings: &RuleSettings, case: &Transition<'_>) -> Verdict {
    let (pre, post) = (case.pre, case.post);
    if (pre.term, pre.role, pre.leader_id) == (post.term, post.role, post.leader_id) {
        return Ok(());
    }
    let (was_leader, is_leader) = (pre.role == Role::Leader, post.role == Role::Leader);
    if is_leader && (!was_leader || pre.term != post.term) {
        check_election_win(settings, case)?;
    }
    if was_leader && (!is_leader || pre.term != post.term) {
        settings.ensure(may_step_down(case), &rules::STEP_DOWN, case.id, || {
            case.describe_failure("A leader stepped down without having seen a higher term")
        })?;
    }
    let leader = post.leader_id;
    let is_leader_id_valid = if is_leader {
        leader == case.id
    } else {
        leader == NONE || case.history.leader_of(post.term) == Some(leader)
    };
    settings.ensure(is_leader_id_valid, &rules::LEADER_KNOWN, case.id, || {
        let actual = if is_leader { Some(case.id) } else { case.history.leader_of(post.term) };
        let actual = actual.map_or("no peer".to_owned(), |peer| format!("peer {peer}"));
        case.describe_failure(&format!("leader_id is {leader}, but {actual} has won term {}", post.term))
    })
}

fn check_election_win(settings: &RuleSettings, case: &Transition<'_>) -> Verdict {
    let (pre, post) = (case.pre, case.post);
    let was_candidate = pre.term == post.term && pre.role == Role::Candidate;
    let granted = if was_candidate { case.view.votes_granted } else { PeerSet::default() };
    let granted = if post.vote == case.id { granted.with(case.id) } else { granted };
    let majority = |voters: PeerSet| voters.has_majority(granted);
    let voters = case.view.group.voters;
    settings.ensure(majority(voters) || majority(case.pre_group.voters), &rules::MAJORITY, case.id, || {
        let granted = granted.intersection(voters);
        case.describe_failure(&format!(
            "The peer became leader of term {} with only the votes of {granted}; the voters are {voters}",
            post.term
        ))
    })
}

fn may_step_down(case: &Transition<'_>) -> bool {
    if case.message_term() > case.pre.term {
        return true;
    }
    if case.post.term > case.pre.term {
        return false;
    }
    let removed = !case.view.group.voters.contains(case.id) || !case.pre_group.voters.contains(case.id);
    // On a tick, a leader may find that it has lost contact with a quorum.
    let is_local_input = matches!(
        case.input,
        Input::Tick | Input::ApplyConfChange(..) | Input::Advance | Input::AdvanceApply(_)
    );
    removed || is_local_input || may_finish_transfer(case)
}
