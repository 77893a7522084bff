//! Tests of the message filter, with every combination of the receiver's role, the sender, its epoch, the
//! recipient id and the kind of message.

use proto::eraftpb::Message;
use proto::eraftpb::MessageType::{self, MsgAppend, MsgAppendResponse, MsgHeartbeat, MsgHeartbeatResponse};
use proto::eraftpb::MessageType::{MsgRequestPreVote, MsgRequestVote, MsgTimeoutNow};
use proto::metapb::{Peer, Region, RegionEpoch};
use proto::raft_serverpb::ExtraMessageType::{
    self, MsgHibernateRequest, MsgHibernateResponse, MsgRegionWakeUp,
};
use proto::raft_serverpb::RaftMessage;
use raft_tests::unit::msg;

use super::stale_peers::late_echoes_are_dropped;
use crate::unit::fixture::diff::Diff;
use crate::unit::fixture::remote::{envelope, extra};
use crate::unit::fixture::store::{Setup, Store};
use crate::unit::fixture::words::{INIT, ME, THREE, TWO, describe_region, region};
use crate::unit::{Check, Promise, ensure, story};

/// The epoch of the receiver's region.
const CURRENT_EPOCH: RegionEpoch = epoch(5, 5);
/// The number of ticks without a message after which a leader reports a peer as down.
const DOWN_TICKS: u32 = 3;
const MEMBER: Peer = Peer::voter(TWO, 2);
/// Peers that are not members: on a member's store with a lower and a higher id than that member's, and on a
/// store without a member. The id of the last one equals the id of a member's store.
const NON_MEMBERS: [Peer; 4] =
    [Peer::voter(92, 2), Peer::voter(203, 3), Peer::voter(109, 9), Peer::voter(3, 9)];

const fn epoch(conf_ver: u64, version: u64) -> RegionEpoch {
    RegionEpoch { conf_ver, version }
}

/// The role of the peer under test.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Receiver {
    Leader,
    Follower,
    Learner,
}

const RECEIVERS: [Receiver; 3] = [Receiver::Leader, Receiver::Follower, Receiver::Learner];

/// The content of a message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Content {
    Raft(MessageType),
    Hibernation(ExtraMessageType),
    Tombstone,
}

/// The messages that ask for a vote come first, because the later ones make the sender the leader.
const CONTENTS: [Content; 10] = [
    Content::Raft(MsgRequestPreVote),
    Content::Raft(MsgRequestVote),
    Content::Hibernation(MsgHibernateRequest),
    Content::Hibernation(MsgHibernateResponse),
    Content::Hibernation(MsgRegionWakeUp),
    Content::Raft(MsgAppendResponse),
    Content::Raft(MsgHeartbeatResponse),
    Content::Raft(MsgHeartbeat),
    Content::Raft(MsgAppend),
    Content::Raft(MsgTimeoutNow),
];

/// A store with hibernation turned on, whose peer has the epoch [`CURRENT_EPOCH`].
struct Fixture {
    store: Store,
    receiver: Receiver,
    region: Region,
}

impl Fixture {
    fn start(receiver: Receiver) -> Check<Fixture> {
        let mut region = Region { region_epoch: Some(CURRENT_EPOCH), ..region(4) };
        region.peers[3] = Peer::learner(104, 4);
        if receiver == Receiver::Learner {
            region.peers[0] = Peer::learner(ME, 1);
        }
        let mut setup = Setup::new(4);
        (setup.region, setup.config.hibernate_ticks) = (region.clone(), 2);
        setup.config.peer_down_ticks = DOWN_TICKS;
        let store = if receiver == Receiver::Leader { setup.start_as_leader()? } else { setup.follower()? };
        Ok(Fixture { store, receiver, region })
    }

    /// Delivers a message to the peer id `to`, and returns the messages that the store then sends. A Raft
    /// message has a higher term than the receiver. The event log shows only this message.
    fn deliver(
        &mut self,
        (from, epoch): (Peer, RegionEpoch),
        to: u64,
        content: Content,
    ) -> Check<Vec<RaftMessage>> {
        self.store.take_envelopes();
        let (term, last) = (self.store.term(), self.store.last_index());
        story::forget();
        story::note(format!(
            "peer {ME} is in term {term}, and began as a {:?} of {}",
            self.receiver,
            describe_region(&self.region)
        ));
        story::note(format!(
            "peer {} on store {}, with {epoch:?}, sends {content:?} to peer {to}",
            from.id, from.store_id
        ));
        let region = Region { region_epoch: Some(epoch), ..self.region.clone() };
        let mut message = envelope(&region, from, Peer::voter(to, 1));
        match content {
            Content::Raft(kind) => {
                let empty = msg::message(kind, from.id, to, term + 1);
                let has_position = matches!(kind, MsgAppend | MsgRequestVote | MsgRequestPreVote);
                message.message =
                    Some(if has_position { Message { index: INIT, log_term: INIT, ..empty } } else { empty });
            }
            Content::Hibernation(kind) => message.extra_msg = extra(kind, last),
            Content::Tombstone => message.is_tombstone = true,
        }
        self.store.deliver_envelope(message);
        self.store.run_until_idle()?;
        Ok(self.store.take_envelopes())
    }

