//! Tests of starting a peer, campaigning and counting votes.

use proto::eraftpb::MessageType::{MsgRequestVote, MsgRequestVoteResponse};
use raft::{NONE, PeerId, Role};

use crate::unit::fixture::{Peer, Setup};
use crate::unit::{Check, Promise, ensure, msg};

/// > A peer that starts for the first time is a follower in term 0, with no vote and no known leader.
const FIRST_START: Promise = Promise::new(
    "§5.2, 2a-election.md#start",
    "a new peer starts as a follower in term 0, with no vote and no known leader, and sends no messages",
    "a peer that starts in any other state disrupts the group, or helps to elect two leaders",
);

pub fn starts_as_follower() -> Check {
    let mut peer = Setup::bare(1, 3).start()?;
    let (status, sent) = (peer.status(), peer.take_messages());
    let is_initial_state =
        status.role == Role::Follower && (status.term, status.vote, status.leader_id) == (0, NONE, NONE);
    ensure!(FIRST_START, is_initial_state, "{}", peer.describe());
    ensure!(FIRST_START, sent.is_empty(), "the peer sent {}", msg::describe_all(&sent));
    restart_after_a_vote().map(drop)
}

/// > A peer that restarts is also a follower, with the term and the vote that it had persisted.
///
/// > A peer grants at most one vote per term, first come, first served (§5.2).
const RESTORES_TERM_AND_VOTE: Promise = Promise::new(
    "§5.2, figure 2, 2a-election.md#start, 2a-election.md#votes",
    "currentTerm and votedFor are persistent: a restarted peer has the term and the vote that are on its \
     disk",
    "a peer that forgets its vote votes again in the same term, and two leaders are elected",
);

/// Returns a peer that has restarted in term 5, in which it had voted for candidate 2.
fn restart_after_a_vote() -> Check<Peer> {
    let peer = Setup::bare(1, 3).hard(5, 2, 0).start()?;
    let status = peer.status();
    ensure!(RESTORES_TERM_AND_VOTE, status.role == Role::Follower, "after a restart {}", peer.describe());
    ensure!(
        RESTORES_TERM_AND_VOTE,
        (status.term, status.vote) == (5, 2),
        "the disk holds term 5 and a vote for 2, but {}",
        peer.describe()
    );
    Ok(peer)
}

pub fn restart_keeps_term_and_vote() -> Check {
    let mut peer = restart_after_a_vote()?;
    peer.receive(msg::vote(3, 1, 5, msg::at(0, 0)))?;
    let sent = peer.take_messages_of_type(MsgRequestVoteResponse);
    let granted = sent.iter().any(|response| !response.reject);
    ensure!(
        RESTORES_TERM_AND_VOTE,
        !granted,
        "the peer voted for candidate 2 before the restart, and then sent {}",
        msg::describe_all(&sent)
    );
    Ok(())
}

/// > Returns the state that the caller must persist: the term, the vote and the commit index.
///
/// > A vote that another peer has received therefore survives a crash.
const VOTE_STORED: Promise = Promise::new(
    "§5.2, figure 2, raft::raft::Raft::hard_state, 2a-election.md#start",
    "a vote is part of the hard state, which the application persists before it sends the response",
    "after a crash the peer would vote again in the same term, and two leaders are elected",
);

/// The test crashes a peer after it has voted, then lets another candidate of the same term request its vote.
pub fn vote_survives_a_crash() -> Check {
    let mut peer = Setup::bare(1, 3).start()?;
    peer.receive(msg::vote(2, 1, 4, msg::at(0, 0)))?;
    let stored = peer.disk_state();
    ensure!(
        VOTE_STORED,
        (stored.term, stored.vote) == (4, 2),
        "the peer voted for candidate 2 in term 4, but its disk holds {stored:?}"
    );
    let mut peer = peer.restart()?;
    peer.receive(msg::vote(3, 1, 4, msg::at(0, 0)))?;
    let sent = peer.take_messages_of_type(MsgRequestVoteResponse);
    let granted = sent.iter().any(|response| !response.reject);
    ensure!(
        VOTE_STORED,
        !granted,
        "the peer voted for candidate 2, crashed, and then sent {}",
        msg::describe_all(&sent)
    );
    let mut peer = Setup::bare(1, 3).start()?;
    peer.campaign()?;
    let stored = peer.disk_state();
    ensure!(
        VOTE_STORED,
        (stored.term, stored.vote) == (1, 1),
        "the peer campaigned in term 1, but its disk holds {stored:?}"
    );
    Ok(())
}

