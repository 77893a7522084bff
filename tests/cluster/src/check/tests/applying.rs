//! Tests of the checker's rules on applying log entries. Failure reports cite each rule by the id shown here.
//!
//! - S1, S2: the applied index never gets ahead of the data, and equal applied indexes mean equal data.
//! - S3: a store can restart after a power loss.
//! - S7, S13: a command is validated when it is applied, and takes effect at most once.
//! - S20: every record is written to the right database and key.
//! - R5, R12: a committed entry never changes, and is durable on a majority.

use ::kv::engine::{Cf, WriteBatch};
use proto::errorpb::{EpochNotMatch, Error};

use super::super::observe::Db;
use super::fixture::{Fixture, INIT, REGION, delete, entries, execute, put, put_apply};

fn three_entries() -> Fixture {
    Fixture::with_entries(vec![put(1, "k", "a"), put(2, "l", "b"), delete(3, "k")])
}

#[test]
fn entries_may_be_applied_one_by_one_or_all_at_once() {
    let mut fixture = three_entries();
    for index in 6..=8 {
        fixture.apply(1, index, index);
    }
    fixture.apply(2, 6, 8);
    fixture.apply(3, 6, 7);
    fixture.sync(3);
    fixture.apply(3, 8, 8);
    for store in 1..=3 {
        fixture.restart(store);
    }
    fixture.assert_ok();
}

#[test]
fn an_entry_without_effect_only_moves_the_applied_index() {
    let mut fixture = three_entries();
    fixture.apply(1, 6, 7);
    // An empty entry, as a new leader appends it, and the deletion of a key that is not there.
    let mut log = entries(7, 9, vec![delete(4, "x"), put(5, "k", "c")]);
    log[1].data = bytes::Bytes::new();
    for store in 1..=3 {
        fixture.append(store, &log, (7, 11));
        fixture.sync(store);
    }
    fixture.apply(1, 8, 8);
    fixture.apply_corrupted(1, 9, 9, |batch| {
        batch.clear();
        put_apply(batch, 10, (INIT, INIT));
    });
    fixture.assert_ok();
}

#[test]
fn data_may_be_ahead_of_the_applied_index_and_be_replayed() {
    let mut fixture = three_entries();
    fixture.command(1, &put(2, "l", "b"));
    fixture.apply_corrupted(1, 6, 7, |batch| put_apply(batch, INIT, (INIT, INIT)));
    fixture.respond(1, 2);
    fixture.apply_corrupted(1, 8, 8, |batch| put_apply(batch, 6, (INIT, INIT)));
    fixture.restart(1);
    fixture.apply(1, 7, 7);
    fixture.apply(1, 8, 8);
    fixture.assert_ok();
}

#[test]
fn data_that_no_later_entry_writes_is_detected() {
    let mut fixture = three_entries();
    fixture.apply(1, 6, 8);
    let mut batch = WriteBatch::new();
    batch.put(Cf::Default, "k", "a");
    fixture.write(1, Db::Kv, batch);
    fixture.broken("S2", 1);
}

#[test]
fn applied_index_without_its_data_is_detected() {
    let mut fixture = three_entries();
    fixture.apply(1, 6, 6);
    fixture.write_apply(1, 7, (INIT, INIT));
    fixture.broken("S1", 1);
}

#[test]
fn applied_index_beyond_the_applied_entries_is_detected() {
    let mut fixture = three_entries();
    fixture.apply_corrupted(1, 6, 7, |batch| put_apply(batch, 8, (INIT, INIT)));
    fixture.broken("S1", 1);
}

#[test]
fn data_that_differs_from_the_log_is_detected() {
    let mut fixture = three_entries();
    fixture.apply_corrupted(1, 6, 7, |batch| batch.put(Cf::Default, "l", "c"));
    fixture.broken("S2", 1);

    let mut fixture = three_entries();
    fixture.apply_corrupted(1, 6, 8, |batch| batch.put(Cf::Default, "j", "a"));
    fixture.broken("S2", 1);

    // Right key and value, wrong family.
    let mut fixture = three_entries();
    fixture.apply_corrupted(1, 6, 6, |batch| {
        batch.delete(Cf::Default, "k");
        batch.put(Cf::Lock, "k", "a");
    });
    fixture.broken("S2", 1);
}

