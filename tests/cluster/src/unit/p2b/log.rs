//! Tests of `PeerStorage::append`: how a `Ready`'s entries change the log on disk and the entry cache.

use proto::eraftpb::Entry;
use raft::Storage as _;
use raft_tests::unit::msg::compare_entries;

use crate::unit::fixture::peer_storage::StorageFixture;
use crate::unit::fixture::power::Tail;
use crate::unit::fixture::words::{REGION, entries, hard, ids, log, put_entry, raft_state, ready};
use crate::unit::{Check, Convention, Promise, advise, ensure};

/// > Your `append` writes each entry to raftdb, under a key made of the region id and the entry's index
///
/// > Adds everything in `ready` that must be persisted to the round's writes.
const ENTRIES_WRITTEN: Promise = Promise::new(
    "2b-store.md#log, kv::raftstore::peer_storage::ready::PeerStorage::save_ready_state",
    "all entries of a Ready are written and can be read back, also after a restart",
    "acknowledged entries would be lost",
);

/// The test saves three entries in one `Ready`, and one in the next.
pub fn entries_are_written() -> Check {
    let mut fixture = StorageFixture::new()?;
    let all = entries(6, &[6, 6, 6, 7]);
    fixture.save_ready(&ready(Some(hard(6, 0, 5)), all[..3].to_vec()))?;
    fixture.check_log(&ENTRIES_WRITTEN, &all[..3], "after entries 6, 7 and 8")?;
    fixture.save_ready(&ready(Some(hard(7, 0, 5)), all[3..].to_vec()))?;
    fixture.check_log(&ENTRIES_WRITTEN, &all, "after entry 9 as well")?;
    let on_disk = log(&fixture.disks.raft.image());
    ensure!(
        ENTRIES_WRITTEN,
        on_disk == all,
        "raftdb holds {}, not {}: {}",
        ids(&on_disk),
        ids(&all),
        compare_entries(&all, &on_disk)
    );
    fixture.reopen(Tail::Lost, Tail::Lost)?.check_log(&ENTRIES_WRITTEN, &all, "after a power loss")
}

/// > `ctx` describes a log that ends with the last new entry, in both index and term.
///
/// > raftdb ends up with the current Raft state
///
/// > Adds everything in `ready` that must be persisted to the round's writes.
const LAST_INDEX: Promise = Promise::new(
    "kv::raftstore::peer_storage::entries::PeerStorage::append, \
     kv::raftstore::peer_storage::ready::PeerStorage::save_ready_state",
    "the batch that writes entries also records the new last index of the log",
    "a restart would not find the entries, although they are on disk",
);

pub fn last_index_is_saved() -> Check {
    let mut fixture = StorageFixture::new()?;
    fixture.save_ready(&ready(Some(hard(6, 0, 5)), entries(6, &[6, 6, 6])))?;
    let last = raft_state(&fixture.disks.raft.image()).last_index;
    ensure!(
        LAST_INDEX,
        last == 8,
        "entries up to 8 were saved; RaftLocalState on disk has last_index {last}"
    );
    fixture.save_ready(&ready(Some(hard(7, 0, 5)), entries(7, &[7])))?;
    let last = raft_state(&fixture.disks.raft.image()).last_index;
    ensure!(
        LAST_INDEX,
        last == 7,
        "then entry 7 was replaced and became the last entry; RaftLocalState on disk has last_index {last}"
    );
    for (new, expected) in [(entries(8, &[7, 7]), 9), (entries(8, &[7]), 8)] {
        fixture.save_ready(&ready(None, new))?;
        let state = raft_state(&fixture.disks.raft.image());
        ensure!(
            LAST_INDEX,
            state.last_index == expected && state.hard_state == Some(hard(7, 0, 5)),
            "a Ready without a hard state made entry {expected} the last entry; only the last index should \
             change, but raftdb holds {state:?}"
        );
    }
    Ok(())
}

/// > Once `writes` are on disk, raftdb holds the new entries, and no entry after them.
const OLD_TAIL_DELETED: Promise = Promise::new(
    "kv::raftstore::peer_storage::entries::PeerStorage::append",
    "when new entries overwrite part of the log, all old entries after the last new entry are deleted from \
     disk",
    "the code that deletes a log stops at its last index, so the old entries could stay on disk forever",
);

