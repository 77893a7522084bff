//! Tests of region splits on a single store.

use std::sync::{Arc, Mutex};

use bytes::Bytes;
use kv::engine::{Cf, Engine as _, WriteBatch};
use kv::raftstore::context::Placement;
use kv::raftstore::meta::{keys, states};
use proto::metapb::{Peer, Region, RegionEpoch};
use proto::raft_cmdpb::RaftCmdRequest;
use proto::raft_serverpb::{PeerState, RaftMessage, RegionLocalState};
use raft_tests::unit::msg;

use super::late::{
    halves, key_in, snapshot_takes_no_keys_of_others, split_follower, unreadable_region_state_stops_the_store,
};
use super::proposals::check_proposal_after_pending_entry;
use crate::disk::Image;
use crate::unit::fixture::ask::Ask;
use crate::unit::fixture::model::split_parts;
use crate::unit::fixture::power::Tail;
use crate::unit::fixture::store::{Setup, Store};
use crate::unit::fixture::words::{
    REGION, addressed, command, data, describe_region, entry, get, pairs, put, put_entry, region, region_on,
    snap, split, text, transfer_leader, truncated,
};
use crate::unit::p2b::errors::{check_rejected_at_once, is_retried, submit_and_commit};
use crate::unit::{Check, Convention, Promise, advise, ensure, story};
use crate::witness::call;

/// The id of the region that the split creates.
const NEW_REGION: u64 = 8;

/// Returns a store that holds the only peer of its region, and some data.
fn single_peer_store() -> Check<Store> {
    let mut store = Setup::new(1).start_as_leader()?;
    for key in ["a", "p"] {
        store.submit(command(&[put(key, "1")]));
        store.run_until_idle()?;
    }
    Ok(store)
}

/// Returns the two regions that result from splitting the test region at the key `m`, the left one first.
/// Each has one peer.
fn split_halves(right_derive: bool) -> [Region; 2] {
    let parts = split_parts(&region(1), &[("m", NEW_REGION)], right_derive);
    parts.try_into().expect("`split_parts` checks the number of parts")
}

fn submit_and_run(store: &mut Store, region: &Region, request: RaftCmdRequest) -> Check<Ask> {
    let reply = store.submit(addressed(request, region, 1));
    store.run_until_idle()?;
    Ok(reply)
}

/// > After a split, each region serves its own keys, including the data written before the split.
///
/// > Each new region that gets a peer on this store has a region state (`Normal`)
const HALVES_SERVE: Promise = Promise::new(
    "3b-regions.md#split, kv::raftstore::operation::split::Apply::exec_split",
    "after a split both regions are on disk, and each serves its own keys with the existing data",
    "half of the keys would be unavailable",
);

/// > Returns a `BatchSplit` response that lists all resulting regions in key order.
const LISTS_REGIONS: Promise = Promise::new(
    "kv::raftstore::operation::split::Apply::exec_split",
    "the response to a split lists the resulting regions in key order",
    "the caller could not tell which regions the split has created",
);

