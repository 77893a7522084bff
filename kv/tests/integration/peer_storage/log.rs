//! Tests the log entries on disk and in the cache after appends, compactions and restarts.

use std::ops::Bound;

use kv::engine::{Cf, Engine, Read, WriteBatch};
use kv::raftstore::context::StoreEvent;
use kv::raftstore::meta::{keys, states};
use kv::raftstore::peer_storage::{InvokeContext, RoundWrites};
use kv::raftstore::task::RaftLogGcTask;
use kv::worker::Runnable;
use proptest::prelude::*;
use proto::eraftpb::Entry;
use proto::raft_serverpb::{RaftApplyState, RaftTruncatedState};
use raft::{Ready, Storage, StorageError, limit_bytes};

use crate::peer_storage::disk::Disk;
use crate::peer_storage::init::bootstrapped;
use crate::peer_storage::model::{REGION, entries, entry, hard_state};
use crate::peer_storage::node::Node;

fn append(entries: Vec<Entry>) -> Ready {
    let term = entries.last().unwrap().term;
    Ready { entries, hard_state: Some(hard_state(term, 1, 5)), must_sync: true, ..Ready::default() }
}

/// Returns the indexes of all log entries on disk.
pub fn on_disk(disk: &Disk) -> Vec<u64> {
    let pairs = disk.raft.range(Cf::Raft, Bound::Unbounded, Bound::Unbounded).unwrap();
    pairs.filter_map(|pair| keys::decode_raft_log_key(&pair.unwrap().0)).map(|(_, index)| index).collect()
}

fn log_of(node: &Node) -> Vec<Entry> {
    let (first, last) = (node.storage.first_index().unwrap(), node.storage.last_index().unwrap());
    let entries = node.storage.entries(first, last + 1, u64::MAX).unwrap();
    for entry in &entries {
        assert_eq!(node.storage.term(entry.index).unwrap(), entry.term);
    }
    entries
}

#[test]
fn synced_entries_survive_a_power_loss() {
    let mut node = Node::start(bootstrapped()).unwrap();
    node.round(&append(entries(6, 9, 6))).unwrap();
    assert_eq!(log_of(&node), entries(6, 9, 6));
    let node = node.restart_after_power_loss();
    assert_eq!(log_of(&node), entries(6, 9, 6), "read from disk, as the cache is empty");
    assert_eq!(node.storage.term(9).unwrap(), 6);
}

#[test]
fn recent_entries_are_read_from_the_cache() {
    let mut node = Node::start(bootstrapped()).unwrap();
    node.round(&append(entries(6, 9, 6))).unwrap();
    let before = node.disk.raft.reads();
    assert_eq!(log_of(&node), entries(6, 9, 6));
    assert_eq!(node.disk.raft.reads(), before);
    node.storage.compact_cache_to(8);
    assert_eq!(log_of(&node), entries(6, 9, 6));
    assert_eq!(node.disk.raft.reads(), before + 3, "one range, and two terms");
}

#[test]
fn only_a_ready_with_must_sync_requests_an_fsync() {
    let mut node = Node::start(bootstrapped()).unwrap();
    let mut writes = RoundWrites::default();
    let commit = Ready { hard_state: Some(hard_state(5, 0, 5)), ..Ready::default() };
    node.storage.save_ready_state(&commit, &mut writes).unwrap();
    assert!(writes.is_empty() && !writes.sync_raft, "a state that has not changed is not written");
    let voted = Ready { hard_state: Some(hard_state(6, 2, 5)), must_sync: true, ..Ready::default() };
    node.storage.save_ready_state(&voted, &mut writes).unwrap();
    assert!(writes.sync_raft);
    node.storage.save_ready_state(&commit, &mut writes).unwrap();
    assert!(writes.sync_raft, "another Ready of the round does not take it back");
}

#[test]
fn conflicting_log_suffix_is_deleted_from_disk_and_cache() {
    let mut node = Node::start(bootstrapped()).unwrap();
    node.round(&append(entries(6, 12, 6))).unwrap();
    node.round(&append(entries(8, 9, 7))).unwrap();
    let expected = [entries(6, 7, 6), entries(8, 9, 7)].concat();
    assert_eq!(log_of(&node), expected);
    assert_eq!(on_disk(&node.disk), [6, 7, 8, 9], "nothing is left behind the new end");
    assert_eq!(node.storage.raft_state().last_index, 9);
    assert_eq!(node.storage.term(9).unwrap(), 7);
    assert_eq!(node.storage.term(10).unwrap_err(), StorageError::Unavailable.into());
    assert_eq!(log_of(&node.restart()), expected);
}

