//! Checks that each legal variant gets the points and the advice that its entry lists.
//!
//! A variant's *own part* is the one that its entry names, or else the first one whose tests can run the changed
//! code. There it gets all tests, with a tenth of the seeds. Each later part grades a different eighth of the
//! variants in this way, and gives its unit tests to the other variants of its suite. Each variant has its own
//! base seed, so that together they try more runs than a full grading does. With `--seeds`, every variant gets all
//! tests with that number of seeds.

use std::path::Path;

use anyhow::{Context, Result, bail, ensure};
use course::manifest::Part;
use labs::grade::run::Runner;
use labs::grade::worker::Program;
use labs::grade::{Options, Silent, Status, TestKind, TestResult, build, run_part};
use labs::parallel;
use stamper::Stamper;

use crate::grading::{cause, say};
use crate::scope::Scope;
use crate::switchable::{self, Injection, Kind, Only, SwitchableBuild};

/// A variant runs one in this many seeds.
const SEEDS_ONE_IN: u64 = 10;
/// A part's simulations and searches run with one in this many variants of the earlier parts.
const VARIANTS_ONE_IN: usize = 8;

/// The tests of a part that a variant gets.
#[derive(Debug, PartialEq)]
enum Tests {
    All,
    Unit,
}

/// Returns the number of gradings in which a variant has an unexpected result.
pub(crate) fn check(root: &Path, scope: &Scope) -> Result<usize> {
    let stamper = Stamper::new(root)?.with_holes_of_both_levels()?;
    let parts = scope.parts(stamper.course())?;
    let switchable = SwitchableBuild::open_for(root, &stamper, &parts)?;
    let mut gradings = Vec::new();
    for part in parts {
        for variant in switchable.of(Kind::Variant).filter(|variant| scope.selects(&variant.id)) {
            let tests = sampled_tests(root, &stamper, variant, part)?;
            let tests = tests.map(|tests| if scope.seeds.is_some() { Tests::All } else { tests });
            gradings.extend(tests.map(|tests| (part, variant, tests)));
        }
    }
    ensure!(!gradings.is_empty(), "no variant is graded: correct the parts or `--only`");
    let grade = |(part, variant, tests): (&Part, &Injection, Tests)| {
        let base = variant.number.into();
        let options =
            Options { jobs: 1, base_seed: base, ..variant_options(&stamper, &switchable, variant)? };
        let program = switchable.with(variant, part);
        let (runs, passed) = match tests {
            Tests::All if scope.seeds.is_some() => {
                (vec![Options { seeds: scope.seeds, ..options }], "all tests")
            }
            Tests::All => (sample_runs(&stamper, part, &program, &options)?, "a tenth of the seeds"),
            Tests::Unit => (
                vec![Options { kinds: vec![TestKind::Unit], judges: Default::default(), ..options }],
                "the unit tests",
            ),
        };
        for options in runs {
            let problems = unfair_results(&stamper, part, variant, program.clone(), &options)?;
            if let Some(first) = problems.first() {
                say(
                    '✘',
                    &variant.id,
                    &format!("FALSE POSITIVE: with BASE={base}, this correct solution {first}"),
                );
                return Ok(1);
            }
        }
        say('✔', &variant.id, &format!("passes {passed} of {}", part.id));
        Ok(0)
    };
    Ok(parallel::map(gradings.into_iter(), Options::bare().jobs, grade)?.iter().sum())
}

/// Returns the tests of `part` that `variant` gets, if any.
fn sampled_tests(root: &Path, stamper: &Stamper, variant: &Injection, part: &Part) -> Result<Option<Tests>> {
    let primary = primary_part(root, stamper, variant)?;
    if part.order < primary.order || !can_affect(root, stamper, variant, part)? {
        return Ok(None);
    }
    let position = stamper.course().parts.iter().filter(|earlier| earlier.order < part.order).count();
    if primary.id == part.id || (usize::from(variant.number) + position).is_multiple_of(VARIANTS_ONE_IN) {
        return Ok(Some(Tests::All));
    }
    Ok((primary.suite == part.suite && variant.only == Only::All).then_some(Tests::Unit))
}

fn primary_part<'a>(root: &Path, stamper: &'a Stamper, variant: &Injection) -> Result<&'a Part> {
    for part in
        stamper.course().parts.iter().filter(|part| variant.part.is_empty() || variant.part == part.id)
    {
        if can_affect(root, stamper, variant, part)? {
            return Ok(part);
        }
    }
    bail!("no test runs the code of the variant `{}`: check its `part` and its `path`", variant.id)
}

/// Returns the options of runs that together cover the tests of `part`, with a share of each simulation's
/// seeds.
fn sample_runs(stamper: &Stamper, part: &Part, program: &Program, options: &Options) -> Result<Vec<Options>> {
    let tests = Runner::new(program.clone(), stamper.course(), options, &|_, _, _| {}).list(&part.id)?;
    let kinds = options.kinds.iter().copied().filter(|kind| *kind != TestKind::Simulation).collect();
    let simulations = tests.into_iter().filter(|test| test.kind == TestKind::Simulation).map(|test| {
        Options { seeds: Some(test.seeds.div_ceil(SEEDS_ONE_IN)), test: Some(test.name), ..options.clone() }
    });
    Ok([Options { kinds, ..options.clone() }].into_iter().chain(simulations).collect())
}

