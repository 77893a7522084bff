//! Finds a short run in which a planted bug violates a rule, and records it with and without the bug.

use std::time::Duration;

use anyhow::Result;
use course::manifest::Part;
use labs::grade::worker::{self, Limits, Program};
use verdict::{Event, EventKind, Failure, Finding, Job, Knobs, Layers, Plan, Record, Run, Step, Trace};

use super::random::{draw, shuffled};

/// The number of simulated events after which the search for a failing run of one bug ends.
const SEARCH_EVENTS: u64 = 40_000;
/// The number of simulated events that shrinking a run of a Raft group may take.
const GROUP_SHRINK_EVENTS: u64 = 150_000;
/// The same for a run with clients, whose events take five times as long.
const CLUSTER_SHRINK_EVENTS: u64 = 30_000;
/// The CPU time after which a planted bug is assumed to loop forever.
const TIME_LIMIT: Duration = Duration::from_secs(20);
const NO_CHECKS: Layers = Layers { relation: false, invariants: false, liveness: false, determinism: false };
/// The numbers of the message types from `MsgAppend` to `MsgHeartbeatResponse`.
const MESSAGE_TYPES: std::ops::RangeInclusive<i32> = 3..=9;

/// Three runs of one plan.
pub struct Runs {
    /// The rule that the bug violates.
    pub finding: Finding,
    /// The number of events of `faulty` after which the checks stop the run.
    pub checked_events: usize,
    /// The run with the bug and without checks, so that it continues after the violation.
    pub faulty: Trace,
    /// The events of the reference solution.
    pub correct: Vec<Event>,
    /// Sentences about the settings that change what a correct peer does.
    pub notes: Vec<String>,
    /// Whether the plan lists every tick and delivery. Otherwise the simulated clocks drive the run.
    pub is_scheduled: bool,
}

/// The results of one test process. A process that dies has none.
#[derive(Default)]
struct Outcome {
    failure: Option<Failure>,
    trace: Trace,
    /// The number of simulated events, if the run passed.
    events: Option<u64>,
}

/// Searches the simulations `tests` of `part` for a run that the program `faulty` fails, and shrinks it. Returns `None` if
/// there is none, or if `is_wanted` rejects the id of the violated rule.
pub fn record(
    part: &Part,
    (faulty, correct): (&Program, &Program),
    tests: &[String],
    seed: u64,
    is_wanted: &dyn Fn(&str) -> bool,
) -> Result<Option<Runs>> {
    let Some(Failure { plan: Some(plan), findings, .. }) = search(faulty, tests, seed)? else {
        return Ok(None);
    };
    let Some(finding) = findings.first().filter(|finding| is_wanted(&finding.rule)) else {
        return Ok(None);
    };
    let (test, rule) = (plan.test.clone(), finding.rule.clone());
    let is_raft_group = part.suite == "raft";
    let events_max = if is_raft_group { GROUP_SHRINK_EVENTS } else { CLUSTER_SHRINK_EVENTS };
    let shrink = Job::Shrink { test, plan, rule, events_max, layers: Layers::ALL };
    let Some(mut plan) = execute(faulty, &shrink)?.failure.and_then(|failure| failure.plan) else {
        return Ok(None);
    };
    let is_scheduled = !plan.schedule.is_empty();
    if is_scheduled {
        extend_schedule(&mut plan, seed);
    }
    let replay = |program, layers| {
        let run = Run { plan: Some(plan.clone()), trace: true, layers, ..one_run(&plan.test, seed, 0) };
        execute(program, &Job::Run(run))
    };
    let checked = replay(faulty, Layers { determinism: false, ..Layers::ALL })?;
    let Some(finding) = checked.failure.and_then(|failure| failure.findings.into_iter().next()) else {
        return Ok(None);
    };
    let mut unchecked = replay(faulty, NO_CHECKS)?;
    unchecked.trace.events.retain(is_action);
    if unchecked.failure.is_some() {
        // The last event is the call that panicked, with the name of its function.
        unchecked.trace.events.pop();
    }
    Ok(Some(Runs {
        finding,
        checked_events: checked.trace.events.into_iter().filter(is_action).count(),
        faulty: unchecked.trace,
        correct: replay(correct, NO_CHECKS)?.trace.events.into_iter().filter(is_action).collect(),
        notes: if is_raft_group { describe_group(&plan.knobs) } else { Vec::new() },
        is_scheduled,
    }))
}

