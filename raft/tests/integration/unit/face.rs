//! Tests which inputs `RawNode` rejects or ignores, and that peers in equal states have equal hashes.

use std::hash::{DefaultHasher, Hash, Hasher};

use proto::eraftpb::{ConfState, Entry, Message, MessageType, Snapshot, SnapshotMetadata};
use raft::{Config, Error, MemStorage, RawNode, Role};

use crate::unit::{leader, message_from, process_ready};

#[test]
fn local_message_types_are_rejected_by_step() {
    use MessageType::*;
    let mut node = leader(&Config::new(1), &[1, 2, 3]);
    for kind in [MsgHup, MsgBeat, MsgPropose, MsgUnreachable, MsgSnapStatus, MsgCheckQuorum] {
        assert_eq!(node.step(message_from(kind, 2)), Err(Error::LocalMessage(kind.as_str_name())));
    }
    assert!(!node.has_ready());
}

/// Checks that a leader ignores responses from a non-member, such as a removed peer, as well as delivery
/// reports about that peer and requests to transfer the leadership to it.
#[test]
fn leader_ignores_non_members() {
    use MessageType::*;
    let mut node = leader(&Config::new(1), &[1, 2, 3]);
    let before = node.status();
    for kind in [MsgAppendResponse, MsgHeartbeatResponse, MsgRequestVoteResponse] {
        node.step(Message { index: 1, ..message_from(kind, 9) }).expect("messages from peers do not fail");
    }
    node.report_unreachable(9);
    node.transfer_leader(9);
    assert_eq!((node.status(), node.progress(9)), (before, None));
    assert!(!node.has_ready());
}

/// Checks that a follower drops the message types that only a leader or a candidate handles.
#[test]
fn unexpected_messages_are_dropped() {
    use MessageType::*;
    let mut follower =
        RawNode::new(&Config::new(2), MemStorage::new(&[1, 2, 3])).expect("a good configuration");
    follower.step(Message { to: 2, ..message_from(MsgHeartbeat, 1) }).expect("no failure");
    process_ready(&mut follower);
    for kind in [
        MsgAppendResponse,
        MsgHeartbeatResponse,
        MsgRequestVoteResponse,
        MsgRequestPreVoteResponse,
        MsgReadIndex,
    ] {
        let entries = if kind == MsgReadIndex { vec![Entry::default()] } else { Vec::new() };
        follower.step(Message { to: 2, entries, ..message_from(kind, 3) }).expect("no failure");
        assert!(!follower.has_ready(), "{kind:?}");
    }
    assert_eq!(follower.status().role, Role::Follower);
}

/// Checks that a leader ignores heartbeats, appends and snapshots from another peer in its own term, because
/// a term cannot have two leaders.
#[test]
fn leader_ignores_leader_messages_in_its_own_term() {
    let mut node = leader(&Config::new(1), &[1, 2, 3]);
    let conf_state = ConfState { voters: vec![1, 2, 3], learners: Vec::new() };
    let metadata = SnapshotMetadata { conf_state: Some(conf_state), index: 9, term: 1 };
    let snapshot = Snapshot { metadata: Some(metadata), ..Snapshot::default() };
    for kind in [MessageType::MsgHeartbeat, MessageType::MsgAppend, MessageType::MsgSnapshot] {
        node.step(Message { snapshot: Some(snapshot.clone()), ..message_from(kind, 2) }).expect("no failure");
        assert_eq!(node.status().role, Role::Leader);
        assert!(!node.has_ready());
    }
}

fn hash(node: &RawNode<MemStorage>) -> u64 {
    let mut hasher = DefaultHasher::new();
    node.hash(&mut hasher);
    hasher.finish()
}

/// Checks that two peers with the same inputs have the same hash, and that a clone is independent of its
/// original.
#[test]
fn peers_with_the_same_inputs_have_the_same_hash() {
    let run = || {
        let mut node = leader(&Config::new(1), &[1, 2, 3]);
        node.propose("x").expect("it leads");
        process_ready(&mut node);
        node
    };
    let (first, mut second) = (run(), run());
    assert_eq!(hash(&first), hash(&second));
    let copy = second.clone();
    second.propose("y").expect("it leads");
    assert_ne!(hash(&copy), hash(&second));
    assert_eq!(hash(&first), hash(&copy));
}

/// Checks that a tick alone does not change a peer's hash. The model checker fires timeouts as separate
/// events, so it must treat peers that differ only in their timers as equal.
#[test]
fn tick_alone_does_not_change_the_peer_hash() {
    let fresh = RawNode::new(&Config::new(2), MemStorage::new(&[1, 2, 3])).expect("a good configuration");
    let mut ticked = fresh.clone();
    ticked.tick();
    assert_eq!(hash(&fresh), hash(&ticked));
}
