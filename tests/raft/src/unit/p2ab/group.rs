//! Tests of log replication in a group of several peers.

use raft::Role;

use crate::unit::fixture::{ELECTION, Setup};
use crate::unit::msg::{describe_log, ids};
use crate::unit::net::Net;
use crate::unit::{Check, Promise, ensure, msg, situations, story};

/// Checks that all peers hold the same log and have committed all of it. A failure is reported as a violation
/// of the requirement `promise`. `context` describes the test's situation, and begins the failure message.
fn ensure_equal_logs(promise: Promise, net: &Net, context: &str) -> Check {
    let first = net.peers.values().next().map(|peer| peer.disk_entries()).unwrap_or_default();
    for peer in net.peers.values() {
        let log = describe_log(&peer.log());
        let logs_match = peer.disk_entries() == first;
        ensure!(
            promise,
            logs_match,
            "{context}: the log of peer {} is {log}, which differs from the other peers' logs: {}",
            peer.id(),
            msg::compare_entries(&first, &peer.disk_entries())
        );
        let is_all_committed = peer.commit() == first.last().map_or(0, |entry| entry.index);
        ensure!(
            promise,
            is_all_committed,
            "{context}: peer {} holds {log}, but its commit index is {}",
            peer.id(),
            peer.commit()
        );
    }
    Ok(())
}

/// > A leader gives each proposed entry, even one without data, the next index and the current term, appends
/// > it to its log, and sends it to all other members.
///
/// > Followers learn the commit index from the leader's appends and heartbeats, without waiting for another
/// > proposal.
///
/// > Every peer returns each committed entry once, in log order, and at most `max_ready_bytes` at a time,
/// > even if the state machine has not finished the earlier ones.
///
/// > A log need not start at index 1
const REPLICATES: Promise = Promise::new(
    "§5.3, 2a-replication.md#log, 2a-replication.md#append, 2a-replication.md#commit",
    "every proposal that the leader accepts reaches every peer's log and state machine, in the same order",
    "replicas would differ",
);

/// The test makes proposals under two successive leaders.
pub fn proposals_reach_everybody() -> Check {
    // The log of a store's peer starts after index 5.
    for (n, base) in [2, 3, 5].into_iter().flat_map(|n| [(n, msg::at(0, 0)), (n, msg::at(5, 5))]) {
        story::forget();
        let mut net = Net::start((1..=n).map(|id| Setup::bare(id, n).compacted(base)))?;
        net.elect(1)?;
        for data in ["a", "b", "c"] {
            net.propose(1, data)?;
        }
        net.elect(2)?;
        net.propose(2, "d")?;
        net.run_heartbeats(2, 2)?;
        ensure_equal_logs(REPLICATES, &net, "after 4 proposals under two successive leaders")?;
        for id in 1..=n {
            let applied = net.applied_data(id);
            ensure!(
                REPLICATES,
                applied == ["a", "b", "c", "d"],
                "peer {id} in a group of {n} applied the commands {applied:?}"
            );
        }
    }
    Ok(())
}

/// > A leader commits an entry once a majority has stored it
///
/// > A candidate without that entry may win a later term and overwrite it. The losing peers follow the winner
/// > and adopt its log.
const MAJORITY_SIDE: Promise = Promise::new(
    "§5.3, §5.4, 2a-replication.md#commit, 2a-replication.md#votes",
    "a leader without a majority commits nothing; when the network heals, the new leader's entries replace \
     its own",
    "lost writes would be acknowledged to clients, or replicas would diverge permanently",
);

/// Tests that a leader in a minority partition commits nothing, and follows the new leader afterwards. The
/// test partitions the leader and one follower from the majority, makes proposals on both sides, then heals
/// the network.
pub fn minority_leader_gives_way() -> Check {
    let mut net = Net::bare(5)?;
    net.elect(1)?;
    net.commit(1, "a")?;
    net.run_heartbeats(1, 1)?;
    for (a, b) in [(1, 3), (1, 4), (1, 5), (2, 3), (2, 4), (2, 5)] {
        net.cut(a, b);
    }
    net.propose(1, "lost")?;
    net.propose(1, "too")?;
    ensure!(
        MAJORITY_SIDE,
        net.peer(1).commit() == 2,
        "leader 1 can reach only two of five peers, including itself; state now: {}",
        net.describe()
    );
    net.elect(4)?;
    net.propose(4, "b")?;
    ensure!(
        MAJORITY_SIDE,
        net.peer(4).commit() == 4,
        "leader 4 can reach three of five peers, including itself; state now: {}",
        net.describe()
    );
    net.heal();
    net.run_heartbeats(4, 4)?;
    ensure_equal_logs(MAJORITY_SIDE, &net, "after the network healed")?;
    for id in 1..=5 {
        let applied = net.applied_data(id);
        ensure!(MAJORITY_SIDE, applied == ["a", "b"], "peer {id} applied the commands {applied:?}");
    }
    situations::check_leaders()
}

