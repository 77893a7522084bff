//! Tests which commands a peer responds to immediately, and that every command gets exactly one response.

use std::sync::{Arc, Mutex};

use crate::raftstore::common::apply::{command, get, put};
use crate::raftstore::common::{self, Cluster, config, delete, first_region, slot, take};
use kv::config::{RaftStoreConfig, ReadMode};
use kv::engine::Cf;
use kv::raftstore::command::Command;
use kv::raftstore::context::Commands;
use kv::raftstore::msg::{Callback, RaftCommand};
use kv::storage::{Error, Modify};
use proto::eraftpb::MessageType;
use proto::errorpb;
use proto::metapb::{Peer, RegionEpoch};
use proto::raft_cmdpb::{
    AdminCmdType, AdminRequest, RaftCmdRequest, StatusCmdType, StatusRequest, TransferLeaderRequest,
};
use proto::raft_serverpb::RaftMessage;

fn parse(request: RaftCmdRequest) -> Command {
    Command::parse(request).unwrap()
}

struct Fixture {
    cluster: Cluster,
    leader: u64,
}

impl Fixture {
    fn new(mode: ReadMode) -> Fixture {
        // Without the probe, a leader transfer starts in the round in which it is requested.
        let config = RaftStoreConfig { change_peer_probe_ticks: 0, ..config(mode) };
        let (cluster, leader) = Cluster::with_data(3, config);
        Fixture { cluster, leader }
    }

    fn follower(&self) -> u64 {
        (1..=3).find(|id| *id != self.leader).unwrap()
    }

    /// Builds a valid command that is addressed to the current leader.
    fn command(&self, requests: Vec<proto::raft_cmdpb::Request>) -> RaftCmdRequest {
        let mut command = command(requests);
        let header = command.header.as_mut().unwrap();
        header.peer = Some(Peer::voter(self.leader * 10, self.leader));
        command
    }

    /// Sends `request` to `store`, lets the cluster run without ticks, and returns the response.
    fn response_to(&mut self, store: u64, request: RaftCmdRequest) -> proto::raft_cmdpb::RaftCmdResponse {
        let slot = self.cluster.command(store, request);
        self.cluster.settle();
        take(&slot).unwrap()
    }

    fn rejection_of(&mut self, store: u64, request: RaftCmdRequest) -> errorpb::Error {
        let response = self.response_to(store, request);
        response.header.unwrap().error.expect("refused")
    }
}

#[test]
fn misaddressed_command_is_rejected_with_the_reason() {
    let mut fixture = Fixture::new(ReadMode::Log);
    let leader = fixture.leader;
    let good = fixture.command(vec![put("a", "2")]);
    let changed = |change: &dyn Fn(&mut proto::raft_cmdpb::RaftRequestHeader)| {
        let mut request = good.clone();
        change(request.header.as_mut().unwrap());
        request
    };

    let follower = fixture.follower();
    let to_follower = changed(&|header| header.peer = Some(Peer::voter(follower * 10, follower)));
    let not_leader = fixture.rejection_of(follower, to_follower).not_leader.unwrap();
    assert_eq!(not_leader.leader.unwrap().store_id, leader);

    let wrong_store = fixture.rejection_of(follower, good.clone()).store_not_match.unwrap();
    assert_eq!((wrong_store.request_store_id, wrong_store.actual_store_id), (leader, follower));

    let other_peer = changed(&|header| header.peer = Some(Peer::voter(99, leader)));
    assert!(fixture.rejection_of(leader, other_peer).epoch_not_match.is_some());

    let other_region = changed(&|header| header.region_id = 77);
    assert_eq!(fixture.rejection_of(leader, other_region).region_not_found.unwrap().region_id, 77);

    for version in [0, 2] {
        let epoch = changed(&|header| header.region_epoch = Some(RegionEpoch { conf_ver: 1, version }));
        let current = fixture.rejection_of(leader, epoch).epoch_not_match.unwrap().current_regions;
        assert_eq!(current, [first_region(3)]);
    }
    assert_eq!(fixture.response_to(leader, good).header.unwrap().error, None);
}

