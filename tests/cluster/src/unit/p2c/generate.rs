//! Tests of snapshot generation: one task at a time, a consistent state, and no stale snapshots.

use std::collections::BTreeMap;

use kv::engine::Cf;
use prost::Message as _;
use proto::eraftpb::{Message, MessageType, Snapshot};
use proto::raft_serverpb::{RaftApplyState, RaftSnapshotData, RaftTruncatedState};
use raft::SnapshotStatus;
use raft_tests::unit::msg;

use crate::check::words::describe_regions;
use crate::unit::fixture::peer_storage::StorageFixture;
use crate::unit::fixture::power::{Db, DiskOp, Tail};
use crate::unit::fixture::snap::{Data, described, file_of};
use crate::unit::fixture::store::{Setup, Store, answer_of};
use crate::unit::fixture::words::{
    INIT, ME, REGION, THREE, TWO, command, compact_log, delete_cf, entries, hard, put, put_apply_state,
    put_cf, ready, region,
};
use crate::unit::{Check, Promise, ensure, story};

/// Returns a peer that has applied its entries 6 to 20, and has compacted its log up to index 15.
fn peer() -> Check<StorageFixture> {
    let mut fixture = StorageFixture::new()?;
    fixture.save_ready(&ready(Some(hard(6, 0, 20)), entries(6, &[6; 15])))?;
    let truncated_state = Some(RaftTruncatedState { index: 15, term: 6 });
    fixture
        .storage
        .call_mut(|storage| storage.set_applied(RaftApplyState { applied_index: 20, truncated_state }, 6));
    story::note("the log holds entries 16 to 20, all applied; Raft asks for a snapshot".to_owned());
    Ok(fixture)
}

/// > The first call starts the generation and returns `SnapshotTemporarilyUnavailable`. A later call returns
/// > the finished snapshot.
///
/// > After a call that returns no snapshot, exactly one request is in progress
const ONE_TASK: Promise = Promise::new(
    "2c-store.md#generate, kv::raftstore::peer_storage::snapshot::PeerStorage::generated_snapshot",
    "the first call to snapshot() starts a generation task and reports that no snapshot is available; \
     later calls report the same and start no task until that one ends",
    "each call would discard the previous task, and no snapshot would ever be finished",
);

pub fn snapshot_is_asked_for_once() -> Check {
    let mut fixture = peer()?;
    let premature = fixture.snapshot().is_some();
    ensure!(ONE_TASK, !premature, "snapshot() returned a snapshot on the first call");
    let Some(task) = fixture.take_snapshot_task() else {
        return Err(
            ONE_TASK.broken("snapshot() was called, but take_gen_snap_task() returns no task".to_owned())
        );
    };
    let region_id = task.call(|task| task.region_id);
    ensure!(
        ONE_TASK,
        region_id == REGION,
        "the snapshot generation task is for the wrong region: {region_id}"
    );
    for n in 2..=5 {
        let premature = fixture.snapshot().is_some();
        ensure!(ONE_TASK, !premature, "snapshot() returned a snapshot before one was generated");
        let has_second_task = fixture.take_snapshot_task().is_some();
        ensure!(
            ONE_TASK,
            !has_second_task,
            "a snapshot is being generated, but call {n} started another task"
        );
    }
    let snapshot = described(&region(3), 18, 6);
    let is_delivered = task.call(|task| task.notifier.try_send(snapshot.clone()).is_ok());
    ensure!(
        ONE_TASK,
        is_delivered,
        "the snapshot was generated, but the storage has dropped the channel on which the generation task \
         returns it, or has created it with a capacity of 0"
    );
    let returned = fixture.snapshot();
    ensure!(
        ONE_TASK,
        returned == Some(snapshot),
        "a snapshot at index 18 was generated; snapshot() returned {returned:?}"
    );
    let floor = fixture.storage.call(|storage| storage.snapshot_floor());
    ensure!(
        STARTS_NEXT_TASK,
        floor.is_none(),
        "no snapshot is being generated, but snapshot_floor() still retains the log from index {floor:?}"
    );
    Ok(())
}

