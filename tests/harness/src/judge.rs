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
    let played = simulation.play(plan, layers, false);
    if let Err(Wrong::Panicked(panic, _)) = &played.result
        && let Some(text) = panic.not_implemented()
    {
        let verdict = Verdict::NotImplemented(text.to_owned());
        return Outcome { verdict, hash: played.hash, cost: played.cost, trace: None };
    }
    let again = played.result.is_err() || trace || (audit && layers.determinism);
    if !again {
        return Outcome { verdict: Verdict::Passed, hash: played.hash, cost: played.cost, trace: None };
    }
    // Forget the options of an earlier run that was recorded.
    story::forget();
    let told = match played.result.is_err() || trace {
        true => output::capture(|| simulation.play(plan, layers, true)),
        false => simulation.play(plan, layers, false),
    };
    let differs = told.hash != played.hash || told.result.is_err() != played.result.is_err();
    if differs && layers.determinism {
        let mut failure = Box::new(audit::explain(simulation, plan, layers, &played));
        failure.story.splice(..0, story::take_options());
        let trace = trace.then(|| Box::new(build_trace(simulation, told, &failure.findings)));
        return Outcome { verdict: Verdict::Failed(failure), hash: played.hash, cost: played.cost, trace };
    }
    to_outcome(simulation, plan, played, told, trace)
}

/// Runs `simulation` only once, with its events recorded.
pub(crate) fn run_once(simulation: &dyn Simulation, plan: &Plan, layers: Layers) -> Verdict {
    let played = simulation.play(plan, layers, true);
    let Err(wrong) = &played.result else { return Verdict::Passed };
    let mut failure = build_failure(plan, wrong, &played);
    if let Wrong::Panicked(panic, place) = wrong {
        if let Some(text) = panic.not_implemented() {
            return Verdict::NotImplemented(text.to_owned());
        }
        if panic.is_interruption() {
            // The report of the hang needs only the call.
            failure.findings[0].seen = format!("n{}: {}", place.node, place.call);
        }
    }
    Verdict::Failed(Box::new(failure))
}

fn to_outcome(
    simulation: &dyn Simulation,
    plan: &Plan,
    played: Played,
    told: Played,
    trace: bool,
) -> Outcome {
    let Played { result, hash, cost, .. } = played;
    let (verdict, findings) = match result {
        Ok(()) => (Verdict::Passed, Vec::new()),
        Err(wrong) => {
            let mut failure = build_failure(plan, &wrong, &told);
            if let Some(sections) = simulation.sections(&wrong.rule()) {
                failure.findings[0].section = sections;
            }
            let findings = failure.findings.clone();
            (Verdict::Failed(Box::new(failure)), findings)
        }
    };
    let trace = trace.then(|| Box::new(build_trace(simulation, told, &findings)));
    Outcome { verdict, hash, cost, trace }
}

fn build_trace(simulation: &dyn Simulation, told: Played, findings: &[Finding]) -> Trace {
    let recorder = told.recorder.unwrap_or_default();
    recorder.trace(simulation.name().to_owned(), String::new(), findings.to_vec())
}

/// Builds the failure report for a simulated run of `plan`. `wrong` is the rule violation or panic that ended
/// the run. `told` is the result of running the same plan again with event logging switched on. It supplies
/// the events that the report lists.
fn build_failure(plan: &Plan, wrong: &Wrong, told: &Played) -> Failure {
    let (kind, finding) = match wrong {
        Wrong::Broken(violation) => (FailureKind::Broken, violation.to_finding()),
        // Only the recorded rerun knows which message was being handled.
        Wrong::Panicked(panic, place) => match &told.result {
            Err(Wrong::Panicked(_, place)) => panic_finding(panic, place),
            _ => panic_finding(panic, place),
        },
    };
    let recorder = told.recorder.as_deref();
    let stuck = finding.strength == Strength::Liveness;
    let story = recorder.map_or(Vec::new(), |recorder| recorder.story(wrong.node(), STORY_LINES, stuck));
    let events = recorder.map_or(told.cost.events, |recorder| recorder.weight(wrong.node()));
    let mut failure = Failure { story, plan: Some(plan.clone()), events, ..Failure::new(kind, finding) };
    failure.findings.extend(told.should.iter().cloned());
    failure.story.splice(..0, story::take_options());
    rewording::apply(&mut failure);
    failure
}

fn panic_finding(panic: &Panic, place: &Place) -> (FailureKind, Finding) {
    let kind = if panic.is_ours() { FailureKind::Harness } else { FailureKind::Panicked };
    let finding = Finding {
        rule: format!("panic at {}", panic.place),
        title: "the code panicked".to_owned(),
        strength: Strength::Contract,
        layer: "panic".to_owned(),
        section: "reading-a-failure.md#your-code-panicked".to_owned(),
        promised: "No message, tick or restart makes a peer panic.".to_owned(),
        seen: format!("n{} panicked in {} at {}: {}", place.node, place.call, panic.place, panic.message),
        why: "A peer that panics is down until it is restarted, and then receives the same input and panics \
             again."
            .to_owned(),
        node: place.node,
    };
    (kind, finding)
}