/// > To campaign, a peer enters the next term, votes for itself, and sends a vote request to every other
/// > voter.
const CAMPAIGN: Promise = Promise::new(
    "§5.2, 2a-election.md#campaign",
    "to begin an election a peer raises its term by one, votes for itself, and asks every other member for its vote",
    "without a new term there can be two leaders in one term; a voter that is not asked cannot contribute \
     to a majority",
);

pub fn campaign_asks_everybody() -> Check {
    for voters in [2, 3, 5] {
        let mut peer = Setup::bare(1, voters).hard(6, 2, 0).start()?;
        peer.campaign()?;
        let (status, sent) = (peer.status(), peer.take_messages_of_type(MsgRequestVote));
        let is_candidate =
            status.role == Role::Candidate && (status.term, status.vote, status.leader_id) == (7, 1, NONE);
        ensure!(CAMPAIGN, is_candidate, "the peer campaigned while in term 6; now {}", peer.describe());
        let mut recipients: Vec<PeerId> = sent.iter().map(|request| request.to).collect();
        recipients.sort_unstable();
        recipients.dedup();
        let expected: Vec<PeerId> = (2..=voters).collect();
        ensure!(
            CAMPAIGN,
            recipients == expected,
            "peer 1 of {voters} requested votes from {recipients:?} instead of {expected:?}"
        );
        let own_term = sent.iter().all(|request| request.term == 7 && request.from == 1);
        ensure!(CAMPAIGN, own_term, "candidate 1 of term 7 sent {}", msg::describe_all(&sent));
    }
    Ok(())
}

/// > It wins with a majority of all voters, not merely of those that responded.
const MAJORITY: Promise = Promise::new(
    "§5.2, 2a-election.md#campaign",
    "a candidate wins if, and only if, it has the votes of a majority of all members, its own included",
    "with fewer votes, two candidates can win the same term; if more are required, one failed member blocks \
     elections",
);

/// Returns the role of candidate 1 in a group of `voters` after `granted` other peers have voted for it.
fn role_after_votes(voters: u64, granted: u64) -> Check<Role> {
    let mut peer = Setup::bare(1, voters).start()?;
    peer.campaign()?;
    for voter in 2..2 + granted {
        peer.receive(msg::grant(voter, 1, 1))?;
    }
    ensure!(MAJORITY, peer.term() == 1, "votes for term 1 arrived; state now: {}", peer.describe());
    Ok(peer.role())
}

/// The test tries each combination of group size and number of votes.
pub fn majority_wins() -> Check {
    for voters in 1..=7 {
        for granted in 0..voters {
            let should_win = granted + 1 > voters / 2;
            let expected = if should_win { Role::Leader } else { Role::Candidate };
            let role = role_after_votes(voters, granted)?;
            let votes = granted + 1;
            ensure!(
                MAJORITY,
                role == expected,
                "with the votes of {votes} of {voters} voters, the peer's role is {role:?} instead of \
                 {expected:?}"
            );
        }
    }
    Ok(())
}

/// > In a group of one, its own vote is a majority.
const SINGLE_VOTER_WINS: Promise = Promise::new(
    "§5.2, 2a-election.md#campaign",
    "a peer that is alone in its group is a majority: it becomes leader as soon as it campaigns",
    "a group of one could never serve clients",
);

pub fn single_peer_leads_at_once() -> Check {
    let mut peer = Setup::bare(1, 1).start()?;
    peer.tick_until_campaign()?;
    let status = peer.status();
    let is_leader = status.role == Role::Leader && (status.term, status.leader_id) == (1, 1);
    ensure!(
        SINGLE_VOTER_WINS,
        is_leader,
        "the only voter's election timeout passed, so it should lead term 1; state now: {}",
        peer.describe()
    );
    let sent = peer.take_messages();
    ensure!(
        SINGLE_VOTER_WINS,
        sent.is_empty(),
        "the group has no other member, but the peer sent {}",
        msg::describe_all(&sent)
    );
    Ok(())
}

/// > It wins with a majority of all voters, not merely of those that responded.
const REJECTIONS_DO_NOT_COUNT: Promise = Promise::new(
    "§5.2, 2a-election.md#campaign",
    "a rejected vote does not count for the candidate, whatever the number of responses",
    "two leaders could be elected in one term",
);