/// > A candidate without that entry may win a later term and overwrite it. The losing peers follow the winner
/// > and adopt its log.
const OVERWRITES: Promise = Promise::new(
    "§5.2, §5.3, §5.4.1, 2a-replication.md#votes",
    "a candidate that lost its first election can win a later term, and then replaces uncommitted entries \
     of a minority, even newer ones",
    "a former leader would keep entries that no other peer has",
);

/// The test elects peer 1 in this state: peers 1 and 2 have an entry of term 1, peer 3 has one of term 2, and
/// peers 4 and 5 voted in term 2 and have empty logs.
pub fn newer_uncommitted_entries_are_replaced() -> Check {
    let mut net = Net::start([
        Setup::bare(1, 5).log(&[1]),
        Setup::bare(2, 5).log(&[1]),
        Setup::bare(3, 5).log(&[2]).hard(2, 3, 0),
        Setup::bare(4, 5).hard(2, 3, 0),
        Setup::bare(5, 5).hard(2, 3, 0),
    ])?;
    net.campaign(1)?;
    let role = net.peer(1).role();
    ensure!(
        OVERWRITES,
        role != Role::Leader,
        "voters 3, 4 and 5 voted for candidate 3 in term 2, and then candidate 1 campaigned: {}",
        net.describe()
    );
    net.elect(1)?;
    net.run_heartbeats(1, 3)?;
    ensure_equal_logs(OVERWRITES, &net, "candidate 1 won the next term")?;
    let log = net.peer(3).log();
    ensure!(
        OVERWRITES,
        log == ids(&[1, 3]),
        "the leader's log is 1@1 2@3 (index@term); follower 3 holds {}",
        describe_log(&log)
    );
    Ok(())
}

/// > A new leader appends an empty entry of its own term, and committing it also commits the previous
/// > leader's entries.
const NEW_LEADER_COMMITS: Promise = Promise::new(
    "§5.4.2, §8, 2a-replication.md#commit",
    "a new leader commits its predecessor's entries by committing its own empty entry, without any proposal",
    "the last writes of a crashed leader would hang until a client writes again",
);

/// The test lets the old leader replicate entries to a majority and crash before it commits them.
pub fn new_leader_commits_what_was_left() -> Check {
    let mut net = Net::bare(3)?;
    net.elect(1)?;
    net.propose(1, "a")?;
    net.cut(1, 3);
    net.peer(1).propose("b")?;
    for message in net.collect() {
        // The append reaches peer 2, but the response is lost and peer 1 becomes unreachable.
        net.peer(message.to).receive(message)?;
    }
    net.isolate(1);
    net.elect(2)?;
    net.run_heartbeats(2, 2)?;
    let commit = net.peer(2).commit();
    ensure!(
        NEW_LEADER_COMMITS,
        commit == 4,
        "leader 2 should have committed the command b at index 3 with its own empty entry at index 4; its log \
         is {}, and its commit index is {commit}",
        describe_log(&net.peer(2).log())
    );
    let applied = net.applied_data(3);
    ensure!(NEW_LEADER_COMMITS, applied == ["a", "b"], "follower 3 applied the commands {applied:?}");
    Ok(())
}

/// > A peer votes only for a candidate whose log is at least as up to date as its own.
///
/// > The losing peers follow the winner and adopt its log.
const STALE_CANDIDATE: Promise = Promise::new(
    "§5.4.1, 2a-replication.md#votes",
    "a peer that missed committed entries is not elected, however often it campaigns, but the group still gets a leader",
    "committed entries would be lost",
);

/// The test lets a peer campaign after it was partitioned away while the others committed entries.
pub fn peer_without_committed_entries_is_not_elected() -> Check {
    let mut net = Net::bare(3)?;
    net.elect(1)?;
    net.isolate(3);
    net.commit(1, "a")?;
    net.heal();
    for _ in 0..3 {
        net.campaign(3)?;
        ensure!(
            STALE_CANDIDATE,
            net.peer(3).role() != Role::Leader,
            "the command a is committed, and candidate 3 lacks it; state now: {}",
            net.describe()
        );
    }
    net.campaign(2)?;
    if net.leaders().is_empty() {
        net.campaign(2)?;
    }
    ensure!(
        STALE_CANDIDATE,
        net.leaders() == [2],
        "candidate 2 campaigned after the command a was committed; state now: {}",
        net.describe()
    );
    net.run_heartbeats(2, 3)?;
    ensure_equal_logs(STALE_CANDIDATE, &net, "after candidate 2 became leader")?;
    Ok(())
}

