//! Implements the benchmark's `Node` trait for TinyKV's Raft core.

use proto::eraftpb::Message;
use raft::{Config, MemStorage, RawNode, Storage as _};

use crate::cluster::Node;

/// A TinyKV Raft node.
pub struct TinyKvNode {
    node: RawNode<MemStorage>,
}

impl Node for TinyKvNode {
    type Message = Message;
    type Tuning = ();

    fn new(id: u64, voters: &[u64], (): ()) -> TinyKvNode {
        let config = Config { max_message_bytes: 1 << 20, max_inflight_messages: 256, ..Config::new(id) };
        TinyKvNode {
            node: RawNode::new(&config, MemStorage::new(voters)).expect("a new node starts without an error"),
        }
    }

    fn campaign(&mut self) {
        self.node.campaign().expect("a fresh node may campaign");
    }

    fn tick(&mut self) {
        self.node.tick();
    }

    fn propose(&mut self, command: Vec<u8>) {
        self.node.propose(command).expect("the leader accepts proposals");
    }

    fn step(&mut self, message: Message) {
        self.node.step(message).expect("a node accepts every message from the other nodes");
    }

    fn receiver(message: &Message) -> u64 {
        message.to
    }

    fn handle_ready(&mut self, out: &mut Vec<Message>, apply: &mut dyn FnMut(&[u8])) -> bool {
        if !self.node.has_ready() {
            return false;
        }
        let mut ready = self.node.ready();
        assert!(ready.snapshot.is_none(), "nothing is compacted here");
        let storage = self.node.storage_mut();
        storage.append(&ready.entries);
        if let Some(hard_state) = ready.hard_state.take() {
            storage.set_hard_state(hard_state);
        }
        out.append(&mut ready.messages);
        for entry in &ready.committed_entries {
            apply(&entry.data);
        }
        let applied = ready.committed_entries.last().map(|entry| entry.index);
        self.node.advance(ready);
        if let Some(index) = applied {
            self.node.advance_apply(index);
        }
        true
    }

    fn compact(&mut self, keep: u64) {
        let storage = self.node.storage_mut();
        let index = storage.last_index().expect("reading from memory storage cannot fail") - keep;
        storage.compact(index, Vec::new().into()).expect("the entry is in the log");
    }
}
