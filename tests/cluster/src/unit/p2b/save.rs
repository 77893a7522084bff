//! Tests of `PeerStorage::save_ready_state`, which adds one `Ready` to the writes that the poller persists
//! for all peers at once.

use kv::raftstore::peer_storage::RoundWrites;
use raft::Storage as _;

use crate::unit::fixture::peer_storage::StorageFixture;
use crate::unit::fixture::power::Tail;
use crate::unit::fixture::words::{ME, THREE, TWO, entries, hard, hard_state, ids, log, raft_state, ready};
use crate::unit::{Check, Convention, Promise, advise, ensure};

/// > raftdb ends up with the current Raft state
///
/// > even if the peer has no log or region yet.
///
/// > The round syncs raftdb exactly if the `Ready` of at least one of its peers requires it.
const HARD_STATE: Promise = Promise::new(
    "kv::raftstore::peer_storage::ready::PeerStorage::save_ready_state",
    "term and vote are written when they change, with entries or without, and stay until they change again",
    "after a restart the peer could vote for another candidate in the same term, which allows two leaders",
);

pub fn vote_is_saved() -> Check {
    let mut fixture = StorageFixture::new()?;
    // Change term and vote together, and each alone.
    let states = [hard(8, TWO, 5), hard(9, 0, 5), hard(9, THREE, 5), hard(9, THREE, 5), hard(12, ME, 5)];
    for state in states {
        fixture.save_ready(&ready(Some(state), Vec::new()))?;
        let found = hard_state(&fixture.reopen(Tail::Lost, Tail::Lost)?.disks.raft.image());
        ensure!(
            HARD_STATE,
            found == state,
            "{state:?} was saved, but after a power loss the hard state is {found:?}"
        );
        let actual = fixture.storage.call(|storage| storage.initial_state().map(|state| state.hard_state));
        let actual = actual.map_err(|error| HARD_STATE.broken(format!("initial_state() failed: {error}")))?;
        ensure!(HARD_STATE, actual == state, "{state:?} was saved, but initial_state() returns {actual:?}");
    }
    Ok(())
}

/// Tests that the vote of an uninitialized peer survives a power loss. Such a peer has neither a log nor
/// region metadata.
pub fn vote_of_a_new_peer_is_saved() -> Check {
    let mut fixture = StorageFixture::created_by_a_message()?;
    let state = hard(6, TWO, 0);
    fixture.save_ready(&ready(Some(state), Vec::new()))?;
    let found = hard_state(&fixture.reopen(Tail::Lost, Tail::Lost)?.disks.raft.image());
    ensure!(
        HARD_STATE,
        found == state,
        "an uninitialized peer saved {state:?}, but after a power loss its hard state is {found:?}"
    );
    Ok(())
}

/// > The commit index, which is volatile in the paper, is written whenever it changes.
const SAVES_COMMIT: Convention = Convention::new(
    "conventions.md#persisting",
    "the hard state is written even if only the commit index changed",
    "a restarted peer would not know what is committed before a leader tells it again",
);

/// Tests that the hard state is written even if only the commit index has changed. The test saves such a
/// change, restarts, and reads the hard state back.
///
/// This write does not have to be fsynced. The simulated restart therefore keeps all unsynced writes.
pub fn commit_alone_is_saved() -> Check {
    let mut fixture = StorageFixture::new()?;
    fixture.save_ready(&ready(Some(hard(6, TWO, 5)), entries(6, &[6, 6])))?;
    let mut update = ready(Some(hard(6, TWO, 7)), Vec::new());
    update.must_sync = false;
    fixture.save_ready(&update)?;
    let disk = fixture.reopen(Tail::Kept, Tail::Kept)?.disks.raft.image();
    let (found, last) = (hard_state(&disk), raft_state(&disk).last_index);
    ensure!(
        HARD_STATE,
        (found.term, found.vote, last) == (6, TWO, 7),
        "only the commit index has changed, but after a restart the hard state is {found:?}, and the last \
         index {last}"
    );
    advise!(
        SAVES_COMMIT,
        found == hard(6, TWO, 7),
        "commit index 7 was saved, but after a restart the hard state is {found:?}"
    );
    Ok(())
}

