//! Tests of membership changes, from the proposal to the persisted region.

use kv::engine::Cf;
use kv::raftstore::context::Commands as _;
use prost::Message as _;
use proto::eraftpb::ConfChangeType::{AddLearnerNode, AddNode, RemoveNode};
use proto::eraftpb::{ConfChange, EntryType};
use proto::metapb::{Peer, Region};
use proto::raft_cmdpb::RaftCmdRequest;
use proto::raft_serverpb::PeerState;
use raft_tests::unit::msg;

use super::errors::must_wait;
use super::identity::check_invalid_changes_on_a_store;
use super::power_loss::check_power_loss_during_change;
use super::proposals::check_proposal_after_pending_entry;
use crate::unit::fixture::model::region_after;
use crate::unit::fixture::power::Tail;
use crate::unit::fixture::replica::leader_removes_itself;
use crate::unit::fixture::store::{Setup, Store};
use crate::unit::fixture::words::{
    INIT, ME, REGION, THREE, TWO, addressed, change_entry, change_peer, command, data, describe_region,
    entry, log, put, put_entry, region, region_on, transfer_leader,
};
use crate::unit::p2b::errors::{check_rejected_at_once, submit, submit_and_commit};
use crate::unit::{Check, Convention, Promise, advise, ensure, story};

/// The peer that the tests add.
const PEER_104: Peer = Peer::voter(104, 4);

/// Returns the region under test after peer 104 has been added.
fn region_with_peer_104() -> Region {
    region_after(&region(3), AddNode, PEER_104).expect("the change is valid")
}

/// > The entry must be a `ConfChange`, so that Raft recognizes it as a membership change. It carries the type
/// > of the change, the peer's id, and the encoded `command` as its `context`.
const CONF_CHANGE_ENTRY: Promise = Promise::new(
    "kv::raftstore::operation::change_peer::Peer::propose_change_peer",
    "a membership change is proposed as an EntryConfChange entry whose ConfChange holds the change type, \
     the peer id, and the unchanged command as its context",
    "Raft would allow two changes at once, or the command could not be recovered when the entry is applied",
);

pub fn change_has_an_entry_of_its_kind() -> Check {
    let learner = |id| Peer::learner(id, PEER_104.store_id);
    for (kind, peer) in [
        (AddNode, PEER_104),
        (AddLearnerNode, learner(PEER_104.id)),
        // The id just below that of a voter, which exposes off-by-one errors.
        (AddLearnerNode, learner(ME - 1)),
        (RemoveNode, region(3).peers[2]),
    ] {
        let mut store = Setup::new(3).start_as_leader()?;
        let request = change_peer(kind, peer);
        let reply = store.submit(request.clone());
        store.run_until_idle()?;
        let log = log(&store.disks.raft.image());
        let Some(last) = log.last() else {
            return Err(CONF_CHANGE_ENTRY.broken("the log is empty".to_owned()));
        };
        ensure!(
            CONF_CHANGE_ENTRY,
            last.entry_type() == EntryType::EntryConfChange,
            "the entry is of type {:?}",
            last.entry_type()
        );
        let change = ConfChange::decode(&last.data[..])
            .map_err(|error| CONF_CHANGE_ENTRY.broken(format!("the entry holds no ConfChange: {error}")))?;
        let proposed = (change.change_type(), change.node_id);
        ensure!(
            CONF_CHANGE_ENTRY,
            proposed == (kind, peer.id),
            "the command is {kind:?} of peer {}, but the entry holds {proposed:?}",
            peer.id
        );
        let mut embedded = RaftCmdRequest::decode(&change.context[..]);
        // Nothing reads the term of a command once it is in the log.
        embedded.iter_mut().flat_map(|command| &mut command.header).for_each(|header| header.term = 0);
        ensure!(
            CONF_CHANGE_ENTRY,
            embedded == Ok(request),
            "the context of the ConfChange is {embedded:?}, not the command"
        );
        let premature = reply.answer();
        ensure!(
            ONE_RESPONSE,
            premature.is_none(),
            "no follower has the entry yet, but the client got {}",
            reply.describe()
        );
    }
    check_proposal_after_pending_entry(&ONE_RESPONSE, &change_peer(AddNode, PEER_104))
}

