//! Simulates a power loss while a store initializes its empty disks (bootstrap).
//!
//! The power loss is tried before each disk operation in turn. At each such point, every possible number of
//! surviving unsynced writes is tried. The store then repeats the bootstrap, and the cluster must start
//! normally.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kv::engine::WriteBatch;
use proto::metapb::Region;

use crate::disk::{Gate, OpenGate, Passage};
use crate::sim::World;
use crate::sim::world::process::Disks;

/// A power loss during a bootstrap: when it happens, and which writes survive.
#[derive(Clone, Copy, Debug)]
pub struct Cut {
    /// The number of disk operations that succeed before the power fails.
    calls: u64,
    /// The number of unsynced batches that survive in raftdb and in kvdb.
    keep: [usize; 2],
}

impl World<'_> {
    /// Returns the disks with which store `id` starts for the first time.
    pub fn initial_disks(&self, id: u64) -> Disks {
        self.bootstrap_cut
            .map_or_else(|| Disks::new(id, &self.region), |cut| disks_after(cut, id, &self.region))
    }
}

/// Returns the disks of a store whose bootstrap was interrupted by the power loss `cut` and then repeated.
pub fn disks_after(cut: Cut, store: u64, region: &Region) -> Disks {
    let (mut disks, _) = interrupted_bootstrap(store, region, cut.calls);
    disks.raft.lose_power(cut.keep[0]);
    disks.kv.lose_power(cut.keep[1]);
    disks.bootstrap(store, region, Arc::new(OpenGate)).expect("an interrupted bootstrap can be repeated")
}

/// Runs a bootstrap that crashes after `calls` disk operations. Returns the disks, and whether it was
/// interrupted.
fn interrupted_bootstrap(store: u64, region: &Region, calls: u64) -> (Disks, bool) {
    let gate = Arc::new(CrashAfterOps { op_count: AtomicU64::new(0), ops_allowed: calls });
    let disks = Disks::default().bootstrap(store, region, gate.clone());
    (disks.expect("the disks are empty and working"), gate.op_count.load(Ordering::Relaxed) > calls)
}

/// A fault injection hook that simulates a crash by discarding every disk operation after the first `calls`.
struct CrashAfterOps {
    op_count: AtomicU64,
    ops_allowed: u64,
}

impl CrashAfterOps {
    fn admit_op(&self) -> Passage {
        let is_allowed = self.op_count.fetch_add(1, Ordering::Relaxed) < self.ops_allowed;
        if is_allowed { Passage::Open } else { Passage::Shut }
    }
}

impl Gate for CrashAfterOps {
    fn before_write(&self) -> Passage {
        self.admit_op()
    }

    fn on_write(&self, _: &WriteBatch) {}

    fn before_sync(&self, _: usize) -> Passage {
        self.admit_op()
    }

    fn on_sync(&self) {}

    fn on_failure(&self) {}
}

#[cfg(test)]
mod tests {
    use harness::panics::{self, Panic};
    use harness::simulation::Simulation as _;
    use harness::simulation::Wrong;
    use verdict::{Layers, Plan};

    use super::*;
    use crate::sim::scenarios::profile::PROFILES;
    use crate::sim::world::store::first_region;

    /// Returns every possible power loss during a bootstrap.
    fn cuts() -> Vec<Cut> {
        let region = first_region(1);
        let mut cuts = Vec::new();
        for calls in 0.. {
            let (disks, is_cut) = interrupted_bootstrap(1, &region, calls);
            let [raft, kv] = [&disks.raft, &disks.kv].map(|disk| 0..=disk.unsynced());
            cuts.extend(raft.flat_map(|raft| kv.clone().map(move |kv| Cut { calls, keep: [raft, kv] })));
            if !is_cut {
                break;
            }
        }
        cuts
    }

    /// Runs the simulation that `plan` describes, on stores whose bootstrap was interrupted by the power loss
    /// `cut` and then repeated.
    ///
    /// # Errors
    /// A description of the rule violation or panic.
    fn play(plan: &Plan, cut: Cut) -> Result<(), String> {
        let describe_panic = |panic: Panic| format!("{cut:?}: panic at {}: {}", panic.place, panic.message);
        let mut world = World::new(plan, Layers::ALL);
        world.bootstrap_cut = Some(cut);
        match panics::catch(|| world.run()).map_err(describe_panic)? {
            Ok(()) => Ok(()),
            Err(Wrong::Broken(violation)) => {
                Err(format!("{cut:?}: {}: {}", violation.rule.id, violation.seen))
            }
            Err(Wrong::Panicked(panic, _)) => Err(describe_panic(panic)),
        }
    }

    #[test]
    fn cluster_starts_after_a_power_loss_at_any_point_of_bootstrap() {
        let plan = PROFILES[0].draw_plan(1);
        let cuts = cuts();
        assert_eq!(cuts.len(), 13, "eight calls, four of them syncs of one batch");
        for cut in cuts {
            if let Err(error) = play(&plan, cut) {
                panic!("{error}");
            }
        }
    }
}
