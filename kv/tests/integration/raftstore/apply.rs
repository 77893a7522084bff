//! Tests that the apply FSM applies committed entries exactly once and in order. The tests check the data
//! that it writes, its responses to clients, and the apply results that it sends to the peer FSM.

use std::sync::atomic::Ordering;

use crate::raftstore::common::apply::{
    ApplyFixture, ResponseSlot, command, delete, delete_range, get, put, put_in, registration, snap,
};
use crate::raftstore::common::{first_region, take};
use kv::config::RaftStoreConfig;
use kv::engine::{Cf, Read};
use kv::raftstore::context::StoreEvent;
use kv::raftstore::msg::{ApplyMsg, ApplyRes, Dropped, ExecResult};
use proto::errorpb;
use proto::metapb::{Region, RegionEpoch};
use proto::raft_cmdpb::{
    AdminCmdType, AdminRequest, CmdType, CompactLogRequest, RaftCmdRequest, Request, StatusCmdType,
    StatusRequest, TransferLeaderRequest,
};

fn ok(slot: &ResponseSlot) -> kv::raftstore::msg::CmdResult {
    let result = take(slot).unwrap();
    assert_eq!(error(&result.response), None);
    result
}

fn error(response: &proto::raft_cmdpb::RaftCmdResponse) -> Option<errorpb::Error> {
    response.header.as_ref().unwrap().error.clone()
}

fn region_error(slot: &ResponseSlot) -> errorpb::Error {
    error(&take(slot).unwrap().response).expect("refused")
}

fn value_of(slot: &ResponseSlot) -> bytes::Bytes {
    ok(slot).response.responses[0].get.clone().unwrap().value
}

#[test]
fn writes_reach_the_engine_and_get_one_response_per_request() {
    let mut fixture = ApplyFixture::new();
    let slots = fixture.apply(&[command(vec![put("a", "1"), put_in("lock", "a", "2"), delete("x")])]);
    let response = ok(&slots[0]).response;
    let kinds: Vec<CmdType> = response.responses.iter().map(|response| response.cmd_type()).collect();
    assert_eq!(kinds, [CmdType::Put, CmdType::Put, CmdType::Delete]);
    assert_eq!(response.header.unwrap().current_term, 6);
    assert_eq!(fixture.value("a").unwrap(), "1");
    assert_eq!(fixture.engine.get(Cf::Lock, b"a").unwrap().unwrap(), "2");
    assert_eq!(fixture.apply_state().applied_index, 6);
}

#[test]
fn read_sees_exactly_the_writes_before_it_in_the_log() {
    let mut fixture = ApplyFixture::new();
    let slots = fixture.apply(&[
        command(vec![put("a", "1")]),
        command(vec![get("a"), get("b")]),
        command(vec![put("a", "2"), put("b", "2")]),
        command(vec![snap()]),
        command(vec![delete("a")]),
    ]);
    assert_eq!(value_of(&slots[1]), "1");
    let result = ok(&slots[3]);
    assert!(result.response.responses[0].snap.is_some());
    let view = result.snapshot.unwrap();
    assert_eq!(*view.region, first_region(1));
    assert_eq!(view.snapshot.get(Cf::Default, b"a").unwrap().unwrap(), "2");
    assert_eq!((view.term, view.applied_index), (6, 8));
    assert_eq!(fixture.value("a"), None);
}

#[test]
fn one_poll_writes_one_batch_and_sends_one_apply_result() {
    let mut fixture = ApplyFixture::new();
    fixture.apply(&[
        command(vec![put("a", "1")]),
        command(vec![put("b", "1")]),
        command(vec![put("c", "1")]),
    ]);
    assert_eq!(fixture.engine.batches.load(Ordering::SeqCst), 1);
    let reports = fixture.reports();
    let [ApplyRes::Applied { apply_state, applied_term, results, .. }] = &reports[..] else {
        panic!("{reports:?}")
    };
    assert_eq!((apply_state.applied_index, *applied_term), (8, 6));
    assert!(results.is_empty());
}

#[test]
fn command_with_stale_epoch_is_rejected_without_effect() {
    let mut fixture = ApplyFixture::new();
    let mut old = command(vec![put("a", "1")]);
    old.header.as_mut().unwrap().region_epoch = Some(RegionEpoch { conf_ver: 1, version: 0 });
    let mut old_read = command(vec![get("a")]);
    old_read.header = old.header.clone();
    let slots = fixture.apply(&[old, old_read]);
    for slot in &slots {
        assert_eq!(region_error(slot).epoch_not_match.unwrap().current_regions, [first_region(1)]);
    }
    assert_eq!(fixture.value("a"), None);
    assert_eq!(fixture.apply_state().applied_index, 7, "the entries count as applied");
}