#[test]
fn last_index_advances_only_after_the_write() {
    let mut node = Node::start(bootstrapped()).unwrap();
    let mut writes = RoundWrites::default();
    let mut ctx = InvokeContext::new(&node.storage);
    node.storage.append(&mut ctx, &entries(6, 8, 6), &mut writes);
    assert_eq!((ctx.raft_state.last_index, ctx.last_term), (8, 6));
    assert_eq!(node.storage.last_index().unwrap(), 5);
    node.storage.append(&mut ctx, &[], &mut writes);
    assert_eq!((ctx.raft_state.last_index, ctx.last_term), (8, 6), "no entries, no change");
    node.storage.append(&mut ctx, &[entry(7, 7)], &mut writes);
    assert_eq!((ctx.raft_state.last_index, ctx.last_term), (7, 7));
    node.storage.post_ready(InvokeContext { raft_state: state(ctx.raft_state, 7), ..ctx });
    assert_eq!(node.storage.term(7).unwrap(), 7);
}

fn state(state: proto::raft_serverpb::RaftLocalState, term: u64) -> proto::raft_serverpb::RaftLocalState {
    proto::raft_serverpb::RaftLocalState { hard_state: Some(hard_state(term, 0, 5)), ..state }
}

#[test]
fn out_of_range_reads_distinguish_compacted_from_unavailable() {
    let mut node = Node::start(bootstrapped()).unwrap();
    node.round(&append(entries(6, 12, 6))).unwrap();
    node.apply_to(9).unwrap();
    node.compact_to(8).unwrap();
    let storage = &node.storage;
    assert_eq!(storage.first_index().unwrap(), 9);
    assert_eq!(storage.term(8).unwrap(), 6, "the term of the last compacted entry is still known");
    assert_eq!(storage.term(7).unwrap_err(), StorageError::Compacted.into());
    assert_eq!(storage.entries(8, 10, u64::MAX).unwrap_err(), StorageError::Compacted.into());
    assert_eq!(storage.entries(12, 14, u64::MAX).unwrap_err(), StorageError::Unavailable.into());
    assert_eq!(storage.entries(13, 13, u64::MAX).unwrap(), []);
    assert_eq!(storage.entries(9, 13, 0).unwrap(), [entry(9, 6)], "one entry always fits");
}

#[test]
fn missing_entry_is_an_error_and_not_a_short_read() {
    let mut node = Node::start(bootstrapped()).unwrap();
    node.round(&append(entries(6, 12, 6))).unwrap();
    node.storage.compact_cache_to(12);
    let mut batch = WriteBatch::new();
    batch.delete(Cf::Raft, keys::raft_log_key(REGION, 8));
    node.disk.raft.write(batch).unwrap();
    for low in [6, 8] {
        let error = node.storage.entries(low, 11, u64::MAX).unwrap_err().to_string();
        assert!(error.contains("entry 8 is missing"), "{error}");
    }
    assert!(node.storage.term(8).is_err());
    assert_eq!(node.storage.entries(6, 8, u64::MAX).unwrap(), entries(6, 7, 6));
}

#[test]
fn log_gc_syncs_kvdb_before_deleting_entries() {
    let mut node = Node::start(bootstrapped()).unwrap();
    node.round(&append(entries(6, 12, 6))).unwrap();
    node.apply_to(11).unwrap();
    node.compact_to(10).unwrap();
    assert_eq!(on_disk(&node.disk), [11, 12]);
    let node = node.restart_after_power_loss();
    assert_eq!(node.storage.truncated_index(), 10, "kvdb did not forget what the log cannot repeat");
    assert_eq!(node.storage.applied_index(), 11);
}

#[test]
fn log_gc_deletes_only_truncated_entries() {
    let mut node = Node::start(bootstrapped()).unwrap();
    node.round(&append(entries(6, 12, 6))).unwrap();
    node.apply_to(11).unwrap();
    node.collect(11);
    assert_eq!(on_disk(&node.disk), [6, 7, 8, 9, 10, 11, 12], "the truncated state says 5");
    node.truncate_to(8).unwrap();
    node.collect(8);
    assert_eq!(on_disk(&node.disk), [8, 9, 10, 11, 12], "nor more than it was asked to");
    node.collect(100);
    assert_eq!(on_disk(&node.disk), [9, 10, 11, 12]);
    node.gc.run(vec![RaftLogGcTask { region_id: 99, end_index: 100 }]);
    node.check_running().unwrap();
}

