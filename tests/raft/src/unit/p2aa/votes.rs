//! Tests of granting and rejecting votes.

use proto::eraftpb::MessageType::MsgRequestVoteResponse;
use raft::{NONE, PeerId, Role, Term};

use crate::unit::fixture::{Peer, Setup};
use crate::unit::{Check, Convention, Promise, advise, ensure, msg, situations};

/// Delivers a vote request from a candidate with an empty log. Returns, for each response, whether it grants
/// the vote.
fn request_vote(peer: &mut Peer, candidate: PeerId, term: Term) -> Check<Vec<bool>> {
    peer.take_messages();
    peer.receive(msg::vote(candidate, peer.id(), term, msg::at(0, 0)))?;
    let responses = peer.take_messages_of_type(MsgRequestVoteResponse);
    Ok(responses
        .iter()
        .filter(|response| response.to == candidate)
        .map(|response| !response.reject)
        .collect())
}

/// > A peer grants at most one vote per term, first come, first served (§5.2).
///
/// > Every request gets a response, whether the vote is granted or not.
const GRANTS_FIRST_REQUEST: Promise = Promise::new(
    "§5.2, 2a-election.md#votes",
    "a peer that has not voted in the candidate's term grants its vote, persists it, and responds with the \
     candidate's term",
    "candidates would never reach a majority",
);

/// > A peer decides on a request without consulting its membership, which may be out of date (thesis §4.1).
const ANY_MEMBERSHIP: Promise = Promise::new(
    "thesis §4.1, 2a-election.md#votes",
    "a peer grants its vote even if its membership lacks the candidate or the peer itself",
    "a group that has just added this peer may need its vote to elect a leader",
);

/// The test covers a member, and an uninitialized peer that does not know its group yet.
pub fn free_vote_is_given() -> Check {
    for (is_new, term, candidate) in [(false, 1, 2), (false, 1, 3), (false, 7, 2), (true, 1, 3), (true, 7, 2)]
    {
        let (voters, promise): (&[PeerId], _) =
            if is_new { (&[], ANY_MEMBERSHIP) } else { (&[1, 2, 3], GRANTS_FIRST_REQUEST) };
        let mut peer = Setup::bare(1, 3).voters(voters).hard(1, NONE, 0).start()?;
        peer.receive(msg::vote(candidate, 1, term, msg::at(0, 0)))?;
        let sent = peer.take_messages_of_type(MsgRequestVoteResponse);
        let granted = sent
            .iter()
            .find(|response| !response.reject && response.to == candidate && response.term == term);
        ensure!(
            promise,
            granted.is_some(),
            "the peer knows the members {voters:?}, and candidate {candidate} requested its vote for term \
             {term}; it sent {}",
            msg::describe_all(&sent)
        );
        let from = granted.map_or(NONE, |response| response.from);
        ensure!(
            GRANTS_FIRST_REQUEST,
            from == 1,
            "the response of peer 1 has {from} in its field `from`, so the candidate cannot count the vote"
        );
        let (status, stored) = (peer.status(), peer.disk_state());
        let is_recorded = (status.term, status.vote) == (term, candidate) && stored.vote == candidate;
        ensure!(
            GRANTS_FIRST_REQUEST,
            is_recorded,
            "candidate {candidate} requested a vote for term {term}; {}; on disk: {stored:?}",
            peer.describe()
        );
    }
    Ok(())
}

/// > A peer grants at most one vote per term, first come, first served (§5.2).
const ONE_VOTE: Promise = Promise::new(
    "§5.2, 2a-election.md#votes",
    "each peer votes for at most one candidate in a term, first come, first served",
    "two candidates could both reach a majority, and lead in the same term",
);

/// The test delivers vote requests from two candidates of the same term.
pub fn one_vote_per_term() -> Check {
    let mut peer = Setup::bare(1, 3).start()?;
    request_vote(&mut peer, 2, 3)?;
    let second = request_vote(&mut peer, 3, 3)?;
    ensure!(
        ONE_VOTE,
        !second.contains(&true),
        "the peer voted for both candidates 2 and 3 in term 3; state now: {}",
        peer.describe()
    );
    ensure!(
        ONE_VOTE,
        peer.status().vote == 2,
        "the peer voted for candidate 2 in term 3, and then candidate 3 requested its vote; state now: {}",
        peer.describe()
    );
    Ok(())
}

/// > Every request gets a response, whether the vote is granted or not.
const SENDS_REJECTION: Convention = Convention::new(
    "§5.2, figure 2, 2a-election.md#votes",
    "every vote request gets a response, which either grants or rejects it",
    "a candidate that cannot win would wait for its whole timeout",
);

