//! Members come and go: from the command to the region that is kept.

use kv::engine::Cf;
use kv::raftstore::context::{Commands as _, StoreEvent};
use prost::Message as _;
use proto::eraftpb::ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
use proto::eraftpb::{ConfChange, EntryType, MessageType};
use proto::metapb::{Peer, Region};
use proto::raft_cmdpb::{AdminCmdType, AdminResponse, RaftCmdRequest};
use proto::raft_serverpb::PeerState;
use raft_tests::unit::msg;

use crate::unit::fixture::power::Tail;
use crate::unit::fixture::store::{Setup, Store};
use crate::unit::fixture::words::{
    INIT, ME, REGION, THREE, TWO, change_entry, change_peer, command, data, describe, describe_region,
    error_of, log, put, put_entry, region, region_on,
};
use crate::unit::p2b::propose::refused;
use crate::unit::{Check, Promise, ensure};

/// A peer that is to come.
const FOUR: Peer = Peer::voter(104, 4);

/// The region of all scenes after it has come.
fn region_with_four() -> Region {
    let mut changed = region(3);
    changed.peers.push(FOUR);
    changed.region_epoch.get_or_insert_default().conf_ver += 1;
    changed
}

const ITS_KIND: Promise = Promise::new(
    "3b-regions.md#members",
    "a membership change enters the log as one that Raft knows: an entry of type EntryConfChange, a ConfChange with kind and Raft id, \
     and the command, as it came, in its context",
    "Raft lets two changes through at once, or nobody finds the command when the entry is applied",
);

/// Looks into the entries of all kinds of changes.
pub fn change_has_an_entry_of_its_kind() -> Check {
    let learner = |id| Peer::learner(id, FOUR.store_id);
    for (kind, peer) in [
        (AddNode, FOUR),
        (AddLearnerNode, learner(FOUR.id)),
        // The next id is a voter's.
        (AddLearnerNode, learner(ME - 1)),
        (RemoveNode, region(3).peers[2]),
    ] {
        let mut store = Setup::new(3).serving()?;
        let request = change_peer(kind, peer);
        let ask = store.is_asked(request.clone());
        store.runs()?;
        let log = log(&store.disks.raft.image());
        let Some(last) = log.last() else { return Err(ITS_KIND.broken("the log is empty".to_owned())) };
        ensure!(
            ITS_KIND,
            last.entry_type() == EntryType::EntryConfChange,
            "the entry is of type {:?}",
            last.entry_type()
        );
        let change = ConfChange::decode(&last.data[..])
            .map_err(|error| ITS_KIND.broken(format!("the entry holds no ConfChange: {error}")))?;
        let named = (change.change_type(), change.node_id);
        ensure!(ITS_KIND, named == (kind, peer.id), "{kind:?} of peer {}; the entry says {named:?}", peer.id);
        let inside = RaftCmdRequest::decode(&change.context[..]);
        ensure!(ITS_KIND, inside == Ok(request), "in its context is {inside:?}");
        let early = ask.answer();
        ensure!(ITS_KIND, early.is_none(), "nobody holds it yet, and the client heard {}", ask.describe());
    }
    Ok(())
}

const ANSWERED: Promise = Promise::new(
    "3b-regions.md#members",
    "every membership change is answered once: a refusal at once, without an entry; a success when it is applied",
    "the scheduler waits for its timeout, and then asks again for what is done already",
);

