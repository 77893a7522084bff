//! Tests of how leaders and followers keep or change their roles.

use proto::eraftpb::Message;
use proto::eraftpb::MessageType::{MsgBeat, MsgHeartbeat, MsgHeartbeatResponse, MsgRequestVote};
use raft::{PeerId, Role, Term};

use crate::unit::fixture::{ELECTION, Peer, Setup};
use crate::unit::{Check, Convention, Promise, advise, ensure, msg, situations};

/// > A candidate that receives a message from the leader of its term has lost, and becomes that leader's
/// > follower.
const CANDIDATE_STEPS_DOWN: Promise = Promise::new(
    "§5.2, 2a-election.md#roles",
    "a candidate that receives a message from the leader of its own term becomes that leader's follower",
    "the candidate would keep campaigning, and depose a legitimate leader",
);

pub fn candidate_follows_the_winner() -> Check {
    let mut peer = Setup::bare(1, 3).hard(1, 0, 0).start()?;
    peer.campaign()?;
    peer.receive(msg::heartbeat(3, 1, 2, 0))?;
    let status = peer.status();
    let is_follower = status.role == Role::Follower && (status.term, status.leader_id) == (2, 3);
    ensure!(
        CANDIDATE_STEPS_DOWN,
        is_follower,
        "a candidate of term 2 received a heartbeat of term 2 from leader 3; state now: {}",
        peer.describe()
    );
    check_heartbeat_response(&mut peer, Role::Candidate, 3, 2)?;
    peer.receive(msg::grant(2, 1, 2))?;
    let is_still_follower = peer.role() == Role::Follower && peer.status().leader_id == 3;
    ensure!(
        CANDIDATE_STEPS_DOWN,
        is_still_follower,
        "then a late vote for its own campaign arrived; state now: {}",
        peer.describe()
    );
    Ok(())
}

/// > A leader ignores late vote responses and requests to campaign.
const LATE_VOTES: Promise = Promise::new(
    "§5.2, 2a-election.md#roles",
    "once a leader is elected, later vote responses change nothing, whether they grant or reject",
    "the leader would step down after each contested election",
);

pub fn late_votes_do_not_depose() -> Check {
    let mut peer = Setup::bare(1, 5).start()?;
    peer.campaign()?;
    for response in [msg::grant(2, 1, 1), msg::grant(3, 1, 1), msg::refuse(4, 1, 1), msg::refuse(5, 1, 1)] {
        peer.receive(response)?;
    }
    let is_leader = peer.role() == Role::Leader && peer.term() == 1 && peer.status().leader_id == 1;
    ensure!(
        LATE_VOTES,
        is_leader,
        "of 5 voters, 2 and 3 granted their votes, and then 4 and 5 rejected the request; state now: {}",
        peer.describe()
    );
    peer.receive(msg::grant(4, 1, 1))?;
    ensure!(
        LATE_VOTES,
        peer.role() == Role::Leader,
        "then another voter granted its vote; state now: {}",
        peer.describe()
    );
    Ok(())
}

/// > A leader ignores late vote responses and requests to campaign.
const LEADER_IGNORES_CAMPAIGN: Promise = Promise::new(
    "§5.2, 2a-election.md#roles",
    "a leader ignores a request to campaign",
    "the leader would depose itself unnecessarily",
);

pub fn leader_does_not_campaign() -> Check {
    let mut peer = Setup::bare(1, 3).start()?;
    peer.win_election()?;
    peer.take_messages();
    peer.answer = peer.call().campaign();
    peer.handle_readys()?;
    let is_leader = peer.role() == Role::Leader && peer.term() == 1;
    ensure!(
        LEADER_IGNORES_CAMPAIGN,
        is_leader,
        "the leader of term 1 was told to campaign; state now: {}",
        peer.describe()
    );
    let requests = peer.take_messages_of_type(MsgRequestVote);
    ensure!(LEADER_IGNORES_CAMPAIGN, requests.is_empty(), "the peer sent {}", msg::describe_all(&requests));
    Ok(())
}

/// > It leads until it sees a higher term, even if it receives no messages.
const LEADER_HAS_NO_TIMEOUT: Promise = Promise::new(
    "§5.2, 2a-election.md#roles",
    "a leader stays leader until it learns of a higher term: it has no election timeout",
    "a short outage of the network would cost an election, although check-quorum is off",
);

/// The test ticks a leader that gets no responses for several election timeouts.
pub fn leader_stays_leader() -> Check {
    let mut peer = Setup::bare(1, 3).start()?;
    peer.win_election()?;
    peer.tick(8 * ELECTION)?;
    let is_leader = peer.role() == Role::Leader && peer.term() == 1;
    ensure!(
        LEADER_HAS_NO_TIMEOUT,
        is_leader,
        "the leader of term 1 got no responses for {} ticks, and should still lead; state now: {}",
        8 * ELECTION,
        peer.describe()
    );
    situations::only_owned(situations::check_campaigns_and_heartbeats)
}

/// > The follower restarts its election timer, and responds with a `MsgHeartbeatResponse`.
const RESPONDS_TO_HEARTBEAT: Promise = Promise::new(
    "§5.2, 2a-election.md#roles",
    "a follower responds to its leader's heartbeat",
    "the leader could not tell which followers are alive, nor notice that one lacks entries",
);

/// > A follower that receives a `MsgHeartbeat` records the sender as its leader.
const RECORDS_LEADER: Promise = Promise::new(
    "§5.2, 2a-election.md#roles",
    "a follower records the sender of a heartbeat as its leader",
    "the follower could not redirect clients to the leader",
);

