//! Random walks and exhaustive search over event orders. They use the same public interface and checks as the
//! simulation.
//!
//! A simulation varies the *timing* of events, whereas a search varies their *order*. Three peers and a
//! handful of messages and timeouts expose most bugs, if every order is tried and every step is checked.
//!
//! - [`walk`] takes about a hundred random steps per walk.
//! - [`bfs`] tries all steps breadth first, and so finds a shortest failing scenario.
//! - [`stories`] leads the search to states that are worth exploring.

pub mod act;
pub mod bfs;
mod failure;
pub mod figures;
mod hash;
pub mod report;
mod schedule;
mod scope;
pub mod stories;
#[cfg(test)]
mod tests;
pub mod walk;
pub mod world;

use harness::evidence;
use harness::judge::Verdict;
use harness::panics::{self, Panic};
use harness::simulation::Simulation;
use harness::suite::Search;
use verdict::{Cost, Failure, FailureKind, Layers};

use crate::check::Violation;
use crate::core::CoreApi;
use crate::disk::mix;
use crate::sim::{Profile, SimTest, laws};
use act::Step;
use bfs::Found;
use failure::FailingRun;
use stories::{ON_THE_WAY, Story};
use walk::Walker;
use world::{Tuning, World};

pub use failure::Wrong;
pub use scope::Scope;

/// A graded test that explores orders of Raft events, by random walks and by exhaustive searches.
#[derive(Clone, Copy, Debug)]
pub struct SearchTest {
    /// The test's full name, including its course part, such as `2aa::election_walks`.
    pub name: &'static str,
    /// Whether the peers are driven through `Raft` directly or through `RawNode`.
    pub face: CoreApi,
    /// The group size and the kinds of events, such as proposals or snapshots, that the test may use.
    pub scope: Scope,
    /// Number of random walks, each of which is one randomly chosen sequence of events.
    pub walks: u64,
    /// The scenarios of the exhaustive search. Each steers the group into a state where bugs are likely, and
    /// tries all orders of events from there.
    pub stories: &'static [Story],
    /// The simulation that replays this test's failures. This test saves a failing order of events as a
    /// simulation run, so that it can be replayed and traced with the same tools as other failures.
    pub simulation: SimTest,
}

impl SearchTest {
    const fn new(
        name: &'static str,
        face: CoreApi,
        scope: Scope,
        walks: u64,
        stories: &'static [Story],
    ) -> SearchTest {
        // A schedule lists every step, so the profile does not matter.
        let simulation = SimTest { name, face, profile: Profile::MEMBERSHIP };
        SearchTest { name, face, scope, walks, stories, simulation }
    }

    /// Creates the test that explores event orders for part 2aa of the course, which covers elections only.
    pub const fn election(name: &'static str) -> SearchTest {
        let stories = &[stories::LOST_VOTE, stories::RIVALS];
        SearchTest::new(name, CoreApi::Bare, Scope::ELECTION, 6_000, stories)
    }

    /// Creates the search test of part 2ab, which covers elections and replication.
    pub const fn replication(name: &'static str) -> SearchTest {
        let stories = &[stories::OLD_LEADER, stories::FIGURE_EIGHT];
        SearchTest::new(name, CoreApi::Bare, Scope::REPLICATION, 10_000, stories)
    }

    /// Creates the search test of part 2ac, which covers elections and replication through `RawNode`.
    pub const fn ready(name: &'static str) -> SearchTest {
        SearchTest::new(name, CoreApi::Raw, Scope::REPLICATION, 6_000, &[stories::OLD_LEADER])
    }

    /// Creates the search test of the Raft half of part 2c, which adds snapshots.
    pub const fn snapshot(name: &'static str) -> SearchTest {
        SearchTest::new(name, CoreApi::Raw, Scope::SNAPSHOT, 8_000, &[stories::SNAPSHOT_RACE])
    }

    /// Creates the test that tries many orders of Raft events for part 3a of the course. Its events include
    /// leader transfers and membership changes.
    pub const fn membership(name: &'static str) -> SearchTest {
        let stories = &[stories::HAND_OVER, stories::CHANGE_RACE];
        SearchTest::new(name, CoreApi::Raw, Scope::MEMBERSHIP, 10_000, stories)
    }
}

/// The limit, in bytes, on the recording of the tested code's return values, which the grader replays to
/// verify a result. No further random walk starts once the recording reaches it.
const EVIDENCE_BYTES_MAX: usize = 8 << 20;

