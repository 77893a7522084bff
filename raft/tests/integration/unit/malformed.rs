//! Tests that a message which no correct peer could have sent is rejected with an error, and changes no
//! state.

use proptest::prelude::*;
use prost::Message as _;
use proto::eraftpb::{ConfState, Entry, Message, MessageType, Snapshot, SnapshotMetadata};
use raft::{Config, Error, MemStorage, RawNode};

use crate::unit::{leader, message_from, process_ready};
use MessageType::*;

fn snapshot(index: u64, term: u64, voters: &[u64]) -> Option<Snapshot> {
    let conf_state =
        (!voters.is_empty()).then(|| ConfState { voters: voters.to_vec(), learners: Vec::new() });
    Some(Snapshot { metadata: Some(SnapshotMetadata { conf_state, index, term }), ..Snapshot::default() })
}

fn entries(ids: &[(u64, u64)]) -> Vec<Entry> {
    ids.iter().map(|&(index, term)| Entry { index, term, ..Entry::default() }).collect()
}

/// Returns a follower in term 3 whose log has one entry.
fn follower() -> RawNode<MemStorage> {
    let mut node = RawNode::new(&Config::new(1), MemStorage::new(&[1, 2, 3])).expect("a good configuration");
    let append = Message { entries: entries(&[(1, 2)]), commit: 1, ..from_leader(MsgAppend) };
    node.step(append).expect("no failure");
    process_ready(&mut node);
    node
}

fn from_leader(kind: MessageType) -> Message {
    Message { term: 3, ..message_from(kind, 2) }
}

fn assert_rejected(node: &mut RawNode<MemStorage>, message: Message) {
    let (before, members) = (node.status(), node.conf_state());
    let result = node.step(message.clone());
    assert!(matches!(result, Err(Error::Malformed(..))), "{result:?} for {message:?}");
    assert_eq!((node.status(), node.conf_state()), (before, members), "{message:?}");
    assert!(!node.has_ready(), "{message:?}");
}

#[test]
fn follower_rejects_malformed_messages() {
    let mut node = follower();
    let append = |index, log_term, ids: &[(u64, u64)]| Message {
        index,
        log_term,
        entries: entries(ids),
        ..from_leader(MsgAppend)
    };
    let heartbeat = from_leader(MsgHeartbeat);
    let install = from_leader(MsgSnapshot);
    let vote = Message { term: 4, index: 9, log_term: 3, ..from_leader(MsgRequestVote) };
    for message in [
        Message { from: 0, ..heartbeat.clone() },
        Message { from: 1, ..heartbeat.clone() },
        Message { to: 2, ..heartbeat.clone() },
        Message { to: 0, ..heartbeat.clone() },
        Message { term: u64::MAX, ..heartbeat.clone() },
        Message { commit: 2, ..heartbeat.clone() },
        Message { commit: 9, term: 9, ..heartbeat.clone() },
        append(1, 2, &[(3, 3)]),
        append(1, 2, &[(2, 3), (4, 3)]),
        append(1, 2, &[(2, 3), (2, 3)]),
        append(1, 2, &[(2, 3), (3, 2)]),
        append(1, 2, &[(2, 1)]),
        append(1, 2, &[(2, 4)]),
        append(0, 0, &[(0, 1)]),
        append(0, 0, &[(1, 0)]),
        append(0, 1, &[]),
        append(1, 4, &[]),
        append(u64::MAX, 2, &[]),
        append(u64::MAX, 2, &[(0, 2)]),
        install.clone(),
        Message { snapshot: Some(Snapshot::default()), ..install.clone() },
        Message { snapshot: snapshot(9, 3, &[]), ..install.clone() },
        Message { snapshot: snapshot(9, 3, &[0, 1]), ..install.clone() },
        Message { snapshot: snapshot(0, 3, &[1]), ..install.clone() },
        Message { snapshot: snapshot(9, 0, &[1]), ..install.clone() },
        Message { snapshot: snapshot(9, 4, &[1]), ..install.clone() },
        Message { snapshot: snapshot(u64::MAX, 3, &[1]), ..install },
        Message { log_term: 5, ..vote.clone() },
        Message { commit: 10, commit_term: 1, ..vote.clone() },
        Message { commit: 9, commit_term: 4, ..vote },
        from_leader(MsgReadIndex),
        Message { entries: entries(&[(1, 1), (2, 2)]), ..from_leader(MsgReadIndexResp) },
    ] {
        assert_rejected(&mut node, message);
    }
}

#[test]
fn leader_rejects_append_responses_beyond_its_log() {
    let mut node = leader(&Config::new(1), &[1, 2, 3]);
    node.propose("x").expect("it leads");
    process_ready(&mut node);
    for index in [3, 9, u64::MAX] {
        assert_rejected(&mut node, Message { index, ..message_from(MsgAppendResponse, 2) });
        assert_rejected(&mut node, Message { index, reject: true, ..message_from(MsgAppendResponse, 2) });
    }
    assert_eq!(node.commit_index(), 1);
    // A rejection's hint is not validated: even one beyond the end of the log is no error, and commits
    // nothing.
    for reject_hint in [0, 7, u64::MAX / 4] {
        let rejection = Message { index: 2, reject: true, reject_hint, ..message_from(MsgAppendResponse, 2) };
        node.step(rejection).expect("no failure");
        process_ready(&mut node);
    }
    assert_eq!(node.commit_index(), 1);
}

#[test]
fn local_and_unknown_message_types_are_rejected() {
    let mut node = follower();
    for kind in [MsgHup, MsgBeat, MsgPropose, MsgUnreachable, MsgSnapStatus, MsgCheckQuorum] {
        assert!(matches!(node.step(from_leader(kind)), Err(Error::LocalMessage(_))));
    }
    assert!(matches!(
        node.step(Message { msg_type: 99, ..from_leader(MsgHup) }),
        Err(Error::LocalMessage(_))
    ));
    assert!(!node.has_ready());
}

