//! Breadth-first exhaustive search over all orders of a few events. It finds a shortest failing scenario.

use std::collections::VecDeque;

use harness::evidence;
use harness::panics;
use proto::eraftpb::ConfChangeType;

use super::act::{Act, CrashBefore, Step};
use super::hash::VisitedSet;
use super::world::World;
use super::{Scope, Wrong};

/// The limits of an exhaustive search over event orders: how many events of each kind one explored sequence
/// may have, and how many steps the search tries in total.
#[derive(Clone, Copy, Debug)]
pub struct Budget {
    /// Maximum number of election timeouts in one explored sequence of steps.
    pub campaigns: u8,
    /// Maximum total of proposals, compactions, leader transfers and membership changes in one explored
    /// sequence of steps.
    pub requests: u8,
    /// Maximum number of crashes in one explored sequence of steps, including those in the middle of a step.
    pub crashes: u8,
    /// Maximum number of miscellaneous events in one explored sequence of steps. Three kinds share this
    /// limit: a heartbeat interval elapses, a message is duplicated, or a disk stalls.
    pub extras: u8,
    /// Maximum number of steps that the search executes, summed over all sequences of events that it
    /// explores.
    pub transitions: u64,
}

/// The result of an exhaustive search over the orders of events in a Raft group.
pub enum Found {
    /// A state of the Raft group that satisfies the search's goal, and the steps that lead to it.
    Goal(Box<World>, Vec<Step>),
    /// The breadth-first search over event orders ended without a result. Within its limits on the number of
    /// steps, it found neither a failure nor the group state that it was looking for.
    Nothing,
    /// A failure, and the steps that lead to it.
    Wrong(Box<Wrong>, Vec<Step>),
}

/// A predicate that decides whether a search may take an action in a given state of the Raft group.
pub type Allow = fn(&World, Act) -> bool;
/// The limit, in bytes, on the recording of the tested code's return values, which the grader replays to
/// verify a result. An exhaustive search stops early when the recording reaches it.
const EVIDENCE_BYTES_MAX: usize = 4 << 20;

/// A predicate that decides whether a state of the Raft group is the one that a search is looking for.
pub type Goal = fn(&World) -> bool;

/// Explores orders of events breadth first from the state `start`, until a state satisfies `goal`, a step
/// fails or `budget` is used up. Takes only actions that `allow` accepts, and adds the number of transitions
/// to `transition_count`.
pub fn search(
    start: &World,
    scope: &Scope,
    budget: &Budget,
    allow: Allow,
    goal: Option<Goal>,
    transition_count: &mut u64,
) -> Found {
    let mut first = start.clone();
    first.used = [0; 4];
    if goal.is_some_and(|goal| goal(&first)) {
        return Found::Goal(Box::new(first), Vec::new());
    }
    let mut visited = VisitedSet::new();
    for id in first.ids() {
        first.digest(id);
    }
    visited.insert(first.digest(0));
    // (parent, step) of each state; the first has none.
    let mut origins: Vec<(u32, Option<Step>)> = vec![(0, None)];
    let mut queue = VecDeque::from([(0u32, first)]);
    let limit = *transition_count + budget.transitions;
    let mut steps = Vec::new();
    while let Some((state_index, world)) = queue.pop_front() {
        steps.clear();
        push_enabled_steps(&world, scope, budget, &mut steps);
        for &step in steps.iter().filter(|step| allow(&world, step.act)) {
            if *transition_count >= limit || evidence::length() > EVIDENCE_BYTES_MAX {
                return Found::Nothing;
            }
            *transition_count += 1;
            let mut next = world.clone();
            charge_budget(&mut next, step);
            let node = next.peer_of(step.act);
            let result = panics::catch(|| next.execute(step));
            if let Some(failure) = Wrong::of(result, node) {
                return Found::Wrong(Box::new(failure), reconstruct_path(&origins, state_index, step));
            }
            if !visited.insert(next.digest(node)) {
                continue;
            }
            if goal.is_some_and(|goal| goal(&next)) {
                return Found::Goal(Box::new(next), reconstruct_path(&origins, state_index, step));
            }
            origins.push((state_index, Some(step)));
            queue.push_back((origins.len() as u32 - 1, next));
        }
    }
    Found::Nothing
}

fn reconstruct_path(origins: &[(u32, Option<Step>)], mut state_index: u32, last: Step) -> Vec<Step> {
    let mut steps = vec![last];
    while let (parent, Some(step)) = origins[state_index as usize] {
        steps.push(step);
        state_index = parent;
    }
    steps.reverse();
    steps
}

/// Counts `step` towards the limits on campaigns, requests, crashes and other events in one explored sequence
/// of steps. The counters are in `world.used`.
fn charge_budget(world: &mut World, step: Step) {
    let kind = match step.act {
        Act::Campaign(_) => Some(0),
        Act::Propose(_) | Act::Compact(_) | Act::Transfer { .. } | Act::Change { .. } => Some(1),
        Act::Crash { .. } => Some(2),
        Act::Beat(_) | Act::Deliver { again: true, .. } | Act::Hold(_) => Some(3),
        _ => None,
    };
    if let Some(kind) = kind {
        world.used[kind] += 1;
    }
    world.used[2] += u8::from(step.fuse.is_some());
}

/// Adds to `steps` every step that is possible in the state `world` without exceeding the event limits in
/// `budget`.
fn push_enabled_steps(world: &World, scope: &Scope, budget: &Budget, steps: &mut Vec<Step>) {
    let [campaigns, requests, crashes, extras] = world.used;
    let mut push = |act: Act| {
        steps.push(Step { act, fuse: None });
        if crashes < budget.crashes && !matches!(act, Act::Crash { .. } | Act::Lose { .. } | Act::Hold(_)) {
            // Other crash points are redundant: a crash before the write equals not taking the step, and one
            // after sending equals a later crash.
            for crash_point in [CrashBefore::Sync(1), CrashBefore::Send] {
                steps.push(Step { act, fuse: Some(crash_point) });
            }
        }
    };
    for in_flight in &world.net {
        push(Act::Deliver { key: in_flight.key, again: false });
        if extras < budget.extras {
            push(Act::Deliver { key: in_flight.key, again: true });
        }
    }
    for id in world.ids() {
        let is_leader = world.is_leader(id);
        if campaigns < budget.campaigns && !is_leader {
            push(Act::Campaign(id));
        }
        if extras < budget.extras && is_leader {
            push(Act::Beat(id));
        }
        if world.has_unsynced_ready(id) {
            push(Act::Release(id));
        }
        if crashes < budget.crashes {
            push(Act::Crash { node: id, keep: 0 });
        }
        if requests < budget.requests {
            push_client_requests(world, scope, id, is_leader, &mut push);
        }
    }
}

fn push_client_requests(world: &World, scope: &Scope, id: u64, is_leader: bool, push: &mut impl FnMut(Act)) {
    if scope.proposals && is_leader {
        push(Act::Propose(id));
    }
    if scope.snapshots && world.host(id).disk().view().applied.index > world.host(id).disk().view().base.index
    {
        push(Act::Compact(id));
    }
    for other in world.ids().filter(|&other| is_leader && other != id) {
        if scope.transfers {
            push(Act::Transfer { at: id, to: other });
        }
        if scope.membership {
            let is_voter = world.host(id).conf_state().voters.contains(&other);
            let kind = if is_voter { ConfChangeType::RemoveNode } else { ConfChangeType::AddNode };
            push(Act::Change { at: id, kind: kind as i32, node: other });
        }
    }
}
