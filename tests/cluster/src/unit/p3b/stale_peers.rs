//! Tests of which messages a peer accepts from current, removed and newly added peers.

use proto::eraftpb::ConfChangeType::{AddNode, RemoveNode};
use proto::eraftpb::{Message, MessageType};
use proto::metapb::{Peer, RegionEpoch};
use proto::raft_serverpb::{PeerState, RaftMessage};
use raft::Role;
use raft_tests::unit::msg;

use crate::unit::fixture::store::{Setup, Store};
use crate::unit::fixture::words::{ME, REGION, THREE, TWO, change_entry, change_peer, put_entry, region_on};
use crate::unit::{Check, Promise, ensure, story};

/// Returns the epoch with this `conf_ver` and version 1.
fn epoch_with_conf_ver(conf_ver: u64) -> Option<RegionEpoch> {
    Some(RegionEpoch { conf_ver, version: 1 })
}

/// Returns a store that leads a region whose third peer (id 103, on store 3) has just been removed.
fn leader_after_removing_peer() -> Check<Store> {
    let mut store = Setup::new(3).start_as_leader()?;
    store.submit(change_peer(RemoveNode, Peer::voter(THREE, 3)));
    store.replicate()?;
    store.take_envelopes();
    Ok(store)
}

/// > A sender is a stale peer if its epoch is older than ours and it is not in our list of peers. None of its
/// > messages may reach Raft.
///
/// > If a stale peer asks for a vote or a pre-vote, reply with a tombstone message, which carries our epoch
/// > and says that the peer has been removed. Followers do this as well as leaders.
const GETS_TOMBSTONE: Promise = Promise::new(
    "3b-regions.md#strangers",
    "a removed peer that requests votes gets a tombstone message, which tells it to destroy itself, and its \
     request does not reach Raft",
    "the removed peer could depose healthy leaders, or would stay until the scheduler reports its removal",
);

/// Tests that a removed peer that asks for a vote, even with a much higher term, gets a tombstone message,
/// which tells it to destroy itself.
pub fn removed_peer_is_told() -> Check {
    for kind in [MessageType::MsgRequestPreVote, MessageType::MsgRequestVote] {
        let mut store = leader_after_removing_peer()?;
        let term = store.term();
        let vote = Message { msg_type: kind.into(), ..msg::vote(THREE, ME, 50, msg::at(90, 40)) };
        story::note(format!("the removed peer {THREE} sends {}", msg::describe(&vote)));
        store.deliver_envelope(store.envelope(vote));
        store.run_until_idle()?;
        let still_leads = store.role() == Some(Role::Leader) && store.term() == term;
        ensure!(
            GETS_TOMBSTONE,
            still_leads,
            "the peer was leader in term {term}, but is now {:?} in term {}",
            store.role(),
            store.term()
        );
        let sent = store.take_envelopes();
        let tombstone = sent.iter().find(|sent| sent.is_tombstone);
        let to = tombstone.and_then(|tombstone| tombstone.to_peer).map(|peer| (peer.id, peer.store_id));
        ensure!(
            GETS_TOMBSTONE,
            to == Some((THREE, 3)),
            "the tombstone message should go to (peer, store) ({THREE}, 3); found {to:?}"
        );
        let epoch = tombstone.and_then(|tombstone| tombstone.region_epoch).unwrap_or_default();
        ensure!(
            GETS_TOMBSTONE,
            epoch.conf_ver == 2,
            "the tombstone message should carry conf_ver 2, but carries {}",
            epoch.conf_ver
        );
    }
    followers_send_tombstones()
}

/// Checks that followers send tombstone messages too, because the removed peer may be unable to reach the
/// leader.
fn followers_send_tombstones() -> Check {
    let mut store = Setup::new(3).follower()?;
    let removal = change_entry(6, 6, &change_peer(RemoveNode, Peer::voter(THREE, 3)));
    store.deliver_append(6, (5, 5), &[removal], 6);
    store.run_until_idle()?;
    store.take_envelopes();
    let vote = Message {
        msg_type: MessageType::MsgRequestPreVote.into(),
        ..msg::vote(THREE, ME, 50, msg::at(90, 40))
    };
    store.deliver_envelope(store.envelope(vote));
    store.run_until_idle()?;
    let got_tombstone = store
        .take_envelopes()
        .iter()
        .any(|sent| sent.is_tombstone && sent.to_peer == Some(Peer::voter(THREE, 3)));
    ensure!(
        GETS_TOMBSTONE,
        got_tombstone,
        "the removed peer {THREE} asked a follower for its vote, and got no tombstone message"
    );
    Ok(())
}

