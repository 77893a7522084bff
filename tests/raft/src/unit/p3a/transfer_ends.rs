//! Tests of how a leader transfer ends: with a new leader, a timeout or the target's removal.

use raft::{Config, NONE, Role};

use super::leader;
use super::members::SMALLER_QUORUM_COMMITS;
use crate::unit::fixture::{ELECTION, Mode, Setup};
use crate::unit::model_follower::ModelFollower;
use crate::unit::net::Net;
use crate::unit::{Check, Convention, Promise, advise, ensure, msg};

/// > A full election timeout has passed since the request.
///
/// > The leader aborts the transfer, and accepts proposals again.
const ABORTS_ON_TIMEOUT: Promise = Promise::new(
    "thesis §3.10, 3a-membership.md#transfer",
    "if a transfer has not finished after an election timeout, the leader aborts it and accepts proposals \
     again",
    "a dead target would block all writes forever",
);

/// The test transfers to two targets that never respond: one that lags, and one that was sent
/// `MsgTimeoutNow`.
pub fn transfer_is_given_up_after_a_while() -> Check {
    for caught_up in [false, true] {
        let mut peer = leader(3)?;
        peer.propose("a")?;
        if caught_up {
            peer.receive(msg::append_ok(3, 1, 1, 2))?;
        }
        peer.receive(msg::append_ok(2, 1, 1, 2))?;
        peer.call().transfer_leader(3);
        peer.handle_readys()?;
        // Stepping down ends the transfer too.
        if caught_up && peer.role() != Role::Leader {
            continue;
        }
        for _ in 0..2 * ELECTION {
            peer.tick(1)?;
            peer.receive(msg::heartbeat_ok(2, 1, 1))?;
        }
        ensure!(
            ABORTS_ON_TIMEOUT,
            peer.role() == Role::Leader && peer.term() == 1,
            "no peer campaigned; state now: {}",
            peer.describe()
        );
        let transferee = peer.status().transferee;
        let ticks = 2 * ELECTION;
        ensure!(
            ABORTS_ON_TIMEOUT,
            transferee == NONE,
            "a transfer to follower 3, which does not respond, was requested {ticks} ticks ago; the \
             transfer target is {transferee} (0: none)"
        );
        peer.propose("b")?;
        ensure!(
            ABORTS_ON_TIMEOUT,
            peer.answer.is_ok(),
            "a transfer to follower 3, which does not respond, was requested {ticks} ticks ago; a proposal \
             returned {:?}",
            peer.answer
        );
    }
    Ok(())
}

/// > Each transfer gets a full election timeout from its request
const GETS_FULL_TIMEOUT: Convention = Convention::new(
    "thesis §3.10, 3a-membership.md#transfer",
    "a transfer gets a full election timeout from its start, regardless of the leader's timer \
     at that moment",
    "a transfer that starts at the wrong moment would be aborted before the target could respond",
);

/// The test starts a transfer at every possible value of the leader's timer.
pub fn hand_over_has_its_full_time() -> Check {
    for delay_ticks in 0..2 * ELECTION {
        let mut peer = leader(3)?;
        peer.propose("a")?;
        peer.receive(msg::append_ok(2, 1, 1, 2))?;
        peer.tick(delay_ticks)?;
        peer.call().transfer_leader(3);
        peer.handle_readys()?;
        peer.tick(ELECTION / 2)?;
        let transferee = peer.status().transferee;
        let name = format!(
            "a transfer to follower 3 was requested {delay_ticks} ticks into the term; {} ticks later",
            ELECTION / 2
        );
        advise!(GETS_FULL_TIMEOUT, transferee == 3, "{name}, the transfer target is {transferee} (0: none)");
    }
    replacing_transfer_gets_a_full_timeout()
}

/// Replaces a transfer shortly before it times out.
fn replacing_transfer_gets_a_full_timeout() -> Check {
    let (first_ticks, second_ticks) = (ELECTION - 2, ELECTION / 2);
    let mut peer = leader(3)?;
    peer.propose("a")?;
    for (target, ticks) in [(2, first_ticks), (3, second_ticks)] {
        peer.call().transfer_leader(target);
        peer.handle_readys()?;
        if peer.status().transferee != target {
            // `second_target_replaces_the_first` checks that convention.
            return Ok(());
        }
        peer.tick(ticks)?;
    }
    let transferee = peer.status().transferee;
    advise!(
        GETS_FULL_TIMEOUT,
        transferee == 3,
        "a transfer to follower 3 replaced one that was {first_ticks} ticks old; {second_ticks} ticks later, \
         the transfer target is {transferee} (0: none) instead of 3"
    );
    Ok(())
}

