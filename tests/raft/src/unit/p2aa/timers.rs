//! Tests of the election timer and the heartbeat timer.

use std::collections::BTreeSet;

use proto::eraftpb::MessageType::MsgHeartbeat;
use raft::Role;

use crate::unit::fixture::{ELECTION, HEARTBEAT, Peer, Setup, TIMEOUT_MAX};
use crate::unit::situations::{self, Condition};
use crate::unit::{Check, Convention, Promise, advise, ensure, msg};

/// Number of seeds per test. Each draws different timeouts, so that no test passes by luck.
const SEEDS: u64 = 40;

/// Returns a follower in term 2 that has not voted. `seed` determines its election timeout.
fn follower(seed: u64) -> Check<Peer> {
    Setup::bare(1, 3).hard(2, 0, 0).seed(seed).start()
}

/// > The timeout is random, and must be at least `election_ticks`.
const NO_EARLY_CAMPAIGN: Promise = Promise::new(
    "§5.2, 2a-election.md#timers",
    "a peer that receives no messages waits for at least election_ticks ticks before it campaigns",
    "a shorter timeout deposes a live leader, or elects a second one during its lease",
);
/// > The election timeout is at most `2 * election_ticks`
const TIMEOUT_RANGE: Convention = Convention::new(
    "§5.2, conventions.md#timers",
    "an election timeout is at most 2 * election_ticks ticks",
    "an administrator could not tell from election_ticks how long a failover takes",
);

/// The test measures a peer's first election timeout, and its later timeouts as a candidate without
/// responses.
pub fn timeout_is_in_range() -> Check {
    for seed in 0..SEEDS {
        let mut peer = follower(seed)?;
        for campaign in 1..=5 {
            let ticks = peer.tick_until_campaign()?;
            let name =
                format!("campaign {campaign} with seed {seed} began after {ticks} ticks without a message");
            ensure!(NO_EARLY_CAMPAIGN, ticks >= ELECTION, "{name}; election_ticks is {ELECTION}");
            advise!(TIMEOUT_RANGE, ticks <= 2 * ELECTION, "{name}; election_ticks is {ELECTION}");
        }
    }
    Ok(())
}

/// > The timeout is random, and must be at least `election_ticks`. It is drawn again for each term, and
/// > differently by each peer, even if all peers have the same seed.
///
/// > The seed for the random election timeouts.
const RANDOM: Promise = Promise::new(
    "§5.2, 2a-election.md#timers, raft::config::Config",
    "each peer draws its own random election timeout, and draws again for each election",
    "peers that time out together split the vote, again and again",
);

/// The test compares successive timeouts of one peer, and the timeouts of several peers with the same seed.
pub fn timeout_is_random() -> Check {
    let mut peer = follower(1)?;
    let mut successive_timeouts = BTreeSet::new();
    for _ in 0..50 {
        successive_timeouts.insert(peer.tick_until_campaign()?);
    }
    ensure!(
        RANDOM,
        successive_timeouts.len() >= 4,
        "the timeouts of 50 consecutive elections, in ticks, were {successive_timeouts:?}"
    );
    let mut differing_count = 0;
    for seed in 0..SEEDS {
        let timeouts: Check<BTreeSet<u32>> =
            (1..=5).map(|id| Setup::bare(id, 5).seed(seed).start()?.tick_until_campaign()).collect();
        differing_count += usize::from(timeouts?.len() > 1);
    }
    let is_random = differing_count * 2 > SEEDS as usize;
    ensure!(
        RANDOM,
        is_random,
        "five peers that share an RNG seed should usually draw different timeouts, but did so for only \
         {differing_count} of {SEEDS} seeds"
    );
    let first: Check<BTreeSet<u32>> = (0..SEEDS).map(|seed| follower(seed)?.tick_until_campaign()).collect();
    let first = first?;
    ensure!(
        RANDOM,
        first.len() >= 4,
        "the first timeouts of peer 1 with {SEEDS} different seeds, in ticks, were {first:?}"
    );
    // The spread of the timeouts must grow with `election_ticks`.
    let mut setup = Setup::bare(1, 3);
    setup.config.election_ticks = 10 * ELECTION;
    let mut peer = setup.start()?;
    let drawn_timeouts: Check<BTreeSet<u32>> = (0..20).map(|_| peer.tick_until_campaign()).collect();
    let drawn_timeouts = drawn_timeouts?;
    let spread = drawn_timeouts.last().zip(drawn_timeouts.first()).map_or(0, |(last, first)| last - first);
    ensure!(
        RANDOM,
        spread >= 2 * ELECTION,
        "with election_ticks {}, the timeouts of 20 consecutive elections, in ticks, were {drawn_timeouts:?}",
        10 * ELECTION
    );
    situations::check_timeout_varies()
}

