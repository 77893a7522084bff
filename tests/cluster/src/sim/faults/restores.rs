//! Faults in which data is lost or restored from an old backup. They hit the scheduler's directory, a store's
//! directory, or one of a store's databases.
//!
//! In runs with such faults, every store detects data loss as the real server does: its [`RestoreGuard`]
//! reports the store's progress to the scheduler. A store that is found to have lost data stays down, and the
//! scheduler replaces it. Every other store must pass the simulation's usual checks, which notice a lost
//! write that the guard has missed. Students write none of the code for this, and no graded test injects
//! these faults.

use std::collections::BTreeMap;
use std::sync::Arc;

use kv::engine::{Cf, Engines, Read, WriteBatch};
use kv::raftstore::meta::keys;
use kv::raftstore::restore_guard::RestoreGuard;
use proto::metapb;
use verdict::{Fault, Plan, RestoreFault, RestoredPart, StoreFault, Timed};

use crate::disk::{Disk, OpenGate, SimEngine};
use crate::sim::World;
use crate::sim::world::event::{End, Event};
use crate::sim::world::process::Disks;
use crate::sim::world::scheduler::Scheduler;

/// The interval at which a starting store asks the scheduler again whether it may run, in microseconds. The
/// store has to ask again if the scheduler cannot answer until it has heard from other stores.
const RETRY_US: u64 = 20_000;

/// The state of a run in which data directories are lost or restored: the backups, and each store's restore
/// guard, which detects that a store has lost data.
#[derive(Default)]
pub struct Restores {
    /// Each store's `RestoreGuard` and a private copy of its Raft database, by store index.
    ///
    /// The guard persists counters that reveal whether the store was restored from an old backup. It writes
    /// them to the private copy, so that the simulation's checker does not mistake them for writes of the
    /// raftstore. When the store goes down, the counters are copied to its real disk.
    guards: BTreeMap<usize, (RestoreGuard, Arc<SimEngine>)>,
    store_copies: BTreeMap<usize, [Disk; 2]>,
    /// Whether the start-up check for lost data is disabled, so that a store restored from an old backup
    /// rejoins the cluster undetected. A test uses this to show that the check is needed.
    is_unguarded: bool,
}

impl Restores {
    /// Returns an empty `Restores`, which tracks backups and data loss during a run. Returns `None` if no
    /// fault in `plan` loses or restores a data directory.
    pub fn for_plan(plan: &Plan) -> Option<Restores> {
        let is_restore_fault =
            |fault: &Timed<Fault>| matches!(fault.what, Fault::Store(StoreFault::Restore(_)));
        plan.faults.iter().any(is_restore_fault).then(Restores::default)
    }
}

impl World<'_> {
    /// Injects a fault that backs up, restores or loses a data directory of a store or the scheduler.
    pub fn on_restore_fault(&mut self, fault: RestoreFault) {
        let Some(scheduler) = &mut self.scheduler else { return };
        let now_ms = self.now / 1_000;
        match fault {
            RestoreFault::CopyScheduler => scheduler.call(|core| core.take_backup(now_ms)),
            RestoreFault::RestoreScheduler => scheduler.call(|core| core.restore(now_ms)),
            RestoreFault::RebuildScheduler => scheduler.call(|core| core.rebuild(now_ms)),
            RestoreFault::CopyStore { node } => self.with_stopped_store(node, |restores, i, disks| {
                restores.store_copies.insert(i, [disks.raft.clone(), disks.kv.clone()]);
            }),
            RestoreFault::RestoreStore { node, part } => {
                self.with_stopped_store(node, |restores, i, disks| {
                    if let Some(copy) = restores.store_copies.get(&i) {
                        replace_disks(disks, part, copy.clone());
                    }
                })
            }
            RestoreFault::LoseStore { node, part } => {
                self.with_stopped_store(node, |_, _, disks| replace_disks(disks, part, Default::default()));
            }
        }
    }

    /// Crashes a store briefly, and runs `action` on its disks while it is down.
    fn with_stopped_store(&mut self, node: u64, action: impl FnOnce(&mut Restores, usize, &mut Disks)) {
        let Some(i) = (node as usize).checked_sub(1).filter(|i| *i < self.stores.len()) else { return };
        self.crash_store(i, false, 20);
        if let (Some(restores), Some(disks)) = (&mut self.restores, &mut self.stores[i].disks) {
            restores.close_guard(i, disks);
            action(restores, i, disks);
        }
    }

    /// Checks, at start-up, that store `i` has not lost data by being restored from an old backup. The store
    /// sends its persisted counters to the scheduler, which compares them with earlier reports. Returns
    /// whether the store may start its raftstore now.
    pub fn check_no_data_lost(&mut self, i: usize) -> bool {
        let (Some(restores), Some(scheduler)) = (&mut self.restores, &mut self.scheduler) else {
            return true;
        };
        let store = &mut self.stores[i];
        let Some(disks) = store.disks.as_mut().filter(|_| !restores.is_unguarded) else { return true };
        restores.close_guard(i, disks);
        let open = |disk: &Disk| Arc::new(SimEngine::open(disk.clone(), Arc::new(OpenGate)));
        let (raft, kv) = (open(&disks.raft), open(&disks.kv));
        let now_ms = self.now / 1_000;
        let admitted =
            RestoreGuard::open(&Engines { raft: raft.clone(), kv: kv.clone() }).and_then(|mut guard| {
                if !report_store_state(&mut guard, scheduler, store.id, true, now_ms)? {
                    return Ok(None);
                }
                guard.checkpoint()?;
                Ok(report_store_state(&mut guard, scheduler, store.id, true, now_ms)?.then_some(guard))
            });
        match admitted {
            Ok(Some(guard)) => {
                *disks = Disks { raft: raft.disk(), kv: kv.disk() };
                restores.guards.insert(i, (guard, raft));
                return true;
            }
            Ok(None) => self
                .queue
                .push(self.now + RETRY_US, Event::End(End::Down { store: i, life: store.incarnation })),
            Err(_) => store.is_lost = true,
        }
        false
    }

    /// Sends the periodic report by which the scheduler detects that store `i` has lost data, if the store is
    /// running.
    pub fn send_report(&mut self, i: usize) {
        if self.restores.is_none() || !self.stores[i].is_up() || self.stores[i].pause_count > 0 {
            return;
        }
        let peers = self.peer_statuses(i);
        let (Some(restores), Some(scheduler)) = (&mut self.restores, &mut self.scheduler) else { return };
        let Some((guard, _)) = restores.guards.get_mut(&i) else { return };
        peers.iter().for_each(|peer| _ = guard.observe(&peer.region));
        let id = self.stores[i].id;
        let reported =
            guard.advance().and_then(|()| report_store_state(guard, scheduler, id, false, self.now / 1_000));
        reported.expect("a store that passed the start-up check for lost data is not rejected while it runs");
    }
}

