//! Profiles, which define the faults and features that each simulated test may use. The tests of a course
//! part never use a feature that students build in a later part.

/// A graded test that runs a simulated cluster over many seeds.
#[derive(Clone, Copy, Debug)]
pub struct StoreTest {
    /// The test's full name, such as `2b::basic`. Together with a run's seed, it seeds the RNG that generates
    /// the run.
    pub name: &'static str,
    /// The faults and features that the test's runs may contain.
    pub profile: Profile,
}

impl StoreTest {
    /// Returns the simulated test called `name`, whose runs may contain the faults and features in `profile`.
    pub const fn new(name: &'static str, profile: Profile) -> StoreTest {
        StoreTest { name, profile }
    }
}

/// The faults and features that the runs of a simulated test may contain.
#[derive(Clone, Copy, Debug)]
pub struct Profile {
    /// The possible numbers of stores. Each run picks one at random.
    pub stores: &'static [u64],
    /// The possible numbers of clients. Each run picks one at random.
    pub clients: &'static [u64],
    /// The way in which a run's faults are chosen: at random, or from a fixed script such as "isolate the
    /// leader".
    pub story: Story,
    /// Whether messages are lost, duplicated and reordered.
    pub unreliable: bool,
    /// Whether logs are compacted, so that a lagging store needs a snapshot.
    pub snapshots: bool,
    /// Whether features outside the course are used. Always false in graded runs.
    pub extensions: bool,
    /// Whether regions split, change their members, or are moved between stores during a run.
    pub regions: Regions,
    /// Whether some clients run transactions. If so, `regions` must not be `Regions::One`: transactions get
    /// their timestamps from the scheduler, and a run with one fixed region has no scheduler.
    pub transactions: bool,
    /// Whether some of the transactions are pessimistic. Students do not implement such transactions in the
    /// course.
    pub pessimistic: bool,
    /// Whether most transactions try one-phase commit, a feature that students do not implement in the
    /// course.
    pub one_phase: bool,
    /// Whether the test's runs get extra stress. This means low size limits for log entries and messages,
    /// scheduler restarts, and possibly the permanent loss of a store.
    pub harsh: bool,
    /// Whether data directories of stores or the scheduler are lost, or restored from old copies.
    pub restores: bool,
    /// Whether every run enables lease reads and the hibernation of idle regions, as a real server does by
    /// default. Graded tests do not set this.
    pub server_defaults: bool,
}

/// The changes that regions undergo during a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Regions {
    /// There is one region, on all stores, and it never changes.
    One,
    /// Regions change their members and leaders.
    Members,
    /// During the simulated run, regions split, but no peers are added or removed.
    Splits,
    /// During the simulated run, regions split, peers are added and removed, and leadership is transferred.
    All,
    /// During the simulated run, regions split and change their members and leaders. The scheduler also moves
    /// them between stores. The course's graded tests do not use this setting.
    Placed,
}

/// The scenario of a run: which faults occur, and in what order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Story {
    /// Random faults of these kinds.
    Random(Kinds),
    /// The leader is isolated, and later two of five stores are partitioned from the rest.
    OnePartition,
    /// A scenario that looks for stale reads: the leader is cut off from the other stores, while clients keep
    /// sending reads to it.
    DeposedLeader,
    /// A follower that was partitioned while the log was compacted catches up from a snapshot.
    OneSnapshot,
    /// A short fixed scenario with one power loss. The seed selects the store, and the disk operation at
    /// which its power fails.
    PowerSweep,
    /// A short fixed scenario in which the seed selects the store and the fail point (a named place in the
    /// store's code) at which power fails.
    NamedPlaces,
    /// A fixed scenario of region splits and membership changes, during which one store loses power. The
    /// run's random seed selects that store, and the disk operation at which its power fails.
    RegionSweep,
    /// Leaders are isolated and replaced while clocks drift, to test lease reads. Not part of the course.
    Leases,
    /// One store is slow for a long time. Not part of the course.
    SlowStore,
    /// A scenario in which a follower of a large region is partitioned, and must then catch up while clients
    /// keep writing. The course's graded tests do not use it.
    AwayUnderWrites,
    /// The disk of one store is nearly full for a while. Not part of the course.
    FullDisk,
    /// Clients with very short timeouts flood the cluster with writes while a store is slow or isolated. Not
    /// part of the course.
    Flood,
}

