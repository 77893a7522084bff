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
    fn answer(&mut self, store: u64, request: RaftCmdRequest) -> proto::raft_cmdpb::RaftCmdResponse {
        let slot = self.cluster.command(store, request);
        self.cluster.settle();
        take(&slot).unwrap()
    }

    fn refusal(&mut self, store: u64, request: RaftCmdRequest) -> errorpb::Error {
        let answer = self.answer(store, request);
        answer.header.unwrap().error.expect("refused")
    }
}

#[test]
fn a_command_that_is_not_meant_for_this_peer_is_refused_with_the_reason() {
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
    let not_leader = fixture.refusal(follower, to_follower).not_leader.unwrap();
    assert_eq!(not_leader.leader.unwrap().store_id, leader);

    let wrong_store = fixture.refusal(follower, good.clone()).store_not_match.unwrap();
    assert_eq!((wrong_store.request_store_id, wrong_store.actual_store_id), (leader, follower));

    let other_peer = changed(&|header| header.peer = Some(Peer::voter(99, leader)));
    assert!(fixture.refusal(leader, other_peer).epoch_not_match.is_some());

    let other_region = changed(&|header| header.region_id = 77);
    assert_eq!(fixture.refusal(leader, other_region).region_not_found.unwrap().region_id, 77);

    for version in [0, 2] {
        let epoch = changed(&|header| header.region_epoch = Some(RegionEpoch { conf_ver: 1, version }));
        let current = fixture.refusal(leader, epoch).epoch_not_match.unwrap().current_regions;
        assert_eq!(current, [first_region(3)]);
    }
    assert_eq!(fixture.answer(leader, good).header.unwrap().error, None);
}

#[test]
fn a_sender_two_terms_behind_is_stale_and_one_term_behind_is_not() {
    let mut fixture = Fixture::new(ReadMode::Log);
    let leader = fixture.leader;
    let term = fixture.cluster.status(leader).unwrap().raft.term;
    let terms = [(0, false), (term - 2, true), (term - 1, false), (term, false), (term + 5, false)];
    for (sent, stale) in terms.into_iter().chain([(u64::MAX - 1, false), (u64::MAX, false)]) {
        let mut request = fixture.command(vec![put("a", "2")]);
        request.header.as_mut().unwrap().term = sent;
        let error = fixture.answer(leader, request).header.unwrap().error;
        assert_eq!(error.is_some_and(|error| error.stale_command.is_some()), stale, "{sent} in {term}");
    }
}

#[test]
fn commands_of_no_sense_are_refused_and_leave_no_entry() {
    let mut fixture = Fixture::new(ReadMode::Log);
    let leader = fixture.leader;
    let before = fixture.cluster.status(leader).unwrap().raft.last;
    let key = |bytes: usize| bytes::Bytes::from(vec![b'k'; bytes]);
    for (cf, key) in [(Cf::Default, key(0)), (Cf::Lock, key(70_000)), (Cf::Raft, key(1))] {
        let bad = Modify::Put { cf, key: key.clone(), value: key };
        let slot = fixture.cluster.write(leader, vec![common::put("a", "2"), bad]);
        let told = take(&slot).unwrap_err();
        assert!(matches!(told, Error::Invalid(_)), "{told:?}");
        fixture.cluster.settle();
    }
    assert_eq!(fixture.cluster.on_disk(leader, "a").unwrap(), "1");
    assert_eq!(fixture.cluster.status(leader).unwrap().raft.last, before);
}

#[test]
fn a_command_larger_than_an_entry_may_be_is_refused() {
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
fn a_write_that_depends_on_a_term_is_refused_in_any_other() {
    let mut fixture = Fixture::new(ReadMode::Log);
    let leader = fixture.leader;
    let term = fixture.cluster.status(leader).unwrap().raft.term;
    for (guard_term, taken) in [(term, true), (term - 1, false), (term + 1, false)] {
        let (slot, answer) = slot();
        let callback = Callback::new(move |result: Result<kv::raftstore::msg::CmdResult, _>| {
            answer(result.unwrap().response.header.unwrap().error);
        });
        let request = fixture.command(vec![put("b", "1")]);
        let router = fixture.cluster.nodes[&leader].store.as_ref().unwrap().router();
        router.send_command(RaftCommand { command: parse(request), guard_term, callback });
        fixture.cluster.settle();
        let error = take(&slot);
        assert_eq!(error.is_none(), taken);
        assert!(error.is_none_or(|error| error.stale_command.is_some()));
    }
}

#[test]
fn anybody_tells_what_the_region_is_and_who_leads() {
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
        let answer = fixture.answer(store, status(StatusCmdType::RegionLeader));
        assert_eq!(answer.status_response.unwrap().region_leader.unwrap().leader, Some(leader));
        let answer = fixture.answer(store, status(StatusCmdType::RegionDetail));
        let detail = answer.status_response.unwrap().region_detail.unwrap();
        assert_eq!((detail.region, detail.leader), (Some(first_region(3)), Some(leader)));
    }
}

