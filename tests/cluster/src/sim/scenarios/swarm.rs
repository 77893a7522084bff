//! Generates the plan of a run from its seed: the cluster's size, its settings (*knobs*), faults and
//! requests.
//!
//! In a test that allows all kinds of faults, half of the seeds enable every kind. The other seeds enable
//! each kind with probability one half ("swarm testing"). The Raft simulations do the same.
//!
//! Extreme settings matter more than the faults. Examples are one entry per message, one message per poller
//! iteration, and workers that lag.

use harness::plan::{PLAN_VERSION, calm_knobs};
use harness::rng::{self, Noise, Rng, Stream};
use verdict::{ClientRequest, Defect, Fault, Knobs, Operation, Plan, Request, StoreFault, StoreKnobs, Timed};

use super::profile::{Kinds, Profile, StoreTest, Story};
use crate::sim::read_modes::{INDEX, LEASE, LOCAL_LEASE, LOG, uses_leases};

/// Generates the random settings, faults and client requests for one simulated run of `test`, from `seed`.
/// The result is a starting point. The caller may still replace the faults with a fixed script, or add
/// transactions.
pub fn draw_base(test: &StoreTest, seed: u64) -> Plan {
    let entity = rng::name(test.name);
    let mut rng = Rng::new(seed, entity);
    let kinds = match test.profile.story {
        Story::Random(kinds) => kinds,
        _ => Kinds::NONE,
    };
    let enable_all = !kinds.chaos || rng.one_in(2);
    let knobs = draw_knobs(&test.profile, kinds, &mut rng, enable_all);
    Plan {
        version: PLAN_VERSION,
        test: test.name.to_owned(),
        noise: Noise(seed).draw(Stream::Noise, entity, 0),
        faults: draw_faults(kinds, &knobs, &mut rng, enable_all),
        operations: draw_requests(&knobs, kinds, &mut rng),
        knobs,
        schedule: Vec::new(),
    }
}

/// Returns the simulation settings for a fault-free cluster of `nodes` stores.
pub fn fault_free_store_knobs(nodes: u64) -> Knobs {
    Knobs { chaos_ms: 2_000, ..calm_knobs(nodes) }
}

fn draw_knobs(profile: &Profile, kinds: Kinds, rng: &mut Rng, enable_all: bool) -> Knobs {
    let draw_enabled = |rng: &mut Rng| enable_all || rng.one_in(2);
    let nodes = rng.pick(profile.stores);
    let mut knobs = fault_free_store_knobs(nodes);
    knobs.chaos_ms = rng.range(1_000, 3_500);
    knobs.heartbeat_ticks = rng.range(1, 3) as u32;
    if kinds.chaos {
        draw_unusual_knobs(&mut knobs, rng, enable_all);
    }
    if profile.unreliable && draw_enabled(rng) {
        knobs.slow_ppm = rng.pick(&[1_000, 5_000, 20_000, 100_000]);
    }
    if profile.unreliable && draw_enabled(rng) {
        knobs.loss_ppm = rng.range(1_000, 120_000) as u32;
    }
    if profile.unreliable && draw_enabled(rng) {
        knobs.duplicate_ppm = rng.range(1_000, 150_000) as u32;
    }
    knobs.store = draw_store_knobs(profile, kinds, rng, enable_all);
    if uses_leases(knobs.store.read_mode) {
        // Leases rely on clocks that run at about the same rate.
        knobs.tick_percent.fill(100);
    }
    if profile.snapshots {
        knobs.compact_entries = rng.pick(&[4, 6, 10, 30]);
    }
    knobs
}

fn draw_unusual_knobs(knobs: &mut Knobs, rng: &mut Rng, enable_all: bool) {
    let draw_enabled = |rng: &mut Rng| enable_all || rng.one_in(2);
    let nodes = knobs.nodes;
    knobs.election_ticks = if rng.one_in(3) { rng.range(11, 20) as u32 } else { 10 };
    if draw_enabled(rng) {
        knobs.max_message_bytes = rng.pick(&[0, 0, 1, 100, 400, 1 << 20]);
        knobs.max_inflight_messages = rng.pick(&[1, 2, 3, 8]);
    }
    knobs.aligned_ticks = rng.one_in(3);
    if draw_enabled(rng) && !knobs.aligned_ticks {
        knobs.tick_percent =
            (0..nodes).map(|_| rng.pick(&[50, 75, 90, 100, 100, 100, 110, 150, 200])).collect();
    }
    if draw_enabled(rng) {
        knobs.slow_disk_ppm = rng.pick(&[10_000, 50_000, 200_000]);
    }
    if draw_enabled(rng) {
        knobs.slow_apply_ppm = rng.pick(&[10_000, 50_000, 200_000, 500_000]);
    }
}