/// The kinds of faults that may occur in a run with random faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kinds {
    /// Whether all stores may stop and restart together.
    pub all_down: bool,
    /// Whether the network may be partitioned.
    pub partitions: bool,
    /// Whether the run may inject store crashes, process pauses, power losses and disk failures. A crash may
    /// also hit a store in the middle of an operation.
    pub chaos: bool,
}

impl Kinds {
    /// No faults.
    pub const NONE: Kinds = Kinds { all_down: false, partitions: false, chaos: false };
    /// Only restarts of all stores.
    pub const RESTARTS: Kinds = Kinds { all_down: true, ..Kinds::NONE };
    /// Only network partitions.
    pub const PARTITIONS: Kinds = Kinds { partitions: true, ..Kinds::NONE };
    /// Restarts of all stores, and network partitions.
    pub const RESTARTS_AND_PARTITIONS: Kinds = Kinds { all_down: true, partitions: true, ..Kinds::NONE };
    /// All kinds of faults.
    pub const ALL: Kinds = Kinds { all_down: true, partitions: true, chaos: true };
}

impl Profile {
    /// Five stores, one client, and no faults.
    pub const CALM: Profile = Profile {
        stores: &[5],
        clients: &[1],
        story: Story::Random(Kinds::NONE),
        unreliable: false,
        snapshots: false,
        extensions: false,
        regions: Regions::One,
        transactions: false,
        harsh: false,
        restores: false,
        server_defaults: false,
        pessimistic: false,
        one_phase: false,
    };
    /// All kinds of faults, without log compaction.
    pub const CHAOS: Profile = Profile {
        stores: &[3, 3, 5],
        clients: &[4],
        story: Story::Random(Kinds::ALL),
        unreliable: true,
        ..Profile::CALM
    };
    /// All kinds of faults, with log compaction and snapshots.
    pub const SNAPSHOT_CHAOS: Profile = Profile { snapshots: true, ..Profile::CHAOS };
    /// All kinds of faults, with the features of the reference solution that the course does not cover.
    pub const EXTENSIONS: Profile = Profile { extensions: true, ..Profile::SNAPSHOT_CHAOS };

    /// The settings for a simulated test that injects all kinds of faults while regions split, move and
    /// change their members.
    pub const REGIONS: Profile =
        Profile { stores: &[3, 4, 5, 5], extensions: true, regions: Regions::All, ..Profile::SNAPSHOT_CHAOS };

    /// Returns the settings for a simulated test of a feature that the course does not teach, such as lease
    /// reads. The test runs on three stores. `story` selects the sequence of faults.
    pub const fn extra_feature(story: Story) -> Profile {
        Profile { stores: &[3], snapshots: true, extensions: true, ..Profile::CALM }.story(story)
    }

    /// Returns these test settings, changed so that each run picks its number of clients from `clients`.
    pub const fn clients(self, clients: &'static [u64]) -> Profile {
        Profile { clients, ..self }
    }

    /// Returns these test settings, changed so that each run picks its number of stores from `stores`.
    pub const fn stores(self, stores: &'static [u64]) -> Profile {
        Profile { stores, ..self }
    }

    /// Returns these test settings, changed so that runs follow the scenario `story`.
    pub const fn story(self, story: Story) -> Profile {
        Profile { story, ..self }
    }

    /// Returns these test settings, changed so that the network loses, duplicates and reorders messages.
    pub const fn unreliable(self) -> Profile {
        Profile { unreliable: true, ..self }
    }

    /// Returns these test settings, changed so that regions split or change members as `regions` says.
    pub const fn regions(self, regions: Regions) -> Profile {
        Profile { regions, ..self }
    }

    /// Returns these test settings, changed so that some clients run transactions.
    pub const fn transactions(self) -> Profile {
        Profile { transactions: true, ..self }
    }

    /// Returns these test settings, changed so that clients run a mix of optimistic and pessimistic
    /// transactions.
    pub const fn pessimistic(self) -> Profile {
        Profile { pessimistic: true, ..self.transactions() }
    }