impl Search for SearchTest {
    fn name(&self) -> &'static str {
        self.name
    }

    fn simulation(&self) -> &dyn Simulation {
        &self.simulation
    }

    /// Runs the test's exhaustive searches and random walks over event orders, with the kinds of checks that
    /// `layers` enables. The same `base_seed` always gives the same result.
    fn run(&self, base_seed: u64, layers: Layers) -> (Verdict, Cost) {
        let mut cost = Cost::default();
        let verdict = search(self, base_seed, layers, &mut cost);
        (verdict, cost)
    }
}

/// Runs the exhaustive searches of `test`, and then its random walks. The exhaustive searches come first
/// because they find the shortest failing sequences.
///
/// `layers` selects which groups of checks are enabled. The numbers of runs and events are added to `cost`.
fn search(test: &SearchTest, base_seed: u64, layers: Layers, cost: &mut Cost) -> Verdict {
    for scenario in test.stories {
        if let Some((failure, run)) = run_scenario(test, scenario, layers, cost) {
            return report_failure(test, failure, run, layers, cost);
        }
    }
    for seed in (0..test.walks).take_while(|_| evidence::length() < EVIDENCE_BYTES_MAX) {
        if let Some((failure, run)) = run_random_walk(test, base_seed, seed, layers, cost) {
            return report_failure(test, failure, run, layers, cost);
        }
    }
    // If the evidence limit ended the walks early, their lack of progress proves nothing.
    let is_evidence_full = evidence::length() >= EVIDENCE_BYTES_MAX;
    check_enough_activity(test, cost).filter(|_| !is_evidence_full).unwrap_or(Verdict::Passed)
}

fn scenario_tuning(scenario: &Story) -> Tuning {
    Tuning { max_message_bytes: if scenario.single { 0 } else { 1 << 20 }, max_inflight_messages: 8 }
}

fn run_scenario(
    test: &SearchTest,
    scenario: &Story,
    layers: Layers,
    cost: &mut Cost,
) -> Option<(Wrong, FailingRun)> {
    let tuning = scenario_tuning(scenario);
    let mut run =
        FailingRun { scope: test.scope, start: scenario.start, tuning, steps: Vec::new(), seed: None };
    let started = panics::catch(|| World::new(test.face, &test.scope, scenario.start, tuning, layers));
    let mut world = match started {
        Ok(Ok(world)) => world,
        Ok(Err(violation)) => return Some((Wrong::Broken(violation), run)),
        Err(panic) => return Some((startup_failure(panic), run)),
    };
    cost.runs += 1;
    for &(allow, goal) in scenario.stages {
        match bfs::search(&world, &test.scope, &ON_THE_WAY, allow, Some(goal), &mut cost.events) {
            Found::Goal(next, steps) => {
                world = *next;
                run.steps.extend(steps);
            }
            Found::Wrong(failure, steps) => {
                run.steps.extend(steps);
                return Some((*failure, run));
            }
            // An implementation that does not reach this goal is left to the walks.
            Found::Nothing => return None,
        }
    }
    match bfs::search(&world, &test.scope, &scenario.budget, scenario.allow, None, &mut cost.events) {
        Found::Wrong(failure, steps) => {
            run.steps.extend(steps);
            Some((*failure, run))
        }
        Found::Goal(..) | Found::Nothing => None,
    }
}

fn startup_failure(panic: Panic) -> Wrong {
    Wrong::Panicked { panic, node: 0 }
}

fn run_random_walk(
    test: &SearchTest,
    base_seed: u64,
    seed: u64,
    layers: Layers,
    cost: &mut Cost,
) -> Option<(Wrong, FailingRun)> {
    let mut walker = Walker::new(&test.scope, mix(mix(base_seed) ^ mix(seed ^ 0x5eed)));
    let scope = *walker.scope();
    let mut run =
        FailingRun { scope, start: walker.start, tuning: walker.tuning, steps: Vec::new(), seed: Some(seed) };
    run.steps.reserve(walker.length);
    cost.runs += 1;
    let steps = &mut run.steps;
    let mut node = 0;
    let result = panics::catch(|| {
        let mut world = World::new(test.face, walker.scope(), walker.start, walker.tuning, layers)?;
        for _ in 0..walker.length {
            let step = walker.choose(&world);
            steps.push(step);
            node = world.peer_of(step.act);
            world.execute(step)?;
        }
        cost.messages += world.sent;
        cost.committed += world.checker.committed();
        // A search has no clock, so the number of terms with a leader serves as its time.
        cost.ticks += world.checker.leaders();
        Ok(())
    });
    cost.events += run.steps.len() as u64;
    Wrong::of(result, node).map(|failure| (failure, run))
}