/// What is refused for its members, and for another change that is on its way.
pub fn refused_changes_are_answered() -> Check {
    let mut store = Setup::new(3).serving()?;
    for (change_type, peer) in [
        (AddNode, Peer::voter(TWO, 2)),
        (AddNode, Peer::voter(104, 2)),
        (RemoveNode, FOUR),
        (RemoveNode, Peer::voter(TWO, 3)),
    ] {
        refused(&mut store, &ANSWERED, change_peer(change_type, peer))?;
    }
    let first = store.is_asked(change_peer(AddNode, FOUR));
    store.runs()?;
    let response = refused(&mut store, &ANSWERED, change_peer(AddNode, Peer::voter(105, 5)))?;
    let is_busy = error_of(&response).is_some_and(|error| error.server_is_busy.is_some());
    ensure!(
        ANSWERED,
        is_busy,
        "another change is on its way: the client is to come back later, and heard {}",
        describe(&response)
    );
    store.replicates()?;
    ensure!(
        ANSWERED,
        first.succeeded(),
        "the first change is committed; its client heard {}",
        first.describe()
    );
    a_leader_of_two_hands_over_first()?;
    most_must_keep_up()?;
    learners_catch_up_before_they_vote()
}

/// It is asked to remove itself, also with a learner beside the two; then another one of two is asked to remove the other.
fn a_leader_of_two_hands_over_first() -> Check {
    for peers in [2, 3] {
        let mut setup = Setup::new(peers);
        let others = setup.region.peers.iter_mut().skip(2);
        others.for_each(|peer| *peer = Peer::learner(peer.id, peer.store_id));
        let mut store = setup.serving()?;
        store.sends();
        let response = refused(&mut store, &ANSWERED, change_peer(RemoveNode, Peer::voter(ME, 1)))?;
        let is_busy = error_of(&response).is_some_and(|error| error.server_is_busy.is_some());
        let sent = store.sends();
        let heirs: Vec<u64> =
            msg::of_kind(&sent, MessageType::MsgTimeoutNow).iter().map(|message| message.to).collect();
        ensure!(
            ANSWERED,
            is_busy && heirs.first() == Some(&TWO),
            "a leader cannot leave one other voter alone, and hands over to it first; the client heard {}, and told to campaign were \
             {heirs:?}",
            describe(&response)
        );
    }
    let mut store = Setup::new(2).serving()?;
    let ask = store.is_asked(change_peer(RemoveNode, Peer::voter(TWO, 2)));
    store.replicates()?;
    ensure!(ANSWERED, ask.succeeded(), "a leader can go on alone; the client heard {}", ask.describe());
    Ok(())
}

const KEEPS_UP: Promise = Promise::new(
    "3b-regions.md#members",
    "a change is refused for now if no majority of the new members would have what the log does not hold any more; only who is alone may \
     always get a second member",
    "the region commits nothing until a snapshot has arrived; and if its leader fails before that, never again",
);

/// Peer 102 is to go, while 103 has not said what it holds, and when it has: just enough. Then a region of one is to grow.
fn most_must_keep_up() -> Check {
    let mut store = Setup::new(3).leader()?;
    store.replicates_to(&[TWO])?;
    let removal = change_peer(RemoveNode, Peer::voter(TWO, 2));
    let response = refused(&mut store, &KEEPS_UP, removal.clone())?;
    let is_busy = error_of(&response).is_some_and(|error| error.server_is_busy.is_some());
    ensure!(
        KEEPS_UP,
        is_busy,
        "{TWO} is to go, and {THREE} may hold nothing: the client is to come back later, and heard {}",
        describe(&response)
    );
    store.hears(msg::append_ok(THREE, ME, store.term(), INIT));
    store.runs()?;
    let ask = store.is_asked(removal);
    store.replicates()?;
    ensure!(
        KEEPS_UP,
        ask.succeeded(),
        "{TWO} is to go, and {THREE} needs nothing but what is in the log; the client heard {}",
        ask.describe()
    );
    let mut store = Setup::new(1).serving()?;
    let ask = store.is_asked(change_peer(AddNode, Peer::voter(TWO, 2)));
    store.runs()?;
    ensure!(KEEPS_UP, ask.succeeded(), "{ME} is alone, and {TWO} is to come; it heard {}", ask.describe());
    Ok(())
}

const CATCHES_UP: Promise = Promise::new(
    "3b-regions.md#members",
    "a learner that is far behind gets no vote for now; other changes do not wait for it",
    "the majority grows by one who cannot answer yet, and the next failure stops the region",
);

