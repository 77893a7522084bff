//! Tests of cleanup and accounting: deleted entries, cleared region metadata, and the size of the log.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use kv::engine::{Cf, Engine as _, Op, WriteBatch};
use kv::raftstore::context::{Fatal, Observer, PeerStatus, StoreEvent};
use kv::raftstore::meta::{keys, states};
use kv::raftstore::peer_storage::{RoundWrites, clear_meta};
use kv::raftstore::runner::RaftLogGcRunner;
use kv::raftstore::task::RaftLogGcTask;
use kv::worker::Runnable as _;
use proto::raft_serverpb::{PeerState, RaftApplyState, RaftLocalState, RaftTruncatedState, RegionLocalState};

use super::compact::{check_compaction_ends, unreadable_states_stop_the_store};
use crate::disk::Image;
use crate::unit::fixture::peer_storage::StorageFixture;
use crate::unit::fixture::power::{Db, DiskOp, Disks, Tail};
use crate::unit::fixture::snap::{described, generate};
use crate::unit::fixture::store::{Setup, Store};
use crate::unit::fixture::words::{
    INIT, REGION, apply_state, command, compact_log, entries, entry, hard, is_deleted_up_to, put, ready,
    region, truncated,
};
use crate::unit::{Check, Convention, Promise, advise, ensure, story};
use crate::witness::call;

/// The initial state of one region's Raft log, which a test writes to the disks: its last index, and how far
/// it is compacted and deleted.
struct LogSetup {
    region_id: u64,
    /// The index up to which entries are already deleted.
    deleted_up_to: u64,
    /// The truncated index, or `None` if kvdb has no state for the region.
    truncated_index: Option<u64>,
    last_index: u64,
}

fn write_log(disks: &Disks, setup: &LogSetup) {
    let &LogSetup { region_id, deleted_up_to: deleted, truncated_index: truncated, last_index: last } = setup;
    let (mut raft, mut kv) = (WriteBatch::new(), WriteBatch::new());
    for entry in entries(deleted + 1, &vec![6; (last - deleted) as usize]) {
        raft.put(Cf::Raft, keys::raft_log_key(region_id, entry.index), states::encode_entry(&entry));
    }
    raft.put(Cf::Raft, keys::raft_gc_key(region_id), states::encode_raft_gc_index(deleted));
    let state = RaftLocalState { hard_state: Some(hard(6, 0, last)), last_index: last };
    raft.put_msg(Cf::Raft, keys::raft_state_key(region_id), &state);
    if let Some(index) = truncated {
        let truncated_state = Some(RaftTruncatedState { index, term: 6 });
        let apply = RaftApplyState { applied_index: last, truncated_state };
        kv.put_msg(Cf::Raft, keys::apply_state_key(region_id), &apply);
        let state = PeerState::Normal.into();
        let normal = RegionLocalState { state, region: Some(region(3)), ..RegionLocalState::default() };
        kv.put_msg(Cf::Raft, keys::region_state_key(region_id), &normal);
        let copy = RaftLocalState::default();
        kv.put_msg(Cf::Raft, keys::snapshot_raft_state_key(region_id), &copy);
    }
    let written = disks.raft.write(raft).and_then(|()| disks.kv.write(kv));
    written
        .and_then(|()| disks.raft.sync())
        .and_then(|()| disks.kv.sync())
        .expect("this test injects no power loss here");
}

/// Returns the first index, the last index and the number of a region's entries on disk.
fn log_extent(image: &Image, region_id: u64) -> (u64, u64, u64) {
    let indexes = image.pairs(Cf::Raft).filter_map(|(key, _)| keys::decode_raft_log_key(key));
    let indexes: Vec<u64> = indexes.filter(|(id, _)| *id == region_id).map(|(_, index)| index).collect();
    let (first, last) = (indexes.first().copied(), indexes.last().copied());
    (first.unwrap_or(0), last.unwrap_or(0), indexes.len() as u64)
}

/// > In kvdb: every state of the peer, including any that an unfinished snapshot installation has left.
///
/// > In raftdb: everything that is stored for the region
const CLEARS_METADATA: Promise = Promise::new(
    "kv::raftstore::peer_storage::clear::clear_meta",
    "`clear_meta` deletes all of a region's metadata and nothing else. In kvdb, that is the region state, \
     the apply state and the copy of the Raft state. In raftdb, it is the log, the Raft state and the index \
     up to which the log is deleted",
    "leftovers would stay on disk forever, or be mistaken for the state of the region's next peer on this \
     store",
);

