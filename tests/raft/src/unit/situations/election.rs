//! The promises about terms, votes, timers and campaigns, which hold in every state.

use std::collections::BTreeSet;

use proto::eraftpb::MessageType::*;
use proto::eraftpb::{ConfState, Message};
use raft::{Config, NONE, PeerId, Role, Status, Term};

use super::driver::{Driver, ID};
use crate::check::timeout_ticks_max;
use crate::core::{CoreApi, Input};
use crate::disk::Disk;
use crate::unit::fixture::Setup;
use crate::unit::kinds::is_from_leader;
use crate::unit::msg::{self, at};
use crate::unit::{Check, Convention, Promise, Scoped, advise, ensure};

/// > Adopt that term, become a follower, and then handle the message. If the message is an append, a
/// > heartbeat or a snapshot, its sender is the new leader. Otherwise the leader is not known yet.
const HIGHER_TERM: Scoped = Promise::new(
    "2a-election.md#terms",
    "a message with a higher term makes its receiver a follower in that term, of the sender if that is a \
     leader",
    "an outdated leader or candidate would carry on, or clients would be sent to the wrong peer",
)
.needed();
/// > A candidate that receives a message from the leader of its term has lost, and becomes that leader's
/// > follower
///
/// > Leader of `term`, or NONE if not known.
const FOLLOWS_LEADER: Scoped = Promise::new(
    "2a-election.md#roles, raft::status::Status",
    "a peer that receives a message from the leader of its term follows that leader",
    "the peer would depose the leader, or could not tell clients who leads",
)
.needed();
/// > A leader ignores late vote responses and requests to campaign.
///
/// > A single rejection does not end the campaign while a majority is still possible.
///
/// > Leader of `term`, or NONE if not known.
const KEEPS_ROLE: Scoped = Promise::new(
    "2a-election.md#roles, 2a-election.md#campaign, raft::status::Status",
    "a vote request of the current term, or a response that decides no election, does not change the \
     role, and a response does not change the known leader",
    "a late or duplicated message would disturb a working group",
)
.needed();
/// > A peer grants at most one vote per term, first come, first served (§5.2). The candidate's log must also
/// > be at least as up to date as the voter's (§5.4.1).
///
/// > A peer decides on a request without consulting its membership
const GRANTS_VOTE: Scoped = Promise::new(
    "2a-election.md#votes",
    "a peer that knows no leader grants its vote to the first candidate whose log is up to date",
    "a candidate that should win would lose",
)
.needed();
/// > The follower restarts its election timer, and responds with a `MsgHeartbeatResponse`.
const HEARTBEAT: Scoped = Promise::new(
    "2a-election.md#roles",
    "every heartbeat of the current leader gets a heartbeat response",
    "the leader would not notice that the follower is alive",
)
.needed();
/// > A follower always repeats a heartbeat's `context` in its response.
const CONTEXT: Scoped = Promise::new(
    "2a-extensions.md#read-index",
    "a heartbeat response repeats the heartbeat's context",
    "the leader could not confirm reads",
)
.needed();
/// > The peer receives a heartbeat, an append or a snapshot from the leader of the current term.
const TIMER_RESETS: Scoped = Promise::new(
    "2a-election.md#timers",
    "the election timer restarts on each message from the leader, and at the start of a campaign",
    "the peer would campaign against a leader or a candidate that has had no time",
)
.needed();
/// > By convention the timer also restarts when the peer grants a vote, which gives that candidate time to
/// > win.
const GRANT_RESETS_TIMER: Convention = Convention::new(
    "2a-election.md#timers",
    "a peer that grants a vote restarts its election timer",
    "the voter could campaign before the winner has sent its first heartbeat",
)
.owned_by("2aa::given_vote_restarts_the_wait");
/// > The peer stops being the leader.
const STEP_DOWN_RESETS_TIMER: Scoped = Promise::new(
    "2a-election.md#timers",
    "the election timer restarts when a leader steps down",
    "the old leader could campaign before its successor has sent a heartbeat",
)
.owned_by("2aa::new_leader_restarts_the_wait");
/// > No other message of the current term or an older one may restart it.
const TIMER_KEEPS_RUNNING: Scoped = Promise::new(
    "2a-election.md#timers",
    "a response, a rejected vote request or a message of an older term does not restart the election timer",
    "such messages could keep a group without a leader forever",
)
.needed();
/// > A follower that receives nothing from a leader for its election timeout campaigns.
///
/// > A peer that is not a voter of the group never campaigns, and its vote is not counted.
const TIMES_OUT: Scoped = Promise::new(
    "2a-election.md#timers, 2a-election.md#campaign",
    "a voter that receives nothing campaigns within 4 * election_ticks ticks, and a learner never does",
    "a group would stay without a leader, or a learner would depose one",
)
.needed();
/// > It is drawn again for each term, and differently by each peer, even if all peers have the same seed.
const TIMEOUT_REDRAWN: Scoped = Promise::new(
    "2a-election.md#timers",
    "the election timeout is drawn again for each term, also if the peer learns of the term from a leader",
    "two followers that once drew the same timeout would split the votes after every failure of a leader",
)
.owned_by("2aa::timeout_is_random");
/// > To campaign, a peer enters the next term, votes for itself, and sends a vote request to every other
/// > voter.
const REQUESTS_VOTES: Scoped = Promise::new(
    "2a-election.md#campaign",
    "every campaign enters the next term and asks every other voter",
    "a candidate that could win would not",
)
.needed();
/// > It wins with a majority of all voters, not merely of those that responded. In a group of one, its own
/// > vote is a majority.
///
/// > A single rejection does not end the campaign while a majority is still possible.
const MAJORITY_ELECTS: Scoped = Promise::new(
    "2a-election.md#campaign",
    "a candidate wins once a majority of the voters has granted its vote, whatever the other peers respond",
    "the group would have no leader",
)
.needed();
/// > A leader sends `MsgHeartbeat` to every other member every `heartbeat_ticks`, and immediately on the
/// > local message `MsgBeat`. Only leaders send heartbeats.
const SENDS_HEARTBEATS: Scoped = Promise::new(
    "2a-election.md#heartbeats",
    "a leader, and no other peer, sends every other member a heartbeat in each interval and on MsgBeat",
    "followers would campaign against a healthy leader",
)
.needed();
/// > It leads until it sees a higher term, even if it receives no messages.
const STAYS_LEADER: Scoped = Promise::new(
    "2a-election.md#roles",
    "without check-quorum, ticks never end a leadership",
    "a short outage of the network would cost an election, although check-quorum is off",
)
.owned_by("2aa::leader_stays_leader");