/// Learner 104 has missed a write that the voters applied some ticks ago.
fn learners_catch_up_before_they_vote() -> Check {
    let learner = Peer::learner(FOUR.id, FOUR.store_id);
    let behind = || -> Check<Store> {
        let mut setup = Setup::new(4);
        setup.region.peers[3] = learner;
        setup.config.raft_log_gc_ticks = 1;
        let mut store = setup.serving()?;
        store.is_asked(command(&[put("a", "1")]));
        for _ in 0..3 {
            store.ticks(1)?;
            store.replicates_to(&[TWO, THREE])?;
        }
        Ok(store)
    };
    for (kind, peer) in [(RemoveNode, learner), (AddNode, Peer::voter(105, 5))] {
        let mut store = behind()?;
        let ask = store.is_asked(change_peer(kind, peer));
        store.replicates_to(&[TWO, THREE])?;
        ensure!(CATCHES_UP, ask.succeeded(), "{kind:?} of {}; the client heard {}", peer.id, ask.describe());
    }
    let mut store = behind()?;
    refused(&mut store, &CATCHES_UP, change_peer(AddNode, FOUR))?;
    store.hears(msg::append_ok(FOUR.id, ME, store.term(), store.last_index()));
    store.runs()?;
    let ask = store.is_asked(change_peer(AddNode, FOUR));
    store.replicates()?;
    ensure!(
        CATCHES_UP,
        ask.succeeded(),
        "104 has caught up, and is to vote; the client heard {}",
        ask.describe()
    );
    Ok(())
}

const KNOWN: Promise = Promise::new(
    "3b-regions.md#members",
    "once a change is applied, everybody knows the new region: the client that asked for it, the disk, durably, this store, and who comes \
     with old members",
    "after a power cut a peer is a member that was removed, or the store sends clients away from the right region",
);

/// The answer, the disk after a power cut, the store's own map, and a client that is late.
pub fn everybody_knows_the_new_region() -> Check {
    let mut store = Setup::new(3).serving()?;
    let ask = store.is_asked(change_peer(AddNode, FOUR));
    store.replicates()?;
    let answer = ask.response().and_then(|response| response.admin_response);
    let kind = answer.as_ref().map(AdminResponse::cmd_type);
    ensure!(KNOWN, kind == Some(AdminCmdType::ChangePeer), "the answer is one to a command of type {kind:?}");
    let told = answer.and_then(|answer| answer.change_peer).and_then(|change| change.region);
    is_with_four("the client was told", told)?;
    let safe = region_on(&store.disks.kv.safe_image(), REGION);
    is_with_four("after a power cut kvdb would hold", safe.map(|(_, region)| region))?;
    let known = store.call(|store| store.local_reader().writable_region(REGION, None)).ok().flatten();
    is_with_four("the store knows", known.map(|region| Region::clone(&region)))?;
    let late = refused(&mut store, &KNOWN, change_peer(AddNode, Peer::voter(105, 5)))?;
    let late = error_of(&late).and_then(|error| error.epoch_not_match.clone());
    is_with_four(
        "who knows old members was told",
        late.and_then(|told| told.current_regions.first().cloned()),
    )
}

fn is_with_four(who: &str, told: Option<Region>) -> Check {
    let Some(mut told) = told else { return Err(KNOWN.broken(format!("{who}: nothing of the region"))) };
    told.peers.sort_by_key(|peer| peer.id);
    let expected = region_with_four();
    ensure!(
        KNOWN,
        told == expected,
        "{who}: {}; it is {}",
        describe_region(&told),
        describe_region(&expected)
    );
    Ok(())
}

const COUNTED: Promise = Promise::new(
    "3b-regions.md#members",
    "Raft counts the new members once the change is applied, and its messages find them",
    "a majority of the old members commits what a majority of the new ones has never heard of",
);

