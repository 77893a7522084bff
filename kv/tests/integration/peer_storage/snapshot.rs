//! Tests how a peer storage requests snapshots and installs them.

use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use kv::engine::{Cf, Op, Read};
use kv::raftstore::context::StoreEvent;
use kv::raftstore::meta::{keys, states};
use kv::raftstore::msg::GenSnapTask;
use kv::raftstore::peer_storage::{ApplySnapResult, RoundWrites};
use kv::raftstore::task::{Job, JobStatus, RegionTask, SnapshotTask};
use proto::eraftpb::Snapshot;
use proto::metapb::{Region, RegionEpoch};
use proto::raft_serverpb::PeerState;
use raft::{Ready, Storage, StorageError};

use crate::peer_storage::disk::Disk;
use crate::peer_storage::init::{bootstrapped, empty};
use crate::peer_storage::log::on_disk;
use crate::peer_storage::model::{
    REGION, data_at, data_of, entries, hard_state, leaders_snapshot, region, unknown_region,
};
use crate::peer_storage::node::Node;

/// Requests a snapshot, asserts that none is available yet, and returns the task that generates it, if any.
fn request_snapshot(node: &mut Node) -> Option<GenSnapTask> {
    let unavailable = StorageError::SnapshotTemporarilyUnavailable;
    assert_eq!(node.storage.snapshot().unwrap_err(), unavailable.into());
    node.storage.take_gen_snap_task()
}

/// Returns the task that generates a snapshot of the current state of `node`, and sends it to `notifier`.
fn generate(node: &Node, notifier: SyncSender<Snapshot>) -> SnapshotTask {
    SnapshotTask::Generate {
        region: node.storage.region().clone(),
        apply_state: *node.storage.apply_state(),
        applied_term: node.storage.applied_term(),
        snapshot: kv::engine::Engine::snapshot(&*node.disk.kv),
        notifier,
    }
}

/// Returns a peer with entries 6 to 12, applied up to index 10 and compacted up to index 8.
fn leader() -> Node {
    let mut node = Node::start(bootstrapped()).unwrap();
    node.round(&append(6, 12, 6)).unwrap();
    node.apply_to(10).unwrap();
    node.compact_to(8).unwrap();
    node
}

fn append(from: u64, to: u64, term: u64) -> Ready {
    Ready {
        entries: entries(from, to, term),
        hard_state: Some(hard_state(term, 1, to)),
        must_sync: true,
        ..Ready::default()
    }
}

/// Builds the `Ready` that Raft produces when a follower accepts `snapshot`. The result is `followed_by` with
/// the snapshot added, so any log entries in `followed_by` come after the snapshot. If `followed_by` has no
/// hard state, a default one is filled in.
pub fn install(snapshot: &Snapshot, followed_by: Ready) -> Ready {
    let index = snapshot.metadata.as_ref().unwrap().index;
    let hard_state = followed_by.hard_state.unwrap_or(hard_state(9, 2, index));
    Ready { snapshot: Some(snapshot.clone()), hard_state: Some(hard_state), must_sync: true, ..followed_by }
}

#[test]
fn snapshot_is_requested_once_and_returned_once() {
    let mut node = leader();
    let task = request_snapshot(&mut node).expect("a request");
    assert_eq!(task.region_id, REGION);
    assert!(request_snapshot(&mut node).is_none(), "it is under way");
    let (snapshot, _) = leaders_snapshot(&region("", ""), 10, 6);
    task.notifier.send(snapshot.clone()).unwrap();
    assert_eq!(node.storage.snapshot().unwrap(), snapshot);
    assert!(request_snapshot(&mut node).is_some(), "the next one is made anew");
}

#[test]
fn failed_snapshot_request_is_retried() {
    let mut node = leader();
    for _ in 0..10 {
        drop(request_snapshot(&mut node).expect("a request"));
    }
}