/// > The election timer restarts on these events:
///
/// > The peer receives a heartbeat, an append or a snapshot from the leader of the current term.
const HEARTBEAT_RESETS_TIMER: Promise = Promise::new(
    "§5.2, 2a-election.md#timers",
    "a follower stays a follower as long as it hears from its leader: each heartbeat resets its election \
     timer",
    "followers would depose a healthy leader",
);

/// The test delivers each heartbeat just before the shortest possible timeout.
pub fn heartbeat_restarts_the_wait() -> Check {
    for seed in 0..SEEDS {
        let mut peer = follower(seed)?;
        for _ in 0..6 {
            peer.receive(msg::heartbeat(2, 1, 2, 0))?;
            peer.tick(ELECTION - 1)?;
            let is_still_follower = peer.role() == Role::Follower && peer.term() == 2;
            ensure!(
                HEARTBEAT_RESETS_TIMER,
                is_still_follower,
                "the last heartbeat arrived {} ticks ago; state now: {}",
                ELECTION - 1,
                peer.describe()
            );
        }
        peer.receive(msg::heartbeat(2, 1, 2, 0))?;
        let ticks = peer.tick_until_campaign()?;
        ensure!(
            HEARTBEAT_RESETS_TIMER,
            ticks >= ELECTION,
            "the follower campaigned {ticks} ticks after a heartbeat"
        );
    }
    Ok(())
}

/// > The election timer restarts on these events:
///
/// > The peer receives a heartbeat, an append or a snapshot from the leader of the current term.
const NEW_LEADER_RESETS_TIMER: Promise = Promise::new(
    "§5.2, 2a-election.md#timers",
    "a message from the leader of a new term resets the receiver's election timer",
    "a newly elected leader would be deposed by a peer whose timer was still running from the previous term",
);

/// The test delivers a new leader's heartbeat to a follower and to a candidate, just before they could time
/// out.
pub fn new_leader_restarts_the_wait() -> Check {
    for seed in 0..SEEDS {
        for campaigned in [false, true] {
            let mut peer = follower(seed)?;
            if campaigned {
                peer.campaign()?;
            }
            peer.tick(ELECTION - 1)?;
            peer.receive(msg::heartbeat(3, 1, 3, 0))?;
            peer.tick(ELECTION - 1)?;
            let is_still_follower = peer.role() == Role::Follower && peer.term() == 3;
            let ticks = ELECTION - 1;
            ensure!(
                NEW_LEADER_RESETS_TIMER,
                is_still_follower,
                "a heartbeat of term 3 from leader 3 arrived only {ticks} ticks ago; state now: {}",
                peer.describe()
            );
        }
    }
    situations::only_owned(|| situations::check_election_timers(situations::CAMPAIGNERS))
}

/// > By convention the timer also restarts when the peer grants a vote, which gives that candidate time to
/// > win.
const GRANT_RESETS_TIMER: Convention = Convention::new(
    "§5.2, figure 2, 2a-election.md#timers",
    "a peer that grants a vote restarts its election timer",
    "the voter could campaign before the winner has sent its first heartbeat",
);

/// The test lets a follower grant its vote just before it could time out.
pub fn given_vote_restarts_the_wait() -> Check {
    for seed in 0..SEEDS {
        let mut peer = follower(seed)?;
        peer.tick(ELECTION - 1)?;
        peer.receive(msg::vote(2, 1, 2, msg::at(0, 0)))?;
        peer.tick(ELECTION - 1)?;
        let is_still_follower = peer.role() == Role::Follower && peer.term() == 2;
        advise!(
            GRANT_RESETS_TIMER,
            is_still_follower,
            "the peer granted its vote {} ticks ago; state now: {}",
            ELECTION - 1,
            peer.describe()
        );
    }
    situations::only_owned(|| situations::check_election_timers(&[Condition::Follower, Condition::Candidate]))
}

/// > So only a granted vote restarts the timer.
const REJECTION_KEEPS_TIMER: Promise = Promise::new(
    "§5.2, figure 2, 2a-election.md#timers",
    "a rejected vote request does not reset the election timer: only a granted vote or a leader's message \
     does",
    "a candidate that cannot win but keeps retrying would stop the peers that could win from campaigning",
);

/// The test repeatedly delivers a vote request of the current term that the peer must reject.
pub fn refused_vote_does_not_restart_the_wait() -> Check {
    for seed in 0..SEEDS {
        let mut peer = Setup::bare(1, 3).hard(2, 3, 0).seed(seed).start()?;
        let mut ticks = 0;
        while peer.term() == 2 && ticks <= TIMEOUT_MAX {
            peer.receive(msg::vote(2, 1, 2, msg::at(0, 0)))?;
            peer.tick(1)?;
            ticks += 1;
        }
        let has_campaigned = peer.term() == 3 && peer.status().vote == 1;
        ensure!(
            REJECTION_KEEPS_TIMER,
            has_campaigned,
            "the peer voted for candidate 3 in term 2, and then candidate 2 requested its vote {ticks} \
             times in that term; state now: {}",
            peer.describe()
        );
    }
    Ok(())
}

