//! Tests membership changes that are applied after a newer snapshot has arrived, and followers that do not
//! install their snapshots.

use prost::Message as _;
use proto::eraftpb::{
    ConfChange, ConfChangeType, ConfState, Entry, EntryType, Message, MessageType, Snapshot, SnapshotMetadata,
};
use raft::{Config, MemStorage, RawNode, SnapshotStatus};

use crate::unit::{leader, message_from, process_ready};

fn change(kind: ConfChangeType, peer: u64) -> ConfChange {
    ConfChange { change_type: kind as i32, node_id: peer, ..ConfChange::default() }
}

fn from_leader(kind: MessageType) -> Message {
    Message { to: 2, ..message_from(kind, 1) }
}

/// Returns a follower, and a membership change that a snapshot has made obsolete. The follower is set up in
/// three steps:
///
/// 1. It commits a change that adds peer 4.
/// 2. It hands the change out in a `Ready`, but the change is not applied yet.
/// 3. It receives a newer snapshot, in which peer 4 is not a member.
fn follower_with_obsolete_change() -> (RawNode<MemStorage>, ConfChange) {
    let mut node = RawNode::new(&Config::new(2), MemStorage::new(&[1, 2, 3])).expect("a good configuration");
    let add = change(ConfChangeType::AddNode, 4);
    let entry = Entry {
        entry_type: EntryType::EntryConfChange as i32,
        index: 1,
        term: 1,
        data: add.encode_to_vec().into(),
    };
    node.step(Message { entries: vec![entry], commit: 1, ..from_leader(MessageType::MsgAppend) })
        .expect("no failure");
    let ready = node.ready();
    node.storage_mut().append(&ready.entries);
    assert_eq!(ready.committed_entries.len(), 1);
    node.advance(ready);
    let conf_state = ConfState { voters: vec![1, 2, 3], learners: vec![5] };
    let metadata = SnapshotMetadata { conf_state: Some(conf_state), index: 9, term: 1 };
    let snapshot = Snapshot { metadata: Some(metadata), ..Snapshot::default() };
    node.step(Message { snapshot: Some(snapshot), ..from_leader(MessageType::MsgSnapshot) })
        .expect("no failure");
    (node, add)
}

#[test]
fn conf_change_older_than_a_snapshot_has_no_effect() {
    let (mut node, add) = follower_with_obsolete_change();
    let members = node.conf_state();
    assert_eq!((members.voters.as_slice(), members.learners.as_slice()), (&[1, 2, 3][..], &[5][..]));
    assert_eq!(node.apply_conf_change(1, &add), members, "while the snapshot waits");
    process_ready(&mut node);
    node.advance_apply(9);
    assert_eq!(node.apply_conf_change(1, &add), members, "once it is installed");
    assert_eq!(node.conf_state(), members);
    node.apply_conf_change(10, &add);
    assert_eq!(node.conf_state().voters, [1, 2, 3, 4], "a change behind the snapshot counts");
}

#[test]
fn conf_change_applied_twice_takes_effect_once() {
    let mut node = leader(&Config::new(1), &[1, 2, 3]);
    node.apply_conf_change(5, &change(ConfChangeType::RemoveNode, 3));
    node.apply_conf_change(6, &change(ConfChangeType::AddNode, 3));
    node.apply_conf_change(5, &change(ConfChangeType::RemoveNode, 3));
    assert_eq!(node.conf_state().voters, [1, 2, 3]);
}

/// Checks that a voter cannot become a learner in one step. Proposing such a change fails, and applying one
/// from the log of an earlier leader has no effect.
#[test]
fn voter_cannot_be_demoted_to_learner() {
    let mut node = leader(&Config::new(1), &[1, 2, 3]);
    let demotion = change(ConfChangeType::AddLearnerNode, 2);
    assert_eq!(node.propose_conf_change(&demotion), Err(raft::Error::InvalidConfChange(2)));
    assert!(!node.has_ready());
    let members = node.apply_conf_change(2, &demotion);
    assert_eq!((members.voters.as_slice(), members.learners.as_slice()), (&[1, 2, 3][..], &[][..]));
}

/// Checks that a follower which never installs its snapshot gets at most one snapshot between two heartbeat
/// responses. This holds however often the transport reports a delivery and the follower acknowledges its old
/// index.
#[test]
fn follower_that_never_installs_its_snapshot_is_not_flooded() {
    let mut node = leader(&Config::new(1), &[1, 2, 3]);
    node.propose("x").expect("it leads");
    process_ready(&mut node);
    node.step(Message { index: 2, ..message_from(MessageType::MsgAppendResponse, 2) }).expect("no failure");
    process_ready(&mut node);
    node.storage_mut().compact(2, "state".into()).expect("applied");
    let stale_ack = Message { index: 1, ..message_from(MessageType::MsgAppendResponse, 3) };
    let rejection =
        |index| Message { index, reject: true, ..message_from(MessageType::MsgAppendResponse, 3) };
    let heartbeat_response = message_from(MessageType::MsgHeartbeatResponse, 3);
    let snapshots = |node: &mut RawNode<MemStorage>| {
        let sent = process_ready(node).messages;
        sent.iter().filter(|message| message.msg_type() == MessageType::MsgSnapshot).count()
    };
    node.report_unreachable(3);
    node.step(rejection(1)).expect("no failure");
    let mut total = snapshots(&mut node);
    for _ in 0..5 {
        node.step(heartbeat_response.clone()).expect("no failure");
        let mut sent_in_round = snapshots(&mut node);
        // The follower rejects the append after index 2, because it has not installed the snapshot that was
        // reported as delivered.
        node.step(rejection(2)).expect("no failure");
        sent_in_round += snapshots(&mut node);
        for _ in 0..50 {
            node.report_snapshot(3, SnapshotStatus::Finish);
            sent_in_round += snapshots(&mut node);
            node.step(stale_ack.clone()).expect("no failure");
            sent_in_round += snapshots(&mut node);
        }
        assert!(sent_in_round <= 1, "{sent_in_round} snapshots between two signs of life");
        total += sent_in_round;
    }
    assert!(total >= 5, "but it is tried again");
}
