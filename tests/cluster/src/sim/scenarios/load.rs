//! Scenarios in which one store is slow, unavailable or full while clients keep working, with their liveness
//! requirements.

use harness::rng::Rng;
use verdict::{ClientRequest, Defect, Demand, Fault, Operation, Plan, Request, StoreFault, Timed};

use super::extra::{self, add_fault_at, add_liveness_demand};

/// The longest time that clients may go without a response while a minority of stores is faulty, measured in
/// election timeouts. It allows for several tied elections, and for a client that waits for a deposed leader.
const OUTAGE_ELECTION_TIMEOUTS_MAX: u64 = 20;

fn gap_ms(plan: &Plan) -> u64 {
    OUTAGE_ELECTION_TIMEOUTS_MAX * u64::from(plan.knobs.election_ticks) * 10
}

/// Makes one random store slow for a long time, and requires that clients are still served.
pub fn script_slow_store(plan: &mut Plan, rng: &mut Rng) {
    let knobs = &mut plan.knobs;
    knobs.chaos_ms = 6_000;
    knobs.store.clients = 4;
    // With few keys, writes would queue on latches for longer than the client timeout.
    knobs.store.keys = 16;
    if rng.one_in(2) {
        extra::draw_pollers(knobs, rng);
        knobs.store.extra.split_us = knobs.store.extra.split_us.min(1_000);
    }
    let node = rng.range(1, knobs.nodes);
    let (since_ms, for_ms) = (500, 5_000);
    let fault = match rng.below(3) {
        // A slightly slow leader keeps leading, so its delay must stay below the client timeout.
        0 => StoreFault::SlowApply { node, wait_ms: rng.pick(&[50, 100, 200]), for_ms },
        1 => StoreFault::SlowDisk { node, write_ms: rng.pick(&[20, 40]), for_ms },
        _ => StoreFault::SlowDisk { node, write_ms: rng.pick(&[200, 400, 1_500]), for_ms },
    };
    plan.faults = vec![add_fault_at(since_ms, Fault::Store(fault))];
    plan.operations = steady_workload(plan, (50, since_ms + for_ms), 20, |sequence| sequence % 3 > 0);
    // A client that waits only for the slow store would show nothing about the other stores.
    plan.knobs.store.extra.impatient_ms = 600;
    for timed in &mut plan.operations {
        if let Operation::Client(request) = &mut timed.what {
            request.defect = Defect::AnyStore;
        }
    }
    let gap_ms = gap_ms(plan);
    for reads in [true, false] {
        add_liveness_demand(plan, since_ms + for_ms, Demand::Served { since_ms, gap_ms, reads });
    }
    add_liveness_demand(plan, since_ms + for_ms, Demand::Running { since_ms: 0 });
}

/// Cuts the links of one store after another in one direction, each time after the regions have hibernated.
/// The clients ask only the leader that the scheduler names, so they are served only if the scheduler wakes
/// the followers.
pub fn script_one_way_faults(plan: &mut Plan, rng: &mut Rng) {
    const IDLE_MS: u64 = 800;
    let (nodes, gap_ms) = (plan.knobs.nodes, gap_ms(plan));
    let (first, for_ms) = (rng.below(nodes), gap_ms + 200);
    plan.knobs.chaos_ms = nodes * (IDLE_MS + for_ms) + 100;
    let knobs = &mut plan.knobs.store.extra;
    (knobs.regions.replicas, knobs.regions.scheduler_loss_ppm, knobs.impatient_ms) = (nodes, 0, 300);
    plan.operations.retain(|timed| timed.at_us < IDLE_MS / 2 * 1_000);
    for step in 0..nodes {
        let since_ms = IDLE_MS + step * (IDLE_MS + for_ms);
        let (node, can_send) = (1 + (first + step) % nodes, rng.one_in(4));
        for other in (1..=nodes).filter(|other| *other != node) {
            let (from, to) = if can_send { (other, node) } else { (node, other) };
            plan.faults.push(add_fault_at(since_ms, Fault::CutOneWay { from, to, for_ms }));
        }
        // All puts have one key, so that no other region can meet the demand.
        let key = rng.below(plan.knobs.store.keys);
        for mut timed in
            steady_workload(plan, (since_ms + 10, since_ms + for_ms), 150, |sequence| sequence % 3 > 0)
        {
            if let Operation::Client(ClientRequest { request: Request::Put { key: put }, .. }) =
                &mut timed.what
            {
                *put = key;
            }
            plan.operations.push(timed);
        }
        add_liveness_demand(plan, since_ms + for_ms, Demand::Served { since_ms, gap_ms, reads: false });
    }
    plan.operations.sort_by_key(|operation| operation.at_us);
}

/// Fills `plan` with a scenario in which one store is partitioned while clients keep writing, and then needs
/// a large snapshot. Sending the snapshot takes so long that normal log compaction would meanwhile delete the
/// entries that follow it. The store catches up only if the leader retains those entries.
pub fn script_store_down_under_writes(plan: &mut Plan) {
    let (heal_ms, by_ms) = (2_500, 9_500);
    let knobs = &mut plan.knobs;
    knobs.chaos_ms = by_ms + 100;
    knobs.compact_entries = 20;
    knobs.store.log_gc_ticks = 5;
    knobs.store.log_gc_count_limit = 60;
    knobs.store.clients = 4;
    knobs.store.keys = 120;
    knobs.store.value_bytes = 200;
    knobs.store.chunk_bytes = 1_000;
    knobs.store.extra.piece_us = 60_000;
    knobs.store.extra.held_bytes_max = 1 << 20;
    plan.faults = vec![add_fault_at(1_000, Fault::Partition { side: 0b001, for_ms: heal_ms - 1_000 })];
    plan.operations = steady_workload(plan, (50, by_ms), 30, |_| true);
    let caught_up =
        Demand::CaughtUp { node: 1, since_ms: heal_ms, lag_entries: 100, snapshots_max: SNAPSHOTS_MAX };
    add_liveness_demand(plan, by_ms, caught_up);
}