/// The test delivers rejections before and between granted votes.
pub fn refusals_do_not_count() -> Check {
    let mut peer = Setup::bare(1, 5).start()?;
    peer.campaign()?;
    for voter in [2, 3, 4, 5] {
        peer.receive(msg::refuse(voter, 1, 1))?;
        let ok = peer.role() != Role::Leader && peer.term() == 1 && peer.status().leader_id == NONE;
        ensure!(
            REJECTIONS_DO_NOT_COUNT,
            ok,
            "voter {voter} rejected the vote request; state now: {}",
            peer.describe()
        );
    }
    let mut peer = Setup::bare(1, 5).start()?;
    peer.campaign()?;
    let responses = [msg::refuse(2, 1, 1), msg::grant(3, 1, 1), msg::refuse(4, 1, 1)];
    for response in responses {
        peer.receive(response)?;
    }
    ensure!(
        REJECTIONS_DO_NOT_COUNT,
        peer.role() != Role::Leader,
        "the candidate has only 2 of 5 votes, and must not lead; state now: {}",
        peer.describe()
    );
    Ok(())
}

/// > A single rejection does not end the campaign while a majority is still possible.
///
/// > It wins with a majority of all voters, not merely of those that responded.
const WINS_DESPITE_REJECTION: Promise = Promise::new(
    "§5.2, 2a-election.md#campaign",
    "one rejection does not lose an election: a candidate wins as soon as a majority has granted its vote",
    "a single peer that voted for another candidate could prevent any leader from being elected",
);

/// Tests that a candidate still wins an election after a minority has rejected it. In groups of 3 to 7
/// voters, the largest possible minority rejects the candidate, and the rest vote for it. The rejections
/// arrive either first, or right after the first granted vote.
pub fn refusal_is_no_defeat() -> Check {
    for voters in 3..=7_u64 {
        let majority = voters / 2 + 1;
        for first_grants in [0, 1] {
            let mut peer = Setup::bare(1, voters).start()?;
            peer.campaign()?;
            let rejections = voters - majority;
            for (nth, voter) in (2..=voters).enumerate() {
                let rejects = (first_grants..first_grants + rejections).contains(&(nth as u64));
                let response = if rejects { msg::refuse(voter, 1, 1) } else { msg::grant(voter, 1, 1) };
                peer.receive(response)?;
            }
            let is_leader = peer.role() == Role::Leader && peer.term() == 1;
            ensure!(
                WINS_DESPITE_REJECTION,
                is_leader,
                "{rejections} of {voters} voters rejected the request, and all others granted their votes; \
                 state now: {}",
                peer.describe()
            );
        }
    }
    Ok(())
}

/// > Each voter counts once, even if its response is duplicated.
const GRANT_COUNTS_ONCE: Promise = Promise::new(
    "§5.2, 2a-election.md#campaign",
    "each member has one vote in a term: the same grant received twice counts once",
    "the network may deliver a message twice; a candidate would lead without a majority",
);

/// The test delivers the same granted vote three times.
pub fn repeated_grant_counts_once() -> Check {
    let mut peer = Setup::bare(1, 5).start()?;
    peer.campaign()?;
    for _ in 0..3 {
        peer.receive(msg::grant(2, 1, 1))?;
    }
    ensure!(
        GRANT_COUNTS_ONCE,
        peer.role() == Role::Candidate,
        "the same vote from peer 2 arrived three times, in a group of 5; state now: {}",
        peer.describe()
    );
    peer.receive(msg::grant(3, 1, 1))?;
    ensure!(
        GRANT_COUNTS_ONCE,
        peer.role() == Role::Leader,
        "peers 2 and 3 granted their votes, in a group of 5; state now: {}",
        peer.describe()
    );
    Ok(())
}

/// > A peer that is not a voter of the group never campaigns, and its vote is not counted.
const ONLY_MEMBERS_VOTE: Promise = Promise::new(
    "§5.2, 2a-election.md#campaign",
    "only members of the group have a vote",
    "removed peers could elect a leader without a majority of the group",
);

pub fn strangers_have_no_vote() -> Check {
    let mut peer = Setup::bare(1, 3).start()?;
    peer.campaign()?;
    for non_member in [7, 8, 9] {
        peer.receive(msg::grant(non_member, 1, 1))?;
    }
    ensure!(
        ONLY_MEMBERS_VOTE,
        peer.role() == Role::Candidate,
        "the non-members 7, 8 and 9 granted their votes, but the members are 1 to 3; state now: {}",
        peer.describe()
    );
    peer.win_election()?;
    let tracked = Vec::from_iter([2, 3, 7].into_iter().filter(|&id| peer.progress(id).is_some()));
    ensure!(
        TRACKS_MEMBERS,
        tracked == [2, 3],
        "the members are 1 to 3; of the peers 2, 3 and 7, the leader reports a progress for {tracked:?}"
    );
    Ok(())
}

