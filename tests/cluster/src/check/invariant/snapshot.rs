//! Checks that a snapshot holds the committed state at its index, and is installed atomically (rule S10 in
//! failure reports).

use ::kv::raftstore::StoreId;
use proto::eraftpb::MessageType;
use proto::raft_serverpb::RaftMessage;

use super::super::rules::SNAPSHOT;
use super::super::world::World;
use super::super::{Verdict, ensure};
use super::{RegionWrite, data, lineage};

/// Checks that a snapshot in `message` is at an index that `store` has applied, and has that entry's term.
pub fn check_sent_snapshot(world: &mut World, store: StoreId, message: &RaftMessage) -> Verdict {
    let region_id = message.region_id;
    let Some(message) =
        message.message.as_ref().filter(|message| message.msg_type() == MessageType::MsgSnapshot)
    else {
        return Ok(());
    };
    let meta = message.snapshot.as_ref().and_then(|snapshot| snapshot.metadata.clone()).unwrap_or_default();
    let applied = world.store(store).applied_index(region_id);
    let Some(group) = world.history.regions.get(&region_id) else { return Ok(()) };
    let term = group.term(meta.index);
    let report = |problem: String| {
        format!(
            "Store {store} sends a snapshot of region {region_id} at index {} of term {}, {problem}",
            meta.index, meta.term
        )
    };
    ensure(meta.index <= applied, &SNAPSHOT, store, || {
        report(format!("but has applied only up to index {applied}"))
    })?;
    ensure(term.is_none_or(|term| term == meta.term), &SNAPSHOT, store, || {
        report(format!("but the committed entry at that index has term {}", term.unwrap_or_default()))
    })
}

/// Checks a store's write to its key-value database if the write is part of installing a Raft snapshot. The
/// installed snapshot must hold the committed state at its index. The store must apply no log entries to the
/// region until the installation has finished.
pub fn check_snapshot_write(world: &mut World, case: &RegionWrite<'_>) -> Verdict {
    let RegionWrite { old, new, .. } = *case;
    match (old.is_applying(), new.is_applying()) {
        (false, true) => check_install_start(world, case),
        (true, true)
            if new.applied_index() > old.applied_index()
                && new.truncated_id().index == new.applied_index() =>
        {
            check_install_start(world, case)
        }
        (true, true) => ensure(new.apply_state == old.apply_state, &SNAPSHOT, case.store, || {
            format!(
                "Store {} applies entries of region {} up to index {} while it is still installing a \
                 snapshot at index {}",
                case.store,
                case.region_id,
                new.applied_index(),
                old.applied_index()
            )
        }),
        (true, false) if new.is_normal() => check_install_end(world, case),
        _ => Ok(()),
    }
}

fn check_install_start(world: &mut World, case: &RegionWrite<'_>) -> Verdict {
    let RegionWrite { store, region_id, old, new, .. } = *case;
    let now = world.now;
    world.store(store).snapshot_install_times.insert(region_id, now);
    let (applied, truncated) = (new.applied_index(), new.truncated_id());
    let report = |problem: &str| {
        format!(
            "Store {store} begins to install a snapshot of region {region_id} at index {applied} (term {}), \
             {problem}",
            truncated.term
        )
    };
    ensure(applied > old.applied_index(), &SNAPSHOT, store, || {
        report(&format!("but has already applied up to index {}", old.applied_index()))
    })?;
    ensure(truncated.index == applied, &SNAPSHOT, store, || {
        report(&format!(
            "but records the truncated index {} instead of the snapshot's index",
            truncated.index
        ))
    })?;
    ensure(new.snapshot_raft_state.is_some(), &SNAPSHOT, store, || {
        report(
            "without the snapshot's Raft state in the same batch: if raftdb loses its next write, the \
             store can neither finish nor undo the installation",
        )
    })?;
    let group = world.history.regions.get(&region_id);
    let term = group.and_then(|group| group.term(applied));
    ensure(term.is_none_or(|term| term == truncated.term), &SNAPSHOT, store, || {
        report(&format!("but the committed entry at that index has term {}", term.unwrap_or_default()))
    })?;
    lineage::check_region_matches_log(world, case)
}

fn check_install_end(world: &mut World, case: &RegionWrite<'_>) -> Verdict {
    let RegionWrite { store, region_id, new, .. } = *case;
    let index = new.applied_index();
    let Some(mismatch) = data::find_wrong_key(world, store, region_id, index) else { return Ok(()) };
    ensure(false, &SNAPSHOT, store, || {
        format!(
            "Store {store} has installed a snapshot of region {region_id} at index {index}, but the data does \
             not match the log at that index: {}",
            mismatch.description
        )
    })
}