#[test]
fn outdated_snapshot_is_regenerated() {
    let mut node = leader();
    let (old, _) = leaders_snapshot(&region("", ""), 7, 6);
    request_snapshot(&mut node).unwrap().notifier.send(old).unwrap();
    let retry_task = request_snapshot(&mut node).expect("entry 8, the next one, is deleted");
    let (oldest, _) = leaders_snapshot(&region("", ""), 8, 6);
    retry_task.notifier.send(oldest.clone()).unwrap();
    assert_eq!(node.storage.snapshot().unwrap(), oldest, "entry 9 is there");

    let task = request_snapshot(&mut node).unwrap();
    let mut changed = region("", "");
    changed.region_epoch = Some(RegionEpoch { conf_ver: 2, version: 1 });
    node.storage.set_region(changed.clone());
    task.notifier.send(leaders_snapshot(&region("", ""), 10, 6).0).unwrap();
    let retry_task = request_snapshot(&mut node).expect("a new member would not find itself in it");
    retry_task.notifier.send(leaders_snapshot(&changed, 10, 6).0).unwrap();
    assert!(node.storage.snapshot().is_ok());
}

#[test]
fn snapshot_generated_by_the_worker_installs_on_a_follower() {
    let mut node = leader();
    let task = request_snapshot(&mut node).unwrap();
    node.schedule_snapshot_task(generate(&node, task.notifier));
    // Entries that are applied later must not appear in the snapshot.
    node.apply_to(12).unwrap();
    node.run_snapshot_tasks().unwrap();
    let snapshot = node.storage.snapshot().unwrap();
    let (expected, file) = leaders_snapshot(&region("", ""), 10, 6);
    assert_eq!(snapshot, expected);
    assert_eq!(
        node.recorder.events().last(),
        Some(&StoreEvent::SnapshotGenerated { region_id: REGION, index: 10 })
    );

    let mut follower = Node::start(empty()).unwrap();
    follower.receive(&snapshot, &file).unwrap();
    follower.round(&install(&snapshot, Ready::default())).unwrap();
    follower.run_region_tasks().unwrap();
    assert!(!follower.storage.check_applying_snap());
    assert_eq!(data_of(&*follower.disk.kv), data_at(10, &region("", "")));
}

#[test]
fn a_snapshot_is_made_while_another_is_being_installed() {
    let mut node = installing_follower();
    let mut other = leader();
    let task = request_snapshot(&mut other).unwrap();
    let (notifier, receiver) = std::sync::mpsc::sync_channel(1);
    node.schedule_snapshot_task(generate(&other, notifier));
    drop(task);
    let mut snapshot_worker = node.take_snapshot_worker();
    node.disk
        .files
        .at_next_open(move || assert!(snapshot_worker.run_batch(), "the installation has just begun"));
    node.run_region_tasks().unwrap();
    assert!(!node.storage.check_applying_snap());
    assert_eq!(receiver.try_recv().unwrap(), leaders_snapshot(&region("", ""), 10, 6).0);
    assert_eq!(data_of(&*node.disk.kv), data_at(30, &region("", "")));
}

#[test]
fn disk_error_during_generation_fails_only_the_snapshot() {
    let mut node = leader();
    let task = request_snapshot(&mut node).unwrap();
    node.schedule_snapshot_task(generate(&node, task.notifier));
    node.disk.countdown.fail_after(2);
    node.run_snapshot_tasks().unwrap();
    assert!(request_snapshot(&mut node).is_some(), "it may be tried again");
    assert_eq!(node.snaps.stats().files, 0);
}

fn state_on_disk(disk: &Disk) -> (PeerState, Region) {
    let state = states::load_region_state(&*disk.kv, REGION).unwrap().unwrap();
    (state.state(), state.region.unwrap())
}

