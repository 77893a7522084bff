//! Tests of `PeerStorage::apply_snapshot`: how a snapshot changes a peer's log and its Raft, apply and region
//! states, before the snapshot's data is installed.

use kv::engine::{Cf, Engine as _};
use kv::raftstore::meta::states;
use kv::raftstore::peer_storage::RoundWrites;
use proto::metapb::Region;
use proto::raft_serverpb::PeerState;
use raft::Ready;
use raft_tests::unit::msg::compare_entries;

use crate::check::words::{describe_region, describe_regions};
use crate::disk::Image;
use crate::unit::fixture::peer_storage::StorageFixture;
use crate::unit::fixture::power::Tail;
use crate::unit::fixture::snap::described;
use crate::unit::fixture::words::{
    REGION, TWO, apply_state, entries, hard, hard_state, ids, log, raft_state, ready, region, truncated,
};
use crate::unit::{Check, Promise, ensure, story};

/// Returns the region that the snapshots in these tests carry.
fn new_region() -> Region {
    let mut region = region(3);
    region.region_epoch.get_or_insert_default().conf_ver = 4;
    region
}

/// Returns a peer with the entries 6 to 9 of term 6, committed up to 7.
fn peer() -> Check<StorageFixture> {
    let mut fixture = StorageFixture::new()?;
    fixture.save_ready(&ready(Some(hard(6, TWO, 7)), entries(6, &[6, 6, 6, 6])))?;
    story::note("the log holds entries 6 to 9".to_owned());
    Ok(fixture)
}

/// Returns a `Ready` with a snapshot at index 30, term 7, followed by entries with the terms in
/// `later_terms`.
fn ready_with_snapshot(later_terms: &[u64]) -> Ready {
    let commit = 30 + later_terms.len() as u64;
    let mut update = ready(Some(hard(8, 0, commit)), entries(31, later_terms));
    update.snapshot = Some(described(&new_region(), 30, 7));
    update
}

fn state_of(image: &Image) -> (Option<PeerState>, Option<Region>) {
    let state = states::load_region_state(image, REGION).ok().flatten();
    (state.as_ref().map(|state| state.state()), state.and_then(|state| state.region))
}

/// > Nothing remains of the peer's old states and log entries
///
/// > The region state becomes Applying, with the snapshot's region.
///
/// > Afterwards `ctx` describes a peer of the snapshot's region that has committed, applied and compacted its
/// > whole log, which ends with the snapshot's last entry.
///
/// > With a snapshot, kvdb also gets the apply state
pub(super) const STATES: Promise = Promise::new(
    "kv::raftstore::peer_storage::snapshot::PeerStorage::apply_snapshot, \
     kv::raftstore::peer_storage::ready::PeerStorage::save_ready_state",
    "saving a Ready with a snapshot replaces the old log: the last, applied and truncated index and the term \
     become the snapshot's, and the region becomes the snapshot's, in state Applying",
    "a restart would find a log, a region and data that do not belong together",
);

pub fn snapshot_replaces_the_states() -> Check {
    check_states_are_replaced(peer()?)?;
    let mut fixture = peer()?;
    fixture.save_ready(&ready(None, entries(10, &[6; 30])))?;
    story::note("the log now ends at index 39, after the snapshot".to_owned());
    check_states_are_replaced(fixture)?;
    check_only_metadata_is_collected()
}

fn check_states_are_replaced(mut fixture: StorageFixture) -> Check {
    fixture.save_ready(&ready_with_snapshot(&[]))?;
    let (raft, kv) = (fixture.disks.raft.image(), fixture.disks.kv.image());
    let (state, stored_region) = state_of(&kv);
    ensure!(STATES, state == Some(PeerState::Applying), "the region's state in kvdb is {state:?}");
    ensure!(
        STATES,
        stored_region == Some(new_region()),
        "kvdb should hold the snapshot's region, but holds {}",
        describe_regions(&stored_region)
    );
    let apply = apply_state(&kv);
    let indexes = (apply.applied_index, truncated(&apply), raft_state(&raft).last_index);
    ensure!(
        STATES,
        indexes == (30, (30, 7), 30),
        "after a snapshot at index 30, term 7, the applied index, truncated state and last index on disk are \
         {indexes:?}"
    );
    ensure!(STATES, hard_state(&raft) == hard(8, 0, 30), "the hard state on disk is {:?}", hard_state(&raft));
    let remaining = log(&raft);
    ensure!(STATES, remaining.is_empty(), "the old entries {} are still on disk", ids(&remaining));
    let memory = (fixture.first_index()?, fixture.last_index()?, fixture.term(30)?);
    ensure!(STATES, memory == (31, 30, 7), "first_index(), last_index() and term(30) are {memory:?}");
    let in_memory = fixture.storage.call(|storage| storage.region().clone());
    ensure!(
        STATES,
        *in_memory == new_region(),
        "region() should return the snapshot's region, but returns {}",
        describe_region(&in_memory)
    );
    let reopened = fixture.reopen(Tail::Lost, Tail::Lost)?;
    let memory = (reopened.first_index()?, reopened.last_index()?, reopened.term(30)?);
    ensure!(
        STATES,
        memory == (31, 30, 7),
        "after a power loss first_index(), last_index() and term(30) are {memory:?}"
    );
    Ok(())
}