/// Delivers `message`, handles all `Ready`s, and checks the peer's term, role and vote. Returns all messages
/// that the peer has sent, including those that were pending.
pub fn deliver_and_check(peer: &mut Driver, message: &Message) -> Check<Vec<Message>> {
    let before = peer.status();
    peer.step(message)?;
    peer.handle_readys()?;
    let (after, sent, kind) = (peer.status(), peer.take_messages(), message.msg_type());
    let describe = || format!("now {}; it sent {}", peer.describe(), msg::describe_all(&sent));
    let responses = || sent.iter().filter(|sent| sent.to == message.from && sent.term == after.term);
    if message.term < before.term {
        return Ok(sent);
    }
    // With check-quorum, a peer may ignore vote requests.
    if kind == MsgRequestVote && peer.config.check_quorum {
        return Ok(sent);
    }
    let leader = if is_from_leader(kind) { message.from } else { NONE };
    let is_follower = (after.term, after.role, after.leader_id) == (message.term, Role::Follower, leader);
    if message.term > before.term {
        ensure!(HIGHER_TERM, is_follower, "{}", describe());
    } else if is_from_leader(kind) {
        ensure!(FOLLOWS_LEADER, is_follower, "{}", describe());
    } else if before.role != Role::Candidate || kind != MsgRequestVoteResponse {
        // A voter may forget the leader until that leader's next message.
        let keeps_leader =
            after.leader_id == before.leader_id || (kind == MsgRequestVote && after.leader_id == NONE);
        ensure!(KEEPS_ROLE, after.role == before.role && keeps_leader, "{}", describe());
    }
    if kind == MsgRequestVote {
        let mut votes = responses().filter(|sent| msg::is(sent, MsgRequestVoteResponse));
        let is_due = deserves_vote(&before, message);
        ensure!(GRANTS_VOTE, !is_due || votes.any(|vote| !vote.reject), "{}", describe());
    }
    if kind == MsgHeartbeat {
        let mut heartbeat_responses =
            responses().filter(|sent| msg::is(sent, MsgHeartbeatResponse)).peekable();
        ensure!(HEARTBEAT, heartbeat_responses.peek().is_some(), "{}", describe());
        ensure!(
            CONTEXT,
            !Config::EXTENSIONS || heartbeat_responses.any(|beat| beat.context == message.context),
            "{}",
            describe()
        );
    }
    Ok(sent)
}

