//! Converts a failing order of Raft events into a simulation run. Exhaustive searches and random walks find
//! such orders. Once converted, the failure can be saved, replayed and traced like any other simulation
//! failure.

use harness::panics;
use harness::plan::{PLAN_VERSION, calm_knobs};
use harness::simulation::Simulation as _;
use proto::eraftpb::ConfChangeType;
use verdict::{Knobs, Layers, Plan, Step};

use super::act::{Act, CrashBefore};
use super::world::{ELECTION_TICKS, Start, World};
use super::{FailingRun, Wrong, act};
use crate::sim::SimTest;
use crate::sim::schedule::deliver;

/// Converts `run`, a failing order of Raft events, into a plan that the simulator can replay. `failure` is the
/// failure that `run` caused, and the plan must cause it too. `layers` selects which groups of checks are
/// enabled.
///
/// Returns `None` if the simulator cannot reproduce the failure. This happens if it does not support one of
/// the steps, or executes one differently.
pub fn to_plan(test: &SimTest, run: &FailingRun, failure: &Wrong, layers: Layers) -> Option<Plan> {
    let schedule = panics::catch(|| to_schedule(test, run, layers)).ok().flatten()?;
    let (start_term, start_logs) = match run.start {
        Start::Fresh => (0, Vec::new()),
        Start::Logs { term, logs } => (term, logs.iter().map(|terms| terms.to_vec()).collect()),
    };
    let knobs = Knobs {
        heartbeat_ticks: 1,
        election_ticks: ELECTION_TICKS,
        max_message_bytes: run.tuning.max_message_bytes,
        max_inflight_messages: run.tuning.max_inflight_messages as u64,
        start_term,
        start_logs,
        ..calm_knobs(run.scope.voters)
    };
    let plan = Plan {
        version: PLAN_VERSION,
        test: test.name.to_owned(),
        noise: 0,
        knobs,
        faults: Vec::new(),
        operations: Vec::new(),
        schedule,
    };
    let replayed = test.play(&plan, layers, false).result.err()?;
    let is_same_failure = match failure {
        Wrong::Broken(violation) => replayed.rule() == violation.rule.id,
        Wrong::Panicked { panic, .. } => replayed.rule() == format!("panic at {}", panic.place),
    };
    is_same_failure.then_some(plan)
}

/// Translates `run`, a failing sequence of events that a search has found, into the simulator's replay steps.
/// It executes `run` again to look up the contents of each message. Returns `None` if a step cannot be
/// translated.
fn to_schedule(test: &SimTest, run: &FailingRun, layers: Layers) -> Option<Vec<Step>> {
    let mut world = World::new(test.face, &run.scope, run.start, run.tuning, layers).ok()?;
    let mut steps: Vec<Step> = (1..=run.scope.voters).map(|node| Step::Start { node }).collect();
    for &step in &run.steps {
        if !world.is_enabled(step.act) {
            continue;
        }
        let (node, sent) = (world.peer_of(step.act), world.sent);
        let replay_steps = to_replay_steps(&world, step.act)?;
        // The last step violates the rule, possibly in the middle of a call.
        let result = panics::catch(|| world.execute(step));
        if let Some(crash_point) = step.fuse {
            let (calls, keep) = match crash_point {
                CrashBefore::Write => (0, 0),
                CrashBefore::Sync(keep) => (1, u64::from(keep)),
                CrashBefore::Send => (2, u64::MAX),
                CrashBefore::Apply => (2 + world.sent - sent, 0),
            };
            steps.push(Step::CrashAtSeam { node, calls, keep });
        }
        steps.extend(replay_steps);
        if step.fuse.is_some() || matches!(step.act, Act::Crash { .. }) {
            steps.push(Step::Start { node });
        }
        if !matches!(result, Ok(Ok(()))) {
            break;
        }
    }
    Some(steps)
}

fn to_replay_steps(world: &World, act: act::Act) -> Option<Vec<Step>> {
    let step = match act {
        Act::Deliver { key, .. } => {
            let in_flight = world.net.iter().find(|in_flight| in_flight.key == key)?;
            deliver(in_flight.message.from, &in_flight.message)
        }
        // A schedule needs no step for a loss, because a message that no step delivers is lost.
        Act::Lose { .. } => return Some(Vec::new()),
        Act::Campaign(node) => Step::Campaign { node },
        Act::Beat(node) if world.is_leader(node) => Step::Tick { node, times: 1 },
        Act::Wait(node) if world.is_leader(node) => Step::Tick { node, times: 2 * ELECTION_TICKS + 4 },
        Act::Beat(_) | Act::Wait(_) => return Some(Vec::new()),
        Act::Propose(node) => Step::Propose { node, count: 1 },
        Act::Hold(node) => Step::SlowDisk { node, after: 0 },
        Act::Release(node) => Step::Synced { node },
        Act::Lag(node) if world.is_apply_stalled(node) => Step::Applied { node },
        Act::Lag(node) => Step::SlowApply { node, after: 0 },
        Act::Crash { node, keep } => Step::Crash { node, keep: u64::from(keep) },
        Act::Compact(node) => Step::Compact { node },
        Act::Transfer { at, to } => Step::Transfer { node: at, to },
        Act::Change { at, kind, node } => {
            let kind = ConfChangeType::try_from(kind).ok()?;
            let (add, learner) = (kind != ConfChangeType::RemoveNode, kind == ConfChangeType::AddLearnerNode);
            Step::Change { node: at, peer: node, add, learner }
        }
        Act::Report { at, peer, failed } => Step::Report { node: at, to: peer, what: 1 + u8::from(failed) },
    };
    Some(vec![step])
}
