//! Tests of the checker's rules on the Raft log database (raftdb), regions and restarts. Failure reports cite
//! each rule by the id shown here.
//!
//! - R3, R5: logs that share an entry are identical up to it, and a committed entry never changes.
//! - R6, R7: the term, the commit index and the applied index never decrease.
//! - S3: a store can restart after a power loss.
//! - S4, S6: a store's regions do not overlap, and an epoch identifies one range and one membership.
//! - S8, S9: a removed peer never comes back, and leaves nothing behind.
//! - S16: log entries are not deleted too early.
//! - S20: every record is written to the right database and key.

use ::kv::engine::{Cf, WriteBatch};
use ::kv::raftstore::meta::{keys, states};
use proto::metapb::Region;
use proto::raft_serverpb::{PeerState, RegionLocalState};

use super::super::observe::Db;
use super::fixture::{Fixture, INIT, REGION, entries, message, put, put_entries, put_state};

fn four() -> Fixture {
    let requests = (1..=4).map(|id| put(id, "k", &format!("v{id}"))).collect();
    Fixture::with_entries(requests)
}

fn log_key(index: u64) -> bytes::Bytes {
    keys::raft_log_key(REGION, index)
}

#[test]
fn entries_may_be_written_in_a_batch_before_the_raft_state() {
    let log = entries(6, INIT + 1, vec![put(1, "k", "a"), put(2, "k", "b")]);
    let mut fixture = Fixture::new();
    for entry in &log {
        let mut batch = WriteBatch::new();
        put_entries(&mut batch, std::slice::from_ref(entry));
        fixture.write(1, Db::Raft, batch);
    }
    fixture.write_state(1, (6, 11, INIT), 7);
    fixture.assert_ok();
    fixture.write_state(1, (6, 11, INIT), 8);
    fixture.broken("S3", 1);
}

#[test]
fn gap_in_the_log_is_detected() {
    let log = entries(6, INIT + 1, vec![put(1, "k", "a"), put(2, "k", "b")]);
    let mut fixture = Fixture::new();
    fixture.append(1, &log[1..], (6, 11));
    fixture.broken("S3", 1);
}

#[test]
fn another_leaders_entries_replace_the_tail() {
    let mut fixture = four();
    let mut batch = WriteBatch::new();
    put_entries(&mut batch, &entries(7, 8, vec![put(9, "k", "z")]));
    batch.delete(Cf::Raft, log_key(9));
    put_state(&mut batch, (7, 12, INIT), 8);
    fixture.write(1, Db::Raft, batch);
    fixture.assert_ok();
    let mut batch = WriteBatch::new();
    put_entries(&mut batch, &entries(7, 8, vec![put(9, "k", "z")]));
    put_state(&mut batch, (7, 12, INIT), 8);
    fixture.write(2, Db::Raft, batch);
    fixture.assert_ok();
}

#[test]
fn old_entries_after_a_replaced_log_suffix_are_detected() {
    let mut fixture = four();
    let mut batch = WriteBatch::new();
    put_entries(&mut batch, &entries(7, 8, vec![put(9, "k", "z")]));
    put_state(&mut batch, (7, 12, INIT), 9);
    fixture.write(1, Db::Raft, batch);
    fixture.broken("R3", 1);
}

#[test]
fn the_same_index_and_term_hold_the_same_entry() {
    let mut fixture = Fixture::new();
    fixture.append(1, &entries(6, 6, vec![put(1, "k", "a")]), (6, 11));
    fixture.append(2, &entries(6, 6, vec![put(2, "k", "b")]), (6, 11));
    fixture.broken("R3", 2);
}

#[test]
fn applied_entries_must_not_be_overwritten() {
    let mut fixture = four();
    fixture.apply(1, 6, 7);
    fixture.append(
        1,
        &entries(6, 6, vec![put(1, "k", "v1"), put(2, "k", "v2"), put(3, "k", "v3"), put(4, "k", "v4")]),
        (6, 11),
    );
    fixture.assert_ok();
    let mut batch = WriteBatch::new();
    put_entries(&mut batch, &entries(7, 7, vec![put(9, "k", "z")]));
    batch.delete(Cf::Raft, log_key(8));
    batch.delete(Cf::Raft, log_key(9));
    put_state(&mut batch, (7, 12, INIT), 7);
    fixture.write(1, Db::Raft, batch);
    fixture.broken("R5", 1);
}