#[test]
fn command_two_terms_behind_is_stale_but_one_term_behind_is_not() {
    let mut fixture = Fixture::new(ReadMode::Log);
    let leader = fixture.leader;
    let term = fixture.cluster.status(leader).unwrap().raft.term;
    let terms = [(0, false), (term - 2, true), (term - 1, false), (term, false), (term + 5, false)];
    for (request_term, stale) in terms.into_iter().chain([(u64::MAX - 1, false), (u64::MAX, false)]) {
        let mut request = fixture.command(vec![put("a", "2")]);
        request.header.as_mut().unwrap().term = request_term;
        let error = fixture.response_to(leader, request).header.unwrap().error;
        assert_eq!(
            error.is_some_and(|error| error.stale_command.is_some()),
            stale,
            "{request_term} in {term}"
        );
    }
}

#[test]
fn invalid_commands_are_rejected_and_append_no_entry() {
    let mut fixture = Fixture::new(ReadMode::Log);
    let leader = fixture.leader;
    let before = fixture.cluster.status(leader).unwrap().raft.last;
    let key = |bytes: usize| bytes::Bytes::from(vec![b'k'; bytes]);
    for (cf, key) in [(Cf::Default, key(0)), (Cf::Lock, key(70_000)), (Cf::Raft, key(1))] {
        let bad = Modify::Put { cf, key: key.clone(), value: key };
        let slot = fixture.cluster.write(leader, vec![common::put("a", "2"), bad]);
        let error = take(&slot).unwrap_err();
        assert!(matches!(error, Error::Invalid(_)), "{error:?}");
        fixture.cluster.settle();
    }
    assert_eq!(fixture.cluster.on_disk(leader, "a").unwrap(), "1");
    assert_eq!(fixture.cluster.status(leader).unwrap().raft.last, before);
}

#[test]
fn command_above_the_entry_size_limit_is_rejected() {
    let mut config = config(ReadMode::Log);
    config.raft_entry_bytes_max = 1000;
    let mut cluster = Cluster::new(1, config);
    cluster.settle();
    cluster.must_put(1, "a", &"x".repeat(800));
    let slot = cluster.put(1, "a", &"x".repeat(1000));
    cluster.settle();
    let Err(Error::Region(error)) = take(&slot) else { panic!("taken") };
    assert!(error.raft_entry_too_large.unwrap().entry_size > 1000);
}

#[test]
fn write_with_a_guard_term_is_rejected_in_any_other_term() {
    let mut fixture = Fixture::new(ReadMode::Log);
    let leader = fixture.leader;
    let term = fixture.cluster.status(leader).unwrap().raft.term;
    for (guard_term, is_accepted) in [(term, true), (term - 1, false), (term + 1, false)] {
        let (slot, fill_slot) = slot();
        let callback = Callback::new(move |result: Result<kv::raftstore::msg::CmdResult, _>| {
            fill_slot(result.unwrap().response.header.unwrap().error);
        });
        let request = fixture.command(vec![put("b", "1")]);
        let router = fixture.cluster.nodes[&leader].store.as_ref().unwrap().router();
        router.send_command(RaftCommand { command: parse(request), guard_term, callback });
        fixture.cluster.settle();
        let error = take(&slot);
        assert_eq!(error.is_none(), is_accepted);
        assert!(error.is_none_or(|error| error.stale_command.is_some()));
    }
}

#[test]
fn every_peer_serves_region_leader_and_detail_requests() {
    let mut fixture = Fixture::new(ReadMode::Log);
    fixture.cluster.tick();
    let leader = Peer::voter(fixture.leader * 10, fixture.leader);
    for store in 1..=3 {
        let status = |cmd_type: StatusCmdType| {
            let status = StatusRequest { cmd_type: cmd_type as i32, ..StatusRequest::default() };
            let mut request = command(Vec::new());
            request.header.as_mut().unwrap().peer = Some(Peer::voter(store * 10, store));
            RaftCmdRequest { status_request: Some(status), ..request }
        };
        let response = fixture.response_to(store, status(StatusCmdType::RegionLeader));
        assert_eq!(response.status_response.unwrap().region_leader.unwrap().leader, Some(leader));
        let response = fixture.response_to(store, status(StatusCmdType::RegionDetail));
        let detail = response.status_response.unwrap().region_detail.unwrap();
        assert_eq!((detail.region, detail.leader), (Some(first_region(3)), Some(leader)));
    }
}

