//! Tests of log compaction: when it happens, how far it goes, and the order of its writes.

use std::ops::Bound;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use kv::config::RaftStoreConfig;
use kv::engine::{self, Cf, Engine, Engines, Iter, Op, Read, Snapshot, WriteBatch};
use kv::raftstore::context::{Fatal, Observer, PeerStatus, StoreEvent};
use kv::raftstore::meta::{keys, states};
use kv::raftstore::operation::compact_log::{LogExtent, compact_index};
use kv::raftstore::runner::RaftLogGcRunner;
use kv::raftstore::task::RaftLogGcTask;
use kv::worker::Runnable as _;
use proto::eraftpb::Entry;
use proto::metapb::RegionEpoch;
use proto::raft_serverpb::{RaftApplyState, RaftTruncatedState};

use crate::disk::SimEngine;
use crate::unit::fixture::power::{Db, DiskOp, Disks, Tail};
use crate::unit::fixture::store::{Setup, Store};
use crate::unit::fixture::words::{
    INIT, REGION, apply_state, command, compact_log, data, entries, entry, ids, is_deleted_up_to, log, pairs,
    put, put_apply_state, truncated,
};
use crate::unit::{Check, Convention, Promise, advise, ensure, story};
use crate::witness::call;

/// > The entries from `last_free_index` on always stay.
///
/// > Any of the other indexes may be below `first_index`.
///
/// > A log that is far past its limits must be compacted, even if a follower lags.
const COMPACTS_LONG_LOG: Promise = Promise::new(
    "kv::raftstore::operation::compact_log::compact_index, 2c-store.md#compact",
    "a log that is far past its limits is compacted, even past lagging followers. A compaction removes at least \
     one entry, and none after `last_free_index`",
    "the disk would fill, or entries would be deleted that the apply FSM or a snapshot needs",
);

/// > A log that is not too large is compacted only if the slowest peer is more than `raft_log_gc_threshold` entries
/// > past its start
const COMPACT_INDEX: Convention = Convention::new(
    "conventions.md#compaction",
    "the log is compacted when and as far as the conventions say, give or take two entries",
    "the options for log GC would not have the effect that their documentation describes",
);

/// Tests that the leader proposes log compaction at the right time and up to the right index. The test calls
/// `compact_index` on a table of cases. Each gives a log's indexes and size, and the expected result.
pub fn when_and_how_far_by_the_table() -> Check {
    let config = RaftStoreConfig {
        raft_log_gc_threshold: 10,
        raft_log_gc_count_limit: 100,
        raft_log_gc_bytes_limit: 5_000,
        ..RaftStoreConfig::default()
    };
    let some = Some;
    // Columns: (first index, replicated index, applied index, last free index, bytes), expected result.
    // No case is exactly at a limit.
    let table = [
        ((6, 6, 6, 6, 0), None),
        ((6, 14, 14, 14, 0), None),
        ((6, 17, 17, 17, 0), some(16)),
        ((6, 40, 50, 50, 0), some(39)),
        ((6, 50, 40, 40, 0), some(39)),
        ((6, 0, 50, 50, 0), None),
        ((6, 12, 50, 50, 0), None),
        ((6, 0, 104, 104, 0), None),
        ((6, 0, 107, 107, 0), some(55)),
        ((6, 0, 300, 300, 0), some(152)),
        ((6, 100, 300, 300, 0), some(152)),
        ((6, 280, 300, 300, 0), some(279)),
        ((6, 400, 300, 300, 0), some(299)),
        ((6, 0, 50, 50, 4_999), None),
        ((6, 0, 50, 50, 5_001), some(27)),
        ((6, 30, 50, 50, 9_000), some(29)),
        ((6, 0, 6, 6, 9_000), None),
        ((6, 0, 7, 7, 9_000), None),
        ((6, 0, 8, 8, 9_000), some(6)),
        ((6, 0, 5, 5, 9_000), None),
        ((106, 120, 300, 300, 0), some(202)),
        ((206, 217, 300, 300, 0), some(216)),
        ((206, 214, 300, 300, 0), None),
        // A snapshot in progress lowers the last free index.
        ((6, 0, 300, 100, 0), some(99)),
        ((6, 0, 300, 100, 9_000), some(99)),
        ((6, 90, 300, 100, 9_000), some(99)),
        ((6, 40, 50, 30, 0), some(29)),
        ((6, 0, 300, 7, 9_000), some(6)),
        ((6, 0, 300, 6, 9_000), None),
        ((6, 0, 300, 0, 9_000), None),
    ];
    for ((first_index, replicated_index, applied_index, last_free_index, bytes), expected) in table {
        let extent = LogExtent { first_index, replicated_index, applied_index, last_free_index, bytes };
        let actual = call(|| compact_index(&extent, &config));
        let is_valid = match actual {
            Some(index) => (first_index..=last_free_index).contains(&index),
            // `size_of_the_log_is_known` enforces the limit in bytes.
            None => expected.is_none() || applied_index < first_index + 150,
        };
        let truncated = |index: Option<u64>| index.unwrap_or(first_index - 1);
        let is_near = truncated(actual).abs_diff(truncated(expected)) <= 2;
        let seen = format!(
            "with a threshold of 10 entries and limits of 100 entries and 5000 bytes, the compaction index \
             for {extent:?} is {actual:?} instead of {expected:?}"
        );
        ensure!(COMPACTS_LONG_LOG, is_valid || (is_near && actual.is_none()), "{seen}");
        advise!(COMPACT_INDEX, is_near, "{seen}");
    }
    Ok(())
}