/// Three members become four, and one store is not enough any more.
pub fn new_members_count() -> Check {
    let mut store = Setup::new(3).serving()?;
    store.is_asked(change_peer(AddNode, FOUR));
    store.replicates()?;
    store.posts();
    store.is_asked(command(&[put("a", "1")]));
    // Entries may wait for an answer; then there are heartbeats.
    store.ticks(3)?;
    let to_four = store.posts().into_iter().filter_map(|sent| sent.to_peer).find(|peer| peer.id == FOUR.id);
    ensure!(
        COUNTED,
        to_four == Some(FOUR),
        "a value is put: of its messages one goes to {to_four:?}, not to 104@4"
    );
    let second = store.is_asked(command(&[put("a", "2")]));
    store.replicates_to(&[TWO])?;
    ensure!(
        COUNTED,
        second.answer().is_none(),
        "two of four members hold a value; the client heard {}",
        second.describe()
    );
    let third = store.is_asked(command(&[put("a", "3")]));
    // What got lost may be sent again only when a heartbeat is answered.
    store.ticks(3)?;
    store.replicates()?;
    ensure!(
        COUNTED,
        second.succeeded() && third.succeeded(),
        "three of four do; the clients heard {} and {}",
        second.describe(),
        third.describe()
    );
    Ok(())
}

/// Four members become three, and one store is enough.
pub fn removed_members_do_not_count() -> Check {
    let mut store = Setup::new(4).serving()?;
    let first = store.is_asked(command(&[put("a", "1")]));
    store.replicates_to(&[TWO])?;
    ensure!(
        COUNTED,
        first.answer().is_none(),
        "two of four hold a value; the client heard {}",
        first.describe()
    );
    let removal = store.is_asked(change_peer(RemoveNode, FOUR));
    store.ticks(3)?;
    store.replicates()?;
    ensure!(COUNTED, removal.succeeded(), "peer 104 is to go; the client heard {}", removal.describe());
    let second = store.is_asked(command(&[put("a", "2")]));
    store.replicates_to(&[TWO])?;
    ensure!(COUNTED, second.succeeded(), "two of three hold a value; the client heard {}", second.describe());
    Ok(())
}

const NOT_THERE: Promise = Promise::new(
    "3b-regions.md#members",
    "no client is sent to a peer that was removed",
    "it goes from a store that knows nothing of the region to one that sends it back",
);

/// The leader is removed, and this follower has applied it before there is a new one.
pub fn nobody_is_sent_to_a_removed_peer() -> Check {
    let mut store = Setup::new(3).follower()?;
    let removal = change_entry(6, 6, &change_peer(RemoveNode, Peer::voter(TWO, 2)));
    store.is_sent(6, (5, 5), &[removal], 6);
    store.runs()?;
    let response = refused(&mut store, &NOT_THERE, command(&[put("a", "1")]))?;
    let leader = error_of(&response).and_then(|error| error.not_leader).and_then(|told| told.leader);
    ensure!(
        NOT_THERE,
        leader.is_none_or(|leader| leader.id != TWO),
        "peer {TWO} has left the region; the client was sent to {leader:?}"
    );
    Ok(())
}

const TOO_LATE: Promise = Promise::new(
    "3b-regions.md#members",
    "a change that was proposed for other members than there are now changes nothing",
    "two schedulers, or one that asks twice, make a region of members that nobody wanted",
);

/// Two changes in the log, both meant for the first three members.
pub fn change_for_other_members_changes_nothing() -> Check {
    let mut store = Setup::new(3).follower()?;
    let five = Peer::voter(105, 5);
    let log = [
        change_entry(6, 6, &change_peer(AddNode, FOUR)),
        change_entry(7, 6, &change_peer(AddNode, five)),
        put_entry(8, 6, "a", "1"),
    ];
    store.is_sent(6, (5, 5), &log, 8);
    store.runs()?;
    let now = region_on(&store.data(), REGION).map(|(_, region)| region).unwrap_or_default();
    let is_alone = now.peers.len() == 4 && now.peers.contains(&FOUR);
    ensure!(
        TOO_LATE,
        is_alone && now.region_epoch == region_with_four().region_epoch,
        "104 was added, and then 105 by somebody who did not know; the region is {}",
        describe_region(&now)
    );
    let put = data(&store.data(), Cf::Default);
    ensure!(TOO_LATE, put.contains_key("a"), "the entry behind them was not applied");
    Ok(())
}

