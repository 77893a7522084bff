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
    let mut before = simulation.play(plan, layers, true);
    let mut lines = Vec::new();
    for _ in 0..ATTEMPTS {
        let again = simulation.play(plan, layers, true);
        if let Some(told) = describe_divergence(&before, &again) {
            lines = told;
            break;
        }
        before = again;
    }
    let seen = lines.first().cloned().unwrap_or_else(|| {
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
        seen,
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
fn describe_divergence(one: &Played, two: &Played) -> Option<Vec<String>> {
    let (one, two) = (one.recorder.as_deref()?, two.recorder.as_deref()?);
    let same = one.hashes.iter().zip(&two.hashes).take_while(|(a, b)| a.0 == b.0).count();
    if same == one.hashes.len() && same == two.hashes.len() {
        return None;
    }
    let before = same.checked_sub(1).map_or(0, |last| one.hashes[last].1);
    // Among the events of the call whose hash differs, pick the first whose text differs, or the last if all
    // texts match.
    let end = |recorder: &Recorder| recorder.hashes.get(same).map_or(before + 1, |mark| mark.1);
    let longest = end(one).max(end(two)).max(before + 1);
    let differs = (before..longest + 1).find(|at| one.line(*at) != two.line(*at)).unwrap_or(longest - 1);
    let mut lines = vec![format!(
        "the two runs first differ at event {differs}: one run has \"{}\", the other \"{}\"",
        one.line(differs).trim(),
        two.line(differs).trim()
    )];
    lines.extend((differs.saturating_sub(6)..differs).map(|at| format!("both   {}", one.line(at))));
    lines.push(format!("first  {}", one.line(differs)));
    lines.push(format!("second {}", two.line(differs)));
    Some(lines)
}