pub fn both_halves_serve() -> Check {
    for right_derive in [false, true] {
        let mut store = single_peer_store()?;
        let reply = store.submit(split(&[("m", NEW_REGION)], 1, right_derive));
        store.run_until_idle()?;
        let expected = split_halves(right_derive);
        let admin = reply.response().and_then(|response| response.admin_response);

        let reported = admin.and_then(|admin| admin.splits).map(|splits| splits.regions).unwrap_or_default();
        let reported: Vec<String> = reported.iter().map(describe_region).collect();
        let parts = expected.each_ref().map(describe_region);
        ensure!(
            LISTS_REGIONS,
            reported == parts,
            "the response should list the regions {parts:?}; the client got {}: {reported:?}",
            reply.describe()
        );
        for (half, old, new, other) in [(&expected[0], "a", "b", "q"), (&expected[1], "p", "q", "b")] {
            let on_disk = region_on(&store.data(), half.id);
            ensure!(
                HALVES_SERVE,
                on_disk.as_ref().is_some_and(|(state, region)| *state == PeerState::Normal && region == half),
                "the state of region {} in kvdb is {:?}",
                half.id,
                on_disk.map(|(state, region)| (state, describe_region(&region)))
            );
            let write = submit_and_run(&mut store, half, command(&[put(new, "2")]))?;
            ensure!(
                HALVES_SERVE,
                write.succeeded(),
                "a put of {new} to region {}: {}",
                half.id,
                write.describe()
            );
            let misrouted = submit_and_run(&mut store, half, command(&[put(other, "3")]))?;
            ensure!(
                HALVES_SERVE,
                is_retried(&misrouted),
                "a put of {other} to region {} should be rejected, but got {}",
                half.id,
                misrouted.describe()
            );
            let read = submit_and_run(&mut store, half, command(&[get(old)]))?;
            let value = read.response().and_then(|response| response.responses.first()?.get.clone());
            let value = value.map(|get| get.value);
            ensure!(
                HALVES_SERVE,
                value == Some(text("1")),
                "the key {old} had the value 1 before the split, but is now read as {value:?}; the client \
                 got {}",
                read.describe()
            );
        }
    }
    four_members_all_serve()
}

/// Tests that all four regions serve writes after a region is split at three keys at once.
fn four_members_all_serve() -> Check {
    let mut store = single_peer_store()?;
    let cuts = [("g", NEW_REGION), ("m", NEW_REGION + 1), ("t", NEW_REGION + 2)];
    store.submit(split(&cuts, 1, false));
    store.run_until_idle()?;
    for (Region { id, .. }, key) in
        split_parts(&region(1), &cuts, false).into_iter().zip(["a", "h", "p", "z"])
    {
        let found = region_on(&store.data(), id);
        let Some((PeerState::Normal, region)) = found else {
            return Err(HALVES_SERVE.broken(format!(
                "the region was split at g, m and t, but the state of region {id} in kvdb is {found:?}"
            )));
        };
        let write = submit_and_run(&mut store, &region, command(&[put(key, "2")]))?;
        ensure!(
            HALVES_SERVE,
            write.succeeded(),
            "a put of {key} to {}: {}",
            describe_region(&region),
            write.describe()
        );
    }
    Ok(())
}

/// > `callback` is called exactly once. If the split is invalid or cannot be proposed, the callback gets the
/// > error
const REJECTS_INVALID: Promise = Promise::new(
    "kv::raftstore::operation::split::Peer::propose_split",
    "a split that is invalid gets an error, and one that Raft rejects gets its error immediately",
    "the caller would wait for its timeout, or rely on a split that was not made",
);

/// > By convention the leader also rejects an invalid split before it proposes it
const CHECKED_EARLY: Convention = Convention::new(
    "3b-regions.md#split",
    "an invalid split is rejected immediately, without a log entry",
    "every peer would have to persist the split, only to reject it when applying it",
);

/// Tests that a split gets an error if its key is outside the region, if it has too few peer ids, or if Raft
/// does not accept it, and otherwise the result of its own entry.
pub fn refused_splits_are_answered() -> Check {
    let mut setup = Setup::new(3);
    (setup.region.start_key, setup.region.end_key) = (text("b"), text("y"));
    let mut store = setup.start_as_leader()?;
    for (key, peers) in [("a", 3), ("b", 3), ("y", 3), ("z", 3), ("m", 2)] {
        story::forget();
        story::note(format!(
            "region {REGION} (keys b..y, 3 peers) is asked to split at {key}, with {peers} new peer ids"
        ));
        let (reply, is_proposed) = submit_and_commit(&mut store, split(&[(key, NEW_REGION)], peers, false))?;
        ensure!(
            REJECTS_INVALID,
            reply.error().is_some(),
            "the split is invalid, but the client got {}",
            reply.describe()
        );
        advise!(
            CHECKED_EARLY,
            !is_proposed,
            "the split at {key} with {peers} peer ids is invalid, but was proposed"
        );
    }
    story::forget();
    let valid = store.submit(split(&[("m", NEW_REGION)], 3, false));
    store.replicate()?;
    ensure!(
        WAITS_FOR_ENTRY,
        valid.succeeded(),
        "a valid split should succeed; the client got {}",
        valid.describe()
    );
    let mut store = Setup::new(3).start_as_leader()?;
    store.submit(command(&[put("a", "1")]));
    store.run_until_idle()?;
    store.submit(transfer_leader(region(3).peers[1]));
    story::note("Raft rejects proposals while the target of a leader transfer catches up".to_owned());
    check_rejected_at_once(&mut store, &REJECTS_INVALID, split(&[("m", NEW_REGION)], 3, false))?;
    check_proposal_after_pending_entry(&WAITS_FOR_ENTRY, &split(&[("m", NEW_REGION)], 3, false))
}

