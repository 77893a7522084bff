//! Tests of which events end a leader transfer and which do not.

use proto::eraftpb::ConfChange;
use proto::eraftpb::MessageType::{MsgSnapshot, MsgTimeoutNow};
use raft::{NONE, PeerId};

use crate::unit::fixture::{ELECTION, Peer, Setup};
use crate::unit::model_follower::ModelFollower;
use crate::unit::msg::at;
use crate::unit::{Check, Promise, ensure, msg};

/// An event that a test triggers on a leader during a leader transfer, to see whether it cancels the
/// transfer. The pair holds the event's description and the function that triggers it.
type Event = (&'static str, fn(&mut Peer) -> Check);

/// Returns peer 1 as the leader of voters 1 to 4, transferring leadership to peer 3. The
/// leader's last entry has not reached peer 3, and no follower has acknowledged it. That entry is the
/// membership change `change` if one is given, and otherwise a command.
fn leader_in_transfer(promise: Promise, change: Option<&ConfChange>) -> Check<Peer> {
    let mut peer = Setup::raw(1, 4).leader()?;
    for follower in 2..=4 {
        peer.receive(msg::append_ok(follower, 1, 1, 1))?;
    }
    match change {
        Some(change) => peer.propose_conf_change(change)?,
        None => peer.propose("a")?,
    }
    request_transfer(&mut peer, 3)?;
    let transferee = peer.status().transferee;
    ensure!(
        promise,
        transferee == 3,
        "follower 3 lacks an entry, and a transfer to it was requested; the leader's transfer target is \
         {transferee}"
    );
    Ok(peer)
}

/// Asks `peer` to transfer leadership to `target`, as the application would.
fn request_transfer(peer: &mut Peer, target: PeerId) -> Check {
    peer.call().transfer_leader(target);
    peer.handle_readys()
}

/// Makes the test's leader commit and apply its last log entry during a leader transfer. It delivers
/// acknowledgements from followers 2 and 4. The transfer target, peer 3, still lacks the entry.
fn commit_and_apply(peer: &mut Peer) -> Check {
    peer.receive(msg::append_ok(2, 1, 1, 2))?;
    peer.receive(msg::append_ok(4, 1, 1, 2))
}

/// > The leader sees a higher term.
///
/// > A full election timeout has passed since the request.
///
/// > It stops accepting proposals, so that its log no longer grows.
const TRANSFER_ENDS: Promise = Promise::new(
    "thesis §3.10, 3a-membership.md#transfer",
    "a leader transfer ends on a higher term and on its timeout, whatever has happened since it started",
    "the leader would reject writes forever",
);

/// Tests that a leader transfer ends on a higher term and on its timeout. That must also hold after a further
/// request or the target's removal, which may or may not have ended or replaced the transfer.
pub fn hand_over_ends_with_each_of_its_events() -> Check {
    let intermediate_events: [Event; 5] = [
        ("nothing else happens", |_| Ok(())),
        ("the application requests a transfer to leader 1 itself", |peer| request_transfer(peer, 1)),
        ("a follower forwards a request to transfer to leader 1", |peer| {
            peer.receive(msg::transfer(1, 1, 1))
        }),
        ("the application requests a transfer to follower 2", |peer| request_transfer(peer, 2)),
        ("follower 3 is removed", commit_and_apply),
    ];
    let ending_events: [Event; 2] = [
        ("two election timeouts pass", |peer| peer.tick(2 * ELECTION)),
        ("follower 2 becomes leader of the next term", |peer| peer.receive(msg::heartbeat(2, 1, 2, 1))),
    ];
    for (first, trigger) in intermediate_events {
        for (second, end_transfer) in ending_events {
            let mut peer = leader_in_transfer(TRANSFER_ENDS, Some(&msg::remove(3)))?;
            trigger(&mut peer)?;
            end_transfer(&mut peer)?;
            ensure_transferee(TRANSFER_ENDS, &mut peer, &format!("{first}, and {second}"), NONE)?;
        }
    }
    Ok(())
}

fn ensure_transferee(promise: Promise, peer: &mut Peer, description: &str, expected: PeerId) -> Check {
    let status = peer.status();
    let name = format!("follower 3 was the transfer target, and then {description}");
    ensure!(
        promise,
        status.transferee == expected,
        "{name}; the leader's transfer target is {}",
        status.transferee
    );
    peer.propose("b")?;
    ensure!(
        promise,
        status.role != raft::Role::Leader || peer.answer.is_ok() == (expected == NONE),
        "{name}; the transfer target should be {expected} (0: none); a proposal returned {:?}",
        peer.answer
    );
    Ok(())
}

/// > Proposals, responses and repeated requests must not end it
const TRANSFER_CONTINUES: Promise = Promise::new(
    "thesis §3.10, 3a-membership.md#transfer",
    "a leader transfer is not ended by responses, rejected proposals or a repeated request",
    "transfers would fail in a busy group, and the scheduler could not move leaders",
);

pub fn nothing_else_ends_a_hand_over() -> Check {
    let events: [Event; 8] = [
        ("the application repeats the transfer request", |peer| request_transfer(peer, 3)),
        ("the other followers acknowledge the entry", commit_and_apply),
        ("follower 3 acknowledges an earlier append", |peer| peer.receive(msg::append_ok(3, 1, 1, 1))),
        ("follower 3 rejects an append", |peer| peer.receive(msg::append_reject(3, 1, 1, 1, at(0, 0)))),
        ("follower 3 responds to a heartbeat", |peer| peer.receive(msg::heartbeat_ok(3, 1, 1))),
        ("a late vote arrives", |peer| peer.receive(msg::grant(2, 1, 1))),
        ("a proposal is rejected", |peer| peer.propose("b")),
        ("half an election timeout passes", |peer| peer.tick(ELECTION / 2)),
    ];
    for (description, trigger) in events {
        let mut peer = leader_in_transfer(TRANSFER_CONTINUES, None)?;
        trigger(&mut peer)?;
        ensure_transferee(TRANSFER_CONTINUES, &mut peer, description, 3)?;
    }
    Ok(())
}

/// > It replicates its log until the transferee has all of it, using a snapshot if necessary.
///
/// > As soon as the transferee is up to date, the leader sends it `MsgTimeoutNow`.
const TRANSFER_AFTER_SNAPSHOT: Promise = Promise::new(
    "thesis §3.10, §7, 3a-membership.md#transfer",
    "a transfer target that needs a snapshot is sent the snapshot, then the entries after it, and then \
     MsgTimeoutNow",
    "leadership could not be transferred to a peer that has just joined",
);

/// The test starts a transfer while a snapshot to the target is in flight. The snapshot either covers the
/// whole log or is followed by entries.
pub fn target_on_a_snapshot_is_told_in_the_end() -> Check {
    [false, true].into_iter().try_for_each(check_transfer_after_snapshot)
}

fn check_transfer_after_snapshot(is_committed: bool) -> Check {
    let mut peer = Setup::raw(1, 3).compacted(at(5, 1)).log(&[1, 1, 1]).start()?;
    peer.win_election()?;
    if is_committed {
        peer.receive(msg::append_ok(2, 1, 2, 9))?;
    }
    let mut models = [ModelFollower::new(3, &[])];
    let mut snapshot = None;
    for _ in 0..4 * ELECTION {
        for message in peer.take_messages().into_iter().filter(|message| message.to == 3) {
            if msg::is(&message, MsgSnapshot) {
                snapshot = Some(message);
            } else if let Some(response) = models[0].answer(&message)? {
                peer.receive(response)?;
            }
        }
        if snapshot.is_some() {
            break;
        }
        peer.tick(1)?;
    }
    let Some(snapshot) = snapshot else {
        return Err(TRANSFER_AFTER_SNAPSHOT.broken(
            "the log begins at index 6, and follower 3 is empty, but it gets no snapshot".to_owned(),
        ));
    };
    request_transfer(&mut peer, 3)?;
    if let Some(response) = models[0].answer(&snapshot)? {
        peer.receive(response)?;
    }
    peer.exchange_for(1, &mut models)?;
    let got_timeout_now = !msg::of_kind(&models[0].heard, MsgTimeoutNow).is_empty();
    let last = models[0].last().index;
    ensure!(
        TRANSFER_AFTER_SNAPSHOT,
        got_timeout_now,
        "the transfer target 3 got its snapshot and has {last} of 9 entries, but was not sent MsgTimeoutNow"
    );
    Ok(())
}
