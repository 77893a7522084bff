//! Unit tests of the Raft core's details: rejected inputs, assertions, and the one-line formatting for
//! traces.

mod commits;
mod config;
mod face;
mod limits;
mod malformed;
mod outbox;
mod reads;
mod snapshots;
mod start;
mod storage;
mod trace;

use proto::eraftpb::{Message, MessageType};
use raft::{Config, MemStorage, RawNode, Ready, Storage};

/// Returns the leader of term 1 in a group of `voters`, of which it is the first. All voters have
/// acknowledged its empty entry, which is committed.
fn leader(config: &Config, voters: &[u64]) -> RawNode<MemStorage> {
    leader_on(config, MemStorage::new(voters), voters)
}

/// Returns an elected leader of term 1 like [`leader`], but one that keeps its log in `disk`.
fn leader_on<S: Storage + Writable>(config: &Config, disk: S, voters: &[u64]) -> RawNode<S> {
    let mut node = RawNode::new(config, disk).expect("a good configuration");
    node.campaign().expect("nothing is refused");
    for &voter in voters.iter().filter(|&&voter| voter != config.id) {
        node.step(message_from(MessageType::MsgRequestVoteResponse, voter))
            .expect("messages from peers do not fail");
    }
    process_ready(&mut node);
    for &voter in voters.iter().filter(|&&voter| voter != config.id) {
        node.step(Message { index: 1, ..message_from(MessageType::MsgAppendResponse, voter) })
            .expect("no failure");
    }
    process_ready(&mut node);
    node
}

/// Returns a message of type `kind` from peer `from` to peer 1, in term 1.
fn message_from(kind: MessageType, from: u64) -> Message {
    Message { msg_type: kind as i32, to: 1, from, term: 1, ..Message::default() }
}

/// A storage that is backed by a `MemStorage`, to which tests write the contents of each `Ready`.
trait Writable {
    fn memory(&mut self) -> &mut MemStorage;
}

impl Writable for MemStorage {
    fn memory(&mut self) -> &mut MemStorage {
        self
    }
}

/// Takes one `Ready`, persists it, and reports it as done and its committed entries as applied. Returns that
/// `Ready`.
fn process_ready<S: Storage + Writable>(node: &mut RawNode<S>) -> Ready {
    let ready = node.ready();
    let disk = node.storage_mut().memory();
    if let Some(snapshot) = &ready.snapshot {
        disk.apply_snapshot(snapshot.clone());
    }
    disk.append(&ready.entries);
    if let Some(hard_state) = ready.hard_state {
        disk.set_hard_state(hard_state);
    }
    node.advance(ready.clone());
    if let Some(last) = ready.committed_entries.last() {
        node.advance_apply(last.index);
    }
    ready
}
