//! The commands of a student: runs the graded tests, and explains their failures. The crate `course` describes the parts.
//!
//! | module | what it does |
//! |---|---|
//! | [`grade`] | compiles the test suites against a tree's code, and runs each test in separate processes |
//! | [`submission`] | the submission rules, which the instructor's grader applies too |
//! | [`later_parts`] | sets the files of later parts aside if they do not compile |
//! | [`home`], [`handin`] | applies the submission rules in a student's own tree; `make handin` |
//! | [`hunt`] | `make hunt`: a bug in a copy of the given code, which the student finds from its harm |
//! | [`parallel`] | divides work among threads |
//! | [`progress`] | the last result of each part, for `make progress` |
//! | [`report`] | the scorecard, the explanations of failures, and JSON |
//! | [`ending`] | the last screen of a student's run: the first failure, the score and the next step |
//! | [`trace`] | draws one run as a diagram in a self-contained HTML file |
//! | [`watch`] | grades again whenever a file is saved, starting with the tests of the edited code |
//!
//! This crate depends on neither `raft` nor the test suites. It reads source text, and talks to the suites'
//! worker processes through the protocol of the crate `verdict`. It therefore builds and reports even when a
//! student's code does not compile.
//!
//! # Steps of a grading run
//!
//! ```text
//! lab grade 2aa
//!   cargo build raft-worker        unoptimised; if it does not compile, that is the report (status 2)
//!   Job::List                      the worker names its tests and their points
//!   each test, with one process per CPU; the unit tests first, then the others in an optimised worker:
//!     saved failure of an earlier grading, if there is one: Job::Run with its plan
//!     Job::Run                     a unit test: one process; a simulation: one process for each shard of its seeds
//!     its line of the scorecard
//!   each failing run:
//!     Job::Shrink                  finds a smaller run that violates the same rule, saved in failures/
//!     Job::Run with trace          a diagram, if requested
//!   explanations of failures, total points, JSON; status 0 exactly when points are full
//! ```
//!
//! A test's result comes only from a record that the worker sends to its supervisor ([`grade::worker`]). A
//! process that ends without such a record has failed its test, regardless of its output and exit status.

pub mod ending;
pub mod grade;
pub mod handin;
pub mod home;
pub mod hunt;
pub mod later_parts;
pub mod parallel;
pub mod progress;
pub mod report;
mod root;
pub mod submission;
pub mod trace;
pub mod watch;

pub use root::run_at_root;