/// Executes `steps` on a new Raft group that has the initial state of `run`. If a step violates a rule or
/// panics, returns that failure and the number of steps executed, including the failing one.
fn replay(test: &SearchTest, run: &FailingRun, steps: &[Step], layers: Layers) -> Option<(Wrong, usize)> {
    let mut step_count = 0;
    let mut node = 0;
    let replayed = panics::catch(|| {
        let mut world = World::new(test.face, &run.scope, run.start, run.tuning, layers)?;
        for step in steps {
            node = world.peer_of(step.act);
            step_count += 1;
            world.execute(*step)?;
        }
        Ok(())
    });
    Wrong::of(replayed, node).map(|failure| (failure, step_count))
}

/// Shrinks the failing sequence of events `run` by removing steps, as long as it still ends with the same
/// failure as `failure`.
fn shrink(test: &SearchTest, run: &mut FailingRun, failure: &Wrong, layers: Layers) {
    let name = failure.name();
    let reproduce =
        |steps: &[Step]| replay(test, run, steps, layers).filter(|(failure, _)| failure.name() == name);
    let mut steps = run.steps.clone();
    let mut size = steps.len().div_ceil(2);
    while size > 0 {
        let mut at = 0;
        let mut smaller = false;
        while at < steps.len() {
            let mut candidate = steps.clone();
            candidate.drain(at..(at + size).min(candidate.len()));
            match reproduce(&candidate) {
                Some((_, step_count)) => {
                    candidate.truncate(step_count);
                    steps = candidate;
                    smaller = true;
                }
                None => at += size,
            }
        }
        if size > 1 {
            size = size.div_ceil(2);
        } else if !smaller {
            break;
        }
    }
    // Remove unnecessary crashes, which only make the report harder to follow.
    for at in 0..steps.len() {
        let mut candidate = steps.clone();
        candidate[at].fuse = None;
        if steps[at].fuse.is_some() && reproduce(&candidate).is_some() {
            steps = candidate;
        }
    }
    run.steps = steps;
}

fn report_failure(
    test: &SearchTest,
    cause: Wrong,
    mut run: FailingRun,
    layers: Layers,
    cost: &Cost,
) -> Verdict {
    if let Some(text) = cause.not_implemented() {
        return Verdict::NotImplemented(text.to_owned());
    }
    if matches!(&cause, Wrong::Panicked { panic, .. } if panic.is_interruption()) {
        // The last step hangs, so only those before it can be replayed.
        run.steps.pop();
        let event_log = report::tell(test.face, &run.scope, run.start, run.tuning, &run.steps, layers).lines;
        let (findings, kind) = report::findings(&cause, Vec::new());
        let events = run.steps.len() as u64;
        let failure =
            Failure { kind, findings, story: event_log, seed: None, plan: None, events, passed_before: 0 };
        return Verdict::Failed(Box::new(failure));
    }
    let Some((replayed, _)) = replay(test, &run, &run.steps, layers) else {
        return Verdict::Failed(Box::new(report::not_deterministic(&cause, run.seed, cost)));
    };
    if replayed.name() == cause.name() {
        shrink(test, &mut run, &cause, layers);
    }
    let narration = report::tell(test.face, &run.scope, run.start, run.tuning, &run.steps, layers);
    let (findings, kind) = report::findings(narration.wrong.as_ref().unwrap_or(&cause), narration.advice);
    Verdict::Failed(Box::new(Failure {
        kind,
        findings,
        story: narration.lines,
        seed: run.seed,
        plan: schedule::to_plan(&test.simulation, &run, &cause, layers),
        events: run.steps.len() as u64,
        passed_before: run.seed.unwrap_or(0),
    }))
}

/// Returns a failure if the counters in `cost` show that the test's runs elected too few leaders or committed
/// too few entries. Otherwise an implementation that does nothing would pass, since it violates no safety
/// rule.
fn check_enough_activity(test: &SearchTest, cost: &Cost) -> Option<Verdict> {
    let has_enough_activity = test.walks < 100
        || (cost.ticks > test.walks / 4 && (!test.scope.proposals || cost.committed > test.walks));
    if has_enough_activity {
        return None;
    }
    let seen = format!(
        "only {} leaders were elected and {} entries committed in {} runs",
        cost.ticks, cost.committed, cost.runs
    );
    let finding = Violation { rule: &laws::WORKS, node: 0, seen }.to_finding();
    Some(Verdict::Failed(Box::new(Failure {
        kind: FailureKind::Broken,
        findings: vec![finding],
        story: Vec::new(),
        seed: None,
        plan: None,
        events: cost.events,
        passed_before: cost.runs,
    })))
}
