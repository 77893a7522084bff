//! Runs one simulation from its plan (its parameters, faults and requests), and decides whether it passed.

use verdict::{Cost, Failure, FailureKind, Finding, Layers, Plan, Strength, Trace};

use crate::audit;
use crate::output;
use crate::panics::Panic;
use crate::record::STORY_LINES;
use crate::rewording;
use crate::simulation::{Place, Played, Simulation, Wrong};
use crate::story;

/// Whether a simulation run passed, failed or reached unimplemented code.
#[derive(Clone, Debug)]
pub enum Verdict {
    /// No rule was violated.
    Passed,
    /// A rule was violated, or the code panicked.
    Failed(Box<Failure>),
    /// The run reached a function that is not implemented yet. Contains the text of its `todo!`.
    NotImplemented(String),
}

/// The result of a simulation run: whether it passed, a digest of its events, its resource usage and its
/// trace.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// Whether the run passed, failed or reached unimplemented code.
    pub verdict: Verdict,
    /// Digest of all events of the run, for comparing two runs.
    pub hash: u64,
    /// The run's resource usage.
    pub cost: Cost,
    /// The run's events in the format of the trace viewer, if they were requested.
    pub trace: Option<Box<Trace>>,
}

/// Runs `simulation` with the parameters, faults and requests in `plan`, and with the checks that `layers`
/// enables. If the run fails or `trace` is set, repeats it and records its events. With `audit`, a passing
/// run is also repeated, to check that it is deterministic.
pub fn run(simulation: &dyn Simulation, plan: &Plan, layers: Layers, audit: bool, trace: bool) -> Outcome {
    let first_run = simulation.play(plan, layers, false);
    if let Err(Wrong::Panicked(panic, _)) = &first_run.result
        && let Some(text) = panic.not_implemented()
    {
        let verdict = Verdict::NotImplemented(text.to_owned());
        return Outcome { verdict, hash: first_run.hash, cost: first_run.cost, trace: None };
    }
    let needs_rerun = first_run.result.is_err() || trace || (audit && layers.determinism);
    if !needs_rerun {
        return Outcome { verdict: Verdict::Passed, hash: first_run.hash, cost: first_run.cost, trace: None };
    }
    // Forget the options of an earlier run that was recorded.
    story::forget();
    let rerun = match first_run.result.is_err() || trace {
        true => output::capture(|| simulation.play(plan, layers, true)),
        false => simulation.play(plan, layers, false),
    };
    let differs = rerun.hash != first_run.hash || rerun.result.is_err() != first_run.result.is_err();
    if differs && layers.determinism {
        let mut failure = Box::new(audit::explain(simulation, plan, layers, &first_run));
        failure.story.splice(..0, story::take_options());
        let trace = trace.then(|| Box::new(build_trace(simulation, rerun, &failure.findings)));
        return Outcome {
            verdict: Verdict::Failed(failure),
            hash: first_run.hash,
            cost: first_run.cost,
            trace,
        };
    }
    to_outcome(simulation, plan, first_run, rerun, trace)
}

/// Runs `simulation` only once, with its events recorded.
pub(crate) fn run_once(simulation: &dyn Simulation, plan: &Plan, layers: Layers) -> Verdict {
    let recorded_run = simulation.play(plan, layers, true);
    let Err(cause) = &recorded_run.result else { return Verdict::Passed };
    let mut failure = build_failure(plan, cause, &recorded_run);
    if let Wrong::Panicked(panic, location) = cause {
        if let Some(text) = panic.not_implemented() {
            return Verdict::NotImplemented(text.to_owned());
        }
        if panic.is_interruption() {
            // The report of the hang needs only the call.
            failure.findings[0].seen = format!("n{}: {}", location.node, location.call);
        }
    }
    Verdict::Failed(Box::new(failure))
}

fn to_outcome(
    simulation: &dyn Simulation,
    plan: &Plan,
    first_run: Played,
    rerun: Played,
    trace: bool,
) -> Outcome {
    let Played { result, hash, cost, .. } = first_run;
    let (verdict, findings) = match result {
        Ok(()) => (Verdict::Passed, Vec::new()),
        Err(cause) => {
            let mut failure = build_failure(plan, &cause, &rerun);
            if let Some(sections) = simulation.sections(&cause.rule()) {
                failure.findings[0].section = sections;
            }
            let findings = failure.findings.clone();
            (Verdict::Failed(Box::new(failure)), findings)
        }
    };
    let trace = trace.then(|| Box::new(build_trace(simulation, rerun, &findings)));
    Outcome { verdict, hash, cost, trace }
}

fn build_trace(simulation: &dyn Simulation, rerun: Played, findings: &[Finding]) -> Trace {
    let recorder = rerun.recorder.unwrap_or_default();
    recorder.trace(simulation.name().to_owned(), String::new(), findings.to_vec())
}

/// Builds the failure report for a simulated run of `plan`. `cause` is the rule violation or panic that ended
/// the run. `rerun` is the result of running the same plan again with event logging switched on. It supplies
/// the events that the report lists.
fn build_failure(plan: &Plan, cause: &Wrong, rerun: &Played) -> Failure {
    let (kind, finding) = match cause {
        Wrong::Broken(violation) => (FailureKind::Broken, violation.to_finding()),
        // Only the recorded rerun knows which message was being handled.
        Wrong::Panicked(panic, location) => match &rerun.result {
            Err(Wrong::Panicked(_, location)) => panic_finding(panic, location),
            _ => panic_finding(panic, location),
        },
    };
    let recorder = rerun.recorder.as_deref();
    let is_stuck = finding.strength == Strength::Liveness;
    let event_log =
        recorder.map_or(Vec::new(), |recorder| recorder.story(cause.node(), STORY_LINES, is_stuck));
    let events = recorder.map_or(rerun.cost.events, |recorder| recorder.weight(cause.node()));
    let mut failure =
        Failure { story: event_log, plan: Some(plan.clone()), events, ..Failure::new(kind, finding) };
    failure.findings.extend(rerun.should.iter().cloned());
    failure.story.splice(..0, story::take_options());
    rewording::apply(&mut failure);
    failure
}

fn panic_finding(panic: &Panic, location: &Place) -> (FailureKind, Finding) {
    let kind = if panic.is_ours() { FailureKind::Harness } else { FailureKind::Panicked };
    let caveat =
        if panic.stack.is_some() { "\nA simulation's backtrace lacks inlined functions." } else { "" };
    let finding = Finding {
        rule: format!("panic at {}", panic.place),
        title: "the code panicked".to_owned(),
        strength: Strength::Contract,
        layer: "panic".to_owned(),
        section: "reading-a-failure.md#your-code-panicked".to_owned(),
        promised: "No message, tick or restart makes a peer panic.".to_owned(),
        seen: format!("n{} panicked in {} at {}{caveat}", location.node, location.call, panic.describe()),
        why: "A peer that panics is down until it is restarted, and then receives the same input and panics \
             again."
            .to_owned(),
        node: location.node,
    };
    (kind, finding)
}
