//! The protocol between the grading supervisor and its workers.
//!
//! The supervisor (`lab grade`) starts one worker process for each test, or for each shard of a test's seeds.
//! Only a separate process isolates it from student code that loops forever, overflows its stack, aborts or
//! exits.
//!
//! The two communicate over a socketpair that the worker receives as its standard input ([`channel`]). The
//! supervisor sends one [`Job`], and the worker responds with [`Record`]s, ending with [`Record::End`]. A
//! worker that stops without that record has failed, whatever its exit status. Output of student code is
//! never parsed as a result.

/// The path of this source tree. Reading it at compile time makes cargo rebuild the crate when another tree
/// that shares the target directory was built last; see `.cargo/config.toml`.
const _: Option<&str> = option_env!("TINYKV_TREE");

pub mod backtrace;
pub mod channel;
mod extra;
mod failure;
mod hang;
mod plan;
mod regions;
mod store;
mod timed;
mod trace;
mod txn;

pub use extra::{Demand, ExtraKnobs};
pub use failure::{Failure, FailureKind, Finding, Strength, sanitize, sanitize_findings};
pub use hang::{Hang, Watchdog};
pub use plan::{Fault, Knobs, Operation, PLAN_VERSION, Plan, Step};
pub use regions::{RegionAct, RegionChange, RegionKnobs, SplitPlace};
pub use store::{
    ClientRequest, Defect, FailPoint, Request, RestoreFault, RestoredPart, StoreFault, StoreKnobs,
};
pub use timed::Timed;
pub use trace::{Event, EventKind, KeyRecords, PeerMetadata, Trace, TransactionStep};
pub use txn::TxnAct;

use std::fmt;
use std::ops::AddAssign;

use base64::Engine as _;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};

/// The environment variable that tells a worker the number of the chapter's task to which its test belongs.
pub const TASK_VARIABLE: &str = "TINYKV_TASK";

/// The task of a worker process that runs graded tests. This is the only message that the supervisor
/// (`lab grade`) sends to it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Job {
    /// List the tests of one part of the course in order, with their points. The response is
    /// [`Record::Tests`].
    List {
        /// The part of the course, such as `2aa`.
        part: String,
    },
    /// Run one test, or some of its seeds.
    Run(Run),
    /// Shrink a failing run: find a smaller plan (its parameters, faults and requests) that violates the same
    /// rule. The response is a [`Record::Failed`] with the smaller plan.
    Shrink {
        /// Test that failed.
        test: String,
        /// The parameters, faults and requests of the failing run.
        plan: Plan,
        /// The rule that the run violated ([`Finding::rule`]).
        rule: String,
        /// Maximum number of events to simulate while shrinking.
        events_max: u64,
        /// The kinds of checks that are enabled while shrinking, such as invariants or liveness.
        layers: Layers,
    },
    /// Verify a run without the code under test, by replaying the return values that the code produced in
    /// that run.
    Judge {
        /// The test run to verify. It is repeated with each call to the code under test replaced by the value
        /// that the call originally returned.
        run: Run,
        /// A recording of the values that the code under test returned when the test was first run.
        evidence: Evidence,
    },
}

/// A recording of every value that the code under test returned during one test run. A separate process can
/// repeat the test with these values in place of that code. This verifies the result without running the
/// student's code.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
#[serde(into = "String", try_from = "String")]
pub struct Evidence(pub Vec<u8>);

/// A request to run one test, or a range of its seeds.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Run {
    /// The test's full name, including its course part, such as `2aa::one_vote_per_term`.
    pub test: String,
    /// The base seed, from which the seeds of all the test's runs are derived.
    pub base_seed: u64,
    /// The first seed to run. The worker runs `count` consecutive seeds from it. Tests without seeds ignore
    /// it.
    pub first: u64,
    /// Number of seeds to run.
    pub count: u64,
    /// The parameters, faults and requests of one run to replay. If it is `None`, runs are generated from
    /// seeds.
    pub plan: Option<Plan>,
    /// Whether the worker records the run's events and sends them as a [`Trace`], for the trace viewer. It is
    /// meant for a single run.
    pub trace: bool,
    /// Whether to check determinism by running every passing seed twice. Otherwise only a sample of the seeds
    /// runs twice.
    pub audit: bool,
    /// The kinds of checks that are enabled, such as invariants or liveness.
    pub layers: Layers,
    /// Whether the worker records the return values of the code under test, and sends them as
    /// [`Record::Evidence`].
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
        write!(f, "{} bytes of recorded outputs", self.0.len())
    }
}

/// Selects which kinds of checks run in a test. Grading always enables all of them. A bug hunt enables only
/// the checks of outcomes, and the kill matrix one kind at a time.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Layers {
    /// Whether to compare a peer's state before and after each call, and check that the rules of Raft allow
    /// that change. In a cluster of stores, whether to check the clients' history and to compare the replicas.
    pub relation: bool,
    /// Check the group-wide invariants, which use ghost state (history that only the checker keeps).
    pub invariants: bool,
    /// Whether to check that the group makes progress and stays within its resource limits. This includes the
    /// checks at the end of a run, after the faults have ended.
    pub liveness: bool,
    /// Check that running a seed twice gives the same run.
    pub determinism: bool,
}

