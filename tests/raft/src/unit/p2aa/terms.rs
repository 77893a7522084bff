//! Tests of term handling: a peer adopts a higher term and ignores messages with an older one.

use proto::eraftpb::Message;
use proto::eraftpb::MessageType::{
    MsgHeartbeat, MsgRequestPreVote, MsgRequestPreVoteResponse, MsgRequestVote, MsgRequestVoteResponse,
};
use raft::{Config, NONE, Role};

use crate::unit::fixture::{Mode, Peer, Setup};
use crate::unit::kinds::{self, Since};
use crate::unit::{Check, Promise, ensure, msg, situations};

/// Returns peer 1 of a group of three, in term 1 and with the given role.
fn peer_in_role(role: Role) -> Check<Peer> {
    let mut peer = Setup::bare(1, 3).hard(1, NONE, 0).start()?;
    match role {
        Role::Candidate => {
            peer = Setup::bare(1, 3).start()?;
            peer.campaign()?;
        }
        Role::Leader => {
            peer = Setup::bare(1, 3).start()?;
            peer.win_election()?;
        }
        _ => peer.receive(msg::heartbeat(3, 1, 1, 0))?,
    }
    peer.take_messages();
    Ok(peer)
}

const ROLES: [Role; 3] = [Role::Follower, Role::Candidate, Role::Leader];

/// > Adopt that term, become a follower, and then handle the message.
///
/// > These rules hold for every type of message, including those of later parts, and whether or not the
/// > sender and the receiver are members.
///
/// > It is cleared when the term increases, and at no other time.
const HIGHER_TERM: Promise = Promise::new(
    "§5.1, 2a-election.md#terms, 2a-election.md#invariants-to-keep-in-mind",
    "a message of any type with a higher term makes its receiver a follower in that term, and clears its \
     vote",
    "a deposed leader would keep leading, and the peers would never agree on a term",
);

/// The test delivers each message type of this part to each role, with a slightly higher and a much higher
/// term. Pre-vote requests are an exception, because they carry a term that no peer has entered.
pub fn higher_term_makes_a_follower() -> Check {
    for (role, term) in ROLES.into_iter().flat_map(|role| [(role, 4), (role, 1_000_000)]) {
        let kinds = kinds::handled_by(Since::Elections).filter(|&kind| kind != MsgRequestPreVote);
        let samples = kinds.map(|kind| kinds::sample(kind, 2, 1, term));
        for message in samples.chain([msg::refuse(2, 1, term)]) {
            let mut peer = peer_in_role(role)?;
            peer.receive(message.clone())?;
            let status = peer.status();
            // The peer may grant its vote if the message was a vote request.
            let is_vote_reset =
                status.vote == NONE || (msg::is(&message, MsgRequestVote) && status.vote == 2);
            let is_follower = status.role == Role::Follower && status.term == term && is_vote_reset;
            let message_text = msg::describe(&message);
            ensure!(
                HIGHER_TERM,
                is_follower,
                "a {role:?} of term 1 received {message_text}; now {}",
                peer.describe()
            );
            let stored = peer.disk_state();
            let is_persisted = (stored.term, stored.vote) == (term, status.vote);
            ensure!(HIGHER_TERM, is_persisted, "the peer received {message_text}; its disk holds {stored:?}");
        }
    }
    situations::check_election_messages(situations::FOLLOWERS)
}

/// > If the message is an append, a heartbeat or a snapshot, its sender is the new leader. Otherwise the
/// > leader is not known yet.
///
/// > Leader of `term`, or `NONE` if not known.
const LEADER_KNOWN_FROM_HEARTBEATS: Promise = Promise::new(
    "§5.2, 2a-election.md#terms, raft::status::Status",
    "the leader of a term is the peer that sends heartbeats in it. Until a heartbeat arrives, a new term \
     has no known leader, and the previous term's leader no longer counts",
    "clients would be sent to a leader that is deposed",
);

/// The test checks `leader_id` across term changes.
pub fn leader_is_known_only_from_its_own_messages() -> Check {
    for role in ROLES {
        let mut peer = peer_in_role(role)?;
        peer.receive(msg::refuse(2, 1, 4))?;
        let unknown = peer.status().leader_id == NONE;
        ensure!(
            LEADER_KNOWN_FROM_HEARTBEATS,
            unknown,
            "a {role:?} learned of term 4 from a vote response, so it should know no leader; state now: {}",
            peer.describe()
        );
        peer.receive(msg::heartbeat(2, 1, 4, 0))?;
        ensure!(
            LEADER_KNOWN_FROM_HEARTBEATS,
            peer.status().leader_id == 2,
            "a heartbeat from leader 2 arrived in term 4; state now: {}",
            peer.describe()
        );
        peer.receive(msg::heartbeat(3, 1, 5, 0))?;
        ensure!(
            LEADER_KNOWN_FROM_HEARTBEATS,
            peer.status().leader_id == 3,
            "a heartbeat from leader 3 arrived in term 5; state now: {}",
            peer.describe()
        );
        peer.campaign()?;
        ensure!(
            LEADER_KNOWN_FROM_HEARTBEATS,
            peer.status().leader_id == NONE,
            "the peer campaigns in term 6; state now: {}",
            peer.describe()
        );
        peer.win_election()?;
        ensure!(
            LEADER_KNOWN_FROM_HEARTBEATS,
            peer.status().leader_id == 1,
            "the peer won term 7; state now: {}",
            peer.describe()
        );
    }
    Ok(())
}

