//! Tests of leader transfer: which peer is sent `MsgTimeoutNow`, and when.

use std::collections::BTreeSet;

use proto::eraftpb::MessageType::{MsgRequestVote, MsgTimeoutNow, MsgTransferLeader};
use raft::{NONE, PeerId, Role};

use super::leader;
use crate::unit::fixture::{ELECTION, Peer, Setup};
use crate::unit::{Check, Convention, Promise, advise, ensure, msg};

/// Asks `peer` to transfer leadership to `target`, as the application would.
fn request_transfer(peer: &mut Peer, target: PeerId) -> Check {
    peer.call().transfer_leader(target);
    peer.handle_readys()
}

/// > As soon as the transferee is up to date, the leader sends it `MsgTimeoutNow`.
const TIMEOUT_NOW_AT_ONCE: Promise = Promise::new(
    "thesis §3.10, 3a-membership.md#transfer",
    "a transfer target whose log is up to date is sent MsgTimeoutNow immediately",
    "the transfer would be delayed unnecessarily",
);

/// The test requests the transfer in two ways: by calling `transfer_leader` on the leader, and by delivering
/// a forwarded `MsgTransferLeader`.
pub fn caught_up_target_is_told_at_once() -> Check {
    for by_message in [false, true] {
        let mut peer = leader(3)?;
        if by_message {
            peer.receive(msg::transfer(3, 1, 1))?;
        } else {
            request_transfer(&mut peer, 3)?;
        }
        let timeout_nows = peer.take_messages_of_type(MsgTimeoutNow);
        let is_sent_to_target = !timeout_nows.is_empty()
            && timeout_nows.iter().all(|message| (message.to, message.term) == (3, 1));
        ensure!(
            TIMEOUT_NOW_AT_ONCE,
            is_sent_to_target,
            "the transfer target 3 has the whole log; the leader sent {}",
            msg::describe_all(&timeout_nows)
        );
    }
    Ok(())
}

/// > It replicates its log until the transferee has all of it, using a snapshot if necessary.
///
/// > As soon as the transferee is up to date, the leader sends it `MsgTimeoutNow`.
const TARGET_CATCHES_UP_FIRST: Promise = Promise::new(
    "thesis §3.10, 3a-membership.md#transfer",
    "a transfer target is sent MsgTimeoutNow when it has all entries, and not before",
    "the target would lose its election, and the group be without a leader meanwhile",
);

/// The test transfers leadership to a target that lacks one entry.
pub fn lagging_target_catches_up_first() -> Check {
    let mut peer = leader(3)?;
    peer.propose("a")?;
    peer.receive(msg::append_ok(2, 1, 1, 2))?;
    peer.take_messages();
    request_transfer(&mut peer, 3)?;
    let sent = peer.take_messages();
    let sent_text = msg::describe_all(&sent);
    let is_sent_early = !msg::of_kind(&sent, MsgTimeoutNow).is_empty();
    ensure!(
        TARGET_CATCHES_UP_FIRST,
        !is_sent_early,
        "the transfer target 3 is known to have 1 of 2 entries; the leader sent {sent_text}"
    );
    peer.receive(msg::append_ok(2, 1, 1, 2))?;
    peer.receive(msg::append_ok(3, 1, 1, 1))?;
    let early_messages = peer.take_messages_of_type(MsgTimeoutNow);
    ensure!(
        TARGET_CATCHES_UP_FIRST,
        early_messages.is_empty(),
        "the transfer target still has only 1 of 2 entries; the leader sent {}",
        msg::describe_all(&early_messages)
    );
    peer.receive(msg::append_ok(3, 1, 1, 2))?;
    let timeout_nows = peer.take_messages_of_type(MsgTimeoutNow);
    let is_sent_to_target = !timeout_nows.is_empty() && timeout_nows.iter().all(|message| message.to == 3);
    ensure!(
        TARGET_CATCHES_UP_FIRST,
        is_sent_to_target,
        "the transfer target 3 now has both entries; the leader sent {}",
        msg::describe_all(&timeout_nows)
    );
    Ok(())
}

