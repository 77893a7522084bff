//! The course around the code: student trees, grading, and tests of the grading.
//!
//! | module | what it does |
//! |---|---|
//! | [`manifest`] | `labs/parts/*.toml`: which functions students write, part by part |
//! | [`config`] | `course.toml`: the graded parts, their weights and the dropped tests |
//! | [`holes`] | the same as a table, for the chapters |
//! | [`syntax`] | from an item path to byte ranges of source text |
//! | [`stamp`] | a student tree: a copy of this one in which those functions say `todo!` |
//! | [`grade`] | builds the suites around a tree's code and runs each test in processes of its own |
//! | [`submission`] | the submission rules, which the instructor's grader applies too |
//! | [`home`], [`handin`] | the same rules in a student's own tree; `make handin` |
//! | [`progress`] | the last result of each part, for `make progress` |
//! | [`report`] | the scorecard, failures in words, and JSON |
//! | [`trace`] | one run as a picture: an HTML file that opens from disk |
//! | [`version`] | `--version`, with the commit of the course |
//! | [`watch`] | grades again whenever a file is saved, what was edited first |
//!
//! This crate imports neither `raft` nor the suites: it reads source text, and talks to the suites' workers in the words
//! of `verdict`. So it builds and reports even when a student's code does not compile.
//!
//! # How a grading goes
//!
//! ```text
//! lab grade 2aa
//!   cargo build raft-worker        does not compile: that is the report (status 2)
//!   Job::List                      the worker names its tests and their points
//!   each test, as many at a time as there are processors:
//!     saved failure of an earlier grading, if there is one: Job::Run with its plan
//!     Job::Run                     a unit test: one process; a simulation: one process for each shard of its seeds
//!   each failing run:
//!     Job::Shrink                  a smaller one that breaks the same rule, saved in failures/
//!     Job::Run with trace          a picture, if wanted
//!   scorecard, failures in words, JSON; status 0 exactly when points are full
//! ```
//!
//! A verdict is a record on the worker's channel and nothing else ([`grade::worker`]): a process that ends without one
//! has failed its test, whatever it printed and whatever its exit status.

pub mod config;
pub mod grade;
pub mod handin;
pub mod holes;
pub mod home;
pub mod manifest;
pub mod progress;
pub mod report;
mod root;
pub mod stamp;
pub mod submission;
pub mod syntax;
pub mod trace;
pub mod version;
pub mod watch;

pub use root::run_at_root;
