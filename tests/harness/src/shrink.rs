//! Shrinks a failing run to fewer peers, a shorter time, fewer faults and operations, and finally fewer
//! messages.
//!
//! This is staged delta debugging of the run's plan, which lists its parameters, faults and operations. A
//! candidate plan is accepted if it violates the same rule under any of a few seeds for delays and losses,
//! because removing one thing shifts the rest of the run. Finally, the run is converted into an explicit
//! schedule, which lists every tick and delivery, and is shrunk message by message.
//!
//! A shrunk plan is saved, and the next grading runs it first as a regression test. A correct implementation
//! must pass that test. Any candidate plan may end up being saved, so a correct implementation must pass
//! every candidate. Two measures ensure this. The simulations skip faults and operations that name a node
//! that the shrinker has removed. Candidates also drop the liveness requirements that were written for the
//! original faults and requests.
//!
//! The budget counts simulated events rather than time, so a failure shrinks to the same plan on every
//! machine.

use verdict::{Fault, Layers, Operation, Plan, Step, Strength, Timed};

use crate::rng;
use crate::simulation::{Played, Simulation, Wrong};

/// Number of different seeds for random delays and losses with which each simplified version of a failing run
/// is tried.
const NOISE_SEEDS: u64 = 3;
/// The divisor that splits the shrinker's budget of simulated events between its two stages. The first stage,
/// which removes peers, faults and operations from a failing run, may use `1 / PLAN_SHARE` of the budget. The
/// second stage converts the run into a list of single steps and removes steps.
const PLAN_SHARE: u64 = 4;
/// The cost of setting up and tearing down one simulation run, expressed as a number of events. It counts
/// towards the limit on the events that the shrinker may simulate.
const SET_UP_EVENTS: u64 = 100;
/// Shortest span of time that the shrinker tries to remove, in microseconds.
const SPAN_MIN_US: u64 = 20_000;
/// Maximum number of times that the shrinker repeats its whole series of simplifications.
const ROUNDS: usize = 4;

/// The result of shrinking a failing run.
pub struct Shrunk {
    /// The plan (parameters, faults and operations) of the smallest failing run that was found.
    pub plan: Plan,
    /// Whether the shrinker reached its limit on simulated events before the run was minimal.
    pub is_cut_short: bool,
}

/// Searches for a smaller version of `plan`, the description of a failing run, that still violates `rule`.
/// Stops when nothing more can be removed, or when its attempts have simulated `events_max` events in total.
/// Returns the original plan if that does not violate the rule.
pub fn shrink(
    simulation: &dyn Simulation,
    plan: &Plan,
    rule: &str,
    layers: Layers,
    events_max: u64,
) -> Shrunk {
    let mut shrinker =
        Shrinker { simulation, rule, layers, events_used: 0, events_max, smallest_plan: plan.clone() };
    if shrinker.reproduce(plan).is_none() {
        return Shrunk { plan: plan.clone(), is_cut_short: false };
    }
    if plan.schedule.is_empty() && simulation.has_schedules() {
        // A shorter plan gives a shorter schedule, but a schedule can shrink further than any plan, so it
        // gets most of the budget.
        shrinker.events_max = events_max / PLAN_SHARE;
        shrinker.shrink_plan();
        shrinker.events_max = events_max;
        shrinker.make_schedule();
    }
    if shrinker.smallest_plan.schedule.is_empty() {
        shrinker.shrink_plan();
    } else {
        shrinker.shrink_schedule();
    }
    Shrunk { is_cut_short: shrinker.is_budget_spent(), plan: shrinker.smallest_plan }
}

struct Shrinker<'a> {
    simulation: &'a dyn Simulation,
    rule: &'a str,
    layers: Layers,
    /// Total number of events that the shrinker has simulated so far while trying smaller versions of the
    /// failing run.
    events_used: u64,
    events_max: u64,
    /// The plan (parameters, faults and operations) of the smallest failing run so far.
    smallest_plan: Plan,
}

