//! Simulations that belong to no part of the course.

use harness::suite::{SOAK, Test, simulated};

use crate::core::CoreApi;
use crate::sim::{Profile, SimTest};

/// Ungraded soak tests of pre-vote, check-quorum, read index and learners. They use the same faults and
/// checks as the graded simulations.
#[rustfmt::skip]
pub static TESTS: &[Test] = &[
    simulated(SOAK, "extensions", 0, "2a-election.md#simulation", "pre-vote, check-quorum, read index and learners work despite faults", &SimTest { name: "soak::extensions", face: CoreApi::Raw, profile: Profile::EXTENSIONS }, 300),
    simulated(SOAK, "leases", 0, "2a-election.md#simulation", "lease reads stay correct despite clock skew and delayed messages", &SimTest { name: "soak::leases", face: CoreApi::Raw, profile: Profile::LEASES }, 300),
];