fn describe_group(knobs: &Knobs) -> Vec<String> {
    let mut notes = vec![format!("The group starts with the voters n1 to n{}.", knobs.nodes)];
    notes.extend(knobs.pre_vote.then(|| "Pre-vote is on.".to_owned()));
    notes.extend(knobs.check_quorum.then(|| "Check-quorum is on.".to_owned()));
    notes
}

/// Returns whether `event` is neither a verdict nor a line that the solution has logged.
fn is_action(event: &Event) -> bool {
    !matches!(event.kind, EventKind::Violation(_) | EventKind::Output)
}

/// Runs the `tests` in turn, and returns the first failure.
fn search(faulty: &Program, tests: &[String], seed: u64) -> Result<Option<Failure>> {
    let mut spent = 0;
    for (nth, test) in (0..).zip(tests.iter().cycle()) {
        let outcome = execute(faulty, &Job::Run(one_run(test, seed, nth)))?;
        match outcome.events {
            Some(events) if spent + events < SEARCH_EVENTS => spent += events.max(1),
            _ => return Ok(outcome.failure),
        }
    }
    Ok(None)
}

fn one_run(test: &str, base_seed: u64, first: u64) -> Run {
    let (test, layers) = (test.to_owned(), Layers { determinism: false, ..Layers::ALL });
    Run { test, base_seed, first, count: 1, plan: None, trace: false, audit: false, layers, evidence: false }
}

/// Appends steps to a shrunk schedule, which ends with the violation. They deliver the messages in flight, and
/// repeat some of the earlier elections, proposals and crashes. The simulation skips a step that is impossible.
fn extend_schedule(plan: &mut Plan, seed: u64) {
    let count = plan.knobs.nodes;
    let peers = || 1..=count;
    // No delivered message resembles this description, so none is duplicated.
    let deliver = |from, to, kind| Step::Deliver {
        from,
        to,
        kind,
        term: u64::MAX,
        index: 0,
        entries: 0,
        reject: false,
        detail: 0,
    };
    let mut round = Vec::new();
    for node in peers() {
        round.extend([Step::Start { node }, Step::Synced { node }, Step::Applied { node }]);
        round.extend(peers().flat_map(|to| MESSAGE_TYPES.map(move |kind| deliver(node, to, kind))));
    }
    let is_input =
        |step: &&Step| matches!(step, Step::Campaign { .. } | Step::Propose { .. } | Step::Tick { .. });
    let inputs: Vec<Step> = plan.schedule.iter().filter(is_input).copied().collect();
    // A peer that started only in the appended steps would show where they begin.
    plan.schedule.splice(..0, peers().map(|node| Step::Start { node }));
    for nth in 0..4 {
        let input = inputs.get(draw(seed, ("input", nth)) as usize % inputs.len().max(1));
        plan.schedule.extend(shuffled(draw(seed, ("round", nth)), round.iter().chain(input).copied()));
    }
}

fn execute(program: &Program, job: &Job) -> Result<Outcome> {
    let mut outcome = Outcome::default();
    worker::run(program, job, Limits::lasting(TIME_LIMIT), &|| false, |record| match record {
        Record::Failed(failure) => outcome.failure = Some(*failure),
        Record::Trace(trace) => outcome.trace = *trace,
        Record::Passed { cost } => outcome.events = Some(cost.events),
        _ => {}
    })?;
    Ok(outcome)
}
