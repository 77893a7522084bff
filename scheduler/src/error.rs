//! Why the scheduler refuses.

/// Result of scheduler calls.
pub type Result<T> = std::result::Result<T, Error>;

/// Why. Nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Fewer stores have registered than a region has replicas: ask again later.
    #[error("the cluster is not ready: {registered} of {needed} stores have registered")]
    NotBootstrapped {
        /// Stores so far.
        registered: usize,
        /// Stores that the first region needs.
        needed: usize,
    },
    /// No region by this id, or none before this key.
    #[error("there is no such region: {0}")]
    RegionNotFound(String),
    /// No store by this id.
    #[error("there is no store {0}")]
    StoreNotFound(u64),
    /// The store left the cluster for good: its directory must not be used again.
    #[error("store {0} is a tombstone: remove its directory, and let it join as a new store")]
    StoreTombstone(u64),
    /// The store is known at another address, and may still run there: ask again until it is decided.
    #[error(
        "store {store_id} is registered at {registered}, and may still run there: once it has been silent \
         for {dead_after_ms} ms, it may come back at {address}"
    )]
    MayBeAlive {
        /// The store.
        store_id: u64,
        /// Where it is registered.
        registered: String,
        /// Where somebody says that it is.
        address: String,
        /// Since it was last heard, in milliseconds.
        silent_ms: u64,
        /// Silence after which a store counts as dead, in milliseconds.
        dead_after_ms: u64,
    },
    /// The store goes on at its registered address: whoever came with its id has a copy of its directory.
    #[error(
        "store {store_id} runs at {registered}: it cannot run at {address} too. If this directory is a copy, remove it, and \
         start a store with an empty one; if the store is to move, stop the one at {registered} first"
    )]
    StoreAlive {
        /// The store.
        store_id: u64,
        /// Where it runs.
        registered: String,
        /// Where somebody says that it is.
        address: String,
    },
    /// A store cannot leave, as its regions would have nowhere to go.
    #[error(
        "store {store_id} cannot leave: {others} others are up, and each region has {replicas} replicas. Start another store first"
    )]
    StoreNeeded {
        /// The store.
        store_id: u64,
        /// Other stores that are up.
        others: usize,
        /// Peers of a region.
        replicas: usize,
    },
    /// Two stores cannot share an address.
    #[error("address {address} belongs to store {owner}: start that store again, or choose another address")]
    AddressTaken {
        /// The address.
        address: String,
        /// Store that has it.
        owner: u64,
    },
    /// A heartbeat that tells older news than the scheduler has. It is of a deposed leader, or was late: ignore the answer.
    #[error("stale heartbeat of region {region_id}: {what}")]
    Stale {
        /// Region of the heartbeat.
        region_id: u64,
        /// What is newer.
        what: String,
    },
    /// For a moment after a split, one half has told of itself, and the other has not.
    #[error("no region is known from the key {0:?} on: ask again soon")]
    Gap(String),
    /// A region that is just being changed, or is not whole.
    #[error("region {0} is being moved, or lacks a replica: ask again later")]
    Busy(u64),
    /// The request itself is wrong.
    #[error("invalid request: {0}")]
    Invalid(String),
    /// The directory does not hold the state of a scheduler.
    #[error(
        "the scheduler's state is corrupt at {0}: move it away, and start the scheduler with --rebuild to get it \
         back from the stores"
    )]
    Corrupt(String),
}
