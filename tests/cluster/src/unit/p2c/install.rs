//! Tests of snapshot installation in a store: the data, the file, the apply FSM, and crash recovery.

use std::ops::Bound;
use std::sync::Arc;

use bytes::Bytes;
use kv::engine::{self, Cf, Engine, Engines, Iter, Read, Snapshot, WriteBatch};
use kv::raftstore::context::{Commands as _, Fatal};
use kv::raftstore::meta::{keys, states};
use kv::raftstore::runner::RegionRunner;
use kv::raftstore::system::Job;
use kv::raftstore::task::{self, RegionTask};
use kv::snap::SnapFiles as _;
use kv::worker::Runnable as _;
use proto::eraftpb::MessageType;
use proto::raft_serverpb::PeerState;
use raft_tests::unit::msg;

use super::compact::NoopObserver;
use super::generate::check_no_generation_while_installing;
use super::states::STATES;
use crate::disk::SimEngine;
use crate::unit::fixture::power::{Db, DiskOp, Tail};
use crate::unit::fixture::snap::{Data, Made, data_of, generate};
use crate::unit::fixture::store::{Setup, Store};
use crate::unit::fixture::words::{
    INIT, REGION, apply_state, command, entry, put_cf, put_entry, raft_state, region,
};
use crate::unit::{Check, Promise, ensure, story};
use crate::witness::call;

/// Returns a follower that has applied entries 6 to 9, which put old values in two column families.
fn follower() -> Check<Store> {
    let mut store = Setup::new(3).follower()?;
    let log = [
        put_entry(6, 6, "a", "old"),
        put_entry(7, 6, "gone", "old"),
        entry(8, 6, &command(&[put_cf("lock", "a", "old"), put_cf("lock", "gone", "old")])),
        put_entry(9, 6, "zz", "old"),
    ];
    store.deliver_append(6, (INIT, 5), &log, 9);
    store.run_until_idle()?;
    Ok(store)
}

/// Returns a snapshot at index 30, term 6, whose file has more than one block.
fn snapshot() -> Made {
    let value = "v".repeat(2_000);
    let keys: Vec<String> = (0..80).map(|n| format!("k{n:02}")).collect();
    let mut data = vec![(Cf::Default, "a", "new"), (Cf::Lock, "a", "new"), (Cf::Write, "w", "new")];
    data.extend(keys.iter().map(|key| (Cf::Default, key.as_str(), value.as_str())));
    generate(&region(3), 30, 6, &data)
}

/// Describes the first difference between two sets of data, if any.
fn first_difference(found: &Data, expected: &Data) -> Option<String> {
    let missing = expected.iter().find(|(key, value)| found.get(*key) != Some(value));
    let extra = found.keys().find(|key| !expected.contains_key(*key));
    match (missing, extra) {
        (Some((key, _)), _) => Some(format!("{}/{} is missing, or has an old value", key.0, key.1)),
        (None, Some(key)) => Some(format!("{}/{} exists, but should not", key.0, key.1)),
        (None, None) => None,
    }
}

fn check_data(store: &Store, promise: &Promise, expected: &Data, when: &str) -> Check {
    match first_difference(&data_of(&store.data()), expected) {
        None => Ok(()),
        Some(seen) => Err(promise.broken(format!("{when}: {seen}"))),
    }
}

/// > Replaces the data of a region in the Applying state with its snapshot's data, and sets the state to
/// > Normal.
///
/// > The region is Normal, with all of the snapshot's data and without that copy.
const REPLACES_DATA: Promise = Promise::new(
    "kv::raftstore::runner::region::RegionRunner::install",
    "a snapshot replaces all data of the region: the old data is deleted, and all data in the file is \
     written",
    "deleted keys would reappear, or other keys would be missing",
);

pub fn snapshot_replaces_the_data() -> Check {
    let (mut store, snapshot) = (follower()?, snapshot());
    snapshot.deliver_to(&store, 6);
    store.run_until_idle()?;
    check_data(&store, &REPLACES_DATA, &snapshot.data, "after the snapshot")?;
    let restarted = store.copy_after_power_loss(Tail::Lost, Tail::Lost)?;
    check_data(&restarted, &REPLACES_DATA, &snapshot.data, "after the snapshot and a power loss")?;
    let applied = (store.applied(), apply_state(&store.data()).applied_index);
    ensure!(
        STATES,
        applied == (30, 30),
        "after a snapshot at index 30, the applied index should be 30 both in the peer and on disk, but the \
         two are {applied:?}"
    );
    Ok(())
}

