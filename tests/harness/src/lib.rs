//! The shared infrastructure of all graded test packages: seeded randomness, simulated time, a simulated
//! network, failure reports, and the process that runs the tests. Nothing here depends on the Raft core or
//! the store.
//!
//! The diagram lists module names on the left, and their purposes on the right. Some names need explaining.
//! `exact` supports unit tests, and `story` logs their steps for failure reports. `proof` tests the test
//! suites themselves. `slab` is a table that holds messages in flight. A *plan* lists the settings, faults
//! and requests of one simulated run.
//!
//! ```text
//!   worker        receives a job from the supervisor and responds with records
//!    └── suite    the list of tests and their points; proof: self-tests of that list
//!         ├── exact, story       unit tests and their event log
//!         ├── scope              the tests that a shared requirement may fail
//!         ├── convention         checks that give advice, and cannot fail a test
//!         ├── basics             traces a failed unit test back to a basic step
//!         └── simulation         the interface that a simulated world implements
//!              ├── judge, audit, shrink, record    verdict, determinism check, shrinking, event log
//!              ├── plan, rng                       plans and seeded randomness
//!              ├── queue, slab, links              virtual time and in-flight messages
//!              └── progress_timeout, budget        progress timeouts and resource limits
//!   evidence      records return values of the code under test for replay; answer: their encoding
//!   rule          the texts of rules; panics: catches panics of the code under test
//!   output        captures what the code under test prints and logs
//!   rewording     replaces misleading error texts in reports
//!   isolation     checks snapshot isolation; timestamps: their format in reports
//!   watchdog      finds calls that hang; calls: numbers them; backtrace: shows where they hang
//!   once          runs a test a single time, for a debugger or the watchdog
//!   direct        runs seeds or unit tests directly, to find or debug a failure
//! ```

pub mod answer;
pub mod audit;
mod backtrace;
pub mod basics;
pub mod budget;
mod calls;
pub mod convention;
mod direct;
pub mod evidence;
pub mod exact;
pub mod isolation;
pub mod judge;
pub mod links;
mod once;
pub mod output;
pub mod panics;
pub mod plan;
pub mod progress_timeout;
pub mod proof;
pub mod queue;
pub mod record;
pub mod rewording;
pub mod rng;
pub mod rule;
pub mod scope;
pub mod shrink;
pub mod simulation;
pub mod slab;
pub mod story;
pub mod suite;
pub mod timestamps;
mod watchdog;
pub mod worker;
