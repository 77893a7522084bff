//! Checks of the values that must never decrease: the term and the commit, applied and first indexes.

use proto::eraftpb::MessageType;
use raft::Role;

use super::super::rules;
use super::{RuleSettings, Transition, Verdict};
use crate::check::observe::Change;
use crate::core::Input;

/// Checks that a peer's term, commit index, applied index and first log index did not decrease while it
/// handled the input in `case`. Also checks that any increase is legal. For example, the commit index must
/// not pass the end of the log.
pub fn check_monotonic_state(settings: &RuleSettings, case: &Transition<'_>) -> Verdict {
    let (pre, post) = (case.pre, case.post);
    settings.ensure(post.term >= pre.term, &rules::TERM_MONOTONIC, case.id, || {
        case.describe_failure("The term decreased")
    })?;
    settings.ensure(may_raise_term(case), &rules::TERM_STEP, case.id, || {
        case.describe_failure(
            "The term rose, although the peer neither campaigned nor received a higher term",
        )
    })?;
    let is_ordered = post.applied <= post.commit && post.commit <= post.last.index;
    let monotonic = post.commit >= pre.commit && post.applied >= pre.applied;
    settings.ensure(is_ordered && monotonic, &rules::COMMIT_MONOTONIC, case.id, || {
        let rule =
            if monotonic { "applied <= commit <= last index must hold" } else { "neither may decrease" };
        let description = format!(
            "The commit index went from {} to {}, and the applied index from {} to {}, but {rule}",
            pre.commit, post.commit, pre.applied, post.applied
        );
        case.describe_failure(&description)
    })?;
    let first = post.first_index;
    let compacted = first >= pre.first_index && first <= post.commit + 1;
    settings.ensure(compacted, &rules::COMPACTION, case.id, || {
        let index_max = post.commit + 1;
        case.describe_failure(&format!(
            "The log's first index went from {} to {first}, but must not decrease or exceed {index_max}",
            pre.first_index
        ))
    })?;
    check_applied_index(settings, case)
}

fn may_raise_term(case: &Transition<'_>) -> bool {
    let (pre, post) = (case.pre, case.post);
    let campaigns = matches!(post.role, Role::Candidate | Role::Leader);
    if post.term == pre.term {
        let became_candidate = post.role == Role::Candidate && pre.role != Role::Candidate;
        // Campaigning without entering a new term would request votes that may already be used.
        return !became_candidate;
    }
    let message_term = case.message_term();
    let may_campaign = match case.input {
        Input::Tick | Input::Campaign => true,
        Input::Step(message) => {
            matches!(message.msg_type(), MessageType::MsgTimeoutNow | MessageType::MsgRequestPreVoteResponse)
        }
        _ => false,
    };
    let adopted_term = post.term == message_term && message_term > pre.term;
    let incremented_term =
        post.term == pre.term + 1 || (message_term > pre.term && post.term == message_term + 1);
    adopted_term || (may_campaign && campaigns && incremented_term)
}

fn check_applied_index(settings: &RuleSettings, case: &Transition<'_>) -> Verdict {
    let (pre, post) = (case.pre, case.post);
    let is_valid = match case.input {
        Input::AdvanceApply(index) => post.applied == pre.applied.max(index),
        // Installing a snapshot applies it. Some cores update their applied index at once, and others wait
        // for the caller's report.
        Input::Advance => true,
        _ => post.applied == pre.applied || matches!(case.log_change, Change::Restored(_)),
    };
    settings.ensure(is_valid, &rules::APPLIED, case.id, || {
        let expected =
            if let Input::AdvanceApply(index) = case.input { pre.applied.max(index) } else { pre.applied };
        case.describe_failure(&format!(
            "Status::applied went from {} to {}, but must be {expected}",
            pre.applied, post.applied
        ))
    })
}