/// > `callback` is called exactly once. If the change is invalid, would make the region unavailable at the
/// > moment, or is rejected by Raft, the callback gets the error immediately and nothing is appended to the
/// > log. Otherwise it is called when the outcome of the entry is known.
const ONE_RESPONSE: Promise = Promise::new(
    "kv::raftstore::operation::change_peer::Peer::propose_change_peer",
    "every membership change gets one response: a rejection immediately and without a log entry, or success \
     when it is applied",
    "`tinykv-ctl` would wait for its timeout, or report the wrong outcome",
);

/// > The leader rejects them with `ServerIsBusy`, and the caller retries later.
///
/// > The leader rejects a membership change while an earlier one has not been applied yet.
const ONE_AT_A_TIME: Promise = Promise::new(
    "3b-regions.md#members",
    "a membership change that arrives before an earlier one is applied immediately gets an error that its \
     caller retries, such as ServerIsBusy",
    "`tinykv-ctl` would give up a change that only has to wait",
);

/// Tests that a membership change is rejected exactly if it is invalid, if the region would become
/// unavailable, or if another change or a leader transfer is in progress.
pub fn refused_changes_are_answered() -> Check {
    let mut store = Setup::new(3).start_as_leader()?;
    let first = store.submit(change_peer(AddNode, PEER_104));
    store.run_until_idle()?;
    let second =
        check_rejected_at_once(&mut store, &ONE_AT_A_TIME, change_peer(AddNode, Peer::voter(105, 5)))?;
    ensure!(
        ONE_AT_A_TIME,
        must_wait(&second),
        "another change is in progress, so the response should be ServerIsBusy; the client got {}",
        second.describe()
    );
    store.replicate()?;
    ensure!(
        ONE_RESPONSE,
        first.succeeded(),
        "the first change is committed; its client got {}",
        first.describe()
    );
    let mut store = Setup::new(3).start_as_leader()?;
    store.submit(command(&[put("a", "1")]));
    store.run_until_idle()?;
    store.submit(transfer_leader(region(3).peers[1]));
    story::note("Raft rejects proposals while the target of a leader transfer catches up".to_owned());
    check_rejected_at_once(&mut store, &ONE_RESPONSE, change_peer(AddNode, PEER_104))?;

    removal_needs_caught_up_quorum()?;
    learners_catch_up_before_they_vote()?;
    check_invalid_changes_on_a_store()
}

/// > The leader rejects them with `ServerIsBusy`, and the caller retries later.
///
/// > The leader rejects a change after which half or more of the voters would need a snapshot before they
/// > could acknowledge entries. A region with a single voter is exempt
const NEEDS_LIVE_QUORUM: Promise = Promise::new(
    "3b-regions.md#members",
    "a membership change is rejected temporarily unless a majority of the new members can catch up from the \
     log without a snapshot; a single peer may always add a second one",
    "the region would commit nothing until a snapshot arrives, and would be stuck forever if its leader \
     failed first",
);

/// Tests that a leader rejects a removal that would leave too few up-to-date voters for a majority.
///
/// In a region of three voters, one follower has never responded. Removing the other follower must be
/// rejected until the silent one has acknowledged an append. The test also checks that a one-peer region can
/// add a peer.
fn removal_needs_caught_up_quorum() -> Check {
    let mut store = Setup::new(3).leader()?;
    store.replicate_to(&[TWO])?;
    let removal = change_peer(RemoveNode, Peer::voter(TWO, 2));
    let rejection = check_rejected_at_once(&mut store, &NEEDS_LIVE_QUORUM, removal.clone())?;
    ensure!(
        NEEDS_LIVE_QUORUM,
        must_wait(&rejection),
        "removing peer {TWO} while peer {THREE} may have no log should return ServerIsBusy; the client got \
         {}",
        rejection.describe()
    );
    store.deliver(msg::append_ok(THREE, ME, store.term(), INIT));
    store.run_until_idle()?;
    let reply = store.submit(removal);
    store.replicate()?;
    ensure!(
        NEEDS_LIVE_QUORUM,
        reply.succeeded(),
        "removing peer {TWO} should succeed, because peer {THREE} can catch up from the log; the client got \
         {}",
        reply.describe()
    );
    let mut store = Setup::new(1).start_as_leader()?;
    let reply = store.submit(change_peer(AddNode, Peer::voter(TWO, 2)));
    store.run_until_idle()?;
    ensure!(
        NEEDS_LIVE_QUORUM,
        reply.succeeded(),
        "the only peer {ME} should be able to add peer {TWO}; the client got {}",
        reply.describe()
    );
    Ok(())
}

