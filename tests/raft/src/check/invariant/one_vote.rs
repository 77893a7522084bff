//! R14: a peer casts one vote per term, even across restarts (paper §5.2).

use proto::eraftpb::{Message, MessageType};

use super::super::rules::ONE_VOTE;
use super::{GroupHistory, RuleSettings, Verdict};

/// Checks that a message that peer `id` sends does not cast a second, different vote in its term. A leader's
/// messages imply a vote for itself.
pub fn check_one_vote_per_term(
    settings: &RuleSettings,
    history: &mut GroupHistory,
    id: u64,
    message: &Message,
) -> Verdict {
    use MessageType::*;
    let candidate = match message.msg_type() {
        MsgRequestPreVote | MsgRequestPreVoteResponse | MsgTransferLeader | MsgReadIndex => return Ok(()),
        MsgRequestVoteResponse if !message.reject => message.to,
        MsgAppend | MsgHeartbeat | MsgSnapshot => id,
        _ => 0,
    };
    history.max_sent_terms.raise_to(id, message.term);
    if candidate == 0 {
        return Ok(());
    }
    let other = history.record_vote(id, message.term, candidate);
    settings.ensure(other.is_none(), &ONE_VOTE, id, || {
        let other = other.unwrap_or_default();
        format!(
            "Peer {id} votes for {candidate} in term {}, but has already voted for {other} in that term",
            message.term
        )
    })
}
