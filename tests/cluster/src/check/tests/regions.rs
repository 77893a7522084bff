//! Tests of the checker's rules on splits and membership changes. Failure reports cite each rule by the id
//! shown here.
//!
//! - S2, S17: a region's data and metadata are the result of applying its log.
//! - S4, S6: a store's regions do not overlap, and an epoch identifies one range and one membership.
//! - S8, S9: a removed peer never comes back, and leaves nothing behind.
//! - R12: a committed entry is durable on a majority.

use ::kv::engine::{Cf, WriteBatch};
use ::kv::raftstore::meta::keys;
use prost::Message as _;
use proto::eraftpb::{ConfChange, ConfChangeType, Entry, EntryType, MessageType};
use proto::metapb::{Peer, Region};
use proto::raft_cmdpb::{
    AdminCmdType, AdminRequest, BatchSplitRequest, ChangePeerRequest, RaftCmdRequest, SplitRequest,
};
use proto::raft_serverpb::{PeerState, RaftApplyState, RaftTruncatedState, RegionLocalState};

use super::super::observe::Db;
use super::fixture::{Fixture, INIT, REGION, entries, header, message, put, put_apply};

const NEW: u64 = 2;

fn admin(admin: AdminRequest) -> RaftCmdRequest {
    RaftCmdRequest { header: Some(header()), admin_request: Some(admin), ..RaftCmdRequest::default() }
}

/// Returns a command that splits the region at `m`. The right half becomes region 2, with peers 21, 22 and
/// 23.
fn split() -> RaftCmdRequest {
    let new_peer_ids = vec![21, 22, 23];
    let cut = SplitRequest { split_key: "m".into(), new_region_id: NEW, new_peer_ids, ..Default::default() };
    let splits = Some(BatchSplitRequest { requests: vec![cut], right_derive: false });
    admin(AdminRequest { cmd_type: AdminCmdType::BatchSplit.into(), splits, ..AdminRequest::default() })
}

/// Returns the log entry that removes `peer`.
fn removal(index: u64, peer: Peer) -> Entry {
    let change_type = ConfChangeType::RemoveNode.into();
    let change_peer = Some(ChangePeerRequest { change_type, peer: Some(peer) });
    let cmd_type = AdminCmdType::ChangePeer.into();
    let command = admin(AdminRequest { cmd_type, change_peer, ..AdminRequest::default() });
    let change = ConfChange { change_type, node_id: peer.id, context: command.encode_to_vec().into() };
    let entry_type = EntryType::EntryConfChange.into();
    Entry { index, term: 6, entry_type, data: change.encode_to_vec().into() }
}

/// Returns the two regions that a correct split produces.
fn halves(fixture: &Fixture) -> [Region; 2] {
    let mut old = fixture.region.clone();
    old.region_epoch.as_mut().unwrap().version = 2;
    let mut new = Region { id: NEW, start_key: "m".into(), ..old.clone() };
    old.end_key = "m".into();
    new.peers.iter_mut().for_each(|peer| peer.id += 10);
    [old, new]
}

fn put_region(batch: &mut WriteBatch, state: PeerState, region: &Region) {
    let state =
        RegionLocalState { state: state.into(), region: Some(region.clone()), ..RegionLocalState::default() };
    batch.put_msg(Cf::Raft, keys::region_state_key(region.id), &state);
}

/// Returns a fixture whose next log entry to apply, entry 8, splits the region between the keys `a` and `z`.
/// All stores have already applied entries 6 and 7, which write these two keys.
fn about_to_split() -> Fixture {
    let mut fixture = Fixture::with_entries(vec![put(1, "a", "1"), put(2, "z", "2"), split()]);
    (1..=3).for_each(|store| fixture.apply(store, 6, 7));
    fixture.assert_ok();
    fixture
}

/// Makes `store` apply a split that results in the two regions `halves`. The closure `corrupt` may corrupt
/// the kvdb write batch before it is written.
fn apply_split(
    fixture: &mut Fixture,
    store: u64,
    halves: &[Region; 2],
    corrupt: impl FnOnce(&mut WriteBatch),
) {
    let mut batch = WriteBatch::new();
    halves.iter().for_each(|region| put_region(&mut batch, PeerState::Normal, region));
    let truncated_state = Some(RaftTruncatedState { index: INIT, term: INIT });
    let initial_state = RaftApplyState { applied_index: INIT, truncated_state };
    batch.put_msg(Cf::Raft, keys::apply_state_key(NEW), &initial_state);
    put_apply(&mut batch, 8, (INIT, INIT));
    corrupt(&mut batch);
    fixture.write(store, Db::Kv, batch);
}