pub fn forgotten_region_leaves_nothing() -> Check {
    let disks = Disks::new();
    for region_id in [6, REGION, 8] {
        write_log(
            &disks,
            &LogSetup { region_id, deleted_up_to: 3, truncated_index: Some(9), last_index: 20 },
        );
    }
    let all = |image: &Image| -> Vec<String> {
        image.pairs(Cf::Raft).map(|(key, _)| key.escape_ascii().to_string()).collect()
    };
    let of_region = |image: &Image, region_id| -> usize {
        let mut keys = vec![
            keys::raft_state_key(region_id),
            keys::raft_gc_key(region_id),
            keys::apply_state_key(region_id),
            keys::region_state_key(region_id),
            keys::snapshot_raft_state_key(region_id),
        ];
        keys.extend((0..30).map(|index| keys::raft_log_key(region_id, index)));
        image
            .pairs(Cf::Raft)
            .filter(|(key, _)| keys.iter().any(|region_key| region_key[..] == key[..]))
            .count()
    };
    let before = [disks.raft.image(), disks.kv.image()];
    let mut writes = RoundWrites::default();
    let writes = call(|| clear_meta(&disks.engines(), REGION, &mut writes).map(|()| writes))
        .map_err(|error| CLEARS_METADATA.broken(format!("clear_meta failed: {error}")))?;
    let written = disks.raft.write(writes.raft).and_then(|()| disks.kv.write(writes.kv));
    written.expect("this test injects no power loss here");
    for (name, before, after) in
        [("raftdb", &before[0], disks.raft.image()), ("kvdb", &before[1], disks.kv.image())]
    {
        let remaining = of_region(&after, REGION);
        ensure!(
            CLEARS_METADATA,
            remaining == 0,
            "region {REGION} was cleared, but {name} still holds {remaining} of its keys"
        );
        let (count_before, count_after) = (all(before).len() - of_region(before, REGION), all(&after).len());
        ensure!(
            CLEARS_METADATA,
            count_before == count_after,
            "{name} held {count_before} keys of other regions, but now holds {count_after}: {:?}",
            all(&after)
        );
    }
    Ok(())
}

/// An observer that records a worker's events.
#[derive(Default)]
struct EventCollector(Mutex<Vec<StoreEvent>>);

impl Observer for EventCollector {
    fn on_event(&self, event: StoreEvent) {
        self.0.lock().map(|mut events| events.push(event)).unwrap_or_default();
    }

    fn on_peer(&self, _: PeerStatus) {}
}

/// Runs the log GC worker on one batch of (region, end index) tasks, and returns its events.
fn run_log_gc(disks: &Disks, end_indexes: &[(u64, u64)]) -> Vec<StoreEvent> {
    let collector = Arc::new(EventCollector::default());
    let fatal = Arc::new(Fatal::new(collector.clone()));
    let task = |&(region_id, end_index): &(u64, u64)| RaftLogGcTask { region_id, end_index };
    call(|| {
        RaftLogGcRunner::new(disks.engines(), collector.clone(), fatal)
            .run(end_indexes.iter().map(task).collect());
        collector.0.lock().map(|mut events| std::mem::take(&mut *events)).unwrap_or_default()
    })
}

/// > Deletes each region's log entries below its index in `ends`, but none after the truncated index stored
/// > in kvdb.
///
/// > The deleted index in raftdb is the last index that has been deleted
///
/// > After any crash, it matches the deletions that survived, and the next task does the rest.
const GC_SURVIVES_STOP: Promise = Promise::new(
    "kv::raftstore::runner::raftlog_gc::RaftLogGcRunner::delete_entries",
    "the log GC worker handles the tasks of all regions. If it is stopped between any two writes, entries \
     recorded as deleted are gone, needed entries remain, and repeating the tasks finishes the job",
    "leaked entries would fill the disk, or a problem in one region would block log GC in all others",
);

/// > The log GC worker shares one sync of kvdb between all regions, and deletes a long log in several batches
const GC_IS_BATCHED: Convention = Convention::new(
    "conventions.md#compaction",
    "the log GC worker syncs kvdb once for all its tasks, and deletes a long log in several batches",
    "log GC would delay the store's other writes",
);

/// > Returns the last deleted index of each region that had entries to delete.
const REPORTS_GC_INDEX: Promise = Promise::new(
    "kv::raftstore::runner::raftlog_gc::RaftLogGcRunner::delete_entries",
    "`delete_entries` returns the last deleted index of exactly the regions that had entries to delete",
    "the store's log would report compactions that did not happen, or miss some",
);

