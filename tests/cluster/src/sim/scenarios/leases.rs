//! Generates simulated runs that try to make a deposed leader serve a stale read under its lease. Clocks
//! drift as far as leases allow, and leaders are replaced while they may still believe that they lead.
//!
//! Each run repeats these three faults, with random stores and timing:
//!
//! - The link between the leader and one follower is cut, so the follower campaigns without success. Then the
//!   leader is isolated while the network delivers duplicates of old messages.
//! - The leader starts a leader transfer, sometimes followed at once by a second one. Then it receives no
//!   more messages.
//! - The leader is isolated from all other stores.

use harness::rng::Rng;
use verdict::{ClientRequest, Defect, Fault, Operation, Plan, Request, StoreFault, Timed};

use super::extra;
use super::swarm;
use crate::sim::read_modes::{LEASE, LOCAL_LEASE};

/// Fills `plan` with the faults and requests that test lease reads: clocks drift, and leaders are partitioned
/// and replaced.
pub fn script_lease_scenario(plan: &mut Plan, rng: &mut Rng) {
    let knobs = &mut plan.knobs;
    knobs.chaos_ms = rng.range(2_500, 5_000);
    knobs.election_ticks = rng.pick(&[5, 6, 10, 10, 20, 20]) as u32;
    knobs.heartbeat_ticks = rng.range(1, 2) as u32;
    (knobs.delay_min_us, knobs.delay_max_us) = rng.pick(&[(20, 200), (20, 200), (50, 1_000), (500, 4_500)]);
    (knobs.loss_ppm, knobs.duplicate_ppm) = rng.pick(&[(0, 0), (0, 50_000), (10_000, 50_000)]);
    knobs.slow_ppm = rng.pick(&[0, 0, 5_000, 20_000]);
    knobs.store.read_mode = rng.pick(&[LEASE, LOCAL_LEASE, LOCAL_LEASE]);
    knobs.store.clients = 10;
    knobs.store.keys = rng.pick(&[1, 2, 4]);
    knobs.store.poll_us = rng.pick(&[0, 0, 100, 1_000]);
    knobs.store.extra.strays = true;
    knobs.store.extra.stray_ppm = rng.pick(&[0, 0, 1_000, 20_000]);
    knobs.store.extra.impatient_ms = rng.pick(&[8, 15, 30]);
    extra::draw_clock_skew(knobs, rng);
    if rng.one_in(4) {
        extra::draw_pollers(knobs, rng);
    }
    plan.operations = draw_requests(plan, rng);
    let mut at_us = rng.range(200_000, 400_000);
    while at_us < plan.knobs.chaos_ms * 1_000 {
        at_us += match rng.below(8) {
            0..4 => add_rival_candidate(plan, rng, at_us),
            4..6 => add_transfer_faults(plan, rng, at_us),
            6 => isolate_leader(plan, rng, at_us),
            _ => add_random_fault(plan, rng, at_us),
        };
        at_us += rng.range(50_000, 150_000);
        if rng.one_in(2) {
            extra::add_transfer(plan, rng, at_us);
            at_us += rng.range(5_000, 50_000);
        }
    }
}

/// Turns on lease reads and the hibernation of idle regions for the run that `plan` describes. The stores'
/// clocks drift as far as leases allow. The clients of the raw (non-transactional) API pause periodically, so
/// that the regions they use become idle and hibernate too.
pub fn with_hibernation(plan: &mut Plan, rng: &mut Rng) {
    let knobs = &mut plan.knobs;
    knobs.store.read_mode = rng.pick(&[LEASE, LOCAL_LEASE, LOCAL_LEASE]);
    knobs.store.extra.limits.insert("hibernate_ticks".to_owned(), rng.pick(&[2, 5, 20]));
    extra::draw_clock_skew(knobs, rng);
    let (period_us, pause_us) = (rng.range(600_000, 1_500_000), rng.range(100_000, 500_000));
    let is_paused = |at_us: u64| at_us % period_us >= period_us - pause_us;
    plan.operations.retain(|timed| !(matches!(timed.what, Operation::Client(_)) && is_paused(timed.at_us)));
}

/// Returns the minimum election timeout, in microseconds.
fn election_us(plan: &Plan) -> u64 {
    u64::from(plan.knobs.election_ticks) * 10_000
}

/// Schedules faults from `at_us` on: they cut the link between the leader and one follower, so that the
/// follower campaigns, and then isolate the leader. Returns their total duration in microseconds.
fn add_rival_candidate(plan: &mut Plan, rng: &mut Rng, at_us: u64) -> u64 {
    let election_us = election_us(plan);
    let isolated_us = rng.range(election_us, 3 * election_us);
    let cut_us = rng.range(election_us, 2 * election_us);
    let for_ms = (isolated_us + cut_us) / 1_000;
    let nth = rng.below(plan.knobs.nodes - 1);
    if !rng.one_in(4) {
        // Drop writes in this period: a follower that lacks an entry could not be elected.
        plan.operations.retain(|timed| !writes_within(timed, (at_us - WRITE_PAUSE_US, at_us + isolated_us)));
    }
    add_fault(plan, at_us, Fault::Store(StoreFault::Rival { nth, for_ms }));
    add_fault(plan, at_us + isolated_us, Fault::IsolateLeader { for_ms: cut_us / 1_000 });
    let ppm = rng.pick(&[100_000, 500_000, 1_000_000]);
    let late_us = rng.below(plan.knobs.delay_max_us);
    add_fault(
        plan,
        at_us + isolated_us + late_us,
        Fault::Store(StoreFault::Strays { ppm, for_ms: cut_us / 1_000 }),
    );
    isolated_us + cut_us
}