/// Returns a follower with the committed entries 6 to `last` of term 6, followed by a `CompactLog` for each
/// (index, term) in `commands`.
fn follower(last: u64, commands: &[(u64, u64)]) -> Check<Store> {
    let mut store = Setup::new(3).follower()?;
    let mut all = entries(6, &vec![6; last as usize - 5]);
    for &(index, term) in commands {
        story::note(format!("entry {} is CompactLog up to {index}@{term}", all.len() as u64 + 6));
        all.push(entry(all.len() as u64 + 6, 6, &compact_log(index, term)));
    }
    store.deliver_append(6, (INIT, 5), &all, 5 + all.len() as u64);
    store.run_until_idle()?;
    Ok(store)
}

/// > Sets the truncated state to `last`, the last entry to discard, and reports the compaction to the peer
/// > FSM
///
/// > Schedules a task that deletes the entries of an applied log compaction from disk.
///
/// > Deletes each region's log entries below its index in `ends`, but none after the truncated index stored
/// > in kvdb.
///
/// > if its epoch does not match in the parts that `CommandBody::epoch_parts` names
const EVERY_PEER_TRUNCATES: Promise = Promise::new(
    "kv::raftstore::operation::compact_log::Apply::exec_compact_log, \
     kv::raftstore::operation::compact_log::Peer::on_ready_compact_log, \
     kv::raftstore::runner::raftlog_gc::RaftLogGcRunner::delete_entries, \
     kv::raftstore::operation::apply_committed::Apply::apply_entry, \
     kv::raftstore::operation::apply_committed::Apply::handle_committed_entries",
    "every peer that applies CompactLog sets its truncated state to the command's index and term; exactly \
     the entries up to that index are then deleted from disk",
    "compacted entries would keep taking up disk space, or the next append would be rejected because a term \
     is unknown",
);