#[test]
fn snapshot_and_following_entries_replace_the_log() {
    let mut node = leader();
    let (snapshot, file) = leaders_snapshot(&region("", "k"), 30, 8);
    node.receive(&snapshot, &file).unwrap();
    let following =
        Ready { entries: entries(31, 33, 9), hard_state: Some(hard_state(9, 2, 32)), ..Ready::default() };
    let result = node.round(&install(&snapshot, following)).unwrap();
    let expected = ApplySnapResult { prev_region: region("", "").into(), region: region("", "k").into() };
    assert_eq!(result, Some(expected));

    let storage = &node.storage;
    assert!(storage.is_applying_snapshot());
    assert_eq!((storage.first_index().unwrap(), storage.last_index().unwrap()), (31, 33));
    assert_eq!((storage.applied_index(), storage.applied_term()), (30, 8));
    assert_eq!((storage.term(30).unwrap(), storage.term(33).unwrap()), (8, 9));
    assert_eq!(storage.entries(31, 34, u64::MAX).unwrap(), entries(31, 33, 9));
    assert_eq!(**storage.region(), region("", "k"));
    assert_eq!(storage.initial_state().unwrap().hard_state, hard_state(9, 2, 32));

    assert_eq!(on_disk(&node.disk), [31, 32, 33], "nothing of the old log is left");
    assert_eq!(states::load_raft_gc_index(&*node.disk.raft, REGION).unwrap(), 30);
    assert_eq!(state_on_disk(&node.disk), (PeerState::Applying, region("", "k")));
    let copy = states::load_snapshot_raft_state(&*node.disk.kv, REGION).unwrap().unwrap();
    assert_eq!((copy.last_index, copy.hard_state), (30, Some(hard_state(9, 2, 30))), "without the entries");

    assert!(node.storage.check_applying_snap(), "the data is not there yet");
    node.run_region_tasks().unwrap();
    assert!(!node.storage.check_applying_snap());
    assert!(!node.storage.is_applying_snapshot());
    assert_eq!(state_on_disk(&node.disk), (PeerState::Normal, region("", "k")));
    assert_eq!(node.disk.kv.get(Cf::Raft, &keys::snapshot_raft_state_key(REGION)).unwrap(), None);
    assert_eq!(data_of(&*node.disk.kv), data_at(30, &region("", "k")), "what lies outside is gone as well");
    assert_eq!(node.disk.files.names(), Vec::<String>::new(), "the file is not needed any more");
    let installed = StoreEvent::SnapshotInstalled { region_id: REGION, index: 30 };
    assert_eq!(node.recorder.events().last(), Some(&installed));

    node.apply_to(32).unwrap();
    let node = node.restart();
    assert_eq!(data_of(&*node.disk.kv).len(), data_of(&*node.restart().disk.kv).len());
}

#[test]
fn snapshot_discards_log_entries_after_its_index() {
    let mut node = leader();
    let (snapshot, file) = leaders_snapshot(&region("", ""), 11, 8);
    node.receive(&snapshot, &file).unwrap();
    node.round(&install(&snapshot, Ready::default())).unwrap();
    assert_eq!(node.storage.last_index().unwrap(), 11);
    assert_eq!(on_disk(&node.disk), Vec::<u64>::new());
    let node = node.restart();
    assert_eq!((node.storage.last_index().unwrap(), node.storage.term(11).unwrap()), (11, 8));
}

#[test]
fn the_raft_state_stays_on_disk_even_if_the_snapshot_does_not_change_it() {
    let mut node = leader();
    let before = *node.storage.raft_state();
    let (snapshot, file) = leaders_snapshot(&region("", ""), 12, 6);
    node.receive(&snapshot, &file).unwrap();
    let unchanged_ready = Ready { hard_state: before.hard_state, ..Ready::default() };
    node.round(&install(&snapshot, unchanged_ready)).unwrap();
    assert_eq!(*node.storage.raft_state(), before);
    assert_eq!(states::load_raft_state(&*node.disk.raft, REGION).unwrap(), Some(before));
}

#[test]
fn memory_changes_only_after_the_write() {
    let mut node = leader();
    let (snapshot, _) = leaders_snapshot(&region("", "k"), 30, 8);
    let mut writes = RoundWrites::default();
    let ctx = node.storage.save_ready_state(&install(&snapshot, Ready::default()), &mut writes).unwrap();
    assert_eq!(node.storage.last_index().unwrap(), 12);
    assert_eq!(**node.storage.region(), region("", ""));
    assert!(!node.storage.is_applying_snapshot());
    assert_eq!((ctx.raft_state.last_index, ctx.last_term), (30, 8));
    assert_eq!(node.worker.pending(), 0);
}

#[test]
fn snapshot_raises_the_commit_index_without_a_hard_state() {
    let mut node = leader();
    let (snapshot, _) = leaders_snapshot(&region("", ""), 30, 6);
    let mut writes = RoundWrites::default();
    let ready = Ready { snapshot: Some(snapshot), must_sync: true, ..Ready::default() };
    let ctx = node.storage.save_ready_state(&ready, &mut writes).unwrap();
    assert_eq!(ctx.raft_state.hard_state, Some(hard_state(6, 1, 30)));
}

