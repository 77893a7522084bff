//! What a simulated test may meet, part by part: no part meets what only a later part builds.

use harness::simulation::Simulation;

/// A graded test that runs a simulated cluster over many seeds.
#[derive(Clone, Copy, Debug)]
pub struct StoreTest {
    /// Full name: part, `::`, name.
    pub name: &'static str,
    /// What may be in its plans.
    pub profile: Profile,
}

impl StoreTest {
    /// The test of that full name.
    pub const fn new(name: &'static str, profile: Profile) -> StoreTest {
        StoreTest { name, profile }
    }
}

/// What may be in the plans of a test.
#[derive(Clone, Copy, Debug)]
pub struct Profile {
    /// Numbers of stores to draw from.
    pub stores: &'static [u64],
    /// Numbers of clients to draw from.
    pub clients: &'static [u64],
    /// The story that the run tells.
    pub story: Story,
    /// Messages are lost, doubled and overtaken.
    pub unreliable: bool,
    /// Logs are compacted, so that a store which lags needs a snapshot.
    pub snapshots: bool,
    /// What goes beyond the course may happen. Never in a student's run.
    pub extensions: bool,
    /// What becomes of the first region.
    pub regions: Regions,
    /// Some clients have transactions. Only where regions change, as there a scheduler gives timestamps.
    pub transactions: bool,
    /// Limits are tight, the scheduler restarts, and a store may be lost.
    pub harsh: bool,
    /// Directories are lost, or restored from old copies.
    pub restores: bool,
}

/// What regions do while clients work.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Regions {
    /// There is one, on all stores and for ever.
    One,
    /// They change their members, and who leads them.
    Members,
    /// They split, and change who leads them.
    Splits,
    /// All of that.
    All,
    /// All of that, and the scheduler moves them as well. Beyond the course.
    Placed,
}

/// What happens to the stores of a run, and in what order.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Story {
    /// Faults of these kinds, at random.
    Random(Kinds),
    /// A leader is cut off together with one follower of four, and comes back.
    OnePartition,
    /// A leader that is cut off is still asked for values.
    DeposedLeader,
    /// A follower that was away while the log was compacted catches up by a snapshot.
    OneSnapshot,
    /// A short script with a snapshot in it; the seed says at which call to its disks which store loses its power.
    PowerSweep,
    /// The same script; the seed says at which of the named places which store loses its power.
    NamedPlaces,
    /// A short script in which regions split and change their members; the seed says at which call to its disks which store loses its
    /// power.
    RegionSweep,
    /// Leaders are cut off and replaced while clocks differ. Beyond the course, as all that follow.
    Leases,
    /// One store is slow for long.
    SlowStore,
    /// A follower of a big region was away, and returns under steady writes.
    AwayUnderWrites,
    /// The disk of one store is nearly full for a while.
    FullDisk,
    /// Clients that wait for nothing write, while a store is slow or cut off.
    Flood,
}

/// Kinds of faults.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Kinds {
    /// All stores stop, and start again together.
    pub all_down: bool,
    /// The network falls apart.
    pub partitions: bool,
    /// Everything else: stores killed, paused, without power, dying in the middle of a call; disks that fail.
    pub chaos: bool,
}

impl Kinds {
    /// Nothing goes wrong.
    pub const NONE: Kinds = Kinds { all_down: false, partitions: false, chaos: false };
    /// All stores stop now and then.
    pub const RESTARTS: Kinds = Kinds { all_down: true, ..Kinds::NONE };
    /// The network falls apart now and then.
    pub const PARTITIONS: Kinds = Kinds { partitions: true, ..Kinds::NONE };
    /// Both.
    pub const RESTARTS_AND_PARTITIONS: Kinds = Kinds { all_down: true, partitions: true, ..Kinds::NONE };
    /// Whatever can go wrong.
    pub const ALL: Kinds = Kinds { all_down: true, partitions: true, chaos: true };
}