/// > The region is Normal, with all of the snapshot's data and without that copy.
///
/// > The caller deletes the file once this function reports the installation, so the second state must be
/// > durable by then.
const CLEANS_UP: Promise = Promise::new(
    "kv::raftstore::runner::region::RegionRunner::install",
    "once the data is installed, the region is Normal, and both the copy of the Raft state in kvdb and the \
     snapshot file are deleted",
    "each restart would repeat the installation, or a record or a file that nothing reads would stay on \
     disk",
);

/// > Does nothing if the region is in another state.
const IGNORES_REPEAT: Promise = Promise::new(
    "kv::raftstore::runner::region::RegionRunner::install",
    "an installation task for a region that is not in the state Applying does nothing",
    "a task that was queued twice would stop the store, because the snapshot file is gone",
);

/// Tests that a finished snapshot installation leaves no temporary state in kvdb or among the snapshot files.
pub fn nothing_is_left_behind() -> Check {
    let (mut store, snapshot) = (follower()?, snapshot());
    snapshot.deliver_to(&store, 6);
    store.run_until_idle()?;
    let kv = store.data();
    let state = states::load_region_state(&kv, REGION).ok().flatten().map(|state| state.state());
    ensure!(
        CLEANS_UP,
        state == Some(PeerState::Normal),
        "the data is installed; the region's state in kvdb is {state:?}"
    );
    let copy = states::load_snapshot_raft_state(&kv, REGION).ok().flatten();
    ensure!(
        CLEANS_UP,
        copy.is_none(),
        "the data is installed; kvdb still holds the copy of the Raft state, {copy:?}"
    );
    let copy = states::load_snapshot_raft_state(&store.disks.kv.safe_image(), REGION).ok().flatten();
    ensure!(
        CLEANS_UP,
        copy.is_none(),
        "the data is installed; a power loss would bring back the copy of the Raft state, {copy:?}"
    );
    let files = call(|| store.files.list().unwrap_or_default());
    ensure!(CLEANS_UP, files.is_empty(), "the data is installed; the files {files:?} are still there");
    // A repeated installation task must find nothing to do.
    let (ended, is_stopped) = run_install_job(&store, store.disks.engines(), &Arc::default());
    ensure!(
        IGNORES_REPEAT,
        ended == task::JobStatus::Finished && !is_stopped,
        "the region is Normal, so a repeated installation task should finish without stopping the store; \
         its final status is {ended:?}, and the store {}",
        if is_stopped { "has stopped" } else { "is running" }
    );
    Ok(())
}

/// Runs the snapshot installation `job` on a new region worker that uses `engines`, instead of on the store's
/// own worker. Returns the job's status, and whether the worker reported a fatal error.
fn run_install_job(store: &Store, engines: Engines, job: &Arc<task::Job>) -> (task::JobStatus, bool) {
    store.call(|store| {
        let (snaps, router) = (store.snap_manager().clone(), Arc::new(store.router()));
        let fatal = Arc::new(Fatal::new(Arc::new(NoopObserver)));
        let mut worker = RegionRunner::new(engines, snaps, router, Arc::new(NoopObserver), fatal.clone());
        worker.run(vec![RegionTask::Apply { region_id: REGION, job: job.clone() }]);
        (job.status(), fatal.is_stopped())
    })
}

/// > If the `Ready` has a snapshot, the rest of the store must learn of it
///
/// > Afterwards `ctx` describes a peer of the snapshot's region that has committed, applied and compacted its
/// > whole log, which ends with the snapshot's last entry.
const UPDATES_METADATA: Promise = Promise::new(
    "kv::raftstore::operation::ready::Peer::post_raft_ready, \
     kv::raftstore::peer_storage::snapshot::PeerStorage::apply_snapshot",
    "installing a snapshot updates the region in the store's metadata, and discards the old size estimate",
    "clients would be rejected with a stale region, or a region that has grown would not be split",
);

