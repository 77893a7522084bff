//! The Raft features that the simulations of each part of the course exercise. No part is tested with a
//! feature that a later part introduces.

use crate::core::CoreApi;

/// A graded test that runs a simulated group over many seeds.
#[derive(Clone, Copy, Debug)]
pub struct SimTest {
    /// The test's full name, including its course part, such as `2aa::elections_of_three`.
    pub name: &'static str,
    /// Whether the peers are driven through `Raft` directly or through `RawNode`.
    pub face: CoreApi,
    /// The group sizes and Raft features that the test's generated runs may use.
    pub profile: Profile,
}

/// The group sizes and Raft features that a simulation test's generated runs may use.
#[derive(Clone, Copy, Debug)]
pub struct Profile {
    /// The group sizes from which each run picks one at random.
    pub nodes: &'static [u64],
    /// Whether clients propose commands. If not, the run tests only elections and requires nothing of the
    /// log.
    pub proposals: bool,
    /// Whether logs are compacted, so that a lagging peer needs a snapshot.
    pub snapshots: bool,
    /// Whether clients request leader transfers.
    pub transfers: bool,
    /// Whether peers are added and removed.
    pub membership: bool,
    /// Whether some runs enable the Raft options that a real store uses: pre-vote, check-quorum and
    /// `lazy_commit`. With the last, a new commit index waits for the next append or heartbeat instead of
    /// getting its own message. It has no effect on a core without `Config::EXTENSIONS`.
    pub modes: bool,
    /// Whether most runs enable pre-vote and check-quorum, and clients request reads continually. No graded
    /// test sets it.
    pub extensions: bool,
    /// Whether the simulation tests lease reads. If so, leaders serve reads from their leases, and the
    /// network delays some messages for a long time to provoke stale reads. This works only if the
    /// `extensions` field of this profile is also true.
    pub leases: bool,
}

impl Profile {
    /// Part 2aa: elections under faults. There are no proposals, and only votes and leadership are checked.
    pub const ELECTION: Profile = Profile {
        nodes: &[3, 3, 5],
        proposals: false,
        snapshots: false,
        transfers: false,
        membership: false,
        // With check-quorum a leader steps down unless it handles responses, which students implement in the
        // next part.
        modes: false,
        extensions: false,
        leases: false,
    };
    /// The Raft features that are simulated for part 2ab, log replication. Part 2ac uses the same, but drives
    /// the peers through `RawNode`.
    pub const REPLICATION: Profile = Profile { proposals: true, modes: true, ..Profile::ELECTION };
    /// The Raft features that are simulated for part 2c of the course: replication, log compaction and
    /// snapshots.
    pub const SNAPSHOT: Profile = Profile { snapshots: true, ..Profile::REPLICATION };
    /// The Raft features that are simulated for part 3a of the course, which adds leader transfer and
    /// membership change.
    pub const MEMBERSHIP: Profile =
        Profile { nodes: &[3, 3, 4, 5], transfers: true, membership: true, ..Profile::SNAPSHOT };
    /// All features of the course, and those that only the reference solution has: pre-vote, check-quorum and
    /// reads.
    pub const EXTENSIONS: Profile = Profile { extensions: true, ..Profile::MEMBERSHIP };
    /// The features of the simulation that tests lease reads. Its clocks drift only as far as leases allow,
    /// and messages of earlier terms arrive late.
    pub const LEASES: Profile = Profile { nodes: &[3, 3, 3, 5], leases: true, ..Profile::EXTENSIONS };

    /// Returns the same set of Raft features, for runs that pick their group size from `nodes`.
    pub const fn of(self, nodes: &'static [u64]) -> Profile {
        Profile { nodes, ..self }
    }
}

/// One simulation for each set of Raft features, including those beyond the course. Used for benchmarks and
/// the harness's own tests.
pub const PROFILES: [SimTest; 7] = [
    SimTest { name: "soak::election", face: CoreApi::Bare, profile: Profile::ELECTION },
    SimTest { name: "soak::replication", face: CoreApi::Bare, profile: Profile::REPLICATION },
    SimTest { name: "soak::ready", face: CoreApi::Raw, profile: Profile::REPLICATION },
    SimTest { name: "soak::snapshot", face: CoreApi::Raw, profile: Profile::SNAPSHOT },
    SimTest { name: "soak::membership", face: CoreApi::Raw, profile: Profile::MEMBERSHIP },
    SimTest { name: "soak::extensions", face: CoreApi::Raw, profile: Profile::EXTENSIONS },
    SimTest { name: "soak::leases", face: CoreApi::Raw, profile: Profile::LEASES },
];
