//! Generates a run's plan from its seed: the group size, parameters such as timeouts and loss rates (knobs),
//! faults and client operations. This is swarm testing.
//!
//! Half of the seeds enable every kind of fault. The others enable each kind with probability 1/2, because
//! too many faults hide bugs that need long quiet periods. The knobs matter more than the faults: the rare
//! bugs were found with one entry per message, ticks in lockstep, or an in-flight window of one.

use harness::plan::{PLAN_VERSION, calm_knobs};
use harness::rng::{self, Noise, Rng, Stream};
use raft::Config;
use verdict::{Fault, Knobs, Operation, Plan, Timed};

use super::profile::{Profile, SimTest};

/// Number of fault kinds, each of which is enabled or disabled for a whole run.
const FAULT_KINDS: usize = 8;
/// The number that identifies the kind of fault that pauses a process and its clock. The kinds are numbered
/// from 0.
const PAUSE: u64 = 3;

/// Generates the parameters, faults and client operations of the run of `test` for `seed`.
pub fn draw_plan(test: &SimTest, seed: u64) -> Plan {
    let entity = rng::name(test.name);
    let mut rng = Rng::new(seed, entity);
    let enable_all = rng.one_in(2);
    let mut knobs = draw_knobs(&test.profile, &mut rng, enable_all);
    if Config::EXTENSIONS && test.profile.modes && !test.profile.extensions {
        draw_modes(&mut knobs, &test.profile, &mut Rng::new(seed, rng::mix(entity)));
    }
    let mut faults = draw_faults(&knobs, &mut rng, enable_all);
    let mut operations = draw_operations(&test.profile, &knobs, &mut rng);
    if test.profile.leases {
        if !enable_all {
            // Other faults and membership changes would disrupt the scripted lease scenarios.
            faults.clear();
            operations.retain(|timed| matches!(timed.what, Operation::Propose { .. } | Operation::ReadIndex));
        }
        draw_stale_read_scenarios(&knobs, &mut rng, &mut faults, &mut operations);
    }
    Plan {
        version: PLAN_VERSION,
        test: test.name.to_owned(),
        noise: Noise(seed).draw(Stream::Noise, entity, 0),
        knobs,
        faults,
        operations,
        schedule: Vec::new(),
    }
}

fn draw_knobs(profile: &Profile, rng: &mut Rng, enable_all: bool) -> Knobs {
    let draw_enabled = |rng: &mut Rng| enable_all || rng.one_in(2);
    let nodes = rng.pick(profile.nodes);
    let mut knobs = calm_knobs(nodes);
    knobs.chaos_ms = rng.range(1_000, 4_500);
    knobs.election_ticks = if rng.one_in(3) { rng.range(11, 20) as u32 } else { 10 };
    knobs.heartbeat_ticks = rng.range(1, 3) as u32;
    if draw_enabled(rng) {
        knobs.max_message_bytes = rng.pick(&[0, 0, 1, 40, 100, 400, 1 << 20]);
    }
    if draw_enabled(rng) {
        knobs.max_inflight_messages = rng.pick(&[1, 2, 3, 8, 64, 256]);
    }
    if knobs.max_message_bytes <= 100 {
        // Reordering hundreds of one-entry messages makes a pipelining leader resend heavily. That is legal,
        // so limit the window.
        knobs.max_inflight_messages = knobs.max_inflight_messages.min(8);
    }
    if draw_enabled(rng) {
        knobs.max_ready_bytes = rng.pick(&[1, 1, 50, 400, 16 << 20]);
    }
    knobs.aligned_ticks = rng.one_in(3);
    if draw_enabled(rng) && !knobs.aligned_ticks {
        knobs.tick_percent =
            (0..nodes).map(|_| rng.pick(&[50, 75, 90, 100, 100, 100, 110, 150, 200])).collect();
    }
    if knobs.aligned_ticks && rng.one_in(2) {
        // Make the delays equal too. Only then does a timer that is not random tie in every election.
        knobs.delay_min_us = 1_000;
        knobs.delay_max_us = 1_000;
    }
    if draw_enabled(rng) {
        knobs.slow_ppm = rng.pick(&[1_000, 5_000, 5_000, 20_000, 100_000]);
    }
    if draw_enabled(rng) {
        knobs.loss_ppm = rng.range(1_000, 150_000) as u32;
    }
    if draw_enabled(rng) {
        knobs.duplicate_ppm = rng.range(1_000, 200_000) as u32;
    }
    if draw_enabled(rng) {
        knobs.slow_disk_ppm = rng.pick(&[10_000, 50_000, 200_000, 500_000]);
    }
    if draw_enabled(rng) {
        knobs.slow_apply_ppm = rng.pick(&[10_000, 50_000, 200_000, 500_000]);
    }
    if profile.snapshots && draw_enabled(rng) {
        knobs.compact_entries = rng.pick(&[4, 10, 30, 100]);
        knobs.compact_keep = rng.pick(&[0, 0, 1, 3, 10]);
    }
    if profile.leases {
        draw_lease_knobs(&mut knobs, rng);
    } else if profile.extensions {
        knobs.check_quorum = !rng.one_in(3);
        knobs.pre_vote = knobs.check_quorum && rng.one_in(2);
    }
    knobs
}

