//! The errors with which the scheduler rejects requests.

/// Result of scheduler calls.
pub type Result<T> = std::result::Result<T, Error>;

/// The reason why a request was rejected. A rejected request changes nothing.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Error {
    /// Fewer stores have registered than a region has replicas. The caller should retry later.
    #[error("the cluster is not ready: {registered} of {needed} stores have registered")]
    NotBootstrapped {
        /// The number of stores that have registered.
        registered: usize,
        /// The number of stores that must register before the cluster can serve requests. It equals the
        /// number of replicas per region.
        needed: usize,
    },
    /// No known region matches the requested id or key.
    #[error("region not found: {0}")]
    RegionNotFound(String),
    /// No store with this id has registered.
    #[error("there is no store {0}")]
    StoreNotFound(u64),
    /// The store was permanently removed from the cluster, so its directory must not be used again.
    #[error(
        "store {0} was removed from the cluster (it is a tombstone): delete its directory, and start it \
         as a new store"
    )]
    StoreTombstone(u64),
    /// The request would give the store `store_id` a new address, or give its address to another store, but
    /// that store may still be running there. The caller should retry.
    #[error(
        "store {store_id} is registered at {registered}, and may still run there: the registration at \
         {address} will be accepted once that store has sent no heartbeat for {dead_after_ms} ms"
    )]
    MayBeAlive {
        /// The store's id.
        store_id: u64,
        /// The address at which the store is registered.
        registered: String,
        /// The address at which a store asked to register. The scheduler rejects this registration for now.
        address: String,
        /// The time since the store's last heartbeat, in milliseconds.
        silent_ms: u64,
        /// The time without a heartbeat after which a store counts as dead, in milliseconds.
        dead_after_ms: u64,
    },
    /// A second process tried to register with the id of a store that is still running at its registered
    /// address. A store's id is kept in its data directory, so the second process must be running on a copy
    /// of that directory.
    #[error(
        "store {store_id} runs at {registered}: it cannot run at {address} too. If this directory is a \
         copy, remove it, and start a store with an empty one. If you want to move the store, stop the one \
         at {registered} first"
    )]
    StoreAlive {
        /// The store's id.
        store_id: u64,
        /// The address at which the original store with this id is registered, and is still running.
        registered: String,
        /// The address at which a second process is trying to register with the same store id.
        address: String,
    },
    /// The store cannot be decommissioned, because too few stores would remain for all replicas.
    #[error(
        "cannot decommission store {store_id}: only {others} other stores are up, and each region has \
         {replicas} replicas. Start another store first"
    )]
    StoreNeeded {
        /// The store's id.
        store_id: u64,
        /// The number of stores that are up, not counting the store that was to be decommissioned.
        others: usize,
        /// The number of replicas per region.
        replicas: usize,
    },
    /// Two stores cannot share an address.
    #[error(
        "address {address} belongs to store {owner}: choose another address, or first start store {owner} at \
         an unused one. Two stores swap addresses by way of a third"
    )]
    AddressTaken {
        /// The address at which a store tried to register, although it belongs to another store.
        address: String,
        /// The id of the store that is registered at the address.
        owner: u64,
    },
    /// The scheduler has newer information than this heartbeat, which was delayed or came from a deposed
    /// leader. The sender can ignore this error.
    #[error("stale heartbeat of region {region_id}: {what}")]
    Stale {
        /// The id of the heartbeat's region.
        region_id: u64,
        /// The reason why the heartbeat is stale: a description of the newer region state that the scheduler
        /// knows.
        what: String,
    },
    /// No known region contains this key. This happens briefly after a split, until both halves have sent a
    /// heartbeat.
    #[error("the scheduler knows no region that contains the key {0:?} yet: retry shortly")]
    Gap(String),
    /// The region with this id cannot be moved now. Either the scheduler is already changing its replicas or
    /// its leader, or one of its replicas is missing or unhealthy.
    #[error("region {0} is being moved, or lacks a healthy replica: retry later")]
    Busy(u64),
    /// The request is malformed, or one of its values is out of range.
    #[error("invalid request: {0}")]
    Invalid(String),
    /// A value in the scheduler's persisted state cannot be decoded. The field is the key under which that
    /// value is stored.
    #[error(
        "the scheduler's state is corrupt at the key {0}: move the state away, and start the scheduler with \
         --rebuild to recover it from the stores"
    )]
    Corrupt(String),
}