/// The initial logs of four test regions. The log GC worker has a few entries to delete in the first, many in
/// the second, and none in the third. The fourth region, which has the lowest id, has been destroyed.
const LOGS: [LogSetup; 4] = [
    LogSetup { region_id: 6, deleted_up_to: 5, truncated_index: Some(9), last_index: 20 },
    LogSetup { region_id: REGION, deleted_up_to: 5, truncated_index: Some(2_500), last_index: 2_510 },
    LogSetup { region_id: 8, deleted_up_to: 9, truncated_index: Some(9), last_index: 20 },
    LogSetup { region_id: 5, deleted_up_to: 5, truncated_index: None, last_index: 20 },
];

/// Checks that deleting entries of twenty regions at once needs only a few syncs.
fn advise_shared_syncs() {
    let disks = Disks::new();
    let end_indexes: Vec<(u64, u64)> = (1..=20).map(|region_id| (region_id, 10)).collect();
    for &(region_id, _) in &end_indexes {
        write_log(&disks, &LogSetup { region_id, ..LOGS[0] });
    }
    disks.power.forget();
    run_log_gc(&disks, &end_indexes);
    let syncs =
        disks.power.disk_ops().iter().filter(|disk_op| matches!(disk_op, DiskOp::Synced(Db::Kv))).count();
    advise!(
        GC_IS_BATCHED,
        syncs < 4,
        "the log GC worker ran the tasks of 20 regions together; it synced kvdb {syncs} times"
    );
}

/// Tests that the log GC worker still deletes all compacted entries if a power loss interrupts it and it runs
/// again. The test cuts the power between the worker's disk operations, and varies which unsynced writes
/// survive. Also tests its report, and a failed disk.
pub fn worker_may_be_stopped_anywhere() -> Check {
    /// The approximate maximum number of power loss points to try.
    const CUTS_MAX: usize = 100;
    let end_indexes = [(5, 15), (6, 10), (REGION, 2_501), (8, 10), (6, 7)];
    let disks = Disks::new();
    LOGS.iter().for_each(|setup| write_log(&disks, setup));
    disks.power.forget();
    let events = run_log_gc(&disks, &end_indexes);
    let compacted = |region_id, index| StoreEvent::LogCompacted { region_id, index };
    let expected = [compacted(6, 9), compacted(REGION, 2_500)];
    ensure!(
        REPORTS_GC_INDEX,
        events.len() == 2 && expected.iter().all(|event| events.contains(event)),
        "the worker should report compacting region 6 up to 9 and region {REGION} up to 2500; it reported \
         {events:?}"
    );
    advise_shared_syncs();
    let sizes = disks.power.disk_ops().into_iter().map(|disk_op| match disk_op {
        DiskOp::Wrote(Db::Raft, batch) => batch.ops().len(),
        _ => 0,
    });
    let largest = sizes.max().unwrap_or(0);
    advise!(
        GC_IS_BATCHED,
        largest <= 2_000,
        "the worker had to delete 2500 entries, and put {largest} changes into one batch, which is too many"
    );
    let calls = disks.power.calls();
    let before = states::load_raft_gc_index(&disks.raft.image(), REGION).unwrap_or(0);
    story::note("outdated tasks arrive, which end below the deleted index".to_owned());
    run_log_gc(&disks, &[(6, 7), (REGION, 1)]);
    check_entries(&disks, true)?;
    let after = states::load_raft_gc_index(&disks.raft.image(), REGION).unwrap_or(0);
    ensure!(
        GC_SURVIVES_STOP,
        after >= before,
        "an outdated task has lowered the deleted index from {before} to {after}"
    );
    // A worker that deletes a few entries at a time makes thousands of calls, so sample them.
    for cut in (0..=calls).step_by(calls / CUTS_MAX + 1) {
        for tail in Tail::ALL {
            let disks = Disks::new();
            LOGS.iter().for_each(|setup| write_log(&disks, setup));
            disks.power.forget();
            disks.power.cut_after(cut);
            story::note(format!(
                "power fails after {cut} writes and syncs of the worker; unsynced writes: {tail:?}"
            ));
            run_log_gc(&disks, &end_indexes);
            let disks = disks.after_power_cut(tail, Tail::Lost);
            check_entries(&disks, false)?;
            run_log_gc(&disks, &end_indexes);
            check_entries(&disks, true)?;
        }
    }
    unreadable_states_stop_the_store()
}