/// > A stale message must not change any state, and must not restart the election timer.
///
/// > These rules hold for every type of message, including those of later parts, and whether or not the
/// > sender and the receiver are members.
const STALE: Promise = Promise::new(
    "§5.1, 2a-election.md#terms",
    "a message with an older term is stale, and does not change the receiver's state",
    "a deposed leader or a late response would undo what the new term has decided",
);

/// The test delivers each message type with an older term to each role.
pub fn older_terms_change_nothing() -> Check {
    for role in ROLES {
        let samples = kinds::network_types().map(|kind| kinds::sample(kind, 2, 1, 2));
        for message in samples.chain([msg::refuse(2, 1, 2), msg::vote(2, 1, 2, msg::at(9, 2))]) {
            let mut peer = Setup::bare(1, 3).hard(2, NONE, 0).start()?;
            match role {
                Role::Candidate => peer.campaign()?,
                Role::Leader => peer.win_election()?,
                _ => peer.receive(msg::heartbeat(3, 1, 3, 0))?,
            }
            let before = peer.status();
            peer.receive(message.clone())?;
            let now = peer.status();
            let is_unchanged = (now.role, now.term, now.vote, now.leader_id)
                == (before.role, before.term, before.vote, before.leader_id);
            let message_text = msg::describe(&message);
            ensure!(
                STALE,
                is_unchanged,
                "a {role:?} of term 3 received {message_text}; now {}",
                peer.describe()
            );
        }
    }
    Ok(())
}

/// > With `pre_vote` or `check_quorum`, a stale heartbeat must get a response
///
/// > These rules hold for every type of message, including those of later parts, and whether or not the
/// > sender and the receiver are members.
const STALE_LEADER_GETS_TERM: Promise = Promise::new(
    "§5.1, figure 2, 2a-election.md#terms",
    "with pre-vote or check-quorum, a heartbeat of an older term gets a response with the current term",
    "the others ignore this peer's campaigns, and it ignores their leader, so it would never rejoin the group",
);
/// > A response to a stale message carries the current term.
const CURRENT_TERM: Promise = Promise::new(
    "§5.1, figure 2, 2a-election.md#terms",
    "a response to a message of an older term carries the current term",
    "the old leader would not learn that it is deposed, and might count the response in its own term",
);

/// Returns what peer 1 sends when it receives `message` in term 3, as the leader if `is_leader` is set.
fn responses_in_term_3(setup: Setup, is_leader: bool, message: Message) -> Check<Vec<Message>> {
    let mut peer = setup.hard(2, NONE, 0).start()?;
    if is_leader {
        peer.win_election()?;
    } else {
        peer.receive(msg::heartbeat(3, 1, 3, 0))?;
    }
    peer.take_messages();
    peer.receive(message)?;
    Ok(peer.take_messages())
}

/// Returns whether `message` is addressed to peer `to` and carries term 3. Only message types that are meant
/// for the network count. Types that a peer uses internally do not, because a receiver rejects them.
fn carries_term_3(message: &Message, to: u64) -> bool {
    message.to == to && message.term == 3 && kinds::network_types().any(|kind| msg::is(message, kind))
}

/// Tests the responses to a leader of an older term, which may or may not be a member. They are optional in
/// basic Raft, where a peer with a higher term soon campaigns and thereby deposes that leader.
pub fn deposed_leader_learns_of_its_end() -> Check {
    let (voter, learner) = (Setup::bare(1, 3), Setup::bare(1, 3).voters(&[2, 3]).learners(&[1]));
    let mut cases = vec![("follower", voter.clone(), false), ("leader", voter.clone(), true)];
    if Config::EXTENSIONS {
        cases.push(("leader with check-quorum", voter.clone().mode(Mode::CheckQuorum), true));
        cases.push(("follower with pre-vote", voter.mode(Mode::PreVote), false));
        cases.push(("learner with pre-vote", learner.mode(Mode::PreVote), false));
    }
    for (role, setup, is_leader) in cases {
        let kinds = kinds::network_types().filter(|&kind| kinds::is_from_leader(kind));
        for (kind, from) in kinds.flat_map(|kind| [(kind, 2), (kind, 9)]) {
            let message = kinds::sample(kind, from, 1, 2);
            let message_text = msg::describe(&message);
            let sent = responses_in_term_3(setup.clone(), is_leader, message)?;
            let observed =
                format!("a {role} in term 3 received {message_text}; it sent {}", msg::describe_all(&sent));
            ensure!(CURRENT_TERM, sent.iter().all(|message| carries_term_3(message, from)), "{observed}");
            let is_due = kind == MsgHeartbeat && setup.config.check_quorum;
            ensure!(STALE_LEADER_GETS_TERM, !is_due || !sent.is_empty(), "{observed}");
        }
    }
    Ok(())
}

