//! Who is heard: messages of those who are members, were members, or will be.

use proto::eraftpb::ConfChangeType::{AddNode, RemoveNode};
use proto::eraftpb::{Message, MessageType};
use proto::metapb::{Peer, RegionEpoch};
use proto::raft_serverpb::{PeerState, RaftMessage};
use raft::Role;
use raft_tests::unit::msg;

use crate::unit::fixture::store::{Setup, Store};
use crate::unit::fixture::words::{ME, REGION, THREE, TWO, change_entry, change_peer, put_entry, region_on};
use crate::unit::{Check, Promise, ensure, story};

/// The members as of this `conf_ver`.
fn members(conf_ver: u64) -> Option<RegionEpoch> {
    Some(RegionEpoch { conf_ver, version: 1 })
}

/// Leads a region that peer 103 was removed from.
fn leader_without_three() -> Check<Store> {
    let mut store = Setup::new(3).serving()?;
    store.is_asked(change_peer(RemoveNode, Peer::voter(THREE, 3)));
    store.replicates()?;
    store.posts();
    Ok(store)
}

const TOLD: Promise = Promise::new(
    "3b-regions.md#strangers",
    "a peer that was removed while it was away, and asks for votes, is told that it is a member no more; Raft hears nothing of it",
    "it deposes healthy leaders for ever, and its store keeps data that nobody looks at",
);

/// It comes back in a term that is far ahead.
pub fn removed_peer_is_told() -> Check {
    for kind in [MessageType::MsgRequestPreVote, MessageType::MsgRequestVote] {
        let mut store = leader_without_three()?;
        let term = store.term();
        let vote = Message { msg_type: kind.into(), ..msg::vote(THREE, ME, 50, msg::at(90, 40)) };
        story::note(format!("peer {THREE}, which was removed, asks: {}", msg::describe(&vote)));
        store.receives(store.envelope(vote));
        store.runs()?;
        let is_led = store.role() == Some(Role::Leader) && store.term() == term;
        ensure!(TOLD, is_led, "it led term {term}, and is {:?} in term {}", store.role(), store.term());
        let sent = store.posts();
        let told = sent.iter().find(|sent| sent.is_tombstone);
        let to = told.and_then(|told| told.to_peer).map(|peer| (peer.id, peer.store_id));
        ensure!(TOLD, to == Some((THREE, 3)), "told that they are gone: {to:?}, not ({THREE}, 3)");
        let epoch = told.and_then(|told| told.region_epoch).unwrap_or_default();
        ensure!(TOLD, epoch.conf_ver == 2, "it is gone as of conf_ver 2, and was told {}", epoch.conf_ver);
    }
    followers_tell_as_well()
}

/// The leader may be the one that it does not reach.
fn followers_tell_as_well() -> Check {
    let mut store = Setup::new(3).follower()?;
    let removal = change_entry(6, 6, &change_peer(RemoveNode, Peer::voter(THREE, 3)));
    store.is_sent(6, (5, 5), &[removal], 6);
    store.runs()?;
    store.posts();
    let vote = Message {
        msg_type: MessageType::MsgRequestPreVote.into(),
        ..msg::vote(THREE, ME, 50, msg::at(90, 40))
    };
    store.receives(store.envelope(vote));
    store.runs()?;
    let told =
        store.posts().iter().any(|sent| sent.is_tombstone && sent.to_peer == Some(Peer::voter(THREE, 3)));
    ensure!(TOLD, told, "peer {THREE} was removed, and asks a follower for its vote: it is not told");
    Ok(())
}

const ECHO: Promise = Promise::new(
    "3b-regions.md#strangers",
    "whatever else a removed peer says is dropped without a word",
    "a late answer makes a leader step down, or counts for a majority",
);

/// Answers, appends and heartbeats of peer 103, some of them of a later term.
pub fn late_echoes_are_dropped() -> Check {
    let mut store = leader_without_three()?;
    let term = store.term();
    for message in [
        msg::append_ok(THREE, ME, term, 7),
        msg::heartbeat_ok(THREE, ME, 50),
        msg::append_reject(THREE, ME, 50, 7, msg::at(5, 5)),
        msg::heartbeat(THREE, ME, 50, 5),
    ] {
        story::note(format!("peer {THREE}, which was removed, says {}", msg::describe(&message)));
        store.receives(store.envelope(message));
        store.runs()?;
        let sent = store.posts();
        let to_three = sent.iter().filter(|sent| sent.to_peer.is_some_and(|peer| peer.id == THREE)).count();
        ensure!(ECHO, to_three == 0, "it got {to_three} answers");
        let is_led = store.role() == Some(Role::Leader) && store.term() == term;
        ensure!(ECHO, is_led, "the leader of term {term} is {:?} in term {}", store.role(), store.term());
    }
    Ok(())
}

