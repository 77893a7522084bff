//! Tests of elections with learners, pre-vote, check-quorum and leases.

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::eraftpb::MessageType::{MsgHeartbeat, MsgRequestPreVote, MsgRequestVote};
use proto::eraftpb::{Message, MessageType};
use raft::{PeerId, Role};

use crate::unit::fixture::{ELECTION, HEARTBEAT, Mode, Setup, TIMEOUT_MAX};
use crate::unit::situations::{self, Condition};
use crate::unit::{Check, Promise, ensure, msg};

/// > To campaign, a peer becomes a `PreCandidate`, keeps its term and vote, and sends `MsgRequestPreVote`
/// > with the next term. Its election timer restarts, as for any campaign.
const ONE_PRE_VOTE_PER_TIMEOUT: Promise = Promise::new(
    "§5.2, thesis §9.6, 2a-extensions.md#pre-vote",
    "after a failed campaign, a peer waits a full election timeout before it retries, even if it only \
     requests pre-votes",
    "a partitioned peer would flood the network with requests",
);

pub fn pre_votes_come_once_a_timeout() -> Check {
    // A pre-vote does not change the term, so the timeout may stay the same too. Some of these seeds draw the
    // shortest timeout.
    (0..200).try_for_each(check_unanswered_pre_votes)
}

fn check_unanswered_pre_votes(seed: u64) -> Check {
    let mut peer = Setup::bare(1, 3).seed(seed).mode(Mode::PreVote).start()?;
    let (timeouts, mut rounds) = (10, 0);
    let mut last_at = 0;
    for now in 1..=timeouts * ELECTION {
        peer.tick(1)?;
        if !peer.take_messages_of_type(MsgRequestPreVote).is_empty() {
            let elapsed_ticks = now - std::mem::replace(&mut last_at, now);
            ensure!(
                ONE_PRE_VOTE_PER_TIMEOUT,
                elapsed_ticks >= ELECTION,
                "the peer requested pre-votes after {elapsed_ticks} ticks; election_ticks is {ELECTION}"
            );
            rounds += 1;
        }
    }
    let is_rate_valid = (timeouts * ELECTION / TIMEOUT_MAX..=timeouts).contains(&rounds) && peer.term() == 0;
    ensure!(
        ONE_PRE_VOTE_PER_TIMEOUT,
        is_rate_valid,
        "the peer requested pre-votes {rounds} times in {timeouts} election timeouts without responses; \
         state now: {}",
        peer.describe()
    );
    Ok(())
}

/// > To campaign, a peer becomes a `PreCandidate`, keeps its term and vote, and sends `MsgRequestPreVote`
/// > with the next term.
///
/// > A pre-candidate that receives a message from the leader of its term becomes a follower, and ignores
/// > later pre-votes.
const PRE_CANDIDATE_STEPS_DOWN: Promise = Promise::new(
    "§5.2, thesis §9.6, 2a-extensions.md#pre-vote",
    "a pre-candidate that receives a message from the leader of its term becomes a follower and stops \
     counting pre-votes",
    "the pre-candidate would go on to depose a healthy leader",
);

/// Tests that a pre-candidate becomes a follower when it receives a heartbeat of its own term. The test lets
/// a follower time out and request pre-votes, then delivers a heartbeat from its leader.
pub fn pre_candidate_follows_the_leader() -> Check {
    let mut peer = Setup::bare(1, 3).mode(Mode::PreVote).hard(1, 3, 0).start()?;
    peer.tick(TIMEOUT_MAX)?;
    let is_pre_candidate = peer.role() == Role::PreCandidate && peer.term() == 1;
    ensure!(
        PRE_CANDIDATE_STEPS_DOWN,
        is_pre_candidate,
        "{} ticks passed without a message; state now: {}",
        TIMEOUT_MAX,
        peer.describe()
    );
    peer.receive(msg::heartbeat(3, 1, 1, 0))?;
    peer.receive(msg::message(MessageType::MsgRequestPreVoteResponse, 2, 1, 2))?;
    let status = peer.status();
    let is_follower = status.role == Role::Follower && (status.term, status.leader_id) == (1, 3);
    ensure!(
        PRE_CANDIDATE_STEPS_DOWN,
        is_follower,
        "then the peer received a heartbeat from leader 3, and a late pre-vote; state now: {}",
        peer.describe()
    );
    situations::check_election_messages(&[Condition::PreCandidate])
}

