//! Tests of commands that name a peer, with every combination of a known or unknown peer id and a store.

use std::collections::BTreeSet;

use kv::engine::Cf;
use kv::raftstore::Error;
use kv::raftstore::command::ChangePeer;
use kv::raftstore::operation::change_peer::{changed_region, check_change};
use proto::eraftpb::ConfChangeType::{self, AddLearnerNode, AddNode, RemoveNode};
use proto::eraftpb::MessageType::MsgTimeoutNow;
use proto::metapb::{Peer, Region};
use raft_tests::unit::msg;

use super::errors::is_final;
use super::modes::region_with_learner;
use crate::unit::fixture::diff::Diff;
use crate::unit::fixture::mode::Mode;
use crate::unit::fixture::model::{Step, changed, describe, region_after};
use crate::unit::fixture::replica::Replica;
use crate::unit::fixture::words::{
    ME, TWO, addressed, change_peer, describe_region, is_redundant, region, transfer_leader,
};
use crate::unit::p2b::errors::submit_and_commit;
use crate::unit::{Check, Convention, Promise, advise, ensure, story};
use crate::witness::call;

const KINDS: [ConfChangeType; 3] = [AddNode, AddLearnerNode, RemoveNode];

/// Returns a voter and a learner for each combination of one of the `ids` and one of the `stores`.
fn peer_combinations(ids: &[u64], stores: &[u64]) -> Vec<Peer> {
    let with_role = |peer: fn(u64, u64) -> Peer| {
        stores.iter().flat_map(move |store| ids.iter().map(move |id| peer(*id, *store)))
    };
    with_role(Peer::voter).chain(with_role(Peer::learner)).collect()
}

fn describe_peer(peer: Peer) -> String {
    let role = if peer.is_learner() { "learner" } else { "voter" };
    format!("{role} {} on store {}", peer.id, peer.store_id)
}

/// > A valid change alters the membership, and preserves these rules:
///
/// > A peer id always refers to the same store.
///
/// > A store has at most one peer of the region.
///
/// > A voter is never demoted to a learner.
///
/// > The region has at least one voter.
///
/// > `Invalid` if the change would have no effect or would break one of the rules.
///
/// > The result has the new members and the next `conf_ver`, and is otherwise unchanged. The type of the
/// > change determines whether the peer is a voter or a learner; the role in `change.peer` is ignored.
const ID_AND_STORE: Promise = Promise::new(
    "kv::raftstore::operation::change_peer::check_change, \
     kv::raftstore::operation::change_peer::changed_region",
    "a membership change is valid only if it names a member with that member's own store, or a new peer id \
     with a store that has no member. The role in the command does not matter",
    "a delayed command for a replaced peer would remove or promote its successor on the same store",
);

/// Checks the pure functions for every change of small regions. Peer ids and store ids are taken from the
/// same numbers, which exposes code that compares one with the other.
pub(super) fn check_every_change() -> Check {
    let all = [Peer::voter(1, 2), Peer::learner(3, 1), Peer::voter(2, 3)];
    let peers = peer_combinations(&[1, 2, 3, 4], &[1, 2, 3, 4]);
    for members in 1..=all.len() {
        let before = Region { peers: all[..members].to_vec(), ..region(1) };
        for (change_type, peer) in
            KINDS.into_iter().flat_map(|kind| peers.iter().map(move |peer| (kind, *peer)))
        {
            story::forget();
            story::note(format!(
                "{change_type:?} of {} in {}",
                describe_peer(peer),
                describe_region(&before)
            ));
            let change = ChangePeer { change_type, peer };
            let outcome = |result: Result<String, Error>| match result {
                Ok(text) => text,
                Err(error) if is_final(&error) => "Error::Invalid".to_owned(),
                Err(other) => format!("the error \"{other}\""),
            };
            let expected = region_after(&before, change_type, peer).ok_or(Error::Invalid(String::new()));
            let (mut diff, is_valid) = (Diff::default(), expected.is_ok());
            let checked = outcome(call(|| check_change(&before, change)).map(|()| "Ok".to_owned()));
            diff.text("the result of check_change", if is_valid { "Ok" } else { "Error::Invalid" }, &checked);
            let results = [expected, call(|| changed_region(&before, change))];
            let [expected, actual] = results.map(|result| outcome(result.map(|region| describe(&region))));
            diff.text("the result of changed_region", &expected, &actual);
            diff.check(&ID_AND_STORE)?;
        }
    }
    Ok(())
}

/// > By convention the leader also rejects an invalid change before it proposes it
const CHECKED_EARLY: Convention = Convention::new(
    "3b-regions.md#members",
    "an invalid membership change is rejected immediately, without a log entry",
    "the entry would hold up the next membership change until it is applied",
);

/// > `callback` is called exactly once.
///
/// > Each replica checks a change when it applies it.
const NO_EFFECT: Promise = Promise::new(
    "kv::raftstore::operation::change_peer::Peer::propose_change_peer, 3b-regions.md#members",
    "an invalid membership change gets a response, and leaves the members of every replica unchanged. It \
     reports no success unless the region already is as requested",
    "the caller would wait for its timeout, or rely on a change that was not made",
);