    /// Returns whether the peer under test still exists.
    fn is_alive(&self) -> bool {
        self.store.status().is_some_and(|status| status.peer.id == ME)
    }

    fn term_and_leader(&self) -> Option<(u64, u64)> {
        self.store.status().map(|status| (status.raft.term, status.raft.leader_id))
    }
}

/// Returns the peer id, the store id and the `conf_ver` of each tombstone message in `sent`.
fn tombstone_messages(sent: &[RaftMessage]) -> Vec<(u64, u64, u64)> {
    let fields =
        |sent: &RaftMessage| Some((sent.to_peer?.id, sent.to_peer?.store_id, sent.region_epoch?.conf_ver));
    sent.iter().filter(|sent| sent.is_tombstone).filter_map(fields).collect()
}

fn count_messages_to(sent: &[RaftMessage], id: u64) -> usize {
    sent.iter().filter(|sent| sent.to_peer.is_some_and(|peer| peer.id == id)).count()
}

/// Tests the message filter on a leader, a follower, a learner and an uninitialized peer.
pub fn messages_are_filtered_by_peer_id() -> Check {
    for receiver in RECEIVERS {
        check_stale_senders(receiver)?;
        check_accepted_senders(receiver)?;
        check_recipients(receiver)?;
        check_tombstones(receiver)?;
    }
    check_recipient_role_is_ignored()?;
    check_uninitialized_receiver()?;
    check_hibernation()
}

/// > A sender is a stale peer if its epoch is older than ours and it is not in our list of peers. None of its
/// > messages may reach Raft.
///
/// > If a stale peer asks for a vote or a pre-vote, reply with a tombstone message, which carries our epoch
/// > and says that the peer has been removed. Followers do this as well as leaders.
///
/// > Look the sender up by its peer id, because its store may hold an earlier or a later peer of the region
/// > than the one in our list.
const STALE_SENDER: Promise = Promise::new(
    "3b-regions.md#strangers",
    "a sender is stale if its epoch is older and its peer id is not in the region, even if its store has a \
     member. None of its messages reach Raft, and the only reply is a tombstone message",
    "a peer that was replaced on its store would depose the leader, and would never be destroyed",
);

fn check_stale_senders(receiver: Receiver) -> Check {
    // If messages other than vote requests are never filtered, `late_echoes_are_dropped` reports that.
    let contents = if late_echoes_are_dropped().is_ok() { &CONTENTS[..] } else { &CONTENTS[..2] };
    let mut fixture = Fixture::start(receiver)?;
    let before = fixture.term_and_leader();
    for sender in
        NON_MEMBERS.into_iter().flat_map(|from| [epoch(4, 5), epoch(1, 1)].map(|epoch| (from, epoch)))
    {
        for &content in contents {
            let sent = fixture.deliver(sender, ME, content)?;
            // `removed_peer_is_told` checks that a vote request gets a reply.
            let replies = !tombstone_messages(&sent).is_empty();
            let expected =
                Vec::from_iter(replies.then_some((sender.0.id, sender.0.store_id, CURRENT_EPOCH.conf_ver)));
            let mut diff = Diff::default();
            diff.value("the receiver's (term, leader)", before, fixture.term_and_leader());
            diff.value("the number of replies", expected.len(), count_messages_to(&sent, sender.0.id));
            diff.value(
                "the tombstone messages, as (peer, store, conf_ver)",
                expected,
                tombstone_messages(&sent),
            );
            diff.check(&STALE_SENDER)?;
        }
    }
    Ok(())
}

/// > A sender is a stale peer if its epoch is older than ours and it is not in our list of peers.
///
/// > Messages from all other senders are accepted.
///
/// > Look the sender up by its peer id, because its store may hold an earlier or a later peer of the region
/// > than the one in our list.
const ACCEPTED_SENDER: Promise = Promise::new(
    "3b-regions.md#strangers",
    "a message is accepted if its sender is a member, or if the sender's epoch is not older, even if the \
     region has another peer on the sender's store",
    "a lagging peer would ignore the new leader, or tell a member to destroy itself",
);