#[test]
fn split_must_have_the_same_result_on_every_store() {
    let mut fixture = about_to_split();
    let correct = halves(&fixture);
    apply_split(&mut fixture, 1, &correct, |_| ());
    apply_split(&mut fixture, 2, &correct, |_| ());
    fixture.assert_ok();
    let mut corrupted = correct.clone();
    corrupted[0].end_key = "n".into();
    corrupted[1].start_key = "n".into();
    apply_split(&mut fixture, 3, &corrupted, |_| ());
    fixture.broken("S6", 3);
}

#[test]
fn a_split_may_have_any_safe_result() {
    let mut fixture = about_to_split();
    let mut other = halves(&fixture);
    other[0].region_epoch.as_mut().unwrap().version = 9;
    other[1].peers.reverse();
    other[1].peers[0].id = 99;
    apply_split(&mut fixture, 1, &other, |batch| batch.delete(Cf::Raft, keys::apply_state_key(NEW)));
    apply_split(&mut fixture, 2, &other, |_| ());
    fixture.assert_ok();
    let regions = halves(&fixture);
    apply_split(&mut fixture, 3, &regions, |_| ());
    fixture.broken("S17", 3);
}

#[test]
fn unsafe_split_is_detected() {
    type Corruption = fn(&mut [Region; 2]);
    let faults: [(Corruption, &str); 7] = [
        (|[old, _]| old.region_epoch.as_mut().unwrap().version = 1, "the same epoch"),
        (|[old, _]| old.region_epoch.as_mut().unwrap().conf_ver = 0, "epoch has decreased"),
        (|[old, _]| _ = old.peers.pop(), "does not name"),
        (|[_, new]| new.start_key = "n".into(), "divide the old range"),
        (|[_, new]| new.peers[0].id = 22, "listed twice"),
        (|[_, new]| _ = new.peers.pop(), "stores that hold its data"),
        (|[_, new]| new.peers.iter_mut().for_each(|peer| peer.role = 1), "without a voter"),
    ];
    for (corrupt, expected) in faults {
        let mut fixture = about_to_split();
        let mut corrupted = halves(&fixture);
        corrupt(&mut corrupted);
        apply_split(&mut fixture, 1, &corrupted, |_| ());
        fixture.assert_report_has(expected);
    }
}

#[test]
fn a_split_may_be_written_before_its_applied_index_but_not_after() {
    let mut fixture = about_to_split();
    let correct = halves(&fixture);
    apply_split(&mut fixture, 1, &correct, |batch| put_apply(batch, 7, (INIT, INIT)));
    fixture.restart(1);
    fixture.write_apply(1, 8, (INIT, INIT));
    fixture.assert_ok();
    fixture.write_apply(2, 8, (INIT, INIT));
    fixture.broken("S17", 2);
}

#[test]
fn a_new_region_inherits_a_write_that_was_executed_with_an_outdated_epoch() {
    let mut outdated = put(2, "z", "2");
    outdated.header.as_mut().unwrap().region_epoch.as_mut().unwrap().version = 0;
    let mut fixture = Fixture::with_entries(vec![put(1, "a", "1"), outdated, split()]);
    let correct = halves(&fixture);
    fixture.apply(1, 6, 6);
    apply_split(&mut fixture, 1, &correct, |batch| batch.put(Cf::Default, "z", "2"));
    fixture.apply(2, 6, 7);
    fixture.assert_ok();
}

#[test]
fn write_to_a_key_that_was_split_off_is_detected() {
    let mut fixture = about_to_split();
    let correct = halves(&fixture);
    for store in 1..=3 {
        fixture.append(store, &entries(6, 9, vec![put(3, "z", "3")]), (6, 11));
        fixture.sync(store);
    }
    apply_split(&mut fixture, 1, &correct, |_| ());
    fixture.apply(1, 9, 9);
    fixture.broken("S7", 1);
}