pub fn compact_log_truncates() -> Check {
    // If the worker itself leaves the last entry, its own test reports that.
    let may_leave_one = worker_deletes_no_more_than_it_may().is_err();
    let store = follower(12, &[(9, 6)])?;
    let state = apply_state(&store.data());
    ensure!(
        EVERY_PEER_TRUNCATES,
        truncated(&state) == (9, 6),
        "CompactLog up to 9@6 was applied, but the truncated state on disk is {:?}",
        truncated(&state)
    );
    ensure!(
        EVERY_PEER_TRUNCATES,
        state.applied_index == 13,
        "entry 13 is committed, but the applied index on disk is {}",
        state.applied_index
    );
    let on_disk = log(&store.disks.raft.image());
    let kept: Vec<u64> = on_disk.iter().map(|entry| entry.index).collect();
    ensure!(
        EVERY_PEER_TRUNCATES,
        kept == [10, 11, 12, 13] || (may_leave_one && kept == [9, 10, 11, 12, 13]),
        "the log held entries 6 to 13, and was compacted up to index 9; raftdb now holds {}",
        ids(&on_disk)
    );
    let first = store.status().map_or(0, |status| status.raft.first_index);
    ensure!(
        EVERY_PEER_TRUNCATES,
        first == 10,
        "the log was compacted up to 9, but Raft's first index is {first}"
    );
    for tail in Tail::ALL {
        let mut restarted = store.copy_after_power_loss(Tail::Lost, tail)?;
        restarted.deliver_append(6, (13, 6), &entries(14, &[6]), 14);
        restarted.run_until_idle()?;
        let found = data(&restarted.data(), Cf::Default);
        ensure!(
            EVERY_PEER_TRUNCATES,
            found == pairs(&[("k", "14@6")]),
            "after a power loss, and after entry 14 was applied, the data is {found:?}"
        );
    }
    truncated_state_comes_from_command()
}

/// Checks a compaction of entries from an earlier term, whose command carries an outdated epoch.
fn truncated_state_comes_from_command() -> Check {
    let mut store = Setup::new(3).follower()?;
    let mut request = compact_log(7, 6);
    request.header.get_or_insert_default().region_epoch = Some(RegionEpoch { version: 9, conf_ver: 9 });
    let mut log = entries(6, &[6, 6, 7]);
    log.push(entry(9, 7, &request));
    store.deliver_append(8, (INIT, 5), &log, 9);
    store.run_until_idle()?;
    let found = truncated(&apply_state(&store.data()));
    ensure!(
        EVERY_PEER_TRUNCATES,
        found == (7, 6),
        "entry 9@7 is a CompactLog up to 7@6, which does not depend on the epoch; the truncated state is {found:?}"
    );
    Ok(())
}

/// > Does nothing if the log is already compacted that far, because the truncated index must never decrease.
///
/// > `Invalid` if the entry `last` is not applied yet.
///
/// > A command is rejected if `Command::parse` or its execution returns an error
///
/// > A rejected command changes only the applied index, and does so on every replica.
const ONLY_ADVANCES: Promise = Promise::new(
    "kv::raftstore::operation::compact_log::Apply::exec_compact_log, \
     kv::raftstore::operation::apply_committed::Apply::apply_entry, \
     kv::raftstore::operation::apply_committed::Apply::handle_committed_entries",
    "a CompactLog has no effect if it would move the truncated index backwards or past the applied index, \
     or if it has no term",
    "a peer would claim to have entries that are deleted, or lose entries that it has not applied",
);

