//! The registry of graded tests, with each test's course part (such as `2aa`), points and implementation.
//!
//! The tests of a part run in this order: unit tests, simulations, and exhaustive search. Unit tests are easy
//! to read and debug. Simulations catch code that handles only special cases. Each test gives all of its
//! points or none, and the tests' points add up to those of the part.

use verdict::{Cost, Layers, TestInfo, TestKind};

use crate::exact::Check;
use crate::judge::Verdict;
use crate::simulation::Simulation;

/// The CPU time limit of a unit test. Unit tests normally take milliseconds.
const EXACT_LIMIT_MS: u64 = 3_000;
/// The CPU time limit of a search test, as a multiple of [`Suites::limit_ms`]. A search does all its work in
/// one process, and a correct solution that prints in every step can need more than `limit_ms` for it.
const SEARCH_LIMIT_FACTOR: u64 = 4;

/// The name that ungraded soak tests have in `Test::part`, where graded tests name their part of the course,
/// such as `2aa`. Soak tests cover features that the course does not.
pub const SOAK: &str = "soak";

/// Whether the tests of pre-vote, check-quorum, read index and leases carry points. It is `false` in student
/// trees of the open level.
const EXTENSIONS_HAVE_POINTS: bool = true;

/// Returns the points of a test that is worth `guided` at the guided level and `open` at the open level.
///
/// At the open level, a test of Raft's extensions gives its points to a basic test that its own set-up
/// depends on. So the part keeps its total, and a solution that passed the former loses nothing.
pub const fn points(guided: u32, open: u32) -> u32 {
    if EXTENSIONS_HAVE_POINTS { guided } else { open }
}

/// The graded tests of one package.
pub struct Suites {
    /// Name of the worker executable, used in its error messages.
    pub program: &'static str,
    /// The names of the course's parts, such as `2aa`, in order, each with its total points.
    pub parts: &'static [(&'static str, u32)],
    /// The tests of all parts of the course, in order.
    pub tests: &'static [&'static [Test]],
    /// The CPU time limit of a process that runs a slow test, in milliseconds. It applies to a range of a
    /// simulation's seeds, to a long unit test, and to one with real threads and disks. A
    /// search test gets a multiple of it.
    pub limit_ms: u64,
}

/// One graded test.
pub struct Test {
    /// The part of the course that the test belongs to, such as `2aa`.
    pub part: &'static str,
    /// The test's name without its course part, such as `one_vote_per_term`.
    pub name: &'static str,
    /// The points for passing the test.
    pub points: u32,
    /// A one-line description of what the test checks.
    pub about: &'static str,
    /// The section of the course book that explains the test, such as `2a-election.md#votes`.
    pub handout: &'static str,
    /// The test's implementation.
    pub body: Body,
}

/// The implementation of a test.
pub enum Body {
    /// A unit test with one fixed scenario. A panic of the code under test propagates to the caller.
    Exact(fn() -> Check),
    /// A unit test with thousands of keys or cases. It gets a longer timeout, because an unoptimised build or
    /// `dbg!` needs seconds for that many.
    Long(fn() -> Check),
    /// A unit test that uses real threads and disks, and therefore gets a longer timeout.
    Real(fn() -> Check),
    /// A simulation, with its default number of seeds.
    Simulation(&'static dyn Simulation, u64),
    /// A test that explores orders of events, by random walks and by exhaustive search. It runs in one worker
    /// process and is not split among several.
    Search(&'static dyn Search),
}

/// A test that explores orders of events, by random walks and by exhaustive search.
pub trait Search: Sync {
    /// Returns the test's full name, such as `2aa::election_walks`.
    fn name(&self) -> &'static str;
    /// Returns the simulation that replays this test's failures. A failing order of events is saved as a
    /// simulation run, so a simulation is needed to run it again.
    fn simulation(&self) -> &dyn Simulation;
    /// Runs the whole test, and returns its verdict and resource usage.
    fn run(&self, base_seed: u64, layers: Layers) -> (Verdict, Cost);
}

/// Declares a unit test.
pub const fn exact(
    part: &'static str,
    name: &'static str,
    points: u32,
    handout: &'static str,
    description: &'static str,
    body: fn() -> Check,
) -> Test {
    Test { part, name, points, about: description, handout, body: Body::Exact(body) }
}

/// Declares a unit test with thousands of keys or cases.
pub const fn long(
    part: &'static str,
    name: &'static str,
    points: u32,
    handout: &'static str,
    description: &'static str,
    body: fn() -> Check,
) -> Test {
    Test { part, name, points, about: description, handout, body: Body::Long(body) }
}

/// Declares a unit test that uses real threads and disks.
pub const fn real(
    part: &'static str,
    name: &'static str,
    points: u32,
    handout: &'static str,
    description: &'static str,
    body: fn() -> Check,
) -> Test {
    Test { part, name, points, about: description, handout, body: Body::Real(body) }
}

/// Declares a graded test that runs `simulation` with `seeds` different seeds by default. `simulation.name()`
/// must return the test's full name, which is `<part>::<name>`.
pub const fn simulated(
    part: &'static str,
    name: &'static str,
    points: u32,
    handout: &'static str,
    description: &'static str,
    simulation: &'static dyn Simulation,
    seeds: u64,
) -> Test {
    Test { part, name, points, about: description, handout, body: Body::Simulation(simulation, seeds) }
}

/// Declares a graded test that explores different orders of events by running `search`. The name that
/// `search` reports must be the test's full name, `<part>::<name>`, such as `2aa::election_walks`.
pub const fn searched(
    part: &'static str,
    name: &'static str,
    points: u32,
    handout: &'static str,
    description: &'static str,
    search: &'static dyn Search,
) -> Test {
    Test { part, name, points, about: description, handout, body: Body::Search(search) }
}

impl Suites {
    /// Returns the tests of all parts of the course, in order.
    pub fn all(&self) -> impl Iterator<Item = &'static Test> {
        self.tests.iter().copied().flatten()
    }

    /// Returns the tests of `part` in order, or none if there is no such part.
    pub fn of_part(&self, part: &str) -> impl Iterator<Item = &'static Test> {
        self.all().filter(move |test| test.part == part)
    }

    /// Returns the test with the given full name, such as `2aa::one_vote_per_term`.
    pub fn find(&self, full_name: &str) -> Option<&'static Test> {
        let (part, name) = full_name.split_once("::")?;
        self.all().find(|test| test.part == part && test.name == name)
    }

    /// Returns the name, points, timeout and other metadata of `test`, as they are sent to the grading
    /// process.
    pub fn info(&self, test: &Test) -> TestInfo {
        let (kind, seeds, limit_ms) = match test.body {
            Body::Exact(_) => (TestKind::Unit, 0, EXACT_LIMIT_MS),
            Body::Long(_) | Body::Real(_) => (TestKind::Unit, 0, self.limit_ms),
            Body::Simulation(_, seeds) => (TestKind::Simulation, seeds, self.limit_ms),
            Body::Search(_) => (TestKind::Search, 0, SEARCH_LIMIT_FACTOR * self.limit_ms),
        };
        TestInfo {
            name: test.full_name(),
            points: test.points,
            about: test.about.to_owned(),
            handout: test.handout.to_owned(),
            kind,
            seeds,
            limit_ms,
        }
    }
}

impl Test {
    /// Returns the test's full name, such as `2aa::one_vote_per_term`.
    pub fn full_name(&self) -> String {
        format!("{}::{}", self.part, self.name)
    }
}