const GONE: Promise = Promise::new(
    "3b-regions.md#members",
    "a peer that has applied its own removal ends: its log, its states and its data go, a tombstone stays, and it does not come back",
    "a ghost campaigns for ever, or a later peer of the region finds what it has left",
);

fn is_gone(store: &Store, when: &str) -> Check {
    let state = region_on(&store.data(), REGION).map(|(state, _)| state);
    ensure!(GONE, state == Some(PeerState::Tombstone), "{when}, kvdb says that the region is {state:?}");
    ensure!(GONE, store.regions().is_empty(), "{when}, it still has peers of {:?}", store.regions());
    let (log, data) = (log(&store.disks.raft.image()), data(&store.data(), Cf::Default));
    ensure!(GONE, log.is_empty(), "{when}, raftdb still holds {} entries", log.len());
    ensure!(GONE, data.is_empty(), "{when}, kvdb still holds the keys {:?}", data.keys());
    Ok(())
}

/// Its removal comes between two writes.
pub fn removed_peer_ends() -> Check {
    let mut store = Setup::new(3).follower()?;
    let removal = change_entry(7, 6, &change_peer(RemoveNode, Peer::voter(ME, 1)));
    store.is_sent(6, (5, 5), &[put_entry(6, 6, "a", "1"), removal, put_entry(8, 6, "b", "2")], 8);
    store.runs()?;
    is_gone(&store, &format!("peer {ME} was removed"))?;
    let told = store.events();
    let destroyed = told.iter().any(|event| matches!(event, StoreEvent::PeerDestroyed { .. }));
    ensure!(GONE, destroyed, "nobody was told");
    let mut reborn = store.restarts(Tail::Lost, Tail::Lost)?;
    reborn.ticks(30)?;
    is_gone(&reborn, "after a restart")?;
    ensure!(GONE, reborn.sends().is_empty(), "after a restart it speaks");
    Ok(())
}

/// A learner gets to vote: the others hold as much as before, and its vote counts.
pub fn learner_counts_once_it_votes() -> Check {
    let mut setup = Setup::new(3);
    setup.region.peers[2] = Peer::learner(THREE, 3);
    let mut store = setup.serving()?;
    let before = store.is_asked(command(&[put("a", "1")]));
    store.replicates_to(&[THREE])?;
    ensure!(
        COUNTED,
        before.answer().is_none(),
        "one of two voters holds a value; the client heard {}",
        before.describe()
    );
    let promotion = store.is_asked(change_peer(AddNode, Peer::voter(THREE, 3)));
    store.ticks(3)?;
    store.replicates()?;
    ensure!(
        COUNTED,
        promotion.succeeded(),
        "the learner is to vote; the client heard {}",
        promotion.describe()
    );
    let after = store.is_asked(command(&[put("a", "2")]));
    store.replicates_to(&[THREE])?;
    ensure!(
        COUNTED,
        after.succeeded(),
        "two of three voters hold a value; the client heard {}",
        after.describe()
    );
    Ok(())
}

/// A follower applies the change, hears nothing more, and campaigns.
pub fn new_members_are_asked_for_votes() -> Check {
    let mut store = Setup::new(3).follower()?;
    store.is_sent(6, (5, 5), &[change_entry(6, 6, &change_peer(AddNode, FOUR))], 6);
    store.runs()?;
    store.ticks(40)?;
    let asked: Vec<u64> =
        store.posts().into_iter().filter_map(|sent| sent.to_peer).map(|peer| peer.id).collect();
    ensure!(COUNTED, asked.contains(&FOUR.id), "peer 104 is a member; asked for their votes were {asked:?}");
    Ok(())
}