/// Returns a fixture whose entry 7, the command 2, has another `version` or `conf_ver` than the region.
fn outdated(has_current_version: bool) -> Fixture {
    let mut write = put(2, "k", "b");
    let epoch = write.header.as_mut().unwrap().region_epoch.as_mut().unwrap();
    *if has_current_version { &mut epoch.conf_ver } else { &mut epoch.version } = 0;
    let mut fixture = Fixture::with_entries(vec![put(1, "k", "a"), write.clone(), put(3, "k", "c")]);
    fixture.command(1, &write);
    (1..=3).for_each(|store| fixture.apply(store, 6, 6));
    fixture
}

fn decide(fixture: &mut Fixture, store: u64, executes: bool) {
    if executes { fixture.apply(store, 7, 7) } else { fixture.write_apply(store, 7, (INIT, INIT)) }
}

fn respond(fixture: &mut Fixture, succeeds: bool) {
    let error = Error { epoch_not_match: Some(EpochNotMatch::default()), ..Error::default() };
    if succeeds { fixture.respond(1, 2) } else { fixture.reject(1, 2, error) }
}

#[test]
fn a_write_with_an_outdated_epoch_may_be_executed_or_rejected() {
    for (has_current_version, executes) in [(false, false), (false, true), (true, false), (true, true)] {
        let mut fixture = outdated(has_current_version);
        decide(&mut fixture, 1, executes);
        respond(&mut fixture, executes);
        decide(&mut fixture, 2, executes);
        fixture.assert_ok();
        assert_eq!(fixture.checker.log().len(), 1 + usize::from(executes));
        decide(&mut fixture, 3, !executes);
        fixture.broken(if executes { "S1" } else { "S7" }, 3);

        let mut fixture = outdated(has_current_version);
        decide(&mut fixture, 1, executes);
        respond(&mut fixture, !executes);
        fixture.broken("S13", 1);
    }
}

#[test]
fn response_determines_whether_an_overwritten_write_was_executed() {
    let mut fixture = outdated(false);
    fixture.apply(1, 7, 8);
    respond(&mut fixture, true);
    decide(&mut fixture, 2, true);
    fixture.assert_ok();
    assert_eq!(fixture.checker.log().len(), 3);
}

#[test]
fn applied_index_may_decrease_but_not_below_the_truncated_index() {
    let mut fixture = three_entries();
    fixture.apply(1, 6, 8);
    fixture.write_apply(1, 6, (INIT, INIT));
    fixture.apply_corrupted(1, 7, 8, |batch| put_apply(batch, 8, (7, 6)));
    fixture.assert_ok();
    fixture.write_apply(1, 6, (7, 6));
    fixture.broken("S16", 1);
}

#[test]
fn only_entries_synced_to_raftdb_may_be_applied() {
    let log = entries(6, INIT + 1, vec![put(1, "k", "a")]);
    let mut fixture = Fixture::new();
    for store in 1..=3 {
        fixture.append(store, &log, (6, 11));
    }
    fixture.sync(2);
    fixture.sync(3);
    fixture.apply(1, 6, 6);
    fixture.broken("S3", 1);
}

#[test]
fn only_entries_stored_in_raftdb_may_be_applied() {
    let mut fixture = Fixture::new();
    fixture.write_apply(1, 6, (INIT, INIT));
    fixture.broken("S3", 1);
}

#[test]
fn only_entries_stored_on_a_majority_may_be_applied() {
    let log = entries(6, INIT + 1, vec![put(1, "k", "a")]);
    let mut fixture = Fixture::new();
    fixture.append(1, &log, (6, 11));
    fixture.append(2, &log, (6, 11));
    fixture.sync(1);
    fixture.apply(1, 6, 6);
    fixture.broken("R12", 1);
}