#[test]
fn log_gc_deletes_in_batches_and_records_its_progress() {
    let mut node = Node::start(bootstrapped()).unwrap();
    node.round(&append(entries(6, 3000, 6))).unwrap();
    node.apply_to(2900).unwrap();
    let before = node.disk.countdown.calls_left();
    node.compact_to(2800).unwrap();
    assert_eq!(before - node.disk.countdown.calls_left(), 1 + 1 + 3, "the state, the sync, three batches");
    assert_eq!(on_disk(&node.disk)[0], 2801);
    let before = node.disk.countdown.calls_left();
    node.collect(2801);
    assert_eq!(before, node.disk.countdown.calls_left(), "nothing is left to do");
}

#[test]
fn log_gc_syncs_once_for_all_queued_tasks() {
    let mut node = Node::start(bootstrapped()).unwrap();
    node.round(&append(entries(6, 12, 6))).unwrap();
    node.apply_to(11).unwrap();
    node.truncate_to(9).unwrap();
    // Add two more regions: one whose log is truncated at index 8, and one with no entries to delete.
    let (other, idle) = (REGION + 1, REGION + 2);
    let (mut raft, mut kv) = (WriteBatch::new(), WriteBatch::new());
    for region_id in [other, idle] {
        for entry in entries(6, 12, 6) {
            raft.put(Cf::Raft, keys::raft_log_key(region_id, entry.index), states::encode_entry(&entry));
        }
        let index = if region_id == other { 8 } else { 0 };
        let truncated_state = Some(RaftTruncatedState { index, term: 6 });
        let state = RaftApplyState { applied_index: 11, truncated_state };
        kv.put_msg(Cf::Raft, keys::apply_state_key(region_id), &state);
    }
    node.disk.raft.write(raft).unwrap();
    node.disk.kv.write(kv).unwrap();

    let before = node.disk.countdown.calls_left();
    let task = |region_id, end_index| RaftLogGcTask { region_id, end_index };
    let tasks = [(REGION, 8), (other, 100), (idle, 100), (REGION, 10), (REGION, 7)];
    node.gc.run(tasks.map(|(region_id, end_index)| task(region_id, end_index)).to_vec());
    assert_eq!(
        before - node.disk.countdown.calls_left(),
        1 + 2,
        "a sync, and a batch for each region that has any"
    );
    let compacted = |region_id, index| StoreEvent::LogCompacted { region_id, index };
    assert_eq!(node.recorder.events(), [compacted(REGION, 9), compacted(other, 8)]);
    let remaining_indexes = |disk: &Disk, region_id| -> Vec<u64> {
        let kept = |index: &u64| states::load_entry(&*disk.raft, region_id, *index).unwrap().is_some();
        (6..=12).filter(kept).collect()
    };
    assert_eq!(remaining_indexes(&node.disk, REGION), [10, 11, 12]);
    assert_eq!(remaining_indexes(&node.disk, other), [9, 10, 11, 12]);
    assert_eq!(remaining_indexes(&node.disk, idle), [6, 7, 8, 9, 10, 11, 12]);

    let disk = node.disk.after_power_loss(0, 0, usize::MAX);
    for (region_id, index) in [(REGION, 9), (other, 8)] {
        let state = states::load_apply_state(&*disk.kv, region_id).unwrap().unwrap();
        let truncated = state.truncated_state.unwrap().index;
        assert_eq!(truncated, index, "kvdb did not forget what the log of region {region_id} cannot repeat");
    }
}

#[test]
fn log_can_be_cleared_after_a_crash_between_gc_batches() {
    for surviving_batches in 0..=3 {
        let mut node = Node::start(bootstrapped()).unwrap();
        node.round(&append(entries(6, 3000, 6))).unwrap();
        node.apply_to(2900).unwrap();
        node.compact_to(2800).unwrap();
        let disk = node.disk.after_power_loss(surviving_batches, 0, usize::MAX);
        let mut node = Node::start(disk).unwrap();
        let mut writes = RoundWrites::default();
        node.storage.clear_meta(&mut writes).unwrap();
        node.write(writes).unwrap();
        assert_eq!(on_disk(&node.disk), []);
        assert_eq!(node.disk.raft.range_count(Cf::Raft), 0, "no key of the region is left in raftdb");
    }
}