/// Decides at random whether the group uses check-quorum and pre-vote, as a real store does. It uses a
/// separate RNG, so that the run's other random choices are unaffected.
fn draw_modes(knobs: &mut Knobs, profile: &Profile, rng: &mut Rng) {
    knobs.check_quorum = rng.one_in(if profile.transfers { 2 } else { 3 });
    knobs.pre_vote = knobs.check_quorum && rng.one_in(2);
}

/// Chooses random run parameters that stress leases within their assumptions: clocks differ by at most 10 %,
/// and messages of earlier terms and heartbeat rounds arrive late.
fn draw_lease_knobs(knobs: &mut Knobs, rng: &mut Rng) {
    (knobs.check_quorum, knobs.lease_reads) = (true, true);
    knobs.pre_vote = rng.one_in(3);
    if !knobs.aligned_ticks {
        knobs.tick_percent = (0..knobs.nodes).map(|_| rng.range(95, 105)).collect();
    }
    knobs.slow_ppm = rng.pick(&[20_000, 100_000, 250_000]);
}

fn draw_faults(knobs: &Knobs, rng: &mut Rng, enable_all: bool) -> Vec<Timed<Fault>> {
    let mut kinds: Vec<u64> = (0..FAULT_KINDS as u64).filter(|_| enable_all || rng.one_in(2)).collect();
    let gap_ms = if enable_all { 300 } else { rng.range(60, 900) };
    let mut faults = Vec::new();
    // A lease counts ticks, which a paused process misses. Tolerating pauses would require a real clock.
    kinds.retain(|kind| !(knobs.lease_reads && *kind == PAUSE));
    if kinds.is_empty() {
        return faults;
    }
    let mut at_ms = rng.range(50, 400);
    while at_ms < knobs.chaos_ms {
        let at_us = at_ms * 1_000 + rng.below(1_000);
        let kind = rng.pick(&kinds);
        let what = draw_fault(kind, knobs.nodes, rng);
        faults.push(Timed { at_us, what });
        // Sometimes overlap two faults, because a crash during a partition differs from one after it.
        at_ms += if rng.one_in(6) { 1 } else { 1 + rng.below(2 * gap_ms) };
    }
    faults
}

fn draw_fault(kind: u64, nodes: u64, rng: &mut Rng) -> Fault {
    let node = rng.range(1, nodes);
    let is_long = rng.one_in(4);
    let mut length = |short_max_ms: u64, long_max_ms: u64| {
        if is_long { rng.range(short_max_ms, long_max_ms) } else { rng.range(10, short_max_ms) }
    };
    match kind {
        0 => Fault::Crash { node, down_ms: length(200, 900) },
        1 => Fault::CrashAtSeam { node, down_ms: length(200, 900), calls: rng.below(40) },
        2 => Fault::CrashLeader { down_ms: length(200, 900) },
        PAUSE => Fault::Pause { node, for_ms: length(200, 700) },
        4 => Fault::Partition { for_ms: length(300, 1_200), side: rng.range(1, (1 << nodes) - 2) },
        5 => Fault::CutOneWay {
            for_ms: length(300, 1_200),
            from: node,
            to: 1 + (node + rng.below(nodes - 1)) % nodes,
        },
        6 => Fault::IsolateLeader { for_ms: length(300, 1_200) },
        _ => Fault::Campaign { node },
    }
}

fn draw_operations(profile: &Profile, knobs: &Knobs, rng: &mut Rng) -> Vec<Timed<Operation>> {
    let mut operations = Vec::new();
    if profile.proposals {
        let gap_ms = if profile.leases { 5 } else { rng.pick(&[5, 10, 15, 30, 80]) };
        draw_stream(&mut operations, knobs, rng, gap_ms, |rng| match rng.below(12) {
            0 => Operation::ProposeTo { node: rng.range(1, knobs.nodes) },
            1 => Operation::Propose { count: rng.range(2, 12) },
            _ => Operation::Propose { count: 1 },
        });
    }
    if profile.transfers && !rng.one_in(4) {
        let gap_ms = rng.range(100, 800);
        draw_stream(&mut operations, knobs, rng, gap_ms, |rng| Operation::Transfer {
            to: rng.range(1, knobs.nodes),
        });
    }
    if profile.membership && !rng.one_in(4) {
        let gap_ms = rng.range(150, 900);
        // A peer that left never comes back under its id: it would vote again in terms it has forgotten.
        let mut newest = knobs.nodes;
        draw_stream(&mut operations, knobs, rng, gap_ms, |rng| {
            if newest < knobs.nodes + 4 && rng.one_in(2) {
                newest += 1;
                return Operation::AddNode { node: newest };
            }
            if newest > knobs.nodes && rng.one_in(3) {
                // Adding a learner again promotes it to voter.
                return Operation::AddNode { node: rng.range(knobs.nodes + 1, newest) };
            }
            Operation::RemoveNode { node: rng.range(1, newest) }
        });
    }
    if profile.extensions {
        let gap_ms = if profile.leases { 3 } else { 60 };
        draw_stream(&mut operations, knobs, rng, gap_ms, |_| Operation::ReadIndex);
    }
    operations.sort_by_key(|timed| timed.at_us);
    operations
}

