//! The kinds of events that a search may use.

/// The kinds of events that a search may use. No part is tested with a feature that a later part introduces.
#[derive(Clone, Copy, Debug)]
pub struct Scope {
    /// Number of voters at the start.
    pub voters: u64,
    /// Number of additional peers that may join.
    pub spares: u64,
    /// Clients propose commands.
    pub proposals: bool,
    /// Logs are compacted.
    pub snapshots: bool,
    /// Whether leader transfers are requested.
    pub transfers: bool,
    /// Peers join and leave.
    pub membership: bool,
}

impl Scope {
    /// The scope of part 2aa: elections only.
    pub const ELECTION: Scope = Scope {
        voters: 3,
        spares: 0,
        proposals: false,
        snapshots: false,
        transfers: false,
        membership: false,
    };
    /// The scope of parts 2ab and 2ac, which adds proposals.
    pub const REPLICATION: Scope = Scope { proposals: true, ..Scope::ELECTION };
    /// The scope of the Raft half of part 2c, which adds compaction and snapshots.
    pub const SNAPSHOT: Scope = Scope { snapshots: true, ..Scope::REPLICATION };
    /// The scope of part 3a, which adds leader transfer and membership change.
    pub const MEMBERSHIP: Scope = Scope { spares: 1, transfers: true, membership: true, ..Scope::SNAPSHOT };
}