const NEWER: Promise = Promise::new(
    "3b-regions.md#strangers",
    "a peer that is told that it is gone ends only if that speaks of newer members than it knows itself",
    "a word from before it was added takes away a member that everybody counts on",
);

/// Peer 102 says so, as of older members, of the present ones, and of newer ones.
pub fn old_news_ends_nobody() -> Check {
    for (conf_ver, ends) in [(0, false), (1, false), (2, true), (9, true)] {
        let mut store = Setup::new(3).follower()?;
        story::note(format!("peer {ME} knows conf_ver 1, and is told that it is gone as of {conf_ver}"));
        let word = store.envelope(msg::heartbeat(TWO, ME, 6, 5));
        let word = RaftMessage { is_tombstone: true, message: None, region_epoch: members(conf_ver), ..word };
        store.receives(word);
        store.runs()?;
        let state = region_on(&store.data(), REGION).map(|(state, _)| state);
        let expected = if ends { PeerState::Tombstone } else { PeerState::Normal };
        ensure!(
            NEWER,
            state == Some(expected),
            "as of conf_ver {conf_ver}: its region is {state:?}, not {expected:?}"
        );
        ensure!(
            NEWER,
            store.regions().is_empty() == ends,
            "as of conf_ver {conf_ver}: there are peers of {:?}",
            store.regions()
        );
    }
    let mut store = Setup::new(3).follower()?;
    story::note(format!("peer {ME} is told so by a member that it has never heard of"));
    let word = store.envelope(msg::heartbeat(TWO, ME, 6, 5));
    store.receives(RaftMessage {
        from_peer: Some(Peer::voter(104, 4)),
        is_tombstone: true,
        message: None,
        region_epoch: members(9),
        ..word
    });
    store.runs()?;
    ensure!(NEWER, store.regions().is_empty(), "there are peers of {:?}", store.regions());
    Ok(())
}

const LATER: Promise = Promise::new(
    "3b-regions.md#strangers",
    "a message is for one peer: for an earlier one of the region on this store it is dropped; for a later one the present one makes room",
    "the new peer never comes to life, or takes the promises of the old one for its own",
);

/// Peer 101 was removed while it was away, and 201 is to take its place; then 301, before 201 has any data.
pub fn later_peer_takes_the_place() -> Check {
    let mut store = Setup::new(3).follower()?;
    let first_words = |store: &Store, id: u64| {
        let to = Peer::voter(id, 1);
        let heartbeat = msg::heartbeat(TWO, to.id, 8, 0);
        RaftMessage { to_peer: Some(to), region_epoch: members(3), ..store.envelope(heartbeat) }
    };
    for _ in 0..2 {
        story::note(format!("peer {TWO} speaks to peer 201 on this store"));
        store.receives(first_words(&store, 201));
        store.runs()?;
    }
    let now = store.status().map(|status| status.peer.id);
    ensure!(LATER, now == Some(201), "the region's peer here is {now:?}, and should be 201");
    store.sends();
    story::note(format!(
        "peer {TWO} speaks to peer {ME}, which is not there any more, as the leader of term 50"
    ));
    store.receives(store.envelope(msg::heartbeat(TWO, ME, 50, 0)));
    store.runs()?;
    ensure!(
        LATER,
        store.term() < 50 && store.sends().is_empty(),
        "peer 201 took it for itself: it is in term {}",
        store.term()
    );
    story::note(format!("peer {TWO} tells peer {ME} that it is gone"));
    let word = first_words(&store, 201);
    let told = RaftMessage { message: None, is_tombstone: true, region_epoch: members(4), ..word };
    store.receives(RaftMessage { to_peer: Some(Peer::voter(ME, 1)), ..told });
    store.runs()?;
    let now = store.status().map(|status| status.peer.id);
    ensure!(LATER, now == Some(201), "peer 201 took that for itself, too: the region's peer here is {now:?}");
    for _ in 0..2 {
        story::note(format!("peer {TWO} speaks to peer 301 on this store"));
        store.receives(first_words(&store, 301));
        store.runs()?;
    }
    let now = store.status().map(|status| status.peer.id);
    ensure!(LATER, now == Some(301), "peer 201 has no data yet; the region's peer here is {now:?}, not 301");
    story::note(format!(
        "peer {TWO} tells peer 201 that it is gone, and then peer 301, as of the same members"
    ));
    for id in [201, 301] {
        let word = first_words(&store, id);
        store.receives(RaftMessage { message: None, is_tombstone: true, region_epoch: members(5), ..word });
        store.runs()?;
    }
    ensure!(LATER, store.status().is_none(), "peer 301 stays: what was said to 201 has counted for it");
    Ok(())
}