/// > A request that failed, was dropped or produced an unusable snapshot is no longer in progress.
///
/// > After a call that returns no snapshot, exactly one request is in progress
const RETRIES: Promise = Promise::new(
    "kv::raftstore::peer_storage::snapshot::PeerStorage::generated_snapshot",
    "if an attempt to generate a snapshot fails or its result is outdated, another is started when Raft asks \
     again",
    "this peer would never send a snapshot again, and a follower would wait forever",
);

/// The test drops the generation task 30 times in a row, as a failing worker would.
pub fn failed_attempt_is_repeated() -> Check {
    let mut fixture = peer()?;
    for attempt in 1..=30 {
        // The storage may notice the failure in one call, and start a new task in the next.
        let mut task = None;
        for _ in 0..3 {
            let premature = fixture.snapshot().is_some();
            ensure!(RETRIES, !premature, "snapshot() returned a snapshot although none was generated");
            task = task.or_else(|| fixture.take_snapshot_task());
        }
        ensure!(
            RETRIES,
            task.is_some(),
            "after {} failed attempts, three more calls to snapshot() started no task",
            attempt - 1
        );
        story::note(format!("attempt {attempt} fails"));
    }
    Ok(())
}

/// > That ends the request, so each snapshot is returned only once.
const STARTS_NEXT_TASK: Promise = Promise::new(
    "kv::raftstore::peer_storage::snapshot::PeerStorage::generated_snapshot",
    "returning a snapshot ends its request, so the next call starts a new task",
    "a second lagging follower would get a stale snapshot or none",
);

pub fn snapshots_are_made_in_turn() -> Check {
    let mut fixture = peer()?;
    for index in 17..=19 {
        let premature = fixture.snapshot();
        ensure!(
            STARTS_NEXT_TASK,
            premature.is_none(),
            "no snapshot has been generated yet, but snapshot() returned {premature:?}"
        );
        let Some(task) = fixture.take_snapshot_task() else {
            return Err(STARTS_NEXT_TASK.broken(format!(
                "after {} snapshots were returned, the next call started no task",
                index - 17
            )));
        };
        let snapshot = described(&region(3), index, 6);
        let is_delivered = task.call(|task| task.notifier.try_send(snapshot.clone()).is_ok());
        ensure!(
            STARTS_NEXT_TASK,
            is_delivered,
            "a snapshot at index {index} was generated, but the storage has dropped the channel on which the \
             generation task returns it"
        );
        let returned = fixture.snapshot();
        ensure!(
            STARTS_NEXT_TASK,
            returned == Some(snapshot),
            "a snapshot at index {index} was generated; snapshot() returned {returned:?}"
        );
    }

    Ok(())
}

/// > The exception is a peer that is installing a snapshot, or whose installation was aborted: it makes no
/// > request.
const NOT_WHILE_INSTALLING: Promise = Promise::new(
    "kv::raftstore::peer_storage::snapshot::PeerStorage::generated_snapshot",
    "no snapshot is generated while one is being installed",
    "the peer would forget that it is installing a snapshot",
);

/// Requests a snapshot from a peer that is installing one.
pub(super) fn check_no_generation_while_installing() -> Check {
    let mut fixture = peer()?;
    let mut update = ready(Some(hard(8, 0, 30)), Vec::new());
    update.snapshot = Some(described(&region(3), 30, 7));
    fixture.save_ready(&update)?;
    story::note("a snapshot at index 30 is being installed; Raft asks for a snapshot to send".to_owned());
    let returned = fixture.snapshot().is_some();
    let started = fixture.take_snapshot_task().is_some();
    let is_applying = fixture.storage.call(|storage| storage.is_applying_snapshot());
    ensure!(
        NOT_WHILE_INSTALLING,
        !returned && !started && is_applying,
        "while the peer is installing a snapshot, snapshot() should return nothing and start no task, and \
         the installation should continue (snapshot returned: {returned}; task started: {started}; still \
         installing: {is_applying})"
    );
    Ok(())
}

/// > A finished snapshot is usable only if the log still has the entries after it, and if its `conf_ver`,
/// > which counts the membership changes, is current.
const ONLY_USABLE: Promise = Promise::new(
    "kv::raftstore::peer_storage::snapshot::PeerStorage::generated_snapshot, 2c-store.md#generate",
    "a snapshot is returned to Raft only if the log continues right after it and its conf_ver is current",
    "a follower would install a stale snapshot, and then need entries that are compacted, or find that it is \
     not among the snapshot's members",
);