/// > This function only prepares the changes to the metadata, and does not touch the region's data. It adds
/// > the changes to `writes`
const ONLY_COLLECTS: Promise = Promise::new(
    "kv::raftstore::peer_storage::snapshot::PeerStorage::apply_snapshot",
    "saving a snapshot only adds its metadata to the shared write batches: it writes nothing itself, and no \
     user data",
    "a power loss could leave half of the changes on disk, or clients would read metadata as keys",
);

/// Checks that saving a snapshot writes nothing itself, and collects no write for user data.
fn check_only_metadata_is_collected() -> Check {
    let mut fixture = peer()?;
    fixture.disks.power.forget();
    let (_, writes) = fixture.collect_writes(&ready_with_snapshot(&[]))?;
    let calls = fixture.disks.power.calls();
    ensure!(ONLY_COLLECTS, calls == 0, "saving a snapshot made {calls} writes and syncs of its own");
    fixture.persist_writes(writes);
    for cf in Cf::DATA {
        ensure!(
            ONLY_COLLECTS,
            fixture.disks.kv.image().pairs(cf).count() == 0,
            "the snapshot's states were written into the data of the column family {cf:?}"
        );
    }
    Ok(())
}

/// > The region state becomes Applying, with the snapshot's region.
///
/// > Afterwards `ctx` describes a peer of the snapshot's region that has committed, applied and compacted its
/// > whole log, which ends with the snapshot's last entry.
const INITIALIZES_PEER: Promise = Promise::new(
    "kv::raftstore::peer_storage::snapshot::PeerStorage::apply_snapshot",
    "an uninitialized peer gets its region metadata and log indexes from its first snapshot",
    "a new peer could never join",
);

/// Tests that when an uninitialized peer saves a snapshot, it persists the snapshot's log position, applied
/// index and region metadata.
pub fn new_peer_gets_its_states() -> Check {
    let mut fixture = StorageFixture::created_by_a_message()?;
    fixture.save_ready(&ready(Some(hard(8, TWO, 0)), Vec::new()))?;
    fixture.save_ready(&ready_with_snapshot(&[]))?;
    let reopened = fixture.reopen(Tail::Lost, Tail::Lost)?;
    let indexes = (
        reopened.first_index()?,
        reopened.last_index()?,
        reopened.storage.call(|storage| storage.applied_index()),
    );
    ensure!(
        INITIALIZES_PEER,
        indexes == (31, 30, 30),
        "first_index(), last_index(), applied_index() are {indexes:?}"
    );

    let (state, stored_region) = state_of(&reopened.disks.kv.image());
    ensure!(
        INITIALIZES_PEER,
        (state, stored_region.clone()) == (Some(PeerState::Applying), Some(new_region())),
        "the region should be the snapshot's, in state Applying; kvdb holds {} in state {state:?}",
        describe_regions(&stored_region)
    );
    Ok(())
}

/// > `PeerStorage::post_ready` later schedules the installation of the data.
///
/// > Afterwards `ctx` describes a peer of the snapshot's region that has committed, applied and compacted its
/// > whole log, which ends with the snapshot's last entry.
///
/// > After both writes, the next startup finds Applying, and installs the data again from the beginning.
const SCHEDULES_INSTALL: Promise = Promise::new(
    "kv::raftstore::peer_storage::snapshot::PeerStorage::apply_snapshot",
    "once a snapshot's states are persisted, and again after a restart, the region worker is asked to \
     install its data; the peer counts as applying a snapshot until the worker has finished",
    "the peer would continue with partial data, or wait forever",
);

