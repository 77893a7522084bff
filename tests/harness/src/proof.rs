//! Self-tests for a package of graded suites: its test list is consistent, the reference solution passes, and
//! runs are deterministic. A package calls these functions from its own tests, and each panics on failure.

use std::collections::BTreeSet;

use verdict::{Layers, Plan};

use crate::judge::{self, Verdict};
use crate::simulation::Simulation;
use crate::suite::{Body, SOAK, Suites, Test, points};
use crate::{convention, evidence, exact, panics};

/// Checks that the graded tests' names, points, descriptions, links to the course book and order are
/// consistent.
pub fn of_the_list(suites: &Suites) {
    let names: BTreeSet<String> = suites.all().map(Test::full_name).collect();
    assert_eq!(names.len(), suites.all().count(), "two tests have the same name");
    for test in suites.all() {
        let name = test.full_name();
        assert_eq!(
            suites.find(&name).expect("every registered test can be found by its full name").full_name(),
            name
        );
        let is_snake_case =
            test.name.chars().all(|c| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '_');
        assert!(
            is_snake_case,
            "{name} is not a valid test name: use only lowercase letters, digits and underscores"
        );
        let parts = suites.parts.iter().filter(|(part, _)| *part == test.part).count();
        assert_eq!(
            parts,
            usize::from(test.part != SOAK),
            "test {name} belongs to {parts} parts of the course, but must belong to exactly one"
        );
        // At the open level, the tests of the optional exercise have no points.
        let min_points = points(1, 0);
        assert!(
            if test.part == SOAK { test.points == 0 } else { test.points >= min_points },
            "test {name} has {} points, but a graded test needs at least one and a soak test must have none",
            test.points
        );
        assert!(
            !test.about.is_empty() && !test.about.ends_with('.'),
            "{name} needs a description of what it checks"
        );
        let (page, section) =
            test.handout.split_once('#').expect("a test's link to the course book has the form page#section");
        assert!(
            page.ends_with(".md") && !section.is_empty(),
            "{name} must name the section of the book that explains it"
        );
        match test.body {
            Body::Exact(_) | Body::Long(_) | Body::Real(_) => {}
            Body::Simulation(simulation, seeds) => {
                assert_eq!(simulation.name(), name);
                assert!(seeds > 0, "the simulation {name} must run at least one seed");
            }
            Body::Search(search) => assert_eq!(search.name(), name),
        }
    }
    for (part, points) in suites.parts {
        assert_eq!(suites.of_part(part).map(|test| test.points).sum::<u32>(), *points, "part {part}");
        let kind = |test: &Test| match test.body {
            Body::Exact(_) | Body::Long(_) => 0,
            Body::Simulation(..) => 1,
            Body::Search(_) => 2,
            Body::Real(_) => 3,
        };
        assert!(
            suites.of_part(part).map(kind).is_sorted(),
            "part {part}: tests must be listed in this order: unit tests, simulations, searches, tests on \
             real disks"
        );
    }
    assert!(suites.find("no_such_part::no_such_test").is_none());
    assert!(
        suites.all().all(|test| suites.find(test.name).is_none()),
        "a full test name has the form part::test"
    );
}

/// Checks that the implementation in this source tree passes every unit test in `suites`, without advice.
///
/// Each test first runs normally, while the values that the implementation returns are recorded. The test
/// then runs again with the recorded values in place of the implementation. It must pass again, and use all
/// of the values.
pub fn of_exact_tests(suites: &Suites) {
    let unenforced = crate::scope::never_enforced(|| run_and_replay_unit_tests(suites));
    assert!(unenforced.is_empty(), "the tests that own these requirements never check them: {unenforced:#?}");
}

fn run_and_replay_unit_tests(suites: &Suites) {
    for test in suites.all() {
        let (Body::Exact(body) | Body::Long(body) | Body::Real(body)) = test.body else { continue };
        let name = test.full_name();
        evidence::write();
        let (result, advice) = convention::with_advice(test, || exact::run(&name, test.about, body));
        let (findings, event_log) =
            result.map_or_else(|failure| (failure.findings, failure.story), |_| (advice, Vec::new()));
        if let Some(finding) = findings.first() {
            let event_log = event_log.join("\n  ");
            panic!(
                "{}\n  promised: {}\n  seen: {}\n  {event_log}",
                finding.rule, finding.promised, finding.seen
            );
        }
        let written = evidence::written();
        println!("{name}: recorded {} bytes of return values from the code under test", written.len());
        let replay = |recording: &[u8]| {
            evidence::read(recording.to_vec());
            panics::catch(|| exact::run(&name, test.about, body))
        };
        let full_replay = replay(&written);
        assert!(
            matches!(full_replay, Ok(Ok(_))),
            "{name} fails when the recorded return values of the code under test are replayed: \
             {full_replay:#?}"
        );
        assert_eq!(
            evidence::length(),
            written.len(),
            "{name}: the replay did not consume exactly the recorded return values of the code under test"
        );
        assert!(
            !matches!(replay(&[]), Ok(Ok(_))),
            "{name} passes when an empty recording of return values is replayed, but must fail"
        );
    }
}

