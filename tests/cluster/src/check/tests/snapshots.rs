//! Tests of the checker's rules on Raft snapshots: a snapshot is installed atomically (rule S10), its file is
//! kept as long as it is needed (S11), and a store can restart after a crash during the installation (S3).

use ::kv::engine::{Cf, WriteBatch};
use ::kv::raftstore::meta::keys;
use proto::eraftpb::{HardState, Message, MessageType, Snapshot, SnapshotMetadata};
use proto::raft_serverpb::{PeerState, RaftLocalState};

use super::super::observe::{Db, FileEvent, SnapshotFile};
use super::fixture::{Fixture, INIT, REGION, entries, message, put, put_apply, put_entries, put_state};

/// Returns a fixture in which stores 1 and 2 have applied up to entry 8, and store 3 only up to entry 6.
fn lagging_store() -> Fixture {
    let log = entries(6, INIT + 1, vec![put(1, "k", "a"), put(2, "l", "b"), put(3, "k", "c")]);
    let mut fixture = Fixture::new();
    for store in [1, 2] {
        fixture.append(store, &log, (6, 11));
        fixture.sync(store);
    }
    fixture.apply(1, 6, 8);
    fixture.apply(2, 6, 8);
    fixture.append(3, &log[..1], (6, 11));
    fixture.sync(3);
    fixture.apply(3, 6, 6);
    fixture.assert_ok();
    fixture
}

/// Makes store 3 begin to install the snapshot at index 8, in the correct order: it writes and syncs kvdb,
/// and then raftdb.
fn begin(fixture: &mut Fixture) {
    let mut kv = WriteBatch::new();
    fixture.put_region(&mut kv, PeerState::Applying);
    put_apply(&mut kv, 8, (8, 6));
    let hard_state = Some(HardState { term: 6, vote: 11, commit: 8 });
    kv.put_msg(
        Cf::Raft,
        keys::snapshot_raft_state_key(REGION),
        &RaftLocalState { hard_state, last_index: 8 },
    );
    fixture.write(3, Db::Kv, kv);
    fixture.checker.on_sync(3, Db::Kv);
    let mut raft = WriteBatch::new();
    raft.delete(Cf::Raft, keys::raft_log_key(REGION, 6));
    put_state(&mut raft, (6, 11, 8), 8);
    fixture.write(3, Db::Raft, raft);
    fixture.checker.on_sync(3, Db::Raft);
}

fn data(fixture: &mut Fixture, key: &'static str, value: Option<&'static str>) {
    let mut batch = WriteBatch::new();
    match value {
        Some(value) => batch.put(Cf::Default, key, value),
        None => batch.delete(Cf::Default, key),
    }
    fixture.write(3, Db::Kv, batch);
}

fn finish(fixture: &mut Fixture) {
    let mut batch = WriteBatch::new();
    fixture.put_region(&mut batch, PeerState::Normal);
    batch.delete(Cf::Raft, keys::snapshot_raft_state_key(REGION));
    fixture.write(3, Db::Kv, batch);
}

#[test]
fn snapshot_may_be_installed_in_several_batches() {
    let mut fixture = lagging_store();
    begin(&mut fixture);
    data(&mut fixture, "k", None);
    data(&mut fixture, "k", Some("c"));
    data(&mut fixture, "l", Some("b"));
    finish(&mut fixture);
    fixture.send(3, Message { index: 8, ..message(1, 6, MessageType::MsgAppendResponse) });
    let next = entries(6, 9, vec![put(4, "k", "d")]);
    for store in 1..=3 {
        fixture.append(store, &next, (6, 11));
        fixture.sync(store);
    }
    fixture.apply(1, 9, 9);
    fixture.apply_corrupted(3, 9, 9, |batch| put_apply(batch, 9, (8, 6)));
    fixture.restart(3);
    fixture.assert_ok();
}

#[test]
fn missing_or_extra_keys_after_a_snapshot_are_detected() {
    let mut fixture = lagging_store();
    begin(&mut fixture);
    data(&mut fixture, "k", Some("c"));
    finish(&mut fixture);
    fixture.broken("S10", 3);

    let mut fixture = lagging_store();
    begin(&mut fixture);
    data(&mut fixture, "k", Some("c"));
    data(&mut fixture, "l", Some("b"));
    data(&mut fixture, "x", Some("y"));
    finish(&mut fixture);
    fixture.broken("S10", 3);
}

#[test]
fn no_entry_may_be_applied_during_a_snapshot_installation() {
    let mut fixture = lagging_store();
    begin(&mut fixture);
    fixture.append(3, &entries(6, 9, vec![put(4, "k", "d")]), (6, 11));
    fixture.sync(3);
    fixture.apply_corrupted(3, 9, 9, |batch| put_apply(batch, 9, (8, 6)));
    fixture.broken("S10", 3);
}

