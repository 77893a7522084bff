//! Tests crash recovery. A scenario with several snapshots is interrupted at every disk call, with every
//! combination of unsynced batches that the two databases can lose. Each restart is interrupted in the same
//! way.

use kv::engine::Engine;
use kv::raftstore::peer_storage::RoundWrites;
use kv::raftstore::{Result, meta::states};
use proto::eraftpb::HardState;
use proto::metapb::Region;
use proto::raft_serverpb::PeerState;
use raft::{Ready, Storage};

use crate::peer_storage::disk::Disk;
use crate::peer_storage::log::on_disk;
use crate::peer_storage::model::{
    REGION, data_at, data_of, entries, hard_state, in_region, leaders_snapshot, region,
};
use crate::peer_storage::node::Node;
use crate::peer_storage::snapshot::install;

/// The state that the peer has acknowledged to other peers, which must survive every crash.
#[derive(Clone, Debug, Default)]
struct AckedState {
    /// The persisted term and vote.
    vote: (u64, u64),
    /// Index and term of the last acknowledged entry.
    last: (u64, u64),
    /// The highest index that is known to be committed, which no snapshot or leader may overwrite.
    committed: u64,
}

/// Takes `node` through a scripted series of votes, log appends and snapshot installations. Stops at the
/// first disk operation that fails, which simulates a power loss. Records in `acked` the Raft state that
/// the node has acknowledged, and that must therefore survive.
fn run_scenario(node: &mut Node, acked: &mut AckedState) -> Result<()> {
    // A Raft message creates the peer. It votes, and receives a snapshot that is followed by entries.
    round(node, acked, Ready { hard_state: Some(state(6, 0)), must_sync: true, ..Ready::default() })?;
    let following = Ready { entries: entries(11, 12, 6), hard_state: Some(state(6, 12)), ..Ready::default() };
    take_snapshot(node, acked, &region("", ""), (10, 6), following)?;
    node.apply_to(12)?;
    // The peer appends entries, some of which a later leader overwrites.
    round(node, acked, append(13, 20, 6, 15))?;
    node.apply_to(15)?;
    round(node, acked, append(16, 18, 7, 15))?;
    round(node, acked, Ready { hard_state: Some(state(7, 18)), ..Ready::default() })?;
    node.apply_to(18)?;
    node.compact_to(14)?;
    round(node, acked, append(19, 45, 8, 18))?;
    // The peer falls far behind, and receives a snapshot of a smaller region. The new leader's log conflicts
    // with its own from index 19 on.
    let following = Ready { entries: entries(41, 41, 9), ..Ready::default() };
    let following = Ready { hard_state: Some(state(9, 40)), ..following };
    take_snapshot(node, acked, &region("c", "k"), (40, 9), following)?;
    round(node, acked, append(42, 44, 9, 44))?;
    node.apply_to(44)?;
    node.compact_to(43)?;
    // The peer receives another snapshot, with no entries after it.
    take_snapshot(node, acked, &region("c", "k"), (60, 9), Ready::default())?;
    round(node, acked, append(61, 62, 9, 62))?;
    node.apply_to(62)
}

/// Returns a `HardState` with `term` and `commit`. Its vote is fixed by the test's script: peer 2 in term 6,
/// peer 3 in term 9, and no vote in other terms.
fn state(term: u64, commit: u64) -> HardState {
    let vote = match term {
        6 => 2,
        9 => 3,
        _ => 0,
    };
    hard_state(term, vote, commit)
}

fn append(from: u64, to: u64, term: u64, commit: u64) -> Ready {
    let hard_state = Some(state(term, commit));
    Ready { entries: entries(from, to, term), hard_state, must_sync: true, ..Ready::default() }
}

/// Persists `ready`, and then records in `acked` the parts of it that must now survive a crash: the term,
/// the vote, the last entry and the commit index.
fn round(node: &mut Node, acked: &mut AckedState, ready: Ready) -> Result<()> {
    node.round(&ready)?;
    if let Some(HardState { term, vote, commit }) = ready.hard_state {
        acked.vote = (term, vote);
        // The commit index may be unsynced. Entries are applied from now on, so it must survive in one of the
        // two databases.
        acked.committed = acked.committed.max(if ready.must_sync { commit } else { 0 });
    }
    if let Some(meta) = ready.snapshot.and_then(|snapshot| snapshot.metadata) {
        acked.last = (meta.index, meta.term);
        acked.committed = acked.committed.max(meta.index);
    }
    if let Some(last) = ready.entries.last() {
        acked.last = (last.index, last.term);
    }
    Ok(())
}

fn take_snapshot(
    node: &mut Node,
    acked: &mut AckedState,
    region: &Region,
    (index, term): (u64, u64),
    following: Ready,
) -> Result<()> {
    let (snapshot, file) = leaders_snapshot(region, index, term);
    node.receive(&snapshot, &file).map_err(|error| kv::raftstore::Error::Invalid(error.to_string()))?;
    let hard_state = following.hard_state.unwrap_or(state(term, index));
    let following = Ready { hard_state: Some(hard_state), ..following };
    round(node, acked, install(&snapshot, following))?;
    node.run_region_tasks()?;
    assert!(!node.storage.check_applying_snap());
    Ok(())
}