#[test]
fn terms_and_commit_indexes_must_not_decrease() {
    let mut fixture = four();
    fixture.write_state(1, (7, 0, 8), 9);
    fixture.assert_ok();
    fixture.write_state(1, (6, 0, 8), 9);
    fixture.broken("R6", 1);

    let mut fixture = four();
    fixture.write_state(1, (6, 11, 4), 9);
    fixture.broken("R7", 1);
}

/// Returns a fixture in which store 1 has applied its log up to index 9, and has recorded in kvdb that it is
/// compacted up to index 8. That record is durable only if `sync` is set.
fn truncated(sync: bool) -> Fixture {
    let mut fixture = four();
    fixture.apply(1, 6, 9);
    fixture.write_apply(1, 9, (8, 6));
    if sync {
        fixture.sync(1);
    }
    fixture.assert_ok();
    fixture
}

/// Makes store 1 delete the log entry at `index`.
fn delete_entry(fixture: &mut Fixture, index: u64) {
    let mut batch = WriteBatch::new();
    batch.delete(Cf::Raft, log_key(index));
    fixture.write(1, Db::Raft, batch);
}

#[test]
fn log_may_be_deleted_up_to_a_durable_truncated_index() {
    let mut fixture = truncated(true);
    for index in 6..=8 {
        delete_entry(&mut fixture, index);
    }
    fixture.sync(1);
    fixture.restart(1);
    fixture.assert_ok();
    delete_entry(&mut fixture, 9);
    fixture.broken("S16", 1);
}

#[test]
fn log_must_not_be_deleted_while_crash_recovery_needs_it() {
    let mut fixture = truncated(false);
    delete_entry(&mut fixture, 6);
    fixture.broken("S16", 1);
}

#[test]
fn truncated_state_must_match_the_applied_index_and_the_log() {
    for (applied, truncated) in [(6, (7, 6)), (9, (8, 5)), (9, (4, 5))] {
        let mut fixture = four();
        fixture.apply(1, 6, applied);
        fixture.write_apply(1, applied, truncated);
        fixture.broken("S16", 1);
    }
}

#[test]
fn log_must_reach_the_applied_index_after_a_power_loss() {
    let mut fixture = four();
    fixture.apply(1, 6, 9);
    let mut batch = WriteBatch::new();
    put_state(&mut batch, (6, 11, INIT), 8);
    fixture.engines[&1].raft.write(batch).unwrap();
    fixture.restart(1);
    fixture.broken("S3", 1);
}

#[test]
fn gap_in_the_log_is_detected_on_restart() {
    let mut fixture = four();
    let mut batch = WriteBatch::new();
    batch.delete(Cf::Raft, log_key(7));
    fixture.engines[&1].raft.write(batch).unwrap();
    fixture.restart(1);
    fixture.broken("S3", 1);
}

#[test]
fn interrupted_bootstrap_is_accepted() {
    let mut fixture = Fixture::new();
    let mut batch = WriteBatch::new();
    batch.delete(Cf::Raft, keys::raft_state_key(REGION));
    fixture.engines[&1].raft.write(batch).unwrap();
    fixture.restart(1);
    fixture.assert_ok();
}

#[test]
fn corrupt_entry_is_detected_on_restart() {
    let mut fixture = four();
    let mut batch = WriteBatch::new();
    batch.put(Cf::Raft, log_key(7), "nonsense");
    fixture.engines[&1].raft.write(batch).unwrap();
    fixture.restart(1);
    fixture.broken("S3", 1);
}

fn region(id: u64, start: &'static str, end: &'static str, version: u64) -> Region {
    let mut region = Fixture::new().region;
    region.region_epoch.as_mut().unwrap().version = version;
    Region { id, start_key: start.into(), end_key: end.into(), ..region }
}

