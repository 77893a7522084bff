//! Simulation settings and operations for clusters with several regions.

use serde::{Deserialize, Serialize};

/// Parameters of a cluster whose regions split and move. By default there is no scheduler, and one unchanging
/// region has a peer on every store.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub struct RegionKnobs {
    /// Number of replicas of the region with which the simulated cluster starts.
    ///
    /// A value of 0 turns off the simulated scheduler instead. The cluster then keeps a single region, with a
    /// replica on every store.
    pub replicas: u64,
    /// Maximum delay of a message to or from the scheduler, in microseconds.
    pub scheduler_us: u64,
    /// Probability, per million, that a message to or from the scheduler is lost.
    pub scheduler_loss_ppm: u32,
    /// Interval of the region heartbeats from leaders to the scheduler, in virtual milliseconds.
    pub heartbeat_ms: u64,
    /// Whether the scheduler moves regions by itself, to replace missing replicas and to balance the stores.
    pub places: bool,
}

/// A request to split a region, change its membership or transfer its leadership during a simulation. It
/// applies to the region that contains `key`, according to the scheduler at that time.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub struct RegionAct {
    /// Selects the region: the change applies to the region that contains this key. Simulated keys are
    /// numbered, and this is the key's number.
    pub key: u64,
    /// The change to make.
    pub change: RegionChange,
}

/// An operation that the simulation requests on a region: a split, a membership change or a leader transfer.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
pub enum RegionChange {
    /// Split the region.
    Split {
        /// The key at which the region is split. If the request has several split points, this is the first
        /// of them.
        place: SplitPlace,
        /// Number of additional split points. Simulated keys are numbered, and a split at key `k` also splits
        /// at keys `k + 1` to `k + more`.
        more: u64,
        /// Whether the rightmost part keeps the old region's id. Otherwise the leftmost part does.
        right_derive: bool,
    },
    /// Change the region's membership on a store: add a peer if the store has none, promote a learner, or
    /// remove a voter.
    Member {
        /// Id of the store on which the region's peer is added, promoted or removed.
        store: u64,
        /// Whether a new peer starts as a learner.
        learner: bool,
    },
    /// Transfer the region's leadership.
    Transfer {
        /// Id of the store whose peer should become the region's leader.
        store: u64,
    },
}

/// The ways to choose the key at which the simulation asks to split a region. Some choices, such as the
/// region's start key, are deliberately invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum SplitPlace {
    /// The region is split exactly at the key that the request names (`RegionAct::key`).
    Key,
    /// The region is split immediately after the key `RegionAct::key`, which selected the region for this
    /// split. That key becomes the last key of the left part.
    Behind,
    /// The split is requested at the region's start key. One part would be empty, so the store rejects it.
    Start,
    /// The split is requested at the region's end key. One part would be empty, so the store rejects it.
    End,
}
