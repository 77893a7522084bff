//! Tests that the proposals between two `Ready`s are batched into as few appends as the size limits allow.

use proto::eraftpb::{Message, MessageType};
use raft::Config;

use crate::unit::{leader, message_from, process_ready};

/// Proposes one entry for each size in `proposals`, in bytes. Returns the number of entries in each resulting
/// append to peer 2.
fn append_lengths(config: &Config, proposals: &[usize]) -> Vec<usize> {
    let mut node = leader(config, &[1, 2]);
    for &bytes in proposals {
        node.propose(vec![b'x'; bytes]).expect("it leads");
    }
    appends(&process_ready(&mut node).messages)
}

fn appends(messages: &[Message]) -> Vec<usize> {
    let appends = messages.iter().filter(|message| message.msg_type() == MessageType::MsgAppend);
    appends.map(|append| append.entries.len()).collect()
}

#[test]
fn proposals_are_batched_into_one_append() {
    assert_eq!(append_lengths(&Config::new(1), &[10; 100]), [100]);
}

#[test]
fn appends_respect_max_message_bytes() {
    let config = Config { max_message_bytes: 10, ..Config::new(1) };
    assert_eq!(append_lengths(&config, &[4, 4, 4, 4]), [2, 2]);
    assert_eq!(
        append_lengths(&config, &[11, 1, 9, 1, 1]),
        [1, 2, 2],
        "an entry that is too large goes alone"
    );
}

#[test]
fn zero_max_message_bytes_sends_one_entry_per_append() {
    let config = Config { max_message_bytes: 0, ..Config::new(1) };
    assert_eq!(append_lengths(&config, &[1, 0, 1]), [1, 1, 1]);
}

#[test]
fn batched_append_counts_once_towards_the_inflight_limit() {
    let config = Config { max_inflight_messages: 2, max_message_bytes: 3, ..Config::new(1) };
    let mut node = leader(&config, &[1, 2]);
    for _ in 0..5 {
        node.propose("x").expect("it leads");
    }
    assert_eq!(appends(&process_ready(&mut node).messages), [3, 2]);
    assert!(node.progress(2).expect("a member").paused);
    node.propose("x").expect("it leads");
    assert!(appends(&process_ready(&mut node).messages).is_empty(), "two appends are on their way");
    node.step(Message { index: 4, ..message_from(MessageType::MsgAppendResponse, 2) }).expect("no failure");
    assert_eq!(appends(&process_ready(&mut node).messages), [1]);
}

/// Checks that an append carries the commit index as of the `Ready` that returns it, not as of the proposal.
#[test]
fn batched_append_carries_the_latest_commit_index() {
    let mut node = leader(&Config::new(1), &[1, 2]);
    node.propose("a").expect("it leads");
    process_ready(&mut node);
    node.propose("b").expect("it leads");
    node.step(Message { index: 2, ..message_from(MessageType::MsgAppendResponse, 2) }).expect("no failure");
    node.propose("c").expect("it leads");
    let messages = process_ready(&mut node).messages;
    let last = messages.last().expect("an append");
    assert_eq!((last.commit, last.index + last.entries.len() as u64), (2, 4));
}

/// Checks that a later proposal is not added to an append that a `Ready` has already returned.
#[test]
fn later_proposal_is_not_added_to_an_append_in_a_taken_ready() {
    let mut node = leader(&Config::new(1), &[1, 2]);
    node.propose("a").expect("it leads");
    let ready = node.ready();
    node.propose("b").expect("it leads");
    assert_eq!(appends(&ready.messages), [1]);
    node.storage_mut().append(&ready.entries);
    node.advance(ready);
    assert_eq!(appends(&node.ready().messages), [1]);
}
