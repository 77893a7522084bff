//! Tests of a split that creates a peer on this store for only some of its new regions.

use proto::metapb::{Peer, Region};
use proto::raft_serverpb::RaftMessage;
use raft_tests::unit::msg;

use crate::unit::fixture::mode::Mode;
use crate::unit::fixture::model::{Model, Step};
use crate::unit::fixture::remote::{envelope, first_heartbeat};
use crate::unit::fixture::replica::Replica;
use crate::unit::fixture::snap::{generate, rows};
use crate::unit::fixture::store::Store;
use crate::unit::fixture::words::{ME, REGION, TWO, region};
use crate::unit::{Check, Promise, story};

const SPLIT_KEYS: &[&str] = &["e", "p", "u"];

/// > The split creates no peer, and the old data in the new region's range is deleted. The newer peer waits
/// > for its snapshot.
///
/// > The split creates no peer, and the old data in the new region's range is deleted. The tombstone stays.
///
/// > The store map assigns each key to the right region: this peer's region, a region in `born`, or none.
///
/// > The store starts a peer for each region in `born`.
const SKIPS_SUPERSEDED: Promise = Promise::new(
    "3b-regions.md#split, kv::raftstore::operation::split::Peer::on_ready_split",
    "a split creates no peer for a new region that has a tombstone or a newer peer on the store. It deletes \
     the data of exactly those regions, and leaves their ranges free in the store map",
    "a live region would lose its data, the store could never receive the newer peer, or data without an \
     owner would stay until the next restart",
);

/// What the store has of a new region when it applies the split.
#[derive(Clone, Copy, PartialEq, Eq)]
enum StateBeforeSplit {
    Nothing,
    /// An uninitialized peer with the id that the split assigns.
    SamePeer,
    /// An uninitialized peer with a higher id.
    NewerPeer,
    Tombstone,
}

/// Tests a split at three keys, with every combination of what the store already has of the three new
/// regions. Afterwards, each region that got no peer must be able to send a newer peer its snapshot.
pub fn split_creates_only_missing_peers() -> Check {
    let all = [
        StateBeforeSplit::Nothing,
        StateBeforeSplit::SamePeer,
        StateBeforeSplit::NewerPeer,
        StateBeforeSplit::Tombstone,
    ];
    for case in 0..64 {
        let digits = [case % 4, case / 4 % 4, case / 16];
        // Eight cases skip the same regions. These bits give them all combinations of the other choices.
        let [a, b, c] = digits.map(|digit| digit % 2 == 1);
        let mode = if a == b { Mode::BatchingFollower } else { Mode::Leader };
        check_split(digits.map(|digit| all[digit]), mode, b != c, a ^ b ^ c)?;
    }
    Ok(())
}

/// Checks one split. If `restarts` is set, the store restarts before the newer peers get their snapshots, and
/// otherwise after that.
fn check_split(earlier: [StateBeforeSplit; 3], mode: Mode, right_derive: bool, restarts: bool) -> Check {
    let mut model = Model::new(region(3));
    let mut setup = mode.setup(&model.region);
    setup.is_empty = true;
    let mut store = setup.start()?;
    let mut parts = model.parts(SPLIT_KEYS, right_derive);
    parts.retain(|part| part.id != REGION);
    for (part, earlier) in parts.iter().zip(earlier) {
        prepare(&mut store, part, earlier)?;
        if matches!(earlier, StateBeforeSplit::NewerPeer | StateBeforeSplit::Tombstone) {
            model.skipped.insert(part.id);
        }
        model.tombstones.extend((earlier == StateBeforeSplit::Tombstone).then_some(part.id));
    }
    // Only now does the store get the original region, which would have blocked the messages above.
    store.deliver(msg::heartbeat(TWO, ME, 6, 0));
    store.run_until_idle()?;
    generate(&model.region, 10, 6, &rows(&model.data)).deliver_to(&store, 6);
    store.run_until_idle()?;
    model.truncated.insert(REGION, (10, 6));
    parts.retain(|part| model.skipped.contains(&part.id));

    let mut replica = Replica::new(store, model, mode);
    replica.run(Step::Split(SPLIT_KEYS, right_derive))?;
    replica.verify(&SKIPS_SUPERSEDED)?;
    if restarts {
        replica.run(Step::Restart)?;
        replica.verify(&SKIPS_SUPERSEDED)?;
    }
    for part in &parts {
        add_newer_peer(&mut replica, with_newer_peer(part))?;
    }
    replica.verify(&SKIPS_SUPERSEDED)?;
    if !restarts {
        replica.run(Step::Restart)?;
        replica.verify(&SKIPS_SUPERSEDED)?;
    }
    Ok(())
}

/// Returns `part` after its peer on store 1 has been removed, and another one has been added there.
fn with_newer_peer(part: &Region) -> Region {
    let mut newer = part.clone();
    newer.peers[0] = Peer::voter(part.peers[0].id + 50, 1);
    newer.region_epoch.get_or_insert_default().conf_ver += 2;
    newer
}

/// Sends the messages of the new region `part` that leave the store with `earlier`.
fn prepare(store: &mut Store, part: &Region, earlier: StateBeforeSplit) -> Check {
    let newer = with_newer_peer(part);
    let (region, label) = match earlier {
        StateBeforeSplit::Nothing => return Ok(()),
        StateBeforeSplit::SamePeer => (part, "with the id that the split will assign"),
        StateBeforeSplit::NewerPeer => (&newer, "with a higher id than the split will assign"),
        StateBeforeSplit::Tombstone => (part, "and a tombstone message destroys it"),
    };
    let (from, to) = (region.peers[1], region.peers[0]);
    story::note(format!("a heartbeat creates peer {} of region {}, {label}", to.id, part.id));
    store.deliver_envelope(first_heartbeat(region, from, to));
    store.run_until_idle()?;
    if earlier == StateBeforeSplit::Tombstone {
        store.deliver_envelope(RaftMessage { is_tombstone: true, ..envelope(&newer, from, to) });
    }
    store.run_until_idle()
}

/// Sends a heartbeat and a snapshot to the peer of `region` on store 1.
fn add_newer_peer(replica: &mut Replica, region: Region) -> Check {
    let (from, to) = (region.peers[1], region.peers[0]);
    story::note(format!("the leader of region {} sends a heartbeat to its new peer {}", region.id, to.id));
    replica.store.deliver_envelope(first_heartbeat(&region, from, to));
    replica.exchange()?;
    replica.send_snapshot(&region, (20, 6), envelope(&region, from, to));
    replica.model.tombstones.remove(&region.id);
    replica.model.siblings.push(region);
    replica.exchange()
}