/// Tests that the region worker is asked to install a snapshot's data only after the snapshot's metadata (the
/// Raft, apply and region states) is persisted, and again after a restart. The peer must wait until the
/// installation ends.
pub fn data_is_asked_for() -> Check {
    let mut fixture = peer()?;
    let (ctx, writes) = fixture.collect_writes(&ready_with_snapshot(&[]))?;

    let premature = fixture.tasks.installation().is_some();
    ensure!(
        SCHEDULES_INSTALL,
        !premature,
        "the installation task was scheduled before the states were persisted"
    );
    fixture.persist_writes(writes);
    fixture.finish_ready(ctx);
    let reopened = fixture.reopen(Tail::Lost, Tail::Lost)?;
    for (name, mut fixture) in [("after the round", fixture), ("after a power loss", reopened)] {
        let Some(job) = fixture.tasks.installation() else {
            return Err(SCHEDULES_INSTALL.broken(format!("{name}, no installation task was scheduled")));
        };
        let is_applying = fixture.storage.call_mut(|storage| storage.check_applying_snap())
            && fixture.storage.call(|storage| storage.is_applying_snapshot());
        ensure!(
            SCHEDULES_INSTALL,
            is_applying,
            "{name}, the data is not installed, but the peer does not wait for it"
        );
        job.call(|job| job.start());
        ensure!(
            SCHEDULES_INSTALL,
            fixture.storage.call_mut(|storage| storage.check_applying_snap()),
            "{name}, the installation is running, but the peer does not wait for it"
        );
        job.call(|job| job.end(kv::raftstore::peer_storage::JobStatus::Finished));
        let is_applying = fixture.storage.call_mut(|storage| storage.check_applying_snap());
        ensure!(SCHEDULES_INSTALL, !is_applying, "{name}, the data is installed, but the peer still waits");
    }
    Ok(())
}

/// > The entries of a `Ready` with a snapshot continue the log after that snapshot.
const ENTRIES_FOLLOW: Promise = Promise::new(
    "kv::raftstore::peer_storage::ready::PeerStorage::save_ready_state",
    "entries that come in the same Ready as the snapshot follow it in the log",
    "the entries would be acknowledged and then lost",
);

/// Tests that entries in the same `Ready` as a snapshot are appended after it, even if the old log had
/// entries at the same indexes.
pub fn entries_follow_the_snapshot() -> Check {
    for old_log in [4, 40] {
        let mut fixture = StorageFixture::new()?;
        fixture.save_ready(&ready(Some(hard(6, TWO, 7)), entries(6, &vec![6; old_log])))?;
        fixture.save_ready(&ready_with_snapshot(&[8, 8]))?;
        let expected = entries(31, &[8, 8]);
        fixture.check_log(
            &ENTRIES_FOLLOW,
            &expected,
            "after a snapshot at index 30 and entries 31 and 32",
        )?;
        let on_disk = log(&fixture.disks.raft.image());
        ensure!(
            ENTRIES_FOLLOW,
            on_disk == expected,
            "the old log had {old_log} entries; raftdb holds {}: {}",
            ids(&on_disk),
            compare_entries(&expected, &on_disk)
        );
        let reopened = fixture.reopen(Tail::Lost, Tail::Lost)?;
        reopened.check_log(&ENTRIES_FOLLOW, &expected, "after a power loss")?;
        ensure!(
            ENTRIES_FOLLOW,
            hard_state(&reopened.disks.raft.image()) == hard(8, 0, 32),
            "commit index 32 was not saved with the snapshot; raftdb holds {:?}",
            hard_state(&reopened.disks.raft.image())
        );
    }
    Ok(())
}

/// > After a crash at any moment, the store finds either the old state, or Applying and everything that it
/// > needs to repeat the installation.
///
/// > With a snapshot, kvdb also gets the apply state, and a copy of the Raft state as of the snapshot.
const SURVIVES_POWER_LOSS: Promise = Promise::new(
    "2c-store.md#invariants-to-keep-in-mind, \
     kv::raftstore::peer_storage::ready::PeerStorage::save_ready_state",
    "after a power loss between any two writes, a restart finds either the complete old peer or the \
     snapshot with everything needed to resume it",
    "the store could never start again",
);

/// The points during the saving of a snapshot at which the test injects a power loss.
const STEPS: [&str; 5] = [
    "before any write",
    "after the write of kvdb",
    "after the sync of kvdb",
    "after the write of raftdb",
    "after the sync of raftdb",
];

