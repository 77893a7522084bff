//! Makes snapshots of regions, and deletes their files when nobody needs them any more.

use std::sync::mpsc::SyncSender;
use std::sync::{Arc, Mutex};

use prost::Message;
use proto::eraftpb::{Snapshot, SnapshotMetadata};
use proto::metapb::Region;
use proto::raft_serverpb::RaftSnapshotData;

use super::{survey, wake};
use crate::clock::{Clock, ManualClock};
use crate::engine;
use crate::raftstore::context::{Fatal, Mailboxes, Observer, StoreEvent};
use crate::raftstore::meta::store_meta::StoreMeta;
use crate::raftstore::msg::{CasualMsg, SizeFound};
use crate::raftstore::peer_storage::conf_state_of;
use crate::raftstore::task::SnapshotTask;
use crate::snap::{self, Built, SnapKey, SnapManager};
use crate::worker::Runnable;

/// Works off [`SnapshotTask`]s. It reads views of the data and writes files, so it and the region worker need not wait for each
/// other. Files that somebody has pinned, as each that is being installed, are not stale.
pub struct SnapshotRunner {
    snaps: SnapManager,
    mailboxes: Arc<dyn Mailboxes>,
    observer: Arc<dyn Observer>,
    fatal: Arc<Fatal>,
    /// Holds the budget that checksums are charged to.
    store_meta: Arc<Mutex<StoreMeta>>,
    /// Measures how long checksums take.
    clock: Arc<dyn Clock>,
}

impl SnapshotRunner {
    /// A runner for the store that has these.
    pub fn new(
        snaps: SnapManager,
        mailboxes: Arc<dyn Mailboxes>,
        observer: Arc<dyn Observer>,
        fatal: Arc<Fatal>,
    ) -> SnapshotRunner {
        let (store_meta, clock) = (Arc::default(), Arc::new(ManualClock::default()));
        SnapshotRunner { snaps, mailboxes, observer, fatal, store_meta, clock }
    }

    /// Makes the runner charge checksums to the budget in `store_meta`, timed by `clock`.
    pub(crate) fn charging(self, store_meta: Arc<Mutex<StoreMeta>>, clock: Arc<dyn Clock>) -> SnapshotRunner {
        SnapshotRunner { store_meta, clock, ..self }
    }

    fn compute_hash(&self, region: &Region, index: u64, data: &dyn engine::Read) {
        let began = self.clock.now();
        match survey::checksum(data, region) {
            Ok((hash, bytes)) => {
                let now = self.clock.now();
                let mut meta = self.store_meta.lock().expect("nothing panics while it holds this lock");
                meta.charge_check(region.id, bytes, began, now);
                drop(meta);
                wake(&*self.mailboxes, region.id, CasualMsg::HashComputed { index, hash });
            }
            Err(error) => self.fatal.stop(format!("cannot read region {}: {error}", region.id)),
        }
    }

    fn measure(&self, region: &Region, data: &dyn engine::Read, bytes_max: u64, split_bytes: u64) {
        match survey::measure(data, region, bytes_max, split_bytes) {
            Ok((bytes, split_keys)) => {
                let version = region.region_epoch.unwrap_or_default().version;
                let found = Some(SizeFound { version, bytes, split_keys });
                wake(&*self.mailboxes, region.id, CasualMsg::SizeFound(found));
            }
            Err(error) => self.fatal.stop(format!("cannot read region {}: {error}", region.id)),
        }
    }

    /// Writes the file of a snapshot, or takes the last one if it is still of use; hands the message that goes with it to the waiting
    /// peer, and wakes it up. If that fails, the peer finds its channel closed, and asks again when Raft does.
    fn generate(&self, order: &Order, data: engine::Snapshot, notifier: SyncSender<Snapshot>) {
        if let Some((key, built)) = self.snaps.reusable(&order.region, order.truncated) {
            // It did not get through, or another peer wants one, too.
            drop(data);
            let _ = notifier.try_send(order.message(&key, built));
            drop(notifier);
            return wake(&*self.mailboxes, key.region_id, CasualMsg::SnapshotGenerated);
        }
        let key = order.key();
        let built = self.snaps.build(&key, &order.region, &*data);
        // Not longer than it takes: it pins everything that was overwritten since.
        drop(data);
        match built {
            Ok(built) => {
                let (region_id, index) = (key.region_id, key.index);
                self.observer.on_event(StoreEvent::SnapshotGenerated { region_id, index });
                // Nobody listens if the peer lost interest: it stepped down, or is gone.
                let _ = notifier.try_send(order.message(&key, built));
            }
            Err(snap::Error::Engine(error)) => self.fatal.stop(format!("cannot read {key}: {error}")),
            Err(error) => log::warn!("no snapshot of {key}: {error}"),
        }
        drop(notifier);
        wake(&*self.mailboxes, key.region_id, CasualMsg::SnapshotGenerated);
    }
}

impl Runnable for SnapshotRunner {
    type Task = SnapshotTask;

    fn run(&mut self, tasks: Vec<SnapshotTask>) {
        for task in tasks {
            if self.fatal.is_stopped() {
                return;
            }
            match task {
                SnapshotTask::Generate { region, apply_state, applied_term, snapshot, notifier } => {
                    let truncated = apply_state.truncated_state.map_or(0, |state| state.index);
                    let index = apply_state.applied_index;
                    let order = Order { region, index, term: applied_term, truncated };
                    self.generate(&order, snapshot, notifier);
                }
                SnapshotTask::ComputeHash { region, index, snapshot } => {
                    self.compute_hash(&region, index, &*snapshot);
                }
                SnapshotTask::MeasureRegion { region, snapshot, bytes_max, split_bytes } => {
                    self.measure(&region, &*snapshot, bytes_max, split_bytes);
                }
                SnapshotTask::DeleteCutOff { region_id, truncated_index } => {
                    self.snaps.forget_cut_off(region_id, truncated_index);
                }
                SnapshotTask::DeleteStale { now, keep_ms } => self.snaps.delete_stale(now, keep_ms),
            }
        }
    }
}

/// What a snapshot is to be made of: a region, as of an applied entry.
struct Order {
    region: Arc<Region>,
    index: u64,
    term: u64,
    /// Last entry that the log does not hold any more.
    truncated: u64,
}

impl Order {
    fn key(&self) -> SnapKey {
        SnapKey { region_id: self.region.id, term: self.term, index: self.index }
    }

    /// What Raft sends with the file of `key`: position, members, and what the file holds.
    fn message(&self, key: &SnapKey, built: Built) -> Snapshot {
        let data = RaftSnapshotData {
            region: Some(Region::clone(&self.region)),
            file_size: built.file_size,
            meta: Some(built.meta),
            ..RaftSnapshotData::default()
        };
        let metadata = SnapshotMetadata {
            conf_state: Some(conf_state_of(&self.region)),
            index: key.index,
            term: key.term,
        };
        Snapshot { data: data.encode_to_vec().into(), metadata: Some(metadata) }
    }
}