/// > Adds everything in `ready` that must be persisted to the round's writes.
const ENTRIES_AND_STATE: Promise = Promise::new(
    "kv::raftstore::peer_storage::ready::PeerStorage::save_ready_state",
    "a Ready with entries and a hard state saves both",
    "a new leader's first message changes both the log and the hard state, and one of the changes would be \
     lost",
);

/// Tests that a `Ready` with entries and a hard state that commits some of them is saved completely, and that
/// no `Ready` without a snapshot writes to kvdb.
pub fn entries_and_hard_state_are_saved() -> Check {
    let mut fixture = StorageFixture::new()?;
    let all = entries(6, &[6, 6, 7, 7]);
    let state = hard(7, TWO, 8);
    fixture.save_ready(&ready(Some(state), all.clone()))?;
    fixture.check_log(&ENTRIES_AND_STATE, &all, "after entries and a hard state in one Ready")?;
    let reopened = fixture.reopen(Tail::Lost, Tail::Lost)?;
    reopened.check_log(&ENTRIES_AND_STATE, &all, "after a power loss")?;
    let found = hard_state(&reopened.disks.raft.image());
    ensure!(
        ENTRIES_AND_STATE,
        found == state,
        "{state:?} was saved with 4 entries, but after a power loss the hard state is {found:?}"
    );
    for (state, new, committed) in [
        (Some(hard(7, TWO, 8)), entries(10, &[7]), &[][..]),
        (None, Vec::new(), &all[..3]),
        (Some(hard(7, TWO, 9)), Vec::new(), &all[3..]),
    ] {
        let mut next = ready(state, new);
        next.committed_entries = committed.to_vec();
        let (ctx, writes) = fixture.collect_writes(&next)?;
        ensure!(
            NO_APPLY_STATE,
            writes.kv.is_empty(),
            "a Ready has the committed entries {} and no snapshot, but save_ready_state adds writes for kvdb",
            ids(committed)
        );
        fixture.persist_writes(writes);
        fixture.finish_ready(ctx);
    }
    Ok(())
}

/// > Without one, the apply state is not written, because the apply FSM may have stored a newer one.
const NO_APPLY_STATE: Promise = Promise::new(
    "kv::raftstore::peer_storage::ready::PeerStorage::save_ready_state",
    "a Ready without a snapshot writes nothing to kvdb",
    "an older applied index would make a restart repeat entries, and a newer one would make it skip them",
);

/// > The round syncs raftdb exactly if the `Ready` of at least one of its peers requires it.
const SYNC: Promise = Promise::new(
    "kv::raftstore::peer_storage::ready::PeerStorage::save_ready_state",
    "if a Ready must be synced, the shared write batch is synced, whatever other peers add to it",
    "a power loss would undo votes and acknowledgements that other peers rely on",
);

/// Checks that the peer storage asks for an fsync of raftdb (sets `sync_raft`) when it saves a `Ready` with a
/// new hard state, new entries, or both.
pub fn sync_is_asked_for() -> Check {
    let updates = [
        ready(Some(hard(8, TWO, 5)), Vec::new()),
        ready(None, entries(6, &[5])),
        ready(Some(hard(8, 0, 5)), entries(6, &[8])),
    ];
    for update in updates {
        let mut fixture = StorageFixture::new()?;
        let (_, writes) = fixture.collect_writes(&update)?;
        let contents = (ids(&update.entries), update.hard_state);
        ensure!(
            SYNC,
            writes.sync_raft,
            "a Ready has must_sync set, with the entries and hard state {contents:?}, but sync_raft is false"
        );
    }
    let mut fixture = StorageFixture::new()?;
    fixture.save_ready(&ready(Some(hard(8, 0, 5)), entries(6, &[6])))?;
    let (_, writes) = fixture.collect_writes(&ready(None, entries(6, &[8])))?;
    ensure!(
        SYNC,
        writes.sync_raft,
        "a Ready has must_sync set, and replaces the last entry 6@6 with 6@8, but sync_raft is false"
    );
    Ok(())
}

