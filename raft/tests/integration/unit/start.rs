//! Tests that starting a peer from an inconsistent storage returns an error instead of panicking.

use proto::eraftpb::{Entry, HardState, Snapshot};
use raft::{Config, Error, MemStorage, RaftState, RawNode, Result, Storage};

fn disk(hard_state: HardState) -> MemStorage {
    let mut disk = MemStorage::new(&[1]);
    disk.append(&[1, 2].map(|index| Entry { index, term: 3, ..Entry::default() }));
    disk.set_hard_state(hard_state);
    disk
}

fn start_error(storage: impl Storage) -> String {
    match RawNode::new(&Config::new(1), storage).map(|node| node.term()) {
        Err(Error::CorruptState(reason)) => reason,
        other => panic!("not refused: {other:?}"),
    }
}

#[test]
fn start_fails_if_the_commit_index_is_beyond_the_log() {
    assert!(RawNode::new(&Config::new(1), disk(HardState { term: 3, vote: 1, commit: 2 })).is_ok());
    assert!(start_error(disk(HardState { term: 3, vote: 1, commit: 3 })).contains("the commit index is 3"));
}

#[test]
fn start_fails_if_an_entry_has_a_term_above_the_current_term() {
    assert!(start_error(disk(HardState { term: 2, vote: 1, commit: 2 })).contains("the current term is 2"));
}

/// A storage that reports the given first and last index, even if they are inconsistent.
struct FixedBounds(u64, u64);

impl Storage for FixedBounds {
    fn initial_state(&self) -> Result<RaftState> {
        Ok(RaftState::default())
    }
    fn entries(&self, _: u64, _: u64, _: u64) -> Result<Vec<Entry>> {
        Ok(Vec::new())
    }
    fn term(&self, _: u64) -> Result<u64> {
        Ok(0)
    }
    fn first_index(&self) -> Result<u64> {
        Ok(self.0)
    }
    fn last_index(&self) -> Result<u64> {
        Ok(self.1)
    }
    fn snapshot(&self) -> Result<Snapshot> {
        Ok(Snapshot::default())
    }
}

#[test]
fn start_fails_if_first_and_last_index_are_inconsistent() {
    assert!(RawNode::new(&Config::new(1), FixedBounds(1, 0)).is_ok());
    assert!(start_error(FixedBounds(0, 0)).contains("first index 0"));
    assert!(start_error(FixedBounds(5, 3)).contains("first index 5 and last index 3"));
}
