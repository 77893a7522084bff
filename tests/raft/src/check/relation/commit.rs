//! Checks of how far a peer may advance its commit index.

use proto::eraftpb::MessageType;
use raft::Role;

use super::super::rules;
use super::{Case, Judge, Verdict, proved};
use crate::check::peers::Peers;
use crate::core::Input;

/// Checks that a peer raised its commit index only as far as Raft allows. For a leader, also checks that its
/// match indexes are backed by acknowledgements.
pub fn judge(judge: &Judge, case: &Case<'_>) -> Verdict {
    progress(judge, case)?;
    if case.post.commit <= case.pre.commit {
        return Ok(());
    }
    if case.leads() { leader(judge, case) } else { follower(judge, case) }
}

fn leader(judge: &Judge, case: &Case<'_>) -> Verdict {
    let commit = case.post.commit;
    // A peer that became leader in this call has no acknowledgements yet.
    let fresh = case.pre.role != Role::Leader || case.pre.term != case.post.term;
    let quorum = |voters: Peers| {
        let others = if fresh { Peers::default() } else { case.view.lead.acked.at_least(commit, voters) };
        voters.has_majority(others.with(case.id))
    };
    let voters = case.view.group.voters;
    judge.ensure(quorum(voters) || quorum(case.pre_group.voters), &rules::COMMIT_QUORUM, case.id, || {
        let acked = case.view.lead.acked.at_least(commit, voters).with(case.id).and(voters);
        case.tell(&format!(
            "Index {commit} is committed, but only {acked} of the voters {voters} are known to have it"
        ))
    })?;
    let term = case.core.log_term(commit).unwrap_or_default();
    judge.ensure(term == case.post.term, &rules::COMMIT_OWN_TERM, case.id, || {
        case.tell(&format!(
            "The leader of term {} committed index {commit}, whose entry is of term {term}",
            case.post.term
        ))
    })
}

fn follower(judge: &Judge, case: &Case<'_>) -> Verdict {
    let commit = case.post.commit;
    let matched = proved(case);
    let bound = if let Some(append) = case.current(MessageType::MsgAppend) {
        matched.unwrap_or(0).min(append.commit)
    } else if let Some(heartbeat) = case.current(MessageType::MsgHeartbeat) {
        heartbeat.commit
    } else if let Some(told) = told_by_vote(case) {
        told
    } else {
        matched.unwrap_or(0)
    };
    judge.ensure(commit <= bound, &rules::FOLLOWER_COMMIT, case.id, || {
        match case.current(MessageType::MsgAppend) {
            Some(append) => case.tell(&format!(
                "The leader's commit index is {} and the append proves that the logs match up to index {}, \
                 but the peer committed index {commit}",
                append.commit,
                matched.unwrap_or(0)
            )),
            None => case.tell(&format!(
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
fn told_by_vote(case: &Case<'_>) -> Option<u64> {
    use MessageType::{MsgRequestPreVote, MsgRequestPreVoteResponse, MsgRequestVote, MsgRequestVoteResponse};
    let votes = [MsgRequestVote, MsgRequestVoteResponse, MsgRequestPreVote, MsgRequestPreVoteResponse];
    let message = case.message().filter(|message| votes.contains(&message.msg_type()))?;
    let holds = message.commit_term > 0 && case.view.log.term(message.commit) == Some(message.commit_term);
    holds.then_some(message.commit)
}

/// Checks that a leader's match index for a follower neither decreases nor exceeds what that follower has
/// acknowledged in the current term.
fn progress(judge: &Judge, case: &Case<'_>) -> Verdict {
    if case.post.role != Role::Leader || case.pre.role != Role::Leader || case.pre.term != case.post.term {
        return Ok(());
    }
    match case.input {
        Input::Step(message) if message.msg_type() == MessageType::MsgAppendResponse => {
            matched(judge, case, message.from)
        }
        Input::ApplyConfChange(..) => {
            let others = case.view.group.voters.and(case.pre_group.voters).without(case.id);
            others.iter().try_for_each(|peer| matched(judge, case, peer))
        }
        _ => Ok(()),
    }
}

fn matched(judge: &Judge, case: &Case<'_>, peer: u64) -> Verdict {
    let Some(progress) = case.core.progress(peer) else { return Ok(()) };
    let (acked, before) = (case.view.lead.acked.get(peer), case.view.lead.matched.get(peer));
    let holds = (before..=acked).contains(&progress.matched);
    judge.ensure(holds, &rules::PROGRESS, case.id, || {
        case.tell(&format!(
            "The leader's match index for peer {peer} is {} and was {before}. It must not decrease, or \
             exceed index {acked}, which that peer has acknowledged in this term",
            progress.matched
        ))
    })
}
