//! Simulation settings for cluster features that students do not implement in the course. These settings
//! mainly serve ungraded tests. A graded run randomizes only two of them: the number of poller threads and
//! the store's configured limits. It leaves the others at their defaults.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::regions::RegionKnobs;
use crate::timed::Timed;

/// Simulation parameters for features that students do not implement in the course. The default value has no
/// effect on a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct ExtraKnobs {
    /// For each store, the real length of one second on its clock, in percent. With 90, the clock counts a
    /// second every 900 ms, so it runs fast. If the list is empty, each store's clock uses the same
    /// percentage as the length of that store's Raft ticks.
    pub clock_percent: Vec<u64>,
    /// Probability, per million sent messages, that an old message with any sender, receiver and term is
    /// delivered again.
    pub stray_ppm: u32,
    /// Whether the simulated network keeps copies of old messages, so that it can deliver them again much
    /// later. A fault can trigger such deliveries. They also happen at random, at the rate that the field
    /// `stray_ppm` sets.
    pub strays: bool,
    /// Number of poller threads in each of a store's two pools: the one that runs Raft FSMs, and the one that
    /// runs apply FSMs. 0 is treated as 1.
    pub pollers: u64,
    /// Probability, per million, that a store's poller pauses after it has collected a batch of writes and
    /// before it writes them to disk, while the rest of the store keeps running.
    pub split_ppm: u32,
    /// Maximum length of an injected pause of a store's poller thread, in microseconds. The pause comes after
    /// the thread has collected a batch of writes, and before it writes them to disk.
    pub split_us: u64,
    /// Overrides of `RaftStoreConfig` limits, by option name. Other options keep their defaults.
    pub limits: BTreeMap<String, u64>,
    /// Maximum transfer time of a snapshot chunk, in microseconds. With 0, the simulation uses its default
    /// maximum, `CHUNK_DELAY_US`.
    pub piece_us: u64,
    /// Client request timeout while faults are injected, in virtual milliseconds. With 0, clients use their
    /// normal timeout throughout the run.
    pub impatient_ms: u64,
    /// Limit on a store's overhead, in bytes: what it holds in memory and on disk apart from its key-value
    /// data. The run fails if a store exceeds it. 0 means no limit.
    pub held_bytes_max: u64,
    /// Requirements that the cluster must meet while faults are injected, each by a given time.
    pub demands: Vec<Timed<Demand>>,
    /// Parameters for splitting and moving regions.
    pub regions: RegionKnobs,
    /// Number of clients that run transactions.
    pub tellers: u64,
}

/// A requirement that a cluster must meet by a given time, even during faults.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Demand {
    /// The simulated run fails unless a store has caught up with the leader. The store may lack no more than
    /// `lag_entries` committed entries. It may have been sent no more than `snapshots_max` snapshots.
    CaughtUp {
        /// The store's id.
        node: u64,
        /// The virtual time, in milliseconds, from which the check counts the snapshots that are sent to the
        /// store. Earlier snapshots do not count towards the limit.
        since_ms: u64,
        /// Maximum number of the leader's committed entries that the store may lack.
        lag_entries: u64,
        /// Maximum number of snapshots that the store may have been sent.
        snapshots_max: u64,
    },
    /// The simulated run fails unless the cluster has stayed available. Clients must never have gone more
    /// than `gap_ms` virtual milliseconds without a successful response.
    Served {
        /// Start of the observed period, in virtual milliseconds.
        since_ms: u64,
        /// The longest allowed time between two successful responses, in virtual milliseconds. A longer gap
        /// fails the run.
        gap_ms: u64,
        /// Whether the availability requirement applies to reads (`true`) or to writes (`false`). Responses
        /// to the other kind of request are ignored.
        reads: bool,
    },
    /// Requires that no store has stopped on its own since the time `since_ms`. Crashes that the simulation
    /// injects do not count.
    Running {
        /// The virtual time, in milliseconds, after which no store may stop on its own.
        since_ms: u64,
    },
}