/// Runs the tests of `part` with `variant`, and describes each result that is unfair or contradicts its
/// entry.
fn unfair_results(
    stamper: &Stamper,
    part: &Part,
    variant: &Injection,
    program: Program,
    options: &Options,
) -> Result<Vec<String>> {
    let (_, results) = run_part(part, program, stamper.course(), options, &Silent)?;
    let mut problems = Vec::from_iter(results.iter().filter_map(|result| unfairness(variant, result)));
    if options.test.is_none() && options.kinds.contains(&TestKind::Unit) {
        let named = test_names(&variant.convention).chain(test_names(&variant.loses));
        let mut named = named.filter(|name| name.split("::").next() == Some(&part.id));
        let unknown = named.find(|name| results.iter().all(|result| result.info.name != *name));
        problems.extend(unknown.map(|name| format!("names the test {name}, which does not exist")));
    }
    Ok(problems)
}

fn test_names(list: &str) -> impl Iterator<Item = &str> {
    list.split(',').map(str::trim)
}

fn unfairness(variant: &Injection, result: &TestResult) -> Option<String> {
    let (name, points) = (&result.info.name, result.info.points);
    let is_listed_in = |list| test_names(list).any(|test| test == name);
    if result.status != Status::Passed {
        let may_fail =
            is_listed_in(&variant.loses) && result.info.kind == TestKind::Unit && result.has_failed();
        return (!may_fail).then(|| format!("fails {name} ({}), which costs {points} points", cause(result)));
    }
    match (is_listed_in(&variant.loses), is_listed_in(&variant.convention), result.advice.first()) {
        (true, ..) => Some(format!("passes {name}: remove that test from `loses`")),
        (_, true, None) => Some(format!("gets no advice from {name}: remove that test from `convention`")),
        (_, false, Some(advice)) => {
            Some(format!("gets advice from {name}, which `convention` lacks: {}", advice.seen))
        }
        _ => None,
    }
}

/// Returns the options with which `variant` is graded.
fn variant_options(stamper: &Stamper, switchable: &SwitchableBuild, variant: &Injection) -> Result<Options> {
    let kinds = match variant.only {
        Only::All => vec![TestKind::Unit, TestKind::Simulation, TestKind::Search],
        Only::Random => vec![TestKind::Simulation, TestKind::Search],
    };
    // The client is part of the simulation, so a judge without this variant would play a different run.
    let is_client = switchable::bodies(stamper, variant)?.keys().any(|path| path.starts_with("kv::client::"));
    let judges = if is_client { Default::default() } else { switchable.judges() };
    Ok(Options { kinds, judges, ..Options::bare() })
}

/// Returns whether the tests of `part` can run a function that `injection`, such as a variant, changes.
///
/// They cannot if their executable does not link the function's crate. They also cannot if students write the
/// function in a later part, because the check `checkpoints` shows that the tests pass without it.
fn can_affect(root: &Path, stamper: &Stamper, injection: &Injection, part: &Part) -> Result<bool> {
    let manifest: toml::Table =
        toml::from_str(&course::read_text(root.join(build::suite_manifest(&part.suite)))?)?;
    let dependencies =
        manifest.get("dependencies").context("the test suite's Cargo.toml has no [dependencies] section")?;
    let is_linked = |path: &str| path.split("::").next().is_some_and(|name| dependencies.get(name).is_some());
    let is_later =
        |path: &str| stamper.course().hole(path).is_some_and(|(hole_part, _)| hole_part.order > part.order);
    Ok(switchable::bodies(stamper, injection)?.keys().any(|path| is_linked(path) && !is_later(path)))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Part 1 links every crate of the store, so it becomes the own part of a change to given code by default.
    #[test]
    fn every_variant_gets_all_tests_of_a_part_that_runs_its_code() {
        let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
        let stamper = Stamper::new(root).unwrap().with_holes_of_both_levels().unwrap();
        for variant in switchable::injections(root, &stamper)
            .unwrap()
            .iter()
            .filter(|injection| injection.kind == Kind::Variant)
        {
            let primary = primary_part(root, &stamper, variant).unwrap();
            assert_eq!(primary.id == "1", variant.id.starts_with("1-"), "{} needs a `part`", variant.id);
            assert_eq!(sampled_tests(root, &stamper, variant, primary).unwrap(), Some(Tests::All));
        }
    }

    #[test]
    fn a_change_is_graded_in_its_own_part_and_in_the_later_parts_that_link_it() {
        let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
        let stamper = Stamper::new(root).unwrap().with_holes_of_both_levels().unwrap();
        let injections = switchable::injections(root, &stamper).unwrap();
        let affected = |changed: &str| {
            let hole = injections
                .iter()
                .find(|injection| injection.kind == Kind::Hole && injection.part == changed)
                .unwrap();
            let parts = stamper.course().parts.iter();
            let parts = parts.filter(|part| can_affect(root, &stamper, hole, part).unwrap());
            parts.map(|part| part.id.as_str()).collect::<Vec<_>>()
        };
        assert_eq!(affected("3a"), ["3a", "3b", "3c", "4a", "4b", "4c"]);
        assert_eq!(affected("2c-store"), ["2c-store", "3b", "3c", "4a", "4b", "4c"]);
    }
}