/// > A sender is a stale peer if its epoch is older than ours and it is not in our list of peers. None of its
/// > messages may reach Raft.
const DROPS_STALE: Promise = Promise::new(
    "3b-regions.md#strangers",
    "a message from a removed peer does not reach Raft, and gets no response except a tombstone message",
    "a late response would make a leader step down, or would count towards a majority",
);

pub fn late_echoes_are_dropped() -> Check {
    let mut store = leader_after_removing_peer()?;
    let term = store.term();
    for message in [
        msg::append_ok(THREE, ME, term, 7),
        msg::heartbeat_ok(THREE, ME, 50),
        msg::append_reject(THREE, ME, 50, 7, msg::at(5, 5)),
        msg::heartbeat(THREE, ME, 50, 5),
    ] {
        story::forget();
        story::note(format!(
            "peer {ME} is the leader of term {term}, and has applied the removal of peer {THREE}"
        ));
        story::note(format!("the removed peer {THREE} sends {}", msg::describe(&message)));
        store.deliver_envelope(store.envelope(message));
        store.run_until_idle()?;
        let sent = store.take_envelopes().into_iter().filter(|sent| !sent.is_tombstone);
        let sent_to_103 = sent.filter(|sent| sent.to_peer.is_some_and(|peer| peer.id == THREE)).count();
        ensure!(DROPS_STALE, sent_to_103 == 0, "the leader sent {sent_to_103} messages to the removed peer");
        let still_leads = store.role() == Some(Role::Leader) && store.term() == term;
        ensure!(
            DROPS_STALE,
            still_leads,
            "the leader of term {term} is now {:?} in term {}",
            store.role(),
            store.term()
        );
    }
    Ok(())
}

/// > A peer that receives a tombstone message destroys itself only if the message has a higher `conf_ver`
/// > than its own.
///
/// > It does not matter whether the receiver knows the sender.
///
/// > This peer starts to destroy itself if the message proves that it has been removed or replaced.
const NEEDS_NEWER_EPOCH: Promise = Promise::new(
    "3b-regions.md#strangers, kv::raftstore::operation::step::Peer::concerns_me",
    "a tombstone message destroys a peer only if the message's conf_ver is higher than the peer's own",
    "a message from before the peer was added would destroy a member that the region relies on",
);

/// Tests that a tombstone message, which tells a peer that it was removed, destroys the peer only if the
/// message's `conf_ver` is higher than the peer's. Covers a lower, an equal and a higher one.
pub fn old_news_ends_nobody() -> Check {
    for (conf_ver, destroys) in [(0, false), (1, false), (2, true), (9, true)] {
        let mut store = Setup::new(3).follower()?;
        story::note(format!(
            "peer {ME} has conf_ver 1, and receives a tombstone message with conf_ver {conf_ver}"
        ));
        let message = store.envelope(msg::heartbeat(TWO, ME, 6, 5));
        let message = RaftMessage {
            is_tombstone: true,
            message: None,
            region_epoch: epoch_with_conf_ver(conf_ver),
            ..message
        };
        store.deliver_envelope(message);
        store.run_until_idle()?;
        let state = region_on(&store.data(), REGION).map(|(state, _)| state);
        let expected = if destroys { PeerState::Tombstone } else { PeerState::Normal };
        ensure!(
            NEEDS_NEWER_EPOCH,
            state == Some(expected),
            "after a tombstone message with conf_ver {conf_ver}, the region is {state:?}, not {expected:?}"
        );
        ensure!(
            NEEDS_NEWER_EPOCH,
            store.regions().is_empty() == destroys,
            "after a tombstone message with conf_ver {conf_ver}, the store has peers of the regions {:?}",
            store.regions()
        );
    }
    let mut store = Setup::new(3).follower()?;
    story::note(format!("peer {ME} receives a tombstone message from a member that it does not know"));
    let message = store.envelope(msg::heartbeat(TWO, ME, 6, 5));
    store.deliver_envelope(RaftMessage {
        from_peer: Some(Peer::voter(104, 4)),
        is_tombstone: true,
        message: None,
        region_epoch: epoch_with_conf_ver(9),
        ..message
    });
    store.run_until_idle()?;
    ensure!(
        NEEDS_NEWER_EPOCH,
        store.regions().is_empty(),
        "the peer should be destroyed, but the store has peers of the regions {:?}",
        store.regions()
    );
    Ok(())
}

