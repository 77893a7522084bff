//! Defines which kinds of events a test may use when it explores different orders of events in a Raft group.

/// The group size and the kinds of events that a search over event orders may use. No part of the course is
/// tested with a feature that a later part introduces.
#[derive(Clone, Copy, Debug)]
pub struct Scope {
    /// Number of voters at the start.
    pub voters: u64,
    /// Number of peers that start outside the group, and that a membership change may add.
    pub spares: u64,
    /// Whether clients propose commands.
    pub proposals: bool,
    /// Whether peers compact their logs, so that a lagging peer needs a snapshot.
    pub snapshots: bool,
    /// Whether leader transfers are requested.
    pub transfers: bool,
    /// Whether membership changes add and remove peers.
    pub membership: bool,
}

impl Scope {
    /// The events that the search test of part 2aa uses: elections only.
    pub const ELECTION: Scope = Scope {
        voters: 3,
        spares: 0,
        proposals: false,
        snapshots: false,
        transfers: false,
        membership: false,
    };
    /// The events that the search tests of parts 2ab and 2ac use: elections and proposals.
    pub const REPLICATION: Scope = Scope { proposals: true, ..Scope::ELECTION };
    /// The events that the search test of part 2c uses: elections, proposals, compaction and snapshots.
    pub const SNAPSHOT: Scope = Scope { snapshots: true, ..Scope::REPLICATION };
    /// The kinds of events whose orders are explored for part 3a of the course: elections, proposals,
    /// compaction, snapshots, leader transfers and membership changes.
    pub const MEMBERSHIP: Scope = Scope { spares: 1, transfers: true, membership: true, ..Scope::SNAPSHOT };
}