/// > A repeated request for the same transferee is ignored, and does not extend the timeout.
const REPEAT_KEEPS_DEADLINE: Promise = Promise::new(
    "thesis §3.10, 3a-membership.md#transfer",
    "a repeated request for the same target changes nothing: the transfer still times out at its original \
     deadline",
    "a caller that keeps retrying would prevent the group from ever accepting a write",
);

/// The test repeats the transfer request every few ticks, for a target that does not respond.
pub fn repeated_request_prolongs_nothing() -> Check {
    for interval in [1, 3] {
        let mut peer = leader(3)?;
        peer.propose("a")?;
        peer.receive(msg::append_ok(2, 1, 1, 2))?;
        let mut is_aborted = false;
        for tick in 0..2 * ELECTION {
            if tick % interval == 0 {
                peer.call().transfer_leader(3);
                peer.handle_readys()?;
            }
            peer.tick(1)?;
            is_aborted |= peer.status().transferee == NONE;
        }
        let ticks = 2 * ELECTION;
        let name = format!(
            "a transfer to follower 3, which does not respond, was requested every {interval} ticks for \
             {ticks} ticks"
        );
        ensure!(REPEAT_KEEPS_DEADLINE, is_aborted, "{name}; the transfer never ended");
    }
    Ok(())
}

/// > The removal of the transferee aborts the transfer
const TARGET_REMOVAL_ABORTS: Convention = Convention::new(
    "thesis §3.10, §4.2, 3a-membership.md#transfer",
    "a transfer is aborted if its target is removed from the group",
    "the leader would reject writes for up to an election timeout, for a transfer that cannot succeed",
);

/// The test starts a transfer while the target's removal is pending.
pub fn transfer_ends_when_the_target_is_removed() -> Check {
    let mut peer = leader(3)?;
    peer.propose_conf_change(&msg::remove(3))?;
    peer.call().transfer_leader(3);
    peer.handle_readys()?;
    peer.receive(msg::append_ok(2, 1, 1, 2))?;
    let (transferee, members) = (peer.status().transferee, peer.core.conf_state().voters);
    advise!(
        TARGET_REMOVAL_ABORTS,
        members == [1, 2] && transferee == NONE,
        "the transfer target 3 was removed; the members are {members:?}, and the leader's \
         Status::transferee is {transferee}"
    );
    peer.propose("a")?;
    advise!(
        TARGET_REMOVAL_ABORTS,
        peer.answer.is_ok(),
        "the transfer target 3 was removed; a proposal returned {:?}",
        peer.answer
    );
    removal_of_the_target_commits()
}

/// Removes the transfer target from a group of two, while only the leader has the last entry.
fn removal_of_the_target_commits() -> Check {
    let mut peer = leader(2)?;
    peer.propose_conf_change(&msg::remove(2))?;
    peer.propose("a")?;
    peer.call().transfer_leader(2);
    peer.handle_readys()?;
    peer.receive(msg::append_ok(2, 1, 1, 2))?;
    peer.tick(1)?;
    let commit = peer.commit();
    ensure!(
        SMALLER_QUORUM_COMMITS,
        commit == 3,
        "the transfer target 2 was removed, so leader 1 is the only voter, and it has entry 3; the commit \
         index is {commit} instead of 3"
    );
    Ok(())
}

/// > If it is elected again later, it starts without a transfer.
const NOT_RESUMED_IN_NEW_TERM: Promise = Promise::new(
    "thesis §3.10, 3a-membership.md#transfer",
    "a re-elected leader does not resume a transfer from an earlier term",
    "the leader would reject writes from the start of its new term",
);

/// The test deposes a leader during a transfer, then elects it again.
pub fn next_leadership_starts_without_a_transfer() -> Check {
    let mut peer = leader(3)?;
    peer.call().transfer_leader(3);
    peer.handle_readys()?;
    peer.receive(msg::heartbeat(2, 1, 2, 1))?;
    peer.win_election()?;
    let transferee = peer.status().transferee;
    ensure!(
        NOT_RESUMED_IN_NEW_TERM,
        transferee == NONE,
        "the leader was re-elected in term 3; it should have no transfer in progress, but its transfer \
         target is {transferee}"
    );
    peer.propose("a")?;
    ensure!(
        NOT_RESUMED_IN_NEW_TERM,
        peer.answer.is_ok(),
        "the leader was re-elected in term 3; a proposal returned {:?}",
        peer.answer
    );
    Ok(())
}

/// > On `MsgTimeoutNow`, the transferee campaigns without waiting for its election timeout. It normally wins,
/// > because its log is up to date and no other peer is campaigning yet.
///
/// > It replicates its log until the transferee has all of it, using a snapshot if necessary.
const TARGET_BECOMES_LEADER: Promise = Promise::new(
    "thesis §3.10, 3a-membership.md#transfer",
    "in a healthy group the target leads the next term without any timeout, and nothing is lost",
    "moving a leader would cost an outage",
);

