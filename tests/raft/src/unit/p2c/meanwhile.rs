//! Tests of a leader's behavior while a snapshot is in flight, and of which peers may install a snapshot.

use proto::eraftpb::MessageType::{MsgAppend, MsgHeartbeat, MsgSnapshot};
use proto::eraftpb::{ConfState, Message};
use raft::{Role, SnapshotStatus};

use super::sending::{leader, reject_until_snapshot, run_heartbeats};
use crate::unit::fixture::{ELECTION, HEARTBEAT, Mode, Setup};
use crate::unit::model_follower::ModelFollower;
use crate::unit::msg::{at, describe_log};
use crate::unit::{Check, Promise, ensure, msg, situations};

/// > In this state, the leader sends the follower only heartbeats, and serves the other followers as before.
const HEARTBEATS_DURING_SNAPSHOT: Promise = Promise::new(
    "§5.2, 2c-snapshots.md#send",
    "a follower whose snapshot is in flight still gets heartbeats, and the others get entries",
    "a follower that receives nothing during a snapshot transfer would campaign against its leader",
);

/// The test runs heartbeats and a proposal while a snapshot to peer 2 is in flight. Peer 3 then needs a
/// snapshot too.
pub fn snapshot_on_its_way_silences_nobody() -> Check {
    let mut peer = leader()?;
    reject_until_snapshot(HEARTBEATS_DURING_SNAPSHOT, &mut peer)?;
    let mut models = [ModelFollower::new(3, &[1; 8])];
    peer.exchange_for(1, &mut models)?;
    peer.propose("a")?;
    peer.exchange_with(&mut models)?;
    let last = models[0].last().index;
    ensure!(
        HEARTBEATS_DURING_SNAPSHOT,
        last == 10,
        "a snapshot is in flight to follower 2; after a proposal, follower 3 has {last} of 10 entries"
    );
    for interval in 1..=3 {
        peer.tick(HEARTBEAT)?;
        let sent = peer.take_messages();
        let has_heartbeat = sent.iter().any(|message| msg::is(message, MsgHeartbeat) && message.to == 2);
        let sent_text = msg::describe_all(&sent);
        ensure!(
            HEARTBEATS_DURING_SNAPSHOT,
            has_heartbeat,
            "a snapshot is in flight to follower 2; in heartbeat interval {interval} the leader sent \
             {sent_text}"
        );
    }
    let mut peer = leader()?;
    reject_until_snapshot(HEARTBEATS_DURING_SNAPSHOT, &mut peer)?;
    let mut models = [ModelFollower::new(3, &[])];
    peer.exchange_for(4, &mut models)?;
    let last = models[0].last().index;
    ensure!(
        HEARTBEATS_DURING_SNAPSHOT,
        last == 9,
        "a snapshot is in flight to follower 2; follower 3 also needs one, and has {last} of 9 entries"
    );
    Ok(())
}

/// > Any response to an append or a heartbeat counts, even a rejection, and even from a follower that waits
/// > for a snapshot.
const RECEIVER_COUNTS_AS_ACTIVE: Promise = Promise::new(
    "thesis §6.2, 2a-extensions.md#check-quorum",
    "with check-quorum, a follower that responds to heartbeats while its snapshot is in flight counts as \
     alive",
    "a leader would step down while its only reachable follower is catching up",
);

/// The test lets only that follower respond.
pub fn follower_that_waits_for_a_snapshot_is_alive() -> Check {
    let setup = Setup::raw(1, 3).mode(Mode::CheckQuorum).compacted(at(5, 1)).log(&[1, 1, 1]);
    let mut peer = setup.start()?;
    peer.win_election()?;
    reject_until_snapshot(RECEIVER_COUNTS_AS_ACTIVE, &mut peer)?;
    for interval in 1..=4 * ELECTION / HEARTBEAT {
        run_heartbeats(&mut peer, 1)?;
        let is_leader = peer.role() == Role::Leader;
        ensure!(
            RECEIVER_COUNTS_AS_ACTIVE,
            is_leader,
            "follower 2 is waiting for its snapshot, and has responded to {interval} heartbeats; state now: \
             {}",
            peer.describe()
        );
    }
    Ok(())
}

/// > In this state, the leader sends the follower only heartbeats, and serves the other followers as before.
/// > Delayed responses to earlier appends do not end the state.
const PAUSED_DURING_SNAPSHOT: Promise = Promise::new(
    "2c-snapshots.md#send",
    "no more entries or snapshots are sent to a follower until its snapshot has arrived or failed, even if \
     delayed append responses arrive",
    "each late response would cost a snapshot, the biggest message there is",
);