fn deserves_vote(voter: &Status, request: &Message) -> bool {
    let can_vote = voter.leader_id == NONE && voter.vote == NONE;
    (request.term > voter.term || can_vote) && at(request.index, request.log_term) >= voter.last
}

/// Ticks a copy of `peer` at most `ticks` times, and returns the tick at which it campaigns.
fn ticks_until_campaign(peer: &Driver, ticks: u32) -> Option<u32> {
    let (mut core, term) = (peer.core().clone(), peer.status().term);
    (1..=ticks).find(|_| {
        core.tick();
        core.status().term > term
    })
}

/// Delivers each of `messages` one tick before the shortest election timeout, and checks when the peer then
/// campaigns. The timer of `state` must have just restarted.
pub fn check_timer_resets(state: &Driver, messages: &[Message]) -> Check {
    if !state.is_voter(ID) {
        return Ok(());
    }
    let timeout = state.config.election_ticks;
    let mut state = state.clone();
    let before = state.status();
    state.tick(timeout - 1)?;
    ensure!(TIMER_RESETS, state.status().term == before.term, "now {}", state.describe());
    messages.iter().try_for_each(|message| {
        state.check_on_copy(|peer| {
            let sent = deliver_and_check(peer, message)?;
            let after = peer.status();
            let grants = sent.iter().any(|sent| msg::is(sent, MsgRequestVoteResponse) && !sent.reject);
            let is_deposed = before.role == Role::Leader && after.role != Role::Leader;
            let is_new_vote = grants && (after.term, after.vote) != (before.term, before.vote);
            let is_leader_message = is_from_leader(message.msg_type()) && message.term >= before.term;
            if is_leader_message || is_deposed || is_new_vote {
                let ticks = ticks_until_campaign(peer, timeout - 1);
                let observed = format!("peer {ID} campaigns {} ticks later", ticks.unwrap_or(0));
                if is_leader_message || is_deposed {
                    ensure!(
                        if is_leader_message { TIMER_RESETS } else { STEP_DOWN_RESETS_TIMER },
                        ticks.is_none(),
                        "{observed}"
                    );
                } else {
                    advise!(
                        GRANT_RESETS_TIMER,
                        ticks.is_none(),
                        "after {}, {observed}",
                        msg::describe(message)
                    );
                }
            } else if !grants && after == before && after.role != Role::Leader {
                let baseline_ticks = ticks_until_campaign(&state, timeout_ticks_max(timeout));
                // A peer may draw its timeout again without restarting the timer.
                let ticks = baseline_ticks.unwrap_or(0).max(timeout + 2);
                ensure!(
                    TIMER_KEEPS_RUNNING,
                    ticks_until_campaign(peer, ticks).is_some(),
                    "peer {ID} has not campaigned {ticks} ticks later"
                );
            }
            Ok(())
        })
    })
}

/// Checks that a follower's election timeout varies over the terms that it learns of from heartbeats.
pub fn check_timeout_varies() -> Check {
    const TERMS: Term = 30;
    let mut peer = Driver::start(CoreApi::Bare, Config::new(ID), Disk::new(&[1, 2, 3]))?;
    let mut timeouts = BTreeSet::new();
    for term in 1..=TERMS {
        deliver_and_check(&mut peer, &msg::heartbeat(2, ID, term, 0))?;
        timeouts.insert(ticks_until_campaign(&peer, timeout_ticks_max(peer.config.election_ticks) + 1));
    }
    ensure!(
        TIMEOUT_REDRAWN,
        timeouts.len() > 1,
        "peer {ID} had the same election timeout in all {TERMS} terms"
    );
    Ok(())
}

/// Checks what a peer does on ticks, on `MsgBeat`, and when it is told to campaign.
pub fn check_ticks_and_local_messages(state: &Driver) -> Check {
    // A peer may wait until its snapshot is reported as applied.
    if state.status().applied + 1 < state.status().first_index {
        return Ok(());
    }
    let (is_leader, is_voter) = (state.is_leader(), state.is_voter(ID));
    let Config { election_ticks, heartbeat_ticks, .. } = state.config;
    if is_leader {
        state.check_on_copy(|peer| {
            for _ in 0..2 * election_ticks / heartbeat_ticks {
                peer.tick(heartbeat_ticks)?;
                ensure!(STAYS_LEADER, peer.is_leader(), "now {}", peer.describe());
                if !peer.is_leader() {
                    break;
                }
                check_heartbeats(peer, true)?;
            }
            Ok(())
        })?;
    } else if state.is_settled {
        let ticks = timeout_ticks_max(election_ticks) + 1;
        let campaigns = ticks_until_campaign(state, ticks).is_some();
        let verb = if campaigns { "campaigns" } else { "does not campaign" };
        ensure!(TIMES_OUT, campaigns == is_voter, "peer {ID} {verb} within {ticks} ticks");
    }
    // With check-quorum, a peer may have to wait before it campaigns.
    if is_voter && !is_leader && !state.config.check_quorum {
        state.check_on_copy(campaign)?;
    }
    // `RawNode` has no call for `MsgBeat`.
    if state.api == CoreApi::Raw {
        return Ok(());
    }
    state.check_on_copy(|peer| {
        peer.step(&msg::local(MsgBeat, ID))?;
        peer.handle_readys()?;
        check_heartbeats(peer, is_leader)
    })
}