impl Profile {
    /// Five stores, one client, nothing goes wrong.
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
    };
    /// Whatever can go wrong with a log that is never compacted.
    pub const CHAOS: Profile = Profile {
        stores: &[3, 3, 5],
        clients: &[4],
        story: Story::Random(Kinds::ALL),
        unreliable: true,
        ..Profile::CALM
    };
    /// Whatever can go wrong, with snapshots.
    pub const SNAPSHOT_CHAOS: Profile = Profile { snapshots: true, ..Profile::CHAOS };
    /// What the reference does beyond the course.
    pub const EXTENSIONS: Profile = Profile { extensions: true, ..Profile::SNAPSHOT_CHAOS };

    /// Regions split, move, and change their members, whatever else goes wrong.
    pub const REGIONS: Profile =
        Profile { stores: &[3, 4, 5, 5], extensions: true, regions: Regions::All, ..Profile::SNAPSHOT_CHAOS };

    /// One of the stories beyond the course.
    pub const fn beyond(story: Story) -> Profile {
        Profile { stores: &[3], snapshots: true, extensions: true, ..Profile::CALM }.story(story)
    }

    /// The same with other clients.
    pub const fn clients(self, clients: &'static [u64]) -> Profile {
        Profile { clients, ..self }
    }

    /// The same with another number of stores.
    pub const fn stores(self, stores: &'static [u64]) -> Profile {
        Profile { stores, ..self }
    }

    /// The same with another story.
    pub const fn story(self, story: Story) -> Profile {
        Profile { story, ..self }
    }

    /// The same on a network that loses, doubles and reorders.
    pub const fn unreliable(self) -> Profile {
        Profile { unreliable: true, ..self }
    }

    /// The same with regions that change.
    pub const fn regions(self, regions: Regions) -> Profile {
        Profile { regions, ..self }
    }

    /// The same with clients that have transactions.
    pub const fn transactions(self) -> Profile {
        Profile { transactions: true, ..self }
    }

    /// The same with tight limits, a scheduler that starts again, and, where that places regions, a store that is lost.
    pub const fn harsh(self) -> Profile {
        Profile { harsh: true, ..self }
    }

    /// The same with logs that are compacted.
    pub const fn snapshots(self) -> Profile {
        Profile { snapshots: true, ..self }
    }
}

/// A simulation of every kind of story, and of what the reference does beyond the course: for measuring and for testing ourselves.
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

/// Regions that split and move.
pub static REGIONS: StoreTest = StoreTest::new("soak::regions", Profile::REGIONS);
/// Regions that a scheduler places.
pub static PLACED: StoreTest = StoreTest::new("soak::placement", Profile::REGIONS.regions(Regions::Placed));
/// Transactions over regions that split and move.
pub static TRANSACTIONS: StoreTest =
    StoreTest::new("soak::transactions", Profile::REGIONS.clients(&[1, 3]).transactions());
/// Directories of stores and of the scheduler are lost, or restored from old copies.
pub static RESTORES: StoreTest = StoreTest::new(
    "soak::restores",
    Profile { restores: true, ..Profile::REGIONS.regions(Regions::Placed).stores(&[4, 5]).transactions() },
);
/// Leases, with clocks that differ as much as they may.
pub static LEASES: StoreTest =
    StoreTest::new("soak::leases", Profile::beyond(Story::Leases).stores(&[3, 3, 3, 5]));
/// One store is slow for long.
pub static SLOW_STORE: StoreTest = StoreTest::new("soak::slow_store", Profile::beyond(Story::SlowStore));
/// A store was away, and returns under steady writes.
pub static AWAY: StoreTest =
    StoreTest::new("soak::away_under_writes", Profile::beyond(Story::AwayUnderWrites));
/// The disk of a store is nearly full for a while.
pub static FULL_DISK: StoreTest = StoreTest::new("soak::full_disk", Profile::beyond(Story::FullDisk));
/// Clients that wait for nothing write.
pub static FLOOD: StoreTest = StoreTest::new("soak::flood", Profile::beyond(Story::Flood));

/// Prints how fast clusters of the first profiles, those of random faults, are.
pub fn bench(seeds: u64) {
    let sized = PROFILES[..4].iter().chain([&REGIONS, &TRANSACTIONS]).map(|test| {
        [&[3u64] as &[u64], &[5]].map(|stores| {
            Box::new(StoreTest::new(test.name, test.profile.stores(stores))) as Box<dyn Simulation>
        })
    });
    harness::bench::print("stores", sized, seeds);
}
