//! The kinds of events that a search may use.

/// What may happen in a search: no part meets what only a later part builds.
#[derive(Clone, Copy, Debug)]
pub struct Scope {
    /// Peers of the group.
    pub voters: u64,
    /// Peers that may join.
    pub spares: u64,
    /// Clients propose commands.
    pub proposals: bool,
    /// Logs are compacted.
    pub snapshots: bool,
    /// Leadership is handed over.
    pub transfers: bool,
    /// Peers join and leave.
    pub membership: bool,
}

impl Scope {
    /// Part 2aa.
    pub const ELECTION: Scope = Scope {
        voters: 3,
        spares: 0,
        proposals: false,
        snapshots: false,
        transfers: false,
        membership: false,
    };
    /// Parts 2ab and 2ac.
    pub const REPLICATION: Scope = Scope { proposals: true, ..Scope::ELECTION };
    /// The raft half of part 2c.
    pub const SNAPSHOT: Scope = Scope { snapshots: true, ..Scope::REPLICATION };
    /// Part 3a.
    pub const MEMBERSHIP: Scope = Scope { spares: 1, transfers: true, membership: true, ..Scope::SNAPSHOT };
}