/// Runs every simulation with its `nth` seed for the largest base seed that a course's key can give. Checks that
/// the code under test passes, and that recording a run's events does not change the run.
pub fn of_runs(suites: &Suites, nth: u64) {
    let seed = crate::once::nth_seed(u32::MAX.into(), nth);
    for test in suites.all() {
        if let Body::Simulation(simulation, _) = test.body {
            check_run(simulation, seed);
        }
    }
}

fn check_run(simulation: &dyn Simulation, seed: u64) {
    let plan = simulation.draw_plan(seed);
    let outcome = judge::run(simulation, &plan, Layers::ALL, true, true);
    let name = simulation.name();
    assert!(matches!(outcome.verdict, Verdict::Passed), "{name} seed {seed}: {:#?}", outcome.verdict);
    let trace = outcome.trace.expect("a run that was asked for a trace returns one");
    let other = simulation.play(&Plan { noise: plan.noise + 1, ..plan }, Layers::ALL, false);
    assert_ne!(
        other.hash, outcome.hash,
        "{name} seed {seed}: changing the seed of the random delays and losses did not change the run"
    );
    assert!(trace.events.len() > 50, "{name} seed {seed}: the trace has only {} events", trace.events.len());
}

/// Checks that the grader can verify every graded simulation without running the code under test.
///
/// Each simulation first runs normally, while the values that this code returns are recorded. It then runs
/// again with the recorded values in place of the code. Both runs must be identical. The second run must fail
/// if the recording is truncated or comes from another run.
pub fn of_evidence(suites: &Suites, seed: u64) {
    for test in suites.all().filter(|test| test.points > 0) {
        let Body::Simulation(simulation, _) = test.body else { continue };
        let (name, plan) = (simulation.name(), simulation.draw_plan(seed));
        evidence::write();
        let run = simulation.play(&plan, Layers::ALL, false);
        let written = evidence::written();
        println!("{name}: recorded {} bytes of return values from the code under test", written.len());
        let replay = |plan: &Plan, recording: &[u8]| {
            evidence::read(recording.to_vec());
            let replayed = panics::catch(|| simulation.play(plan, Layers::ALL, false)).ok()?;
            replayed.result.is_ok().then_some(replayed.hash)
        };
        assert_eq!(replay(&plan, &written), Some(run.hash), "{name}");
        assert_eq!(
            replay(&plan, &written[..written.len() / 2]),
            None,
            "{name}: the replay passes with only half of the recorded return values, but must fail"
        );
        let other = Plan { noise: plan.noise + 1, ..plan };
        assert_eq!(
            replay(&other, &written),
            None,
            "{name}: the replay passes with the recorded return values of another run, but must fail"
        );
    }
}

/// Checks that the current code passes `seed` of a simulation. Used for seeds that once exposed a bug.
pub fn of_a_seed(suites: &Suites, test: &str, seed: u64) {
    let Some(Body::Simulation(simulation, _)) = suites.find(test).map(|test| &test.body) else {
        panic!("there is no simulation {test}");
    };
    let verdict = judge::run(*simulation, &simulation.draw_plan(seed), Layers::ALL, false, false).verdict;
    assert!(matches!(verdict, Verdict::Passed), "{test} seed {seed}: {verdict:#?}");
}

/// Returns the plan (the parameters, faults and requests of a run) that `simulation` generates for `seed`,
/// after checking that it is well-formed.
pub fn of_a_plan(simulation: &dyn Simulation, seed: u64) -> Plan {
    let plan = simulation.draw_plan(seed);
    assert_eq!(plan, simulation.draw_plan(seed));
    assert!(plan.knobs.heartbeat_ticks < plan.knobs.election_ticks);
    assert!(plan.faults.is_sorted_by_key(|fault| fault.at_us));
    assert!(plan.operations.is_sorted_by_key(|operation| operation.at_us));
    plan
}
