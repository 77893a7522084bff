//! The graded tests of the parts that build the store, and the deterministic cluster simulator that they use:
//! virtual time, simulated disks and network, clients, and checkers.
//!
//! ```text
//!   main            runs a job from the supervisor and reports results (`harness::worker`)
//!     └── suite     the list of tests, and their points
//!          ├── unit     unit tests, each for one requirement
//!          ├── sim      a cluster in virtual time, under faults drawn from a seed
//!          ├── check    checkers for the side effects of stores and for client histories
//!          ├── witness  records what the code under test returns and does, for re-verification
//!          └── disk, files   simulated storage that separates synced from unsynced writes
//! ```

// A build for some of the parts uses only some of the shared helpers.
#![cfg_attr(not(all(feature = "default", feature = "scripted")), allow(dead_code, unused_imports))]

#[cfg(feature = "scripted")]
pub mod added;
#[cfg(feature = "simulations")]
pub mod check;
#[cfg(feature = "simulations")]
mod config;
mod disk;
#[cfg(feature = "simulations")]
mod files;
#[cfg(any(feature = "simulations", feature = "part-3c"))]
mod regions;
#[cfg(feature = "simulations")]
pub mod sim;
pub mod suite;
mod unit;
mod witness;
