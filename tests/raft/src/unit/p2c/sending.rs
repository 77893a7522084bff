//! Tests of when a leader sends a snapshot, and of what it does until the snapshot has arrived.

use proto::eraftpb::Message;
use proto::eraftpb::MessageType::{MsgHeartbeat, MsgSnapshot};
use raft::SnapshotStatus;

use crate::unit::fixture::{HEARTBEAT, Peer, Setup};
use crate::unit::model_follower::ModelFollower;
use crate::unit::msg::{at, describe_log};
use crate::unit::{Check, Promise, ensure, msg, situations};

/// Returns the leader of term 2 in a group of three. It has a snapshot up to index 5 and entries 6 to 8, all
/// of term 1, and its own empty entry at index 9.
pub(super) fn leader() -> Check<Peer> {
    let mut peer = before_the_election()?;
    peer.win_election()?;
    Ok(peer)
}

fn before_the_election() -> Check<Peer> {
    Setup::raw(1, 3).compacted(at(5, 1)).log(&[1, 1, 1]).start()
}

/// Runs `intervals` heartbeat intervals and responds to each heartbeat as peer 2. Returns the other messages
/// to peer 2.
pub(super) fn run_heartbeats(peer: &mut Peer, intervals: u32) -> Check<Vec<Message>> {
    let mut others = Vec::new();
    for _ in 0..intervals * HEARTBEAT {
        peer.tick(1)?;
        for message in peer.take_messages() {
            if message.to != 2 {
                continue;
            }
            if msg::is(&message, MsgHeartbeat) {
                let context = message.context.clone();
                peer.receive(Message { context, ..msg::heartbeat_ok(2, 1, peer.term()) })?;
            } else {
                others.push(message);
            }
        }
    }
    others.extend(peer.take_messages().into_iter().filter(|message| message.to == 2));
    Ok(others)
}

/// Acts as follower 2 with an empty log, and rejects the appends of the leader `peer` until it sends a
/// snapshot. Returns the snapshot message. If none comes, fails with a violation of the requirement
/// `promise`.
pub(super) fn reject_until_snapshot(promise: Promise, peer: &mut Peer) -> Check<Message> {
    let term = peer.term();
    for _ in 0..60 {
        for message in run_heartbeats(peer, 1)? {
            if msg::is(&message, MsgSnapshot) {
                return Ok(message);
            }
            if message.index > 0 {
                peer.receive(msg::append_reject(2, 1, term, message.index, at(0, 0)))?;
            }
        }
    }
    Err(promise.broken(
        "the log begins at index 6, and follower 2 is empty, but it got no snapshot in 60 heartbeat \
         intervals"
            .to_owned(),
    ))
}

/// > A follower whose next entry is still in the leader's log gets entries, and never a snapshot. If that
/// > entry has been compacted, the leader calls `Storage::snapshot()` and sends the result in a
/// > `MsgSnapshot`.
const SENDS_SNAPSHOT: Promise = Promise::new(
    "§7, 2c-snapshots.md#send",
    "a follower whose next entry is compacted is sent the complete snapshot that the storage returns",
    "a peer that was away too long would never catch up",
);