#[test]
fn command_is_applied_atomically() {
    let mut fixture = ApplyFixture::new();
    let bad = [put_in("raft", "b", "1"), put("", "1"), Request::default(), get("a")];
    for bad in bad {
        let slots = fixture.apply(&[command(vec![put("a", "1"), bad])]);
        assert!(!region_error(&slots[0]).message.is_empty());
        assert_eq!(fixture.value("a"), None);
    }
}

#[test]
fn key_outside_the_region_rejects_the_whole_command() {
    let mut fixture = ApplyFixture::new();
    let bounded = Region { start_key: "b".into(), end_key: "m".into(), ..first_region(1) };
    fixture.round(vec![ApplyMsg::Registration(Box::new(registration(5, bounded)))]);
    for bad in [put("a", "1"), delete("m"), delete_range("c", "n"), delete_range("a", "c")] {
        let slots = fixture.apply(&[command(vec![put("c", "1"), bad, put("d", "1")])]);
        assert_eq!(region_error(&slots[0]).key_not_in_region.unwrap().region_id, 1);
        assert_eq!((fixture.value("c"), fixture.value("d")), (None, None));
    }
    let slots = fixture.apply(&[command(vec![get("c"), get("m")])]);
    assert!(region_error(&slots[0]).key_not_in_region.is_some());
    ok(&fixture.apply(&[command(vec![put("c", "1"), delete_range("d", "m"), put("lz", "1")])])[0]);
    assert!(fixture.value("c").is_some() && fixture.value("lz").is_some());
}

#[test]
fn status_and_leader_transfer_entries_are_rejected() {
    let mut fixture = ApplyFixture::new();
    let status = StatusRequest { cmd_type: StatusCmdType::RegionLeader as i32, ..StatusRequest::default() };
    let transfer = TransferLeaderRequest { peer: first_region(1).peers.first().copied() };
    let admin = AdminRequest {
        cmd_type: AdminCmdType::TransferLeader as i32,
        transfer_leader: Some(transfer),
        ..AdminRequest::default()
    };
    let slots = fixture.apply(&[
        RaftCmdRequest { status_request: Some(status), ..command(Vec::new()) },
        RaftCmdRequest { admin_request: Some(admin), ..command(Vec::new()) },
    ]);
    for slot in &slots {
        assert!(!region_error(slot).message.is_empty());
    }
    assert_eq!(fixture.apply_state().applied_index, 7);
}

#[test]
fn range_deletion_includes_keys_put_earlier_in_the_batch() {
    let mut fixture = ApplyFixture::new();
    fixture.apply(&[command(vec![put("a", "1"), put("b", "1"), put("c", "1")])]);
    fixture.apply(&[
        command(vec![put("b1", "1")]),
        command(vec![put("b2", "1"), put("c", "2"), delete_range("b", "c"), put("b3", "1")]),
    ]);
    let remaining: Vec<&str> =
        ["a", "b", "b1", "b2", "b3", "c"].into_iter().filter(|key| fixture.value(key).is_some()).collect();
    assert_eq!(remaining, ["a", "b3", "c"]);
    fixture.apply(&[command(vec![delete_range("b", "")])]);
    assert_eq!(fixture.value("c"), None);
    assert!(fixture.value("a").is_some());
}