/// The virtual time, in milliseconds, that a run allows for one drill and the group's recovery from it. A
/// drill is a fixed sequence of leader transfers and network cuts that tries to make a leader serve a stale
/// read from its lease.
const DRILL_MS: u64 = 700;

/// Adds drills to a run's `faults` and `operations`, with random timing. A drill tries to make a leader serve
/// a stale read from its lease, in four steps:
///
/// 1. Leadership is transferred. Messages from the old leader may still be in flight.
/// 2. The network cuts the new leader off from all peers except the old leader.
/// 3. The other peers get no more heartbeats, so they start elections repeatedly.
/// 4. The network also drops the old leader's messages to the new leader.
///
/// Nothing is proposed during a drill, so the other peers' logs stay recent enough to win an election.
fn draw_stale_read_scenarios(
    knobs: &Knobs,
    rng: &mut Rng,
    faults: &mut Vec<Timed<Fault>>,
    operations: &mut Vec<Timed<Operation>>,
) {
    let mut start_ms = rng.range(100, 400);
    while start_ms + DRILL_MS < knobs.chaos_ms {
        let old_leader = rng.range(1, knobs.nodes);
        let leader = 1 + (old_leader + rng.below(knobs.nodes - 1)) % knobs.nodes;
        let mut at = |after_ms: u64| (start_ms + after_ms) * 1_000 + rng.below(1_000);
        operations.push(Timed { at_us: at(0), what: Operation::Transfer { to: old_leader } });
        operations.push(Timed { at_us: at(100), what: Operation::Transfer { to: leader } });
        let cut = |faults: &mut Vec<Timed<Fault>>, at_us, from, to| {
            faults.push(Timed { at_us, what: Fault::CutOneWay { from, to, for_ms: 400 } });
        };
        let partition_at_us = at(140);
        let inbound_cut_at_us = at(0) + rng.range(220_000, 450_000);
        for other in (1..=knobs.nodes).filter(|other| ![old_leader, leader].contains(other)) {
            cut(faults, partition_at_us, leader, other);
            cut(faults, partition_at_us, other, leader);
            for _ in 0..12 {
                let at_us = partition_at_us + rng.range(100_000, 400_000);
                faults.push(Timed { at_us, what: Fault::Campaign { node: other } });
            }
        }
        cut(faults, inbound_cut_at_us, old_leader, leader);
        let quiet = (start_ms + 110) * 1_000..(start_ms + DRILL_MS) * 1_000;
        operations
            .retain(|timed| matches!(timed.what, Operation::ReadIndex) || !quiet.contains(&timed.at_us));
        start_ms += rng.range(DRILL_MS, 2 * DRILL_MS);
    }
    faults.sort_by_key(|timed| timed.at_us);
    operations.sort_by_key(|timed| timed.at_us);
}

/// Adds a client operation, built by `draw_operation`, about every `gap_ms` milliseconds for as long as the
/// run injects faults.
fn draw_stream(
    operations: &mut Vec<Timed<Operation>>,
    knobs: &Knobs,
    rng: &mut Rng,
    gap_ms: u64,
    mut draw_operation: impl FnMut(&mut Rng) -> Operation,
) {
    let mut at_us = rng.range(100_000, 400_000);
    while at_us < knobs.chaos_ms * 1_000 {
        let what = draw_operation(rng);
        operations.push(Timed { at_us, what });
        at_us += 1 + rng.below(2_000 * gap_ms);
    }
}

#[cfg(test)]
mod tests {
    use harness::proof;

    use super::super::profile::PROFILES;

    #[test]
    fn generated_plans_are_valid() {
        for test in &PROFILES {
            for seed in 0..200 {
                let plan = proof::of_a_plan(test, seed);
                assert!(test.profile.proposals || plan.operations.is_empty());
                assert!(test.profile.snapshots || plan.knobs.compact_entries == 0);
                assert_eq!(test.profile.leases, plan.knobs.lease_reads);
                assert!(test.profile.modes || !(plan.knobs.pre_vote || plan.knobs.check_quorum));
            }
        }
    }
}
