//! Tests of a split that is applied after the store has already received messages for the new region.

use kv::engine::{Cf, Engine as _, WriteBatch};
use kv::raftstore::meta::keys;
use proto::metapb::{Peer, Region, RegionEpoch};
use proto::raft_serverpb::{PeerState, RaftMessage};
use raft_tests::unit::msg;

use crate::unit::fixture::model::split_parts;
use crate::unit::fixture::snap::generate;
use crate::unit::fixture::store::{Setup, Store};
use crate::unit::fixture::words::{
    INIT, ME, REGION, TWO, data, describe_region, entry, pairs, put_entry, region, region_on, split, text,
};
use crate::unit::{Check, Promise, ensure, story};

/// The id of the region that the split creates.
const NEW_REGION: u64 = 8;

/// Returns the original and the new region after a split at `m`, as the code under test computes them.
pub(super) fn halves() -> [Region; 2] {
    let mut parts = split_parts(&region(3), &[("m", NEW_REGION)], false);
    parts.sort_by_key(|part| part.id);
    parts.try_into().expect("`split_parts` checks the number of parts")
}

/// Returns the one of the keys `a` and `p` that is in `half`.
pub(super) fn key_in(half: &Region) -> &'static str {
    if half.start_key.is_empty() { "a" } else { "p" }
}

/// > A message has created an uninitialized peer with the id that the split assigns. | The split initializes
/// > that peer.
///
/// > A message has created a peer with a higher id, so the split's peer has been removed since. | The split
/// > creates no peer, and the old data in the new region's range is deleted. The newer peer waits for its
/// > snapshot.
const PEER_ALREADY_EXISTS: Promise = Promise::new(
    "3b-regions.md#split",
    "a message may create a peer of the new region before the split is applied. If that peer has the id that \
     the split assigns, the split initializes it. If it has a higher id, the split creates no peer, and the \
     existing peer waits for a snapshot",
    "the store would lose half of the keys, or a removed peer would come back and replace the one that was \
     added",
);

/// Returns a store that has missed the split of region 8 off region 7. The store starts empty, and then
/// receives two things in this order:
///
/// 1. A heartbeat from the leader of the new region 8, addressed to peer `id`.
/// 2. A snapshot of region 7 from before the split, which still covers the keys of region 8.
fn store_with_uninitialized_peer(id: u64) -> Check<Store> {
    let mut setup = Setup::new(3);
    setup.is_empty = true;
    let mut store = setup.start()?;
    let [_, new] = halves();
    let (from, to) = (new.peers[1], Peer::voter(id, 1));
    story::note(format!("the leader of region {NEW_REGION} sends a message to its new peer {id}"));
    store.deliver_envelope(RaftMessage {
        region_id: NEW_REGION,
        from_peer: Some(from),
        to_peer: Some(to),
        region_epoch: Some(RegionEpoch { conf_ver: 3, version: 2 }),
        message: Some(msg::heartbeat(from.id, to.id, 6, 0)),
        start_key: new.start_key,
        end_key: new.end_key,
        ..RaftMessage::default()
    });
    store.run_until_idle()?;
    store.deliver(msg::heartbeat(TWO, ME, 6, 0));
    store.run_until_idle()?;
    generate(&region(3), 30, 6, &[(Cf::Default, "a", "1"), (Cf::Default, "p", "1")]).deliver_to(&store, 6);
    store.run_until_idle()?;
    Ok(store)
}