/// > A new leader has a full `election_ticks` until its first check.
const WAITS_FULL_TIMEOUT: Promise = Promise::new(
    "§5.2, thesis §6.2, 2a-extensions.md#check-quorum",
    "with check-quorum, a new leader waits a full election timeout before it steps down for lack of \
     responses",
    "leaders would be deposed before their first heartbeat can be answered",
);

/// > Every `election_ticks`, a leader becomes a follower unless a majority of the voters, including itself,
/// > has responded since the previous check.
const STEPS_DOWN: Promise = Promise::new(
    "thesis §6.2, 2a-extensions.md#check-quorum, 2a-election.md#timers",
    "with check-quorum, a leader that gets no responses steps down",
    "a leader that is cut off from the majority would keep its clients waiting forever",
);

/// Tests that a new leader's timer restarts when it wins, even if it wins late in its campaign, so that
/// check-quorum gives it a full election timeout, and that it then steps down.
pub fn new_leader_has_its_full_time() -> Check {
    for elapsed_ticks in [0, ELECTION / 2, ELECTION - 1] {
        let mut peer = Setup::bare(1, 3).mode(Mode::CheckQuorum).start()?;
        peer.campaign()?;
        peer.tick(elapsed_ticks)?;
        peer.receive(msg::grant(2, 1, 1))?;
        peer.tick(ELECTION - 1)?;
        let is_leader = peer.role() == Role::Leader && peer.term() == 1;
        let ticks = ELECTION - 1;
        ensure!(
            WAITS_FULL_TIMEOUT,
            is_leader,
            "the leader was elected {elapsed_ticks} ticks after its campaign began; {ticks} ticks later, {}",
            peer.describe()
        );
        peer.tick(ELECTION + 1)?;
        ensure!(
            STEPS_DOWN,
            peer.role() != Role::Leader,
            "no follower has responded for {} ticks, but {}. Does sending heartbeats restart the timer of the \
             quorum check?",
            2 * ELECTION,
            peer.describe()
        );
    }
    Ok(())
}

/// > The heartbeats of one tick all carry the same `context`, which includes a timestamp and so differs from
/// > those of earlier ticks.
const CONTEXT: Promise = Promise::new(
    "thesis §6.4, 2a-extensions.md#leases",
    "with leases, the heartbeats of one tick share a context that no earlier tick has used",
    "the leader could not match responses to heartbeats, and so could not tell when its lease ends",
);

/// Tests that with leases, the `context` of heartbeats differs from tick to tick, because it encodes the time
/// of sending.
pub fn heartbeats_carry_their_context() -> Check {
    let mut peer = Setup::bare(1, 3).mode(Mode::Leases).leader()?;
    let mut used_contexts = BTreeSet::new();
    for tick in 1..=3 * HEARTBEAT {
        peer.tick(1)?;
        let heartbeats = peer.take_messages_of_type(MsgHeartbeat);
        let contexts: BTreeSet<Bytes> = heartbeats.into_iter().map(|heartbeat| heartbeat.context).collect();
        let has_one_context = contexts.len() <= 1 && !contexts.contains(&b""[..]);
        ensure!(
            CONTEXT,
            has_one_context,
            "with leases enabled, the heartbeats of tick {tick} should share one non-empty context, but \
             have the contexts {contexts:?}"
        );
        let is_new_context = contexts.is_disjoint(&used_contexts);
        ensure!(
            CONTEXT,
            is_new_context,
            "the heartbeats of tick {tick} reuse the context of earlier heartbeats: {contexts:?}"
        );
        used_contexts.extend(contexts);
    }
    ensure!(CONTEXT, !used_contexts.is_empty(), "the leader sent no heartbeat for {} ticks", 3 * HEARTBEAT);
    higher_term_keeps_leader_lease()
}

/// > For `election_ticks` after a message from a leader, a peer neither grants a vote nor campaigns, even if
/// > it sees higher terms meanwhile (thesis §4.2.3).
const NO_VOTE_DURING_LEASE: Promise = Promise::new(
    "thesis §4.2.3, §6.4.1, 2a-extensions.md#check-quorum",
    "with check-quorum, a peer grants no vote within election_ticks of a leader's message, even if it \
     learns of higher terms meanwhile",
    "the old leader would serve reads from its lease while a new leader is elected and accepts writes",
);