/// > Otherwise it is called when the outcome of the entry is known.
const WAITS_FOR_ENTRY: Promise = Promise::new(
    "kv::raftstore::operation::split::Peer::propose_split",
    "a split that is appended to the log gets its response when the outcome of that entry is known",
    "the client would get the result of another command, or an error for a split that takes effect",
);

/// > A command that was proposed with the old epoch, and that follows the split in the log, is rejected when
/// > it is applied.
const REJECTS_OLD_EPOCH: Promise = Promise::new(
    "3b-regions.md#split",
    "a command that follows a split in the log with the epoch from before it is rejected if it writes a key \
     of the new region, or takes a snapshot. Any other write has an effect exactly if it succeeds",
    "the command would write a key that now belongs to another region, or its client would take half of a \
     range for all of it",
);

/// Tests that a command with the old epoch that follows a split in the log is rejected. The test proposes a
/// split and, together with it, a write to either half or a snapshot read.
pub fn commands_behind_a_split_are_refused() -> Check {
    let [old_key, new_key] = halves().each_ref().map(key_in);
    for (label, request, may_succeed) in [
        ("a key of the original region was put", put(old_key, "late"), true),
        ("a key of the new region was put", put(new_key, "late"), false),
        ("a snapshot was requested", snap(), false),
    ] {
        let mut store = single_peer_store()?;
        store.submit(split(&[("m", NEW_REGION)], 1, false));
        let stale = store.submit(command(&[request]));
        store.run_until_idle()?;
        ensure!(
            REJECTS_OLD_EPOCH,
            is_retried(&stale) || (may_succeed && stale.succeeded()),
            "{label} after the split, with the old version, so the response should be EpochNotMatch; the \
             client got {}",
            stale.describe()
        );
        let stored = data(&store.data(), Cf::Default);
        let expected = pairs(&[(old_key, if stale.succeeded() { "late" } else { "1" }), (new_key, "1")]);
        ensure!(
            REJECTS_OLD_EPOCH,
            stored == expected,
            "the client got {}, but the data is {stored:?}",
            stale.describe()
        );
    }
    Ok(())
}

/// > A client with a stale region cache gets an `EpochNotMatch` error that lists both halves of the split.
const UPDATES_METADATA: Promise = Promise::new(
    "3b-regions.md#split",
    "the store's metadata reflects a split immediately: the error for a request with the old epoch lists \
     both regions",
    "the client would learn of one half and ask the scheduler for the other, which the scheduler may not \
     know yet",
);

pub fn old_maps_are_corrected() -> Check {
    for right_derive in [false, true] {
        let mut store = single_peer_store()?;
        store.submit(split(&[("m", NEW_REGION)], 1, right_derive));
        store.run_until_idle()?;
        let (reply, is_proposed) = submit_and_commit(&mut store, command(&[put("a", "2")]))?;
        let reported = reply.error().and_then(|error| error.epoch_not_match).unwrap_or_default();
        if is_proposed || reported.current_regions.is_empty() {
            // `2b::other_epoch_is_refused` fails for that.
            continue;
        }
        let reported: Vec<String> = reported.current_regions.iter().map(describe_region).collect();
        let parts = split_halves(right_derive).each_ref().map(describe_region);
        ensure!(
            UPDATES_METADATA,
            reported == parts,
            "the regions are {parts:?}, but the error for the old epoch lists {reported:?}"
        );
    }
    Ok(())
}