/// > By convention the leader does not promote a learner while that learner lags far behind
const PROMOTION_WAITS: Convention = Convention::new(
    "3b-regions.md#members",
    "a learner that lags far behind is not promoted yet",
    "the quorum would grow by a peer that cannot acknowledge yet, so after a failure commits would wait for \
     it",
);

/// > Other changes must not wait for that learner, and its promotion must succeed once it has caught up.
const NOT_BLOCKED: Promise = Promise::new(
    "3b-regions.md#members",
    "a lagging learner delays at most its own promotion, and only until it has caught up",
    "a learner on a failed store could never be removed or replaced, or a healthy one never be promoted",
);

/// Tests that a lagging learner is promoted only after it has caught up, and that it does not block other
/// membership changes. Learner 104 has missed a write that the voters applied some ticks ago.
fn learners_catch_up_before_they_vote() -> Check {
    let learner = Peer::learner(PEER_104.id, PEER_104.store_id);
    let lagging_setup = || -> Check<Store> {
        let mut setup = Setup::new(4);
        setup.region.peers[3] = learner;
        setup.config.raft_log_gc_ticks = 1;
        let mut store = setup.start_as_leader()?;
        store.submit(command(&[put("a", "1")]));
        for _ in 0..3 {
            store.run_ticks(1)?;
            store.replicate_to(&[TWO, THREE])?;
        }
        Ok(store)
    };
    for (kind, peer) in [(RemoveNode, learner), (AddNode, Peer::voter(105, 5))] {
        let mut store = lagging_setup()?;
        let reply = store.submit(change_peer(kind, peer));
        store.replicate_to(&[TWO, THREE])?;
        ensure!(
            NOT_BLOCKED,
            reply.succeeded(),
            "{kind:?} of {}; the client got {}",
            peer.id,
            reply.describe()
        );
    }
    let mut store = lagging_setup()?;
    let (reply, is_proposed) = submit(&mut store, change_peer(AddNode, PEER_104))?;
    if !advise!(
        PROMOTION_WAITS,
        !is_proposed,
        "learner 104 has missed a write, but its promotion was proposed"
    ) {
        return Ok(());
    }
    ensure!(NOT_BLOCKED, must_wait(&reply), "the promotion only has to wait, but got {}", reply.describe());
    store.deliver(msg::append_ok(PEER_104.id, ME, store.term(), store.last_index()));
    store.run_until_idle()?;
    let reply = store.submit(change_peer(AddNode, PEER_104));
    store.replicate()?;
    ensure!(
        NOT_BLOCKED,
        reply.succeeded(),
        "learner 104 has caught up and should be promoted; the client got {}",
        reply.describe()
    );
    Ok(())
}

/// > Returns a `ChangePeer` response that contains the new region.
///
/// > The new region becomes durable together with the applied index.
///
/// > The rest of the store sees the new region
///
/// > the client receives the current region in an `EpochNotMatch` error.
const REGION_UPDATED: Promise = Promise::new(
    "3b-regions.md#members, kv::raftstore::operation::change_peer::Apply::exec_change_peer",
    "once a membership change is applied, the new region is in the response, durable on disk, in the \
     store's metadata, and in the error for a request with the old conf_ver",
    "a removed peer would be a member again after a power loss, or callers would not learn the current \
     members",
);

/// Tests that the region's new membership is visible everywhere once a change is applied: in the response, on
/// disk after a power loss, in the store's metadata, and in the error for a stale client.
pub fn everybody_knows_the_new_region() -> Check {
    let mut store = Setup::new(3).start_as_leader()?;
    let reply = store.submit(change_peer(AddNode, PEER_104));
    store.replicate()?;
    let admin = reply.response().and_then(|response| response.admin_response);

    let reported = admin.and_then(|admin| admin.change_peer).and_then(|change| change.region);
    check_has_peer_104("the response holds", reported)?;
    let durable = region_on(&store.disks.kv.safe_image(), REGION);
    check_has_peer_104("after a power loss kvdb would hold", durable.map(|(_, region)| region))?;
    let writable = store.call(|store| store.local_reader().writable_region(REGION, None)).ok().flatten();
    check_has_peer_104("the store's metadata holds", writable.map(|region| Region::clone(&region)))?;
    let (stale, _) = submit_and_commit(&mut store, change_peer(AddNode, Peer::voter(105, 5)))?;
    // Other tests check that this command is rejected, and that the error has a region.
    let regions = stale.error().and_then(|error| error.epoch_not_match).unwrap_or_default().current_regions;
    if let Some(region) = regions.into_iter().next() {
        check_has_peer_104("the error for the old conf_ver holds", Some(region))?;
    }
    check_power_loss_during_change(AddNode, PEER_104)
}

