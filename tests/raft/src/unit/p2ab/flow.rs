//! Tests of flow control: the limits on how much a leader sends.

use proto::eraftpb::MessageType::{MsgAppend, MsgHeartbeat};

use crate::unit::fixture::{HEARTBEAT, Peer, Setup};
use crate::unit::model_follower::ModelFollower;
use crate::unit::{Check, Promise, ensure, msg, situations};

/// > An append carries at most `max_message_bytes` of entry data, but always at least one entry if there is
/// > one to send.
///
/// > The leader then checks whether it can commit more entries, and sends this follower any entries that it
/// > still lacks.
const MESSAGE_SIZE_LIMIT: Promise = Promise::new(
    "2a-replication.md#flow-control, 2a-replication.md#responses",
    "an append carries at most max_message_bytes of entry data, but always at least one entry if any is \
     pending. A limit of 0 therefore means one entry per message",
    "a follower that is far behind would be sent its whole backlog in one message, again and again",
);

/// The test lets a follower that is far behind catch up under several size limits. Each entry has 3 or 4
/// bytes of data.
pub fn appends_respect_the_byte_limit() -> Check {
    for limit in [0, 1, 7, 10, 1 << 20] {
        let mut setup = Setup::bare(1, 3).log(&[1; 30]);
        setup.config.max_message_bytes = limit;
        let mut peer = setup.start()?;
        peer.win_election()?;
        let mut models = [ModelFollower::new(2, &[]), ModelFollower::new(3, &[1; 30])];
        peer.catch_up(&mut models)?;
        for model in &models {
            let caught_up = model.entries() == peer.disk_entries();
            ensure!(
                MESSAGE_SIZE_LIMIT,
                caught_up,
                "the message size limit is {limit} bytes; follower {} has {} of 31 entries; {}",
                model.id,
                model.entries().len(),
                msg::compare_entries(&peer.disk_entries(), model.entries())
            );
        }
        for append in msg::of_kind(&models[0].heard, MsgAppend) {
            let bytes: usize = append.entries.iter().map(|entry| entry.data.len()).sum();
            let fits = append.entries.len() <= 1 || (limit > 0 && bytes as u64 <= limit);
            ensure!(
                MESSAGE_SIZE_LIMIT,
                fits,
                "the message size limit is {limit} bytes, but the leader sent {} with {bytes} bytes of data",
                msg::describe(append)
            );
        }
    }
    situations::owned_in_replication(situations::Responses::Once)
}

/// > At most `max_inflight_messages` appends with entries are in flight, and no more are sent once they total
/// > `max_inflight_bytes`.
///
/// > A response frees the slots of all appends that it acknowledges.
const INFLIGHT: Promise = Promise::new(
    "2a-replication.md#flow-control",
    "at most max_inflight_messages appends with entries are in flight to a follower that does not respond",
    "messages would overwhelm a slow follower and exhaust the leader's memory",
);

/// > A leader sends `MsgHeartbeat` to every other member every `heartbeat_ticks`, and immediately on the
/// > local message `MsgBeat`.
///
/// > If a follower that may lack entries responds to a heartbeat, the leader sends it an append, even while
/// > it waits in the Probe state or its window is full.
const HEARTBEATS_DESPITE_FULL_WINDOW: Promise = Promise::new(
    "§5.2, 2a-election.md#heartbeats, 2a-replication.md#flow-control",
    "a follower whose in-flight window is full still gets heartbeats, and their responses resume \
     replication",
    "if the append responses are lost, replication to that follower would stall forever",
);

