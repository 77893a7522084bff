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
fn entries_and_state_may_be_written_apart_entries_first() {
    let log = entries(6, INIT + 1, vec![put(1, "k", "a"), put(2, "k", "b")]);
    let mut fixture = Fixture::new();
    for entry in &log {
        let mut batch = WriteBatch::new();
        put_entries(&mut batch, std::slice::from_ref(entry));
        fixture.write(1, Db::Raft, batch);
    }
    fixture.write_state(1, (6, 11, INIT), 7);
    fixture.fine();
    fixture.write_state(1, (6, 11, INIT), 8);
    fixture.broken("S3", 1);
}

#[test]
fn a_log_has_no_holes() {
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
    fixture.fine();
    let mut batch = WriteBatch::new();
    put_entries(&mut batch, &entries(7, 8, vec![put(9, "k", "z")]));
    put_state(&mut batch, (7, 12, INIT), 8);
    fixture.write(2, Db::Raft, batch);
    fixture.fine();
}

#[test]
fn a_replaced_tail_does_not_keep_its_end() {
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
fn what_was_applied_is_not_overwritten() {
    let mut fixture = four();
    fixture.apply(1, 6, 7);
    fixture.append(
        1,
        &entries(6, 6, vec![put(1, "k", "v1"), put(2, "k", "v2"), put(3, "k", "v3"), put(4, "k", "v4")]),
        (6, 11),
    );
    fixture.fine();
    let mut batch = WriteBatch::new();
    put_entries(&mut batch, &entries(7, 7, vec![put(9, "k", "z")]));
    batch.delete(Cf::Raft, log_key(8));
    batch.delete(Cf::Raft, log_key(9));
    put_state(&mut batch, (7, 12, INIT), 7);
    fixture.write(1, Db::Raft, batch);
    fixture.broken("R5", 1);
}

#[test]
fn terms_and_commit_indexes_do_not_go_back() {
    let mut fixture = four();
    fixture.write_state(1, (7, 0, 8), 9);
    fixture.fine();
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
    fixture.fine();
    fixture
}

/// Makes store 1 delete the log entry at `index`.
fn delete_entry(fixture: &mut Fixture, index: u64) {
    let mut batch = WriteBatch::new();
    batch.delete(Cf::Raft, log_key(index));
    fixture.write(1, Db::Raft, batch);
}

#[test]
fn the_log_is_deleted_up_to_the_truncated_index_once_that_is_safe() {
    let mut fixture = truncated(true);
    for index in 6..=8 {
        delete_entry(&mut fixture, index);
    }
    fixture.sync(1);
    fixture.restart(1);
    fixture.fine();
    delete_entry(&mut fixture, 9);
    fixture.broken("S16", 1);
}

#[test]
fn the_log_is_not_deleted_while_a_power_cut_could_need_it() {
    let mut fixture = truncated(false);
    delete_entry(&mut fixture, 6);
    fixture.broken("S16", 1);
}

#[test]
fn the_truncated_state_is_applied_and_of_the_right_term_and_precedes_the_log() {
    for (applied, truncated) in [(6, (7, 6)), (9, (8, 5)), (9, (4, 5))] {
        let mut fixture = four();
        fixture.apply(1, 6, applied);
        fixture.write_apply(1, applied, truncated);
        fixture.broken("S16", 1);
    }
}

#[test]
fn the_log_reaches_to_the_applied_index_after_any_loss() {
    let mut fixture = four();
    fixture.apply(1, 6, 9);
    let mut batch = WriteBatch::new();
    put_state(&mut batch, (6, 11, INIT), 8);
    fixture.engines[&1].raft.write(batch).unwrap();
    fixture.restart(1);
    fixture.broken("S3", 1);
}

#[test]
fn a_log_with_a_hole_is_noticed_at_the_start() {
    let mut fixture = four();
    let mut batch = WriteBatch::new();
    batch.delete(Cf::Raft, log_key(7));
    fixture.engines[&1].raft.write(batch).unwrap();
    fixture.restart(1);
    fixture.broken("S3", 1);
}

#[test]
fn a_bootstrap_cut_short_is_no_contradiction() {
    let mut fixture = Fixture::new();
    let mut batch = WriteBatch::new();
    batch.delete(Cf::Raft, keys::raft_state_key(REGION));
    fixture.engines[&1].raft.write(batch).unwrap();
    fixture.restart(1);
    fixture.fine();
}

#[test]
fn a_corrupt_entry_is_noticed_at_the_start() {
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
    fixture.fine();
    write_region(&mut fixture, 1, &region(3, "x", "z", 2), PeerState::Normal);
    fixture.broken("S4", 1);
}

#[test]
fn an_epoch_names_one_region() {
    let mut fixture = Fixture::new();
    write_region(&mut fixture, 1, &region(1, "", "m", 2), PeerState::Normal);
    write_region(&mut fixture, 2, &region(1, "", "m", 2), PeerState::Normal);
    fixture.fine();
    write_region(&mut fixture, 3, &region(1, "", "n", 2), PeerState::Normal);
    fixture.broken("S6", 3);
}

#[test]
fn a_tombstone_neither_speaks_nor_writes() {
    let mut fixture = four();
    let gone = fixture.region.clone();
    write_region(&mut fixture, 2, &gone, PeerState::Tombstone);
    let mut batch = WriteBatch::new();
    batch.delete(Cf::Raft, keys::apply_state_key(REGION));
    fixture.write(2, Db::Kv, batch);
    fixture.fine();
    fixture.send(2, message(1, 6, proto::eraftpb::MessageType::MsgHeartbeatResponse));
    fixture.broken("S8", 2);

    let mut fixture = four();
    write_region(&mut fixture, 2, &gone, PeerState::Tombstone);
    let mut newer = gone.clone();
    newer.region_epoch.as_mut().unwrap().conf_ver = 3;
    newer.peers[1].id = 99;
    write_region(&mut fixture, 2, &newer, PeerState::Normal);
    fixture.fine();

    let mut fixture = four();
    write_region(&mut fixture, 2, &gone, PeerState::Tombstone);
    write_region(&mut fixture, 2, &gone, PeerState::Normal);
    fixture.broken("S8", 2);
}

#[test]
fn a_tombstone_leaves_nothing_behind() {
    let mut fixture = four();
    let gone = fixture.region.clone();
    write_region(&mut fixture, 2, &gone, PeerState::Tombstone);
    let mut batch = WriteBatch::new();
    (6..=9).for_each(|index| batch.delete(Cf::Raft, log_key(index)));
    batch.delete(Cf::Raft, keys::raft_state_key(REGION));
    fixture.sync(2);
    fixture.write(2, Db::Raft, batch);
    fixture.checker.end_of_run();
    fixture.fine();

    let mut fixture = four();
    write_region(&mut fixture, 2, &gone, PeerState::Tombstone);
    fixture.checker.end_of_run();
    fixture.broken("S9", 2);
}

#[test]
fn entries_and_data_have_their_database_and_other_keys_are_ignored() {
    for (db, cf) in [(Db::Kv, Cf::Raft), (Db::Raft, Cf::Default)] {
        let mut fixture = Fixture::new();
        let mut batch = WriteBatch::new();
        batch.put(Cf::Raft, keys::raft_gc_key(REGION), states::encode_raft_gc_index(3));
        batch.put(Cf::Raft, "made up", "x");
        fixture.write(1, db, batch.clone());
        fixture.fine();
        batch.put(cf, log_key(6), "x");
        fixture.write(1, db, batch);
        fixture.broken("S20", 1);
    }
}