#[test]
fn a_new_region_begins_with_the_data_of_the_old_one() {
    let mut fixture = about_to_split();
    let correct = halves(&fixture);
    apply_split(&mut fixture, 1, &correct, |_| ());
    apply_split(&mut fixture, 2, &correct, |batch| batch.delete(Cf::Default, "z"));
    fixture.broken("S2", 2);
}

#[test]
fn regions_of_a_split_must_not_overlap() {
    let mut fixture = about_to_split();
    let mut corrupted = halves(&fixture);
    corrupted[0].end_key = "".into();
    apply_split(&mut fixture, 1, &corrupted, |_| ());
    assert!(fixture.checker.violation().is_some());
}

/// Returns a fixture in which `store` and store 1 have applied entry 7, which removes the peer on `store`.
fn removed(store: u64) -> Fixture {
    let mut fixture = Fixture::new();
    let removed = Peer::voter(10 + store, store);
    let mut log = entries(6, 6, vec![put(1, "a", "1")]);
    log.push(removal(7, removed));
    for store in 1..=3 {
        fixture.append(store, &log, (6, 11));
        fixture.sync(store);
    }
    (1..=3).for_each(|store| fixture.apply(store, 6, 6));
    fixture.region.peers.retain(|peer| peer.id != removed.id);
    fixture.region.region_epoch.as_mut().unwrap().conf_ver += 1;
    for (at, state) in [(1, PeerState::Normal), (store, PeerState::Tombstone)] {
        let mut batch = WriteBatch::new();
        put_region(&mut batch, state, &fixture.region);
        put_apply(&mut batch, 7, (INIT, INIT));
        fixture.write(at, Db::Kv, batch);
        fixture.sync(at);
    }
    fixture.assert_ok();
    fixture
}

#[test]
fn removed_peer_may_send_only_until_it_is_destroyed_or_restarted() {
    let mut fixture = removed(2);
    fixture.send(2, message(1, 6, MessageType::MsgHeartbeatResponse));
    fixture.assert_ok();
    let mut batch = WriteBatch::new();
    put_region(&mut batch, PeerState::Tombstone, &fixture.region);
    batch.delete(Cf::Raft, keys::apply_state_key(REGION));
    fixture.write(2, Db::Kv, batch);
    fixture.send(2, message(1, 6, MessageType::MsgHeartbeatResponse));
    fixture.broken("S8", 2);

    let mut fixture = removed(2);
    fixture.restart(2);
    fixture.send(2, message(1, 6, MessageType::MsgHeartbeatResponse));
    fixture.broken("S8", 2);
}

#[test]
fn the_context_of_a_membership_change_may_hold_only_the_peer() {
    let mut fixture = Fixture::new();
    let removed = fixture.region.peers.pop().unwrap();
    let change_type = ConfChangeType::RemoveNode.into();
    let change = ConfChange { change_type, node_id: removed.id, context: removed.encode_to_vec().into() };
    for store in 1..=3 {
        fixture.append(
            store,
            &[Entry { data: change.encode_to_vec().into(), ..removal(6, removed) }],
            (6, 11),
        );
        fixture.sync(store);
    }
    fixture.region.region_epoch.as_mut().unwrap().conf_ver += 1;
    let mut batch = WriteBatch::new();
    put_region(&mut batch, PeerState::Normal, &fixture.region);
    put_apply(&mut batch, 6, (INIT, INIT));
    fixture.write(1, Db::Kv, batch);
    fixture.assert_ok();
}

#[test]
fn membership_change_must_take_effect_once() {
    let mut fixture = removed(2);
    fixture.region.region_epoch.as_mut().unwrap().conf_ver += 1;
    let mut batch = WriteBatch::new();
    put_region(&mut batch, PeerState::Normal, &fixture.region);
    put_apply(&mut batch, 7, (INIT, INIT));
    fixture.write(3, Db::Kv, batch);
    fixture.broken("S17", 3);
}

#[test]
fn quorum_may_be_of_the_current_or_the_previous_membership() {
    for (holders, is_quorum) in [(&[1, 3][..], true), (&[1, 2], true), (&[1], false)] {
        let mut fixture = removed(2);
        let new_entries = entries(6, 8, vec![put(2, "a", "2")]);
        for store in holders {
            fixture.append(*store, &new_entries, (6, 11));
            fixture.sync(*store);
        }
        fixture.apply(1, 8, 8);
        if is_quorum { fixture.assert_ok() } else { fixture.broken("R12", 1) }
    }
}