pub fn refused_candidate_is_told() -> Check {
    let mut peer = Setup::bare(1, 3).hard(3, 2, 0).start()?;
    let responses = request_vote(&mut peer, 3, 3)?;
    advise!(
        SENDS_REJECTION,
        responses.contains(&false),
        "the peer had voted for candidate 2, and then candidate 3 requested its vote for term 3; responses: \
         {}",
        msg::describe_votes(&responses)
    );
    Ok(())
}

/// > A candidate that already has your vote may send its request a second time.
///
/// > Repeating a vote for the same candidate in the same term is always safe.
const REPEATED_REQUEST_GRANTED: Convention = Convention::new(
    "§5.2, figure 2, 2a-election.md#votes",
    "a candidate that repeats its request in the same term is granted the vote again",
    "if the first response was lost, the vote would be lost with it",
);

pub fn same_candidate_is_granted_again() -> Check {
    let mut peer = Setup::bare(1, 3).start()?;
    let grants = request_vote(&mut peer, 2, 3)?;
    let responses = msg::describe_votes(&grants);
    ensure!(
        GRANTS_FIRST_REQUEST,
        grants.contains(&true),
        "candidate 2 requested the vote for term 3; responses: {responses}"
    );
    for round in 2..=3 {
        let grants = request_vote(&mut peer, 2, 3)?;
        let granted = grants.contains(&true) && !grants.contains(&false);
        advise!(
            REPEATED_REQUEST_GRANTED,
            granted,
            "candidate 2 requested the vote for term 3 (request {round}); responses: {}",
            msg::describe_votes(&grants)
        );
    }
    Ok(())
}

/// > A vote belongs to its term. It is cleared when the term increases
const NEW_TERM: Promise = Promise::new(
    "§5.2, 2a-election.md#votes, 2a-election.md#invariants-to-keep-in-mind",
    "a peer can vote again in each new term, regardless of its previous vote",
    "after a few elections every peer would have used its vote, and no leader could be elected",
);

/// The test delivers a vote request from a different candidate in each of several terms.
pub fn new_term_frees_the_vote() -> Check {
    let mut peer = Setup::bare(1, 3).hard(1, 1, 0).start()?;
    for (term, candidate) in [(2, 2), (3, 3), (5, 2), (9, 3)] {
        let responses = request_vote(&mut peer, candidate, term)?;
        ensure!(
            NEW_TERM,
            responses.contains(&true),
            "candidate {candidate} requested a vote for the new term {term}, but the request was rejected"
        );
        ensure!(
            NEW_TERM,
            peer.status().vote == candidate,
            "the peer granted its vote to candidate {candidate}; state now: {}",
            peer.describe()
        );
    }
    Ok(())
}

/// > Adopt that term, become a follower, and then handle the message.
///
/// > Otherwise the leader is not known yet.
///
/// > A vote belongs to its term. It is cleared when the term increases
const VOTES_FROM_ANY_ROLE: Promise = Promise::new(
    "§5.1, §5.2, 2a-election.md#votes, 2a-election.md#terms, 2a-election.md#invariants-to-keep-in-mind",
    "a vote request with a higher term makes a peer of any role a follower in that term, with no known \
     leader and free to vote for the candidate",
    "a leader or candidate of an old term could not be replaced; a candidate mistaken for a leader would be \
     sent proposals",
);

pub fn votes_from_any_role() -> Check {
    for role in [Role::Follower, Role::Candidate, Role::Leader] {
        let mut peer = Setup::bare(1, 3).start()?;
        match role {
            Role::Candidate => peer.campaign()?,
            Role::Leader => peer.win_election()?,
            _ => peer.receive(msg::heartbeat(3, 1, 1, 0))?,
        }
        // The candidate's log is longer than anything that a leader of term 1 may have appended.
        peer.take_messages();
        peer.receive(msg::vote(2, 1, 2, msg::at(9, 1)))?;
        let sent = peer.take_messages_of_type(MsgRequestVoteResponse);
        let granted = sent.iter().any(|response| response.to == 2 && response.term == 2 && !response.reject);
        ensure!(
            VOTES_FROM_ANY_ROLE,
            granted,
            "as a {role:?} of term 1, the peer received a vote request for term 2; it sent {}",
            msg::describe_all(&sent)
        );
        let status = peer.status();
        let is_follower =
            status.role == Role::Follower && (status.term, status.vote, status.leader_id) == (2, 2, NONE);
        ensure!(
            VOTES_FROM_ANY_ROLE,
            is_follower,
            "the peer was a {role:?} of term 1, and voted for candidate 2 in term 2; state now: {}",
            peer.describe()
        );
    }
    situations::check_election_messages(situations::CAMPAIGNERS)
}