fn check_has_peer_104(source: &str, reported: Option<Region>) -> Check {
    let Some(mut reported) = reported else {
        return Err(REGION_UPDATED.broken(format!("{source} no region")));
    };
    reported.peers.sort_by_key(|peer| peer.id);
    let expected = region_with_peer_104();
    ensure!(
        REGION_UPDATED,
        reported == expected,
        "{source} {}; expected {}",
        describe_region(&reported),
        describe_region(&expected)
    );
    Ok(())
}

/// > The Raft core uses the new members for elections and commits.
///
/// > it does not vote and does not count towards the quorum until it is promoted.
///
/// > The leader simply starts sending heartbeats to it
const RAFT_UPDATED: Promise = Promise::new(
    "3b-regions.md#members",
    "once a membership change is applied, Raft counts the new members and its messages reach them",
    "a majority of the old members would commit entries that a majority of the new members lacks",
);

/// Tests that an added voter counts towards the quorum: after a region grows from three to four voters, the
/// leader and one follower are no longer a majority.
pub fn new_members_count() -> Check {
    let mut store = Setup::new(3).start_as_leader()?;
    store.submit(change_peer(AddNode, PEER_104));
    store.replicate()?;
    store.take_envelopes();
    store.submit_with_current_epoch(command(&[put("a", "1")]));
    // The leader may hold entries back until the new peer responds, but it still sends heartbeats.
    store.run_ticks(3)?;
    let sent_to_104 = store
        .take_envelopes()
        .into_iter()
        .filter_map(|sent| sent.to_peer)
        .find(|peer| peer.id == PEER_104.id);
    ensure!(
        RAFT_UPDATED,
        sent_to_104 == Some(PEER_104),
        "after a put, the leader should send a message to peer 104 on store 4; it sent {sent_to_104:?}"
    );
    let second = store.submit_with_current_epoch(command(&[put("a", "2")]));
    store.replicate_to(&[TWO])?;
    ensure!(
        RAFT_UPDATED,
        second.answer().is_none(),
        "only two of four members hold the entry, but the client got {}",
        second.describe()
    );
    let third = store.submit_with_current_epoch(command(&[put("a", "3")]));
    // Lost entries may be resent only after a heartbeat response.
    store.run_ticks(3)?;
    store.replicate()?;
    ensure!(
        RAFT_UPDATED,
        second.succeeded() && third.succeeded(),
        "three of four members hold the entries; the clients got {} and {}",
        second.describe(),
        third.describe()
    );
    Ok(())
}

/// Tests that a removed peer does not count towards the quorum: after a region shrinks from four to three
/// voters, the leader and one follower are a majority.
pub fn removed_members_do_not_count() -> Check {
    let mut store = Setup::new(4).start_as_leader()?;
    let first = store.submit(command(&[put("a", "1")]));
    store.replicate_to(&[TWO])?;
    ensure!(
        RAFT_UPDATED,
        first.answer().is_none(),
        "only two of four members hold the entry, but the client got {}",
        first.describe()
    );
    let removal = store.submit(change_peer(RemoveNode, PEER_104));
    store.run_ticks(3)?;
    store.replicate()?;
    ensure!(
        RAFT_UPDATED,
        removal.succeeded(),
        "removing peer 104 should succeed; the client got {}",
        removal.describe()
    );
    let second = store.submit_with_current_epoch(command(&[put("a", "2")]));
    store.replicate_to(&[TWO])?;
    ensure!(
        RAFT_UPDATED,
        second.succeeded(),
        "two of three members hold the entry; the client got {}",
        second.describe()
    );
    Ok(())
}

/// > The rest of the store sees the new region, and no longer redirects clients to a removed peer.
const NO_STALE_REDIRECT: Promise = Promise::new(
    "3b-regions.md#members",
    "a client is never redirected to a removed peer",
    "until the next election, the client would be sent to a store that no longer has the region",
);