#[test]
fn transfer_leader_command_moves_leadership() {
    let mut fixture = Fixture::new(ReadMode::Log);
    let (old, new) = (fixture.leader, fixture.follower());
    let transfer = |peer_id| {
        let transfer = TransferLeaderRequest { peer: Some(Peer::voter(peer_id, peer_id / 10)) };
        let admin = AdminRequest {
            cmd_type: AdminCmdType::TransferLeader as i32,
            transfer_leader: Some(transfer),
            ..AdminRequest::default()
        };
        RaftCmdRequest { admin_request: Some(admin), ..fixture.command(Vec::new()) }
    };
    let (to_non_member, to_follower) = (transfer(99), transfer(new * 10));
    fixture.rejection_of(old, to_non_member);
    let response = fixture.response_to(old, to_follower);
    assert_eq!(response.admin_response.unwrap().cmd_type(), AdminCmdType::TransferLeader);
    assert_eq!(fixture.cluster.leader(), Some(new));
    fixture.cluster.must_put(new, "a", "2");
}

#[test]
fn pending_reads_fail_when_the_leader_steps_down() {
    for mode in [ReadMode::Index, ReadMode::Lease] {
        let mut fixture = Fixture::new(mode);
        let old = fixture.leader;
        // Partition the old leader until any lease has expired.
        fixture.cluster.partitioned.insert(old);
        fixture.cluster.ticks(8);
        let read = fixture.cluster.read(old);
        fixture.cluster.settle();
        assert!(read.lock().unwrap().is_none(), "{mode:?}: served without a quorum");
        let new = fixture.cluster.elect();
        assert_ne!(new, old);
        fixture.cluster.until("the read is refused", |_| read.lock().unwrap().is_some());
        let Err(Error::Region(error)) = take(&read) else { panic!("{mode:?}: served by a deposed leader") };
        assert!(error.not_leader.is_some() || error.stale_command.is_some(), "{mode:?} {error:?}");
    }
}

#[test]
fn reads_in_one_round_are_confirmed_together_without_log_entries() {
    let mut fixture = Fixture::new(ReadMode::Index);
    let leader = fixture.leader;
    let before = fixture.cluster.status(leader).unwrap().raft.last;
    let reads: Vec<_> = (0..50).map(|_| fixture.cluster.read(leader)).collect();
    fixture.cluster.settle();
    for read in reads {
        take(&read).unwrap();
    }
    assert_eq!(fixture.cluster.status(leader).unwrap().raft.last, before);
}

#[test]
fn read_index_completes_when_a_delayed_quorum_response_arrives() {
    let mut cluster = Cluster::new(3, config(ReadMode::Index));
    let leader = cluster.elect();
    cluster.must_put(leader, "k", "v");
    let read = cluster.read(leader);
    cluster.run_alone(leader);
    cluster.tick_only();
    cluster.run_alone(leader);
    assert!(read.lock().unwrap().is_none(), "the question is still on its way");
    cluster.settle();
    assert!(read.lock().unwrap().is_some(), "the answer of a quorum has woken nobody up");
}

#[test]
fn confirmed_read_waits_until_its_read_index_is_applied() {
    for mode in [ReadMode::Index, ReadMode::Lease] {
        let mut fixture = Fixture::new(mode);
        let leader = fixture.leader;
        fixture.cluster.apply_paused.insert(leader);
        let write = fixture.cluster.put(leader, "a", "2");
        fixture.cluster.settle();
        let read = fixture.cluster.read(leader);
        fixture.cluster.settle();
        assert!(read.lock().unwrap().is_none(), "{mode:?}");
        fixture.cluster.apply_paused.clear();
        fixture.cluster.settle();
        take(&write).unwrap();
        let value = take(&read).unwrap().get_cf(Cf::Default, b"a").unwrap();
        assert_eq!(value.unwrap(), "2", "{mode:?}");
    }
}

#[test]
fn read_on_a_new_leader_waits_for_the_log_to_be_applied() {
    let mut cluster = Cluster::new(3, config(ReadMode::Index));
    cluster.apply_paused.extend(1..=3);
    let leader = cluster.elect();
    let read = cluster.read(leader);
    cluster.settle();
    assert!(read.lock().unwrap().is_none());
    cluster.apply_paused.clear();
    cluster.settle();
    take(&read).unwrap();
}

#[test]
fn leader_with_a_lease_reads_without_contacting_followers() {
    let mut fixture = Fixture::new(ReadMode::Lease);
    let leader = fixture.leader;
    fixture.cluster.ticks(20);
    fixture.cluster.partitioned.insert(leader);
    let read = fixture.cluster.read(leader);
    fixture.cluster.run_alone(leader);
    take(&read).unwrap();
}