#[test]
fn failed_write_during_log_gc_stops_the_store() {
    let mut node = Node::start(bootstrapped()).unwrap();
    node.round(&append(entries(6, 12, 6))).unwrap();
    node.apply_to(11).unwrap();
    node.disk.countdown.fail_after(1);
    assert!(node.compact_to(10).is_err());
    assert!(node.fatal.is_stopped());
    assert_eq!(on_disk(&node.disk).len(), 7);
}

/// One randomly generated operation on a log.
#[derive(Clone, Debug)]
enum Step {
    /// Appends `count` entries in a new term. They replace the last `back` entries of the log, but no applied
    /// entry. The first new entry has `bytes` bytes of data.
    Append {
        back: u64,
        count: u64,
        bytes: usize,
    },
    /// Advances the peer's applied index by the given number of log entries, but not past the end of the log.
    Apply(u64),
    /// Removes the given number of entries from the start of the peer's Raft log, but only entries that are
    /// applied.
    Compact(u64),
    ForgetCache(u64),
    Restart,
    PowerLoss,
}

fn step() -> impl Strategy<Value = Step> {
    prop_oneof![
        6 => (0..5u64, 1..6u64, 0..200usize)
            .prop_map(|(back, count, bytes)| Step::Append { back, count, bytes }),
        4 => (1..6u64).prop_map(Step::Apply),
        2 => (1..6u64).prop_map(Step::Compact),
        1 => (0..10u64).prop_map(Step::ForgetCache),
        1 => Just(Step::Restart),
        1 => Just(Step::PowerLoss),
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 300, failure_persistence: None, ..ProptestConfig::default() })]

    /// After any sequence of operations, a peer storage returns the same entries as a plain vector.
    #[test]
    fn log_storage_matches_a_vector_model(
        steps in prop::collection::vec(step(), 1..40),
        queries in prop::collection::vec((0..60u64, 0..60u64, 0..1000u64), 1..20),
    ) {
        let mut node = Node::start(bootstrapped()).unwrap();
        // `model[i]` is the entry at index i + 6. Compacted entries stay in the model.
        let mut model: Vec<Entry> = Vec::new();
        let mut term = 5;
        for step in steps {
            let (applied, last) = (node.storage.applied_index(), 5 + model.len() as u64);
            match step {
                Step::Append { back, count, bytes } => {
                    term += 1;
                    let from = (last + 1).saturating_sub(back).max(applied + 1);
                    let mut new = entries(from, from + count - 1, term);
                    new[0].data = vec![b'x'; bytes].into();
                    model.truncate((from - 6) as usize);
                    model.extend(new.clone());
                    node.round(&append(new)).unwrap();
                }
                Step::Apply(count) => node.apply_to((applied + count).min(last)).unwrap(),
                Step::Compact(count) => {
                    let to = (node.storage.truncated_index() + count).min(applied);
                    if to > node.storage.truncated_index() {
                        node.compact_to(to).unwrap();
                    }
                }
                Step::ForgetCache(index) => node.storage.compact_cache_to(index),
                Step::Restart => node = node.restart(),
                Step::PowerLoss => node = node.restart_after_power_loss(),
            }
            let first = node.storage.first_index().unwrap();
            prop_assert_eq!(node.storage.last_index().unwrap(), 5 + model.len() as u64);
            prop_assert_eq!(&log_of(&node)[..], &model[(first - 6) as usize..]);
            prop_assert_eq!(on_disk(&node.disk).last().copied().unwrap_or(5).max(first - 1), 5 + model.len() as u64);
        }
        let first = node.storage.first_index().unwrap();
        for (low, high, bytes) in queries {
            let low = first + low % (model.len() as u64 + 7 - first);
            let high = (low + high).min(6 + model.len() as u64);
            let expected = &model[(low - 6) as usize..(high - 6) as usize];
            let expected = &expected[..limit_bytes(expected, bytes)];
            prop_assert_eq!(&node.storage.entries(low, high, bytes).unwrap()[..], expected);
        }
    }
}