/// Applies a command that deletes a range of 100 keys, with write batches limited to 100 bytes. The store
/// crashes after it has written `batches` write batches, and then applies the command again. Returns whether
/// the first attempt completed without a crash.
fn delete_range_with_crash(batches: usize) -> bool {
    let config = RaftStoreConfig { apply_batch_bytes_max: 100, ..RaftStoreConfig::default() };
    let first = ApplyFixture::new();
    let mut fixture = ApplyFixture::on(first.engine.clone(), 5, config.clone());
    let keys: Vec<String> = (0..100).map(|n| format!("k{n:03}")).collect();
    fixture.apply(&[command(keys.iter().map(|key| put(key, "old")).collect())]);
    fixture.apply(&[command(vec![put("a", "1"), put("z", "1")])]);
    let big = command(vec![put("k5", "new"), delete_range("k", "l"), put("k7", "after")]);
    let engine = fixture.engine.clone();
    engine.allows_delete_only_batches.store(true, Ordering::SeqCst);
    engine.batches_left.store(batches, Ordering::SeqCst);
    let slot = fixture.apply(&[command(vec![put("z", "2")]), big.clone()]).pop().unwrap();
    let completed = slot.lock().unwrap().take().is_some_and(|result| result.is_ok());
    if !completed {
        assert!(fixture.apply_state().applied_index < 9, "{batches} batches: it is not applied");
        engine.batches_left.store(usize::MAX, Ordering::SeqCst);
        fixture = ApplyFixture::on(engine.clone(), fixture.apply_state().applied_index, config);
        if fixture.next == 8 {
            fixture.apply(&[command(vec![put("z", "2")])]);
        }
        fixture.apply(&[big]);
    }
    assert_eq!(fixture.apply_state().applied_index, 9);
    let remaining = keys.iter().map(String::as_str).chain(["a", "k5", "k7", "z"]);
    let remaining: Vec<&str> = remaining.filter(|key| fixture.value(key).is_some()).collect();
    assert_eq!(remaining, ["a", "k7", "z"], "{batches} batches");
    assert_eq!((fixture.value("k7").unwrap(), fixture.value("z").unwrap()), ("after".into(), "2".into()));
    let longest = engine.deleted_bytes_max.load(Ordering::SeqCst);
    assert!(longest <= 100 + 4, "a batch of {longest} bytes");
    completed
}

#[test]
fn large_range_deletion_uses_bounded_batches_and_survives_crashes() {
    let needed = (0..50).find(|&batches| delete_range_with_crash(batches)).expect("it does end");
    // The 400 bytes of keys need three batches of deletions, plus one batch before and one after them.
    assert_eq!(needed, 5);
}

#[test]
fn overwritten_proposal_gets_one_stale_command_error() {
    let mut fixture = ApplyFixture::new();
    let (old, proposal, _) = fixture.proposed(&command(vec![put("a", "old")]));
    fixture.round(vec![ApplyMsg::Proposals(vec![proposal])]);
    // An entry from another leader has overwritten the proposal.
    fixture.next = 6;
    fixture.term = 7;
    let (new, _, entry) = fixture.proposed(&command(vec![put("a", "new")]));
    fixture.round(vec![ApplyMsg::Apply { term: 7, entries: vec![entry] }]);
    assert!(region_error(&old).stale_command.is_some());
    assert!(new.lock().unwrap().take().is_none_or(|result| result.is_err()), "nobody proposed it here");
    assert_eq!(fixture.value("a").unwrap(), "new");
}

#[test]
fn a_command_whose_entry_a_snapshot_covers_has_no_known_outcome() {
    let mut fixture = ApplyFixture::new();
    let (covered, first, _) = fixture.proposed(&command(vec![put("a", "1")]));
    let (uncovered, second, _) = fixture.proposed(&command(vec![put("b", "1")]));
    fixture.round(vec![
        ApplyMsg::Proposals(vec![first, second]),
        ApplyMsg::Registration(Box::new(registration(6, first_region(1)))),
    ]);
    assert_eq!(take(&covered).err(), Some(Dropped));
    assert!(uncovered.lock().unwrap().is_none(), "its fate is not known yet");
    fixture.next = 7;
    fixture.term = 8;
    fixture.apply(&[command(vec![put("c", "1")])]);
    assert!(region_error(&uncovered).stale_command.is_some());
}

#[test]
fn destroyed_region_drops_pending_proposals_with_unknown_outcome() {
    let mut fixture = ApplyFixture::new();
    let (waiting, proposal, _) = fixture.proposed(&command(vec![put("a", "1")]));
    fixture.round(vec![ApplyMsg::Proposals(vec![proposal]), ApplyMsg::Destroy]);
    assert_eq!(take(&waiting).err(), Some(Dropped), "others may still commit it");
    assert!(matches!(&fixture.reports()[..], [ApplyRes::Destroyed]));
}

#[test]
fn failed_write_drops_callbacks_and_stops_the_store() {
    let mut fixture = ApplyFixture::new();
    fixture.engine.fails.store(true, Ordering::SeqCst);
    let slots = fixture.apply(&[command(vec![put("a", "1")]), command(vec![get("a")])]);
    for slot in &slots {
        assert_eq!(take(slot).err(), Some(Dropped));
    }
    assert!(fixture.reports().is_empty());
    let events = fixture.observer.events.lock().unwrap().clone();
    assert!(matches!(&events[..], [StoreEvent::Fatal { .. }]), "{events:?}");
    // The store stays stopped even if the disk works again.
    fixture.engine.fails.store(false, Ordering::SeqCst);
    fixture.apply(&[command(vec![put("b", "1")])]);
    assert_eq!(fixture.value("b"), None);
}