/// The test passes generated snapshots at several indexes to a peer whose log is truncated at 15.
pub fn old_snapshot_is_not_sent() -> Check {
    let mut old_members = region(3);
    old_members.region_epoch.get_or_insert_default().conf_ver = 0;
    let cases: [(&str, Snapshot, bool); 5] = [
        ("at 10", described(&region(3), 10, 6), false),
        ("at 14", described(&region(3), 14, 6), false),
        ("at 15", described(&region(3), 15, 6), true),
        ("at 20", described(&region(3), 20, 6), true),
        ("at 18 with an old conf_ver", described(&old_members, 18, 6), false),
    ];
    for (name, snapshot, is_usable) in cases {
        let mut fixture = peer()?;
        let is_pending = fixture.snapshot().is_none();
        let Some(task) = fixture.take_snapshot_task() else {
            return Err(ONE_TASK
                .broken(format!("snapshot() started no task (it returned no snapshot: {is_pending})")));
        };
        // The receiver may already be dropped, which counts as rejecting the snapshot.
        task.call(|task| _ = task.notifier.try_send(snapshot));
        drop(task);
        let returned = fixture.snapshot().is_some();
        ensure!(
            ONLY_USABLE,
            returned == is_usable,
            "the log is truncated at index 15, and a snapshot {name} was generated; it was returned to Raft: \
             {returned}"
        );
        if !is_usable {
            let mut retried = fixture.take_snapshot_task().is_some();
            for _ in 0..2 {
                retried |= fixture.snapshot().is_none() && fixture.take_snapshot_task().is_some();
            }
            ensure!(RETRIES, retried, "a snapshot {name} was stale, but no new task was started");
        }
    }
    Ok(())
}

/// A fixture with a leader that has compacted log entries that its follower, peer 103, still needs. It
/// remembers the leader's data at each log index, to check snapshots against.
struct LaggingFollower {
    store: Store,
    /// The term of each log entry and the data after applying it, by log index.
    history: BTreeMap<u64, (u64, Data)>,
    now: Data,
}

/// > If that entry has been compacted, the leader calls `Storage::snapshot()` and sends the result in a
/// > `MsgSnapshot`.
const SENDS_SNAPSHOT: Promise = Promise::new(
    "2c-store.md#generate, 2c-snapshots.md#send",
    "a follower whose next entry is compacted is sent a snapshot",
    "the follower would never catch up",
);

impl LaggingFollower {
    fn new() -> Check<LaggingFollower> {
        let mut store = Setup::new(3).leader()?;
        store.replicate_to(&[TWO])?;
        let mut lagging = LaggingFollower { store, history: BTreeMap::new(), now: Data::new() };
        lagging.record_expected_state();
        for n in 1..=4 {
            lagging.propose_put("default", "k", &n.to_string());
            lagging.propose_put("lock", &format!("k{n}"), "v");
            lagging.store.replicate_to(&[TWO])?;
        }
        let (last, term) = (lagging.store.last_index(), lagging.store.term());
        lagging.store.submit(compact_log(last - 1, term));
        lagging.store.replicate_to(&[TWO])?;
        lagging.record_expected_state();
        Ok(lagging)
    }

    /// Records what a snapshot taken at the leader's last log index must contain: the leader's term, and all
    /// key-value pairs written so far. The test later looks this up in the map `history` to check a real
    /// snapshot.
    fn record_expected_state(&mut self) {
        self.history.insert(self.store.last_index(), (self.store.term(), self.now.clone()));
    }

    /// Proposes a put on the leader, which appends it to its log. This function delivers no responses from
    /// followers, so the put is not committed yet.
    fn propose_put(&mut self, cf: &'static str, key: &str, value: &str) {
        self.store.submit(command(&[put_cf(cf, key, value)]));
        self.store.raft_round();
        self.now.insert((cf, key.to_owned()), value.to_owned());
        self.record_expected_state();
    }

    /// Delivers a heartbeat response from peer 103.
    fn heartbeat_response_from_103(&self) {
        self.store.deliver(msg::heartbeat_ok(THREE, ME, self.store.term()));
    }