/// > Adopt that term, become a follower, and then handle the message.
///
/// > A leader has every entry that was committed in an earlier term
///
/// > With these timers, a group of connected peers elects a leader on its own, and keeps it.
const REJOINS: Promise = Promise::new(
    "§5.1, §5.2, 2a-replication.md#commit, 2a-election.md#timers, 2a-election.md#terms, \
     2a-replication.md#invariants-to-keep-in-mind",
    "a peer that rejoins with a higher term causes an election, but the group soon has a leader again, \
     keeps its committed entries and commits new ones",
    "one peer with an unreliable link would stop the group",
);

/// The test lets a partitioned peer campaign for a long time, then heals the network.
pub fn returning_peer_does_not_stop_the_group() -> Check {
    let mut net = Net::bare(3)?;
    net.elect(1)?;
    net.commit(1, "a")?;
    net.run_heartbeats(1, 1)?;
    net.isolate(3);
    for _ in 0..8 * ELECTION {
        net.tick()?;
    }
    let (leader_term, rejoined_term) = (net.peer(1).term(), net.peer(3).term());
    ensure!(
        REJOINS,
        rejoined_term > leader_term,
        "member 3 was isolated for {} ticks; state now: {}",
        8 * ELECTION,
        net.describe()
    );
    net.heal();
    let settled = |net: &Net| match net.leaders()[..] {
        [leader] => {
            net.peers.values().all(|peer| peer.status().leader_id == leader && peer.term() >= rejoined_term)
        }
        _ => false,
    };
    let mut ticks = 0;
    while !settled(&net) && ticks < 30 * ELECTION {
        net.tick()?;
        ticks += 1;
    }
    ensure!(REJOINS, settled(&net), "member 3 rejoined {ticks} ticks ago; state now: {}", net.describe());
    let leader = net.leaders()[0];
    net.propose(leader, "b")?;
    net.run_heartbeats(leader, 3)?;
    ensure_equal_logs(REJOINS, &net, "after the isolated peer rejoined")?;
    for id in 1..=3 {
        let applied = net.applied_data(id);
        ensure!(REJOINS, applied == ["a", "b"], "peer {id} applied the commands {applied:?}");
    }
    Ok(())
}

/// > A peer starts with the log and the commit index on its disk
///
/// > A leader has every entry that was committed in an earlier term
const CRASHES: Promise = Promise::new(
    "§5.3, §5.4, 2a-replication.md#commit, 2a-replication.md#log, \
     2a-replication.md#invariants-to-keep-in-mind",
    "committed entries survive the crash of every peer at once, as long as the disks do",
    "writes that were acknowledged to clients would be lost",
);

/// The test crashes all peers, then elects a different leader.
pub fn committed_entries_survive_crashes() -> Check {
    let mut net = Net::bare(3)?;
    net.elect(1)?;
    net.isolate(3);
    for data in ["a", "b"] {
        net.commit(1, data)?;
    }
    let before = net.peer(1).log();
    for id in 1..=3 {
        net.restart(id)?;
    }
    net.heal();
    net.elect(2)?;
    net.run_heartbeats(2, 3)?;
    ensure_equal_logs(CRASHES, &net, "after the crash")?;
    let after = net.peer(3).log();
    let is_prefix_kept = after.starts_with(&before);
    ensure!(
        CRASHES,
        is_prefix_kept,
        "the log {} was committed before the crash, but now follower 3 holds {}",
        describe_log(&before),
        describe_log(&after)
    );
    Ok(())
}

/// > A term has at most one leader
///
/// > A candidate that receives a message from the leader of its term has lost, and becomes that leader's
/// > follower.
///
/// > The losing peers follow the winner and adopt its log.
const LOSING_CANDIDATE: Promise = Promise::new(
    "§5.2, §5.3, 2a-election.md#roles, 2a-replication.md#votes, 2a-election.md#invariants-to-keep-in-mind",
    "a candidate that was cut off follows the leader that the others elected, and takes its log",
    "the candidate would campaign forever",
);

/// The test lets two candidates compete. The loser receives the winner's messages only later.
pub fn cut_off_candidate_follows() -> Check {
    let mut net = Net::bare(3)?;
    net.isolate(1);
    net.campaign(1)?;
    net.elect(3)?;
    net.propose(3, "a")?;
    net.heal();
    net.run_heartbeats(3, 4)?;
    let status = net.peer(1).status();
    let is_follower = status.role == Role::Follower && (status.term, status.leader_id) == (1, 3);
    ensure!(
        LOSING_CANDIDATE,
        is_follower,
        "candidates 1 and 3 campaigned in term 1, and candidate 3 won; state now: {}",
        net.describe()
    );
    ensure_equal_logs(LOSING_CANDIDATE, &net, "after candidate 1 received a message from leader 3")
}