/// Tests that with check-quorum, a peer grants no vote for one election timeout after it has heard from a
/// leader. The leader's lease depends on this promise. The test first sends the peer a message with a higher
/// term, because entering a new term must not cancel the promise.
fn higher_term_keeps_leader_lease() -> Check {
    for elapsed_ticks in [0, ELECTION - 1] {
        let mut peer = Setup::bare(1, 3).mode(Mode::CheckQuorum).start()?;
        peer.receive(msg::heartbeat(3, 1, 1, 0))?;
        peer.receive(msg::refuse(2, 1, 5))?;
        peer.tick(elapsed_ticks)?;
        peer.receive(msg::vote(2, 1, 6, msg::at(0, 0)))?;
        ensure!(
            NO_VOTE_DURING_LEASE,
            peer.status().vote != 2,
            "the peer received a message from leader 3, then one of term 5, and {elapsed_ticks} ticks later \
             a vote request from candidate 2; state now: {}",
            peer.describe()
        );
    }
    new_peer_may_vote_at_once()
}

/// > A peer that starts in a term above 0 waits in the same way, unless `Config::is_new` is set.
const NEW_PEER_VOTES_AT_ONCE: Promise = Promise::new(
    "2a-extensions.md#check-quorum",
    "a peer that has never run before is not bound by any leader's lease, and votes immediately",
    "a region created by a split would have no leader for an election timeout",
);

fn new_peer_may_vote_at_once() -> Check {
    let mut peer = Setup::bare(1, 3).mode(Mode::CheckQuorum).hard(5, 0, 0).start()?;
    peer.receive(msg::vote(2, 1, 6, msg::at(0, 0)))?;
    ensure!(
        NEW_PEER_VOTES_AT_ONCE,
        peer.status().vote == 2,
        "the peer has never run before, and candidate 2 requested its vote; state now: {}",
        peer.describe()
    );
    Ok(())
}

/// > A peer that is not a voter of the group never campaigns, and its vote is not counted.
///
/// > It wins with a majority of all voters, not merely of those that responded.
const LEARNERS: Promise = Promise::new(
    "thesis §4.2.1, 2a-election.md#campaign",
    "a learner never campaigns, and its vote does not count",
    "a leader would be elected without a majority of the voters",
);

/// > `progress` returns its record of each member, and `None` for any other peer.
///
/// > The members of a group are its voters and its learners. A learner follows the leader and receives its
/// > messages like any other member, but does not count towards a majority.
const LEARNERS_FOLLOW: Promise = Promise::new(
    "thesis §4.2.1, 2a-election.md#roles, 2a-election.md#heartbeats",
    "a leader tracks the progress of learners, and sends them heartbeats",
    "a learner would never hear from its leader",
);

/// The test uses a group of three voters and two learners.
pub fn learners_follow_and_elect_nobody() -> Check {
    let group = |id| Setup::bare(id, 3).learners(&[4, 5]);
    let mut peer = group(1).start()?;
    peer.campaign()?;
    for learner in [4, 5] {
        peer.receive(msg::grant(learner, 1, 1))?;
        ensure!(
            LEARNERS,
            peer.role() == Role::Candidate,
            "the learner {learner} granted its vote; state now: {}",
            peer.describe()
        );
    }
    peer.receive(msg::grant(2, 1, 1))?;
    ensure!(
        LEARNERS,
        peer.role() == Role::Leader,
        "two of the three voters granted their votes; state now: {}",
        peer.describe()
    );
    for learner in [4, 5] {
        ensure!(
            LEARNERS_FOLLOW,
            peer.progress(learner).is_some(),
            "the leader has no progress entry for the learner {learner}"
        );
    }
    peer.take_messages();
    peer.tick(HEARTBEAT)?;
    let to: BTreeSet<PeerId> =
        peer.take_messages_of_type(MsgHeartbeat).iter().map(|heartbeat: &Message| heartbeat.to).collect();
    ensure!(
        LEARNERS_FOLLOW,
        to == [2, 3, 4, 5].into(),
        "the voters are 1 to 3 and the learners 4 and 5; the leader sent heartbeats to {to:?}"
    );
    let mut learner = group(4).start()?;
    learner.tick(4 * ELECTION)?;
    learner.answer = learner.call().campaign();
    learner.handle_readys()?;
    let requests = learner.take_messages_of_type(MsgRequestVote);
    let is_still_follower = learner.role() == Role::Follower && learner.term() == 0 && requests.is_empty();
    ensure!(
        LEARNERS,
        is_still_follower,
        "the learner 4 received nothing for {} ticks, and was then told to campaign; state now: {}; it sent {}",
        4 * ELECTION,
        learner.describe(),
        msg::describe_all(&requests)
    );
    super::campaign::non_member_stays_follower(60)?;
    situations::votes_are_counted()
}
