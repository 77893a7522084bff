//! Tests that two things are limited in bytes, and not only in the number of messages: the contents of a
//! peer's mailbox, and the batch of messages that a peer handles before it next writes to the Raft log.

use kv::config::{RaftStoreConfig, ReadMode};
use kv::raftstore::peer_message::PeerMessage;
use kv::raftstore::system::Job;
use kv::storage::Error;
use proto::eraftpb::{Entry, Message, MessageType};
use proto::metapb::Peer;
use proto::raft_serverpb::RaftMessage;

use crate::raftstore::common::{Cluster, REGION, Slot, config, first_region, take};

const VALUE_BYTES: usize = 100_000;

fn small_limits() -> RaftStoreConfig {
    RaftStoreConfig { mailbox_bytes_max: 1_000_000, raft_round_bytes_max: 500_000, ..config(ReadMode::Log) }
}

fn put_large_values(cluster: &Cluster, count: usize) -> Vec<Slot<kv::storage::Result<()>>> {
    let value = "x".repeat(VALUE_BYTES);
    (0..count).map(|i| cluster.put(1, &format!("k{i}"), &value)).collect()
}

#[test]
fn commands_are_rejected_as_busy_when_their_bytes_fill_the_mailbox() {
    let mut cluster = Cluster::new(1, small_limits());
    cluster.settle();
    let slots = put_large_values(&cluster, 40);
    let rejected = slots.iter().filter(|slot| slot.lock().unwrap().is_some()).count();
    assert_eq!(rejected, 31, "nine of them fit, with what they take beside");
    cluster.settle();
    let (mut done, mut busy) = (0, 0);
    for slot in &slots {
        match take(slot) {
            Ok(()) => done += 1,
            Err(Error::Region(error)) if error.server_is_busy.is_some() => busy += 1,
            Err(other) => panic!("{other:?}"),
        }
    }
    assert_eq!((done, busy), (9, 31));
    put_large_values(&cluster, 1);
    cluster.settle();
}

#[test]
fn raft_round_is_limited_in_bytes_and_defers_the_rest() {
    let mut cluster = Cluster::new(1, small_limits());
    cluster.settle();
    let before = cluster.status(1).unwrap().raft.last.index;
    let slots = put_large_values(&cluster, 9);
    let mut last = before;
    let mut rounds = Vec::new();
    while last < before + 9 {
        let store = cluster.nodes.get_mut(&1).unwrap().store.as_mut().unwrap();
        let job =
            store.jobs().into_iter().find(|job| matches!(job, Job::Raft(_))).expect("it has more to do");
        store.run(&job);
        let new_last = cluster.status(1).unwrap().raft.last.index;
        rounds.push(new_last - last);
        last = new_last;
    }
    assert_eq!(rounds, [5, 4], "entries of each round");
    cluster.settle();
    slots.iter().for_each(|slot| take(slot).unwrap());
}

/// Builds a message from peer 20 to peer 10, with `bytes` bytes of entry data.
fn message(kind: MessageType, bytes: usize) -> Box<PeerMessage> {
    let entry = Entry { index: 9, term: 9, data: vec![0; bytes].into(), ..Entry::default() };
    let entries = if bytes > 0 { vec![entry] } else { Vec::new() };
    let inner = Message { msg_type: kind.into(), from: 20, to: 10, term: 9, entries, ..Message::default() };
    let message = RaftMessage {
        region_id: REGION,
        from_peer: Some(Peer::voter(20, 2)),
        to_peer: Some(Peer::voter(10, 1)),
        region_epoch: first_region(3).region_epoch,
        message: Some(inner),
        ..RaftMessage::default()
    };
    Box::new(PeerMessage::parse(message, 1).unwrap())
}

#[test]
fn full_mailbox_accepts_heartbeats_and_votes_but_not_appends() {
    let cluster = Cluster::new(3, small_limits());
    let router = cluster.nodes[&1].store.as_ref().unwrap().router();
    let append = || message(MessageType::MsgAppend, VALUE_BYTES);
    let accepted = (0..100).take_while(|_| router.try_send_raft_message(append()).is_ok()).count();
    assert_eq!(accepted, 9);
    for kind in [MessageType::MsgHeartbeat, MessageType::MsgRequestVote, MessageType::MsgAppendResponse] {
        router.try_send_raft_message(message(kind, 0)).unwrap_or_else(|_| panic!("no room for {kind:?}"));
    }
    assert!(router.try_send_raft_message(append()).is_err());
}