/// Tests that a peer never cancels an fsync that another peer requested for the writes that they share. Three
/// peers save a `Ready`, and the last needs no sync.
pub fn sync_is_never_taken_back() -> Check {
    let mut round = RoundWrites::default();
    let (mut first, mut second, mut third) =
        (StorageFixture::new()?, StorageFixture::new()?, StorageFixture::new()?);
    first.collects_into(&ready(None, entries(6, &[5])), &mut round)?;
    second.collects_into(&ready(Some(hard(6, 0, 5)), Vec::new()), &mut round)?;
    third.collects_into(&ready(None, Vec::new()), &mut round)?;
    ensure!(
        SYNC,
        round.sync_raft,
        "three Readys share one write batch, and the first two must be synced, but sync_raft is false"
    );
    Ok(())
}

/// > It adds them to two write batches, one for raftdb and one for kvdb. All peers in a poller's round share
/// > these batches, so they may already hold the writes of other peers.
const SHARES_BATCHES: Promise = Promise::new(
    "2b-store.md#save",
    "save_ready_state adds to the shared write batches, and keeps the writes that other peers have put there",
    "peers of one store would lose each other's votes",
);

/// > `save_ready_state` writes nothing to disk itself, and it does not update the states that `PeerStorage`
/// > keeps in memory.
const ONLY_COLLECTS: Promise = Promise::new(
    "2b-store.md#save",
    "save_ready_state only collects writes: it changes neither the disks nor the states in memory",
    "peers would not share an fsync, and Raft would take unwritten state for durable",
);

/// Tests that saving a `Ready` keeps the writes that other peers have already added to the shared write
/// batches, and does nothing but add to them.
pub fn writes_of_other_peers_stay() -> Check {
    let mut fixture = StorageFixture::new()?;
    let before = states_in_memory(&fixture);
    let mut round = RoundWrites::default();
    round.raft.put(kv::engine::Cf::Raft, "theirs", "raft");
    round.kv.put(kv::engine::Cf::Raft, "theirs", "kv");
    let ctx = fixture.collects_into(&ready(Some(hard(6, TWO, 5)), entries(6, &[6])), &mut round)?;
    check_nothing_is_saved(&fixture, &before)?;
    fixture.persist_writes(round);
    fixture.finish_ready(ctx);
    let found =
        |image: &crate::disk::Image| image.pairs(kv::engine::Cf::Raft).any(|(key, _)| &key[..] == b"theirs");
    let (raft, kv) = (fixture.disks.raft.image(), fixture.disks.kv.image());
    ensure!(
        SHARES_BATCHES,
        found(&raft) && found(&kv),
        "the shared write batches contained another peer's writes, but they are gone after save_ready_state"
    );
    ensure!(
        SHARES_BATCHES,
        ids(&log(&raft)) == "[6@6]",
        "entry 6@6 was saved; raftdb holds {}",
        ids(&log(&raft))
    );
    Ok(())
}

/// Describes the Raft state and the apply state that the storage keeps in memory.
fn states_in_memory(fixture: &StorageFixture) -> String {
    fixture.storage.call(|storage| format!("{:?}, {:?}", storage.raft_state(), storage.apply_state()))
}

/// Checks that the storage has not touched its disks, and that its states in memory are as in `before`.
fn check_nothing_is_saved(fixture: &StorageFixture, before: &str) -> Check {
    let calls = fixture.disks.power.calls();
    ensure!(ONLY_COLLECTS, calls == 0, "save_ready_state made {calls} writes and syncs of its own");
    let now = states_in_memory(fixture);
    ensure!(
        ONLY_COLLECTS,
        now == before,
        "save_ready_state changed the states in memory from {before} to {now}"
    );
    Ok(())
}
