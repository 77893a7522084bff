//! Elections as a store runs them: with pre-votes, check-quorum and leases, which are given, and rest on what is written here;
//! and with learners.

use std::collections::BTreeSet;

use bytes::Bytes;
use proto::eraftpb::MessageType::{MsgHeartbeat, MsgRequestPreVote, MsgRequestVote};
use proto::eraftpb::{Message, MessageType};
use raft::{PeerId, Role};

use crate::unit::fixture::{ELECTION, HEARTBEAT, Mode, Setup};
use crate::unit::{Check, Promise, ensure, msg};

const ROUNDS: Promise = Promise::new(
    "§5.2, thesis §9.6",
    "a peer that campaigns in vain waits a whole election timeout before it tries again, also if it only asks for pre-votes",
    "a peer that is cut off would fill the network with its questions",
);

/// A peer that nobody answers asks for pre-votes.
pub fn pre_votes_come_once_a_timeout() -> Check {
    // The term stays, and so may the timeout: some of these draw the shortest.
    (0..200).try_for_each(asks_in_vain)
}

fn asks_in_vain(seed: u64) -> Check {
    let mut peer = Setup::bare(1, 3).seed(seed).mode(Mode::PreVote).start()?;
    let (timeouts, mut rounds) = (10, 0);
    let mut last_at = 0;
    for now in 1..=timeouts * ELECTION {
        peer.tick(1)?;
        if !peer.sends_kind(MsgRequestPreVote).is_empty() {
            let waited = now - std::mem::replace(&mut last_at, now);
            ensure!(ROUNDS, waited >= ELECTION, "it asks after {waited} ticks; election_ticks is {ELECTION}");
            rounds += 1;
        }
    }
    let right = (timeouts / 2 - 1..=timeouts).contains(&rounds) && peer.term() == 0;
    ensure!(
        ROUNDS,
        right,
        "{timeouts} election timeouts, nobody answered: {rounds} rounds; {}",
        peer.describe()
    );
    Ok(())
}

const YIELDS: Promise = Promise::new(
    "§5.2, thesis §9.6",
    "a peer that asks for pre-votes, and hears the leader of its term, follows it, and counts the answers no more",
    "it would go on to depose a leader that is alive",
);

/// A peer has lost sight of its leader, asks for pre-votes, and hears the leader again.
pub fn pre_candidate_follows_the_leader() -> Check {
    let mut peer = Setup::bare(1, 3).mode(Mode::PreVote).hard(1, 3, 0).start()?;
    peer.tick(2 * ELECTION)?;
    let asked = peer.role() == Role::PreCandidate && peer.term() == 1;
    ensure!(YIELDS, asked, "{} ticks of silence; {}", 2 * ELECTION, peer.describe());
    peer.hears(msg::heartbeat(3, 1, 1, 0))?;
    peer.hears(msg::message(MessageType::MsgRequestPreVoteResponse, 2, 1, 2))?;
    let status = peer.status();
    let follows = status.role == Role::Follower && (status.term, status.leader_id) == (1, 3);
    ensure!(
        YIELDS,
        follows,
        "then it heard a heartbeat of leader 3, and a late pre-vote; {}",
        peer.describe()
    );
    Ok(())
}

const FULL_TIME: Promise = Promise::new(
    "§5.2, thesis §6.2",
    "with check-quorum, a new leader has a whole election timeout before it steps down because nobody answered; and who was \
     leader has one before it campaigns again",
    "leaders would be deposed before their first heartbeat can be answered",
);

/// Elected at the end of a long campaign.
pub fn new_leader_has_its_full_time() -> Check {
    for waited in [0, ELECTION / 2, ELECTION - 1] {
        let mut peer = Setup::bare(1, 3).mode(Mode::CheckQuorum).start()?;
        peer.campaigns()?;
        peer.tick(waited)?;
        peer.hears(msg::grant(2, 1, 1))?;
        peer.tick(ELECTION - 1)?;
        let leads = peer.role() == Role::Leader && peer.term() == 1;
        let ticks = ELECTION - 1;
        ensure!(
            FULL_TIME,
            leads,
            "elected {waited} ticks after its campaign began; {ticks} ticks later {}",
            peer.describe()
        );
        peer.hears(msg::refuse(2, 1, 7))?;
        peer.tick(ELECTION - 1)?;
        let waits = peer.role() == Role::Follower && peer.term() == 7;
        ensure!(FULL_TIME, waits, "term 7 deposed a leader; {ticks} ticks later {}", peer.describe());
    }
    higher_term_ends_no_promise()
}

const BOUND: Promise = Promise::new(
    "thesis §4.2.3, §6.4.1",
    "with check-quorum, a peer that has heard a leader votes for nobody within election_ticks, whatever terms it hears of \
     meanwhile",
    "that leader would answer reads by its lease while another one is elected, and writes",
);

