//! Simulation settings for cluster features that go beyond the course. Graded runs randomize only the
//! settings for poller threads and for the store's configured limits. The other settings keep their defaults.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::regions::RegionKnobs;
use crate::timed::Timed;

/// Simulation parameters for features that students do not implement in the course. The default value has no
/// effect on a run.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BeyondKnobs {
    /// Length of a second on each store's clock, in percent of the nominal length. A clock below 100 runs
    /// fast. If the list is empty, each clock follows its store's tick length.
    pub clock_percent: Vec<u64>,
    /// Probability, per million sent messages, that an old message with any sender, receiver and term is
    /// delivered again.
    pub stray_ppm: u32,
    /// Whether the network keeps old messages, so that `stray_ppm` or a fault can deliver them again.
    pub strays: bool,
    /// Number of threads (pollers) that run a store's Raft FSMs, and also of those that run its apply FSMs. 0
    /// is treated as 1.
    pub pollers: u64,
    /// Probability, per million, that a store's poller pauses after it has collected a batch of writes and
    /// before it writes them to disk, while the rest of the store keeps running.
    pub split_ppm: u32,
    /// Maximum length of a poller's pause between collecting and writing a batch (see `split_ppm`), in
    /// microseconds.
    pub split_us: u64,
    /// Overrides of `RaftStoreConfig` limits, by option name. Other options keep their defaults.
    pub limits: BTreeMap<String, u64>,
    /// Maximum transfer time of a snapshot chunk, in microseconds. 0 selects the usual delay.
    pub piece_us: u64,
    /// Client request timeout while faults are injected, in virtual milliseconds. With 0, clients use their
    /// normal timeout throughout the run.
    pub impatient_ms: u64,
    /// Maximum number of bytes that a store may hold in memory and on disk besides its data. 0 disables the
    /// check.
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
    /// A store has nearly caught up with the leader, without being sent too many snapshots.
    CaughtUp {
        /// The store's id.
        node: u64,
        /// Time from which snapshots are counted, in virtual milliseconds.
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
        /// Whether only reads count. Otherwise only writes count.
        reads: bool,
    },
    /// No store has stopped by itself since `since_ms`.
    Running {
        /// Start of the observed period, in virtual milliseconds.
        since_ms: u64,
    },
}