#[test]
fn snapshot_initializes_an_uninitialized_peer() {
    let mut node = Node::start(empty()).unwrap();
    let (snapshot, file) = leaders_snapshot(&region("c", "k"), 30, 8);
    node.receive(&snapshot, &file).unwrap();
    let result = node.round(&install(&snapshot, Ready::default())).unwrap().unwrap();
    assert_eq!(result.prev_region, unknown_region().into());
    assert_eq!(node.worker.pending(), 1, "it had no data that could be outside");
    node.run_region_tasks().unwrap();
    assert_eq!(data_of(&*node.disk.kv), data_at(30, &region("c", "k")));
    let node = node.restart_after_power_loss();
    assert_eq!(data_of(&*node.disk.kv), data_at(30, &region("c", "k")), "finished means durable");
    assert!(!node.storage.is_applying_snapshot());
    assert_eq!(node.storage.raft_state().hard_state, Some(hard_state(9, 2, 30)));
}

#[test]
fn snapshot_of_another_region_is_rejected() {
    let mut node = leader();
    let mut other = region("", "");
    other.id = 8;
    let (foreign, _) = leaders_snapshot(&other, 30, 8);
    let garbage = Snapshot { data: vec![0xff; 20].into(), metadata: foreign.metadata.clone() };
    let empty = Snapshot { data: Vec::new().into(), metadata: foreign.metadata.clone() };
    for (bad, expected_text) in
        [(foreign, "belongs to region 8"), (garbage, "snapshot"), (empty, "contains no region")]
    {
        let mut writes = RoundWrites::default();
        let ready = install(&bad, Ready::default());
        let error = node.storage.save_ready_state(&ready, &mut writes).unwrap_err().to_string();
        assert!(error.contains(expected_text), "{error}");
        assert!(writes.is_empty());
    }
}

/// Returns a follower that has just begun to install a snapshot.
fn installing_follower() -> Node {
    let mut node = leader();
    let (snapshot, file) = leaders_snapshot(&region("", ""), 30, 8);
    node.receive(&snapshot, &file).unwrap();
    node.round(&install(&snapshot, Ready::default())).unwrap();
    node
}

#[test]
fn an_installation_that_has_not_begun_is_cancelled_at_once() {
    let mut node = installing_follower();
    assert!(node.storage.cancel_applying_snap());
    assert!(!node.storage.is_applying_snapshot());
    let before = node.disk.countdown.calls_left();
    node.run_region_tasks().unwrap();
    assert_eq!(before, node.disk.countdown.calls_left(), "the worker does nothing");
    assert!(node.storage.cancel_applying_snap(), "nobody touches the data");
    assert!(request_snapshot(&mut node).is_none(), "a peer that goes away makes no snapshot");
}

#[test]
fn running_installation_is_cancelled_between_batches() {
    let mut node = installing_follower();
    let job = Arc::new(Job::default());
    let canceller = job.clone();
    node.disk.files.at_next_open(move || assert!(!canceller.cancel(), "the worker is at it"));
    node.schedule(RegionTask::Apply { region_id: REGION, job: job.clone() });
    // Cancel the installation that the storage scheduled before it starts.
    assert!(node.storage.cancel_applying_snap());
    node.run_region_tasks().unwrap();
    assert_eq!(job.status(), JobStatus::Cancelled);
    assert_eq!(state_on_disk(&node.disk).0, PeerState::Applying);
    let mut node = node.restart();
    assert!(node.storage.is_applying_snapshot());
    node.run_region_tasks().unwrap();
    assert_eq!(data_of(&*node.disk.kv), data_at(30, &region("", "")), "the file was kept");
}