/// > A message for a lower id was meant for an earlier peer of the region on this store, and is dropped. A
/// > message for a higher id proves that this peer has been replaced, so this peer destroys itself to make
/// > way for the new one.
const PEER_ID_ORDER: Promise = Promise::new(
    "3b-regions.md#strangers",
    "a message for a lower peer id than that of the region's peer on this store is dropped; a message for a \
     higher id destroys the current peer",
    "the new peer would never be created, or would inherit the old peer's vote and log",
);

/// The test replaces peer 101, which missed its removal, by peer 201, and then replaces the uninitialized 201
/// by 301.
pub fn later_peer_takes_the_place() -> Check {
    let mut store = Setup::new(3).follower()?;
    let first_message = |store: &Store, id: u64| {
        let to = Peer::voter(id, 1);
        let heartbeat = msg::heartbeat(TWO, to.id, 8, 0);
        RaftMessage { to_peer: Some(to), region_epoch: epoch_with_conf_ver(3), ..store.envelope(heartbeat) }
    };
    for _ in 0..2 {
        story::note(format!("peer {TWO} sends a message to peer 201 on this store"));
        store.deliver_envelope(first_message(&store, 201));
        store.run_until_idle()?;
    }
    let now = store.status().map(|status| status.peer.id);
    ensure!(PEER_ID_ORDER, now == Some(201), "the region's peer on this store is {now:?}, and should be 201");
    store.take_messages();
    story::note(format!("peer {TWO}, as the leader of term 50, sends a message to the destroyed peer {ME}"));
    store.deliver_envelope(store.envelope(msg::heartbeat(TWO, ME, 50, 0)));
    store.run_until_idle()?;
    let sent = store.take_messages();
    ensure!(
        PEER_ID_ORDER,
        store.term() < 50 && sent.is_empty(),
        "peer 201 accepted a message for the old peer: it is in term {}, and sent {}",
        store.term(),
        msg::describe_all(&sent)
    );
    story::note(format!("peer {TWO} sends a tombstone message to peer {ME}"));
    let message = first_message(&store, 201);
    let tombstone =
        RaftMessage { message: None, is_tombstone: true, region_epoch: epoch_with_conf_ver(4), ..message };
    store.deliver_envelope(RaftMessage { to_peer: Some(Peer::voter(ME, 1)), ..tombstone });
    store.run_until_idle()?;
    let now = store.status().map(|status| status.peer.id);
    ensure!(
        PEER_ID_ORDER,
        now == Some(201),
        "peer 201 accepted a tombstone message for the old peer: the region's peer on this store is {now:?}"
    );
    for _ in 0..2 {
        story::note(format!("peer {TWO} sends a message to peer 301 on this store"));
        store.deliver_envelope(first_message(&store, 301));
        store.run_until_idle()?;
    }
    let now = store.status().map(|status| status.peer.id);
    ensure!(
        PEER_ID_ORDER,
        now == Some(301),
        "peer 201 has no data yet; the region's peer on this store is {now:?}, not 301"
    );
    story::note(format!(
        "peer {TWO} sends tombstone messages with the same conf_ver to peer 201 and then to peer 301"
    ));
    for id in [201, 301] {
        let message = first_message(&store, id);
        store.deliver_envelope(RaftMessage {
            message: None,
            is_tombstone: true,
            region_epoch: epoch_with_conf_ver(5),
            ..message
        });
        store.run_until_idle()?;
    }
    ensure!(
        NEEDS_NEWER_EPOCH,
        store.status().is_none(),
        "peer 301 was not destroyed by its tombstone message; the earlier message for peer 201 must not make \
         it ignore its own"
    );
    Ok(())
}

/// > A sender is a stale peer if its epoch is older than ours and it is not in our list of peers.
///
/// > Messages from all other senders are accepted.
///
/// > An unknown sender whose epoch is not older than ours may have been added by an entry that we have not
/// > applied yet.
const ACCEPTS_UNKNOWN: Promise = Promise::new(
    "3b-regions.md#strangers",
    "a message from an unknown sender is accepted if its conf_ver is not older, because the sender may \
     have been added recently",
    "a lagging peer would reject the leader that could bring it up to date",
);

/// > A sender in our list of peers is accepted however old its epoch is, because it is only lagging.
const ACCEPTS_LAGGING: Promise = Promise::new(
    "3b-regions.md#strangers",
    "a message from a member is accepted, however old its epoch is",
    "a peer would ignore a leader that applies its log more slowly",
);