/// Checks that the log GC worker has deleted the right entries of each region. All entries after the region's
/// truncated index must still exist. The worker also persists how far it has deleted the log, and no entry up
/// to that index may exist. If the worker has finished (`is_done`), no compacted entry may exist.
fn check_entries(disks: &Disks, is_done: bool) -> Check {
    let image = disks.raft.image();
    for LogSetup { region_id, deleted_up_to: deleted, truncated_index: truncated, last_index: last } in LOGS {
        let gc_index = states::load_raft_gc_index(&image, region_id).unwrap_or(0);
        let needed = truncated.unwrap_or(deleted);
        let (first, end, count) = log_extent(&image, region_id);
        let is_intact = end == last && count == last + 1 - first && first <= needed + 1;
        let has_no_leak = first > gc_index && (!is_done || first == needed + 1);
        ensure!(
            GC_SURVIVES_STOP,
            is_intact && has_no_leak,
            "region {region_id} is truncated at index {needed}, and its log is recorded as deleted up to \
             index {gc_index}{}; the disk holds {count} entries, from index {first} to {end}",
            if is_done { ", and the worker has finished" } else { "" }
        );
    }
    Ok(())
}

/// > The log is too large if `applied_index` is at least `raft_log_gc_count_limit` past `first_index`, or if
/// > `bytes` is at least `raft_log_gc_bytes_limit`.
///
/// > Sets the truncated state to `last`, the last entry to discard, and reports the compaction to the peer
/// > FSM
///
/// > Also records the entries in `self.handed`
const TRACKS_LOG_SIZE: Promise = Promise::new(
    "kv::raftstore::operation::compact_log::compact_index, \
     kv::raftstore::operation::compact_log::Apply::exec_compact_log, \
     kv::raftstore::operation::ready::Peer::apply_committed",
    "the leader tracks the approximate size of its log, also across compactions, and compacts a log that \
     exceeds `raft_log_gc_bytes_limit`",
    "a log of large entries would fill the disk before it reached its limit in entries",
);

/// > A log that is not too large is compacted only if the slowest peer is more than `raft_log_gc_threshold` entries
/// > past its start
const KEEPS_SHORT_LOG: Convention = Convention::new(
    "conventions.md#compaction",
    "a log that is below its threshold and its limits is not compacted",
    "a follower that pauses would need a snapshot sooner",
);

/// Checks a step after which the log must have been compacted if it `is_too_large`, and otherwise should not.
fn check_compaction(is_compacted: bool, is_too_large: bool, seen: &str) -> Check {
    ensure!(TRACKS_LOG_SIZE, is_compacted || !is_too_large, "{seen}");
    advise!(KEEPS_SHORT_LOG, is_too_large || !is_compacted, "{seen}");
    Ok(())
}

fn grow_log(store: &mut Store, puts: usize) -> Check<u64> {
    let value = "v".repeat(500);
    for _ in 0..puts {
        store.submit(command(&[put("k", &value)]));
        store.replicate()?;
    }
    for _ in 0..8 {
        store.run_ticks(1)?;
        store.replicate()?;
    }
    Ok(truncated(&apply_state(&store.data())).0)
}

/// Returns the setup of a store that compacts its log only if it exceeds 10000 bytes.
fn size_limited_setup() -> Setup {
    let mut setup = Setup::new(3);
    setup.config.raft_log_gc_ticks = 2;
    setup.config.raft_log_gc_threshold = 10_000;
    setup.config.raft_log_gc_count_limit = 10_000;
    setup.config.raft_log_gc_bytes_limit = 10_000;
    setup
}

/// Checks that a follower tracks the size of its log too, because it needs the size once it is the leader.
fn new_leader_knows_the_size() -> Check {
    let request = command(&[put("k", &"v".repeat(500))]);
    for (compacted, compacts) in [(6, true), (28, false)] {
        let mut store = size_limited_setup().follower()?;
        let mut log: Vec<_> = (6..36).map(|index| entry(index, 6, &request)).collect();
        log.push(entry(36, 6, &compact_log(compacted, 6)));
        store.deliver_append(6, (INIT, INIT), &log, 36);
        store.run_until_idle()?;
        store.win_election()?;
        let now = grow_log(&mut store, 0)?;
        let seen = format!(
            "a follower applied 30 puts of 500 bytes and a compaction up to index {compacted}, and became \
             the leader. With a limit of 10000 bytes, it should {}compact again, but the truncated index is \
             {now}",
            if compacts { "" } else { "not " }
        );
        check_compaction(now > compacted, compacts, &seen)?;
    }
    Ok(())
}