/// The test lets a follower stop responding. Its responses then either arrive late or are lost.
pub fn unanswered_appends_are_limited() -> Check {
    for (limit, lost) in [(1, false), (3, false), (1, true), (3, true)] {
        let mut setup = Setup::bare(1, 3);
        setup.config.max_inflight_messages = limit;
        let mut peer = setup.start()?;
        peer.win_election()?;
        let mut models = [ModelFollower::new(2, &[]), ModelFollower::new(3, &[])];
        peer.exchange_with(&mut models)?;
        let mut in_flight = Vec::new();
        for number in 0..20 {
            peer.propose(&format!("p{number}"))?;
            in_flight
                .extend(peer.take_messages_of_type(MsgAppend).into_iter().filter(|append| append.to == 2));
        }
        let nonempty_count = in_flight.iter().filter(|append| !append.entries.is_empty()).count();
        ensure!(
            INFLIGHT,
            nonempty_count <= limit,
            "after 20 proposals without a response and with an in-flight limit of {limit}, the leader sent: \
             {}",
            msg::describe_all(&in_flight)
        );
        peer.tick(HEARTBEAT)?;
        let sent = peer.take_messages();
        let has_heartbeat = sent.iter().any(|message| msg::is(message, MsgHeartbeat) && message.to == 2);
        ensure!(
            HEARTBEATS_DESPITE_FULL_WINDOW,
            has_heartbeat,
            "follower 2 does not respond, and the in-flight limit is {limit}; in one heartbeat interval the \
             leader sent {}",
            msg::describe_all(&sent)
        );
        for message in in_flight {
            if let Some(response) = models[0].answer(&message)?.filter(|_| !lost) {
                peer.receive(response)?;
            }
        }
        peer.exchange_for(4, &mut models)?;
        let (follower_len, outcome) = (models[0].entries().len(), if lost { "were lost" } else { "came" });
        ensure!(
            if lost { HEARTBEATS_DESPITE_FULL_WINDOW } else { INFLIGHT },
            follower_len == 21,
            "the in-flight limit is {limit} appends. All outstanding responses {outcome}, and 4 heartbeat \
             intervals passed, but follower 2 has {follower_len} of 21 entries"
        );
    }
    situations::owned_in_replication(situations::Responses::Repeated)
}

/// > At most `max_inflight_messages` appends with entries are in flight, and no more are sent once they total
/// > `max_inflight_bytes`.
///
/// > A response frees the slots of all appends that it acknowledges.
const INFLIGHT_BYTES: Promise = Promise::new(
    "2a-replication.md#flow-control",
    "a leader stops sending appends to a follower once those in flight total max_inflight_bytes; the append \
     that reaches the limit is still sent",
    "a few large entries would fill the memory of a leader with a slow follower",
);

/// The test lets a follower stop responding while the leader sends large entries, one per message.
pub fn unanswered_bytes_are_limited() -> Check {
    for limit in [1, 100] {
        let mut setup = Setup::bare(1, 3);
        setup.config.max_inflight_bytes = limit;
        setup.config.max_message_bytes = 0;
        let mut peer = setup.start()?;
        peer.win_election()?;
        let mut models = [ModelFollower::new(2, &[]), ModelFollower::new(3, &[])];
        peer.exchange_with(&mut models)?;
        let mut in_flight = Vec::new();
        for number in 10..30 {
            peer.propose(&format!("an entry of thirty bytes, no {number}"))?;
            in_flight
                .extend(peer.take_messages_of_type(MsgAppend).into_iter().filter(|append| append.to == 2));
        }
        let entries = in_flight.iter().flat_map(|append| &append.entries);
        let entry_sizes: Vec<u64> = entries.map(|entry| entry.data.len() as u64).collect();
        let bytes_before_last: u64 = entry_sizes.iter().rev().skip(1).sum();
        ensure!(
            INFLIGHT_BYTES,
            bytes_before_last < limit,
            "after 20 proposals without a response and with a limit of {limit} bytes, the appends in flight \
             have these sizes: {entry_sizes:?}"
        );
        for message in in_flight {
            if let Some(response) = models[0].answer(&message)? {
                peer.receive(response)?;
            }
        }
        peer.exchange_for(4, &mut models)?;
        let follower_len = models[0].entries().len();
        ensure!(
            INFLIGHT_BYTES,
            follower_len == 21,
            "the in-flight limit is {limit} bytes; the follower has resumed responding, but has only \
             {follower_len} of 21 entries"
        );
    }
    situations::owned_in_replication(situations::Responses::Once)
}