/// > On each store, a key belongs to at most one region.
///
/// > The store map assigns each key to the right region: this peer's region, a region in `born`, or none.
const RESERVES_RANGES: Promise = Promise::new(
    "3b-regions.md#invariants-to-keep-in-mind, kv::raftstore::operation::split::Peer::on_ready_split",
    "after a split each region reserves exactly its own range on the store, until its peer is destroyed",
    "a peer would be created inside another region's range, or never be created because a free range \
     counts as taken",
);

/// Returns the first heartbeat from a leader on store 2 to a peer on store 1 that does not exist yet. Its
/// region covers only the key `start`.
fn first_heartbeat(region_id: u64, start: &str) -> RaftMessage {
    let end = &format!("{start}0");
    let (from, to) = (Peer::voter(region_id * 100 + 2, 2), Peer::voter(region_id * 100 + 1, 1));
    story::note(format!(
        "the leader of region {region_id} (\"{start}\"..\"{end}\") sends a message to its new peer {}",
        to.id
    ));
    RaftMessage {
        region_id,
        from_peer: Some(from),
        to_peer: Some(to),
        region_epoch: Some(RegionEpoch { conf_ver: 5, version: 5 }),
        message: Some(msg::heartbeat(from.id, to.id, 6, 0)),
        start_key: text(start),
        end_key: text(end),
        ..RaftMessage::default()
    }
}

/// Tests that after a split, the store creates no peer whose key range overlaps either of the two resulting
/// regions.
///
/// The test sends a message for an unknown region that overlaps the split-off region. The store must not
/// create a peer for it. The test then destroys the split-off region's peer, which frees that range, and
/// sends the message again.
pub fn each_region_holds_its_keys() -> Check {
    let (mut store, [old, new]) = (split_follower()?, halves());
    store.deliver_envelope(first_heartbeat(9, key_in(&new)));
    store.deliver_envelope(first_heartbeat(10, key_in(&old)));
    store.run_until_idle()?;
    let mut regions = store.regions();
    regions.sort_unstable();
    ensure!(
        RESERVES_RANGES,
        regions == [REGION, NEW_REGION],
        "the regions {REGION} and {NEW_REGION} together hold all keys, so no other peer may be created; \
         the store has peers of {regions:?}"
    );
    let (from, to) = (new.peers[1], new.peers[0]);
    story::note(format!("peer {} is told that it was removed from region {NEW_REGION}", to.id));
    store.deliver_envelope(RaftMessage {
        region_id: NEW_REGION,
        from_peer: Some(from),
        to_peer: Some(to),
        region_epoch: new.region_epoch.map(|epoch| RegionEpoch { conf_ver: epoch.conf_ver + 1, ..epoch }),
        is_tombstone: true,
        ..RaftMessage::default()
    });
    store.run_until_idle()?;
    store.deliver_envelope(first_heartbeat(9, key_in(&new)));
    store.run_until_idle()?;
    let mut regions = store.regions();
    regions.sort_unstable();
    ensure!(
        RESERVES_RANGES,
        regions == [REGION, 9],
        "region {NEW_REGION} was destroyed, so region 9 may take its keys; the store has peers of {regions:?}"
    );
    snapshot_takes_no_keys_of_others(&RESERVES_RANGES)
}

/// > It has a tombstone here. | The split creates no peer, and the old data in the new region's range is
/// > deleted. The tombstone stays.
const STAYS_DESTROYED: Promise = Promise::new(
    "3b-regions.md#split",
    "a split does not create a peer that was already created and destroyed on this store, and keeps the \
     data of the other regions",
    "a peer would come back having forgotten its vote, or a live region would lose its data",
);