impl Layers {
    /// All checks enabled.
    pub const ALL: Layers = Layers { relation: true, invariants: true, liveness: true, determinism: true };
    /// The checks of what the users of a Raft group can observe: the applied commands, and progress.
    pub const GROUP_OUTCOMES: Layers = Layers { relation: false, ..Layers::CLUSTER_OUTCOMES };
    /// The checks of what a cluster's clients and administrators can observe: responses, replicas, and progress.
    pub const CLUSTER_OUTCOMES: Layers = Layers { invariants: false, determinism: false, ..Layers::ALL };
}

/// A message from a worker process that runs graded tests to the supervisor (`lab grade`).
#[derive(Clone, Debug, Serialize, Deserialize)]
pub enum Record {
    /// The response to [`Job::List`].
    Tests(Vec<TestInfo>),
    /// The test process is about to run the simulation with this seed. If the process dies now, the grader
    /// reports this seed as the failing one.
    Seed(u64),
    /// A progress report: how many of this worker's seeds have passed so far.
    Progress(u64),
    /// The digest of a passing run's events. Sent only for the first seed that the worker runs.
    TraceHash {
        /// The seed of the simulation run whose events were hashed.
        seed: u64,
        /// Digest of every event of the run, as 16 hexadecimal digits.
        hash: String,
    },
    /// The test passed, with all seeds that were assigned to this worker.
    Passed {
        /// The test's resource usage, which is shown with the student's grade.
        cost: Cost,
    },
    /// The departures from conventions that a unit test has seen. [`Record::Passed`] follows.
    Advice(Vec<Finding>),
    /// The test failed.
    Failed(Box<Failure>),
    /// The test reached a function that the student has not implemented. Contains the text of its `todo!`,
    /// such as `2aa: raft::Raft::tick`.
    NotImplemented(String),
    /// The test process was asked to shrink a failing run, but reached its limit on simulated events first.
    /// The shrunk run, which it sends afterwards, may therefore not be minimal.
    CutShort,
    /// The run's events for the trace viewer, if the job asked for them. Sent before the test's result.
    Trace(Box<Trace>),
    /// A recording of the values that the code under test returned, with which the grader can verify the
    /// result in another process. The test process sends it to the grader after the test's result.
    Evidence(Evidence),
    /// The last message that a test process sends to the grader. If the process stops without sending it, the
    /// process has crashed, exited early or been killed.
    End,
}

/// One graded test.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct TestInfo {
    /// The test's full name, including its course part, such as `2aa::one_vote_per_term`.
    pub name: String,
    /// The points for passing the whole test.
    pub points: u32,
    /// A one-line description of what the test checks.
    pub about: String,
    /// The section of the course book that explains the test, such as `2a-election.md#votes`.
    pub handout: String,
    /// Whether the test is a unit test, a simulation or a search over event orders.
    pub kind: TestKind,
    /// Number of seeds that the test runs by default, or 0 for a test without seeds.
    pub seeds: u64,
    /// Wall-clock timeout for one worker process, in milliseconds.
    pub limit_ms: u64,
}

/// The technique that a test uses.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TestKind {
    /// A unit test: one fixed scenario through the public API.
    Unit,
    /// A simulated cluster under faults, over many seeds.
    Simulation,
    /// A test that tries many different orders of Raft events. It either picks each next event at random, or
    /// tries all orders of a few events.
    Search,
}

/// The resource usage of a passing test. It contains only deterministic counts, never measured times.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cost {
    /// Number of runs that the test made. A simulation makes one run per seed. A test that explores event
    /// orders counts each randomly chosen sequence of events as a run, and also each exhaustive search.
    pub runs: u64,
    /// Number of simulated events, such as ticks and message deliveries, in all of the test's runs.
    pub events: u64,
    /// In a simulation, the virtual time that has passed, in ticks of 10 ms.
    ///
    /// Tests that try different orders of Raft events have no clock. They reuse this field for the number of
    /// leaders that were elected.
    pub ticks: u64,
    /// Messages sent.
    pub messages: u64,
    /// Number of entries in the appends that leaders sent. An entry counts again each time that it is sent.
    #[serde(default)]
    pub copies: u64,
    /// Number of committed entries. A simulation of a Raft group without stores counts only client commands,
    /// and not empty entries or membership changes.
    pub committed: u64,
    /// Number of write batches of all stores together, or 0 in a test without stores.
    #[serde(default)]
    pub writes: u64,
    /// Number of database fsyncs of all stores together.
    #[serde(default)]
    pub syncs: u64,
    /// Number of client histories that the linearizability checker could not decide within its budget. They
    /// were still checked against the order of the log, but are not proven linearizable.
    pub undecided: u64,
    /// The message rate of an idle Raft group. The unit is messages per follower per tick, and a tick is 10
    /// ms.
    #[serde(default, skip_serializing_if = "Rate::is_unknown")]
    pub calm: Rate,
    /// Snapshots sent over a lossless network, per follower that needed one.
    #[serde(default, skip_serializing_if = "Rate::is_unknown")]
    pub snapshots: Rate,
    /// The read amplification of scans: how many key-value pairs were read from the storage engine for each
    /// pair that was returned.
    #[serde(default, skip_serializing_if = "Rate::is_unknown")]
    pub scanned: Rate,
}

/// A measured ratio, such as snapshots sent per follower, stored as numerator and denominator.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Rate {
    /// The ratio's numerator, such as the number of snapshots in "snapshots per follower".
    pub spent: u64,
    /// The ratio's denominator, such as the number of followers in "snapshots per follower". It is 0 if
    /// nothing was measured.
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
