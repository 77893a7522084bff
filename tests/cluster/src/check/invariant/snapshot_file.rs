//! Checks that a store does not delete a snapshot file that it still needs (rule S11).

use ::kv::raftstore::StoreId;

use super::super::observe::{FileEvent, SnapshotFile};
use super::super::rules::SNAPSHOT_FILE;
use super::super::world::World;
use super::super::{Verdict, ensure};

/// Counts the readers of `file` on `store`, and checks that it is not deleted while it is needed.
pub fn check_file_event(world: &mut World, store: StoreId, file: SnapshotFile, event: FileEvent) -> Verdict {
    let view = world.store(store);
    match event {
        FileEvent::Opened => *view.open_files.entry(file).or_default() += 1,
        FileEvent::Closed => {
            if let Some(count) = view.open_files.get_mut(&file) {
                *count = count.saturating_sub(1);
            }
        }
        FileEvent::Deleted => return check_file_deletion(world, store, file),
    }
    Ok(())
}

fn check_file_deletion(world: &mut World, store: StoreId, file: SnapshotFile) -> Verdict {
    let view = world.store(store);
    let SnapshotFile { region_id, term, index, received } = file;
    let report = |reason: &str| {
        let kind = if received { "received" } else { "generated" };
        format!(
            "Store {store} deletes the {kind} snapshot of region {region_id} at index {index} (term {term}), \
             {reason}"
        )
    };
    let readers = view.open_files.get(&file).copied().unwrap_or_default();
    ensure(readers == 0, &SNAPSHOT_FILE, store, || report("which is being read"))?;
    let waiting = view.durable_kv.get(&region_id).filter(|states| states.is_applying());
    let is_needed = received && waiting.is_some_and(|states| states.applied_index() == index);
    ensure(!is_needed, &SNAPSHOT_FILE, store, || {
        report("but the durable state in its kvdb says that the snapshot must still be installed")
    })
}