impl Restores {
    /// Drops the `RestoreGuard` of store `i`, which is down. A guard keeps counters that reveal whether its
    /// store was restored from an old backup. This function copies them to the store's `disks`, so that the
    /// store finds them at its next start.
    fn close_guard(&mut self, i: usize, disks: &mut Disks) {
        let Some((_, guard_engine)) = self.guards.remove(&i) else { return };
        let mut batch = WriteBatch::new();
        for key in [keys::store_progress_key(), keys::scheduler_limits_key(), keys::scheduler_decisions_key()]
        {
            if let Ok(Some(value)) = guard_engine.get(Cf::Raft, &key) {
                batch.put(Cf::Raft, key, value);
            }
        }
        disks.raft.synced.write(&batch);
    }
}

fn replace_disks(disks: &mut Disks, part: RestoredPart, [raft, kv]: [Disk; 2]) {
    if part != RestoredPart::Kvdb {
        disks.raft = raft;
    }
    if part != RestoredPart::Raftdb {
        disks.kv = kv;
    }
}

/// Sends the scheduler the counters that reveal whether store `id` was restored from an old backup. `guard`
/// holds these counters and handles the scheduler's response. Returns `false` if the scheduler cannot respond
/// until other stores have sent theirs.
fn report_store_state(
    guard: &mut RestoreGuard,
    scheduler: &mut Scheduler,
    id: u64,
    is_starting: bool,
    now_ms: u64,
) -> kv::raftstore::Result<bool> {
    let store = metapb::Store { id, address: format!("n{id}"), ..metapb::Store::default() };
    let mut send = |report| scheduler.call(|core| core.on_report(&report, now_ms));
    let mut response = send(guard.report(&store, is_starting, false));
    if response.as_ref().is_some_and(|response| response.needs_decisions) {
        response = send(guard.report(&store, is_starting, true));
    }
    response.map_or(Ok(false), |response| guard.on_response(&response).map(|()| true))
}

#[cfg(test)]
mod tests {
    use harness::panics;
    use harness::simulation::Simulation as _;
    use verdict::Layers;

    use super::*;
    use crate::sim::scenarios::profile::RESTORES;

    /// Runs a simulation, without the stores' start-up check for lost data if `is_unguarded` is set. Returns
    /// whether the run passes, and how many stores that start-up check kept from starting.
    fn play(plan: &Plan, is_unguarded: bool) -> (bool, usize) {
        let mut world = World::new(plan, Layers::ALL);
        world.restores.as_mut().unwrap().is_unguarded = is_unguarded;
        let has_passed = panics::catch(|| world.run().is_ok()).unwrap_or(false);
        (has_passed, world.stores.iter().filter(|store| store.is_lost).count())
    }

    #[test]
    fn each_restore_fault_fails_the_run_only_without_the_guard() {
        type IsOfKind = fn(RestoreFault) -> bool;
        let kinds: [(IsOfKind, usize); 3] = [
            (|fault| matches!(fault, RestoreFault::CopyScheduler | RestoreFault::RestoreScheduler), 0),
            (|fault| matches!(fault, RestoreFault::LoseStore { .. }), 1),
            (
                |fault| {
                    use RestoreFault::{CopyStore, RestoreStore};
                    matches!(fault, CopyStore { .. } | RestoreStore { part: RestoredPart::Both, .. })
                },
                1,
            ),
        ];
        for (kind, (is_of_kind, rejected)) in kinds.into_iter().enumerate() {
            let has_only_this_kind = |plan: &Plan| {
                plan.faults.iter().all(|fault| match fault.what {
                    Fault::Store(StoreFault::Restore(fault)) => is_of_kind(fault),
                    _ => true,
                })
            };
            let mut plans = (0..200).map(|seed| RESTORES.draw_plan(seed)).filter(has_only_this_kind);
            let harmful =
                plans.find(|plan| !play(plan, true).0).unwrap_or_else(|| panic!("kind {kind} is harmless"));
            assert_eq!(play(&harmful, false), (true, rejected), "kind {kind}");
        }
    }
}