/// > Candidates and leaders have already voted for themselves.
///
/// > A peer grants at most one vote per term, first come, first served (§5.2).
const KEEPS_SELF_VOTE: Promise = Promise::new(
    "§5.2, 2a-election.md#votes",
    "candidates and leaders have voted for themselves: they reject other candidates of their term, and keep \
     their role",
    "a candidate that also votes for a rival has voted twice in one term, and two leaders are elected",
);

pub fn candidate_keeps_its_own_vote() -> Check {
    for role in [Role::Candidate, Role::Leader] {
        let mut peer = Setup::bare(1, 3).start()?;
        match role {
            Role::Leader => peer.win_election()?,
            _ => peer.campaign()?,
        }
        peer.take_messages();
        peer.receive(msg::vote(2, 1, 1, msg::at(9, 1)))?;
        let sent = peer.take_messages_of_type(MsgRequestVoteResponse);
        let granted = sent.iter().any(|response| !response.reject);
        ensure!(
            KEEPS_SELF_VOTE,
            !granted,
            "a {role:?} of term 1 received a vote request from candidate 2 for term 1; it sent {}",
            msg::describe_all(&sent)
        );
        let is_unchanged = peer.role() == role && peer.status().vote == 1 && peer.term() == 1;
        ensure!(
            KEEPS_SELF_VOTE,
            is_unchanged,
            "a {role:?} of term 1 received a vote request from candidate 2 for term 1; now {}",
            peer.describe()
        );
    }
    Ok(())
}

/// > A request with a lower term is rejected, and does not use up the vote.
const STALE_CANDIDATE: Promise = Promise::new(
    "§5.1, 2a-election.md#votes",
    "a candidate of an older term gets no vote, and changes nothing",
    "the vote of the current term would be spent on an election that is over",
);

pub fn stale_candidate_gets_nothing() -> Check {
    let mut peer = Setup::bare(1, 3).hard(5, NONE, 0).start()?;
    peer.receive(msg::vote(2, 1, 4, msg::at(9, 4)))?;
    let sent = peer.take_messages_of_type(MsgRequestVoteResponse);
    let granted = sent.iter().any(|response| !response.reject);
    ensure!(
        STALE_CANDIDATE,
        !granted,
        "in term 5, the peer received a vote request from candidate 2 for term 4; it sent {}",
        msg::describe_all(&sent)
    );
    let old = sent.iter().any(|response| response.term < 5);
    ensure!(STALE_CANDIDATE, !old, "the peer is in term 5, but sent {}", msg::describe_all(&sent));
    let status = peer.status();
    ensure!(
        STALE_CANDIDATE,
        (status.term, status.vote) == (5, NONE),
        "candidate 2 requested a vote for the old term 4; state now: {}",
        peer.describe()
    );
    let responses = request_vote(&mut peer, 3, 5)?;
    ensure!(
        STALE_CANDIDATE,
        responses.contains(&true),
        "the peer had not voted in term 5, but did not grant its vote to candidate 3"
    );
    Ok(())
}

/// > A vote holds for the whole term, even if the candidate gives up.
const KEPT_VOTE: Promise = Promise::new(
    "§5.2, 2a-election.md#votes",
    "a vote holds for the whole term, even if a candidate steps down because another peer has won",
    "a second vote in the same term can elect a second leader",
);

/// The test lets a candidate step down for the leader of its term, then requests its vote in that term.
pub fn vote_is_kept_when_a_candidate_gives_up() -> Check {
    let mut peer = Setup::bare(1, 3).start()?;
    peer.campaign()?;
    peer.receive(msg::heartbeat(2, 1, 1, 0))?;
    ensure!(
        KEPT_VOTE,
        peer.status().vote == 1,
        "the peer voted for itself in term 1; state now: {}",
        peer.describe()
    );
    let responses = request_vote(&mut peer, 3, 1)?;
    ensure!(
        KEPT_VOTE,
        !responses.contains(&true),
        "the peer voted for itself in term 1, and then also for candidate 3"
    );
    let mut peer = Setup::bare(1, 3).hard(4, 3, 0).start()?;
    peer.receive(msg::heartbeat(2, 1, 4, 0))?;
    let responses = request_vote(&mut peer, 2, 4)?;
    ensure!(
        KEPT_VOTE,
        !responses.contains(&true),
        "the peer voted for candidate 3 in term 4, and then also for candidate 2"
    );
    Ok(())
}
