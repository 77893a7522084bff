//! Helpers that all simulations share for building and describing a plan: the parameters, faults and requests
//! of one run.

use verdict::{Fault, Knobs, StoreKnobs, TxnAct};

use crate::rng::{Noise, Stream};

pub use verdict::PLAN_VERSION;

/// Nominal length of a tick, in microseconds.
pub const TICK_US: u64 = 10_000;

/// A transaction that reads and writes nothing.
pub const NOTHING: TxnAct = TxnAct {
    client: 0,
    reads: 0,
    scans: false,
    writes: 0,
    removes: 0,
    ttl_ms: 0,
    dies_after: 0,
    appends: false,
    pays: false,
    is_long: false,
    skew_percent: 0,
    collects: false,
    locks: 0,
    one_phase: false,
};

/// The timing of the Raft ticks of one member of a simulated group.
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    /// Length of a tick, in microseconds.
    pub tick_us: u64,
    /// Time from the start of the simulated peer or store to its first tick, in microseconds.
    pub first_us: u64,
}

impl Clock {
    /// Returns the clock of the simulated peer or store `id`, where ids start at 1. The length of its ticks
    /// comes from `knobs`, the run's parameters. `noise` is the random seed that decides when its first tick
    /// happens.
    pub fn of(id: u64, knobs: &Knobs, noise: Noise) -> Clock {
        let percent = knobs.tick_percent.get(id as usize - 1).copied().unwrap_or(100);
        let tick_us = TICK_US * percent.clamp(10, 1_000) / 100;
        let phase = noise.below(Stream::Phase, id, 0, tick_us);
        Clock { tick_us, first_us: if knobs.aligned_ticks { TICK_US } else { 1 + phase } }
    }
}

/// Returns the default run parameters for a group of `nodes` peers, without any faults.
pub fn calm_knobs(nodes: u64) -> Knobs {
    Knobs {
        nodes,
        chaos_ms: 1_000,
        election_ticks: 10,
        heartbeat_ticks: 2,
        max_message_bytes: 1 << 20,
        max_inflight_messages: 256,
        max_ready_bytes: 16 << 20,
        aligned_ticks: false,
        tick_percent: vec![100; nodes as usize],
        delay_min_us: 500,
        delay_max_us: 4_500,
        slow_ppm: 0,
        loss_ppm: 0,
        duplicate_ppm: 0,
        slow_disk_ppm: 0,
        slow_apply_ppm: 0,
        compact_entries: 0,
        compact_keep: 0,
        start_term: 0,
        start_logs: Vec::new(),
        pre_vote: false,
        check_quorum: false,
        lease_reads: false,
        store: StoreKnobs::default(),
    }
}

/// A function that resets some run parameters (first argument) to their fault-free values (second argument).
pub type Calmer = fn(&mut Knobs, &Knobs);

/// Functions that each reset some parameters of a run, such as the message loss rate, to their fault-free
/// values. The shrinker tries them to simplify a failing run of any simulation.
pub const CALMER: &[Calmer] = &[
    |knobs, fault_free| knobs.loss_ppm = fault_free.loss_ppm,
    |knobs, fault_free| knobs.duplicate_ppm = fault_free.duplicate_ppm,
    |knobs, fault_free| knobs.slow_ppm = fault_free.slow_ppm,
    |knobs, fault_free| knobs.slow_disk_ppm = fault_free.slow_disk_ppm,
    |knobs, fault_free| knobs.slow_apply_ppm = fault_free.slow_apply_ppm,
    |knobs, fault_free| knobs.tick_percent.clone_from(&fault_free.tick_percent),
    |knobs, fault_free| knobs.max_message_bytes = fault_free.max_message_bytes,
    |knobs, fault_free| knobs.max_inflight_messages = fault_free.max_inflight_messages,
    |knobs, fault_free| knobs.max_ready_bytes = fault_free.max_ready_bytes,
    |knobs, fault_free| {
        (knobs.compact_entries, knobs.compact_keep) = (fault_free.compact_entries, fault_free.compact_keep)
    },
    |knobs, fault_free| {
        (knobs.election_ticks, knobs.heartbeat_ticks) =
            (fault_free.election_ticks, fault_free.heartbeat_ticks)
    },
    |knobs, fault_free| {
        (knobs.delay_min_us, knobs.delay_max_us) = (fault_free.delay_min_us, fault_free.delay_max_us);
        knobs.aligned_ticks = fault_free.aligned_ticks;
    },
];

/// Describes the start of a fault, for the event log.
pub fn fault_in_words(fault: &Fault) -> String {
    match *fault {
        Fault::Crash { node, down_ms } => format!("n{node} crashes for {down_ms} ms"),
        Fault::CrashAtSeam { node, calls, .. } => format!("n{node} will crash after {calls} more I/O calls"),
        Fault::CrashLeader { down_ms } => format!("the leader crashes for {down_ms} ms"),
        Fault::Pause { node, for_ms } => format!("n{node} is paused for {for_ms} ms"),
        Fault::Partition { side, for_ms } => {
            let side: Vec<String> =
                (1..=64).filter(|n| side >> (n - 1) & 1 == 1).map(|n| format!("n{n}")).collect();
            format!("{} cut off from the others for {for_ms} ms", side.join(", "))
        }
        Fault::CutOneWay { from, to, for_ms } => {
            format!("messages from n{from} to n{to} are dropped for {for_ms} ms")
        }
        Fault::IsolateLeader { for_ms } => format!("the leader is cut off for {for_ms} ms"),
        Fault::Campaign { node } => format!("the election timer of n{node} expires"),
        Fault::Store(_) => "a store-level fault".to_owned(),
    }
}
