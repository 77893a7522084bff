//! Simulations: several clients run random transactions on the same keys, under faults drawn from a seed.

mod plan;
mod run;

use harness::simulation::{self, Played, Simulation};
use verdict::{Layers, Operation, Plan, TxnAct};

pub use plan::Profile;

/// A graded simulation.
pub struct ClientTest {
    /// The test's full name, such as `5::chaos`.
    pub name: &'static str,
    pub profile: Profile,
}

impl Simulation for ClientTest {
    fn name(&self) -> &'static str {
        self.name
    }

    fn draw_plan(&self, seed: u64) -> Plan {
        plan::draw_plan(self.name, self.profile, seed)
    }

    fn play(&self, plan: &Plan, layers: Layers, record: bool) -> Played {
        simulation::play(run::Run::new(plan, layers, record))
    }

    fn simpler(&self, operation: &Operation) -> Option<Operation> {
        let Operation::Txn(act) = *operation else { return None };
        let write_only = TxnAct { reads: 0, scans: false, ..act };
        Some(Operation::Txn(if write_only == act { TxnAct { dies_after: 0, ..act } } else { write_only }))
    }
}
