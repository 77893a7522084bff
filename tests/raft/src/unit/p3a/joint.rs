//! Tests of membership changes in a whole group, and of learners.

use proto::eraftpb::{ConfChange, ConfChangeType};
use raft::PeerId;

use super::leader;
use crate::unit::fixture::Setup;
use crate::unit::model_follower::ModelFollower;
use crate::unit::net::Net;
use crate::unit::{Check, Promise, ensure, msg};

/// > A group can therefore grow and shrink one peer at a time, while it keeps serving requests.
///
/// > It takes effect on a peer when the caller applies the entry and calls `apply_conf_change`.
const GROWS_AND_SHRINKS: Promise = Promise::new(
    "thesis §4.1, 3a-membership.md#conf-change",
    "a group grows and shrinks peer by peer without an outage, and all members agree on who belongs to it",
    "moving data to another machine would stop the group, or split it",
);

/// Proposes one membership change on `leader`, then delivers messages and heartbeats.
fn change_membership(net: &mut Net, leader: PeerId, change: &proto::eraftpb::ConfChange) -> Check {
    net.peer(leader).propose_conf_change(change)?;
    let result = net.peer(leader).answer.clone();
    ensure!(
        GROWS_AND_SHRINKS,
        result.is_ok(),
        "leader {leader} rejected the change {:?} {}: {result:?}",
        change.change_type(),
        change.node_id
    );
    net.settle()?;
    net.run_heartbeats(leader, 4)
}

fn voters_of(net: &mut Net, id: PeerId) -> Vec<PeerId> {
    net.peer(id).core.conf_state().voters
}

/// The test adds peer 4, which catches up from the log or, after compaction, from a snapshot. Leader 1 then
/// transfers leadership and is removed.
pub fn group_changes_peer_by_peer() -> Check {
    for compacted in [false, true] {
        let joining = if compacted { Setup::raw(4, 3).voters(&[]) } else { Setup::raw(4, 3) };
        let old = (1..=3).map(|id| Setup::raw(id, 3));
        let mut net = Net::start(old.chain([joining]))?;
        net.elect(1)?;
        for data in ["a", "b"] {
            net.propose(1, data)?;
        }
        net.run_heartbeats(1, 1)?;
        if compacted {
            let applied = net.peer(1).status().applied;
            net.peer(1).compact(applied)?;
        }
        change_membership(&mut net, 1, &msg::add(4))?;
        for id in 1..=4 {
            let actual_voters = voters_of(&mut net, id);
            ensure!(
                GROWS_AND_SHRINKS,
                actual_voters == [1, 2, 3, 4],
                "member 4 joined; the members according to member {id} are {actual_voters:?}"
            );
        }
        net.propose(1, "c")?;
        net.peer(1).call().transfer_leader(4);
        net.peer(1).handle_readys()?;
        net.settle()?;
        ensure!(
            GROWS_AND_SHRINKS,
            net.leaders() == [4],
            "member 4 joined, and a transfer to it was requested; state now: {}",
            net.describe()
        );
        change_membership(&mut net, 4, &msg::remove(1))?;
        net.propose(4, "d")?;
        net.run_heartbeats(4, 2)?;
        for id in 2..=4 {
            let actual_voters = voters_of(&mut net, id);
            ensure!(
                GROWS_AND_SHRINKS,
                actual_voters == [2, 3, 4],
                "member 1 was removed; the members according to member {id} are {actual_voters:?}"
            );
            let digest = net.peer(id).core.storage().durable().digest;
            let digests_match = digest == net.peer(4).core.storage().durable().digest;
            ensure!(
                GROWS_AND_SHRINKS,
                digests_match,
                "the commands a, b, c and d were proposed, but members {id} and 4 applied different \
                 entries: {:?} and {:?}",
                net.applied_data(id),
                net.applied_data(4)
            );
        }
        // The removed peer may not know of its removal yet and may campaign. That known problem is outside
        // this test.
        net.isolate(1);
        for _ in 0..40 {
            net.tick()?;
        }
        let is_leader_4 =
            net.leaders().contains(&4) && !net.leaders().contains(&2) && !net.leaders().contains(&3);
        ensure!(
            GROWS_AND_SHRINKS,
            is_leader_4,
            "member 4 is the leader, and member 1 was removed 40 ticks ago; state now: {}",
            net.describe()
        );
    }
    Ok(())
}