/// Returns whether store `id` serves a read immediately, on the caller's thread.
fn serves_read_locally(cluster: &Cluster, id: u64) -> bool {
    let read = cluster.read_locally(id);
    let is_served = read.lock().unwrap().is_some();
    is_served && take(&read).unwrap().get_cf(Cf::Default, b"a").unwrap().is_some()
}

/// Returns a cluster whose leader's lease has just been confirmed.
fn fixture_with_lease() -> Fixture {
    let mut fixture = Fixture::new(ReadMode::Lease);
    fixture.cluster.ticks(20);
    fixture.cluster.must_get(fixture.leader, "a");
    assert!(serves_read_locally(&fixture.cluster, fixture.leader));
    fixture
}

#[test]
fn local_reader_serves_reads_until_the_lease_expires() {
    let fixture = fixture_with_lease();
    assert!(!serves_read_locally(&fixture.cluster, fixture.follower()));
    fixture.cluster.advance_clock(100);
    assert!(!serves_read_locally(&fixture.cluster, fixture.leader), "the lease is over");

    let mut fixture = fixture_with_lease();
    let mut other_peer = fixture.command(vec![get("a")]);
    other_peer.header.as_mut().unwrap().peer.as_mut().unwrap().id = 99;
    let (error_slot, fill_slot) = slot();
    let callback = Callback::new(move |result: Result<kv::raftstore::msg::CmdResult, _>| {
        fill_slot(result.unwrap().response.header.unwrap().error);
    });
    let reader = fixture.cluster.nodes[&fixture.leader].store.as_ref().unwrap().local_reader();
    reader.send_command(RaftCommand { command: parse(other_peer), guard_term: 0, callback });
    fixture.cluster.settle();
    assert!(take(&error_slot).unwrap().epoch_not_match.is_some(), "the peer knows what to say");
    fixture.cluster.advance_clock(10);
    assert!(serves_read_locally(&fixture.cluster, fixture.leader));
    let status = fixture.cluster.status(fixture.leader).unwrap();
    fixture.cluster.must_put(fixture.leader, "a", "2");
    assert!(serves_read_locally(&fixture.cluster, fixture.leader), "in term {}", status.raft.term);
}

#[test]
fn lease_read_accepts_a_zero_or_higher_request_term() {
    let fixture = fixture_with_lease();
    let reader = fixture.cluster.nodes[&fixture.leader].store.as_ref().unwrap().local_reader();
    for term in [0, u64::MAX - 1, u64::MAX] {
        let mut read = fixture.command(vec![get("a")]);
        read.header.as_mut().unwrap().term = term;
        let (response_slot, fill_slot) = slot();
        let callback = Callback::new(move |result: Result<kv::raftstore::msg::CmdResult, _>| {
            fill_slot(result.unwrap().response);
        });
        reader.send_command(RaftCommand { command: parse(read), guard_term: 0, callback });
        let response = take(&response_slot);
        assert_eq!(response.responses[0].get.as_ref().unwrap().value, "1", "{term}: {response:?}");
    }
}

impl Fixture {
    /// Builds a request to transfer leadership to store `store_id`.
    fn transfer(&self, store_id: u64) -> RaftCmdRequest {
        let transfer = TransferLeaderRequest { peer: Some(Peer::voter(store_id * 10, store_id)) };
        let admin = AdminRequest {
            cmd_type: AdminCmdType::TransferLeader as i32,
            transfer_leader: Some(transfer),
            ..AdminRequest::default()
        };
        RaftCmdRequest { admin_request: Some(admin), ..self.command(Vec::new()) }
    }
}

#[test]
fn leader_transfer_ends_the_lease_for_the_rest_of_the_term() {
    let mut fixture = fixture_with_lease();
    let (old, new) = (fixture.leader, fixture.follower());
    // The `MsgTimeoutNow` for the transfer target is lost or long delayed.
    fixture.cluster.partitioned.insert(new);
    fixture.cluster.command(old, fixture.transfer(new));
    fixture.cluster.run_raft(old);
    assert!(!serves_read_locally(&fixture.cluster, old));
    fixture.cluster.ticks(15);
    let read = fixture.cluster.read(old);
    fixture.cluster.settle();
    take(&read).unwrap();
    assert!(!serves_read_locally(&fixture.cluster, old), "the offer cannot be taken back in this term");
}