/// The test injects it at each point in `STEPS`, with every combination of surviving writes, with and without
/// entries after the snapshot.
pub fn power_cut_between_the_databases() -> Check {
    for later_terms in [&[][..], &[8, 8]] {
        for (step, name) in STEPS.iter().enumerate() {
            for raft in Tail::ALL {
                for kv in Tail::ALL {
                    let mut fixture = peer()?;
                    let (_, writes) = fixture.collect_writes(&ready_with_snapshot(later_terms))?;
                    story::note(format!("power fails {name}"));
                    write_to(&fixture, writes, step);
                    let reopened = fixture.reopen(raft, kv)?;
                    let name = format!("power loss {name}; unsynced writes: raftdb {raft:?}, kvdb {kv:?}");
                    check_state_is_consistent(&reopened, step, &name)?;
                }
            }
        }
    }
    Ok(())
}

fn write_to(fixture: &StorageFixture, writes: RoundWrites, step: usize) {
    let no_fault = "this test injects no power loss here";
    if step >= 1 {
        fixture.disks.kv.write(writes.kv).expect(no_fault);
    }
    if step >= 2 {
        fixture.disks.kv.sync().expect(no_fault);
    }
    if step >= 3 {
        fixture.disks.raft.write(writes.raft).expect(no_fault);
    }
    if step >= 4 {
        fixture.disks.raft.sync().expect(no_fault);
    }
}

fn check_state_is_consistent(fixture: &StorageFixture, step: usize, name: &str) -> Check {
    let indexes = (
        fixture.first_index()?,
        fixture.last_index()?,
        fixture.storage.call(|storage| storage.applied_index()),
    );
    let hard_state = hard_state(&fixture.disks.raft.image());
    ensure!(
        SURVIVES_POWER_LOSS,
        hard_state.term >= 6,
        "{name}: the term went back from 6 to {}",
        hard_state.term
    );
    if fixture.storage.call(|storage| storage.is_applying_snapshot()) {
        let is_correct = (indexes.0, indexes.2) == (31, 30) && indexes.1 >= 30;
        ensure!(
            SURVIVES_POWER_LOSS,
            is_correct,
            "{name}: the peer resumes installing the snapshot at index 30, but its first, last and applied \
             index are {indexes:?}"
        );
        ensure!(
            SURVIVES_POWER_LOSS,
            hard_state.term >= 7,
            "{name}: the log ends at 30@7, but the hard state has term {}",
            hard_state.term
        );
        ensure!(
            SURVIVES_POWER_LOSS,
            fixture.term(30)? == 7,
            "{name}: the snapshot was at index 30, term 7, but term(30) is {}",
            fixture.term(30)?
        );
        let remaining = log(&fixture.disks.raft.image());
        let stale: Vec<u64> =
            remaining.iter().map(|entry| entry.index).filter(|index| *index <= 30).collect();
        ensure!(SURVIVES_POWER_LOSS, stale.is_empty(), "{name}: the old entries {stale:?} are still on disk");
    } else {
        ensure!(SURVIVES_POWER_LOSS, step < 2, "{name}: kvdb was synced, but the snapshot is lost");
        ensure!(
            SURVIVES_POWER_LOSS,
            indexes == (6, 9, 5),
            "{name}: the peer has its old state, but its first, last and applied index are {indexes:?}"
        );
        fixture.check_log(&SURVIVES_POWER_LOSS, &entries(6, &[6, 6, 6, 6]), name)?;
    }
    fixture.log()?;
    Ok(())
}

/// > `Error::Invalid` if `snapshot` is not a valid snapshot of this region
const REJECTS_OTHER_REGION: Promise = Promise::new(
    "kv::raftstore::peer_storage::snapshot::PeerStorage::apply_snapshot",
    "a snapshot of another region, or without a region, is rejected",
    "the peer would turn into a peer of another region",
);

pub fn snapshot_of_another_region_is_refused() -> Check {
    let mut other = new_region();
    other.id = 8;
    let mut no_region = described(&new_region(), 30, 7);
    no_region.data = bytes::Bytes::new();
    for (name, snapshot) in [("of region 8", described(&other, 30, 7)), ("without a region", no_region)] {
        let mut fixture = peer()?;
        let mut update = ready_with_snapshot(&[]);
        update.snapshot = Some(snapshot);
        let is_accepted = fixture.collect_writes(&update).is_ok();
        ensure!(
            REJECTS_OTHER_REGION,
            !is_accepted,
            "the peer belongs to region {REGION}, but accepted a snapshot {name}"
        );
    }
    Ok(())
}