fn write_region(fixture: &mut Fixture, store: u64, region: &Region, state: PeerState) {
    let mut batch = WriteBatch::new();
    let state =
        RegionLocalState { state: state as i32, region: Some(region.clone()), ..RegionLocalState::default() };
    batch.put_msg(Cf::Raft, keys::region_state_key(region.id), &state);
    fixture.write(store, Db::Kv, batch);
}

#[test]
fn regions_of_a_store_do_not_overlap() {
    let mut fixture = Fixture::new();
    write_region(&mut fixture, 1, &region(1, "", "m", 2), PeerState::Normal);
    write_region(&mut fixture, 1, &region(2, "m", "", 2), PeerState::Normal);
    fixture.assert_ok();
    write_region(&mut fixture, 1, &region(3, "x", "z", 2), PeerState::Normal);
    fixture.broken("S4", 1);
}

#[test]
fn different_region_metadata_with_the_same_epoch_is_detected() {
    let mut fixture = Fixture::new();
    write_region(&mut fixture, 1, &region(1, "", "m", 2), PeerState::Normal);
    write_region(&mut fixture, 2, &region(1, "", "m", 2), PeerState::Normal);
    fixture.assert_ok();
    write_region(&mut fixture, 3, &region(1, "", "n", 2), PeerState::Normal);
    fixture.broken("S6", 3);
}

#[test]
fn destroyed_peer_must_not_send_or_write() {
    let mut fixture = four();
    let removed = fixture.region.clone();
    write_region(&mut fixture, 2, &removed, PeerState::Tombstone);
    let mut batch = WriteBatch::new();
    batch.delete(Cf::Raft, keys::apply_state_key(REGION));
    fixture.write(2, Db::Kv, batch);
    fixture.assert_ok();
    fixture.send(2, message(1, 6, proto::eraftpb::MessageType::MsgHeartbeatResponse));
    fixture.broken("S8", 2);

    let mut fixture = four();
    write_region(&mut fixture, 2, &removed, PeerState::Tombstone);
    let mut newer = removed.clone();
    newer.region_epoch.as_mut().unwrap().conf_ver = 3;
    newer.peers[1].id = 99;
    write_region(&mut fixture, 2, &newer, PeerState::Normal);
    fixture.assert_ok();

    let mut fixture = four();
    write_region(&mut fixture, 2, &removed, PeerState::Tombstone);
    write_region(&mut fixture, 2, &removed, PeerState::Normal);
    fixture.broken("S8", 2);
}

#[test]
fn destroyed_peer_must_leave_no_state_behind() {
    let mut fixture = four();
    let removed = fixture.region.clone();
    write_region(&mut fixture, 2, &removed, PeerState::Tombstone);
    let mut batch = WriteBatch::new();
    (6..=9).for_each(|index| batch.delete(Cf::Raft, log_key(index)));
    batch.delete(Cf::Raft, keys::raft_state_key(REGION));
    fixture.sync(2);
    fixture.write(2, Db::Raft, batch);
    fixture.checker.end_of_run();
    fixture.assert_ok();

    let mut fixture = four();
    write_region(&mut fixture, 2, &removed, PeerState::Tombstone);
    fixture.checker.end_of_run();
    fixture.broken("S9", 2);
}

#[test]
fn writes_to_the_wrong_database_are_detected_and_unknown_keys_ignored() {
    for (db, cf) in [(Db::Kv, Cf::Raft), (Db::Raft, Cf::Default)] {
        let mut fixture = Fixture::new();
        let mut batch = WriteBatch::new();
        batch.put(Cf::Raft, keys::raft_gc_key(REGION), states::encode_raft_gc_index(3));
        batch.put(Cf::Raft, "made up", "x");
        fixture.write(1, db, batch.clone());
        fixture.assert_ok();
        batch.put(cf, log_key(6), "x");
        fixture.write(1, db, batch);
        fixture.broken("S20", 1);
    }
}
