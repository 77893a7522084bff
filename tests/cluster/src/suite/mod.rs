//! The graded tests of the course parts in which students build the store: 1, 2b, 2c-store, 3b, 3c and 4a to
//! 4c.

#[cfg(feature = "part-1")]
mod p1;
#[cfg(feature = "part-2b")]
mod p2b;
#[cfg(feature = "simulations")]
mod p2b_sim;
#[cfg(feature = "part-2c-store")]
mod p2c;
#[cfg(feature = "simulations")]
mod p2c_sim;
#[cfg(feature = "part-3b")]
mod p3b;
#[cfg(feature = "simulations")]
mod p3b_sim;
#[cfg(feature = "part-3c")]
mod p3c;
#[cfg(feature = "part-4a")]
mod p4a;
#[cfg(feature = "part-4b")]
mod p4b;
#[cfg(feature = "part-4c")]
mod p4c;
#[cfg(feature = "simulations")]
mod p4c_sim;
#[cfg(feature = "simulations")]
pub(crate) mod soak;

use harness::suite::Suites;

/// The graded tests and points of the course parts in which students build the store. The course's
/// `project2c` consists of `2c-store`, which is listed here, and `2c-raft`.
pub static SUITES: Suites = Suites {
    program: "cluster-worker",
    parts: &[
        ("1", 60),
        ("2b", 200),
        ("2c-store", 80),
        ("3b", 140),
        ("3c", 50),
        ("4a", 40),
        ("4b", 40),
        ("4c", 40),
    ],
    tests: &[
        #[cfg(feature = "part-1")]
        p1::TESTS,
        #[cfg(feature = "part-2b")]
        p2b::EXACT,
        #[cfg(feature = "part-2b")]
        if raft::Config::EXTENSIONS { p2b::EXTENSIONS } else { &[] },
        #[cfg(feature = "simulations")]
        p2b_sim::SIMULATED,
        #[cfg(feature = "part-2b")]
        p2b::REAL,
        #[cfg(feature = "part-2c-store")]
        p2c::EXACT,
        #[cfg(feature = "simulations")]
        p2c_sim::SIMULATED,
        #[cfg(feature = "part-2c-store")]
        p2c::REAL,
        #[cfg(feature = "part-3b")]
        p3b::EXACT,
        #[cfg(feature = "simulations")]
        p3b_sim::SIMULATED,
        #[cfg(feature = "part-3c")]
        p3c::TESTS,
        #[cfg(feature = "part-4a")]
        p4a::TESTS,
        #[cfg(feature = "part-4b")]
        p4b::TESTS,
        #[cfg(feature = "part-4c")]
        p4c::EXACT,
        #[cfg(feature = "simulations")]
        p4c_sim::SIMULATED,
        #[cfg(feature = "simulations")]
        soak::TESTS,
    ],
    limit_ms: 60_000,
};