fn check_accepted_senders(receiver: Receiver) -> Check {
    let epochs = [CURRENT_EPOCH, epoch(7, 5), epoch(7, 8), epoch(4, 5), epoch(5, 4), epoch(1, 1)];
    // Peer 104 may have been promoted without the receiver knowing.
    let members =
        [MEMBER, Peer::voter(104, 4)].into_iter().flat_map(|from| epochs.map(|epoch| (from, epoch)));
    // A new peer has a higher id than the members.
    let added = NON_MEMBERS[1..3].iter().flat_map(|from| epochs[..3].iter().map(|epoch| (*from, *epoch)));
    for sender in members.chain(added) {
        let mut fixture = Fixture::start(receiver)?;
        for content in CONTENTS.into_iter().filter(|content| *content != Content::Raft(MsgTimeoutNow)) {
            let term = fixture.store.term();
            let sent = fixture.deliver(sender, ME, content)?;
            let mut diff = Diff::default();
            diff.value("whether the receiver still exists", true, fixture.is_alive());
            diff.value(
                "the tombstone messages, as (peer, store, conf_ver)",
                Vec::new(),
                tombstone_messages(&sent),
            );
            if matches!(content, Content::Raft(MsgHeartbeat | MsgAppend)) {
                diff.value(
                    "the receiver's (term, leader)",
                    Some((term + 1, sender.0.id)),
                    fixture.term_and_leader(),
                );
            }
            diff.check(&ACCEPTED_SENDER)?;
        }
    }
    Ok(())
}

/// > A message for a lower id was meant for an earlier peer of the region on this store, and is dropped. A
/// > message for a higher id proves that this peer has been replaced, so this peer destroys itself to make
/// > way for the new one.
const RECIPIENT: Promise = Promise::new(
    "3b-regions.md#strangers",
    "a message of any kind for a lower peer id is dropped, and one for a higher id destroys the current \
     peer, whatever that peer's role is",
    "a peer would act on a message for another peer, or would keep its successor off the store",
);

fn check_recipients(receiver: Receiver) -> Check {
    let mut reused = Fixture::start(receiver)?;
    let before = reused.term_and_leader();
    for sender in [MEMBER, NON_MEMBERS[1]].map(|from| (from, epoch(7, 5))) {
        for content in CONTENTS.into_iter().chain([Content::Tombstone]) {
            let sent = reused.deliver(sender, ME - 10, content)?;
            let mut diff = Diff::default();
            diff.value("the receiver's (term, leader)", before, reused.term_and_leader());
            diff.value("the number of replies", 0, count_messages_to(&sent, sender.0.id));
            diff.check(&RECIPIENT)?;
        }
        let raft = [MsgRequestVote, MsgHeartbeat, MsgAppend].map(Content::Raft);
        for content in raft.into_iter().chain([Content::Hibernation(MsgHibernateRequest), Content::Tombstone])
        {
            let mut replaced = Fixture::start(receiver)?;
            replaced.deliver(sender, ME + 100, content)?;
            let mut diff = Diff::default();
            diff.value(format_args!("whether peer {ME} still exists"), false, replaced.is_alive());
            diff.check(&RECIPIENT)?;
        }
    }
    Ok(())
}

/// > Only the id counts: a sender may still take a promoted peer for a learner.
const RECIPIENT_BY_ID: Promise = Promise::new(
    "3b-regions.md#strangers",
    "the recipient of a message is identified by its peer id, whatever role the sender believes it to have",
    "a promoted learner would ignore a leader that has not applied the promotion yet, or destroy itself",
);

/// Checks that a voter accepts a heartbeat from a member that still takes it for a learner.
fn check_recipient_role_is_ignored() -> Check {
    let mut fixture = Fixture::start(Receiver::Follower)?;
    let term = fixture.store.term() + 1;
    story::note(format!(
        "peer {TWO}, the leader of term {term}, has not applied the promotion of peer {ME}, and addresses a \
         heartbeat to it as a learner"
    ));
    let before_promotion = Region { region_epoch: Some(epoch(4, 5)), ..fixture.region.clone() };
    let message = Some(msg::heartbeat(TWO, ME, term, 0));
    fixture.store.deliver_envelope(RaftMessage {
        message,
        ..envelope(&before_promotion, MEMBER, Peer::learner(ME, 1))
    });
    fixture.store.run_until_idle()?;
    let mut diff = Diff::default();
    diff.value("whether the receiver still exists", true, fixture.is_alive());
    diff.value("the receiver's (term, leader)", Some((term, TWO)), fixture.term_and_leader());
    diff.check(&RECIPIENT_BY_ID)
}