/// The test overwrites the first, a middle, and the last entry of the log, both at once and after a restart.
/// The new entries can also have a lower term than the old ones.
pub fn old_tail_is_deleted() -> Check {
    let old = entries(6, &[6, 7, 7, 7, 7]);
    let conflicts = [(6, vec![8]), (7, vec![8, 8]), (7, vec![6]), (8, vec![8]), (9, vec![8]), (10, vec![8])];
    for ((first, terms), restarts) in
        conflicts.iter().flat_map(|conflict| [(conflict, false), (conflict, true)])
    {
        let mut fixture = StorageFixture::new()?;
        fixture.save_ready(&ready(Some(hard(7, 0, 5)), old.clone()))?;
        if restarts {
            fixture = fixture.reopen(Tail::Lost, Tail::Lost)?;
        }
        let new = entries(*first, terms);
        fixture.save_ready(&ready(Some(hard(8, 0, 5)), new.clone()))?;
        let kept = old.iter().filter(|entry| entry.index < *first).cloned();
        let expected: Vec<Entry> = kept.chain(new.clone()).collect();
        let on_disk = log(&fixture.disks.raft.image());
        ensure!(
            OLD_TAIL_DELETED,
            on_disk == expected,
            "the log was {}, then {} was appended; raftdb holds {}: {}",
            ids(&old),
            ids(&new),
            ids(&on_disk),
            compare_entries(&expected, &on_disk)
        );
        fixture.check_log(&CACHE_MATCHES_DISK, &expected, "after the conflict")?;
        fixture.reopen(Tail::Lost, Tail::Lost)?.check_log(
            &OLD_TAIL_DELETED,
            &expected,
            "after the conflict and a power loss",
        )?;
    }
    Ok(())
}

/// > `ctx` describes a log that ends with the last new entry, in both index and term.
const LAST_TERM: Promise = Promise::new(
    "kv::raftstore::peer_storage::entries::PeerStorage::append",
    "the storage knows the term of the last entry as soon as the Ready with that entry is saved",
    "the peer would compare logs using an outdated term, and vote for a candidate that lacks entries",
);

pub fn last_term_moves() -> Check {
    let mut fixture = StorageFixture::new()?;
    let term = fixture.term(5)?;
    ensure!(LAST_TERM, term == 5, "a new region's log ends with 5@5; term(5) is {term}");
    for (index, term) in [(6, 6), (7, 8), (7, 9), (8, 9)] {
        fixture.save_ready(&ready(Some(hard(term, 0, 5)), entries(index, &[term])))?;
        let actual = fixture.term(index)?;
        ensure!(LAST_TERM, actual == term, "entry {index}@{term} was saved; term({index}) is {actual}");
    }
    Ok(())
}

/// > Raft can read the new entries back without a disk read.
///
/// > The entries are consecutive, and replace the existing log from their first index on.
///
/// > `ctx` describes a log that ends with the last new entry, in both index and term.
const CACHE_MATCHES_DISK: Promise = Promise::new(
    "kv::raftstore::peer_storage::entries::PeerStorage::append",
    "the entry cache and the last index in memory match the log on disk",
    "overwritten entries would be sent to followers or applied",
);

/// Tests that the log reads back correctly after appends and overwrites, whether the entry cache is large,
/// small or has size 0. The last append includes an entry of 1 MiB.
pub fn memory_agrees_with_the_disk() -> Check {
    for cache_bytes in [0, 200, 1 << 20] {
        let mut fixture = StorageFixture::with_cache(cache_bytes)?;
        let long = vec![put_entry(9, 8, "k", &"v".repeat(1 << 20)), put_entry(10, 8, "k", "v")];
        let rounds =
            [entries(6, &[6, 6, 6, 6]), entries(10, &[6]), entries(8, &[7, 7]), entries(10, &[7]), long];
        let mut expected: Vec<Entry> = Vec::new();
        for round in rounds {
            expected.retain(|entry| entry.index < round[0].index);
            expected.extend(round.clone());
            let term = round[0].term;
            fixture.save_ready(&ready(Some(hard(term, 0, 5)), round))?;
            fixture.check_log(&CACHE_MATCHES_DISK, &expected, "read back")?;
        }
        for index in 6..=10 {
            let single = fixture.storage.call(|storage| storage.entries(index, index + 1, u64::MAX));
            let single = single.map_err(|error| {
                CACHE_MATCHES_DISK.broken(format!("entry {index} cannot be read: {error}"))
            })?;
            let is_correct = single == expected[index as usize - 6..][..1];
            ensure!(
                CACHE_MATCHES_DISK,
                is_correct,
                "entry {index} is read as {}: {}",
                ids(&single),
                compare_entries(&expected[index as usize - 6..][..1], &single)
            );
        }
    }
    new_entries_are_read_from_memory()
}