/// The test applies the leader's removal on a follower before a new leader is elected.
pub fn nobody_is_sent_to_a_removed_peer() -> Check {
    let mut store = Setup::new(3).follower()?;
    let removal = change_entry(6, 6, &change_peer(RemoveNode, Peer::voter(TWO, 2)));
    store.deliver_append(6, (5, 5), &[removal], 6);
    store.run_until_idle()?;
    let reply = check_rejected_at_once(&mut store, &NO_STALE_REDIRECT, command(&[put("a", "1")]))?;
    let leader = reply.error().and_then(|error| error.not_leader).and_then(|hint| hint.leader);
    ensure!(
        NO_STALE_REDIRECT,
        leader.is_none_or(|leader| leader.id != TWO),
        "peer {TWO} has left the region, but the client was redirected to {leader:?}"
    );
    Ok(())
}

/// > If the membership has changed since a command was issued, the `conf_ver` counter in the command's epoch
/// > no longer matches the region's. The command then has no effect
const STALE_CONF_VER: Promise = Promise::new(
    "3b-regions.md#members",
    "a membership change that was proposed with an outdated conf_ver has no effect",
    "two schedulers, or one that retries, would produce a membership that neither intended",
);

/// The test applies two changes that were both proposed for the original three members.
pub fn change_for_other_members_changes_nothing() -> Check {
    let mut store = Setup::new(3).follower()?;
    let peer_105 = Peer::voter(105, 5);
    let log = [
        change_entry(6, 6, &change_peer(AddNode, PEER_104)),
        change_entry(7, 6, &change_peer(AddNode, peer_105)),
        entry(8, 6, &addressed(command(&[put("a", "1")]), &region_with_peer_104(), 1)),
    ];
    store.deliver_append(6, (5, 5), &log, 8);
    store.run_until_idle()?;
    let now = region_on(&store.data(), REGION).map(|(_, region)| region).unwrap_or_default();
    let is_only_change = now.peers.len() == 4 && now.peers.contains(&PEER_104);
    ensure!(
        STALE_CONF_VER,
        is_only_change && now.region_epoch == region_with_peer_104().region_epoch,
        "peer 104 was added, and adding peer 105 with the old conf_ver should have no effect; the region is \
         {}",
        describe_region(&now)
    );
    let put = data(&store.data(), Cf::Default);
    ensure!(STALE_CONF_VER, put.contains_key("a"), "the entry after the two changes was not applied");
    Ok(())
}

/// > A peer that applies its own removal sends its remaining messages and then destroys itself. Its log, its
/// > Raft and apply states and its data are deleted, and a tombstone remains.
///
/// > A destroyed peer is never created again
const PEER_DESTROYED: Promise = Promise::new(
    "3b-regions.md#members, 3b-regions.md#invariants-to-keep-in-mind",
    "a peer that has applied its own removal is destroyed: its log, states and data are deleted, a \
     tombstone remains, and it does not come back",
    "the removed peer would campaign forever, or a later peer of the region would find its leftovers",
);

fn check_peer_destroyed(store: &Store, when: &str) -> Check {
    let state = region_on(&store.data(), REGION).map(|(state, _)| state);
    ensure!(
        PEER_DESTROYED,
        state == Some(PeerState::Tombstone),
        "{when}, the region's state in kvdb is {state:?}"
    );
    ensure!(
        PEER_DESTROYED,
        store.regions().is_empty(),
        "{when}, the store still has peers of the regions {:?}",
        store.regions()
    );
    let (log, data) = (log(&store.disks.raft.image()), data(&store.data(), Cf::Default));
    ensure!(PEER_DESTROYED, log.is_empty(), "{when}, raftdb still holds {} entries", log.len());
    ensure!(PEER_DESTROYED, data.is_empty(), "{when}, kvdb still holds the keys {:?}", data.keys());
    Ok(())
}

/// In the test's log, one put precedes the removal and another follows it. Also tests the epoch in the
/// tombstone, and a power loss at any point of the removal.
pub fn removed_peer_ends() -> Check {
    let mut store = Setup::new(3).follower()?;
    let removal = change_entry(7, 6, &change_peer(RemoveNode, Peer::voter(ME, 1)));
    store.deliver_append(6, (5, 5), &[put_entry(6, 6, "a", "1"), removal, put_entry(8, 6, "b", "2")], 8);
    store.run_until_idle()?;
    check_peer_destroyed(&store, &format!("peer {ME} was removed"))?;

    let mut restarted = store.restart(Tail::Lost, Tail::Lost)?;
    restarted.run_ticks(30)?;
    check_peer_destroyed(&restarted, "after a restart")?;
    ensure!(
        PEER_DESTROYED,
        restarted.take_messages().is_empty(),
        "the removed peer sends messages after a restart"
    );
    check_tombstone_has_new_epoch()?;
    check_power_loss_during_change(RemoveNode, Peer::voter(ME, 1))
}

