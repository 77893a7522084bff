//! Tests of the election restriction: only a candidate with an up-to-date log gets a vote.

use proto::eraftpb::MessageType::{MsgRequestVote, MsgRequestVoteResponse};
use raft::{LogId, NONE, Term};

use crate::unit::fixture::Setup;
use crate::unit::msg::{at, ids};
use crate::unit::{Check, Promise, ensure, msg, situations};

/// > A peer votes only for a candidate whose log is at least as up to date as its own.
///
/// > Compare the terms of the last entries first, and the lengths only if those terms are equal.
const UP_TO_DATE: Promise = Promise::new(
    "§5.4.1, 2a-replication.md#votes",
    "a vote goes only to a candidate whose log is at least as up to date: its last term is higher, or equal with a last \
     index that is not lower",
    "a leader without all committed entries would be elected, and delete them everywhere; or none could be elected",
);

/// The test tries many combinations of voter and candidate logs. The commit index must not affect the vote.
pub fn vote_needs_an_up_to_date_log() -> Check {
    let cases: [(&[Term], LogId, bool); 14] = [
        (&[], at(0, 0), true),
        (&[], at(3, 2), true),
        (&[1], at(0, 0), false),
        (&[1, 1, 2, 2], at(4, 2), true),
        (&[1, 1, 2, 2], at(5, 2), true),
        (&[1, 1, 2, 2], at(3, 2), false),
        (&[1, 1, 2, 2], at(1, 2), false),
        (&[1, 1, 2, 2], at(3, 3), true),
        (&[1, 1, 2, 2], at(1, 3), true),
        (&[1, 1, 2, 2], at(4, 1), false),
        (&[1, 1, 2, 2], at(5, 1), false),
        (&[1, 1, 2, 2], at(50, 1), false),
        (&[5], at(40, 4), false),
        (&[1, 1, 1, 1, 1], at(1, 2), true),
    ];
    for (log, last, expected) in cases {
        for commit in [0, log.len() as u64] {
            let mut peer = Setup::bare(1, 3).log(log).hard(6, NONE, commit).start()?;
            peer.receive(msg::vote(2, 1, 7, last))?;
            let granted =
                peer.take_messages_of_type(MsgRequestVoteResponse).iter().any(|response| !response.reject);
            let (log_text, outcome) =
                (msg::describe_log(&ids(log)), if granted { "granted" } else { "rejected" });
            let name = format!(
                "the voter has the log {log_text} and commit index {commit}; the candidate's log ends at \
                 {}@{} (index@term)",
                last.index, last.term
            );
            ensure!(UP_TO_DATE, granted == expected, "{name}: {outcome}");
            let vote = peer.status().vote;
            ensure!(
                UP_TO_DATE,
                vote == if expected { 2 } else { NONE },
                "{name}: {outcome}, and its vote is {vote}"
            );
        }
    }
    Ok(())
}

/// > For this comparison, a vote request names the candidate's last entry, whether or not it is committed.
const REQUEST: Promise = Promise::new(
    "§5.4.1, 2a-replication.md#votes",
    "a candidate's request names the index and term of the last entry of its log, committed or not",
    "voters would compare against the wrong entry, and elect the wrong candidate or none",
);

/// The test uses candidates with different logs.
pub fn request_names_the_last_entry() -> Check {
    let cases: [(&[Term], u64); 4] = [(&[], 0), (&[1, 1], 0), (&[1, 1, 2], 1), (&[1, 2, 4], 3)];
    for (log, commit) in cases {
        let mut peer = Setup::bare(1, 3).log(log).hard(4, NONE, commit).start()?;
        peer.campaign()?;
        let last = ids(log).last().copied().unwrap_or_default();
        for request in peer.take_messages_of_type(MsgRequestVote) {
            let names_last_entry = (request.index, request.log_term) == (last.index, last.term);
            let log_text = msg::describe_log(&ids(log));
            ensure!(
                REQUEST,
                names_last_entry,
                "a candidate with the log {log_text} and commit index {commit} sent {}",
                msg::describe(&request)
            );
        }
    }
    situations::check_campaigns()
}

/// > A voter that rejects a candidate because of its log still adopts the candidate's higher term and becomes
/// > a follower. Its vote remains available for another candidate.
const REJECTION_ADOPTS_TERM: Promise = Promise::new(
    "§5.1, §5.4.1, 2a-replication.md#votes",
    "a peer that rejects a candidate for its outdated log still adopts the candidate's higher term, and \
     keeps its vote unused",
    "the peer that could win would stay in an old term, and all others would reject it",
);

/// The test delivers a vote request with an outdated log, then one with an up-to-date log in the same term.
pub fn refusal_adopts_the_term_and_keeps_the_vote() -> Check {
    let mut peer = Setup::bare(1, 3).log(&[1, 2]).start()?;
    peer.receive(msg::vote(2, 1, 8, at(9, 1)))?;
    let sent = peer.take_messages_of_type(MsgRequestVoteResponse);
    let is_rejected = sent.iter().all(|response| response.reject && response.term == 8);
    let sent_text = msg::describe_all(&sent);
    ensure!(
        REJECTION_ADOPTS_TERM,
        is_rejected,
        "candidate 2 requested a vote for term 8 with a log that ends in term 1, and the voter's log ends \
         in term 2; the voter sent {sent_text}"
    );
    let status = peer.status();
    ensure!(
        REJECTION_ADOPTS_TERM,
        (status.term, status.vote) == (8, NONE),
        "the peer rejected candidate 2 in term 8; state now: {}",
        peer.describe()
    );
    peer.receive(msg::vote(3, 1, 8, at(2, 2)))?;
    let sent = peer.take_messages_of_type(MsgRequestVoteResponse);
    let granted = sent.iter().any(|response| response.to == 3 && !response.reject);
    let sent_text = msg::describe_all(&sent);
    ensure!(
        REJECTION_ADOPTS_TERM,
        granted,
        "the peer rejected candidate 2 in term 8; then candidate 3, whose log is up to date, requested its \
         vote for term 8; it sent {sent_text}"
    );
    situations::check_votes()
}

/// > A voter that rejects a candidate because of its log still adopts the candidate's higher term and becomes
/// > a follower.
const LEADER_STEPS_DOWN: Promise = Promise::new(
    "§5.1, 2a-replication.md#votes",
    "a leader or candidate steps down for a vote request with a higher term, even if it rejects the request",
    "a deposed leader would keep accepting proposals that it can never commit",
);

/// The test delivers a vote request with a higher term and an outdated log to a leader and to a candidate.
pub fn leader_steps_down_even_if_it_refuses() -> Check {
    for is_leader in [true, false] {
        let mut peer = Setup::bare(1, 3).log(&[1, 2]).start()?;
        if is_leader {
            peer.win_election()?;
        } else {
            peer.campaign()?;
        }
        peer.receive(msg::vote(2, 1, 9, at(1, 1)))?;
        let status = peer.status();
        let is_follower = status.role == raft::Role::Follower && status.term == 9 && status.leader_id == NONE;
        ensure!(
            LEADER_STEPS_DOWN,
            is_follower,
            "the peer received a vote request of term 9; state now: {}",
            peer.describe()
        );
    }
    Ok(())
}
