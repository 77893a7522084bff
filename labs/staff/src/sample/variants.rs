//! The short check of the legal variants.
//!
//! A variant's *own part* is the one that its entry names, or else the first one whose tests can run the changed
//! code. There it gets all tests, with a tenth of the seeds. Each later part grades a different eighth of the
//! variants in this way, and gives its unit tests to the other variants of its suite. Each variant has its own
//! base seed, so that together they try more runs than a full grading does.

use std::path::Path;

use anyhow::{Result, bail, ensure};
use labs::grade::run::Runner;
use labs::grade::worker::Program;
use labs::grade::{Options, TestKind};
use labs::manifest::Part;
use labs::parallel;
use labs::stamp::Stamper;

use crate::selftest::{can_affect, say, unfair_results, variant_options};
use crate::switchable::{Injection, Kind, Only, SwitchableBuild};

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

/// Grades the part `id` with its sample of the variants. Returns the number of variants that fail.
pub(super) fn check(root: &Path, id: &str) -> Result<usize> {
    let stamper = Stamper::new(root)?;
    let part = stamper.course().part(id)?;
    let switchable = SwitchableBuild::open_for(root, &stamper, part)?;
    let check = |variant: &Injection| {
        let Some(tests) = sampled_tests(root, &stamper, variant, part)? else { return Ok(0) };
        let base = variant.number.into();
        let options =
            Options { jobs: 1, base_seed: base, ..variant_options(&stamper, &switchable, variant)? };
        let program = switchable.with(variant, part);
        let (runs, description) = match tests {
            Tests::All => {
                (sample_runs(&stamper, part, &program, &options)?, "passes with a tenth of the seeds")
            }
            Tests::Unit => (
                vec![Options { kinds: vec![TestKind::Unit], judges: Default::default(), ..options }],
                "passes the unit tests",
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
        say('✔', &variant.id, description);
        Ok(0)
    };
    let variants: Vec<&Injection> = switchable.of(Kind::Variant).collect();
    let gets_all_tests = |injection: &&Injection| {
        matches!(sampled_tests(root, &stamper, injection, part), Ok(Some(Tests::All)))
    };
    ensure!(
        variants.iter().any(gets_all_tests),
        "no variant gets the tests of {id}: add one to labs/variants"
    );
    Ok(parallel::map(variants.into_iter(), Options::bare().jobs, check)?.iter().sum())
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::switchable::injections;

    /// Part 1 links every crate of the store, so it becomes the own part of a change to given code by default.
    #[test]
    fn every_variant_gets_all_tests_of_a_part_that_runs_its_code() {
        let root = Path::new(concat!(env!("CARGO_MANIFEST_DIR"), "/../.."));
        let stamper = Stamper::new(root).unwrap();
        for variant in
            injections(root, &stamper).unwrap().iter().filter(|injection| injection.kind == Kind::Variant)
        {
            let primary = primary_part(root, &stamper, variant).unwrap();
            assert_eq!(primary.id == "1", variant.id.starts_with("1-"), "{} needs a `part`", variant.id);
            assert_eq!(sampled_tests(root, &stamper, variant, primary).unwrap(), Some(Tests::All));
        }
    }
}