/// Checks that a leader stops serving lease reads before it sends `MsgTimeoutNow`. This also holds if the
/// leader transfer is aborted right after it has started, because that message is then already queued for
/// sending.
#[test]
fn lease_reads_stop_before_timeout_now_is_sent() {
    for is_aborted in [false, true] {
        let mut fixture = fixture_with_lease();
        let (old, new) = (fixture.leader, fixture.follower());
        let reader = fixture.cluster.nodes[&old].store.as_ref().unwrap().local_reader();
        let read = parse(fixture.command(vec![get("a")]));
        let served_locally = Arc::new(Mutex::new(Vec::new()));
        let recorded = served_locally.clone();
        *fixture.cluster.network.watch.lock().unwrap() = Some(Box::new(move |message: &RaftMessage| {
            if message.message.as_ref().unwrap().msg_type() == MessageType::MsgTimeoutNow {
                let (response_slot, fill_slot) = slot();
                let callback = Callback::new(fill_slot);
                reader.send_command(RaftCommand { command: read.clone(), guard_term: 0, callback });
                recorded.lock().unwrap().push(response_slot.lock().unwrap().is_some());
            }
        }));
        fixture.cluster.command(old, fixture.transfer(new));
        if is_aborted {
            fixture.cluster.command(old, fixture.transfer(old));
        }
        fixture.cluster.run_raft(old);
        assert_eq!(*served_locally.lock().unwrap(), [false], "taken back: {is_aborted}");
        assert!(!serves_read_locally(&fixture.cluster, old), "taken back: {is_aborted}");
    }
}

/// Checks that a partitioned leader stops serving lease reads before another leader can accept writes. A tick
/// is 100 ms, and the election timeout is five ticks. The last acknowledged heartbeat is sent at time t, so
/// another leader may accept writes from t + 400 ms on.
#[test]
fn a_lease_ends_before_another_leader_may_write() {
    let config = RaftStoreConfig {
        raft_base_tick_ms: 100,
        raft_election_timeout_ticks: 5,
        raft_heartbeat_ticks: 1,
        ..config(ReadMode::Lease)
    };
    let served = |ticks_later: u64| {
        let (mut cluster, leader) = Cluster::with_data(3, config.clone());
        cluster.ticks(10);
        cluster.partitioned.insert(leader);
        cluster.ticks(ticks_later);
        // This read goes through the peer, and Raft confirms it with its lease.
        let read = cluster.read(leader);
        cluster.run_alone(leader);
        take(&read).unwrap();
        [359, 360, 405].map(|millis| {
            cluster.advance_clock(millis - 100 * ticks_later);
            serves_read_locally(&cluster, leader)
        })
    };
    assert_eq!([0, 1, 2].map(served), [[true, false, false]; 3]);
}

/// Checks that a read goes through the Raft log once the leader's lease has expired in real time.
///
/// The test advances the clock without ticking Raft, as happens when a process is paused. Raft measures time
/// in ticks, so it still considers the lease valid, and would wrongly confirm the read at once.
#[test]
fn read_goes_through_the_log_once_the_lease_expires_by_the_clock() {
    let mut fixture = fixture_with_lease();
    let leader = fixture.leader;
    let before = fixture.cluster.status(leader).unwrap().raft.last;
    fixture.cluster.partitioned.insert(leader);
    fixture.cluster.advance_clock(81);
    let read = fixture.cluster.read(leader);
    fixture.cluster.run_alone(leader);
    assert!(read.lock().unwrap().is_none(), "others may lead");
    assert_eq!(fixture.cluster.status(leader).unwrap().raft.last.index, before.index + 1);
}

#[test]
fn every_command_gets_one_response_despite_leader_failures() {
    let mut cluster = Cluster::new(3, config(ReadMode::Index));
    let mut slots = Vec::new();
    for round in 0..12 {
        let leader = cluster.elect();
        for i in 0..5 {
            slots.push(cluster.put(leader, &format!("{round}-{i}"), "x"));
            if i == 2 {
                cluster.step();
            }
        }
        slots.push(cluster.write(leader, vec![delete("none")]));
        if round % 3 == 0 {
            cluster.partitioned.insert(leader);
            cluster.until("another leader", |cluster| cluster.leader().is_some_and(|new| new != leader));
            cluster.partitioned.clear();
        } else if round % 3 == 1 {
            cluster.step();
            cluster.restart(leader);
        }
    }
    let leader = cluster.elect();
    cluster.must_put(leader, "last", "x");
    cluster.ticks(30);
    // Each slot also asserts that it gets no second response.
    assert!(slots.iter().all(|slot| slot.lock().unwrap().is_some()));
}