/// Tests that a store forgets a region's old size estimate and metadata when it installs a snapshot. The test
/// deposes a leader that has a size estimate, installs a snapshot of a later region version, and elects the
/// peer again.
fn snapshot_resets_size_estimate() -> Check {
    let mut setup = Setup::new(3);
    setup.config.split_check_ticks = 1;
    let mut store = setup.start_as_leader()?;
    store.run_ticks(2)?;
    store.submit(command(&[put_cf("default", "a", "1")]));
    store.replicate()?;
    let mut newer = region(3);
    newer.region_epoch.get_or_insert_default().version += 1;
    let (index, term) = (store.last_index() + 20, store.term() + 1);
    let value = "v".repeat(10_000);
    generate(&newer, index, term, &[(Cf::Default, "a", &value)]).deliver_to(&store, term);
    store.run_until_idle()?;
    let bytes = store.status().map_or(0, |status| status.approximate_bytes);
    ensure!(
        UPDATES_METADATA,
        bytes == 0 || bytes >= 10_000,
        "after a snapshot of 10000 bytes, the size estimate should be 0 (unknown) or at least 10000, but \
         is {bytes}"
    );
    store.win_election()?;
    let writable = store.call(|store| store.local_reader().writable_region(REGION, newer.region_epoch));
    let is_known = matches!(&writable, Ok(Some(writable)) if **writable == newer);
    ensure!(
        UPDATES_METADATA,
        is_known,
        "the snapshot's region is {newer:?}, but for a write the store uses {writable:?}"
    );
    Ok(())
}

/// > Its messages and committed entries must wait until the snapshot is installed
///
/// > later entries are applied to its region and apply state.
///
/// > work that Raft has gathered meanwhile is done even if no further message or tick arrives.
const PAUSES_PEER: Promise = Promise::new(
    "kv::raftstore::operation::ready::Peer::post_raft_ready, \
     kv::raftstore::operation::snapshot::Peer::on_snapshot_applied",
    "the peer applies no entry and sends no acknowledgement while the data is being replaced; afterwards it \
     continues from the snapshot's index",
    "new entries would be applied to partial data, or the leader would count on a follower that cannot take \
     entries yet",
);

/// The test sends entries that follow the snapshot, both before and after the region worker has installed it.
pub fn peer_waits_for_its_data() -> Check {
    let (mut store, snapshot) = (follower()?, snapshot());
    store.take_messages();
    snapshot.deliver_to(&store, 6);
    let worker = |job: &Job| matches!(job, Job::Region);
    store.run_except(worker)?;
    let state = states::load_region_state(&store.data(), REGION).ok().flatten().map(|state| state.state());
    ensure!(
        STATES,
        state == Some(PeerState::Applying),
        "the data is not installed; the region's state in kvdb is {state:?}"
    );
    store.deliver_append(6, (30, 6), &[put_entry(31, 6, "late", "1")], 31);
    store.run_except(worker)?;
    for _ in 0..3 {
        store.call(|store| store.router().tick());
        store.run_except(worker)?;
    }
    let applied_early = data_of(&store.data()).contains_key(&("default", "late".to_owned()));
    ensure!(
        PAUSES_PEER,
        !applied_early,
        "the snapshot's data is not installed yet, but entry 31 is already applied"
    );
    let sent = store.take_messages();
    ensure!(
        PAUSES_PEER,
        sent.iter().all(|sent| sent.reject || sent.index < 30),
        "the snapshot's data is not installed yet, but the follower already sent {}",
        msg::describe_all(&sent)
    );
    store.run_until_idle()?;
    // Resend entry 31, which the peer may have dropped during the installation.
    for (prev, entry) in [(30, put_entry(31, 6, "late", "1")), (31, put_entry(32, 6, "later", "1"))] {
        store.deliver_append(6, (prev, 6), std::slice::from_ref(&entry), entry.index);
        store.run_until_idle()?;
    }
    let mut expected = snapshot.data.clone();
    for key in ["late", "later"] {
        expected.insert(("default", key.to_owned()), "1".to_owned());
    }
    check_data(&store, &PAUSES_PEER, &expected, "after a snapshot at index 30 and then entries 31 and 32")?;
    store.wake_peer()?;
    let status = store.status().map(|status| status.raft).unwrap_or_default();
    ensure!(
        PAUSES_PEER,
        status.applied == 32,
        "entry 32 is applied, but Raft's applied index is {}",
        status.applied
    );
    let sent = store.take_messages();
    let responded = sent
        .iter()
        .any(|sent| sent.msg_type() == MessageType::MsgAppendResponse && !sent.reject && sent.index == 32);
    ensure!(
        PAUSES_PEER,
        responded,
        "the follower should acknowledge entry 32, but sent {}",
        msg::describe_all(&sent)
    );
    store.has_not_lied()?;
    check_no_generation_while_installing()
}

