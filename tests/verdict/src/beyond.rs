//! What plans say of clusters beyond the course. In a student's run most of it is at its default: only pollers and limits are drawn.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::regions::RegionKnobs;
use crate::timed::Timed;

/// Parameters of a run beyond the course. At its default, nothing is different from a run without them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct BeyondKnobs {
    /// Percent of the normal length of a second on each store's clock, in turn: below 100, it runs fast. Empty: as the store's
    /// ticks.
    pub clock_percent: Vec<u64>,
    /// Per million: as a message is sent, one of the past comes again, from whoever, to whoever, of whatever term.
    pub stray_ppm: u32,
    /// Messages are kept for that, or for faults that bring them again.
    pub strays: bool,
    /// Pollers of each kind in a store; 0 counts as one.
    pub pollers: u64,
    /// Per million: a round of a poller stays between its halves, with its writes collected and nothing written, while the rest of
    /// the store goes on.
    pub split_ppm: u32,
    /// Longest stay between the halves, in microseconds.
    pub split_us: u64,
    /// Limits of `RaftStoreConfig`, by name. Those that are not here are at their default.
    pub limits: BTreeMap<String, u64>,
    /// A piece of a snapshot takes up to so many microseconds; 0: the usual time.
    pub piece_us: u64,
    /// A client gives up on an answer after so many virtual milliseconds while the faults go on; 0: as after them.
    pub impatient_ms: u64,
    /// What a store may hold in memory and on disk beyond its data, in bytes; 0 if nobody asks.
    pub held_bytes_max: u64,
    /// What is demanded while the faults go on.
    pub demands: Vec<Timed<Demand>>,
    /// Regions that split and move.
    pub regions: RegionKnobs,
    /// Clients that have transactions.
    pub tellers: u64,
}

/// What a cluster must have done by a certain time, faults or not.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum Demand {
    /// A store has come close to the leader, and was not sent one snapshot after the other.
    CaughtUp {
        /// Who.
        node: u64,
        /// Since when snapshots count, in virtual milliseconds.
        since_ms: u64,
        /// It lacks at most so many of the entries that the leader has committed.
        lag_entries: u64,
        /// It was sent at most so many snapshots.
        snapshots_max: u64,
    },
    /// Clients were served: between two good answers there was never more time than this.
    Served {
        /// Since when, in virtual milliseconds.
        since_ms: u64,
        /// Longest time without an answer, in virtual milliseconds.
        gap_ms: u64,
        /// Reads alone are counted; otherwise writes alone.
        reads: bool,
    },
    /// No store has stopped by itself since then.
    Running {
        /// Since when, in virtual milliseconds.
        since_ms: u64,
    },
}