fn draw_store_knobs(profile: &Profile, kinds: Kinds, rng: &mut Rng, enable_all: bool) -> StoreKnobs {
    let draw_enabled = |rng: &mut Rng| enable_all || rng.one_in(2);
    let mut knobs = StoreKnobs {
        clients: rng.pick(profile.clients),
        keys: rng.pick(&[1, 3, 6, 10, 16]),
        value_bytes: rng.pick(&[8, 16, 16, 100]),
        ..StoreKnobs::default()
    };
    if kinds.chaos && draw_enabled(rng) {
        knobs.poll_us = rng.pick(&[0, 50, 200, 2_000]);
        knobs.messages_per_round = rng.pick(&[1, 2, 4, 256]);
        knobs.batch_size_max = rng.pick(&[1, 2, 256]);
        knobs.task_us = rng.pick(&[100, 1_000, 20_000, 200_000]);
    }
    if kinds.chaos && draw_enabled(rng) {
        knobs.entry_cache_bytes = rng.pick(&[1, 100, 1_000, 16 << 20]);
    }
    if profile.snapshots {
        // A compaction is itself a log entry. If it were proposed again before being applied, it would keep
        // triggering more compactions.
        knobs.log_gc_ticks = rng.range(5, 12) as u32;
        knobs.log_gc_count_limit = rng.pick(&[6, 10, 20, 50]);
        knobs.chunk_bytes = rng.pick(&[1, 40, 200, 1 << 20]).max(knobs.keys * knobs.value_bytes / 40);
    }
    if profile.snapshots && profile.unreliable && draw_enabled(rng) {
        knobs.snapshot_loss_ppm = rng.pick(&[10_000, 100_000, 300_000]);
    }
    if profile.extensions {
        knobs.read_mode = rng.pick(&[LOG, INDEX, INDEX, LEASE, LOCAL_LEASE]);
    }
    knobs
}

/// The number of general kinds of faults, such as crashes, pauses and disk failures. `draw_fault` numbers
/// them from 0 to 9. If a test allows these faults, each of its runs enables either all kinds or a random
/// subset.
pub const CHAOS_KINDS: u64 = 10;

fn draw_faults(kinds: Kinds, knobs: &Knobs, rng: &mut Rng, enable_all: bool) -> Vec<Timed<Fault>> {
    let mut enabled_kinds: Vec<u64> = Vec::new();
    if kinds.chaos {
        enabled_kinds.extend((0..CHAOS_KINDS).filter(|_| enable_all || rng.one_in(2)));
    }
    if kinds.partitions {
        enabled_kinds.extend([PARTITION, PARTITION, CUT_ONE_WAY, ISOLATE_LEADER]);
    }
    if kinds.all_down {
        enabled_kinds.extend([ALL_DOWN]);
    }
    let mut faults = Vec::new();
    if enabled_kinds.is_empty() {
        return faults;
    }
    let gap_ms = if enable_all { 300 } else { rng.range(60, 900) };
    let mut at_ms = rng.range(300, 700);
    while at_ms < knobs.chaos_ms {
        let at_us = at_ms * 1_000 + rng.below(1_000);
        let what = draw_fault(rng.pick(&enabled_kinds), knobs.nodes, rng);
        faults.push(Timed { at_us, what });
        // Sometimes start two faults at once: a crash during a partition differs from one after it.
        at_ms += if rng.one_in(6) { 1 } else { 1 + rng.below(2 * gap_ms) };
    }
    faults
}

const PARTITION: u64 = 10;
const CUT_ONE_WAY: u64 = 11;
const ISOLATE_LEADER: u64 = 12;
const ALL_DOWN: u64 = 13;