/// > Raft and the apply FSM both continue from the snapshot: they count its entries as applied
///
/// > The messages and committed entries that waited for it are delivered
const RESUMES_PEER: Promise = Promise::new(
    "kv::raftstore::operation::snapshot::Peer::on_snapshot_applied",
    "once the data is installed, Raft is told that the snapshot is applied, and the leader gets an \
     acknowledgement",
    "Raft's applied index would lag until the next entry, or the leader would wait for the acknowledgement",
);

/// Tests that a follower that has installed a snapshot advances its Raft node's applied index and
/// acknowledges the snapshot to the leader. Both must happen without any further message or tick. The rest
/// of the store must learn of the snapshot too.
pub fn raft_is_told_that_it_is_applied() -> Check {
    let (mut store, snapshot) = (follower()?, snapshot());
    store.take_messages();
    snapshot.deliver_to(&store, 6);
    // Every design acknowledges an append, whereas the response to a snapshot is a convention.
    store.deliver_append(6, (30, 6), &[], 30);
    store.run_until_idle()?;
    let status = store.status().map(|status| status.raft).unwrap_or_default();
    ensure!(
        RESUMES_PEER,
        status.applied == 30,
        "the snapshot at index 30 is installed, but Raft's applied index is {}",
        status.applied
    );
    let sent = store.take_messages();
    let responded = sent
        .iter()
        .any(|sent| sent.msg_type() == MessageType::MsgAppendResponse && !sent.reject && sent.index >= 30);
    ensure!(
        RESUMES_PEER,
        responded,
        "the follower should acknowledge the snapshot at index 30, but sent {}",
        msg::describe_all(&sent)
    );
    snapshot_resets_size_estimate()
}

/// > The kvdb batch, which marks the region as Applying a snapshot, must be durable before the raftdb batch
/// > deletes the old log.
const SYNCS_KVDB_FIRST: Promise = Promise::new(
    "2b-store.md#sync, 2c-store.md#install",
    "kvdb is written and synced with the state Applying before raftdb deletes the old log",
    "in the opposite order, a power loss could leave the log deleted and no record of the snapshot in kvdb",
);

pub fn kvdb_is_durable_before_the_log_goes() -> Check {
    let (mut store, snapshot) = (follower()?, snapshot());
    store.disks.power.forget();
    snapshot.deliver_to(&store, 6);
    store.run_until_idle()?;
    let (mut written, mut durable) = (false, false);
    for disk_op in store.disks.power.disk_ops() {
        match disk_op {
            DiskOp::Wrote(Db::Kv, batch) => {
                let mut image = crate::disk::Image::default();
                image.write(&batch);
                let state = states::load_region_state(&image, REGION).ok().flatten();
                written |= state.is_some_and(|state| state.state() == PeerState::Applying);
            }
            DiskOp::Synced(Db::Kv) => durable = written,
            DiskOp::Wrote(Db::Raft, batch) => {
                let mut image = crate::disk::Image::default();
                image.write(&batch);
                let moved = raft_state(&image).last_index >= 30;
                ensure!(
                    SYNCS_KVDB_FIRST,
                    !moved || durable,
                    "the snapshot's Raft state was written to raftdb before kvdb was synced"
                );
            }
            DiskOp::Synced(Db::Raft) => {}
        }
    }
    ensure!(
        SYNCS_KVDB_FIRST,
        durable,
        "a snapshot arrived, but kvdb was never synced with the region in state Applying"
    );
    Ok(())
}

/// > Fails if the engine fails, if the region's states cannot be read, or if the file is missing or corrupt.
///
/// > While a region's data is being replaced, its state in kvdb is Applying.
const STOPS_ON_BAD_FILE: Promise = Promise::new(
    "kv::raftstore::runner::region::RegionRunner::install, 2c-store.md#invariants-to-keep-in-mind",
    "if the snapshot file is missing or corrupt during the installation, the store stops and the region \
     stays *Applying*",
    "the peer has acknowledged the snapshot, and would serve half of its data",
);