/// A follower hears its leader, then of a higher term, then a candidate.
fn higher_term_ends_no_promise() -> Check {
    for waited in [0, ELECTION - 1] {
        let mut peer = Setup::bare(1, 3).mode(Mode::CheckQuorum).start()?;
        peer.hears(msg::heartbeat(3, 1, 1, 0))?;
        peer.hears(msg::refuse(2, 1, 5))?;
        peer.tick(waited)?;
        peer.hears(msg::vote(2, 1, 6, msg::at(0, 0)))?;
        ensure!(
            BOUND,
            peer.status().vote != 2,
            "it heard leader 3, then of term 5, and {waited} ticks later 2 asked for its vote; {}",
            peer.describe()
        );
    }
    new_peer_has_promised_nothing()
}

const UNBOUND: Promise = Promise::new(
    "`Config::is_new`",
    "a peer that has never run before has promised nothing to any leader, and votes at once",
    "a region that a split has made would be without a leader for an election timeout",
);

fn new_peer_has_promised_nothing() -> Check {
    let mut setup = Setup::bare(1, 3).mode(Mode::CheckQuorum).hard(5, 0, 0);
    setup.config.is_new = true;
    let mut peer = setup.start()?;
    peer.hears(msg::vote(2, 1, 6, msg::at(0, 0)))?;
    ensure!(UNBOUND, peer.status().vote == 2, "it is new, and 2 asked for its vote; {}", peer.describe());
    Ok(())
}

const CONTEXT: Promise = Promise::new(
    "handout, thesis §6.4",
    "each heartbeat carries the context of its moment, `heartbeat_context`, the same to everybody",
    "answers would not tell which heartbeat they are for: a store could serve no read",
);

/// With leases, the context says when the heartbeat was sent.
pub fn heartbeats_carry_their_context() -> Check {
    let mut peer = Setup::bare(1, 3).mode(Mode::Leases).leader()?;
    let mut seen = BTreeSet::new();
    for tick in 1..=3 * HEARTBEAT {
        peer.tick(1)?;
        let beats = peer.sends_kind(MsgHeartbeat);
        let contexts: BTreeSet<Bytes> = beats.into_iter().map(|beat| beat.context).collect();
        let one = contexts.len() <= 1 && !contexts.contains(&b""[..]);
        ensure!(CONTEXT, one, "heartbeats of tick {tick}, with leases on; their contexts: {contexts:?}");
        let news = contexts.is_disjoint(&seen);
        ensure!(CONTEXT, news, "heartbeats of tick {tick} have the context of earlier ones: {contexts:?}");
        seen.extend(contexts);
    }
    ensure!(CONTEXT, !seen.is_empty(), "{} ticks, and no heartbeat", 3 * HEARTBEAT);
    Ok(())
}

const LEARNERS: Promise = Promise::new(
    "thesis §4.2.1",
    "learners are members: a leader keeps track of them, and they get its heartbeats; but they have no vote, and never campaign",
    "a learner would never hear from its leader, or elect one without a majority of the voters",
);

/// A group of three voters and two learners.
pub fn learners_follow_and_elect_nobody() -> Check {
    let group = |id| Setup::bare(id, 3).learners(&[4, 5]);
    let mut peer = group(1).start()?;
    peer.campaigns()?;
    for learner in [4, 5] {
        peer.hears(msg::grant(learner, 1, 1))?;
        ensure!(
            LEARNERS,
            peer.role() == Role::Candidate,
            "the learner {learner} granted; {}",
            peer.describe()
        );
    }
    peer.hears(msg::grant(2, 1, 1))?;
    ensure!(LEARNERS, peer.role() == Role::Leader, "2 of three voters granted; {}", peer.describe());
    for learner in [4, 5] {
        ensure!(
            LEARNERS,
            peer.progress(learner).is_some(),
            "it leads, and knows nothing of the learner {learner}"
        );
    }
    peer.sends();
    peer.tick(HEARTBEAT)?;
    let to: BTreeSet<PeerId> = peer.sends_kind(MsgHeartbeat).iter().map(|beat: &Message| beat.to).collect();
    ensure!(
        LEARNERS,
        to == [2, 3, 4, 5].into(),
        "it leads 1 to 3, and the learners 4 and 5; heartbeats to {to:?}"
    );
    let mut learner = group(4).start()?;
    learner.tick(4 * ELECTION)?;
    learner.answer = learner.core.campaign();
    learner.round()?;
    let asked = learner.sends_kind(MsgRequestVote);
    let quiet = learner.role() == Role::Follower && learner.term() == 0 && asked.is_empty();
    ensure!(
        LEARNERS,
        quiet,
        "the learner 4 heard nothing for {} ticks; {}",
        4 * ELECTION,
        learner.describe()
    );
    Ok(())
}
