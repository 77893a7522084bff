//! The determinism check. Two simulation runs with the same seed, faults and requests must be identical; this
//! module reports where they diverge.

use verdict::{Failure, FailureKind, Finding, Layers, Plan, Strength};

use crate::record::Recorder;
use crate::simulation::{Played, Simulation};

/// Maximum number of times that a nondeterministic run is repeated to find the event at which two runs
/// diverge.
const ATTEMPTS: usize = 6;

/// Builds the failure report for a simulation that is not deterministic: the same `plan` (parameters, faults
/// and requests) has led to different results. To show where they differ, it reruns the plan up to `ATTEMPTS`
/// times, and compares each run's events with those of the run before.
pub fn explain(simulation: &dyn Simulation, plan: &Plan, layers: Layers, first: &Played) -> Failure {
    let mut previous_run = simulation.play(plan, layers, true);
    let mut lines = Vec::new();
    for _ in 0..ATTEMPTS {
        let rerun = simulation.play(plan, layers, true);
        if let Some(divergence) = describe_divergence(&previous_run, &rerun) {
            lines = divergence;
            break;
        }
        previous_run = rerun;
    }
    let observation = lines.first().cloned().unwrap_or_else(|| {
        "two runs with the same seed, faults and requests ended in different states, but the difference did \
         not recur when the runs were recorded"
            .to_owned()
    });
    let finding = Finding {
        rule: "determinism".to_owned(),
        title: "the same input gives the same run".to_owned(),
        strength: Strength::Contract,
        layer: "determinism".to_owned(),
        section: "reading-a-failure.md#not-deterministic".to_owned(),
        promised: "A peer's state and messages depend only on its configuration, its storage and its input."
            .to_owned(),
        seen: observation,
        why: "A run that cannot be repeated cannot be debugged. Common causes: iterating over a HashMap or \
             HashSet (use BTreeMap), a static or a global, the clock, a random generator that is not seeded \
             from `Config::seed`, the address of an object."
            .to_owned(),
        node: 0,
    };
    let failure = Failure::new(FailureKind::NotDeterministic, finding);
    Failure { story: lines, plan: Some(plan.clone()), events: first.cost.events, ..failure }
}

/// Describes where two recorded runs diverge: a summary, the preceding events, and each run's differing
/// event. Returns `None` if they do not diverge or were not recorded.
fn describe_divergence(first: &Played, second: &Played) -> Option<Vec<String>> {
    let (first, second) = (first.recorder.as_deref()?, second.recorder.as_deref()?);
    let common_calls = first.hashes.iter().zip(&second.hashes).take_while(|(a, b)| a.0 == b.0).count();
    if common_calls == first.hashes.len() && common_calls == second.hashes.len() {
        return None;
    }
    let common_events = common_calls.checked_sub(1).map_or(0, |last| first.hashes[last].1);
    // Among the events of the call whose hash differs, pick the first whose text differs, or the last if all
    // texts match.
    let end =
        |recorder: &Recorder| recorder.hashes.get(common_calls).map_or(common_events + 1, |mark| mark.1);
    let longest = end(first).max(end(second)).max(common_events + 1);
    let first_difference = (common_events..longest + 1)
        .find(|index| first.line(*index) != second.line(*index))
        .unwrap_or(longest - 1);
    let mut lines = vec![format!(
        "the two runs first differ at event {first_difference}: one run has \"{}\", the other \"{}\"",
        first.line(first_difference).trim(),
        second.line(first_difference).trim()
    )];
    lines.extend(
        (first_difference.saturating_sub(6)..first_difference)
            .map(|index| format!("both   {}", first.line(index))),
    );
    lines.push(format!("first  {}", first.line(first_difference)));
    lines.push(format!("second {}", second.line(first_difference)));
    Some(lines)
}