/// Tests that the store stops if it cannot install a snapshot that it has fully received: because the file
/// was truncated, corrupted or deleted, or because the region's persisted metadata cannot be read.
pub fn damaged_file_stops_the_store() -> Check {
    for damage in ["truncated", "changed", "gone"] {
        let mut store = follower()?;
        snapshot().deliver_to(&store, 6);
        store.run_except(|job| matches!(job, Job::Region))?;
        for (name, _) in store.files.list().unwrap_or_default() {
            let mut contents = store.files.contents(&name).unwrap_or_default();
            match damage {
                "truncated" => contents.truncate(contents.len() / 2),
                "changed" => contents.iter_mut().skip(60_000).take(8).for_each(|byte| *byte ^= 1),
                _ => {}
            }
            match damage {
                "gone" => store.files.delete(&name).expect("it is there"),
                _ => store.files.set_contents(&name, contents),
            }
        }
        store.take_messages();
        store.run_until_idle()?;
        let (stopped, kv) = (store.why_it_stopped(), store.data());
        ensure!(
            STOPS_ON_BAD_FILE,
            stopped.is_some(),
            "the snapshot file is {damage}, but the store keeps running"
        );
        let state = states::load_region_state(&kv, REGION).ok().flatten().map(|state| state.state());
        ensure!(
            STOPS_ON_BAD_FILE,
            state == Some(PeerState::Applying),
            "its snapshot's file is {damage}; the region's state in kvdb is {state:?}"
        );
    }
    damaged_state_stops_the_store()
}

/// > Fails if the engine fails, if the region's states cannot be read, or if the file is missing or corrupt.
///
/// > Stops the store if the state cannot be saved, for example because the disk cannot be read.
const STOPS_ON_READ_ERROR: Promise = Promise::new(
    "kv::raftstore::runner::region::RegionRunner::install, \
     kv::raftstore::operation::ready::Peer::handle_raft_ready_append",
    "a store stops if it cannot read its own states, both when a snapshot arrives and when it is installed",
    "the peer would hang silently, or continue from the snapshot's index with the old data",
);

fn damaged_state_stops_the_store() -> Check {
    let mut store = follower()?;
    snapshot().deliver_to(&store, 6);
    store.disks.power.fail_after(Db::Raft, 0);
    store.disks.raft.sync().expect_err("this disk fails");
    story::note("raftdb's disk has failed, and the store has not noticed it yet".to_owned());
    store.run_until_idle()?;
    ensure!(
        STOPS_ON_READ_ERROR,
        store.why_it_stopped().is_some(),
        "a snapshot arrived while raftdb was unreadable, but the store keeps running"
    );

    let mut store = follower()?;
    snapshot().deliver_to(&store, 6);
    store.run_except(|job| matches!(job, Job::Region))?;
    let mut batch = WriteBatch::new();
    batch.put(Cf::Raft, keys::region_state_key(REGION), vec![0xff_u8; 8]);
    store.disks.kv.write(batch).expect("this test injects no power loss here");
    story::note("the region's state in kvdb is corrupt".to_owned());
    store.run_until_idle()?;
    let stopped = store.why_it_stopped();
    ensure!(
        STOPS_ON_READ_ERROR,
        stopped.is_some(),
        "the worker could not read the region's state, but the store keeps running"
    );
    Ok(())
}

/// > After a crash at any moment, the store finds either the old state, or Applying and everything that it
/// > needs to repeat the installation.
///
/// > A message is sent only after the state that it depends on is durable.
const SURVIVES_POWER_LOSS: Promise = Promise::new(
    "2c-store.md#invariants-to-keep-in-mind, 2b-store.md#invariants-to-keep-in-mind",
    "after a power loss at any point, whichever unsynced writes each database loses, the store restarts \
     and ends up with the same data",
    "the store would be lost permanently or, worse, serve partial data",
);

/// > If `job` is cancelled before all data is replaced, the region stays Applying.
const CANCELLED: Promise = Promise::new(
    "kv::raftstore::runner::region::RegionRunner::install",
    "a cancelled installation leaves the region in the state Applying, so that a restart repeats it",
    "the store would serve a part of the snapshot's data",
);

/// A kvdb wrapper that cancels the snapshot installation `job` when the region worker writes to it, so that
/// the installation is interrupted midway.
struct CancellingEngine {
    kv: Arc<SimEngine>,
    job: Arc<task::Job>,
}