/// Tests that the truncated index never decreases and never passes the applied index, even with outdated or
/// invalid `CompactLog` commands.
pub fn truncated_index_never_moves_back() -> Check {
    for invalid in [(7, 6), (9, 6), (5, 5), (1, 5), (14, 6), (40, 6), (11, 0)] {
        let store = follower(12, &[(9, 6), invalid])?;
        let state = apply_state(&store.data());
        ensure!(
            ONLY_ADVANCES,
            truncated(&state) == (9, 6) && state.applied_index == 14,
            "the log was compacted up to index 9, term 6. Entry 14, a CompactLog up to index {}, term {}, \
             should be applied without effect, but the truncated state is {:?}, and the applied index is {}",
            invalid.0,
            invalid.1,
            truncated(&state),
            state.applied_index
        );
        let found = data(&store.data(), Cf::Default);
        ensure!(
            ONLY_ADVANCES,
            found == pairs(&[("k", "12@6")]),
            "the puts before the CompactLog command end at entry 12; the data is {found:?}"
        );
        store.copy_after_power_loss(Tail::Lost, Tail::Kept)?;
    }
    let state = apply_state(&follower(12, &[(12, 6)])?.data());
    ensure!(
        EVERY_PEER_TRUNCATES,
        truncated(&state) == (12, 6),
        "entry 12 was applied, and then CompactLog up to 12; the truncated state is {:?}",
        truncated(&state)
    );
    let store = follower(12, &[(8, 6), (10, 6)])?;
    let state = apply_state(&store.data());
    ensure!(
        EVERY_PEER_TRUNCATES,
        truncated(&state) == (10, 6),
        "the log was compacted up to 8 and then up to 10; the truncated state is {:?}",
        truncated(&state)
    );
    let mut leader = Setup::new(1).start_as_leader()?;
    let reply = leader.submit(compact_log(leader.last_index() + 10, leader.term()));
    leader.run_until_idle()?;
    ensure!(
        ONLY_ADVANCES,
        reply.error().is_some(),
        "a CompactLog command for entries that are not applied yet should be rejected, but got {}",
        reply.describe()
    );
    Ok(())
}

/// > An entry may therefore be deleted only if a truncated state that covers it is durable. The apply FSM
/// > keeps writing newer states, without a sync, while this function runs.
const SYNCS_BEFORE_DELETE: Promise = Promise::new(
    "kv::raftstore::runner::raftlog_gc::RaftLogGcRunner::delete_entries",
    "an entry is deleted only after kvdb has synced both the entry's changes and the truncated state that \
     covers it",
    "the log is kvdb's redo log: a power loss would undo the changes, and the entries could not be replayed",
);

/// Tests that kvdb is synced before compacted log entries are deleted, also if a second compaction
/// deletes only one entry, or if the log is truncated again while the worker runs.
pub fn kvdb_is_synced_before_entries_go() -> Check {
    let mut store = follower(12, &[(9, 6)])?;
    store.deliver_append(6, (13, 6), &[entry(14, 6, &compact_log(10, 6))], 14);
    store.run_until_idle()?;
    let (mut written, mut synced) = (RaftApplyState::default(), RaftApplyState::default());
    let mut deleted = 0;
    for disk_op in store.disks.power.disk_ops() {
        match disk_op {
            DiskOp::Wrote(Db::Kv, batch) => written = put_apply_state(&batch).unwrap_or(written),
            DiskOp::Synced(Db::Kv) => synced = written,
            DiskOp::Wrote(Db::Raft, batch) => {
                for index in deleted_entries(&batch) {
                    deleted += 1;
                    let durable = index <= truncated(&synced).0 && index <= synced.applied_index;
                    ensure!(
                        SYNCS_BEFORE_DELETE,
                        durable,
                        "entry {index} was deleted while the durable applied index in kvdb was {} and the \
                         durable truncated index was {}",
                        synced.applied_index,
                        truncated(&synced).0
                    );
                }
            }
            DiskOp::Synced(Db::Raft) => {}
        }
    }
    ensure!(
        EVERY_PEER_TRUNCATES,
        deleted >= 5,
        "the log was compacted up to 10, and {deleted} entries were deleted"
    );
    log_is_truncated_meanwhile(&[REGION])?;
    log_is_truncated_meanwhile(&[REGION - 1, REGION, REGION + 1])
}

fn deleted_entries(batch: &WriteBatch) -> Vec<u64> {
    let deleted = |index: &u64| {
        let key = keys::raft_log_key(REGION, *index);
        batch.ops().iter().any(|op| matches!(op, Op::Delete { key: other, .. } if *other == key))
    };
    (0..40).filter(deleted).collect()
}

/// > After any crash, it matches the deletions that survived, and the next task does the rest.
const RECORDS_GC_INDEX: Promise = Promise::new(
    "kv::raftstore::runner::raftlog_gc::RaftLogGcRunner::delete_entries",
    "the batch that deletes entries also records the index up to which they are deleted",
    "each deletion would start at index 1 again, and delete every entry that the region has ever had",
);