/// > The caller persists the resulting membership, so a restarted peer uses the membership of its last
/// > applied change.
const PERSISTS: Promise = Promise::new(
    "thesis §4.1, 3a-membership.md#conf-change",
    "a restarted peer uses the membership of its last applied change",
    "the peer would compute majorities over an outdated membership",
);

/// The test shrinks a group from three peers to two, then restarts its members.
pub fn membership_survives_a_restart() -> Check {
    let mut net = Net::raw(3)?;
    net.elect(1)?;
    change_membership(&mut net, 1, &msg::remove(3))?;
    for id in [1, 2] {
        net.restart(id)?;
        let actual_voters = voters_of(&mut net, id);
        ensure!(
            PERSISTS,
            actual_voters == [1, 2],
            "member 3 was removed, and then member {id} restarted with the members {actual_voters:?}"
        );
    }
    net.isolate(3);
    net.elect(2)?;
    net.propose(2, "a")?;
    net.run_heartbeats(2, 1)?;
    let applied = net.applied_data(1);
    ensure!(PERSISTS, applied == ["a"], "the members are 1 and 2; member 1 applied the commands {applied:?}");
    Ok(())
}

/// > A learner receives the log, but does not count towards a quorum and cannot be a transferee. Adding it as
/// > a voter promotes it.
const LEARNER_DOES_NOT_COUNT: Promise = Promise::new(
    "thesis §4.2.1, 3a-membership.md#conf-change",
    "a learner receives the log, but does not count towards a majority until it is promoted to voter",
    "a new peer without data would delay commits, which learners exist to avoid",
);

/// The test adds peer 4 to a group of three as a learner, then promotes it.
pub fn learner_gets_the_log_and_does_not_count() -> Check {
    let mut peer = leader(3)?;
    let learner = ConfChange { change_type: ConfChangeType::AddLearnerNode as i32, ..msg::add(4) };
    peer.propose_conf_change(&learner)?;
    peer.receive(msg::append_ok(2, 1, 1, 2))?;
    let conf_state = peer.core.conf_state();
    let has_expected_members = conf_state.voters == [1, 2, 3] && conf_state.learners == [4];
    ensure!(
        LEARNER_DOES_NOT_COUNT,
        has_expected_members,
        "member 4 was added as a learner; the members are {conf_state:?}"
    );
    let stored = peer.core.storage().durable().conf_state.clone();
    ensure!(
        LEARNER_DOES_NOT_COUNT,
        *stored == conf_state,
        "the members are {conf_state:?}, but apply_conf_change() returned {stored:?} for the application to \
         persist"
    );
    let mut models = [ModelFollower::new(4, &[])];
    peer.exchange_for(3, &mut models)?;
    let entries_text = msg::describe_entries(models[0].entries());
    ensure!(
        LEARNER_DOES_NOT_COUNT,
        models[0].entries() == peer.disk_entries(),
        "member 4 has been a learner for 3 heartbeat intervals, but has only the entries {entries_text}"
    );
    peer.propose("a")?;
    peer.receive(msg::append_ok(4, 1, 1, 3))?;
    ensure!(
        LEARNER_DOES_NOT_COUNT,
        peer.commit() == 2,
        "only one of the voters 1, 2 and 3, and a learner, have entry 3; state now: {}",
        peer.describe()
    );
    peer.receive(msg::append_ok(3, 1, 1, 3))?;
    ensure!(
        LEARNER_DOES_NOT_COUNT,
        peer.commit() == 3,
        "two of the voters 1, 2 and 3 have entry 3; state now: {}",
        peer.describe()
    );
    peer.propose_conf_change(&msg::add(4))?;
    peer.receive(msg::append_ok(3, 1, 1, 4))?;
    let conf_state = peer.core.conf_state();
    let has_expected_members = conf_state.voters == [1, 2, 3, 4] && conf_state.learners.is_empty();
    ensure!(
        LEARNER_DOES_NOT_COUNT,
        has_expected_members,
        "the learner 4 was added as a voter; the members are {conf_state:?}"
    );
    Ok(())
}