/// Checks each invalid change on a leader, and on a follower that finds it in its log.
pub(super) fn check_invalid_changes_on_a_store() -> Check {
    let region = region_with_learner();
    for peer in
        peer_combinations(&[ME, TWO, 105, 109], &[1, 2, 5, 9]).into_iter().filter(|peer| !peer.is_learner())
    {
        for kind in KINDS.into_iter().filter(|kind| changed(&region, *kind, peer).is_none()) {
            let (step, is_redundant) = (Step::Change(kind, peer), is_redundant(&region, kind, peer));
            let mut leader = Mode::Leader.setup(&region).start_as_leader()?;
            story::note(format!("the store leads {}, and is asked for {step}", describe_region(&region)));
            let (reply, is_proposed) = submit_and_commit(&mut leader, change_peer(kind, peer))?;
            let members = leader.status().map(|status| status.region.peers.clone()).unwrap_or_default();
            ensure!(
                NO_EFFECT,
                (reply.error().is_some() || (is_redundant && reply.succeeded()))
                    && members.len() == region.peers.len()
                    && members.iter().all(|peer| region.peers.contains(peer)),
                "{step} is invalid; the client got {}, and the members are {members:?}",
                reply.describe()
            );
            advise!(CHECKED_EARLY, !is_proposed, "{step} is invalid, but was appended to the log");
            if !is_redundant {
                let mut follower = Replica::start(Mode::HibernatingFollower, &region)?;
                follower.run(step)?;
                follower.verify(&NO_EFFECT)?;
            }
        }
    }
    Ok(())
}

/// > The current region decides whether the peer is a voter, whatever role the command gives it.
///
/// > `callback` is called before this function returns
///
/// > Starts a leader transfer to `target`
const TRANSFERS_TO_VOTER: Promise = Promise::new(
    "3b-regions.md#transfer, kv::raftstore::operation::transfer_leader::Peer::propose_transfer_leader",
    "a transfer gets an immediate response, and starts if the region has a voter with the target's id, \
     whatever role the command gives it. It never goes to another peer",
    "leadership would move to a peer that the caller did not name, or could never move to a promoted \
     learner",
);

/// > By convention the leader rejects a transfer to a learner or to a peer that is not in the region
const REJECTS_NON_VOTER: Convention = Convention::new(
    "3b-regions.md#transfer",
    "a transfer to a peer that is not a voter of the region is rejected",
    "an administrator would wait for a transfer that never happens",
);

/// Checks transfers to every combination of a peer id, a store and a role. The leader has recently received
/// messages from the non-members 104, whose store now holds peer 204, and 109.
pub(super) fn check_every_transfer_target() -> Check {
    let mut region = region(3);
    region.peers.extend([Peer::voter(204, 4), Peer::voter(105, 5), Peer::learner(106, 6)]);
    for mode in [Mode::Leader, Mode::LaggingLeader, Mode::HibernatingLeader] {
        let mut replica = Replica::start(mode, &region)?;
        replica.run(Step::Put(Cf::Default, &["m"]))?;
        for peer in [Peer::voter(104, 4), Peer::voter(109, 9)] {
            replica.deliver(peer, msg::heartbeat_ok(peer.id, ME, replica.store.term()));
        }
        replica.exchange()?;
        let mut is_transferring = false;
        for target in peer_combinations(&[TWO, 104, 105, 106, 109, 204, ME], &[1, 2, 4, 5, 6, 9]) {
            story::forget();
            story::note(format!("peer {ME} {}", mode.describe()));
            is_transferring |= check_transfer(&mut replica, target, is_transferring)?;
            // A leader may step down when it sends `MsgTimeoutNow`.
            if is_transferring && replica.store.role() != Some(raft::Role::Leader) {
                replica.make_leader()?;
            }
        }
    }
    Ok(())
}

/// Checks one transfer, and returns whether it was accepted. An earlier one may still be in progress, because
/// no target ever campaigns.
fn check_transfer(replica: &mut Replica, target: Peer, is_transferring: bool) -> Check<bool> {
    let region = replica.model.region.clone();
    story::note(format!("{} is asked for a transfer to {}", describe_region(&region), describe_peer(target)));

    replica.sent.clear();
    let reply = replica.store.submit(addressed(transfer_leader(target), &region, 1));
    replica.exchange()?;
    let voter = region.peers.iter().find(|peer| peer.id == target.id && !peer.is_learner());
    // A voter's id with the wrong store may be either accepted or rejected.
    let starts = voter.is_some_and(|voter| voter.store_id == target.store_id || reply.succeeded());
    let seen = format!("the transfer to {} got {}", describe_peer(target), reply.describe());
    ensure!(
        TRANSFERS_TO_VOTER,
        if starts { reply.succeeded() } else { reply.response().is_some() },
        "{seen}"
    );
    advise!(REJECTS_NON_VOTER, starts || !reply.succeeded(), "{seen}");
    let expected = BTreeSet::from_iter(Some(target.id).filter(|id| starts && *id != ME));
    let recipients = replica.recipients(&[MsgTimeoutNow]);
    // Raft may ignore a request while an earlier transfer is in progress.
    let is_ignored = is_transferring && recipients.is_empty();
    ensure!(
        TRANSFERS_TO_VOTER,
        is_ignored || recipients == expected,
        "{seen}; MsgTimeoutNow should go to the peers {expected:?}, but went to {recipients:?}"
    );
    Ok(starts)
}