/// > It stops accepting proposals, so that its log no longer grows.
///
/// > The group accepts no writes during a transfer, so the transfer must not last forever.
const NO_PROPOSALS: Promise = Promise::new(
    "thesis §3.10, 3a-membership.md#transfer",
    "a leader rejects proposals during a transfer, while the target catches up",
    "new entries would make the target's log stale again: under load the transfer never ends",
);
/// > After sending `MsgTimeoutNow`, the leader stays the leader and still rejects proposals
const STAYS_LEADER: Convention = Convention::new(
    "3a-membership.md#transfer",
    "a leader that has sent MsgTimeoutNow keeps leading and rejecting proposals until the \
     transfer ends",
    "a lost MsgTimeoutNow would cost an election, or a new entry would make the target lose its own",
);

/// The test proposes during a transfer to a lagging target, and to one that was already sent `MsgTimeoutNow`.
pub fn no_proposals_during_a_transfer() -> Check {
    let mut peer = leader(3)?;
    peer.propose("a")?;
    peer.receive(msg::append_ok(2, 1, 1, 2))?;
    request_transfer(&mut peer, 3)?;
    let accepted = accepted_proposal(&mut peer)?;
    ensure!(
        NO_PROPOSALS,
        accepted.is_none(),
        "the transfer target 3 is catching up; {}",
        accepted.unwrap_or_default()
    );
    peer.receive(msg::append_ok(3, 1, 1, 2))?;
    if peer.role() != Role::Leader {
        STAYS_LEADER.note(format!("the target 3 has not campaigned yet, but {}", peer.describe()));
    } else if let Some(accepted) = accepted_proposal(&mut peer)? {
        STAYS_LEADER.note(format!("the transfer target 3 was sent MsgTimeoutNow; {accepted}"));
    }
    Ok(())
}

/// Proposes a command and then a membership change, and describes the first that `peer` does not reject.
fn accepted_proposal(peer: &mut Peer) -> Check<Option<String>> {
    let before = peer.status().last.index;
    let describe = |peer: &Peer, description: &str| {
        let last = peer.status().last.index;
        (peer.answer.is_ok() || last != before).then(|| {
            format!("proposing {description} returned {:?}, and the last index is {last}", peer.answer)
        })
    };
    peer.propose("b")?;
    if let Some(accepted) = describe(peer, "a command") {
        return Ok(Some(accepted));
    }
    peer.propose_conf_change(&msg::add(4))?;
    Ok(describe(peer, "a membership change"))
}

/// > A request for another voter replaces the transfer
const REPLACED: Convention = Convention::new(
    "3a-membership.md#transfer",
    "a second transfer request with another target replaces the first",
    "the scheduler would have to wait for an election timeout before it can correct its choice",
);

/// > As soon as the transferee is up to date, the leader sends it `MsgTimeoutNow`.
const ONE_TARGET: Promise = Promise::new(
    "3a-membership.md#transfer",
    "only the current transfer target is sent MsgTimeoutNow",
    "two targets would campaign against each other",
);

/// The test requests a transfer to a lagging peer, then to one that is up to date.
pub fn second_target_replaces_the_first() -> Check {
    let mut peer = leader(3)?;
    peer.propose("a")?;
    peer.receive(msg::append_ok(2, 1, 1, 2))?;
    request_transfer(&mut peer, 3)?;
    peer.take_messages();
    request_transfer(&mut peer, 2)?;
    let timeout_nows = peer.take_messages_of_type(MsgTimeoutNow);
    let is_sent_to_target = !timeout_nows.is_empty() && timeout_nows.iter().all(|message| message.to == 2);
    let is_replaced = advise!(
        REPLACED,
        is_sent_to_target,
        "a transfer to the lagging follower 3 was requested, and then one to the up-to-date follower 2; the \
         leader sent {}",
        msg::describe_all(&timeout_nows)
    );
    peer.receive(msg::append_ok(3, 1, 1, 2))?;
    let timeout_nows = peer.take_messages_of_type(MsgTimeoutNow);
    let first = timeout_nows.iter().any(|message| message.to == 3);
    ensure!(
        ONE_TARGET,
        !(is_replaced && first),
        "follower 2 replaced follower 3 as the transfer target, and then follower 3 caught up; the leader \
         sent {}",
        msg::describe_all(&timeout_nows)
    );
    Ok(())
}

