//! Checks the worked traces in the book against the simulators. `UPDATE_GOLDEN=1` rewrites them.

use std::collections::BTreeSet;
use std::fmt::Write as _;
use std::fs;
use std::path::Path;

use cluster_tests::suite::SUITES as STORE_SUITES;
use harness::judge::{self, Verdict};
use harness::simulation::Simulation;
use harness::suite::{Body, Suites};
use proto::eraftpb::MessageType::{self, *};
use raft_tests::suite::SUITES as RAFT_SUITES;
use verdict::{
    ClientRequest, Defect, Event, EventKind, Knobs, Layers, Operation, Plan, Request, Step, StoreKnobs, Timed,
};

/// The line that starts a trace in a page.
const FENCE: &str = "```text,report\n";

#[test]
fn election_trace_in_the_book_matches_a_simulated_run() {
    let steps = [
        Step::Tick { node: 1, times: 19 },
        Step::Tick { node: 2, times: 19 },
        deliver(MsgRequestVote, 1, 3),
        deliver(MsgRequestVote, 2, 3),
        deliver(MsgRequestVoteResponse, 3, 2),
        deliver(MsgRequestVoteResponse, 3, 1),
        Step::Tick { node: 1, times: 2 },
        deliver(MsgHeartbeat, 1, 2),
    ];
    let mut events = run_group(0, &[], &steps);
    events.retain(|event| is_input(event) || event.text.starts_with("writes term"));
    compare("2a-election.md", &events);
}

#[test]
fn log_repair_trace_in_the_book_matches_a_simulated_run() {
    let steps = [
        Step::Campaign { node: 1 },
        deliver(MsgRequestVote, 1, 2),
        deliver(MsgRequestVoteResponse, 2, 1),
        deliver(MsgAppend, 1, 3),
        deliver(MsgAppendResponse, 3, 1),
        deliver_after(1, MsgAppend, 1, 3),
        deliver_after(4, MsgAppendResponse, 3, 1),
        deliver_after(4, MsgAppend, 1, 3),
    ];
    let mut events = run_group(3, &[&[1, 3, 3], &[1, 3], &[1, 2, 2, 2]], &steps);
    events.retain(|event| is_input(event) || matches!(event.kind, EventKind::Apply));
    let elected = events.iter().position(|event| event.role == 'L').unwrap();
    compare("2a-replication.md", &events[elected..]);
}

#[test]
fn put_trace_in_the_book_matches_a_simulated_run() {
    const PUT_AT_US: u64 = 1_000_000;
    let simulation = simulation(&STORE_SUITES, "2b::basic");
    let mut plan = fault_free_plan(simulation);
    let request = |at_us, request| Timed {
        at_us,
        what: Operation::Client(ClientRequest { client: 1, request, defect: Defect::None }),
    };
    // The first request lets the client find the leader.
    plan.operations =
        vec![request(PUT_AT_US / 2, Request::Get { key: 0 }), request(PUT_AT_US, Request::Put { key: 0 })];
    let is_shown = |event: &Event| match &event.kind {
        EventKind::Send { name, .. } => name.starts_with("MsgAppend") && !event.text.contains("[]"),
        EventKind::Receive { .. } => false,
        _ => !event.text.starts_with("log ends"),
    };
    let mut events = run(simulation, &plan);
    events.retain(|event| (PUT_AT_US..PUT_AT_US + 100_000).contains(&event.at_us) && is_shown(event));
    let mut seen = BTreeSet::new();
    events.retain(|event| seen.insert((event.node, event.text.clone())));
    compare("2b-one-put.md", &events);
}

fn simulation(suites: &Suites, name: &str) -> &'static dyn Simulation {
    let Body::Simulation(simulation, _) = suites.find(name).unwrap().body else {
        panic!("{name} is not a simulation");
    };
    simulation
}

/// Returns a plan for three peers, without faults, operations or unusual settings.
fn fault_free_plan(simulation: &dyn Simulation) -> Plan {
    let drawn = simulation.draw_plan(0);
    let knobs = Knobs {
        nodes: 3,
        chaos_ms: 2_000,
        election_ticks: 10,
        heartbeat_ticks: 2,
        max_message_bytes: 1 << 20,
        max_ready_bytes: 1 << 20,
        tick_percent: vec![100; 3],
        delay_min_us: 1_000,
        delay_max_us: 1_000,
        slow_ppm: 0,
        loss_ppm: 0,
        duplicate_ppm: 0,
        slow_disk_ppm: 0,
        slow_apply_ppm: 0,
        pre_vote: false,
        check_quorum: false,
        store: StoreKnobs { clients: 1, value_bytes: 1, ..StoreKnobs::default() },
        ..drawn.knobs
    };
    Plan { knobs, faults: Vec::new(), operations: Vec::new(), ..drawn }
}

/// Starts three Raft peers in `term`, whose entries have the terms in `logs`, and takes exactly `steps`.
fn run_group(term: u64, logs: &[&[u64]], steps: &[Step]) -> Vec<Event> {
    let simulation = simulation(&RAFT_SUITES, "2ab::replication_of_three");
    let mut plan = fault_free_plan(simulation);
    plan.knobs.start_term = term;
    plan.knobs.start_logs = logs.iter().map(|log| log.to_vec()).collect();
    plan.schedule = (1..=3).map(|node| Step::Start { node }).chain(steps.iter().copied()).collect();
    run(simulation, &plan)
}

fn run(simulation: &dyn Simulation, plan: &Plan) -> Vec<Event> {
    let outcome = judge::run(simulation, plan, Layers::ALL, false, true);
    assert!(matches!(outcome.verdict, Verdict::Passed), "{:#?}", outcome.verdict);
    outcome.trace.unwrap().events
}

fn deliver(kind: MessageType, from: u64, to: u64) -> Step {
    deliver_after(0, kind, from, to)
}

/// Returns the step that delivers the message whose field `index` is closest to `index`.
fn deliver_after(index: u64, kind: MessageType, from: u64, to: u64) -> Step {
    Step::Deliver { from, to, kind: kind.into(), term: 0, index, entries: 0, reject: false, detail: 0 }
}

/// Returns whether `event` is the receipt of a message, or a tick that changed the peer's state.
fn is_input(event: &Event) -> bool {
    matches!(event.kind, EventKind::Receive { .. }) || event.text.contains('⇒')
}

/// Checks that the trace in the book's `page` consists of `events`, as numbered lines.
fn compare(page: &str, events: &[Event]) {
    let mut trace = String::new();
    for (number, event) in (1..).zip(events) {
        writeln!(trace, "{number:2}  n{} {}", event.node, event.text).unwrap();
    }
    let file = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/src").join(page);
    let text = fs::read_to_string(&file).unwrap();
    let (before, rest) = text.split_once(FENCE).unwrap();
    let (shown, after) = rest.split_once("```").unwrap();
    if std::env::var_os("UPDATE_GOLDEN").is_some() {
        fs::write(&file, format!("{before}{FENCE}{trace}```{after}")).unwrap();
    } else {
        assert!(
            shown == trace,
            "the trace in docs/src/{page} is out of date. Run this test with UPDATE_GOLDEN=1, and correct the \
             text that explains the trace. The run is now:\n{trace}"
        );
    }
}