/// Tests applying a split on a store where a Raft message has already created an uninitialized peer of the
/// new region. If that peer has the id that the split assigns, the split must initialize it. If it has a
/// higher id, it has replaced the peer that the split assigns. The split must then create no peer, and the
/// existing one waits for a snapshot.
pub(super) fn split_finds_existing_peer() -> Check {
    let [old, new] = halves();
    let assigned = new.peers[0].id;
    for (id, is_assigned) in [(assigned, true), (assigned + 50, false)] {
        let mut store = store_with_uninitialized_peer(id)?;
        store.deliver_append(6, (30, 6), &[entry(31, 6, &split(&[("m", NEW_REGION)], 3, false))], 31);
        store.run_until_idle()?;
        let scenario =
            format!("region {REGION} is split at m while peer {id} of region {NEW_REGION} already exists");
        let state = region_on(&store.data(), NEW_REGION).map(|(state, _)| state);
        let expected = is_assigned.then_some(PeerState::Normal);
        ensure!(
            PEER_ALREADY_EXISTS,
            state == expected,
            "{scenario}: the new region's state in kvdb is {state:?}, not {expected:?}"
        );
        // `split_creates_only_missing_peers` checks that the data of a region without a peer is deleted.
        let stored = data(&store.data(), Cf::Default);
        ensure!(
            PEER_ALREADY_EXISTS,
            stored.contains_key(key_in(&old)) && (stored.contains_key(key_in(&new)) || !is_assigned),
            "{scenario}: the keys were a and p, but the data is {stored:?}"
        );
        let mut regions = store.regions();
        regions.sort_unstable();
        ensure!(
            PEER_ALREADY_EXISTS,
            regions == [REGION, NEW_REGION],
            "{scenario}: the store has peers of the regions {regions:?}"
        );
    }
    Ok(())
}

/// > Errors of the storage engine. They stop the store.
const STOPS_ON_READ_ERROR: Promise = Promise::new(
    "kv::raftstore::operation::split::Apply::exec_split",
    "a store stops if it cannot read the new region's earlier state; an engine error must not be treated \
     as a rejected split",
    "the other replicas would split the region while this one keeps all its keys",
);

/// Checks that a split stops the store if it cannot tell whether the new region has a tombstone.
pub(super) fn unreadable_region_state_stops_the_store() -> Check {
    let mut store = Setup::new(3).follower()?;
    story::note(format!("the state of region {NEW_REGION} in kvdb is corrupt"));
    let mut damage = WriteBatch::new();
    damage.put(Cf::Raft, keys::region_state_key(NEW_REGION), text("no state"));
    store.disks.kv.write(damage).expect("no disk fault is injected here");
    store.deliver_append(6, (INIT, 5), &[entry(6, 6, &split(&[("m", NEW_REGION)], 3, false))], 6);
    store.run_until_idle()?;
    ensure!(
        STOPS_ON_READ_ERROR,
        store.why_it_stopped().is_some(),
        "the split creates region {NEW_REGION}, whose state is corrupt, but the store keeps running"
    );
    Ok(())
}

/// Returns a follower of region 7 that has applied a split, and holds one key of the new region.
pub(super) fn split_follower() -> Check<Store> {
    let [_, new] = halves();
    let mut store = Setup::new(3).follower()?;
    store.deliver_append(
        6,
        (5, 5),
        &[put_entry(6, 6, key_in(&new), "1"), entry(7, 6, &split(&[("m", NEW_REGION)], 3, false))],
        7,
    );
    store.run_until_idle()?;
    Ok(store)
}

/// Checks that a snapshot cannot overwrite another region's keys. After region 8 is split off region 7, a
/// follower receives a snapshot of region 7. It must install the snapshot only if the snapshot's key range
/// does not overlap region 8.
pub(super) fn snapshot_takes_no_keys_of_others(promise: &Promise) -> Check {
    let [old, new] = halves();
    let (old_key, new_key) = (key_in(&old), key_in(&new));
    let unsplit = Region { region_epoch: old.region_epoch, ..region(3) };
    for (target, expected) in [(unsplit, &[(new_key, "1")][..]), (old, &[(old_key, "2"), (new_key, "1")])] {
        let mut store = split_follower()?;

        generate(&target, 20, 6, &[(Cf::Default, old_key, "2")]).deliver_to(&store, 6);
        store.run_until_idle()?;
        let found = data(&store.data(), Cf::Default);
        ensure!(
            promise,
            found == pairs(expected),
            "region {NEW_REGION} holds the key {new_key}; after a snapshot of {}, the data is {found:?}",
            describe_region(&target)
        );
    }
    Ok(())
}