pub fn follower_behind_the_log_gets_a_snapshot() -> Check {
    let mut peer = leader()?;
    let message = reject_until_snapshot(SENDS_SNAPSHOT, &mut peer)?;
    let meta = message.snapshot.clone().unwrap_or_default().metadata.unwrap_or_default();
    let (id, voters) = (at(meta.index, meta.term), meta.conf_state.unwrap_or_default().voters);
    let applied = peer.status().applied;
    let is_valid_snapshot =
        id.index >= 5 && id.index <= applied && peer.core.log_term(id.index) == Some(id.term);
    ensure!(
        SENDS_SNAPSHOT,
        is_valid_snapshot && voters == [1, 2, 3],
        "the applied index is {applied}; the leader sent a snapshot at {}@{} (index@term) with the voters \
         {voters:?}",
        id.index,
        id.term
    );
    ensure!(
        SENDS_SNAPSHOT,
        message.term == 2,
        "the leader of term 2 sent a snapshot message with another term: {}",
        msg::describe(&message)
    );
    let mut peer = leader()?;
    let mut models = [ModelFollower::new(2, &[]), ModelFollower::new(3, &[1; 8])];
    peer.exchange_for(4, &mut models)?;
    peer.propose("a")?;
    peer.exchange_for(2, &mut models)?;
    let log = describe_log(&models[0].log());
    let is_caught_up = models[0].base().index >= 5 && models[0].last() == at(10, 2) && models[0].commit == 10;
    ensure!(
        SENDS_SNAPSHOT,
        is_caught_up,
        "10 entries should be committed everywhere; follower 2 has a snapshot at index {} and the log \
         {log}, with commit index {}",
        models[0].base().index,
        models[0].commit
    );
    let has_no_snapshot = msg::of_kind(&models[1].heard, MsgSnapshot).is_empty();
    ensure!(SENDS_SNAPSHOT, has_no_snapshot, "follower 3 has the log up to index 8, but was sent a snapshot");
    Ok(())
}

/// > A follower whose next entry is still in the leader's log gets entries, and never a snapshot.
const PREFERS_LOG: Promise = Promise::new(
    "§7, 2c-snapshots.md#send",
    "a follower whose next entry is still in the log gets entries, and no snapshot",
    "a snapshot copies the whole state machine, however few entries are missing",
);

/// The test uses followers whose logs end at and after the leader's compacted index.
pub fn follower_within_the_log_gets_entries() -> Check {
    for follower_last in 5..=8 {
        let mut peer = leader()?;
        let mut models = [ModelFollower::new(2, &vec![1; follower_last])];
        peer.exchange_for(3, &mut models)?;
        let snapshots = msg::of_kind(&models[0].heard, MsgSnapshot).len();
        ensure!(
            PREFERS_LOG,
            snapshots == 0,
            "the log begins at index 6, and follower 2 has it up to index {follower_last}; the leader sent \
             {snapshots} snapshots"
        );
        ensure!(
            PREFERS_LOG,
            models[0].last() == at(9, 2),
            "follower 2 had the log up to index {follower_last}; now it has {}",
            models[0].last().index
        );
    }
    situations::owned_in_snapshots(situations::Responses::Once)
}

/// > Generating a snapshot takes time, and until it is done the storage returns
/// > `SnapshotTemporarilyUnavailable`.
///
/// > Send nothing, and retry when the follower next responds.
const RETRIES_UNAVAILABLE_SNAPSHOT: Promise = Promise::new(
    "2c-snapshots.md#send",
    "while the storage has no snapshot ready (temporarily unavailable), none is sent, and the leader asks again later",
    "the peer would crash, or the follower wait forever, because making a snapshot takes a while",
);

/// The test makes the snapshot temporarily unavailable, and proposes an entry meanwhile.
pub fn busy_storage_is_asked_again() -> Check {
    let mut peer = before_the_election()?;
    peer.core.storage_mut().snapshot_busy = true;
    peer.win_election()?;
    let mut models = [ModelFollower::new(2, &[])];
    peer.exchange_for(4, &mut models)?;
    peer.propose("a")?;
    peer.exchange_with(&mut models)?;
    let sent = msg::of_kind(&models[0].heard, MsgSnapshot).len();
    ensure!(
        RETRIES_UNAVAILABLE_SNAPSHOT,
        sent == 0,
        "the storage had no snapshot ready, but the leader sent {sent} snapshots"
    );
    peer.core.storage_mut().snapshot_busy = false;
    peer.exchange_for(4, &mut models)?;
    ensure!(
        RETRIES_UNAVAILABLE_SNAPSHOT,
        models[0].last() == at(10, 2),
        "4 heartbeat intervals after the snapshot became available, the log of follower 2 ends at index {}",
        models[0].last().index
    );
    Ok(())
}