fn compact(compact_index: u64, compact_term: u64) -> RaftCmdRequest {
    let admin = AdminRequest {
        cmd_type: AdminCmdType::CompactLog as i32,
        compact_log: Some(CompactLogRequest { compact_index, compact_term }),
        ..AdminRequest::default()
    };
    RaftCmdRequest { admin_request: Some(admin), ..command(Vec::new()) }
}

#[test]
fn compact_log_only_advances_the_truncated_state() {
    let mut fixture = ApplyFixture::new();
    fixture.apply(&[command(vec![put("a", "1")]), command(vec![put("a", "2")])]);
    fixture.reports();
    let slots = fixture.apply(&[compact(7, 6)]);
    let admin = ok(&slots[0]).response.admin_response.unwrap();
    assert_eq!(admin.cmd_type(), AdminCmdType::CompactLog);
    let truncated = fixture.apply_state().truncated_state.unwrap();
    assert_eq!((truncated.index, truncated.term), (7, 6));
    let expected = ExecResult::CompactLog { first_index: 6, truncated_index: 7 };
    let reports = fixture.reports();
    assert!(
        matches!(&reports[..], [ApplyRes::Applied { results, .. }] if *results == [expected]),
        "{reports:?}"
    );

    ok(&fixture.apply(&[compact(6, 6)])[0]);
    assert_eq!(fixture.apply_state().truncated_state.unwrap().index, 7);
    for bad in [compact(8, 0), compact(20, 6), compact(u64::MAX, 6), compact(u64::MAX, u64::MAX)] {
        region_error(&fixture.apply(&[bad])[0]);
        assert_eq!(fixture.apply_state().truncated_state.unwrap().index, 7);
    }
}

#[test]
fn applied_entries_are_written_and_reported_before_destroy() {
    let mut fixture = ApplyFixture::new();
    let (slot, proposal, entry) = fixture.proposed(&command(vec![put("a", "1")]));
    fixture.round(vec![
        ApplyMsg::Proposals(vec![proposal]),
        ApplyMsg::Apply { term: 6, entries: vec![entry] },
        ApplyMsg::Destroy,
    ]);
    assert!(slot.lock().unwrap().is_some());
    assert_eq!(fixture.apply_state().applied_index, 6);
    let reports = fixture.reports();
    assert!(matches!(&reports[..], [ApplyRes::Applied { .. }, ApplyRes::Destroyed]), "{reports:?}");
}

#[test]
fn snapshot_includes_entries_applied_before_its_request() {
    let mut fixture = ApplyFixture::new();
    let (_, proposal, entry) = fixture.proposed(&command(vec![put("a", "1")]));
    let (notifier, _receiver) = std::sync::mpsc::sync_channel(1);
    let task = kv::raftstore::msg::GenSnapTask { region_id: 1, notifier };
    fixture.round(vec![
        ApplyMsg::Proposals(vec![proposal]),
        ApplyMsg::Apply { term: 6, entries: vec![entry] },
        ApplyMsg::Snapshot(task),
    ]);
    let tasks = fixture.snapshot_tasks.0.lock().unwrap();
    let [kv::raftstore::task::SnapshotTask::Generate { apply_state, applied_term, snapshot, .. }] =
        &tasks[..]
    else {
        panic!("{tasks:?}")
    };
    assert_eq!((apply_state.applied_index, *applied_term), (6, 6));
    assert_eq!(snapshot.get(Cf::Default, b"a").unwrap().unwrap(), "1");
}

#[test]
fn region_with_large_apply_backlog_yields_to_others() {
    let mut fixture = ApplyFixture::new();
    let big = "x".repeat(3 << 20);
    let mut messages = Vec::new();
    for i in 0..4 {
        let (_, _, entry) = fixture.proposed(&command(vec![put(&format!("k{i}"), &big)]));
        messages.push(ApplyMsg::Apply { term: 6, entries: vec![entry] });
    }
    let remaining = fixture.round_with(messages);
    assert_eq!(remaining.len(), 2);
    assert_eq!(fixture.apply_state().applied_index, 7);
    assert!(fixture.round_with(remaining).is_empty());
    assert_eq!(fixture.apply_state().applied_index, 9);
    assert_eq!(fixture.reports().len(), 2);
}