#[test]
fn two_stores_apply_the_same_entries() {
    let mut fixture = three_entries();
    fixture.apply(1, 6, 6);
    let other = entries(7, INIT + 1, vec![put(9, "k", "z")]);
    let mut batch = WriteBatch::new();
    super::fixture::put_entries(&mut batch, &other);
    super::fixture::put_state(&mut batch, (7, 12, INIT), 6);
    for index in [7, 8] {
        batch.delete(Cf::Raft, ::kv::raftstore::meta::keys::raft_log_key(REGION, index));
    }
    fixture.write(2, Db::Raft, batch);
    fixture.sync(2);
    fixture.assert_ok();
    fixture.apply(2, 6, 6);
    fixture.broken("R5", 2);
}

#[test]
fn a_command_takes_effect_once() {
    let mut fixture = Fixture::with_entries(vec![put(1, "k", "a"), put(2, "k", "b"), put(1, "k", "a")]);
    fixture.apply(1, 6, 7);
    fixture.assert_ok();
    fixture.apply(1, 8, 8);
    fixture.broken("S13", 1);
}

#[test]
fn data_lagging_the_applied_index_is_detected_on_restart() {
    let mut fixture = three_entries();
    fixture.apply(1, 6, 7);
    fixture.apply(2, 6, 8);
    let mut batch = WriteBatch::new();
    put_apply(&mut batch, 8, (INIT, INIT));
    fixture.engines[&1].kv.write(batch).unwrap();
    fixture.restart(1);
    fixture.broken("S2", 1);
}

#[test]
fn lost_kvdb_writes_may_be_reapplied() {
    let mut fixture = three_entries();
    fixture.apply(1, 6, 6);
    fixture.apply(2, 6, 8);
    // What kvdb held before the batch of entry 7 and 8.
    let engine = ::kv::engine::MemEngine::new();
    let mut batch = WriteBatch::new();
    fixture.put_region(&mut batch, proto::raft_serverpb::PeerState::Normal);
    let entry =
        ::kv::raftstore::meta::states::load_entry(&*fixture.engines[&2].raft, REGION, 6).unwrap().unwrap();
    execute(&mut batch, &entry);
    put_apply(&mut batch, 6, (INIT, INIT));
    ::kv::engine::Engine::write(&engine, batch).unwrap();
    fixture.engines.get_mut(&2).unwrap().kv = std::sync::Arc::new(engine);
    fixture.restart(2);
    fixture.apply(2, 7, 8);
    fixture.assert_ok();
}

#[test]
fn write_outside_every_region_is_detected() {
    let mut fixture = Fixture::new();
    fixture.region.start_key = "k".into();
    fixture.region.region_epoch.as_mut().unwrap().version = 2;
    let mut batch = WriteBatch::new();
    fixture.put_region(&mut batch, proto::raft_serverpb::PeerState::Normal);
    fixture.write(1, Db::Kv, batch);
    fixture.assert_ok();
    let mut batch = WriteBatch::new();
    batch.put(Cf::Default, "a", "b");
    fixture.write(1, Db::Kv, batch);
    fixture.broken("S20", 1);
}

#[test]
fn wrong_data_is_reported_with_the_first_key_that_differs() {
    for (key, value, expected) in [
        ("k", None, "k should be b, but is absent"),
        ("k", Some("a"), "k should be b, but is a, its value as of index 6"),
        ("j", Some("a"), "j should be absent, but has a value that no applied entry has given it"),
    ] {
        let mut fixture = Fixture::with_entries(vec![put(1, "k", "a"), put(2, "k", "b")]);
        fixture.apply_corrupted(1, 6, 7, |batch| match value {
            Some(value) => batch.put(Cf::Default, key, value),
            None => batch.delete(Cf::Default, key),
        });
        fixture.assert_report_has(expected);
    }
}