/// > `progress` returns its record of each member, and `None` for any other peer.
const TRACKS_MEMBERS: Promise = Promise::new(
    "2a-election.md#roles",
    "a leader has a record of each member, and of no other peer",
    "the store could not tell how far each member has come",
);

/// > A peer that is not a voter of the group never campaigns, and its vote is not counted.
const NOT_A_MEMBER: Promise = Promise::new(
    "§5.2, thesis §4.2.2, 2a-election.md#campaign",
    "a peer that is not a member of its group never campaigns",
    "a removed peer would disturb the group with ever higher terms; a new peer that does not know its group \
     yet would elect itself",
);

/// The test covers a removed peer, and an uninitialized peer that does not know its group yet.
pub fn non_member_never_campaigns() -> Check {
    non_member_stays_follower(0)
}

/// Checks that a non-member campaigns neither during `ticks` ticks, nor when it is then told to.
pub(super) fn non_member_stays_follower(ticks: u32) -> Check {
    for voters in [&[1, 2, 3][..], &[]] {
        let mut peer = Setup::bare(4, 3).voters(voters).start()?;
        peer.tick(ticks)?;
        peer.answer = peer.call().campaign();
        peer.handle_readys()?;
        let status = peer.status();
        let is_still_follower = status.role == Role::Follower && status.term == 0;
        ensure!(
            NOT_A_MEMBER,
            is_still_follower,
            "the members are {voters:?}, and the non-member got {ticks} ticks, and was then told to \
             campaign; state now: {}",
            peer.describe()
        );
        let sent = peer.take_messages();
        ensure!(
            NOT_A_MEMBER,
            sent.is_empty(),
            "the members are {voters:?}, but the non-member sent {}",
            msg::describe_all(&sent)
        );
    }
    Ok(())
}

/// > If the election is undecided when its timer expires, it campaigns again in the next term.
///
/// > To campaign, a peer enters the next term, votes for itself, and sends a vote request to every other
/// > voter.
const RETRIES_ELECTION: Promise = Promise::new(
    "§5.2, 2a-election.md#campaign",
    "a candidate that neither wins nor learns of a winner times out, and starts a new election in the next \
     term",
    "after a split vote the group would stay without a leader",
);

pub fn candidate_tries_again() -> Check {
    let mut peer = Setup::bare(1, 3).start()?;
    peer.campaign()?;
    peer.take_messages();
    for term in 2..5 {
        peer.tick_until_campaign()?;
        let status = peer.status();
        let is_candidate = status.role == Role::Candidate && (status.term, status.vote) == (term, 1);
        ensure!(
            RETRIES_ELECTION,
            is_candidate,
            "the campaign of term {} got no responses; state now: {}",
            term - 1,
            peer.describe()
        );
        let requests = peer.take_messages_of_type(MsgRequestVote);
        let asks_all_voters =
            [2, 3].iter().all(|to| requests.iter().any(|request| request.to == *to && request.term == term));
        ensure!(
            RETRIES_ELECTION,
            asks_all_voters,
            "in its campaign of term {term}, the peer sent {}",
            msg::describe_all(&requests)
        );
    }
    Ok(())
}

/// > Only votes of the current term count.
const OLD_VOTES_DO_NOT_COUNT: Promise = Promise::new(
    "§5.2, 2a-election.md#campaign",
    "votes count for one election: those of an earlier term say nothing about the current one",
    "a candidate would lead without a majority in its term, perhaps beside another leader",
);

/// The test delivers a vote for term 1 to a candidate that is already in term 2.
pub fn late_grant_is_not_counted() -> Check {
    let mut peer = Setup::bare(1, 3).start()?;
    peer.campaign()?;
    peer.campaign()?;
    peer.receive(msg::grant(2, 1, 1))?;
    let ok = peer.role() == Role::Candidate && peer.term() == 2;
    ensure!(
        OLD_VOTES_DO_NOT_COUNT,
        ok,
        "a vote granted in term 1 arrived late; state now: {}",
        peer.describe()
    );
    let mut peer = Setup::bare(1, 5).start()?;
    peer.campaign()?;
    peer.receive(msg::grant(2, 1, 1))?;
    peer.campaign()?;
    peer.receive(msg::grant(3, 1, 2))?;
    let ok = peer.role() == Role::Candidate;
    ensure!(
        OLD_VOTES_DO_NOT_COUNT,
        ok,
        "of 5 members, voter 2 granted its vote in term 1 and voter 3 in term 2; state now: {}",
        peer.describe()
    );
    Ok(())
}