/// The test applies a split late, after one or both of the new regions' peers were created on this store by a
/// snapshot and destroyed again.
pub fn peer_that_has_gone_is_not_born_again() -> Check {
    let cuts = [("m", NEW_REGION), ("t", NEW_REGION + 1)];
    let parts = split_parts(&region(3), &cuts, false);
    for destroyed in [&[NEW_REGION][..], &[NEW_REGION + 1], &[NEW_REGION, NEW_REGION + 1]] {
        let mut store = Setup::new(3).follower()?;
        let mut batch = WriteBatch::new();
        for part in parts.iter().filter(|part| destroyed.contains(&part.id)) {
            let tombstone = RegionLocalState {
                state: PeerState::Tombstone.into(),
                region: Some(part.clone()),
                ..RegionLocalState::default()
            };
            batch.put_msg(Cf::Raft, keys::region_state_key(part.id), &tombstone);
        }
        store.disks.kv.write(batch).expect("this test injects no power loss here");
        story::note(format!("the store has tombstones of the regions {destroyed:?}"));
        let mut log: Vec<_> = (6..).zip(["a", "p", "x"]).map(|(n, key)| put_entry(n, 6, key, "1")).collect();
        log.push(entry(9, 6, &split(&cuts, 3, false)));
        store.deliver_append(6, (5, 5), &log, 9);
        store.run_until_idle()?;
        for id in destroyed {
            let state = region_on(&store.data(), *id).map(|(state, _)| state);
            ensure!(
                STAYS_DESTROYED,
                state == Some(PeerState::Tombstone),
                "after the split of region {REGION}, region {id} should still be a tombstone, but is \
                 {state:?}"
            );
        }
        let surviving =
            parts.iter().map(|part| part.id).zip(["a", "p", "x"]).filter(|(id, _)| !destroyed.contains(id));
        let (mut ids, keys): (Vec<u64>, Vec<&str>) = surviving.unzip();
        ids.sort_unstable();
        let mut regions = store.regions();
        regions.sort_unstable();
        ensure!(
            STAYS_DESTROYED,
            regions == ids,
            "the store has peers of the regions {regions:?}, not {ids:?}"
        );
        let stored = data(&store.data(), Cf::Default);
        ensure!(
            STAYS_DESTROYED,
            keys.iter().all(|key| stored.contains_key(*key)),
            "region {REGION} was split at m and t, and the regions {destroyed:?} are tombstones on this \
             store; the data is {stored:?}"
        );
    }
    unreadable_region_state_stops_the_store()
}

/// > The power can fail at any write. After the restart, the regions on disk must not overlap or lose keys,
/// > and they must serve requests again. A split that was acknowledged to the client must still be in effect.
const SURVIVES_POWER_LOSS: Promise = Promise::new(
    "3b-regions.md#power",
    "after a power loss at any point, the regions on disk cover each key exactly once and keep serving, \
     and an acknowledged split is not lost",
    "the new region would be lost with all its data, or two regions would write the same keys",
);

pub fn power_cut_anywhere_in_a_split() -> Check {
    check_power_loss_at_each_step(&[("m", NEW_REGION)], false)?;
    check_power_loss_at_each_step(&[("g", NEW_REGION), ("m", NEW_REGION + 1)], true)
}

