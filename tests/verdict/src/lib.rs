//! What the grading supervisor and its workers say to each other.
//!
//! The supervisor (`lab grade`) starts one worker process for each test, or for each shard of a test's seeds, because
//! only a process survives what student code may do: loop for ever, overflow its stack, abort, exit. The two talk over
//! a socketpair that the worker receives as its standard input ([`channel`]): the supervisor sends one [`Job`], the
//! worker answers with [`Record`]s, the last of which is a [`Record::End`]. A worker that stops without one has failed,
//! whatever its exit status. Nothing that student code prints is ever read as a verdict.

/// Where this tree is. Only read, so that cargo tells two trees apart that share a target folder: see `.cargo/config.toml`.
const _: Option<&str> = option_env!("TINYKV_TREE");

mod beyond;
pub mod channel;
mod failure;
mod plan;
mod regions;
mod store;
mod timed;
mod trace;
mod txn;

pub use beyond::{BeyondKnobs, Demand};
pub use failure::{Failure, FailureKind, Finding, Strength, tame};
pub use plan::{Fault, Knobs, Operation, PLAN_VERSION, Plan, Step};
pub use regions::{RegionAct, RegionChange, RegionKnobs, SplitPlace};
pub use store::{
    ClientRequest, FailPoint, Oddity, Request, RestoreFault, RestoredPart, StoreFault, StoreKnobs,
};
pub use timed::Timed;
pub use trace::{Event, EventKind, Trace};
pub use txn::TxnAct;

use std::fmt;
use std::ops::AddAssign;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};

/// What a worker is asked to do. The first and only message of the supervisor.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Job {
    /// Name the tests of one part, in order, with their points; answered by [`Record::Tests`].
    List {
        /// Part, as in `2aa`.
        part: String,
    },
    /// Run one test, or some of its seeds.
    Run(Run),
    /// Find a smaller plan that breaks the same rule as the given one does; answered by [`Record::Failed`] with it.
    Shrink {
        /// Test that failed.
        test: String,
        /// The failing run.
        plan: Plan,
        /// Rule that it broke ([`Finding::rule`]).
        rule: String,
        /// Stop looking when so many events have been played.
        events_max: u64,
        /// Which checks are on.
        layers: Layers,
    },
    /// Run one test, or some of its seeds, without the code under test: by what it has answered in such a run.
    Judge {
        /// The run.
        run: Run,
        /// The answers.
        evidence: Evidence,
    },
}

/// What the code under test has answered in a run, so that a worker without it can judge the same run.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Evidence(pub Vec<u8>);

/// One run of a test, or of a shard of its seeds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Run {
    /// Full name, as in `2aa::one_vote_per_term`.
    pub test: String,
    /// All seeds of the run derive from this one.
    pub base_seed: u64,
    /// Seeds `first..first + count` of the test; ignored by tests without seeds.
    pub first: u64,
    /// How many.
    pub count: u64,
    /// Replay exactly this run instead of drawing plans from seeds.
    pub plan: Option<Plan>,
    /// Record and send a [`Trace`] of the (single) run.
    pub trace: bool,
    /// Run every passing seed twice, not only a sample, and compare.
    pub audit: bool,
    /// Which checks are on.
    pub layers: Layers,
    /// Send what the code under test answers, as [`Record::Evidence`].
    #[serde(default)]
    pub evidence: bool,
}

impl From<Evidence> for String {
    fn from(evidence: Evidence) -> String {
        BASE64_STANDARD.encode(evidence.0)
    }
}

impl TryFrom<String> for Evidence {
    type Error = base64::DecodeError;

    fn try_from(text: String) -> Result<Evidence, Self::Error> {
        BASE64_STANDARD.decode(text).map(Evidence)
    }
}

impl fmt::Debug for Evidence {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes of answers", self.0.len())
    }
}

/// Which kinds of checks judge a run. All in grading; one at a time for the kill matrix.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layers {
    /// The executable specification, transition by transition.
    pub relation: bool,
    /// The invariants with ghost state.
    pub invariants: bool,
    /// Liveness, budgets and the final acts.
    pub liveness: bool,
    /// The same seed twice gives the same run.
    pub determinism: bool,
}

impl Layers {
    /// Every check on.
    pub const ALL: Layers = Layers { relation: true, invariants: true, liveness: true, determinism: true };
}