/// > A pre-vote request with a lower term is rejected, even if `pre_vote` is off.
///
/// > A rejection carries its sender's current term, under the usual rules for terms.
const STALE_PRE_VOTE_REJECTED: Promise = Promise::new(
    "§5.1, thesis §9.6, 2a-extensions.md#pre-vote",
    "a pre-vote request for an older term is rejected, and the rejection carries the current term",
    "a pre-candidate does not raise its own term: if it is the only peer that could win, it must learn the \
     current term from others",
);

/// The test delivers a pre-vote request from a peer that has missed a term.
pub fn late_pre_candidate_is_told() -> Check {
    for role in [Role::Follower, Role::Leader] {
        let sent = responses_in_term_3(
            Setup::bare(1, 3),
            role == Role::Leader,
            kinds::sample(MsgRequestPreVote, 2, 1, 2),
        )?;
        let grants = |message: &Message| {
            let vote = matches!(message.msg_type(), MsgRequestVoteResponse | MsgRequestPreVoteResponse);
            vote && !message.reject
        };
        let is_rejected_with_term = sent.iter().any(|message| carries_term_3(message, 2) && !grants(message));
        let sent_text = msg::describe_all(&sent);
        ensure!(
            STALE_PRE_VOTE_REJECTED,
            is_rejected_with_term,
            "a {role:?} of term 3 was asked for a pre-vote of term 2; it sent {sent_text}"
        );
    }
    granted_pre_vote_carries_the_requested_term()
}

/// > The receiver changes no state. Unless check-quorum makes it drop the request, it grants the pre-vote if
/// > that term is above its own and the sender's log is up to date.
///
/// > A granted `MsgRequestPreVoteResponse` carries the requested term
const GRANTED_TERM: Promise = Promise::new(
    "thesis §9.6, 2a-extensions.md#pre-vote",
    "a granted pre-vote carries the requested term, which the voter does not enter",
    "a pre-candidate with a higher term would drop the response as stale, and might never start an \
     election",
);

/// Requests a pre-vote for the next term, and for a much later one, from a peer that knows no leader.
fn granted_pre_vote_carries_the_requested_term() -> Check {
    for term in [4, 9] {
        let mut peer = Setup::bare(1, 3).mode(Mode::PreVote).hard(3, NONE, 0).start()?;
        peer.receive(kinds::sample(MsgRequestPreVote, 2, 1, term))?;
        let sent = peer.take_messages_of_type(MsgRequestPreVoteResponse);
        let is_granted = sent.iter().any(|response| !response.reject && response.term == term);
        ensure!(
            GRANTED_TERM,
            is_granted && peer.term() == 3,
            "a peer of term 3 was asked for a pre-vote of term {term}; it sent {}; now {}",
            msg::describe_all(&sent),
            peer.describe()
        );
    }
    Ok(())
}

/// > Every message from a peer carries the sender's term, and comparing it with the receiver's term shows
/// > which of the two is out of date.
const CARRIES_SENDER_TERM: Promise = Promise::new(
    "§5.1, 2a-election.md#terms",
    "every message to another peer carries the term of its sender",
    "the receiver could not distinguish a current message from one that was delayed for an hour",
);

/// The test checks the term of the messages that a peer sends as follower, candidate and leader.
pub fn messages_carry_the_term() -> Check {
    let mut peer = Setup::bare(1, 3).hard(7, NONE, 0).start()?;
    peer.receive(msg::heartbeat(2, 1, 8, 0))?;
    peer.receive(msg::vote(3, 1, 9, msg::at(0, 0)))?;
    let sent = peer.take_messages();
    let has_sender_and_term = sent.iter().all(|message| message.from == 1 && matches!(message.term, 8 | 9));
    ensure!(
        CARRIES_SENDER_TERM,
        has_sender_and_term,
        "in terms 8 and 9 peer 1 sent a message with the wrong term or sender: {}",
        msg::describe_all(&sent)
    );
    peer.win_election()?;
    peer.tick(9)?;
    let sent = peer.take_messages();
    let has_sender_and_term = sent.iter().all(|message| message.from == 1 && message.term == 10);
    ensure!(
        CARRIES_SENDER_TERM,
        has_sender_and_term,
        "as candidate and leader of term 10 peer 1 sent a message with the wrong term or sender: {}",
        msg::describe_all(&sent)
    );
    Ok(())
}
