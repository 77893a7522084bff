//! Simulation settings for cluster features that students do not implement in the course. They mainly serve
//! ungraded tests. Graded runs leave them at their defaults, except for the poller threads and the store's
//! configured limits, which they randomize.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::regions::RegionKnobs;
use crate::timed::Timed;

/// Simulation parameters for features that students do not implement in the course. The default value has no
/// effect on a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BeyondKnobs {
    /// For each store, the real length of one second on its clock, in percent. With 90, the clock counts a
    /// second every 900 ms, so it runs fast. If the list is empty, each store's clock drifts as much as its
    /// Raft ticks do.
    pub clock_percent: Vec<u64>,
    /// Probability, per million sent messages, that an old message with any sender, receiver and term is
    /// delivered again.
    pub stray_ppm: u32,
    /// Whether the network keeps old messages, so that `stray_ppm` or a fault can deliver them again.
    pub strays: bool,
    /// Number of poller threads in each of a store's two pools: the one that runs Raft FSMs, and the one that
    /// runs apply FSMs. 0 is treated as 1.
    pub pollers: u64,
    /// Probability, per million, that a store's poller pauses after it has collected a batch of writes and
    /// before it writes them to disk, while the rest of the store keeps running.
    pub split_ppm: u32,
    /// Maximum length of a poller's pause between collecting and writing a batch (see `split_ppm`), in
    /// microseconds.
    pub split_us: u64,
    /// Overrides of `RaftStoreConfig` limits, by option name. Other options keep their defaults.
    pub limits: BTreeMap<String, u64>,
    /// Maximum transfer time of a snapshot chunk, in microseconds. With 0, the simulation uses its default
    /// maximum, `PIECE_US`.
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
    /// Requires that a store lags behind the leader by at most `lag_entries` entries, and was sent at most
    /// `snapshots_max` snapshots.
    CaughtUp {
        /// The store's id.
        node: u64,
        /// Start of the period in which snapshots sent to the store count towards `snapshots_max`, in virtual
        /// milliseconds.
        since_ms: u64,
        /// Maximum number of the leader's committed entries that the store may lack.
        lag_entries: u64,
        /// Maximum number of snapshots that the store may have been sent.
        snapshots_max: u64,
    },
    /// The cluster stayed available: successful responses were never more than `gap_ms` apart.
    Served {
        /// Start of the observed period, in virtual milliseconds.
        since_ms: u64,
        /// Maximum time without a successful response, in virtual milliseconds.
        gap_ms: u64,
        /// Whether the availability requirement applies to reads (`true`) or to writes (`false`). Responses
        /// to the other kind of request are ignored.
        reads: bool,
    },
    /// Requires that no store has stopped on its own since the time `since_ms`. Crashes that the simulation
    /// injects do not count.
    Running {
        /// Start of the observed period, in virtual milliseconds.
        since_ms: u64,
    },
}