/// > A request that names a learner, a non-member or the leader itself starts no transfer.
const INVALID_TARGET_IGNORED: Promise = Promise::new(
    "3a-membership.md#transfer",
    "a transfer to the leader itself, or to a peer that is not a voter, does nothing: the leader goes on \
     taking proposals",
    "the group would reject writes, waiting for a transfer that cannot succeed",
);

pub fn transfer_to_self_or_stranger_does_nothing() -> Check {
    for target in [1, 4, 9, NONE] {
        let mut peer = Setup::raw(1, 3).learners(&[4]).leader()?;
        for member in 2..=4 {
            peer.receive(msg::append_ok(member, 1, 1, 1))?;
        }
        request_transfer(&mut peer, target)?;
        let timeout_nows = peer.take_messages_of_type(MsgTimeoutNow);
        ensure!(
            INVALID_TARGET_IGNORED,
            timeout_nows.is_empty(),
            "a transfer to {target} was requested; the leader sent {}",
            msg::describe_all(&timeout_nows)
        );
        peer.propose("a")?;
        ensure!(
            INVALID_TARGET_IGNORED,
            peer.answer.is_ok(),
            "a transfer to {target} was requested; then a proposal returned {:?}",
            peer.answer
        );
        ensure!(
            INVALID_TARGET_IGNORED,
            peer.role() == Role::Leader,
            "a transfer to {target} was requested; state now: {}",
            peer.describe()
        );
    }
    Ok(())
}

/// > A follower forwards the request to its leader, so that the application can ask any peer.
const FORWARDED: Convention = Convention::new(
    "3a-membership.md#transfer",
    "a follower forwards a transfer request to its leader, with its own term",
    "the application would have to find the leader before it can request a transfer",
);

/// > A peer that forwards the request must not change `from`
const SAME_TARGET: Promise = Promise::new(
    "3a-membership.md#transfer",
    "a forwarded transfer request has the target's id in its `from` field",
    "the leadership would move to the wrong peer",
);

/// > Only `MsgTimeoutNow` makes the transferee campaign, never the request itself.
const NO_CAMPAIGN: Promise = Promise::new(
    "3a-membership.md#transfer",
    "a transfer request does not make a follower campaign",
    "a follower that lacks entries would depose the leader, and then lose its election",
);

/// > and drops the request if it knows no leader.
const NO_LEADER: Promise = Promise::new(
    "3a-membership.md#transfer",
    "a follower that knows no leader drops a transfer request",
    "the message would be addressed to a peer that does not exist",
);

/// > No other message of the current term or an older one may restart it.
const REQUEST_KEEPS_TIMER: Promise = Promise::new(
    "§5.2, 2a-election.md#timers",
    "a transfer request does not restart a follower's election timer",
    "a caller that keeps retrying would stop the group from replacing a failed leader",
);

/// Tests what a follower does when its application requests a leader transfer. The target is either the follower
/// itself or a third peer.
pub fn follower_passes_the_request_on() -> Check {
    for target in [1, 3] {
        let mut peer = Setup::raw(1, 3).hard(4, NONE, 0).start()?;
        peer.receive(msg::heartbeat(2, 1, 4, 0))?;
        peer.take_messages();
        request_transfer(&mut peer, target)?;
        let context = format!("a follower of leader 2 in term 4 was asked for a transfer to {target}");
        let is_follower = (peer.role(), peer.term()) == (Role::Follower, 4);
        ensure!(NO_CAMPAIGN, is_follower, "{context}; now {}", peer.describe());
        let sent = peer.take_messages_of_type(MsgTransferLeader);
        let observed = format!("{context}; it sent {}", msg::describe_all(&sent));
        ensure!(SAME_TARGET, sent.iter().all(|request| request.from == target), "{observed}");
        advise!(FORWARDED, sent.iter().any(|request| (request.to, request.term) == (2, 4)), "{observed}");
    }
    let mut peer = Setup::raw(1, 3).hard(4, NONE, 0).start()?;
    peer.receive(msg::heartbeat(2, 1, 4, 0))?;
    for _ in 0..10 * ELECTION {
        request_transfer(&mut peer, 3)?;
        peer.tick(1)?;
    }
    let campaigns = !peer.take_messages_of_type(MsgRequestVote).is_empty();
    let idle_ticks = 10 * ELECTION;
    ensure!(
        REQUEST_KEEPS_TIMER,
        campaigns,
        "the follower received only transfer requests for {idle_ticks} ticks, and nothing from its leader; \
         state now: {}",
        peer.describe()
    );
    let mut peer = Setup::raw(1, 3).hard(4, NONE, 0).start()?;
    request_transfer(&mut peer, 3)?;
    let sent = peer.take_messages();
    ensure!(
        NO_LEADER,
        sent.is_empty(),
        "the follower knows no leader, but sent {}",
        msg::describe_all(&sent)
    );
    Ok(())
}