/// > New entries also go into the entry cache in memory
const FROM_MEMORY: Convention = Convention::new(
    "conventions.md#persisting",
    "entries that have just been written are read from memory",
    "a leader would read each entry from its disk once for every follower",
);

/// Deletes new entries from disk, and checks that they are still served from the cache.
fn new_entries_are_read_from_memory() -> Check {
    use kv::raftstore::meta::keys;
    let mut fixture = StorageFixture::new()?;
    let all = entries(6, &[6, 6, 6]);
    fixture.save_ready(&ready(Some(hard(6, 0, 5)), all.clone()))?;
    let mut batch = kv::engine::WriteBatch::new();
    all.iter().for_each(|entry| batch.delete(kv::engine::Cf::Raft, keys::raft_log_key(REGION, entry.index)));
    kv::engine::Engine::write(&*fixture.disks.raft, batch).expect("this test injects no power loss here");
    let read = fixture.storage.call(|storage| storage.entries(6, 9, u64::MAX));
    let actual = read.as_ref().map_or_else(ToString::to_string, |entries| ids(entries));
    advise!(
        FROM_MEMORY,
        read == Ok(all),
        "entries 6 to 8 were appended and then deleted from disk, so they should come from the cache; the \
         read returned: {actual}"
    );
    Ok(())
}

/// > Does nothing if `entries` is empty.
const LOG_UNCHANGED: Promise = Promise::new(
    "kv::raftstore::peer_storage::entries::PeerStorage::append",
    "a Ready without entries leaves the log unchanged",
    "a heartbeat would truncate the log",
);

pub fn no_entries_change_nothing() -> Check {
    let mut fixture = StorageFixture::new()?;
    let all = entries(6, &[6, 6]);
    fixture.save_ready(&ready(Some(hard(6, 0, 5)), all.clone()))?;
    fixture.save_ready(&ready(Some(hard(7, 0, 6)), Vec::new()))?;
    fixture.check_log(&LOG_UNCHANGED, &all, "after a Ready with a hard state only")?;
    fixture.save_ready(&ready(None, Vec::new()))?;
    fixture.check_log(&LOG_UNCHANGED, &all, "after an empty Ready")?;
    fixture.reopen(Tail::Lost, Tail::Lost)?.check_log(
        &LOG_UNCHANGED,
        &all,
        "after an empty Ready and a power loss",
    )
}

/// > Your `append` writes each entry to raftdb, under a key made of the region id and the entry's index
const USES_REGION_KEYS: Promise = Promise::new(
    "2b-store.md#log",
    "a peer writes its entries under the keys of its own region",
    "regions on one store would overwrite each other's logs",
);

pub fn other_regions_are_left_alone() -> Check {
    use kv::raftstore::meta::{keys, states};
    let mut fixture = StorageFixture::new()?;
    let other_entry = put_entry(6, 6, "k", "theirs");
    let mut batch = kv::engine::WriteBatch::new();
    for region in [6, 8, 101] {
        batch.put(kv::engine::Cf::Raft, keys::raft_log_key(region, 6), states::encode_entry(&other_entry));
    }
    kv::engine::Engine::write(&*fixture.disks.raft, batch).expect("this test injects no power loss here");
    fixture.save_ready(&ready(Some(hard(6, 0, 5)), entries(6, &[6, 6, 6])))?;
    fixture.save_ready(&ready(Some(hard(7, 0, 5)), entries(6, &[7])))?;
    let image = fixture.disks.raft.image();
    for region in [6, 8, 101] {
        let found: Vec<Entry> =
            (0..12).filter_map(|index| states::load_entry(&image, region, index).ok().flatten()).collect();
        let untouched = found == std::slice::from_ref(&other_entry);
        ensure!(
            USES_REGION_KEYS,
            untouched,
            "the log of region {region} was [6@6], and now is {}: {}",
            ids(&found),
            compare_entries(&[other_entry], &found)
        );
    }
    Ok(())
}