fn check_power_loss_at_each_step(cuts: &[(&str, u64)], right_derive: bool) -> Check {
    let request = split(cuts, 1, right_derive);
    let mut baseline = single_peer_store()?;
    baseline.disks.power.forget();
    baseline.submit(request.clone());
    baseline.run_until_idle()?;
    let calls = baseline.disks.power.calls();
    for cut in 0..=calls {
        let mut store = single_peer_store()?;
        store.disks.power.forget();
        store.disks.power.cut_after(cut);
        let parts = cuts.len() + 1;
        let failure =
            format!("a split into {parts} regions loses power after {cut} of {calls} writes and syncs");
        story::note(failure.clone());
        let reply = store.submit(request.clone());
        store.run_until_idle()?;
        let was_acked = reply.succeeded() && !reply.was_late();
        for (raft, kv) in Tail::ALL.into_iter().flat_map(|raft| Tail::ALL.map(|kv| (raft, kv))) {
            let when = format!(
                "power loss after {cut} of {calls} writes and syncs; unsynced writes: raftdb {raft:?}, kvdb \
                 {kv:?}"
            );
            story::forget();
            story::note(failure.clone());
            let mut restarted = store.copy_after_power_loss(raft, kv)?;
            restarted.run_ticks(2)?;
            let stopped = restarted.why_it_stopped();
            ensure!(
                SURVIVES_POWER_LOSS,
                stopped.is_none(),
                "{when}: the store stops right after the restart: {stopped:?}"
            );
            check_regions_serve(&mut restarted, &when, was_acked.then_some(parts))?;
        }
    }
    Ok(())
}

/// Checks that the store's regions cover every key exactly once and serve writes. If the split was
/// acknowledged, `parts` is the number of regions that must exist. `when` starts the failure message.
fn check_regions_serve(store: &mut Store, when: &str, parts: Option<usize>) -> Check {
    let regions = regions_on(&store.data());
    let listing: Vec<String> = regions.iter().map(describe_region).collect();
    let covers_start = regions.first().is_some_and(|first| first.start_key.is_empty());
    let covers_end = regions.last().is_some_and(|last| last.end_key.is_empty());
    let are_adjacent =
        regions.windows(2).all(|pair| pair[0].end_key == pair[1].start_key && !pair[0].end_key.is_empty());
    ensure!(
        SURVIVES_POWER_LOSS,
        covers_start && covers_end && are_adjacent,
        "{when}: the regions on disk do not cover every key exactly once: {listing:?}"
    );
    ensure!(
        SURVIVES_POWER_LOSS,
        parts.is_none_or(|parts| regions.len() == parts),
        "{when}: the split was acknowledged, but the regions on disk are {listing:?}"
    );
    for region in &regions {
        let key = format!("{}b", String::from_utf8_lossy(&region.start_key));
        let reply = submit_and_run(store, region, command(&[put(&key, "2")]))?;
        ensure!(
            SURVIVES_POWER_LOSS,
            reply.succeeded(),
            "{when}: a put to region {}: {}",
            region.id,
            reply.describe()
        );
    }
    let stored = data(&store.data(), Cf::Default);
    ensure!(
        SURVIVES_POWER_LOSS,
        stored.contains_key("a") && stored.contains_key("p"),
        "{when}: the data is {stored:?}"
    );
    Ok(())
}

/// Returns the regions whose persisted peer state in `disk` is `Normal`, in key order. This omits peers that
/// are destroyed or are installing a snapshot.
fn regions_on(disk: &Image) -> Vec<Region> {
    let states = states::load_region_states(disk).unwrap_or_default();
    let live = states.into_iter().filter(|state| state.state() == PeerState::Normal);
    let mut regions: Vec<Region> = live.filter_map(|state| state.region).collect();
    regions.sort_by(|a, b| a.start_key.cmp(&b.start_key));
    regions
}

/// A scheduler stub that records the region id and version of each split request.
#[derive(Default)]
struct RecordingPlacement(Mutex<Vec<(u64, u64)>>);

impl Placement for RecordingPlacement {
    fn ask_split(&self, region: Arc<Region>, _: Peer, _: Vec<Bytes>) {
        let version = region.region_epoch.unwrap_or_default().version;
        self.0.lock().map(|mut requests| requests.push((region.id, version))).unwrap_or_default();
    }

    fn validate_peer(&self, _: Arc<Region>, _: Peer) {}
}