/// > On `MsgTimeoutNow`, the transferee campaigns without waiting for its election timeout.
const CAMPAIGNS: Promise = Promise::new(
    "thesis §3.10, 3a-membership.md#transfer",
    "MsgTimeoutNow makes a follower campaign at once, though it has just heard from its leader",
    "the transfer would wait for an election timeout that never comes while the leader lives",
);

/// The test delivers `MsgTimeoutNow` right after a heartbeat.
pub fn timeout_now_starts_a_campaign() -> Check {
    let mut peer = Setup::raw(1, 3).hard(4, NONE, 0).start()?;
    peer.receive(msg::heartbeat(2, 1, 4, 0))?;
    peer.take_messages();
    peer.receive(msg::timeout_now(2, 1, 4))?;
    let status = peer.status();
    let is_candidate = status.role == Role::Candidate && (status.term, status.vote) == (5, 1);
    ensure!(
        CAMPAIGNS,
        is_candidate,
        "leader 2 of term 4 sent the follower MsgTimeoutNow; state now: {}",
        peer.describe()
    );
    let requests = peer.take_messages_of_type(MsgRequestVote);
    let voters: BTreeSet<PeerId> = requests.iter().map(|request| request.to).collect();
    ensure!(
        CAMPAIGNS,
        voters == [2, 3].into(),
        "the new candidate should request votes from members 2 and 3, but sent {}",
        msg::describe_all(&requests)
    );
    Ok(())
}

/// > A peer ignores `MsgTimeoutNow` if the message is from an older term, or if the peer is not a voter.
const STALE_TIMEOUT_NOW_IGNORED: Promise = Promise::new(
    "§5.1, thesis §3.10, 3a-membership.md#transfer",
    "MsgTimeoutNow of an older term, or for a peer that is not a member (any more), starts no campaign",
    "a message that comes late would disturb a healthy group",
);

/// The test delivers `MsgTimeoutNow` with an older term, and to a removed peer.
pub fn old_or_misdirected_order_is_ignored() -> Check {
    let mut peer = Setup::raw(1, 3).hard(4, NONE, 0).start()?;
    peer.receive(msg::heartbeat(2, 1, 4, 0))?;
    peer.receive(msg::timeout_now(3, 1, 3))?;
    let is_follower = peer.role() == Role::Follower && peer.term() == 4 && peer.status().leader_id == 2;
    ensure!(
        STALE_TIMEOUT_NOW_IGNORED,
        is_follower,
        "in term 4, the peer received a MsgTimeoutNow of term 3; state now: {}",
        peer.describe()
    );
    let mut peer = Setup::raw(1, 3).voters(&[2, 3, 4]).hard(4, NONE, 0).start()?;
    peer.receive(msg::heartbeat(2, 1, 4, 0))?;
    peer.take_messages();
    peer.receive(msg::timeout_now(2, 1, 4))?;
    let requests = peer.take_messages_of_type(MsgRequestVote);
    let has_not_campaigned = peer.role() == Role::Follower && peer.term() == 4 && requests.is_empty();
    ensure!(
        STALE_TIMEOUT_NOW_IGNORED,
        has_not_campaigned,
        "the receiver 1 is not among the members 2, 3 and 4, and must ignore MsgTimeoutNow; {}; it sent {}",
        peer.describe(),
        msg::describe_all(&requests)
    );
    Ok(())
}