/// > This peer and the rest of the store see `region`.
///
/// > If this peer was removed, it will destroy itself once it has sent its remaining messages.
const SEES_REMOVAL: Promise = Promise::new(
    "kv::raftstore::operation::change_peer::Peer::on_ready_change_peer",
    "a peer that applies its own removal switches to the new region like every other peer, so its tombstone \
     records the conf_ver of the removal",
    "the store would judge later messages by the members and the epoch from before the removal",
);

/// Checks the tombstone of a follower and of a leader that have applied their own removal. The destruction of
/// a peer writes the region that the peer holds in memory into the tombstone.
fn check_tombstone_has_new_epoch() -> Check {
    let removal = change_peer(RemoveNode, Peer::voter(ME, 1));
    let check = |store: &Store, role: &str| {
        check_peer_destroyed(store, &format!("the {role} {ME} was removed"))?;
        let (_, stored) = region_on(&store.data(), REGION).unwrap_or_default();
        let conf_ver = stored.region_epoch.unwrap_or_default().conf_ver;
        ensure!(
            SEES_REMOVAL,
            conf_ver == 2,
            "the removal of the {role} {ME} raised conf_ver to 2, but its tombstone has conf_ver {conf_ver}"
        );
        Ok(())
    };
    let mut follower = Setup::new(3).follower()?;
    follower.deliver_append(6, (5, 5), &[change_entry(6, 6, &removal)], 6);
    follower.run_until_idle()?;
    check(&follower, "follower")?;
    if !leader_removes_itself()? {
        return Ok(());
    }
    let mut leader = Setup::new(3).start_as_leader()?;
    leader.submit(removal);
    leader.replicate()?;
    check(&leader, "leader")
}

/// Promotes a learner, and checks that its acknowledgements count only afterwards.
pub fn learner_counts_once_it_votes() -> Check {
    // The type of the change determines the new role, whatever the role of the command's peer is.
    [Peer::voter(THREE, 3), Peer::learner(THREE, 3)].into_iter().try_for_each(check_promotion)
}

fn check_promotion(target: Peer) -> Check {
    let mut setup = Setup::new(3);
    setup.region.peers[2] = Peer::learner(THREE, 3);
    let mut store = setup.start_as_leader()?;
    let before = store.submit(command(&[put("a", "1")]));
    store.replicate_to(&[THREE])?;
    ensure!(
        RAFT_UPDATED,
        before.answer().is_none(),
        "only one of two voters holds the entry, but the client got {}",
        before.describe()
    );
    story::note(format!("the command AddNode promotes the learner, and names it as {target:?}"));
    let promotion = store.submit(change_peer(AddNode, target));
    store.run_ticks(3)?;
    store.replicate()?;
    ensure!(
        RAFT_UPDATED,
        promotion.succeeded(),
        "promoting the learner should succeed; the client got {}",
        promotion.describe()
    );
    let after = store.submit_with_current_epoch(command(&[put("a", "2")]));
    store.replicate_to(&[THREE])?;
    ensure!(
        RAFT_UPDATED,
        after.succeeded(),
        "two of three voters hold the entry; the client got {}",
        after.describe()
    );
    Ok(())
}

pub fn new_members_are_asked_for_votes() -> Check {
    let mut store = Setup::new(3).follower()?;
    store.deliver_append(6, (5, 5), &[change_entry(6, 6, &change_peer(AddNode, PEER_104))], 6);
    store.run_until_idle()?;
    store.run_ticks(40)?;
    let recipients: Vec<u64> =
        store.take_envelopes().into_iter().filter_map(|sent| sent.to_peer).map(|peer| peer.id).collect();
    ensure!(
        RAFT_UPDATED,
        recipients.contains(&PEER_104.id),
        "peer 104 is a member, but votes were requested only from the peers {recipients:?}. Raft has not \
         applied the change: it was not told, or with an index below that of the change's own entry"
    );
    Ok(())
}