/// > It happens when the region grows too large
///
/// > This peer has its smaller region. The peer FSM notices that, and measures the region again.
const SPLITS_AGAIN: Promise = Promise::new(
    "3b-regions.md#split, kv::raftstore::operation::split::Peer::on_ready_split",
    "a split invalidates the region's size estimate: the region is measured again, and split again if it \
     is still too large",
    "a region that was split near its edge would stay too large until much more is written to it",
);

/// The test splits a quarter off a 4000-byte region whose size limit is 2000 bytes.
pub fn half_that_is_too_large_is_split_again() -> Check {
    let placement = Arc::new(RecordingPlacement::default());
    let mut setup = Setup::new(1);
    setup.config.region_bytes_max = 2_000;
    setup.config.region_split_bytes = 1_000;
    setup.config.split_check_ticks = 2;
    setup.placement = placement.clone();
    let mut store = setup.start_as_leader()?;
    // Let the region be measured while it is empty.
    store.run_ticks(10)?;
    for n in 10..50 {
        store.submit(command(&[put(&format!("k{n}"), &"v".repeat(97))]));
        store.run_until_idle()?;
    }
    store.run_ticks(10)?;
    let split_requests =
        || call(|| placement.0.lock().map(|placement| placement.clone()).unwrap_or_default());
    ensure!(
        SPLITS_AGAIN,
        split_requests().starts_with(&[(REGION, 1), (REGION, 1)]),
        "the region holds 4000 bytes and should request a split repeatedly; its split requests, as (region \
         id, epoch version), were {:?}",
        split_requests()
    );
    let large = &split_parts(&region(1), &[("k40", NEW_REGION)], false)[0];
    store.submit(split(&[("k40", NEW_REGION)], 1, false));
    store.run_until_idle()?;
    store.run_ticks(10)?;
    ensure!(
        SPLITS_AGAIN,
        split_requests().contains(&(large.id, large.region_epoch.unwrap_or_default().version)),
        "the left part still holds 3000 bytes and should request another split; the split requests, \
         as (region id, epoch version), were {:?}",
        split_requests()
    );
    Ok(())
}

/// > The empty log of a newly split region starts as if it had been truncated at index 5, term 5.
const EMPTY_LOG: Promise = Promise::new(
    "3b-regions.md#split",
    "a new region starts with an empty log that is truncated at index 5, term 5",
    "a peer that is added later could catch up from the log, and would lack the data from before the split",
);

/// > By convention the split stores that initial apply state
const STORES_APPLY_STATE: Convention = Convention::new(
    "3b-regions.md#split",
    "a split stores the initial apply state of each new region",
    "kvdb would not show the region's applied index until its first entry",
);

/// The test checks the new region's apply state on a follower, before any entry is applied to it.
pub fn new_region_begins_with_an_empty_log() -> Check {
    let store = split_follower()?;
    let state = states::load_apply_state(&store.data(), NEW_REGION).ok().flatten();
    let indexes = state.map(|state| (state.applied_index, truncated(&state)));
    ensure!(
        EMPTY_LOG,
        indexes.is_none_or(|indexes| indexes == (5, (5, 5))),
        "the new region {NEW_REGION} should start with applied index 5 and a log truncated at index 5, term \
         5, but has {indexes:?}"
    );
    advise!(STORES_APPLY_STATE, indexes.is_some(), "kvdb has no apply state of the new region {NEW_REGION}");
    ensure!(
        RIGHT_DATABASE,
        matches!(states::load_raft_state(&store.data(), NEW_REGION), Ok(None)),
        "the split wrote a Raft state of the new region {NEW_REGION} to kvdb"
    );
    Ok(())
}

/// > The store finds no Raft state. That is normal for a region that has not written to its log yet
///
/// > `RaftLocalState`: term, vote, commit index, last index | raftdb
const RIGHT_DATABASE: Promise = Promise::new(
    "3b-regions.md#split, data-on-disk.md#keys",
    "kvdb holds a region's apply state and region state, but its Raft state belongs in raftdb",
    "a record in the wrong database is never read, and is not deleted when the peer is destroyed",
);