/// > An uninitialized peer accepts vote requests too, because the region may need its vote to elect the
/// > leader that will send it a snapshot.
const UNINITIALIZED: Promise = Promise::new(
    "3b-regions.md#strangers",
    "an uninitialized peer accepts vote requests, because their senders are not stale",
    "a region that needs the new peer's vote could not elect the leader that would send it a snapshot",
);

/// Checks that a vote request reaches the Raft core of an uninitialized peer. The candidate retries, because
/// a peer may ignore vote requests for one election timeout after it starts.
fn check_uninitialized_receiver() -> Check {
    const RETRIES: u64 = 3;
    let mut setup = Setup::new(3);
    setup.is_empty = true;
    let election_ticks = setup.config.raft_election_timeout_ticks;
    let mut store = setup.start()?;
    for term in 6..6 + RETRIES {
        store.deliver(msg::vote(TWO, ME, term, msg::at(INIT, INIT)));
        store.run_until_idle()?;
        store.run_ticks(election_ticks)?;
    }
    let has_responded = count_messages_to(&store.take_envelopes(), TWO) > 0;
    ensure!(
        UNINITIALIZED,
        has_responded || store.term() >= 6,
        "the uninitialized peer {ME} received {RETRIES} vote requests, but has neither responded nor adopted \
         their term"
    );
    Ok(())
}

/// > A peer that receives a tombstone message destroys itself only if the message has a higher `conf_ver`
/// > than its own.
///
/// > It does not matter whether the receiver knows the sender.
///
/// > This peer starts to destroy itself if the message proves that it has been removed or replaced.
const TOMBSTONE_DESTROYS: Promise = Promise::new(
    "3b-regions.md#strangers, kv::raftstore::operation::step::Peer::concerns_me",
    "a tombstone message destroys a peer exactly if its conf_ver is higher than the peer's own. The version, \
     the sender and the receiver's role do not matter",
    "an old message would destroy a member, or a removed leader would keep its data forever",
);

fn check_tombstones(receiver: Receiver) -> Check {
    for from in [Peer::voter(THREE, 3), NON_MEMBERS[1], NON_MEMBERS[2]] {
        let mut fixture = Fixture::start(receiver)?;
        for epoch in [epoch(4, 5), CURRENT_EPOCH, epoch(5, 8), epoch(6, 5)] {
            let sent = fixture.deliver((from, epoch), ME, Content::Tombstone)?;
            let mut diff = Diff::default();
            diff.value(
                format_args!("whether peer {ME} still exists"),
                epoch.conf_ver <= CURRENT_EPOCH.conf_ver,
                fixture.is_alive(),
            );
            diff.value(
                "the tombstone messages, as (peer, store, conf_ver)",
                Vec::new(),
                tombstone_messages(&sent),
            );
            diff.check(&TOMBSTONE_DESTROYS)?;
        }
    }
    Ok(())
}

/// > Messages from all other senders are accepted.
///
/// > The sender of a hibernation or wake-up message is not checked.
const HIBERNATION: Promise = Promise::new(
    "3b-regions.md#strangers, kv::raftstore::operation::step::Peer::concerns_me",
    "a hibernation message that is addressed to this peer is processed",
    "idle regions would never stop their heartbeats",
);

fn check_hibernation() -> Check {
    for receiver in [Receiver::Follower, Receiver::Learner] {
        let request = Content::Hibernation(MsgHibernateRequest);
        let sent = Fixture::start(receiver)?.deliver((MEMBER, CURRENT_EPOCH), ME, request)?;
        let replies = sent.iter().filter_map(|sent| Some(sent.extra_msg?.r#type())).collect();
        let mut diff = Diff::default();
        diff.value("the idle peer's replies", vec![MsgHibernateResponse], replies);
        diff.check(&HIBERNATION)?;
    }
    // Whether a leader hibernates depends on its Raft core. But every message that it processes shows that
    // the sender is up.
    for kind in [MsgHibernateResponse, MsgRegionWakeUp] {
        let mut fixture = Fixture::start(Receiver::Leader)?;
        for _ in 0..2 * DOWN_TICKS {
            fixture.deliver((MEMBER, CURRENT_EPOCH), ME, Content::Hibernation(kind))?;
            fixture.store.run_ticks(1)?;
        }
        story::note(format!("peer {TWO} has sent such a message at each of {} ticks", 2 * DOWN_TICKS));
        let is_down = fixture.store.status().is_some_and(|status| status.down.contains(&TWO));
        let mut diff = Diff::default();
        diff.value(format_args!("whether the leader reports peer {TWO} as down"), false, is_down);
        diff.check(&HIBERNATION)?;
    }
    Ok(())
}