impl Shrinker<'_> {
    fn is_budget_spent(&self) -> bool {
        self.events_used >= self.events_max
    }

    /// Runs `plan`, and returns the result if it violates the same rule as the failure that is being shrunk.
    fn reproduce(&mut self, plan: &Plan) -> Option<Played> {
        let run = self.simulation.play(plan, self.layers, false);
        self.events_used += SET_UP_EVENTS + run.cost.events;
        let cause = run.result.as_ref().err()?;
        (cause.rule() == self.rule).then_some(run)
    }

    /// Tries `candidate`, a smaller version of the failing run's plan, with a few seeds for random delays and
    /// losses. If one of these runs violates the same rule as the original failure, `candidate` becomes the
    /// smallest failing plan so far. Returns whether it did.
    fn try_candidate(&mut self, mut candidate: Plan) -> bool {
        if candidate == self.smallest_plan || self.is_budget_spent() {
            return false;
        }
        candidate.knobs.store.extra.demands.clear();
        let noise = candidate.noise;
        let noise_seeds = if candidate.schedule.is_empty() { NOISE_SEEDS } else { 1 };
        for nth in 0..noise_seeds {
            candidate.noise = if nth == 0 { noise } else { rng::mix(noise ^ nth) };
            if self.reproduce(&candidate).is_some() {
                self.smallest_plan = candidate;
                return true;
            }
        }
        false
    }

    fn shrink_plan(&mut self) {
        self.truncate();
        for _ in 0..ROUNDS {
            let previous = self.smallest_plan.clone();
            // Try the largest reductions first: the budget may run out, and they make every later attempt
            // cheaper.
            self.remove_peers();
            self.remove_time_spans();
            self.remove_event_kinds();
            self.reset_knobs();
            self.remove_faults();
            self.remove_operations();
            self.simplify_operations();
            self.truncate();
            if self.smallest_plan == previous || self.is_budget_spent() {
                return;
            }
        }
    }

    /// Tries to shorten the failing run. First removes the faults and operations that are scheduled after the
    /// moment of the failure, and then shortens the period in which faults are injected.
    fn truncate(&mut self) {
        let Some(run) = self.reproduce(&self.smallest_plan.clone()) else { return };
        let end = run.now.min(self.smallest_plan.knobs.chaos_ms * 1_000);
        let mut candidate = self.smallest_plan.clone();
        candidate.faults.retain(|fault| fault.at_us <= end);
        candidate.operations.retain(|operation| operation.at_us <= end);
        self.try_candidate(candidate);
        for part in [4, 2] {
            let mut candidate = self.smallest_plan.clone();
            candidate.knobs.chaos_ms = candidate.knobs.chaos_ms / part + 1;
            self.try_candidate(candidate);
        }
    }

    /// Tries to cut whole spans of time, with their faults and operations, out of the failing run. Later
    /// events then happen earlier.
    fn remove_time_spans(&mut self) {
        for parts in [2, 4, 8, 16] {
            let mut nth = 0;
            while nth < parts && !self.is_budget_spent() {
                let span = self.smallest_plan.knobs.chaos_ms * 1_000 / parts;
                let (from, to) = (nth * span, (nth + 1) * span);
                let mut candidate = self.smallest_plan.clone();
                candidate.knobs.chaos_ms -= span / 1_000;
                remove_time_span(&mut candidate.faults, from, to);
                remove_time_span(&mut candidate.operations, from, to);
                if span < SPAN_MIN_US || !self.try_candidate(candidate) {
                    nth += 1;
                }
            }
        }
    }

    /// Shrinks the failing run by removing whole categories of events. It tries to remove all operations, all
    /// faults, and then the operations or faults of one kind at a time. A removal is kept if the run still
    /// fails.
    fn remove_event_kinds(&mut self) {
        let emptied_plan = Plan { operations: Vec::new(), ..self.smallest_plan.clone() };
        self.try_candidate(emptied_plan);
        let emptied_plan = Plan { faults: Vec::new(), ..self.smallest_plan.clone() };
        self.try_candidate(emptied_plan);
        let kinds: Vec<_> =
            self.smallest_plan.operations.iter().map(|timed| std::mem::discriminant(&timed.what)).collect();
        for kind in distinct_in_order(&kinds) {
            let mut candidate = self.smallest_plan.clone();
            candidate.operations.retain(|timed| std::mem::discriminant(&timed.what) != kind);
            self.try_candidate(candidate);
        }
        let kinds: Vec<_> =
            self.smallest_plan.faults.iter().map(|timed| std::mem::discriminant(&timed.what)).collect();
        for kind in distinct_in_order(&kinds) {
            let mut candidate = self.smallest_plan.clone();
            candidate.faults.retain(|timed| std::mem::discriminant(&timed.what) != kind);
            self.try_candidate(candidate);
        }
    }

    /// Tries to reset each parameter of the run, such as the message loss rate, to its default, starting with
    /// the most disruptive.
    fn reset_knobs(&mut self) {
        let fault_free = self.simulation.calm_knobs(self.smallest_plan.knobs.nodes);
        for reset in self.simulation.calmer() {
            let mut candidate = self.smallest_plan.clone();
            reset(&mut candidate.knobs, &fault_free);
            self.try_candidate(candidate);
        }
    }

    fn remove_peers(&mut self) {
        for nodes in 3..self.smallest_plan.knobs.nodes {
            let mut candidate = self.smallest_plan.clone();
            candidate.knobs.nodes = nodes;
            candidate.knobs.tick_percent.truncate(nodes as usize);
            if self.try_candidate(candidate) {
                return;
            }
        }
    }

    fn remove_faults(&mut self) {
        let all_faults: Vec<Timed<Fault>> = self.smallest_plan.faults.clone();
        self.ddmin(all_faults, |plan, faults| plan.faults = faults);
    }

    fn remove_operations(&mut self) {
        let all_operations: Vec<Timed<Operation>> = self.smallest_plan.operations.clone();
        self.ddmin(all_operations, |plan, operations| plan.operations = operations);
    }

    /// Tries to simplify operations, for example from a batch of commands to a single command.
    fn simplify_operations(&mut self) {
        for index in 0..self.smallest_plan.operations.len() {
            let mut candidate = self.smallest_plan.clone();
            if let Some(timed) = candidate.operations.get_mut(index)
                && let Some(simpler) = self.simulation.simpler(&timed.what)
            {
                timed.what = simpler;
                self.try_candidate(candidate);
            }
        }
    }

    /// Minimizes one list in the failing run's plan, such as its faults, with the ddmin algorithm: removes
    /// ever smaller ranges of `items`, as long as the run still fails without them. `store` puts a shortened
    /// list in a candidate plan.
    fn ddmin<T: Clone>(&mut self, mut items: Vec<T>, store: impl Fn(&mut Plan, Vec<T>)) {
        let mut chunk = items.len().div_ceil(2);
        while chunk > 0 && !items.is_empty() && !self.is_budget_spent() {
            let mut index = 0;
            let mut shrunk = false;
            while index < items.len() {
                let rest: Vec<T> = [&items[..index], &items[(index + chunk).min(items.len())..]].concat();
                let mut candidate = self.smallest_plan.clone();
                store(&mut candidate, rest.clone());
                if self.try_candidate(candidate) {
                    items = rest;
                    shrunk = true;
                } else {
                    index += chunk;
                }
            }
            if chunk == 1 && !shrunk {
                return;
            }
            chunk = if chunk == 1 { 1 } else { chunk.div_ceil(2) };
        }
    }

    /// Converts the failing run into an explicit list of its ticks, deliveries and other steps, so that
    /// single steps can be removed. The list is kept only if replaying it causes the same failure.
    ///
    /// Two kinds of failure cannot be reproduced from such a list: those that depend on clocks, and those in
    /// which the cluster does not recover after the faults have ended.
    fn make_schedule(&mut self) {
        let run = self.simulation.play(&self.smallest_plan, self.layers, true);
        let (Err(cause), Some(recorder)) = (&run.result, &run.recorder) else { return };
        if matches!(cause, Wrong::Broken(violation) if violation.rule.strength == Strength::Liveness) {
            return;
        }
        let node = cause.node();
        let without_ticks = recorder.steps_that_matter(node, true);
        let causal_steps = compress(&recorder.steps_that_matter(node, false));
        let all_steps = compress(&recorder.steps);
        for schedule in [without_ticks, causal_steps, all_steps] {
            if self.try_candidate(Plan { schedule, ..self.smallest_plan.clone() }) {
                return;
            }
        }
    }

    fn shrink_schedule(&mut self) {
        self.remove_peers_from_schedule();
        for _ in 0..ROUNDS {
            let previous = self.smallest_plan.schedule.clone();
            self.ddmin(previous.clone(), |plan, schedule| plan.schedule = schedule);
            self.simplify_steps();
            if self.smallest_plan.schedule == previous || self.is_budget_spent() {
                break;
            }
        }
        // Replaying the schedule does not need the timed faults and operations, but they are kept for running
        // the plan with other noise seeds.
        self.drop_crash_details();
    }

    /// Tries to remove peers from the failing run's list of steps. For each peer, it tries the run without
    /// the steps that involve that peer. Then it renumbers the remaining peers and tries a smaller group, of
    /// at least three.
    fn remove_peers_from_schedule(&mut self) {
        for node in (1..=self.smallest_plan.knobs.nodes).rev() {
            let mut candidate = self.smallest_plan.clone();
            candidate.schedule.retain_mut(|step| {
                let (first, second) = step.peers();
                *first != node && second.is_none_or(|second| *second != node)
            });
            self.try_candidate(candidate);
        }
        let mut candidate = self.smallest_plan.clone();
        let mut remaining_peers: Vec<u64> =
            candidate.schedule.iter_mut().map(|step| *step.peers().0).collect();
        remaining_peers.sort_unstable();
        remaining_peers.dedup();
        let number = |peer: &mut u64| {
            *peer = remaining_peers.iter().position(|id| id == peer).map_or(0, |index| index as u64 + 1)
        };
        for step in &mut candidate.schedule {
            let (first, second) = step.peers();
            [Some(first), second].into_iter().flatten().for_each(number);
        }
        candidate.knobs.nodes = remaining_peers.len() as u64;
        // The plan's timed faults and operations are run with other noise seeds, so they must fit the smaller
        // group too.
        if candidate.knobs.nodes >= 3 && candidate.knobs.nodes < self.smallest_plan.knobs.nodes {
            self.try_candidate(candidate);
        }
    }

    /// Tries to simplify single steps of the failing run: replaces a series of ticks with a campaign or with
    /// fewer ticks, and a proposal of several commands with a proposal of one.
    fn simplify_steps(&mut self) {
        for index in 0..self.smallest_plan.schedule.len() {
            let simpler: Vec<Step> = match self.smallest_plan.schedule[index] {
                Step::Tick { node, times } if times > 1 => vec![
                    Step::Campaign { node },
                    Step::Tick { node, times: 1 },
                    Step::Tick { node, times: times / 2 },
                    Step::Tick { node, times: times - 1 },
                ],
                Step::Tick { node, .. } => vec![Step::Campaign { node }],
                Step::Propose { node, count } if count > 1 => {
                    vec![Step::Propose { node, count: 1 }, Step::Propose { node, count: count / 2 }]
                }
                Step::CrashAtSeam { node, keep, .. } => vec![Step::Crash { node, keep }],
                _ => continue,
            };
            for step in simpler {
                let mut candidate = self.smallest_plan.clone();
                candidate.schedule[index] = step;
                if self.try_candidate(candidate) {
                    break;
                }
            }
        }
    }

    /// Tries to change the crashes in the failing run so that they lose no writes, which makes the run easier
    /// to follow.
    fn drop_crash_details(&mut self) {
        for index in 0..self.smallest_plan.schedule.len() {
            if let Step::Crash { node, keep } = self.smallest_plan.schedule[index]
                && keep != u64::MAX
            {
                let mut candidate = self.smallest_plan.clone();
                candidate.schedule[index] = Step::Crash { node, keep: u64::MAX };
                self.try_candidate(candidate);
            }
        }
    }
}

/// Cuts the time span `from..to`, in microseconds, out of the schedule `events`: removes the events in that
/// span, and moves later events earlier by its length.
fn remove_time_span<T>(events: &mut Vec<Timed<T>>, from: u64, to: u64) {
    events.retain(|timed| !(from..to).contains(&timed.at_us));
    events.iter_mut().filter(|timed| timed.at_us >= to).for_each(|timed| timed.at_us -= to - from);
}

fn distinct_in_order<T: PartialEq + Copy>(items: &[T]) -> Vec<T> {
    let mut distinct: Vec<T> = Vec::new();
    for item in items {
        if !distinct.contains(item) {
            distinct.push(*item);
        }
    }
    distinct
}

/// Returns the steps of a recorded run, with consecutive ticks of the same peer merged into one step.
pub fn compress(steps: &[Step]) -> Vec<Step> {
    let mut compressed: Vec<Step> = Vec::new();
    for step in steps {
        if let (Some(Step::Tick { node, times }), Step::Tick { node: next_node, times: next_times }) =
            (compressed.last_mut(), step)
            && node == next_node
        {
            *times += next_times;
            continue;
        }
        compressed.push(*step);
    }
    compressed
}

#[cfg(test)]
mod tests;