/// Tests that the store persists the index up to which it has deleted compacted log entries. The test replays
/// the store's write batches in order. After each batch, the persisted index must cover every entry deleted
/// so far.
pub fn deleted_index_is_kept() -> Check {
    let store = follower(12, &[(9, 6)])?;
    let mut gc_index = 0;
    for disk_op in store.disks.power.disk_ops() {
        let DiskOp::Wrote(Db::Raft, batch) = disk_op else { continue };
        let mut image = crate::disk::Image::default();
        image.write(&batch);
        gc_index = gc_index.max(states::load_raft_gc_index(&image, REGION).unwrap_or(0));
        let last = deleted_entries(&batch).into_iter().max().unwrap_or(0);
        ensure!(
            RECORDS_GC_INDEX,
            gc_index >= last,
            "a batch deletes the entries up to index {last}, but the index recorded as deleted is {gc_index}"
        );
    }
    ensure!(
        RECORDS_GC_INDEX,
        is_deleted_up_to(gc_index + 1, 9),
        "entries up to 9 are deleted; the index that the disk records as deleted is {gc_index}"
    );
    Ok(())
}

/// An observer that ignores all events.
pub(super) struct NoopObserver;

impl Observer for NoopObserver {
    fn on_event(&self, _: StoreEvent) {}

    fn on_peer(&self, _: PeerStatus) {}
}

/// > Deletes each region's log entries below its index in `ends`, but none after the truncated index stored
/// > in kvdb.
const DELETES_ONLY_COVERED: Promise = Promise::new(
    "kv::raftstore::runner::raftlog_gc::RaftLogGcRunner::delete_entries",
    "the log GC worker deletes the entries below its task's end index, but only those that the truncated \
     state in kvdb covers",
    "a late or wrong task would delete entries that are still needed",
);

/// A wrapper around kvdb that simulates a race with the apply FSM. Right after an fsync, it writes a higher
/// truncated index, which marks more of the Raft log as compacted. Readers see the higher index at once,
/// although a power loss could still undo that write.
struct RacingEngine {
    kv: Arc<SimEngine>,
    pending_batch: Mutex<Option<WriteBatch>>,
}

impl Read for RacingEngine {
    fn get(&self, cf: Cf, key: &[u8]) -> engine::Result<Option<Bytes>> {
        self.kv.get(cf, key)
    }

    fn range(&self, cf: Cf, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> engine::Result<Iter<'_>> {
        self.kv.range(cf, lower, upper)
    }
}

impl Engine for RacingEngine {
    fn write(&self, batch: WriteBatch) -> engine::Result<()> {
        self.kv.write(batch)
    }

    fn sync(&self) -> engine::Result<()> {
        self.kv.sync()?;
        let next = self.pending_batch.lock().expect("nothing panics while it holds this lock").take();
        next.map_or(Ok(()), |batch| self.kv.write(batch))
    }

    fn snapshot(&self) -> Snapshot {
        self.kv.snapshot()
    }
}

fn put_truncated(batch: &mut WriteBatch, region_id: u64, index: u64) {
    let truncated_state = Some(RaftTruncatedState { index, term: 6 });
    batch.put_msg(
        Cf::Raft,
        keys::apply_state_key(region_id),
        &RaftApplyState { applied_index: 20, truncated_state },
    );
}

/// Runs a log GC worker with one task for each of `regions` and each index in `end_indexes`, which asks it to
/// delete the region's log up to that index. Returns whether the worker stopped the store with a fatal error.
fn run_log_gc(engines: Engines, regions: &[u64], end_indexes: &[u64]) -> bool {
    let tasks_of =
        |&region_id: &u64| end_indexes.iter().map(move |&end_index| RaftLogGcTask { region_id, end_index });
    call(|| {
        let fatal = Arc::new(Fatal::new(Arc::new(NoopObserver)));
        let mut worker = RaftLogGcRunner::new(engines, Arc::new(NoopObserver), fatal.clone());
        worker.run(regions.iter().flat_map(tasks_of).collect());
        fatal.is_stopped()
    })
}

