//! Tests membership changes that are applied after a newer snapshot has arrived, and followers that do not
//! install their snapshots.

use prost::Message as _;
use proto::eraftpb::{
    ConfChange, ConfChangeType, ConfState, Entry, EntryType, Message, MessageType, Snapshot, SnapshotMetadata,
};
use raft::{Config, MemStorage, RawNode, SnapshotStatus};

use crate::unit::{answer, leader, work};

fn change(kind: ConfChangeType, peer: u64) -> ConfChange {
    ConfChange { change_type: kind as i32, node_id: peer, ..ConfChange::default() }
}

fn of_leader(kind: MessageType) -> Message {
    Message { to: 2, ..answer(kind, 1) }
}

/// Returns a follower, and a membership change that a snapshot has made obsolete. The follower is set up in
/// three steps:
///
/// 1. It commits a change that adds peer 4.
/// 2. It hands the change out in a `Ready`, but the change is not applied yet.
/// 3. It receives a newer snapshot, in which peer 4 is not a member.
fn overtaken() -> (RawNode<MemStorage>, ConfChange) {
    let mut node = RawNode::new(&Config::new(2), MemStorage::new(&[1, 2, 3])).expect("a good configuration");
    let add = change(ConfChangeType::AddNode, 4);
    let entry = Entry {
        entry_type: EntryType::EntryConfChange as i32,
        index: 1,
        term: 1,
        data: add.encode_to_vec().into(),
    };
    node.step(Message { entries: vec![entry], commit: 1, ..of_leader(MessageType::MsgAppend) })
        .expect("no failure");
    let ready = node.ready();
    node.storage_mut().append(&ready.entries);
    assert_eq!(ready.committed_entries.len(), 1);
    node.advance(ready);
    let conf_state = ConfState { voters: vec![1, 2, 3], learners: vec![5] };
    let metadata = SnapshotMetadata { conf_state: Some(conf_state), index: 9, term: 1 };
    let snapshot = Snapshot { metadata: Some(metadata), ..Snapshot::default() };
    node.step(Message { snapshot: Some(snapshot), ..of_leader(MessageType::MsgSnapshot) })
        .expect("no failure");
    (node, add)
}

#[test]
fn a_change_that_a_snapshot_has_overtaken_does_nothing() {
    let (mut node, add) = overtaken();
    let members = node.conf_state();
    assert_eq!((members.voters.as_slice(), members.learners.as_slice()), (&[1, 2, 3][..], &[5][..]));
    assert_eq!(node.apply_conf_change(1, &add), members, "while the snapshot waits");
    work(&mut node);
    node.advance_apply(9);
    assert_eq!(node.apply_conf_change(1, &add), members, "once it is installed");
    assert_eq!(node.conf_state(), members);
    node.apply_conf_change(10, &add);
    assert_eq!(node.conf_state().voters, [1, 2, 3, 4], "a change behind the snapshot counts");
}

#[test]
fn a_change_counts_once() {
    let mut node = leader(&Config::new(1), &[1, 2, 3]);
    node.apply_conf_change(5, &change(ConfChangeType::RemoveNode, 3));
    node.apply_conf_change(6, &change(ConfChangeType::AddNode, 3));
    node.apply_conf_change(5, &change(ConfChangeType::RemoveNode, 3));
    assert_eq!(node.conf_state().voters, [1, 2, 3]);
}

/// Checks that a voter cannot become a learner in one step. Proposing such a change fails, and applying one
/// from the log of an earlier leader has no effect.
#[test]
fn a_voter_stays_a_voter() {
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
fn a_peer_that_does_not_take_its_snapshot_is_not_flooded() {
    let mut node = leader(&Config::new(1), &[1, 2, 3]);
    node.propose("x").expect("it leads");
    work(&mut node);
    node.step(Message { index: 2, ..answer(MessageType::MsgAppendResponse, 2) }).expect("no failure");
    work(&mut node);
    node.storage_mut().compact(2, "state".into()).expect("applied");
    let answers_old = Message { index: 1, ..answer(MessageType::MsgAppendResponse, 3) };
    let refuses = |index| Message { index, reject: true, ..answer(MessageType::MsgAppendResponse, 3) };
    let alive = answer(MessageType::MsgHeartbeatResponse, 3);
    let snapshots = |node: &mut RawNode<MemStorage>| {
        let sent = work(node).messages;
        sent.iter().filter(|message| message.msg_type() == MessageType::MsgSnapshot).count()
    };
    node.report_unreachable(3);
    node.step(refuses(1)).expect("no failure");
    let mut total = snapshots(&mut node);
    for _ in 0..5 {
        node.step(alive.clone()).expect("no failure");
        let mut between = snapshots(&mut node);
        // The follower rejects the append after index 2, because it has not installed the snapshot that was
        // reported as delivered.
        node.step(refuses(2)).expect("no failure");
        between += snapshots(&mut node);
        for _ in 0..50 {
            node.report_snapshot(3, SnapshotStatus::Finish);
            between += snapshots(&mut node);
            node.step(answers_old.clone()).expect("no failure");
            between += snapshots(&mut node);
        }
        assert!(between <= 1, "{between} snapshots between two signs of life");
        total += between;
    }
    assert!(total >= 5, "but it is tried again");
}
