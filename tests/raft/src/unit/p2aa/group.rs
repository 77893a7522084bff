//! Tests of elections in a group of several peers.

use proto::eraftpb::MessageType::MsgRequestVoteResponse;
use raft::{PeerId, Role};

use crate::unit::fixture::ELECTION;
use crate::unit::net::Net;
use crate::unit::{Check, Promise, ensure};

/// Returns whether all peers recognize `leader` and are in the same term.
fn all_follow(net: &Net, leader: PeerId) -> bool {
    let term = net.peers[&leader].term();
    net.peers.values().all(|peer| {
        let status = peer.status();
        let role = if peer.id() == leader { Role::Leader } else { Role::Follower };
        (status.role, status.term, status.leader_id) == (role, term, leader)
    })
}

/// > It wins with a majority of all voters, not merely of those that responded.
///
/// > If the message is an append, a heartbeat or a snapshot, its sender is the new leader.
const ELECTS: Promise = Promise::new(
    "§5.2, 2a-election.md#roles, 2a-election.md#campaign, 2a-election.md#terms",
    "without faults, a campaign elects one leader, and all other peers follow it after its first heartbeats",
    "the group could not serve clients",
);

pub fn undisturbed_campaign_wins() -> Check {
    for n in 1..=7 {
        let mut net = Net::bare(n)?;
        net.campaign(1)?;
        net.run_heartbeats(1, 2)?;
        ensure!(
            ELECTS,
            net.leaders() == [1] && all_follow(&net, 1),
            "peer 1 of {n} campaigned; state now: {}",
            net.describe()
        );
    }
    Ok(())
}

/// > It wins with a majority of all voters, not merely of those that responded.
///
/// > If the message is an append, a heartbeat or a snapshot, its sender is the new leader.
///
/// > Adopt that term, become a follower, and then handle the message.
const LEADER_CHANGES: Promise = Promise::new(
    "§5.2, 2a-election.md#roles, 2a-election.md#campaign, 2a-election.md#terms",
    "a peer that campaigns in the next term is elected, and the previous leader steps down",
    "a group could not replace a failed leader",
);

/// The test elects each peer twice.
pub fn leadership_changes_hands() -> Check {
    let mut net = Net::bare(3)?;
    for (campaign, id) in [1, 2, 3, 1, 2, 3].into_iter().enumerate() {
        net.campaign(id)?;
        net.run_heartbeats(id, 2)?;
        let is_elected = all_follow(&net, id) && net.peers[&id].term() == campaign as u64 + 1;
        ensure!(
            LEADER_CHANGES,
            is_elected,
            "in election {}, peer {id} campaigned; state now: {}",
            campaign + 1,
            net.describe()
        );
    }
    Ok(())
}

/// > It wins with a majority of all voters, not merely of those that responded.
///
/// > If the message is an append, a heartbeat or a snapshot, its sender is the new leader.
const QUORUM: Promise = Promise::new(
    "§5.2, 2a-election.md#roles, 2a-election.md#campaign, 2a-election.md#terms",
    "a leader is elected if, and only if, the candidate reaches a majority",
    "both sides of a network partition would have a leader, or neither would",
);

/// The test runs a campaign in groups in which some peers are partitioned away.
pub fn majority_must_be_reachable() -> Check {
    for (n, isolated, should_win) in
        [(3, 1, true), (3, 2, false), (4, 1, true), (4, 2, false), (5, 2, true), (5, 3, false)]
    {
        let mut net = Net::bare(n)?;
        for id in n + 1 - isolated..=n {
            net.isolate(id);
        }
        net.campaign(1)?;
        let is_leader = net.leaders() == [1];
        ensure!(
            QUORUM,
            is_leader == should_win,
            "peer 1 of {n} campaigned, {isolated} were cut off; state now: {}",
            net.describe()
        );
    }
    Ok(())
}

/// > If the election is undecided when its timer expires, it campaigns again in the next term.
const SPLIT_VOTE: Promise = Promise::new(
    "§5.2, 2a-election.md#roles, 2a-election.md#campaign",
    "a split vote elects no leader in that term, and a later term elects one",
    "the group would have two leaders, or none forever",
);