/// Tests that the log GC worker deletes only entries that the durable truncated index covers. The test
/// advances the truncated index of one of `regions` while the worker runs, and then injects a power loss.
fn log_is_truncated_meanwhile(regions: &[u64]) -> Check {
    let disks = Disks::new();
    let (mut raft, mut kv, mut next) = (WriteBatch::new(), WriteBatch::new(), WriteBatch::new());
    for &region_id in regions {
        for entry in entries(6, &[6; 15]) {
            raft.put(Cf::Raft, keys::raft_log_key(region_id, entry.index), states::encode_entry(&entry));
        }
        put_truncated(&mut kv, region_id, 10);
    }
    put_truncated(&mut next, REGION, 15);
    let written = disks.raft.write(raft).and_then(|()| disks.kv.write(kv));
    written.expect("this test injects no power loss here");
    let racing = RacingEngine { kv: disks.kv.clone(), pending_batch: Mutex::new(Some(next)) };
    let engines = Engines { kv: Arc::new(racing), ..disks.engines() };
    story::note(format!("the regions {regions:?} have the entries 6 to 20, and are truncated at index 10"));
    story::note("the log GC worker runs a task for each, with the end index 16".to_owned());
    run_log_gc(engines, regions, &[16]);
    story::note(format!("right after the worker's sync of kvdb, region {REGION} was truncated at index 15"));
    story::note("the power fails: raftdb keeps its unsynced writes, and kvdb loses them".to_owned());
    let after = disks.after_power_cut(Tail::Kept, Tail::Lost);
    let first = log(&after.raft.image()).first().map_or(0, |entry| entry.index);
    let (covered, _) = truncated(&apply_state(&after.kv.image()));
    ensure!(
        SYNCS_BEFORE_DELETE,
        first <= covered + 1,
        "the log of region {REGION} was truncated at index 10, and then at 15 while the log GC worker was \
         running for the regions {regions:?}. After a power loss the log begins at index {first}, but the \
         truncated index is {covered}, so entries are missing"
    );
    Ok(())
}

/// > Fails if either engine fails.
const STOPS_ON_READ_ERROR: Promise = Promise::new(
    "kv::raftstore::runner::raftlog_gc::RaftLogGcRunner::delete_entries",
    "the log GC worker stops the store if it cannot read a region's state from kvdb",
    "the region's log would fill the disk without any error being reported",
);

/// Tests that the log GC worker stops the store if it is the first to notice that kvdb's disk has failed.
pub(super) fn unreadable_states_stop_the_store() -> Check {
    let disks = Disks::new();
    let mut kv = WriteBatch::new();
    put_truncated(&mut kv, REGION, 10);
    disks.kv.write(kv).expect("this test injects no power loss here");
    disks.power.fail_after(Db::Kv, 0);
    disks.kv.sync().expect_err("this disk fails");
    let is_stopped = run_log_gc(disks.engines(), &[REGION], &[11]);
    ensure!(
        STOPS_ON_READ_ERROR,
        is_stopped,
        "the log GC worker could not read kvdb, but did not stop the store"
    );
    Ok(())
}