/// The test delivers delayed acknowledgements and rejections from before the log was compacted.
pub fn late_answers_bring_no_second_snapshot() -> Check {
    let mut peer = leader()?;
    reject_until_snapshot(PAUSED_DURING_SNAPSHOT, &mut peer)?;
    let late_responses = [
        msg::append_reject(2, 1, 2, 8, at(3, 1)),
        msg::append_ok(2, 1, 2, 2),
        msg::append_reject(2, 1, 2, 5, at(4, 1)),
        msg::append_ok(2, 1, 2, 3),
        msg::append_reject(2, 1, 2, 4, at(3, 1)),
        msg::append_ok(2, 1, 2, 4),
    ];
    for response in late_responses {
        let response_text = msg::describe(&response);
        peer.receive(response)?;
        let sent = run_heartbeats(&mut peer, 1)?;
        let has_sent_more =
            sent.iter().any(|message| msg::is(message, MsgSnapshot) || msg::is(message, MsgAppend));
        let sent_text = msg::describe_all(&sent);
        ensure!(
            PAUSED_DURING_SNAPSHOT,
            !has_sent_more,
            "a snapshot at index 5 is in flight to follower 2; the leader received the delayed \
             {response_text}, and sent that follower {sent_text}"
        );
    }
    situations::snapshots_for_a_voter()
}

/// > A call of `report_snapshot` that comes after the follower's acknowledgement changes nothing.
const LATE_REPORT: Promise = Promise::new(
    "2c-snapshots.md#send",
    "a snapshot status report that arrives after the follower's own response changes nothing",
    "a follower that has just caught up would be treated as lagging, and wait until the next heartbeat for \
     each entry",
);

/// The test reports a snapshot's status after the follower has already acknowledged the whole log.
pub fn late_report_changes_nothing() -> Check {
    for status in [SnapshotStatus::Finish, SnapshotStatus::Failure] {
        let mut peer = leader()?;
        let snapshot = reject_until_snapshot(LATE_REPORT, &mut peer)?;
        let mut models = [ModelFollower::new(2, &[])];
        if let Some(response) = models[0].answer(&snapshot)? {
            peer.receive(response)?;
        }
        peer.exchange_for(1, &mut models)?;
        peer.call().report_snapshot(2, status);
        peer.handle_readys()?;
        peer.propose("a")?;
        peer.exchange_with(&mut models)?;
        let last = models[0].last().index;
        ensure!(
            LATE_REPORT,
            last == 10,
            "follower 2 had 9 entries when the application reported its snapshot as {status:?} and proposed \
             entry 10; without any tick, follower 2 has {last} entries"
        );
        peer.propose("b")?;
        peer.call().report_unreachable(2);
        peer.handle_readys()?;
        let before = peer.progress(2);
        peer.call().report_snapshot(2, status);
        peer.handle_readys()?;
        ensure!(
            LATE_REPORT,
            peer.progress(2) == before,
            "follower 2 acknowledged its snapshot and was then reported as unreachable; a report of {status:?} \
             changed its progress from {before:?} to {:?}",
            peer.progress(2)
        );
    }
    situations::owned_in_snapshots(situations::Responses::Once)
}

/// > If that entry has been compacted, the leader calls `Storage::snapshot()` and sends the result in a
/// > `MsgSnapshot`.
///
/// > If the snapshot lists this peer neither as a voter nor as a learner, ignore it in the same way.
///
/// > If its index is at or below the commit index, ignore it, and respond with the commit index.
const MEMBERS: Promise = Promise::new(
    "§7, thesis §4.2.1, 2c-snapshots.md#send, 2c-snapshots.md#restore",
    "a snapshot is for the voters and learners that it lists: a learner is sent one and installs it, and a \
     peer that is not listed keeps its state",
    "learners would never catch up enough to become voters, or a peer would install a membership that \
     lacks it",
);

pub fn snapshots_are_for_members() -> Check {
    let mut peer = Setup::raw(1, 3).learners(&[4]).compacted(at(5, 1)).log(&[1, 1, 1]).start()?;
    peer.win_election()?;
    let mut models = [ModelFollower::new(2, &[1; 8]), ModelFollower::new(4, &[])];
    peer.exchange_for(4, &mut models)?;
    let (base, last) = (models[1].base().index, models[1].last());
    let is_caught_up = base >= 5 && last == at(9, 2);
    ensure!(
        MEMBERS,
        is_caught_up,
        "the log begins at index 6, and the learner 4 was empty; now it has a snapshot at index {base}, and \
         its last entry is {last:?}"
    );
    for (name, learners, should_install) in [("learner", vec![4], true), ("non-member", vec![5], false)] {
        let mut peer = Setup::raw(4, 3).log(&[1, 1]).hard(4, 0, 1).start()?;
        peer.receive(msg::heartbeat(2, 4, 4, 0))?;
        peer.take_messages();
        let before = peer.status().last;
        let members = ConfState { voters: vec![1, 2, 3], learners };
        let snapshot = Some(msg::snapshot_of(at(10, 3), &members));
        peer.receive(Message { snapshot, ..msg::snapshot(2, 4, 4, at(10, 3), &[]) })?;
        let (status, conf_state) = (peer.status(), peer.core.conf_state());
        let is_expected = match should_install {
            true => status.last == at(10, 3) && conf_state.learners == [4] && conf_state.voters == [1, 2, 3],
            false => status.last == before && status.commit == 1,
        };
        let log = describe_log(&peer.log());
        ensure!(
            MEMBERS,
            is_expected,
            "a snapshot at 10@3 (index@term) arrived, in whose membership the receiver 4 is a {name}; now \
             its log is {log} and its members are {conf_state:?}; state now: {}",
            peer.describe()
        );
    }
    situations::snapshots_for_a_learner()
}