/// What a worker reports.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Record {
    /// Answer to [`Job::List`].
    Tests(Vec<TestInfo>),
    /// About to run this seed: whatever ends the process now is this seed's doing.
    Seed(u64),
    /// So many seeds of this shard are done, all passed.
    Progress(u64),
    /// A seed passed. Sent for the first seed of the test only.
    TraceHash {
        /// The seed.
        seed: u64,
        /// Digest of every event of the run, as 16 hexadecimal digits.
        hash: String,
    },
    /// The test, or this shard of it, passed.
    Passed {
        /// What was done, for the scorecard.
        cost: Cost,
    },
    /// The test failed.
    Failed(Box<Failure>),
    /// The test ran into a body that the student has not written: the text of its `todo!`, as in `2aa: raft::Raft::tick`.
    NotImplemented(String),
    /// [`Job::Shrink`] has spent its events before nothing more could be taken away. Comes before the verdict.
    CutShort,
    /// The trace that the job asked for. Comes before the verdict.
    Trace(Box<Trace>),
    /// What the code under test has answered. Comes after the verdict.
    Evidence(Evidence),
    /// Nothing follows. A worker that stops without this record has crashed, exited or been killed.
    End,
}

/// One graded test.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TestInfo {
    /// Full name: part, `::`, name.
    pub name: String,
    /// Points, all or nothing.
    pub points: u32,
    /// What it shows, in one line.
    pub about: String,
    /// Section of the handout, as in `2a.md#votes`.
    pub handout: String,
    /// How it tests.
    pub kind: TestKind,
    /// Seeds run by default; 0 for tests without seeds.
    pub seeds: u64,
    /// Wall-clock backstop for one process, in milliseconds.
    pub limit_ms: u64,
}

/// How a test tests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TestKind {
    /// One exact scenario through the public API.
    Unit,
    /// A simulated cluster under faults, over many seeds.
    Simulation,
    /// Random walks or a search over all orders of a few events.
    Search,
}

/// What a passing test did: deterministic counts, never times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cost {
    /// Runs (seeds, or walks).
    pub runs: u64,
    /// Events handled.
    pub events: u64,
    /// Virtual time, in ticks of 10 ms.
    pub ticks: u64,
    /// Messages sent.
    pub messages: u64,
    /// Entries in appends that leaders sent, each copy counted.
    #[serde(default)]
    pub copies: u64,
    /// Entries committed; in groups without a store, those that somebody proposed.
    pub committed: u64,
    /// Batches written by all stores together; 0 where there are none.
    #[serde(default)]
    pub writes: u64,
    /// Syncs of their databases.
    #[serde(default)]
    pub syncs: u64,
    /// Histories of clients of which the checker for linearizability could not tell within its budget whether they are. The
    /// order of the log has judged them; but this is not the same as being found linearizable.
    pub undecided: u64,
    /// Messages of a group that has nothing to do, and the ticks of 10 ms for which each of its followers was watched.
    #[serde(default, skip_serializing_if = "Rate::is_unknown")]
    pub calm: Rate,
    /// Snapshots sent over a network that loses nothing, and the followers that needed one.
    #[serde(default, skip_serializing_if = "Rate::is_unknown")]
    pub snapshots: Rate,
    /// Pairs read from the engine, and the pairs that scans have brought.
    #[serde(default, skip_serializing_if = "Rate::is_unknown")]
    pub scanned: Rate,
}

/// So much was spent for so many of something.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate {
    /// What was spent.
    pub spent: u64,
    /// For how many; 0 if nobody has measured.
    pub units: u64,
}

impl Rate {
    fn is_unknown(&self) -> bool {
        self.units == 0
    }
}

impl AddAssign for Rate {
    fn add_assign(&mut self, other: Rate) {
        self.spent += other.spent;
        self.units += other.units;
    }
}

impl AddAssign<&Cost> for Cost {
    fn add_assign(&mut self, other: &Cost) {
        self.runs += other.runs;
        self.events += other.events;
        self.ticks += other.ticks;
        self.messages += other.messages;
        self.copies += other.copies;
        self.committed += other.committed;
        self.writes += other.writes;
        self.syncs += other.syncs;
        self.undecided += other.undecided;
        self.calm += other.calm;
        self.snapshots += other.snapshots;
        self.scanned += other.scanned;
    }
}