#[test]
fn no_more_data_is_written_once_an_installation_is_cancelled() {
    let mut node = installing_follower();
    let job = Arc::new(Job::default());
    let canceller = job.clone();
    node.disk.kv.on_write(move |batch| {
        let is_data = |op: &Op| matches!(op, Op::Put { cf, .. } if *cf != Cf::Raft);
        if batch.ops().iter().any(is_data) {
            canceller.cancel();
        }
    });
    node.schedule(RegionTask::Apply { region_id: REGION, job: job.clone() });
    assert!(node.storage.cancel_applying_snap());
    let mut expected = data_of(&*node.disk.kv);
    node.run_region_tasks().unwrap();
    assert_eq!(job.status(), JobStatus::Cancelled);
    // The first block holds the first column family. The other column families are unchanged.
    expected.retain(|(cf, _), _| *cf != Cf::Default);
    expected.extend(data_at(30, &region("", "")).into_iter().filter(|((cf, _), _)| *cf == Cf::Default));
    assert_eq!(data_of(&*node.disk.kv), expected);
}

#[test]
fn duplicate_install_task_is_harmless() {
    let mut node = installing_follower();
    let job = Arc::new(Job::default());
    node.schedule(RegionTask::Apply { region_id: REGION, job: job.clone() });
    node.run_region_tasks().unwrap();
    assert_eq!(job.status(), JobStatus::Finished);
    assert_eq!(data_of(&*node.disk.kv), data_at(30, &region("", "")));
}

#[test]
fn a_finished_installation_cannot_be_cancelled() {
    let mut node = installing_follower();
    node.run_region_tasks().unwrap();
    assert!(node.storage.cancel_applying_snap());
    assert_eq!(data_of(&*node.disk.kv), data_at(30, &region("", "")));
}

#[test]
fn a_snapshot_whose_file_is_damaged_stops_the_store() {
    for damage in [
        |bytes: &mut Vec<u8>| bytes.truncate(bytes.len() / 2),
        |bytes: &mut Vec<u8>| *bytes.last_mut().unwrap() ^= 1,
        |bytes: &mut Vec<u8>| bytes.clear(),
    ] {
        let mut node = installing_follower();
        node.disk.files.damage("rev_7_8_30.snap", damage);
        assert!(node.run_region_tasks().is_err());
        assert!(node.storage.check_applying_snap(), "the peer does not go on");
        let Some(StoreEvent::Fatal { reason }) = node.recorder.events().pop() else { panic!("no report") };
        assert!(reason.contains("corrupt") && reason.contains("keep its directory"), "{reason}");
        assert_eq!(state_on_disk(&node.disk).0, PeerState::Applying);
    }
}

#[test]
fn missing_snapshot_file_stops_the_store_without_deleting_data() {
    let mut node = installing_follower();
    kv::snap::SnapFiles::delete(&node.disk.files, "rev_7_8_30.snap").unwrap();
    let before = data_of(&*node.disk.kv);
    assert!(node.run_region_tasks().is_err());
    assert_eq!(data_of(&*node.disk.kv), before);
}

#[test]
fn a_failing_disk_stops_an_installation() {
    let node = installing_follower();
    let calls = {
        let mut node = Node::start(node.disk.after_kill()).unwrap();
        let before = node.disk.countdown.calls_left();
        node.run_region_tasks().unwrap();
        before - node.disk.countdown.calls_left()
    };
    assert!(calls > 5, "{calls}");
    // The last call deletes the file, and its failure does not stop the store.
    for calls in 0..calls - 1 {
        let mut node = Node::start(node.disk.after_kill()).unwrap();
        node.disk.countdown.fail_after(calls);
        assert!(node.run_region_tasks().is_err(), "{calls}");
        assert!(node.storage.check_applying_snap());
    }
}

#[test]
fn snapshot_file_with_keys_outside_the_region_is_not_installed() {
    let (whole, file) = leaders_snapshot(&region("", ""), 30, 8);
    let (part, _) = leaders_snapshot(&region("c", "k"), 30, 8);
    // The message names the range from c to k, but describes the file of the whole key space.
    let mut data: proto::raft_serverpb::RaftSnapshotData = prost::Message::decode(&whole.data[..]).unwrap();
    data.region = Some(region("c", "k"));
    let forged = Snapshot { data: prost::Message::encode_to_vec(&data).into(), metadata: part.metadata };
    let mut node = Node::start(empty()).unwrap();
    node.receive(&forged, &file).unwrap();
    node.round(&install(&forged, Ready::default())).unwrap();
    assert!(node.run_region_tasks().is_err());
    assert_eq!(data_of(&*node.disk.kv), Default::default());
}