/// The maximum number of snapshots that may be sent to a store that catches up after a network partition. It
/// allows for one that is lost in the partition and one that becomes outdated, before the one that succeeds.
const SNAPSHOTS_MAX: u64 = 3;

/// The disk space that stores keep free, in bytes.
const RESERVE_BYTES: u64 = 40_000;

/// Leaves one store with little free disk space. Writes may be rejected meanwhile, but reads must be served,
/// and writes must resume once space is freed.
pub fn script_full_disk(plan: &mut Plan, rng: &mut Rng) {
    let (full_ms, for_ms, end_ms) = (800, 2_500, 6_000);
    let knobs = &mut plan.knobs;
    knobs.chaos_ms = end_ms + 100;
    knobs.store.clients = 4;
    knobs.store.value_bytes = 400;
    knobs.store.extra.limits.insert("disk_reserve_bytes".to_owned(), RESERVE_BYTES);
    let (node, room_bytes) = (rng.range(1, knobs.nodes), rng.range(RESERVE_BYTES / 2, 2 * RESERVE_BYTES));
    plan.faults =
        vec![add_fault_at(full_ms, Fault::Store(StoreFault::FullDisk { node, room_bytes, for_ms }))];
    plan.operations = steady_workload(plan, (50, end_ms), 20, |sequence| sequence % 2 > 0);
    let gap_ms = gap_ms(plan);
    add_liveness_demand(plan, full_ms + for_ms, Demand::Served { since_ms: full_ms, gap_ms, reads: true });
    add_liveness_demand(plan, end_ms, Demand::Running { since_ms: full_ms });
    add_liveness_demand(
        plan,
        end_ms,
        Demand::Served { since_ms: full_ms + for_ms + 500, gap_ms, reads: false },
    );
}

/// The stores' byte limits in the scenario that floods the cluster with large writes.
const FLOOD_LIMITS: [(&str, u64); 7] = [
    ("raft_entry_bytes_max", 8_000),
    ("mailbox_bytes_max", 32_000),
    ("raft_inflight_bytes_max", 32_000),
    ("raft_uncommitted_bytes_max", 32_000),
    ("raft_unapplied_bytes_max", 32_000),
    ("raft_log_gc_bytes_limit", 200_000),
    ("raft_log_bytes_max", 400_000),
];

/// The maximum number of bytes that a store may hold in messages, its log and snapshot files while clients
/// flood it with writes. It is a small multiple of the store's configured byte limits.
const FLOOD_HELD_BYTES_MAX: u64 = 1 << 20;

/// Floods the cluster with large writes from clients with very short timeouts, while a store is slow or
/// isolated. Backpressure must bound memory use.
pub fn script_write_flood(plan: &mut Plan, rng: &mut Rng) {
    let knobs = &mut plan.knobs;
    knobs.chaos_ms = 4_000;
    knobs.compact_entries = 20;
    knobs.store.log_gc_ticks = 5;
    knobs.store.log_gc_count_limit = 60;
    knobs.store.clients = 12;
    knobs.store.value_bytes = 4_000;
    knobs.store.extra.impatient_ms = 20;
    knobs.store.extra.held_bytes_max = FLOOD_HELD_BYTES_MAX;
    knobs.max_message_bytes = 16_000;
    knobs.store.chunk_bytes = 16_000;
    // With few keys, writes would queue on latches and never reach the limits.
    knobs.store.keys = 24;
    knobs.store.extra.limits.extend(FLOOD_LIMITS.map(|(name, bytes)| (name.to_owned(), bytes)));
    let node = rng.range(1, knobs.nodes);
    let fault = match rng.below(3) {
        0 => Fault::Store(StoreFault::SlowApply { node, wait_ms: 2_500, for_ms: 2_500 }),
        1 => Fault::Store(StoreFault::SlowDisk { node, write_ms: rng.pick(&[90, 1_000]), for_ms: 2_500 }),
        _ => Fault::IsolateLeader { for_ms: 1_500 },
    };
    plan.faults = vec![add_fault_at(500, fault)];
    plan.operations = steady_workload(plan, (50, 3_500), 10, |_| true);
}

/// Builds a steady workload of puts and gets that cycles through the keys. From `from_ms` until `until_ms`,
/// each client sends one request every `gap_ms` milliseconds.
///
/// `writes` returns whether a request is a put rather than a get. Its argument is the client's id plus the
/// number of requests that the client has sent so far.
fn steady_workload(
    plan: &Plan,
    (from_ms, until_ms): (u64, u64),
    gap_ms: usize,
    writes: impl Fn(u64) -> bool,
) -> Vec<Timed<Operation>> {
    let (clients, keys) = (plan.knobs.store.clients, plan.knobs.store.keys);
    let mut operations = Vec::new();
    for (nth, at_ms) in (from_ms..until_ms).step_by(gap_ms).enumerate() {
        for client in 1..=clients {
            let sequence = nth as u64 + client;
            let key = (nth as u64 * clients + client) % keys;
            let request = if writes(sequence) { Request::Put { key } } else { Request::Get { key } };
            let what = ClientRequest { client, request, defect: Defect::None };
            operations.push(Timed { at_us: at_ms * 1_000 + client * 700, what: Operation::Client(what) });
        }
    }
    operations
}
