//! Grades the tests that an instructor has added, as simulations.
//!
//! Such a test is a function that calls [`scenarios`], as a student's own test calls the crate of that name. The
//! plan reaches those calls, and their result returns, through a thread-local variable.

use std::cell::RefCell;

use harness::panics;
use harness::plan::calm_knobs;
use harness::simulation::{Place, Played, Simulation, Wrong};
use harness::suite::{Suites, Test};
use verdict::{Knobs, Layers, Operation, PLAN_VERSION, Plan};

/// The run of an added test that is in progress.
struct Run {
    plan: Plan,
    record: bool,
    /// The result of the test's scenarios so far.
    played: Option<Played>,
}

thread_local! {
    static RUN: RefCell<Option<Run>> = const { RefCell::new(None) };
}

/// An added test.
pub struct Scenario {
    name: &'static str,
    body: fn(),
}

impl Scenario {
    /// Creates the test with the full name `name`.
    pub const fn new(name: &'static str, body: fn()) -> Scenario {
        Scenario { name, body }
    }
}

impl Simulation for Scenario {
    fn name(&self) -> &'static str {
        self.name
    }

    /// Returns a plan of which only the seed matters, because the test chooses its nodes and faults.
    fn draw_plan(&self, seed: u64) -> Plan {
        let (test, knobs) = (self.name.to_owned(), calm_knobs(1));
        let (faults, operations, schedule) = Default::default();
        Plan { version: PLAN_VERSION, test, noise: seed, knobs, faults, operations, schedule }
    }

    fn play(&self, plan: &Plan, _: Layers, record: bool) -> Played {
        RUN.set(Some(Run { plan: plan.clone(), record, played: None }));
        let panic = panics::catch(self.body).err();
        let Some(mut played) = RUN.take().and_then(|run| run.played) else {
            let cause =
                panic.map_or("it must call a function of `scenarios`".to_owned(), |panic| panic.message);
            panic!("{} has started no simulation: {cause}", self.name);
        };
        match (&mut played.result, panic) {
            (Ok(()), Some(panic)) => played.result = Err(Wrong::Panicked(panic, Place::default())),
            // The path of the test's file starts with a folder that differs between machines.
            (Err(Wrong::Broken(violation)), _) => {
                violation.seen.replace_range(..violation.seen.find("tests/added/").unwrap_or(0), "");
            }
            _ => {}
        }
        played
    }

    fn simpler(&self, _: &Operation) -> Option<Operation> {
        None
    }
}

/// Runs one scenario of the current test with `knobs`, unless an earlier one has failed.
///
/// # Panics
/// No added test is in progress on this thread.
pub fn run_scenario(knobs: Knobs, play: impl Fn(&Plan, bool) -> Played) {
    let mut run = RUN.take().expect("a scenario must not be started within another, or on another thread");
    if run.played.as_ref().is_none_or(|previous| previous.result.is_ok()) {
        let mut played = play(&Plan { knobs, ..run.plan.clone() }, run.record);
        if let Some(previous) = &run.played {
            played.hash ^= previous.hash.rotate_left(1);
            played.cost += &previous.cost;
        }
        run.played = Some(played);
    }
    RUN.set(Some(run));
}

/// Returns `suites` with the `added` tests after its own.
pub fn extend(suites: &'static Suites, added: &'static [Test]) -> &'static Suites {
    Box::leak(Box::new(Suites { tests: [suites.tests, &[added]].concat().leak(), ..*suites }))
}

/// The part of the crate `scenarios` that a test of a Raft part can use.
pub mod scenarios {
    use harness::plan::calm_knobs;
    pub use proto::eraftpb::MessageType;
    pub use raft::Role;

    use super::run_scenario;
    use crate::core::CoreApi;
    use crate::script::checked_size;
    pub use crate::script::{Control, Packet};
    use crate::sim::scripted::play;
    pub use crate::sim::scripted::{Group, Proposal};

    /// Runs `test` on a group of `size` peers that call `Raft` directly.
    pub fn group(size: u64, test: impl Fn(&mut Group<'_>) + Sync) {
        run_scenario(calm_knobs(checked_size(size)), |plan, record| play(CoreApi::Bare, plan, record, &test));
    }

    /// Runs `test` on a group of `size` peers that use `RawNode`.
    pub fn raw_node_group(size: u64, test: impl Fn(&mut Group<'_>) + Sync) {
        run_scenario(calm_knobs(checked_size(size)), |plan, record| play(CoreApi::Raw, plan, record, &test));
    }
}