/// Checks that a heartbeat response goes only to the leader and carries the current term.
pub fn heartbeat_is_answered() -> Check {
    for term in [2, 3] {
        let mut peer = Setup::bare(1, 3).hard(term, 0, 0).start()?;
        peer.receive(msg::heartbeat(2, 1, 3, 0))?;
        check_heartbeat_response(&mut peer, Role::Follower, 2, 3)?;
        let is_following = peer.status().leader_id == 2;
        ensure!(RECORDS_LEADER, is_following, "after a heartbeat from leader 2, {}", peer.describe());
    }
    Ok(())
}

/// Checks that `peer` has responded to the heartbeat of `leader` in `term`, which it received in `role`.
fn check_heartbeat_response(peer: &mut Peer, role: Role, leader: PeerId, term: Term) -> Check {
    let sent = peer.take_messages_of_type(MsgHeartbeatResponse);
    let is_expected =
        |response: &Message| (response.to, response.term, response.reject) == (leader, term, false);
    ensure!(
        RESPONDS_TO_HEARTBEAT,
        sent.len() == 1 && sent.iter().all(is_expected),
        "leader {leader} of term {term} sent a heartbeat to a {role:?}, which responded with {}",
        msg::describe_all(&sent)
    );
    let (id, from) = (peer.id(), sent[0].from);
    ensure!(RESPONDS_TO_HEARTBEAT, from == id, "the response of peer {id} has {from} in its field `from`");
    Ok(())
}

/// > A follower always repeats a heartbeat's `context` in its response.
const CONTEXT: Promise = Promise::new(
    "2a-extensions.md#read-index",
    "the response to a heartbeat carries the heartbeat's context back, unchanged",
    "the leader could not tell which heartbeat was acknowledged, and therefore which reads it may serve",
);

/// The test delivers heartbeats with different contexts, and one without a context.
pub fn heartbeat_context_comes_back() -> Check {
    let mut peer = Setup::bare(1, 3).hard(1, 0, 0).start()?;
    for context in ["round 7", "", "round 8"] {
        let heartbeat = Message { context: context.into(), ..msg::heartbeat(2, 1, 1, 0) };
        peer.receive(heartbeat)?;
        let sent = peer.take_messages_of_type(MsgHeartbeatResponse);
        let returned = !sent.is_empty() && sent.iter().all(|response| response.context == context);
        let contexts: Vec<_> =
            sent.iter().map(|response| response.context.escape_ascii().to_string()).collect();
        ensure!(
            CONTEXT,
            returned,
            "a heartbeat with context \"{context}\" arrived; contexts of the responses: {contexts:?}"
        );
    }
    Ok(())
}

/// > A leader ignores a message from another leader of the same term
const ONE_LEADER: Convention = Convention::new(
    "§5.2, conventions.md#elections",
    "a leader never follows another leader of its own term",
    "two leaders in one term mean that a peer has voted twice, and following the other leader hides that \
     bug",
);

/// The test delivers another peer's heartbeat of the same term to a leader, which cannot happen in a correct
/// group.
pub fn leader_follows_nobody_in_its_term() -> Check {
    let mut peer = Setup::bare(1, 3).start()?;
    peer.win_election()?;
    if peer.receive_allowing_panic(msg::heartbeat(2, 1, 1, 0)) {
        peer.handle_readys()?;
        let is_leader = peer.role() == Role::Leader && peer.status().leader_id == 1;
        advise!(
            ONE_LEADER,
            is_leader,
            "the leader of term 1 received a heartbeat of term 1 from member 2; state now: {}",
            peer.describe()
        );
        let responses = peer.take_messages_of_type(MsgHeartbeatResponse);
        let has_accepted = responses.iter().any(|response| !response.reject);
        advise!(
            ONE_LEADER,
            !has_accepted,
            "the leader of term 1 responded to member 2 as if it were that member's follower: {}",
            msg::describe_all(&responses)
        );
    }
    Ok(())
}

/// > A leader sends `MsgHeartbeat` to every other member every `heartbeat_ticks`, and immediately on the
/// > local message `MsgBeat`. Only leaders send heartbeats.
const BEAT_SENDS_HEARTBEATS: Promise = Promise::new(
    "2a-election.md#heartbeats",
    "MsgBeat makes a leader send a heartbeat to every other member immediately; peers in other roles ignore \
     it",
    "a caller could not make the leader contact its followers before the next interval",
);

/// The test passes `MsgBeat` to a leader and to peers that do not lead.
pub fn beat_sends_heartbeats() -> Check {
    let mut peer = Setup::bare(1, 5).start()?;
    peer.win_election()?;
    peer.take_messages();
    peer.receive(msg::local(MsgBeat, 1))?;
    let sent = peer.take_messages_of_type(MsgHeartbeat);
    let mut to: Vec<PeerId> = sent.iter().map(|heartbeat| heartbeat.to).collect();
    to.sort_unstable();
    let has_term_and_sender = sent.iter().all(|heartbeat| heartbeat.term == 1 && heartbeat.from == 1);
    ensure!(
        BEAT_SENDS_HEARTBEATS,
        has_term_and_sender && to == [2, 3, 4, 5],
        "after MsgBeat, the leader of term 1 should send one heartbeat to each of followers 2 to 5, but \
         sent {}",
        msg::describe_all(&sent)
    );
    let mut peer = Setup::bare(1, 3).start()?;
    for _ in 0..2 {
        peer.receive(msg::local(MsgBeat, 1))?;
        let sent = peer.take_messages_of_type(MsgHeartbeat);
        ensure!(
            BEAT_SENDS_HEARTBEATS,
            sent.is_empty(),
            "{} sent {}",
            peer.describe(),
            msg::describe_all(&sent)
        );
        peer.campaign()?;
    }
    Ok(())
}
