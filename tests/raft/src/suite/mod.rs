//! The graded tests of the course's Raft exercises.

#[cfg(feature = "part-2aa")]
mod p2aa;
#[cfg(feature = "simulations")]
mod p2aa_sim;
#[cfg(feature = "part-2ab")]
mod p2ab;
#[cfg(feature = "simulations")]
mod p2ab_sim;
#[cfg(feature = "part-2ac")]
mod p2ac;
#[cfg(feature = "simulations")]
mod p2ac_sim;
#[cfg(feature = "part-2c-raft")]
mod p2c;
#[cfg(feature = "simulations")]
mod p2c_sim;
#[cfg(feature = "part-3a")]
mod p3a;
#[cfg(feature = "simulations")]
mod p3a_sim;
#[cfg(feature = "simulations")]
mod soak;

use harness::suite::Suites;

/// The graded tests of the course's Raft exercises, with the points of each part.
pub static SUITES: Suites = Suites {
    program: "raft-worker",
    parts: &[("2aa", 90), ("2ab", 120), ("2ac", 40), ("2c-raft", 40), ("3a", 60)],
    tests: &[
        #[cfg(feature = "part-2aa")]
        p2aa::EXACT,
        #[cfg(feature = "part-2aa")]
        if_extended(p2aa::EXTENSIONS),
        #[cfg(feature = "simulations")]
        p2aa_sim::SIMULATED,
        #[cfg(feature = "part-2ab")]
        p2ab::EXACT,
        #[cfg(feature = "part-2ab")]
        if_extended(p2ab::EXTENSIONS),
        #[cfg(feature = "simulations")]
        p2ab_sim::SIMULATED,
        #[cfg(feature = "part-2ac")]
        p2ac::EXACT,
        #[cfg(feature = "part-2ac")]
        if_extended(p2ac::EXTENSIONS),
        #[cfg(feature = "simulations")]
        p2ac_sim::SIMULATED,
        #[cfg(feature = "part-2c-raft")]
        p2c::EXACT,
        #[cfg(feature = "part-2c-raft")]
        if_extended(p2c::EXTENSIONS),
        #[cfg(feature = "simulations")]
        p2c_sim::SIMULATED,
        #[cfg(feature = "part-3a")]
        p3a::EXACT,
        #[cfg(feature = "part-3a")]
        if_extended(p3a::EXTENSIONS),
        #[cfg(feature = "simulations")]
        p3a_sim::SIMULATED,
        #[cfg(feature = "simulations")]
        soak::TESTS,
    ],
    limit_ms: 30_000,
};

/// Returns `tests` if the Raft core has the extensions, and otherwise no tests.
#[cfg(feature = "fixtures")]
const fn if_extended<T>(tests: &[T]) -> &[T] {
    if raft::Config::EXTENSIONS { tests } else { &[] }
}

#[cfg(test)]
mod tests {
    use harness::proof;

    use super::SUITES;

    #[test]
    fn graded_test_list_is_well_formed() {
        proof::of_the_list(&SUITES);
    }

    #[test]
    #[ignore = "runs every graded test: `make test-full ONLY=suites`"]
    fn unit_tests_give_no_advice_and_need_their_recordings() {
        proof::of_exact_tests(&SUITES);
    }

    #[test]
    #[ignore = "runs every graded test: `make test-full ONLY=suites`"]
    fn runs_depend_on_their_noise_and_not_on_tracing() {
        proof::of_runs(&SUITES, 3);
    }
}