/// Restarts a node from `disk`, and checks that it still has `acked`, the Raft state that it acknowledged
/// before the power loss.
///
/// Power can also fail during a restart. If `depth` is above 0, this function cuts the power at each disk
/// operation of the restart in turn. It then calls itself on the resulting disk, with `depth - 1`.
fn check(disk: &Disk, acked: &AckedState, depth: usize) {
    let calls = disk.countdown.calls_left();
    let mut node = Node::start(disk.clone()).unwrap_or_else(|error| panic!("{error}; {acked:?}"));
    let resumed = node.storage.is_applying_snapshot();
    node.run_region_tasks().unwrap();
    assert!(!node.storage.check_applying_snap());
    check_acked_state(&node, acked);
    check_data(&mut node, resumed);
    let calls = calls - node.disk.countdown.calls_left();
    if depth == 0 {
        return;
    }
    for calls in 0..calls {
        let image = disk.after_power_loss(0, 0, calls);
        if let Ok(mut node) = Node::start(image.clone()) {
            let _ = node.run_region_tasks();
        }
        for (raft, kv) in image.power_loss_outcomes() {
            check(&image.after_power_loss(raft, kv, usize::MAX), acked, depth - 1);
        }
    }
}

fn check_acked_state(node: &Node, acked: &AckedState) {
    let state = node.storage.initial_state().unwrap().hard_state;
    let (term, vote) = acked.vote;
    assert!(
        state.term > term || (state.term == term && (vote == 0 || state.vote == vote)),
        "voted {:?}, remembers {state:?}",
        acked.vote
    );
    let (index, term) = acked.last;
    let found = node.storage.term(index);
    // Entries or a snapshot from a later leader may have been written without being acknowledged yet.
    let superseded = state.term > term || node.storage.truncated_index() >= index;
    assert!(superseded || found == Ok(term), "{acked:?}, but {found:?}");
    assert!(node.storage.last_index().unwrap() >= acked.committed, "{acked:?}");
    assert!(node.storage.applied_index() <= node.storage.last_index().unwrap());
}

/// Checks that the node's key-value data matches its applied index after a restart. Also checks that the
/// committed entries can be applied again.
///
/// `resumed` is `true` if the restart finished an interrupted snapshot installation. In that case, also
/// checks that the snapshot's file has been deleted.
fn check_data(node: &mut Node, resumed: bool) {
    let state = states::load_region_state(&*node.disk.kv, REGION).unwrap();
    let Some(state) = state else {
        assert_eq!(data_of(&*node.disk.kv), Default::default());
        return;
    };
    assert_eq!(state.state(), PeerState::Normal);
    let region = state.region.unwrap();
    let data = || {
        let mut data = data_of(&*node.disk.kv);
        // The task that deletes data outside the region may have been lost. The raftstore deletes such data
        // at startup.
        data.retain(|(_, key), _| in_region(key, &region));
        data
    };
    let applied = node.storage.applied_index();
    assert_eq!(data(), data_at(applied, &region), "at {applied}");
    if resumed {
        assert_eq!(node.disk.files.names(), Vec::<String>::new(), "the file went with the installation");
    }
    let deleted = states::load_raft_gc_index(&*node.disk.raft, REGION).unwrap();
    let log = deleted + 1..=node.storage.last_index().unwrap();
    assert!(on_disk(&node.disk).iter().all(|index| log.contains(index)), "entries that nobody would delete");
    let commit = node.storage.initial_state().unwrap().hard_state.commit;
    for index in applied + 1..=commit {
        assert!(node.storage.entries(index, index + 1, u64::MAX).is_ok(), "entry {index} is committed");
    }
}

#[test]
fn scenario_without_crashes_ends_with_the_expected_data() {
    let mut node = Node::start(Disk::new(usize::MAX)).unwrap();
    run_scenario(&mut node, &mut AckedState::default()).unwrap();
    assert_eq!(data_of(&*node.disk.kv), data_at(62, &region("c", "k")));
}

#[test]
fn acknowledged_state_survives_power_loss_at_every_disk_call() {
    let mut node = Node::start(Disk::new(usize::MAX)).unwrap();
    let before = node.disk.countdown.calls_left();
    run_scenario(&mut node, &mut AckedState::default()).unwrap();
    let calls = before - node.disk.countdown.calls_left();
    let mut images = 0;
    for calls in 0..calls {
        let disk = Disk::new(calls);
        let mut acked = AckedState::default();
        if let Ok(mut node) = Node::start(disk.clone()) {
            assert!(run_scenario(&mut node, &mut acked).is_err());
        }
        for (raft, kv) in disk.power_loss_outcomes() {
            images += 1;
            check(&disk.after_power_loss(raft, kv, usize::MAX), &acked, 1);
        }
    }
    assert!(calls >= 90 && images >= 300, "{calls} calls, {images} images");
}

#[test]
fn power_loss_during_peer_destruction_leaves_no_region_without_its_log() {
    // There are four disk calls: a write and an fsync of kvdb, then of raftdb.
    for calls in 0..=4 {
        let mut node = Node::start(Disk::new(usize::MAX)).unwrap();
        run_scenario(&mut node, &mut AckedState::default()).unwrap();
        node.disk.kv.sync().unwrap();
        node.disk.raft.sync().unwrap();
        node.disk.countdown.fail_after(calls);
        let mut writes = RoundWrites { sync_raft: true, ..RoundWrites::default() };
        node.storage.clear_meta(&mut writes).unwrap();
        assert_eq!(node.write(writes).is_ok(), calls == 4);
        for (raft, kv) in node.disk.power_loss_outcomes() {
            let disk = node.disk.after_power_loss(raft, kv, usize::MAX);
            let region = states::load_region_state(&*disk.kv, REGION).unwrap();
            let log = states::load_raft_state(&*disk.raft, REGION).unwrap();
            assert!(region.is_none() || log.is_some(), "a region without its log");
        }
    }
}
