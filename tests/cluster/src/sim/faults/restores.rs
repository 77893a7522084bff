//! Directories that are lost, or restored from old copies: the scheduler's, a store's, or one of its
//! databases.
//!
//! In runs with such faults, every store has a [`RestoreGuard`] and exchanges reports with the scheduler, as
//! the server does. A store that its guard rejects stays down, and the scheduler replaces it. A store that
//! the guard lets through is held to the usual checks, so nothing else is needed to notice a lost write. No
//! hole is involved in any of this, and no graded test draws these faults.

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

/// The interval, in microseconds, at which a starting store retries its start-up report to the scheduler,
/// while the scheduler is waiting for the reports of other stores.
const RETRY_US: u64 = 20_000;

/// The state of a run in which data directories are lost or restored: the backups, and each store's restore
/// guard, which detects that a store has lost data.
#[derive(Default)]
pub struct Restores {
    /// Each store's restore guard, which detects that the store has lost data, by store index. A guard writes
    /// its records to a private copy of raftdb, so that the checker does not mistake them for the raftstore's
    /// writes. The records are copied to the store's disk when the store is down.
    guards: BTreeMap<usize, (RestoreGuard, Arc<SimEngine>)>,
    store_copies: BTreeMap<usize, [Disk; 2]>,
    /// Whether the restore guards are disabled, so that a store that has lost data starts undetected. A test
    /// uses this to show that the faults do harm without the guards.
    is_unguarded: bool,
}

impl Restores {
    /// Returns the initial state, or `None` if no fault in `plan` loses or restores a data directory.
    pub fn of(plan: &Plan) -> Option<Restores> {
        let is_ours = |fault: &Timed<Fault>| matches!(fault.what, Fault::Store(StoreFault::Restore(_)));
        plan.faults.iter().any(is_ours).then(Restores::default)
    }
}

impl World<'_> {
    /// Injects a fault that backs up, restores or loses a data directory of a store or the scheduler.
    pub fn on_restore_fault(&mut self, fault: RestoreFault) {
        let Some(scheduler) = &mut self.scheduler else { return };
        let now_ms = self.now / 1_000;
        match fault {
            RestoreFault::CopyScheduler => scheduler.call(|core| core.take_copy(now_ms)),
            RestoreFault::RestoreScheduler => scheduler.call(|core| core.restore(now_ms)),
            RestoreFault::RebuildScheduler => scheduler.call(|core| core.rebuild(now_ms)),
            RestoreFault::CopyStore { node } => self.with_stopped_store(node, |restores, i, disks| {
                restores.store_copies.insert(i, [disks.raft.clone(), disks.kv.clone()]);
            }),
            RestoreFault::RestoreStore { node, part } => {
                self.with_stopped_store(node, |restores, i, disks| {
                    if let Some(copy) = restores.store_copies.get(&i) {
                        replace(disks, part, copy.clone());
                    }
                })
            }
            RestoreFault::LoseStore { node, part } => {
                self.with_stopped_store(node, |_, _, disks| replace(disks, part, Default::default()));
            }
        }
    }

    /// Crashes a store briefly, and runs `act` on its disks while it is down.
    fn with_stopped_store(&mut self, node: u64, act: impl FnOnce(&mut Restores, usize, &mut Disks)) {
        let Some(i) = (node as usize).checked_sub(1).filter(|i| *i < self.stores.len()) else { return };
        self.die(i, false, 20);
        if let (Some(restores), Some(disks)) = (&mut self.restores, &mut self.stores[i].disks) {
            restores.close_guard(i, disks);
            act(restores, i, disks);
        }
    }

    /// Opens the restore guard of store `i`, which exchanges start-up reports with the scheduler to detect
    /// lost data. Returns whether the store may start its raftstore now.
    pub fn admit(&mut self, i: usize) -> bool {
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
                if !report(&mut guard, scheduler, store.id, true, now_ms)? {
                    return Ok(None);
                }
                guard.checkpoint()?;
                Ok(report(&mut guard, scheduler, store.id, true, now_ms)?.then_some(guard))
            });
        match admitted {
            Ok(Some(guard)) => {
                *disks = Disks { raft: raft.disk(), kv: kv.disk() };
                restores.guards.insert(i, (guard, raft));
                return true;
            }
            Ok(None) => {
                self.queue.push(self.now + RETRY_US, Event::End(End::Down { store: i, life: store.life }))
            }
            Err(_) => store.is_lost = true,
        }
        false
    }

    /// Sends the periodic report by which the scheduler detects that store `i` has lost data, if the store is
    /// running.
    pub fn send_report(&mut self, i: usize) {
        if self.restores.is_none() || !self.stores[i].is_up() || self.stores[i].paused > 0 {
            return;
        }
        let peers = self.peers(i);
        let (Some(restores), Some(scheduler)) = (&mut self.restores, &mut self.scheduler) else { return };
        let Some((guard, _)) = restores.guards.get_mut(&i) else { return };
        peers.iter().for_each(|peer| _ = guard.observe(&peer.region));
        let id = self.stores[i].id;
        let reported = guard.advance().and_then(|()| report(guard, scheduler, id, false, self.now / 1_000));
        reported.expect("a store that passed the start-up check for lost data is not rejected while it runs");
    }
}

impl Restores {
    /// Closes the restore guard of store `i`, which is down, and copies the guard's records to `disks`.
    fn close_guard(&mut self, i: usize, disks: &mut Disks) {
        let Some((_, private)) = self.guards.remove(&i) else { return };
        let mut batch = WriteBatch::new();
        for key in [keys::store_progress_key(), keys::scheduler_limits_key(), keys::scheduler_decisions_key()]
        {
            if let Ok(Some(value)) = private.get(Cf::Raft, &key) {
                batch.put(Cf::Raft, key, value);
            }
        }
        disks.raft.synced.write(&batch);
    }
}

fn replace(disks: &mut Disks, part: RestoredPart, [raft, kv]: [Disk; 2]) {
    if part != RestoredPart::Kvdb {
        disks.raft = raft;
    }
    if part != RestoredPart::Raftdb {
        disks.kv = kv;
    }
}

/// Sends the restore guard's report of store `id` to the scheduler, and passes the response to the guard.
/// Returns `false` if the scheduler is still waiting for other stores.
fn report(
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

    /// Runs a simulation. Returns whether it passes every check, and how many stores were rejected for having
    /// lost data.
    fn play(plan: &Plan, is_unguarded: bool) -> (bool, usize) {
        let mut world = World::new(plan, Layers::ALL);
        world.restores.as_mut().unwrap().is_unguarded = is_unguarded;
        let passes = panics::catch(|| world.run().is_ok()).unwrap_or(false);
        (passes, world.stores.iter().filter(|store| store.is_lost).count())
    }

    #[test]
    fn each_fault_does_harm_without_the_guard_and_none_with_it() {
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
            let is_alone = |plan: &Plan| {
                plan.faults.iter().all(|fault| match fault.what {
                    Fault::Store(StoreFault::Restore(fault)) => is_of_kind(fault),
                    _ => true,
                })
            };
            let mut plans = (0..200).map(|seed| RESTORES.draw_plan(seed)).filter(is_alone);
            let harmful =
                plans.find(|plan| !play(plan, true).0).unwrap_or_else(|| panic!("kind {kind} is harmless"));
            assert_eq!(play(&harmful, false), (true, rejected), "kind {kind}");
        }
    }
}
