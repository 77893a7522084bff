//! Tests of a power loss while a membership change is applied.

use proto::eraftpb::ConfChangeType::{self, RemoveNode};
use proto::metapb::Peer;
use proto::raft_serverpb::PeerState;

use crate::disk::Image;
use crate::unit::fixture::power::Tail;
use crate::unit::fixture::store::{Setup, Store};
use crate::unit::fixture::words::{
    INIT, ME, REGION, apply_state, change_entry, change_peer, describe_region, put_entry, region_on,
};
use crate::unit::{Check, Convention, Promise, advise, ensure, story};

/// The index of the entry that holds the membership change.
const CHANGE_INDEX: u64 = INIT + 2;

/// > all effects of an entry go into one atomic write batch, and `Apply::set_region` marks that batch to be
/// > synced to disk
///
/// > If `region` no longer contains this peer, writes a tombstone instead.
const REGION_WITH_INDEX: Promise = Promise::new(
    "3b-regions.md#power, kv::raftstore::apply::Apply::set_region",
    "once the applied index in kvdb covers a membership change, the new region is there too. If the change \
     removes this peer, its tombstone is written together with that index",
    "after a restart, the peer would have the old members although it has applied the change, or a removed \
     peer could come back or fail to tell the last voter that its removal is committed",
);

/// > By convention that batch also has the entry's applied index.
const ONE_BATCH: Convention = Convention::new(
    "3b-regions.md#power",
    "the result of a membership change is written in one batch with its applied index",
    "a restart would apply the entry again, and rely on the epoch check to reject it",
);

/// Cuts the power after each write and sync of a follower that applies a put and then a membership change.
/// Checks that the applied index in kvdb never covers the change without its result.
pub(super) fn check_power_loss_during_change(kind: ConfChangeType, peer: Peer) -> Check {
    let entries =
        [put_entry(CHANGE_INDEX - 1, 6, "a", "1"), change_entry(CHANGE_INDEX, 6, &change_peer(kind, peer))];
    let apply = |cut: Option<usize>| -> Check<Store> {
        let mut store = Setup::new(3).follower()?;
        store.disks.power.forget();
        if let Some(calls) = cut {
            store.disks.power.cut_after(calls);
        }
        story::note(format!("entry {CHANGE_INDEX} is {kind:?} of peer {}", peer.id));
        store.deliver_append(6, (INIT, INIT), &entries, CHANGE_INDEX);
        store.run_until_idle()?;
        Ok(store)
    };
    let calls = apply(None)?.disks.power.calls();
    for cut in 0..=calls {
        let store = apply(Some(cut))?;
        for tail in Tail::ALL {
            let when =
                format!("power loss after {cut} of {calls} writes and syncs; unsynced writes: kvdb {tail:?}");
            let kvdb = store.disks.after_power_cut(Tail::Kept, tail).kv.image();
            check_kvdb(&kvdb, kind == RemoveNode && peer.id == ME, &when)?;
        }
    }
    Ok(())
}

/// Checks that the region state in `kvdb` matches the applied index. `removes_self` says whether the change
/// removes the peer under test. `when` starts the failure message.
fn check_kvdb(kvdb: &Image, removes_self: bool, when: &str) -> Check {
    let Some((state, region)) = region_on(kvdb, REGION) else {
        return Err(REGION_WITH_INDEX.broken(format!("{when}: kvdb holds no state of region {REGION}")));
    };
    let applied = apply_state(kvdb).applied_index;
    let conf_ver = region.region_epoch.unwrap_or_default().conf_ver;
    // The destruction of a peer deletes its apply state.
    let is_destroyed = removes_self && applied == 0;
    let is_early = !removes_self && applied + 1 == CHANGE_INDEX && conf_ver == 2;
    advise!(
        ONE_BATCH,
        !is_early,
        "{when}: kvdb has the result of entry {CHANGE_INDEX}, and the applied index {applied}"
    );
    let (is_expected, expected) = if applied < CHANGE_INDEX && !is_destroyed && !is_early {
        (state == PeerState::Normal && conf_ver == 1, "Normal with conf_ver 1")
    } else if removes_self {
        (state == PeerState::Tombstone, "Tombstone")
    } else {
        (state == PeerState::Normal && conf_ver == 2, "Normal with conf_ver 2")
    };
    ensure!(
        REGION_WITH_INDEX,
        is_expected,
        "{when}: the applied index in kvdb is {applied}, so the region state should be {expected}, but it is \
         {state:?} with {}",
        describe_region(&region)
    );
    Ok(())
}
