//! Builds the failure report for a failing sequence of events that a search has found.

use harness::{panics, story};
use verdict::{Cost, Failure, FailureKind, Finding, Layers, Strength};

use super::act::{Act, CrashBefore, Step};
use super::world::{Start, Tuning, World};
use super::{Scope, Wrong};
use crate::check::{Violation, describe_message, role_name};
use crate::core::CoreApi;

/// The event log and outcome of a replayed run.
pub struct Narration {
    /// The event log, with one line for each step of the run.
    pub lines: Vec<String>,
    /// The rule violation or panic that occurred when the steps were replayed to build the report. It is
    /// `None` if the replay did not fail.
    pub wrong: Option<Wrong>,
    /// The run's violations of `Should` rules, which are recommendations and never fail a run.
    pub advice: Vec<Violation>,
}

/// Executes `steps` on a new Raft group in the state `start`, to describe a failure that a search has found.
/// Returns an event log with one line per step, and the failure if it occurs again.
pub fn tell(
    api: CoreApi,
    scope: &Scope,
    start: Start,
    tuning: Tuning,
    steps: &[Step],
    layers: Layers,
) -> Narration {
    let mut narration = Narration { lines: Vec::new(), wrong: None, advice: Vec::new() };
    let started = panics::catch(|| World::new(api, scope, start, tuning, layers));
    let mut world = match started {
        Ok(Ok(world)) => world,
        other => {
            narration.wrong = Wrong::of(other.map(|started| started.map(|_| ())), 0);
            return narration;
        }
    };
    if let Start::Logs { term, logs } = start {
        narration.lines.push(format!(
            "at the start, all peers are in term {term}, and their logs have entries of these terms: \
                 {logs:?}"
        ));
    }
    for &step in steps {
        if !world.is_enabled(step.act) {
            continue;
        }
        let number = narration.lines.len() + 1;
        let node = world.peer_of(step.act);
        let description = describe(&world, step);
        let before = (node > 0).then(|| world.status(node));
        let result = panics::catch(|| world.execute(step));
        if let Some(failure) = Wrong::of(result, node) {
            narration.lines.push(format!("{number}. {description} ⇒ {}", failure_headline(&failure)));
            narration.wrong = Some(failure);
            break;
        }
        let change =
            before.map_or(String::new(), |before| describe_status_change(&before, &world.status(node)));
        narration.lines.push(format!("{number}. {description}{change}"));
    }
    story::note_options("all peers", &world.config(1), &raft::Config::new(1));
    narration.lines.splice(..0, story::take_options());
    narration.advice = world.checker.findings().to_vec();
    narration
}

fn failure_headline(failure: &Wrong) -> String {
    match failure {
        Wrong::Broken(violation) => format!("violates {}: {}", violation.rule.id, violation.rule.title),
        Wrong::Panicked { panic, .. } => format!("panics at {}", panic.place),
    }
}

fn describe(world: &World, step: Step) -> String {
    let message = |key: u64| {
        let in_flight = world.net.iter().find(|in_flight| in_flight.key == key);
        in_flight.map_or(String::new(), |in_flight| describe_message(&in_flight.message))
    };
    let description = match step.act {
        Act::Deliver { key, again: false } => format!("{} arrives", message(key)),
        Act::Deliver { key, again: true } => {
            format!("{} arrives, and a duplicate stays in flight", message(key))
        }
        Act::Lose { key } => format!("{} is lost", message(key)),
        Act::Campaign(node) => format!("peer {node} is told to campaign"),
        Act::Beat(node) => format!("a heartbeat interval passes at peer {node}"),
        Act::Wait(node) => format!("more than two election timeouts pass at peer {node}"),
        Act::Lag(node) => format!("the state machine of peer {node} begins to lag, or catches up"),
        Act::Propose(node) => format!("a client proposes a command to peer {node}"),
        Act::Hold(node) => {
            format!("the disk of peer {node} stalls: its writes stay unsynced and its messages unsent")
        }
        Act::Release(node) => {
            format!("the disk of peer {node} recovers: the peer syncs, sends its messages and continues")
        }
        Act::Crash { node, keep } => {
            format!("peer {node} crashes (at most {keep} unsynced writes survive) and restarts")
        }
        Act::Compact(node) => format!("peer {node} compacts its log up to its applied index"),
        Act::Transfer { at, to } => format!("peer {at} is asked to transfer leadership to {to}"),
        Act::Change { at, kind, node } => {
            let kind = proto::eraftpb::ConfChangeType::try_from(kind).map_or("?", |kind| kind.as_str_name());
            format!("peer {at} is asked to propose {kind} {node}")
        }
        Act::Report { at, peer, failed } => {
            format!(
                "peer {at} is told that its snapshot to {peer} {}",
                if failed { "failed" } else { "arrived" }
            )
        }
    };
    let crash_text = match step.fuse {
        None => "",
        Some(CrashBefore::Write) => "; it crashes before it writes anything, and restarts",
        Some(CrashBefore::Sync(_)) => "; it crashes before the sync, and restarts",
        Some(CrashBefore::Send) => "; it crashes between the sync and sending, and restarts",
        Some(CrashBefore::Apply) => "; it crashes after sending, and restarts",
    };
    format!("{description}{crash_text}")
}