/// Tests that a follower accepts a heartbeat from a leader that is missing from the follower's list of
/// members. This happens when a newly added peer becomes leader before the follower has applied the addition.
pub fn new_members_are_heard() -> Check {
    let mut store = Setup::new(3).follower()?;
    let from = Peer::voter(104, 4);
    story::note("the newly added peer 104 sends a heartbeat as the leader of term 9".to_owned());
    let heartbeat = store.envelope(msg::heartbeat(from.id, ME, 9, 5));
    store.deliver_envelope(RaftMessage {
        from_peer: Some(from),
        region_epoch: epoch_with_conf_ver(2),
        ..heartbeat
    });
    store.run_until_idle()?;
    let leader = store.status().map(|status| (status.raft.leader_id, status.raft.term));
    ensure!(
        ACCEPTS_UNKNOWN,
        leader == Some((104, 9)),
        "the leader and term should be (104, 9), but are {leader:?}"
    );
    let responses = store.take_envelopes();
    let to = responses.iter().find_map(|sent| sent.to_peer);
    ensure!(
        ACCEPTS_UNKNOWN,
        to == Some(from),
        "the response should go to peer 104 on store 4, but goes to {to:?}"
    );
    Ok(())
}

/// Tests that a peer accepts entries from a leader with an older epoch, which has not yet applied a
/// membership change that this peer has applied.
pub fn members_that_are_behind_are_heard() -> Check {
    let mut store = Setup::new(3).follower()?;
    let added = change_entry(6, 6, &change_peer(AddNode, Peer::voter(104, 4)));
    store.deliver_append(6, (5, 5), &[added], 6);
    store.run_until_idle()?;
    // The leader's messages still carry the original `conf_ver`.
    store.deliver_append(6, (6, 6), &[put_entry(7, 6, "a", "1")], 7);
    store.run_until_idle()?;
    let last = store.last_index();
    ensure!(
        ACCEPTS_LAGGING,
        last == 7,
        "the leader, a member with an older conf_ver, sent entry 7, but the log ends at index {last}"
    );
    Ok(())
}

/// > Once a peer is destroyed, its tombstone records its id, so that delayed messages cannot create it again.
///
/// > If the region returns to the same store, the new peer has a higher id.
const NOT_RECREATED: Promise = Promise::new(
    "3b-regions.md#strangers, 3b-regions.md#invariants-to-keep-in-mind",
    "a message for a destroyed peer does not create it again, but a message for a later peer of the \
     region creates that peer",
    "the peer would come back having forgotten its vote and the entries that it acknowledged",
);

/// Tests that a delayed message does not recreate a destroyed peer. Heartbeats for the destroyed peer must
/// create nothing, but a heartbeat for a newer peer of the same region must create that peer. The test covers
/// removal both through the log and by a tombstone message.
pub fn late_words_revive_nobody() -> Check {
    for (by_tombstone, since, next) in [(false, 2, 3), (true, 9, 9)] {
        let mut store = Setup::new(3).follower()?;
        if by_tombstone {
            let message = store.envelope(msg::heartbeat(TWO, ME, 6, 5));
            store.deliver_envelope(RaftMessage {
                is_tombstone: true,
                message: None,
                region_epoch: epoch_with_conf_ver(since),
                ..message
            });
        } else {
            let removal = change_entry(6, 6, &change_peer(RemoveNode, Peer::voter(ME, 1)));
            store.deliver_append(6, (5, 5), &[removal], 6);
        }
        store.run_until_idle()?;
        for (id, conf_ver, is_created) in [(ME, since - 1, false), (ME, since, false), (201, next, true)] {
            story::forget();
            story::note(format!(
                "peer {TWO} sends a message with conf_ver {conf_ver} to peer {id} on this store"
            ));
            let to = Some(Peer::voter(id, 1));
            let first_message = store.envelope(msg::heartbeat(TWO, id, 6, 0));
            store.deliver_envelope(RaftMessage {
                to_peer: to,
                region_epoch: epoch_with_conf_ver(conf_ver),
                ..first_message
            });
            store.run_until_idle()?;
            let exists = !store.regions().is_empty();
            ensure!(
                NOT_RECREATED,
                exists == is_created,
                "peer {ME} was destroyed at conf_ver {since}; whether the message creates peer {id}: \
                 expected {is_created}, but found {exists}"
            );
        }
    }
    Ok(())
}