/// Generates a fault with a random duration and target, in a cluster of `nodes` stores. The number `kind`
/// selects the type of fault, such as a crash, a pause or a partition.
pub fn draw_fault(kind: u64, nodes: u64, rng: &mut Rng) -> Fault {
    let node = rng.range(1, nodes);
    let is_long = rng.one_in(4);
    let mut length = |short_max_ms: u64, long_max_ms: u64| {
        if is_long { rng.range(short_max_ms, long_max_ms) } else { rng.range(10, short_max_ms) }
    };
    match kind {
        0 => Fault::Crash { node, down_ms: length(200, 900) },
        1 | 2 => Fault::CrashAtSeam { node, down_ms: length(200, 900), calls: rng.below(40) },
        3 => Fault::CrashLeader { down_ms: length(200, 900) },
        4 => Fault::Pause { node, for_ms: length(200, 700) },
        5 => Fault::Store(StoreFault::PowerLoss { node, down_ms: length(200, 900) }),
        6 => {
            let calls = rng.below(30);
            Fault::Store(StoreFault::DiskFailure { node, calls, down_ms: rng.range(50, 500) })
        }
        7 => Fault::Store(StoreFault::Clog { node, for_ms: length(200, 700) }),
        8 => Fault::Campaign { node },
        PARTITION => Fault::Partition { for_ms: length(300, 1_200), side: rng.range(1, (1 << nodes) - 2) },
        CUT_ONE_WAY => Fault::CutOneWay {
            for_ms: length(300, 1_200),
            from: node,
            to: 1 + (node + rng.below(nodes - 1)) % nodes,
        },
        ISOLATE_LEADER => Fault::IsolateLeader { for_ms: length(300, 1_200) },
        _ => {
            let loses_power = rng.one_in(2);
            Fault::Store(StoreFault::AllDown { power: loses_power, down_ms: rng.range(10, 200) })
        }
    }
}

/// The relative frequencies with which a run's clients send each type of request, such as gets and puts.
struct RequestMix {
    gets: u64,
    puts: u64,
    deletes: u64,
    swaps: u64,
    scans: u64,
    /// One in this many requests is deliberately misaddressed, for example with a stale epoch or to the wrong
    /// store.
    misaddress_one_in: u64,
}

fn draw_requests(knobs: &Knobs, kinds: Kinds, rng: &mut Rng) -> Vec<Timed<Operation>> {
    let draw_weight = |rng: &mut Rng, max: u64| if rng.one_in(4) { 0 } else { rng.range(1, max) };
    let mix = RequestMix {
        gets: rng.range(2, 6),
        puts: rng.range(3, 8),
        deletes: draw_weight(rng, 2),
        swaps: draw_weight(rng, 4),
        scans: draw_weight(rng, 3),
        misaddress_one_in: if kinds.chaos { rng.pick(&[6, 12, 30]) } else { 40 },
    };
    let gap_ms = rng.pick(&[5, 20, 40, 80]);
    let mut operations = Vec::new();
    for client in 1..=knobs.store.clients {
        let mut at_us = rng.range(20_000, 300_000);
        while at_us < knobs.chaos_ms * 1_000 {
            let what = draw_request(client, &mix, knobs, rng);
            operations.push(Timed { at_us, what: Operation::Client(what) });
            at_us += 5_000 + rng.below(2_000 * gap_ms);
        }
    }
    operations.sort_by_key(|timed| timed.at_us);
    operations
}

fn draw_request(client: u64, mix: &RequestMix, knobs: &Knobs, rng: &mut Rng) -> ClientRequest {
    let keys = knobs.store.keys;
    let key = rng.below(keys);
    let RequestMix { gets, puts, deletes, swaps, scans, misaddress_one_in } = *mix;
    let mut ticket = rng.below(gets + puts + deletes + swaps + scans);
    let mut is_chosen = |weight: u64| {
        let is_hit = ticket < weight;
        ticket = ticket.wrapping_sub(weight);
        is_hit
    };
    let request = if is_chosen(gets) {
        Request::Get { key }
    } else if is_chosen(puts) {
        Request::Put { key }
    } else if is_chosen(deletes) {
        Request::Delete { key }
    } else if is_chosen(swaps) {
        Request::Cas { key }
    } else {
        let to = rng.range(key, keys);
        Request::Scan { from: key, to, limit: rng.range(1, keys + 1), reverse: rng.one_in(4) }
    };
    let defect = if rng.one_in(misaddress_one_in) {
        rng.pick(&[
            Defect::AnyStore,
            Defect::AnyStore,
            Defect::StaleEpoch,
            Defect::OtherStore,
            Defect::OtherRegion,
        ])
    } else {
        Defect::None
    };
    ClientRequest { client, request, defect }
}