/// > A leader transfer overrides the wait. The transferee campaigns without a pre-vote, and marks its vote
/// > requests in `context`, so that the voters handle them.
const OVERRIDES_LEASE: Promise = Promise::new(
    "thesis §4.2.3, 2a-extensions.md#check-quorum",
    "with check-quorum, a transfer's campaign needs no pre-vote, and wins although the voters have just \
     heard from their leader",
    "leadership could not be transferred in a healthy group",
);

/// The test transfers leadership to a peer and back, and then to a peer that missed entries.
///
/// With check-quorum, a peer normally rejects vote requests shortly after it has heard from a leader. The
/// test never ticks the followers, so it also shows that a transfer overrides this rule.
pub fn leadership_moves_to_the_target() -> Check {
    Mode::ALL
        .into_iter()
        .filter(|&mode| Config::EXTENSIONS || mode == Mode::Plain)
        .try_for_each(check_transfer_in_mode)
}

fn check_transfer_in_mode(mode: Mode) -> Check {
    let mut net = Net::start((1..=3).map(|id| Setup::raw(id, 3).mode(mode)))?;
    let promise = if mode == Mode::Plain { TARGET_BECOMES_LEADER } else { OVERRIDES_LEASE };
    net.elect_in_any_mode(1)?;
    net.propose(1, "a")?;
    net.run_heartbeats(1, 1)?;
    for (from, to) in [(1, 3), (3, 1), (1, 2)] {
        let term = net.peer(from).term();
        net.peer(from).call().transfer_leader(to);
        net.peer(from).handle_readys()?;
        net.settle()?;
        let is_transferred = net.leaders() == [to] && net.peer(to).term() == term + 1;
        ensure!(
            promise,
            is_transferred,
            "in mode {mode:?}, member {from} led term {term} and transferred leadership to member {to}; \
             state now: {}",
            net.describe()
        );
        net.propose(to, "b")?;
        net.run_heartbeats(to, 1)?;
        let transferee = net.peer(to).status().transferee;
        ensure!(
            TARGET_BECOMES_LEADER,
            transferee == NONE,
            "member {to} has just become the leader, and should have no transfer in progress, but its \
             transfer target is {transferee}"
        );
    }
    net.isolate(3);
    net.propose(2, "c")?;
    net.heal();
    net.peer(2).call().transfer_leader(3);
    net.peer(2).handle_readys()?;
    net.settle()?;
    net.run_heartbeats(2, 2)?;
    ensure!(
        promise,
        net.leaders() == [3],
        "member 2 was the leader, and was asked for a transfer to member 3, which had missed an \
         entry; state now: {}",
        net.describe()
    );
    net.run_heartbeats(3, 2)?;
    for id in 1..=3 {
        let applied = net.applied_data(id);
        ensure!(
            TARGET_BECOMES_LEADER,
            applied == ["a", "b", "b", "b", "c"],
            "peer {id} applied the commands {applied:?}"
        );
    }
    Ok(())
}

/// > A leader that has sent `MsgTimeoutNow` has no lease for the rest of its term, because the transferee may
/// > act on that message much later.
const NO_LEASE: Promise = Promise::new(
    "thesis §3.10, §6.4.1, 2a-extensions.md#leases",
    "a leader that has sent MsgTimeoutNow has no lease for the rest of its term, even if the transfer is \
     aborted",
    "MsgTimeoutNow may be delayed: two leaders would then serve reads, and one of them would serve stale \
     data",
);

/// The test drops `MsgTimeoutNow` while all followers keep responding to heartbeats.
pub fn order_to_campaign_ends_the_lease() -> Check {
    let mut peer = Setup::raw(1, 3).mode(Mode::Leases).start()?;
    peer.win_election()?;
    let mut models = [ModelFollower::new(2, &[]), ModelFollower::new(3, &[])];
    peer.exchange_for(2, &mut models)?;
    if peer.core.lease_age().is_none() {
        return Ok(()); // An implementation without leases always passes.
    }
    peer.call().transfer_leader(3);
    peer.handle_readys()?;
    for _ in 0..2 * ELECTION {
        peer.tick(1)?;
        peer.exchange_with(&mut models)?;
    }
    let age = peer.core.lease_age();
    ensure!(
        NO_LEASE,
        age.is_none(),
        "the transfer target 3 was sent MsgTimeoutNow and may still campaign, but the leader reports a \
         lease that is {age:?} ticks old"
    );
    Ok(())
}
