//! A split that comes late: the new region has spoken to this store before.

use kv::engine::{Cf, Engine as _, WriteBatch};
use kv::raftstore::meta::keys;
use proto::metapb::{Peer, Region, RegionEpoch};
use proto::raft_serverpb::{PeerState, RaftMessage};
use raft_tests::unit::msg;

use crate::unit::fixture::snap::made;
use crate::unit::fixture::store::{Setup, Store};
use crate::unit::fixture::words::{
    INIT, ME, REGION, TWO, data, entry, pairs, put_entry, region, region_on, split, text,
};
use crate::unit::{Check, Promise, ensure, story};

/// The region that comes into being in these scenes, from `m` on.
const NEW: u64 = 8;

const ALREADY: Promise = Promise::new(
    "3b-regions.md#split",
    "a message may have created a peer of the new region before the split is applied: if it is the one that the split creates, it gets \
     the region; if it is a later one, nobody is born here, and it waits for its snapshot",
    "the store loses half of the keys; or a peer that was removed comes back, and takes the place of the one that was added",
);

/// A new store whose first word comes from the leader of the new region, to its peer with this id. Then it gets the old region, as it
/// was before the split.
fn store_with_newcomer(id: u64) -> Check<Store> {
    let mut setup = Setup::new(3);
    setup.is_empty = true;
    let mut store = setup.start()?;
    let (from, to) = (Peer::voter(NEW * 100 + 2, 2), Peer::voter(id, 1));
    story::note(format!("the leader of region {NEW}, \"m\"..\"\", speaks to its new peer {id}"));
    store.receives(RaftMessage {
        region_id: NEW,
        from_peer: Some(from),
        to_peer: Some(to),
        region_epoch: Some(RegionEpoch { conf_ver: 3, version: 2 }),
        message: Some(msg::heartbeat(from.id, to.id, 6, 0)),
        start_key: text("m"),
        ..RaftMessage::default()
    });
    store.runs()?;
    store.hears(msg::heartbeat(TWO, ME, 6, 0));
    store.runs()?;
    made(&region(3), 30, 6, &[(Cf::Default, "a", "1"), (Cf::Default, "p", "1")]).arrives(&store, 6);
    store.runs()?;
    Ok(store)
}

/// The very peer that the split creates, and the one that has taken its place since.
pub(super) fn peer_that_is_here_already() -> Check {
    for (id, is_born) in [(NEW * 100 + 1, true), (NEW * 100 + 51, false)] {
        let mut store = store_with_newcomer(id)?;
        store.is_sent(6, (30, 6), &[entry(31, 6, &split(&[("m", NEW)], 3, false))], 31);
        store.runs()?;
        let what = format!("region {REGION} is split at m, and peer {id} of region {NEW} was here already");
        let state = region_on(&store.data(), NEW).map(|(state, _)| state);
        let expected = is_born.then_some(PeerState::Normal);
        ensure!(ALREADY, state == expected, "{what}: kvdb says that it is {state:?}, not {expected:?}");
        let mut left = pairs(&[("a", "1"), ("p", "1")]);
        if !is_born {
            left.remove("p");
        }
        let holds = data(&store.data(), Cf::Default);
        ensure!(ALREADY, holds == left, "{what}: the data is {holds:?}, not {left:?}");
        let mut regions = store.regions();
        regions.sort_unstable();
        ensure!(ALREADY, regions == [REGION, NEW], "{what}: there are peers of {regions:?}");
    }
    unreadable_past_stops_the_store()
}

const UNREADABLE: Promise = Promise::new(
    "3b-regions.md#split",
    "a store that cannot read whether it has had the new region before stops: an error of the engine is no refusal",
    "the other replicas split the region, and this one goes on with all of its keys",
);

fn unreadable_past_stops_the_store() -> Check {
    let mut store = Setup::new(3).follower()?;
    story::note(format!("what kvdb says of region {NEW} is damaged"));
    let mut damage = WriteBatch::new();
    damage.put(Cf::Raft, keys::region_state_key(NEW), text("no state"));
    store.disks.kv.write(damage).expect("the disk is well");
    store.is_sent(6, (INIT, 5), &[entry(6, 6, &split(&[("m", NEW)], 3, false))], 6);
    store.runs()?;
    ensure!(UNREADABLE, store.why_it_stopped().is_some(), "region {NEW} is split off, and the store goes on");
    Ok(())
}

/// A follower of region 7 that has applied a split.
pub(super) fn split_follower() -> Check<Store> {
    let mut store = Setup::new(3).follower()?;
    store.is_sent(6, (5, 5), &[put_entry(6, 6, "p", "1"), entry(7, 6, &split(&[("m", NEW)], 3, false))], 7);
    store.runs()?;
    Ok(store)
}

/// After the split, a snapshot of the old region comes: with all keys, as before it, and with those that the region has kept.
pub(super) fn snapshot_takes_no_keys_of_others(promise: &Promise) -> Check {
    for (end, expected) in [("", &[("p", "1")][..]), ("m", &[("a", "2"), ("p", "1")])] {
        let mut store = split_follower()?;
        let region_epoch = Some(RegionEpoch { conf_ver: 1, version: 2 });
        let of = Region { end_key: end.into(), region_epoch, ..region(3) };
        made(&of, 20, 6, &[(Cf::Default, "a", "2")]).arrives(&store, 6);
        store.runs()?;
        let found = data(&store.data(), Cf::Default);
        ensure!(
            promise,
            found == pairs(expected),
            "region {NEW} holds p; a snapshot of region {REGION} came, ..{end:?}, and the data is {found:?}"
        );
    }
    Ok(())
}