    /// Ticks until peer 103 is sent a snapshot. Peer 102 responds to everything, and 103 only to heartbeats.
    fn tick_until_snapshot(&mut self) -> Check<Message> {
        for _ in 0..40 {
            self.store.run_until_idle()?;
            let sent = self.store.take_messages();
            let is_to_103 = |sent: &&Message| sent.to == THREE && sent.msg_type() == MessageType::MsgSnapshot;
            if let Some(snapshot) = sent.iter().find(is_to_103) {
                return Ok(snapshot.clone());
            }
            let gets_response =
                |sent: &&Message| sent.to == TWO || sent.msg_type() == MessageType::MsgHeartbeat;
            for response in sent.iter().filter(gets_response).filter_map(answer_of) {
                self.store.deliver(response);
            }
            self.store.run_ticks(1)?;
        }
        Err(SENDS_SNAPSHOT
            .broken("follower 103 needs compacted entries, but was sent no snapshot in 40 ticks".to_owned()))
    }

    /// Checks that the snapshot in `message` is consistent: its term, region and data must be those that the
    /// leader had at the snapshot's log index.
    fn check_snapshot_is_consistent(&self, message: &Message) -> Check {
        let snapshot = message.snapshot.clone().unwrap_or_default();
        let at = snapshot.metadata.clone().unwrap_or_default();
        let Some((term, data)) = self.history.get(&at.index) else {
            return Err(CONSISTENT
                .broken(format!("the snapshot has index {}, which was never the applied index", at.index)));
        };
        ensure!(
            CONSISTENT,
            at.term == *term,
            "the snapshot has index {}, whose entry has term {term}, but carries term {}",
            at.index,
            at.term
        );
        let file = file_of(&self.store, &snapshot)
            .map_err(|error| CONSISTENT.broken(format!("the snapshot's file cannot be read: {error}")))?;
        ensure!(
            CONSISTENT,
            file == *data,
            "the snapshot has index {}; its file holds {file:?}, but the data at that index was {data:?}",
            at.index
        );
        let sent_region = RaftSnapshotData::decode(&snapshot.data[..]).ok().and_then(|data| data.region);
        ensure!(
            CONSISTENT,
            sent_region == Some(region(3)),
            "the snapshot has the wrong region: {}",
            describe_regions(&sent_region)
        );
        let mut voters = at.conf_state.unwrap_or_default().voters;
        voters.sort_unstable();
        ensure!(CONSISTENT, voters == [ME, TWO, THREE], "the snapshot has the wrong voters: {voters:?}");
        Ok(())
    }
}

/// > A snapshot's data, term and region metadata all correspond to exactly the same log index.
///
/// > The task carries the term of that entry, and an engine snapshot with the changes of exactly the applied
/// > entries.
const CONSISTENT: Promise = Promise::new(
    "2c-store.md#invariants-to-keep-in-mind, kv::raftstore::operation::snapshot::Apply::handle_snapshot",
    "a snapshot holds exactly the term, region and data as of the entry at its index",
    "the follower would miss entries forever, or apply them twice",
);

/// The test sends a snapshot request and a committed entry to the apply FSM together, and lets the snapshot
/// file be written only after more entries are applied.
pub fn snapshot_is_of_one_moment() -> Check {
    let mut lagging = LaggingFollower::new()?;
    // If plain writes already lack the apply state, `2b::data_and_applied_index_survive_together` reports that.
    let writes_together = check_data_is_written_with_apply_state(&lagging.store).is_ok();
    lagging.propose_put("default", "k", "5");
    lagging.store.run_until_idle()?;
    let sent = lagging.store.take_messages();
    sent.iter()
        .filter(|sent| sent.to == TWO)
        .filter_map(answer_of)
        .for_each(|response| lagging.store.deliver(response));
    story::note(
        "in one poller iteration, peer 102 acknowledges a put and peer 103 responds to a heartbeat"
            .to_owned(),
    );
    lagging.heartbeat_response_from_103();
    // Hold back the snapshot worker until more entries are applied.
    lagging.store.run_except(|job| matches!(job, kv::raftstore::system::Job::Snapshot))?;
    lagging.store.submit(command(&[delete_cf("", "k"), put("later", "1")]));
    lagging.store.raft_round();
    lagging.now.remove(&("default", "k".to_owned()));
    lagging.now.insert(("default", "later".to_owned()), "1".to_owned());
    lagging.record_expected_state();
    let sent = lagging.store.take_messages();
    sent.iter()
        .filter(|sent| sent.to == TWO)
        .filter_map(answer_of)
        .for_each(|response| lagging.store.deliver(response));
    lagging.store.run_except(|job| matches!(job, kv::raftstore::system::Job::Snapshot))?;
    let message = lagging.tick_until_snapshot()?;
    lagging.check_snapshot_is_consistent(&message)?;
    if writes_together { check_data_is_written_with_apply_state(&lagging.store) } else { Ok(()) }
}