/// The test splits the votes evenly between two candidates of one term. One of them then campaigns again.
pub fn split_vote_elects_nobody() -> Check {
    let mut net = Net::bare(4)?;
    net.cut(1, 4);
    net.cut(2, 3);
    net.peer(1).campaign()?;
    net.peer(2).campaign()?;
    // Peer 1 has its own vote and that of peer 3. Peer 2 has its own and that of peer 4. Peers 1 and 2 reject
    // each other.
    net.settle()?;
    ensure!(
        SPLIT_VOTE,
        net.leaders().is_empty(),
        "in term 1, voter 3 voted for candidate 1 and voter 4 for candidate 2; state now: {}",
        net.describe()
    );
    net.heal();
    net.elect(1)?;
    net.run_heartbeats(1, 2)?;
    ensure!(
        SPLIT_VOTE,
        all_follow(&net, 1),
        "then candidate 1 campaigned again; state now: {}",
        net.describe()
    );
    Ok(())
}

/// > A term has at most one leader
///
/// > A candidate that receives a message from the leader of its term has lost, and becomes that leader's
/// > follower.
const ONE_WINNER_PER_TERM: Promise = Promise::new(
    "§5.2, 2a-election.md#roles, 2a-election.md#invariants-to-keep-in-mind",
    "two candidates of one term: at most one of them wins, and the other follows it",
    "there would be two leaders in one term",
);

/// The test lets two candidates compete in one term, while messages of one of them are lost at first.
pub fn rivals_settle_on_one() -> Check {
    let mut net = Net::bare(3)?;
    net.cut(1, 3);
    net.peer(1).campaign()?;
    net.peer(3).campaign()?;
    net.settle()?;
    ensure!(
        ONE_WINNER_PER_TERM,
        net.leaders().len() == 1,
        "candidates 1 and 3 campaigned in the same term, and voter 2 had the deciding vote; state now: {}",
        net.describe()
    );
    let leader = net.leaders()[0];
    net.heal();
    net.run_heartbeats(leader, 2)?;
    ensure!(
        ONE_WINNER_PER_TERM,
        all_follow(&net, leader),
        "the partition healed, and leader {leader} sent heartbeats; state now: {}",
        net.describe()
    );
    Ok(())
}

/// > If the election is undecided when its timer expires, it campaigns again in the next term.
const LOST_VOTES: Promise = Promise::new(
    "§5.2, 2a-election.md#roles, 2a-election.md#campaign",
    "lost votes elect no leader, and do not block the next election",
    "one lost message would cost the group its leader forever",
);

/// The test drops all vote responses of the first election.
pub fn lost_votes_are_made_up_for() -> Check {
    let mut net = Net::bare(3)?;
    net.drop_kind(MsgRequestVoteResponse);
    net.campaign(1)?;
    ensure!(
        LOST_VOTES,
        net.leaders().is_empty(),
        "all vote responses to candidate 1 were lost; state now: {}",
        net.describe()
    );
    net.heal();
    net.elect(1)?;
    ensure!(LOST_VOTES, net.leaders() == [1], "candidate 1 campaigned again; state now: {}", net.describe());
    Ok(())
}

/// > With these timers, a group of connected peers elects a leader on its own, and keeps it.
const ELECTS_STABLE_LEADER: Promise = Promise::new(
    "§5.2, §5.6, 2a-election.md#timers",
    "a fully connected group elects a leader within a few election timeouts, and keeps it",
    "the group would be unavailable some or all of the time",
);

/// The test ticks all peers in lockstep, so that only their random timeouts break the tie.
pub fn group_elects_and_keeps_a_leader() -> Check {
    for n in [2, 3, 5] {
        let mut net = Net::bare(n)?;
        let mut ticks = 0;
        while net.leaders().is_empty() && ticks < 30 * ELECTION {
            net.tick()?;
            ticks += 1;
        }
        ensure!(
            ELECTS_STABLE_LEADER,
            net.leaders().len() == 1,
            "a group of {n} peers ran for {ticks} ticks; state now: {}",
            net.describe()
        );
        let leader = net.leaders()[0];
        let term = net.peers[&leader].term();
        for _ in 0..10 * ELECTION {
            net.tick()?;
        }
        let is_leader_stable = all_follow(&net, leader) && net.peers[&leader].term() == term;
        ensure!(
            ELECTS_STABLE_LEADER,
            is_leader_stable,
            "leader {leader} led term {term}; after {} more ticks without faults: {}",
            10 * ELECTION,
            net.describe()
        );
    }
    Ok(())
}
