//! Checks of how far a peer may advance its commit index.

use proto::eraftpb::MessageType;
use raft::Role;

use super::super::rules;
use super::{RuleSettings, Transition, Verdict, proven_match_index};
use crate::check::peers::PeerSet;
use crate::core::Input;

/// Checks that a peer raised its commit index only as far as Raft allows. For a leader, also checks that its
/// match indexes are backed by acknowledgements.
pub fn check_commit(settings: &RuleSettings, case: &Transition<'_>) -> Verdict {
    check_progress(settings, case)?;
    if case.post.commit <= case.pre.commit {
        return Ok(());
    }
    if case.acted_as_leader() {
        check_leader_commit(settings, case)
    } else {
        check_follower_commit(settings, case)
    }
}

fn check_leader_commit(settings: &RuleSettings, case: &Transition<'_>) -> Verdict {
    let commit = case.post.commit;
    // A peer that became leader in this call has no acknowledgements yet.
    let is_new_leader = case.pre.role != Role::Leader || case.pre.term != case.post.term;
    let quorum = |voters: PeerSet| {
        let others = if is_new_leader {
            PeerSet::default()
        } else {
            case.view.leader_record.acked.peers_with_at_least(commit, voters)
        };
        voters.has_majority(others.with(case.id))
    };
    let voters = case.view.group.voters;
    settings.ensure(
        quorum(voters) || quorum(case.pre_group.voters),
        &rules::COMMIT_QUORUM,
        case.id,
        || {
            let acked = case
                .view
                .leader_record
                .acked
                .peers_with_at_least(commit, voters)
                .with(case.id)
                .intersection(voters);
            case.describe_failure(&format!(
                "Index {commit} is committed, but only {acked} of the voters {voters} are known to have it"
            ))
        },
    )?;
    let term = case.core.log_term(commit).unwrap_or_default();
    settings.ensure(term == case.post.term, &rules::COMMIT_OWN_TERM, case.id, || {
        case.describe_failure(&format!(
            "The leader of term {} committed index {commit}, whose entry is of term {term}",
            case.post.term
        ))
    })
}

fn check_follower_commit(settings: &RuleSettings, case: &Transition<'_>) -> Verdict {
    let commit = case.post.commit;
    let matched = proven_match_index(case);
    let bound = if let Some(append) = case.current_term_message(MessageType::MsgAppend) {
        matched.unwrap_or(0).min(append.commit)
    } else if let Some(heartbeat) = case.current_term_message(MessageType::MsgHeartbeat) {
        heartbeat.commit
    } else if let Some(read) = case.current_term_message(MessageType::MsgReadIndexResp) {
        // A read index is committed, and an entry of the leader's term there proves that the logs match.
        if case.view.log.term(read.index) == Some(read.term) { read.index } else { 0 }
    } else if let Some(sender_commit) = commit_from_vote_message(case) {
        sender_commit
    } else {
        matched.unwrap_or(0)
    };
    settings.ensure(commit <= bound, &rules::FOLLOWER_COMMIT, case.id, || {
        match case.current_term_message(MessageType::MsgAppend) {
            Some(append) => case.describe_failure(&format!(
                "The leader's commit index is {} and the append proves that the logs match up to index {}, \
                 but the peer committed index {commit}",
                append.commit,
                matched.unwrap_or(0)
            )),
            None => case.describe_failure(&format!(
                "The commit index rose to {commit}, but this call allows at most {}",
                bound.max(case.pre.commit)
            )),
        }
    })
}

/// Returns the commit index that the peer may adopt from the vote request or vote response that it has just
/// received.
///
/// Such a message can carry the index and term of the sender's last committed entry. The result is that index
/// if the peer's log has the same entry, and `None` otherwise. The sender need not be a leader, because a
/// committed entry stays committed.
fn commit_from_vote_message(case: &Transition<'_>) -> Option<u64> {
    use MessageType::{MsgRequestPreVote, MsgRequestPreVoteResponse, MsgRequestVote, MsgRequestVoteResponse};
    let votes = [MsgRequestVote, MsgRequestVoteResponse, MsgRequestPreVote, MsgRequestPreVoteResponse];
    let message = case.message().filter(|message| votes.contains(&message.msg_type()))?;
    let has_entry =
        message.commit_term > 0 && case.view.log.term(message.commit) == Some(message.commit_term);
    has_entry.then_some(message.commit)
}

/// Checks that a leader's match index for a follower does not exceed what that follower has
/// acknowledged in the current term.
fn check_progress(settings: &RuleSettings, case: &Transition<'_>) -> Verdict {
    if case.post.role != Role::Leader || case.pre.role != Role::Leader || case.pre.term != case.post.term {
        return Ok(());
    }
    match case.input {
        Input::Step(message) if message.msg_type() == MessageType::MsgAppendResponse => {
            check_match_index(settings, case, message.from)
        }
        Input::ApplyConfChange(..) => {
            let others = case.view.group.voters.intersection(case.pre_group.voters).without(case.id);
            others.iter().try_for_each(|peer| check_match_index(settings, case, peer))
        }
        _ => Ok(()),
    }
}

fn check_match_index(settings: &RuleSettings, case: &Transition<'_>, peer: u64) -> Verdict {
    let Some(progress) = case.core.progress(peer) else { return Ok(()) };
    let acked = case.view.leader_record.acked.get(peer);
    settings.ensure(progress.matched <= acked, &rules::PROGRESS, case.id, || {
        case.describe_failure(&format!(
            "The leader's match index for peer {peer} is {}, but that peer has acknowledged only index \
             {acked} in this term",
            progress.matched
        ))
    })
}