/// > The changes of an entry and the applied index that covers it are written to kvdb in one atomic batch.
const INDEX_WITH_DATA: Promise = Promise::new(
    "2b-store.md#invariants-to-keep-in-mind, kv::raftstore::operation::snapshot::Apply::handle_snapshot",
    "data that is written early for a snapshot is in one batch with its applied index",
    "a power loss between two separate batches would cause entries to be applied twice",
);

fn check_data_is_written_with_apply_state(store: &Store) -> Check {
    for disk_op in store.disks.power.disk_ops() {
        let DiskOp::Wrote(Db::Kv, batch) = disk_op else { continue };
        let changes = batch.ops().iter().filter(|op| op.cf() != Cf::Raft).count();
        ensure!(
            INDEX_WITH_DATA,
            changes == 0 || put_apply_state(&batch).is_some(),
            "a batch of kvdb changes {changes} of the region's keys, but has no apply state"
        );
    }
    Ok(())
}

/// The test requests a snapshot from a leader that has not yet applied an entry of its own term.
pub fn snapshot_bears_the_term_of_its_entry() -> Check {
    let mut lagging = LaggingFollower::new()?;
    let term = lagging.store.term();
    lagging.store.deliver(msg::heartbeat(TWO, ME, term + 3, 0));
    lagging.store.run_until_idle()?;
    lagging.store = lagging.store.restart(Tail::Kept, Tail::Kept)?;
    lagging.store.win_election()?;
    let now = lagging.store.term();
    story::note(format!(
        "the leader of term {now} has so far applied only entries of the earlier term {term}"
    ));
    for _ in 0..40 {
        lagging.store.run_ticks(1)?;
        let sent = lagging.store.take_messages();
        if let Some(message) = sent.iter().find(|sent| sent.msg_type() == MessageType::MsgSnapshot) {
            return lagging.check_snapshot_is_consistent(message);
        }
        let is_to_103 = |sent: &&Message| sent.to == THREE && sent.msg_type() == MessageType::MsgAppend;
        for append in sent.iter().filter(is_to_103) {
            // The log of 103 ends at 5@5.
            let response = msg::append_reject(THREE, ME, now, append.index, msg::at(INIT, INIT));
            lagging.store.deliver(response);
        }
        lagging.heartbeat_response_from_103();
    }
    Err(SENDS_SNAPSHOT.broken(
        "follower 103 needs compacted entries and responded for 40 ticks, but was sent no snapshot"
            .to_owned(),
    ))
}

/// > If the snapshot is lost in transit, the transport reports the failure, and Raft asks for a snapshot
/// > again.
const RESENDS_LOST: Promise = Promise::new(
    "2c-store.md#generate",
    "a snapshot is sent again after the transport reports that it was lost",
    "the leader would wait forever for a response",
);

pub fn lost_snapshot_is_sent_again() -> Check {
    let mut lagging = LaggingFollower::new()?;
    lagging.tick_until_snapshot()?;
    story::note("the snapshot gets lost, and the transport reports it".to_owned());
    lagging.store.call(|store| store.router().report_snapshot(REGION, THREE, SnapshotStatus::Failure));
    let resent = lagging.tick_until_snapshot();
    ensure!(
        RESENDS_LOST,
        resent.is_ok(),
        "the snapshot was reported as lost, but was not sent again in 40 ticks"
    );
    Ok(())
}
