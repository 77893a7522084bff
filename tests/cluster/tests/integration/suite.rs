//! Tests the list of graded tests, and the properties of those tests that grading does not show.

use cluster_tests::suite::SUITES;
use harness::{proof, suite::Body};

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
fn simulation_points_of_each_part_have_the_expected_total() {
    for (part, points) in [("2b", 109), ("2c-store", 45), ("3b", 60), ("4c", 12)] {
        let simulated = SUITES.of_part(part).filter(|test| matches!(test.body, Body::Simulation(..)));
        assert_eq!(simulated.map(|test| test.points).sum::<u32>(), points, "part {part}");
    }
}

#[test]
#[ignore = "runs every graded test: `make test-full ONLY=suites`"]
fn runs_depend_on_their_noise_and_not_on_tracing() {
    proof::of_runs(&SUITES, 0);
}

#[test]
#[ignore = "runs every graded test: `make test-full ONLY=suites`"]
fn runs_are_verified_from_the_recorded_side_effects_of_stores() {
    proof::of_evidence(&SUITES, 1);
}

/// Without the feature, a student's build would lack the simulations, and their points would go to the unit tests.
#[test]
fn cargo_feature_of_a_part_enables_simulations_only_if_it_has_them() {
    for (part, _) in SUITES.parts {
        let line = include_str!("../../Cargo.toml")
            .lines()
            .find(|line| line.starts_with(&format!("part-{part} = ")));
        let is_simulated =
            SUITES.of_part(part).any(|test| matches!(test.body, Body::Simulation(..) | Body::Search(_)));
        assert_eq!(line.map(|line| line.contains("\"simulations\"")), Some(is_simulated), "part {part}");
    }
}