/// Checks that a leader tracks the size of its log in bytes: it alternates small and large batches of writes,
/// and those that exceed the size limit must trigger a compaction.
pub fn size_of_the_log_is_known() -> Check {
    let mut store = size_limited_setup().start_as_leader()?;
    let (mut before, mut uncompacted) = (INIT, 0);
    for puts in [8, 16, 8, 16, 8] {
        let now = grow_log(&mut store, puts)?;
        let seen = format!(
            "after {puts} more puts of 500 bytes with a log size limit of 10000 bytes, the truncated index \
             went from {before} to {now}"
        );
        check_compaction(now > before, uncompacted + puts > 20, &seen)?;
        (before, uncompacted) = (now, if now > before { 0 } else { uncompacted + puts });
    }
    check_compaction_ends(&mut store)?;
    // At a high index, compacting one entry must still reduce the size estimate by only one entry.
    grow_log(&mut store, 200)?;
    store.submit(compact_log(store.last_index(), store.term()));
    let before = grow_log(&mut store, 0).and_then(|_| grow_log(&mut store, 14))? + 1;
    store.submit(compact_log(before, store.term()));
    let now = grow_log(&mut store, 0).and_then(|_| grow_log(&mut store, 10))?;
    ensure!(
        TRACKS_LOG_SIZE,
        now > before,
        "after 14 puts of 500 bytes, a compaction of one entry and 10 more puts, the log exceeds its limit \
         of 10000 bytes, but the truncated index is still {now}"
    );
    new_leader_knows_the_size()
}

/// > The deleted index in raftdb shows that the log on disk starts right after the snapshot.
///
/// > The deleted index in raftdb is the last index that has been deleted, so the deletions start after it.
const GC_AFTER_SNAPSHOT: Promise = Promise::new(
    "kv::raftstore::peer_storage::snapshot::PeerStorage::apply_snapshot, \
     kv::raftstore::runner::raftlog_gc::RaftLogGcRunner::delete_entries",
    "installing a snapshot records that the log is deleted up to the snapshot's index, and the next deletion \
     starts there",
    "the next compaction would try to delete every entry that the region has ever had",
);

/// The test installs a snapshot at a high index, appends some entries, and compacts them.
pub fn compaction_goes_on_behind_a_snapshot() -> Check {
    let mut new = StorageFixture::created_by_a_message()?;
    let mut first = ready(Some(hard(6, 0, 30)), Vec::new());
    first.snapshot = Some(described(&region(3), 30, 6));
    new.save_ready(&first)?;
    let deleted = states::load_raft_gc_index(&new.disks.raft.image(), REGION).unwrap_or(0);
    ensure!(
        GC_AFTER_SNAPSHOT,
        deleted == 30,
        "after a new peer's snapshot at index 30, its deleted index is {deleted}"
    );

    let mut store = Setup::new(3).follower()?;
    generate(&region(3), 5_000, 6, &[(Cf::Default, "a", "1")]).deliver_to(&store, 6);
    store.run_until_idle()?;
    let mut log = entries(5_001, &[6; 9]);
    log.push(entry(5_010, 6, &compact_log(5_008, 6)));
    store.disks.power.forget();
    store.deliver_append(6, (5_000, 6), &log, 5_010);
    store.run_until_idle()?;
    let (first, last, _) = log_extent(&store.disks.raft.image(), REGION);
    ensure!(
        GC_AFTER_SNAPSHOT,
        is_deleted_up_to(first, 5_008) && last == 5_010,
        "the log was compacted up to 5008; raftdb holds entries {first} to {last}"
    );
    let mut deleted: BTreeMap<Vec<u8>, usize> = BTreeMap::new();
    for disk_op in store.disks.power.disk_ops() {
        let DiskOp::Wrote(Db::Raft, batch) = disk_op else { continue };
        for op in batch.ops() {
            if let Op::Delete { key, .. } = op {
                *deleted.entry(key.to_vec()).or_default() += 1;
            }
        }
    }
    let count = deleted.len();
    ensure!(
        GC_AFTER_SNAPSHOT,
        count < 100,
        "the compaction should delete the 8 entries after a snapshot at index 5000, but it deleted {count} \
         keys"
    );
    Ok(())
}