    /// Returns these test settings, changed so that clients run transactions, most of which try one-phase
    /// commit.
    pub const fn one_phase(self) -> Profile {
        Profile { one_phase: true, ..self.transactions() }
    }

    /// Returns these test settings with extra stress added. Log entries and messages get low size limits, and
    /// the simulation restarts the scheduler at random times. In tests in which the scheduler moves regions,
    /// one store may also be lost permanently.
    pub const fn harsh(self) -> Profile {
        Profile { harsh: true, ..self }
    }

    /// Returns these test settings, changed so that every run enables lease reads and the hibernation of idle
    /// regions.
    pub const fn server_defaults(self) -> Profile {
        Profile { server_defaults: true, ..self }
    }

    /// Returns these test settings, changed so that logs are compacted and lagging stores need snapshots.
    pub const fn snapshots(self) -> Profile {
        Profile { snapshots: true, ..self }
    }
}

/// A representative set of simulations, used for benchmarks and for testing the simulator itself.
pub const PROFILES: [StoreTest; 9] = [
    StoreTest::new("soak::calm", Profile::CALM),
    StoreTest::new("soak::restarts", Profile::CALM.clients(&[5]).story(Story::Random(Kinds::RESTARTS))),
    StoreTest::new("soak::chaos", Profile::CHAOS),
    StoreTest::new("soak::snapshots", Profile::SNAPSHOT_CHAOS),
    StoreTest::new("soak::extensions", Profile::EXTENSIONS),
    StoreTest::new("soak::one_partition", Profile::CALM.clients(&[4]).story(Story::OnePartition)),
    StoreTest::new("soak::deposed_leader", Profile::CALM.clients(&[5]).story(Story::DeposedLeader)),
    StoreTest::new(
        "soak::one_snapshot",
        Profile::CALM.stores(&[3]).clients(&[3]).story(Story::OneSnapshot).snapshots(),
    ),
    StoreTest::new(
        "soak::power_sweep",
        Profile::CALM.stores(&[3]).clients(&[3]).story(Story::PowerSweep).snapshots(),
    ),
];

/// The ungraded long-running (soak) test in which regions split and move.
pub static REGIONS: StoreTest = StoreTest::new("soak::regions", Profile::REGIONS);
/// The ungraded long-running (soak) test in which the scheduler moves regions between stores.
pub static PLACED: StoreTest = StoreTest::new("soak::placement", Profile::REGIONS.regions(Regions::Placed));
/// The ungraded long-running (soak) test in which transactions run while regions split and move.
pub static TRANSACTIONS: StoreTest =
    StoreTest::new("soak::transactions", Profile::REGIONS.clients(&[1, 3]).transactions());
/// The soak test in which data directories of stores and of the scheduler are lost, or restored from old
/// copies.
pub static RESTORES: StoreTest = StoreTest::new(
    "soak::restores",
    Profile { restores: true, ..Profile::REGIONS.regions(Regions::Placed).stores(&[4, 5]).transactions() },
);
/// The soak test of lease reads under the maximum allowed clock drift.
pub static LEASES: StoreTest =
    StoreTest::new("soak::leases", Profile::extra_feature(Story::Leases).stores(&[3, 3, 3, 5]));
/// The soak test in which a store can only send or only receive, while its regions hibernate.
pub(crate) static ONE_WAY: StoreTest = StoreTest::new(
    "soak::shipped_one_way",
    Profile::CALM.stores(&[3]).clients(&[2]).snapshots().regions(Regions::Splits).server_defaults(),
);
/// The soak test in which one store is slow for a long time.
pub static SLOW_STORE: StoreTest =
    StoreTest::new("soak::slow_store", Profile::extra_feature(Story::SlowStore));
/// The soak test in which a store returns from a partition under a steady write load.
pub static AWAY: StoreTest =
    StoreTest::new("soak::away_under_writes", Profile::extra_feature(Story::AwayUnderWrites));
/// The soak test in which the disk of one store is nearly full for a while.
pub static FULL_DISK: StoreTest = StoreTest::new("soak::full_disk", Profile::extra_feature(Story::FullDisk));
/// The soak test in which clients flood the cluster with writes.
pub static FLOOD: StoreTest = StoreTest::new("soak::flood", Profile::extra_feature(Story::Flood));