/// > A stale message must not change any state, and must not restart the election timer.
const STALE_MESSAGE_KEEPS_TIMER: Promise = Promise::new(
    "§5.1, §5.2, 2a-election.md#terms",
    "messages from a deposed leader or from a candidate of an older term do not reset the election timer",
    "a deposed leader that can send but not receive messages would stop its former followers from \
     campaigning, and the group would have no leader",
);

/// The test delivers a heartbeat or vote request with an older term at every tick.
pub fn old_messages_do_not_restart_the_wait() -> Check {
    for seed in 0..SEEDS {
        for message in [msg::heartbeat(2, 1, 1, 0), msg::vote(2, 1, 1, msg::at(0, 0)), msg::grant(2, 1, 1)] {
            let mut peer = follower(seed)?;
            let mut ticks = 0;
            while peer.term() == 2 && ticks <= TIMEOUT_MAX {
                peer.receive(message.clone())?;
                peer.tick(1)?;
                ticks += 1;
            }
            let message_text = msg::describe(&message);
            ensure!(
                STALE_MESSAGE_KEEPS_TIMER,
                peer.term() == 3,
                "the peer received {message_text} {ticks} times; state now: {}",
                peer.describe()
            );
        }
    }
    situations::check_election_timers(situations::FOLLOWERS)?;
    situations::check_election_timers(situations::CAMPAIGNERS)
}

/// > A leader sends `MsgHeartbeat` to every other member every `heartbeat_ticks`, and immediately on the
/// > local message `MsgBeat`.
const SENDS_HEARTBEATS: Promise = Promise::new(
    "§5.2, 2a-election.md#heartbeats",
    "a leader sends a heartbeat to every other member, once in heartbeat_ticks ticks",
    "with fewer heartbeats, followers may start elections; with more, every idle group wastes messages",
);

/// The test counts a leader's heartbeats to each follower over many intervals.
pub fn leader_sends_heartbeats() -> Check {
    for interval in [1, HEARTBEAT, 7] {
        let mut setup = Setup::bare(1, 5);
        setup.config.heartbeat_ticks = interval;
        let mut peer = setup.start()?;
        peer.win_election()?;
        peer.take_messages();
        let rounds = 20;
        let mut ticks_since_heartbeat = [0_u32; 6];
        let mut count = [0_u32; 6];
        for tick in 1..=rounds * interval {
            peer.tick(1)?;
            let sent = peer.take_messages_of_type(MsgHeartbeat);
            sent.iter()
                .try_for_each(|heartbeat| peer.receive(msg::heartbeat_ok(heartbeat.to, 1, heartbeat.term)))?;
            for to in 2..=5 {
                let heartbeat_count =
                    sent.iter().filter(|heartbeat| heartbeat.to == to as u64).count() as u32;
                count[to] += heartbeat_count;
                ticks_since_heartbeat[to] =
                    if heartbeat_count > 0 { 0 } else { ticks_since_heartbeat[to] + 1 };
                let name = format!("at tick {tick} of a leader whose heartbeat_ticks is {interval}");
                ensure!(
                    SENDS_HEARTBEATS,
                    ticks_since_heartbeat[to] < interval,
                    "{name}: no heartbeat went to peer {to} for {} ticks",
                    ticks_since_heartbeat[to]
                );
            }
        }
        let heartbeats_max = rounds + rounds / 4;
        let is_within_limit = count.iter().all(|&heartbeat_count| heartbeat_count <= heartbeats_max);
        let ticks = rounds * interval;
        ensure!(
            SENDS_HEARTBEATS,
            is_within_limit,
            "in {ticks} ticks with heartbeat_ticks {interval}, the numbers of heartbeats to followers 2 to \
             5 were {:?}",
            &count[2..]
        );
    }
    Ok(())
}

/// > Only leaders send heartbeats.
const ONLY_LEADERS: Promise = Promise::new(
    "§5.2, 2a-election.md#heartbeats",
    "only leaders send heartbeats",
    "others would follow a peer that was not elected",
);

/// Ticks a follower and a candidate for a long time, and checks that they send no heartbeats.
pub fn only_leaders_send_heartbeats() -> Check {
    let mut peer = follower(3)?;
    peer.receive(msg::heartbeat(2, 1, 2, 0))?;
    peer.tick(10 * ELECTION)?;
    ensure!(
        ONLY_LEADERS,
        peer.role() == Role::Candidate,
        "after {} ticks without a message, {}",
        10 * ELECTION,
        peer.describe()
    );
    let sent = peer.take_messages_of_type(MsgHeartbeat);
    ensure!(
        ONLY_LEADERS,
        sent.is_empty(),
        "as a follower and as a candidate, the peer sent {}",
        msg::describe_all(&sent)
    );
    situations::check_campaigns_and_heartbeats()
}