fn describe_status_change(before: &raft::Status, after: &raft::Status) -> String {
    let mut parts = Vec::new();
    if (before.role, before.term) != (after.role, after.term) {
        parts.push(format!("{} of term {}", role_name(after.role), after.term));
    }
    if before.vote != after.vote && after.vote != 0 {
        parts.push(format!("votes for {}", after.vote));
    }
    if before.last != after.last {
        parts.push(format!("log ends at {}@{}", after.last.index, after.last.term));
    }
    if before.commit != after.commit {
        parts.push(format!("commit {}", after.commit));
    }
    if parts.is_empty() { String::new() } else { format!(" ⇒ peer {}: {}", after.id, parts.join(", ")) }
}

/// Returns the report entries for the failure `failure` and for the violated recommendations `advice`, with the
/// root cause first. Also returns the kind of failure.
pub fn findings(failure: &Wrong, advice: Vec<Violation>) -> (Vec<Finding>, FailureKind) {
    let (first, kind) = match failure {
        Wrong::Broken(violation) => (violation.to_finding(), FailureKind::Broken),
        Wrong::Panicked { panic, node, .. } => {
            let kind = if panic.is_ours() { FailureKind::Harness } else { FailureKind::Panicked };
            (panic_finding(panic.describe(), *node), kind)
        }
    };
    let mut findings = vec![first];
    findings.extend(advice.iter().map(Violation::to_finding));
    (findings, kind)
}

fn panic_finding(seen: String, node: u64) -> Finding {
    Finding {
        rule: "panic".to_owned(),
        title: "the code does not panic".to_owned(),
        strength: Strength::Contract,
        layer: "panic".to_owned(),
        section: "reading-a-failure.md#your-code-panicked".to_owned(),
        promised: "no message, in whatever order, makes a peer panic".to_owned(),
        seen,
        why: "a panic takes the whole store down, and the store restarts with the same log".to_owned(),
        node,
    }
}

/// Builds the report that the Raft implementation is not deterministic: a sequence of steps first caused the
/// failure `failure`, but did not fail when it was replayed.
pub fn not_deterministic(failure: &Wrong, seed: Option<u64>, cost: &Cost) -> Failure {
    let (mut findings, _) = findings(failure, Vec::new());
    findings.insert(
        0,
        Finding {
            rule: "determinism".to_owned(),
            title: "the same steps give the same states".to_owned(),
            strength: Strength::Contract,
            layer: "determinism".to_owned(),
            section: "reading-a-failure.md#not-deterministic".to_owned(),
            promised: "a peer's behaviour is decided by its configuration, its disk and its input alone".to_owned(),
            seen: format!(
                "{}, but the same steps did not fail when they were replayed",
                failure_headline(failure)
            ),
            why: "a failure that cannot be repeated cannot be understood. Usual causes: iterating a HashMap, a static, the \
                  clock, a random generator that is not seeded from Config::seed"
                .to_owned(),
            node: 0,
        },
    );
    Failure {
        kind: FailureKind::NotDeterministic,
        findings,
        story: Vec::new(),
        seed,
        plan: None,
        events: cost.events,
        passed_before: seed.unwrap_or(0),
    }
}