/// Tests that the log GC worker deletes only entries that are both below its task's end index and covered by
/// the truncated index in kvdb. The test uses tasks that end before, at and after the truncated index.
pub fn worker_deletes_no_more_than_it_may() -> Check {
    let log_of = |last: u64| -> Vec<Entry> { entries(6, &vec![6; last as usize - 5]) };
    for (last, covered, end_indexes, kept_from) in [
        (20, 10, vec![11], 11),
        (20, 10, vec![16], 11),
        (20, 10, vec![8], 8),
        (20, 10, vec![8, 11, 9], 11),
        (1500, 1400, vec![1401], 1401),
    ] {
        let disks = Disks::new();
        let (mut raft, mut kv) = (WriteBatch::new(), WriteBatch::new());
        for entry in log_of(last) {
            raft.put(Cf::Raft, keys::raft_log_key(REGION, entry.index), states::encode_entry(&entry));
        }
        let state = RaftApplyState {
            applied_index: last,
            truncated_state: Some(RaftTruncatedState { index: covered, term: 6 }),
        };
        kv.put_msg(Cf::Raft, keys::apply_state_key(REGION), &state);
        let written = disks.raft.write(raft).and_then(|()| disks.kv.write(kv));
        written.expect("this test injects no power loss here");
        run_log_gc(disks.engines(), &[REGION], &end_indexes);
        let remaining = log(&disks.raft.image());
        let is_correct = remaining.first().is_some_and(|entry| entry.index == kept_from)
            && remaining.last().is_some_and(|entry| entry.index == last)
            && remaining.len() as u64 == last + 1 - kept_from;
        let (from, to) = (
            remaining.first().map_or(0, |entry| entry.index),
            remaining.last().map_or(0, |entry| entry.index),
        );
        ensure!(
            DELETES_ONLY_COVERED,
            is_correct,
            "the log held entries 6 to {last} and is truncated at index {covered}. After log GC tasks with \
             the exclusive end indexes {end_indexes:?}, {} entries remain, from index {from} to {to}",
            remaining.len()
        );
    }
    Ok(())
}

/// > The leader periodically checks the length of its log, and proposes a `CompactLog` command
///
/// > A log that is far past its limits must be compacted
///
/// > Schedules a task that deletes the entries of an applied log compaction from disk.
const AUTO_COMPACTS: Promise = Promise::new(
    "2c-store.md#compact, kv::raftstore::operation::compact_log::compact_index, \
     kv::raftstore::operation::compact_log::Peer::on_ready_compact_log",
    "a leader whose followers are up to date eventually compacts its log on its own",
    "the log would fill the disk",
);

/// Tests that a leader whose followers keep up compacts its log automatically as it receives writes and
/// ticks, and stops once the writes do.
pub fn leader_compacts_by_itself() -> Check {
    let mut setup = Setup::new(3);
    setup.config.raft_log_gc_ticks = 2;
    setup.config.raft_log_gc_threshold = 5;
    setup.config.raft_log_gc_count_limit = 7;
    let mut store = setup.start_as_leader()?;
    for n in 0..12 {
        store.submit(command(&[put("k", &n.to_string())]));
        store.replicate()?;
    }
    for _ in 0..12 {
        store.run_ticks(1)?;
        store.replicate()?;
    }
    let (index, _) = truncated(&apply_state(&store.data()));
    let remaining = log(&store.disks.raft.image());
    ensure!(
        AUTO_COMPACTS,
        index > 8 && remaining.first().is_none_or(|entry| is_deleted_up_to(entry.index, index)),
        "all followers have all 13 entries, the threshold is 5 entries and the limit 7, and the compaction \
         check runs every 2 ticks; after 12 ticks the truncated index is {index}, and raftdb holds {}",
        ids(&remaining)
    );
    check_compaction_ends(&mut store)
}

/// > A region that gets no writes must stop compacting
const STOPS_WHEN_IDLE: Promise = Promise::new(
    "2c-store.md#compact",
    "a leader without new writes stops proposing compactions",
    "each compaction adds an entry, so an idle region would write to its disks forever",
);

/// Checks that the log of an idle leader stops growing.
pub(super) fn check_compaction_ends(store: &mut Store) -> Check {
    let mut last_after = |ticks| -> Check<u64> {
        (0..ticks).try_for_each(|_| store.run_ticks(1).and_then(|()| store.replicate().map(drop)))?;
        Ok(store.last_index())
    };
    let (before, after) = (last_after(20)?, last_after(10)?);
    ensure!(
        STOPS_WHEN_IDLE,
        after == before,
        "the region has had no write for 20 ticks, but in 10 more its last index went from {before} to {after}"
    );
    Ok(())
}