#[test]
fn snapshot_must_not_lower_the_applied_index() {
    let mut fixture = lagging_store();
    let mut kv = WriteBatch::new();
    fixture.put_region(&mut kv, PeerState::Applying);
    put_apply(&mut kv, 7, (7, 6));
    fixture.write(1, Db::Kv, kv);
    fixture.broken("S10", 1);
}

#[test]
fn snapshot_must_be_saved_with_its_raft_state() {
    let mut fixture = lagging_store();
    let mut kv = WriteBatch::new();
    fixture.put_region(&mut kv, PeerState::Applying);
    put_apply(&mut kv, 8, (8, 6));
    fixture.write(3, Db::Kv, kv);
    fixture.broken("S10", 3);
}

#[test]
fn old_log_may_be_deleted_only_after_kvdb_is_synced() {
    let mut fixture = lagging_store();
    let mut raft = WriteBatch::new();
    raft.delete(Cf::Raft, keys::raft_log_key(REGION, 6));
    put_state(&mut raft, (6, 11, 8), 8);
    fixture.write(3, Db::Raft, raft);
    fixture.broken("S16", 3);
}

#[test]
fn a_conflicting_log_may_stay_on_disk_until_log_gc_deletes_it() {
    let mut fixture = lagging_store();
    let mut raft = WriteBatch::new();
    put_entries(&mut raft, &entries(INIT, 7, vec![put(8, "k", "x"), put(9, "k", "y")]));
    fixture.write(3, Db::Raft, raft);
    begin(&mut fixture);
    let next = entries(6, 9, vec![put(4, "k", "d")]);
    for store in [1, 3] {
        fixture.append(store, &next, (6, 11));
    }
    fixture.assert_ok();
}

#[test]
fn snapshot_installation_may_resume_after_a_crash() {
    let mut fixture = lagging_store();
    begin(&mut fixture);
    data(&mut fixture, "k", Some("c"));
    fixture.restart(3);
    data(&mut fixture, "l", Some("b"));
    finish(&mut fixture);
    fixture.assert_ok();
}

#[test]
fn sent_snapshot_must_match_an_entry_that_the_sender_applied() {
    let snapshot = |index, term| {
        let metadata = Some(SnapshotMetadata { index, term, ..SnapshotMetadata::default() });
        let snapshot = Some(Snapshot { metadata, ..Snapshot::default() });
        Message { snapshot, ..message(3, 6, MessageType::MsgSnapshot) }
    };
    let mut fixture = lagging_store();
    fixture.send(1, snapshot(8, 6));
    fixture.send(1, snapshot(INIT, INIT));
    fixture.assert_ok();
    fixture.send(1, snapshot(9, 6));
    fixture.broken("S10", 1);
    let mut fixture = lagging_store();
    fixture.send(1, snapshot(7, 5));
    fixture.broken("S10", 1);
}

#[test]
fn received_snapshot_file_must_stay_until_the_installation_is_durable() {
    let file = SnapshotFile { region_id: REGION, term: 6, index: 8, received: true };
    let mut fixture = lagging_store();
    begin(&mut fixture);
    fixture.checker.on_snapshot_file(3, SnapshotFile { index: 7, ..file }, FileEvent::Deleted);
    data(&mut fixture, "k", Some("c"));
    data(&mut fixture, "l", Some("b"));
    finish(&mut fixture);
    fixture.assert_ok();
    fixture.checker.on_snapshot_file(3, file, FileEvent::Deleted);
    fixture.broken("S11", 3);

    let mut fixture = lagging_store();
    begin(&mut fixture);
    data(&mut fixture, "k", Some("c"));
    data(&mut fixture, "l", Some("b"));
    finish(&mut fixture);
    fixture.sync(3);
    fixture.checker.on_snapshot_file(3, file, FileEvent::Deleted);
    fixture.assert_ok();
}

#[test]
fn snapshot_file_must_not_be_deleted_while_it_is_read() {
    let file = SnapshotFile { region_id: REGION, term: 6, index: 8, received: false };
    let mut fixture = lagging_store();
    for event in
        [FileEvent::Opened, FileEvent::Opened, FileEvent::Closed, FileEvent::Closed, FileEvent::Deleted]
    {
        fixture.checker.on_snapshot_file(1, file, event);
    }
    fixture.assert_ok();
    fixture.checker.on_snapshot_file(1, file, FileEvent::Opened);
    fixture.checker.on_snapshot_file(1, file, FileEvent::Deleted);
    fixture.broken("S11", 1);
}

#[test]
fn command_covered_by_a_snapshot_may_have_an_unknown_outcome() {
    let mut fixture = lagging_store();
    fixture.command(3, &put(9, "k", "z"));
    begin(&mut fixture);
    fixture.drop_callback(3, 9);
    fixture.assert_ok();
    fixture.checker.on_time(1);
    fixture.command(3, &put(10, "k", "z"));
    fixture.drop_callback(3, 10);
    fixture.broken("S12", 3);
}