/// > In this state, the leader sends the follower only heartbeats, and serves the other followers as before.
const ONE_AT_A_TIME: Promise = Promise::new(
    "2c-snapshots.md#send",
    "while a snapshot is in flight to a follower, heartbeats do not trigger a second one",
    "snapshots are big: the network, and the follower's disk, would be full of them",
);

/// The test keeps a snapshot in flight while the follower responds to heartbeats.
pub fn one_snapshot_at_a_time() -> Check {
    let mut peer = leader()?;
    reject_until_snapshot(ONE_AT_A_TIME, &mut peer)?;
    peer.propose("a")?;
    let later_messages = run_heartbeats(&mut peer, 8)?;
    let second = later_messages.iter().any(|message| msg::is(message, MsgSnapshot));
    ensure!(
        ONE_AT_A_TIME,
        !second,
        "a snapshot is still in flight, but within 8 heartbeat intervals the leader sent another: {}",
        msg::describe_all(&later_messages)
    );
    situations::owned_in_snapshots(situations::Responses::Repeated)
}

/// > The leader sends another snapshot when the follower next responds.
const RESENDS_AFTER_FAILURE: Promise = Promise::new(
    "2c-snapshots.md#send",
    "when the application reports that a snapshot failed, the leader sends another once it hears from the \
     follower",
    "after one lost snapshot, the follower would never catch up",
);

pub fn failed_snapshot_is_sent_again() -> Check {
    let mut peer = leader()?;
    reject_until_snapshot(RESENDS_AFTER_FAILURE, &mut peer)?;
    peer.call().report_snapshot(2, SnapshotStatus::Failure);
    peer.handle_readys()?;
    reject_until_snapshot(RESENDS_AFTER_FAILURE, &mut peer)?;
    situations::owned_in_snapshots(situations::Responses::Once)
}

/// > The follower acknowledges the snapshot's index or a later one, or the caller calls
/// > `report_snapshot(Finish)`. The leader continues with the entries after the snapshot.
const CONTINUES_AFTER_SNAPSHOT: Promise = Promise::new(
    "§7, 2c-snapshots.md#send",
    "once a snapshot has arrived, the leader continues with the entries after it",
    "the follower would get snapshot after snapshot, and never the end of the log",
);

/// Tests that after a snapshot, the leader sends the entries that follow it. The leader can learn in two ways
/// that the snapshot arrived, and both are tested. In the first, the follower acknowledges the snapshot. In
/// the second, that response is lost, and the application calls `report_snapshot` on the leader.
pub fn entries_follow_the_snapshot() -> Check {
    for acknowledged in [true, false] {
        let mut peer = leader()?;
        let snapshot = reject_until_snapshot(CONTINUES_AFTER_SNAPSHOT, &mut peer)?;
        peer.propose("a")?;
        peer.take_messages();
        let mut models = [ModelFollower::new(2, &[])];
        let response = models[0].answer(&snapshot)?;
        match response {
            Some(response) if acknowledged => peer.receive(response)?,
            _ => {
                peer.call().report_snapshot(2, SnapshotStatus::Finish);
                peer.handle_readys()?;
            }
        }
        peer.exchange_for(3, &mut models)?;
        let last = models[0].last();
        let name = if acknowledged {
            "follower 2 acknowledged the snapshot"
        } else {
            "the application reported that the snapshot arrived"
        };
        ensure!(
            CONTINUES_AFTER_SNAPSHOT,
            last == at(10, 2),
            "{name}; the leader's log ends at 10@2 (index@term), and follower 2's at {}@{}",
            last.index,
            last.term
        );
        let resent_count = msg::of_kind(&models[0].heard[1..], MsgSnapshot).len();
        ensure!(
            CONTINUES_AFTER_SNAPSHOT,
            resent_count == 0,
            "{name}, but {resent_count} more snapshots were sent"
        );
        let matched = peer.progress(2).map(|progress| progress.matched);
        ensure!(
            CONTINUES_AFTER_SNAPSHOT,
            matched == Some(10),
            "follower 2 has 10 entries; the leader's match index for it is {matched:?}"
        );
    }
    situations::owned_in_snapshots(situations::Responses::Once)
}
