//! Tests `RawNode::read_index` for reads that a quorum must confirm.

use bytes::Bytes;
use proto::eraftpb::{Message, MessageType};
use raft::{Config, MemStorage, RawNode};

use crate::unit::{leader, message_from, process_ready};

/// Processes the leader's next `Ready`, and returns the context of the heartbeats in it.
fn round(node: &mut RawNode<MemStorage>) -> Bytes {
    let ready = process_ready(node);
    let heartbeat = ready.messages.iter().find(|message| message.msg_type() == MessageType::MsgHeartbeat);
    heartbeat.expect("a round of heartbeats").context.clone()
}

fn acknowledge(node: &mut RawNode<MemStorage>, from: u64, context: &Bytes) -> Vec<(u64, Bytes)> {
    let response =
        Message { context: context.clone(), ..message_from(MessageType::MsgHeartbeatResponse, from) };
    node.step(response).expect("messages from peers do not fail");
    process_ready(node).read_states.into_iter().map(|read| (read.index, read.context)).collect()
}

const FIVE_VOTERS: &[u64] = &[1, 2, 3, 4, 5];

#[test]
fn read_is_confirmed_by_a_quorum_of_distinct_voters() {
    let mut node = leader(&Config::new(1), FIVE_VOTERS);
    node.read_index("a");
    let first = round(&mut node);
    assert_eq!(acknowledge(&mut node, 2, &first), []);
    assert_eq!(acknowledge(&mut node, 2, &first), [], "twice the same is one");
    assert_eq!(acknowledge(&mut node, 9, &first), [], "a stranger");
    assert_eq!(acknowledge(&mut node, 3, &first), [(1, "a".into())]);
    assert_eq!(acknowledge(&mut node, 4, &first), [], "once");
}

#[test]
fn confirming_a_read_confirms_all_earlier_reads() {
    let mut node = leader(&Config::new(1), FIVE_VOTERS);
    node.read_index("a");
    let first = round(&mut node);
    node.read_index("b");
    let second = round(&mut node);
    assert_eq!(acknowledge(&mut node, 2, &second), []);
    assert_eq!(acknowledge(&mut node, 3, &first), [], "of the older round there is one answer");
    assert_eq!(acknowledge(&mut node, 4, &second), [(1, "a".into()), (1, "b".into())]);
}

#[test]
fn confirming_a_read_leaves_later_reads_pending() {
    let mut node = leader(&Config::new(1), &[1, 2, 3]);
    node.read_index("a");
    let first = round(&mut node);
    node.read_index("b");
    let second = round(&mut node);
    assert_eq!(acknowledge(&mut node, 2, &first), [(1, "a".into())]);
    assert_eq!(acknowledge(&mut node, 2, &second), [(1, "b".into())]);
}

/// Checks that a read which reuses the context of a finished read gets its own round of heartbeats. Responses
/// to the first round must not confirm the second read.
#[test]
fn reused_read_context_needs_a_new_heartbeat_round() {
    let mut node = leader(&Config::new(1), &[1, 2, 3]);
    node.read_index("a");
    let first = round(&mut node);
    assert_eq!(acknowledge(&mut node, 2, &first).len(), 1);
    node.read_index("a");
    let second = round(&mut node);
    assert_ne!(first, second);
    assert_eq!(acknowledge(&mut node, 3, &first), []);
    assert_eq!(acknowledge(&mut node, 3, &second).len(), 1);
}

/// Checks that repeating a pending read restarts it with the current commit index. The caller cannot tell
/// which of the two requests a response belongs to, so the response must be valid for the later one.
#[test]
fn repeated_read_uses_the_current_commit_index() {
    let mut node = leader(&Config::new(1), &[1, 2, 3]);
    node.read_index("a");
    let first = round(&mut node);
    node.propose("x").expect("it leads");
    process_ready(&mut node);
    node.step(Message { index: 2, ..message_from(MessageType::MsgAppendResponse, 2) }).expect("no failure");
    node.read_index("a");
    let second = round(&mut node);
    assert_eq!(acknowledge(&mut node, 2, &first), [], "a round that is older than the second asking");
    assert_eq!(acknowledge(&mut node, 2, &second), [(2, "a".into())]);
    assert_eq!(acknowledge(&mut node, 3, &second), [], "once");
}

/// Checks that a leader drops its pending reads when it steps down.
#[test]
fn a_deposed_leader_forgets_its_reads() {
    let mut node = leader(&Config::new(1), &[1, 2, 3]);
    node.read_index("a");
    let context = round(&mut node);
    let heartbeat = Message { term: 2, ..message_from(MessageType::MsgHeartbeat, 2) };
    node.step(heartbeat).expect("messages from peers do not fail");
    process_ready(&mut node);
    assert_eq!(acknowledge(&mut node, 3, &context), []);
}