#[test]
fn leadership_is_handed_over_when_asked_for() {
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
    let (stranger, mate) = (transfer(99), transfer(new * 10));
    fixture.refusal(old, stranger);
    let answer = fixture.answer(old, mate);
    assert_eq!(answer.admin_response.unwrap().cmd_type(), AdminCmdType::TransferLeader);
    assert_eq!(fixture.cluster.leader(), Some(new));
    fixture.cluster.must_put(new, "a", "2");
}

#[test]
fn reads_that_wait_for_a_quorum_end_when_the_leadership_does() {
    for mode in [ReadMode::Index, ReadMode::Lease] {
        let mut fixture = Fixture::new(mode);
        let old = fixture.leader;
        // Partition the old leader until any lease has expired.
        fixture.cluster.cut.insert(old);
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
fn reads_of_one_round_are_confirmed_together_and_leave_no_entry() {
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
fn a_read_is_served_by_the_answer_to_its_question_whenever_that_comes() {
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
fn a_confirmed_read_waits_until_what_it_must_see_is_applied() {
    for mode in [ReadMode::Index, ReadMode::Lease] {
        let mut fixture = Fixture::new(mode);
        let leader = fixture.leader;
        fixture.cluster.lazy.insert(leader);
        let write = fixture.cluster.put(leader, "a", "2");
        fixture.cluster.settle();
        let read = fixture.cluster.read(leader);
        fixture.cluster.settle();
        assert!(read.lock().unwrap().is_none(), "{mode:?}");
        fixture.cluster.lazy.clear();
        fixture.cluster.settle();
        take(&write).unwrap();
        let value = take(&read).unwrap().get_cf(Cf::Default, b"a").unwrap();
        assert_eq!(value.unwrap(), "2", "{mode:?}");
    }
}

#[test]
fn a_leader_that_may_not_know_all_that_is_committed_reads_through_the_log() {
    let mut cluster = Cluster::new(3, config(ReadMode::Index));
    cluster.lazy.extend(1..=3);
    let leader = cluster.elect();
    let read = cluster.read(leader);
    cluster.settle();
    assert!(read.lock().unwrap().is_none());
    cluster.lazy.clear();
    cluster.settle();
    take(&read).unwrap();
}

#[test]
fn a_leader_with_a_lease_reads_without_asking_anybody() {
    let mut fixture = Fixture::new(ReadMode::Lease);
    let leader = fixture.leader;
    fixture.cluster.ticks(20);
    fixture.cluster.cut.insert(leader);
    let read = fixture.cluster.read(leader);
    fixture.cluster.run_alone(leader);
    take(&read).unwrap();
}

/// Returns whether store `id` serves a read immediately, on the caller's thread.
fn reads_at_once(cluster: &Cluster, id: u64) -> bool {
    let read = cluster.read_locally(id);
    let at_once = read.lock().unwrap().is_some();
    at_once && take(&read).unwrap().get_cf(Cf::Default, b"a").unwrap().is_some()
}

/// Returns a cluster whose leader's lease has just been confirmed.
fn leased() -> Fixture {
    let mut fixture = Fixture::new(ReadMode::Lease);
    fixture.cluster.ticks(20);
    fixture.cluster.must_get(fixture.leader, "a");
    assert!(reads_at_once(&fixture.cluster, fixture.leader));
    fixture
}

#[test]
fn under_a_lease_reads_need_no_peer_until_the_lease_is_over() {
    let fixture = leased();
    assert!(!reads_at_once(&fixture.cluster, fixture.follower()));
    fixture.cluster.advance_clock(100);
    assert!(!reads_at_once(&fixture.cluster, fixture.leader), "the lease is over");

    let mut fixture = leased();
    let mut other_peer = fixture.command(vec![get("a")]);
    other_peer.header.as_mut().unwrap().peer.as_mut().unwrap().id = 99;
    let (told, answer) = slot();
    let callback = Callback::new(move |result: Result<kv::raftstore::msg::CmdResult, _>| {
        answer(result.unwrap().response.header.unwrap().error);
    });
    let reader = fixture.cluster.nodes[&fixture.leader].store.as_ref().unwrap().local_reader();
    reader.send_command(RaftCommand { command: parse(other_peer), guard_term: 0, callback });
    fixture.cluster.settle();
    assert!(take(&told).unwrap().epoch_not_match.is_some(), "the peer knows what to say");
    fixture.cluster.advance_clock(10);
    assert!(reads_at_once(&fixture.cluster, fixture.leader));
    let status = fixture.cluster.status(fixture.leader).unwrap();
    fixture.cluster.must_put(fixture.leader, "a", "2");
    assert!(reads_at_once(&fixture.cluster, fixture.leader), "in term {}", status.raft.term);
}

#[test]
fn under_a_lease_the_sender_may_claim_any_term() {
    let fixture = leased();
    let reader = fixture.cluster.nodes[&fixture.leader].store.as_ref().unwrap().local_reader();
    for term in [0, u64::MAX - 1, u64::MAX] {
        let mut read = fixture.command(vec![get("a")]);
        read.header.as_mut().unwrap().term = term;
        let (told, answer) = slot();
        let callback = Callback::new(move |result: Result<kv::raftstore::msg::CmdResult, _>| {
            answer(result.unwrap().response);
        });
        reader.send_command(RaftCommand { command: parse(read), guard_term: 0, callback });
        let response = take(&told);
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
fn a_lease_ends_with_an_offer_of_leadership_and_with_leadership() {
    let mut fixture = leased();
    let (old, new) = (fixture.leader, fixture.follower());
    // The `MsgTimeoutNow` for the transfer target is lost or long delayed.
    fixture.cluster.cut.insert(new);
    fixture.cluster.command(old, fixture.transfer(new));
    fixture.cluster.run_raft(old);
    assert!(!reads_at_once(&fixture.cluster, old));
    fixture.cluster.ticks(15);
    let read = fixture.cluster.read(old);
    fixture.cluster.settle();
    take(&read).unwrap();
    assert!(!reads_at_once(&fixture.cluster, old), "the offer cannot be taken back in this term");
}

/// Checks that a leader stops serving lease reads before it sends `MsgTimeoutNow`. This also holds if the
/// leader transfer is aborted right after it has started, because that message is then already queued for
/// sending.
#[test]
fn nobody_reads_under_a_lease_when_another_peer_is_told_to_campaign() {
    for taken_back in [false, true] {
        let mut fixture = leased();
        let (old, new) = (fixture.leader, fixture.follower());
        let reader = fixture.cluster.nodes[&old].store.as_ref().unwrap().local_reader();
        let read = parse(fixture.command(vec![get("a")]));
        let at_once = Arc::new(Mutex::new(Vec::new()));
        let found = at_once.clone();
        *fixture.cluster.wire.watch.lock().unwrap() = Some(Box::new(move |message: &RaftMessage| {
            if message.message.as_ref().unwrap().msg_type() == MessageType::MsgTimeoutNow {
                let (told, answer) = slot();
                let callback = Callback::new(answer);
                reader.send_command(RaftCommand { command: read.clone(), guard_term: 0, callback });
                found.lock().unwrap().push(told.lock().unwrap().is_some());
            }
        }));
        fixture.cluster.command(old, fixture.transfer(new));
        if taken_back {
            fixture.cluster.command(old, fixture.transfer(old));
        }
        fixture.cluster.run_raft(old);
        assert_eq!(*at_once.lock().unwrap(), [false], "taken back: {taken_back}");
        assert!(!reads_at_once(&fixture.cluster, old), "taken back: {taken_back}");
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
        cluster.cut.insert(leader);
        cluster.ticks(ticks_later);
        // This read goes through the peer, and Raft confirms it with its lease.
        let read = cluster.read(leader);
        cluster.run_alone(leader);
        take(&read).unwrap();
        [359, 360, 405].map(|millis| {
            cluster.advance_clock(millis - 100 * ticks_later);
            reads_at_once(&cluster, leader)
        })
    };
    assert_eq!([0, 1, 2].map(served), [[true, false, false]; 3]);
}

/// Checks that a read goes through the Raft log once the leader's lease has expired in real time.
///
/// The test advances the clock without ticking Raft, as happens when a process is paused. Raft measures time
/// in ticks, so it still considers the lease valid, and would wrongly confirm the read at once.
#[test]
fn a_read_whose_lease_is_over_by_the_clock_goes_through_the_log() {
    let mut fixture = leased();
    let leader = fixture.leader;
    let before = fixture.cluster.status(leader).unwrap().raft.last;
    fixture.cluster.cut.insert(leader);
    fixture.cluster.advance_clock(81);
    let read = fixture.cluster.read(leader);
    fixture.cluster.run_alone(leader);
    assert!(read.lock().unwrap().is_none(), "others may lead");
    assert_eq!(fixture.cluster.status(leader).unwrap().raft.last.index, before.index + 1);
}

#[test]
fn every_command_is_answered_once_whatever_happens_to_its_leader() {
    let mut cluster = Cluster::new(3, config(ReadMode::Index));
    let mut answers = Vec::new();
    for round in 0..12 {
        let leader = cluster.elect();
        for i in 0..5 {
            answers.push(cluster.put(leader, &format!("{round}-{i}"), "x"));
            if i == 2 {
                cluster.step();
            }
        }
        answers.push(cluster.write(leader, vec![delete("none")]));
        if round % 3 == 0 {
            cluster.cut.insert(leader);
            cluster.until("another leader", |cluster| cluster.leader().is_some_and(|new| new != leader));
            cluster.cut.clear();
        } else if round % 3 == 1 {
            cluster.step();
            cluster.restart(leader);
        }
    }
    let leader = cluster.elect();
    cluster.must_put(leader, "last", "x");
    cluster.ticks(30);
    // Each slot also asserts that it gets no second response.
    assert!(answers.iter().all(|answer| answer.lock().unwrap().is_some()));
}
