//! Checks of the `Should` rules, which are recommendations. A violation never fails a run. If the run fails
//! for another reason, the violation is reported as the probable cause.

use proto::eraftpb::{Message, MessageType};
use raft::{Index, NONE, Role, Status};

use super::super::{Violation, describe_status, record_advisory, rules};
use super::{RuleSettings, Transition, first_conflict_index, had_entry, proven_match_index};
use crate::check::observe::Change;
use crate::check::view::PeerView;
use crate::core::{Core, Input};
use raft::LogId;

/// Checks one call to a peer, described by `case`, against the recommendations (`Should` rules). Adds any
/// violations to `findings`.
pub fn check_recommendations(case: &Transition<'_>, findings: &mut Vec<Violation>) {
    if let Some(message) = case.message() {
        match message.msg_type() {
            MessageType::MsgRequestVote => check_free_vote_is_granted(case, message, findings),
            MessageType::MsgAppend => check_append_is_accepted(case, message, findings),
            MessageType::MsgHeartbeat => check_candidate_steps_down(case, message, findings),
            MessageType::MsgAppendResponse => check_next_index(case, message, findings),
            _ => {}
        }
    }
    check_tracks_members(case, findings);
    let campaigns = case.post.term > case.pre.term && case.post.role == Role::Candidate;
    if campaigns && !case.view.group.voters.contains(case.id) {
        record_advisory(findings, &rules::VOTERS_CAMPAIGN, case.id, || {
            case.describe_failure("A peer that is not a voter campaigned")
        });
    }
}

/// Checks that peer `id`, which has no pending `Ready`, has responded to the requests that it has received.
pub fn check_responses(settings: &RuleSettings, view: &PeerView, id: u64, findings: &mut Vec<Violation>) {
    let record = &view.ready_record;
    if record.is_outstanding {
        return;
    }
    // With check-quorum, a peer ignores vote requests while it has a leader.
    if record.owes_vote_response && !settings.check_quorum {
        record_advisory(findings, &rules::ANSWER_VOTE, id, || {
            format!("Peer {id} did not respond to a vote request")
        });
    }
    if record.owes_append_response {
        record_advisory(findings, &rules::NO_ANSWER_LOST, id, || {
            format!("Peer {id} did not respond to an append")
        });
    }
}

/// Checks that a leader which has just ticked, and has no pending `Ready`, has committed every entry of its term that it
/// knows to be stored on a majority.
pub fn check_commits(view: &PeerView, id: u64, core: &Core, status: &Status, findings: &mut Vec<Violation>) {
    let is_idle_leader = view.is_leader() && !view.ready_record.is_outstanding;
    if !is_idle_leader || status.commit == status.last.index || !view.leader_record.has_just_ticked {
        return;
    }
    let match_index = |voter: u64| match voter == id {
        true => status.last.index,
        false => core.progress(voter).map_or(0, |progress| progress.matched),
    };
    let mut matched: Vec<Index> = view.group.voters.iter().map(match_index).collect();
    matched.sort_unstable_by(|a, b| b.cmp(a));
    let index = matched.get(matched.len() / 2).copied().unwrap_or(0);
    if index > status.commit && core.log_term(index) == Some(status.term) {
        record_advisory(findings, &rules::COMMITS, id, || {
            format!(
                "Peer {id} knows that a majority of the voters {} holds entry {index}, which is of its term, \
                 but has not committed it at its next tick: {}",
                view.group.voters,
                describe_status(status)
            )
        });
    }
}

/// Checks that a leader tracks all members of its group, when it is elected and when the membership changes.
fn check_tracks_members(case: &Transition<'_>, findings: &mut Vec<Violation>) {
    let (pre, post) = (case.pre, case.post);
    let elected = (pre.role, pre.term) != (post.role, post.term);
    if post.role != Role::Leader || !(elected || matches!(case.input, Input::ApplyConfChange(..))) {
        return;
    }
    let members = case.view.group.members();
    if let Some(peer) = members.without(case.id).iter().find(|&peer| case.core.progress(peer).is_none()) {
        record_advisory(findings, &rules::MEMBERS_KNOWN, case.id, || {
            case.describe_failure(&format!(
                "The leader of the members {members} does not track the progress of {peer}"
            ))
        });
    }
}

fn check_free_vote_is_granted(case: &Transition<'_>, request: &Message, findings: &mut Vec<Violation>) {
    let (pre, post) = (case.pre, case.post);
    let is_current_follower = request.term == post.term && post.role == Role::Follower;
    let can_vote = post.vote == NONE && post.leader_id == NONE;
    let up_to_date = (request.log_term, request.index) >= (pre.last.term, pre.last.index);
    if is_current_follower && can_vote && up_to_date {
        record_advisory(findings, &rules::GIVE_FREE_VOTE, case.id, || {
            case.describe_failure("The peer could have granted its vote, but did not")
        });
    }
}

fn check_append_is_accepted(case: &Transition<'_>, append: &Message, findings: &mut Vec<Violation>) {
    check_candidate_steps_down(case, append, findings);
    if append.term != case.post.term || case.acted_as_leader() {
        return;
    }
    // A follower may treat an append that starts below its commit index as stale.
    let has_prev_entry = append.index >= case.pre.commit
        && had_entry(case, LogId { term: append.log_term, index: append.index });
    if has_prev_entry
        && case.log_change == Change::None
        && first_conflict_index(case, append).is_some_and(|first| first > case.pre.commit)
    {
        record_advisory(findings, &rules::TAKE_APPEND, case.id, || {
            case.describe_failure("The entries of a matching append were not accepted")
        });
    }
    let reachable = proven_match_index(case).unwrap_or(0).min(append.commit);
    if case.post.commit < reachable {
        record_advisory(findings, &rules::FOLLOW_COMMIT, case.id, || {
            case.describe_failure(&format!(
                "The follower did not raise its commit index to {reachable}, as the append allows"
            ))
        });
    }
}

fn check_candidate_steps_down(case: &Transition<'_>, message: &Message, findings: &mut Vec<Violation>) {
    if message.term == case.post.term && case.post.role == Role::Candidate {
        record_advisory(findings, &rules::CANDIDATE_YIELDS, case.id, || {
            case.describe_failure("A candidate ignored the leader of its term")
        });
    }
}

fn check_next_index(case: &Transition<'_>, response: &Message, findings: &mut Vec<Violation>) {
    if case.post.role != Role::Leader || !matches!(case.input, Input::Step(_)) {
        return;
    }
    let Some(progress) = case.core.progress(response.from) else { return };
    if progress.next <= progress.matched {
        record_advisory(findings, &rules::NEXT_BEHIND, case.id, || {
            case.describe_failure(&format!(
                "The next index of peer {} is {}, which does not exceed its match index {}",
                response.from, progress.next, progress.matched
            ))
        });
    }
}
