//! The states of the cluster, a store, a region and a replica. Their names appear in JSON and in metrics, and
//! must not change.

/// The overall health of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum ClusterState {
    /// All stores work, and every region has its leader and all of its replicas.
    Healthy,
    /// All regions serve, but a store or a replica needs attention.
    Degraded,
    /// At least one key range cannot be written.
    Unavailable,
    /// The scheduler or the cluster has just started, and some stores or regions have not reported yet.
    Unknown,
}

impl ClusterState {
    /// All states.
    pub const ALL: &[Self] = &[Self::Healthy, Self::Degraded, Self::Unavailable, Self::Unknown];

    /// Returns the state's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Healthy => "healthy",
            Self::Degraded => "degraded",
            Self::Unavailable => "unavailable",
            Self::Unknown => "unknown",
        }
    }
}

/// The condition of a store, according to its heartbeats.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum StoreCondition {
    /// The store sends heartbeats and has free disk space.
    Up,
    /// The store works, but has too little free disk space to receive more replicas.
    LowSpace,
    /// The store's disk is full: only the reserve that the store must keep free is left. Replicas on this
    /// store do not count towards the majority that a write needs.
    Full,
    /// The store has announced that it is shutting down.
    Stopping,
    /// The store has sent no heartbeat within the timeout.
    Down,
    /// The store has not reported since the scheduler or the cluster started, which was only a moment ago.
    Unknown,
}

impl StoreCondition {
    /// All conditions that a store can be in.
    pub const ALL: &[Self] =
        &[Self::Up, Self::LowSpace, Self::Full, Self::Stopping, Self::Down, Self::Unknown];

    /// Returns the name of this store condition for display, such as `up` or `low-space`.
    pub fn name(self) -> &'static str {
        match self {
            Self::Up => "up",
            Self::LowSpace => "low-space",
            Self::Full => "full",
            Self::Stopping => "stopping",
            Self::Down => "down",
            Self::Unknown => "unknown",
        }
    }

    /// Returns whether the store has sent a heartbeat within the timeout.
    pub fn is_running(self) -> bool {
        !matches!(self, Self::Down | Self::Unknown)
    }
}

/// The state of a region that is not healthy. The worst state comes first.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum RegionState {
    /// Fewer than a majority of the voters can replicate entries.
    NoQuorum,
    /// The last known leader is down or overdue with its heartbeat, and no other leader has reported.
    NoLeader,
    /// Fewer than a majority of the voters have free disk space, so the region rejects writes.
    OutOfSpace,
    /// The region serves, but has fewer working voters than are configured.
    UnderReplicated,
    /// The region's state is not known yet. The scheduler has only just started, and has received no
    /// heartbeat from the region's leader.
    Unknown,
}

impl RegionState {
    /// Returns the name of this unhealthy region state for display, such as `no-quorum` or
    /// `under-replicated`.
    pub fn name(self) -> &'static str {
        match self {
            Self::NoQuorum => "no-quorum",
            Self::NoLeader => "no-leader",
            Self::OutOfSpace => "out-of-space",
            Self::UnderReplicated => "under-replicated",
            Self::Unknown => "unknown",
        }
    }

    /// Returns whether a region in this state cannot serve writes.
    pub fn is_unavailable(self) -> bool {
        matches!(self, Self::NoQuorum | Self::NoLeader | Self::OutOfSpace)
    }
}

/// The reason why a voter is not working.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Fault {
    /// The voter's store is down, is shutting down, or has been removed.
    Down,
    /// The voter's store is up, but the voter does not respond to its leader.
    Unresponsive,
    /// A voting replica is not working because its store's disk is full. Only the reserve that the store must
    /// keep free is left.
    Full,
    /// The voter lacks entries that the leader has compacted, and waits for a snapshot.
    Lagging,
    /// The voter's data has failed a consistency check.
    Halted,
}

impl Fault {
    /// Returns the fault's name.
    pub fn name(self) -> &'static str {
        match self {
            Self::Down => "down",
            Self::Unresponsive => "unresponsive",
            Self::Full => "full",
            Self::Lagging => "lagging",
            Self::Halted => "halted",
        }
    }
}