impl Read for CancellingEngine {
    fn get(&self, cf: Cf, key: &[u8]) -> engine::Result<Option<Bytes>> {
        self.kv.get(cf, key)
    }

    fn range(&self, cf: Cf, lower: Bound<&[u8]>, upper: Bound<&[u8]>) -> engine::Result<Iter<'_>> {
        self.kv.range(cf, lower, upper)
    }
}

impl Engine for CancellingEngine {
    fn write(&self, batch: WriteBatch) -> engine::Result<()> {
        self.job.cancel();
        self.kv.write(batch)
    }

    fn sync(&self) -> engine::Result<()> {
        self.kv.sync()
    }

    fn snapshot(&self) -> Snapshot {
        self.kv.snapshot()
    }
}

/// Tests that a cancelled snapshot installation is repeated after a restart. The test cancels it midway, as
/// destroying the peer would, and restarts the store before the peer is destroyed.
fn cancelled_installation_is_repeated(snapshot: &Made) -> Check {
    let mut store = follower()?;
    snapshot.deliver_to(&store, 6);
    store.run_except(|job| matches!(job, Job::Region))?;
    let job = Arc::new(task::Job::default());
    let kvdb = CancellingEngine { kv: store.disks.kv.clone(), job: job.clone() };
    let engines = Engines { kv: Arc::new(kvdb), ..store.disks.engines() };
    story::note("the worker is told to stop after its first write".to_owned());
    run_install_job(&store, engines, &job);
    let restarted = store.copy_after_power_loss(Tail::Kept, Tail::Kept)?;
    check_data(
        &restarted,
        &CANCELLED,
        &snapshot.data,
        "the installation was cancelled, and the store started again",
    )
}

/// Tests that a power loss after any write or sync of a snapshot installation loses nothing. Also covers a
/// restart after a cancelled installation.
pub fn power_cut_anywhere_in_an_installation() -> Check {
    let snapshot = snapshot();
    cancelled_installation_is_repeated(&snapshot)?;
    let mut baseline = follower()?;
    baseline.disks.power.forget();
    snapshot.deliver_to(&baseline, 6);
    baseline.run_until_idle()?;
    let calls = baseline.disks.power.calls();
    let mut expected = snapshot.data.clone();
    expected.insert(("default", "late".to_owned()), "1".to_owned());
    for cut in 0..=calls {
        let mut store = follower()?;
        store.take_messages();
        store.disks.power.forget();
        store.disks.power.cut_after(cut);
        story::note(format!("power fails after {cut} of {calls} writes and syncs"));
        snapshot.deliver_to(&store, 6);
        store.run_until_idle()?;
        let sent = store.take_messages();
        let acked_index = sent.iter().filter(|sent| !sent.reject).map(|sent| sent.index).max().unwrap_or(0);
        for (raft, kv) in [Tail::Lost, Tail::First, Tail::Kept]
            .into_iter()
            .flat_map(|raft| [Tail::Lost, Tail::First, Tail::Kept].map(|kv| (raft, kv)))
        {
            let mut restarted = store.copy_after_power_loss(raft, kv)?;
            let last = raft_state(&restarted.disks.raft.image()).last_index;
            ensure!(
                SURVIVES_POWER_LOSS,
                last >= acked_index,
                "the peer acknowledged index {acked_index}, but now its log ends at {last}"
            );
            let stopped = restarted.why_it_stopped();
            ensure!(
                SURVIVES_POWER_LOSS,
                stopped.is_none(),
                "the store stops right after the restart: {}",
                stopped.unwrap_or_default()
            );
            if restarted.applied() < 30 {
                restarted.deliver_append(6, (9, 6), &[], 9);
                snapshot.deliver_to(&restarted, 6);
                restarted.run_until_idle()?;
            }
            restarted.deliver_append(6, (30, 6), &[put_entry(31, 6, "late", "1")], 31);
            restarted.run_until_idle()?;
            let when = format!(
                "power loss after {cut} of {calls} writes and syncs; unsynced writes: raftdb {raft:?}, kvdb \
                 {kv:?}"
            );
            check_data(&restarted, &SURVIVES_POWER_LOSS, &expected, &when)?;
        }
    }
    Ok(())
}