/// Checks that a heartbeat response with a timestamp in the future gives the leader no lease. A valid
/// response echoes the time at which the leader sent the heartbeat, so a time in the future must be false.
#[test]
fn heartbeat_response_with_a_future_timestamp_grants_no_lease() {
    let config = Config { check_quorum: true, read_mode: raft::ReadMode::Lease, ..Config::new(1) };
    let mut node = leader(&config, &[1, 2, 3]);
    for stamp in [7_u32, u32::MAX] {
        let context = stamp.to_be_bytes().to_vec().into();
        node.step(Message { context, ..message_from(MsgHeartbeatResponse, 2) }).expect("no failure");
        assert_eq!(node.lease_age(), None);
    }
    let context = 0_u32.to_be_bytes().to_vec().into();
    node.step(Message { context, ..message_from(MsgHeartbeatResponse, 2) }).expect("no failure");
    assert_eq!(node.lease_age(), Some(raft::Ticks(0)));
    node.tick();
    assert_eq!(node.lease_age(), Some(raft::Ticks(1)));
}

/// A group of three peers, whose messages the test corrupts in flight.
struct Group {
    nodes: Vec<RawNode<MemStorage>>,
}

impl Group {
    fn new(with_pre_vote: bool) -> Group {
        let start = |id| {
            let config =
                Config { check_quorum: with_pre_vote, pre_vote: with_pre_vote, seed: 3, ..Config::new(id) };
            RawNode::new(&config, MemStorage::new(&[1, 2, 3])).expect("a good configuration")
        };
        Group { nodes: (1..=3).map(start).collect() }
    }

    /// Processes all `Ready`s of all peers, and returns their messages.
    fn process_ready(&mut self) -> Vec<Message> {
        let mut sent = Vec::new();
        for node in &mut self.nodes {
            while node.has_ready() {
                sent.append(&mut process_ready(node).messages);
            }
            assert!(node.commit_index() <= node.last_index());
        }
        sent
    }
}

/// A corruption of a message in flight.
#[derive(Clone, Debug)]
enum Damage {
    /// Leaves the message intact. Many messages must arrive intact, or no entry would ever be committed.
    None,
    /// Sets one of the message's numeric fields. The first number selects the field, and the second is its
    /// new value, which may be 0, small or huge.
    Number(usize, u64),
    /// Replaces the message's type.
    Kind(i32),
    /// Replaces the byte at the given position in the encoded message.
    Byte(usize, u8),
    /// Inverts the message's `reject` flag.
    FlipReject,
    /// Corrupts a Raft message by changing its list of log entries. `true` duplicates the last entry, and
    /// `false` removes it.
    Entries(bool),
}

fn damage() -> impl Strategy<Value = Damage> {
    let number = prop_oneof![0..6_u64, Just(u64::MAX), Just(u64::MAX / 2), any::<u64>()];
    prop_oneof![
        6 => Just(Damage::None),
        4 => (0..8_usize, number).prop_map(|(field, value)| Damage::Number(field, value)),
        1 => (0..20_i32).prop_map(Damage::Kind),
        2 => (any::<usize>(), any::<u8>()).prop_map(|(at, byte)| Damage::Byte(at, byte)),
        1 => Just(Damage::FlipReject),
        1 => any::<bool>().prop_map(Damage::Entries),
    ]
}

/// Applies `damage` to `message`. Returns `None` if the result cannot be decoded, or if the message lacks the
/// part to damage.
fn corrupt(mut message: Message, damage: &Damage) -> Option<Message> {
    match *damage {
        Damage::None => {}
        Damage::Number(field, value) => {
            let Message { from, to, term, log_term, index, commit, reject_hint, commit_term, .. } =
                &mut message;
            *[from, to, term, log_term, index, commit, reject_hint, commit_term][field] = value;
        }
        Damage::Kind(kind) => message.msg_type = kind,
        Damage::Byte(at, byte) => {
            let mut wire = message.encode_to_vec();
            let at = at % wire.len().max(1);
            *wire.get_mut(at)? = byte;
            message = Message::decode(wire.as_slice()).ok()?;
        }
        Damage::FlipReject => message.reject = !message.reject,
        Damage::Entries(is_duplicated) => {
            let entry = message.entries.pop()?;
            message.entries.extend(std::iter::repeat_n(entry, if is_duplicated { 2 } else { 0 }));
        }
    }
    Some(message)
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 1500, failure_persistence: None, ..ProptestConfig::default() })]

    /// Checks that randomly corrupted messages never make a peer panic, or commit an entry that is not in its
    /// log.
    #[test]
    fn corrupted_messages_cause_no_panic_or_invalid_commit(
        with_pre_vote in any::<bool>(),
        damages in prop::collection::vec((damage(), 0..4_usize), 20..200),
    ) {
        let mut group = Group::new(with_pre_vote);
        group.nodes[0].campaign().expect("nothing is refused");
        let mut in_flight = group.process_ready();
        for (damage, action) in damages {
            match action {
                0 => group.nodes.iter_mut().for_each(RawNode::tick),
                1 => group.nodes.iter_mut().for_each(|node| {
                    let _ = node.propose("x");
                }),
                _ => {}
            }
            in_flight.append(&mut group.process_ready());
            if in_flight.is_empty() {
                continue;
            }
            let message = in_flight.remove(0);
            let to = message.to;
            if let Some(message) = corrupt(message, &damage)
                && let Some(node) = group.nodes.get_mut(to as usize - 1)
            {
                let _ = node.step(message);
            }
            in_flight.append(&mut group.process_ready());
        }
    }
}