/// Checks that every other member has been sent a heartbeat if `is_due`, and that none has otherwise.
fn check_heartbeats(peer: &mut Driver, is_due: bool) -> Check {
    let (sent, ConfState { voters, learners }) = (peer.take_messages(), peer.core().conf_state());
    for member in voters.into_iter().chain(learners).filter(|&member| member != ID) {
        let is_sent = sent.iter().any(|sent| sent.to == member && msg::is(sent, MsgHeartbeat));
        ensure!(
            SENDS_HEARTBEATS,
            is_sent == is_due,
            "{}; it sent {}",
            peer.describe(),
            msg::describe_all(&sent)
        );
    }
    Ok(())
}

/// Tells the peer to campaign, and checks that it asks all other voters. Leaves the requests to be taken.
pub fn campaign(peer: &mut Driver) -> Check {
    let term = peer.status().term + 1;
    drop(peer.call("is told to campaign", Input::Campaign)?);
    peer.handle_readys()?;
    let has_request_to = |voter: PeerId| {
        voter == ID
            || peer
                .sent
                .iter()
                .any(|sent| msg::is(sent, MsgRequestVote) && (sent.to, sent.term) == (voter, term))
    };
    let asks_all_voters =
        peer.status().term == term && peer.core().conf_state().voters.into_iter().all(has_request_to);
    ensure!(
        REQUESTS_VOTES,
        asks_all_voters,
        "now {}; it sent {}",
        peer.describe(),
        msg::describe_all(&peer.sent)
    );
    Ok(())
}

/// Makes the peer campaign and win. Leaves its first `Ready` as a leader to be taken.
pub fn win_election(peer: &mut Driver) -> Check {
    campaign(peer).and_then(|()| grant_votes(peer))
}

/// Grants a candidate the votes of the smallest majority.
pub fn grant_votes(peer: &mut Driver) -> Check {
    let (term, voters) = (peer.status().term, peer.core().conf_state().voters);
    for &voter in &voters[1..=voters.len() / 2] {
        peer.step(&msg::grant(voter, ID, term))?;
    }
    ensure!(MAJORITY_ELECTS, peer.is_leader(), "now {}", peer.describe());
    Ok(())
}

/// Part 2aa: counts votes in groups of up to five voters with two learners, in a first and a second campaign.
/// The learners respond first, then as many voters reject as can without deciding, and each response is
/// duplicated.
pub fn votes_are_counted() -> Check {
    let mut single_voter = Setup::bare(ID, 1).learners(&[8, 9]).start()?;
    single_voter.campaign()?;
    ensure!(MAJORITY_ELECTS, single_voter.role() == Role::Leader, "now {}", single_voter.describe());
    for (size, learners_reject) in (2..=5).flat_map(|size| [(size, false), (size, true)]) {
        let members = ConfState { voters: (1..=size).collect(), learners: vec![8, 9] };
        let mut peer = Driver::start(CoreApi::Bare, Config::new(ID), Disk::with_conf_state(members))?;
        let rejections = (size - 1) / 2;
        for is_first in [true, false] {
            campaign(&mut peer)?;
            let term = peer.status().term;
            let learners = [8, 9].map(|from| (from, learners_reject));
            // The voters that reject in the first campaign grant their votes in the second.
            let order: Vec<PeerId> = if is_first { (2..=size).collect() } else { (2..=size).rev().collect() };
            let voters = order.into_iter().zip(0..).map(|(from, nth)| (from, nth < rejections));
            for (from, reject) in learners.into_iter().chain(voters) {
                for _ in 0..2 {
                    deliver_and_check(&mut peer, &Message { reject, ..msg::grant(from, ID, term) })?;
                }
            }
            ensure!(MAJORITY_ELECTS, peer.is_leader(), "now {}", peer.describe());
            peer.restart()?;
        }
    }
    Ok(())
}