/// How long client writes pause before a follower is cut off from the leader, in microseconds. The scenario
/// wants that follower to be elected next, which it could not be if it had missed a write.
const WRITE_PAUSE_US: u64 = 10_000;

fn writes_within(timed: &Timed<Operation>, (from_us, until_us): (u64, u64)) -> bool {
    let Operation::Client(ClientRequest { request: Request::Put { .. }, .. }) = timed.what else {
        return false;
    };
    (from_us..until_us).contains(&timed.at_us)
}

/// Schedules faults in `plan` that test whether a leader stops using its lease once it has offered leadership
/// to another peer.
///
/// A leader transfer starts at `at_us`, sometimes followed at once by a second one. Shortly afterwards, all
/// messages to the leader are dropped for a while. Returns the total duration in microseconds.
fn add_transfer_faults(plan: &mut Plan, rng: &mut Rng, at_us: u64) -> u64 {
    extra::add_transfer(plan, rng, at_us);
    if rng.one_in(2) {
        extra::add_transfer(plan, rng, at_us + 1);
    }
    let drop_delay_us = rng.range(1, 4 * plan.knobs.delay_max_us);
    let for_us = rng.range(election_us(plan) / 2, 2 * election_us(plan));
    add_fault(plan, at_us + drop_delay_us, Fault::Store(StoreFault::DeafLeader { for_ms: for_us / 1_000 }));
    drop_delay_us + for_us
}

/// Isolates the leader, or drops all messages to it. Returns the duration in microseconds.
fn isolate_leader(plan: &mut Plan, rng: &mut Rng, at_us: u64) -> u64 {
    let for_us = rng.range(election_us(plan) / 2, 4 * election_us(plan));
    let for_ms = for_us / 1_000;
    let drops_inbound_only = rng.one_in(2);
    let fault = if drops_inbound_only {
        Fault::Store(StoreFault::DeafLeader { for_ms })
    } else {
        Fault::IsolateLeader { for_ms }
    };
    add_fault(plan, at_us, fault);
    for_us
}

fn add_random_fault(plan: &mut Plan, rng: &mut Rng, at_us: u64) -> u64 {
    let fault = swarm::draw_fault(rng.below(swarm::CHAOS_KINDS), plan.knobs.nodes, rng);
    add_fault(plan, at_us, fault);
    0
}

fn add_fault(plan: &mut Plan, at_us: u64, fault: Fault) {
    plan.faults.push(Timed { at_us, what: fault });
}

/// Generates random client requests for the test of lease reads. Half of the clients mostly read, and the
/// others mostly write. Many requests are sent to a random store, which need not be the leader.
fn draw_requests(plan: &Plan, rng: &mut Rng) -> Vec<Timed<Operation>> {
    let knobs = &plan.knobs;
    let mut operations = Vec::new();
    for client in 1..=knobs.store.clients {
        let reads = client % 2 == 0;
        let gap_us = if reads { 4_000 } else { 12_000 };
        let mut at_us = rng.range(20_000, 200_000);
        while at_us < knobs.chaos_ms * 1_000 {
            let key = rng.below(knobs.store.keys);
            let request = match (reads, rng.one_in(5)) {
                (true, false) | (false, true) => Request::Get { key },
                (true, true) => {
                    Request::Scan { from: 0, to: knobs.store.keys, limit: knobs.store.keys, reverse: false }
                }
                (false, false) => Request::Put { key },
            };
            let defect = if rng.one_in(if reads { 4 } else { 2 }) { Defect::AnyStore } else { Defect::None };
            let what = Operation::Client(ClientRequest { client, request, defect });
            operations.push(Timed { at_us, what });
            at_us += 500 + rng.below(2 * gap_us);
        }
    }
    operations
}

#[cfg(test)]
mod tests {
    use harness::proof;

    use super::super::profile::{LEASES, PROFILES};
    use crate::sim::read_modes::uses_leases;

    /// Tests that the generated simulation runs keep clock drift within the 10% that leader leases tolerate.
    /// The test compares the fastest tick rate of any store, which times elections, with the slowest clock,
    /// which times leases.
    #[test]
    fn clock_skew_stays_within_the_lease_bound() {
        let extensions = PROFILES.iter().filter(|test| test.profile.extensions);
        for test in extensions.chain([&LEASES]) {
            let mut skew_percent_max = 100;
            for seed in 0..200 {
                let plan = proof::of_a_plan(test, seed);
                if !uses_leases(plan.knobs.store.read_mode) {
                    continue;
                }
                let slowest = plan.knobs.store.extra.clock_percent.iter().max().expect("a clock");
                let fastest = plan.knobs.tick_percent.iter().min().expect("a store");
                assert!(slowest * 10 <= fastest * 11, "{} seed {seed}: {slowest} {fastest}", test.name);
                skew_percent_max = skew_percent_max.max(slowest * 100 / fastest);
            }
            assert_eq!(skew_percent_max, 109, "{}: the bound is not tried", test.name);
        }
    }
}
