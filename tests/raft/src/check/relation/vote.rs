//! Checks of the votes that a peer grants.

use proto::eraftpb::MessageType;
use raft::{LogId, NONE, Role};

use super::super::rules;
use super::{RuleSettings, Transition, Verdict};

/// Checks that a vote that the peer has just cast is legal. A peer may vote only once per term. It may vote
/// for itself only when it campaigns. To get its vote in an election, another candidate must have requested
/// it and have a log that is at least as up to date.
pub fn check_vote(settings: &RuleSettings, case: &Transition<'_>) -> Verdict {
    let (pre, post) = (case.pre, case.post);
    if (pre.term, pre.vote) == (post.term, post.vote) {
        return Ok(());
    }
    let had_voted = pre.term == post.term && pre.vote != NONE;
    settings.ensure(!had_voted, &rules::ONE_VOTE, case.id, || {
        let change_text = if post.vote == NONE {
            "was withdrawn".to_owned()
        } else {
            format!("was also granted to {}", post.vote)
        };
        case.describe_failure(&format!(
            "The vote of term {}, which was granted to {}, {change_text}",
            post.term, pre.vote
        ))
    })?;
    if post.vote == NONE || voted_for_elected_leader(case) {
        return Ok(());
    }
    if post.vote == case.id {
        let campaigns = post.term > pre.term && matches!(post.role, Role::Candidate | Role::Leader);
        return settings.ensure(campaigns, &rules::VOTE_ASKED, case.id, || {
            case.describe_failure("The peer voted for itself without campaigning")
        });
    }
    let request =
        case.current_term_message(MessageType::MsgRequestVote).filter(|request| request.from == post.vote);
    let Some(request) = request else {
        return settings.ensure(false, &rules::VOTE_ASKED, case.id, || {
            case.describe_failure(&format!(
                "The vote of term {} went to {}, although this call is not a vote request from that peer",
                post.term, post.vote
            ))
        });
    };
    let candidate = LogId { term: request.log_term, index: request.index };
    let up_to_date = (candidate.term, candidate.index) >= (pre.last.term, pre.last.index);
    settings.ensure(up_to_date, &rules::UP_TO_DATE_VOTE, case.id, || {
        case.describe_failure(&format!(
            "The peer granted its vote although its last entry is {}@{} (index@term) and the candidate's is \
             only {}@{}",
            pre.last.index, pre.last.term, candidate.index, candidate.term
        ))
    })
}

/// Returns whether the peer has recorded a vote for another peer that has already won this term's election.
/// Some Raft implementations set their vote to the leader when they start to follow it. This is harmless,
/// because the election is over.
fn voted_for_elected_leader(case: &Transition<'_>) -> bool {
    case.post.vote != case.id && case.history.leader_of(case.post.term) == Some(case.post.vote)
}