const UNKNOWN: Promise = Promise::new(
    "3b-regions.md#strangers",
    "a sender that a peer does not know may have been added since: it is heard, if it speaks of members that are not older",
    "a peer that is behind refuses the leader that could bring it up to date",
);

/// Peer 104 was added, and leads.
pub fn new_members_are_heard() -> Check {
    let mut store = Setup::new(3).follower()?;
    let from = Peer::voter(104, 4);
    story::note("peer 104, which was added, leads term 9, and says so".to_owned());
    let heartbeat = store.envelope(msg::heartbeat(from.id, ME, 9, 5));
    store.receives(RaftMessage { from_peer: Some(from), region_epoch: members(2), ..heartbeat });
    store.runs()?;
    let leader = store.status().map(|status| (status.raft.leader_id, status.raft.term));
    ensure!(UNKNOWN, leader == Some((104, 9)), "leader and term are {leader:?}");
    let answers = store.posts();
    let to = answers.iter().find_map(|sent| sent.to_peer);
    ensure!(UNKNOWN, to == Some(from), "its answer goes to {to:?}");
    Ok(())
}

/// Peer 102 leads, and has not applied the last change itself: this peer has.
pub fn members_that_are_behind_are_heard() -> Check {
    let mut store = Setup::new(3).follower()?;
    let added = change_entry(6, 6, &change_peer(AddNode, Peer::voter(104, 4)));
    store.is_sent(6, (5, 5), &[added], 6);
    store.runs()?;
    // Its envelopes speak of the first members.
    store.is_sent(6, (6, 6), &[put_entry(7, 6, "a", "1")], 7);
    store.runs()?;
    let last = store.last_index();
    ensure!(
        UNKNOWN,
        last == 7,
        "the leader, a member, knows older members; it has sent entry 7, and the log ends at {last}"
    );
    Ok(())
}

const REVIVED: Promise = Promise::new(
    "3b-regions.md#strangers",
    "a tombstone says which peer is gone, and as of which members: who speaks to it, or of earlier ones, does not bring it back",
    "a peer comes back that has forgotten whom it has voted for, and what it has acknowledged",
);

/// A leader's first words to a new peer come late, and then those to the next one: where a peer was removed by its log, and where it
/// was told.
pub fn late_words_revive_nobody() -> Check {
    for (is_told, since, next) in [(false, 2, 3), (true, 9, 9)] {
        let mut store = Setup::new(3).follower()?;
        if is_told {
            let word = store.envelope(msg::heartbeat(TWO, ME, 6, 5));
            store.receives(RaftMessage {
                is_tombstone: true,
                message: None,
                region_epoch: members(since),
                ..word
            });
        } else {
            let removal = change_entry(6, 6, &change_peer(RemoveNode, Peer::voter(ME, 1)));
            store.is_sent(6, (5, 5), &[removal], 6);
        }
        store.runs()?;
        for (id, conf_ver, comes) in [(ME, since - 1, false), (ME, since, false), (201, next, true)] {
            story::note(format!("peer {TWO} speaks to peer {id} on this store, as of conf_ver {conf_ver}"));
            let to = Some(Peer::voter(id, 1));
            let first_words = store.envelope(msg::heartbeat(TWO, id, 6, 0));
            store.receives(RaftMessage { to_peer: to, region_epoch: members(conf_ver), ..first_words });
            store.runs()?;
            let is_there = !store.regions().is_empty();
            ensure!(
                REVIVED,
                is_there == comes,
                "peer {ME} is gone as of conf_ver {since}; peer {id} has come to life: {is_there}"
            );
        }
    }
    Ok(())
}