/// > A response frees the slots of all appends that it acknowledges.
const ACK_FREES_SLOT: Promise = Promise::new(
    "2a-replication.md#flow-control",
    "an acknowledged append is no longer in flight, and frees a slot for the next",
    "once the in-flight limit is reached, replication would proceed only at the pace of heartbeats",
);

/// The test acknowledges proposals one by one, without any ticks.
pub fn acknowledged_appends_make_room() -> Check {
    for limit in [1, 2] {
        let mut setup = Setup::bare(1, 3);
        setup.config.max_inflight_messages = limit;
        let mut peer = setup.start()?;
        peer.win_election()?;
        let mut models = [ModelFollower::new(2, &[]), ModelFollower::new(3, &[])];
        peer.exchange_with(&mut models)?;
        for number in 1..=8 {
            peer.propose(&format!("p{number}"))?;
            peer.exchange_with(&mut models)?;
            for model in &models {
                let follower_len = model.entries().len();
                ensure!(
                    ACK_FREES_SLOT,
                    follower_len == number + 1,
                    "the in-flight limit is {limit} appends, and every append was acknowledged; after \
                     proposal {number}, follower {} has {follower_len} of {} entries",
                    model.id,
                    number + 1
                );
            }
        }
        ack_frees_covered_inflight_slots(peer, limit)?;
    }
    Ok(())
}

/// Tests that the leader `peer` keeps at most `limit` appends in flight after only some of them were
/// acknowledged. The test acknowledges only the oldest append, then proposes more.
fn ack_frees_covered_inflight_slots(mut peer: Peer, limit: usize) -> Check {
    let mut in_flight = Vec::new();
    for number in 10..20 {
        peer.propose(&format!("p{number}"))?;
        let sent = peer.take_messages_of_type(MsgAppend).into_iter();
        in_flight.extend(sent.filter(|append| append.to == 2 && !append.entries.is_empty()));
        if number == 15 {
            let acknowledged = in_flight.first().map_or(0, msg::end_of);
            peer.receive(msg::append_ok(2, 1, peer.term(), acknowledged))?;
            in_flight.retain(|append| msg::end_of(append) > acknowledged);
        }
    }
    ensure!(
        INFLIGHT,
        in_flight.len() <= limit,
        "the in-flight limit is {limit} appends, but after 10 proposals and one acknowledgement these \
         appends are unacknowledged: {}",
        msg::describe_all(&in_flight)
    );
    Ok(())
}

/// > A follower that does not respond must not delay the others.
const OTHERS_NOT_DELAYED: Promise = Promise::new(
    "§5.3, 2a-replication.md#flow-control",
    "a follower that does not respond does not delay the other followers",
    "one slow machine would delay every write until the next heartbeat",
);

pub fn silent_follower_holds_up_nobody() -> Check {
    for unresponsive in [2, 3] {
        let mut setup = Setup::bare(1, 3);
        setup.config.max_inflight_messages = 1;
        let mut peer = setup.start()?;
        peer.win_election()?;
        let mut models = [ModelFollower::new(5 - unresponsive, &[])];
        peer.exchange_with(&mut models)?;
        for number in 1..=4 {
            peer.propose(&format!("p{number}"))?;
            peer.exchange_with(&mut models)?;
            let (follower_len, commit) = (models[0].entries().len() as u64, peer.commit());
            let last = number + 1;
            ensure!(
                OTHERS_NOT_DELAYED,
                (follower_len, commit) == (last, last),
                "follower {unresponsive} does not respond, but follower {} does; after proposal {number} it \
                 has {follower_len} of {last} entries, and the commit index is {commit}",
                models[0].id
            );
        }
    }
    Ok(())
}
